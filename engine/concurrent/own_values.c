/* SPDX-License-Identifier: Apache-2.0 */
/* engine/concurrent/own_values.c -- the values of the write set, in memory or in the spool. */
#include "engine/concurrent/concurrent_internal.h"
#include "ftk/temp_file.h"

enum {
    MEMORY_VALUE_BYTES_MAX = 1 << 20, /* a larger value goes to the spool, */
    MEMORY_BYTES_MAX = 16 << 20,      /* and so does any once the transaction has this much */
    TINY_BYTES_MAX = 16,              /* except one that is smaller than its place in the spool */
};

static bool
stays_in_memory(const struct concurrent *self, uint64_t capacity)
{
    if (capacity <= TINY_BYTES_MAX)
        return true;
    return capacity <= MEMORY_VALUE_BYTES_MAX && self->arena.bytes + capacity <= MEMORY_BYTES_MAX;
}

ftk_status
own_value_new(struct concurrent *self, uint64_t size, uint64_t capacity,
              struct own_value *value_out)
{
    ftk_status rc = FTK_OK;

    FTK_ASSERT(size <= capacity && capacity <= KILN_VALUE_MAX);
    *value_out = (struct own_value){NULL, self->spool_end, (uint32_t)size, (uint32_t)capacity};
    if (stays_in_memory(self, capacity))
        return arena_alloc(&self->arena, (size_t)capacity, (void **)&value_out->bytes);
    if (self->spool == NULL)
        FTK_TRY(ftk_temp_open(NULL, self->reader->db->keys.data != NULL, &self->spool));
    self->spool_end += capacity;
out:
    return rc;
}

/* The value may have filled the disk, which the commit and other writers need. */
void
own_value_drop(struct concurrent *self, const struct own_value *value)
{
    FTK_ASSERT(value->offset <= self->spool_end);
    self->spool_end = value->offset;
    if (value->bytes != NULL)
        return;
    const struct ftk_error error = *ftk_error_last();
    const uint64_t size = ftk_temp_size(self->spool);

    (void)ftk_temp_truncate(self->spool, size < value->offset ? size : value->offset);
    ftk_error_set(&error);
}

ftk_status
own_value_write(struct concurrent *self, const struct own_value *value, uint64_t offset,
                kiln_slice bytes)
{
    FTK_ASSERT(offset + bytes.size <= value->capacity);
    if (bytes.size == 0)
        return FTK_OK;
    if (value->bytes == NULL)
        return ftk_temp_write(self->spool, bytes.data, bytes.size, value->offset + offset);
    memmove(value->bytes + offset, bytes.data, bytes.size);
    return FTK_OK;
}

ftk_status
own_value_read(struct concurrent *self, const struct own_value *value, uint64_t offset,
               void *buffer, size_t size)
{
    if (size == 0)
        return FTK_OK;
    FTK_ASSERT(offset + size <= value->size);
    if (value->bytes == NULL)
        return ftk_temp_read(self->spool, buffer, size, value->offset + offset);
    memmove(buffer, value->bytes + offset, size);
    return FTK_OK;
}

ftk_status
own_value_borrow(struct concurrent *self, const struct own_value *value,
                 struct lent_copy **copy_inout, kiln_slice *value_out)
{
    ftk_status rc;

    if (value->bytes != NULL) {
        *value_out = (kiln_slice){value->bytes, value->size};
        return FTK_OK;
    }
    FTK_TRY(txn_check_borrowable(value->size));
    if (*copy_inout == NULL || (*copy_inout)->size != value->size) {
        lent_copy_drop(&self->handle.copies, *copy_inout);
        FTK_TRY(lent_copy_new(&self->handle.copies, value->size, copy_inout));
    }
    FTK_TRY(own_value_read(self, value, 0, (*copy_inout)->bytes, value->size));
    *value_out = (kiln_slice){(*copy_inout)->bytes, value->size};
out:
    return rc;
}
