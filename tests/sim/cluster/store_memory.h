/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/store_memory.h -- a deterministic store in memory, which can simulate a crash.
 *
 * A committed state is immutable, and each read transaction or checkpoint holds a reference to one.
 * The one mutex is held only while such a reference is taken or replaced.
 */
#ifndef TESTS_SIM_CLUSTER_STORE_MEMORY_H
#define TESTS_SIM_CLUSTER_STORE_MEMORY_H

#include "replication/store/store.h"

ftk_status store_memory_open(struct store **store_out);
/* Return to the last checkpoint, or with `lucky` to the last commit.  No transaction is open. */
void store_memory_crash(struct store *store, bool lucky);

#endif
