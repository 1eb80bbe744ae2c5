/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kilnd/kilnd_shells.c -- see kilnd_shells.h. */
#include "utils/kilnd/kilnd_shells.h"

#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>

#include "batch/batch.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"
#include "replication/server/server_crash.h"
#include "utils/kilnd/kilnd_crash.h"
#include "utils/kilnd/kilnd_heap.h"
#include "utils/kilnd/kilnd_internal.h"
#include "utils/kilnd/kilnd_sessions.h"
#include "utils/kilnd/kilnd_shells_internal.h"
#include "utils/kilnd/kilnd_temp.h"

enum {
    OUTPUT_BYTES = 512 << 10, /* with so much output waiting, the command waits too */
    PIECE_BYTES = 64 << 10,
    SILENCE_MS = 5000, /* of a client with heartbeats that may block others */
    PARKED_MS = 1000,  /* that a thread waits for another session */
    PARKED_MAX = KILND_PLACES,
    /* With so many transactions at a writer lock, commits wait for theirs.  The last ones keep the
     * lock in use while the others are replicated. */
    EXPECTED_MIN = 3,
};

static const struct shell_dismissal
    by_operator = {FTK_CANCELED, "an operator has canceled the transaction"},
    by_silence = {FTK_TIMEOUT, "the client was silent for 5 seconds, and has lost its locks"},
    by_stop = {FTK_NOT_LEADER, "the node is stopping"};

/* ---- the thread ---- */

/* As in the reply: 0 without a transaction, 1 for a reader and 2 for a writer. */
static int
txn_kind(const struct server_shell *shell)
{
    return shell->sql.connection != NULL ? 1 + shell->sql.writes : 0;
}

static void
loop_wake(struct server_shell *shell)
{
    shell->has_news = true;
    eventfd_write(shell->shells->bell, 1);
}

/* Wait for the loop, with the mutex held.  Returns false if the shell must end. */
static bool
client_await(struct server_shell *shell, uint64_t since_ns)
{
    bool writes = txn_kind(shell) == 2;
    bool has_result = shell->output.size + shell->result.size > 0;
    /* Such a statement commits before it sends its rows, so no error may claim otherwise. */
    bool has_committed = shell->writing && !shell->in_sql_txn;
    /* The kiln command reads its pages as slowly as its own output is read. */
    bool is_paging = !writes && shell->sql.batches.sql != NULL;
    bool is_idle = shell->sql.connection == NULL && shell->input == NULL && !has_result;
    const struct shell_dismissal *dismissal = shell->dismissal;
    const uint64_t idle_ms = shell->shells->idle_ms_max;

    if (shell->closed || shell->failure.status != FTK_OK)
        return false;
    if (writes && shell->deposed && !has_committed)
        ftk_error_copy(&shell->failure, FTK_FAIL(FTK_NOT_LEADER, "the leader has changed"));
    else if (dismissal != NULL && !has_committed && (txn_kind(shell) != 0 || shell->submitted))
        ftk_error_copy(&shell->failure, FTK_FAIL(dismissal->status, "%s", dismissal->text));
    else if (is_idle || is_paging)
        ftk_cond_wait(&shell->wake, &shell->mutex);
    else if (!ftk_cond_wait_until(&shell->wake, &shell->mutex, since_ns + idle_ms * 1000000))
        ftk_error_copy(&shell->failure,
                       FTK_FAIL(FTK_TIMEOUT,
                                "the node has waited %g seconds for the client (--idle-timeout)",
                                (double)idle_ms / 1000));
    return shell->failure.status == FTK_OK;
}

void
kilnd__shell_emit(void *context, int stream, struct ftk_span bytes)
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
                loop_wake(shell);
        } else if (!client_await(shell, since_ns)) {
            shell->canceled = true;
            break;
        }
    }
    ftk_mutex_unlock(&shell->mutex);
}

int
kilnd__shell_is_canceled(void *shell)
{
    return ((const struct server_shell *)shell)->canceled;
}

static void
database_release(struct server_shell *shell)
{
    (void)kiln_close(shell->db); /* it only releases the handle */
    shell->db = NULL;
}

