/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/rights.h -- new files stay usable by the users of an existing one, the *model*.
 *
 * A new file gets the model's owner, group, mode and access control list (ACL).  Only root can give
 * a file away, and other users can give it only to their own groups.  An owner or a group that
 * cannot be kept gets an entry in the ACL instead, if the file system has ACLs.
 *
 * Rights are given as far as possible, and a failure is no error.  On a disk other than the native
 * one, no rights are given.
 */
#ifndef FTK_RIGHTS_H
#define FTK_RIGHTS_H

#include "ftk/disk.h"

/* The file `name` becomes the model for all that is created through `dir`, and through directories
 * opened in it from now on.  FTK_OPEN_PRIVATE overrides it.  Returns false if there is no such
 * file. */
bool ftk_dir_model_set(struct ftk_dir *dir, const char *name);

/* Create the directory `path` for the users of `model`.  Others may write it only if the umask
 * allows that, because a private directory may be what protects the model.  Errors are those of
 * mkdir. */
ftk_status ftk_dir_make_like(struct ftk_disk *disk, const char *path, struct ftk_file *model);

/* If `dir` belongs to the owner of `model`, give that owner the file, whose only name is `name`. */
void ftk_file_owner_take(struct ftk_file *file, const struct ftk_dir *dir, const char *name,
                         struct ftk_file *model);

/*
 * `name` is a socket or a file that this process has just created like `model` (ftk/socket.h).
 * Give it an ACL that admits the model's users: to a socket those who may read and write the model,
 * and to a file its readers.  Without `always`, a name with the model's owner and group gets none.
 */
void ftk_name_acl_give(const struct ftk_dir *dir, const char *name, struct ftk_file *model,
                       bool always);

/* A new file has its name before its rights.  After a denied open, returns true if `name` is still
 * empty: its creator may be about to give them, or was killed before. */
bool ftk_rights_are_pending(const struct ftk_dir *dir, const char *name);

/*
 * Would the model's owner be able to write the files that this process creates?  Without ACLs that
 * takes a group which the system's user database lists for the owner, or permissions for all.
 * errors: FTK_IO, with EACCES; those of ftk_file_unpark.
 */
ftk_status ftk_rights_check(struct ftk_file *model);

#endif
