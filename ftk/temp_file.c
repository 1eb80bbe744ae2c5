/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/temp_file.c -- see ftk/temp_file.h. */
#include "ftk/temp_file.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "ftk/random.h"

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
    struct ftk_file *file = NULL;
    struct ftk_dir *dir = NULL;
    unsigned long long random;
    char name[40];
    ftk_status rc;

    ftk_random_system(&random, sizeof(random));
    (void)snprintf(name, sizeof(name), "kiln-spill-%016llx", random);
    FTK_TRY(disk->ops->dir_open(disk, parent, path, &dir));
    FTK_TRY(ftk_file_open_in(dir, name, FTK_OPEN_CREATE | FTK_OPEN_EXCLUSIVE | FTK_OPEN_PRIVATE,
                             &file));
    FTK_TRY(ftk_dir_remove(dir, name));
    *file_out = file;
    file = NULL;
out:
    ftk_file_close(file);
    ftk_dir_close(dir);
    return rc;
}
