/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/search/records_probe.c -- checks one record against the unique indexes, without a
 * flush.
 *
 * An entry exists if its last buffered change is a put, or if it is in the tree and has no buffered
 * change.  A hash table over the batch finds the buffered changes with given values.  It is built
 * only when a probe needs it, and holds the last change of each key.
 *
 * Two rare cases flush and use a cursor instead: a truncated text, whose rest is only in the other
 * record, and values with so many buffered changes that the hash chain would make probes slow.
 */
#include <stdio.h>
#include <string.h>

#include "engine/records/codec/record_edit.h"
#include "engine/records/search/index_cursor.h"
#include "engine/records/store/records_state.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"
#include "internal/kiln_frontend.h"

enum { CHAIN_MAX = 16, SLOTS_MIN = 256, SHOWN_BYTES_MAX = 60 };

struct probe {
    struct records_txn *state;
    const struct dict_index *index;
    const struct index_plan_use *use;
    const struct kiln_record *record;
    const struct index_scan *scan; /* of the record */
    kiln_container container;
    uint64_t id;     /* whose entries are ignored */
    kiln_index only; /* 0: every unique index is searched */
    bool explains;   /* a conflict gets a message */
    struct index_combination combination;
    kiln_slice values; /* of the combination, as in a key */
    /* The buffered changes with these values; CHAIN_MAX: there may be more. */
    const struct index_change *chain[CHAIN_MAX];
    uint32_t chain_count;
    kiln_container other_container;
    uint64_t other; /* 0: no conflict was found */
};

/* ---- the hash table of a batch --------------------------------------------------------------- */

/* A slot holds 32 bits of the hash above the number of a change plus one.  0 is an empty slot. */
static const struct index_change *
slot_change(const struct index_batch *batch, uint64_t slot)
{
    return &batch->changes[(uint32_t)slot - 1];
}

static bool
change_has_key(const struct index_batch *batch, const struct index_change *change, kiln_slice key)
{
    return change->key_bytes == key.size &&
           memcmp(batch->keys + change->offset, key.data, key.size) == 0;
}

static void
table_insert(struct index_batch *batch, uint32_t number)
{
    const struct index_change *change = &batch->changes[number];
    kiln_slice key = {batch->keys + change->offset, change->key_bytes};
    uint32_t hash = (uint32_t)ftk_checksum(key.data, change->values_bytes, 0);
    uint32_t mask = batch->slot_count - 1, at = hash & mask, others = 0;

    if ((change->flags & INDEX_CHANGE_MISSING) != 0)
        return;
    for (; batch->slots[at] != 0; at = (at + 1) & mask) {
        if (batch->slots[at] >> 32 != hash)
            continue;
        if (change_has_key(batch, slot_change(batch, batch->slots[at]), key))
            break;
        if (++others == CHAIN_MAX)
            return; /* a probe of these values flushes */
    }
    batch->slots[at] = (uint64_t)hash << 32 | (number + 1);
}

/* Adds the changes that were buffered since the last probe. */
static ftk_status
table_update(struct index_batch *batch)
{
    uint32_t slot_count = SLOTS_MIN;
    ftk_status rc = FTK_OK;

    if (batch->hashed_count == 0 || batch->count > batch->slot_count / 2) {
        void *memory = batch->slots;
        while (slot_count / 4 < batch->count)
            slot_count *= 2;
        if (slot_count != batch->slot_count)
            FTK_TRY(ftk_realloc(&memory, slot_count * sizeof(*batch->slots)));
        batch->slots = memset(memory, 0, slot_count * sizeof(*batch->slots));
        batch->slot_count = slot_count;
        batch->hashed_count = 0;
    }
    while (batch->hashed_count < batch->count)
        table_insert(batch, batch->hashed_count++);
out:
    return rc;
}

/* A collision of the 32 bits adds a change with other values, which no key of the probe equals. */
static void
chain_collect(struct probe *probe, const struct index_batch *batch)
{
    uint32_t hash = (uint32_t)ftk_checksum(probe->values.data, probe->values.size, 0);
    uint32_t mask = batch->slot_count - 1;

    for (uint32_t at = hash & mask; batch->slots[at] != 0; at = (at + 1) & mask)
        if (batch->slots[at] >> 32 == hash && probe->chain_count < CHAIN_MAX)
            probe->chain[probe->chain_count++] = slot_change(batch, batch->slots[at]);
}

/* ---- one combination of values --------------------------------------------------------------- */

static bool
key_has_values(const struct probe *probe, kiln_slice key)
{
    return key.size > probe->values.size &&
           memcmp(key.data, probe->values.data, probe->values.size) == 0;
}

static void
holder_note(struct probe *probe, kiln_container container, uint64_t id)
{
    if (container != probe->container || id != probe->id) {
        probe->other_container = container;
        probe->other = id;
    }
}

static ftk_status
key_note(struct probe *probe, kiln_slice key)
{
    const uint8_t *bytes = key.data;
    kiln_container container = 0;
    uint64_t id = 0;
    ftk_status rc = index_suffix_get(probe->index, bytes + probe->values.size, bytes + key.size,
                                     &container, &id);

    if (rc == FTK_OK)
        holder_note(probe, container, id);
    return rc;
}

