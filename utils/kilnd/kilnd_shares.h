/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kilnd/kilnd_shares.h -- divides places, such as threads, among users and databases.
 *
 * A *share* is the work of one owner: one user's reads or writes in one database.  Any share may
 * use all KILND_PLACES ordinary places.  Running work cannot be preempted, so a share that holds
 * few places also gets *extra* ones, and need not wait for the slow work of others.
 *
 * Waiting jobs start in this order: the user with the fewest running jobs, then that user's share
 * with the fewest, then round-robin.  The jobs of one share start in their order of arrival.
 * The caller provides the locking.
 */
#ifndef REPLICATION_KILND_SHARES_H
#define REPLICATION_KILND_SHARES_H

#include "replication/host/host.h"
#include "replication/server/server.h"

enum {
    KILND_PLACES = 32,
    KILND_SHARE_PLACES = 8, /* a share that holds fewer may take an extra place, */
    KILND_USER_PLACES = 64, /* if its user holds fewer than these, */
    KILND_PLACES_MAX = 128, /* and all users fewer than these */
};

/* May a share take another place?  The arguments count the places that are held. */
bool kilnd_share_may_take(size_t by_all, size_t by_user, size_t by_share);

struct kilnd_share {
    struct kilnd_share *next;
    struct server_owner owner;
    struct node_job *first, *last; /* that wait */
    size_t running, user_running;
    uint64_t turn; /* the lowest has waited longest */
};

/* All zero is empty. */
struct kilnd_shares {
    /* The head of the list.  It has the node's own jobs, and those for whose share there is no
     * memory.  Every other share is freed when it has no job. */
    struct kilnd_share own;
    size_t others, waiting, running;
    uint64_t turns;
};

void kilnd_shares_add(struct kilnd_shares *shares, struct node_job *job, struct server_owner owner);
/* The share whose job may start now, or NULL.  `excused` running jobs hold no place. */
struct kilnd_share *kilnd_shares_next(struct kilnd_shares *shares, size_t excused);
/* Take the share's first job.  The share stays valid until kilnd_shares_end. */
struct node_job *kilnd_shares_begin(struct kilnd_shares *shares, struct kilnd_share *share);
void kilnd_shares_end(struct kilnd_shares *shares, struct kilnd_share *share);

#endif
