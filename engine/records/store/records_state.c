/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records_state.c -- the records state of a transaction: its life, its
 * dictionary, its flush.
 *
 * The dictionary of a database is kept once for all transactions that see the same version of it
 * (records_db).  A transaction compares its snapshot's version, one small get, with the kept one.
 * Kept are the DICTS that were used last: versions share what does not change, and readers may see
 * old ones for long.  A transaction keeps its own before it commits it.  Should the commit fail,
 * nobody takes its dictionary for another: its version is higher than that of any commit before it,
 * and whoever commits this version later has put its own in its place first (records_dict_keep).
 */
#include <string.h>

#include "engine/records/store/expiry_rows.h"
#include "engine/records/store/task.h"
#include "ftk/bytes.h"
#include "ftk/mem.h"

enum { HIGHS = 8, DICTS = 16 };

/* What the last commits knew of a container: spares the next transaction two reads. */
struct records_high {
    uint64_t txn_id; /* of the commit */
    kiln_container container;
    uint64_t high, kept; /* as in record_gather */
};

/* Ids of a container that kiln chose, be it in transactions that did not commit. */
struct records_given {
    kiln_container container;
    uint64_t id; /* the last one */
};

/* The dictionary of a commit that did not change it: spares the next writer a read. */
struct records_version {
    uint64_t txn_id; /* of the commit; 0: none */
    uint64_t version;
    kiln_coll coll;
};

struct records_db {
    uint32_t number_next[3];     /* fields, containers, indexes; of the holder of the writer lock */
    struct records_given *given; /* his too */
    uint32_t given_count, given_capacity;
    struct records_high highs[HIGHS]; /* of the holder of the writer lock */
    uint32_t high_last;
    struct records_version last; /* his too */
    struct ftk_mutex mutex;    /* guards dicts, coll_known and dict_coll; taken last of all */
    struct dict *dicts[DICTS]; /* the one used last is the first; then NULL; no version twice */
    bool coll_known;
    kiln_coll dict_coll;
    _Atomic(struct records_txn *) spare; /* an ended transaction's state with its memory */
    struct expiry_run *expiry_run;
    struct records_rules_db rules;
};

/* ---- life ------------------------------------------------------------------------------------ */

static ftk_status
db_find(kiln_txn *txn, struct records_db **db_out)
{
    void **slot = extension_db(txn);
    struct records_db *db = __atomic_load_n(slot, __ATOMIC_ACQUIRE);
    void *expected = NULL;
    ftk_status rc = FTK_OK;

    if (FTK_UNLIKELY(db == NULL)) {
        rc = FTK_NEW(&db);
        if (rc != FTK_OK)
            return rc;
        ftk_mutex_init(&db->mutex);
        if (!__atomic_compare_exchange_n(slot, &expected, db, false, __ATOMIC_ACQ_REL,
                                         __ATOMIC_ACQUIRE)) {
            ftk_mutex_release(&db->mutex);
            ftk_free(db); /* another thread was first */
            db = expected;
        }
    }
    *db_out = db;
    return rc;
}

void
record_gather_release(struct record_gather *gather)
{
    FTK_ASSERT(gather->count == 0 && gather->bodies_bytes == 0);
    ftk_free(gather->keys);
    ftk_free(gather->ends);
    ftk_free(gather->bodies);
    gather->keys = NULL;
    gather->ends = NULL;
    gather->bodies = NULL;
    gather->capacity = gather->bodies_capacity = 0;
}

void
records_memory_release(struct records_txn *state)
{
    for (uint32_t i = 0; i < state->gather_capacity; i++)
        record_gather_release(&state->gathers[i]);
    for (uint32_t i = 0; i < state->batch_capacity; i++)
        index_batch_release(&state->batches[i]);
    for (uint32_t i = 0; i < state->batches_used_count; i++)
        state->batches[state->batches_used[i]].used = true;
    state->idle_bytes = 0;
    index_scan_release(&state->scan);
    index_scan_release(&state->scan_old);
    record_release(&state->record_old);
    record_release(&state->record_new);
    record_release(&state->record_boxed);
    ftk_buffer_release(&state->value);
    index_batch_release(&state->keys_old);
    index_batch_release(&state->keys_new);
    index_sorter_release(&state->sorter);
    ftk_free(state->slices);
    state->slices = NULL;
    state->slice_capacity = 0;
}

