/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kilnd/kilnd_exposure.h -- what a node needs before it serves the network.
 *
 * A port is *exposed* if it listens on an address other than loopback.  Without --insecure:
 *   1. An exposed peer port needs TLS, whose certificates authenticate the nodes.
 *   2. An exposed client port needs TLS.
 *   3. An exposed client port admits only clients with a password or a certificate.
 *
 * Rules 1 and 2 are checked at the start.  Rule 3 is checked for each command, because the users
 * belong to the cluster: a node may learn of them after its start, and may lose the last one.
 * Only a new cluster is certain to have none, so it is refused at the start too.
 */
#ifndef KILND_EXPOSURE_H
#define KILND_EXPOSURE_H

#include "ftk/log.h"
#include "utils/kilnd/kilnd_options.h"

struct kilnd_exposure {
    bool clients, peers; /* the port is exposed */
};

/* Log everything that the options lack, and the commands that provide it.  With --insecure that is
 * a warning.  errors: FTK_INVALID. */
ftk_status kilnd_exposure_check(const struct kilnd_options *options, struct kilnd_exposure exposure,
                                const struct ftk_log *log);
/* Whether rule 3 leaves the cluster's users as the only way in. */
bool kilnd_exposure_needs_users(const struct kilnd_options *options,
                                struct kilnd_exposure exposure);

#endif
