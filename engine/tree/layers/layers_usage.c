/* SPDX-License-Identifier: Apache-2.0 */
/* engine/tree/layers/layers_usage.c -- see engine/tree/layers/layers_usage.h. */
#include "engine/tree/layers/layers_usage.h"

#include "cache/cache_portion.h"
#include "engine/tree/layers/layers_sample.h"
#include "engine/tree/layers/layers_testing.h"
#include "engine/tree/values/slab.h"
#include "engine/txn/db_share.h"

/* A constant named X_PART is a divisor: 8 means an eighth. */
enum {
    /* When layers start. */
    AMPLIFICATION_MIN = 4, /* wasteful writes rewrite at least this many times their bytes */
    SHARED_WRITES = 8,     /* writes are sequential if this many share each copied leaf */
    BASE_CACHE_PART = 8,   /* a smaller collection gets layers only if its writes miss the cache */
    BASE_PAGES_MIN = 16,   /* and only if it has this many pages */
    WASTED_PAGES_MAX = 2048,     /* the waste needed is half the collection's pages, up to this */
    INDEX_BASE_BYTES = 16 << 20, /* an index of this size may get layers in any cache */
    LOAD_BASE_BYTES = 256 << 20, /* and so may a collection of this size, */
    LOAD_RESHAPED_PART = 8,      /* if its reshaped leaves exceed this part of the written bytes */
    LOAD_BYTES = 128 << 10,      /* for so many bytes in a row: a few splits prove nothing */
    LOAD_DB_BYTES = 512 << 20,   /* and for a collection, only in a database of this size */
    WIDE_PART = 5,               /* of a page: pairs above it get layers sooner, */
    WIDE_LOAD_PART = 4,          /* at this part of those two sizes */
    SCATTERED_LEAVES = 32,       /* reshaped, before values in slabs start layers */
    DB_LAYERS_MAX = 1024, /* no further collection gets any: the merge thread visits them all */
    SAVING_NS_MIN = 1000, /* the least saving that is assumed for a write */

    /* The front is sampled to see whether the writes are dense, that is, nearly in key order. */
    PROBE_PART = 16,             /* this part of the collection is written between two samples, */
    PROBE_BYTES_MIN = 256 << 10, /* plus these bytes */
    PROBE_KEYS = 4,              /* in a sample */
    DENSE_SPREAD = 2,            /* dense writes have at most this many old keys between them */
    DENSE_NS = 900,              /* the excess of a dense write, which merges write again */

    RECENT_FRONTS = 8, /* over which the excess is averaged, to choose the fan-in */
    EAGER_MERGES = 2,  /* that a smaller fan-in adds for each entry */

    /* When they end. */
    SETTLE_NS_MIN = 400000,      /* what settling costs apart from its pages */
    FORGIVEN_NS = 6000,          /* for each wait: about an eighth of an SSD's latency */
    SAVED_PART = 4,              /* of the cost of settling: the most that old savings count for */
    DRAIN_TICK_NS = 5000000,     /* the excess between two runs of the policy while draining */
    DRAIN_BYTES_MIN = 128 << 10, /* the least that a writer merges at a time */
    DRAIN_BYTE_NS = 4,           /* the cost of merging one byte */

    /* Hidden large values end them too. */
    OUTSIZED_TIMES = 2, /* such a value counts if it exceeds the mean entry so many times, */
    OUTSIZED_PART = 4,  /* and their sum must reach this part of the collection, */
    OUTSIZED_BYTES_MIN = 1 << 20, /* plus these bytes */

    /* After an episode that cost more than it saved, the next one needs more waste. */
    LOSS_TIMES = 4,           /* that is this many times the loss, */
    HOLD_NS_MAX = 2000000000, /* plus up to this much from earlier episodes */

    /* After a count, some writes look up their keys, so that the next count need not scan. */
    COUNTED_MIN = 2048,  /* their number is this, */
    COUNTED_PART = 4096, /* plus this part of the keys: their page reads cost about one scan */
};

/* What the writes since the last tick have done. */
struct writes {
    uint64_t count, bytes;
    uint64_t read, copied, reshaped; /* leaves */
    uint64_t born, dead;             /* pages of the whole transaction */
};

