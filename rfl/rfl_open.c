/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl_open.c -- open a log, find its end, close it.
 *
 * The end P is the first LSN from lsn_start on where no record of the chain is (rfl_scan.c).  What
 * lies behind P decides what P is (README.md, invariant 2):
 *
 *   a record that says "durable > P"     damage: FTK_CORRUPT, nothing is cut
 *   none, but the watermark is above P   damage: FTK_CORRUPT, unless the owner accepts the loss
 *   none                                 the end: a crash has cut what was not durable yet
 *
 * Where no record stands at lsn_start itself, the chain must at least lead there from the beginning
 * of the segment; if it does not, the log is short.
 *
 * What can be read need not be on the device (README.md, invariant 10): behind the last LSN that a
 * record of the chain says was durable, an open for writing writes the log anew before anyone reads
 * it.
 */
#include <inttypes.h>
#include <string.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "ftk/shared_map.h"
#include "rfl/rfl_hold.h"
#include "rfl/rfl_mapped.h"
#include "rfl/rfl_peek.h"

/* After a record that says "closed" and blank bytes, no more than this is searched for claims. */
#define CLAIMS_BYTES_CLOSED (256u << 10)
#define REWRITE_BYTES (1u << 20)

/* ---- find the end ---- */

struct end {
    struct rfl__segment *tail; /* holds lsn */
    uint64_t lsn;
    uint32_t salt;      /* of the last record; 0: there is none */
    bool is_short;      /* the log ends before lsn_start */
    uint64_t lsn_sure;  /* all below was durable once: lsn_start, or what a record behind it says */
    uint64_t lsn_owned; /* end of the owner's last record past lsn_start; 0: there is none */
    bool expects_close; /* in: see rfl_peek_is_empty */
    struct ftk_buffer *mapped_lsns; /* in: as in rfl__scan */
};

static ftk_status
damaged(const struct rfl__segment *segment, uint64_t lsn)
{
    return FTK_FAIL(FTK_CORRUPT,
                    "%s: damaged log record at offset %" PRIu64 " (LSN %" PRIu64 "): later "
                    "records show that it was durable",
                    segment->path, rfl__offset(segment, lsn), lsn);
}

/*
 * A filler is written when the next segment is there, under a name that is durable: nothing but the
 * loss of that file leaves a chain that ends with one.
 */
static ftk_status
missing_check(const struct rfl__scan *scan)
{
    const struct rfl__segment *segment = scan->segment;

    if (!scan->filled || scan->lsn != segment->lsn_end || segment->next != NULL)
        return FTK_OK;
    return FTK_FAIL(FTK_CORRUPT,
                    "%s: log segment %016" PRIx64 RFL_SEGMENT_SUFFIX
                    " is missing: the previous segment says that the log continues there",
                    scan->log->dir, segment->number + 1);
}

/* What the records of a chain say together. */
struct chain {
    uint64_t records;
    uint64_t lsn_durable; /* the highest that one of them calls durable */
    uint64_t lsn_owned;   /* end of the last one that is the owner's; 0: none is */
};

/* Follow the chain to its end, or until lsn_stop.  shown: NULL, or whose `seen` is called. */
static ftk_status
chain_follow(struct rfl__scan *scan, uint64_t lsn_stop, const struct rfl_options *shown,
             struct chain *chain_out)
{
    *chain_out = (struct chain){0};
    while (scan->lsn < lsn_stop) {
        struct rfl__record_header header;
        enum rfl__verdict verdict;
        const uint8_t *body;
        ftk_status rc = rfl__scan_next(scan, &verdict, &header, &body);

        if (rc != FTK_OK)
            return rc;
        if (verdict == RFL__BAD || (verdict == RFL__MORE && scan->segment->next == NULL))
            break;
        if (verdict == RFL__GOOD) {
            chain_out->records++;
            if (header.kind != 0)
                chain_out->lsn_owned = scan->lsn;
            if (header.lsn_durable > chain_out->lsn_durable)
                chain_out->lsn_durable = header.lsn_durable;
            if (header.kind != 0 && shown != NULL && shown->seen != NULL) {
                struct rfl_record record = rfl__scan_record(scan, &header, body);
                shown->seen(shown->seen_context, &record);
            }
            continue;
        }
        rc = rfl__scan_enter(scan, scan->segment->next, scan->segment->next->lsn_records);
        if (rc != FTK_OK)
            return rc;
    }
    return FTK_OK;
}