static void
state_free(struct records_txn *state)
{
    if (state == NULL)
        return;
    records_memory_release(state);
    index_suspects_release(state);
    ftk_free(state->gathers);
    ftk_free(state->used);
    ftk_free(state->batches);
    ftk_free(state->batches_used);
    ftk_free(state->scopes);
    ftk_free(state);
}

void
records_db_end(void *db_state)
{
    struct records_db *db = db_state;

    if (db == NULL)
        return;
    FTK_ASSERT(db->given_count <= db->given_capacity && db->high_last < HIGHS);
    records_rules_db_end(&db->rules);
    for (int i = 0; i < DICTS; i++)
        dict_release(db->dicts[i]);
    ftk_free(db->given);
    ftk_free(db->expiry_run);
    state_free(atomic_load_explicit(&db->spare, memory_order_acquire));
    ftk_mutex_release(&db->mutex);
    ftk_free(db);
}

struct expiry_run **
expiry_run_slot(const struct records_txn *state)
{
    return &state->db->expiry_run;
}

struct records_rules_db *
records_rules_db_of(const struct records_txn *state)
{
    FTK_ASSERT(state->write);
    return &state->db->rules;
}

static size_t
gather_bytes(const struct record_gather *gather)
{
    return gather->bodies_capacity + (size_t)gather->capacity * 12;
}

static size_t
batch_memory(const struct index_batch *batch)
{
    return batch->keys_capacity + batch->capacity * sizeof(struct index_change) +
           batch->slot_count * sizeof(*batch->slots);
}

static size_t
scan_memory(const struct index_scan *scan)
{
    return scan->slot_capacity * sizeof(*scan->slots) + scan->next_capacity * sizeof(*scan->next) +
           scan->view.item_capacity * sizeof(*scan->view.items) + scan->view_bytes.capacity;
}

static size_t
record_memory(const struct kiln_record *record)
{
    return record->body_capacity + record->item_capacity * sizeof(*record->items);
}

size_t
records_memory(const struct records_txn *state)
{
    size_t bytes = state->idle_bytes + batch_memory(&state->keys_old) +
                   batch_memory(&state->keys_new) + scan_memory(&state->scan) +
                   scan_memory(&state->scan_old) + record_memory(&state->record_old) +
                   record_memory(&state->record_new) + record_memory(&state->record_boxed) +
                   state->value.capacity + state->slice_capacity * 2 * sizeof(kiln_slice) +
                   (size_t)state->sorter.capacity * 2 * sizeof(*state->sorter.entries);

    for (uint32_t i = 0; i < state->used_count; i++)
        bytes += gather_bytes(&state->gathers[state->used[i]]);
    for (uint32_t i = 0; i < state->batches_used_count; i++)
        bytes += batch_memory(&state->batches[state->batches_used[i]]);
    return bytes;
}

void
records_txn_end(kiln_txn *txn)
{
    void **slot = extension_txn(txn).state;
    struct records_txn *state = *slot;
    struct records_txn *expected = NULL;

    if (state == NULL)
        return;
    *slot = NULL;
    FTK_ASSERT(state->txn == txn);
    FTK_DEBUG_ASSERT((records_state_check(state), true));
    records_forget(state);
    records_scopes_end(state);
    index_suspects_release(state);
    if (records_memory(state) > RECORDS_SPARE_BYTES_MAX ||
        !atomic_compare_exchange_strong_explicit(&state->db->spare, &expected, state,
                                                 memory_order_acq_rel, memory_order_relaxed))
        state_free(state);
}

static void
batches_use(struct records_txn *state, const struct index_plan *plan)
{
    for (uint32_t u = 0; u < plan->use_count; u++) {
        const uint32_t position = plan->uses[u].index->position;
        struct index_batch *batch = &state->batches[position];

        if (batch->used) /* an index over all containers */
            continue;
        FTK_ASSERT(batch->count == 0 && state->idle_bytes >= batch_memory(batch));
        batch->used = true;
        state->idle_bytes -= batch_memory(batch);
        state->batches_used[state->batches_used_count++] = position;
    }
}

