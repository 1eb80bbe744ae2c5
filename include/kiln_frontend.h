/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_frontend.h -- calls of libkiln for layers that run statements, such as SQL.
 * kiln.h has the conventions, and does not include this header.
 */
#ifndef KILN_FRONTEND_H
#define KILN_FRONTEND_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Check that a writer can continue the work of an earlier reader, whose kiln_txn_id is given: that
 * nothing was committed between them.  Tasks (kiln_schema.h), merges and compaction do not count.
 *
 * Returns KILN_CONFLICT if something was, and KILN_READONLY for a reader.
 */
KILN_API kiln_status kiln_txn_continues(kiln_txn *txn, uint64_t reader_id);

/*
 * A number that identifies the dictionary that the transaction sees.  Within one process, equal
 * stamps of one database mean equal dictionaries, also across rollbacks and aborts.  Equal
 * dictionaries may have different stamps.
 */
KILN_API kiln_status kiln_dictionary_stamp(kiln_txn *txn, uint64_t *stamp_out);

/* The format of the dictionary: 2 once the database has had a KILN_ANY field, a computed field or a
 * record with marks (kiln_json.h), and else 1. */
KILN_API kiln_status kiln_dictionary_format(kiln_txn *txn, uint32_t *format_out);

/*
 * Declare whether the records that the transaction writes from now on have the right values in
 * their computed fields (KILN_FIELD_COMPUTED).  A transaction begins with false.  While it is
 * false, adding, updating or patching a record of a container with such a field returns
 * KILN_CONSTRAINT.  Deleting is always allowed.
 */
KILN_API void kiln_txn_computes(kiln_txn *txn, bool computes);

/*
 * Check whether storing a record would violate a unique index.  Nothing is stored.  The check sees
 * the transaction's buffered changes and normally leaves them buffered, so it is much cheaper than
 * kiln_records_flush after each record.
 *
 * `id` is the record that this one would replace, whose entries are ignored.  With id 0 the record
 * is new, and the container's defaults count.  Indexes that are not ready are left to the commit.
 *
 * Returns:
 *   KILN_OK          there is no conflict
 *   KILN_EXISTS      another record has the values; the message names the index and the values.
 *                    *other_out is its id, or 0 if it is in another container
 *   KILN_CONSTRAINT  as for kiln_record_add
 *   KILN_READONLY    the transaction is a reader
 */
KILN_API kiln_status kiln_record_check_unique(kiln_txn *txn, kiln_container container, uint64_t id,
                                              const kiln_record *record, uint64_t *other_out);

/*
 * Declare that the caller will probably stop after this many rows of each later run; 0: after all.
 * The planner then prefers an index that gives the order to a sort.  Unlike a limit, it does not
 * change the result.
 */
KILN_API void kiln_query_expect(kiln_query *query, uint64_t rows);

#ifdef __cplusplus
}
#endif

#endif
