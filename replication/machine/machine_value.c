/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/machine/machine_value.c -- records, the rows of chunks that hold large values, the
 * trash, and stages.
 *
 * 1. A row belongs to one stage, or to one record and its space (TABLE_ROWS), or to the trash.
 * 2. The number of a row or a space is given once.
 * 3. No chunk has bytes beyond the size of its value, so a value that grows finds zeros there.
 */
#include "replication/machine/machine_internal.h"

/* ---- records ---- */

bool
record__decode(struct ftk_span bytes, struct record *record_out)
{
    struct ftk_reader reader = {.left = bytes};
    unsigned flags = ftk_reader_u8(&reader);
    uint64_t size;
    bool sound = flags < 2 * RECORD_TEXT;

    *record_out = (struct record){.encoding = flags & (RECORD_RAW | RECORD_TEXT)};
    record_out->version = ftk_reader_varint(&reader);
    if (flags & RECORD_DUE) {
        record_out->due_ms = ftk_reader_varint(&reader);
        sound &= record_out->due_ms > 0 && record_out->due_ms <= INT64_MAX;
    }
    if (flags & RECORD_TAIL) {
        record_out->tail = machine__string_read(&reader);
        sound &= record_out->tail.size <= KEY_MAX - KEY_SHORT_MAX;
    }
    if (flags & RECORD_ROW) {
        record_out->value.row = ftk_reader_varint(&reader);
        size = ftk_reader_varint(&reader);
        record_out->value.bytes.size = (size_t)size;
        return sound && ftk_reader_ended(&reader) && record_out->value.row != 0 &&
               size <= REQUEST_VALUE_MAX;
    }
    record_out->value.bytes = reader.left;
    return sound && !reader.failed && reader.left.size <= VALUE_INLINE_MAX;
}

void
record__load(struct run *run, enum table table, struct ftk_span stored, struct key *key_out)
{
    *key_out = (struct key){.cell = overlay__get(&run->overlay, table, stored)};
    run->work += WORK_STORE;
    if (key_out->cell == NULL || key_out->cell->value.bytes == NULL)
        return;
    run->work += key_out->cell->value.size;
    key_out->found = record__decode(key_out->cell->value, &key_out->record);
    if (!key_out->found) {
        view__damaged(&run->view, table);
        *key_out = (struct key){0};
    }
}

static uint8_t *
bytes_put(uint8_t *at, struct ftk_span bytes)
{
    if (bytes.size > 0)
        memcpy(at, bytes.bytes, bytes.size);
    return at + bytes.size;
}

void
record__store(struct run *run, struct key *key, const struct record *record)
{
    struct ftk_span value;
    uint8_t *start, *at;

    if (key->cell == NULL)
        return;
    run->entry_writes++;
    run->work += WORK_CHANGE + key->cell->key.size;
    key->found = record != NULL;
    if (record == NULL) {
        key->record = (struct record){0};
        overlay__set(&run->overlay, key->cell, (struct ftk_span){0});
        return;
    }
    key->record = *record;
    value = record->value.row == 0 ? record->value.bytes : SPAN_EMPTY;
    FTK_ASSERT(value.size <= VALUE_INLINE_MAX);
    start = overlay__alloc(&run->overlay, 1 + 5 * FTK_VARINT_MAX + record->tail.size + value.size);
    if (start == NULL)
        return;
    *start = (uint8_t)(record->encoding | (record->due_ms != 0 ? RECORD_DUE : 0) |
                       (record->tail.size > 0 ? RECORD_TAIL : 0) |
                       (record->value.row != 0 ? RECORD_ROW : 0));
    at = ftk_varint_put(start + 1, record->version);
    if (record->due_ms != 0)
        at = ftk_varint_put(at, record->due_ms);
    if (record->tail.size > 0)
        at = bytes_put(ftk_varint_put(at, record->tail.size), record->tail);
    if (record->value.row != 0)
        at = ftk_varint_put(ftk_varint_put(at, record->value.row), record->value.bytes.size);
    at = bytes_put(at, value);
    run->fresh += value.size;
    run->work += WORK_WRITTEN * (uint64_t)(at - start);
    overlay__set(&run->overlay, key->cell, (struct ftk_span){start, (size_t)(at - start)});
}

