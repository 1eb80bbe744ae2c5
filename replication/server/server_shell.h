/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_shell.h -- what the host provides for KILN.SESSION and KILN.SHELL.
 *
 * A *shell* is a thread of the host that works for one session on one database.  It runs the
 * statements and batches of a SQL session, one request at a time.  The loop makes all calls, and
 * none of them waits.
 */
#ifndef REPLICATION_SERVER_SHELL_H
#define REPLICATION_SERVER_SHELL_H

#include "batch/batch_sql_session.h"
#include "protocol/resp/resp_write.h"
#include "replication/server/server.h"

struct server_shell; /* the host's */

#define SHELL_UPGRADE_ADVICE "upgrade the kiln program and its bindings to the release of the nodes"

enum shell_kind { SHELL_INPUT, SHELL_READ, SHELL_WRITE };

struct shell_request {
    enum shell_kind kind;
    struct ftk_buffer bytes;      /* with SHELL_INPUT, a piece of the next request's values */
    struct batch_sql_request sql; /* its spans point into `bytes` */
    /* If it is not NULL, the shell may borrow the session's socket.  It then sends the reply
     * itself, and serves the transaction's further requests of the same kind (rule 23). */
    void *socket;
};

enum shell_state {
    SHELL_SILENT,  /* no reply is written yet */
    SHELL_RUNNING, /* the reply has a part of the output */
    SHELL_HOLDING, /* the request has finished, and the shell holds input */
    SHELL_IN_TXN,  /* it has finished, and a transaction is open */
    SHELL_ENDED,   /* it has finished or failed, and the shell can be closed */
};

struct server_shell_ops {
    /* Until the close, the host calls session_wake whenever `reply` has something new. */
    ftk_status (*open)(void *context, struct session *session, uint32_t group,
                       struct server_owner owner, struct server_shell **shell_out);
    void (*submit)(struct server_shell *shell, struct shell_request request); /* moves its bytes */
    /* Write the reply if the request has finished, much output waits, or the reply is `due`.
     * Nothing is written if the shell has sent it.  Any state but SHELL_SILENT ends a loan. */
    enum shell_state (*reply)(struct server_shell *shell, bool due, struct resp_out out);
    void (*cancel)(struct server_shell *shell); /* interrupts the request */
    void (*close)(struct server_shell *shell);  /* at any time; it aborts the transaction */
    void (*hear)(struct server_shell *shell);   /* its client has sent some bytes */
};

#endif
