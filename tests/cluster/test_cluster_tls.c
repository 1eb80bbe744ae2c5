/* SPDX-License-Identifier: Apache-2.0 */
/* TLS between embedded nodes: replication, the reasons that both ends log, and reloads. */
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "ftk/clock.h"
#include "ftk/thread.h"
#include "protocol/net/net_certificates.h"
#include "tests/cluster/support/embedded.h"

enum { VALUE_BYTES = 3 << 20, LOG_BYTES = 16 << 10 };

static struct ftk_mutex log_mutex = FTK_MUTEX_INIT;
static char logs[EMBEDDED_MAX][LOG_BYTES];
static struct net_identity ca, other_ca;

static void
log_keep(void *context, kiln_log_level level, const char *text)
{
    char *log = logs[(struct embedded *)context - embedded];

    ftk_mutex_lock(&log_mutex);
    if (level <= KILN_LOG_WARNING)
        snprintf(log + strlen(log), LOG_BYTES - strlen(log), "%s\n", text);
    ftk_mutex_unlock(&log_mutex);
}

static bool
has_logged(int n, const char *text)
{
    bool found;

    ftk_mutex_lock(&log_mutex);
    found = strstr(logs[n], text) != NULL;
    ftk_mutex_unlock(&log_mutex);
    return found;
}

static void
log_await(int n, const char *text)
{
    for (int waited_ms = 0; !has_logged(n, text) && waited_ms < EMBEDDED_WAIT_MS; waited_ms += 10)
        ftk_clock_sleep_ns(10000000);
    if (!has_logged(n, text))
        printf("node %d has not logged \"%s\", but:\n%s", n + 1, text, logs[n]);
    REQUIRE(has_logged(n, text));
}

static const char *
file_of(int n, const char *suffix)
{
    char name[32];

    snprintf(name, sizeof(name), "tls%d%s", n, suffix);
    return test_path(name);
}

/* Write the files of node n, and use them for the next start. */
static void
issue(int n, const struct net_identity *issuer, const char *hosts, long days)
{
    struct net_identity identity;

    REQUIRE_OK(net_identity_create(issuer, &(struct net_subject){"node", hosts, days}, &identity));
    REQUIRE_OK(net_identity_write(&identity, file_of(n, "")));
    net_identity_release(&identity);
    REQUIRE_OK(net_identity_write(&ca, file_of(n, "-ca")));
    embedded_options.tls_ca = file_of(n, "-ca.pem");
    embedded_options.tls_cert = file_of(n, ".pem");
    embedded_options.tls_key = file_of(n, ".key");
}

static void
cluster_open(void)
{
    memset(logs, 0, sizeof(logs));
    REQUIRE_OK(net_identity_create(NULL, &(struct net_subject){"ours", NULL, 100}, &ca));
    REQUIRE_OK(net_identity_create(NULL, &(struct net_subject){"theirs", NULL, 1}, &other_ca));
    embedded_open();
    embedded_options.log = log_keep;
    embedded_options.log_level = KILN_LOG_WARNING;
    issue(0, &ca, "127.0.0.1", 90);
    embedded_found(2);
}

static void
cluster_close(void)
{
    embedded_close();
    net_identity_release(&ca);
    net_identity_release(&other_ca);
}

static kiln_status
value_put(const uint8_t *value, size_t size)
{
    kiln_txn *txn = NULL;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(kiln_txn_begin(embedded[0].db, KILN_WRITE, &txn));
    FTK_TRY(kiln_coll_open(txn, "values", KILN_CREATE, &coll));
    FTK_TRY(kiln_put(txn, coll, "k", 1, value, size, 0));
    rc = kiln_txn_commit(txn);
    txn = NULL;
out:
    kiln_txn_abort(txn);
    return rc;
}

/* A busy machine may cause an election at any time, so the put is repeated until it commits. */
static void
large_value_put(void)
{
    static uint8_t value[VALUE_BYTES];
    struct ftk_random random = test_random();
    kiln_status status;
    int tries = 0;

    for (size_t i = 0; i < sizeof(value); i++)
        value[i] = (uint8_t)ftk_random_next(&random);
    do {
        embedded_lead(0);
        status = value_put(value, sizeof(value));
    } while ((status == KILN_NOT_LEADER || status == KILN_IN_DOUBT) && ++tries < 20);
    REQUIRE_OK(status);
}

static void
log_and_snapshot_cross_tls(void)
{
    uint32_t records_max = atomic_exchange(&net_tls_key_records_max, 5);

    cluster_open();
    large_value_put();
    embedded_add(2);
    embedded_check_equal(0);
    CHECK(net_tls_key_updates > 10);
    for (int n = 0; n < 3; n++)
        CHECK(!has_logged(n, "TLS"));
    cluster_close();
    net_tls_key_records_max = records_max;
}

/* Each end dials the other, so each accepts too. */
static void
both_ends_log_a_refusal(void)
{
    const struct {
        const struct net_identity *issuer; /* NULL: no TLS */
        const char *hosts;
        long days;
        const char *at_member, *at_stranger;
    } cases[] = {
        {&ca, "127.0.0.1", -1, "certificate has expired", "our certificate: it has expired"},
        {&other_ca, "127.0.0.1", 1, "not signed by this cluster's CA", "that cluster's CA"},
        {&ca, NULL, 1, "a client's is not a node's", "our certificate: it is not for this role"},
        {NULL, NULL, 1, "does not use TLS", "this node requires TLS"},
    };

    cluster_open();
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        kiln_group_info info = {.size = sizeof(info)};

        embedded_stop(1);
        if (cases[i].issuer != NULL)
            issue(1, cases[i].issuer, cases[i].hosts, cases[i].days);
        else
            embedded_options.tls_ca = embedded_options.tls_cert = embedded_options.tls_key = NULL;
        embedded_start(1, 0);
        log_await(0, cases[i].at_member);
        log_await(1, cases[i].at_stranger);
        REQUIRE_OK(kiln_node_info(embedded[1].node, NULL, &info));
        CHECK(info.member_count == 2 && !info.members[0].connected && info.leader == 0);
    }
    CHECK_STATUS(kiln_node_reload(embedded[1].node), KILN_STATE);
    cluster_close();
}

static void
reload_renews_and_revokes(void)
{
    cluster_open();
    embedded_stop(1);
    issue(1, &ca, "127.0.0.1", -1);
    embedded_start(1, 0);
    log_await(1, "this node's TLS certificate is not valid");
    CHECK_STATUS(kiln_node_reload(embedded[1].node), KILN_INVALID);
    issue(1, &ca, "127.0.0.1", 1);
    REQUIRE_OK(kiln_node_reload(embedded[1].node));
    log_await(1, "this node's TLS certificate expires at");
    REQUIRE_OK(kiln_node_db(embedded[1].node, "shop", 0, &embedded[1].db));
    large_value_put();
    embedded_check_equal(0);

    /* Node 0 stops trusting the first CA, and closes the link that is open. */
    issue(0, &other_ca, "127.0.0.1", 1);
    REQUIRE_OK(net_identity_write(&other_ca, file_of(0, "-ca")));
    REQUIRE_OK(kiln_node_reload(embedded[0].node));
    log_await(0, "not signed by this cluster's CA");
    cluster_close();
}

TEST_MAIN("cluster_tls", TEST(log_and_snapshot_cross_tls), TEST(both_ends_log_a_refusal),
          TEST(reload_renews_and_revokes))
