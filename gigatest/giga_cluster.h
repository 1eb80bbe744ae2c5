/* SPDX-License-Identifier: Apache-2.0 */
/* gigatest/giga_cluster.h -- gigatest --cluster: the load and its verification, through kilnd. */
#ifndef GIGATEST_GIGA_CLUSTER_H
#define GIGATEST_GIGA_CLUSTER_H

#include "gigatest/giga_options.h"

enum { GIGA_EXIT_IN_DOUBT = 10 }; /* as in the kiln command */

/* Do the whole run.  Returns the exit status. */
int giga_cluster_main(const struct giga_options *options);

#endif
