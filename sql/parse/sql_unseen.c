/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/parse/sql_unseen.c -- see sql/parse/sql_unseen.h.
 *
 * A program's own connection compiles its statements without the corrections of sql_compare.c.
 * Such a statement is right only if no compared value needs a conversion.  Unless its type proves that,
 * a query evaluates the operand: a constant once, and any other for the rows of its table.
 *
 * No query can read OLD or NEW of the connection's own triggers.  So the table *watches* such an
 * operand: xBestIndex asks for it although SQLite evaluates the condition, and xFilter checks it.
 * If SQLite offers it to no table, it is compared as in a native table.  Refusing that would break
 * the triggers of earlier releases, whatever their values.
 */
#include "sql/parse/sql_unseen.h"

#include "sql/parse/sql_varying.h"
#include "sql/sql_write_internal.h"

/* Does the column store each of the values as it is, or not at all? */
static bool
type_is_safe(const struct sql_node *value, const struct sql_origin *origin,
             const struct sql_column *column)
{
    static const char *const instants[] = {"datetime", NULL};
    const enum sql_conversion conversion = sql_conversion_of(column);
    const bool is_truth = value != NULL && value->kind >= TREE_EXISTS && value->kind <= TREE_OR;
    const uint32_t types = is_truth ? 1 << KILN_INT : origin->types;
    uint32_t safe = SQL_TYPES_NULL | 1 << KILN_BYTES;

    if (conversion != SQL_CONVERTS_JSON || column->type == KILN_TEXT || column->type == KILN_GROUP)
        safe |= SQL_TYPES_NUMBER | 1 << KILN_BOOL;
    return origin->settled || (types != 0 && (types & ~safe) == 0) ||
           (sql_conversion_of(origin->column) == conversion && !origin->mixed) ||
           (conversion == SQL_CONVERTS_INSTANTS && value != NULL &&
            sql_node_calls(value, instants));
}

/* Checks the value for each row of `from`, which is "" or a FROM clause.  KILN_NOTFOUND: the query
 * is invalid, as with an aggregate.  `bound` is for its parameter, and may be NULL. */
static kiln_status
values_check(kiln_sql *sql, struct sql_span value, const char *from, const struct sql_origin *to,
             uint32_t flags, sqlite3_value *bound)
{
    char *arguments = sql_stored_arguments(to->table, to->column, flags | SQL_STORED_CHECKS);
    char *text = arguments != NULL
                     ? sqlite3_mprintf("SELECT count(" SQL_STORED_FUNCTION "(%.*s%z)%s",
                                       SQL_SPAN(value), arguments, from)
                     : NULL;
    sqlite3_stmt *check = NULL;
    kiln_status rc;

    SQL_TRY(SQL_CHECK(sql, !sql->checks_rows));
    sql->checks_rows = true;
    SQL_TRY(text != NULL ? KILN_OK : sql_no_memory(sql));
    const int code = sqlite3_prepare_v2(sql->sqlite, text, -1, &check, NULL);

    SQL_TRY(code == SQLITE_ERROR ? KILN_NOTFOUND : sql_sqlite(sql, sql->sqlite, code));
    SQL_TRY(bound != NULL ? sql_sqlite(sql, sql->sqlite, sqlite3_bind_value(check, 1, bound))
                          : KILN_OK);
    rc = sql_sqlite(sql, sql->sqlite, sqlite3_step(check));
out:
    sqlite3_finalize(check);
    sqlite3_free(text);
    sql->checks_rows = false;
    return rc;
}

/* The source of all its columns.  NULL: there is none, or the value depends on more than its row.
 * With `is_plain`, likewise if a column may convert. */
static kiln_status
source_find(struct sql_tracer *tracer, const struct sql_node *value, bool is_plain,
            const struct sql_source **source_out)
{
    const uint64_t others = TREE_BIT(TREE_QUERY) | TREE_BIT(TREE_SOURCE) | TREE_BIT(TREE_WINDOW);
    bool found = (value->kinds & others) == 0;
    struct sql_origin origin;
    kiln_status rc = KILN_OK;

    *source_out = NULL;
    SQL_EACH_NODE (at, value, TREE_BIT(TREE_COLUMN) | TREE_BIT(TREE_CALL)) {
        if (at->kind == TREE_CALL) {
            found &= !sql_node_calls_random(at) && !sql_call_varies(tracer->sources.sql, at);
            continue;
        }
        SQL_TRY(sql_origin_find(tracer, at, &origin));
        found &= origin.source != NULL && (*source_out == NULL || *source_out == origin.source) &&
                 (!is_plain || sql_conversion_of(origin.column) == SQL_CONVERTS_NOTHING);
        *source_out = origin.source;
    }
out:
    *source_out = found ? *source_out : NULL;
    return rc;
}

