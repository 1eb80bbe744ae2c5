/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_query_rows.h -- the rows of QUERY: JSON, or packed for a result in Arrow.
 *
 * A client asks for packed rows with a prefix of the query, which is white space in JSON.
 * Bytes: docs/internals/wire.md, "Packed rows".
 */
#ifndef BATCH_QUERY_ROWS_H
#define BATCH_QUERY_ROWS_H

#include "ftk/buffer.h"
#include "kiln_client.h"

#define BATCH_QUERY_PACKED "\r\t\r \r\t\t\r"

struct arrow_out;

/* Remove that prefix.  Returns whether the query had it. */
bool batch_query_packs(struct ftk_span *query_inout);

/* Append the value of one of `width` selected columns to a row. */
ftk_status batch_query_value_write(struct ftk_buffer *row, const kiln_datum *value, size_t index,
                                   size_t width, bool packs);

/* Fill an empty row.  It stays empty for a large record, which may fit a reply only as JSON. */
ftk_status batch_query_record_pack(kiln_txn *txn, const kiln_record *record, uint64_t id,
                                   struct ftk_buffer *items, struct ftk_buffer *row);

/* Add rows of either form to a result.  A null stands for a row that it already has.
 * errors: FTK_CORRUPT, and those of arrow_out.h. */
ftk_status batch_query_rows_take(const kiln_reply *rows, struct arrow_out *result);

#endif
