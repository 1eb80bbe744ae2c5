/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_locks.h -- the row locks of a transaction in a workspace.  README.md has
 * the rules, and batch/row_locks.h the leader's side.
 *
 * A statement first runs, and notes the locks that it *wants*.  The transaction then takes them.
 * If a row has changed meanwhile, the result is *stale*, and the transaction is replayed.
 * A lock of FOR UPDATE is *promised*: the program relies on it, so the commit must prove it.  A
 * *site* is a partition in which the transaction has locks.
 */
#ifndef CLIENT_SQL_LOCKS_H
#define CLIENT_SQL_LOCKS_H

#include "batch/batch_row_locks.h"
#include "client/sql/client_sql_workspace.h"
#include "sql/sql_for_update.h"

enum { LOCKS_REMEMBERED = 128, LOCK_WORDS = 3 };

struct lock_wanted {
    struct row_key key;
    enum row_mode mode;
    uint32_t partition; /* of a value */
    bool is_claim;      /* that partition owns the value's claim, and takes no other part */
    bool is_promised;
    bool has_digest; /* otherwise that of a row comes from its MARK_SEEN */
    uint64_t digest;
    uint32_t filter_offset, filter_size; /* on a base: the read that has not found the value */

    bool is_changed; /* the row or value may differ from what the statement has read */
    bool is_touched; /* on a base: an earlier holder may have committed after the snapshot */
};

struct lock_site {
    uint64_t token;
    uint32_t partition;
    bool is_promised;
    bool joins_commit; /* the commit has a part there anyway, which releases the locks */
};

/* All zero, after client_locks_init, is a transaction without locks. */
struct client_locks {
    /* Of the transaction. */
    struct locks_txn {
        bool is_immediate; /* BEGIN IMMEDIATE: its queries take weak locks */
        bool has_promised; /* a statement with FOR UPDATE has returned */
        bool has_asked;
        bool has_failed; /* `error` holds until the rollback */
        uint32_t commit_conflicts;
        uint32_t held_count; /* of the grants; `held` has the latest */
        struct row_key highest;
    } txn;
    struct {
        struct row_key key;
        enum { HELD_WEAKLY, HELD, HELD_PROMISED } strength;
    } held[LOCKS_REMEMBERED];
    struct ftk_error error; /* the cause, after a call has returned FTK_FAILED */

    /* Of the running statement. */
    enum { LOCKS_NOTHING, LOCKS_READ, LOCKS_PROBE, LOCKS_WRITE } purpose;
    enum row_mode probe_mode;
    kiln_container probe_container;
    bool finds_target; /* the next fetch finds the rows that the statement changes */
    struct ftk_buffer wanted;
    char *restricted;   /* with SKIP LOCKED, the text that has run; or NULL */
    bool needs_fetches; /* it has no probe, so it cannot run directly on a base */
    bool is_touched;    /* as in struct lock_wanted, of a row that SKIP LOCKED has taken */
    uint32_t misses;

    /* On a base. */
    struct row_locks *table;
    uint64_t snapshot_clock;
    struct row_writer writer;
    void (*waits_note)(bool waits, uint64_t holder); /* may be NULL */

    /* On partitions. */
    bool renews; /* a thread renews the leases; otherwise only a waiting statement does */
    struct ftk_thread thread;
    atomic_bool is_closing;
    struct ftk_cond closing;
    struct ftk_mutex mutex; /* the thread reads the rest, and the owner writes it, under this */
    kiln_client *client;
    uint64_t owner; /* 0: it has none yet */
    uint64_t label;
    struct ftk_buffer sites;
};

/* ---- client_sql_locks.c ---- */

void client_locks_init(struct client_locks *locks);
void client_locks_close(struct client_locks *locks);
/* Forget the transaction.  Locks that remain in partitions expire. */
void client_locks_reset(struct client_locks *locks);
/* Make the thread's last error the cause of FTK_FAILED, and return that.  With `ends`, the
 * transaction can only roll back. */
ftk_status client_locks_fail(struct client_locks *locks, ftk_status status, bool ends);
/* Returns the cause for FTK_FAILED, and any other status as it is. */
ftk_status client_locks_status(const struct client_locks *locks, ftk_status status);

