/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_triggers.c -- runs stored triggers, which SQLite refuses on virtual tables.
 *
 * Each statement of a trigger is compiled by itself.  OLD.x and NEW.x become parameters, and RAISE
 * becomes a function.  A view gets a native trigger that calls the stored one.
 */
#include "sql/resolve/sql_origin.h"
#include "sql/rewrite/sql_quotes.h"
#include "sql/sql_write_internal.h"

enum { ROWID = -1, STUB_ARGUMENTS_MAX = 126 };

/* One OLD.x or NEW.x. */
struct use {
    bool old;
    bool is_subtype; /* the parameter is not the value, but its subtype */
    struct sql_token name;
    int column;
    char *collation; /* NULL: BINARY */
};

struct sql_program {
    struct sql_program *next;
    bool busy;
    struct use *uses;
    uint32_t use_count, use_capacity;
    struct sql_write *when, **steps;
    uint32_t step_count, step_capacity;
    kiln_datum *arguments; /* for each use */
    struct sql_arena arena;
};

/* ---- reading --------------------------------------------------------------------------------- */

static bool
is_trigger(const struct sql_tree *tree)
{
    const struct sql_head *head = &tree->head;

    return tree->is_whole && head->verb == HEAD_CREATE && head->object == SQL_DDL_TRIGGER;
}

kiln_status
sql_routine_new(kiln_sql *sql, const char *name, const char *text, struct sql_routine **routine_out)
{
    struct sql_routine *routine = text != NULL ? sql_alloc(sizeof(*routine)) : NULL;
    kiln_status rc;

    if (routine == NULL)
        return sql_no_memory(sql);
    SQL_TRY(sql_tree_status(sql, sql_tree_parse_definition(sql_span_of(text), &routine->tree)));
    if (!is_trigger(routine->tree))
        SQL_TRY(sql_fail(sql, KILN_INVALID, "the stored text of a trigger is malformed"));
    const struct sql_node *trigger = routine->tree->root->first;

    routine->name = name;
    routine->verb = routine->tree->head.event_verb;
    routine->has_json = strcasestr(text, "json") != NULL;
    routine->steps = trigger->first;
    for (; routine->steps->span.text < trigger->name.text; routine->steps = routine->steps->next) {
        if (routine->steps->kind == TREE_NAMES)
            routine->columns = routine->steps;
        else
            routine->when = routine->steps;
    }
    *routine_out = routine;
    routine = NULL;
out:
    sql_routines_free(routine);
    return rc;
}

kiln_status
sql_routine_of_trigger(kiln_sql *sql, const struct sql_object *trigger,
                       struct sql_routine **routine_out)
{
    struct sql_tracer tracer = {0};
    char *requoted = NULL;
    kiln_status rc = KILN_OK;

    if (strchr(trigger->text, '"') != NULL) {
        rc = sql_tracer_begin(sql, trigger->text, &tracer);
        rc = rc == KILN_OK ? sql_quotes_correct(&tracer, trigger) : rc;
        rc = sql_tracer_finish(&tracer, rc, &requoted);
    }
    if (rc == KILN_OK)
        rc = sql_routine_new(sql, trigger->name, requoted != NULL ? requoted : trigger->text,
                             routine_out);
    sqlite3_free(requoted);
    return rc;
}

static void
program_free(struct sql_program *program)
{
    sql_write_free(program->when);
    while (program->step_count > 0)
        sql_write_free(program->steps[--program->step_count]);
    sql_arena_free(&program->arena);
    sqlite3_free((void *)program->steps);
    sqlite3_free(program->arguments);
    for (uint32_t i = 0; i < program->use_count; i++)
        sqlite3_free(program->uses[i].collation);
    sqlite3_free(program->uses);
    sqlite3_free(program);
}

void
sql_routines_free(struct sql_routine *routine)
{
    while (routine != NULL) {
        struct sql_routine *next = routine->next;
        while (routine->programs != NULL) {
            struct sql_program *program = routine->programs;
            routine->programs = program->next;
            program_free(program);
        }
        sql_tree_release(routine->tree);
        sqlite3_free(routine);
        routine = next;
    }
}

/* ---- compiling ------------------------------------------------------------------------------- */

