/* SPDX-License-Identifier: Apache-2.0 */
/* engine/backup/backup_format.c -- the manifest, and the checksums of frames and pieces. */
#include <string.h>

#include "engine/backup/backup_internal.h"
#include "engine/page/value_page.h"
#include "ftk/checksum.h"

static_assert(KILN_BACKUP_MANIFEST_BYTES == MANIFEST_BYTES, "kiln_backup.h tells its size");

void
backup__manifest_encode(struct backup_manifest *manifest, uint8_t bytes_out[MANIFEST_BYTES])
{
    memcpy(bytes_out + MANIFEST_MAGIC, BACKUP_MAGIC, sizeof(BACKUP_MAGIC) - 1);
    ftk_put_le32(bytes_out + MANIFEST_VERSION,
                 manifest->header.flags & HEADER_ENCRYPTED ? BACKUP_VERSION : BACKUP_VERSION_PLAIN);
    ftk_put_le32(bytes_out + MANIFEST_FLAGS, manifest->flags);
    ftk_put_le64(bytes_out + MANIFEST_SINCE, manifest->since);
    ftk_put_le64(bytes_out + MANIFEST_BEGUN_NS, manifest->begun_ns);
    ftk_put_le64(bytes_out + MANIFEST_FILE_NUMBER, manifest->file_number);
    ftk_put_le64(bytes_out + MANIFEST_PAGES_USED, manifest->pages_used);
    ftk_put_le64(bytes_out + MANIFEST_SINCE_HISTORY, manifest->since_history);
    header_block_encode(&manifest->header, bytes_out + MANIFEST_HEADER);
    manifest->checksum = ftk_checksum(bytes_out, MANIFEST_CHECKSUM, 0);
    ftk_put_le64(bytes_out + MANIFEST_CHECKSUM, manifest->checksum);
}

/* The map pages of the last group lie below the end. */
static bool
end_can_be(const struct header *header)
{
    uint64_t group_pages = UINT64_C(4) * header->page_bytes;

    return header->pages_end >= HEADER_REGION_BYTES / header->page_bytes + 2 &&
           header->pages_end % group_pages != 1;
}

ftk_status
backup__manifest_decode(const uint8_t *bytes, size_t size, const char *name,
                        struct backup_manifest *manifest_out)
{
    struct backup_manifest *manifest = manifest_out;
    uint32_t version;
    ftk_status rc;

    if (size < MANIFEST_VERSION || memcmp(bytes, BACKUP_MAGIC, MANIFEST_VERSION) != 0)
        return FTK_FAIL(FTK_FOREIGN, "%s is not a kiln backup", name);
    if (size < MANIFEST_BYTES)
        return FTK_FAIL(FTK_CORRUPT, "%s is truncated: it ends inside its manifest", name);
    version = ftk_get_le32(bytes + MANIFEST_VERSION);
    if (version < BACKUP_VERSION_OLDEST || version > BACKUP_VERSION)
        return FTK_FAIL(FTK_VERSION, "%s has backup format version %u; this build reads %u to %u",
                        name, version, BACKUP_VERSION_OLDEST, BACKUP_VERSION);
    manifest->checksum = ftk_get_le64(bytes + MANIFEST_CHECKSUM);
    if (manifest->checksum != ftk_checksum(bytes, MANIFEST_CHECKSUM, 0))
        return FTK_FAIL(FTK_CORRUPT, "%s: the manifest fails its checksum", name);
    manifest->flags = ftk_get_le32(bytes + MANIFEST_FLAGS);
    manifest->since = ftk_get_le64(bytes + MANIFEST_SINCE);
    manifest->since_history = ftk_get_le64(bytes + MANIFEST_SINCE_HISTORY);
    manifest->begun_ns = ftk_get_le64(bytes + MANIFEST_BEGUN_NS);
    manifest->file_number = ftk_get_le64(bytes + MANIFEST_FILE_NUMBER);
    manifest->pages_used = ftk_get_le64(bytes + MANIFEST_PAGES_USED);
    if ((manifest->flags & ~(uint32_t)BACKUP_FLAGS_KNOWN) != 0)
        return FTK_FAIL(FTK_VERSION, "%s: unknown flags %#x", name, manifest->flags);
    rc = header_block_decode(bytes + MANIFEST_HEADER, &manifest->header);
    if (rc != FTK_OK)
        return rc;
    if ((manifest->since_history != 0 && !(manifest->flags & BACKUP_INCREMENTAL)) ||
        (version == BACKUP_VERSION) != ((manifest->header.flags & HEADER_ENCRYPTED) != 0) ||
        !end_can_be(&manifest->header) || manifest->pages_used >= manifest->header.pages_end ||
        manifest->header.snapshot.lsn % 8 != 0 ||
        manifest->since > (manifest->flags & BACKUP_INCREMENTAL ? manifest->header.snapshot.id : 0))
        return FTK_FAIL(FTK_CORRUPT, "%s: the manifest has invalid values", name);
    return FTK_OK;
}

