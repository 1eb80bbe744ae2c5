/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/codec/record_fills.h -- values that records have without storing them.
 *
 * A *fill* gives a value of a new field to all records that a container has at that moment.  The
 * dictionary stores it once, with the container's highest id.  A reader appends it to the body:
 *
 *      fills      a = 1 up to id 5      b = 2 up to id 8
 *
 *      id 3       stored: x             read: x a b
 *      id 4       stored: (1) x         read: x b      written after the first fill, without a
 *      id 7       stored: x a           read: x a b
 *      id 9       stored: x             read: x
 *
 * 1. Fills are only ever added, and their ids do not decrease.  So a record lacks a suffix of them.
 * 2. A record whose id a fill covers is written with the number of fills, as id 4 is.
 * 3. A record with a version or a directory lacks no fill, and needs no such number.  A container
 *    that may have one gets no further fill.
 *
 * The functions take the stored row (records_format.h, 2), which is empty if there is no fill.
 */
#ifndef ENGINE_RECORD_FILLS_H
#define ENGINE_RECORD_FILLS_H

#include "engine/records/codec/record.h"

/* Are the form, the ids and the offsets right?  The items are left to record_decode. */
bool record_fills_are_valid(kiln_slice row);
uint8_t record_fills_count(kiln_slice row);
/* The highest id that a fill covers; 0: there is no fill. */
uint64_t record_fills_last_id(kiln_slice row);
/* The items that the record with this id lacks, if it includes the first `included` fills. */
kiln_slice record_fills_lacked(kiln_slice row, uint64_t id, uint8_t included);
bool record_fills_have_field(kiln_slice row, kiln_field field);
/* Write the row with one more fill.  Returns its size; 0: that would exceed a limit. */
size_t record_fills_add(kiln_slice row, uint64_t last_id, kiln_slice item,
                        uint8_t row_out[DICT_FILLS_ROW_BYTES_MAX]);

/* Set record->body, but not the items, to a stored body and what it lacks.  `body` may lie in the
 * record.  *filled_out is the result.  errors: FTK_NOMEM, FTK_TOOBIG. */
ftk_status record_fills_append(struct kiln_record *record, kiln_slice body, kiln_slice lacked,
                               kiln_slice *filled_out);

#endif
