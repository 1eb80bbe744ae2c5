/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/machine/machine_reply.c -- replies that refer to values instead of holding them.
 *
 * A reply is its text and a list of references into a *pin*: a snapshot of the store that all
 * replies of a call share.  A read pins the snapshot that it runs on.  An apply pins the state
 * before the call, which has every chunk and record as the reply saw it but those that the call had
 * written by then; these it copies into the pin's memory, once each.  So what later requests delete
 * or overwrite does not reach the reply, and memory is bounded by what the call has written.
 */
#include "ftk/mem.h"
#include "ftk/thread.h"
#include "replication/machine/machine_internal.h"

enum { FIRST_BYTES = 64 << 10, PART_BYTES = 256 << 10 };

struct pin {
    _Atomic size_t holders;
    struct ftk_mutex mutex; /* a transaction is used by one thread at a time */
    struct store_txn *txn;
    struct ftk_buffer kept; /* does not change once the call has returned */
    size_t kept_shared;     /* so much of it is the share of some reply */
};

enum reference_kind {
    IN_ROW,
    IN_KEPT,
    IN_RECORD,
    IN_NAMES, /* it stands for the replies to GET of the keys that lie in `kept` as strings */
};

struct reference {
    uint64_t place; /* the row; else where the bytes, the record's key or the names lie in `kept` */
    uint32_t text_at; /* it stands before this byte of the text */
    uint32_t offset, size;
    uint16_t key_size;
    uint8_t kind, table; /* the table of IN_RECORD */
};
static_assert(sizeof(struct reference) <= REPLY_REFERENCE_BYTES, "as it is counted");

/* The value of a cell of run->written. */
struct written {
    uint64_t origin;           /* not 0: the pinned snapshot has the same chunk in this row */
    size_t kept_at, kept_size; /* where a copy lies in the pin; size 0: nowhere */
};

struct machine_rest {
    struct pin *pin; /* NULL without references */
    struct view view;
    struct ftk_buffer text, references;
    size_t kept_share; /* what was added to pin->kept for this reply */
    size_t text_at, reference_at;
    uint32_t offset; /* in the reference */
    /* IN_NAMES */
    size_t given; /* bytes of the reply for the name at `offset` */
    uint64_t clock_ms;
    bool resp3;
};

/* ---- pins ---- */

static struct pin *
pin_of(struct run *run)
{
    struct pin *pin = run->pin;

    if (pin != NULL || !view__spend(&run->view, UINT64_MAX)) /* the rest may have to wait */
        return pin;
    view__fail(&run->view, FTK_NEW(&pin));
    if (pin == NULL)
        return NULL;
    pin->txn = run->view.txn;
    if (run->applying)
        view__fail(&run->view, run->store->ops->begin(run->store, false, &pin->txn));
    if (run->view.rc != FTK_OK) {
        ftk_free(pin);
        return NULL;
    }
    ftk_mutex_init(&pin->mutex);
    atomic_init(&pin->holders, 1);
    run->pin = pin;
    return pin;
}

static void
pin_release(struct pin *pin)
{
    if (pin == NULL || atomic_fetch_sub(&pin->holders, 1) > 1)
        return;
    pin->txn->ops->abort(pin->txn);
    ftk_mutex_release(&pin->mutex);
    ftk_buffer_release(&pin->kept);
    ftk_free(pin);
}

void
reply__unpin(struct run *run)
{
    if (run->pin != NULL && !run->applying)
        run->view.txn = NULL;
    pin_release(run->pin);
    run->pin = NULL;
}

/* ---- making a reply ---- */

static struct cell *
written_cell(struct run *run, uint64_t row, uint64_t number, bool create)
{
    uint8_t key[4 + CHUNK_KEY_BYTES];

    ftk_put_be32(key, run->view.shard);
    chunk__key(row, number, key + 4);
    return overlay__cell(&run->written, TABLE_CHUNKS, SPAN(key), create);
}

static struct written
written_get(const struct cell *cell, uint64_t row)
{
    struct written written = {.origin = row};

    if (cell != NULL && cell->value.bytes != NULL)
        memcpy(&written, cell->value.bytes, sizeof(written));
    return written;
}

