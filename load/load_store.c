/* SPDX-License-Identifier: Apache-2.0 */
/* load/load_store.c -- from the readers into the container, in batches with their marks. */
#include <inttypes.h>

#include "batch/batch_load.h"
#include "engine/records/store/records_block.h"
#include "engine/records/store/records_loader.h"
#include "engine/txn/txn_spill.h"
#include "ftk/clock.h"
#include "load/base/kiln_value.h"
#include "load/load_internal.h"

/* Without --batch, the batches of several files double in size, because a commit has a fixed cost.
 * One that takes long ends early, which bounds the work that a kill wastes. */
enum { BATCH_FIRST = 1 << 16, BATCH_MAX = 1 << 20, BATCH_MS_MAX = 10000, CLOCK_STRIDE = 1024 };
enum { BLOCKS_BATCH_MIN = 1 << 15 }; /* smaller transactions would split too many blocks */

/* ---- transactions ---------------------------------------------------------------------------- */

ftk_status
load__begin(struct load *load)
{
    if (load->sink->db == NULL) /* the host may have something to say */
        load__meter_end(load);
    return load_sink_begin(load->sink);
}

ftk_status
load__commit(struct load *load)
{
    ftk_status rc = load__duplicates_check(load);

    if (rc == FTK_OK)
        rc = load__rejects_prepare(load);
    if (rc != FTK_OK)
        return rc;
    rc = load_sink_commit(load->sink, load->done);
    load->blames_no_file |= rc != FTK_OK && load->done > load->committed;
    if (rc == FTK_FAILED && load->done > load->committed)
        return load_error_at(rc, "the next %" PRIu64 " are either all committed or all absent",
                             load->done - load->committed);
    if (rc != FTK_OK)
        return rc;
    load->committed = load->done;
    load__rejects_commit(load);
    return FTK_OK;
}

/* Write the position in the open file into its mark. */
static ftk_status
mark_advance(struct load *load, bool done, bool has_hint)
{
    struct load_mark *mark = &load->file->mark;
    const char *unit;
    ftk_status rc;

    FTK_ASSERT(load->position.rows >= mark->position.rows && !load->file->verifies);
    FTK_TRY(load__file_check(load));
    FTK_TRY(load__extent_write(load, mark));
    mark->flags = done ? mark->flags | LOAD_MARK_DONE : mark->flags & ~LOAD_MARK_DONE;
    mark->position.rows = load->position.rows;
    mark->position.hint = has_hint ? load->source->place(load->reader, &unit) : 0;
    mark->digest = load->digest;
    if (load->sink->cluster == NULL)
        FTK_TRY(kiln_container_id_last(load->sink->txn, load->container, &mark->id_last));
    rc = load__mark_write(load, load->file);
out:
    return rc;
}

static kiln_status
type_note(void *types, const kiln_column_info *column)
{
    ftk_buffer_add(types, column, sizeof(*column));
    return ftk_buffer_status(types);
}

static ftk_status file_continue(struct load *load);

/* Another load may have converted a column since `types` was listed.  The reader would then store
 * values of the former type, so it is bound again.  A cluster checks that for itself. */
static ftk_status
types_follow(struct load *load, const struct ftk_buffer *types)
{
    const kiln_column_info *before = (const void *)types->bytes;
    kiln_column_info now;

    for (size_t i = 0; i < types->size / sizeof(*before); i++) {
        if (kiln_column_describe(load->sink->txn, load->container, before[i].field, &now) !=
                KILN_OK ||
            now.type == before[i].type || now.type == KILN_ANY)
            continue;
        if (!load->resumable)
            return FTK_FAIL(FTK_CONFLICT, "another load has changed the type of a column; load the "
                                          "remaining records again");
        load__reader_close(load);
        return file_continue(load);
    }
    return FTK_OK;
}

