/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/cluster/replicabench_bdb.c -- Berkeley DB HA: three sites under the Replication
 * Manager.  A commit is synced on the master, and synced and acknowledged by one client.  The
 * writers are threads of the master.  Records and index entries are in two B-trees.
 */
#include <db.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/clock.h"
#include "tests/bench/cluster/replicabench_peer.h"

enum { CACHE_BYTES = 256 << 20, LOG_BYTES = 64 << 20, BUFFER_BYTES = 4 << 20, PATIENCE_S = 60 };

static DB_ENV *env;
static DB *records, *names;
static atomic_bool loading, unacknowledged;

#define CHECK(call) check(#call, call)

static void
check(const char *what, int error)
{
    if (error != 0)
        peer_die(what, db_strerror(error));
}

/* The Replication Manager leaves Nagle's algorithm on, and does not expose its sockets. */
static void
nagle_disable(void)
{
    enum { DESCRIPTORS_MAX = 64 };

    for (int descriptor = 0; descriptor < DESCRIPTORS_MAX; descriptor++)
        (void)setsockopt(descriptor, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
}

static void
on_event(DB_ENV *from, uint32_t event, void *info)
{
    (void)from;
    (void)info;
    nagle_disable();
    if (event == DB_EVENT_REP_PERM_FAILED && loading)
        peer_die("Berkeley DB", "a commit was not acknowledged by a quorum");
    if (event == DB_EVENT_REP_PERM_FAILED)
        unacknowledged = true;
}

static void
site_add(unsigned port, uint32_t role, bool creates)
{
    DB_SITE *site;

    CHECK(env->repmgr_site(env, "127.0.0.1", port, &site, 0));
    CHECK(site->set_config(site, role, 1));
    if (creates)
        CHECK(site->set_config(site, DB_GROUP_CREATOR, 1));
    CHECK(site->close(site));
}

static DB *
tree_open(const char *file)
{
    DB *db;

    CHECK(db_create(&db, env, 0));
    CHECK(db->set_pagesize(db, 16384));
    CHECK(db->open(db, NULL, file, NULL, DB_BTREE, DB_CREATE | DB_AUTO_COMMIT | DB_THREAD, 0));
    return db;
}

/* A change of membership stalls writers for seconds.  It is over once both clients have
 * acknowledged several commits in a row. */
static void
clients_await(void)
{
    enum { PROBES = 10 };
    uint64_t deadline_ns = ftk_clock_ns() + PATIENCE_S * UINT64_C(1000000000);
    DBT key = {.data = &deadline_ns, .size = sizeof(deadline_ns)};
    DB *probe = tree_open("probe.db");

    for (unsigned good = 0, count; good < PROBES;) {
        DB_REPMGR_SITE *sites = NULL;

        if (ftk_clock_ns() > deadline_ns)
            peer_die("Berkeley DB", "the clients have not joined");
        ftk_clock_sleep_ns(50000000);
        CHECK(env->repmgr_site_list(env, &count, &sites));
        free(sites);
        if (count < 2)
            continue;
        CHECK(env->repmgr_set_ack_policy(env, DB_REPMGR_ACKS_ALL));
        unacknowledged = false;
        good = probe->put(probe, NULL, &key, &key, 0) == 0 && !unacknowledged ? good + 1 : 0;
    }
    CHECK(env->repmgr_set_ack_policy(env, DB_REPMGR_ACKS_QUORUM));
}

void
peer_bdb_start(int site, unsigned port, unsigned master_port)
{
    ftk_clock_sleep_ns((uint64_t)site * 700000000); /* sites that join together delay each other */
    CHECK(db_env_create(&env, 0));
    CHECK(env->set_event_notify(env, on_event));
    CHECK(env->set_cachesize(env, 0, CACHE_BYTES, 1));
    CHECK(env->set_lg_bsize(env, BUFFER_BYTES));
    CHECK(env->set_lg_max(env, LOG_BYTES));
    CHECK(env->set_lk_detect(env, DB_LOCK_YOUNGEST));
    CHECK(env->log_set_config(env, DB_LOG_ZERO, 1)); /* a sync then changes no metadata */
    CHECK(env->rep_set_config(env, DB_REP_CONF_BULK, 1));
    CHECK(env->rep_set_timeout(env, DB_REP_CONNECTION_RETRY, 100000));
    CHECK(env->rep_set_timeout(env, DB_REP_ACK_TIMEOUT, 5000000));
    CHECK(env->repmgr_set_ack_policy(env, DB_REPMGR_ACKS_QUORUM));
    site_add(port, DB_LOCAL_SITE, site == 0);
    if (site != 0)
        site_add(master_port, DB_BOOTSTRAP_HELPER, false);
    CHECK(env->open(env, ".",
                    DB_CREATE | DB_RECOVER | DB_THREAD | DB_PRIVATE | DB_INIT_LOCK | DB_INIT_LOG |
                        DB_INIT_MPOOL | DB_INIT_TXN | DB_INIT_REP,
                    0));
    for (int tries = 0, error;
         (error = env->repmgr_start(env, 1, site == 0 ? DB_REP_MASTER : DB_REP_CLIENT)) != 0;
         tries++) {
        if (error != DB_REP_UNAVAIL || tries == 10 * PATIENCE_S)
            check("repmgr_start", error);
        ftk_clock_sleep_ns(100000000);
    }
    if (site != 0)
        return;
    records = tree_open("records.db");
    names = tree_open("names.db");
    clients_await();
    loading = true;
}

static void *
bdb_open(const char *target)
{
    (void)target;
    return NULL;
}

static uint8_t *
name_put(uint8_t *to, const struct giga_name *name)
{
    memcpy(to, name->text, name->size + 1u);
    return to + name->size + 1;
}

/* A record is id -> last, first, age.  Its index entry is the key last, first, id. */
static int
rows_put(DB *db, DB_TXN *txn, const struct peer_row rows[PEER_TXN_ROWS])
{
    DBC *cursor;
    int error;

    CHECK(db->cursor(db, txn, &cursor, DB_CURSOR_BULK));
    error = 0;
    for (const struct peer_row *row = rows; error == 0 && row < rows + PEER_TXN_ROWS; row++) {
        uint8_t bytes[2 * GIGA_NAME_BYTES + 8], id[8];
        uint8_t *end = name_put(name_put(bytes, row->last), row->first);
        DBT key = {.data = id, .size = sizeof(id)}, text = {.data = bytes}, none = {0};

        peer_big_endian(id, row->id, 8);
        end = db == records ? peer_big_endian(end, row->age, 1) : peer_big_endian(end, row->id, 8);
        text.size = (uint32_t)(end - bytes);
        error = db == records ? cursor->put(cursor, &key, &text, DB_KEYLAST)
                              : cursor->put(cursor, &text, &none, DB_KEYLAST);
    }
    CHECK(cursor->close(cursor));
    return error;
}

/* With DB_TXN_SYNC, clients would sync after every log record of a bulk message.  Without it they
 * still sync the commit before they acknowledge it, and the master syncs afterwards. */
static void
bdb_insert(void *writer, const struct peer_row rows[PEER_TXN_ROWS])
{
    int error;

    (void)writer;
    do {
        DB_TXN *txn;

        CHECK(env->txn_begin(env, NULL, &txn, 0));
        error = rows_put(records, txn, rows);
        if (error == 0)
            error = rows_put(names, txn, rows);
        CHECK(error == 0 ? txn->commit(txn, DB_TXN_NOSYNC) : txn->abort(txn));
    } while (error == DB_LOCK_DEADLOCK);
    check("put", error);
    CHECK(env->log_flush(env, NULL));
}

const struct peer_driver peer_bdb = {bdb_open, bdb_insert};
