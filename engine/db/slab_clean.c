/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/slab_clean.c -- see engine/db/slab_clean.h. */
#include "engine/db/slab_clean.h"

#include "engine/db/coll.h"
#include "engine/tree/values/slab.h"
#include "engine/tree/values/slab_census.h"
#include "engine/txn/db_sink.h"
#include "ftk/mem.h"
#include "ftk/random.h"

enum {
    STEP_NS = 16 * SLAB_PIECE_NS,
    OPEN_NS = STEP_NS / 2, /* is earned for the tail that the last close has sealed */
    LAG_NS = 8 * STEP_NS,  /* with so much credit left, a step waits for its slabs */
    SPARING_TIMES = 4,     /* a replay on a full disk does so much more for its credit */
    BLIND_LEAVES = 8,      /* are swept for a victim whose labels do not lead to its values */
    FILL_WANTED = 680,     /* in thousandths, as are the next three */
    SPARING_FILL_WANTED = 860,
    THRESHOLD_MIN = 400,
    THRESHOLD_MAX = 800,
    THRESHOLD_SLOPE = 10,
    WASTED_PAGES_MIN = 8,
    PENDING_PAGES = 64, /* see may_take_pages */
    PENDING_PART = 64,
    PAUSE_COMMITS = 16,
};

struct step {
    kiln_txn *txn;
    struct slab_cleaning *cleaning;
    bool spares; /* a replay on a full disk */
    bool is_held_back;
    bool may_defer;
    uint32_t threshold; /* 0: the slabs are full enough */
    uint64_t cost_ns;
    struct slab_cell victim;
    uint32_t found;   /* of its live bytes, in the leaves so far */
    uint8_t *slab;    /* a copy of it */
    struct node leaf; /* a copy, because moves and the window's readers change the original */
    uint16_t *fills;  /* for each entry: its size in thousandths of its share */
    uint8_t *value;
};

/* 0: the slabs are full enough. */
static uint32_t
threshold_of(const struct step *step)
{
    const kiln_db *db = step->txn->db;
    const uint32_t wanted = step->spares ? SPARING_FILL_WANTED : FILL_WANTED;
    const uint32_t fill = slab_census_fill(db);

    if (fill >= wanted || db->slabs.census->pages * (1000 - fill) / 1000 < WASTED_PAGES_MIN)
        return 0;
    const uint32_t threshold = THRESHOLD_MIN + (wanted - fill) * THRESHOLD_SLOPE;

    return threshold < THRESHOLD_MAX ? threshold : THRESHOLD_MAX;
}

/* ---- deferring ------------------------------------------------------------------------------- */

static bool
is_being_read(const kiln_txn *txn, uint64_t page)
{
    return (atomic_load_explicit(cache_state(txn->fast, page), memory_order_relaxed) &
            CACHE_STATE_MASK) == CACHE_READING;
}

/* Start to read a slab if it is absent.  The step then ends, and a later one finds it cached. */
static void
slab_request(const struct step *step, uint64_t page)
{
    if (!step->may_defer || page >= step->txn->fast->pages_max)
        return;
    cache_prefetch(step->txn->cache, &page, 1, CACHE_SCAN);
    if (is_being_read(step->txn, page))
        step->cleaning->awaited = page;
}

static bool
is_deferred(const struct step *step)
{
    return step->cleaning->awaited != 0;
}

/* Request the slabs of the leaf's values that are to move. */
static void
values_request(const struct step *step)
{
    struct slab_value value;
    struct node_entry entry;

    for (uint32_t pos = 0; pos < node_count(step->leaf.page); pos++) {
        if (step->fills[pos] >= step->threshold)
            continue;
        node_entry(step->leaf, pos, &entry);
        if (slab_locate(step->txn->db, entry.value, &value) != FTK_OK)
            continue;
        for (uint32_t i = 0; i < value.count; i++)
            slab_request(step, page_ref_id(value.pieces[i].slab));
    }
}

/* ---- one value ------------------------------------------------------------------------------- */

