/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/json/json_literal.h -- the integer that a converted double was given as. */
#ifndef ENGINE_RECORDS_JSON_LITERAL_H
#define ENGINE_RECORDS_JSON_LITERAL_H

#include "ftk/text.h"
#include "kiln.h"

/* Change a double to an int, if its literal is one of the same value.  Returns whether it did. */
bool json_literal_integer(struct ftk_text literal, kiln_item *item_inout);

#endif
