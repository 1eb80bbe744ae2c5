/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/database/databases.h -- the replicated databases of one node.  Rules: README.md.
 *
 * The node gets their state machines through databases_table.  Any thread may get a handle and look
 * up commits.  With place.manual nothing here starts a thread or waits, so a simulator can run it.
 */
#ifndef REPLICATION_DATABASES_H
#define REPLICATION_DATABASES_H

#include "engine/changes/changes.h"
#include "ftk/log.h"
#include "replication/node/node_machine.h"

#define DATABASES_DIR_NAME_BYTES (PARTITION_NAME_BYTES + sizeof(".0123456789abcdef.new"))

struct databases; /* opaque: databases_open to databases_close */

struct databases_options {
    const char *dir; /* holds one directory for each database; created with the first; copied */
    struct changes_place place;
    kiln_options database; /* of each; flags that concern creation and the log are ignored */
    struct ftk_aio *aio;   /* the I/O queue of all; borrowed.  NULL: each opens its own */
    uint32_t doubt_ms;
    const struct ftk_log *log; /* may be NULL */
    void *context;
    void (*wake)(void *context); /* from any thread: the node needs a turn */
    bool (*pump)(void *context); /* changes_options.pump */
    /* On the node's loop, after each change of leadership.  May be NULL. */
    void (*lead)(void *context, const char *name, const struct node_leadership *leadership);
};

ftk_status databases_open(const struct databases_options *options,
                          struct databases **databases_out);
struct node_databases databases_table(struct databases *databases);
/* The node has no more turns: writers are refused, and nothing waits for it any more. */
void databases_stop(struct databases *databases, const char *reason);
/* After node_close; NULL is fine.  Without `checkpoint` it leaves the files as a crash would.
 * errors: those of changes_close; with FTK_STATE the memory is not freed. */
ftk_status databases_close(struct databases *databases, bool checkpoint);

/* A handle of the database with this id, to be released with kiln_close.
 * errors: FTK_WOULDBLOCK (this node has no replica of it yet). */
ftk_status databases_acquire(struct databases *databases, uint32_t id, kiln_db **db_out);
size_t databases_handles(struct databases *databases);                  /* that are not released */
const kiln_secret *databases_secret(const struct databases *databases); /* the node's, or NULL */

/* Write the first contents of a database that this node is about to create with `seeded`: a copy of
 * `source`, or if that is NULL a restore.  Only name and nonce of the entry are used. */
ftk_status databases_seed(struct databases *databases, const struct catalog_database *entry,
                          kiln_db *source, const kiln_restore_options *restore);
/* The same from a backup stream.  The caller ends and closes the import. */
ftk_status databases_seed_open(struct databases *databases, const struct catalog_database *entry,
                               struct changes_import **import_out);
/* Open a complete seed on the native disk read-only.  Close it with kiln_close. */
ftk_status databases_seed_read(struct databases *databases, const struct catalog_database *entry,
                               kiln_db **db_out);
/* Remove the seed, unless it has become a database.  If the catalog gets the database later, the
 * node drops it. */
void databases_unseed(struct databases *databases, const struct catalog_database *entry);

/* ---- a stopped node ---- */

void databases_dir_name(const struct catalog_database *entry,
                        char name_out[DATABASES_DIR_NAME_BYTES]);
/* The position in the directory `path` of a database.  It writes nothing.  *index_out is 0 if the
 * replica has no state. */
ftk_status databases_position_read(const char *path, uint32_t id, uint64_t *index_out,
                                   struct changes_cursor *cursor_out);

/* ---- handles ---- */

/* The id of the database, and the `context` of its node.  errors: FTK_INVALID (not replicated). */
ftk_status database_identify(const kiln_db *db, uint32_t *id_out, void **context_out);
/*
 * Wait until this replica knows whether the commit with this term and sequence took effect.  With
 * term 0, wait for the sequence alone.  Returns:
 *   FTK_OK        it did, and readers of this replica see it
 *   FTK_NOTFOUND  it did not, and never will
 *   FTK_TIMEOUT   not known yet
 *   FTK_IN_DOUBT  it is older than the last DATABASE_TERMS_MAX terms that had commits
 */
#define DATABASE_TERMS_MAX 256
ftk_status database_outcome(kiln_db *db, uint64_t term, uint64_t sequence, uint32_t timeout_ms);

#endif
