/* SPDX-License-Identifier: Apache-2.0 */
/* tests/cluster/test_cluster_stored_forms.c -- encryption and compression on embedded nodes. */
#include <stdio.h>
#include <string.h>

#include "tests/cluster/support/embedded.h"
#include "tests/support/forced_encryption.h"

enum { TRIES = 50, VALUES = 6000, VALUE_BYTES = 400, LARGE_BYTES = 300 << 10 };

static const kiln_secret ours = TEST_SECRET("ours"), theirs = TEST_SECRET("theirs");
static kiln_options database;

static void
cluster_open(int count, uint32_t flags, const kiln_secret *secret)
{
    embedded_open();
    database = *embedded_options.database;
    database.flags |= flags;
    database.secret = secret;
    embedded_options.database = &database;
    embedded_options.log_bytes_max = 128 << 10;
    embedded_found(count);
}

static const char *line_state = "shipped";

/* The value of key 0 is large. */
static kiln_slice
value_of(uint32_t n)
{
    static char text[LARGE_BYTES + VALUE_BYTES];
    size_t size = 0;

    for (uint32_t i = 0; size < (n == 0 ? LARGE_BYTES : VALUE_BYTES); i++)
        size +=
            (size_t)snprintf(text + size, sizeof(text) - size,
                             "{\"order\":%u,\"state\":\"%s\",\"line\":%u}", n * 7, line_state, i);
    return (kiln_slice){text, size};
}

/* Put the values from `first` to before `end`, after setting the mode unless that is -1.  A busy
 * machine may cause an election at any time, so an interrupted transaction runs again. */
static void
values_put(kiln_db *db, int mode, uint32_t first, uint32_t end)
{
    kiln_status rc = KILN_NOT_LEADER;

    for (int tries = 0; tries < TRIES && rc == KILN_NOT_LEADER; tries++) {
        kiln_coll coll;
        kiln_txn *txn;

        REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
        rc = kiln_coll_open(txn, "values", KILN_COLL_CREATE, &coll);
        if (rc == KILN_OK && mode >= 0)
            rc = kiln_coll_compress(txn, coll, (uint32_t)mode);
        for (uint32_t n = first; rc == KILN_OK && n < end; n++) {
            kiln_slice value = value_of(n);

            rc = kiln_put(txn, coll, &n, sizeof(n), value.data, value.size, 0);
        }
        if (rc == KILN_OK)
            rc = kiln_txn_commit(txn);
        else
            kiln_txn_abort(txn);
    }
    REQUIRE_OK(rc);
}

static kiln_compression_info
values_check(kiln_db *db, uint32_t end)
{
    kiln_compression_info info = KILN_COMPRESSION_INFO_INIT;
    kiln_slice value;
    kiln_coll coll;
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    REQUIRE_OK(kiln_coll_open(txn, "values", 0, &coll));
    for (uint32_t n = 0; n < end; n++) {
        kiln_slice wanted = value_of(n);

        REQUIRE_OK(kiln_get(txn, coll, &n, sizeof(n), &value));
        REQUIRE(value.size == wanted.size && memcmp(value.data, wanted.data, value.size) == 0);
    }
    CHECK_OK(kiln_coll_compression(txn, coll, KILN_MEASURE_ALL, &info));
    kiln_txn_abort(txn);
    return info;
}

/* ---- encryption ---- */

static void
a_node_with_another_secret_is_not_added(void)
{
    const kiln_secret *const others[] = {NULL, &theirs};

    cluster_open(1, KILN_SHARED, &ours);
    for (int n = 1; n <= 2; n++) {
        database.secret = others[n - 1];
        embedded_start(n, 0);
        CHECK_EQ(kiln_node_add(embedded[0].node, embedded[n].address, 0, NULL), KILN_BAD_SECRET);
    }
    CHECK_EQ(kiln_secret_change(embedded[0].db, &theirs), KILN_STATE);
    embedded_close();
}

static void
a_plain_cluster_does_not_add_an_encrypted_node(void)
{
    cluster_open(1, 0, NULL);
    database.secret = &ours;
    embedded_start(1, 0);
    CHECK_EQ(kiln_node_add(embedded[0].node, embedded[1].address, 0, NULL), KILN_BAD_SECRET);
    embedded_close();
}

