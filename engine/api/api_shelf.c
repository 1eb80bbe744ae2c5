/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_shelf.c -- the calls of include/internal/kiln_shelf.h. */
#include "engine/share/guest_shelf.h"
#include "internal/kiln_shelf.h"

bool
kiln_shelve(kiln_db *db)
{
    if (db->guest == NULL || atomic_load(&db->binding) != NULL)
        return false;
    return db_check_caller(db) == FTK_OK && guest_shelve(db->guest);
}

bool
kiln_unshelve(kiln_db *db)
{
    return db_check_caller(db) == FTK_OK && guest_unshelve(db->guest);
}
