/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_access.c -- reads the records or index entries of a plan, and filters them.
 *
 * A record that is read is tested against the whole filter, so an id may be stale or approximate.
 * Without the record, only the conjuncts that the plan does not guarantee are tested.
 */
#include "engine/db/extension_run.h"
#include "engine/query/query_large.h"
#include "engine/query/query_record.h"
#include "engine/records/codec/record_fills.h"

enum {
    SIEVE_PAUSE = 15,          /* steps of a scan */
    FETCH_VALUE_MAX = 8 << 10, /* a larger record is not kept in a batch, but read when it is due */
    FETCH_FIRST = 64,
    SECTION_FETCH_FIRST = 4, /* if an earlier section has enough rows */
    NEIGHBOUR_GAP_MAX = 4,
    NEIGHBOUR_RETRY = 64,
    SIZE_ABSENT = UINT32_MAX,
    SIZE_UNREAD = UINT32_MAX - 1,
};

/* ---- one record ------------------------------------------------------------------------------ */

FTK_INLINE ftk_status
match_take(struct kiln_query *query)
{
    if (FTK_LIKELY(query->plan.plain_rows))
        return query_row_add_plain(query);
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
    if (FTK_UNLIKELY(query->plan.gap != NULL) && /* a hidden NaN belongs to the gap */
        query->plan.in_gap == (query->cells[query->order.at[0].slot].count > 0))
        return FTK_OK;
    for (const struct query_cond *cond = query->conjuncts; cond != NULL; cond = cond->next)
        if (!query_cond_holds(query, cond))
            return FTK_OK;
    return match_take(query);
}

/* Read the record with the current id by itself, whatever its size. */
FTK_NOINLINE ftk_status
large_visit(struct kiln_query *query, kiln_slice head)
{
    struct kiln_record *record = &query->large;
    ftk_status rc = query_large_read(query, head);

    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    return body_visit(query, record->body != NULL ? record->body : query->id, record->body_bytes);
}

FTK_NOINLINE ftk_status
marked_visit(struct kiln_query *query, kiln_slice value)
{
    const kiln_slice head = value;
    struct record_stored stored;

    if (!record_marks_get(&value, &stored))
        return malformed_fail(query);
    if (stored.in_parts)
        return large_visit(query, head);
    const ftk_status rc = query_body_fill(query, &stored, &value);

    return rc == FTK_OK ? body_visit(query, value.data, value.size) : rc;
}

/* A value of the container (records_format.h, 3). */
FTK_INLINE ftk_status
value_visit(struct kiln_query *query, uint64_t id, const uint8_t *value, size_t size)
{
    ftk_put_le64(query->id, id);
    if (FTK_UNLIKELY(id <= query->filled_id || (size > 0 && *value <= RECORD_MARK_LAST)))
        return marked_visit(query, (kiln_slice){value, size});
    return body_visit(query, value, size);
}