/* Nothing stands at lsn_start: does the chain lead there?  Gives the salt it arrives with. */
static ftk_status
reach_check(struct rfl_log *log, struct rfl__segment *segment, uint64_t lsn_start, struct end *end)
{
    struct rfl__segment *from = segment;
    struct rfl__scan scan;
    struct chain chain;
    ftk_status rc;

    if (lsn_start == segment->lsn_records) /* the chain comes from the segment before, if any */
        for (from = log->oldest; from != segment && from->next != segment; from = from->next)
            continue;
    if (from->lsn_records == lsn_start)
        return FTK_OK;
    rc = rfl__scan_init(&scan, log);
    if (rc != FTK_OK)
        return rc;
    scan.mapped_lsns = end->mapped_lsns;
    FTK_TRY(rfl__scan_enter(&scan, from, from->lsn_records));
    FTK_TRY(chain_follow(&scan, lsn_start, NULL, &chain));
    end->salt = scan.salt_known ? scan.salt : 0;
    if (scan.lsn > lsn_start)
        rc = FTK_FAIL(FTK_CORRUPT, "%s: no record begins at LSN %" PRIu64, scan.segment->path,
                      lsn_start);
    else if (scan.lsn < lsn_start &&
             !(lsn_start == scan.segment->lsn_end && lsn_start - scan.lsn < RFL_RECORD_HEADER)) {
        end->is_short = true;
        end->lsn = scan.lsn;
    }
out:
    rfl__scan_release(&scan);
    return rc;
}

/* The chain ends at scan->lsn: say whether anything behind claims that more was durable. */
static ftk_status
claims_check(struct rfl__scan *scan, bool trusts_close)
{
    struct rfl__segment *tail = scan->segment;
    uint64_t lsn = scan->lsn;
    bool closed = scan->closed;
    bool found = false;
    ftk_status rc;

    if (closed) {
        rc = rfl__scan_blank(scan, &closed);
        if (rc != FTK_OK || (closed && trusts_close))
            return rc;
    }
    rc = rfl__scan_claims(scan, lsn, closed ? CLAIMS_BYTES_CLOSED : UINT64_MAX, &found);
    for (struct rfl__segment *s = tail->next; rc == FTK_OK && !found && !closed && s != NULL;
         s = s->next) {
        rc = rfl__scan_enter(scan, s, s->lsn_begin);
        if (rc == FTK_OK)
            rc = rfl__scan_claims(scan, lsn, UINT64_MAX, &found);
    }
    if (rc == FTK_OK && found)
        rc = damaged(tail, lsn);
    return rc;
}

static ftk_status
end_find(struct rfl_log *log, const struct rfl_options *options, uint64_t lsn_start,
         struct end *end)
{
    struct rfl__segment *segment = log->oldest;
    struct rfl__scan scan;
    struct chain chain;
    ftk_status rc;

