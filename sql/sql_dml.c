/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_dml.c -- compiles INSERT, UPDATE and DELETE.
 *
 * SQLite refuses upserts and most of RETURNING on a virtual table.  So those clauses are cut off at
 * their keywords, and each is compiled as a statement on the table of one row (sql_one_row.c).
 */
#include "sql/sql_write_internal.h"

/* ---- the head -------------------------------------------------------------------------------- */

int
sql_conflict_of(struct sql_token token)
{
    static const char *const names[] = {[SQLITE_ROLLBACK] = "ROLLBACK",
                                        [SQLITE_IGNORE] = "IGNORE",
                                        [SQLITE_FAIL] = "FAIL",
                                        [SQLITE_ABORT] = "ABORT",
                                        [SQLITE_REPLACE] = "REPLACE"};

    for (int i = SQLITE_ROLLBACK; i <= SQLITE_REPLACE; i++)
        if (sql_token_is(token, names[i]))
            return i;
    return 0;
}

bool
sql_head_read(const char *text, struct sql_head *head_out)
{
    struct sql_token at = sql_token_verb(text);

    *head_out = (struct sql_head){.start = at.text};
    if (sql_token_is(at, "UPDATE") || sql_token_is(at, "DELETE"))
        head_out->verb = sql_token_is(at, "UPDATE") ? SQL_UPDATE : SQL_DELETE;
    else if (sql_token_is(at, "REPLACE"))
        head_out->conflict = SQLITE_REPLACE;
    else if (!sql_token_is(at, "INSERT"))
        return false;
    at = sql_token_after(at);
    if (sql_token_is(at, "OR")) {
        head_out->conflict = sql_conflict_of(sql_token_after(at));
        at = sql_token_after(sql_token_after(at));
    }
    at = head_out->verb != SQL_UPDATE ? sql_token_after(at) : at;
    if (sql_token_is(sql_token_after(at), ".")) {
        head_out->schema = at;
        at = sql_token_after(sql_token_after(at));
    }
    head_out->table = at;
    at = sql_token_after(at);
    if (sql_token_is(at, "AS")) {
        head_out->alias = sql_token_after(at);
        at = sql_token_after(head_out->alias);
    }
    head_out->rest = at;
    return true;
}

struct sql_token
sql_keyword_find(struct sql_token at, const char *word)
{
    while (at.kind != SQL_END && !sql_token_is(at, word))
        at = sql_token_skip(at);
    return at;
}

static bool
is_upsert(struct sql_token at)
{
    if (!sql_token_is(at, "ON") || !sql_token_is(sql_token_after(at), "CONFLICT"))
        return false;
    at = sql_token_after(sql_token_after(at));
    return sql_token_is(at, "(") || sql_token_is(at, "DO");
}

/* The next upsert or RETURNING; else the end. */
static struct sql_token
tail_find(struct sql_token at)
{
    while (at.kind != SQL_END && !is_upsert(at) && !sql_token_is(at, "RETURNING"))
        at = sql_token_skip(at);
    return at;
}

static bool
is_order_or_limit(struct sql_token at)
{
    return sql_token_is(at, "ORDER") || sql_token_is(at, "LIMIT");
}

/* Visits the names of a list in parentheses, or one name. */
static void
names_visit(struct sql_token at, void (*visit)(void *context, struct sql_token name), void *context)
{
    struct sql_span item;

    if (at.text[0] != '(')
        visit(context, at);
    while (sql_list_next(&at, &item))
        visit(context, sql_token_at(item.text));
}

/* Visits the columns that the SET at `at` assigns.  Returns the token after its list. */
static struct sql_token
set_visit(struct sql_token at, void (*visit)(void *context, struct sql_token name), void *context)
{
    struct sql_token previous = at;

    for (bool first = true; at.kind != SQL_END;
         first = false, previous = at, at = sql_token_skip(at)) {
        if (first || at.text[0] == ',')
            names_visit(sql_token_after(at), visit, context);
        else if (sql_token_is(at, "WHERE") || sql_token_is(at, "RETURNING") || is_upsert(at) ||
                 is_order_or_limit(at) ||
                 (sql_token_is(at, "FROM") && !sql_token_is(previous, "DISTINCT")))
            break;
    }
    return at;
}

