/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/server_activity.h -- joins the server to the registry of activity.h. */
#ifndef REPLICATION_SERVER_ACTIVITY_H
#define REPLICATION_SERVER_ACTIVITY_H

#include "replication/server/activity.h"

struct command;
struct session;

/* Open an activity on the database of the session's shell.  `cancel` is as in activity_client. */
struct activity *session_activity_open(const struct session *session, void (*cancel)(void *context),
                                       void *context);
/* Open and begin the activity of the session's task.  A KILN.TXN that only reads gets none. */
struct activity *server__task_activity(const struct command *command, uint32_t group);
void server__db_transactions(struct command *command);

/* Fill `client` for the row locks of a session's batch, and return it. */
const struct row_client *server__row_client(const struct session *session,
                                            struct row_client *client);

#endif
