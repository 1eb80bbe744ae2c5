/* SPDX-License-Identifier: Apache-2.0 */
/* The limits of control groups, read from imitations of /proc and /sys. */
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include "cache/cache.h"
#include "ftk/cgroup.h"
#include "ftk/mem_limit.h"
#include "tests/support/test.h"

#define V1_UNLIMITED "9223372036854771712\n"

static void
put(const char *name, const char *text)
{
    char path[4096];
    FILE *file;

    snprintf(path, sizeof(path), "%s/%s", test_dir(), name);
    for (char *slash = path; (slash = strchr(slash + 1, '/')) != NULL; *slash = '/') {
        *slash = '\0';
        (void)mkdir(path, 0700);
    }
    file = fopen(path, "w");
    REQUIRE(file != NULL);
    CHECK(fputs(text, file) >= 0);
    CHECK_EQ(fclose(file), 0);
}

static uint64_t
limit(void)
{
    return ftk_cgroup_memory_bytes(test_dir());
}

static void
the_smallest_limit_of_v2_ancestors_counts(void)
{
    put("proc/self/cgroup", "0::/a/b/c\n");
    put("proc/self/mountinfo", "1 0 8:1 / / rw - ext4 /dev/sda rw\n"
                               "2 1 0:5 / /my\\040groups rw shared:4 - cgroup2 cgroup2 rw\n");
    put("my groups/a/b/c/memory.max", "max\n");
    put("my groups/other/memory.max", "1000\n");
    CHECK_EQ(limit(), UINT64_MAX);
    put("my groups/a/b/memory.max", "9000\n");
    put("my groups/a/memory.max", "7000\n");
    CHECK_EQ(limit(), 7000);
    put("my groups/a/b/c/memory.high", "5000\n");
    CHECK_EQ(limit(), 5000);
}

static void
a_v1_container_mounts_only_its_subtree(void)
{
    put("proc/self/cgroup", "5:cpu:/x\n4:blkio,memory:/docker/one/job\n0::/\n");
    put("proc/self/mountinfo", "2 1 0:5 / /cpu rw - cgroup cgroup rw,cpu\n"
                               "3 1 0:6 /docker/on /near rw - cgroup cgroup rw,blkio,memory\n"
                               "4 1 0:6 /docker/one /m rw - cgroup cgroup rw,blkio,memory\n");
    put("cpu/memory.limit_in_bytes", "1000\n");
    put("near/memory.limit_in_bytes", "1000\n");
    put("m/job/memory.limit_in_bytes", V1_UNLIMITED);
    put("m/memory.limit_in_bytes", "8000\n");
    CHECK_EQ(limit(), 8000);
    put("m/job/memory.stat", "cache 12\nhierarchical_memory_limit 6000\n");
    CHECK_EQ(limit(), 6000);
}

static void
missing_or_malformed_files_set_no_limit(void)
{
    CHECK_EQ(limit(), UINT64_MAX);
    put("proc/self/cgroup", "nonsense\n1:\n0::/\n");
    put("proc/self/mountinfo", " - cgroup2 \n");
    put("sys/fs/cgroup/memory.max", "12x\n");
    put("sys/fs/cgroup/memory.high", "");
    CHECK_EQ(limit(), UINT64_MAX);
    put("sys/fs/cgroup/memory.max", "4096");
    CHECK_EQ(limit(), 4096);
}

static void
the_smallest_cpu_quota_of_v2_ancestors_counts(void)
{
    put("proc/self/cgroup", "0::/a/b/c\n");
    put("proc/self/mountinfo", "2 1 0:5 / /groups rw - cgroup2 cgroup2 rw\n");
    put("groups/a/b/c/cpu.max", "max 100000\n");
    put("groups/other/cpu.max", "100000 100000\n");
    CHECK_EQ(ftk_cgroup_cpus(test_dir()), UINT64_MAX);
    put("groups/a/b/cpu.max", "400000 100000\n");
    CHECK_EQ(ftk_cgroup_cpus(test_dir()), 4);
    put("groups/a/cpu.max", "125000 50000\n");
    CHECK_EQ(ftk_cgroup_cpus(test_dir()), 3);
    put("groups/a/b/c/cpu.max", "1000 100000\n");
    CHECK_EQ(ftk_cgroup_cpus(test_dir()), 1);
}

