/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Bad frames arrive at the peer port of a node that serves clients.
 *
 * A node ends a link at its first malformed frame, so each needs a connection of its own to be
 * looked at.  KILN_BAD_FRAMES says how many are sent; `make soak` sends a million.
 */
#include <inttypes.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "replication/node/frame_format.h"
#include "tests/cluster/support/traffic.h"

enum {
    STRANGER = 99, /* the id under which the test greets; no member has it */
    BURST = 8,     /* connections at a time; the first two greet */
    /* The load makes a node's caches grow meanwhile, which the options below keep small. */
    GROWTH_MAX = 48 << 20,
};

/* The election time is long, so that a busy machine deposes no leader. */
static const char *const options[] = {"--election", "3s", "--cache", "8m", NULL};

struct attack {
    struct utils_view view; /* of the victim, at the beginning */
    struct ftk_random random;
    struct ftk_buffer bytes;
    uint64_t resident_bytes;
    int place;
};

static uint64_t
draw(struct attack *attack, uint64_t bound)
{
    return ftk_random_below(&attack->random, bound);
}

static void
attack_begin(struct attack *attack, bool on_leader)
{
    rig_open(options);
    rig_form();
    traffic_start(RIG_PATIENCE_MS);
    *attack = (struct attack){.random = test_random(), .place = (rig_leader() + !on_leader) % 3};
    attack->view = rig_view_of(attack->place);
    attack->resident_bytes = rig_resident_bytes(attack->place);
}

/* A sanitizer keeps freed memory, so there the resident size says nothing. */
static void
attack_end(struct attack *attack)
{
    const char *sanitizer = getenv("KILN_SANITIZE");
    uint64_t resident_bytes = rig_resident_bytes(attack->place);
    struct traffic_findings findings;

    printf("\n    resident: %" PRIu64 " KiB before, %" PRIu64 " KiB after",
           attack->resident_bytes >> 10, resident_bytes >> 10);
    if (sanitizer == NULL || sanitizer[0] == 0)
        CHECK(resident_bytes < attack->resident_bytes + GROWTH_MAX);
    /* Nor is its log flooded. */
    RIG_SHELL(0, "test $(wc -l <node%d.txt) -lt 5000", attack->place);
    traffic_advance(100);
    CHECK_EQ(rig_view_of(attack->place).term, attack->view.term);
    findings = traffic_verify();
    CHECK_EQ(findings.unknown + findings.unanswered, 0);
    ftk_buffer_release(&attack->bytes);
    rig_close();
}

/* ---- links ---------------------------------------------------------------------------------- */

static int
link_open(const struct attack *attack)
{
    struct sockaddr_in name = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    struct timeval patience = {.tv_sec = RIG_PATIENCE_MS / 1000};
    struct linger none = {.l_onoff = 1}; /* a reset leaves no port in TIME_WAIT */
    char host[UTILS_ADDRESS_MAX];
    int port, link = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    RIG_REQUIRE_OK(net_address_split(attack->view.peer_address, host, &port));
    name.sin_port = htons((uint16_t)port);
    setsockopt(link, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof(patience));
    setsockopt(link, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof(patience));
    setsockopt(link, SOL_SOCKET, SO_LINGER, &none, sizeof(none));
    RIG_REQUIRE(connect(link, (struct sockaddr *)&name, sizeof(name)) == 0, "connect: %m");
    return link;
}

/* false: the node has closed it. */
static bool
link_write(struct attack *attack, int link)
{
    ssize_t size = (ssize_t)attack->bytes.size;

    RIG_REQUIRE_OK(ftk_buffer_status(&attack->bytes));
    attack->bytes.size = 0;
    return write(link, attack->bytes.bytes, (size_t)size) == size;
}

/* The next frame, in attack->bytes. */
static struct frame
link_read(struct attack *attack, int link)
{
    uint8_t *bytes = ftk_buffer_reserve(&attack->bytes, FRAME_GREETING_MAX);
    struct frame frame;
    uint32_t size;

    RIG_REQUIRE(bytes != NULL && recv(link, bytes, 4, MSG_WAITALL) == 4, "no frame comes");
    size = ftk_get_le32(bytes);
    RIG_REQUIRE(size > 4 && size <= FRAME_GREETING_MAX &&
                    recv(link, bytes + 4, size - 4, MSG_WAITALL) == size - 4,
                "a frame of %u bytes does not come", size);
    RIG_REQUIRE_OK(frame_decode((struct ftk_span){bytes, size}, &frame));
    return frame;
}