/* End the transaction after a record, and begin the next. */
static ftk_status
batch_commit(struct load *load)
{
    struct ftk_buffer types = {0};
    struct load_mark_tail tail;
    ftk_status rc;

    if (load->sink->cluster == NULL)
        FTK_TRY(kiln_columns_each(load->sink->txn, load->container,
                                  &(kiln_column_visitor){.each = type_note, .context = &types}));
    if (load->resumable)
        FTK_TRY(mark_advance(load, false, load->position.rows > 0));
    load__stretch_end(load);
    FTK_TRY(load__commit(load));
    load->unfinished = load->file;
    if (load->request.batch == 0 && load->batch < BATCH_MAX)
        load->batch *= 2;
    if (load->source->await != NULL) /* other writers can run while a pipe is idle */
        FTK_TRY(load->source->await(load->reader));
    load->batch_ns = ftk_clock_ns();
    FTK_TRY(load__begin(load));
    if (load->resumable)
        FTK_TRY(load__mark_check(load, load->file, &tail));
    FTK_TRY(types_follow(load, &types));
    rc = load__stretch_begin(load);
out:
    ftk_buffer_release(&types);
    return rc;
}

static bool
batch_is_full(const struct load *load, uint64_t added)
{
    if (load->yields && load->sink->should_commit)
        return true;
    if (load->batch == 0)
        return false;
    return load->done - load->committed >= load->batch ||
           (load->done % CLOCK_STRIDE < added && load->request.batch == 0 &&
            ftk_clock_ns() - load->batch_ns >= BATCH_MS_MAX * UINT64_C(1000000));
}

/* ---- records --------------------------------------------------------------------------------- */

FTK_INLINE ftk_status
record_next(struct load *load, const kiln_record **record_out, uint64_t *id_out)
{
    load->sink->target.block = NULL;
    load->sink->target.prepared_record = NULL;
    const ftk_status rc = load->source->next(load->reader, load->sink->txn, record_out, id_out);

    if (rc != FTK_OK || *record_out == NULL)
        return rc;
    load->position.rows++;
    if (!load->resumable)
        return FTK_OK;
    load->digest += *id_out;
    if ((load->file->mark.flags & LOAD_MARK_NAMED) != 0)
        return records_loader_hash_named(load->sink->txn, *record_out, &load->digest);
    load->digest = records_loader_hash(*record_out, load->digest);
    return FTK_OK;
}

/* Whether record_next has failed for one row, after which the reader can continue.  That row is
 * then counted. */
static bool
bad_row_count(struct load *load)
{
    const bool has_bad_row = load->sink->target.has_bad_row;

    load->sink->target.has_bad_row = false;
    load->position.rows += has_bad_row;
    return has_bad_row;
}

/* Does the loader do nothing with the next records but add them to a container? */
static bool
takes_blocks(const struct load *load)
{
    if (load->sink->checks_unique)
        return false;
    return load->sink->cluster == NULL && !load->sink->target.is_table &&
           (load->batch == 0 || load->batch >= BLOCKS_BATCH_MIN) &&
           (load->file->mark.flags & LOAD_MARK_NAMED) == 0 &&
           (!load->may_suggest || load_gain_is_complete(&load->gain));
}

/* Store the record, which is already counted, and if possible the block that it begins.  `digest`
 * is that of the earlier records. */
FTK_INLINE ftk_status
record_store(struct load *load, const kiln_record *record, uint64_t id, uint64_t digest,
             uint64_t *count_out)
{
    struct load_sink *sink = load->sink;
    struct records_block *block = sink->target.block;
    uint64_t last_id = 0;
    ftk_status rc = FTK_OK;

    *count_out = 1;
    if (block != NULL && record != block->record) /* the folders have added columns */
        sink->target.takes_blocks = false;
    else if (block != NULL && block->taken == 1 &&
             (load->batch == 0 || load->done - 1 + block->count - load->committed <= load->batch))
        rc = records_block_link(sink->txn, block, &last_id);
    if (last_id == 0)
        return rc == FTK_OK ? load_sink_store(sink, record, id, load->request.replaces) : rc;
    FTK_ASSERT(id == 0 && takes_blocks(load) && !sink->target.is_empty);
    *count_out = block->count;
    load->done += block->count - 1;
    load->position.rows += block->count - 1;
    if (load->resumable)
        load->digest = records_block_hash(block, digest);
    return rc;
}

/* Partitions report a taken id later, so they keep the line of each record that may have one. */
static bool
wants_line(const struct load_sink *sink, uint64_t id)
{
    return sink->wants_lines || (sink->stores_early && (id != 0 || sink->target.is_table));
}

/* The sink may find a bad record among earlier ones.  The position then returns to that record,
 * and its error replaces `status`. */
