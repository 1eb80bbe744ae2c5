/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_rescue.h -- copy a kiln database, or salvage a damaged one.
 * A part of kiln.h, which is the header to include.  kiln(3) has the conventions and common errors.
 *
 * kiln_copy and kiln_rescue both create a new database.  Its directory is created if necessary and
 * must not already hold a database.  The new database has its own identity, and keeps its log
 * inside its directory.  It inherits the collections' names and numbers, KILN_EXTERNAL_LOG, and the
 * applied index.
 *
 * The new database appears only in the last step.  After an error its files are deleted.  After a
 * crash they do not form a database, and the next creation in that directory replaces them.
 *
 * Both functions check free space before creating anything.  If less is free than the source
 * occupies, they first count the source's data, which takes an extra pass.  They return
 * KILN_NOSPACE if it cannot fit, and call the optional warn callback with a message if it might
 * not.  The log that a rescue replays is not counted.
 */
#ifndef KILN_RESCUE_H
#define KILN_RESCUE_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/* ---- copy ------------------------------------------------------------------------------------ */

enum { KILN_COPY_DECRYPTED = 1 }; /* kiln_copy_options.flags */

typedef struct kiln_copy_options {
    size_t size;
    uint32_t page_bytes; /* of the copy, as in kiln_options; 0: as the original's */
    /* Gets counts of keys, and returns nonzero to cancel.  The last call has done == total.  It may
     * do all that the callbacks of kiln_check may.  May be NULL. */
    int (*progress)(void *context, uint64_t done, uint64_t total);
    void *context;
    void (*warn)(void *context, const char *text); /* it may not fit; may be NULL */
    /* The copy is encrypted with this secret and a new data key.  With NULL, it is encrypted
     * exactly as the original is, unless `flags` has KILN_COPY_DECRYPTED. */
    const struct kiln_secret *secret;
    uint64_t flags;
} kiln_copy_options;
#define KILN_COPY_OPTIONS_INIT {.size = sizeof(kiln_copy_options)}
static inline void kiln_copy_options_init(kiln_copy_options *options) { KILN_SIZED(options); }

/*
 * Write the newest commit to a new, compact database.  All collections, records and indexes are
 * written in key order into full pages.  Other threads can read and write meanwhile.  Copying a
 * KILN_MEMORY database saves it to disk.  `path` is the directory of the copy, and options may be
 * NULL.
 *
 * Returns:
 *   KILN_EXISTS    path already holds a database.
 *   KILN_INUSE     Another process is using path.
 *   KILN_NOT_LEADER  The source is a replica, and no leader has confirmed that it has every commit.
 *   KILN_NOSPACE   The copy does not fit.
 *   KILN_CORRUPT   The source is damaged.  Use kiln_rescue.
 *   KILN_INVALID   An option is invalid.
 *   KILN_CANCELED  The callback returned nonzero.
 */
KILN_API kiln_status kiln_copy(kiln_db *db, const char *path, const kiln_copy_options *options);

/* ---- rescue ---------------------------------------------------------------------------------- */

typedef enum kiln_loss_kind {
    KILN_LOSS_NONE = 0,        /* the damage caused no loss */
    KILN_LOSS_KEYS = 1,        /* the collection lacks keys in [low, high) */
    KILN_LOSS_VALUE = 2,       /* the key `low` is missing, because its large value is damaged */
    KILN_LOSS_COLLECTIONS = 3, /* collections numbered first to last may be missing or misnamed */
    KILN_LOSS_UNPLACED = 4,    /* pairs whose collection is unknown, or which may be outdated, are
                                  in this new collection, whose name starts with "lost+found." */
    KILN_LOSS_COMMITS = 5,     /* the log breaks at LSN `first`.  One commit may be lost there, and
                                  the `count` intact commits after it are omitted */
    KILN_LOSS_HEADER = 6,      /* the newest header is lost.  The rescue used the file's newest
                                  catalog, and the log from the first transaction after its pages */
    KILN_LOSS_RECORDS = 7,     /* the container lacks the records with ids first to last */
    KILN_LOSS_DEFINITION = 8   /* a container or field has another name or type, an index is gone */
} kiln_loss_kind;

