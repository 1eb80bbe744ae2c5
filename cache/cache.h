/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache.h -- page cache: a table by page id has each page's state and frame.  Pages of large
 * values have no frames: they lie at their offset in a zone of the file (after Leis et al.,
 * "Virtual-Memory Assisted Buffer Management", SIGMOD 2023).
 * Rules and lock order: cache/README.md.
 *
 * One 32-bit atomic word of state per page; cache_state.c has the table of its moves:
 *
 *     ABSENT --fetch--> READING --verified--> RESIDENT <--rescue-- EVICTING --> LEAVING --> ABSENT
 *        \                                      ^   ^ \--evictor marks--^   (epochs)  (discard)
 *         \--new (contents irrelevant)--> FRESH-/
 *                                         dirty, free
 *
 * and the write of a page: DIRTY -> DIRTY | SEALING -> WRITING -> clean, or DIRTY again when it
 * fails.
 * Other flags: REF (second chance), RAW (part of a large value: no page header, not sealed on
 * write, verified by who reads it), VALUES, SCANNED, FREE (its life is over), WAITED; a pin count.
 *
 * Invariants
 * 1. A RESIDENT page stays where it is while it is pinned, DIRTY, SEALING, WRITING, or while any
 *    slot that entered before the page was marked EVICTING has not left (epochs).  A FRESH page
 *    stays.
 * 2. No slot is inside an epoch while it waits for memory or for I/O (the one exception, in a
 *    damaged file, stands at cache_new).
 * 3. A DIRTY page whose contents may still change is never written by another thread than the one
 *    that changes it: `seal` refuses it.
 * 4. What is charged (all databases of the process) <= the limit, at all times; but a limit just
 *    lowered is reached as fast as pages become clean, and a writer whose reserve was recalled for
 *    others may be over it by the pages of one operation.  Charged are all pages that are not
 *    ABSENT (one that is EVICTING may stay so until memory is wanted), the writer's reserve, and
 *    the tables.  Frames that no page has keep their memory within the same limit.
 * 5. Who sees a page RESIDENT sees contents that were verified since they were read, or made here.
 * 6. A page that is FREE is used by nobody and no read of it begins, until cache_new begins its
 *    next life.
 */
#ifndef CACHE_CACHE_H
#define CACHE_CACHE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "ftk/iobuf.h"
#include "ftk/log.h"
#include "ftk/stall.h"

struct cache;

enum {
    CACHE_STATE_MASK = 7, /* one of the states below */
    CACHE_ABSENT = 0,
    CACHE_READING = 1,
    CACHE_RESIDENT = 2,
    CACHE_EVICTING = 3,
    CACHE_LEAVING = 4, /* being discarded by the evictor: as good as ABSENT, but wait */
    CACHE_FRESH = 5,   /* from cache_new until cache_dirty or cache_free: resident, not evictable */
    CACHE_DIRTY = 1 << 3,   /* contents newer than what was handed to the file */
    CACHE_WRITING = 1 << 4, /* a write is under way, of this life of the page or of the last one */
    CACHE_REF = 1 << 5,
    CACHE_RAW = 1 << 6,
    CACHE_WAITED = 1 << 7,  /* someone sleeps until READING or LEAVING ends */
    CACHE_VALUES = 1 << 8,  /* only while DIRTY: see cache_dirty_values */
    CACHE_SCANNED = 1 << 9, /* fetched by a scan, and by nobody else since: no second chance */
    CACHE_SEALING =
        1 << 10,          /* the write pass is in `seal`: microseconds, and it waits for nobody */
    CACHE_FREE = 1 << 11, /* from cache_free to cache_new */
    CACHE_PIN_ONE = 1 << 12, /* pins in the upper 20 bits */
};

/*
 * A page's pins, which count to 2^20: up to 2^19 by grants (cache_lend; each is a page of at least
 * 4 KiB), up to 2^18 by what asks cache_pins_many first, and 2^18 are left for the calls at hand
 * and the newest leaf or run of each open transaction.
 */
enum { CACHE_PINS_MOST = 1 << 18 };
#define CACHE_LENT_BYTES_MAX (UINT64_C(4096) << 19)

