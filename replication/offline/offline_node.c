/* SPDX-License-Identifier: Apache-2.0 */
/* replication/offline/offline_node.c -- a stopped node's checkpoints, and the log after them. */
#include "engine/open/secret_held.h"
#include "ftk/mem.h"
#include "replication/database/log_key.h"
#include "replication/offline/offline_internal.h"

enum { NODE_ID_OFFSET = 3 + 2 * MEMBERS_UUID_BYTES }; /* in the state of stream 0 */

ftk_status
offline__redis_open(const char *path, uint32_t flags, const kiln_secret *secret,
                    struct offline_redis *redis)
{
    kiln_options options = KILN_OPTIONS_INIT;
    ftk_status rc;

    options.flags = flags | KILN_EXTERNAL_LOG | KILN_NO_WARM | KILN_NO_MONITOR;
    options.secret = secret;
    FTK_TRY(kiln_open(path, &options, &redis->db));
    FTK_TRY(store_kiln_open(redis->db, &redis->store));
    FTK_TRY(machine_open(redis->store, &redis->machine));
    machine_refuse_unknown(redis->machine);
out:
    return rc;
}

ftk_status
offline__redis_close(struct offline_redis *redis)
{
    struct ftk_error error = *ftk_error_last();
    kiln_db *db = redis->db;
    ftk_status rc;

    machine_close(redis->machine);
    if (redis->store != NULL)
        redis->store->ops->close(redis->store);
    *redis = (struct offline_redis){0};
    rc = kiln_close(db);
    if (rc == FTK_OK)
        ftk_error_set(&error);
    return rc;
}

ftk_status
offline__node_open(const char *dir, const kiln_secret *secret, struct offline_node *node)
{
    char *path = NULL;
    ftk_status rc;

    *node = (struct offline_node){.dir = dir};
    FTK_TRY(ftk_path_join(dir, OFFLINE_REDIS_DIR, &path));
    FTK_TRY(secret_hold(secret, &node->secret));
    rc = offline__redis_open(path, KILN_OPEN_READONLY, node->secret, &node->redis);
    if (rc == FTK_INUSE)
        rc = FTK_FAIL(FTK_INUSE, "the node in %.150s is running: stop it first", dir);
    else if (rc == FTK_NOTFOUND)
        rc = FTK_FAIL(FTK_INVALID, "%.150s is not the directory of a node", dir);
    FTK_TRY(rc);
    FTK_TRY(secret_held_name_check(node->redis.db, ""));
    FTK_TRY(machine_catalog(node->redis.machine, &node->catalog));
    FTK_TRY(catalog_check(ftk_buffer_span(&node->catalog)));
    rc = catalog_layout(ftk_buffer_span(&node->catalog), &node->layout);
out:
    ftk_free(path);
    return rc;
}

ftk_status
offline__log_open(struct offline_node *node)
{
    struct rfl_streams_options options = {.disk = ftk_disk_native()};
    char *path = NULL;
    ftk_status rc = ftk_path_join(node->dir, "log", &path);

    options.dir = path;
    if (rc == FTK_OK)
        rc = log_key_read(options.disk, node->dir, node->secret, &node->log_key);
    options.cipher = node->log_key;
    if (rc == FTK_OK)
        rc = rfl_streams_open_reading(&options, &node->streams);
    ftk_free(path);
    return rc;
}

void
offline__node_close(struct offline_node *node)
{
    struct ftk_error error = *ftk_error_last();

    (void)rfl_streams_close(node->streams); /* neither has written anything */
    (void)offline__redis_close(&node->redis);
    ftk_cipher_close(node->log_key);
    secret_held_release(node->secret);
    ftk_buffer_release(&node->catalog);
    layout_release(&node->layout);
    ftk_error_set(&error);
}

ftk_status
offline__database_path(const char *dir, const char *name, char **path_out)
{
    char *parent = NULL;
    ftk_status rc = ftk_path_join(dir, OFFLINE_DATABASES_DIR, &parent);

    *path_out = NULL;
    if (rc == FTK_OK)
        rc = ftk_path_join(parent, name, path_out);
    ftk_free(parent);
    return rc;
}

/* Each node chooses a database's stream, and names the owner in its state.  0: there is none. */
static uint32_t
stream_find(struct rfl_streams *streams, const struct catalog_database *entry)
{
    for (uint32_t stream = CATALOG_STREAM_FIRST; stream < CATALOG_STREAM_END; stream++) {
        struct ftk_reader record = {.left = rfl_stream_info(streams, stream).state};

        if (catalog_owner_read(entry, &record))
            return stream;
    }
    return 0;
}

/* After a snapshot, the log may end before the checkpoint, or contradict it. */
static void
log_compare(struct rfl_streams *streams, const struct catalog_database *entry,
            struct offline_group *group)
{
    struct rfl_stream_info stream;

    group->stream = entry != NULL ? stream_find(streams, entry) : 1;
    stream = rfl_stream_info(streams, group->stream);
    if (group->stream == 0 || stream.last <= group->index)
        return;
    group->gap = stream.first > group->index + 1;
    if (group->gap ||
        (stream.first <= group->index &&
         rfl_stream_describe(streams, group->stream, group->index).term != group->cursor.term))
        return;
    group->last = stream.last;
    group->last_term = rfl_stream_describe(streams, group->stream, group->last).term;
    for (uint64_t index = group->index + 1; index <= group->last; index++) {
        uint8_t type = rfl_stream_describe(streams, group->stream, index).type;

        group->unapplied += type != MACHINE_EMPTY && type != MACHINE_NOTE;
    }
}

