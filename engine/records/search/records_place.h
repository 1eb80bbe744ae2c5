/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/search/records_place.h -- where a cursor of records or of an index is.
 *
 * A place is a key, which no entry need have, and a side of it.  So it means the same in every
 * snapshot, whatever has become of the entries.
 */
#ifndef ENGINE_RECORDS_PLACE_H
#define ENGINE_RECORDS_PLACE_H

#include <stdbool.h>
#include <stdint.h>

#include "ftk/status.h"
#include "kiln.h"

enum place_side {
    PLACE_NONE,   /* there is no key: a move begins at its end of all entries */
    PLACE_BEFORE, /* in the gap before the key */
    PLACE_AT,     /* the key was given last */
    PLACE_BEHIND,
};

enum place_move { PLACE_NEXT, PLACE_PREV, PLACE_FIRST, PLACE_LAST };

/* Is the place's own key still to come in this direction? */
static inline bool
place_has_ahead(enum place_side side, bool backward)
{
    return side == (backward ? PLACE_BEHIND : PLACE_BEFORE);
}

/* The side after a move that found nothing. */
static inline enum place_side
place_at_end(enum place_side side, bool backward)
{
    if (side != PLACE_AT)
        return side;
    return backward ? PLACE_BEFORE : PLACE_BEHIND;
}

/* Those of a seek.  errors: FTK_INVALID. */
static inline ftk_status
place_flags_check(uint32_t flags)
{
    if (flags != KILN_SEEK_BEFORE && flags != KILN_SEEK_BEHIND)
        return FTK_FAIL(FTK_INVALID, "seek: unknown flags 0x%x", flags);
    return FTK_OK;
}

#endif
