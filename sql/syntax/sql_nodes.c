/* SPDX-License-Identifier: Apache-2.0 */
/* sql/syntax/sql_nodes.c -- see sql/syntax/sql_nodes.h. */
#include "sql/syntax/sql_nodes.h"

#include "sql/sql_assert.h"

enum { SLAB_NODES_MIN = 16, SLAB_NODES_MAX = 1024 };
/* Copies of copies grow exponentially, so an edited tree may only grow so much. */
enum { GROWTH_NODES = 1 << 20, GROWTH_FACTOR = 32 };

struct sql_slab {
    struct sql_slab *previous;
    char *text;            /* may be NULL */
    struct sql_tree *tree; /* likewise */
    struct sql_node nodes[];
};

/* ---- memory ---------------------------------------------------------------------------------- */

static struct sql_slab *
slab_add(struct sql_tree *tree, size_t count)
{
    struct sql_slab *slab = sqlite3_malloc64(sizeof(*slab) + count * sizeof(*slab->nodes));

    if (slab != NULL) {
        *slab = (struct sql_slab){.previous = tree->slabs};
        tree->slabs = slab;
    }
    return slab;
}

struct sql_node *
sql_node_new(struct sql_tree *tree, size_t expected)
{
    if (tree->free == tree->free_end) {
        const size_t wanted = SLAB_NODES_MIN + expected;
        const size_t count = wanted < SLAB_NODES_MAX ? wanted : SLAB_NODES_MAX;
        struct sql_slab *slab = slab_add(tree, count);

        if (slab == NULL)
            return NULL;
        tree->free = slab->nodes;
        tree->free_end = slab->nodes + count;
    }
    tree->node_count++;
    return tree->free++;
}

kiln_status
sql_tree_keep_text(struct sql_tree *tree, char *text)
{
    struct sql_slab *slab = text != NULL ? slab_add(tree, 0) : NULL;

    if (slab == NULL) {
        sqlite3_free(text);
        return KILN_NOMEM;
    }
    slab->text = text;
    return KILN_OK;
}

kiln_status
sql_tree_keep_tree(struct sql_tree *tree, struct sql_tree *other)
{
    struct sql_slab *slab = slab_add(tree, 0);

    if (slab == NULL) {
        sql_tree_release(other);
        return KILN_NOMEM;
    }
    slab->tree = other;
    return KILN_OK;
}

/* NOLINTBEGIN(misc-no-recursion): a tree keeps only its original and the views that it reads */
void
sql_tree_release(struct sql_tree *tree)
{
    if (tree == NULL || --tree->references > 0)
        return;
    for (struct sql_slab *slab = tree->slabs, *previous; slab != NULL; slab = previous) {
        previous = slab->previous;
        sqlite3_free(slab->text);
        sql_tree_release(slab->tree);
        sqlite3_free(slab);
    }
    sqlite3_free(tree);
}
/* NOLINTEND(misc-no-recursion) */

/* ---- copies ---------------------------------------------------------------------------------- */

static void
child_append(struct sql_node *parent, struct sql_node *child)
{
    *(parent->last != NULL ? &parent->last->next : &parent->first) = child;
    parent->last = child;
    child->parent = parent;
}

kiln_status
sql_node_copy(struct sql_tree *tree, const struct sql_node *top, struct sql_node **copy_out)
{
    SQL_EACH_NODE (at, top, UINT64_MAX) {
        if (tree->node_count >= tree->node_count_max)
            return KILN_TOOBIG;
        struct sql_node *copy = sql_node_new(tree, tree->node_count);

        if (copy == NULL)
            return KILN_NOMEM;
        *copy = *at;
        copy->parent = copy->first = copy->last = copy->next = NULL;
        sql_node_writable(at)->twin = copy;
        if (at != top)
            child_append(at->parent->twin, copy);
    }
    *copy_out = top->twin;
    return KILN_OK;
}

static kiln_status
root_add(struct sql_tree *tree)
{
    const struct sql_token none = sql_token_at("");
    struct sql_node *root = sql_node_new(tree, 0);

    if (root == NULL)
        return KILN_NOMEM;
    *root = (struct sql_node){.kind = TREE_SCRIPT,
                              .kinds = TREE_BIT(TREE_SCRIPT) | tree->root->kinds,
                              .is_open = true,
                              .name = none,
                              .qualifier = none};
    tree->root->lead = (struct sql_span){0};
    child_append(root, tree->root);
    tree->root = root;
    return KILN_OK;
}