/* Until the node has closed it. */
static void
link_drain(int link)
{
    char bytes[4096];

    while (read(link, bytes, sizeof(bytes)) > 0)
        continue;
    close(link);
}

static void
uuid_parse(const char *digits, uint8_t uuid[MEMBERS_UUID_BYTES])
{
    for (size_t i = 0; i < MEMBERS_UUID_BYTES; i++)
        uuid[i] = (uint8_t)strtoul((char[]){digits[2 * i], digits[2 * i + 1], 0}, NULL, 16);
}

static struct frame_hello
hello_of_stranger(const struct attack *attack, bool bulk)
{
    struct frame_hello hello = {
        .bulk = bulk,
        .groups = 1,
        .id = STRANGER,
        .uuid = {STRANGER},
        .to_id = (uint32_t)attack->view.id,
        .peer_address = "127.0.0.1:1",
        .client_address = "127.0.0.1:2",
        .starts = 1,
        .start_count = 1,
    };

    uuid_parse(attack->view.cluster, hello.cluster);
    uuid_parse(attack->view.uuid, hello.to_uuid);
    return hello;
}

/* Returns the answer. */
static struct frame
link_greet(struct attack *attack, int link, struct frame_hello hello, uint64_t version)
{
    struct frame frame = {.kind = FRAME_HELLO, .version_min = version, .version_max = version};
    size_t place = frame_begin(&frame, &attack->bytes);

    frame_hello_encode(&hello, &attack->bytes);
    frame_end(&attack->bytes, place);
    RIG_REQUIRE(link_write(attack, link), "a greeting is not taken");
    return link_read(attack, link);
}

static int
link_open_greeted(struct attack *attack, bool bulk)
{
    int link = link_open(attack);
    struct frame answer =
        link_greet(attack, link, hello_of_stranger(attack, bulk), FRAME_VERSION_MAX);

    RIG_REQUIRE(answer.kind == FRAME_HELLO, "the greeting is refused: %.*s", (int)answer.bytes.size,
                (const char *)answer.bytes.bytes);
    return link;
}

/* ---- frames --------------------------------------------------------------------------------- */

static uint64_t
number_wild(struct attack *attack)
{
    uint64_t near[] = {0, attack->view.last, UINT64_MAX, 1ull << 63, 1ull << 32};

    return draw(attack, 4) == 0 ? ftk_random_next(&attack->random)
                                : near[draw(attack, 5)] + draw(attack, 5) - 2;
}

static void
garbage_add(struct attack *attack, uint64_t size)
{
    while (size-- > 0)
        ftk_buffer_u8(&attack->bytes, (uint8_t)draw(attack, 256));
}

/* A frame of the right shape with any numbers.  Its term is an old one, for a node that follows
 * Raft must believe a newer one. */
static void
frame_add(struct attack *attack, enum frame_kind kind)
{
    struct frame frame = {
        .kind = kind, .version = FRAME_VERSION_MAX, .group = kind >= FRAME_APPEND};
    uint64_t *numbers[] = {&frame.index,    &frame.index_term,  &frame.commit,
                           &frame.rejected, &frame.keep,        &frame.number,
                           &frame.snapshot, &frame.version_min, &frame.version_max};
    size_t place;

    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        *numbers[i] = number_wild(attack);
    frame.term = draw(attack, attack->view.term);
    place = frame_begin(&frame, &attack->bytes);
    if (kind == FRAME_HELLO || kind == FRAME_CHUNK)
        garbage_add(attack, draw(attack, 300));
    frame_end(&attack->bytes, place);
}

/* All but the first three faults are behind a right checksum. */
static void
malformed_add(struct attack *attack)
{
    uint64_t fault = draw(attack, 10),
             kind = FRAME_PING + draw(attack, FRAME_KIND_END - FRAME_PING);
    struct ftk_buffer *frame = &attack->bytes;

    frame_add(attack, fault == 8 ? FRAME_HELLO : fault == 9 ? FRAME_APPEND : (enum frame_kind)kind);
    RIG_REQUIRE_OK(ftk_buffer_status(frame));
    switch (fault) {
    case 0:
        frame->size = 0;
        garbage_add(attack, 1 + draw(attack, 3000));
        return;
    case 1: frame->bytes[draw(attack, frame->size)] ^= (uint8_t)(1 << draw(attack, 8)); return;
    case 2: ftk_put_le32(frame->bytes, (uint32_t)number_wild(attack)); return;
    case 3: frame->bytes[4] = (uint8_t)(FRAME_VERSION_MAX + 1 + draw(attack, 200)); break;
    case 4: frame->bytes[5] = (uint8_t)(FRAME_KIND_END + draw(attack, 200)); break;
    case 5: frame->bytes[6] = (uint8_t)(2 + draw(attack, 254)); break;
    case 6: frame->bytes[7] |= (uint8_t)(4 << draw(attack, 6)); break;
    case 7: frame->size = FRAME_HEADER_BYTES + draw(attack, 8); break;
    default: garbage_add(attack, 1 + draw(attack, 200)); break; /* as greeting, or as entries */
    }
    frame_end(frame, 0);
}

