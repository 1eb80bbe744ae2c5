/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_bundle_restore.c -- kiln restore, backup verify and backup info of a bundle.
 *
 * A running cluster can take databases, but no Redis data: a new cluster is founded on that.  So a
 * restore of everything is one command to NODE/db, and then one to the new cluster's address.
 */
#include <libgen.h>
#include <string.h>

#include "engine/backup/backup_format.h"
#include "engine/page/header.h"
#include "ftk/mem.h"
#include "utils/base/kiln_address.h"
#include "utils/base/kiln_secret.h"
#include "utils/base/kiln_terminal.h"
#include "utils/cluster/kiln_backup_set.h"
#include "utils/cluster/kiln_backup_stream.h"
#include "utils/cluster/kiln_bundle.h"
#include "utils/cluster/kiln_remote_backup.h"

enum { ANSWER_MS = 2000 }; /* for a connection, or a node's status */

/* Bundles of which each is based on the one before. */
struct chain {
    const struct utils_call *call;
    size_t count;
    struct utils_bundle *bundles, *last;
    char (*paths)[PATH_MAX]; /* of the current part, one for each bundle */
    char **words;            /* a target, then those of the paths that the part needs */
};

/* ---- the chain ---- */

static ftk_status
parts_check(const struct utils_bundle *bundle)
{
    ftk_status rc = FTK_OK;

    for (uint32_t n = 0; n < bundle->count; n++) {
        struct utils_bundle_part found = bundle->parts[n];
        char path[PATH_MAX];

        FTK_TRY(utils_bundle_path(bundle->path, found.name, path));
        FTK_TRY(utils_bundle_part_read(bundle->path, &found));
        if (found.id != bundle->parts[n].id)
            FTK_TRY(
                FTK_FAIL(FTK_CORRUPT, "%.150s is not the backup that the manifest lists", path));
    }
out:
    return rc;
}

static ftk_status
chain_read(char *const *paths, size_t count, struct chain *chain)
{
    ftk_status rc;

    FTK_TRY(FTK_NEW_ARRAY(&chain->bundles, count));
    chain->count = count;
    chain->last = &chain->bundles[count - 1];
    FTK_TRY(FTK_NEW_ARRAY(&chain->paths, count));
    FTK_TRY(FTK_NEW_ARRAY(&chain->words, count + 2));
    for (size_t i = 0; i < count; i++) {
        FTK_TRY(utils_bundle_read(paths[i], &chain->bundles[i]));
        if (i > 0 && chain->bundles[i].since != chain->bundles[i - 1].id)
            FTK_TRY(FTK_FAIL(FTK_INVALID,
                             "%.80s is not based on %.80s; list a full backup, then its "
                             "incremental ones in order",
                             paths[i], paths[i - 1]));
    }
out:
    return rc;
}

static void
chain_release(struct chain *chain)
{
    for (size_t i = 0; i < chain->count; i++)
        utils_bundle_release(&chain->bundles[i]);
    ftk_free(chain->bundles);
    ftk_free(chain->paths);
    ftk_free((void *)chain->words);
}

/* The first bundle that the part of bundle `last` needs. */
static size_t
chain_first(const struct chain *chain, size_t last, const char *name)
{
    size_t first = last;

    while (first > 0 && utils_bundle_find(&chain->bundles[first], name)->incremental &&
           utils_bundle_find(&chain->bundles[first - 1], name) != NULL)
        first--;
    return first;
}

/* Put the paths that the part of bundle `last` needs into `words`, from 1 on. */
static ftk_status
paths_list(struct chain *chain, size_t last, const char *name, size_t *count_out)
{
    const size_t first = chain_first(chain, last, name);
    ftk_status rc = FTK_OK;

    *count_out = last + 1 - first;
    for (size_t i = 0; i < *count_out; i++) {
        FTK_TRY(utils_bundle_path(chain->bundles[first + i].path, name, chain->paths[i]));
        chain->words[1 + i] = chain->paths[i];
    }
    chain->words[1 + *count_out] = NULL;
out:
    return rc;
}

/* ---- verifying ---- */

static int
part_verify(struct chain *chain, size_t last, const char *name)
{
    kiln_restore_options options = KILN_RESTORE_OPTIONS_INIT;
    struct utils_secrets secrets = {0};
    int result = UTILS_OK;
    ftk_status rc;

    FTK_TRY(paths_list(chain, last, name, &options.count));
    if (utils_is_set(chain->paths[0])) {
        result = utils_chain_verify(chain->call, chain->words + 1, options.count);
        goto out;
    }
    FTK_TRY(utils_secrets_take(chain->call, chain->paths[0], &secrets));
    options.paths = (const char *const *)chain->words + 1;
    options.progress = utils_staging_is_interrupted;
    options.secret = secrets.old;
    rc = kiln_backup_verify(&options, NULL);
out:
    if (rc != FTK_OK)
        result = utils_fail(chain->call, rc, "not verified");
    utils_secrets_release(&secrets);
    return result;
}