/* With the mutex held, which it releases meanwhile. */
static void
request_serve(struct server_shell *shell)
{
    int exit_status = 0;
    ftk_status rc;

    ftk_mutex_unlock(&shell->mutex);
    ftk_interrupt_set(kilnd__shell_is_canceled, shell); /* SQL may have removed it */
    kilnd_heap_charge(shell->owner.user);
    kilnd_temp_charge((struct server_owner){.user = shell->owner.user, .writes = shell->writing});
    server_work_set(shell);
    activity_attach(shell->activity);
    if (shell->request.kind == SHELL_INPUT)
        rc = kilnd__session_input_add(shell, ftk_buffer_span(&shell->request.bytes));
    else
        rc = kilnd__session_serve(shell, &exit_status);
    activity_attach(NULL);
    server_work_set(NULL);
    if (rc == FTK_OK && txn_kind(shell) == 0 && shell->input == NULL)
        database_release(shell);
    ftk_mutex_lock(&shell->mutex);
    if (rc != FTK_OK)
        ftk_error_copy(&shell->failure, rc);
    ftk_buffer_release(&shell->request.bytes);
    shell->submitted = false;
    shell->writing = false;
    shell->exit_status = exit_status;
    shell->txn = txn_kind(shell);
    shell->outcome = shell->txn != 0        ? SHELL_IN_TXN
                     : shell->input != NULL ? SHELL_HOLDING
                                            : SHELL_ENDED;
    /* After a reply that the client has, the loop's next turn is soon enough. */
    shell->has_news = true;
    if (!shell->answered || !kilnd_loan_is_calm(&shell->loan))
        loop_wake(shell);
}

static void
shell_work(void *context)
{
    struct server_shell *shell = context;
    void *stack = kilnd_crash_stack_begin();
    uint64_t since_ns = ftk_clock_ns();

    ftk_mutex_lock(&shell->mutex);
    while (shell->submitted || client_await(shell, since_ns)) {
        if (shell->submitted) {
            request_serve(shell);
            since_ns = ftk_clock_ns();
        }
    }
    ftk_buffer_release(&shell->request.bytes); /* it may have arrived as the wait timed out */
    shell->submitted = false;
    shell->writing = false;
    ftk_buffer_release(&shell->output); /* the reply is the failure */
    ftk_buffer_release(&shell->result);
    ftk_mutex_unlock(&shell->mutex);
    ftk_interrupt_set(NULL, NULL);
    kilnd__session_end(shell);
    activity_finish(shell->activity, ACTIVITY_SQL, false);
    database_release(shell);
    ftk_temp_close(shell->input);
    kilnd_crash_stack_end(stack);
    shell->exited = true;
    loop_wake(shell);
}

/* ---- the loop ---- */

static void
shell_free(struct server_shell *shell)
{
    ftk_thread_join(&shell->thread);
    activity_close(shell->activity);
    kilnd_loan_release(&shell->loan);
    ftk_cond_release(&shell->wake);
    ftk_mutex_release(&shell->mutex);
    ftk_free(shell);
}

static ftk_status
place_check(const struct kilnd_shells *shells, struct server_owner owner, bool *is_modest_out)
{
    size_t by_all = 0, by_user = 0, by_share = 0, own = 0, others = 0;

    for (const struct server_shell *shell = shells->first; shell != NULL; shell = shell->next) {
        if (shell->parked_ms != 0 || shell->exited)
            continue;
        *(shell->owner.user == owner.user ? &own : &others) += 1;
        if (shell->in_sql_txn)
            continue;
        by_all++;
        by_user += shell->owner.user == owner.user;
        by_share += server_owner_equals(shell->owner, owner);
    }
    *is_modest_out = others > 0 && own < KILND_SHARE_PLACES;
    if (kilnd_share_may_take(by_all, by_user, by_share))
        return FTK_OK;
    return FTK_FAIL(FTK_INUSE, "the node already runs %zu statements, %zu of them for this user",
                    by_all, by_user);
}

static ftk_status
shell_start(struct kilnd_shells *shells, struct server_shell **shell_out)
{
    struct server_shell *shell;
    ftk_status rc = FTK_NEW(&shell);

    if (rc != FTK_OK)
        return rc;
    shell->shells = shells;
    ftk_mutex_init(&shell->mutex);
    ftk_cond_init(&shell->wake);
    kilnd_loan_init(&shell->loan);
    if ((rc = ftk_thread_start(&shell->thread, "kilnd-shell", shell_work, shell)) != FTK_OK) {
        shell_free(shell);
        return rc;
    }
    shell->next = shells->first;
    *shell_out = shells->first = shell;
    return FTK_OK;
}

/* The one that was parked last, so that the others expire.  NULL: there is none. */
static struct server_shell *
parked_find(const struct kilnd_shells *shells)
{
    struct server_shell *found = NULL;

    for (struct server_shell *shell = shells->first; shell != NULL; shell = shell->next)
        if (shell->parked_ms > (found != NULL ? found->parked_ms : 0))
            found = shell;
    return found;
}

static void
shell_dismiss(struct server_shell *shell, const struct shell_dismissal *dismissal)
{
    ftk_mutex_lock(&shell->mutex);
    shell->dismissal = dismissal;
    shell->canceled = true;
    ftk_cond_signal(&shell->wake);
    ftk_mutex_unlock(&shell->mutex);
}

