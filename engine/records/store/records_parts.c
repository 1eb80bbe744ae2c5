/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records_parts.c -- the parts of large records: read, fetched ahead, checked.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/records/store/records_select.h"
#include "ftk/mem.h"

enum { FETCH_PARTS = 256 }; /* are asked for together */
enum { SMALL_DIRECTORY_BYTES = 128 };

static ftk_status
part_fail(const struct dict_container *container, uint64_t id, uint64_t number, const char *what)
{
    return FTK_FAIL(FTK_CORRUPT, "container '%s', record %llu: part %llu %s", container->name,
                    (unsigned long long)id, (unsigned long long)number, what);
}

ftk_status
records_part_next(const struct dict_container *container, uint64_t id, struct ftk_span *directory,
                  struct record_part *part)
{
    if (FTK_LIKELY(record_part_next(directory, part)))
        return FTK_OK;
    return FTK_FAIL(FTK_CORRUPT, "container '%s', record %llu: malformed directory",
                    container->name, (unsigned long long)id);
}

ftk_status
records_part_read(struct records_txn *state, const struct dict_container *container, uint64_t id,
                  const struct record_part *part, struct kiln_record *record, size_t *bytes_inout)
{
    uint8_t key[RECORD_PART_KEY_BYTES];
    size_t start = *bytes_inout;
    kiln_coll coll;
    ftk_status rc;

    record_part_key(key, id, part->number);
    FTK_TRY(records_parts_coll(state, container, false, &coll));
    if (coll != 0)
        rc = records_value_read(state, coll, (kiln_slice){key, sizeof(key)}, record, bytes_inout);
    if (coll == 0 || rc == FTK_NOTFOUND)
        rc = part_fail(container, id, part->number, "is missing");
    else if (rc == FTK_OK && (*bytes_inout == start ||
                              !record_part_fits(part, record->body + start, *bytes_inout - start)))
        rc = part_fail(container, id, part->number, "does not match the directory");
out:
    return rc;
}

/* ---- fetch ----------------------------------------------------------------------------------- */

/* Keys of parts that are going to be read. */
struct fetch {
    uint8_t keys[FETCH_PARTS][RECORD_PART_KEY_BYTES];
    size_t count, most;
};

static void
fetch_begin(struct fetch *fetch, const struct records_txn *state)
{
    size_t most = extension_fetch_max(state->txn);

    fetch->count = 0;
    fetch->most = most == 0 ? 1 : most < FETCH_PARTS ? most : FETCH_PARTS;
}

static void
fetch_add(struct fetch *fetch, uint64_t id, struct ftk_span *directory)
{
    struct record_part part;

    while (fetch->count < fetch->most && directory->size > 0) {
        if (record_part_next(directory, &part))
            record_part_key(fetch->keys[fetch->count++], id, part.number);
        else
            directory->size = 0;
    }
}

static int
key_order(const void *left, const void *right)
{
    return memcmp(left, right, RECORD_PART_KEY_BYTES);
}

/* So many pages were missing.  An error is met again by who reads the part. */
static size_t
fetch_end(struct fetch *fetch, struct records_txn *state, kiln_coll coll)
{
    kiln_slice keys[FETCH_PARTS];
    size_t fetched = 0;

    qsort(fetch->keys, fetch->count, sizeof(fetch->keys[0]), key_order);
    for (size_t i = 0; i < fetch->count; i++)
        keys[i] = (kiln_slice){fetch->keys[i], sizeof(fetch->keys[i])};
    if (coll != 0 && fetch->count > 0)
        (void)extension_fetch(state->txn, coll, keys, fetch->count, &fetched);
    fetch->count = 0;
    return fetched;
}

