/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/commands/kiln_export.c -- kiln export: write a whole database as one stream.
 *
 * The stream depends on what the database holds and on the order of its definitions, on nothing
 * else: the export of a database that was imported is the same again, byte for byte.
 */
#include "utils/commands/kiln_export.h"
#include "utils/base/kiln_terminal.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "kiln_expiry.h"
#include "kiln_feed.h"
#include "load/load_marks.h"
#include "utils/base/kiln_command.h"
#include "utils/base/kiln_names.h"
#include "batch/export/export_format.h"
#include "batch/export/export_frames.h"
#include "utils/formats/kiln_spans.h"
#include "utils/mirror/kiln_mirror.h"

struct export
{
    kiln_txn *txn;
    struct export_frames frames;
    /* If it is set, `txn` has only the definitions, and its mirror fetches the data. */
    const struct utils_session *remote;
    struct utils_progress *progress;
    uint64_t done, total;
    struct utils_numbers numbers;
    struct utils_spans spans;
    bool versions;          /* of the container in hand */
    uint64_t *field_order;  /* container << 32 | field, ascending: the order of the stream */
    uint64_t *field_places; /* parallel to numbers.fields */
    bool *field_is_any;     /* by place */
    size_t field_count, fields_written;
};

static void
number_write(struct export *export, uint64_t number)
{
    export_frames_write_number(&export->frames, number);
}

static void
entry_begin(struct export *export, int kind, const char *name)
{
    number_write(export, (uint64_t)kind);
    export_frames_write_string(&export->frames, name, strlen(name));
}

/* Of the collection, or else of the container. */
static ftk_status
compression_write(struct export *export, kiln_coll coll, kiln_container container)
{
    kiln_compression_info info = KILN_COMPRESSION_INFO_INIT;
    ftk_status rc;

    rc = coll != 0 ? kiln_coll_compression(export->txn, coll, KILN_MEASURE_NONE, &info)
                   : kiln_container_compression(export->txn, container, KILN_MEASURE_NONE, &info);
    number_write(export, info.enabled);
    return rc;
}

/* So many pairs, records or indexes are written. */
static ftk_status
step(struct export *export, uint64_t count)
{
    export->done += count;
    if (export->progress != NULL)
        utils_progress_show(export->progress, export->done, export->total);
    return export->frames.status != FTK_OK ? export->frames.status : utils_interrupt_status();
}

/* The place of a number among all of its kind, from 1: itself unless there are gaps. */
static uint64_t
place_of(const struct ftk_buffer *numbers, uint64_t number)
{
    const uint64_t *all = (const void *)numbers->bytes, *found;
    size_t count = numbers->size / sizeof(*all);

    FTK_ASSERT(number >= 1 && count >= 1);
    found = number <= count && all[number - 1] == number
                ? &all[number - 1]
                : bsearch(&number, all, count, sizeof(*all), ftk_u64_order);
    FTK_ASSERT(found != NULL); /* a record with a field that the dictionary lacks is not read */
    return (uint64_t)(found - all) + 1;
}

/* ---- fields ---------------------------------------------------------------------------------- */

static uint64_t
field_place(const struct export *export, kiln_field field)
{
    return export->field_places[place_of(&export->numbers.fields, field) - 1];
}

/* Shared fields come first in the stream, and local ones with their container. */
static ftk_status
fields_arrange(struct export *export)
{
    const uint64_t *all = (const void *)export->numbers.fields.bytes;
    kiln_field_info info = {.size = sizeof(info)};
    size_t count = export->numbers.fields.size / sizeof(*all);
    ftk_status rc;

    FTK_TRY(FTK_NEW_ARRAY(&export->field_order, count + 1));
    FTK_TRY(FTK_NEW_ARRAY(&export->field_places, count + 1));
    FTK_TRY(FTK_NEW_ARRAY(&export->field_is_any, count + 1));
    for (size_t i = 0; i < count; i++) {
        FTK_TRY(kiln_field_describe(export->txn, (kiln_field)all[i], &info));
        export->field_order[i] = (uint64_t)info.container << 32 | info.field;
    }
    qsort(export->field_order, count, sizeof(*all), ftk_u64_order);
    for (size_t i = 0; i < count; i++)
        export
            ->field_places[place_of(&export->numbers.fields, (kiln_field) export->field_order[i]) -
                           1] = i + 1;
    export->field_count = count;
out:
    return rc;
}

