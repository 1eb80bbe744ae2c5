/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/expiry_rows.c -- see expiry_rows.h. */
#include "engine/records/store/expiry_rows.h"

#include <string.h>

#include "ftk/bytes.h"

ftk_status
expiry_open(kiln_txn *txn, uint32_t flags, kiln_coll *coll_out)
{
    return coll_open_internal(txn, EXPIRY_COLLECTION, sizeof(EXPIRY_COLLECTION) - 1, flags,
                              coll_out);
}

ftk_status
expiry_row_get(kiln_txn *txn, uint32_t number, void *row_out, size_t size)
{
    struct extension_peek peek;
    uint8_t key[4];
    kiln_coll coll;
    bool is_good = false;
    ftk_status rc;

    ftk_put_be32(key, number);
    FTK_TRY(expiry_open(txn, 0, &coll));
    rc = extension_peek(txn, coll, (kiln_slice){key, sizeof(key)}, &peek);
    if (rc == FTK_OK) {
        is_good = peek.value.size == size && *(const uint8_t *)peek.value.data == EXPIRY_ROW_FORM;
        if (is_good)
            memcpy(row_out, peek.value.data, size);
        extension_peek_end(txn, &peek);
    }
    if (!is_good && (rc == FTK_OK || rc == FTK_TOOBIG))
        rc = FTK_FAIL(FTK_CORRUPT, "expiry: row %u is malformed", number);
out:
    return rc;
}

ftk_status
expiry_row_put(kiln_txn *txn, uint32_t number, const void *row, size_t size)
{
    uint8_t key[4];
    kiln_coll coll;
    ftk_status rc = expiry_open(txn, KILN_COLL_CREATE, &coll);

    ftk_put_be32(key, number);
    if (rc != FTK_OK)
        return rc;
    return extension_put(txn, coll, (kiln_slice){key, sizeof(key)}, (kiln_slice){row, size}, 0);
}

ftk_status
expiry_setting_get(kiln_txn *txn, kiln_container container, struct expiry_setting *setting_out)
{
    struct expiry_setting_row row = {0};
    ftk_status rc = container != 0 ? expiry_row_get(txn, container, &row, sizeof(row))
                                   : FTK_ANSWER(FTK_NOTFOUND, "there is no container 0");

    *setting_out = (struct expiry_setting){container, ftk_get_le32(row.field),
                                           ftk_get_le64(row.after_seconds), row.flags != 0};
    if (rc == FTK_OK && (row.flags > EXPIRY_DELEGATED || setting_out->field == 0 ||
                         setting_out->after_seconds > KILN_EXPIRY_SECONDS_MAX))
        rc = FTK_FAIL(FTK_CORRUPT, "expiry: row %u is malformed", container);
    return rc;
}

ftk_status
expiry_setting_next(kiln_txn *txn, struct expiry_setting *setting_inout)
{
    kiln_cursor *cursor = NULL;
    uint8_t after[5] = {0};
    kiln_slice key, value;
    kiln_coll coll;
    ftk_status rc;

    ftk_put_be32(after, setting_inout->container);
    FTK_TRY(expiry_open(txn, 0, &coll));
    FTK_TRY(kiln_cursor_open(txn, coll, 0, &cursor));
    FTK_TRY(kiln_cursor_seek(cursor, after, sizeof(after)));
    FTK_TRY(kiln_cursor_item(cursor, &key, &value));
    if (key.size != 4 || ftk_get_be32(key.data) <= setting_inout->container)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "expiry: a key is malformed or out of order"));
    rc = expiry_setting_get(txn, ftk_get_be32(key.data), setting_inout);
out:
    kiln_cursor_close(cursor);
    return rc;
}

ftk_status
expiry_setting_put(kiln_txn *txn, const struct expiry_setting *setting)
{
    struct expiry_setting_row row = {.form = EXPIRY_ROW_FORM,
                                     .flags = setting->delegated ? EXPIRY_DELEGATED : 0};

    FTK_ASSERT(setting->container != 0 && setting->field != 0);
    ftk_put_le32(row.field, setting->field);
    ftk_put_le64(row.after_seconds, setting->after_seconds);
    return expiry_row_put(txn, setting->container, &row, sizeof(row));
}

ftk_status
expiry_setting_count(kiln_txn *txn, uint64_t *count_out)
{
    static const uint8_t first[4] = {0, 0, 0, 1};
    kiln_coll coll;
    ftk_status rc = expiry_open(txn, 0, &coll);

    *count_out = 0;
    if (rc == FTK_OK)
        rc = kiln_range_count(txn, coll, &(kiln_slice){first, sizeof(first)}, NULL, count_out);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
expiry_remove(kiln_txn *txn, kiln_container container)
{
    uint8_t key[4];
    kiln_coll coll;
    ftk_status rc = expiry_open(txn, 0, &coll);

    ftk_put_be32(key, container);
    if (rc == FTK_OK)
        rc = extension_delete(txn, coll, (kiln_slice){key, sizeof(key)});
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* ---- the index ---- */

static bool
index_fits(const struct dict_index *index, const struct expiry_setting *setting)
{
    return index->container == setting->container && index->test_count == 0 &&
           index->parts[0].field == setting->field && index->parts[0].path_count == 0 &&
           index->parts[0].transform == NULL;
}

const struct dict_index *
expiry_index_find(const struct dict *dict, const struct expiry_setting *setting,
                  enum index_need need, kiln_index except)
{
    uint32_t positions[INDEX_PLAN_USES_MAX];
    const uint32_t count = dict_indexes_over(dict, setting->container, positions);

    for (uint32_t i = 0; i < count && i < INDEX_PLAN_USES_MAX; i++) {
        const struct dict_index *index = dict->indexes[positions[i]];

        if (index->number != except && index_fits(index, setting) &&
            (need != INDEX_SOUND || index->state != DICT_INDEX_FAILED) &&
            (need != INDEX_READY || dict_index_is_usable(index)))
            return index;
    }
    return NULL;
}

const struct dict_index *
expiry_index(const struct dict *dict, const struct expiry_setting *setting)
{
    return expiry_index_find(dict, setting, INDEX_READY, 0);
}

ftk_status
expiry_index_release(struct records_txn *state, kiln_index index)
{
    const struct dict_index *found = dict_index_of(state->dict, index);
    struct expiry_setting setting;
    ftk_status rc;

    if (found == NULL)
        return FTK_OK;
    rc = expiry_setting_get(state->txn, found->container, &setting);
    if (rc == FTK_OK && index_fits(found, &setting) &&
        expiry_index_find(state->dict, &setting, INDEX_SOUND, index) == NULL)
        return FTK_FAIL(FTK_STATE, "the expiry of '%s' needs index '%s': turn expiry off first",
                        dict_container_of(state->dict, found->container)->name, found->name);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}
