/* SPDX-License-Identifier: Apache-2.0 */
/* replication/machine/machine_view.c -- a shard's head and tables in one transaction. */
#include "replication/machine/machine_internal.h"

enum { NUMBERS_MAX = 4 };

enum { GET_WORK = 1024 }; /* what a lookup costs a view that does not wait */

void
view__begin(struct view *view, struct store *store, bool write)
{
    *view = (struct view){0};
    view->rc = store->ops->begin(store, write, &view->txn);
    if (view->rc != FTK_OK)
        view->txn = NULL;
}

void
view__begin_nowait(struct view *view, struct store *store, uint64_t work)
{
    *view = (struct view){.nowait = true, .nowait_work = work};
    view->rc = store->ops->begin_nowait(store, &view->txn);
    if (view->rc != FTK_OK)
        view->txn = NULL;
}

bool
view__spend(struct view *view, uint64_t work)
{
    if (view->nowait && view->rc == FTK_OK && work > view->nowait_work)
        view->rc = FTK_ANSWER(FTK_WOULDBLOCK, "the reads are too expensive to run inline");
    machine__lower(&view->nowait_work, work);
    return view->rc == FTK_OK;
}

ftk_status
view__abort(struct view *view)
{
    if (view->txn != NULL)
        view->txn->ops->abort(view->txn);
    view->txn = NULL;
    return view->rc;
}

/* The store's `applied` counts commits: it serves all shards, so no shard's index would do. */
ftk_status
view__commit(struct view *view)
{
    struct store_txn *txn = view->txn;

    if (view->rc != FTK_OK)
        return view__abort(view);
    view->txn = NULL;
    view->rc = txn->ops->commit(txn, txn->ops->applied(txn) + 1);
    return view->rc;
}

void
view__fail(struct view *view, ftk_status rc)
{
    if (view->rc == FTK_OK)
        view->rc = rc;
}

void
view__damaged(struct view *view, enum table table)
{
    if (view->rc == FTK_OK)
        view->rc = FTK_FAIL(FTK_CORRUPT, "shard %u: table %c holds a malformed item", view->shard,
                            'a' + (int)table);
}

void
view__turn(struct view *view, uint32_t shard, uint8_t generation)
{
    FTK_ASSERT(shard > 0 && generation <= 1);
    view->shard = shard;
    view->generation = generation;
    memset(view->colls, 0, sizeof(view->colls));
}

void
view__savepoint(struct view *view)
{
    if (view->rc == FTK_OK)
        view->rc = view->txn->ops->savepoint(view->txn);
}

void
view__savepoint_end(struct view *view, bool keep)
{
    if (view->rc == FTK_OK)
        view->rc = view->txn->ops->savepoint_end(view->txn, keep);
    if (!keep)
        view__turn(view, view->shard, view->generation);
}

/* ---- heads ---- */

void
head__encode(const struct head *head, uint8_t bytes_out[HEAD_BYTES])
{
    uint64_t fields[HEAD_BYTES / 8];

    memcpy(fields, head, sizeof(fields));
    for (size_t n = 0; n < HEAD_BYTES / 8; n++)
        ftk_put_le64(bytes_out + 8 * n, fields[n]);
}

bool
head__decode(const uint8_t bytes[HEAD_BYTES], struct head *head_out)
{
    uint64_t fields[HEAD_BYTES / 8];

    for (size_t n = 0; n < HEAD_BYTES / 8; n++)
        fields[n] = ftk_get_le64(bytes + 8 * n);
    memcpy(head_out, fields, sizeof(fields));
    return head_out->clock_ms <= ENTRY_TIME_MAX;
}

void
head__position(const struct head *head, struct machine_position *position_out)
{
    *position_out = (struct machine_position){
        .index = head->index,
        .term = head->term,
        .clock_ms = head->clock_ms,
        .due_ms = head->keys_expiring > 0 ? head->due_ms : 0,
        .keys = head->keys,
        .keys_expiring = head->keys_expiring,
        .clients_retired = head->clients_retired,
    };
    if (head->trash != 0)
        position_out->due_ms = 1;
}

void
view__head_load(struct view *view, uint32_t shard, struct head *head_out)
{
    struct ftk_span value;
    uint8_t key[4];

    *head_out = (struct head){0};
    view__turn(view, shard, 0);
    ftk_put_be32(key, shard);
    if (!table__get(view, TABLES, SPAN(key), &value))
        return;
    if (value.size == 1 + HEAD_BYTES && value.bytes[0] <= 1 &&
        head__decode(value.bytes + 1, head_out))
        view->generation = value.bytes[0];
    else
        view__fail(view, FTK_FAIL(FTK_CORRUPT, "shard %u: its head is malformed", shard));
}

void
view__head_save(struct view *view, const struct head *head)
{
    uint8_t key[4], value[1 + HEAD_BYTES];

    ftk_put_be32(key, view->shard);
    value[0] = view->generation;
    head__encode(head, value + 1);
    table__put(view, TABLES, SPAN(key), SPAN(value));
}

/* ---- tables ---- */

/* Whether a call of the store has succeeded; FTK_NOTFOUND is no failure. */
static bool
found(struct view *view, ftk_status rc)
{
    if (rc != FTK_NOTFOUND)
        view__fail(view, rc);
    return rc == FTK_OK;
}

