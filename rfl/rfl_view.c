/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl_view.c -- see rfl/rfl_view.h.
 *
 * 1. The view has the segments that follow each other without a gap from lsn_start on.  Of one that
 *    both directories have it takes the archive's, whose bytes are final.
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
#include <stdlib.h>

#include "ftk/buffer.h"
#include "ftk/bytes.h"
#include "ftk/mem.h"
#include "rfl/rfl_internal.h"

struct rfl_view {
    struct rfl_log *log;
    struct ftk_dir *archive, *own;
    uint64_t lsn_start;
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
    struct ftk_buffer found; /* of struct found */
    uint64_t ours, others;   /* segments in the directory */
};

struct found {
    struct rfl__segment *segment;
    bool archived;
};

static ftk_status
header_of(struct ftk_file *file, struct rfl__segment_header *header_out)
{
    uint8_t bytes[RFL_SEGMENT_HEADER_USED];
    uint64_t size;
    ftk_status rc;

    FTK_TRY(ftk_file_size(file, &size));
    if (size > sizeof(bytes))
        size = sizeof(bytes);
    if (size > 0)
        FTK_TRY(ftk_file_read(file, bytes, (size_t)size, 0));
    rc = rfl__segment_decode(bytes, (size_t)size, NULL, file->path, header_out);
out:
    return rc;
}

static uint64_t
end_of(const struct rfl__segment_header *header)
{
    return header->lsn_begin + header->segment_bytes - RFL_BLOCK;
}

static bool
is_segment_name(const char *name)
{
    const size_t size = strlen(name), suffix_size = strlen(RFL_SEGMENT_SUFFIX);

    return size > suffix_size && strcmp(name + size - suffix_size, RFL_SEGMENT_SUFFIX) == 0;
}

static void
name_make(const uint8_t identity[16], uint64_t number, char name_out[RFL_ARCHIVE_NAME_BYTES])
{
    for (size_t i = 0; i < 16; i++)
        snprintf(name_out + 2 * i, 3, "%02x", identity[i]);
    snprintf(name_out + 32, RFL_ARCHIVE_NAME_BYTES - 32, "-%016" PRIx64 RFL_SEGMENT_SUFFIX, number);
}

/* Does it begin with a name that rfl_archive_name gives? */
static bool
name_parse(const char *name, uint64_t *number_out)
{
    char number[RFL_ARCHIVE_NAME_BYTES - 33];

    if (strspn(name, "0123456789abcdef") != 32 || name[32] != '-')
        return false;
    snprintf(number, sizeof(number), "%s", name + 33);
    return rfl__name_parse(number, RFL_SEGMENT_SUFFIX, number_out);
}

ftk_status
rfl_archive_name(struct ftk_file *segment, char name_out[RFL_ARCHIVE_NAME_BYTES])
{
    struct rfl__segment_header header;
    ftk_status rc = header_of(segment, &header);

    if (rc == FTK_OK)
        name_make(header.identity, header.number, name_out);
    return rc;
}

static ftk_status
segment_note(struct listing *listing, struct ftk_file *file,
             const struct rfl__segment_header *header)
{
    struct found found = {.archived = listing->dir == listing->view->archive};
    struct rfl__segment *segment = NULL;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&segment));
    segment->dir = listing->dir;
    segment->number = header->number;
    segment->lsn_begin = header->lsn_begin;
    segment->lsn_records = header->lsn_records;
    segment->lsn_end = end_of(header);
    FTK_TRY(ftk_file_size(file, &segment->bytes));
    FTK_TRY(ftk_strdup(file->path, &segment->path));
    found.segment = segment;
    ftk_buffer_add(&listing->found, &found, sizeof(found));
    FTK_TRY(ftk_buffer_status(&listing->found));
    segment = NULL;
out:
    rfl__segment_free(segment);
    return rc;
}

