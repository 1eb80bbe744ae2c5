/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_security.h -- the commands for certificates and users. */
#ifndef UTILS_KILN_SECURITY_H
#define UTILS_KILN_SECURITY_H

#include "utils/base/kiln_command.h"

int utils_cluster_certs(const struct utils_call *call);
int utils_cluster_reload(const struct utils_call *call);
int utils_cluster_user(const struct utils_call *call);

#endif