    end->lsn_sure = lsn_start;
    if (lsn_start < segment->lsn_records)
        return FTK_FAIL(FTK_CORRUPT,
                        "%s: the log begins at LSN %" PRIu64 ", but is needed from LSN %" PRIu64,
                        log->dir, segment->lsn_records, lsn_start);
    while (segment->next != NULL && lsn_start >= segment->lsn_end)
        segment = segment->next;
    if (lsn_start > segment->lsn_end) {
        end->lsn = segment->lsn_end;
        end->is_short = true;
        return FTK_OK;
    }
    rc = rfl__scan_init(&scan, log);
    if (rc != FTK_OK)
        return rc;
    scan.salt_ends = &log->salt_ends;
    scan.mapped_lsns = end->mapped_lsns;
    if (end->expects_close)
        scan.read_bytes = RFL_BLOCK;
    FTK_TRY(rfl__scan_enter(&scan, segment, lsn_start));
    FTK_TRY(chain_follow(&scan, UINT64_MAX, options, &chain));
    end->tail = scan.segment;
    end->lsn = scan.lsn;
    end->salt = scan.salt;
    end->lsn_owned = chain.lsn_owned;
    if (chain.lsn_durable > lsn_start)
        end->lsn_sure = chain.lsn_durable;
    FTK_ASSERT(end->lsn_sure <= end->lsn); /* a record speaks of what is before it */
    if (chain.records == 0) {
        end->salt = 0;
        FTK_TRY(reach_check(log, segment, lsn_start, end));
        if (end->is_short)
            goto out;
    }
    FTK_TRY(missing_check(&scan));
    if (options->lsn_end_known == 0 || scan.lsn != options->lsn_end_known)
        rc = claims_check(&scan, end->expects_close);
out:
    rfl__scan_release(&scan);
    return rc;
}

/* ---- open for writing ---- */

/*
 * Numbers are names, in archives too, and are not given twice.  A log that has been here and is
 * missing now ended below lsn_start; each of its segments covered at least as many LSNs as are
 * counted here, so all their numbers are lower.
 */
static uint64_t
number_first(uint64_t lsn_start)
{
    return 1 + lsn_start / (RFL_SEGMENT_BYTES_SHORT - RFL_BLOCK);
}

/* Is there a segment of this number?  Who cannot tell says yes.  Takes no descriptor, of which
 * there may be none left; the words of what failed stay. */
static bool
number_is_taken(const struct rfl_log *log, uint64_t number)
{
    struct ftk_error why = *ftk_error_last();
    struct ftk_identity there;
    char *name = NULL;
    ftk_status rc = rfl__name_path("", number, RFL_SEGMENT_SUFFIX, &name);

    if (rc == FTK_OK)
        rc = ftk_dir_identify(log->home, name, &there);
    ftk_free(name);
    ftk_error_set(&why);
    return rc != FTK_NOTFOUND;
}

static ftk_status
log_create(struct rfl_log *log, const struct rfl_options *options, uint64_t lsn_start,
           struct end *end)
{
    uint64_t number = number_first(lsn_start);
    ftk_status rc = FTK_OK;

    if (log->fence != 0) /* of a log that was here before */
        rc = rfl_fence_set(log, 0);
    if (rc == FTK_OK)
        rc = rfl__watermark_lower(log, lsn_start);
    if (rc == FTK_OK)
        rc = rfl__segment_create_first(log, number, lsn_start);
    if (options->begun != NULL)
        *options->begun = rc == FTK_OK || number_is_taken(log, number);
    if (rc == FTK_OK)
        rc = rfl_names_sync(log); /* of the directory itself */
    end->tail = log->oldest;
    end->lsn = lsn_start;
    end->lsn_sure = lsn_start;
    end->salt = 0;
    return rc;
}

/* The log is short and the owner allows it: newest first, so that a crash leaves a shorter log. */
static ftk_status
log_begin_anew(struct rfl_log *log, uint64_t lsn_start, struct end *end)
{
    uint64_t number = log->last->number + 1;
    ftk_status rc;

    ftk_log(log->messages, FTK_LOG_WARNING,
            "%s: the log ends at LSN %" PRIu64 " and restarts at LSN %" PRIu64, log->dir, end->lsn,
            lsn_start);
    rc = rfl__watermark_lower(log, lsn_start);
    if (rc == FTK_OK)
        rc = rfl__segments_cut(log, log->oldest);
    if (rc == FTK_OK)
        rc = rfl__file_remove(log, log->oldest->path, &log->oldest->identity);
    if (rc == FTK_OK)
        rc = ftk_dir_sync(log->home);
    if (rc != FTK_OK)
        return rc;
    rfl__segment_free(log->oldest);
    log->oldest = NULL;
    log->last = NULL;
    rc = rfl__segment_create_first(log, number, lsn_start);
    end->tail = log->oldest;
    end->lsn = lsn_start;
    end->lsn_sure = lsn_start;
    end->salt = 0;
    end->is_short = false;
    ftk_buffer_clear(end->mapped_lsns);
    return rc;
}

