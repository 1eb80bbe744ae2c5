/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_rights.c -- new files grant no more than data.kdb does. */
#include <glob.h>
#include <sys/xattr.h>

#include "engine/open/monitor_door.h"
#include "tests/unit/engine/share/share_testing.h"

#define ACL_ACCESS "system.posix_acl_access"

/* user::rw-, user:4001:rw-, group::---, mask::rw-, other::---, which stat shows as 0660.
 * Returns false if the file system has no ACLs. */
static bool
acl_set(const char *file, const char *name)
{
    static const uint32_t entries[][3] = {
        {1, 6, ~0u}, {2, 6, 4001}, {4, 0, ~0u}, {16, 6, ~0u}, {32, 0, ~0u}};
    uint8_t acl[4 + 5 * 8] = {2};

    for (size_t i = 0; i < 5; i++) {
        ftk_put_le16(acl + 4 + 8 * i, (uint16_t)entries[i][0]);
        ftk_put_le16(acl + 6 + 8 * i, (uint16_t)entries[i][1]);
        ftk_put_le32(acl + 8 + 8 * i, entries[i][2]);
    }
    return setxattr(file, name, acl, sizeof(acl), 0) == 0;
}

static bool
has_acl(const char *file)
{
    return getxattr(file, ACL_ACCESS, NULL, 0) > 0;
}

static unsigned
mode_of(const char *file)
{
    struct stat about;

    INSIST(stat(file, &about) == 0);
    return about.st_mode & 0777;
}

static unsigned
backup_mode(kiln_db *db, const char *file)
{
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;

    options.path = file;
    MUST(kiln_backup(db, &options, NULL));
    return mode_of(file);
}

static void
rights_begin(void)
{
    case_begin();
    (void)umask(022);
    MUST(kiln_close(open_with(KILN_CREATE)));
}

static void
an_acl_that_is_removed_while_open_reaches_no_new_segment(void)
{
    char pattern[1100];
    glob_t segments;
    kiln_db *db;

    rights_begin();
    if (!acl_set(file_path("data.kdb"), ACL_ACCESS))
        return;
    db = open_with(0);
    INSIST(removexattr(file_path("data.kdb"), ACL_ACCESS) == 0);
    for (uint64_t key = 0; key < 12; key++)
        MUST(store_try(db, key, 1, LARGE_BYTES, KILN_OS));
    (void)snprintf(pattern, sizeof(pattern), "%s/rfl/0*[0-9a-f].rfl", path);
    INSIST(glob(pattern, 0, NULL, &segments) == 0);
    CHECK(!has_acl(segments.gl_pathv[segments.gl_pathc - 1]));
    globfree(&segments);
    MUST(kiln_close(db));
}

/* With an ACL, the group's bits in the mode are the ACL's mask. */
static void
the_mask_of_an_acl_is_not_given_to_the_group(void)
{
    kiln_db *db;

    rights_begin();
    if (!acl_set(file_path("data.kdb"), ACL_ACCESS))
        return;
    db = open_with(0);
    CHECK_EQ(backup_mode(db, test_path("backup")), 0600);
    CHECK_EQ(mode_of(file_path(CONTROL_FILE)), 0600);
    MUST(kiln_close(db));

    /* A file that inherits an ACL needs the mask for its named users.  A backup does not get it,
     * because the users of its folder may not be those of the database. */
    INSIST(acl_set(path, "system.posix_acl_default"));
    db = open_with(0);
    CHECK_EQ(backup_mode(db, file_path("backup")), 0600);
    CHECK_EQ(mode_of(file_path(CONTROL_FILE)), 0660);
    MUST(kiln_close(db));
}

/* A private directory may be all that protects the database's own files. */
static void
a_new_archive_is_not_writable_for_all(void)
{
    kiln_options options = options_with(0);
    kiln_db *db;

    case_begin();
    (void)umask(0);
    MUST(kiln_close(open_with(KILN_CREATE)));
    (void)umask(022);
    INSIST(chmod(path, 0700) == 0);
    options.archive = kiln_archive_to_dir;
    options.archive_context = (void *)(uintptr_t)test_path("archive");
    MUST(kiln_open(path, &options, &db));
    STORE(db, 1, 1);
    MUST(kiln_archive_now(db));
    CHECK_EQ(mode_of(test_path("archive")), 0775);
    MUST(kiln_close(db));
}

TEST_MAIN("share_rights", TEST(an_acl_that_is_removed_while_open_reaches_no_new_segment),
          TEST(the_mask_of_an_acl_is_not_given_to_the_group),
          TEST(a_new_archive_is_not_writable_for_all))
