/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/rewrite/sql_compare.c -- makes a comparison convert a value as storing it would.
 *
 * A column of one of kiln's own types stores another value than it is given: 1 for 'true', UTC for
 * a time with a zone, and JSON without its spaces.  SQLite does not know that, so each
 * comparison whose operand has such an origin (sql_origin.h) is corrected:
 *
 *     keep <> 'true'              keep <> 1
 *     tags = ?                    tags = kiln$stored(?, ...)
 *     keep IN (SELECT a FROM t)   keep IN (WITH kiln$in(c0) AS (SELECT a FROM t)
 *                                          SELECT kiln$stored(c0, ...) FROM kiln$in)
 *     ? < max(at)                 ? < max(at) COLLATE kiln_time
 *     ORDER BY max(at)            ORDER BY max(at) COLLATE kiln_time
 *     keep ... EXCEPT SELECT a    keep ... EXCEPT SELECT kiln$stored(a, ...)
 *
 * If a converted operand would also be compared with other values, as in `? IN (keep, name)`, it is
 * only *checked*: the statement fails if the conversion would change it.
 *
 * A program's own connection compiles its statements without kiln.  Only its copies of the stored
 * views are corrected, so that they keep their meaning.
 */
#include "sql/resolve/sql_using.h"
#include "sql/resolve/sql_widened.h"
#include "sql/rewrite/sql_rewrite.h"
#include "sql/sql_assert.h"

struct corrector {
    kiln_sql *sql;
    struct sql_tracer *tracer;
    struct sql_edits edits;
};

/* A COMPARE, BETWEEN, IN, CASE or nullif.  All but the first use their left operand again. */
struct comparison {
    const struct sql_node *node;
    bool finds; /* it is true for equal operands alone, or it is IS NOT */
};

/* One side of a comparison: a value, a row value, or the rows of a query. */
struct side {
    const struct sql_node *node;
    const struct sql_node *next; /* the next part; NULL after the last */
    struct sql_origins origins;  /* of a query */
    sqlite3_str *results;        /* of the query that converts a query; NULL: it is none */
    bool changes;                /* that query is needed */
};

/* One value of a side. */
struct part {
    struct side *side;
    const struct sql_node *node; /* NULL in a query */
    struct sql_origin origin;
    const char *collation; /* that a conversion must keep; may be NULL */
    const char *before;    /* in a query, the texts around its name */
    char *after;
};

/* ---- one pair of values ---------------------------------------------------------------------- */

static kiln_status
part_enclose(struct corrector *corrector, struct part *part, const char *before, char *after)
{
    if (after == NULL)
        return sql_no_memory(corrector->sql);
    if (part->node != NULL) {
        sql_edit_replace(&corrector->edits, part->node, sqlite3_mprintf("%s@0%z", before, after));
        return KILN_OK;
    }
    SQL_REQUIRE(corrector->sql, part->after == NULL);
    part->before = before;
    part->after = after;
    part->side->changes = true;
    return KILN_OK;
}

static kiln_status
part_collate(struct corrector *corrector, struct part *part)
{
    return part_enclose(corrector, part, "", sqlite3_mprintf(" COLLATE " SQL_TIME_COLLATION));
}

static bool
part_is(const struct part *part, enum sql_kind kind)
{
    return part->node != NULL && part->node->kind == kind;
}

