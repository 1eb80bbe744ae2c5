/* SPDX-License-Identifier: Apache-2.0 */
/* examples/parallel_load.c -- loads records on all CPUs, and resumes after an interruption. */
#include <kiln_ingest.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { ROWS = 205000, BATCH_ROWS = 10000 };

struct load {
    kiln_field email;
    kiln_coll state;
    uint64_t skipped; /* the rows that earlier runs have stored */
};

static void
must(bool ok, const char *what)
{
    if (!ok) {
        fprintf(stderr, "parallel_load: %s: %s\n", what, kiln_error_last()->text);
        exit(1);
    }
}

/* This runs on several threads at once, so it only reads the context. */
static kiln_status
fill(void *context, kiln_ingest_batch *batch)
{
    const struct load *load = context;
    const uint64_t first = load->skipped + batch->number * BATCH_ROWS;
    kiln_status rc = KILN_OK;

    for (uint64_t row = first; row < first + BATCH_ROWS && row < ROWS && rc == KILN_OK; row++) {
        char email[48];

        snprintf(email, sizeof(email), "user%07llu@example.com", (unsigned long long)row);
        kiln_record_clear(batch->record);
        rc = kiln_record_text(batch->record, load->email, email, strlen(email));
        if (rc == KILN_OK)
            rc = kiln_ingest_add(batch, batch->record, 0);
    }
    batch->is_last = first + BATCH_ROWS >= ROWS;
    return rc;
}

/* The position is committed together with the records, so no crash can separate them. */
static kiln_status
committing(void *context, kiln_txn *txn, const kiln_ingest_progress *progress)
{
    const struct load *load = context;
    const uint64_t rows = load->skipped + progress->records;

    return kiln_put(txn, load->state, "rows", 4, &rows, sizeof(rows), KILN_PUT_REPLACE);
}

int
main(void)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_ingest_options ingest = KILN_INGEST_OPTIONS_INIT;
    struct load load = {0};
    kiln_container users;
    kiln_slice position;
    uint64_t count;
    kiln_txn *txn;
    kiln_db *db;

    options.flags = KILN_CREATE;
    must(kiln_open("parallel_load.db", &options, &db) == KILN_OK, "open");
    must(kiln_txn_begin(db, KILN_WRITE, &txn) == KILN_OK, "begin");
    must(kiln_container_define(txn, "users", &users) == KILN_OK, "container");
    must(kiln_field_define(txn, "email", KILN_TEXT, &load.email) == KILN_OK, "field");
    must(kiln_coll_open(txn, "state", KILN_COLL_CREATE, &load.state) == KILN_OK, "collection");
    const kiln_status found = kiln_get(txn, load.state, "rows", 4, &position);

    must(found == KILN_OK || found == KILN_NOTFOUND, "position");
    if (found == KILN_OK)
        memcpy(&load.skipped, position.data, sizeof(load.skipped));
    must(kiln_txn_commit(txn) == KILN_OK, "commit");

    ingest.fill = fill;
    ingest.committing = committing;
    ingest.context = &load;
    must(kiln_ingest(db, users, &ingest) == KILN_OK, "load");

    must(kiln_txn_begin(db, KILN_READ, &txn) == KILN_OK, "begin");
    must(kiln_container_count(txn, users, &count) == KILN_OK && count == ROWS, "count");
    kiln_txn_abort(txn);
    printf("added %llu of %d users\n", (unsigned long long)(count - load.skipped), ROWS);
    must(kiln_close(db) == KILN_OK, "close");
    return 0;
}
