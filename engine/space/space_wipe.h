/* SPDX-License-Identifier: Apache-2.0 */
/* engine/space/space_wipe.h -- overwrites free pages.  The caller holds the writer lock. */
#ifndef ENGINE_SPACE_WIPE_H
#define ENGINE_SPACE_WIPE_H

#include "engine/space/space.h"

/* Is a page that died in this snapshot, or earlier, still waiting for its reuse? */
bool space_keeps_dead(const struct space *space, uint64_t snapshot);

/*
 * Write zeros over the free pages from *page_inout on, also those past the end of the map, and stop
 * after about `bytes`.  *page_inout advances, and is UINT64_MAX at the end of the file.  Nothing is
 * synced.  No transaction may be open for writing, and no write of a free page may be in flight.
 * errors: FTK_NOMEM, and those of a write.
 */
ftk_status space_wipe(struct space *space, uint64_t bytes, uint64_t *page_inout);

#endif
