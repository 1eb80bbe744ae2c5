/* SPDX-License-Identifier: Apache-2.0 */
/* engine/space/space.c -- page ids given out and taken back.  Invariants: engine/space/space.h. */
#include "engine/space/space.h"

#include <string.h>

#include "engine/space/space_file.h"
#include "engine/space/space_internal.h"
#include "engine/space/space_sides.h"
#include "ftk/mem.h"

enum {
    RESERVE_PAGES = SPACE__RESERVE_PAGES,
    RESERVE_PAGES_MIN = 16,   /* for what one operation is promised beyond its need */
    SHORT_RESERVE_PAGES = 48, /* the short reserve has so many, */
    SHORT_RESERVE_PART = 64,  /* or this part of the live pages */
    LANES_FROM = 4096,     /* pages: a smaller file stays small instead */
    HOT_PAGES_MANY = 4096, /* free pages that one rather looks through for a run than grows */
};

ftk_status
space_extents_grow(struct space_extents *extents, size_t more)
{
    size_t capacity = extents->capacity == 0 ? 64 : extents->capacity;
    ftk_status rc;

    while (capacity < extents->count + more)
        capacity *= 2;
    rc = ftk_realloc((void **)&extents->items, capacity * sizeof(*extents->items));
    if (rc == FTK_OK)
        extents->capacity = capacity;
    return rc;
}

void
space_extents_release(struct space_extents *extents)
{
    ftk_free(extents->items);
    *extents = (struct space_extents){0};
}

/* ---- groups ---------------------------------------------------------------------------------- */

void
space__groups_extend(struct space *space, uint64_t end)
{
    while (((uint64_t)space->group_count << space->group_shift) < end) {
        uint64_t group = space->group_count;
        ftk_mutex_lock(&space->mutex);
        FTK_ASSERT(group < space->group_capacity);
        FTK_ASSERT(space__map_page(space, group, 1) < space->pages_file);
        space->groups[group].dirty = true; /* the durable header may have it still: rule 7 */
        space->pages_live += 2;
        space->group_count++;
        for (unsigned copy = 0; copy < 2; copy++) {
            uint64_t page = space__map_page(space, group, copy);
            space->live[page / 64] |= UINT64_C(1) << (page % 64);
        }
        ftk_mutex_unlock(&space->mutex);
    }
}

void
space_compare_begin(struct space *space)
{
    ftk_mutex_lock(&space->mutex);
}

void
space_compare_end(struct space *space)
{
    ftk_mutex_unlock(&space->mutex);
}

bool
space_is_live(const struct space *space, uint64_t page)
{
    return page < (uint64_t)space->group_count << space->group_shift &&
           space__bit(space->live, page);
}

uint64_t
space_live_bits(struct space *space, uint64_t first)
{
    uint64_t bits = 0;

    ftk_mutex_lock(&space->mutex);
    if (first < (uint64_t)space->group_count << space->group_shift)
        bits = space->live[first / 64];
    ftk_mutex_unlock(&space->mutex);
    return bits;
}

bool
space_has(const struct space *space, uint64_t page, uint32_t count)
{
    uint64_t last = page + count - 1;

    return page >= space__first_page(space) && page < space->pages_end && last < space->pages_end &&
           page >> space->group_shift == last >> space->group_shift &&
           !space_is_fixed(space, page) && !space_is_fixed(space, last);
}

bool
space_is_fixed(const struct space *space, uint64_t page)
{
    uint64_t map = space__map_page(space, page >> space->group_shift, 0);

    return page < space__first_page(space) || page == map || page == map + 1;
}

/* ---- growing the file ------------------------------------------------------------------------ */

static uint64_t
free_pages(const struct space *space)
{
    return space->hot_count + space->pages_avail + space__end_room(space);
}

/* A delete copies a page once between two checkpoints, so a small file needs few. */
uint64_t
space_reserve_for(const struct space *space, uint64_t pages)
{
    const uint64_t fixed = space__first_page(space) + 2;
    const uint64_t reserve = RESERVE_PAGES_MIN + (pages > fixed ? 2 * (pages - fixed) : 0);

    return reserve < RESERVE_PAGES ? reserve : RESERVE_PAGES;
}

uint64_t
space__reserve(const struct space *space)
{
    if (space->pages_end > RESERVE_PAGES ||
        atomic_load_explicit(&space->has_sides, memory_order_relaxed))
        return RESERVE_PAGES;
    return space_reserve_for(space, space->pages_end);
}