/* The local fields of a container; for container 0, the shared ones. */
static ftk_status
fields_write(struct export *export, kiln_container container)
{
    kiln_field_info info = {.size = sizeof(info)};
    kiln_column_info column;
    size_t end = export->fields_written;
    ftk_status rc = FTK_OK;

    while (end < export->field_count && export->field_order[end] >> 32 == container)
        end++;
    if (container != 0)
        number_write(export, end - export->fields_written);
    while (export->fields_written < end) {
        kiln_field field = (kiln_field) export->field_order[export->fields_written++];

        FTK_TRY(kiln_field_describe(export->txn, field, &info));
        if (container == 0)
            number_write(export, EXPORT_FIELD);
        export_frames_write_string(&export->frames, info.name, strlen(info.name));
        export->field_is_any[export->fields_written] = info.type == KILN_ANY;
        FTK_TRY(kiln_column_describe(export->txn, 0, field, &column));
        info.flags |= (column.flags & KILN_COLUMN_DECLARED) == 0 ? KILN_FIELD_INFERRED : 0;
        number_write(export,
                     column.base | (column.base != info.type ? EXPORT_FIELD_NARROW : 0) |
                         ((info.flags & KILN_FIELD_COMPUTED) != 0 ? EXPORT_FIELD_COMPUTED : 0) |
                         ((info.flags & KILN_FIELD_INFERRED) != 0 ? EXPORT_FIELD_INFERRED : 0));
    }
    rc = export->frames.status;
out:
    return rc;
}

/* ---- collections ----------------------------------------------------------------------------- */

/* A value too large to be borrowed. */
static ftk_status
large_write(struct export *export, kiln_coll coll, kiln_slice key)
{
    uint64_t size, offset = 0;
    void *piece = NULL;
    size_t count;
    ftk_status rc;

    FTK_TRY(ftk_alloc(EXPORT_FRAME_BYTES_MAX, &piece));
    FTK_TRY(kiln_value_size(export->txn, coll, key.data, key.size, &size));
    number_write(export, size);
    for (; offset < size && export->frames.status == FTK_OK; offset += count) {
        FTK_TRY(kiln_value_read(export->txn, coll, key.data, key.size, offset, piece,
                                EXPORT_FRAME_BYTES_MAX, &count));
        export_frames_write(&export->frames, piece, count);
    }
out:
    ftk_free(piece);
    return rc;
}

static ftk_status
pair_write(struct export *export, kiln_coll coll, kiln_cursor *cursor)
{
    kiln_slice key, value;
    ftk_status rc = kiln_cursor_item(cursor, &key, &value);
    bool large = rc == FTK_TOOBIG;

    FTK_TRY(large ? (ftk_status)kiln_cursor_item(cursor, &key, NULL) : rc);
    export_frames_write_string(&export->frames, key.data, key.size);
    if (large)
        FTK_TRY(large_write(export, coll, key));
    else
        export_frames_write_string(&export->frames, value.data, value.size);
    rc = step(export, 1);
out:
    return rc;
}

static ftk_status
fetched_write(void *context, kiln_slice key, kiln_slice value)
{
    struct export *export = context;

    export_frames_write_string(&export->frames, key.data, key.size);
    export_frames_write_string(&export->frames, value.data, value.size);
    return step(export, 1);
}

static ftk_status
pairs_write(struct export *export, kiln_coll coll, const char *name)
{
    const struct utils_keys keys = {
        .limit = UINT64_MAX, .visit = fetched_write, .context = export, .collection = name};
    kiln_cursor *cursor = NULL;
    ftk_status rc;

    if (export->remote != NULL)
        return utils_mirror_keys_visit(export->remote->mirror, &keys);
    FTK_TRY(kiln_cursor_open(export->txn, coll, KILN_CURSOR_SCAN, &cursor));
    while ((rc = kiln_cursor_next(cursor)) == FTK_OK)
        FTK_TRY(pair_write(export, coll, cursor));
    if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    kiln_cursor_close(cursor);
    return rc;
}

