/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/schema/index_failure.h -- gives a copy of a database a failed index build. */
#ifndef ENGINE_INDEX_FAILURE_H
#define ENGINE_INDEX_FAILURE_H

#include "kiln.h"

/*
 * If the records of `from` have made the build of this index fail, let the index with the same
 * number fail in `to`, for the same reason.  `to` then accepts those records.  Otherwise it does
 * nothing, also if `from` lacks the index.
 *
 * errors: KILN_NOTFOUND (`to` lacks the index), and those of a write.
 */
kiln_status index_failure_copy(kiln_txn *from, kiln_txn *to, kiln_index index);

#endif
