/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/records_run.c -- see engine/records/store/records_run.h. */
#include <string.h>

#include "engine/records/codec/keycode.h"
#include "engine/records/store/records_state.h"

enum { SHORT_BYTES = 16 };

static_assert(offsetof(struct record_item, offset) == sizeof(uint64_t), "see kind_of");

/* All of an item but the position and the size of its value. */
static inline uint64_t
kind_of(const struct record_item *item)
{
    uint64_t kind;

    memcpy(&kind, item, sizeof(kind));
    return kind;
}

/* ---- learning -------------------------------------------------------------------------------- */

/* Adding a record involves only checks of single items, and its index keys. */
static bool
is_plain(const struct records_txn *state, const struct dict_container *container)
{
    const struct dict *dict = state->dict;

    return !state->dict_own && dict->computed_count == 0 && dict->outdated_count == 0 &&
           container->defaults.size == 0 && !container->versions;
}

/* False: a key of this index may need a trait, or more than the record's top level. */
static bool
parts_learn(struct records_run *run, const struct records_lesson *lesson, uint32_t u)
{
    const struct index_plan_use *use = &lesson->plan->uses[u];
    const struct dict_index *index = use->index;
    struct index_batch *batch = &lesson->batches[lesson->by_use ? u : index->position];

    if (use->tested != NULL || index->container == 0 ||
        index->text_limit < SHORT_BYTES + KEYCODE_CUT_BYTES ||
        run->part_count + index->part_count > RECORDS_RUN_PARTS_MAX)
        return false;
    for (uint32_t p = 0; p < index->part_count; p++) {
        const struct index_slot *slot = &lesson->scan->slots[use->slots[p]];
        const struct record_item *item;

        if (slot->count != 1 || (index->parts[p].flags & KILN_DESCENDING) != 0)
            return false;
        item = &lesson->scan->record->items[slot->first];
        if (item->type == KILN_DOUBLE || item->type == KILN_BOOL ||
            lesson->dict->types.types[item->field] == KILN_ANY)
            return false;
        run->indexed |= UINT64_C(1) << item->field % RECORDS_RUN_PLACES;
        run->parts[run->part_count++] =
            (struct records_run_part){.batch = batch,
                                      .text_limit = (uint16_t)index->text_limit,
                                      .place = item->field % RECORDS_RUN_PLACES,
                                      .is_last = p + 1 == index->part_count};
    }
    return true;
}

static bool
kinds_learn(struct records_run *run, const struct kiln_record *record)
{
    uint64_t places = 0;

    for (uint32_t i = 0; i < record->item_count; i++) {
        const struct record_item *item = &record->items[i];
        const uint32_t place = item->field % RECORDS_RUN_PLACES;

        if (item->type == KILN_GROUP ||
            (run->kinds[place] != UINT64_MAX && run->kinds[place] != kind_of(item)))
            return false;
        run->kinds[place] = kind_of(item);
        run->repeatable |= places & UINT64_C(1) << place & ~run->indexed;
        places |= UINT64_C(1) << place;
    }
    return true;
}

void
records_run_teach(struct records_run *run, const struct records_lesson *lesson)
{
    const struct kiln_record *record = lesson->scan->record;

    FTK_ASSERT(lesson->plan->refusing == NULL);
    if (lesson->plan->derived_count > 0 || record->marked)
        return;
    if (run->gather != NULL) {
        (void)kinds_learn(run, record);
        return;
    }
    run->indexed = run->repeatable = run->part_count = 0;
    for (uint32_t u = 0; u < lesson->plan->use_count; u++)
        if (!parts_learn(run, lesson, u))
            return;
    memset(run->kinds, 0xff, sizeof(run->kinds));
    if (kinds_learn(run, record))
        run->gather = lesson->gather;
}