struct marking {
    const struct sql_table *table;
    bool *given; /* NULL: only `sought` matters */
    int sought;
    bool found;
};

static void
name_mark(void *context, struct sql_token token)
{
    struct marking *marking = context;
    char name[SQL_NAME_BYTES];

    if (marking->given == NULL) {
        marking->found |= sql_token_names(token, marking->table->columns[marking->sought].name);
        return;
    }
    int column = sql_token_name(token, name) ? sql_column_find(marking->table, name) : -1;
    if (column >= 0)
        marking->given[column] = true;
}

static bool
is_listed_by_default(const struct sql_column *column)
{
    return !column->hidden && column->expression == NULL;
}

bool
sql_head_names(const struct sql_head *head, const struct sql_table *table, int column)
{
    struct marking marking = {.table = table, .sought = column};

    if (head->verb == SQL_UPDATE)
        (void)set_visit(sql_keyword_find(head->rest, "SET"), name_mark, &marking);
    else if (head->rest.text[0] == '(')
        names_visit(head->rest, name_mark, &marking);
    else
        return !sql_token_is(head->rest, "DEFAULT") &&
               is_listed_by_default(&table->columns[column]);
    return marking.found;
}

/* ---- the parts ------------------------------------------------------------------------------- */

struct source {
    struct sql_write *write;
    const char *text;
    struct sql_head head;
};

static kiln_status
text_finish(kiln_sql *sql, sqlite3_str *text, kiln_status rc, char **text_out)
{
    bool failed = sqlite3_str_errcode(text) != SQLITE_OK;

    *text_out = sqlite3_str_finish(text);
    if (rc == KILN_TOOBIG)
        return sql_fail(sql, rc, "too many SQL variables");
    return rc == KILN_NOMEM || (rc == KILN_OK && failed) ? sql_no_memory(sql) : rc;
}

/* A subquery of the part may use the statement's WITH clause. */
static kiln_status
part_begin(const struct source *source, sqlite3_str *text)
{
    kiln_status rc = sql_one_row_register(source->write->table);

    if (rc != KILN_OK)
        return rc;
    return sql_parameters_copy(source->text, (struct sql_span){source->text, source->head.start},
                               text);
}

static kiln_status
given_new(const struct sql_table *table, bool **given_out)
{
    *given_out = sql_alloc(table->column_count * sizeof(bool));
    return *given_out != NULL ? KILN_OK : sql_no_memory(table->sql);
}

static int
excluded_column(const struct source *source, struct sql_token at)
{
    const struct sql_head *head = &source->head;
    struct sql_token dot = sql_token_after(at);
    char name[SQL_NAME_BYTES];

    if (dot.text[0] != '.' || !sql_token_names(at, "excluded") ||
        sql_token_names(head->alias.size > 0 ? head->alias : head->table, "excluded") ||
        !sql_token_name(sql_token_after(dot), name))
        return -1;
    return sql_column_find(source->write->table, name);
}

/* `set` is from SET to the end of the clause.  Each excluded.x becomes a further parameter. */
static kiln_status
assignment_write(const struct source *source, struct sql_span set,
                 struct sql_assignment *assignment)
{
    const struct sql_write *write = source->write;
    struct sql_token name = source->head.alias.size > 0 ? source->head.alias : source->head.table;
    sqlite3_str *text = sqlite3_str_new(NULL);
    char row[SQL_ROW_NAME_BYTES];
    kiln_status rc;

    SQL_TRY(given_new(write->table, &assignment->given));
    (void)set_visit(sql_token_at(set.text), name_mark,
                    &(struct marking){.table = write->table, .given = assignment->given});
    SQL_TRY(part_begin(source, text));
    sqlite3_str_appendf(text, "UPDATE %s AS %.*s ", sql_row_name(write->table, row), (int)name.size,
                        name.text);
    for (struct sql_token at = sql_token_at(set.text); at.text < set.end;
         at = sql_token_after(at)) {
        int column = write->verb == SQL_INSERT ? excluded_column(source, at) : -1;
        if (column < 0)
            continue;
        SQL_TRY(sql_parameters_copy(source->text, (struct sql_span){set.text, at.text}, text));
        SQL_TRY(sql_grow(write->sql, (void *)&assignment->excluded, sizeof(int),
                         assignment->excluded_count, &assignment->excluded_capacity));
        assignment->excluded[assignment->excluded_count++] = column;
        sqlite3_str_appendf(text, "?%u ", write->parameter_count + assignment->excluded_count);
        at = sql_token_after(sql_token_after(at));
        set.text = at.text + at.size;
    }
    rc = sql_parameters_copy(source->text, set, text);
out:
    return text_finish(write->sql, text, rc, &assignment->text);
}

