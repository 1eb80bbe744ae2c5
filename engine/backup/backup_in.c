/* SPDX-License-Identifier: Apache-2.0 */
/* engine/backup/backup_in.c -- a backup is read; a frame is verified before it is used. */
#include <stdio.h>
#include <string.h>

#include "engine/backup/backup_internal.h"
#include "engine/backup/backup_zlib.h"
#include "ftk/descriptor.h"

static ftk_status
some_read(struct backup_in *in, void *bytes, size_t size, size_t *read_out)
{
    const kiln_restore_options *options = in->options;
    uint64_t left = in->file_bytes - in->read_bytes;
    ftk_status rc;

    *read_out = 0;
    if (in->file != NULL) {
        *read_out = left < size ? (size_t)left : size;
        return left > 0 ? ftk_file_read(in->file, bytes, *read_out, in->read_bytes) : FTK_OK;
    }
    if (options->read == NULL)
        return ftk_descriptor_read(options->descriptor, bytes, size, read_out);
    rc = (ftk_status)options->read(options->context, in->index, bytes, size, read_out);
    if (rc == FTK_OK && *read_out > size)
        return FTK_FAIL(FTK_INVALID, "the read callback for %s returned more bytes than requested",
                        in->name);
    return rc == FTK_OK ? rc : FTK_FAIL(rc, "the read callback for %s failed", in->name);
}

/* Fewer only at the end of the stream. */
static ftk_status
full_read(struct backup_in *in, uint8_t *bytes, size_t size, size_t *read_out)
{
    size_t part = 1;
    ftk_status rc = FTK_OK;

    for (*read_out = 0; *read_out < size && part > 0; *read_out += part) {
        FTK_TRY(some_read(in, bytes + *read_out, size - *read_out, &part));
        in->read_bytes += part;
    }
out:
    return rc;
}

static ftk_status
exact_read(struct backup_in *in, uint8_t *bytes, size_t size)
{
    size_t got;
    ftk_status rc = full_read(in, bytes, size, &got);

    if (rc != FTK_OK || got == size)
        return rc;
    return FTK_FAIL(FTK_CORRUPT, "%s is truncated: no end marker after %llu bytes", in->name,
                    (unsigned long long)in->read_bytes);
}

ftk_status
backup__in_init(struct backup_in *in, struct ftk_disk *disk, const kiln_restore_options *options,
                size_t index)
{
    const char *path = options->paths[index];
    uint8_t bytes[MANIFEST_BYTES];
    size_t size;
    ftk_status rc;

    *in = (struct backup_in){.options = options, .index = index};
    if (path != NULL) {
        size = strlen(path); /* of a long one the end says more */
        snprintf(in->name, sizeof(in->name), "%s", size > 90 ? path + size - 90 : path);
        FTK_TRY(ftk_file_open(disk, path, FTK_OPEN_READ_ONLY, &in->file));
        FTK_TRY(ftk_file_size(in->file, &in->file_bytes));
    } else {
        snprintf(in->name, sizeof(in->name), "stream %zu", index + 1);
    }
    FTK_TRY(full_read(in, bytes, sizeof(bytes), &size));
    FTK_TRY(backup__manifest_decode(bytes, size, in->name, &in->manifest));
    in->checksum = in->manifest.checksum;
    backup__cipher_init(&in->cipher, NULL, bytes); /* the chain finds the key */
out:
    return rc;
}

void
backup__in_release(struct backup_in *in)
{
    ftk_file_close(in->file);
    ftk_free(in->plain);
    in->file = NULL;
    in->plain = in->stored = NULL;
}

ftk_status
backup__in_malformed(const struct backup_in *in, const char *what)
{
    return FTK_FAIL(FTK_CORRUPT, "%s is damaged before byte %llu: %s", in->name,
                    (unsigned long long)in->read_bytes, what);
}

static ftk_status
unpack(struct backup_in *in, uint32_t stored_bytes, uint32_t plain_bytes)
{
    z_stream stream = BACKUP_ZLIB_STREAM;
    int result = inflateInit2(&stream, BACKUP_ZLIB_WINDOW);

    if (result == Z_OK) {
        stream.next_in = in->stored;
        stream.avail_in = stored_bytes;
        stream.next_out = in->plain;
        stream.avail_out = plain_bytes;
        result = inflate(&stream, Z_FINISH);
        (void)inflateEnd(&stream);
    }
    if (result == Z_MEM_ERROR)
        return FTK_FAIL(FTK_NOMEM, "out of memory to decompress %s", in->name);
    if (result != Z_STREAM_END || stream.avail_in != 0 || stream.avail_out != 0)
        return backup__in_malformed(in, "a frame cannot be decompressed");
    return FTK_OK;
}

