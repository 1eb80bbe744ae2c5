/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_internal.h -- what the files of this folder share.  Rules and lock order: README.md.
 */
#ifndef CACHE_CACHE_INTERNAL_H
#define CACHE_CACHE_INTERNAL_H

#include <assert.h>

#include "cache/cache.h"
#include "cache/cache_excerpts_internal.h"
#include "ftk/job.h"
#include "ftk/thread.h"

enum {
    CACHE__RUN_BYTES = 1 << 20, /* largest I/O of a pass, a run or a prefetch */
    CACHE__BATCH_PAGES = 256,   /* pages of one fetch_many round; a 1 MiB run of 4 KiB pages */
    CACHE__AHEAD_MAX = 1024,    /* pages asked for ahead */
    CACHE__EVICT_PAGES = 128,   /* pages marked per eviction batch: one epoch wait for them all */
    CACHE__BURST_BYTES = 512 << 10, /* cache_yield.c */
    CACHE__BURST_IOS = 32,
    CACHE__HINTS = 8192,        /* ring of page ids to be evicted first; a power of two */
    CACHE__META_PAGES = 1024,   /* pages whose entries are charged together */
    CACHE__WAIT_BUCKETS = 16,   /* a power of two */
    CACHE__SLOT_CHUNK = 64,     /* slots made together: one word of bits */
    CACHE__SLOT_WORDS = 64,     /* such words on a board */
    CACHE__LIMIT_BYTES_MIN = 4 << 20,
    CACHE__BLOCK_BYTES = 2 << 20,    /* a huge page */
    CACHE__GUESSES = 4,              /* for each frame, or half as many */
    CACHE__ZONE_PAGES_MIN = 1 << 14, /* cache_zone_pages at the smallest page size */
    CACHE__SPARE_BYTES = 64 << 20,   /* address space that is left for the rest of the process */
};

static_assert(CACHE_PIN_ONE > CACHE_FREE && (CACHE_PIN_ONE & (CACHE_PIN_ONE - 1)) == 0,
              "pins begin above all flags");
static_assert(CACHE_FRESH <= CACHE_STATE_MASK && CACHE_DIRTY == CACHE_STATE_MASK + 1,
              "flags begin above all kinds of state");
static_assert(sizeof(struct cache_slot) == 128, "slots share no cache line");
static_assert((int)CACHE_RUN_SHORT_BYTES == (int)CACHE__RUN_BYTES, "a short run is one I/O");
static_assert(CACHE__RUN_BYTES / 4096 <= CACHE__BATCH_PAGES, "a run is no more than a batch");
static_assert(CACHE__BLOCK_BYTES % CACHE__RUN_BYTES == 0 && CACHE__RUN_BYTES % 65536 == 0,
              "runs and blocks are of whole pages, of any size");
static_assert((CACHE__HINTS & (CACHE__HINTS - 1)) == 0, "a ring's places repeat");

#define CACHE__PINS(state) ((state) / CACHE_PIN_ONE)

/*
 * A set of page ids in two levels: one bit per page, and one bit per word of 64 pages, so that a
 * scan of a file of terabytes costs a look at the summary (64 TiB of 4 KiB pages: 32 MiB, of which
 * only what lies below `end` is read).
 *
 * 1. A leaf word that is not 0 has its summary bit set, except between the two stores of a setter
 *    that has not returned yet.
 * 2. Summary bits are cleared only by the one scanner there is at a time, which looks at the leaf
 *    again afterwards.
 */
struct cache__bits {
    struct cache_table leaf, summary;
    _Atomic uint64_t end; /* one past the highest id ever set */
};

/* Page ids to be evicted early; lossy by intention, any thread adds, the evictor takes. */
struct cache__ring {
    _Atomic uint64_t ids[CACHE__HINTS]; /* page id + 1; 0: none */
    _Atomic uint64_t head;
    uint64_t tail; /* guarded by the pool's mutex */
};

struct cache__batch { /* pages marked EVICTING together */
    uint64_t ids[CACHE__EVICT_PAGES];
    uint64_t count, want;
    bool reprieved; /* the hand has passed over a page for its heat */
    uint64_t epoch; /* who entered before it may still see them resident */
};