/* Rule 4. */
static void
shown_note(struct rfl_view *view, const char *name, uint64_t number)
{
    char ours[RFL_ARCHIVE_NAME_BYTES];

    name_make(view->log->identity, number, ours);
    if (number <= view->number_shown || strncmp(name, ours, strlen(ours)) != 0)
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

    memcpy(own, name, sizeof(own) - 1);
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

    if (!name_parse(name, &number))
        return FTK_OK;
    FTK_TRY(ftk_file_open_in(listing->dir, name, FTK_OPEN_READ_ONLY | FTK_OPEN_LOCKABLE, &file));
    FTK_TRY(ftk_file_size(file, &size));
    shows = size > 0 && !ftk_file_is_marked(file, RFL_ARCHIVE_MARK, RFL_ARCHIVE_MARK) &&
            (header_of(file, &header) != FTK_OK || end_of(&header) > listing->view->lsn_start);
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

    if (!is_segment_name(name))
        return aside_look(listing, name);
    rc = ftk_file_open_in(listing->dir, name, FTK_OPEN_READ_ONLY, &file);
    if (rc == FTK_NOTFOUND && name_parse(name, &number)) { /* just pruned, or a link to nothing */
        shown_note(view, name, number);
        return FTK_OK;
    }
    if (rc != FTK_OK)
        return rc;
    rc = header_of(file, &header);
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
        goto out;
    }
    listing->ours++;
    if (header.number > view->number_last)
        view->number_last = header.number;
    if (listing->dir == view->own && end_of(&header) > view->own_end)
        view->own_end = end_of(&header);
    if (end_of(&header) > view->lsn_start)
        rc = segment_note(listing, file, &header);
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
    if (*dir_out == listing->view->own) /* before the listing, because the log may be growing */
        FTK_TRY(
            rfl__watermark_peek(*dir_out, listing->view->log->seed, &listing->view->lsn_watermark));
    listing->dir = *dir_out;
    listing->ours = listing->others = 0;
    FTK_TRY(ftk_dir_list(*dir_out, name_look, listing));
    if (listing->ours == 0 && listing->others > 0 && !shared)
        rc = FTK_FAIL(FTK_FOREIGN, "%s has log segments of other databases only", path);
out:
    return rc;
}

static int
found_compare(const void *left, const void *right)
{
    const struct found *a = left, *b = right;

    if (a->segment->lsn_begin != b->segment->lsn_begin)
        return a->segment->lsn_begin < b->segment->lsn_begin ? -1 : 1;
    return (int)b->archived - (int)a->archived;
}

/* Rule 1.  Each segment is moved into the log or freed. */
static void
segments_join(struct rfl_view *view, struct found *found, size_t count)
{
    struct rfl_log *log = view->log;

    if (count > 0)
        qsort(found, count, sizeof(*found), found_compare);
    for (size_t i = 0; i < count; i++) {
        struct rfl__segment *segment = found[i].segment;
        bool again = log->last != NULL && segment->lsn_begin == log->last->lsn_begin;
        bool follows = log->last != NULL ? segment->lsn_records == log->last->lsn_end
                                         : segment->lsn_records <= view->lsn_start;
        if (!again && !follows && view->number_behind == 0)
            view->number_behind = segment->number;
        if (again || view->number_behind != 0) {
            rfl__segment_free(segment);
            continue;
        }
        *(log->last != NULL ? &log->last->next : &log->oldest) = segment;
        log->last = segment;
    }
}

ftk_status
rfl_view_open(const struct rfl_view_options *options, struct rfl_view **view_out)
{
    struct rfl_options log = {.disk = options->disk, .read_only = true};
    struct listing listing = {0};
    struct rfl_view *view = NULL;
    ftk_status rc;

    *view_out = NULL;
    FTK_ASSERT(options->archive_dir != NULL || options->log_dir != NULL);
    log.dir = options->archive_dir != NULL ? options->archive_dir : options->log_dir;
    memcpy(log.identity, options->identity, sizeof(log.identity));
    FTK_TRY(FTK_NEW(&view));
    FTK_TRY(rfl__log_new(&log, &view->log));
    view->lsn_start = options->lsn_start;
    listing.view = view;
    rc = dir_look(&listing, options->log_dir, &view->own);
    if (rc == FTK_OK && options->log_dir != NULL && listing.ours == 0 &&
        view->nameless.status == FTK_OK) /* a log always has a segment */
        rc = FTK_FAIL(FTK_NOTFOUND, "%s has no segment of a log: name the directory with the *%s",
                      options->log_dir, RFL_SEGMENT_SUFFIX);
    if (rc == FTK_OK)
        rc = dir_look(&listing, options->archive_dir, &view->archive);
    segments_join(view, (struct found *)(void *)listing.found.bytes,
                  listing.found.size / sizeof(struct found));
    if (rc != FTK_OK)
        goto out;
    *view_out = view;
    view = NULL;
out:
    ftk_buffer_release(&listing.found);
    rfl_view_close(view);
    return rc;
}

void
rfl_view_close(struct rfl_view *view)
{
    if (view == NULL)
        return;
    rfl__log_free(view->log);
    ftk_dir_close(view->archive);
    ftk_dir_close(view->own);
    ftk_free(view);
}

