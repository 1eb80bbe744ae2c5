/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/dir_queue.c -- see ftk/dir_queue.h. */
#include "ftk/dir_queue.h"

#include <fcntl.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/disk_internal.h"
#include "ftk/fork.h"
#include "ftk/mem.h"

/* A mark is the number of a period of the monotonic clock, followed by the ticket. */
enum { PERIOD_NS_BITS = 31, TICKET_BITS = 32 };
#define TICKET_MAX ((UINT64_C(1) << TICKET_BITS) - 1)

struct ftk_dir_queue {
    struct native_file dir; /* lockable, so that a forked child does not keep the ticket */
    uint64_t period, ticket;
};

static uint64_t
period_now(void)
{
    return (ftk_clock_ns() >> PERIOD_NS_BITS) + 1;
}

static uint64_t
mark_of(uint64_t period, uint64_t ticket)
{
    return period << TICKET_BITS | ticket;
}

/* Does a waiter have one of these tickets?  Periods are searched in ascending order, and a renewal
 * sets the new mark before it clears the old one, so a waiter is not missed. */
static bool
is_taken(struct ftk_dir_queue *queue, uint64_t low, uint64_t high)
{
    for (uint64_t period = queue->period - 1; period <= queue->period + 1; period++)
        if (ftk__native_is_marked(&queue->dir.base, mark_of(period, low), mark_of(period, high)))
            return true;
    return false;
}

/* One above the highest ticket, by binary search; 0 if the queue is empty. */
static uint64_t
ticket_next(struct ftk_dir_queue *queue)
{
    uint64_t low = 0, high = TICKET_MAX;

    if (!is_taken(queue, 0, TICKET_MAX))
        return 0;
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;

        if (is_taken(queue, middle, TICKET_MAX))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static bool
mark_change(struct ftk_dir_queue *queue, uint64_t period, bool set)
{
    return ftk__native_mark(&queue->dir.base, mark_of(period, queue->ticket), set) == FTK_OK;
}

struct ftk_dir_queue *
ftk_dir_queue_join(const char *path)
{
    struct ftk_dir_queue *queue = NULL;
    bool joined = false;

    if (FTK_NEW(&queue) != FTK_OK)
        return NULL;
    queue->dir.fd = -1;
    queue->dir.forks = ftk_forks();
    if (ftk_strdup(path, &queue->dir.base.path) == FTK_OK)
        ftk__lockable_open(&queue->dir, NULL, path, O_RDONLY | O_DIRECTORY);
    if (queue->dir.fd >= 0) {
        queue->period = period_now();
        queue->ticket = ticket_next(queue);
        joined = queue->ticket < TICKET_MAX && /* else the marks cannot be read */
                 mark_change(queue, queue->period, true);
    }
    if (joined)
        return queue;
    ftk_dir_queue_leave(queue);
    return NULL;
}

bool
ftk_dir_queue_is_first(struct ftk_dir_queue *queue)
{
    uint64_t period = period_now();

    if (queue == NULL || queue->dir.fd < 0)
        return true;
    if (period != queue->period && mark_change(queue, period, true)) {
        (void)mark_change(queue, queue->period, false);
        queue->period = period;
    }
    return queue->ticket == 0 || !is_taken(queue, 0, queue->ticket - 1);
}

bool
ftk_dir_queue_has_waiters(const struct ftk_dir *dir)
{
    struct ftk_dir_queue probe = {.period = period_now()};
    bool some;

    if (dir->disk != ftk_disk_native())
        return false;
    probe.dir.fd = ftk__open_at(dir, ".", O_RDONLY | O_DIRECTORY);
    if (probe.dir.fd < 0)
        return false;
    some = is_taken(&probe, 0, TICKET_MAX);
    (void)close(probe.dir.fd);
    return some;
}

void
ftk_dir_queue_leave(struct ftk_dir_queue *queue)
{
    if (queue == NULL)
        return;
    ftk__lockable_end(&queue->dir);
    if (queue->dir.fd >= 0)
        (void)close(queue->dir.fd);
    ftk_free(queue->dir.base.path);
    ftk_free(queue);
}
