/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_backfill.c -- the claims of records that are older than their global index.
 *
 * A partition with such records has not prepared the pending schema change until a client has taken
 * their claims to the owners.  The container is frozen meanwhile.  The row BACKFILL_KEY lists the
 * indexes that wait.  If the client reports a duplicate or stays away, the partition fails to
 * prepare, which undoes the change and removes its claims.
 */
#include <string.h>

#include "batch/batch_internal.h"
#include "batch/schema_change.h"
#include "protocol/partitions/partition_claim.h"

#define BACKFILL_KEY "backfill"

enum {
    CHECKS_MAX = 200, /* without a client; the leader checks at most every 50 ms */
    PAGE_CLAIMS = 2048,
    PAGE_RECORDS = 8192,
    DUPLICATE_BYTES_MAX = 230,
};

struct backfill {
    kiln_txn *txn;
    kiln_coll coll;
    uint32_t checks;           /* since the client's last request */
    struct ftk_buffer indexes; /* 4 bytes each */
    char duplicate[DUPLICATE_BYTES_MAX + 1];
};

/* ---- the row, which is absent if no index waits ---- */

static ftk_status
backfill_load(kiln_txn *txn, struct backfill *backfill)
{
    struct ftk_reader reader;
    struct ftk_span indexes;
    kiln_slice row;
    ftk_status rc;

    *backfill = (struct backfill){.txn = txn};
    FTK_TRY(kiln_coll_open(txn, BATCH_RULES, 0, &backfill->coll));
    FTK_TRY(kiln_get(txn, backfill->coll, BACKFILL_KEY, strlen(BACKFILL_KEY), &row));
    reader = (struct ftk_reader){.left = {row.data, row.size}};
    backfill->checks = ftk_reader_u32(&reader);
    indexes = ftk_reader_span(&reader, (uint64_t)ftk_reader_u32(&reader) * 4);
    if (reader.failed || reader.left.size > DUPLICATE_BYTES_MAX)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "the collection " BATCH_RULES " has an invalid backfill"));
    ftk_reader_copy(&reader, backfill->duplicate, reader.left.size);
    ftk_buffer_add(&backfill->indexes, indexes.bytes, indexes.size);
    rc = ftk_buffer_status(&backfill->indexes);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
backfill_store(const struct backfill *backfill)
{
    struct ftk_buffer row = {0};
    ftk_status rc;

    FTK_TRY(ftk_buffer_status(&backfill->indexes));
    if (backfill->indexes.size == 0) {
        rc = kiln_delete(backfill->txn, backfill->coll, BACKFILL_KEY, strlen(BACKFILL_KEY));
        rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
        goto out;
    }
    ftk_buffer_u32(&row, backfill->checks);
    ftk_buffer_u32(&row, (uint32_t)(backfill->indexes.size / 4));
    ftk_buffer_add(&row, backfill->indexes.bytes, backfill->indexes.size);
    ftk_buffer_add(&row, backfill->duplicate, strlen(backfill->duplicate));
    FTK_TRY(ftk_buffer_status(&row));
    rc = kiln_put(backfill->txn, backfill->coll, BACKFILL_KEY, strlen(BACKFILL_KEY), row.bytes,
                  row.size, 0);
out:
    ftk_buffer_release(&row);
    return rc;
}

/* ---- for schema_apply.c ---- */

ftk_status
batch__backfill_begin(kiln_txn *txn, const struct partition_schema *current,
                      const struct partition_schema *pending)
{
    struct backfill backfill = {.txn = txn};
    ftk_status rc;

    FTK_TRY(kiln_coll_open(txn, BATCH_RULES, 0, &backfill.coll));
    for (uint32_t i = 0; i < pending->index_count; i++) {
        const struct partition_index *index = &pending->indexes[i];
        uint64_t count = 0;

        if (schema_change_backfills(current, pending, index))
            FTK_TRY(kiln_container_count(txn, index->container, &count));
        if (count > 0)
            ftk_buffer_u32(&backfill.indexes, index->id);
    }
    rc = backfill_store(&backfill);
out:
    ftk_buffer_release(&backfill.indexes);
    return rc;
}