uint32_t
table__open(struct view *view, enum table table, bool create)
{
    uint32_t *coll = table == TABLES ? &view->heads : &view->colls[table];
    char name[32], *at = name + sizeof(name) - 5;

    if (view->rc != FTK_OK)
        return 0;
    if (*coll != 0)
        return *coll;
    /* Every call comes here, and printf would be a good part of a small one. */
    memcpy(at, (char[]){'.', (char)('0' + view->generation), '.', (char)('a' + table), '\0'}, 5);
    for (uint32_t left = view->shard; left > 0; left /= 10)
        *--at = (char)('0' + left % 10);
    at -= 6;
    memcpy(at, "shard.", 6);
    if (!found(view,
               view->txn->ops->open(view->txn, table == TABLES ? HEADS_NAME : at, create, coll)))
        *coll = 0;
    return *coll;
}

bool
table__get(struct view *view, enum table table, struct ftk_span key, struct ftk_span *value_out)
{
    uint32_t coll = table__open(view, table, false);

    if (coll != 0 && view__spend(view, GET_WORK) &&
        found(view, view->txn->ops->get(view->txn, coll, key, value_out)) &&
        view__spend(view, value_out->size))
        return true;
    *value_out = SPAN_EMPTY;
    return false;
}

bool
table__get_numbers(struct view *view, enum table table, struct ftk_span key, uint64_t *numbers_out,
                   size_t count)
{
    struct ftk_span value;

    memset(numbers_out, 0, 8 * count);
    if (!table__get(view, table, key, &value))
        return false;
    if (value.size != 8 * count) {
        view__damaged(view, table);
        return false;
    }
    for (size_t n = 0; n < count; n++)
        numbers_out[n] = ftk_get_le64(value.bytes + 8 * n);
    return true;
}

void
table__put(struct view *view, enum table table, struct ftk_span key, struct ftk_span value)
{
    uint32_t coll = table__open(view, table, true);

    if (coll != 0)
        view__fail(view, view->txn->ops->put(view->txn, coll, key, value));
}

void
table__put_numbers(struct view *view, enum table table, struct ftk_span key,
                   const uint64_t *numbers, size_t count)
{
    uint8_t value[8 * NUMBERS_MAX];

    FTK_ASSERT(count <= NUMBERS_MAX);
    for (size_t n = 0; n < count; n++)
        ftk_put_le64(value + 8 * n, numbers[n]);
    table__put(view, table, key, (struct ftk_span){value, 8 * count});
}

void
table__remove(struct view *view, enum table table, struct ftk_span key)
{
    uint32_t coll = table__open(view, table, false);

    if (coll != 0)
        found(view, view->txn->ops->remove(view->txn, coll, key));
}

struct scan {
    const struct view *view;
    store_each each;
    void *context;
};

/* A view that has failed asks the store no more, whose next answer would replace the error. */
static bool
scan_each(void *context, struct ftk_span key, struct ftk_span value)
{
    const struct scan *scan = context;

    return scan->each(scan->context, key, value) && scan->view->rc == FTK_OK;
}

void
table__scan(struct view *view, enum table table, const struct store_range *range, store_each each,
            void *context)
{
    uint32_t coll = table__open(view, table, false);

    if (coll != 0 && view__spend(view, UINT64_MAX))
        view__fail(view, view->txn->ops->scan(view->txn, coll, range, scan_each,
                                              &(struct scan){view, each, context}));
}

struct first {
    struct ftk_span prefix;
    uint64_t count_max;
    size_t count;
    struct ftk_buffer *keys;
};

static bool
first_each(void *context, struct ftk_span key, struct ftk_span value)
{
    struct first *first = context;

    (void)value;
    if (key.size < first->prefix.size ||
        ftk_bytes_compare(key.bytes, first->prefix.size, first->prefix.bytes, first->prefix.size))
        return false;
    machine__string_add(first->keys, key);
    return ++first->count < first->count_max;
}

size_t
table__first(struct view *view, enum table table, struct ftk_span prefix, uint64_t count,
             struct ftk_buffer *keys_out)
{
    struct first first = {.prefix = prefix, .count_max = count, .keys = keys_out};

    FTK_ASSERT(count > 0);
    ftk_buffer_clear(keys_out);
    table__scan(view, table, &(struct store_range){.low = prefix, .keys_only = true}, first_each,
                &first);
    view__fail(view, ftk_buffer_status(keys_out));
    return view->rc == FTK_OK ? first.count : 0;
}

void
table__clear(struct view *view, enum table table)
{
    uint32_t coll = table__open(view, table, false);

    if (coll != 0)
        view__fail(view, view->txn->ops->clear(view->txn, coll));
}

void
table__drop(struct view *view, enum table table)
{
    uint32_t coll = table__open(view, table, false);

    FTK_ASSERT(table < TABLES);
    if (coll != 0)
        view__fail(view, view->txn->ops->drop(view->txn, coll));
    view->colls[table] = 0;
}

uint64_t
table__count(struct view *view, enum table table)
{
    uint32_t coll = table__open(view, table, false);
    uint64_t count = 0;

    if (coll != 0)
        view__fail(view, view->txn->ops->count(view->txn, coll, &count));
    return count;
}