static void
written_set(struct run *run, struct cell *cell, struct written written)
{
    uint8_t *copy = overlay__alloc(&run->written, sizeof(written));

    if (copy != NULL)
        cell->value = (struct ftk_span){memcpy(copy, &written, sizeof(written)), sizeof(written)};
}

void
reply__chunk_written(struct run *run, uint64_t row, uint64_t number, uint64_t origin)
{
    struct written written = {0};

    if (!run->tracks)
        return;
    if (origin != 0)
        written = written_get(written_cell(run, origin, number, false), origin);
    written_set(run, written_cell(run, row, number, true), written);
}

static void
refer(struct run *run, struct reference reference)
{
    struct ftk_buffer *list = &run->references;

    reference.text_at = (uint32_t)run->out.buffer->size;
    if (list->size > 0 && reference.kind == IN_ROW) {
        struct reference *last = (struct reference *)(void *)(list->bytes + list->size) - 1;

        if (last->text_at == reference.text_at && last->kind == IN_ROW &&
            last->place == reference.place && last->offset + last->size == reference.offset) {
            last->size += reference.size;
            return;
        }
    }
    ftk_buffer_add(list, &reference, sizeof(reference));
}

/* To bytes that lie within one chunk, at apply. */
static void
refer_chunk(struct run *run, const struct value *value, uint32_t offset, uint32_t size)
{
    uint32_t at = offset % CHUNK_BYTES;
    struct cell *cell = written_cell(run, value->row, offset / CHUNK_BYTES, false);
    struct written written = written_get(cell, value->row);
    struct ftk_buffer *kept = &run->pin->kept;

    if (written.origin != 0) {
        refer(run, (struct reference){
                       .kind = IN_ROW, .place = written.origin, .offset = offset, .size = size});
        return;
    }
    if (written.kept_size < at + size) {
        size_t whole = machine__min(CHUNK_BYTES, value->bytes.size - (offset - at));
        uint8_t *room = ftk_buffer_reserve(kept, whole);

        if (room == NULL)
            return;
        value__read(&run->view, value, offset - at, whole, room);
        written = (struct written){.kept_at = kept->size, .kept_size = whole};
        kept->size += whole;
        written_set(run, cell, written);
    }
    refer(run, (struct reference){
                   .kind = IN_KEPT, .place = written.kept_at, .offset = at, .size = size});
}

static void
refer_row(struct run *run, const struct value *value, uint32_t offset, uint32_t size)
{
    if (!run->applying) {
        refer(run, (struct reference){
                       .kind = IN_ROW, .place = value->row, .offset = offset, .size = size});
        return;
    }
    while (size > 0 && run->view.rc == FTK_OK) {
        uint32_t part = (uint32_t)machine__min(size, CHUNK_BYTES - offset % CHUNK_BYTES);

        refer_chunk(run, value, offset, part);
        offset += part;
        size -= part;
    }
}

/* Whether the record has this value in the pinned snapshot, which an apply has not written to. */
static bool
is_pinned(struct run *run, enum table table, struct ftk_span stored, struct ftk_span value)
{
    struct view before = {.txn = run->pin->txn};
    struct record record;
    struct ftk_span found;
    bool same;

    view__turn(&before, run->view.shard, run->view.generation);
    same = table__get(&before, table, stored, &found) && record__decode(found, &record) &&
           record.value.row == 0 && record.value.bytes.size == value.size &&
           memcmp(record.value.bytes.bytes, value.bytes, value.size) == 0;
    view__fail(&run->view, before.rc);
    return same;
}

/* To a value that lies in its record; `reference` has table, offset and size. */
static void
refer_record(struct run *run, struct reference reference, struct ftk_span stored,
             struct ftk_span value)
{
    struct ftk_buffer *kept = &run->pin->kept;

    if (!run->applying || is_pinned(run, reference.table, stored, value)) {
        reference.kind = IN_RECORD;
        reference.place = kept->size;
        reference.key_size = (uint16_t)stored.size;
        ftk_buffer_add(kept, stored.bytes, stored.size);
    } else {
        struct cell *cell = overlay__cell(&run->written, reference.table, stored, true);
        struct written written = written_get(cell, 0);

        if (written.kept_size != value.size || kept->failed ||
            memcmp(kept->bytes + written.kept_at, value.bytes, value.size) != 0) {
            written = (struct written){.kept_at = kept->size, .kept_size = value.size};
            ftk_buffer_add(kept, value.bytes, value.size);
            written_set(run, cell, written);
        }
        reference.kind = IN_KEPT;
        reference.place = written.kept_at;
    }
    refer(run, reference);
}

