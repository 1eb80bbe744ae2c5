/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/disk_rights.c -- see ftk/rights.h. */
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <limits.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "ftk/bytes.h"
#include "ftk/disk_internal.h"
#include "ftk/park.h"
#include "ftk/rights.h"

/* The kernel's form of an ACL: a version of 4 bytes, then entries in the order of their tags.  An
 * entry has a tag and permissions of 2 bytes each, and an id of 4. */
#define ACL_NAME "system.posix_acl_access"
#define ACL_DEFAULT_NAME "system.posix_acl_default" /* of a directory, for what is created in it */
enum { ACL_VERSION = 2, ACL_HEAD = 4, ACL_ENTRY = 8, ACL_PERMISSIONS = 2, ACL_ID = 4 };
enum {
    TAG_OWNER = 1,
    TAG_USER = 2,
    TAG_OWN_GROUP = 4,
    TAG_GROUP = 8,
    TAG_MASK = 16,
    TAG_OTHER = 32
};
enum { MAY_READ = 4, MAY_READ_WRITE = 6, MAY_ALL = 7 };
enum { ACL_BYTES_MAX = sizeof((struct ftk__rights){0}.acl) + (size_t)6 * ACL_ENTRY };
#define NO_ID UINT32_MAX

static void
rights_read(int fd, struct ftk__rights *rights_out)
{
    struct stat about;
    ssize_t size;

    rights_out->known =
        fstat(fd, &about) == 0 && (S_ISREG(about.st_mode) || S_ISBLK(about.st_mode));
    if (!rights_out->known)
        return;
    rights_out->uid = about.st_uid;
    rights_out->gid = about.st_gid;
    rights_out->mode = about.st_mode & (S_IRWXU | S_IRWXG | S_IRWXO);
    size = fgetxattr(fd, ACL_NAME, rights_out->acl, sizeof(rights_out->acl));
    rights_out->acl_size = size > ACL_HEAD ? (uint32_t)size : 0;
}

/* Returns the place of this entry, which is added without permissions if it is missing. */
static uint8_t *
acl_entry(uint8_t *acl, size_t *size_inout, uint16_t tag, uint32_t id)
{
    uint8_t *entry = acl + ACL_HEAD, *end = acl + *size_inout;

    while (entry < end && (ftk_get_le16(entry) < tag ||
                           (ftk_get_le16(entry) == tag && ftk_get_le32(entry + ACL_ID) < id)))
        entry += ACL_ENTRY;
    if (entry == end || ftk_get_le16(entry) != tag || ftk_get_le32(entry + ACL_ID) != id) {
        memmove(entry + ACL_ENTRY, entry, (size_t)(end - entry));
        *size_inout += ACL_ENTRY;
        ftk_put_le16(entry, tag);
        ftk_put_le16(entry + ACL_PERMISSIONS, 0);
        ftk_put_le32(entry + ACL_ID, id);
    }
    return entry + ACL_PERMISSIONS;
}

/* The model's ACL, with entries for its owner and group if the file has others.  Returns its size,
 * or 0 if the file needs none. */
static size_t
acl_build(const struct ftk__rights *model, const struct stat *now, uint8_t acl[ACL_BYTES_MAX])
{
    const unsigned others = model->mode & MAY_ALL, owner = model->mode >> 6 & MAY_ALL;
    unsigned mask = model->mode >> 3 & MAY_ALL, group = mask;
    const bool names_owner = now->st_uid != model->uid && model->uid != 0 && (owner & ~others) != 0;
    const bool names_group = now->st_gid != model->gid && (mask & ~others) != 0;
    size_t size = model->acl_size != 0 ? model->acl_size : ACL_HEAD;

    if (model->acl_size == 0 && !names_owner && !names_group)
        return 0;
    memcpy(acl, model->acl, model->acl_size);
    ftk_put_le32(acl, ACL_VERSION);
    for (size_t at = ACL_HEAD; at < size; at += ACL_ENTRY) { /* the mask may grow */
        const unsigned allowed = ftk_get_le16(acl + at + ACL_PERMISSIONS) & mask;

        ftk_put_le16(acl + at + ACL_PERMISSIONS, (uint16_t)allowed);
        group = ftk_get_le16(acl + at) == TAG_OWN_GROUP ? allowed : group;
    }
    if (names_owner)
        ftk_put_le16(acl_entry(acl, &size, TAG_USER, model->uid), (uint16_t)owner);
    if (names_group)
        ftk_put_le16(acl_entry(acl, &size, TAG_GROUP, model->gid), (uint16_t)group);
    mask |= names_owner ? owner : 0;
    group = now->st_gid == model->gid ? group : others & group;
    ftk_put_le16(acl_entry(acl, &size, TAG_OWNER, NO_ID), (uint16_t)(owner | MAY_READ_WRITE));
    ftk_put_le16(acl_entry(acl, &size, TAG_OWN_GROUP, NO_ID), (uint16_t)group);
    ftk_put_le16(acl_entry(acl, &size, TAG_MASK, NO_ID), (uint16_t)mask);
    ftk_put_le16(acl_entry(acl, &size, TAG_OTHER, NO_ID), (uint16_t)others);
    FTK_ASSERT(size <= ACL_BYTES_MAX);
    return size;
}

