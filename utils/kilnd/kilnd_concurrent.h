/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kilnd/kilnd_concurrent.h -- runs a node's concurrent transactions in workspaces. */
#ifndef KILND_CONCURRENT_H
#define KILND_CONCURRENT_H

#include "batch/batch_sql_concurrent.h"

batch_sql_router kilnd_concurrent_route; /* the session needs a pool */
/* Has it a concurrent transaction that has not locked? */
bool kilnd_concurrent_is_open(const struct batch_sql_session *session);

/* Has its transaction row locks, for which others may wait? */
bool kilnd_concurrent_holds_rows(const struct batch_sql_session *session);

#endif
