/* SPDX-License-Identifier: Apache-2.0 */
/* utils/input/load_files.c -- see load_files.h.  No descriptor stays open during a descent. */
#include "utils/input/load_files.h"

#include <dirent.h>
#include <errno.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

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
load_names_several(const struct utils_call *call)
{
    struct stat info;

    if (call->argument_count != 3)
        return call->argument_count > 3;
    return strcmp(call->arguments[2], "-") != 0 &&
           (is_pattern(call->arguments[2]) ||
            (stat(call->arguments[2], &info) == 0 && S_ISDIR(info.st_mode)));
}

/* A long path is shown by its end, so that the problem fits into the message. */
static ftk_status
path_fail(ftk_status status, const char *path, const char *problem)
{
    const size_t size = strlen(path), cut = size > SHOWN_PATH_MAX ? size - SHOWN_PATH_MAX : 0;

    return FTK_FAIL(status, "%s%s: %s", cut > 0 ? "..." : "", path + cut, problem);
}

/* ---- names that hold no data ----------------------------------------------------------------- */

static bool
matches_any(const char *name, const char *const *patterns)
{
    for (; *patterns != NULL; patterns++)
        if (fnmatch(*patterns, name, FNM_CASEFOLD) == 0)
            return true;
    return false;
}

/* What writers of data sets leave in their folders. */
static bool
is_marker(const char *name)
{
    static const char *const patterns[] = {
        ".*",           "_SUCCESS", "_metadata",  "_common_metadata", "_temporary", "_started_*",
        "_committed_*", "*.crc",    "*_$folder$", "__MACOSX",         NULL};

    return matches_any(name, patterns);
}

/* Documentation, checksums and unfinished files.  The user hears of these. */
static bool
is_no_data(const char *name)
{
    static const char *const patterns[] = {
        "README",    "README.txt",  "LICEN[CS]E", "LICEN[CS]E.txt", "NOTICE", "NOTICE.txt",
        "COPYING",   "*.md",        "*SUMS",      "*.md5",          "*.sha1", "*.sha256",
        "*.sha512",  "*~",          "*.tmp",      "*.crdownload",   "*.part", "*.partial",
        "Thumbs.db", "desktop.ini", NULL};

    return (name[0] == '_' && strchr(name, '=') == NULL) || matches_any(name, patterns);
}

/* Whether search->path, whose last component is `name`, is left out of a folder. */
static bool
is_left_out(struct search *search, const char *name)
{
    struct load_finder *finder = search->finder;

    if (is_marker(name))
        return true;
    if (!is_no_data(name))
        return false;
    if (finder->ignored++ == 0)
        snprintf(finder->first_ignored, sizeof(finder->first_ignored), "%.255s", search->path);
    return true;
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
        return is_marker(name) || (size == 0 ? is_left_out(search, name) : is_no_data(name))
                   ? FTK_OK
                   : path_visit(search, pattern, folder);
    if (fnmatch(component, name, FNM_PERIOD) != 0 ||
        (strchr("*?[", component[0]) != NULL && component[size - 1] == '*' &&
         is_left_out(search, name)))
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
    if (size == 0 && folder_has(search, "_delta_log"))
        FTK_TRY(path_fail(FTK_INVALID, search->path,
                          "a Delta Lake table also keeps deleted rows in its files; export the "
                          "table, or name the files"));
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

ftk_status
load_files_find(struct load_finder *finder, const char *argument)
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
