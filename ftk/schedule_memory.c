/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/schedule_memory.c -- memory that a schedule has freed: nobody touches it any more.
 *
 * Memory that is freed in a schedule stays allocated until the schedule ends, and is filled with
 * FREED_BYTE.  A pointer read from it is invalid, a mutex in it is reported when it is locked, and
 * a write to it is found at the end.  In a large block, the whole pages are protected instead of
 * filled, so any access faults.  A sanitizer cannot do this work, because it does not know the
 * scheduler's stacks.
 */
#include "ftk/schedule_internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "ftk/mem.h"

enum { FREED_BYTE = 0xdb, FILLED_BYTES_MAX = 64 << 10 };

struct freed {
    void *base; /* what the allocator gave */
    uint8_t *memory;
    size_t bytes;
    size_t protected_from, protected_to; /* offsets; the bytes outside this range are filled */
    const struct ftk_site *site; /* the last step of who freed it */
};

static struct {
    struct freed *list;
    size_t count, capacity;
} freed;

static void
protect(const struct freed *one, int access)
{
    if (one->protected_from == one->protected_to)
        return;
    int err = mprotect(one->memory + one->protected_from, one->protected_to - one->protected_from,
                       access);
    FTK_ASSERT(err == 0);
}

static void
poison(struct freed *one)
{
    const size_t page = ftk_system_page_bytes(), head = -(uintptr_t)one->memory % page;

    if (one->bytes > FILLED_BYTES_MAX && one->bytes > head) {
        one->protected_from = head;
        one->protected_to = head + (one->bytes - head) / page * page;
    }
    memset(one->memory, FREED_BYTE, one->protected_from);
    memset(one->memory + one->protected_to, FREED_BYTE, one->bytes - one->protected_to);
    protect(one, PROT_NONE);
}

void
ftk__schedule_memory_free(void *base, void *memory, size_t bytes)
{
    struct ftk_schedule_thread *self = ftk__schedule_self();

    if (self == NULL) {
        free(base);
        return;
    }
    if (freed.count == freed.capacity) {
        freed.capacity = freed.capacity == 0 ? 1024 : 2 * freed.capacity;
        freed.list = realloc(freed.list, freed.capacity * sizeof(*freed.list));
        FTK_ASSERT(freed.list != NULL);
    }
    freed.list[freed.count] =
        (struct freed){.base = base, .memory = memory, .bytes = bytes, .site = self->site};
    poison(&freed.list[freed.count++]);
}

void
ftk__schedule_memory_live(const void *pointer)
{
    struct ftk_schedule_thread *none;

    memset(&none, FREED_BYTE, sizeof(none));
    if (pointer == none)
        ftk__schedule_stuck("a mutex in freed memory was used,");
}

static void
check_filled(const struct freed *one, size_t from, size_t to)
{
    for (size_t i = from; i < to; i++) {
        if (one->memory[i] == FREED_BYTE)
            continue;
        fprintf(stderr, "schedule: byte %zu of %zu was written after it was freed", i, one->bytes);
        if (one->site != NULL)
            fprintf(stderr, " after %s:%" PRIu32 ", %s", one->site->file, one->site->line,
                    one->site->what);
        fprintf(stderr, "\n");
        ftk__schedule_stuck("memory was written to after it was freed,");
    }
}

void
ftk__schedule_memory_end(void)
{
    for (size_t i = 0; i < freed.count; i++) {
        const struct freed *one = &freed.list[i];

        check_filled(one, 0, one->protected_from);
        check_filled(one, one->protected_to, one->bytes);
        protect(one, PROT_READ | PROT_WRITE);
        free(one->base);
    }
    freed.count = 0;
}
