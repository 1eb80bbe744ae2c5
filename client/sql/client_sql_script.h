/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_script.h -- the SQL session of the kiln command.
 *
 * It is a kiln_client_session that runs scripts (batch/batch_sql_script.h).  It also returns a
 * result of any size in pages, and keeps changes() and total_changes().  The public calls take it.
 */
#ifndef CLIENT_SQL_SCRIPT_H
#define CLIENT_SQL_SCRIPT_H

#include "batch/batch_sql_script.h"
#include "client/sql/client_sql_page.h"

/*
 * As kiln_client_session_open, with these differences:
 * - KILN_CLIENT_STALE lets any copy serve a statement or a transaction that only reads.
 * - With KILN_CLIENT_PARTITION, the session reads one partition as a replicated database.
 * - Only the node and the statement's due_ms limit a wait for the writer lock.
 */
ftk_status client_session_open(kiln_client *client, const kiln_client_call *options,
                               kiln_client_session **session_out);

bool client_session_in_transaction(const kiln_client_session *session);
bool client_session_is_partitioned(const kiln_client_session *session);
/* Outside a transaction: set KILN_CLIENT_WRITE for what follows.  Returns its previous value. */
bool client_session_allow_writes(kiln_client_session *session, bool may_write);
/* In the open transaction, a text may begin with statements that only change rows, and that have
 * no parameters and no RETURNING.  That saves their round trips. */
bool client_session_takes_many(const kiln_client_session *session);

/* What outlasts a transaction.  Restore it before a transaction is repeated. */
struct client_session_state {
    int64_t settings, changes, total_changes, last_id;
};
struct client_session_state client_session_state(const kiln_client_session *session);
void client_session_restore(kiln_client_session *session, struct client_session_state state);

/* Set the first members; the others start as zero. */
struct client_statement {
    const char *text;
    uint32_t flags;   /* BATCH_SQL_WORDS, BATCH_SQL_INSTANTS and BATCH_SQL_OUTERMOST */
    bool is_snapshot; /* as KILN_CLIENT_SNAPSHOT, for a query on partitions outside a transaction */
    /* The statement is canceled at this time of ftk_clock_ns() / 1000000, which `take` may advance.
     * 0: it runs as long as its node shows signs of life. */
    uint64_t due_ms;
    /* Supplies the parameters in order.  `name` may be NULL.  Their bytes must last for the run. */
    ftk_status (*parameter)(void *context, const char *name, kiln_datum *datum_out);
    /* Receives each page, of which there is at least one.  NULL discards the rows. */
    ftk_status (*take)(void *context, const struct client_sql_page *page);
    void *context;

    size_t done_count; /* of the statements of a text with many */
    bool is_lost;      /* the error is not the statement's own, but that of reaching the database */
};

/*
 * Run a statement.  It is not sent again once `take` has had a page.
 *
 * errors: those of kiln_client_session_sql and of the callbacks; FTK_TIMEOUT (it was due).
 */
ftk_status client_session_run(kiln_client_session *session, struct client_statement *statement);

/* Operations on keys, as their words, that commit together with a transaction on partitions. */
struct client_rider {
    const struct ftk_span *checks, *writes;
    size_t check_count, write_count;
};
/* As COMMIT.  After FTK_CONFLICT it replays nothing, because one of the checks may have failed. */
ftk_status client_session_commit_with(kiln_client_session *session,
                                      const struct client_rider *rider);

/* Does this error mean that the leader was not reached, so that a new attempt may succeed? */
static inline bool
client_is_unavailable(ftk_status status)
{
    return status == FTK_NOT_LEADER || status == FTK_IO || status == FTK_TIMEOUT;
}

#endif
