/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_staging.h -- a temporary database on its way to a cluster.
 *
 * A node takes one full backup, which is encrypted as the cluster is.  So the command first merges
 * a chain of backups here, and converts what has another key or none.
 */
#ifndef UTILS_KILN_STAGING_H
#define UTILS_KILN_STAGING_H

#include <limits.h>

#include "utils/base/kiln_command.h"

/* The secrets are copies that any thread may use.  All zero: nothing is encrypted or converted. */
struct utils_secrets {
    kiln_secret *old; /* of the backups; may be NULL */
    kiln_secret *new; /* --new-key-file and its like; may be NULL */
    bool converts;    /* there is a new secret, or --decrypt */
};

bool utils_conversion_given(const struct utils_call *call);
/* `backup` is the path of one of the backups, or NULL if the source is open already.  Release the
 * secrets in any case.  errors: FTK_BAD_SECRET, and those of kiln_backup_info_read. */
ftk_status utils_secrets_take(const struct utils_call *call, const char *backup,
                              struct utils_secrets *secrets_out);
void utils_secrets_release(struct utils_secrets *secrets);
/* For a full backup that is sent as it is: if an option gives a secret, it must be the backup's.
 * errors: as above. */
ftk_status utils_secret_option_check(const struct utils_call *call, const char *backup);
/* Report the last FTK_BAD_SECRET with its remedy, and return the exit status.  `sent_plain` says
 * that it is the cluster's reply to a plain backup. */
int utils_secret_mismatch_report(const struct utils_call *call, bool sent_plain);

/* It starts as zero. */
struct utils_staging {
    char dir[PATH_MAX];
    kiln_db *db; /* read-only; NULL after an error */
};

/* Restore to a temporary directory, and convert if the secrets say so.  Of `options`, the secret
 * and the progress callback are replaced. */
ftk_status utils_staging_restore(struct utils_staging *staging, kiln_restore_options options,
                                 const struct utils_secrets *secrets);
ftk_status utils_staging_convert(struct utils_staging *staging, kiln_db *source,
                                 const struct utils_secrets *secrets);
void utils_staging_remove(struct utils_staging *staging); /* it may be used again */

/* A progress callback that ends its call after a signal. */
int utils_staging_is_interrupted(void *context, uint64_t done, uint64_t total);

#endif
