/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_fork.c -- holds SQLite's global mutexes across a fork.
 *
 * Every allocation in SQLite takes one of them.  If another thread held it at the fork, the child's
 * first statement would wait for ever.
 */
#include "sql/sql_fork.h"

#include <pthread.h>

#include "sql/sql_internal.h"

static const int kinds[] = {SQLITE_MUTEX_STATIC_MAIN, SQLITE_MUTEX_STATIC_OPEN,
                            SQLITE_MUTEX_STATIC_PRNG, SQLITE_MUTEX_STATIC_VFS1,
                            SQLITE_MUTEX_STATIC_LRU,  SQLITE_MUTEX_STATIC_PMEM,
                            SQLITE_MUTEX_STATIC_MEM};
enum { KIND_COUNT = sizeof(kinds) / sizeof(kinds[0]) };

static sqlite3_mutex *
mutex_at(size_t index)
{
    return sqlite3_mutex_alloc(kinds[index % KIND_COUNT]);
}

/* SQLite documents no order for them.  So this waits for one only while it holds no other. */
static void
mutexes_enter(void)
{
    for (size_t first = 0;;) {
        size_t held = 1;

        sqlite3_mutex_enter(mutex_at(first));
        while (held < KIND_COUNT && sqlite3_mutex_try(mutex_at(first + held)) == SQLITE_OK)
            held++;
        if (held == KIND_COUNT)
            return;
        for (size_t i = 0; i < held; i++)
            sqlite3_mutex_leave(mutex_at(first + i));
        first = (first + held) % KIND_COUNT;
    }
}

static void
mutexes_leave(void)
{
    for (size_t i = 0; i < KIND_COUNT; i++)
        sqlite3_mutex_leave(mutex_at(i));
}

static void
handlers_register(void)
{
    (void)pthread_atfork(mutexes_enter, mutexes_leave, mutexes_leave);
}

void
sql_fork_watch(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    (void)pthread_once(&once, handlers_register);
}