static uint64_t
least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t
excess_of(const struct coll_usage *usage)
{
    return account_earned(&usage->settling);
}

static bool
tick_is_due(const struct coll_usage *usage)
{
    return excess_of(usage) > atomic_load_explicit(&usage->tick_ns, memory_order_relaxed);
}

/* The account is to be checked again at this excess. */
static void
tick_set(struct coll_usage *usage, uint64_t excess_ns)
{
    atomic_store_explicit(&usage->tick_ns, excess_ns, memory_order_relaxed);
}

static uint64_t
writes_of(const struct coll_usage *usage)
{
    return atomic_load_explicit(&usage->writes, memory_order_relaxed);
}

void
usage_flush(kiln_txn *txn)
{
    if (txn->excess_ns > 0)
        account_earn(&usage_of(txn, txn->excess_coll)->settling, txn->excess_ns);
    txn->writer.excess_ns += txn->excess_ns;
    txn->excess_ns = 0;
}

void
layers_note_count(const kiln_txn *txn, const struct tree *tree)
{
    const uint64_t keys = tree->layers != NULL ? tree->layers->keys : tree->keys;

    usage_due_renew(&usage_of(txn, tree->id)->counted_due,
                    (uint32_t)least(COUNTED_MIN + keys / COUNTED_PART, UINT32_MAX));
}

/* ---- episodes -------------------------------------------------------------------------------- */

static void
episode_begin(struct coll_usage *usage, uint64_t saving_ns, uint64_t excess_ns)
{
    usage->layered = true;
    usage->draining = usage->dense = false;
    usage->drain_rounds = 0;
    usage->saving_ns = saving_ns > SAVING_NS_MIN ? saving_ns : SAVING_NS_MIN;
    usage->first_excess_ns = usage->sealed_excess_ns = excess_ns;
    usage->front_excess_ns = 0;
    account_reset(&usage->settling, 0);
    tick_set(usage, excess_ns);
    usage->first_writes = writes_of(usage);
    usage->settle_ns = usage->waste_ns = usage->unread_bytes = usage->probe_bytes = 0;
    usage->scattered = usage->forgiven_ns = 0;
    atomic_store_explicit(&usage->waits, 0, memory_order_relaxed);
}

/* Layers that an earlier process has left are assumed to save a read and a write. */
static struct coll_usage *
episode_of(const kiln_txn *txn, const struct tree *tree)
{
    struct coll_usage *usage = usage_of(txn, tree->id);

    FTK_ASSERT(txn->write && tree->layers != NULL);
    if (!usage->layered)
        episode_begin(usage, COST_READ_NS + COST_WRITE_NS, excess_of(usage));
    return usage;
}

static void
episode_end(struct coll_usage *usage)
{
    const uint64_t cost = excess_of(usage) - usage->first_excess_ns + usage->settle_ns;
    const uint64_t saved =
        (writes_of(usage) - usage->first_writes) * usage->saving_ns + usage->forgiven_ns;

    FTK_ASSERT(usage->layered);
    usage->layered = usage->draining = false;
    usage->hold_ns =
        cost > saved ? least(2 * usage->hold_ns, HOLD_NS_MAX) + LOSS_TIMES * (cost - saved) : 0;
}

/* Settling applies each entry to its leaf of the base, or else rewrites every leaf. */
static uint64_t
settle_cost_ns(const kiln_txn *txn, const struct layers *layers)
{
    const uint64_t pages =
        least(layers_entries(layers, 1, layers->count), layers_bytes(layers) / txn->db->page_bytes);

    return SETTLE_NS_MIN + account_cost(pages, pages);
}

/* The credit at which the collection settles.  Together with the debt that old savings may leave,
 * it is the cost of settling. */
static uint64_t
credit_needed_ns(const kiln_txn *txn, const struct layers *layers)
{
    const uint64_t cost = settle_cost_ns(txn, layers);

    return cost - cost / SAVED_PART;
}

