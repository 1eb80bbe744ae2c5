/* SPDX-License-Identifier: Apache-2.0 */
/* sql/rewrite/sql_quotes.c -- see sql/rewrite/sql_quotes.h. */
#include "sql/rewrite/sql_quotes.h"

#include "sql/catalog/sql_rows.h"

/* Write a quoted token with other quotes. */
static char *
requoted(struct sql_token token, char quote)
{
    sqlite3_str *text = sqlite3_str_new(NULL);

    sqlite3_str_appendchar(text, 1, quote);
    for (size_t i = 1; i + 1 < token.size; i++) {
        sqlite3_str_appendchar(text, token.text[i] == quote ? 2 : 1, token.text[i]);
        i += token.text[i] == token.text[0];
    }
    sqlite3_str_appendchar(text, 1, quote);
    return sqlite3_str_finish(text);
}

/* ---- which values may be columns ------------------------------------------------------------- */

/* Does a result give its column this name?  Without an alias, that is a column's name or its text. */
static bool
result_may_name(const struct sql_node *result, const struct sql_node *column, const char *name)
{
    const struct sql_node *value = sql_node_uncollated(result->first);

    if (result->name.size > 0)
        return sql_token_names(result->name, name);
    if (value->kind == TREE_COLUMN && value != column && sql_token_names(value->name, name))
        return true;
    const struct sql_span text = result->first->span;

    return sqlite3_strnicmp(name, text.text, (int)(text.end - text.text)) == 0;
}

/* A value in a row of VALUES may give its name to a column too. */
static bool
values_may_name(const struct sql_node *values, const struct sql_node *column, const char *name)
{
    SQL_EACH_CHILD (value, values->first) {
        const struct sql_node *named = sql_node_uncollated(value);

        if (named->kind == TREE_COLUMN && named != column && sql_token_names(named->name, name))
            return true;
    }
    return false;
}

/* Does the statement itself define such a column?  SQLite also invents "column1" and "a:1". */
static bool
tree_may_name(const struct sql_tree *tree, const struct sql_node *column, const char *name)
{
    if (!tree->is_whole || sqlite3_strnicmp(name, "column", 6) == 0 || strchr(name, ':') != NULL)
        return true;
    SQL_EACH_NODE (node, tree->root, TREE_BIT(TREE_RESULT) | TREE_BIT(TREE_NAME)) {
        if (node->kind == TREE_NAME ? sql_token_names(node->name, name)
                                    : result_may_name(node, column, name))
            return true;
    }
    SQL_EACH_NODE (values, tree->root, TREE_BIT(TREE_VALUES))
        if (values->parent->parent->kind != TREE_INSERT && values_may_name(values, column, name))
            return true;
    return false;
}

/* Could anything in the statement have a column of this name, whatever its scope?  A view or a
 * table-valued function counts as having any. */
static kiln_status
column_is_possible(const struct sql_sources *sources, const struct sql_node *column,
                   bool *possible_out)
{
    char name[SQL_NAME_BYTES];
    kiln_status rc = KILN_OK;

    *possible_out = true;
    if (!sql_token_name(column->name, name) || sql_token_names_rowid(column->name) ||
        tree_may_name(sources->tree, column, name))
        return KILN_OK;
    for (const struct sql_source *at = sources->items; at != SQL_ITEMS_END(sources); at++) {
        if (at->query != NULL)
            continue;
        if (at->table == NULL)
            goto out;
        SQL_TRY(sql_table_load(at->table));
        if (sql_column_find(at->table, name) >= 0 || sql_table_may_gain(at->table, name))
            goto out;
    }
    *possible_out = false;
out:
    return rc;
}

/* Is the source in a subquery that is a value, and so sees the columns of an outer query? */
static bool
is_in_value(const struct sql_node *source)
{
    const uint64_t holders = TREE_BIT(TREE_SOURCE) | TREE_BIT(TREE_COMMON) | TREE_BIT(TREE_INSERT) |
                             TREE_BIT(TREE_OTHER) | TREE_BIT(TREE_SCRIPT);

    for (const struct sql_node *at = source; at->parent != NULL; at = at->parent)
        if (at->parent->kind == TREE_IN ||
            (at->kind == TREE_QUERY && (TREE_BIT(at->parent->kind) & holders) == 0))
            return true;
    return false;
}

/* A table of WITH sees the outer columns of the subquery that uses it.  SQLite's ALTER TABLE
 * resolves it without those, and takes their names for texts.  Is the token in such a table? */
