/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/dict/dict_rows.c -- rows of the dictionary (engine/records/codec/records_format.h,
 * 2): read, check, write.
 */
#include <string.h>

#include "engine/db/extension.h"
#include "engine/records/codec/record_utf8.h"
#include "engine/records/codec/record_fills.h"
#include "engine/records/dict/index_condition.h"
#include "ftk/bytes.h"

/* What is being read. */
struct row_reader {
    struct dict *dict;
    kiln_txn *txn;
    kiln_coll coll;          /* of the dictionary */
    const uint8_t *at, *end; /* of the row */
    uint8_t kind;            /* of this row and of the one before it */
    uint32_t number;
    uint32_t gaps; /* field numbers that have no row, still to be met */
};

void
dict_key_put(uint8_t key[5], int kind, uint32_t number)
{
    FTK_ASSERT(kind >= DICT_KIND_HEADER && kind <= DICT_KIND_FILLS);
    key[0] = (uint8_t)kind;
    ftk_put_be32(key + 1, number);
}

static ftk_status
row_fail(const struct row_reader *reader, const char *kind, const char *what)
{
    return FTK_FAIL(FTK_CORRUPT, "dictionary, %s %u: %s", kind, reader->number, what);
}

/* ---- header ---------------------------------------------------------------------------------- */

static ftk_status
header_row_check(const struct dict_header_row *row, size_t row_bytes)
{
    uint32_t format;

    if (row_bytes != sizeof(*row))
        return FTK_FAIL(FTK_CORRUPT, "dictionary: header of %zu bytes instead of %zu", row_bytes,
                        sizeof(*row));
    format = ftk_get_le32(row->format);
    if (format < DICT_FORMAT_FIRST || format > DICT_FORMAT)
        return FTK_FAIL(FTK_VERSION, "dictionary: format %u; this version reads %u to %u", format,
                        DICT_FORMAT_FIRST, DICT_FORMAT);
    if (ftk_get_le32(row->field_gaps) > DICT_FIELD_GAPS_MAX ||
        ftk_get_le32(row->field_gaps) >= ftk_get_le32(row->field_next) ||
        ftk_get_le32(row->reserved_28) != 0 || ftk_get_le64(row->version) == 0 ||
        ftk_get_le32(row->container_next) == 0 || ftk_get_le32(row->index_next) == 0)
        return FTK_FAIL(FTK_CORRUPT, "dictionary: malformed header");
    return FTK_OK;
}

static ftk_status
header_row_read(kiln_txn *txn, kiln_coll coll, struct dict_header_row *row_out)
{
    static const uint8_t key[1] = {DICT_KIND_HEADER};
    struct extension_peek peek;
    ftk_status rc;

    rc = extension_peek(txn, coll, (kiln_slice){key, sizeof(key)}, &peek);
    if (rc == FTK_TOOBIG)
        return FTK_FAIL(FTK_CORRUPT, "dictionary: its header is a large value");
    if (rc != FTK_OK)
        return rc;
    rc = header_row_check(peek.value.data, peek.value.size);
    if (rc == FTK_OK)
        memcpy(row_out, peek.value.data, sizeof(*row_out));
    extension_peek_end(txn, &peek);
    return rc;
}

ftk_status
dict_version_read(kiln_txn *txn, kiln_coll coll, uint64_t *version_out)
{
    struct dict_header_row row;
    ftk_status rc = header_row_read(txn, coll, &row);

    *version_out = rc == FTK_OK ? ftk_get_le64(row.version) : 0;
    return rc;
}

ftk_status
dict_format_read(kiln_txn *txn, kiln_coll coll, uint32_t *format_out)
{
    struct dict_header_row row;
    ftk_status rc = header_row_read(txn, coll, &row);

    *format_out = rc == FTK_OK ? ftk_get_le32(row.format) : DICT_FORMAT_FIRST;
    return rc;
}

