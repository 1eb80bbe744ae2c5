/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/schema/index_build.c -- entries of records that are there already.
 *
 * The writer copies stored records into *chunks*.  Threads decode each, and sort its keys into
 * a run (index_runs.h).  A thread leaves the rest of its chunk to the writer at a record that needs
 * the transaction, has very many keys, or fails.  So the writer meets errors in the order of ids.
 */
#include "engine/db/extension_prepared.h"
#include "engine/db/extension_run.h"
#include "engine/records/schema/index_runs.h"
#include "engine/records/schema/records_schema.h"
#include "ftk/bytes_short.h"
#include "ftk/interrupt.h"
#include "ftk/pipeline.h"

enum {
    BUILD_BYTES = 128 << 20, /* of runs */
    CHUNK_BYTES = 256 << 10,
    CHUNK_RECORDS = 8192,
    LEAF_RECORDS = 128,
    KEYS_BYTES = 2 << 20, /* that end a run, as index_batch_bytes counts them */
    THREAD_COMBINATIONS_MAX = KEYS_BYTES / KILN_KEY_MAX, /* in one record */
};

struct chunk_record {
    uint64_t id;
    uint32_t offset, size; /* in `values`; above CHUNK_BYTES: it was not copied */
};

struct chunk {
    struct ftk_task task;
    struct ftk_buffer records, values; /* struct chunk_record; their stored bytes */
    size_t count, done;                /* records; those that are in a run */
    struct index_batch run;
    /* Scratch memory. */
    struct kiln_record record;
    struct index_scan scan;
    struct index_batch keys;
    struct index_sorter sorter;
};

/* Threads read only the constant members. */
struct build {
    struct index_runs *const runs;
    const struct dict_container *const container;
    const struct index_plan *const plan;
    const struct index_plan_use *const use;
    size_t records_max; /* of the next chunk */
    uint64_t id_last;
    struct chunk chunks[INDEX_BUILD_TASKS_MAX + 1]; /* the last is the writer's scratch memory */
};

static bool
has_many_keys(const struct index_scan *scan, const struct index_plan_use *use)
{
    uint64_t count = 1;

    for (uint32_t p = 0; p < use->index->part_count && count <= THREAD_COMBINATIONS_MAX; p++)
        count *= scan->slots[use->slots[p]].count > 0 ? scan->slots[use->slots[p]].count : 1;
    return count > THREAD_COMBINATIONS_MAX;
}

/* Make a run of the next records.  Only the writer passes other scratch memory than the chunk's. */
static ftk_status
chunk_sort_next(const struct build *build, struct chunk *chunk, struct chunk *scratch)
{
    const struct chunk_record *records = (const void *)chunk->records.bytes;
    const bool is_writer = scratch != chunk;
    struct records_txn *state = build->runs->state;
    struct kiln_record *record = &scratch->record;
    size_t at = chunk->done;
    ftk_status rc;

    index_batch_clear(&scratch->keys);
    for (; at < chunk->count && index_batch_bytes(&scratch->keys) < KEYS_BYTES; at++) {
        const uint64_t id = records[at].id;
        const kiln_slice value = {chunk->values.bytes + records[at].offset, records[at].size};
        const bool large = value.size > CHUNK_BYTES;

        if (!large)
            FTK_TRY(records_head_decode(state, build->container, id, value, record));
        if (large || record->stored.in_parts) {
            if (!is_writer)
                break;
            if (build->runs->flags == 0)
                FTK_TRY(ftk_interrupt_check());
            FTK_TRY(records_read(state, build->container, id, record));
        }
        FTK_TRY(index_scan_stored(&scratch->scan, state->dict, build->plan, record));
        if (scratch->scan.repeats && !is_writer && has_many_keys(&scratch->scan, build->use))
            break;
        FTK_TRY(index_keys_push_stored(&scratch->keys, &scratch->scan, build->use,
                                       build->container->number, id, build->runs->flags));
    }
    FTK_TRY(index_run_make(&scratch->keys, &scratch->sorter, &chunk->run));
    chunk->done = at;
out:
    return rc;
}

