/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/compress/compress_pack.c -- turning a value into its stored form, and storing it.
 *
 * A tree needs the stored size of a value before its first byte.  So all pieces are compressed
 * in memory first.  A long value is not compressed, which bounds that memory.
 */
#include <string.h>

#include "engine/compress/compress_internal.h"
#include "ftk/cpus.h"
#include "ftk/mem.h"

enum {
    THREAD_BYTES_MIN = 64 << 10,    /* of a batch: less is not worth the start of a thread */
    WITH_DICTIONARY_BYTES_MIN = 12, /* shorter values cannot shrink */
    WITHOUT_DICTIONARY_BYTES_MIN = 48,
    BEFORE_DICTIONARY_BYTES_MIN = 2048,
};
static_assert((int)PIECE_BYTES <= (int)FTK_ZSTD_PLAIN_BYTES_MAX, "a piece is one block");

static ftk_status
block_make(const struct compressed *open, struct ftk_zstd *zstd, struct ftk_span plain,
           struct ftk_span *block_out)
{
    return ftk_zstd_pack(zstd, method_dictionary(open, open->state.method), plain, block_out);
}

static size_t
shortest_packed(struct packing packing)
{
    if (packing.method != METHOD_ZSTD)
        return WITH_DICTIONARY_BYTES_MIN;
    return packing.awaits_dictionary ? BEFORE_DICTIONARY_BYTES_MIN : WITHOUT_DICTIONARY_BYTES_MIN;
}

ftk_status
pack_value(struct packing packing, kiln_slice value, uint8_t *to, size_t *size_out)
{
    const uint64_t tag = (uint64_t)value.size << METHOD_BITS | packing.method;
    struct ftk_span body = {NULL, 0};
    uint8_t *at = to;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(value.size <= PIECE_BYTES);
    if (packing.form == FORM_COMPRESSED && value.size >= shortest_packed(packing))
        FTK_TRY(ftk_zstd_pack(packing.zstd, packing.dictionary,
                              (struct ftk_span){value.data, value.size}, &body));
    if (body.size > 0 && ftk_varint_size(tag) + body.size <= value.size) {
        at = ftk_varint_put(at, tag);
    } else {
        body = (struct ftk_span){value.data, value.size};
        if (packing.form != FORM_BARE)
            *at++ = METHOD_PLAIN;
    }
    if (body.size > 0)
        memcpy(at, body.bytes, body.size);
    *size_out = (size_t)(at - to) + body.size;
out:
    return rc;
}

static ftk_status
short_make(const struct compressed *open, struct ftk_zstd *zstd, enum form form, kiln_slice value,
           uint8_t *to, size_t *size_out)
{
    const struct packing packing = {zstd, method_dictionary(open, open->state.method), form,
                                    open->state.method, train_is_near(open)};

    return pack_value(packing, value, to, size_out);
}

ftk_status
pack_short(struct compressed *open, enum form form, kiln_slice value, uint8_t *to, size_t *size_out)
{
    return short_make(open, &open->txn->compress->zstd, form, value, to, size_out);
}

/* ---- batches --------------------------------------------------------------------------------- */

/* One thread's share of a batch. */
struct share {
    const struct compressed *open;
    const struct logged_batch *batch;
    struct ftk_zstd *zstd;
    size_t next, end;
    uint8_t *to;
    kiln_slice *stored;
    struct ftk_thread thread;
};

static ftk_status
share_pack(struct share *share)
{
    ftk_status rc = FTK_OK;

    for (; share->next < share->end; share->next++) {
        const size_t i = share->next;

        FTK_TRY(short_make(share->open, share->zstd,
                           form_of(&share->open->state, share->batch->keys[i]),
                           share->batch->values[i], share->to, &share->stored[i].size));
        share->stored[i].data = share->to;
        share->to += share->stored[i].size;
    }
out:
    return rc;
}

/* After an error the caller continues the share, and meets the error itself. */
static void
share_run(void *context)
{
    (void)share_pack(context);
}