ftk_status
batch__backfill_check(kiln_txn *txn, bool *waits_out)
{
    struct backfill backfill;
    ftk_status rc = backfill_load(txn, &backfill);

    *waits_out = backfill.indexes.size > 0;
    if (rc != FTK_OK || !*waits_out)
        goto out;
    if (backfill.duplicate[0] != 0)
        FTK_TRY(FTK_FAIL(FTK_EXISTS, "%s", backfill.duplicate));
    if (++backfill.checks > CHECKS_MAX)
        FTK_TRY(FTK_FAIL(
            FTK_STATE, "no client is checking the existing records for the unique index; send "
                       "the change with KILN.TXN or a newer client, and a timeout that suffices"));
    rc = backfill_store(&backfill);
out:
    ftk_buffer_release(&backfill.indexes);
    return rc;
}

/* ---- for split_fill.c ---- */

/* A successor has applied the pending change to a part of its records, so its own row is void. */
ftk_status
batch__backfill_inherit(kiln_txn *source, kiln_txn *successor)
{
    struct backfill backfill;
    ftk_status rc;

    FTK_TRY(backfill_load(source, &backfill));
    backfill.txn = successor;
    FTK_TRY(kiln_coll_open(successor, BATCH_RULES, 0, &backfill.coll));
    rc = backfill_store(&backfill);
out:
    ftk_buffer_release(&backfill.indexes);
    return rc;
}

/* ---- BACKFILL index from duplicate ---- */

/* *from_inout becomes the id at which the next page begins, or 0.  A failed index has no claims,
 * and undoes the change once the backfill has ended. */
static ftk_status
page_gather(struct batch_step *step, kiln_index index, uint64_t *from_inout)
{
    kiln_index_info info = {.size = sizeof(info)};
    kiln_record_cursor *cursor = NULL;
    ftk_status rc;

    FTK_TRY(kiln_index_describe(step->txn, index, &info));
    if (info.state == KILN_INDEX_FAILED) {
        *from_inout = 0;
        goto out;
    }
    FTK_TRY(kiln_record_cursor_open(step->txn, info.container, *from_inout, &cursor));
    for (unsigned records = 0;
         (rc = kiln_record_cursor_next(cursor, from_inout, step->records[0])) == FTK_OK;
         records++) {
        if (records == PAGE_RECORDS ||
            step->claims.own.size >= (size_t)PAGE_CLAIMS * PARTITION_CLAIM_BYTES)
            goto out;
        FTK_TRY(batch__claims_gather(step, index, *from_inout, true));
    }
    *from_inout = 0;
    rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
out:
    kiln_record_cursor_close(cursor);
    return rc;
}

ftk_status
batch__backfill_run(struct batch_step *step)
{
    const struct ftk_span duplicate = step->arguments[2];
    struct backfill backfill = {0};
    struct ftk_buffer *indexes = &backfill.indexes;
    uint64_t index, from = 0;
    size_t at = 0;
    ftk_status rc;

    if (step->rules.count == 0 || step->batch->count != 4)
        return FTK_FAIL(FTK_INVALID, "it is a step of the client's protocol between partitions");
    FTK_TRY(batch__number(step->arguments[0], "an index", INT32_MAX, &index));
    if (!batch__is_word(step->arguments[1], "0"))
        FTK_TRY(batch__number(step->arguments[1], "an id", INT64_MAX, &from));
    FTK_TRY(batch__claims_await(step, (kiln_index)index));
    FTK_TRY(backfill_load(step->txn, &backfill));
    while (at < indexes->size && ftk_get_le32(indexes->bytes + at) != index)
        at += 4;
    if (at == indexes->size || backfill.duplicate[0] != 0) {
        from = 0;
    } else if (duplicate.size > 0) {
        memcpy(backfill.duplicate, duplicate.bytes,
               duplicate.size < DUPLICATE_BYTES_MAX ? duplicate.size : DUPLICATE_BYTES_MAX);
        from = 0;
    } else if (from == 0) {
        indexes->size -= 4;
        memmove(indexes->bytes + at, indexes->bytes + at + 4, indexes->size - at);
    } else {
        FTK_TRY(page_gather(step, (kiln_index)index, &from));
    }
    backfill.checks = 0;
    FTK_TRY(backfill_store(&backfill));
    resp_array(step->out, 2);
    resp_integer(step->out, (int64_t)from);
    resp_bulk(step->out, step->claims.own.bytes, step->claims.own.size);
    ftk_buffer_clear(&step->claims.own);
out:
    ftk_buffer_release(indexes);
    return rc;
}
