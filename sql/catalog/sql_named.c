/* SPDX-License-Identifier: Apache-2.0 */
/* sql/catalog/sql_named.c -- see sql_named.h. */
#include "sql/catalog/sql_named.h"

#include "sql/sql_read_internal.h"
#include "sql/syntax/sql_tree.h"

/* ---- names as fields ------------------------------------------------------------------------- */

struct search {
    const struct sql_table *table;
    const char *name;
    kiln_field field;
};

static int
field_match(void *context, const kiln_field_info *info)
{
    struct search *search = context;

    return sqlite3_stricmp(search->name, info->name) == 0 &&
           kiln_container_field_find(search->table->sql->txn, search->table->container, info->name,
                                     &search->field, NULL) == KILN_OK;
}

/* SQL ignores case, but the exact spelling comes first.  0: the container sees no such field. */
static kiln_field
field_of(const struct sql_table *table, const char *name)
{
    struct search search = {table, name, 0};
    kiln_txn *txn = table->sql->txn;

    if (kiln_container_field_find(txn, table->container, name, &search.field, NULL) != KILN_OK)
        (void)kiln_field_each(txn, field_match, &search);
    return search.field;
}

kiln_path
sql_named_path(const struct sql_table *table, const char *name, kiln_field fields[SQL_PATH_MAX])
{
    char part[SQL_NAME_BYTES];

    if ((fields[0] = field_of(table, name)) != 0)
        return (kiln_path){.fields = fields, .count = 1};
    for (uint32_t count = 0; count < SQL_PATH_MAX; name++) {
        const size_t size = strcspn(name, ".");

        sqlite3_snprintf(sizeof(part), part, "%.*s", (int)size, name);
        if ((fields[count++] = field_of(table, part)) == 0)
            break;
        name += size;
        if (*name == '\0')
            return (kiln_path){.fields = fields, .count = count};
    }
    return (kiln_path){0};
}

/* SQL of 0.3.0 has kept columns without values in a row of its own (docs/internals/format.md). */
static bool
has_kept_columns(const struct sql_table *table)
{
    kiln_txn *txn = table->sql->txn;
    kiln_coll coll;

    return kiln_coll_open(txn, SQL_DECLARATIONS, 0, &coll) == KILN_OK &&
           kiln_get(txn, coll, table->name, strlen(table->name) + 1, &(kiln_slice){0}) == KILN_OK;
}

static kiln_status
top_count(void *count, const kiln_column_info *column)
{
    *(uint32_t *)count += column->parent == 0;
    return KILN_OK;
}

static bool
is_partitioned(const struct sql_table *table)
{
    return table->sql->remote != NULL && table->sql->remote->base == NULL;
}

/* Does the container's complete list turn away top-level fields? */
static bool
has_full_top(const struct sql_table *table)
{
    uint32_t count = 0;

    if (is_partitioned(table))
        return sql_column_find(table, SQL_REST_COLUMN) >= 0;
    if (!table->is_full || !table->is_listed || table->sql->remote != NULL)
        return false;
    (void)kiln_columns_each(table->sql->txn, table->container,
                            &(kiln_column_visitor){top_count, .context = &count});
    return count >= KILN_COLUMNS_TOP_MAX;
}

/* After an error the answer is true, so that the statement meets the error itself. */
static bool
some_record_has(const struct sql_table *table, kiln_field field)
{
    kiln_sql *sql = table->sql;
    kiln_record_cursor *cursor = NULL;
    kiln_status rc = kiln_record_cursor_open(sql->txn, table->container, 0, &cursor);
    bool has = false;

    while (rc == KILN_OK && !has) {
        rc = kiln_record_cursor_next(cursor, &(uint64_t){0}, sql->record);
        has = rc == KILN_OK && kiln_record_find(sql->record, field, 0, &(kiln_item){0}) == KILN_OK;
    }
    kiln_record_cursor_close(cursor);
    return rc != KILN_NOTFOUND;
}

