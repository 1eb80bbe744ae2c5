/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/follow/follow_cluster_restore.c -- restores from the prefix of a cluster's database, and
 * restores to an address.  A database reaches a cluster through a temporary directory.
 */
#include <string.h>

#include "engine/changes/changes_section.h"
#include "ftk/temp_file.h"
#include "utils/base/kiln_address.h"
#include "utils/base/kiln_secret.h"
#include "utils/cluster/kiln_backup_set.h"
#include "utils/cluster/kiln_remote_backup.h"
#include "utils/cluster/kiln_set_seal.h"
#include "utils/follow/follow_cluster.h"
#include "utils/follow/follow_layout.h"

/* ---- a replicated database ---- */

struct input {
    struct follow_fetch *fetch;
    uint8_t manifest[KILN_BACKUP_MANIFEST_BYTES];
    struct ftk_reader base, log; /* what is fetched, and not passed on yet */
    bool has_log;                /* the base was accepted, and the log has been asked for */
};

static size_t
fetched_take(struct ftk_reader *fetched, void *buffer, size_t size)
{
    size = size < fetched->left.size ? size : fetched->left.size;
    if (size > 0)
        ftk_reader_copy(fetched, buffer, size);
    return size;
}

static kiln_status
base_read(void *context, size_t index, void *buffer, size_t size, size_t *read_out)
{
    struct input *input = context;

    (void)index;
    *read_out = fetched_take(&input->base, buffer, size);
    return *read_out > 0 ? FTK_OK : follow_fetch_base(input->fetch, buffer, size, read_out);
}

static ftk_status
log_read(void *context, void *buffer, size_t size, size_t *read_out)
{
    struct input *input = context;
    ftk_status rc =
        input->log.left.size == 0 ? follow_fetch_log(input->fetch, &input->log.left) : FTK_OK;

    input->has_log = true;
    *read_out = rc == FTK_OK ? fetched_take(&input->log, buffer, size) : 0;
    return rc;
}

/* After a change of the cluster's key, the base has the old one and the log the new one. */
static ftk_status
secret_choose(const struct utils_call *call, struct input *input, kiln_secret *both,
              const kiln_secret **secret_out)
{
    kiln_backup_info info = {.size = sizeof(info)};
    size_t size;
    ftk_status rc;

    FTK_TRY(follow_fetch_base(input->fetch, input->manifest, sizeof(input->manifest), &size));
    input->base.left = (struct ftk_span){input->manifest, size};
    FTK_TRY(kiln_backup_info_decode(input->manifest, size, &info));
    FTK_TRY(utils_secret_of_backup(call, &info, secret_out));
    if (*secret_out == NULL && utils_new_secret_given(call) && !utils_is_url(call->arguments[0]))
        FTK_TRY(FTK_FAIL(FTK_INVALID, "a restore to a directory does not encrypt; a new secret "
                                      "only opens the log after a change of the cluster's key"));
    if (*secret_out == NULL)
        goto out;
    *both = **secret_out;
    *secret_out = both;
    rc = utils_secret_new(call, &both->fallback);
out:
    return rc;
}

/* Report that the log does not show which commits precede the target. */
static ftk_status
doubt_report(const struct follow_restore *restore, const struct section_log *log)
{
    char time[FOLLOW_TIME_BYTES];

    if (restore->accepts_loss) {
        utils_complain(restore->call, "note: commits that may precede the target are left out");
        return FTK_OK;
    }
    if (log->is_reordered)
        return FTK_FAIL(FTK_GAP, "a node's clock passed the target and then went back; "
                                 "--accept-loss gives the state when it first passed it");
    return FTK_FAIL(FTK_GAP,
                    "a node had restarted or lagged, so some commits may be before or after the "
                    "target; --to-time %s includes them, and --accept-loss leaves them out",
                    follow_time_text(time, log->unsure_ns));
}

static ftk_status
replicated_restore(struct follow_restore *restore)
{
    const struct utils_call *call = restore->call;
    kiln_restore_options options = KILN_RESTORE_OPTIONS_INIT;
    struct input input = {.fetch = restore->fetch};
    struct section_log log = {.read = log_read, .context = &input, .until_ns = UINT64_MAX};
    const char *paths[] = {NULL};
    kiln_secret both;
    ftk_status rc;

    memcpy(log.identity, restore->identity, sizeof(log.identity));
    log.is_exact = !restore->accepts_loss;
    if (restore->target == KILN_RESTORE_TIME)
        log.until_ns = restore->target_value;
    options.flags = restore->dry_run ? KILN_RESTORE_DRY_RUN : 0;
    options.paths = paths;
    options.count = 1;
    options.read = base_read;
    options.progress = utils_staging_is_interrupted;
    options.context = &input;
    options.rfl_dir = call->values[UTILS_RFL_DIR];
    FTK_TRY(secret_choose(call, &input, &both, &options.secret));
    log.manifest = input.base.left;
    rc = section_restore(restore->destination, &options, &log, &restore->report);
    if (rc == FTK_BAD_SECRET && options.secret != NULL && input.has_log)
        rc = FTK_FAIL(rc, "the cluster's key was changed after the base; give the later one too, "
                          "with --new-key-file or --new-passphrase-file");
    if ((rc == FTK_OK || rc == FTK_GAP) && (log.unsure_ns != 0 || log.is_reordered))
        rc = doubt_report(restore, &log);
out:
    return rc;
}

