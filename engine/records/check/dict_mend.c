/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/check/dict_mend.c -- a dictionary that has lost rows or collections becomes whole
 * again.
 *
 * Records come first: what they need is made up, under a name that says so.  A container without a
 * row gets one; so does a field that a record has, as bytes or as a group, for an item does not say
 * more of its type.  An index that has lost anything but its entries is dropped.
 *
 * All of this works on rows, before the transaction has a dictionary.
 */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "engine/records/check/records_check.h"
#include "engine/records/codec/record_parts.h"
#include "engine/records/store/records_state.h"
#include "ftk/bytes.h"
#include "ftk/mem.h"

/* No row is made up for a field with a higher number: its record is given up as malformed. */
enum { FIELD_MADE_UP_MAX = 1 << 24 };
enum { FIELD_UNKNOWN = 0, FIELD_KNOWN = UINT8_MAX };

struct mend {
    kiln_txn *txn;
    const struct extension_mend_calls *calls;
    kiln_coll coll;   /* of the dictionary; 0: there is no trace of one */
    uint64_t version; /* 0: its header is lost */
    bool changed;     /* a row was made up */
    uint32_t field_next, container_next, index_next;
    uint64_t next_sum;   /* next_sum() when the header was read */
    uint32_t field_gaps; /* as the header says */
    uint32_t fields;     /* that have a row */
    uint8_t *types;      /* by number: FIELD_UNKNOWN, FIELD_KNOWN, or the type that was made up */
    uint32_t state_count;
    uint32_t versioned; /* the container that was last seen to keep versions */
    uint8_t renamed[5]; /* the row that last gave up its name */
    struct kiln_record record;
};

static void __attribute__((format(printf, 3, 4)))
tell(struct mend *mend, kiln_loss loss, const char *format, ...)
{
    char text[2 * FTK_ERROR_TEXT_MAX];
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    loss.text = text;
    mend->changed = true;
    mend->calls->loss(mend->calls->context, &loss);
}

static void
next_raise(uint32_t *next, uint32_t number)
{
    if (number >= *next && number < UINT32_MAX)
        *next = number + 1;
}

/* The sum of the next free ids.  It grows if a row is newer than the header, which a lost part of a
 * layer can cause. */
static uint64_t
next_sum(const struct mend *mend)
{
    return (uint64_t)mend->field_next + mend->container_next + mend->index_next;
}