static size_t
shares_count(const kiln_db *db, size_t bytes)
{
    size_t count = bytes / THREAD_BYTES_MIN;

    if (count < 2 || db->manual)
        return 1;
    count = count < PACK_THREADS_MAX ? count : PACK_THREADS_MAX;
    return count < ftk_cpus() ? count : ftk_cpus();
}

ftk_status
pack_many(struct compressed *open, const struct logged_batch *batch, size_t bytes, uint8_t *memory,
          kiln_slice *stored_out)
{
    struct compress_txn *own = open->txn->compress;
    const size_t count = shares_count(open->txn->db, bytes);
    struct share shares[PACK_THREADS_MAX];
    ftk_status rc = FTK_OK;

    for (size_t n = 0, i = 0; n < count; n++) {
        shares[n] = (struct share){open,
                                   batch,
                                   n == 0 ? &own->zstd : &own->helpers[n - 1],
                                   i,
                                   batch->count * (n + 1) / count,
                                   memory,
                                   .stored = stored_out};
        for (; i < shares[n].end; i++)
            memory += batch->values[i].size + 1;
        if (n > 0)
            (void)ftk_thread_start(&shares[n].thread, "kiln-zstd", share_run, &shares[n]);
    }
    for (size_t n = 0; n < count; n++) {
        ftk_thread_join(&shares[n].thread);
        if (rc == FTK_OK)
            rc = share_pack(&shares[n]);
    }
    return rc;
}

/* ---- values of several pieces ---------------------------------------------------------------- */

struct packer {
    struct compressed *open;
    const struct plain *plain;
    bool compresses;
    uint64_t stored_size;
    struct ftk_buffer head; /* the first stored bytes; all of a compressed value */
    uint64_t next;          /* the first piece that is not in `head`, or was not yet handed out */
    struct ftk_span left;   /* stored bytes that are ready to be written */
    uint8_t *piece;         /* PIECE_BYTES */
    struct ftk_error error; /* of packer_read */
};

/* Plain bytes of the value; they are borrowed, or copied to `buffer`. */
static ftk_status
plain_get(const struct plain *plain, uint64_t offset, size_t size, uint8_t *buffer,
          struct ftk_span *span_out)
{
    const uint64_t end = offset + size, new_end = plain->offset + plain->bytes.size;
    const uint64_t from = plain->offset > offset ? plain->offset : offset;
    const uint64_t to = new_end < end ? new_end : end;
    const uint8_t *bytes = plain->bytes.data;
    ftk_status rc = FTK_OK;

    *span_out = (struct ftk_span){buffer, size};
    if (size == 0)
        return FTK_OK;
    if (plain->stream != NULL && offset >= new_end)
        return plain->stream->read(plain->stream->context, buffer, size) == 0
                   ? FTK_OK
                   : FTK_FAIL(FTK_CANCELED, "the value's read callback failed");
    if (from == offset && to == end) {
        span_out->bytes = bytes + (offset - plain->offset);
        return FTK_OK;
    }
    FTK_ASSERT(plain->old != NULL && offset < plain->old->size);
    FTK_TRY(stored_read(plain->old, offset, buffer,
                        (size_t)((end < plain->old->size ? end : plain->old->size) - offset)));
    if (from < to)
        memcpy(buffer + (from - offset), bytes + (from - plain->offset), (size_t)(to - from));
out:
    return rc;
}

ftk_status
plain_prefix(const struct plain *plain, enum form form, struct ftk_span *prefix_out)
{
    static const uint8_t tag = METHOD_PLAIN;
    uint8_t buffer[LONG_ESCAPE_BYTES];
    struct ftk_span first;
    ftk_status rc = FTK_OK;

    *prefix_out = (struct ftk_span){&tag, form != FORM_BARE};
    if (form == FORM_BARE || plain->size + sizeof(tag) < LONG_VALUE_BYTES)
        return FTK_OK;
    *prefix_out = (struct ftk_span){(const uint8_t *)LONG_ESCAPE, LONG_ESCAPE_BYTES};
    FTK_TRY(plain_get(plain, 0, sizeof(buffer), buffer, &first));
    if (plain->size >= LONG_VALUE_BYTES && memcmp(first.bytes, LONG_ESCAPE, first.size) != 0)
        prefix_out->size = 0;
out:
    return rc;
}

