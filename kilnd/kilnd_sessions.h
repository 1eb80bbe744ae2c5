/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kilnd/kilnd_sessions.h -- the node's half of kiln_client_session_sql.
 *
 * A shell runs one untrusted SQL statement for each request.  It keeps its SQL session only while
 * that has a transaction.  The client keeps what outlasts a transaction, and sends it with each
 * request.  docs/commands.md describes the words and the output.
 */
#ifndef KILND_SESSIONS_H
#define KILND_SESSIONS_H

#include "utils/kiln_serve.h"

bool kilnd_session_is_meant(const struct utils_request *request);

/*
 * As utils_serve.  The statement's own error is part of the output.  shell->sql is the session,
 * which the caller closes in the end.
 *
 * errors, after which the statement has not run: FTK_INVALID (malformed words), FTK_STATE (the
 * shell's transaction is of another kind), FTK_NOMEM.  FTK_IN_DOUBT: it ran, but has no output.
 */
ftk_status kilnd_session_serve(struct utils_shell *shell, const struct utils_request *request,
                               int *exit_status_out);

#endif