void
backup__manifest_show(const struct backup_manifest *manifest, kiln_backup_info *info_out)
{
    const struct header *header = &manifest->header;

    *info_out = (kiln_backup_info){
        .size = sizeof(*info_out),
        .flags = (manifest->flags & BACKUP_INCREMENTAL ? KILN_BACKUP_INCREMENTAL : 0u) |
                 (manifest->flags & BACKUP_COMPRESSED ? KILN_BACKUP_COMPRESSED : 0u) |
                 (header->flags & HEADER_EXTERNAL_LOG ? KILN_BACKUP_EXTERNAL_LOG : 0u) |
                 (header->flags & HEADER_ENCRYPTED ? KILN_BACKUP_ENCRYPTED : 0u),
        .page_bytes = header->page_bytes,
        .file_number = header->history.id != 0 ? header->history.id : manifest->file_number,
        .txn_id = header->snapshot.id,
        .since_txn_id = manifest->since,
        .checkpoint_ns = header->wall_ns,
        .begun_ns = manifest->begun_ns,
        .database_bytes = header->pages_end * header->page_bytes,
        .used_bytes = manifest->pages_used * header->page_bytes,
        .log_position = header->snapshot.lsn,
        .log_history = header->history.log_salt};
    memcpy(info_out->identity, header->identity, sizeof(info_out->identity));
}

ftk_status
backup__struct_check(const void *theirs, const char *name)
{
    if (theirs == NULL || struct_size_is_set(*(const size_t *)theirs))
        return FTK_OK;
    return FTK_FAIL(FTK_INVALID, "the size of %s is not set", name);
}

void
backup__struct_give(void *theirs, const void *ours, size_t our_size)
{
    size_t size = theirs != NULL ? *(const size_t *)theirs : 0;

    if (size > our_size)
        size = our_size;
    if (size > sizeof(size))
        memcpy((char *)theirs + sizeof(size), (const char *)ours + sizeof(size),
               size - sizeof(size));
}

uint64_t
backup__frame_checksum(const uint8_t head[FRAME_HEAD_BYTES], const void *stored, uint64_t before)
{
    return ftk_checksum(stored, ftk_get_le32(head + FRAME_STORED_BYTES),
                        ftk_checksum(head, FRAME_CHECKSUM, before));
}

/* ---- pages ----------------------------------------------------------------------------------- */

uint64_t
backup__fixed_bits(uint32_t page_bytes, uint64_t word)
{
    if (word == 0)
        return (UINT64_C(4) << (HEADER_REGION_BYTES / page_bytes)) - 1;
    return word % (page_bytes / 16) == 0 ? 3 : 0;
}

struct backup_seal
backup__seal_of(const struct header *header)
{
    return (struct backup_seal){header->page_bytes,
                                ftk_checksum(header->identity, sizeof(header->identity), 0),
                                (header->flags & HEADER_ENCRYPTED) != 0};
}

/* Each page of the piece begins with its own checksum. */
static bool
has_headers(const struct backup_piece *piece, const struct backup_seal *seal)
{
    return piece->value_bytes == 0 || seal->encrypted;
}

static size_t
sum_at(const struct backup_piece *piece, const struct backup_seal *seal, uint32_t index)
{
    if (has_headers(piece, seal))
        return (size_t)index * seal->page_bytes + PAGE_CHECKSUM;
    return ((piece->value_bytes + 7u) & ~7u) + (size_t)8 * index;
}

static uint32_t
sums_count(const struct backup_piece *piece, const struct backup_seal *seal)
{
    if (piece->value_bytes == 0)
        return 1;
    return seal->encrypted ? value_page_count(seal->page_bytes, piece->value_bytes)
                           : (piece->value_bytes + seal->page_bytes - 1) / seal->page_bytes;
}

uint32_t
backup__piece_pages(const struct backup_piece *piece, const struct backup_seal *seal)
{
    FTK_ASSERT(piece->value_bytes <= LARGE_PIECE_BYTES);
    return (uint32_t)(sum_at(piece, seal, sums_count(piece, seal) - 1) / seal->page_bytes + 1);
}

static uint64_t
sum_of(const struct backup_piece *piece, const uint8_t *memory, const struct backup_seal *seal,
       uint32_t index)
{
    size_t at = (size_t)index * seal->page_bytes, left = piece->value_bytes - at;
    uint8_t birth[8];

    if (has_headers(piece, seal))
        return page_checksum(memory + at, seal->page_bytes, piece->first + index, seal->salt);
    ftk_put_le64(birth, piece->birth);
    return ftk_checksum(memory + at, left < seal->page_bytes ? left : seal->page_bytes,
                        (piece->first + index) ^ seal->salt ^ ftk_checksum(birth, 8, 0));
}

ftk_status
backup__piece_verify(const struct backup_piece *piece, const uint8_t *memory,
                     const struct backup_seal *seal, const char *name)
{
    const uint32_t count = sums_count(piece, seal);
    const bool framed = piece->value_bytes > 0 && seal->encrypted;

    for (uint32_t i = 0; i < count; i++)
        if (ftk_get_le64(memory + sum_at(piece, seal, i)) != sum_of(piece, memory, seal, i) ||
            (framed && !value_page_belongs(memory + (size_t)i * seal->page_bytes, piece->birth)))
            return FTK_FAIL(FTK_CORRUPT, "%s: page %llu%s fails its checksum", name,
                            (unsigned long long)piece->first + i,
                            piece->value_bytes > 0 ? " of a large value" : "");
    return FTK_OK;
}

void
backup__piece_seal(const struct backup_piece *piece, uint8_t *memory,
                   const struct backup_seal *seal)
{
    const uint32_t count = sums_count(piece, seal);

    for (uint32_t i = 0; i < count; i++)
        ftk_put_le64(memory + sum_at(piece, seal, i), sum_of(piece, memory, seal, i));
}
