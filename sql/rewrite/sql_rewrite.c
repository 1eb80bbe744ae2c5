/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/rewrite/sql_rewrite.c -- corrects a statement where SQLite treats kiln's tables unlike its own.
 *
 * - SQLite looks for a kiln table last, and finds it in any schema.  So a name that an attached
 *   table hides gets "main." in front, and a name in another schema is refused.
 * - sqlite_master and SQLite's other built-in tables describe its own, empty database.  So the first
 *   is redirected, and the others are refused.
 * - The names of the rowid yield to declared columns (sql_rowids.h).
 * - SQLite refuses INDEXED BY.  If the index exists, it becomes SQL_INDEXED_BY.
 * - Some statements get a form that lets the tables read less (sql_tuning.c, sql_joins.h).
 * - Conditions that a partial index may serve get a spelling that SQLite offers (sql_partial.c).
 * - Comparisons with kiln's own types convert the other operand (sql_compare.c).
 * - Comparisons with a program's function that may be random call it only once (sql_varying.c).
 * - Comparisons of indexed expressions get hints (sql_index_use.h).
 */
#include "sql/rewrite/sql_rewrite.h"
#include "sql/read/sql_index_use.h"
#include "sql/resolve/sql_allowed.h"
#include "sql/resolve/sql_functions.h"
#include "sql/resolve/sql_origin.h"
#include "sql/resolve/sql_varying.h"
#include "sql/rewrite/sql_first_rows.h"
#include "sql/rewrite/sql_joins.h"
#include "sql/rewrite/sql_partial.h"
#include "sql/rewrite/sql_rowids.h"
#include "sql/syntax/sql_edits.h"

/* ---- the tables of a statement --------------------------------------------------------------- */

static bool
is_in_other_schema(const struct sql_source *source)
{
    return source->schema.size > 0 && !sql_token_names(source->schema, "main");
}

/* Is it a write in the body of a CREATE TRIGGER?  Of the other statements, only that has a name. */
static bool
is_step(const struct sql_node *node)
{
    return sql_node_writes(node) && node->parent->kind == TREE_OTHER && node->parent->name.size > 0;
}

/* SQLite refuses a schema before the target of a write in a trigger.  It needs none unless an
 * attached table has the same name. */
static bool
must_stay_bare(kiln_sql *sql, const struct sql_source *source)
{
    return is_step(source->node->parent) &&
           sqlite3_table_column_metadata(sql->sqlite, NULL, source->table->name, NULL, NULL, NULL,
                                         NULL, NULL, NULL) != SQLITE_OK;
}

/* SQLite would ignore the LIMIT, and change every row that has a match. */
static bool
is_limited_join(const struct sql_node *update)
{
    if (update->kind != TREE_UPDATE || sql_node_child(update, TREE_FROM) == NULL)
        return false;
    return update->last->kind == TREE_LIMIT || update->last->kind == TREE_ORDER;
}

/* Is this part of a SET inside the arguments of an aggregate? */
static bool
is_in_aggregate(kiln_sql *sql, const struct sql_node *value)
{
    while (value->kind != TREE_SET && !sql_call_aggregates(sql, value))
        value = value->parent;
    return value->kind != TREE_SET && sql_node_child(value, TREE_WINDOW) == NULL;
}

/* Does it have an aggregate, and a column outside of those? */
static bool
has_bare_column(kiln_sql *sql, const struct sql_node *set)
{
    if (!sql_node_aggregates(sql, set))
        return false;
    SQL_EACH_NODE (column, set, TREE_BIT(TREE_COLUMN))
        if (!is_in_aggregate(sql, column))
            return true;
    return false;
}

/* Does a trigger of SQLite's own run this UPDATE?  sql_write_may_aggregate could not tell. */
static bool
is_aggregating_step(kiln_sql *sql, const struct sql_node *update)
{
    return update->kind == TREE_UPDATE && is_step(update) &&
           sql_node_child(update, TREE_FROM) != NULL &&
           has_bare_column(sql, sql_node_child(update, TREE_SET));
}