static ftk_status
records_drain(struct load *load, ftk_status status)
{
    const struct ftk_error error = *ftk_error_last();
    struct load_rewind rewind;
    const ftk_status rc = load_sink_drain(load->sink, &rewind);

    if (rewind.count > 0) {
        load->position.rows -= rewind.count;
        load->extent.after.count -= rewind.count - rewind.passed;
        load->digest = rewind.digest;
    }
    if (rc != FTK_OK)
        return rc;
    ftk_error_set(&error);
    return status;
}

/* The last row is not stored.  Its error ends the load. */
static ftk_status
row_blame(struct load *load, ftk_status status, uint64_t digest)
{
    const char *unit;

    if (load_sink_has_failed(load->sink))
        return status;
    load->position.rows--;
    load->digest = digest;
    const uint64_t line = load->source->place(load->reader, &unit);

    return load_error_at(status, "%s %" PRIu64, unit, line);
}

/* As record_store, with --rejects.  `status` is the reader's for the row.  *count_out is 0 if the
 * row is refused. */
static ftk_status
row_try(struct load *load, ftk_status status, const kiln_record *record, uint64_t id,
        uint64_t digest, uint64_t *count_out)
{
    struct load_sink *sink = load->sink;
    ftk_status rc = FTK_OK;

    *count_out = 0;
    if (load__rejects_has_row(load))
        return load_sink_pass(sink);
    if (status == FTK_OK) {
        if (sink->cluster != NULL)
            FTK_TRY(load__rejects_label(load, record, id));
        status = record_store(load, record, id, digest, count_out);
        if (!batch_load_is_refusal(status) || !load_sink_can_pass(sink))
            return status;
        *count_out = 0;
    }
    FTK_TRY(load__rejects_add(load, record, id, status));
    if (!load->request.is_dry_run)
        rc = load_sink_pass(sink);
out:
    return rc;
}

static ftk_status
records_store(struct load *load)
{
    const kiln_record *record;
    uint64_t id, count, digest = load->digest; /* before the record in hand */
    bool has_asked = false;                    /* for blocks */
    ftk_status rc;

    for (;; digest = load->digest) {
        rc = record_next(load, &record, &id);
        if (FTK_UNLIKELY(rc != FTK_OK || record == NULL) && !bad_row_count(load))
            break;
        load->done++;
        if (load->may_suggest && record != NULL)
            load_gain_add(&load->gain, record);
        if (load->request.is_dry_run && record != NULL)
            continue;
        id = load->request.renumbers ? 0 : id;
        load->has_ids |= id != 0;
        if (wants_line(load->sink, id)) {
            load->sink->line = load->source->place(load->reader, &load->sink->unit);
            load->sink->digest = digest;
        }
        if (FTK_LIKELY(load->rejects == NULL))
            rc = record_store(load, record, id, digest, &count);
        else
            rc = row_try(load, rc, record, id, digest, &count);
        if (FTK_UNLIKELY(rc != FTK_OK))
            FTK_TRY(row_blame(load, rc, digest));
        if (FTK_UNLIKELY(load->request.is_dry_run))
            continue;
        load->extent.after.count += count;
        load->extent.appends += id == 0 || !load->request.replaces ? count : 0;
        if (!has_asked && load->position.rows % CLOCK_STRIDE == 0)
            has_asked = load->sink->target.takes_blocks = takes_blocks(load);
        const bool commits = batch_is_full(load, count);

        if (commits || load->sink->is_full)
            FTK_TRY(records_drain(load, FTK_OK));
        if (commits)
            FTK_TRY(batch_commit(load));
    }
out:
    return records_drain(load, rc);
}

