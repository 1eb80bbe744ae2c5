/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/cluster/watchbench_etcd.c -- etcd's Put, Txn and Watch over gRPC.
 *
 * Debian's gRPC clients would use more of the shared processors than kiln's client does.  This one
 * has only the HTTP/2 that the three calls need.  A connection has one call at a time, and a window
 * so large that etcd never waits for it.  A request fits one frame.
 */
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/buffer.h"
#include "tests/bench/cluster/watchbench.h"

enum { DATA = 0, HEADERS = 1, RESET = 3, SETTINGS = 4, PING = 6, GOAWAY = 7, WINDOW = 8 };
enum { END_STREAM = 1, ACK = 1, END_HEADERS = 4, FRAME_BYTES = 16384, GRPC_HEAD_BYTES = 5 };

struct link {
    const char *address;
    int fd;
    FILE *input; /* NULL: it is not connected */
    uint32_t stream;
    uint64_t revision; /* at which a watch begins; 0: now */
    struct ftk_buffer output, message, received;
    size_t taken; /* of `received` */
    char input_bytes[256 << 10];
};

static void
frame_add(struct link *link, uint8_t type, uint8_t flags, uint32_t stream, struct ftk_span body)
{
    const uint32_t head = htonl((uint32_t)body.size << 8 | type), number = htonl(stream);

    FTK_ASSERT(body.size <= FRAME_BYTES);
    ftk_buffer_add(&link->output, &head, 4);
    ftk_buffer_u8(&link->output, flags);
    ftk_buffer_add(&link->output, &number, 4);
    ftk_buffer_add(&link->output, body.bytes, body.size);
}

static void
link_flush(struct link *link)
{
    if (write(link->fd, link->output.bytes, link->output.size) != (ssize_t)link->output.size)
        watch_fail("etcd", "cannot send");
    ftk_buffer_clear(&link->output);
}