struct cache__bucket { /* where threads wait for READING or LEAVING to end */
    struct ftk_mutex mutex;
    struct ftk_cond changed;
};

/* How the pages of a read are verified and finished, and the first error. */
struct cache__read {
    struct cache *cache;
    bool scan, raw, loose;   /* loose: counted in cache->loose_pending */
    bool ahead;              /* nobody has asked for the pages yet */
    const uint64_t *needed;  /* the one page that is an exception to that; may be NULL */
    bool writer;             /* reads; the reserve is his */
    struct cache_room *room; /* charged already; NULL: none */
    bool *pinned; /* NULL, or of each page from pinned_first on: it became RESIDENT, with a pin */
    uint64_t pinned_first;
    /* of each page of this read; NULL: none */
    ftk_status (*verify)(void *context, uint64_t page_id, const void *page);
    void *context;
    _Atomic uint32_t failed;
    struct ftk_error error;
};

struct cache__board { /* slots: see cache_slots.c */
    _Atomic uint64_t taken[CACHE__SLOT_WORDS];
    _Atomic(struct cache_slot *) chunks[CACHE__SLOT_WORDS];
    _Atomic(struct cache__board *) next;
};

struct cache__ahead { /* what the reading thread is asked for */
    struct ftk_mutex mutex;
    struct ftk_job job;
    struct cache_fill *fill; /* the job's own */
    bool awake;              /* the job will see a request; guarded by the mutex, as what follows */
    bool ending;
    bool scan; /* that is who asked */
    size_t at, count;
    uint64_t ids[CACHE__AHEAD_MAX];
    bool populate; /* few frames are idle */
};

struct cache__area { /* a mapping of pages; the owner of its addresses (ftk/area.h) */
    struct cache *cache;
    uint8_t *base;
    uint64_t bytes;
    _Atomic uint64_t *pages; /* an extent: of each frame, the page that has or had it */
    uint64_t first_page;     /* a zone, whose `pages` is NULL: the page at `base` */
};

struct cache__extent {       /* cache_extents.c */
    struct cache__area area; /* first: cache__extent_of finds the extent by it */
    struct cache__extent *next;
    uint64_t mapped_bytes; /* with the tables */
    uint32_t first, count; /* frames */
    uint32_t before;       /* frames in older extents */
    bool *huge;            /* of each block: it may be one huge page */
    uint8_t *sharers;      /* of each system page: its frames that are not bare */
};

struct cache__frames {             /* cache_frames.c */
    _Atomic uint64_t capacity;     /* frames that have an address */
    _Atomic uint64_t reserve_most; /* the largest reserve that the writer has asked for */
    _Atomic uint64_t backed;       /* pages and idle frames */

    /* Guarded by the frames' mutex. */
    struct cache *next;
    struct cache__extent *extents; /* the oldest first */
    uint32_t *idle, idle_count;    /* stacks of frames */
    uint32_t *bare, bare_count;
    uint32_t end, plain_end; /* counted through the extents; those from `end` on are untouched */
    bool populating;         /* the thread was asked to, and has not said that it is done */
};

struct cache__zone { /* cache_zones.c */
    struct cache__area area;
    uint64_t committed; /* bytes */
    _Atomic uint64_t users;
};

struct cache__zones {
    struct ftk_mutex mutex;
    struct cache_table table;   /* of struct cache__zone */
    struct cache_table sharers; /* a byte per system page, if that has several pages */
    int64_t waste_pages;
};

struct cache__tables { /* cache_tables.c */
    struct ftk_mutex mutex;
    uint64_t end; /* page ids that the chunks have */
    struct iovec chunks[CACHE_CHUNKS];
};

struct cache__discards { /* system pages to be discarded together */
    struct iovec pieces[CACHE__EVICT_PAGES];
    size_t count;
};

struct cache {
    struct cache_fast fast; /* first: cache_use_slow finds the cache by it */
    struct ftk_file *file;
    struct ftk_iobufs *bufs;
    const struct ftk_log *log;
    struct ftk_stalls *stalls;
    ftk_status (*verify)(void *context, uint64_t page_id, const void *page);
    uint64_t (*in_use)(void *context, uint64_t first);
    bool (*seal)(void *context, uint64_t page_id, void *page, uint64_t limit);
    void *context;
    const struct cache_request *request;
    uint32_t page_bytes;
    uint32_t run_pages; /* CACHE__RUN_BYTES in pages */
    bool polled;        /* completions may need us (see cache__wait_page) */
    uint32_t sharing;   /* pages in one system page; at least 1 */