static ftk_status
value_weigh(struct step *step, const uint8_t *ref, uint16_t *fill_out)
{
    kiln_txn *txn = step->txn;
    const struct db_slabs *slabs = &txn->db->slabs;
    const uint32_t content = slab_content_bytes(txn->db->node_bytes);
    struct slab_value value;
    uint32_t share = 0;
    ftk_status rc;

    FTK_TRY(slab_ref_decode(ref, txn->db->node_bytes, &value));
    for (uint32_t i = 0; i < value.count; i++) {
        const uint64_t page = page_ref_id(value.pieces[i].slab);
        const uint32_t bytes = value.pieces[i].bytes;
        const struct census_row *row = slab_census_find(slabs->census, page);

        if (row == NULL || row->live[page % SLAB_ROW_PAGES] < bytes) {
            FTK_TRY(slab_cell_load(txn, page, &(struct slab_cell){0}));
            row = slab_census_find(slabs->census, page);
        }
        const uint32_t live = row->live[page % SLAB_ROW_PAGES];

        if (page == step->victim.page)
            step->found += bytes;
        /* The tail is still filling, and a value with a damaged count is better left alone. */
        if (page == slabs->tail || live < bytes || live > content)
            goto out;
        share += bytes * content / live;
    }
    FTK_ASSERT(share > 0 && share >= slab_ref_size(ref));
    *fill_out = (uint16_t)(slab_ref_size(ref) * 1000 / share);
out:
    return rc;
}

/* Invariant 3.  Each change may copy a path of the table, and each tree a path of the catalog. */
static ftk_status
pages_ensure(const struct step *step, const struct tree *tree)
{
    kiln_txn *txn = step->txn;
    const struct slab_mark *now = &txn->slabs.now;
    const uint32_t pages = (uint32_t)((now->count + SLAB_PIECES_MAX) * now->table.height +
                                      txn->tree_count * txn->catalog.height) +
                           tree_pages_needed(tree) + tree_pages_needed(&now->table) +
                           tree_pages_needed(&txn->catalog);
    ftk_status rc = FTK_OK;

    txn_window_hold(txn);
    const uint32_t returns = txn->window != NULL ? txn->window->reserved : 0;
    const bool lacks = space_must_grow(txn->db->space, pages + returns, step->spares);

    txn_window_let(txn);
    if (lacks && (rc = in_place_end(txn)) == FTK_OK)
        rc = step->spares ? txn_space_ensure(txn, pages, true)
                          : space_ensure(txn->db->space, pages, false);
    return rc;
}

/* Start at an absent value, and read those that are to move together. */
static void
values_prefetch(const struct step *step, uint32_t pos)
{
    struct value_batch batch;
    struct node_entry entry;

    value_batch_init(step->txn, &batch, UINT64_MAX);
    for (; pos < node_count(step->leaf.page); pos++) {
        node_entry(step->leaf, pos, &entry);
        if (step->fills[pos] < step->threshold && !value_batch_add(step->txn, &batch, entry.value))
            break;
    }
    value_batch_read(step->txn, &batch);
}

/* The oldest pinned snapshot may reach the value's first slab.  This reads no page. */
static bool
may_be_pinned(const struct step *step, const uint8_t *ref)
{
    kiln_txn *txn = step->txn;
    const uint64_t page = page_ref_id(page_ref_get(ref + SLAB_REF_FIRST));

    txn_enter(txn);
    const bool may = !tree_is_resident(txn, page) ||
                     node_birth(cache_address(txn->fast, page)) <= step->cleaning->pin;

    txn_leave(txn);
    return may;
}

/* The leaves that this reads and copies must not count as the workload's, and so start layers. */
static ftk_status
reference_put(kiln_txn *txn, struct tree *tree, kiln_slice key, const uint8_t *ref)
{
    const struct node_value value = {.data = ref, .size = LARGE_REF_BYTES, .large = true};

    txn_window_hold(txn);
    struct tree_walk *walk = txn_walk(txn, tree);
    const uint32_t read = walk->read, copied = walk->copied;

    txn_window_let(txn);
    const ftk_status rc = tree_put(txn, tree, key.data, key.size, &value, KILN_PUT_UPDATE);

    txn_window_hold(txn);
    walk->read = read;
    walk->copied = copied;
    txn_window_let(txn);
    return rc;
}

