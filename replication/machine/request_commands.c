/* SPDX-License-Identifier: Apache-2.0 */
/* replication/machine/request_commands.c -- turns a request back into the commands of a client. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "protocol/resp/resp_write.h"
#include "replication/machine/machine_internal.h"

static void
number_write(struct resp_out out, uint64_t number)
{
    char text[24];

    snprintf(text, sizeof(text), "%" PRIu64, number);
    resp_text(out, text);
}

/* Begin a command of `count` words, with the request id of `head` if that is not NULL. */
static void
command_begin(struct resp_out out, const struct request_head *head, uint64_t count)
{
    bool identified = head != NULL && head->client.size > 0;

    resp_array(out, count + (identified ? 3 : 0));
    if (identified) {
        resp_text(out, "KILN.ONCE");
        resp_bulk(out, head->client.bytes, head->client.size);
        number_write(out, head->sequence);
    }
}

static bool
equals(struct ftk_span bytes, const char *text)
{
    return bytes.size == strlen(text) && memcmp(bytes.bytes, text, bytes.size) == 0;
}

/* Write a command that has this reply in a transaction.  Returns false if there is none. */
static bool
reply_write(struct resp_out out, struct ftk_span reply)
{
    bool ok = equals(reply, "+OK\r\n");

    if (ok || equals(reply, "+PONG\r\n")) {
        resp_array(out, 1);
        resp_text(out, ok ? "UNWATCH" : "PING");
        return true;
    }
    if (reply.size < 2 || reply.bytes[0] != '$' || reply.bytes[1] == '-')
        return false;
    resp_array(out, 2);
    resp_text(out, "ECHO");
    ftk_buffer_add(out.buffer, reply.bytes, reply.size);
    return true;
}

static bool
part_write(struct resp_out out, const struct request_head *head, const struct part *part)
{
    struct ftk_reader reader = {.left = part->bytes};

    if (part->kind == PART_REPLY)
        return reply_write(out, part->bytes);
    if (part->kind == PART_WATCH) {
        resp_array(out, 3);
        resp_text(out, "KILN.WATCH");
        number_write(out, part->number);
        resp_bulk(out, part->bytes.bytes, part->bytes.size);
        return true;
    }
    command_begin(out, head, part->number);
    for (uint64_t n = 0; n < part->number && !part->staged; n++) {
        struct ftk_span argument = request__argument_read(&reader).bytes;

        resp_bulk(out, argument.bytes, argument.size);
    }
    return !part->staged;
}

size_t
request_to_commands(struct ftk_span request, struct ftk_buffer *commands)
{
    struct ftk_reader reader = {.left = request};
    struct resp_out out = {commands, false};
    struct request_head head;
    struct part part;
    size_t count = 0;
    bool transaction;

    if (!request__head_read(&reader, &head))
        return 0;
    transaction = (head.flags & REQUEST_TRANSACTION) != 0;
    if (transaction) {
        resp_array(out, 1);
        resp_text(out, "MULTI");
    }
    for (; request__part_read(&reader, &part); count++)
        if (!part_write(out, transaction ? NULL : &head, &part))
            return 0;
    if (transaction) {
        command_begin(out, &head, 1);
        resp_text(out, "EXEC");
    }
    return reader.failed ? 0 : count + (transaction ? 2 : 0);
}
