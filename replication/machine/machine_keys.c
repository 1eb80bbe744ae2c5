/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/machine/machine_keys.c -- the Redis keys of a shard, their due list and their graves.
 *
 * 1. TABLE_DUE has one item for each key with a time to live, and the head counts both.
 * 2. A key that is changed carries the entry's index.  One that is deleted leaves the index in the
 *    grave of its bucket, or in head.flushed.
 */
#include "ftk/checksum.h"
#include "replication/machine/machine_internal.h"

enum { ORDER_SHIFT = 21, KEYS_AHEAD = 4096 };
static_assert(ARGUMENTS_MAX <= 1u << ORDER_SHIFT, "an argument's number lies below its position");

static uint64_t
position_of(struct ftk_span name)
{
    return (uint64_t)request_slot(name) << 48 | ftk_checksum(name.bytes, name.size, 0) >> 16;
}

struct ftk_span
key__stored(struct ftk_span name, uint8_t stored_out[KEY_STORED_MAX])
{
    size_t size = machine__min(name.size, KEY_SHORT_MAX);

    ftk_put_be64(stored_out, position_of(name));
    if (size > 0)
        memcpy(stored_out + KEY_PREFIX_BYTES, name.bytes, size);
    if (name.size > KEY_SHORT_MAX) {
        text__sha256(name, stored_out + KEY_PREFIX_BYTES + size);
        size += KEY_DIGEST_BYTES;
    }
    return (struct ftk_span){stored_out, KEY_PREFIX_BYTES + size};
}

bool
key__is_live(struct run *run, struct ftk_span value, struct record *record_out)
{
    if (record__decode(value, record_out))
        return !record__is_due(record_out, run->head.clock_ms);
    view__damaged(&run->view, TABLE_KEYS);
    return false;
}

static void
key_load(struct run *run, struct ftk_span name, struct key *key_out)
{
    uint8_t stored[KEY_STORED_MAX];

    run->work += (uint64_t)name.size * (name.size > KEY_SHORT_MAX ? WORK_NAME_LONG : WORK_NAME);
    record__load(run, TABLE_KEYS, key__stored(name, stored), key_out);
    key_out->name = name;
}

void
key__find(struct run *run, struct ftk_span name, struct key *key_out)
{
    FTK_ASSERT(name.size <= KEY_MAX);
    key_load(run, name, key_out);
    if (!record__is_due(&key_out->record, run->head.clock_ms))
        return;
    if (run->applying)
        key__delete(run, key_out);
    key_out->found = false;
    key_out->record = (struct record){0};
}

/* By the bits from ORDER_SHIFT on.  The passes are stable, and four, so they end in `order`. */
static void
order_sort(uint64_t *order, uint64_t *spare, size_t count)
{
    enum { BITS = 11, DIGITS = 1 << BITS };

    for (unsigned shift = ORDER_SHIFT; shift < ORDER_SHIFT + 4 * BITS; shift += BITS) {
        uint32_t starts[DIGITS + 1] = {0};
        uint64_t *from = order;

        for (size_t n = 0; n < count; n++)
            starts[(from[n] >> shift) % DIGITS + 1]++;
        for (size_t digit = 1; digit < DIGITS; digit++)
            starts[digit] += starts[digit - 1];
        for (size_t n = 0; n < count; n++)
            spare[starts[(from[n] >> shift) % DIGITS]++] = from[n];
        order = spare;
        spare = from;
    }
}

static size_t
list_argument(const struct run *run, const struct key_list *list, size_t at)
{
    if (list->order != NULL)
        return list->order[at] % (1u << ORDER_SHIFT);
    return 1 + at * (size_t)run->command->public.key_step;
}

/* Sorted keys lie anywhere in the request, so the processor is told of those that come next. */
static struct ftk_span
list_name(const struct run *run, const struct key_list *list, size_t at)
{
    if (at + 32 < list->count) {
        __builtin_prefetch(&run->args[list_argument(run, list, at + 32)]);
        __builtin_prefetch(run->args[list_argument(run, list, at + 16)].bytes.bytes);
    }
    return run->args[list_argument(run, list, at)].bytes;
}