struct compiler {
    kiln_sql *sql;
    const struct sql_routine *routine;
    const struct sql_table *table; /* NULL: a view */
    struct sql_program *program;
    const char *view; /* NULL: a table, or only the uses are wanted */
};

static kiln_status
collation_find(const struct compiler *compiler, struct use *use)
{
    const struct sql_table *table = compiler->table;

    if (compiler->view != NULL && !sql_token_names_rowid(use->name))
        return sql_view_collation(compiler->sql, compiler->view, use->name, &use->collation);
    if (table == NULL || use->column == ROWID || use->is_subtype)
        return KILN_OK;
    const struct sql_column *column = &table->columns[use->column];
    const char *name = sql_column_is_instant(column) ? SQL_TIME_COLLATION : column->collation;
    return name != NULL ? sql_copy(compiler->sql, name, &use->collation) : KILN_OK;
}

static kiln_status
use_resolve(const struct compiler *compiler, struct use *use)
{
    const struct sql_table *table = compiler->table;
    char name[SQL_NAME_BYTES];

    (void)sql_token_name(use->name, name);
    use->column = table != NULL ? sql_column_find(table, name) : 0;
    if (compiler->routine->verb != (use->old ? SQL_INSERT : SQL_DELETE) &&
        (use->column < 0 ? sql_table_has_rowid_named(table, use->name)
                         : table == NULL || table->columns[use->column].json_path == NULL))
        return KILN_OK;
    return sql_fail(compiler->sql, KILN_INVALID, "no such column: %s.%s", use->old ? "OLD" : "NEW",
                    name);
}

/* *number_out counts from 1. */
static kiln_status
use_add(const struct compiler *compiler, struct use use, uint32_t *number_out)
{
    struct sql_program *program = compiler->program;
    char own[SQL_NAME_BYTES];
    kiln_status rc;

    (void)sql_token_name(use.name, own);
    for (*number_out = 1; *number_out <= program->use_count; ++*number_out)
        if (program->uses[*number_out - 1].old == use.old &&
            program->uses[*number_out - 1].is_subtype == use.is_subtype &&
            sql_token_names(program->uses[*number_out - 1].name, own))
            return KILN_OK;
    SQL_TRY(use_resolve(compiler, &use));
    SQL_TRY(sql_grow(compiler->sql, (void *)&program->uses, sizeof(use), program->use_count,
                     &program->use_capacity));
    SQL_TRY(collation_find(compiler, &use));
    program->uses[program->use_count++] = use;
out:
    return rc;
}

/* Only texts have a collation. */
static bool
may_be_text(const struct compiler *compiler, const struct use *use)
{
    const struct sql_table *table = compiler->table;

    if (table == NULL || use->column == ROWID)
        return compiler->view != NULL;
    const struct sql_column *column = &table->columns[use->column];
    return column->type == KILN_TEXT || column->type == KILN_ANY || use->collation != NULL;
}

/* Might a JSON function or another row get the value, so that its subtype matters? */
static bool
may_pass_subtype(const struct sql_node *node)
{
    const struct sql_node *up = node->parent;

    if (up->kind == TREE_RESULT)
        return up->parent->parent->parent->span.text[0] == '(';
    return up->kind != TREE_COMPARE && up->kind != TREE_BETWEEN && up->kind != TREE_ASSIGNMENT;
}

/* As in SQLite, only a rowid has an affinity.  A new value from a JSON function stays JSON. */
static kiln_status
use_write(const struct compiler *compiler, const struct sql_node *node, uint32_t number,
          bool collates, sqlite3_str *text)
{
    const struct sql_table *table = compiler->table;
    const struct use use = compiler->program->uses[number - 1];
    bool is_rowid = table != NULL && (use.column == ROWID || use.column == table->key_column ||
                                      table->columns[use.column].alias);
    uint32_t subtype;
    bool noted = false;
    kiln_status rc = KILN_OK;

    if (table != NULL && !is_rowid)
        noted = sql_column_note(table, &table->columns[use.column], text);
    else if (compiler->view != NULL)
        SQL_TRY(sql_view_column_note(compiler->sql, compiler->view, use.name, text, &noted));
    if (compiler->routine->has_json && !use.old && !is_rowid && !collates &&
        may_pass_subtype(node)) {
        SQL_TRY(use_add(compiler, (struct use){.is_subtype = true, .name = use.name}, &subtype));
        sqlite3_str_appendf(text, "kiln$typed(?%u, ?%u)", subtype, number);
    } else if (collates) {
        sqlite3_str_appendf(text, "(?%u COLLATE \"%w\")", number,
                            use.collation != NULL ? use.collation : "BINARY");
    } else {
        sqlite3_str_appendf(text, is_rowid ? "CAST(?%u AS INTEGER)" : "?%u ", number);
    }
    sqlite3_str_appendall(text, noted ? ")" : "");
out:
    return rc;
}