ftk_status
dict_header_write(kiln_txn *txn, kiln_coll coll, struct dict *dict)
{
    static const uint8_t key[1] = {DICT_KIND_HEADER};
    struct dict_header_row row = {{0}, {0}, {0}, {0}, {0}, {0}, {0}};
    const bool has_lists = dict->listed_count == dict->containers.count;
    ftk_status rc;

    FTK_ASSERT(dict->field_gaps < dict->field_next);
    FTK_ASSERT(dict->container_next > 0 && dict->index_next > 0);
    ftk_put_le32(row.format, has_lists ? DICT_FORMAT_COLUMNS : DICT_FORMAT_TOTAL);
    if (dict->list_format > DICT_FORMAT_COLUMNS)
        ftk_put_le32(row.format, dict->list_format);
    ftk_put_le64(row.version, dict->version + 1);
    ftk_put_le32(row.field_gaps, dict->field_gaps);
    ftk_put_le32(row.field_next, dict->field_next);
    ftk_put_le32(row.container_next, dict->container_next);
    ftk_put_le32(row.index_next, dict->index_next);
    rc = extension_put(txn, coll, (kiln_slice){key, sizeof(key)}, (kiln_slice){&row, sizeof(row)},
                       KILN_PUT_REPLACE);
    if (rc == FTK_OK)
        dict->version++;
    return rc;
}

/* ---- rows ------------------------------------------------------------------------------------ */

/* name_bytes bytes of name, at reader->at. */
static ftk_status
name_take(struct row_reader *reader, const char *kind, uint8_t name_bytes, const char **name_out)
{
    if (name_bytes == 0 || name_bytes > reader->end - reader->at)
        return row_fail(reader, kind, "malformed name");
    *name_out = (const char *)reader->at;
    if (!dict_name_is_good(*name_out, name_bytes))
        return row_fail(reader, kind, "name is not valid UTF-8");
    reader->at += name_bytes;
    return FTK_OK;
}

/* The collection of a container or index. */
static ftk_status
coll_take(const struct row_reader *reader, char letter, const char *kind, kiln_coll *coll_out)
{
    ftk_status rc = dict_coll_open(reader->txn, letter, reader->number, 0, coll_out);

    if (rc == FTK_NOTFOUND)
        rc = row_fail(reader, kind, "its collection is missing");
    if (rc == FTK_OK && *coll_out == reader->coll)
        rc = row_fail(reader, kind, "its collection is the dictionary's own");
    return rc;
}

static ftk_status
container_row(struct row_reader *reader)
{
    const struct dict_container_row *row = (const void *)reader->at;
    const char *name = NULL;
    kiln_coll coll;
    ftk_status rc;

    if (reader->end - reader->at < (ptrdiff_t)sizeof(*row) || row->form != DICT_ROW_FORM ||
        row->flags != 0)
        return row_fail(reader, "container", "malformed row");
    reader->at += sizeof(*row);
    FTK_TRY(name_take(reader, "container", row->name_bytes, &name));
    if (reader->at != reader->end || reader->number >= reader->dict->container_next) {
        rc = row_fail(reader, "container", "malformed row or number");
        goto out;
    }
    rc = coll_take(reader, 'c', "container", &coll);
    if (rc == FTK_OK)
        rc = dict_add_container(reader->dict, reader->number, coll, name, row->name_bytes);
out:
    return rc;
}

/* The container of a local field. */
static ftk_status
owner_take(struct row_reader *reader, uint32_t *container_out)
{
    if (reader->end - reader->at < DICT_FIELD_OWNER_BYTES)
        return row_fail(reader, "field", "malformed row");
    *container_out = ftk_get_le32(reader->at);
    reader->at += DICT_FIELD_OWNER_BYTES;
    if (dict_container_of(reader->dict, *container_out) == NULL)
        return row_fail(reader, "field", "its container is missing");
    return FTK_OK;
}

