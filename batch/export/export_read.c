/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/export/export_read.c -- see export_read.h.
 *
 * All of it is one transaction, which is committed behind the end mark: a stream that is cut or
 * damaged, an error and a crash leave the database as it was.  Indexes come behind the records, and
 * are built from them.
 */
#include "batch/export/export_read.h"

#include <string.h>

#include "batch/export/export_format.h"
#include "batch/export/export_frames.h"
#include "batch/export/export_sql.h"
#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "kiln_expiry.h"
#include "kiln_feed.h"
#include "protocol/request_id.h"

/* A field or a container of the stream, as the database knows it. */
struct known {
    uint32_t number;
    kiln_type type;
};

struct import {
    kiln_txn *txn;
    struct export_frames frames;
    struct export_reading reading;
    uint64_t done, total, definitions;    /* the last are indexes and partition keys */
    struct ftk_buffer fields, containers; /* of struct known, by place */
    kiln_record *record;
    struct ftk_error piece_error; /* why a large value was given up */
};

static uint64_t
number_read(struct import *import, uint64_t max)
{
    return export_frames_read_number(&import->frames, max);
}

/* A pair, a record or an index is in the database. */
static void
step(struct import *import)
{
    import->done++;
    if (import->frames.status == FTK_OK && import->reading.advanced != NULL)
        import->frames.status =
            import->reading.advanced(import->reading.context, import->done, import->total);
}

static ftk_status
known_add(struct ftk_buffer *all, uint32_t number, kiln_type type)
{
    ftk_buffer_add(all, &(struct known){number, type}, sizeof(struct known));
    return ftk_buffer_status(all);
}

/* The one whose place is read; its number is 0 for place 0, and after an error. */
static struct known
known_read(struct import *import, const struct ftk_buffer *all)
{
    uint64_t place = number_read(import, all->size / sizeof(struct known));

    return place == 0 ? (struct known){0, 0}
                      : ((const struct known *)(void *)all->bytes)[place - 1];
}

static ftk_status
name_read(struct import *import, char name[KILN_NAME_MAX + 1])
{
    size_t size = (size_t)number_read(import, KILN_NAME_MAX);

    export_frames_read(&import->frames, name, size);
    name[size] = 0;
    if (size == 0 || strlen(name) != size)
        return export_frames_malformed(&import->frames, "a name is empty or has a zero byte");
    return import->frames.status;
}

static bool
compression_read(struct import *import)
{
    return import->frames.version >= EXPORT_VERSION_COMPRESSION && number_read(import, 1) != 0;
}

/* ---- fields ---------------------------------------------------------------------------------- */

/* flags_out: KILN_FIELD_*; KILN_FIELD_WIDEN stands for a narrow field. */
static kiln_type
type_read(struct import *import, uint32_t *flags_out)
{
    const uint64_t flags =
        EXPORT_FIELD_COMPUTED | EXPORT_FIELD_INFERRED |
        (import->frames.version >= EXPORT_VERSION_COLUMNS ? EXPORT_FIELD_NARROW : 0);
    uint64_t type = number_read(
        import, import->frames.version < EXPORT_VERSION_ANY ? KILN_GROUP : KILN_ANY | flags);

    *flags_out = ((type & EXPORT_FIELD_NARROW) != 0 ? KILN_FIELD_WIDEN : 0) |
                 ((type & EXPORT_FIELD_COMPUTED) != 0 ? KILN_FIELD_COMPUTED : 0) |
                 ((type & EXPORT_FIELD_INFERRED) != 0 ? KILN_FIELD_INFERRED : 0);
    return (kiln_type)(type & ~flags);
}

/* Read the type, and define the field; container 0: a shared one. */
static ftk_status
field_define(struct import *import, kiln_container container, const char *name)
{
    uint32_t flags;
    kiln_type type = type_read(import, &flags);
    kiln_field field;
    ftk_status rc;

    FTK_TRY(import->frames.status);
    FTK_TRY(kiln_container_field_define(import->txn, container, name, type,
                                        (flags & ~(uint32_t)KILN_FIELD_WIDEN) |
                                            (container != 0 ? KILN_FIELD_LOCAL : 0),
                                        &field));
    if ((flags & KILN_FIELD_WIDEN) != 0) {
        FTK_TRY(kiln_columns_set(import->txn, 0, &(kiln_column_info){.field = field}, 1));
        type = KILN_ANY;
    }
    FTK_TRY(known_add(&import->fields, field, type));
out:
    return rc;
}

