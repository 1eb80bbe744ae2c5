/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl_view.c -- see rfl/rfl_view.h.
 *
 * 1. The view has the segments of one branch (rfl/rfl_branch.h), which follow each other without a
 *    gap from lsn_start on.  Of one that both directories have it takes the archive's, whose bytes
 *    are final.
 * 2. A segment of the archive was full, so a chain that breaks inside one is damage.  In the log's
 *    own directory the end is told from damage as an open does it (README.md, invariant 2).
 * 3. A file whose header is damaged may be any segment.  It is an error only where the chain comes
 *    to the end of a segment and finds no next one.
 * 4. A segment is archived only when it has a successor, so an archive alone never has the end of a
 *    log, and the log's own directory always has.  Beside that, a file that has the name of a later
 *    segment and more letters (a copy that was interrupted, one that was compressed) shows that
 *    there was more, unless it is still being written.
 */
#include "rfl/rfl_view.h"

#include <inttypes.h>
#include <stdio.h>

#include "ftk/mem.h"
#include "rfl/rfl_branch.h"
#include "rfl/rfl_mapped.h"

struct rfl_view {
    struct rfl_log *log; /* its segments are the tree's */
    struct rfl__tree tree;
    struct ftk_dir *archive, *own;
    uint64_t lsn_start;
    bool own_diverges, own_is_short; /* the log's own directory does not pass the start */
    bool has_others;
    uint64_t restored_segments;
    uint64_t number_behind; /* of the first segment behind a gap; 0: there is no gap */
    uint64_t own_end;       /* the LSN up to which the log's own directory has segments */
    uint64_t lsn_watermark; /* of the log's own directory */
    uint64_t number_last;   /* of the newest segment, wherever it lies */
    uint64_t number_shown;  /* rule 4: of the newest that a name shows, */
    char name_shown[RFL_ARCHIVE_NAME_BYTES + 32]; /* and that name */
    struct ftk_error nameless; /* rule 3: of the last such file; FTK_OK: there is none */
};

struct listing {
    struct rfl_view *view;
    const struct ftk_dir *dir;
    uint64_t ours, others; /* segments in the directory */
};

enum { NUMBER_AT = 33, NUMBER_END = NUMBER_AT + RFL_NAME_DIGITS }; /* in an archived name */

static void
name_make(const uint8_t identity[16], uint64_t number, char name_out[RFL_ARCHIVE_NAME_BYTES])
{
    for (size_t i = 0; i < 16; i++)
        snprintf(name_out + 2 * i, 3, "%02x", identity[i]);
    snprintf(name_out + 32, RFL_ARCHIVE_NAME_BYTES - 32, "-%016" PRIx64 RFL_SEGMENT_SUFFIX, number);
}

/* If it begins with a name that an archive gives, the length of that; else 0. */
static size_t
name_parse(const char *name, uint64_t *number_out)
{
    static const char digits[] = "0123456789abcdef";
    char number[RFL_NAME_DIGITS + 1];
    size_t size = NUMBER_END;

    if (strspn(name, digits) != NUMBER_AT - 1 || name[NUMBER_AT - 1] != '-')
        return 0;
    snprintf(number, sizeof(number), "%.16s", name + NUMBER_AT);
    if (!rfl__name_parse(number, "", number_out))
        return 0;
    if (name[size] == '-' && strspn(name + size + 1, digits) == RFL_NAME_DIGITS)
        size += 1 + RFL_NAME_DIGITS;
    if (strncmp(name + size, RFL_SEGMENT_SUFFIX, strlen(RFL_SEGMENT_SUFFIX)) != 0)
        return 0;
    return size + strlen(RFL_SEGMENT_SUFFIX);
}

ftk_status
rfl_archive_name(struct ftk_file *segment, char name_out[RFL_ARCHIVE_NAME_BYTES])
{
    struct rfl__segment_header header;
    ftk_status rc = rfl__segment_header_read(segment, &header);

    if (rc == FTK_OK)
        name_make(header.identity, header.number, name_out);
    return rc;
}

void
rfl_archive_name_extend(char name_inout[RFL_ARCHIVE_NAME_BYTES], uint64_t checksum)
{
    snprintf(name_inout + NUMBER_END, RFL_ARCHIVE_NAME_BYTES - NUMBER_END,
             "-%016" PRIx64 RFL_SEGMENT_SUFFIX, checksum);
}

bool
rfl_archive_name_is_extended(const char *name)
{
    uint64_t number;

    return name_parse(name, &number) == RFL_ARCHIVE_NAME_BYTES - 1;
}