/* Pass over the records that the mark counts.  *same_out: the file still starts with them. */
static ftk_status
records_skip(struct load *load, bool *same_out)
{
    struct load_file *file = load->file;
    const struct load_mark *mark = &file->mark;
    const kiln_record *record = NULL;
    uint64_t id;
    ftk_status rc = FTK_OK;

    *same_out = false;
    if (!file->verifies && mark->position.rows > 0 && mark->position.hint != 0 &&
        load->source->skip != NULL)
        FTK_TRY(load->source->skip(load->reader, mark->position, &load->position.rows));
    FTK_ASSERT(load->position.rows <= mark->position.rows);
    while (load->position.rows < mark->position.rows) {
        rc = record_next(load, &record, &id);
        if (bad_row_count(load))
            rc = FTK_OK;
        else if (rc != FTK_OK || record == NULL)
            goto out;
    }
    /* A single file has no digest, but its content has shown that it has only grown. */
    if (mark->digest == 0 && file->verifies)
        file->mark.digest = load->digest;
    if (!file->verifies)
        load->digest = mark->digest;
    *same_out = load->digest == mark->digest || load__has_stored_start(load, file);
    if (*same_out && load__is_done(file) && file->may_differ) {
        FTK_TRY(record_next(load, &record, &id));
        *same_out = record == NULL;
    }
out:
    return rc;
}

/* ---- files ----------------------------------------------------------------------------------- */

static ftk_status
file_open(struct load *load)
{
    struct load_file *file = load->file;
    struct load_mark_tail tail;
    ftk_status rc = FTK_OK;

    if (load->resumable)
        FTK_TRY(load__mark_check(load, file, &tail));
    if (load->resumable && !file->unsaved) {
        ftk_buffer_add(&file->columns, tail.columns.bytes, tail.columns.size);
        ftk_buffer_add(&file->memo, tail.memo.bytes, tail.memo.size);
        FTK_TRY(ftk_buffer_status(&file->columns));
        FTK_TRY(ftk_buffer_status(&file->memo));
        file->unsaved = true;
    }
    if (load->reader == NULL)
        FTK_TRY(load__reader_open(load));
    load->position = (struct input_position){0};
    load->digest = 0;
    /* A mirror numbers a new field itself, and the next run may get another number. */
    if (load->sink->cluster != NULL && file->mark.position.rows == 0)
        file->mark.flags |= LOAD_MARK_NAMED;
    load_target_restart(&load->sink->target);
    load->sink->target.merged = load->columns;
    /* The marks of 0.3.0 have no extent. */
    const uint64_t run = load->has_extent ? load->extent.run : load->run;
    load->sink->target.has_old_digest =
        (file->mark.position.rows > 0 ? file->mark.extent.run : run) == 0;
    FTK_TRY(load->source->bind(load->reader, load->sink->txn, &load->sink->target));
    rc = load__report_take(load);
out:
    return rc;
}

/* Open the file at its first record that is not stored. */
static ftk_status
file_continue(struct load *load)
{
    struct load_file *file = load->file;
    const uint64_t stored = file->mark.position.rows;
    bool same;
    ftk_status rc;

    FTK_TRY(file_open(load));
    FTK_TRY(records_skip(load, &same));
    if (!same && !file->may_differ)
        FTK_TRY(
            FTK_FAIL(FTK_CONFLICT,
                     "the file or the options have changed, and its first %" PRIu64 " records "
                     "are not those that are stored; undo that, or delete them and load the file "
                     "alone with --restart",
                     stored));
    if (load->in_doubt && (same || load->options.several))
        FTK_TRY(FTK_FAIL(FTK_CONFLICT,
                         "some may have been deleted since; add --allow-changes to continue after "
                         "them, or delete all records of the named files and add --restart"));
    if (!same) {
        load__note(load,
                   "%s differs from the file whose %" PRIu64 " records are stored, and is "
                   "loaded from its start",
                   file->path, stored);
        load->earlier -= stored;
        load__reader_close(load);
        FTK_TRY(load__mark_forget(load, file));
        FTK_TRY(file_open(load));
    } else if (file->verifies && !load__is_done(file)) {
        load__note(load,
                   "%s has changed or has other options, but its first %" PRIu64 " records are "
                   "those that are stored",
                   file->path, stored);
    }
    file->verifies = false;
    if (load->done == 0) { /* skipping is faster than storing */
        load->meter.start_bytes = load->meter.bytes_done;
        load->meter.start_ns = ftk_clock_ns();
    }
out:
    return rc;
}

/* Partitions keep the records before a bad one.  The mark must count them too, or the user could
 * not correct the file.  It keeps the last error. */
static void
stop_commit(struct load *load)
{
    const struct ftk_error error = *ftk_error_last();

    if (!load_sink_has_failed(load->sink) && load->sink->txn != NULL &&
        load->position.rows > load->file->mark.position.rows &&
        mark_advance(load, false, false) == FTK_OK)
        (void)load__commit(load);
    ftk_error_set(&error);
}

