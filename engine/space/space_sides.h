/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/space/space_sides.h -- keeps the two copies of duplicated data apart in the file.
 *
 * The file is divided into *stripes* that belong alternately to two *sides*, with a gap after each:
 *
 *     | side 0 | gap | side 1 | gap | side 0 | gap | ...
 *
 * Each copy takes all its pages from one side.  So damage that is no longer than a gap cannot reach
 * both, and no allocation needs to know where the other copy lies.  All other data uses stripes and
 * gaps alike.
 *
 * A side is a preference: a full disk gives any free page instead.  The holder of the writer lock
 * calls these functions, unless a comment says otherwise.
 */
#ifndef ENGINE_SPACE_SIDES_H
#define ENGINE_SPACE_SIDES_H

#include "engine/space/space.h"

enum {
    SPACE_SIDES = 2,
    SPACE_STRIPE_BYTES = 640 << 10, /* two of the largest dictionaries, at any page size */
    SPACE_GAP_BYTES = 256 << 10,
    SPACE_LANE_SIDES = SPACE_LANES, /* this lane of space_alloc is side 0, and the next is side 1 */
};

/* The file has duplicated data.  From now on a replay also grows it early enough to reach either
 * side.  Any thread. */
void space_sides_use(struct space *space);
/* Do these pages lie in one stripe of the side?  Any thread. */
bool space_is_on_side(const struct space *space, uint32_t side, uint64_t page, uint32_t count);
/* Does the side have `count` adjacent free pages that begin before page `end`? */
bool space_side_fits_before(const struct space *space, uint32_t side, uint32_t count, uint64_t end);
/* As space_alloc_run, on the side of that lane if it has one. */
ftk_status space_alloc_run_on(struct space *space, uint32_t lane, uint32_t count, bool reserve,
                              uint64_t *page_out);

#endif