static bool
key_matches(const struct sql_table *table, const struct sql_unique *unique, uint32_t part,
            struct sql_span key)
{
    const struct sql_column *column = &table->columns[unique->columns[part]];
    struct sql_token collation = sql_key_trim(&key);
    uint32_t transform = unique->transforms[part];
    struct sql_span own;

    if (collation.size > 0 &&
        !sql_token_names(collation, transform != 0 ? kiln_transform_name(transform) : "BINARY"))
        return false;
    if (unique->text != NULL)
        return sql_index_part(unique->text, (int)part, &own) && sql_spans_equal(own, key);
    struct sql_token name = sql_token_at(key.text);
    if (sql_token_after(name).text[0] == '.')
        name = sql_token_after(sql_token_after(name));
    return sql_token_after(name).text >= key.end && sql_token_names(name, column->name);
}

/* `at` is the parenthesis of a conflict target, and `end` its DO. */
static bool
target_matches(const struct sql_table *table, const struct sql_unique *unique, struct sql_token at,
               const char *end)
{
    struct sql_token where = sql_token_skip(at);
    struct sql_span key, condition;
    bool partial = unique->text != NULL && sql_index_part(unique->text, -1, &condition);
    uint32_t count = unique->count - partial, matched = 0, listed = 0;

    for (; sql_list_next(&at, &key); listed++)
        for (uint32_t part = 0; part < count; part++)
            matched |= (uint32_t)key_matches(table, unique, part, key) << part;
    if (listed != count || matched != (UINT32_C(1) << count) - 1)
        return false;
    return !partial ||
           (sql_token_is(where, "WHERE") &&
            sql_spans_equal(condition, (struct sql_span){where.text + where.size, end}));
}

static kiln_status
syntax_fail(kiln_sql *sql, struct sql_token at)
{
    if (at.kind == SQL_END)
        return sql_fail(sql, KILN_INVALID, "incomplete input");
    return sql_fail(sql, KILN_INVALID, "near \"%.*s\": syntax error", (int)at.size, at.text);
}

/* `at_inout` moves from ON to the end of the clause. */
static kiln_status
upsert_compile(const struct source *source, struct sql_token *at_inout)
{
    struct sql_write *write = source->write;
    const struct sql_rules *rules = write->table->rules;
    struct sql_token target = sql_token_after(sql_token_after(*at_inout));
    struct sql_token action = sql_keyword_find(target, "DO"), verb = sql_token_after(action);
    struct sql_token next = sql_token_after(verb), end = tail_find(verb);
    kiln_sql *sql = write->sql;
    kiln_status rc;

    if (write->upsert_count > 0 && write->upserts[write->upsert_count - 1].target < 0)
        return syntax_fail(sql, *at_inout);
    *at_inout = end;
    SQL_TRY(sql_grow(sql, (void *)&write->upserts, sizeof(*write->upserts), write->upsert_count,
                     &write->upsert_capacity));
    struct sql_assignment *upsert = &write->upserts[write->upsert_count++];
    *upsert = (struct sql_assignment){.target = -1};
    if (target.text[0] == '(') {
        if (sql_token_skip(target).text != action.text &&
            !sql_token_is(sql_token_skip(target), "WHERE"))
            return syntax_fail(sql, sql_token_skip(target));
        for (uint32_t i = 0; i < rules->unique_count && upsert->target < 0; i++)
            if (target_matches(write->table, &rules->uniques[i], target, action.text))
                upsert->target = (int)i;
        if (upsert->target < 0)
            return sql_fail(
                sql, KILN_INVALID,
                "ON CONFLICT clause does not match any PRIMARY KEY or UNIQUE constraint");
    }
    if (sql_token_is(verb, "NOTHING"))
        return next.text == end.text ? KILN_OK : syntax_fail(sql, next);
    if (!sql_token_is(verb, "UPDATE") || !sql_token_is(next, "SET"))
        return syntax_fail(sql, verb);
    SQL_TRY(assignment_write(source, (struct sql_span){next.text, end.text}, upsert));
    struct sql_token after = set_visit(
        next, name_mark, &(struct marking){.table = write->table, .given = upsert->given});
    if (after.text != end.text && !sql_token_is(after, "WHERE"))
        return syntax_fail(sql, after);
    rc = sql_prepare(sql, upsert->text, &upsert->statement);
out:
    return rc;
}

