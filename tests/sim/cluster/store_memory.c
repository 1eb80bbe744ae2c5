/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/store_memory.c -- a store in memory.
 *
 * A *state* is the list of all collections, each with a version of its tree.  One that has been
 * committed never changes: a reader or a checkpoint is a reference to it.  A writer works on a copy
 * of the list, and its commit makes that the newest state.
 */
#include "ftk/mem.h"
#include "ftk/random.h"
#include "ftk/thread.h"
#include "replication/store/store_internal.h"
#include "tests/sim/cluster/store_memory.h"
#include "tests/sim/cluster/treap_internal.h"

#define COLLS_SPARE 4 /* room that a copy of the list has for new collections */

struct coll {
    uint32_t number;
    uint64_t count;
    struct treap *root;
};

struct state {
    _Atomic uint32_t references;
    uint64_t applied;
    struct treap *names; /* a collection's name -> its number, little-endian */
    uint32_t count, capacity;
    struct coll colls[]; /* in the order of their numbers */
};

struct memory {
    struct store base;
    struct ftk_mutex mutex; /* guards the next three; nothing is done under it but counting */
    struct state *newest, *checkpointed;
    bool writing;
    uint32_t number_last; /* these two are the writer's */
    uint64_t draws;
};

struct memory_txn {
    struct store_txn base;
    struct memory *memory;
    struct state *state;
    bool write;
    struct state *saved; /* that of the savepoint */
};

/* ---- states ---------------------------------------------------------------------------------- */

static struct state *
state_retain(struct state *state)
{
    atomic_fetch_add_explicit(&state->references, 1, memory_order_relaxed);
    return state;
}

static void
state_release(struct state *state)
{
    if (state == NULL || atomic_fetch_sub_explicit(&state->references, 1, memory_order_acq_rel) > 1)
        return;
    for (uint32_t i = 0; i < state->count; i++)
        treap__release(state->colls[i].root);
    treap__release(state->names);
    ftk_free(state);
}

/* Put a copy with room to spare in the place of *state. */
static ftk_status
state_copy(struct state **state)
{
    struct state *from = *state, *copy;
    uint32_t capacity = from->count + COLLS_SPARE;
    ftk_status rc;

    FTK_TRY(ftk_alloc(sizeof(*copy) + capacity * sizeof(copy->colls[0]), (void **)&copy));
    atomic_init(&copy->references, 1);
    copy->applied = from->applied;
    copy->names = treap__retain(from->names);
    copy->count = from->count;
    copy->capacity = capacity;
    for (uint32_t i = 0; i < from->count; i++) {
        copy->colls[i] = from->colls[i];
        treap__retain(copy->colls[i].root);
    }
    *state = copy;
    state_release(from);
out:
    return rc;
}

/* ---- transactions ---------------------------------------------------------------------------- */

/* End the transaction; with `keep` its state becomes the newest. */
static void
txn_end(struct memory_txn *txn, bool keep)
{
    struct memory *memory = txn->memory;
    struct state *spent = txn->state;

    if (txn->write) {
        ftk_mutex_lock(&memory->mutex);
        if (keep) {
            spent = memory->newest;
            memory->newest = txn->state;
        }
        memory->writing = false;
        ftk_mutex_unlock(&memory->mutex);
    }
    state_release(spent);
    state_release(txn->saved);
    ftk_free(txn);
}

static ftk_status
memory_begin(struct store *store, bool write, struct store_txn **txn_out)
{
    struct memory *memory = (struct memory *)store;
    struct memory_txn *txn;
    ftk_status rc;

    *txn_out = NULL;
    FTK_TRY(ftk_alloc(sizeof(*txn), (void **)&txn));
    ftk_mutex_lock(&memory->mutex);
    FTK_ASSERT(!write || !memory->writing);
    memory->writing |= write;
    *txn = (struct memory_txn){{store->ops}, memory, state_retain(memory->newest), write, NULL};
    ftk_mutex_unlock(&memory->mutex);
    if (write)
        rc = state_copy(&txn->state);
    if (rc == FTK_OK)
        *txn_out = &txn->base;
    else
        txn_end(txn, false);
out:
    return rc;
}