uint64_t
space__reserve_kept(const struct space *space)
{
    const uint64_t whole = space_reserve_for(space, space->pages_live);
    const uint64_t part = space->pages_live / SHORT_RESERVE_PART;
    const uint64_t little = part > SHORT_RESERVE_PAGES ? part : SHORT_RESERVE_PAGES;

    return space->reserve_is_short && little < whole ? little : whole;
}

void
space_reserve_shorten(struct space *space, bool shortened)
{
    space->reserve_is_short = shortened;
}

uint64_t
space_pages_end(const struct space *space)
{
    return space->pages_end;
}

uint64_t
space_pages_live(const struct space *space)
{
    return space->pages_live;
}

FTK_NOINLINE ftk_status
grow_now(struct space *space)
{
    uint64_t bytes;
    ftk_status rc = space_grow(space, &bytes);

    space_grown(space, bytes);
    return rc;
}

/* ---- giving out ------------------------------------------------------------------------------ */

static void
avail_clear(struct space *space, uint64_t page)
{
    FTK_ASSERT(space__bit(space->avail, page) && space->pages_avail > 0);
    space->avail[page / 64] &= ~(UINT64_C(1) << (page % 64));
    space->groups[page >> space->group_shift].avail--;
    space->pages_avail--;
}

/*
 * How many of 64 neighbouring pages must be free for a word of the map to be used.  Pages freed at
 * random leave holes of one or two pages; a checkpoint that fills those writes 4 KiB here and
 * there, a tenth of what the device does in long runs.  So crowded words are passed over and the
 * file grows instead, until so much of it is free that holes are what there is: a file under random
 * updates settles at about 3/8 free.
 */
static uint32_t
word_threshold(const struct space *space)
{
    uint64_t free_pages = space->pages_avail;

    if (space->grow_failed || free_pages >= space->pages_end / 2)
        return 1;
    if (free_pages >= space->pages_end / 8 * 3)
        return 12;
    return free_pages >= space->pages_end / 4 ? 24 : 40;
}

/* The first word in [from, to) with `threshold` free pages; UINT64_MAX: none. */
static uint64_t
word_next(const struct space *space, uint64_t from, uint64_t to, uint32_t threshold)
{
    uint64_t group_words = (UINT64_C(1) << space->group_shift) / 64;

    while (from < to) {
        uint64_t group = from / group_words;
        uint64_t end = (group + 1) * group_words;
        if (end > to)
            end = to;
        if (space->groups[group].avail >= threshold)
            for (uint64_t word = from; word < end; word++)
                if ((uint32_t)__builtin_popcountll(space->avail[word]) >= threshold)
                    return word;
        from = end;
    }
    return UINT64_MAX;
}

/* The same, and no lane is there. */
static uint64_t
word_next_own(const struct space *space, uint64_t from, uint64_t to, uint32_t threshold)
{
    uint64_t word = word_next(space, from, to, threshold);

    for (uint32_t lane = 0; threshold > 1 && lane < SPACE_LANES && word != UINT64_MAX; lane++) {
        if (space->cursors[lane] / 64 == word) {
            word = word_next(space, word + 1, to, threshold);
            lane = UINT32_MAX; /* all of them again */
        }
    }
    return word;
}

/* Move the cursor to a word with so many free pages; false: there is none. */
static bool
cursor_advance(struct space *space, uint32_t lane, uint32_t threshold)
{
    uint64_t words = (space->pages_end + 63) / 64, here = space->cursors[lane] / 64, word;

    if (threshold > 1 && threshold >= space->scan_threshold &&
        space->pages_avail < space->scan_avail)
        return false; /* looked in vain, and little was freed since */
    word = word_next_own(space, here + 1, words, threshold);
    if (word == UINT64_MAX)
        word = word_next_own(space, 0, here + 1 < words ? here + 1 : words, threshold);
    if (word == UINT64_MAX) {
        space->scan_threshold = threshold;
        space->scan_avail = space->pages_avail + space->pages_avail / 16 + 256;
        return false;
    }
    space->scan_avail = 0;
    space->cursors[lane] = word * 64;
    space->word_lanes[word] = (uint8_t)lane;
    return true;
}

