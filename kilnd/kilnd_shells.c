/* SPDX-License-Identifier: Apache-2.0 */
/* kilnd/kilnd_shells.c -- see kilnd_shells.h. */
#include "kilnd/kilnd_shells.h"

#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "batch/batch.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"
#include "kiln_sql.h"
#include "kilnd/kilnd_heap.h"
#include "kilnd/kilnd_input.h"
#include "kilnd/kilnd_internal.h"
#include "kilnd/kilnd_sessions.h"
#include "kilnd/kilnd_temp.h"
#include "utils/kiln_serve.h"

enum {
    OUTPUT_BYTES = 512 << 10, /* with so much output waiting, the command waits too */
    PIECE_BYTES = 64 << 10,
    IDLE_SECONDS = 60, /* that a writer or unused input may wait for the client */
};

_Static_assert((int)UTILS_SERVE_MARK_BYTES_MAX <= (int)BATCH_KEPT_REPLY_MAX, "a mark is kept");

struct server_shell {
    struct kilnd_shells *shells;
    struct server_shell *next;
    uint32_t group;
    struct server_owner owner;
    struct ftk_thread thread;
    atomic_bool canceled, deposed, exited;
    atomic_bool writing;      /* it has a request of the kind SHELL_WRITE */
    atomic_bool adding, full; /* as in struct utils_request */

    /* The thread's own. */
    struct utils_shell state;
    struct kilnd_input input;
    struct ftk_buffer mark;

    struct ftk_mutex mutex; /* guards the rest */
    struct ftk_cond wake;
    struct shell_request request; /* the thread's while `submitted` */
    bool submitted, closed;
    struct ftk_buffer output; /* RESP: pairs of a stream and its bytes */
    size_t pairs;
    int exit_status, txn; /* of the last request, as in the reply */
    enum shell_state outcome;
    struct ftk_error failure; /* once it is set, the thread has ended or is about to */
};

/* ---- the thread ---- */

/* As in the reply: 0 without a transaction, 1 for a reader and 2 for a writer. */
static int
txn_kind(const struct utils_shell *state)
{
    return state->txn == NULL && state->sql == NULL ? 0 : 1 + state->txn_writes;
}

/* Wait for the loop, with the mutex held.  Returns false if the shell must end. */
static bool
client_await(struct server_shell *shell, uint64_t since_ns)
{
    bool writes = txn_kind(&shell->state) == 2;

    if (shell->closed || shell->failure.status != FTK_OK)
        return false;
    if (writes && shell->deposed)
        ftk_error_copy(&shell->failure, FTK_FAIL(FTK_NOT_LEADER, "the leader has changed"));
    else if (!writes && !shell->input.held)
        ftk_cond_wait(&shell->wake, &shell->mutex);
    else if (!ftk_cond_wait_until(&shell->wake, &shell->mutex,
                                  since_ns + IDLE_SECONDS * UINT64_C(1000000000)))
        ftk_error_copy(
            &shell->failure,
            FTK_FAIL(FTK_TIMEOUT, "the node has waited %d seconds for the client", IDLE_SECONDS));
    return shell->failure.status == FTK_OK;
}

static void
emit(void *context, int stream, struct ftk_span bytes)
{
    struct server_shell *shell = context;
    struct resp_out out = {&shell->output, false};
    struct ftk_reader reader = {.left = bytes};
    uint64_t since_ns = ftk_clock_ns();

    ftk_mutex_lock(&shell->mutex);
    while (reader.left.size > 0) {
        size_t size = reader.left.size < PIECE_BYTES ? reader.left.size : PIECE_BYTES;

        if (shell->output.size < OUTPUT_BYTES) {
            resp_integer(out, stream);
            resp_bulk(out, ftk_reader_span(&reader, size).bytes, size);
            shell->pairs++;
            since_ns = ftk_clock_ns();
            if (shell->output.size >= OUTPUT_BYTES)
                eventfd_write(shell->shells->bell, 1);
        } else if (!client_await(shell, since_ns)) {
            shell->canceled = true;
            break;
        }
    }
    ftk_mutex_unlock(&shell->mutex);
}

static struct batch
request_id(const struct server_shell *shell)
{
    return (struct batch){.client = {shell->request.client, shell->request.client_size},
                          .sequence = shell->request.sequence};
}

static ftk_status
recall(void *context, kiln_txn *txn, struct ftk_span *mark_out)
{
    struct server_shell *shell = context;
    struct batch id = request_id(shell);
    ftk_status rc = batch_recall(&id, txn, &shell->mark);

    *mark_out = ftk_buffer_span(&shell->mark);
    return rc;
}

static ftk_status
remember(void *context, kiln_txn *txn, struct ftk_span mark)
{
    struct batch id = request_id(context);

    return batch_remember(&id, txn, mark);
}

