/* SPDX-License-Identifier: Apache-2.0 */
/* sql/read/sql_index_use.c -- see sql/read/sql_index_use.h. */
#include "sql/read/sql_index_use.h"

#include <stdlib.h>

#define HINT_PREFIX "kiln$key_"

enum { HINT_EQ, HINT_LT, HINT_LE, HINT_GT, HINT_GE, HINT_IS, HINT_OPS };
enum {
    KEYS_MAX = (SQL_HINT_CONVERTS - SQLITE_INDEX_CONSTRAINT_FUNCTION) / HINT_OPS
}; /* of a table */
enum { LIST_MAX = 500, HINT_NAME_BYTES = 32 };
/* Hints deepen an expression.  A statement can drop them if SQLite refuses that, but a view cannot. */
enum { VIEW_HINTS_MAX = 64 };

/* ---- templates ------------------------------------------------------------------------------- */

struct template
{
    uint64_t hash;                /* 0: the expression cannot have a hint */
    const struct sql_node *first; /* its first column */
    bool has_others;              /* it names further columns */
};

/* FNV-1a.  Only a text keeps its case, and a name loses its quotes. */
static uint64_t
token_hash(uint64_t hash, struct sql_token token)
{
    char name[SQL_NAME_BYTES];
    bool folds = token.text[0] != '\'' && token.kind != SQL_OTHER && sql_token_name(token, name);
    const char *text = folds ? name : token.text;

    for (size_t i = 0, size = folds ? strlen(name) : token.size; i <= size; i++) {
        uint8_t byte = i < size ? (uint8_t)text[i] : 0;
        hash = (hash ^ (folds && byte >= 'A' && byte <= 'Z' ? byte | 0x20 : byte)) * 0x100000001b3u;
    }
    return hash;
}

static bool
columns_match(const struct sql_node *a, const struct sql_node *b)
{
    return sql_tokens_name_alike(a->name, b->name) &&
           (a->qualifier.size + b->qualifier.size == 0 ||
            sql_tokens_name_alike(a->qualifier, b->qualifier));
}

/* SQLite takes the collation of its operand. */
static bool
is_plus(const struct sql_node *value)
{
    return value->kind == TREE_PREFIX && value->name.text[0] == '+';
}

/* A key has no affinity or collation, so the expression must not have one either. */
static struct template template_of(const struct sql_node *value)
{
    struct template found = {.hash = 0xcbf29ce484222325u};

    value = sql_node_bare(value);
    if (value->count == 0 || is_plus(value) || value->kind == TREE_CAST)
        return (struct template){0};
    if (sql_node_has(value, TREE_COLLATE) || sql_node_has(value, TREE_QUERY))
        return (struct template){0};
    SQL_EACH_NODE (at, value, ~TREE_BIT(TREE_PARENS)) {
        const uint64_t form = (uint64_t)at->count << 24 | (uint64_t)at->negated << 16 |
                              (uint64_t)at->op << 8 | at->kind;

        found.hash = (found.hash ^ form) * 0x100000001b3u;
        if (at->kind == TREE_COLUMN && found.first == NULL)
            found.first = at;
        if (at->kind == TREE_COLUMN && columns_match(at, found.first))
            continue;
        found.has_others |= at->kind == TREE_COLUMN;
        found.hash = token_hash(found.hash, at->name);
        if (at->kind != TREE_CAST)
            continue;
        const struct sql_span tail = sql_node_tail(at);

        for (struct sql_token type = sql_token_at(tail.text); type.text < tail.end;
             type = sql_token_after(type))
            found.hash = token_hash(found.hash, type);
    }
    return found.first != NULL ? found : (struct template){0};
}

static bool
is_key(const struct sql_column *column)
{
    if (column->is_unfilled)
        return false;
    return column->hidden && column->expression != NULL && column->collation == NULL;
}

/* The hash of a column's template; 0 if it is no key, or can have no hint. */
static uint64_t
key_hash(struct sql_column *column)
{
    struct sql_tree *tree;

    if (!is_key(column) || column->key.is_known)
        return column->key.hash;
    column->key.is_known =
        sql_tree_parse_value(sql_span_of(column->expression), &tree) != KILN_NOMEM;
    const struct template found =
        tree != NULL && tree->is_whole ? template_of(tree->root->first) : (struct template){0};

    column->key.hash = found.hash;
    if (found.hash != 0) {
        column->key.first = found.first->name;
        column->key.first.text = column->expression + (found.first->name.text - tree->text);
    }
    sql_tree_release(tree);
    return column->key.hash;
}

