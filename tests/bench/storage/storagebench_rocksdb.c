/* SPDX-License-Identifier: Apache-2.0 */
/* tests/bench/storage/storagebench_rocksdb.c -- RocksDB.  README.md explains the settings. */
#include <rocksdb/c.h>
#include <stdlib.h>
#include <unistd.h>

#include "tests/bench/storage/storagebench.h"

enum { DICTIONARY_BYTES = 64 << 10, ZSTD_LEVEL = 3, WINDOW_BITS = -14, POLL_US = 2000 };

struct store {
    rocksdb_t *db;
    rocksdb_cache_t *cache;
    rocksdb_writeoptions_t *writing;
    rocksdb_readoptions_t *reading;
    rocksdb_writebatch_t *batch;
};

static void
must(const char *error)
{
    if (error != NULL)
        die("RocksDB: %s", error);
}

static rocksdb_options_t *
options_make(const struct opening *opening, rocksdb_cache_t *cache)
{
    rocksdb_block_based_table_options_t *table = rocksdb_block_based_options_create();
    rocksdb_options_t *options = rocksdb_options_create();
    const long cores = sysconf(_SC_NPROCESSORS_ONLN);

    rocksdb_options_set_create_if_missing(options, 1);
    rocksdb_options_increase_parallelism(options, cores < 2 ? 2 : (int)cores);
    rocksdb_options_set_max_subcompactions(options, 2);
    rocksdb_options_set_max_open_files(options, -1);
    rocksdb_options_set_stats_dump_period_sec(options, 0);
    rocksdb_options_set_level_compaction_dynamic_level_bytes(options, 1);
    rocksdb_options_set_write_buffer_size(options, opening->cache_bytes / 2);
    rocksdb_options_set_max_write_buffer_number(options, 4);
    rocksdb_options_set_compression(options, opening->variant == LZ4 ? rocksdb_lz4_compression
                                                                     : rocksdb_zstd_compression);
    if (opening->variant == ZSTD_DICTIONARY) {
        rocksdb_options_set_compression_options(options, WINDOW_BITS, ZSTD_LEVEL, 0,
                                                DICTIONARY_BYTES);
        rocksdb_options_set_compression_options_zstd_max_train_bytes(options,
                                                                     100 * DICTIONARY_BYTES);
    }
    if (opening->variant == LZ4) /* it speeds up gets, and this variant's size is not compared */
        rocksdb_block_based_options_set_data_block_index_type(
            table, rocksdb_block_based_table_data_block_index_type_binary_search_and_hash);
    rocksdb_block_based_options_set_block_cache(table, cache);
    rocksdb_options_set_block_based_table_factory(options, table);
    rocksdb_block_based_options_destroy(table);
    return options;
}

static void *
store_open(const struct opening *opening)
{
    struct store *store = must_allocate(NULL, sizeof(*store));
    rocksdb_options_t *options;
    char *error = NULL;

    store->cache = rocksdb_cache_create_lru(opening->cache_bytes);
    options = options_make(opening, store->cache);
    store->db = rocksdb_open(options, opening->dir, &error);
    must(error);
    rocksdb_options_destroy(options);
    store->writing = rocksdb_writeoptions_create();
    rocksdb_writeoptions_set_sync(store->writing, opening->durable);
    store->reading = rocksdb_readoptions_create();
    store->batch = rocksdb_writebatch_create();
    return store;
}

static void
store_commit(void *context, const struct pair *pairs, size_t count)
{
    const struct store *store = context;
    char *error = NULL;

    rocksdb_writebatch_clear(store->batch);
    for (const struct pair *pair = pairs; pair < pairs + count; pair++)
        rocksdb_writebatch_put(store->batch, pair->key, pair->key_size, pair->value,
                               pair->value_size);
    rocksdb_write(store->db, store->writing, store->batch, &error);
    must(error);
}

static bool
is_set(const struct store *store, const char *property)
{
    uint64_t value = 0;

    if (rocksdb_property_int(store->db, property, &value) != 0)
        die("RocksDB has no property %s", property);
    return value != 0;
}

static void
store_finish(void *context)
{
    const struct store *store = context;
    rocksdb_flushoptions_t *flushing = rocksdb_flushoptions_create();
    char *error = NULL;

    rocksdb_flushoptions_set_wait(flushing, 1);
    rocksdb_flush(store->db, flushing, &error);
    must(error);
    rocksdb_flushoptions_destroy(flushing);
    while (is_set(store, "rocksdb.compaction-pending") ||
           is_set(store, "rocksdb.num-running-compactions")) {
        if (is_set(store, "rocksdb.background-errors"))
            die("RocksDB: a compaction has failed");
        usleep(POLL_US);
    }
}

static void
store_compact(void *context)
{
    enum { FORCE_OPTIMIZED = 3 }; /* files that were only moved are rewritten too */
    rocksdb_compactoptions_t *options = rocksdb_compactoptions_create();

    rocksdb_compactoptions_set_bottommost_level_compaction(options, FORCE_OPTIMIZED);
    rocksdb_compact_range_opt(((const struct store *)context)->db, options, NULL, 0, NULL, 0);
    rocksdb_compactoptions_destroy(options);
}

static void
store_reading(void *context, bool begins)
{
    (void)context, (void)begins;
}

static uint64_t
store_get(void *context, const char *key, size_t key_size)
{
    const struct store *store = context;
    char *error = NULL;
    rocksdb_pinnableslice_t *slice =
        rocksdb_get_pinned(store->db, store->reading, key, key_size, &error);
    const char *value;
    uint64_t hash;
    size_t size;

    must(error);
    if (slice == NULL)
        die("RocksDB: a key is missing");
    value = rocksdb_pinnableslice_value(slice, &size);
    hash = value_hash(value, size);
    rocksdb_pinnableslice_destroy(slice);
    return hash;
}

static void
store_close(void *context)
{
    struct store *store = context;

    rocksdb_close(store->db);
    rocksdb_writebatch_destroy(store->batch);
    rocksdb_readoptions_destroy(store->reading);
    rocksdb_writeoptions_destroy(store->writing);
    rocksdb_cache_destroy(store->cache);
    free(store);
}

const struct engine engine_rocksdb = {".sst",        store_open,    store_commit, store_finish,
                                      store_compact, store_reading, store_get,    store_close};
