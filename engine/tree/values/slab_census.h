/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/values/slab_census.h -- what the writers remember of the slab table (slab.h).
 *
 * The *census* is a bounded cache of the rows that writers have changed or read.  Its sums are a
 * sample of the table, so no open has to scan that.  The writer lock guards it.
 *
 * Invariants
 * 1. A row is only a hint: it may predate a rollback.  No stored count is computed from it.
 * 2. `pages` and `live_bytes` are the sums of the cached rows.
 */
#ifndef ENGINE_SLAB_CENSUS_H
#define ENGINE_SLAB_CENSUS_H

#include "engine/tree/tree_move.h"
#include "engine/txn/account.h"

enum { CENSUS_DEPTH = 5, CENSUS_ROWS_MAX = 1 << 16 };
enum { SLAB_PIECE_NS = 8 * COST_STEP_NS }; /* the cleaning earns this for each changed piece */

struct census_row {
    uint64_t tag; /* the number of the row, plus one; 0: the slot is free */
    uint32_t live_bytes;
    uint16_t pages;
    uint16_t tried; /* a bit for each page that was a victim, and has not changed since */
    uint16_t pos[CENSUS_DEPTH]; /* the path to it, when it was last found */
    uint16_t live[SLAB_ROW_PAGES];
};

/* The state of the cleaning: engine/db/slab_clean.h. */
struct slab_cleaning {
    struct account account;
    uint64_t appends;    /* of pieces, */
    uint64_t appender;   /* by the transaction with this first birth */
    uint32_t pause;      /* so many commits take no step */
    uint64_t pin, moved; /* the oldest pinned snapshot, and the bytes moved since it is that */
    bool seeded, begun;
    uint32_t hand;    /* the slot of the census where the search for a victim continues */
    uint64_t aged_at; /* so many pieces had changed when `tried` was last cleared */
    uint64_t awaited; /* the last slab that a step has requested; 0: none */
    uint32_t leaves;  /* that the sweep is to visit */
    kiln_coll coll;   /* where it continues; 0: at the newest collection */
    struct tree_move_key next;
};

struct slab_census {
    struct census_row *rows;
    uint32_t capacity, used;
    _Atomic uint64_t pages, live_bytes; /* any thread may read them */
    bool tentative;                     /* it has changes that were applied before their commit */

    /* This is no hint: the table of the snapshot with this id and catalog. */
    struct tree table;
    uint64_t snapshot;
    struct page_ref catalog_root;

    struct slab_cleaning cleaning;
};

/* errors: FTK_NOMEM. */
ftk_status slab_census_open(kiln_db *db);
void slab_census_close(kiln_db *db);
void slab_census_clear(struct slab_census *census);
/* Cache the stored form of the row that has `page`.  This may evict or move other rows. */
struct census_row *slab_census_put(struct slab_census *census, uint64_t page, const uint8_t *cells);

/* The row that has `page`, or NULL. */
static inline struct census_row *
slab_census_find(const struct slab_census *census, uint64_t page)
{
    const uint64_t tag = page / SLAB_ROW_PAGES + 1;
    struct census_row *row = &census->rows[tag & (census->capacity - 1)];

    return row->tag == tag ? row : NULL;
}

/* The live part of the sampled slabs, in thousandths.  Any thread. */
static inline uint32_t
slab_census_fill(const kiln_db *db)
{
    const uint64_t bytes = db->slabs.census->pages * slab_content_bytes(db->node_bytes);

    return bytes == 0 ? 1000 : (uint32_t)(db->slabs.census->live_bytes * 1000 / bytes);
}

/* A put goes to slabs.  The sweep of an open begins at the first such key. */
static inline void
slab_sweep_aim(struct slab_cleaning *cleaning, kiln_coll coll, kiln_slice key)
{
    if (FTK_LIKELY(cleaning->begun || cleaning->coll != 0))
        return;
    cleaning->coll = coll;
    cleaning->next.size = (uint32_t)key.size;
    memcpy(cleaning->next.bytes, key.data, key.size);
}

#endif