/* The next free page of the cursor's word, then of the next one with `threshold` of them;
 * UINT64_MAX: there is none. */
static uint64_t
avail_take(struct space *space, uint32_t lane, uint32_t threshold)
{
    uint64_t *cursor = &space->cursors[lane], page;
    uint64_t bits = space->avail[*cursor / 64] & (~UINT64_C(0) << (*cursor % 64));

    if (bits == 0) {
        if (space->pages_avail == 0 || !cursor_advance(space, lane, threshold))
            return UINT64_MAX;
        bits = space->avail[*cursor / 64];
    }
    page = (*cursor & ~UINT64_C(63)) + (uint64_t)__builtin_ctzll(bits);
    *cursor = page % 64 == 63 ? page : page + 1; /* stays inside the word */
    avail_clear(space, page);
    return page;
}

/* Where so many pages of one group can begin behind the last one given out. */
static uint64_t
end_place(const struct space *space, uint32_t count)
{
    uint64_t group_pages = UINT64_C(1) << space->group_shift;
    uint64_t in_group = space->pages_end % group_pages, page = space->pages_end;

    if (in_group + count > group_pages) {
        page += group_pages - in_group;
        in_group = 0;
    }
    return in_group < 2 && page >= group_pages ? page + 2 - in_group : page; /* its map pages */
}

/* `count` pages behind the last one given out, in one group; what is passed over is free.  The file
 * has them, and there is memory for the groups that they begin. */
static uint64_t
end_take(struct space *space, uint32_t count)
{
    uint64_t group_pages = UINT64_C(1) << space->group_shift;
    uint64_t from = space->pages_end, page = end_place(space, count);

    FTK_ASSERT(page >= from && page + count <= space->pages_file);
    space__groups_extend(space, page + count);
    FTK_ASSERT(!space_is_fixed(space, page) && !space_is_fixed(space, page + count - 1));
    space->pages_end = page + count;
    space__grow_soon(space);
    if (from >> space->group_shift != page >> space->group_shift && from % group_pages != 0)
        space__give(space, from, (uint32_t)(group_pages - from % group_pages), false);
    return page;
}

bool
space_must_grow(const struct space *space, uint32_t count, bool reserve)
{
    uint64_t keep = reserve ? 0 : space__reserve(space);
    uint64_t more = count > space->hot_count ? count - space->hot_count : 0;

    if (FTK_UNLIKELY(space__packs(space)))
        return free_pages(space) < count + keep;
    if (reserve && !space->grow_failed &&
        atomic_load_explicit(&space->has_sides, memory_order_relaxed))
        keep = RESERVE_PAGES;
    /* Scattered pages count only when the file cannot grow: else they are passed over. */
    return space->grow_failed ? free_pages(space) < count + keep
                              : space__end_room(space) < more + keep;
}

/* Enlarge an array with `each` bytes per group to `capacity` groups; the new ones are zero. */
static ftk_status
group_array_grow(const struct space *space, void **array_inout, size_t each, size_t capacity)
{
    size_t had = space->group_capacity * each;
    ftk_status rc = ftk_realloc(array_inout, capacity * each);

    if (rc == FTK_OK)
        memset((uint8_t *)*array_inout + had, 0, capacity * each - had);
    return rc;
}

/* Memory for the groups that so many pages from the end would begin. */
static ftk_status
groups_reserve(struct space *space, uint64_t pages)
{
    size_t capacity = space->group_capacity == 0 ? 2 : space->group_capacity;
    uint64_t maps = 2 * ((pages >> space->group_shift) + 1);
    size_t groups = (size_t)((space->pages_end + pages + maps) >> space->group_shift) + 1;
    size_t words = ((size_t)1 << space->group_shift) / 64;
    ftk_status rc;

    if (groups <= space->group_capacity)
        return FTK_OK;
    while (capacity < groups)
        capacity *= 2;
    ftk_mutex_lock(&space->mutex);
    FTK_TRY(group_array_grow(space, (void **)&space->groups, sizeof(*space->groups), capacity));
    FTK_TRY(group_array_grow(space, (void **)&space->live, words * sizeof(uint64_t), capacity));
    FTK_TRY(group_array_grow(space, (void **)&space->avail, words * sizeof(uint64_t), capacity));
    FTK_TRY(group_array_grow(space, (void **)&space->word_lanes, words, capacity));
    space->group_capacity = capacity;
out:
    ftk_mutex_unlock(&space->mutex);
    return rc;
}

