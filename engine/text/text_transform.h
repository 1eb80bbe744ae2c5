/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/text/text_transform.h -- the transforms of this process, by name and number.
 *
 * A transform is never changed or freed.  Its *digest* identifies the keys that it makes: it is a
 * hash of its version and of the keys of some probe texts.  An index stores the digest that it was
 * built with.
 */
#ifndef ENGINE_TEXT_TRANSFORM_H
#define ENGINE_TEXT_TRANSFORM_H

#include "engine/text/text_fold.h"
#include "engine/text/text_plugin.h"
#include "kiln.h"

struct text_transform {
    uint32_t number; /* as in kiln_transforms.h */
    char name[KILN_TRANSFORM_NAME_MAX + 1];
    char version[TEXT_VERSION_BYTES];
    uint64_t digest;      /* never 0 */
    const void *collator; /* of the plug-in; NULL for a built-in transform */
    const char *problem;  /* why it is unavailable; NULL: it is available */
    /* Of words and trigrams: take the next key off what text_key_append gave. */
    bool (*key_next)(struct ftk_span *text_inout, struct ftk_span *key_out);
};

/* An available transform; NULL for 0.  errors: FTK_INVALID, FTK_UNSUPPORTED. */
ftk_status text_transform_of(uint32_t number, const struct text_transform **transform_out);
/* The same, but words and trigrams are FTK_INVALID. */
ftk_status text_collation_of(uint32_t number, const struct text_transform **transform_out);
/* The transform that a dictionary names.  It may be unavailable, also because this version does not
 * know the name.  errors: FTK_CORRUPT (the name is malformed), FTK_TOOBIG, FTK_NOMEM. */
ftk_status text_transform_stored(struct ftk_span name, const struct text_transform **transform_out);

/* These accept NULL, which is "binary". */
static inline uint32_t
text_number(const struct text_transform *transform)
{
    return transform != NULL ? transform->number : 0;
}

static inline bool
text_has_many_keys(const struct text_transform *transform)
{
    return text_number(transform) == KILN_WORDS || text_number(transform) == KILN_TRIGRAMS;
}

/* Its keys are not text, and the key of a prefix is no prefix of the key. */
static inline bool
text_has_sort_keys(const struct text_transform *transform)
{
    return text_number(transform) > KILN_TRIGRAMS;
}

/* Append the key of a collation, or the folded text that words and trigrams are taken from. */
void text_key_append(const struct text_transform *transform, struct ftk_span text,
                     struct ftk_buffer *key);

#endif
