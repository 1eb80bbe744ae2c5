/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/check/records_sums.c -- do indexes have what their records say?  By sums.
 *
 * The keys that the records of a container must have in an index, and the entries that it has, are
 * two sets.  They are the same when they have as many members and the sums of their members' hashes
 * are equal: with a seed that nobody knows before, two different sets of any size agree once in
 * 2^64 times.  So both are read once, in their order, and nothing is sorted nor looked up.
 *
 * The work is cut into parts, an index or records of neighbouring ids.  Two threads take them in
 * turn, each with a transaction of its own on the same snapshot.  A part tells only whether
 * something was odd: what is wrong is found and told by records_check.c, on the caller's thread.
 */
#include <string.h>

#include "engine/records/check/records_check.h"
#include "engine/records/store/records_state.h"
#include "ftk/bytes.h"
#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "ftk/mem.h"
#include "ftk/random.h"

enum {
    PART_RECORDS = 65536,
    PARTS_MAX = 4096,    /* of a container */
    HELP_STEPS = 100000, /* records and entries with which a thread is worth its start */
    STEP = 256,          /* records or entries between two looks at the others */
    SUFFIX_MAX = 18,     /* bytes of container and id in a key */
    WAIT_NS = 50000000,  /* between two steps of a caller who waits for the other thread */
};

struct part {
    const struct dict_index *index; /* NULL: records */
    const struct dict_container *container;
    uint64_t first, last; /* ids; the first part has all that lies below, the last all above */
    bool lowest, highest;
};

struct sum {
    uint64_t count, hashes;
    struct index_traits traits; /* the cache of index_traits_check */
};

struct sums {
    const struct extension_check_calls *calls;
    uint64_t seed;
    struct part *parts;
    uint32_t part_count, part_capacity;
    uint32_t index_count;
    _Atomic uint32_t next;   /* part to be taken */
    _Atomic uint64_t steps;  /* done, and not told yet */
    _Atomic bool odd, ended; /* it is not what it should be; nobody needs the rest */
    bool *shared;            /* by index: entries of a unique one have the same values */
};

/* A thread and what it has found. */
struct summer {
    struct sums *sums;
    struct records_txn *state;
    bool caller; /* whose thread may call the program */
    uint64_t untold;
    struct sum *wanted, *found; /* by index position */
    struct index_batch batch;
    struct kiln_record record;
    uint8_t last[KILN_KEY_MAX]; /* the key before, of a unique index */
    size_t last_bytes;
    struct ftk_mutex mutex; /* of a helper */
    struct ftk_cond done;
    bool is_done;
};

/* ---- steps ----------------------------------------------------------------------------------- */

/* What both have done is told to the program by its own thread.  errors: it wants no more. */
static ftk_status
tell(struct summer *summer)
{
    struct sums *sums = summer->sums;

    atomic_fetch_add(&sums->steps, summer->untold);
    summer->untold = 0;
    if (summer->caller)
        return sums->calls->step(sums->calls->context, atomic_exchange(&sums->steps, 0));
    return atomic_load(&sums->ended) ? FTK_ANSWER(FTK_CANCELED, "the check has ended") : FTK_OK;
}

static inline ftk_status
step(struct summer *summer)
{
    return FTK_LIKELY(++summer->untold < STEP) ? FTK_OK : tell(summer);
}

/* ---- records --------------------------------------------------------------------------------- */

static void
key_add(const struct summer *summer, struct sum *sum, const uint8_t *key, size_t key_bytes)
{
    sum->count++;
    sum->hashes += ftk_checksum(key, key_bytes, summer->sums->seed);
}

