/* SPDX-License-Identifier: Apache-2.0 */
/* engine/txn/presence.c -- see engine/txn/presence.h. */
#include "engine/txn/presence.h"

#include "ftk/origin.h"
#include "rfl/rfl_home.h"

ftk_status
db_replaced(const kiln_db *db)
{
    return FTK_FAIL(FTK_FOREIGN, "%.150s was removed or replaced: close it and open it again",
                    db->path);
}

ftk_status
db_presence_renew(kiln_db *db, uint64_t wall_ns)
{
    if (db->unnamed || db->newest.sequence < db->presence.waived)
        return FTK_OK;
    if (ftk_file_is_lost(db->dir, db->handle->presence.origin, DATA_FILE, &db->data->identity))
        return db_replaced(db);
    const ftk_status rc = rfl_presence_check(db->log);

    if (rc == FTK_OK)
        db->presence.checked_ns = wall_ns;
    return rc;
}
