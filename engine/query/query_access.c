/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_access.c -- reads the records or index entries of a plan, and filters them.
 *
 * A record that is read is tested against the whole filter, so an id may be stale or approximate.
 * Without the record, only the conjuncts that the plan does not guarantee are tested.
 */
#include "engine/query/query_record.h"

enum {
    SCAN_BYTES = 32 << 10,     /* of one step of a scan: they stay in the first-level cache */
    FETCH_VALUE_MAX = 8 << 10, /* a larger record is not kept in a batch, but read when it is due */
    FETCH_FIRST = 64,
    SIZE_ABSENT = UINT32_MAX,
    SIZE_UNREAD = UINT32_MAX - 1,
};

/* ---- one record ------------------------------------------------------------------------------ */

FTK_INLINE ftk_status
match_take(struct kiln_query *query)
{
    return query->grouped ? query_groups_add(query) : query_row_add(query);
}

FTK_NOINLINE ftk_status
malformed_fail(const struct kiln_query *query)
{
    return FTK_FAIL(FTK_CORRUPT, "container '%s', record %llu: malformed record",
                    query->container->name, (unsigned long long)ftk_get_le64(query->id));
}

FTK_INLINE ftk_status
body_visit(struct kiln_query *query, const uint8_t *body, size_t size)
{
    if (FTK_UNLIKELY(!query_record_split(query, body, size)))
        return malformed_fail(query);
    for (const struct query_cond *cond = query->conjuncts; cond != NULL; cond = cond->next)
        if (!query_cond_holds(query, cond))
            return FTK_OK;
    return match_take(query);
}

/* Read the record with the current id by itself, whatever its size. */
FTK_NOINLINE ftk_status
large_visit(struct kiln_query *query)
{
    struct kiln_record *record = &query->large;
    ftk_status rc = records_read(query->state, query->container, ftk_get_le64(query->id), record);

    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    query->work += (uint32_t)(record->body_bytes / 256);
    return body_visit(query, record->body != NULL ? record->body : query->id, record->body_bytes);
}

FTK_NOINLINE ftk_status
marked_visit(struct kiln_query *query, kiln_slice value)
{
    struct record_stored stored;

    if (!record_marks_get(&value, &stored))
        return malformed_fail(query);
    return stored.in_parts ? large_visit(query) : body_visit(query, value.data, value.size);
}

/* A value of the container (records_format.h, 3). */
FTK_INLINE ftk_status
value_visit(struct kiln_query *query, uint64_t id, const uint8_t *value, size_t size)
{
    ftk_put_le64(query->id, id);
    if (FTK_UNLIKELY(size > 0 && *value <= RECORD_MARK_PARTS))
        return marked_visit(query, (kiln_slice){value, size});
    return body_visit(query, value, size);
}

/* The cells that the plan covers are set. */
static ftk_status
entry_visit(struct kiln_query *query, uint64_t id)
{
    uint64_t exact = query->plan.exact;

    ftk_put_le64(query->id, id);
    for (const struct query_cond *cond = query->conjuncts; cond != NULL; cond = cond->next) {
        if ((exact & 1) == 0 && !query_cond_holds(query, cond))
            return FTK_OK;
        exact >>= 1;
    }
    return match_take(query);
}

static bool
pauses(const struct kiln_query *query)
{
    return query->source_done || query_batch_is_full(query);
}

/* ---- a scan ---------------------------------------------------------------------------------- */

/* The ids up to this one are done. */
static void
id_pass(struct query_plan *plan, uint64_t id)
{
    if (plan->backward ? id <= plan->id_low : id >= plan->id_high)
        plan->exhausted = true;
    else if (plan->backward)
        plan->id_high = id - 1;
    else
        plan->id_low = id + 1;
}

