/* SPDX-License-Identifier: Apache-2.0 */
/* engine/txn/lent_copy.c -- see engine/txn/lent_copy.h. */
#include "engine/txn/lent_copy.h"

#include "ftk/mem.h"

enum {
    CAPACITY_STEP = 256,
    SPARE_BYTES_MAX = 32 << 10, /* more than any small value with its key */
};

ftk_status
lent_copy_new(struct lent_copies *copies, size_t size, struct lent_copy **copy_out)
{
    const size_t capacity = (size / CAPACITY_STEP + 1) * CAPACITY_STEP;
    struct lent_copy *copy = copies->spare;
    ftk_status rc = FTK_OK;

    *copy_out = NULL;
    copies->spare = NULL;
    if (copy == NULL || copy->capacity < size) {
        ftk_free(copy);
        FTK_TRY(ftk_alloc(sizeof(*copy) + capacity, (void **)&copy));
        copy->capacity = capacity;
    }
    copy->references = 1;
    copy->size = size;
    copy->owner = copies;
    copies->used = true;
    *copy_out = copy;
out:
    return rc;
}

void
lent_copy_drop(struct lent_copies *copies, struct lent_copy *copy)
{
    if (copy == NULL)
        return;
    FTK_ASSERT(copy->references > 0 && (copies == NULL || copies == copy->owner));
    if (--copy->references > 0)
        return;
    if (copies != NULL && copies->spare == NULL && copy->capacity <= SPARE_BYTES_MAX)
        copies->spare = copy;
    else
        ftk_free(copy);
}

void
lent_copies_push(struct lent_copies *copies, uint32_t slots, struct lent_copy *copy)
{
    FTK_ASSERT(slots <= LENT_COPIES_MAX && copies->count <= slots && copies->next < slots);
    if (copies->count == slots)
        lent_copy_drop(copies, copies->ring[copies->next]);
    else
        copies->count++;
    copies->ring[copies->next++] = copy;
    if (copies->next == slots)
        copies->next = 0;
}

struct lent_copy *
lent_copies_find(const struct lent_copies *copies, const void *data)
{
    for (uint32_t i = 0; i < copies->count; i++)
        if (lent_copy_has(copies->ring[i], data))
            return copies->ring[i];
    return NULL;
}

void
lent_copies_end(struct lent_copies *copies)
{
    while (copies->count > 0)
        lent_copy_drop(copies, copies->ring[--copies->count]);
    copies->next = 0;
    copies->used = false;
}

void
lent_copies_free(struct lent_copies *copies)
{
    lent_copies_end(copies);
    ftk_free(copies->spare);
    copies->spare = NULL;
}
