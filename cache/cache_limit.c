/* SPDX-License-Identifier: Apache-2.0 */
/* cache/cache_limit.c -- see cache/cache_limit.h. */
#include "cache/cache_limit.h"

#include "cache/cache_internal.h"
#include "cache/cache_portion.h"
#include "ftk/fork.h"
#include "ftk/mem.h"
#include "ftk/mem_limit.h"

#define MACHINE_BYTES_MIN (UINT64_C(256) << 20)

static struct {
    struct ftk_mutex
        mutex; /* guards changes of all but machine_bytes; nothing is locked under it */
    struct cache_request *requests;
    uint64_t part_bytes;            /* of the default, which was not ceded; UINT64_MAX: all */
    uint64_t full_bytes;            /* the default before any was ceded; 0: not known yet */
    uint64_t set_bytes;             /* the default that the program has set; 0: none */
    _Atomic uint64_t default_bytes; /* cache_limit_default */
    _Atomic uint64_t bytes;         /* the limit; 0: not computed yet */
    _Atomic uint64_t machine_bytes; /* 0: not known yet */
} limit = {.mutex = FTK_MUTEX_INIT, .part_bytes = UINT64_MAX};

uint64_t
cache__machine_bytes(void)
{
    uint64_t known = atomic_load_explicit(&limit.machine_bytes, memory_order_relaxed), found;

    if (FTK_LIKELY(known != 0))
        return known;
    found = ftk_machine_bytes();
    if (found < MACHINE_BYTES_MIN)
        found = MACHINE_BYTES_MIN;
    return atomic_compare_exchange_strong(&limit.machine_bytes, &known, found) ? found : known;
}

static uint64_t
default_find(void)
{
    const uint64_t usable = ftk_machine_usable_bytes(), machine = cache__machine_bytes();
    const uint64_t bytes = (usable < machine ? usable : machine) / 4;

    return bytes > CACHE__LIMIT_BYTES_MIN ? bytes : CACHE__LIMIT_BYTES_MIN;
}

/* Under the mutex. */
static uint64_t
default_now(void)
{
    if (limit.set_bytes != 0)
        return limit.set_bytes;
    if (limit.full_bytes == 0)
        limit.full_bytes = default_find();
    return limit.part_bytes < limit.full_bytes ? limit.part_bytes : limit.full_bytes;
}

/* Under the mutex: apply rule 1.  Returns whether the limit has changed. */
static bool
limit_compute(void)
{
    bool wants_default = limit.requests == NULL;
    uint64_t bytes = 0;

    for (const struct cache_request *each = limit.requests; each != NULL; each = each->next) {
        const uint64_t wanted = atomic_load(&each->bytes);

        wants_default = wants_default || wanted == 0;
        bytes = wanted > bytes ? wanted : bytes;
    }
    if (wants_default && default_now() > bytes)
        bytes = default_now();
    FTK_ASSERT(bytes >= CACHE__LIMIT_BYTES_MIN);
    atomic_store(&limit.default_bytes,
                 wants_default && limit.set_bytes == 0 ? limit.full_bytes : 0);
    return atomic_exchange(&limit.bytes, bytes) != bytes;
}

/* End a change: release the mutex, and fit the caches to a new limit. */
static void
change_end(void)
{
    const bool has_changed = limit_compute();

    ftk_mutex_unlock(&limit.mutex);
    if (has_changed)
        cache__pool_limit_apply();
}

/* Not inlined: it would slow cache_limit.  It shrinks nothing, so any lock may be held. */
static __attribute__((noinline, cold)) uint64_t
limit_first(void)
{
    ftk_mutex_lock(&limit.mutex);
    (void)limit_compute();
    ftk_mutex_unlock(&limit.mutex);
    return atomic_load(&limit.bytes);
}

uint64_t
cache_limit(void)
{
    const uint64_t bytes = atomic_load_explicit(&limit.bytes, memory_order_relaxed);

    return FTK_LIKELY(bytes != 0) ? bytes : limit_first();
}

static ftk_status
too_small(uint64_t bytes)
{
    return FTK_FAIL(FTK_INVALID, "a cache of %llu bytes is too small: the minimum is %d",
                    (unsigned long long)bytes, CACHE__LIMIT_BYTES_MIN);
}

ftk_status
cache_limit_set(uint64_t bytes)
{
    if (bytes < CACHE__LIMIT_BYTES_MIN)
        return too_small(bytes);
    ftk_mutex_lock(&limit.mutex);
    limit.set_bytes = bytes;
    for (struct cache_request *each = limit.requests; each != NULL; each = each->next)
        atomic_store(&each->bytes, 0);
    change_end();
    return FTK_OK;
}

ftk_status
cache_request_set(struct cache_request *request, uint64_t bytes)
{
    if (bytes != 0 && bytes < CACHE__LIMIT_BYTES_MIN)
        return too_small(bytes);
    ftk_mutex_lock(&limit.mutex);
    atomic_store(&request->bytes, bytes);
    if (!request->is_made) {
        request->is_made = true;
        request->next = limit.requests;
        limit.requests = request;
    }
    change_end();
    return FTK_OK;
}

void
cache_request_end(struct cache_request *request)
{
    struct cache_request **link = &limit.requests;

    if (!request->is_made)
        return;
    ftk_mutex_lock(&limit.mutex);
    while (*link != NULL && *link != request)
        link = &(*link)->next;
    if (*link != NULL) /* else it is the parent's: rule 3 */
        *link = request->next;
    request->is_made = false;
    change_end();
}

void
cache_request_place(struct cache_request *request, uint64_t device, uint64_t inode)
{
    ftk_mutex_lock(&limit.mutex);
    request->device = device;
    request->inode = inode;
    ftk_mutex_unlock(&limit.mutex);
}

uint64_t
cache_request_find(uint64_t device, uint64_t inode)
{
    uint64_t bytes = 0;

    ftk_mutex_lock(&limit.mutex);
    for (const struct cache_request *each = limit.requests; each != NULL; each = each->next) {
        const uint64_t wanted = atomic_load(&each->bytes);

        if (each->device == device && each->inode == inode && wanted > bytes)
            bytes = wanted;
    }
    ftk_mutex_unlock(&limit.mutex);
    return bytes;
}

uint64_t
cache_limit_default(void)
{
    (void)cache_limit();
    return atomic_load(&limit.default_bytes);
}

/* Dirty pages then stay below the marks at which writers spill or are throttled. */
void
cache_limit_cede(uint64_t bytes)
{
    const uint64_t least = 3 * cache_process_dirty_bytes(), before = cache_limit();

    FTK_ASSERT(bytes >= CACHE__LIMIT_BYTES_MIN);
    if (bytes < before && bytes < least)
        bytes = least < before ? least : before;
    ftk_mutex_lock(&limit.mutex);
    limit.part_bytes = bytes;
    change_end();
}

/* Rule 3. */
static void
limit_forget(void)
{
    ftk_mutex_init(&limit.mutex); /* a thread of the parent may have held it */
    limit.requests = NULL;
    limit.part_bytes = UINT64_MAX;
    atomic_store(&limit.bytes, 0);
}

FTK_AT_LOAD
fork_watch(void)
{
    ftk_fork_in_child(limit_forget);
}