    uint64_t spill_from; /* cache_spill_from; UINT64_MAX: all pages are in `file` */
    ftk_status (*spill_open)(void *context, struct ftk_file **file_out);
    _Atomic(struct ftk_file *) spill_file; /* set under `pass` */

    struct cache__tables tables;
    struct cache__zones zones;

    struct cache__bits dirty;
    struct cache__bits resident;
    struct cache__bits dead;   /* see cache_dead; perhaps not resident any more */
    struct cache_table unused; /* a bit per page: read ahead, and nobody has come to it since */
    struct cache_table heat;   /* a byte per page: cache_evict.c, rule 6 */
    struct cache_table meta;   /* per CACHE__META_PAGES pages: 1 when their states were charged */
    _Atomic uint64_t meta_bytes;

    _Alignas(64) struct cache__frames frames;

    _Alignas(64) _Atomic uint64_t epoch;
    struct cache__board board; /* of slots: the first one */

    /* The writer's line: dirty bytes now = (dirtied - freed_dirty - cleaned) pages. */
    _Alignas(64) _Atomic uint64_t dirtied; /* pages ever made dirty */
    _Atomic uint64_t freed_dirty;          /* dirty pages that were freed */
    _Atomic uint64_t reserved;             /* pages charged for cache_new */
    _Atomic uint64_t framed;               /* new pages that ever took a frame */
    uint64_t recycled;                     /* for so many of them dead pages were looked for */
    _Alignas(64) _Atomic uint64_t cleaned; /* pages ever written */
    _Atomic uint64_t write_left;           /* pages the pass under way has still to look at */

    _Alignas(64) _Atomic uint64_t used_pages;
    _Atomic uint64_t misses, evictions, rescues, prefetches, prefetches_used;
    _Atomic uint64_t device_wanted; /* see cache_device_wanted; only its change matters */
    _Atomic uint64_t short_txns;    /* see cache_short_txn; likewise */
    _Atomic uint64_t reader_waits;  /* cache_yield.c; likewise */

    struct cache__ring freed, scanned;
    struct cache__bucket buckets[CACHE__WAIT_BUCKETS];
    _Atomic uint64_t freed_reading;  /* pages freed while they were being read */
    struct cache__bucket freed_read; /* where cache_reserve waits for them */
    struct ftk_iogroup loose;        /* prefetches: nobody waits for them */
    _Atomic uint64_t loose_pending;
    struct cache__read loose_read[2]; /* [scan] */

    struct cache__excerpts excerpts;

    struct cache__ahead ahead;
    _Atomic uint32_t fills; /* under way, but for those of scans */

    struct ftk_mutex pass; /* one write pass at a time */
    uint64_t pass_others;  /* uses of the device by others, when a pass last looked */

    /* Guarded by the pool's mutex. */
    struct cache *next;
    uint64_t hand;      /* page id where the clock goes on */
    uint64_t dead_word; /* and of the dead pages, in words of 64 */
    uint64_t reprieves; /* that the hand may still grant: cache_evict.c, rule 7 */
    struct cache__batch batch;
    void (*pressure)(void *context);
    void *pressure_context;
    void (*pressure_engine)(void *context);

    void *allocation; /* that this struct lies in, at its alignment */
};

/* The file that has this page.  No I/O crosses from one file to the other. */
static inline struct ftk_file *
cache__file(struct cache *cache, uint64_t page_id)
{
    struct ftk_file *spill = page_id >= cache->spill_from ? atomic_load(&cache->spill_file) : NULL;

    return spill != NULL ? spill : cache->file;
}

/* In a table of one bit per page: the word of pages word * 64 and up. */
static inline _Atomic uint64_t *
cache__word(const struct cache_table *table, uint64_t word)
{
    return cache_table_at(table, word * 64, word * sizeof(uint64_t));
}

static inline _Atomic uint64_t *
cache__leaf(const struct cache__bits *bits, uint64_t word)
{
    return cache__word(&bits->leaf, word);
}

