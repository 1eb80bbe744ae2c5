/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/temp_file.c -- see ftk/temp_file.h. */
#include "ftk/temp_file.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "ftk/disk_internal.h"

static _Atomic bool must_encrypt;

void
ftk_temp_encrypt_from_now(void)
{
    atomic_store(&must_encrypt, true);
}

bool
ftk_temp_must_encrypt(void)
{
    return atomic_load(&must_encrypt);
}

const char *
ftk_temp_dir(void)
{
    const char *path = secure_getenv("TMPDIR");

    return path == NULL || *path == '\0' ? "/var/tmp" : path;
}

ftk_status
ftk_temp_file_open(const struct ftk_dir *parent, const char *path, struct ftk_file **file_out)
{
    struct ftk_disk *disk = ftk_disk_native();
    struct ftk_dir *dir = NULL;
    ftk_status rc;

    FTK_TRY(disk->ops->dir_open(disk, parent, path, &dir));
    rc = ftk_file_open_in(dir, "kiln-spill", FTK_OPEN_CREATE | FTK_OPEN_PRIVATE | FTK_OPEN_NAMELESS,
                          file_out);
out:
    ftk_dir_close(dir);
    return rc;
}

int
ftk_temp_descriptor_open(const char *dir)
{
    return ftk__open_nameless(NULL, dir);
}
