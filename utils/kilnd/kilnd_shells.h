/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kilnd/kilnd_shells.h -- the threads that run SQL sessions.  Each such *shell* has its own,
 * because a transaction waits for its client.  The loop makes all calls.
 */
#ifndef REPLICATION_KILND_SHELLS_H
#define REPLICATION_KILND_SHELLS_H

#include "replication/host/host.h"
#include "replication/server/server_shell.h"

struct kilnd_shells {
    struct host *host;
    const char *dir; /* for temporary files */
    int bell;
    uint64_t idle_ms_max, statement_ms_max, transactions_max;
    atomic_size_t transactions; /* of SQL sessions, that are open between requests */
    struct batch_sql_pool *sql_pool;
    struct server_shell *first; /* also those that are closed, until their threads have ended */
    size_t parked;              /* of those, the ones whose threads wait for another session */
};

/* The context of its `open` is a struct kilnd. */
extern const struct server_shell_ops kilnd_shell_ops;

/* Call before each turn of the server.  It wakes the sessions whose shells have replied, and tells
 * the node which databases will soon have further commits. */
void kilnd_shells_wake(struct kilnd_shells *shells);
/* Call after each turn of the server.  It frees closed shells, ends idle writers on a deposed
 * leader and those of silent clients, and stops statements that fill the disk.  Returns when it is
 * due again. */
uint64_t kilnd_shells_turn(struct kilnd_shells *shells);
/* Call before waiting for other threads, which may need the writer lock that a shell holds. */
void kilnd_shells_stop(struct kilnd_shells *shells);
/* After server_close.  It waits for the threads. */
void kilnd_shells_close(struct kilnd_shells *shells);

#endif