static ftk_status
collection_write(struct export *export, kiln_coll coll, const char *name)
{
    ftk_status rc;

    entry_begin(export, EXPORT_COLLECTION, name);
    FTK_TRY(compression_write(export, coll, 0));
    FTK_TRY(export->frames.status);
    FTK_TRY(pairs_write(export, coll, name));
    number_write(export, 0);
    rc = export->frames.status;
out:
    return rc;
}

static ftk_status
collection_count(struct export *export, kiln_coll coll, const char *name)
{
    uint64_t count;
    ftk_status rc = kiln_coll_count(export->txn, coll, &count);

    if (export->remote != NULL)
        count = utils_mirror_count(export->remote->mirror, name, false);
    export->total += count;
    return rc;
}

static ftk_status
collections_visit(struct export *export,
                  ftk_status (*visit)(struct export *export, kiln_coll coll, const char *name))
{
    char name[KILN_COLLECTION_NAME_MAX + 1];
    kiln_coll coll = 0;
    ftk_status rc;

    while ((rc = utils_coll_next(export->txn, coll, name, sizeof(name), &coll)) == FTK_OK)
        FTK_TRY(visit(export, coll, name));
    if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    return rc;
}

/* ---- records --------------------------------------------------------------------------------- */

static void
item_write(const struct export *export, const kiln_item *item, struct ftk_buffer *out)
{
    const bool mark = item->type == KILN_MARK;
    const bool string = item->type == KILN_TEXT || item->type == KILN_BYTES || mark;
    const uint64_t place = item->field != 0 ? field_place(export, item->field) : 0;
    uint8_t *to =
        ftk_buffer_reserve(out, (size_t)3 * FTK_VARINT_MAX + (string ? item->data.size : 0));
    uint64_t bits = (uint64_t)item->integer;

    if (to == NULL)
        return;
    to = ftk_varint_put(to, 2 * place + mark);
    if (mark || export->field_is_any[place])
        *to++ = (uint8_t)(mark ? item->integer : item->type);
    switch ((int)item->type) {
    case KILN_MARK:
    case KILN_TEXT:
    case KILN_BYTES:
        to = ftk_varint_put(to, item->data.size);
        if (item->data.size > 0)
            memcpy(to, item->data.data, item->data.size);
        to += item->data.size;
        break;
    case KILN_INT:
    case KILN_DATETIME: to = ftk_varint_put(to, bits << 1 ^ (0 - (bits >> 63))); break;
    case KILN_BOOL: to = ftk_varint_put(to, bits); break;
    case KILN_DOUBLE:
        memcpy(&bits, &item->real, sizeof(bits));
        ftk_put_le64(to, bits);
        to += sizeof(bits);
        break;
    default: FTK_ASSERT(item->type == KILN_GROUP);
    }
    out->size = (size_t)(to - out->bytes);
}

static ftk_status
items_write(const struct export *export, const kiln_record *record, struct ftk_buffer *out)
{
    kiln_item few[64], *many = NULL, *items = few;
    uint32_t open = 0; /* groups */
    size_t count;
    ftk_status rc = kiln_record_items_marked(record, few, sizeof(few) / sizeof(few[0]), &count);

    if (rc == FTK_TRUNCATED) {
        FTK_TRY(ftk_alloc(count * sizeof(*many), (void **)&many));
        items = many;
        rc = kiln_record_items_marked(record, items, count, &count);
    }
    FTK_TRY(rc);
    for (const kiln_item *item = items; item < items + count; item++) {
        for (; open > item->depth; open--)
            ftk_buffer_u8(out, 0);
        item_write(export, item, out);
        open += item->type == KILN_GROUP;
    }
    for (uint32_t i = 0; i <= open; i++)
        ftk_buffer_u8(out, 0);
    rc = ftk_buffer_status(out);
out:
    ftk_free(many);
    return rc;
}

