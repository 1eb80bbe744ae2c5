/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_dml.c -- compiles INSERT, UPDATE and DELETE.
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

/* Visits the columns that the SET at `at` assigns, if `visit` is given.  Returns the token after
 * its list. */
static struct sql_token
set_visit(struct sql_token at, void (*visit)(void *context, struct sql_token name), void *context)
{
    struct sql_token previous = at;

    for (bool first = true; at.kind != SQL_END;
         first = false, previous = at, at = sql_token_skip(at)) {
        if (visit != NULL && (first || at.text[0] == ','))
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

static bool
is_key_name(const struct sql_table *table, int column)
{
    return column == table->key_column || table->columns[column].alias;
}

/* Of the names of the INTEGER PRIMARY KEY, only the last one counts. */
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
    if (column < 0)
        return;
    if (is_key_name(marking->table, column))
        for (uint32_t i = 0; i < marking->table->column_count; i++)
            marking->given[i] &= !is_key_name(marking->table, (int)i);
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

bool
sql_head_is_single(const struct sql_head *head)
{
    struct sql_token at = head->rest.text[0] == '(' ? sql_token_skip(head->rest) : head->rest;
    struct sql_token after = sql_token_skip(sql_token_after(at));

    return (sql_token_is(at, "DEFAULT") || sql_token_is(at, "VALUES")) &&
           (after.kind == SQL_END || after.text[0] == ';' || is_upsert(after) ||
            sql_token_is(after, "RETURNING"));
}

/* ---- the parts ------------------------------------------------------------------------------- */

struct source {
    struct sql_write *write;
    const char *text;
    struct sql_head head;
};

kiln_status
sql_text_finish(kiln_sql *sql, sqlite3_str *text, kiln_status rc, char **text_out)
{
    bool failed = sqlite3_str_errcode(text) != SQLITE_OK;

    *text_out = sqlite3_str_finish(text);
    if (rc == KILN_TOOBIG)
        return sql_fail(sql, rc, "too many SQL variables");
    return rc == KILN_NOMEM || (rc == KILN_OK && failed) ? sql_no_memory(sql) : rc;
}

kiln_status
sql_part_begin(const struct sql_write *write, const char *text, const struct sql_head *head,
               sqlite3_str *part)
{
    sql_span_append(part, (struct sql_span){text, head->start});
    return sql_one_row_register(write->table);
}

kiln_status
sql_syntax_fail(kiln_sql *sql, struct sql_token at)
{
    if (at.kind == SQL_END)
        return sql_fail(sql, KILN_INVALID, "incomplete input");
    return sql_fail(sql, KILN_INVALID, "near \"%.*s\": syntax error", (int)at.size, at.text);
}

static bool
has_subquery(struct sql_span span)
{
    for (struct sql_token at = sql_token_at(span.text); at.text < span.end;
         at = sql_token_after(at))
        if (sql_token_is(at, "SELECT") ||
            (sql_token_is(at, "IN") && sql_token_after(at).text[0] != '('))
            return true;
    return false;
}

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

/* Is the list at `at` only a name of the rowid, which no column has taken? */
static bool
lists_rowid(const struct sql_table *table, struct sql_token at)
{
    struct sql_token name = sql_token_after(at);
    char own[SQL_NAME_BYTES];

    if (sql_token_after(name).text[0] == '.')
        name = sql_token_after(sql_token_after(name));
    if (!sql_table_has_rowid_named(table, name) || !sql_token_name(name, own) ||
        sql_token_after(name).text[0] != ')')
        return false;
    int column = sql_column_find(table, own);
    return column < 0 || table->columns[column].alias;
}

/* The key that the list at `at` names; SQL_TARGET_ANY if there is none. */
static int
upsert_target(const struct sql_table *table, struct sql_token at, const char *end)
{
    const struct sql_rules *rules = table->rules;
    bool rowid = lists_rowid(table, at);

    if (rowid && (table->key_column < 0 || !table->exact_rowid))
        return SQL_TARGET_ROWID;
    for (uint32_t i = 0; i < rules->unique_count; i++)
        if (rowid ? rules->uniques[i].primary
                  : sql_unique_matches(table, &rules->uniques[i], at, end))
            return (int)i;
    return SQL_TARGET_ANY;
}

/* `at_inout` moves from ON to the end of the clause.  SQLite compiles a clause without a target
 * once for each constraint, and each copy runs its own subqueries.  So if it has a subquery, one
 * copy for each unique key follows it in write->upserts. */
static kiln_status
upsert_compile(const struct source *source, struct sql_token *at_inout)
{
    struct sql_write *write = source->write;
    const struct sql_rules *rules = write->table->rules;
    struct sql_token target = sql_token_after(sql_token_after(*at_inout));
    struct sql_token action = sql_keyword_find(target, "DO"), verb = sql_token_after(action);
    struct sql_token next = sql_token_after(verb), end = tail_find(verb);
    kiln_sql *sql = write->sql;
    struct sql_assignment *upsert;
    kiln_status rc;

    if (write->upsert_count > 0 && write->upserts[write->upsert_count - 1].target == SQL_TARGET_ANY)
        return sql_syntax_fail(sql, *at_inout);
    *at_inout = end;
    SQL_TRY(upsert_add(write, &upsert));
    if (target.text[0] == '(') {
        if (sql_token_skip(target).text != action.text &&
            !sql_token_is(sql_token_skip(target), "WHERE"))
            return sql_syntax_fail(sql, sql_token_skip(target));
        upsert->target = upsert_target(write->table, target, action.text);
        if (upsert->target == SQL_TARGET_ANY)
            return sql_fail(
                sql, KILN_INVALID,
                "ON CONFLICT clause does not match any PRIMARY KEY or UNIQUE constraint");
    }
    if (sql_token_is(verb, "NOTHING"))
        return next.text == end.text ? KILN_OK : sql_syntax_fail(sql, next);
    if (!sql_token_is(verb, "UPDATE") || !sql_token_is(next, "SET"))
        return sql_syntax_fail(sql, verb);
    struct sql_token after = set_visit(next, NULL, NULL);
    struct sql_span where = {after.text != end.text ? after.text + after.size : NULL, end.text};
    if (where.text != NULL && !sql_token_is(after, "WHERE"))
        return sql_syntax_fail(sql, after);
    struct sql_span set = {next.text, after.text};
    bool copies =
        upsert->target == SQL_TARGET_ANY && has_subquery((struct sql_span){next.text, end.text});
    SQL_TRY(sql_assignment_compile(write, source->text, &source->head, set, where, upsert));
    for (uint32_t i = 0; copies && i < rules->unique_count; i++) {
        SQL_TRY(upsert_add(write, &upsert));
        SQL_TRY(sql_assignment_compile(write, source->text, &source->head, set, where, upsert));
    }
out:
    return rc;
}

bool
sql_may_read(const struct sql_table *table, struct sql_span span)
{
    char name[SQL_NAME_BYTES];

    for (struct sql_token at = sql_token_at(span.text); at.text < span.end;
         at = sql_token_after(at))
        if (sql_token_name(at, name) && sql_token_after(at).text[0] != '.' &&
            (sqlite3_stricmp(name, table->name) == 0 ||
             sql_object_find(table->sql, SQL_VIEW, name) != NULL))
            return true;
    return false;
}

/* A temporary view may read the table too. */
static bool
may_read_target(const struct sql_write *write, struct sql_span span)
{
    return sql_may_read(write->table, span) || write->sql->has_native_names;
}

/* Might the span call a JSON function, or use the operator ->? */
static bool
has_json(struct sql_span span)
{
    const char *call = strcasestr(span.text, "json"), *arrow = strstr(span.text, "->");

    return (call != NULL && call < span.end) || (arrow != NULL && arrow < span.end);
}

/* Since SQLite 3.46, a subquery on the statement's own table is evaluated for each row. */
static kiln_status
returning_compile(const struct source *source, struct sql_span list)
{
    struct sql_write *write = source->write;
    sqlite3_str *text = sqlite3_str_new(NULL);
    char row[SQL_ROW_NAME_BYTES], *query;
    kiln_status rc;

    SQL_TRY(sql_part_begin(write, source->text, &source->head, text));
    sqlite3_str_appendall(text, "SELECT ");
    sql_span_append(text, list);
    sqlite3_str_appendf(text, "FROM %s AS \"%w\"", sql_row_name(write->table, row),
                        write->table->name);
    write->returning_counts =
        sql_mentions(list.text, "last_insert_rowid") || sql_mentions(list.text, "total_changes");
    write->returning_reads = has_subquery(list);
    write->returning_restarts = write->returning_reads && sqlite3_libversion_number() >= 3046000 &&
                                may_read_target(write, list);
out:
    rc = sql_text_finish(write->sql, text, rc, &query);
    if (rc == KILN_OK)
        rc = sql_one_row_prepare(write->sql, query, &write->returning);
    sqlite3_free(query);
    return rc;
}

/*
 * SQLite computes the values of all rows first.  On a native table it does so row by row, and then
 * sees the changes so far.  If a subquery could see them, the SET is left out of the main
 * statement, and *rest_inout moves past it.
 */
static kiln_status
update_compile(const struct source *source, sqlite3_str *text, const char **rest_inout)
{
    struct sql_write *write = source->write;
    const struct sql_rules *rules = write->table->rules;
    struct sql_token first = sql_keyword_find(source->head.rest, "SET");
    struct sql_token end = set_visit(
        first, name_mark, &(struct marking){.table = write->table, .given = write->given});
    struct sql_span set = {first.text, end.text};
    bool cascades = sql_enforces_references(write->sql) || rules->triggers != NULL ||
                    write->conflict == SQLITE_REPLACE || rules->has_actions;

    write->joins = sql_token_is(end, "FROM");
    if (write->joins || first.kind == SQL_END)
        return KILN_OK;
    write->again_always =
        has_subquery(set) &&
        (cascades || may_read_target(write, set) ||
         may_read_target(write, (struct sql_span){source->text, source->head.start}));
    /* SQLite passes the values through a temporary table, where JSON becomes a text. */
    struct sql_token tail = tail_find(end);
    write->again_always |=
        has_json(set) && (rules->has_json || strcasestr(tail.text, "json") != NULL);
    if (write->again_always) {
        sqlite3_str_appendf(text, "%.*sSET \"%w\" = NULL ", (int)(first.text - *rest_inout),
                            *rest_inout, write->table->columns[0].name);
        *rest_inout = end.text;
    }
    if (!write->again_always && !cascades)
        return KILN_OK;
    return sql_assignment_compile(write, source->text, &source->head, set, (struct sql_span){0},
                                  &write->again);
}

/* Appends the text up to the rows.  A table with generated columns needs a list of the others. */
static kiln_status
insert_begin(const struct source *source, sqlite3_str *text)
{
    struct sql_write *write = source->write;
    const struct sql_table *table = write->table;
    struct sql_token at = source->head.rest;
    const char *separator = "(";

    SQL_REQUIRE(write->sql, at.text != NULL);
    if (at.text[0] == '(') {
        names_visit(at, name_mark, &(struct marking){.table = table, .given = write->given});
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
    write->single = sql_head_is_single(&source->head);
    write->copies_rows = !write->single && (table->rules->has_insert_trigger ||
                                            sql_keyword_find(at, "RETURNING").kind != SQL_END);
    return KILN_OK;
}

/* If the table has triggers or the statement has a RETURNING, SQLite computes all rows of an INSERT
 * before it stores the first.  Can the rows in this span tell the difference? */
static bool
rows_need_copy(const struct source *source, struct sql_span rows)
{
    const struct sql_write *write = source->write;
    bool has_triggers = write->table->rules->has_insert_trigger;

    if (!write->copies_rows)
        return false;
    for (struct sql_token at = sql_token_at(source->text); at.text < rows.end;
         at = sql_token_after(at)) {
        char name[SQL_NAME_BYTES];
        if (at.text == source->head.table.text || at.text[0] == '\'' || !sql_token_name(at, name))
            continue;
        if (sqlite3_stricmp(name, "last_insert_rowid") == 0 ||
            sqlite3_stricmp(name, "total_changes") == 0 ||
            (has_triggers && (sql_table_find(write->sql, name) != NULL ||
                              sql_object_find(write->sql, SQL_VIEW, name) != NULL)))
            return true;
    }
    return write->sql->has_native_names && has_triggers;
}

/* `span` is from the list of columns, if there is one, to the end of the rows. */
static void
rows_append(const struct source *source, struct sql_span span, sqlite3_str *text)
{
    struct sql_token first = sql_token_at(span.text);
    struct sql_span rows = {first.text[0] == '(' ? sql_token_skip(first).text : span.text,
                            span.end};

    if (!rows_need_copy(source, rows)) {
        sqlite3_str_append(text, span.text, (int)(span.end - span.text));
        return;
    }
    sqlite3_str_appendf(text, "%.*s " SQL_COPY_BEGIN, (int)(rows.text - span.text), span.text);
    sql_span_append(text, rows);
    sqlite3_str_appendall(text, SQL_COPY_END);
}

/*
 * SQLite deletes from a virtual table in the order of the rowids, but from a native table WITHOUT
 * ROWID in that of its key.  If the order can be seen, an UPDATE finds the rows instead, because
 * that keeps the order of the scan.  *rest_inout moves to the WHERE.
 */
static bool
delete_begin(const struct source *source, sqlite3_str *text, const char **rest_inout)
{
    struct sql_write *write = source->write;
    const struct sql_head *head = &source->head;
    const char *name = head->schema.size > 0 ? head->schema.text : head->table.text;
    struct sql_token rest = head->rest;

    write->finds_by_update =
        write->verb == SQL_DELETE && write->table->without_rowid &&
        sql_token_is(sql_token_after(sql_token_at(head->start)), "FROM") &&
        (write->table->rules->triggers != NULL || sql_enforces_references(write->sql) ||
         tail_find(rest).kind != SQL_END);
    if (!write->finds_by_update)
        return false;
    while (rest.kind != SQL_END && !sql_token_is(rest, "WHERE") &&
           !sql_token_is(rest, "RETURNING") && !is_order_or_limit(rest))
        rest = sql_token_after(rest);
    sqlite3_str_appendf(text, "%.*s UPDATE ", (int)(head->start - source->text), source->text);
    sql_span_append(text, (struct sql_span){name, rest.text});
    sqlite3_str_appendf(text, "SET \"%w\" = NULL ", write->table->columns[0].name);
    *rest_inout = rest.text;
    return true;
}

static kiln_status
parts_compile(const struct source *source, sqlite3_str *text)
{
    struct sql_write *write = source->write;
    const char *rest = source->head.rest.text;
    struct sql_token at = tail_find(source->head.rest);
    kiln_status rc;

    if (!write->sql->owns_sqlite) /* a direct write would not pass xBegin */
        return sql_fail(write->sql, KILN_READONLY, SQL_ONLY_READS);
    SQL_TRY(sql_rules_load(write->table));
    write->given = sql_alloc(write->table->column_count * sizeof(bool));
    if (write->given == NULL)
        return sql_no_memory(write->sql);
    if (!delete_begin(source, text, &rest))
        sqlite3_str_append(text, source->text, (int)(rest - source->text));
    write->clears = write->verb == SQL_DELETE && source->head.rest.kind == SQL_END;
    if (write->clears) /* the text may end inside a comment */
        sqlite3_str_appendall(text, " /**/\n WHERE " SQL_CLEAR_FUNCTION "()");
    if (write->verb == SQL_INSERT)
        SQL_TRY(insert_begin(source, text));
    else if (write->verb == SQL_UPDATE)
        SQL_TRY(update_compile(source, text, &rest));
    if (write->verb == SQL_INSERT)
        rows_append(source, (struct sql_span){rest, at.text}, text);
    else
        sqlite3_str_append(text, rest, (int)(at.text - rest));
    while (write->verb == SQL_INSERT && is_upsert(at))
        SQL_TRY(upsert_compile(source, &at));
    if (sql_token_is(at, "RETURNING")) {
        const char *list = at.text + at.size;
        while (at.kind != SQL_END && (write->verb == SQL_INSERT || !is_order_or_limit(at)))
            at = sql_token_skip(at);
        SQL_TRY(returning_compile(source, (struct sql_span){list, at.text}));
    }
    sqlite3_str_appendall(text, at.text);
out:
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

/* Each part has only some of the parameters, so all get their numbers first. */
static kiln_status
source_number(struct source *source, char **numbered_out)
{
    struct sql_write *write = source->write;

    write->is_split = write->verb == SQL_UPDATE || tail_find(source->head.rest).kind != SQL_END;
    if (!write->is_split)
        return KILN_OK;
    sqlite3_str *copy = sqlite3_str_new(NULL);
    kiln_status rc = sql_parameters_number(source->text, copy, &write->parameter_count);
    rc = sql_text_finish(write->sql, copy, rc, numbered_out);
    if (rc == KILN_OK) {
        source->text = *numbered_out;
        (void)sql_head_read(source->text, &source->head);
    }
    return rc;
}

kiln_status
sql_write_compile(kiln_sql *sql, const char *text, struct sql_write **write_out)
{
    struct sql_write *write = sql_alloc(sizeof(*write));
    struct source source = {.write = write, .text = text};
    char *main = NULL, *numbered = NULL;
    const bool did_add = sql->may_add_types;
    kiln_status rc;

    if (write == NULL)
        return sql_no_memory(sql);
    sql->may_add_types = true;
    write->sql = sql;
    write->generation = sql->generation;
    SQL_TRY(sql_writing_begin(sql));
    write->writes = sql_head_read(text, &source.head);
    write->verb = source.head.verb;
    write->conflict = source.head.conflict;
    if (write->writes)
        SQL_TRY(target_find(&source));
    if (write->writes && write->table != NULL) {
        SQL_TRY(sql_copy(sql, text, &write->text));
        SQL_TRY(source_number(&source, &numbered));
        sqlite3_str *copy = sqlite3_str_new(NULL);
        rc = parts_compile(&source, copy);
        SQL_TRY(sql_text_finish(sql, copy, rc, &main));
    }
    SQL_TRY(sql_prepare(sql, main != NULL ? main : text, &write->main));
    if (!write->is_split)
        write->parameter_count = (uint32_t)sqlite3_bind_parameter_count(write->main);
    if (write->writes && write->table != NULL)
        sql_direct_write_match(write, source.text);
    *write_out = write;
    write = NULL;
out:
    sql->may_add_types = did_add;
    sqlite3_free(main);
    sqlite3_free(numbered);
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
