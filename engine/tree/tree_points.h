/* SPDX-License-Identifier: Apache-2.0 */
/* engine/tree/tree_points.h -- a cheaper variant of tree_points (tree.h). */
#ifndef ENGINE_TREE_POINTS_H
#define ENGINE_TREE_POINTS_H

#include "engine/tree/tree.h"

/* For the whole tree.  It reads only a few pages for each point, so the pieces differ in size. */
ftk_status tree_points_rough(kiln_txn *txn, const struct tree *tree, kiln_entries *points);

#endif