/* The cells that the plan covers are set. */
static ftk_status
entry_visit(struct kiln_query *query, uint64_t id)
{
    uint64_t exact = query->plan.exact;

    FTK_DEBUG_ASSERT(!query->plan.reads_records);
    ftk_put_le64(query->id, id);
    if (query->mirror != 0) {
        ftk_put_le64(query->mirrored, id << 1); /* as a record stores a positive integer */
        query->cells[query->mirror] = (struct query_cell){query->mirrored, sizeof(id), 1, KILN_INT};
    }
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

/* Records of one leaf, borrowed from the cursor. */
struct run {
    uint32_t count;
    uintptr_t ahead; /* from this leaf to the next */
    uint64_t ids[QUERY_RUN_MAX];
    struct ftk_span values[QUERY_RUN_MAX];
};

/* One comparison of the filter, in the form that a tight loop needs. */
struct sieve {
    size_t field;
    bool first_only;
    uint64_t low, width;
    struct ftk_span text;
    struct ftk_span below, above; /* inclusive bounds of a text; bytes NULL: none */
};

/* The next leaf is much like this one, so it is loaded at the pace at which this one is read. */
FTK_INLINE void
value_prefetch(struct ftk_span value, uintptr_t ahead)
{
    FTK_PREFETCH((const void *)((uintptr_t)value.bytes + ahead));
    FTK_PREFETCH((const void *)((uintptr_t)value.bytes + ahead + 64));
}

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

/* Move to the next record.  A value that is left to large_visit has no bytes. */
static ftk_status
scan_move(struct kiln_query *query, uint64_t *id_out, struct ftk_span *value_out)
{
    const struct query_plan *plan = &query->plan;
    struct query_cursor *cursor = &query->records;
    kiln_slice key, value;
    uint8_t first[8];
    ftk_status rc;

    FTK_TRY(query_cursor_open(query, cursor, query->container->coll));
    if (cursor->stepping) {
        FTK_TRY((plan->backward ? kiln_cursor_prev : kiln_cursor_next)(cursor->handle));
    } else {
        ftk_put_be64(first, plan->backward ? plan->id_high : plan->id_low);
        extension_cursor_scans(cursor->handle, true);
        FTK_TRY((plan->backward ? kiln_cursor_seek_before : kiln_cursor_seek)(cursor->handle, first,
                                                                              sizeof(first)));
        cursor->stepping = true;
    }
    rc = extension_cursor_large_bytes(cursor->handle) > query_large_bytes(query)
             ? FTK_TOOBIG
             : kiln_cursor_item(cursor->handle, &key, &value);
    if (rc == FTK_TOOBIG) {
        value = (kiln_slice){0};
        rc = kiln_cursor_item(cursor->handle, &key, NULL);
    }
    FTK_TRY(rc);
    if (key.size != sizeof(first))
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "container '%s': invalid key of %zu bytes",
                         query->container->name, key.size));
    *id_out = ftk_get_be64(key.data);
    *value_out = (struct ftk_span){value.data, value.size};
out:
    return rc;
}

/* The text that bounds a field's unboxed values from one side or both; bytes NULL: there is
 * none. */
static struct ftk_span
text_bound(const struct kiln_query *query, const struct query_cond *cond)
{
    if (cond->op > KILN_OP_GE || cond->op == KILN_OP_NE || cond->transform != NULL)
        return (struct ftk_span){0};
    if (cond->test == TEST_VALUES && query->slots[cond->slot].base == KILN_TEXT &&
        cond->values->type == KILN_TEXT)
        return (struct ftk_span){cond->values->data, cond->values->size};
    return cond->test == TEST_TEXT ? cond->texts[0] : (struct ftk_span){0};
}

/* Can the stored bytes of a top-level field decide it? */
static bool
is_sievable(const struct kiln_query *query, const struct query_cond *cond)
{
    const struct query_slot *slot = &query->slots[cond->slot];

    if (cond->test != TEST_INSIDE && text_bound(query, cond).bytes == NULL)
        return false;
    if (cond->transform != NULL || slot->depth != 1)
        return false;
    return query->filled_id == 0 || !record_fills_have_field(query->container->fills, slot->field);
}

/* The comparison of a top-level field that is likely to reject the most records; NULL if none. */
static const struct query_cond *
sieve_choose(const struct kiln_query *query)
{
    const struct query_cond *best = NULL;

    for (const struct query_cond *cond = query->conjuncts; cond != NULL; cond = cond->next)
        if (is_sievable(query, cond) &&
            (best == NULL || query_cond_selectivity(cond) < query_cond_selectivity(best)))
            best = cond;
    return best;
}

FTK_INLINE bool
sieve_accepts(const struct sieve *sieve, uint32_t type, const uint8_t *at, uint32_t size)
{
    if (type == KILN_TEXT)
        return size == sieve->text.size &&
               ftk_bytes_compare(at, size, sieve->text.bytes, size) == 0;
    if (type == KILN_ANY)
        return (sieve->below.bytes == NULL ||
                ftk_bytes_compare(at, size, sieve->below.bytes, sieve->below.size) >= 0) &&
               (sieve->above.bytes == NULL ||
                ftk_bytes_compare(at, size, sieve->above.bytes, sieve->above.size) <= 0);
    return size > 8 ||
           query_rank(type, query_payload_number(type, at, size)) - sieve->low <= sieve->width;
}

