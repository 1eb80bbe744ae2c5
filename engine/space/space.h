/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/space/space.h -- the space map: which page ids are free, and when dead pages become free.
 *
 * Two bitmaps in memory, one bit a page (32 MiB each for a file of 1 TiB with 4 KiB pages):
 *   live   reachable from the newest committed snapshot; what a checkpoint stores in the map pages
 *   avail  may be given out now
 *
 * A page lives from its birth (transaction that made it) to its death (transaction that replaced
 * it).  Dead pages go through
 *
 *     in limbo (until the snapshot that does without them is published)
 *       --> free at once, if no pinned snapshot s has birth <= s < death
 *       --> else held on the list of the newest such snapshot, looked at again when it is unpinned
 *
 * Invariants
 * 1. A page is given out only if no pinned or published snapshot and no durable header reaches it.
 * 2. live changes only together with the newest snapshot, under the mutex.
 * 3. Page ids of headers and map pages are always live, never avail.
 *
 * Locks: everything is called by the holder of the writer lock, but for space_checkpoint_* (the
 * checkpointer) and space_stats; `mutex` guards what both touch.
 */
#ifndef ENGINE_SPACE_H
#define ENGINE_SPACE_H

#include "cache/cache.h"
#include "engine/page/page_format.h"
#include "ftk/thread.h"

struct space;

/* Dead pages: [page, page + count) born together. */
struct space_extent {
    uint64_t page_count; /* page | count << 48 */
    uint64_t birth;
};
static inline struct space_extent
space_extent(uint64_t page, uint32_t count, uint64_t birth)
{
    return (struct space_extent){page | (uint64_t)count << 48, birth};
}
static inline uint64_t
space_extent_page(struct space_extent extent)
{
    return extent.page_count & PAGE_ID_MAX;
}
static inline uint32_t
space_extent_count(struct space_extent extent)
{
    return (uint32_t)(extent.page_count >> 48);
}

/* A growing list of extents. */
struct space_extents {
    struct space_extent *items;
    size_t count, capacity;
};
/* Room for `more`.  errors: FTK_NOMEM, the list is as it was. */
ftk_status space_extents_grow(struct space_extents *extents, size_t more);
static inline ftk_status
space_extents_ensure(struct space_extents *extents, size_t more)
{
    return extents->count + more <= extents->capacity ? FTK_OK : space_extents_grow(extents, more);
}
/* Add without failing: room was ensured. */
static inline void
space_extents_push(struct space_extents *extents, struct space_extent extent)
{
    FTK_ASSERT(extents->count < extents->capacity);
    extents->items[extents->count++] = extent;
}
void space_extents_release(struct space_extents *extents);

struct space_options {
    struct ftk_file *file;
    struct cache *cache;
    uint32_t page_bytes;
    uint64_t salt;       /* of checksums */
    uint64_t pages_end;  /* from the header; 0: a new file */
    uint64_t checkpoint; /* number of the header's checkpoint */
    uint64_t map_hash;   /* from the header */
    bool read_only;
};

/* errors: FTK_CORRUPT (a map page is damaged, or the maps are not those of the header). */
ftk_status space_open(const struct space_options *options, struct space **space_out);
void space_close(struct space *space);
/* Of a read-only map that has given out nothing: give out only ids from *first_out on, which lie
 * beyond all groups of the checkpoint.  errors: FTK_NOMEM. */
ftk_status space_detach(struct space *space, uint64_t *first_out);
/* Write the map of a new file, for options->checkpoint; neither the cache nor map_hash is used.
 * shapes: live has a bit for each page below pages_end, which the file has.  It is not synced. */
ftk_status space_map_make(const struct space_options *options, const uint64_t *live,
                          uint64_t *map_hash_out);

/* ---- the writer ---- */

/*
 * See that the next `count` space_alloc have a page each; may grow the file.  reserve: may use the
 * last free pages of a full disk, which are kept for deletes; others are given none of them,
 * whoever had them before.  errors: FTK_NOSPACE, FTK_IO, FTK_NOMEM.
 */
ftk_status space_ensure(struct space *space, uint32_t count, bool reserve);
/*
 * One page id, of those that were ensured.  Cannot fail, and looks at no file.  What is asked for
 * on one lane lies together in the file, 64 pages at a time: leaves of one tree are read and
 * written in long pieces then, and when they are replaced in order, whole words of the map become
 * free.
 */
