/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kilnd/kilnd_internal.h -- a running kilnd.  Rules: utils/kilnd/README.md. */
#ifndef REPLICATION_KILND_INTERNAL_H
#define REPLICATION_KILND_INTERNAL_H

#include "utils/kilnd/kilnd_exposure.h"
#include "utils/kilnd/kilnd_gateway.h"
#include "utils/kilnd/kilnd_options.h"
#include "utils/kilnd/kilnd_shells.h"
#include "utils/kilnd/kilnd_workers.h"
#include "replication/host/host.h"
#include "replication/monitor/monitor.h"
#include "replication/server/server.h"

struct kilnd {
    struct kilnd_options options;
    char password[KILND_VALUE_MAX];
    struct kilnd_exposure exposure;
    bool is_refused;    /* it has not started, because it would be insecure */
    bool admits_nobody; /* as last logged */
    struct ftk_log log;
    int bell; /* rung by lanes and signals */

    bool stop_asked; /* by a client */
    bool reloading;  /* `reload` is in flight */
    struct node_job reload;
    bool trimming; /* `trim` is in flight, which closes the expired connections of sql_pool */
    struct node_job trim;
    uint64_t trim_ms; /* when it is due */
    struct batch_sql_pool *sql_pool;

    struct host host;
    struct kilnd_service clients, leaders;
    struct server *server;
    struct monitor *monitor; /* NULL without --http-listen */
    struct kilnd_workers workers;
    struct kilnd_gateway gateway;
    struct kilnd_shells shells;
};

/* kilnd_host.c */
void kilnd__services_init(struct kilnd *kilnd);
void kilnd__reload_turn(struct kilnd *kilnd); /* after a SIGHUP, reload the certificates */
ftk_status kilnd__sql_pool_open(struct kilnd *kilnd);
uint64_t kilnd__sql_pool_turn(struct kilnd *kilnd); /* returns when it is due again */

struct server_host kilnd__server_host(struct kilnd *kilnd);

#endif
