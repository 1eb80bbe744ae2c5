/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/recovery/recovery_warm.c -- before a replay: leaves into the cache.
 *
 * A long log touches most leaves of a database it is large beside.  Then, if they fit the cache,
 * they are read first, in page order and many at a time: the device does 3 GB/s that way and a
 * tenth of it in the order of the log.  A page that cannot be read is no error here: the replay
 * meets it if it needs it.
 */
#include "engine/maintain/warm.h"
#include "engine/recovery/recovery.h"

enum { LOG_SHARE = 4 }; /* the log is at least this part of the database */

void
recovery_warm(kiln_db *db, uint64_t log_bytes)
{
    struct warm_options all = {.pages = UINT64_MAX};
    struct space_stats space;

    space_stats(db->space, &space);
    if (space.pages_live * db->page_bytes <= cache_limit() / 2 &&
        log_bytes >= space.pages_live * db->page_bytes / LOG_SHARE)
        (void)warm_trees(db, &all);
}
