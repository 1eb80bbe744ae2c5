/* SPDX-License-Identifier: Apache-2.0 */
/* engine/query/query_compile.c -- from kiln_query_options to slots, conditions and columns. */
#include "engine/query/query_nan.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"
#include "ftk/mem_limit.h"
#include "internal/kiln_frontend.h"

enum { MEMORY_BYTES_DEFAULT = 64 << 20 };

/* ---- names ----------------------------------------------------------------------------------- */

const char *
query_op_name(uint32_t op)
{
    static const char *const names[] = {"?",  "=",      "!=",       "<",     "<=",     ">",    ">=",
                                        "IN", "PREFIX", "CONTAINS", "WORDS", "EXISTS", "MATCH"};
    static const char *const logical[] = {"AND", "OR", "NOT", "WITHIN"};

    return op >= KILN_OP_AND ? logical[op - KILN_OP_AND] : names[op];
}

const char *
query_type_name(uint32_t type)
{
    if (type == KILN_DATUM_LIST)
        return "list";
    if (type == KILN_DATUM_ID)
        return "record id";
    return type >= KILN_TEXT && type <= KILN_ANY ? dict_type_name((uint8_t)type) : "unknown";
}

const char *
query_slot_name(const struct kiln_query *query, uint32_t slot)
{
    return slot == QUERY_SLOT_ID ? "$id" : dict_field_name(query->dict, query->slots[slot].field);
}

void
query_slot_print(const struct kiln_query *query, uint32_t slot, struct ftk_buffer *text)
{
    if (query->slots[slot].depth > 1) {
        query_slot_print(query, query->slots[slot].parent, text);
        ftk_buffer_printf(text, ".");
    }
    ftk_buffer_printf(text, "%s", query_slot_name(query, slot));
}

/* ---- slots ----------------------------------------------------------------------------------- */

static ftk_status
slot_add(struct kiln_query *query, uint32_t parent, kiln_field field, uint8_t type)
{
    struct query_slot *slots = query->slots;
    ftk_status rc = FTK_OK;

    if (query->slot_count == query->slot_capacity) {
        FTK_TRY(QUERY_NEW(&query->compiled, &slots, 2 * query->slot_capacity + 8));
        if (query->slot_count > 0)
            memcpy(slots, query->slots, query->slot_count * sizeof(*slots));
        query->slots = slots;
        query->slot_capacity = 2 * query->slot_capacity + 8;
    }
    slots[query->slot_count] = (struct query_slot){
        .field = field,
        .parent = parent,
        .type = type,
        .base = type == KILN_ANY ? query->dict->types.bases[field] : 0,
        .size_max = query_type_is_text(type) ? RECORD_BYTES_MAX : 8,
    };
    struct query_slot *added = &slots[query->slot_count];
    if (type == KILN_ANY)
        added->column = (uint8_t)(parent == QUERY_SLOT_ID ? dict_column_type : dict_member_type)(
            query->dict, query->container->number, field);
    added->plain = type == KILN_ANY ? added->base : type;
    if (added->plain != 0 && added->plain < KILN_GROUP)
        added->plain_end = query_type_is_text(added->plain) ? RECORD_BYTES_MAX : 8 + 1;
    if (query->slot_count != QUERY_SLOT_ID) {
        slots[query->slot_count].depth = slots[parent].depth + 1;
        slots[query->slot_count].sibling = slots[parent].child;
        slots[parent].child = query->slot_count;
    }
    query->slot_count++;
out:
    return rc;
}

/* Go from a slot down to its field, which gets a slot if it has none. */
static ftk_status
slot_descend(struct kiln_query *query, kiln_field field, uint32_t *slot_inout)
{
    const struct record_types *types = &query->dict->types;
    uint32_t parent = *slot_inout, slot = query->slots[parent].child;
    ftk_status rc = FTK_OK;

    if (field >= types->count || types->types[field] == 0)
        return FTK_FAIL(FTK_NOTFOUND, "query: there is no field %u", field);
    if (parent != QUERY_SLOT_ID && query->slots[parent].type < KILN_GROUP)
        return FTK_FAIL(FTK_INVALID, "query: a path continues below field '%.80s' of type %s",
                        query_slot_name(query, parent), query_type_name(query->slots[parent].type));
    while (slot != 0 && query->slots[slot].field != field)
        slot = query->slots[slot].sibling;
    *slot_inout = slot != 0 ? slot : query->slot_count;
    if (slot == 0) {
        FTK_TRY(dict_field_scope_check(query->dict, query->options.container, field));
        FTK_TRY(slot_add(query, parent, field, types->types[field]));
    }
out:
    return rc;
}