/* The type of a field's row, or the base type if that is KILN_ANY; 0: the row is malformed. */
static kiln_type
field_row_base(const struct dict_field_row *row)
{
    unsigned base = row->type % 16 == KILN_ANY ? row->type >> DICT_FIELD_BASE_SHIFT : row->type;
    unsigned flags = row->flags & ~(row->type > KILN_GROUP ? DICT_FIELD_NARROW : 0u);

    if (row->form != DICT_ROW_FORM || base > KILN_GROUP ||
        (flags != 0 && (flags & ~(unsigned)DICT_FIELD_COMPUTED) != DICT_FIELD_LOCAL &&
         (row->flags != DICT_FIELD_DROPPED || row->name_bytes != 0)))
        return 0;
    return (kiln_type)base;
}

static ftk_status
field_row(struct row_reader *reader)
{
    const struct dict_field_row *row = (const void *)reader->at;
    uint32_t least = reader->dict->types.count == 0 ? 1 : reader->dict->types.count;
    const char *name = NULL;
    uint32_t container = 0;
    ftk_status rc;

    if (reader->end - reader->at < (ptrdiff_t)sizeof(*row) || field_row_base(row) == 0)
        return row_fail(reader, "field", "malformed row");
    reader->at += sizeof(*row);
    if (row->flags != DICT_FIELD_DROPPED)
        FTK_TRY(name_take(reader, "field", row->name_bytes, &name));
    if ((row->flags & DICT_FIELD_LOCAL) != 0)
        FTK_TRY(owner_take(reader, &container));
    if (reader->at != reader->end || reader->number < least ||
        reader->number - least > reader->gaps || reader->number >= reader->dict->field_next) {
        rc = row_fail(reader, "field", "malformed row or number");
        goto out;
    }
    reader->gaps -= reader->number - least;
    if (row->flags == DICT_FIELD_DROPPED) {
        rc = dict_add_dropped(reader->dict, reader->number);
        goto out;
    }
    FTK_TRY(dict_add_field(reader->dict, reader->number, field_row_base(row), container, name,
                           row->name_bytes));
    if (row->type > KILN_GROUP)
        dict_field_widen(reader->dict, reader->number);
    if ((row->flags & DICT_FIELD_COMPUTED) != 0)
        dict_field_computed_set(reader->dict, reader->number);
    if ((row->flags & DICT_FIELD_NARROW) != 0)
        rc = dict_field_narrow_set(reader->dict, reader->number, true);
out:
    return rc;
}

static bool
number_take(struct row_reader *reader, uint32_t *number_out)
{
    uint64_t number = 0;
    const uint8_t *after = ftk_varint_get(reader->at, reader->end, &number);

    if (after == NULL || number == 0 || number >= reader->dict->types.count ||
        reader->dict->types.types[number] == 0 ||
        ftk_varint_size(number) != (size_t)(after - reader->at))
        return false;
    *number_out = (uint32_t)number;
    reader->at = after;
    return true;
}

/* One part; its path goes into `path`, of KILN_RECORD_DEPTH_MAX. */
static bool
part_take(struct row_reader *reader, struct dict_part *part, uint32_t *path)
{
    const struct record_types *types = &reader->dict->types;
    const uint8_t *at = reader->at;

    if (reader->end - at < 3 || (at[0] & ~(KILN_DESCENDING | KILN_REQUIRED)) != 0 || at[1] > 1 ||
        at[2] > KILN_RECORD_DEPTH_MAX)
        return false;
    part->flags = at[0];
    part->path_count = at[2];
    part->path = path;
    reader->at += 3;
    for (uint32_t i = 0; i < part->path_count; i++) {
        if (!number_take(reader, &path[i]) || types->types[path[i]] < KILN_GROUP)
            return false;
    }
    if (!number_take(reader, &part->field))
        return false;
    part->type = types->types[part->field];
    return part->type != KILN_GROUP;
}

/* What follows a part that has a transform. */
static ftk_status
transform_take(struct row_reader *reader, struct dict_part *part)
{
    struct ftk_reader bytes = {.left = {reader->at, (size_t)(reader->end - reader->at)}};
    struct ftk_span name = ftk_reader_span(&bytes, ftk_reader_u8(&bytes));
    struct ftk_span version = ftk_reader_span(&bytes, ftk_reader_u8(&bytes));

    part->digest = ftk_reader_u64(&bytes);
    for (size_t i = 0; i < version.size; i++)
        bytes.failed |= version.bytes[i] < ' ' || version.bytes[i] > '~';
    if (bytes.failed || (part->type != KILN_TEXT && part->type != KILN_ANY) ||
        version.size >= sizeof(part->version))
        return row_fail(reader, "index", "malformed transform");
    memcpy(part->version, version.bytes, version.size);
    reader->at = bytes.left.bytes;
    return text_transform_stored(name, &part->transform);
}

