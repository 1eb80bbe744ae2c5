/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records_read.c -- one record read, from its collection or from the gather.
 */
#include <string.h>

#include "engine/records/codec/record_fills.h"
#include "engine/records/store/records_state.h"
#include "ftk/bytes.h"
#include "ftk/mem.h"

static void
key_put(uint8_t key[8], uint64_t id)
{
    ftk_put_be64(key, id);
}

ftk_status
records_absent_fail(const struct dict_container *container, uint64_t id)
{
    return FTK_FAIL(FTK_NOTFOUND, "container '%s' has no record %llu", container->name,
                    (unsigned long long)id);
}

ftk_status
records_value_read(struct records_txn *state, kiln_coll coll, kiln_slice key,
                   struct kiln_record *record, size_t *bytes_inout)
{
    size_t start = *bytes_inout, done = 0, part;
    uint64_t bytes;
    ftk_status rc;

    FTK_ASSERT(start <= record->body_capacity);
    FTK_TRY(kiln_value_size(state->txn, coll, key.data, key.size, &bytes));
    if (bytes > RECORD_BYTES_MAX - start)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "collection %u: invalid record size of %llu bytes", coll,
                         (unsigned long long)(start + bytes)));
    FTK_TRY(record_body_room(record, start + (size_t)bytes));
    for (; done < bytes; done += part) {
        FTK_TRY(kiln_value_read(state->txn, coll, key.data, key.size, done,
                                record->body + start + done, (size_t)bytes - done, &part));
        if (part == 0)
            FTK_TRY(FTK_FAIL(FTK_CORRUPT, "collection %u: truncated value", coll));
    }
    *bytes_inout = start + done;
out:
    return rc;
}

/* ---- from a value to a record ---------------------------------------------------------------- */

ftk_status
records_body_decode(struct records_txn *state, const struct dict_container *container, uint64_t id,
                    kiln_slice body, struct kiln_record *record)
{
    char text[FTK_ERROR_TEXT_MAX];
    ftk_status rc = record_decode(record, &state->dict->types, body.data, body.size);

    if (FTK_UNLIKELY(record->marked) && rc == FTK_OK)
        records_marks_prune(state->dict, container->number, record);
    if (FTK_UNLIKELY(rc == FTK_CORRUPT)) {
        memcpy(text, ftk_error_last()->text, sizeof(text));
        rc = FTK_FAIL(FTK_CORRUPT, "container '%s', record %llu: %.160s", container->name,
                      (unsigned long long)id, text);
    }
    return rc;
}

kiln_slice
records_lacked(const struct dict_container *container, uint64_t id,
               const struct record_stored *marks)
{
    if (marks->version != 0 || marks->in_parts)
        return (kiln_slice){0};
    return record_fills_lacked(container->fills, id, marks->fills);
}

static ftk_status
marked_decode(struct records_txn *state, const struct dict_container *container, uint64_t id,
              kiln_slice value, struct kiln_record *record)
{
    struct record_stored stored;
    ftk_status rc;

    kiln_record_clear(record);
    if (!record_marks_get(&value, &stored) || (stored.version != 0 && !container->versions))
        return FTK_FAIL(FTK_CORRUPT, "container '%s', record %llu: malformed marks",
                        container->name, (unsigned long long)id);
    if (stored.in_parts) {
        FTK_TRY(record_body_room(record, value.size));
        memmove(record->body, value.data, value.size);
        stored.directory_bytes = (uint32_t)value.size;
    } else {
        const kiln_slice lacked = records_lacked(container, id, &stored);

        if (lacked.size > 0)
            FTK_TRY(record_fills_append(record, value, lacked, &value));
        FTK_TRY(records_body_decode(state, container, id, value, record));
    }
    if (stored.version == 0 && container->versions) /* it is older than the setting */
        stored.version = 1;
    stored.pruned = record->stored.pruned;
    record->stored = stored;
out:
    return rc;
}

ftk_status
records_head_decode(struct records_txn *state, const struct dict_container *container, uint64_t id,
                    kiln_slice value, struct kiln_record *record)
{
    if (FTK_UNLIKELY(container->versions || id <= container->filled_id ||
                     (value.size > 0 && *(const uint8_t *)value.data <= RECORD_MARK_LAST)))
        return marked_decode(state, container, id, value, record);
    return records_body_decode(state, container, id, value, record);
}

/* A value too large to be borrowed. */
static ftk_status
large_head_read(struct records_txn *state, const struct dict_container *container, uint64_t id,
                struct kiln_record *record)
{
    uint8_t key[8];
    size_t bytes = 0;
    ftk_status rc;

    key_put(key, id);
    kiln_record_clear(record);
    FTK_TRY(
        records_value_read(state, container->coll, (kiln_slice){key, sizeof(key)}, record, &bytes));
    rc = records_head_decode(state, container, id, (kiln_slice){record->body, bytes}, record);
out:
    return rc;
}

/* A head was read with this status. */
static inline ftk_status
rest_read(struct records_txn *state, const struct dict_container *container, uint64_t id,
          ftk_status rc, struct kiln_record *record)
{
    if (FTK_UNLIKELY(rc == FTK_OK && record->stored.in_parts))
        return records_parts_read(state, container, id, record);
    return rc;
}