enum { SPACE_LANES = 8 };
uint64_t space_alloc(struct space *space, uint32_t lane);
/*
 * The lane is about to get so many long-lived pages.  Now and then it returns to the start of the
 * file, so that these fill the lowest free words and the end of the file empties.
 */
void space_prefer_low(struct space *space, uint32_t lane, uint64_t pages);
/* count contiguous ids; those that were ensured may go into it.  errors: as space_ensure. */
ftk_status space_alloc_run(struct space *space, uint32_t count, bool reserve, uint64_t *page_out);
/* The same out of the ensured ids, without growing the file.  UINT64_MAX: there is no run. */
uint64_t space_try_run(struct space *space, uint32_t count);
/* Pages that no snapshot ever reached: free again now. */
void space_unalloc(struct space *space, uint64_t page, uint32_t count);

/*
 * For a writer that must not do I/O under a lock, what space_ensure does to the file: it would grow
 * it; grow it by *bytes_out, 0 on failure, which changes nothing that others look at; take note of
 * that, and of a failure.  The first and the last one under the lock.  Only who has the writer's
 * turn grows the file.
 */
bool space_must_grow(const struct space *space, uint32_t count, bool reserve);
ftk_status space_grow(struct space *space, uint64_t *bytes_out);
void space_grown(struct space *space, uint64_t bytes);

/* From now on another thread grows the file before the writer has to. */
void space_grow_ahead(struct space *space);

/* Ends that thread, which uses the cache.  It may be called again. */
void space_grower_end(struct space *space);

/*
 * A transaction commits: its new pages come alive (but for `dropped`, which it made and no longer
 * needs; the caller gives them back), its dead ones go into limbo.  Runs `publish` (which makes the
 * snapshot the newest) under the mutex.  dead is moved; what was not alive (only a damaged tree
 * reaches such pages) leaves dropped and dead.  Cannot fail: space_commit_prepare took the memory.
 */
ftk_status space_commit_prepare(struct space *space);
void space_commit(struct space *space, const struct space_extents *born,
                  struct space_extents *dropped, struct space_extents *dead, uint64_t death,
                  void (*publish)(void *context), void *context);

/*
 * Free what can be freed.  published: newest snapshot that readers can get, all older ones can be
 * reached only through pins; pinned[0..count): pinned snapshot ids, ascending (the durable header's
 * and the running checkpoint's are added by the space map itself).  Of those
 * that snapshots held no more are looked at than `most` and twice as many as the last transactions
 * have left: the rest is still due.
 */
void space_reclaim(struct space *space, uint64_t published, const uint64_t *pinned, size_t count,
                   size_t most);
/* True when reclaim would have something to look at. */
bool space_reclaim_due(const struct space *space, uint64_t published);
/* Few pages are left that can be had without growing the file, and the file cannot grow. */
bool space_is_full(const struct space *space);
/* For any thread: space_is_full at the last commit, attempt to grow, or space_fullness_publish. */
bool space_was_full(const struct space *space);
/* Update what space_was_full returns.  Like space_is_full, it needs the writer lock. */
void space_fullness_publish(struct space *space);
/* The pages that a database of so many pages keeps free for deletes.  Any thread. */
uint64_t space_reserve_for(const struct space *space, uint64_t pages);
/* The number of page ids that have been given out at some time. */
uint64_t space_pages_end(const struct space *space);
/* Under the mutex, as in a `publish` callback: the number of live pages. */
uint64_t space_pages_live(const struct space *space);
/* The free pages, including the reserve, if the file could not grow.  Otherwise UINT64_MAX. */
uint64_t space_room(const struct space *space);
/* The free pages of a full disk that only deletes and a replay get.  A merge may borrow the rest of
 * the reserve. */
enum { SPACE_KEPT_PAGES = 256 };
/* From any thread: has a full disk kept the file from growing since the last call? */
bool space_refusal_take(struct space *space);

/* For checks, between begin and end (under the mutex): is the page live; is it a header or map
 * page, which no tree reaches? */
void space_compare_begin(struct space *space);
void space_compare_end(struct space *space);
bool space_is_live(const struct space *space, uint64_t page);
/* Of 64 pages from a multiple of 64 on: those that are live, a bit each.  Any thread. */
uint64_t space_live_bits(struct space *space, uint64_t first);
bool space_is_fixed(const struct space *space, uint64_t page);