static ftk_status
memory_begin_nowait(struct store *store, struct store_txn **txn_out)
{
    return memory_begin(store, false, txn_out);
}

static ftk_status
memory_commit(struct store_txn *base, uint64_t applied)
{
    struct memory_txn *txn = (struct memory_txn *)base;
    bool keep = applied >= txn->state->applied;

    FTK_ASSERT(txn->write && txn->saved == NULL);
    txn->state->applied = applied;
    txn_end(txn, keep);
    return keep ? FTK_OK : FTK_FAIL(FTK_INVALID, "the applied index must not decrease");
}

static void
memory_abort(struct store_txn *txn)
{
    txn_end((struct memory_txn *)txn, false);
}

static uint64_t
memory_applied(struct store_txn *txn)
{
    return ((struct memory_txn *)txn)->state->applied;
}

static ftk_status
memory_savepoint(struct store_txn *base)
{
    struct memory_txn *txn = (struct memory_txn *)base;
    struct state *saved = state_retain(txn->state);
    ftk_status rc = state_copy(&txn->state);

    FTK_ASSERT(txn->write && txn->saved == NULL);
    if (rc == FTK_OK)
        txn->saved = saved;
    else
        state_release(saved);
    return rc;
}

static ftk_status
memory_savepoint_end(struct store_txn *base, bool keep)
{
    struct memory_txn *txn = (struct memory_txn *)base;

    FTK_ASSERT(txn->saved != NULL);
    state_release(keep ? txn->saved : txn->state);
    if (!keep)
        txn->state = txn->saved;
    txn->saved = NULL;
    return FTK_OK;
}

/* *to = *from, of the two states that the store refers to. */
static void
memory_assign(struct memory *memory, struct state **to, struct state *const *from)
{
    struct state *spent;

    ftk_mutex_lock(&memory->mutex);
    spent = *to;
    *to = state_retain(*from);
    ftk_mutex_unlock(&memory->mutex);
    state_release(spent);
}

static ftk_status
memory_checkpoint(struct store *store)
{
    struct memory *memory = (struct memory *)store;

    memory_assign(memory, &memory->checkpointed, &memory->newest);
    return FTK_OK;
}

static void
memory_close(struct store *store)
{
    struct memory *memory = (struct memory *)store;

    FTK_ASSERT(!memory->writing);
    state_release(memory->newest);
    state_release(memory->checkpointed);
    ftk_mutex_release(&memory->mutex);
    ftk_free(memory);
}

/* ---- collections ----------------------------------------------------------------------------- */

static ftk_status
coll_find(struct store_txn *base, uint32_t number, bool write, struct coll **coll_out)
{
    struct memory_txn *txn = (struct memory_txn *)base;
    struct state *state = txn->state;
    uint32_t low = 0, high = state->count;

    *coll_out = NULL;
    if (write && !txn->write)
        return FTK_FAIL(FTK_READONLY, "the transaction is read-only");
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (state->colls[middle].number < number)
            low = middle + 1;
        else
            high = middle;
    }
    if (low == state->count || state->colls[low].number != number)
        return FTK_ANSWER(FTK_NOTFOUND, "no such collection");
    *coll_out = &state->colls[low];
    return FTK_OK;
}

/* Priorities do not depend on keys, so no choice of keys makes a tree deep. */
static uint32_t
priority_draw(struct store_txn *txn)
{
    return (uint32_t)ftk_random_at(0, ((struct memory_txn *)txn)->memory->draws++);
}