static ftk_status
path_compile(struct kiln_query *query, const kiln_path *path, uint32_t *slot_out)
{
    ftk_status rc = FTK_OK;

    *slot_out = QUERY_SLOT_ID;
    if (path->count > KILN_RECORD_DEPTH_MAX + 1)
        return FTK_FAIL(FTK_TOOBIG, "query: a path has %u fields; the limit is %d", path->count,
                        KILN_RECORD_DEPTH_MAX + 1);
    if (path->count > 0 && path->fields == NULL)
        return FTK_FAIL(FTK_INVALID, "query: the fields of a path are NULL");
    for (uint32_t i = 0; i < path->count && rc == FTK_OK; i++)
        rc = slot_descend(query, path->fields[i], slot_out);
    return rc;
}

static bool
may_be_text(uint32_t type)
{
    return type == KILN_TEXT || type == KILN_ANY;
}

static ftk_status
type_fail(const struct kiln_query *query, const char *operation, uint32_t slot, const char *needed)
{
    return FTK_FAIL(FTK_INVALID, "query: %s needs %s, but '%.80s' is of type %s", operation, needed,
                    query_slot_name(query, slot), query_type_name(query->slots[slot].type));
}

static ftk_status
collation_compile(const struct kiln_query *query, uint32_t collation, uint32_t slot,
                  const struct text_transform **transform_out)
{
    ftk_status rc = text_collation_of(collation, transform_out);

    if (rc == FTK_OK && collation != 0 && !may_be_text(query->slots[slot].type))
        rc = type_fail(query, "a collation", slot, "a text");
    return rc;
}

/* ---- the filter ------------------------------------------------------------------------------ */

static ftk_status
leaf_check(struct kiln_query *query, const struct query_cond *cond)
{
    const char *name = query_op_name(cond->op);

    if (cond->op == KILN_OP_EXISTS)
        return FTK_OK;
    if (cond->op >= KILN_OP_WORDS && !may_be_text(cond->type))
        return type_fail(query, name, cond->slot, "a text");
    if (cond->op >= KILN_OP_PREFIX && text_has_sort_keys(cond->transform))
        return FTK_FAIL(FTK_INVALID, "query: %s cannot use the language collation '%s'; use 'fold'",
                        name, cond->transform->name);
    if (cond->op >= KILN_OP_PREFIX && !may_be_text(cond->type) && cond->type != KILN_BYTES)
        return type_fail(query, name, cond->slot, "a text or bytes");
    if (cond->type == KILN_GROUP)
        return type_fail(query, name, cond->slot, "a value");
    if (cond->parameter >= KILN_QUERY_TERMS_MAX)
        return FTK_FAIL(FTK_TOOBIG, "query: parameter %u exceeds the limit of %d parameters",
                        cond->parameter, KILN_QUERY_TERMS_MAX);
    if (cond->parameter >= query->parameter_count)
        query->parameter_count = cond->parameter + 1;
    return FTK_OK;
}

/* Do all paths of the condition begin with that of the slot? */
static bool
lies_within(const struct kiln_query *query, const struct query_cond *cond, uint32_t ancestor)
{
    uint32_t slot = cond->slot;

    if (cond->child != NULL && cond->op != KILN_OP_WITHIN) {
        for (cond = cond->child; cond != NULL; cond = cond->next)
            if (!lies_within(query, cond, ancestor))
                return false;
        return true;
    }
    while (slot != ancestor && slot != QUERY_SLOT_ID)
        slot = query->slots[slot].parent;
    return slot == ancestor;
}

/* An AND below an AND, or an OR below an OR, passes its children up. */
static void
child_add(struct query_cond *cond, struct query_cond *child)
{
    bool merges = child->op == cond->op && (cond->op == KILN_OP_AND || cond->op == KILN_OP_OR);
    uint32_t depth = child->depth + !merges;

    *(cond->child == NULL ? &cond->child : &cond->child_last->next) = merges ? child->child : child;
    cond->child_last = merges ? child->child_last : child;
    cond->depth = depth > cond->depth ? depth : cond->depth;
}

