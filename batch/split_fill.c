/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/split_fill.c -- fills a successor from a copy of its source, while the source changes.
 *
 * Each step reads one snapshot of the source, and commits its own position with what it copies.
 * Two cursors pass over the source's notes:
 *
 *     notes:  1 . . . . . added . . . . . . . . . . . deleted . . . last
 *
 * The leading one deletes the noted records.  The other copies them again.  Then the step continues
 * its scan of the whole source, so no backlog of notes builds up during the scan.
 *
 * Nothing is copied unless `deleted` has reached the last note.  So the successor's records are
 * always a subset of one state of the source, and a unique value that has moved from one record to
 * another never appears twice.
 *
 * After the scan, each step also copies the source's change feed, whole.  The successor's own feeds
 * stay off until it is complete, so the copied records add no change to it.
 */
#include <string.h>

#include "batch/partition_copy.h"
#include "batch/schema_change.h"
#include "batch/schema_fill.h"
#include "batch/split_internal.h"
#include "engine/feed/feed.h"
#include "engine/records/expiry/expiry_delegate.h"
#include "ftk/mem.h"

enum {
    STEP_BYTES = 1 << 20, /* that end the copying for notes; that a step scans at least */
    NOTE_BYTES = 64,      /* that copying a note counts, besides its value */
    NOTES_MAX = 65536,    /* that a cursor passes in a step */
    /* The scan reads so many more bytes for each one copied for notes.  The source has grown by
     * about two, one for each successor, so the scan gains on a writer that appends. */
    SCAN_GAIN = 4,
    FEED_BYTES = 4 << 20, /* that a step copies of the change feed */
    SEEN_COUNT = 4093,    /* a prime, because a share's ids have one remainder */
};

/* A record that the current cursor has handled in this step.  Its other notes change nothing,
 * because a step reads one snapshot. */
struct seen {
    kiln_container container;
    uint64_t id;
};

struct progress {
    uint64_t sequence; /* of the source's snapshot; another leader may have an older copy */
    uint64_t deleted, added;
    bool scanned;
    bool lacks_feed;              /* it has scanned, and the last step left a part of the feed */
    struct partition_position at; /* of the scan, and later in the request ids */
};

struct step {
    struct partition_copier copier;
    struct split_fill *fill;
    kiln_coll notes, rules; /* BATCH_RULES of the source and of the successor */
    struct split_source source;
    struct progress progress;
    struct ftk_buffer state, row; /* the source's schema state; scratch */
    bool lacks_schema;
    struct seen *seen; /* [SEEN_COUNT]; a collision replaces the older entry */
    size_t passed;     /* notes, by the current cursor */
};

static ftk_status
row_invalid(void)
{
    return FTK_FAIL(FTK_CORRUPT, "the collection " BATCH_RULES " has an invalid split");
}

/* A missing row is empty. */
static ftk_status
row_load(kiln_txn *txn, kiln_coll coll, const char *key, struct ftk_buffer *row_out)
{
    kiln_slice row;
    ftk_status rc = kiln_get(txn, coll, key, strlen(key), &row);

    ftk_buffer_clear(row_out);
    if (rc == FTK_OK)
        ftk_buffer_add(row_out, row.data, row.size);
    return rc == FTK_OK || rc == FTK_NOTFOUND ? ftk_buffer_status(row_out) : rc;
}

static ftk_status
progress_load(struct step *step)
{
    struct progress *progress = &step->progress;
    struct ftk_reader row;
    uint8_t phase;
    ftk_status rc = row_load(step->copier.to, step->rules, SPLIT_PROGRESS_KEY, &step->row);

    if (rc != FTK_OK || step->row.size == 0)
        return rc;
    row = (struct ftk_reader){.left = ftk_buffer_span(&step->row)};
    progress->sequence = ftk_reader_u64(&row);
    progress->deleted = ftk_reader_u64(&row);
    progress->added = ftk_reader_u64(&row);
    phase = ftk_reader_u8(&row);
    progress->scanned = phase != 0;
    progress->lacks_feed = phase == 2;
    progress->at.container = ftk_reader_u32(&row);
    progress->at.id = ftk_reader_u64(&row);
    progress->at.coll = ftk_reader_u32(&row);
    if (row.failed || row.left.size > KILN_KEY_MAX || progress->added > progress->deleted)
        return row_invalid();
    progress->at.key_size = row.left.size;
    ftk_reader_copy(&row, progress->at.key, row.left.size);
    return FTK_OK;
}

