/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_compress.c -- kiln_compression.h, for collections. */
#include "engine/api/api_internal.h"

kiln_status
kiln_coll_compress(kiln_txn *txn, kiln_coll coll, uint32_t mode)
{
    struct tree *tree;
    ftk_status rc = api_write_begin(txn, coll, &tree);

    return api_write_answer(txn, rc != FTK_OK ? rc : extension_compress(txn, coll, mode));
}

kiln_status
kiln_coll_compression(kiln_txn *txn, kiln_coll coll, uint32_t measure,
                      kiln_compression_info *info_inout)
{
    return txn_answer(txn, extension_compression(txn, &coll, coll != 0, measure, info_inout));
}
