/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/backup/backup_format.h -- every byte of a backup.  Version 3.  Little-endian, alignment 1.
 *
 * A backup is a manifest, then frames.  The contents of the frames, joined, are one row of records.
 *
 * Manifest
 * OFFSET SIZE FIELD        MEANING
 *      0    8 magic        "kilnback"
 *      8    4 version      BACKUP_VERSION if the database is encrypted, else BACKUP_VERSION_PLAIN
 *     12    4 flags        BACKUP_INCREMENTAL, BACKUP_COMPRESSED
 *     16    8 since        incremental: it has the pages born after this transaction; else 0
 *     24    8 begun_ns     wall clock
 *     32    8 file_number  inode number of data.kdb, or SET_PART_MARK (set_cipher.h)
 *     40    8 pages_used   that the checkpoint reaches: without headers and map pages
 *     48    8 since_history incremental: the history of `since`; else, and in version 1, 0
 *     56 4096 header       the checkpoint's header block (engine/page/page_format.h)
 *   4152    8 checksum     XXH3-64 of bytes 0..4151, seed 0
 *
 * Frame
 * OFFSET SIZE FIELD        MEANING
 *      0    4 stored_bytes 1..plain_bytes; if fewer, the contents are deflated (RFC 1951)
 *      4    4 plain_bytes  1..FRAME_PLAIN_MAX
 *      8    8 checksum     XXH3-64 of the stored bytes; its seed is the XXH3-64 of bytes 0..7,
 *                          seeded with the checksum of the frame before, or of the manifest
 *     16      stored       encrypted: ciphertext, then nonce and tag (backup_cipher.c)
 *
 * Records: the map, any number with pages, and the end mark, behind which is nothing.  Each is one
 * byte, its kind, and then
 *   map    a bit for each page id below the header's pages_end, in words of 8 bytes: as in the
 *          space map
 *   pages  varint count, 1..BACKUP_PIECES_MAX; for each piece varint first page, varint value bytes
 *          (0: one page of a tree; else a run of a large value) and, of a run, varint birth; then
 *          the pages of all pieces as they are in data.kdb, BACKUP_RECORD_BYTES_MAX at most
 *   end    varint number of pages in all records
 */
#ifndef ENGINE_BACKUP_FORMAT_H
#define ENGINE_BACKUP_FORMAT_H

#include "engine/page/page_format.h"

#define BACKUP_MAGIC "kilnback"
enum {
    BACKUP_VERSION = 3,
    BACKUP_VERSION_PLAIN = 2,
    /* of a database that is not encrypted */ BACKUP_VERSION_OLDEST = 1
};
enum { BACKUP_INCREMENTAL = 1, BACKUP_COMPRESSED = 2, BACKUP_FLAGS_KNOWN = 3 };

enum {
    MANIFEST_MAGIC = 0,
    MANIFEST_VERSION = 8,
    MANIFEST_FLAGS = 12,
    MANIFEST_SINCE = 16,
    MANIFEST_BEGUN_NS = 24,
    MANIFEST_FILE_NUMBER = 32,
    MANIFEST_PAGES_USED = 40,
    MANIFEST_SINCE_HISTORY = 48,
    MANIFEST_HEADER = 56,
    MANIFEST_CHECKSUM = 4152,
    MANIFEST_BYTES = 4160,
};

enum {
    FRAME_STORED_BYTES = 0,
    FRAME_PLAIN_BYTES = 4,
    FRAME_CHECKSUM = 8,
    FRAME_HEAD_BYTES = 16,
    FRAME_PLAIN_MAX = 1 << 20,
};

enum backup_record { BACKUP_RECORD_MAP = 1, BACKUP_RECORD_PAGES = 2, BACKUP_RECORD_END = 3 };
enum { BACKUP_PIECES_MAX = 256, BACKUP_RECORD_BYTES_MAX = 17 << 20 };

static_assert(sizeof(BACKUP_MAGIC) - 1 == MANIFEST_VERSION, "the magic fits");
static_assert(MANIFEST_CHECKSUM == MANIFEST_HEADER + HEADER_BLOCK_BYTES, "manifest");
static_assert(MANIFEST_BYTES == MANIFEST_CHECKSUM + 8, "manifest");
static_assert(FRAME_HEAD_BYTES == FRAME_CHECKSUM + 8, "frame");
static_assert(LARGE_PIECE_BYTES + LARGE_PIECE_BYTES / PAGE_BYTES_MIN * 8 <= BACKUP_RECORD_BYTES_MAX,
              "the longest run, with its checksums, fits a record");
static_assert(
    LARGE_PIECE_BYTES + LARGE_PIECE_BYTES / 32 <= BACKUP_RECORD_BYTES_MAX,
    "so does the longest run of an encrypted database, with its page headers and trailers");

#endif
