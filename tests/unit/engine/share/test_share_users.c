/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/share/test_share_users.c -- no user's process locks another user out.
 *
 * The database belongs to the application's user, and to a group that only the operator is in.
 * The cases need root.
 */
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <grp.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/xattr.h>

#include "tests/unit/engine/share/share_testing.h"

enum { OPERATORS = 5000, APPLICATION = 5001, OPERATOR = 5002 };

static const char *home; /* the database's parent */

/* The path is relative, because the user may not search the directories above. */
static void
user_become(uid_t user)
{
    const gid_t group = OPERATORS;

    INSIST(chdir(home) == 0);
    path = "db";
    INSIST(setgroups(user == OPERATOR ? 1 : 0, &group) == 0);
    INSIST(setgid(user) == 0 && setuid(user) == 0);
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL); /* setuid has cleared it */
    (void)umask(077);
}

static int
rights_set(const char *name, const struct stat *about, int kind, struct FTW *place)
{
    (void)kind;
    (void)place;
    return chown(name, APPLICATION, OPERATORS) | chmod(name, S_ISDIR(about->st_mode) ? 0770 : 0660);
}

static void
creator_body(void)
{
    kiln_db *db = open_owner();

    STORE(db, 1, 1);
    MUST(kiln_close(db));
}

static void
database_create(void)
{
    child_join(child_start(creator_body));
    INSIST(nftw(home, rights_set, 8, FTW_PHYS) == 0);
}

static bool
users_begin(void)
{
    case_begin();
    home = test_path("home");
    path = test_path("home/db");
    return geteuid() == 0 && mkdir(home, 0700) == 0 && chown(home, APPLICATION, OPERATORS) == 0;
}

static bool
has_acls(void)
{
    return getxattr(home, "system.posix_acl_access", NULL, 0) >= 0 || errno != EOPNOTSUPP;
}

static void
operator_body(void)
{
    kiln_db *db;

    user_become(OPERATOR);
    db = open_with(KILN_SHARED);
    for (uint64_t key = 2; key <= 5; key++)
        MUST(store_try(db, key, key, LARGE_BYTES, KILN_OS));
    stay(1);
}

static void
application_body(void)
{
    kiln_db *db;

    user_become(APPLICATION);
    db = open_with(KILN_SHARED);
    MUST(store_try(db, 1, load(db, 1) + 1, LARGE_BYTES, KILN_OS));
    MUST(kiln_compact(db, NULL, NULL));
    MUST(kiln_report_read(path, NULL, NULL));
    MUST(kiln_close(db));
}

static void
the_application_works_during_and_after_an_operators_tenure(void)
{
    pid_t child;

    if (!users_begin() || !has_acls())
        return;
    database_create();
    child = child_start(operator_body);
    AWAIT(*stage >= 1);
    child_join(child_start(application_body));
    child_kill(child);
    child_join(child_start(application_body));
    files_check(1, 3);
}

/* As an operator's process leaves it that is killed just after the creation. */
static void
a_ring_without_its_rights_is_replaced(void)
{
    int fd;

    if (!users_begin())
        return;
    database_create();
    fd = open(file_path(RING_FILE), O_CREAT | O_EXCL | O_WRONLY, 0600);
    INSIST(fd >= 0 && fchown(fd, OPERATOR, OPERATOR) == 0 && close(fd) == 0);
    child_join(child_start(application_body));
    files_check(1, 2);
}

static void
refused_body(void)
{
    kiln_db *db;

    user_become(OPERATOR);
    db = open_with(KILN_SHARED);
    INSIST(load(db, 1) == 1);
    GIVES(store_try(db, 1, 9, LARGE_BYTES, KILN_OS), KILN_IO);
    ERROR_HAS("no ACLs");
    MUST(kiln_close(db));
}

/* ramfs has no ACLs. */
static void
ramfs_body(void)
{
    if (unshare(CLONE_NEWNS) != 0 || mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) != 0 ||
        mount("none", home, "ramfs", 0, NULL) != 0)
        return;
    database_create();
    child_join(child_start(refused_body));
    child_join(child_start(application_body));
}

static void
without_acls_the_operators_write_is_refused(void)
{
    if (users_begin())
        child_join(child_start(ramfs_body));
}

TEST_MAIN("share_users", TEST(the_application_works_during_and_after_an_operators_tenure),
          TEST(a_ring_without_its_rights_is_replaced),
          TEST(without_acls_the_operators_write_is_refused))