/* ---- rows ---- */

void
chunk__key(uint64_t row, uint64_t number, uint8_t key_out[CHUNK_KEY_BYTES])
{
    ftk_put_be64(key_out, row);
    ftk_put_be32(key_out + 8, (uint32_t)number);
}

static bool
chunk_get(struct view *view, uint64_t row, uint64_t number, struct ftk_span *chunk_out)
{
    uint8_t key[CHUNK_KEY_BYTES];

    chunk__key(row, number, key);
    if (table__get(view, TABLE_CHUNKS, SPAN(key), chunk_out) && chunk_out->size > CHUNK_BYTES) {
        view__damaged(view, TABLE_CHUNKS);
        *chunk_out = SPAN_EMPTY;
    }
    return chunk_out->size > 0;
}

static void
chunk_put(struct run *run, uint64_t row, uint64_t number, struct ftk_span chunk, uint64_t origin)
{
    uint8_t key[CHUNK_KEY_BYTES];

    chunk__key(row, number, key);
    table__put(&run->view, TABLE_CHUNKS, SPAN(key), chunk);
    reply__chunk_written(run, row, number, origin);
    run->work += WORK_STORE + WORK_WRITTEN * chunk.size;
    run->fresh += origin == 0 ? CHUNK_BYTES : 0;
    run->entry_writes++;
}

/* Room for one chunk; NULL: the view has failed. */
static uint8_t *
chunk_room(struct run *run)
{
    uint8_t *room = ftk_buffer_reserve(&run->chunk, CHUNK_BYTES);

    view__fail(&run->view, ftk_buffer_status(&run->chunk));
    return room;
}

void
value__read(struct view *view, const struct value *value, uint64_t offset, size_t size,
            uint8_t *bytes_out)
{
    FTK_ASSERT(offset + size <= value->bytes.size);
    if (value->row == 0 && size > 0)
        memcpy(bytes_out, value->bytes.bytes + offset, size);
    while (value->row != 0 && size > 0) {
        size_t at = offset % CHUNK_BYTES, part = machine__min(size, CHUNK_BYTES - at), there = 0;
        struct ftk_span chunk;

        if (chunk_get(view, value->row, offset / CHUNK_BYTES, &chunk) && chunk.size > at) {
            there = machine__min(part, chunk.size - at);
            memcpy(bytes_out, chunk.bytes + at, there);
        }
        memset(bytes_out + there, 0, part - there);
        bytes_out += part;
        offset += part;
        size -= part;
    }
}

/* The store reads a chunk whole, however little of it is wanted. */
void
value__load(struct run *run, const struct value *value, uint64_t offset, size_t size,
            uint8_t *bytes_out)
{
    if (value->row != 0 && size > 0)
        run->work += ((offset + size - 1) / CHUNK_BYTES - offset / CHUNK_BYTES + 1) *
                     (WORK_STORE + machine__min(value->bytes.size, CHUNK_BYTES));
    value__read(&run->view, value, offset, size, bytes_out);
}

static void
row_write(struct run *run, uint64_t row, uint64_t offset, const struct value *source)
{
    uint8_t *room = chunk_room(run);

    for (size_t done = 0; done < source->bytes.size && !run__is_spent(run);) {
        uint64_t number = (offset + done) / CHUNK_BYTES;
        size_t at = (offset + done) % CHUNK_BYTES;
        size_t part = machine__min(source->bytes.size - done, CHUNK_BYTES - at);
        struct ftk_span old = SPAN_EMPTY;

        if (part < CHUNK_BYTES && chunk_get(&run->view, row, number, &old))
            memcpy(room, old.bytes, old.size);
        if (old.size < at)
            memset(room + old.size, 0, at - old.size);
        run->work += WORK_STORE + old.size;
        value__load(run, source, done, part, room + at);
        chunk_put(run, row, number,
                  (struct ftk_span){room, old.size > at + part ? old.size : at + part}, 0);
        done += part;
    }
}

static void
row_own(struct run *run, uint64_t space, uint64_t row, bool owned)
{
    uint8_t key[16];

    ftk_put_be64(key, space);
    ftk_put_be64(key + 8, row);
    run->work += WORK_STORE;
    if (owned)
        table__put(&run->view, TABLE_ROWS, SPAN(key), SPAN_EMPTY);
    else
        table__remove(&run->view, TABLE_ROWS, SPAN(key));
}

