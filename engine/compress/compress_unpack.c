/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/compress/compress_unpack.c -- reading a stored value of a compressed collection.
 *
 * Nothing in a stored value is trusted.  Whatever it says, this file needs memory for three pieces.
 */
#include <string.h>

#include "engine/compress/compress_internal.h"
#include "engine/tree/tree_excerpt.h"
#include "engine/tree/values/value.h"

static ftk_status
malformed(const struct stored *stored, const char *what)
{
    return FTK_FAIL(FTK_CORRUPT, "collection %u: a compressed value %s", stored->open->state.coll,
                    what);
}

/* Stored bytes, which lie within its stored size. */
static ftk_status
bytes_copy(const struct stored *stored, uint64_t offset, void *buffer, size_t size)
{
    FTK_ASSERT(offset <= stored->stored_size && size <= stored->stored_size - offset);
    if (stored->bytes == NULL && stored->is_get)
        return value_get_part(stored->open->txn, stored->ref, offset, buffer, size);
    if (stored->bytes == NULL)
        return value_read(stored->open->txn, stored->ref, offset, buffer, size);
    memcpy(buffer, stored->bytes + offset, size);
    return FTK_OK;
}

static uint64_t
table_bytes(const struct stored *stored)
{
    return stored->size > PIECE_BYTES ? pieces_of(stored->size) * PIECE_END_BYTES : 0;
}

static ftk_status
tag_read(struct stored *stored)
{
    const size_t size = stored->stored_size < TAG_BYTES_MAX ? stored->stored_size : TAG_BYTES_MAX;
    const uint8_t *head = stored->bytes, *end;
    uint8_t copy[TAG_BYTES_MAX];
    uint64_t tag = 0;
    ftk_status rc = FTK_OK;

    if (head == NULL) {
        FTK_TRY(bytes_copy(stored, 0, copy, size));
        head = copy;
    }
    end = ftk_varint_get(head, head + size, &tag);
    if (end == NULL || (tag % METHODS == METHOD_PLAIN && head[0] != 0))
        FTK_TRY(malformed(stored, "has an invalid tag"));
    stored->tag_bytes = (uint32_t)(end - head);
    stored->method = tag % METHODS;
    stored->size = tag == METHOD_PLAIN ? stored->stored_size - 1 : tag >> METHOD_BITS;
    if (tag == METHOD_PLAIN)
        goto out;
    if (stored->method != METHOD_ZSTD && stored->open->dictionaries[stored->method] == NULL)
        rc = malformed(stored, "names a dictionary that does not exist");
    else if (stored->stored_size > stored->size ||
             stored->tag_bytes + table_bytes(stored) + pieces_of(stored->size) >
                 stored->stored_size)
        rc = malformed(stored, "has an impossible size");
out:
    return rc;
}

static ftk_status
escape_read(struct stored *stored)
{
    uint8_t first[LONG_ESCAPE_BYTES];
    const ftk_status rc = bytes_copy(stored, 0, first, sizeof(first));

    if (rc == FTK_OK && memcmp(first, LONG_ESCAPE, sizeof(first)) == 0) {
        stored->tag_bytes = LONG_ESCAPE_BYTES;
        stored->size -= LONG_ESCAPE_BYTES;
    }
    return rc;
}

static ftk_status
stored_init(struct compressed *open, kiln_slice key, const struct node_entry *entry, bool is_get,
            struct stored *stored)
{
    stored->is_get = is_get;
    stored->open = open;
    stored->bytes = entry->large ? NULL : entry->value;
    stored->stored_size = entry->large ? value_ref_size(entry->value) : entry->value_size;
    stored->size = stored->stored_size;
    stored->tag_bytes = 0;
    stored->method = METHOD_PLAIN;
    if (entry->large)
        memcpy(stored->ref, entry->value, LARGE_REF_BYTES);
    if (stored->stored_size > KILN_VALUE_MAX)
        return FTK_FAIL(FTK_CORRUPT, "large value of %llu bytes",
                        (unsigned long long)stored->stored_size);
    if (open == NULL || state_is_bare(&open->state, key))
        return FTK_OK;
    return stored->stored_size < LONG_VALUE_BYTES ? tag_read(stored) : escape_read(stored);
}

ftk_status
stored_open(struct compressed *open, kiln_slice key, const struct node_entry *entry,
            struct stored *stored_out)
{
    return stored_init(open, key, entry, false, stored_out);
}

ftk_status
stored_find(kiln_txn *txn, const struct tree *tree, kiln_slice key, struct stored *stored_out)
{
    struct compressed *open;
    struct tree_look look;
    ftk_status rc;

    FTK_TRY(compressed_open(txn, tree, &open));
    FTK_TRY(scratch_reserve(&txn->compress->entry, txn->db->page_bytes));
    look = (struct tree_look){.buffer = txn->compress->entry.bytes,
                              .buffer_size = txn->db->page_bytes};
    FTK_TRY(tree_look(txn, tree, key, &look));
    rc = stored_init(open, key,
                     &(struct node_entry){.value = look.large ? look.ref : look.buffer,
                                          .value_size = (uint32_t)look.copied,
                                          .large = look.large},
                     true, stored_out);
out:
    return rc;
}

