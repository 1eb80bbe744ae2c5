/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/rewrite/sql_rewrite.c -- corrects a statement where SQLite treats kiln's tables unlike its own.
 *
 * The text is parsed once, and each correction edits that tree (sql/syntax/sql_edits.h):
 *
 * 1. The *names* are corrected, without which SQLite would misread the statement.  Few need that.
 * 2. SQLite compiles the statement.  That reports errors in the user's own words, names the results,
 *    loads the tables, and shows whether any of them converts values or has an expression index.
 * 3. The other corrections follow.  If they change the tree, it is printed and compiled.
 *
 * Some corrections of step 3 only add speed.  If the step fails, it is repeated without them.
 */
#include "sql/rewrite/sql_rewrite.h"

#include "sql/read/sql_index_use.h"
#include "sql/resolve/sql_varying.h"
#include "sql/rewrite/sql_first_rows.h"
#include "sql/rewrite/sql_flatten.h"
#include "sql/rewrite/sql_hidden.h"
#include "sql/rewrite/sql_joins.h"
#include "sql/rewrite/sql_partial.h"

struct compiler {
    kiln_sql *sql;
    struct sql_tree *named; /* after step 1 */
    struct sql_prepared prepared;
    bool is_outermost;
    bool converts, has_keys; /* from step 2 */
};

static bool
is_short(const struct sql_tree *tree)
{
    return strnlen(tree->text, SQL_TUNED_BYTES_MAX) < SQL_TUNED_BYTES_MAX;
}

/* The tables ask for the tree of the text that SQLite compiles, and find it in the session. */
static kiln_status
tree_compile(kiln_sql *sql, struct sql_tree **tree_inout, sqlite3_stmt **statement_out)
{
    const kiln_status rc = sql_tree_print(sql, tree_inout);

    if (rc != KILN_OK)
        return rc;
    struct sql_tree *tree = *tree_inout, *outer_tree = sql->tree;
    const char *outer = sql->compiling;

    tree->references++;
    sql->tree = tree;
    sql->compiling = tree->text;
    const int code = sqlite3_prepare_v2(sql->sqlite, tree->text, -1, statement_out, NULL);

    sql_tree_forget(sql);
    sql->tree = outer_tree;
    sql->compiling = outer;
    return sql_sqlite(sql, sql->sqlite, code);
}

kiln_status
sql_names_correct(struct sql_tracer *tracer)
{
    kiln_status rc;

    if (tracer->sources.sql->owns_sqlite)
        SQL_TRY(sql_tables_correct(tracer));
    SQL_TRY(sql_hidden_correct(tracer));
    if (is_short(tracer->sources.tree))
        rc = sql_stars_drop(tracer);
out:
    return rc;
}

/* Steps 1 and 2. */
static kiln_status
named_compile(struct compiler *compiler, struct sql_tree *tree)
{
    kiln_sql *sql = compiler->sql;
    const uint64_t converting_plans = sql->converting_plans, keyed_plans = sql->keyed_plans;
    struct sql_tracer tracer = {0};
    kiln_status rc;

    SQL_TRY(sql_tracer_begin_with(sql, tree, &tracer));
    SQL_TRY(sql_names_correct(&tracer));
    SQL_TRY(tree_compile(sql, &tracer.sources.tree, &compiler->prepared.statement));
    compiler->named = tracer.sources.tree;
    compiler->named->references++;
    compiler->prepared.is_corrected = compiler->named != tree;
    compiler->converts = sql->converting_plans != converting_plans ||
                         sql_has_origin_note(compiler->named->text) || sql_tree_defines(tree);
    compiler->has_keys = sql->keyed_plans != keyed_plans;
out:
    sql_tracer_end(&tracer);
    return rc;
}

/* Only a query with one table can run directly, and that needs it without the later corrections. */
static kiln_status
query_flatten(struct sql_tracer *tracer, struct sql_prepared *prepared)
{
    const kiln_status rc = sql_flatten(tracer);
    struct sql_tree *tree = tracer->sources.tree;

    prepared->is_flat = rc == KILN_OK && tree->is_edited;
    if (prepared->is_flat && tree->source_count == 1) {
        prepared->flat = tree;
        tree->references++;
    }
    return rc;
}

/* Each correction also sees what the earlier ones have added. */
static kiln_status
corrections_make(const struct compiler *compiler, struct sql_tracer *tracer, bool tunes,
                 struct sql_prepared *prepared)
{
    kiln_status rc;