/* The column of the key with this template and first column; -1: there is none. */
static int
key_find(const struct sql_table *table, uint64_t hash, const struct sql_column *first)
{
    for (uint32_t i = 0; i < table->column_count && hash != 0; i++)
        if (key_hash(&table->columns[i]) == hash &&
            sql_token_names(table->columns[i].key.first, first->name))
            return (int)i;
    return -1;
}

static bool
template_is_known(const kiln_sql *sql, uint64_t hash)
{
    for (uint32_t i = 0; i < sql->template_count; i++)
        if (sql->templates[i] == hash)
            return true;
    return false;
}

void
sql_templates_note(const struct sql_table *table)
{
    kiln_sql *sql = table->sql;

    for (uint32_t i = 0; i < table->column_count && sql->owns_sqlite; i++) {
        uint64_t hash = key_hash(&table->columns[i]);
        sql->keyed_plans += hash != 0;
        if (hash != 0 && !template_is_known(sql, hash) && sql->template_count < SQL_TEMPLATES_MAX)
            sql->templates[sql->template_count++] = hash;
    }
}

/* ---- hints as functions and constraints ------------------------------------------------------ */

static void
hint_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    (void)argc;
    (void)argv;
    sqlite3_result_int(context, 1);
}

static const char *
hint_name(uint64_t hash, int op, char name_out[HINT_NAME_BYTES])
{
    return sqlite3_snprintf(HINT_NAME_BYTES, name_out, HINT_PREFIX "%016llx_%d",
                            (unsigned long long)hash, op);
}

static kiln_status
hints_register(kiln_sql *sql)
{
    const int flags = SQLITE_UTF8 | SQLITE_DETERMINISTIC | SQLITE_INNOCUOUS;
    char name[HINT_NAME_BYTES];

    for (; sql->hint_count < sql->template_count * HINT_OPS; sql->hint_count++) {
        hint_name(sql->templates[sql->hint_count / HINT_OPS], (int)(sql->hint_count % HINT_OPS),
                  name);
        if (sqlite3_create_function(sql->sqlite, name, 2, flags, NULL, hint_function, NULL, NULL) !=
            SQLITE_OK)
            return sql_no_memory(sql);
    }
    return KILN_OK;
}

/* The constraint's code has the operator, and the number of a key that has the template. */
int
sql_hint_find(const struct sql_table *table, const char *name,
              void (**function_out)(sqlite3_context *, int, sqlite3_value **))
{
    char *end;

    if (table == NULL || strncmp(name, HINT_PREFIX, strlen(HINT_PREFIX)) != 0)
        return 0;
    uint64_t hash = strtoull(name + strlen(HINT_PREFIX), &end, 16);
    if (end[0] != '_' || end[1] < '0' || end[1] >= '0' + HINT_OPS)
        return 0;
    *function_out = hint_function;
    for (int i = 0, number = 0; i < (int)table->column_count && number < KEYS_MAX; i++) {
        if (hash != 0 && key_hash(&table->columns[i]) == hash)
            return SQLITE_INDEX_CONSTRAINT_FUNCTION + number * HINT_OPS + end[1] - '0';
        number += is_key(&table->columns[i]);
    }
    return 0;
}

bool
sql_hint_resolve(const struct sql_table *table, struct sqlite3_index_constraint *constraint)
{
    static const uint8_t ops[HINT_OPS] = {SQLITE_INDEX_CONSTRAINT_EQ, SQLITE_INDEX_CONSTRAINT_LT,
                                          SQLITE_INDEX_CONSTRAINT_LE, SQLITE_INDEX_CONSTRAINT_GT,
                                          SQLITE_INDEX_CONSTRAINT_GE, SQLITE_INDEX_CONSTRAINT_IS};
    const int code = constraint->op - SQLITE_INDEX_CONSTRAINT_FUNCTION;
    struct sql_column *like = table->columns;

    if (code < 0 || constraint->iColumn < 0)
        return false;
    for (int left = code / HINT_OPS; !is_key(like) || left-- > 0; like++)
        if (SQL_CHECK(NULL, like + 1 < table->columns + table->column_count) != KILN_OK)
            return false;
    int key = key_find(table, key_hash(like), &table->columns[constraint->iColumn]);
    if (key >= 0) {
        constraint->iColumn = key;
        constraint->op = ops[code % HINT_OPS];
    }
    return key >= 0;
}

/* ---- what may have a hint -------------------------------------------------------------------- */

