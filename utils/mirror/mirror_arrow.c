/* SPDX-License-Identifier: Apache-2.0 */
/* utils/mirror/mirror_arrow.c -- the Arrow types that a load remembers and an export prefers. */
#include "utils/formats/kiln_columnar.h"
#include "utils/mirror/mirror_internal.h"

ftk_status
mirror__arrow_fetch(struct mirror *mirror, kiln_txn *txn)
{
    if (!utils_is_columnar(mirror->call))
        return FTK_OK;
    return mirror__collection_copy(mirror, txn, ARROW_TYPES_COLLECTION, UINT64_MAX);
}
