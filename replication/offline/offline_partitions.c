/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/offline/offline_partitions.c -- the survivors' copies become a partitioned database.
 *
 * Each copy is first recovered under the number of its old group.  The copies then show which side
 * of a split is complete, and those of that side get their names in the new cluster.
 *
 * The new layout is that of a revival from node 1 (node/node_revival.c).  The other places of each
 * partition are *vacant*: they name ids that no member has.  Ordinary moves fill them once the
 * cluster has enough nodes.
 */
#include <inttypes.h>
#include <stdio.h>

#include "batch/partition_remains.h"
#include "ftk/mem.h"
#include "protocol/partitions/partition_schema.h"
#include "replication/offline/offline_internal.h"

enum { FOUNDER = 1 };

struct copy {
    uint32_t group;
    char *path;
    struct offline_outcome outcome;
    struct partition_remains remains;
    struct copy *next;
};

/* The recovery of one database. */
struct salvage {
    struct offline_run *run;
    struct copy *copies; /* of the groups that were tried so far */
};

/* ---- copies ---- */

static ftk_status
remains_take(const struct offline_run *run, struct copy *copy)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *db = NULL;
    ftk_status rc;

    options.flags =
        KILN_EXTERNAL_LOG | KILN_NO_WARM | KILN_NO_COMPACT | KILN_NO_MONITOR | KILN_MANUAL_TASKS;
    options.secret = run->place.secret;
    FTK_TRY(kiln_open(copy->path, &options, &db));
    rc = partition_remains_take(db, &copy->remains);
out:
    FTK_KEEP_FIRST(kiln_close(db));
    return rc;
}

/* The copy of entry n.  It is recovered at the first call. */
static ftk_status
copy_get(struct salvage *salvage, const struct layout_database *database, uint32_t n,
         struct copy **copy_out)
{
    char name[sizeof(".4294967295")];
    struct copy *copy = salvage->copies;
    ftk_status rc;

    while (copy != NULL && copy->group != layout_group(database, n))
        copy = copy->next;
    if ((*copy_out = copy) != NULL)
        return FTK_OK;
    FTK_TRY(FTK_NEW(&copy));
    copy->group = layout_group(database, n);
    copy->next = salvage->copies;
    *copy_out = salvage->copies = copy;
    snprintf(name, sizeof(name), ".%" PRIu32, copy->group);
    FTK_TRY(ftk_path_join(salvage->run->databases, name, &copy->path));
    FTK_TRY(offline__replica_recover(salvage->run, copy->group, copy->path, &copy->outcome));
    if (copy->outcome.result.lost != NULL)
        goto out;
    FTK_TRY(remains_take(salvage->run, copy));
    if (layout_entry(database, n)->group != 0 && !copy->remains.is_filled)
        copy->outcome.result.lost = "its copy missed the end of the split that created it";
out:
    return rc;
}

/* A copy that was not renamed is removed. */
static void
copies_release(struct salvage *salvage)
{
    for (struct copy *copy; (copy = salvage->copies) != NULL;) {
        salvage->copies = copy->next;
        if (copy->path != NULL)
            offline__tree_remove(copy->path);
        partition_remains_release(&copy->remains);
        ftk_free(copy->path);
        ftk_free(copy);
    }
}

/* ---- which partitions the database has ---- */

/* The successors may already have taken writes, if the catalog lags behind them. */
static ftk_status
split_settle(struct salvage *salvage, struct layout_database *database)
{
    struct copy *source, *first, *second;
    ftk_status rc = FTK_OK;

    if (!database->split.runs || !database->split.seals)
        return FTK_OK;
    FTK_TRY(copy_get(salvage, database, database->split.source, &source));
    if (source->outcome.result.lost == NULL && !source->remains.was_sealed)
        goto out;
    FTK_TRY(copy_get(salvage, database, database->partition_count, &first));
    FTK_TRY(copy_get(salvage, database, database->partition_count + 1, &second));
    if (first->outcome.result.lost == NULL && second->outcome.result.lost == NULL)
        rc = layout_split_end(database);
out:
    return rc;
}

/* *missing_out counts the partitions without a usable copy. */
static ftk_status
copies_collect(struct salvage *salvage, struct layout_database *database, uint32_t *missing_out)
{
    struct copy *copy;
    ftk_status rc;

    *missing_out = 0;
    FTK_TRY(split_settle(salvage, database));
    for (uint32_t n = 0; n < database->partition_count; n++) {
        FTK_TRY(copy_get(salvage, database, n, &copy));
        *missing_out += copy->outcome.result.lost != NULL;
    }
out:
    return rc;
}

/* ---- the new database ---- */

static void
partition_refound(struct layout_partition *partition, uint32_t copies)
{
    partition->revision = 1;
    partition->leader = FOUNDER;
    partition->floor_term = UINT64_C(1) << LAYOUT_TERM_BITS;
    for (uint32_t i = 0; i < copies; i++) {
        partition->nodes[i] = partition->founders[i] = partition->planned[i] = FOUNDER + i;
        partition->since[i] = i > 0 ? partition->revision : 0;
    }
}

