/* SPDX-License-Identifier: Apache-2.0 */
/* peer_rocksdb.c -- RocksDB through its C API.  Settings: README.md. */
#include "peer.h"

#include <rocksdb/c.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define BATCH_MAX 256 /* keys handed to one batched get */

/* Older C APIs lack some of the settings for single operations. */
#if defined(PEER_ROCKSDB_MAJOR) && PEER_ROCKSDB_MAJOR >= 11
#define HAVE_CURRENT_API 1
#endif

struct peer_db {
    rocksdb_t *db;
    rocksdb_optimistictransactiondb_t *optimistic; /* NULL, or `db` is its base */
    rocksdb_optimistictransaction_options_t *txn_options;
    rocksdb_column_family_handle_t *families[2];
    int family_count;
    rocksdb_options_t *options;
    rocksdb_writeoptions_t *write_options;
    rocksdb_cache_t *cache;
    bool compacts_fully; /* to settle; otherwise it waits for its own compactions */
    bool snapshots;      /* a single get or scan is consistent without one */
    bool keeps_iterators; /* not across pauses, because an iterator keeps old files */
    uint64_t memory_bytes; /* not 0: the cache has this size, less the indexes and filters */
};

struct peer_session {
    struct peer_db *db;
    rocksdb_column_family_handle_t *family;
    rocksdb_writebatch_t *batch;
    rocksdb_transaction_t *txn; /* if optimistic: replaces the batch, and is reused */
    rocksdb_readoptions_t *read_options;
    const rocksdb_snapshot_t *snapshot; /* of the open read transaction */
    rocksdb_pinnableslice_t *pinned;    /* the value lent out by get */
    rocksdb_iterator_t *iterator; /* without snapshots: kept, and refreshed for the next scan */
    bool writing;
};

static int
fail(const char *call, char *reason)
{
    int rc = peer_fail("rocksdb", call, reason);

    rocksdb_free(reason);
    return rc;
}

static void
rocksdb_version(char *text, size_t text_size)
{
#ifdef PEER_ROCKSDB_VERSION
    snprintf(text, text_size, "%s", PEER_ROCKSDB_VERSION);
#else
    snprintf(text, text_size, "?");
#endif
}

static uint64_t
clamp_u64(uint64_t value, uint64_t low, uint64_t high)
{
    return value < low ? low : value > high ? high : value;
}

/* Memtables get up to a half of the memory, the block cache what remains. */
static uint64_t
memtable_options(rocksdb_options_t *o, const struct peer_options *options)
{
    uint64_t one = clamp_u64(options->cache_bytes / 8, 8 << 20, 128 << 20);
    int count = 4;

    if (!options->checkpoint_auto) {
        one = clamp_u64(options->dirty_bytes, one, options->cache_bytes);
        count = 2;
        rocksdb_options_set_disable_auto_compactions(o, 1);
    }
    rocksdb_options_set_write_buffer_size(o, one);
    rocksdb_options_set_max_write_buffer_number(o, count);
    rocksdb_options_set_min_write_buffer_number_to_merge(o, 1);
    rocksdb_options_set_target_file_size_base(o, clamp_u64(one, 8 << 20, 64 << 20));
    rocksdb_options_set_max_bytes_for_level_base(o, one * 4);
    return one * (uint64_t)count < options->cache_bytes
               ? options->cache_bytes - one * (uint64_t)count
               : 32 << 20;
}

/*
 * Settings for single gets and puts.  The memtables are charged to the block cache, which therefore
 * has all the memory that they and a row cache do not use.  Indexes and filters stay outside it,
 * and are never evicted; cache_fit subtracts their size.
 */