struct hinter {
    kiln_sql *sql;
    struct sql_tracer *tracer;
    struct sql_edits edits;
    bool is_view;
    uint32_t hint_count;
};

/* Built-in functions that return a text, a blob or null, and null for a null. */
static const char *const text_functions[] = {"lower",    "upper",     "trim", "ltrim",
                                             "rtrim",    "substr",    "date", "datetime",
                                             "strftime", "substring", NULL};

static bool
is_text_call(const struct sql_node *value)
{
    return sql_node_calls(sql_node_bare(value), text_functions);
}

/* Has it only operators, and functions that are known to depend on their arguments alone?  With
 * `strict`, it must also be null if its columns are. */
static bool
is_repeatable(const struct sql_node *value, bool strict)
{
    static const char *const strict_functions[] = {"abs",   "length",       "replace",
                                                   "round", "json_extract", NULL};
    static const char *const others[] = {"coalesce", "ifnull", "hex", "printf", NULL};
    const uint64_t allowed = TREE_BIT(TREE_NUMBER) | TREE_BIT(TREE_STRING) | TREE_BIT(TREE_BLOB) |
                             TREE_BIT(TREE_PARAMETER) | TREE_BIT(TREE_COLUMN) |
                             TREE_BIT(TREE_PARENS) | TREE_BIT(TREE_CALL) | TREE_BIT(TREE_PREFIX) |
                             TREE_BIT(TREE_INFIX) |
                             (strict ? 0 : TREE_BIT(TREE_NULL) | TREE_BIT(TREE_NOW));

    SQL_EACH_NODE (at, value, TREE_BIT(TREE_CALL) | TREE_BIT(TREE_PARAMETER))
        if (at->kind == TREE_PARAMETER
                ? at->number == 0
                : !sql_node_calls(at, text_functions) && !sql_node_calls(at, strict_functions) &&
                      (strict || !sql_node_calls(at, others)))
            return false;
    return (value->kinds & ~allowed) == 0;
}

/* The table that has all columns of the expression; NULL if that is not certain. */
static const struct sql_source *
source_of(const struct hinter *hinter, const struct sql_node *value,
          const struct sql_column **first_out)
{
    const struct sql_source *found = NULL, *source = NULL;

    SQL_EACH_NODE (at, value, TREE_BIT(TREE_COLUMN)) {
        const struct sql_column *own = sql_sources_resolve(&hinter->tracer->sources, at, &source);

        if (own == NULL || (found != NULL && source != found))
            return NULL;
        *first_out = found == NULL ? own : *first_out;
        found = source;
    }
    return found;
}

/* Does the expression compare with this operand as a key does with its value?  A column brings its
 * collation, and a text column converts a number.  kiln's own types convert in other ways. */
static kiln_status
operand_fits(struct hinter *hinter, const struct sql_node *expression,
             const struct sql_node *operand, bool *fits_out)
{
    struct sql_origin origin;
    kiln_status rc;

    operand = sql_node_bare(operand);
    *fits_out = !is_plus(operand) && is_repeatable(operand, false);
    if (!*fits_out)
        return KILN_OK;
    SQL_TRY(sql_origin_find(hinter->tracer, expression, &origin));
    *fits_out = sql_conversion_of(origin.column) == SQL_CONVERTS_NOTHING;
    SQL_TRY(sql_origin_find(hinter->tracer, operand, &origin));
    *fits_out &= sql_conversion_of(origin.column) == SQL_CONVERTS_NOTHING;
    if (operand->kind == TREE_COLUMN)
        *fits_out &= origin.column != NULL && origin.direct && !origin.collated && !origin.mixed &&
                     origin.column->collation == NULL &&
                     (!sql_column_is_textual(origin.column) || is_text_call(expression));
out:
    return rc;
}

/* Some versions of SQLite offer a hint in the ON of a LEFT JOIN to the outer table too. */
static bool
place_fits(const struct hinter *hinter, const struct sql_node *comparison,
           const struct sql_node *expression, const struct template *template)
{
    const struct sql_sources *sources = &hinter->tracer->sources;
    const struct sql_node *clause = sql_node_clause(comparison);
    const struct sql_token qualifier = template->first->qualifier;
    const struct sql_column *first;

    if (clause == NULL || clause->kind == TREE_WHERE || (sources->tree->joins & TREE_LEFT) == 0)
        return clause != NULL;
    for (const struct sql_source *at = sources->items; at != SQL_ITEMS_END(sources); at++)
        if (at->node->next == clause && at->scope != NULL)
            return qualifier.size > 0 ? sql_source_is_named(at, qualifier)
                                      : source_of(hinter, expression, &first) == at;
    return false;
}

