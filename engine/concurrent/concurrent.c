/* SPDX-License-Identifier: Apache-2.0 */
/* engine/concurrent/concurrent.c -- the begin and the abort, and what every call checks first. */
#include "engine/concurrent/concurrent_internal.h"
#include "engine/tree/cursor_handle.h"
#include "ftk/mem.h"
#include "ftk/temp_file.h"

/* Rule 5: a call without a hook needs the handle's snapshot, and gets this instead. */
static ftk_status
call_refuse(kiln_txn *txn)
{
    FTK_ASSERT(txn_is_concurrent(txn));
    return FTK_FAIL(FTK_UNSUPPORTED,
                    "a KILN_CONCURRENT transaction works only on the keys of existing collections: "
                    "use KILN_WRITE for records, indexes, SQL, bulk builders and definitions");
}

static ftk_status
concurrent_begin(txn_beginner *begin, kiln_db *db, kiln_durability durability, uint32_t timeout_ms,
                 kiln_txn **txn_out)
{
    struct concurrent *self = NULL;
    ftk_status rc;

    if (db->read_only)
        return db_write_refusal(db);
    FTK_TRY(FTK_NEW(&self));
    FTK_TRY(begin(db, KILN_READ, durability, timeout_ms, &self->reader));
    self->misses_before = self->reader->misses;
    self->begin = begin;
    self->db = db;
    self->durability = durability;
    self->timeout_ms = timeout_ms;
    key_map_init(&self->reads);
    key_map_init(&self->writes);
    self->handle.db = self->reader->db;
    self->handle.slot = self->reader->slot;
    self->handle.fast = self->reader->fast;
    self->handle.cache = self->reader->cache;
    self->handle.write = true;
    self->handle.early.catch_up = call_refuse;
    self->handle.concurrent = self;
    *txn_out = &self->handle;
    self = NULL;
out:
    ftk_free(self);
    return rc;
}

void
concurrent_free(struct concurrent *self)
{
    cursors_end(&self->handle);
    if (self->reader != NULL)
        txn_abort(self->reader);
    lent_copies_free(&self->handle.copies);
    ftk_temp_close(self->spool);
    ftk_buffer_release(&self->undo);
    ftk_buffer_release(&self->savepoints);
    arena_release(&self->arena);
    ftk_free(self);
}

static ftk_status
concurrent_abort(kiln_txn *txn)
{
    ftk_status rc;

    FTK_TRY(db_check_process(txn->db));
    FTK_TRY(txn_answer(txn, txn_check_idle(txn)));
    concurrent_free(txn->concurrent);
out:
    return rc;
}

static kiln_txn *
concurrent_snapshot(const kiln_txn *txn)
{
    return txn->concurrent->reader;
}

ftk_status
concurrent_too_big(void)
{
    return FTK_FAIL(FTK_TOOBIG,
                    "a KILN_CONCURRENT transaction needs more than %d MiB for the keys that it "
                    "reads and writes, so it stores nothing: split it, or use KILN_WRITE",
                    CONCURRENT_BYTES_MAX >> 20);
}

ftk_status
concurrent_check_failure(const struct concurrent *self)
{
    switch (self->failure) {
    case FTK_OK: return FTK_OK;
    case FTK_TOOBIG: return concurrent_too_big();
    default:
        return FTK_FAIL(self->failure,
                        "a KILN_CONCURRENT transaction could not record a read or a write (%s), so "
                        "it stores nothing: run it again",
                        ftk_status_text(self->failure));
    }
}

ftk_status
concurrent_read_begin(struct concurrent *self, kiln_coll coll)
{
    struct tree *tree;
    ftk_status rc;

    FTK_TRY(concurrent_check_failure(self));
    rc = txn_tree(self->reader, coll, &tree);
    if (rc == FTK_OK && tree->reserved)
        rc = call_refuse(&self->handle);
    if (rc == FTK_NOTFOUND) { /* a later commit may create it */
        FTK_TRY(reads_add(self, (struct position){coll, {"", 0}}, READ_PRESENCE));
        rc = FTK_FAIL(FTK_NOTFOUND, "there is no collection %u", coll);
    }
out:
    return rc;
}

ftk_status
concurrent_write_begin(struct concurrent *self, kiln_coll coll)
{
    if (self->handle.refusal == TXN_BUSY)
        return txn_check_write(&self->handle);
    return concurrent_read_begin(self, coll);
}

const struct concurrent_hooks concurrent_hooks = {
    .begin = concurrent_begin,
    .apply = concurrent_apply,
    .abort = concurrent_abort,
    .snapshot = concurrent_snapshot,
    .savepoint = concurrent_savepoint,
    .savepoint_end = concurrent_savepoint_end,
    .coll_find = concurrent_coll_find,
    .colls_read = concurrent_colls_read,
    .get = concurrent_get,
    .get_many = concurrent_get_many,
    .value_read = concurrent_value_read,
    .count = concurrent_count,
    .put_many = concurrent_put_many,
    .value_write = concurrent_value_write,
    .delete_many = concurrent_delete_many,
    .delete_range = concurrent_delete_range,
    .splice = concurrent_splice,
    .swap = concurrent_swap,
    .merge = concurrent_merge,
    .cursor_open = concurrent_cursor_open,
    .cursor_move = concurrent_cursor_move,
    .cursor_item = concurrent_cursor_item,
    .cursor_many = concurrent_cursor_many,
};
