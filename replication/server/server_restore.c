/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_restore.c -- KILN.RESTORE CREATE, RENEW, COMMIT and ABORT: the restore
 * of a partitioned database.  The partitions' streams are in server_backup.c.
 *
 * The database refuses batches while its schema state is `restoring`.  The state's revision tells
 * how far the restore is.  Without RENEW, the cluster's leader drops the database.
 */
#include "ftk/mem.h"
#include "protocol/partitions/partition_schema.h"
#include "protocol/partitions/partition_settings.h"
#include "replication/server/server_partitions.h"

enum { COMMIT_WAIT_MS = 5000 };

static void
status_reply(struct command *command, ftk_status status)
{
    resp_error(command->out, "%s %s", ftk_status_name(status), ftk_error_last()->text);
}

/* Write a state of the restore, with the current schema of the backup's state. */
static ftk_status
state_write(struct ftk_span backup, enum restore_revision revision, struct ftk_buffer *bytes)
{
    struct partition_schema_state state = {
        .revision = revision,
        .version = revision, /* the last state too changes a partition: it turns the feeds on */
        .restoring = revision != RESTORE_DONE};
    struct partition_schema schema;
    struct ftk_buffer current = {0};
    ftk_status rc;

    FTK_TRY(partition_schema_decode(backup, &schema));
    schema.index_count = revision == RESTORE_COPYING ? 0 : schema.index_count;
    partition_schema_write(&schema, &current);
    FTK_TRY(ftk_buffer_status(&current));
    state.current = ftk_buffer_span(&current);
    state.has_sql = partition_schema_has_sql(&schema);
    state.has_compression = partition_schema_has_compression(&schema);
    partition_schema_state_encode(&state, bytes);
    rc = ftk_buffer_status(bytes);
out:
    partition_schema_release(&schema);
    ftk_buffer_release(&current);
    return rc;
}

/* Argument 3 is the number of partitions, or their shares.  False: the error is written. */
static bool
partitions_take(struct command *command, struct layout_database *wish)
{
    struct ftk_span text = command->arguments[3].bytes;

    if (text.size == 0 || memchr(text.bytes, ':', text.size) == NULL)
        return server__number(command, 3, "the number of partitions", 1, PARTITIONS_MAX,
                              &wish->partition_count);
    if (layout_shares_parse(text, wish) == FTK_OK)
        return true;
    status_reply(command, ftk_error_last()->status);
    return false;
}

static ftk_status
database_propose(struct node *node, struct ftk_span backup, struct layout_database *wish)
{
    ftk_status rc = state_write(backup, RESTORE_COPYING, &wish->schema);

    return rc == FTK_OK ? node_partitions_create(node, wish) : rc;
}

static void
create_step(struct command *command, struct layout_database *wish)
{
    struct progress *progress = &command->session->progress;
    struct node *node = command->server->options.node;
    const struct layout_database *database;
    ftk_status rc = FTK_OK;

    if (!server__database_name(command, 2, wish->name) || !partitions_take(command, wish) ||
        !server__number(command, 4, "the number of copies", 1, PARTITION_COPIES_MAX,
                        &wish->copies) ||
        (progress->database == 0 &&
         (!server__leads_catalog(command) || !server__may_add(command, 1))))
        return;
    if (progress->database == 0)
        progress->database = ftk_random_next(&command->server->random) | 1;
    wish->nonce = progress->database;
    database = layout_find(node_layout(node), wish->name);
    if (database == NULL && server__change_may_ask(command))
        rc = database_propose(node, command->arguments[5].bytes, wish);
    if (database == NULL)
        server__change_wait(command, rc);
    else if (database->nonce != wish->nonce)
        resp_error(command->out, "EXISTS database %s already exists", wish->name);
    else
        resp_integer(command->out, database->id);
}

