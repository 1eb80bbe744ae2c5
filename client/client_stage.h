/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_stage.h -- a transaction that is too large for one request to each partition. */
#ifndef CLIENT_STAGE_H
#define CLIENT_STAGE_H

#include "client/client.h"

/*
 * Upload the operations to their partitions, and run them as one transaction with ACROSS.
 *
 * All reads must precede all writes.  No replies are returned.  The call needs a map of a
 * partitioned database, and may have none afterwards.
 *
 * Returns the errors of client_run, and:
 *   FTK_TOOBIG    the operations exceed BATCH_STAGE_BYTES_MAX; nothing was sent
 *   FTK_CONFLICT  also if a partition was split meanwhile
 */
ftk_status client_stage_run(struct client_call *call, const struct ftk_span *words, size_t count);
/* errors: FTK_TOOBIG (the operations of one transaction cannot have this many bytes). */
ftk_status client_stage_size_check(size_t size);

#endif
