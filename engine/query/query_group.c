/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_group.c -- groups and their aggregates.
 *
 * The key of a group has, for each group key, a varint (0: missing; else the size plus 1) and the
 * stored payload.  Equal values have equal payloads, except for the doubles that key_build unifies.
 *
 * For a KILN_ANY key it has the sort key instead of the payload, so that 1 and 1.0 are one group.
 * The group's value is then that of its first record, which an aggregate with KILN_SELECT_FIRST
 * keeps.  These aggregates precede all others, in the order of their keys.
 */
#include "engine/query/query_record.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"

enum { TABLE_CAPACITY_MIN = 64 };

struct aggregate {
    uint64_t count; /* of values */
    uint32_t
        type; /* over a KILN_ANY field: of the result, whose payload MIN and MAX keep as text */
    union {
        struct {
            uint64_t low;
            int64_t high;
        } sum; /* of integers, in 128 bits: only the result has to fit in 64 */
        double real;
        uint64_t number; /* MIN, MAX: as query_payload_number */
        struct {
            uint8_t *bytes;
            uint32_t size, capacity;
        } text; /* MIN, MAX */
    };
};

struct query_group {
    struct query_group *next;
    uint64_t hash;
    size_t key_size;
    struct aggregate aggregates[]; /* the key follows */
};

static inline uint8_t *
key_of(const struct kiln_query *query, struct query_group *group)
{
    return (uint8_t *)(group->aggregates + query->aggregates.count);
}

/* ---- aggregates ------------------------------------------------------------------------------ */

static inline void
sum_add(struct aggregate *aggregate, uint64_t low, int64_t high)
{
    aggregate->sum.low += low;
    aggregate->sum.high += high + (aggregate->sum.low < low);
}

static ftk_status
text_offer(struct query_groups *groups, const struct query_column *column,
           struct aggregate *aggregate, uint32_t type, struct ftk_span text)
{
    kiln_datum offered, kept;
    ftk_status rc = FTK_OK;

    if (aggregate->count > 0) {
        int order;

        if (column->select == KILN_SELECT_FIRST)
            return rc;
        query_payload_value(type, text.bytes, (uint32_t)text.size, &offered);
        query_payload_value(aggregate->type, aggregate->text.bytes, aggregate->text.size, &kept);
        order = keycode_any_compare(&offered, &kept);
        if (column->select == KILN_SELECT_MIN ? order >= 0 : order <= 0)
            return rc;
    }
    aggregate->type = type;
    if (text.size >= aggregate->text.capacity) { /* doubling bounds the abandoned copies */
        size_t capacity = text.size + 1 + aggregate->text.capacity;
        FTK_TRY(query_arena_alloc(&groups->arena, capacity, (void **)&aggregate->text.bytes));
        aggregate->text.capacity = (uint32_t)capacity;
    }
    memcpy(aggregate->text.bytes, text.bytes, text.size);
    aggregate->text.size = (uint32_t)text.size;
out:
    return rc;
}

static inline void
number_offer(const struct query_column *column, struct aggregate *aggregate, uint64_t number)
{
    if (aggregate->count == 0 ||
        (query_rank(column->type, number) < query_rank(column->type, aggregate->number)) ==
            (column->select == KILN_SELECT_MIN))
        aggregate->number = number;
}

/* The sum of a KILN_ANY field stays an integer until it meets a double. */
static void
sum_to_double(struct aggregate *aggregate)
{
    const int64_t low = (int64_t)aggregate->sum.low;

    if (aggregate->type != KILN_DOUBLE)
        aggregate->real = (double)(aggregate->sum.high + (low < 0)) * 0x1p64 + (double)low;
    aggregate->type = KILN_DOUBLE;
}

static void
any_sum_add(struct aggregate *aggregate, struct aggregate part)
{
    if (aggregate->type != KILN_DOUBLE && part.type != KILN_DOUBLE) {
        aggregate->type = KILN_INT;
        sum_add(aggregate, part.sum.low, part.sum.high);
        return;
    }
    sum_to_double(aggregate);
    sum_to_double(&part);
    aggregate->real += part.real;
}

FTK_NOINLINE ftk_status
any_add(struct kiln_query *query, const struct query_column *column, struct aggregate *aggregate,
        uint32_t type, struct ftk_span payload)
{
    struct aggregate part = {.type = type};

    if (column->select != KILN_SELECT_SUM)
        return text_offer(&query->groups, column, aggregate, type, payload);
    if (type != KILN_INT && type != KILN_DOUBLE)
        return FTK_FAIL(FTK_INVALID, "query: SUM needs numbers, but '%.80s' has a value of type %s",
                        query_slot_name(query, column->slot), query_type_name(type));
    part.sum.low = query_payload_number(type, payload.bytes, (uint32_t)payload.size);
    part.sum.high = -((int64_t)part.sum.low < 0);
    any_sum_add(aggregate, part);
    return FTK_OK;
}

