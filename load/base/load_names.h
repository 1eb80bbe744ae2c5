/* SPDX-License-Identifier: Apache-2.0 */
/* load/base/load_names.h -- sets of the names of columns, and the lists of --fields and --type. */
#ifndef LOAD_NAMES_H
#define LOAD_NAMES_H

#include "ftk/buffer.h"
#include "ftk/json_scan.h"
#include "kiln.h"

/* The names are numbered from 0, in the order of their addition.  Begin with all zeros. */
struct load_names {
    bool folds; /* names that differ only in the case of ASCII letters are equal, as in SQL */
    struct ftk_buffer text, offsets, slots;
};

bool load_names_find(const struct load_names *names, const char *name, uint32_t *index_out);
/* Find a name, or add it.  errors: FTK_NOMEM. */
ftk_status load_names_add(struct load_names *names, const char *name, uint32_t *index_out);
uint32_t load_names_count(const struct load_names *names);
const char *load_names_at(const struct load_names *names, uint32_t index);
void load_names_release(struct load_names *names);

/* Call `each` for the entries of a list NAME:TYPE,..., which may be NULL. */
ftk_status input__types_each(const char *list,
                             ftk_status (*each)(void *context, struct ftk_text name,
                                                struct ftk_text type_name),
                             void *context);

/* Take the next entry of a list such as a,"b,c",d:int.  *type_out is 0 if it has none.  false: the
 * list has ended. */
bool load_fields_next(const char **list_inout, char name_out[KILN_NAME_MAX + 1],
                      kiln_type *type_out);
/* Does that list have the name, in any case? */
bool load_fields_have(const char *list, const char *name, kiln_type *type_out);

enum { INPUT_QUOTED_MAX = 4 * (KILN_NAME_MAX + 16) }; /* a name and a type */
/* `word` and `suffix` as one word of the shell, for an option in a message.  Returns `quoted`. */
const char *input__quote(char quoted[INPUT_QUOTED_MAX], const char *word, const char *suffix);

#endif
