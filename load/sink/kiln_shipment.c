/* SPDX-License-Identifier: Apache-2.0 */
/* load/sink/kiln_shipment.c -- see kiln_shipment.h. */
#include "load/sink/kiln_shipment.h"

#include <errno.h>
#include <string.h>

#include "kiln.h"

enum { HEAD_BYTES = 5, PACKET_BYTES_MAX = 256 << 20 };

ftk_status
load_packet_write(FILE *out, enum load_packet kind, struct ftk_buffer *bytes)
{
    uint8_t head[HEAD_BYTES] = {(uint8_t)kind};
    const size_t size = bytes->size;

    if (bytes->failed)
        return ftk_buffer_status(bytes);
    if (size > PACKET_BYTES_MAX)
        return FTK_FAIL(FTK_TOOBIG, "with an address, a record is limited to %d bytes",
                        PACKET_BYTES_MAX);
    ftk_put_le32(head + 1, (uint32_t)size);
    bytes->size = 0;
    if (fwrite(head, 1, sizeof(head), out) != sizeof(head) ||
        (size > 0 && fwrite(bytes->bytes, 1, size, out) != size))
        return FTK_FAIL(FTK_IO, "cannot write a temporary file: %s; set TMPDIR, or lower --batch",
                        strerror(errno));
    return FTK_OK;
}

ftk_status
load_packet_malformed(void)
{
    return FTK_FAIL(FTK_INVALID, "a message of the load is truncated or malformed");
}

ftk_status
load_packet_read(FILE *in, enum load_packet *kind_out, struct ftk_buffer *bytes)
{
    uint8_t head[HEAD_BYTES];
    size_t size;

    *kind_out = LOAD_PACKET_END;
    ftk_buffer_clear(bytes);
    if (fread(head, 1, sizeof(head), in) != sizeof(head) ||
        (size = ftk_get_le32(head + 1)) > PACKET_BYTES_MAX)
        return load_packet_malformed();
    if (ftk_buffer_reserve(bytes, size + 1) == NULL)
        return ftk_buffer_status(bytes);
    if (fread(bytes->bytes, 1, size, in) != size)
        return load_packet_malformed();
    bytes->bytes[size] = 0; /* a name may end the packet */
    bytes->size = size;
    *kind_out = head[0];
    return FTK_OK;
}

void
load_packet_type_note(struct ftk_buffer *types, uint32_t field, uint8_t type)
{
    while (!types->failed && types->size <= field)
        ftk_buffer_u8(types, 0);
    if (!types->failed)
        types->bytes[field] = type != KILN_ANY ? type : 0;
}

/* ---- changes ---- */

/* The size is stored plus one, so that 0 means absent. */
static void
value_write(struct ftk_buffer *bytes, struct ftk_span value)
{
    ftk_buffer_varint(bytes, value.bytes != NULL ? value.size + 1 : 0);
    ftk_buffer_add(bytes, value.bytes, value.size);
}

static struct ftk_span
value_read(struct ftk_reader *reader)
{
    const uint64_t size = ftk_reader_varint(reader);

    return size > 0 ? ftk_reader_span(reader, size - 1) : (struct ftk_span){0};
}

void
load_change_write(struct ftk_buffer *bytes, struct load_change change)
{
    value_write(bytes, change.key);
    value_write(bytes, change.old);
    value_write(bytes, change.value);
}

struct load_change
load_change_read(struct ftk_reader *reader)
{
    struct load_change change;

    change.key = value_read(reader);
    change.old = value_read(reader);
    change.value = value_read(reader);
    return change;
}