static void
imports_and_restores_get_the_secret_of_the_node(void)
{
    const char *const names[] = {"plain", "foreign", "restored"};
    kiln_restore_options restore = KILN_RESTORE_OPTIONS_INIT;
    kiln_backup_options backup = KILN_BACKUP_OPTIONS_INIT;
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *source, *db;
    char path[4096];

    cluster_open(2, KILN_SHARED, &ours);
    options.flags = KILN_CREATE;
    restore.paths = &backup.path;
    restore.count = 1;
    for (int i = 0; i < 2; i++) {
        options.secret = i == 0 ? NULL : &theirs;
        snprintf(path, sizeof(path), "%s.backup", test_path(names[i]));
        backup.path = path;
        REQUIRE_OK(kiln_open(test_path(names[i]), &options, &source));
        values_put(source, i == 0 ? KILN_COMPRESS_ON : -1, 0, 500);
        REQUIRE_OK(kiln_node_db_import(embedded[0].node, names[i], source, &db));
        values_put(db, -1, 500, 600);
        REQUIRE_OK(kiln_backup(source, &backup, NULL));
        CHECK(kiln_close(db) == KILN_OK && kiln_close(source) == KILN_OK);
        CHECK_EQ(kiln_node_db_restore(embedded[0].node, names[2], &restore, &db), KILN_BAD_SECRET);
    }
    restore.secret = &theirs;
    REQUIRE_OK(kiln_node_db_restore(embedded[0].node, names[2], &restore, &db));
    CHECK_OK(kiln_close(db));
    embedded_stop(1);
    embedded_restart(1);
    for (int i = 0; i < 3; i++) {
        REQUIRE_OK(kiln_node_db(embedded[1].node, names[i], 0, &db));
        values_put(db, -1, 0, 1); /* so it has all earlier commits */
        CHECK_EQ(values_check(db, i < 2 ? 600 : 500).enabled, i == 0);
        CHECK_OK(kiln_check(db, NULL));
        CHECK_OK(kiln_close(db));
    }
    embedded_close();
}

/* ---- compression ---- */

static void
tasks_run(int n, uint32_t steps)
{
    bool more = true;

    embedded_lead(n);
    for (; steps > 0 && more; steps--) {
        kiln_status rc = kiln_tasks_step(embedded[n].db, 500, &more);

        if (rc != KILN_NOT_LEADER && rc != KILN_IN_DOUBT) {
            REQUIRE_OK(rc);
            continue;
        }
        embedded_lead(n);
        more = true;
    }
}

static void
replicas_check(int leader, uint32_t end, bool compressed)
{
    embedded_check_equal(leader);
    for (int n = 0; n < EMBEDDED_MAX; n++) {
        kiln_compression_info info;

        if (embedded[n].db == NULL)
            continue;
        info = values_check(embedded[n].db, end);
        CHECK_MSG(info.enabled == compressed && !info.pending, "node %d leads", leader + 1);
        CHECK(compressed ? info.stored_bytes < info.plain_bytes / 3
                         : info.stored_bytes == info.plain_bytes);
    }
}

/* With a failover during the conversion, snapshots, and writers on followers. */
static void
compression_run(const kiln_secret *secret)
{
    cluster_open(3, KILN_SHARED | KILN_MANUAL_TASKS, secret);
    values_put(embedded[0].db, -1, 0, VALUES);
    embedded_stop(2); /* it gets a snapshot in place of its plain values */
    values_put(embedded[1].db, KILN_COMPRESS_ON, 0, 0);
    tasks_run(0, 4);
    CHECK(values_check(embedded[0].db, VALUES).pending);
    tasks_run(1, UINT32_MAX);
    CHECK(!values_check(embedded[1].db, VALUES).pending);
    values_put(embedded[0].db, -1, VALUES, 2 * VALUES);
    values_put(embedded[0].db, -1, 0, 1);
    embedded_restart(2);
    embedded_add(3);
    replicas_check(2, 2 * VALUES, true);
    values_put(embedded[3].db, KILN_COMPRESS_RETRAIN, 0, 100);
    tasks_run(3, UINT32_MAX);
    replicas_check(3, 2 * VALUES, true);
    values_put(embedded[2].db, KILN_COMPRESS_OFF, 0, 0);
    tasks_run(2, UINT32_MAX);
    replicas_check(2, 2 * VALUES, false);
    embedded_close();
}

static void
compression_is_replicated(void)
{
    compression_run(NULL);
}

static void
compression_is_replicated_between_encrypted_nodes(void)
{
    compression_run(&ours);
}

/* A follower writes the new values, and the leader changes in the middle of their conversion. */
static void
a_new_dictionary_reaches_every_replica(void)
{
    const char *const usual = line_state;
    uint64_t drifted_bytes;

    cluster_open(3, KILN_SHARED | KILN_MANUAL_TASKS, NULL);
    values_put(embedded[0].db, KILN_COMPRESS_ON, 0, VALUES);
    tasks_run(0, UINT32_MAX);
    line_state = "waiting for the customs office, which has asked for a certificate of origin";
    values_put(embedded[1].db, -1, 0, VALUES);
    drifted_bytes = values_check(embedded[1].db, VALUES).stored_bytes;
    tasks_run(0, 3);
    CHECK(values_check(embedded[0].db, VALUES).pending);
    tasks_run(2, UINT32_MAX);
    replicas_check(2, VALUES, true);
    CHECK(values_check(embedded[1].db, VALUES).stored_bytes < drifted_bytes / 2);
    embedded_close();
    line_state = usual;
}

TEST_MAIN("cluster_stored_forms", TEST(a_node_with_another_secret_is_not_added),
          TEST(a_plain_cluster_does_not_add_an_encrypted_node),
          TEST(imports_and_restores_get_the_secret_of_the_node), TEST(compression_is_replicated),
          TEST(compression_is_replicated_between_encrypted_nodes),
          TEST(a_new_dictionary_reaches_every_replica))
