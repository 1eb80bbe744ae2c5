/* SPDX-License-Identifier: Apache-2.0 */
/* batch/export/export_frames.c -- see export_frames.h. */
#include "batch/export/export_frames.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "ftk/checksum.h"
#include "ftk/mem.h"
#include "batch/export/export_format.h"

static void
begin(struct export_frames *frames, FILE *file)
{
    *frames = (struct export_frames){.file = file};
    frames->status = ftk_alloc(EXPORT_FRAME_BYTES_MAX, (void **)&frames->payload);
}

void
export_frames_release(struct export_frames *frames)
{
    ftk_free(frames->payload);
    ftk_buffer_release(&frames->joined);
    frames->payload = NULL;
}

static void
file_fail(struct export_frames *frames, const char *verb)
{
    int reason = errno != 0 ? errno : EIO;

    frames->status = FTK_FAIL_OS(reason == ENOSPC ? FTK_NOSPACE : FTK_IO, reason,
                                 "the export cannot be %s: %s", verb, strerror(reason));
}

static uint64_t
checksum_next(struct export_frames *frames, size_t size)
{
    FTK_ASSERT(size <= EXPORT_FRAME_BYTES_MAX);
    frames->checksum = ftk_checksum(frames->payload, size, frames->checksum + size);
    return frames->checksum;
}

/* ---- write ----------------------------------------------------------------------------------- */

static void
file_write(struct export_frames *frames, const void *bytes, size_t size)
{
    if (frames->status == FTK_OK && fwrite(bytes, 1, size, frames->file) != size)
        file_fail(frames, "written");
}

static void
frame_write(struct export_frames *frames)
{
    struct export_frame frame;

    ftk_put_le32(frame.size, (uint32_t)frames->size);
    ftk_put_le64(frame.checksum, checksum_next(frames, frames->size));
    file_write(frames, &frame, sizeof(frame));
    file_write(frames, frames->payload, frames->size);
    frames->size = 0;
}

void
export_frames_write_begin(struct export_frames *frames, FILE *out, uint32_t version)
{
    struct export_header header = {{0}, {0}, {0}};

    begin(frames, out);
    memcpy(header.magic, EXPORT_MAGIC, sizeof(header.magic));
    frames->version = version;
    ftk_put_le32(header.version, version);
    frames->checksum = ftk_checksum(&header, sizeof(header), 0);
    file_write(frames, &header, sizeof(header));
}

void
export_frames_write(struct export_frames *frames, const void *bytes, size_t size)
{
    while (size > 0 && frames->status == FTK_OK) {
        size_t room = EXPORT_FRAME_BYTES_MAX - frames->size, part = size < room ? size : room;

        memcpy(frames->payload + frames->size, bytes, part);
        frames->size += part;
        bytes = (const uint8_t *)bytes + part;
        size -= part;
        if (part == room)
            frame_write(frames);
    }
}

void
export_frames_write_number(struct export_frames *frames, uint64_t number)
{
    uint8_t bytes[FTK_VARINT_MAX];

    if (frames->status == FTK_OK && EXPORT_FRAME_BYTES_MAX - frames->size > FTK_VARINT_MAX)
        frames->size =
            (size_t)(ftk_varint_put(frames->payload + frames->size, number) - frames->payload);
    else
        export_frames_write(frames, bytes, (size_t)(ftk_varint_put(bytes, number) - bytes));
}

void
export_frames_write_string(struct export_frames *frames, const void *bytes, size_t size)
{
    export_frames_write_number(frames, size);
    export_frames_write(frames, bytes, size);
}

ftk_status
export_frames_write_end(struct export_frames *frames)
{
    if (frames->status == FTK_OK && frames->size > 0)
        frame_write(frames);
    if (frames->status == FTK_OK)
        frame_write(frames);
    if (frames->status == FTK_OK && fflush(frames->file) != 0)
        file_fail(frames, "written");
    return frames->status;
}

/* ---- read ------------------------------------------------------------------------------------ */

static bool
file_read(struct export_frames *frames, void *bytes_out, size_t size)
{
    size_t count = frames->status == FTK_OK ? fread(bytes_out, 1, size, frames->file) : size;

    if (count != size && ferror(frames->file))
        file_fail(frames, "read");
    else if (count != size)
        frames->status =
            FTK_FAIL(FTK_CORRUPT, "the export is truncated: no end marker after %" PRIu64 " bytes",
                     frames->offset + count);
    frames->offset += count;
    return frames->status == FTK_OK;
}