/* Might the value satisfy the comparison?  Anything unusual is left to the whole filter. */
FTK_INLINE bool
sieve_passes(const struct sieve *sieve, uint32_t type, struct ftk_span value)
{
    const uint8_t *at = value.bytes, *end = at + value.size;

    if (FTK_UNLIKELY(at == NULL))
        return true;
    if (FTK_UNLIKELY(at < end && *at <= RECORD_MARK_LAST)) {
        const bool has_number = *at == RECORD_MARK_VERSION || *at == RECORD_MARK_FILLS;
        uint64_t number;

        if (!has_number || (at = ftk_varint_get(at + 1, end, &number)) == NULL ||
            (at < end && *at <= RECORD_MARK_LAST))
            return true;
    }
    while (at < end) {
        size_t head = *at, size = head & 15;
        struct query_item item;

        if (head >> 4 != sieve->field && head < RECORD_FIELD_FOLLOWS << 4 &&
            FTK_LIKELY(size < RECORD_LENGTH_FOLLOWS && size < (size_t)(end - at))) {
            at += 1 + size;
            continue;
        }
        if ((at = query_item_read(at, end, &item)) == NULL)
            return true;
        if (item.field == sieve->field) {
            if (item.group || sieve_accepts(sieve, type, at, item.size))
                return true;
            if (sieve->first_only)
                return false;
        }
        at += item.size;
    }
    return false;
}

FTK_INLINE uint32_t
sieve_loop(const struct sieve *sieve, uint32_t type, struct run *run)
{
    uint32_t kept = 0;

    for (uint32_t i = 0, count = run->count; i < count; i++) {
        struct ftk_span value = run->values[i];
        value_prefetch(value, run->ahead);
        if (sieve_passes(sieve, type, value)) {
            run->ids[kept] = run->ids[i];
            run->values[kept++] = value;
        }
    }
    return kept;
}

/* Drop most records that cannot match, in a loop that does nothing else.  If that saves little, it
 * is skipped for some steps. */
FTK_NOINLINE void
run_sift(struct kiln_query *query, struct run *run)
{
    const struct query_cond *cond = query->plan.sieve;
    struct sieve sieve = {.field = query->slots[cond->slot].field,
                          .first_only = (query->options.flags & KILN_QUERY_FIRST) != 0,
                          .low = cond->low,
                          .width = cond->high - cond->low};
    uint32_t kept;

    if (cond->test != TEST_INSIDE && cond->op == KILN_OP_EQ) {
        sieve.text = text_bound(query, cond);
        kept = sieve_loop(&sieve, KILN_TEXT, run);
    } else if (cond->test != TEST_INSIDE) {
        /* Two bounds on a repeated field may be satisfied by different occurrences. */
        for (const struct query_cond *other = query->conjuncts; other != NULL; other = other->next)
            if ((other == cond || (sieve.first_only && other->slot == cond->slot)) &&
                text_bound(query, other).bytes != NULL)
                *(other->op >= KILN_OP_GT ? &sieve.below : &sieve.above) = text_bound(query, other);
        kept = sieve_loop(&sieve, KILN_ANY, run);
    } else if (cond->type == KILN_INT || cond->type == KILN_DATETIME) {
        kept = sieve_loop(&sieve, KILN_INT, run);
    } else if (cond->type == KILN_DOUBLE) {
        kept = sieve_loop(&sieve, KILN_DOUBLE, run);
    } else {
        kept = sieve_loop(&sieve, KILN_BOOL, run);
    }
    if (kept > run->count / 2 + 1)
        query->plan.sieve_pause = SIEVE_PAUSE;
    run->count = kept;
}

