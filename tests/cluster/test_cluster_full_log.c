/* SPDX-License-Identifier: Apache-2.0 */
/* Nodes on small disks recover by themselves: no test here enlarges a disk or restarts a node. */
#include <sched.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include "kiln_cluster.h"
#include "protocol/partitions/partition.h"
#include "tests/cluster/support/rig.h"

enum { VALUE_BYTES = 512 << 10, KEYS = 4, PARTITIONS = 4, TAGS = 8 };

static char value[VALUE_BYTES];
static int disk_count, awake_count; /* the other nodes are frozen */
static bool partitioned;
static kiln_node *node;
static kiln_db *db;

static void
disks_unmount(void)
{
    if (db != NULL)
        kiln_close(db);
    if (node != NULL)
        kiln_node_close(node);
    db = NULL;
    node = NULL;
    partitioned = false;
    for (int place = 0; place < disk_count; place++)
        umount2(rig_node(place)->dir, MNT_DETACH);
}

static bool
disks_begin(int count, const char *size)
{
    static const char *const options[] = {"--cache", "16m", NULL};
    bool mounted;

    rig_open(options);
    mounted = rig_unshare(CLONE_NEWNS) && mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0;
    for (disk_count = 0; mounted && disk_count < count; disk_count++)
        mounted = mkdir(rig_node(disk_count)->dir, 0700) == 0 &&
                  mount("tmpfs", rig_node(disk_count)->dir, "tmpfs", 0, size) == 0;
    awake_count = disk_count;
    if (mounted)
        rig_at_close(false, disks_unmount);
    else
        rig_not_permitted("a tmpfs in a mount namespace");
    return mounted;
}

/* Like a quota, this stops the log although the disk reports free space. */
static bool
files_limit(int place)
{
    struct statvfs space;
    char option[40];

    if (statvfs(rig_node(place)->dir, &space) != 0)
        return false;
    snprintf(option, sizeof(option), "nr_inodes=%llu",
             (unsigned long long)(space.f_files - space.f_ffree));
    return mount(NULL, rig_node(place)->dir, NULL, MS_REMOUNT, option) == 0;
}

/* One transaction sets two keys to the round.  Any member may lead the database.  Of a partitioned
 * one, the rounds go to the partitions in turn. */
static bool
round_write(unsigned round)
{
    static const uint64_t wait_ms = RIG_PATIENCE_MS;
    char name[32] = "shop", tag[16] = "";
    bool done = false;

    if (partitioned) {
        snprintf(tag, sizeof(tag), "{%u}", round % TAGS);
        snprintf(name, sizeof(name), "shop.%u",
                 partition_of_key((struct ftk_span){(uint8_t *)tag, strlen(tag)}, PARTITIONS));
    }
    for (int place = 0; place < awake_count && !done; place++) {
        redisReply *reply;

        RIG_REQUIRE_OK(redis_ask(wait_ms, rig_node(place)->address, &reply,
                                 "KILN.TXN %s KEYPUT c %sk%u %b KEYPUT c %sround %u", name, tag,
                                 round % KEYS, value, sizeof(value), tag, round));
        done = reply->type == REDIS_REPLY_ARRAY;
        freeReplyObject(reply);
    }
    return done;
}

static void
shop_create(void)
{
    if (disk_count == 1)
        rig_found(0);
    else
        rig_form();
    if (partitioned)
        RIG_SHELL(0, "$KILN cluster create %s shop --partitions %d --copies %d",
                  rig_node(0)->address, PARTITIONS, disk_count);
    RIG_SHELL(0, "$KILN put kiln://%s/shop c round 0 --create", rig_node(0)->address);
}

static bool
is_healthy(void)
{
    return rig_shell("$KILN cluster status %s", rig_node(0)->address) == 0;
}

/* A leader with a full log releases even the entries that a slow member lacks.  That member then
 * needs a snapshot, and the limit leaves it no files for one. */
static bool
some_member_needs_files(void)
{
    for (int place = 0; place < disk_count; place++) {
        if (rig_has_said(place, ".new failed: No space left on device"))
            return true;
    }
    return false;
}