static ftk_status
row_exists(const struct mend *mend, int kind, uint32_t number, bool *there_out)
{
    uint8_t key[5];
    uint64_t size;
    ftk_status rc;

    dict_key_put(key, kind, number);
    rc = kiln_value_size(mend->txn, mend->coll, key, sizeof(key), &size);
    *there_out = rc == FTK_OK;
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* `head` ends with the length of the name, which is made up here and precedes `owner`.  The version
 * in it keeps it apart from those that an earlier rescue has given. */
static ftk_status
row_make_up(const struct mend *mend, int kind, uint32_t number, kiln_slice head, kiln_slice owner,
            char name_out[64])
{
    uint8_t key[5], row[8 + 64 + DICT_FIELD_OWNER_BYTES];
    size_t size = (size_t)snprintf(name_out, 64, "lost+found.%u.%llu", number,
                                   (unsigned long long)mend->version);

    FTK_ASSERT(head.size > 1 && head.size <= 8 && owner.size <= DICT_FIELD_OWNER_BYTES);
    memcpy(row, head.data, head.size);
    row[head.size - 1] = (uint8_t)size;
    memcpy(row + head.size, name_out, size);
    if (owner.size > 0)
        memcpy(row + head.size + size, owner.data, owner.size);
    dict_key_put(key, kind, number);
    return extension_put(mend->txn, mend->coll, (kiln_slice){key, sizeof(key)},
                         (kiln_slice){row, head.size + size + owner.size}, KILN_PUT_REPLACE);
}

/* ---- fields ---------------------------------------------------------------------------------- */

static ftk_status
field_note(struct mend *mend, uint32_t field, uint8_t type)
{
    if (field >= mend->state_count) {
        uint32_t count = field + field / 2 + 64;
        ftk_status rc = ftk_realloc((void **)&mend->types, count * sizeof(*mend->types));
        if (rc != FTK_OK)
            return rc;
        memset(mend->types + mend->state_count, 0,
               (count - mend->state_count) * sizeof(*mend->types));
        mend->state_count = count;
    }
    mend->fields += mend->types[field] == FIELD_UNKNOWN;
    mend->types[field] = type;
    next_raise(&mend->field_next, field);
    return FTK_OK;
}

static bool
field_lacks_row(const struct mend *mend, uint32_t field)
{
    return field <= FIELD_MADE_UP_MAX &&
           (field >= mend->state_count || mend->types[field] == FIELD_UNKNOWN);
}

static ftk_status
field_make_up(struct mend *mend, uint32_t field, kiln_type type)
{
    struct dict_field_row row = {.form = DICT_ROW_FORM, .type = (uint8_t)type};
    char name[64];
    ftk_status rc;

    if (type == KILN_ANY)
        row.type |= KILN_BYTES << DICT_FIELD_BASE_SHIFT;
    FTK_TRY(row_make_up(mend, DICT_KIND_FIELD, field, (kiln_slice){&row, sizeof(row)},
                        (kiln_slice){0}, name));
    FTK_TRY(field_note(mend, field, (uint8_t)type));
    tell(mend, (kiln_loss){.kind = KILN_LOSS_DEFINITION},
         "the definition of field %u is lost: it is now '%s', of %s", field, name,
         type == KILN_GROUP ? "a group"
         : type == KILN_ANY ? "any type"
                            : "bytes as they are stored");
out:
    return rc;
}

/* A record with a version would be malformed in a container that keeps none.  The settings may be
 * missing, or be older ones that a hole in a layer has uncovered. */
static ftk_status
versions_keep(struct mend *mend, uint32_t container)
{
    const struct dict_settings_row head = {DICT_ROW_FORM, DICT_SETTINGS_VERSIONS};
    uint8_t key[5], row[sizeof(head) + KILN_DEFAULTS_BYTES_MAX];
    size_t size = 0;
    ftk_status rc;

    if (mend->versioned == container)
        return FTK_OK;
    mend->versioned = container;
    dict_key_put(key, DICT_KIND_SETTINGS, container);
    rc = kiln_value_read(mend->txn, mend->coll, key, sizeof(key), 0, row, sizeof(row), &size);
    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        return rc;
    if (size >= sizeof(head) && memcmp(row, &head, sizeof(head)) == 0)
        return FTK_OK;
    memcpy(row, &head, sizeof(head));
    size = size > sizeof(head) ? size : sizeof(head);
    FTK_TRY(extension_put(mend->txn, mend->coll, (kiln_slice){key, sizeof(key)},
                          (kiln_slice){row, size}, KILN_PUT_REPLACE));
    tell(mend, (kiln_loss){.kind = KILN_LOSS_DEFINITION, .container = container},
         "its settings are lost: it keeps versions, and has %s defaults",
         size > sizeof(head) ? "earlier" : "no");
out:
    return rc;
}

/* A made-up field gets the type KILN_ANY if its items do not all fit bytes, or all a group. */
static ftk_status
item_look(struct mend *mend, uint32_t number)
{
    const struct record_item *item = &mend->record.items[number];
    const kiln_field field = record_item_owner(&mend->record, number);
    const bool unusual = item->boxed || item->field == 0;
    const kiln_type type = unusual ? KILN_ANY : item->type == KILN_GROUP ? KILN_GROUP : KILN_BYTES;

    if (field == 0 || field > FIELD_MADE_UP_MAX)
        return FTK_OK;
    if (field_lacks_row(mend, field))
        return field_make_up(mend, field, type);
    if (mend->types[field] == FIELD_KNOWN || mend->types[field] == type ||
        mend->types[field] == KILN_ANY || item->field == 0)
        return FTK_OK;
    return field_make_up(mend, field, KILN_ANY);
}

/* The items of a record, or of a part.  One that is malformed is left to who reads the records. */
static ftk_status
value_look(struct mend *mend, uint32_t container, kiln_coll coll, kiln_slice key)
{
    struct kiln_record *record = &mend->record;
    struct record_stored stored = {0};
    kiln_slice body;
    uint64_t bytes;
    size_t read;
    ftk_status rc;

    kiln_record_clear(record);
    FTK_TRY(kiln_value_size(mend->txn, coll, key.data, key.size, &bytes));
    FTK_TRY(record_body_room(record, (size_t)bytes + 1));
    FTK_TRY(kiln_value_read(mend->txn, coll, key.data, key.size, 0, record->body, (size_t)bytes,
                            &read));
    FTK_TRY(mend->calls->step(mend->calls->context, bytes));
    body = (kiln_slice){record->body, read};
    if (key.size != RECORD_PART_KEY_BYTES && !record_marks_get(&body, &stored))
        goto out;
    if (stored.version != 0)
        FTK_TRY(versions_keep(mend, container));
    if (stored.in_parts)
        goto out;
    memmove(record->body, body.data, body.size);
    FTK_TRY(record_decode_in_place(record, NULL, body.size));
    for (uint32_t i = 0; i < record->item_count; i++)
        FTK_TRY(item_look(mend, i));
out:
    return rc == FTK_CORRUPT || rc == FTK_TOOBIG ? FTK_OK : rc;
}

static ftk_status
values_look(struct mend *mend, uint32_t container, kiln_coll coll)
{
    kiln_cursor *cursor = NULL;
    uint8_t copy[RECORD_PART_KEY_BYTES];
    kiln_slice key;
    ftk_status rc;

    FTK_TRY(kiln_cursor_open(mend->txn, coll, KILN_CURSOR_SCAN, &cursor));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, NULL));
        if (key.size < 8 || key.size > sizeof(copy))
            continue;
        memcpy(copy, key.data, key.size);
        if (ftk_get_be64(copy) != 0)
            FTK_TRY(value_look(mend, container, coll, (kiln_slice){copy, key.size}));
        else if (key.size == RECORD_PART_KEY_BYTES) /* the row of deleted versions */
            FTK_TRY(versions_keep(mend, container));
    }