static ftk_status
value_move(const struct step *step, struct tree *tree, uint32_t pos)
{
    kiln_txn *txn = step->txn;
    uint8_t key[NODE_KEY_BUFFER], ref[LARGE_REF_BYTES];
    struct node_entry entry;
    ftk_status rc;

    node_entry(step->leaf, pos, &entry);
    const uint32_t key_size = node_key(step->leaf, pos, key);
    const kiln_slice value = {step->value, slab_ref_size(entry.value)};

    if (!slab_saves(txn->db, value.size) ||
        (step->is_held_back && may_be_pinned(step, entry.value)))
        return FTK_OK;
    FTK_TRY(pages_ensure(step, tree));
    if (value_is_absent(txn, entry.value))
        values_prefetch(step, pos);
    step->cleaning->moved += value.size;
    FTK_TRY(slab_read(txn, entry.value, 0, step->value, value.size));
    FTK_TRY(slab_write(txn, tree, (kiln_slice){key, key_size}, value, ref));
    rc = reference_put(txn, tree, (kiln_slice){key, key_size}, ref);
    if (rc != FTK_OK)
        slab_release(txn, ref);
out:
    return rc;
}

/* ---- one leaf -------------------------------------------------------------------------------- */

/* Copy the leaf of a path, and leave the epoch. */
static void
leaf_take(struct step *step, const struct tree_path *path)
{
    const struct node leaf = tree_node(step->txn, path->page[path->depth - 1]);
    const uint32_t arrays = node_arrays_end(leaf.page), heap = node_heap_at(leaf);

    /* A checkpoint may be writing its checksum and its unused bytes. */
    memcpy(step->leaf.page + PAGE_TYPE, leaf.page + PAGE_TYPE, arrays - PAGE_TYPE);
    memcpy(step->leaf.page + heap, leaf.page + heap, leaf.bytes - heap);
    txn_leave(step->txn);
}

/* The census has the row of the value's first or second piece. */
static bool
is_in_census(const kiln_db *db, const uint8_t *ref)
{
    const uint64_t first = page_ref_id(page_ref_get(ref + SLAB_REF_FIRST));
    const uint64_t rest = page_ref_id(page_ref_get(ref + SLAB_REF_REST));

    return slab_census_find(db->slabs.census, first) != NULL ||
           (rest != 0 && slab_census_find(db->slabs.census, rest) != NULL);
}

/* With `widens`, also weigh the values whose slabs no writer has changed. */
static ftk_status
leaf_clean(struct step *step, struct tree *tree, bool widens)
{
    struct node_entry entry;
    ftk_status rc = FTK_OK;

    for (uint32_t pos = 0; pos < node_count(step->leaf.page); pos++) {
        node_entry(step->leaf, pos, &entry);
        step->fills[pos] = UINT16_MAX;
        if (!entry.large || !slab_ref_is(entry.value))
            continue;
        if (!widens && !is_in_census(step->txn->db, entry.value))
            continue;
        step->cost_ns += COST_STEP_NS;
        FTK_TRY(value_weigh(step, entry.value, &step->fills[pos]));
    }
    step->threshold = threshold_of(step); /* the census may have grown */
    /* The sweep does not return to a leaf. */
    if (!widens)
        values_request(step);
    for (uint32_t pos = 0; !is_deferred(step) && pos < node_count(step->leaf.page); pos++)
        if (step->fills[pos] < step->threshold)
            FTK_TRY(value_move(step, tree, pos));
out:
    return rc;
}

/* *tree_out is NULL if the collection has nothing to move.  One with layers has an empty tree; its
 * merges rewrite its values. */
static ftk_status
tree_find(struct step *step, kiln_coll coll, struct tree **tree_out)
{
    struct tree *tree;
    const ftk_status rc = txn_tree(step->txn, coll, &tree);

    *tree_out = NULL;
    step->cost_ns += COST_SEARCH_NS;
    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc; /* it was dropped */
    if (tree->height > 0 && (tree->flags & (CATALOG_ALL_SMALL | CATALOG_KEYS_ONLY)) == 0)
        *tree_out = tree;
    return FTK_OK;
}

