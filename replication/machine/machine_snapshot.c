/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/machine/machine_snapshot.c -- a shard as a row of chunks, and back.
 *
 * An import fills the tables of the other generation, and its *bookmark*, which says how far it has
 * come, lies in the store beside the head.  Equal heads mean equal states (rule 1), so any export
 * with that head can go on from it.
 *
 * Each item is checked for what its readers rely on.  Between tables only counts are compared:
 * commands are written so that a row, a due key or a client that is missing does no harm.
 */
#include <inttypes.h>

#include "ftk/checksum.h"
#include "ftk/mem.h"
#include "replication/machine/machine_internal.h"

/* A chunk is full once it has reached its aim, so it may exceed that by one item. */
#define AIM_MAX (MACHINE_CHUNK_MAX - STORE_VALUE_MAX - STORE_KEY_MAX - 64)

/* ---- bookmarks ---- */

struct bookmark {
    uint64_t chunks, checksum; /* of the last one */
    bool ended;
    struct head head;
    enum table table; /* with the key, the last item; before the first, no item is so low */
    size_t key_size;
    uint8_t key[STORE_KEY_MAX - 1];
};

static void
bookmark_encode(const struct bookmark *mark, struct ftk_buffer *bytes)
{
    uint8_t head[HEAD_BYTES];

    head__encode(&mark->head, head);
    ftk_buffer_u64(bytes, mark->chunks);
    ftk_buffer_u64(bytes, mark->checksum);
    ftk_buffer_u8(bytes, mark->ended);
    ftk_buffer_add(bytes, head, sizeof(head));
    ftk_buffer_u8(bytes, (uint8_t)mark->table);
    ftk_buffer_add(bytes, mark->key, mark->key_size);
}

static bool
head_read(struct ftk_reader *reader, struct head *head_out)
{
    uint8_t bytes[HEAD_BYTES] = {0};
    bool sound;

    ftk_reader_copy(reader, bytes, sizeof(bytes));
    sound = head__decode(bytes, head_out) && !reader->failed;
    for (size_t at = 0; at < HEAD_BYTES; at += 8)
        sound &= ftk_get_le64(bytes + at) <= INT64_MAX;
    return sound;
}

static bool
bookmark_decode(struct ftk_span bytes, struct bookmark *mark_out)
{
    struct ftk_reader reader = {.left = bytes};
    uint8_t ended, table;
    bool sound;

    mark_out->chunks = ftk_reader_u64(&reader);
    mark_out->checksum = ftk_reader_u64(&reader);
    ended = ftk_reader_u8(&reader);
    sound = head_read(&reader, &mark_out->head);
    table = ftk_reader_u8(&reader);
    if (!sound || reader.failed || mark_out->chunks > INT64_MAX || ended > 1 || table >= TABLES ||
        reader.left.size > sizeof(mark_out->key)) {
        *mark_out = (struct bookmark){0};
        return false;
    }
    mark_out->ended = ended;
    mark_out->table = table;
    mark_out->key_size = reader.left.size;
    ftk_reader_copy(&reader, mark_out->key, mark_out->key_size);
    return true;
}

/* ---- export ---- */

struct machine_export {
    struct view view;
    struct head head;
    uint64_t number, checksum; /* of the next chunk; of the one before it */
    enum table table;          /* TABLES: all is given out */
    size_t from_size;          /* the next item is the first at or behind this key */
    uint8_t from[STORE_KEY_MAX];
};

ftk_status
machine_export_open(struct machine *machine, uint32_t shard, struct machine_position *position_out,
                    struct machine_export **export_out)
{
    struct machine_export *export = NULL;
    ftk_status rc = FTK_OK;

    *export_out = NULL;
    FTK_TRY(FTK_NEW(&export));
    view__begin(&export->view, machine->store, false);
    view__head_load(&export->view, shard, &export->head);
    FTK_TRY(export->view.rc);
    head__position(&export->head, position_out);
    *export_out = export;
    export = NULL;
out:
    machine_export_close(export);
    return rc;
}

void
machine_export_close(struct machine_export *export)
{
    if (export != NULL)
        view__abort(&export->view);
    ftk_free(export);
}