/* Archiving begins: segments that may have holes go for good (README.md, invariant 14). */
static ftk_status
covered_remove(struct rfl_log *log, uint64_t lsn_start)
{
    ftk_status rc;

    while (log->oldest->lsn_end < lsn_start) {
        struct rfl__segment *gone = log->oldest;

        FTK_TRY(rfl__file_remove(log, gone->path, &gone->identity));
        log->oldest = gone->next;
        rfl__segment_free(gone);
    }
    rc = ftk_dir_sync(log->home);
out:
    return rc;
}

/* Segments behind the tail: those that are prepared and blank stay, the others become spares. */
static ftk_status
behind_tail(struct rfl_log *log, struct rfl__segment *tail)
{
    struct rfl__scan scan;
    bool blank = true;
    ftk_status rc;

    if (tail->next == NULL)
        return FTK_OK;
    rc = rfl__scan_init(&scan, log);
    if (rc != FTK_OK)
        return rc;
    while (tail->next != NULL) {
        struct rfl__segment *next = tail->next;

        FTK_TRY(rfl__scan_enter(&scan, next, next->lsn_begin));
        FTK_TRY(rfl__scan_blank(&scan, &blank));
        if (!blank)
            break;
        FTK_TRY(rfl__file_open(log, next->path, 0, &next->identity, &next->file));
        FTK_TRY(ftk_file_allocate(next->file, 0, next->bytes));
        tail = next;
    }
    rc = rfl__segments_cut(log, tail);
out:
    rfl__scan_release(&scan);
    return rc;
}

/* Write [lsn_begin, lsn_end) of the segment over itself, in whole blocks. */
static ftk_status
range_rewrite(struct ftk_file *file, const struct rfl__segment *segment, uint64_t lsn_begin,
              uint64_t lsn_end)
{
    uint64_t at = RFL_ALIGN_DOWN(lsn_begin, RFL_BLOCK);
    void *memory = NULL;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(lsn_end % RFL_BLOCK == 0 && lsn_end <= segment->lsn_end);
    if (at >= lsn_end)
        return FTK_OK;
    FTK_TRY(ftk_alloc_aligned(RFL_BLOCK, REWRITE_BYTES, &memory));
    while (at < lsn_end) {
        size_t size = lsn_end - at < REWRITE_BYTES ? (size_t)(lsn_end - at) : REWRITE_BYTES;

        FTK_TRY(ftk_file_read(file, memory, size, rfl__offset(segment, at)));
        FTK_TRY(ftk_file_write(file, memory, size, rfl__offset(segment, at)));
        at += size;
    }
out:
    ftk_free(memory);
    return rc;
}

/* Everything behind lsn_sure, but for the tail block, which the first flush writes anew. */
static ftk_status
unsure_rewrite(struct rfl_log *log, const struct end *end)
{
    ftk_status rc = FTK_OK;

    for (struct rfl__segment *s = log->oldest; s != end->tail && rc == FTK_OK; s = s->next) {
        uint64_t begin = end->lsn_sure > s->lsn_begin ? end->lsn_sure : s->lsn_begin;
        struct ftk_file *file = NULL;

        if (s->lsn_end <= end->lsn_sure)
            continue;
        rc = rfl__file_open(log, s->path, 0, &s->identity, &file);
        if (rc == FTK_OK)
            rc = range_rewrite(file, s, begin, s->lsn_end);
        if (rc == FTK_OK)
            rc = ftk_file_sync(file);
        ftk_file_close(file);
    }
    if (rc == FTK_OK)
        rc = range_rewrite(end->tail->file, end->tail,
                           end->lsn_sure > end->tail->lsn_begin ? end->lsn_sure
                                                                : end->tail->lsn_begin,
                           RFL_ALIGN_DOWN(end->lsn, RFL_BLOCK));
    return rc;
}

