/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/log_place.h -- where the log of a database is, how it is opened, whether it may be
 * missing.
 */
#ifndef ENGINE_LOG_PLACE_H
#define ENGINE_LOG_PLACE_H

#include "engine/txn/db_share.h"

/* On the file "lock": the first of the marks of rfl/rfl_lazy.h. */
#define LAZY_MARK_MIN (MEMORY_MARK_MIN + MEMORY_MARKS)
#define LOG_DIR "rfl" /* unless the header names another place */

/* A database of which nothing is there yet: its log's place has no other log.  Nothing is changed.
 * errors: FTK_FOREIGN, those of open. */
ftk_status log_place_is_free(kiln_db *db);

/*
 * A new database: make the log's directory if it is not the usual one, and remember it in the
 * header.  errors: FTK_TOOBIG (the path is too long to be remembered), those of mkdir and open.
 */
ftk_status log_place_make(kiln_db *db, struct header *header);

/*
 * An existing one: the place that the header has, which the option must not contradict, but with
 * KILN_LOG_MOVED, when the option counts from now on.  errors: FTK_INVALID.
 */
ftk_status log_place_find(kiln_db *db, const struct header *header);

/* The directory that is remembered, and the one where a new database has its log.  FTK_NOTFOUND: it
 * is not there. */
ftk_status log_place_identify(kiln_db *db, struct ftk_identity *identity_out);
ftk_status log_place_next(kiln_db *db, struct ftk_identity *identity_out);
/* The remembered one, opened. */
ftk_status log_place_open(kiln_db *db, struct ftk_dir **dir_out);

/*
 * The log of a database that is being removed, whose header says where it is; of a damaged one the
 * option does.  Outside of the database's directory it must be named by the option.
 * errors: those of rfl_remove, but for FTK_NOTFOUND.  FTK_FOREIGN: it stays.
 */
ftk_status log_remove(kiln_db *db, const struct header *header, struct rfl_removal *removal);

/* The log of a creation that was interrupted, which had it in another place than now: it goes, and
 * has no commit. */
ftk_status log_unmake(kiln_db *db, const struct header *left);

/* What every later header says. */
void log_place_put(const kiln_db *db, struct header *header);

/* The log of a database that is being made; closed again. */
ftk_status log_make(kiln_db *db);

/*
 * Open the log of a database whose header was adopted.  A log that is missing is FTK_CORRUPT, and
 * the words say what is lost and what can be done; with KILN_WITHOUT_LOG the database goes on with
 * a new one (read-only: with none), if it was closed cleanly or KILN_ACCEPT_LOSS is given.
 */
ftk_status log_open(kiln_db *db, const struct header *header);
/* For a closed, read-only database: log_open would succeed, and leave nothing to replay. */
bool log_is_empty(kiln_db *db);
/* Behind the last checkpoint of a close: the log keeps files in proportion to the pages in use.
 * errors: those of a write or sync. */
ftk_status log_shrink(kiln_db *db);

/* ---- engine/open/log_fence.c ---- */

/* The fencing tokens that the database remembers; 0: none. */
ftk_status log_fences_read(const kiln_db *db, uint64_t fences[2]);
/* Its log is open for writing, and nobody else's from now on.  making: the database is not there
 * yet, which the note of its creation goes on saying. */
ftk_status log_fence(kiln_db *db, bool making);

/* ---- engine/open/close_note.c ---- */

/* Bytes of the file "lock"; *there_out false: it has none there, or there is no such file.  Writes
 * go to its beginning, and are durable. */
ftk_status lock_read(const kiln_db *db, uint64_t at, void *memory, size_t size, bool *there_out);
ftk_status lock_write(kiln_db *db, const void *memory, size_t size);

/*
 * The close note, in the file "lock": this checkpoint has everything, the log held nothing more
 * when it was closed.  Written at the end of a close, struck out when the database is opened for
 * writing, before its log can grow.
 */
ftk_status close_note_put(kiln_db *db);
void close_note_write(kiln_db *db); /* the same; a failure is only a warning */
/* Is it whole, and of the newest header?  One that cannot be read may be there: no answer, for the
 * other one is that commits may be lost. */
ftk_status log_was_closed(kiln_db *db, bool *closed_out);
/* Are all copies of the newest header on the device?  The note or a dormant owner says so. */
ftk_status header_was_settled(kiln_db *db, bool *settled_out);
/* Before a header is written in an open: the note, if it is there, says the first alone. */
ftk_status close_note_weaken(kiln_db *db);
/* The same note, of checkpoint 0: a database is being made, and data.kdb.new is its own.  Who makes
 * it once more gives it the same identity, which its log may have while data.kdb.new has none. */
void creation_note_encode(const kiln_db *db, uint8_t note[CLOSE_NOTE_BYTES]);
ftk_status creation_note_write(kiln_db *db);
ftk_status creation_note_end(kiln_db *db); /* it is made; log_fence does the same */
ftk_status creation_note_read(kiln_db *db, uint8_t identity[16], bool *there_out);

#endif