ftk_status
machine_export_seek(struct machine_export *export, uint64_t number, struct ftk_span bookmark)
{
    struct bookmark mark;

    if (!bookmark_decode(bookmark, &mark) || mark.chunks != number || number == 0 || mark.ended ||
        memcmp(&mark.head, &export->head, sizeof(mark.head)) != 0)
        return FTK_FAIL(FTK_INVALID, "the bookmark is not within this snapshot");
    export->number = number;
    export->checksum = mark.checksum;
    export->table = mark.table;
    memcpy(export->from, mark.key, mark.key_size);
    export->from[mark.key_size] = 0; /* the lowest key behind it */
    export->from_size = mark.key_size + 1;
    return FTK_OK;
}

struct filling {
    struct machine_export next; /* becomes the export if all goes well */
    struct ftk_buffer *chunk;
    size_t size_aim;
    bool has_item, full;
};

static bool
export_each(void *context, struct ftk_span key, struct ftk_span value)
{
    struct filling *filling = context;

    if (filling->has_item && filling->chunk->size >= filling->size_aim) {
        filling->full = true;
        filling->next.from_size = key.size;
        if (key.size > 0)
            memcpy(filling->next.from, key.bytes, key.size);
        return false;
    }
    filling->has_item = true;
    ftk_buffer_u8(filling->chunk, (uint8_t)filling->next.table);
    machine__string_add(filling->chunk, key);
    machine__string_add(filling->chunk, value);
    return !filling->chunk->failed;
}

ftk_status
machine_export_next(struct machine_export *export, size_t bytes_aim, struct ftk_buffer *chunk,
                    bool *last_out)
{
    size_t start = chunk->size;
    struct filling filling = {
        .next = *export, .chunk = chunk, .size_aim = start + machine__min(bytes_aim, AIM_MAX)};
    struct machine_export *next = &filling.next;
    struct store_range range = {.low = {export->from, export->from_size}, .long_scan = true};
    uint8_t head[HEAD_BYTES];

    *last_out = false;
    if (export->table == TABLES)
        return FTK_FAIL(FTK_STATE, "the last chunk of the snapshot was already read");
    ftk_buffer_add(chunk, (uint8_t[]){MACHINE_VERSION, 0}, 2);
    ftk_buffer_u64(chunk, next->number);
    head__encode(&next->head, head);
    if (next->number++ == 0)
        ftk_buffer_add(chunk, head, sizeof(head));
    while (next->table < TABLES) {
        table__scan(&next->view, next->table, &range, export_each, &filling);
        if (filling.full)
            break;
        next->table++;
        range.low = SPAN_EMPTY;
    }
    ftk_buffer_reserve(chunk, SNAPSHOT_CHECKSUM_BYTES);
    view__fail(&next->view, ftk_buffer_status(chunk));
    if (next->view.rc != FTK_OK) {
        chunk->size = start;
        return next->view.rc;
    }
    *last_out = !filling.full;
    chunk->bytes[start + SNAPSHOT_LAST_AT] = *last_out;
    next->checksum = ftk_checksum(chunk->bytes + start, chunk->size - start, next->checksum);
    ftk_buffer_u64(chunk, next->checksum);
    FTK_ASSERT(chunk->size - start <= MACHINE_CHUNK_MAX);
    *export = *next;
    return FTK_OK;
}

/* ---- what an item must be ---- */

static const struct {
    size_t key_min, key_max, value_min, value_max;
} item_sizes[TABLES] = {
    [TABLE_KEYS] = {KEY_PREFIX_BYTES, KEY_STORED_MAX, 2, STORE_VALUE_MAX},
    [TABLE_DUE] = {8 + KEY_PREFIX_BYTES, 8 + KEY_STORED_MAX, 0, 0},
    [TABLE_GRAVES] = {2, 2, 8, 8},
    [TABLE_COLLECTIONS] = {1, COLLECTION_NAME_MAX, 16, 16},
    [TABLE_ITEMS] = {8, 8 + ITEM_KEY_MAX, 2, STORE_VALUE_MAX},
    [TABLE_ROWS] = {16, 16, 0, 0},
    [TABLE_CHUNKS] = {CHUNK_KEY_BYTES, CHUNK_KEY_BYTES, 1, CHUNK_BYTES},
    [TABLE_TRASH] = {TRASH_KEY_BYTES, TRASH_KEY_BYTES, 0, 0},
    [TABLE_STAGES] = {8, 8, 16, 16},
    [TABLE_CLIENTS] = {1, REQUEST_CLIENT_MAX, CLIENT_BYTES, CLIENT_BYTES},
    [TABLE_AGES] = {AGE_PREFIX_BYTES + 1, AGE_PREFIX_BYTES + REQUEST_CLIENT_MAX, 0, 0},
    [TABLE_REPLIES] = {4, 3 + REQUEST_CLIENT_MAX, 8, 8 + ONCE_REPLY_MAX},
    [TABLE_NOTE] = {0, 1, 0, STORE_VALUE_MAX},
};

