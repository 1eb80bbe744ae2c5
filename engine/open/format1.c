/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/format1.c -- see engine/open/format1.h.
 *
 * The layout is frozen, so it is spelled out here and shares nothing with page_format.h.
 */
#include "engine/open/format1.h"

#include <string.h>

#include "ftk/bytes.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"

enum {
    /* file header: four blocks */
    BLOCK_BYTES = 4096,
    BLOCK_SPACING = 16384,
    BLOCKS_END = 65536,
    AT_VERSION = 8,
    AT_PAGE_BYTES = 12,
    AT_IDENTITY = 16,
    AT_CHECKPOINT = 32,
    AT_TXN = 40,
    AT_LSN = 48,
    AT_APPLIED = 56,
    AT_CATALOG_ROOT = 64,
    AT_CATALOG_KEYS = 72,
    AT_CATALOG_HEIGHT = 80,
    AT_COLL_NEXT = 84,
    AT_PAGES_END = 88,
    AT_FILE_FLAGS = 112,
    AT_BLOCK_CHECKSUM = 4088,
    /* page header */
    AT_BIRTH = 8,
    AT_TYPE = 16,
    AT_FLAGS = 17,
    AT_LEVEL = 18,
    AT_HEAD_BYTES = 19,
    AT_COUNT = 20,
    AT_CAPACITY = 22,
    AT_PREFIX_BYTES = 28,
    AT_HEADS = 30,
    AT_PREFIX = 32,
    TYPE_LEAF = 1,
    TYPE_INNER = 2,
    FLAG_KEYS_ONLY = 1,
    /* entries */
    ID_BYTES = 6,
    SHORT_KEY_ESCAPE = 7,
    KEY_ESCAPE = 255,
    VALUE_ESCAPE = 30,
    VALUE_LARGE = 31,
    REF_BYTES = 22, /* first page (6), size (8), birth (8) */
    PIECE_BYTES = 16 << 20,
    PIECES_MAX = 256,
    /* catalog entry, after its root page */
    AT_COLL_HEIGHT = 6,
    AT_COLL_FLAGS = 7,
    AT_COLL_KEYS = 8,
    AT_COLL_NAME = 16,
    COLL_FLAGS_KNOWN = 3,
    HEIGHT_MAX = 24,
};

struct format1 {
    struct ftk_file *file;
    const struct header *header;
    uint64_t salt;
    uint64_t pages_read;
    /* The current large value: the first page of each piece, and the piece that is loaded. */
    uint8_t pieces[PIECES_MAX * ID_BYTES];
    uint64_t value_size, value_done;
    uint8_t *run;
    size_t run_capacity;
};

/* The traversal of one tree. */
struct scan {
    struct format1 *reader;
    format1_item_callback *each;
    void *context;
    uint8_t *pages; /* one for each level */
    uint64_t keys;
    uint8_t key[KILN_KEY_MAX], previous[KILN_KEY_MAX];
    size_t previous_size;
};

static ftk_status
damaged(const struct format1 *reader, uint64_t page, const char *problem)
{
    return FTK_FAIL(FTK_CORRUPT, "%s: page %llu %s", reader->file->path, (unsigned long long)page,
                    problem);
}

static uint64_t
id_get(const uint8_t *from)
{
    return ftk_get_le32(from) | (uint64_t)ftk_get_le16(from + 4) << 32;
}

/* A sound file refers to no page twice, so the count also bounds the work on a damaged one. */
static ftk_status
pages_read(struct format1 *reader, uint64_t first, uint64_t count, uint8_t *to)
{
    const struct header *header = reader->header;

    reader->pages_read += count;
    if (first < BLOCKS_END / header->page_bytes || first + count > header->pages_end)
        return damaged(reader, first, "is outside the file");
    if (reader->pages_read > header->pages_end)
        return damaged(reader, first, "is reached after more pages than the file has");
    return ftk_file_read(reader->file, to, count * header->page_bytes, first * header->page_bytes);
}

/* ---- header ---------------------------------------------------------------------------------- */

