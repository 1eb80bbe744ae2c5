/* SPDX-License-Identifier: Apache-2.0 */
/* replication/database/remover.c -- see remover.h. */
#include "replication/database/remover.h"

#include <string.h>

#include "ftk/clock.h"
#include "ftk/mem.h"

enum {
    HOLD_BYTES_MIN = 4 * REMOVER_STEP_BYTES + 1,
    REST_FACTOR = 9, /* the disk gets so many times as long as a step has taken */
    REST_NS_MAX = 1000000000,
    SPARE_BYTES = 1 << 30, /* more than a node's reserve */
};

struct removal {
    struct removal *next;
    struct ftk_file *file;
    uint64_t bytes; /* when it was held */
    char name[];
};

static void
removal_free(struct removal *removal)
{
    ftk_file_close(removal->file);
    ftk_free(removal);
}

/* The next snapshot or split may need as much space as the file has, or twice that. */
static bool
space_is_short(const struct remover *remover, const struct removal *removal)
{
    uint64_t free_bytes = 0, total_bytes;
    struct ftk_dir *dir = NULL;

    if (ftk_dir_open(remover->disk, remover->dir, &dir) == FTK_OK)
        (void)ftk_dir_space(dir, &free_bytes, &total_bytes);
    ftk_dir_close(dir);
    return free_bytes < 2 * removal->bytes + SPARE_BYTES;
}

/* Returns false if the remover closes. */
static bool
rest(struct remover *remover, uint64_t began_ns)
{
    const uint64_t now_ns = ftk_clock_ns(), rest_ns = REST_FACTOR * (now_ns - began_ns);
    const uint64_t end_ns = now_ns + (rest_ns < REST_NS_MAX ? rest_ns : REST_NS_MAX);
    bool closes;

    ftk_mutex_lock(&remover->mutex);
    while (!remover->closes && ftk_cond_wait_until(&remover->wake, &remover->mutex, end_ns))
        continue;
    closes = remover->closes;
    ftk_mutex_unlock(&remover->mutex);
    return !closes;
}

/* A file system with a journal discards blocks when it commits, so each step is synced. */
static void
shrink(struct remover *remover, const struct removal *removal)
{
    for (uint64_t size = removal->bytes; size > REMOVER_STEP_BYTES;) {
        const uint64_t began_ns = ftk_clock_ns();

        size -= REMOVER_STEP_BYTES;
        if (space_is_short(remover, removal) || ftk_file_truncate(removal->file, size) != FTK_OK ||
            ftk_file_sync(removal->file) != FTK_OK || !rest(remover, began_ns))
            return;
    }
}

static void
thread_run(void *context)
{
    struct remover *remover = context;

    ftk_mutex_lock(&remover->mutex);
    while (remover->first != NULL || !remover->closes) {
        struct removal *removal = remover->first;
        const bool closes = remover->closes;

        if (removal == NULL) {
            ftk_cond_wait(&remover->wake, &remover->mutex);
            continue;
        }
        remover->first = removal->next;
        ftk_mutex_unlock(&remover->mutex);
        if (!closes)
            shrink(remover, removal);
        removal_free(removal);
        ftk_mutex_lock(&remover->mutex);
    }
    ftk_mutex_unlock(&remover->mutex);
}

void
remover_init(struct remover *remover, struct ftk_disk *disk, const char *dir)
{
    *remover = (struct remover){.disk = disk, .dir = dir};
    ftk_mutex_init(&remover->mutex);
    ftk_cond_init(&remover->wake);
}

void
remover_release(struct remover *remover)
{
    ftk_mutex_lock(&remover->mutex);
    remover->closes = true;
    ftk_cond_signal(&remover->wake);
    ftk_mutex_unlock(&remover->mutex);
    ftk_thread_join(&remover->thread);
    FTK_ASSERT(remover->first == NULL);
    ftk_cond_release(&remover->wake);
    ftk_mutex_release(&remover->mutex);
}

void
remover_hold(const struct ftk_dir *dir, const char *name, struct removal **held_inout)
{
    struct removal *removal = NULL;
    bool is_link;

    if (ftk_dir_is_link(dir, name, &is_link) != FTK_OK || is_link ||
        ftk_zalloc(sizeof(*removal) + strlen(name) + 1, (void **)&removal) != FTK_OK)
        return;
    if (ftk_file_open_in(dir, name, FTK_OPEN_LOCKABLE, &removal->file) != FTK_OK ||
        removal->file->identity.names != 1 ||
        ftk_file_size(removal->file, &removal->bytes) != FTK_OK ||
        removal->bytes < HOLD_BYTES_MIN) {
        removal_free(removal);
        return;
    }
    memcpy(removal->name, name, strlen(name) + 1);
    removal->next = *held_inout;
    *held_inout = removal;
}

/* Returns false if there is no thread. */
static bool
enqueue(struct remover *remover, struct removal *removal)
{
    bool runs;

    ftk_mutex_lock(&remover->mutex);
    FTK_ASSERT(!remover->closes);
    runs = remover->thread.running ||
           ftk_thread_start(&remover->thread, "kilnd-remove", thread_run, remover) == FTK_OK;
    if (runs) {
        struct removal **end = &remover->first;

        while (*end != NULL)
            end = &(*end)->next;
        removal->next = NULL;
        *end = removal;
        ftk_cond_signal(&remover->wake);
    }
    ftk_mutex_unlock(&remover->mutex);
    return runs;
}

/* Another process may still read the database, and holds a lock or a mark if it does. */
static bool
is_abandoned(const struct ftk_dir *dir, const struct removal *removal)
{
    struct ftk_identity identity;

    return ftk_dir_identify(dir, removal->name, &identity) == FTK_NOTFOUND &&
           ftk_file_lock(removal->file, true) == FTK_OK &&
           !ftk_file_is_marked(removal->file, 0, INT64_MAX);
}

void
remover_add(struct remover *remover, const struct ftk_dir *dir, struct removal *held)
{
    for (struct removal *next; held != NULL; held = next) {
        next = held->next;
        if (!is_abandoned(dir, held) || space_is_short(remover, held) || !enqueue(remover, held))
            removal_free(held);
    }
}
