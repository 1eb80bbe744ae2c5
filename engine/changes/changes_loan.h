/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/changes/changes_loan.h -- write transactions on a follower.  Rules: README.md.
 *
 * A *loan* is the leader's writer lock, held on behalf of one transaction of a follower.  That
 * follower is the *borrower*, and the leader is the *lender*.
 *
 *     borrower                                       lender
 *     ASK ------------------------------------------> waits for the writer lock
 *     applies the log up to `sequence` <------- GRANT
 *     runs the transaction
 *     RECORD ... -----------------------------------> applies each, and adds it to the stream
 *     COMMIT, and drops its own pages --------------> commits as `sequence` + 1
 *     finds the outcome in its log <-------- (the commit stream)
 *
 * The owner carries the messages, which may be lost, duplicated or reordered.  It also supplies
 * the time.  It makes the calls of this header on one thread, and none of them waits.
 */
#ifndef ENGINE_CHANGES_LOAN_H
#define ENGINE_CHANGES_LOAN_H

#include "ftk/buffer.h"

struct changes;

/* These numbers are on the wire (docs/internals/wire.md). */
enum loan_step {
    LOAN_ASK = 1,      /* repeated until it is granted */
    LOAN_RENEW = 2,    /* `count` records have been sent */
    LOAN_RECORD = 3,   /* the record with the index `count`, in `bytes` */
    LOAN_COMMIT = 4,   /* the same, for the last record */
    LOAN_RELEASE = 5,  /* the borrower has not committed and will not */
    LOAN_GRANT = 6,    /* from the lender, like all that follow; `count` records are applied */
    LOAN_REFUSE = 7,   /* it will not commit: `count` is a kiln_status, and `bytes` the reason */
    LOAN_ENDED = 8,    /* it is not the current loan; a commit may or may not have been accepted */
    LOAN_STEP_END = 9, /* not a step */
};

struct loan_message {
    enum loan_step step;
    uint32_t peer; /* the other node */
    bool grows;    /* of a record: the transaction has added data */
    bool has_task; /* of a record: the transaction has created a background task */
    uint64_t term;
    uint64_t loan;     /* chosen by the borrower; each is higher than all of its earlier ones */
    uint64_t sequence; /* of the last commit before the loan; 0 in an ASK */
    uint64_t count;
    struct ftk_span bytes; /* borrowed for the call */
};

/* What the owner knows at the time of a call. */
struct loan_view {
    uint64_t now_ms;
    uint64_t renew_ms;   /* between the messages that keep a loan or a request alive */
    uint64_t silence_ms; /* without them, after which the lender ends either */
    uint64_t first_loan; /* higher than every loan of this node's earlier runs */
    uint64_t term;
    uint32_t leader; /* another node, from which this replica can apply entries; 0: none */
    bool retiring;   /* this node is about to stop */
    void *context;
    /* false: the link is too busy for a record, and it was not sent. */
    bool (*send)(void *context, const struct loan_message *message);
};

/* What a turn reports to the owner. */
struct loan_report {
    uint64_t wake_ms;    /* of the next turn, at the latest; UINT64_MAX: nothing is in progress */
    uint64_t spent_term; /* the lender has stopped all writers of this term: the leader resigns */
    bool waits;          /* a writer waits for entries, so they should be applied at once */
    bool writes;         /* a loan is in use here, so none can be applied */
};

void changes_loans_receive(struct changes *changes, const struct loan_view *view,
                           const struct loan_message *message);
/* The link to this node has closed, so its loan ends without the usual silence. */
void changes_loans_disconnect(struct changes *changes, uint32_t peer);
struct loan_report changes_loans_turn(struct changes *changes, const struct loan_view *view);

/* With place.manual there is no lender's thread.  The owner calls changes_lender_step, where it
 * may do I/O, as long as changes_lender_is_due. */
bool changes_lender_is_due(struct changes *changes);
void changes_lender_step(struct changes *changes);

#endif