/* The summary word that has the bit of this leaf word. */
static inline _Atomic uint64_t *
cache__summary(const struct cache__bits *bits, uint64_t word)
{
    return cache_table_at(&bits->summary, word * 64, word / 64 * sizeof(uint64_t));
}

static inline _Atomic uint8_t *
cache__meta(const struct cache *cache, uint64_t page_id)
{
    return cache_table_at(&cache->meta, page_id, page_id / CACHE__META_PAGES);
}

static inline _Atomic uint8_t *
cache__heat(const struct cache *cache, uint64_t page_id)
{
    return cache_table_at(&cache->heat, page_id, page_id);
}

static inline uint32_t
cache__block_frames(const struct cache *cache)
{
    return (uint32_t)CACHE__BLOCK_BYTES >> cache->fast.page_shift;
}

/*
 * The frames that must have an address while so many pages are charged.  A writer whose reserve was
 * recalled still makes its pages, and one block may be out of use while it is populated.
 */
static inline uint64_t
cache__frames_needed(const struct cache *cache, uint64_t pages)
{
    return pages + atomic_load_explicit(&cache->frames.reserve_most, memory_order_relaxed) +
           cache__block_frames(cache);
}

/* ---- cache_region.c ---- */
/* From now on cache_contains and cache_locate know the area. */
void cache__area_publish(struct cache__area *area);
/* Add the system page, or pages, of the page at this address. */
void cache__discards_add(const struct cache *cache, struct cache__discards *discards,
                         uint8_t *page);

/* ---- cache_tables.c ---- */
void cache__tables_release(struct cache *cache);

/* ---- cache_extents.c ---- */
/* Under the frames' mutex: raise the capacity to `wanted` frames.  False: no address space. */
bool cache__extents_grow(struct cache *cache, uint64_t wanted);
struct cache__extent *cache__extent_of(const struct cache *cache, uint32_t frame);
void cache__extents_release(struct cache *cache);

/* ---- cache_zones.c ---- */
/* Map a zone up to this page and keep it mapped.  Outside epochs.  errors: FTK_NOMEM. */
ftk_status cache__zone_hold(struct cache *cache, uint64_t last_page);
bool cache__zone_try_hold(struct cache *cache, uint64_t last_page); /* evicts nothing */
void cache__zone_release(struct cache *cache, uint64_t page_id);
/* As cache__memory_take, under a hold, and cache__memory_give. */
void cache__zone_take(struct cache *cache, uint64_t page_id);
/* The caller has just marked these runs READING.  They are in ascending order. */
void cache__zone_populate(struct cache *cache, const struct cache_run *const *runs, size_t count);
void cache__zone_give(struct cache *cache, const uint64_t *ids, size_t count);
/* Under the pool's mutex: evict large values, and unmap the zones that have no users. */
void cache__zones_vacate(struct cache *cache);
void cache__zones_close(struct cache *cache);

/* ---- cache_bits.c ---- */
void cache__bits_set(struct cache__bits *bits, uint64_t id);
void cache__bits_clear(struct cache__bits *bits, uint64_t id);
/* Set the bits of `mask` in word `word`, all below `end`. */
void cache__bits_set_word(struct cache__bits *bits, uint64_t word, uint64_t mask);
bool cache__bits_has(const struct cache__bits *bits, uint64_t id);
/* Scanner only: the first leaf word at or after *word_inout that is not 0; its contents, and its
 * index in *word_inout; 0 when there is none below word_end. */
uint64_t cache__bits_next(struct cache__bits *bits, uint64_t *word_inout, uint64_t word_end);

/* ---- cache_state.c ---- */
/* One attempt to move a state word, which is held against the table of moves; false: *state_inout
 * is what it is now. */
bool cache__move(_Atomic uint32_t *word, uint32_t *state_inout, uint32_t wanted);
/* Clear `clear`, set `set` in one step, and wake who waits.  Returns the state before. */
uint32_t cache__state_move(struct cache *cache, uint64_t page_id, uint32_t clear, uint32_t set);
/* The same, but nothing happens and false is returned if a flag of `unless` is set. */
bool cache__state_move_unless(struct cache *cache, uint64_t page_id, uint32_t unless,
                              uint32_t clear, uint32_t set);