/* One statement or WHEN of a trigger, while it is translated. */
struct translation {
    const struct compiler *compiler;
    const struct sql_node *top;
    struct sql_edits edits;
    const struct sql_node **leaking; /* the nodes above the current one that need a subquery */
    uint32_t leaking_count, leaking_capacity;
};

/* A name that may be the alias of OLD.x or NEW.x keeps the collation of that result. */
static kiln_status
alias_check(const struct compiler *compiler, const struct sql_node *name,
            const struct sql_node *row, const struct use *use)
{
    const bool is_binary = use->collation == NULL;
    const struct sql_node *leaking;

    if (!may_be_text(compiler, use) || sql_operand_collates(name, is_binary, &leaking) ==
                                           sql_operand_collates(row, is_binary, &leaking))
        return KILN_OK;
    return sql_fail(compiler->sql, KILN_INVALID,
                    "a trigger compares %.*s, which may be the alias of %.*s; write that instead, "
                    "or the name of its table before it",
                    SQL_SPAN(name->span), SQL_SPAN(row->span));
}

/* `node` gets the value of `row`, which is OLD.x or NEW.x.  Unless it `is_certain` to mean that, it
 * stays as it is. */
static kiln_status
use_translate(struct translation *translation, const struct sql_node *node,
              const struct sql_node *row, bool is_certain)
{
    const struct compiler *compiler = translation->compiler;
    struct use use = {.old = sql_token_names(row->qualifier, "OLD"), .name = row->name};
    const struct sql_node *leaking = NULL;
    const uint32_t count = translation->leaking_count;
    uint32_t number;
    kiln_status rc;

    if (sql_node_names_source(translation->top, row->qualifier))
        return sql_fail(compiler->sql, KILN_INVALID,
                        "a table in a trigger cannot be called OLD or NEW");
    SQL_TRY(sql_operand_name_check(compiler->sql, node));
    SQL_TRY(use_add(compiler, use, &number));
    use = compiler->program->uses[number - 1];
    const bool collates =
        may_be_text(compiler, &use) && sql_operand_collates(node, use.collation == NULL, &leaking);

    if (!is_certain)
        return alias_check(compiler, node, row, &use);
    sqlite3_str *text = sqlite3_str_new(NULL);

    rc = use_write(compiler, node, number, collates, text);
    sql_edit_replace(&translation->edits, node, sqlite3_str_finish(text));
    if (rc != KILN_OK || leaking == NULL ||
        (count > 0 && translation->leaking[count - 1] == leaking))
        goto out;
    SQL_TRY(sql_grow(compiler->sql, (void *)&translation->leaking, sizeof(void *), count,
                     &translation->leaking_capacity));
    translation->leaking[translation->leaking_count++] = leaking;
out:
    return rc;
}

/* As in SQLite, a name as the message is a text. */
static void
raise_translate(struct sql_edits *edits, const struct sql_node *call)
{
    sqlite3_str *text = sqlite3_str_new(NULL);

    sqlite3_str_appendf(text, "kiln$raise(%d", sql_conflict_of(call->first->name));
    for (const struct sql_node *at = call->first->next; sql_node_is_value(at); at = at->next) {
        sqlite3_str_appendall(text, ", ");
        if (at->kind == TREE_COLUMN && at->qualifier.size == 0)
            sql_literal_append(text, at->name);
        else
            sqlite3_str_appendf(text, "@%u", sql_hole(edits, at));
    }
    sqlite3_str_appendall(text, ")");
    sql_edit_replace(edits, call, sqlite3_str_finish(text));
}

