/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_places.c -- finds the parts of a text that a binding needs (kiln_sql_frontend.h). */
#include "internal/kiln_sql_frontend.h"
#include "sql/sql_switches.h"
#include "sql/syntax/sql_parameters.h"
#include "sql/syntax/sql_tree.h"

struct places {
    const char *text; /* that the offsets count from */
    kiln_sql_place *items;
    size_t count, capacity;
};

static void
place_add(struct places *places, struct sql_span span, size_t number)
{
    if (places->count < places->capacity)
        places->items[places->count] = (kiln_sql_place){.start = (size_t)(span.text - places->text),
                                                        .end = (size_t)(span.end - places->text),
                                                        .number = number};
    places->count++;
}

static struct sql_span
span_of_token(struct sql_token token)
{
    return (struct sql_span){token.text, token.text + token.size};
}

/* ---- parts that the tokens show -------------------------------------------------------------- */

static void
parameter_add(void *places, struct sql_token name, size_t number)
{
    place_add(places, span_of_token(name), number);
}

/* After these tokens, % cannot be an operator. */
static bool
precedes_value(struct sql_token token)
{
    static const char *const words[] = {"AND",   "BETWEEN", "IN",     "IS", "LIKE",
                                        "LIMIT", "OR",      "SELECT", NULL};

    return token.kind == SQL_OTHER ? strchr("=<>(,", token.text[0]) != NULL
                                   : sql_token_among(token, words);
}

static void
formats_add(struct places *places)
{
    if (strstr(places->text, "%s") == NULL)
        return;
    for (struct sql_token at = sql_token_at(places->text); at.kind != SQL_END;) {
        const struct sql_token next = sql_token_after(at);

        if (strncmp(next.text, "%s", 2) == 0 && precedes_value(at))
            place_add(places, (struct sql_span){next.text, next.text + 2}, 0);
        at = next;
    }
}

static void
setting_add(struct places *places)
{
    struct sql_setting setting;

    if (!sql_setting_read(places->text, &setting))
        return;
    const struct sql_token token = sql_head_of(places->text).name;
    const struct sql_span name = span_of_token(token);
    const bool is_quoted = token.kind == SQL_QUOTED;

    place_add(places, (struct sql_span){name.text + is_quoted, name.end - is_quoted}, 0);
}

/* ---- parts that the tree shows --------------------------------------------------------------- */

static bool
has_prefix(struct sql_token token, const char *prefix)
{
    char name[SQL_NAME_BYTES];

    return sql_token_name(token, name) && sqlite3_strnicmp(name, prefix, (int)strlen(prefix)) == 0;
}

static bool
has_rows(const struct sql_node *source)
{
    if (source->name.size == 0 || has_prefix(source->name, "sqlite_"))
        return false;
    return !has_prefix(source->name, "pragma_") || sql_node_child(source, TREE_ROW) == NULL;
}

/* A parameter may be 'now', and a call without a time takes the present one. */
static bool
may_be_now(const struct sql_node *node)
{
    static const char *const functions[] = {"time",      "datetime",  "strftime",
                                            "julianday", "unixepoch", NULL};

    if (node->kind == TREE_STRING)
        return sql_token_names(node->name, "now");
    if (node->kind == TREE_NOW)
        return !sql_token_is(node->name, "CURRENT_DATE");
    if (!sql_node_calls(node, functions))
        return false;
    SQL_EACH_CHILD (argument, node)
        if (argument->kind != TREE_PARAMETER)
            return false;
    return true;
}

/* A value in these clauses only selects or orders rows. */
static bool
is_returned(const struct sql_node *value)
{
    const uint64_t clauses = TREE_BIT(TREE_WHERE) | TREE_BIT(TREE_HAVING) | TREE_BIT(TREE_ORDER);

    while (value != NULL && (TREE_BIT(value->kind) & clauses) == 0)
        value = value->parent;
    return value == NULL;
}

static bool
varies(const struct sql_node *value)
{
    return sql_node_calls_random(value) || (may_be_now(value) && is_returned(value));
}

static void
returning_add(struct places *places, const struct sql_node *statement)
{
    const struct sql_node *results = sql_node_child(statement, TREE_RESULTS);
    const struct sql_node *table = sql_node_child(statement, TREE_SOURCE);

    if (results == NULL || table == NULL)
        return;
    const struct sql_span name = {table->span.text, table->name.text + table->name.size};

    place_add(places, results->span, 0);
    place_add(places, name, 0);
}

static void
nodes_add(struct places *places, const struct sql_node *root, kiln_sql_part part)
{
    const uint64_t values = TREE_BIT(TREE_CALL) | TREE_BIT(TREE_STRING) | TREE_BIT(TREE_NOW);

    if (part == KILN_PART_RETURNING) {
        returning_add(places, root->first);
    } else if (part == KILN_PART_TABLES) {
        SQL_EACH_NODE (source, root, TREE_BIT(TREE_SOURCE))
            if (has_rows(source))
                place_add(places, source->span, 0);
    } else {
        SQL_EACH_NODE (value, root, values)
            if (varies(value))
                place_add(places, value->span, 0);
    }
}

static kiln_status
tree_search(struct places *places, kiln_sql_part part)
{
    struct sql_tree *tree = NULL;
    const kiln_status rc = sql_tree_parse(sql_span_of(places->text), &tree);

    if (rc == KILN_OK && tree->is_whole) {
        places->text = tree->text;
        nodes_add(places, tree->root, part);
    } else if (part != KILN_PART_RETURNING) {
        place_add(places, sql_span_of(places->text), 0);
    }
    sql_tree_release(tree);
    return rc == KILN_NOMEM ? rc : KILN_OK;
}

int64_t
kiln_sql_find(const char *text, kiln_sql_part part, kiln_sql_place *places_out, size_t capacity)
{
    struct places places = {.text = text, .items = places_out, .capacity = capacity};
    kiln_status rc = KILN_OK;

    switch (part) {
    case KILN_PART_PARAMETERS: rc = sql_parameters_each(text, parameter_add, &places); break;
    case KILN_PART_FORMATS: formats_add(&places); break;
    case KILN_PART_SETTING: setting_add(&places); break;
    case KILN_PART_RETURNING:
    case KILN_PART_TABLES:
    case KILN_PART_VARYING: rc = tree_search(&places, part); break;
    }
    return rc == KILN_OK ? (int64_t)places.count : -1;
}
