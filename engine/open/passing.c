/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/passing.c -- see engine/open/passing.h. */
#include "engine/open/passing.h"

#include "engine/open/suspend.h"
#include "engine/txn/db_share.h"

static thread_local bool announced;

struct ftk_file *
passing_announce(const char *path)
{
    struct ftk_file *lock = NULL;
    struct ftk_dir *dir = NULL;

    if (ftk_dir_open(ftk_disk_native(), path, &dir) == FTK_OK &&
        ftk_file_open_in(dir, "lock", FTK_OPEN_READ_ONLY | FTK_OPEN_LOCKABLE, &lock) == FTK_OK) {
        (void)ftk_file_mark(lock, SHARE_MARK, true);
        (void)ftk_file_mark(lock, PASSING_MARK, true);
    }
    ftk_dir_close(dir);
    announced = true;
    return lock;
}

void
passing_end(struct ftk_file *notice)
{
    announced = false;
    ftk_file_close(notice);
}

bool
passing_is_own(void)
{
    return announced;
}
