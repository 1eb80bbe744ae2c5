/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl_home.c -- the directory of a log: looked up once, locked, and the fencing token in it.
 *
 * The token tells an owner from a copy of him that came later: README.md, invariant 13.
 */
#include "rfl/rfl_home.h"

#include "ftk/bytes.h"
#include "ftk/checksum.h"
#include "ftk/local_file.h"
#include "ftk/origin.h"
#include "ftk/park.h"
#include "rfl/rfl_internal.h"

/* From here on the directory is known by its descriptor alone. */
static ftk_status
home_find(struct rfl_log *log, const struct rfl_options *options, bool create)
{
    ftk_status rc = log->disk->ops->dir_open(log->disk, options->parent, options->dir, &log->home);

    if (rc != FTK_NOTFOUND || !create || log->read_only)
        return rc;
    rc = log->disk->ops->mkdir(log->disk, options->parent, options->dir);
    if (rc != FTK_OK && rc != FTK_EXISTS)
        return rc;
    return log->disk->ops->dir_open(log->disk, options->parent, options->dir, &log->home);
}

/*
 * One log has one user: README.md, invariant 12.  Read-only media may have no lock file, and then
 * nobody can write there.  One that was removed while we waited for its lock keeps nobody out.
 */
static ftk_status
home_lock(struct rfl_log *log)
{
    unsigned flags = FTK_OPEN_LOCKABLE | (log->read_only ? FTK_OPEN_READ_ONLY : FTK_OPEN_CREATE);

    for (;;) {
        struct ftk_identity named;
        ftk_status rc = ftk_file_open_in(log->home, RFL_LOCK_NAME, flags, &log->lock_file);

        if (rc != FTK_OK)
            return rc == FTK_NOTFOUND && log->read_only ? FTK_OK : rc;
        rc = ftk_file_lock(log->lock_file, !log->read_only);
        if (rc == FTK_OK)
            rc = ftk_dir_identify(log->home, RFL_LOCK_NAME, &named);
        if (rc == FTK_OK && ftk_identity_same(&named, &log->lock_file->identity))
            return FTK_OK;
        if (rc != FTK_OK && rc != FTK_NOTFOUND)
            return rc;
        ftk_file_close(log->lock_file);
        log->lock_file = NULL;
    }
}

ftk_status
rfl__home_check(const struct rfl_log *log)
{
    struct ftk_identity named;
    ftk_status rc;

    if (log->lock_file == NULL) /* read-only media */
        return FTK_OK;
    rc = ftk_dir_identify(log->home, RFL_LOCK_NAME, &named);
    if (rc == FTK_NOTFOUND ||
        (rc == FTK_OK && !ftk_identity_same(&named, &log->lock_file->identity)))
        return FTK_FAIL(FTK_FOREIGN,
                        "%s: " RFL_LOCK_NAME
                        " was removed while the log was in use: the directory may belong to "
                        "another log and is left unchanged",
                        log->dir);
    return rc;
}

ftk_status
rfl_presence_check(struct rfl_log *log)
{
    FTK_ASSERT(!log->read_only);
    bool lost =
        ftk_file_is_lost(log->home, log->home_origin, RFL_LOCK_NAME, &log->lock_file->identity);

    ftk_mutex_lock(&log->mutex);
    const struct rfl__segment *segment = log->buffers[log->active].segment;
    const char *name = rfl__file_name(segment->path);

    lost |= ftk_file_is_lost(log->home, log->home_origin, name, &segment->identity);
    ftk_mutex_unlock(&log->mutex);
    if (!lost)
        return FTK_OK;
    return FTK_FAIL(FTK_FOREIGN,
                    "the log in %.150s was removed or replaced: close the database and open it "
                    "again",
                    log->dir);
}

/* A lock file without a whole token is that of a log which nobody has fenced. */
static ftk_status
fence_read(struct rfl_log *log)
{
    uint8_t fence[RFL_FENCE_BYTES];
    uint64_t size = 0;
    ftk_status rc = FTK_OK;

    if (log->lock_file == NULL)
        return rc;
    FTK_TRY(ftk_file_size(log->lock_file, &size));
    if (size < sizeof(fence))
        goto out;
    FTK_TRY(ftk_file_read(log->lock_file, fence, sizeof(fence), 0));
    if (ftk_get_le64(fence + RFL_FENCE_CHECKSUM) == ftk_checksum(fence, RFL_FENCE_CHECKSUM, 0))
        log->fence = ftk_get_le64(fence + RFL_FENCE_TOKEN);
out:
    return rc;
}

ftk_status
rfl__home_open(struct rfl_log *log, const struct rfl_options *options, bool create)
{
    ftk_status rc;

    FTK_TRY(home_find(log, options, create));
    if (!log->read_only)
        FTK_TRY(ftk_origin_find(log->home, &log->home_origin));
    if (log->background)
        ftk_dir_allow_parking(log->home, options->parent);
    FTK_TRY(home_lock(log));
    rc = fence_read(log);
out:
    return rc;
}

ftk_status
rfl__fence_check(const struct rfl_log *log, const struct rfl_options *options)
{
    if (options->fences[1] == 0 || log->fence == 0 || log->fence == options->fences[0] ||
        log->fence == options->fences[1])
        return FTK_OK;
    return FTK_FAIL(FTK_STATE, "%s: the log was used by another copy of its database", log->dir);
}

uint64_t
rfl_fence(const struct rfl_log *log)
{
    return log->fence;
}

ftk_status
rfl_fence_set(struct rfl_log *log, uint64_t token)
{
    uint8_t fence[RFL_FENCE_BYTES];
    ftk_status rc;

    FTK_ASSERT(!log->read_only && log->lock_file != NULL);
    ftk_put_le64(fence + RFL_FENCE_TOKEN, token);
    ftk_put_le64(fence + RFL_FENCE_CHECKSUM, ftk_checksum(fence, RFL_FENCE_CHECKSUM, 0));
    FTK_TRY(ftk_file_write(log->lock_file, fence, sizeof(fence), 0));
    FTK_TRY(ftk_file_sync(log->lock_file));
    log->fence = token;
out:
    return rc;
}

struct ftk_identity
rfl__home_identity(const struct rfl_log *log, const struct ftk_file *file)
{
    if (!log->read_only)
        (void)ftk_file_copy_up(log->home, rfl__file_name(file->path), file);
    return ftk_file_identity(file);
}