enum { CACHE_SLOT_LABEL_WORDS = 4 };

/* What one user of the cache (a transaction) announces to others, in cache lines of its own. */
struct cache_slot {
    _Alignas(64) _Atomic uint64_t epoch; /* 0: outside; else the epoch it entered in */
    _Atomic uint64_t snapshot;           /* the engine's: the pinned snapshot's id, 0 when none */
    _Atomic uint64_t page;               /* of cache_slot_pin; 0: none */
    _Atomic uint64_t hits;               /* of all who have had it: cache_hit */
    struct cache__board *board;          /* where it hangs: see cache_slots.c */
    uint32_t number;                     /* on the board */
    _Atomic uint32_t thread; /* the engine's, as what follows: who pins, and since when */
    _Atomic uint64_t since_ns;
    _Atomic uint64_t label[CACHE_SLOT_LABEL_WORDS];
    _Atomic uint64_t root_mark; /* of `snapshot`, and set before it */
};

struct cache_request;

struct cache_options {
    struct ftk_file *file;
    struct ftk_iobufs *bufs;
    const struct ftk_log *log;
    struct ftk_stalls *stalls; /* may be NULL */
    uint32_t page_bytes;       /* power of two, 4096..65536 */
    uint64_t pages;            /* page ids at first; see cache_grow */
    /* Called after a read of a page that is not RAW, before anyone sees it: FTK_OK, FTK_CORRUPT.
     * Any thread, inside no epoch. */
    ftk_status (*verify)(void *context, uint64_t page_id, const void *page);
    /* Called with SEALING set before a page that is not RAW is written: set its checksum and return
     * true; false: this pass does not write it (born after `limit`, may still change).  It must
     * wait for nobody: cache_new of this page spins meanwhile. */
    bool (*seal)(void *context, uint64_t page_id, void *page, uint64_t limit);
    /* May be NULL.  Of the 64 pages from `first` on, a multiple of 64, those that are in use, a bit
     * each: while there is memory some of them are read with one that was missed.  Called from any
     * thread, inside no epoch. */
    uint64_t (*in_use)(void *context, uint64_t first);
    void *context;
    /* May be NULL.  Memory is wanted and all of it is dirty: start cleaning.  Called from any
     * thread, with locks of the cache held: only wake someone up.  (checkpointer_open asks for the
     * same on its own account; an engine with a checkpointer needs no hook.) */
    void (*pressure)(void *context);
    const struct cache_request *request; /* of its database (cache_limit.h); may be NULL */
};

/* A table by page id, in chunks that double in size (cache_tables.c). */
enum { CACHE_CHUNKS = 64, CACHE_CHUNK_PAGES_MIN = 1 << 14 };
struct cache_table {
    uintptr_t origins[CACHE_CHUNKS]; /* where page id 0 would be if the chunk began with it */
};

struct cache_entry {
    _Atomic uint32_t state;
    _Atomic uint32_t frame; /* 0: it has none.  Ordered by the moves of the state */
};

/* The parts that the inline fast path needs; the rest is private to the folder. */
struct cache_fast {
    uintptr_t frame_base;                /* where frame 0 would be */
    _Atomic(_Atomic uint32_t *) guesses; /* see cache_guess */
    _Atomic uint32_t guess_count;        /* in use: a power of two, that grows with the frames */
    uint32_t page_shift;
    _Atomic uint64_t *epoch_now; /* the global epoch, >= 1 */
    _Atomic uint64_t pages_max;  /* page ids below this have an entry; it only grows */
    _Atomic uintptr_t low, high; /* all pages lie between these addresses, among other mappings */
    /* The origin of the entries' chunk, for each CACHE_CHUNK_PAGES_MIN ids.  Every descent reads
     * it, and a shift is quicker than cache_chunk. */
    _Atomic(const uintptr_t *) entry_origins;
    struct cache_table entries;
};

static inline uint64_t
cache_chunk(uint64_t page_id)
{
    return 63 - (uint64_t)__builtin_clzll(page_id | (CACHE_CHUNK_PAGES_MIN - 1));
}