static ftk_status
scan_step(struct kiln_query *query)
{
    struct query_plan *plan = &query->plan;
    const uint64_t low = plan->id_low, width = plan->id_high - low;
    uint32_t most = query->fetch.wanted < QUERY_RUN_MAX ? query->fetch.wanted : QUERY_RUN_MAX;
    uint32_t read;
    struct run run;
    ftk_status rc = scan_move(query, &run.ids[0], &run.values[0]);

    if (rc != FTK_OK) {
        plan->exhausted = rc == FTK_NOTFOUND;
        return plan->exhausted ? FTK_OK : rc;
    }
    run.count = 1;
    run.ahead = 0;
    if (!plan->backward)
        run.count += extension_cursor_run(query->records.handle, most - 1, run.ids + 1,
                                          run.values + 1, &run.ahead);
    FTK_ASSERT(run.count <= most);
    id_pass(plan, run.ids[run.count - 1]);
    while (run.count > 0 && run.ids[run.count - 1] - low > width)
        run.count--;
    read = run.count;
    if (plan->sieve_pause > 0)
        plan->sieve_pause--;
    else if (plan->sieve != NULL)
        run_sift(query, &run);
    for (uint32_t i = 0; i < run.count; i++) {
        /* The head of a split record is small, so one leaf can stand for gigabytes of rows. */
        if (FTK_UNLIKELY(query->batch.arena.used >= QUERY_BATCH_BYTES) && i > 0) {
            plan->id_low = run.ids[i];
            plan->exhausted = query->records.stepping = false;
            read -= run.count - i;
            break;
        }
        value_prefetch(run.values[i], run.ahead);
        if (FTK_UNLIKELY(run.values[i].bytes == NULL)) {
            ftk_put_le64(query->id, run.ids[i]);
            FTK_TRY(large_visit(query, (kiln_slice){0}));
        } else {
            FTK_TRY(value_visit(query, run.ids[i], run.values[i].bytes, run.values[i].size));
        }
    }
    query->stat.records_read += read;
    rc = query_tick(query, read);
out:
    return rc;
}

/* ---- records by id --------------------------------------------------------------------------- */

static int
value_store(void *context, size_t i, kiln_slice value)
{
    struct query_fetch *fetch = context;

    i += fetch->first;
    if (value.data == NULL) {
        fetch->sizes[i] = SIZE_ABSENT;
    } else if (value.size <= FETCH_VALUE_MAX) {
        fetch->offsets[i] = (uint32_t)fetch->values.size;
        fetch->sizes[i] = (uint32_t)value.size;
        ftk_buffer_add(&fetch->values, value.data, value.size);
    }
    return 0;
}

/* Records that were added together, such as the lines of an order, need only one search.  This
 * copies those of the first ids that lie close together in one leaf, and sets fetch->first. */