static ftk_status
coll_make(struct memory_txn *txn, struct ftk_span name, uint32_t *coll_out)
{
    uint32_t number = txn->memory->number_last + 1;
    uint8_t bytes[sizeof(number)];
    ftk_status rc;
    bool added;

    if (number == 0)
        return FTK_FAIL(FTK_NOSPACE, "all collection numbers are used");
    if (txn->state->count == txn->state->capacity)
        FTK_TRY(state_copy(&txn->state));
    ftk_put_le32(bytes, number);
    FTK_TRY(treap__put(&txn->state->names, name, (struct ftk_span){bytes, sizeof(bytes)},
                       priority_draw(&txn->base), &added));
    FTK_ASSERT(added);
    txn->state->colls[txn->state->count++] = (struct coll){.number = number};
    *coll_out = txn->memory->number_last = number;
out:
    return rc;
}

static ftk_status
memory_open(struct store_txn *base, const char *name, bool create, uint32_t *coll_out)
{
    struct memory_txn *txn = (struct memory_txn *)base;
    struct ftk_span key = {(const uint8_t *)name, strlen(name)}, number;
    ftk_status rc;

    *coll_out = 0;
    FTK_TRY(store__check_name(name));
    number = treap__get(txn->state->names, key);
    if (number.bytes != NULL)
        *coll_out = ftk_get_le32(number.bytes);
    else if (!create)
        rc = FTK_ANSWER(FTK_NOTFOUND, "no such collection");
    else if (!txn->write)
        rc = FTK_FAIL(FTK_READONLY, "the transaction is read-only");
    else
        rc = coll_make(txn, key, coll_out);
out:
    return rc;
}

struct name_search {
    uint32_t number;
    struct ftk_span name;
};

static bool
name_differs(void *context, struct ftk_span name, struct ftk_span number)
{
    struct name_search *search = context;

    search->name = name;
    return ftk_get_le32(number.bytes) != search->number;
}

static ftk_status
memory_drop(struct store_txn *txn, uint32_t number)
{
    struct state *state = ((struct memory_txn *)txn)->state;
    struct name_search search = {.number = number};
    struct coll *coll;
    ftk_status rc;
    bool missing;

    FTK_TRY(coll_find(txn, number, true, &coll));
    missing = treap__scan(state->names, &(struct store_range){0}, name_differs, &search);
    FTK_ASSERT(!missing);
    FTK_TRY(treap__remove(&state->names, search.name));
    treap__release(coll->root);
    state->count--;
    memmove(coll, coll + 1, (size_t)(state->colls + state->count - coll) * sizeof(*coll));
out:
    return rc;
}

static ftk_status
memory_clear(struct store_txn *txn, uint32_t number)
{
    struct coll *coll;
    ftk_status rc;

    FTK_TRY(coll_find(txn, number, true, &coll));
    treap__release(coll->root);
    *coll = (struct coll){.number = number};
out:
    return rc;
}

static ftk_status
memory_count(struct store_txn *txn, uint32_t number, uint64_t *count_out)
{
    struct coll *coll;
    ftk_status rc = coll_find(txn, number, false, &coll);

    *count_out = rc == FTK_OK ? coll->count : 0;
    return rc;
}

/* ---- items ----------------------------------------------------------------------------------- */

static ftk_status
memory_get(struct store_txn *txn, uint32_t number, struct ftk_span key, struct ftk_span *value_out)
{
    struct coll *coll;
    ftk_status rc;

    *value_out = (struct ftk_span){NULL, 0};
    FTK_TRY(coll_find(txn, number, false, &coll));
    FTK_TRY(store__check_items(&key, NULL, 1));
    *value_out = treap__get(coll->root, key);
    if (value_out->bytes == NULL)
        rc = FTK_ANSWER(FTK_NOTFOUND, "no such key");
out:
    return rc;
}

static ftk_status
memory_put_many(struct store_txn *txn, uint32_t number, const struct ftk_span *keys,
                const struct ftk_span *values, size_t count)
{
    struct coll *coll;
    ftk_status rc;
    bool added;

    FTK_TRY(store__check_items(keys, values, count));
    FTK_TRY(coll_find(txn, number, true, &coll));
    for (size_t i = 0; i < count; i++) {
        FTK_TRY(treap__put(&coll->root, keys[i], values[i], priority_draw(txn), &added));
        coll->count += added;
    }
out:
    return rc;
}

