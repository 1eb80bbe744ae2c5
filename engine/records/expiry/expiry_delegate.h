/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/expiry/expiry_delegate.h -- expiry whose deletes the caller makes.
 *
 * Every write to a partition must obey its locks, splits and claims.  So its containers have
 * *delegated* expiry: the engine keeps the setting and the clock, and deletes nothing.
 */
#ifndef ENGINE_EXPIRY_DELEGATE_H
#define ENGINE_EXPIRY_DELEGATE_H

#include "ftk/status.h"
#include "kiln_expiry.h"

/* As kiln_container_expire, but delegated. */
ftk_status expiry_delegate(kiln_txn *txn, kiln_container container, kiln_field field,
                           uint64_t after_seconds);
/* The ids of up to `capacity` due records, ascending and distinct.  They are the oldest ones.  A
 * container without expiry or a ready index has none.  It only reads, and is best in a reader. */
ftk_status expiry_due_list(kiln_txn *txn, kiln_container container, uint64_t *ids_out,
                           size_t capacity, size_t *count_out);
/* Is this record due now?  False if it does not exist, or its container has no expiry.  A writer
 * calls it before it deletes a record that an earlier transaction has listed. */
ftk_status expiry_is_due(kiln_txn *txn, kiln_container container, uint64_t id, bool *due_out);
/* Give `to` the expiry clock of `from`, if that has one: a successor continues its source's. */
ftk_status expiry_clock_copy(kiln_txn *from, kiln_txn *to);
/* FTK_STATE if this stored text of SQL rules out expiry for the table.  It is a row of kiln.sql if
 * `is_declaration`, and otherwise of kiln.schema. */
ftk_status expiry_sql_row_check(bool is_declaration, kiln_slice key, kiln_slice value,
                                const char *table);

#endif
