/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/rights.h -- new files stay usable by the users of an existing one, the *model*, and a copy
 * is no more accessible than its source.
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

/*
 * The *withheld* rights of a copy are bits of a mode, which are cleared in addition to the umask:
 *
 * 1. The copy's group, and others, get nothing unless they can read the source.  For that they
 *    must also pass each folder above it, except those that are above the copy too.
 * 2. They may write the copy only if they may write the source.
 * 3. A source that is not a regular file has no mode to follow, so its copy is private.  That
 *    covers NULL, a pipe, a database in memory, and a path that does not exist.
 *
 * `destination` is the path of the copy, or of its folder.  Its parent must exist.
 */
enum { FTK_RIGHTS_SHARED = 077 }; /* all those of the group and of others */
uint32_t ftk_rights_withheld(const char *source, const char *destination);
uint32_t ftk_file_rights_withheld(const struct ftk_file *source, const char *destination);

/* All that is created through `dir`, or through directories opened in it from now on, lacks these
 * rights from its first moment.  A file that FTK_OPEN_CREATE finds there loses them. */
void ftk_dir_withhold(struct ftk_dir *dir, uint32_t withheld);
ftk_status ftk_dir_make_withholding(struct ftk_disk *disk, const char *path, uint32_t withheld);
/* If the descriptor is an empty regular file, such as a shell's redirection creates, remove the
 * rights that a copy of `source` must lack. */
void ftk_output_withhold(int descriptor, const char *source);

#endif
