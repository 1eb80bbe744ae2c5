/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_compress.c -- kiln_compression.h, for collections. */
#include "engine/api/api_internal.h"

kiln_status
kiln_coll_compress(kiln_txn *txn, kiln_coll coll, uint32_t mode)
{
    (void)coll, (void)mode;
    return txn_answer(txn, FTK_FAIL(FTK_UNSUPPORTED, "compression is not implemented yet"));
}

kiln_status
kiln_container_compress(kiln_txn *txn, kiln_container container, uint32_t mode)
{
    return kiln_coll_compress(txn, container, mode);
}

kiln_status
kiln_coll_compression(kiln_txn *txn, kiln_coll coll, uint32_t measure,
                      kiln_compression_info *info_inout)
{
    (void)txn, (void)coll, (void)measure;
    *info_inout = (kiln_compression_info){.size = info_inout->size};
    return KILN_OK;
}

kiln_status
kiln_container_compression(kiln_txn *txn, kiln_container container, uint32_t measure,
                           kiln_compression_info *info_inout)
{
    return kiln_coll_compression(txn, container, measure, info_inout);
}