static kiln_status
source_correct(kiln_sql *sql, const struct sql_source *source, struct sql_edits *edits)
{
    const struct sql_node *indexed = sql_node_child(source->node, TREE_INDEXED);
    const char *name = source->table->name;
    char other[SQL_NAME_BYTES];
    kiln_index_info index;

    if (!sql_token_names(source->name, name)) /* the table of one row */
        return KILN_OK;
    if (is_in_other_schema(source))
        return KILN_OK;
    if (source->schema.size == 0 && sql_name_is_native(sql, name))
        return KILN_OK;
    if (is_limited_join(source->node->parent))
        return sql_fail(sql, KILN_INVALID,
                        "an UPDATE with FROM cannot have a LIMIT or an ORDER BY; "
                        "select the keys in a subquery");
    if (is_aggregating_step(sql, source->node->parent))
        return sql_fail(sql, KILN_UNSUPPORTED,
                        "a temporary trigger cannot have a column beside an aggregate in the SET "
                        "of an UPDATE with FROM; write the aggregate in a subquery");
    if (source->schema.size == 0 && sql_has_seen(sql, SQL_SEEN_ATTACHED) &&
        !must_stay_bare(sql, source))
        sql_edit_replace(edits, (struct sql_span){source->name.text, source->name.text},
                         sqlite3_mprintf(" main."));
    if (indexed != NULL)
        sql->seen |= SQL_SEEN_INDEX_HINT;
    if (indexed == NULL || indexed->negated)
        return KILN_OK;
    (void)sql_token_name(indexed->name, other);
    kiln_status rc = sql_read(sql);
    rc = rc == KILN_OK ? sql_index_resolve(sql, other, &index) : rc;
    if (rc != KILN_OK || index.index == 0 || index.container != source->table->container)
        return rc;
    const bool ends_comment = strstr(other, "*/") != NULL;

    sql_edit_replace(edits, indexed->span,
                     sqlite3_mprintf(ends_comment ? " " : " " SQL_INDEXED_BY "\"%w\"*/", other));
    return KILN_OK;
}

/* *text_out is NULL if nothing changes. */
static kiln_status
sources_correct(kiln_sql *sql, const char *text, char **text_out)
{
    struct sql_sources sources;
    struct sql_edits edits = {0};
    kiln_status rc = sql_sources_find(sql, text, &sources);

    for (uint32_t i = 0; i < sources.count && rc == KILN_OK; i++) {
        const struct sql_source *source = &sources.items[i];

        SQL_TRY(sql_source_schema_check(sql, source));
        rc = source->table != NULL ? source_correct(sql, source, &edits)
                                   : sql_allowed_source(sql, source);
    }
out:
    rc = sql_edits_finish(sql, &edits, sources.tree, rc, text_out);
    sql_sources_free(&sources);
    return rc;
}

/* ---- compiling ------------------------------------------------------------------------------- */

static kiln_status
text_compile(kiln_sql *sql, const char *text, sqlite3_stmt **statement_out)
{
    const char *outer = sql->compiling;

    sql->compiling = text;
    int code = sqlite3_prepare_v2(sql->sqlite, text, -1, statement_out, NULL);
    sql->compiling = outer;
    return sql_sqlite(sql, sql->sqlite, code);
}

/* Replaces *text_inout, which is from sqlite3_mprintf, if the correction changes it. */
static kiln_status
correct(kiln_sql *sql, kiln_status (*correction)(kiln_sql *sql, const char *text, char **text_out),
        const char *text, char **text_inout)
{
    char *changed = NULL;
    kiln_status rc = correction(sql, *text_inout != NULL ? *text_inout : text, &changed);

    if (changed != NULL) {
        sqlite3_free(*text_inout);
        *text_inout = changed;
    }
    return rc;
}

