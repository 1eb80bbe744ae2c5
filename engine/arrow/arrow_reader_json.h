/* SPDX-License-Identifier: Apache-2.0 */
/* engine/arrow/arrow_reader_json.h -- lets the loader store lists and structs as JSON text. */
#ifndef ENGINE_ARROW_READER_JSON_H
#define ENGINE_ARROW_READER_JSON_H

#include "ftk/text.h"
#include "kiln_arrow.h"

/* Before kiln_arrow_bind: the lists and structs of this name, in any case, become texts.  Their
 * members lose their fields, so call kiln_arrow_fields afterwards. */
kiln_status arrow_reader_json(kiln_arrow_reader *reader, struct ftk_text name);

#endif