static bool
may_see_outer(const struct sql_sources *sources, struct sql_token token)
{
    bool is_in_common = false;

    SQL_EACH_NODE (common, sources->tree->root, TREE_BIT(TREE_COMMON))
        is_in_common |= token.text >= common->span.text && token.text < common->span.end;
    if (!is_in_common)
        return false;
    for (const struct sql_source *at = sources->items; at != SQL_ITEMS_END(sources); at++)
        if (at->query != NULL && at->query->parent->kind == TREE_COMMON && is_in_value(at->node))
            return true;
    return false;
}

/* ---- which values are texts ------------------------------------------------------------------ */

/* A shadow lacks hidden columns such as "doc.id", and fields that no sampled record has. */
static bool
shadow_may_lack(kiln_sql *sql, const char *definition, struct sql_token token)
{
    char name[SQL_NAME_BYTES];

    if (!sql_token_name(token, name))
        return false;
    for (struct sql_token at = sql_token_at(definition); at.kind != SQL_END;
         at = sql_token_after(at)) {
        const struct sql_table *table = sql_table_of_token(sql, at);

        if (table == NULL)
            continue;
        const int column = sql_column_find(table, name);

        if (column >= 0 ? table->columns[column].hidden : sql_table_may_gain(table, name))
            return true;
    }
    return false;
}

/* `given` is a token of the object's statement, and `fixed` is what ALTER TABLE has made of it. */
static bool
is_text(kiln_sql *sql, const struct sql_object *object, struct sql_token given,
        struct sql_token fixed)
{
    return !object->is_strict && fixed.text[0] == '\'' &&
           !shadow_may_lack(sql, object->text, given);
}

kiln_status
sql_quotes_restore(kiln_sql *sql, const struct sql_object *object, const char *altered,
                   char **text_out)
{
    struct sql_sources sources;
    const kiln_status rc = sql_sources_find(sql, object->text, &sources);

    *text_out = NULL;
    if (rc != KILN_OK) {
        sql_sources_free(&sources);
        return rc;
    }
    sqlite3_str *text = sqlite3_str_new(NULL);
    struct sql_token given = sql_token_at(sources.tree->text), fixed = sql_token_at(altered);
    const char *done = altered;

    for (; given.kind != SQL_END && fixed.kind != SQL_END;
         given = sql_token_after(given), fixed = sql_token_after(fixed)) {
        if (given.text[0] != '"' || fixed.text[0] != '\'')
            continue;
        if (is_text(sql, object, given, fixed) && !may_see_outer(&sources, given))
            continue;
        sqlite3_str_append(text, done, (int)(fixed.text - done));
        sqlite3_str_append(text, given.text, (int)given.size);
        done = fixed.text + fixed.size;
    }
    sql_sources_free(&sources);
    if (done != altered)
        sqlite3_str_appendall(text, done);
    *text_out = sqlite3_str_finish(text);
    return done != altered && *text_out == NULL ? sql_no_memory(sql) : KILN_OK;
}

/* Give the shadow the lists that a text names, such as kiln_schema and sqlite_stat1. */
static kiln_status
listings_add(kiln_sql *sql, sqlite3 *shadow, const char *text)
{
    char name[SQL_NAME_BYTES];
    kiln_status rc = KILN_OK;

    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at)) {
        const struct sql_listing *listing =
            sql_token_name(at, name) ? sql->upcalls->listing_find(name) : NULL;

        if (listing != NULL && !listing->has_arguments)
            SQL_TRY(sql_run_owned(
                sql, shadow,
                sqlite3_mprintf("CREATE TABLE IF NOT EXISTS \"%w\"(%s)", name, listing->columns)));
    }
out:
    return rc;
}

/* When SQLite renames any column, it gives single quotes to the texts of all definitions.  With a
 * writable schema, it skips a definition that it cannot resolve. */
static kiln_status
shadow_requote(kiln_sql *sql, sqlite3 *shadow, const char *text)
{
    kiln_status rc;

    sqlite3_db_config(shadow, SQLITE_DBCONFIG_DEFENSIVE, 0, NULL);
    sqlite3_db_config(shadow, SQLITE_DBCONFIG_WRITABLE_SCHEMA, 1, NULL);
    SQL_TRY(listings_add(sql, shadow, text));
    rc = sql_run(sql, shadow, "CREATE TABLE kiln$quotes(a); ALTER TABLE kiln$quotes RENAME a TO b");
out:
    return rc;
}