/* The records are fetched only if the partitions' lists are full, and lack the field. */
static bool
partitions_may_have(const struct sql_table *table, kiln_field field)
{
    const struct sql_remote *remote = table->sql->remote;
    struct sql_survey survey;
    uint32_t top_count = 0;

    if (remote->survey(remote->context, table->container, table->name, &survey) != KILN_OK)
        return true;
    for (uint32_t i = 0; i < survey.count; i++) {
        if (survey.nodes[i].parent == 0 && survey.nodes[i].field == field)
            return true;
        top_count += survey.nodes[i].parent == 0;
    }
    if (top_count < KILN_COLUMNS_TOP_MAX)
        return false;
    return sql_remote_fetch_all(table) != KILN_OK || some_record_has(table, field);
}

/* Fields are shared, so one that the list lacks may be another table's. */
static bool
may_have_top(const struct sql_table *table, kiln_field field)
{
    kiln_column_info column;

    if (is_partitioned(table) && table->is_full)
        return partitions_may_have(table, field);
    if (table->sql->remote != NULL || has_kept_columns(table))
        return true;
    if (kiln_column_describe(table->sql->txn, table->container, field, &column) == KILN_OK &&
        (column.flags & KILN_COLUMN_TOP) != 0)
        return true;
    return (!table->is_listed || has_full_top(table)) && some_record_has(table, field);
}

static bool
is_missing_field(const struct sql_table *table, const char *name)
{
    kiln_field fields[SQL_PATH_MAX];

    return sql_column_find(table, name) < 0 && sql_named_path(table, name, fields).count > 0 &&
           may_have_top(table, fields[0]);
}

/* ---- statements that a partial table can serve ----------------------------------------------- */

static bool
has_triggers(const kiln_sql *sql)
{
    for (uint32_t i = 0; i < sql->object_count; i++)
        if (sql->objects[i]->type == SQL_TRIGGER)
            return true;
    return sql_has_seen(sql, SQL_SEEN_TEMP);
}

/* Is it the name of a listing or a function such as kiln_each, which can read any table? */
static bool
is_listing(struct sql_token token)
{
    static const char *const prefixes[] = {"kiln", "pragma_", "sqlite"};
    char name[SQL_NAME_BYTES];

    if (!sql_token_name(token, name))
        return false;
    for (size_t i = 0; i < sizeof(prefixes) / sizeof(*prefixes); i++)
        if (sqlite3_strnicmp(name, prefixes[i], (int)strlen(prefixes[i])) == 0)
            return true;
    return false;
}

/* Can the statement use a table or a column that its text does not name? */
static bool
is_indirect(kiln_sql *sql, const struct sql_tree *tree)
{
    if (sql_node_has(tree->root, TREE_OTHER) || (!sql_tree_only_reads(tree) && has_triggers(sql)))
        return true;
    SQL_EACH_NODE (at, tree->root, TREE_BIT(TREE_SOURCE) | TREE_BIT(TREE_CALL))
        if (is_listing(at->name))
            return true;
    return sql_tree_names_view(sql, tree);
}

/* A join of tables needs all their columns, because a hash join must know the arrays. */
static bool
tree_is_served(const struct sql_table *table, const struct sql_tree *tree)
{
    bool is_named = false,
         needs_all = (tree->joins & TREE_NATURAL) != 0 || sql_node_has(tree->root, TREE_USING);

    SQL_EACH_NODE (star, tree->root, TREE_BIT(TREE_STAR))
        needs_all |= star->parent->kind == TREE_RESULT;
    SQL_EACH_NODE (source, tree->root, TREE_BIT(TREE_SOURCE)) {
        const struct sql_table *named = sql_table_of_token(table->sql, source->name);
        const struct sql_node *up = source->parent;

        is_named |= named != NULL && named->container == table->container;
        needs_all |= named != NULL && named->container != table->container;
        needs_all |= up->kind == TREE_IN;
        if (up->kind == TREE_INSERT)
            needs_all |= sql_node_child(up, TREE_NAMES) == NULL;
        if (up->kind == TREE_FROM && source != up->first)
            needs_all |= sql_node_child(source, TREE_ROW) == NULL;
    }
    return !is_named || !needs_all;
}

