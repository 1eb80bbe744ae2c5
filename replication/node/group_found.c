/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/group_found.c -- the first state of a new cluster.
 *
 * A group begins with a state whose configuration names only the founder, as if from a snapshot.
 * The directory may already have contents, restored from a backup or recovered from a survivor.
 * The founder then keeps the Redis data, the users and the recovered databases, which are its
 * *seeds*.  It replaces the old cluster's configuration and catalog in one transaction.  After a
 * crash before that is durable, the next start repeats it.
 */
#include "replication/node/cluster_node_internal.h"

/* What the new cluster keeps of the directory. */
struct heritage {
    bool is_recovered;
    struct ftk_buffer seeds;   /* their names, each with a terminating zero */
    struct ftk_buffer catalog; /* the old one */
    struct layout layout;      /* its partitioned databases that have seeds */
};

static const char *
seed_next(const struct heritage *heritage, const char *seed)
{
    const char *first = (const char *)heritage->seeds.bytes;
    const size_t at = seed != NULL ? (size_t)(seed - first) + strlen(seed) + 1 : 0;

    return at < heritage->seeds.size ? first + at : NULL;
}

static bool
has_partitions(const struct heritage *heritage, const char *name)
{
    for (const char *seed = NULL; (seed = seed_next(heritage, seed)) != NULL;) {
        if (strncmp(seed, name, strlen(name)) == 0 && seed[strlen(name)] == '.')
            return true;
    }
    return false;
}

/* Release it also after an error. */
static ftk_status
heritage_read(const struct node *node, struct heritage *heritage)
{
    const struct node_databases *databases = &node->options.databases;
    struct layout *layout = &heritage->layout;
    ftk_status rc = FTK_ANSWER(FTK_NOTFOUND, "the node has no recovered partitions");

    *heritage = (struct heritage){0};
    if (databases->seeds != NULL)
        rc = databases->seeds(databases->context, &heritage->seeds);
    heritage->is_recovered = rc == FTK_OK;
    if (rc != FTK_NOTFOUND)
        FTK_TRY(rc);
    FTK_TRY(machine_catalog(node->options.machine, &heritage->catalog));
    FTK_TRY(catalog_check(ftk_buffer_span(&heritage->catalog)));
    FTK_TRY(catalog_layout(ftk_buffer_span(&heritage->catalog), layout));
    for (uint32_t i = layout->database_count; i-- > 0;) {
        if (!has_partitions(heritage, layout->databases[i].name))
            layout_database_remove(layout, &layout->databases[i]);
    }
out:
    return rc;
}

static void
heritage_release(struct heritage *heritage)
{
    ftk_buffer_release(&heritage->seeds);
    ftk_buffer_release(&heritage->catalog);
    layout_release(&heritage->layout);
}

/* Move `catalog` to `before`, and return those bytes. */
static struct ftk_span
catalog_shift(struct ftk_buffer *catalog, struct ftk_buffer *before)
{
    ftk_buffer_release(before);
    *before = *catalog;
    *catalog = (struct ftk_buffer){0};
    return ftk_buffer_span(before);
}

/* Leaves `catalog` empty if the cluster can stay at version 1. */
static ftk_status
catalog_make(const struct heritage *heritage, struct ftk_span members, struct ftk_buffer *catalog)
{
    struct catalog_database entry = {.founder = 1, .seeded = true, .members = members};
    struct ftk_buffer before = {0};
    ftk_status rc = FTK_OK;

    if (heritage->catalog.size > 0)
        FTK_TRY(catalog_empty(ftk_buffer_span(&heritage->catalog), catalog));
    if (heritage->layout.database_count > 0)
        FTK_TRY(catalog_set_layout(catalog_shift(catalog, &before), &heritage->layout, catalog));
    for (const char *seed = NULL; (seed = seed_next(heritage, seed)) != NULL;) {
        if (strchr(seed, '.') != NULL)
            continue;
        memcpy(entry.name, seed, strlen(seed) + 1);
        FTK_TRY(catalog_add(catalog_shift(catalog, &before), &entry, catalog));
    }
out:
    ftk_buffer_release(&before);
    return rc;
}

/* The ids of vacant places count as removed, so no new member is taken for a founder of a group. */
static ftk_status
members_make(const struct node *node, const struct layout *layout, struct ftk_buffer *bytes)
{
    struct members members = {.id_next = 2, .count = 1, .at = {{.id = 1, .voter = true}}};

    for (uint32_t i = 0; i < layout->database_count; i++)
        members.id_next = (uint32_t)max_u64(members.id_next, 1 + layout->databases[i].copies);
    memcpy(members.cluster, node->identity.cluster, MEMBERS_UUID_BYTES);
    memcpy(members.at[0].uuid, node->identity.uuid, MEMBERS_UUID_BYTES);
    memcpy(members.at[0].peer_address, node->peer_address, MEMBERS_ADDRESS_MAX);
    memcpy(members.at[0].client_address, node->client_address, MEMBERS_ADDRESS_MAX);
    members_encode(&members, bytes);
    return ftk_buffer_status(bytes);
}