static void
single_operations_tune(struct peer_db *db, const struct peer_options *options,
                       rocksdb_block_based_table_options_t *table)
{
#ifdef HAVE_CURRENT_API
    rocksdb_write_buffer_manager_t *manager;

    rocksdb_cache_destroy(db->cache);
    db->memory_bytes = options->cache_bytes;
    if (options->row_cache_percent > 0) {
        const uint64_t bytes = options->cache_bytes * options->row_cache_percent / 100;
        rocksdb_cache_t *rows = rocksdb_cache_create_lru(bytes); /* a HyperClockCache cannot */

        rocksdb_options_set_row_cache(db->options, rows);
        rocksdb_cache_destroy(rows);
        db->memory_bytes -= bytes;
    }
    db->cache = rocksdb_cache_create_hyper_clock(db->memory_bytes, 0);
    manager =
        rocksdb_write_buffer_manager_create_with_cache(options->cache_bytes / 2, db->cache, false);
    rocksdb_options_set_write_buffer_manager(db->options, manager);
    rocksdb_write_buffer_manager_destroy(manager);
    rocksdb_options_set_write_buffer_size(db->options,
                                          clamp_u64(options->cache_bytes / 4, 1 << 20, 64 << 20));
#else
    (void)options;
#endif
    rocksdb_options_set_memtable_prefix_bloom_size_ratio(db->options, 0.02);
    rocksdb_options_set_memtable_whole_key_filtering(db->options, 1);
    rocksdb_block_based_options_set_data_block_index_type(
        table, rocksdb_block_based_table_data_block_index_type_binary_search_and_hash);
}

/* BlobDB, with the file and level sizes that its authors recommend. */
static void
blobs_tune(struct peer_db *db)
{
    rocksdb_options_t *o = db->options;
    uint64_t memtable = rocksdb_options_get_write_buffer_size(o);

    rocksdb_options_set_enable_blob_files(o, 1);
    rocksdb_options_set_min_blob_size(o, 1024);
    rocksdb_options_set_blob_file_size(o, memtable);
    rocksdb_options_set_enable_blob_gc(o, 1);
    rocksdb_options_set_blob_cache(o, db->cache);
    rocksdb_options_set_target_file_size_base(o, memtable / 64);
    rocksdb_options_set_max_bytes_for_level_base(o, memtable / 8);
    rocksdb_options_set_level0_file_num_compaction_trigger(o, 16);
}

static uint64_t
property_sum(struct peer_db *db, const char *name)
{
    uint64_t sum = 0;

    for (int f = 0; f < db->family_count; f++) {
        uint64_t value = 0;

        (void)rocksdb_property_int_cf(db->db, db->families[f], name, &value);
        sum += value;
    }
    return sum;
}

static uint64_t
index_and_filter_bytes(struct peer_db *db)
{
    return property_sum(db, "rocksdb.estimate-table-readers-mem");
}

static void
cache_fit(struct peer_db *db)
{
    uint64_t outside;

    if (db->memory_bytes == 0)
        return;
    outside = clamp_u64(index_and_filter_bytes(db), 0, db->memory_bytes / 2);
    rocksdb_cache_set_capacity(db->cache, db->memory_bytes - outside);
}

