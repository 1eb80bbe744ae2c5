/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/server_partitions.h -- the server's commands about partitioned databases. */
#ifndef REPLICATION_SERVER_PARTITIONS_H
#define REPLICATION_SERVER_PARTITIONS_H

#include "replication/node/node_overview.h"
#include "replication/server/server_internal.h"

/* What a command's argument names: an unpartitioned database, or one partition. */
struct target {
    struct partition_name name;
    uint32_t group;                       /* this node has it, unless it is pinned */
    const struct layout_database *layout; /* NULL: unpartitioned; borrowed like node_layout */
    bool is_pinned;
};

/* ---- server_partitions.c ---- */

/* The database whose rights apply to a name: "shop" for "shop.3@300". */
struct ftk_span server__scope(struct ftk_span name);
/* The partitioned database that the text names as a whole; otherwise NULL. */
const struct layout_database *server__partitioned(const struct server *server,
                                                  struct ftk_span text);
/* Resolve argument n.  Returns false after writing the error, also for a partitioned database that
 * is named as a whole. */
bool server__resolve(struct command *command, size_t n, struct target *target_out);
void server__stale_map(const struct server *server, struct resp_out out);
/* The partition's leader if this node knows it, or else the node that is most likely to lead. */
uint32_t server__partition_leader(struct server *server, const struct layout_database *database,
                                  uint32_t n);
/* Parse argument n as a number in [min, max].  Returns false after writing the error. */
bool server__number(struct command *command, size_t n, const char *what, uint32_t min, uint32_t max,
                    uint32_t *number_out);
void server__partitions_create(struct command *command, const char *name);
void server__db_map(struct command *command);
void server__db_where(struct command *command);

/* ---- server_schema.c ---- */

void server__db_alter(struct command *command);
/* May a batch run on a partition of this database?  Returns false after writing the error. */
bool server__partition_admit(struct command *command, const struct layout_database *database,
                             uint64_t *schema_version_out);

/* ---- server_restore.c ---- */

/* The revisions of the schema state. */
enum restore_revision {
    RESTORE_COPYING = 1, /* the schema has no indexes, and the partitions accept streams */
    RESTORE_INDEXING,
    RESTORE_DONE,
};

void server__restore_create(struct command *command);
void server__restore_renew(struct command *command);
void server__restore_commit(struct command *command);
void server__restore_abort(struct command *command);

/* ---- server_gateway.c ---- */

/* Take a KILN.TXN or KILN.SQL if it names a whole partitioned database, and the host can run it. */
bool server__gateway(struct command *command);
void server__snapshot_mode(struct command *command); /* KILN.SNAPSHOT ON and OFF */

/* ---- server_plan.c ---- */

void server__kiln_plan(struct command *command);

/* ---- server_revival.c ---- */

void server__kiln_copy(struct command *command);

/* ---- server_databases.c: batches, and commands that wait for a change of the catalog ---- */

struct batch;
/* Tell a batch which partition it runs in. */
void server__batch_place(struct batch *batch, const struct layout_database *database, uint32_t n);

bool server__change_may_ask(struct command *command); /* it is time to propose it again */
/* The command runs again later, unless `status`, that of its proposal, is final or time is up. */
void server__change_wait(struct command *command, ftk_status status);
void server__database_missing(struct command *command, const char *name); /* writes the error */

/* Append `span` to a buffer that has already reserved the space, and return the copy. */
static inline struct ftk_span
server__span_copy(struct ftk_buffer *buffer, struct ftk_span span)
{
    struct ftk_span copy = {buffer->bytes + buffer->size, span.size};

    ftk_buffer_add(buffer, span.bytes, span.size);
    return copy;
}

#endif