static ftk_status
progress_store(struct step *step)
{
    const struct progress *progress = &step->progress;
    struct ftk_buffer *row = &step->row;
    ftk_status rc;

    FTK_REQUIRE(progress->added <= progress->deleted);
    ftk_buffer_clear(row);
    ftk_buffer_u64(row, progress->sequence);
    ftk_buffer_u64(row, progress->deleted);
    ftk_buffer_u64(row, progress->added);
    ftk_buffer_u8(row, progress->lacks_feed ? 2 : progress->scanned);
    ftk_buffer_u32(row, progress->at.container);
    ftk_buffer_u64(row, progress->at.id);
    ftk_buffer_u32(row, progress->at.coll);
    ftk_buffer_add(row, progress->at.key, progress->at.key_size);
    FTK_TRY(ftk_buffer_status(row));
    rc = kiln_put(step->copier.to, step->rules, SPLIT_PROGRESS_KEY, strlen(SPLIT_PROGRESS_KEY),
                  row->bytes, row->size, 0);
out:
    return rc;
}

/* ---- notes ---- */

static ftk_status
note_delete(struct step *step, const struct batch_note *note)
{
    if (note->kind != BATCH_NOTE_RECORD)
        return FTK_OK;
    return kiln_record_delete(step->copier.to, note->container, note->id);
}

static ftk_status
record_add(struct partition_copier *copier, const struct batch_note *note)
{
    const struct partition_container *container =
        partition_container_of(&copier->schema, note->container);
    ftk_status rc = FTK_OK;

    if (container == NULL)
        return rc;
    FTK_TRY(kiln_record_get(copier->from, note->container, note->id, copier->record));
    rc = partition_copy_record(copier, container, note->id);
out:
    return rc;
}

/* Every successor gets the collection, as it does from the scan. */
static ftk_status
key_add(struct partition_copier *copier, const char *name, struct ftk_span key)
{
    kiln_coll from, to;
    kiln_slice value;
    ftk_status rc;

    FTK_TRY(kiln_coll_open(copier->from, name, 0, &from));
    FTK_TRY(batch__partition_collection(copier->to, name, &to));
    if (!partition_share_has_key(copier->share, key))
        goto out;
    rc = kiln_get(copier->from, from, key.bytes, key.size, &value);
    if (rc == FTK_NOTFOUND) {
        rc = kiln_delete(copier->to, to, key.bytes, key.size);
    } else if (rc == FTK_OK) {
        copier->bytes += value.size;
        rc = kiln_put(copier->to, to, key.bytes, key.size, value.data, value.size, 0);
    }
out:
    return rc;
}

/* A key that the source has got since a range or collection was deleted has a later note. */
static ftk_status
note_add(struct step *step, const struct batch_note *note)
{
    const kiln_slice low = {note->key.bytes, note->key.size};
    const kiln_slice high = {note->end.bytes, note->end.size};
    char name[KILN_NAME_MAX + 1];
    kiln_coll coll;
    ftk_status rc;

    step->copier.bytes += NOTE_BYTES;
    if (note->kind == BATCH_NOTE_RECORD)
        return record_add(&step->copier, note);
    if ((rc = batch__name(note->collection, name)) != FTK_OK)
        return rc;
    if (note->kind == BATCH_NOTE_KEY)
        return key_add(&step->copier, name, note->key);
    FTK_TRY(kiln_coll_open(step->copier.to, name, 0, &coll));
    if (note->kind == BATCH_NOTE_DROP)
        rc = kiln_coll_drop(step->copier.to, coll);
    else
        rc = kiln_delete_range(step->copier.to, coll, low.size > 0 ? &low : NULL,
                               high.size > 0 ? &high : NULL, NULL);
out:
    return rc;
}

static bool
note_is_needed(struct step *step, const struct batch_note *note)
{
    struct seen *seen = &step->seen[note->id % SEEN_COUNT];

    if (note->kind != BATCH_NOTE_RECORD)
        return true;
    if (!partition_share_has_id(step->copier.share, note->id) ||
        (seen->id == note->id && seen->container == note->container))
        return false;
    *seen = (struct seen){note->container, note->id};
    return true;
}

