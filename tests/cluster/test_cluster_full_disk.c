/* SPDX-License-Identifier: Apache-2.0 */
/* The disk of one node runs full under load, and has room again later.  It is a tmpfs that only
 * this process and its children see, and it is made as small as what it holds. */
#include <sched.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include "tests/cluster/support/ledger.h"
#include "tests/cluster/support/traffic.h"

enum { SMALL = 1 }; /* the place of the node with that disk */

#define ROOMY "size=2g"

static void
disk_unmount(void)
{
    for (int place = 0; place < 3; place++)
        umount2(rig_node(place)->dir, MNT_DETACH);
}

static bool
disk_begin(const char *size, const char *const *options)
{
    const char *dir;

    rig_open(options);
    dir = rig_node(SMALL)->dir;
    if (!rig_unshare(CLONE_NEWNS) || mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) != 0 ||
        mkdir(dir, 0700) != 0 || mount("tmpfs", dir, "tmpfs", 0, size) != 0) {
        rig_not_permitted("a tmpfs in a mount namespace");
        return false;
    }
    rig_at_close(false, disk_unmount);
    return true;
}

static bool
cluster_begin(void)
{
    if (!disk_begin(ROOMY, NULL))
        return false;
    rig_form();
    traffic_start(1000);
    return true;
}

/* It fails when the files have grown between the two calls. */
static bool
disk_shrink(void)
{
    struct statvfs space;
    char size[40];

    if (statvfs(rig_node(SMALL)->dir, &space) != 0)
        return false;
    snprintf(size, sizeof(size), "size=%llu",
             (unsigned long long)(space.f_blocks - space.f_bfree) * space.f_frsize);
    return mount(NULL, rig_node(SMALL)->dir, NULL, MS_REMOUNT, size) == 0;
}

/* Files have room set aside, which must be used up. */
static bool
ballast_stalls(void)
{
    rig_ballast(16);
    disk_shrink();
    return rig_view_of(SMALL).stalled;
}

static void
disk_fill(void)
{
    RIG_UNTIL(disk_shrink());
    RIG_UNTIL(ballast_stalls());
    traffic_advance(200);
}

static void
disk_grow_and_verify(void)
{
    RIG_REQUIRE(mount(NULL, rig_node(SMALL)->dir, NULL, MS_REMOUNT, ROOMY) == 0, "no remount");
    if (rig_node(SMALL)->pid == 0)
        rig_start(SMALL);
    rig_level(SMALL);
    RIG_UNTIL(!rig_view_of(SMALL).stalled);
    rig_lose(0); /* nothing is committed now without the small disk */
    traffic_advance(100);
    rig_kill(SMALL);
    rig_start(SMALL);
    rig_start(0);
    traffic_verify();
    rig_close();
}

static void
follower_resumes_when_there_is_room(void)
{
    if (!cluster_begin())
        return;
    RIG_SHELL(0, "$KILN cluster transfer %s 1", rig_node(0)->address);
    disk_fill();
    RIG_UNTIL(rig_shell("$KILN cluster status %s | grep 'cannot write'", rig_node(0)->address) ==
              0);
    disk_grow_and_verify();
}

static void
leader_with_a_full_disk_stops_nobody(void)
{
    if (!cluster_begin())
        return;
    RIG_SHELL(0, "$KILN cluster transfer %s %d", rig_node(0)->address, SMALL + 1);
    disk_fill();
    disk_grow_and_verify();
}

static void
node_killed_on_a_full_disk_loses_nothing(void)
{
    if (!cluster_begin())
        return;
    disk_fill();
    rig_kill(SMALL);
    disk_grow_and_verify();
}

static void
follower_without_room_for_a_snapshot_says_so_and_waits(void)
{
    static const char *const options[] = {"--log-max", "4m", NULL};
    static const char value[1 << 20];

    if (!disk_begin(ROOMY, options))
        return;
    rig_form();
    traffic_start(1000);
    RIG_SHELL(0, "$KILN cluster transfer %s 1", rig_node(0)->address);
    rig_freeze(SMALL);
    for (unsigned key = 0; key < 64; key++)
        rig_write("SET key%u %b", key, value, sizeof(value));
    RIG_UNTIL(disk_shrink());
    rig_thaw(SMALL);
    RIG_UNTIL(rig_shell("$KILN cluster status %s | grep 'for a snapshot: free .* more'",
                        rig_node(0)->address) == 0);
    CHECK(rig_has_said(SMALL, "waiting for disk space"));
    disk_grow_and_verify();
}

/* false: it is refused for lack of room. */
static bool
value_set(int place, unsigned key, size_t size)
{
    static const uint64_t wait_ms = RIG_PATIENCE_MS;
    static const char value[1 << 20];
    redisReply *reply;
    bool done, refused;

    RIG_REQUIRE_OK(
        redis_ask(wait_ms, rig_node(place)->address, &reply, "SET key%u %b", key, value, size));
    done = reply->type == REDIS_REPLY_STATUS;
    refused = redis_reply_is(reply, "OOM");
    RIG_REQUIRE(done || refused, "key%u is neither set nor refused for lack of room: %s", key,
                reply->str);
    freeReplyObject(reply);
    return done;
}