static ftk_status
enter(struct rfl__scan *scan, struct rfl__segment *segment, uint64_t lsn)
{
    if (segment->bytes < rfl__offset(segment, segment->lsn_end))
        return FTK_FAIL(FTK_CORRUPT, "%s is cut: it has %" PRIu64 " bytes", segment->path,
                        segment->bytes);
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
    if (last == NULL && view->number_behind != 0)
        return FTK_FAIL(FTK_CORRUPT,
                        "the log has a gap: the segment with LSN %" PRIu64
                        " is missing, and the next one that is there has number %016" PRIx64,
                        view->lsn_start, view->number_behind);
    if (last == NULL && view->own != NULL && view->own_end < view->lsn_start)
        return FTK_FAIL(FTK_CORRUPT,
                        "the log has a gap: %.120s ends before LSN %" PRIu64
                        ", so its newest segments are missing",
                        view->own->path, view->lsn_start);
    if (last != NULL && (view->number_behind != 0 ||
                         (view->own != NULL && (last->dir == view->archive || scan->filled))))
        return FTK_FAIL(FTK_CORRUPT, "the log has a gap: segment %016" PRIx64 " is missing",
                        last->number + 1);
    if (last == NULL && view->number_shown > view->number_last) /* no header tells its number */
        return FTK_FAIL(FTK_CORRUPT,
                        "the log goes on, but the segment with LSN %" PRIu64
                        " is missing: %s is not read, since it is not whole or has another form",
                        view->lsn_start, view->name_shown);
    if (view->number_shown > view->number_last)
        return FTK_FAIL(FTK_CORRUPT,
                        "the log goes on, but segment %016" PRIx64
                        " is missing: %s is not read, since it is not whole or has another form",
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

/* ---- pruning --------------------------------------------------------------------------------- */

struct pruning {
    const struct rfl_prune_options *options;
    struct ftk_dir *dir;
    struct ftk_buffer owned; /* of struct owned */
    uint64_t end_max;
};

struct owned {
    char *name;
    uint64_t lsn_end;
};

/* What cannot be told to be the owner's is not. */
static ftk_status
owned_note(void *context, const char *name)
{
    struct pruning *pruning = context;
    struct rfl__segment_header header;
    struct ftk_file *file = NULL;
    struct owned owned = {0};
    ftk_status rc;

    if (strcmp(name, RFL_LOCK_NAME) == 0)
        return FTK_FAIL(FTK_INVALID, "%.200s is the directory of a log, and no archive",
                        pruning->dir->path);
    if (!is_segment_name(name))
        return FTK_OK;
    FTK_TRY(ftk_file_open_in(pruning->dir, name, FTK_OPEN_READ_ONLY, &file));
    FTK_TRY(header_of(file, &header));
    if (memcmp(header.identity, pruning->options->identity, sizeof(header.identity)) != 0)
        goto out;
    owned.lsn_end = end_of(&header);
    if (owned.lsn_end > pruning->end_max)
        pruning->end_max = owned.lsn_end;
    FTK_TRY(ftk_strdup(name, &owned.name));
    ftk_buffer_add(&pruning->owned, &owned, sizeof(owned));
    FTK_TRY(ftk_buffer_status(&pruning->owned));
    owned.name = NULL;
out:
    ftk_free(owned.name);
    ftk_file_close(file);
    if (rc == FTK_NOTFOUND || rc == FTK_CORRUPT || rc == FTK_FOREIGN || rc == FTK_VERSION)
        return FTK_OK;
    return rc;
}

static int
owned_compare(const void *left, const void *right)
{
    return ftk_u64_order(&((const struct owned *)left)->lsn_end,
                         &((const struct owned *)right)->lsn_end);
}

static ftk_status
owned_remove(const struct pruning *pruning, const struct owned *owned, size_t count,
             struct rfl_pruned *pruned)
{
    const struct rfl_prune_options *options = pruning->options;

    for (size_t i = 0; i < count; i++) {
        if (owned[i].lsn_end > options->lsn_start || owned[i].lsn_end == pruning->end_max)
            break;
        ftk_status rc = options->dry_run ? FTK_OK : ftk_dir_remove(pruning->dir, owned[i].name);
        if (rc != FTK_OK && rc != FTK_NOTFOUND) /* else somebody prunes beside us */
            return rc;
        pruned->kept--;
        pruned->removed++;
        if (options->removed != NULL && options->removed(options->context, owned[i].name) != 0)
            return FTK_FAIL(FTK_CANCELED, "the pruning was canceled");
    }
    return pruned->removed > 0 && !options->dry_run ? ftk_dir_sync(pruning->dir) : FTK_OK;
}

ftk_status
rfl_archive_prune(const struct rfl_prune_options *options, struct rfl_pruned *pruned_out)
{
    struct pruning pruning = {.options = options};
    struct owned *owned;
    size_t count;
    ftk_status rc = ftk_dir_open(options->disk, options->dir, &pruning.dir);

    *pruned_out = (struct rfl_pruned){0};
    if (rc == FTK_OK)
        rc = ftk_dir_list(pruning.dir, owned_note, &pruning);
    owned = (struct owned *)(void *)pruning.owned.bytes;
    count = pruning.owned.size / sizeof(*owned);
    if (rc == FTK_OK && count > 0) {
        pruned_out->kept = count;
        qsort(owned, count, sizeof(*owned), owned_compare);
        rc = owned_remove(&pruning, owned, count, pruned_out);
    }
    for (size_t i = 0; i < count; i++)
        ftk_free(owned[i].name);
    ftk_buffer_release(&pruning.owned);
    ftk_dir_close(pruning.dir);
    return rc;
}
