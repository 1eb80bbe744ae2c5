/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/schema/dict_numbers.c -- see dict_numbers.h. */
#include "engine/records/schema/dict_numbers.h"

#include "engine/records/codec/expiry_format.h"
#include "engine/records/schema/records_schema.h"
#include "engine/records/store/records_state.h"
#include "ftk/bytes.h"

kiln_status
dict_number_next_set(kiln_txn *txn, enum dict_numbered kind, uint32_t number)
{
    static const int kinds[] = {DICT_KIND_FIELD, DICT_KIND_CONTAINER, DICT_KIND_INDEX};
    struct records_txn *state;
    ftk_status rc = records_enter_write(txn, &state);

    if (rc == FTK_OK)
        *records_numbers(state, kinds[kind]) = number;
    return extension_change_answer(txn, rc);
}

struct marking {
    struct records_txn *state;
    kiln_field field;
    bool is_inferred;
};

static ftk_status
inferred_store(kiln_txn *txn, void *context)
{
    const struct marking *marking = context;
    ftk_status rc;

    FTK_ASSERT(marking->state->txn == txn);
    FTK_TRY(records_dict_change(marking->state));
    rc = dict_field_inferred_set(marking->state, marking->field, marking->is_inferred);
    rc = records_dict_changed(marking->state, rc);
out:
    return rc;
}

kiln_status
dict_field_inferred_mark(kiln_txn *txn, kiln_field field, bool is_inferred)
{
    struct marking marking = {.field = field, .is_inferred = is_inferred};
    bool was_inferred;
    ftk_status rc;

    FTK_TRY(records_enter_write(txn, &marking.state));
    FTK_TRY(dict_field_inferred_get(marking.state, field, &was_inferred));
    if (was_inferred != is_inferred)
        rc = records_define(marking.state, inferred_store, &marking);
out:
    return extension_change_answer(txn, rc);
}

/* A copied row is the number of its collection (1 byte), its key and its value.  Each of those two
 * is a varint with its size, and its bytes. */
enum { OF_DICTIONARY, OF_TASKS, OF_EXPIRY, COLLECTIONS };
static const char *const collections[] = {DICT_COLLECTION, TASK_COLLECTION, EXPIRY_COLLECTION};

/* A writer needs the task of an index that is not ready, and no other. */
static bool
is_wanted(int collection, kiln_slice key, enum dict_rows rows)
{
    const uint8_t *kind = key.data;

    if (collection == OF_EXPIRY)
        return rows == DICT_ROWS_ALL;
    if (collection == OF_TASKS)
        return rows != DICT_ROWS_FIELDS && *kind == TASK_KIND_BUILD;
    if (*kind == DICT_KIND_FILLS) /* they belong to the records, which are not copied */
        return false;
    if (*kind == DICT_KIND_TRAITS && key.size == 5 && (ftk_get_be32(kind + 1) & DICT_INFERRED_BIT))
        return true;
    return rows != DICT_ROWS_FIELDS || (*kind != DICT_KIND_INDEX && *kind != DICT_KIND_TRAITS);
}

static ftk_status
collection_write(kiln_txn *txn, int collection, enum dict_rows rows, struct ftk_buffer *bytes)
{
    const char *name = collections[collection];
    kiln_cursor *cursor = NULL;
    kiln_slice key, row;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(coll_open_internal(txn, name, strlen(name), 0, &coll));
    FTK_TRY(kiln_cursor_open(txn, coll, 0, &cursor));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, &row));
        if (!is_wanted(collection, key, rows))
            continue;
        ftk_buffer_u8(bytes, (uint8_t)collection);
        ftk_buffer_varint(bytes, key.size);
        ftk_buffer_add(bytes, key.data, key.size);
        ftk_buffer_varint(bytes, row.size);
        ftk_buffer_add(bytes, row.data, row.size);
    }
out:
    kiln_cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