/* The conditions that have no parent yet are a stack, linked by `next`. */
static ftk_status
operands_take(struct query_cond *cond, uint32_t count, struct query_cond **stack_inout)
{
    struct query_cond *first = NULL, *child;

    if (count == 0)
        return FTK_FAIL(FTK_INVALID, "query: %s has no operands", query_op_name(cond->op));
    for (uint32_t i = 0; i < count; i++) {
        child = *stack_inout;
        if (child == NULL)
            return FTK_FAIL(FTK_INVALID, "query: %s needs %u conditions before it, but has %u",
                            query_op_name(cond->op), count, i);
        *stack_inout = child->next;
        child->next = first;
        first = child;
    }
    while ((child = first) != NULL) {
        first = child->next;
        child->next = NULL;
        child_add(cond, child);
    }
    if (cond->depth > KILN_QUERY_DEPTH_MAX)
        return FTK_FAIL(FTK_TOOBIG,
                        "query: the filter is nested too deeply; the limit is %d levels",
                        KILN_QUERY_DEPTH_MAX);
    return FTK_OK;
}

static ftk_status
term_compile(struct kiln_query *query, const kiln_term *term, struct query_cond **stack_inout)
{
    struct query_cond *cond = &query->conds[query->cond_count++];
    bool leaf = term->op >= KILN_OP_EQ && term->op <= KILN_OP_MATCH;
    ftk_status rc = FTK_OK;

    if ((!leaf && (term->op < KILN_OP_AND || term->op > KILN_OP_WITHIN)) || term->reserved != 0)
        return FTK_FAIL(FTK_INVALID, "query: term %u has unknown operation %u or reserved bits",
                        query->cond_count - 1, term->op);
    cond->op = (uint8_t)term->op;
    if (leaf || term->op == KILN_OP_WITHIN) {
        FTK_TRY(path_compile(query, &term->path, &cond->slot));
        cond->type = query->slots[cond->slot].type;
        cond->collation = term->op == KILN_OP_WORDS || term->op == KILN_OP_MATCH
                              ? KILN_FOLD
                              : term->path.collation;
        cond->folded = &query->folded;
        if (may_be_text(cond->type) && (term->op == KILN_OP_WORDS || term->op == KILN_OP_MATCH))
            FTK_TRY(text_transform_of(KILN_WORDS, &cond->transform));
        else if (may_be_text(cond->type) || term->path.collation != 0)
            FTK_TRY(collation_compile(query, cond->collation, cond->slot, &cond->transform));
        cond->parameter = term->parameter;
    }
    if (leaf)
        FTK_TRY(leaf_check(query, cond));
    else
        FTK_TRY(operands_take(cond, term->op <= KILN_OP_OR ? term->operands : 1, stack_inout));
    if (term->op == KILN_OP_WITHIN &&
        (cond->slot == QUERY_SLOT_ID || !lies_within(query, cond->child, cond->slot)))
        FTK_TRY(FTK_FAIL(FTK_INVALID, "query: WITHIN '%.80s' has a path outside that field",
                         query_slot_name(query, cond->slot)));
    cond->next = *stack_inout;
    *stack_inout = cond;
out:
    return rc;
}

static ftk_status
filter_compile(struct kiln_query *query, const kiln_query_options *options)
{
    struct query_cond *top = NULL;
    ftk_status rc;

    FTK_TRY(QUERY_NEW(&query->compiled, &query->conds, options->where_count + 1));
    for (uint32_t i = 0; i < options->where_count; i++)
        FTK_TRY(term_compile(query, &options->where[i], &top));
    if (top != NULL && top->next != NULL)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "query: the filter leaves several conditions uncombined"));
    query->conjuncts = top != NULL && top->op == KILN_OP_AND ? top->child : top;
out:
    return rc;
}

/* ---- columns --------------------------------------------------------------------------------- */

/* The index of an equal column in the list; its count if there is none. */
static uint32_t
column_find(const struct query_columns *list, const struct query_column *column)
{
    uint32_t i = 0;

    while (i < list->count &&
           (list->at[i].slot != column->slot || list->at[i].select != column->select ||
            list->at[i].collation != column->collation))
        i++;
    return i;
}

