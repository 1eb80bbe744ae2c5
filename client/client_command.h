/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_command.h -- what the kiln command needs in addition to the public calls. */
#ifndef CLIENT_COMMAND_H
#define CLIENT_COMMAND_H

#include "client/client.h"
#include "client/sql/client_sql_page.h"
#include "kiln_sql.h"

/* Fetch a copy of the map of a partitioned database.  Release it also after an error. */
ftk_status client_map_fetch(kiln_client *client, const kiln_client_call *options,
                            struct partition_map *map_out);

/* Send transactions that write, each to one partition of `map`, as client_send does.  A request is
 * `retired` if a partition has been split since; it is never divided.  Free the replies. */
ftk_status client_parts_send(kiln_client *client, const kiln_client_call *options,
                             const struct partition_map *map, struct client_request *requests,
                             size_t count);
/* Commit them as one transaction with claims (batch/README.md), each for another partition.  They
 * get no replies.  All are `retired` if the transaction has met a split, and had no effect. */
ftk_status client_parts_commit(kiln_client *client, const kiln_client_call *options,
                               const struct partition_map *map, struct client_request *requests,
                               size_t count);

/* Append the fields (kiln_field) that the partitions' records of a container have, at any depth and
 * with repetitions.  A table from CREATE TABLE may have none. */
ftk_status client_fields_fetch(kiln_client *client, const kiln_client_call *options,
                               const char *container, struct ftk_buffer *fields,
                               struct ftk_buffer *nested);

/* Before its first call: a stale read that every copy has refused takes one that lags by any time,
 * as the survivor of a lost quorum does. */
void client_any_lag_take(kiln_client *client);

/* True if the nodes encrypt their files, or if none answers the question. */
bool client_is_encrypted(kiln_client *client);

/* Add one operation, which may be an internal one.  An error is returned when the batch runs. */
void client_batch_add(kiln_client_batch *batch, const struct ftk_span *words, size_t count);
/*
 * Run a batch in the open transaction of a session on a database without partitions.  It has up to
 * 16 MiB.  *reply_out is as for kiln_client_transact, or NULL after an error.  `due_ms` is as in
 * struct client_statement.
 *
 * A batch that fails may have changed the transaction, so roll back, at least to a savepoint.  The
 * errors are those of kiln_client_session_sql, and FTK_VERSION if the leader runs 0.4.0.
 */
ftk_status client_session_batch(kiln_client_session *session, const kiln_client_batch *batch,
                                uint64_t due_ms, kiln_reply **reply_out);

/* Add the internal operation SQLSCHEMA (docs/internals/wire.md).  Only client_schema_send runs that
 * batch. */
void client_batch_sql_schema(kiln_client_batch *batch, const char *action,
                             struct ftk_span container, struct ftk_span key, struct ftk_span value);
/* Run a batch of writes as one transaction across partitions, as client_stage_run does. */
ftk_status client_staged_send(kiln_client *client, const kiln_client_batch *batch,
                              const kiln_client_call *options);
/* Run a batch as one schema change.  Free *reply_out also after an error. */
ftk_status client_schema_send(kiln_client *client, const kiln_client_batch *batch,
                              const kiln_client_call *options, kiln_reply **reply_out);

#endif
