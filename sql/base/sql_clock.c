/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/base/sql_clock.c -- gives a statement and its nested statements the same 'now'.
 *
 * SQLite reads the time from the connection's VFS, at most once in each sqlite3_step.  A write runs
 * its defaults, checks and triggers as further statements, so each would get its own time.  SQLite
 * has no call that sets the time, so the VFS's time method is wrapped.  The wrapper changes a result
 * only for a thread that has *entered* a clock.  A session enters one around each write that it runs.
 */
#include <pthread.h>

#include "sql/base/sql_errors.h"

enum { WRAPPERS = 4 };
#define UNIX_EPOCH_JULIAN_MS INT64_C(210866760000000)

typedef int time_method(sqlite3_vfs *vfs, sqlite3_int64 *time_out);

static thread_local struct sql_clock *entered; /* the innermost; NULL: none */

static pthread_mutex_t wrap_mutex = PTHREAD_MUTEX_INITIALIZER;
static time_method *wrapped[WRAPPERS];

/* ---- clocks ---------------------------------------------------------------------------------- */

int64_t
sql_clock_time_of(int64_t unix_ms)
{
    return unix_ms + UNIX_EPOCH_JULIAN_MS;
}

void
sql_clock_pin(kiln_sql *sql, int64_t unix_ms)
{
    sql->pinned_time = unix_ms != 0 ? sql_clock_time_of(unix_ms) : 0;
}

void
sql_clock_enter(struct sql_clock *clock)
{
    clock->outer = entered;
    entered = clock;
}

void
sql_clock_leave(struct sql_clock *clock)
{
    SQL_ASSERT(entered == clock);
    entered = clock->outer;
}

uint64_t
sql_clock_readings(void)
{
    return entered != NULL ? entered->readings : 0;
}

/* The time that SQLite gets when the VFS says `now`. */
static int64_t
time_choose(int64_t now)
{
    struct sql_clock *clock = entered;

    if (clock == NULL)
        return now;
    clock->readings++;
    if (clock->time == 0)
        clock->time = now;
    return clock->time;
}

/* ---- wrapping the VFS ------------------------------------------------------------------------ */

/* Programs copy the methods of one VFS to another, so only the wrapper itself can say which method
 * it stands for. */
#define WRAPPER(number)                                                                            \
    static int wrapper_##number(sqlite3_vfs *vfs, sqlite3_int64 *time_out)                         \
    {                                                                                              \
        int code = wrapped[number](vfs, time_out);                                                 \
        if (code == SQLITE_OK)                                                                     \
            *time_out = time_choose(*time_out);                                                    \
        return code;                                                                               \
    }
WRAPPER(0)
WRAPPER(1)
WRAPPER(2)
WRAPPER(3)

/* A wrapper may lie below the VFS's own method, or below that of another of kiln's libraries. */
static bool
is_wrapped(sqlite3_vfs *vfs)
{
    struct sql_clock probe = {0};
    sqlite3_int64 time;

    sql_clock_enter(&probe);
    int code = vfs->xCurrentTimeInt64(vfs, &time);
    sql_clock_leave(&probe);
    return probe.readings > 0 || code != SQLITE_OK; /* without a time, 'now' is always NULL */
}

/* The caller holds wrap_mutex.  Other threads may call the method meanwhile. */
static bool
vfs_wrap(sqlite3_vfs *vfs)
{
    static time_method *const wrappers[WRAPPERS] = {wrapper_0, wrapper_1, wrapper_2, wrapper_3};

    for (size_t i = 0; i < WRAPPERS; i++) {
        if (wrapped[i] == NULL)
            wrapped[i] = vfs->xCurrentTimeInt64;
        if (wrapped[i] == vfs->xCurrentTimeInt64) {
            __atomic_store_n(&vfs->xCurrentTimeInt64, wrappers[i], __ATOMIC_RELEASE);
            return true;
        }
    }
    return false;
}

bool
sql_clock_install(sqlite3 *sqlite)
{
    sqlite3_vfs *vfs = NULL;

    if (sqlite3_file_control(sqlite, "main", SQLITE_FCNTL_VFS_POINTER, (void *)&vfs) != SQLITE_OK)
        return false;
    SQL_ASSERT(vfs->iVersion >= 2); /* it is from sql_sqlite_open */
    if (is_wrapped(vfs))
        return true;
    pthread_mutex_lock(&wrap_mutex);
    bool installed = is_wrapped(vfs) || vfs_wrap(vfs);
    pthread_mutex_unlock(&wrap_mutex);
    return installed;
}
