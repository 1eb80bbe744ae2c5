/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/index_digest.h -- for an index that is unique over several databases. */
#ifndef ENGINE_INDEX_DIGEST_H
#define ENGINE_INDEX_DIGEST_H

#include "ftk/buffer.h"
#include "kiln.h"

enum { INDEX_DIGEST_BYTES = 16 };

/*
 * Append a digest for each combination of values that a stored record has in an index of one
 * container.  Combinations that conflict in a unique index have the same digest.  One with a
 * missing part conflicts with none, and is left out.  Digests are stored, so they never change.
 *
 * errors: FTK_NOTFOUND (the index or the record), FTK_TOOBIG (combinations), FTK_NOMEM.
 */
ftk_status index_digests_add(kiln_txn *txn, kiln_index index, uint64_t id,
                             struct ftk_buffer *digests);
/* The digest of one value for each part of an index, whose parts have these collations.
 * errors: FTK_INVALID, FTK_UNSUPPORTED (a collation), FTK_NOMEM. */
ftk_status index_digest_of(const kiln_datum *values, const uint32_t *collations, uint32_t count,
                           uint8_t digest_out[INDEX_DIGEST_BYTES]);

#endif