/* Appends a FROM clause with at least those rows of a source that matter to its statement. */
static kiln_status
source_write(struct sql_tracer *tracer, const struct sql_source *source, sqlite3_str *from)
{
    const struct sql_node *where = sql_node_child(source->scope, TREE_WHERE);
    const struct sql_source *other;
    kiln_status rc = KILN_OK;

    sqlite3_str_appendf(from, " FROM %.*s WHERE 1", SQL_SPAN(source->node->span));
    if (where == NULL || (tracer->sources.tree->joins & (TREE_LEFT | TREE_RIGHT)) != 0)
        return rc;
    for (const struct sql_node *at = NULL; (at = sql_conjunct_next(where->first, at)) != NULL;) {
        SQL_TRY(source_find(tracer, at, true, &other));
        if (other == source)
            sqlite3_str_appendf(from, " AND (%.*s)", SQL_SPAN(at->span));
    }
out:
    return rc;
}

/* An outer join adds a row of nulls.  In another text, a name of WITH could mean a table. */
static bool
source_stands_alone(const struct sql_sources *sources, const struct sql_source *source,
                    const struct sql_node *value)
{
    return (value->kind == TREE_COLUMN || (sources->tree->joins & (TREE_LEFT | TREE_RIGHT)) == 0) &&
           source->query == NULL && !sql_node_has(source->node, TREE_COLUMN);
}

/* KILN_NOTFOUND: no query can list the values. */
static kiln_status
rows_check(struct sql_tracer *tracer, const struct sql_node *value, const struct sql_origin *origin,
           const struct sql_origin *to, uint32_t flags, struct sql_unseen *pass)
{
    kiln_sql *sql = tracer->sources.sql;
    const struct sql_source *source = NULL;
    sqlite3_str *text = sqlite3_str_new(NULL);
    char *name = NULL;
    kiln_status rc;

    SQL_TRY(value != NULL ? source_find(tracer, value, false, &source) : KILN_OK);
    if (source != NULL && !source_stands_alone(&tracer->sources, source, value))
        source = NULL;
    const bool has_column = origin->column != NULL && !origin->mixed;

    SQL_TRY(source != NULL || has_column ? KILN_OK : KILN_NOTFOUND);
    pass->needs_rows = true;
    if (!pass->is_bound || pass->skips_rows)
        goto out;
    SQL_TRY(source != NULL ? source_write(tracer, source, text) : KILN_OK);
    SQL_TRY(sqlite3_str_errcode(text) == SQLITE_OK ? KILN_OK : sql_no_memory(sql));
    rc = source != NULL ? values_check(sql, value->span, sqlite3_str_value(text), to, flags, NULL)
                        : KILN_NOTFOUND;
    if (rc != KILN_NOTFOUND || !has_column)
        goto out;
    sqlite3_str_reset(text);
    sqlite3_str_appendf(text, " FROM main.\"%w\" t", origin->table->name);
    name = sqlite3_mprintf("t.\"%w\"", origin->column->name);
    SQL_TRY(name != NULL && sqlite3_str_errcode(text) == SQLITE_OK ? KILN_OK : sql_no_memory(sql));
    rc = values_check(sql, sql_span_of(name), sqlite3_str_value(text), to, flags, NULL);
out:
    sqlite3_free(name);
    sqlite3_free(sqlite3_str_finish(text));
    return rc;
}

static bool
names_trigger_row(const struct sql_node *value)
{
    SQL_EACH_NODE (at, value, TREE_BIT(TREE_COLUMN))
        if (sql_token_names_row(at->qualifier))
            return true;
    return false;
}