/* One value for SUM, MIN, MAX or FIRST. */
FTK_INLINE ftk_status
value_add(struct kiln_query *query, const struct query_column *column, struct aggregate *aggregate,
          uint32_t type, struct ftk_span payload)
{
    ftk_status rc = FTK_OK;
    kiln_datum value;

    if (query_type_is_text(column->type) || column->type == KILN_ANY) {
        rc = any_add(query, column, aggregate, type, payload);
    } else {
        value.integer =
            (int64_t)query_payload_number(column->type, payload.bytes, (uint32_t)payload.size);
        if (column->select != KILN_SELECT_SUM)
            number_offer(column, aggregate, (uint64_t)value.integer);
        else if (column->type == KILN_DOUBLE)
            aggregate->real += value.real;
        else
            sum_add(aggregate, (uint64_t)value.integer, -(value.integer < 0));
    }
    aggregate->count++;
    return rc;
}

FTK_NOINLINE ftk_status
values_add(struct kiln_query *query, const struct query_column *column, struct aggregate *aggregate)
{
    struct query_occurrences walk;
    struct ftk_span payload;
    ftk_status rc = FTK_OK;

    query_occurrences_begin(&walk, query, column->slot, QUERY_SLOT_ID, query->body);
    while (rc == FTK_OK && query_occurrences_next(&walk, &payload))
        rc = value_add(query, column, aggregate, walk.type, payload);
    return rc;
}

static bool
keeps_text(const struct query_column *column)
{
    return column->select != KILN_SELECT_COUNT && column->select != KILN_SELECT_SUM &&
           (query_type_is_text(column->type) || column->type == KILN_ANY);
}

/* Combine an aggregate with a partial one from the sorter. */
static ftk_status
partial_add(struct query_groups *groups, const struct query_column *column,
            struct aggregate *aggregate, struct ftk_reader *row)
{
    struct aggregate part;
    struct ftk_span text;
    ftk_status rc = FTK_OK;

    ftk_reader_copy(row, &part, sizeof(part));
    text = ftk_reader_span(row, keeps_text(column) ? part.text.size : 0);
    if (row->failed)
        return FTK_FAIL(FTK_IO, "query: a group of the spill file is malformed");
    if (part.count == 0)
        return rc;
    if (keeps_text(column))
        rc = text_offer(groups, column, aggregate, part.type, text);
    else if (column->select >= KILN_SELECT_MIN)
        number_offer(column, aggregate, part.number);
    else if (column->select == KILN_SELECT_SUM && column->type == KILN_ANY)
        any_sum_add(aggregate, part);
    else if (column->select == KILN_SELECT_SUM && column->type == KILN_DOUBLE)
        aggregate->real += part.real;
    else if (column->select == KILN_SELECT_SUM)
        sum_add(aggregate, part.sum.low, part.sum.high);
    aggregate->count += part.count;
    return rc;
}

static ftk_status
aggregate_value(const struct kiln_query *query, const struct query_column *column,
                const struct aggregate *aggregate, kiln_datum *value_out)
{
    const uint32_t type = column->type == KILN_ANY ? aggregate->type : column->type;

    *value_out = (kiln_datum){.type = type == KILN_DATUM_ID ? KILN_INT : type};
    if (column->select == KILN_SELECT_COUNT) {
        *value_out = (kiln_datum){.type = KILN_INT, .integer = (int64_t)aggregate->count};
    } else if (aggregate->count == 0) {
        value_out->type = KILN_DATUM_NULL;
    } else if (keeps_text(column)) {
        query_payload_value(type, aggregate->text.bytes, aggregate->text.size, value_out);
    } else {
        value_out->integer = (int64_t)aggregate->number; /* also sum.low, and the bits of real */
        if (column->select != KILN_SELECT_SUM || type != KILN_INT ||
            aggregate->sum.high == -(value_out->integer < 0))
            return FTK_OK;
        if (!query->wide_sums)
            return FTK_FAIL(FTK_TOOBIG, "query: the sum of '%.80s' does not fit in 64 bits",
                            query_slot_name(query, column->slot));
        *value_out = (kiln_datum){KILN_BYTES, sizeof(aggregate->sum), .data = &aggregate->sum};
    }
    return FTK_OK;
}