static ftk_status
database_add(struct offline_run *run, const struct layout_database *old,
             struct layout_database **database_out)
{
    struct layout_database wish = *old;
    ftk_status rc;

    wish.id = run->id_next;
    if (!old->split.is_used)
        wish.partitions = NULL;
    FTK_TRY(layout_database_add(&run->layout, &wish, database_out));
    run->id_next += old->partition_count;
    (*database_out)->split.above = old->split.above;
    for (uint32_t n = 0; n < old->partition_count; n++)
        partition_refound(&(*database_out)->partitions[n], old->copies);
out:
    return rc;
}

/* A partition applies only committed states, but may have one that the survivors' catalog lacks. */
static ftk_status
schema_advance(struct layout_database *database, struct ftk_span offer)
{
    struct partition_schema_state own, offered;
    ftk_status rc;

    FTK_TRY(partition_schema_state_decode(ftk_buffer_span(&database->schema), &own));
    FTK_TRY(partition_schema_state_decode(offer, &offered));
    if (offered.revision <= own.revision)
        goto out;
    database->schema_version = offered.revision;
    ftk_buffer_clear(&database->schema);
    ftk_buffer_add(&database->schema, offer.bytes, offer.size);
    rc = ftk_buffer_status(&database->schema);
out:
    return rc;
}

static ftk_status
copy_install(struct offline_run *run, struct layout_database *database, uint32_t n,
             const struct copy *copy)
{
    struct offline_result result = copy->outcome.result;
    char name[DATABASES_DIR_NAME_BYTES];
    struct catalog_database entry;
    const bool is_hosted = catalog_copy(database, n, FOUNDER, &entry);
    char *path = NULL;
    ftk_status rc;

    FTK_ASSERT(is_hosted && entry.since == 0);
    databases_dir_name(&entry, name);
    FTK_TRY(ftk_path_join(run->databases, name, &path));
    if (result.lost == NULL) {
        FTK_TRY(schema_advance(database, ftk_buffer_span(&copy->remains.state)));
        FTK_TRY(offline__rename(copy->path, path));
        FTK_TRY(offline__dir_sync(path, CHANGES_REPLICA_FILE));
    }
    result.kind = OFFLINE_PARTITION;
    result.name = entry.name;
    run->recovery->report(run->recovery->context, &result);
out:
    ftk_free(path);
    return rc;
}

/* The new cluster finishes each prepared part as its home decides (batch/README.md). */
static ftk_status
parts_count(struct salvage *salvage, const struct layout_database *old,
            struct offline_result *result)
{
    struct copy *copy, *home;
    ftk_status rc = FTK_OK;

    for (uint32_t n = 0; n < old->partition_count; n++) {
        const struct batch_pending *parts;

        FTK_TRY(copy_get(salvage, old, n, &copy));
        parts = (const void *)copy->remains.parts.bytes;
        for (size_t i = 0; i < copy->remains.parts.size / sizeof(*parts); i++) {
            result->prepared++;
            if (parts[i].home >= old->partition_count)
                continue;
            FTK_TRY(copy_get(salvage, old, parts[i].home, &home));
            result->decided +=
                batch_is_decided(ftk_buffer_span(&home->remains.decided), n, parts[i].serial);
        }
    }
out:
    return rc;
}

static ftk_status
database_install(struct salvage *salvage, const struct layout_database *old, struct ftk_span schema,
                 struct offline_result *result)
{
    struct layout_database *database;
    struct copy *copy;
    ftk_status rc;

    FTK_TRY(database_add(salvage->run, old, &database));
    FTK_TRY(schema_advance(database, schema));
    for (uint32_t n = 0; n < old->partition_count; n++) {
        FTK_TRY(copy_get(salvage, old, n, &copy));
        FTK_TRY(copy_install(salvage->run, database, n, copy));
    }
    result->schema = ftk_buffer_span(&database->schema);
    rc = parts_count(salvage, old, result);
out:
    return rc;
}

ftk_status
offline__partitions_recover(struct offline_run *run, struct layout_database *newest,
                            struct layout_database *earlier, bool is_dropped)
{
    struct offline_result result = {
        .kind = OFFLINE_PARTITIONED, .name = newest->name, .dropped = is_dropped};
    struct salvage salvage = {.run = run};
    struct layout_database *chosen = newest;
    uint32_t missing, missing_earlier = UINT32_MAX;
    ftk_status rc;

    FTK_TRY(copies_collect(&salvage, newest, &missing));
    /* A node keeps the source of a split until a checkpoint has the split's end. */
    if (missing > 0 && earlier != NULL)
        FTK_TRY(copies_collect(&salvage, earlier, &missing_earlier));
    if (missing_earlier == 0) {
        chosen = earlier;
        missing = 0;
    }
    result.count = chosen->partition_count;
    result.missing = missing;
    result.copies = chosen->copies;
    if (missing == chosen->partition_count)
        result.lost = "no survivor has any of its partitions";
    else
        FTK_TRY(database_install(&salvage, chosen, ftk_buffer_span(&newest->schema), &result));
    run->recovery->report(run->recovery->context, &result);
out:
    copies_release(&salvage);
    return rc;
}