static bool
key_is_sound(struct ftk_span key, const struct record *record)
{
    struct ftk_span name = {key.bytes + KEY_PREFIX_BYTES, key.size - KEY_PREFIX_BYTES};
    uint8_t stored[KEY_STORED_MAX];

    if (record->tail.size > 0)
        return key.size == KEY_STORED_MAX && ftk_get_be16(key.bytes) < REQUEST_SLOTS;
    return name.size <= KEY_SHORT_MAX &&
           memcmp(key__stored(name, stored).bytes, key.bytes, KEY_PREFIX_BYTES) == 0;
}

static bool
item_is_sound(const struct head *head, unsigned table, struct ftk_span key, struct ftk_span value)
{
    struct record record;

    if (table >= TABLES || key.size < item_sizes[table].key_min ||
        key.size > item_sizes[table].key_max || value.size < item_sizes[table].value_min ||
        value.size > item_sizes[table].value_max)
        return false;
    switch (table) {
    case TABLE_KEYS:
        return record__decode(value, &record) && record.version <= head->index &&
               record.value.row <= head->ids && key_is_sound(key, &record);
    case TABLE_ITEMS:
        return record__decode(value, &record) && record.version <= head->revision &&
               record.value.row <= head->ids && record.due_ms == 0 && record.tail.size == 0;
    case TABLE_COLLECTIONS:
        return ftk_get_le64(value.bytes) - 1 < head->ids &&
               ftk_get_le64(value.bytes + 8) < INT64_MAX;
    case TABLE_STAGES:
        return ftk_get_le64(value.bytes) - 1 < head->ids &&
               ftk_get_le64(value.bytes + 8) - 1 < REQUEST_VALUE_MAX;
    case TABLE_NOTE:
        return key.size == 0 ? value.size <= MACHINE_NOTE_MAX : key.bytes[0] == *CATALOG_KEY.bytes;
    case TABLE_TRASH:
        return key.bytes[0] <= TRASH_SPACE && ftk_get_be64(key.bytes + 1) <= head->ids;
    default: return true;
    }
}

static bool
item_follows(const struct bookmark *mark, unsigned table, struct ftk_span key)
{
    if (table != mark->table)
        return table > mark->table;
    return ftk_bytes_compare(key.bytes, key.size, mark->key, mark->key_size) > 0;
}

/* ---- import ---- */

struct import {
    struct view view; /* turned to the generation that is being filled */
    uint8_t key[5];
    bool begun;
    struct bookmark mark;
};

static void
import_refuse(struct import *import, const char *reason)
{
    if (import->view.rc == FTK_OK)
        import->view.rc = FTK_FAIL(FTK_INVALID, "snapshot of shard %u, at chunk %" PRIu64 ": %s",
                                   import->view.shard, import->mark.chunks, reason);
}

static void
import_load(struct import *import, struct machine *machine, uint32_t shard, bool write)
{
    struct view *view = &import->view;
    struct ftk_span value;
    struct head present;

    *import = (struct import){.key[4] = 'i'};
    ftk_put_be32(import->key, shard);
    view__begin(view, machine->store, write);
    view__head_load(view, shard, &present);
    view__turn(view, shard, !view->generation);
    import->begun = table__get(view, TABLES, SPAN(import->key), &value) &&
                    bookmark_decode(value, &import->mark);
}

static ftk_status
import_commit(struct import *import)
{
    struct ftk_buffer value = {0};

    bookmark_encode(&import->mark, &value);
    if (import->view.rc == FTK_OK)
        import->view.rc = ftk_buffer_status(&value);
    table__put(&import->view, TABLES, SPAN(import->key), ftk_buffer_span(&value));
    ftk_buffer_release(&value);
    return view__commit(&import->view);
}

