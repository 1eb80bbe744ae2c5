/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kilnd/kilnd_shells_internal.h -- a shell, as the loop and the shell's own thread share it.
 */
#ifndef KILND_SHELLS_INTERNAL_H
#define KILND_SHELLS_INTERNAL_H

#include "ftk/temp_file.h"
#include "ftk/thread.h"
#include "protocol/resp/resp_parse.h"
#include "replication/host/kilnd_loan.h"
#include "replication/server/server_activity.h"
#include "utils/kilnd/kilnd_shells.h"

/* Why the loop ends a shell's statement and transaction. */
struct shell_dismissal {
    ftk_status status;
    const char *text;
};

struct server_shell {
    /* The loop's own.  It sets `owner` and `db` while the thread is idle. */
    struct kilnd_shells *shells;
    struct server_shell *next;
    struct session *session; /* NULL: it is closed or parked */
    uint64_t parked_ms;      /* since then it waits for another session; 0: it does not */
    uint32_t group;
    struct server_owner owner;
    struct activity *activity;
    bool has_heartbeats; /* its client sends them while it pauses in a transaction */
    bool is_modest;      /* other users have shells, and its own has few */
    struct ftk_thread thread;

    atomic_bool canceled, deposed, exited;
    const struct shell_dismissal *_Atomic dismissal; /* static; or NULL */
    _Atomic uint64_t heard_ns;                       /* when its client last sent something */
    atomic_bool in_sql_txn;   /* it counts in shells->transactions, and holds no place */
    atomic_bool has_news;     /* its session is to be woken */
    atomic_bool writing;      /* it has a request of the kind SHELL_WRITE */
    atomic_bool adding, full; /* as in struct batch_sql_session */
    atomic_bool locks;        /* as in struct batch_sql_session */
    atomic_bool holds_rows;   /* its concurrent transaction has row locks */
    atomic_bool is_expected;  /* the node was told to expect its commit */
    struct kilnd_loan loan;

    /* The thread's own. */
    kiln_db *db;
    struct batch_sql_session sql;
    struct ftk_temp *input;    /* the values of the next request, if they have arrived before it */
    struct resp_parser parser; /* of the requests that it receives itself */
    struct ftk_spin_poll spin; /* for those, while it holds the writer lock */

    struct ftk_mutex mutex; /* guards the rest; taken before the loan's */
    struct ftk_cond wake;
    struct shell_request request; /* the thread's while `submitted` */
    bool submitted, closed;
    bool answered;            /* the thread has sent the last request's reply itself */
    struct ftk_buffer result; /* that reply instead, if it is one RESP value */
    struct ftk_buffer output; /* RESP: pairs of a stream and its bytes */
    size_t pairs;
    int exit_status, txn; /* of the last request, as in the reply */
    enum shell_state outcome;
    struct ftk_error failure; /* once it is set, the thread has ended or is about to */
};

/* kilnd_shells.c.  The thread's interrupt callback ends a wait for the writer lock, and the build
 * of an index. */
int kilnd__shell_is_canceled(void *shell);
/* Deliver output to the client, which may make the thread wait. */
void kilnd__shell_emit(void *shell, int stream, struct ftk_span bytes);

/* kilnd_sessions.c: on the thread, serve shell->request, or store its input.  After an error the
 * shell must end. */
ftk_status kilnd__session_input_add(struct server_shell *shell, struct ftk_span bytes);
ftk_status kilnd__session_serve(struct server_shell *shell, int *exit_status_out);
void kilnd__session_end(struct server_shell *shell); /* rolls its transaction back */

#endif
