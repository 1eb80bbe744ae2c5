/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_dml.c -- compiles INSERT, UPDATE and DELETE.
 *
 * SQLite refuses upserts and most of RETURNING on a virtual table.  So those clauses are left out of
 * the *main* statement, and each is compiled as a query on the table of one row (sql_one_row.c).
 */
#include "sql/rewrite/sql_rewrite.h"
#include "sql/sql_write_internal.h"

/* A write to one of kiln's tables, while it is compiled. */
struct compiler {
    struct sql_write *write;
    const struct sql_node *statement, *target;
    const struct sql_node *with, *returning; /* either may be NULL */
    struct sql_edits edits;                  /* that give the main statement */
};

/* ---- the columns that it names --------------------------------------------------------------- */

/* The list of an INSERT, or the SET of an UPDATE; NULL: it has none. */
static const struct sql_node *
list_of(const struct sql_node *statement)
{
    return sql_node_child(statement, statement->kind == TREE_INSERT ? TREE_NAMES : TREE_SET);
}

/* The next NAME of a column in such a list, which may be NULL.  `at` NULL gives the first. */
static const struct sql_node *
name_next(const struct sql_node *list, const struct sql_node *at)
{
    if (list == NULL)
        return NULL;
    at = at != NULL ? sql_node_skip(list, at) : list;
    while (at != NULL && at->kind != TREE_NAME)
        at = sql_node_is_value(at) ? sql_node_skip(list, at) : at->first;
    return at;
}

static bool
is_key_name(const struct sql_table *table, int column)
{
    return column == table->key_column || table->columns[column].alias;
}

/* Of the names of the INTEGER PRIMARY KEY, only the last one counts. */
static void
names_mark(const struct compiler *compiler)
{
    const struct sql_table *table = compiler->write->table;
    const struct sql_node *list = list_of(compiler->statement);
    bool *given = compiler->write->given;
    char name[SQL_NAME_BYTES];

    for (const struct sql_node *at = NULL; (at = name_next(list, at)) != NULL;) {
        const int column = sql_token_name(at->name, name) ? sql_column_find(table, name) : -1;

        if (column < 0)
            continue;
        if (is_key_name(table, column))
            for (uint32_t i = 0; i < table->column_count; i++)
                given[i] &= !is_key_name(table, (int)i);
        given[column] = true;
    }
}

/* Might this SET change the rowid or a unique key? */
static bool
sets_key(const struct sql_table *table, const struct sql_node *set)
{
    char name[SQL_NAME_BYTES];

    for (const struct sql_node *at = NULL; (at = name_next(set, at)) != NULL;) {
        const int column = sql_token_name(at->name, name) ? sql_column_find(table, name) : -1;

        if (column < 0 || is_key_name(table, column) || table->columns[column].in_unique)
            return true;
    }
    return table->rules->computed_count > 0 && table->rules->unique_count > 0;
}

/* Is it an INSERT that has rows, but no list of columns? */
static bool
lists_by_default(const struct sql_node *statement)
{
    return statement->kind == TREE_INSERT && sql_node_child(statement, TREE_NAMES) == NULL &&
           sql_node_child(statement, TREE_QUERY) != NULL;
}

static bool
is_listed_by_default(const struct sql_column *column)
{
    return !column->hidden && column->expression == NULL;
}

bool
sql_write_names(const struct sql_node *statement, const struct sql_table *table, int column)
{
    if (lists_by_default(statement))
        return is_listed_by_default(&table->columns[column]);
    for (const struct sql_node *at = NULL; (at = name_next(list_of(statement), at)) != NULL;)
        if (sql_token_names(at->name, table->columns[column].name))
            return true;
    return false;
}

/* ---- what a clause may do; for a clause that is NULL, these return false --------------------- */

static bool
has_subquery(const struct sql_node *clause)
{
    return clause != NULL &&
           (sql_node_has(clause, TREE_QUERY) || sql_node_has(clause, TREE_SOURCE));
}

/* Does it call last_insert_rowid() or total_changes(), which each written row changes? */
static bool
counts_rows(const struct sql_node *clause)
{
    static const char *const counters[] = {"last_insert_rowid", "total_changes", NULL};

    if (clause == NULL)
        return false;
    SQL_EACH_NODE (call, clause, TREE_BIT(TREE_CALL))
        if (sql_node_calls(call, counters))
            return true;
    return false;
}