/* The next entries.  If the first does not fit, it comes alone and without its value. */
static ftk_status
scan_read(struct kiln_query *query, kiln_entries *entries)
{
    const struct query_plan *plan = &query->plan;
    kiln_status (*many)(kiln_cursor *, kiln_entries *) =
        plan->backward ? kiln_cursor_prev_many : kiln_cursor_next_many;
    struct query_cursor *cursor = &query->records;
    uint8_t key[8];
    ftk_status rc;

    FTK_TRY(query_cursor_open(query, cursor, query->container->coll));
    if (!cursor->stepping) {
        ftk_put_be64(key, plan->backward ? plan->id_high : plan->id_low);
        extension_cursor_scans(cursor->handle, true);
        FTK_TRY((plan->backward ? kiln_cursor_seek_before : kiln_cursor_seek)(cursor->handle, key,
                                                                              sizeof(key)));
        entries->flags = KILN_ENTRIES_HERE;
        cursor->stepping = true;
    }
    rc = many(cursor->handle, entries);
    if (rc == FTK_TRUNCATED) {
        entries->flags |= KILN_ENTRIES_KEYS;
        entries->capacity = 1;
        rc = many(cursor->handle, entries);
    }
out:
    return rc;
}

static ftk_status
scan_step(struct kiln_query *query)
{
    struct query_plan *plan = &query->plan;
    uint8_t *bytes = ftk_buffer_reserve(&query->fetch.values, SCAN_BYTES);
    size_t offsets[2 * QUERY_RUN_MAX + 1];
    kiln_entries entries = {.size = sizeof(entries),
                            .bytes = bytes,
                            .bytes_capacity = SCAN_BYTES,
                            .offsets = offsets,
                            .capacity = QUERY_RUN_MAX};
    const uint64_t low = plan->id_low, width = plan->id_high - low;
    uint64_t id = 0;
    size_t i;
    ftk_status rc;

    if (query->fetch.wanted < entries.capacity)
        entries.capacity = query->fetch.wanted;
    if (width < entries.capacity)
        entries.capacity = (size_t)width + 1;
    FTK_TRY(ftk_buffer_status(&query->fetch.values));
    rc = scan_read(query, &entries);
    plan->exhausted = rc == FTK_NOTFOUND;
    FTK_TRY(plan->exhausted ? FTK_OK : rc);
    for (i = 0; i < entries.count; i++) {
        const size_t *at = &offsets[2 * i];
        if (FTK_UNLIKELY(at[1] - at[0] != sizeof(id)))
            FTK_TRY(FTK_FAIL(FTK_CORRUPT, "container '%s': invalid key of %zu bytes",
                             query->container->name, at[1] - at[0]));
        id = ftk_get_be64(bytes + at[0]);
        if (FTK_UNLIKELY(id - low > width))
            break;
        if (FTK_UNLIKELY((entries.flags & KILN_ENTRIES_KEYS) != 0)) {
            ftk_put_le64(query->id, id);
            FTK_TRY(large_visit(query));
        } else {
            FTK_TRY(value_visit(query, id, bytes + at[1], at[2] - at[1]));
        }
    }
    if (entries.count > 0)
        id_pass(plan, id);
    query->stat.records_read += i;
    rc = query_tick(query, (uint32_t)i);
out:
    return rc;
}

/* ---- records by id --------------------------------------------------------------------------- */

static int
value_store(void *context, size_t i, kiln_slice value)
{
    struct query_fetch *fetch = context;

    if (value.data == NULL) {
        fetch->sizes[i] = SIZE_ABSENT;
    } else if (value.size <= FETCH_VALUE_MAX) {
        fetch->offsets[i] = (uint32_t)fetch->values.size;
        fetch->sizes[i] = (uint32_t)value.size;
        ftk_buffer_add(&fetch->values, value.data, value.size);
    }
    return 0;
}

/* Copy the records of fetch->ids.  The searches overlap, in memory and on the device. */
static ftk_status
fetch_read(struct kiln_query *query)
{
    struct query_fetch *fetch = &query->fetch;
    uint8_t bytes[QUERY_FETCH_MAX][8];
    kiln_slice keys[QUERY_FETCH_MAX];
    struct extension_peek peek;
    ftk_status rc = FTK_OK;

    ftk_buffer_reserve(&fetch->values, 1); /* so that an empty record has an address */
    for (uint32_t i = 0; i < fetch->count; i++) {
        ftk_put_be64(bytes[i], fetch->ids[i]);
        keys[i] = (kiln_slice){bytes[i], sizeof(bytes[i])};
        fetch->sizes[i] = SIZE_UNREAD;
    }
    if (fetch->count > 1) {
        rc = kiln_get_many(query->txn, query->container->coll, keys, fetch->count, value_store,
                           fetch);
    } else if (fetch->count == 1) {
        rc = extension_peek(query->txn, query->container->coll, keys[0], &peek);
        if (rc == FTK_OK) {
            value_store(fetch, 0, peek.value);
            extension_peek_end(query->txn, &peek);
        } else if (rc == FTK_NOTFOUND) {
            fetch->sizes[0] = SIZE_ABSENT;
            rc = FTK_OK;
        }
    }
    return rc == FTK_OK || rc == FTK_TOOBIG ? ftk_buffer_status(&fetch->values) : rc;
}

