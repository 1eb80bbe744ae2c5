/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/follow/follow.h -- the interface between continuous backup and the kinds of database.
 *
 * A source provides bases and log, and its restorer takes them back.  The common code treats both
 * as opaque bytes.  README.md defines the terms.
 */
#ifndef UTILS_FOLLOW_H
#define UTILS_FOLLOW_H

#include "ftk/buffer.h"
#include "utils/base/kiln_command.h"

enum follow_kind { FOLLOW_DIRECTORY = 1, FOLLOW_REPLICATED = 2, FOLLOW_PARTITIONED = 3 };

enum {
    FOLLOW_READ_BYTES = 8 << 20,      /* a source stops adding log at about this size, */
    FOLLOW_READ_BYTES_MAX = 64 << 20, /* and never exceeds this one */
};

/*
 * A place in a source's log.  `order` never decreases along the log, and `detail` is the source's.
 * The log that a base at position P needs begins in the last piece whose first `order` is below
 * P's, or in the piece that begins at exactly P.
 */
struct follow_position {
    uint64_t order, detail;
};

/* What a restore saw of its prefix.  All zero: the database was not restored from one. */
struct follow_origin {
    uint8_t holder[16];         /* the identity of the newest base */
    struct follow_position end; /* of the log */
};
/* As the `order` of that end: the restore has not read the log to its end.  Unless that was on
 * purpose, `detail` is the number of the newest base, and no later one may exist. */
#define FOLLOW_ANY_END UINT64_MAX

/* ---- backup ---------------------------------------------------------------------------------- */

struct follow_read {
    struct follow_position from; /* a base's position, or the `to` of an earlier read */
    struct ftk_buffer *bytes;    /* the source appends the log to it; nothing if there is none */
    struct follow_position to;   /* out; preset to `from` */
    bool more;                   /* out: the source stopped for the size limit */
};

/* How far the copy lags.  Times are of the wall clock. */
struct follow_status {
    bool has_own_base;               /* the newest base is of this database */
    bool positioned;                 /* false: the next base will set the position */
    struct follow_position position; /* the store has the log up to here */
    uint64_t current_ns; /* a restore has every commit before this time; 0: there is no base yet */
    uint64_t gaps;       /* since the follower started */
    const char *error;   /* of the last attempt; empty if it succeeded */
};

struct follow_base; /* the upload of one base */

/* Call it once, before the first write.  The base holds no commit later than `time_ns`.  It has
 * at most about `bytes`. */
ftk_status follow_base_begin(struct follow_base *base, struct follow_position position,
                             uint64_t time_ns, uint64_t bytes);
/* Before follow_base_begin: the database was restored, and this base has no later commit. */
void follow_base_mark_as_restored(struct follow_base *base);
ftk_status follow_base_write(struct follow_base *base, const void *bytes, size_t size);
/* Poll it during waits.  A write then returns FTK_CANCELED. */
bool follow_base_is_canceled(const struct follow_base *base);

/* A source embeds this as its first member.  The loop retries after every error except
 * FTK_FOREIGN (this is another database now), FTK_BAD_SECRET and FTK_UNSUPPORTED. */
struct follow_source {
    enum follow_kind kind;
    uint8_t identity[16];
    uint64_t place; /* at most one follower with this value runs at a time; 0: any number may */
    struct follow_origin origin;
    const struct follow_position *sent; /* the later position of its receipt; NULL: it keeps none */
    /* Write one base.  It runs on its own thread, concurrently with `read` and `report`. */
    ftk_status (*base)(struct follow_source *source, struct follow_base *base);
    /* Read the log up to its present end, without waiting.  Returns FTK_GAP if the log does not
     * continue at `from`.  NULL: the source has no log, and gets a base every --every. */
    ftk_status (*read)(struct follow_source *source, struct follow_read *read);
    /* Called before the first base, and then about once a second.  The source keeps its log from
     * the position on, and publishes the lag. */
    ftk_status (*report)(struct follow_source *source, const struct follow_status *status);
    /* Remember durably that the store's log is about to end at one of two positions; and was that
     * so for this position?  `is_own`: a follower in this place has sent it.  Both are NULL for a
     * source that keeps no receipt. */
    void (*will_send)(struct follow_source *source, const struct follow_position ends[2]);
    bool (*has_sent)(const struct follow_source *source, struct follow_position end, bool is_own);
    /* Does the base with this manifest have another secret than the database had at the last
     * read?  May be NULL. */
    bool (*secret_differs)(const struct follow_source *source, const uint8_t *manifest);
    void (*close)(struct follow_source *source);
};

/* The database is call->arguments[0].  These report their errors, and return an exit status. */
int follow_directory_open(const struct utils_call *call, struct follow_source **source_out);
/* Run `kiln backup` into the prefix call->arguments[1]: one base, or with --follow until a signal.
 * The source is moved. */
int follow_run(const struct utils_call *call, struct follow_source *source);

/* ---- restore --------------------------------------------------------------------------------- */

struct follow_fetch; /* the download of one base and its log */

/* The next bytes of the base.  They fill the buffer, except at the end. */
ftk_status follow_fetch_base(struct follow_fetch *fetch, void *bytes_out, size_t capacity,
                             size_t *size_out);
/*
 * The bytes of the next read of the source, verified and in order.  They are borrowed until the
 * next call, and empty at the end.  The first may begin before the base's position, and the last
 * may continue past the target.  errors: FTK_CORRUPT (a piece is missing or damaged), the store's.
 */
ftk_status follow_fetch_log(struct follow_fetch *fetch, struct ftk_span *bytes_out);

/* The common code has checked that the fetched log covers a target time. */
struct follow_restore {
    const struct utils_call *call;
    const char *destination; /* a directory or an address; NULL: only verify */
    bool dry_run;
    bool accepts_loss; /* give the nearest earlier state if the target cannot be reached */
    uint32_t target;   /* as in kiln_restore_options */
    uint64_t target_value;
    uint8_t identity[16];            /* of the base's database */
    struct follow_position position; /* of the base */
    struct ftk_dir *dir;             /* the destination, if it is a directory that is written */
    struct follow_origin origin;     /* for that directory; the restorer sets `end` */
    uint64_t newest_base;            /* its number */
    uint64_t base_ns;
    struct follow_fetch *fetch;
    kiln_restore_report report; /* out: at least txn_id, txn_ns, commits and log_bytes */
};

/* A restorer.  Errors are not reported.  The destination is a directory. */
ftk_status follow_directory_restore(struct follow_restore *restore);

/* ---- commands -------------------------------------------------------------------------------- */

/* Is this a backup, info, verify or restore whose backup is a prefix? */
bool follow_takes(const struct utils_call *call);
int follow_command(const struct utils_call *call);
int follow_unfollow(const struct utils_call *call); /* kiln backup unfollow */

int follow_info(const struct utils_call *call, const char *target, bool verifies);
int follow_restore_run(const struct utils_call *call, const char *target);
int follow_directory_unfollow(const struct utils_call *call);
/* Give the restore to the restorer of this kind and destination. */
ftk_status follow_restorer_run(enum follow_kind kind, struct follow_restore *restore);

/* For kiln stat: the lag of a directory's backup.  Owned; NULL if it has none. */
json_t *follow_directory_lag(const char *path);

#endif