ftk_status
stored_at(kiln_cursor *cursor, struct compressed *open, kiln_slice *key_out,
          struct stored *stored_out)
{
    struct node_entry entry;
    ftk_status rc;

    FTK_TRY(cursor_item(cursor, key_out, NULL));
    cursor_entry(cursor, &entry);
    if (entry.large)
        cursor_value_ahead(cursor, entry.value);
    rc = stored_open(open, *key_out, &entry, stored_out);
out:
    return rc;
}

ftk_status
stored_piece(const struct stored *stored, uint64_t index, struct ftk_span *piece_out)
{
    struct ftk_buffer *block = &stored->open->txn->compress->block;
    const uint64_t body = stored->tag_bytes + table_bytes(stored);
    const uint64_t body_size = stored->stored_size - body;
    uint64_t begin = 0, end = body_size;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(stored->method != METHOD_PLAIN && index < pieces_of(stored->size));
    if (stored->size > PIECE_BYTES) {
        const size_t count = index == 0 ? 1 : 2;
        uint8_t ends[2][PIECE_END_BYTES] = {{0}};

        FTK_TRY(bytes_copy(stored, stored->tag_bytes + (index + 1 - count) * PIECE_END_BYTES,
                           (uint8_t *)ends + (2 - count) * PIECE_END_BYTES,
                           count * PIECE_END_BYTES));
        begin = ftk_get_le32(ends[0]);
        end = ftk_get_le32(ends[1]);
    }
    if (begin >= end || end > body_size || end - begin > piece_size(stored->size, index) ||
        (index == pieces_of(stored->size) - 1 && end != body_size))
        FTK_TRY(malformed(stored, "has a piece out of place"));
    piece_out->size = (size_t)(end - begin);
    if (stored->bytes != NULL) {
        piece_out->bytes = stored->bytes + body + begin;
        goto out;
    }
    FTK_TRY(scratch_reserve(block, piece_out->size));
    piece_out->bytes = block->bytes;
    rc = bytes_copy(stored, body + begin, block->bytes, piece_out->size);
out:
    return rc;
}

static ftk_status
piece_unpack(const struct stored *stored, struct ftk_span piece, uint8_t *to, size_t size)
{
    ftk_status rc;

    if (piece.size == size) {
        memcpy(to, piece.bytes, size);
        return FTK_OK;
    }
    rc = ftk_zstd_unpack(&stored->open->txn->compress->zstd,
                         method_dictionary(stored->open, stored->method), piece, to, size);
    return rc == FTK_CORRUPT ? malformed(stored, "cannot be unpacked") : rc;
}

/*
 * Unpack a piece into kept.plain, unless it is there.  So a caller with a small buffer unpacks each
 * piece once.  The piece is recognized by its stored bytes, so no write needs to invalidate it.
 */
static ftk_status
piece_keep(const struct stored *stored, struct ftk_span piece, size_t size)
{
    struct compress_txn *memory = stored->open->txn->compress;
    const uint64_t hash =
        stored->method == METHOD_ZSTD ? 0 : stored->open->state.dictionaries[stored->method].hash;
    const bool same_sizes =
        memory->kept.block_size == piece.size && memory->kept.plain_size == size;
    ftk_status rc;

    if (same_sizes && memory->kept.dictionary_hash == hash &&
        memcmp(memory->kept.block.bytes, piece.bytes, piece.size) == 0)
        return FTK_OK;
    memory->kept.plain_size = 0;
    FTK_TRY(scratch_reserve(&memory->kept.block, piece.size));
    FTK_TRY(scratch_reserve(&memory->kept.plain, size));
    FTK_TRY(piece_unpack(stored, piece, memory->kept.plain.bytes, size));
    memcpy(memory->kept.block.bytes, piece.bytes, piece.size);
    memory->kept.block_size = piece.size;
    memory->kept.plain_size = size;
    memory->kept.dictionary_hash = hash;
out:
    return rc;
}

ftk_status
stored_read(const struct stored *stored, uint64_t offset, void *buffer, size_t size)
{
    uint8_t *to = buffer;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(offset <= stored->size && size <= stored->size - offset);
    if (stored->method == METHOD_PLAIN && size > 0)
        return bytes_copy(stored, stored->tag_bytes + offset, buffer, size);
    while (size > 0) {
        const uint64_t index = offset / PIECE_BYTES;
        const size_t bytes = piece_size(stored->size, index), at = offset % PIECE_BYTES;
        const size_t wanted = bytes - at < size ? bytes - at : size;
        struct ftk_span piece;

        FTK_TRY(stored_piece(stored, index, &piece));
        if (wanted == bytes) {
            FTK_TRY(piece_unpack(stored, piece, to, bytes));
        } else {
            FTK_TRY(piece_keep(stored, piece, bytes));
            memcpy(to, stored->open->txn->compress->kept.plain.bytes + at, wanted);
        }
        to += wanted;
        offset += wanted;
        size -= wanted;
    }
out:
    return rc;
}
