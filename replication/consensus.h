/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/consensus.h -- Raft for one group: who leads, what a log may take, what is committed.
 * It is libraft's I/O-free core, and consensus.c is the only file that knows libraft.
 *
 * It sees the terms of entries and the configurations among them, never their bytes.  Which entries
 * a leader sends, and when, is its owner's business (replication/node/group_feed.c): any APPEND
 * that is cut from the leader's log is a legal one.
 *
 * Each call that takes a `step` fills it, also when it fails, and the owner acts on it in the order
 * of its fields.  errors of all: FTK_NOMEM, after which only consensus_close is legal.
 * source: Ongaro, "Consensus: Bridging Theory and Practice", 2014 ("the thesis").
 */
#ifndef REPLICATION_CONSENSUS_H
#define REPLICATION_CONSENSUS_H

#include "replication/members.h"

struct consensus; /* opaque: consensus_open to consensus_close */

#define CONSENSUS_NUMBER_MAX (UINT64_C(1) << 62) /* of terms and indexes */
#define CONSENSUS_ENTRIES_MAX 1024u              /* in one APPEND */

enum consensus_kind {
    CONSENSUS_APPEND,
    CONSENSUS_APPENDED,
    CONSENSUS_VOTE,
    CONSENSUS_VOTED,
    CONSENSUS_TIMEOUT_NOW,
};

struct consensus_message {
    enum consensus_kind kind;
    uint32_t peer; /* from or to */
    uint64_t term;
    /* APPEND: the entry before the new ones.  VOTE, TIMEOUT_NOW: the sender's last entry.
     * APPENDED: its log is the leader's and durable up to `index`; after a rejection, it may be. */
    uint64_t index, index_term;
    uint64_t rejected; /* APPENDED: the `index` of an APPEND that did not fit; or 0 */
    /* APPEND: `count` entries, all of one term.  A configuration comes alone. */
    uint64_t commit, entries_term;
    uint32_t count;
    const struct members *members;
    bool pre_vote, disrupt, granted;
};

struct consensus_step {
    /* Term or vote has changed: no message of the group leaves until they are durable. */
    bool save;
    /* The log is cut before append_index and gets so many entries: the last ones of the APPEND, the
     * one that was submitted, or, with `barrier`, an empty one of the present term. */
    uint64_t append_index;
    uint32_t append_count;
    bool barrier;
    uint32_t message_count;
    struct consensus_message messages[MEMBERS_MAX];
};

/* The owner's log: entries base + 1 .. last, of which all up to `commit` are committed. */
struct consensus_log {
    void *context;
    uint64_t (*term_of)(void *context, uint64_t index); /* base..last; else 0 */
    /* Of a configuration entry, else NULL.  Of `base`: the one in force there, if base is not 0. */
    const struct members *(*members_of)(void *context, uint64_t index);
    uint64_t base, last, commit; /* at the open, when all of it is durable */
};

struct consensus_options {
    uint32_t id;
    uint64_t term;
    uint32_t vote;
    struct consensus_log log;
    uint32_t election_ms;
    uint32_t seed;
};

ftk_status consensus_open(const struct consensus_options *options, uint64_t now_ms,
                          struct consensus_step *step, struct consensus **consensus_out);
void consensus_close(struct consensus *consensus); /* NULL is fine */

/* errors: FTK_INVALID (no member that keeps the rules sends this; it is ignored). */
ftk_status consensus_receive(struct consensus *consensus, uint64_t now_ms,
                             const struct consensus_message *message, struct consensus_step *step);
/* A leader's, once a heartbeat: it steps down when no majority has answered for an election time.
 * Another's, from consensus_deadline on: it asks for votes. */
ftk_status consensus_tick(struct consensus *consensus, uint64_t now_ms,
                          struct consensus_step *step);
/* The log is durable up to an index that is higher than the last one told or cut to. */
ftk_status consensus_durable(struct consensus *consensus, uint64_t now_ms, uint64_t index,
                             struct consensus_step *step);
/* A leader's next entry, while consensus_may_submit; `members`: it is a configuration, which
 * differs in one voter at most from the one before, and that is committed. */
ftk_status consensus_submit(struct consensus *consensus, uint64_t now_ms,
                            const struct members *members, struct consensus_step *step);
/* A leader asks a voter that has all of its log to take over.  It takes no entries meanwhile. */
ftk_status consensus_transfer(struct consensus *consensus, uint64_t now_ms, uint32_t id,
                              struct consensus_step *step);
/* The log is about to let go of the entries up to `index`, which are committed and durable. */
void consensus_release(struct consensus *consensus, uint64_t now_ms, uint64_t index);
/* A follower has reason to think its leader dead: its deadline comes within delay_ms. */
void consensus_suspect(struct consensus *consensus, uint64_t now_ms, uint32_t delay_ms);
/* A candidate repeats its pre-vote within delay_ms, unless a quorum has granted it by then. */
void consensus_hasten(struct consensus *consensus, uint64_t now_ms, uint32_t delay_ms);
/* Something other than this group's messages shows that, at `at_ms`, the leader still led; or on
 * the leader, that a quorum still followed. */
void consensus_heard(struct consensus *consensus, uint64_t now_ms, uint64_t at_ms);

enum consensus_role { CONSENSUS_FOLLOWER, CONSENSUS_CANDIDATE, CONSENSUS_LEADER };
enum consensus_role consensus_role(const struct consensus *consensus);
uint64_t consensus_term(const struct consensus *consensus);
uint32_t consensus_vote(const struct consensus *consensus);
uint64_t consensus_commit(const struct consensus *consensus); /* never goes back */
bool consensus_may_submit(const struct consensus *consensus);
/* 0: none has been heard within an election time. */
uint32_t consensus_leader(const struct consensus *consensus, uint64_t now_ms);
/* The leader that a follower last heard, however long ago; 0: none, or it is suspected. */
uint32_t consensus_followed(const struct consensus *consensus, uint64_t *heard_ms_out);
/* Of one that does not lead.  UINT64_MAX: not before its log is durable. */
uint64_t consensus_deadline(const struct consensus *consensus);

#endif