ftk_status
space_ensure(struct space *space, uint32_t count, bool reserve)
{
    while (space_must_grow(space, count, reserve)) {
        ftk_status rc = grow_now(space);
        if (rc != FTK_OK && space_must_grow(space, count, reserve))
            return rc;
    }
    /* Each lane may open a word, and a side may skip ahead within the file. */
    return groups_reserve(space, space->pages_file - space->pages_end + count +
                                     UINT64_C(64) * SPACE_LANES);
}

/* A lane goes on at the end of the file, up to the end of a word of the map. */
static void
end_open(struct space *space, uint32_t lane)
{
    uint64_t count = 64 - end_place(space, 1) % 64, room = space__end_room(space), page;

    page = end_take(space, (uint32_t)(count < room ? count : room));
    space__give(space, page, (uint32_t)(space->pages_end - page), false);
    space->cursors[lane] = page;
    space->word_lanes[page / 64] = (uint8_t)lane;
}

/* Hot, from a word worth using, from the end, or else from anywhere. */
uint64_t
space_alloc(struct space *space, uint32_t lane)
{
    bool small = space->pages_end < LANES_FROM;
    uint64_t page;

    FTK_ASSERT(free_pages(space) > 0); /* space_ensure saw to it */
    if (FTK_UNLIKELY(lane >= SPACE_LANE_SIDES)) {
        page = space__side_alloc(space, lane - SPACE_LANE_SIDES);
        if (page != UINT64_MAX)
            return page;
        lane = 0;
    }
    if (FTK_UNLIKELY(space__packs(space)) && space->pages_avail > 0) {
        page = space__first_free(space, 1);
        avail_clear(space, page);
        return page;
    }
    if (small)
        lane = 0;
    page = space__hot_take(space, lane);
    if (page == UINT64_MAX)
        page = avail_take(space, lane, word_threshold(space));
    if (page == UINT64_MAX && space__end_room(space) > 0) {
        if (small)
            return end_take(space, 1);
        end_open(space, lane);
    }
    if (page == UINT64_MAX)
        page = avail_take(space, lane, 1);
    for (lane = 0; page == UINT64_MAX && lane < SPACE_LANES; lane++)
        page = space__hot_take(space, lane);
    FTK_ASSERT(page < space->pages_end);
    return page;
}

/* The search that follows may pass all words of the map, so it is made only for many pages. */
void
space_prefer_low(struct space *space, uint32_t lane, uint64_t pages)
{
    enum { WORDS_PER_PAGE = 4 };

    space->low_pages += pages;
    if (space->low_pages * WORDS_PER_PAGE < space->pages_end / 64 || space->pages_end < LANES_FROM)
        return;
    space->low_pages = 0;
    space->cursors[lane] = 0;
}

/* ---- runs ------------------------------------------------------------------------------------ */

uint64_t
space__run_next(const uint64_t *bits, uint64_t *page_inout, uint64_t end)
{
    uint64_t from = *page_inout, to;

    while (from < end && bits[from / 64] >> (from % 64) == 0)
        from = (from | 63) + 1;
    if (from >= end)
        return 0;
    from += (uint64_t)__builtin_ctzll(bits[from / 64] >> (from % 64));
    for (to = from; to < end;) {
        uint64_t ends = ~(bits[to / 64] >> (to % 64)); /* zeros were shifted in */
        uint64_t more = ends == 0 ? 64 : (uint64_t)__builtin_ctzll(ends);
        to += more;
        if (more == 0 || to % 64 != 0)
            break;
    }
    *page_inout = from;
    return from >= end ? 0 : (to < end ? to : end) - from;
}

/* So many pages before this one are free, down to `from`. */
static uint64_t
run_before(const uint64_t *bits, uint64_t from, uint64_t page)
{
    uint64_t at = page;

    while (at > from) {
        uint64_t ends = ~(bits[(at - 1) / 64] << (63 - (at - 1) % 64));
        uint64_t more = ends == 0 ? 64 : (uint64_t)__builtin_clzll(ends);
        at -= more;
        if (more == 0 || at % 64 != 0)
            break;
    }
    return page - (at > from ? at : from);
}

/* These pages have become free: the run that they are in may be its group's longest, and then a
 * search has to come back to it. */