/* Might it read this table, or with NULL any of kiln's?  A view or a function such as kiln_each
 * may read any, and so may a temporary view. */
static bool
may_read(const kiln_sql *sql, const struct sql_node *clause, const struct sql_table *table)
{
    char name[SQL_NAME_BYTES];

    if (clause == NULL)
        return false;
    SQL_EACH_NODE (source, clause, TREE_BIT(TREE_SOURCE)) {
        if (!sql_token_name(source->name, name))
            continue;
        if (sql_has_native_names(sql) || sqlite3_strnicmp(name, "kiln_", 5) == 0)
            return true;
        if (sql_object_find(sql, SQL_VIEW, name) != NULL)
            return true;
        if (table != NULL ? sqlite3_stricmp(name, table->name) == 0
                          : sql_table_find(sql, name) != NULL)
            return true;
    }
    return false;
}

/* Does it name a JSON function, or use the operator ->? */
static bool
has_json(const struct sql_node *clause)
{
    const uint64_t kinds = TREE_BIT(TREE_CALL) | TREE_BIT(TREE_SOURCE) | TREE_BIT(TREE_INFIX);
    char name[SQL_NAME_BYTES];

    if (clause == NULL)
        return false;
    SQL_EACH_NODE (at, clause, kinds)
        if (sql_token_name(at->name, name) ? sql_contains(name, "json")
                                           : sql_token_is(at->name, "->"))
            return true;
    return false;
}

/* ---- upserts and RETURNING ------------------------------------------------------------------- */

static kiln_status
upsert_add(struct sql_write *write, struct sql_assignment **upsert_out)
{
    kiln_status rc = sql_grow(write->sql, (void *)&write->upserts, sizeof(*write->upserts),
                              write->upsert_count, &write->upsert_capacity);

    if (rc == KILN_OK) {
        *upsert_out = &write->upserts[write->upsert_count++];
        **upsert_out = (struct sql_assignment){.target = SQL_TARGET_ANY};
    }
    return rc;
}

/* Is the target only a name of the rowid, which no column has taken? */
static bool
lists_rowid(const struct sql_table *table, const struct sql_node *target)
{
    const struct sql_node *value = sql_node_bare(target->first->first);
    char name[SQL_NAME_BYTES];

    if (target->count != 1 || value->kind != TREE_COLUMN)
        return false;
    if (!sql_table_has_rowid_named(table, value->name) || !sql_token_name(value->name, name))
        return false;
    int column = sql_column_find(table, name);
    return column < 0 || table->columns[column].alias;
}

/* The key that an upsert names; SQL_TARGET_ANY if there is none. */
static int
upsert_target(const struct sql_table *table, const struct sql_node *target)
{
    const struct sql_rules *rules = table->rules;
    bool rowid = lists_rowid(table, target);

    if (rowid && (table->key_column < 0 || !table->exact_rowid))
        return SQL_TARGET_ROWID;
    for (uint32_t i = 0; i < rules->unique_count; i++)
        if (rowid ? rules->uniques[i].primary
                  : sql_unique_matches(table, &rules->uniques[i], target))
            return (int)i;
    return SQL_TARGET_ANY;
}

/* SQLite compiles a clause without a target once for each constraint, and each copy runs its own
 * subqueries.  So if it has a subquery, one copy for each unique key follows it in write->upserts. */
static kiln_status
upsert_compile(struct compiler *compiler, const struct sql_node *clause)
{
    const struct sql_node *target = sql_node_child(clause, TREE_ORDER);
    const struct sql_node *set = sql_node_child(clause, TREE_SET);
    struct sql_write *write = compiler->write;
    struct sql_assignment *upsert;
    kiln_status rc;

    if (write->upsert_count > 0 && write->upserts[write->upsert_count - 1].target == SQL_TARGET_ANY)
        return sql_syntax_fail(write->sql, sql_token_at(clause->span.text));
    sql_edit_remove(&compiler->edits, clause);
    SQL_TRY(upsert_add(write, &upsert));
    if (target != NULL) {
        SQL_EACH_CHILD (key, target)
            if ((key->op & (TREE_NULLS_FIRST | TREE_NULLS_LAST)) != 0)
                return sql_fail(write->sql, KILN_INVALID, "unsupported use of NULLS %s",
                                (key->op & TREE_NULLS_FIRST) != 0 ? "FIRST" : "LAST");
        upsert->target = upsert_target(write->table, target);
        if (upsert->target == SQL_TARGET_ANY)
            return sql_fail(
                write->sql, KILN_INVALID,
                "ON CONFLICT clause does not match any PRIMARY KEY or UNIQUE constraint");
    }
    if (set == NULL)
        goto out;
    SQL_TRY(sql_assignment_compile(write, set, upsert));
    if (target != NULL || !has_subquery(clause))
        goto out;
    for (uint32_t i = 0; i < write->table->rules->unique_count; i++) {
        SQL_TRY(upsert_add(write, &upsert));
        SQL_TRY(sql_assignment_compile(write, set, upsert));
    }
out:
    return rc;
}

