/* SPDX-License-Identifier: Apache-2.0 */
/* sql/syntax/sql_edits.c -- see sql/syntax/sql_edits.h. */
#include "sql/syntax/sql_edits.h"

#include "sql/base/sql_errors.h"
#include "sql/syntax/sql_nodes.h"

enum action { REPLACE, INSERT, REMOVE, ALIAS, RENAME, JOIN, VERB };

struct sql_edit {
    enum action action;
    enum sql_kind kind; /* of the new nodes, or of a write */
    struct sql_node *node;
    char *text; /* NULL once the tree keeps it */
};

struct sql_hole {
    const struct sql_node *node;
    struct sql_tree *tree; /* NULL: it is in the edited one */
};

/* ---- recording ------------------------------------------------------------------------------- */

static bool
room_make(struct sql_edits *edits, void *array_inout, size_t size, uint32_t count,
          uint32_t *capacity_inout)
{
    edits->has_failed |= sql_grow(NULL, array_inout, size, count, capacity_inout) != KILN_OK;
    return !edits->has_failed;
}

static void
edit_add(struct sql_edits *edits, enum action action, const struct sql_node *node,
         enum sql_kind kind, char *text)
{
    edits->has_failed |= text == NULL;
    if (room_make(edits, (void *)&edits->items, sizeof(*edits->items), edits->count,
                  &edits->capacity))
        edits->items[edits->count++] =
            (struct sql_edit){action, kind, sql_node_writable(node), text};
    else
        sqlite3_free(text);
}

uint32_t
sql_hole_from(struct sql_edits *edits, struct sql_tree *tree, const struct sql_node *node)
{
    if (!room_make(edits, (void *)&edits->holes, sizeof(*edits->holes), edits->hole_count,
                   &edits->hole_capacity))
        return 0;
    if (tree != NULL)
        tree->references++;
    edits->holes[edits->hole_count++] = (struct sql_hole){node, tree};
    return edits->hole_count;
}

uint32_t
sql_hole(struct sql_edits *edits, const struct sql_node *node)
{
    return sql_hole_from(edits, NULL, node);
}

void
sql_from_write(struct sql_edits *edits, const struct sql_node *from, sqlite3_str *template)
{
    const struct sql_node *previous = NULL;

    SQL_EACH_CHILD (at, from) {
        const struct sql_span lead = sql_node_lead(at, previous);

        if (at->kind == TREE_ON)
            sqlite3_str_appendf(template, " ON @%u ", sql_hole(edits, at->first));
        else
            sqlite3_str_appendf(template, "%.*s @%u ", SQL_SPAN(lead), sql_hole(edits, at));
        previous = at;
    }
}

void
sql_edit_replace(struct sql_edits *edits, const struct sql_node *node, char *template)
{
    /* The table after an IN stands where a subquery could. */
    const bool is_value = sql_node_is_value(node) || node->parent->kind == TREE_IN;

    edit_add(edits, REPLACE, node, is_value ? TREE_PARENS : node->kind, template);
}

void
sql_edit_insert(struct sql_edits *edits, const struct sql_node *after, enum sql_kind kind,
                char *template)
{
    edit_add(edits, INSERT, after, kind, template);
}

void
sql_edit_remove(struct sql_edits *edits, const struct sql_node *node)
{
    edit_add(edits, REMOVE, node, node->kind, sqlite3_mprintf(""));
}

/* `format` has one %z.  A text that is NULL gives NULL. */
static char *
text_enclose(const char *format, char *text)
{
    return text != NULL ? sqlite3_mprintf(format, text) : NULL;
}

void
sql_edit_require(struct sql_edits *edits, const struct sql_node *owner, char *template)
{
    const struct sql_node *clause =
        owner->kind == TREE_ON ? owner : sql_node_child(owner, TREE_WHERE);

    if (clause != NULL)
        sql_edit_replace(edits, clause->first, text_enclose("%z AND @0", template));
    else
        sql_edit_insert(edits, sql_node_child(owner, TREE_FROM), TREE_WHERE,
                        text_enclose("WHERE %z", template));
}

void
sql_edit_alias(struct sql_edits *edits, const struct sql_node *node, char *name)
{
    if (node->kind == TREE_SOURCE)
        sql_edit_insert(edits, node->first, TREE_NAME, name);
    else
        edit_add(edits, ALIAS, node, TREE_RESULT, text_enclose("AS %z", name));
}

