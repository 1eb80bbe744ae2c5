/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_replica.h -- reads of an embedded node's replica, for code that does not link the
 * cluster library. */
#ifndef ENGINE_API_REPLICA_H
#define ENGINE_API_REPLICA_H

#include "kiln_cluster.h"

/* kiln_txn_begin_after. */
struct api_replica_readers {
    kiln_status (*after)(kiln_db *db, kiln_token token, uint32_t timeout_ms, kiln_txn **txn_out);
};

/* The cluster library calls it before it returns a database.  `readers` is static. */
void api_replica_readers_set(const struct api_replica_readers *readers);
/* NULL: the database is not a replica of an embedded node. */
const struct api_replica_readers *api_replica_readers(const kiln_db *db);

/* The cluster library calls it before it returns `db`: see db_sink.catch_up. */
void api_replica_catch_up_set(kiln_db *db, kiln_status (*catch_up)(kiln_db *db, uint64_t term));

#endif