/* Converts a part for the column of `to`.  flags: of sql_stored_arguments. */
static kiln_status
part_convert(struct corrector *corrector, struct part *part, const struct sql_origin *to,
             uint32_t flags)
{
    bool booleans = sql_conversion_of(to->column) == SQL_CONVERTS_BOOLEANS;
    char word[SQL_NAME_BYTES];
    int64_t value;

    if (part->origin.settled || (booleans && part->origin.no_text))
        return KILN_OK;
    if (booleans && corrector->sql->has_plain_parameters && part_is(part, TREE_PARAMETER)) {
        corrector->sql->unconverted_parameters++;
        return KILN_OK;
    }
    if (booleans && part_is(part, TREE_STRING)) {
        bool named = sql_token_name(part->node->name, word);
        bool parsed = named && sql_boolean_parse(word, strlen(word), &value);
        /* The other side is converted too, which makes a number of its '0' or '1'. */
        if (!parsed && !(named && to->mixed && strlen(word) == 1))
            return KILN_OK;
        if (parsed && (flags & SQL_STORED_CHECKS) == 0) {
            sql_edit_replace(&corrector->edits, part->node, sqlite3_mprintf("%d", (int)value));
            return KILN_OK;
        }
    }
    char *after = sql_stored_arguments(to->table, to->column, flags);

    if (after != NULL && part->collation != NULL)
        after = sqlite3_mprintf("%zCOLLATE \"%w\" ", after, part->collation);
    return part_enclose(corrector, part, SQL_STORED_FUNCTION "(", after);
}

static bool
is_instant(const struct part *part)
{
    return sql_conversion_of(part->origin.column) == SQL_CONVERTS_INSTANTS;
}

/* In a program's own connection, no column has the collation of instants.  SQLite also loses the
 * collation of a HIDDEN column. */
static bool
has_collation(const struct corrector *corrector, const struct sql_origin *origin)
{
    if (origin->column != NULL && origin->column->hidden)
        return false;
    return corrector->sql->owns_sqlite || corrector->sql->db == NULL;
}

/* SQLite takes the collation from the left operand, and a function or a subquery drops it. */
static kiln_status
instants_collate(struct corrector *corrector, struct part *left, struct part *right, bool listed)
{
    struct part *part = is_instant(left) ? left : right;

    if (part->origin.collated ||
        (part == left && left->origin.direct && has_collation(corrector, &left->origin)))
        return KILN_OK;
    if (listed || part->side->results != NULL) /* IN looks only at the left operand */
        part = part == right || listed ? left : right;
    if (part->origin.collated)
        return KILN_OK;
    part->origin.collated = true;
    return part_collate(corrector, part);
}

static bool
is_column(const struct part *part)
{
    const struct sql_node *node = part->node;

    while (node != NULL && node->kind == TREE_COLLATE)
        node = node->first;
    return node != NULL && node->kind == TREE_COLUMN && part->origin.column != NULL;
}

/* A call would remove the left column's collation and affinity from its other comparisons.  So a
 * subquery around the right column checks it, which keeps that column's affinity. */
static kiln_status
column_check(struct corrector *corrector, const struct part *left, struct part *right,
             uint32_t flags)
{
    char *arguments =
        sql_stored_arguments(right->origin.table, right->origin.column, flags | SQL_STORED_CHECKS);

    if (arguments == NULL)
        return sql_no_memory(corrector->sql);
    return part_enclose(corrector, right, "(SELECT ",
                        sqlite3_mprintf(" WHERE typeof(" SQL_STORED_FUNCTION "(@%u%z) <> '')",
                                        sql_hole(&corrector->edits, left->node), arguments));
}

/* Is `column IS NULL` an alternative to the comparison? */
static bool
accepts_null(const struct sql_node *comparison, const struct sql_node *column)
{
    const struct sql_node *up = comparison->parent;

    while (up->kind == TREE_PARENS || up->kind == TREE_AND || up->kind == TREE_NOT)
        up = up->parent;
    for (const struct sql_node *at = up->kind == TREE_OR ? up->first : NULL; at != NULL;
         at = at->next) {
        const struct sql_node *test = sql_node_bare(at);

        if (test->kind == TREE_ISNULL && !test->negated && test->first->kind == TREE_COLUMN &&
            sql_tokens_name_alike(test->first->name, column->name) &&
            (test->first->qualifier.size + column->qualifier.size == 0 ||
             sql_tokens_name_alike(test->first->qualifier, column->qualifier)))
            return true;
    }
    return false;
}