/* The element of a page id below pages_max.  offset: of the element, in the table as a whole. */
static inline void *
cache_table_at(const struct cache_table *table, uint64_t page_id, uint64_t offset)
{
    return (void *)(table->origins[cache_chunk(page_id)] + offset);
}

static inline struct cache_entry *
cache_entry(const struct cache_fast *fast, uint64_t page_id)
{
    const uintptr_t *origins = atomic_load_explicit(&fast->entry_origins, memory_order_acquire);

    return (struct cache_entry *)(origins[page_id / CACHE_CHUNK_PAGES_MIN] +
                                  page_id * sizeof(struct cache_entry));
}

/* The same for any page id: those from pages_max on share an entry that is always ABSENT. */
static inline struct cache_entry *
cache_entry_checked(const struct cache_fast *fast, uint64_t page_id)
{
    static struct cache_entry none;

    return FTK_LIKELY(page_id < fast->pages_max) ? cache_entry(fast, page_id) : &none;
}

static inline uint32_t
cache_entry_frame(struct cache_entry *entry)
{
    return atomic_load_explicit(&entry->frame, memory_order_relaxed);
}

static inline _Atomic uint32_t *
cache_state(const struct cache_fast *fast, uint64_t page_id)
{
    return &cache_entry(fast, page_id)->state;
}

ftk_status cache_open(const struct cache_options *options, struct cache **cache_out);
/* Raise pages_max to at least `pages`.  Any thread.  errors: FTK_NOMEM. */
ftk_status cache_grow(struct cache *cache, uint64_t pages);
/*
 * Before the first page is used: pages from `first` on, the start of a zone, belong to a second
 * file.  `file_open` gets the options' context, and creates that file before the first write pass.
 * The cache closes it.
 */
void cache_spill_from(struct cache *cache, uint64_t first,
                      ftk_status (*file_open)(void *context, struct ftk_file **file_out));
/* Nothing may be pinned or under way; dirty pages are dropped.  NULL is fine. */
void cache_close(struct cache *cache);
const struct cache_fast *cache_fast(struct cache *cache);
struct ftk_stalls *cache_stalls(const struct cache *cache);

/* The process-wide limit in bytes, shared by all caches (cache_limit.h). */
ftk_status cache_limit_set(uint64_t bytes);
uint64_t cache_limit(void);

/*
 * Readers may keep pages pinned beyond the call that needed them: all readers of the process
 * together an eighth of the limit, so that evicting always finds others, and CACHE_LENT_BYTES_MAX
 * (cache/README.md, rule 15).
 * This grants up to `pages` more and returns how many; nothing is pinned by it.
 */
uint32_t cache_lend(struct cache *cache, uint32_t pages);
void cache_lend_end(struct cache *cache, uint32_t pages); /* grants are given back */
bool cache_lends_too_much(void); /* the limit was lowered: whoever sees it gives grants back */

ftk_status cache_slot_take(struct cache *cache, struct cache_slot **slot_out);
void cache_slot_give(struct cache_slot *slot); /* outside an epoch; clears snapshot */
/* The first taken slot behind this one (NULL: of all); NULL: there are no more.  Who changes
 * something first and then walks meets every slot whose user has not seen the change. */
struct cache_slot *cache_slot_next(struct cache *cache, struct cache_slot *slot);
/* The highest `snapshot` of those slots, and their number. */
uint64_t cache_slots_highest(struct cache *cache, uint32_t *count_out);

/* For the statistics: so many pages were there.  The slot is one thread's, so this is a plain
 * addition in a line that the thread has anyway. */
static inline void
cache_hit(struct cache_slot *slot, uint64_t pages)
{
    pages += atomic_load_explicit(&slot->hits, memory_order_relaxed);
    atomic_store_explicit(&slot->hits, pages, memory_order_relaxed);
}

static inline void
cache_enter(const struct cache_fast *fast, struct cache_slot *slot)
{
    /* The store must be visible before any state is looked at: on x86-64 it is an xchg. */
    atomic_store_explicit(&slot->epoch, atomic_load_explicit(fast->epoch_now, memory_order_relaxed),
                          memory_order_seq_cst);
#if !defined(__x86_64__)
    atomic_thread_fence(memory_order_seq_cst);
#endif
}