static void
header_decode(const uint8_t *block, struct header *header)
{
    *header = (struct header){
        .page_bytes = ftk_get_le32(block + AT_PAGE_BYTES),
        .checkpoint = ftk_get_le64(block + AT_CHECKPOINT),
        .snapshot = {.id = ftk_get_le64(block + AT_TXN),
                     .lsn = ftk_get_le64(block + AT_LSN),
                     .applied = ftk_get_le64(block + AT_APPLIED),
                     .catalog_root = page_ref_get(block + AT_CATALOG_ROOT), /* an id, no birth */
                     .catalog_keys = ftk_get_le64(block + AT_CATALOG_KEYS),
                     .catalog_height = ftk_get_le32(block + AT_CATALOG_HEIGHT),
                     .coll_next = ftk_get_le32(block + AT_COLL_NEXT)},
        .pages_end = ftk_get_le64(block + AT_PAGES_END),
        .flags = ftk_get_le32(block + AT_FILE_FLAGS) != 0 ? HEADER_EXTERNAL_LOG : 0};
    memcpy(header->identity, block + AT_IDENTITY, sizeof(header->identity));
}

ftk_status
format1_header_read(struct ftk_file *file, struct header *header_out)
{
    struct header *header = header_out;
    uint8_t block[BLOCK_BYTES];
    uint32_t version = 0;
    ftk_status rc = FTK_OK;

    *header = (struct header){0};
    for (uint64_t at = 0; at < BLOCKS_END; at += BLOCK_SPACING) {
        FTK_TRY(ftk_file_read(file, block, sizeof(block), at));
        if (ftk_get_le64(block + AT_BLOCK_CHECKSUM) == ftk_checksum(block, AT_BLOCK_CHECKSUM, 0) &&
            ftk_get_le64(block + AT_CHECKPOINT) > header->checkpoint) {
            version = ftk_get_le32(block + AT_VERSION);
            header_decode(block, header);
        }
    }
    if (version != 1)
        rc = FTK_FAIL(FTK_VERSION, "%s does not have data format 1", file->path);
    else if (header->page_bytes < BLOCK_BYTES || header->page_bytes > BLOCKS_END ||
             (header->page_bytes & (header->page_bytes - 1)) != 0 ||
             header->pages_end > PAGE_ID_MAX || header->snapshot.coll_next == 0 ||
             (header->snapshot.id | header->snapshot.lsn) > INT64_MAX / 2)
        rc = FTK_FAIL(FTK_CORRUPT, "%s: the header has invalid values", file->path);
out:
    return rc;
}

/* ---- large values ---------------------------------------------------------------------------- */

/* A run is `size` bytes, padding to a multiple of 8, and a checksum for each page of content. */
static ftk_status
run_load(struct format1 *reader, uint64_t first, size_t size)
{
    size_t page_bytes = reader->header->page_bytes, sums_at = (size + 7) & ~(size_t)7;
    size_t sums = (size + page_bytes - 1) / page_bytes;
    size_t count = (sums_at + 8 * sums + page_bytes - 1) / page_bytes;
    ftk_status rc;

    if (reader->run_capacity < count * page_bytes) {
        FTK_TRY(ftk_realloc((void **)&reader->run, count * page_bytes));
        reader->run_capacity = count * page_bytes;
    }
    FTK_TRY(pages_read(reader, first, count, reader->run));
    for (size_t i = 0, at = 0; i < sums; i++, at += page_bytes) {
        size_t bytes = size - at < page_bytes ? size - at : page_bytes;
        if (ftk_checksum(reader->run + at, bytes, (first + i) ^ reader->salt) !=
            ftk_get_le64(reader->run + sums_at + 8 * i))
            FTK_TRY(damaged(reader, first + i, "of a large value fails its checksum"));
    }
out:
    return rc;
}

static ftk_status
value_begin(struct format1 *reader, const uint8_t *ref)
{
    uint64_t size = ftk_get_le64(ref + ID_BYTES);
    size_t list_bytes;
    ftk_status rc = FTK_OK;

    if (size == 0 || size > KILN_VALUE_MAX)
        return damaged(reader, id_get(ref), "begins a value of invalid size");
    reader->value_size = size;
    reader->value_done = 0;
    list_bytes = (size + PIECE_BYTES - 1) / PIECE_BYTES * ID_BYTES;
    if (size > PIECE_BYTES)
        rc = run_load(reader, id_get(ref), list_bytes);
    if (rc == FTK_OK)
        memcpy(reader->pieces, size > PIECE_BYTES ? reader->run : ref, list_bytes);
    return rc;
}