/* Sleep until neither READING nor LEAVING. */
void cache__wait_page(struct cache *cache, uint64_t page_id);
/* A page that was freed while it was read is ABSENT now. */
void cache__freed_read_ended(struct cache *cache);
void cache__ring_add(struct cache__ring *ring, uint64_t page_id);

/* ---- cache_pool.c ---- */
void cache__pool_add(struct cache *cache);
void cache__pool_remove(struct cache *cache);
/* Outside epochs; evicts, waits for pages to become clean.  writer: the cache's own, whose reserve
 * stays.  errors: FTK_NOMEM. */
ftk_status cache__charge(struct cache *cache, uint64_t pages, bool writer);
/* Outside epochs; evicts, but does not wait for pages to become clean. */
bool cache__charge_now(struct cache *cache, uint64_t pages);
/* As many of these as can be charged so: all, or a half of them, a quarter, ..., or none. */
uint64_t cache__charge_some(struct cache *cache, uint64_t pages);
/* As cache__charge_now.  patient: see cache_try_reserve. */
bool cache__charge_soon(struct cache *cache, uint64_t pages, bool patient);
bool cache__charge_try(struct cache *cache, uint64_t pages); /* does not wait; legal in an epoch */
void cache__charge_forced(struct cache *cache, uint64_t pages);
void cache__uncharge(struct cache *cache, uint64_t pages);
uint64_t cache__machine_bytes(void); /* physical memory, as the first call found it */
void cache__pool_limit_apply(void);  /* the limit has changed */
void cache__shrink(void); /* evict down to the limit, as far as possible without waiting */
/* Evict about so many dead pages for their frames, if that takes no waiting.  Outside epochs. */
void cache__recycle(struct cache *cache, uint64_t pages);
void cache__pool_cleaned(uint64_t pages); /* so many pages became evictable: wakes those who wait */
uint64_t cache__process_bytes(void);
uint64_t cache__budget(void); /* of the limit, what pages may use */
bool cache__over(void);       /* more is used than the limit, which was lowered, allows */
/* Who is told when memory is wanted and everything is dirty; must not block nor call the cache. */
void cache__pressure_hook(struct cache *cache, void (*pressure)(void *context), void *context);

void cache__pool_vacate_zones(void); /* of all caches; outside epochs */
/* Repeat an attempt that dirty pages may hinder, while pages become clean.  False: gave up. */
bool cache__pool_retry(bool (*attempt)(struct cache *cache, uint64_t page_id), struct cache *cache,
                       uint64_t page_id);
void cache__pool_waste(int64_t bytes); /* cache_zones.c, rule 4 */
void cache__charge_meta(struct cache *cache, uint64_t page_id);
/* Only where an eighth of the memory is left then; evicts nothing. */
bool cache__charge_spare(struct cache *cache, uint64_t pages);
bool cache__charge_free(struct cache *cache, uint64_t pages); /* evicts nothing either */
struct ftk_mutex *cache__pool_mutex(void);

/* ---- cache_frames.c ---- */
/* See that so many charged pages can have frames.  False: no address space.  Legal anywhere. */
bool cache__frames_cover(struct cache *cache, uint64_t pages);
ftk_status cache__frames_open(struct cache *cache);
void cache__frames_close(struct cache *cache);
/* A page that is charged, and the caller's alone, gets its memory; up to CACHE__EVICT_PAGES such
 * pages lose it, but not their charge.  Legal anywhere. */
void cache__memory_take(struct cache *cache, uint64_t page_id, bool raw);
void cache__memory_give(struct cache *cache, const uint64_t *ids, size_t count);
/* Excerpts take the memory of so many charged pages, or return it. */
void cache__frames_yield(struct cache *cache, int64_t pages);
void cache__frames_trim(void); /* down to the budget, as far as frames are idle */
void cache__frames_trim_all(struct cache *cache); /* its idle frames */
/* One more block is made idle; false: that is not due. */
bool cache__frames_populate(struct cache *cache);

