/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/txn/txn_log.c -- a transaction's operations, gathered for the roll-forward log.
 *
 * A call that may fail behind its first operation sets a mark.  While the operations behind it are
 * all in memory they are taken back by forgetting them, and the log never hears of the call.  When
 * some must leave (much has gathered), OP_SAVEPOINT is put in at each open mark first; what ends
 * the mark is then OP_RELEASE or OP_ROLLBACK, so a replay takes the half back as well.  Room for
 * both is kept from when the mark is set: `ops_kept`.
 *
 * Invariants
 * 1. The buffer has room for ops_kept bytes more: one for each savepoint, MARK_BYTES for each mark.
 * 2. The buffer is never larger than what one record of the log can carry (OPS_BYTES_MAX).
 * 3. Marks lie in the order of their positions; outside an inner mark that is logged there is none
 *    that is not.
 */
#include <string.h>

#include "engine/txn/db_sink.h"
#include "engine/txn/presence.h"
#include "engine/txn/txn_state.h"
#include "ftk/clock.h"
#include "ftk/mem.h"
#include "rfl/rfl_hold.h"

enum {
    OPS_STREAM_BYTES = 512 << 10, /* append a fragment when so much has gathered */
    OPS_CAPACITY_MIN = 4096,
    STAMP_BYTES = 3 * (1 + FTK_VARINT_MAX),
    OPS_BYTES_MAX = RFL_BODY_MAX - FTK_VARINT_MAX - STAMP_BYTES, /* beside the birth: ops_append */
    MARK_BYTES = 2,                                              /* its beginning and its end */
};

/* On a full disk a checkpoint gives log segments back; what only deletes may use the last one. */
static ftk_status
append_somehow(kiln_txn *txn, enum log_kind kind, const struct rfl_part *parts, size_t count,
               uint64_t *lsn_end_out)
{
    kiln_db *db = txn->db;
    uint64_t lsn;
    ftk_status rc = rfl_append(db->log, 0, (uint8_t)kind, parts, count, &lsn, lsn_end_out);

    if (rc != FTK_NOSPACE || txn_holds_window(txn)) /* a checkpoint wants the window shut */
        return rc;
    rc = checkpointer_run(db->checkpointer, true);
    if (rc == FTK_OK)
        rc = rfl_append(db->log, 0, (uint8_t)kind, parts, count, &lsn, lsn_end_out);
    if (rc == FTK_NOSPACE && !txn->writer.grows)
        rc = rfl_append_reserved(db->log, 0, (uint8_t)kind, parts, count, &lsn, lsn_end_out);
    return rc;
}

/* Only a log that is archived, or held for a continuous backup, pays for the time of commits. */
static bool
has_times(const kiln_db *db)
{
    return db->archiving || rfl_is_held(db->log);
}

/* What a restore needs to stop at a commit. */
static size_t
stamp_put(kiln_txn *txn, uint64_t wall_ns, uint8_t stamp[STAMP_BYTES])
{
    kiln_db *db = txn->db;
    const uint64_t id = txn->snapshot.sequence != 0 ? txn->snapshot.sequence : txn->writer.birth;
    uint8_t *to = stamp;

    if (id != txn->writer.birth_first) /* the kiln_txn_id of its readers */
        to = log_op_encode(to, &(struct log_operation){.op = OP_NUMBER, .value_size = id});
    if (!has_times(db))
        return (size_t)(to - stamp);

    const uint64_t steady_ns = ftk_clock_ns();
    const uint64_t expected_ns = steady_ns + db->clock_offset_ns;
    const uint64_t step_ns = wall_ns > expected_ns ? wall_ns - expected_ns : expected_ns - wall_ns;

    if (db->clock_offset_ns != 0 && step_ns >= LOG_CLOCK_STEP_NS)
        to = log_op_encode(to, &(struct log_operation){.op = OP_TIME, .value_size = expected_ns});
    db->clock_offset_ns = wall_ns - steady_ns;
    to = log_op_encode(to, &(struct log_operation){.op = OP_TIME, .value_size = wall_ns});
    return (size_t)(to - stamp);
}

static ftk_status
ops_append(kiln_txn *txn, enum log_kind kind, uint64_t *lsn_end_out)
{
    struct txn_writer *writer = &txn->writer;
    uint8_t head[FTK_VARINT_MAX], stamp[STAMP_BYTES];
    size_t head_size = (size_t)(ftk_varint_put(head, writer->birth_first) - head);
    struct rfl_part parts[3] = {{head, head_size}, {writer->ops, writer->ops_size}};
    size_t count = writer->ops_size > 0 ? 2 : 1;
    uint64_t wall_ns = kind == LOG_COMMIT ? ftk_clock_wall_ns() : 0;
    ftk_status rc;

    if (kind == LOG_COMMIT && (rc = db_presence_check(txn->db, wall_ns)) != FTK_OK)
        return rc;
    if (wall_ns > atomic_load_explicit(&txn->db->commit_wall_ns, memory_order_relaxed))
        atomic_store_explicit(&txn->db->commit_wall_ns, wall_ns, memory_order_release);
    if (kind == LOG_COMMIT && (has_times(txn->db) || txn->snapshot.sequence != 0)) {
        parts[count] = (struct rfl_part){stamp, stamp_put(txn, wall_ns, stamp)};
        count += parts[count].size > 0;
    }
    rc = append_somehow(txn, kind, parts, count, lsn_end_out);
    if (rc == FTK_OK)
        writer->ops_size = 0;
    else if (rfl_has_failed(txn->db->log))
        (void)db_fail(txn->db, rc); /* otherwise a file could not be made: over with this call */
    return rc;
}