static uint64_t
local_count_read(struct import *import)
{
    return import->frames.version < EXPORT_VERSION_LOCAL_FIELDS ? 0
                                                                : number_read(import, UINT32_MAX);
}

static ftk_status
local_fields_read(struct import *import, kiln_container container)
{
    char name[KILN_NAME_MAX + 1];
    ftk_status rc = FTK_OK;

    for (uint64_t count = local_count_read(import); count > 0; count--) {
        FTK_TRY(name_read(import, name));
        FTK_TRY(field_define(import, container, name));
    }
out:
    return rc;
}

static ftk_status
columns_read(struct import *import, kiln_container container)
{
    kiln_column_info *columns = NULL;
    size_t count = 0;
    ftk_status rc;

    if (import->frames.version < EXPORT_VERSION_COLUMNS)
        return FTK_OK;
    FTK_TRY(FTK_NEW_ARRAY(&columns, KILN_COLUMNS_TOP_MAX + KILN_COLUMNS_NESTED_MAX + 1));
    for (; (columns[count].field = known_read(import, &import->fields).number) != 0; count++) {
        if (count == KILN_COLUMNS_TOP_MAX + KILN_COLUMNS_NESTED_MAX)
            FTK_TRY(export_frames_malformed(&import->frames, "a container has too many columns"));
        columns[count].type = (kiln_type)number_read(import, KILN_ANY);
        columns[count].flags = (uint8_t)number_read(import, KILN_COLUMN_REMOVE - 1);
        columns[count].origin = (uint8_t)number_read(import, KILN_ORIGIN_COUNT - 1);
        columns[count].first_id = number_read(import, UINT64_MAX);
    }
    FTK_TRY(import->frames.status);
    rc = kiln_columns_set(import->txn, container, columns, count);
out:
    ftk_free(columns);
    return rc;
}

/* ---- collections ----------------------------------------------------------------------------- */

static int
piece_read(void *context, void *buffer, size_t buffer_size)
{
    struct import *import = context;

    export_frames_read(&import->frames, buffer, buffer_size);
    if (import->frames.status == FTK_OK)
        return 0;
    ftk_error_copy(&import->piece_error, import->frames.status);
    return 1;
}

static ftk_status
value_put(struct import *import, kiln_coll coll, kiln_slice key)
{
    uint64_t size = number_read(import, KILN_VALUE_MAX);
    kiln_slice value;
    ftk_status rc;

    if (size > EXPORT_FRAME_BYTES_MAX) {
        rc = kiln_value_write(import->txn, coll, key.data, key.size, size, piece_read, import);
        if (import->frames.status == FTK_OK)
            return rc;
        ftk_error_set(&import->piece_error);
        return import->frames.status;
    }
    value = export_frames_read_slice(&import->frames, (size_t)size);
    if (import->frames.status != FTK_OK || coll == 0)
        return import->frames.status;
    return kiln_put(import->txn, coll, key.data, key.size, value.data, value.size,
                    KILN_PUT_REPLACE);
}

static ftk_status
sql_pair_merge(struct import *import, const char *collection, kiln_coll coll, kiln_slice key)
{
    size_t size = (size_t)number_read(import, INT32_MAX);
    kiln_slice value = export_frames_read_slice(&import->frames, size);

    return import->frames.status != FTK_OK
               ? import->frames.status
               : export_sql_pair_merge(import->txn, collection, coll, key, value);
}

static ftk_status
collection_read(struct import *import, const char *name)
{
    uint8_t keys[2][KILN_KEY_MAX];
    kiln_slice key, before = {NULL, 0};
    kiln_coll coll = 0; /* another database's request ids are read, and not stored */
    bool merges =
        export_coll_is_of_sql(name) && kiln_coll_open(import->txn, name, 0, &coll) == KILN_OK;
    bool defines = strcmp(name, EXPORT_PARTITION_KEYS) == 0;
    bool is_omitted = import->reading.omits_request_ids && request_id_is_collection(name);
    ftk_status rc;

    if (!is_omitted && !merges)
        FTK_TRY(kiln_coll_open(import->txn, name,
                               KILN_COLL_CREATE | (defines ? 0 : KILN_COLL_EXCLUSIVE), &coll));
    if (compression_read(import) && coll != 0)
        FTK_TRY(kiln_coll_compress(import->txn, coll, KILN_COMPRESS_ON));
    for (; (key.size = (size_t)number_read(import, KILN_KEY_MAX)) != 0; before = key) {
        uint8_t *own = keys[before.data == keys[0]];

        export_frames_read(&import->frames, own, key.size);
        key.data = own;
        if (ftk_bytes_compare(before.data, before.size, key.data, key.size) >= 0)
            FTK_TRY(export_frames_malformed(&import->frames, "keys are not in ascending order"));
        FTK_TRY(merges ? sql_pair_merge(import, name, coll, key) : value_put(import, coll, key));
        import->definitions += defines;
        step(import);
    }
    rc = import->frames.status;
out:
    return rc;
}

