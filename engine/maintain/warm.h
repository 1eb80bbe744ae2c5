/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/maintain/warm.h -- pages into a cache that has room: those that were there before the
 * database was opened, behind its first users, and all of them when a program asks.
 *
 * 1. The file data.kdb.warm says which were there.  It is a hint: pages are verified as always, and
 *    whatever is wrong with it, or keeps it from being written, is no error of anybody.
 * 2. It is written by a close, and by checkpoints now and then; not while what it said before is
 *    still being read: a short session does not make it forget what a long one needs.
 */
#ifndef ENGINE_WARM_H
#define ENGINE_WARM_H

#include "engine/txn/db_state.h"

#define WARM_FILE "data.kdb.warm"

/* ---- engine/maintain/warm.c ---- */

/* The open has succeeded: a thread begins to read what was in the cache; not in a simulation. */
void warm_begin(kiln_db *db);
/* It ends soon: after the reads that are under way. */
void warm_end(kiln_db *db);

struct warm_options {
    uint64_t pages; /* at most */
    bool before;    /* those first that were in the cache before */
    int (*progress)(void *context, uint64_t done, uint64_t total); /* may be NULL */
    void *context;
};
/* Read pages of the newest snapshot's trees while memory is free.  errors: FTK_CANCELED, FTK_NOMEM,
 * and those of the first page that could not be read: others may be missing, too. */
ftk_status warm_trees(kiln_db *db, const struct warm_options *options);

/* ---- engine/maintain/warm_file.c ---- */

struct warm_pages { /* what the file says, in ascending order */
    uint8_t *bytes;
    const uint8_t *at, *end;
    uint64_t next, left; /* of a run */
    uint64_t whole;      /* the last 64 pages that were given together */
    bool wide; /* the database fits the cache: what lies between them comes, too, in longer reads */
};
/* There is no such file, or none that is whole and this database's: there are no pages. */
void warm_file_read(kiln_db *db, struct warm_pages *pages);
/* Up to `most`, at least 64, of them that are live now; 0: there are no more. */
size_t warm_pages_next(kiln_db *db, struct warm_pages *pages, uint64_t *ids, size_t most);
void warm_pages_release(struct warm_pages *pages);
/* Write what is in the cache now, if that is worth it. */
void warm_file_write(kiln_db *db);
/* By a checkpoint that has succeeded: the same, now and then. */
void warm_file_write_soon(kiln_db *db);

#endif
