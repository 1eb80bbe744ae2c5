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
    const char *archive_dir; /* full segments; NULL: none */
    const char *log_dir;     /* a log as its owner left it; NULL: none */
    uint8_t identity[16];    /* segments of other owners are passed over */
    uint64_t lsn_start;
};

/* errors: FTK_NOTFOUND (a directory), FTK_FOREIGN (one has segments of others alone, or a file that
 * is no segment), FTK_CORRUPT (a segment's header), FTK_VERSION, FTK_IO, FTK_NOMEM. */
ftk_status rfl_view_open(const struct rfl_view_options *options, struct rfl_view **view_out);
void rfl_view_close(struct rfl_view *view); /* NULL is fine */

/*
 * Show the owner's records from lsn_start on, each borrowed for the call, until there are no more
 * or `each` answers something else than FTK_OK, which is returned.
 * errors: FTK_CORRUPT (the log goes on, but behind a missing segment or damage), FTK_IO, FTK_NOMEM.
 */
ftk_status rfl_view_follow(struct rfl_view *view,
                           ftk_status (*each)(void *context, const struct rfl_record *record),
                           void *context);

/* The view as a log for rfl_reader_open and rfl_lsn_end alone, which ends with a record that was
 * shown.  Borrowed. */
struct rfl_log *rfl_view_log(struct rfl_view *view, uint64_t lsn_end);

/* The name that a segment has in an archive: its owner's identity and its number.
 * errors: FTK_FOREIGN, FTK_CORRUPT, FTK_VERSION, FTK_IO. */
enum { RFL_ARCHIVE_NAME_BYTES = 32 + 1 + 16 + sizeof(".rfl") };
ftk_status rfl_archive_name(struct ftk_file *segment, char name_out[RFL_ARCHIVE_NAME_BYTES]);
/* Who copies a segment under that name and more letters sets this mark of the file meanwhile. */
enum { RFL_ARCHIVE_MARK = 1 };

struct rfl_prune_options {
    struct ftk_disk *disk;
    const char *dir;
    uint8_t identity[16];
    uint64_t lsn_start;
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
 * errors: FTK_NOTFOUND, FTK_INVALID (the directory is a log's own), FTK_CANCELED, FTK_READONLY,
 * FTK_IO, FTK_NOMEM.  *pruned_out counts what was done before.
 */
ftk_status rfl_archive_prune(const struct rfl_prune_options *options,
                             struct rfl_pruned *pruned_out);

#endif
