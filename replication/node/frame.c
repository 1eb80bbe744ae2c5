/* SPDX-License-Identifier: Apache-2.0 */
/* replication/node/frame.c -- frames to bytes and back. */
#include <assert.h>

#include "ftk/checksum.h"
#include "replication/node/frame_format.h"

enum { NUMBERS_MAX = 6, CHECKSUM_AT = 8 };

struct shape {
    uint8_t flags;
    bool has_bytes;
    uint8_t numbers[NUMBERS_MAX + 1]; /* offsets in struct frame; 0 ends them */
};
static_assert(sizeof(struct frame) <= UINT8_MAX, "an offset is one byte");

#define FIELD(name) offsetof(struct frame, name)
#define SHAPE(name, number, flags, has_bytes, ...) [number] = {flags, has_bytes, {__VA_ARGS__}},
static const struct shape shapes[FRAME_KIND_END] = {FRAME_KINDS(SHAPE, FIELD)};

static uint64_t
checksum_of(const uint8_t *bytes, size_t size)
{
    return ftk_checksum(bytes + FRAME_HEADER_BYTES, size - FRAME_HEADER_BYTES, ftk_get_le64(bytes));
}

size_t
frame_begin(const struct frame *frame, struct ftk_buffer *buffer)
{
    const struct shape *shape = &shapes[frame->kind];
    uint8_t head[FRAME_HEADER_BYTES + 4 + 8 * NUMBERS_MAX] = {0};
    size_t place = buffer->size, size = FRAME_HEADER_BYTES;

    FTK_ASSERT((frame->flags & ~shape->flags) == 0 && (shape->has_bytes || frame->bytes.size == 0));
    head[4] = frame->kind <= FRAME_REFUSE ? 0 : (uint8_t)frame->version;
    head[5] = (uint8_t)frame->kind;
    head[6] = (uint8_t)frame->group;
    head[7] = (uint8_t)frame->flags;
    if (frame->group > FRAME_GROUP_WIDE) {
        head[6] = FRAME_GROUP_WIDE;
        ftk_put_le32(head + size, frame->group);
        size += 4;
    }
    for (const uint8_t *offset = shape->numbers; *offset != 0; offset++, size += 8)
        ftk_put_le64(head + size, *(const uint64_t *)((const uint8_t *)frame + *offset));
    ftk_buffer_add(buffer, head, size);
    ftk_buffer_add(buffer, frame->bytes.bytes, frame->bytes.size);
    return place;
}

void
frame_end(struct ftk_buffer *buffer, size_t place)
{
    size_t size = buffer->size - place;

    if (buffer->failed)
        return;
    FTK_ASSERT(size >= FRAME_HEADER_BYTES && size <= FRAME_BYTES_MAX);
    ftk_put_le32(buffer->bytes + place, (uint32_t)size);
    ftk_put_le64(buffer->bytes + place + CHECKSUM_AT, checksum_of(buffer->bytes + place, size));
}

ftk_status
frame_decode(struct ftk_span bytes, struct frame *frame_out)
{
    struct ftk_reader reader = {.left = bytes};
    const struct shape *shape;
    uint8_t kind;

    *frame_out = (struct frame){0};
    if (bytes.size < FRAME_HEADER_BYTES || ftk_reader_u32(&reader) != bytes.size ||
        ftk_get_le64(bytes.bytes + CHECKSUM_AT) != checksum_of(bytes.bytes, bytes.size))
        return FTK_ANSWER(FTK_CORRUPT, "a frame fails its checksum");
    frame_out->version = ftk_reader_u8(&reader);
    kind = ftk_reader_u8(&reader);
    frame_out->group = ftk_reader_u8(&reader);
    frame_out->flags = ftk_reader_u8(&reader);
    ftk_reader_u64(&reader);
    if (frame_out->group == FRAME_GROUP_WIDE) {
        frame_out->group = ftk_reader_u32(&reader);
        reader.failed |= frame_out->group <= FRAME_GROUP_WIDE;
    }
    if (kind == 0 || kind >= FRAME_KIND_END)
        return FTK_FAIL(FTK_CORRUPT, "a frame has the unknown kind %u", kind);
    frame_out->kind = kind;
    shape = &shapes[kind];
    for (const uint8_t *offset = shape->numbers; *offset != 0; offset++)
        *(uint64_t *)((uint8_t *)frame_out + *offset) = ftk_reader_u64(&reader);
    if (shape->has_bytes)
        frame_out->bytes = ftk_reader_span(&reader, reader.left.size);
    if (!ftk_reader_ended(&reader) || (frame_out->flags & ~shape->flags) != 0 ||
        (frame_out->group != 0) != (kind >= FRAME_APPEND) ||
        (kind <= FRAME_REFUSE ? frame_out->version != 0 : frame_out->version < FRAME_VERSION_MIN) ||
        frame_out->version > FRAME_VERSION_MAX)
        return FTK_FAIL(FTK_CORRUPT, "a frame of kind %u is malformed", kind);
    return FTK_OK;
}

