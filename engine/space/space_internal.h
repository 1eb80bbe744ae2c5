/* SPDX-License-Identifier: Apache-2.0 */
/* engine/space/space_internal.h -- shared by the files of this folder. */
#ifndef ENGINE_SPACE_INTERNAL_H
#define ENGINE_SPACE_INTERNAL_H

#include "engine/space/space.h"
#include "ftk/job.h"

enum { SPACE__RESERVE_PAGES = 512 }; /* at most, for deletes and checkpoints on a full disk */

struct space_group {
    uint64_t copy_checkpoint[2]; /* number in each map copy; 0: never written */
    uint32_t avail;              /* bits set in `avail` */
    uint32_t run_max;            /* no run of avail bits is longer */
    bool dirty;                  /* live changed since the last frozen map */
};

/* Dead pages waiting for the snapshot to be unpinned (held), or to be left behind (limbo). */
struct space_batch {
    uint64_t snapshot; /* held: the pin; limbo: the death */
    uint64_t *deaths;  /* held: one for each extent; limbo: NULL (all die at `snapshot`) */
    struct space_extents extents;
    struct space_batch *full; /* held: more of the same pin.  One long list would have to be copied
                                 when it grows, for milliseconds */
};
struct space_batches {
    struct space_batch *items;
    size_t count, capacity;
};

struct space_marks { /* ascending */
    struct space_mark *items;
    size_t count, capacity;
};

struct space_hot {
    uint64_t *pages;
    size_t count, capacity;
};

struct space_grower { /* space_grow.c */
    struct ftk_mutex mutex;
    struct ftk_cond changed;
    struct ftk_job job;
    bool enabled, tried;          /* the writer's */
    bool asked;                   /* guarded by the mutex, as what follows */
    bool by_writer;               /* he grows the file: from space_grow to space_grown */
    uint64_t bytes;               /* length of the file that is to grow */
    uint64_t step, asked_ns;      /* by so much; and when that was asked for */
    uint64_t added;               /* by the thread; not taken over yet */
    uint64_t claimed;             /* no cut makes the file shorter than this */
    uint64_t cut_to;              /* the length that a cut under way leaves; 0: there is none */
};

struct space {
    struct ftk_file *file;
    struct cache *cache;
    uint32_t page_bytes;
    uint32_t page_shift;
    uint32_t group_shift; /* pages of a group = 1 << group_shift */
    uint64_t salt;
    bool read_only;

    struct ftk_mutex mutex;
    /* guarded by the mutex */
    uint64_t *live; /* for group_capacity groups, as are `avail` and `word_lanes` */
    struct space_group *groups;
    size_t group_count, group_capacity;
    uint64_t pages_live;
    uint64_t durable, checkpointing; /* pinned snapshot ids; 0: none */
    struct space_marks marks;        /* changed by the checkpointer alone */
    uint64_t checkpoint;             /* number of the one under way or last */
    uint8_t *frozen_maps;            /* map pages of the frozen groups, one after the other */
    uint32_t *frozen_groups;
    size_t frozen_count;
    size_t frozen_group_count; /* all that the header will have, changed or not */
    uint64_t frozen_pages_end;
    uint64_t frozen_hash;
    uint64_t map_hash;          /* sum over all groups as of the durable header, */
    size_t durable_group_count; /* which has so many */
    uint64_t map_bytes_written;
    struct space_stats shown; /* as of the last commit */

    /* the writer's */
    uint64_t *avail;
    uint64_t pages_end, pages_file;
    uint64_t pages_avail;
    uint64_t cursors[SPACE_LANES]; /* next fit: page id in the word being used */
    uint64_t low_pages;            /* of space_prefer_low, since a lane last returned */
    uint32_t scan_threshold; /* the last look for a word with so many free pages was in vain ... */
    uint64_t scan_avail;     /* ... and another makes no sense before so many pages are free */
    uint64_t hot_birth;      /* pages born after this snapshot are not on disk: reuse them first */
    struct space_hot hot[SPACE_LANES]; /* space_hot.c */
    size_t hot_count;                  /* of all lanes */
    uint8_t *word_lanes;               /* for each 64 pages, the lane that opened them last */
    /* No run of run_count free pages begins before the page run_from. */
    uint64_t run_from;
    uint32_t run_count;
    bool grow_failed;
    bool reserve_is_short; /* of space_reserve_shorten */
    _Atomic bool refused; /* the disk had no space to grow; space_refusal_take clears it */
    _Atomic bool was_full;
    _Atomic bool packs;   /* rule 6; it orders nothing, and may end at any moment */
    _Atomic bool has_sides; /* see space_sides_use */
    uint64_t low_word;    /* no word of `avail` before this one has a free page */
    struct space_grower grower;
    struct space_batches limbo, held;
    struct space_extents spare; /* an empty list from limbo, for the next transaction's deaths */
    uint64_t pages_pending;
    struct space_marks marks_seen; /* by the last reclaim */
};