/* An empty array is stored as NULL, so `a = '[]'` misses it, unless `OR a IS NULL` goes with it. */
static bool
may_miss_null(const struct comparison *comparison, const struct part *column)
{
    if (!comparison->finds || column->origin.mixed)
        return false;
    return sql_conversion_of(column->origin.column) != SQL_CONVERTS_JSON ||
           comparison->node->kind != TREE_COMPARE || !part_is(column, TREE_COLUMN) ||
           !accepts_null(comparison->node, column->node);
}

/* `shared`: the left part is compared with others too, so it may be edited only once. */
static kiln_status
pair_correct(struct corrector *corrector, struct part *left, struct part *right,
             const struct comparison *comparison, bool shared)
{
    enum sql_conversion own = sql_conversion_of(left->origin.column);
    enum sql_conversion others = sql_conversion_of(right->origin.column);
    bool listed = shared && comparison->node->kind == TREE_IN;
    kiln_status rc = KILN_OK;

    if (own == SQL_CONVERTS_INSTANTS || others == SQL_CONVERTS_INSTANTS)
        return instants_collate(corrector, left, right, listed);
    if (own == SQL_CONVERTS_NOTHING && others == SQL_CONVERTS_NOTHING)
        return KILN_OK;
    const struct part *column = own != SQL_CONVERTS_NOTHING ? left : right;
    const struct sql_origin to = column->origin;
    uint32_t flags = may_miss_null(comparison, column) ? SQL_STORED_FINDS : 0;
    if (others == SQL_CONVERTS_NOTHING || right->origin.mixed)
        rc = part_convert(corrector, right, &to, flags);
    if (rc != KILN_OK || (own != SQL_CONVERTS_NOTHING && !left->origin.mixed))
        return rc;
    bool checks = shared && own == SQL_CONVERTS_NOTHING;
    if (checks && !to.mixed && !left->origin.no_text && !left->origin.settled && is_column(left) &&
        is_column(right) && (!right->origin.collated || others == SQL_CONVERTS_BOOLEANS))
        return column_check(corrector, left, right, flags);
    rc = part_convert(corrector, left, &to, flags | (checks ? SQL_STORED_CHECKS : 0));
    left->origin.settled = true;
    return rc;
}

/* ---- sides ----------------------------------------------------------------------------------- */

/* `rows`: it follows IN.  Otherwise a subquery with one column is a value. */
static kiln_status
side_open(struct corrector *corrector, const struct sql_node *node, bool rows, struct side *side)
{
    struct sql_tracer *tracer = corrector->tracer;
    const struct sql_node *bare = sql_node_bare(node);
    kiln_status rc = KILN_OK;

    *side = (struct side){.node = node, .next = bare->kind == TREE_ROW ? bare->first : node};
    if (node->kind == TREE_SOURCE)
        rc = sql_origins_of_source(tracer, &tracer->sources.items[node->number], &side->origins);
    else if (node->kind == TREE_QUERY)
        rc = sql_origins_of_query(tracer, node, &side->origins);
    if (rows || side->origins.count > 1)
        side->results = sqlite3_str_new(NULL);
    return rc;
}

/* *found_out is false after the last part. */
static kiln_status
part_take(struct corrector *corrector, struct side *side, uint32_t number, struct part *part,
          bool *found_out)
{
    *part = (struct part){.side = side};
    if (side->results != NULL) {
        *found_out = number < side->origins.count;
        part->origin = *found_out ? side->origins.items[number] : part->origin;
        part->origin.collated &= side->node->kind != TREE_SOURCE;
        return KILN_OK;
    }
    *found_out = side->next != NULL;
    if (!*found_out)
        return KILN_OK;
    part->node = side->next;
    side->next = part->node != side->node ? part->node->next : NULL;
    return sql_origin_find(corrector->tracer, part->node, &part->origin);
}

static void
part_end(struct part *part, uint32_t number, bool compared)
{
    if (compared && part->side->results != NULL)
        sqlite3_str_appendf(part->side->results, "%s%sc%u%s", number > 0 ? ", " : "", part->before,
                            number, part->after);
    sqlite3_free(part->after);
}