/* Rule 4. */
static void
shown_note(struct rfl_view *view, const char *name, uint64_t number)
{
    char ours[RFL_ARCHIVE_NAME_BYTES];

    name_make(view->log->identity, number, ours);
    if (number <= view->number_shown || strncmp(name, ours, NUMBER_END) != 0)
        return;
    view->number_shown = number;
    snprintf(view->name_shown, sizeof(view->name_shown), "%s", name);
}

/* A copy that has just ended has the name of the segment alone. */
static bool
has_arrived(const struct listing *listing, const char *name)
{
    char own[RFL_ARCHIVE_NAME_BYTES] = {0};
    struct ftk_identity named;
    uint64_t number;

    memcpy(own, name, name_parse(name, &number));
    return ftk_dir_identify(listing->dir, own, &named) == FTK_OK;
}

/* Who copies a segment marks the file before it has bytes, and until it has lost this name. */
static ftk_status
aside_look(struct listing *listing, const char *name)
{
    struct rfl__segment_header header;
    struct ftk_file *file = NULL;
    uint64_t number, size;
    bool shows = true; /* also if it cannot be opened */
    ftk_status rc;

    if (name_parse(name, &number) == 0)
        return FTK_OK;
    FTK_TRY(ftk_file_open_in(listing->dir, name, FTK_OPEN_READ_ONLY | FTK_OPEN_LOCKABLE, &file));
    FTK_TRY(ftk_file_size(file, &size));
    shows = size > 0 && !ftk_file_is_marked(file, RFL_ARCHIVE_MARK, RFL_ARCHIVE_MARK) &&
            (rfl__segment_header_read(file, &header) != FTK_OK ||
             rfl__header_lsn_end(&header) > listing->view->lsn_start);
out:
    if (shows && !has_arrived(listing, name))
        shown_note(listing->view, name, number);
    ftk_file_close(file);
    return rc == FTK_NOMEM ? rc : FTK_OK;
}

static ftk_status
name_look(void *context, const char *name)
{
    struct listing *listing = context;
    struct rfl_view *view = listing->view;
    struct rfl__segment_header header;
    struct ftk_file *file = NULL;
    uint64_t number;
    ftk_status rc;

    if (!rfl__is_segment_name(name))
        return aside_look(listing, name);
    rc = ftk_file_open_in(listing->dir, name, FTK_OPEN_READ_ONLY, &file);
    if (rc == FTK_NOTFOUND && name_parse(name, &number) > 0) { /* pruned, or a dangling link */
        shown_note(view, name, number);
        return FTK_OK;
    }
    if (rc != FTK_OK)
        return rc;
    rc = rfl__segment_header_read(file, &header);
    if (rc == FTK_CORRUPT || rc == FTK_FOREIGN) {
        ftk_error_copy(&listing->view->nameless, rc);
        listing->view->nameless.status = FTK_CORRUPT;
        rc = FTK_OK;
        goto out;
    }
    if (rc != FTK_OK)
        goto out;
    if (memcmp(header.identity, listing->view->log->identity, sizeof(header.identity)) != 0) {
        listing->others++;
        view->restored_segments +=
            memcmp(header.origin, view->log->identity, sizeof(header.origin)) == 0;
        goto out;
    }
    listing->ours++;
    if (header.number > view->number_last)
        view->number_last = header.number;
    if (listing->dir == view->own && rfl__header_lsn_end(&header) > view->own_end)
        view->own_end = rfl__header_lsn_end(&header);
    if (rfl__header_lsn_end(&header) > view->lsn_start)
        rc = rfl__tree_add(&view->tree, listing->dir, file, &header, listing->dir == view->archive);
out:
    ftk_file_close(file);
    return rc;
}

static ftk_status
dir_look(struct listing *listing, const char *path, struct ftk_dir **dir_out)
{
    const bool shared = listing->ours > 0; /* an archive of others may have nothing of ours yet */
    ftk_status rc;

    if (path == NULL)
        return FTK_OK;
    FTK_TRY(ftk_dir_open(listing->view->log->disk, path, dir_out));
    if (*dir_out == listing->view->own) { /* before the listing, because the log may be growing */
        FTK_TRY(
            rfl__watermark_peek(*dir_out, listing->view->log->seed, &listing->view->lsn_watermark));
        FTK_TRY(rfl__mapped_load(*dir_out, &listing->view->log->mapped.image));
    }
    listing->dir = *dir_out;
    listing->ours = listing->others = 0;
    FTK_TRY(ftk_dir_list(*dir_out, name_look, listing));
    if (listing->ours == 0 && listing->others > 0 && !shared)
        rc = FTK_FAIL(FTK_FOREIGN, "%s has log segments of other databases only", path);
out:
    return rc;
}

