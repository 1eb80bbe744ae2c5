/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/expiry/expiry_rows.c -- reads and writes the rows of expiry_format.h. */
#include <string.h>

#include "engine/records/expiry/expiry_internal.h"
#include "ftk/bytes.h"

ftk_status
expiry__open(kiln_txn *txn, uint32_t flags, kiln_coll *coll_out)
{
    return coll_open_internal(txn, EXPIRY_COLLECTION, sizeof(EXPIRY_COLLECTION) - 1, flags,
                              coll_out);
}

ftk_status
expiry__row_get(kiln_txn *txn, uint32_t number, void *row_out, size_t size)
{
    struct extension_peek peek;
    uint8_t key[4];
    kiln_coll coll;
    bool is_good = false;
    ftk_status rc;

    ftk_put_be32(key, number);
    FTK_TRY(expiry__open(txn, 0, &coll));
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
expiry__row_put(kiln_txn *txn, uint32_t number, const void *row, size_t size)
{
    uint8_t key[4];
    kiln_coll coll;
    ftk_status rc = expiry__open(txn, KILN_COLL_CREATE, &coll);

    ftk_put_be32(key, number);
    if (rc != FTK_OK)
        return rc;
    return extension_put(txn, coll, (kiln_slice){key, sizeof(key)}, (kiln_slice){row, size}, 0);
}

ftk_status
expiry__setting_get(kiln_txn *txn, kiln_container container, struct expiry_setting *setting_out)
{
    struct expiry_setting_row row = {0};
    ftk_status rc = container != 0 ? expiry__row_get(txn, container, &row, sizeof(row))
                                   : FTK_ANSWER(FTK_NOTFOUND, "there is no container 0");

    *setting_out = (struct expiry_setting){container, ftk_get_le32(row.field),
                                           ftk_get_le64(row.after_seconds), row.flags != 0};
    if (rc == FTK_OK && (row.flags > EXPIRY_DELEGATED || setting_out->field == 0 ||
                         setting_out->after_seconds > KILN_EXPIRY_SECONDS_MAX))
        rc = FTK_FAIL(FTK_CORRUPT, "expiry: row %u is malformed", container);
    return rc;
}

ftk_status
expiry__setting_next(kiln_txn *txn, struct expiry_setting *setting_inout)
{
    kiln_cursor *cursor = NULL;
    uint8_t after[5] = {0};
    kiln_slice key, value;
    kiln_coll coll;
    ftk_status rc;

    ftk_put_be32(after, setting_inout->container);
    FTK_TRY(expiry__open(txn, 0, &coll));
    FTK_TRY(kiln_cursor_open(txn, coll, 0, &cursor));
    FTK_TRY(kiln_cursor_seek(cursor, after, sizeof(after)));
    FTK_TRY(kiln_cursor_item(cursor, &key, &value));
    if (key.size != 4 || ftk_get_be32(key.data) <= setting_inout->container)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "expiry: a key is malformed or out of order"));
    rc = expiry__setting_get(txn, ftk_get_be32(key.data), setting_inout);
out:
    kiln_cursor_close(cursor);
    return rc;
}

ftk_status
expiry__setting_put(kiln_txn *txn, const struct expiry_setting *setting)
{
    struct expiry_setting_row row = {.form = EXPIRY_ROW_FORM,
                                     .flags = setting->delegated ? EXPIRY_DELEGATED : 0};

    FTK_ASSERT(setting->container != 0 && setting->field != 0);
    ftk_put_le32(row.field, setting->field);
    ftk_put_le64(row.after_seconds, setting->after_seconds);
    return expiry__row_put(txn, setting->container, &row, sizeof(row));
}

ftk_status
expiry__setting_count(kiln_txn *txn, uint64_t *count_out)
{
    static const uint8_t first[4] = {0, 0, 0, 1};
    kiln_coll coll;
    ftk_status rc = expiry__open(txn, 0, &coll);

    *count_out = 0;
    if (rc == FTK_OK)
        rc = kiln_range_count(txn, coll, &(kiln_slice){first, sizeof(first)}, NULL, count_out);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
expiry__setting_remove(kiln_txn *txn, kiln_container container, bool keeps_clock)
{
    uint8_t key[4];
    uint64_t count;
    kiln_coll coll;
    ftk_status rc;

    ftk_put_be32(key, container);
    FTK_TRY(expiry__open(txn, 0, &coll));
    FTK_TRY(extension_delete(txn, coll, (kiln_slice){key, sizeof(key)}));
    FTK_TRY(expiry__setting_count(txn, &count));
    if (count == 0 && !keeps_clock)
        rc = extension_coll_drop(txn, coll);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
expiry_remove(kiln_txn *txn, kiln_container container)
{
    return expiry__setting_remove(txn, container, false);
}
