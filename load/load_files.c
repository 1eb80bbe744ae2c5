/* SPDX-License-Identifier: Apache-2.0 */
/* load/load_files.c -- see load_files.h.  No descriptor stays open during a descent. */
#include "load/load_files.h"

#include <dirent.h>
#include <errno.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/unpack.h"

enum { SHOWN_PATH_MAX = 150 };

/* A folder that is being searched. */
struct ancestor {
    const struct ancestor *parent;
    dev_t device;
    ino_t inode;
};

struct search {
    struct load_finder *finder;
    char path[PATH_MAX];
    uint64_t count;
};

static bool
is_pattern(const char *argument)
{
    struct stat info;

    return strpbrk(argument, "*?[") != NULL && lstat(argument, &info) != 0;
}

bool
load_names_several(char *const *paths, int count)
{
    struct stat info;

    if (count != 1)
        return count > 1;
    return strcmp(paths[0], "-") != 0 &&
           (is_pattern(paths[0]) || (stat(paths[0], &info) == 0 && S_ISDIR(info.st_mode)));
}

/* A long path is shown by its end, so that the problem fits into the message. */
static ftk_status
path_fail(ftk_status status, const char *path, const char *problem)
{
    const size_t size = strlen(path), cut = size > SHOWN_PATH_MAX ? size - SHOWN_PATH_MAX : 0;

    return FTK_FAIL(status, "%s%s: %s", cut > 0 ? "..." : "", path + cut, problem);
}

/* ---- names that hold no data ----------------------------------------------------------------- */

size_t
load_folder_size(const char *path)
{
    const char *slash = strrchr(path, '/');

    return slash != NULL ? (size_t)(slash - path) + 1 : 0;
}

bool
load_is_in_delta_table(const char *real)
{
    char log[PATH_MAX + sizeof(FTK_DELTA_LOG)];

    if (strstr(real, "/" FTK_DELTA_LOG "/") != NULL) /* the log itself is plain JSON */
        return false;
    for (const char *at = real; (at = strchr(at, '/')) != NULL; at++) {
        snprintf(log, sizeof(log), "%.*s/" FTK_DELTA_LOG, (int)(at - real), real);
        if (access(log, F_OK) == 0)
            return true;
    }
    return false;
}

static enum ftk_name_kind
kind_of(const char *path)
{
    struct stat info;

    return ftk_name_kind(path + load_folder_size(path),
                         stat(path, &info) == 0 && S_ISDIR(info.st_mode));
}

/* Whether a file or a folder is skipped because of the last name in its path. */
static bool
is_left_out(struct load_finder *finder, const char *path)
{
    const enum ftk_name_kind kind = kind_of(path);

    if (kind == FTK_NAME_OTHER && finder->ignored++ == 0)
        snprintf(finder->first_ignored, sizeof(finder->first_ignored), "%.255s", path);
    return kind != FTK_NAME_DATA;
}

/* ---- folders --------------------------------------------------------------------------------- */

static int
names_compare(const struct dirent **a, const struct dirent **b)
{
    return strcmp((*a)->d_name, (*b)->d_name);
}

/* Make search->path the entry of the folder that is its first `size` bytes. */
static ftk_status
path_extend(struct search *search, size_t size, const char *name, size_t name_size)
{
    const bool slash = size > 0 && search->path[size - 1] != '/';

    search->path[size] = 0;
    if (size + slash + name_size >= sizeof(search->path))
        return path_fail(FTK_INVALID, search->path, strerror(ENAMETOOLONG));
    snprintf(search->path + size, sizeof(search->path) - size, "%s%.*s", slash ? "/" : "",
             (int)name_size, name);
    return FTK_OK;
}

static bool
folder_has(struct search *search, const char *name)
{
    const size_t size = strlen(search->path);
    struct stat info;
    const bool has =
        path_extend(search, size, name, strlen(name)) == FTK_OK && stat(search->path, &info) == 0;

    search->path[size] = 0;
    return has;
}

static ftk_status path_visit(struct search *search, const char *pattern,
                             const struct ancestor *parent);

/* Visit search->path, an entry of a folder, if the first component of the pattern matches it. */
static ftk_status
entry_visit(struct search *search, const char *name, const char *pattern,
            const struct ancestor *folder)
{
    const size_t size = strcspn(pattern, "/");
    const char *rest = pattern + size + strspn(pattern + size, "/");
    char component[PATH_MAX];

    snprintf(component, sizeof(component), "%.*s", (int)size, pattern);
    if (size == 0 || strcmp(component, "**") == 0)
        return (size == 0 ? is_left_out(search->finder, search->path)
                          : ftk_name_kind(name, true) != FTK_NAME_DATA)
                   ? FTK_OK
                   : path_visit(search, pattern, folder);
    /* A pattern such as *.tmp or _* asks for the files that others skip. */
    if (fnmatch(component, name, FNM_PERIOD) != 0 ||
        (component[size - 1] == '*' && ftk_name_kind(component, false) == FTK_NAME_DATA &&
         is_left_out(search->finder, search->path)))
        return FTK_OK;
    return path_visit(search, rest, folder);
}