static void
acl_give(int fd, const struct ftk__rights *model, const struct stat *now)
{
    uint8_t acl[ACL_BYTES_MAX];
    const size_t size = acl_build(model, now, acl);

    if (size == 0)
        return;
    for (size_t at = ACL_HEAD + ACL_PERMISSIONS; S_ISDIR(now->st_mode) && at < size;
         at += ACL_ENTRY)
        acl[at] |= (uint8_t)((acl[at] & MAY_READ) >> 2); /* a reader may also search it */
    (void)fsetxattr(fd, ACL_NAME, acl, size, 0);
}

static mode_t
own_group_mode(const struct ftk__rights *model)
{
    mode_t own = model->mode & S_IRWXG;

    for (size_t at = ACL_HEAD; at < model->acl_size; at += ACL_ENTRY)
        if (ftk_get_le16(model->acl + at) == TAG_OWN_GROUP)
            own &= (mode_t)ftk_get_le16(model->acl + at + ACL_PERMISSIONS) << 3;
    return own;
}

uint32_t
ftk__rights_own_group_mode(const char *path, uint32_t mode)
{
    struct ftk__rights rights = {.mode = mode};
    const ssize_t size = getxattr(path, ACL_NAME, rights.acl, sizeof(rights.acl));

    if (size < 0 && errno == ERANGE)
        return 0;
    rights.acl_size = size > ACL_HEAD ? (uint32_t)size : 0;
    return own_group_mode(&rights);
}

/* With an ACL, the group's bits of a mode are the mask, which may exceed the group's own entry.  A
 * file without an ACL must get only that entry.  One with an ACL needs the mask for its named
 * users.  `fd` has the file's ACL under `acl_name`. */
static mode_t
group_mode(const struct ftk__rights *model, int fd, const char *acl_name)
{
    const mode_t mask = model->mode & S_IRWXG, own = own_group_mode(model);

    return own == mask || fgetxattr(fd, acl_name, NULL, 0) > 0 ? mask : own;
}

uint32_t
ftk__rights_group_mode(int dir_fd, struct ftk_file *model)
{
    struct ftk__rights rights;

    rights_read(ftk__native_file(model)->fd, &rights);
    return rights.known ? group_mode(&rights, dir_fd, ACL_DEFAULT_NAME) : 0;
}

/* Permissions for group and others.  A group that is not the model's counts as others. */
static mode_t
shared_mode(const struct ftk__rights *model, int fd, const struct stat *now)
{
    const mode_t others = model->mode & (S_IROTH | S_IWOTH);

    if (now->st_gid != model->gid)
        return others | others << 3;
    return others | (group_mode(model, fd, ACL_NAME) & (S_IRGRP | S_IWGRP));
}

void
ftk__rights_give(int fd, const struct ftk__rights *model)
{
    struct stat now;
    mode_t mode;

    if (!model->known || fstat(fd, &now) != 0)
        return;
    if (now.st_gid != model->gid && fchown(fd, (uid_t)-1, model->gid) == 0)
        now.st_gid = model->gid;
    mode = shared_mode(model, fd, &now) | S_IRUSR | S_IWUSR;
    if (S_ISDIR(now.st_mode))
        mode |= (mode & (S_IRUSR | S_IRGRP | S_IROTH)) >> 2 | (now.st_mode & S_ISGID);
    if (mode != (now.st_mode & ~(mode_t)S_IFMT))
        (void)fchmod(fd, mode);
    if (now.st_uid != model->uid && fchown(fd, model->uid, (gid_t)-1) == 0)
        now.st_uid = model->uid;
    acl_give(fd, model, &now);
}

/* The name may have been replaced since the mkdir, so only a directory of this user is given. */
void
ftk__rights_give_dir(const struct ftk_dir *dir, const char *path, const struct ftk__rights *model)
{
    const int fd = model->known ? ftk__open_at(dir, path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW) : -1;
    struct stat now;

    if (fd < 0)
        return;
    if (fstat(fd, &now) == 0 && now.st_uid == geteuid())
        ftk__rights_give(fd, model);
    (void)close(fd);
}

void
ftk__native_rights_take(struct ftk_file *file, struct ftk_file *model)
{
    struct ftk__rights rights;

    rights_read(ftk__native_file(model)->fd, &rights);
    ftk__rights_give(ftk__native_file(file)->fd, &rights);
}

