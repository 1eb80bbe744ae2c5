/* SPDX-License-Identifier: Apache-2.0 */
/* utils/follow/follow_command.c -- recognizes a prefix, checks the options, and chooses the source
 * or the restorer. */
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "utils/base/kiln_address.h"
#include "utils/base/kiln_secret.h"
#include "utils/base/kiln_terminal.h"
#include "utils/cluster/kiln_backup_set.h"
#include "utils/cluster/kiln_staging.h"
#include "utils/follow/follow_cluster.h"
#include "utils/follow/follow_layout.h"

/* No other kind of backup is such a folder. */
static bool
is_plain_folder(const char *path)
{
    struct stat about;

    return strcmp(path, "-") != 0 && stat(path, &about) == 0 && S_ISDIR(about.st_mode) &&
           access(path, R_OK | X_OK) == 0 && !utils_is_set(path);
}

bool
follow_takes(const struct utils_call *call)
{
    int (*const run)(const struct utils_call *) = call->command->run;

    if (run == utils_backup)
        return utils_given(call, UTILS_FOLLOW) || utils_given(call, UTILS_KEEP) ||
               utils_given(call, UTILS_EVERY) || utils_given(call, UTILS_HOLD) ||
               utils_given(call, UTILS_INTERVAL) || follow_is_prefix(call->arguments[1]) ||
               objects_is_url(call->arguments[0]);
    if (run == utils_backup_info || run == utils_backup_verify)
        return follow_is_prefix(call->arguments[0]) || is_plain_folder(call->arguments[0]);
    if (run == utils_restore && utils_given(call, UTILS_ACCEPT_LOSS))
        return true;
    return run == utils_restore &&
           (follow_is_prefix(call->arguments[1]) || follow_is_empty_folder(call->arguments[1]) ||
            (!utils_is_url(call->arguments[0]) && is_plain_folder(call->arguments[1])) ||
            objects_is_url(call->arguments[0]));
}

ftk_status
follow_restorer_run(enum follow_kind kind, struct follow_restore *restore)
{
    if (kind != FOLLOW_DIRECTORY ||
        (restore->destination != NULL && utils_is_url(restore->destination)))
        return follow_cluster_restore(kind, restore);
    if (utils_new_secret_given(restore->call))
        return FTK_FAIL(FTK_INVALID, "a restore to a directory takes one secret, the one that the "
                                     "database had at the base; give that with --key-file or "
                                     "--passphrase-file, and then use kiln key change");
    if (utils_conversion_given(restore->call) || utils_given(restore->call, UTILS_COPIES))
        return FTK_FAIL(FTK_INVALID, "only a restore to an address converts, or takes --copies");
    return follow_directory_restore(restore);
}

static int
backup_run(const struct utils_call *call)
{
    const bool follows = utils_given(call, UTILS_FOLLOW);
    const char *target = call->arguments[1];
    struct follow_source *source = NULL;
    int result;

    if (!follows && (utils_given(call, UTILS_EVERY) || utils_given(call, UTILS_HOLD) ||
                     utils_given(call, UTILS_INTERVAL)))
        return utils_usage_fault(call, "--interval, --every and --hold need --follow");
    if (utils_given(call, UTILS_SINCE) || strcmp(target, "-") == 0)
        return utils_usage_fault(call, "a bucket or a folder takes full backups only, and neither "
                                       "--since nor standard output can be combined with it");
    if (!objects_is_url(target) && strstr(target, "://") != NULL)
        return utils_usage_fault(call, "the target must be s3://BUCKET/PREFIX or a folder");
    if (call->shell != NULL)
        return utils_usage_fault(call, "a backup to a bucket or a folder cannot run in the shell");
    utils_endings_catch(); /* a signal during a slow open still lets the follower send the log */
    if (utils_is_url(call->arguments[0]))
        result = follow_cluster_open(call, &source);
    else
        result = follow_directory_open(call, &source);
    return result == UTILS_OK ? follow_run(call, source) : result;
}

int
follow_command(const struct utils_call *call)
{
    const bool restores = call->command->run == utils_restore;
    const char *backup = call->arguments[restores];

    if ((restores || call->command->run == utils_backup) && objects_is_url(call->arguments[0]))
        return utils_usage_fault(call, "the database comes first, and the bucket comes second");
    if (call->command->run == utils_backup)
        return backup_run(call);
    const bool is_prefix = follow_is_prefix(backup) || follow_is_empty_folder(backup);

    if (!is_prefix && utils_given(call, UTILS_ACCEPT_LOSS))
        return utils_usage_fault(call, "--accept-loss needs a continuous backup; with files, name "
                                       "the wanted state with --to-txn");
    /* A wrong path must not pass for an empty prefix, whose exit status permits a new database. */
    if (!is_prefix)
        return utils_complain(call,
                              "%s is not empty, but has no base or log of a continuous "
                              "backup, and no manifest of a backup set",
                              backup);
    if (call->argument_count > (restores ? 2 : 1) || utils_given(call, UTILS_ARCHIVE) ||
        utils_given(call, UTILS_LOST_LOG))
        return utils_usage_fault(call, "a continuous backup has its own log; give no other backup, "
                                       "--archive or --lost-log");
    if (restores)
        return follow_restore_run(call, backup);
    return follow_info(call, backup, call->command->run == utils_backup_verify);
}

int
follow_unfollow(const struct utils_call *call)
{
    if (utils_is_url(call->arguments[0]))
        return follow_cluster_unfollow(call);
    return follow_directory_unfollow(call);
}
