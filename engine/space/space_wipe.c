/* SPDX-License-Identifier: Apache-2.0 */
/* engine/space/space_wipe.c -- overwrites free pages: engine/space/README.md, rule 10. */
#include "engine/space/space_wipe.h"

#include <string.h>

#include "engine/space/space_internal.h"
#include "ftk/mem.h"

enum { WRITE_BYTES = 1 << 20 };

bool
space_keeps_dead(const struct space *space, uint64_t snapshot)
{
    if (space->limbo.count > 0 && space->limbo.items[0].snapshot <= snapshot)
        return true;
    for (size_t i = 0; i < space->held.count; i++)
        for (const struct space_batch *at = &space->held.items[i]; at != NULL; at = at->full)
            for (size_t k = 0; k < at->extents.count; k++)
                if (at->deaths[k] <= snapshot)
                    return true;
    return false;
}

/* The durable header may still have a group that lies past the end (rule 7). */
static bool
is_free(const struct space *space, uint64_t page)
{
    return page < space->pages_end ? space__bit(space->avail, page) : !space_is_fixed(space, page);
}

ftk_status
space_wipe(struct space *space, uint64_t bytes, uint64_t *page_inout)
{
    const uint64_t run_max = WRITE_BYTES >> space->page_shift;
    struct ftk_file *file = space->file;
    uint64_t page = *page_inout, file_bytes, written = 0;
    void *zeros = NULL;
    ftk_status rc;

    FTK_ASSERT(!space->read_only && bytes > 0);
    space__hot_end(space);
    space__grower_wait(space); /* a growth that fails truncates the file */
    FTK_TRY(ftk_file_size(file, &file_bytes));
    FTK_TRY(ftk_alloc_aligned(PAGE_BYTES_MAX, WRITE_BYTES, &zeros));
    memset(zeros, 0, WRITE_BYTES);
    const uint64_t end = file_bytes >> space->page_shift;
    while (page < end && written < bytes) {
        uint64_t run = 0;

        while (run < run_max && page + run < end && is_free(space, page + run))
            run++;
        FTK_ASSERT(run == 0 || !space_is_live(space, page));
        /* Not encrypted: the pages become like those that were never written. */
        if (run > 0)
            FTK_TRY(file->disk->ops->write(file, zeros, (size_t)(run << space->page_shift),
                                           page << space->page_shift));
        written += run << space->page_shift;
        page += run > 0 ? run : 1;
    }
    *page_inout = page < end ? page : UINT64_MAX;
out:
    ftk_free(zeros);
    return rc;
}
