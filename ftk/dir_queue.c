/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/dir_queue.c -- see ftk/dir_queue.h. */
#include "ftk/dir_queue.h"

#include <fcntl.h>
#include <unistd.h>

#include "ftk/disk_internal.h"
#include "ftk/fork.h"
#include "ftk/mem.h"

struct ftk_dir_queue {
    struct native_file dir; /* lockable, so that a forked child does not keep the ticket */
    uint64_t ticket;
};

/* One above the highest mark, by binary search; 0 if the queue is empty. */
static uint64_t
ticket_next(struct ftk_file *dir)
{
    uint64_t low = 0, high = INT64_MAX;

    if (!ftk__native_is_marked(dir, 0, INT64_MAX))
        return 0;
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;

        if (ftk__native_is_marked(dir, middle, INT64_MAX))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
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
        queue->ticket = ticket_next(&queue->dir.base);
        joined = queue->ticket < INT64_MAX && /* else the marks cannot be read */
                 ftk__native_mark(&queue->dir.base, queue->ticket, true) == FTK_OK;
    }
    if (joined)
        return queue;
    ftk_dir_queue_leave(queue);
    return NULL;
}

bool
ftk_dir_queue_is_first(struct ftk_dir_queue *queue)
{
    return queue == NULL || queue->ticket == 0 || queue->dir.fd < 0 ||
           !ftk__native_is_marked(&queue->dir.base, 0, queue->ticket - 1);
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