static void
operator_cancel(void *shell)
{
    shell_dismiss(shell, &by_operator);
}

static void
shell_hear(struct server_shell *shell)
{
    shell->heard_ns = ftk_clock_ns();
}

static ftk_status
shell_open(void *context, struct session *session, uint32_t group, struct server_owner owner,
           struct server_shell **shell_out)
{
    struct kilnd_shells *shells = &((struct kilnd *)context)->shells;
    struct server_shell *shell = parked_find(shells);
    kiln_db *db = NULL;
    bool is_modest;
    ftk_status rc;

    *shell_out = NULL;
    FTK_TRY(place_check(shells, owner, &is_modest));
    FTK_TRY(databases_acquire(shells->host->databases, group, &db));
    if (shell == NULL)
        FTK_TRY(shell_start(shells, &shell));
    FTK_ASSERT(shell->session == NULL && shell->db == NULL);
    shells->parked -= shell->parked_ms != 0;
    shell->parked_ms = 0;
    shell->session = session;
    shell->group = group;
    shell->owner = owner;
    shell->deposed = false;
    shell->has_heartbeats = false;
    shell->dismissal = NULL;
    shell->is_modest = is_modest;
    activity_close(shell->activity); /* of a parked shell's last session */
    shell->activity = session_activity_open(session, operator_cancel, shell);
    shell->db = db;
    *shell_out = shell;
out:
    if (rc != FTK_OK)
        (void)kiln_close(db);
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
    if (request.kind != SHELL_INPUT)
        shell->has_heartbeats = request.sql.client.size > 0;
    shell_hear(shell);
    shell->full = request.kind == SHELL_WRITE && is_full(shell);
    ftk_mutex_lock(&shell->mutex);
    FTK_ASSERT(!shell->submitted && !shell->answered && shell->result.size == 0);
    shell->submitted = shell->failure.status == FTK_OK;
    shell->writing = shell->submitted && request.kind == SHELL_WRITE;
    if (shell->submitted)
        shell->request = request;
    else
        ftk_buffer_release(&request.bytes);
    if (shell->submitted && request.socket != NULL)
        kilnd_loan_begin(&shell->loan, request.socket);
    shell->canceled = shell->dismissal != NULL;
    ftk_mutex_unlock(&shell->mutex);
    ftk_cond_signal(&shell->wake);
}

/* With the mutex held. */
static void
reply_write(struct server_shell *shell, enum shell_state state, struct resp_out out)
{
    ftk_status status = shell->failure.status;

    if (state == SHELL_ENDED && status != FTK_OK) {
        const char *code = status == FTK_GAP ? "TOOOLD" : kiln_status_name(status);

        resp_error(out, "%s %s", status == FTK_IN_DOUBT ? "UNKNOWN" : code, shell->failure.text);
        return;
    }
    if (state != SHELL_RUNNING && shell->result.size > 0) {
        ftk_buffer_add(out.buffer, shell->result.bytes, shell->result.size);
        ftk_buffer_release(&shell->result);
    } else {
        resp_array(out, 2 + 2 * shell->pairs);
        resp_integer(out, state == SHELL_RUNNING ? -1 : shell->exit_status);
        resp_integer(out, shell->txn);
        ftk_buffer_add(out.buffer, shell->output.bytes, shell->output.size);
        out.buffer->failed |= shell->output.failed;
        ftk_buffer_clear(&shell->output);
        shell->pairs = 0;
    }
    ftk_cond_signal(&shell->wake);
}