static ftk_status
folder_visit(struct search *search, const char *pattern, const struct ancestor *folder)
{
    const size_t size = strlen(search->path);
    struct dirent **entries = NULL;
    const int count = scandir(size > 0 ? search->path : ".", &entries, NULL, names_compare);
    ftk_status rc = FTK_OK;

    if (count < 0)
        return path_fail(FTK_IO, search->path, strerror(errno));
    for (int i = 0; i < count; i++) {
        const char *name = entries[i]->d_name;

        if (rc == FTK_OK && strcmp(name, ".") != 0 && strcmp(name, "..") != 0 &&
            (rc = path_extend(search, size, name, strlen(name))) == FTK_OK)
            rc = entry_visit(search, name, pattern, folder);
        free(entries[i]);
    }
    free(entries);
    search->path[size] = 0;
    return rc;
}

/* Match the pattern in the folder search->path.  An empty pattern takes all data files. */
static ftk_status
pattern_visit(struct search *search, const char *pattern, const struct ancestor *folder)
{
    const size_t size = strcspn(pattern, "/"), path_size = strlen(search->path);
    const char *rest = pattern + size + strspn(pattern + size, "/");
    struct stat info;
    ftk_status rc = FTK_OK;

    if (size > 0 && strcspn(pattern, "*?[\\") >= size) {
        FTK_TRY(path_extend(search, path_size, pattern, size));
        if (lstat(search->path, &info) == 0)
            rc = path_visit(search, rest, NULL);
        search->path[path_size] = 0;
        goto out;
    }
    if (folder_has(search, "data.kdb")) /* a database, such as the one that is being loaded */
        goto out;
    if (size == 2 && strncmp(pattern, "**", 2) == 0) {
        FTK_TRY(pattern_visit(search, rest, folder));
        if (*rest == 0)
            goto out;
    }
    rc = folder_visit(search, pattern, folder);
out:
    return rc;
}

/* Visit search->path, below which the rest of a pattern is left to match. */
static ftk_status
path_visit(struct search *search, const char *pattern, const struct ancestor *parent)
{
    struct ancestor self = {.parent = parent};
    struct stat info;

    if (stat(search->path[0] != 0 ? search->path : ".", &info) != 0)
        return *pattern != 0 ? FTK_OK : path_fail(FTK_NOTFOUND, search->path, strerror(errno));
    if (S_ISDIR(info.st_mode)) {
        self.device = info.st_dev;
        self.inode = info.st_ino;
        for (const struct ancestor *at = parent; at != NULL; at = at->parent)
            if (at->device == self.device && at->inode == self.inode)
                return FTK_OK; /* a symbolic link to a folder above */
        return pattern_visit(search, pattern, &self);
    }
    if (*pattern != 0)
        return FTK_OK;
    if (!S_ISREG(info.st_mode))
        return path_fail(FTK_INVALID, search->path,
                         "a load of several files takes only regular ones; load it alone");
    search->count++;
    return search->finder->found(search->finder->context, search->path);
}

static ftk_status
argument_visit(struct load_finder *finder, const char *argument)
{
    struct search search = {.finder = finder};
    const bool pattern = is_pattern(argument);
    ftk_status rc;

    if (strcmp(argument, "-") == 0)
        return FTK_FAIL(FTK_INVALID, "-: standard input must be the only input of a load");
    if (argument[0] == 0 || strlen(argument) >= sizeof(search.path))
        return path_fail(FTK_NOTFOUND, argument, strerror(argument[0] ? ENAMETOOLONG : ENOENT));
    snprintf(search.path, sizeof(search.path), "%s",
             !pattern             ? argument
             : argument[0] == '/' ? "/"
                                  : "");
    rc = path_visit(&search, pattern ? argument + strspn(argument, "/") : "", NULL);
    if (rc == FTK_OK && search.count == 0)
        rc = path_fail(FTK_NOTFOUND, argument,
                       pattern ? "no file matches the pattern" : "the folder has no data file");
    return rc;
}

/* The shell may have expanded a pattern, and so have named markers.  It matches no hidden name. */
ftk_status
load_files_find(struct load_finder *finder, char *const *arguments, int count)
{
    bool found = false;
    ftk_status rc = FTK_OK;

    for (int i = 0; i < count && rc == FTK_OK; i++) {
        const char *name = arguments[i] + load_folder_size(arguments[i]);

        if (name[0] != '.' && kind_of(arguments[i]) == FTK_NAME_MARKER &&
            (found || i + 1 < count) && access(arguments[i], F_OK) == 0)
            continue;
        found = true;
        rc = argument_visit(finder, arguments[i]);
    }
    return rc;
}
