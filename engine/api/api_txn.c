/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_txn.c -- kiln.h: transactions and savepoints. */
#include <string.h>

#include "engine/api/api_runtime.h"
#include "engine/db/concurrent_hooks.h"
#include "engine/db/confirm.h"
#include "engine/db/txn.h"
#include "engine/txn/db_sink.h"
#include "internal/kiln_frontend.h"

static inline bool
is_bound(kiln_db *db)
{
    return FTK_UNLIKELY(atomic_load_explicit(&db->handle->binding, memory_order_relaxed) != NULL);
}

/* A transaction of a program's replica.  Its readers wait for the cluster before they begin. */
FTK_NOINLINE ftk_status
replica_begin(kiln_db *db, uint32_t kind, kiln_durability durability, uint32_t timeout_ms,
              kiln_txn **txn_out)
{
    ftk_status rc;

    if (kind == KILN_READ_NOWAIT)
        return FTK_ANSWER(FTK_WOULDBLOCK, "a reader of a replica must wait for a quorum");
    if (kind == KILN_READ)
        FTK_TRY(db_catch_up(db));
    FTK_TRY(txn_begin(db, kind, durability, timeout_ms, txn_out));
    if (kind == KILN_READ)
        (*txn_out)->reader.is_current = true;
    else
        (*txn_out)->writer.needs_quorum = true;
out:
    return rc;
}

static inline ftk_status
begin_unbound(kiln_db *db, uint32_t kind, kiln_durability durability, uint32_t timeout_ms,
              kiln_txn **txn_out)
{
    ftk_status rc;

    if (kind == KILN_READ_STALE)
        rc = txn_begin(db, KILN_READ, durability, timeout_ms, txn_out);
    else if (db_is_programs_replica(db))
        rc = replica_begin(db, kind, durability, timeout_ms, txn_out);
    else
        rc = txn_begin(db, kind, durability, timeout_ms, txn_out);
    FTK_ASSERT(rc != FTK_OK || (*txn_out)->write == (kind == KILN_WRITE));
    if (rc == FTK_OK && kind == KILN_WRITE)
        (*txn_out)->writer.confirms = true;
    return rc;
}

static kiln_status
begin(kiln_db *db, uint32_t kind, kiln_durability durability, uint32_t timeout_ms,
      kiln_txn **txn_out)
{
    ftk_status rc;

    if (kind == KILN_CONCURRENT)
        rc = concurrent_hooks.begin(begin_unbound, db, durability, timeout_ms, txn_out);
    else
        rc = begin_unbound(db, kind, durability, timeout_ms, txn_out);
    if (rc == FTK_OK && is_bound(db) && (rc = binding_txn_add(*txn_out)) != FTK_OK) {
        kiln_txn_abort(*txn_out);
        *txn_out = NULL;
    }
    FTK_ASSERT((rc == FTK_OK) == (*txn_out != NULL));
    return db_answer(db, rc);
}

kiln_status
kiln_txn_begin(kiln_db *db, uint32_t kind, kiln_txn **txn_out)
{
    *txn_out = NULL;
    return begin(db, kind, KILN_DURABILITY_DEFAULT, UINT32_MAX, txn_out);
}

kiln_status
kiln_txn_begin_with(kiln_db *db, const kiln_txn_options *options, kiln_txn **txn_out)
{
    kiln_txn_options o = KILN_TXN_OPTIONS_INIT;
    ftk_status rc;

    *txn_out = NULL;
    if (options == NULL)
        return db_answer(db, FTK_FAIL(FTK_INVALID, "options is NULL"));
    rc = struct_options_read(options, "kiln_txn_options", &o, sizeof(o));
    if (rc != FTK_OK)
        return db_answer(db, rc);
    if (o.durability > KILN_LAZY)
        return db_answer(db, FTK_FAIL(FTK_INVALID, "durability %d", (int)o.durability));
    return begin(db, o.kind, o.durability, o.timeout_ms, txn_out);
}

kiln_status
kiln_txn_commit(kiln_txn *txn)
{
    if (is_bound(txn->db))
        binding_txn_remove(txn);
    if (txn_is_concurrent(txn)) {
        const ftk_status rc = concurrent_hooks.apply(&txn);

        if (rc != FTK_OK || txn == NULL)
            return rc;
    }
    return txn_commit(txn);
}

void
kiln_txn_abort(kiln_txn *txn)
{
    if (txn == NULL)
        return;
    if (is_bound(txn->db))
        binding_txn_remove(txn);
    if (txn_is_concurrent(txn))
        (void)concurrent_hooks.abort(txn);
    else
        txn_abort(txn);
}

kiln_status
kiln_txn_rollback(kiln_txn *txn)
{
    if (txn == NULL)
        return KILN_OK;
    if (is_bound(txn->db))
        binding_txn_remove(txn);
    return txn_is_concurrent(txn) ? concurrent_hooks.abort(txn) : txn_rollback(txn);
}

kiln_status
kiln_txn_confirm(kiln_txn *txn, kiln_status status)
{
    return txn_confirm(txn, status);
}

bool
kiln_txn_confirm_defer(kiln_txn *txn, bool defers)
{
    const bool before = !txn->writer.confirms;

    txn->writer.confirms = !defers;
    return before;
}

