/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_bank.h -- transactions across partitions, through the real client.
 *
 * The *bank* has accounts, which are records, and lists, which are keys.  Both are its *objects*.
 * Each write raises an object's *version* by one.  A list's version is its length.  An account
 * stores its balance times SIM_BANK_UNIT plus its version, so one INCREMENT changes both.
 *
 * Each transaction that writes also adds a record with its number, its *receipt*.  The *tellers*
 * are the clients, and the *book* records what they were told.  Rules: tests/sim/README.md.
 */
#ifndef TESTS_SIM_CLUSTER_SIM_BANK_H
#define TESTS_SIM_CLUSTER_SIM_BANK_H

#include "kiln_client.h"
#include "tests/sim/cluster/sim_processes.h"

enum {
    SIM_ACCOUNTS_MAX = 12,
    SIM_LISTS_MAX = 6,
    SIM_OBJECTS_MAX = SIM_ACCOUNTS_MAX + SIM_LISTS_MAX, /* the accounts first */
    SIM_BANK_UNIT = 10000,
    SIM_OPENING_BALANCE = 50,
    SIM_HOT_TRANSFERS = 5, /* of each sim_teller_hot */
    SIM_REPEATED = 60,     /* requests of sim_teller_repeat */
};

/* What a transaction has read from an object, or has left in it. */
struct sim_access {
    bool writes;
    bool is_known; /* the next two; the reply to an INCREMENT may be lost */
    int64_t version;
    int64_t value;  /* the balance, or a hash of the list */
    int64_t amount; /* that it adds to an account */
};

struct sim_txn {
    uint64_t begin, end;
    enum sim_outcome outcome;
    bool writes;
    bool adds_note;   /* its receipt is in `note`, not in `item` */
    uint64_t receipt; /* its id, once any client has seen it */
    struct sim_access at[SIM_OBJECTS_MAX];
};

struct sim_teller {
    struct sim_process process; /* first */
    kiln_client *client;
    uint64_t life;
    struct ftk_buffer lists[SIM_LISTS_MAX]; /* as it last saw them */
};

/* What the cluster's leader showed last. */
struct sim_split {
    uint32_t id; /* 0: none runs */
    bool seals;
    uint32_t partitions;
};

struct sim_bank {
    struct sim_teller tellers[SIM_PROCESSES_MAX];
    uint64_t ids[SIM_ACCOUNTS_MAX];
    struct ftk_buffer book;  /* struct sim_txn */
    struct ftk_buffer holds; /* see sim_holds.h */
    struct sim_split split;
    int64_t repeated[SIM_REPEATED][3]; /* the ids that those requests have returned */
    bool is_open;                      /* the tellers begin new transactions */
};

/* ---- sim_book.c ---- */

/* A transaction that begins now, and is in doubt.  Returns its number, which starts at 1. */
uint32_t sim_book_add(struct sim *sim);
struct sim_txn *sim_book_at(struct sim *sim, uint32_t number); /* it moves when one is added */
struct sim_access sim_account_access(int64_t stored);
struct sim_access sim_list_access(struct ftk_span text);
void sim_book_receipt(struct sim *sim, int64_t number, uint64_t id); /* a client has seen it */

/* The records and lists that a scan or a snapshot has returned. */
struct sim_census {
    struct sim *sim;
    uint32_t number;         /* of the transaction that stands for it */
    struct ftk_buffer found; /* bool, by the number of a receipt */
    struct ftk_buffer lists[SIM_LISTS_MAX];
};

/* Take the replies to SCAN item, SCAN note and KEYRANGE lists, of one partition or of all. */
void sim_census_add(struct sim_census *census, const kiln_reply *replies);
/* It must have every account, and every receipt that was seen before it began. */
void sim_census_check_complete(struct sim_census *census);
/* Each object must show exactly the transactions whose receipts it has. */
void sim_census_check_balance(struct sim_census *census);
void sim_census_release(struct sim_census *census);
/* Check the whole history.  `last` is a snapshot that began after all other transactions. */
void sim_book_check(struct sim_census *last);

/* ---- sim_tellers.c: these run in a process ---- */

void sim_teller_open_accounts(struct sim_process *process);
void sim_teller_work(struct sim_process *process);
void sim_teller_repeat(struct sim_process *process);
void sim_teller_hot(struct sim_process *process);
/* Record the outcome of a call.  Returns whether it has succeeded. */
bool sim_teller_end(struct sim_teller *teller, uint32_t number, kiln_status status);
void sim_teller_audit(struct sim_process *process);
uint64_t sim_teller_sending(struct sim_process *process, struct sim_host *to,
                            struct ftk_span bytes);

/* ---- sim_clerks.c: transfers between two accounts ---- */

bool sim_clerk_sql(struct sim_teller *teller, uint32_t from, uint32_t to, int64_t amount);
/* Lock an account FOR UPDATE, pause or freeze, and commit.  It may also transfer between others. */
void sim_clerk_hold(struct sim_teller *teller, uint32_t account);
/* Read the accounts one by one, from `first` on, and roll back. */
void sim_clerk_audit(struct sim_teller *teller, uint32_t first);
void sim_clerk_staged(struct sim_teller *teller, uint32_t from, uint32_t to, int64_t amount);

/* ---- sim_splits.c ---- */

void sim_split_ask(struct sim *sim, uint32_t partition); /* PARTITION_NONE cancels */
void sim_splits_start(struct sim *sim); /* they are requested until the faults are healed */

/* ---- sim_bank.c ---- */

struct sim_plan sim_plan_bank(uint64_t seed);
/* Without faults: requests with ids, a split, and the same requests again. */
struct sim_plan sim_plan_repeats(void);
struct sim_plan sim_plan_clerks(uint64_t seed);
struct sim_plan sim_plan_holders(uint64_t seed);
/* Without faults: all tellers use SQL on the same two accounts, and none may fail. */
struct sim_plan sim_plan_hot_rows(void);

#endif
