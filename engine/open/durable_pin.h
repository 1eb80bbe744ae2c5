/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/durable_pin.h -- a checkpoint is read from data.kdb while a writer, in this process
 * or another, goes on.
 *
 * The protocol is announce, then look, through the file (ftk_file_mark):
 *   reader  reads the header, marks the number of its snapshot, and reads the header again; when
 *           the snapshot is another one now it clears the mark and begins anew.
 *   writer  writes the next header, and then looks for a mark of the snapshot before; if there is
 *           one, that snapshot stays pinned (engine/space/README.md, rule 9).
 * So either the reader sees the new header or the writer sees the mark.  A writer that opens the
 * database looks at all marks before it gives out a page, and from then on a reader can only come
 * to the header that it has read or to later ones.  The kernel clears the marks of a process that
 * dies.
 *
 * A mark does not keep map pages: those of checkpoint C are written over by C + 2.  They are read
 * at once, and the header's hash tells whether they were C's.
 */
#ifndef ENGINE_DURABLE_PIN_H
#define ENGINE_DURABLE_PIN_H

#include "engine/txn/db_state.h"

struct durable_pin {
    struct ftk_file *file; /* data.kdb, read-only; direct where the file system can */
    struct header header;
    struct space *space; /* the header's map, for space_live_bits and space_stats */
};

/*
 * Pin the last checkpoint: until the release every page that its map has live stays in the file as
 * it is, headers and map pages aside.  Any thread, any kind of open.
 * errors: FTK_NOMEM, FTK_IO, FTK_CORRUPT, those of ftk_file_mark; FTK_NOTFOUND: data.kdb was
 * removed or replaced; FTK_TIMEOUT: checkpoints follow each other faster than a map is read.
 */
ftk_status durable_pin_take(kiln_db *db, struct durable_pin *pin_out);
void durable_pin_release(struct durable_pin *pin); /* one that is all zero is fine */

/* As header_read, beside a writer. */
ftk_status durable_header_read(struct ftk_file *file, struct header *header_out);
/* The reader's half: the last header, its snapshot marked in this open of the file, and its map.
 * The caller has marked `held` (UINT64_MAX: nothing); if that is the last, *space_out is NULL. */
ftk_status durable_mark_with_map(kiln_db *db, struct ftk_file *file, uint64_t held,
                                 struct header *header_out, struct space **space_out);

/* A guest sets this mark on data.kdb while it uses a ring; see also SHARE_MARK. */
#define ATTACHED_MARK ((uint64_t)INT64_MAX - 1)
/* For a read-only open, which would keep the guests from taking over.  errors: FTK_INUSE. */
ftk_status durable_guests_heed(kiln_db *db);

/* The writer's half at its open.  errors: FTK_NOMEM; FTK_INUSE: somebody reads a checkpoint whose
 * header a failed write has lost again. */
ftk_status durable_marks_heed(kiln_db *db);

#endif