static kiln_status
side_close(struct corrector *corrector, struct side *side, kiln_status rc)
{
    char *results = side->results != NULL ? sqlite3_str_finish(side->results) : NULL;

    if (rc != KILN_OK || !side->changes)
        goto out;
    const bool is_arm = side->node->kind == TREE_SELECT || side->node->kind == TREE_VALUES;

    /* Its COLLATE would no longer take precedence. */
    SQL_EACH_NODE (at, side->node, TREE_BIT(TREE_COLLATE))
        if (side->origins.count > 1 && !sql_token_is(at->name, SQL_TIME_COLLATION) && !is_arm)
            SQL_TRY(sql_fail(corrector->sql, KILN_UNSUPPORTED,
                             "cannot compare a row value that has one of kiln's own types with a "
                             "subquery that has COLLATE; use EXISTS"));
    if (results == NULL)
        SQL_TRY(sql_no_memory(corrector->sql));
    const char *rows = is_arm ? "(@0)" : "@0";
    sqlite3_str *text = sqlite3_str_new(NULL);

    if (side->node->kind == TREE_SOURCE)
        rows = "(SELECT * FROM @0)";
    sqlite3_str_appendall(text, is_arm ? "SELECT * FROM" : "");
    for (uint32_t i = 0; i < side->origins.count; i++)
        sqlite3_str_appendf(text, "%sc%u", i > 0 ? ", " : " (WITH kiln$in(", i);
    sqlite3_str_appendf(text, ") AS %s SELECT %s FROM kiln$in)", rows, results);
    sql_edit_replace(&corrector->edits, side->node, sqlite3_str_finish(text));
out:
    sqlite3_free(results);
    return rc;
}

/* Compares the parts of the left operand and of another in turn. */
static kiln_status
sides_correct(struct corrector *corrector, const struct comparison *comparison,
              const struct sql_node *other, bool rows)
{
    bool shared = comparison->node->kind != TREE_COMPARE && !rows, more = true;
    struct side left = {0}, right = {0};
    kiln_status rc = side_open(corrector, comparison->node->first, false, &left);

    rc = rc == KILN_OK ? side_open(corrector, other, rows, &right) : rc;
    for (uint32_t i = 0; rc == KILN_OK && more; i++) {
        struct part own, others = {.side = &right};

        rc = part_take(corrector, &left, i, &own, &more);
        if (rc == KILN_OK && more)
            rc = part_take(corrector, &right, i, &others, &more);
        if (rc == KILN_OK && more)
            rc = pair_correct(corrector, &own, &others, comparison, shared);
        part_end(&own, i, more);
        part_end(&others, i, more);
    }
    return side_close(corrector, &left, side_close(corrector, &right, rc));
}

/* A single value on the left is traced once, however long the list is. */
static kiln_status
list_correct(struct corrector *corrector, const struct comparison *comparison)
{
    struct side side = {0};
    struct part left = {.side = &side, .node = comparison->node->first}, right = {.side = &side};
    const bool rows = sql_node_bare(left.node)->kind == TREE_ROW;
    kiln_status rc = sql_origin_find(corrector->tracer, left.node, &left.origin);

    for (right.node = comparison->node->last->first; rc == KILN_OK && right.node != NULL;
         right.node = right.node->next) {
        if (rows)
            rc = sides_correct(corrector, comparison, right.node, false);
        else if ((rc = sql_origin_find(corrector->tracer, right.node, &right.origin)) == KILN_OK)
            rc = pair_correct(corrector, &left, &right, comparison, true);
    }
    return rc;
}

/* ---- USING and NATURAL ----------------------------------------------------------------------- */

/* These comparisons have no text that could be corrected. */
static kiln_status
joined_check(void *session, const struct sql_node *join, const struct sql_origin *own,
             const struct sql_origin *other)
{
    const enum sql_conversion conversion = sql_conversion_of(own->column);
    const struct sql_column *text = other->column;
    kiln_sql *sql = session;
    const kiln_status rc = sql_widened_join_check(sql, own, other);

    (void)join;
    if (rc != KILN_OK || conversion == SQL_CONVERTS_NOTHING || conversion == SQL_CONVERTS_INSTANTS)
        return rc;
    if (text == NULL || text->repeated || !sql_column_is_textual(text))
        return rc;
    return sql_fail(sql, KILN_UNSUPPORTED,
                    "USING and NATURAL cannot compare %s column %s.%s with a text; use ON",
                    sql_type_name(own->column->repeated ? KILN_GROUP : own->column->type),
                    own->table->name, own->column->name);
}

