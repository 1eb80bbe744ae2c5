/* SPDX-License-Identifier: Apache-2.0 */
/* gigatest/giga_text.h -- the fields that --text adds to an object.  Frozen, like the model. */
#ifndef GIGATEST_GIGA_TEXT_H
#define GIGATEST_GIGA_TEXT_H

#include <string.h>

#include "gigatest/giga_model.h"
#include "gigatest/giga_names.h"
#include "kiln.h"

enum { GIGA_EMAIL, GIGA_ADDRESS, GIGA_JOB, GIGA_NOTES, GIGA_TEXTS };
enum { GIGA_TEXT_FIELD_BYTES = 512 }; /* the longest, four sentences of notes, has under 400 */

extern const char *const giga_text_names[GIGA_TEXTS]; /* of the fields */

struct giga_texts {
    size_t sizes[GIGA_TEXTS];
    char bytes[GIGA_TEXTS][GIGA_TEXT_FIELD_BYTES];
};

/* They depend on the id and the state, so an update changes them. */
void giga_texts_make(const struct giga_names *names, uint64_t id, const struct giga_state *state,
                     struct giga_texts *texts_out);

static inline bool
giga_text_equals(const struct giga_texts *texts, uint32_t which, const kiln_item *item)
{
    return item->type == KILN_TEXT && item->data.size == texts->sizes[which] &&
           memcmp(item->data.data, texts->bytes[which], item->data.size) == 0;
}

#endif
