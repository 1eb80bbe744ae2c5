/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/read/sql_offer_index.c -- applies NOT INDEXED and INDEXED BY.
 *
 * SQLite passes neither hint to a virtual table, and does not say which source an offer is for.
 * So a hint applies if all sources of the table have it, in the statement and in its views.
 */
#include "sql/read/sql_offer.h"
#include "sql/sql_schema_internal.h"

enum { VIEWS_MAX = 32 };

struct search {
    const struct sql_table *table;
    const char *texts[1 + VIEWS_MAX]; /* the statement, then the views that are found */
    uint32_t text_count;
    uint32_t source_count;      /* of the table */
    char index[SQL_NAME_BYTES]; /* of their hint; empty for NOT INDEXED */
};

/* False if the source shows that no hint applies. */
static bool
source_note(struct search *search, const struct sql_node *source)
{
    const struct sql_node *hint = sql_node_child(source, TREE_INDEXED);
    char name[SQL_NAME_BYTES] = "";

    if (hint == NULL)
        return source->parent->kind == TREE_INSERT;
    if (hint->name.size > 0)
        (void)sql_token_name(hint->name, name);
    if (search->source_count++ == 0)
        memcpy(search->index, name, sizeof(name));
    return sqlite3_stricmp(search->index, name) == 0;
}

/* Likewise for all sources of a tree. */
static bool
sources_note(struct search *search, const struct sql_tree *tree)
{
    char name[SQL_NAME_BYTES];

    SQL_EACH_NODE (source, tree->root, TREE_BIT(TREE_SOURCE)) {
        if (source->name.size == 0 || !sql_token_name(source->name, name))
            continue;
        if (sqlite3_stricmp(name, search->table->name) == 0 && !source_note(search, source))
            return false;
        const struct sql_object *view = sql_object_find(search->table->sql, SQL_VIEW, name);

        if (view != NULL && search->text_count <= VIEWS_MAX)
            search->texts[search->text_count++] = view->text;
    }
    return true;
}

static bool
hint_find(struct search *search)
{
    kiln_sql *sql = search->table->sql;
    bool agrees = true;

    for (uint32_t i = 0; i < search->text_count && agrees; i++) {
        struct sql_tree *tree = sql_tree_try(i == 0 ? sql : NULL, search->texts[i]);

        agrees = tree != NULL && sources_note(search, tree);
        sql_tree_release(tree);
    }
    return agrees && search->source_count > 0;
}

kiln_status
sql_offer_index_choose(struct sql_offer *offer)
{
    kiln_sql *sql = offer->table->sql;
    const char *text = sql_text_compiled(sql);
    kiln_index_info index;

    if (text == NULL || sql->remote != NULL || !sql_has_seen(sql, SQL_SEEN_INDEX_HINT))
        return KILN_OK;
    struct search search = {.table = offer->table, .texts = {text}, .text_count = 1};

    if (!hint_find(&search))
        return KILN_OK;
    if (search.index[0] == '\0') {
        /* As in SQLite, a row is still found by its INTEGER PRIMARY KEY. */
        const int key = offer->table->key_column;

        for (uint32_t i = 0; i < offer->choice.condition_count && key >= 0; i++)
            if (offer->choice.conditions[i].column == key)
                return KILN_OK;
        offer->choice.flags |= SQL_PLAN_NOT_INDEXED;
        return KILN_OK;
    }
    const kiln_status rc = sql_index_resolve(sql, search.index, &index);

    if (rc == KILN_OK && index.index != 0 && index.container == offer->table->container)
        offer->choice.index = index.index;
    return rc;
}