static inline void
cache_leave(struct cache_slot *slot)
{
    atomic_store_explicit(&slot->epoch, 0, memory_order_release);
}

static inline uint32_t
cache_frame(const struct cache_fast *fast, uint64_t page_id)
{
    return cache_entry_frame(cache_entry(fast, page_id));
}

static inline uint8_t *
cache_frame_address(const struct cache_fast *fast, uint64_t frame)
{
    return (uint8_t *)(fast->frame_base + (frame << fast->page_shift));
}

/* Where a page is likely to be, for the processor's prefetch alone: it need not be resident. */
static inline uint8_t *
cache_address_hint(const struct cache_fast *fast, uint64_t page_id)
{
    return cache_frame_address(fast, cache_frame(fast, page_id));
}

/* Of a page that is not RAW.  Ask only when the page is known to stay (invariant 1), and forget it
 * when that ends: a page that comes back is in another frame. */
static inline uint8_t *
cache_address(const struct cache_fast *fast, uint64_t page_id)
{
    FTK_DEBUG_ASSERT(page_id < fast->pages_max && cache_frame(fast, page_id) != 0);
    return cache_address_hint(fast, page_id);
}

/*
 * Who goes from a page to a child waits for memory three times: for the reference, for the child's
 * frame in the table, for the child.  A guess is the frame that the last one found behind this
 * entry, so the processor can fetch the child beside the other two.  Anybody may store a frame's
 * number there, and several entries share a guess: it serves prefetches, and nothing else.
 */
static inline _Atomic uint32_t *
cache_guess(const struct cache_fast *fast, uint64_t page_id, uint32_t entry)
{
    /* The count first: the table is at least as large as any count published before it is read. */
    uint32_t count = atomic_load_explicit(&fast->guess_count, memory_order_acquire);
    _Atomic uint32_t *guesses = atomic_load_explicit(&fast->guesses, memory_order_relaxed);

    return &guesses[((page_id * UINT64_C(0x9e3779b97f4a7c15) >> 32) + entry) & (count - 1)];
}

/* Pages of a zone (cache_zones.c).  The space map's groups have the same size. */
static inline uint64_t
cache_zone_pages(const struct cache_fast *fast)
{
    return UINT64_C(4) << fast->page_shift;
}

/* These pages can be a run: they exist and lie in one zone.  count >= 1. */
static inline bool
cache_run_fits(const struct cache_fast *fast, uint64_t first, uint64_t count)
{
    uint64_t end = fast->pages_max;

    return first < end && count <= end - first &&
           (first ^ (first + count - 1)) < cache_zone_pages(fast);
}

/* Of RAW pages, from this one on.  It holds while any page of their run is known to stay. */
uint8_t *cache_run_address(const struct cache_fast *fast, uint64_t page_id);

bool cache_contains_slow(const struct cache_fast *fast, const void *address);

/* It lies where this cache has its pages. */
static inline bool
cache_contains(const struct cache_fast *fast, const void *address)
{
    return (uintptr_t)address < atomic_load_explicit(&fast->high, memory_order_relaxed) &&
           (uintptr_t)address >= atomic_load_explicit(&fast->low, memory_order_relaxed) &&
           cache_contains_slow(fast, address);
}
/* Which byte of the file it is, if its page stays; false: none.  Any address may be asked for. */
bool cache_locate(const struct cache *cache, const void *address, uint64_t *offset_out);

/* Slow part of cache_use: rescues an EVICTING page; false when the page must be fetched. */
bool cache_use_slow(const struct cache_fast *fast, uint64_t page_id);

/* Inside an epoch: true when the page is resident and stays so until the slot leaves.  False: fetch
 * it; which says what is wrong if it is FREE, or part of a large value. */
static inline bool
cache_use_entry(const struct cache_fast *fast, struct cache_entry *entry, uint64_t page_id)
{
    uint32_t state = atomic_load_explicit(&entry->state, memory_order_acquire);
    if (FTK_LIKELY((state & (CACHE_STATE_MASK | CACHE_REF | CACHE_RAW)) ==
                   (CACHE_RESIDENT | CACHE_REF)))
        return true;
    return cache_use_slow(fast, page_id);
}