ftk_status
format1_value_read(struct format1 *reader, void *buffer, size_t size)
{
    uint8_t *to = buffer;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(size <= reader->value_size - reader->value_done);
    while (size > 0) {
        size_t piece = reader->value_done / PIECE_BYTES, at = reader->value_done % PIECE_BYTES;
        size_t left = reader->value_size - reader->value_done;
        size_t bytes = size < PIECE_BYTES - at ? size : PIECE_BYTES - at;
        if (at == 0)
            FTK_TRY(run_load(reader, id_get(reader->pieces + piece * ID_BYTES),
                             left < PIECE_BYTES ? left : PIECE_BYTES));
        memcpy(to, reader->run + at, bytes);
        reader->value_done += bytes;
        to += bytes;
        size -= bytes;
    }
out:
    return rc;
}

/* ---- trees ----------------------------------------------------------------------------------- */

/* A length whose code is `escape` continues in a varint.  Returns NULL if that is malformed. */
static const uint8_t *
length_extend(const uint8_t *at, const uint8_t *end, size_t escape, size_t *length_inout)
{
    uint64_t more = 0;

    if (at == NULL || *length_inout != escape)
        return at;
    at = ftk_varint_get(at, end, &more);
    *length_inout += (uint16_t)more;
    return more <= UINT16_MAX ? at : NULL;
}

/* The key is the page's prefix, the head from the slot, and the rest from the body. */
static ftk_status
entry_visit(struct scan *scan, uint64_t id, const uint8_t *page, size_t slot, const uint8_t *at)
{
    struct format1 *reader = scan->reader;
    const uint8_t *end = page + reader->header->page_bytes;
    size_t prefix = ftk_get_le16(page + AT_PREFIX_BYTES), head_bytes = page[AT_HEAD_BYTES];
    const uint8_t *head = page + ftk_get_le16(page + AT_HEADS) + slot * head_bytes;
    bool keys_only = (page[AT_FLAGS] & FLAG_KEYS_ONLY) != 0;
    size_t suffix = keys_only ? *at : *at & 7, size = keys_only ? 0 : *at >> 3, in_head;
    bool large = size == VALUE_LARGE;
    struct format1_item item;
    ftk_status rc;

    at = length_extend(at + 1, end, keys_only ? KEY_ESCAPE : SHORT_KEY_ESCAPE, &suffix);
    at = length_extend(at, end, VALUE_ESCAPE, &size);
    size = large ? REF_BYTES : size;
    in_head = suffix < head_bytes ? suffix : head_bytes;
    if (at == NULL || prefix + suffix == 0 || prefix + suffix > KILN_KEY_MAX ||
        suffix - in_head + size > (size_t)(end - at))
        return damaged(reader, id, "has a malformed entry");
    memcpy(scan->key, page + AT_PREFIX, prefix);
    for (size_t i = 0; i < in_head; i++) /* a head is a little-endian number */
        scan->key[prefix + i] = head[head_bytes - 1 - i];
    memcpy(scan->key + prefix + in_head, at, suffix - in_head);
    item = (struct format1_item){{scan->key, prefix + suffix}, {at + suffix - in_head, size}};
    if (ftk_bytes_compare(scan->previous, scan->previous_size, scan->key, item.key.size) >= 0)
        return damaged(reader, id, "has a key that is out of order");
    memcpy(scan->previous, scan->key, item.key.size);
    scan->previous_size = item.key.size;
    scan->keys++;
    if (large) {
        FTK_TRY(value_begin(reader, item.value.data));
        item.value = (kiln_slice){NULL, reader->value_size};
    }
    rc = scan->each(scan->context, &item);
out:
    return rc;
}

static ftk_status
page_visit(struct scan *scan, uint64_t id, uint32_t level) /* NOLINT(misc-no-recursion) */
{
    struct format1 *reader = scan->reader;
    size_t page_bytes = reader->header->page_bytes, count, capacity, offsets_at;
    uint8_t *page = scan->pages + level * page_bytes;
    ftk_status rc;

    FTK_TRY(pages_read(reader, id, 1, page));
    if (ftk_get_le64(page) !=
        ftk_checksum(page + AT_BIRTH, page_bytes - AT_BIRTH, id ^ reader->salt))
        FTK_TRY(damaged(reader, id, "fails its checksum"));
    count = ftk_get_le16(page + AT_COUNT);
    capacity = ftk_get_le16(page + AT_CAPACITY);
    offsets_at = ftk_get_le16(page + AT_HEADS) + capacity * page[AT_HEAD_BYTES];
    if (page[AT_TYPE] != (level == 0 ? TYPE_LEAF : TYPE_INNER) || page[AT_LEVEL] != level ||
        ftk_get_le64(page + AT_BIRTH) > reader->header->snapshot.id)
        FTK_TRY(damaged(reader, id, "is not the page that its parent refers to"));
    if ((page[AT_HEAD_BYTES] != 2 && page[AT_HEAD_BYTES] != 4) || count > capacity ||
        offsets_at + 2 * capacity > page_bytes)
        FTK_TRY(damaged(reader, id, "has a malformed header"));
    for (size_t slot = 0; slot < count; slot++) {
        size_t body = ftk_get_le16(page + offsets_at + 2 * slot);
        if (body + (level == 0 ? 1 : ID_BYTES) > page_bytes)
            FTK_TRY(damaged(reader, id, "has an entry past its end"));
        FTK_TRY(level == 0 ? entry_visit(scan, id, page, slot, page + body)
                           : page_visit(scan, id_get(page + body), level - 1));
    }
out:
    return rc;
}

