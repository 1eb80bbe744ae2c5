/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_cluster_sql.c -- see kiln_cluster_sql.h. */
#include "utils/cluster/kiln_cluster_sql.h"

#include <string.h>

#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/random.h"
#include "protocol/partitions/partition_page.h"
#include "sql/sql_classify.h"
#include "sql/sql_switches.h"
#include "utils/base/kiln_terminal.h"
#include "utils/cluster/kiln_link.h"
#include "utils/formats/kiln_columnar.h"
#include "utils/mirror/kiln_mirror.h"

#define FRAME "kiln_command" /* the savepoint */

enum { ATTEMPTS_MAX = 100, PAUSE_NS_MAX = 1000 * 1000 };

/* ---- the types that loads have remembered for Arrow ---- */

/* Append the entries that follow *low_inout, which becomes the bound after them. */
static ftk_status
types_page_fetch(struct utils_cluster_sql *sql, struct ftk_buffer *low_inout, size_t *count_out)
{
    const char *words[] = {"KEYRANGE", ARROW_TYPES_COLLECTION, (char *)low_inout->bytes, "+", "16"};
    kiln_client_call options = KILN_CLIENT_CALL_INIT;
    kiln_client_batch *batch = NULL;
    kiln_reply *reply = NULL;
    ftk_status rc;

    options.flags = utils_given(sql->call, UTILS_STALE) ? KILN_CLIENT_STALE : 0;
    FTK_TRY(ftk_buffer_status(low_inout));
    FTK_TRY(kiln_client_batch_new(&batch));
    FTK_TRY(kiln_client_batch_words(batch, sizeof(words) / sizeof(*words), words, NULL));
    FTK_TRY(kiln_client_split(utils_link_client(sql->link), batch, &options, &reply));
    *count_out = reply->elements->count;
    for (size_t i = 0; i < *count_out; i++) {
        const kiln_reply *pair = &reply->elements->elements[i];

        FTK_TRY(FTK_CHECK(pair->count == 2));
        partition_span_put(&sql->arrow_types, client_reply_span(&pair->elements[0]));
        partition_span_put(&sql->arrow_types, client_reply_span(&pair->elements[1]));
        ftk_buffer_clear(low_inout);
        ftk_buffer_printf(low_inout, "(%s%c", pair->elements[0].data, 0);
    }
    rc = ftk_buffer_status(&sql->arrow_types);
out:
    kiln_client_reply_free(reply);
    kiln_client_batch_free(batch);
    return rc;
}

