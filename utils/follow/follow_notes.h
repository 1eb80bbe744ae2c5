/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/follow/follow_notes.h -- the two small files with which a database proves its place in a
 * line of descent.  docs/internals/format.md defines them.  A damaged one counts as absent.
 */
#ifndef UTILS_FOLLOW_NOTES_H
#define UTILS_FOLLOW_NOTES_H

#include "ftk/disk.h"
#include "utils/follow/follow.h"
#include "utils/objects/objects.h"

/* In the directory of a restored database.  `parent` is the identity of the restored base. */
ftk_status follow_origin_write(struct ftk_dir *dir, const uint8_t parent[16],
                               const struct follow_origin *origin);
void follow_origin_read(const char *path, const uint8_t parent[16],
                        struct follow_origin *origin_out);
/* In the prefix, for a replicated database.  errors: the store's. */
ftk_status follow_origin_put(struct objects *store, const uint8_t heir[16],
                             const struct follow_origin *origin);
ftk_status follow_origin_get(struct objects *store, const uint8_t heir[16],
                             struct follow_origin *origin_out);

/* The receipt, in the log's directory: the end of the tip, and that of the piece after it.  The
 * write is durable.  A new file gets the owner and permissions of `model`. */
ftk_status follow_receipt_write(struct ftk_dir *log, struct ftk_file *model,
                                const uint8_t identity[16], const struct follow_position ends[2]);
bool follow_receipt_read(const struct ftk_dir *log, const uint8_t identity[16],
                         struct follow_position ends_out[2]);

#endif