/* The old value has this piece unchanged, and compressed with the present method. */
static bool
piece_stays(const struct packer *packer, uint64_t index)
{
    const struct plain *plain = packer->plain;
    const uint64_t begin = index * PIECE_BYTES, end = begin + piece_size(plain->size, index);

    return packer->compresses && plain->old != NULL &&
           plain->old->method == packer->open->state.method && end <= plain->old->size &&
           (end <= plain->offset || begin >= plain->offset + plain->bytes.size);
}

/* A piece as it is to be stored, borrowed until the next one. */
static ftk_status
piece_make(struct packer *packer, uint64_t index, struct ftk_span *piece_out)
{
    struct ftk_span block = {NULL, 0};
    ftk_status rc;

    if (piece_stays(packer, index))
        return stored_piece(packer->plain->old, index, piece_out);
    FTK_TRY(plain_get(packer->plain, index * PIECE_BYTES, piece_size(packer->plain->size, index),
                      packer->piece, piece_out));
    if (packer->compresses)
        FTK_TRY(block_make(packer->open, &packer->open->txn->compress->zstd, *piece_out, &block));
    if (block.size > 0)
        *piece_out = block;
out:
    return rc;
}

/* Compress all pieces.  It stops when the result is larger than the value. */
static ftk_status
head_compress(struct packer *packer)
{
    const uint64_t size = packer->plain->size, count = pieces_of(size);
    struct ftk_buffer *head = &packer->head;
    struct ftk_span piece;
    uint64_t end = 0;
    size_t table_at;
    ftk_status rc;

    packer->compresses = true;
    ftk_buffer_varint(head, size << METHOD_BITS | packer->open->state.method);
    table_at = head->size;
    (void)ftk_buffer_reserve(head, count * PIECE_END_BYTES);
    FTK_TRY(ftk_buffer_status(head));
    head->size += count * PIECE_END_BYTES;
    for (uint64_t i = 0; i < count && head->size <= size; i++) {
        FTK_TRY(piece_make(packer, i, &piece));
        end += piece.size;
        ftk_put_le32(head->bytes + table_at + i * PIECE_END_BYTES, (uint32_t)end);
        ftk_buffer_add(head, piece.bytes, piece.size);
        FTK_TRY(ftk_buffer_status(head));
    }
    packer->stored_size = head->size;
    packer->compresses = head->size <= size;
out:
    return rc;
}

static ftk_status
head_plain(struct packer *packer, const struct pack_target *target, struct ftk_span prefix)
{
    struct ftk_span piece;
    ftk_status rc = FTK_OK;

    ftk_buffer_clear(&packer->head);
    ftk_buffer_add(&packer->head, prefix.bytes, prefix.size);
    packer->stored_size = prefix.size + packer->plain->size;
    if (packer->stored_size > KILN_VALUE_MAX)
        return FTK_FAIL(FTK_TOOBIG,
                        "in a compressed collection, a value that begins with the format's escape "
                        "has at most %u bytes",
                        KILN_VALUE_MAX - LONG_ESCAPE_BYTES);
    for (; target->bulk != NULL && packer->next < pieces_of(packer->plain->size); packer->next++) {
        FTK_TRY(piece_make(packer, packer->next, &piece));
        ftk_buffer_add(&packer->head, piece.bytes, piece.size);
    }
    rc = ftk_buffer_status(&packer->head);
out:
    return rc;
}

static ftk_status
piece_next(struct packer *packer)
{
    FTK_ASSERT(!packer->compresses && packer->next < pieces_of(packer->plain->size));
    return piece_make(packer, packer->next++, &packer->left);
}