static ftk_status
parts_take(struct row_reader *reader, uint8_t form, struct dict_index *index,
           uint32_t paths[KILN_INDEX_PARTS_MAX][KILN_RECORD_DEPTH_MAX])
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < index->part_count; i++) {
        const uint8_t *first = reader->at;

        if (!part_take(reader, &index->parts[i], paths[i]))
            FTK_TRY(row_fail(reader, "index", "malformed part"));
        if (first[1] != 0)
            FTK_TRY(transform_take(reader, &index->parts[i]));
        index->transformed |= first[1] != 0;
        if (index->flags != 0 && text_has_many_keys(index->parts[i].transform))
            FTK_TRY(row_fail(reader, "index", "malformed part"));
    }
    if (form != (index->transformed ? DICT_INDEX_FORM_TEXT : DICT_ROW_FORM))
        rc = row_fail(reader, "index", "malformed part");
    else if (index->rebuilding && !index->transformed)
        rc = row_fail(reader, "index", "malformed row");
out:
    return rc;
}

/* The values of the tests are borrowed from the row. */
static ftk_status
condition_take(struct row_reader *reader, struct dict_index *index, kiln_index_test *tests)
{
    struct ftk_reader bytes = {.left = {reader->at, (size_t)(reader->end - reader->at)}};

    index->tests = tests;
    index_tests_get(&bytes, index->test_count, tests);
    if (bytes.failed || !index->total || index_condition_check(reader->dict, index) != FTK_OK)
        return row_fail(reader, "index", "malformed condition");
    reader->at = bytes.left.bytes;
    return FTK_OK;
}

static ftk_status
index_row(struct row_reader *reader)
{
    const struct dict_index_row *row = (const void *)reader->at;
    uint32_t paths[KILN_INDEX_PARTS_MAX][KILN_RECORD_DEPTH_MAX];
    kiln_index_test tests[KILN_INDEX_TESTS_MAX];
    char name_text[KILN_NAME_MAX + 1];
    struct dict_index index = {.number = reader->number};
    const char *name = NULL;
    ftk_status rc = FTK_OK;

    if (reader->end - reader->at < (ptrdiff_t)sizeof(*row) ||
        (row->form != DICT_ROW_FORM && row->form != DICT_INDEX_FORM_TEXT) ||
        row->state > DICT_INDEX_FAILED ||
        (row->flags & ~(KILN_UNIQUE | DICT_INDEX_REBUILDING | DICT_INDEX_TOTAL)) != 0 ||
        row->part_count == 0 || row->part_count > KILN_INDEX_PARTS_MAX ||
        ftk_get_le16(row->test_count) > KILN_INDEX_TESTS_MAX ||
        ftk_get_le32(row->reserved_12) != 0 || ftk_get_le64(row->position) != 0 ||
        reader->dict->index_map.count == INDEX_COUNT_MAX)
        return row_fail(reader, "index", "malformed row");
    reader->at += sizeof(*row);
    FTK_TRY(name_take(reader, "index", row->name_bytes, &name));
    FTK_ASSERT(name != NULL);
    memcpy(name_text, name, row->name_bytes);
    name_text[row->name_bytes] = '\0';
    index.name = name_text;
    index.flags = row->flags & KILN_UNIQUE;
    index.rebuilding = (row->flags & DICT_INDEX_REBUILDING) != 0;
    index.total = (row->flags & DICT_INDEX_TOTAL) != 0;
    index.state = row->state;
    index.container = ftk_get_le32(row->container);
    index.text_limit = ftk_get_le16(row->text_limit);
    index.part_count = row->part_count;
    index.test_count = ftk_get_le16(row->test_count);
    FTK_TRY(parts_take(reader, row->form, &index, paths));
    if (index.total || index.test_count > 0)
        FTK_TRY(condition_take(reader, &index, tests));
    if (reader->at != reader->end || reader->number >= reader->dict->index_next ||
        index.text_limit > dict_text_limit(&index) || index.text_limit < KEYCODE_TEXT_LIMIT_MIN ||
        (index.container != 0 && dict_container_of(reader->dict, index.container) == NULL)) {
        rc = row_fail(reader, "index", "malformed row, number or container");
        goto out;
    }
    rc = coll_take(reader, 'i', "index", &index.coll);
    if (rc == FTK_OK)
        rc = dict_add_index(reader->dict, &index);
out:
    return rc;
}