/* Old savings count only up to a limit, so that a change of the workload is noticed. */
static void
savings_spend(const kiln_txn *txn, const struct tree *tree, uint64_t saved_ns)
{
    struct account *account = &usage_of(txn, tree->id)->settling;
    const uint64_t debt_max = settle_cost_ns(txn, tree->layers) / SAVED_PART;

    account_spend(account, saved_ns);
    if (account_spent(account) > account_earned(account) + debt_max)
        account_reset(account, debt_max);
}

/* A front that outgrew its size took ascending keys, which are as cheap in one tree.  Only half of
 * the saving counts, because a write that has read its key saves no page read. */
void
layers_note_seal(const kiln_txn *txn, const struct tree *tree)
{
    struct coll_usage *usage = episode_of(txn, tree);
    const struct layer *front = layers_front(tree->layers);

    FTK_ASSERT(front->bytes >= tree->layers->front_bytes && tree->layers->front_bytes > 0);
    usage->front_excess_ns -= usage->front_excess_ns / RECENT_FRONTS;
    usage->front_excess_ns += (excess_of(usage) - usage->sealed_excess_ns) / RECENT_FRONTS;
    usage->sealed_excess_ns = excess_of(usage);
    if (usage->dense)
        return;
    savings_spend(txn, tree,
                  layer_entries(front) / (front->bytes / tree->layers->front_bytes) *
                      usage->saving_ns / 2);
}

bool
layers_reads_pay_merges(const kiln_txn *txn, const struct tree *tree, uint64_t front_bytes)
{
    const uint64_t pages = EAGER_MERGES * front_bytes / txn->db->page_bytes;

    return usage_of(txn, tree->id)->front_excess_ns >= account_cost(pages, pages);
}

ftk_status
layers_retire(kiln_txn *txn, struct tree *tree)
{
    episode_of(txn, tree)->settle_ns += settle_cost_ns(txn, tree->layers);
    return layers_settle(txn, tree);
}

/* ---- with layers ----------------------------------------------------------------------------- */

void
layers_note_hidden(const kiln_txn *txn, const struct tree *tree, uint64_t bytes)
{
    struct coll_usage *usage = usage_of(txn, tree->id);
    const uint64_t mean = layers_bytes(tree->layers) / (layers_puts(tree->layers) + 1);

    if (bytes <= OUTSIZED_TIMES * mean)
        return;
    atomic_fetch_add_explicit(&usage->hidden_bytes, bytes, memory_order_relaxed);
    usage_probes_renew(usage);
}

static bool
hides_large_values(const kiln_txn *txn, const struct tree *tree)
{
    const uint64_t bytes =
        atomic_load_explicit(&usage_of(txn, tree->id)->hidden_bytes, memory_order_relaxed);

    return bytes >= OUTSIZED_BYTES_MIN + layers_bytes(tree->layers) / OUTSIZED_PART;
}

/* The front's keys are about as close together as those of the older layers.  Each layer counts,
 * because writes may be scattered over a range that the base lacks, such as today's events. */
static bool
front_is_dense(kiln_txn *txn, const struct layers *layers)
{
    const struct tree *front = &layers->items[layers->count - 1].trees[LAYER_PUTS];
    double spread = 0;

    for (uint32_t i = 0; i + 1 < layers->count && spread <= DENSE_SPREAD; i++) {
        const struct tree *puts = &layers->items[i].trees[LAYER_PUTS];

        if (puts->keys > 0)
            spread += sample_spread(txn, front, puts, PROBE_KEYS);
    }
    return spread <= DENSE_SPREAD;
}

/*
 * Now and then, check what the writes are like.  They may have become passes or appends in key
 * order.  Then fronts are rarely sealed, and no piece samples the hidden entries.  An index keeps
 * its layers, because its keys are small and interleave.
 */
static void
writes_probe(kiln_txn *txn, struct tree *tree, const struct writes *writes)
{
    struct coll_usage *usage = episode_of(txn, tree);
    struct layers *layers = tree->layers;
    uint64_t replaced;

    if ((tree->flags & CATALOG_KEYS_ONLY) != 0)
        return;
    if (usage->dense)
        account_earn(&usage->settling, writes->count * DENSE_NS);
    usage->probe_bytes += writes->bytes;
    if (usage->probe_bytes < PROBE_BYTES_MIN + layers_bytes(layers) / PROBE_PART ||
        layers_front(layers)->trees[LAYER_PUTS].keys / 4 < PROBE_KEYS ||
        in_place_end(txn) != FTK_OK || layers_own(txn, tree) != FTK_OK)
        return;
    layers = tree->layers;
    usage->probe_bytes = 0;
    usage->dense = front_is_dense(txn, layers);
    if (!layers->exact && layers->unchecked > layers->keys / PROBE_PART &&
        sample_replaced(txn, layers, layers->count - 1, layers->unchecked, &replaced)) {
        layers->keys -= least(replaced, layers->keys);
        layers->unchecked = 0;
    }
}