/* The frame in hand has no bytes after an error, and when it is the end mark. */
static void
frame_read(struct export_frames *frames)
{
    uint64_t offset = frames->offset;
    struct export_frame frame;
    uint32_t size;

    frames->size = frames->position = 0;
    if (!file_read(frames, &frame, sizeof(frame)))
        return;
    size = ftk_get_le32(frame.size);
    if (size <= EXPORT_FRAME_BYTES_MAX && !file_read(frames, frames->payload, size))
        return;
    if (size > EXPORT_FRAME_BYTES_MAX ||
        checksum_next(frames, size) != ftk_get_le64(frame.checksum))
        frames->status = FTK_FAIL(
            FTK_CORRUPT, "the export is damaged: the frame at byte %" PRIu64 " is corrupt", offset);
    else
        frames->size = size;
}

void
export_frames_read_begin(struct export_frames *frames, FILE *in)
{
    struct export_header header;

    begin(frames, in);
    if (!file_read(frames, &header, sizeof(header)))
        return;
    frames->checksum = ftk_checksum(&header, sizeof(header), 0);
    frames->version = ftk_get_le32(header.version);
    if (memcmp(header.magic, EXPORT_MAGIC, sizeof(header.magic)) != 0)
        frames->status = FTK_FAIL(FTK_FOREIGN, "the input is not a kiln export");
    else if (frames->version < EXPORT_VERSION_FIRST || frames->version > EXPORT_VERSION ||
             ftk_get_le32(header.reserved_12) != 0)
        frames->status = FTK_FAIL(FTK_VERSION, "this version does not support the export's format");
}

ftk_status
export_frames_malformed(struct export_frames *frames, const char *what)
{
    if (frames->status == FTK_OK)
        frames->status =
            FTK_FAIL(FTK_CORRUPT, "the export is malformed before byte %" PRIu64 ": %s",
                     frames->offset - (frames->size - frames->position), what);
    frames->size = frames->position = 0;
    return frames->status;
}

/* The next bytes that lie in one frame, at most `size`; none only after an error. */
static kiln_slice
part_take(struct export_frames *frames, size_t size)
{
    if (frames->position == frames->size) {
        frame_read(frames);
        if (frames->size == 0)
            export_frames_malformed(frames, "the end marker comes too early");
    }
    if (frames->status != FTK_OK)
        return (kiln_slice){"", 0};
    if (size > frames->size - frames->position)
        size = frames->size - frames->position;
    frames->position += size;
    return (kiln_slice){frames->payload + frames->position - size, size};
}

void
export_frames_read(struct export_frames *frames, void *bytes_out, size_t size)
{
    size_t done = 0;

    while (done < size && frames->status == FTK_OK) {
        kiln_slice part = part_take(frames, size - done);

        memcpy((uint8_t *)bytes_out + done, part.data, part.size);
        done += part.size;
    }
    memset((uint8_t *)bytes_out + done, 0, size - done);
}

void
export_frames_skip(struct export_frames *frames, uint64_t size)
{
    while (size > 0 && frames->status == FTK_OK)
        size -= part_take(frames, size < SIZE_MAX ? (size_t)size : SIZE_MAX).size;
}

uint64_t
export_frames_read_number(struct export_frames *frames, uint64_t max)
{
    uint8_t bytes[FTK_VARINT_MAX];
    uint64_t number = 0;
    size_t size = 0;

    if (frames->position < frames->size && frames->payload[frames->position] < 0x80 &&
        frames->payload[frames->position] <= max && frames->status == FTK_OK)
        return frames->payload[frames->position++]; /* most numbers have one byte */
    do {
        if (frames->position < frames->size)
            bytes[size] = frames->payload[frames->position++];
        else
            export_frames_read(frames, &bytes[size], 1);
    } while (bytes[size++] >= 0x80 && size < sizeof(bytes));
    if (ftk_varint_get(bytes, bytes + size, &number) == NULL || number > max)
        export_frames_malformed(frames, "a number is out of range");
    return frames->status == FTK_OK ? number : 0;
}

kiln_slice
export_frames_read_slice(struct export_frames *frames, size_t size)
{
    struct ftk_buffer *joined = &frames->joined;
    kiln_slice part = size > 0 ? part_take(frames, size) : (kiln_slice){"", 0};

    if (part.size == size)
        return part;
    ftk_buffer_clear(joined);
    while (frames->status == FTK_OK) {
        ftk_buffer_add(joined, part.data, part.size);
        frames->status = ftk_buffer_status(joined);
        if (joined->size == size)
            return (kiln_slice){joined->bytes, size};
        part = part_take(frames, size - joined->size);
    }
    return (kiln_slice){"", 0};
}

ftk_status
export_frames_read_end(struct export_frames *frames)
{
    if (frames->position == frames->size)
        frame_read(frames);
    if (frames->size != 0)
        return export_frames_malformed(frames, "unexpected data after its last entry");
    if (frames->status == FTK_OK && getc(frames->file) != EOF)
        return export_frames_malformed(frames, "unexpected data after its end marker");
    if (frames->status == FTK_OK && ferror(frames->file))
        file_fail(frames, "read");
    return frames->status;
}