static uint8_t *
sized_put(uint8_t *to, const char *text)
{
    *to = (uint8_t)strlen(text);
    memcpy(to + 1, text, *to);
    return to + 1 + *to;
}

size_t
dict_index_row_put(uint8_t *row_bytes, const struct dict_index *index)
{
    struct dict_index_row *row = (void *)row_bytes;
    size_t name_bytes = strlen(index->name);
    uint8_t *to = row_bytes + sizeof(*row);

    FTK_ASSERT(name_bytes >= 1 && name_bytes <= KILN_NAME_MAX);
    memset(row, 0, sizeof(*row));
    row->form = DICT_ROW_FORM;
    row->state = index->state;
    row->flags = (uint8_t)(index->flags | (index->rebuilding ? DICT_INDEX_REBUILDING : 0));
    row->flags |= index->total ? DICT_INDEX_TOTAL : 0;
    row->part_count = index->part_count;
    ftk_put_le16(row->text_limit, index->text_limit);
    ftk_put_le16(row->test_count, (uint16_t)index->test_count);
    ftk_put_le32(row->container, index->container);
    row->name_bytes = (uint8_t)name_bytes;
    memcpy(to, index->name, name_bytes);
    to += name_bytes;
    for (const struct dict_part *part = index->parts; part < index->parts + index->part_count;
         part++) {
        *to++ = part->flags;
        *to++ = part->transform != NULL;
        *to++ = part->path_count;
        for (uint32_t i = 0; i < part->path_count; i++)
            to = ftk_varint_put(to, part->path[i]);
        to = ftk_varint_put(to, part->field);
        if (part->transform != NULL) {
            row->form = DICT_INDEX_FORM_TEXT;
            to = sized_put(sized_put(to, part->transform->name), part->version);
            ftk_put_le64(to, part->digest);
            to += 8;
        }
    }
    to = index_tests_put(to, index->tests, index->test_count);
    FTK_ASSERT((size_t)(to - row_bytes) <= DICT_ROW_BYTES_MAX);
    return (size_t)(to - row_bytes);
}

/* Check the items that a row has for the records of its container. */
static ftk_status
items_check(const struct row_reader *reader, kiln_slice items)
{
    struct kiln_record record;
    ftk_status rc;

    record_init(&record);
    rc = record_decode(&record, &reader->dict->types, items.data, items.size);
    if (rc == FTK_OK)
        rc = record_check_texts(&record);
    record_release(&record);
    return rc;
}

static ftk_status
fills_row(const struct row_reader *reader)
{
    const kiln_slice row = {reader->at, (size_t)(reader->end - reader->at)};

    if (!record_fills_are_valid(row) || dict_container_of(reader->dict, reader->number) == NULL)
        return row_fail(reader, "added values of container", "malformed row or number");
    const ftk_status rc = items_check(reader, record_fills_lacked(row, 1, 0));

    if (rc == FTK_CORRUPT)
        return row_fail(reader, "added values of container", "malformed value");
    return rc != FTK_OK ? rc : dict_set_fills(reader->dict, reader->number, row);
}

