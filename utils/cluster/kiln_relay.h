/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_relay.h -- `kiln record load` on a replicated database.
 *
 * The leader reads one stream of CSV or JSON itself, as it runs any other command.  For all other
 * input the loader runs in this process, and relays its batches (utils/mirror/mirror_relay.c).  So
 * a node needs neither the files nor a plug-in.
 */
#ifndef UTILS_KILN_RELAY_H
#define UTILS_KILN_RELAY_H

#include "utils/cluster/kiln_link.h"

/* Returns false if the leader is to run the command.  Otherwise *result_out is the exit status. */
bool utils_relay_try(const struct utils_call *call, struct utils_link *link, int *result_out);

#endif
