/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/node_tail.h -- a database's committed entries, for continuous backups.
 *
 * Each running backup *reports* to every node how far it has stored the log.  The node then keeps
 * the later entries, as it does for a member that lags: within the log's budget, and while its disk
 * has space.  Reports are not stored, so a node that starts keeps its log for a short time.
 */
#ifndef REPLICATION_NODE_TAIL_H
#define REPLICATION_NODE_TAIL_H

#include "replication/node/cluster_node.h"

#define TAIL_PROBLEM_BYTES 200

struct tail_report {
    uint32_t database;                /* its id; it may be partitioned */
    uint64_t backup;                  /* tells the backups of one database apart */
    uint64_t index;                   /* the last entry that is stored; 0: it needs no log */
    uint64_t stored_ns;               /* the backup has every commit up to this time; 0: unknown */
    char problem[TAIL_PROBLEM_BYTES]; /* its last error, or empty */
    uint64_t heard_ms;                /* the node sets it */
};

/* Replace the report of that backup.  errors: FTK_NOMEM. */
ftk_status node_tail_report(struct node *node, const struct tail_report *report);
void node_tail_forget(struct node *node, uint32_t database); /* all its reports */
/* The report of the backup that lags most, or NULL; borrowed until the next change.  *bytes_out is
 * about the size of the committed entries that it lacks. */
const struct tail_report *node_tail_lag(const struct node *node, uint32_t database,
                                        uint64_t *bytes_out);
bool node_tail_is_running(const struct node *node, const struct tail_report *report);

struct tail_entry {
    uint64_t term, time_ns;
    uint32_t size;
    bool has_changes, is_late; /* see struct group_entry */
};

/* Committed entries that a job is to read. */
struct tail {
    struct rfl_streams *streams;
    uint32_t stream;
    uint64_t first, count;
    struct tail_entry *entries; /* owned: ftk_free */
    uint64_t after_term;        /* of the entry that the caller has */
    bool is_cut;                /* more entries follow, but the size limit is reached */
};

/*
 * Choose the entries that follow `after`.  They begin with `after` itself if the log still has it,
 * so that the caller can compare it with the one that it knows.
 *
 * errors: FTK_GAP (the log does not include that place), FTK_WOULDBLOCK (this node has yet to learn
 * that it is committed), FTK_NOMEM.
 */
ftk_status node_tail_choose(struct node *node, uint32_t group, uint64_t after,
                            struct tail *tail_out);
/* On any thread.  errors: FTK_NOTFOUND (they were released meanwhile), and those of the disk. */
ftk_status node_tail_read(const struct tail *tail,
                          ftk_status (*each)(void *context, uint64_t index, struct ftk_span bytes),
                          void *context);

#endif
