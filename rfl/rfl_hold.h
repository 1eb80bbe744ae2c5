/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl_hold.h -- the hold: another process asks the owner to keep the log from a position on.
 *
 * That process, the follower, writes the file rfl.hold in the log's directory.  The owner only
 * reads it.  README.md, invariant 19, says when the owner obeys.  The file:
 *
 *   OFFSET SIZE FIELD       MEANING
 *        0    8 checksum    XXH3-64 of bytes [8, 512), with the seed of the log's records
 *        8    8 version     1
 *       16    8 lsn         the follower needs the log from here on; 0: as much as the limit allows
 *       24    8 bytes_max   of released log that the owner keeps for it
 *       32    8 current_ns  wall clock: the copy has every commit before this time
 *       40    8 gaps        since the follower started
 *       48  208 target      text, padded with zeros
 *      256  256 error       likewise
 */
#ifndef RFL_RFL_HOLD_H
#define RFL_RFL_HOLD_H

#include "rfl/rfl.h"

#define RFL_HOLD_NAME "rfl.hold"
#define RFL_SENT_NAME "rfl.sent" /* the follower's own file; it is removed with the log */

enum { RFL_HOLD_MARK = 1 }; /* a running follower sets this mark of the file */

struct rfl_hold {
    uint64_t lsn, bytes_max;
    uint64_t current_ns, gaps; /* the owner ignores these and the texts */
    char target[208], error[256];
};

ftk_status rfl_hold_write(struct ftk_file *file, const uint8_t identity[16],
                          const struct rfl_hold *hold);
/* errors: FTK_NOTFOUND (there is none, or it is damaged or another log's), FTK_IO, FTK_NOMEM. */
ftk_status rfl_hold_read(const struct ftk_dir *dir, const uint8_t identity[16],
                         struct rfl_hold *hold_out, bool *running_out);

/* The owner reads the file again.  An open, a resume and a release do that too.  After an error the
 * previous hold stays.  The thread's last error is kept. */
void rfl_hold_refresh(struct rfl_log *log);
bool rfl_is_held(const struct rfl_log *log); /* the last refresh found a hold */
/* Give a running follower a few seconds to send the log before `lsn`.  False: it has not. */
bool rfl_hold_await(struct rfl_log *log, uint64_t lsn);

#endif
