/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/index_unique.c -- unique indexes: have two records the same values?
 *
 * Unique: no two records have the same values in all parts.  Entries with a missing part conflict
 * with none (as NULL in SQL).  Texts that are truncated in the key are compared in the records.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/records/codec/keycode.h"
#include "engine/records/store/records_state.h"
#include "ftk/bytes.h"
#include "ftk/checksum.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"

enum { POLL_KEYS = 4096 };

/* ---- truncated texts: whole values are compared ---------------------------------------------- */

/* A combination of a record's values, by a checksum of its texts: only those of equal ones are
 * compared byte by byte. */
struct whole {
    uint64_t sum;
    kiln_container container;
    uint64_t id;
};

struct wholes {
    struct whole *list;
    size_t count, capacity;
    struct index_whole left, right; /* records that are looked at */
};

static void
wholes_release(struct wholes *wholes)
{
    ftk_free(wholes->list);
    index_whole_release(&wholes->left);
    index_whole_release(&wholes->right);
}

/* The text of a part; NULL: it has no text, and the key says all of it. */
static const struct record_item *
text_of(const struct index_whole *whole, const struct index_combination *combination, uint32_t part)
{
    const struct record_item *item;

    if (combination->items[part] == INDEX_NO_ITEM)
        return NULL;
    item = &whole->scan.record->items[combination->items[part]];
    return item->type == KILN_TEXT || item->type == KILN_BYTES ? item : NULL;
}

static uint64_t
texts_sum(const struct index_whole *whole, const struct dict_index *index,
          const struct index_combination *combination)
{
    uint64_t sum = 0;

    for (uint32_t p = 0; p < index->part_count; p++) {
        const struct record_item *item = text_of(whole, combination, p);
        if (item != NULL)
            sum = ftk_checksum(whole->scan.record->body + item->offset, item->bytes, sum + 1);
    }
    return sum;
}

/* Two combinations with the same key: are their texts the same to the end? */
static bool
texts_equal(const struct index_whole *left, const struct index_combination *a,
            const struct index_whole *right, const struct index_combination *b,
            const struct dict_index *index)
{
    for (uint32_t p = 0; p < index->part_count; p++) {
        const struct record_item *x = text_of(left, a, p), *y = text_of(right, b, p);
        FTK_ASSERT((x == NULL) == (y == NULL)); /* the key tells a missing value */
        if (x != NULL && ftk_bytes_compare(left->scan.record->body + x->offset, x->bytes,
                                           right->scan.record->body + y->offset, y->bytes) != 0)
            return false;
    }
    return true;
}

/* The combinations of a record that have these truncated values. */
static ftk_status
wholes_add(struct records_txn *state, const struct dict_index *index, struct whole whole,
           kiln_slice values, struct wholes *wholes)
{
    struct index_combination combination;
    bool more;
    ftk_status rc;

    FTK_TRY(index_whole_read(&wholes->left, state, index, whole.container, whole.id));
    more = index_whole_first(&wholes->left, index, values, &combination);
    for (; more; more = index_whole_next(&wholes->left, index, values, &combination)) {
        if (wholes->count == wholes->capacity) {
            size_t capacity = wholes->capacity == 0 ? 64 : 2 * wholes->capacity;
            void *memory = wholes->list;
            FTK_TRY(ftk_realloc(&memory, capacity * sizeof(*wholes->list)));
            wholes->list = memory;
            wholes->capacity = capacity;
        }
        whole.sum = texts_sum(&wholes->left, index, &combination);
        wholes->list[wholes->count++] = whole;
    }
out:
    return rc;
}

static int
whole_order(const void *left, const void *right)
{
    const struct whole *a = left, *b = right;

    if (a->sum != b->sum)
        return a->sum < b->sum ? -1 : 1;
    if (a->container != b->container)
        return a->container < b->container ? -1 : 1;
    return a->id < b->id ? -1 : a->id > b->id;
}

/* Have these two records a combination in common? */
static ftk_status
whole_equal(struct records_txn *state, const struct dict_index *index, const struct whole pair[2],
            kiln_slice values, struct wholes *wholes, bool *equal_out)
{
    struct index_whole *left = &wholes->left, *right = &wholes->right;
    struct index_combination a, b;
    bool more_left, more_right;
    ftk_status rc;

    *equal_out = false;
    FTK_TRY(index_whole_read(left, state, index, pair[0].container, pair[0].id));
    FTK_TRY(index_whole_read(right, state, index, pair[1].container, pair[1].id));
    more_left = index_whole_first(left, index, values, &a);
    for (; more_left; more_left = index_whole_next(left, index, values, &a)) {
        if (texts_sum(left, index, &a) != pair[0].sum)
            continue;
        more_right = index_whole_first(right, index, values, &b);
        for (; more_right; more_right = index_whole_next(right, index, values, &b)) {
            *equal_out = texts_equal(left, &a, right, &b, index);
            if (*equal_out)
                goto out;
        }
    }
out:
    return rc;
}

/* Two records of the list with the same whole values; false: none. */
static ftk_status
wholes_judge(struct records_txn *state, const struct dict_index *index, kiln_slice values,
             struct wholes *wholes, uint64_t ids_out[2], bool *conflict_out)
{
    ftk_status rc = FTK_OK;

    if (wholes->count > 1)
        qsort(wholes->list, wholes->count, sizeof(*wholes->list), whole_order);
    for (size_t i = 0; i + 1 < wholes->count && !*conflict_out; i++) {
        const struct whole *left = &wholes->list[i];
        for (size_t j = i + 1; j < wholes->count && !*conflict_out; j++) {
            const struct whole *right = &wholes->list[j];
            if (left->sum != right->sum)
                break;
            if (left->container == right->container && left->id == right->id)
                continue;
            FTK_TRY(whole_equal(state, index, (struct whole[2]){*left, *right}, values, wholes,
                                conflict_out));
            ids_out[0] = left->id;
            ids_out[1] = right->id;
        }
    }
out:
    return rc;
}