/* The keys of the scanned record in one index; equal ones are one entry. */
static ftk_status
keys_add(struct summer *summer, const struct index_plan_use *use, kiln_container container,
         uint64_t id)
{
    struct index_batch *batch = &summer->batch;
    struct sum *sum = &summer->wanted[use->index->position];
    const struct ftk_sort_item *order;
    uint32_t count;
    ftk_status rc;

    index_batch_clear(batch);
    FTK_TRY(index_keys_push(batch, &summer->state->scan, use, container, id, 0));
    FTK_TRY(index_traits_check(summer->state, use->index, id, &batch->traits, &sum->traits));
    if (FTK_LIKELY(batch->count <= 1)) {
        if (batch->count == 1)
            key_add(summer, sum, batch->keys, batch->keys_bytes);
        goto out;
    }
    FTK_TRY(index_sort(&summer->state->sorter, batch, &order, &count));
    for (uint32_t i = 0; i < count; i++) {
        const struct index_change *change = &batch->changes[order[i].index];
        key_add(summer, sum, batch->keys + change->offset, change->key_bytes);
    }
out:
    return rc;
}

static ftk_status
record_add(struct summer *summer, const struct dict_container *container, uint64_t id)
{
    struct records_txn *state = summer->state;
    const struct index_plan *plan = dict_plan_of(state->dict, container);
    ftk_status rc;

    FTK_TRY(record_check_texts(&summer->record));
    FTK_TRY(dict_record_scope_check(state->dict, container->number, &summer->record));
    FTK_TRY(dict_columns_check(state->dict, container, &summer->record));
    FTK_TRY(index_scan_stored(&state->scan, state->dict, plan, &summer->record));
    for (uint32_t i = 0; i < plan->use_count; i++)
        if (plan->uses[i].index->state == DICT_INDEX_READY)
            FTK_TRY(keys_add(summer, &plan->uses[i], container->number, id));
out:
    return rc;
}

static ftk_status
records_part(struct summer *summer, const struct part *part)
{
    kiln_cursor *cursor = NULL;
    uint8_t key[8];
    uint64_t id;
    ftk_status rc;

    ftk_put_be64(key, part->first);
    FTK_TRY(kiln_cursor_open(summer->state->txn, part->container->coll, KILN_CURSOR_SCAN, &cursor));
    rc = part->lowest ? kiln_cursor_first(cursor) : kiln_cursor_seek(cursor, key, sizeof(key));
    for (; rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(records_cursor_read(summer->state, part->container, cursor, &id, NULL));
        if (id > part->last && !part->highest)
            goto out;
        FTK_TRY(step(summer));
        if (id == 0) /* the row of the highest id */
            continue;
        FTK_TRY(records_cursor_read(summer->state, part->container, cursor, &id, &summer->record));
        FTK_TRY(record_add(summer, part->container, id));
    }
    if (rc == FTK_NOTFOUND)
        rc = part->highest ? records_high_check(summer->state, part->container) : FTK_OK;
out:
    kiln_cursor_close(cursor);
    return rc;
}

/* ---- indexes --------------------------------------------------------------------------------- */

/* The entry has the values of the one before, none of them missing. */
static bool
is_shared(struct summer *summer, const struct dict_index *index, kiln_slice key)
{
    size_t least = key.size < SUFFIX_MAX ? 0 : key.size - SUFFIX_MAX, bytes;
    unsigned flags;
    bool shared = false;

    if (summer->last_bytes >= least && memcmp(summer->last, key.data, least) == 0)
        shared = summer->last_bytes > 0 &&
                 index_values_get(index, key.data, key.size, &bytes, &flags) == FTK_OK &&
                 (flags & INDEX_CHANGE_MISSING) == 0 && summer->last_bytes >= bytes &&
                 memcmp(summer->last, key.data, bytes) == 0;
    memcpy(summer->last, key.data, key.size);
    summer->last_bytes = key.size;
    return shared;
}

static ftk_status
index_part(struct summer *summer, const struct dict_index *index)
{
    struct sum *sum = &summer->found[index->position];
    bool unique = (index->flags & KILN_UNIQUE) != 0;
    kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    ftk_status rc;

    summer->last_bytes = 0;
    FTK_TRY(kiln_cursor_open(summer->state->txn, index->coll, KILN_CURSOR_SCAN, &cursor));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(step(summer));
        FTK_TRY(kiln_cursor_item(cursor, &key, &value));
        if (value.size != 0 || key.size > KILN_KEY_MAX) {
            rc = FTK_ANSWER(FTK_CORRUPT, "not a valid index entry");
            goto out;
        }
        key_add(summer, sum, key.data, key.size);
        if (unique && is_shared(summer, index, key))
            summer->sums->shared[index->position] = true;
    }
    if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    kiln_cursor_close(cursor);
    return rc;
}

