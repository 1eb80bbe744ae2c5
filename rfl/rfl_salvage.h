/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl_salvage.h -- every whole record of a log that may be damaged, and where its chain breaks.
 *
 * Nothing is written, and nothing is trusted but a record's own checksum and LSN: a segment without
 * a header is placed by its first record, and what cannot be read counts as zeros.
 */
#ifndef RFL_RFL_SALVAGE_H
#define RFL_RFL_SALVAGE_H

#include "rfl/rfl.h"

struct rfl_salvage; /* opaque: rfl_salvage_open to rfl_salvage_close */

/* The newest break of the chain. */
struct rfl_break {
    uint64_t count; /* of breaks so far; the end of a log is one */
    uint64_t lsn;
    /* It is no plain end: a segment or a block is missing there, a record begins there that is not
     * whole, or a record behind it says that it was durable. */
    bool damaged;
};

#define RFL_SALVAGE_OLDEST UINT64_MAX /* as an LSN: from the first record that there is */

/* dir is borrowed until the close.  errors: FTK_NOMEM, FTK_IO (it cannot be listed). */
ftk_status rfl_salvage_open(struct ftk_dir *dir, const uint8_t identity[16], uint64_t lsn,
                            struct rfl_salvage **salvage_out);
/* Before the first record of an encrypted log is read.  The cipher is borrowed. */
void rfl_salvage_decrypt(struct rfl_salvage *salvage, struct ftk_cipher *cipher);
/* Before the first record: the salt at the start, which another history's mapped buffer lacks. */
void rfl_salvage_salt_set(struct rfl_salvage *salvage, uint32_t salt);
/* The owner's next record in the order of LSNs, also behind a break; borrowed until the next call.
 * errors: FTK_NOTFOUND (there are no more), FTK_NOMEM. */
ftk_status rfl_salvage_next(struct rfl_salvage *salvage, struct rfl_record *record_out);
const struct rfl_break *rfl_salvage_break(const struct rfl_salvage *salvage);
void rfl_salvage_close(struct rfl_salvage *salvage); /* NULL is fine */

/* Does the header of a segment say that this LSN lies in it?  errors: FTK_NOMEM. */
ftk_status rfl_salvage_has(struct ftk_dir *dir, const uint8_t identity[16], uint64_t lsn,
                           bool *has_out);
/* The identity in the header of any segment.  errors: FTK_NOTFOUND, FTK_NOMEM, FTK_IO. */
ftk_status rfl_salvage_identity(struct ftk_dir *dir, uint8_t identity_out[16]);

#endif
