/* SPDX-License-Identifier: Apache-2.0 */
/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/recovery/log_index.h -- where in the log the last committed change of each key is.
 *
 * It is made while an open looks for the end of the log, and serves gets until the replay is done
 * (engine/recovery/early.h).  It has 16 bytes for an operation and neither keys nor values: those
 * are read from the log, with the checksum of their record.
 */
#ifndef ENGINE_LOG_INDEX_H
#define ENGINE_LOG_INDEX_H

#include "engine/txn/db_state.h"

struct log_index;

/* For the log from lsn_start on.  errors: FTK_NOMEM. */
ftk_status log_index_open(uint64_t lsn_start, struct log_index **index_out);
void log_index_close(struct log_index *index); /* NULL is fine */
/* The next record of the log.  False: the index is of no use, for the log is too long for it, or
 * malformed, which the replay will say. */
bool log_index_add(struct log_index *index, const struct rfl_record *record);
/* There are no more records.  From here on it does not change, and any threads may look. */
void log_index_end(struct log_index *index, uint64_t *txns_out, uint64_t *ops_out);

enum log_verdict {
    LOG_UNCHANGED, /* it is as in the checkpoint */
    LOG_ABSENT,
    LOG_PRESENT,
};

/* The part of a value that is wanted, and where it is copied to. */
struct value_part {
    uint64_t offset;
    size_t bytes;
    uint8_t *memory;
};

struct log_lookup {
    kiln_coll coll;
    kiln_slice key;
    /* Is told the size of the value, and names a part within it; its error ends the lookup. */
    ftk_status (*choose)(void *context, uint64_t size, struct value_part *part_out);
    void *context;
};

/* LOG_PRESENT: the part is copied.  errors: those of rfl_reader_next; FTK_TOOBIG: the part begins
 * more than 4 MiB into the value, which would have to be read from its beginning each time; or
 * more than 16 ranges of the collection were deleted since the key was last changed; FTK_STATE:
 * that change is a splice, or the log turns compression on or off. */
ftk_status log_index_get(const struct log_index *index, struct rfl_log *log,
                         const struct log_lookup *lookup, enum log_verdict *verdict_out);
/* The last collection that was made with this name; 0: none.  errors: as above; FTK_STATE: the
 * log renames a collection. */
ftk_status log_index_named(const struct log_index *index, struct rfl_log *log, kiln_slice name,
                           kiln_coll *coll_out);
bool log_index_dropped(const struct log_index *index, kiln_coll coll);

#endif
