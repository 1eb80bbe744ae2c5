/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kilnd/kilnd_system.h -- kilnd as a process: signals and limits. */
#ifndef REPLICATION_KILND_SYSTEM_H
#define REPLICATION_KILND_SYSTEM_H

#include "ftk/status.h"

/*
 * Once, before any thread or descriptor is made.  From now on the first SIGTERM or SIGINT rings the
 * bell and the second ends the process.  *bell_out: an eventfd that lives as long as the process.
 */
ftk_status kilnd_system_begin(int *bell_out);
/* The name of the signal that has asked for a stop, or NULL. */
const char *kilnd_system_stop_signal(void);
/* Whether a SIGHUP has arrived since the last call. */
bool kilnd_system_take_hangup(void);

/* Raise the limit of descriptors as far as is allowed, and return it. */
uint64_t kilnd_system_descriptors(void);
/* Tell a service manager, if there is one, a state such as "READY=1" (sd_notify(3)). */
void kilnd_system_notify(const char *state);

uint64_t kilnd_system_resident_bytes(void); /* 0: unknown */

#endif