/* The callback borrows all of this until it returns.  Later releases add fields at the end. */
typedef struct kiln_loss {
    size_t size;
    kiln_loss_kind kind;
    kiln_coll coll;           /* 0: none is meant */
    const char *name;         /* of that collection; "": none, or not known */
    kiln_slice low, high;     /* NULL data: an open end */
    kiln_container container; /* 0: none is meant */
    uint64_t first, last;
    uint64_t count;           /* of KEYS, VALUE, RECORDS: so many are missing; 0: not known */
    const char *text;         /* what is damaged, and where */
} kiln_loss;

typedef struct kiln_rescue_options {
    size_t size;
    const char *rfl_dir; /* the log of the damaged database; NULL: where its header says */
    void (*loss)(void *context, const kiln_loss *loss); /* may be NULL */
    /* Gets approximate counts of bytes read, and returns nonzero to cancel.  The last call has done
     * == total.  May be NULL.  All callbacks may use other databases. */
    int (*progress)(void *context, uint64_t done, uint64_t total);
    void *context;
    void (*warn)(void *context, const char *text); /* it may not fit; may be NULL */
    const struct kiln_secret *secret; /* of an encrypted database; the new one has it too */
} kiln_rescue_options;
#define KILN_RESCUE_OPTIONS_INIT {.size = sizeof(kiln_rescue_options)}
static inline void kiln_rescue_options_init(kiln_rescue_options *options) { KILN_SIZED(options); }

typedef struct kiln_rescue_result {
    size_t size;
    uint64_t losses;       /* reported, not counting KILN_LOSS_NONE; 0: nothing is missing */
    uint64_t collections;  /* of the new database, with those of records and indexes */
    uint64_t keys;         /* keys and records copied from data.kdb to their own collections */
    uint64_t keys_found;   /* of these, so many lay under a lost page and were found by a scan */
    uint64_t keys_unplaced; /* in collections whose names begin with "lost+found." */
    uint64_t commits;      /* replayed from the log */
} kiln_rescue_result;
#define KILN_RESCUE_RESULT_INIT {.size = sizeof(kiln_rescue_result)}
static inline void kiln_rescue_result_init(kiln_rescue_result *result) { KILN_SIZED(result); }

/*
 * Copy everything readable from the damaged database in `path` into a new one in `new_path`, and
 * report what is lost.  The source is not modified, and must not be open for writing.  options and
 * result_inout may be NULL.
 *
 * The result has the state of the last commit before the first break in the log, minus the reported
 * losses.  Its indexes are rebuilt, and it passes kiln_check.  Damage is not an error: KILN_OK
 * means that the new database exists, and losses in the result shows whether it lacks anything.
 * Some keys of a reported range may still be present, recovered from the log or by a scan of the
 * file.
 *
 * In addition to the cache, the call needs one byte of memory per page of the file, and two keys
 * per lost inner page.
 *
 * Returns:
 *   KILN_NOTFOUND          There is no data.kdb.
 *   KILN_FOREIGN           Nothing identifies the file as kiln's, or the seed of its checksums
 *                          cannot be determined.
 *   KILN_VERSION           This library cannot read the format version.
 *   KILN_INUSE             The source is open for writing.
 *   KILN_EXISTS            new_path already holds a database.
 *   KILN_NOSPACE, KILN_IO  The new database could not be written.
 *   KILN_INVALID           An option is invalid.
 *   KILN_CANCELED          The progress callback returned nonzero.
 *   KILN_BAD_SECRET        The secret is wrong or missing.
 */
KILN_API kiln_status kiln_rescue(const char *path, const char *new_path,
                                 const kiln_rescue_options *options,
                                 kiln_rescue_result *result_inout);

#ifdef __cplusplus
}
#endif

#endif
