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

/* A record's *body* is its stored form.  It is *plain* if `types`, a byte for each field number,
 * gives the type of every item.  False: this one is not. */
bool records_loader_body(const kiln_record *record, kiln_slice types, kiln_slice *body_out);
/* From a plain body.  Returns KILN_CORRUPT if it is malformed. */
kiln_status records_loader_decode(kiln_record *record, kiln_slice types, kiln_slice body);

#endif