static ftk_status
buffer_search(struct probe *probe, const struct index_batch *batch)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < probe->chain_count && probe->other == 0 && rc == FTK_OK; i++) {
        kiln_slice key = {batch->keys + probe->chain[i]->offset, probe->chain[i]->key_bytes};
        if ((probe->chain[i]->flags & INDEX_CHANGE_DELETE) == 0 && key_has_values(probe, key))
            rc = key_note(probe, key);
    }
    return rc;
}

static ftk_status
tree_search(struct probe *probe, const struct index_batch *batch)
{
    kiln_cursor *cursor = NULL;
    kiln_slice key;
    ftk_status rc;

    FTK_TRY(kiln_cursor_open(probe->state->txn, probe->index->coll, 0, &cursor));
    rc = kiln_cursor_seek(cursor, probe->values.data, probe->values.size);
    for (; rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        bool buffered = false;
        FTK_TRY(kiln_cursor_item(cursor, &key, NULL));
        if (!key_has_values(probe, key))
            break;
        for (uint32_t i = 0; i < probe->chain_count; i++)
            buffered |= change_has_key(batch, probe->chain[i], key);
        if (!buffered)
            FTK_TRY(key_note(probe, key));
        if (probe->other != 0)
            break;
    }
    if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    kiln_cursor_close(cursor);
    return rc;
}

/* The values before their transforms.  A slot of the view lists its keys in the order of those. */
static void
items_get(const struct probe *probe, kiln_item *items)
{
    const struct index_scan *scan = probe->scan;

    for (uint32_t p = 0; p < probe->index->part_count; p++) {
        uint32_t item = probe->combination.items[p] - scan->slots[probe->use->slots[p]].first +
                        scan->slots[probe->use->sources[p]].first;
        record_item_value(scan->record, &scan->record->items[item], &items[p]);
    }
}

/* Flushes, and compares whole values. */
static ftk_status
cursor_search(struct probe *probe)
{
    kiln_item items[KILN_INDEX_PARTS_MAX];
    kiln_index_range range = {
        .size = sizeof(range), .equal = items, .equal_count = probe->index->part_count};
    struct index_move move = {.state = probe->state, .index = probe->index};
    kiln_index_cursor *cursor = NULL;
    ftk_status rc;

    probe->other = 0;
    items_get(probe, items);
    FTK_TRY(records_flush(probe->state));
    FTK_TRY(index_cursor_open(probe->state->txn, probe->index->number, &range, &cursor));
    move.text = cursor->text;
    while (probe->other == 0 && (rc = index_cursor_move(cursor, &move)) == FTK_OK)
        holder_note(probe, move.container, move.id);
    if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    index_cursor_close(cursor);
    return rc;
}

static ftk_status
combination_probe(struct probe *probe)
{
    struct index_batch *batch = &probe->state->batches[probe->index->position];
    uint8_t key[KILN_KEY_MAX];
    unsigned flags = 0;
    uint8_t *end =
        index_values_put(key, probe->scan->record, probe->index, &probe->combination, &flags);
    ftk_status rc = FTK_OK;

    if ((flags & INDEX_CHANGE_MISSING) != 0)
        return FTK_OK;
    probe->values = (kiln_slice){key, (size_t)(end - key)};
    probe->chain_count = 0;
    if (batch->count > 0) {
        FTK_TRY(table_update(batch));
        chain_collect(probe, batch);
    }
    if (probe->chain_count < CHAIN_MAX) {
        FTK_TRY(buffer_search(probe, batch));
        if (probe->other == 0)
            FTK_TRY(tree_search(probe, batch));
    }
    if (probe->chain_count == CHAIN_MAX ||
        (probe->other != 0 && (flags & INDEX_CHANGE_TRUNCATED) != 0))
        rc = cursor_search(probe);
out:
    probe->values = (kiln_slice){NULL, 0};
    return rc;
}

/* ---- the call -------------------------------------------------------------------------------- */

static char *
text_add(char *to, const char *text, size_t size_max)
{
    return mempcpy(to, text, strnlen(text, size_max));
}

/* Appends a value for a message, shortened.  Returns the end, which is not terminated. */
static char *
value_show(kiln_item item, char *text)
{
    size_t limit = item.type == KILN_TEXT ? SHOWN_BYTES_MAX : SHOWN_BYTES_MAX / 2, size;
    bool sized = item.type == KILN_TEXT || item.type == KILN_BYTES;
    bool cut = sized && item.data.size > limit;
    const char *quote = sized || item.type == KILN_DATETIME ? "'" : "";
    char plain[2 * SHOWN_BYTES_MAX];

    if (cut) {
        const uint8_t *bytes = item.data.data;
        item.data.size = limit;
        while (item.type == KILN_TEXT && (bytes[item.data.size] & 0xc0) == 0x80)
            item.data.size--;
    }
    if (kiln_item_to_text(&item, plain, sizeof(plain), &size) != KILN_OK)
        plain[0] = '\0';
    text = text_add(text_add(text, quote, 1), plain, sizeof(plain));
    return text_add(text_add(text, "...", cut ? 3 : 0), quote, 1);
}

