/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kilnd/kilnd_heap.h -- bounds SQLite's heap, so that one user cannot take it from all
 * others.  The state is process-wide, as SQLite's is.
 */
#ifndef REPLICATION_KILND_HEAP_H
#define REPLICATION_KILND_HEAP_H

#include "ftk/status.h"

enum {
    KILND_HEAP_BYTES = 512 << 20,     /* any user may take them all */
    KILND_HEAP_USER_BYTES = 64 << 20, /* a user may have these even then, */
    KILND_HEAP_BYTES_MAX = 768 << 20, /* unless all users have these */
};

/* Call once, before any other use of SQLite.  errors: FTK_STATE. */
ftk_status kilnd_heap_init(void);
/* From now on, the calling thread's allocations count for this user (struct server_owner). */
void kilnd_heap_charge(uint64_t user);

#endif