/* Appends a part of the statement, and a space. */
static kiln_status
part_append(kiln_sql *sql, const struct sql_node *part, sqlite3_str *text)
{
    char *printed;
    const kiln_status rc = sql_edits_print(sql, &(struct sql_edits){0}, part, KILN_OK, &printed);

    sqlite3_str_appendf(text, "%z ", printed);
    return rc;
}

/* Since SQLite 3.46, a subquery on the statement's own table is evaluated for each row. */
static kiln_status
returning_compile(struct compiler *compiler)
{
    const struct sql_node *results = compiler->returning;
    struct sql_write *write = compiler->write;
    sqlite3_str *text = sqlite3_str_new(NULL);
    char row[SQL_ROW_NAME_BYTES], *query;
    kiln_status rc = sql_one_row_register(write->table);

    sql_edit_remove(&compiler->edits, results);
    if (rc == KILN_OK && compiler->with != NULL)
        rc = part_append(write->sql, compiler->with, text);
    sqlite3_str_appendall(text, "SELECT ");
    if (rc == KILN_OK)
        rc = part_append(write->sql, results, text);
    sqlite3_str_appendf(text, "FROM %s AS \"%w\"", sql_row_name(write->table, row),
                        write->table->name);
    if (rc == KILN_OK)
        rc = sql_shared_with_keep(write, compiler->with, results, text);
    write->returning_counts = counts_rows(results);
    write->returning_reads = has_subquery(results);
    write->returning_restarts =
        sqlite3_libversion_number() >= 3046000 && may_read(write->sql, results, write->table);
    rc = sql_text_finish(write->sql, text, rc, &query);
    if (rc == KILN_OK)
        rc = sql_one_row_prepare(write->sql, query, &write->returning);
    sqlite3_free(query);
    return rc;
}

/* ---- the main statement ---------------------------------------------------------------------- */

/* An assignment that only makes SQLite find the rows. */
static char *
idle_set(const struct sql_table *table)
{
    return sqlite3_mprintf("SET \"%w\" = NULL", table->columns[0].name);
}

/*
 * SQLite computes the values of all rows first.  On a native table it does so row by row, and then
 * sees the changes so far.  If a subquery could see them, the SET is left out of the main statement.
 */
static kiln_status
update_compile(struct compiler *compiler)
{
    struct sql_write *write = compiler->write;
    const struct sql_rules *rules = write->table->rules;
    const struct sql_node *set = compiler->target->next;
    const bool cascades = sql_enforces_references(write->sql) || rules->triggers != NULL ||
                          write->conflict == SQLITE_REPLACE || rules->has_actions;

    names_mark(compiler);
    write->joins = sql_node_child(compiler->statement, TREE_FROM) != NULL;
    write->sets_key = sets_key(write->table, set);
    write->may_aggregate = write->joins && sql_node_has(set, TREE_CALL);
    if (write->joins)
        return KILN_OK;
    const bool reads_itself = may_read(write->sql, set, write->table) ||
                              may_read(write->sql, compiler->with, write->table);

    write->again_always = has_subquery(set) && (cascades || reads_itself);
    /* SQLite passes the values through a temporary table, where JSON becomes a text. */
    write->again_always |= has_json(set) && (rules->has_json || has_json(compiler->returning));
    if (write->again_always)
        sql_edit_replace(&compiler->edits, set, idle_set(write->table));
    if (!write->again_always && !cascades)
        return KILN_OK;
    return sql_assignment_compile(write, set, &write->again);
}

