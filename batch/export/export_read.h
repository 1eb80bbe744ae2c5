/* SPDX-License-Identifier: Apache-2.0 */
/* batch/export/export_read.h -- reads an export (export_format.h) into a transaction. */
#ifndef EXPORT_READ_H
#define EXPORT_READ_H

#include <stdio.h>

#include "ftk/status.h"
#include "kiln.h"

struct export_reading {
    bool omits_request_ids; /* the database has its own (protocol/request_id.h) */
    /* Called after each pair, record and index.  An error ends the import.  May be NULL. */
    ftk_status (*advanced)(void *context, uint64_t done, uint64_t total);
    void *context;
};

/*
 * Add the contents of an export to a database.  After an error, the caller must abort the
 * transaction.  *count_out is the number of pairs and records.
 *
 * Returns the errors of export_frames.h, those of a change, and:
 *   FTK_OK      the whole export was read, and is intact
 *   FTK_EXISTS  the database has one of its collections or containers, or has a field or an index
 *               with the same name and another meaning
 */
ftk_status export_read(kiln_txn *txn, FILE *in, struct export_reading reading, uint64_t *count_out);

/* The least number of bytes that the import takes.  It stops at the first malformed part. */
uint64_t export_measure(FILE *in);

/* The keys of a page share their beginning, so only the rest of each is certain to take space. */
struct export_key_before {
    uint8_t bytes[KILN_KEY_MAX];
    size_t size;
};
/* The size of that rest.  The key has at most KILN_KEY_MAX bytes, and replaces the one before. */
size_t export_key_bytes_new(struct export_key_before *before, kiln_slice key);

#endif