static kiln_status
node_translate(struct translation *translation, const struct sql_node *node)
{
    const uint32_t count = translation->leaking_count;

    if (node->kind == TREE_COLUMN && node->name.size > 0 && sql_token_names_row(node->qualifier))
        return use_translate(translation, node, node, true);
    bool is_certain = false;
    const struct sql_node *row =
        node->kind == TREE_COLUMN && node->parent != NULL
            ? sql_operand_aliased(translation->compiler->sql, node, &is_certain)
            : NULL;

    if (row != NULL)
        return use_translate(translation, node, row, is_certain);
    if (node->kind == TREE_CALL && sql_token_is(node->name, "RAISE") && node->first != NULL &&
        node->first->kind == TREE_COLUMN && node->first->qualifier.size == 0 &&
        sql_conflict_of(node->first->name) != 0)
        raise_translate(&translation->edits, node);
    if (count == 0 || translation->leaking[count - 1] != node)
        return KILN_OK;
    translation->leaking_count--;
    if (sql_operand_enclose(translation->compiler->sql, &translation->edits, node))
        return KILN_OK;
    return sql_fail(translation->compiler->sql, KILN_INVALID,
                    "a trigger cannot compare a text of OLD or NEW inside a function or CASE "
                    "together with an aggregate, random() or a window; add COLLATE after it");
}

/* `top` is a step or the WHEN.  Free *text_out with sqlite3_free. */
static kiln_status
part_translate(const struct compiler *compiler, const struct sql_node *top, char **text_out)
{
    struct translation translation = {.compiler = compiler, .top = top};
    kiln_status rc = KILN_OK;

    SQL_EACH_INNER_FIRST (at, top, UINT64_MAX)
        SQL_TRY(node_translate(&translation, at));
    SQL_TRY(SQL_CHECK(compiler->sql, translation.leaking_count == 0));
out:
    sqlite3_free((void *)translation.leaking);
    return sql_edits_print(compiler->sql, &translation.edits, top, rc, text_out);
}

static kiln_status
step_compile(const struct compiler *compiler, const struct sql_node *top,
             struct sql_write **step_out)
{
    kiln_sql *sql = compiler->sql;
    char *text;
    kiln_status rc;

    if (sql_node_has(top, TREE_PARAMETER))
        return sql_fail(sql, KILN_INVALID, "trigger cannot use variables");
    SQL_TRY(part_translate(compiler, top, &text));
    if (top == compiler->routine->when &&
        (text = sqlite3_mprintf("SELECT 1 WHERE %z", text)) == NULL)
        return sql_no_memory(sql);
    SQL_TRY(sql_write_compile(sql, text, step_out));
    (*step_out)->is_step = true;
out:
    sqlite3_free(text);
    return rc;
}

static kiln_status
program_compile(struct compiler *compiler)
{
    const struct sql_routine *routine = compiler->routine;
    struct sql_program *program = compiler->program;
    kiln_sql *sql = compiler->sql;
    kiln_status rc;

    const struct sql_node *first = routine->when != NULL ? routine->when : routine->steps;

    SQL_TRY(sql_stored_text_check(sql, first->span.text));
    if (routine->when != NULL)
        SQL_TRY(step_compile(compiler, routine->when, &program->when));
    for (const struct sql_node *step = routine->steps; step != NULL; step = step->next) {
        SQL_TRY(sql_grow(sql, (void *)&program->steps, sizeof(void *), program->step_count,
                         &program->step_capacity));
        program->steps[program->step_count] = NULL;
        SQL_TRY(step_compile(compiler, step, &program->steps[program->step_count++]));
    }
    program->arguments = sql_alloc(program->use_count * sizeof(kiln_datum));
    if (program->arguments == NULL)
        rc = sql_no_memory(sql);
out:
    return rc;
}

static kiln_status
program_take(struct sql_routine *routine, const struct sql_row *row,
             struct sql_program **program_out)
{
    struct compiler compiler = {row->sql, routine, row->table, routine->programs, routine->view};

    while (compiler.program != NULL && compiler.program->busy)
        compiler.program = compiler.program->next;
    if (compiler.program == NULL) {
        compiler.program = sql_alloc(sizeof(*compiler.program));
        if (compiler.program == NULL)
            return sql_no_memory(row->sql);
        kiln_status rc = program_compile(&compiler);
        if (rc != KILN_OK) {
            program_free(compiler.program);
            return rc;
        }
        compiler.program->next = routine->programs;
        routine->programs = compiler.program;
    }
    *program_out = compiler.program;
    return KILN_OK;
}