/* ---- records --------------------------------------------------------------------------------- */

/* The field of the next item, with the type of that item; type 0 ends the items. */
static struct known
item_head_read(struct import *import)
{
    const struct known *all = (const void *)import->fields.bytes;
    struct known field = {0, 0};
    uint64_t head;

    if (import->frames.version < EXPORT_VERSION_ANY)
        return known_read(import, &import->fields);
    head = number_read(import, 2 * (import->fields.size / sizeof(*all)) + 1);
    if (head > 1)
        field = all[head / 2 - 1];
    if (head % 2 != 0)
        field.type = KILN_MARK;
    else if (field.type == KILN_ANY &&
             (field.type = (kiln_type)number_read(import, KILN_GROUP)) == 0)
        (void)export_frames_malformed(&import->frames, "a value has no type");
    return field;
}

static ftk_status
item_read(struct import *import, struct known field)
{
    kiln_item item = {.field = field.number, .type = field.type};
    kiln_record *record = import->record;
    uint8_t bytes[8];
    uint64_t bits;

    if (field.type == KILN_MARK)
        item.integer = (int64_t)number_read(import, KILN_MARK_LITERAL);
    if (field.type == KILN_TEXT || field.type == KILN_BYTES || field.type == KILN_MARK) {
        item.data =
            export_frames_read_slice(&import->frames, (size_t)number_read(import, INT32_MAX));
    } else if (field.type == KILN_DOUBLE) {
        export_frames_read(&import->frames, bytes, sizeof(bytes));
        bits = ftk_get_le64(bytes);
        memcpy(&item.real, &bits, sizeof(bits));
    } else if (field.type == KILN_BOOL) {
        item.integer = (int64_t)number_read(import, 1);
    } else {
        bits = number_read(import, UINT64_MAX);
        item.integer = (int64_t)(bits >> 1 ^ (0 - (bits & 1)));
    }
    if (import->frames.status != FTK_OK)
        return import->frames.status;
    switch ((int)item.type) {
    case KILN_TEXT: return kiln_record_text(record, item.field, item.data.data, item.data.size);
    case KILN_BYTES: return kiln_record_bytes(record, item.field, item.data.data, item.data.size);
    case KILN_INT: return kiln_record_int(record, item.field, item.integer);
    case KILN_DOUBLE: return kiln_record_double(record, item.field, item.real);
    case KILN_BOOL: return kiln_record_bool(record, item.field, item.integer != 0);
    case KILN_DATETIME: return kiln_record_datetime(record, item.field, item.integer);
    default: return kiln_record_append(record, &item, 1);
    }
}

static ftk_status
items_read(struct import *import)
{
    ftk_status rc = FTK_OK;

    kiln_record_clear(import->record);
    for (uint32_t open = 1; open > 0;) { /* the record and its groups */
        struct known field = item_head_read(import);

        FTK_TRY(import->frames.status);
        open += field.type == KILN_GROUP;
        if (field.type == KILN_GROUP)
            FTK_TRY(kiln_record_group_begin(import->record, field.number));
        else if (field.type != 0)
            FTK_TRY(item_read(import, field));
        else if (--open > 0)
            FTK_TRY(kiln_record_group_end(import->record));
    }
out:
    return rc;
}

static ftk_status
settings_read(struct import *import, kiln_container container, bool *versions_out)
{
    bool versions = number_read(import, 1) != 0;
    uint64_t version_gone = versions ? number_read(import, UINT64_MAX) : 0;
    ftk_status rc;

    *versions_out = versions;
    FTK_TRY(items_read(import));
    FTK_TRY(kiln_container_set_defaults(import->txn, container, import->record));
    if (versions)
        FTK_TRY(kiln_container_keep_versions(import->txn, container, version_gone));
out:
    return rc;
}