/* ---- through a temporary directory ---- */

/* Run a command that reports its own errors, with other arguments. */
static ftk_status
command_run(const struct utils_call *call, int (*run)(const struct utils_call *call),
            const char *first, const char *second)
{
    char *arguments[] = {(char *)(uintptr_t)first, (char *)(uintptr_t)second, NULL};
    struct utils_call inner = *call;
    int result;

    inner.arguments = arguments;
    inner.argument_count = 2;
    inner.values[UTILS_TO_TIME] = inner.values[UTILS_TO_TXN] = NULL;
    inner.values[UTILS_ACCEPT_LOSS] = NULL;
    if ((result = run(&inner)) == UTILS_OK)
        return FTK_OK;
    return FTK_FAIL(result == UTILS_BAD_SECRET ? FTK_BAD_SECRET : FTK_STATE,
                    "the backup was downloaded, and then the step above failed");
}

static ftk_status
set_verify(const struct utils_call *call, char *dir)
{
    struct utils_secrets secrets = {0};
    struct utils_chain chain;
    ftk_status rc;

    FTK_TRY(utils_chain_read(&dir, 1, &chain));
    FTK_TRY(utils_chain_secrets(call, &chain, &secrets));
    FTK_TRY(utils_chain_unseal(call, &chain, 0, secrets.old));
    for (uint32_t n = 0; n < chain.sets[0].count; n++)
        FTK_TRY(utils_chain_restore(&chain, n, &secrets, NULL));
out:
    utils_secrets_release(&secrets);
    utils_chain_release(&chain);
    return rc;
}

static ftk_status
set_restore(struct follow_restore *restore, char *dir)
{
    ftk_status rc = follow_set_unpack(restore->fetch, dir);

    restore->report.txn_ns = restore->base_ns;
    if (rc != FTK_OK)
        return rc;
    if (restore->destination == NULL || restore->dry_run)
        return set_verify(restore->call, dir);
    return command_run(restore->call, utils_remote_restore, restore->destination, dir);
}

static ftk_status
staged_restore(enum follow_kind kind, struct follow_restore *restore, const char *dir)
{
    struct follow_restore staged = *restore;
    ftk_status rc;

    staged.destination = dir;
    rc = kind == FOLLOW_DIRECTORY ? follow_directory_restore(&staged) : replicated_restore(&staged);
    restore->report = staged.report;
    if (rc != FTK_OK || restore->dry_run)
        return rc;
    return command_run(restore->call, utils_remote_copy, dir, restore->destination);
}

ftk_status
follow_cluster_restore(enum follow_kind kind, struct follow_restore *restore)
{
    const bool to_address = restore->destination != NULL && utils_is_url(restore->destination);
    struct ftk_error cause;
    char dir[PATH_MAX];
    ftk_status rc;

    FTK_ASSERT(kind != FOLLOW_DIRECTORY || to_address);
    if (to_address &&
        (utils_given(restore->call, UTILS_RFL_DIR) || utils_given(restore->call, UTILS_JSON)))
        return FTK_FAIL(FTK_INVALID, "--rfl-dir and --json need a directory, not an address");
    if (kind != FOLLOW_PARTITIONED && utils_given(restore->call, UTILS_COPIES))
        return FTK_FAIL(FTK_INVALID, "--copies needs the backup of a partitioned database");
    if (!to_address && utils_given(restore->call, UTILS_DECRYPT))
        return FTK_FAIL(FTK_INVALID, "only a restore to an address converts; restore to the "
                                     "directory, then use kiln decrypt");
    if (kind == FOLLOW_REPLICATED && !to_address)
        return replicated_restore(restore);
    if (restore->destination != NULL && !to_address)
        return FTK_FAIL(FTK_INVALID, "a partitioned database is restored to an address");
    if ((rc = ftk_temp_dir_create(NULL, "restore", dir)) != FTK_OK)
        return rc;
    rc =
        kind == FOLLOW_PARTITIONED ? set_restore(restore, dir) : staged_restore(kind, restore, dir);
    cause = *ftk_error_last();
    (void)ftk_tree_remove(dir);
    ftk_error_set(&cause);
    return rc;
}