/* ---- gathered records ------------------------------------------------------------------------ */

const struct record_gather *
records_gathered(const struct records_txn *state, const struct dict_container *container)
{
    const struct record_gather *gather;

    if (FTK_LIKELY(state->used_count ==
                   0)) /* always so in a read transaction, which has no gathers */
        return NULL;
    FTK_ASSERT(container->position < state->gather_capacity);
    gather = &state->gathers[container->position];
    return gather->count == 0 ? NULL : gather;
}

ftk_status
records_read_gathered(struct records_txn *state, const struct dict_container *container,
                      uint64_t *id_inout, struct kiln_record *record)
{
    const struct record_gather *gather = records_gathered(state, container);
    uint32_t low = 0, high = gather->count, first;

    while (low < high) {
        uint32_t middle = (low + high) / 2;
        if (ftk_get_be64(&gather->keys[middle]) < *id_inout)
            low = middle + 1;
        else
            high = middle;
    }
    if (low == gather->count)
        return FTK_ANSWER(FTK_NOTFOUND, "no further record");
    *id_inout = ftk_get_be64(&gather->keys[low]);
    first = low == 0 ? 0 : gather->ends[low - 1];
    FTK_ASSERT(first <= gather->ends[low] && gather->ends[low] <= gather->bodies_bytes);
    if (record == NULL)
        return FTK_OK;
    return records_head_decode(state, container, *id_inout,
                               (kiln_slice){gather->bodies + first, gather->ends[low] - first},
                               record);
}

/* ---- read ------------------------------------------------------------------------------------ */

ftk_status
records_read_head(struct records_txn *state, const struct dict_container *container, uint64_t id,
                  struct kiln_record *record)
{
    const struct record_gather *gather = records_gathered(state, container);
    uint64_t met = id;
    uint8_t key[8];
    struct extension_peek peek;
    ftk_status rc;

    FTK_ASSERT(id != 0); /* row 0 is no record */
    state->read_id = id;
    if (gather != NULL && id >= ftk_get_be64(&gather->keys[0])) { /* the collection has none such */
        rc = records_read_gathered(state, container, &met, record);
        if (rc == FTK_OK && met == id)
            return rc;
        kiln_record_clear(record);
        return rc == FTK_OK ? FTK_ANSWER(FTK_NOTFOUND, "no such record") : rc;
    }
    key_put(key, id);
    rc = extension_peek(state->txn, container->coll, (kiln_slice){key, sizeof(key)}, &peek);
    if (FTK_LIKELY(rc == FTK_OK)) {
        rc = records_head_decode(state, container, id, peek.value, record);
        extension_peek_end(state->txn, &peek);
        return rc;
    }
    kiln_record_clear(record);
    if (rc == FTK_TOOBIG)
        rc = large_head_read(state, container, id, record);
    return rc;
}

ftk_status
records_read(struct records_txn *state, const struct dict_container *container, uint64_t id,
             struct kiln_record *record)
{
    return rest_read(state, container, id, records_read_head(state, container, id, record), record);
}

ftk_status
records_cursor_read(struct records_txn *state, const struct dict_container *container,
                    kiln_cursor *cursor, uint64_t *id_out, struct kiln_record *record)
{
    kiln_slice key, value;
    uint8_t copy[8];
    ftk_status rc;

    rc = kiln_cursor_item(cursor, &key, NULL);
    if (rc != FTK_OK)
        return rc;
    if (key.size != 8)
        return FTK_FAIL(FTK_CORRUPT, "container '%s': invalid key of %zu bytes", container->name,
                        key.size);
    memcpy(copy, key.data, sizeof(copy));
    *id_out = ftk_get_be64(copy);
    if (record == NULL)
        return FTK_OK;
    rc = kiln_cursor_item(cursor, NULL, &value);
    if (FTK_LIKELY(rc == FTK_OK))
        rc = records_head_decode(state, container, *id_out, value, record);
    else if (rc == FTK_TOOBIG)
        rc = large_head_read(state, container, *id_out, record);
    return rest_read(state, container, *id_out, rc, record);
}

ftk_status
records_each(struct records_txn *state, const struct dict_container *container,
             ftk_status (*each)(void *context, uint64_t id, const struct kiln_record *record),
             void *context)
{
    static const uint8_t first[8] = {0, 0, 0, 0, 0, 0, 0, 1};
    kiln_cursor *cursor = NULL;
    struct kiln_record record;
    uint64_t id;
    ftk_status rc;

    record_init(&record);
    FTK_TRY(kiln_cursor_open(state->txn, container->coll, KILN_CURSOR_SCAN, &cursor));
    for (rc = kiln_cursor_seek(cursor, first, sizeof(first)); rc == FTK_OK;
         rc = kiln_cursor_next(cursor)) {
        FTK_TRY(records_cursor_read(state, container, cursor, &id, &record));
        FTK_TRY(each(context, id, &record));
    }
    if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    kiln_cursor_close(cursor);
    record_release(&record);
    return rc;
}