/* Before operations leave: savepoints where the marks are, the innermost first. */
static void
marks_log(struct txn_writer *writer)
{
    for (struct txn_log_mark *mark = writer->mark; mark != NULL && !mark->logged;
         mark = mark->outer) {
        uint8_t *at = writer->ops + mark->at;
        FTK_ASSERT(mark->at <= writer->ops_size && writer->ops_size < writer->ops_capacity);
        memmove(at + 1, at, writer->ops_size - mark->at);
        *at = OP_SAVEPOINT;
        writer->ops_size++;
        mark->logged = true;
    }
}

ftk_status
txn_log_reserve(kiln_txn *txn, size_t bytes)
{
    struct txn_writer *writer = &txn->writer;
    size_t capacity = writer->ops_capacity;
    uint64_t lsn_end;
    ftk_status rc;

    bytes += writer->ops_kept;
    if (!writer->logs || writer->ops_size + bytes <= capacity)
        return FTK_OK;
    if ((writer->ops_size >= OPS_STREAM_BYTES / 2 && writer->ops_size + bytes > OPS_STREAM_BYTES) ||
        (writer->ops_size > 0 && writer->ops_size + bytes > OPS_BYTES_MAX)) {
        marks_log(writer);
        rc = txn->db->sink != NULL ? txn->db->sink->ops->fragment(txn)
                                   : ops_append(txn, LOG_FRAGMENT, &lsn_end);
        if (rc != FTK_OK)
            return rc;
        writer->fragments++;
    }
    if (writer->ops_size + bytes <= capacity)
        return FTK_OK;
    FTK_ASSERT(writer->ops_size + bytes <= OPS_BYTES_MAX); /* TXN_SAVEPOINTS_MAX has the sum */
    capacity = capacity == 0 ? OPS_CAPACITY_MIN : capacity;
    while (capacity < writer->ops_size + bytes)
        capacity *= 2;
    if (capacity > OPS_BYTES_MAX)
        capacity = OPS_BYTES_MAX;
    rc = ftk_realloc((void **)&writer->ops, capacity);
    if (rc == FTK_OK)
        writer->ops_capacity = capacity;
    return rc;
}

/* Room for it was reserved.  Inline, so that the parts are known where the operation is. */
FTK_INLINE void
op_add(struct txn_writer *writer, const struct log_operation *operation)
{
    size_t bytes = log_op_bytes(operation->op, operation->key_size, (size_t)operation->value_size);

    writer->op_count++;
    if (!writer->logs)
        return;
    FTK_ASSERT(bytes <= writer->ops_capacity - writer->ops_size);
    writer->ops_size =
        (size_t)(log_op_encode(writer->ops + writer->ops_size, operation) - writer->ops);
}

void
txn_log_put(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size, const void *value,
            size_t value_size)
{
    txn->writer.grows = txn->writer.grows || !txn->writer.removes;
    op_add(&txn->writer, &(struct log_operation){.op = OP_PUT,
                                                 .coll = coll,
                                                 .key = key,
                                                 .key_size = key_size,
                                                 .value = value,
                                                 .value_size = value_size});
}

void
txn_log_puts(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys, const kiln_slice *values,
             size_t count)
{
    struct txn_writer *writer = &txn->writer;
    uint8_t *to;
    const uint8_t *end;

    writer->grows = writer->grows || (count > 0 && !writer->removes);
    writer->op_count += count;
    if (!writer->logs)
        return;
    to = writer->ops + writer->ops_size;
    end = writer->ops + writer->ops_capacity;
    for (size_t i = 0; i < count; i++) {
        const kiln_slice key = keys[i], value = values[i];

        FTK_ASSERT(log_op_bytes(OP_PUT, key.size, value.size) <= (size_t)(end - to));
        to = log_put_encode(to, coll, key, value);
    }
    writer->ops_size = (size_t)(to - writer->ops);
}

void
txn_log_delete(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size)
{
    op_add(&txn->writer, &(struct log_operation){
                             .op = OP_DELETE, .coll = coll, .key = key, .key_size = key_size});
}

void
txn_log_delete_blind(kiln_txn *txn, kiln_coll coll, kiln_slice key)
{
    op_add(&txn->writer,
           &(struct log_operation){
               .op = OP_DELETE_BLIND, .coll = coll, .key = key.data, .key_size = key.size});
}

void
txn_log_delete_range(kiln_txn *txn, kiln_coll coll, kiln_slice low, kiln_slice high)
{
    FTK_ASSERT((high.data == NULL) == (high.size == 0));
    op_add(&txn->writer, &(struct log_operation){.op = OP_DELETE_RANGE,
                                                 .coll = coll,
                                                 .key = low.data,
                                                 .key_size = low.size,
                                                 .value = high.data,
                                                 .value_size = high.size});
}

