/* SPDX-License-Identifier: Apache-2.0 */
/* engine/changes/changes_internal.h -- what the files of this folder share. */
#ifndef ENGINE_CHANGES_INTERNAL_H
#define ENGINE_CHANGES_INTERNAL_H

#include "engine/changes/changes.h"
#include "engine/changes/changes_format.h"
#include "engine/db/txn.h"
#include "engine/txn/db_sink.h"

/* An encoded piece that waits for changes_take. */
struct piece {
    struct piece *next;
    size_t size;
    uint8_t bytes[];
};

struct pieces {
    struct piece *first, *last;
    size_t bytes;
};

enum commit_state {
    COMMIT_PENDING,
    COMMIT_PUBLISHED,
    COMMIT_LOST,    /* undone, and an entry of a later term proves that it never takes effect */
    COMMIT_UNKNOWN, /* undone without that proof: a snapshot or a later entry may contain it */
};

/* Freed by whichever comes last: the thread that waits for it, or the one that resolves it. */
struct db_commit {
    struct db_commit *next;
    struct db_snapshot snapshot;
    struct space_extents born; /* the pages that it made */
    struct pieces record;      /* between prepare and submit */
    uint64_t term;
    enum commit_state state;
    bool logged;         /* it has a sequence of its own */
    bool unsent;         /* the term ended before its record reached the log */
    bool lent;           /* it is a follower's, so the committing thread does not wait */
    atomic_uint holders; /* the committing thread, and the pending list; the last one frees it */
    struct ftk_cond changed;
    uint64_t deadline_ns; /* of the wait for it, once its term is lost; else 0 */
    /* Only of a borrower's commit, whose snapshot has just `applied`. */
    uint64_t loan;
    struct ftk_error *refusal; /* the leader's; its status is FTK_OK until there is one */
};

enum { LOAN_WINDOW = 4 }; /* records that a borrower has queued, and the lender has not applied */

struct loan_record {
    struct loan_record *next;
    struct loan_message message; /* it points to `bytes` */
    uint8_t bytes[];
};

struct loan_records {
    struct loan_record *first, *last;
};

enum borrow_state { BORROW_NONE, BORROW_ASKED, BORROW_GRANTED, BORROW_OPEN, BORROW_RETURNED };

/* Guarded by changes.mutex, except for the last two fields. */
struct borrower {
    struct ftk_cond changed;
    struct borrow_wait *waiters; /* begins, oldest first */
    kiln_txn *txn;               /* open, and its commit is not queued */
    struct db_commit *commits;   /* queued or sent, whose threads wait for the outcome */
    struct loan_records outbox;
    uint64_t doubt_ns; /* without a leader, all waits for an outcome end then; 0: not set */
    bool has_leader;   /* as of the last turn */
    bool asks_ahead;   /* the next turn asks for a loan, even without a waiter */

    enum borrow_state state; /* of the loan that the fields down to `error` describe */
    uint32_t leader;
    uint64_t term, loan, sequence;
    uint64_t queued, sent, applied; /* counts of records */
    uint64_t renew_ms, granted_ms, idle_ms;
    struct ftk_error error; /* why `txn` has lost its loan */

    bool is_eager;                /* `txn` began right after a commit; guarded by the writer lock */
    _Atomic uint64_t returned_ns; /* when a commit last returned */
};

/* A follower that has asked for a loan in this term. */
struct lend_peer {
    uint32_t id;
    uint64_t asked, granted; /* its highest loans */
    uint64_t ticket;         /* its place in the queue; 0: it does not wait */
    uint64_t heard_ms;
};

struct lend_loan {
    uint32_t peer; /* 0: there is none */
    uint64_t number, term, sequence;
    uint64_t received, applied; /* counts of records */
    uint64_t heard_ms;
    bool answers; /* the borrower is to be sent the state of its loan */
    bool applies; /* the thread is applying a record */
    bool commits; /* the last record has arrived */
    bool released, disconnected, expired;
    struct ftk_error refusal; /* its status is FTK_OK while the loan can commit */
};

struct lender {
    /* Guarded by changes.mutex. */
    struct ftk_cond changed;
    struct ftk_thread thread;
    bool running; /* the thread has not decided to end */
    struct lend_peer *peers;
    uint32_t peer_count;
    uint64_t tickets;
    struct lend_loan loan;
    struct loan_records inbox;
    uint64_t reserved_term; /* its next sequence is the loan's, although the lock may be free */
    uint64_t spent_term;

    /* Of the thread. */
    struct replay *replay;
    kiln_txn *txn;

    /* Guarded by the writer lock. */
    uint64_t commit_birth;      /* identifies the last transaction that the thread has committed */
    struct ftk_span commit_ops; /* its last record; borrowed during the commit */
};

struct changes {
    struct db_sink sink;
    struct changes_options options;
    kiln_db *db;

    struct ftk_mutex mutex; /* guards the fields down to `refusal` */
    struct ftk_cond changed;
    uint64_t lead_term; /* in which writers are accepted; 0: they are not */
    uint64_t committed; /* the last sequence that is known to be committed */
    bool stopped;       /* by changes_stop */
    struct pieces queue;
    struct db_commit *pending, *pending_last; /* not published, oldest first */
    char refusal[FTK_ERROR_TEXT_MAX];
    _Atomic uint64_t lost_checkpoint; /* a snapshot that a checkpoint pinned, and that was lost */

