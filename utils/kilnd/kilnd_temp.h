/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kilnd/kilnd_temp.h -- keeps the temporary files of clients' requests out of the disk
 * reserve.  ftk/temp_space.h has the rule.  The state is process-wide.
 */
#ifndef REPLICATION_KILND_TEMP_H
#define REPLICATION_KILND_TEMP_H

#include "replication/server/server.h"

/* Call once, before any request runs.  `dir` is the node's, and is borrowed. */
void kilnd_temp_init(const char *dir);
/* From now on, the temporary files of the calling thread count for this owner's user. */
void kilnd_temp_charge(struct server_owner owner);

#endif
