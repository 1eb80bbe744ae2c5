/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kilnd/kilnd_heap.c -- see kilnd_heap.h.
 *
 * It wraps SQLite's allocator.  Each block begins with the number of the account that pays for it,
 * because another thread, or the same one for another user, may free it.
 */
#include "utils/kilnd/kilnd_heap.h"

#include <sqlite3.h>
#include <stdatomic.h>

enum {
    ACCOUNTS = 1021, /* users whose hashes collide share one */
    HEAD_BYTES = sizeof(uint64_t),
};

static sqlite3_mem_methods native;
static atomic_int_least64_t total, accounts[ACCOUNTS];
static thread_local uint64_t thread_account;

void
kilnd_heap_charge(uint64_t user)
{
    thread_account = user % ACCOUNTS;
}

static bool
may_grow(uint64_t account, int64_t bytes)
{
    return bytes <= 0 || total + bytes <= KILND_HEAP_BYTES ||
           (total + bytes <= KILND_HEAP_BYTES_MAX &&
            accounts[account] + bytes <= KILND_HEAP_USER_BYTES);
}

static void
account_add(uint64_t account, int64_t bytes)
{
    int64_t held = atomic_fetch_add(&accounts[account], bytes) + bytes;

    FTK_ASSERT(held >= 0);
    total += bytes;
}

/* SQLite's allocator returns blocks that are aligned to 8 bytes. */
static uint64_t *
head_of(void *block)
{
    return (uint64_t *)block - 1;
}

static int
heap_size(void *block)
{
    return native.xSize(head_of(block)) - HEAD_BYTES;
}

/* SQLite asks for less than 2^31 - 256 bytes. */
static void *
heap_alloc(int size)
{
    uint64_t *head = may_grow(thread_account, size) ? native.xMalloc(size + HEAD_BYTES) : NULL;

    if (head == NULL)
        return NULL;
    *head = thread_account;
    account_add(*head, heap_size(head + 1));
    return head + 1;
}

static void
heap_free(void *block)
{
    account_add(*head_of(block), -heap_size(block));
    native.xFree(head_of(block));
}

static void *
heap_realloc(void *block, int size)
{
    uint64_t *head = head_of(block);
    int before = heap_size(block);

    if (!may_grow(*head, size - before) ||
        (head = native.xRealloc(head, size + HEAD_BYTES)) == NULL)
        return NULL;
    account_add(*head, heap_size(head + 1) - before);
    return head + 1;
}

ftk_status
kilnd_heap_init(void)
{
    sqlite3_mem_methods bounded;
    int code = sqlite3_config(SQLITE_CONFIG_GETMALLOC, &native);

    bounded = native;
    bounded.xMalloc = heap_alloc;
    bounded.xFree = heap_free;
    bounded.xRealloc = heap_realloc;
    bounded.xSize = heap_size;
    if (code == SQLITE_OK)
        code = sqlite3_config(SQLITE_CONFIG_MALLOC, &bounded);
    if (code != SQLITE_OK)
        return FTK_FAIL(FTK_STATE, "cannot bound the heap of SQLite: %s", sqlite3_errstr(code));
    sqlite3_soft_heap_limit64(KILND_HEAP_BYTES); /* near it, SQLite reuses its cached pages */
    return FTK_OK;
}