static void
tables_drop(struct view *view)
{
    for (enum table table = 0; table < TABLES; table++)
        table__drop(view, table);
}

ftk_status
machine_import_begin(struct machine *machine, uint32_t shard)
{
    struct import import;

    import_load(&import, machine, shard, true);
    tables_drop(&import.view);
    import.mark = (struct bookmark){0};
    return import_commit(&import);
}

static void
import_items(struct import *import, struct ftk_reader *reader)
{
    struct bookmark *mark = &import->mark;

    while (reader->left.size > 0 && import->view.rc == FTK_OK) {
        uint8_t table = ftk_reader_u8(reader);
        struct ftk_span key = machine__string_read(reader), value = machine__string_read(reader);

        if (reader->failed || !item_is_sound(&mark->head, table, key, value)) {
            import_refuse(import, "an item is malformed");
        } else if (!item_follows(mark, table, key)) {
            import_refuse(import, "its items are not in order");
        } else {
            table__put(&import->view, table, key, value);
            FTK_ASSERT(key.size <= sizeof(mark->key));
            mark->table = table;
            mark->key_size = key.size;
            memcpy(mark->key, key.bytes, key.size);
        }
    }
}

ftk_status
machine_import_chunk(struct machine *machine, uint32_t shard, struct ftk_span chunk)
{
    struct ftk_reader reader = {0};
    struct import import;
    uint8_t version, last;

    import_load(&import, machine, shard, true);
    if (chunk.size < SNAPSHOT_HEADER_BYTES + SNAPSHOT_CHECKSUM_BYTES ||
        chunk.size > MACHINE_CHUNK_MAX) {
        import_refuse(&import, "invalid chunk size");
        return view__abort(&import.view);
    }
    reader.left = (struct ftk_span){chunk.bytes, chunk.size - SNAPSHOT_CHECKSUM_BYTES};
    import.mark.checksum = ftk_checksum(chunk.bytes, reader.left.size, import.mark.checksum);
    version = ftk_reader_u8(&reader);
    last = ftk_reader_u8(&reader);
    if (!import.begun || import.mark.ended)
        import_refuse(&import, "no chunk is expected");
    else if (version != MACHINE_VERSION || last > 1)
        import_refuse(&import, "its version or flags are unknown");
    else if (ftk_reader_u64(&reader) != import.mark.chunks)
        import_refuse(&import, "a chunk arrived out of sequence");
    else if (ftk_get_le64(chunk.bytes + chunk.size - SNAPSHOT_CHECKSUM_BYTES) !=
             import.mark.checksum)
        import_refuse(&import, "its checksum is wrong, or it belongs to another snapshot");
    else if (import.mark.chunks == 0 && !head_read(&reader, &import.mark.head))
        import_refuse(&import, "the head is malformed");
    import_items(&import, &reader);
    import.mark.chunks++;
    import.mark.ended = last;
    return import_commit(&import);
}

ftk_status
machine_import_end(struct machine *machine, uint32_t shard)
{
    struct import import;
    struct view *view = &import.view;

    import_load(&import, machine, shard, true);
    if (!import.mark.ended)
        import_refuse(&import, "the last chunk is missing");
    else if (table__count(view, TABLE_KEYS) != import.mark.head.keys ||
             table__count(view, TABLE_DUE) != import.mark.head.keys_expiring ||
             table__count(view, TABLE_STAGES) != import.mark.head.stages)
        import_refuse(&import, "the item count in the head does not match the items received");
    view__head_save(view, &import.mark.head);
    table__remove(view, TABLES, SPAN(import.key));
    view__turn(view, shard, !view->generation);
    tables_drop(view);
    return view__commit(view);
}

ftk_status
machine_import_left(struct machine *machine, uint32_t shard, struct machine_import *left_out,
                    struct ftk_buffer *bookmark_out)
{
    struct import import;

    import_load(&import, machine, shard, false);
    *left_out =
        (struct machine_import){import.mark.chunks, import.mark.head.index, import.mark.ended};
    if (bookmark_out != NULL && import.mark.chunks > 0) {
        bookmark_encode(&import.mark, bookmark_out);
        view__fail(&import.view, ftk_buffer_status(bookmark_out));
    }
    return view__abort(&import.view);
}