/* ---- writing hints --------------------------------------------------------------------------- */

static void
hint_write(struct hinter *hinter, const struct template *template, int op,
           const struct sql_node *operand, sqlite3_str *text)
{
    char name[HINT_NAME_BYTES];

    sqlite3_str_appendf(text, "%s(%.*s, @%u)", hint_name(template->hash, op, name),
                        SQL_SPAN(template->first->span), sql_hole(&hinter->edits, operand));
}

/* What a comparison says about its first operand and another one, or with `mirrored` about its
 * second and the first.  -1: it has no hint. */
static int
op_of(const struct sql_node *comparison, const struct sql_node *other, bool mirrored)
{
    if (comparison->kind == TREE_BETWEEN)
        return other == comparison->last ? HINT_LE : HINT_GE;
    switch (comparison->kind == TREE_IN ? SQLITE_INDEX_CONSTRAINT_EQ : comparison->op) {
    case SQLITE_INDEX_CONSTRAINT_EQ: return HINT_EQ;
    case SQLITE_INDEX_CONSTRAINT_IS: return HINT_IS;
    case SQLITE_INDEX_CONSTRAINT_LT: return mirrored ? HINT_GT : HINT_LT;
    case SQLITE_INDEX_CONSTRAINT_LE: return mirrored ? HINT_GE : HINT_LE;
    case SQLITE_INDEX_CONSTRAINT_GT: return mirrored ? HINT_LT : HINT_GT;
    case SQLITE_INDEX_CONSTRAINT_GE: return mirrored ? HINT_LE : HINT_GE;
    default: return -1;
    }
}

/* `expression` is the first operand, or the second of a COMPARE. */
static kiln_status
comparison_hint(struct hinter *hinter, const struct sql_node *comparison,
                const struct sql_node *expression)
{
    const struct template template = template_of(expression);
    const bool mirrored = expression != comparison->first, is_list = comparison->kind == TREE_IN;
    const uint32_t count = is_list ? comparison->last->count : comparison->count - 1;
    const struct sql_node *first = mirrored  ? comparison->first
                                   : is_list ? comparison->last->first
                                             : expression->next;
    const struct sql_node *end = mirrored ? expression : NULL;
    const struct sql_column *column;
    bool fits = template.first != NULL && template_is_known(hinter->sql, template.hash) &&
                count > 0 && count < LIST_MAX &&
                (!hinter->is_view || hinter->hint_count + count <= VIEW_HINTS_MAX) &&
                op_of(comparison, first, mirrored) >= 0 &&
                place_fits(hinter, comparison, expression, &template) &&
                (!template.has_others || source_of(hinter, expression, &column) != NULL);
    kiln_status rc = KILN_OK;

    for (const struct sql_node *at = first; fits && at != end; at = at->next)
        SQL_TRY(operand_fits(hinter, expression, at, &fits));
    if (!fits)
        goto out;
    const char *joiner = is_list ? " OR " : " AND ";
    sqlite3_str *text = sqlite3_str_new(NULL);

    hinter->hint_count += count;
    for (const struct sql_node *at = first; at != end; at = at->next) {
        sqlite3_str_appendall(text, at == first ? "@0 AND (" : joiner);
        hint_write(hinter, &template, op_of(comparison, at, mirrored), at, text);
    }
    sqlite3_str_appendall(text, ")");
    sql_edit_replace(&hinter->edits, comparison, sqlite3_str_finish(text));
out:
    return rc;
}

/* ---- keys in place of their expressions ------------------------------------------------------ */

/* Does the table's name lead to its hidden columns, and to no other source? */
static bool
is_plainly_named(const struct sql_sources *sources, const struct sql_source *source)
{
    const struct sql_token name = sql_source_name(source->node);

    for (const struct sql_source *at = sources->items; at != SQL_ITEMS_END(sources); at++)
        if (at != source && at->scope == source->scope && sql_source_is_named(at, name))
            return false;
    return source->node->parent->parent->kind != TREE_SOURCE; /* no parentheses enclose it */
}