static inline uint64_t
space__first_page(const struct space *space)
{
    return HEADER_REGION_BYTES / space->page_bytes;
}
static inline uint64_t
space__map_page(const struct space *space, uint64_t group, unsigned copy)
{
    return (group << space->group_shift) + (group == 0 ? space__first_page(space) : 0) + copy;
}
static inline bool
space__packs(const struct space *space)
{
    return atomic_load_explicit(&space->packs, memory_order_relaxed);
}
static inline bool
space__bit(const uint64_t *bits, uint64_t i)
{
    return bits[i / 64] >> (i % 64) & 1;
}

/* Map pages before this one, without those of the first group. */
static inline uint64_t
space__maps_before(const struct space *space, uint64_t page)
{
    uint64_t group = page >> space->group_shift;
    uint64_t in_group = page & ((UINT64_C(1) << space->group_shift) - 1);

    return group == 0 ? 0 : 2 * (group - 1) + (in_group < 2 ? in_group : 2);
}
/* Pages that the file has behind the last one given out; map pages do not count. */
static inline uint64_t
space__end_room(const struct space *space)
{
    uint64_t from = space->pages_end, to = space->pages_file;

    FTK_ASSERT(from <= to);
    return to - from - (space__maps_before(space, to) - space__maps_before(space, from));
}
/* The reserve of a file that is being written, and what a truncation leaves of it: rule 4. */
uint64_t space__reserve(const struct space *space);
uint64_t space__reserve_kept(const struct space *space);
/* The first run of set bits that begins or goes on at *page_inout or behind it, and before `end`:
 * where it begins, and how long it is there; 0: none. */
uint64_t space__run_next(const uint64_t *bits, uint64_t *page_inout, uint64_t end);
/* Where the first `count` set bits in a row begin, within these words; UINT64_MAX: nowhere. */
uint64_t space__run_first(const uint64_t *bits, uint64_t word, uint64_t word_end, uint32_t count);
/* Where the first `count` free pages in a row begin, hot ones aside; UINT64_MAX: nowhere. */
uint64_t space__first_free(struct space *space, uint32_t count);
/* Pages of one group are free; hot: likely to be in the cache, and so the next to be given out. */
void space__give(struct space *space, uint64_t page, uint32_t count, bool hot);
/* Grow the file to at least `end` pages, and reserve the memory of their groups. */
ftk_status space__reach(struct space *space, uint64_t end);
/* Allocate these pages of one group.  They are free and not hot, or the file has them past
 * pages_end.  The pages that this skips become free. */
void space__take(struct space *space, uint64_t page, uint32_t count);
/* One page on the side, without growing the file.  UINT64_MAX: there is none. */
uint64_t space__side_alloc(struct space *space, uint32_t side);
/* False: no memory to note it. */
bool space__hot_push(struct space *space, uint64_t page);
/* UINT64_MAX: the lane has none. */
uint64_t space__hot_take(struct space *space, uint32_t lane);
void space__hot_end(struct space *space); /* all become free pages like others */
void space__hot_release(struct space *space);
/* By the writer, who has taken pages at the end: a thread makes the file longer if that is due. */
void space__grow_soon(struct space *space);
/* By the writer: no growth is under way, and pages_file has what the thread has added. */
void space__grower_wait(struct space *space);
uint64_t space__grower_added(struct space *space); /* bytes that are not taken over yet */
void space__grower_init(struct space *space);
void space__grower_release(struct space *space);
/* Let the cache address a file of so many pages, and the rest of its last group. */
ftk_status space__cache_cover(struct space *space, uint64_t pages);
/* Begin groups up to the one holding page id `end` - 1; there is memory for them. */
void space__groups_extend(struct space *space, uint64_t end);
ftk_status space__maps_load(struct space *space, uint64_t checkpoint, uint64_t map_hash);
/* Under the mutex: marks_seen is as marks.  False: no memory. */
bool space__marks_see(struct space *space);
/* Behind a durable header, without the mutex: the snapshot before it stays if it is marked. */
void space__marks_add(struct space *space);
void space__pending_release(struct space *space);
void space__stats_show(struct space *space); /* under the mutex */

#endif
