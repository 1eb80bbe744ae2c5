/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/api/sql_clock.c -- gives a statement and its nested statements the same 'now'.
 *
 * SQLite reads the time from the connection's VFS, at most once in each sqlite3_step.  A write runs
 * its defaults, checks and triggers as further statements, so each would get its own time.  SQLite
 * has no call that sets the time, and the VFS of a program's own connection cannot be exchanged.
 * So the VFS's time method is wrapped.  The wrapper changes a result only for a thread that has
 * *entered* a clock, or that has the *promise* described below.
 *
 * A session enters a clock around each write that it runs.  A *foreign* statement, which the
 * program steps itself, is visible only in xUpdate.  Its rows enter the session's clock, which must
 * agree with the time that the statement reads between them:
 * - If the statement reads the time first, the clock adopts the thread's last reading.
 * - If a row reads it first, that time is promised to the thread's next reading.
 *
 * SQLite reports the start and end of a foreign statement, as a transaction or a savepoint.  The
 * exception is a write of one row inside BEGIN, for which see reading_is_own.
 */
#include <pthread.h>

#include "sql/sql_internal.h"

enum { WRAPPERS = 4, DAY_MS = 86400000, READING_AGE_MS_MAX = 1000 };
#define UNIX_EPOCH_JULIAN_MS INT64_C(210866760000000)

typedef int time_method(sqlite3_vfs *vfs, sqlite3_int64 *time_out);

static _Thread_local struct {
    struct sql_clock *entered; /* the innermost; NULL: none */
    int64_t last, promise;     /* 0: none */
} thread;

static pthread_mutex_t wrap_mutex = PTHREAD_MUTEX_INITIALIZER;
static time_method *wrapped[WRAPPERS];
static int (*wrapped_days)(sqlite3_vfs *vfs, double *days_out);

/* ---- foreign statements ---------------------------------------------------------------------- */

static bool
may_read_time(sqlite3_stmt *statement)
{
    static const char *const signs[] = {"now", "current_", "subsec", "strftime", "()", "select"};
    char *text = sqlite3_expanded_sql(statement);
    bool found = text == NULL;

    for (size_t i = 0; i < sizeof(signs) / sizeof(*signs) && !found; i++)
        found = strcasestr(text, signs[i]) != NULL;
    sqlite3_free(text);
    return found;
}

/* Has the foreign statement made the thread's last reading?  Without a reported start, that may
 * also be from an earlier query.  It then counts if it is recent and the text can have made it. */
static bool
reading_is_own(const struct sql_foreign *foreign, int64_t now)
{
    if (thread.last == 0 || foreign->is_open)
        return thread.last != 0;
    return now - thread.last <= READING_AGE_MS_MAX && foreign->statement != NULL &&
           may_read_time(foreign->statement);
}

/* A statement with RETURNING stays open while the program runs others, so it gets no promise. */
static int64_t
foreign_time(const struct sql_foreign *foreign, int64_t now)
{
    if (reading_is_own(foreign, now))
        return thread.last;
    if (foreign->is_open && !foreign->returns)
        thread.promise = now;
    return now;
}

void
sql_foreign_open(kiln_sql *sql)
{
    struct sql_foreign *foreign = &sql->foreign;

    if (sql->depth > 0 || sql->running || foreign->is_open)
        return;
    sqlite3_stmt *statement = sql_writer_next(sql->sqlite, NULL);
    if (statement == NULL) /* a SAVEPOINT of the program */
        return;
    *foreign =
        (struct sql_foreign){.is_open = true, .returns = sqlite3_column_count(statement) > 0};
    thread.last = thread.promise = 0;
}

void
sql_foreign_close(kiln_sql *sql)
{
    if (sql->depth > 0 || !sql->foreign.is_open)
        return;
    sql->foreign = (struct sql_foreign){0};
    thread.last = thread.promise = 0;
}

