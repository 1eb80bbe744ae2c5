/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/mem_limit.c -- how much memory this process may use.
 *
 * /proc/self/cgroup names the process's group in each hierarchy, and /proc/self/mountinfo says
 * where that hierarchy is mounted.  A container often mounts only its own subtree, so the mount's
 * root is removed from the group's path.  The usual mount points are read as well, for sandboxes
 * that provide the files without a cgroup mount.
 */
#include "ftk/mem_limit.h"

#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>

#include "ftk/mem.h"

enum { MOUNT_ROOT = 3, MOUNT_POINT = 4 }; /* fields of a line of mountinfo */
enum {
    BUFFER_PART = 12,
    SPARE_BYTES = 64 << 20, /* a cache stops growing when so little address space is left */
};

static _Atomic uint64_t usable_known; /* 0: not yet */

struct search {
    const char *root;
    const char *group; /* the path in the hierarchy */
    bool v2;
    uint64_t bytes; /* the smallest limit so far */
};

static FILE *
file_open(const char *directory, const char *name)
{
    char path[PATH_MAX];
    int size = snprintf(path, sizeof(path), "%s/%s", directory, name);

    return size > 0 && size < PATH_MAX ? fopen(path, "re") : NULL;
}

/* Lower the limit to the number on the first line that starts with `key`; "max" is no number. */
static void
limit_read(struct search *search, const char *directory, const char *name, const char *key)
{
    FILE *file = file_open(directory, name);
    char line[128], *end;

    if (file == NULL)
        return;
    while (fgets(line, sizeof(line), file) != NULL) {
        if (strncmp(line, key, strlen(key)) != 0)
            continue;
        uint64_t bytes = strtoull(line + strlen(key), &end, 10);
        if (bytes > 0 && (*end == '\n' || *end == '\0') && bytes < search->bytes)
            search->bytes = bytes;
        break;
    }
    (void)fclose(file);
}

/* Read the limits of the group and of its ancestors up to the mount point. */
static void
ancestors_read(struct search *search, const char *mount_point, const char *group)
{
    char path[PATH_MAX], *slash;
    int size = snprintf(path, sizeof(path), "%s%s%s", search->root, mount_point, group);

    if (size <= 0 || size >= PATH_MAX)
        return;
    do {
        if (search->v2) {
            limit_read(search, path, "memory.max", "");
            limit_read(search, path, "memory.high", "");
        } else { /* memory.stat also covers ancestors above the mount's root */
            limit_read(search, path, "memory.limit_in_bytes", "");
            limit_read(search, path, "memory.stat", "hierarchical_memory_limit ");
        }
        slash = strrchr(path + (size_t)size - strlen(group), '/');
        if (slash != NULL)
            *slash = '\0';
    } while (slash != NULL);
}

/* Whether a list that is separated by commas has the memory controller. */
static bool
lists_memory(const char *list)
{
    for (const char *at = list; (at = strstr(at, "memory")) != NULL; at++)
        if ((at == list || at[-1] == ',' || at[-1] == ' ') && strchr(",\n", at[6]) != NULL)
            return true;
    return false;
}

/* mountinfo writes a space as \040. */
static char *
unescape(char *text)
{
    char *to = text;

    for (const char *at = text; *at != '\0'; at++) {
        if (*at == '\\' && strspn(at + 1, "01234567") >= 3) {
            *to++ = (char)((at[1] - '0') * 64 + (at[2] - '0') * 8 + (at[3] - '0'));
            at += 3;
        } else {
            *to++ = *at;
        }
    }
    *to = '\0';
    return text;
}

static void
mount_read(struct search *search, char *line)
{
    const char *type = strstr(line, search->v2 ? " - cgroup2 " : " - cgroup "), *subtree;
    char *fields[MOUNT_POINT + 1], *rest = NULL;
    size_t size;

    if (type == NULL || (!search->v2 && !lists_memory(type)))
        return;
    for (int i = 0; i <= MOUNT_POINT; i++)
        if ((fields[i] = strtok_r(i == 0 ? line : NULL, " ", &rest)) == NULL)
            return;
    subtree = unescape(fields[MOUNT_ROOT]);
    size = strcmp(subtree, "/") == 0 ? 0 : strlen(subtree);
    if (strncmp(search->group, subtree, size) == 0 && strchr("/", search->group[size]) != NULL)
        ancestors_read(search, unescape(fields[MOUNT_POINT]), search->group + size);
}

static void
lines_read(struct search *search, const char *name, void (*each)(struct search *, char *))
{
    FILE *file = file_open(search->root, name);
    char *line = NULL;
    size_t capacity = 0;

    if (file == NULL)
        return;
    while (getline(&line, &capacity, file) > 0)
        each(search, line);
    free(line);
    (void)fclose(file);
}

/* A line is "id:controllers:path"; that of v2 has no controllers. */
static void
hierarchy_read(struct search *search, char *line)
{
    char *controllers = strchr(line, ':');
    char *group = controllers != NULL ? strchr(++controllers, ':') : NULL;

    if (group == NULL)
        return;
    *group++ = '\0';
    group[strcspn(group, "\n")] = '\0';
    search->group = group;
    search->v2 = *controllers == '\0';
    if (!search->v2 && !lists_memory(controllers))
        return;
    lines_read(search, "proc/self/mountinfo", mount_read);
    ancestors_read(search, search->v2 ? "/sys/fs/cgroup" : "/sys/fs/cgroup/memory", group);
}

uint64_t
ftk_machine_cgroup_bytes(const char *root)
{
    struct search search = {.root = root, .bytes = UINT64_MAX};

    lines_read(&search, "proc/self/cgroup", hierarchy_read);
    return search.bytes;
}

uint64_t
ftk_machine_mappable_bytes(void)
{
    uint64_t bytes = UINT64_MAX;
    struct rlimit limit;

    if (getrlimit(RLIMIT_AS, &limit) == 0)
        bytes = limit.rlim_cur;
    if (getrlimit(RLIMIT_DATA, &limit) == 0 && limit.rlim_cur < bytes)
        bytes = limit.rlim_cur;
    return bytes;
}

uint64_t
ftk_machine_usable_bytes(void)
{
    uint64_t bytes = ftk_machine_cgroup_bytes(""), physical = ftk_machine_bytes();
    uint64_t mappable = ftk_machine_mappable_bytes();

    if (physical != 0 && physical < bytes)
        bytes = physical;
    if (mappable < bytes)
        bytes = mappable;
    atomic_store_explicit(&usable_known, bytes, memory_order_relaxed);
    return bytes;
}

size_t
ftk_machine_buffer_bytes(size_t wanted, uint64_t cache_bytes)
{
    uint64_t usable = atomic_load_explicit(&usable_known, memory_order_relaxed), left, bytes;

    if (usable == 0)
        usable = ftk_machine_usable_bytes();
    left = cache_bytes < usable ? usable - cache_bytes : 0;
    if (left < SPARE_BYTES)
        left = usable / 2 < SPARE_BYTES ? usable / 2 : SPARE_BYTES;
    bytes = left / BUFFER_PART > FTK_BUFFER_BYTES_MIN ? left / BUFFER_PART : FTK_BUFFER_BYTES_MIN;
    return wanted < bytes ? wanted : (size_t)bytes;
}
