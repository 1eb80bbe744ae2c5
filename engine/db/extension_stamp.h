/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/extension_stamp.h -- for an extension: has a range of keys changed? */
#ifndef ENGINE_EXTENSION_STAMP_H
#define ENGINE_EXTENSION_STAMP_H

#include "ftk/status.h"
#include "kiln.h"

/*
 * Mix the identity of the keys from bounds[0] to bounds[1] and their values into *stamp_inout.
 * Within a process, equal stamps of a range mean equal contents.  The stamp becomes 0, and stays
 * so, if the transaction's own changes may lie in the range.  It reads a few pages of each layer.
 *
 * With `sparse`, a range is expected to have few keys or none.  One without keys then leaves the
 * stamp as it is.  At least one call for a stamp must not be sparse.
 */
ftk_status extension_range_stamp(kiln_txn *txn, kiln_coll coll, const kiln_slice bounds[2],
                                 bool sparse, uint64_t *stamp_inout);

#endif
