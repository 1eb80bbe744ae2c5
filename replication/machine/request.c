/* SPDX-License-Identifier: Apache-2.0 */
/* replication/machine/request.c -- requests and entries, put together and taken apart. */
#include "replication/machine/machine_internal.h"

void
request_begin(struct ftk_buffer *request, const struct request_head *head)
{
    FTK_ASSERT(head->client.size <= REQUEST_CLIENT_MAX);
    ftk_buffer_add(request, (uint8_t[]){KIND_COMMANDS, (uint8_t)head->flags}, 2);
    machine__string_add(request, head->client);
    if (head->client.size > 0)
        ftk_buffer_varint(request, head->sequence);
}

void
request_watch(struct ftk_buffer *request, struct ftk_span key, uint64_t index)
{
    ftk_buffer_u8(request, PART_WATCH);
    ftk_buffer_varint(request, index);
    machine__string_add(request, key);
}

void
request_command_begin(struct ftk_buffer *request, size_t count)
{
    ftk_buffer_u8(request, PART_COMMAND);
    ftk_buffer_varint(request, count);
}

void
request_argument_begin(struct ftk_buffer *request, const struct request_argument *argument)
{
    ftk_buffer_varint(request, 2 * (uint64_t)argument->bytes.size + (argument->stage != 0));
    if (argument->stage != 0)
        ftk_buffer_u64(request, argument->stage);
}

void
request_add(struct ftk_buffer *request, const struct request_argument *arguments, size_t count)
{
    request_command_begin(request, count);
    for (size_t n = 0; n < count; n++) {
        request_argument_begin(request, &arguments[n]);
        if (arguments[n].stage == 0)
            ftk_buffer_add(request, arguments[n].bytes.bytes, arguments[n].bytes.size);
    }
}

void
request_add_reply(struct ftk_buffer *request, struct ftk_span reply)
{
    ftk_buffer_u8(request, PART_REPLY);
    machine__string_add(request, reply);
}

void
request_piece(struct ftk_buffer *request, uint64_t stage, uint64_t offset, struct ftk_span bytes)
{
    ftk_buffer_u8(request, KIND_PIECE);
    ftk_buffer_u64(request, stage);
    ftk_buffer_u64(request, offset);
    ftk_buffer_add(request, bytes.bytes, bytes.size);
}

void
request_drop(struct ftk_buffer *request, uint64_t stage)
{
    ftk_buffer_u8(request, KIND_DROP);
    ftk_buffer_u64(request, stage);
}

void
request_staged(struct ftk_buffer *request, uint64_t stage, uint64_t size)
{
    ftk_buffer_u8(request, KIND_STAGED);
    ftk_buffer_u64(request, stage);
    ftk_buffer_u64(request, size);
}

uint64_t
request_work_bound(struct ftk_span request)
{
    struct ftk_reader reader = {.left = request};
    uint64_t bound = BOUND_KEY + BOUND_BYTE * (uint64_t)request.size;
    struct request_head head;
    struct part part;

    if (request.size > 0 && request.bytes[0] == KIND_STAGED)
        return REQUEST_WORK_MAX + 1;
    if (request__head_read(&reader, &head) && head.client.size > 0)
        bound += WORK_WRITTEN * ONCE_REPLY_MAX;
    while (bound <= REQUEST_WORK_MAX && request__part_read(&reader, &part))
        bound += part.kind == PART_COMMAND ? command__work_bound(&part) : BOUND_KEY;
    return machine__min(bound, REQUEST_WORK_MAX + 1);
}

bool
request_is_blind(struct ftk_span request)
{
    struct ftk_reader reader = {.left = request};
    struct request_head head;
    struct part part;

    /* No argument of so short a request is too long for a key, and it is not too much work. */
    return request.size <= KEY_MAX && request__head_read(&reader, &head) && head.client.size == 0 &&
           !(head.flags & REQUEST_TRANSACTION) && request__part_read(&reader, &part) &&
           ftk_reader_ended(&reader) && part.kind == PART_COMMAND && !part.staged &&
           command__is_blind(&part);
}

void
request_entry_begin(struct ftk_buffer *entry)
{
    ftk_buffer_add(entry, (uint8_t[ENTRY_HEADER_BYTES]){MACHINE_VERSION}, ENTRY_HEADER_BYTES);
}

void
request_entry_add(struct ftk_buffer *entry, struct ftk_span request)
{
    machine__string_add(entry, request);
}

void
request_entry_seal(struct ftk_buffer *entry, uint64_t time_ms, uint64_t seed)
{
    if (entry->failed)
        return;
    FTK_ASSERT(entry->size >= ENTRY_HEADER_BYTES && entry->bytes[0] == MACHINE_VERSION);
    ftk_put_le64(entry->bytes + ENTRY_TIME_AT, machine__min(time_ms, ENTRY_TIME_MAX));
    ftk_put_le64(entry->bytes + ENTRY_SEED_AT, seed);
}

/* Only such entries take a shard beyond the limit, so all of its replicas know them by then. */
void
request_entry_keep_clients(struct ftk_buffer *entry, uint64_t clients_retired, bool all_support)
{
    if (!entry->failed && clients_retired > (all_support ? 0 : ONCE_RETIRED_MAX))
        entry->bytes[0] = ENTRY_VERSION_KEEPS;
}

bool
request__head_read(struct ftk_reader *reader, struct request_head *head_out)
{
    uint8_t kind = ftk_reader_u8(reader);

    head_out->flags = ftk_reader_u8(reader);
    head_out->client = machine__string_read(reader);
    head_out->sequence = head_out->client.size > 0 ? ftk_reader_varint(reader) : 0;
    if (kind != KIND_COMMANDS || head_out->client.size > REQUEST_CLIENT_MAX ||
        (head_out->flags & ~(unsigned)(REQUEST_RESP3 | REQUEST_TRANSACTION)) != 0)
        reader->failed = true;
    return !reader->failed;
}

struct request_argument
request__argument_read(struct ftk_reader *reader)
{
    struct request_argument argument = {0};
    uint64_t word;

    /* Most sizes have one byte, and each argument is read several times. */
    if (reader->left.size > 0 && reader->left.bytes[0] < 0x80)
        word = ftk_reader_u8(reader);
    else
        word = ftk_reader_varint(reader);
    if (word % 2 == 0) {
        argument.bytes = ftk_reader_span(reader, word / 2);
        return argument;
    }
    argument.stage = ftk_reader_u64(reader);
    if (argument.stage == 0 || word / 2 > REQUEST_VALUE_MAX)
        reader->failed = true;
    else
        argument.bytes.size = (size_t)(word / 2);
    return argument;
}

bool
request__part_read(struct ftk_reader *reader, struct part *part_out)
{
    if (reader->failed || reader->left.size == 0)
        return false;
    *part_out = (struct part){.kind = ftk_reader_u8(reader)};
    switch (part_out->kind) {
    case PART_WATCH:
        part_out->number = ftk_reader_varint(reader);
        part_out->bytes = machine__string_read(reader);
        break;
    case PART_REPLY: part_out->bytes = machine__string_read(reader); break;
    case PART_COMMAND:
        part_out->number = ftk_reader_varint(reader);
        part_out->bytes = reader->left;
        for (uint64_t n = 0; n < part_out->number && !reader->failed; n++)
            part_out->staged |= request__argument_read(reader).stage != 0;
        part_out->bytes.size -= reader->left.size;
        reader->failed |= part_out->number == 0;
        break;
    default: reader->failed = true;
    }
    return !reader->failed;
}