/* A part that the next bundle continues is verified with that one. */
static bool
is_continued(const struct chain *chain, size_t index, const char *name)
{
    const struct utils_bundle_part *next =
        index + 1 < chain->count ? utils_bundle_find(&chain->bundles[index + 1], name) : NULL;

    return next != NULL && next->incremental;
}

static int
chain_verify(struct chain *chain)
{
    if (utils_given(chain->call, UTILS_ARCHIVE) || utils_given(chain->call, UTILS_LOST_LOG))
        return utils_usage_fault(chain->call, "a cluster has no archived log");
    for (size_t i = 0; i < chain->count; i++) {
        if (parts_check(&chain->bundles[i]) != FTK_OK)
            return utils_complain(chain->call, "not verified: %s", ftk_error_last()->text);
        for (uint32_t n = 0; n < chain->bundles[i].count; n++) {
            const char *name = chain->bundles[i].parts[n].name;
            const int result =
                is_continued(chain, i, name) ? UTILS_OK : part_verify(chain, i, name);

            if (result != UTILS_OK)
                return result;
        }
    }
    return utils_bundle_show(chain->call, chain->last, true);
}

/* ---- restoring one part ---- */

static int
part_restore(struct chain *chain, const char *name, char *target)
{
    struct utils_call call = *chain->call;
    size_t count;

    if (paths_list(chain, chain->count - 1, name, &count) != FTK_OK)
        return utils_complain(&call, "%s", ftk_error_last()->text);
    chain->words[0] = target;
    call.arguments = chain->words;
    call.argument_count = 1 + (int)count;
    return utils_is_url(target) ? utils_remote_restore(&call) : utils_restore(&call);
}

static int
database_restore(struct chain *chain)
{
    char *url = chain->call->arguments[0];
    const char *name = strrchr(url, '/') + 1;

    if (utils_bundle_find(chain->last, name) == NULL)
        return utils_complain(chain->call,
                              "%s has no database %s; to restore one under another name, give "
                              "%s/" UTILS_BUNDLE_DATABASES "/NAME",
                              chain->last->path, name, chain->last->path);
    return part_restore(chain, name, url);
}

/* A node keeps its Redis data in "db", so that name says which part is meant. */
static int
redis_restore(struct chain *chain)
{
    const struct utils_call *call = chain->call;
    const char *path = chain->last->path;
    char dir[PATH_MAX];

    snprintf(dir, sizeof(dir), "%s", call->arguments[0]);
    if (chain->last->count > 1 && strcmp(basename(dir), "db") != 0)
        return utils_complain(call,
                              "%s has several databases, and a directory takes one: give "
                              "%s/" UTILS_BUNDLE_DATABASES "/NAME or %s/" UTILS_BUNDLE_REDIS
                              ", or restore all of them to kiln://HOST:PORT",
                              path, path, path);
    if (utils_conversion_given(call))
        return utils_usage_fault(call, "only a restore to an address converts; restore to the "
                                       "directory, then use kiln copy");

    const int result = part_restore(chain, "", call->arguments[0]);

    if (result == UTILS_OK && chain->last->count > 1 && !utils_given(call, UTILS_JSON))
        printf("next:     start kilnd --new on this Redis data, and restore the databases to its "
               "address\n");
    return result;
}

/* ---- restoring all databases ---- */

/* A restored database names its origin, and its oldest ancestor is the state that was restored. */
static bool
history_includes(const struct db_history *history, const kiln_backup_info *saved)
{
    if (memcmp(history->origin, saved->identity, sizeof(saved->identity)) != 0)
        return false;
    return history->ancestor_count > 0 && history->ancestors[0].txn_id >= saved->txn_id;
}

static bool
member_descends(const struct utils_call *call, struct client_channel *channel, const char *address,
                const kiln_backup_info *saved)
{
    struct utils_stream stream = {.call = call, .channel = channel};
    struct header header;

    if (client_channel_aim(channel, address) != FTK_OK ||
        utils_stream_backup_begin(&stream, "", (struct ftk_span){0}) != FTK_OK)
        return false;
    if (client_channel_call(channel, CLIENT_WORDS("KILN.BACKUP", "NEXT"), KILN_REPLY_BYTES) !=
        FTK_OK)
        return false;
    if (channel->reply->size < MANIFEST_BYTES ||
        header_block_decode((const uint8_t *)channel->reply->data + MANIFEST_HEADER, &header) !=
            FTK_OK)
        return false;
    return history_includes(&header.history, saved);
}