/* Replaces the statement if hints apply.  They only add speed, so any failure leaves it. */
static bool
hinted_compile(kiln_sql *sql, const char *text, bool is_outermost, sqlite3_stmt **statement_inout)
{
    sqlite3_stmt *statement = NULL;
    char *hinted = NULL;

    bool replaces = sql_hints_add(sql, text, is_outermost, &hinted) == KILN_OK && hinted != NULL &&
                    text_compile(sql, hinted, &statement) == KILN_OK;
    sqlite3_finalize(replaces ? *statement_inout : statement);
    *statement_inout = replaces ? statement : *statement_inout;
    sqlite3_free(hinted);
    sql->status = KILN_OK;
    sql->reported = false;
    return replaces;
}

/* Likewise for the other corrections that add speed.
 * *text_inout then becomes *tuned_out, which the caller frees. */
static void
tuned_compile(kiln_sql *sql, const char **text_inout, char **tuned_out,
              sqlite3_stmt **statement_inout)
{
    sqlite3_stmt *statement = NULL;

    if (correct(sql, sql_joins_tune, *text_inout, tuned_out) == KILN_OK &&
        correct(sql, sql_first_rows_bound, *text_inout, tuned_out) == KILN_OK &&
        correct(sql, sql_plans_tune, *text_inout, tuned_out) == KILN_OK && *tuned_out == NULL)
        return;
    if (*tuned_out != NULL && text_compile(sql, *tuned_out, &statement) == KILN_OK) {
        sqlite3_finalize(*statement_inout);
        *statement_inout = statement;
        *text_inout = *tuned_out;
    }
    sql->status = KILN_OK;
    sql->reported = false;
}

/* The first compilation loads the tables, and shows which corrections may apply. */
static kiln_status
prepare(kiln_sql *sql, const char *text, bool is_outermost, sqlite3_stmt **statement_out)
{
    uint64_t converting_plans = sql->converting_plans, keyed_plans = sql->keyed_plans;
    const bool defines = sql_token_defines(sql_token_at(text));
    char *first = NULL, *tuned = NULL, *second = NULL;
    kiln_status rc;

    *statement_out = NULL;
    if (sql->owns_sqlite) {
        SQL_TRY(correct(sql, sources_correct, text, &first));
        SQL_TRY(correct(sql, sql_master_redirect, text, &first));
    }
    SQL_TRY(correct(sql, sql_rowids_correct, text, &first));
    bool is_short = strnlen(text, SQL_TUNED_BYTES_MAX) < SQL_TUNED_BYTES_MAX;
    if (is_short)
        SQL_TRY(correct(sql, sql_stars_drop, text, &first));
    text = first != NULL ? first : text;
    SQL_TRY(text_compile(sql, text, statement_out));
    if (is_short && sql->owns_sqlite && !defines)
        tuned_compile(sql, &text, &tuned, statement_out);
    if (is_short)
        rc = correct(sql, sql_partial_correct, text, &second);
    if (rc == KILN_OK)
        rc = correct(sql, sql_varying_correct, text, &second);
    if (rc == KILN_OK &&
        (sql->converting_plans != converting_plans || sql_has_origin_note(text) || defines))
        rc = correct(sql, sql_comparisons_correct, text, &second);
    if (rc == KILN_OK && is_short && !defines && sql->keyed_plans != keyed_plans &&
        hinted_compile(sql, second != NULL ? second : text, is_outermost, statement_out))
        goto out;
    if (rc != KILN_OK || second != NULL) {
        sqlite3_finalize(*statement_out);
        *statement_out = NULL;
        rc = rc == KILN_OK ? text_compile(sql, second, statement_out) : rc;
    }
out:
    sqlite3_free(first);
    sqlite3_free(tuned);
    sqlite3_free(second);
    return rc;
}

kiln_status
sql_prepare(kiln_sql *sql, const char *text, sqlite3_stmt **statement_out)
{
    return prepare(sql, text, false, statement_out);
}

kiln_status
sql_prepare_outermost(kiln_sql *sql, const char *text, sqlite3_stmt **statement_out)
{
    return prepare(sql, text, true, statement_out);
}

kiln_status
sql_prepare_owned(kiln_sql *sql, char *text, sqlite3_stmt **statement_out)
{
    kiln_status rc = text != NULL ? sql_prepare(sql, text, statement_out) : sql_no_memory(sql);

    sqlite3_free(text);
    return rc;
}