/* A table with generated columns needs a list of the others. */
static void
default_list_add(struct compiler *compiler)
{
    const struct sql_table *table = compiler->write->table;
    const char *separator = "(";

    for (uint32_t i = 0; i < table->column_count; i++)
        compiler->write->given[i] = is_listed_by_default(&table->columns[i]);
    if (table->rules->computed_count == 0)
        return;
    sqlite3_str *list = sqlite3_str_new(NULL);

    for (uint32_t i = 0; i < table->column_count; i++) {
        if (!compiler->write->given[i])
            continue;
        sqlite3_str_appendf(list, "%s\"%w\"", separator, table->columns[i].name);
        separator = ", ";
    }
    sqlite3_str_appendall(list, ")");
    sql_edit_insert(&compiler->edits, compiler->target, TREE_NAMES, sqlite3_str_finish(list));
}

/* `rows` is the query of an INSERT, or NULL for DEFAULT VALUES. */
static bool
is_one_row(const struct sql_node *rows)
{
    if (rows == NULL)
        return true;
    return rows->first->kind == TREE_VALUES && rows->first->first->span.end == rows->span.end;
}

/* If the table has triggers or the statement has a RETURNING, SQLite computes all rows of an INSERT
 * before it stores the first.  Can this clause tell the difference? */
static bool
needs_copy(const struct sql_write *write, const struct sql_node *clause)
{
    return counts_rows(clause) ||
           (write->table->rules->has_insert_trigger && may_read(write->sql, clause, NULL));
}

static kiln_status
insert_compile(struct compiler *compiler)
{
    const struct sql_node *rows = sql_node_child(compiler->statement, TREE_QUERY);
    struct sql_write *write = compiler->write;
    kiln_status rc = KILN_OK;

    if (lists_by_default(compiler->statement))
        default_list_add(compiler);
    names_mark(compiler);
    write->single = is_one_row(rows);
    write->copies_rows =
        !write->single && (write->table->rules->has_insert_trigger || compiler->returning != NULL);
    if (write->copies_rows && (needs_copy(write, rows) || needs_copy(write, compiler->with)))
        sql_edit_replace(&compiler->edits, rows,
                         sqlite3_mprintf("(" SQL_COPY_BEGIN "@0" SQL_COPY_END ")"));
    SQL_EACH_CHILD (clause, compiler->statement)
        if (clause->kind == TREE_UPSERT)
            SQL_TRY(upsert_compile(compiler, clause));
out:
    return rc;
}

/*
 * SQLite deletes from a virtual table in the order of the rowids, but from a native table WITHOUT
 * ROWID in that of its key.  If the order can be seen, an UPDATE finds the rows instead, because
 * that keeps the order of the scan.
 */
static void
delete_compile(struct compiler *compiler)
{
    struct sql_write *write = compiler->write;
    const struct sql_node *target = compiler->target;
    const bool order_shows = write->table->rules->triggers != NULL ||
                             sql_enforces_references(write->sql) || compiler->returning != NULL;

    write->finds_by_update = write->table->without_rowid && order_shows;
    write->clears = target->next == NULL && sql_node_child(target, TREE_INDEXED) == NULL;
    if (write->clears)
        sql_edit_insert(&compiler->edits, target, TREE_WHERE,
                        sqlite3_mprintf("WHERE " SQL_CLEAR_FUNCTION "()"));
    if (write->finds_by_update) {
        sql_edit_verb(&compiler->edits, compiler->statement, TREE_UPDATE);
        sql_edit_insert(&compiler->edits, target, TREE_SET, idle_set(write->table));
    }
}

/* The tree becomes that of the main statement. */
static kiln_status
parts_compile(struct sql_write *write, struct sql_tree **tree_inout)
{
    const struct sql_node *statement = (*tree_inout)->root->first;
    struct compiler compiler = {.write = write,
                                .statement = statement,
                                .target = sql_node_child(statement, TREE_SOURCE),
                                .with = sql_node_child(statement, TREE_WITH),
                                .returning = sql_node_child(statement, TREE_RESULTS)};
    kiln_status rc;

    SQL_TRY(sql_rules_load(write->table));
    write->given = sql_alloc(write->table->column_count * sizeof(bool));
    if (write->given == NULL)
        SQL_TRY(sql_no_memory(write->sql));
    if (write->verb == SQL_INSERT)
        SQL_TRY(insert_compile(&compiler));
    else if (write->verb == SQL_UPDATE)
        SQL_TRY(update_compile(&compiler));
    else
        delete_compile(&compiler);
    if (compiler.returning != NULL)
        rc = returning_compile(&compiler);
out:
    return sql_edits_apply(write->sql, &compiler.edits, tree_inout, rc);
}

