/* SPDX-License-Identifier: Apache-2.0 */
/* tests/bench/storage/storagebench_kiln.c -- kiln: one collection, with default options. */
#include <stdlib.h>
#include <string.h>

#include "kiln.h"
#include "tests/bench/storage/storagebench.h"

struct store {
    kiln_db *db;
    kiln_coll coll;
    kiln_txn *reader;
};

static void
must(kiln_status status)
{
    if (status != KILN_OK)
        die("kiln: %s (%s)", kiln_error_last()->text, kiln_status_name(status));
}

static kiln_status
key_write(void *context, uint8_t *key_out)
{
    (void)context;
    memset(key_out, 0x5a, SECRET_BYTES);
    return KILN_OK;
}

static void *
store_open(const struct opening *opening)
{
    const kiln_secret secret = {.size = sizeof(secret), .callback = key_write};
    struct store *store = must_allocate(NULL, sizeof(*store));
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_txn *txn;

    options.flags = KILN_CREATE | KILN_NO_WARM | (opening->buffered ? KILN_NO_DIRECT_IO : 0);
    options.cache_bytes = opening->cache_bytes;
    options.durability = opening->durable ? KILN_FULL : KILN_OS;
    options.secret = opening->variant == ENCRYPTED ? &secret : NULL;
    must(kiln_cache_limit(opening->cache_bytes));
    must(kiln_open(opening->dir, &options, &store->db));
    must(kiln_txn_begin(store->db, KILN_WRITE, &txn));
    must(kiln_coll_open(txn, "data", KILN_COLL_CREATE, &store->coll));
    if (opening->variant == ZSTD)
        must(kiln_coll_compress(txn, store->coll, KILN_COMPRESS_ON));
    must(kiln_txn_commit(txn));
    return store;
}

static void
store_commit(void *context, const struct pair *pairs, size_t count)
{
    const struct store *store = context;
    kiln_txn *txn;

    must(kiln_txn_begin(store->db, KILN_WRITE, &txn));
    for (const struct pair *pair = pairs; pair < pairs + count; pair++)
        must(kiln_put(txn, store->coll, pair->key, pair->key_size, pair->value, pair->value_size,
                      KILN_PUT_REPLACE));
    must(kiln_txn_commit(txn));
}

static void
store_finish(void *context)
{
    const struct store *store = context;

    must(kiln_tasks_wait(store->db, UINT32_MAX));
    must(kiln_settle(store->db, NULL, NULL));
    must(kiln_checkpoint(store->db));
}

static void
store_compact(void *context)
{
    must(kiln_compact(((const struct store *)context)->db, NULL, NULL));
}

static void
store_reading(void *context, bool begins)
{
    struct store *store = context;

    if (begins)
        must(kiln_txn_begin(store->db, KILN_READ, &store->reader));
    else
        kiln_txn_abort(store->reader);
}

static uint64_t
store_get(void *context, const char *key, size_t key_size)
{
    const struct store *store = context;
    kiln_slice value;

    must(kiln_get(store->reader, store->coll, key, key_size, &value));
    return value_hash(value.data, value.size);
}

static void
store_close(void *context)
{
    must(kiln_close(((struct store *)context)->db));
    free(context);
}

const struct engine engine_kiln = {".kdb",        store_open,    store_commit, store_finish,
                                   store_compact, store_reading, store_get,    store_close};
