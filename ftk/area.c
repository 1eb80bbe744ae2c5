/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/area.c -- areas, and the map from addresses to their owners.
 *
 * The map is a radix tree of two levels with one entry per FTK_AREA_UNIT.  Its leaves are created
 * when an area is reserved and are never freed, so a lookup needs no lock.
 *
 * The path through this file depends on the addresses that the kernel picks and on the leaves that
 * exist already.  Its atomic operations are therefore not scheduling points (mk/build.mk).
 */
#include "ftk/area.h"

#include <errno.h>
#include <stdatomic.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "ftk/mem.h"

enum {
    ADDRESS_BITS = 48, /* Linux returns higher addresses only when asked for them */
    UNIT_BITS = 21,
    LEAF_BITS = 14,
    LEAF_UNITS = 1 << LEAF_BITS,
    LEAVES = 1 << (ADDRESS_BITS - UNIT_BITS - LEAF_BITS),
    HINTS = 64,        /* addresses that ftk_area_reserve_near tries on each side */
    LOCK_ON_FAULT = 1, /* MLOCK_ONFAULT */
};

static_assert(FTK_AREA_UNIT == 1 << UNIT_BITS, "one entry per unit");

struct leaf {
    _Atomic(void *) owners[LEAF_UNITS];
};

static _Atomic(struct leaf *) leaves[LEAVES];

static bool
leaf_ensure(uintptr_t index)
{
    struct leaf *none = NULL, *leaf;

    if (index >= LEAVES)
        return false;
    if (atomic_load(&leaves[index]) != NULL)
        return true;
    leaf = mmap(NULL, sizeof(*leaf), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (leaf == MAP_FAILED)
        return false;
    if (!atomic_compare_exchange_strong(&leaves[index], &none, leaf))
        ftk_region_release(leaf, sizeof(*leaf));
    return true;
}

void
ftk_area_set_owner(const uint8_t *area, size_t size, void *owner)
{
    uintptr_t first = (uintptr_t)area >> UNIT_BITS;

    for (uintptr_t unit = first; unit < first + (size >> UNIT_BITS); unit++) {
        struct leaf *leaf = atomic_load(&leaves[unit >> LEAF_BITS]);
        atomic_store_explicit(&leaf->owners[unit % LEAF_UNITS], owner, memory_order_release);
    }
}

void *
ftk_area_owner(const void *address)
{
    uintptr_t unit = (uintptr_t)address >> UNIT_BITS;
    struct leaf *leaf;

    if (unit >> LEAF_BITS >= LEAVES)
        return NULL;
    leaf = atomic_load_explicit(&leaves[unit >> LEAF_BITS], memory_order_acquire);
    if (leaf == NULL)
        return NULL;
    return atomic_load_explicit(&leaf->owners[unit % LEAF_UNITS], memory_order_acquire);
}

static uint8_t *
map(uintptr_t hint, size_t size)
{
    /* NOLINTNEXTLINE(performance-no-int-to-ptr): the hint is not dereferenced */
    void *at =
        mmap((void *)hint, size, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

    return at != MAP_FAILED ? at : NULL;
}

/* The exact size is tried first.  It then usually adjoins the last area, and the kernel merges the
 * two, which matters because a process has only vm.max_map_count mappings. */
static uint8_t *
map_aligned(uintptr_t hint, size_t size)
{
    uint8_t *at = map(hint, size);
    size_t head;

    if (at == NULL || (uintptr_t)at % FTK_AREA_UNIT == 0)
        return at;
    ftk_region_release(at, size);
    at = map(hint, size + FTK_AREA_UNIT);
    if (at == NULL)
        return NULL;
    head = FTK_AREA_UNIT - (uintptr_t)at % FTK_AREA_UNIT;
    ftk_region_release(at, head);
    if (head < FTK_AREA_UNIT)
        ftk_region_release(at + head + size, FTK_AREA_UNIT - head);
    return at + head;
}

static uint8_t *
reserve(uintptr_t hint, size_t size)
{
    uint8_t *area = map_aligned(hint, size);
    uintptr_t first = (uintptr_t)area >> (UNIT_BITS + LEAF_BITS);

    FTK_ASSERT(size > 0 && size % FTK_AREA_UNIT == 0);
    if (area == NULL)
        return NULL;
    for (uintptr_t i = first; i <= ((uintptr_t)area + size - 1) >> (UNIT_BITS + LEAF_BITS); i++)
        if (!leaf_ensure(i)) {
            ftk_region_release(area, size);
            return NULL;
        }
    /* After mlockall(MCL_FUTURE) the area is locked, which makes this advice invalid.  A commit
     * would then populate all of it. */
    if (madvise(area, FTK_AREA_UNIT, MADV_DONTNEED) != 0 && errno == EINVAL)
        (void)syscall(SYS_mlock2, area, size, LOCK_ON_FAULT);
    (void)madvise(area, size, MADV_DONTDUMP);
    ftk_region_plain(area, size);
    return area;
}

uint8_t *
ftk_area_reserve(size_t size)
{
    return reserve(0, size);
}

/* The kernel places mappings downwards from the stack, so it is long before they reach a quarter of
 * the stack's address.  Hints advance from there and wrap around. */
static uintptr_t
quiet_hint(size_t size)
{
    static _Atomic uintptr_t offset;
    uintptr_t stack = getauxval(AT_RANDOM);
    uintptr_t hint = stack / 4 + atomic_fetch_add(&offset, size) % (stack / 64 + 1);

    return hint - hint % FTK_AREA_UNIT;
}

uint8_t *
ftk_area_reserve_near(size_t size, uintptr_t center, uint64_t reach)
{
    if (center == 0)
        return reserve(quiet_hint(size), size);
    for (uint64_t i = 0; i < UINT64_C(2) * HINTS; i++) {
        uint64_t step = reach / HINTS * (i / 2);
        uintptr_t hint = i % 2 == 0 ? center + step : center - step;
        uint8_t *area = reserve(i == 0 ? quiet_hint(size) : i == 1 ? 0 : hint, size);
        uint64_t offset = (uintptr_t)area - (center - reach);

        if (area == NULL || (offset > 0 && offset < 2 * reach && size < 2 * reach - offset))
            return area;
        ftk_region_release(area, size);
    }
    return NULL;
}

bool
ftk_area_commit(uint8_t *address, size_t size)
{
    return mprotect(address, size, PROT_READ | PROT_WRITE) == 0;
}

void
ftk_area_populate(uint8_t *address, size_t size)
{
#ifdef MADV_POPULATE_WRITE
    const size_t skipped = (uintptr_t)address % ftk_system_page_bytes();

    (void)madvise(address - skipped, size + skipped, MADV_POPULATE_WRITE);
#else
    (void)address;
    (void)size;
#endif
}

void
ftk_area_release(uint8_t *area, size_t size)
{
    ftk_area_set_owner(area, size, NULL);
    ftk_region_release(area, size);
}

bool
ftk_area_available(size_t size)
{
    uint8_t *area = ftk_area_reserve(size);
    bool available = area != NULL && ftk_area_commit(area, size);

    ftk_region_release(area, size);
    return available;
}
