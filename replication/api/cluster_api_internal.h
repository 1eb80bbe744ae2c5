/* SPDX-License-Identifier: Apache-2.0 */
/* replication/api/cluster_api_internal.h -- a kiln_node, and calls from programs to its loop. */
#ifndef REPLICATION_CLUSTER_API_INTERNAL_H
#define REPLICATION_CLUSTER_API_INTERNAL_H

#include "ftk/thread.h"
#include "kiln_cluster.h"
#include "replication/host/host.h"

/* The beginning of a call's own struct, which is on the caller's stack unless it may be left. */
struct call {
    /* Runs on the loop, around each turn, until it returns something other than FTK_WOULDBLOCK or
     * the time is up.  The message of the last FTK_WOULDBLOCK explains a timeout. */
    ftk_status (*step)(struct call *call, struct node *node);
    kiln_node *owner;
    uint64_t begun_ms, now_ms, deadline_ms;
    uint64_t again_ms; /* call_may_ask */
    struct call *next;
    bool done;
    bool is_left; /* its caller has returned, so the loop frees it */
    struct ftk_error error;
    struct ftk_cond finished;
};

struct kiln_node {
    struct host host;
    kiln_node_options options; /* without its texts */
    struct ftk_log log;
    int bell;
    struct ftk_thread thread;
    _Atomic bool closing;

    struct ftk_mutex mutex; /* guards `submitted`, the errors and each call's two flags */
    struct call *submitted;
    struct ftk_error stopped;    /* status FTK_OK while the loop runs */
    struct ftk_error call_error; /* kiln_node_error */
    struct call *running;        /* the loop's */
    struct call *identifying;    /* the loop's: the call that uses node_identify */
};

/* Run a call on the loop and wait for it.  timeout_ms UINT32_MAX: no limit. */
ftk_status call_run(kiln_node *owner, struct call *call, uint32_t timeout_ms);
/* The same without a time limit, for a call on the heap, which this function takes.  If the thread
 * is interrupted, it returns FTK_CANCELED, and the call runs to its end without a caller. */
ftk_status call_run_interruptible(kiln_node *owner, struct call *call);
/* Keep the thread's last error for kiln_node_error, unless status is FTK_OK.  Returns status. */
ftk_status call_answer(kiln_node *owner, ftk_status status);
/* FTK_WOULDBLOCK, with the message of the thread's last error. */
ftk_status call_continue(void);
/* Limits how often a step repeats a request to another node. */
bool call_may_ask(struct call *call);
/* FTK_NOT_LEADER, with the leader of the group in the message. */
ftk_status call_not_leader(struct node *node, uint32_t group);
/* The group of a database, or of the cluster if name is NULL.  errors: FTK_NOTFOUND; FTK_WOULDBLOCK
 * while the node has not heard enough from the cluster's leader to be sure of that. */
ftk_status call_find(struct call *call, const char *name, struct catalog_database *entry_out);

#endif
