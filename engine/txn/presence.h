/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/txn/presence.h -- a database accepts commits only into files that the next open finds.
 *
 * data.kdb and the log are *present* unless one of them is lost (ftk/origin.h).  A check takes
 * three system calls, so it is valid for PRESENCE_NS.  A refusal is not final: the close still
 * writes its checkpoint, which saves the earlier commits if only the log was removed.
 */
#ifndef ENGINE_PRESENCE_H
#define ENGINE_PRESENCE_H

#include "engine/txn/db_state.h"

#define PRESENCE_NS UINT64_C(1000000)

/* FTK_FOREIGN: data.kdb is not the file it was. */
ftk_status db_replaced(const kiln_db *db);
/* Under the writer lock, before a commit of a database with a log.  errors: FTK_FOREIGN. */
ftk_status db_presence_renew(kiln_db *db, uint64_t wall_ns);

/* A clock that is set back also ends the validity, because the difference is unsigned. */
static inline ftk_status
db_presence_check(kiln_db *db, uint64_t wall_ns)
{
    if (FTK_LIKELY(wall_ns - db->presence.checked_ns < PRESENCE_NS))
        return FTK_OK;
    return db_presence_renew(db, wall_ns);
}

#endif