static void
run_grown(struct space *space, uint64_t page, uint32_t count)
{
    uint64_t group = page >> space->group_shift, behind = page + count;
    uint64_t first = page - run_before(space->avail, group << space->group_shift, page);
    uint64_t end = (group + 1) << space->group_shift, run = behind - first;

    if (behind < end && space__bit(space->avail, behind))
        run += space__run_next(space->avail, &behind, end);
    if (run > space->groups[group].run_max)
        space->groups[group].run_max = (uint32_t)run;
    if (first < space->run_from && run >= space->run_count)
        space->run_from = first;
}

/* The bits of a word at which `count` set bits in a row begin. */
static uint64_t
run_starts(uint64_t bits, uint32_t count)
{
    while (count > 1 && bits != 0) {
        bits &= bits >> count / 2;
        count -= count / 2;
    }
    return bits;
}

/* A word costs a few instructions, however many short runs it has. */
uint64_t
space__run_first(const uint64_t *bits, uint64_t word, uint64_t word_end, uint32_t count)
{
    uint64_t open = 0; /* the length of the run that ends where this word begins */

    FTK_ASSERT(count > 0);
    for (; word < word_end; word++) {
        const uint64_t clear = ~bits[word];

        if (clear == 0) {
            if (open + 64 >= count)
                return word * 64 - open;
            open += 64;
            continue;
        }
        if (open + (uint64_t)__builtin_ctzll(clear) >= count)
            return word * 64 - open;

        const uint64_t starts = count < 64 ? run_starts(bits[word], count) : 0;

        if (starts != 0)
            return word * 64 + (uint64_t)__builtin_ctzll(starts);
        open = (uint64_t)__builtin_clzll(clear);
    }
    return UINT64_MAX;
}

/* The first run of `count` free pages; UINT64_MAX: none. */
static uint64_t
run_find(struct space *space, uint32_t count)
{
    uint64_t from = count >= space->run_count ? space->run_from : 0, page = UINT64_MAX;

    while (from < space->pages_end && page == UINT64_MAX) {
        struct space_group *group = &space->groups[from >> space->group_shift];
        uint64_t end = ((from >> space->group_shift) + 1) << space->group_shift;

        if (end > space->pages_end)
            end = space->pages_end;
        if (group->avail >= count && group->run_max >= count) {
            page = space__run_first(space->avail, from / 64, (end + 63) / 64, count);
            if (page == UINT64_MAX)
                group->run_max = count - 1;
        }
        from = page == UINT64_MAX ? end : page;
    }
    space->run_from = from;
    space->run_count = count;
    FTK_ASSERT(page == UINT64_MAX || page + count <= space->pages_end);
    return page;
}

uint64_t
space__first_free(struct space *space, uint32_t count)
{
    if (count > 1)
        return run_find(space, count);
    if (space->pages_avail == 0)
        return UINT64_MAX;
    space->low_word = word_next(space, space->low_word, (space->pages_end + 63) / 64, 1);
    FTK_ASSERT(space->low_word != UINT64_MAX);
    return space->low_word * 64 + (uint64_t)__builtin_ctzll(space->avail[space->low_word]);
}

ftk_status
space__reach(struct space *space, uint64_t end)
{
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && end > space->pages_file)
        rc = grow_now(space);
    return rc != FTK_OK || end <= space->pages_end ? rc
                                                   : groups_reserve(space, end - space->pages_end);
}

void
space__take(struct space *space, uint64_t page, uint32_t count)
{
    FTK_ASSERT(page + count <= space->pages_file);
    while (space->pages_end < page + count)
        space__give(space, end_take(space, 1), 1, false);
    for (uint32_t i = 0; i < count; i++)
        avail_clear(space, page + i);
}

uint64_t
space_try_run(struct space *space, uint32_t count)
{
    uint64_t page = run_find(space, count);

    /* It looks at `avail` alone, and what an abort gives back may be most of the file. */
    if (page == UINT64_MAX && space->hot_count >= HOT_PAGES_MANY) {
        space__hot_end(space);
        page = run_find(space, count);
    }
    if (page == UINT64_MAX && end_place(space, count) + count <= space->pages_file)
        return end_take(space, count);
    if (page != UINT64_MAX)
        space__take(space, page, count);
    return page;
}

