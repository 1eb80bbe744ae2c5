/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/arrow/arrow_memo.h -- the *memo*: the Arrow types that a container was loaded from.
 *
 * kiln has fewer types than Arrow, so a load notes each column's type, and an export uses it.  The
 * memo is only a hint.  Other writers ignore it, so an export must check that the values fit.
 */
#ifndef ENGINE_ARROW_MEMO_H
#define ENGINE_ARROW_MEMO_H

#include "ftk/status.h"
#include "kiln_arrow.h"

/* Merge the columns of `schema` into the container's memo.  A column that was loaded with two
 * different types is given the format "?". */
ftk_status arrow_memo_merge(kiln_txn *txn, kiln_container container,
                            const struct ArrowSchema *schema);

/*
 * Read the memo as a struct of columns, in the order of their first loads.  Every node has its
 * format, name, flags, children and dictionary, and no metadata.  Release only the root.
 * schema_out->release is NULL if the container has no memo.
 */
ftk_status arrow_memo_get(kiln_txn *txn, kiln_container container, struct ArrowSchema *schema_out);

#endif