static void
options_make(struct peer_db *db, const struct peer_options *options)
{
    rocksdb_options_t *o = rocksdb_options_create();
    rocksdb_block_based_table_options_t *table = rocksdb_block_based_options_create();
    long cores = sysconf(_SC_NPROCESSORS_ONLN);

    db->options = o;
    rocksdb_options_set_create_if_missing(o, 1);
    rocksdb_options_set_create_missing_column_families(o, 1);
    rocksdb_options_set_compression(o, rocksdb_no_compression);
    rocksdb_options_increase_parallelism(o, (int)(cores < 2 ? 2 : cores));
    rocksdb_options_set_max_open_files(o, -1);
    rocksdb_options_set_bytes_per_sync(o, 1 << 20);
    rocksdb_options_set_level_compaction_dynamic_level_bytes(o, 1);
    rocksdb_options_set_recycle_log_file_num(o, options->durability == PEER_FULL ? 4 : 0);
    rocksdb_options_set_stats_dump_period_sec(o, 0);
    rocksdb_options_set_max_subcompactions(o, 2);
    db->cache = rocksdb_cache_create_lru(memtable_options(o, options));
    db->snapshots = !options->single_operations;
    if (options->single_operations)
        single_operations_tune(db, options, table);
    db->keeps_iterators = options->single_operations && !options->service;
    if (options->service)
        rocksdb_options_set_level0_file_num_compaction_trigger(o, 8);
    if (options->blobs)
        blobs_tune(db);
    if (options->optimistic) /* by default, old memtables for the check could fill the cache */
        rocksdb_options_set_max_write_buffer_size_to_maintain(
            o, (int64_t)rocksdb_options_get_write_buffer_size(o));
    if (options->statistics)
        rocksdb_options_enable_statistics(o);
    rocksdb_block_based_options_set_block_cache(table, db->cache);
    rocksdb_block_based_options_set_filter_policy(table,
                                                  rocksdb_filterpolicy_create_bloom_full(10));
    rocksdb_block_based_options_set_format_version(table, 5);
    rocksdb_options_set_block_based_table_factory(o, table);
    rocksdb_block_based_options_destroy(table);
    db->write_options = rocksdb_writeoptions_create();
    rocksdb_writeoptions_set_sync(db->write_options, options->durability == PEER_FULL);
    db->compacts_fully = !options->direct_io || options->bulk;
    if (options->direct_io) {
        rocksdb_options_set_use_direct_reads(o, 1);
        rocksdb_options_set_use_direct_io_for_flush_and_compaction(o, 1);
        rocksdb_options_compaction_readahead_size(o, 2 << 20);
    }
    if (options->bulk) { /* the recipe of RocksDB's FAQ, with the same number of memtables */
        rocksdb_options_prepare_for_bulk_load(o);
        rocksdb_options_set_max_write_buffer_number(o, 4);
        rocksdb_options_set_memtable_vector_rep(o);
        rocksdb_options_set_allow_concurrent_memtable_write(o, 0);
        rocksdb_writeoptions_disable_WAL(db->write_options, 1);
    }
}

static int
rocks_close(struct peer_db *db)
{
    for (int f = 0; f < db->family_count; f++)
        rocksdb_column_family_handle_destroy(db->families[f]);
    if (db->optimistic != NULL) {
        rocksdb_optimistictransaction_options_destroy(db->txn_options);
        rocksdb_optimistictransactiondb_close_base_db(db->db);
        rocksdb_optimistictransactiondb_close(db->optimistic);
    } else if (db->db != NULL) {
        rocksdb_close(db->db);
    }
    rocksdb_writeoptions_destroy(db->write_options);
    rocksdb_options_destroy(db->options);
    rocksdb_cache_destroy(db->cache);
    free(db);
    return PEER_OK;
}

static int
rocks_open(const char *dir, const struct peer_options *options, struct peer_db **db_out)
{
    const char *names[] = {"default", "second"};
    const rocksdb_options_t *family_options[2];
    struct peer_db *db = calloc(1, sizeof *db);
    char *error = NULL;

    *db_out = NULL;
    if (db == NULL)
        return peer_fail("rocksdb", "calloc", "out of memory");
    options_make(db, options);
    family_options[0] = family_options[1] = db->options;
    db->family_count = options->service ? 2 : 1;
    if (options->optimistic)
        db->optimistic = rocksdb_optimistictransactiondb_open_column_families(
            db->options, dir, db->family_count, names, family_options, db->families, &error);
    else
        db->db = rocksdb_open_column_families(db->options, dir, db->family_count, names,
                                              family_options, db->families, &error);
    if (db->optimistic != NULL) {
        db->db = rocksdb_optimistictransactiondb_get_base_db(db->optimistic);
        db->txn_options = rocksdb_optimistictransaction_options_create();
    }
    if (error != NULL) {
        db->db = NULL;
        db->family_count = 0;
        (void)rocks_close(db);
        return fail("rocksdb_open", error);
    }
    *db_out = db;
    return PEER_OK;
}

static int
rocks_session_open(struct peer_db *db, struct peer_session **session_out)
{
    struct peer_session *session = calloc(1, sizeof *session);

    *session_out = session;
    if (session == NULL)
        return peer_fail("rocksdb", "calloc", "out of memory");
    cache_fit(db);
    session->db = db;
    session->family = db->families[0];
    session->batch = rocksdb_writebatch_create();
    session->read_options = rocksdb_readoptions_create();
    return PEER_OK;
}