void
records_run_learn(struct records_txn *state, const struct dict_container *container,
                  const struct kiln_record *record)
{
    const struct index_plan *plan = dict_plan_of(state->dict, container);
    struct records_run *run = &state->run;
    const struct records_rules_txn *rules = &state->rules;
    const bool continues = run->changes + 1 == state->changes &&
                           run->container == container->number &&
                           run->is_exempt == rules->is_exempt;

    run->changes = state->changes;
    run->container = container->number;
    run->is_exempt = rules->is_exempt;
    run->has_rules = !rules->is_exempt && rules->table != NULL && !rules->table->is_simple;
    if (!continues)
        run->gather = NULL;
    if (continues && state->scan.record == record && is_plain(state, container))
        records_run_teach(run, &(struct records_lesson){state->dict, plan, &state->scan,
                                                        &state->gathers[container->position],
                                                        state->batches, .by_use = false});
}

/* ---- adding ---------------------------------------------------------------------------------- */

/* Find the items by their places.  False: one is not known or is repeated, or a part is missing. */
static inline bool
items_find(const struct records_run *run, const struct kiln_record *record,
           const struct record_item **items)
{
    const struct record_item *item = record->items;
    uint64_t unknown = 0, places = 0, repeated = 0;

    for (uint32_t left = record->item_count; left > 0; left--, item++) {
        const uint32_t place = item->field % RECORDS_RUN_PLACES;

        unknown |= kind_of(item) ^ run->kinds[place];
        repeated |= places & UINT64_C(1) << place;
        places |= UINT64_C(1) << place;
        items[place] = item;
    }
    return (unknown | (repeated & ~run->repeatable) | (~places & run->indexed)) == 0;
}

/* NULL: the value is truncated. */
FTK_NOINLINE uint8_t *
any_value_put(uint8_t *to, const struct kiln_record *record, const struct record_item *item,
              size_t text_limit)
{
    bool truncated = false;

    if (item->type != KILN_TEXT && item->type != KILN_BYTES)
        return keycode_int_put(to, record_item_int(record, item));
    to = keycode_text_put(to, record->body + item->offset, item->bytes, text_limit, &truncated);
    return truncated ? NULL : to;
}

/* The highest bit of the first byte that a key must escape, and perhaps of later ones. */
static inline uint64_t
escapes_of(uint64_t word)
{
    const uint64_t ones = UINT64_MAX / 255;

    return (word - 3 * ones) & ~word & 0x80 * ones;
}

/* As any_value_put.  A short value is read as two words, together with the bytes after it. */
FTK_INLINE uint8_t *
value_put(uint8_t *to, const struct kiln_record *record, const struct record_item *item,
          size_t text_limit)
{
    static const uint64_t ones_then_zeros[4] = {UINT64_MAX, UINT64_MAX};
    const size_t size = item->bytes;

    if (size > SHORT_BYTES || item->offset + (size_t)SHORT_BYTES > record->body_capacity)
        return any_value_put(to, record, item, text_limit);

    const uint8_t *from = record->body + item->offset;
    const uint8_t *mask = (const uint8_t *)ones_then_zeros + SHORT_BYTES - size;
    const uint64_t first = ftk_get_le64(from), second = ftk_get_le64(from + 8);

    if (item->type != KILN_TEXT && item->type != KILN_BYTES) {
        const uint64_t zigzag = first & ftk_get_le64(mask);

        return keycode_int_put(to, (int64_t)(zigzag >> 1 ^ (0 - (zigzag & 1))));
    }
    if ((escapes_of(first) & ftk_get_le64(mask)) | (escapes_of(second) & ftk_get_le64(mask + 8)))
        return any_value_put(to, record, item, text_limit);
    ftk_put_le64(to, first);
    ftk_put_le64(to + 8, second);
    to[size] = KEYCODE_END;
    return to + size + 1;
}

/* Write each key and its change after the end of its batch.  False: one does not fit. */
FTK_INLINE bool
keys_write(const struct records_run *run, const struct kiln_record *record,
           const struct record_item *const *items, uint64_t id)
{
    const struct records_run_part *part = run->parts, *const end = part + run->part_count;

    while (part < end) {
        const struct index_batch *batch = part->batch;
        const size_t offset = batch->keys_bytes;

        if (batch->keys_capacity - offset < KILN_KEY_MAX || batch->count == batch->capacity)
            return false;

        struct index_change *change = &batch->changes[batch->count];
        uint8_t *const key = batch->keys + offset, *to = key;

        do {
            to = value_put(to, record, items[part->place], part->text_limit);
            if (to == NULL)
                return false;
        } while (!part++->is_last);
        *change = (struct index_change){.offset = (uint32_t)offset,
                                        .key_bytes = (uint32_t)(keycode_number_put(to, id) - key),
                                        .values_bytes = (uint32_t)(to - key)};
    }
    return true;
}