out:
    kiln_cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* ---- collections and their rows -------------------------------------------------------------- */

static ftk_status
dict_make(void *context, kiln_coll coll, const char *name)
{
    struct mend *mend = context;

    (void)coll, (void)name;
    if (mend->coll != 0)
        return FTK_OK;
    return coll_open_internal(mend->txn, DICT_COLLECTION, DICT_COLLECTION_BYTES, KILN_COLL_CREATE,
                              &mend->coll);
}

static ftk_status
container_adopt(struct mend *mend, uint32_t number)
{
    struct dict_container_row row = {.form = DICT_ROW_FORM};
    char name[64];
    kiln_coll coll;
    bool there;
    ftk_status rc;

    FTK_TRY(row_exists(mend, DICT_KIND_CONTAINER, number, &there));
    if (there)
        goto out;
    FTK_TRY(row_make_up(mend, DICT_KIND_CONTAINER, number, (kiln_slice){&row, sizeof(row)},
                        (kiln_slice){0}, name));
    FTK_TRY(dict_coll_open(mend->txn, 'c', number, KILN_COLL_CREATE, &coll)); /* of parts alone */
    next_raise(&mend->container_next, number);
    tell(mend, (kiln_loss){.kind = KILN_LOSS_DEFINITION, .container = number},
         "the name of container %u is lost: it is now '%s'", number, name);
out:
    return rc;
}

