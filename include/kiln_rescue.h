/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_rescue.h -- a new database is made from another one: a compact copy, or what can be saved of
 * a damaged one.  A part of kiln.h, which is the header to include and has the conventions.
 *
 * Both calls make the new database in a directory that is made when it is missing and must have no
 * database (KILN_EXISTS).  It has an identity of its own, its log inside of it, and the collections
 * of the old one with their names and numbers; KILN_EXTERNAL_LOG and the applied index are taken
 * over.  It becomes a database as the last step: an error leaves none, and takes the files away
 * again; a crash leaves none, and the next creation there takes the place of the files.
 *
 * The space is looked at before anything is made.  Where less is free than the old one takes, its
 * pairs are counted first, which reads them once more: what cannot fit is refused (KILN_NOSPACE),
 * and `warn` is told of what may not.  The log that a rescue replays is not counted.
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
    /* May be NULL.  done, total: keys; not 0: cancel (KILN_CANCELED).  The last call has
     * done == total.  It may do all that the functions of kiln_check may. */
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
 * Write the newest commit into a new database in directory `path`: all collections, records and
 * indexes, each in the order of its keys, in full pages.  Others read and write meanwhile.  The
 * copy of a KILN_MEMORY database is one in the file system.  options may be NULL.
 * errors: KILN_EXISTS, KILN_INUSE, KILN_INVALID, KILN_CANCELED, KILN_NOSPACE, KILN_NOMEM, KILN_IO,
 * KILN_CORRUPT (the original is damaged: see kiln_rescue).
 */
KILN_API kiln_status kiln_copy(kiln_db *db, const char *path, const kiln_copy_options *options);

/* ---- rescue ---------------------------------------------------------------------------------- */

typedef enum kiln_loss_kind {
    KILN_LOSS_NONE = 0,        /* damage that has cost nothing */
    KILN_LOSS_KEYS = 1,        /* of the collection keys in [low, high) are missing */
    KILN_LOSS_VALUE = 2,       /* the key `low` is missing, for its large value is damaged */
    KILN_LOSS_COLLECTIONS = 3, /* collections numbered first to last may be missing or misnamed */
    KILN_LOSS_UNPLACED = 4,    /* the collection is a new one, for pairs whose own is not known, or
                                  of which it is not known whether they are the newest */
    KILN_LOSS_COMMITS = 5,     /* the log breaks at LSN `first`: one commit may be lost there, and
                                  `count` whole ones lie behind it, which are left out */
    KILN_LOSS_HEADER = 6,      /* the newest header is gone: the newest catalog that the file has
                                  was taken, and the log from the transaction behind its pages */
    KILN_LOSS_RECORDS = 7,     /* of the container records with ids first to last are missing */
    KILN_LOSS_DEFINITION = 8   /* a container or field has another name or type, an index is gone */
} kiln_loss_kind;

/* All of it is borrowed during the call.  Later versions add fields at the end. */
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
    /* May be NULL.  done, total: bytes read, about; not 0: cancel (KILN_CANCELED).  The last call
     * has done == total.  All functions may use other databases. */
    int (*progress)(void *context, uint64_t done, uint64_t total);
    void *context;
    void (*warn)(void *context, const char *text); /* it may not fit; may be NULL */
    const struct kiln_secret *secret; /* of an encrypted database; the new one has it too */
} kiln_rescue_options;
#define KILN_RESCUE_OPTIONS_INIT {.size = sizeof(kiln_rescue_options)}
static inline void kiln_rescue_options_init(kiln_rescue_options *options) { KILN_SIZED(options); }

typedef struct kiln_rescue_result {
    size_t size;
    uint64_t losses;       /* that were told, without those of KILN_LOSS_NONE; 0: all is there */
    uint64_t collections;  /* of the new database, with those of records and indexes */
    uint64_t keys;         /* brought out of data.kdb into their own collections, records too */
    uint64_t keys_found;   /* of these, so many lay under a lost page and were found by a scan */
    uint64_t keys_unplaced; /* in collections whose names begin with "lost+found." */
    uint64_t commits;      /* replayed from the log */
} kiln_rescue_result;
#define KILN_RESCUE_RESULT_INIT {.size = sizeof(kiln_rescue_result)}
static inline void kiln_rescue_result_init(kiln_rescue_result *result) { KILN_SIZED(result); }

/*
 * Bring all that can be read of the database in directory `path` into a new one in `new_path`, and
 * tell what is lost.  Nothing of the old one is changed; nobody may have it open for writing.
 * The new one has the state of the last commit in front of the first break of the log, without
 * what `loss` is told; its indexes are built anew, and it passes kiln_check.  A range that is told
 * may have keys that are there all the same: the log has put them, or a scan has found them.
 * Memory: the cache, a byte for each page of the file, and two keys for each lost inner page.
 * options and result_inout may be NULL.  Damage is no error: KILN_OK says that the new database is
 * there, and result_inout->losses whether it lacks something.
 * errors: KILN_NOTFOUND (there is no data.kdb), KILN_FOREIGN (nothing tells that it is kiln's, or
 * what seeds its checksums), KILN_VERSION, KILN_INUSE, KILN_EXISTS, KILN_INVALID, KILN_CANCELED,
 * KILN_NOMEM, KILN_BAD_SECRET; KILN_NOSPACE and KILN_IO of the new database.
 */
KILN_API kiln_status kiln_rescue(const char *path, const char *new_path,
                                 const kiln_rescue_options *options,
                                 kiln_rescue_result *result_inout);

#ifdef __cplusplus
}
#endif

#endif