/* Make the written keys part of their batches.  Returns what they add to the pending bytes. */
static inline size_t
keys_keep(const struct records_run *run)
{
    size_t bytes = 0;

    for (const struct records_run_part *part = run->parts; part < run->parts + run->part_count;
         part++) {
        if (!part->is_last)
            continue;

        const uint32_t key_bytes = part->batch->changes[part->batch->count++].key_bytes;

        part->batch->keys_bytes += key_bytes;
        bytes += key_bytes + INDEX_CHANGE_BYTES;
    }
    return bytes;
}

/* Does the run take the record?  Its keys are then written, but not yet kept. */
FTK_INLINE bool
takes(const struct records_run *run, const struct kiln_record *record, uint64_t id)
{
    const struct record_gather *gather = run->gather;
    const struct record_item *items[RECORDS_RUN_PLACES];

    return record->body_bytes <= RECORDS_WHOLE_BYTES_MAX && gather->count < gather->capacity &&
           record->body_bytes <= gather->bodies_capacity - gather->bodies_bytes &&
           items_find(run, record, items) && keys_write(run, record, items, id);
}

bool
records_run_append(const struct records_run *run, const struct kiln_record *record, uint64_t id)
{
    if (run->gather == NULL || !takes(run, record, id))
        return false;
    (void)keys_keep(run);
    record_gather_append(run->gather, id, record);
    return true;
}

FTK_INLINE bool
run_add(struct records_txn *state, const struct kiln_record *record, uint64_t *id_inout)
{
    struct records_run *run = &state->run;
    struct record_gather *gather = run->gather;
    const uint64_t id = *id_inout != 0 ? *id_inout : record_gather_last(gather) + 1;

    FTK_ASSERT(gather->known);
    if (id <= gather->high || gather->bodies_bytes >= RECORDS_GATHER_BYTES_MAX ||
        state->pending_bytes >= state->pending_bytes_max || !takes(run, record, id))
        return false;
    if (FTK_UNLIKELY(gather->feed != KILN_FEED_OFF)) {
        const struct feed_record change = {.type = KILN_CHANGE_INSERT, .id = id};

        if (records_feed_stage(state, gather->container, change, record) != FTK_OK)
            return false; /* the general path reports it */
        feed_hooks.keep(state->txn);
    }
    state->pending_bytes += keys_keep(run) + record->body_bytes + RECORDS_GATHERED_BYTES;
    run->changes = ++state->changes;
    if (*id_inout == 0)
        gather->given = gather->floor = id;
    *id_inout = id;
    record_gather_append(gather, id, record);
    return true;
}

/* The general path reports why a record is not admitted. */
FTK_NOINLINE bool
ruled_add(struct records_txn *state, const struct kiln_record *record, uint64_t *id_inout)
{
    kiln_row_write write = {KILN_ROW_INSERT, state->run.container, *id_inout, record};

    if (record->depth != 0 || records_admit(state, state->run.gather->container, &write) != FTK_OK)
        return false;
    if (state->run.gather == NULL || !run_add(state, write.record, &write.id))
        return false;
    *id_inout = write.id;
    return true;
}

bool
records_run_add(struct records_txn *state, kiln_container container,
                const struct kiln_record *record, uint64_t *id_inout)
{
    const struct records_run *run = &state->run;

    if (run->changes != state->changes || run->container != container || run->gather == NULL)
        return false;
    if (run->is_exempt != state->rules.is_exempt)
        return false;
    return FTK_UNLIKELY(run->has_rules) ? ruled_add(state, record, id_inout)
                                        : run_add(state, record, id_inout);
}