/* ---- cache_evict.c ---- */
/* Under the pool's mutex: discard up to `want` pages; *wrapped_out: the hand came round. */
uint64_t cache__evict(struct cache *cache, uint64_t want, bool *wrapped_out);
/* Of one batch: fewer than CACHE__EVICT_PAGES where these would be much of the cache. */
uint64_t cache__evict_pages(const struct cache *cache);
/* The same without waiting: begin a batch, or finish the one begun if that is possible. */
void cache__evict_soon(struct cache *cache);
/* Likewise, one batch of dead pages alone; their number. */
uint64_t cache__evict_dead(struct cache *cache);
/* Discard those of up to CACHE__EVICT_PAGES pages that can be, with no second chance. */
void cache__evict_these(struct cache *cache, const uint64_t *ids, size_t count);

/* ---- cache_fetch.c ---- */
/* How pages that are not RAW are read. */
void cache__read_init(struct cache__read *read, struct cache *cache, bool scan);
size_t cache__batch_pages(struct cache *cache);
/* The steps of reading several pages that are charged; the definitions describe them. */
size_t cache__claim(const struct cache__read *read, uint64_t *picked, size_t count);
void cache__submit_claimed(struct cache *cache, const uint64_t *picked, size_t claimed,
                           struct ftk_iogroup *group, struct cache__read *read);
void cache__read_now(struct cache *cache, uint64_t *picked, size_t count, const uint64_t *needed,
                     bool scan);

/* ---- cache_pick.c ---- */
size_t cache__pick_absent(struct cache *cache, const uint64_t *ids, size_t count, uint64_t *picked);
size_t cache__run_length(struct cache *cache, const uint64_t *ids, size_t count);
/* Read what is absent of up to CACHE__BATCH_PAGES pages, without waiting for the reads; outside
 * epochs. */
void cache__read_start(struct cache *cache, const uint64_t *ids, size_t count, bool scan);
/* The same into memory that is spare; false: there is none. */
bool cache__fill_start(struct cache__read *read, struct ftk_iogroup *group, const uint64_t *ids,
                       size_t count);

/* ---- cache_fill.c ---- */
/* A page is missed: begin to read those around it, too, while memory is plenty.  Outside epochs. */
void cache__fill_around(struct cache *cache, uint64_t page_id);
ftk_status cache__fill_begin(struct cache *cache, bool scan, struct cache_fill **fill_out);
/* Begin to read the megabyte around each of these that is absent.  False: no memory is free; fill
 * may be NULL: the same. */
bool cache__fill_blocks(struct cache_fill *fill, const uint64_t *ids, size_t count);

/* ---- cache_yield.c ---- */
struct cache__yield {      /* of one source of background I/O; zero at first */
    uint64_t reader_waits; /* the cache's, when the last burst began */
    uint64_t since_ns;     /* likewise */
    uint32_t bursts;       /* that follow even if no reader misses a page */
};
/* Of this thread's reads; NULL: it is not in the background. */
struct cache__yield *cache__thread_yield(void);
void cache__reader_waits(struct cache *cache);
/* True: the next I/Os must be a burst, after whose completion the caller calls cache__burst_end. */
bool cache__burst_begin(struct cache *cache, struct cache__yield *yield);
void cache__burst_end(struct cache *cache, struct cache__yield *yield); /* it may sleep */

/* ---- cache_check.c ---- */
/* What holds of each state by itself, at any time. */
void cache__check_state(uint32_t state);
/* That, and that the accounts and the sets of page ids agree with the states.  Nothing may be under
 * way, no thread in the cache, nor an evictor. */
void cache__check(struct cache *cache);

/* ---- cache_slots.c ---- */
void cache__slots_release(struct cache *cache);
uint64_t cache__slots_hits(struct cache *cache); /* of all slots, taken or not */

/* ---- cache_ahead.c ---- */
void cache__ahead_init(struct cache *cache);
void cache__ahead_end(struct cache *cache);
void cache__populate_soon(struct cache *cache);
/* A page that was read ahead is `unused` until somebody comes to it (cache_ahead.c, 4). */
void cache__unused_set(struct cache *cache, uint64_t page_id);
bool cache__unused_end(struct cache *cache, uint64_t page_id);   /* true: it was */
void cache__unused_count(struct cache *cache, uint64_t page_id); /* somebody has come to it */

#endif
