/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/load_extent.c -- whether the records of an earlier load are still stored.
 *
 * A user may delete them before repeating the command.  So each mark has the load's *extent*: the
 * container's count and its highest id, both before the load and at the mark.
 *
 *     ids    1 ... id_before | the load's records ... id | later records
 *
 * SQL reuses the highest ids after a delete, so the extent also has a hash of the record `id`.
 * A load into a cluster knows no ids, and computes the count from the records that it has sent.
 * Partitions may have stored more than that, and other writers change the count too.  So the cluster
 * also keeps *witnesses* of the file's records (batch/batch_witness.h).
 *
 * A record with another hash counts as updated while the count and the highest id are the same.
 */
#include <inttypes.h>

#include "engine/records/store/records_loader.h"
#include "kiln_ranges.h"
#include "load/load_internal.h"

/* The highest id below `end`, or of all if that is 0, and its hash.  The count stays as it is. */
static ftk_status
last_find(const struct load *load, uint64_t end, struct load_census *census)
{
    kiln_record_cursor *cursor = NULL;
    kiln_record *record = NULL;
    ftk_status rc;

    census->id = census->hash = 0;
    FTK_TRY(kiln_record_new(&record));
    FTK_TRY(kiln_record_cursor_open(load->sink->txn, load->container, end, &cursor));
    FTK_TRY(kiln_record_cursor_prev(cursor, &census->id, record));
    census->hash = records_loader_hash(record, census->id);
out:
    kiln_record_cursor_close(cursor);
    kiln_record_free(record);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* The count, the highest id and its hash: of the container, or of the ids that `within` spans. */
static ftk_status
census_take(const struct load *load, const struct load_extent *within, struct load_census *out)
{
    kiln_record_cursor *cursor = NULL;
    kiln_record *record = NULL;
    uint64_t id;
    ftk_status rc;

    *out = (struct load_census){0};
    if (load->sink->cluster != NULL) {
        out->count = load->sink->count;
        return FTK_OK;
    }
    FTK_TRY(kiln_record_new(&record));
    FTK_TRY(kiln_record_cursor_open(load->sink->txn, load->container,
                                    within != NULL ? within->after.id + 1 : 0, &cursor));
    FTK_TRY(kiln_record_cursor_prev(cursor, &out->id, record));
    out->hash = records_loader_hash(record, out->id);
    if (within == NULL)
        rc = kiln_container_count(load->sink->txn, load->container, &out->count);
    for (id = out->id; within != NULL && rc == FTK_OK && id > within->before.id; out->count++)
        rc = kiln_record_cursor_prev(cursor, &id, record);
out:
    kiln_record_cursor_close(cursor);
    kiln_record_free(record);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
load__extent_begin(struct load *load)
{
    const ftk_status rc = load->has_extent ? FTK_OK : census_take(load, NULL, &load->extent.after);

    if (!load->has_extent)
        load->extent = (struct load_extent){
            .run = load->run, .before = load->extent.after, .after = load->extent.after};
    load->has_extent = true;
    return rc;
}

ftk_status
load__extent_write(const struct load *load, struct load_mark *mark)
{
    /* An extent that lacks the file's earlier records could not show that they are deleted. */
    const bool covers = mark->position.rows == 0 || mark->extent.run == load->extent.run;

    FTK_ASSERT(load->has_extent);
    mark->extent = load->extent;
    mark->extent.run = covers ? load->extent.run : 0;
    if (load->sink->cluster != NULL)
        return FTK_OK;
    if (!load->resumable) /* after a large load, a count could read every key */
        return last_find(load, 0, &mark->extent.after);
    return census_take(load, NULL, &mark->extent.after);
}

ftk_status
load__finished_check(const struct load *load, const struct load_mark *mark, bool *deleted_out)
{
    const struct load_extent *extent = &mark->extent;
    const uint64_t added = extent->after.count - extent->before.count;
    const bool is_known = extent->run != 0;
    const bool is_dense = added > 0 && extent->after.id - extent->before.id == added;
    const uint64_t expected = is_known && added < mark->position.rows ? added : mark->position.rows;
    struct load_census census;
    ftk_status rc = FTK_OK;

    FTK_ASSERT((mark->flags & LOAD_MARK_DONE) != 0);
    *deleted_out = false;
    if (is_known && is_dense && load->sink->cluster == NULL) {
        FTK_TRY(last_find(load, extent->after.id + 1, &census));
        *deleted_out = census.id <= extent->before.id;
    }
    if (*deleted_out || expected == 0 || load->request.allows_changes)
        return FTK_OK;
    FTK_TRY(census_take(load, NULL, &census));
    if (census.count <= expected / 2)
        rc = FTK_FAIL(FTK_CONFLICT,
                      "the file was loaded with %" PRIu64 " records, but the container has only "
                      "%" PRIu64 "; --restart loads it again, and --allow-changes skips it",
                      mark->position.rows, census.count);
out:
    return rc;
}

/* The latest extent of the file's load.  For a mark without one, assume that only loads have
 * written to the container, and that this file's records were the last. */
static struct load_extent
extent_of(const struct load *load, const struct load_mark *mark, uint64_t marked)
{
    const uint64_t rows = mark->position.rows, id = mark->id_last;
    struct load_extent latest = mark->extent;

    if (latest.run == 0)
        return (struct load_extent){.before = {marked - rows, id > rows ? id - rows : 0, 0},
                                    .after = {marked, id, 0},
                                    .appends = 1};
    for (const struct load_file *file = load->files; file < load->files + load->file_count; file++)
        if (file->mark.extent.run == latest.run &&
            file->mark.extent.after.count > latest.after.count)
            latest = file->mark.extent;
    return latest;
}

ftk_status
load__extent_check(struct load *load, const struct load_file *file, uint64_t marked,
                   bool *deleted_out)
{
    struct load_extent extent = extent_of(load, &file->mark, marked);
    const uint64_t added = extent.after.count - extent.before.count;
    const bool known = extent.run != 0;
    const bool dense = added > 0 && extent.after.id - extent.before.id == added;
    const bool corrected = file->mark.position.rows > 0 &&
                           (file->mark.flags & LOAD_MARK_STOPPED) != 0 &&
                           file->mark.stamp.modified_ns != file->stamp.modified_ns;
    struct load_census now, left = {0};
    struct load_witnesses found;
    bool doubt = false;
    ftk_status rc;

    *deleted_out = false;
    FTK_TRY(census_take(load, NULL, &now));
    FTK_TRY(load__place_witnesses(load, &file->key, &found));
    const bool is_updated = found.gone == 0 && now.count == extent.after.count;
    const bool witnessed = found.same > 0 || (found.changed > 0 && is_updated);
    /* Records that replace by id can be stored again. */
    const bool is_repeatable = extent.appends == 0 && load->request.replaces;
    /* Other records may have been deleted, or rows ignored. */
    const bool is_intact = found.same > 0 && found.gone + found.changed == 0 && !is_repeatable;

    if (now.count != extent.after.count || (known && (now.id == 0 || now.id != extent.after.id))) {
        if (extent.after.id != 0)
            FTK_TRY(census_take(load, &extent, &left));
        doubt = dense ? left.count < added : now.count < extent.after.count && !is_intact;
        doubt |= known && left.hash != extent.after.hash;
        doubt |= found.gone + found.changed > 0 && !is_updated;
        /* A stored extent may lack witnesses, and other writers can hide a deletion. */
        doubt |= !witnessed && left.count == 0 && (corrected || !known) &&
                 now.count > extent.after.count && now.count != marked;
        doubt &= !load->request.allows_changes;
        *deleted_out =
            known && !witnessed && left.count == 0 && (dense || now.count == extent.before.count);
        *deleted_out |= doubt && is_repeatable && file->mark.position.rows > 0;
        if (is_intact && now.count < extent.after.count && load->request.rejects == NULL)
            load__note(load,
                       "the container's count is %" PRIu64 " lower than the unfinished load "
                       "expects; a deleted record is not stored again",
                       extent.after.count - now.count);
        /* The next marks describe what is stored now. */
        extent.before.count = dense ? now.count - left.count : extent.before.count;
        extent.after.count = now.count < extent.after.count ? now.count : extent.after.count;
    }
    FTK_ASSERT(known || !*deleted_out);
    if (!*deleted_out) {
        load->extent = extent;
        load->has_extent = true;
        load->in_doubt |= doubt;
    }
out:
    return rc;
}