/* The member that founded the cluster must have begun with the backup's Redis data. */
static ftk_status
founder_check(const struct chain *chain, struct utils_remote *remote)
{
    kiln_backup_info saved = {.size = sizeof(saved)};
    struct client_tour tour = {.channel = &remote->channel};
    struct utils_view leader;
    char path[PATH_MAX];
    bool is_found = false;
    ftk_status rc;

    FTK_TRY(utils_bundle_path(chain->last->path, "", path));
    FTK_TRY(kiln_backup_info_read(path, &saved));
    (void)utils_leader_view(remote, &leader); /* the client learns the members */
    while (!is_found && client_tour_next(&tour))
        is_found = member_descends(chain->call, &remote->channel, tour.address, &saved);
    if (!is_found)
        rc = FTK_ANSWER(FTK_STATE,
                        "the backup also has Redis keys or users, and the cluster is "
                        "not founded on this backup: restore it to NODE_DIR/db first, and start "
                        "kilnd --new there; or add --accept-loss to restore only the databases");
out:
    return rc;
}

static ftk_status
target_check(const struct chain *chain, struct utils_remote *remote)
{
    struct utils_inventory inventory = {0};
    ftk_status rc;

    FTK_TRY(utils_inventory_take(chain->call, remote, &inventory));
    for (size_t at = 0; at < inventory.names.size;) {
        const char *name = (const char *)inventory.names.bytes + at;

        if (utils_bundle_find(chain->last, name) != NULL)
            FTK_TRY(FTK_FAIL(FTK_EXISTS,
                             "database %s already exists; drop it, or restore the others one by "
                             "one, each to its address",
                             name));
        at += strlen(name) + 1;
    }
    if (chain->last->has_redis_data && !utils_given(chain->call, UTILS_ACCEPT_LOSS))
        rc = founder_check(chain, remote);
out:
    ftk_buffer_release(&inventory.names);
    return rc;
}

static int
databases_restore(struct chain *chain)
{
    const struct utils_call *call = chain->call;
    struct utils_remote remote;
    int result = utils_remote_open_url(call, call->arguments[0], ANSWER_MS, &remote);

    if (result == UTILS_OK && target_check(chain, &remote) != FTK_OK)
        result = utils_complain(call, "nothing was restored: %s", ftk_error_last()->text);
    utils_remote_close(&remote);
    for (uint32_t n = 1; result == UTILS_OK && n < chain->last->count; n++) {
        const char *name = chain->last->parts[n].name;
        struct ftk_buffer url = {0};

        if (utils_bundle_url(call->arguments[0], name, &url) == FTK_OK)
            result = part_restore(chain, name, (char *)url.bytes);
        else
            result = utils_complain(call, "%s", ftk_error_last()->text);
        if (result != UTILS_OK && n > 1)
            utils_complain(call,
                           "the restore has stopped at database %s; restore it and those that "
                           "kiln backup info lists after it one by one, each to its address",
                           name);
        ftk_buffer_release(&url);
    }
    return result;
}

static int
chain_restore(struct chain *chain)
{
    const char *target = chain->call->arguments[0];

    if (chain->bundles[0].since != 0)
        return utils_complain(chain->call, "%s is incremental; list its full backup first",
                              chain->bundles[0].path);
    if (!utils_is_url(target))
        return redis_restore(chain);
    if (utils_url_has_database(target))
        return database_restore(chain);
    for (size_t i = 0; i < chain->count; i++)
        if (parts_check(&chain->bundles[i]) != FTK_OK)
            return utils_complain(chain->call, "nothing was restored: %s", ftk_error_last()->text);
    return databases_restore(chain);
}

/* ---- the commands ---- */

bool
utils_bundle_takes(const struct utils_call *call)
{
    int (*const run)(const struct utils_call *) = call->command->run;

    if (run == utils_backup_info || run == utils_backup_verify)
        return utils_is_bundle(call->arguments[0]);
    return run == utils_restore && utils_is_bundle(call->arguments[1]);
}

int
utils_bundle_command(const struct utils_call *call)
{
    const int first = call->command->run == utils_restore;
    struct chain chain = {.call = call};
    int result;

    if (chain_read(call->arguments + first, (size_t)(call->argument_count - first), &chain) !=
        FTK_OK)
        result = utils_complain(call, "%s", ftk_error_last()->text);
    else if (call->command->run == utils_restore)
        result = chain_restore(&chain);
    else if (call->command->run == utils_backup_verify)
        result = chain_verify(&chain);
    else
        result = utils_bundle_show(call, chain.last, false);
    chain_release(&chain);
    return result;
}
