/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/header_damage.h -- finds a damaged copy of the header, which an open tolerates. */
#ifndef ENGINE_OPEN_HEADER_DAMAGE_H
#define ENGINE_OPEN_HEADER_DAMAGE_H

#include "ftk/status.h"
#include "kiln.h"

/* A copy is damaged if it is invalid or unreadable while the other copy of its slot is valid.  One
 * that is only older is not.  A writer may run concurrently.  errors: FTK_NOMEM. */
ftk_status header_damage_find(kiln_db *db, bool *damaged_out);

#endif