static kiln_status
returning_compile(const struct source *source, struct sql_span list)
{
    struct sql_write *write = source->write;
    sqlite3_str *text = sqlite3_str_new(NULL);
    char row[SQL_ROW_NAME_BYTES], *query;
    kiln_status rc;

    SQL_TRY(part_begin(source, text));
    sqlite3_str_appendall(text, "SELECT ");
    SQL_TRY(sql_parameters_copy(source->text, list, text));
    sqlite3_str_appendf(text, "FROM %s AS \"%w\"", sql_row_name(write->table, row),
                        write->table->name);
    write->returning_reads = sql_has_keyword(list.text, "SELECT");
out:
    rc = text_finish(write->sql, text, rc, &query);
    if (rc == KILN_OK)
        rc = sql_prepare(write->sql, query, &write->returning);
    sqlite3_free(query);
    return rc;
}

/* SQLite computes the values of all rows first.  On a native table it does so row by row. */
static kiln_status
update_compile(const struct source *source)
{
    struct sql_write *write = source->write;
    struct sql_token set = sql_keyword_find(source->head.rest, "SET");
    struct sql_token end =
        set_visit(set, name_mark, &(struct marking){.table = write->table, .given = write->given});
    bool reads = false;

    for (struct sql_token at = set; at.text < end.text; at = sql_token_after(at)) {
        char name[SQL_NAME_BYTES];
        reads |= sql_token_is(at, "SELECT");
        write->again_always |= reads && sql_token_name(at, name) &&
                               sql_token_after(at).text[0] != '.' &&
                               (sqlite3_stricmp(name, write->table->name) == 0 ||
                                sql_object_find(write->sql, SQL_VIEW, name) != NULL);
    }
    bool may_cascade = sql_enforces_references(write->sql) || write->table->rules->triggers != NULL;
    if (sql_token_is(end, "FROM") || set.kind == SQL_END ||
        (!write->again_always && !may_cascade && write->conflict != SQLITE_REPLACE))
        return KILN_OK;
    return assignment_write(source, (struct sql_span){set.text, end.text}, &write->again);
}

/* Appends the text up to the rows.  A table with generated columns needs a list of the others. */
static void
insert_begin(const struct source *source, sqlite3_str *text)
{
    struct sql_write *write = source->write;
    const struct sql_table *table = write->table;
    struct sql_token at = source->head.rest;
    const char *separator = "(";

    if (at.text[0] == '(') {
        names_visit(at, name_mark, &(struct marking){.table = table, .given = write->given});
        at = sql_token_skip(at);
    } else if (!sql_token_is(at, "DEFAULT")) {
        for (uint32_t i = 0; i < table->column_count; i++) {
            write->given[i] = is_listed_by_default(&table->columns[i]);
            if (write->given[i] && table->rules->computed_count > 0) {
                sqlite3_str_appendf(text, "%s\"%w\"", separator, table->columns[i].name);
                separator = ", ";
            }
        }
        sqlite3_str_appendall(text, separator[0] == ',' ? ") " : "");
    }
    struct sql_token after = sql_token_skip(sql_token_after(at));
    write->single = (sql_token_is(at, "DEFAULT") || sql_token_is(at, "VALUES")) &&
                    (after.kind == SQL_END || is_upsert(after) || sql_token_is(after, "RETURNING"));
}