void
records_use(struct records_txn *state, const struct dict_container *container)
{
    struct record_gather *gather = &state->gathers[container->position];

    FTK_ASSERT(state->write && container->position < state->gather_capacity);
    if (FTK_LIKELY(gather->used))
        return;
    FTK_ASSERT(state->used_count < state->gather_capacity && gather->count == 0 && !gather->known);
    FTK_ASSERT(state->idle_bytes >= gather_bytes(gather));
    gather->container = container;
    gather->used = true;
    gather->feed_known = false;
    state->pending_bytes_max = index_sort_bytes_max(RECORDS_PENDING_BYTES_MAX);
    state->idle_bytes -= gather_bytes(gather);
    state->used[state->used_count++] = container->position;
    batches_use(state, dict_plan_of(state->dict, container));
}

/* ---- what is given once ---------------------------------------------------------------------- */

uint32_t *
records_numbers(struct records_txn *state, int kind)
{
    FTK_ASSERT(state->write);
    return &state->db->number_next[kind == DICT_KIND_FIELD       ? 0
                                   : kind == DICT_KIND_CONTAINER ? 1
                                                                 : 2];
}

/* The place of the first container that is not below this one: they ascend. */
static struct records_given *
given_place(struct records_db *db, kiln_container container)
{
    uint32_t low = 0, high = db->given_count;

    while (low < high) {
        uint32_t middle = (low + high) / 2;
        if (db->given[middle].container < container)
            low = middle + 1;
        else
            high = middle;
    }
    return db->given != NULL ? db->given + low : NULL;
}

static bool
given_is(const struct records_db *db, const struct records_given *given, kiln_container container)
{
    return given != NULL && given < db->given + db->given_count && given->container == container;
}

ftk_status
records_given_learn(struct records_txn *state, kiln_container container,
                    struct record_gather *gather)
{
    struct records_db *db = state->db;
    const struct records_given *given = given_place(db, container);
    uint32_t capacity = db->given_capacity == 0 ? 16 : 2 * db->given_capacity;
    ftk_status rc;

    FTK_ASSERT(state->write && state->dict != NULL);
    gather->given = 0;
    gather->floor = given_is(db, given, container) ? given->id : 0;
    if (db->given_count + state->used_count <= db->given_capacity)
        return FTK_OK;
    while (capacity < db->given_count + state->used_count)
        capacity *= 2;
    rc = ftk_realloc((void **)&db->given, capacity * sizeof(*db->given));
    if (rc == FTK_OK)
        db->given_capacity = capacity;
    return rc;
}

/* Room was made when the ids were given. */
static void
given_note(struct records_txn *state)
{
    struct records_db *db = state->db;

    for (uint32_t i = 0; i < state->used_count; i++) {
        struct record_gather *gather = &state->gathers[state->used[i]];
        kiln_container container = gather->container->number;
        struct records_given *given;
        if (!gather->known || gather->given == 0)
            continue;
        given = given_place(db, container);
        if (!given_is(db, given, container)) {
            FTK_ASSERT(db->given_count < db->given_capacity);
            memmove(given + 1, given,
                    (size_t)(db->given + db->given_count - given) * sizeof(*given));
            *given = (struct records_given){container, 0};
            db->given_count++;
        }
        if (given->id < gather->given)
            given->id = gather->given;
        gather->given = 0;
    }
}

void
records_forget(struct records_txn *state)
{
    FTK_ASSERT(state->used_count == 0 || state->dict != NULL);
    state->changes++;
    given_note(state);
    for (uint32_t i = 0; i < state->used_count; i++) {
        struct record_gather *gather = &state->gathers[state->used[i]];
        gather->used = gather->known = false;
        gather->count = 0;
        gather->bodies_bytes = 0;
        state->idle_bytes += gather_bytes(gather);
    }
    state->used_count = 0;
    for (uint32_t i = 0; i < state->batches_used_count; i++) {
        struct index_batch *batch = &state->batches[state->batches_used[i]];
        index_batch_clear(batch);
        batch->used = false;
        state->idle_bytes += batch_memory(batch);
    }
    state->batches_used_count = 0;
    state->pending_bytes = 0;
    dict_release(state->dict);
    state->dict = NULL;
    state->dict_own = false;
    state->container_last = NULL;
    state->parts_of = state->plain_container = state->rules.container = 0;
}