static ftk_status
file_store(struct load *load)
{
    struct load_file *file = load->file;
    ftk_status rc;
    const bool is_unchanged = !load__is_touched(file) || load__has_content(file);
    const bool is_same =
        file->marked && is_unchanged && file->mark.options == load->request.options_hash;

    FTK_TRY(file_continue(load));
    if (load->resumable || load->remembers)
        FTK_TRY(load__extent_begin(load));
    if (load->resumable && load->sink->stores_early && load->done + load->position.rows == 0)
        FTK_TRY(batch_commit(load)); /* so that no record is stored before a mark has the extent */
    FTK_TRY(load__place_begin(load));
    FTK_TRY(load__rejects_file_begin(load, is_same));
    FTK_TRY(load__stretch_begin(load));
    rc = records_store(load);
    load__stretch_end(load);
    load->sink->target.takes_blocks = false;
    if (rc != FTK_OK && load->resumable && load->sink->stores_early)
        stop_commit(load);
    FTK_TRY(rc);
    if (load->remembers)
        FTK_TRY(mark_advance(load, true, false));
    FTK_TRY(load_sink_place(load->sink, NULL));
    if (load->source == &input_packed_source) /* later members of an archive add fields */
        FTK_TRY(load__report_take(load));
    FTK_TRY(load__notes_take(load));
    load__reader_close(load);
    load__survey_release(file);
    load__meter_pass(load, file);
    rc = load__progress_report(load);
out:
    return rc;
}

static ftk_status
compression_prepare(struct load *load)
{
    kiln_compression_info info = KILN_COMPRESSION_INFO_INIT;
    kiln_txn *txn = load->sink->txn;
    ftk_status rc;

    if (load->request.compresses) /* its first use changes the data format */
        return load->request.is_dry_run
                   ? FTK_OK
                   : kiln_container_compress(txn, load->container, KILN_COMPRESS_ON);
    rc = kiln_container_compression(txn, load->container, KILN_MEASURE_NONE, &info);
    load->may_suggest = !info.enabled && load->request.suggests_compression;
    return rc;
}

ftk_status
load__store(struct load *load)
{
    kiln_container resumed;
    ftk_status rc;

    FTK_TRY(load__begin(load));
    if (load->untidy && !load->resumable)
        FTK_TRY(load__marks_tidy(load));
    resumed = load->container;
    load->sink->replaces = load->request.replaces;
    FTK_TRY(load_sink_start(load->sink, load->request.creates));
    load->container = load->sink->target.container;
    /* A pipe cannot be read again to find a duplicate's line. */
    const bool is_pipe = load->files->real == NULL && load->options.frame == NULL;

    load->sink->checks_unique = load->sink->defers_unique &&
                                (load->rejects != NULL || (is_pipe && !load->request.replaces));
    if (load->earlier > 0 && load->container != resumed && load->sink->cluster == NULL)
        FTK_TRY(FTK_FAIL(FTK_STATE, "the container has been dropped during the load"));
    FTK_TRY(compression_prepare(load));
    if (load->resumable && load->options.several)
        FTK_TRY(load__surveys_save(load, load->file_count));
    if (load->resumable && load->sink->stores_early) {
        FTK_TRY(load__commit(load)); /* so that no file has records without a mark */
        FTK_TRY(load__begin(load));
    }
    load->batch = load->request.batch;
    if (load->batch == 0 && load->options.several)
        load->batch = BATCH_FIRST;
    if (load->batch == 0 && load->sink->spills_early)
        txn_spill_early(load->sink->txn); /* the close follows this one transaction */
    load->batch_ns = ftk_clock_ns();
    load__meter_begin(load, true);
    for (size_t i = 0; i < load->file_count; i++) {
        if (load__is_done(&load->files[i]) && !load->files[i].verifies)
            continue;
        load->file = &load->files[i];
        FTK_TRY(file_store(load));
    }
    if (load->options.several) /* an error of the commit may concern any file of the batch */
        load->file = NULL;
    if (!load->request.is_dry_run)
        FTK_TRY(load__commit(load));
    (void)load__marks_number(load); /* every record is stored, and the next load tries again */
out:
    load__meter_end(load);
    return rc;
}
