/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records_write.c -- one record written to its container, or erased: whole, or
 * as a head and parts (README, rules 9 and 10).  Indexes are the caller's business.
 */
#include "engine/records/codec/record_edit.h"
#include "engine/records/codec/record_fills.h"
#include "engine/records/store/records_state.h"
#include "ftk/mem.h"

enum { WHOLE_PAGES_MAX = 4 }; /* with large pages, more than RECORDS_WHOLE_BYTES_MAX stays whole */

/* ---- the collection of parts ----------------------------------------------------------------- */

struct parts_creation {
    const struct dict_container *container;
    kiln_coll coll;
};

/* The new collection is compressed if the container is. */
static ftk_status
parts_create(kiln_txn *txn, void *context)
{
    struct parts_creation *creation = context;
    kiln_compression_info info = KILN_COMPRESSION_INFO_INIT;
    ftk_status rc;

    FTK_TRY(extension_compression(txn, &creation->container->coll, 1, KILN_MEASURE_NONE, &info));
    FTK_TRY(
        dict_coll_open(txn, 'p', creation->container->number, KILN_COLL_CREATE, &creation->coll));
    if (info.enabled)
        rc = extension_compress(txn, creation->coll, KILN_COMPRESS_ON);
out:
    return rc;
}

ftk_status
records_parts_coll(struct records_txn *state, const struct dict_container *container, bool create,
                   kiln_coll *coll_out)
{
    struct parts_creation creation = {container, 0};
    ftk_status rc = FTK_OK;

    if (state->parts_of != container->number || (create && state->parts_coll == 0)) {
        rc = dict_coll_open(state->txn, 'p', container->number, 0, &creation.coll);
        if (rc == FTK_NOTFOUND)
            rc = create ? extension_statement(state->txn, parts_create, &creation) : FTK_OK;
        state->parts_coll = creation.coll;
        state->parts_of = rc == FTK_OK ? container->number : 0;
    }
    *coll_out = rc == FTK_OK ? state->parts_coll : 0;
    return rc;
}

ftk_status
records_statement(struct records_txn *state, ftk_status (*change)(kiln_txn *txn, void *context),
                  void *context)
{
    ftk_status rc = extension_statement(state->txn, change, context);

    if (rc != FTK_OK)
        state->parts_of = 0; /* the collection may have been made in it */
    return rc;
}

ftk_status
records_part_write(struct records_txn *state, const struct dict_container *container, uint64_t id,
                   uint64_t number, kiln_slice bytes)
{
    uint8_t key[RECORD_PART_KEY_BYTES];
    kiln_coll coll;
    ftk_status rc;

    FTK_ASSERT(id != 0 && number != 0);
    record_part_key(key, id, number);
    FTK_TRY(records_parts_coll(state, container, bytes.size > 0, &coll));
    if (bytes.size > 0)
        rc = extension_put(state->txn, coll, (kiln_slice){key, sizeof(key)}, bytes,
                           KILN_PUT_REPLACE);
    else if (coll != 0)
        rc = extension_delete(state->txn, coll, (kiln_slice){key, sizeof(key)});
    if (bytes.size == 0 && rc == FTK_NOTFOUND) /* a damaged record can still be removed */
        rc = FTK_OK;
out:
    return rc;
}

/* ---- one record ------------------------------------------------------------------------------ */

ftk_status
records_value_write(struct records_txn *state, const struct dict_container *container, uint64_t id,
                    kiln_slice value, uint32_t flags)
{
    uint8_t key[8];
    ftk_status rc;

    FTK_ASSERT(id != 0); /* key 0 is the row of the highest id */
    ftk_put_be64(key, id);
    rc = extension_put(state->txn, container->coll, (kiln_slice){key, sizeof(key)}, value, flags);
    if (rc == FTK_EXISTS)
        rc = FTK_FAIL(FTK_EXISTS, "container '%s' already has a record %llu", container->name,
                      (unsigned long long)id);
    return rc == FTK_NOTFOUND ? records_absent_fail(container, id) : rc;
}

bool
records_go_in_parts(const struct records_txn *state, const struct dict_container *container,
                    const struct kiln_record *record)
{
    if (FTK_LIKELY(record->body_bytes <= RECORDS_WHOLE_BYTES_MAX) ||
        record->body_bytes <= WHOLE_PAGES_MAX * extension_page_bytes(state->txn))
        return false;
    for (uint32_t i = 0; record->marked && i < record->item_count; i++)
        if (record->items[i].field == 0) /* a directory cannot list a mark */
            return false;
    /* One item gains nothing from a directory, but that it need not be copied behind a version. */
    return container->versions || record_item_after(record, 0) < record->item_count;
}

struct record_stored
records_marks_of(const struct dict_container *container, uint64_t id, uint64_t version,
                 bool in_parts)
{
    struct record_stored marks = {.version = version, .in_parts = in_parts};

    if (version == 0 && !in_parts && id <= container->filled_id)
        marks.fills = record_fills_count(container->fills);
    return marks;
}

/* What is written, or erased (record is NULL). */
struct writing {
    struct records_txn *state;
    const struct dict_container *container;
    uint64_t id, version;
    const struct kiln_record *record;
    const struct record_stored *old;
};