static ftk_status
fetch_visit(struct kiln_query *query)
{
    struct query_fetch *fetch = &query->fetch;
    uint32_t first = fetch->next;
    ftk_status rc = FTK_OK;

    for (; fetch->next < fetch->count && !pauses(query); fetch->next++) {
        uint32_t i = fetch->next;
        if (fetch->sizes[i] == SIZE_UNREAD) {
            ftk_put_le64(query->id, fetch->ids[i]);
            FTK_TRY(large_visit(query));
        } else if (fetch->sizes[i] != SIZE_ABSENT) {
            FTK_TRY(value_visit(query, fetch->ids[i], fetch->values.bytes + fetch->offsets[i],
                                fetch->sizes[i]));
        }
    }
    query->stat.records_read += fetch->next - first;
    rc = query_tick(query, fetch->next - first);
out:
    return rc;
}

/* ---- an index -------------------------------------------------------------------------------- */

/* Write a number as a record stores it, but for the zero bytes at its end. */
static uint32_t
number_store(const struct keycode_part *part, uint8_t *to)
{
    uint64_t bits = (uint64_t)part->integer;

    if (part->type == KILN_DOUBLE) {
        memcpy(&bits, &part->real, sizeof(bits));
        bits = __builtin_bswap64(bits);
    } else if (part->type != KILN_BOOL) {
        bits = bits << 1 ^ (0 - (bits >> 63));
    }
    ftk_put_le64(to, bits);
    return bits == 0 ? 0 : (71 - (uint32_t)__builtin_clzll(bits)) / 8;
}

/* Fill the cells from an index key, which query_walk_next has partly checked. */
static ftk_status
key_visit(struct kiln_query *query, const struct query_index *index, struct ftk_span key,
          uint64_t id)
{
    uint8_t payloads[KILN_KEY_MAX + 8 * KILN_INDEX_PARTS_MAX], *to = payloads;
    const uint8_t *at = key.bytes;

    for (uint32_t p = 0; p < index->index->part_count; p++) {
        const struct dict_part *part = &index->index->parts[p];
        struct keycode_part value;
        uint32_t size;

        at = keycode_part_get(at, key.bytes + key.size, (kiln_type)part->type,
                              (part->flags & KILN_DESCENDING) != 0, to, &value);
        if (at == NULL)
            return FTK_FAIL(FTK_CORRUPT, "index '%s': malformed key", index->index->name);
        if (index->slots[p] == 0)
            continue;
        size =
            query_type_is_text(part->type) ? (uint32_t)value.text_bytes : number_store(&value, to);
        query->cells[index->slots[p]] = (struct query_cell){to, size, value.type != 0};
        to += size;
    }
    return entry_visit(query, id);
}

static ftk_status
index_step(struct kiln_query *query)
{
    struct query_plan *plan = &query->plan;
    struct query_fetch *fetch = &query->fetch;
    uint32_t most = plan->reads_records ? fetch->wanted : QUERY_POLL_WORK;
    struct ftk_span key = {0};
    uint64_t id;
    ftk_status rc;

    FTK_TRY(query_walk_begin(query, &plan->walk));
    do {
        rc = query_walk_next(query, &plan->walk, &key, &id);
        plan->exhausted = rc == FTK_NOTFOUND;
        FTK_TRY(rc);
        if (plan->reads_records)
            fetch->ids[fetch->count++] = id;
        else
            FTK_TRY(key_visit(query, plan->walk.range->index, key, id));
    } while (--most > 0 && !pauses(query));
    rc = query_walk_pause(query, &plan->walk, key);
out:
    return plan->exhausted ? FTK_OK : rc;
}

/* ---- a stream -------------------------------------------------------------------------------- */

/* If the ids do not fit in memory, a scan finds the same records in the same order. */
static ftk_status
stream_open(struct kiln_query *query)
{
    struct query_plan *plan = &query->plan;
    ftk_status rc = plan->stream->kind->open(query, plan->stream);

    if (rc != FTK_TOOBIG)
        return rc;
    query_streams_release(plan);
    plan->access = ACCESS_SCAN;
    plan->reads_records = true;
    return FTK_OK;
}

