/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/compress_hooks.h -- calls from transactions up to engine/compress. */
#ifndef ENGINE_COMPRESS_HOOKS_H
#define ENGINE_COMPRESS_HOOKS_H

#include "engine/tree/cursor.h"

static inline bool
tree_is_compressed(const struct tree *tree)
{
    return FTK_UNLIKELY((tree->flags & CATALOG_COMPRESSED) != 0);
}

/* Each is the function of engine/compress/compress.h with that name. */
struct compress_hooks {
    ftk_status (*get_many)(kiln_txn *, const struct tree *, struct tree_gets);
    ftk_status (*peek)(kiln_txn *, const struct tree *, kiln_slice, kiln_slice *);
    ftk_status (*put)(kiln_txn *, struct tree *, kiln_slice, kiln_slice, uint32_t);
    ftk_status (*put_many)(kiln_txn *, struct tree *, const struct logged_batch *, size_t *);
    ftk_status (*drop)(kiln_txn *, kiln_coll);
    void (*txn_free)(kiln_txn *);
};
extern const struct compress_hooks compress_hooks;

#endif