/* A socket cannot be opened, so the ACL is set by name. */
void
ftk_name_acl_give(const struct ftk_dir *dir, const char *name, struct ftk_file *model, bool always)
{
    const int dir_fd = ((const struct native_dir *)dir)->fd;
    uint8_t acl[ACL_BYTES_MAX];
    char path[PATH_MAX];
    struct ftk__rights rights;
    struct stat now;
    size_t size;

    FTK_ASSERT(dir->disk == ftk_disk_native());
    rights_read(ftk__native_file(model)->fd, &rights);
    if (!rights.known || fstatat(dir_fd, name, &now, AT_SYMLINK_NOFOLLOW) != 0 ||
        (!always && now.st_uid == rights.uid && now.st_gid == rights.gid))
        return;
    size = acl_build(&rights, &now, acl);
    for (size_t at = ACL_HEAD; at < size; at += ACL_ENTRY) {
        const unsigned needed = S_ISSOCK(now.st_mode) ? MAY_READ_WRITE : MAY_READ;
        uint8_t *permissions = acl + at + ACL_PERMISSIONS;

        if (ftk_get_le16(acl + at) != TAG_OWNER)
            *permissions = (uint8_t)((*permissions & needed) == needed ? needed : 0);
    }
    (void)snprintf(path, sizeof(path), "/proc/self/fd/%d/%s", dir_fd, name);
    if (size == 0 || lsetxattr(path, ACL_NAME, acl, size, 0) == 0 || errno != ENOENT)
        return;
    if ((size_t)snprintf(path, sizeof(path), "%s/%s", dir->path, name) < sizeof(path))
        (void)lsetxattr(path, ACL_NAME, acl, size, 0); /* /proc is not mounted */
}

bool
ftk_rights_are_pending(const struct ftk_dir *dir, const char *name)
{
    struct stat about;

    return dir->disk == ftk_disk_native() &&
           fstatat(((const struct native_dir *)dir)->fd, name, &about, AT_SYMLINK_NOFOLLOW) == 0 &&
           about.st_size == 0;
}

static bool
is_member(uid_t user, gid_t group)
{
    enum { GROUPS_MAX = 1024, TEXT_BYTES = 4096 };
    struct passwd entry, *found = NULL;
    gid_t groups[GROUPS_MAX];
    char text[TEXT_BYTES];
    int count = GROUPS_MAX;

    if (getpwuid_r(user, &entry, text, sizeof(text), &found) != 0 || found == NULL)
        return false;
    (void)getgrouplist(entry.pw_name, entry.pw_gid, groups, &count);
    for (int i = 0; i < count && i < GROUPS_MAX; i++)
        if (groups[i] == group)
            return true;
    return false;
}

ftk_status
ftk_rights_check(struct ftk_file *model)
{
    const uid_t user = geteuid();
    struct ftk__rights rights;
    ftk_status rc;
    int fd;

    if (user == 0 || model->disk != ftk_disk_native())
        return FTK_OK;
    if ((rc = ftk_file_unpark(model)) != FTK_OK)
        return rc;
    fd = ftk__native_file(model)->fd;
    rights_read(fd, &rights);
    if (!rights.known || rights.uid == user || rights.uid == 0 ||
        (rights.mode & MAY_READ_WRITE) == MAY_READ_WRITE || fgetxattr(fd, ACL_NAME, NULL, 0) >= 0 ||
        errno != EOPNOTSUPP || is_member(rights.uid, rights.gid))
        return FTK_OK;
    return FTK_FAIL_OS(FTK_IO, EACCES,
                       "cannot write %.80s as user %u: its file system has no ACLs, so new files "
                       "would lock out its owner; add user %u to group %u, or write as that user",
                       model->path, (unsigned)user, rights.uid, rights.gid);
}

bool
ftk_dir_model_set(struct ftk_dir *dir, const char *name)
{
    const int fd =
        dir->disk == ftk_disk_native() ? ftk__open_at(dir, name, O_RDONLY | O_NONBLOCK) : -1;

    if (fd < 0)
        return false;
    rights_read(fd, &ftk__native_dir(dir)->scope.rights);
    (void)close(fd);
    return true;
}

ftk_status
ftk_dir_make_like(struct ftk_disk *disk, const char *path, struct ftk_file *model)
{
    ftk_status rc = disk->ops->mkdir(disk, NULL, path);
    struct ftk__rights rights = {0};
    struct stat made;

    if (rc == FTK_OK && disk == ftk_disk_native() && model != NULL && model->disk == disk) {
        rights_read(ftk__native_file(model)->fd, &rights);
        if (stat(path, &made) != 0 || !(made.st_mode & S_IWOTH))
            rights.mode &= ~(uint32_t)S_IWOTH;
        ftk__rights_give_dir(NULL, path, &rights);
    }
    return rc;
}

/* The directory's owner could have put a link there, to a file that must not be given away. */
void
ftk_file_owner_take(struct ftk_file *file, const struct ftk_dir *dir, const char *name,
                    struct ftk_file *model)
{
    struct stat wanted, place, named;
    int dir_fd;

    if (file->disk != ftk_disk_native() || model->disk != file->disk)
        return;
    dir_fd = ((const struct native_dir *)dir)->fd;
    if (fstat(ftk__native_file(model)->fd, &wanted) == 0 && fstat(dir_fd, &place) == 0 &&
        fstatat(dir_fd, name, &named, AT_SYMLINK_NOFOLLOW) == 0 && place.st_uid == wanted.st_uid &&
        named.st_uid != wanted.st_uid && named.st_nlink == 1 && file->identity.names == 1 &&
        named.st_dev == file->identity.device && named.st_ino == file->identity.inode)
        (void)!fchown(ftk__native_file(file)->fd, wanted.st_uid, wanted.st_gid);
}