struct rfl_view_info
rfl_view_describe(const struct rfl_view *view)
{
    return (struct rfl_view_info){.branches = view->tree.tips.size / sizeof(struct rfl__node *),
                                  .has_others = view->has_others,
                                  .restored_segments = view->restored_segments};
}

/* Rule 1.  A segment that has no ancestor up to the branch's end may be its continuation,
 * unless it is archived and older than the tip: then it is left from an abandoned history.  One
 * that continues the tip's open is not older, whatever the clock says. */
void
rfl_view_select(struct rfl_view *view, size_t branch)
{
    struct rfl__node *const *tips = (const void *)view->tree.tips.bytes;
    const struct rfl__node *tip =
        branch < view->tree.tips.size / sizeof(struct rfl__node *) ? tips[branch] : NULL;
    const uint64_t lsn_end = tip != NULL ? tip->lsn_reached : view->lsn_start;
    struct rfl_log *log = view->log;
    size_t count;
    const struct rfl__node *nodes = rfl__tree_nodes(&view->tree, &count);

    log->oldest = NULL;
    log->last = tip != NULL ? tip->segment : NULL;
    for (const struct rfl__node *node = tip; node != NULL; node = node->parent) {
        node->segment->next = log->oldest;
        log->oldest = node->segment;
    }
    view->number_behind = 0;
    view->own_diverges = view->own_is_short = view->has_others = false;
    for (size_t i = count; i-- > 0;) {
        const struct rfl__node *node = &nodes[i];
        const bool older = tip != NULL && node->archived && node->salt_in != tip->salt_out &&
                           node->created_ns < (tip->archived ? tip->created_ns : tip->active_ns);

        if (node->reachable)
            continue;
        if (node->lsn_root > lsn_end && !older)
            view->number_behind = node->segment->number;
        else if (node->archived)
            view->has_others = true;
        if (!node->archived && node->lsn_root <= view->lsn_start)
            *(node->diverges ? &view->own_diverges : &view->own_is_short) = true;
    }
}

ftk_status
rfl_view_open(const struct rfl_view_options *options, struct rfl_view **view_out)
{
    struct rfl_options log = {.disk = options->disk, .cipher = options->cipher, .read_only = true};
    struct listing listing = {0};
    struct rfl_view *view = NULL;
    ftk_status rc;

    *view_out = NULL;
    FTK_ASSERT(options->archive_dir != NULL || options->log_dir != NULL);
    log.dir = options->archive_dir != NULL ? options->archive_dir : options->log_dir;
    memcpy(log.identity, options->identity, sizeof(log.identity));
    log.salt_start = options->salt_start;
    FTK_TRY(FTK_NEW(&view));
    FTK_TRY(rfl__log_new(&log, &view->log));
    view->lsn_start = options->lsn_start;
    view->tree.log = view->log;
    listing.view = view;
    rc = dir_look(&listing, options->log_dir, &view->own);
    if (rc == FTK_OK && options->log_dir != NULL && listing.ours == 0 &&
        view->nameless.status == FTK_OK) /* a log always has a segment */
        rc = FTK_FAIL(FTK_NOTFOUND,
                      "%s has no log segments: specify the directory that contains the *%s",
                      options->log_dir, RFL_SEGMENT_SUFFIX);
    if (rc == FTK_OK)
        rc = dir_look(&listing, options->archive_dir, &view->archive);
    if (rc != FTK_OK)
        goto out;
    FTK_TRY(rfl__tree_branches(&view->tree, options->lsn_start, options->salt_start));
    rfl_view_select(view, 0);
    *view_out = view;
    view = NULL;
out:
    rfl_view_close(view);
    return rc;
}

void
rfl_view_close(struct rfl_view *view)
{
    if (view == NULL)
        return;
    if (view->log != NULL)
        view->log->oldest = NULL;
    rfl__tree_release(&view->tree);
    rfl__log_free(view->log);
    ftk_dir_close(view->archive);
    ftk_dir_close(view->own);
    ftk_free(view);
}

static ftk_status
enter(struct rfl__scan *scan, struct rfl__segment *segment, uint64_t lsn)
{
    if (segment->bytes < rfl__offset(segment, segment->lsn_end))
        return FTK_FAIL(FTK_CORRUPT, "%s is truncated: it has only %" PRIu64 " bytes",
                        segment->path, segment->bytes);
    return rfl__scan_enter(scan, segment, lsn);
}

