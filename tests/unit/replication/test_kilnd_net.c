/* SPDX-License-Identifier: Apache-2.0 */
/* The sockets, lanes and log lines of kilnd, on loopback, without a node. */
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/thread.h"
#include "utils/kilnd/kilnd_log.h"
#include "replication/host/kilnd_lanes.h"
#include "replication/host/kilnd_net.h"
#include "tests/support/test.h"

enum { ENDS_MAX = 400, WAIT_MS = 60000, LARGE = 24 << 20, LINGERING_MAX = 2 };

/* The owner of a socket. */
struct end {
    struct kilnd_socket *socket;
    struct ftk_buffer received;
    unsigned reads, drains, endings;
    bool failed;
    const char *reason;
};

static struct {
    uv_loop_t loop;
    struct kilnd_net *net;
    struct kilnd_service clients, peers;
    struct end ends[ENDS_MAX], dialled;
    unsigned accepted;
    uint16_t port;
    char address[64];
    uint64_t heap_bytes, skipped_ms;
    uint8_t large[LARGE];
} rig;

static uint64_t
now_ms(void)
{
    return ftk_clock_ns() / 1000000;
}

static void *
on_accept(void *context, struct kilnd_socket *socket, const char *address)
{
    (void)context;
    CHECK(strncmp(address, "127.0.0.1:", 10) == 0 || strncmp(address, "[::1]:", 6) == 0);
    rig.ends[rig.accepted].socket = socket;
    return &rig.ends[rig.accepted++];
}

static void
on_receive(void *owner, struct ftk_span bytes)
{
    struct end *end = owner;

    end->reads++;
    ftk_buffer_add(&end->received, bytes.bytes, bytes.size);
}

static void
on_drained(void *owner)
{
    ((struct end *)owner)->drains++;
}

static void
on_ended(void *owner, bool failed, const char *reason)
{
    struct end *end = owner;

    end->endings++;
    end->failed = failed;
    end->reason = reason;
}

static void
round_run(void)
{
    kilnd_net_round(rig.net, now_ms() + rig.skipped_ms);
    uv_run(&rig.loop, UV_RUN_NOWAIT);
}

