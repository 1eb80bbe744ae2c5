/* SPDX-License-Identifier: Apache-2.0 */
/* protocol/partitions/partition.c -- see partition.h. */
#include "protocol/partitions/partition.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "ftk/checksum.h"

static struct ftk_span
tag_or_key(struct ftk_span key)
{
    const uint8_t *open = key.size > 0 ? memchr(key.bytes, '{', key.size) : NULL;
    const uint8_t *close =
        open != NULL ? memchr(open, '}', (size_t)(key.bytes + key.size - open)) : NULL;

    if (close == NULL || close == open + 1)
        return key;
    return (struct ftk_span){open + 1, (size_t)(close - open - 1)};
}

uint32_t
partition_of_key(struct ftk_span key, uint32_t count)
{
    FTK_ASSERT(count > 0);
    key = tag_or_key(key);
    return (uint32_t)(ftk_checksum(key.bytes, key.size, 0) % count);
}

uint32_t
partition_of_integer(int64_t key, uint32_t count)
{
    uint64_t rest = key < 0 ? 0 - (uint64_t)key : (uint64_t)key;
    uint8_t text[24];
    size_t at = sizeof(text);

    do
        text[--at] = (uint8_t)('0' + rest % 10);
    while ((rest /= 10) != 0);
    if (key < 0)
        text[--at] = '-';
    return (uint32_t)(ftk_checksum(text + at, sizeof(text) - at, 0) % count);
}

uint64_t
partition_id_next(uint64_t from, uint32_t partition, uint32_t count)
{
    uint64_t first = from > 0 ? from : 1;
    uint64_t distance = ((uint64_t)partition + count - partition_of_id(first, count)) % count;

    FTK_ASSERT(partition < count);
    return first <= UINT64_MAX - distance ? first + distance : 0;
}

void
partition_share_write(struct partition_share share, struct ftk_buffer *bytes)
{
    FTK_ASSERT(share.remainder < share.modulus && share.modulus <= PARTITION_SLOTS_MAX);
    ftk_buffer_varint(bytes, share.modulus);
    ftk_buffer_varint(bytes, share.remainder);
}

struct partition_share
partition_share_read(struct ftk_reader *reader)
{
    uint64_t modulus = ftk_reader_varint(reader), remainder = ftk_reader_varint(reader);

    reader->failed |= remainder >= modulus || modulus > PARTITION_SLOTS_MAX;
    return reader->failed ? (struct partition_share){1, 0}
                          : (struct partition_share){(uint32_t)modulus, (uint32_t)remainder};
}

uint32_t
partition_owners(const struct partition_share *shares, uint32_t count,
                 uint16_t owners_out[PARTITION_SLOTS_MAX])
{
    uint32_t slots = partition_slots(shares[0].modulus), owned = 0;

    FTK_ASSERT(count > 0 && count <= PARTITIONS_MAX);
    memset(owners_out, UINT8_MAX, slots * sizeof(*owners_out));
    for (uint32_t n = 0; n < count; n++) {
        if (partition_slots(shares[n].modulus) != slots)
            return 0;
        for (uint32_t slot = shares[n].remainder; slot < slots; slot += shares[n].modulus) {
            if (owners_out[slot] != UINT16_MAX)
                return 0;
            owners_out[slot] = (uint16_t)n;
            owned++;
        }
    }
    return owned == slots ? slots : 0;
}

void
partition_vote_write(struct partition_vote vote, struct ftk_buffer *bytes)
{
    ftk_buffer_u32(bytes, vote.partition);
    ftk_buffer_u64(bytes, vote.serial);
    ftk_buffer_u64(bytes, vote.oldest);
}

struct partition_vote
partition_vote_read(struct ftk_reader *reader)
{
    struct partition_vote vote = {.partition = ftk_reader_u32(reader)};

    vote.serial = ftk_reader_u64(reader);
    vote.oldest = ftk_reader_u64(reader);
    return vote;
}

static bool
is_name_byte(uint8_t byte)
{
    return (byte >= 'a' && byte <= 'z') || (byte >= 'A' && byte <= 'Z') ||
           (byte >= '0' && byte <= '9') || byte == '_' || byte == '-';
}

/* If the text continues with `mark`, read the number after it, which has no leading zero. */
static void
suffix_read(struct ftk_reader *reader, uint8_t mark, uint32_t min, uint32_t max, uint32_t *out)
{
    uint64_t number = 0;
    size_t digits = 0;

    if (reader->left.size == 0 || reader->left.bytes[0] != mark)
        return;
    ftk_reader_u8(reader);
    while (reader->left.size > 0 && reader->left.bytes[0] >= '0' && reader->left.bytes[0] <= '9' &&
           number <= max && (digits == 0 || number > 0)) {
        number = 10 * number + (uint64_t)(ftk_reader_u8(reader) - '0');
        digits++;
    }
    reader->failed |= digits == 0 || number < min || number > max;
    *out = (uint32_t)number;
}

ftk_status
partition_name_parse(struct ftk_span text, struct partition_name *name_out)
{
    struct ftk_reader reader = {.left = text};
    size_t size = 0;

    *name_out = (struct partition_name){.partition = PARTITION_NONE};
    while (size < text.size && size <= PARTITION_DATABASE_MAX && is_name_byte(text.bytes[size]))
        size++;
    if (size == 0 || size > PARTITION_DATABASE_MAX || (size < text.size && text.bytes[size] != '.'))
        return FTK_FAIL(FTK_INVALID,
                        "a database name must have 1 to %d letters, digits, '_' or '-'",
                        PARTITION_DATABASE_MAX);
    ftk_reader_copy(&reader, name_out->database, size);
    suffix_read(&reader, '.', 0, PARTITIONS_MAX - 1, &name_out->partition);
    if (!reader.failed)
        suffix_read(&reader, '@', 1, UINT32_MAX, &name_out->generation);
    if (!ftk_reader_ended(&reader))
        return FTK_FAIL(FTK_INVALID,
                        "a '.' in a database name must be followed by a partition number, 0 to %d",
                        PARTITIONS_MAX - 1);
    return FTK_OK;
}

void
partition_name_format(const struct partition_name *name, char text_out[PARTITION_NAME_BYTES])
{
    if (name->partition == PARTITION_NONE)
        snprintf(text_out, PARTITION_NAME_BYTES, "%s", name->database);
    else if (name->generation == 0)
        snprintf(text_out, PARTITION_NAME_BYTES, "%s.%" PRIu32, name->database,
                 name->partition % PARTITIONS_MAX);
    else
        snprintf(text_out, PARTITION_NAME_BYTES, "%s.%" PRIu32 "@%" PRIu32, name->database,
                 name->partition % PARTITIONS_MAX, name->generation);
}