/* SQLite's version of a statement, with single quotes around each text.  NULL if it is invalid. */
static kiln_status
texts_resolve(kiln_sql *sql, const struct sql_object *object, char **text_out)
{
    static const char of_view[] = "SELECT sql FROM sqlite_master WHERE name = ?1 AND type = 'view'";
    static const char of_other[] =
        "SELECT sql FROM sqlite_master WHERE name = ?1 AND type IN ('index', 'trigger') "
        "ORDER BY rowid DESC";
    sqlite3_stmt *row = NULL;
    sqlite3 *shadow = NULL;
    kiln_status rc;

    *text_out = NULL;
    SQL_TRY(sql_shadow_open(sql, &shadow));
    sqlite3_db_config(shadow, SQLITE_DBCONFIG_DQS_DML, 1, NULL);
    sql_collations_offer(shadow, SQL_COLLATIONS_STORED);
    SQL_TRY(sql_shadow_add_named(sql, shadow, object->text)); /* a view names itself */
    if (object->type != SQL_VIEW)
        SQL_TRY(sql_shadow_run(sql, shadow, object->text));
    SQL_TRY(shadow_requote(sql, shadow, object->text));
    SQL_TRY(sql_shadow_ask(sql, shadow, object->type == SQL_VIEW ? of_view : of_other, object->name,
                           &row));
    SQL_TRY(sql_sqlite(sql, shadow, sqlite3_step(row)));
    const char *fixed = (const char *)sqlite3_column_text(row, 0);

    rc = fixed != NULL ? sql_copy(sql, fixed, text_out) : sql_no_memory(sql);
out:
    sqlite3_finalize(row);
    sqlite3_close(shadow);
    if (rc == KILN_INVALID)
        rc = sql->status = KILN_OK;
    return rc;
}

kiln_status
sql_quotes_of_index(kiln_sql *sql, const char *name, const char *text, char **text_out)
{
    const struct sql_object index = {.type = SQL_INDEX, .name = name, .text = text};

    *text_out = NULL;
    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at))
        if (at.text[0] == '"' && shadow_may_lack(sql, text, at))
            return KILN_OK;
    return texts_resolve(sql, &index, text_out);
}

/* ---- the copy -------------------------------------------------------------------------------- */

/* In RAISE(ABORT, "x"), SQLite always takes a text. */
static bool
is_ambiguous(const struct sql_node *column)
{
    const struct sql_node *up = column->parent;

    if (column->qualifier.size > 0 || column->name.size == 0 || column->name.text[0] != '"')
        return false;
    return up->kind != TREE_CALL || !sql_token_is(up->name, "RAISE");
}

enum meaning { NAME, TEXT, UNKNOWN };

/* What the tree shows of an ambiguous value.  That is usually enough, and saves building a shadow. */
static kiln_status
meaning_find(struct sql_tracer *tracer, const struct sql_node *column, enum meaning *meaning_out)
{
    struct sql_origin origin;
    bool is_possible;
    kiln_status rc;

    *meaning_out = NAME;
    SQL_TRY(sql_origin_find(tracer, column, &origin));
    if (origin.source != NULL)
        goto out;
    SQL_TRY(column_is_possible(&tracer->sources, column, &is_possible));
    *meaning_out = is_possible ? UNKNOWN : TEXT;
out:
    return rc;
}

/* Is it the start of a table in FROM or WITH, and may a text in its first row name a column? */
static bool
values_have_name(const struct sql_node *values)
{
    const struct sql_node *query = values->parent;
    const bool is_first =
        query->first == values || (query->first->kind == TREE_WITH && query->first->next == values);

    if (!is_first || (query->parent->kind != TREE_SOURCE && query->parent->kind != TREE_COMMON))
        return false;
    SQL_EACH_CHILD (value, values->first)
        if (sql_node_uncollated(value)->kind == TREE_COLUMN &&
            is_ambiguous(sql_node_uncollated(value)))
            return true;
    return false;
}

/* VALUES has no aliases.  So VALUES ("a", 1), ... becomes
 * SELECT 'a' AS "a", 1 AS column2 UNION ALL VALUES ... */
static void
values_names_keep(struct sql_edits *edits, const struct sql_node *values)
{
    const struct sql_node *first = values->first;
    sqlite3_str *text = sqlite3_str_new(NULL);

    SQL_EACH_CHILD (value, first) {
        const struct sql_node *named = sql_node_uncollated(value);

        sqlite3_str_appendf(text, "%s @%u", value == first->first ? "SELECT" : ",",
                            sql_hole(edits, value));
        if (named->kind != TREE_COLUMN)
            sqlite3_str_appendf(text, " AS column%u", sql_node_place(value) + 1);
        else if (is_ambiguous(named))
            sqlite3_str_appendf(text, " AS %.*s", (int)named->name.size, named->name.text);
    }
    for (const struct sql_node *row = first->next; row != NULL; row = row->next) {
        sqlite3_str_appendall(text, row == first->next ? " UNION ALL VALUES " : ", ");
        SQL_EACH_CHILD (value, row)
            sqlite3_str_appendf(text, "%s@%u", value == row->first ? "(" : ", ",
                                sql_hole(edits, value));
        sqlite3_str_appendall(text, ")");
    }
    sql_edit_replace(edits, values, sqlite3_str_finish(text));
}