ftk_status
offline__group_find(const struct offline_node *node, const struct catalog_database *entry,
                    struct offline_group *group)
{
    char name[DATABASES_DIR_NAME_BYTES];
    struct machine_position at;
    ftk_status rc;

    *group = (struct offline_group){0};
    if (entry != NULL) {
        databases_dir_name(entry, name);
        FTK_TRY(offline__database_path(node->dir, name, &group->path));
        FTK_TRY(databases_position_read(group->path, entry->id, &group->index, &group->cursor));
    } else {
        FTK_TRY(ftk_path_join(node->dir, OFFLINE_REDIS_DIR, &group->path));
        FTK_TRY(machine_position(node->redis.machine, 1, &at, NULL));
        group->index = at.index;
        group->cursor.term = at.term;
    }
    group->last = group->index;
    group->last_term = group->cursor.term;
    if (node->streams != NULL && group->index > 0)
        log_compare(node->streams, entry, group);
out:
    return rc;
}

static bool
has_position(const struct offline_node *node, const struct catalog_database *copy)
{
    struct offline_group group;
    ftk_status rc = offline__group_find(node, copy, &group);

    ftk_free(group.path);
    return rc != FTK_OK || group.index != 0;
}

uint32_t
offline__node_id(const struct offline_node *node)
{
    struct ftk_reader record = {0};

    if (node->streams == NULL)
        return 0;
    record.left = rfl_stream_info(node->streams, 0).state;
    ftk_reader_span(&record, NODE_ID_OFFSET);
    return ftk_reader_u32(&record);
}

/* Without the log the node's id is unknown, and only the directories show what it has. */
static bool
copy_find(const struct offline_node *node, const struct layout_database *database, uint32_t n,
          struct catalog_database *copy)
{
    const struct layout_partition *partition = layout_entry(database, n);

    if (node->streams != NULL)
        return catalog_copy(database, n, offline__node_id(node), copy);
    for (uint32_t i = 0; i <= database->copies; i++) {
        uint32_t id = i < database->copies ? partition->nodes[i] : partition->move.to;

        if (catalog_copy(database, n, id, copy) && has_position(node, copy))
            return true;
    }
    return false;
}

bool
offline__entry_find(const struct offline_node *node, uint32_t group, struct catalog_database *entry)
{
    const struct layout_database *database = layout_find_group(&node->layout, group);
    struct ftk_reader reader = catalog_begin(ftk_buffer_span(&node->catalog));

    if (database != NULL)
        return copy_find(node, database, layout_entry_of(database, group), entry);
    while (catalog_next(&reader, entry)) {
        if (entry->id == group)
            return true;
    }
    return false;
}

static bool
is_in(const struct catalog_database *entry, const char *dir_name)
{
    char name[DATABASES_DIR_NAME_BYTES];

    databases_dir_name(entry, name);
    return strcmp(name, dir_name) == 0;
}

static bool
entry_find(const struct offline_node *node, const char *dir_name, struct catalog_database *entry)
{
    struct ftk_reader reader = catalog_begin(ftk_buffer_span(&node->catalog));

    while (catalog_next(&reader, entry)) {
        if (is_in(entry, dir_name))
            return true;
    }
    for (uint32_t i = 0; i < node->layout.database_count; i++) {
        const struct layout_database *database = &node->layout.databases[i];

        for (uint32_t n = 0; n < layout_entry_count(database); n++) {
            if (copy_find(node, database, n, entry) && is_in(entry, dir_name))
                return true;
        }
    }
    return false;
}

ftk_status
offline__members_read(const struct offline_redis *redis, struct members *members_out)
{
    struct ftk_buffer note = {0};
    struct machine_position at;
    ftk_status rc = machine_position(redis->machine, 1, &at, &note);

    if (rc == FTK_OK)
        rc = members_decode(ftk_buffer_span(&note), members_out);
    ftk_buffer_release(&note);
    return rc;
}

/* Another member may have commits that never reached this node.  A note in the log may add one. */
static ftk_status
alone_check(const struct offline_node *node)
{
    struct offline_group group = {0};
    struct members members;
    bool is_alone;
    ftk_status rc;

    FTK_TRY(offline__group_find(node, NULL, &group));
    FTK_TRY(offline__members_read(&node->redis, &members));
    is_alone = members.count == 1 && !group.gap;
    for (uint64_t index = group.index + 1; index <= group.last; index++)
        is_alone &= rfl_stream_describe(node->streams, group.stream, index).type != MACHINE_NOTE;
    if (!is_alone)
        rc = FTK_ANSWER(FTK_STATE, "other members of its cluster may have later commits");
out:
    ftk_free(group.path);
    return rc;
}

ftk_status
offline_complete_check(const char *dir, const char *name, const kiln_secret *secret)
{
    struct offline_group group = {0};
    struct catalog_database entry;
    struct offline_node node;
    ftk_status rc;

    FTK_TRY(offline__node_open(dir, secret, &node));
    FTK_TRY(offline__log_open(&node));
    if (name != NULL && !entry_find(&node, name, &entry))
        FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "the node's catalog has no database %.100s", name));
    FTK_TRY(offline__group_find(&node, name != NULL ? &entry : NULL, &group));
    if (group.gap)
        rc = FTK_ANSWER(FTK_CORRUPT, "the database is older than the start of the log");
    else if (group.unapplied > 0)
        rc = FTK_FAIL(FTK_STATE, "its last checkpoint lacks %llu later entries in the node's log",
                      (unsigned long long)group.unapplied);
    else
        rc = alone_check(&node);
out:
    ftk_free(group.path);
    offline__node_close(&node);
    return rc;
}