size_t
records_parts_fetch(struct records_txn *state, const struct dict_container *container,
                    const kiln_slice *keys, size_t count)
{
    size_t fetched = 0, most = extension_fetch_max(state->txn);
    uint64_t read_id = state->read_id;
    struct kiln_record head;
    struct fetch fetch;
    kiln_coll coll;

    if (records_parts_coll(state, container, false, &coll) != FTK_OK || coll == 0)
        return 0;
    record_init(&head);
    fetch_begin(&fetch, state);
    for (size_t i = 0; i < count && fetched < most; i++) {
        uint64_t id = ftk_get_be64(keys[i].data);
        struct ftk_span directory = {NULL, 0};
        if (id != 0 && records_read_head(state, container, id, &head) == FTK_OK)
            directory = record_directory(&head);
        while (directory.size > 0 && fetched < most) {
            fetch_add(&fetch, id, &directory);
            if (fetch.count == fetch.most)
                fetched += fetch_end(&fetch, state, coll);
        }
    }
    if (fetched < most)
        fetched += fetch_end(&fetch, state, coll);
    record_release(&head);
    state->read_id = read_id; /* the program has read none of them */
    return fetched;
}

/* ---- read ------------------------------------------------------------------------------------ */

ftk_status
records_parts_read(struct records_txn *state, const struct dict_container *container, uint64_t id,
                   struct kiln_record *record)
{
    return records_parts_select(state, container, id, NULL, record);
}

static bool
part_is_skipped(struct records_selection *selection, const struct record_part *part)
{
    if (selection == NULL || record_part_has(part, selection->wants, selection->context))
        return false;
    selection->skipped = true;
    return true;
}

static bool
part_is_outlined(const struct records_txn *state, struct records_selection *selection,
                 const struct record_part *part, bool is_first)
{
    return part->items == 1 &&
           records_outline_empties(state, selection, record_part_field(part),
                                   (uint64_t)part->units * RECORD_PART_UNIT, is_first);
}

/* Read the next parts together, unless that saves no wait.  *ahead_inout passes them. */
static void
parts_fetch(struct records_txn *state, kiln_coll coll, uint64_t id,
            struct records_selection *selection, struct ftk_span *ahead_inout)
{
    struct record_part part;
    struct fetch fetch;

    fetch_begin(&fetch, state);
    while (fetch.count < fetch.most && ahead_inout->size > 0) {
        if (!record_part_next(ahead_inout, &part))
            ahead_inout->size = 0;
        else if (!part_is_skipped(selection, &part) &&
                 !part_is_outlined(state, selection, &part, true))
            record_part_key(fetch.keys[fetch.count++], id, part.number);
    }
    if (fetch.count > 1)
        (void)fetch_end(&fetch, state, coll);
}

/* Only the header of the part's one item is read. */
static ftk_status
part_measure(struct records_txn *state, kiln_coll coll, uint64_t id, const struct record_part *part,
             struct records_selection *selection)
{
    uint8_t key[RECORD_PART_KEY_BYTES], head[RECORDS_ITEM_HEAD_BYTES];
    size_t size;
    ftk_status rc;

    record_part_key(key, id, part->number);
    FTK_TRY(kiln_value_read(state->txn, coll, key, sizeof(key), 0, head, sizeof(head), &size));
    records_outline_measure(state, selection, (struct ftk_span){head, size});
out:
    return rc;
}

ftk_status
records_parts_select(struct records_txn *state, const struct dict_container *container, uint64_t id,
                     struct records_selection *selection, struct kiln_record *record)
{
    struct record_stored stored = record->stored;
    uint8_t small[SMALL_DIRECTORY_BYTES];
    struct ftk_buffer copy = {0};
    struct ftk_span directory, ahead;
    struct record_part part;
    size_t bytes = 0;
    kiln_coll coll;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(stored.in_parts && stored.directory_bytes > 0 && record->item_count == 0);
    directory = (struct ftk_span){small, stored.directory_bytes}; /* the parts overwrite it */
    if (directory.size <= sizeof(small)) {
        memcpy(small, record->body, directory.size);
    } else {
        ftk_buffer_add(&copy, record->body, directory.size);
        directory.bytes = copy.bytes;
    }
    kiln_record_clear(record);
    FTK_TRY(ftk_buffer_status(&copy));
    FTK_TRY(records_parts_coll(state, container, false, &coll));
    ahead = directory;
    while (directory.size > 0) {
        const struct ftk_span from = directory;

        FTK_TRY(records_part_next(container, id, &directory, &part));
        if (part_is_skipped(selection, &part))
            continue;
        if (!part_is_outlined(state, selection, &part, bytes == 0)) {
            if (from.size <= ahead.size) {
                ahead = from;
                parts_fetch(state, coll, id, selection, &ahead);
            }
            FTK_TRY(records_part_read(state, container, id, &part, record, &bytes));
            continue;
        }
        rc = selection->measure != NULL ? part_measure(state, coll, id, &part, selection) : FTK_OK;
        FTK_TRY(rc == FTK_NOTFOUND ? part_fail(container, id, part.number, "is missing") : rc);
        FTK_TRY(records_outline_put(record, record_part_field(&part), &bytes));
    }
    FTK_TRY(records_body_decode(state, container, id, (kiln_slice){record->body, bytes}, record));
    record->stored = (struct record_stored){
        .version = stored.version, .in_parts = true, .pruned = record->stored.pruned};
out:
    ftk_buffer_release(&copy);
    return rc;
}

