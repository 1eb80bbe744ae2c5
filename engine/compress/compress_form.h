/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/compress/compress_form.h -- what a stored value shows of its own form, for a rescue.
 *
 * The *form* of a value is bare, or tagged with a method (engine/page/compress_format.h).  The
 * state row gives the form of visible values only.  A value that a newer layer hides keeps the form
 * of its own time, and a rescue may uncover it.
 */
#ifndef ENGINE_COMPRESS_FORM_H
#define ENGINE_COMPRESS_FORM_H

#include "engine/compress/compress.h"
#include "engine/page/compress_format.h"

/* A conversion to bare values descends in batches of up to so many, but stores each batch in
 * ascending order. */
enum { FORM_BATCH_VALUES = 1024 };

/* The size and the first bytes of a stored value. */
struct form_head {
    uint64_t size;
    uint8_t bytes[16];
};
/* errors: FTK_NOTFOUND, and those of a read. */
ftk_status form_head_read(kiln_txn *txn, const struct tree *tree, kiln_slice key,
                          struct form_head *head_out);

enum { FORM_NO_TAG = METHODS }; /* as a method: the value is bare */
struct form_change {
    uint8_t from, to; /* methods */
};
/* Do the two look like one value before and after a conversion? */
bool form_is_converted(const struct form_head *before, const struct form_head *after,
                       struct form_change *change_out);

/* How the collection's present state reads a value. */
struct form_reading {
    uint8_t method;
    bool ambiguous;  /* another state would read other bytes from it, without an error */
    bool zero_first; /* with METHOD_PLAIN: the plain value begins with a zero byte */
    bool unlikely;   /* the present state would have stored these bytes differently */
};
/* The value has passed compress_mend.  errors: FTK_NOTFOUND, and those of a read. */
ftk_status form_reading_of(kiln_txn *txn, const struct tree *tree, kiln_slice key,
                           struct form_reading *reading_out);

/* Call `each` for the ends of the bare range that lie between keys: where a conversion stands. */
ftk_status form_edges_each(kiln_txn *txn, const struct tree *tree,
                           ftk_status (*each)(void *context, kiln_slice key), void *context);

/* The collection whose state or dictionary has this key in this tree.  0: the tree is no store. */
kiln_coll form_row_owner(const struct tree *tree, kiln_slice key);

#endif