static ftk_status
record_write(void *context, const struct utils_met *met, struct ftk_buffer *out)
{
    const struct export *export = context;

    if (met->id <= met->id_before)
        return FTK_FAIL(FTK_CORRUPT, "the ids of a container are not in ascending order");
    ftk_buffer_varint(out, met->id - met->id_before);
    if (export->versions)
        ftk_buffer_varint(out, kiln_record_version(met->record));
    return items_write(export, met->record, out);
}

static ftk_status
records_take(void *context, struct ftk_span bytes, uint64_t count)
{
    struct export *export = context;

    export_frames_write(&export->frames, bytes.bytes, bytes.size);
    return step(export, count);
}

struct listing {
    struct export *export;
    struct ftk_buffer nested; /* kiln_column_info, with places for fields */
};

static void
column_write(struct export *export, const kiln_column_info *column)
{
    number_write(export, column->field);
    number_write(export, column->type);
    number_write(export, column->flags);
    number_write(export, column->origin);
    number_write(export, column->parent == 0 ? column->first_id : 0);
}

/* The records bring their nested paths along, so those are written only for their types. */
static kiln_status
column_take(void *context, const kiln_column_info *given)
{
    struct listing *listing = context;
    kiln_column_info column = *given;

    column.field = (kiln_field)field_place(listing->export, given->field);
    column.flags &= given->parent == 0 ? (uint8_t)~KILN_COLUMN_USED : KILN_COLUMN_DECLARED;
    if (given->parent == 0)
        column_write(listing->export, &column);
    else if (column.type != column.base || column.flags != 0 || column.origin != KILN_ORIGIN_TYPED)
        ftk_buffer_add(&listing->nested, &column, sizeof(column));
    return (kiln_status)ftk_buffer_status(&listing->nested);
}

static int
column_order(const void *left, const void *right)
{
    const kiln_column_info *a = left, *b = right;

    return (a->field > b->field) - (a->field < b->field);
}

static ftk_status
columns_write(struct export *export, kiln_container container)
{
    struct listing listing = {.export = export};
    kiln_column_visitor visitor = {column_take, .context = &listing};
    const ftk_status rc = kiln_columns_each(export->txn, container, &visitor);
    kiln_column_info *nested = (void *)listing.nested.bytes;
    const size_t count = listing.nested.size / sizeof(*nested);

    if (count > 0)
        qsort(nested, count, sizeof(*nested), column_order);
    for (size_t i = 0; i < count; i++)
        if (i == 0 || nested[i].field != nested[i - 1].field)
            column_write(export, &nested[i]);
    number_write(export, 0);
    ftk_buffer_release(&listing.nested);
    return rc;
}

static ftk_status
container_write(struct export *export, kiln_container container)
{
    kiln_container_info info = {.size = sizeof(info)};
    struct ftk_buffer items = {0};
    kiln_record *defaults = NULL;
    uint64_t id;
    ftk_status rc;

    FTK_TRY(kiln_container_describe(export->txn, container, &info));
    FTK_TRY(kiln_container_id_last(export->txn, container, &id));
    FTK_TRY(kiln_record_new(&defaults));
    FTK_TRY(kiln_container_defaults(export->txn, container, defaults));
    FTK_TRY(items_write(export, defaults, &items));
    entry_begin(export, EXPORT_CONTAINER, info.name);
    FTK_TRY(compression_write(export, 0, container));
    FTK_TRY(fields_write(export, container));
    FTK_TRY(columns_write(export, container));
    number_write(export, id);
    export->versions = (info.flags & KILN_CONTAINER_VERSIONS) != 0;
    number_write(export, export->versions);
    if (export->versions)
        number_write(export, info.version_gone);
    export_frames_write(&export->frames, items.bytes, items.size);
    FTK_TRY(export->frames.status);
    if (export->remote != NULL)
        FTK_TRY(utils_mirror_records_visit(export->remote, container, &export->spans, UINT64_MAX));
    else
        FTK_TRY(utils_spans_run(&export->spans, export->txn, container));
    number_write(export, 0);
    rc = export->frames.status;
out:
    kiln_record_free(defaults);
    ftk_buffer_release(&items);
    return rc;
}

/* ---- the dictionary -------------------------------------------------------------------------- */

