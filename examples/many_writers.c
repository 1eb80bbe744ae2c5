/* SPDX-License-Identifier: Apache-2.0 */
/* examples/many_writers.c -- concurrent transactions, awaited commits and cloned readers. */
#include <kiln.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { THREADS = 4, ACCOUNTS = 1000, BALANCE = 100, TRANSFERS = 100 };

static kiln_db *db;
static kiln_coll accounts;

struct worker {
    pthread_t thread;
    uint32_t number;
    kiln_txn *reader;
    int64_t sum;
};

static void
must(bool ok, const char *what)
{
    if (!ok) {
        fprintf(stderr, "many_writers: %s: %s\n", what, kiln_error_last()->text);
        exit(1);
    }
}

static int64_t
balance_get(kiln_txn *txn, uint32_t account)
{
    kiln_slice value;
    int64_t balance;

    must(kiln_get(txn, accounts, &account, sizeof(account), &value) == KILN_OK, "get");
    memcpy(&balance, value.data, sizeof(balance));
    return balance;
}

static void
balance_put(kiln_txn *txn, uint32_t account, int64_t balance)
{
    must(kiln_put(txn, accounts, &account, sizeof(account), &balance, sizeof(balance),
                  KILN_PUT_REPLACE) == KILN_OK,
         "put");
}

/* One thread makes a durable commit for each account.  They share a few syncs. */
static void
accounts_open(void)
{
    static kiln_receipt *receipts[ACCOUNTS];
    char bytes[64];
    kiln_txn *txn;
    int descriptor;

    must(kiln_receipt_descriptor(db, &descriptor) == KILN_OK, "descriptor");
    for (uint32_t account = 0; account < ACCOUNTS; account++) {
        must(kiln_txn_begin(db, KILN_WRITE, &txn) == KILN_OK, "begin");
        must(kiln_coll_open(txn, "accounts", KILN_COLL_CREATE, &accounts) == KILN_OK, "open");
        balance_put(txn, account, BALANCE);
        must(kiln_txn_commit_async(txn, &receipts[account]) == KILN_OK, "commit");
    }
    /* An event loop would poll the descriptor.  A thread could simply pass a timeout. */
    for (uint32_t account = 0; account < ACCOUNTS; account++) {
        kiln_status status;

        while ((status = kiln_receipt_wait(receipts[account], 0)) == KILN_WOULDBLOCK)
            must(read(descriptor, bytes, sizeof(bytes)) > 0, "read");
        must(status == KILN_OK, "receipt");
        kiln_receipt_free(receipts[account]);
    }
    close(descriptor);
}

/* It holds no lock while it reads.  After several conflicts it takes the lock, so it must end. */
static void
transfer(uint32_t from, uint32_t to)
{
    kiln_status status = KILN_CONFLICT;
    kiln_txn *txn;

    for (int conflicts = 0; status == KILN_CONFLICT; conflicts++) {
        const uint32_t kind = conflicts < KILN_CONFLICTS_MAX ? KILN_CONCURRENT : KILN_WRITE;

        must(kiln_txn_begin(db, kind, &txn) == KILN_OK, "begin");
        balance_put(txn, from, balance_get(txn, from) - 1);
        balance_put(txn, to, balance_get(txn, to) + 1);
        status = kiln_txn_commit(txn);
    }
    must(status == KILN_OK, "commit");
}

static void *
transfers_run(void *context)
{
    const struct worker *worker = context;

    for (uint32_t i = 0; i < TRANSFERS; i++)
        transfer(i, (7 * i + worker->number) % ACCOUNTS);
    return NULL;
}

static void *
audit_run(void *context)
{
    struct worker *worker = context;

    for (uint32_t account = worker->number; account < ACCOUNTS; account += THREADS)
        worker->sum += balance_get(worker->reader, account);
    kiln_txn_abort(worker->reader);
    return NULL;
}

/* The threads share one snapshot, so the sum is right although transfers continue. */
static int64_t
audit(void)
{
    struct worker auditors[THREADS];
    kiln_txn *reader;
    int64_t sum = 0;

    must(kiln_txn_begin(db, KILN_READ, &reader) == KILN_OK, "begin");
    for (uint32_t i = 0; i < THREADS; i++) {
        auditors[i] = (struct worker){.number = i};
        must(kiln_txn_clone(reader, &auditors[i].reader) == KILN_OK, "clone");
        must(pthread_create(&auditors[i].thread, NULL, audit_run, &auditors[i]) == 0, "thread");
    }
    kiln_txn_abort(reader);
    for (uint32_t i = 0; i < THREADS; i++) {
        pthread_join(auditors[i].thread, NULL);
        sum += auditors[i].sum;
    }
    return sum;
}

int
main(int argc, char **argv)
{
    kiln_options options = KILN_OPTIONS_INIT;
    struct worker tellers[THREADS];

    options.flags = KILN_CREATE;
    must(kiln_open(argc > 1 ? argv[1] : "many_writers.db", &options, &db) == KILN_OK, "open");
    accounts_open();
    for (uint32_t i = 0; i < THREADS; i++) {
        tellers[i] = (struct worker){.number = i};
        must(pthread_create(&tellers[i].thread, NULL, transfers_run, &tellers[i]) == 0, "thread");
    }
    must(audit() == (int64_t)ACCOUNTS * BALANCE, "the sum during the transfers");
    for (uint32_t i = 0; i < THREADS; i++)
        pthread_join(tellers[i].thread, NULL);
    must(audit() == (int64_t)ACCOUNTS * BALANCE, "the sum after the transfers");
    must(kiln_close(db) == KILN_OK, "close");
    puts("many_writers: ok");
    return 0;
}
