/* SPDX-License-Identifier: Apache-2.0 */
/* engine/space/space_revert.h -- undo commits that were never published (space_pending.c). */
#ifndef ENGINE_SPACE_REVERT_H
#define ENGINE_SPACE_REVERT_H

#include "engine/space/space.h"

/*
 * Undo the commits after snapshot `kept`, whose dead pages are all still in limbo.  The pages of
 * `kept` are alive again, and the pages that those commits made, `born`, die in transaction
 * `death`.  Otherwise as space_commit; born is moved.
 */
void space_revert(struct space *space, uint64_t kept, struct space_extents *born, uint64_t death,
                  void (*publish)(void *context), void *context);

#endif
