/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/spool.h -- the log records of a guest's transaction that is too large for the ring.
 *
 * The holder of the writer lock writes them to data.kdb.spool, and the owner reads them after the
 * commit.  So the owner never holds a transaction open while it waits for a guest.  The next holder
 * of the lock cannot begin before the owner is done with the file.
 *
 * On a full disk, the spool of a transaction that only deletes moves to memory.  The guest then
 * relays it through the ring to the owner's memory, before the commit (spool_relay.c).
 */
#ifndef ENGINE_SPOOL_H
#define ENGINE_SPOOL_H

#include "engine/share/ring.h"

/* What the commit has in the ring in place of its operations. */
struct spool_label {
    uint64_t seed; /* of the checksums */
    uint64_t bytes;
};

/* As much as the owner's own deletes may log on a full disk: one segment. */
#define SPOOL_MEMORY_MAX RFL_SEGMENT_BYTES_DEFAULT

struct spool {
    struct ftk_file *file; /* NULL: none */
    bool in_memory;        /* `memory` has its bytes instead */
    struct ftk_buffer memory;
    struct spool_label label;
    struct ftk_cipher *cipher; /* of a reader: the database's data key, or NULL */
    uint64_t offset;           /* of the next record to read */
};

/* The first call creates the file.  `db` gives the directory, and the permissions of data.kdb.
 * `grows`: the transaction adds data.  errors: FTK_NOSPACE, FTK_NOMEM, FTK_IO. */
ftk_status spool_add(struct spool *spool, const kiln_db *db, struct ftk_span ops, bool grows);
/* If `relayed` has the spool of this label, its memory moves to `spool`.
 * errors: FTK_CONFLICT (the file is gone), FTK_CORRUPT, FTK_NOMEM, FTK_IO. */
ftk_status spool_open(struct spool *spool, const kiln_db *db, struct ftk_span label,
                      struct spool *relayed);
/* Read the next record into `buffer`, while offset < label.bytes.  errors: as spool_open. */
ftk_status spool_next(struct spool *spool, struct ftk_buffer *buffer);
void spool_close(struct spool *spool);
void spool_remove(struct spool *spool, const kiln_db *db); /* and close it */

#endif