static void
chunk_fill(void *build, struct ftk_task *task, uint32_t thread)
{
    struct chunk *chunk = (struct chunk *)task;

    (void)thread;
    if (chunk_sort_next(build, chunk, chunk) != FTK_OK)
        index_batch_release(&chunk->run);
}

/* Copy the cursor's record and some more of its leaf.  The cursor stays at the last of them. */
static ftk_status
leaf_read(struct build *build, struct chunk *chunk, kiln_cursor *cursor)
{
    const size_t left = build->records_max - chunk->count;
    struct ftk_span values[LEAF_RECORDS];
    uint64_t ids[LEAF_RECORDS];
    kiln_slice first;
    uintptr_t ahead;
    ftk_status rc;

    FTK_TRY(records_cursor_read(build->runs->state, build->container, cursor, ids, NULL));
    rc = kiln_cursor_item(cursor, NULL, &first);
    const bool large = rc == FTK_TOOBIG || (rc == FTK_OK && first.size > CHUNK_BYTES);

    FTK_TRY(large ? FTK_OK : rc);
    values[0] = (struct ftk_span){first.data, large ? 0 : first.size};
    const uint32_t most = left < LEAF_RECORDS ? (uint32_t)left : LEAF_RECORDS;
    const uint32_t count =
        1 + (large ? 0 : extension_cursor_run(cursor, most - 1, ids + 1, values + 1, &ahead));
    struct chunk_record *records =
        (void *)ftk_buffer_reserve(&chunk->records, count * sizeof(*records));
    uint8_t *to = ftk_buffer_reserve(
        &chunk->values, values[0].size + extension_page_bytes(build->runs->state->txn));

    FTK_TRY(ftk_buffer_status(records == NULL ? &chunk->records : &chunk->values));
    for (uint32_t i = 0; i < count; i++) {
        const size_t offset = (size_t)(to - chunk->values.bytes);

        if (ids[i] <= build->id_last || values[i].size > chunk->values.capacity - offset)
            FTK_TRY(
                FTK_FAIL(FTK_CORRUPT, "container '%s': malformed leaf", build->container->name));
        build->id_last = ids[i];
        records[i] = (struct chunk_record){ids[i], (uint32_t)offset,
                                           large ? UINT32_MAX : (uint32_t)values[i].size};
        to = ftk_short_copy(to, values[i].bytes, values[i].size);
    }
    chunk->values.size = (size_t)(to - chunk->values.bytes);
    chunk->records.size += count * sizeof(*records);
    chunk->count += count;
out:
    return rc;
}

static ftk_status
chunk_read(struct build *build, struct chunk *chunk, kiln_cursor *cursor, bool *more_out)
{
    ftk_status rc = FTK_OK;

    chunk->count = chunk->done = chunk->records.size = chunk->values.size = 0;
    while (rc == FTK_OK && chunk->count < build->records_max && chunk->values.size < CHUNK_BYTES) {
        FTK_TRY(leaf_read(build, chunk, cursor));
        rc = kiln_cursor_next(cursor);
    }
    *more_out = rc == FTK_OK;
    rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
out:
    return rc;
}

static ftk_status
chunk_finish(struct build *build, struct chunk *chunk)
{
    /* Records with many keys get shorter chunks, which a thread can then finish. */
    const size_t fitting =
        (chunk->done + 1) * (KEYS_BYTES / 2) / (index_batch_bytes(&chunk->keys) + 1);
    ftk_status rc;

    build->records_max = fitting < CHUNK_RECORDS ? fitting + 1 : CHUNK_RECORDS;
    for (;;) {
        if (build->runs->flags == 0)
            FTK_TRY(ftk_interrupt_check());
        FTK_TRY(index_runs_add(build->runs, &chunk->run));
        if (chunk->done == chunk->count)
            break;
        FTK_TRY(chunk_sort_next(build, chunk, &build->chunks[INDEX_BUILD_TASKS_MAX]));
    }
out:
    return rc;
}

