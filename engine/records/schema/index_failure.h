/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/schema/index_failure.h -- gives a copy of a database a failed index build. */
#ifndef ENGINE_INDEX_FAILURE_H
#define ENGINE_INDEX_FAILURE_H

#include "kiln.h"

/*
 * Let the build of an index fail, unless it has failed before.  Writers then ignore the index,
 * until kiln_index_resume builds it again.
 *
 * errors: KILN_NOTFOUND (no such index), and those of a write.
 */
kiln_status index_fail(kiln_txn *txn, kiln_index index, kiln_status failure, const char *reason);

#endif
