/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kilnd/kilnd_secret.h -- the secret that kilnd's options name. */
#ifndef KILND_SECRET_H
#define KILND_SECRET_H

#include "kiln.h"
#include "utils/kilnd/kilnd_options.h"

struct kilnd_secret {
    kiln_secret chain[2]; /* the secret and its fallback */
    char (*passphrases)[KILND_VALUE_MAX];
};

/*
 * *given_out is NULL if the options name no secret.  Otherwise it is borrowed from `secret`, and
 * the process writes no core dump from now on.  kilnd_secret_erase follows, also after an error.
 * errors: FTK_BAD_SECRET (a passphrase file cannot be read), FTK_NOMEM.
 */
ftk_status kilnd_secret_load(const struct kilnd_options *options, struct kilnd_secret *secret,
                             const kiln_secret **given_out);
void kilnd_secret_erase(struct kilnd_secret *secret);

#endif