static void
link_connect(struct link *link)
{
    static const uint8_t settings[] = {0, 4, 0x7f, 0xff, 0xff, 0xff}, window[] = {0x7f, 0, 0, 0};
    const struct sockaddr_in to = {
        .sin_family = AF_INET,
        .sin_port = htons((uint16_t)strtoul(strrchr(link->address, ':') + 1, NULL, 10)),
        .sin_addr = {htonl(INADDR_LOOPBACK)}};

    link->fd = socket(AF_INET, SOCK_STREAM, 0);
    if (link->fd < 0 || connect(link->fd, (const struct sockaddr *)&to, sizeof(to)) != 0)
        watch_fail("etcd", "cannot connect");
    (void)setsockopt(link->fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    (void)setsockopt(link->fd, SOL_SOCKET, SO_RCVTIMEO, &(struct timeval){60, 0},
                     sizeof(struct timeval));
    link->input = fdopen(link->fd, "r");
    (void)setvbuf(link->input, link->input_bytes, _IOFBF, sizeof(link->input_bytes));
    link->stream = UINT32_MAX; /* the first is 1 */
    ftk_buffer_printf(&link->output, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    frame_add(link, SETTINGS, 0, 0, (struct ftk_span){settings, sizeof(settings)});
    frame_add(link, WINDOW, 0, 0, (struct ftk_span){window, sizeof(window)});
}

/* Send link->message, whose first bytes are free for the head, as the request of a new call. */
static void
call_begin(struct link *link, const char *method, uint8_t flags)
{
    const char *const headers[] = {
        ":method", "POST",         ":scheme",          "http", ":path",   method, ":authority",
        "etcd",    "content-type", "application/grpc", "te",   "trailers"};
    const uint32_t size = htonl((uint32_t)link->message.size - GRPC_HEAD_BYTES);
    struct ftk_buffer block = {0};

    for (size_t i = 0; i < sizeof(headers) / sizeof(headers[0]); i++) {
        if (i % 2 == 0)
            ftk_buffer_u8(&block, 0);
        ftk_buffer_u8(&block, (uint8_t)strlen(headers[i]));
        ftk_buffer_printf(&block, "%s", headers[i]);
    }
    memcpy(link->message.bytes + 1, &size, 4);
    link->stream += 2;
    frame_add(link, HEADERS, END_HEADERS, link->stream, ftk_buffer_span(&block));
    frame_add(link, DATA, flags, link->stream, ftk_buffer_span(&link->message));
    link_flush(link);
    ftk_buffer_release(&block);
}

/* A call that fails ends without a message. */
static void
frame_take(struct link *link)
{
    uint8_t head[9], *body = ftk_buffer_reserve(&link->received, FRAME_BYTES);
    uint32_t size, stream;

    if (body == NULL || fread(head, sizeof(head), 1, link->input) != 1)
        watch_fail("etcd", "cannot receive");
    size = (uint32_t)head[0] << 16 | (uint32_t)head[1] << 8 | head[2];
    memcpy(&stream, head + 5, 4);
    if (size > FRAME_BYTES || fread(body, 1, size, link->input) != size || head[3] == GOAWAY ||
        (ntohl(stream) == link->stream &&
         (head[3] == RESET || (head[3] == HEADERS && (head[4] & END_STREAM)))))
        watch_fail("etcd", "a call has failed");
    if (head[3] == DATA)
        link->received.size += size;
    if ((head[3] == SETTINGS || head[3] == PING) && !(head[4] & ACK)) {
        frame_add(link, head[3], ACK, 0, (struct ftk_span){body, head[3] == PING ? size : 0});
        link_flush(link);
    }
}

static struct ftk_reader
message_take(struct link *link)
{
    uint32_t size = 0;

    ftk_buffer_consume(&link->received, link->taken);
    while (link->received.size < GRPC_HEAD_BYTES)
        frame_take(link);
    memcpy(&size, link->received.bytes + 1, 4);
    link->taken = GRPC_HEAD_BYTES + ntohl(size);
    while (link->received.size < link->taken)
        frame_take(link);
    return (struct ftk_reader){.left = {link->received.bytes + GRPC_HEAD_BYTES, ntohl(size)}};
}

/* ---- protocol buffers ---- */

static void
message_begin(struct link *link)
{
    ftk_buffer_clear(&link->message);
    ftk_buffer_add(&link->message, (uint8_t[GRPC_HEAD_BYTES]){0}, GRPC_HEAD_BYTES);
}

static void
field_begin(struct link *link, uint8_t field, size_t size)
{
    ftk_buffer_u8(&link->message, (uint8_t)(field << 3 | 2));
    ftk_buffer_varint(&link->message, size);
}

/* Skip to the next such field.  Its number, or its size and *body_out; 0: there is none. */
static uint64_t
field_find(struct ftk_reader *message, uint64_t field, struct ftk_reader *body_out)
{
    while (message->left.size > 0 && !message->failed) {
        const uint64_t tag = ftk_reader_varint(message), number = ftk_reader_varint(message);

        *body_out =
            (struct ftk_reader){.left = ftk_reader_span(message, tag % 8 == 2 ? number : 0)};
        if (tag >> 3 == field)
            return number;
    }
    *body_out = (struct ftk_reader){0};
    return 0;
}

/* ---- the calls ---- */

static void *
writer_open(const char *address)
{
    struct link *link = calloc(1, sizeof(*link));

    FTK_ASSERT(link != NULL);
    link->address = address;
    link_connect(link);
    return link;
}

static void
commit(void *context, char (*keys)[WATCH_KEY_BYTES + 1], size_t count, const char *value)
{
    enum { PUT_BYTES = 2 + WATCH_KEY_BYTES + 3 + WATCH_VALUE_BYTES };
    struct link *link = context;

    message_begin(link);
    for (size_t i = 0; i < count; i++) {
        if (count > 1) {
            field_begin(link, 2, 3 + PUT_BYTES); /* TxnRequest.success */
            field_begin(link, 2, PUT_BYTES);     /* RequestOp.request_put */
        }
        field_begin(link, 1, WATCH_KEY_BYTES);
        ftk_buffer_add(&link->message, keys[i], WATCH_KEY_BYTES);
        field_begin(link, 2, WATCH_VALUE_BYTES);
        ftk_buffer_add(&link->message, value, WATCH_VALUE_BYTES);
    }
    call_begin(link, count > 1 ? "/etcdserverpb.KV/Txn" : "/etcdserverpb.KV/Put", END_STREAM);
    (void)message_take(link);
}

/* Watch the keys that begin with "k".  Returns the present revision. */
static uint64_t
watch_begin(struct link *link)
{
    struct ftk_buffer create = {0};
    struct ftk_reader reply, header, none;

    ftk_buffer_printf(&create, "\x0a\x01k\x12\x01l\x18"); /* key, range_end, start_revision */
    ftk_buffer_varint(&create, link->revision);
    message_begin(link);
    field_begin(link, 1, create.size);
    ftk_buffer_add(&link->message, create.bytes, create.size);
    ftk_buffer_release(&create);
    call_begin(link, "/etcdserverpb.Watch/Watch", 0);
    reply = message_take(link);
    (void)field_find(&reply, 1, &header);
    return field_find(&header, 3, &none);
}

static void *
reader_open(const char *address, bool pauses)
{
    struct link *link = writer_open(address);

    link->revision = watch_begin(link) + 1;
    if (pauses) {
        (void)fclose(link->input);
        link->input = NULL;
    }
    return link;
}

static uint64_t
reader_read(void *context, const char *last, bool *ends)
{
    struct ftk_reader reply, event, pair, key, value;
    struct link *link = context;
    uint64_t count = 0;

    if (link->input == NULL) {
        link_connect(link);
        (void)watch_begin(link);
    }
    for (reply = message_take(link); field_find(&reply, 11, &event) > 0; count++) {
        (void)field_find(&event, 2, &pair);
        if (field_find(&pair, 1, &key) != WATCH_KEY_BYTES ||
            field_find(&pair, 5, &value) != WATCH_VALUE_BYTES)
            watch_fail("etcd", "an event is incomplete");
        *ends |= memcmp(key.left.bytes, last, WATCH_KEY_BYTES) == 0;
    }
    return count;
}

const struct watch_system watch_etcd = {writer_open, commit, reader_open, reader_read};