/* ---- the statement --------------------------------------------------------------------------- */

static kiln_status
target_find(struct sql_write *write, const struct sql_node *target)
{
    kiln_sql *sql = write->sql;
    char name[SQL_NAME_BYTES];

    if (!sql_token_name(target->name, name) ||
        (target->qualifier.size > 0 ? !sql_token_names(target->qualifier, "main")
                                    : sql_name_is_native(sql, name)))
        return KILN_OK;
    write->to_view = sql_object_find(sql, SQL_VIEW, name) != NULL;
    write->table = sql_table_find(sql, name);
    if (write->table == NULL)
        return KILN_OK;
    write->table->references++;
    return sql_table_load(write->table);
}

/* SQLite has the better message, if it finds the error too. */
static kiln_status
stray_report(kiln_sql *sql, struct sql_tree *tree)
{
    sqlite3_stmt *statement = NULL;
    const kiln_status rc = sql_prepare_tree(sql, tree, &statement);

    sqlite3_finalize(statement);
    return rc != KILN_OK ? rc : sql_syntax_fail(sql, tree->stray);
}

static kiln_status
table_write_compile(struct sql_write *write, struct sql_tree *tree)
{
    const struct sql_node *statement = tree->root->first;
    kiln_sql *sql = write->sql;
    struct sql_tree *main = tree;
    kiln_status rc;

    if (!sql->owns_sqlite) /* a direct write would not pass xBegin */
        return sql_fail(sql, KILN_READONLY, SQL_ONLY_READS);
    if (!tree->is_whole)
        return stray_report(sql, tree);
    write->is_split = write->verb == SQL_UPDATE || sql_node_has(statement, TREE_UPSERT) ||
                      sql_node_child(statement, TREE_RESULTS) != NULL;
    if (write->is_split && tree->parameter_count > SQL_PARAMETERS_MAX)
        return sql_fail(sql, KILN_TOOBIG, "too many SQL variables");
    main->references++;
    SQL_TRY(parts_compile(write, &main));
    SQL_TRY(sql_prepare_tree(sql, main, &write->main));
    write->parameter_count = write->is_split ? tree->parameter_count
                                             : (uint32_t)sqlite3_bind_parameter_count(write->main);
    sql_direct_write_match(write, tree);
out:
    sql_tree_release(main);
    return rc;
}

kiln_status
sql_write_compile(kiln_sql *sql, const char *text, struct sql_write **write_out)
{
    struct sql_write *write = sql_alloc(sizeof(*write));
    const bool did_add = sql->may_add_types;
    struct sql_tree *tree = NULL;
    kiln_status rc;

    if (write == NULL)
        return sql_no_memory(sql);
    sql->may_add_types = true;
    write->sql = sql;
    write->generation = sql->generation;
    SQL_TRY(sql_tree_take(sql, text, &tree));
    SQL_TRY(sql_writing_begin(sql));
    const struct sql_node *statement = tree->root->first;

    write->writes = sql_node_writes(statement);
    if (write->writes) {
        write->verb = sql_node_verb(statement);
        write->conflict = statement->op;
        SQL_TRY(target_find(write, sql_node_child(statement, TREE_SOURCE)));
    }
    if (write->table != NULL) {
        SQL_TRY(sql_copy(sql, text, &write->text));
        SQL_TRY(table_write_compile(write, tree));
    } else {
        SQL_TRY(sql_prepare_tree(sql, tree, &write->main));
        write->parameter_count = (uint32_t)sqlite3_bind_parameter_count(write->main);
    }
    *write_out = write;
    write = NULL;
out:
    sql->may_add_types = did_add;
    sql_tree_release(tree);
    sql_write_free(write);
    return rc;
}

void
sql_write_free(struct sql_write *write)
{
    if (write == NULL)
        return;
    sqlite3_finalize(write->main);
    sqlite3_finalize(write->returning);
    while (write->upsert_count > 0)
        sql_assignment_free(&write->upserts[--write->upsert_count]);
    sql_assignment_free(&write->again);
    sql_rows_free(&write->rows);
    sql_arena_free(&write->arena);
    sqlite3_free(write->upserts);
    sqlite3_free(write->given);
    sqlite3_free(write->text);
    sqlite3_free(write->copied);
    if (write->table != NULL)
        sql_table_release(write->table);
    sqlite3_free(write);
}
