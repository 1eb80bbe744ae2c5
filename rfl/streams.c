/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/streams.c -- open, write, let segments go, close.  Rules: rfl/README.md, "Streams". */
#include <inttypes.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "rfl/rfl_home.h"
#include "rfl/rfl_internal.h"
#include "rfl/streams_internal.h"

/* A shortage: the log is as it was, and the call may be made again. */
static bool
passes(ftk_status rc)
{
    return rc == FTK_NOSPACE || rc == FTK_NOMEM;
}

/*
 * The log may fail in work that it does on the side, such as letting a segment go.  The caller who
 * is the first to hear of that gets FTK_IO, with the words of the failure.
 */
static ftk_status
failure_tell(struct rfl_log *log, ftk_status rc)
{
    if (rc != FTK_FAILED)
        return rc;
    ftk_mutex_lock(&log->mutex);
    rc = FTK_FAIL_OS(FTK_IO, log->error.os_errno, "%s", log->error.text);
    ftk_mutex_unlock(&log->mutex);
    return rc;
}

/* ---- write ---- */

/* One change into the log's buffer.  Its step is added to streams->steps. */
static ftk_status
change_append(struct rfl_streams *streams, const struct rfl_change *change, uint64_t *lsn_end_out)
{
    uint8_t head[RFL_CHANGE_HEAD_MAX], kind;
    struct rfl_part parts[2];
    struct rfl__step step = {0};
    uint64_t lsn_end;
    ftk_status rc;

    if (ftk_buffer_reserve(&streams->steps, sizeof(step)) == NULL)
        return ftk_buffer_status(&streams->steps);
    FTK_TRY(rfl__index_prepare(&streams->index, change, &step));
    kind = rfl__change_encode(change, rfl__index_after(&streams->index, change).last, head, parts);
    if (change->kind == RFL_APPEND)
        FTK_TRY(rfl_append(streams->log, change->stream, kind, parts, 2, &step.lsn, &lsn_end));
    else
        FTK_TRY(
            rfl_append_reserved(streams->log, change->stream, kind, parts, 2, &step.lsn, &lsn_end));
    rfl__index_plan(&streams->index, change);
    ftk_buffer_add(&streams->steps, &step, sizeof(step));
    step.state = NULL;
    *lsn_end_out = lsn_end;
out:
    ftk_free(step.state);
    return rc;
}

/* As many of the changes as the log takes, with one sync.  Readers see them after it: rule S1. */
static ftk_status
changes_make(struct rfl_streams *streams, const struct rfl_change *changes, size_t count,
             size_t *done_out)
{
    const struct rfl__step *steps;
    struct ftk_error refusal;
    uint64_t lsn_end = 0;
    size_t appended = 0;
    ftk_status rc = FTK_OK, synced;

    *done_out = 0;
    ftk_buffer_clear(&streams->steps);
    while (appended < count &&
           (rc = change_append(streams, &changes[appended], &lsn_end)) == FTK_OK)
        appended++;
    if (appended == 0)
        return rc;
    if (rc != FTK_OK)
        ftk_error_copy(&refusal, rc);
    steps = (const struct rfl__step *)(const void *)streams->steps.bytes;
    synced = rfl_commit(streams->log, lsn_end, RFL_FULL);
    if (synced != FTK_OK) {
        FTK_ASSERT(!passes(synced));
        for (size_t i = 0; i < appended; i++)
            ftk_free(steps[i].state);
        if (rc == FTK_OK || passes(rc))
            return synced;
        ftk_error_set(&refusal); /* the first failure says more */
        return rc;
    }
    ftk_mutex_lock(&streams->index.mutex);
    for (size_t i = 0; i < appended; i++) {
        rfl__index_take(&streams->index, &changes[i], &steps[i]);
        streams->trim_wanted |= changes[i].kind != RFL_APPEND;
    }
    atomic_store(&streams->position, lsn_end);
    ftk_mutex_unlock(&streams->index.mutex);
    *done_out = appended;
    if (rc != FTK_OK)
        ftk_error_set(&refusal);
    return rc;
}

/* ---- let segments go: rule S4 ---- */

/* The oldest record of an entry that a stream has; where none has one, the end. */
static uint64_t
lsn_needed(const struct rfl_streams *streams)
{
    uint64_t needed = atomic_load(&streams->position);

    for (uint32_t i = 0; i < streams->index.stream_end; i++) {
        const struct rfl__stream *stream = streams->index.streams[i];

        if (stream != NULL && stream->range.first <= stream->range.last) {
            uint64_t lsn = rfl__stream_place(stream, stream->range.first).lsn;

            needed = lsn < needed ? lsn : needed;
        }
    }
    return needed;
}

