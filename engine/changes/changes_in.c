/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/changes/changes_in.c -- committed entries are applied with recovery's code.
 *
 * Many small transactions share one local transaction.  A transaction of several fragments begins a
 * new local transaction, because it may yet be aborted.
 */
#include <inttypes.h>

#include "engine/changes/changes_internal.h"
#include "engine/maintain/worker.h"
#include "engine/recovery/recovery.h"

enum { LOCK_WAIT_MS = 10 };

/* ---- the local transaction ---- */

static ftk_status
lock_status(ftk_status rc)
{
    if (rc == FTK_TIMEOUT)
        return FTK_ANSWER(FTK_WOULDBLOCK, "the application has a write transaction open");
    return rc;
}

static uint32_t
lock_wait_ms(const struct changes *changes)
{
    return changes->options.place.manual ? 0 : LOCK_WAIT_MS;
}

/* Caches of the records layer may describe transactions that never committed. */
ftk_status
changes__disown(struct changes *changes, enum commit_state outcome)
{
    kiln_db *db = changes->db;
    ftk_status rc;

    if (changes->own_term == 0)
        return FTK_OK;
    rc = lock_status(db_writer_lock(db, lock_wait_ms(changes)));
    if (rc != FTK_OK)
        return rc;
    rc = changes__fall_back(changes, outcome);
    if (rc == FTK_OK) {
        db_extension_records.db_forget(__atomic_load_n(&db->extension, __ATOMIC_ACQUIRE));
        changes->sink.job_lost = true;
        changes->own_term = 0;
    }
    db_writer_unlock(db);
    return rc;
}

ftk_status
changes__txn_begin(struct changes *changes)
{
    ftk_status rc;

    if (changes->txn != NULL)
        return FTK_OK;
    rc = changes->replay == NULL ? recovery_stream_open(changes->db, &changes->replay) : FTK_OK;
    if (rc == FTK_OK)
        rc = lock_status(txn_begin_unlogged(changes->db, lock_wait_ms(changes), &changes->txn));
    if (rc != FTK_OK)
        return rc;
    changes->applied = changes->txn->snapshot.applied;
    if (changes->db->sink != NULL) /* in a restore, the transaction has begun its window */
        window_begin(changes->txn, true);
    return FTK_OK;
}

ftk_status
changes__txn_commit(struct changes *changes)
{
    kiln_txn *txn = changes->txn;
    ftk_status rc;

    if (txn == NULL)
        return FTK_OK;
    rc = recovery_stream_flush(changes->replay);
    if (rc != FTK_OK)
        return rc;
    changes->txn = NULL;
    txn->snapshot.applied = changes->applied;
    changes__publish(changes, changes->applied);
    return txn_commit(txn);
}

void
changes_rewind(struct changes *changes)
{
    struct ftk_error error = *ftk_error_last();

    if (changes->txn != NULL) {
        recovery_stream_forget(changes->replay);
        txn_abort(changes->txn);
    }
    changes->txn = NULL;
    changes->partial = false;
    ftk_buffer_clear(&changes->record);
    ftk_error_set(&error);
}

ftk_status
changes_revert(struct changes *changes)
{
    ftk_status rc = changes__disown(changes, COMMIT_UNKNOWN);

    if (rc == FTK_OK)
        changes_rewind(changes);
    return rc;
}

ftk_status
changes_apply_end(struct changes *changes)
{
    return changes->partial ? FTK_OK : changes__txn_commit(changes);
}

/* ---- pieces ---- */

struct piece_view {
    uint8_t flags;
    uint64_t sequence;
    struct ftk_span bytes;
};

bool
changes__piece_is_void(struct ftk_span piece)
{
    static const uint8_t rest[] = {2, CHANGES_VOID_OPS}; /* the size, and the operations */
    struct ftk_reader reader = {.left = piece};

    if (ftk_reader_u8(&reader) != (PIECE_FIRST | PIECE_RECORD | PIECE_COMMIT))
        return false;
    (void)ftk_reader_varint(&reader);
    return !reader.failed && reader.left.size == sizeof(rest) &&
           memcmp(reader.left.bytes, rest, sizeof(rest)) == 0;
}

bool
changes_entry_is_void(struct ftk_span entry)
{
    return entry.size > 0 &&
           changes__piece_is_void((struct ftk_span){entry.bytes + 1, entry.size - 1});
}

static void
unfinished_abort(struct changes *changes, struct changes_cursor *cursor)
{
    if (changes->partial)
        changes_rewind(changes);
    ftk_buffer_clear(&changes->record);
    cursor->inside = false;
}

