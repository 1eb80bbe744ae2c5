/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/spool.c -- see engine/share/spool.h. */
#include "engine/share/spool.h"

#include <string.h>

#include "ftk/checksum.h"
#include "ftk/random.h"

struct record_head {
    uint64_t size, checksum;
};

static ftk_status
damaged(void)
{
    return FTK_ANSWER(FTK_CORRUPT, "the transaction in " SPOOL_FILE " is damaged");
}

ftk_status
spool_add(struct spool *spool, const kiln_db *db, struct ftk_span ops)
{
    struct spool_label *label = &spool->label;
    struct record_head head = {.size = ops.size};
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
    head.checksum = ftk_checksum(ops.bytes, ops.size, label->seed + label->bytes);
    FTK_TRY(ftk_file_write(spool->file, &head, sizeof(head), label->bytes));
    if (ops.size > 0)
        FTK_TRY(ftk_file_write(spool->file, ops.bytes, ops.size, label->bytes + sizeof(head)));
    label->bytes += sizeof(head) + ops.size;
out:
    return rc;
}

ftk_status
spool_open(struct spool *spool, const kiln_db *db, struct ftk_span label)
{
    const bool labeled = label.size == sizeof(spool->label); /* an owner's own commit is not */
    ftk_status rc = FTK_OK;

    *spool = (struct spool){0};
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
    struct record_head head;
    ftk_status rc;

    FTK_TRY(ftk_file_read(spool->file, &head, sizeof(head), offset));
    if (head.size > RING_COMMIT_BYTES_MAX)
        FTK_TRY(damaged());
    ftk_buffer_clear(buffer);
    if (ftk_buffer_reserve(buffer, head.size + 1) == NULL)
        FTK_TRY(ftk_buffer_status(buffer));
    if (head.size > 0)
        FTK_TRY(ftk_file_read(spool->file, buffer->bytes, head.size, offset + sizeof(head)));
    if (head.checksum != ftk_checksum(buffer->bytes, head.size, spool->label.seed + offset))
        FTK_TRY(damaged());
    buffer->size = head.size;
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