static ftk_status
types_fetch(struct utils_cluster_sql *sql)
{
    struct ftk_buffer low = {0};
    ftk_status rc = FTK_OK;

    ftk_buffer_add(&low, "-", 2);
    for (size_t count = 1; rc == FTK_OK && count > 0;)
        rc = types_page_fetch(sql, &low, &count);
    ftk_buffer_release(&low);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
utils_cluster_sql_recall(const struct utils_cluster_sql *sql, struct arrow_out *result,
                         const char *text)
{
    struct ftk_reader reader = {.left = ftk_buffer_span(&sql->arrow_types)};
    ftk_status rc = arrow_out_recall(result, NULL, text);

    while (rc == FTK_OK && reader.left.size > 0) {
        const struct ftk_span name = partition_span_get(&reader);
        const struct ftk_span types = partition_span_get(&reader);

        if (arrow_out_names(text, (kiln_slice){name.bytes, name.size}))
            rc = arrow_out_remember(result, (kiln_slice){types.bytes, types.size});
    }
    return rc;
}

/* ---- statements ---- */

static bool
is_late(const struct utils_cluster_sql *sql)
{
    return sql->due_ms != 0 && ftk_clock_ns() / 1000000 >= sql->due_ms;
}

uint64_t
utils_cluster_sql_advance(struct utils_cluster_sql *sql)
{
    if (utils_given(sql->call, UTILS_TIMEOUT))
        sql->due_ms = ftk_clock_ns() / 1000000 + sql->call->timeout_ms;
    return sql->due_ms;
}

static bool
is_transient(const struct utils_cluster_sql *sql, ftk_status status)
{
    if (!sql->is_framed) /* the session itself has already tried again */
        return false;
    if (sql->is_nested) /* the transaction is the shell's */
        return false;
    if (sql->attempts + 1 >= ATTEMPTS_MAX || is_late(sql))
        return false;
    return status == FTK_CONFLICT || (sql->is_lost && client_is_unavailable(status));
}

static ftk_status
statement_send(struct utils_cluster_sql *sql, struct client_statement *statement)
{
    const struct ftk_interrupt outer = ftk_interrupt_set(utils_interrupt_poll, NULL);
    ftk_status rc;

    statement->due_ms = sql->due_ms;
    statement->is_snapshot = client_snapshot_is_pinned(&sql->snapshot);
    if (is_late(sql))
        rc = FTK_FAIL(FTK_TIMEOUT, "the command has made no progress for --timeout");
    else if ((rc = utils_interrupt_status()) == FTK_OK)
        rc = client_session_run(sql->session, statement);
    (void)ftk_interrupt_set(outer.interrupted, outer.context);
    sql->is_lost = statement->is_lost;
    sql->may_repeat = rc != FTK_OK && is_transient(sql, rc);
    return rc;
}

static ftk_status
frame_send(struct utils_cluster_sql *sql, const char *text)
{
    struct client_statement statement = {.text = text, .flags = BATCH_SQL_OUTERMOST};
    const ftk_status rc = statement_send(sql, &statement);

    sql->is_lost = rc != FTK_OK;
    return rc;
}

/* The statement that opens the frame; NULL: the script needs none. */
static const char *
frame_opening(const struct utils_cluster_sql *sql, const char *text)
{
    const bool is_partitioned = client_session_is_partitioned(sql->session);

    if (!sql->writes && sql->is_single)
        return NULL;
    if (sql->is_nested)
        return "SAVEPOINT " FRAME;
    if (is_partitioned)
        return sql->writes ? "BEGIN" : NULL;
    if (sql->is_single && sql_statement_indexes(text)) /* it then builds in the background */
        return NULL;
    return sql->writes ? "BEGIN IMMEDIATE" : "BEGIN";
}

/* A savepoint would begin a transaction, which reads outside the snapshot.  Nothing writes here. */
static bool
is_skipped(const struct utils_cluster_sql *sql, const char *text)
{
    static const char *const verbs[] = {"SAVEPOINT", "RELEASE", "ROLLBACK", NULL};

    return client_snapshot_is_pinned(&sql->snapshot) && sql_token_among(sql_token_at(text), verbs);
}

/* A setting needs no frame, and there it takes effect also on a node that skips the preamble. */
ftk_status
utils_cluster_sql_run(struct utils_cluster_sql *sql, struct client_statement *statement)
{
    const char *opening = frame_opening(sql, statement->text);
    ftk_status rc;

    if (is_skipped(sql, statement->text))
        return FTK_OK;
    if (!sql->is_framed && opening != NULL && sql_switch_of(statement->text) == 0) {
        FTK_TRY(frame_send(sql, opening));
        sql->is_framed = true;
    }
    FTK_TRY(FTK_CHECK(!sql->is_framed || client_session_in_transaction(sql->session)));
    rc = statement_send(sql, statement);
out:
    return rc;
}

ftk_status
utils_cluster_sql_commit(struct utils_cluster_sql *sql)
{
    ftk_status rc = FTK_OK;

    if (sql->is_framed)
        rc = frame_send(sql, sql->is_nested ? "RELEASE " FRAME : "COMMIT");
    sql->is_framed &= rc != FTK_OK;
    return rc;
}

/* The shell's transaction must not keep half a script, so it ends if its savepoint fails. */
static void
frame_undo(struct utils_cluster_sql *sql)
{
    const struct ftk_error cause = *ftk_error_last();
    struct client_statement undo = {.text = "ROLLBACK TO " FRAME};
    struct client_statement release = {.text = "RELEASE " FRAME};
    struct client_statement rollback = {.text = "ROLLBACK", .due_ms = sql->due_ms};
    bool must_end = !sql->is_nested;

    if (sql->is_nested && sql->is_framed && client_session_in_transaction(sql->session))
        must_end = client_session_run(sql->session, &undo) != FTK_OK ||
                   client_session_run(sql->session, &release) != FTK_OK;
    if (must_end && client_session_in_transaction(sql->session))
        (void)client_session_run(sql->session, &rollback); /* or else its connection closes */
    sql->is_framed = false;
    ftk_error_set(&cause);
}

void
utils_cluster_sql_rewind(struct utils_cluster_sql *sql)
{
    uint64_t random;

    FTK_ASSERT(sql->may_repeat && !sql->is_nested);
    frame_undo(sql);
    client_session_restore(sql->session, sql->state);
    sql->may_repeat = sql->is_lost = false;
    ftk_random_system(&random, sizeof(random));
    ftk_clock_sleep_ns(random % ((uint64_t)++sql->attempts * PAUSE_NS_MAX));
}

/* ---- opening and closing ---- */

/* A single statement takes its own snapshot, and a frame is one state too. */
static bool
needs_snapshot(const struct utils_cluster_sql *sql)
{
    if (!client_session_is_partitioned(sql->session))
        return false;
    if (utils_given(sql->call, UTILS_SNAPSHOT))
        return true;
    if (sql->writes || sql->is_nested)
        return false;
    return !sql->is_single && !utils_given(sql->call, UTILS_STALE);
}

static int
snapshot_take(struct utils_cluster_sql *sql)
{
    ftk_status rc;

    if (!needs_snapshot(sql))
        return UTILS_OK;
    if (sql->writes || sql->is_nested) {
        utils_complain(sql->call, "--snapshot is for SQL that only reads, outside a transaction; "
                                  "add --read-only if it does");
        return UTILS_USAGE;
    }
    sql->snapshot.client = utils_link_client(sql->link);
    if ((rc = utils_snapshot_take(sql->call, &sql->snapshot)) != FTK_OK)
        return utils_fail(sql->call, rc, sql->call->arguments[0]);
    if (client_snapshot_is_pinned(&sql->snapshot))
        client_snapshot_share(&sql->snapshot);
    return UTILS_OK;
}

int
utils_cluster_sql_open(struct utils_cluster_sql *sql)
{
    const struct utils_call *call = sql->call;
    int result = UTILS_OK;
    ftk_status rc;

    (void)utils_cluster_sql_advance(sql);
    if (call->shell != NULL)
        sql->link = call->shell->link;
    else
        result = utils_link_open(call, &sql->link);
    if (result == UTILS_OK)
        result = utils_link_session(call, sql->link, &sql->session);
    if (result != UTILS_OK)
        return result;
    sql->state = client_session_state(sql->session);
    sql->is_nested = client_session_in_transaction(sql->session);
    sql->could_write = client_session_allow_writes(sql->session, false);
    if (sql->writes && !sql->could_write)
        return utils_complain(call, "the SQL would write, but access is read-only");
    if (sql->writes)
        (void)client_session_allow_writes(sql->session, true);
    if (utils_is_columnar(call) && (rc = types_fetch(sql)) != FTK_OK)
        return utils_fail(call, rc, call->arguments[0]);
    return snapshot_take(sql);
}

void
utils_cluster_sql_close(struct utils_cluster_sql *sql)
{
    if (sql->session != NULL) {
        frame_undo(sql);
        (void)client_session_allow_writes(sql->session, sql->could_write);
    }
    client_snapshot_release(&sql->snapshot);
    ftk_buffer_release(&sql->arrow_types);
    if (sql->call->shell == NULL)
        utils_link_close(sql->link);
}