/* ---- threads --------------------------------------------------------------------------------- */

/* Take parts until there are none.  errors: FTK_CANCELED alone; others are odd. */
static ftk_status
work(struct summer *summer)
{
    struct sums *sums = summer->sums;
    ftk_status rc = FTK_OK;
    uint32_t at;

    while (rc == FTK_OK && !atomic_load(&sums->odd) &&
           (at = atomic_fetch_add(&sums->next, 1)) < sums->part_count) {
        const struct part *part = &sums->parts[at];
        rc = part->index != NULL ? index_part(summer, part->index) : records_part(summer, part);
    }
    if (rc == FTK_OK)
        rc = tell(summer);
    if (rc == FTK_OK || rc == FTK_CANCELED)
        return rc;
    atomic_store(&sums->odd, true);
    return FTK_OK;
}

static ftk_status
summer_init(struct summer *summer, struct sums *sums, kiln_txn *txn)
{
    ftk_status rc;

    summer->sums = sums;
    record_init(&summer->record);
    FTK_TRY(records_enter(txn, &summer->state));
    FTK_TRY(FTK_NEW_ARRAY(&summer->wanted, sums->index_count + 1));
    FTK_TRY(FTK_NEW_ARRAY(&summer->found, sums->index_count + 1));
out:
    return rc;
}

static void
summer_release(struct summer *summer)
{
    index_batch_release(&summer->batch);
    record_release(&summer->record);
    ftk_free(summer->wanted);
    ftk_free(summer->found);
}

static void
help(void *context)
{
    struct summer *summer = context;

    (void)work(summer);
    ftk_mutex_lock(&summer->mutex);
    summer->is_done = true;
    ftk_cond_signal(&summer->done);
    ftk_mutex_unlock(&summer->mutex);
}

/* Until the helper is done the program hears of its steps. */
static ftk_status
help_wait(struct summer *caller, struct summer *helper)
{
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&helper->mutex);
    while (!helper->is_done && rc == FTK_OK) {
        ftk_cond_wait_until(&helper->done, &helper->mutex, ftk_clock_ns() + WAIT_NS);
        ftk_mutex_unlock(&helper->mutex);
        rc = tell(caller);
        ftk_mutex_lock(&helper->mutex);
    }
    ftk_mutex_unlock(&helper->mutex);
    return rc;
}

/* Work beside another thread, if there can be one: nothing depends on it. */
static ftk_status
work_together(struct summer *caller)
{
    struct sums *sums = caller->sums;
    struct summer helper = {0};
    struct ftk_thread thread = {0};
    kiln_txn *twin = NULL;
    ftk_status rc;

    ftk_mutex_init(&helper.mutex);
    ftk_cond_init(&helper.done);
    if (extension_twin(caller->state->txn, &twin) == FTK_OK &&
        summer_init(&helper, sums, twin) == FTK_OK && helper.state->dict == caller->state->dict)
        (void)ftk_thread_start(&thread, "kiln-check", help, &helper);
    rc = work(caller);
    if (thread.running && rc == FTK_OK)
        rc = help_wait(caller, &helper);
    atomic_store(&sums->ended, true);
    ftk_thread_join(&thread);
    for (uint32_t i = 0; i < sums->index_count && helper.found != NULL; i++) {
        caller->wanted[i].count += helper.wanted[i].count;
        caller->wanted[i].hashes += helper.wanted[i].hashes;
        caller->found[i].count += helper.found[i].count;
        caller->found[i].hashes += helper.found[i].hashes;
    }
    summer_release(&helper);
    if (twin != NULL)
        kiln_txn_abort(twin);
    ftk_cond_release(&helper.done);
    ftk_mutex_release(&helper.mutex);
    return rc;
}

/* ---- parts ----------------------------------------------------------------------------------- */