static ftk_status
run_take(struct space *space, uint32_t count, uint64_t *page_out)
{
    ftk_status rc;

    FTK_TRY(groups_reserve(space, 2 * (uint64_t)count));
    *page_out = space_try_run(space, count);
    if (*page_out != UINT64_MAX)
        goto out;
    rc = space__reach(space, end_place(space, count) + count);
    if (rc != FTK_OK) /* hot pages are the last resort */
        space__hot_end(space);
    *page_out = space_try_run(space, count);
    FTK_ASSERT(*page_out != UINT64_MAX || rc != FTK_OK);
    if (*page_out != UINT64_MAX)
        rc = FTK_OK;
out:
    return rc;
}

ftk_status
space_alloc_run(struct space *space, uint32_t count, bool reserve, uint64_t *page_out)
{
    ftk_status rc;

    FTK_ASSERT(count > 0 && count < (UINT64_C(1) << space->group_shift) - 2);
    while (!reserve && free_pages(space) < count + space__reserve(space)) {
        rc = grow_now(space);
        if (rc != FTK_OK)
            return rc;
    }
    if (count > 1)
        return run_take(space, count, page_out);
    rc = space_ensure(space, 1, reserve);
    if (rc == FTK_OK)
        *page_out = space_alloc(space, 0);
    return rc;
}

void
space__give(struct space *space, uint64_t page, uint32_t count, bool hot)
{
    FTK_ASSERT(count > 0 && page >> space->group_shift == (page + count - 1) >> space->group_shift);
    if (hot && count == 1 && !space__packs(space) && space__hot_push(space, page))
        return;
    if (page / 64 < space->low_word)
        space->low_word = page / 64;
    for (uint64_t id = page; id < page + count; id++) {
        FTK_DEBUG_ASSERT(!space__bit(space->avail, id) && !space_is_fixed(space, id));
        space->avail[id / 64] |= UINT64_C(1) << (id % 64);
    }
    space->groups[page >> space->group_shift].avail += count;
    space->pages_avail += count;
    run_grown(space, page, count);
}

void
space_unalloc(struct space *space, uint64_t page, uint32_t count)
{
    FTK_ASSERT(count > 0 && page + count <= space->pages_end);
    FTK_ASSERT(!space_is_fixed(space, page) && !space__bit(space->live, page));
    for (uint32_t i = 0; i < count; i++)
        cache_free(space->cache, page + i);
    space__give(space, page, count, true);
}

bool
space_is_full(const struct space *space)
{
    return space->grow_failed && free_pages(space) < UINT64_C(2) * RESERVE_PAGES;
}

bool
space_was_full(const struct space *space)
{
    return atomic_load_explicit(&space->was_full, memory_order_relaxed);
}

void
space_fullness_publish(struct space *space)
{
    atomic_store_explicit(&space->was_full, space_is_full(space), memory_order_relaxed);
}

uint64_t
space_room(const struct space *space)
{
    static_assert(2 * SPACE_KEPT_PAGES == RESERVE_PAGES, "a merge may borrow half of the reserve");
    return space->grow_failed ? free_pages(space) : UINT64_MAX;
}

/* ---- open, close ----------------------------------------------------------------------------- */

ftk_status
space_open(const struct space_options *options, struct space **space_out)
{
    struct space *space = NULL;
    uint64_t size = 0;
    ftk_status rc;

    *space_out = NULL;
    FTK_TRY(FTK_NEW(&space));
    ftk_mutex_init(&space->mutex);
    space->file = options->file;
    space->cache = options->cache;
    space->page_bytes = options->page_bytes;
    space->page_shift = (uint32_t)__builtin_ctz(options->page_bytes);
    space->group_shift = space->page_shift + 2;
    space->salt = options->salt;
    space->read_only = options->read_only;
    space->checkpoint = options->checkpoint;
    space__grower_init(space);
    FTK_ASSERT(options->page_bytes >= 4096 &&
               (options->page_bytes & (options->page_bytes - 1)) == 0);
    FTK_ASSERT(cache_zone_pages(cache_fast(space->cache)) == UINT64_C(1) << space->group_shift);
    FTK_TRY(ftk_file_size(options->file, &size));
    space->pages_file = size >> space->page_shift;
    FTK_TRY(space__cache_cover(space, space->pages_file));
    FTK_TRY(groups_reserve(space, 0));
    for (uint64_t page = 0; page < space__first_page(space); page++)
        space->live[page / 64] |= UINT64_C(1) << (page % 64);
    if (options->pages_end == 0) {
        space->pages_end = space__first_page(space) + 2;
        space__groups_extend(space, space->pages_end);
    } else {
        uint64_t last_group = (options->pages_end - 1) >> space->group_shift;
        /* The end may lie behind that of the file, which a close has cut: end_adjust. */
        if (options->pages_end > PAGE_ID_MAX ||
            space__map_page(space, last_group, 1) >= space->pages_file) {
            rc = FTK_FAIL(
                FTK_CORRUPT, "data.kdb is truncated: it has %llu pages, but the header says %llu",
                (unsigned long long)space->pages_file, (unsigned long long)options->pages_end);
            goto out;
        }
        if (options->pages_end <= space__map_page(space, last_group, 1)) {
            rc = FTK_FAIL(FTK_CORRUPT, "the header's end, page %llu, lies before a space map",
                          (unsigned long long)options->pages_end);
            goto out;
        }
        space->pages_end = options->pages_end;
        FTK_TRY(groups_reserve(space, 0));
        space__groups_extend(space, space->pages_end);
        FTK_TRY(space__maps_load(space, options->checkpoint, options->map_hash));
    }
    *space_out = space;
    space = NULL;
out:
    space_close(space);
    return rc;
}