static ftk_status
index_write(struct export *export, kiln_index index)
{
    kiln_index_info info = {.size = sizeof(info)};
    ftk_status rc = kiln_index_describe(export->txn, index, &info);

    if (rc != FTK_OK)
        return rc;
    entry_begin(export, EXPORT_INDEX, info.name);
    if (info.container != 0)
        number_write(export, place_of(&export->numbers.containers, info.container));
    else
        number_write(export, 0);
    number_write(export, info.flags);
    number_write(export, info.state == KILN_INDEX_READY       ? EXPORT_READY
                         : info.state == KILN_INDEX_SUSPENDED ? EXPORT_SUSPENDED
                                                              : EXPORT_BUILDING);
    number_write(export, info.part_count);
    for (const kiln_index_part *part = info.parts; part < info.parts + info.part_count; part++) {
        uint32_t transform = part->flags & KILN_TRANSFORM_MASK;
        const char *name = kiln_transform_name(transform);

        number_write(export,
                     part->flags - transform + (transform != 0 ? EXPORT_PART_TRANSFORMED : 0));
        number_write(export, part->path_count);
        for (uint32_t i = 0; i <= part->path_count; i++)
            number_write(export,
                         field_place(export, i < part->path_count ? part->path[i] : part->field));
        if (transform != 0)
            export_frames_write_string(&export->frames, name, strlen(name));
    }
    return step(export, 1);
}

static ftk_status
expiry_write(struct export *export, kiln_container container)
{
    kiln_expiry_info info = KILN_EXPIRY_INFO_INIT;
    char name[KILN_NAME_MAX + 1];
    ftk_status rc = kiln_container_expiry(export->txn, container, &info);

    if (rc != FTK_OK || info.field == 0)
        return rc;
    FTK_TRY(kiln_container_name(export->txn, container, name, sizeof(name)));
    entry_begin(export, EXPORT_EXPIRY, name);
    number_write(export, field_place(export, info.field));
    number_write(export, info.after_seconds);
out:
    return rc;
}

/* Of the collection, or else of the container. */
static ftk_status
feed_write(struct export *export, kiln_container container, kiln_coll coll, const char *name)
{
    kiln_feed_info info = KILN_FEED_INFO_INIT;
    ftk_status rc = kiln_feed_describe(export->txn, container, coll, &info);

    if (rc == FTK_OK && info.mode != KILN_FEED_OFF) {
        entry_begin(export, coll != 0 ? EXPORT_KEY_FEED : EXPORT_RECORD_FEED, name);
        number_write(export, info.mode);
    }
    return rc;
}

static ftk_status
key_feed_write(struct export *export, kiln_coll coll, const char *name)
{
    return feed_write(export, 0, coll, name);
}

static ftk_status
record_feed_write(struct export *export, kiln_container container)
{
    char name[KILN_NAME_MAX + 1];
    ftk_status rc = kiln_container_name(export->txn, container, name, sizeof(name));

    return rc != FTK_OK ? rc : feed_write(export, container, 0, name);
}

static ftk_status
container_count(struct export *export, kiln_container container)
{
    char name[KILN_NAME_MAX + 1];
    uint64_t count = 0;
    ftk_status rc;

    if (export->remote == NULL)
        rc = kiln_container_count(export->txn, container, &count);
    else if ((rc = kiln_container_name(export->txn, container, name, sizeof(name))) == FTK_OK)
        count = utils_mirror_count(export->remote->mirror, name, true);
    export->total += count;
    return rc;
}

static ftk_status
numbers_visit(struct export *export, const struct ftk_buffer *numbers,
              ftk_status (*visit)(struct export *export, uint32_t number))
{
    const uint64_t *all = (const void *)numbers->bytes;
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < numbers->size / sizeof(*all) && rc == FTK_OK; i++)
        rc = visit(export, (uint32_t)all[i]);
    return rc;
}

/* ---- all ------------------------------------------------------------------------------------- */

/* They follow the data, so that an import does not record it. */
static ftk_status
feeds_write(struct export *export, const kiln_feed_info *info)
{
    ftk_status rc;

    entry_begin(export, EXPORT_FEED_LIMITS, "feed");
    number_write(export, info->keep_seconds);
    number_write(export, info->keep_bytes);
    rc = collections_visit(export, key_feed_write);
    return rc != FTK_OK ? rc
                        : numbers_visit(export, &export->numbers.containers, record_feed_write);
}