static void
value_release(struct peer_session *session)
{
    if (session->pinned != NULL)
        rocksdb_pinnableslice_destroy(session->pinned);
    session->pinned = NULL;
}

static void
rocks_txn_abort(struct peer_session *session)
{
    value_release(session);
    rocksdb_writebatch_clear(session->batch);
    if (session->snapshot != NULL) {
        rocksdb_readoptions_set_snapshot(session->read_options, NULL);
        rocksdb_release_snapshot(session->db->db, session->snapshot);
        session->snapshot = NULL;
    }
}

static void
rocks_session_close(struct peer_session *session)
{
    rocks_txn_abort(session);
    if (session->iterator != NULL)
        rocksdb_iter_destroy(session->iterator);
    if (session->txn != NULL)
        rocksdb_transaction_destroy(session->txn);
    rocksdb_writebatch_destroy(session->batch);
    rocksdb_readoptions_destroy(session->read_options);
    free(session);
}

static bool
is_optimistic(const struct peer_session *session)
{
    return session->writing && session->db->optimistic != NULL;
}

static int
rocks_txn_begin(struct peer_session *session, bool write)
{
    struct peer_db *db = session->db;

    session->writing = write;
    if (is_optimistic(session))
        session->txn = rocksdb_optimistictransaction_begin(db->optimistic, db->write_options,
                                                           db->txn_options, session->txn);
    if (!write && session->db->snapshots) {
        session->snapshot = rocksdb_create_snapshot(session->db->db);
        rocksdb_readoptions_set_snapshot(session->read_options, session->snapshot);
    }
    return PEER_OK;
}

/* The C API reports a status only as text. */
static int
optimistic_commit(struct peer_session *session)
{
    char *error = NULL;

    value_release(session);
    rocksdb_transaction_commit(session->txn, &error);
    if (error == NULL)
        return PEER_OK;
    if (strstr(error, "Resource busy") == NULL && strstr(error, "Try again") == NULL)
        return fail("rocksdb_transaction_commit", error);
    rocksdb_free(error);
    return PEER_RETRY;
}

static int
rocks_txn_commit(struct peer_session *session)
{
    char *error = NULL;

    if (is_optimistic(session))
        return optimistic_commit(session);
    if (session->writing)
        rocksdb_write(session->db->db, session->db->write_options, session->batch, &error);
    rocks_txn_abort(session); /* what the transaction held; the batch has been applied */
    return error == NULL ? PEER_OK : fail("rocksdb_write", error);
}

static int
rocks_put(struct peer_session *session, const struct peer_record *record)
{
    char *error = NULL;

    if (is_optimistic(session))
        rocksdb_transaction_put_cf(session->txn, session->family, record->key.data,
                                   record->key.size, record->value.data, record->value.size,
                                   &error);
    else
        rocksdb_writebatch_put_cf(session->batch, session->family, record->key.data,
                                  record->key.size, record->value.data, record->value.size);
    return error == NULL ? PEER_OK : fail("rocksdb_transaction_put_cf", error);
}

static int
rocks_put_many(struct peer_session *session, struct peer_record *records, size_t count)
{
    return peer_put_many_by_put(&peer_rocksdb, session, records, count);
}

static int
rocks_get(struct peer_session *session, struct peer_slice key, struct peer_slice *value_out)
{
    char *error = NULL;

    value_release(session);
    if (is_optimistic(session))
        session->pinned = rocksdb_transaction_get_pinned_for_update_cf(
            session->txn, session->read_options, session->family, key.data, key.size, 1, &error);
    else
        session->pinned = rocksdb_get_pinned_cf(session->db->db, session->read_options,
                                                session->family, key.data, key.size, &error);
    if (error != NULL)
        return fail("rocksdb_get_pinned", error);
    if (session->pinned == NULL)
        return PEER_NOTFOUND;
    value_out->data = rocksdb_pinnableslice_value(session->pinned, &value_out->size);
    return PEER_OK;
}