kiln_status
dict_rows_write(kiln_txn *txn, enum dict_rows rows, struct ftk_buffer *bytes)
{
    ftk_status rc = FTK_OK;

    for (int collection = 0; collection < COLLECTIONS && rc == FTK_OK; collection++)
        rc = collection_write(txn, collection, rows, bytes);
    return rc != FTK_OK ? rc : ftk_buffer_status(bytes);
}

/* A container with versions must have the highest version of a deleted record, here 0. */
static ftk_status
versions_begin(kiln_txn *txn, kiln_container container)
{
    static const uint8_t zeros[16];
    kiln_coll coll;
    ftk_status rc = dict_coll_open(txn, 'p', container, KILN_COLL_CREATE, &coll);

    if (rc == FTK_OK)
        rc = extension_put(txn, coll, (kiln_slice){zeros, sizeof(zeros)},
                           (kiln_slice){zeros, sizeof(uint64_t)}, KILN_PUT_REPLACE);
    return rc;
}

static bool
keeps_versions(struct ftk_span settings)
{
    const struct dict_settings_row *row = (const void *)settings.bytes;

    return settings.size >= sizeof(*row) && (row->flags & DICT_SETTINGS_VERSIONS) != 0;
}

/* The row of a container or an index gets its empty collection. */
static ftk_status
row_store(kiln_txn *txn, int collection, struct ftk_span key, struct ftk_span row)
{
    const char *name = collections[collection];
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(coll_open_internal(txn, name, strlen(name), KILN_COLL_CREATE, &coll));
    FTK_TRY(extension_put(txn, coll, (kiln_slice){key.bytes, key.size},
                          (kiln_slice){row.bytes, row.size}, KILN_PUT_REPLACE));
    if (collection != OF_DICTIONARY || key.size != 5)
        goto out;
    if (key.bytes[0] == DICT_KIND_CONTAINER || key.bytes[0] == DICT_KIND_INDEX)
        rc = dict_coll_open(txn, key.bytes[0] == DICT_KIND_INDEX ? 'i' : 'c',
                            ftk_get_be32(key.bytes + 1), KILN_COLL_CREATE, &coll);
    else if (key.bytes[0] == DICT_KIND_SETTINGS && keeps_versions(row))
        rc = versions_begin(txn, ftk_get_be32(key.bytes + 1));
out:
    return rc;
}

kiln_status
dict_rows_store(kiln_txn *txn, struct ftk_span bytes)
{
    struct ftk_reader reader = {.left = bytes};
    ftk_status rc = FTK_OK;

    while (reader.left.size > 0 && rc == FTK_OK) {
        const int collection = ftk_reader_u8(&reader);
        const struct ftk_span key = ftk_reader_span(&reader, ftk_reader_varint(&reader));
        const struct ftk_span row = ftk_reader_span(&reader, ftk_reader_varint(&reader));

        if (reader.failed || collection >= COLLECTIONS)
            return FTK_FAIL(FTK_INVALID, "the copy of the dictionary is malformed");
        rc = row_store(txn, collection, key, row);
    }
    return rc;
}

kiln_status
dict_rows_copy(kiln_txn *from, kiln_txn *to)
{
    struct ftk_buffer bytes = {0};
    ftk_status rc = dict_rows_write(from, DICT_ROWS_INDEXES, &bytes);

    if (rc == FTK_OK)
        rc = dict_rows_store(to, ftk_buffer_span(&bytes));
    ftk_buffer_release(&bytes);
    return rc;
}

struct ftk_span
dict_record_body(const kiln_record *record)
{
    FTK_ASSERT(record->depth == 0 && record->stored.directory_bytes == 0);
    return (struct ftk_span){record->body, record->body_bytes};
}

kiln_status
dict_record_read(kiln_txn *txn, struct ftk_span body, kiln_record *record)
{
    struct records_txn *state;
    ftk_status rc = records_enter(txn, &state);

    if (rc == FTK_OK)
        rc = record_decode(record, &state->dict->types, body.bytes, body.size);
    return extension_answer(txn, rc);
}