/* Does SQLite offer the comparison of this operand to the xBestIndex of `source`? */
static bool
is_offered(const struct sql_node *value, const struct sql_source *source, uint8_t joins)
{
    while (value->parent->kind == TREE_PARENS)
        value = value->parent;
    const bool is_listed = value->parent->kind == TREE_ROW;
    const struct sql_node *test = is_listed ? value->parent->parent : value->parent, *up = test;
    const bool compares = test->kind == TREE_COMPARE && !is_listed;

    if ((!compares && (test->negated || test->kind != (is_listed ? TREE_IN : TREE_BETWEEN))) ||
        sql_node_bare(compares && value == test->first ? test->last : test->first)->kind !=
            TREE_COLUMN ||
        (!compares && value == test->first))
        return false;
    do
        up = up->parent;
    while (up->kind == TREE_PARENS || up->kind == TREE_AND);
    if ((up->kind != TREE_WHERE && up->kind != TREE_ON) || sql_scope_of(up) != source->scope)
        return false;
    const struct sql_node *node = source->node;

    return (joins & (TREE_LEFT | TREE_RIGHT)) == 0 ||
           ((joins & TREE_RIGHT) == 0 && node->parent->parent->kind != TREE_SOURCE &&
            (up->kind == TREE_ON ? node->next == up : (node->op & TREE_LEFT) == 0));
}

/* Does the value depend on OLD or NEW alone, and will the table of `to` receive it? */
static kiln_status
is_watched(struct sql_tracer *tracer, const struct sql_node *value, const struct sql_origin *to,
           bool *is_out)
{
    struct sql_origin origin;
    bool has_row = false;
    kiln_status rc = KILN_OK;

    *is_out = false;
    if (!to->direct || to->source == NULL ||
        !is_offered(value, to->source, tracer->sources.tree->joins))
        return rc;
    SQL_EACH_NODE (at, value, TREE_BIT(TREE_COLUMN)) {
        SQL_TRY(sql_origin_find(tracer, at, &origin));
        has_row |= origin.source == NULL;
        if (origin.source == NULL ? !sql_token_names_row(at->qualifier)
                                  : origin.source->node->span.text < value->span.text ||
                                        origin.source->node->span.end > value->span.end)
            goto out;
    }
    *is_out = has_row;
out:
    return rc;
}

kiln_status
sql_unseen_operand_check(const struct sql_table *table, int column, int relation,
                         sqlite3_value *operand)
{
    const struct sql_origin to = {.table = table, .column = &table->columns[column]};
    const bool finds = relation == SQL_IN || relation == SQLITE_INDEX_CONSTRAINT_EQ ||
                       relation == SQLITE_INDEX_CONSTRAINT_IS;
    sqlite3_value *value = operand;
    int code = relation == SQL_IN ? sqlite3_vtab_in_first(operand, &value) : SQLITE_OK;
    uint32_t parameters, watches = UINT32_MAX;
    kiln_status rc = KILN_OK;

    /* SQLite does not tell the collation of these, which makes `at <> NEW.x` right. */
    if (sql_column_is_instant(to.column) &&
        (relation == SQLITE_INDEX_CONSTRAINT_NE || relation == SQLITE_INDEX_CONSTRAINT_ISNOT))
        rc = sql_comparisons_check(table->sql, &parameters, &watches);
    if ((watches >> sql_conversion_of(to.column) & 1) == 0)
        return rc;
    while (code == SQLITE_OK && rc == KILN_OK) {
        rc = values_check(table->sql, sql_span_of("?"), "", &to, finds ? SQL_STORED_FINDS : 0,
                          value);
        code = relation == SQL_IN ? sqlite3_vtab_in_next(operand, &value) : SQLITE_DONE;
    }
    return rc != KILN_OK || code == SQLITE_DONE ? rc : sql_no_memory(table->sql);
}

static kiln_status
rows_refuse(kiln_sql *sql, const struct sql_origin *to)
{
    static const char *const remedies[] = {
        [SQL_CONVERTS_BOOLEANS] = "CAST that value to INTEGER",
        [SQL_CONVERTS_INSTANTS] = "add COLLATE " SQL_TIME_COLLATION " to the left operand",
        [SQL_CONVERTS_JSON] = "CAST the column to TEXT"};

    return sql_fail(sql, KILN_UNSUPPORTED,
                    "cannot compare column %s.%s here with a value of a row, which the extension "
                    "does not convert; %s, or use libkiln-sql",
                    to->table->name, to->column->name, remedies[sql_conversion_of(to->column)]);
}

