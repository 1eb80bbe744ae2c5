/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/mirror/mirror_transaction.c -- sends a command's requests.
 *
 * On partitions, each request is a transaction of its own.  On replicas, all requests of a command
 * run in one transaction of the session, which the first of them begins.  If the shell has a
 * transaction open, a command that writes runs under a savepoint of it instead.
 */
#include "client/sql/client_sql_script.h"
#include "ftk/clock.h"
#include "utils/base/kiln_terminal.h"
#include "utils/mirror/mirror_internal.h"

#define SAVEPOINT "kiln_command"

/* --timeout bounds each request, so it ends a command that makes no progress. */
static uint64_t
due_ms(const struct mirror *mirror)
{
    const uint32_t timeout_ms = mirror->to.options.timeout_ms;

    return timeout_ms != 0 ? ftk_clock_ns() / 1000000 + timeout_ms : 0;
}

static ftk_status
statement_run(struct mirror *mirror, const char *text)
{
    return client_session_run(mirror->replicas,
                              &(struct client_statement){.text = text, .due_ms = due_ms(mirror)});
}

/* EXCLUSIVE also confirms the leader, so that an error of the command is linearizable too. */
static ftk_status
transaction_begin(struct mirror *mirror)
{
    bool could_write;
    ftk_status rc;

    FTK_ASSERT(mirror->txn == MIRROR_IDLE);
    if (client_session_in_transaction(mirror->replicas)) {
        rc = mirror->writes ? statement_run(mirror, "SAVEPOINT " SAVEPOINT) : FTK_OK;
        mirror->txn = rc == FTK_OK ? MIRROR_NESTED : MIRROR_IDLE;
        return rc;
    }
    could_write = client_session_allow_writes(mirror->replicas, mirror->writes);
    rc = statement_run(mirror, mirror->writes ? "BEGIN EXCLUSIVE" : "BEGIN");
    mirror->could_write = could_write;
    mirror->txn = MIRROR_OWN;
    if (rc != FTK_OK)
        mirror__transaction_end(mirror);
    return rc;
}

/* The leader was not reached.  The command may run again if that has had no effect. */
static bool
may_run_again(const struct mirror *mirror)
{
    if (mirror->txn != MIRROR_OWN) /* the transaction is the shell's */
        return false;
    if (client_session_in_transaction(mirror->replicas)) /* only a request has failed */
        return false;
    if (!mirror->may_repeat || mirror->has_printed)
        return false;
    return ftk_clock_ns() < mirror->repeats_until_ns && !utils_interrupted();
}

static ftk_status
loss_note(struct mirror *mirror, ftk_status status)
{
    const bool is_unavailable = client_is_unavailable(status);

    mirror->base.repeats = is_unavailable && may_run_again(mirror);
    if (is_unavailable && mirror->has_printed && !mirror->writes)
        return FTK_FAIL(status, "%.200s; the output is incomplete", ftk_error_last()->text);
    return load_plain(status);
}

static ftk_status
replicas_ask(struct mirror *mirror, kiln_reply **reply_inout)
{
    ftk_status rc = utils_interrupt_status();

    kiln_client_reply_free(*reply_inout);
    *reply_inout = NULL;
    if (rc == FTK_OK && mirror->txn == MIRROR_IDLE)
        rc = load_plain(transaction_begin(mirror));
    if (rc == FTK_OK)
        rc = loss_note(mirror, client_session_batch(mirror->replicas, mirror->to.batch,
                                                    due_ms(mirror), reply_inout));
    kiln_client_batch_clear(mirror->to.batch);
    return rc != FTK_OK ? rc : load_array_check(*reply_inout, 1);
}

ftk_status
mirror__split(struct mirror *mirror, kiln_reply **reply_inout)
{
    return mirror->replicas != NULL ? replicas_ask(mirror, reply_inout)
                                    : load_sender_split(&mirror->to, reply_inout);
}

ftk_status
mirror__transact(struct mirror *mirror, kiln_reply **reply_inout)
{
    return mirror->replicas != NULL ? replicas_ask(mirror, reply_inout)
                                    : load_sender_transact(&mirror->to, reply_inout);
}

ftk_status
mirror__change(struct mirror *mirror)
{
    kiln_reply *reply = NULL;
    const ftk_status rc = mirror__transact(mirror, &reply);

    kiln_client_reply_free(reply);
    return rc;
}

ftk_status
mirror__transaction_commit(struct mirror *mirror)
{
    ftk_status rc;

    if (mirror->txn == MIRROR_IDLE)
        return FTK_OK;
    FTK_ASSERT(mirror->writes);
    rc = statement_run(mirror, mirror->txn == MIRROR_OWN ? "COMMIT" : "RELEASE " SAVEPOINT);
    FTK_TRY(loss_note(mirror, rc));
    if (mirror->txn == MIRROR_OWN)
        mirror__transaction_end(mirror);
    mirror->txn = MIRROR_IDLE;
out:
    return rc;
}

/* A rollback that fails has lost the connection, which ends the transaction too. */
void
mirror__transaction_end(struct mirror *mirror)
{
    const struct ftk_error error = *ftk_error_last();
    const bool is_open =
        mirror->txn != MIRROR_IDLE && client_session_in_transaction(mirror->replicas);

    if (is_open && mirror->txn == MIRROR_OWN)
        (void)statement_run(mirror, "ROLLBACK");
    else if (is_open && mirror->writes && statement_run(mirror, "ROLLBACK TO " SAVEPOINT) == FTK_OK)
        (void)statement_run(mirror, "RELEASE " SAVEPOINT);
    if (mirror->txn == MIRROR_OWN)
        (void)client_session_allow_writes(mirror->replicas, mirror->could_write);
    mirror->txn = MIRROR_IDLE;
    ftk_error_set(&error);
}
