/* SPDX-License-Identifier: Apache-2.0 */
/* Dials by name while lookups are slow or fail.  The resolver is this program's own. */
#include <arpa/inet.h>
#include <dlfcn.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "replication/host/kilnd_net.h"
#include "tests/support/test.h"

enum { WAIT_MS = 60000, DEAD_NAMES = 8 };

static struct {
    _Atomic bool blocked, dead_blocked; /* lookups of "peer", and of other names, do not return */
    _Atomic bool failing, moved;        /* "peer" is unknown; it is 127.0.0.2 */
    _Atomic unsigned begun, ended;      /* lookups of "peer" */
} resolver;

static struct {
    uv_loop_t loop;
    struct kilnd_net *net;
    struct kilnd_service service;
    int listener;
    unsigned port, endings;
} rig;

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */
int
getaddrinfo(const char *name, const char *port, const struct addrinfo *hints, struct addrinfo **out)
{
    typeof(getaddrinfo) *real = (typeof(getaddrinfo) *)dlsym(RTLD_NEXT, "getaddrinfo");
    bool peer = strcmp(name, "peer") == 0;
    int error = EAI_AGAIN;

    if ((hints->ai_flags & AI_NUMERICHOST) != 0)
        return real(name, port, hints, out);
    resolver.begun += peer;
    for (int i = 0; i < WAIT_MS * 2 && (peer ? resolver.blocked : resolver.dead_blocked); i++)
        usleep(1000);
    if (peer && !resolver.failing)
        error = real(resolver.moved ? "127.0.0.2" : "127.0.0.1", port, hints, out);
    resolver.ended += peer;
    return error;
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

static void
round_run(void)
{
    kilnd_net_round(rig.net, ftk_clock_ns() / 1000000);
    uv_run(&rig.loop, UV_RUN_NOWAIT);
    usleep(200);
}

#define UNTIL(condition)                                                                           \
    for (uint64_t until_ns = ftk_clock_ns() + WAIT_MS * UINT64_C(1000000); !(condition);           \
         round_run())                                                                              \
    REQUIRE_MSG(ftk_clock_ns() < until_ns, "never: %s", #condition)

static void
on_receive(void *owner, struct ftk_span bytes)
{
    (void)owner, (void)bytes;
}

static void
on_drained(void *owner)
{
    (void)owner;
}

static void
on_ended(void *owner, bool failed, const char *reason)
{
    (void)owner, (void)failed, (void)reason;
    rig.endings++;
}

static int
listener_open(uint32_t host)
{
    struct sockaddr_in name = {AF_INET, htons((uint16_t)rig.port), {htonl(host)}, {0}};
    int listener = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);

    REQUIRE(bind(listener, (struct sockaddr *)&name, sizeof(name)) == 0);
    REQUIRE(listen(listener, 128) == 0);
    REQUIRE(getsockname(listener, (struct sockaddr *)&name, &(socklen_t){sizeof(name)}) == 0);
    rig.port = ntohs(name.sin_port);
    return listener;
}

static void
rig_open(void)
{
    struct kilnd_net_options options = {&rig.loop, NULL, 2, WAIT_MS};

    memset(&rig, 0, sizeof(rig));
    memset(&resolver, 0, sizeof(resolver));
    rig.service =
        (struct kilnd_service){.receive = on_receive, .drained = on_drained, .ended = on_ended};
    REQUIRE_EQ(uv_loop_init(&rig.loop), 0);
    REQUIRE_OK(kilnd_net_open(&options, &rig.net));
    rig.listener = listener_open(INADDR_LOOPBACK);
}

static void
rig_close(void)
{
    resolver.blocked = resolver.dead_blocked = false;
    CHECK(kilnd_net_close(rig.net, WAIT_MS));
    CHECK_EQ(uv_loop_close(&rig.loop), 0);
    close(rig.listener);
}

static struct kilnd_socket *
dial(const char *name)
{
    char address[64];

    snprintf(address, sizeof(address), "%s:%u", name, rig.port);
    return kilnd_net_dial(rig.net, address, &rig.service, &rig);
}

static bool
accepted(int listener)
{
    int connection = accept(listener, NULL, NULL);

    return connection >= 0 && close(connection) == 0;
}

static void
peer_connect(void)
{
    struct kilnd_socket *socket = dial("peer");

    UNTIL(accepted(rig.listener));
    kilnd_socket_close(socket, false);
}

static void
a_lookup_outlives_its_dial(void)
{
    struct kilnd_socket *socket;

    rig_open();
    resolver.blocked = true;
    for (int i = 0; i < 5; i++) {
        kilnd_socket_close(dial("peer"), false);
        round_run();
    }
    socket = dial("peer");
    resolver.blocked = false;
    UNTIL(accepted(rig.listener));
    CHECK_EQ(resolver.begun, 1);
    kilnd_socket_close(socket, false);
    rig_close();
}

static void
the_last_good_addresses_serve_while_lookups_hang_or_fail(void)
{
    struct kilnd_socket *socket;

    rig_open();
    resolver.failing = true;
    socket = dial("peer");
    UNTIL(rig.endings == 1);
    kilnd_socket_close(socket, false);
    resolver.failing = false;
    peer_connect();
    resolver.blocked = resolver.failing = true;
    peer_connect();
    CHECK_EQ(resolver.ended, 2);
    resolver.blocked = false;
    for (int i = 0; i < WAIT_MS && resolver.begun < 4; i++) { /* until the failure has been seen */
        peer_connect();
        round_run();
    }
    peer_connect();
    CHECK_EQ(rig.endings, 1);
    rig_close();
}

static void
a_name_that_moves_is_followed(void)
{
    bool arrived = false;
    int other;

    rig_open();
    other = listener_open(INADDR_LOOPBACK + 1);
    peer_connect();
    resolver.moved = true;
    for (int i = 0; i < WAIT_MS && !arrived; i++) {
        struct kilnd_socket *socket = dial("peer");
        UNTIL((arrived = accepted(other)) || accepted(rig.listener));
        kilnd_socket_close(socket, false);
        round_run();
    }
    CHECK(arrived);
    close(other);
    rig_close();
}

static void
lookups_of_dead_members_delay_no_other(void)
{
    char name[16];

    rig_open();
    resolver.dead_blocked = true;
    for (int i = 0; i < DEAD_NAMES; i++) {
        snprintf(name, sizeof(name), "dead%d", i);
        kilnd_socket_close(dial(name), false);
    }
    peer_connect();
    rig_close();
}

TEST_MAIN("kilnd_names", TEST(a_lookup_outlives_its_dial),
          TEST(the_last_good_addresses_serve_while_lookups_hang_or_fail),
          TEST(a_name_that_moves_is_followed), TEST(lookups_of_dead_members_delay_no_other))
