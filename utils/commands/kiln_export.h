/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/commands/kiln_export.h -- a whole database as one stream (export_format.h), and back.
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
/* kiln import, for an export on standard input. */
int utils_export_import(const struct utils_call *call);

#endif