static int
packer_read(void *context, void *buffer, size_t size)
{
    struct packer *packer = context;

    for (uint8_t *to = buffer; size > 0;) {
        const ftk_status rc = packer->left.size == 0 ? piece_next(packer) : FTK_OK;
        const size_t count = packer->left.size < size ? packer->left.size : size;

        if (rc != FTK_OK) {
            ftk_error_copy(&packer->error, rc);
            return 1;
        }
        memcpy(to, packer->left.bytes, count);
        packer->left = (struct ftk_span){packer->left.bytes + count, packer->left.size - count};
        to += count;
        size -= count;
    }
    return 0;
}

static ftk_status
bytes_store(kiln_txn *txn, const struct pack_target *target, kiln_slice bytes)
{
    if (target->bulk != NULL)
        return logged_bulk_add(target->bulk, target->key, bytes);
    return logged_put(txn, target->tree, target->key, bytes, target->flags);
}

static ftk_status
pieces_store(struct compressed *open, const struct plain *plain, const struct pack_target *target,
             uint64_t *stored_size_out)
{
    struct packer packer = {.open = open, .plain = plain};
    const struct value_source source = {.read = packer_read, .context = &packer};
    struct ftk_span prefix;
    ftk_status rc;

    FTK_TRY(ftk_alloc(PIECE_BYTES, (void **)&packer.piece));
    if (target->form == FORM_COMPRESSED && plain->size < LONG_VALUE_BYTES)
        FTK_TRY(head_compress(&packer));
    if (!packer.compresses) {
        FTK_TRY(plain_prefix(plain, target->form, &prefix));
        if (target->converts && plain->old->method == METHOD_PLAIN &&
            plain->old->tag_bytes == prefix.size)
            goto out;
        if (prefix.size == 0 && plain->bytes.size == plain->size) {
            rc = bytes_store(open->txn, target, plain->bytes);
            goto out;
        }
        FTK_TRY(head_plain(&packer, target, prefix));
    }
    if (packer.head.size == packer.stored_size) {
        rc = bytes_store(open->txn, target, (kiln_slice){packer.head.bytes, packer.head.size});
        goto out;
    }
    packer.left = ftk_buffer_span(&packer.head);
    rc = logged_put_large(open->txn, target->tree, target->key, packer.stored_size, &source,
                          target->flags);
    if (packer.error.status != FTK_OK) {
        ftk_error_set(&packer.error);
        rc = packer.error.status;
    }
out:
    *stored_size_out = packer.compresses ? packer.stored_size : plain->size;
    ftk_free(packer.piece);
    ftk_buffer_release(&packer.head);
    return rc;
}

ftk_status
pack_store(struct compressed *open, const struct plain *plain, const struct pack_target *target,
           uint64_t *stored_size_out)
{
    struct ftk_buffer *scratch = &open->txn->compress->value;
    const size_t size = (size_t)plain->size;
    struct ftk_span value;
    size_t stored_size;
    uint64_t unused;
    ftk_status rc;

    stored_size_out = stored_size_out != NULL ? stored_size_out : &unused;
    *stored_size_out = 0;
    FTK_ASSERT(plain->stream == NULL ||
               (size >= LONG_VALUE_BYTES && plain->bytes.size == PIECE_BYTES));
    if (plain->size > KILN_VALUE_MAX)
        return FTK_FAIL(FTK_TOOBIG, "a value of %zu bytes exceeds KILN_VALUE_MAX", size);
    if (size > PIECE_BYTES)
        return pieces_store(open, plain, target, stored_size_out);
    FTK_TRY(scratch_reserve(scratch, 2 * size + 1)); /* stored, then plain */
    FTK_TRY(plain_get(plain, 0, size, scratch->bytes + size + 1, &value));
    FTK_TRY(pack_short(open, target->form, (kiln_slice){value.bytes, size}, scratch->bytes,
                       &stored_size));
    *stored_size_out = stored_size;
    rc = bytes_store(open->txn, target, (kiln_slice){scratch->bytes, stored_size});
out:
    return rc;
}
