/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/support/serial_rules.h -- transactions that keep three rules only if they are serializable.
 *
 * 1. The accounts sum to zero.  A lost update breaks this.
 * 2. At least one of two guards is on duty.  Write skew breaks this.
 * 3. At most LEDGER_SEATS seats are taken.  A phantom breaks this.
 *
 * Each transaction also increments its worker's counter, which shows a commit that is lost or
 * repeated.  A broken rule is returned as KILN_CONSTRAINT, with a message.
 */
#ifndef TESTS_SUPPORT_SERIAL_RULES_H
#define TESTS_SUPPORT_SERIAL_RULES_H

#include <string.h>

#include "ftk/bytes.h"
#include "ftk/random.h"
#include "ftk/status.h"
#include "kiln.h"

enum { LEDGER_ACCOUNTS = 12, LEDGER_SEATS = 2, LEDGER_VALUE_BYTES = 700 }; /* five to a leaf */
enum ledger_kind {
    LEDGER_ACCOUNT = 'a',
    LEDGER_GUARD = 'g',
    LEDGER_SEAT = 's',
    LEDGER_WORKER = 'w'
};

struct ledger {
    kiln_txn *txn;
    kiln_coll coll;
};

/* An absent key has the number 0. */
static inline ftk_status
ledger_get(struct ledger ledger, enum ledger_kind kind, uint64_t index, int64_t *number_out)
{
    const uint8_t key[2] = {kind, (uint8_t)index};
    kiln_slice value;
    const ftk_status rc = kiln_get(ledger.txn, ledger.coll, key, sizeof(key), &value);

    *number_out = rc == FTK_OK ? (int64_t)ftk_get_le64(value.data) : 0;
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static inline ftk_status
ledger_put(struct ledger ledger, enum ledger_kind kind, uint64_t index, int64_t number)
{
    const uint8_t key[2] = {kind, (uint8_t)index};
    uint8_t value[LEDGER_VALUE_BYTES] = {0};

    ftk_put_le64(value, (uint64_t)number);
    return kiln_put(ledger.txn, ledger.coll, key, sizeof(key), value, sizeof(value), 0);
}

static inline ftk_status
ledger_add(struct ledger ledger, enum ledger_kind kind, uint64_t index, int64_t amount)
{
    int64_t number;
    const ftk_status rc = ledger_get(ledger, kind, index, &number);

    return rc != FTK_OK ? rc : ledger_put(ledger, kind, index, number + amount);
}

/* A guard's number is 1 while it is off duty.  It leaves only if the other one is there. */
static inline ftk_status
ledger_guard_change(struct ledger ledger, uint64_t guard)
{
    int64_t own, other;
    ftk_status rc;

    FTK_TRY(ledger_get(ledger, LEDGER_GUARD, guard, &own));
    FTK_TRY(ledger_get(ledger, LEDGER_GUARD, 1 - guard, &other));
    if (own + other == 2)
        return FTK_FAIL(FTK_CONSTRAINT, "write skew: no guard is on duty");
    rc = own + other == 0 ? ledger_put(ledger, LEDGER_GUARD, guard, 1)
                          : ledger_put(ledger, LEDGER_GUARD, own == 1 ? guard : 1 - guard, 0);
out:
    return rc;
}

/* Count the seats with a cursor in either direction, or with a count. */
static inline ftk_status
ledger_seats(struct ledger ledger, uint64_t method, uint64_t *count_out)
{
    const kiln_slice low = {"s", 1}, high = {"t", 1};
    kiln_cursor *cursor = NULL;
    ftk_status rc;

    *count_out = 0;
    if (method == 0) {
        FTK_TRY(kiln_range_count(ledger.txn, ledger.coll, &low, &high, count_out));
    } else {
        FTK_TRY(kiln_cursor_open(ledger.txn, ledger.coll, 0, &cursor));
        FTK_TRY(kiln_cursor_bounds(cursor, low, high));
        while ((rc = method == 1 ? kiln_cursor_next(cursor) : kiln_cursor_prev(cursor)) == FTK_OK)
            ++*count_out;
        FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    }
    if (*count_out > LEDGER_SEATS)
        rc = FTK_FAIL(FTK_CONSTRAINT, "a phantom: %d seats are taken", (int)*count_out);
out:
    kiln_cursor_close(cursor);
    return rc;
}

static inline ftk_status
ledger_change(struct ledger ledger, struct ftk_random *random)
{
    const kiln_slice low = {"s", 1}, high = {"t", 1};
    uint64_t seats;
    ftk_status rc;

    switch (ftk_random_below(random, 3)) {
    case 0:
        FTK_TRY(ledger_add(ledger, LEDGER_ACCOUNT, ftk_random_below(random, LEDGER_ACCOUNTS), 7));
        return ledger_add(ledger, LEDGER_ACCOUNT, ftk_random_below(random, LEDGER_ACCOUNTS), -7);
    case 1: return ledger_guard_change(ledger, ftk_random_below(random, 2));
    default:
        FTK_TRY(ledger_seats(ledger, ftk_random_below(random, 3), &seats));
        if (seats == LEDGER_SEATS)
            FTK_TRY(kiln_delete_range(ledger.txn, ledger.coll, &low, &high, NULL));
        rc = ledger_put(ledger, LEDGER_SEAT, ftk_random_below(random, 256), 1);
    }
out:
    return rc;
}

/* Run one transaction of this kind.  errors: FTK_CONFLICT too. */
static inline ftk_status
ledger_work(kiln_db *db, const kiln_txn_options *options, uint64_t worker,
            struct ftk_random *random)
{
    struct ledger ledger = {NULL, 0};
    ftk_status rc;

    FTK_TRY(kiln_txn_begin_with(db, options, &ledger.txn));
    FTK_TRY(kiln_coll_open(ledger.txn, "ledger", 0, &ledger.coll));
    FTK_TRY(ledger_change(ledger, random));
    FTK_TRY(ledger_add(ledger, LEDGER_WORKER, worker, 1));
    return kiln_txn_commit(ledger.txn);
out:
    kiln_txn_abort(ledger.txn);
    return rc;
}

static inline ftk_status
ledger_create(kiln_db *db)
{
    struct ledger ledger = {NULL, 0};
    ftk_status rc;

    FTK_TRY(kiln_txn_begin(db, KILN_WRITE, &ledger.txn));
    FTK_TRY(kiln_coll_open(ledger.txn, "ledger", KILN_COLL_CREATE, &ledger.coll));
    for (uint64_t i = 0; i < LEDGER_ACCOUNTS; i++)
        FTK_TRY(ledger_put(ledger, LEDGER_ACCOUNT, i, 0));
    return kiln_txn_commit(ledger.txn);
out:
    kiln_txn_abort(ledger.txn);
    return rc;
}

/* Check the rules in a reader, and get a worker's counter. */
static inline ftk_status
ledger_audit(kiln_db *db, uint64_t worker, int64_t *counter_out)
{
    struct ledger ledger = {NULL, 0};
    int64_t sum = 0, number, other;
    uint64_t seats;
    ftk_status rc;

    *counter_out = 0;
    FTK_TRY(kiln_txn_begin(db, KILN_READ, &ledger.txn));
    FTK_TRY(kiln_coll_open(ledger.txn, "ledger", 0, &ledger.coll));
    for (uint64_t i = 0; i < LEDGER_ACCOUNTS; i++, sum += number)
        FTK_TRY(ledger_get(ledger, LEDGER_ACCOUNT, i, &number));
    if (sum != 0)
        FTK_TRY(FTK_FAIL(FTK_CONSTRAINT, "a lost update: the accounts sum to %d", (int)sum));
    FTK_TRY(ledger_get(ledger, LEDGER_GUARD, 0, &number));
    FTK_TRY(ledger_get(ledger, LEDGER_GUARD, 1, &other));
    if (number + other == 2)
        FTK_TRY(FTK_FAIL(FTK_CONSTRAINT, "write skew: no guard is on duty"));
    FTK_TRY(ledger_seats(ledger, 1, &seats));
    rc = ledger_get(ledger, LEDGER_WORKER, worker, counter_out);
out:
    kiln_txn_abort(ledger.txn);
    return rc;
}

#endif