static inline bool
cache_use(const struct cache_fast *fast, uint64_t page_id)
{
    return cache_use_entry(fast, cache_entry(fast, page_id), page_id);
}

/* Inside an epoch and after cache_use: keep the page beyond the epoch. */
static inline void
cache_pin(const struct cache_fast *fast, uint64_t page_id)
{
    uint32_t before =
        atomic_fetch_add_explicit(cache_state(fast, page_id), CACHE_PIN_ONE, memory_order_acquire);
    FTK_ASSERT(before < UINT32_MAX - CACHE_PIN_ONE);
}

/* What a program may do as often as it likes (hold a value, leave a cursor open) asks before it
 * pins the page once more, and is refused: the other half is for the calls at hand. */
static inline bool
cache_pins_many(const struct cache_fast *fast, uint64_t page_id)
{
    return atomic_load_explicit(cache_state(fast, page_id), memory_order_relaxed) / CACHE_PIN_ONE >=
           CACHE_PINS_MOST;
}

static inline void
cache_unpin(const struct cache_fast *fast, uint64_t page_id)
{
    uint32_t before =
        atomic_fetch_sub_explicit(cache_state(fast, page_id), CACHE_PIN_ONE, memory_order_release);
    FTK_ASSERT(before >= CACHE_PIN_ONE);
}

/* cache_pin and cache_unpin, for a page other than 0 that is not freed meanwhile.  The slot holds
 * one such pin as a hazard pointer, so that readers of a hot page do not write to its state. */
static inline void
cache_slot_pin(const struct cache_fast *fast, struct cache_slot *slot, uint64_t page_id)
{
    if (atomic_load_explicit(&slot->page, memory_order_relaxed) == 0)
        atomic_store_explicit(&slot->page, page_id, memory_order_release);
    else
        cache_pin(fast, page_id);
}
static inline void
cache_slot_unpin(const struct cache_fast *fast, struct cache_slot *slot, uint64_t page_id)
{
    if (atomic_load_explicit(&slot->page, memory_order_relaxed) == page_id)
        atomic_store_explicit(&slot->page, 0, memory_order_release);
    else
        cache_unpin(fast, page_id);
}

enum { CACHE_SCAN = 1 /* read by a scan: among the first to be evicted */ };

/* Memory for so many pages that are going to be fetched, charged already: neither another thread
 * nor a limit that falls takes it away before.  None: {0}. */
struct cache_room {
    uint64_t pages;
};
/* Outside an epoch.  False, with nothing taken, where memory cannot be had by evicting.  patient:
 * as of cache_try_reserve. */
bool cache_room_take(struct cache *cache, size_t count, bool patient, struct cache_room *room_out);
void cache_room_give(struct cache *cache, struct cache_room *room); /* what was not used of it */

/*
 * Outside an epoch: make the page resident (reading it when absent, evicting others when memory is
 * short) and pin it.  Page ids at or above pages_max are FTK_CORRUPT (a reference that cannot be).
 * errors: FTK_IO, FTK_CORRUPT (does not verify, past the end of the file, FREE, or RAW), FTK_NOMEM
 * (everything is pinned or dirty and nothing gets clean).
 */
ftk_status cache_fetch(struct cache *cache, uint64_t page_id, unsigned flags);
/* The same for the writer, into room taken before, which may be none; NULL: for anyone else. */
ftk_status cache_fetch_in(struct cache *cache, uint64_t page_id, unsigned flags,
                          struct cache_room *room);
/* A page that is missed brings those around it: there is memory enough. */
bool cache_reads_around(struct cache *cache);
/*
 * The same for a run of pages of a large value (RAW).  `verify` is called for each page that had to
 * be read, before anyone can see it RESIDENT, possibly on other threads; so who finds such a page
 * in the cache need not verify it.  It may look at pages of the tail: they are there before the
 * others, and those of the tail behind its first page before that one.
 */