/* ---- the table ------------------------------------------------------------------------------- */

static ftk_status
group_new(struct kiln_query *query, struct ftk_span key, struct query_group **group_out)
{
    struct query_groups *groups = &query->groups;
    size_t size = sizeof(**group_out) + query->aggregates.count * sizeof(struct aggregate);
    ftk_status rc;

    FTK_TRY(query_arena_zalloc(&groups->arena, size + key.size, (void **)group_out));
    if (key.size > 0)
        memcpy(key_of(query, *group_out), key.bytes, key.size);
    (*group_out)->key_size = key.size;
    *(groups->last == NULL ? &groups->first : &groups->last->next) = *group_out;
    groups->last = *group_out;
    groups->count++;
out:
    return rc;
}

static void
groups_forget(struct query_groups *groups)
{
    query_arena_reset(&groups->arena);
    groups->first = groups->last = groups->next = NULL;
    groups->count = 0;
}

static void
table_free(struct query_groups *groups)
{
    ftk_free(groups->table);
    groups->table = NULL;
    groups->capacity = 0;
}

static ftk_status
table_grow(struct query_groups *groups)
{
    size_t capacity = groups->capacity == 0 ? TABLE_CAPACITY_MIN : 2 * groups->capacity;
    ftk_status rc;

    table_free(groups);
    FTK_TRY(ftk_zalloc_array(sizeof(void *), capacity, (void **)&groups->table));
    groups->capacity = capacity;
    for (struct query_group *group = groups->first; group != NULL; group = group->next) {
        size_t at = group->hash & (capacity - 1);
        while (groups->table[at] != NULL)
            at = (at + 1) & (capacity - 1);
        groups->table[at] = group;
    }
out:
    return rc;
}

/* Move all groups to the sorter. */
static ftk_status
table_spill(struct kiln_query *query)
{
    struct query_groups *groups = &query->groups;
    struct ftk_buffer *row = &groups->row;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(query->group.count > 0 && !groups->has_pending);
    if (!groups->spilled)
        query_sorter_begin(&groups->sorter, query, groups->budget, UINT64_MAX);
    groups->spilled = true;
    table_free(groups);
    for (struct query_group *group = groups->first; group != NULL; group = group->next) {
        ftk_buffer_clear(row);
        ftk_buffer_reserve(row, 1);
        for (uint32_t i = 0; i < query->aggregates.count; i++) {
            const struct aggregate *aggregate = &group->aggregates[i];
            ftk_buffer_add(row, aggregate, sizeof(*aggregate));
            if (keeps_text(&query->aggregates.at[i]) && aggregate->count > 0)
                ftk_buffer_add(row, aggregate->text.bytes, aggregate->text.size);
        }
        FTK_TRY(ftk_buffer_status(row));
        FTK_TRY(query_sorter_add(&groups->sorter,
                                 (struct ftk_span){key_of(query, group), group->key_size},
                                 ftk_buffer_span(row)));
    }
    groups_forget(groups);
out:
    return rc;
}

/* -0.0 joins 0.0, and all NaNs form one group. */
static inline struct ftk_span
double_unified(struct ftk_span payload)
{
    static const uint8_t nan[] = {0x7f, 0xf8};
    uint64_t rank = query_rank(
        KILN_DOUBLE, query_payload_number(KILN_DOUBLE, payload.bytes, (uint32_t)payload.size));

    if (rank == KEYCODE_DOUBLE_NAN)
        return (struct ftk_span){nan, sizeof(nan)};
    return rank == QUERY_SIGN ? (struct ftk_span){nan, 0} : payload;
}

/* The sort key of the current record's value, borrowed from groups->row. */
FTK_NOINLINE struct ftk_span
any_unified(struct kiln_query *query, const struct query_column *column)
{
    struct query_groups *groups = &query->groups;
    kiln_datum value;

    query_first_value(query, column, &value);
    ftk_buffer_clear(&groups->row);
    query_key_put(&groups->row, column, &value);
    return ftk_buffer_span(&groups->row);
}

