/* SPDX-License-Identifier: Apache-2.0 */
/* tests/cluster/support/embedded.c -- nodes inside the test's process, and their proxy. */
#include "tests/cluster/support/embedded.h"

#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "engine/db/coll.h"
#include "ftk/checksum.h"
#include "replication/node/frame_format.h"

enum { ENDS_MAX = 128, HELLO_ID_AT = FRAME_HEADER_BYTES + 16 + 2 + MEMBERS_UUID_BYTES };

struct embedded embedded[EMBEDDED_MAX];
kiln_node_options embedded_options;
static kiln_options database_options;

/* The first EMBEDDED_MAX of `polls` listen.  Then come pairs: the dialer's end, the other end. */
static struct {
    struct pollfd polls[EMBEDDED_MAX + ENDS_MAX];
    int node[EMBEDDED_MAX + ENDS_MAX]; /* at that end; -1: not known yet */
    int reserved[EMBEDDED_MAX];        /* keeps the node's own port while the node is stopped */
    struct sockaddr_in targets[EMBEDDED_MAX];
    _Atomic unsigned isolated;
    _Atomic bool ending;
    struct ftk_thread thread;
} proxy;

/* ---- the proxy ---- */

static int
port_take(struct sockaddr_in *name, char text[32])
{
    int descriptor = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    *name = (struct sockaddr_in){.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    REQUIRE(bind(descriptor, (struct sockaddr *)name, sizeof(*name)) == 0);
    setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    setsockopt(descriptor, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    REQUIRE(getsockname(descriptor, (struct sockaddr *)name, &(socklen_t){sizeof(*name)}) == 0);
    snprintf(text, 32, "127.0.0.1:%u", ntohs(name->sin_port));
    return descriptor;
}

static void
pair_close(int at)
{
    for (int end = at; end < at + 2; end++) {
        if (proxy.polls[end].fd >= 0)
            close(proxy.polls[end].fd);
        proxy.polls[end] = (struct pollfd){.fd = -1};
    }
}

static void
pair_open(int to)
{
    int at = EMBEDDED_MAX;

    while (at < EMBEDDED_MAX + ENDS_MAX - 2 && proxy.polls[at].fd >= 0)
        at += 2;
    pair_close(at);
    proxy.polls[at] = (struct pollfd){accept(proxy.polls[to].fd, NULL, NULL), POLLIN, 0};
    proxy.polls[at + 1] = (struct pollfd){socket(AF_INET, SOCK_STREAM, 0), POLLIN, 0};
    proxy.node[at] = -1;
    proxy.node[at + 1] = to;
    setsockopt(proxy.polls[at + 1].fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    if (connect(proxy.polls[at + 1].fd, (struct sockaddr *)&proxy.targets[to],
                sizeof(proxy.targets[to])) != 0)
        pair_close(at);
}

static bool
pair_is_cut(int at)
{
    unsigned ends = 1u << proxy.node[at + 1] | (proxy.node[at] >= 0 ? 1u << proxy.node[at] : 0);

    return (proxy.isolated & ends) != 0;
}

static bool
pair_forward(int at, int from)
{
    static uint8_t bytes[256 << 10];
    ssize_t size = read(proxy.polls[at + from].fd, bytes, sizeof(bytes));

    if (from == 0 && proxy.node[at] < 0 && size > HELLO_ID_AT && bytes[5] == FRAME_HELLO &&
        bytes[HELLO_ID_AT] <= EMBEDDED_MAX) /* a TLS record can look like a hello */
        proxy.node[at] = bytes[HELLO_ID_AT] - 1;
    return size > 0 && !pair_is_cut(at) &&
           send(proxy.polls[at + !from].fd, bytes, (size_t)size, MSG_NOSIGNAL) == size;
}

static void
proxy_run(void *context)
{
    (void)context;
    while (!proxy.ending) {
        if (poll(proxy.polls, EMBEDDED_MAX + ENDS_MAX, 20) <= 0)
            continue;
        for (int at = EMBEDDED_MAX; at < EMBEDDED_MAX + ENDS_MAX; at += 2) {
            for (int from = 0; from < 2; from++) {
                if (proxy.polls[at + from].revents != 0 && !pair_forward(at, from))
                    pair_close(at);
            }
        }
        for (int to = 0; to < EMBEDDED_MAX; to++) {
            if (proxy.polls[to].revents != 0)
                pair_open(to);
        }
    }
}

void
embedded_isolate(int n, bool isolated)
{
    proxy.isolated = isolated ? proxy.isolated | 1u << n : proxy.isolated & ~(1u << n);
}

/* ---- nodes ---- */

static void
on_role(void *context, const char *database, kiln_role role, const char *leader)
{
    (void)leader;
    if (strcmp(database, "shop") == 0)
        ((struct embedded *)context)->role = role;
}

static void
on_log(void *context, kiln_log_level level, const char *text)
{
    if (level == KILN_LOG_ERROR || getenv("KILN_TEST_VERBOSE") != NULL)
        fprintf(stderr, "node %d: %s\n", (int)((struct embedded *)context - embedded) + 1, text);
}

void
embedded_open(void)
{
    struct sockaddr_in name;

    if (proxy.thread.running) /* the case before has failed */
        abort();
    memset(embedded, 0, sizeof(embedded));
    memset(&proxy, 0, sizeof(proxy));
    kiln_options_init(&database_options);
    database_options.flags = KILN_NO_MONITOR | KILN_NO_WARM;
    embedded_options = (kiln_node_options){.size = sizeof(embedded_options),
                                           .timeout_ms = EMBEDDED_WAIT_MS,
                                           .heartbeat_ms = 25,
                                           .election_ms = TEST_SLOWDOWN > 1 ? 900 : 300,
                                           .database = &database_options,
                                           .role = on_role,
                                           .log = on_log,
                                           .log_level = KILN_LOG_INFO};
    for (int at = 0; at < EMBEDDED_MAX + ENDS_MAX; at++)
        proxy.polls[at].fd = -1;
    for (int n = 0; n < EMBEDDED_MAX; n++) {
        proxy.reserved[n] = port_take(&proxy.targets[n], embedded[n].listen);
        proxy.polls[n] = (struct pollfd){port_take(&name, embedded[n].address), POLLIN, 0};
        REQUIRE(listen(proxy.polls[n].fd, 64) == 0);
    }
    REQUIRE_OK(ftk_thread_start(&proxy.thread, "proxy", proxy_run, NULL));
}

void
embedded_close(void)
{
    proxy.isolated = ~0u; /* nobody waits for a hand-over to a node that is about to stop */
    for (int n = EMBEDDED_MAX; n-- > 0;) {
        embedded_stop(n);
        close(proxy.reserved[n]);
    }
    proxy.ending = true;
    ftk_thread_join(&proxy.thread);
    for (int at = 0; at < EMBEDDED_MAX + ENDS_MAX; at++) {
        if (proxy.polls[at].fd >= 0)
            close(proxy.polls[at].fd);
    }
}

void
embedded_start(int n, uint32_t flags)
{
    kiln_node_options options = embedded_options;
    char name[16];

    snprintf(name, sizeof(name), "node%d", n + 1);
    options.flags = flags;
    options.listen = embedded[n].listen;
    options.announce = embedded[n].address;
    options.context = &embedded[n];
    embedded[n].role = KILN_FOLLOWER;
    REQUIRE_OK(kiln_node_open(test_path(name), &options, &embedded[n].node));
}

void
embedded_stop(int n)
{
    CHECK_OK(kiln_close(embedded[n].db));
    REQUIRE_OK(kiln_node_close(embedded[n].node));
    embedded[n].db = NULL;
    embedded[n].node = NULL;
}

void
embedded_restart(int n)
{
    embedded_start(n, 0);
    REQUIRE_OK(kiln_node_db(embedded[n].node, "shop", 0, &embedded[n].db));
}

static void
member_add(int n)
{
    kiln_status status = KILN_NOT_LEADER;
    uint32_t id = 0;

    embedded_start(n, 0);
    for (int tries = 0; tries < 20 && status == KILN_NOT_LEADER; tries++) {
        REQUIRE_OK(kiln_node_lead(embedded[0].node, NULL, KILN_LEAD_ASK, EMBEDDED_WAIT_MS));
        status = kiln_node_add(embedded[0].node, embedded[n].address, 0, &id);
    }
    REQUIRE_OK(status);
    REQUIRE_EQ(id, n + 1);
}

void
embedded_add(int n)
{
    member_add(n);
    REQUIRE_OK(kiln_node_db(embedded[n].node, "shop", 0, &embedded[n].db));
}

void
embedded_found(int count)
{
    embedded_start(0, KILN_NODE_FOUND);
    for (int n = 1; n < count; n++)
        member_add(n);
    for (int n = 0; n < count; n++)
        REQUIRE_OK(
            kiln_node_db(embedded[n].node, "shop", n == 0 ? KILN_CREATE : 0, &embedded[n].db));
    embedded_lead(0);
}

void
embedded_lead(int n)
{
    REQUIRE_OK(kiln_node_lead(embedded[n].node, "shop", KILN_LEAD_ASK, EMBEDDED_WAIT_MS));
}

/* ---- comparing replicas ---- */

struct digest {
    kiln_txn *txn;
    uint64_t sum;
};

static ftk_status
collection_digest(void *context, kiln_coll coll, const struct tree *tree, const uint8_t *name,
                  size_t name_size)
{
    static uint8_t part[1 << 20];
    struct digest *digest = context;
    kiln_cursor *cursor;
    kiln_slice key, value;

    digest->sum = ftk_checksum(name, name_size, digest->sum + coll + tree->keys);
    REQUIRE_OK(kiln_cursor_open(digest->txn, coll, 0, &cursor));
    while (kiln_cursor_next(cursor) == KILN_OK) {
        size_t size = sizeof(part);

        REQUIRE_OK(kiln_cursor_item(cursor, &key, NULL));
        digest->sum = ftk_checksum(key.data, key.size, digest->sum);
        if (kiln_cursor_item(cursor, NULL, &value) == KILN_OK && value.size < sizeof(part)) {
            digest->sum = ftk_checksum(value.data, value.size, digest->sum);
            continue;
        }
        for (uint64_t at = 0; size == sizeof(part); at += size) {
            REQUIRE_OK(
                kiln_value_read(digest->txn, coll, key.data, key.size, at, part, size, &size));
            digest->sum = ftk_checksum(part, size, digest->sum);
        }
    }
    kiln_cursor_close(cursor);
    return FTK_OK;
}

uint64_t
embedded_digest(kiln_txn *txn)
{
    struct digest digest = {.txn = txn};

    REQUIRE_OK(coll_each(txn, collection_digest, &digest));
    return digest.sum;
}

static void
on_finding(void *context, const char *text)
{
    (void)context;
    fprintf(stderr, "check: %s\n", text);
}

void
embedded_check_equal(int leader)
{
    kiln_check_options check = {.size = sizeof(check), .finding = on_finding};
    kiln_status status = KILN_NOT_LEADER;
    kiln_token token = {0};
    uint64_t digest = 0;
    kiln_txn *txn;

    for (int tries = 0; tries < 20 && status != KILN_OK; tries++) {
        embedded_lead(leader);
        if (kiln_txn_begin(embedded[leader].db, KILN_WRITE, &txn) != KILN_OK)
            continue;
        digest = embedded_digest(txn);
        status = kiln_txn_commit_token(txn, &token);
    }
    REQUIRE_OK(status);
    for (int n = 0; n < EMBEDDED_MAX; n++) {
        if (embedded[n].db == NULL)
            continue;
        REQUIRE_OK(kiln_txn_begin_after(embedded[n].db, token, EMBEDDED_WAIT_MS, &txn));
        CHECK_MSG(embedded_digest(txn) == digest, "node %d differs from the leader", n + 1);
        kiln_txn_abort(txn);
        CHECK_OK(kiln_check(embedded[n].db, &check));
    }
}