    _Atomic uint64_t transaction_bytes_max; /* these two are set by changes_limit */
    atomic_bool refuses_data;
    atomic_bool limit_met; /* for changes_health */

    /* Of the open write transaction; guarded by the writer lock. */
    uint64_t writer_term;
    uint64_t writer_bytes; /* of its fragments */
    struct pieces abort;   /* prepared with its first fragment, so that an abort cannot fail */

    struct borrower borrower;
    struct lender lender;

    struct ftk_mutex pins_mutex;
    struct changes_pin *pins; /* whose checkpoints have begun */

    /* Of the thread that applies. */
    uint64_t own_term; /* its entries were written here; 0 after the fall-back */
    struct replay *replay;
    kiln_txn *txn;            /* holds applied transactions that are not published */
    uint64_t applied;         /* the last complete one among them */
    bool partial;             /* it holds fragments of an unfinished one, and nothing else */
    struct ftk_buffer record; /* the pieces of a log record so far */
};

/* changes_pin.c */
/* The checkpointer is about to write the header of this snapshot. */
void changes__pins_keep(struct changes *changes, uint64_t snapshot);
/* Add a reference, which changes_pin_close ends.  Returns the pin's database. */
kiln_db *changes__pin_share(struct changes_pin *pin);
ftk_status changes__pin_backup(struct changes_pin *pin, const kiln_backup_options *options);

/* changes_out.c */
extern const struct db_sink_ops changes__sink_ops;
/* The mutex is held.  Wait, or with place.manual run the simulation.  Returns false if the deadline
 * has passed; 0 is no deadline. */
bool changes__await(struct changes *changes, struct ftk_cond *cond, uint64_t deadline_ns);
void changes__follow(struct changes *changes, const char *refusal); /* the mutex is held */
/* May the open transaction's next record enter the stream?  errors: FTK_NOSPACE. */
ftk_status changes__limits_check(struct changes *changes, const kiln_txn *txn);
/* Add a record that is not the transaction's last to the stream.  errors: as sink.fragment. */
ftk_status changes__fragment(struct changes *changes, const kiln_txn *txn, struct ftk_span ops);
/* Transactions up to `sequence` are committed: publish their snapshots. */
void changes__publish(struct changes *changes, uint64_t sequence);
/* Under the writer lock: undo all commits that are not published.  errors: FTK_NOMEM. */
ftk_status changes__fall_back(struct changes *changes, enum commit_state outcome);
/* Report this outcome for all unpublished commits, and free them. */
void changes__pending_end(struct changes *changes, enum commit_state outcome);

/* changes_in.c */
/* Take the writer lock for a moment, and fall back if this replica has been the leader. */
ftk_status changes__disown(struct changes *changes, enum commit_state outcome);
ftk_status changes__txn_begin(struct changes *changes);  /* sets `txn`, unless it is set */
ftk_status changes__txn_commit(struct changes *changes); /* commits it at `applied` */
bool changes__piece_is_void(struct ftk_span piece);

/* changes_loan.c */
ftk_status loan_record_new(const struct loan_message *message, struct loan_record **record_out);
void loan_records_add(struct loan_records *records, struct loan_record *record);
struct loan_record *loan_records_take(struct loan_records *records); /* owned: ftk_free */
void loan_records_release(struct loan_records *records);

static inline void
loan_report_wake(struct loan_report *report, uint64_t at_ms)
{
    if (at_ms < report->wake_ms)
        report->wake_ms = at_ms;
}

/* changes_borrow.c: the sink's calls for a transaction that it forwards. */
ftk_status borrower__begin(kiln_db *db, kiln_durability durability, uint32_t timeout_ms,
                           kiln_txn **txn_out);
ftk_status borrower__fragment(struct changes *changes, kiln_txn *txn);
ftk_status borrower__commit(struct changes *changes, kiln_txn *txn, struct db_commit *commit);
void borrower__end(struct changes *changes);
ftk_status borrower__wait(struct changes *changes, struct db_commit *commit);
/* The mutex is held for these.  The first waits for the log to decide a commit, and releases the
 * mutex meanwhile.  `refusal` may be NULL.  errors: FTK_NOT_LEADER, FTK_IN_DOUBT, the refusal. */
ftk_status borrower__outcome(struct changes *changes, uint64_t term, uint64_t sequence,
                             const struct ftk_error *refusal);
void borrower__receive(struct changes *changes, const struct loan_view *view,
                       const struct loan_message *message);
void borrower__turn(struct changes *changes, const struct loan_view *view,
                    struct loan_report *report);

/* changes_lend.c */
void lender__stop(struct changes *changes); /* after changes_stop, and without the mutex */
/* Of a transaction that is being committed; NULL: it is not the lender's. */
const struct ftk_span *lender__last_record(const struct changes *changes, const kiln_txn *txn);
/* The mutex is held for these. */
void lender__follow(struct changes *changes);    /* the term has ended */
void lender__submitted(struct changes *changes); /* the loan's sequence is taken */
void lender__receive(struct changes *changes, const struct loan_view *view,
                     const struct loan_message *message);
void lender__disconnect(struct changes *changes, uint32_t id);
void lender__turn(struct changes *changes, const struct loan_view *view,
                  struct loan_report *report);

#endif