static int
batch_visit(rocksdb_pinnableslice_t **values, char **errors, const struct peer_slice *keys,
            size_t count, peer_visit *visit, void *ctx)
{
    int rc = PEER_OK;

    for (size_t i = 0; i < count; i++) {
        struct peer_slice value;

        if (errors[i] != NULL) {
            rc = fail("rocksdb_batched_multi_get_cf", errors[i]);
            continue;
        }
        if (values[i] == NULL)
            continue;
        value.data = rocksdb_pinnableslice_value(values[i], &value.size);
        (void)visit(ctx, keys[i], value);
        rocksdb_pinnableslice_destroy(values[i]);
    }
    return rc;
}

static int
rocks_get_many(struct peer_session *session, const struct peer_slice *keys, size_t count,
               peer_visit *visit, void *ctx)
{
    const char *list[BATCH_MAX];
    size_t sizes[BATCH_MAX];
    rocksdb_pinnableslice_t *values[BATCH_MAX];
    char *errors[BATCH_MAX];
    int rc = PEER_OK;

    for (size_t done = 0; done < count && rc == PEER_OK;) {
        size_t batch = count - done < BATCH_MAX ? count - done : BATCH_MAX;

        for (size_t i = 0; i < batch; i++) {
            list[i] = keys[done + i].data;
            sizes[i] = keys[done + i].size;
            values[i] = NULL;
            errors[i] = NULL;
        }
        rocksdb_batched_multi_get_cf(session->db->db, session->read_options, session->family,
                                     batch, list, sizes, values, errors, false);
        rc = batch_visit(values, errors, keys + done, batch, visit, ctx);
        done += batch;
    }
    return rc;
}

/* The kept iterator at the newest state, or else a new one. */
static rocksdb_iterator_t *
iterator_take(struct peer_session *session, char **error)
{
#ifdef HAVE_CURRENT_API
    if (session->iterator != NULL)
        rocksdb_iter_refresh(session->iterator, error);
    else if (session->db->keeps_iterators)
        session->iterator = rocksdb_create_iterator(session->db->db, session->read_options);
#else
    (void)error;
#endif
    return session->iterator != NULL
               ? session->iterator
               : rocksdb_create_iterator_cf(session->db->db, session->read_options,
                                            session->family);
}

static int
rocks_scan(struct peer_session *session, struct peer_slice from, uint64_t limit, peer_visit *visit,
           void *ctx)
{
    char *error = NULL;
    rocksdb_iterator_t *it = iterator_take(session, &error);

    if (from.size == 0)
        rocksdb_iter_seek_to_first(it);
    else
        rocksdb_iter_seek(it, from.data, from.size);
    for (uint64_t i = 0; i < limit && rocksdb_iter_valid(it); i++) {
        struct peer_slice key, value;

        key.data = rocksdb_iter_key(it, &key.size);
        value.data = rocksdb_iter_value(it, &value.size);
        if (!visit(ctx, key, value))
            break;
        if (i + 1 < limit)
            rocksdb_iter_next(it);
    }
    rocksdb_iter_get_error(it, &error);
    if (it != session->iterator)
        rocksdb_iter_destroy(it);
    return error == NULL ? PEER_OK : fail("rocksdb_iter", error);
}

static int
rocks_del(struct peer_session *session, struct peer_slice key)
{
    rocksdb_writebatch_delete_cf(session->batch, session->family, key.data, key.size);
    return PEER_OK;
}

static bool
found_delete(void *session, struct peer_slice key, struct peer_slice value)
{
    (void)value;
    return rocks_del(session, key) == PEER_OK;
}

/* RocksDB's delete does not report whether the key existed, so a batched get comes first. */
static int
rocks_del_many(struct peer_session *session, const struct peer_slice *keys, size_t count)
{
    return rocks_get_many(session, keys, count, found_delete, session);
}

static int
rocks_del_blind(struct peer_session *session, const struct peer_slice *keys, size_t count)
{
    for (size_t i = 0; i < count; i++)
        rocksdb_writebatch_delete_cf(session->batch, session->family, keys[i].data, keys[i].size);
    return PEER_OK;
}

static void
rocks_collection_use(struct peer_session *session, unsigned collection)
{
    session->family = session->db->families[collection];
}

