/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_bundle_backup.c -- kiln backup of a cluster's address.
 *
 * The parts are saved one after another, each as by a command of its own.  So each has every commit
 * that was acknowledged before the command began, but they are not of one instant.
 */
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "ftk/temp_file.h"
#include "utils/base/kiln_address.h"
#include "utils/base/kiln_terminal.h"
#include "utils/cluster/kiln_backup_set.h"
#include "utils/cluster/kiln_bundle.h"
#include "utils/cluster/kiln_remote.h"
#include "utils/cluster/kiln_remote_backup.h"

enum { ANSWER_MS = 2000 }; /* for a connection, or a node's status */

struct backup {
    const struct utils_call *call;
    struct utils_bundle bundle, base; /* the base has no parts if the backup is full */
    int result;                       /* of a part that has failed, and has reported why */
};

static ftk_status
part_save(struct backup *backup, const char *dir, struct utils_bundle_part *part)
{
    char path[PATH_MAX], since[PATH_MAX];
    struct utils_call call = *backup->call;
    struct ftk_buffer url = {0};
    ftk_status rc;

    FTK_TRY(utils_interrupt_status());
    FTK_TRY(utils_bundle_url(call.arguments[0], part->name, &url));
    FTK_TRY(utils_bundle_path(dir, part->name, path));
    call.values[UTILS_SINCE] = NULL;
    if (utils_bundle_find(&backup->base, part->name) != NULL) {
        FTK_TRY(utils_bundle_path(backup->base.path, part->name, since));
        call.values[UTILS_SINCE] = since;
    }
    call.arguments = (char *[]){(char *)url.bytes, path, NULL};
    backup->result = utils_remote_part_backup(&call);
    if (backup->result != UTILS_OK)
        FTK_TRY(FTK_FAIL(FTK_STATE, "nothing was saved, because the backup of %s%s failed",
                         part->name[0] == 0 ? "the Redis data" : "database ", part->name));
    rc = utils_bundle_part_read(dir, part);
out:
    ftk_buffer_release(&url);
    return rc;
}

static ftk_status
contents_write(void *context, const char *dir)
{
    struct backup *backup = context;
    char databases[PATH_MAX];
    ftk_status rc;

    if (snprintf(databases, sizeof(databases), "%s/" UTILS_BUNDLE_DATABASES, dir) >= PATH_MAX)
        FTK_TRY(FTK_ANSWER(FTK_INVALID, "the path of the backup is too long"));
    if (mkdir(databases, 0700) != 0)
        FTK_TRY(utils_file_fail(databases));
    for (uint32_t n = 0; n < backup->bundle.count; n++)
        FTK_TRY(part_save(backup, dir, &backup->bundle.parts[n]));
    backup->bundle.path = dir;
    rc = utils_bundle_write(&backup->bundle);
out:
    backup->bundle.path = backup->call->arguments[1];
    return rc;
}

static void
contents_remove(const char *dir)
{
    static const char *const names[] = {UTILS_BUNDLE_MANIFEST, UTILS_BUNDLE_REDIS,
                                        UTILS_BUNDLE_REDIS ".partial", UTILS_BUNDLE_DATABASES};
    char path[PATH_MAX];

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if (snprintf(path, sizeof(path), "%s/%s", dir, names[i]) < PATH_MAX)
            (void)ftk_tree_remove(path);
}

static ftk_status
parts_list(const struct utils_inventory *inventory, struct utils_bundle *bundle)
{
    const char *names = (const char *)inventory->names.bytes;
    size_t capacity = 1;
    ftk_status rc;

    for (size_t at = 0; at < inventory->names.size; at++)
        capacity += names[at] == 0;
    FTK_TRY(FTK_NEW_ARRAY(&bundle->parts, capacity));
    bundle->has_redis_data = inventory->has_redis_data;
    bundle->count = 1;
    for (size_t at = 0; at < inventory->names.size; at += strlen(names + at) + 1) {
        const struct ftk_span text = {(const uint8_t *)names + at, strlen(names + at)};
        struct partition_name name;

        FTK_TRY(partition_name_parse(text, &name)); /* it becomes a path */
        memcpy(bundle->parts[bundle->count++].name, name.database, sizeof(name.database));
    }
out:
    return rc;
}

static int
bundle_save(const struct utils_call *call, const struct utils_inventory *inventory,
            uint64_t begun_ns)
{
    struct backup backup = {.call = call, .bundle.begun_ns = begun_ns};
    const struct utils_contents contents = {contents_write, contents_remove, &backup};
    ftk_status rc;

    if (strcmp(call->arguments[1], "-") == 0)
        return utils_usage_fault(call, "the backup of a cluster with databases is a directory, and "
                                       "cannot go to standard output; name one database, or add "
                                       "--redis");
    if (utils_given(call, UTILS_SINCE))
        FTK_TRY(utils_bundle_read(call->values[UTILS_SINCE], &backup.base));
    backup.bundle.since = backup.base.id;
    FTK_TRY(parts_list(inventory, &backup.bundle));
    rc = utils_directory_create(call->arguments[1], &contents);
out:
    if (rc == FTK_OK)
        backup.result = utils_bundle_show(call, &backup.bundle, false);
    else
        utils_complain(call, "%s", ftk_error_last()->text);
    utils_bundle_release(&backup.bundle);
    utils_bundle_release(&backup.base);
    return rc != FTK_OK && backup.result == UTILS_OK ? UTILS_FAILED : backup.result;
}

/* A chain that began as a bundle continues as one, even if its databases were dropped. */
static bool
needs_bundle(const struct utils_call *call, const struct utils_inventory *inventory)
{
    if (inventory->names.size > 0)
        return true;
    return utils_given(call, UTILS_SINCE) && utils_is_bundle(call->values[UTILS_SINCE]);
}

int
utils_bundle_backup(const struct utils_call *call)
{
    const uint64_t begun_ns = ftk_clock_wall_ns();
    const bool is_redis_only = utils_given(call, UTILS_REDIS);
    struct utils_inventory inventory = {0};
    struct utils_remote remote;
    int result;

    if (utils_url_has_database(call->arguments[0]) && is_redis_only)
        return utils_usage_fault(call, "--redis takes an address without a database");
    if (utils_url_has_database(call->arguments[0]) || is_redis_only)
        return utils_remote_backup(call);
    result = utils_remote_open_url(call, call->arguments[0], ANSWER_MS, &remote);
    if (result == UTILS_OK && utils_inventory_take(call, &remote, &inventory) != FTK_OK)
        result = utils_complain(call, "%s", ftk_error_last()->text);
    utils_remote_close(&remote);
    if (result == UTILS_OK && needs_bundle(call, &inventory))
        result = bundle_save(call, &inventory, begun_ns);
    else if (result == UTILS_OK)
        result = utils_remote_backup(call);
    ftk_buffer_release(&inventory.names);
    return result;
}