struct key_list
key__list(struct run *run, bool any_order)
{
    struct key_list list = {.count = (run->count - 1) / (size_t)run->command->public.key_step};
    uint64_t *order;

    if (list.count <= KEYS_FEW) /* run__want has seen to them */
        list.fetched = list.count;
    if (list.count <= KEYS_FEW || !any_order)
        return list;
    order = (void *)ftk_buffer_reserve(&run->order, 2 * list.count * sizeof(*order));
    view__fail(&run->view, ftk_buffer_status(&run->order));
    if (order == NULL)
        return list;
    for (size_t at = 0; at < list.count; at++) {
        size_t n = list_argument(run, &list, at);

        /* A slot leaves the two highest bits of a position empty. */
        order[at] = position_of(run->args[n].bytes) << 2 >> ORDER_SHIFT << ORDER_SHIFT | n;
    }
    order_sort(order, order + list.count, list.count);
    list.order = order;
    return list;
}

static void
list_fetch(struct run *run, struct key_list *list)
{
    size_t end = machine__min(list->at + KEYS_AHEAD, list->count);

    overlay__flush(&run->overlay); /* a small overlay stays in the processor's cache */
    overlay__release(&run->overlay);
    for (; list->fetched < end; list->fetched++) {
        struct ftk_span name = list_name(run, list, list->fetched);
        uint8_t stored[KEY_STORED_MAX];

        if (name.size <= KEY_SHORT_MAX)
            run__want_stored(run, TABLE_KEYS, key__stored(name, stored));
    }
    run__fetch(run);
}

size_t
key__next(struct run *run, struct key_list *list, struct key *key_out)
{
    if (list->at == list->count || run__is_spent(run))
        return 0;
    if (list->at == list->fetched)
        list_fetch(run, list);
    overlay__trim(&run->overlay);
    key__find(run, list_name(run, list, list->at), key_out);
    if (list->order != NULL)
        run->work -= WORK_STORE - WORK_SORTED;
    return list_argument(run, list, list->at++);
}

static void
due_move(struct run *run, const struct key *key, uint64_t to_ms)
{
    uint8_t bytes[8 + KEY_STORED_MAX];
    struct ftk_span item = {bytes, 8 + key->cell->key.size};
    struct head *head = &run->head;

    if (key->record.due_ms == to_ms)
        return;
    memcpy(bytes + 8, key->cell->key.bytes, key->cell->key.size);
    if (key->record.due_ms != 0) {
        ftk_put_be64(bytes, key->record.due_ms);
        table__remove(&run->view, TABLE_DUE, item);
        run->work += WORK_STORE + item.size;
        machine__lower(&head->keys_expiring, 1);
    }
    if (to_ms != 0) {
        ftk_put_be64(bytes, to_ms);
        table__put(&run->view, TABLE_DUE, item, SPAN_EMPTY);
        run->work += WORK_STORE + WORK_WRITTEN * item.size;
        if (head->keys_expiring++ == 0 || to_ms < head->due_ms)
            head->due_ms = to_ms;
    }
}

void
key__set(struct run *run, struct key *key, struct record record)
{
    FTK_ASSERT(run->applying && record.due_ms <= INT64_MAX);
    if (key->cell == NULL)
        return;
    record.version = run->head.index;
    record.tail = SPAN_EMPTY;
    if (key->name.size > KEY_SHORT_MAX)
        record.tail =
            (struct ftk_span){key->name.bytes + KEY_SHORT_MAX, key->name.size - KEY_SHORT_MAX};
    if (key->record.value.row != record.value.row)
        value__drop(run, run->head.space, &key->record.value);
    due_move(run, key, record.due_ms);
    run->head.keys += !key->found;
    record__store(run, key, &record);
}

