/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/commands/kiln_export.h -- a whole database as one stream (kiln_export_format.h), and back.
 *
 * progress may be NULL; it counts pairs, records and indexes.
 */
#ifndef UTILS_KILN_EXPORT_H
#define UTILS_KILN_EXPORT_H

#include <stdio.h>

#include "ftk/status.h"
#include "kiln.h"
#include "utils/base/kiln_progress.h"

#define UTILS_EXPORT_UNIT "pairs, records and indexes"

/* All that the transaction sees.  After an error the stream has no end mark.  db and threads are as
 * in kiln_spans.h. */
ftk_status utils_export_write(kiln_txn *txn, FILE *out, struct utils_progress *progress,
                              kiln_db *db, size_t threads);
/*
 * Add what the stream holds.  FTK_OK only when all of it was read and found whole; after an error
 * the caller aborts the transaction.  *count_out: pairs and records.
 * errors: FTK_EXISTS (a collection or container of the stream is there, or a field or an index with
 * another meaning), those of kiln_frames.h, and those of a change.
 */
ftk_status utils_export_read(kiln_txn *txn, FILE *in, struct utils_progress *progress,
                             uint64_t *count_out);
/* kiln import, for an export on standard input. */
int utils_export_import(const struct utils_call *call);

#endif