/* NOLINTBEGIN(misc-no-recursion): the parser limits the depth */
/* Checks each value that a CASE, or a function such as coalesce, may pass on. */
static kiln_status
choices_check(struct sql_tracer *tracer, const struct sql_node *value, const struct sql_origin *to,
              struct sql_unseen *pass)
{
    const bool has_test = value->kind == TREE_CALL && sql_token_names(value->name, "iif");
    kiln_status rc = KILN_OK;

    for (const struct sql_node *at = value->first; at != NULL && rc == KILN_OK; at = at->next) {
        const struct sql_node *choice = value->kind == TREE_CASE ? at->last : at;
        struct sql_origin origin;

        if (sql_node_is_value(at) == (value->kind == TREE_CASE) || (has_test && at == value->first))
            continue;
        rc = sql_origin_find(tracer, choice, &origin);
        if (rc == KILN_OK)
            rc = sql_unseen_check(tracer, choice, &origin, to, 0, pass);
    }
    return rc;
}

kiln_status
sql_unseen_check(struct sql_tracer *tracer, const struct sql_node *value,
                 const struct sql_origin *origin, const struct sql_origin *to, uint32_t flags,
                 struct sql_unseen *pass)
{
    const uint64_t of_rows = TREE_BIT(TREE_COLUMN) | TREE_BIT(TREE_SOURCE);
    kiln_sql *sql = tracer->sources.sql;
    bool watches = false;

    SQL_REQUIRE(sql, sql_conversion_of(to->column) != SQL_CONVERTS_NOTHING);
    value = value != NULL ? sql_node_bare(value) : NULL;
    if (type_is_safe(value, origin, to->column))
        return KILN_OK;
    kiln_status rc = value != NULL ? is_watched(tracer, value, to, &watches) : KILN_OK;

    pass->watches |= (uint32_t)watches << sql_conversion_of(to->column);
    if (rc != KILN_OK || watches)
        return rc;
    if (value != NULL && (value->kinds & of_rows) == 0) {
        pass->parameter_count += sql_node_has(value, TREE_PARAMETER);
        rc = sql_node_has(value, TREE_PARAMETER)
                 ? KILN_OK
                 : values_check(sql, value->span, "", to, flags, NULL);
    } else if (value != NULL &&
               (value->kind == TREE_CASE || (value->kind == TREE_CALL && origin->mixed))) {
        rc = choices_check(tracer, value, to, pass);
    } else {
        rc = rows_check(tracer, value, origin, to, flags, pass);
    }
    if (rc != KILN_NOTFOUND)
        return rc;
    /* A trigger's statement has been corrected, and checks its values itself. */
    return sql_contains(tracer->sources.tree->text, "kiln$") ||
                   (value != NULL && names_trigger_row(value))
               ? KILN_OK
               : rows_refuse(sql, to);
}
/* NOLINTEND(misc-no-recursion) */

bool
sql_unseen_may_be_attached(kiln_sql *sql, const struct sql_source *source)
{
    char name[SQL_NAME_BYTES];

    if (source->query != NULL || source->table != NULL ||
        sql_node_child(source->node, TREE_ROW) != NULL || !sql_token_name(source->name, name))
        return false;
    if (source->schema.size > 0)
        return !sql_token_names(source->schema, "main") && !sql_token_names(source->schema, "temp");
    return !sql_name_is_native(sql, name) && sql_object_find(sql, SQL_VIEW, name) == NULL &&
           !sql_schema_has(sql, "main", name);
}

/* Only a name that is not one of kiln's tables can be a view, or have a trigger. */
static bool
may_name_native(kiln_sql *sql, const char *text, bool *may_be_attached_out)
{
    struct sql_sources sources;
    bool may = sql_sources_find(sql, text, &sources) != KILN_OK;

    *may_be_attached_out = false;
    for (uint32_t i = 0; i < sources.count; i++) {
        may |= sources.items[i].query == NULL && !sql_source_is_own(sql, &sources.items[i]);
        *may_be_attached_out |= sql_unseen_may_be_attached(sql, &sources.items[i]);
    }
    sql_sources_free(&sources);
    return may;
}