/* Connect a column of a grouped query with its group key or aggregate. */
static ftk_status
item_assign(struct kiln_query *query, struct query_column *column)
{
    uint32_t at;

    if (column->select < KILN_SELECT_COUNT) {
        column->item = column_find(&query->group, column);
        if (column->item == query->group.count)
            return FTK_FAIL(FTK_INVALID, "query: '%.80s' must be a group key or an aggregate",
                            query_slot_name(query, column->slot));
        return FTK_OK;
    }
    if (column->select == KILN_SELECT_SUM && column->type != KILN_INT &&
        column->type != KILN_DOUBLE && column->type != KILN_ANY)
        return type_fail(query, "SUM", column->slot, "an int or a double");
    if (column->select != KILN_SELECT_COUNT && column->type == KILN_GROUP)
        return type_fail(query, "MIN or MAX", column->slot, "a value");
    at = column_find(&query->aggregates, column);
    column->item = query->group.count + at;
    if (at == query->aggregates.count)
        query->aggregates.at[query->aggregates.count++] = *column;
    if (column->select == KILN_SELECT_COUNT)
        column->type = KILN_INT;
    return FTK_OK;
}

static ftk_status
column_compile(struct kiln_query *query, const kiln_column *asked, struct query_columns *list)
{
    struct query_column *column = &list->at[list->count];
    bool orders = list == &query->order;
    const uint32_t order_flags = KILN_DESCENDING | (query->grouped ? 0 : KILN_ORDER_NULL_HIGH);
    const uint32_t select_flags = query->grouped ? 0 : KILN_SELECT_OUTLINE;
    ftk_status rc;

    if (asked->select > KILN_SELECT_MAX || (orders && asked->select == KILN_SELECT_ALL))
        return FTK_FAIL(FTK_INVALID, "query: %s %u has invalid select %u",
                        orders ? "order key" : "column", list->count, asked->select);
    if ((asked->flags & ~(orders ? order_flags : select_flags)) != 0)
        return FTK_FAIL(FTK_INVALID, "query: %s %u has invalid flags 0x%x",
                        orders ? "order key" : "column", list->count, asked->flags);
    FTK_TRY(path_compile(query, &asked->path, &column->slot));
    query->slots[column->slot].output = true;
    query->slots[column->slot].whole |= (asked->flags & KILN_SELECT_OUTLINE) == 0 ||
                                        !query_type_is_text(query->slots[column->slot].plain);
    column->collation = asked->path.collation;
    FTK_TRY(collation_compile(query, column->collation, column->slot, &column->transform));
    if (query->grouped && column->collation != 0)
        FTK_TRY(
            FTK_FAIL(FTK_INVALID, "query: a group key or an aggregate cannot have a collation"));
    column->select = (uint8_t)asked->select;
    column->type = query->slots[column->slot].type;
    column->descending = (asked->flags & KILN_DESCENDING) != 0;
    column->null_high = (asked->flags & KILN_ORDER_NULL_HIGH) != 0 && column->slot != QUERY_SLOT_ID;
    column->item = list->count++;
    if (list != &query->columns && column->type == KILN_GROUP && asked->select == KILN_SELECT_FIRST)
        FTK_TRY(type_fail(query, "an order or group key", column->slot, "a value"));
    if (query->grouped && list != &query->group)
        rc = item_assign(query, column);
out:
    return rc;
}

/* Make the order total: add the id, or the group keys that it lacks. */
static void
order_complete(struct kiln_query *query)
{
    static const struct query_column id = {.slot = QUERY_SLOT_ID, .type = KILN_DATUM_ID};
    struct query_columns *order = &query->order;
    bool descending = order->count > 0 && order->at[order->count - 1].descending;

    for (uint32_t i = 0; i < (query->grouped ? query->group.count : 1); i++) {
        const struct query_column *tie = query->grouped ? &query->group.at[i] : &id;
        if (column_find(order, tie) < order->count)
            continue;
        order->at[order->count] = *tie;
        order->at[order->count++].descending = descending;
    }
}