void
server__restore_create(struct command *command)
{
    struct layout_database wish = {0};

    create_step(command, &wish);
    command->session->waiting = command->again;
    ftk_buffer_release(&wish.schema);
    ftk_free(wish.partitions);
}

/*
 * Find the database of the arguments NAME GENERATION, and renew its lease.  *database_out is NULL
 * if it does not exist.  Returns false after writing the error.
 */
static bool
restore_find(struct command *command, const struct layout_database **database_out,
             struct partition_schema_state *state_out)
{
    struct server *server = command->server;
    bool waited = command->session->waiting;
    char name[CATALOG_NAME_MAX + 1];
    uint32_t generation;
    ftk_status rc;

    if (!server__database_name(command, 2, name) ||
        !server__number(command, 3, "a generation", 1, UINT32_MAX, &generation) ||
        ((!waited || node_leader(server->options.node, 1) != server->id) &&
         !server__leads_catalog(command)))
        return false;
    *database_out = layout_find(node_layout(server->options.node), name);
    if (*database_out == NULL || (*database_out)->id != generation) {
        *database_out = NULL;
        return true;
    }
    schema_driver_renew(&server->schemas, generation);
    rc = partition_schema_state_decode(ftk_buffer_span(&(*database_out)->schema), state_out);
    if (rc != FTK_OK)
        status_reply(command, rc);
    return rc == FTK_OK;
}

static void
gone_reply(struct command *command)
{
    resp_error(command->out, "NOTFOUND the restore was abandoned, or its database was dropped");
}

void
server__restore_renew(struct command *command)
{
    const struct layout_database *database;
    struct partition_schema_state state;

    if (!restore_find(command, &database, &state))
        return;
    if (database == NULL)
        gone_reply(command);
    else
        resp_status(command->out, "OK");
}

static void
commit_advance(struct command *command, const struct layout_database *database,
               const struct partition_schema_state *state)
{
    struct session *session = command->session;
    struct node *node = command->server->options.node;
    struct schema_laggards laggards = schema_laggards(node, database, state->revision);
    bool lagging = laggards.led != PARTITION_NONE || laggards.leaderless != PARTITION_NONE;
    struct ftk_buffer next = {0};
    ftk_status rc = FTK_OK;

    if (session->waiting && command->server->now_ms - session->wait_ms >= COMMIT_WAIT_MS) {
        if (laggards.leaderless != PARTITION_NONE)
            resp_error(command->out, "CLUSTERDOWN Partition %u has no leader", laggards.leaderless);
        else
            resp_status(command->out, "MORE");
        return;
    }
    if (!lagging && server__change_may_ask(command)) {
        rc = state_write(command->arguments[4].bytes, (enum restore_revision)(state->revision + 1),
                         &next);
        if (rc == FTK_OK)
            rc = node_schema_swap(node, database->id, database->schema_version,
                                  ftk_buffer_span(&next));
    }
    server__change_wait(command, rc == FTK_STATE ? FTK_OK : rc);
    ftk_buffer_release(&next);
}

void
server__restore_commit(struct command *command)
{
    const struct layout_database *database;
    struct partition_schema_state state;

    if (restore_find(command, &database, &state)) {
        if (database == NULL)
            gone_reply(command);
        else if (!state.restoring)
            resp_status(command->out, "OK");
        else
            commit_advance(command, database, &state);
    }
    command->session->waiting = command->again;
}

void
server__restore_abort(struct command *command)
{
    struct node *node = command->server->options.node;
    const struct layout_database *database;
    struct partition_schema_state state;

    if (restore_find(command, &database, &state)) {
        if (database == NULL)
            resp_status(command->out, "OK");
        else if (!state.restoring)
            resp_error(command->out, "STATE database %s is not being restored", database->name);
        else if (node_catalog_is_current(node) && server__change_may_ask(command))
            server__change_wait(command, node_database_drop(node, database->id));
        else
            server__change_wait(command, FTK_OK);
    }
    command->session->waiting = command->again;
}
