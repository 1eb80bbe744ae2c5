/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_cursors.h -- the cursors of sessions (batch/batch_cursor.h).
 *
 * A session has at most one cursor.  It ends with its last page, with CLOSE, RESET or the session,
 * with the copy that it reads, or after CURSOR_IDLE_MS without a request.  A later NEXT fails, so
 * it never reads a newer state.  A change of leader does not affect a cursor.
 */
#ifndef REPLICATION_SERVER_CURSORS_H
#define REPLICATION_SERVER_CURSORS_H

#include "batch/batch_cursor.h"
#include "replication/server/server_internal.h"

/* Give a checked batch the cursor that it opens or continues, if any.  Returns false after writing
 * the error. */
bool server__cursor_lend(struct command *command, uint32_t group, struct batch *batch);
/* Such a batch has ended, or will not run.  A cursor beyond the limits replaces its reply. */
void server__cursor_settle(struct session *session, struct resp_out reply);
void server__cursor_close(struct session *session); /* it has no batch in flight */
void server__cursors_turn(struct server *server);

#endif