/* ---- one set of values ----------------------------------------------------------------------- */

/* Calls each for the entries with these values; a status other than FTK_OK ends it. */
struct run {
    struct records_txn *state;
    const struct dict_index *index;
    kiln_slice values;
    uint64_t ids[2]; /* of the first two entries */
    uint32_t entries;
    struct wholes *wholes; /* NULL: two entries are enough */
};

static ftk_status
run_entry(struct run *run, const uint8_t *key, size_t key_bytes)
{
    kiln_container container = 0;
    uint64_t id = 0;
    ftk_status rc;

    FTK_TRY(index_suffix_get(run->index, key + run->values.size, key + key_bytes, &container, &id));
    FTK_ASSERT(container != 0 && id != 0 && key_bytes > run->values.size);
    if (run->entries < 2)
        run->ids[run->entries] = id;
    run->entries++;
    if (run->wholes != NULL)
        FTK_TRY(wholes_add(run->state, run->index, (struct whole){.container = container, .id = id},
                           run->values, run->wholes));
out:
    return rc;
}

static ftk_status
run_walk(struct run *run, kiln_cursor *cursor)
{
    uint8_t copy[KILN_KEY_MAX];
    kiln_slice key;
    ftk_status rc;

    rc = kiln_cursor_seek(cursor, run->values.data, run->values.size);
    for (; rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, NULL));
        if (key.size < run->values.size || key.size > sizeof(copy) ||
            memcmp(key.data, run->values.data, run->values.size) != 0)
            goto out;
        memcpy(copy, key.data, key.size); /* records may be read */
        FTK_TRY(run_entry(run, copy, key.size));
        if (run->wholes == NULL && run->entries == 2)
            goto out;
    }
    if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    return rc;
}

ftk_status
index_unique_shared(struct records_txn *state, const struct dict_index *index, kiln_cursor *cursor,
                    kiln_slice values, bool *shared_out)
{
    struct run run = {.state = state, .index = index, .values = values};
    ftk_status rc = run_walk(&run, cursor);

    *shared_out = run.entries == 2;
    return rc;
}

ftk_status
index_unique_judge(struct records_txn *state, const struct dict_index *index, kiln_cursor *cursor,
                   kiln_slice values, bool truncated, uint64_t ids_out[2], bool *conflict_out)
{
    struct run run = {.state = state, .index = index, .values = values};
    struct wholes wholes = {0};
    ftk_status rc;

    *conflict_out = false;
    FTK_TRY(run_walk(&run, cursor));
    ids_out[0] = run.ids[0];
    ids_out[1] = run.ids[1];
    *conflict_out = run.entries == 2 && !truncated;
    if (run.entries == 2 && truncated) {
        run.entries = 0;
        run.wholes = &wholes;
        FTK_TRY(run_walk(&run, cursor));
        rc = wholes_judge(state, index, values, &wholes, ids_out, conflict_out);
    }
out:
    wholes_release(&wholes);
    return rc;
}

ftk_status
index_conflict_fail(const struct dict_index *index, const uint64_t ids[2])
{
    return FTK_FAIL(FTK_EXISTS,
                    "index '%.150s' is unique: records %llu and %llu have the same values",
                    index->name, (unsigned long long)ids[0], (unsigned long long)ids[1]);
}

/* ---- the whole index ------------------------------------------------------------------------- */

ftk_status
index_unique_walk(struct records_txn *state, const struct dict_index *index,
                  ftk_status (*each)(void *context, const uint64_t ids[2]), void *context)
{
    uint8_t last[KILN_KEY_MAX], present[KILN_KEY_MAX];
    size_t last_bytes = 0, values_bytes;
    kiln_cursor *cursor = NULL, *judge = NULL;
    bool told = false, conflict;
    uint64_t ids[2], keys = 0;
    unsigned flags;
    kiln_slice key;
    ftk_status rc;

    FTK_TRY(kiln_cursor_open(state->txn, index->coll, KILN_CURSOR_SCAN, &cursor));
    FTK_TRY(kiln_cursor_open(state->txn, index->coll, 0, &judge));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        if (each == NULL && ++keys % POLL_KEYS == 0)
            FTK_TRY(ftk_interrupt_check());
        FTK_TRY(kiln_cursor_item(cursor, &key, NULL));
        if (index_values_get(index, key.data, key.size, &values_bytes, &flags) != FTK_OK)
            continue; /* the check of entries tells of it */
        if ((flags & INDEX_CHANGE_MISSING) != 0)
            continue;
        if (last_bytes != values_bytes || memcmp(last, key.data, values_bytes) != 0) {
            memcpy(last, key.data, values_bytes);
            last_bytes = values_bytes;
            told = false;
            continue;
        }
        if (told)
            continue;
        told = true;
        FTK_ASSERT(last_bytes > 0 && last_bytes <= sizeof(present));
        memcpy(present, last, last_bytes);
        FTK_TRY(index_unique_judge(state, index, judge, (kiln_slice){present, last_bytes},
                                   (flags & INDEX_CHANGE_TRUNCATED) != 0, ids, &conflict));
        if (conflict)
            FTK_TRY(each != NULL ? each(context, ids) : index_conflict_fail(index, ids));
    }
    if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    kiln_cursor_close(judge);
    kiln_cursor_close(cursor);
    return rc;
}