static ftk_status
session_write(const struct utils_session *session, FILE *out, struct utils_progress *progress,
              size_t threads)
{
    kiln_txn *txn = session->txn;
    struct export export = {.txn = txn, .progress = progress};
    kiln_feed_info feed = KILN_FEED_INFO_INIT;
    ftk_status rc;

    export.remote = utils_mirror_is_replicated(session->mirror) ? session : NULL;
    export.spans = (struct utils_spans){session->db, threads, record_write, records_take, &export};
    FTK_TRY(utils_numbers_take(txn, &export.numbers));
    FTK_TRY(collections_visit(&export, collection_count));
    FTK_TRY(numbers_visit(&export, &export.numbers.containers, container_count));
    export.total += export.numbers.indexes.size / sizeof(uint64_t);
    FTK_TRY(fields_arrange(&export));
    FTK_TRY(kiln_feed_describe(txn, 0, 0, &feed));
    export_frames_write_begin(&export.frames, out, EXPORT_VERSION);
    number_write(&export, export.total);
    FTK_TRY(export.frames.status);
    FTK_TRY(fields_write(&export, 0));
    FTK_TRY(collections_visit(&export, collection_write));
    FTK_TRY(numbers_visit(&export, &export.numbers.containers, container_write));
    FTK_TRY(numbers_visit(&export, &export.numbers.indexes, index_write));
    FTK_TRY(numbers_visit(&export, &export.numbers.containers, expiry_write));
    if (feed.sources > 0)
        FTK_TRY(feeds_write(&export, &feed));
    if (export.done != export.total)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT,
                         "the database counts %llu pairs, records and indexes, but contains %llu",
                         (unsigned long long)export.total, (unsigned long long)export.done));
    number_write(&export, EXPORT_END);
    FTK_TRY(export_frames_write_end(&export.frames));
out:
    export_frames_release(&export.frames);
    utils_numbers_release(&export.numbers);
    ftk_free(export.field_order);
    ftk_free(export.field_places);
    ftk_free(export.field_is_any);
    return rc;
}

ftk_status
utils_export_write(kiln_txn *txn, FILE *out, struct utils_progress *progress, kiln_db *db,
                   size_t threads)
{
    return session_write(&(struct utils_session){.db = db, .txn = txn}, out, progress, threads);
}

/* Marks depend on ids and on the kind of database, so an import could not use them. */
static void
loads_warn(kiln_txn *txn)
{
    kiln_cursor *cursor = NULL;
    bool found = false;
    kiln_slice key, value;
    kiln_coll coll;

    if (kiln_coll_open(txn, UTILS_LOADS, 0, &coll) != KILN_OK ||
        kiln_cursor_open(txn, coll, 0, &cursor) != KILN_OK)
        return;
    while (!found && kiln_cursor_next(cursor) == KILN_OK &&
           kiln_cursor_item(cursor, &key, &value) == KILN_OK)
        found = load_mark_is_of_several((struct ftk_span){value.data, value.size});
    kiln_cursor_close(cursor);
    if (found)
        fputs("warning: an export omits the list of loaded files, so a load into the copy stores "
              "them again; name only new files there\n",
              stderr);
}

int
utils_export(const struct utils_call *call)
{
    struct utils_progress progress = utils_progress_begin(call, UTILS_EXPORT_UNIT);
    struct utils_session session;
    ftk_status status;
    size_t threads;
    int result;

    if (!utils_threads_take(call, &threads))
        return UTILS_USAGE;
    if (isatty(STDOUT_FILENO)) {
        utils_complain(call, "an export is binary: redirect it to a file or a pipe");
        return UTILS_USAGE;
    }
    result = utils_begin_database(call, KILN_READ, &session);
    if (result != UTILS_OK)
        return result;
    status = session_write(&session, stdout, &progress, threads);
    utils_progress_end(&progress);
    if (status == FTK_OK)
        loads_warn(session.txn);
    return utils_end_with(call, &session, status);
}
