/* SPDX-License-Identifier: Apache-2.0 */
/* engine/txn/txn_state.c -- what a transaction holds. */
#include "engine/txn/txn_state.h"

void
txn_unhold_slow(kiln_txn *txn)
{
    struct txn_writer *writer = &txn->writer;

    FTK_ASSERT(txn->write);
    if (writer->held_run)
        cache_unpin_run(txn->cache, writer->held_page, writer->held_count);
    else
        cache_unpin(txn->fast, writer->held_page);
    writer->held_page = 0;
    writer->held_run = false;
}

void
txn_lend_run_next(kiln_txn *txn)
{
    if (txn->write)
        txn_unhold(txn);
    else
        lent_run_next(&txn->reader.lent, txn->cache);
}

void
txn_lend_run(kiln_txn *txn, struct lent_run run)
{
    if (!txn->write) {
        lent_run(&txn->reader.lent, txn->cache, run);
        return;
    }
    FTK_ASSERT(txn->writer.held_page == 0);
    if (run.copy != NULL) {
        lent_copies_push(&txn->copies, 1, run.copy);
        return;
    }
    txn->writer.held_page = run.first;
    txn->writer.held_count = run.pages;
    txn->writer.held_run = true;
}

void
txn_lend_small_copy(kiln_txn *txn, struct lent_copy *copy)
{
    txn_unhold(txn);
    lent_copies_push(&txn->copies, txn->write ? 1 : LENT_COPIES_MAX, copy);
}

ftk_status
txn_check_borrowable(uint64_t size)
{
    if (size <= KILN_LENT_VALUE_MAX)
        return FTK_OK;
    return FTK_FAIL(FTK_TOOBIG, "a value of %llu bytes is too large to borrow: read it in pieces",
                    (unsigned long long)size);
}

static_assert(LENT_COPIES_MAX == KILN_LENT_MAX && LENT_LEAVES_MAX == KILN_LENT_MAX &&
                  LENT_RUNS_MAX == KILN_LENT_LARGE_MAX &&
                  LENT_RUN_BYTES_MAX == KILN_LENT_BYTES_MAX &&
                  LARGE_PIECE_BYTES == KILN_LENT_VALUE_MAX,
              "kiln.h tells what is lent");

ftk_status
txn_check_ended(const kiln_txn *txn)
{
    uint64_t page = atomic_load_explicit(&txn->db->free_in_use, memory_order_relaxed);

    if (FTK_UNLIKELY(page != 0) && txn->write) /* others may be in use that nobody has come by */
        return FTK_FAIL(FTK_CORRUPT,
                        "page %llu is in use but marked free in the space map: further changes "
                        "are refused",
                        (unsigned long long)page);
    if (FTK_UNLIKELY(txn->refusal == TXN_DAMAGED))
        return FTK_FAIL(FTK_CORRUPT,
                        "this transaction found an inconsistent tree: abort it, and run kiln "
                        "check");
    return FTK_OK;
}

ftk_status
txn_check_idle(const kiln_txn *txn)
{
    if (FTK_LIKELY(txn->refusal != TXN_BUSY))
        return FTK_OK;
    return FTK_FAIL(FTK_STATE, "cannot end a transaction from inside one of its callbacks");
}

void
txn_damage(kiln_txn *txn)
{
    FTK_ASSERT(txn->write);
    txn->refusal = TXN_DAMAGED;
}

ftk_status
txn_check_write(kiln_txn *txn)
{
    FTK_DEBUG_ASSERT((txn_check(txn), true));
    if (FTK_UNLIKELY(!txn->write))
        return FTK_FAIL(FTK_READONLY, "cannot modify the database in a read transaction");
    if (FTK_UNLIKELY(txn->refusal == TXN_BUSY))
        return FTK_FAIL(FTK_STATE, "cannot modify a transaction from inside one of its callbacks");
    return txn_is_early(txn) ? txn_catch_up(txn) : txn_check_ended(txn);
}
