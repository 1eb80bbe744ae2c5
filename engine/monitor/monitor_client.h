/* SPDX-License-Identifier: Apache-2.0 */
/* engine/monitor/monitor_client.h -- a guest's requests to the owner. */
#ifndef ENGINE_MONITOR_CLIENT_H
#define ENGINE_MONITOR_CLIENT_H

#include "engine/monitor/monitor_format.h"
#include "ftk/disk.h"

/* Send a CONTROL_* request without a body, and wait for its result.
 * errors: FTK_NOTFOUND (nobody listens), FTK_TIMEOUT, and the owner's. */
ftk_status monitor_ask(struct ftk_dir *dir, uint32_t code, uint32_t timeout_ms);

#endif