/* By the hash and not by the slot, which all keys with one tag share. */
static struct cell *
grave_of(struct run *run, const struct key *key, bool reads)
{
    uint8_t bucket[2];

    run->work += reads ? WORK_STORE : WORK_SORTED;
    ftk_put_be16(bucket, (uint16_t)(ftk_get_be64(key->cell->key.bytes) % GRAVE_BUCKETS));
    return reads ? overlay__get(&run->overlay, TABLE_GRAVES, SPAN(bucket))
                 : overlay__cell(&run->overlay, TABLE_GRAVES, SPAN(bucket), true);
}

void
key__delete(struct run *run, struct key *key)
{
    struct cell *grave = grave_of(run, key, false);
    uint8_t *index = overlay__alloc(&run->overlay, 8);

    FTK_ASSERT(run->applying && key->found);
    if (index == NULL)
        return;
    ftk_put_le64(index, run->head.index);
    overlay__set(&run->overlay, grave, (struct ftk_span){index, 8});
    value__drop(run, run->head.space, &key->record.value);
    due_move(run, key, 0);
    machine__lower(&run->head.keys, 1);
    record__store(run, key, NULL);
}

bool
key__changed_since(struct run *run, struct ftk_span name, uint64_t index)
{
    struct cell *grave;
    struct key key;

    key_load(run, name, &key);
    if (key.found)
        return key.record.version > index || record__is_due(&key.record, run->head.clock_ms);
    grave = key.cell != NULL ? grave_of(run, &key, true) : NULL;
    if (grave != NULL && grave->value.size == 8 && ftk_get_le64(grave->value.bytes) > index)
        return true;
    return run->head.flushed > index;
}

struct sweep {
    struct run *run;
    uint64_t left;
    struct ftk_buffer items;
};

static bool
sweep_each(void *context, struct ftk_span item, struct ftk_span value)
{
    struct sweep *sweep = context;
    struct run *run = sweep->run;

    (void)value;
    if (item.size < 8 + KEY_PREFIX_BYTES || item.size > 8 + KEY_STORED_MAX) {
        view__damaged(&run->view, TABLE_DUE);
        return false;
    }
    run->head.due_ms = ftk_get_be64(item.bytes);
    if (run->head.due_ms > run->head.clock_ms || sweep->left == 0)
        return false;
    sweep->left--;
    machine__string_add(&sweep->items, item);
    if (!overlay__is_full(&run->overlay))
        run__want_stored(run, TABLE_KEYS, (struct ftk_span){item.bytes + 8, item.size - 8});
    return true;
}

void
key__sweep(struct run *run, uint64_t count)
{
    struct sweep sweep = {.run = run, .left = count};
    struct ftk_reader reader;

    if (run->head.keys_expiring == 0 || run->head.due_ms > run->head.clock_ms)
        return;
    table__scan(&run->view, TABLE_DUE, &(struct store_range){.keys_only = true}, sweep_each,
                &sweep);
    view__fail(&run->view, ftk_buffer_status(&sweep.items));
    run__fetch(run);
    reader = (struct ftk_reader){.left = ftk_buffer_span(&sweep.items)};
    for (run->work = 0; reader.left.size > 0 && run->view.rc == FTK_OK;) {
        struct ftk_span item = machine__string_read(&reader);
        struct key key;

        if (run->work > SWEEP_WORK_MAX) {
            run->head.due_ms = ftk_get_be64(item.bytes);
            break;
        }
        overlay__trim(&run->overlay);
        record__load(run, TABLE_KEYS, (struct ftk_span){item.bytes + 8, item.size - 8}, &key);
        if (key.found && key.record.due_ms == ftk_get_be64(item.bytes))
            key__delete(run, &key);
        else
            table__remove(&run->view, TABLE_DUE, item);
    }
    ftk_buffer_release(&sweep.items);
}

void
key__flush_all(struct run *run)
{
    if (run->head.keys == 0)
        return;
    overlay__flush(&run->overlay);
    overlay__release(&run->overlay);
    run->work += WORK_FLUSH;
    table__clear(&run->view, TABLE_KEYS);
    table__clear(&run->view, TABLE_DUE);
    trash__add(run, TRASH_SPACE, run->head.space);
    run->head.space = ++run->head.ids;
    run->head.keys = run->head.keys_expiring = 0;
    run->head.flushed = run->head.index;
}