static ftk_status
neighbours_read(struct kiln_query *query)
{
    struct query_fetch *fetch = &query->fetch;
    uint64_t ids[QUERY_RUN_MAX];
    struct ftk_span values[QUERY_RUN_MAX];
    uint32_t near = 1, count = 1, done = 0;
    uintptr_t ahead;
    kiln_slice key, value;
    uint8_t first[8];
    ftk_status rc = FTK_OK;

    while (near < fetch->count && fetch->ids[near] - fetch->ids[near - 1] - 1 < NEIGHBOUR_GAP_MAX &&
           fetch->ids[near] - fetch->ids[0] < QUERY_RUN_MAX)
        near++;
    if (near < 2 || near < fetch->count / 2 || query->plan.gap != NULL)
        return rc;
    if (fetch->misses++ % NEIGHBOUR_RETRY > 2) /* layers and compression allow no such read */
        return rc;
    FTK_TRY(query_cursor_open(query, &query->records, query->container->coll));
    kiln_cursor *cursor = query->records.handle;
    query->records.stepping = false;
    ftk_put_be64(first, fetch->ids[0]);
    extension_cursor_scans(cursor, false);
    FTK_TRY(kiln_cursor_seek(cursor, first, sizeof(first)));
    if (extension_cursor_large_bytes(cursor) > 0)
        goto out;
    FTK_TRY(kiln_cursor_item(cursor, &key, &value));
    if (key.size != sizeof(first))
        goto out;
    ids[0] = ftk_get_be64(key.data);
    values[0] = (struct ftk_span){value.data, value.size};
    extension_cursor_expect_few(cursor);
    count += extension_cursor_run(cursor, (uint32_t)(fetch->ids[near - 1] - fetch->ids[0]), ids + 1,
                                  values + 1, &ahead);
    for (uint32_t i = 0; i < count && done < near && values[i].bytes != NULL; i++)
        if (ids[i] == fetch->ids[done])
            value_store(fetch, done++, (kiln_slice){values[i].bytes, values[i].size});
    fetch->first = done;
    fetch->misses = done > 1 ? 0 : fetch->misses;
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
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

    FTK_ASSERT(query->plan.reads_records || query->plan.in_gap);
    FTK_ASSERT(fetch->next == 0 && fetch->count <= fetch->wanted);
    ftk_buffer_reserve(&fetch->values, 1); /* so that an empty record has an address */
    for (uint32_t i = 0; i < fetch->count; i++) {
        ftk_put_be64(bytes[i], fetch->ids[i]);
        keys[i] = (kiln_slice){bytes[i], sizeof(bytes[i])};
        fetch->sizes[i] = SIZE_UNREAD;
    }
    fetch->first = 0;
    if (fetch->count > 1 && (rc = neighbours_read(query)) != FTK_OK)
        return rc;
    if (fetch->count > 1 && fetch->first < fetch->count) {
        rc = extension_get_many(
            query->txn, query->container->coll,
            &(struct extension_gets){keys + fetch->first, fetch->count - fetch->first,
                                     query_large_bytes(query), value_store, fetch});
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
            FTK_TRY(large_visit(query, (kiln_slice){0}));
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

/* Write a number as a record stores it, without its trailing zero bytes. */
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
        if (index->slots[p] == 0 || part->transform != NULL)
            continue;
        size =
            query_type_is_text(value.type) ? (uint32_t)value.text_bytes : number_store(&value, to);
        query->cells[index->slots[p]] = (struct query_cell){
            to, size, value.type != 0, value.type != 0 ? value.type : part->type};
        to += size;
    }
    ftk_put_le64(query->id, id);
    query_cells_show(query);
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

    if (plan->walk.range->spans == NULL) /* a repeated plan has guessed in vain */
        FTK_TRY(query_range_renew(query, plan->walk.range, &(bool){false}));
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

/* Visit the record whose id is the key.  If it has that key, no other record has. */
static ftk_status
guess_step(struct kiln_query *query)
{
    struct query_plan *plan = &query->plan;
    const struct query_cond *key = plan->guess;
    struct query_fetch *fetch = &query->fetch;
    ftk_status rc = FTK_OK;

    plan->guess = NULL;
    if (key->low <= QUERY_SIGN)
        return rc;
    query->cells[key->slot].count = 0;
    fetch->ids[fetch->count++] = key->low - QUERY_SIGN;
    FTK_TRY(fetch_read(query));
    FTK_TRY(fetch_visit(query));
    FTK_ASSERT(fetch->next == 1);
    fetch->count = fetch->next = 0;
    plan->exhausted = query_cond_holds(query, key);
    if (plan->exhausted)
        plan->walk.range->index->guesses_missed = 0;
out:
    return rc;
}

/* The gap of an index, by its ids if they are few, and else by a scan. */
static ftk_status
gap_step(struct kiln_query *query)
{
    struct query_plan *plan = &query->plan;
    struct query_fetch *fetch = &query->fetch;
    struct query_stream *gap = plan->gap;

    if (!plan->gap_opened) {
        ftk_status rc = gap->kind->open(query, gap);
        if (rc != FTK_OK && rc != FTK_TOOBIG)
            return rc;
        plan->gap_opened = true;
        plan->gap_scans = rc == FTK_TOOBIG;
    }
    if (plan->gap_scans)
        return scan_step(query);
    for (; gap->at < gap->count && fetch->count < fetch->wanted; gap->at++)
        fetch->ids[fetch->count++] = gap->ids[plan->backward ? gap->count - 1 - gap->at : gap->at];
    plan->exhausted = gap->at == gap->count;
    return FTK_OK;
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
    FTK_ASSERT(!plan->backward && (query->stat.records_read == 0 || query->wary) &&
               query->spooled == 0 && query->batch.count == 0); /* invariant 7 */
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

/* The stored count of a container is exact, whereas counting a range of layers reads its keys. */
static ftk_status
records_count(struct kiln_query *query)
{
    ftk_status rc = query_records_count(query);

    if (rc == FTK_OK)
        query_groups_count(query, query->record_count);
    return rc;
}

static ftk_status
count_step(struct kiln_query *query)
{
    const struct query_range *range = query->plan.walk.range;
    uint8_t low[8], high[9] = {0};
    ftk_status rc = FTK_OK;

    FTK_ASSERT(query->plan.access == (range != NULL ? ACCESS_INDEX : ACCESS_SCAN));
    query->plan.exhausted = true;
    if (query->plan.access == ACCESS_SCAN && query->plan.id_low == 1 &&
        query->plan.id_high == UINT64_MAX)
        return records_count(query);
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

/* Sets the size of the first fetch, of the plan or of a section. */
static void
fetch_begin(struct kiln_query *query)
{
    const struct query_plan *plan = &query->plan;
    uint64_t wanted = plan->first_only ? 1 : query->grouped ? UINT64_MAX : query->wanted;

    if (plan->sorts) /* the row after the last shows that nothing more ties with it */
        wanted =
            plan->presorted + plan->sectioned > 0 && wanted < FETCH_FIRST ? wanted + 1 : UINT64_MAX;
    if (!query->grouped && !plan->sorts && query->expected != 0 && query->expected < wanted)
        wanted = query->expected;
    if (!query->grouped && !plan->spools && query->batch.target < wanted)
        wanted = query->batch.target;
    query->fetch.count = query->fetch.next = 0;
    query->fetch.wanted = wanted < FETCH_FIRST ? (uint32_t)wanted : FETCH_FIRST;
}

static void
section_next(struct kiln_query *query)
{
    struct query_walk *walk = &query->plan.walk;

    FTK_ASSERT(query->plan.sectioned > 0 && query->plan.sorts);
    walk->spans_done = walk->range->span_count - walk->spans_deferred--;
    walk->steps = 0;
    query->plan.exhausted = query->source_done = false;
    query->spooled = 0;
    fetch_begin(query);
    if (query->boundary.size > 0 && query->fetch.wanted > SECTION_FETCH_FIRST)
        query->fetch.wanted = SECTION_FETCH_FIRST;
}

static ftk_status
access_open(struct kiln_query *query)
{
    struct query_plan *plan = &query->plan;
    ftk_status rc = FTK_OK;

    query->records.stepping = false;
    query->boundary.size = 0;
    plan->opened = true;
    plan->exhausted = plan->access == ACCESS_NOTHING || plan->id_low > plan->id_high;
    if (plan->splits)
        FTK_TRY(query_order_split(query));
    if (plan->sectioned > 0)
        plan->walk.spans_deferred = plan->walk.range->span_count - 1;
    if (query->skip > 0 && query_order_can_skip(query, plan))
        FTK_TRY(query_order_skip(query));
    fetch_begin(query);
    plan->plain_rows = !query->grouped && !query->has_lists && !plan->spools &&
                       (query->options.flags & KILN_QUERY_PAGED) == 0 && query->skip == 0;
    plan->sieve = plan->access != ACCESS_INDEX ? sieve_choose(query) : NULL;
    if (plan->access == ACCESS_IDS && !plan->exhausted)
        rc = stream_open(query);
out:
    return rc;
}

static bool
bet_is_lost(const struct kiln_query *query)
{
    const double each = query->plan.access == ACCESS_SCAN ? 1 : COST_FETCH;

    return COST_ENTRY * (double)query->stat.entries_read + each * (double)query->stat.records_read >
           query->plan.patience;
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
        FTK_ASSERT(fetch->wanted > 0 && fetch->wanted <= QUERY_FETCH_MAX);
        fetch->count = fetch->next = 0;
        ftk_buffer_clear(&fetch->values);
        if (plan->counts && !plan->reads_records)
            FTK_TRY(count_step(query));
        else if (plan->guess != NULL)
            FTK_TRY(guess_step(query));
        else if (plan->in_gap)
            FTK_TRY(gap_step(query));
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
    if (plan->gap != NULL && plan->exhausted && fetch->next == fetch->count && !plan->half_done) {
        plan->half_done = true;
        plan->in_gap = !plan->in_gap;
        plan->exhausted = false;
    }
    query->source_done |= plan->exhausted && fetch->next == fetch->count;
    if (query->source_done && plan->walk.spans_deferred > 0)
        section_next(query);
    if (FTK_UNLIKELY(plan->patience > 0) && !pauses(query) && bet_is_lost(query))
        query->source_done = plan->lost = true;
    if (FTK_UNLIKELY(query->folded.failed))
        rc = ftk_buffer_status(&query->folded);
    if (FTK_UNLIKELY(query->twin_status != FTK_OK))
        rc = query->twin_status;
out:
    return rc;
}
