/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_names.h -- the dictionary as commands need it: all its numbers, parts as text. */
#ifndef UTILS_KILN_NAMES_H
#define UTILS_KILN_NAMES_H

#include "ftk/buffer.h"
#include "kiln.h"

/* Each is an array of uint64_t, ascending.  All zero is empty. */
struct utils_numbers {
    struct ftk_buffer containers, fields, indexes;
};
/* Release it also after an error. */
ftk_status utils_numbers_take(kiln_txn *txn, struct utils_numbers *numbers);
void utils_numbers_release(struct utils_numbers *numbers);

const char *utils_index_state_name(kiln_index_state state); /* static, such as "building" */

/*
 * The container's field that is named at *at_inout, which moves past the name.  The name ends
 * before one of `ends` (a list that ends in NULL), or where `last` is all that is left.
 * A backslash escapes a character.
 */
ftk_status utils_field_read(kiln_txn *txn, kiln_container container, const char **at_inout,
                            const char *const *ends, const char *last, kiln_field *field_out);

/*
 * A part of an index as text: the groups of its path and its field with dots between, then ":desc"
 * and ":required" where they hold, and a colon and the name of its transform.  A dot, a colon or a
 * backslash of a name has a backslash before it.  part_out->path points to `path`.
 * errors: FTK_INVALID, FTK_NOTFOUND, FTK_NOMEM.
 */
ftk_status utils_part_write(struct ftk_buffer *out, kiln_txn *txn, const kiln_index_part *part);
ftk_status utils_part_read(kiln_txn *txn, kiln_container container, const char *text,
                           kiln_field path[KILN_RECORD_DEPTH_MAX], kiln_index_part *part_out);

#endif