static void
the_cpu_quota_of_v1_is_not_that_of_a_similar_controller(void)
{
    put("proc/self/cgroup", "6:cpuset:/one\n5:cpuacct,cpu:/docker/one/job\n0::/\n");
    put("proc/self/mountinfo", "2 1 0:5 / /set rw - cgroup cgroup rw,cpuset\n"
                               "3 1 0:6 /docker/one /c rw - cgroup cgroup rw,cpuacct,cpu\n");
    put("set/cpu.cfs_quota_us", "100000\n");
    put("set/cpu.cfs_period_us", "100000\n");
    put("c/job/cpu.cfs_quota_us", "-1\n");
    put("c/job/cpu.cfs_period_us", "100000\n");
    put("c/cpu.cfs_quota_us", "200000\n");
    CHECK_EQ(ftk_cgroup_cpus(test_dir()), UINT64_MAX); /* it has no period */
    put("c/cpu.cfs_period_us", "100000\n");
    CHECK_EQ(ftk_cgroup_cpus(test_dir()), 2);
}

static void
the_default_cache_is_a_quarter_of_what_is_usable(void)
{
    struct rlimit before, lowered;
    uint64_t usable, cache;

    REQUIRE_EQ(getrlimit(RLIMIT_DATA, &before), 0);
    if (TEST_SLOWDOWN > 1) /* a sanitizer has mapped terabytes */
        return;
    lowered = (struct rlimit){128 << 20, before.rlim_max};
    REQUIRE_EQ(setrlimit(RLIMIT_DATA, &lowered), 0);
    usable = ftk_machine_usable_bytes();
    cache = cache_limit();
    REQUIRE_EQ(setrlimit(RLIMIT_DATA, &before), 0);
    CHECK(usable <= lowered.rlim_cur && usable <= ftk_cgroup_memory_bytes(""));
    CHECK_EQ(cache, usable / 4);
}

static void
a_buffer_takes_a_part_of_what_the_cache_leaves(void)
{
    const size_t mib = 1 << 20;
    struct rlimit before;

    REQUIRE_EQ(getrlimit(RLIMIT_DATA, &before), 0);
    if (TEST_SLOWDOWN > 1) /* a sanitizer has mapped terabytes */
        return;
    REQUIRE_EQ(setrlimit(RLIMIT_DATA, &(struct rlimit){160 * mib, before.rlim_max}), 0);
    REQUIRE_EQ(ftk_machine_usable_bytes(), 160 * mib);
    REQUIRE_EQ(setrlimit(RLIMIT_DATA, &before), 0);
    CHECK_EQ(ftk_machine_buffer_bytes(64 * mib, 40 * mib), 10 * mib);
    CHECK_EQ(ftk_machine_buffer_bytes(64 * mib, 1024 * mib), 64 * mib / 12);
    CHECK_EQ(ftk_machine_buffer_bytes(1000, 40 * mib), 1000);
}

TEST_MAIN("ftk_machine", TEST(the_smallest_limit_of_v2_ancestors_counts),
          TEST(a_v1_container_mounts_only_its_subtree),
          TEST(the_smallest_cpu_quota_of_v2_ancestors_counts),
          TEST(the_cpu_quota_of_v1_is_not_that_of_a_similar_controller),
          TEST(the_default_cache_is_a_quarter_of_what_is_usable),
          TEST(a_buffer_takes_a_part_of_what_the_cache_leaves),
          TEST(missing_or_malformed_files_set_no_limit))