static void
shop_verify_after_kills(unsigned round)
{
    RIG_UNTIL(is_healthy() || some_member_needs_files());
    for (int place = 0; place < disk_count; place++)
        RIG_REQUIRE(mount(NULL, rig_node(place)->dir, NULL, MS_REMOUNT, "nr_inodes=999") == 0,
                    "no remount");
    RIG_UNTIL(is_healthy());
    for (int place = 0; place < disk_count; place++)
        rig_kill(place);
    for (int place = 0; place < disk_count; place++)
        rig_start(place);
    for (unsigned n = 0; n < (partitioned ? TAGS : 1); n++, round--) {
        char key[32] = "round";

        if (partitioned)
            snprintf(key, sizeof(key), "{%u}round", round % TAGS);
        RIG_UNTIL(rig_shell("$KILN get kiln://%s/shop c '%s'", rig_node(0)->address, key) == 0);
        CHECK_EQ(strtoul(rig_shell_output(), NULL, 10), round);
    }
    rig_close();
}

static void
log_of_a_small_disk_never_fills_it(void)
{
    unsigned round = 0;

    if (!disks_begin(1, "size=128m"))
        return;
    shop_create();
    while (round++ < 256)
        RIG_UNTIL(round_write(round));
    CHECK(!rig_has_said(0, "cannot write the log"));
    shop_verify_after_kills(round - 1);
}

static bool
all_have_recovered(void)
{
    for (int place = 0; place < awake_count; place++) {
        if (!rig_has_said(place, "the log is writable again"))
            return false;
    }
    return true;
}

/* A commit waits for the log, the log for a checkpoint, and the checkpoint for that commit. */
static void
full_logs_are_compacted(int count, bool partitions, bool last_is_slow)
{
    unsigned round = 0;

    if (!disks_begin(count, "size=2g"))
        return;
    partitioned = partitions;
    shop_create();
    while (round++ < 16)
        RIG_UNTIL(round_write(round));
    for (int place = 0; place < count; place++)
        RIG_UNTIL(rig_info(place, "log_disk_bytes") >= 20 << 20 && files_limit(place));
    if (last_is_slow)
        rig_freeze(--awake_count);
    for (; !all_have_recovered(); round++) {
        RIG_REQUIRE(round < 1000, "the logs do not fill up");
        RIG_UNTIL(round_write(round));
    }
    RIG_UNTIL(round_write(round));
    CHECK(count > 1 || rig_has_said(0, "database shop has undone its unconfirmed commits"));
    if (last_is_slow) {
        rig_thaw(awake_count++);
        RIG_UNTIL(some_member_needs_files());
        CHECK(!is_healthy());
    }
    shop_verify_after_kills(round);
}

static void
sole_node_compacts_its_full_log(void)
{
    full_logs_are_compacted(1, false, false);
}

static void
all_members_compact_their_full_logs(void)
{
    full_logs_are_compacted(3, false, false);
}

/* The partitions share the log, so each must release its entries before any can continue. */
static void
partitions_compact_their_full_logs(void)
{
    full_logs_are_compacted(3, true, false);
}

static void
member_that_missed_a_compaction_waits_for_files(void)
{
    full_logs_are_compacted(3, false, true);
}

/* ---- an embedded node ---- */

/* Put so many values in one transaction, under `keys` keys from `first` on. */
static kiln_status
values_put(unsigned first, unsigned keys, unsigned count)
{
    kiln_txn *txn;
    kiln_coll coll;
    kiln_status status = kiln_txn_begin(db, KILN_WRITE, &txn);

    if (status != KILN_OK)
        return status;
    status = kiln_coll_open(txn, "c", KILN_CREATE, &coll);
    for (unsigned i = 0; status == KILN_OK && i < count; i++) {
        unsigned key = first + i % keys;

        status = kiln_put(txn, coll, &key, sizeof(key), value, 64 << 10, 0);
    }
    if (status == KILN_OK)
        return kiln_txn_commit(txn);
    kiln_txn_abort(txn);
    return status;
}