static ftk_status
record_apply(struct changes *changes, const struct piece_view *piece, struct ftk_span ops)
{
    bool commits = (piece->flags & PIECE_COMMIT) != 0;
    ftk_status rc = FTK_OK;

    if (!commits && !changes->partial)
        FTK_TRY(changes__txn_commit(changes));
    FTK_TRY(changes__txn_begin(changes));
    if (piece->sequence != changes->applied + 1)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT,
                         "%.150s is at transaction %" PRIu64 " but received transaction %" PRIu64,
                         changes->db->path, changes->applied, piece->sequence));
    changes->partial = !commits;
    FTK_TRY(recovery_stream_apply(changes->replay, changes->txn, ops, piece->sequence, commits));
    if (commits)
        changes->applied = piece->sequence;
out:
    return rc;
}

static ftk_status
piece_apply(struct changes *changes, const struct piece_view *piece)
{
    struct ftk_buffer *record = &changes->record;
    ftk_status rc;

    if (record->size == 0 && (piece->flags & PIECE_RECORD))
        return record_apply(changes, piece, piece->bytes);
    if (record->size + piece->bytes.size > CHANGES_RECORD_MAX)
        return FTK_ANSWER(FTK_CORRUPT, "a replicated log record is larger than 1 MiB");
    ftk_buffer_add(record, piece->bytes.bytes, piece->bytes.size);
    rc = ftk_buffer_status(record);
    if (rc == FTK_OK && (piece->flags & PIECE_RECORD)) {
        rc = record_apply(changes, piece, ftk_buffer_span(record));
        ftk_buffer_clear(record);
    }
    return rc;
}

/* A sole voter that has lost the end of its log continues from its database, which can be ahead of
 * that log.  So the stream may skip transactions, but only those that this replica has. */
static ftk_status
piece_read(struct ftk_reader *reader, struct changes_cursor *cursor, uint64_t applied,
           struct piece_view *piece)
{
    uint8_t end;

    piece->flags = ftk_reader_u8(reader);
    piece->sequence = ftk_reader_varint(reader);
    piece->bytes = ftk_reader_span(reader, ftk_reader_varint(reader));
    end = piece->flags & (uint8_t)~PIECE_FIRST;
    if (end != 0 && end != PIECE_RECORD && end != (PIECE_RECORD | PIECE_COMMIT) &&
        piece->flags != PIECE_ABORT)
        return FTK_FAIL(FTK_VERSION, "a committed entry has the unknown flags %#x: upgrade kiln",
                        piece->flags);
    if ((piece->flags & PIECE_FIRST) && piece->sequence > cursor->sequence + 1 &&
        piece->sequence - 1 <= applied)
        cursor->sequence = cursor->skipped = piece->sequence - 1;
    if (reader->failed || piece->sequence != cursor->sequence + 1 ||
        !(cursor->inside || (piece->flags & PIECE_FIRST)))
        return FTK_FAIL(FTK_CORRUPT,
                        "the committed entry after transaction %" PRIu64 " is malformed",
                        cursor->sequence);
    return FTK_OK;
}

static ftk_status
piece_next(struct changes *changes, struct changes_cursor *cursor, struct ftk_reader *reader)
{
    uint64_t applied = changes->txn != NULL ? changes->applied : changes_published(changes);
    struct piece_view piece;
    ftk_status rc;

    FTK_TRY(piece_read(reader, cursor, applied, &piece));
    if (piece.flags & (PIECE_FIRST | PIECE_ABORT))
        unfinished_abort(changes, cursor);
    if (changes->own_term == 0 && piece.sequence > applied && piece.flags != PIECE_ABORT)
        FTK_TRY(piece_apply(changes, &piece));
    cursor->inside = !(piece.flags & (PIECE_COMMIT | PIECE_ABORT));
    if (piece.flags & PIECE_COMMIT)
        cursor->sequence = piece.sequence;
out:
    return rc;
}

ftk_status
changes_apply(struct changes *changes, struct changes_cursor *cursor, uint64_t term,
              struct ftk_span entry)
{
    struct ftk_reader reader = {.left = entry};
    uint8_t version = entry.size > 0 ? ftk_reader_u8(&reader) : CHANGES_VERSION;
    ftk_status rc = FTK_OK;

    if (version != CHANGES_VERSION)
        return FTK_FAIL(FTK_VERSION, "a committed entry has the unknown version %u: upgrade kiln",
                        version);
    if (term != cursor->term)
        unfinished_abort(changes, cursor);
    if (term != changes->own_term)
        FTK_TRY(changes__disown(changes, COMMIT_LOST));
    cursor->term = term;
    while (reader.left.size > 0)
        FTK_TRY(piece_next(changes, cursor, &reader));
    if (changes->own_term != 0)
        changes__publish(changes, cursor->sequence);
out:
    return rc;
}
