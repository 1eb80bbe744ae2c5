/* SPDX-License-Identifier: Apache-2.0 */
/* engine/recovery/recovery_kept.c -- see engine/recovery/recovery_kept.h. */
#include "engine/recovery/recovery_kept.h"

#include "engine/txn/log_ops.h"
#include "ftk/mem.h"

/* Room for one more. */
static ftk_status
room_for_one(void **list, size_t item_bytes, size_t count, size_t *capacity)
{
    size_t larger = *capacity == 0 ? 64 : 2 * *capacity;
    ftk_status rc = FTK_OK;

    if (count < *capacity)
        return rc;
    rc = ftk_realloc(list, larger * item_bytes);
    if (rc == FTK_OK)
        *capacity = larger;
    return rc;
}

/* A span takes the place of those inside it. */
static ftk_status
span_add(struct recovery_kept *kept, uint64_t from, uint64_t to)
{
    ftk_status rc;

    FTK_ASSERT(from <= to);
    while (kept->count > 0 && kept->dropped[kept->count - 1].from >= from)
        kept->count--;
    rc =
        room_for_one((void **)&kept->dropped, sizeof(*kept->dropped), kept->count, &kept->capacity);
    if (rc == FTK_OK)
        kept->dropped[kept->count++] = (struct recovery_span){from, to};
    return rc;
}

static ftk_status
savepoint_open(struct recovery_kept *kept, uint64_t op)
{
    ftk_status rc = room_for_one((void **)&kept->open, sizeof(*kept->open), kept->open_count,
                                 &kept->open_capacity);

    if (rc == FTK_OK)
        kept->open[kept->open_count++] = op;
    return rc;
}

/* One more operation.  What does not fit is left for the replay to say. */
static ftk_status
look(struct recovery_kept *kept, enum log_op op, uint64_t number)
{
    if (op == OP_SAVEPOINT)
        return savepoint_open(kept, number);
    if ((op != OP_RELEASE && op != OP_ROLLBACK) || kept->open_count == 0)
        return FTK_OK;
    kept->open_count--;
    return op == OP_ROLLBACK ? span_add(kept, kept->open[kept->open_count], number) : FTK_OK;
}

/* The operations of one record; *number: of the next one. */
static ftk_status
record_look(struct recovery_kept *kept, const uint8_t *at, const uint8_t *end, uint64_t *number)
{
    struct log_operation op;
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && at != NULL && at < end) {
        at = log_op_decode(at, end, &op);
        if (at != NULL)
            rc = look(kept, op.op, (*number)++);
    }
    return rc;
}

ftk_status
recovery_kept_find(kiln_db *db, uint64_t start, struct recovery_kept *kept)
{
    uint64_t number = 0, begun_at = 0, begun = 0; /* the transaction whose end has not come */
    struct rfl_reader *reader = NULL;
    struct rfl_record record;
    ftk_status rc;

    FTK_TRY(rfl_reader_open(db_replayed_log(db), start, &reader));
    while ((rc = rfl_reader_next(reader, &record)) == FTK_OK) {
        const uint8_t *end = record.body + record.body_size;
        uint64_t id = 0;
        const uint8_t *ops = ftk_varint_get(record.body, end, &id);
        if (record.stream != 0 || ops == NULL)
            continue;
        if (begun != id) {
            if (begun != 0 && number > begun_at)
                FTK_TRY(span_add(kept, begun_at, number - 1));
            kept->open_count = 0;
            begun_at = number;
            begun = id;
        }
        FTK_TRY(record_look(kept, ops, end, &number));
        if (record.kind == LOG_COMMIT)
            begun = 0;
    }
    if (rc == FTK_NOTFOUND)
        rc = begun != 0 && number > begun_at ? span_add(kept, begun_at, number - 1) : FTK_OK;
    kept->found = rc == FTK_OK;
out:
    rfl_reader_close(reader);
    return rc;
}

bool
recovery_kept_has(struct recovery_kept *kept, uint64_t op)
{
    while (kept->next < kept->count && kept->dropped[kept->next].to < op)
        kept->next++;
    return kept->next == kept->count || op < kept->dropped[kept->next].from;
}

void
recovery_kept_release(struct recovery_kept *kept)
{
    ftk_free(kept->dropped);
    ftk_free(kept->open);
    *kept = (struct recovery_kept){0};
}
