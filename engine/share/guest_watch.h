/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/guest_watch.h -- a guest waits for the commits of all processes. */
#ifndef ENGINE_GUEST_WATCH_H
#define ENGINE_GUEST_WATCH_H

#include "engine/txn/db_state.h"

/* The kiln_txn_id that a reader would get now.  errors: those of a begin. */
ftk_status guest_published_get(kiln_db *handle, uint64_t *sequence_out);
/* Sleep until a commit after `seen` is published, at most until `until_ns`.  It may end early. */
void guest_watch_sleep(kiln_db *handle, uint64_t seen, uint64_t until_ns);

/* Have the thread kiln-watch serve the handle's descriptors, if it has any.  errors: FTK_NOMEM. */
ftk_status guest_watch_start(kiln_db *handle);
/* Before a close, and after one that has left the handle open. */
void guest_watch_pause(kiln_db *handle);
void guest_watch_resume(kiln_db *handle);

#endif