static ftk_status
frame_next(struct backup_in *in)
{
    uint8_t head[FRAME_HEAD_BYTES], *stored;
    const size_t trailer_bytes = in->cipher.key != NULL ? FTK_CIPHER_TRAILER_BYTES : 0;
    uint32_t stored_bytes, plain_bytes;
    ftk_status rc;

    if (in->plain == NULL) {
        FTK_TRY(ftk_alloc(2 * (FRAME_PLAIN_MAX + trailer_bytes), (void **)&in->plain));
        in->stored = in->plain + FRAME_PLAIN_MAX + trailer_bytes;
    }
    FTK_TRY(exact_read(in, head, sizeof(head)));
    stored_bytes = ftk_get_le32(head + FRAME_STORED_BYTES);
    plain_bytes = ftk_get_le32(head + FRAME_PLAIN_BYTES);
    if (stored_bytes == 0 || stored_bytes > plain_bytes || plain_bytes > FRAME_PLAIN_MAX)
        FTK_TRY(backup__in_malformed(in, "a frame has an invalid size"));
    stored = stored_bytes < plain_bytes ? in->stored : in->plain;
    FTK_TRY(exact_read(in, stored, stored_bytes + trailer_bytes));
    in->checksum = backup__frame_checksum(head, stored, in->checksum);
    if (in->checksum != ftk_get_le64(head + FRAME_CHECKSUM))
        FTK_TRY(backup__in_malformed(in, "a frame fails its checksum"));
    if (in->cipher.key != NULL && !backup__frame_decrypt(&in->cipher, head, stored))
        FTK_TRY(backup__in_malformed(in, "a frame fails authentication"));
    if (stored_bytes < plain_bytes)
        FTK_TRY(unpack(in, stored_bytes, plain_bytes));
    in->at = 0;
    in->size = plain_bytes;
out:
    return rc;
}

ftk_status
backup__in_get(struct backup_in *in, void *bytes_out, size_t size)
{
    uint8_t *to = bytes_out;
    ftk_status rc = FTK_OK;

    for (uint32_t part; size > 0; to += part, size -= part) {
        if (in->at == in->size)
            FTK_TRY(frame_next(in));
        part = size < in->size - in->at ? (uint32_t)size : in->size - in->at;
        memcpy(to, in->plain + in->at, part);
        in->at += part;
    }
out:
    return rc;
}

ftk_status
backup__in_varint(struct backup_in *in, uint64_t *number_out)
{
    uint8_t bytes[FTK_VARINT_MAX];
    size_t size = 0;
    ftk_status rc;

    *number_out = 0;
    do
        FTK_TRY(backup__in_get(in, bytes + size, 1));
    while (bytes[size++] >= 0x80 && size < sizeof(bytes));
    if (ftk_varint_get(bytes, bytes + size, number_out) == NULL)
        rc = backup__in_malformed(in, "a number is too long");
out:
    return rc;
}

ftk_status
backup__in_end(struct backup_in *in)
{
    uint8_t byte;
    size_t got;
    ftk_status rc = full_read(in, &byte, 1, &got);

    if (rc != FTK_OK || (got == 0 && in->at == in->size))
        return rc;
    return backup__in_malformed(in, "unexpected data after the end marker");
}

kiln_status
kiln_backup_info_read(const char *path, kiln_backup_info *info_inout)
{
    kiln_restore_options options = {.paths = &path, .count = 1};
    struct backup_in in = {0};
    kiln_backup_info info;
    ftk_status rc;

    if (path == NULL)
        return FTK_FAIL(FTK_INVALID, "no path");
    FTK_TRY(backup__struct_check(info_inout, "kiln_backup_info"));
    FTK_TRY(backup__in_init(&in, ftk_disk_native(), &options, 0));
    backup__manifest_show(&in.manifest, &info);
    backup__struct_give(info_inout, &info, sizeof(info));
out:
    backup__in_release(&in);
    return rc;
}

kiln_status
kiln_backup_info_decode(const void *bytes, size_t size, kiln_backup_info *info_inout)
{
    struct backup_manifest manifest;
    kiln_backup_info info;
    ftk_status rc;

    if (bytes == NULL && size > 0)
        return FTK_FAIL(FTK_INVALID, "no bytes");
    FTK_TRY(backup__struct_check(info_inout, "kiln_backup_info"));
    FTK_TRY(backup__manifest_decode(bytes, size, "the stream", &manifest));
    backup__manifest_show(&manifest, &info);
    backup__struct_give(info_inout, &info, sizeof(info));
out:
    return rc;
}
