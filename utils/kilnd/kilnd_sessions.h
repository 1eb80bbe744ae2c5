/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kilnd/kilnd_sessions.h -- reads a SQL session's request on a shell's thread, without the
 * server's parsing.  batch/batch_sql_session.h runs the requests.
 */
#ifndef KILND_SESSIONS_H
#define KILND_SESSIONS_H

#include "batch/batch_sql_session.h"
#include "protocol/resp/resp_parse.h"

/* Are these bytes exactly one KILN.SESSION with the client name, the database and the right of
 * `first`?  Then the request borrows from the parser, until the next call. */
bool kilnd_session_continues(const struct batch_sql_request *first, struct ftk_span bytes,
                             struct resp_parser *parser, struct batch_sql_request *request_out);

#endif