/* ---- cases ---------------------------------------------------------------------------------- */

static void
malformed_frames_harm_nobody(void)
{
    const char *asked = getenv("KILN_BAD_FRAMES");
    uint64_t count = asked != NULL ? strtoull(asked, NULL, 10) : test_rounds(30000), refused;
    struct attack attack;

    attack_begin(&attack, true);
    for (uint64_t sent = 0; sent < count; sent += BURST) {
        int links[BURST];

        for (int i = 0; i < BURST; i++) {
            links[i] = i < 2 ? link_open_greeted(&attack, i == 1) : link_open(&attack);
            malformed_add(&attack);
            link_write(&attack, links[i]);
            shutdown(links[i], SHUT_WR); /* the node may take it for the beginning of a frame */
        }
        for (int i = 0; i < BURST; i++)
            link_drain(links[i]);
    }
    refused = rig_info(attack.place, "raft_frames_refused");
    printf("\n    %" PRIu64 " sent, %" PRIu64 " refused; the others never became whole", count,
           refused);
    CHECK(refused > count * 9 / 10);
    attack_end(&attack);
}

/* They are sound enough to get past the decoder, and their sender reads no answer. */
static void
senseless_frames_arrive(bool on_leader)
{
    static const enum frame_kind kinds[] = {FRAME_PING,  FRAME_APPEND,  FRAME_APPENDED,
                                            FRAME_VOTE,  FRAME_VOTED,   FRAME_TIMEOUT_NOW,
                                            FRAME_ROUND, FRAME_CONFIRM, FRAME_OFFER};
    struct attack attack;
    uint64_t links = 1;
    int link;

    attack_begin(&attack, on_leader);
    link = link_open_greeted(&attack, false);
    for (uint64_t sent = 0; sent < test_rounds(500000); sent += 100) {
        for (int i = 0; i < 100; i++)
            frame_add(&attack, kinds[draw(&attack, sizeof(kinds) / sizeof(kinds[0]))]);
        if (link_write(&attack, link))
            continue;
        close(link);
        link = link_open_greeted(&attack, false);
        links++;
    }
    shutdown(link, SHUT_WR);
    link_drain(link);
    printf("\n    on %" PRIu64 " links", links);
    attack_end(&attack);
}

static void
senseless_frames_do_not_harm_a_leader(void)
{
    senseless_frames_arrive(true);
}

static void
senseless_frames_do_not_harm_a_follower(void)
{
    senseless_frames_arrive(false);
}

static void
greeting_is_refused(struct attack *attack, struct frame_hello hello, uint64_t version,
                    const char *words)
{
    int link = link_open(attack);
    struct frame answer = link_greet(attack, link, hello, version);

    CHECK_EQ(answer.kind, FRAME_REFUSE);
    CHECK_MSG(memmem(answer.bytes.bytes, answer.bytes.size, words, strlen(words)) != NULL,
              "the reason is \"%.*s\"", (int)answer.bytes.size, (const char *)answer.bytes.bytes);
    link_drain(link);
    RIG_UNTIL(rig_has_said(attack->place, words));
}

static void
wrong_greetings_are_told_why(void)
{
    struct frame_hello hello;
    struct attack attack;

    attack_begin(&attack, true);
    hello = hello_of_stranger(&attack, false);
    greeting_is_refused(&attack, hello, FRAME_VERSION_MAX + 1, "supports protocol versions");
    greeting_is_refused(&attack, hello, FRAME_VERSION_MIN - 1, "upgrade every node to 0.4.0 first");
    hello.id = hello.to_id % 3 + 1;
    greeting_is_refused(&attack, hello, FRAME_VERSION_MAX, "has another directory");
    hello.cluster[0] ^= 1;
    greeting_is_refused(&attack, hello, FRAME_VERSION_MAX, "belongs to cluster");
    attack_end(&attack);
}

TEST_MAIN("cluster_frames", TEST(malformed_frames_harm_nobody),
          TEST(senseless_frames_do_not_harm_a_leader),
          TEST(senseless_frames_do_not_harm_a_follower), TEST(wrong_greetings_are_told_why))