static inline ftk_status
key_build(struct kiln_query *query)
{
    struct ftk_buffer *key = &query->groups.key;

    key->size = 0;
    for (uint32_t i = 0; i < query->group.count; i++) {
        const struct query_cell *cell = &query->cells[query->group.at[i].slot];
        struct ftk_span payload = {cell->at, cell->count > 0 ? cell->size : 0};
        uint8_t *to;

        if (query->group.at[i].type == KILN_DOUBLE)
            payload = double_unified(payload);
        if (FTK_UNLIKELY(query->group.at[i].type == KILN_ANY) && cell->count > 0) {
            payload = any_unified(query, &query->group.at[i]);
            if (query->groups.row.failed)
                return ftk_buffer_status(&query->groups.row);
        }
        if (FTK_UNLIKELY(key->capacity - key->size < FTK_VARINT_MAX + payload.size) &&
            ftk_buffer_reserve(key, FTK_VARINT_MAX + payload.size) == NULL)
            return ftk_buffer_status(key);
        to = ftk_varint_put(key->bytes + key->size, cell->count > 0 ? payload.size + 1 : 0);
        if (payload.size > 0)
            memcpy(to, payload.bytes, payload.size);
        key->size = (size_t)(to - key->bytes) + payload.size;
    }
    return FTK_OK;
}

/* Is the current record's key one payload that fits in a word?  Such a key is hashed and compared
 * without being built. */
static inline bool
key_is_short(const struct kiln_query *query)
{
    const struct query_cell *cell = &query->cells[query->group.at[0].slot];

    return query->group.count == 1 && query->group.at[0].type != KILN_DOUBLE &&
           query->group.at[0].type != KILN_ANY && cell->count > 0 && cell->size <= sizeof(uint64_t);
}

/* For one size and seed this is a bijection (the finalizer of SplitMix64), so equal hashes mean
 * equal payloads. */
