/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/json_shape.h -- the parts of a JSON document that a record keeps in marks (kiln_json.h).
 *
 * kiln_record_from_json and the loader share these rules.
 */
#ifndef FTK_JSON_SHAPE_H
#define FTK_JSON_SHAPE_H

#include "ftk/json_scan.h"

enum { FTK_JSON_NAME_MAX = 255 };

/* Has the array whose bracket is at json.at two or more elements, and neither a null nor an array
 * among them?  The answer for malformed text is arbitrary. */
bool ftk_json_array_is_plain(struct ftk_json_scan json);
/* Has the value at json.at anything but brackets and nulls? */
bool ftk_json_has_value(struct ftk_json_scan json);
/* Is the number beyond the range of a double?  A document keeps it as an infinity and a literal. */
bool ftk_json_number_overflows(struct ftk_text number);
/* Is the number an integer beyond 2^53 - 1, a negative zero, or one that overflows?  kiln writes
 * such values in another way, unless it has their literals. */
bool ftk_json_number_needs_literal(struct ftk_text number);
/* A name that the dictionary accepts, for one that is empty, too long or has control characters.
 * It is in `fitted`, and depends on all of `name`.  Any other name is returned as it is. */
struct ftk_text ftk_json_key_fit(struct ftk_text name, char fitted[FTK_JSON_NAME_MAX + 1]);

#endif