/* ---- highest ids ----------------------------------------------------------------------------- */

bool
records_high_recall(const struct records_txn *state, kiln_container container,
                    struct record_gather *gather)
{
    const struct records_high *high = state->db->highs;

    if (!state->recalls)
        return false;
    for (; high < state->db->highs + HIGHS; high++) {
        /* The commit that this transaction begins from: nobody has changed the container since. */
        if (high->txn_id == state->snapshot_id && high->container == container) {
            gather->high = high->high;
            gather->kept = high->kept;
            gather->known = true;
            return true;
        }
    }
    return false;
}

bool
records_kept_recall(const struct records_txn *state, const struct dict_container *container,
                    uint64_t *kept_out)
{
    struct record_gather gather;

    if (!state->write)
        return false;
    gather = state->gathers[container->position];
    if (!gather.known && !records_high_recall(state, container->number, &gather))
        return false;
    *kept_out = gather.kept;
    return true;
}

/* Before a commit.  Should it fail, its number is given to no other commit, or to one that comes by
 * here as well, or to one that changes no records: an id may then be left out, never given
 * twice. */
void
records_remember(struct records_txn *state)
{
    struct records_db *db = state->db;
    struct records_high *high;

    if (!state->dict_changed && state->coll_known)
        db->last = (struct records_version){extension_txn_birth(state->txn), state->dict->version,
                                            state->dict_coll};
    for (uint32_t i = 0; i < state->used_count; i++) {
        const struct record_gather *gather = &state->gathers[state->used[i]];
        kiln_container container = gather->container->number;
        if (!gather->known)
            continue;
        FTK_ASSERT(gather->count == 0); /* flushed before: rule 3 */
        FTK_ASSERT(gather->kept <= gather->high);
        high = &db->highs[db->high_last];
        if (high->container != container)
            high = &db->highs[db->high_last = (db->high_last + 1) % HIGHS];
        high->txn_id = extension_txn_birth(state->txn);
        high->container = container;
        high->high = gather->high;
        high->kept = gather->kept;
    }
}

/* ---- dictionary ------------------------------------------------------------------------------ */

/* The mutex is held.  Its place; DICTS: it is not kept. */
static int
dict_place(const struct records_db *db, uint64_t version)
{
    int i = 0;

    while (i < DICTS && (db->dicts[i] == NULL || db->dicts[i]->version != version))
        i++;
    return i;
}

/* The mutex is held.  It is the first from now on, in place of what was at `place`. */
static void
dict_to_front(struct records_db *db, struct dict *dict, int place)
{
    memmove(db->dicts + 1, db->dicts, (size_t)place * sizeof(*db->dicts));
    db->dicts[0] = dict;
}

/* The kept dictionary of this version, or NULL; with a reference. */
static struct dict *
kept_dict(struct records_db *db, uint64_t version)
{
    struct dict *dict = NULL;
    int place;

    ftk_mutex_lock(&db->mutex);
    place = dict_place(db, version);
    if (place < DICTS) {
        dict = db->dicts[place];
        dict_to_front(db, dict, place);
        dict_retain(dict);
    }
    ftk_mutex_unlock(&db->mutex);
    return dict;
}

static void
keep_dict(struct records_txn *state)
{
    struct records_db *db = state->db;
    struct dict *old;
    int place;

    FTK_ASSERT(!state->dict_own && state->dict->version > 0);
    dict_retain(state->dict);
    ftk_mutex_lock(&db->mutex);
    db->coll_known = true;
    db->dict_coll = state->dict_coll;
    place = dict_place(db, state->dict->version);
    if (place == DICTS)
        place--;
    old = db->dicts[place];
    dict_to_front(db, state->dict, place);
    ftk_mutex_unlock(&db->mutex);
    dict_release(old);
}

static bool
has_room(const struct records_txn *state, const struct dict *dict)
{
    return !state->write || (dict->container_positions <= state->gather_capacity &&
                             dict->index_count <= state->batch_capacity);
}