/*
 * What was rewritten is on the device; is it what was found?  Between the two readings the
 * operating system may have dropped pages that were never written, and read older ones.
 */
static ftk_status
rewritten_check(struct rfl_log *log, const struct end *end)
{
    struct rfl__segment *segment = log->oldest;
    struct rfl__scan scan;
    struct chain chain;
    ftk_status rc = rfl__scan_init(&scan, log);

    if (rc != FTK_OK)
        return rc;
    while (segment->next != NULL && end->lsn_sure >= segment->lsn_end)
        segment = segment->next;
    FTK_TRY(rfl__scan_enter(&scan, segment, end->lsn_sure));
    FTK_TRY(chain_follow(&scan, end->lsn, NULL, &chain));
    if (scan.lsn != end->lsn || scan.salt != end->salt)
        rc = FTK_FAIL(FTK_IO,
                      "%s: the log was read to LSN %" PRIu64 " but now ends at %" PRIu64 ": "
                      "unsynced writes of a failed process were lost; open the database again",
                      log->dir, end->lsn, scan.lsn);
out:
    rfl__scan_release(&scan);
    return rc;
}

static ftk_status
buffers_open(struct rfl_log *log, const struct end *end)
{
    struct rfl__buffer *buffer = &log->buffers[0];
    ftk_status rc;

    /* A filler's header and a zero block may come behind what appends fill. */
    for (int i = 0; i < 2; i++) {
        void *memory;
        rc = ftk_alloc_aligned(RFL_BLOCK, log->buffer_bytes + (size_t)2 * RFL_BLOCK, &memory);
        if (rc != FTK_OK)
            return rc;
        ftk_region_trim(memory, log->buffer_bytes); /* a small database uses little of it */
        log->buffers[i].memory = memory;
    }
    buffer->lsn_base = RFL_ALIGN_DOWN(end->lsn, RFL_BLOCK);
    buffer->used = end->lsn - buffer->lsn_base;
    if (buffer->used == 0)
        return FTK_OK;
    return ftk_file_read(end->tail->file, buffer->memory, RFL_BLOCK,
                         rfl__offset(end->tail, buffer->lsn_base));
}

static ftk_status
writable_begin(struct rfl_log *log, const struct end *end)
{
    ftk_status rc;

    if (end->tail->file == NULL) {
        rc = rfl__file_open(log, end->tail->path, 0, &end->tail->identity, &end->tail->file);
        if (rc != FTK_OK)
            return rc;
    }
    /* Rule 5 of README.md, also where a copy has left holes for zeros. */
    rc = ftk_file_allocate(end->tail->file, 0, end->tail->bytes);
    if (rc == FTK_OK)
        rc = unsure_rewrite(log, end);
    if (rc == FTK_OK)
        rc = behind_tail(log, end->tail);
    if (rc == FTK_OK)
        rc = buffers_open(log, end);
    /* Records of an open that failed may stand behind the end: the tail block is written before
     * the end is called durable. */
    log->tail_unclean = true;
    end->tail->dirty = true;
    log->lsn_prepare = end->tail->lsn_begin + (end->tail->lsn_end - end->tail->lsn_begin) / 2;
    if (rc != FTK_OK || end->lsn_owned == 0 || end->lsn_sure == end->lsn)
        return rc;
    rc = rfl__sync(log, end->lsn, false); /* the owner reads nothing that is not durable */
    return rc != FTK_OK ? rc : rewritten_check(log, end);
}

/* The owner's records are durable now, and rewritten_check has confirmed that they are there. */
static ftk_status
watermark_begin(struct rfl_log *log, const struct end *end)
{
    ftk_status rc;

    ftk_mutex_lock(&log->mutex);
    log->lsn_owned = end->lsn_owned;
    rc = rfl__watermark_raise(log, log->lsn_durable);
    ftk_mutex_unlock(&log->mutex);
    return rc;
}

/* ---- open and close ---- */