/* ---- UNION, INTERSECT and EXCEPT ------------------------------------------------------------- */

/* The first SELECT decides the collation.  `to->mixed` is explained at compound_correct. */
static kiln_status
result_convert(struct corrector *corrector, struct part *part, struct sql_origin *to, bool is_first)
{
    const enum sql_conversion conversion = sql_conversion_of(to->column);

    if (!to->mixed)
        return KILN_OK;
    if (conversion != SQL_CONVERTS_INSTANTS)
        return sql_conversion_of(part->origin.column) == SQL_CONVERTS_NOTHING || part->origin.mixed
                   ? part_convert(corrector, part, to, 0)
                   : KILN_OK;
    const bool inherits =
        is_instant(part) && part->origin.inherits && has_collation(corrector, &part->origin);

    if (is_first && (part->origin.collated || inherits))
        to->mixed = false;
    else if (is_first)
        return part_collate(corrector, part);
    return KILN_OK;
}

/* The values of a widened column would each convert a text in their own way, so the run fails if
 * one of them would.  A call in the first SELECT would hide from a frame that it has arrays. */
static kiln_status
result_check(struct corrector *corrector, struct part *part, const struct sql_origin *to,
             bool is_first)
{
    const uint8_t tags = sql_widened_compound_tags(to, &part->origin, part->node);

    if (tags == 0)
        return KILN_OK;
    const char *table = to->widened.table->name, *column = to->widened.column->name;

    if (is_first && part->origin.column != NULL && part->origin.column->may_repeat)
        return sql_fail(corrector->sql, KILN_UNSUPPORTED,
                        "cannot compare column %s.%s with a text in UNION, INTERSECT or EXCEPT, "
                        "because it has had values of several types; use IN, or CAST the column",
                        table, column);
    char *after = sqlite3_mprintf(", %d, '%q.%q') ", tags, table, column);

    if (after != NULL && part->collation != NULL)
        after = sqlite3_mprintf("%zCOLLATE \"%w\" ", after, part->collation);
    corrector->sql->seen |= SQL_SEEN_TAGS;
    return part_enclose(corrector, part, SQL_MEETS_FUNCTION "(", after);
}

/* A * has no text for each column, and the tree lacks some rows of an INSERT's VALUES.  Such a row
 * is converted by a query around it. */
static kiln_status
row_convert(struct corrector *corrector, const struct sql_node *row, struct sql_origins wanted,
            bool is_first)
{
    const struct sql_node *arm = row->parent, *item = row->first;
    const bool may_lack_rows =
        arm->kind == TREE_VALUES && is_first && arm->parent->parent->kind == TREE_INSERT;
    struct side side = {.node = arm};
    bool encloses = may_lack_rows;
    kiln_status rc = sql_origins_of_row(corrector->tracer, row, &side.origins);

    if (rc != KILN_OK || side.origins.count != wanted.count || (may_lack_rows && row != arm->first))
        return rc;
    SQL_EACH_CHILD (result, row)
        encloses |= result->kind == TREE_RESULT && result->first->kind == TREE_STAR;
    side.results = encloses ? sqlite3_str_new(NULL) : NULL;
    for (uint32_t i = 0; i < wanted.count && rc == KILN_OK; i++) {
        struct part part = {.side = &side};

        part.origin = may_lack_rows ? part.origin : side.origins.items[i];
        if (part.origin.inherits && part.origin.column != NULL && !part.origin.collated)
            part.collation = part.origin.column->collation;
        if (!encloses) {
            part.node = item->kind == TREE_RESULT ? item->first : item;
            item = item->next;
        }
        if (sql_conversion_of(wanted.items[i].column) == SQL_CONVERTS_NOTHING)
            rc = result_check(corrector, &part, &wanted.items[i], is_first);
        else
            rc = result_convert(corrector, &part, &wanted.items[i], is_first);
        part_end(&part, i, true);
        if (encloses && part.origin.name != NULL)
            sqlite3_str_appendf(side.results, " AS \"%w\"", part.origin.name);
    }
    return side_close(corrector, &side, rc);
}