static ftk_status
columns_compile(struct kiln_query *query, const kiln_query_options *options)
{
    struct query_arena *arena = &query->compiled;
    ftk_status rc;

    query->grouped = options->group_count > 0;
    for (uint32_t i = 0; i < options->column_count; i++)
        query->grouped |= options->columns[i].select >= KILN_SELECT_COUNT;
    for (uint32_t i = 0; i < options->order_count; i++)
        query->grouped |= options->order[i].select >= KILN_SELECT_COUNT;
    FTK_TRY(QUERY_NEW(arena, &query->group.at, options->group_count));
    FTK_TRY(QUERY_NEW(arena, &query->columns.at, options->column_count));
    FTK_TRY(QUERY_NEW(arena, &query->order.at, options->order_count + options->group_count + 1));
    FTK_TRY(QUERY_NEW(
        arena, &query->aggregates.at,
        query->grouped ? options->column_count + options->order_count + options->group_count : 0));
    for (uint32_t i = 0; i < options->group_count; i++)
        FTK_TRY(column_compile(query, &(kiln_column){.path = options->group[i]}, &query->group));
    for (uint32_t i = 0; i < options->group_count; i++)
        if (query->group.at[i].type == KILN_ANY) /* see query_group.c */
            query->aggregates.at[query->aggregates.count++] = query->group.at[i];
    for (uint32_t i = 0; i < options->column_count; i++)
        FTK_TRY(column_compile(query, &options->columns[i], &query->columns));
    for (uint32_t i = 0; i < options->order_count; i++)
        FTK_TRY(column_compile(query, &options->order[i], &query->order));
    if ((options->flags & KILN_QUERY_PAGED) != 0)
        order_complete(query);
out:
    return rc;
}

/* ---- what follows from the whole ------------------------------------------------------------- */

/* A lone MIN or MAX is the first value in an order.  Records without the field do not matter, and
 * saying so in the filter lets the planner use an index that lacks them. */
static void
scan_order_choose(struct kiln_query *query)
{
    struct query_column *only = &query->aggregates.at[0];
    struct query_cond *exists = &query->conds[query->cond_count];

    if (!query->grouped)
        query->scan_order = query->order;
    if (!query->grouped || query->group.count > 0)
        return;
    query->counts_only = true;
    for (uint32_t i = 0; i < query->aggregates.count; i++)
        query->counts_only &= query->aggregates.at[i].select == KILN_SELECT_COUNT &&
                              query->aggregates.at[i].slot == QUERY_SLOT_ID;
    if (query->aggregates.count != 1 || only->select < KILN_SELECT_MIN)
        return;
    only->descending = only->select == KILN_SELECT_MAX;
    query->scan_order = query->aggregates;
    query->extreme_only = true;
    *exists = (struct query_cond){.op = KILN_OP_EXISTS, .type = only->type, .slot = only->slot};
    exists->next = query->conjuncts;
    query->conjuncts = exists;
    query->cond_count++;
}

/* Does anything read more than the first occurrence of a top-level field? */
static bool
reads_repeats(const struct kiln_query *query)
{
    bool repeats = query->conjuncts != NULL && (query->options.flags & KILN_QUERY_FIRST) == 0;

    for (uint32_t i = 0; i < query->cond_count; i++)
        repeats |= query->conds[i].op == KILN_OP_WITHIN;
    for (uint32_t i = 0; i < query->aggregates.count; i++)
        repeats |= query->aggregates.at[i].slot != QUERY_SLOT_ID;
    for (uint32_t i = 1; i < query->slot_count; i++)
        repeats |= query->slots[i].depth > 1;
    return repeats || query->has_lists;
}

/* Below a WITHIN, a field may be missing in one occurrence only. */
static void
missing_mark(struct kiln_query *query)
{
    struct query_cond *end = query->conds + query->cond_count;

    for (const struct query_cond *cond = query->conds; cond < end; cond++)
        if (cond->op == KILN_OP_WITHIN)
            return;
    for (struct query_cond *cond = query->conds; cond < end; cond++)
        cond->needs_missing = cond->op == KILN_OP_NOT && cond->child->op == KILN_OP_EXISTS &&
                              cond->child->slot != QUERY_SLOT_ID;
}

static ftk_status
cells_prepare(struct kiln_query *query)
{
    const struct query_slot *slots = query->slots;
    ftk_status rc;

    for (uint32_t slot = slots[QUERY_SLOT_ID].child; slot != 0; slot = slots[slot].sibling)
        if (slots[slot].field >= query->root_count)
            query->root_count = slots[slot].field + 1;
    FTK_TRY(QUERY_NEW(&query->compiled, &query->roots, query->root_count));
    FTK_TRY(QUERY_NEW(&query->compiled, &query->cells, query->slot_count));
    for (uint32_t slot = slots[QUERY_SLOT_ID].child; slot != 0; slot = slots[slot].sibling)
        query->roots[slots[slot].field] = slot;
    for (uint32_t i = 0; i < query->columns.count; i++)
        query->has_lists |= query->columns.at[i].select == KILN_SELECT_ALL;
    query->roots_needed = reads_repeats(query) ? UINT32_MAX : query->slot_count - 1;
    query->cells[QUERY_SLOT_ID] = (struct query_cell){query->id, sizeof(query->id), 1, 0};
    for (uint32_t slot = 0; slot < query->slot_count; slot++)
        query->cells[slot].type = slots[slot].type;
out:
    return rc;
}

