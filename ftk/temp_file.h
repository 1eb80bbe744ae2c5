/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/temp_file.h -- files without a name, which disappear when they are closed. */
#ifndef FTK_TEMP_FILE_H
#define FTK_TEMP_FILE_H

#include "ftk/disk.h"

const char *ftk_temp_dir(void); /* $TMPDIR, or /var/tmp */
/* `path` is relative to `parent`, which may be NULL.  Only this user can open the file. */
ftk_status ftk_temp_file_open(const struct ftk_dir *parent, const char *path,
                              struct ftk_file **file_out);
/* The same as a descriptor; -1 and errno on failure. */
int ftk_temp_descriptor_open(const char *dir);

/* Once a process has used an encrypted database, any temporary file of it may hold that data.  So
 * from this call on, whoever writes one encrypts it with a random key. */
void ftk_temp_encrypt_from_now(void);
bool ftk_temp_must_encrypt(void);

#endif