kiln_status
sql_trigger_check(kiln_sql *sql, const char *name)
{
    struct sql_routine *routine = NULL;
    struct sql_row row = {.sql = sql};
    struct sql_program *program;
    kiln_status rc;

    sql->status = KILN_OK;
    SQL_TRY(sql_refresh(sql));
    SQL_TRY(sql_writing_begin(sql));
    const struct sql_object *trigger = sql_object_find(sql, SQL_TRIGGER, name);
    if (trigger == NULL)
        SQL_TRY(sql_fail(sql, KILN_INVALID, "no such trigger: %s", name));
    row.table = sql_table_find(sql, trigger->table);
    if (row.table != NULL) {
        row.table->references++;
        SQL_TRY(sql_table_load(row.table));
    }
    SQL_TRY(sql_routine_of_trigger(sql, trigger, &routine));
    routine->view = row.table == NULL ? trigger->table : NULL;
    SQL_TRY(program_take(routine, &row, &program));
    if (row.table == NULL && program->use_count > STUB_ARGUMENTS_MAX)
        rc =
            sql_fail(sql, KILN_INVALID, "a trigger on a view can use at most %d values of its rows",
                     STUB_ARGUMENTS_MAX);
out:
    sql_routines_free(routine);
    if (row.table != NULL)
        sql_table_release(row.table);
    return rc;
}

/* ---- running --------------------------------------------------------------------------------- */

/* Before its insert, a row without a key has the rowid -1. */
static kiln_status
argument_set(struct sql_program *program, uint32_t number, const struct sql_row *row)
{
    const struct use *use = &program->uses[number];
    const struct sql_table *table = row->table;
    kiln_datum *value = &program->arguments[number];

    if (table == NULL && use->is_subtype) {
        *value = sql_integer_datum(sqlite3_value_subtype(row->values[number]));
        return KILN_OK;
    }
    if (table == NULL)
        return sql_datum_of_value(row->values[number], value) ? KILN_OK : sql_no_memory(row->sql);
    if (use->column == ROWID) {
        *value = sql_integer_datum((int64_t)(use->old ? row->old_id : row->id));
        value->integer -= value->integer == 0;
        return KILN_OK;
    }
    *value = sql_integer_datum(use->is_subtype ? (int64_t)sql_row_subtype(row, use->column) : -1);
    if (use->is_subtype)
        return KILN_OK;
    if (row->lacks_key && (use->column == table->key_column || table->columns[use->column].alias))
        return KILN_OK;
    return sql_record_value(table, use->old ? row->old : row->record, use->column, &program->arena,
                            value);
}

/* SQLite compiles a statement again by itself, and may then find a new native table that hides one
 * of kiln's.  The failure undoes the step. */
static kiln_status
step_recheck(const struct sql_write *step)
{
    if (sqlite3_stmt_status(step->main, SQLITE_STMTSTATUS_REPREPARE, false) == 0)
        return KILN_OK;
    kiln_status rc = !sql_has_native_names(step->sql)
                         ? KILN_OK
                         : sql_stored_text_check(step->sql, sqlite3_sql(step->main));
    (void)sqlite3_stmt_status(step->main, SQLITE_STMTSTATUS_REPREPARE, rc == KILN_OK);
    return rc;
}

static kiln_status
program_run(struct sql_program *program, struct sql_row *row, int mode)
{
    kiln_sql *sql = row->sql;
    kiln_status rc = KILN_OK;

    sql_arena_reset(&program->arena);
    for (uint32_t i = 0; i < program->use_count; i++)
        SQL_TRY(argument_set(program, i, row));
    if (program->when != NULL) {
        program->when->arguments = program->arguments;
        SQL_TRY(sql_write_bind(program->when, program->when->main));
        int code = sql_step(sql, program->when->main);
        rc = sql_sqlite(sql, sql->sqlite, code);
        sqlite3_reset(program->when->main);
        rc = rc == KILN_OK ? step_recheck(program->when) : rc;
        if (code != SQLITE_ROW || rc != KILN_OK)
            goto out;
    }
    for (uint32_t i = 0; i < program->step_count; i++) {
        program->steps[i]->arguments = program->arguments;
        if (program->steps[i]->writes)
            SQL_TRY(sql_row_guard(row));
        SQL_TRY(sql_write_run(program->steps[i], mode));
        SQL_TRY(step_recheck(program->steps[i]));
    }
out:
    return rc;
}