static void
who_has_filled_the_disk_can_delete_and_go_on(void)
{
    unsigned count = 0;

    if (!disk_begin("size=256m", NULL))
        return;
    RIG_SHELL(0, "fallocate -l 96m %s/other", rig_node(SMALL)->dir);
    rig_found(SMALL);
    rig_write("SET first 1");
    while (value_set(SMALL, count, 100000))
        count++;
    CHECK(count > 100);
    while (value_set(SMALL, count, 1 << 20)) /* a checkpoint may have freed some log meanwhile */
        count++;
    rig_write("GET first");
    for (unsigned key = 0; key < count; key++)
        rig_write("DEL key%u", key);
    RIG_UNTIL(value_set(SMALL, 0, 100000));
    rig_close();
}

/* Half of a small disk is kept from the data: with the other file, less than that is left. */
static void
cramp(int place)
{
    RIG_SHELL(0, "fallocate -l 132m %s/other", rig_node(place)->dir);
}

static void
uncramp(int place)
{
    RIG_SHELL(0, "rm %s/other", rig_node(place)->dir);
}

static void
refused_until_there_is_room_at(int place)
{
    RIG_UNTIL(!value_set(0, 0, 10));
    CHECK(!value_set(0, 99, 10) && !value_set(0, 99, 1 << 20));
    rig_write("DEL key0");
    rig_write("GET key0");
    if (rig_node(place)->pid == 0)
        rig_start(place);
    else
        uncramp(place);
    RIG_UNTIL(value_set(0, 0, 10));
}

/* The election time is long, so that the founder stays the leader. */
static void
data_are_refused_while_no_majority_has_room(void)
{
    static const char *const options[] = {"--election", "3s", NULL};
    uint64_t keys;

    if (!disk_begin("size=256m", options))
        return;
    for (int place = 0; place < 3; place += 2)
        RIG_REQUIRE(mkdir(rig_node(place)->dir, 0700) == 0 &&
                        mount("tmpfs", rig_node(place)->dir, "tmpfs", 0, "size=256m") == 0,
                    "no tmpfs");
    rig_form();
    rig_level(0);
    keys = rig_view_of(0).keys;
    cramp(0);
    RIG_UNTIL(rig_has_said(0, "nearly full"));
    CHECK(value_set(0, 1, 10)); /* the followers are a majority */
    cramp(1);
    refused_until_there_is_room_at(0);
    cramp(2); /* the leader alone has room */
    refused_until_there_is_room_at(2);
    rig_kill(2); /* the room of one that is dead does not count */
    refused_until_there_is_room_at(2);
    rig_write("DEL key0");
    for (int place = 0; place < 3; place++) {
        rig_level(place);
        CHECK_EQ(rig_view_of(place).keys, keys + 1);
    }
    rig_close();
}

/* The others commit more than fits the small disk.  Its node resumes without a restart. */
static void
database_outlives_a_full_disk(int leader)
{
    uint64_t acknowledged;

    if (!disk_begin(ROOMY, LEDGER_OPTIONS))
        return;
    rig_form();
    ledger_start();
    rig_kill(SMALL);
    ledger_embed(SMALL);
    ledger_lead(leader);
    RIG_UNTIL(ledger_leader() == leader && ledger_seen(SMALL) > 0);
    RIG_UNTIL(disk_shrink());
    ledger_grow(true);
    RIG_UNTIL(disk_shrink() && rig_has_said(SMALL, "No space left"));
    ledger_advance(40);
    ledger_grow(false);
    RIG_UNTIL(ledger_leader() != SMALL);
    acknowledged = ledger_acknowledged();
    CHECK(ledger_seen(SMALL) > 0 && ledger_seen(SMALL) < acknowledged);
    RIG_REQUIRE(mount(NULL, rig_node(SMALL)->dir, NULL, MS_REMOUNT, ROOMY) == 0, "no remount");
    RIG_UNTIL(ledger_seen(SMALL) >= acknowledged);
    rig_kill(0); /* nothing is committed now without the small disk */
    ledger_advance(20);
    rig_start(0);
    ledger_verify();
    rig_close();
}

static void
database_follower_resumes_when_there_is_room(void)
{
    database_outlives_a_full_disk(0);
}

static void
database_leader_with_a_full_disk_stops_nobody(void)
{
    database_outlives_a_full_disk(SMALL);
}

TEST_MAIN("cluster_full_disk", TEST(follower_resumes_when_there_is_room),
          TEST(leader_with_a_full_disk_stops_nobody),
          TEST(node_killed_on_a_full_disk_loses_nothing),
          TEST(follower_without_room_for_a_snapshot_says_so_and_waits),
          TEST(who_has_filled_the_disk_can_delete_and_go_on),
          TEST(data_are_refused_while_no_majority_has_room),
          TEST(database_follower_resumes_when_there_is_room),
          TEST(database_leader_with_a_full_disk_stops_nobody))
