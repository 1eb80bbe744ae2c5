/* SPDX-License-Identifier: Apache-2.0 */
/* engine/space/space_sides.c -- allocation on one side of the file.  Terms: space_sides.h. */
#include "engine/space/space_sides.h"

#include "engine/space/space_internal.h"

static_assert(SPACE_STRIPE_BYTES % PAGE_BYTES_MAX == 0 && SPACE_GAP_BYTES % PAGE_BYTES_MAX == 0,
              "stripes and gaps are whole pages");
static_assert(SPACE_SIDES * (SPACE_STRIPE_BYTES + SPACE_GAP_BYTES) <=
                  SPACE__RESERVE_PAGES * PAGE_BYTES_MIN,
              "the reserve at the end of the file reaches both sides");

void
space_sides_use(struct space *space)
{
    atomic_store_explicit(&space->has_sides, true, memory_order_relaxed);
}

static uint64_t
stripe_pages(const struct space *space)
{
    return (uint64_t)SPACE_STRIPE_BYTES >> space->page_shift;
}

/* The first page of the side's first stripe that ends after `page`. */
static uint64_t
stripe_from(const struct space *space, uint32_t side, uint64_t page)
{
    const uint64_t step = (uint64_t)(SPACE_STRIPE_BYTES + SPACE_GAP_BYTES) >> space->page_shift;
    const uint64_t period = SPACE_SIDES * step, first = page / period * period + side * step;

    FTK_ASSERT(side < SPACE_SIDES);
    return page < first + stripe_pages(space) ? first : first + period;
}

bool
space_is_on_side(const struct space *space, uint32_t side, uint64_t page, uint32_t count)
{
    const uint64_t first = stripe_from(space, side, page);

    return page >= first && page + count <= first + stripe_pages(space);
}

/* The lowest run of `count` free pages on the side, apart from hot ones.  UINT64_MAX: none. */
static uint64_t
free_find(const struct space *space, uint32_t side, uint32_t count)
{
    for (uint64_t page = 0; page < space->pages_end;) {
        const uint64_t group = page >> space->group_shift, first = stripe_from(space, side, page);
        uint64_t end = first + stripe_pages(space), run;

        if (space->groups[group].avail < count) {
            page = (group + 1) << space->group_shift;
            continue;
        }
        end = end < space->pages_end ? end : space->pages_end;
        page = page > first ? page : first;
        for (; (run = space__run_next(space->avail, &page, end)) > 0; page += run)
            if (run >= count)
                return page;
        page = end;
    }
    return UINT64_MAX;
}

bool
space_side_fits_before(const struct space *space, uint32_t side, uint32_t count, uint64_t end)
{
    return free_find(space, side, count) < end;
}

/* The lowest place for the run on the side among the pages that were never given out. */
static uint64_t
end_find(const struct space *space, uint32_t side, uint32_t count)
{
    uint64_t page = space->pages_end;

    while (!space_is_on_side(space, side, page, count) || space_is_fixed(space, page) ||
           page >> space->group_shift != (page + count - 1) >> space->group_shift)
        page++;
    return page;
}

/* It may lie past the end of the file. */
static uint64_t
place_find(struct space *space, uint32_t side, uint32_t count)
{
    uint64_t page = free_find(space, side, count);

    FTK_ASSERT(count > 0 && count <= stripe_pages(space));
    if (page == UINT64_MAX && space->hot_count > 0) {
        space__hot_end(space);
        page = free_find(space, side, count);
    }
    return page != UINT64_MAX ? page : end_find(space, side, count);
}

uint64_t
space__side_alloc(struct space *space, uint32_t side)
{
    const uint64_t page = place_find(space, side, 1);

    if (page >= space->pages_file)
        return UINT64_MAX;
    space__take(space, page, 1);
    return page;
}

ftk_status
space_alloc_run_on(struct space *space, uint32_t lane, uint32_t count, bool reserve,
                   uint64_t *page_out)
{
    const uint32_t side = lane - SPACE_LANE_SIDES;
    uint64_t page;
    ftk_status rc;

    if (lane < SPACE_LANE_SIDES || count > stripe_pages(space))
        return space_alloc_run(space, count, reserve, page_out);
    FTK_TRY(space_ensure(space, count, reserve));
    page = place_find(space, side, count);
    if (space__reach(space, page + count) != FTK_OK) {
        rc = space_alloc_run(space, count, reserve, page_out);
        goto out;
    }
    FTK_ASSERT(space_is_on_side(space, side, page, count));
    space__take(space, page, count);
    *page_out = page;
out:
    return rc;
}