static bool
embedded_begin(void)
{
    kiln_options database = {.size = sizeof(database), .cache_bytes = 32 << 20};
    kiln_node_options options = {.size = sizeof(options),
                                 .flags = KILN_NODE_FOUND,
                                 .timeout_ms = RIG_PATIENCE_MS,
                                 .database = &database};

    if (!disks_begin(1, "size=96m"))
        return false;
    options.listen = rig_node(0)->peer_address;
    RIG_REQUIRE(kiln_node_open(rig_node(0)->dir, &options, &node) == KILN_OK &&
                    kiln_node_db(node, "shop", KILN_CREATE, &db) == KILN_OK,
                "no embedded node");
    RIG_UNTIL(values_put(0, 1, 1) == KILN_OK);
    return true;
}

enum long_keys_action { PUT, DELETE, DELETE_AND_ABORT };

/* Change the long keys from `first` on, in one transaction. */
static kiln_status
long_keys_change(unsigned first, unsigned count, enum long_keys_action action)
{
    char key[1000] = {0};
    kiln_txn *txn;
    kiln_coll coll;
    kiln_status status = kiln_txn_begin(db, KILN_WRITE, &txn);

    if (status != KILN_OK)
        return status;
    status = kiln_coll_open(txn, "long", KILN_CREATE, &coll);
    for (unsigned n = first; status == KILN_OK && n < first + count; n++) {
        snprintf(key, sizeof(key), "%08u", n);
        status = action == PUT ? kiln_put(txn, coll, key, sizeof(key), "", 0, 0)
                               : kiln_delete(txn, coll, key, sizeof(key));
    }
    if (status == KILN_OK && action != DELETE_AND_ABORT)
        return kiln_txn_commit(txn);
    kiln_txn_abort(txn);
    return status;
}

static void
embedded_node_outlives_too_much_data(void)
{
    enum { LONG_KEYS = 12000, BATCH = 500 };
    kiln_status status = KILN_OK;
    unsigned count = 0;
    kiln_txn *txn;
    kiln_coll coll;

    if (!embedded_begin())
        return;
    /* The log of one transaction would exceed the disk.  In some rounds the writer is far ahead of
     * the log's writes. */
    for (int round = 0; round < 10; round++) {
        CHECK_EQ(values_put(0, 1, 2000), KILN_NOSPACE);
        RIG_UNTIL(values_put(0, 1, 1) == KILN_OK);
    }

    for (unsigned first = 0; first < LONG_KEYS; first += BATCH)
        RIG_UNTIL(long_keys_change(first, BATCH, PUT) == KILN_OK);
    /* Deletes may use the reserve, but one transaction only a part of it.  A checkpoint may free
     * space just after a put was refused, and the disk is then filled again. */
    for (int fills = 0; status == KILN_OK && fills < 20; fills++) {
        while ((status = values_put(count, 4, 4)) == KILN_OK)
            count += 4;
        CHECK_EQ(status, KILN_NOSPACE);
        CHECK_HAS(kiln_error_last()->text, "nearly full");
        status = long_keys_change(0, LONG_KEYS, DELETE_AND_ABORT);
    }
    CHECK_EQ(status, KILN_NOSPACE);
    CHECK_HAS(kiln_error_last()->text, "use smaller transactions");
    CHECK(count > 100);
    for (unsigned first = 0; first < LONG_KEYS; first += BATCH)
        RIG_UNTIL(long_keys_change(first, BATCH, DELETE) == KILN_OK);
    RIG_REQUIRE(kiln_txn_begin(db, KILN_WRITE, &txn) == KILN_OK &&
                    kiln_coll_open(txn, "c", 0, &coll) == KILN_OK,
                "no writer");
    for (unsigned key = 0; key < count; key++)
        CHECK_EQ(kiln_delete(txn, coll, &key, sizeof(key)), KILN_OK);
    CHECK_EQ(kiln_txn_commit(txn), KILN_OK);
    for (unsigned key = 0; key < count / 2; key += 4)
        RIG_UNTIL(values_put(key, 4, 4) == KILN_OK);
    rig_close();
}

/* The embedded case is the last, because a new mount namespace needs a process with one thread. */
TEST_MAIN("cluster_full_log", TEST(log_of_a_small_disk_never_fills_it),
          TEST(sole_node_compacts_its_full_log), TEST(all_members_compact_their_full_logs),
          TEST(partitions_compact_their_full_logs),
          TEST(member_that_missed_a_compaction_waits_for_files),
          TEST(embedded_node_outlives_too_much_data))