void
rfl__log_free(struct rfl_log *log)
{
    if (log == NULL)
        return;
    while (log->oldest != NULL) {
        struct rfl__segment *s = log->oldest;
        log->oldest = s->next;
        rfl__segment_free(s);
    }
    while (log->spares != NULL) {
        struct rfl__spare *spare = log->spares;
        log->spares = spare->next;
        rfl__spare_free(spare);
    }
    ftk_free(log->buffers[0].memory);
    ftk_free(log->buffers[1].memory);
    ftk_free(log->mapped.image);
    ftk_shared_unmap(log->mapped.memory, RFL_MAPPED_BYTES);
    ftk_free(log->dir);
    ftk_buffer_release(&log->salt_ends);
    ftk_file_close(log->lock_file); /* the last that is done to the directory */
    ftk_dir_close(log->home);
    ftk_free(log->home_origin);
    ftk_cond_release(&log->prepared);
    ftk_cond_release(&log->recycled);
    ftk_cond_release(&log->turn);
    ftk_job_close(&log->flusher);
    ftk_job_close(&log->keeper);
    ftk_mutex_release(&log->mutex);
    ftk_free(log);
}

ftk_status
rfl__log_new(const struct rfl_options *options, struct rfl_log **log_out)
{
    struct rfl_log *log;
    ftk_status rc = FTK_NEW(&log);

    if (rc != FTK_OK)
        return rc;
    ftk_mutex_init(&log->mutex);
    ftk_cond_init(&log->prepared);
    ftk_cond_init(&log->recycled);
    ftk_cond_init(&log->turn);
    log->disk = options->disk;
    log->messages = options->log;
    log->stalls = options->stalls;
    log->model = options->model;
    log->cipher = options->cipher;
    log->link_start = options->link_start;
    memcpy(log->identity, options->identity, sizeof(log->identity));
    memcpy(log->origin, options->origin, sizeof(log->origin));
    log->seed = rfl__record_seed(log->identity);
    log->segment_bytes =
        options->segment_bytes != 0 ? options->segment_bytes : RFL_SEGMENT_BYTES_DEFAULT;
    log->buffer_bytes =
        options->buffer_bytes != 0 ? options->buffer_bytes : RFL_BUFFER_BYTES_DEFAULT;
    if (log->buffer_bytes < RFL_BUFFER_BYTES_MIN)
        log->buffer_bytes = RFL_BUFFER_BYTES_MIN;
    log->buffer_bytes = RFL_ALIGN_DOWN(log->buffer_bytes, RFL_BLOCK);
    log->stream_bytes = log->buffer_bytes / 8;
    log->filler_bytes = options->fill_always ? RFL_RECORD_HEADER : 0;
    log->spare_segments =
        options->spare_segments != 0 ? options->spare_segments : RFL_SPARE_SEGMENTS_DEFAULT;
    log->lazy_ns =
        (options->lazy_ms != 0 ? options->lazy_ms : RFL_LAZY_MS_DEFAULT) * UINT64_C(1000000);
    log->proportional = options->proportional;
    log->read_only = options->read_only;
    log->names_later = options->names_later;
    log->background = options->background && !options->read_only;
    log->mapped.allowed = options->mapped && log->background;
    log->salt = options->salt_start;
    log->archiving = options->archiving || options->archive != NULL;
    if (log->archiving) /* README.md, invariant 17 */
        log->filler_bytes = rfl__record_bytes(RFL_EPOCH_BODY);
    log->may_be_covered = options->may_be_covered;
    log->archive = options->archive;
    log->archive_context = options->archive_context;
    rc = ftk_path_join(options->parent != NULL && *options->dir != '/' ? options->parent->path : "",
                       options->dir, &log->dir);
    if (rc != FTK_OK)
        rfl__log_free(log);
    else
        *log_out = log;
    return rc;
}

static ftk_status
log_find(struct rfl_log *log, const struct rfl_options *options, bool create, uint64_t lsn_start,
         struct end *end)
{
    ftk_status rc = rfl__home_open(log, options, create);