/* ---- a victim -------------------------------------------------------------------------------- */

/* The path ends at a value with a piece in the victim.  Inside an epoch. */
static bool
leads_to_victim(const struct step *step, const struct tree_path *path)
{
    uint8_t ref[LARGE_REF_BYTES];
    struct slab_value value;

    if (!path->exact || !tree_large_at(step->txn, path, ref) || !slab_ref_is(ref))
        return false;
    if (slab_ref_decode(ref, step->txn->db->node_bytes, &value) != FTK_OK)
        return false;
    for (uint32_t i = 0; i < value.count; i++)
        if (page_ref_id(value.pieces[i].slab) == step->victim.page)
            return true;
    return false;
}

/* The start of a key leads to a leaf, but to no entry. */
static ftk_status
label_follow(struct step *step, const struct slab_label *label, bool is_complete)
{
    struct tree_path path;
    struct tree *tree;
    ftk_status rc;

    FTK_TRY(tree_find(step, label->coll, &tree));
    if (tree == NULL)
        goto out;
    FTK_TRY(tree_descend(step->txn, tree, label->key, label->key_size, CACHE_SCAN, &path));
    if (is_complete && !leads_to_victim(step, &path)) {
        txn_leave(step->txn);
        goto out;
    }
    leaf_take(step, &path);
    rc = leaf_clean(step, tree, false);
out:
    return rc;
}

static ftk_status
victim_clean(struct step *step)
{
    kiln_txn *txn = step->txn;
    const struct slab_cell *victim = &step->victim;
    struct slab_label label = {0};
    ftk_status rc;

    slab_request(step, victim->page);
    if (is_deferred(step))
        return FTK_OK;
    FTK_TRY(slab_pin(txn, page_ref_make(victim->page, victim->birth)));
    const uint8_t *slab = cache_address(txn->fast, victim->page);

    /* As in leaf_take. */
    memcpy(step->slab + PAGE_TYPE, slab + PAGE_TYPE,
           SLAB_HEADER_BYTES + slab_filled(slab) - PAGE_TYPE);
    cache_unpin(txn->fast, victim->page);
    const bool is_complete = (step->slab[PAGE_FLAGS] & SLAB_ALL_LABELED) != 0;

    step->found = 0;
    while (step->found < victim->live && slab_label_next(step->slab, &label)) {
        FTK_TRY(label_follow(step, &label, is_complete));
        if (is_deferred(step))
            goto out;
    }
    if (step->found < victim->live && !is_complete)
        step->cleaning->leaves = BLIND_LEAVES;
out:
    return rc;
}

/* The first untried slab of a row that has fewer live bytes than `limit`; 0: none. */
static uint64_t
row_victim(const struct census_row *row, uint32_t limit, uint64_t tail)
{
    const uint64_t first = (row->tag - 1) * SLAB_ROW_PAGES;

    for (uint32_t i = 0; i < SLAB_ROW_PAGES; i++) {
        const bool is_sparse = row->live[i] > 0 && row->live[i] < limit;

        if (is_sparse && (row->tried >> i & 1) == 0 && first + i != tail)
            return first + i;
    }
    return 0;
}

/* Clean the next victim of the hand's row, or advance the hand. */
static ftk_status
hand_advance(struct step *step)
{
    kiln_db *db = step->txn->db;
    struct slab_census *census = db->slabs.census;
    const struct census_row *row = &census->rows[step->cleaning->hand & (census->capacity - 1)];
    const uint32_t limit = step->threshold * slab_content_bytes(db->node_bytes) / 1000;
    const uint64_t page = row->pages > 0 ? row_victim(row, limit, db->slabs.tail) : 0;
    struct census_row *found;
    ftk_status rc = FTK_OK;

    step->cost_ns += COST_STEP_NS;
    if (page == 0) {
        step->cleaning->hand++;
        goto out;
    }
    step->cost_ns += COST_SEARCH_NS;
    rc = slab_cell_load(step->txn, page, &step->victim); /* the census is only a hint */
    const bool is_pinned = step->is_held_back && step->victim.birth <= step->cleaning->pin;

    if (rc == FTK_OK && step->victim.live > 0 && !is_pinned)
        rc = victim_clean(step);
    if (!is_deferred(step) && (found = slab_census_find(census, page)) != NULL)
        found->tried |= (uint16_t)(1u << page % SLAB_ROW_PAGES);
out:
    return rc;
}