/* Which writes a reference meets depends on how entries are cut into calls, so it counts as if it
 * met those of its request, each once. */
static void
count_copy(struct run *run, uint64_t size_max)
{
    uint64_t size = machine__min(run->fresh, size_max);

    run->fresh -= size;
    run->referred += size;
    run->work += size;
}

/* What is counted as work and what goes into the text never depends on run->heard (rule 1). */
void
reply__value(struct run *run, enum table table, struct ftk_span stored, const struct value *value,
             uint64_t offset, uint64_t size)
{
    struct ftk_buffer *text = run->out.buffer;

    resp_bulk_begin(run->out, size);
    if (text->size + size <= REPLY_INLINE_MAX || size <= REPLY_REFERENCE_BYTES + stored.size) {
        uint8_t *room = ftk_buffer_reserve(text, (size_t)size + 2);

        if (room != NULL) {
            value__load(run, value, offset, (size_t)size, room);
            text->size += (size_t)size;
        }
    } else if (value->row != 0) {
        uint64_t chunks = run->applying ? size / CHUNK_BYTES + 2 : 1;

        run->referred += REPLY_REFERENCE_BYTES * chunks;
        run->work += WORK_REFERENCE * chunks;
        count_copy(run, chunks * CHUNK_BYTES);
        if (run->heard && pin_of(run) != NULL)
            refer_row(run, value, (uint32_t)offset, (uint32_t)size);
    } else {
        run->referred += REPLY_REFERENCE_BYTES + stored.size;
        run->work += WORK_REFERENCE + (run->applying ? WORK_STORE + 2 * value->bytes.size : 0);
        count_copy(run, value->bytes.size);
        if (run->heard && pin_of(run) != NULL)
            refer_record(run,
                         (struct reference){.table = (uint8_t)table,
                                            .offset = (uint32_t)offset,
                                            .size = (uint32_t)size},
                         stored, value->bytes);
    }
    resp_bulk_end(run->out);
}

void
reply__key_value(struct run *run, const struct key *key)
{
    const struct value *value = &key->record.value;

    if (key->found)
        reply__value(run, key->cell->table, key->cell->key, value, 0, value->bytes.size);
    else
        resp_null(run->out);
}

struct reply_mark
reply__mark(const struct run *run)
{
    return (struct reply_mark){run->out.buffer->size, run->references.size};
}

void
reply__later(struct run *run, size_t n)
{
    struct reference reference = {.kind = IN_NAMES};
    struct ftk_buffer *kept;

    FTK_ASSERT(!run->applying && n < run->count);
    if (pin_of(run) == NULL)
        return;
    kept = &run->pin->kept;
    reference.place = kept->size;
    for (; n < run->count; n++)
        machine__string_add(kept, run->args[n].bytes);
    reference.size = (uint32_t)(kept->size - reference.place);
    run->referred += REPLY_REFERENCE_BYTES + reference.size;
    refer(run, reference);
}

size_t
reply__held_bytes(const struct run *run)
{
    return run->out.buffer->size + (size_t)run->referred;
}

/* What was noted of written chunks may be of undone writes, so all are read anew from now on.  The
 * pin gives back what it has kept for this reply, since no other refers to that. */
void
reply__undo(struct run *run)
{
    const struct overlay *written = &run->written;

    for (size_t n = 0; n < written->bucket_count; n++)
        for (struct cell *cell = written->buckets[n]; cell != NULL; cell = cell->next)
            written_set(run, cell, (struct written){0});
    if (run->pin != NULL)
        run->pin->kept.size = run->pin->kept_shared;
    view__fail(&run->view, ftk_buffer_status(run->out.buffer));
    run->work += run->out.buffer->size;
    ftk_buffer_release(run->out.buffer);
    run->references.size = 0;
    run->referred = 0;
}

