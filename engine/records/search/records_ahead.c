/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/search/records_ahead.c -- records that are going to be wanted are read together.
 *
 * A record that is not in the cache costs its reader a wait for the device.  The device serves many
 * reads in the time of one; so who names his records before he comes to them waits once for all.
 * A cursor of an index names them itself: when the record of the entry that it gave last was read,
 * and was missing, it looks at the next few entries, and then at twice as many each time, for as
 * long as some are missing, and over a third of the last few were read.  After a look that was of
 * less use it takes more records in a row to begin again.  One search with one record, records that
 * are in the cache, and a program that reads few of them, cost next to nothing.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/records/search/records_search.h"
#include "engine/records/store/records_state.h"
#include "ftk/bytes.h"
#include "ftk/mem.h"

enum { WINDOW_FIRST = INDEX_AHEAD_JUDGED, WINDOW_MAX = 512 }; /* entries */
enum {
    USED_PART = 3,  /* more than this part of the judged entries must have their records read */
    DOUBT_MAX = 31, /* records in a row: one more always begins a window */
};

/* Ascending ids, which are lost. */
static ftk_status
ids_fetch(struct records_txn *state, const struct dict_container *container, uint64_t *ids,
          size_t count, size_t *fetched_out)
{
    kiln_slice *keys = NULL;
    ftk_status rc;

    *fetched_out = 0;
    FTK_TRY(FTK_NEW_ARRAY(&keys, count));
    for (size_t i = 0; i < count; i++) {
        ftk_put_be64(&ids[i], ids[i]);
        keys[i] = (kiln_slice){&ids[i], sizeof(ids[i])};
    }
    FTK_TRY(extension_fetch(state->txn, container->coll, keys, count, fetched_out));
    *fetched_out += records_parts_fetch(state, container, keys, count);
out:
    ftk_free(keys);
    return rc;
}

kiln_status
kiln_record_prefetch(kiln_txn *txn, kiln_container container, const uint64_t *ids, size_t count)
{
    const struct dict_container *found;
    struct records_txn *state;
    uint64_t *sorted = NULL;
    size_t fetched;
    ftk_status rc;

    if (ids == NULL && count > 0)
        return extension_answer(txn, FTK_FAIL(FTK_INVALID, "ids is NULL"));
    FTK_TRY(records_enter(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    if (count == 0)
        goto out;
    FTK_TRY(FTK_NEW_ARRAY(&sorted, count));
    memcpy(sorted, ids, count * sizeof(*ids));
    qsort(sorted, count, sizeof(*sorted), ftk_u64_order);
    rc = ids_fetch(state, found, sorted, count, &fetched);
out:
    ftk_free(sorted);
    return extension_answer(txn, rc);
}

/* ---- for a cursor of an index ---------------------------------------------------------------- */

struct place {
    kiln_container container;
    uint64_t id;
};

static int
place_order(const void *left, const void *right)
{
    const struct place *a = left, *b = right;

    if (a->container != b->container)
        return a->container < b->container ? -1 : 1;
    return ftk_u64_order(&a->id, &b->id);
}

/* Where the records of the next entries are; their number. */
static uint32_t
places_find(const struct dict_index *index, kiln_cursor *scout, bool backward, uint32_t count,
            struct place *places)
{
    size_t values_bytes;
    unsigned flags;
    kiln_slice key;
    uint32_t n = 0;

    while (n < count && extension_cursor_step(scout, backward, &key) == FTK_OK &&
           index_values_get(index, key.data, key.size, &values_bytes, &flags) == FTK_OK &&
           index_suffix_get(index, (const uint8_t *)key.data + values_bytes,
                            (const uint8_t *)key.data + key.size, &places[n].container,
                            &places[n].id) == FTK_OK)
        n++;
    return n;
}

/* The records of these places; so many pages were missing. */
static size_t
places_fetch(struct records_txn *state, struct place *places, uint32_t count)
{
    uint64_t ids[WINDOW_MAX];
    size_t fetched, all = 0;

    qsort(places, count, sizeof(*places), place_order);
    for (uint32_t i = 0, n; i < count; i += n) {
        const struct dict_container *container =
            dict_container_of(state->dict, places[i].container);
        for (n = 0; i + n < count && places[i + n].container == places[i].container; n++)
            ids[n] = places[i + n].id;
        if (container != NULL && ids_fetch(state, container, ids, n, &fetched) == FTK_OK)
            all += fetched;
    }
    return all;
}

/* Nothing depends on it: an error is met again by who comes to the entry, or to its record. */
void
index_ahead_look(struct index_ahead *ahead, struct records_txn *state,
                 const struct dict_index *index, kiln_slice key, bool backward)
{
    size_t window = ahead->window == 0 ? WINDOW_FIRST : 2 * (size_t)ahead->window;
    size_t pages_max = extension_fetch_max(state->txn), pages;
    size_t most = pages_max < WINDOW_MAX ? pages_max : WINDOW_MAX;
    struct place places[WINDOW_MAX];
    uint32_t judged = ahead->window < INDEX_AHEAD_JUDGED ? ahead->window : INDEX_AHEAD_JUDGED;
    bool read = ahead->used * USED_PART > judged;

    window = window < most ? window : most;
    if (!read && ahead->doubt < DOUBT_MAX)
        ahead->doubt = 2 * ahead->doubt + 1;
    else if (read && ahead->window > WINDOW_FIRST)
        ahead->doubt = 0;
    ahead->window = ahead->left = ahead->used = 0;
    if (!read || kiln_cursor_seek(ahead->scout, key.data, key.size) != KILN_OK)
        return;
    ahead->left = places_find(index, ahead->scout, backward, (uint32_t)window, places);
    pages = places_fetch(state, places, ahead->left);
    if (pages == 0)
        ahead->left = 0;
    ahead->window = ahead->left;
    if (2 * pages > pages_max) /* twice as many records of this size would not be read */
        ahead->window = (uint32_t)((ahead->left * pages_max / pages + 1) / 2);
}