void
sql_edit_rename(struct sql_edits *edits, const struct sql_node *source, char *name)
{
    const char *rest = source->name.text + source->name.size;
    const struct sql_span head =
        source->first != NULL ? sql_node_lead(source->first, NULL) : sql_node_tail(source);

    edit_add(edits, RENAME, source, TREE_SOURCE,
             name != NULL ? sqlite3_mprintf("%z%.*s", name, (int)(head.end - rest), rest) : NULL);
}

void
sql_edit_join(struct sql_edits *edits, const struct sql_node *source, const char *words)
{
    edit_add(edits, JOIN, source, TREE_SOURCE, sqlite3_mprintf("%s", words));
}

void
sql_edit_verb(struct sql_edits *edits, const struct sql_node *write, enum sql_kind kind)
{
    edit_add(edits, VERB, sql_node_child(write, TREE_SOURCE), kind,
             sqlite3_mprintf(kind == TREE_UPDATE ? "UPDATE" : "DELETE FROM"));
}

void
sql_edits_free(struct sql_edits *edits)
{
    for (uint32_t i = 0; i < edits->count; i++)
        sqlite3_free(edits->items[i].text);
    for (uint32_t i = 0; i < edits->hole_count; i++)
        sql_tree_release(edits->holes[i].tree);
    sqlite3_free(edits->items);
    sqlite3_free(edits->holes);
    *edits = (struct sql_edits){.names_columns = edits->names_columns};
}

/* ---- placing nodes --------------------------------------------------------------------------- */

static bool
is_operator(const struct sql_node *node)
{
    return node->kind >= TREE_COLLATE && node->kind <= TREE_OR && node->kind != TREE_EXISTS;
}

static bool
is_enclosed(const struct sql_node *query)
{
    const struct sql_span lead = sql_node_lead(query->first, NULL);

    return lead.text < lead.end && lead.text[0] == '(';
}

/* The text of a subquery has its parentheses, and that of a statement or of a view has none. */
static void
query_enclose(struct sql_node *query, bool encloses)
{
    if (is_enclosed(query) == encloses)
        return;
    (void)sql_node_open(query);
    query->first->lead = sql_span_of(encloses ? "(" : "");
    query->tail = sql_span_of(encloses ? ")" : "");
}

/* Rule 1. */
static kiln_status
operand_enclose(struct sql_tree *tree, struct sql_node *node)
{
    if (!is_operator(node) || !is_operator(node->parent))
        return KILN_OK;
    struct sql_node *inner = sql_node_new(tree, 0);
    const struct sql_node content = *node;

    if (inner == NULL)
        return KILN_NOMEM;
    *inner = (struct sql_node){.lead = sql_span_of("(")};
    sql_node_overwrite(node, &(struct sql_node){.kind = TREE_PARENS,
                                                .kinds = TREE_BIT(TREE_PARENS),
                                                .is_open = true,
                                                .span = sql_span_of("()"),
                                                .tail = sql_span_of(")"),
                                                .name = sql_token_at(""),
                                                .qualifier = sql_token_at(""),
                                                .first = inner,
                                                .last = inner});
    sql_node_overwrite(inner, &content);
    return KILN_OK;
}

/* A SOURCE's join and a SELECT's UNION are in its lead, so they belong to its place. */
static kiln_status
node_place(struct sql_tree *tree, struct sql_node *node, const struct sql_node *content)
{
    const struct sql_node place = *node;

    sql_node_overwrite(node, content);
    if (node->kind == TREE_SOURCE)
        node->op = place.op;
    if (node->kind == TREE_SELECT || node->kind == TREE_VALUES) {
        node->op = place.op;
        node->name = place.kind == TREE_PARAMETER ? sql_token_at("") : place.name;
    }
    if (node->kind == TREE_QUERY)
        query_enclose(node, true);
    return operand_enclose(tree, node);
}

/* After FROM, the parser has taken the hole for a subquery. */
static kiln_status
hole_fill(struct sql_tree *tree, struct sql_node *hole, const struct sql_node *content)
{
    (void)sql_node_open(hole->parent);
    if (content->kind == TREE_SOURCE && hole->parent->kind == TREE_SOURCE)
        hole = hole->parent;
    return node_place(tree, hole, content);
}