/* Once it drains, it continues until the savings have caught up with the excess. */
static bool
account_drains(const kiln_txn *txn, const struct tree *tree)
{
    struct coll_usage *usage = episode_of(txn, tree);
    const uint64_t needed = credit_needed_ns(txn, tree->layers);
    const int64_t waits = atomic_exchange_explicit(&usage->waits, 0, memory_order_relaxed);
    const uint64_t forgiven = waits > 0 && !usage->draining ? (uint64_t)waits * FORGIVEN_NS : 0;

    usage->forgiven_ns += forgiven;
    savings_spend(txn, tree, forgiven);
    usage->draining = account_covers(&usage->settling, usage->draining ? 1 : needed);
    if (usage->draining) {
        tick_set(usage, excess_of(usage) + DRAIN_TICK_NS);
    } else {
        tick_set(usage, account_spent(&usage->settling) + needed);
        usage->drain_rounds = 0;
    }
    return usage->draining;
}

/*
 * What the writer merges itself while the collection drains.  The threads cannot while one
 * transaction keeps the writer lock, so it spends as much on merging as its reads lose.  And each
 * round of settling leaves the writes that arrived during it.  From the second round on, each write
 * therefore merges more than it adds.
 */
static uint64_t
drain_bytes(kiln_txn *txn, struct coll_usage *usage, const struct writes *writes)
{
    const bool alone = usage->drain_birth == txn->writer.birth_first || txn->db->manual;
    uint64_t bytes;

    usage->drain_birth = txn->writer.birth_first;
    if (alone)
        usage->drain_owed += txn->writer.excess_ns / DRAIN_BYTE_NS;
    if (alone || usage->drain_rounds > 1)
        usage->drain_owed += writes->count * txn->db->page_bytes * 3 / 2;
    txn->writer.excess_ns = 0;
    bytes = usage->drain_owed >= DRAIN_BYTES_MIN ? usage->drain_owed : 0;
    usage->drain_owed -= bytes;
    return bytes;
}

/* Errors are ignored: the write is complete, and the next tick tries again. */
static void
layered_tick(kiln_txn *txn, struct tree *tree, const struct writes *writes)
{
    struct coll_usage *usage = episode_of(txn, tree);
    const bool full = space_is_full(txn->db->space), forced = layers_are_forced(txn);
    const bool drains = (forced ? layers_draw(txn, 64) == 0 : account_drains(txn, tree)) && !full;

    if (layers_are_frozen(txn) || txn->writer.removes)
        return;
    if (!forced)
        writes_probe(txn, tree, writes);

    const bool retires = full || drains || hides_large_values(txn, tree);

    if (retires && !layers_settling(tree->layers)) {
        if (usage->draining && usage->drain_rounds < UINT8_MAX)
            usage->drain_rounds++;
        if (layers_retire(txn, tree) != FTK_OK)
            return;
    }
    if (tree->layers != NULL)
        layers_help(txn, tree, writes->bytes,
                    drains && !forced ? drain_bytes(txn, usage, writes) : 0);
    if (tree->layers != NULL && drains)
        (void)layers_finish(txn, tree);
}

void
layers_note_layered(kiln_txn *txn, struct tree *tree, const struct tree_walk *walk, uint64_t count)
{
    struct coll_usage *usage = usage_of(txn, tree->id);

    atomic_store_explicit(&usage->writes, writes_of(usage) + count, memory_order_relaxed);
    if (walk->put_bytes >= txn->db->merger.tick_bytes || space_is_full(txn->db->space) ||
        (tick_is_due(usage) && !layers_are_forced(txn)))
        layers_tick(txn, tree);
}