ftk_status
space_detach(struct space *space, uint64_t *first_out)
{
    const uint64_t first = (uint64_t)space->group_count << space->group_shift;
    ftk_status rc;

    FTK_ASSERT(space->read_only && space->hot_count == 0 && space->limbo.count == 0);
    memset(space->avail, 0, first / 8);
    for (size_t group = 0; group < space->group_count; group++)
        space->groups[group] = (struct space_group){0};
    space->pages_avail = 0;
    space->pages_end = space->pages_file = first + 2;
    FTK_TRY(space__cache_cover(space, space->pages_file));
    FTK_TRY(groups_reserve(space, 0));
    space__groups_extend(space, space->pages_end);
    space__stats_show(space);
    *first_out = first;
out:
    return rc;
}

void
space_file_set(struct space *space, struct ftk_file *file)
{
    FTK_ASSERT(space->read_only);
    space->file = file;
}

void
space_close(struct space *space)
{
    if (space == NULL)
        return;
    space_grower_end(space);
    ftk_free(space->live);
    ftk_free(space->avail);
    ftk_free(space->word_lanes);
    space__grower_release(space);
    space__pending_release(space);
    ftk_free(space->frozen_maps);
    ftk_free(space->frozen_groups);
    ftk_free(space->groups);
    ftk_free(space->marks.items);
    ftk_free(space->marks_seen.items);
    space__hot_release(space);
    ftk_mutex_release(&space->mutex);
    ftk_free(space);
}

ftk_status
space_trim(struct space *space)
{
    uint64_t last =
        space->group_count == 0 ? 0 : space__map_page(space, space->group_count - 1, 1) + 1;
    uint64_t pages;

    space_grower_end(space);
    if (space->marks.count > 0) /* pages that are not live are read by others */
        return FTK_OK;
    if (last < space->pages_end) /* groups are begun before the first of their pages is used */
        last = space->pages_end;
    while (last > space__first_page(space) + 2 && !space__bit(space->live, last - 1))
        last--;
    FTK_ASSERT(last >= space__first_page(space) + 2);    /* the first group's map pages */
    if (space->durable_group_count > space->group_count) /* no checkpoint since a retreat: rule 8 */
        last = space__map_page(space, space->durable_group_count - 1, 1) + 1;
    /* The header's pages_end stays: ids above `last` are free and read as nothing.  The reserve
     * stays too: the next open may find the disk full. */
    pages = last + space__reserve_kept(space);
    if (pages >= space->pages_file)
        return FTK_OK;
    return ftk_file_truncate(space->file, pages << space->page_shift);
}

void
space_stats(struct space *space, struct space_stats *stats_out)
{
    ftk_mutex_lock(&space->mutex);
    *stats_out = space->shown;
    stats_out->map_bytes_written = space->map_bytes_written;
    stats_out->marks = space->marks.count;
    stats_out->mark_oldest = space->marks.count > 0 ? space->marks.items[0].high : 0;
    stats_out->pages_ahead = space__grower_added(space) >> space->page_shift;
    ftk_mutex_unlock(&space->mutex);
}