static ftk_status
settings_row(struct row_reader *reader)
{
    const struct dict_settings_row *row = (const void *)reader->at;
    size_t row_bytes = (size_t)(reader->end - reader->at);
    struct dict_settings settings;
    ftk_status rc;

    if (row_bytes < sizeof(*row) || row_bytes > sizeof(*row) + KILN_DEFAULTS_BYTES_MAX ||
        row->form != DICT_ROW_FORM || (row->flags & ~DICT_SETTINGS_VERSIONS) != 0 ||
        dict_container_of(reader->dict, reader->number) == NULL)
        return row_fail(reader, "settings of container", "malformed row or number");
    settings = (struct dict_settings){row->flags != 0, {row + 1, row_bytes - sizeof(*row)}};
    rc = items_check(reader, settings.defaults);
    if (rc == FTK_CORRUPT)
        return row_fail(reader, "settings of container", "malformed defaults");
    return rc != FTK_OK ? rc : dict_set_settings(reader->dict, reader->number, &settings);
}

static ftk_status
columns_row(const struct row_reader *reader)
{
    const struct ftk_span row = {reader->at, (size_t)(reader->end - reader->at)};
    struct column_list *list = NULL;
    ftk_status rc = dict_container_of(reader->dict, reader->number) != NULL
                        ? column_list_read(reader->dict, reader->number, row, &list)
                        : FTK_ANSWER(FTK_CORRUPT, "no such container");

    if (rc == FTK_CORRUPT)
        return row_fail(reader, "columns of container", "malformed row or number");
    if (rc == FTK_OK)
        rc = dict_set_columns(reader->dict, reader->number, list);
    column_list_release(list);
    return rc;
}

size_t
dict_settings_row_put(uint8_t *row_bytes, const struct dict_settings *settings)
{
    struct dict_settings_row *row = (void *)row_bytes;

    FTK_ASSERT(settings->defaults.size <= KILN_DEFAULTS_BYTES_MAX);
    row->form = DICT_ROW_FORM;
    row->flags = settings->versions ? DICT_SETTINGS_VERSIONS : 0;
    if (settings->defaults.size > 0)
        memcpy(row + 1, settings->defaults.data, settings->defaults.size);
    return sizeof(*row) + settings->defaults.size;
}

uint16_t
dict_text_limit(const struct dict_index *index)
{
    size_t fixed =
        KEYCODE_NUMBER_BYTES_MAX + (index->container == 0 ? KEYCODE_CONTAINER_BYTES_MAX : 0);
    size_t texts = 0;

    for (uint32_t i = 0; i < index->part_count; i++) {
        kiln_type type = (kiln_type)index->parts[i].type;

        texts += type == KILN_TEXT || type == KILN_BYTES || type == KILN_ANY;
        fixed += keycode_bytes_max(type, 0);
    }
    FTK_ASSERT(fixed + texts * KEYCODE_TEXT_LIMIT_MIN <= KILN_KEY_MAX);
    return (uint16_t)((KILN_KEY_MAX - fixed) / (texts == 0 ? 1 : texts));
}

bool
dict_name_is_good(const char *name, size_t name_bytes)
{
    if (name_bytes == 0 || name_bytes > KILN_NAME_MAX ||
        record_utf8_check(name, name_bytes) != name_bytes)
        return false;
    for (size_t i = 0; i < name_bytes; i++) {
        if ((uint8_t)name[i] < 0x20 || name[i] == 0x7f)
            return false;
    }
    return true;
}

/* ---- load ------------------------------------------------------------------------------------ */

/* Keys ascend in a tree that is whole; a page whose entries are out of order may come from disk. */
/* It is read where it is needed (store/index_traits.c).  A rescue may leave one without its
 * index. */
static ftk_status
traits_row(const struct row_reader *reader)
{
    if (reader->end - reader->at != sizeof(struct dict_traits_row) || *reader->at != DICT_ROW_FORM)
        return row_fail(reader, "traits of index", "malformed row");
    return FTK_OK;
}