/* A victim that has stayed may qualify later, because the threshold or a neighbour has changed.  It
 * is tried again after changes in proportion to the census, which also pay for this loop. */
static void
victims_age(struct slab_census *census)
{
    const uint64_t pieces = account_earned(&census->cleaning.account) / SLAB_PIECE_NS;

    if (pieces - census->cleaning.aged_at < census->pages / 2 + census->capacity)
        return;
    census->cleaning.aged_at = pieces;
    for (uint32_t i = 0; i < census->capacity; i++)
        census->rows[i].tried = 0;
}

/* ---- the sweep ------------------------------------------------------------------------------- */

/* Clean the sweep's leaf, and advance.  After the last or an error, the key is empty. */
static ftk_status
sweep_advance(struct step *step)
{
    struct slab_cleaning *cleaning = step->cleaning;
    struct tree_move_key *next = &cleaning->next;
    struct tree *tree = NULL;
    struct tree_path path;
    ftk_status rc = FTK_OK;

    cleaning->leaves--;
    if (next->size == 0)
        rc = coll_before(step->txn, cleaning->coll != 0 ? cleaning->coll : UINT32_MAX,
                         &cleaning->coll);
    if (rc == FTK_OK && cleaning->coll != 0)
        rc = tree_find(step, cleaning->coll, &tree);
    if (tree != NULL)
        rc = tree_move_descend(step->txn, tree, next, &path);
    next->size = 0;
    if (rc != FTK_OK || tree == NULL)
        return rc;
    for (uint32_t d = path.depth - 1; d-- > 0 && next->size == 0;) {
        const struct node parent = tree_node(step->txn, path.page[d]);

        if (path.pos[d] + 1 < node_count(parent.page))
            next->size = node_key(parent, path.pos[d] + 1, next->bytes);
    }
    leaf_take(step, &path);
    return leaf_clean(step, tree, true);
}

/* ---- a step ---------------------------------------------------------------------------------- */

/* A reader or another process keeps the slabs of its snapshot, so emptying those only takes space.
 * Most readers end soon, so that matters only after many moves. */
static bool
is_held_back(const kiln_db *db, struct slab_cleaning *cleaning)
{
    struct space_stats space;

    space_stats(db->space, &space);
    uint64_t oldest = space.mark_oldest;

    for (struct cache_slot *slot = NULL; (slot = cache_slot_next(db->cache, slot)) != NULL;) {
        const uint64_t id = atomic_load(&slot->snapshot);

        oldest = id != 0 && (oldest == 0 || id < oldest) ? id : oldest;
    }
    if (oldest == 0 || oldest != cleaning->pin)
        cleaning->moved = 0;
    cleaning->pin = oldest;
    return cleaning->moved / db->page_bytes > PENDING_PAGES / 2 + space.pages_live / PENDING_PART;
}

static bool
is_lagging(const struct slab_cleaning *cleaning)
{
    return account_covers(&cleaning->account, LAG_NS);
}