/* *is_recovered_out: the directory comes from a recovery. */
static ftk_status
contents_make(const struct node *node, struct ftk_buffer *members, struct ftk_buffer *catalog,
              bool *is_recovered_out)
{
    struct heritage heritage;
    ftk_status rc;

    FTK_TRY(heritage_read(node, &heritage));
    FTK_TRY(members_make(node, &heritage.layout, members));
    rc = catalog_make(&heritage, ftk_buffer_span(members), catalog);
out:
    *is_recovered_out = heritage.is_recovered;
    heritage_release(&heritage);
    return rc;
}

ftk_status
found_check(const struct node *node, uint8_t predecessor_out[MEMBERS_UUID_BYTES],
            bool *succeeds_out)
{
    struct ftk_buffer members = {0}, catalog = {0}, note = {0};
    struct machine_position at;
    struct members old;
    ftk_status rc;

    FTK_TRY(contents_make(node, &members, &catalog, succeeds_out));
    FTK_TRY(machine_position(node->options.machine, 1, &at, &note));
    *succeeds_out &= at.index > 0;
    if (!*succeeds_out)
        goto out;
    FTK_TRY(members_decode(ftk_buffer_span(&note), &old));
    memcpy(predecessor_out, old.cluster, MEMBERS_UUID_BYTES);
out:
    ftk_buffer_release(&members);
    ftk_buffer_release(&catalog);
    ftk_buffer_release(&note);
    return rc;
}

static void
missing_databases_warn(const struct node *node, struct ftk_span catalog)
{
    struct catalog_database entry, kept;
    struct ftk_buffer old = {0};
    struct ftk_reader reader;
    struct layout layout, recovered;

    (void)machine_catalog(node->options.machine, &old); /* catalog_make has checked it */
    for (reader = catalog_begin(ftk_buffer_span(&old)); catalog_next(&reader, &entry);) {
        if (!catalog_find(catalog, entry.name, &kept))
            ftk_log(node->options.log, FTK_LOG_WARNING,
                    "the old cluster also had the database %s: restore it with kiln restore "
                    "kiln://%s/%s FILE",
                    entry.name, node->client_address, entry.name);
    }
    (void)catalog_layout(ftk_buffer_span(&old), &layout);
    (void)catalog_layout(catalog, &recovered);
    for (uint32_t i = 0; i < layout.database_count; i++) {
        if (layout_find(&recovered, layout.databases[i].name) == NULL)
            ftk_log(node->options.log, FTK_LOG_WARNING,
                    "the old cluster also had the partitioned database %s: add nodes, then restore "
                    "it",
                    layout.databases[i].name);
    }
    layout_release(&recovered);
    layout_release(&layout);
    ftk_buffer_release(&old);
}

static ftk_status
state_make(struct group *group, struct machine_position at)
{
    struct node *node = group->node;
    struct machine_entry entries[2] = {
        {.shard = group->id, .type = MACHINE_NOTE, .index = at.index + 1, .term = at.term + 1},
        {.shard = group->id, .type = MACHINE_CATALOG, .index = at.index + 2, .term = at.term + 1}};
    struct ftk_buffer members = {0}, catalog = {0};
    bool is_recovered;
    ftk_status rc;

    if (group->id == 1)
        FTK_TRY(contents_make(node, &members, &catalog, &is_recovered));
    else
        FTK_TRY(members_make(node, &(struct layout){0}, &members));
    entries[0].bytes = ftk_buffer_span(&members);
    if (group->id == 1) {
        entries[1].bytes = ftk_buffer_span(&catalog);
        missing_databases_warn(node, entries[1].bytes);
    }
    if (at.index > 0) {
        ftk_log(node->options.log, FTK_LOG_INFO,
                "the new cluster starts with the %llu Redis keys in the directory",
                (unsigned long long)at.keys);
        FTK_TRY(machine_import_begin(node->options.machine, group->id)); /* drop a partial one */
    }
    rc = machine_apply(node->options.machine, entries, catalog.size > 0 ? 2 : 1);
out:
    ftk_buffer_release(&members);
    ftk_buffer_release(&catalog);
    return rc;
}

ftk_status
group_found(struct group *group, bool *founded_out)
{
    struct node *node = group->node;
    struct machine_position at;
    struct members members = {0};
    struct ftk_buffer note = {0};
    ftk_status rc;

    FTK_ASSERT(node->identity.founder && !group_is_database(group));
    *founded_out = false;
    FTK_TRY(machine_position(node->options.machine, group->id, &at, &note));
    if (at.index > 0)
        FTK_TRY(members_decode(ftk_buffer_span(&note), &members));
    *founded_out = memcmp(members.cluster, node->identity.cluster, MEMBERS_UUID_BYTES) != 0;
    if (*founded_out)
        rc = state_make(group, at);
out:
    ftk_buffer_release(&note);
    return rc;
}