static uint64_t
signature_add(uint64_t signature, uint64_t number)
{
    uint8_t bytes[8];

    ftk_put_le64(bytes, number);
    return ftk_checksum(bytes, sizeof(bytes), signature);
}

static uint64_t
signature_of(const struct kiln_query *query)
{
    uint64_t signature = signature_add(query->grouped, query->options.container);

    for (uint32_t i = 0; i < query->order.count; i++) {
        const struct query_column *key = &query->order.at[i];
        signature = signature_add(signature, (uint64_t)key->select << 1 | key->descending);
        if (key->null_high)
            signature = signature_add(signature, KILN_ORDER_NULL_HIGH);
        if (key->type == KILN_ANY) /* it may have been widened, which changes its sort keys */
            signature = signature_add(signature, KILN_ANY);
        if (key->transform != NULL) /* its number is valid in this process only */
            signature = signature_add(signature, key->transform->digest);
        for (uint32_t slot = key->slot; slot != QUERY_SLOT_ID; slot = query->slots[slot].parent)
            signature = signature_add(signature, query->slots[slot].field);
    }
    return signature;
}

static ftk_status
array_check(const void *array, uint32_t count, uint32_t limit, const char *what)
{
    if (count > limit)
        return FTK_FAIL(FTK_TOOBIG, "query: %u %s exceed the limit of %u", count, what, limit);
    if (count > 0 && array == NULL)
        return FTK_FAIL(FTK_INVALID, "query: the array of %s is NULL", what);
    return FTK_OK;
}

static ftk_status
options_check(const struct kiln_query *query, const kiln_query_options *options)
{
    const uint32_t flags = KILN_QUERY_PAGED | KILN_QUERY_STABLE | KILN_QUERY_NO_INDEX |
                           KILN_QUERY_FIRST | KILN_QUERY_NAN_MISSING;
    const struct dict_index *index;
    ftk_status rc;

    if ((options->flags & ~flags) != 0 || options->reserved != 0)
        return FTK_FAIL(FTK_INVALID, "query: unknown flags 0x%x or reserved bits", options->flags);
    if (options->memory_bytes != 0 && options->memory_bytes < KILN_QUERY_MEMORY_MIN)
        return FTK_FAIL(FTK_INVALID, "query: memory_bytes must be at least %d",
                        KILN_QUERY_MEMORY_MIN);
    FTK_TRY(array_check(options->where, options->where_count, KILN_QUERY_TERMS_MAX, "terms"));
    FTK_TRY(
        array_check(options->columns, options->column_count, KILN_QUERY_COLUMNS_MAX, "columns"));
    FTK_TRY(array_check(options->order, options->order_count, KILN_QUERY_KEYS_MAX, "order keys"));
    FTK_TRY(array_check(options->group, options->group_count, KILN_QUERY_KEYS_MAX, "group keys"));
    if (options->index != 0) {
        FTK_TRY(records_index_any(query->state, options->index, &index));
        if (index->container != 0 && index->container != options->container)
            rc = FTK_FAIL(FTK_INVALID, "query: index '%.80s' belongs to another container",
                          index->name);
    }
out:
    return rc;
}

ftk_status
query_compile(struct kiln_query *query, const kiln_query_options *options)
{
    const void *temp_dir = options->temp_dir;
    ftk_status rc;

    query->options = *options;
    query->options.where = NULL;
    query->options.columns = query->options.order = NULL;
    query->options.group = NULL;
    if (options->memory_bytes == 0)
        query->options.memory_bytes = ftk_machine_buffer_bytes(MEMORY_BYTES_DEFAULT, 0);
    FTK_TRY(options_check(query, options));
    if (temp_dir != NULL)
        FTK_TRY(query_arena_copy(&query->compiled, strlen(temp_dir) + 1, &temp_dir));
    query->options.temp_dir = temp_dir;
    FTK_TRY(slot_add(query, QUERY_SLOT_ID, 0, KILN_DATUM_ID));
    FTK_TRY(filter_compile(query, options));
    FTK_TRY(columns_compile(query, options));
    missing_mark(query);
    scan_order_choose(query);
    query_nan_slots_mark(query);
    FTK_TRY(cells_prepare(query));
    query->signature = signature_of(query);
out:
    return rc;
}
