/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_cluster_sql.h -- runs the script of one `kiln sql` in a client's session.
 *
 * The script is atomic because of its *frame*, which begins just before its first statement:
 *
 *     the shell has a transaction    SAVEPOINT ... RELEASE
 *     it writes                      BEGIN ... COMMIT
 *     it only reads, from replicas   the same, for one snapshot
 *     it only reads, from partitions none; it takes a snapshot in advance
 *     it is one query                none
 */
#ifndef UTILS_KILN_CLUSTER_SQL_H
#define UTILS_KILN_CLUSTER_SQL_H

#include "client/client_snapshot.h"
#include "client/sql/client_sql_script.h"
#include "engine/arrow/arrow_out.h"
#include "utils/base/kiln_command.h"

/* Set the first members; the others start as zero. */
struct utils_cluster_sql {
    const struct utils_call *call;
    bool writes;
    bool is_single; /* the script has one statement */

    struct utils_link *link;
    kiln_client_session *session;      /* the link's */
    struct client_session_state state; /* before the script */
    struct client_snapshot snapshot;
    struct ftk_buffer arrow_types; /* a name and its types for each container */
    bool could_write;              /* the session, before the script */
    bool is_nested;                /* in the shell's transaction */
    bool is_framed;                /* the frame is open */
    uint64_t due_ms;               /* of --timeout, or 0 */
    uint32_t attempts;

    /* About the last error. */
    bool is_lost;    /* it is not that of the user's statement */
    bool may_repeat; /* another attempt may succeed */
};

/* Reports errors, and returns an exit status.  Close it also after an error. */
int utils_cluster_sql_open(struct utils_cluster_sql *sql);
/* It undoes a script that has not committed. */
void utils_cluster_sql_close(struct utils_cluster_sql *sql);

/* As client_session_run.  It sets the statement's `due_ms` and `is_snapshot`. */
ftk_status utils_cluster_sql_run(struct utils_cluster_sql *sql, struct client_statement *statement);
/* The script has had output, so --timeout counts from now.  Returns the new `due_ms`. */
uint64_t utils_cluster_sql_advance(struct utils_cluster_sql *sql);
ftk_status utils_cluster_sql_commit(struct utils_cluster_sql *sql);
/* After an error with `may_repeat`: undo the attempt, and pause before the next. */
void utils_cluster_sql_rewind(struct utils_cluster_sql *sql);

/* As arrow_out_recall for a statement, with the types that the database had at the open. */
ftk_status utils_cluster_sql_recall(const struct utils_cluster_sql *sql, struct arrow_out *result,
                                    const char *text);

#endif