struct cache_run {
    uint64_t first, count; /* count >= 1 */
    uint64_t tail; /* so many pages at its end are needed to verify the others; 0: the caller has
                      pinned what is needed */
    ftk_status (*verify)(void *context, uint64_t page_id, const void *page); /* NULL: none */
    void *context;
    struct cache_room *room; /* the writer's, taken before; NULL: anyone else reads */
};
ftk_status cache_fetch_run(struct cache *cache, const struct cache_run *run);
void cache_unpin_run(struct cache *cache, uint64_t first, uint64_t count);
/* Pin all of these pages, which are a run's if `raw`, if that takes no read; else none: false. */
bool cache_pin_resident(struct cache *cache, uint64_t first, uint64_t count, bool raw);
/*
 * Outside an epoch: read whole runs that are going to be wanted, with I/Os under way together, and
 * wait for them.  Nothing is pinned.  Best effort: a run is left out if it is longer than
 * CACHE_RUN_SHORT_BYTES, if some page of it is not ABSENT, or if evicting gives no memory for it
 * within a sixteenth of the limit.  Pages that cannot be read or verified stay ABSENT: who fetches
 * them gets the error.
 *
 * shapes: runs[count], count <= CACHE_RUNS_MAX, in any order, and they may overlap.  `verify` is
 *         not NULL and may look at the run from its page on; `tail` and `room` are not used.
 */
enum { CACHE_RUNS_MAX = 128, CACHE_RUN_SHORT_BYTES = 1 << 20 };
void cache_read_runs(struct cache *cache, const struct cache_run *runs, size_t count);
/*
 * Who needs several pages at once (`need`, about) and found that they push each other out, or are
 * pushed out by others, waits for his turn, outside an epoch and with none of them pinned; then he
 * may keep those that he has while he waits for memory for more (cache/cache_turn.c).  errors:
 * FTK_NOMEM (it could not be had for others who need no more): it is not his turn.
 */
ftk_status cache_turn_take(struct cache *cache, uint64_t need);
void cache_turn_give(uint64_t need, bool failed); /* failed: for want of memory.  Legal anywhere */
/* Outside an epoch: read all absent pages of ids[0..count) with I/Os under way together; returns
 * when they are resident (not pinned: use them soon).  Duplicates are fine.  First error. */
ftk_status cache_fetch_many(struct cache *cache, const uint64_t *ids, size_t count, unsigned flags);
/* The same for the writer; where memory is short, page by page in room taken before. */
ftk_status cache_fetch_many_in(struct cache *cache, const uint64_t *ids, size_t count,
                               unsigned flags, struct cache_room *room);
/*
 * Outside an epoch: a reader needs ids[0], and is likely to need the others.  Read the absent ones
 * together and wait for them.  Best effort: errors and a lack of memory are left to the fetch.
 * count <= CACHE_WITH_MAX.  Returns whether ids[0] was among the pages read.
 */
enum { CACHE_WITH_MAX = 64 };
bool cache_read_with(struct cache *cache, const uint64_t *ids, size_t count);
/* Let another thread read absent pages, about in this order; best effort.  What was asked before
 * and has not been begun is forgotten.  Legal anywhere. */
void cache_read_ahead(struct cache *cache, const uint64_t *ids, size_t count);
/* The same for a long scan, which will want what lies around them, too. */
void cache_scan_ahead(struct cache *cache, const uint64_t *ids, size_t count);
/* Start such reads and return at once; best effort: no memory, no buffer: nothing happens.  Legal
 * inside an epoch too (it does not wait for slots to leave). */
void cache_prefetch(struct cache *cache, const uint64_t *ids, size_t count, unsigned flags);
/* The same for a scan, outside an epoch: it waits for buffers, and evicts, rather than leave pages
 * out.  Such a page would be read alone later, behind all others, and the device would fall
 * idle. */
void cache_scan_begin(struct cache *cache, const uint64_t *ids, size_t count);
/* A page that a scan has read is among the first to be evicted once scans have read so many
 * more. */
uint64_t cache_scan_pages(const struct cache *cache);

/*
 * Fill what is free of the memory: begin to read what is absent of ids[0..count), ascending, each
 * of a page of a tree, or of one that was one once.  Waits for reads begun before, so that a few
 * are under way, and fewer while others miss pages.  False: an eighth of the memory is left, and
 * nothing was evicted.  Outside epochs.  The end waits for the reads, and tells the first error;
 * pages that could not be read are absent.
 */