/* A failure that follows a reply of the thread's own is the answer to the next request. */
static enum shell_state
shell_reply(struct server_shell *shell, bool due, struct resp_out out)
{
    enum shell_state state;

    ftk_mutex_lock(&shell->mutex);
    if (!shell->submitted)
        state = shell->failure.status != FTK_OK && !shell->answered ? SHELL_ENDED : shell->outcome;
    else if (shell->answered)
        state = SHELL_SILENT;
    else
        state = due || shell->output.size >= OUTPUT_BYTES ? SHELL_RUNNING : SHELL_SILENT;
    if (state != SHELL_SILENT) {
        kilnd_loan_end(&shell->loan);
        if (!shell->answered)
            reply_write(shell, state, out);
        shell->answered = false;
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
thread_stop(struct server_shell *shell)
{
    shell->shells->parked -= shell->parked_ms != 0;
    shell->parked_ms = 0;
    ftk_mutex_lock(&shell->mutex);
    shell->closed = true;
    shell->dismissal = &by_stop; /* otherwise no client is left to read it */
    shell->canceled = true;
    ftk_cond_signal(&shell->wake);
    ftk_mutex_unlock(&shell->mutex);
}

/* To start a thread costs more than a simple statement.  So one that holds nothing is parked. */
static void
shell_close(struct server_shell *shell)
{
    bool parks;

    shell->session = NULL;
    ftk_mutex_lock(&shell->mutex);
    kilnd_loan_end(&shell->loan);
    parks = !shell->submitted && !shell->closed && shell->outcome == SHELL_ENDED &&
            shell->failure.status == FTK_OK && shell->db == NULL &&
            shell->output.size + shell->result.size == 0 && shell->shells->parked < PARKED_MAX;
    if (parks) {
        shell->answered = false;
        ftk_buffer_release(&shell->output);
    }
    ftk_mutex_unlock(&shell->mutex);
    if (!parks) {
        thread_stop(shell);
        return;
    }
    shell->parked_ms = host_now_ms(NULL) + 1; /* never 0 */
    shell->shells->parked++;
}

const struct server_shell_ops kilnd_shell_ops = {shell_open,   shell_submit, shell_reply,
                                                 shell_cancel, shell_close,  shell_hear};

/* Group commit between sessions.  A hint that is late or wrong only changes when a commit is
 * sent. */
static void
commits_expect(struct server_shell *shell)
{
    struct node *node = shell->shells->host->node;
    size_t count = 0;

    for (const struct server_shell *other = shell->shells->first;
         other != NULL && count < EXPECTED_MIN; other = other->next)
        count += other->group == shell->group && other->locks;
    shell->is_expected = count == EXPECTED_MIN && shell->locks;
    if (node_has_group(node, shell->group))
        node_commits_expect(node, shell->group, count == EXPECTED_MIN);
}

void
kilnd_shells_wake(struct kilnd_shells *shells)
{
    for (struct server_shell *shell = shells->first; shell != NULL; shell = shell->next) {
        if (shell->has_news && atomic_exchange(&shell->has_news, false) && shell->session != NULL)
            session_wake(shell->session);
        if (shell->locks || shell->is_expected)
            commits_expect(shell);
    }
}

/* Returns when it is due again.  *led_inout is a group that this node is known to lead, or 0. */
static uint64_t
shell_watch(struct server_shell *shell, uint64_t now_ms, uint32_t *led_inout)
{
    struct node *node = shell->shells->host->node;
    struct node_group_status status;
    const uint64_t heard_ns = shell->heard_ns;
    const bool blocks_others = shell->locks || shell->holds_rows;
    const bool is_watched = shell->has_heartbeats && blocks_others && shell->dismissal == NULL;

    if (shell->parked_ms != 0 && now_ms >= shell->parked_ms + PARKED_MS)
        thread_stop(shell);
    if (shell->session == NULL)
        return shell->parked_ms != 0 ? shell->parked_ms + PARKED_MS : UINT64_MAX;
    if (is_watched && (ftk_clock_ns() - heard_ns) / 1000000 >= SILENCE_MS)
        shell_dismiss(shell, &by_silence);
    if (shell->group != *led_inout && node_has_group(node, shell->group)) {
        node_group_status(node, shell->group, &status);
        *led_inout = status.role == NODE_LEADER ? shell->group : 0;
    }
    if (shell->group != *led_inout && !shell->deposed) {
        ftk_mutex_lock(&shell->mutex);
        shell->deposed = true;
        ftk_cond_signal(&shell->wake);
        ftk_mutex_unlock(&shell->mutex);
    }
    if (shell->writing && !shell->full && is_full(shell)) {
        shell->full = true;
        if (shell->adding) /* otherwise the thread sees `full` before it adds anything */
            shell->canceled = true;
    }
    return shell->writing || is_watched ? now_ms + SERVER_ROOM_MS : UINT64_MAX;
}

uint64_t
kilnd_shells_turn(struct kilnd_shells *shells)
{
    uint64_t due_ms = UINT64_MAX, now_ms = shells->first != NULL ? host_now_ms(NULL) : 0;
    uint32_t led = 0;

    for (struct server_shell **link = &shells->first, *shell; (shell = *link) != NULL;) {
        uint64_t own_ms;

        if (shell->closed && shell->exited) {
            *link = shell->next;
            shell_free(shell);
            continue;
        }
        link = &shell->next;
        own_ms = shell_watch(shell, now_ms, &led);
        due_ms = own_ms < due_ms ? own_ms : due_ms;
    }
    return due_ms;
}

void
kilnd_shells_stop(struct kilnd_shells *shells)
{
    for (struct server_shell *shell = shells->first; shell != NULL; shell = shell->next)
        thread_stop(shell);
}

void
kilnd_shells_close(struct kilnd_shells *shells)
{
    for (struct server_shell *next; shells->first != NULL; shells->first = next) {
        next = shells->first->next;
        shell_free(shells->first);
    }
}