/* ---- without writes -------------------------------------------------------------------------- */

/* The mark names the front.  Settling seals that, so a request is granted only once. */
static uint64_t
request_mark(const struct layers *layers)
{
    return SETTLE_MARK_MIN + layers->items[layers->count - 1].stamp / 2 % SETTLE_MARKS;
}

/* A mark that cannot be set costs only speed. */
static void
request_send(const kiln_txn *txn, const struct tree *tree)
{
    const kiln_db *db = txn->db;
    struct ftk_file *file = db->secondary != NULL ? db->merger.lock_file : db->lock_file;
    const uint64_t mark = request_mark(tree->layers);
    const uint64_t before = atomic_exchange(&usage_of(txn, tree->id)->request, mark);
    const struct ftk_error error = *ftk_error_last();

    if (file == NULL || before == mark)
        return;
    if (before != 0)
        (void)ftk_file_mark(file, before, false);
    (void)ftk_file_mark(file, mark, true);
    ftk_error_set(&error);
}

void
layers_request(kiln_txn *txn)
{
    for (size_t i = 0; i < txn->tree_count; i++) {
        const struct tree *tree = txn->trees[i];
        struct coll_usage *usage = usage_of(txn, tree->id);

        if (tree->layers == NULL || !tick_is_due(usage))
            continue;
        const uint64_t needed = credit_needed_ns(txn, tree->layers);

        if (account_covers(&usage->settling, needed)) {
            request_send(txn, tree);
            account_reset(&usage->settling, 0);
        }
        tick_set(usage, account_spent(&usage->settling) + needed);
    }
}

/* The waits of the reads are not forgiven here, because no write gains from the layers. */
bool
layers_settling_is_due(const kiln_txn *txn, const struct tree *tree)
{
    const struct layers *layers = tree->layers;
    const uint64_t mark = request_mark(layers);

    if (account_covers(&usage_of(txn, tree->id)->settling, credit_needed_ns(txn, layers)))
        return true;
    if (txn->db->lock_file != NULL && ftk_file_is_marked(txn->db->lock_file, mark, mark))
        return true;
    if (space_was_full(txn->db->space) || hides_large_values(txn, tree))
        return true;
    /* Replacing or deleting so many entries has paid for a merge, which no seal has started. */
    return layers_next_merge(layers, 0) == LAYERS_MAX && layers_hide_much(txn, layers);
}

/* ---- without layers -------------------------------------------------------------------------- */

/* Since the last call, the writes to this tree account for most visits to pages. */
static bool
is_rarely_read(const kiln_txn *txn, const struct tree *tree, const struct writes *writes)
{
    const uint64_t before = txn->db->merger.page_visits;
    struct cache_stats cache;

    cache_stats(txn->cache, &cache);
    txn->db->merger.page_visits = cache.hits;
    return 2 * (cache.hits - before) < 3 * writes->count * tree->height;
}

/*
 * The leaves that these writes may read or copy without being wasteful.  A large value adds only
 * its reference to a leaf.  But if it is so large that layers look up its key, they save no read.
 */
static uint64_t
leaves_allowed(const kiln_txn *txn, const struct writes *writes)
{
    const uint64_t page_bytes = txn->db->page_bytes, each = writes->bytes / writes->count;
    const uint64_t leaves = AMPLIFICATION_MIN * writes->bytes / page_bytes;

    if (each >= LAYERS_ERASED_PAGES * page_bytes || each < page_bytes / AMPLIFICATION_MIN / 2)
        return leaves;
    return writes->count / (value_is_large(txn->db, 0, each) ? SHARED_WRITES : 2);
}

static bool
misses_cache(const kiln_txn *txn, const struct writes *writes)
{
    return writes->read > leaves_allowed(txn, writes) && !cache_reads_around(txn->cache);
}

/* With the changes of this transaction. */
static uint64_t
database_bytes(const kiln_txn *txn, const struct writes *writes)
{
    struct space_stats space;

    space_stats(txn->db->space, &space);
    return (space.pages_live + writes->born - writes->dead) * txn->db->page_bytes;
}