static ftk_status
container_read(struct import *import, const char *name)
{
    uint64_t id_last, id = 0, distance;
    bool versions;
    kiln_container container;
    ftk_status rc = kiln_container_find(import->txn, name, &container);

    if (rc != FTK_NOTFOUND)
        return rc != FTK_OK ? rc : FTK_FAIL(FTK_EXISTS, "container '%s' already exists", name);
    (void)kiln_txn_exempt(import->txn, true); /* the container and its rows were committed */
    FTK_TRY(kiln_container_define(import->txn, name, &container));
    FTK_TRY(known_add(&import->containers, container, 0));
    if (compression_read(import))
        FTK_TRY(kiln_container_compress(import->txn, container, KILN_COMPRESS_ON));
    FTK_TRY(local_fields_read(import, container));
    FTK_TRY(columns_read(import, container));
    id_last = number_read(import, UINT64_MAX);
    FTK_TRY(settings_read(import, container, &versions));
    while ((distance = number_read(import, id_last - id)) != 0) {
        uint64_t version = versions ? number_read(import, UINT64_MAX) : 0;

        id += distance;
        FTK_TRY(items_read(import));
        FTK_TRY(kiln_record_restore(import->txn, container, id, import->record, version));
        step(import);
    }
    FTK_TRY(import->frames.status);
    FTK_TRY(kiln_container_id_reserve(import->txn, container, id_last));
out:
    (void)kiln_txn_exempt(import->txn, false);
    return rc;
}

/* ---- the dictionary -------------------------------------------------------------------------- */

static ftk_status
field_read(struct import *import, const char *name)
{
    return field_define(import, 0, name);
}

/* Replace EXPORT_PART_TRANSFORMED by the transform that the stream names. */
static ftk_status
transform_read(struct import *import, uint32_t *flags_inout)
{
    char name[sizeof("stored:") + KILN_NAME_MAX] = "stored:"; /* it may be misspelled */
    uint32_t transform;
    ftk_status rc;

    if (import->frames.version < EXPORT_VERSION_TRANSFORMS)
        return export_frames_malformed(&import->frames, "an index part has unknown flags");
    FTK_TRY(name_read(import, name + strlen(name)));
    FTK_TRY(kiln_transform_find(name, &transform));
    *flags_inout = (*flags_inout & ~(uint32_t)EXPORT_PART_TRANSFORMED) | transform;
out:
    return rc;
}

static ftk_status
index_read(struct import *import, const char *name)
{
    kiln_field paths[KILN_INDEX_PARTS_MAX][KILN_RECORD_DEPTH_MAX];
    kiln_index_part parts[KILN_INDEX_PARTS_MAX];
    kiln_index_options options = {.size = sizeof(options), .name = name, .parts = parts};
    kiln_index_info info = {.size = sizeof(info)};
    kiln_index index;
    uint64_t state;
    ftk_status rc;

    options.container = known_read(import, &import->containers).number;
    options.flags = (uint32_t)number_read(import, KILN_UNIQUE);
    state = number_read(import, EXPORT_SUSPENDED);
    options.flags |= state != EXPORT_READY ? KILN_BACKGROUND : 0;
    options.part_count = (uint32_t)number_read(import, KILN_INDEX_PARTS_MAX);
    for (uint32_t i = 0; i < options.part_count; i++) {
        parts[i] = (kiln_index_part){.path = paths[i]};
        parts[i].flags = (uint32_t)number_read(import, KILN_DESCENDING | KILN_REQUIRED |
                                                           EXPORT_PART_TRANSFORMED);
        parts[i].path_count = (uint32_t)number_read(import, KILN_RECORD_DEPTH_MAX);
        for (uint32_t depth = 0; depth < parts[i].path_count; depth++)
            paths[i][depth] = known_read(import, &import->fields).number;
        parts[i].field = known_read(import, &import->fields).number;
        if ((parts[i].flags & EXPORT_PART_TRANSFORMED) != 0)
            FTK_TRY(transform_read(import, &parts[i].flags));
    }
    FTK_TRY(import->frames.status);
    FTK_TRY(kiln_index_define(import->txn, &options, &index));
    FTK_TRY(kiln_index_describe(import->txn, index, &info));
    if (state == EXPORT_SUSPENDED && info.state == KILN_INDEX_BUILDING) /* else it had no work */
        FTK_TRY(kiln_index_suspend(import->txn, index));
    import->definitions++;
    step(import);
out:
    return rc;
}

