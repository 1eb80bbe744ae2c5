/* SPDX-License-Identifier: Apache-2.0 */
/* utils/mirror/mirror_arrow.c -- the Arrow types that a load remembers and an export prefers. */
#include "utils/formats/kiln_columnar.h"
#include "utils/mirror/mirror_internal.h"

static ftk_status
types_copy(void *context, kiln_slice name, kiln_slice types)
{
    kiln_txn *txn = context;
    kiln_coll coll;
    const kiln_status rc = kiln_coll_open(txn, ARROW_TYPES_COLLECTION, KILN_COLL_CREATE, &coll);

    return rc == KILN_OK ? kiln_put(txn, coll, name.data, name.size, types.data, types.size, 0)
                         : rc;
}

ftk_status
mirror__arrow_fetch(struct mirror *mirror, kiln_txn *txn)
{
    const struct utils_keys keys = {.limit = UINT64_MAX, .visit = types_copy, .context = txn};
    ftk_status rc = FTK_OK;

    if (utils_is_columnar(mirror->call))
        rc = mirror__keys_visit(mirror, ARROW_TYPES_COLLECTION, &keys);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}
