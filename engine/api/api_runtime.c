/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/api/api_runtime.c -- kiln_runtime.h: interrupts, and databases that end with a thread.
 *
 * Each kiln_thread_bind creates a group.  A thread keeps its groups in a thread-specific value,
 * whose destructor closes their databases.  The group's mutex guards its list of bindings and their
 * lists of transactions; nothing else is locked under it.
 */
#include "engine/api/api_runtime.h"

#include "ftk/fork.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"

struct group {
    struct group *earlier; /* of the same thread */
    struct ftk_mutex mutex;
    struct db_binding *first;
    int cancel, program_socket;
    struct ftk_cond idle; /* `calls` has become 0 */
    size_t calls;         /* of kiln_thread_call, still running */
    unsigned forks;       /* a forked child must not touch the group */
};

struct db_binding {
    struct db_binding *next;
    struct group *group;
    kiln_db *db;
    void *txns; /* kiln_txn *[capacity] */
    size_t count, capacity;
};

static pthread_once_t key_once = PTHREAD_ONCE_INIT;
static pthread_key_t key;
static bool has_key;
static thread_local struct group *current;

void
kiln_interrupt_set(int (*interrupted)(void *context), void *context)
{
    ftk_interrupt_set(interrupted, context);
}

struct call {
    struct group *group;
    struct binding_call what;
};

static void *
call_run(void *context)
{
    struct call *call = context;
    struct group *group = call->group;

    ftk_cancel_reply(group->cancel, call->what.tag,
                     (uint32_t)call->what.run(call->what.kind, call->what.arguments));
    ftk_free(call);
    ftk_mutex_lock(&group->mutex);
    if (--group->calls == 0)
        ftk_cond_signal(&group->idle);
    ftk_mutex_unlock(&group->mutex);
    return NULL;
}

/* The thread works for the program, so it is not an ftk_thread: its waits count as stalls. */
ftk_status
binding_call_start(int socket, struct binding_call what)
{
    struct group *group = current;
    struct call *started = NULL;
    pthread_t thread;
    ftk_status rc;

    while (group != NULL && group->program_socket != socket)
        group = group->earlier;
    if (group == NULL || group->forks != ftk_forks())
        return FTK_FAIL(FTK_INVALID, "socket %d is not from this thread's kiln_thread_bind",
                        socket);
    FTK_TRY(FTK_NEW(&started));
    *started = (struct call){group, what};
    ftk_mutex_lock(&group->mutex);
    if (pthread_create(&thread, NULL, call_run, started) == 0) {
        (void)pthread_detach(thread);
        group->calls++;
        started = NULL;
    } else {
        rc = FTK_FAIL(FTK_NOMEM, "cannot start a thread for the call");
    }
    ftk_mutex_unlock(&group->mutex);
out:
    ftk_free(started);
    return rc;
}

void
kiln_thread_cancel(void *unused)
{
    struct group *group;

    (void)unused;
    for (group = current; group != NULL && group->forks == ftk_forks(); group = group->earlier)
        ftk_cancel_now(group->cancel);
    for (group = current; group != NULL && group->forks == ftk_forks(); group = group->earlier) {
        ftk_mutex_lock(&group->mutex);
        while (group->calls > 0)
            ftk_cond_wait(&group->idle, &group->mutex);
        ftk_mutex_unlock(&group->mutex);
    }
}

/* Returns false if a database stays open, because another thread still uses it. */
static bool
group_close(struct group *group)
{
    bool all_closed = true;

    for (struct db_binding *binding = group->first, *next; binding != NULL; binding = next) {
        next = binding->next;
        for (size_t i = binding->count; i-- > 0;)
            kiln_txn_abort(((kiln_txn **)binding->txns)[i]);
        all_closed &= kiln_close(binding->db) != KILN_STATE;
    }
    return all_closed;
}