void
records_db_forget(void *db_state)
{
    struct records_db *db = db_state;
    struct dict *old[DICTS];

    if (db == NULL)
        return;
    ftk_mutex_lock(&db->mutex);
    memcpy(old, db->dicts, sizeof(old));
    memset(db->dicts, 0, sizeof(db->dicts));
    db->coll_known = false;
    ftk_mutex_unlock(&db->mutex);
    for (int i = 0; i < DICTS; i++)
        dict_release(old[i]);
}

void
records_dict_keep(struct records_txn *state)
{
    if (state->dict != NULL && state->coll_known)
        keep_dict(state);
    else /* one of a commit that failed may have this commit's version */
        records_db_forget(state->db);
}

void
records_dict_restore(struct records_txn *state, struct dict *dict)
{
    FTK_ASSERT(state->dict == NULL && !state->dict_own);
    FTK_ASSERT(dict == NULL || has_room(state, dict));
    state->dict = dict;
    state->coll_known = dict != NULL && dict->version > 0; /* else it may be gone */
}

/* Find the dictionary's collection and version; version 0: there is none in this snapshot. */
static ftk_status
version_find(struct records_txn *state, uint64_t *version_out)
{
    struct records_db *db = state->db;
    ftk_status rc = FTK_OK;

    if (state->write && state->recalls && db->last.txn_id != 0 &&
        db->last.txn_id == state->snapshot_id) {
        FTK_ASSERT(!state->dict_changed);
        state->coll_known = true;
        state->dict_coll = db->last.coll;
        *version_out = db->last.version;
        return FTK_OK;
    }
    *version_out = 0;
    if (!state->coll_known && !state->dict_changed) {
        ftk_mutex_lock(&db->mutex);
        state->coll_known = db->coll_known;
        state->dict_coll = db->dict_coll;
        ftk_mutex_unlock(&db->mutex);
    }
    if (state->coll_known) {
        rc = dict_version_read(state->txn, state->dict_coll, version_out);
        if (FTK_LIKELY(rc == FTK_OK))
            return rc;
        state->coll_known = false; /* the snapshot is older than the collection, or an error */
    }
    rc = coll_open_internal(state->txn, DICT_COLLECTION, DICT_COLLECTION_BYTES, 0,
                            &state->dict_coll);
    if (rc == FTK_OK) {
        state->coll_known = true;
        rc = dict_version_read(state->txn, state->dict_coll, version_out);
    }
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
records_dict_find(struct records_txn *state)
{
    uint64_t version;
    ftk_status rc;

    FTK_ASSERT(state->dict == NULL && state->pending_bytes == 0);
    FTK_TRY(version_find(state, &version));
    if (version == 0) {
        rc = dict_new(&state->dict);
        goto out;
    }
    if (!state->dict_changed)
        state->dict = kept_dict(state->db, version);
    if (state->dict == NULL) {
        FTK_TRY(dict_load(state->txn, state->dict_coll, &state->dict));
        if (!state->dict_changed)
            keep_dict(state);
    }
    FTK_ASSERT(state->dict->version == version);
out:
    if (rc == FTK_OK)
        rc = records_positions_room(state);
    if (rc != FTK_OK) {
        records_forget(state);
    } else if (state->write && state->dict_first == NULL && !state->dict_changed) {
        state->dict_first = state->dict;
        dict_retain(state->dict);
    }
    return rc;
}

/* ---- life of a transaction's state ----------------------------------------------------------- */

/* Room for the positions of the dictionary; a read transaction gathers nothing. */
ftk_status
records_positions_room(struct records_txn *state)
{
    void *memory;
    uint32_t capacity;
    ftk_status rc = FTK_OK;

    if (!state->write)
        return FTK_OK;
    if (state->dict->container_positions > state->gather_capacity) {
        capacity = state->dict->container_positions + state->dict->container_positions / 4 + 4;
        memory = state->used;
        FTK_TRY(ftk_realloc(&memory, capacity * sizeof(*state->used)));
        state->used = memory;
        memory = state->gathers;
        FTK_TRY(ftk_realloc(&memory, capacity * sizeof(*state->gathers)));
        state->gathers = memory;
        memset(state->gathers + state->gather_capacity, 0,
               (capacity - state->gather_capacity) * sizeof(*state->gathers));
        state->gather_capacity = capacity;
    }
    if (state->dict->index_count > state->batch_capacity) {
        capacity = state->dict->index_count + state->dict->index_count / 4;
        memory = state->batches_used;
        FTK_TRY(ftk_realloc(&memory, capacity * sizeof(*state->batches_used)));
        state->batches_used = memory;
        memory = state->batches;
        FTK_TRY(ftk_realloc(&memory, capacity * sizeof(*state->batches)));
        state->batches = memory;
        memset(state->batches + state->batch_capacity, 0,
               (capacity - state->batch_capacity) * sizeof(*state->batches));
        state->batch_capacity = capacity;
    }
    FTK_ASSERT(has_room(state, state->dict));
out:
    return rc;
}

ftk_status
records_state_new(kiln_txn *txn, void **slot)
{
    struct records_txn *state;
    struct records_db *db;
    ftk_status rc;

    FTK_TRY(db_find(txn, &db));
    state = atomic_exchange_explicit(&db->spare, NULL, memory_order_acq_rel);
    if (state == NULL)
        FTK_TRY(FTK_NEW(&state));
    FTK_ASSERT(state->dict == NULL && state->pending_bytes == 0 && state->suspect_count == 0);
    FTK_ASSERT(state->dict_first == NULL && state->scope_count == 0);
    state->txn = txn;
    state->db = db;
    state->write = extension_txn_writes(txn);
    state->recalls = true;
    state->entries_flushed = 0;
    state->reindexes = false;
    state->rules = (struct records_rules_txn){0};
    state->dict_changed = false;
    state->coll_known = false;
    *slot = state;
out:
    return rc;
}

ftk_status
records_container(struct records_txn *state, kiln_container number,
                  const struct dict_container **container_out)
{
    const struct dict_container *last = state->container_last;

    if (FTK_UNLIKELY(last == NULL || last->number != number)) {
        last = dict_container_of(state->dict, number);
        if (last == NULL)
            return FTK_FAIL(FTK_NOTFOUND, "there is no container %u", number);
        state->container_last = last;
    }
    FTK_DEBUG_ASSERT(dict_container_of(state->dict, number) == last);
    *container_out = last;
    return FTK_OK;
}

ftk_status
records_index_any(const struct records_txn *state, kiln_index number,
                  const struct dict_index **index_out)
{
    *index_out = dict_index_of(state->dict, number);
    if (*index_out == NULL)
        return FTK_FAIL(FTK_NOTFOUND, "there is no index %u", number);
    return FTK_OK;
}

ftk_status
records_index(const struct records_txn *state, kiln_index number,
              const struct dict_index **index_out)
{
    static const char *const why[] = {[DICT_INDEX_BUILDING] = "it is being built",
                                      [DICT_INDEX_SUSPENDED] = "its build is suspended",
                                      [DICT_INDEX_FAILED] = "its build has failed"};
    ftk_status rc = records_index_any(state, number, index_out);

    if (rc == FTK_OK && FTK_UNLIKELY((*index_out)->keys != DICT_KEYS_CURRENT) &&
        (*index_out)->state != DICT_INDEX_FAILED)
        rc = index_stale_fail(*index_out);
    else if (rc == FTK_OK && FTK_UNLIKELY((*index_out)->state != DICT_INDEX_READY))
        rc = FTK_FAIL(FTK_STATE, "index '%s' is not ready: %s", (*index_out)->name,
                      why[(*index_out)->state]);
    return rc;
}

/* ---- flush ----------------------------------------------------------------------------------- */

ftk_status
records_slices(struct records_txn *state, size_t count, kiln_slice **keys_out,
               kiln_slice **values_out)
{
    size_t capacity = state->slice_capacity == 0 ? 256 : state->slice_capacity;
    void *memory = NULL;
    ftk_status rc = FTK_OK;

    if (count > state->slice_capacity) {
        while (capacity < count)
            capacity *= 2;
        FTK_TRY(ftk_alloc(2 * capacity * sizeof(*state->slices), &memory));
        ftk_free(state->slices);
        state->slices = memory;
        state->slice_capacity = capacity;
    }
    FTK_ASSERT(count <= state->slice_capacity);
    *keys_out = state->slices;
    *values_out = state->slices + state->slice_capacity;
    if (count > 0)
        memset(*values_out, 0, count * sizeof(**values_out));
out:
    return rc;
}