/* The first @0 takes the children of the edited node, after all copies of them have been made. */
static kiln_status
holes_fill(struct sql_tree *tree, const struct sql_edits *edits, const struct sql_edit *edit,
           struct sql_node *list)
{
    struct sql_node *own = NULL, *copy;
    kiln_status rc = KILN_OK;

    for (const struct sql_node *at = list, *next; at != NULL; at = next) {
        const bool is_hole = at->kind == TREE_PARAMETER && at->name.text[0] == '@';

        next = at->first != NULL ? at->first : sql_node_skip(list, at);
        if (!is_hole)
            continue;
        SQL_REQUIRE(NULL, at->number <= edits->hole_count);
        if (at->number == 0 && own == NULL) {
            own = sql_node_writable(at);
            continue;
        }
        SQL_TRY(sql_node_copy(tree, at->number > 0 ? edits->holes[at->number - 1].node : edit->node,
                              &copy));
        SQL_TRY(hole_fill(tree, sql_node_writable(at), copy));
    }
    if (own != NULL)
        return hole_fill(tree, own, edit->node);
    if (edit->action == REPLACE) /* a later edit below it is noticed */
        for (struct sql_node *child = edit->node->first; child != NULL; child = child->next)
            child->parent = NULL;
out:
    return rc;
}

static kiln_status
template_apply(struct sql_tree *tree, const struct sql_edits *edits, const struct sql_edit *edit,
               char *text)
{
    const bool is_statement = edit->node->kind == TREE_QUERY && !is_enclosed(edit->node);
    struct sql_node *list;
    kiln_status rc;

    SQL_TRY(sql_template_parse(tree, text, edit->kind, &list));
    SQL_TRY(holes_fill(tree, edits, edit, list));
    struct sql_node *added = edit->action == INSERT ? list->first : list->first->next;

    if (edit->action == REPLACE)
        SQL_TRY(node_place(tree, edit->node, list->first));
    if (edit->action == REPLACE && is_statement)
        query_enclose(edit->node, false);
    if (added != NULL)
        sql_node_link(edit->node, added, list->last);
out:
    return rc;
}

/* ---- applying -------------------------------------------------------------------------------- */

static void
result_name(struct sql_node *result, const char *text)
{
    (void)sql_node_open(result);
    result->tail = sql_span_of(text);
    result->name = sql_token_after(sql_token_at(text));
}

static void
source_rename(struct sql_node *source, const char *text)
{
    (void)sql_node_open(source);
    *(source->first != NULL ? &source->first->lead : &source->tail) = sql_span_of(text);
    source->qualifier = sql_token_at("");
    source->name = sql_token_at(text);
    if (sql_token_after(source->name).text[0] == '.') {
        source->qualifier = source->name;
        source->name = sql_token_after(sql_token_after(source->name));
    }
}

static kiln_status
edit_apply(struct sql_tree *tree, const struct sql_edits *edits, struct sql_edit *edit)
{
    struct sql_node *node = edit->node;
    char *text = edit->text;

    edit->text = NULL;
    if (sql_tree_keep_text(tree, text) != KILN_OK)
        return KILN_NOMEM;
    SQL_REQUIRE(NULL, node->parent != NULL && sql_node_open(node->parent) == tree->root);
    switch (edit->action) {
    case REPLACE:
    case INSERT: return template_apply(tree, edits, edit, text);
    case REMOVE: sql_node_unlink(node); break;
    case ALIAS: result_name(node, text); break;
    case RENAME: source_rename(node, text); break;
    case JOIN:
        node->lead = sql_span_of(text);
        node->op = sql_token_is(sql_token_at(text), "LEFT") ? TREE_LEFT : 0;
        break;
    case VERB:
        node->lead = sql_span_of(text);
        node->parent->kind = (uint8_t)edit->kind;
        break;
    }
    return KILN_OK;
}

/* Would this alias give another meaning to a name, or to a text in double quotes? */
static bool
alias_captures(const struct sql_node *query, const char *alias)
{
    SQL_EACH_NODE (at, query, TREE_BIT(TREE_COLUMN))
        if (at->qualifier.size == 0 && at->name.kind == SQL_QUOTED &&
            sql_token_names(at->name, alias))
            return true;
    return false;
}

/*
 * Rule 3.  A column is named without its qualifier.  That alias could hide another column from an
 * ORDER BY, so it is given only where an outer query sees it, and in a compound query.
 */