static ftk_status
step_run(struct step *step, uint64_t most_ns)
{
    kiln_txn *txn = step->txn;
    struct slab_cleaning *cleaning = step->cleaning;
    const struct ftk_error before = *ftk_error_last();
    const uint32_t times = step->spares ? SPARING_TIMES : 1;
    const size_t page_bytes = txn->db->page_bytes;
    ftk_status swept = ftk_alloc((3 + SLAB_VALUE_PAGES) * page_bytes, (void **)&step->fills);
    ftk_status rc = FTK_OK;

    if (swept != FTK_OK)
        goto out;
    step->leaf = (struct node){(uint8_t *)step->fills + page_bytes, txn->db->node_bytes};
    step->slab = step->leaf.page + page_bytes;
    step->value = step->slab + page_bytes;
    if (!cleaning->begun) /* widen the census */
        cleaning->leaves = 1;
    step->may_defer = cleaning->begun && !step->spares && !is_lagging(cleaning);
    cleaning->awaited = 0;
    txn->slabs.moves = cleaning->begun = true;
    victims_age(txn->db->slabs.census);

    const bool was_background = cache_thread_background(true);

    step->is_held_back = !step->spares && is_held_back(txn->db, cleaning);
    do {
        swept = cleaning->leaves > 0 ? sweep_advance(step) : hand_advance(step);
        rc = slab_changes_apply(txn);
        txn_window_let(txn);
        if (rc != FTK_OK || swept != FTK_OK || is_deferred(step))
            break;
        step->threshold = threshold_of(step);
    } while (step->threshold > 0 && step->cost_ns < most_ns * times &&
             account_covers(&cleaning->account, step->cost_ns / times));
    (void)cache_thread_background(was_background);
    account_spend(&cleaning->account, step->cost_ns / times);
    ftk_free(step->fills);
out:
    if (rc == FTK_OK)
        ftk_error_set(&before);
    return rc;
}

/* Emptied slabs may await a checkpoint or a reader.  A commit that appends nothing does not let the
 * file grow by more than a little meanwhile. */
static bool
may_take_pages(const kiln_db *db)
{
    struct space_stats space;

    space_stats(db->space, &space);
    return space.pages_avail > PENDING_PAGES ||
           space.pages_pending < PENDING_PAGES + space.pages_live / PENDING_PART;
}

/* The pages of a guest and of a borrower are dropped.  Maintenance has its own plan. */
static bool
may_clean(const kiln_txn *txn)
{
    const kiln_db *db = txn->db;

    return !db->read_only && (db->sink == NULL || !db->sink->forwards) && !db->upkeep &&
           !txn->slabs.moves && !atomic_load(&db->compacting);
}

static ftk_status
credit_spend(kiln_txn *txn, struct slab_cleaning *cleaning)
{
    const uint64_t appends = cleaning->appender == txn->writer.birth_first ? cleaning->appends : 0;
    struct step step = {txn, cleaning, .spares = txn->writer.reserve && txn->db->replay_spares};
    ftk_status rc;

    if ((appends == 0 && !txn->writer.grows) || !may_clean(txn))
        return FTK_OK;
    if (cleaning->awaited != 0 && !is_lagging(cleaning) && is_being_read(txn, cleaning->awaited))
        return FTK_OK;
    if (appends == 0 && cleaning->pause > 0 && --cleaning->pause > 0)
        return FTK_OK;
    FTK_TRY(slab_changes_apply(txn));
    txn_window_let(txn);
    FTK_TRY(slab_table(txn, &(struct tree *){NULL}));
    step.threshold = threshold_of(&step);
    if (cleaning->begun && step.threshold == 0) /* the first step widens the census */
        account_reset(&cleaning->account, 0);
    else if (appends == 0 && !step.spares && !may_take_pages(txn->db))
        cleaning->pause = PAUSE_COMMITS;
    else
        rc = step_run(&step, STEP_NS + 2 * appends * SLAB_PIECE_NS);
out:
    return rc;
}

ftk_status
slab_clean(kiln_txn *txn)
{
    struct slab_cleaning *cleaning = &txn->db->slabs.census->cleaning;

    /* With a random start, many short opens take as many steps as one long one. */
    if (FTK_UNLIKELY(!cleaning->seeded) && account_earned(&cleaning->account) > 0) {
        cleaning->seeded = true;
        account_earn(&cleaning->account, OPEN_NS + ftk_random_at(0, txn->snapshot.id) % STEP_NS);
    }
    return FTK_LIKELY(!account_covers(&cleaning->account, STEP_NS)) ? FTK_OK
                                                                    : credit_spend(txn, cleaning);
}
