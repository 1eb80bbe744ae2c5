/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/secondary.h -- KILN_SECONDARY: a database that is read while another open writes it.
 *
 * It has no lock and no log.  Its published snapshot is a checkpoint's, which it keeps marked in
 * the file (durable_pin.h), as it does each older one that a transaction still reads.
 *
 * Going on from checkpoint N to the later B, under secondary.mutex:
 * 1. B is marked while N still is.  So a page that is live in both is the same page.
 * 2. The cache forgets each page that is live in B and not in N.  No transaction here uses one: it
 *    would be live in an older marked checkpoint and in B, and so in N.
 * 3. B is published, and then the slots of readers are read, as by who frees pages
 *    (engine/txn/snapshot.c).  The marks of snapshots that none has are cleared.
 */
#ifndef ENGINE_SECONDARY_H
#define ENGINE_SECONDARY_H

#include "engine/txn/db_state.h"

/* The cache is open, and there is no map yet: the last checkpoint is marked, its map is db->space,
 * and *header_out is its header.  errors: as of durable_pin_take. */
ftk_status secondary_open(kiln_db *db, struct header *header_out);
/* From now on it follows the writer by itself, if the options say so.  errors: FTK_NOMEM. */
ftk_status secondary_follow(kiln_db *db);
void secondary_close(kiln_db *db); /* of any database */

#endif
