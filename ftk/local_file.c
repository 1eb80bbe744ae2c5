/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/local_file.c -- see ftk/local_file.h. */
#include "ftk/local_file.h"

#include "ftk/disk_internal.h"

bool
ftk_file_is_local(const struct ftk_dir *dir, const struct ftk_file *file)
{
    return file->disk == ftk_disk_native() && ((const struct native_file *)file)->is_local &&
           ((const struct native_dir *)dir)->holder == FTK__HOLDER_NONE;
}