/* As changes that change nothing, the states that have their newest record below lsn. */
static uint64_t
states_below(const struct rfl__index *index, uint64_t lsn, struct ftk_buffer *changes)
{
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < index->stream_end; i++) {
        const struct rfl__stream *stream = index->streams[i];
        struct rfl_change change = {.kind = RFL_STATE, .stream = i};

        if (stream == NULL || stream->state == NULL || stream->lsn_state >= lsn)
            continue;
        change.first = stream->range.first;
        change.state = (struct ftk_span){stream->state, stream->state_size};
        ftk_buffer_add(changes, &change, sizeof(change));
        bytes += rfl__record_bytes(RFL_STATE_HEAD + stream->state_size);
    }
    return bytes;
}

/* Replay is to begin at lsn_start, unless that frees little more than it writes. */
static ftk_status
start_move(struct rfl_streams *streams, uint64_t lsn_start)
{
    struct ftk_buffer carried = {0};
    uint64_t bytes = states_below(&streams->index, lsn_start, &carried);
    size_t done;
    ftk_status rc;

    FTK_TRY(ftk_buffer_status(&carried));
    if (2 * bytes > lsn_start - streams->anchor.slot.lsn_start)
        goto out;
    FTK_TRY(changes_make(streams, (const struct rfl_change *)(const void *)carried.bytes,
                         carried.size / sizeof(struct rfl_change), &done));
    rc = rfl__anchor_write(&streams->anchor, lsn_start);
out:
    ftk_buffer_release(&carried);
    return rc;
}

/* A shortage is no error here: the next write tries again. */
static ftk_status
trim(struct rfl_streams *streams)
{
    struct rfl__anchor *anchor = &streams->anchor;
    uint64_t lsn_oldest,
        lsn_start = rfl__segment_begin(streams->log, lsn_needed(streams), &lsn_oldest);
    ftk_status rc = FTK_OK;

    FTK_ASSERT(lsn_start >= anchor->slot.lsn_start);
    if (lsn_start > anchor->slot.lsn_start)
        FTK_TRY(start_move(streams, lsn_start));
    if (anchor->slot.lsn_start > lsn_oldest) {
        if (!anchor->sure)
            FTK_TRY(rfl__anchor_write(anchor, anchor->slot.lsn_start));
        FTK_TRY(rfl_release(streams->log, anchor->slot.lsn_start));
        if (rfl_has_failed(streams->log))
            FTK_TRY(FTK_ANSWER(FTK_FAILED, "the log failed while releasing segments"));
    }
    streams->trim_wanted = false;
out:
    return passes(rc) ? FTK_OK : rc;
}

/* A node must not vote or confirm entries into files that it would lack after a restart. */
static ftk_status
presence_check(struct rfl_streams *streams)
{
    const uint64_t now_ns = ftk_clock_coarse_ns();

    if (now_ns == streams->checked_ns)
        return FTK_OK;
    streams->checked_ns = now_ns;
    return rfl_presence_check(streams->log);
}

ftk_status
rfl_streams_write(struct rfl_streams *streams, const struct rfl_change *changes, size_t count,
                  size_t *done_out)
{
    ftk_status rc;

    *done_out = 0;
    if (streams->failed)
        return FTK_FAIL(FTK_FAILED, "%s: an earlier write failed", streams->log->dir);
    rc = presence_check(streams);
    if (rc == FTK_OK)
        rc = changes_make(streams, changes, count, done_out);
    /* A full disk is a reason too: a cut, or a reader that has left, may have freed a segment. */
    if (rc == FTK_NOSPACE || (rc == FTK_OK && streams->trim_wanted)) {
        struct ftk_error refusal = *ftk_error_last();
        ftk_status trimmed = trim(streams);

        if (trimmed != FTK_OK)
            rc = trimmed;
        else
            ftk_error_set(&refusal);
    }
    streams->failed = rc != FTK_OK && !passes(rc);
    return failure_tell(streams->log, rc);
}

/* ---- open and close ---- */

struct replay {
    struct rfl_streams *streams;
    const char *dir;
    struct ftk_error error; /* the first */
};

static void
record_seen(void *context, const struct rfl_record *record)
{
    struct replay *replay = context;
    struct rfl_streams *streams = replay->streams;
    ftk_status rc;

    if (replay->error.status != FTK_OK)
        return;
    if (streams->anchor.begun)
        rc = FTK_FAIL(FTK_CORRUPT, "%s: the log has records, but " RFL_ANCHOR_NAME " is missing",
                      replay->dir);
    else
        rc = rfl__index_replay(&streams->index, record, streams->anchor.slot.lsn_start > 0,
                               replay->dir);
    if (rc != FTK_OK)
        ftk_error_copy(&replay->error, rc);
    atomic_store(&streams->position, record->lsn_end);
}