/* A statement that has returned a row has done all its writes. */
static bool
any_writer_has_returned(sqlite3 *sqlite)
{
    sqlite3_stmt *at = sql_writer_next(sqlite, NULL);

    while (at != NULL && sqlite3_data_count(at) == 0)
        at = sql_writer_next(sqlite, at);
    return at != NULL;
}

void
sql_foreign_row_enter(kiln_sql *sql)
{
    struct sql_foreign *foreign = &sql->foreign;

    SQL_ASSERT(sql->depth == 0 && thread.entered != &foreign->clock);
    if (foreign->returns && any_writer_has_returned(sql->sqlite)) /* so this is another statement */
        *foreign = (struct sql_foreign){.returns = true};
    if (!foreign->is_open) {
        foreign->clock.time = 0;
        foreign->statement = thread.last != 0 ? sql_writer_next(sql->sqlite, NULL) : NULL;
    }
    foreign->clock.foreign = foreign;
    sql_clock_enter(&foreign->clock);
}

void
sql_foreign_row_leave(kiln_sql *sql)
{
    sql_clock_leave(&sql->foreign.clock);
    sql->foreign.row_count += sql->foreign.is_open;
    if (!sql->foreign.is_open)
        thread.last = 0;
}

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
    clock->outer = thread.entered;
    thread.entered = clock;
}

void
sql_clock_leave(struct sql_clock *clock)
{
    SQL_ASSERT(thread.entered == clock);
    thread.entered = clock->outer;
}

uint64_t
sql_clock_readings(void)
{
    return thread.entered != NULL ? thread.entered->readings : 0;
}

/* The time that SQLite gets when the VFS says `now`. */
static int64_t
time_choose(int64_t now)
{
    struct sql_clock *clock = thread.entered;

    if (clock == NULL) {
        thread.last = thread.promise != 0 ? thread.promise : now;
        thread.promise = 0;
        return thread.last;
    }
    clock->readings++;
    if (clock->time == 0)
        clock->time = clock->foreign != NULL ? foreign_time(clock->foreign, now) : now;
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

static int
days_wrapper(sqlite3_vfs *vfs, double *days_out)
{
    int code = wrapped_days(vfs, days_out);

    if (code == SQLITE_OK)
        *days_out = (double)time_choose((int64_t)(*days_out * DAY_MS)) / DAY_MS;
    return code;
}

static bool
has_integer_time(const sqlite3_vfs *vfs)
{
    return vfs->iVersion >= 2 && vfs->xCurrentTimeInt64 != NULL;
}

/* A wrapper may lie below the VFS's own method, or below that of another of kiln's libraries. */
static bool
is_wrapped(sqlite3_vfs *vfs)
{
    struct sql_clock probe = {0};
    sqlite3_int64 time;
    double days;

    sql_clock_enter(&probe);
    int code = has_integer_time(vfs)       ? vfs->xCurrentTimeInt64(vfs, &time)
               : vfs->xCurrentTime != NULL ? vfs->xCurrentTime(vfs, &days)
                                           : SQLITE_ERROR;
    sql_clock_leave(&probe);
    return probe.readings > 0 || code != SQLITE_OK; /* without a time, 'now' is always NULL */
}

/* The caller holds wrap_mutex.  Other threads may call the method meanwhile. */
static bool
vfs_wrap(sqlite3_vfs *vfs)
{
    static time_method *const wrappers[WRAPPERS] = {wrapper_0, wrapper_1, wrapper_2, wrapper_3};

    if (!has_integer_time(vfs)) {
        if (wrapped_days != NULL && wrapped_days != vfs->xCurrentTime)
            return false;
        wrapped_days = vfs->xCurrentTime;
        __atomic_store_n(&vfs->xCurrentTime, days_wrapper, __ATOMIC_RELEASE);
        return true;
    }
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
    if (is_wrapped(vfs))
        return true;
    pthread_mutex_lock(&wrap_mutex);
    bool installed = is_wrapped(vfs) || vfs_wrap(vfs);
    pthread_mutex_unlock(&wrap_mutex);
    return installed;
}