/* The cursor is at the first record. */
static ftk_status
chunks_sort(struct build *build, kiln_cursor *cursor)
{
    const struct ftk_pipeline_options options = {"kiln-index", chunk_fill, .context = build,
                                                 .threads =
                                                     prepared_threads(build->runs->state->txn)};
    struct ftk_pipeline *pipeline = NULL;
    struct chunk *chunk;
    bool more = true;
    ftk_status rc;

    for (chunk = build->chunks; chunk <= build->chunks + INDEX_BUILD_TASKS_MAX; chunk++)
        record_init(&chunk->record);
    FTK_TRY(ftk_pipeline_new(&options, &pipeline));
    const uint32_t window = index_runs_window(build->runs, ftk_pipeline_threads(pipeline));

    for (uint64_t n = 0; more; n++) {
        chunk = n < window ? &build->chunks[n] : (struct chunk *)ftk_pipeline_take(pipeline);
        if (n >= window)
            FTK_TRY(chunk_finish(build, chunk));
        FTK_TRY(chunk_read(build, chunk, cursor, &more));
        ftk_pipeline_submit(pipeline, &chunk->task);
    }
    while ((chunk = (struct chunk *)ftk_pipeline_take(pipeline)) != NULL)
        FTK_TRY(chunk_finish(build, chunk));
out:
    (void)ftk_pipeline_end(pipeline);
    for (chunk = build->chunks; chunk <= build->chunks + INDEX_BUILD_TASKS_MAX; chunk++) {
        ftk_buffer_release(&chunk->records);
        ftk_buffer_release(&chunk->values);
        index_batch_release(&chunk->run);
        record_release(&chunk->record);
        index_scan_release(&chunk->scan);
        index_batch_release(&chunk->keys);
        index_sorter_release(&chunk->sorter);
    }
    return rc;
}

/* One container's records into one index, or out of it. */
static ftk_status
build_container(struct index_runs *runs, const struct dict_container *container)
{
    static const uint8_t first[8] = {0, 0, 0, 0, 0, 0, 0, 1};
    const struct index_plan *plan = dict_plan_of(runs->state->dict, container);
    struct build build = {runs, container, plan, index_plan_use_of(plan, runs->index),
                          .records_max = CHUNK_RECORDS};
    kiln_cursor *cursor = NULL;
    ftk_status rc;

    runs->bytes_max = index_sort_bytes_max(BUILD_BYTES);
    FTK_TRY(kiln_cursor_open(runs->state->txn, container->coll, KILN_CURSOR_SCAN, &cursor));
    rc = kiln_cursor_seek(cursor, first, sizeof(first));
    if (rc == FTK_OK)
        rc = chunks_sort(&build, cursor);
    else if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    kiln_cursor_close(cursor);
    return rc;
}

ftk_status
index_build(struct records_txn *state, const struct dict_index *index)
{
    struct index_runs runs = {.state = state, .index = index};
    const struct dict *dict = state->dict;
    struct dict_walk walk = dict_walk_begin(&dict->containers);
    const struct dict_container *container =
        index->container == 0 ? dict_walk_next(&walk) : dict_container_of(dict, index->container);
    ftk_status rc = FTK_OK;

    while (container != NULL) {
        FTK_TRY(build_container(&runs, container));
        container = index->container == 0 ? dict_walk_next(&walk) : NULL;
    }
    rc = index_runs_finish(&runs);
out:
    index_runs_release(&runs);
    return rc;
}

ftk_status
index_entries_drop(struct records_txn *state, kiln_container number)
{
    struct index_runs runs = {.state = state, .flags = INDEX_CHANGE_DELETE};
    const struct dict_container *container;
    const struct index_plan *plan;
    ftk_status rc;

    FTK_TRY(records_flush(state));
    FTK_TRY(records_container(state, number, &container));
    FTK_ASSERT(state->write && state->pending_bytes == 0);
    plan = dict_plan_of(state->dict, container);
    for (uint32_t u = 0; u < plan->use_count; u++) {
        runs.index = plan->uses[u].index;
        if (runs.index->container != 0)
            continue;
        FTK_TRY(build_container(&runs, container));
        FTK_TRY(index_runs_finish(&runs));
    }
out:
    index_runs_release(&runs);
    return rc;
}
