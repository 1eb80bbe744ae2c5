/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/columns/columns_scan.h -- computes lists of columns from the records. */
#ifndef ENGINE_COLUMNS_SCAN_H
#define ENGINE_COLUMNS_SCAN_H

#include "engine/records/schema/records_schema.h"

typedef kiln_status columns_poll(void *context, uint64_t done, uint64_t total);

/* Add the paths of the stored records to a list.  Damaged records are skipped.  An error of
 * `poll` ends the call. */
ftk_status columns_scan(struct records_txn *state, struct column_list *list, columns_poll *poll,
                        void *context);

/* db_extension.relist. */
ftk_status columns_relist(kiln_txn *txn, bool *differs_out, columns_poll *poll, void *context);

#endif
