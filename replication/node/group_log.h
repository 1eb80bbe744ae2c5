/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/group_log.h -- a group's log as the loop knows it: the term and size of every
 * entry, the configurations among them, and the bytes of the newest.  It does no I/O.
 *
 * It has the entries base + 1 .. last, and of `base` the term and the configuration in force.
 * Without any state base is 0; else it is at least 1, for a group is founded at index 1.
 */
#ifndef REPLICATION_GROUP_LOG_H
#define REPLICATION_GROUP_LOG_H

#include "replication/machine/machine.h"
#include "replication/members.h"

/* Bytes that the log and jobs share.  One thread at a time counts its references. */
struct payload {
    uint32_t references, size;
    uint8_t bytes[];
};
ftk_status payload_new(struct ftk_span bytes, struct payload **payload_out); /* one reference */
struct payload *payload_share(struct payload *payload);
void payload_drop(struct payload *payload); /* NULL is fine */
struct ftk_span payload_span(const struct payload *payload);

/* An entry weighs its bytes and this, so that bounds in bytes also bound the number of entries. */
#define GROUP_LOG_ENTRY_WEIGHT 512u

struct group_entry {
    uint64_t term;
    uint64_t weight_end;     /* of all entries up to this one */
    struct payload *payload; /* NULL: it is on the disk only */
    enum machine_entry_type type;
    uint32_t size;
    uint64_t time_ns; /* when this node received it, or read it at a start; 0: not needed */
    bool is_late;     /* it may have been committed before that time */
};

struct group_configuration {
    uint64_t index;
    struct members *members; /* a clone */
};

struct group_log {
    uint64_t base, base_term, base_weight_end, last;
    uint64_t evicted; /* entries up to here have no payload, all later ones have */
    struct group_entry *ring;
    size_t ring_capacity;                       /* a power of two */
    struct group_configuration *configurations; /* that of `base`, then those of entries */
    size_t configuration_count;
};

void group_log_release(struct group_log *log); /* all zero is a log without any state */
/* It has no entries, and goes on behind `base`.  errors of these two: FTK_NOMEM. */
ftk_status group_log_reset(struct group_log *log, uint64_t base, uint64_t term,
                           const struct members *members);
/* Entry last + 1, which shares entry.payload; `members` is the content of a MACHINE_NOTE. */
ftk_status group_log_append(struct group_log *log, struct group_entry entry,
                            const struct members *members);
void group_log_cut(struct group_log *log, uint64_t index);    /* it and all behind it go */
void group_log_forget(struct group_log *log, uint64_t index); /* it becomes the base */
void group_log_evict(struct group_log *log, uint64_t index);  /* payloads up to it go */

const struct group_entry *group_log_entry(const struct group_log *log, uint64_t index);
uint64_t group_log_term(const struct group_log *log, uint64_t index); /* 0: not base..last */
/* Of the entries behind `after` up to `last`, as far as the log has them. */
uint64_t group_log_weight(const struct group_log *log, uint64_t after, uint64_t last);
/* The lowest index, from base on, behind which the entries weigh no more than this. */
uint64_t group_log_tail(const struct group_log *log, uint64_t weight);
/* The one in force at `index`; without any state, one without members. */
const struct group_configuration *group_log_configuration(const struct group_log *log,
                                                          uint64_t index);

#endif
