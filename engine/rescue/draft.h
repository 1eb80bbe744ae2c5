/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/rescue/draft.h -- a database that is being filled, and is none until it is finished.
 * Rules: engine/rescue/README.md, "Drafts".
 */
#ifndef ENGINE_DRAFT_H
#define ENGINE_DRAFT_H

#include "engine/db/txn.h"
#include "engine/open/open.h"

struct draft {
    kiln_db *db;
    kiln_txn *txn;  /* open from draft_begin on; another one behind each commit */
    uint64_t bytes; /* put by it */
};

/* What a draft takes over from the database that it is made of. */
struct draft_model {
    const kiln_db *db;          /* for its disk, and whether it has threads */
    const struct db_keys *keys; /* its data key and envelope; NULL: see `secret` */
    const kiln_secret *secret;  /* for a new data key; NULL: it is not encrypted */
    uint32_t page_bytes;
    bool external_log;
    uint64_t applied;
    uint32_t coll_next;
};

struct ftk_disk *draft_disk(const struct draft_model *model); /* where it is made */
/* Behind room_init, for the open would make a file "lock" in the directory of a database.
 * errors: those of kiln_open.  draft_release is due either way. */
ftk_status draft_begin(struct draft *draft, const char *path, const struct draft_model *model);
/* The first transaction, for a caller that has set draft->db itself. */
ftk_status draft_txn_begin(struct draft *draft);
ftk_status draft_put(struct draft *draft, kiln_coll coll, kiln_slice key, kiln_slice value);
/* A value that `source` reads in pieces.  FTK_CANCELED: it gave up, and the key is unchanged. */
ftk_status draft_put_read(struct draft *draft, kiln_coll coll, kiln_slice key, uint64_t size,
                          const struct value_source *source);
/* The transaction ends, and the next one begins. */
ftk_status draft_commit(struct draft *draft);
ftk_status draft_abort(struct draft *draft);
/* A commit if much has been put. */
ftk_status draft_commit_if_due(struct draft *draft);
/* It is a database, durable and closed. */
ftk_status draft_finish(struct draft *draft);
/* One that is not finished is removed.  The words of the last error stay. */
void draft_release(struct draft *draft);

#endif