/* SQLite names a view's result "x" with its quotes, and that of an inner query without them. */
static void
text_name_keep(struct sql_edits *edits, const struct sql_node *column)
{
    const struct sql_node *value = column;

    while (value->parent->kind == TREE_PARENS || value->parent->kind == TREE_COLLATE)
        value = value->parent;
    const struct sql_node *result = value->parent;

    if (result->kind != TREE_RESULT || result->name.size > 0)
        return;
    const struct sql_node *query = result->parent->parent->parent;

    if (query->parent != NULL && query->parent->kind == TREE_OTHER) {
        char *name = sqlite3_mprintf("%.*s", SQL_SPAN(value->span));

        sql_edit_alias(edits, result, name != NULL ? sqlite3_mprintf("\"%w\"", name) : NULL);
        sqlite3_free(name);
    } else {
        sql_edit_alias(edits, result, sqlite3_mprintf("%.*s", SQL_SPAN(column->span)));
    }
}

/* Both texts have the same tokens, except for their quotes. */
struct pairing {
    const char *given_text, *fixed_text;
    struct sql_token given, fixed;
};

/* Move to the pair of this given token.  The tree lists the tokens almost in their order. */
static void
pairing_seek(struct pairing *pairing, struct sql_token token)
{
    if (pairing->given.text == NULL || pairing->given.text > token.text) {
        pairing->given = sql_token_at(pairing->given_text);
        pairing->fixed = sql_token_at(pairing->fixed_text);
    }
    while (pairing->given.kind != SQL_END && pairing->given.text < token.text) {
        pairing->given = sql_token_after(pairing->given);
        pairing->fixed = sql_token_after(pairing->fixed);
    }
}

/* A value that stays UNKNOWN keeps its quotes.  If it is a column, every session finds that.  If it
 * is a text, kiln's dialect reports an error. */
static kiln_status
values_edit(const struct sql_object *object, struct sql_tracer *tracer, struct sql_edits *edits)
{
    const struct sql_tree *tree = tracer->sources.tree;
    kiln_sql *sql = tracer->sources.sql;
    struct pairing pairing = {.given_text = tree->text};
    char *fixed = NULL;
    kiln_status rc = KILN_OK;

    SQL_EACH_NODE (column, tree->root, TREE_BIT(TREE_COLUMN)) {
        enum meaning meaning = NAME;

        if (!is_ambiguous(column))
            continue;
        if (!object->is_strict)
            SQL_TRY(meaning_find(tracer, column, &meaning));
        if (meaning == UNKNOWN && pairing.fixed_text == NULL) {
            SQL_TRY(texts_resolve(sql, object, &fixed));
            pairing.fixed_text = fixed != NULL ? fixed : tree->text;
        }
        if (meaning == UNKNOWN) {
            pairing_seek(&pairing, column->name);
            if (shadow_may_lack(sql, object->text, column->name))
                meaning = NAME;
            else if (pairing.fixed.text[0] == '\'' &&
                     !may_see_outer(&tracer->sources, column->name))
                meaning = TEXT;
        }
        if (meaning != UNKNOWN)
            sql_edit_replace(edits, column, requoted(column->name, meaning == TEXT ? '\'' : '`'));
        if (meaning == TEXT)
            text_name_keep(edits, column);
    }
    SQL_EACH_INNER_FIRST (values, tree->root, TREE_BIT(TREE_VALUES))
        if (!object->is_strict && tree->is_whole && values_have_name(values))
            values_names_keep(edits, values);
out:
    sqlite3_free(fixed);
    return rc;
}

kiln_status
sql_quotes_correct(struct sql_tracer *tracer, const struct sql_object *object)
{
    struct sql_edits edits = {.names_columns = true};

    SQL_REQUIRE(tracer->sources.sql, !tracer->sources.tree->root->is_open);
    if (strchr(object->text, '"') == NULL)
        return KILN_OK;
    return sql_tracer_edit(tracer, &edits, values_edit(object, tracer, &edits));
}
