/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/api/sql_fork.c -- holds SQLite's global mutexes across a fork.
 *
 * Every allocation in SQLite takes one of them.  If another thread held it at the fork, the child's
 * first statement would wait for ever.
 */
#include "sql/api/sql_fork.h"

#include <pthread.h>

#include "sql/catalog/sql_catalog.h"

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

/* libkiln-sql and libkiln-client each have a copy of this file, and a second set of handlers would
 * wait for the first.  So the first copy leaves a mark in SQLite: another name for the default VFS. */
static void
handlers_register(void)
{
    static const char name[] = "kiln-fork";
    static sqlite3_vfs mark;
    sqlite3_mutex *mutex = sqlite3_mutex_alloc(SQLITE_MUTEX_STATIC_VFS2);
    const sqlite3_vfs *usual = sqlite3_vfs_find(NULL);
    bool is_first = false;

    sqlite3_mutex_enter(mutex);
    if (usual != NULL && sqlite3_vfs_find(name) == NULL) {
        mark = *usual;
        mark.zName = name;
        is_first = sqlite3_vfs_register(&mark, 0) == SQLITE_OK;
    }
    sqlite3_mutex_leave(mutex);
    if (is_first)
        (void)pthread_atfork(mutexes_enter, mutexes_leave, mutexes_leave);
}

void
sql_fork_watch(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    (void)pthread_once(&once, handlers_register);
}