static kiln_status
name_keep(struct sql_tree *tree, const struct sql_edits *edits, struct sql_node *result)
{
    const struct sql_node *value = result->first, *core = sql_node_uncollated(value);
    const struct sql_node *select = result->parent->parent;
    const struct sql_node *query = select->kind == TREE_SELECT ? select->parent : NULL;
    const bool is_read =
        query != NULL && (query->parent->kind == TREE_SOURCE || query->parent->kind == TREE_COMMON);
    char *text;

    if (result->name.size > 0 || value->kind == TREE_STAR || !tree->is_whole)
        return KILN_OK;
    if (edits->names_columns && core->kind == TREE_COLUMN)
        return KILN_OK;
    if ((is_read ? core : sql_node_bare(value))->kind != TREE_COLUMN) {
        char *name = sqlite3_mprintf("%.*s", SQL_SPAN(value->span));
        if (name == NULL)
            return KILN_NOMEM;
        const bool captures = !is_read && query != NULL && alias_captures(query, name);

        text = sqlite3_mprintf("AS \"%w\"", name);
        sqlite3_free(name);
        if (captures) {
            sqlite3_free(text);
            return KILN_OK;
        }
    } else if (is_read || (query != NULL && sql_query_select(query) == NULL)) {
        text = sqlite3_mprintf("AS %.*s", (int)core->name.size, core->name.text);
    } else {
        return KILN_OK;
    }
    if (text == NULL || sql_tree_keep_text(tree, text) != KILN_OK)
        return KILN_NOMEM;
    result_name(result, text);
    return KILN_OK;
}

static kiln_status
edits_run(struct sql_tree *tree, struct sql_edits *edits)
{
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < edits->hole_count; i++) {
        struct sql_tree *other = edits->holes[i].tree;

        edits->holes[i].tree = NULL;
        if (other != NULL)
            SQL_TRY(sql_tree_keep_tree(tree, other));
    }
    for (uint32_t i = 0; i < edits->count; i++)
        for (struct sql_node *up = edits->items[i].node->parent; up != NULL; up = up->parent)
            if (up->kind == TREE_RESULT)
                SQL_TRY(name_keep(tree, edits, up));
    for (uint32_t i = 0; i < edits->count; i++)
        SQL_TRY(edit_apply(tree, edits, &edits->items[i]));
    tree->is_edited = true;
    rc = sql_tree_recount(tree);
out:
    return rc;
}

/* Makes the edits concern a copy of `top`. */
static kiln_status
edits_move(struct sql_edits *edits, const struct sql_node *top, struct sql_tree **copy_out)
{
    const kiln_status rc = sql_tree_copy(top, copy_out);

    for (uint32_t i = 0; i < edits->count && rc == KILN_OK; i++)
        edits->items[i].node = edits->items[i].node->twin;
    for (uint32_t i = 0; i < edits->hole_count && rc == KILN_OK; i++)
        if (edits->holes[i].tree == NULL)
            edits->holes[i].node = edits->holes[i].node->twin;
    return rc;
}

/* Rule 4.  A tree from the parser is always copied, so its spans stay those of its text. */
static kiln_status
tree_own(struct sql_edits *edits, struct sql_tree **tree_inout)
{
    struct sql_tree *tree = *tree_inout, *copy;

    if (tree->references == 1 && tree->root->is_open)
        return KILN_OK;
    const kiln_status rc = edits_move(edits, tree->root, &copy);

    if (rc != KILN_OK) {
        sql_tree_release(copy);
        return rc;
    }
    copy->text = tree->text;
    copy->head = tree->head;
    copy->is_whole = tree->is_whole;
    copy->stray = tree->stray;
    copy->parameter_count = tree->parameter_count;
    if (!copy->root->is_open)
        copy->root->span = sql_span_of(tree->text); /* with its comments */
    *tree_inout = copy;
    return sql_tree_keep_tree(copy, tree);
}

static kiln_status
status_report(kiln_sql *sql, kiln_status status)
{
    if (status != KILN_TOOBIG)
        return sql_tree_status(sql, status);
    return sql_fail(sql, status,
                    "the statement is too large once its comparisons are converted; simplify it, "
                    "or CAST the columns that have had values of several types");
}

