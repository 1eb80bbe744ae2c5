/* SPDX-License-Identifier: Apache-2.0 */
/* sql/syntax/sql_edits.c -- see sql/syntax/sql_edits.h. */
#include "sql/syntax/sql_edits.h"

#include <stdlib.h>

#include "sql/base/sql_errors.h"

/* In their order at one place. */
enum role { CLOSES, OPENS, REPLACES };

struct sql_edit {
    struct sql_span span;
    char *text;
    uint32_t number;
    enum role role;
};

static void
edit_add(struct sql_edits *edits, struct sql_span span, enum role role, char *text)
{
    if (edits->count == edits->capacity) {
        const uint32_t capacity = 2 * edits->capacity + 8;
        struct sql_edit *items = sqlite3_realloc64(edits->items, capacity * sizeof(*items));

        edits->items = items != NULL ? items : edits->items;
        edits->capacity = items != NULL ? capacity : edits->capacity;
    }
    if (text == NULL || edits->count == edits->capacity) {
        edits->has_failed = true;
        sqlite3_free(text);
        return;
    }
    edits->items[edits->count] = (struct sql_edit){span, text, edits->count, role};
    edits->count++;
}

void
sql_edit_replace(struct sql_edits *edits, struct sql_span span, char *text)
{
    edit_add(edits, span, span.text < span.end ? REPLACES : OPENS, text);
}

void
sql_edit_append(struct sql_edits *edits, const char *end, char *text)
{
    edit_add(edits, (struct sql_span){end, end}, CLOSES, text);
}

void
sql_edit_enclose(struct sql_edits *edits, struct sql_span span, char *before, char *after)
{
    sql_edit_replace(edits, (struct sql_span){span.text, span.text}, before);
    sql_edit_append(edits, span.end, after);
}

char *
sql_copy_numbered(const struct sql_node *node)
{
    sqlite3_str *copy = sqlite3_str_new(NULL);
    const char *done = node->span.text;

    SQL_EACH_NODE (at, node, TREE_BIT(TREE_PARAMETER)) {
        if (at->name.size > 1)
            continue;
        if (SQL_CHECK(NULL, at->span.text >= done) != KILN_OK) {
            sqlite3_free(sqlite3_str_finish(copy));
            return NULL;
        }
        sqlite3_str_appendf(copy, "%.*s%u", (int)(at->span.end - done), done, at->number);
        done = at->span.end;
    }
    sqlite3_str_append(copy, done, (int)(node->span.end - done));
    return sqlite3_str_finish(copy);
}

static int
edit_order(const void *left, const void *right)
{
    const struct sql_edit *a = left, *b = right;

    if (a->span.text != b->span.text)
        return a->span.text < b->span.text ? -1 : 1;
    if (a->role != b->role)
        return a->role < b->role ? -1 : 1;
    return (a->number < b->number) == (a->role == CLOSES) ? -1 : 1;
}

/* The first `count` edits are in order.  Is one of them in the span? */
static bool
is_edited(const struct sql_edits *edits, uint32_t count, struct sql_span span)
{
    uint32_t low = 0;

    for (uint32_t high = count; low < high;) {
        const uint32_t middle = low + (high - low) / 2;

        if (edits->items[middle].span.text < span.text)
            low = middle + 1;
        else
            high = middle;
    }
    return low < count &&
           edits->items[low].span.text < span.end + (edits->items[low].role == CLOSES);
}

/* A column is named without its qualifier.  That alias could hide another column from an ORDER BY,
 * so it is given only where an outer query sees it, and in a compound query. */
static void
names_keep(struct sql_edits *edits, const struct sql_node *top)
{
    const uint32_t count = edits->count;

    qsort(edits->items, count, sizeof(*edits->items), edit_order);
    SQL_EACH_NODE (result, top, TREE_BIT(TREE_RESULT)) {
        const struct sql_node *value = result->first, *query = result->parent->parent->parent;

        if (result->name.size > 0 || value->kind == TREE_STAR ||
            !is_edited(edits, count, value->span))
            continue;
        const struct sql_node *core = sql_node_uncollated(value);
        const bool is_read = query->kind == TREE_QUERY && (query->parent->kind == TREE_SOURCE ||
                                                           query->parent->kind == TREE_COMMON);

        if (edits->names_columns && core->kind == TREE_COLUMN)
            continue;
        if ((is_read ? core : value)->kind != TREE_COLUMN) {
            char *name = sqlite3_mprintf("%.*s", SQL_SPAN(value->span));

            sql_edit_append(edits, value->span.end,
                            name != NULL ? sqlite3_mprintf(" AS \"%w\" ", name) : NULL);
            sqlite3_free(name);
        } else if (is_read || (query->kind == TREE_QUERY && sql_query_select(query) == NULL)) {
            sql_edit_append(edits, value->span.end,
                            sqlite3_mprintf(" AS %.*s ", (int)core->name.size, core->name.text));
        }
    }
}

static kiln_status
edits_apply(kiln_sql *sql, struct sql_edits *edits, struct sql_span span, char **text_out)
{
    const char *text = span.text;
    sqlite3_str *copy = sqlite3_str_new(NULL);
    kiln_status rc = KILN_OK;

    if (edits->count > 0)
        qsort(edits->items, edits->count, sizeof(*edits->items), edit_order);
    for (const struct sql_edit *at = edits->items; at != SQL_ITEMS_END(edits); at++) {
        SQL_TRY(SQL_CHECK(sql, at->span.text >= text && at->span.end <= span.end));
        sqlite3_str_append(copy, text, (int)(at->span.text - text));
        sqlite3_str_appendall(copy, at->text);
        text = at->span.end;
    }
    sqlite3_str_append(copy, text, (int)(span.end - text));
out:
    if (rc != KILN_OK)
        sqlite3_str_reset(copy);
    *text_out = sqlite3_str_finish(copy);
    return rc == KILN_OK && *text_out == NULL ? sql_no_memory(sql) : rc;
}

static kiln_status
edits_free(kiln_sql *sql, struct sql_edits *edits, kiln_status rc)
{
    if (rc == KILN_OK && edits->has_failed)
        rc = sql_no_memory(sql);
    while (edits->count > 0)
        sqlite3_free(edits->items[--edits->count].text);
    sqlite3_free(edits->items);
    return rc;
}

static kiln_status
span_print(kiln_sql *sql, struct sql_edits *edits, const struct sql_node *top, struct sql_span span,
           char **text_out)
{
    if (edits->count > 0)
        names_keep(edits, top);
    return edits->has_failed ? KILN_OK : edits_apply(sql, edits, span, text_out);
}

kiln_status
sql_edits_finish(kiln_sql *sql, struct sql_edits *edits, const struct sql_tree *tree,
                 kiln_status rc, char **text_out)
{
    *text_out = NULL;
    if (rc == KILN_OK && edits->count > 0)
        rc = span_print(sql, edits, tree->root, sql_span_of(tree->text), text_out);
    return edits_free(sql, edits, rc);
}

kiln_status
sql_edits_print(kiln_sql *sql, struct sql_edits *edits, const struct sql_node *top, kiln_status rc,
                char **text_out)
{
    *text_out = NULL;
    if (rc == KILN_OK)
        rc = span_print(sql, edits, top, top->span, text_out);
    return edits_free(sql, edits, rc);
}