/*
 * The writes rewrite far more than they put, in a database that exceeds half the cache.  From that
 * size on, a checkpoint and the copies of its pages do not fit together.  A collection that is read
 * often is spared the layers until its writes also miss the cache.  A transaction that has spilled
 * would write each such leaf again at every spill, whatever the size of the database.
 */
static bool
is_wasteful(const kiln_txn *txn, const struct tree *tree, const struct writes *writes)
{
    if (writes->copied <= leaves_allowed(txn, writes) ||
        (!tree_is_index(tree) && writes->count >= writes->copied * SHARED_WRITES))
        return false;
    if (txn->writer.spilled)
        return true;
    return database_bytes(txn, writes) > cache_portion(txn->cache) / 2 &&
           (misses_cache(txn, writes) || is_rarely_read(txn, tree, writes));
}

/* The size that stands for `bytes` in a random load.  A leaf has room for at most four wide pairs.
 * Even full ones are then up to a quarter empty, so fewer of them may stay in one sparse tree. */
static uint64_t
load_bytes(const kiln_txn *txn, const struct tree *tree, const struct writes *writes,
           uint64_t bytes)
{
    const bool is_wide = writes->bytes / writes->count > txn->db->page_bytes / WIDE_PART;

    if (is_wide && (tree->flags & CATALOG_ALL_SMALL) != 0)
        return bytes / WIDE_LOAD_PART;
    return bytes;
}

/* The database is large, but too small for is_wasteful, and is hardly read. */
static bool
is_unread_in_cache(const kiln_txn *txn, const struct tree *tree, const struct writes *writes)
{
    const uint64_t bytes = database_bytes(txn, writes);

    if (bytes < load_bytes(txn, tree, writes, LOAD_DB_BYTES) ||
        bytes > cache_portion(txn->cache) / 2)
        return false;
    return is_rarely_read(txn, tree, writes);
}

/*
 * No cursor has read the tree lately, and its keys arrive between old ones.  Even in the cache
 * that costs more than layers do.  It also leaves a third of each leaf empty, and each checkpoint
 * needs space for a new copy of all leaves.  Ascending runs reshape no leaves.
 */
static bool
is_random_load(const kiln_txn *txn, const struct tree *tree, const struct writes *writes)
{
    struct coll_usage *usage = usage_of(txn, tree->id);
    const bool scanned = atomic_exchange_explicit(&usage->scanned, false, memory_order_relaxed);

    if (scanned || writes->reshaped * txn->db->page_bytes <= writes->bytes / LOAD_RESHAPED_PART)
        usage->unread_bytes = 0;
    else if (!tree_is_index(tree) && !is_unread_in_cache(txn, tree, writes))
        usage->unread_bytes = 0;
    else
        usage->unread_bytes += writes->bytes;
    return usage->unread_bytes >= LOAD_BYTES && usage->unread_bytes >= txn->db->merger.tick_bytes;
}

/* From this size on, a random load starts layers. */
static uint64_t
load_base_bytes(const kiln_txn *txn, const struct tree *tree, const struct writes *writes)
{
    if (tree_is_index(tree))
        return least(INDEX_BASE_BYTES, cache_portion(txn->cache) / BASE_CACHE_PART);
    return load_bytes(txn, tree, writes, LOAD_BASE_BYTES);
}

/* New keys with values in slabs arrive between old ones, and the database exceeds the cache.  Only
 * merges put these values in key order (engine/tree/layers/layers_values.h). */
static bool
scatters_values(const kiln_txn *txn, const struct tree *tree, const struct writes *writes)
{
    struct coll_usage *usage = usage_of(txn, tree->id);
    const uint64_t each = writes->bytes / writes->count;
    struct space_stats space;

    if (writes->reshaped == 0 || (tree->flags & CATALOG_ALL_SMALL) != 0 ||
        each >= (uint64_t)LAYERS_ERASED_PAGES * txn->db->page_bytes ||
        !value_is_large(txn->db, 0, each) || !slab_takes(txn->db, tree, each))
        return false;
    space_stats(txn->db->space, &space);
    if (space.pages_live * txn->db->page_bytes <= cache_portion(txn->cache))
        return false;
    usage->scattered += writes->reshaped;
    return usage->scattered >= SCATTERED_LEAVES + usage->hold_ns / COST_WRITE_NS;
}