static ftk_status
expiry_read(struct import *import, const char *name)
{
    const kiln_field field = known_read(import, &import->fields).number;
    const uint64_t seconds = number_read(import, KILN_EXPIRY_SECONDS_MAX);
    const struct known *all = (const void *)import->containers.bytes;
    kiln_container container;
    bool is_imported = false;
    ftk_status rc;

    FTK_TRY(import->frames.status);
    FTK_TRY(kiln_container_find(import->txn, name, &container));
    for (size_t i = 0; i < import->containers.size / sizeof(*all); i++)
        is_imported |= all[i].number == container;
    if (!is_imported || import->frames.version < EXPORT_VERSION_SETTINGS)
        FTK_TRY(export_frames_malformed(&import->frames, "an entry for expiry is out of place"));
    rc = kiln_container_expire(import->txn, container, field, seconds);
out:
    return rc;
}

static ftk_status
feed_entry_check(struct import *import)
{
    if (import->frames.version < EXPORT_VERSION_SETTINGS)
        return export_frames_malformed(&import->frames, "an entry for a feed is out of place");
    return import->frames.status;
}

static ftk_status
key_feed_read(struct import *import, const char *name)
{
    const uint32_t mode = (uint32_t)number_read(import, KILN_FEED_OLD);
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(feed_entry_check(import));
    FTK_TRY(kiln_coll_open(import->txn, name, 0, &coll));
    rc = kiln_coll_feed(import->txn, coll, mode);
out:
    return rc;
}

static ftk_status
record_feed_read(struct import *import, const char *name)
{
    const uint32_t mode = (uint32_t)number_read(import, KILN_FEED_OLD);
    kiln_container container;
    ftk_status rc;

    FTK_TRY(feed_entry_check(import));
    FTK_TRY(kiln_container_find(import->txn, name, &container));
    rc = kiln_container_feed(import->txn, container, mode);
out:
    return rc;
}

/* A database that has sources of its own keeps its limits. */
static ftk_status
feed_limits_read(struct import *import, const char *name)
{
    const uint64_t seconds = number_read(import, UINT64_MAX);
    const uint64_t bytes = number_read(import, UINT64_MAX);
    kiln_feed_info info = KILN_FEED_INFO_INIT;
    ftk_status rc;

    (void)name;
    FTK_TRY(feed_entry_check(import));
    FTK_TRY(kiln_feed_describe(import->txn, 0, 0, &info));
    if (info.sources == 0)
        rc = kiln_feed_keep(import->txn, seconds, bytes);
out:
    return rc;
}

/* ---- the least room that a stream takes ------------------------------------------------------ */

size_t
export_key_bytes_new(struct export_key_before *before, kiln_slice key)
{
    const uint8_t *bytes = key.data;
    size_t shared = 0;

    FTK_ASSERT(key.size <= sizeof(before->bytes));
    while (shared < key.size && shared < before->size && bytes[shared] == before->bytes[shared])
        shared++;
    memcpy(before->bytes, bytes, key.size);
    before->size = key.size;
    return key.size - shared;
}

/* Pass over a string; returns its size, or 0 unless all of it is there. */
static uint64_t
string_measure(struct import *import)
{
    uint64_t size = number_read(import, KILN_VALUE_MAX);

    export_frames_skip(&import->frames, size);
    return import->frames.status == FTK_OK ? size : 0;
}

static uint64_t
collection_measure(struct import *import)
{
    struct export_key_before before = {.size = 0};
    uint64_t bytes = 0;

    for (size_t size; (size = (size_t)number_read(import, KILN_KEY_MAX)) != 0;) {
        bytes += export_key_bytes_new(&before, export_frames_read_slice(&import->frames, size));
        bytes += string_measure(import);
    }
    return bytes;
}

/* An item takes a byte at least, and all of its text or bytes. */
static uint64_t
items_measure(struct import *import)
{
    uint64_t bytes = 0;

    for (uint64_t open = 1; open > 0 && import->frames.status == FTK_OK;) {
        kiln_type type = item_head_read(import).type;

        if (type == KILN_MARK)
            number_read(import, UINT64_MAX);
        bytes += type != 0;
        if (type == 0)
            open--;
        else if (type == KILN_GROUP)
            open++;
        else if (type == KILN_TEXT || type == KILN_BYTES || type == KILN_MARK)
            bytes += string_measure(import);
        else if (type == KILN_DOUBLE)
            export_frames_skip(&import->frames, sizeof(double));
        else
            number_read(import, UINT64_MAX);
    }
    return bytes;
}

