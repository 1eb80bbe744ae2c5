/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl_view.h -- segments that have left their log, or whose owner is lost, read as one log.
 * A view locks, makes and changes nothing in their directories; only a pruning removes.
 */
#ifndef RFL_RFL_VIEW_H
#define RFL_RFL_VIEW_H

#include "rfl/rfl.h"

struct rfl_view; /* opaque: rfl_view_open to rfl_view_close */

/* Segments are the files named *.rfl; their headers say whose they are and where they belong. */
struct rfl_view_options {
    struct ftk_disk *disk;
    const char *archive_dir;   /* full segments; NULL: none */
    const char *log_dir;       /* a log as its owner left it; NULL: none */
    struct ftk_cipher *cipher; /* as in rfl_options */
    uint8_t identity[16];      /* segments of other owners are passed over */
    uint64_t lsn_start;
    uint32_t salt_start; /* rfl_salt_at(lsn_start); 0: not known */
};

/* errors: FTK_NOTFOUND (a directory), FTK_FOREIGN (one has segments of others alone, or a file that
 * is no segment; salt_start is 0 and several histories have lsn_start), FTK_CORRUPT (a segment's
 * header), FTK_VERSION, FTK_IO, FTK_NOMEM. */
ftk_status rfl_view_open(const struct rfl_view_options *options, struct rfl_view **view_out);
void rfl_view_close(struct rfl_view *view); /* NULL is fine */

/*
 * An owner that was put back from a copy leaves several histories in its archive.  Those that pass
 * through the start are the view's branches (rfl/rfl_branch.h).  Branch 0 is the one of log_dir, or
 * else the one that was opened last.  It is selected at first.
 */
struct rfl_view_info {
    size_t branches;
    bool has_others;            /* the archive also has a history that does not pass the start */
    uint64_t restored_segments; /* of owners that were restored from this one */
};
struct rfl_view_info rfl_view_describe(const struct rfl_view *view);
void rfl_view_select(struct rfl_view *view, size_t branch);

/*
 * Show the owner's records from lsn_start on, each borrowed for the call, until there are no more
 * or `each` answers something else than FTK_OK, which is returned.
 * errors: FTK_CORRUPT (the log goes on, but behind a missing segment or damage), FTK_FOREIGN
 * (log_dir is of another history), FTK_IO, FTK_NOMEM.
 */
ftk_status rfl_view_follow(struct rfl_view *view,
                           ftk_status (*each)(void *context, const struct rfl_record *record),
                           void *context);

/* The view as a log for rfl_reader_open and rfl_lsn_end alone, which ends with a record that was
 * shown.  Borrowed. */
struct rfl_log *rfl_view_log(struct rfl_view *view, uint64_t lsn_end);

/* The name that a segment has in an archive: its owner's identity and its number.  If another
 * history's segment has that name, rfl_archive_name_extend adds a checksum of the contents.
 * errors: FTK_FOREIGN, FTK_CORRUPT, FTK_VERSION, FTK_IO. */
enum { RFL_ARCHIVE_NAME_BYTES = 32 + 2 * (1 + 16) + sizeof(".rfl") };
ftk_status rfl_archive_name(struct ftk_file *segment, char name_out[RFL_ARCHIVE_NAME_BYTES]);
void rfl_archive_name_extend(char name_inout[RFL_ARCHIVE_NAME_BYTES], uint64_t checksum);
bool rfl_archive_name_is_extended(const char *name);
/* Who copies a segment under that name and more letters sets this mark of the file meanwhile. */
enum { RFL_ARCHIVE_MARK = 1 };

struct rfl_prune_options {
    struct ftk_disk *disk;
    const char *dir;
    uint8_t identity[16];
    uint64_t lsn_start;
    uint32_t salt_start; /* rfl_salt_at(lsn_start); 0: not known */
    uint64_t start_ns;   /* wall clock when the log was at lsn_start, or later */
    bool dry_run;
    int (*removed)(void *context, const char *name); /* not 0: cancel; may be NULL */
    void *context;
};
struct rfl_pruned {
    uint64_t removed, kept; /* of the owner's segments */
};
/*
 * Remove from an archive the owner's segments that a view from lsn_start on passes over, the oldest
 * first.  His newest one stays: it shows a view that the archive is his, and one from further back
 * that there is a gap; and it is the one that a log may offer again (README.md, invariant 11).
 *
 * A history that began later from an older copy has such segments too, and later backups need them.
 * So every segment is read first.  One that the salts do not prove to precede the start stays if:
 *   - an open wrote to it after start_ns; or
 *   - its history was archived second (an extended name).  This holds whatever the clock did.
 *
 * errors: FTK_NOTFOUND, FTK_INVALID (the directory is a log's own), FTK_CANCELED,
 * FTK_READONLY, FTK_IO, FTK_NOMEM.  *pruned_out counts what was done before.
 */
ftk_status rfl_archive_prune(const struct rfl_prune_options *options,
                             struct rfl_pruned *pruned_out);

#endif