static ftk_status
log_replay(struct rfl_streams *streams, const struct rfl_streams_options *options, bool read_only)
{
    const struct rfl__anchor *anchor = &streams->anchor;
    struct replay replay = {.streams = streams, .dir = options->dir};
    struct rfl_options log_options = {
        .disk = options->disk,
        .log = options->log,
        .dir = options->dir,
        .cipher = options->cipher,
        .segment_bytes = options->segment_bytes,
        .buffer_bytes = RFL_BUFFER_BYTES_MIN,
        .background = options->background,
        .read_only = read_only,
        .fill_always = true,
        .seen = record_seen,
        .seen_context = &replay,
    };
    ftk_status rc;

    memcpy(log_options.identity, anchor->slot.identity, sizeof(log_options.identity));
    rc = rfl_open(&log_options, anchor->begun, anchor->slot.lsn_start, &streams->log);
    if (rc == FTK_NOTFOUND)
        return FTK_FAIL(FTK_CORRUPT, "%s: the segments of the log are missing", options->dir);
    if (rc != FTK_OK)
        return rc;
    if (replay.error.status != FTK_OK) {
        ftk_error_set(&replay.error);
        return replay.error.status;
    }
    /* The start is moved by a state, whose record is behind it. */
    if (anchor->slot.lsn_start > 0 && streams->index.stream_end == 0)
        return FTK_FAIL(FTK_CORRUPT, "%s: the log has no record from LSN %" PRIu64 " on",
                        options->dir, anchor->slot.lsn_start);
    return rfl__index_replayed(&streams->index, options->dir);
}

static ftk_status
streams_free(struct rfl_streams *streams, bool sound)
{
    ftk_status rc = sound ? rfl_close(streams->log) : rfl_abandon(streams->log);

    rfl__anchor_close(&streams->anchor);
    rfl__index_release(&streams->index);
    ftk_buffer_release(&streams->steps);
    ftk_free(streams);
    return rc;
}

static ftk_status
writes_prepare(struct rfl_streams *streams, const struct rfl_streams_options *options)
{
    struct rfl__anchor *anchor = &streams->anchor;
    ftk_status rc;

    if (anchor->begun)
        FTK_TRY(rfl__anchor_establish(anchor));
    if (anchor->damaged) {
        ftk_log(options->log, FTK_LOG_WARNING,
                "%s: an anchor slot is damaged and will be rewritten", anchor->file->path);
        FTK_TRY(rfl__anchor_write(anchor, anchor->slot.lsn_start));
    }
    streams->trim_wanted = true;
    FTK_TRY(failure_tell(streams->log, trim(streams)));
    rc = failure_tell(streams->log, rfl__reserve_make(streams->log));
out:
    return rc;
}

static ftk_status
streams_open(const struct rfl_streams_options *options, bool read_only,
             struct rfl_streams **streams_out)
{
    struct rfl_streams *streams = NULL;
    struct rfl__anchor *anchor;
    ftk_status rc;

    *streams_out = NULL;
    FTK_TRY(FTK_NEW(&streams));
    rfl__index_init(&streams->index);
    anchor = &streams->anchor;
    FTK_TRY(read_only ? rfl__anchor_read(anchor, options->disk, options->dir)
                      : rfl__anchor_open(anchor, options->disk, options->dir));
    FTK_TRY(log_replay(streams, options, read_only));
    if (!read_only)
        FTK_TRY(writes_prepare(streams, options));
    *streams_out = streams;
    streams = NULL;
out:
    if (streams != NULL) {
        struct ftk_error why = *ftk_error_last();

        (void)streams_free(streams, false);
        ftk_error_set(&why);
    }
    return rc;
}

ftk_status
rfl_streams_open(const struct rfl_streams_options *options, struct rfl_streams **streams_out)
{
    return streams_open(options, false, streams_out);
}

ftk_status
rfl_streams_open_reading(const struct rfl_streams_options *options,
                         struct rfl_streams **streams_out)
{
    return streams_open(options, true, streams_out);
}

ftk_status
rfl_streams_close(struct rfl_streams *streams)
{
    return streams == NULL ? FTK_OK : streams_free(streams, !streams->failed);
}

struct rfl_streams_stats
rfl_streams_stats(struct rfl_streams *streams)
{
    struct rfl_stats stats;

    rfl_stats(streams->log, &stats);
    return (struct rfl_streams_stats){.position = atomic_load(&streams->position),
                                      .disk_bytes = stats.bytes_on_disk + RFL_ANCHOR_BYTES,
                                      .files_change = stats.files_change,
                                      .syncs = stats.syncs,
                                      .sync_ns = stats.sync_ns};
}