void
reply__move_to(struct run *run, struct reply_mark mark, size_t end)
{
    struct ftk_buffer *text = run->out.buffer;
    size_t size = text->size - end;
    uint8_t line[64];

    if (text->failed)
        return;
    FTK_ASSERT(size <= sizeof(line));
    memcpy(line, text->bytes + end, size);
    memmove(text->bytes + mark.bytes + size, text->bytes + mark.bytes, end - mark.bytes);
    memcpy(text->bytes + mark.bytes, line, size);
    for (size_t at = mark.references; at < run->references.size; at += sizeof(struct reference))
        ((struct reference *)(void *)(run->references.bytes + at))->text_at += (uint32_t)size;
}

void
reply__array_at(struct run *run, struct reply_mark mark, uint64_t count)
{
    size_t end = run->out.buffer->size;

    resp_array(run->out, count);
    reply__move_to(run, mark, end);
}

void
reply__finish(struct run *run, struct machine_reply *reply)
{
    const struct reference *first = (const void *)run->references.bytes;
    bool refers = run->referred > 0;
    struct machine_rest *rest;

    view__fail(&run->view, ftk_buffer_status(&run->references));
    if (run->pin != NULL)
        view__fail(&run->view, ftk_buffer_status(&run->pin->kept));
    if (run->view.rc != FTK_OK || (!refers && reply->bytes.size <= (size_t)2 * FIRST_BYTES))
        return;
    view__fail(&run->view, FTK_NEW(&rest));
    if (rest == NULL)
        return;
    rest->text = reply->bytes;
    rest->text_at = machine__min(FIRST_BYTES, refers ? first->text_at : rest->text.size);
    if (refers) {
        rest->pin = run->pin;
        atomic_fetch_add(&rest->pin->holders, 1);
        rest->kept_share = rest->pin->kept.size - rest->pin->kept_shared;
        rest->pin->kept_shared = rest->pin->kept.size;
        rest->view.txn = rest->pin->txn;
        view__turn(&rest->view, run->view.shard, run->view.generation);
        rest->clock_ms = run->head.clock_ms;
        rest->resp3 = run->out.resp3;
        rest->references = run->references;
        run->references = (struct ftk_buffer){0};
    }
    *reply = (struct machine_reply){.rest = rest};
    ftk_buffer_add(&reply->bytes, rest->text.bytes, rest->text_at);
    view__fail(&run->view, ftk_buffer_status(&reply->bytes));
}

/* ---- giving it out ---- */

static void
rest_free(struct machine_rest *rest)
{
    if (rest == NULL)
        return;
    pin_release(rest->pin);
    ftk_buffer_release(&rest->text);
    ftk_buffer_release(&rest->references);
    ftk_free(rest);
}

void
machine_reply_release(struct machine_reply *reply)
{
    ftk_buffer_release(&reply->bytes);
    rest_free(reply->rest);
    reply->rest = NULL;
}

size_t
machine_reply_held_bytes(const struct machine_reply *reply)
{
    const struct machine_rest *rest = reply->rest;

    return reply->bytes.capacity +
           (rest != NULL ? rest->text.size + rest->references.size + rest->kept_share : 0);
}

static void
reference_read(struct machine_rest *rest, const struct reference *reference, size_t size,
               uint8_t *bytes_out)
{
    uint64_t end = (uint64_t)reference->offset + reference->size;
    struct record record = {.value.bytes.size = (size_t)end};
    struct pin *pin = rest->pin;
    struct ftk_span found;

    ftk_mutex_lock(&pin->mutex);
    if (reference->kind == IN_ROW) {
        record.value.row = reference->place;
    } else if (reference->kind == IN_KEPT) {
        record.value.bytes.bytes = pin->kept.bytes + reference->place;
    } else {
        struct ftk_span key = {pin->kept.bytes + reference->place, reference->key_size};

        if (!table__get(&rest->view, reference->table, key, &found) ||
            !record__decode(found, &record) || record.value.bytes.size < end)
            view__damaged(&rest->view, reference->table);
    }
    if (rest->view.rc == FTK_OK)
        value__read(&rest->view, &record.value, reference->offset + rest->offset, size, bytes_out);
    ftk_mutex_unlock(&pin->mutex);
}

/* Up to `room` bytes of the reply for the next name; returns how many.  Once it is whole, `offset`
 * is behind the name.  `line` is the caller's to release. */
