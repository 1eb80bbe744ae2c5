/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_change.h -- see a change of a cluster's members or leader through.
 *
 * The cluster carries a change through by itself once it has begun.  This side keeps no state: it
 * compares what the leader tells with what is wanted, and asks for the change whenever the leader
 * does not show it.  So it can be interrupted and repeated at any moment, and leaders may change.
 */
#ifndef UTILS_KILN_CHANGE_H
#define UTILS_KILN_CHANGE_H

#include "utils/cluster/kiln_remote.h"

enum utils_change_kind { UTILS_JOIN, UTILS_REMOVE, UTILS_TRANSFER, UTILS_ROLE };

#define UTILS_OUTRUN_TEXT                                                                          \
    "new writes outrun its snapshots: raise --log-max or --snapshot-rate, or write less"

struct load_change {
    enum utils_change_kind kind;
    const char *address; /* UTILS_JOIN: the client address of the new node */
    uint64_t id;         /* who is replaced (or 0), who is removed, who is to lead (0: any other) */
    bool read_replica;   /* UTILS_JOIN; UTILS_ROLE, which is about member `id` */
    uint64_t deadline_ns;
    uint64_t patience_ns; /* while copies must move off a node, the deadline is this far away */
    void (*progress)(void *context, const char *words); /* at each look; may be NULL */
    void *context;
};

/*
 * *id_out: the member that has joined, is removed, or leads.
 * errors: FTK_TIMEOUT (the change may still go through), FTK_STATE (the cluster refuses it), and
 * those of utils/cluster/kiln_remote.h when no member, or the new node, answers at the beginning.
 */
ftk_status utils_change_run(struct utils_remote *remote, const struct load_change *change,
                            uint64_t *id_out);

#endif
