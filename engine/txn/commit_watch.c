/* SPDX-License-Identifier: Apache-2.0 */
/* engine/txn/commit_watch.c -- see engine/txn/commit_watch.h. */
#include "engine/txn/commit_watch.h"

#include "ftk/interrupt.h"
#include "ftk/mem.h"

/* The program has the other socket of the pair. */
struct watch_socket {
    struct watch_socket *next;
    uint64_t seen;
    int descriptor;
};

/* A close alone would not be noticed while a forked child has a copy.  The mutex is held. */
static void
socket_finish(struct db_watch *watch, struct watch_socket **link)
{
    struct watch_socket *socket = *link;

    FTK_ASSERT(watch->socket_count > 0 && atomic_load(&watch->waiters) >= watch->socket_count);
    *link = socket->next;
    ftk_cancel_now(socket->descriptor);
    ftk_cancel_close(socket->descriptor);
    ftk_free(socket);
    watch->socket_count--;
    atomic_fetch_sub(&watch->waiters, 1);
}

/* The mutex is held. */
static void
wake_below(struct db_watch *watch, uint64_t number)
{
    for (struct watch_socket **link = &watch->sockets; *link != NULL;) {
        if ((*link)->seen < number)
            socket_finish(watch, link);
        else
            link = &(*link)->next;
    }
    if (watch->prune_count > 2 * watch->socket_count)
        watch->prune_count = watch->socket_count;
    ftk_cond_broadcast(&watch->changed);
}

/* Drop the sockets that the program has closed.  That takes a system call for each socket, so it
 * is done only when their number has grown by an eighth.  The mutex is held. */
static void
sockets_prune(struct db_watch *watch)
{
    const struct ftk_error before = *ftk_error_last();

    if (watch->socket_count <= watch->prune_count)
        return;
    for (struct watch_socket **link = &watch->sockets; *link != NULL;) {
        if (ftk_cancel_check((*link)->descriptor) != FTK_OK)
            socket_finish(watch, link);
        else
            link = &(*link)->next;
    }
    watch->prune_count = watch->socket_count + watch->socket_count / 8;
    ftk_error_set(&before);
}

void
commit_watch_init(struct db_watch *watch)
{
    ftk_mutex_init(&watch->mutex);
    ftk_cond_init(&watch->changed);
}

void
commit_watch_release(struct db_watch *watch)
{
    commit_watch_wake_all(watch);
    FTK_ASSERT(watch->sockets == NULL && !watch->thread.running);
    ftk_cond_release(&watch->changed);
    ftk_mutex_release(&watch->mutex);
}

void
commit_watch_reach(struct db_watch *watch, uint64_t number)
{
    ftk_mutex_lock(&watch->mutex);
    if (number > watch->reached) {
        watch->reached = number;
        wake_below(watch, number);
    }
    ftk_mutex_unlock(&watch->mutex);
}

/* Merges and compactions publish snapshots too, but leave `changed_id` as it is.  That in turn may
 * belong to a commit that is not published yet. */
void
commit_watch_update(kiln_db *db)
{
    struct db_snapshot snapshot;
    uint64_t changed, published;

    db_published_get(db, &snapshot);
    published = snapshot_number(&snapshot);
    changed = atomic_load(&db->changed_id);
    commit_watch_reach(&db->watch, changed < published ? changed : published);
}

void
commit_watch_wake_all(struct db_watch *watch)
{
    if (atomic_load(&watch->waiters) == 0)
        return;
    ftk_mutex_lock(&watch->mutex);
    wake_below(watch, UINT64_MAX);
    ftk_mutex_unlock(&watch->mutex);
}

bool
commit_watch_sleep(kiln_db *db, uint64_t seen, uint64_t until_ns)
{
    struct db_watch *watch = &db->watch;
    bool changed;

    atomic_fetch_add(&watch->waiters, 1);
    commit_watch_update(db);
    ftk_mutex_lock(&watch->mutex);
    if (watch->reached <= seen && atomic_load(&db->failed) == FTK_OK)
        (void)ftk_cond_wait_until(&watch->changed, &watch->mutex, until_ns);
    changed = watch->reached > seen;
    ftk_mutex_unlock(&watch->mutex);
    atomic_fetch_sub(&watch->waiters, 1);
    return changed;
}

ftk_status
commit_watch_add(struct db_watch *watch, uint64_t seen, int *descriptor_out)
{
    struct watch_socket *socket;
    ftk_status rc = FTK_NEW(&socket);

    FTK_ASSERT(seen < UINT64_MAX);
    if (rc != FTK_OK)
        return rc;
    if (ftk_cancel_open(&socket->descriptor, descriptor_out) != FTK_OK) {
        const int os_errno = ftk_error_last()->os_errno;

        ftk_free(socket);
        return FTK_FAIL_OS(FTK_NOMEM, os_errno, "cannot wait for a commit: out of descriptors");
    }
    socket->seen = seen;
    ftk_mutex_lock(&watch->mutex);
    sockets_prune(watch);
    socket->next = watch->sockets;
    watch->sockets = socket;
    watch->socket_count++;
    atomic_fetch_add(&watch->waiters, 1);
    if (seen < watch->reached)
        socket_finish(watch, &watch->sockets);
    ftk_mutex_unlock(&watch->mutex);
    return FTK_OK;
}
