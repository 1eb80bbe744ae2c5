/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_node_frames.c -- any bytes as a frame, a greeting and a configuration; and a
 * running node whose peer, rightly greeted, sends whatever it likes.
 *
 * For the node the input is a row of moves.  Most are frames with a right checksum whose numbers
 * lie near the node's own term and indexes, so that they reach the decisions of consensus.  A peer
 * that lies can ruin the cluster, but the node must refuse, or stop with words, and never crash.
 */
#include <stdlib.h>

#include "replication/node/cluster_node.h"
#include "replication/node/frame_format.h"
#include "replication/store/store.h"
#include "rfl/streams.h"
#include "tests/sim/cluster/store_memory.h"
#include "tests/support/simdisk.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { MOVES_MAX = 200, PEER = 2 };

struct socket {
    struct node_link *link; /* NULL: the place is free */
};

struct host {
    struct node *node;
    uint64_t now_ms;
    struct node_job *jobs;
    struct socket lanes[2], dialed; /* the peer's own two links; those that the node dials hang */
    struct ftk_reader input;
    struct ftk_buffer frame;
};

static void
must(bool held)
{
    if (!held)
        abort();
}

static uint64_t
host_now(void *context)
{
    return ((struct host *)context)->now_ms;
}

static void
host_submit(void *context, enum node_lane lane, struct node_job *job)
{
    struct host *host = context;

    (void)lane;
    job->next = host->jobs;
    host->jobs = job;
}

static void *
host_dial(void *context, const char *address, struct node_link *link)
{
    (void)link;
    must(members_address_is_sound(address));
    return &((struct host *)context)->dialed;
}

/* Whatever the node sends is a sound frame. */
static void
host_send(void *context, void *socket, struct ftk_span bytes)
{
    struct ftk_reader reader = {.left = bytes};
    struct frame frame;

    (void)context, (void)socket;
    while (reader.left.size > 0)
        must(frame_decode(ftk_reader_span(&reader, ftk_get_le32(reader.left.bytes)), &frame) ==
             FTK_OK);
}

static size_t
host_queued(void *context, void *socket)
{
    (void)context, (void)socket;
    return 0;
}

static void
host_close(void *context, void *socket)
{
    (void)context;
    ((struct socket *)socket)->link = NULL;
}

static void
settle(struct host *host)
{
    node_turn(host->node);
    for (int rounds = 0; host->jobs != NULL && rounds < 100; rounds++) {
        struct node_job *job = host->jobs;

        host->jobs = job->next;
        job->run(job);
        job->done(job);
        node_turn(host->node);
    }
}

static void
deliver(struct host *host, struct socket *socket, size_t place)
{
    frame_end(&host->frame, place);
    if (socket->link != NULL)
        node_link_receive(socket->link, ftk_buffer_span(&host->frame));
    ftk_buffer_clear(&host->frame);
}

static struct socket *
greeted(struct host *host, bool bulk)
{
    struct frame frame = {.kind = FRAME_HELLO, .version_min = 1, .version_max = FRAME_VERSION_MAX};
    struct frame_hello hello = {.bulk = bulk,
                                .groups = 1,
                                .id = PEER,
                                .to_id = 1,
                                .uuid = {PEER},
                                .peer_address = "peer:2",
                                .client_address = "client:2",
                                .starts = 1,
                                .start_count = 1};
    struct socket *socket = &host->lanes[bulk];
    struct node_status status;
    size_t place;

    if (socket->link != NULL)
        return socket;
    node_status(host->node, &status);
    memcpy(hello.cluster, status.cluster, MEMBERS_UUID_BYTES);
    memcpy(hello.to_uuid, status.uuid, MEMBERS_UUID_BYTES);
    socket->link = node_link_accept(host->node, socket);
    place = frame_begin(&frame, &host->frame);
    frame_hello_encode(&hello, &host->frame);
    deliver(host, socket, place);
    settle(host);
    return socket;
}

static uint64_t
near(struct host *host, uint64_t number)
{
    uint8_t byte = ftk_reader_u8(&host->input);

    if (byte >= 250)
        return UINT64_MAX >> (byte - 250);
    return number + (uint64_t)((const int[]){0, 0, 0, 1, -1, 1, -2, 2})[byte % 8];
}

static void
configuration_add(struct host *host, const struct members *like, struct ftk_buffer *buffer)
{
    struct members members = {.id_next = 5};
    uint8_t choice = ftk_reader_u8(&host->input);

    memcpy(members.cluster, like->cluster, MEMBERS_UUID_BYTES);
    for (uint32_t id = 1; id <= 4; id++) {
        if (id != PEER && !(choice >> (id - 1) & 1))
            continue;
        members.at[members.count++] = (struct member){.id = id,
                                                      .uuid = {(uint8_t)id},
                                                      .voter = choice >> (id + 3) & 1,
                                                      .peer_address = "peer:1",
                                                      .client_address = "client:1"};
    }
    members.at[0].voter |= members_voters(&members) == 0;
    members_encode(&members, buffer);
}