static ftk_status
conflict_fail(const struct probe *probe)
{
    const struct dict_index *index = probe->index;
    kiln_item items[KILN_INDEX_PARTS_MAX],
        id = {.type = KILN_INT, .integer = (int64_t)probe->other};
    char text[480], *end = text_add(text_add(text, "index '", 7), index->name, 80);

    end = text_add(end, "' is unique, and record ", 24);
    if (id.integer < 0)
        end += snprintf(end, 24, "%llu", (unsigned long long)probe->other);
    else
        end = value_show(id, end);
    const char *values = end = text_add(end, " already has ", 13);
    items_get(probe, items);
    for (uint32_t p = 0; p < index->part_count && end - values < 120; p++) {
        end = text_add(end, ", ", p > 0 ? 2 : 0);
        end = text_add(end, dict_field_name(probe->state->dict, index->parts[p].field), 60);
        end = value_show(items[p], text_add(end, " = ", 3));
    }
    FTK_ASSERT(end < text + sizeof(text));
    *end = '\0';
    return FTK_FAIL(FTK_EXISTS, "%s", text);
}

static ftk_status
index_probe(struct probe *probe, const struct index_plan_use *use)
{
    const struct index_scan *scan = probe->scan;
    bool more = index_combination_first(scan, use, &probe->combination);
    ftk_status rc = FTK_OK;

    probe->index = use->index;
    probe->use = use;
    /* Storing a record with more combinations fails. */
    for (uint32_t n = 0; more && n < INDEX_COMBINATIONS_MAX; n++) {
        FTK_TRY(combination_probe(probe));
        if (probe->other != 0)
            FTK_TRY(probe->explains ? conflict_fail(probe) : FTK_ANSWER(FTK_EXISTS, "a conflict"));
        more = index_combination_next(scan, use, &probe->combination);
    }
out:
    return rc;
}

static ftk_status
record_probe(kiln_txn *txn, struct probe *probe, uint64_t *other_out)
{
    const struct dict_container *found;
    const struct index_plan *plan;
    struct kiln_record completed = {0};
    struct index_scan own;
    ftk_status rc;

    *other_out = 0;
    FTK_TRY(record_closed_check(probe->record));
    FTK_TRY(records_enter_write(txn, &probe->state));
    FTK_TRY(records_container(probe->state, probe->container, &found));
    if (found->defaults.size > 0 && probe->id == 0 && probe->only == 0) {
        FTK_TRY(records_defaults_add(probe->state, found, &probe->record));
        FTK_TRY(kiln_record_copy(&completed, probe->record)); /* a flush may free the original */
        probe->record = &completed;
    }
    plan = dict_plan_of(probe->state->dict, found);
    own = probe->state->scan; /* likewise */
    probe->state->scan = (struct index_scan){0};
    probe->scan = &own;
    rc = (probe->only == 0 ? index_scan : index_scan_values)(&own, probe->state->dict, plan,
                                                             probe->record);
    bool searched = probe->only == 0;
    for (uint32_t u = 0; u < plan->use_count && rc == FTK_OK; u++) {
        const struct dict_index *index = plan->uses[u].index;
        if ((index->flags & KILN_UNIQUE) == 0 || index->state != DICT_INDEX_READY ||
            (probe->only != 0 && index->number != probe->only))
            continue;
        searched = true;
        rc = index_probe(probe, &plan->uses[u]);
    }
    if (rc == FTK_OK && !searched)
        rc = FTK_FAIL(FTK_STATE, "index %u is no ready unique index of container '%s'", probe->only,
                      found->name);
    if (rc == FTK_EXISTS && probe->other_container == probe->container)
        *other_out = probe->other;
    if (probe->state->scan.slots != NULL)
        index_scan_release(&probe->state->scan);
    probe->state->scan = own;
out:
    if (completed.body != NULL || completed.items != NULL)
        record_release(&completed);
    probe->record = NULL;
    probe->scan = NULL;
    return rc;
}

kiln_status
kiln_record_check_unique(kiln_txn *txn, kiln_container container, uint64_t id,
                         const kiln_record *record, uint64_t *other_out)
{
    struct probe probe = {.container = container, .id = id, .record = record, .explains = true};

    return extension_answer(txn, record_probe(txn, &probe, other_out));
}

kiln_status
kiln_record_find_unique(kiln_txn *txn, kiln_container container, kiln_index index, uint64_t id,
                        const kiln_record *record, uint64_t *other_out)
{
    struct probe probe = {.container = container, .id = id, .record = record, .only = index};
    ftk_status rc = record_probe(txn, &probe, other_out);

    if (rc == FTK_OK)
        rc = FTK_ANSWER(FTK_NOTFOUND, "no record has these values");
    return extension_answer(txn, rc == FTK_EXISTS ? FTK_OK : rc);
}
