/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/disk_scope.c -- finds the lease and the rights that apply to a name.
 *
 * A name has the scope of the directory that it is looked up in.  A path without a directory has
 * the scope of a *cover*, if it begins with the cover's path (ftk_lease_cover).
 */
#include <string.h>

#include "ftk/disk_internal.h"
#include "ftk/fork.h"
#include "ftk/lease.h"
#include "ftk/mem.h"
#include "ftk/thread.h"

struct cover {
    struct cover *next;
    struct ftk__scope scope; /* its lease is borrowed: the end of the lease removes the cover */
    char *path;
};

static struct ftk_mutex covers_mutex = FTK_MUTEX_INIT;
static _Atomic(struct cover *) covers; /* changed under the mutex */

static void
covers_forget(void)
{
    ftk_mutex_init(&covers_mutex);
    atomic_store(&covers, NULL);
}

ftk_status
ftk_lease_cover(const struct ftk_dir *dir, const char *path)
{
    const struct native_dir *native = (const struct native_dir *)dir;
    struct cover *cover = NULL;
    ftk_status rc;

    if (dir->disk != ftk_disk_native() || native->scope.lease == NULL)
        return FTK_OK;
    FTK_TRY(FTK_NEW(&cover));
    FTK_TRY(ftk_strdup(path, &cover->path));
    cover->scope = native->scope;
    ftk_fork_in_child(covers_forget);
    ftk_mutex_lock(&covers_mutex);
    cover->next = atomic_load(&covers);
    atomic_store(&covers, cover);
    ftk_mutex_unlock(&covers_mutex);
    cover = NULL;
out:
    ftk_free(cover);
    return rc;
}

void
ftk__covers_remove(const struct ftk_lease *lease)
{
    struct cover *kept = NULL, *next;

    if (atomic_load(&covers) == NULL)
        return;
    ftk_mutex_lock(&covers_mutex);
    for (struct cover *cover = atomic_load(&covers); cover != NULL; cover = next) {
        next = cover->next;
        if (cover->scope.lease == lease) {
            ftk_free(cover->path);
            ftk_free(cover);
        } else {
            cover->next = kept;
            kept = cover;
        }
    }
    atomic_store(&covers, kept);
    ftk_mutex_unlock(&covers_mutex);
}

void
ftk__scope_find(const struct ftk_dir *dir, const char *path, struct ftk__scope *scope_out)
{
    *scope_out = dir != NULL ? ((const struct native_dir *)dir)->scope : (struct ftk__scope){0};
    ftk__lease_use(scope_out->lease);
    if (dir != NULL || atomic_load(&covers) == NULL)
        return;
    ftk_mutex_lock(&covers_mutex);
    for (const struct cover *cover = atomic_load(&covers); cover != NULL; cover = cover->next) {
        const size_t size = strlen(cover->path);

        if (strncmp(path, cover->path, size) == 0 && (path[size] == '/' || path[size] == '\0')) {
            *scope_out = cover->scope;
            ftk__lease_use(scope_out->lease);
            break;
        }
    }
    ftk_mutex_unlock(&covers_mutex);
}

ftk_status
ftk__name_guard(const struct ftk_dir *dir, const char *path, const char *operation)
{
    struct ftk__scope scope;
    ftk_status rc;

    ftk__scope_find(dir, path, &scope);
    rc = ftk__lease_guard(scope.lease, operation, path);
    ftk__lease_unuse(scope.lease);
    return rc;
}
