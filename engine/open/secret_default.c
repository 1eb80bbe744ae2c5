/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/secret_default.c -- the default secret: see engine/open/secret.h. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/open/secret_held.h"
#include "ftk/thread.h"

static const char *const variables[] = {
    [SECRET_KEY] = "KILN_KEY_FILE", [SECRET_PASSPHRASE] = "KILN_PASSPHRASE_FILE"};

/* A pipe can be read only once, so the process keeps what it gave. */
static struct ftk_mutex pipes_mutex = FTK_MUTEX_INIT;
static struct pipe_secret {
    dev_t device;
    ino_t inode;
    void *bytes; /* SECRET_BYTES; NULL: no pipe has been read */
} pipes[SECRET_PASSPHRASE + 1];

static const char *
path_of(enum secret_kind kind)
{
    const char *path;

    FTK_ASSERT(kind == SECRET_KEY || kind == SECRET_PASSPHRASE);
    path = getenv(variables[kind]);
    return path != NULL && *path != 0 ? path : NULL;
}

const char *
secret_default_variable(enum secret_kind kind)
{
    if (kind == SECRET_UNKNOWN)
        kind = path_of(SECRET_KEY) != NULL ? SECRET_KEY : SECRET_PASSPHRASE;
    return path_of(kind) != NULL ? variables[kind] : NULL;
}

ftk_status
secret_default_kind(enum secret_kind *kind_out)
{
    const bool has_key = path_of(SECRET_KEY) != NULL;
    const bool has_passphrase = path_of(SECRET_PASSPHRASE) != NULL;

    *kind_out = SECRET_NONE;
    if (has_key && has_passphrase)
        return FTK_FAIL(FTK_BAD_SECRET, "both KILN_KEY_FILE and KILN_PASSPHRASE_FILE are set; "
                                        "unset one, or give the key or passphrase explicitly");
    if (has_key)
        *kind_out = SECRET_KEY;
    if (has_passphrase)
        *kind_out = SECRET_PASSPHRASE;
    return FTK_OK;
}

static ftk_status
pipe_read(enum secret_kind kind, const char *path, const struct stat *about, void *bytes_out)
{
    struct pipe_secret *kept = &pipes[kind];
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&pipes_mutex);
    if (kept->bytes == NULL)
        FTK_TRY(ftk_secret_alloc(SECRET_BYTES, &kept->bytes));
    if (kept->device != about->st_dev || kept->inode != about->st_ino) {
        kept->inode = 0;
        FTK_TRY(secret_file_read(kind, path, kept->bytes));
        kept->device = about->st_dev;
        kept->inode = about->st_ino;
    }
    for (size_t i = 0; i < SECRET_BYTES; i++) /* not through vector registers */
        ((volatile uint8_t *)bytes_out)[i] = ((const uint8_t *)kept->bytes)[i];
out:
    ftk_mutex_unlock(&pipes_mutex);
    return rc;
}

ftk_status
secret_default_path(enum secret_kind kind, const char **path_out)
{
    const char *path = *path_out = path_of(kind);
    struct stat about;

    /* The message omits the value, which may be the secret itself. */
    if (path == NULL || stat(path, &about) != 0)
        return FTK_FAIL(FTK_BAD_SECRET, "%s must name a file: %s", variables[kind],
                        strerror(path == NULL ? ENOENT : errno));
    return FTK_OK;
}

ftk_status
secret_default_read(enum secret_kind kind, void *bytes_out)
{
    const char *path;
    struct stat about;
    const ftk_status rc = secret_default_path(kind, &path);

    if (rc != FTK_OK)
        return rc;
    if (stat(path, &about) == 0 && S_ISFIFO(about.st_mode))
        return pipe_read(kind, path, &about, bytes_out);
    return secret_file_read(kind, path, bytes_out);
}

ftk_status
secret_default_hold(enum secret_kind kind, kiln_secret **held_out)
{
    void *bytes = NULL;
    kiln_secret secret;
    ftk_status rc = FTK_OK;

    *held_out = NULL;
    if (kind == SECRET_UNKNOWN)
        FTK_TRY(secret_default_kind(&kind));
    if (kind == SECRET_NONE || path_of(kind) == NULL)
        goto out;
    FTK_TRY(ftk_secret_alloc(SECRET_BYTES, &bytes));
    FTK_TRY(secret_default_read(kind, bytes));
    secret = secret_of_bytes(kind, bytes);
    rc = secret_hold(&secret, held_out);
out:
    ftk_secret_free(bytes, SECRET_BYTES);
    return rc;
}
