/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/stat.c -- statistics: of the database, and the shape of one tree. */
#include <string.h>

#include "cache/cache_excerpts.h"
#include "cache/cache_portion.h"
#include "engine/db/layer_rows.h"
#include "engine/db/recovery_time.h"
#include "engine/db/txn.h"
#include "engine/tree/layers/layers.h"
#include "engine/tree/values/value.h"
#include "engine/txn/db_share.h"
#include "ftk/mem.h"

static void
stat_io(kiln_db *db, kiln_stat *stat)
{
    struct ftk_iobufs_stats io;

    ftk_iobufs_stats(db->bufs, &io);
    stat->io_reads = io.reads;
    stat->io_read_bytes = io.read_bytes;
    stat->io_writes = io.writes;
    stat->io_write_bytes = io.write_bytes;
    stat->io_busy_ns = io.busy_ns;
    stat->io_out_of_order = io.out_of_order;
    stat->io_waits = io.waits;
    stat->io_wait_ns = io.wait_ns;
    stat->io_wait_max_ns = io.wait_ns_max;
    stat->io_pending = io.pending;
    stat->io_pending_max = io.pending_max;
    for (size_t i = 0; i < 16; i++)
        stat->io_depth[i] = io.depth[i];
}

static void
stat_cache(kiln_db *db, kiln_stat *stat)
{
    const uint64_t reserved = cache_reserved_bytes(db->cache);
    struct cache_stats cache;
    struct cache_excerpt_stats excerpts;
    struct checkpointer_stats check;

    cache_stats(db->cache, &cache);
    stat->cache_limit_bytes = cache.limit_bytes;
    stat->cache_used_bytes = cache.used_bytes > reserved ? cache.used_bytes - reserved : 0;
    stat->cache_process_bytes = cache.process_bytes;
    stat->cache_dirty_bytes = cache.dirty_bytes;
    stat->cache_misses = cache.misses;
    stat->cache_evictions = cache.evictions;
    stat->cache_ahead = cache.prefetches;
    stat->cache_hits = cache.hits;
    stat->cache_ahead_used = cache.prefetches_used;
    cache_excerpt_stats(db->cache, &excerpts);
    stat->cache_excerpt_bytes = excerpts.bytes;
    stat->cache_excerpt_hits = excerpts.hits;
    checkpointer_stats(db->checkpointer, &check);
    stat->checkpoints = check.checkpoints;
    stat->checkpoint_bytes = check.bytes;
    stat->checkpoint_ns = check.write_ns;
    stat->checkpoint_last_bytes = check.last_bytes;
    stat->checkpoint_last_ns = check.last_write_ns;
    stat->checkpoint_last_total_ns = check.last_total_ns;
    stat->checkpoint_state = (uint32_t)check.state;
    stat->checkpoint_left_bytes = check.left_bytes;
    stat->throttle_ns = check.throttle_ns;
}

static void
stat_log(kiln_db *db, kiln_stat *stat)
{
    struct rfl_stats log;
    uint64_t durable_lsn =
        atomic_load(&db->durable_lsn); /* first: a checkpoint may end meanwhile */

    if (db->log == NULL)
        return;
    rfl_stats(db->log, &log);
    FTK_ASSERT(log.lsn_end >= durable_lsn);
    stat->rfl_appends = log.appends;
    stat->rfl_bytes = log.append_bytes;
    stat->rfl_flushes = log.flushes;
    stat->rfl_flush_bytes = log.flush_bytes;
    stat->rfl_syncs = log.syncs;
    stat->rfl_sync_ns = log.sync_ns;
    stat->archive_waiting = log.archive_waiting;
    stat->archive_failures = atomic_load(&db->archive_failures);
    stat->rfl_disk_bytes = log.bytes_on_disk;
    stat->rfl_since_checkpoint_bytes = log.lsn_end - durable_lsn;
}