static bool
serves(const struct sql_table *table, const char *text)
{
    const enum sql_head_verb verb = sql_head_of(text).verb;

    if (table->needs_scan || (verb >= HEAD_ROLLBACK && verb <= HEAD_RELEASE))
        return !table->needs_scan;
    struct sql_tree *tree = sql_tree_try(table->sql, text);
    const bool is_served =
        tree != NULL && !is_indirect(table->sql, tree) && tree_is_served(table, tree);

    sql_tree_release(tree);
    return is_served;
}

bool
sql_named_suffices(const struct sql_table *table)
{
    const kiln_sql *sql = table->sql;

    if (sql->naming == NULL || sql->remote != NULL || table->declaration != NULL)
        return false;
    return serves(table, sql->naming);
}

kiln_status
sql_named_expect(kiln_sql *sql, const char *text)
{
    sql->has_partial_tables = false;
    for (size_t i = 0; i < sql->table_count; i++) {
        struct sql_table *table = sql->tables[i];

        if (table->is_partial && !serves(table, text))
            table->outdated = table->needs_scan = true;
        sql->has_partial_tables |= table->is_partial || table->is_full;
    }
    return sql_tables_renew(sql);
}

/* ---- names that a table lacks ---------------------------------------------------------------- */

bool
sql_named_may_gain(const struct sql_table *table)
{
    if (table->declaration != NULL || table->imposed)
        return false;
    return table->is_partial || table->is_full || has_kept_columns(table);
}

/* `unknown` may begin with the name of a table. */
static bool
name_add(struct sql_table *table, const char *unknown)
{
    for (const char *name = unknown; name != NULL; name = strchr(name, '.')) {
        name += name != unknown;
        if (is_missing_field(table, name))
            return sql_path_note(table, name);
    }
    return false;
}

/* SQLite takes the name of a missing column for an alias, or for a column of another table.  A
 * partial table then needs a scan, and a full one gets the column.  False: nothing changes. */
static bool
mistakes_correct(struct sql_table *table, const struct sql_tree *tree)
{
    const bool gains = has_full_top(table) && sql_named_may_gain(table);
    char name[SQL_NAME_BYTES];
    bool has_added = false;

    if (!table->is_partial && !gains)
        return false;
    SQL_EACH_NODE (column, tree->root, TREE_BIT(TREE_COLUMN)) {
        if (!sql_token_name(column->name, name) || !is_missing_field(table, name))
            continue;
        table->needs_scan |= table->is_partial;
        has_added |= table->is_partial || sql_path_note(table, name);
    }
    return has_added;
}

bool
sql_named_resolve(kiln_sql *sql, const char *text, kiln_status status)
{
    const char *unknown = status == KILN_INVALID ? sql_unknown_column(sql) : NULL;
    bool again = false;

    if (sql->txn == NULL || sql->depth > 0)
        return false;
    if (unknown == NULL && (status != KILN_OK || !sql->has_partial_tables))
        return false;
    struct sql_tree *tree = sql_tree_try(sql, text);

    if (tree == NULL)
        return false;
    SQL_EACH_NODE (source, tree->root, TREE_BIT(TREE_SOURCE)) {
        struct sql_table *table = sql_table_of_token(sql, source->name);

        if (table == NULL || !table->loaded || table->outdated)
            continue;
        if (unknown != NULL)
            table->outdated = sql_named_may_gain(table) && name_add(table, unknown);
        else
            table->outdated = mistakes_correct(table, tree);
        again |= table->outdated;
    }
    sql_tree_release(tree);
    return again && sql_tables_renew(sql) == KILN_OK;
}