/* The next row of the SELECTs and VALUES up to `last`.  `row` NULL gives the first. */
static const struct sql_node *
row_next(const struct sql_node *last, const struct sql_node *row)
{
    const struct sql_node *first = last->parent->first;

    if (row == NULL)
        return (first->kind == TREE_WITH ? first->next : first)->first;
    if (row->kind == TREE_ROW && row->next != NULL)
        return row->next;
    return row->parent != last ? row->parent->next->first : NULL;
}

/* sql_values_alike ignores the qualifiers of columns. */
static bool
key_repeats(const struct sql_node *key, const struct sql_node *value)
{
    const struct sql_node *other = NULL;

    if (!sql_values_alike(key, value))
        return false;
    SQL_EACH_NODE (at, key, TREE_BIT(TREE_COLUMN)) {
        other = sql_node_find(value, other, TREE_BIT(TREE_COLUMN));
        if (other == NULL)
            return false;
        if (other->qualifier.size > 0 && !sql_tokens_name_alike(other->qualifier, at->qualifier))
            return false;
    }
    return true;
}

/* A key of the ORDER BY that is more than a name no longer matches a result that is converted, so
 * it becomes the number of that result. */
static void
key_renumber(struct corrector *corrector, const struct sql_node *key, const struct sql_node *last,
             struct sql_origins wanted)
{
    key = key->first->kind == TREE_COLLATE ? key->first->first : key->first;
    if (!sql_node_has(key, TREE_COLUMN) || (key->kind == TREE_COLUMN && key->qualifier.size == 0))
        return;
    if (sql_node_has(key, TREE_PARAMETER) || sql_node_has(key, TREE_COMPARE))
        return; /* it must keep its parameters, and may have edits of its own */
    for (const struct sql_node *row = NULL; (row = row_next(last, row)) != NULL;) {
        if (row->kind != TREE_RESULTS || row->count != wanted.count)
            continue;
        SQL_EACH_CHILD (result, row) {
            const uint32_t place = sql_node_place(result);

            if (!key_repeats(key, result->first))
                continue;
            if (wanted.items[place].mixed || wanted.items[place].widened.column != NULL)
                sql_edit_replace(&corrector->edits, key, sqlite3_mprintf("%u", place + 1));
            return;
        }
    }
}

/* The rows up to the last operator that merges are compared with each other.  Each column converts
 * as its first origin of one of kiln's own types, which is `mixed` if it meets other values. */
static kiln_status
compound_correct(struct corrector *corrector, const struct sql_node *query)
{
    const struct sql_node *last = NULL, *first, *row;
    struct sql_origins wanted, own;
    kiln_status rc = KILN_OK;

    SQL_EACH_CHILD (arm, query)
        last = arm->op == TREE_MERGES ? arm : last;
    if (last == NULL)
        goto out;
    first = row_next(last, NULL);
    SQL_TRY(sql_origins_of_row(corrector->tracer, first, &wanted));
    for (row = first; (row = row_next(last, row)) != NULL;) {
        SQL_TRY(sql_origins_of_row(corrector->tracer, row, &own));
        for (uint32_t i = 0; i < wanted.count && i < own.count; i++) {
            struct sql_origin *to = &wanted.items[i], *other = &own.items[i];
            const enum sql_conversion conversion = sql_conversion_of(to->column);
            const bool mixed =
                to->mixed || other->mixed || conversion != sql_conversion_of(other->column);

            if (conversion == SQL_CONVERTS_NOTHING &&
                (to->widened.column == NULL ||
                 sql_conversion_of(other->column) != SQL_CONVERTS_NOTHING))
                *to = *other;
            to->mixed = mixed;
        }
    }
    for (row = first; row != NULL; row = row_next(last, row))
        SQL_TRY(row_convert(corrector, row, wanted, row->parent == first->parent));
    if (sql_node_child(query, TREE_ORDER) != NULL)
        SQL_EACH_CHILD (key, sql_node_child(query, TREE_ORDER))
            key_renumber(corrector, key, last, wanted);
out:
    return rc;
}