static void
thread_exit(void *newest)
{
    ftk_interrupt_set(NULL, NULL);
    kiln_thread_cancel(NULL);
    current = NULL;
    for (struct group *group = newest, *earlier; group != NULL; group = earlier) {
        earlier = group->earlier;
        if (group->forks == ftk_forks() && group_close(group)) {
            ftk_cancel_close(group->cancel);
            ftk_cond_release(&group->idle);
            ftk_mutex_release(&group->mutex);
            ftk_free(group);
        }
    }
}

static void
key_create(void)
{
    has_key = pthread_key_create(&key, thread_exit) == 0;
}

kiln_status
kiln_thread_bind(int *cancel_out)
{
    struct group *group = NULL;
    ftk_status rc;

    *cancel_out = -1;
    (void)pthread_once(&key_once, key_create);
    FTK_TRY(FTK_NEW(&group));
    FTK_TRY(ftk_cancel_open(&group->cancel, cancel_out));
    if (!has_key || pthread_setspecific(key, group) != 0) {
        ftk_cancel_close(group->cancel);
        ftk_cancel_close(*cancel_out);
        *cancel_out = -1;
        FTK_TRY(FTK_FAIL(FTK_NOMEM, "cannot bind the thread: out of thread-specific storage"));
    }
    ftk_mutex_init(&group->mutex);
    ftk_cond_init(&group->idle);
    group->program_socket = *cancel_out;
    group->forks = ftk_forks();
    group->earlier = current;
    current = group;
    group = NULL;
out:
    ftk_free(group);
    return rc;
}

ftk_status
binding_open(ftk_status (*open)(const char *, const kiln_options *, kiln_db **), const char *path,
             const kiln_options *options, kiln_db **db_out)
{
    struct group *group = current;
    struct db_binding *binding = NULL;
    ftk_status rc;

    if (group == NULL || group->forks != ftk_forks())
        return open(path, options, db_out);
    FTK_TRY(FTK_NEW(&binding));
    FTK_TRY(open(path, options, db_out));
    ftk_mutex_lock(&group->mutex);
    *binding = (struct db_binding){.next = group->first, .group = group, .db = *db_out};
    group->first = binding;
    ftk_mutex_unlock(&group->mutex);
    atomic_store(&(*db_out)->cancel_socket, group->cancel);
    atomic_store(&(*db_out)->binding, binding);
    binding = NULL;
out:
    ftk_free(binding);
    return rc;
}

void
binding_free(struct db_binding *binding)
{
    struct db_binding **link;

    if (binding == NULL)
        return;
    ftk_mutex_lock(&binding->group->mutex);
    for (link = &binding->group->first; *link != binding;)
        link = &(*link)->next;
    *link = binding->next;
    ftk_mutex_unlock(&binding->group->mutex);
    ftk_free(binding->txns);
    ftk_free(binding);
}

ftk_status
binding_txn_add(kiln_txn *txn)
{
    struct db_binding *binding = atomic_load(&txn->db->handle->binding);
    ftk_status rc = FTK_OK;

    if (ftk_stall_is_own_thread()) /* kiln's threads end their transactions themselves */
        return FTK_OK;
    ftk_mutex_lock(&binding->group->mutex);
    if (binding->count == binding->capacity) {
        FTK_TRY(ftk_realloc(&binding->txns, (2 * binding->capacity + 8) * sizeof(kiln_txn *)));
        binding->capacity = 2 * binding->capacity + 8;
    }
    ((kiln_txn **)binding->txns)[binding->count++] = txn;
out:
    ftk_mutex_unlock(&binding->group->mutex);
    return rc;
}

void
binding_txn_remove(kiln_txn *txn)
{
    struct db_binding *binding = atomic_load(&txn->db->handle->binding);
    kiln_txn **txns;

    if (txn->refusal == TXN_BUSY || binding->group->forks != ftk_forks()) /* it will not end */
        return;
    ftk_mutex_lock(&binding->group->mutex);
    txns = binding->txns;
    for (size_t i = binding->count; i-- > 0;) {
        if (txns[i] == txn) {
            txns[i] = txns[--binding->count];
            break;
        }
    }
    ftk_mutex_unlock(&binding->group->mutex);
}