static size_t
name_read(struct machine_rest *rest, const struct reference *reference, struct ftk_buffer *line,
          uint8_t *bytes_out, size_t room)
{
    struct ftk_reader names = {.left = {rest->pin->kept.bytes + reference->place + rest->offset,
                                        reference->size - rest->offset}};
    struct resp_out out = {line, rest->resp3};
    uint8_t stored[KEY_STORED_MAX];
    struct ftk_span key = key__stored(machine__string_read(&names), stored), found;
    struct record record = {0};
    struct value parts[3] = {0}; /* what stands before the value, the value, and what behind it */
    size_t size = 0, start = 0;
    bool exists = table__get(&rest->view, TABLE_KEYS, key, &found);

    if (exists && !record__decode(found, &record))
        view__damaged(&rest->view, TABLE_KEYS);
    line->size = 0;
    if (exists && !record__is_due(&record, rest->clock_ms)) {
        resp_bulk_begin(out, record.value.bytes.size);
        parts[1] = record.value;
        parts[2].bytes = (struct ftk_span){(const uint8_t *)"\r\n", 2};
    } else {
        resp_null(out);
    }
    parts[0].bytes = ftk_buffer_span(line);
    view__fail(&rest->view, ftk_buffer_status(line));
    for (size_t n = 0; n < 3 && rest->view.rc == FTK_OK; start += parts[n++].bytes.size) {
        size_t end = start + parts[n].bytes.size, part;

        if (rest->given >= end || size == room)
            continue;
        part = machine__min(end - rest->given, room - size);
        value__read(&rest->view, &parts[n], rest->given - start, part, bytes_out + size);
        rest->given += part;
        size += part;
    }
    if (rest->given == start) {
        rest->given = 0;
        rest->offset = reference->size - (uint32_t)names.left.size;
    }
    return size;
}

static size_t
names_read(struct machine_rest *rest, const struct reference *reference, uint8_t *bytes_out,
           size_t room)
{
    struct ftk_buffer line = {0};
    size_t size = 0;

    ftk_mutex_lock(&rest->pin->mutex);
    while (size < room && rest->offset < reference->size && rest->view.rc == FTK_OK)
        size += name_read(rest, reference, &line, bytes_out + size, room - size);
    ftk_mutex_unlock(&rest->pin->mutex);
    ftk_buffer_release(&line);
    return size;
}

/* Up to `room` bytes of the text or of one reference; returns how many. */
static size_t
rest_step(struct machine_rest *rest, uint8_t *bytes_out, size_t room)
{
    const struct reference *reference = NULL;
    size_t size;

    if (rest->reference_at < rest->references.size)
        reference = (const void *)(rest->references.bytes + rest->reference_at);
    if (reference == NULL || rest->text_at < reference->text_at) {
        size =
            machine__min(room, (reference ? reference->text_at : rest->text.size) - rest->text_at);
        memcpy(bytes_out, rest->text.bytes + rest->text_at, size);
        rest->text_at += size;
        return size;
    }
    if (reference->kind == IN_NAMES) {
        size = names_read(rest, reference, bytes_out, room);
    } else {
        size = machine__min(room, reference->size - rest->offset);
        reference_read(rest, reference, size, bytes_out);
        rest->offset += (uint32_t)size;
    }
    if (rest->offset == reference->size) {
        rest->reference_at += sizeof(*reference);
        rest->offset = 0;
    }
    return size;
}

static bool
rest_ended(const struct machine_rest *rest)
{
    return rest->text_at == rest->text.size && rest->reference_at == rest->references.size;
}

ftk_status
machine_reply_next(struct machine_reply *reply)
{
    struct machine_rest rest;
    size_t size = 0;
    uint8_t *room;

    FTK_ASSERT(reply->rest != NULL);
    rest = *reply->rest; /* a copy, so that a call that fails can be repeated */
    ftk_buffer_clear(&reply->bytes);
    room = ftk_buffer_reserve(&reply->bytes, PART_BYTES);
    if (room == NULL)
        return ftk_buffer_status(&reply->bytes);
    while (size < PART_BYTES && !rest_ended(&rest) && rest.view.rc == FTK_OK)
        size += rest_step(&rest, room + size, PART_BYTES - size);
    if (rest.view.rc != FTK_OK)
        return rest.view.rc;
    reply->bytes.size = size;
    *reply->rest = rest;
    if (rest_ended(&rest)) {
        rest_free(reply->rest);
        reply->rest = NULL;
    }
    return FTK_OK;
}