static ftk_status
coll_mend(void *context, kiln_coll coll, const char *name)
{
    struct mend *mend = context;
    uint32_t number;
    char letter;
    bool there;
    ftk_status rc = FTK_OK;

    if (!dict_coll_parse(name, &letter, &number))
        return FTK_OK;
    if (letter != 'i') {
        FTK_TRY(container_adopt(mend, number));
        rc = values_look(mend, number, coll);
        goto out;
    }
    next_raise(&mend->index_next, number);
    FTK_TRY(row_exists(mend, DICT_KIND_INDEX, number, &there));
    if (there)
        goto out;
    FTK_TRY(extension_coll_drop(mend->txn, coll));
    tell(mend, (kiln_loss){.kind = KILN_LOSS_DEFINITION}, "the definition of index %u is lost",
         number);
out:
    return rc;
}

/* The numbers that are given; and a row without its collection gets an empty one. */
static ftk_status
row_look(struct mend *mend, int kind, uint32_t number)
{
    kiln_coll coll;
    ftk_status rc;

    if (kind == DICT_KIND_FIELD)
        return number < UINT32_MAX / 2 ? field_note(mend, number, FIELD_KNOWN) : FTK_OK;
    if (number == 0 || (kind != DICT_KIND_INDEX && kind != DICT_KIND_CONTAINER))
        return FTK_OK;
    next_raise(kind == DICT_KIND_INDEX ? &mend->index_next : &mend->container_next, number);
    rc = dict_coll_open(mend->txn, kind == DICT_KIND_INDEX ? 'i' : 'c', number,
                        KILN_COLL_CREATE | KILN_COLL_EXCLUSIVE, &coll);
    if (rc == FTK_OK && kind == DICT_KIND_CONTAINER)
        tell(mend,
             (kiln_loss){
                 .kind = KILN_LOSS_RECORDS, .container = number, .first = 1, .last = UINT64_MAX},
             "its collection is missing from the catalog");
    return rc == FTK_EXISTS ? FTK_OK : rc;
}

/* The container of a local field; 0: the row is of a shared one. */
static uint32_t
field_owner(kiln_slice value)
{
    const struct dict_field_row *row = value.data;

    if (value.size < sizeof(*row) + DICT_FIELD_OWNER_BYTES || (row->flags & DICT_FIELD_LOCAL) == 0)
        return 0;
    return ftk_get_le32((const uint8_t *)value.data + value.size - DICT_FIELD_OWNER_BYTES);
}

static ftk_status
rows_look(struct mend *mend)
{
    kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    ftk_status rc;

    FTK_TRY(kiln_cursor_open(mend->txn, mend->coll, 0, &cursor));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, &value));
        const uint8_t *bytes = key.data;
        const struct dict_header_row *row = value.data;
        if (key.size == 5) {
            uint32_t owner = bytes[0] == DICT_KIND_FIELD ? field_owner(value) : 0;

            FTK_TRY(row_look(mend, bytes[0], ftk_get_be32(bytes + 1)));
            if (owner != 0)
                FTK_TRY(container_adopt(mend, owner));
        } else if (key.size == 1 && value.size == sizeof(*row)) { /* the first row */
            mend->version = ftk_get_le64(row->version);
            mend->field_gaps = ftk_get_le32(row->field_gaps);
            next_raise(&mend->field_next, ftk_get_le32(row->field_next) - 1);
            next_raise(&mend->container_next, ftk_get_le32(row->container_next) - 1);
            next_raise(&mend->index_next, ftk_get_le32(row->index_next) - 1);
            mend->next_sum = next_sum(mend);
        }
    }
out:
    kiln_cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* Numbers of fields that neither a row nor a record has are gaps, as many as there may be. */
static ftk_status
header_write(struct mend *mend)
{
    struct dict header = {.version = mend->version,
                          .container_next = mend->container_next,
                          .index_next = mend->index_next};
    ftk_status rc = FTK_OK;

    for (uint32_t field = 1; mend->field_next - 1 - mend->fields > DICT_FIELD_GAPS_MAX; field++) {
        if (field > FIELD_MADE_UP_MAX)
            FTK_TRY(FTK_FAIL(FTK_CORRUPT, "dictionary: fields up to %u", mend->field_next));
        if (field_lacks_row(mend, field))
            FTK_TRY(field_make_up(mend, field, KILN_BYTES));
    }
    header.field_next = mend->field_next;
    header.field_gaps = mend->field_next - 1 - mend->fields;
    if (mend->changed || mend->version == 0 || header.field_gaps != mend->field_gaps ||
        next_sum(mend) != mend->next_sum)
        rc = dict_header_write(mend->txn, mend->coll, &header);
out:
    return rc;
}