static ftk_status
command_run(struct server_shell *shell, int *exit_status_out)
{
    bool identified = shell->request.client_size > 0;
    struct utils_request request = {.count = (int)shell->request.count,
                                    .writes = shell->request.kind == SHELL_WRITE,
                                    .canceled = &shell->canceled,
                                    .adding = &shell->adding,
                                    .full = &shell->full,
                                    .context = shell,
                                    .emit = emit,
                                    .recall = identified ? recall : NULL,
                                    .remember = identified ? remember : NULL};
    char *word = (char *)shell->request.bytes.bytes;
    ftk_status rc;

    FTK_TRY(kilnd_input_read(&shell->input, &request.input));
    FTK_TRY(ftk_zalloc((shell->request.count + 1) * sizeof(char *), (void **)&request.words));
    for (int i = 0; i < request.count; i++, word += strlen(word) + 1)
        request.words[i] = word;
    rc = kilnd_session_is_meant(&request) || shell->state.sql != NULL
             ? kilnd_session_serve(&shell->state, &request, exit_status_out)
             : utils_serve(&shell->state, &request, exit_status_out);
out:
    kilnd_input_end(&shell->input);
    ftk_free(request.words);
    return rc;
}

/* It ends a wait for the writer lock, and the build of an index. */
static int
is_canceled(void *context)
{
    return ((const struct server_shell *)context)->canceled;
}

static void
shell_work(void *context)
{
    struct server_shell *shell = context;
    uint64_t since_ns = ftk_clock_ns();

    ftk_mutex_lock(&shell->mutex);
    while (shell->submitted || client_await(shell, since_ns)) {
        int exit_status = 0;
        ftk_status rc;

        if (!shell->submitted)
            continue;
        ftk_mutex_unlock(&shell->mutex);
        ftk_interrupt_set(is_canceled, shell); /* SQL may have removed it */
        kilnd_heap_charge(shell->owner.user);
        kilnd_temp_charge(
            (struct server_owner){.user = shell->owner.user, .writes = shell->writing});
        rc = shell->request.kind == SHELL_INPUT
                 ? kilnd_input_add(&shell->input, ftk_buffer_span(&shell->request.bytes))
                 : command_run(shell, &exit_status);
        ftk_mutex_lock(&shell->mutex);
        if (rc != FTK_OK)
            ftk_error_copy(&shell->failure, rc);
        ftk_buffer_release(&shell->request.bytes);
        shell->submitted = false;
        shell->writing = false;
        shell->exit_status = exit_status;
        shell->txn = txn_kind(&shell->state);
        shell->outcome = shell->txn != 0     ? SHELL_IN_TXN
                         : shell->input.held ? SHELL_HOLDING
                                             : SHELL_ENDED;
        since_ns = ftk_clock_ns();
        eventfd_write(shell->shells->bell, 1);
    }
    ftk_buffer_release(&shell->request.bytes); /* it may have arrived as the wait timed out */
    shell->submitted = false;
    shell->writing = false;
    ftk_mutex_unlock(&shell->mutex);
    ftk_interrupt_set(NULL, NULL);
    kiln_sql_close(shell->state.sql);
    kiln_txn_abort(shell->state.txn);
    (void)kiln_close(shell->state.db); /* it only releases the handle */
    kilnd_input_end(&shell->input);
    shell->exited = true;
    eventfd_write(shell->shells->bell, 1);
}

/* ---- the loop ---- */

static void
shell_free(struct server_shell *shell)
{
    ftk_thread_join(&shell->thread);
    ftk_buffer_release(&shell->mark);
    ftk_buffer_release(&shell->output);
    ftk_cond_release(&shell->wake);
    ftk_mutex_release(&shell->mutex);
    ftk_free(shell);
}

static ftk_status
place_check(const struct kilnd_shells *shells, struct server_owner owner)
{
    size_t by_all = 0, by_user = 0, by_share = 0;

    for (const struct server_shell *shell = shells->first; shell != NULL; shell = shell->next) {
        by_all++;
        by_user += shell->owner.user == owner.user;
        by_share += server_owner_equals(shell->owner, owner);
    }
    if (kilnd_share_may_take(by_all, by_user, by_share))
        return FTK_OK;
    return FTK_FAIL(FTK_INUSE, "the node already runs %zu commands, %zu of them for this user",
                    by_all, by_user);
}

static ftk_status
shell_open(void *context, uint32_t group, struct server_owner owner,
           struct server_shell **shell_out)
{
    struct kilnd_shells *shells = &((struct kilnd *)context)->shells;
    struct server_shell *shell = NULL;
    ftk_status rc;

