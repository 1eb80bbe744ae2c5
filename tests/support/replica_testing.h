/* SPDX-License-Identifier: Apache-2.0 */
/* tests/support/replica_testing.h -- the engine's state of a replica, for tests that include the
 * node's headers and so cannot include the engine's. */
#ifndef TESTS_SUPPORT_REPLICA_TESTING_H
#define TESTS_SUPPORT_REPLICA_TESTING_H

#include "kiln.h"

/* Its node has reported that every member reads the newest data format. */
bool replica_is_upgraded(const kiln_db *db);

#endif