    if (tunes && compiler->is_outermost)
        SQL_TRY(query_flatten(tracer, prepared));
    if (tunes) {
        SQL_TRY(sql_joins_tune(tracer));
        SQL_TRY(sql_first_rows_bound(tracer));
        SQL_TRY(sql_plans_tune(tracer));
    }
    if (is_short(compiler->named))
        SQL_TRY(sql_partial_correct(tracer));
    SQL_TRY(sql_varying_correct(tracer));
    if (compiler->converts)
        SQL_TRY(sql_comparisons_correct(tracer, false));
    if (tunes && compiler->has_keys)
        rc = sql_hints_add(tracer, compiler->is_outermost);
out:
    return rc;
}

/* A merge may drop the last parameter, together with a result that nothing uses. */
static bool
is_alike(sqlite3_stmt *a, sqlite3_stmt *b)
{
    return sqlite3_bind_parameter_count(a) == sqlite3_bind_parameter_count(b) &&
           sqlite3_column_count(a) == sqlite3_column_count(b);
}

/* Step 3.  After an error, compiler->prepared is as it was. */
static kiln_status
corrected_compile(struct compiler *compiler, bool tunes)
{
    struct sql_prepared prepared = {.original = compiler->prepared.statement, .is_corrected = true};
    struct sql_tracer tracer = {0};
    kiln_status rc;

    SQL_TRY(sql_tracer_begin_with(compiler->sql, compiler->named, &tracer));
    SQL_TRY(corrections_make(compiler, &tracer, tunes, &prepared));
    if (tracer.sources.tree == compiler->named)
        goto out;
    SQL_TRY(tree_compile(compiler->sql, &tracer.sources.tree, &prepared.statement));
    if (prepared.is_flat && !is_alike(prepared.statement, prepared.original))
        SQL_TRY(KILN_UNSUPPORTED);
    compiler->prepared = prepared;
    prepared = (struct sql_prepared){0};
out:
    prepared.original = NULL;
    sql_prepared_free(&prepared);
    sql_tracer_end(&tracer);
    return rc;
}

static kiln_status
compile(kiln_sql *sql, struct sql_tree *tree, bool is_outermost, struct sql_prepared *prepared_out)
{
    struct compiler compiler = {.sql = sql, .is_outermost = is_outermost};
    kiln_status rc;

    SQL_TRY(named_compile(&compiler, tree));
    const bool tunes = sql->owns_sqlite && is_short(compiler.named) && !sql_tree_defines(tree);

    rc = corrected_compile(&compiler, tunes);
    if (rc != KILN_OK && tunes) {
        sql->status = KILN_OK;
        sql->reported = false;
        rc = corrected_compile(&compiler, false);
    }
out:
    if (rc != KILN_OK)
        sql_prepared_free(&compiler.prepared);
    *prepared_out = compiler.prepared;
    sql_tree_release(compiler.named);
    return rc;
}

void
sql_prepared_free(struct sql_prepared *prepared)
{
    sqlite3_finalize(prepared->statement);
    sqlite3_finalize(prepared->original);
    sql_tree_release(prepared->flat);
    *prepared = (struct sql_prepared){0};
}

kiln_status
sql_prepare_outermost(kiln_sql *sql, struct sql_tree *tree, struct sql_prepared *prepared_out)
{
    return compile(sql, tree, true, prepared_out);
}

kiln_status
sql_prepare_tree(kiln_sql *sql, struct sql_tree *tree, sqlite3_stmt **statement_out)
{
    struct sql_prepared prepared;
    const kiln_status rc = compile(sql, tree, false, &prepared);

    *statement_out = prepared.statement;
    prepared.statement = NULL;
    sql_prepared_free(&prepared);
    return rc;
}

kiln_status
sql_prepare(kiln_sql *sql, const char *text, sqlite3_stmt **statement_out)
{
    struct sql_tree *tree;
    kiln_status rc;

    *statement_out = NULL;
    SQL_TRY(sql_tree_take(sql, text, &tree));
    rc = sql_prepare_tree(sql, tree, statement_out);
    sql_tree_release(tree);
out:
    return rc;
}

kiln_status
sql_prepare_owned(kiln_sql *sql, char *text, sqlite3_stmt **statement_out)
{
    kiln_status rc = text != NULL ? sql_prepare(sql, text, statement_out) : sql_no_memory(sql);

    sqlite3_free(text);
    return rc;
}
