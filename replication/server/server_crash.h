/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_crash.h -- keeps a request that crashes its node from crashing the next
 * leader (rule 25).
 *
 * A client cannot tell a crash from a kill by its broken connection, and would send the request
 * again.  So each thread notes the *work* that it does for a client.  If the thread crashes, that
 * client gets the error CRASHED before the process ends.  All other clients only lose their
 * connections, and repeat their requests.
 */
#ifndef REPLICATION_SERVER_CRASH_H
#define REPLICATION_SERVER_CRASH_H

#include "replication/server/server.h"

/* `work` is a session, a shell, or the `run` of a task.  It is only compared.  NULL: none. */
void server_work_set(const void *work);
/* Of the calling thread.  A signal handler may call it. */
const void *server_work(void);

/* On the loop: send CRASHED to the clients of this work.  The server must have no further turn.
 * Returns the address of one of them, or NULL. */
const char *server_crash_report(struct server *server, const void *work);

#endif