/* The database can afford layers for a collection of this size. */
static bool
has_resources(const kiln_txn *txn, uint64_t bytes)
{
    const uint64_t page_bytes = txn->db->page_bytes;
    const int64_t layers = atomic_load(&txn->db->merger.layers) + txn->writer.layers_added;

    return layers < (int64_t)least(DB_LAYERS_MAX, cache_portion(txn->cache) / page_bytes / 4) &&
           !space_is_full(txn->db->space) && space_room(txn->db->space) > bytes / page_bytes;
}

/* Returns the size of the collection if it should get layers, and otherwise 0. */
static uint64_t
start_decide(kiln_txn *txn, const struct tree *tree, const struct writes *writes)
{
    struct coll_usage *usage = usage_of(txn, tree->id);
    const bool loads = is_random_load(txn, tree, writes), wastes = is_wasteful(txn, tree, writes);
    const bool scatters = scatters_values(txn, tree, writes);
    const uint64_t cost = writes->read * COST_READ_NS + writes->copied * COST_WRITE_NS;
    uint64_t bytes, pages;

    usage->waste_ns = wastes || loads ? usage->waste_ns + cost : usage->waste_ns / 2;
    if (!scatters && ((!wastes && !loads) || usage->waste_ns < usage->hold_ns))
        return 0;
    bytes = sample_tree_bytes(txn, tree);
    pages = bytes / txn->db->page_bytes;
    if (!has_resources(txn, bytes))
        return 0;
    if (scatters && bytes >= cache_portion(txn->cache) / 2)
        return bytes;
    if (loads && bytes >= load_base_bytes(txn, tree, writes))
        return bytes;
    if (bytes < cache_portion(txn->cache) / BASE_CACHE_PART &&
        (pages < BASE_PAGES_MIN || !misses_cache(txn, writes)))
        return 0;
    return wastes && usage->waste_ns - usage->hold_ns >=
                         least(pages / 2, WASTED_PAGES_MAX) * COST_WRITE_NS
               ? bytes
               : 0;
}

static void
single_tick(kiln_txn *txn, struct tree *tree, const struct writes *writes)
{
    struct coll_usage *usage = usage_of(txn, tree->id);
    const uint64_t cost = writes->read * COST_READ_NS + writes->copied * COST_WRITE_NS;
    uint64_t bytes;

    if (usage->layered)
        episode_end(usage);
    (void)usage_due_take(&usage->counted_due, writes->count);
    if (txn->db->read_only || layers_forbidden || tree->side != 0) /* layers have no side */
        return;
    if (layers_are_forced(txn)) {
        if (layers_draw(txn, 4) != 0)
            return;
        bytes = sample_tree_bytes(txn, tree);
    } else if ((bytes = start_decide(txn, tree, writes)) == 0) {
        return;
    }
    if (layers_start(txn, tree, bytes) == FTK_OK) /* otherwise the next tick tries again */
        episode_begin(usage, least(cost / writes->count, COST_READ_NS + COST_WRITE_NS),
                      excess_of(usage));
}

void
layers_tick(kiln_txn *txn, struct tree *tree)
{
    struct tree_walk *walk;
    struct writes writes;

    FTK_ASSERT(txn->write && !tree->part);
    txn_window_hold(txn);
    walk = txn_walk(txn, tree);
    writes = (struct writes){.count = walk->puts > 0 ? walk->puts : 1,
                             .bytes = walk->put_bytes,
                             .read = walk->read,
                             .copied = walk->copied,
                             .reshaped = walk->reshaped,
                             .born = txn->writer.born.list.count,
                             .dead = txn->writer.dead.count};
    walk->put_bytes = walk->puts = walk->read = walk->copied = walk->reshaped = 0;
    txn_window_let(txn);
    if (!layers_are_forced(txn) && writes.bytes >= txn->db->merger.tick_bytes)
        txn->db->merger.tick_bytes = layers_tick_bytes(cache_portion(txn->cache));
    if (tree->layers != NULL)
        layered_tick(txn, tree, &writes);
    else
        single_tick(txn, tree, &writes);
}