kiln_status
kiln_txn_renew(kiln_txn *txn)
{
    return txn_answer(txn, txn_renew(txn));
}

kiln_status
kiln_txn_clone(kiln_txn *txn, kiln_txn **clone_out)
{
    *clone_out = NULL;
    ftk_status rc = txn_clone(txn, clone_out);

    if (rc == FTK_OK && is_bound(txn->db) && (rc = binding_txn_add(*clone_out)) != FTK_OK) {
        txn_abort(*clone_out);
        *clone_out = NULL;
    }
    return txn_answer(txn, rc);
}

kiln_status
kiln_txn_label(kiln_txn *txn, const char *label)
{
    if (label == NULL || strnlen(label, KILN_LABEL_MAX + 1) > KILN_LABEL_MAX)
        return txn_answer(txn, FTK_FAIL(FTK_INVALID,
                                        "invalid label: must be a string of at most %d bytes",
                                        KILN_LABEL_MAX));
    holder_label_set(txn->slot, label);
    return KILN_OK;
}

uint64_t
kiln_txn_id(const kiln_txn *txn)
{
    if (txn_is_concurrent(txn))
        txn = concurrent_hooks.snapshot(txn);
    if (txn_catch_up((kiln_txn *)(uintptr_t)txn) != FTK_OK) /* what it sees does not change */
        return 0;
    FTK_ASSERT(!txn->write || txn->writer.birth > txn->snapshot.id); /* it grows with commits */
    if (txn->snapshot.sequence != 0)
        return txn->snapshot.sequence + txn->write;
    return txn->write ? txn->writer.birth : txn->snapshot.id;
}

static ftk_status
continuity_check(kiln_txn *txn, uint64_t reader_id, bool ignores_expiry)
{
    const kiln_db *db = txn->db;
    ftk_status rc;

    FTK_TRY(txn_check_write(txn));
    FTK_TRY(txn_catch_up(txn));
    const uint64_t changed_id =
        ignores_expiry && db->expired_id == db->changed_id ? db->before_expired_id : db->changed_id;

    FTK_ASSERT(changed_id <= db->changed_id);
    if (reader_id < changed_id || reader_id > snapshot_number(&txn->snapshot))
        rc = FTK_FAIL(FTK_CONFLICT, "another writer has committed since the first read");
out:
    return txn_answer(txn, rc);
}

kiln_status
kiln_txn_continues(kiln_txn *txn, uint64_t reader_id)
{
    return continuity_check(txn, reader_id, false);
}

kiln_status
kiln_txn_follows_expiry(kiln_txn *txn, uint64_t reader_id)
{
    return continuity_check(txn, reader_id, true);
}

/* A builder's open pages are known to itself alone. */
static ftk_status
no_builders(const kiln_txn *txn)
{
    if (FTK_UNLIKELY(txn->writer.bulks != NULL))
        return FTK_FAIL(FTK_STATE, "a bulk builder is active: end or abort it first");
    return FTK_OK;
}

kiln_status
kiln_savepoint(kiln_txn *txn)
{
    if (txn_is_concurrent(txn))
        return txn_answer(txn, concurrent_hooks.savepoint(txn));
    ftk_status rc = no_builders(txn);

    return txn_change_answer(txn, rc != FTK_OK ? rc : txn_savepoint(txn));
}

kiln_status
kiln_savepoint_release(kiln_txn *txn)
{
    if (txn_is_concurrent(txn))
        return txn_answer(txn, concurrent_hooks.savepoint_end(txn, true));
    ftk_status rc = no_builders(txn);

    return txn_answer(txn, rc != FTK_OK ? rc : txn_savepoint_release(txn));
}

kiln_status
kiln_savepoint_rollback(kiln_txn *txn)
{
    if (txn_is_concurrent(txn))
        return txn_answer(txn, concurrent_hooks.savepoint_end(txn, false));
    ftk_status rc = no_builders(txn);

    return txn_answer(txn, rc != FTK_OK ? rc : txn_savepoint_rollback(txn));
}

kiln_status
kiln_txn_set_applied(kiln_txn *txn, uint64_t index)
{
    ftk_status rc = txn_check_write(txn);

    if (rc == FTK_OK && txn->db->sink != NULL && !txn->db->overlay)
        rc = FTK_FAIL(FTK_STATE, "the applied index of a replicated database cannot be set");
    if (rc == FTK_OK && (txn->db->options.flags & KILN_EXTERNAL_LOG) == 0)
        rc = FTK_FAIL(FTK_STATE,
                      "an applied index needs KILN_EXTERNAL_LOG; this database has its own log");
    if (rc == FTK_OK && index < txn->snapshot.applied)
        rc = FTK_FAIL(FTK_INVALID, "the applied index must not decrease");
    if (rc == FTK_OK)
        txn->snapshot.applied = index;
    return txn_answer(txn, rc);
}

kiln_status
kiln_txn_applied(kiln_txn *txn, uint64_t *index_out)
{
    *index_out = txn->snapshot.applied;
    return txn_is_concurrent(txn) ? txn_answer(txn, txn_catch_up(txn)) : KILN_OK;
}