static ftk_status
memory_put(struct store_txn *txn, uint32_t number, struct ftk_span key, struct ftk_span value)
{
    return memory_put_many(txn, number, &key, &value, 1);
}

static ftk_status
memory_remove(struct store_txn *txn, uint32_t number, struct ftk_span key)
{
    struct ftk_span value;
    struct coll *coll;
    ftk_status rc;

    FTK_TRY(coll_find(txn, number, true, &coll));
    FTK_TRY(memory_get(txn, number, key, &value));
    FTK_TRY(treap__remove(&coll->root, key));
    coll->count--;
    FTK_ASSERT((coll->count == 0) == (coll->root == NULL));
out:
    return rc;
}

static ftk_status
memory_remove_many(struct store_txn *txn, uint32_t number, const struct ftk_span *keys,
                   size_t count)
{
    struct coll *coll;
    ftk_status rc;

    FTK_TRY(store__check_items(keys, NULL, count));
    FTK_TRY(coll_find(txn, number, true, &coll));
    for (size_t i = 0; i < count; i++)
        if (treap__get(coll->root, keys[i]).bytes != NULL)
            FTK_TRY(memory_remove(txn, number, keys[i]));
out:
    return rc;
}

static ftk_status
memory_scan(struct store_txn *txn, uint32_t number, const struct store_range *range,
            store_each each, void *context)
{
    struct coll *coll;
    ftk_status rc;

    FTK_TRY(store__check_range(range));
    FTK_TRY(coll_find(txn, number, false, &coll));
    treap__scan(coll->root, range, each, context);
out:
    return rc;
}

/* From the last key to the first, so that a caller who relies on an order is found out. */
static ftk_status
memory_get_many(struct store_txn *txn, uint32_t number, const struct ftk_span *keys, size_t count,
                store_found each, void *context)
{
    struct coll *coll;
    ftk_status rc;

    FTK_TRY(store__check_items(keys, NULL, count));
    FTK_TRY(coll_find(txn, number, false, &coll));
    for (size_t i = count; i-- > 0;)
        if (!each(context, i, treap__get(coll->root, keys[i])))
            break;
out:
    return rc;
}

static const struct store_ops memory_ops = {
    .begin = memory_begin,
    .begin_nowait = memory_begin_nowait,
    .commit = memory_commit,
    .abort = memory_abort,
    .applied = memory_applied,
    .checkpoint = memory_checkpoint,
    .close = memory_close,
    .savepoint = memory_savepoint,
    .savepoint_end = memory_savepoint_end,
    .open = memory_open,
    .drop = memory_drop,
    .clear = memory_clear,
    .count = memory_count,
    .get = memory_get,
    .put = memory_put,
    .remove = memory_remove,
    .scan = memory_scan,
    .get_many = memory_get_many,
    .put_many = memory_put_many,
    .remove_many = memory_remove_many,
};

ftk_status
store_memory_open(struct store **store_out)
{
    struct memory *memory = NULL;
    ftk_status rc;

    *store_out = NULL;
    FTK_TRY(FTK_NEW(&memory));
    FTK_TRY(FTK_NEW(&memory->newest));
    atomic_init(&memory->newest->references, 1);
    memory->checkpointed = state_retain(memory->newest);
    memory->base.ops = &memory_ops;
    ftk_mutex_init(&memory->mutex);
    *store_out = &memory->base;
    memory = NULL;
out:
    ftk_free(memory);
    return rc;
}

void
store_memory_crash(struct store *store, bool lucky)
{
    struct memory *memory = (struct memory *)store;

    FTK_ASSERT(store->ops == &memory_ops && !memory->writing);
    if (lucky)
        memory_assign(memory, &memory->checkpointed, &memory->newest);
    else
        memory_assign(memory, &memory->newest, &memory->checkpointed);
}