static ftk_status
part_add(struct sums *sums, struct part part)
{
    uint32_t capacity = sums->part_capacity == 0 ? 64 : 2 * sums->part_capacity;
    void *memory = sums->parts;
    ftk_status rc = FTK_OK;

    if (sums->part_count == sums->part_capacity) {
        FTK_TRY(ftk_realloc(&memory, capacity * sizeof(*sums->parts)));
        sums->parts = memory;
        sums->part_capacity = capacity;
    }
    sums->parts[sums->part_count++] = part;
out:
    return rc;
}

/* Ranges of as many ids each, which have as many records where ids are given out in a row, or
 * drawn. */
static ftk_status
container_parts(struct sums *sums, struct records_txn *state,
                const struct dict_container *container, uint64_t records)
{
    struct part part = {.container = container, .lowest = true};
    uint64_t first = 1, last = 1, count = records / PART_RECORDS + 1, width;
    kiln_cursor *cursor = NULL;
    ftk_status rc;

    FTK_TRY(kiln_cursor_open(state->txn, container->coll, 0, &cursor));
    if (count > 1) {
        FTK_TRY(kiln_cursor_seek(cursor, "\0\0\0\0\0\0\0\1", 8));
        FTK_TRY(records_cursor_read(state, container, cursor, &first, NULL));
        FTK_TRY(kiln_cursor_last(cursor));
        FTK_TRY(records_cursor_read(state, container, cursor, &last, NULL));
    }
    count = count < PARTS_MAX ? count : PARTS_MAX;
    width = (last - first) / count + 1;
    for (part.first = first; !part.highest; part.first += width) {
        part.highest = last - part.first < width;
        part.last = part.highest ? last : part.first + (width - 1);
        FTK_TRY(part_add(sums, part));
        part.lowest = false;
    }
out:
    kiln_cursor_close(cursor);
    return rc;
}

/* Indexes first: they are not cut, and none is to be left to one thread at the end. */
static ftk_status
parts_make(struct sums *sums, struct records_txn *state, uint64_t *steps_out)
{
    const struct dict *dict = state->dict;
    struct dict_walk walk = dict_walk_begin(&dict->containers);
    const struct dict_container *container;
    uint64_t count;
    ftk_status rc = FTK_OK;

    *steps_out = 0;
    for (uint32_t i = 0; i < dict->index_count; i++) {
        if (!dict_index_is_usable(dict->indexes[i]))
            continue;
        FTK_TRY(kiln_coll_count(state->txn, dict->indexes[i]->coll, &count));
        FTK_TRY(part_add(sums, (struct part){.index = dict->indexes[i]}));
        *steps_out += count;
    }
    while ((container = dict_walk_next(&walk)) != NULL) {
        FTK_TRY(kiln_coll_count(state->txn, container->coll, &count));
        FTK_TRY(container_parts(sums, state, container, count));
        *steps_out += count;
    }
out:
    return rc;
}

/* ---- all ------------------------------------------------------------------------------------- */

ftk_status
records_sums_agree(struct records_txn *state, const struct extension_check_calls *calls,
                   bool *shared, bool *agree_out)
{
    struct sums sums = {.calls = calls, .index_count = state->dict->index_count, .shared = shared};
    struct summer caller = {.caller = true};
    uint64_t steps;
    ftk_status rc;

    *agree_out = false;
    ftk_random_system(&sums.seed, sizeof(sums.seed));
    FTK_TRY(summer_init(&caller, &sums, state->txn));
    FTK_TRY(parts_make(&sums, state, &steps));
    FTK_TRY(steps < HELP_STEPS ? work(&caller) : work_together(&caller));
    *agree_out = !atomic_load(&sums.odd);
    for (uint32_t i = 0; i < sums.index_count && *agree_out; i++)
        *agree_out = caller.wanted[i].count == caller.found[i].count &&
                     caller.wanted[i].hashes == caller.found[i].hashes;
out:
    summer_release(&caller);
    ftk_free(sums.parts);
    return rc == FTK_CANCELED ? rc : FTK_OK;
}