/* ---- names ----------------------------------------------------------------------------------- */

/* The row of a container or field. */
struct named_row {
    uint8_t bytes[sizeof(struct dict_field_row) + UINT8_MAX + DICT_FIELD_OWNER_BYTES];
    size_t size, head_size; /* the head ends with the length of the name */
};

/* FTK_NOTFOUND: the row is missing, malformed or without a name. */
static ftk_status
named_row_read(const struct mend *mend, const uint8_t key[5], struct named_row *row)
{
    ftk_status rc = kiln_value_read(mend->txn, mend->coll, key, 5, 0, row->bytes,
                                    sizeof(row->bytes), &row->size);

    row->head_size = key[0] == DICT_KIND_FIELD ? sizeof(struct dict_field_row)
                                               : sizeof(struct dict_container_row);
    if (rc != FTK_OK)
        return rc;
    if (row->size > row->head_size) {
        const size_t name_end = row->head_size + row->bytes[row->head_size - 1];

        if (row->size == name_end || row->size == name_end + DICT_FIELD_OWNER_BYTES)
            return FTK_OK;
    }
    return FTK_ANSWER(FTK_NOTFOUND, "the row has no name");
}

/* The first row of the same kind with the same name and owner.  FTK_NOTFOUND: none precedes it. */
static ftk_status
twin_find(const struct mend *mend, const uint8_t key[5], uint8_t twin_out[5],
          struct named_row *twin)
{
    kiln_cursor *cursor = NULL;
    struct named_row row;
    kiln_slice found;
    ftk_status rc;

    FTK_TRY(named_row_read(mend, key, &row));
    FTK_TRY(kiln_cursor_open(mend->txn, mend->coll, 0, &cursor));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        const size_t start = row.head_size - 1;

        FTK_TRY(kiln_cursor_item(cursor, &found, NULL));
        if (found.size != 5 || memcmp(found.data, key, 1) != 0 || memcmp(found.data, key, 5) >= 0)
            continue;
        memcpy(twin_out, found.data, 5);
        rc = named_row_read(mend, twin_out, twin);
        if (rc == FTK_OK ? twin->size == row.size &&
                               memcmp(twin->bytes + start, row.bytes + start, row.size - start) == 0
                         : rc != FTK_NOTFOUND)
            break;
    }
out:
    kiln_cursor_close(cursor);
    return rc;
}

/* A hole in a layer can uncover a dropped container or field whose name has been given again.  The
 * one with the lower number gives the name up.  FTK_NOTFOUND: that is not the row's fault. */
static ftk_status
twin_rename(struct mend *mend, const uint8_t key[5])
{
    const bool is_field = key[0] == DICT_KIND_FIELD;
    struct named_row twin;
    uint8_t twin_key[5];
    char name[64];
    ftk_status rc;

    if (!is_field && key[0] != DICT_KIND_CONTAINER)
        return FTK_ANSWER(FTK_NOTFOUND, "the row has no name");
    if ((rc = twin_find(mend, key, twin_key, &twin)) != FTK_OK)
        return rc;
    if (memcmp(twin_key, mend->renamed, sizeof(twin_key)) == 0)
        return FTK_ANSWER(FTK_NOTFOUND, "the new name is taken too");
    memcpy(mend->renamed, twin_key, sizeof(twin_key));
    const uint32_t number = ftk_get_be32(twin_key + 1);
    const size_t name_size = twin.bytes[twin.head_size - 1], name_end = twin.head_size + name_size;

    FTK_TRY(row_make_up(mend, key[0], number, (kiln_slice){twin.bytes, twin.head_size},
                        (kiln_slice){twin.bytes + name_end, twin.size - name_end}, name));
    tell(mend, (kiln_loss){.kind = KILN_LOSS_DEFINITION, .container = is_field ? 0 : number},
         "an earlier %s '%.*s' has come back: it is now '%s'", is_field ? "field" : "container",
         (int)name_size, (const char *)twin.bytes + twin.head_size, name);
out:
    return rc;
}

