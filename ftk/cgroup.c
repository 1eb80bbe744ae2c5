/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/cgroup.c -- see ftk/cgroup.h.
 *
 * /proc/self/cgroup names the process's group in each hierarchy, and /proc/self/mountinfo says
 * where that hierarchy is mounted.  A container often mounts only its own subtree, so the mount's
 * root is removed from the group's path.  The usual mount points are read as well, for sandboxes
 * that provide the files without a cgroup mount.
 */
#include "ftk/cgroup.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MOUNT_ROOT = 3, MOUNT_POINT = 4 }; /* fields of a line of mountinfo */

struct search {
    const char *root;
    const char *controller;     /* its name in v1 */
    const char *v1_mount_point; /* the usual one */
    void (*group_read)(struct search *search, const char *directory);
    const char *group; /* the path in the hierarchy */
    bool v2;
    uint64_t limit; /* the smallest so far */
};

/* ---- the files of one group ---- */

static FILE *
file_open(const char *directory, const char *name)
{
    char path[PATH_MAX];
    int size = snprintf(path, sizeof(path), "%s/%s", directory, name);

    return size > 0 && size < PATH_MAX ? fopen(path, "re") : NULL;
}

/* The numbers after `key`, on the first line that starts with it.  One that is missing or is no
 * plain number, such as "max" and "-1", is 0. */
static void
numbers_read(const char *directory, const char *name, const char *key, uint64_t numbers_out[2])
{
    FILE *file = file_open(directory, name);
    char line[128], *rest = NULL;
    bool found = false;

    numbers_out[0] = numbers_out[1] = 0;
    if (file == NULL)
        return;
    while (!found && fgets(line, sizeof(line), file) != NULL)
        found = strncmp(line, key, strlen(key)) == 0;
    (void)fclose(file);
    for (int i = 0; found && i < 2; i++) {
        const char *word = strtok_r(i == 0 ? line + strlen(key) : NULL, " \n", &rest);

        if (word != NULL && word[strspn(word, "0123456789")] == '\0')
            numbers_out[i] = strtoull(word, NULL, 10);
    }
}

static uint64_t
number_read(const char *directory, const char *name, const char *key)
{
    uint64_t numbers[2];

    numbers_read(directory, name, key, numbers);
    return numbers[0];
}

static void
limit_lower(struct search *search, uint64_t limit)
{
    if (limit > 0 && limit < search->limit)
        search->limit = limit;
}

static void
memory_read(struct search *search, const char *directory)
{
    if (search->v2) {
        limit_lower(search, number_read(directory, "memory.max", ""));
        limit_lower(search, number_read(directory, "memory.high", ""));
    } else { /* memory.stat also covers ancestors above the mount's root */
        limit_lower(search, number_read(directory, "memory.limit_in_bytes", ""));
        limit_lower(search, number_read(directory, "memory.stat", "hierarchical_memory_limit "));
    }
}

static void
cpus_read(struct search *search, const char *directory)
{
    enum { QUOTA, PERIOD };
    uint64_t times[2];

    if (search->v2) {
        numbers_read(directory, "cpu.max", "", times);
    } else {
        times[QUOTA] = number_read(directory, "cpu.cfs_quota_us", "");
        times[PERIOD] = number_read(directory, "cpu.cfs_period_us", "");
    }
    if (times[QUOTA] != 0 && times[PERIOD] != 0)
        limit_lower(search, (times[QUOTA] - 1) / times[PERIOD] + 1);
}

/* ---- finding the groups ---- */

/* Read the limits of the group and of its ancestors up to the mount point. */
static void
ancestors_read(struct search *search, const char *mount_point, const char *group)
{
    char path[PATH_MAX], *slash;
    int size = snprintf(path, sizeof(path), "%s%s%s", search->root, mount_point, group);

    if (size <= 0 || size >= PATH_MAX)
        return;
    do {
        search->group_read(search, path);
        slash = strrchr(path + (size_t)size - strlen(group), '/');
        if (slash != NULL)
            *slash = '\0';
    } while (slash != NULL);
}

/* Whether a list that is separated by commas has the controller. */
static bool
lists_controller(const struct search *search, const char *list)
{
    const size_t size = strlen(search->controller);

    for (const char *at = list; (at = strstr(at, search->controller)) != NULL; at++) {
        const bool begins = at == list || at[-1] == ',' || at[-1] == ' ';

        if (begins && strchr(",\n", at[size]) != NULL)
            return true;
    }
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

    if (type == NULL || (!search->v2 && !lists_controller(search, type)))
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
    if (!search->v2 && !lists_controller(search, controllers))
        return;
    lines_read(search, "proc/self/mountinfo", mount_read);
    ancestors_read(search, search->v2 ? "/sys/fs/cgroup" : search->v1_mount_point, group);
}

uint64_t
ftk_cgroup_memory_bytes(const char *root)
{
    struct search search = {root, "memory", "/sys/fs/cgroup/memory", memory_read,
                            .limit = UINT64_MAX};

    lines_read(&search, "proc/self/cgroup", hierarchy_read);
    return search.limit;
}

uint64_t
ftk_cgroup_cpus(const char *root)
{
    struct search search = {root, "cpu", "/sys/fs/cgroup/cpu", cpus_read, .limit = UINT64_MAX};

    lines_read(&search, "proc/self/cgroup", hierarchy_read);
    return search.limit;
}