/* Erase the old parts with a higher number than `kept`. */
static ftk_status
parts_erase(const struct writing *writing, uint64_t kept)
{
    struct kiln_record head;
    struct ftk_span directory;
    struct record_part part;
    ftk_status rc;

    record_init(&head);
    FTK_TRY(records_read_head(writing->state, writing->container, writing->id, &head));
    directory = record_directory(&head);
    while (directory.size > 0) {
        FTK_TRY(records_part_next(writing->container, writing->id, &directory, &part));
        if (part.number > kept)
            FTK_TRY(records_part_write(writing->state, writing->container, writing->id, part.number,
                                       (kiln_slice){NULL, 0}));
    }
out:
    record_release(&head);
    return rc;
}

/* Is the part stored with these bytes?  If it cannot be read, it is written again. */
static bool
part_is_stored(const struct writing *writing, uint64_t number, kiln_slice bytes)
{
    kiln_txn *txn = writing->state->txn;
    uint8_t key[RECORD_PART_KEY_BYTES];
    void *stored;
    size_t read;
    uint64_t size;
    kiln_coll coll;

    record_part_key(key, writing->id, number);
    if (records_parts_coll(writing->state, writing->container, false, &coll) != FTK_OK ||
        coll == 0 || kiln_value_size(txn, coll, key, sizeof(key), &size) != KILN_OK ||
        size != bytes.size || ftk_alloc(bytes.size, &stored) != FTK_OK)
        return false;
    bool is_same =
        kiln_value_read(txn, coll, key, sizeof(key), 0, stored, bytes.size, &read) == KILN_OK;

    is_same = is_same && read == bytes.size && memcmp(stored, bytes.data, read) == 0;
    ftk_free(stored);
    return is_same;
}

/* Write the parts that have changed, erase the surplus ones, and add all entries to the head. */
static ftk_status
parts_write(const struct writing *writing, struct ftk_buffer *head)
{
    const struct kiln_record *record = writing->record;
    size_t page_bytes = extension_page_bytes(writing->state->txn);
    const bool had_parts = writing->old != NULL && writing->old->in_parts;
    uint64_t number = 1;
    ftk_status rc = FTK_OK;

    for (uint32_t first = 0, end; first < record->item_count; first = end, number++) {
        end = record_part_end(record, first, page_bytes, RECORD_PART_SPARE_FIRST);
        FTK_TRY(record_part_put(head, number, record, first, end));
        const kiln_slice bytes = record_range_bytes(record, first, end);

        if (!had_parts || !part_is_stored(writing, number, bytes))
            FTK_TRY(records_part_write(writing->state, writing->container, writing->id, number,
                                       bytes));
    }
    if (had_parts)
        rc = parts_erase(writing, number - 1);
out:
    return rc;
}

static ftk_status
store(const struct writing *writing)
{
    struct records_txn *state = writing->state;
    const struct kiln_record *record = writing->record;
    kiln_slice value = {record->body, record->body_bytes};
    bool in_parts = records_go_in_parts(state, writing->container, record);
    const struct record_stored marks =
        records_marks_of(writing->container, writing->id, writing->version, in_parts);
    ftk_status rc = FTK_OK;

    if (in_parts || marks.version != 0 || marks.fills != 0) {
        record_marks_begin(&state->value, marks);
        if (in_parts)
            FTK_TRY(parts_write(writing, &state->value));
        else
            ftk_buffer_add(&state->value, record->body, record->body_bytes);
        FTK_TRY(ftk_buffer_status(&state->value));
        value = (kiln_slice){state->value.bytes, state->value.size};
    }
    rc = records_value_write(state, writing->container, writing->id, value,
                             writing->old == NULL ? KILN_PUT_INSERT : KILN_PUT_UPDATE);
out:
    return rc;
}

static ftk_status
change(kiln_txn *txn, void *context)
{
    const struct writing *writing = context;
    uint8_t key[8];
    ftk_status rc = FTK_OK;

    if (writing->old != NULL && writing->old->in_parts &&
        (writing->record == NULL ||
         !records_go_in_parts(writing->state, writing->container, writing->record)))
        FTK_TRY(parts_erase(writing, 0));
    ftk_put_be64(key, writing->id);
    if (writing->record != NULL)
        rc = store(writing);
    else
        rc = extension_delete(txn, writing->container->coll, (kiln_slice){key, sizeof(key)});
out:
    return rc;
}

ftk_status
records_write(struct records_txn *state, const struct dict_container *container, uint64_t id,
              const struct kiln_record *record, const struct record_stored *old, uint64_t version)
{
    struct writing writing = {state, container, id, version, record, old};

    FTK_ASSERT(records_is_admitted(state));
    FTK_ASSERT(record == NULL ? old != NULL
                              : record->depth == 0 && (version != 0) == container->versions);
    const bool needs_mark = version != 0 || id <= container->filled_id;

    if (FTK_LIKELY(record != NULL && old != NULL && !old->in_parts && !needs_mark &&
                   record->body_bytes <= RECORDS_WHOLE_BYTES_MAX)) /* the usual update */
        return records_value_write(state, container, id,
                                   (kiln_slice){record->body, record->body_bytes}, KILN_PUT_UPDATE);
    if ((old != NULL && old->in_parts) ||
        (record != NULL && records_go_in_parts(state, container, record)))
        return records_statement(state, change, &writing);
    return change(state->txn, &writing);
}
