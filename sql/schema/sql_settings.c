/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_settings.c -- the SQL form of a container's compression, feed and expiry.
 *
 * A *clause* is a table constraint such as `CONSTRAINT compressed`, with or without `CHECK (1)`.
 * SQLite accepts it, and tools that rebuild a table from its text keep it.  The container's setting
 * is the only stored state: CREATE TABLE removes the clause from the text, and listings add it.
 */
#include "kiln_feed.h"
#include "sql/schema/sql_ddl.h"
#include "sql/sql_schema_internal.h"

/* Of two clauses for the feed, the later one in this list holds. */
enum clause { COMPRESSED, FEED, FEED_OLD, EXPIRY, NONE };
static const char *const names[] = {"compressed", "change_feed", "change_feed_old",
                                    "\"EXPIRE ...\""};

static enum clause
clause_named(const struct sql_node *constraint)
{
    for (enum clause each = 0; constraint->op == CONSTRAINT_NAME && each < NONE; each++)
        if (each == EXPIRY ? sql_expiry_is_named(constraint->name)
                           : sql_token_names(constraint->name, names[each]))
            return each;
    return NONE;
}

/* The clause that begins with this constraint, and lasts to the end of its item. */
static enum clause
clause_at(const struct sql_node *constraint)
{
    const struct sql_node *check = constraint->next;
    int64_t value;

    if (check == NULL)
        return clause_named(constraint);
    if (check->op != CONSTRAINT_CHECK || check->next != NULL)
        return NONE;
    return sql_node_integer(check->first, &value) && value == 1 ? clause_named(constraint) : NONE;
}

static bool
is_whole_item(const struct sql_node *constraint)
{
    return constraint->span.text == constraint->parent->span.text;
}

static kiln_status
misplaced(kiln_sql *sql, enum clause clause)
{
    const char *name = clause < NONE ? names[clause] : "";

    return sql_fail(sql, KILN_INVALID,
                    "CONSTRAINT %s applies to a whole table: write it after the columns and "
                    "a comma, or use ALTER TABLE ADD CONSTRAINT %s",
                    name, name);
}

kiln_status
sql_settings_take(kiln_sql *sql, const struct sql_tree *tree, char **text_out)
{
    const struct sql_node *previous = NULL;
    const char *rest = tree->text;
    sqlite3_str *text = sqlite3_str_new(NULL);
    kiln_status rc = KILN_OK;

    SQL_EACH_NODE (item, tree->root, TREE_BIT(TREE_ITEM)) {
        SQL_EACH_CHILD (at, item) {
            if (clause_at(at) == NONE)
                continue;
            if (previous == NULL || !is_whole_item(at))
                SQL_TRY(misplaced(sql, clause_at(at)));
            const char *comma = sql_token_at(previous->span.end).text;

            sqlite3_str_append(text, rest, (int)(comma - rest));
            rest = item->span.end;
        }
        previous = item;
    }
    if (rest != tree->text)
        sqlite3_str_appendall(text, rest);
out:
    return sql_text_finish(sql, text, rc, text_out);
}

static kiln_status
clause_set(const struct sql_table *table, const struct sql_node *at, bool is_on)
{
    kiln_sql *sql = table->sql;
    const enum clause clause = clause_named(at);
    const uint32_t feed = clause == FEED_OLD ? KILN_FEED_OLD : KILN_FEED_ON;

    if (clause == EXPIRY)
        return sql_expiry_set_named(table, at->name, is_on);
    return sql_kiln(
        sql, clause == COMPRESSED
                 ? kiln_container_compress(sql->txn, table->container,
                                           is_on ? KILN_COMPRESS_ON : KILN_COMPRESS_OFF)
                 : kiln_container_feed(sql->txn, table->container, is_on ? feed : KILN_FEED_OFF));
}