static inline uint64_t
short_hash(const struct query_cell *cell, uint64_t seed)
{
    uint64_t x = query_payload_bits(cell->at, cell->size) + seed * (2 * cell->size + 1);

    x = (x ^ x >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    x = (x ^ x >> 27) * UINT64_C(0x94d049bb133111eb);
    return x ^ x >> 31;
}

/* The group of the current record. */
static inline ftk_status
group_find(struct kiln_query *query, struct query_group **group_out)
{
    struct query_groups *groups = &query->groups;
    const struct ftk_buffer *key = &groups->key;
    const struct query_cell *cell = &query->cells[query->group.at[0].slot];
    const bool is_short = key_is_short(query);
    struct query_group *group;
    uint64_t hash;
    size_t at;
    ftk_status rc = FTK_OK;

    if (!is_short)
        FTK_TRY(key_build(query));
    if (FTK_UNLIKELY(groups->arena.used + groups->capacity * sizeof(void *) > groups->budget))
        FTK_TRY(table_spill(query));
    if (FTK_UNLIKELY(2 * groups->count >= groups->capacity))
        FTK_TRY(table_grow(groups));
    FTK_DEBUG_ASSERT(2 * groups->count < groups->capacity); /* so the probe ends */
    FTK_DEBUG_ASSERT(groups->count == 0 || groups->arena.used <= groups->budget); /* invariant 7 */
    /* The seed varies, so that no fixed set of values makes long probe sequences. */
    hash = is_short ? short_hash(cell, (uintptr_t)query)
                    : ftk_checksum(key->bytes, key->size, (uintptr_t)query);
    for (at = hash & (groups->capacity - 1); (group = groups->table[at]) != NULL;
         at = (at + 1) & (groups->capacity - 1))
        if (group->hash == hash &&
            (is_short ? *key_of(query, group) == cell->size + 1
                      : group->key_size == key->size &&
                            memcmp(key_of(query, group), key->bytes, key->size) == 0))
            break;
    if (group == NULL) {
        if (is_short)
            FTK_TRY(key_build(query));
        FTK_TRY(group_new(query, ftk_buffer_span(key), &group));
        group->hash = hash;
        groups->table[at] = group;
    }
    *group_out = group;
out:
    return rc;
}

/* ---- a run ----------------------------------------------------------------------------------- */

void
query_groups_reset(struct query_groups *groups)
{
    groups_forget(groups);
    table_free(groups);
    query_sorter_release(&groups->sorter);
    ftk_buffer_clear(&groups->key);
    groups->spilled = groups->has_pending = false;
}

void
query_groups_release(struct query_groups *groups)
{
    query_groups_reset(groups);
    query_arena_release(&groups->arena);
    ftk_buffer_release(&groups->key);
    ftk_buffer_release(&groups->row);
}

ftk_status
query_groups_begin(struct kiln_query *query)
{
    struct query_groups *groups = &query->groups;
    struct query_group *only;
    ftk_status rc;

    FTK_ASSERT(groups->count == 0 && groups->table == NULL && !groups->spilled);
    /* The table and its sorter get half each.  The result's sorter replaces the table. */
    groups->budget = (size_t)query->options.memory_bytes / 2;
    FTK_TRY(QUERY_NEW(&query->run, &groups->values, query->group.count + query->aggregates.count));
    if (query->group.count == 0)
        rc = group_new(query, (struct ftk_span){0}, &only);
out:
    return rc;
}

ftk_status
query_groups_add(struct kiln_query *query)
{
    struct query_group *group = query->groups.first;
    ftk_status rc = FTK_OK;

    if (query->group.count > 0)
        FTK_TRY(group_find(query, &group));
    for (uint32_t i = 0; i < query->aggregates.count; i++) {
        const struct query_column *column = &query->aggregates.at[i];
        const struct query_cell *cell = &query->cells[column->slot];

        if (column->select == KILN_SELECT_COUNT)
            group->aggregates[i].count += cell->count;
        else if (FTK_LIKELY(cell->count == 1))
            FTK_TRY(value_add(query, column, &group->aggregates[i], cell->type,
                              (struct ftk_span){cell->at, cell->size}));
        else if (cell->count > 1)
            FTK_TRY(values_add(query, column, &group->aggregates[i]));
    }
    query->source_done |= query->plan.first_only;
out:
    return rc;
}

void
query_groups_count(struct kiln_query *query, uint64_t count)
{
    FTK_ASSERT(query->counts_only && query->groups.count == 1);
    for (uint32_t i = 0; i < query->aggregates.count; i++)
        query->groups.first->aggregates[i].count += count;
}

static ftk_status
pending_read(struct query_groups *groups)
{
    ftk_status rc = query_sorter_next(&groups->sorter, &groups->pending_key, &groups->pending_row);

    groups->has_pending = rc == FTK_OK;
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
query_groups_finish(struct kiln_query *query)
{
    struct query_groups *groups = &query->groups;
    ftk_status rc = FTK_OK;

    table_free(groups);
    groups->next = groups->first;
    if (groups->spilled) {
        FTK_TRY(table_spill(query));
        FTK_TRY(query_sorter_finish(&groups->sorter));
        FTK_TRY(pending_read(groups));
    }
out:
    return rc;
}

/* Combine the parts of the sorter's next group into groups->next. */
static ftk_status
parts_combine(struct kiln_query *query)
{
    struct query_groups *groups = &query->groups;
    struct query_group *group;
    ftk_status rc;

    FTK_ASSERT(groups->spilled && groups->next == NULL);
    groups_forget(groups);
    FTK_TRY(group_new(query, groups->pending_key, &group));
    groups->next = group;
    do {
        struct ftk_reader row = {.left = groups->pending_row};
        for (uint32_t i = 0; i < query->aggregates.count; i++)
            FTK_TRY(partial_add(groups, &query->aggregates.at[i], &group->aggregates[i], &row));
        FTK_TRY(pending_read(groups));
    } while (groups->has_pending && groups->pending_key.size == group->key_size &&
             memcmp(groups->pending_key.bytes, key_of(query, group), group->key_size) == 0);
out:
    return rc;
}

ftk_status
query_groups_next(struct kiln_query *query)
{
    struct query_groups *groups = &query->groups;
    kiln_datum *value = groups->values;
    struct query_group *group;
    struct ftk_reader key = {0};
    uint32_t firsts = 0;
    ftk_status rc = FTK_OK;

    if (groups->has_pending)
        FTK_TRY(parts_combine(query));
    group = groups->next;
    if (group == NULL)
        FTK_TRY(FTK_ANSWER(FTK_NOTFOUND, "no further row"));
    groups->next = group->next;
    key.left = (struct ftk_span){key_of(query, group), group->key_size};
    for (uint32_t i = 0; i < query->group.count; i++, value++) {
        uint64_t size = ftk_reader_varint(&key);
        struct ftk_span payload = ftk_reader_span(&key, size > 0 ? size - 1 : 0);

        *value = (kiln_datum){0};
        if (query->group.at[i].type == KILN_ANY) {
            FTK_TRY(aggregate_value(query, &query->aggregates.at[firsts],
                                    &group->aggregates[firsts], value));
            firsts++;
        } else if (size > 0 && payload.size <= query->slots[query->group.at[i].slot].size_max) {
            query_payload_value(query->group.at[i].type, payload.bytes, (uint32_t)payload.size,
                                value);
        }
    }
    for (uint32_t i = 0; i < query->aggregates.count; i++, value++)
        FTK_TRY(aggregate_value(query, &query->aggregates.at[i], &group->aggregates[i], value));
    rc = query_tick(query, 1);
out:
    return rc;
}