    if (rc == FTK_OK)
        rc = rfl__watermark_load(log);
    if (rc == FTK_OK)
        rc = rfl__mapped_load(log->home, &log->mapped.image);
    if (rc == FTK_OK) {
        ftk_status fenced = rfl__fence_check(log, options);
        struct ftk_error why = *ftk_error_last();
        rc = rfl__segments_load(log, lsn_start);
        /* Whatever else is the matter with it, if it is the owner's. */
        if (rc != FTK_NOTFOUND && rc != FTK_FOREIGN && fenced != FTK_OK) {
            ftk_error_set(&why);
            return fenced;
        }
    }
    if (rc == FTK_NOTFOUND && log->home != NULL && create && !log->read_only) {
        if (lsn_start > 0 && !options->allow_short)
            return FTK_FAIL(FTK_CORRUPT, "%s: no log found; it is needed up to LSN %" PRIu64,
                            log->dir, lsn_start);
        return log_create(log, options, lsn_start, end);
    }
    if (rc == FTK_OK)
        rc = end_find(log, options, lsn_start, end);
    if (rc != FTK_OK)
        return rc;
    if (options->is_short != NULL)
        *options->is_short = end->is_short;
    if (!end->is_short) {
        if (options->tail_lost != NULL)
            *options->tail_lost = end->lsn < log->lsn_watermark;
        return rfl__watermark_check(log, end->lsn, options->accept_loss);
    }
    if (options->allow_short && !log->read_only)
        return log_begin_anew(log, lsn_start, end);
    return FTK_FAIL(FTK_CORRUPT,
                    "%s: the log ends at LSN %" PRIu64 ", but is needed up to LSN %" PRIu64,
                    log->dir, end->lsn, lsn_start);
}

ftk_status
rfl_make_room(const struct rfl_options *options)
{
    struct rfl_log *log = NULL;
    ftk_status rc;

    FTK_ASSERT(!options->read_only);
    FTK_TRY(rfl__log_new(options, &log));
    FTK_TRY(rfl__home_open(log, options, true));
    rc = rfl__segments_load(log, 0);
    if (rc == FTK_OK)
        rc = FTK_FAIL(FTK_EXISTS, "%s: a log already exists", log->dir);
    else if (rc == FTK_NOTFOUND)
        rc = rfl__segment_first_room(log);
    if (rc == FTK_OK)
        rc = rfl_names_sync(log);
out:
    rfl__log_free(log);
    return rc;
}

bool
rfl_peek_is_empty(const struct rfl_options *options, uint64_t lsn_start)
{
    struct rfl_log *log = NULL;
    struct end end = {.expects_close = true};
    ftk_status rc;

    FTK_ASSERT(options->read_only && options->seen == NULL);
    if (lsn_start % 8 != 0 || lsn_start > INT64_MAX)
        return false;
    FTK_TRY(rfl__log_new(options, &log));
    FTK_TRY(log_find(log, options, false, lsn_start, &end));
    log->salt = end.salt;
    rc = rfl__salt_check(log, lsn_start, options->salt_start);
out:
    rfl__log_free(log);
    return rc == FTK_OK && end.lsn_owned == 0;
}

ftk_status
rfl_open(const struct rfl_options *options, bool create, uint64_t lsn_start,
         struct rfl_log **log_out)
{
    struct rfl_log *log = NULL;
    struct ftk_buffer mapped_lsns = {0};
    struct end end = {.mapped_lsns = &mapped_lsns};
    ftk_status rc;

