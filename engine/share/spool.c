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

/* ---- writing ---- */

static ftk_status
file_append(struct spool *spool, const kiln_db *db, const struct record_head *head,
            const uint8_t *bytes)
{
    const unsigned flags = FTK_OPEN_CREATE | FTK_OPEN_EXCLUSIVE | FTK_OPEN_PRIVATE;
    const uint64_t offset = spool->label.bytes;
    ftk_status rc;

    if (spool->file == NULL) {
        (void)ftk_dir_remove(db->dir, SPOOL_FILE); /* a killed process may have left one */
        FTK_TRY(ftk_file_open_in(db->dir, SPOOL_FILE, flags, &spool->file));
        ftk_file_rights_take(spool->file, db->data);
    }
    FTK_TRY(ftk_file_write(spool->file, head, sizeof(*head), offset));
    if (head->size > 0)
        rc = ftk_file_write(spool->file, bytes, head->size, offset + sizeof(*head));
out:
    return rc;
}

/* After a failure the memory is as it was, so the call can be repeated. */
static ftk_status
memory_reserve(struct spool *spool, uint64_t size)
{
    if (spool->memory.size + size > SPOOL_MEMORY_MAX)
        return FTK_FAIL(FTK_NOSPACE,
                        "the disk is full, and the transaction's log records exceed %u MiB: delete "
                        "less at a time",
                        SPOOL_MEMORY_MAX >> 20);
    (void)ftk_buffer_reserve(&spool->memory, (size_t)size);
    const ftk_status rc = ftk_buffer_status(&spool->memory);

    spool->memory.failed = false;
    return rc;
}

/* The owner's log may need the space that the file has taken. */
static ftk_status
memory_move(struct spool *spool, const kiln_db *db)
{
    const uint64_t size = spool->label.bytes;
    ftk_status rc = FTK_OK;

    if (size > 0) {
        FTK_TRY(memory_reserve(spool, size));
        FTK_TRY(ftk_file_read(spool->file, spool->memory.bytes, (size_t)size, 0));
    }
    (void)ftk_dir_remove(db->dir, SPOOL_FILE);
    ftk_file_close(spool->file);
    spool->file = NULL;
    spool->memory.size = (size_t)size;
    spool->in_memory = true;
out:
    return rc;
}

static ftk_status
record_write(struct spool *spool, const kiln_db *db, struct ftk_span bytes, bool grows)
{
    struct spool_label *label = &spool->label;
    const struct record_head head = {
        bytes.size, ftk_checksum(bytes.bytes, bytes.size, label->seed + label->bytes)};
    ftk_status rc = spool->in_memory ? FTK_OK : file_append(spool, db, &head, bytes.bytes);

    if (rc == FTK_NOSPACE && !grows)
        rc = memory_move(spool, db);
    FTK_TRY(rc);
    if (spool->in_memory) {
        FTK_TRY(memory_reserve(spool, sizeof(head) + bytes.size));
        ftk_buffer_add(&spool->memory, &head, sizeof(head));
        ftk_buffer_add(&spool->memory, bytes.bytes, bytes.size);
    }
    label->bytes += sizeof(head) + bytes.size;
out:
    return rc;
}

ftk_status
spool_add(struct spool *spool, const kiln_db *db, struct ftk_span ops, bool grows)
{
    struct spool_label *label = &spool->label;
    struct record_context context;
    uint8_t *message = NULL;
    ftk_status rc;

    if (spool->file == NULL && !spool->in_memory) {
        ftk_random_system(&label->seed, sizeof(label->seed));
        label->bytes = 0;
    }
    if (db->keys.data != NULL) {
        FTK_TRY(ftk_alloc(ops.size + FTK_CIPHER_TRAILER_BYTES, (void **)&message));
        ftk_cipher_encrypt(db->keys.data, NULL, record_context(spool, label->bytes, &context), ops,
                           message);
        ops = (struct ftk_span){message, ops.size + FTK_CIPHER_TRAILER_BYTES};
    }
    rc = record_write(spool, db, ops, grows);
out:
    ftk_free(message);
    return rc;
}

/* ---- reading ---- */

ftk_status
spool_open(struct spool *spool, const kiln_db *db, struct ftk_span label, struct spool *relayed)
{
    const bool labeled = label.size == sizeof(spool->label); /* an owner's own commit is not */
    ftk_status rc = FTK_OK;

    *spool = (struct spool){.cipher = db->keys.data};
    if (labeled) {
        memcpy(&spool->label, label.bytes, label.size);
        spool->in_memory = relayed->memory.size > 0 && relayed->label.seed == spool->label.seed;
    }
    if (spool->in_memory) {
        spool->memory = relayed->memory;
        relayed->memory = (struct ftk_buffer){0};
    } else if (labeled) {
        rc = ftk_file_open_in(db->dir, SPOOL_FILE, FTK_OPEN_READ_ONLY, &spool->file);
    }
    if (!labeled || rc == FTK_NOTFOUND)
        return FTK_ANSWER(FTK_CONFLICT, "the process that was logging it has died");
    return rc == FTK_OK && spool->label.bytes == 0 ? damaged() : rc;
}

static ftk_status
bytes_read(const struct spool *spool, void *bytes, size_t size, uint64_t offset)
{
    if (!spool->in_memory)
        return ftk_file_read(spool->file, bytes, size, offset);
    if (offset + size > spool->memory.size)
        return damaged();
    memcpy(bytes, spool->memory.bytes + offset, size);
    return FTK_OK;
}

ftk_status
spool_next(struct spool *spool, struct ftk_buffer *buffer)
{
    const uint64_t offset = spool->offset;
    const size_t trailer_bytes = spool->cipher != NULL ? FTK_CIPHER_TRAILER_BYTES : 0;
    struct record_context context;
    struct record_head head;
    ftk_status rc;

    FTK_TRY(bytes_read(spool, &head, sizeof(head), offset));
    if (head.size > RING_COMMIT_BYTES_MAX + trailer_bytes)
        FTK_TRY(damaged());
    ftk_buffer_clear(buffer);
    if (ftk_buffer_reserve(buffer, head.size + 1) == NULL)
        FTK_TRY(ftk_buffer_status(buffer));
    if (head.size > 0)
        FTK_TRY(bytes_read(spool, buffer->bytes, head.size, offset + sizeof(head)));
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
    ftk_buffer_release(&spool->memory);
    spool->in_memory = false;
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