static void
stat_txns(kiln_db *db, kiln_stat *stat)
{
    for (struct cache_slot *slot = NULL; (slot = cache_slot_next(db->cache, slot)) != NULL;) {
        uint64_t id = atomic_load(&slot->snapshot);
        if (id == 0)
            continue;
        stat->readers++;
        if (stat->oldest_reader_txn_id == 0 || id < stat->oldest_reader_txn_id)
            stat->oldest_reader_txn_id = id;
    }
    stat->commits = atomic_load(&db->commits);
    stat->commits_full = atomic_load(&db->commits_full);
    stat->aborts = atomic_load(&db->aborts);
    stat->in_place_changes = atomic_load(&db->window.changes);
    stat->in_place_returns = atomic_load(&db->window.returns);
    stat->txn_id = db_published_id(db);
    stat->recovered_txns = db->recovered_txns;
    stat->recovered_ops = db->recovered_ops;
    stat->recovery_ns = db->recovery_ns;
    stat->recovery_estimate_ns = recovery_time_ns(db);
}

ftk_status
db_layers_count(kiln_db *db, uint64_t *count_out)
{
    kiln_txn *txn;
    ftk_status rc = txn_begin_published(db, &txn);

    *count_out = 0;
    if (rc != FTK_OK)
        return rc;
    rc = layer_rows_count(txn, count_out);
    txn_abort(txn);
    return rc;
}

/* A writer does not repeat a failed count here, because its monitor must not wait for a page. */
static void
stat_layers(kiln_db *db, kiln_stat *stat)
{
    const int64_t layers = atomic_load(&db->merger.layers);

    if (!db->read_only || !atomic_load(&db->merger.uncounted) ||
        db_layers_count(db, &stat->layers) != FTK_OK)
        stat->layers = layers > 0 ? (uint64_t)layers : 0;
    stat->merges = atomic_load(&db->merger.merges);
    stat->merged_bytes = atomic_load(&db->merger.merged_bytes);
}

static void
stat_stalls(const kiln_db *db, kiln_stat *stat)
{
    for (size_t i = 0; i < FTK_STALL_COUNT; i++) {
        const struct ftk_stall_counts *counts = &db->stalls.causes[i];
        stat->stalls[i] = (kiln_stall_stat){.waits = atomic_load(&counts->waits),
                                            .wait_ns = atomic_load(&counts->wait_ns),
                                            .stalls = atomic_load(&counts->stalls),
                                            .stall_ns = atomic_load(&counts->stall_ns),
                                            .stall_max_ns = atomic_load(&counts->stall_max)};
    }
}

static void
stat_all(kiln_db *db, kiln_stat *stat)
{
    struct space_stats space;

    stat->page_bytes = db->page_bytes;
    stat->encrypted = db->keys.data != NULL;
    space_stats(db->space, &space);
    stat->file_bytes = (space.pages_file + space.pages_ahead) * db->page_bytes;
    stat->file_pages_free = space.pages_avail + space.pages_ahead;
    if (space.pages_file > space.pages_end) /* the file grows ahead of its pages */
        stat->file_pages_free += space.pages_file - space.pages_end;
    stat->pages_pending = space.pages_pending;
    stat->checkpoints_held = space.marks;
    stat->checkpoint_held_txn_id = space.mark_oldest;
    stat->checkpoint_wall_ns = atomic_load(&db->checkpoint_wall_ns);
    stat->checkpoint_has_all = atomic_load(&db->checkpoint_has_all);
    stat_cache(db, stat);
    stat_io(db, stat);
    stat_log(db, stat);
    stat_txns(db, stat);
    stat_layers(db, stat);
    stat_stalls(db, stat);
    stat->heap_bytes = ftk_mem_bytes();
}