kiln_status
sql_tree_copy(const struct sql_node *top, struct sql_tree **tree_out)
{
    struct sql_tree *tree = *tree_out = sqlite3_malloc64(sizeof(*tree));
    kiln_status rc;

    if (tree == NULL)
        return KILN_NOMEM;
    *tree = (struct sql_tree){
        .text = "", .is_whole = true, .references = 1, .node_count_max = SIZE_MAX};
    rc = sql_node_copy(tree, top, &tree->root);
    if (rc == KILN_OK && top->kind != TREE_SCRIPT)
        rc = root_add(tree);
    tree->node_count_max = GROWTH_NODES + GROWTH_FACTOR * tree->node_count;
    return rc;
}

/* ---- changes --------------------------------------------------------------------------------- */

struct sql_span
sql_node_lead(const struct sql_node *node, const struct sql_node *previous)
{
    if (node->parent->is_open)
        return node->lead;
    return (struct sql_span){previous != NULL ? previous->span.end : node->parent->span.text,
                             node->span.text};
}

struct sql_span
sql_node_tail(const struct sql_node *node)
{
    if (node->is_open)
        return node->tail;
    return (struct sql_span){node->last != NULL ? node->last->span.end : node->span.text,
                             node->span.end};
}

const struct sql_node *
sql_node_open(struct sql_node *node)
{
    for (;; node = node->parent) {
        struct sql_node *previous = NULL;

        for (struct sql_node *at = node->is_open ? NULL : node->first; at != NULL; at = at->next) {
            at->lead = sql_node_lead(at, previous);
            previous = at;
        }
        node->tail = sql_node_tail(node);
        node->is_open = true;
        if (node->parent == NULL)
            return node;
    }
}

void
sql_node_overwrite(struct sql_node *node, const struct sql_node *content)
{
    const struct sql_node place = *node;

    SQL_ASSERT(node->parent->is_open);
    *node = *content;
    node->parent = place.parent;
    node->next = place.next;
    node->lead = place.lead;
    for (struct sql_node *child = node->first; child != NULL; child = child->next)
        child->parent = node;
}

void
sql_node_link(struct sql_node *after, struct sql_node *first, struct sql_node *last)
{
    struct sql_node *parent = after->parent;

    SQL_ASSERT(parent->is_open && last->next == NULL);
    for (struct sql_node *at = first; at != NULL; at = at->next)
        at->parent = parent;
    last->next = after->next;
    after->next = first;
    if (parent->last == after)
        parent->last = last;
}

/* The lead of a first child belongs to its parent, as the "(" of a subquery does. */
void
sql_node_unlink(struct sql_node *node)
{
    struct sql_node *parent = node->parent, *previous = NULL;

    SQL_ASSERT(parent->is_open);
    for (struct sql_node *at = parent->first; at != node; at = at->next)
        previous = at;
    if (previous == NULL)
        *(node->next != NULL ? &node->next->lead : &parent->tail) = node->lead;
    *(previous != NULL ? &previous->next : &parent->first) = node->next;
    if (parent->last == node)
        parent->last = previous;
    node->parent = node->next = NULL;
}

kiln_status
sql_tree_recount(struct sql_tree *tree)
{
    SQL_EACH_INNER_FIRST (at, tree->root, UINT64_MAX) {
        struct sql_node *node = sql_node_writable(at);

        node->kinds = TREE_BIT(node->kind);
        node->count = node->height = 0;
        SQL_EACH_CHILD (child, node) {
            node->kinds |= child->kinds;
            node->count++;
            node->height = child->height >= node->height ? child->height + 1 : node->height;
        }
        if (node->height > SQL_HEIGHT_MAX)
            return KILN_TOOBIG;
    }
    tree->source_count = tree->joins = 0;
    SQL_EACH_NODE (source, tree->root, TREE_BIT(TREE_SOURCE)) {
        sql_node_writable(source)->number = tree->source_count++;
        tree->joins |= source->op;
    }
    return KILN_OK;
}

/* ---- printing -------------------------------------------------------------------------------- */

struct printer {
    sqlite3_str *text;
    const char *end; /* of the last piece */
};

/* Pieces from different places must not merge into one token. */
static void
piece_print(struct printer *printer, struct sql_span piece)
{
    if (piece.text == piece.end)
        return;
    if (printer->end != NULL && printer->end != piece.text)
        sqlite3_str_appendchar(printer->text, 1, ' ');
    sqlite3_str_append(printer->text, piece.text, (int)(piece.end - piece.text));
    printer->end = piece.end;
}

char *
sql_node_print(const struct sql_node *top)
{
    struct printer printer = {.text = sqlite3_str_new(NULL)};

    for (const struct sql_node *at = top;;) {
        if (at != top)
            piece_print(&printer, at->lead);
        if (at->is_open && at->first != NULL) {
            at = at->first;
            continue;
        }
        piece_print(&printer, at->is_open ? at->tail : at->span);
        for (; at != top && at->next == NULL; at = at->parent)
            piece_print(&printer, at->parent->tail);
        if (at == top)
            return sqlite3_str_finish(printer.text);
        at = at->next;
    }
}