/* ---- check ----------------------------------------------------------------------------------- */

/* The parts of one record, as the collection of parts has them and as its directory names them. */
struct census {
    uint64_t id;
    uint64_t found, named;
};

static ftk_status
census_begin(struct records_txn *state, const struct dict_container *container,
             struct census *census, struct kiln_record *head)
{
    struct ftk_span directory;
    struct record_part part;
    ftk_status rc = records_read_head(state, container, census->id, head);

    census->found = census->named = 0;
    directory = record_directory(head);
    while (directory.size > 0 && record_part_next(&directory, &part))
        census->named++;
    return rc == FTK_NOTFOUND || rc == FTK_CORRUPT ? FTK_OK : rc;
}

/* Whoever reads a record finds the parts that it lacks; so as many as it names are the same. */
static void
census_end(const struct dict_container *container, const struct census *census,
           void (*fault)(void *context), void *context)
{
    if (census->found == census->named)
        return;
    (void)FTK_FAIL(FTK_CORRUPT,
                   "container '%s', record %llu: %llu parts are stored, but %llu are expected",
                   container->name, (unsigned long long)census->id,
                   (unsigned long long)census->found, (unsigned long long)census->named);
    fault(context);
}

ftk_status
records_parts_check(struct records_txn *state, const struct dict_container *container,
                    const struct extension_check_calls *calls, void (*fault)(void *context),
                    void *context)
{
    static const uint8_t key_gone[RECORD_PART_KEY_BYTES];
    struct census census = {0, 0, 0};
    kiln_cursor *cursor = NULL;
    struct kiln_record head;
    kiln_slice key;
    uint64_t gone;
    kiln_coll coll;
    ftk_status rc;

    record_init(&head);
    FTK_TRY(records_version_gone(state, container, &gone));
    FTK_TRY(records_parts_coll(state, container, false, &coll));
    if (coll == 0)
        goto out;
    FTK_TRY(kiln_cursor_open(state->txn, coll, 0, &cursor));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, NULL));
        if (key.size == sizeof(key_gone) && container->versions &&
            memcmp(key.data, key_gone, key.size) == 0)
            continue;
        if (key.size != RECORD_PART_KEY_BYTES || ftk_get_be64(key.data) == 0)
            FTK_TRY(
                FTK_FAIL(FTK_CORRUPT, "container '%s': malformed key of a part", container->name));
        if (ftk_get_be64(key.data) != census.id) {
            census_end(container, &census, fault, context);
            census.id = ftk_get_be64(key.data);
            FTK_TRY(calls->step(calls->context, 0));
            FTK_TRY(census_begin(state, container, &census, &head));
        }
        census.found++;
    }
    if (rc == FTK_NOTFOUND) {
        census_end(container, &census, fault, context);
        rc = FTK_OK;
    }
out:
    if (rc == FTK_CORRUPT)
        fault(context);
    kiln_cursor_close(cursor);
    record_release(&head);
    return rc == FTK_CORRUPT ? FTK_OK : rc;
}