kiln_status
kiln_stat_get(kiln_db *db, kiln_stat *stat_inout)
{
    size_t size = stat_inout->size;
    kiln_stat stat = {.size = sizeof(stat)};
    ftk_status rc;

    if (!struct_size_is_set(size))
        return db_answer(db, FTK_FAIL(FTK_INVALID, "kiln_stat.size is not set"));
    if (db_has_host(db) && (rc = db_check_process(db)) != FTK_OK)
        return rc;
    if (db->guest == NULL)
        stat_all(db, &stat);
    else if ((rc = db_guest_call.report(db, NULL, &stat)) != FTK_OK)
        return rc;
    stat.size = size < sizeof(stat) ? size : sizeof(stat);
    memcpy(stat_inout, &stat, stat.size);
    stat_inout->size = size;
    return KILN_OK;
}

/* ---- one tree -------------------------------------------------------------------------------- */

struct shape {
    kiln_txn *txn;
    kiln_coll_stat *stat;
    bool has_pairs;      /* the tree is neither a filter nor one of deleted keys */
    uint64_t slab_bytes; /* of its values in slabs */
};

static ftk_status
shape_run(void *context, const struct value_run *run)
{
    struct shape *shape = context;

    shape->stat->large_pages += run->pages;
    return FTK_OK;
}

static ftk_status
shape_page(void *context, struct page_ref ref, uint32_t level)
{
    uint64_t page_id = page_ref_id(ref);
    struct shape *shape = context;
    kiln_txn *txn = shape->txn;
    kiln_coll_stat *stat = shape->stat;
    struct node node;
    struct node_entry entry;
    ftk_status rc = txn_fetch(txn, page_id, CACHE_SCAN, 0);

    if (rc != FTK_OK)
        return rc;
    node = tree_node(txn, page_id);
    rc = tree_check_page(txn, ref, level);
    stat->used_bytes += node_used_bytes(node);
    if (level > 0)
        stat->inner_pages++;
    else
        stat->leaf_pages++;
    for (uint32_t i = 0;
         rc == FTK_OK && level == 0 && shape->has_pairs && i < node_count(node.page); i++) {
        node_entry(node, i, &entry);
        stat->key_bytes += node_prefix_bytes(node.page) + entry.suffix_size;
        stat->value_bytes += entry.large ? value_ref_size(entry.value) : entry.value_size;
        if (entry.large && slab_ref_is(entry.value))
            shape->slab_bytes += slab_ref_size(entry.value);
        else if (entry.large)
            rc = value_each_run(txn, entry.value, shape_run, shape);
    }
    cache_unpin(txn->fast, page_id);
    return rc;
}

kiln_status
kiln_coll_stat_get(kiln_txn *txn, kiln_coll coll, kiln_coll_stat *stat_inout)
{
    size_t size = stat_inout->size;
    kiln_coll_stat stat = {.size = sizeof(stat)};
    struct shape shape = {txn, &stat, true, 0};
    const struct tree *part;
    struct tree *tree;
    ftk_status rc;

    if (!struct_size_is_set(size))
        return txn_answer(txn, FTK_FAIL(FTK_INVALID, "kiln_coll_stat.size is not set"));
    txn_unhold(txn);
    FTK_TRY(in_place_end(txn));
    FTK_TRY(window_settle_all(txn));
    FTK_TRY(txn_tree(txn, coll, &tree));
    FTK_TRY(tree_keys(txn, tree, &stat.keys));
    for (uint32_t i = 0; (part = tree_part(tree, i)) != NULL; i++) {
        shape.has_pairs = i % LAYER_TREES == LAYER_PUTS;
        stat.height = part->height > stat.height ? part->height : stat.height;
        if (!page_ref_is_none(part->root))
            FTK_TRY(tree_each_page(txn, part->root, part->height - 1u, shape_page, &shape));
    }
    if (shape.slab_bytes > 0) /* other collections may share the pages */
        stat.large_pages += (shape.slab_bytes - 1) / slab_content_bytes(txn->db->node_bytes) + 1;
    memcpy(stat_inout, &stat, size < sizeof(stat) ? size : sizeof(stat));
    stat_inout->size = size;
out:
    return txn_answer(txn, rc);
}
