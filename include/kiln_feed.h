/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_feed.h -- the change feed: the committed changes of containers and collections, in order.
 * The conventions are those of kiln.h.  The guide is docs/reference/feed.md.
 *
 * A container or collection whose feed is on is a source.  A transaction that changes a source also
 * appends the changes to the database's feed, which is trimmed by age and size.  The database knows
 * nothing of its readers: each keeps its own position.
 */
#ifndef KILN_FEED_H
#define KILN_FEED_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/* ---- settings -------------------------------------------------------------------------------- */

enum { /* modes */
    KILN_FEED_OFF = 0,
    KILN_FEED_ON = 1,
    KILN_FEED_OLD = 2 /* on, and an update or delete also stores the value that it replaces */
};

/*
 * Turn a feed on or off, as a part of the transaction.  Setting the present mode changes nothing.
 * errors: KILN_NOTFOUND, KILN_INVALID (the mode), and those of kiln_put.
 */
KILN_API kiln_status kiln_coll_feed(kiln_txn *txn, kiln_coll coll, uint32_t mode);
KILN_API kiln_status kiln_container_feed(kiln_txn *txn, kiln_container container, uint32_t mode);
/* The oldest commits leave the feed when they are older than `seconds`, or when it exceeds `bytes`.
 * 0 keeps the present limit.  The defaults are a day and 1 GiB. */
KILN_API kiln_status kiln_feed_keep(kiln_txn *txn, uint64_t seconds, uint64_t bytes);

typedef struct kiln_feed_info {
    size_t size;
    uint32_t mode;                     /* of the source that was named */
    uint32_t sources;                  /* of the database */
    uint64_t keep_seconds, keep_bytes;
    uint64_t changes, bytes;           /* that the feed has now */
    uint64_t oldest_ns;                /* the time of its oldest commit, since 1970; 0: none */
} kiln_feed_info;
#define KILN_FEED_INFO_INIT {.size = sizeof(kiln_feed_info)}
static inline void kiln_feed_info_init(kiln_feed_info *info) { KILN_SIZED(info); }
/* Describe the database's feed.  At most one of `container` and `coll` is not 0. */
KILN_API kiln_status kiln_feed_describe(kiln_txn *txn, kiln_container container, kiln_coll coll,
                                        kiln_feed_info *info_inout);

/* ---- reading --------------------------------------------------------------------------------- */

typedef struct kiln_feed kiln_feed;

enum { /* kiln_feed_options.flags */
    /* Without a position, begin with the present contents instead of after the newest commit. */
    KILN_FEED_SNAPSHOT = 1,
    KILN_FEED_WITH_OLD = 2, /* return old values; every source must have KILN_FEED_OLD */
    KILN_FEED_JSON = 4      /* return records as JSON in `value` and `old_value` */
};

typedef struct kiln_feed_options {
    size_t size;
    uint32_t flags;
    uint32_t reserved;
    const char *const *containers; /* the names of the sources; at least one in all */
    size_t container_count;
    const char *const *collections;
    size_t collection_count;
    const char *position;          /* continue after it; NULL or empty: begin */
} kiln_feed_options;
#define KILN_FEED_OPTIONS_INIT {.size = sizeof(kiln_feed_options)}
static inline void kiln_feed_options_init(kiln_feed_options *options) { KILN_SIZED(options); }

typedef enum kiln_change_type {
    KILN_CHANGE_INSERT = 1, /* of a record */
    KILN_CHANGE_UPDATE = 2, /* of a record; the value is the whole record */
    KILN_CHANGE_DELETE = 3, /* of a record or a key */
    KILN_CHANGE_PUT = 4,    /* of a key, new or not */
    KILN_CHANGE_SCHEMA = 5, /* a field of the container was renamed or dropped */
    KILN_CHANGE_READY = 6   /* the snapshot is complete; it has no source */
} kiln_change_type;

enum { /* kiln_change.flags */
    KILN_CHANGE_LAST = 1,    /* it ends a commit, or a part of the snapshot */
    KILN_CHANGE_SNAPSHOT = 2 /* it is an item of the snapshot */
};

/* The library owns it.  It grows only at its end. */
typedef struct kiln_change {
    kiln_change_type type;
    uint32_t flags;
    const char *container, *collection;     /* the source's name; the other is NULL */
    uint64_t id;                            /* of a record */
    kiln_slice key;                         /* in a collection */
    kiln_slice value, old_value;            /* `data` is NULL if there is none */
    const kiln_record *record, *old_record; /* without KILN_FEED_JSON; NULL if there is none */
    uint64_t time_ns;                       /* of the commit, since 1970; 0 in the snapshot */
} kiln_change;

/*
 * Open a reader.  It holds no transaction between calls, and is for one thread at a time.  Close it
 * before the database.
 *
 * A snapshot comes in parts, in key order, mixed with the changes to what has been returned so far.
 * So a reader that applies everything has one state of the database at KILN_CHANGE_READY, and gets
 * each later change once.  A position inside a snapshot can be continued like any other.
 *
 * errors: KILN_NOTFOUND (a source), KILN_STATE (its feed is off, or has no old values),
 * KILN_INVALID (the position is malformed), KILN_GAP.
 */
KILN_API kiln_status kiln_feed_open(kiln_db *db, const kiln_feed_options *options,
                                    kiln_feed **feed_out);
/*
 * The next change, which is borrowed until the reader's next call.  timeout_ms is as for
 * kiln_commit_wait.
 *
 * errors: KILN_TIMEOUT (there is no change yet), KILN_CANCELED, those of kiln_feed_open, and
 * KILN_GAP: changes after the position were trimmed or not recorded, or the position belongs to
 * another database or to a history that a restore or a crash has undone.  Begin again with a
 * snapshot.
 */
KILN_API kiln_status kiln_feed_next(kiln_feed *feed, uint32_t timeout_ms,
                                    const kiln_change **change_out);
/* The position after the last change with KILN_CHANGE_LAST, as printable ASCII.  It also advances
 * past the commits of other sources.  It is borrowed until the reader's next call. */
KILN_API const char *kiln_feed_position(kiln_feed *feed);
KILN_API void kiln_feed_close(kiln_feed *feed); /* NULL is fine */

#ifdef __cplusplus
}
#endif

#endif