kiln_status
sql_routine_run(struct sql_routine *routine, struct sql_row *row, int mode)
{
    kiln_sql *sql = row->sql;
    int64_t last_id = sqlite3_last_insert_rowid(sql->sqlite), changes = sql->changes;
    struct sql_program *program;

    if (routine->running > 0 && routine->name != NULL &&
        sql_ask(sql, "PRAGMA recursive_triggers") <= 0)
        return KILN_OK;
    kiln_status rc = program_take(routine, row, &program);
    if (rc != KILN_OK)
        return rc;
    SQL_REQUIRE(sql, sql->depth > 0 && !program->busy);
    routine->running++;
    program->busy = true;
    rc = program_run(program, row, mode);
    program->busy = false;
    routine->running--;
    sqlite3_set_last_insert_rowid(sql->sqlite, last_id);
    sql->changes = changes;
    if (rc == KILN_OK || sql->action != SQLITE_IGNORE)
        return rc;
    row->skipped = true;
    sql->action = 0;
    return sql->status = KILN_OK;
}

static bool
trigger_applies(const struct sql_routine *trigger, const struct sql_row *row,
                enum sql_timing timing)
{
    char name[SQL_NAME_BYTES];

    if (trigger->verb != row->verb || trigger->tree->head.timing != timing)
        return false;
    if (trigger->columns == NULL)
        return true;
    SQL_EACH_CHILD (at, trigger->columns) {
        int column = sql_token_name(at->name, name) ? sql_column_find(row->table, name) : -1;
        const bool moves =
            sql_table_has_rowid_named(row->table, at->name) && row->id != row->old_id;

        if (column >= 0 ? sql_row_names(row, column) : moves)
            return true;
    }
    return false;
}

bool
sql_triggers_exist(const struct sql_row *row, enum sql_timing timing)
{
    const struct sql_routine *trigger = row->rules->triggers;

    while (trigger != NULL && !trigger_applies(trigger, row, timing))
        trigger = trigger->next;
    return trigger != NULL;
}

kiln_status
sql_triggers_fire(struct sql_row *row, enum sql_timing timing)
{
    kiln_status rc = KILN_OK;

    for (struct sql_routine *trigger = row->rules->triggers;
         trigger != NULL && rc == KILN_OK && !row->skipped; trigger = trigger->next)
        if (trigger_applies(trigger, row, timing))
            rc = sql_routine_run(trigger, row, row->mode);
    return rc;
}

/* The code is no constraint's, so that the statement's own OR does not apply. */
static void
raise_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    kiln_sql *sql = sqlite3_user_data(context);
    const unsigned char *message = argc > 1 ? sqlite3_value_text(argv[1]) : NULL;
    int action = sql->depth > 0 && argc > 0 ? sqlite3_value_int(argv[0]) : SQLITE_ABORT;

    if (sql->loading == SQL_LOADS_ISOLATED_ROW && action != SQLITE_IGNORE)
        action = SQLITE_ABORT;
    (void)sql_violation(sql, SQLITE_CONSTRAINT_TRIGGER, action != SQLITE_ABORT ? action : 0, "%s",
                        message != NULL ? (const char *)message : "");
    sql->reported = true;
    sqlite3_result_error(context, sql->message, -1);
}

static void
typed_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    (void)argc;
    sqlite3_result_value(context, argv[1]);
    sqlite3_result_subtype(context, (unsigned)sqlite3_value_int(argv[0]));
}

/* ---- views ----------------------------------------------------------------------------------- */