void
frame_hello_encode(const struct frame_hello *hello, struct ftk_buffer *buffer)
{
    ftk_buffer_u8(buffer, hello->bulk);
    ftk_buffer_u8(buffer, (uint8_t)hello->groups);
    ftk_buffer_add(buffer, hello->cluster, MEMBERS_UUID_BYTES);
    ftk_buffer_u32(buffer, hello->id);
    ftk_buffer_add(buffer, hello->uuid, MEMBERS_UUID_BYTES);
    ftk_buffer_u32(buffer, hello->to_id);
    ftk_buffer_add(buffer, hello->to_uuid, MEMBERS_UUID_BYTES);
    members_address_encode(hello->peer_address, buffer);
    members_address_encode(hello->client_address, buffer);
    ftk_buffer_u64(buffer, hello->starts);
    ftk_buffer_u8(buffer, (uint8_t)hello->start_count);
    for (uint32_t i = 0; i < hello->start_count; i++) {
        ftk_buffer_u64(buffer, hello->history[i].nonce);
        ftk_buffer_u64(buffer, hello->history[i].position);
    }
    ftk_buffer_add(buffer, hello->sample.bytes, hello->sample.size);
}

ftk_status
frame_hello_decode(struct ftk_span bytes, struct frame_hello *hello)
{
    struct ftk_reader reader = {.left = bytes};
    uint8_t bulk = ftk_reader_u8(&reader);

    *hello = (struct frame_hello){.bulk = bulk != 0};
    hello->groups = ftk_reader_u8(&reader);
    ftk_reader_copy(&reader, hello->cluster, MEMBERS_UUID_BYTES);
    hello->id = ftk_reader_u32(&reader);
    ftk_reader_copy(&reader, hello->uuid, MEMBERS_UUID_BYTES);
    hello->to_id = ftk_reader_u32(&reader);
    ftk_reader_copy(&reader, hello->to_uuid, MEMBERS_UUID_BYTES);
    members_address_decode(&reader, hello->peer_address);
    members_address_decode(&reader, hello->client_address);
    hello->starts = ftk_reader_u64(&reader);
    hello->start_count = ftk_reader_u8(&reader);
    for (uint32_t i = 0; i < hello->start_count && i < FRAME_STARTS_MAX; i++) {
        hello->history[i].nonce = ftk_reader_u64(&reader);
        hello->history[i].position = ftk_reader_u64(&reader);
    }
    if (reader.left.size == FRAME_SAMPLE_BYTES)
        hello->sample = ftk_reader_span(&reader, FRAME_SAMPLE_BYTES);
    if (!ftk_reader_ended(&reader) || bulk > 1 || hello->id == 0 || hello->to_id == 0 ||
        hello->id == hello->to_id || hello->start_count == 0 ||
        hello->start_count > FRAME_STARTS_MAX || hello->starts < hello->start_count)
        return FTK_ANSWER(FTK_CORRUPT, "a greeting is malformed");
    return FTK_OK;
}