static struct value
row_new(struct run *run, uint64_t space, size_t size)
{
    struct value value = {.bytes.size = size, .row = ++run->head.ids};

    row_own(run, space, value.row, true);
    return value;
}

static void
trash_key(enum trash_kind kind, uint64_t id, uint8_t key_out[TRASH_KEY_BYTES])
{
    key_out[0] = (uint8_t)kind;
    ftk_put_be64(key_out + 1, id);
}

struct value
value__adopt(struct run *run, uint64_t space, const struct value *argument)
{
    struct value value = *argument;
    uint8_t key[TRASH_KEY_BYTES];

    if (argument->row != 0) {
        trash_key(TRASH_ROW, argument->row, key);
        table__remove(&run->view, TABLE_TRASH, SPAN(key));
        run->work += WORK_STORE;
        row_own(run, space, argument->row, true);
    } else if (argument->bytes.size > VALUE_INLINE_MAX) {
        value = row_new(run, space, argument->bytes.size);
        row_write(run, value.row, 0, argument);
    }
    return value;
}

struct value
value__copy(struct run *run, uint64_t space, const struct value *value)
{
    struct value copy;
    uint8_t *room;

    if (value->row == 0)
        return *value;
    copy = row_new(run, space, value->bytes.size);
    room = chunk_room(run);
    for (uint64_t number = 0; number * CHUNK_BYTES < value->bytes.size && !run__is_spent(run);
         number++) {
        struct ftk_span chunk;

        run->work += WORK_STORE;
        if (chunk_get(&run->view, value->row, number, &chunk)) {
            run->work += chunk.size;
            chunk.bytes = memcpy(room, chunk.bytes, chunk.size);
            chunk_put(run, copy.row, number, chunk, value->row);
        }
    }
    return copy;
}

struct value
value__write(struct run *run, uint64_t space, const struct value *value, uint64_t offset,
             const struct value *argument)
{
    struct value result = *value;
    size_t size = (size_t)offset + argument->bytes.size;

    FTK_ASSERT(offset + argument->bytes.size <= REQUEST_VALUE_MAX);
    if (size < value->bytes.size)
        size = value->bytes.size;
    if (value->row == 0 && size <= VALUE_INLINE_MAX) {
        uint8_t *bytes = overlay__alloc(&run->overlay, size);

        if (bytes == NULL)
            return result;
        memset(bytes_put(bytes, value->bytes), 0, size - value->bytes.size);
        value__load(run, argument, 0, argument->bytes.size, bytes + offset);
        return (struct value){.bytes = {bytes, size}};
    }
    if (value->row == 0) {
        result = row_new(run, space, size);
        row_write(run, result.row, 0, value);
    }
    row_write(run, result.row, offset, argument);
    result.bytes.size = size;
    return result;
}

void
value__drop(struct run *run, uint64_t space, const struct value *value)
{
    if (value->row != 0) {
        row_own(run, space, value->row, false);
        trash__add(run, TRASH_ROW, value->row);
    }
}

/* ---- trash ---- */

void
trash__add(struct run *run, enum trash_kind kind, uint64_t id)
{
    uint8_t key[TRASH_KEY_BYTES];

    trash_key(kind, id, key);
    table__put(&run->view, TABLE_TRASH, SPAN(key), SPAN_EMPTY);
    run->work += WORK_STORE;
    run->head.trash = 1;
}

/* Removes the items that begin with the id and lowers *count by them; true: none is left. */
static bool
sweep_table(struct run *run, enum table table, struct ftk_span id, uint64_t *count,
            struct ftk_buffer *keys)
{
    size_t found = *count > 0 ? table__first(&run->view, table, id, *count, keys) : 0;
    struct ftk_reader reader = {.left = ftk_buffer_span(keys)};

    for (size_t n = 0; n < found; n++) {
        struct ftk_span key = machine__string_read(&reader);

        table__remove(&run->view, table, key);
        if (table == TABLE_ROWS && key.size == 16)
            trash__add(run, TRASH_ROW, ftk_get_be64(key.bytes + 8));
    }
    *count -= found;
    return *count > 0;
}

