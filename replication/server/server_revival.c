/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_revival.c -- KILN.CLUSTER COPY: what this node knows about one
 * partition, from which kiln cluster revive chooses the survivor.  It needs no leader.
 */
#include <inttypes.h>

#include "batch/batch.h"
#include "replication/server/server_partitions.h"

/* The copy is a successor, and has missed the end of its split.  The floor alone does not show
 * that, because moves raise it.  Nor does the state, which may lag behind the log. */
static bool
is_unfilled(const struct server *server, const struct layout_partition *partition, uint64_t last)
{
    const struct server_host *host = &server->options.host;
    bool is_filled = false;
    kiln_txn *txn = NULL;
    kiln_db *db = NULL;

    if (partition->group == 0 || last >= partition->floor_index || host->database == NULL)
        return false;
    if (host->database(host->context, partition->group, &db) == FTK_OK &&
        kiln_txn_begin(db, KILN_READ, &txn) == KILN_OK)
        (void)batch_is_filled(txn, &is_filled);
    kiln_txn_abort(txn);
    (void)kiln_close(db); /* it only releases the handle */
    return !is_filled;
}

static void
copy_describe(const struct server *server, const struct layout_database *database, uint32_t n,
              struct ftk_buffer *text)
{
    struct node *node = server->options.node;
    uint32_t group = layout_group(database, n);
    const struct overview_partition *report = overview_find(node_overview(node), group);
    struct node_group_status status;

    ftk_buffer_printf(text, "copy revivals=%" PRIu32 " reported=%" PRIu64,
                      layout_revivals(database->partitions[n].floor_term),
                      report != NULL ? report->commit : 0);
    if (node_has_group(node, group)) {
        node_group_status(node, group, &status);
        ftk_buffer_printf(text, " opening=%d last=%" PRIu64 " last_term=%" PRIu64 " writable=%d",
                          status.state == NODE_REPLICA_OPENING, status.last, status.last_term,
                          status.writable);
        ftk_buffer_printf(text, " unfilled=%d",
                          is_unfilled(server, &database->partitions[n], status.last));
    }
    ftk_buffer_printf(text, "\n");
}

void
server__kiln_copy(struct command *command)
{
    struct node *node = command->server->options.node;
    const struct layout_database *database = NULL;
    struct ftk_buffer text = {0};
    struct partition_name name;

    if (partition_name_parse(command->arguments[2].bytes, &name) == FTK_OK)
        database = layout_find(node_layout(node), name.database);
    if (database == NULL || name.partition >= database->partition_count) {
        resp_error(command->out, "NOTFOUND there is no partition %.*s",
                   SERVER_QUOTE(command->arguments[2].bytes));
        return;
    }
    copy_describe(command->server, database, name.partition, &text);
    server__text(command, &text, false);
}
