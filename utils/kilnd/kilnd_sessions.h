/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kilnd/kilnd_sessions.h -- the two forms in which a SQL session's request reaches a shell's
 * thread without the server's parsing.  batch/batch_sql_session.h runs the requests.
 */
#ifndef KILND_SESSIONS_H
#define KILND_SESSIONS_H

#include "batch/batch_sql_session.h"
#include "protocol/resp/resp_parse.h"

/*
 * Clients of release 0.2.0 send KILN.SHELL with the words SQL SETTINGS LAST_ID WAIT_MS TEXT VALUES.
 * `words` has `count` of them, each with a terminating zero.
 */
bool kilnd_session_is_meant(const char *words, size_t count);
/* The values are decoded from hexadecimal in place.  errors: FTK_INVALID. */
ftk_status kilnd_session_words_read(char *words, size_t count, bool writes,
                                    struct batch_sql_request *request_out);

/* Are these bytes exactly one KILN.SESSION with the client name, the database and the right of
 * `first`?  Then the request borrows from the parser, until the next call. */
bool kilnd_session_continues(const struct batch_sql_request *first, struct ftk_span bytes,
                             struct resp_parser *parser, struct batch_sql_request *request_out);

#endif