/* The DELETE makes the outer statement a writer of kiln from its start. */
kiln_status
sql_trigger_stub(kiln_sql *sql, const struct sql_object *trigger, char **text_out)
{
    struct sql_routine *routine = NULL;
    struct sql_program program = {0};
    sqlite3_str *text = sqlite3_str_new(NULL);
    kiln_status rc;

    SQL_TRY(sql_routine_new(sql, trigger->name, trigger->text, &routine));
    struct compiler compiler = {sql, routine, NULL, &program, NULL};
    const struct sql_node *part = routine->when != NULL ? routine->when : routine->steps;

    for (; part != NULL && rc == KILN_OK; part = part->next) { /* only to find the uses */
        char *translated;

        rc = part_translate(&compiler, part, &translated);
        sqlite3_free(translated);
    }
    if (rc == KILN_OK && program.use_count > STUB_ARGUMENTS_MAX)
        rc =
            sql_fail(sql, KILN_INVALID, "a trigger on a view can use at most %d values of its rows",
                     STUB_ARGUMENTS_MAX);
    sqlite3_str_appendf(text, "CREATE TRIGGER \"%w\" INSTEAD OF %.*s\nON \"%w\" BEGIN ",
                        trigger->name, SQL_SPAN(routine->tree->head.event), trigger->table);
    if (rc == KILN_INVALID) {
        sqlite3_str_appendf(text, "SELECT RAISE(ABORT, %Q); END", sql->message);
        rc = KILN_OK;
        goto out;
    }
    sqlite3_str_appendf(
        text, "DELETE FROM kiln$sequence WHERE 0; SELECT RAISE(IGNORE) WHERE kiln$fire(%Q",
        trigger->name);
    for (const struct use *use = program.uses; use < program.uses + program.use_count; use++)
        sqlite3_str_appendf(text, ", %s.%.*s", use->old ? "OLD" : "NEW", (int)use->name.size,
                            use->name.text);
    sqlite3_str_appendall(text, "); END");
out:
    sqlite3_free(program.uses);
    sql_routines_free(routine);
    *text_out = sqlite3_str_finish(text);
    return rc == KILN_OK && *text_out == NULL ? sql_no_memory(sql) : rc;
}

static kiln_status
view_trigger_run(struct sql_row *row, const char *name, uint32_t value_count)
{
    kiln_sql *sql = row->sql;
    struct sql_writing *writing = sql->writing;
    const struct sql_object *object = sql_object_find(sql, SQL_TRIGGER, name);
    struct sql_routine *routine = writing->view_triggers;
    struct sql_program *program;
    kiln_status rc;

    if (object == NULL || sql_object_find(sql, SQL_VIEW, object->table) == NULL)
        return sql_fail(sql, KILN_INVALID, "no such trigger: %s", name);
    while (routine != NULL && routine->name != object->name)
        routine = routine->next;
    if (routine == NULL) {
        SQL_TRY(sql_routine_of_trigger(sql, object, &routine));
        routine->view = object->table;
        routine->next = writing->view_triggers;
        writing->view_triggers = routine;
    }
    SQL_TRY(program_take(routine, row, &program));
    if (program->use_count != value_count)
        return sql_fail(sql, KILN_INVALID, "trigger %s has changed", name);
    rc = sql_routine_run(routine, row, writing->running != NULL ? writing->running->mode : 0);
out:
    return rc;
}

/* Its result says whether the row's other triggers are skipped. */
static void
fire_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    kiln_sql *sql = sqlite3_user_data(context);
    const char *name = argc > 0 ? (const char *)sqlite3_value_text(argv[0]) : NULL;
    struct sql_row row = {.sql = sql, .values = argv + 1};
    kiln_status rc = sql_writing_begin(sql);

    if (rc == KILN_OK && sql->writing->halt_status == KILN_OK) {
        if ((rc = sql_row_enter(&row)) == KILN_OK)
            rc = view_trigger_run(&row, name != NULL ? name : "", (uint32_t)argc - 1);
        rc = sql_row_halt(sql, sql_row_leave(&row, rc));
    }
    sqlite3_result_int(context,
                       rc == KILN_OK && (row.skipped || sql->writing->halt_status != KILN_OK));
    sql_function_end(context, sql, rc);
}

kiln_status
sql_writing_register(kiln_sql *sql)
{
    kiln_status rc = sql_function_register(sql, "kiln$raise", -1, 0, raise_function);

    if (rc == KILN_OK)
        rc = sql_function_register(sql, "kiln$fire", -1, SQLITE_INNOCUOUS, fire_function);
    if (rc == KILN_OK)
        rc = sql_function_register(sql, "kiln$typed", 2, SQL_SETS_SUBTYPE, typed_function);
    rc = rc == KILN_OK ? sql_collation_probe_register(sql) : rc;
    rc = rc == KILN_OK ? sql_clear_register(sql) : rc;
    return rc == KILN_OK ? sql_assignments_register(sql) : rc;
}