kiln_status
sql_edits_apply(kiln_sql *sql, struct sql_edits *edits, struct sql_tree **tree_inout,
                kiln_status rc)
{
    if (rc == KILN_OK && edits->has_failed) {
        rc = sql_no_memory(sql);
    } else if (rc == KILN_OK && edits->count > 0) {
        rc = tree_own(edits, tree_inout);
        rc = status_report(sql, rc == KILN_OK ? edits_run(*tree_inout, edits) : rc);
    }
    sql_edits_free(edits);
    return rc;
}

/* ---- printing -------------------------------------------------------------------------------- */

/*
 * Rule 2.  SQLite gives a "?" or a new name the number after the highest so far.  While parameters
 * come in that order, a name that is not new has its number already.
 */
static void
parameters_number(const struct sql_node *top, bool is_part, struct sql_edits *edits)
{
    bool is_in_order = !is_part;
    uint32_t highest = 0;

    SQL_EACH_NODE (at, top, TREE_BIT(TREE_PARAMETER)) {
        const bool is_anonymous = at->name.size == 1;
        const bool is_numbered = at->name.text[0] == '?' && !is_anonymous;
        const bool is_next = !is_part && at->number == highest + 1;
        const bool is_repeated = at->number == 0 || (!is_anonymous && at->number <= highest);
        const bool is_known = is_in_order && is_repeated; /* SQLite has met this name */
        const bool stays = is_numbered || is_next || is_known;

        if (!stays)
            sql_edit_replace(edits, at, sqlite3_mprintf("?%u", at->number));
        if (!stays || (is_numbered && at->number > highest))
            is_in_order = false;
        highest = at->number > highest ? at->number : highest;
    }
}

#ifdef __SANITIZE_ADDRESS__
enum { CHECKS_TEXTS = 1 };
#else
enum { CHECKS_TEXTS = 0 };
#endif

/* The parser drops some rows of constants, and the parentheses of `x IN ((SELECT ...))`. */
static const struct sql_node *
significant_next(const struct sql_node *root, const struct sql_node *at)
{
    const uint64_t constants = (TREE_BIT(TREE_PARAMETER) - 1) | TREE_BIT(TREE_PREFIX);

    return sql_node_find(root, at, ~(constants | TREE_BIT(TREE_PARENS) | TREE_BIT(TREE_ROW)));
}

bool
sql_tree_is_its_text(const struct sql_tree *tree)
{
    const struct sql_node *a = NULL, *b = NULL;
    struct sql_tree *parsed;

    if (!tree->is_whole || sql_tree_parse(sql_span_of(tree->text), &parsed) != KILN_OK)
        return true;
    bool is_alike = parsed->is_whole && parsed->joins == tree->joins;

    while (is_alike && (a = significant_next(tree->root, a)) != NULL) {
        b = significant_next(parsed->root, b);
        is_alike = b != NULL && a->kind == b->kind;
        is_alike = is_alike && (a->count == b->count || a->kind == TREE_VALUES);
        is_alike = is_alike && a->op == b->op && a->number == b->number;
    }
    sql_tree_release(parsed);
    return is_alike;
}

kiln_status
sql_tree_print(kiln_sql *sql, struct sql_tree **tree_inout)
{
    struct sql_edits edits = {0};
    kiln_status rc;

    if (!(*tree_inout)->is_edited)
        return KILN_OK;
    parameters_number((*tree_inout)->root, false, &edits);
    SQL_TRY(sql_edits_apply(sql, &edits, tree_inout, KILN_OK));
    char *text = sql_node_print((*tree_inout)->root);

    if (sql_tree_keep_text(*tree_inout, text) != KILN_OK)
        return sql_no_memory(sql);
    (*tree_inout)->text = text;
    (*tree_inout)->is_edited = false;
    SQL_ASSERT(!CHECKS_TEXTS || sql_tree_is_its_text(*tree_inout));
out:
    return rc;
}

kiln_status
sql_edits_print(kiln_sql *sql, struct sql_edits *edits, const struct sql_node *top, kiln_status rc,
                char **text_out)
{
    struct sql_tree *copy = NULL;

    *text_out = NULL;
    if (rc == KILN_OK)
        rc = status_report(sql, edits_move(edits, top, &copy));
    SQL_TRY(sql_edits_apply(sql, edits, &copy, rc));
    parameters_number(copy->root, true, edits);
    SQL_TRY(sql_edits_apply(sql, edits, &copy, KILN_OK));
    if ((*text_out = sql_node_print(copy->root)) == NULL)
        rc = sql_no_memory(sql);
out:
    sql_tree_release(copy);
    return rc;
}