struct cache_fill;
ftk_status cache_fill_begin(struct cache *cache, struct cache_fill **fill_out);
bool cache_fill(struct cache_fill *fill, const uint64_t *ids, size_t count);
ftk_status cache_fill_end(struct cache_fill *fill); /* NULL is fine */
/* It would have to be read; as of now. */
static inline bool
cache_is_absent(const struct cache_fast *fast, uint64_t page_id)
{
    return (atomic_load_explicit(cache_state(fast, page_id), memory_order_relaxed) &
            CACHE_STATE_MASK) == CACHE_ABSENT;
}
/* Somebody has come to it since the evictor did.  Never so of a page that was freed, or only read
 * ahead. */
static inline bool
cache_is_referenced(const struct cache_fast *fast, uint64_t page_id)
{
    return (atomic_load_explicit(cache_state(fast, page_id), memory_order_relaxed) & CACHE_REF) !=
           0;
}
/* The next 64 pages from *first_inout on, both multiples of 64, of which some are of trees, are in
 * the cache, and were not read by scans alone: a bit for each.  False: there are no more.  Any
 * thread; others may evict them meanwhile. */
bool cache_kept_next(const struct cache *cache, uint64_t *first_inout, uint64_t *bits_out);

/*
 * Another process has written these pages anew, and nobody here uses what they were: when this
 * returns, what the cache has of them was read after the call began.  Outside an epoch.
 * errors: FTK_CORRUPT (one stays pinned for seconds: something refers to it that should not).
 */
ftk_status cache_forget(struct cache *cache, const uint64_t *ids, size_t count);

/* Outside an epoch: give the memory of clean pages that are dead or free back to the system. */
void cache_trim(struct cache *cache);

/* ---- for the writer (one thread at a time) ---- */

/* Outside an epoch: see that the next `count` calls of cache_new need not wait: memory is charged,
 * and reads that were under way of pages freed meanwhile have ended.  errors: FTK_NOMEM. */
ftk_status cache_reserve(struct cache *cache, size_t count);
/* The same, but false, with nothing reserved, where memory cannot be had by evicting.  patient:
 * waits as long as pages are becoming clean; false means then that nobody cleans any: who has
 * unfinished pages, which nobody else can write, should write them out. */
bool cache_try_reserve(struct cache *cache, size_t count, bool patient);
void cache_reserve_trim(struct cache *cache, size_t keep); /* give back what is beyond `keep` */
void cache_unreserve(struct cache *cache);                 /* give back what is left */
/* After a commit: release all but a few pages, which the next writer need not charge again. */
void cache_reserve_end(struct cache *cache);
enum { CACHE_RESERVE_KEPT = 48 }; /* at most; all caches keep a 64th of the limit */
/* The dirty bytes at which this cache's writer writes its uncommitted pages, since nobody else can:
 * half of the limit less 1 MiB, or two thirds of what the writers of other caches leave of three
 * quarters.  Outside an epoch. */
uint64_t cache_share(struct cache *cache);
/*
 * Begin a new life of a page id: FRESH, with undefined contents.  False:
 * the reserve had no page for it, since it was recalled for who needs memory: reserve again.  Legal
 * inside an epoch: it does not wait, neither for memory (what was not reserved is charged all the
 * same, over the limit if need be, until the next eviction) nor for a write of the former life that
 * is under way.  What that one leaves in the file is read by nobody: a page is given out only when
 * nothing durable refers to it, and is not read again before it was written again, by a later pass.
 *
 * A *read* under way would have to be waited for, since it fills this memory.  There is none: ids
 * are freed (cache_free) before they are given out again, no read of a FREE page begins, and
 * cache_reserve waits for those begun before.  Only a damaged reference to an id that was free when
 * the database was opened can cause one; then cache_new waits for it.
 */
bool cache_new(struct cache *cache, uint64_t page_id);
/* Contents are (about to be) newer than the file.  For pages that are resident and may change only
 * by this thread.  Set it after the header's birth is in place. */