ftk_status
format1_each_item(struct format1 *reader, const struct format1_coll *coll,
                  format1_item_callback *each, void *context)
{
    struct scan scan = {.reader = reader, .each = each, .context = context};
    ftk_status rc = FTK_OK;

    if (coll->height > HEIGHT_MAX)
        return damaged(reader, coll->root, "is the root of a tree of invalid height");
    if (coll->height > 0) {
        FTK_TRY(ftk_alloc((size_t)coll->height * reader->header->page_bytes, (void **)&scan.pages));
        FTK_TRY(page_visit(&scan, coll->root, coll->height - 1));
    }
    if (scan.keys != coll->keys)
        rc = damaged(reader, coll->root, "is the root of a tree with a wrong number of keys");
out:
    ftk_free(scan.pages);
    return rc;
}

/* ---- catalog --------------------------------------------------------------------------------- */

struct listing {
    struct format1 *reader;
    format1_coll_callback *each;
    void *context;
};

/* The keys are 'c' and a number, with an entry as the value; or 'n' and a name. */
static ftk_status
catalog_visit(void *context, const struct format1_item *item)
{
    const struct listing *listing = context;
    const uint8_t *key = item->key.data, *entry = item->value.data;
    uint32_t number = item->key.size == 5 ? ftk_get_be32(key + 1) : 0;
    struct format1_coll coll;

    if (key[0] == 'n')
        return FTK_OK;
    if (key[0] != 'c' || number == 0 || number >= listing->reader->header->snapshot.coll_next ||
        entry == NULL || item->value.size <= AT_COLL_NAME ||
        item->value.size > AT_COLL_NAME + KILN_COLLECTION_NAME_MAX ||
        (entry[AT_COLL_FLAGS] & ~COLL_FLAGS_KNOWN) != 0)
        return FTK_FAIL(FTK_CORRUPT, "%s: the catalog has a malformed entry",
                        listing->reader->file->path);
    coll = (struct format1_coll){.number = number,
                                 .flags = entry[AT_COLL_FLAGS],
                                 .name = {entry + AT_COLL_NAME, item->value.size - AT_COLL_NAME},
                                 .root = id_get(entry),
                                 .keys = ftk_get_le64(entry + AT_COLL_KEYS),
                                 .height = entry[AT_COLL_HEIGHT]};
    return listing->each(listing->context, &coll);
}

ftk_status
format1_each_coll(struct format1 *reader, format1_coll_callback *each, void *context)
{
    const struct db_snapshot *snapshot = &reader->header->snapshot;
    struct format1_coll catalog = {.root = page_ref_id(snapshot->catalog_root),
                                   .keys = snapshot->catalog_keys,
                                   .height = snapshot->catalog_height};
    struct listing listing = {reader, each, context};

    return format1_each_item(reader, &catalog, catalog_visit, &listing);
}

ftk_status
format1_open(struct ftk_file *file, const struct header *header, struct format1 **reader_out)
{
    ftk_status rc = FTK_NEW(reader_out);

    if (rc != FTK_OK)
        return rc;
    (*reader_out)->file = file;
    (*reader_out)->header = header;
    (*reader_out)->salt = ftk_checksum(header->identity, sizeof(header->identity), 0);
    return FTK_OK;
}

void
format1_close(struct format1 *reader)
{
    if (reader != NULL)
        ftk_free(reader->run);
    ftk_free(reader);
}

uint64_t
format1_pages_read(const struct format1 *reader)
{
    return reader->pages_read;
}
