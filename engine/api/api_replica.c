/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_replica.c -- see api_replica.h. */
#include "engine/api/api_replica.h"

#include "engine/txn/db_sink.h"
#include "engine/txn/db_state.h"

static const struct api_replica_readers *_Atomic registered;

void
api_replica_readers_set(const struct api_replica_readers *readers)
{
    registered = readers;
}

const struct api_replica_readers *
api_replica_readers(const kiln_db *db)
{
    const struct api_replica_readers *readers = db->sink != NULL ? registered : NULL;

    FTK_ASSERT(db->sink == NULL || readers != NULL);
    return readers;
}

void
api_replica_catch_up_set(kiln_db *db, kiln_status (*catch_up)(kiln_db *db, uint64_t term))
{
    FTK_ASSERT(db->sink != NULL);
    db->sink->catch_up = catch_up;
}