void cache_dirty_slow(struct cache *cache, uint64_t page_id, uint32_t flags);
static inline bool
cache_is_dirty(const struct cache_fast *fast, uint64_t page_id)
{
    return (atomic_load_explicit(cache_state(fast, page_id), memory_order_relaxed) & CACHE_DIRTY) !=
           0;
}
/* New, and not dirty yet: it stays in memory, and nobody but its maker writes it. */
static inline bool
cache_is_fresh(const struct cache_fast *fast, uint64_t page_id)
{
    return (atomic_load_explicit(cache_state(fast, page_id), memory_order_relaxed) &
            CACHE_STATE_MASK) == CACHE_FRESH;
}
static inline void
cache_dirty(struct cache *cache, const struct cache_fast *fast, uint64_t page_id)
{
    if (FTK_UNLIKELY(!(atomic_load_explicit(cache_state(fast, page_id), memory_order_relaxed) &
                       CACHE_DIRTY)))
        cache_dirty_slow(cache, page_id, 0);
}
/* As cache_dirty, for a new page that has only values.  No later commit replaces it with a copy. */
static inline void
cache_dirty_values(struct cache *cache, uint64_t page_id)
{
    cache_dirty_slow(cache, page_id, CACHE_VALUES);
}
/* RAW pages [first, first+count), filled, final: DIRTY | RAW. */
void cache_dirty_run(struct cache *cache, uint64_t first, uint64_t count);
/* RAW runs of the writer begin here: cache_new for each, flagged RAW, out of what was reserved.
 * Outside an epoch.  errors: FTK_NOMEM (no such address). */
ftk_status cache_new_run(struct cache *cache, uint64_t first, uint64_t count);
/* The new page `to` replaces the resident page `from`, and takes over its heat. */
void cache_copied(struct cache *cache, uint64_t from, uint64_t to);
/* Nobody comes to these pages before their next life: they are evicted before all others, and while
 * memory is plenty too, when new pages need frames. */
void cache_dead(struct cache *cache, uint64_t first, uint64_t count);
/* The page's life is over: it is FREE, not DIRTY (nor RAW) any more, and is evicted first.  Legal
 * inside an epoch. */
void cache_free(struct cache *cache, uint64_t page_id);

/*
 * Write dirty pages in page-id order, adjacent ones as one I/O up to 1 MiB, through the buffer
 * manager, and wait for all of them (no sync).  limit is handed to seal.  One pass at a time:
 * others wait.  The first error ends the pass; what was not written stays DIRTY.
 */
struct cache_write_stats {
    uint64_t pages, bytes, ios, ns;
};
ftk_status cache_write_dirty(struct cache *cache, uint64_t limit,
                             struct cache_write_stats *stats_out);
/* The same, but only the RAW pages and those of cache_dirty_values. */
ftk_status cache_write_values(struct cache *cache, uint64_t limit,
                              struct cache_write_stats *stats_out);

/* Whether this thread does background work, whose reads yield to those of readers
 * (cache/cache_yield.c).  Returns the previous setting. */
bool cache_thread_background(bool background);
/* Somebody is about to wait for the device, not through the cache: for a while write passes keep
 * little under way, as they do beside reads.  Any thread. */
void cache_device_wanted(struct cache *cache);
/* The writer has committed a transaction of microseconds: for a while write passes spare the
 * processors, at a price to their own pace. */
void cache_short_txn(struct cache *cache);

struct cache_stats {
    uint64_t limit_bytes, process_bytes; /* process: used by all caches */
    uint64_t used_bytes, dirty_bytes;    /* of this cache */
    uint64_t backed_bytes;               /* its pages, and idle frames */
    uint64_t misses;                     /* pages read because somebody waited for them */
    uint64_t hits, evictions, rescues;
    uint64_t prefetches, prefetches_used; /* pages read ahead, and those of them used since */
    uint64_t write_left_bytes;            /* of the pass under way */
    uint64_t meta_bytes; /* of this cache, beside used_bytes: page states.  They take from the
                                  limit, up to a quarter of it; process_bytes has them all */
};
void cache_stats(struct cache *cache, struct cache_stats *stats_out);
uint64_t cache_dirty_bytes(struct cache *cache);

#endif
