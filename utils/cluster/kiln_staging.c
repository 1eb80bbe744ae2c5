/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_staging.c -- see kiln_staging.h. */
#include "utils/cluster/kiln_staging.h"

#include <stdlib.h>
#include <string.h>

#include "engine/open/secret_held.h"
#include "ftk/temp_file.h"
#include "utils/base/kiln_secret.h"
#include "utils/base/kiln_terminal.h"
#include "utils/cluster/kiln_backup_set.h"
#include "utils/cluster/kiln_local.h"

enum { PLACE_BYTES = PATH_MAX + sizeof("/converted") };

bool
utils_conversion_given(const struct utils_call *call)
{
    return utils_new_secret_given(call) || utils_given(call, UTILS_DECRYPT);
}

ftk_status
utils_secrets_take(const struct utils_call *call, const char *backup,
                   struct utils_secrets *secrets_out)
{
    kiln_backup_info info = {.size = sizeof(info)};
    const kiln_secret *given;
    ftk_status rc;

    *secrets_out = (struct utils_secrets){.converts = utils_conversion_given(call)};
    if (backup != NULL) {
        FTK_TRY(kiln_backup_info_read(backup, &info));
        FTK_TRY(utils_secret_of_backup(call, &info, &given));
        FTK_TRY(secret_hold(given, &secrets_out->old));
    }
    FTK_TRY(utils_secret_new(call, &given));
    rc = secret_hold(given, &secrets_out->new);
out:
    return rc;
}

void
utils_secrets_release(struct utils_secrets *secrets)
{
    secret_held_release(secrets->old);
    secret_held_release(secrets->new);
    *secrets = (struct utils_secrets){0};
}

static int
cancel_at_once(void *context, uint64_t done, uint64_t total)
{
    (void)context, (void)done, (void)total;
    return 1;
}

/* A verification checks the secret before it first reports progress. */
ftk_status
utils_secret_option_check(const struct utils_call *call, const char *backup)
{
    kiln_restore_options options = KILN_RESTORE_OPTIONS_INIT;
    kiln_backup_info info = {.size = sizeof(info)};
    ftk_status rc;

    if (!utils_secret_given(call))
        return FTK_OK;
    options.paths = &backup;
    options.count = 1;
    options.progress = cancel_at_once;
    FTK_TRY(kiln_backup_info_read(backup, &info));
    FTK_TRY(utils_secret_of_backup(call, &info, &options.secret));
    rc = kiln_backup_verify(&options, NULL);
out:
    return rc == FTK_CANCELED ? FTK_OK : rc;
}

int
utils_secret_mismatch_report(const struct utils_call *call, bool sent_plain)
{
    if (sent_plain) {
        utils_complain(call, "the cluster is encrypted, and takes no plain data; give the "
                             "cluster's key with --new-key-file, or use --new-passphrase-file");
        return UTILS_BAD_SECRET;
    }
    utils_complain(call,
                   "%s; a cluster takes only data with its own key.  To convert or merge on this "
                   "machine, give the source's key with --key-file, and the cluster's with "
                   "--new-key-file, or --decrypt if it has none",
                   ftk_error_last()->text);
    return UTILS_BAD_SECRET;
}

int
utils_staging_is_interrupted(void *context, uint64_t done, uint64_t total)
{
    (void)context, (void)done, (void)total;
    return utils_interrupted();
}

static ftk_status
place_make(struct utils_staging *staging, const char *name, char path_out[PLACE_BYTES])
{
    ftk_status rc = FTK_OK;

    if (staging->dir[0] == 0)
        rc = ftk_temp_dir_create(NULL, "restore", staging->dir);
    if (rc == FTK_OK)
        snprintf(path_out, PLACE_BYTES, "%s/%s", staging->dir, name);
    return rc;
}

static ftk_status
place_open(const char *path, const kiln_secret *secret, kiln_db **db_out)
{
    kiln_options options = KILN_OPTIONS_INIT;

    options.flags = KILN_OPEN_READONLY | KILN_NO_WARM;
    options.secret = secret;
    return kiln_open(path, &options, db_out);
}

ftk_status
utils_staging_convert(struct utils_staging *staging, kiln_db *source,
                      const struct utils_secrets *secrets)
{
    kiln_copy_options options = KILN_COPY_OPTIONS_INIT;
    char path[PLACE_BYTES];
    ftk_status rc;

    FTK_ASSERT(secrets->converts && staging->db == NULL);
    options.progress = utils_staging_is_interrupted;
    options.secret = secrets->new;
    options.flags = secrets->new == NULL ? KILN_COPY_DECRYPTED : 0;
    FTK_TRY(place_make(staging, "converted", path));
    FTK_TRY(kiln_copy(source, path, &options));
    rc = place_open(path, secrets->new, &staging->db);
out:
    return rc;
}

ftk_status
utils_staging_restore(struct utils_staging *staging, kiln_restore_options options,
                      const struct utils_secrets *secrets)
{
    char path[PLACE_BYTES];
    struct ftk_error error;
    kiln_db *restored;
    ftk_status rc;

    FTK_ASSERT(staging->db == NULL);
    options.progress = utils_staging_is_interrupted;
    options.secret = secrets->old;
    FTK_TRY(place_make(staging, "restored", path));
    FTK_TRY(kiln_restore(path, &options, NULL));
    FTK_TRY(place_open(path, secrets->old, secrets->converts ? &restored : &staging->db));
    if (!secrets->converts)
        goto out;
    rc = utils_staging_convert(staging, restored, secrets);
    error = *ftk_error_last();
    (void)kiln_close(restored); /* it has written nothing */
    (void)ftk_tree_remove(path);
    ftk_error_set(&error);
out:
    return rc;
}

void
utils_staging_remove(struct utils_staging *staging)
{
    (void)kiln_close(staging->db); /* it has written nothing */
    if (staging->dir[0] != 0)
        (void)ftk_tree_remove(staging->dir);
    staging->db = NULL;
    staging->dir[0] = 0;
}