/* Rule 2: no record of the chain is where the scan is. */
static ftk_status
break_judge(const struct rfl_view *view, struct rfl__scan *scan)
{
    struct rfl__segment *broken = scan->segment;
    uint64_t lsn = scan->lsn;
    bool damaged =
        broken->dir == view->archive || view->number_behind != 0 || lsn < view->lsn_watermark;
    ftk_status rc = FTK_OK;

    for (struct rfl__segment *s = broken; s != NULL && !damaged; s = s->next) {
        if (s != broken)
            FTK_TRY(enter(scan, s, s->lsn_begin));
        FTK_TRY(rfl__scan_claims(scan, lsn, UINT64_MAX, &damaged));
    }
    if (damaged)
        rc = FTK_FAIL(FTK_CORRUPT, "%s: damaged log record at offset %" PRIu64, broken->path,
                      rfl__offset(broken, lsn));
out:
    return rc;
}

/* The last segment was read to its end, or there is none. */
static ftk_status
end_judge(const struct rfl_view *view, const struct rfl__scan *scan)
{
    const struct rfl__segment *last = view->log->last;

    if (view->nameless.status != FTK_OK) {
        ftk_error_set(&view->nameless);
        return view->nameless.status;
    }
    if (view->own_diverges)
        return FTK_FAIL(FTK_FOREIGN,
                        "the log in %.120s belongs to another history than the backup: the "
                        "database was restored from an older copy",
                        view->own->path);
    if (last == NULL && view->number_behind != 0)
        return FTK_FAIL(FTK_CORRUPT,
                        "the log has a gap: the segment with LSN %" PRIu64 " is missing, and "
                        "the next available segment is %016" PRIx64,
                        view->lsn_start, view->number_behind);
    if (view->own_is_short ||
        (last == NULL && view->own != NULL && view->own_end < view->lsn_start))
        return FTK_FAIL(FTK_CORRUPT,
                        "the log has a gap: %.120s ends before LSN %" PRIu64
                        ", so its newest segments are missing",
                        view->own->path, view->lsn_start);
    if (last != NULL && view->number_behind == 0 && view->own != NULL && last->dir == view->archive)
        return FTK_FAIL(FTK_CORRUPT,
                        "the log has a gap: segment %016" PRIx64 " is missing, or %.80s is an "
                        "older copy of the log: then restore from it or from the archive, not both",
                        last->number + 1, view->own->path);
    if (last != NULL && (view->number_behind != 0 || (view->own != NULL && scan->filled)))
        return FTK_FAIL(FTK_CORRUPT, "the log has a gap: segment %016" PRIx64 " is missing",
                        last->number + 1);
    if (last == NULL && view->number_shown > view->number_last) /* no header tells its number */
        return FTK_FAIL(FTK_CORRUPT,
                        "the log continues, but the segment with LSN %" PRIu64 " is missing: %s "
                        "is skipped because it is incomplete or has another format",
                        view->lsn_start, view->name_shown);
    if (view->number_shown > view->number_last)
        return FTK_FAIL(FTK_CORRUPT,
                        "the log continues, but segment %016" PRIx64 " is missing: %s is "
                        "skipped because it is incomplete or has another format",
                        view->number_last + 1, view->name_shown);
    return FTK_OK;
}

ftk_status
rfl_view_follow(struct rfl_view *view,
                ftk_status (*each)(void *context, const struct rfl_record *record), void *context)
{
    struct rfl__segment *segment = view->log->oldest;
    struct rfl__scan scan;
    ftk_status rc;

    FTK_TRY(rfl__scan_init(&scan, view->log));
    if (segment != NULL)
        FTK_TRY(enter(&scan, segment, view->lsn_start));
    while (segment != NULL) {
        struct rfl__record_header header;
        enum rfl__verdict verdict;
        const uint8_t *body;
        FTK_TRY(rfl__scan_next(&scan, &verdict, &header, &body));
        if (verdict == RFL__BAD) {
            rc = break_judge(view, &scan);
            goto out;
        }
        if (verdict == RFL__GOOD && header.kind != 0) {
            struct rfl_record record = rfl__scan_record(&scan, &header, body);
            FTK_TRY(each(context, &record));
        }
        if (verdict == RFL__MORE && (segment = segment->next) != NULL)
            FTK_TRY(enter(&scan, segment, segment->lsn_records));
    }
    rc = end_judge(view, &scan);
out:
    rfl__scan_release(&scan);
    return rc;
}

struct rfl_log *
rfl_view_log(struct rfl_view *view, uint64_t lsn_end)
{
    struct rfl_log *log = view->log;

    FTK_ASSERT(lsn_end > view->lsn_start && lsn_end <= log->last->lsn_end);
    log->lsn_end = lsn_end;
    log->lsn_written = lsn_end;
    log->lsn_durable = lsn_end;
    return log;
}