/* An authorizer may deny the pragma.  The attached databases are then left out. */
char *
sql_unseen_objects(kiln_sql *sql, bool with_idle)
{
    sqlite3_stmt *rows = NULL;
    char *text = sqlite3_mprintf("(SELECT -1 seq, 'temp' db, * FROM sqlite_temp_master UNION ALL "
                                 "SELECT 0, 'main', * FROM main.sqlite_master");
    int code = sqlite3_prepare_v2(sql->sqlite, "PRAGMA database_list", -1, &rows, NULL);

    while (text != NULL && rows != NULL && (code = sqlite3_step(rows)) == SQLITE_ROW) {
        const int place = sqlite3_column_int(rows, 0);
        const char *name = (const char *)sqlite3_column_text(rows, 1);

        if (place > 1 && (with_idle || sqlite3_txn_state(sql->sqlite, name) != SQLITE_TXN_NONE))
            text = sqlite3_mprintf("%z UNION ALL SELECT %d, %Q, * FROM \"%w\".sqlite_master", text,
                                   place, name, name);
    }
    sqlite3_finalize(rows);
    if (text != NULL && code != SQLITE_NOMEM)
        return sqlite3_mprintf("%z)", text);
    sqlite3_free(text);
    return NULL;
}

bool
sql_unseen_has_trigger(kiln_sql *sql)
{
    char *objects = sql_unseen_objects(sql, false);
    char *query = objects != NULL
                      ? sqlite3_mprintf("SELECT 1 FROM %z WHERE type = 'trigger'", objects)
                      : NULL;
    const bool has = query == NULL || sql_ask(sql, query) != 0;

    sqlite3_free(query);
    return has;
}

static bool
may_write(const char *text)
{
    return sql_mentions(text, "INSERT") || sql_mentions(text, "UPDATE") ||
           sql_mentions(text, "DELETE") || sql_mentions(text, "INTO");
}

kiln_status
sql_unseen_script(kiln_sql *sql, const char *text, bool stored, char **script_out)
{
    /* The action of a foreign key may write a table that no statement names. */
    static const char format[] =
        "WITH o AS %z SELECT tbl_name, sql, type = 'trigger', type = 'trigger' AND EXISTS (SELECT 1 "
        "FROM o t WHERE t.name = o.tbl_name COLLATE NOCASE AND upper(t.sql) GLOB "
        "'*REFERENCES*ON*[DU][EP][LD][EA]TE*') FROM o WHERE type IN ('view', 'trigger')";
    char *query = NULL;
    sqlite3_stmt *rows = NULL;
    int code = SQLITE_OK;
    kiln_status rc;

    SQL_TRY(sql_copy(sql, text, script_out));
    for (bool grows = true, with_idle; grows && may_name_native(sql, *script_out, &with_idle);) {
        grows = false;
        sqlite3_finalize(rows);
        rows = NULL;
        sqlite3_free(query);
        query = sql_unseen_objects(sql, with_idle);
        query = query != NULL ? sqlite3_mprintf(format, query) : NULL;
        SQL_TRY(query != NULL ? sql_shadow_ask(sql, sql->sqlite, query, NULL, &rows)
                              : sql_no_memory(sql));
        while ((code = sqlite3_step(rows)) == SQLITE_ROW) {
            const char *name = (const char *)sqlite3_column_text(rows, 0);
            const char *own = (const char *)sqlite3_column_text(rows, 1);

            SQL_TRY(name != NULL && own != NULL ? KILN_OK : sql_no_memory(sql));
            if ((!sql_mentions(*script_out, name) && sqlite3_column_int(rows, 3) == 0) ||
                (sqlite3_column_int(rows, 2) != 0 && !may_write(text)) ||
                strstr(*script_out, own) != NULL ||
                (!stored && sql_object_find(sql, SQL_VIEW, name) != NULL))
                continue;
            *script_out = sqlite3_mprintf("%z\n;%s", *script_out, own);
            SQL_TRY(*script_out != NULL ? KILN_OK : sql_no_memory(sql));
            grows = true;
        }
        SQL_TRY(sql_sqlite(sql, sql->sqlite, code));
    }
out:
    sqlite3_finalize(rows);
    sqlite3_free(query);
    return rc;
}