/* DeleteRange hides the keys, and DeleteFilesInRange frees most of their space without I/O. */
static int
rocks_range_drop(struct peer_session *session, struct peer_slice low, struct peer_slice high)
{
    struct peer_db *db = session->db;
    char *error = NULL;

    rocksdb_delete_range_cf(db->db, db->write_options, session->family, low.data, low.size,
                            high.data, high.size, &error);
    if (error == NULL)
        rocksdb_delete_file_in_range_cf(db->db, session->family, low.data, low.size, high.data,
                                        high.size, &error);
    return error == NULL ? PEER_OK : fail("rocksdb_delete_range_cf", error);
}

static int
rocks_checkpoint(struct peer_db *db)
{
    rocksdb_flushoptions_t *flush = rocksdb_flushoptions_create();
    char *error = NULL;

    rocksdb_flushoptions_set_wait(flush, 1);
    for (int f = 0; f < db->family_count && error == NULL; f++)
        rocksdb_flush_cf(db->db, flush, db->families[f], &error);
    rocksdb_flushoptions_destroy(flush);
    return error == NULL ? PEER_OK : fail("rocksdb_flush", error);
}

static bool
is_compacting(struct peer_db *db)
{
    return property_sum(db, "rocksdb.compaction-pending") > 0 ||
           property_sum(db, "rocksdb.num-running-compactions") > 0;
}

static int
rocks_settle(struct peer_db *db)
{
    int rc = rocks_checkpoint(db);

    if (rc == PEER_OK && db->compacts_fully)
        rocksdb_compact_range(db->db, NULL, 0, NULL, 0);
    while (rc == PEER_OK && !db->compacts_fully && is_compacting(db))
        usleep(10000);
    return rc;
}

static int
rocks_compact(struct peer_db *db)
{
    rocksdb_compact_range(db->db, NULL, 0, NULL, 0);
    return PEER_OK;
}

static unsigned long long
ticker(const char *statistics, const char *name)
{
    const char *line = strstr(statistics, name);
    const char *colon = line != NULL ? strchr(line, ':') : NULL;

    return colon != NULL ? strtoull(colon + 1, NULL, 10) : 0;
}

static int
rocks_stat(struct peer_db *db, struct peer_stat *stat_out)
{
    char *text = rocksdb_options_statistics_get_string(db->options);

    stat_out->written_bytes = 0;
    if (text == NULL) {
        snprintf(stat_out->note, sizeof stat_out->note, "statistics are left off, as by default");
        return PEER_OK;
    }
    snprintf(stat_out->note, sizeof(stat_out->note),
             "cache misses: %llu of data, %llu of indexes, %llu of filters; %.1f MiB of indexes "
             "and filters, %.1f MiB of cache and memtables",
             ticker(text, "rocksdb.block.cache.data.miss "),
             ticker(text, "rocksdb.block.cache.index.miss "),
             ticker(text, "rocksdb.block.cache.filter.miss "),
             (double)index_and_filter_bytes(db) / (1 << 20),
             (double)rocksdb_cache_get_usage(db->cache) / (1 << 20));
    rocksdb_free(text);
    return PEER_OK;
}

const struct peer_ops peer_rocksdb = {
    .name = "rocksdb",
    .flags = PEER_CAN_DIRTY | PEER_CAN_BULK | PEER_CAN_DIRECT,
    .version = rocksdb_version,
    .open = rocks_open,
    .close = rocks_close,
    .session_open = rocks_session_open,
    .session_close = rocks_session_close,
    .txn_begin = rocks_txn_begin,
    .txn_commit = rocks_txn_commit,
    .txn_abort = rocks_txn_abort,
    .put = rocks_put,
    .put_many = rocks_put_many,
    .get = rocks_get,
    .get_many = rocks_get_many,
    .scan = rocks_scan,
    .del = rocks_del,
    .del_many = rocks_del_many,
    .del_blind = rocks_del_blind,
    .collection_use = rocks_collection_use,
    .range_drop = rocks_range_drop,
    .checkpoint = rocks_checkpoint,
    .settle = rocks_settle,
    .compact = rocks_compact,
    .stat = rocks_stat,
};