    *log_out = NULL;
    if (lsn_start % 8 != 0 || lsn_start > INT64_MAX ||
        (options->segment_bytes != 0 && (options->segment_bytes < RFL_SEGMENT_BYTES_MIN ||
                                         options->segment_bytes % RFL_BLOCK != 0)))
        return FTK_FAIL(FTK_INVALID, "%s: invalid log options", options->dir);
    FTK_TRY(rfl__log_new(options, &log));
    FTK_TRY(log_find(log, options, create, lsn_start, &end));
    log->salt = end.salt;
    FTK_TRY(rfl__salt_check(log, lsn_start, options->salt_start));
    for (int i = 0; i < 2; i++) {
        log->buffers[i].segment = end.tail;
        log->buffers[i].lsn_end = end.lsn;
    }
    log->lsn_end = end.lsn;
    log->lsn_kept = end.lsn;
    log->lsn_written = end.lsn;
    log->lsn_writeback = end.lsn;
    log->lsn_start = lsn_start;
    log->lsn_durable = log->read_only ? end.lsn : end.lsn_sure;
    if (!log->read_only) {
        FTK_TRY(rfl__mapped_recover(log, &mapped_lsns));
        if (log->archiving && log->may_be_covered)
            FTK_TRY(covered_remove(log, lsn_start));
        FTK_TRY(writable_begin(log, &end));
        FTK_TRY(watermark_begin(log, &end));
        rfl_hold_refresh(log);
        FTK_TRY(rfl__threads_start(log));
    }
    ftk_mutex_lock(&log->mutex); /* the threads are there */
    FTK_DEBUG_ASSERT(rfl__check(log));
    ftk_mutex_unlock(&log->mutex);
    *log_out = log;
    log = NULL;
out:
    ftk_buffer_release(&mapped_lsns);
    if (log != NULL) {
        rfl__threads_stop(log);
        rfl__log_free(log);
    }
    return rc;
}

static ftk_status
log_close(struct rfl_log *log, bool say_closed)
{
    ftk_status rc = FTK_OK;

    if (log == NULL)
        return FTK_OK;
    if (!log->read_only && !log->suspended) {
        rfl__threads_stop(log);
        if (log->failed)
            rc = rfl__failed(log);
        else if (log->epoch_begun || log->released) {
            if (say_closed)
                rc = rfl__append_close(log);
            if (rc != FTK_OK && !rfl_has_failed(log)) /* an end without a last word is as good */
                rc = FTK_OK;
            if (rc == FTK_OK)
                rc = rfl__sync(log, log->lsn_end, false);
            if (rc == FTK_OK && say_closed) {
                rfl__recycle(log); /* what a thread that was stopped had before it, or was dirty */
                (void)rfl__segments_cut(log, log->buffers[log->active].segment);
            }
        }
        rfl__spares_trim(log);
    }
    rfl__log_free(log);
    return rc;
}

ftk_status
rfl_close(struct rfl_log *log)
{
    return log_close(log, true);
}

ftk_status
rfl_abandon(struct rfl_log *log)
{
    return log_close(log, false);
}

bool
rfl_is_empty(struct rfl_log *log)
{
    bool is_empty;

    FTK_ASSERT(!log->read_only);
    ftk_mutex_lock(&log->mutex);
    is_empty = log->lsn_owned == 0;
    ftk_mutex_unlock(&log->mutex);
    return is_empty;
}

void
rfl_stats(struct rfl_log *log, struct rfl_stats *stats_out)
{
    ftk_mutex_lock(&log->mutex);
    *stats_out = log->stats;
    stats_out->segments = 0;
    stats_out->segments_spare = 0;
    stats_out->bytes_on_disk = 0;
    stats_out->files_change = log->preparing || log->recycling;
    for (const struct rfl__segment *s = log->oldest; s != NULL; s = s->next) {
        stats_out->segments++;
        stats_out->archive_waiting +=
            log->archiving && !s->archived && s->next != NULL &&
            (s->lsn_end <= log->lsn_release || s->lsn_end <= log->lsn_start);
        stats_out->bytes_on_disk += s->bytes;
    }
    for (const struct rfl__spare *spare = log->spares; spare != NULL; spare = spare->next) {
        stats_out->segments_spare++;
        stats_out->bytes_on_disk += spare->bytes;
    }
    FTK_ASSERT(log->oldest != NULL); /* an open log has a segment */
    stats_out->lsn_oldest = log->oldest->lsn_records;
    stats_out->lsn_end = log->lsn_end;
    stats_out->lsn_written = log->lsn_written;
    stats_out->lsn_durable = log->lsn_durable;
    ftk_mutex_unlock(&log->mutex);
}