/* ---- indexes --------------------------------------------------------------------------------- */

/* Settings lose their defaults first: the records need what they say of versions. */
static ftk_status
row_drop(struct mend *mend, const uint8_t key[5], const char *why)
{
    uint8_t row[sizeof(struct dict_settings_row) + 1];
    kiln_coll coll;
    size_t size;
    ftk_status rc;

    if (key[0] != DICT_KIND_COLUMNS) /* records_mend makes such a list again */
        tell(mend, (kiln_loss){.kind = KILN_LOSS_DEFINITION}, "dropped: %s", why);
    FTK_TRY(kiln_value_read(mend->txn, mend->coll, key, 5, 0, row, sizeof(row), &size));
    if (key[0] == DICT_KIND_SETTINGS && size == sizeof(row) &&
        ((const struct dict_settings_row *)row)->flags != 0) {
        rc = extension_put(mend->txn, mend->coll, (kiln_slice){key, 5}, (kiln_slice){row, size - 1},
                           KILN_PUT_REPLACE);
        goto out;
    }
    FTK_TRY(extension_delete(mend->txn, mend->coll, (kiln_slice){key, 5}));
    if (key[0] != DICT_KIND_INDEX)
        goto out;
    FTK_TRY(dict_coll_open(mend->txn, 'i', ftk_get_be32(key + 1), 0, &coll));
    rc = extension_coll_drop(mend->txn, coll);
out:
    return rc;
}

static bool
has_made_up_field(const struct mend *mend, const struct dict_index *index)
{
    for (uint32_t i = 0; i < index->part_count; i++)
        if (index->parts[i].field < mend->state_count &&
            mend->types[index->parts[i].field] != FIELD_KNOWN)
            return true;
    return false;
}

/* Rows behind those of the fields need others, and go when these are gone. */
static ftk_status
indexes_sift(struct mend *mend)
{
    char why[FTK_ERROR_TEXT_MAX + KILN_NAME_MAX];
    struct dict *dict = NULL;
    uint8_t key[5];
    ftk_status rc;

    while ((rc = dict_load_or_blame(mend->txn, mend->coll, key, &dict)) == FTK_CORRUPT) {
        snprintf(why, sizeof(why), "%s", ftk_error_last()->text);
        rc = key[0] > DICT_KIND_FIELD ? row_drop(mend, key, why) : twin_rename(mend, key);
        FTK_TRY(rc == FTK_NOTFOUND ? FTK_FAIL(FTK_CORRUPT, "%.250s", why) : rc);
    }
    for (uint32_t i = 0; rc == FTK_OK && i < dict->index_count; i++) {
        const struct dict_index *index = dict->indexes[i];
        if (index == NULL || !has_made_up_field(mend, index))
            continue;
        snprintf(why, sizeof(why), "index '%s' has a field whose type is lost", index->name);
        dict_key_put(key, DICT_KIND_INDEX, index->number);
        rc = row_drop(mend, key, why);
    }
out:
    dict_release(dict);
    return rc;
}

ftk_status
dict_mend(kiln_txn *txn, const struct extension_mend_calls *calls)
{
    struct mend mend = {txn, calls, .field_next = 1, .container_next = 1, .index_next = 1};
    ftk_status rc;

    record_init(&mend.record);
    FTK_TRY(extension_colls_each(txn, dict_make, &mend));
    if (mend.coll == 0)
        goto out;
    FTK_TRY(rows_look(&mend));
    FTK_TRY(extension_colls_each(txn, coll_mend, &mend));
    FTK_TRY(header_write(&mend));
    rc = indexes_sift(&mend);
out:
    record_release(&mend.record);
    ftk_free(mend.types);
    return rc;
}
