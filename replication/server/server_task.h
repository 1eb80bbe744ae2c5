/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_task.h -- a *task* is a batch or a gateway request, from its arrival
 * until its reply.  It waits for a thread of the host, or runs on one (rule 19).
 */
#ifndef REPLICATION_SERVER_TASK_H
#define REPLICATION_SERVER_TASK_H

#include <stdatomic.h>

#include "replication/node/cluster_node.h"
#include "replication/server/server.h"
#include "replication/server/server_activity.h"

struct command;

enum task_kind { TASK_BATCH, TASK_GATEWAY, TASK_KINDS };

/* It lies in its call's bytes.  The thread reads `owner` and the atomic fields. */
struct server_task {
    enum task_kind kind;
    struct server_owner owner;
    char database[CATALOG_NAME_MAX + 1]; /* on which it needs its right */
    size_t bytes;
    struct activity *activity; /* may be NULL */
    const void *run;           /* its work for server_crash.h: itself, or the first of its run */
    atomic_bool canceled;      /* no client waits for its reply */
    atomic_bool revoked;       /* its user has lost the right, so it must have no effect */
};

struct server_owner server__owner(const struct session *session, uint32_t database, bool writes);
/* Make a task with `kind`, `owner` and `database` the session's.  The call takes over `bytes`,
 * unless it is NULL: the error is written, or the session is cut. */
struct call *server__task_begin(struct command *command, struct server_task *task,
                                struct ftk_buffer bytes);
void server__task_end(struct call *call);
void server__task_abandon(struct session *session); /* it is being closed */
/* Might the session's client have left work behind?  Then call server__probe at each tick. */
bool server__may_have_gone(const struct session *session);
void server__probe(struct session *session);

#endif
