/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_values.c -- kiln_collections.h: the values of many keys, without a callback. */
#include <string.h>

#include "engine/api/api_internal.h"

/* What does not fit is counted all the same. */
static int
value_copy(void *context, size_t index, kiln_slice value)
{
    kiln_values *values = context;
    size_t at = values->bytes_needed;

    values->bytes_needed += value.size;
    values->offsets[2 * index] = value.data != NULL ? at : KILN_ABSENT;
    values->offsets[2 * index + 1] = value.data != NULL ? values->bytes_needed : KILN_ABSENT;
    if (value.data != NULL && value.size > 0 && values->bytes_needed <= values->bytes_capacity)
        memcpy((uint8_t *)values->bytes + at, value.data, value.size);
    return 0;
}

static ftk_status
values_check(kiln_values *values, size_t count)
{
    kiln_values known = KILN_VALUES_INIT;
    ftk_status rc;

    if (values->size < sizeof(known))
        return FTK_FAIL(FTK_INVALID, "kiln_values: size is not set; call kiln_values_init");
    values->bytes_needed = 0;
    FTK_TRY(struct_options_read(values, "kiln_values", &known, sizeof(known)));
    if (known.offsets == NULL && count > 0)
        rc = FTK_FAIL(FTK_INVALID, "kiln_values: the offsets array is NULL");
    else if (known.bytes == NULL && known.bytes_capacity > 0)
        rc = FTK_FAIL(FTK_INVALID, "kiln_values: the buffer is NULL");
out:
    return rc;
}

kiln_status
kiln_get_many_into(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys, size_t count,
                   kiln_values *values_inout)
{
    ftk_status rc;

    FTK_TRY(values_check(values_inout, count));
    FTK_TRY(kiln_get_many(txn, coll, keys, count, value_copy, values_inout));
    if (values_inout->bytes_needed > values_inout->bytes_capacity)
        rc = FTK_FAIL(FTK_TRUNCATED, "the values need %zu bytes, but the buffer has %zu",
                      values_inout->bytes_needed, values_inout->bytes_capacity);
out:
    return txn_answer(txn, rc);
}