/* Advance a cursor by one row.  What `apply` does not find needs no change. */
static ftk_status
row_pass(struct step *step, uint64_t *cursor,
         ftk_status (*apply)(struct step *step, const struct batch_note *note))
{
    uint8_t key[SPLIT_NOTE_KEY_BYTES];
    struct ftk_reader reader;
    struct batch_note note;
    kiln_slice row;
    ftk_status rc = kiln_get(step->copier.from, step->notes, split__note_key(++*cursor, key),
                             sizeof(key), &row);

    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? row_invalid() : rc;
    ftk_buffer_clear(&step->row);
    ftk_buffer_add(&step->row, row.data, row.size);
    reader = (struct ftk_reader){.left = ftk_buffer_span(&step->row)};
    for (; split__note_next(&reader, &note); step->passed++)
        if (note_is_needed(step, &note) && (rc = apply(step, &note)) != FTK_OK &&
            rc != FTK_NOTFOUND)
            return rc;
    return reader.failed ? row_invalid() : ftk_buffer_status(&step->row);
}

/* Advance a cursor to the last note, or to the limits of a step. */
static ftk_status
notes_pass(struct step *step, uint64_t *cursor,
           ftk_status (*apply)(struct step *step, const struct batch_note *note))
{
    ftk_status rc = FTK_OK;

    memset(step->seen, 0, SEEN_COUNT * sizeof(*step->seen));
    step->passed = 0;
    while (rc == FTK_OK && *cursor < step->source.notes && step->passed < NOTES_MAX &&
           step->copier.bytes < STEP_BYTES)
        rc = row_pass(step, cursor, apply);
    return rc;
}

/* ---- the end ---- */

/* The prepared parts of other partitions name their home by its number. */
static ftk_status
decisions_copy(struct step *step)
{
    const kiln_slice low = {BATCH_HOME_PREFIX, strlen(BATCH_HOME_PREFIX)};
    kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    ftk_status rc;

    FTK_TRY(kiln_cursor_open(step->copier.from, step->notes, 0, &cursor));
    for (rc = kiln_cursor_seek(cursor, low.data, low.size); rc == FTK_OK;
         rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, &value));
        if (key.size < low.size || memcmp(key.data, low.data, low.size) != 0)
            break;
        FTK_TRY(
            kiln_put(step->copier.to, step->rules, key.data, key.size, value.data, value.size, 0));
    }
out:
    kiln_cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