/* A key is null where its table has no row, and so must be the expression, unless `has_row`. */
static void
key_replace(struct hinter *hinter, const struct sql_node *value, bool has_row, const char *suffix)
{
    const struct sql_column *first = NULL;
    const struct sql_source *source =
        is_repeatable(value, !has_row) ? source_of(hinter, value, &first) : NULL;
    const int key = source != NULL ? key_find(source->table, template_of(value).hash, first) : -1;

    if (key < 0 || sql_node_has(source->node, TREE_INDEXED))
        return;
    if (!is_plainly_named(&hinter->tracer->sources, source))
        return;
    const struct sql_token table = sql_source_name(source->node);
    sql_edit_replace(&hinter->edits, value,
                     sqlite3_mprintf("%.*s.\"%w\"%s", (int)table.size, table.text,
                                     source->table->columns[key].name, suffix));
}

/* Does the alias occur only in this result?  Elsewhere it would bring the key's collation. */
static bool
alias_is_unused(const struct sql_node *root, const struct sql_node *result)
{
    SQL_EACH_NODE (at, root, UINT64_MAX)
        if (sql_tokens_name_alike(at->name, result->name) && !sql_node_is_within(at, result))
            return false;
    return true;
}

/* A key has the affinity BLOB, which differs from none only for a number.  With the COLLATE it has
 * no declared type.  In a compound query, that collation would decide which rows are equal. */
static void
results_replace(struct hinter *hinter, const struct sql_node *query)
{
    const struct sql_node *select = query != NULL ? sql_query_select(query) : NULL;

    if (select == NULL)
        return;
    SQL_EACH_CHILD (result, select->first) {
        const struct template template = template_of(result->first);

        if (result->name.size > 0 && template.hash != 0 && is_text_call(result->first) &&
            (sql_tokens_name_alike(result->name, template.first->name) ||
             alias_is_unused(query, result)))
            key_replace(hinter, result->first, false, " COLLATE BINARY");
    }
}

/* After grouping, no index has the order. */
static void
order_replace(struct hinter *hinter, const struct sql_node *query)
{
    const struct sql_node *select = query != NULL ? sql_query_select(query) : NULL;
    const struct sql_node *order = sql_node_child(query, TREE_ORDER);

    if (select == NULL || order == NULL || select->is_distinct ||
        sql_node_child(select, TREE_GROUP) != NULL)
        return;
    SQL_EACH_CHILD (key, order)
        key_replace(hinter, key->first, (hinter->tracer->sources.tree->joins & TREE_LEFT) == 0, "");
}

/* ---- correcting a tree ----------------------------------------------------------------------- */

/* `replace` may be NULL. */
static kiln_status
hinter_run(struct sql_tracer *tracer,
           void (*replace)(struct hinter *hinter, const struct sql_node *query))
{
    kiln_sql *sql = tracer->sources.sql;
    const struct sql_tree *tree = tracer->sources.tree;
    const struct sql_node *statement = tree->root->first;
    struct hinter hinter = {.sql = sql, .tracer = tracer, .is_view = sql_tree_defines(tree)};
    kiln_status rc;

    if (sql->template_count == 0)
        return KILN_OK;
    SQL_TRY(hints_register(sql));
    SQL_TRY(sql_read(sql));
    if (!tree->is_whole || statement == NULL || (tree->joins & TREE_RIGHT) != 0)
        goto out;
    SQL_EACH_INNER_FIRST (at, statement,
                          TREE_BIT(TREE_COMPARE) | TREE_BIT(TREE_BETWEEN) | TREE_BIT(TREE_IN)) {
        if (!at->negated && (at->kind != TREE_IN || at->last->kind == TREE_ROW))
            SQL_TRY(comparison_hint(&hinter, at, at->first));
        if (at->kind == TREE_COMPARE)
            SQL_TRY(comparison_hint(&hinter, at, at->last));
    }
    if (replace != NULL)
        replace(&hinter,
                sql_node_child(statement->kind == TREE_OTHER ? statement : tree->root, TREE_QUERY));
out:
    return sql_tracer_edit(tracer, &hinter.edits, rc);
}

kiln_status
sql_hints_add(struct sql_tracer *tracer, bool sorts)
{
    return hinter_run(tracer, sorts && tracer->sources.sql->remote == NULL ? order_replace : NULL);
}

kiln_status
sql_index_view_correct(struct sql_tracer *tracer)
{
    const struct sql_sources *sources = &tracer->sources;
    kiln_status rc;

    if (!sources->sql->owns_sqlite || sources->sql->db == NULL)
        return KILN_OK;
    for (const struct sql_source *at = sources->items; at != SQL_ITEMS_END(sources); at++) {
        if (at->table == NULL)
            continue;
        SQL_TRY(sql_table_load(at->table));
        sql_templates_note(at->table);
    }
    rc = hinter_run(tracer, results_replace);
out:
    return rc;
}
