/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_shared_with.c -- the tables of a write's WITH that several of its parts read.
 *
 * SQLite computes such a *shared* table once.  Here each part is a statement with its own copy of
 * the WITH (sql_dml.c), so the copies must have the same rows:
 * - The SET of an UPDATE first runs before any write.  It computes its copy then, and keeps it.
 * - An upsert and RETURNING first run later, so the write must not be able to change the table.
 * - No copy may call a function that gives another result each time.
 */
#include "sql/resolve/sql_sources.h"
#include "sql/resolve/sql_varying.h"
#include "sql/sql_write_internal.h"

enum { VIEW_DEPTH_MAX = 8 }; /* a deeper view counts as changing */

/* A set of tables has a bit for each.  The last bit stands for all later ones too. */
static uint64_t
common_bit(const struct sql_node *common)
{
    const uint32_t place = sql_node_place(common);

    return UINT64_C(1) << (place < 63 ? place : 63);
}

static uint64_t
commons_named(const struct sql_node *with, const struct sql_node *clause)
{
    uint64_t named = 0;

    SQL_EACH_NODE (source, clause, TREE_BIT(TREE_SOURCE)) {
        const struct sql_node *common = sql_source_common(source);

        if (common != NULL && common->parent == with)
            named |= common_bit(common);
    }
    return named;
}

/* Those that it names, and those that they read. */
static uint64_t
commons_read(const struct sql_node *with, const struct sql_node *clause)
{
    uint64_t read = commons_named(with, clause), visited = 0;

    while (read != visited) {
        const uint64_t found = read & ~visited;

        visited = read;
        SQL_EACH_CHILD (common, with)
            if ((found & common_bit(common)) != 0)
                read |= commons_named(with, common);
    }
    return read;
}

/* The tables that the part reads, and another clause of the statement too. */
static uint64_t
commons_shared(const struct sql_node *with, const struct sql_node *part)
{
    const struct sql_node *target = sql_node_child(with->parent, TREE_SOURCE);
    uint64_t others = 0;

    for (const struct sql_node *clause = target->next; clause != NULL; clause = clause->next) {
        if (clause != part && clause != part->parent)
            others |= commons_read(with, clause);
    }
    if (part->parent->kind == TREE_UPSERT)
        SQL_EACH_CHILD (sibling, part->parent)
            others |= sibling != part ? commons_read(with, sibling) : 0;
    return commons_read(with, part) & others;
}

/* Might a trigger or a foreign key change other tables than the statement's own? */
static bool
reaches_others(const struct sql_write *write)
{
    const struct sql_rules *rules = write->table->rules;

    return rules->triggers != NULL ||
           (sql_enforces_references(write->sql) && rules->child_count > 0);
}

/* A search for what could give a copy other rows. */
struct search {
    const struct sql_write *write;
    bool sees_writes; /* the copy is computed after the first write */
    uint32_t depth;   /* of views */
};

static bool
is_temporary_view(kiln_sql *sql, const char *name)
{
    return sql_name_is_native(sql, name) &&
           sqlite3_table_column_metadata(sql->sqlite, NULL, name, NULL, NULL, NULL, NULL, NULL,
                                         NULL) != SQLITE_OK;
}

/* NOLINTBEGIN(misc-no-recursion): VIEW_DEPTH_MAX limits it */
static bool may_differ(struct search search, const struct sql_node *top);

static bool
view_may_differ(struct search search, const struct sql_object *view)
{
    search.depth++;
    struct sql_tree *tree = search.depth < VIEW_DEPTH_MAX ? sql_tree_try(NULL, view->text) : NULL;
    const bool differs = tree == NULL || may_differ(search, tree->root);

    sql_tree_release(tree);
    return differs;
}

static bool
source_may_differ(struct search search, const struct sql_node *source)
{
    kiln_sql *sql = search.write->sql;
    char name[SQL_NAME_BYTES];

    if (sql_source_common(source) != NULL || !sql_token_name(source->name, name))
        return false;
    const struct sql_object *view = sql_object_find(sql, SQL_VIEW, name);
    const struct sql_table *table = sql_table_find(sql, name);

    if (view != NULL)
        return view_may_differ(search, view);
    if (!search.sees_writes)
        return false;
    if (table != NULL)
        return table == search.write->table || reaches_others(search.write);
    return sqlite3_strnicmp(name, "kiln_", 5) == 0 || is_temporary_view(sql, name);
}

static bool
may_differ(struct search search, const struct sql_node *top)
{
    SQL_EACH_NODE (call, top, TREE_BIT(TREE_CALL))
        if (sql_node_calls_random(call) || sql_call_varies(search.write->sql, call))
            return true;
    SQL_EACH_NODE (source, top, TREE_BIT(TREE_SOURCE))
        if (source_may_differ(search, source))
            return true;
    return false;
}
/* NOLINTEND(misc-no-recursion) */

kiln_status
sql_shared_with_keep(const struct sql_write *write, const struct sql_node *with,
                     const struct sql_node *part, sqlite3_str *text)
{
    const uint64_t shared = with != NULL ? commons_shared(with, part) : 0;
    const bool runs_first = part->kind == TREE_SET && part->parent->kind == TREE_UPDATE;
    const char *joiner = " WHERE";
    kiln_status rc = KILN_OK;

    if (shared == 0)
        return rc;
    SQL_TRY(sql_children_load(write->table));
    SQL_EACH_CHILD (common, with) {
        if ((shared & common_bit(common)) == 0 || common->op == TREE_NOT_MATERIALIZED)
            continue;
        if (may_differ((struct search){.write = write, .sees_writes = !runs_first}, common))
            return sql_fail(write->sql, KILN_INVALID,
                            "several clauses of this write read the WITH table %.*s, whose rows "
                            "may change meanwhile; store them in a table first, or use UPDATE "
                            "with FROM",
                            (int)common->name.size, common->name.text);
        if (runs_first) /* with a second reader, SQLite stores the rows */
            sqlite3_str_appendf(text, "%s (SELECT count(*) FROM %.*s) >= 0", joiner,
                                (int)common->name.size, common->name.text);
        joiner = " AND";
    }
out:
    return rc;
}
