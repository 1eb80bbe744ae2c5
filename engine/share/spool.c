/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/spool.c -- see engine/share/spool.h. */
#include "engine/share/spool.h"

#include <string.h>

#include "ftk/checksum.h"
#include "ftk/mem.h"
#include "ftk/random.h"

struct record_head {
    uint64_t size, checksum;
};

static ftk_status
damaged(void)
{
    return FTK_ANSWER(FTK_CORRUPT, "the transaction in " SPOOL_FILE " is damaged");
}

struct record_context {
    uint8_t use[8];
    uint64_t seed, offset;
};

static struct ftk_span
record_context(const struct spool *spool, uint64_t offset, struct record_context *memory)
{
    *memory = (struct record_context){{FTK_CIPHER_FOR_RING}, spool->label.seed, offset};
    return (struct ftk_span){(const uint8_t *)memory, sizeof(*memory)};
}

static ftk_status
record_write(struct spool *spool, struct ftk_span bytes)
{
    struct spool_label *label = &spool->label;
    const struct record_head head = {
        bytes.size, ftk_checksum(bytes.bytes, bytes.size, label->seed + label->bytes)};
    ftk_status rc;

    FTK_TRY(ftk_file_write(spool->file, &head, sizeof(head), label->bytes));
    if (bytes.size > 0)
        FTK_TRY(ftk_file_write(spool->file, bytes.bytes, bytes.size, label->bytes + sizeof(head)));
    label->bytes += sizeof(head) + bytes.size;
out:
    return rc;
}

ftk_status
spool_add(struct spool *spool, const kiln_db *db, struct ftk_span ops)
{
    struct spool_label *label = &spool->label;
    struct record_context context;
    uint8_t *message = NULL;
    ftk_status rc;

    if (spool->file == NULL) {
        (void)ftk_dir_remove(db->dir, SPOOL_FILE); /* a killed process may have left one */
        FTK_TRY(ftk_file_open_in(db->dir, SPOOL_FILE,
                                 FTK_OPEN_CREATE | FTK_OPEN_EXCLUSIVE | FTK_OPEN_PRIVATE,
                                 &spool->file));
        ftk_file_rights_take(spool->file, db->data, FTK_RIGHTS_SAME);
        ftk_random_system(&label->seed, sizeof(label->seed));
        label->bytes = 0;
    }
    if (db->keys.data != NULL) {
        FTK_TRY(ftk_alloc(ops.size + FTK_CIPHER_TRAILER_BYTES, (void **)&message));
        ftk_cipher_encrypt(db->keys.data, NULL, record_context(spool, label->bytes, &context), ops,
                           message);
        ops = (struct ftk_span){message, ops.size + FTK_CIPHER_TRAILER_BYTES};
    }
    rc = record_write(spool, ops);
out:
    ftk_free(message);
    return rc;
}

ftk_status
spool_open(struct spool *spool, const kiln_db *db, struct ftk_span label)
{
    const bool labeled = label.size == sizeof(spool->label); /* an owner's own commit is not */
    ftk_status rc = FTK_OK;

    *spool = (struct spool){.cipher = db->keys.data};
    if (labeled) {
        memcpy(&spool->label, label.bytes, label.size);
        rc = ftk_file_open_in(db->dir, SPOOL_FILE, FTK_OPEN_READ_ONLY, &spool->file);
    }
    if (!labeled || rc == FTK_NOTFOUND)
        return FTK_ANSWER(FTK_CONFLICT, "the process that was logging it has died");
    return rc == FTK_OK && spool->label.bytes == 0 ? damaged() : rc;
}

ftk_status
spool_next(struct spool *spool, struct ftk_buffer *buffer)
{
    const uint64_t offset = spool->offset;
    const size_t trailer_bytes = spool->cipher != NULL ? FTK_CIPHER_TRAILER_BYTES : 0;
    struct record_context context;
    struct record_head head;
    ftk_status rc;

    FTK_TRY(ftk_file_read(spool->file, &head, sizeof(head), offset));
    if (head.size > RING_COMMIT_BYTES_MAX + trailer_bytes)
        FTK_TRY(damaged());
    ftk_buffer_clear(buffer);
    if (ftk_buffer_reserve(buffer, head.size + 1) == NULL)
        FTK_TRY(ftk_buffer_status(buffer));
    if (head.size > 0)
        FTK_TRY(ftk_file_read(spool->file, buffer->bytes, head.size, offset + sizeof(head)));
    if (head.checksum != ftk_checksum(buffer->bytes, head.size, spool->label.seed + offset))
        FTK_TRY(damaged());
    if (spool->cipher != NULL &&
        !ftk_cipher_decrypt(spool->cipher, record_context(spool, offset, &context),
                            (struct ftk_span){buffer->bytes, head.size}, buffer->bytes))
        FTK_TRY(damaged());
    buffer->size = head.size - trailer_bytes;
    spool->offset += sizeof(head) + head.size;
out:
    return rc;
}

void
spool_close(struct spool *spool)
{
    ftk_file_close(spool->file);
    spool->file = NULL;
}

void
spool_remove(struct spool *spool, const kiln_db *db)
{
    const struct ftk_error before = *ftk_error_last();

    if (spool->file != NULL)
        (void)ftk_dir_remove(db->dir, SPOOL_FILE);
    spool_close(spool);
    ftk_error_set(&before);
}