static ftk_status
stream_step(struct kiln_query *query)
{
    struct query_plan *plan = &query->plan;
    struct query_fetch *fetch = &query->fetch;
    struct query_stream *stream = plan->stream;
    uint32_t most = plan->reads_records ? fetch->wanted : QUERY_POLL_WORK, done = 0;
    ftk_status rc;

    do {
        FTK_TRY(query_stream_seek(query, stream, plan->id_low));
        plan->exhausted = stream->ended || stream->id > plan->id_high;
        if (plan->exhausted)
            break;
        id_pass(plan, stream->id);
        if (plan->reads_records)
            fetch->ids[fetch->count++] = stream->id;
        else
            FTK_TRY(entry_visit(query, stream->id));
    } while (++done < most && !plan->exhausted && !pauses(query));
    rc = query_tick(query, done);
out:
    return rc;
}

/* ---- counts ---------------------------------------------------------------------------------- */

static ftk_status
keys_count(struct kiln_query *query, kiln_coll coll, const struct query_span *span)
{
    kiln_slice start = {span->start.bytes, span->start.size};
    kiln_slice end = {span->end.bytes, span->end.size};
    uint64_t count;
    ftk_status rc = FTK_OK;

    if (ftk_bytes_compare(start.data, start.size, end.data, end.size) >= 0)
        return rc;
    FTK_TRY(kiln_range_count(query->txn, coll, &start, &end, &count));
    query_groups_count(query, count);
    rc = query_tick(query, 16);
out:
    return rc;
}

static ftk_status
count_step(struct kiln_query *query)
{
    const struct query_range *range = query->plan.walk.range;
    uint8_t low[8], high[9] = {0};
    ftk_status rc = FTK_OK;

    query->plan.exhausted = true;
    if (query->plan.access == ACCESS_SCAN) {
        ftk_put_be64(low, query->plan.id_low);
        ftk_put_be64(high, query->plan.id_high);
        return keys_count(query, query->container->coll,
                          &(struct query_span){{low, sizeof(low)}, {high, sizeof(high)}, 0});
    }
    for (uint32_t i = 0; i < range->span_count && rc == FTK_OK; i++)
        rc = keys_count(query, range->index->index->coll, &range->spans[i]);
    return rc;
}

/* ---- a step ---------------------------------------------------------------------------------- */

static ftk_status
access_open(struct kiln_query *query)
{
    struct query_plan *plan = &query->plan;
    uint64_t wanted = plan->first_only                ? 1
                      : query->grouped || plan->sorts ? UINT64_MAX
                                                      : query->wanted;

    query->fetch.count = query->fetch.next = 0;
    query->fetch.wanted = wanted < FETCH_FIRST ? (uint32_t)wanted : FETCH_FIRST;
    query->records.stepping = false;
    plan->opened = true;
    plan->exhausted = plan->access == ACCESS_NOTHING || plan->id_low > plan->id_high;
    return plan->access == ACCESS_IDS && !plan->exhausted ? stream_open(query) : FTK_OK;
}

ftk_status
query_access_step(struct kiln_query *query)
{
    struct query_plan *plan = &query->plan;
    struct query_fetch *fetch = &query->fetch;
    ftk_status rc = FTK_OK;

    if (!plan->opened)
        FTK_TRY(access_open(query));
    if (fetch->next == fetch->count && !plan->exhausted) {
        fetch->count = fetch->next = 0;
        ftk_buffer_clear(&fetch->values);
        if (plan->counts && !plan->reads_records)
            FTK_TRY(count_step(query));
        else if (plan->access == ACCESS_SCAN)
            FTK_TRY(scan_step(query));
        else
            FTK_TRY(plan->access == ACCESS_INDEX ? index_step(query) : stream_step(query));
        if (fetch->count > 0)
            FTK_TRY(fetch_read(query));
        fetch->wanted = fetch->wanted < QUERY_FETCH_MAX / 2 ? 2 * fetch->wanted : QUERY_FETCH_MAX;
    }
    if (fetch->next < fetch->count)
        FTK_TRY(fetch_visit(query));
    query->source_done |= plan->exhausted && fetch->next == fetch->count;
out:
    return rc;
}
