/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_database.h -- the replicated database of a simulated cluster.
 *
 * Each write transaction creates a *version*: the contents that the model expects if it commits.
 * It stores the version's number in the database, so any transaction can check what it sees.
 */
#ifndef TESTS_SIM_CLUSTER_SIM_DATABASE_H
#define TESTS_SIM_CLUSTER_SIM_DATABASE_H

#include "kiln_cluster.h"
#include "tests/sim/cluster/simulator.h"

enum { SIM_RECORDS = 40, SIM_VALUES = 3, SIM_FIELDS = 12, SIM_PROGRAMS = 6, SIM_BALANCES = 4 };

struct sim_contents {
    uint32_t version;              /* 0: the database is empty */
    uint32_t amounts[SIM_RECORDS]; /* of the record with id n + 1; 0: there is none */
    struct {
        uint32_t size, seed; /* size 0: there is none */
    } values[SIM_VALUES];
    int32_t balances[SIM_BALANCES]; /* transfers keep their sum at 0 */
    uint32_t fields;                /* a bit for each that is defined */
    bool indexed;
    uint64_t notes, note_last; /* records whose ids kiln chose: their number, and the highest id */
};

struct sim_version {
    struct sim_contents contents;
    uint32_t parent;  /* the version that the transaction read */
    kiln_token token; /* zero once the commit has been refused */
    bool in_doubt;    /* the commit returned KILN_IN_DOUBT */
    bool denied;      /* a replica has reported that it never takes effect */
};

/* One committed transaction, as the oracle has read it from the committed entries. */
struct sim_commit {
    uint64_t term;
    uint32_t version; /* a step of a task keeps that of its predecessor */
    uint64_t digest;  /* of the first replica that was compared here; or 0 */
};

struct sim_program {
    struct node_job job;
    struct node_request barrier;
    struct sim *sim;
    struct sim_host *host; /* NULL: it is idle */
    ftk_status (*act)(struct sim_program *program);
    ftk_status status;       /* of its last action */
    uint64_t term, doubt_at; /* of its commit; when that stops waiting, or 0 */
    uint64_t polls;          /* of its commit; the pauses between them grow */
    bool answered;           /* the barrier */
};

struct sim_database {
    struct ftk_buffer versions; /* by number */
    struct ftk_buffer commits;  /* by sequence */
    struct ftk_buffer receipts; /* see sim_sessions.c */
    struct ftk_buffer holds;    /* see sim_holds.h */
    uint64_t committed;         /* the last sequence */
    uint64_t open_term;         /* of a transaction whose entries are partly committed; or 0 */
    uint32_t open_version;      /* of that transaction, in a shared database; 0: a task's step */
    uint64_t lends[SIM_HOSTS]; /* the host's life plus 1, while a step of its lender is scheduled */
    uint32_t large_left;       /* large transactions that the run may still make */
    uint32_t full_tries;       /* of the last transaction, which met a full disk */
    bool running;              /* programs begin new actions */
    struct sim_program programs[SIM_PROGRAMS];
};

/* ---- sim_contents.c ---- */

/* Make one random change to the database and to the expected contents. */
ftk_status sim_contents_change(struct sim *sim, kiln_txn *txn, struct sim_contents *contents);
ftk_status sim_contents_value_put(kiln_txn *txn, struct sim_contents *contents, uint32_t n,
                                  uint32_t size, uint32_t seed);
/* Begin the version `number`, and with the first one define the schema. */
ftk_status sim_contents_begin(kiln_txn *txn, struct sim_contents *contents, uint32_t number);
/* Move money between two balances. */
ftk_status sim_contents_transfer(struct sim *sim, kiln_txn *txn, struct sim_contents *contents);
/* The version that these log operations begin; 0: none. */
uint32_t sim_contents_logged_version(struct ftk_span ops);
ftk_status sim_contents_version(kiln_txn *txn, uint32_t *version_out);
/* errors: FTK_CORRUPT (they differ), and those of reading. */
ftk_status sim_contents_compare(kiln_txn *txn, const struct sim_contents *contents);
ftk_status sim_contents_digest(kiln_txn *txn, uint64_t *digest_out); /* of every collection */

/* ---- sim_versions.c ---- */

struct sim_version *sim_version_at(struct sim *sim, uint32_t number); /* until one is added */
uint32_t sim_version_count(struct sim *sim);
struct sim_commit *sim_commit_at(struct sim *sim, uint64_t sequence);
bool sim_version_is_committed(struct sim *sim, uint32_t number, kiln_token token);
/* The reader must see a committed state, at `sequence_min` or later. */
ftk_status sim_reader_check(struct sim *sim, kiln_txn *txn, uint64_t sequence_min);
/* Look up the outcome of a version's commit, and check it.  errors: also FTK_TIMEOUT. */
ftk_status sim_outcome_check(struct sim *sim, kiln_db *db, uint32_t number);

/* ---- sim_programs.c ---- */

void sim_programs_start(struct sim *sim);
bool sim_program_pump(void *context); /* databases_options.pump */
/* Program 0 tries once to commit a transaction, or with `steps` to finish all tasks. */
void sim_program_do(struct sim *sim, bool steps);

/* errors: FTK_CANCELED (the process has ended). */
ftk_status sim_program_maybe_pause(struct sim_program *program, uint32_t rarity);
/* If a test sets it, most programs run it in place of their own write. */
extern ftk_status (*sim_program_write)(struct sim_program *program);

/* ---- sim_sessions.c ---- */

ftk_status sim_session_act(struct sim_program *program);

/* ---- sim_database.c ---- */

/* Fail the run unless a fault of this host explains the status.  Returns whether it is FTK_OK. */
bool sim_database_check(struct sim_host *host, ftk_status status, const char *what);
/* The same for a leader's refusal of a follower's transaction, and the faults of any host. */
void sim_database_refusal_check(struct sim *sim, ftk_status status);

#endif
