/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_absent.c -- the records that lack the first field of an index.
 *
 * A record without any field of an index has no entry, so only a scan can find it.  But the counts
 * of records and entries say how many such *absent* records there are.  If they are few, a search
 * takes these steps, and ends as soon as it has that many:
 * 1. It checks the *hints*: the ids that the last search for this index has found.
 * 2. It scans the newest records.
 * 3. It scans from the first record on.
 *
 * Every hint is checked against its record.  So hints need no lock, and those of another snapshot,
 * index or database only cost time.
 */
#include "engine/query/query_nan.h"
#include "engine/records/search/index_range.h"
#include "ftk/checksum.h"

enum { HINT_SETS = 32, NEWEST_RECORDS = 1024 };

static _Atomic uint64_t hint_sets[HINT_SETS][QUERY_ABSENT_MAX]; /* each ends at a 0, unless full */

ftk_status
query_absent_count(struct kiln_query *query, struct query_index *index, bool estimates,
                   uint64_t *count_out)
{
    const struct dict_index *defined = index->index;
    uint64_t entries, missing = 0;
    kiln_key start, end;
    bool exact, has_nan;
    ftk_status rc;

    *count_out = UINT64_MAX;
    FTK_TRY(query_index_prepare(query, index));
    FTK_TRY(extension_count_estimate(query->txn, defined->coll, &entries, &exact));
    if (!exact || defined->container == 0 || index->traits.repeated != 0 || defined->test_count > 0)
        goto out;
    FTK_TRY(query_nan_find(query, index, 0, (struct ftk_span){0}, &has_nan));
    if (has_nan)
        goto out;
    if (defined->part_count > 1 || defined->total) { /* such a record may have an entry */
        uint8_t *after = keycode_missing_put(start.data, (kiln_type)defined->parts[0].type);
        if ((defined->parts[0].flags & KILN_DESCENDING) != 0)
            keycode_invert(start.data, after);
        kiln_slice low = {start.data, (size_t)(after - start.data)};
        index_key_set(&end, low.data, low.size);
        index_key_pass(&end);
        kiln_slice high = {end.data, end.size};
        FTK_TRY(kiln_range_estimate(query->txn, defined->coll, low, high, &missing));
        if (!estimates && missing <= QUERY_ABSENT_MAX)
            FTK_TRY(kiln_range_count(query->txn, defined->coll, &low, &high, &missing));
    }
    if (entries <= query->record_count)
        *count_out = query->record_count - entries + missing;
out:
    return rc;
}

static int
progress_pass(void *query, const kiln_query_stat *stat)
{
    (void)stat;
    return query_poll(query) != FTK_OK;
}

/* Append the absent records whose ids satisfy `op`, until the stream has `wanted`. */
static ftk_status
absent_append(struct kiln_query *query, struct query_stream *stream, uint32_t op,
              kiln_datum operand, size_t wanted)
{
    const struct dict_part *part = &stream->index->index->parts[0];
    kiln_field fields[KILN_RECORD_DEPTH_MAX + 1];
    const kiln_term terms[] = {{.op = op},
                               {.op = KILN_OP_EXISTS, .path = {fields, part->path_count + 1u, 0}},
                               {.op = KILN_OP_NOT},
                               {.op = KILN_OP_AND, .operands = 2}};
    const kiln_query_options options = {.size = sizeof(options),
                                        .container = query->options.container,
                                        .flags = KILN_QUERY_NO_INDEX | KILN_QUERY_FIRST,
                                        .where = terms,
                                        .where_count = 4,
                                        .progress = progress_pass,
                                        .progress_context = query};
    const kiln_query_args args = {.size = sizeof(args),
                                  .values = &operand,
                                  .value_count = 1,
                                  .limit = wanted - stream->count};
    kiln_query *search = NULL;
    kiln_rows rows;
    ftk_status rc = FTK_OK;

    if (stream->count == wanted)
        return rc;
    for (uint32_t i = 0; i <= part->path_count; i++)
        fields[i] = i < part->path_count ? part->path[i] : part->field;
    FTK_TRY(kiln_query_new(query->txn, &options, &search));
    FTK_TRY(kiln_query_start(search, query->txn, &args));
    while ((rc = kiln_query_next(search, query->txn, 0, &rows)) == FTK_OK) {
        FTK_ASSERT(rows.count <= wanted - stream->count);
        memcpy((uint64_t *)(uintptr_t)stream->ids + stream->count, rows.ids,
               rows.count * sizeof(*rows.ids));
        stream->count += rows.count;
    }
    query->stat.records_read += search->stat.records_read;
    rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
out:
    kiln_query_free(search);
    extension_enter(query->txn); /* the public calls have left the records layer */
    return rc;
}

ftk_status
query_absent_open(struct kiln_query *query, struct query_stream *stream)
{
    const uint64_t place[] = {(uintptr_t)extension_db(query->txn), stream->index->index->number};
    _Atomic uint64_t *hints = hint_sets[ftk_checksum(place, sizeof(place), 0) % HINT_SETS];
    kiln_datum *list, from = {.type = KILN_DATUM_ID, .integer = 1};
    uint32_t hint_count = 0;
    uint64_t wanted, *ids;
    ftk_status rc;

    FTK_TRY(query_records_count(query));
    FTK_TRY(query_absent_count(query, stream->index, false, &wanted));
    if (wanted > QUERY_ABSENT_MAX)
        FTK_TRY(FTK_ANSWER(FTK_TOOBIG, "too many records lack the field"));
    FTK_TRY(QUERY_NEW(&query->run, &ids, wanted + 1));
    stream->ids = ids;
    while (hint_count < QUERY_ABSENT_MAX && wanted > 0 && hints[hint_count] != 0)
        hint_count++;
    FTK_TRY(QUERY_NEW(&query->run, &list, hint_count + 1));
    for (uint32_t i = 0; i < hint_count; i++)
        list[i] = (kiln_datum){.type = KILN_DATUM_ID, .integer = (int64_t)hints[i]};
    FTK_TRY(absent_append(query, stream, KILN_OP_IN,
                          (kiln_datum){.type = KILN_DATUM_LIST, .size = hint_count, .list = list},
                          wanted));
    if (stream->count == wanted)
        goto out;
    if (query->record_count > NEWEST_RECORDS) {
        kiln_datum newest = from;
        newest.integer = (int64_t)(query->record_count - NEWEST_RECORDS);
        while (stream->count > 0 && ids[stream->count - 1] >= (uint64_t)newest.integer)
            stream->count--;
        FTK_TRY(absent_append(query, stream, KILN_OP_GE, newest, wanted));
    }
    if (stream->count < wanted) {
        stream->count = 0;
        FTK_TRY(absent_append(query, stream, KILN_OP_GE, from, wanted));
    }
    for (size_t i = 0; i <= stream->count && i < QUERY_ABSENT_MAX; i++)
        atomic_store_explicit(&hints[i], i < stream->count ? ids[i] : 0, memory_order_relaxed);
out:
    return rc;
}

ftk_status
query_stream_of_absent(struct kiln_query *query, struct query_index *index, uint64_t count,
                       struct query_stream **stream_out)
{
    ftk_status rc = query_stream_of_ids(query, NULL, 0, stream_out);

    if (rc == FTK_OK) {
        (*stream_out)->kind = &query_stream_absent;
        (*stream_out)->index = index;
        (*stream_out)->rows = (double)count;
        (*stream_out)->startup = COST_FETCH * (double)count + 8 * COST_SEEK;
        (*stream_out)->unverified = true;
    }
    return rc;
}