static void
entries_add(struct host *host, const struct members *like)
{
    for (unsigned count = ftk_reader_u8(&host->input) % 3; count > 0; count--) {
        uint8_t type = ftk_reader_u8(&host->input) % 3 + 1;
        struct ftk_buffer entry = {0};

        if (type == MACHINE_NOTE) {
            configuration_add(host, like, &entry);
        } else {
            struct ftk_span bytes = ftk_reader_span(&host->input, ftk_reader_u8(&host->input) % 8);

            ftk_buffer_add(&entry, bytes.bytes, bytes.size);
        }
        ftk_buffer_u8(&host->frame, type);
        ftk_buffer_u32(&host->frame, (uint32_t)entry.size);
        ftk_buffer_add(&host->frame, entry.bytes, entry.size);
        ftk_buffer_release(&entry);
    }
}

static void
frame_move(struct host *host, enum frame_kind kind)
{
    struct socket *socket = greeted(host, kind >= FRAME_FETCH);
    struct frame frame = {.kind = kind, .version = FRAME_VERSION_MAX, .group = 1};
    struct node_group_status group;
    uint8_t flags = ftk_reader_u8(&host->input);
    size_t place;

    node_group_status(host->node, 1, &group);
    frame.term = near(host, group.term);
    frame.index = near(host, flags & 4 ? group.commit : group.last);
    frame.index_term = near(host, flags & 8 ? group.applied.term : group.term);
    frame.entries_term = near(host, frame.term);
    frame.commit = frame.keep = near(host, flags & 16 ? group.last : group.commit);
    frame.rejected = flags & 32 ? frame.index + 1 : 0;
    frame.number = frame.snapshot = flags >> 6;
    if (kind == FRAME_APPENDED || kind == FRAME_VOTE || kind == FRAME_VOTED)
        frame.flags = flags & 3;
    place = frame_begin(&frame, &host->frame);
    if (kind == FRAME_APPEND)
        entries_add(host, group.members);
    deliver(host, socket, place);
}

static void
move(struct host *host)
{
    uint8_t choice = ftk_reader_u8(&host->input), kind = choice % 20;
    struct node_change change = {
        .kind = (choice / 20) % 3,
        .group = 1,
        .member = {
            .id = PEER, .uuid = {PEER}, .peer_address = "peer:2", .client_address = "client:2"}};
    uint32_t id;

    if (kind >= FRAME_APPEND && kind < FRAME_KIND_END)
        frame_move(host, kind);
    else if (kind < FRAME_APPEND)
        frame_move(host, kind == 0 ? FRAME_APPENDED : FRAME_APPEND);
    else if (kind == 15)
        node_change(host->node, &change, &id);
    else if (kind == 16 && host->lanes[0].link != NULL)
        node_link_closed(host->lanes[0].link, "by the fuzzer");
    else
        host->now_ms += 4 * (uint64_t)ftk_reader_u8(&host->input);
    if (choice < 200)
        settle(host);
    else
        node_turn(host->node);
}

static void
fuzz_node(struct ftk_span input)
{
    struct simdisk *disk = simdisk_new(NULL);
    struct rfl_streams_options log = {
        .disk = simdisk_disk(disk), .dir = "log", .segment_bytes = 2 << 20};
    struct host host = {.now_ms = 1000, .input.left = input};
    struct node_options options = {.host = {.context = &host,
                                            .now_ms = host_now,
                                            .wall_ms = host_now,
                                            .submit = host_submit,
                                            .dial = host_dial,
                                            .send = host_send,
                                            .queued = host_queued,
                                            .close = host_close},
                                   .found = true,
                                   .peer_address = "peer:1",
                                   .client_address = "client:1",
                                   .log_bytes_max = 4096,
                                   .log_cache_bytes = 1};
    struct store *store;

    must(rfl_streams_open(&log, &options.streams) == FTK_OK &&
         store_memory_open(&store) == FTK_OK && machine_open(store, &options.machine) == FTK_OK &&
         node_open(&options, &host.node) == FTK_OK);
    settle(&host);
    for (int i = 0; i < MOVES_MAX && host.input.left.size > 0 && !host.input.failed; i++)
        move(&host);
    node_close(host.node);
    machine_close(options.machine);
    store->ops->close(store);
    rfl_streams_close(options.streams);
    simdisk_free(disk);
    ftk_buffer_release(&host.frame);
}

/* What a decoder takes, its encoder gives back. */
static void
fuzz_decoders(struct ftk_span input)
{
    struct ftk_buffer again = {0};
    struct frame_hello hello;
    struct members members;
    struct frame frame;

    if (members_decode(input, &members) == FTK_OK)
        members_encode(&members, &again);
    else if (frame_hello_decode(input, &hello) == FTK_OK)
        frame_hello_encode(&hello, &again);
    must(again.size == 0 ||
         ftk_bytes_compare(again.bytes, again.size, input.bytes, input.size) == 0);
    ftk_buffer_clear(&again);
    frame_decode(input, &frame);
    if (input.size >= FRAME_HEADER_BYTES && input.size <= FRAME_BYTES_MAX) {
        ftk_buffer_add(&again, input.bytes, input.size);
        frame_end(&again, 0);
        frame_decode(ftk_buffer_span(&again), &frame);
    }
    ftk_buffer_release(&again);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    fuzz_decoders((struct ftk_span){data, size});
    fuzz_node((struct ftk_span){data, size});
    return 0;
}