static kiln_type
written_type_read(struct import *import)
{
    uint32_t flags;
    const kiln_type type = type_read(import, &flags);

    return (flags & KILN_FIELD_WIDEN) != 0 ? KILN_ANY : type;
}

static uint64_t
container_measure(struct import *import)
{
    uint64_t bytes = 0;
    bool versions;

    for (uint64_t n = local_count_read(import); n > 0 && import->frames.status == FTK_OK; n--) {
        string_measure(import);
        (void)known_add(&import->fields, 0, written_type_read(import));
    }
    while (import->frames.version >= EXPORT_VERSION_COLUMNS && number_read(import, UINT64_MAX) != 0)
        for (int i = 0; i < 4; i++) /* the rest of a column */
            number_read(import, UINT64_MAX);
    number_read(import, UINT64_MAX); /* the highest id */
    versions = number_read(import, 1) != 0;
    do { /* first the defaults, which have the form of a record without its id */
        if (versions)
            number_read(import, UINT64_MAX);
        bytes += items_measure(import);
    } while (number_read(import, UINT64_MAX) != 0);
    return bytes;
}

/* It ends with the first index, for those come last, and their entries are not in the stream. */
uint64_t
export_measure(FILE *in)
{
    struct import import = {.txn = NULL};
    uint64_t bytes = 0, kind;

    export_frames_read_begin(&import.frames, in);
    number_read(&import, UINT64_MAX);
    while ((kind = number_read(&import, EXPORT_CONTAINER)) != EXPORT_END) {
        string_measure(&import); /* the name */
        if (kind != EXPORT_FIELD) {
            bool shrinks = compression_read(&import); /* by an unknown factor */
            uint64_t own =
                (kind == EXPORT_COLLECTION ? collection_measure : container_measure)(&import);

            bytes += shrinks ? 0 : own;
        } else if (known_add(&import.fields, 0, written_type_read(&import)) != FTK_OK) {
            break;
        }
    }
    export_frames_release(&import.frames);
    ftk_buffer_release(&import.fields);
    return bytes;
}

/* ---- all ------------------------------------------------------------------------------------- */

static ftk_status (*const entry_readers[])(struct import *import, const char *name) = {
    [EXPORT_FIELD] = field_read,
    [EXPORT_COLLECTION] = collection_read,
    [EXPORT_CONTAINER] = container_read,
    [EXPORT_INDEX] = index_read,
    [EXPORT_EXPIRY] = expiry_read,
    [EXPORT_KEY_FEED] = key_feed_read,
    [EXPORT_RECORD_FEED] = record_feed_read,
    [EXPORT_FEED_LIMITS] = feed_limits_read,
};

static_assert(KILN_COLLECTION_NAME_MAX == KILN_NAME_MAX, "one buffer holds either name");

static ftk_status
entries_read(struct import *import)
{
    char name[KILN_NAME_MAX + 1];
    uint64_t kind;
    ftk_status rc;

    while ((kind = number_read(import, sizeof(entry_readers) / sizeof(entry_readers[0]) - 1)) !=
           EXPORT_END) {
        FTK_TRY(name_read(import, name));
        FTK_TRY(entry_readers[kind](import, name));
    }
    if (import->done != import->total)
        export_frames_malformed(&import->frames, "its contents do not match its declared count");
    rc = export_frames_read_end(&import->frames);
out:
    return rc;
}

ftk_status
export_read(kiln_txn *txn, FILE *in, struct export_reading reading, uint64_t *count_out)
{
    struct import import = {.txn = txn, .reading = reading};
    struct export_sql_merge merge;
    ftk_status rc;

    *count_out = 0;
    FTK_TRY(kiln_record_new(&import.record));
    FTK_TRY(export_sql_merge_begin(txn, &merge));
    export_frames_read_begin(&import.frames, in);
    import.total = number_read(&import, UINT64_MAX);
    FTK_TRY(entries_read(&import));
    FTK_TRY(export_sql_merge_end(txn, &merge));
    *count_out = import.done - import.definitions;
out:
    export_frames_release(&import.frames);
    ftk_buffer_release(&import.fields);
    ftk_buffer_release(&import.containers);
    kiln_record_free(import.record);
    return rc;
}