/* ---- sorting --------------------------------------------------------------------------------- */

/* A key of a query may be the number of a result, or its name in the first SELECT of a compound. */
static kiln_status
key_trace(struct corrector *corrector, const struct sql_node *value,
          struct sql_origin *origin_inout)
{
    const struct sql_node *query = value->parent->parent->parent;
    struct sql_origins results;
    int64_t place = 0;

    if (!sql_node_integer(sql_node_bare(value), &place) &&
        (value->kind != TREE_COLUMN || sql_query_select(query) != NULL))
        return KILN_OK;
    const kiln_status rc = sql_origins_of_query(corrector->tracer, query, &results);

    for (uint32_t i = results.count; i > 0; i--)
        if (i == place || (value->kind == TREE_COLUMN && results.items[i - 1].name != NULL &&
                           sql_token_names(value->name, results.items[i - 1].name)))
            *origin_inout = results.items[i - 1];
    return rc;
}

/*
 * A function, a CASE or a subquery drops the collation of instants, and the text of one before the
 * year 0 or after 9999 does not sort by its bytes.  Two kinds of result are left alone, so
 * a key that names one gets the collation instead:
 *   - a subquery that returns a column, because COLLATE would remove its declared type;
 *   - with `merges`, one that may have other texts, because two of them could become equal.
 */
static kiln_status
value_collate(struct corrector *corrector, const struct sql_node *value, bool merges)
{
    const bool is_result = value->parent->kind == TREE_RESULT;
    struct part part = {.node = sql_node_bare(value)};
    kiln_status rc = sql_origin_find(corrector->tracer, value, &part.origin);

    if (rc == KILN_OK && value->parent->kind == TREE_KEY &&
        value->parent->parent->parent->kind == TREE_QUERY)
        rc = key_trace(corrector, value, &part.origin);
    const bool may_drop =
        !is_result && !(part.origin.inherits && has_collation(corrector, &part.origin));

    while (is_result && part.node->kind == TREE_QUERY && part.node->first->kind == TREE_SELECT)
        part.node = sql_node_bare(part.node->first->first->first->first);
    if (rc == KILN_OK && sql_conversion_of(part.origin.column) == SQL_CONVERTS_INSTANTS &&
        !part.origin.collated &&
        (may_drop || !(is_column(&part) || part.node->kind == TREE_NUMBER)) &&
        !(is_result && merges && part.origin.mixed))
        rc = part_collate(corrector, &(struct part){.node = value});
    return rc;
}

static bool
may_merge(const struct sql_node *root)
{
    SQL_EACH_NODE (at, root, UINT64_MAX)
        if (at->is_distinct || at->kind == TREE_GROUP ||
            (at->kind == TREE_SELECT && sql_query_select(at->parent) == NULL))
            return true;
    return false;
}

/* Corrects the keys of ORDER BY, the first argument of min and max, and each result that a key or
 * an outer query may name. */
static kiln_status
sorts_correct(struct corrector *corrector, const struct sql_node *root)
{
    static const char *const extremes[] = {"min", "max", NULL};
    const bool merges = may_merge(root);
    kiln_status rc = KILN_OK;

    SQL_EACH_INNER_FIRST (at, root,
                          TREE_BIT(TREE_KEY) | TREE_BIT(TREE_CALL) | TREE_BIT(TREE_RESULT)) {
        const struct sql_node *owner = at->parent->parent;
        const bool sorts = at->kind == TREE_CALL
                               ? sql_node_calls(at, extremes) && sql_node_is_value(at->first)
                           : at->kind == TREE_KEY
                               ? owner->kind != TREE_UPSERT
                               : owner->kind == TREE_SELECT &&
                                     (!sql_node_begins(owner) || sql_node_has(root, TREE_ORDER));
        if (sorts)
            SQL_TRY(value_collate(corrector, at->first, merges));
    }
out:
    return rc;
}