kiln_status
sql_settings_apply(const struct sql_table *table, const struct sql_tree *tree)
{
    const struct sql_node *clauses[NONE + 1] = {0};
    kiln_status rc = KILN_OK;

    SQL_EACH_NODE (at, tree->root, TREE_BIT(TREE_CONSTRAINT)) {
        if (clause_at(at) == EXPIRY && clauses[EXPIRY] != NULL)
            return sql_fail(table->sql, KILN_INVALID, "a table can have only one CONSTRAINT %s",
                            names[EXPIRY]);
        clauses[clause_at(at)] = at;
    }
    for (enum clause each = 0; rc == KILN_OK && each < NONE; each++)
        if (clauses[each] != NULL)
            rc = clause_set(table, clauses[each], true);
    return rc;
}

/* A table may have an ordinary constraint of this name, which is left to SQLite. */
static kiln_status
namesake_find(const struct sql_table *table, enum clause clause, bool *found_out)
{
    struct sql_tree *tree = NULL;
    kiln_status rc = KILN_OK;

    *found_out = false;
    if (table->declaration == NULL)
        return rc;
    SQL_TRY(sql_tree_status(table->sql,
                            sql_tree_parse_definition(sql_span_of(table->declaration), &tree)));
    SQL_EACH_NODE (at, tree->root, TREE_BIT(TREE_CONSTRAINT))
        *found_out |= clause_named(at) == clause;
out:
    sql_tree_release(tree);
    return rc;
}

kiln_status
sql_settings_alter(struct sql_table *table, const struct sql_tree *tree, bool *done_out)
{
    const bool adds = sql_token_is(tree->head.rest, "ADD");
    bool has_namesake = false;
    kiln_status rc = KILN_OK;

    *done_out = false;
    SQL_EACH_NODE (at, tree->root, TREE_BIT(TREE_CONSTRAINT)) {
        if (clause_at(at) == NONE || !tree->is_whole)
            continue;
        if (!is_whole_item(at))
            return misplaced(table->sql, clause_at(at));
        SQL_TRY(sql_table_load(table));
        if (!adds)
            SQL_TRY(namesake_find(table, clause_at(at), &has_namesake));
        *done_out = !has_namesake;
        return *done_out ? clause_set(table, at, adds) : KILN_OK;
    }
out:
    return rc;
}

/* The clause gets a line of its own, because SQLAlchemy finds CHECK constraints by line. */
static kiln_status
clause_show(kiln_sql *sql, const char *name, char **text_inout)
{
    struct sql_tree *tree;
    kiln_status rc =
        sql_tree_status(sql, sql_tree_parse_definition(sql_span_of(*text_inout), &tree));

    if (rc == KILN_OK && sql_node_has(tree->root, TREE_ITEM)) {
        const char *end = tree->root->first->last->span.end;

        sqlite3_free(*text_inout);
        *text_inout =
            sqlite3_mprintf("%.*s, \n\tCONSTRAINT %s CHECK (1)%s%s", (int)(end - tree->text),
                            tree->text, name, *end == '\n' ? "" : "\n", end);
        rc = *text_inout != NULL ? KILN_OK : sql_no_memory(sql);
    }
    sql_tree_release(tree);
    return rc;
}

kiln_status
sql_settings_show(const struct sql_table *table, char **text_inout)
{
    kiln_compression_info info = KILN_COMPRESSION_INFO_INIT;
    kiln_feed_info feed = KILN_FEED_INFO_INIT;
    kiln_sql *sql = table->sql;
    char *expiry = NULL;
    kiln_status rc;

    SQL_KILN(sql, kiln_container_compression(sql->txn, table->container, KILN_MEASURE_NONE, &info));
    SQL_KILN(sql, kiln_feed_describe(sql->txn, table->container, 0, &feed));
    if (info.enabled)
        SQL_TRY(clause_show(sql, names[COMPRESSED], text_inout));
    if (feed.mode != KILN_FEED_OFF)
        SQL_TRY(clause_show(sql, names[feed.mode == KILN_FEED_OLD ? FEED_OLD : FEED], text_inout));
    SQL_TRY(sql_expiry_name(table, &expiry));
    if (expiry != NULL)
        rc = clause_show(sql, expiry, text_inout);
out:
    sqlite3_free(expiry);
    return rc;
}
