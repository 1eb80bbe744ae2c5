/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/monitor/monitor.h -- the HTTP server for metrics and the status page.
 * Rules: README.md.
 */
#ifndef REPLICATION_MONITOR_H
#define REPLICATION_MONITOR_H

#include "ftk/log.h"
#include "replication/server/server.h"

struct monitor; /* opaque: monitor_open to monitor_close */

struct monitor_options {
    const char *listen; /* "host:port" */
    int bell;           /* an eventfd that starts a round of the loop */
    const struct ftk_log *log;
    bool insecure; /* serve all paths to the network too (rule 5) */
};

/* Listen, and start the HTTP thread.  errors: FTK_INVALID, FTK_INUSE, FTK_IO, FTK_NOMEM. */
ftk_status monitor_open(const struct monitor_options *options, struct monitor **monitor_out);
/* On the loop, before each turn of the server.  Returns the time of the next call, like it. */
uint64_t monitor_turn(struct monitor *monitor, struct server *server, uint64_t now_ms);
void monitor_close(struct monitor *monitor); /* NULL is fine */

#endif