/* ---- statements ------------------------------------------------------------------------------ */

static kiln_status
node_correct(struct corrector *corrector, const struct sql_node *node)
{
    static const char *const nullif[] = {"nullif", NULL};
    const struct comparison comparison = {
        node, node->kind == TREE_COMPARE
                  ? node->op != SQLITE_INDEX_CONSTRAINT_NE && !sql_node_orders(node)
                  : node->kind == TREE_CASE || (node->kind == TREE_IN && !node->negated)};
    kiln_status rc = KILN_OK;

    if (node->kind == TREE_USING || node->kind == TREE_SOURCE)
        return sql_joined_pairs_each(corrector->tracer, node, joined_check, corrector->sql);
    if (node->kind == TREE_IN)
        return node->last->kind == TREE_ROW
                   ? list_correct(corrector, &comparison)
                   : sides_correct(corrector, &comparison, node->last, true);
    if (!sql_node_is_value(node->first) ||
        (node->kind == TREE_CALL && !sql_node_calls(node, nullif)))
        return KILN_OK;
    for (const struct sql_node *at = node->first->next; at != NULL && rc == KILN_OK; at = at->next)
        if (at->kind == TREE_WHEN || sql_node_is_value(at))
            rc = sides_correct(corrector, &comparison, at->kind == TREE_WHEN ? at->first : at,
                               false);
    return rc;
}

static kiln_status
corrector_run(struct sql_tracer *tracer)
{
    const uint64_t comparing = TREE_BIT(TREE_COMPARE) | TREE_BIT(TREE_BETWEEN) | TREE_BIT(TREE_IN) |
                               TREE_BIT(TREE_CASE) | TREE_BIT(TREE_CALL) | TREE_BIT(TREE_USING) |
                               TREE_BIT(TREE_SOURCE) | TREE_BIT(TREE_QUERY);
    const struct sql_node *root = tracer->sources.tree->root;
    struct corrector corrector = {.sql = tracer->sources.sql, .tracer = tracer};
    kiln_status rc;

    SQL_EACH_INNER_FIRST (at, root, comparing)
        SQL_TRY(at->kind == TREE_QUERY ? compound_correct(&corrector, at)
                                       : node_correct(&corrector, at));
    rc = sorts_correct(&corrector, root);
out:
    return sql_tracer_edit(tracer, &corrector.edits, rc);
}

kiln_status
sql_comparisons_correct(struct sql_tracer *tracer, bool keeps_where)
{
    kiln_sql *sql = tracer->sources.sql;
    const bool did_add = sql->may_add_types;
    kiln_status rc;

    if (!tracer->sources.tree->is_whole)
        return sql_fail(sql, KILN_UNSUPPORTED,
                        "cannot convert the comparisons of this statement, because kiln does not "
                        "know all of its syntax");
    sql->may_add_types |= sql_tree_defines(tracer->sources.tree); /* a trigger may read a view */
    SQL_TRY(sql->db != NULL ? sql_read(sql) : KILN_OK);
    SQL_TRY(sql_using_correct(tracer));
    SQL_TRY(sql_widened_correct(tracer, keeps_where));
    rc = corrector_run(tracer);
out:
    sql->may_add_types = did_add;
    return rc;
}

kiln_status
sql_comparisons_correct_text(kiln_sql *sql, const char *text, bool keeps_where, char **text_out)
{
    struct sql_tracer tracer = {0};
    kiln_status rc;

    SQL_TRY(sql_tracer_begin(sql, text, &tracer));
    rc = sql_comparisons_correct(&tracer, keeps_where);
out:
    return sql_tracer_finish(&tracer, rc, text_out);
}
