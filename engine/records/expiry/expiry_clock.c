/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/expiry/expiry_clock.c -- the guarded time, which a jump of the system clock does
 * not move.
 *
 * The stored row is one reading of three clocks.  The guarded time of a later moment is the row's,
 * plus the time that has provably elapsed.  If the system clock is within the tolerance of that,
 * the two are set equal.  Otherwise the guarded time *lags*, or leads:
 *
 *     system   ____/------------------------------
 *                  |                      ./
 *     guarded  ____|________________..--''
 *                 jump   HOLD_US      CATCH_UP_RATE
 *
 * Every reader computes the same time from the row, so nothing is kept in memory.
 */
#include <stdlib.h>

#include "engine/records/expiry/expiry_internal.h"
#include "ftk/boot_clock.h"
#include "ftk/bytes.h"
#include "ftk/clock.h"

#define MINUTE (60 * EXPIRY_SECOND)
#define TOLERANCE_US (10 * MINUTE)
#define REFRESH_US (TOLERANCE_US / 2) /* so that a new leader finds the row within the tolerance */
#define HOLD_US (15 * MINUTE)
enum { CATCH_UP_RATE = 60 };
/* Another boot cannot prove how much time has elapsed.  A database that is opened only once in each
 * boot would never catch up, so a lagging clock believes this much, and counts a part as held. */
#define BOOT_GAP_US (MINUTE * 60 * 24 * 8)
#define BOOT_HELD_US (60 * MINUTE)

static int64_t
least(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

struct expiry_clock
expiry__clock_of_system(void)
{
    const struct ftk_boot_time boot = ftk_boot_time();
    const int64_t wall_us = (int64_t)(ftk_clock_wall_ns() / 1000);

    return (struct expiry_clock){.time_us = wall_us,
                                 .wall_us = wall_us,
                                 .boot_us = (int64_t)boot.seconds * EXPIRY_SECOND,
                                 .boot_id = boot.id,
                                 .stale = true};
}

/* `now` has the system's clocks, and gets the rest. */
static void
clock_advance(const struct expiry_clock *row, struct expiry_clock *now)
{
    const bool same_boot = now->boot_id == row->boot_id && now->boot_us >= row->boot_us;
    const bool differed = row->time_us != row->wall_us, lagged = row->time_us < row->wall_us;
    const int64_t moved = now->wall_us - row->wall_us;
    int64_t elapsed = now->boot_us - row->boot_us;

    if (!same_boot)
        elapsed = moved >= 0 && moved <= (lagged ? BOOT_GAP_US : TOLERANCE_US) ? moved : 0;
    now->jumped = llabs(moved - elapsed) > TOLERANCE_US;

    const int64_t gap = now->wall_us - (row->time_us + elapsed);
    const int64_t gained = same_boot ? elapsed : least(elapsed, BOOT_HELD_US);
    const int64_t held = now->jumped ? 0 : least(row->held_us + gained, EXPIRY_US_MAX);
    const int64_t catching = held > HOLD_US ? least(gained, held - HOLD_US) : 0;
    const int64_t left = llabs(gap) - catching * CATCH_UP_RATE;

    if (left > TOLERANCE_US) {
        now->time_us = now->wall_us - (gap > 0 ? left : -left);
        now->held_us = held;
    }
    now->time_us = least(now->time_us, EXPIRY_US_MAX);
    now->stale = !same_boot || now->jumped || elapsed >= REFRESH_US ||
                 differed != (now->time_us != now->wall_us);
    FTK_ASSERT(now->time_us >= 0 && now->held_us >= 0);
}

static ftk_status
clock_row_read(kiln_txn *txn, struct expiry_clock *clock_out)
{
    struct expiry_clock_row row = {0};
    const ftk_status rc = expiry_row_get(txn, 0, &row, sizeof(row));
    const uint64_t times[] = {ftk_get_le64(row.time_us), ftk_get_le64(row.wall_us),
                              ftk_get_le64(row.boot_us), ftk_get_le64(row.held_us)};

    *clock_out = (struct expiry_clock){0};
    for (size_t i = 0; i < sizeof(times) / sizeof(*times); i++)
        if (times[i] > (uint64_t)EXPIRY_US_MAX)
            return FTK_FAIL(FTK_CORRUPT, "expiry: the clock's row is malformed");
    *clock_out = (struct expiry_clock){(int64_t)times[0], (int64_t)times[1], (int64_t)times[2],
                                       (int64_t)times[3], .boot_id = ftk_get_le64(row.boot_id)};
    return rc;
}

ftk_status
expiry__clock_read(kiln_txn *txn, struct expiry_clock *clock_out)
{
    struct expiry_clock row;
    const ftk_status rc = clock_row_read(txn, &row);

    *clock_out = expiry__clock_of_system();
    if (rc == FTK_OK)
        clock_advance(&row, clock_out);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
expiry__clock_store(kiln_txn *txn, const struct expiry_clock *clock)
{
    struct expiry_clock_row row = {.form = EXPIRY_ROW_FORM};
    uint64_t count;
    kiln_coll coll;
    ftk_status rc;

    ftk_put_le64(row.time_us, (uint64_t)clock->time_us);
    ftk_put_le64(row.wall_us, (uint64_t)clock->wall_us);
    ftk_put_le64(row.boot_id, clock->boot_id);
    ftk_put_le64(row.boot_us, (uint64_t)clock->boot_us);
    ftk_put_le64(row.held_us, (uint64_t)clock->held_us);
    FTK_TRY(expiry_open(txn, 0, &coll));
    FTK_TRY(expiry_setting_count(txn, &count));
    if (count == 0 && expiry__lag_seconds(clock) == 0)
        rc = extension_coll_drop(txn, coll);
    else
        rc = expiry_row_put(txn, 0, &row, sizeof(row));
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
expiry__clock_update(kiln_txn *txn, const struct expiry_clock *clock)
{
    extension_removes(txn, true);

    const ftk_status rc = expiry__clock_store(txn, clock);

    extension_removes(txn, false);
    return rc;
}

kiln_status
kiln_expiry_accept_clock(kiln_txn *txn)
{
    const struct expiry_clock clock = expiry__clock_of_system();
    struct records_txn *state;
    const ftk_status rc = records_enter_write(txn, &state);

    return extension_answer(txn, rc != FTK_OK ? rc : expiry__clock_update(txn, &clock));
}

ftk_status
expiry_clock_copy(kiln_txn *from, kiln_txn *to)
{
    struct expiry_clock row;
    const ftk_status rc = clock_row_read(from, &row);

    return rc == FTK_OK ? expiry__clock_store(to, &row) : rc == FTK_NOTFOUND ? FTK_OK : rc;
}
