/* SPDX-License-Identifier: Apache-2.0 */
/* tests/support/mapped_testing.h -- gives a test the log's mapped buffer, at any speed. */
#ifndef TESTS_SUPPORT_MAPPED_TESTING_H
#define TESTS_SUPPORT_MAPPED_TESTING_H

#include <linux/magic.h>
#include <stdlib.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "rfl/rfl_mapped.h"
#include "rfl/rfl_size.h"
#include "tests/support/test.h"

static inline bool
mapped_dir_suits(const char *dir)
{
    struct statfs about;

    return access(dir, W_OK) == 0 && statfs(dir, &about) == 0 &&
           (about.f_type == TMPFS_MAGIC || about.f_type == EXT4_SUPER_MAGIC) &&
           about.f_bavail * (uint64_t)about.f_bsize > UINT64_C(4) * RFL_SHRINK_FREE_BYTES;
}

/* Call it first in a case, so that test_dir() suits the buffer.  False: the case is skipped. */
static inline bool
mapped_dir_choose(void)
{
    const char *set = getenv("TMPDIR");
    char *usual = strdup(set != NULL ? set : "/tmp");

    if (mapped_dir_suits("/dev/shm"))
        (void)setenv("TMPDIR", "/dev/shm", 1);
    const bool suits = mapped_dir_suits(test_dir());

    (void)setenv("TMPDIR", usual, 1);
    free(usual);
    if (!suits)
        test_skip("neither /dev/shm nor TMPDIR is tmpfs or ext4 with 256 MiB free");
    return suits;
}

/* Count frequent commits.  Returns whether the log then has the buffer. */
static inline bool
mapped_force(struct rfl_log *log)
{
    ftk_mutex_lock(&log->mutex);
    log->mapped.commits = 0;
    for (unsigned i = 0; i < 1000; i++)
        rfl__mapped_consider(log, 0);
    const bool has = log->mapped.memory != NULL;

    ftk_mutex_unlock(&log->mutex);
    return has;
}

/* Also stop the flusher, so that commits stay in the buffer alone until it is full. */
static inline bool
mapped_force_alone(struct rfl_log *log)
{
    ftk_job_stop(&log->flusher);
    return mapped_force(log);
}

#endif