#define UNTIL(condition)                                                                           \
    for (uint64_t until_ms = now_ms() + WAIT_MS; !(condition); round_run(), usleep(50))            \
    REQUIRE_MSG(now_ms() < until_ms, "never: %s", #condition)

/* false: the host is not this machine's. */
static bool
rig_open(const char *host)
{
    struct kilnd_net_options options = {&rig.loop, NULL, LINGERING_MAX, 10 * WAIT_MS};
    struct ftk_random random = test_random();
    ftk_status rc = FTK_INUSE;
    bool exposed;

    memset(&rig, 0, sizeof(rig) - sizeof(rig.large));
    for (size_t i = 0; i < LARGE; i += 1021)
        rig.large[i] = (uint8_t)(i >> 10);
    rig.heap_bytes = ftk_mem_bytes();
    rig.clients = (struct kilnd_service){.accept = on_accept,
                                         .receive = on_receive,
                                         .drained = on_drained,
                                         .ended = on_ended,
                                         .clients = true};
    rig.peers = rig.clients;
    rig.peers.clients = false;
    REQUIRE_EQ(uv_loop_init(&rig.loop), 0);
    REQUIRE_OK(kilnd_net_open(&options, &rig.net));
    for (int i = 0; i < 100 && rc == FTK_INUSE; i++) {
        rig.port = (uint16_t)(2000 + ftk_random_below(&random, 4000));
        snprintf(rig.address, sizeof(rig.address), "%s:%u", host, rig.port);
        rc = kilnd_net_listen(rig.net, rig.address, &rig.clients, &exposed);
    }
    REQUIRE(rc == FTK_OK || host[0] == '[');
    CHECK(!exposed);
    return rc == FTK_OK;
}

static void
end_close(struct end *end, bool flush)
{
    if (end->socket != NULL)
        kilnd_socket_close(end->socket, flush);
    end->socket = NULL;
    ftk_buffer_release(&end->received);
}

static void
rig_close(void)
{
    for (unsigned i = 0; i < rig.accepted; i++)
        end_close(&rig.ends[i], false);
    end_close(&rig.dialled, false);
    CHECK(kilnd_net_close(rig.net, WAIT_MS));
    CHECK_EQ(uv_loop_close(&rig.loop), 0);
    CHECK_EQ(ftk_mem_bytes(), rig.heap_bytes);
}

static int
client_connect(void)
{
    struct sockaddr_in name = {AF_INET, htons(rig.port), {htonl(INADDR_LOOPBACK)}, {0}};
    int client = socket(AF_INET, SOCK_STREAM, 0);

    REQUIRE(client >= 0 && connect(client, (struct sockaddr *)&name, sizeof(name)) == 0);
    return client;
}

static int
client_open(void)
{
    unsigned before = rig.accepted;
    int client = client_connect();

    UNTIL(rig.accepted > before);
    return client;
}

/* true: its input has ended.  What comes must be rig.large. */
static bool
client_take(int client, size_t *size)
{
    static uint8_t bytes[1 << 20];
    ssize_t done = recv(client, bytes, sizeof(bytes), MSG_DONTWAIT);

    REQUIRE_MSG(done >= 0 || errno == EAGAIN, "%s", strerror(errno));
    if (done > 0) {
        REQUIRE(*size + (size_t)done <= LARGE &&
                memcmp(bytes, rig.large + *size, (size_t)done) == 0);
        *size += (size_t)done;
    }
    return done == 0;
}

static void
dial(const char *address)
{
    rig.dialled = (struct end){0};
    rig.dialled.socket = kilnd_net_dial(rig.net, address, &rig.peers, &rig.dialled);
}

static void
what_is_sent_while_dialling_arrives_in_order(void)
{
    static const char *const hosts[] = {"127.0.0.1", "localhost", "[::1]"};

    for (size_t h = 0; h < 3; h++) {
        if (rig_open(hosts[h])) {
            dial(rig.address);
            for (size_t i = 0; i < 24; i++) {
                kilnd_socket_send(rig.dialled.socket,
                                  (struct ftk_span){rig.large + (i << 20), 1 << 20});
                round_run();
            }
            UNTIL(rig.ends[0].received.size == LARGE);
            CHECK(memcmp(rig.ends[0].received.bytes, rig.large, LARGE) == 0);
            CHECK_EQ(kilnd_socket_queued(rig.dialled.socket), 0);
            CHECK(rig.dialled.drains > 0);
            end_close(&rig.ends[0], true);
            UNTIL(rig.dialled.endings == 1);
            CHECK(rig.dialled.failed);
        }
        rig_close();
    }
}

static void
a_name_is_tried_at_each_of_its_addresses(void)
{
    char address[64];

    rig_open("127.0.0.1");
    snprintf(address, sizeof(address), "localhost:%u", rig.port);
    for (unsigned i = 0; i < ENDS_MAX; i++) {
        dial(address);
        UNTIL(rig.accepted > i);
        CHECK_EQ(rig.dialled.endings, 0);
        end_close(&rig.dialled, false);
    }
    dial(address); /* closed while its name is looked up */
    rig_close();
}

static void
a_failed_dial_is_told_once_and_in_a_later_round(void)
{
    rig_open("127.0.0.1");
    dial("nothing");
    CHECK_EQ(rig.dialled.endings, 0);
    CHECK_EQ(kilnd_net_deadline_ms(rig.net), 0);
    round_run();
    CHECK_EQ(rig.dialled.endings, 1);
    end_close(&rig.dialled, true);
    dial("127.0.0.1:1");
    kilnd_socket_send(rig.dialled.socket, (struct ftk_span){rig.large, 10});
    UNTIL(rig.dialled.endings > 0);
    kilnd_socket_send(rig.dialled.socket, (struct ftk_span){rig.large, 10});
    round_run();
    CHECK_EQ(rig.dialled.endings, 1);
    CHECK_HAS(rig.dialled.reason, "refused");
    CHECK_EQ(kilnd_net_deadline_ms(rig.net), UINT64_MAX);
    rig_close();
}

static void
a_dial_without_memory_can_be_used_and_closed(void)
{
    rig_open("127.0.0.1");
    for (uint64_t after = 1; after <= 3; after++) {
        ftk_fault_arm(FTK_FAULT_ALLOC, after, 1);
        dial(rig.address);
        kilnd_socket_send(rig.dialled.socket, (struct ftk_span){rig.large, 10});
        CHECK_EQ(ftk_fault_hits(FTK_FAULT_ALLOC), 1);
        ftk_fault_disarm();
        round_run();
        CHECK_EQ(rig.dialled.endings, after > 1);
        end_close(&rig.dialled, true);
    }
    rig_close();
}

static void
a_flush_delivers_all_though_input_is_unread(void)
{
    size_t size = 0;
    int client;

    rig_open("127.0.0.1");
    client = client_open();
    kilnd_socket_pause(rig.ends[0].socket, true);
    while (send(client, rig.large, 4096, MSG_DONTWAIT) > 0)
        round_run();
    CHECK_EQ(rig.ends[0].reads, 0);
    kilnd_socket_send(rig.ends[0].socket, (struct ftk_span){rig.large, LARGE});
    CHECK(kilnd_socket_queued(rig.ends[0].socket) > 0);
    end_close(&rig.ends[0], true);
    UNTIL((send(client, "x", 1, MSG_DONTWAIT | MSG_NOSIGNAL), client_take(client, &size)));
    CHECK_EQ(size, LARGE);
    close(client);
    UNTIL(kilnd_net_deadline_ms(rig.net) == UINT64_MAX);
    CHECK_EQ(rig.ends[0].reads + rig.ends[0].drains + rig.ends[0].endings, 0);
    rig_close();
}

static void
lingering_is_bounded_in_number_and_in_time(void)
{
    int clients[ENDS_MAX];
    uint64_t bytes;

    rig_open("127.0.0.1");
    bytes = ftk_mem_bytes();
    for (int i = 0; i < 4; i++) {
        clients[i] = client_open();
        kilnd_socket_send(rig.ends[i].socket, (struct ftk_span){rig.large, LARGE});
        end_close(&rig.ends[i], true);
    }
    round_run();
    CHECK(ftk_mem_bytes() > bytes + LARGE && ftk_mem_bytes() < bytes + LINGERING_MAX * LARGE);
    rig.skipped_ms = 10 * WAIT_MS;
    round_run();
    CHECK_EQ(ftk_mem_bytes(), bytes);
    for (int i = 0; i < 4; i++)
        close(clients[i]);
    rig_close();
}

static void
a_client_that_has_ended_its_input_is_answered(void)
{
    size_t size = 0;
    int client;

    rig_open("127.0.0.1");
    client = client_open();
    REQUIRE(send(client, "ask", 3, 0) == 3 && shutdown(client, SHUT_WR) == 0);
    UNTIL(rig.ends[0].endings == 1);
    CHECK(!rig.ends[0].failed && rig.ends[0].received.size == 3);
    kilnd_socket_send(rig.ends[0].socket, (struct ftk_span){rig.large, LARGE});
    UNTIL(client_take(client, &size) || size > LARGE / 8);
    close(client); /* with unread input: a reset */
    UNTIL(rig.ends[0].failed);
    CHECK_EQ(kilnd_socket_queued(rig.ends[0].socket), 0);
    rig_close();
}

static void
a_busy_socket_is_read_once_in_a_round(void)
{
    int client;

    rig_open("127.0.0.1");
    client = client_open();
    for (unsigned rounds = 1; rounds <= 20; rounds++) {
        while (send(client, rig.large, 1 << 20, MSG_DONTWAIT) > 0)
            continue;
        round_run();
        CHECK(rig.ends[0].reads <= rounds && rig.ends[0].received.size <= rounds * (64u << 10));
    }
    CHECK(rig.ends[0].reads > 0);
    close(client);
    rig_close();
}

static void
without_descriptors_the_listeners_rest_and_go_on(void)
{
    struct rlimit limit;
    bool exposed;
    int client;

    rig_open("127.0.0.1");
    CHECK_STATUS(kilnd_net_listen(rig.net, rig.address, &rig.peers, &exposed), FTK_INUSE);
    client = client_connect();
    REQUIRE(getrlimit(RLIMIT_NOFILE, &limit) == 0);
    REQUIRE(setrlimit(RLIMIT_NOFILE, &(struct rlimit){(rlim_t)client, limit.rlim_max}) == 0);
    UNTIL(kilnd_net_deadline_ms(rig.net) != UINT64_MAX);
    REQUIRE(setrlimit(RLIMIT_NOFILE, &limit) == 0);
    CHECK_EQ(rig.accepted, 0);
    UNTIL(rig.accepted == 1);
    close(client);
    rig_close();
}

/* ---- lanes ---- */

struct counted_job {
    struct node_job job;
    struct kilnd_lanes *lanes;
    enum node_lane lane;
    unsigned runs, dones, *left;
};

static void
job_run(struct node_job *job)
{
    ((struct counted_job *)job)->runs++;
}

static void
job_done(struct node_job *job)
{
    struct counted_job *counted = (struct counted_job *)job;

    CHECK_EQ(++counted->dones, counted->runs);
    if (counted->dones < 2000)
        kilnd_lanes_submit(counted->lanes, counted->lane, job);
    else
        --*counted->left;
}

static void
no_ended_job_is_left_without_a_ring(void)
{
    struct counted_job jobs[8];
    int bell = eventfd(0, EFD_NONBLOCK);
    struct kilnd_lanes *lanes;
    unsigned left = 8;
    eventfd_t rings;

    REQUIRE_OK(kilnd_lanes_open(3, bell, &lanes));
    for (unsigned i = 0; i < 8; i++) {
        jobs[i] = (struct counted_job){{.run = job_run, .done = job_done},
                                       lanes,
                                       i < NODE_LANES ? i : NODE_LANE_READ,
                                       .left = &left};
        kilnd_lanes_submit(lanes, jobs[i].lane, &jobs[i].job);
    }
    while (left > 0 && poll(&(struct pollfd){.fd = bell, .events = POLLIN}, 1, WAIT_MS) == 1) {
        eventfd_read(bell, &rings);
        kilnd_lanes_finish(lanes);
    }
    CHECK_EQ(left, 0);
    kilnd_lanes_close(lanes);
    close(bell);
}

/* Both jobs use one thread, so the lazy one has ended when the other rings. */
static void
a_lazy_job_ends_with_the_next_ring(void)
{
    int bell = eventfd(0, EFD_NONBLOCK);
    struct counted_job jobs[2];
    struct kilnd_lanes *lanes;
    unsigned left = 2;

    REQUIRE_OK(kilnd_lanes_open(1, bell, &lanes));
    for (unsigned i = 0; i < 2; i++) {
        jobs[i] = (struct counted_job){.job = {.run = job_run, .done = job_done, .lazy = i == 0},
                                       .runs = 1999,
                                       .dones = 1999,
                                       .left = &left};
        kilnd_lanes_submit(lanes, NODE_LANE_LOG, &jobs[i].job);
    }
    CHECK_EQ(poll(&(struct pollfd){.fd = bell, .events = POLLIN}, 1, WAIT_MS), 1);
    kilnd_lanes_finish(lanes);
    CHECK_EQ(left, 0);
    kilnd_lanes_close(lanes);
    close(bell);
}

/* ---- log lines ---- */

static void
a_blocked_log_drops_lines_and_counts_them(void)
{
    enum { LINES = 20000 };
    unsigned long written = 0, dropped = 0;
    struct kilnd_log *log;
    char line[200];
    FILE *reader;
    int ends[2];

    REQUIRE(pipe(ends) == 0);
    reader = fdopen(ends[0], "r");
    REQUIRE(reader != NULL);
    REQUIRE_OK(kilnd_log_open(ends[1], &log));
    for (int i = 0; i < LINES; i++)
        kilnd_log_write(log, FTK_LOG_INFO, "one\nline\x1b");
    while (written + dropped < LINES && fgets(line, sizeof(line), reader) != NULL) {
        const char *rest = line + strlen("2026-01-01T00:00:00.000");

        if (strncmp(rest, "Z warning: ", 11) == 0)
            dropped += strtoul(rest + 11, NULL, 10);
        else
            written += REQUIRE_STR(rest, "Z info: one?line?\n");
    }
    CHECK(written > 0 && dropped > 0 && written + dropped == LINES);
    CHECK(kilnd_log_close(log));
    fclose(reader);
    close(ends[1]);
}

static unsigned
reads_of_all(void)
{
    unsigned reads = 0;

    for (unsigned i = 0; i < rig.accepted; i++)
        reads += rig.ends[i].reads;
    return reads;
}

/* Each has more to be read than two rounds take. */
static void
a_crowd_is_served_in_parts_and_in_turn(void)
{
    int clients[ENDS_MAX];
    unsigned before = 0;

    rig_open("127.0.0.1");
    for (size_t i = 0; i < ENDS_MAX; i++)
        clients[i] = client_open();
    for (size_t i = 0; i < ENDS_MAX; i++)
        REQUIRE(send(clients[i], rig.large, 16 << 10, 0) == 16 << 10);
    for (int rounds = 0; rounds < 3; rounds++) {
        round_run();
        CHECK(reads_of_all() - before <= 256);
        before = reads_of_all();
    }
    for (size_t i = 0; i < ENDS_MAX; i++)
        CHECK(rig.ends[i].reads <= 2);
    for (size_t i = 0; i < ENDS_MAX; i++) {
        UNTIL(rig.ends[i].received.size == 16 << 10);
        close(clients[i]);
    }
    rig_close();
}

static void
a_long_queue_leaves_in_parts_and_is_freed_as_it_goes(void)
{
    struct end *end = &rig.ends[0];
    size_t size = 0;
    int client;

    rig_open("127.0.0.1");
    client = client_open();
    for (size_t at = 0, part = 1; at < LARGE; at += part, part = part * 7 % 100003)
        kilnd_socket_send(end->socket,
                          (struct ftk_span){rig.large + at, part < LARGE - at ? part : LARGE - at});
    for (uint64_t until_ms = now_ms() + WAIT_MS; size < LARGE; client_take(client, &size)) {
        size_t queued = kilnd_socket_queued(end->socket);

        REQUIRE(now_ms() < until_ms);
        round_run();
        REQUIRE(queued - kilnd_socket_queued(end->socket) <= 512 << 10);
        REQUIRE(ftk_mem_bytes() - rig.heap_bytes <= 2 * queued + (1 << 20));
    }
    CHECK_EQ(end->drains, 1);
    close(client);
    rig_close();
}

TEST_MAIN("kilnd_net", TEST(a_crowd_is_served_in_parts_and_in_turn),
          TEST(a_long_queue_leaves_in_parts_and_is_freed_as_it_goes),
          TEST(what_is_sent_while_dialling_arrives_in_order),
          TEST(a_name_is_tried_at_each_of_its_addresses),
          TEST(a_failed_dial_is_told_once_and_in_a_later_round),
          TEST(a_dial_without_memory_can_be_used_and_closed),
          TEST(a_flush_delivers_all_though_input_is_unread),
          TEST(lingering_is_bounded_in_number_and_in_time),
          TEST(a_client_that_has_ended_its_input_is_answered),
          TEST(a_busy_socket_is_read_once_in_a_round),
          TEST(without_descriptors_the_listeners_rest_and_go_on),
          TEST(no_ended_job_is_left_without_a_ring), TEST(a_lazy_job_ends_with_the_next_ring),
          TEST(a_blocked_log_drops_lines_and_counts_them))