/* The overlay may hold items of a dropped space, but none that is changed: KILN.DROP flushes. */
void
trash__sweep(struct run *run, uint64_t count)
{
    struct ftk_buffer keys = {0};

    while (run->head.trash != 0) {
        uint8_t key[TRASH_KEY_BYTES];
        struct ftk_span id = {key + 1, 8};
        bool gone;

        if (table__first(&run->view, TABLE_TRASH, SPAN_EMPTY, 1, &keys) == 0) {
            run->head.trash = 0;
            break;
        }
        if (keys.size != 1 + TRASH_KEY_BYTES) {
            view__damaged(&run->view, TABLE_TRASH);
            break;
        }
        memcpy(key, keys.bytes + 1, sizeof(key));
        if (key[0] == TRASH_ROW)
            gone = sweep_table(run, TABLE_CHUNKS, id, &count, &keys);
        else
            gone = sweep_table(run, TABLE_ITEMS, id, &count, &keys) &&
                   sweep_table(run, TABLE_ROWS, id, &count, &keys);
        if (!gone)
            break;
        table__remove(&run->view, TABLE_TRASH, SPAN(key));
        count--;
    }
    ftk_buffer_release(&keys);
}

/* ---- stages ---- */

enum { STAGE_ROW, STAGE_SIZE, STAGE_FIELDS };

bool
stage__claim(struct run *run, uint64_t stage, struct value *value_out)
{
    uint64_t fields[STAGE_FIELDS];
    uint8_t key[8];

    ftk_put_be64(key, stage);
    run->work += 2 * WORK_STORE;
    if (!table__get_numbers(&run->view, TABLE_STAGES, SPAN(key), fields, STAGE_FIELDS))
        return false;
    table__remove(&run->view, TABLE_STAGES, SPAN(key));
    machine__lower(&run->head.stages, 1);
    machine__lower(&run->head.stage_bytes, fields[STAGE_SIZE]);
    trash__add(run, TRASH_ROW, fields[STAGE_ROW]);
    *value_out = (struct value){.bytes.size = (size_t)fields[STAGE_SIZE], .row = fields[STAGE_ROW]};
    return true;
}

/* A piece that does not fit ends its stage, and the request that names the stage will be told. */
void
stage__piece(struct run *run, uint64_t stage, uint64_t offset, struct ftk_span bytes)
{
    struct head *head = &run->head;
    uint64_t fields[STAGE_FIELDS];
    struct value ended;
    uint8_t key[8];
    bool exists;

    if (offset == 0)
        stage__claim(run, stage, &ended);
    ftk_put_be64(key, stage);
    run->work += 2 * WORK_STORE;
    exists = table__get_numbers(&run->view, TABLE_STAGES, SPAN(key), fields, STAGE_FIELDS);
    if (offset != fields[STAGE_SIZE] || offset % CHUNK_BYTES != 0 || bytes.size == 0 ||
        bytes.size > CHUNK_BYTES || offset + bytes.size > REQUEST_VALUE_MAX ||
        head->stage_bytes + bytes.size > STAGE_BYTES_MAX ||
        (!exists && head->stages >= STAGES_MAX)) {
        stage__claim(run, stage, &ended);
        return;
    }
    if (!exists) {
        fields[STAGE_ROW] = ++head->ids;
        head->stages++;
    }
    fields[STAGE_SIZE] += bytes.size;
    head->stage_bytes += bytes.size;
    chunk_put(run, fields[STAGE_ROW], offset / CHUNK_BYTES, bytes, 0);
    table__put_numbers(&run->view, TABLE_STAGES, SPAN(key), fields, STAGE_FIELDS);
}

void
stage__end_all(struct run *run)
{
    struct ftk_buffer keys = {0};
    size_t count = table__first(&run->view, TABLE_STAGES, SPAN_EMPTY, STAGES_MAX, &keys);
    struct ftk_reader reader = {.left = ftk_buffer_span(&keys)};

    for (size_t n = 0; n < count; n++) {
        struct ftk_span key = machine__string_read(&reader);
        struct value ended;

        if (key.size == 8)
            stage__claim(run, ftk_get_be64(key.bytes), &ended);
    }
    ftk_buffer_release(&keys);
}
