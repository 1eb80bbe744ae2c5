/* SPDX-License-Identifier: Apache-2.0 */
/* tests/support/process_testing.h -- the threads and descriptors of this process. */
#ifndef TESTS_SUPPORT_PROCESS_TESTING_H
#define TESTS_SUPPORT_PROCESS_TESTING_H

#include <dirent.h>
#include <stdio.h>
#include <string.h>

#include "ftk/clock.h"
#include "tests/support/test.h"

/* Wait until the condition holds.  The case ends if that takes 30 seconds. */
#define EVENTUALLY(condition)                                                                      \
    for (uint64_t end_ns_ = ftk_clock_ns() + UINT64_C(30000000000); !(condition);                  \
         ftk_clock_sleep_ns(1000000))                                                              \
    REQUIRE_MSG(ftk_clock_ns() < end_ns_, "timed out waiting for %s", #condition)

static inline unsigned
process_entries(const char *path)
{
    DIR *dir = opendir(path);
    unsigned count = 0;

    REQUIRE(dir != NULL);
    for (const struct dirent *entry; dir != NULL && (entry = readdir(dir)) != NULL;)
        count += entry->d_name[0] != '.';
    if (dir != NULL)
        closedir(dir);
    return count;
}

static inline unsigned
process_descriptors(void)
{
    return process_entries("/proc/self/fd");
}

/* Those that kiln has started.  One that was joined may be listed a moment longer. */
static inline unsigned
process_threads(void)
{
    DIR *dir = opendir("/proc/self/task");
    unsigned count = 0;

    REQUIRE(dir != NULL);
    for (const struct dirent *entry; dir != NULL && (entry = readdir(dir)) != NULL;) {
        char path[300], name[32] = "";
        FILE *file;

        snprintf(path, sizeof(path), "/proc/self/task/%s/comm", entry->d_name);
        if (entry->d_name[0] == '.' || (file = fopen(path, "r")) == NULL)
            continue;
        if (fgets(name, sizeof(name), file) != NULL)
            count += strncmp(name, "kiln-", 5) == 0 || strncmp(name, "rfl-", 4) == 0;
        fclose(file);
    }
    if (dir != NULL)
        closedir(dir);
    return count;
}

/* Each kernel AIO context is a mapping. */
static inline unsigned
process_aio_contexts(void)
{
    FILE *maps = fopen("/proc/self/maps", "r");
    unsigned count = 0;
    char line[512];

    REQUIRE(maps != NULL);
    while (fgets(line, sizeof(line), maps) != NULL)
        count += strstr(line, "/[aio]") != NULL;
    fclose(maps);
    return count;
}

#endif
