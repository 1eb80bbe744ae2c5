/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/check/records_check.h -- checks and repair of records and indexes. */
#ifndef ENGINE_RECORDS_CHECK_H
#define ENGINE_RECORDS_CHECK_H

#include "engine/records/store/records_state.h"

/*
 * records_sums.c: has each index what its records say, and are records and their texts well-formed?
 * *agree_out false: no, or it could not be found out.  shared, by index position: two entries of a
 * unique one have the same values, as far as the key tells.  errors: FTK_CANCELED.
 */
ftk_status records_sums_agree(struct records_txn *state, const struct extension_check_calls *calls,
                              bool *shared, bool *agree_out);

/* Every record against the dictionary, every index entry against its record and the other way
 * round. */
ftk_status records_check(kiln_txn *read_txn, const struct extension_check_calls *calls);
/* records_mend.c: behind a rescue. */
ftk_status records_mend(kiln_txn *txn, const struct extension_mend_calls *calls);
void records_loss_explain(kiln_loss *loss);
/* dict_mend.c: the dictionary in this collection can be loaded again, every collection of records
 * has its container, and every field of their records its row. */
ftk_status dict_mend(kiln_txn *txn, const struct extension_mend_calls *calls);
/* Records of all containers. */
ftk_status records_count(kiln_txn *read_txn, uint64_t *count_out);

#endif
