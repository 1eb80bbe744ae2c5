/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_switches.h -- the pragmas that a client keeps between its calls.
 *
 * Each call has a new session, so the client's switches (sql/sql_switches.h) precede its text.
 */
#ifndef CLIENT_SQL_SWITCHES_H
#define CLIENT_SQL_SWITCHES_H

#include "client/client.h"

/* Replace the text by one that sets the switches first, if it depends on them.  That one is in
 * `copy`.  errors: FTK_INVALID (it needs other state of an earlier call), FTK_NOMEM. */
ftk_status client_sql_switches_add(const kiln_client *client, const char **text_inout,
                                   struct ftk_buffer *copy);
/* Take those statements out of the outcome of KILN.SQL: their results, or their share in the number
 * of a statement that has failed.  `text` is the caller's own.  Returns `status`. */
ftk_status client_sql_switches_hide(const char *text, const struct ftk_buffer *copy,
                                    ftk_status status, kiln_reply *reply);
/* The text has succeeded, so keep the switches at its end. */
void client_sql_switches_note(kiln_client *client, const char *text);

#endif