fill_end(struct step *step)
{
    struct partition_copier *copier = &step->copier;
    struct batch_locks locks = {0};
    ftk_status rc;

    FTK_REQUIRE(step->source.order.seals && step->progress.added == step->source.notes);
    FTK_REQUIRE(!step->progress.lacks_feed);
    if ((rc = partition_copy_requests(copier, &step->progress.at)) != FTK_NOTFOUND)
        return rc;
    for (uint32_t i = 0; i < copier->schema.container_count; i++)
        FTK_TRY(partition_copy_counters(copier, copier->schema.containers[i].id));
    if (step->fill->keeps_number)
        FTK_TRY(decisions_copy(step));
    FTK_TRY(batch__backfill_inherit(copier->from, copier->to));
    FTK_TRY(feed_adopt(copier->from, copier->to));
    FTK_TRY(expiry_clock_copy(copier->from, copier->to));
    FTK_TRY(batch__locks_load(copier->from, step->notes, &locks));
    FTK_TRY(FTK_CHECK(locks.parts.size == 0));
    FTK_TRY(batch__locks_store(copier->to, step->rules,
                               &(struct batch_locks){.serial = locks.serial, .is_filled = true}));
    step->fill->progress = SPLIT_COMPLETE;
    rc = kiln_delete(copier->to, step->rules, SPLIT_PROGRESS_KEY, strlen(SPLIT_PROGRESS_KEY));
out:
    batch__locks_release(&locks);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* ---- a step ---- */

static ftk_status
schema_compare(struct step *step)
{
    ftk_status rc;

    FTK_TRY(row_load(step->copier.from, step->notes, BATCH_STATE_KEY, &step->state));
    FTK_TRY(row_load(step->copier.to, step->rules, BATCH_STATE_KEY, &step->row));
    step->lacks_schema = ftk_bytes_compare(step->state.bytes, step->state.size, step->row.bytes,
                                           step->row.size) != 0;
    FTK_TRY(row_load(step->copier.to, step->rules, BATCH_FILL_KEY, &step->row));
    step->lacks_schema |= step->row.size > 0; /* it first fills the records that it has */
    rc = partition_schema_decode(ftk_buffer_span(&step->state), &step->copier.schema);
out:
    return rc;
}

static ftk_status
work_do(struct step *step)
{
    struct partition_copier *copier = &step->copier;
    struct progress *progress = &step->progress;
    const uint64_t last = step->source.notes;
    struct split_fill *fill = step->fill;
    bool has_feed;
    ftk_status rc = FTK_OK;

    fill->source_changed = progress->deleted < last;
    fill->progress = SPLIT_CATCHES_UP;
    FTK_TRY(notes_pass(step, &progress->deleted, note_delete));
    if (progress->deleted < last)
        goto out;
    FTK_TRY(schema_compare(step));
    if (step->lacks_schema)
        goto out;
    FTK_TRY(partition_copy_failures(copier));
    FTK_TRY(notes_pass(step, &progress->added, note_add));
    if (!progress->scanned) {
        fill->progress = progress->added == last ? SPLIT_COPIES : SPLIT_CATCHES_UP;
        copier->bytes_max +=
            copier->bytes + SCAN_GAIN * (copier->bytes < STEP_BYTES ? copier->bytes : STEP_BYTES);
        if ((rc = partition_copy_contents(copier, &progress->at)) != FTK_NOTFOUND)
            goto out;
        progress->scanned = true;
        progress->at = (struct partition_position){0};
    }
    FTK_TRY(feed_copy(copier->from, copier->to, FEED_BYTES, &has_feed));
    if ((progress->lacks_feed = !has_feed))
        fill->progress = SPLIT_CATCHES_UP;
    else if (step->source.order.seals)
        rc = progress->added == last ? fill_end(step) : FTK_OK;
    else if (progress->added == last)
        fill->progress = SPLIT_FOLLOWS;
out:
    return rc;
}

/* *commits_out: the successor's transaction has a change, or a result that must be confirmed. */
static ftk_status
step_run(struct step *step, bool *commits_out)
{
    struct partition_copier *copier = &step->copier;
    struct batch_locks locks = {0};
    uint64_t sequence;
    ftk_status rc;

    FTK_TRY(kiln_coll_open(copier->to, BATCH_RULES, KILN_COLL_CREATE, &step->rules));
    FTK_TRY(batch__locks_load(copier->to, step->rules, &locks));
    if ((*commits_out = locks.is_filled)) {
        step->fill->progress = SPLIT_COMPLETE;
        goto out;
    }
    FTK_TRY(progress_load(step));
    FTK_TRY(kiln_txn_applied(copier->from, &sequence));
    if ((rc = kiln_coll_open(copier->from, BATCH_RULES, 0, &step->notes)) != FTK_NOTFOUND) {
        FTK_TRY(rc);
        FTK_TRY(split__source_read(copier->from, step->notes, &step->source));
    }
    rc = FTK_OK;
    if (step->source.order.id != step->fill->id || sequence < step->progress.sequence)
        goto out;
    FTK_TRY(FTK_CHECK(step->progress.deleted <= step->source.notes));
    *commits_out = sequence > step->progress.sequence || !step->progress.scanned ||
                   step->progress.lacks_feed || step->progress.added < step->source.notes ||
                   step->source.order.seals;
    step->progress.sequence = sequence;
    FTK_TRY(work_do(step));
    if (step->fill->progress != SPLIT_COMPLETE)
        rc = progress_store(step);
out:
    batch__locks_release(&locks);
    return rc;
}

ftk_status
split_fill_step(struct split_fill *fill)
{
    struct step step = {.copier = {.share = fill->share, .filters = true, .bytes_max = STEP_BYTES},
                        .fill = fill};
    bool commits = false;
    ftk_status rc;

    FTK_REQUIRE(fill->id != 0 && fill->from != fill->to);
    fill->progress = SPLIT_WAITS;
    fill->source_changed = false;
    FTK_TRY(FTK_NEW_ARRAY(&step.seen, SEEN_COUNT));
    FTK_TRY(kiln_record_new(&step.copier.record));
    FTK_TRY(kiln_record_new(&step.copier.scratch));
    FTK_TRY(batch__writer_begin(fill->to, &step.copier.to));
    FTK_TRY(kiln_txn_begin(fill->from, KILN_READ, &step.copier.from));
    FTK_TRY(step_run(&step, &commits));
    if (!commits && !step.lacks_schema)
        goto out;
    rc = kiln_txn_commit(step.copier.to);
    step.copier.to = NULL;
    if (rc == FTK_OK && step.lacks_schema)
        rc = schema_apply(fill->to, ftk_buffer_span(&step.state));
out:
    kiln_txn_abort(step.copier.to);
    kiln_txn_abort(step.copier.from);
    kiln_record_free(step.copier.record);
    kiln_record_free(step.copier.scratch);
    partition_schema_release(&step.copier.schema);
    ftk_buffer_release(&step.state);
    ftk_buffer_release(&step.row);
    ftk_free(step.seen);
    return rc;
}