static ftk_status
row_read(struct row_reader *reader, const uint8_t *key, size_t key_bytes)
{
    uint8_t kind_before = reader->kind;
    uint32_t number_before = reader->number;

    if (key_bytes == 1 && key[0] == DICT_KIND_HEADER)
        return FTK_OK;
    if (key_bytes != 5)
        return FTK_FAIL(FTK_CORRUPT, "dictionary: invalid key of %zu bytes", key_bytes);
    reader->kind = key[0];
    reader->number = ftk_get_be32(key + 1);
    if (reader->number == 0)
        return row_fail(reader, "row", "number 0");
    if (reader->kind < kind_before ||
        (reader->kind == kind_before && reader->number <= number_before))
        return row_fail(reader, "row", "not in ascending order");
    switch (key[0]) {
    case DICT_KIND_CONTAINER: return container_row(reader);
    case DICT_KIND_FIELD: return field_row(reader);
    case DICT_KIND_INDEX: return index_row(reader);
    case DICT_KIND_COLUMNS: return columns_row(reader);
    case DICT_KIND_SETTINGS: return settings_row(reader);
    case DICT_KIND_TRAITS: return traits_row(reader);
    case DICT_KIND_FILLS: return fills_row(reader);
    default: return FTK_FAIL(FTK_CORRUPT, "dictionary: unknown row kind %u", key[0]);
    }
}

ftk_status
dict_load(kiln_txn *txn, kiln_coll coll, struct dict **dict_out)
{
    uint8_t key[5];

    return dict_load_or_blame(txn, coll, key, dict_out);
}

/* Rows come in the order of their kinds: containers and fields, then indexes and settings, which
 * look at those. */
ftk_status
dict_load_or_blame(kiln_txn *txn, kiln_coll coll, uint8_t key_out[5], struct dict **dict_out)
{
    struct row_reader reader = {.txn = txn, .coll = coll};
    uint8_t copy[DICT_ROW_BYTES_MAX];
    uint8_t key_copy[5] = {0};
    kiln_cursor *cursor = NULL;
    struct dict_header_row header;
    kiln_slice key, value;
    ftk_status rc;

    *dict_out = NULL;
    FTK_TRY(dict_new(&reader.dict));
    FTK_TRY(header_row_read(txn, coll, &header));
    reader.dict->version = ftk_get_le64(header.version);
    reader.dict->list_format = ftk_get_le32(header.format);
    reader.dict->field_next = ftk_get_le32(header.field_next);
    reader.dict->field_gaps = reader.gaps = ftk_get_le32(header.field_gaps);
    reader.dict->container_next = ftk_get_le32(header.container_next);
    reader.dict->index_next = ftk_get_le32(header.index_next);
    FTK_TRY(kiln_cursor_open(txn, coll, 0, &cursor));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, &value));
        const bool is_list = key.size > 0 && *(const uint8_t *)key.data == DICT_KIND_COLUMNS;

        if ((value.size > sizeof(copy) && !is_list) || key.size > sizeof(key_copy)) {
            rc = FTK_FAIL(FTK_CORRUPT, "dictionary: invalid row of %zu bytes", value.size);
            goto out;
        }
        /* Reading a row opens collections: other calls on the transaction end the borrowing. */
        memcpy(key_copy, key.data, key.size);
        reader.at = is_list ? value.data : memcpy(copy, value.data, value.size);
        reader.end = reader.at + value.size;
        FTK_TRY(row_read(&reader, key_copy, key.size));
    }
    if (rc != FTK_NOTFOUND)
        goto out;
    if (reader.dict->field_next - reader.gaps !=
        (reader.dict->types.count == 0 ? 1 : reader.dict->types.count)) {
        rc = FTK_FAIL(FTK_CORRUPT, "dictionary: a field's row is missing");
        goto out;
    }
    rc = dict_plan(reader.dict, 0);
    FTK_TRY(rc == FTK_NOSPACE ? FTK_FAIL(FTK_CORRUPT, "dictionary: too many indexes") : rc);
    FTK_DEBUG_ASSERT((dict_check(reader.dict), true));
    *dict_out = reader.dict;
    reader.dict = NULL;
out:
    memcpy(key_out, key_copy, sizeof(key_copy));
    kiln_cursor_close(cursor);
    dict_release(reader.dict);
    return rc;
}