    *shell_out = NULL;
    FTK_TRY(place_check(shells, owner));
    FTK_TRY(FTK_NEW(&shell));
    shell->shells = shells;
    shell->group = group;
    shell->owner = owner;
    shell->input =
        (struct kilnd_input){.dir = shells->dir, .encrypts = shells->host->secret != NULL};
    ftk_mutex_init(&shell->mutex);
    ftk_cond_init(&shell->wake);
    FTK_TRY(databases_acquire(shells->host->databases, group, &shell->state.db));
    FTK_TRY(ftk_thread_start(&shell->thread, "kilnd-shell", shell_work, shell));
    shell->next = shells->first;
    *shell_out = shells->first = shell;
out:
    if (rc != FTK_OK && shell != NULL) {
        (void)kiln_close(shell->state.db);
        shell_free(shell);
    }
    return rc;
}

static bool
is_full(const struct server_shell *shell)
{
    const struct node *node = shell->shells->host->node;

    return node_has_group(node, shell->group) && node_is_full(node, shell->group);
}

static void
shell_submit(struct server_shell *shell, struct shell_request request)
{
    shell->full = request.kind == SHELL_WRITE && is_full(shell);
    ftk_mutex_lock(&shell->mutex);
    shell->submitted = shell->failure.status == FTK_OK;
    shell->writing = shell->submitted && request.kind == SHELL_WRITE;
    if (shell->submitted)
        shell->request = request;
    else
        ftk_buffer_release(&request.bytes);
    shell->canceled = false;
    ftk_cond_signal(&shell->wake);
    ftk_mutex_unlock(&shell->mutex);
}

static enum shell_state
shell_reply(struct server_shell *shell, bool due, struct resp_out out)
{
    enum shell_state state;

    ftk_mutex_lock(&shell->mutex);
    if (!shell->submitted)
        state = shell->failure.status != FTK_OK ? SHELL_ENDED : shell->outcome;
    else
        state = due || shell->output.size >= OUTPUT_BYTES ? SHELL_RUNNING : SHELL_SILENT;
    if (state == SHELL_ENDED && shell->failure.status != FTK_OK) {
        ftk_status status = shell->failure.status;
        bool unknown = status == FTK_NOT_LEADER || status == FTK_IN_DOUBT;

        resp_error(out, "%s %s", unknown ? "UNKNOWN" : kiln_status_name(status),
                   shell->failure.text);
    } else if (state != SHELL_SILENT) {
        resp_array(out, 2 + 2 * shell->pairs);
        resp_integer(out, state == SHELL_RUNNING ? -1 : shell->exit_status);
        resp_integer(out, shell->txn);
        ftk_buffer_add(out.buffer, shell->output.bytes, shell->output.size);
        out.buffer->failed |= shell->output.failed;
        ftk_buffer_clear(&shell->output);
        shell->pairs = 0;
        ftk_cond_signal(&shell->wake);
    }
    ftk_mutex_unlock(&shell->mutex);
    return state;
}

static void
shell_cancel(struct server_shell *shell)
{
    shell->canceled = true;
}

static void
shell_close(struct server_shell *shell)
{
    ftk_mutex_lock(&shell->mutex);
    shell->closed = true;
    shell->canceled = true;
    ftk_cond_signal(&shell->wake);
    ftk_mutex_unlock(&shell->mutex);
}

const struct server_shell_ops kilnd_shell_ops = {shell_open, shell_submit, shell_reply,
                                                 shell_cancel, shell_close};

uint64_t
kilnd_shells_turn(struct kilnd_shells *shells)
{
    struct node *node = shells->host->node;
    uint64_t due_ms = UINT64_MAX;

    for (struct server_shell **link = &shells->first, *shell; (shell = *link) != NULL;) {
        struct node_group_status status = {.role = NODE_FOLLOWER};

        if (shell->closed && shell->exited) {
            *link = shell->next;
            shell_free(shell);
            continue;
        }
        link = &shell->next;
        if (node_has_group(node, shell->group))
            node_group_status(node, shell->group, &status);
        if (status.role != NODE_LEADER && !shell->deposed) {
            ftk_mutex_lock(&shell->mutex);
            shell->deposed = true;
            ftk_cond_signal(&shell->wake);
            ftk_mutex_unlock(&shell->mutex);
        }
        if (shell->writing)
            due_ms = host_now_ms(NULL) + SERVER_ROOM_MS;
        if (shell->writing && !shell->full && is_full(shell)) {
            shell->full = true;
            if (shell->adding) /* otherwise the thread sees `full` before it adds anything */
                shell->canceled = true;
        }
    }
    return due_ms;
}

void
kilnd_shells_stop(struct kilnd_shells *shells)
{
    for (struct server_shell *shell = shells->first; shell != NULL; shell = shell->next)
        shell_close(shell);
}

void
kilnd_shells_close(struct kilnd_shells *shells)
{
    for (struct server_shell *next; shells->first != NULL; shells->first = next) {
        next = shells->first->next;
        shell_free(shells->first);
    }
}
