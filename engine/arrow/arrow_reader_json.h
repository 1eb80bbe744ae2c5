/* SPDX-License-Identifier: Apache-2.0 */
/* engine/arrow/arrow_reader_json.h -- for the loader: JSON text, and prepared rows. */
#ifndef ENGINE_ARROW_READER_JSON_H
#define ENGINE_ARROW_READER_JSON_H

#include "ftk/text.h"
#include "internal/kiln_arrow.h"

/* Before kiln_arrow_bind: the lists and structs of this name, in any case, become texts.  Their
 * members lose their fields, so call kiln_arrow_fields afterwards. */
kiln_status arrow_reader_json(kiln_arrow_reader *reader, struct ftk_text name);

/* Whether to prepare later rows as blocks (records_block.h).  kiln_arrow_next returns such rows
 * without records or ids, and arrow_reader_block then has them. */
void arrow_reader_prepare(kiln_arrow_reader *reader, bool prepares);
struct records_block *arrow_reader_block(kiln_arrow_reader *reader);

#endif
