/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kilnd/kilnd_secret.c -- see kilnd_secret.h. */
#include "utils/kilnd/kilnd_secret.h"

#include <errno.h>
#include <string.h>
#include <sys/prctl.h>

#include "ftk/cipher.h"
#include "ftk/text_file.h"

enum { PASSPHRASES_BYTES = 2 * KILND_VALUE_MAX };

static bool
is_given(const struct kilnd_options *options, enum kilnd_option option)
{
    return options->at[option].text[0] != '\0';
}

static ftk_status
link_load(const char *key_file, const char *passphrase_file, char *passphrase, kiln_secret *link)
{
    struct ftk_error cause;
    ftk_status rc;

    kiln_secret_init(link);
    if (key_file[0] != '\0') {
        link->key_file = key_file;
        return FTK_OK;
    }
    link->passphrase = passphrase;
    rc = ftk_text_file_first_line(passphrase_file, passphrase, KILND_VALUE_MAX);
    if (rc != FTK_INVALID)
        return rc;
    ftk_error_copy(&cause, rc);
    return FTK_FAIL(FTK_BAD_SECRET, "cannot read the passphrase: %.200s", cause.text);
}

ftk_status
kilnd_secret_load(const struct kilnd_options *options, struct kilnd_secret *secret,
                  const kiln_secret **given_out)
{
    const struct kilnd_value *at = options->at;
    ftk_status rc;

    *secret = (struct kilnd_secret){0};
    *given_out = NULL;
    if (!is_given(options, KILND_KEY_FILE) && !is_given(options, KILND_PASSPHRASE_FILE))
        return FTK_OK;
    /* A dump would also have the cache's plain pages. */
    if (prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) != 0)
        return FTK_FAIL_OS(FTK_IO, errno, "cannot turn core dumps off: %s", strerror(errno));
    FTK_TRY(ftk_secret_alloc(PASSPHRASES_BYTES, (void **)&secret->passphrases));
    FTK_TRY(link_load(at[KILND_KEY_FILE].text, at[KILND_PASSPHRASE_FILE].text,
                      secret->passphrases[0], &secret->chain[0]));
    if (is_given(options, KILND_FALLBACK_KEY_FILE) ||
        is_given(options, KILND_FALLBACK_PASSPHRASE_FILE)) {
        FTK_TRY(link_load(at[KILND_FALLBACK_KEY_FILE].text, at[KILND_FALLBACK_PASSPHRASE_FILE].text,
                          secret->passphrases[1], &secret->chain[1]));
        secret->chain[0].fallback = &secret->chain[1];
    }
    *given_out = &secret->chain[0];
out:
    return rc;
}

void
kilnd_secret_erase(struct kilnd_secret *secret)
{
    ftk_secret_free(secret->passphrases, PASSPHRASES_BYTES);
    *secret = (struct kilnd_secret){0};
}