/* Does the transaction surely have this lock, or a stronger one? */
bool client_locks_have(const struct client_locks *locks, const struct lock_wanted *wanted);
void client_locks_granted(struct client_locks *locks, const struct lock_wanted *wanted);
void client_locks_want(struct client_locks *locks, struct lock_wanted wanted);
/* The transaction changes this row.  It wants the lock, unless it has inserted the row itself. */
void client_locks_want_change(struct client_workspace *workspace, kiln_container container,
                              uint64_t id);
/* The key of the value that the matches in `mask` give a unique index.  False: it has none. */
bool client_locks_value_key(kiln_container container, const struct sql_filter *filter,
                            uint32_t mask, struct row_key *key_out);
/* The lock that the running statement takes on a value that it does not find.  False: none. */
bool client_locks_on_missing(const struct client_locks *locks, struct row_key key, bool stores,
                             struct lock_wanted *wanted_out);

/* Take these locks in order, within the workspace's call.  *is_busy_out: one with ROW_NOWAIT was
 * refused, and the later ones were not asked for.  errors: FTK_FAILED. */
ftk_status client_locks_take_some(struct client_workspace *workspace, struct lock_wanted *wanted,
                                  size_t count, bool *is_busy_out);
/* Take the wanted locks.  errors: FTK_FAILED. */
ftk_status client_locks_take(struct client_workspace *workspace, bool *is_stale_out);
/* Release all locks.  With `proves`, fail if a promised one was lost.  Otherwise it keeps the
 * thread's last error.  errors: FTK_FAILED. */
ftk_status client_locks_release(struct client_workspace *workspace, bool proves);

/* ---- client_sql_sites.c: the messages to partitions ---- */

/* The locks that a fetch asks for in its own requests. */
struct lock_ride {
    struct lock_wanted found, missing; /* a container of 0 stands for none */
    struct ftk_buffer bytes;
};

/* Fill `words`, and return their number: LOCK_WORDS, or 0 if there is nothing to ask. */
size_t client_ride_words(struct client_workspace *workspace, struct lock_ride *ride,
                         bool with_missing, struct ftk_span words[LOCK_WORDS]);
/* Take a partition's reply to those.  A lock that it has not granted becomes wanted. */
ftk_status client_ride_take(struct client_workspace *workspace, const struct lock_ride *ride,
                            uint32_t partition, const kiln_reply *reply);
/* May this error mean that the node takes no locks, because of its release or the user's rights? */
bool client_sites_refuse(ftk_status status);

uint32_t client_site_of(const struct client_workspace *workspace, const struct lock_wanted *wanted);
/* Ask one partition.  *granted_out counts the locks before the one that has *answer_out. */
ftk_status client_site_ask(struct client_workspace *workspace, struct lock_wanted *wanted,
                           const struct row_request *requests, size_t count, size_t *granted_out,
                           struct row_answer *answer_out);
/* Renew the leases, and publish the label.  errors: FTK_FAILED (a promised lock is lost, or with
 * `proves` its site does not answer). */
ftk_status client_sites_renew(struct client_workspace *workspace, bool proves);
ftk_status client_sites_release(struct client_workspace *workspace, bool proves);
/* Add UNLOCK for the sites that join the commit; forget those sites once it has succeeded. */
void client_sites_commit_add(const struct client_workspace *workspace, struct words *batch);
void client_sites_committed(struct client_locks *locks);

/* ---- client_sql_for_update.c ---- */

/* As client_sql_history_run, for a statement of the program.  It notes the wanted locks.
 * errors: the statement's, and FTK_FAILED. */
ftk_status client_sql_locking_run(struct client_sql_history *history,
                                  struct client_workspace *workspace, const char *text,
                                  struct ftk_span values, struct workspace_result *result);
/* Call it after the statement's last run.  Returns the text for the history, which is valid until
 * client_locks_statement_end. */
const char *client_locks_text(const struct client_locks *locks, const char *text);
void client_locks_statement_end(struct client_locks *locks);

#endif
