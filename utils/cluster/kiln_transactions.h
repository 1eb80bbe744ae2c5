/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_transactions.h -- kiln cluster transactions. */
#ifndef UTILS_KILN_TRANSACTIONS_H
#define UTILS_KILN_TRANSACTIONS_H

#include "utils/base/kiln_command.h"

int utils_cluster_transactions(const struct utils_call *call);

#endif
