/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/cluster/test_cluster_golden.c -- a stored node of format 2 opens with all its data.
 *
 * tests/golden/node2/node.tar.gz is a cluster of one node that was killed.  The first half of its
 * records are in a checkpoint, and the others only in the log.  To record such a directory, run
 * this program with KILN_GOLDEN_RECORD set to the path of the new archive.
 */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "replication/members.h"
#include "tests/cluster/support/embedded.h"

enum { RECORDS = 8 };

static int64_t
amount_of(uint64_t id)
{
    return 1000 - 10 * (int64_t)id;
}

static int
child_wait(pid_t child)
{
    int status = -1;

    REQUIRE(child > 0 && waitpid(child, &status, 0) == child);
    return status;
}

/* In the script, $1 is the archive and $2 is the test's directory. */
static void
shell_run(const char *script, const char *archive)
{
    const char *dir = test_dir();
    pid_t child = fork();

    if (child == 0) {
        execlp("sh", "sh", "-ec", script, "sh", archive, dir, NULL);
        _exit(127);
    }
    REQUIRE_EQ(child_wait(child), 0);
}

/* One transaction, which also defines the index if the record is the first. */
static void
record_add(uint64_t id)
{
    kiln_index_part part = {0};
    kiln_index_options options = {sizeof(options), "by_amount", 0, &part, 1, 0};
    kiln_record *record;
    uint64_t added = 0;
    kiln_index index;
    kiln_txn *txn;

    embedded_lead(0);
    REQUIRE_OK(kiln_txn_begin(embedded[0].db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_define(txn, "orders", &options.container));
    REQUIRE_OK(kiln_field_define(txn, "amount", KILN_INT, &part.field));
    if (id == 1)
        REQUIRE_OK(kiln_index_define(txn, &options, &index));
    REQUIRE_OK(kiln_record_new(&record));
    REQUIRE_OK(kiln_record_int(record, part.field, amount_of(id)));
    REQUIRE_OK(kiln_record_add(txn, options.container, record, &added));
    kiln_record_free(record);
    REQUIRE_EQ(added, id);
    REQUIRE_OK(kiln_txn_commit(txn));
}

/* The index has the records in descending order of their ids. */
static void
records_check(uint64_t count)
{
    kiln_index_cursor *cursor;
    kiln_container container;
    uint64_t id, sequence;
    kiln_record *record;
    kiln_field field;
    kiln_index index;
    kiln_item amount;
    kiln_txn *txn;

    embedded_lead(0);
    REQUIRE_OK(kiln_txn_begin_linearizable(embedded[0].db, &txn));
    REQUIRE_OK(kiln_txn_applied(txn, &sequence));
    CHECK(sequence >= count); /* the leader may have begun to list the columns */
    REQUIRE_OK(kiln_field_find(txn, "amount", &field, NULL));
    REQUIRE_OK(kiln_index_find(txn, "by_amount", &index));
    REQUIRE_OK(kiln_index_cursor_open(txn, index, NULL, 0, &cursor));
    REQUIRE_OK(kiln_record_new(&record));
    for (uint64_t expected = count; expected > 0; expected--) {
        REQUIRE_OK(kiln_index_cursor_next(cursor, &id, &container, NULL, 0));
        CHECK_EQ(id, expected);
        REQUIRE_OK(kiln_record_get(txn, container, id, record));
        REQUIRE_OK(kiln_record_find(record, field, 0, &amount));
        CHECK_EQ(amount.integer, amount_of(id));
    }
    CHECK_STATUS(kiln_index_cursor_next(cursor, &id, &container, NULL, 0), KILN_NOTFOUND);
    kiln_record_free(record);
    kiln_index_cursor_close(cursor);
    kiln_txn_abort(txn);
    CHECK_OK(kiln_check(embedded[0].db, NULL));
}

static void
node_record(const char *archive)
{
    pid_t child;

    (void)test_dir(); /* the child uses the same directory */
    child = fork();
    if (child == 0) {
        embedded_open();
        embedded_found(1);
        for (uint64_t id = 1; id <= RECORDS; id++) {
            record_add(id);
            if (id == RECORDS / 2) { /* a clean stop writes a checkpoint and a position */
                embedded_stop(0);
                embedded_restart(0);
            }
        }
        (void)raise(SIGKILL);
    }
    REQUIRE_EQ(child_wait(child), SIGKILL);
    /* The files are preallocated, so they are mostly zeros. */
    shell_run("find \"$2/node1\" -type f -exec fallocate --dig-holes {} \\; ; "
              "tar -c --sparse --hole-detection=raw --sort=name --owner=0 --group=0 "
              "--numeric-owner --mtime=@1 -C \"$2\" node1 | gzip -9n >\"$1\"",
              archive);
}

static void
killed_node_of_format_2_replays_its_log(void)
{
    const char *recorded = getenv("KILN_GOLDEN_RECORD"), *source = getenv("KILN_SRC");
    kiln_group_info info = {.size = sizeof(info)};
    char archive[4096];

    snprintf(archive, sizeof(archive), "%s/tests/golden/node2/node.tar.gz", source ? source : ".");
    if (recorded != NULL)
        node_record(recorded);
    else
        shell_run("tar -xzf \"$1\" -C \"$2\"", archive);
    embedded_open();
    embedded_restart(0);
    records_check(RECORDS);
    CHECK_OK(kiln_node_info(embedded[0].node, "shop", &info));
    CHECK_EQ(info.cluster_version, 2);
    CHECK_EQ(info.member_count, 1);
    record_add(RECORDS + 1);
    embedded_stop(0);
    embedded_restart(0);
    records_check(RECORDS + 1);
    embedded_close();
}

static void
configuration_with_a_read_replica_keeps_its_bytes(void)
{
    static const char bytes[] = "\1CCCCCCCCCCCCCCCC\3\0\0\0\2"
                                "\1\0\0\0AAAAAAAAAAAAAAAA\1\0\0\0\0\3a:1\3a:2"
                                "\2\0\0\0BBBBBBBBBBBBBBBB\14\0\0\0\0\3b:1\3b:2";
    struct ftk_span stored = {(const uint8_t *)bytes, sizeof(bytes) - 1};
    struct ftk_buffer written = {0};
    struct members members;

    REQUIRE_OK(members_decode(stored, &members));
    CHECK(members.at[1].read_replica && members_is_settled(&members, 2, true));
    CHECK_EQ(members_voters(&members), 1);
    members_encode(&members, &written);
    CHECK(written.size == stored.size && memcmp(written.bytes, bytes, stored.size) == 0);
    ftk_buffer_release(&written);
}

TEST_MAIN("cluster_golden", TEST(killed_node_of_format_2_replays_its_log),
          TEST(configuration_with_a_read_replica_keeps_its_bytes))