/* By the writer: all of these ids have been given out at some time. */
bool space_has(const struct space *space, uint64_t page, uint32_t count);
/* Expensive; by the writer between two calls.  What does not agree, NULL: all does. */
const char *space_check(struct space *space);
/* Neither live nor free: the writer has made these pages, or they wait for reuse. */
bool space_is_given_out(struct space *space, uint64_t page, uint32_t count);

/* What the map of a group that this checkpoint wrote adds to the hash in a header. */
uint64_t space_group_hash(uint64_t group, uint64_t checkpoint);

/* ---- the end is given back (README.md, rules 6 to 8); by one thread at a time ---- */

/* Between two transactions: from now on the first free pages of the file are given out. */
void space_pack_begin(struct space *space);
void space_pack_end(struct space *space); /* needs no writer's turn */
struct space_plan {
    uint64_t cut, end; /* page ids; the cut is a multiple of 64 */
    uint64_t pages;    /* that are live between them */
};
/* The lowest cut that has room in front for what is live behind it, pages_max at most. */
struct space_plan space_plan(const struct space *space, uint64_t pages_max);
/* The next 64 pages from `first` on, a multiple of 64, of which a tree reaches some; `end` or more:
 * there are none before it.  Any thread. */
uint64_t space_live_next(struct space *space, uint64_t first, uint64_t end);
/* So many runs of `count` pages each are free in front of page `end`. */
bool space_fits_before(struct space *space, uint32_t runs, uint32_t count, uint64_t end);
/* Between two transactions: the free pages at the end, and their groups, leave the map. */
void space_retreat(struct space *space);
/* Whether space_cut_begin and space_trim keep only the small reserve (rule 4). */
void space_reserve_shorten(struct space *space, bool shortened);
/* Between two transactions, behind a checkpoint that began after the last retreat: what the file
 * has beyond its pages and the reserve is given up. */
void space_cut_begin(struct space *space);
/* Behind that, without the writer's turn: the file loses a piece of it, unless it has grown into
 * that again.  errors: FTK_IO, which does no harm. */
ftk_status space_cut(struct space *space, bool *done_out);

/* ---- checkpoints that others read (engine/open/durable_pin.h) ---- */

/* Some snapshots from `low` to `high` are read by others; what `high` reaches is kept for them. */
struct space_mark {
    uint64_t low, high;
};
/*
 * Before the first transaction: snapshots up to `newest`, below the durable one, are being read.
 * Keep the free pages that have a bit in `pages`, or all free pages if it is NULL.
 * errors: FTK_NOMEM.
 */
ftk_status space_marks_inherit(struct space *space, uint64_t newest, const uint64_t *pages);
/* By the checkpointer: forget those that are not marked any more, and take the memory for one
 * more.  errors: FTK_NOMEM. */
ftk_status space_marks_review(struct space *space);
/* Of a map that is only read: it becomes what `newer` is, which is left with the old one's memory,
 * to be closed.  `publish` runs under the mutex. */
void space_follow(struct space *space, struct space *newer, void (*publish)(void *context),
                  void *context);

/* ---- the checkpointer ---- */

/* Begin: freeze the live map as of now; `pin` runs under the mutex (it takes the newest snapshot
 * and returns its id, which is pinned from here to space_checkpoint_end). */
ftk_status space_checkpoint_begin(struct space *space, uint64_t checkpoint,
                                  uint64_t (*pin)(void *context), void *context);
/* Write the frozen map pages; *pages_end_out and *map_hash_out go into the header. */
ftk_status space_checkpoint_write(struct space *space, struct ftk_iobufs *bufs,
                                  uint64_t *pages_end_out, uint64_t *map_hash_out);
/* ok: the header is durable: this checkpoint's snapshot replaces the last one's pin, which stays
 * when the file has a mark of it.  space_marks_review came before. */
void space_checkpoint_end(struct space *space, bool ok);
/* The snapshot of the header found at opening is durable. */
void space_set_durable(struct space *space, uint64_t snapshot);
/* At a clean close, after the last checkpoint: cut the file behind the last live page and what is
 * kept for a full disk. */
ftk_status space_trim(struct space *space);

struct space_stats {
    uint64_t pages_end, pages_file, pages_live, pages_avail, pages_pending;
    uint64_t pages_ahead; /* that the file has beyond pages_file: not taken over yet */
    uint64_t map_bytes_written;
    uint64_t marks, mark_oldest; /* older checkpoints that are kept for others; 0: none */
};
void space_stats(struct space *space, struct space_stats *stats_out);

#endif