void
txn_log_coll_create(kiln_txn *txn, kiln_coll coll, uint8_t flags, const void *name,
                    size_t name_size)
{
    txn->writer.alters = true;
    op_add(&txn->writer, &(struct log_operation){.op = OP_COLL_CREATE,
                                                 .coll = coll,
                                                 .flags = flags,
                                                 .key = name,
                                                 .key_size = name_size});
}

void
txn_log_coll_rename(kiln_txn *txn, kiln_coll coll, const void *name, size_t name_size)
{
    txn->writer.alters = true;
    op_add(&txn->writer,
           &(struct log_operation){
               .op = OP_COLL_RENAME, .coll = coll, .key = name, .key_size = name_size});
}

void
txn_log_coll_flags(kiln_txn *txn, enum log_op op, kiln_coll coll, uint8_t flags)
{
    txn->writer.alters = true;
    op_add(&txn->writer, &(struct log_operation){.op = op, .coll = coll, .flags = flags});
}

void
txn_log_coll(kiln_txn *txn, enum log_op op, kiln_coll coll)
{
    FTK_ASSERT(log_op_parts(op) == LOG_PART_COLL);
    txn->writer.alters = txn->writer.alters || op == OP_COLL_DROP;
    op_add(&txn->writer, &(struct log_operation){.op = op, .coll = coll});
}

void
txn_log_op(kiln_txn *txn, enum log_op op)
{
    FTK_ASSERT(log_op_parts(op) == LOG_PART_NONE);
    op_add(&txn->writer, &(struct log_operation){.op = op});
}

void
txn_log_large(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size, uint64_t value_size)
{
    txn->writer.grows = true;
    op_add(&txn->writer, &(struct log_operation){.op = OP_LARGE,
                                                 .coll = coll,
                                                 .key = key,
                                                 .key_size = key_size,
                                                 .value_size = value_size});
}

void
txn_log_splice(kiln_txn *txn, const struct log_operation *splice, uint64_t value_size)
{
    FTK_ASSERT(splice->op == OP_SPLICE && splice->offset + splice->value_size <= value_size);
    txn->writer.grows = true;
    txn->writer.spliced_bytes += value_size;
    op_add(&txn->writer, splice);
}

void
txn_log_chunk(kiln_txn *txn, const void *data, size_t size)
{
    op_add(&txn->writer,
           &(struct log_operation){.op = OP_CHUNK, .value = data, .value_size = size});
}

void
txn_log_time(kiln_txn *txn)
{
    op_add(&txn->writer, &(struct log_operation){.op = OP_TIME}); /* the stamp has the time */
}

ftk_status
txn_log_adopt(kiln_txn *txn, const void *ops, size_t size)
{
    struct txn_writer *writer = &txn->writer;
    ftk_status rc;

    FTK_ASSERT(writer->mark == NULL && writer->savepoint_count == 0);
    if (size > OPS_BYTES_MAX)
        return FTK_FAIL(FTK_TOOBIG, "a log record of %zu bytes is too large", size);
    writer->logs = true;
    rc = txn_log_reserve(txn, size);
    if (rc == FTK_OK && size > 0) {
        memcpy(writer->ops + writer->ops_size, ops, size);
        writer->ops_size += size;
    }
    return rc;
}

ftk_status
txn_log_commit(kiln_txn *txn, uint64_t *lsn_end_out)
{
    return ops_append(txn, LOG_COMMIT, lsn_end_out);
}

/* ---- marks ----------------------------------------------------------------------------------- */

ftk_status
txn_log_mark(kiln_txn *txn, struct txn_log_mark *mark)
{
    struct txn_writer *writer = &txn->writer;
    ftk_status rc = txn_log_reserve(txn, MARK_BYTES);

    if (rc != FTK_OK)
        return rc;
    *mark = (struct txn_log_mark){
        .at = writer->ops_size, .grows = writer->grows, .outer = writer->mark};
    writer->mark = mark;
    writer->ops_kept += MARK_BYTES;
    return FTK_OK;
}

static void
mark_end(struct txn_writer *writer, const struct txn_log_mark *mark)
{
    FTK_ASSERT(writer->mark == mark && writer->ops_kept >= MARK_BYTES);
    writer->mark = mark->outer;
    writer->ops_kept -= MARK_BYTES;
}

void
txn_log_keep(kiln_txn *txn, struct txn_log_mark *mark)
{
    mark_end(&txn->writer, mark);
    if (mark->logged)
        txn_log_op(txn, OP_RELEASE);
}

void
txn_log_take_back(kiln_txn *txn, struct txn_log_mark *mark)
{
    struct txn_writer *writer = &txn->writer;

    mark_end(writer, mark);
    writer->grows = mark->grows;
    if (mark->logged) {
        txn_log_op(txn, OP_ROLLBACK);
    } else {
        FTK_ASSERT(mark->at <= writer->ops_size);
        writer->ops_size = mark->at;
    }
}
