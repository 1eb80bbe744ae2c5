/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/records_loader.h -- what the loader needs beyond the public API. */
#ifndef ENGINE_RECORDS_LOADER_H
#define ENGINE_RECORDS_LOADER_H

#include "kiln.h"

/* A hash of the record's fields and values.  It is the same on every machine. */
uint64_t records_loader_hash(const kiln_record *record, uint64_t seed);
/* A slower hash that has the names of the fields in place of their numbers. */
kiln_status records_loader_hash_named(kiln_txn *txn, const kiln_record *record,
                                      uint64_t *hash_inout);

/* The type that a field had before it was widened, or else its type.  It is KILN_TEXT for a field
 * that was defined as KILN_ANY, and 0 after an error. */
kiln_type records_loader_base(kiln_txn *txn, kiln_field field);

#endif