static kiln_status
parts_compile(const struct source *source, sqlite3_str *text)
{
    struct sql_write *write = source->write;
    const char *rest = source->head.rest.text;
    struct sql_token at = tail_find(source->head.rest);
    struct sql_token *names = NULL;
    size_t count = 0;
    kiln_status rc;

    SQL_TRY(sql_rules_load(write->table));
    SQL_TRY(given_new(write->table, &write->given));
    write->is_split = at.kind != SQL_END;
    if (write->is_split && (rc = sql_parameters_find(source->text, &names, &count)) != KILN_OK)
        goto out;
    write->parameter_count = (uint32_t)count;
    sqlite3_str_append(text, source->text, (int)(rest - source->text));
    if (write->verb == SQL_INSERT)
        insert_begin(source, text);
    else if (write->verb == SQL_UPDATE)
        SQL_TRY(update_compile(source));
    sqlite3_str_append(text, rest, (int)(at.text - rest));
    while (write->verb == SQL_INSERT && is_upsert(at))
        SQL_TRY(upsert_compile(source, &at));
    if (sql_token_is(at, "RETURNING")) {
        const char *list = at.text + at.size;
        while (at.kind != SQL_END && (write->verb == SQL_INSERT || !is_order_or_limit(at)))
            at = sql_token_skip(at);
        SQL_TRY(returning_compile(source, (struct sql_span){list, at.text}));
    }
    if (at.kind != SQL_END)
        rc =
            sql_parameters_copy(source->text, (struct sql_span){at.text, strchr(at.text, 0)}, text);
out:
    sqlite3_free(names);
    return rc;
}

/* ---- the statement --------------------------------------------------------------------------- */

static kiln_status
target_find(struct source *source)
{
    struct sql_write *write = source->write;
    kiln_sql *sql = write->sql;
    char name[SQL_NAME_BYTES];

    if (!sql_token_name(source->head.table, name) ||
        (source->head.schema.size > 0 ? !sql_token_names(source->head.schema, "main")
                                      : sql_name_is_native(sql, name)))
        return KILN_OK;
    write->to_view = sql_object_find(sql, SQL_VIEW, name) != NULL;
    write->table = sql_table_find(sql, name);
    if (write->table == NULL)
        return KILN_OK;
    write->table->references++;
    return sql_table_load(write->table);
}

kiln_status
sql_write_compile(kiln_sql *sql, const char *text, struct sql_write **write_out)
{
    struct sql_write *write = sql_alloc(sizeof(*write));
    struct source source = {.write = write, .text = text};
    char *main = NULL;
    kiln_status rc;

    if (write == NULL)
        return sql_no_memory(sql);
    write->sql = sql;
    write->generation = sql->generation;
    SQL_TRY(sql_writing_begin(sql));
    write->writes = sql_head_read(text, &source.head);
    write->verb = source.head.verb;
    write->conflict = source.head.conflict;
    if (write->writes)
        SQL_TRY(target_find(&source));
    if (write->table != NULL) {
        sqlite3_str *copy = sqlite3_str_new(NULL);
        rc = parts_compile(&source, copy);
        SQL_TRY(text_finish(sql, copy, rc, &main));
    }
    SQL_TRY(sql_prepare(sql, main != NULL ? main : text, &write->main));
    if (!write->is_split)
        write->parameter_count = (uint32_t)sqlite3_bind_parameter_count(write->main);
    *write_out = write;
    write = NULL;
out:
    sqlite3_free(main);
    sql_write_free(write);
    return rc;
}

static void
assignment_free(struct sql_assignment *assignment)
{
    sqlite3_finalize(assignment->statement);
    sqlite3_free(assignment->text);
    sqlite3_free(assignment->given);
    sqlite3_free(assignment->excluded);
}

void
sql_write_free(struct sql_write *write)
{
    if (write == NULL)
        return;
    sqlite3_finalize(write->main);
    sqlite3_finalize(write->returning);
    while (write->upsert_count > 0)
        assignment_free(&write->upserts[--write->upsert_count]);
    assignment_free(&write->again);
    sql_rows_free(&write->rows);
    sqlite3_free(write->upserts);
    sqlite3_free(write->given);
    if (write->table != NULL)
        sql_table_release(write->table);
    sqlite3_free(write);
}
