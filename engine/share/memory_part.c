/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/memory_part.c -- see engine/share/memory_part.h. */
#include "engine/share/memory_part.h"

#include "cache/cache_portion.h"
#include "engine/txn/db_share.h"
#include "ftk/clock.h"
#include "ftk/fork.h"
#include "ftk/random.h"

enum {
    LARGE_PART = 64,
    LEAST_PART = 32,       /* the limit leaves a large process large */
    LEAST_BYTES = 8 << 20, /* enough for the largest pages */
    OWNER_MARKS = 2,
};
#define COUNT_NS UINT64_C(1000000000) /* between two counts, unless the caches grow fast */

static struct {
    struct ftk_mutex mutex;
    struct memory_part *parts;
    uint64_t mark; /* all its handles set the same marks, so they count once; 0: none yet */
} process = {.mutex = FTK_MUTEX_INIT};

static void
process_forget(void)
{
    ftk_mutex_init(&process.mutex);
    process.parts = NULL;
    process.mark = 0;
}

FTK_AT_LOAD
fork_watch(void)
{
    ftk_fork_in_child(process_forget);
}

static uint64_t
process_mark(void)
{
    uint64_t mark;

    ftk_mutex_lock(&process.mutex);
    if (process.mark == 0) {
        ftk_random_system(&mark, sizeof(mark));
        process.mark = MEMORY_MARK_MIN + mark % (MEMORY_MARKS / OWNER_MARKS) * OWNER_MARKS;
    }
    mark = process.mark;
    ftk_mutex_unlock(&process.mutex);
    return mark;
}

/* The marks in [low, end), by bisection. */
static uint64_t
marks_count(struct ftk_file *lock, uint64_t low, uint64_t end)
{
    uint64_t count = 0;

    while (low < end && ftk_file_is_marked(lock, low, end - 1)) {
        uint64_t high = end - 1;

        while (low < high) {
            const uint64_t middle = low + (high - low) / 2;

            if (ftk_file_is_marked(lock, low, middle))
                high = middle;
            else
                low = middle + 1;
        }
        count++;
        low++;
    }
    return count;
}

/* Marks are advice, so a failure is ignored. */
static void
marks_set(struct memory_part *part, struct ftk_file *lock, uint32_t marks)
{
    const uint64_t first = process_mark();

    FTK_ASSERT(marks <= OWNER_MARKS);
    for (uint32_t i = 0; i < OWNER_MARKS; i++)
        if ((i < marks) != (i < part->marks))
            (void)ftk_file_mark(lock, first + i, i < marks);
    part->marks = marks;
}

/* `bytes` is 0 to take the part out of the list. */
static void
part_set(struct memory_part *part, uint64_t bytes)
{
    struct memory_part **link = &process.parts;
    uint64_t least = UINT64_MAX;

    ftk_mutex_lock(&process.mutex);
    while (*link != NULL && *link != part)
        link = &(*link)->next;
    if (*link != NULL)
        *link = part->next;
    part->bytes = bytes;
    if (bytes != 0) {
        part->next = process.parts;
        process.parts = part;
    }
    for (const struct memory_part *each = process.parts; each != NULL; each = each->next)
        least = each->bytes < least ? each->bytes : least;
    cache_limit_cede(least);
    ftk_mutex_unlock(&process.mutex);
}

static uint64_t
part_bytes(struct ftk_file *lock, uint64_t full, uint32_t marks)
{
    const uint64_t own = process_mark();
    const uint64_t others = marks_count(lock, MEMORY_MARK_MIN, own) +
                            marks_count(lock, own + OWNER_MARKS, MEMORY_MARK_MIN + MEMORY_MARKS);
    const uint64_t least = full / LEAST_PART > LEAST_BYTES ? full / LEAST_PART : LEAST_BYTES;
    const uint64_t bytes = full * marks / (marks + others);

    return bytes > least ? bytes : least;
}

void
memory_part_review(struct memory_part *part, struct ftk_file *lock, bool is_owner)
{
    const uint64_t full = cache_limit_default(), used = cache_process_used_bytes();
    const uint32_t marks = full == 0 || used <= full / LARGE_PART ? 0 : is_owner ? OWNER_MARKS : 1;
    const uint64_t now_ns = ftk_clock_ns();

    if (lock == NULL || (marks == 0 && part->marks == 0))
        return;
    if (marks == part->marks && now_ns - part->counted_ns < COUNT_NS &&
        used < part->counted_used_bytes + full / LARGE_PART)
        return;
    marks_set(part, lock, marks);
    part->counted_ns = now_ns;
    part->counted_used_bytes = used;
    part_set(part, marks != 0 ? part_bytes(lock, full, marks) : 0);
}

void
memory_part_end(struct memory_part *part)
{
    if (part->bytes != 0)
        part_set(part, 0);
}
