/* SPDX-License-Identifier: Apache-2.0 */
/*
 * peerbench_sized.c -- records with values of any size.
 *
 * A value is the record's number, a version, and a piece of a pool of random bytes.  The number and
 * the version select the piece.  So producing a value costs one memcpy, and checking it one memcmp.
 */
#include "peerbench_suite.h"

#include <stdlib.h>
#include <string.h>

#define POOL_OFFSETS 4096 /* few, so that the pool stays in the processor's cache */
#define BATCH_BYTES_MAX (4 << 20)
#define RETRIES_MAX 1000000

static uint64_t pool[(POOL_OFFSETS + PB_SIZED_MAX) / 8];

void
pb_sized_init(void)
{
    struct pb_rng rng = {1};

    for (size_t i = 0; i < sizeof(pool) / sizeof(pool[0]); i++)
        pool[i] = pb_rng_next(&rng);
}

static const uint8_t *
piece_of(uint64_t number, uint64_t version)
{
    return (const uint8_t *)pool + pb_mix(number * 0x9e3779b97f4a7c15ull + version) % POOL_OFFSETS;
}

void
pb_sized_make(uint8_t *value, size_t size, uint64_t number, uint64_t version)
{
    memcpy(value, &number, 8);
    memcpy(value + 8, &version, 8);
    memcpy(value + PB_SIZED_MIN, piece_of(number, version), size - PB_SIZED_MIN);
}

bool
pb_sized_check(struct peer_slice value, size_t size, uint64_t *number_out, uint64_t *version_out)
{
    const uint8_t *bytes = value.data;

    if (value.size != size)
        return false;
    memcpy(number_out, bytes, 8);
    memcpy(version_out, bytes + 8, 8);
    return memcmp(bytes + PB_SIZED_MIN, piece_of(*number_out, *version_out), size - PB_SIZED_MIN) ==
           0;
}

static struct peer_slice
key_of(const struct pb_sized *store, uint8_t *key, uint64_t number)
{
    pb_key_make(key, number, PB_RANDOM, store->ctx->options->seed);
    return (struct peer_slice){key, PB_KEY_BYTES};
}

/* ---- reading --------------------------------------------------------------------------------- */

int
pb_sized_get(const struct pb_sized *store, uint64_t number, uint64_t *version_out)
{
    uint8_t key[PB_KEY_BYTES];
    struct peer_slice value;
    uint64_t found;
    int rc = store->ctx->ops->get(store->session, key_of(store, key, number), &value);

    if (rc == PEER_NOTFOUND)
        return pb_wrong(store->ctx, "record %llu is missing", (unsigned long long)number);
    if (rc == PEER_OK &&
        (!pb_sized_check(value, store->size, &found, version_out) || found != number))
        return pb_wrong(store->ctx, "record %llu has a wrong value", (unsigned long long)number);
    return rc;
}

struct scan {
    const struct pb_sized *store;
    uint64_t count;
    uint64_t first;  /* the number of the first record */
    uint64_t prefix; /* the first 8 bytes of the last key, which no other key has */
    uint64_t bound, below_bound;
    uint64_t version_sum;
    bool wrong;
};

static bool
scan_visit(void *context, struct peer_slice key, struct peer_slice value)
{
    struct scan *scan = context;
    uint8_t expected[PB_KEY_BYTES];
    uint64_t number, version, prefix;

    scan->wrong = key.size != PB_KEY_BYTES ||
                  !pb_sized_check(value, scan->store->size, &number, &version) ||
                  memcmp(key_of(scan->store, expected, number).data, key.data, PB_KEY_BYTES) != 0;
    if (scan->wrong)
        return false;
    memcpy(&prefix, expected, sizeof(prefix));
    prefix = __builtin_bswap64(prefix);
    if (scan->count++ == 0)
        scan->first = number;
    else
        scan->wrong = prefix <= scan->prefix;
    scan->prefix = prefix;
    scan->below_bound += number < scan->bound;
    scan->version_sum += version;
    return !scan->wrong;
}

static int
scan_run(struct scan *scan, struct peer_slice from, uint64_t limit)
{
    const struct pb_sized *store = scan->store;
    const struct peer_ops *ops = store->ctx->ops;
    int rc = ops->txn_begin(store->session, false);

    if (rc == PEER_OK)
        rc = ops->scan(store->session, from, limit, scan_visit, scan);
    if (rc == PEER_OK)
        rc = ops->txn_commit(store->session);
    if (rc == PEER_OK && scan->wrong)
        return pb_wrong(store->ctx, "a scan returned a wrong record, or one out of order");
    return rc;
}

int
pb_sized_scan(const struct pb_sized *store, uint64_t number, uint64_t limit)
{
    uint8_t key[PB_KEY_BYTES];
    struct scan scan = {.store = store};
    int rc = scan_run(&scan, key_of(store, key, number), limit);

    if (rc != PEER_OK)
        return rc;
    if (scan.count == 0 || scan.first != number)
        return pb_wrong(store->ctx, "a scan skipped record %llu", (unsigned long long)number);
    /* The keys are uniform, so the last of 100 or more is in the top quarter of the key space. */
    if (scan.count > limit || (scan.count < limit && scan.prefix < UINT64_MAX / 4 * 3))
        return pb_wrong(store->ctx, "a scan of %llu records returned %llu",
                        (unsigned long long)limit, (unsigned long long)scan.count);
    return PEER_OK;
}

int
pb_sized_verify(const struct pb_sized *store, uint64_t count, const uint64_t *version_sum)
{
    struct scan scan = {.store = store, .bound = count};
    int rc = scan_run(&scan, (struct peer_slice){NULL, 0}, UINT64_MAX);

    if (rc == PEER_OK && scan.below_bound != count)
        return pb_wrong(store->ctx, "a full scan returned %llu of %llu records",
                        (unsigned long long)scan.below_bound, (unsigned long long)count);
    if (rc == PEER_OK && version_sum != NULL && scan.version_sum != *version_sum)
        return pb_wrong(store->ctx, "the versions add up to %llu after %llu increments",
                        (unsigned long long)scan.version_sum, (unsigned long long)*version_sum);
    return rc;
}

/* ---- writing --------------------------------------------------------------------------------- */

static int
next_version_make(const struct pb_sized *store, uint8_t *buffer, uint64_t number)
{
    uint64_t version = 0;
    int rc = pb_sized_get(store, number, &version);

    pb_sized_make(buffer, store->size, number, version + 1);
    return rc;
}

/* Unlike pb_store_put_txn, this updates no counter that the threads share. */
static int
record_write(const struct pb_sized *store, uint8_t *buffer, uint64_t number, bool increments)
{
    const struct peer_ops *ops = store->ctx->ops;
    uint8_t key[PB_KEY_BYTES];
    struct peer_record record = {key_of(store, key, number), {buffer, store->size}};

    for (unsigned tries = 0; tries < RETRIES_MAX; tries++) {
        int rc = ops->txn_begin(store->session, true);

        if (rc != PEER_OK)
            return rc;
        if (increments)
            rc = next_version_make(store, buffer, number);
        if (rc == PEER_OK)
            rc = ops->put(store->session, &record);
        if (rc == PEER_OK)
            rc = ops->txn_commit(store->session);
        else if (rc != PEER_RETRY)
            ops->txn_abort(store->session);
        if (rc != PEER_RETRY)
            return rc;
        (void)sched_yield(); /* the conflicting writer may be waiting for this core */
    }
    return peer_fail(ops->name, "transaction", "too many conflicts");
}

int
pb_sized_put(const struct pb_sized *store, uint8_t *buffer, uint64_t number, uint64_t version)
{
    pb_sized_make(buffer, store->size, number, version);
    return record_write(store, buffer, number, false);
}

int
pb_sized_increment(const struct pb_sized *store, uint8_t *buffer, uint64_t number)
{
    return record_write(store, buffer, number, true);
}

int
pb_sized_load(const struct pb_sized *store, uint64_t count, struct pb_rng *rng, uint64_t bound)
{
    size_t record_size = PB_KEY_BYTES + store->size;
    size_t fitting = BATCH_BYTES_MAX / record_size;
    size_t per_txn = store->large_batches || fitting < PB_PER_TXN ? fitting : PB_PER_TXN;
    struct peer_record *records = malloc(per_txn * sizeof(*records));
    uint8_t *bytes = records != NULL ? malloc(per_txn * record_size) : NULL;
    int rc = bytes != NULL ? PEER_OK : peer_fail("peerbench", "malloc", "out of memory");

    for (uint64_t done = 0; bytes != NULL && rc == PEER_OK && done < count;) {
        uint32_t filled = 0;

        for (; filled < per_txn && done < count; filled++, done++) {
            uint8_t *key = bytes + filled * record_size;
            uint64_t number = rng != NULL ? pb_rng_below(rng, bound) : done;

            pb_sized_make(key + PB_KEY_BYTES, store->size, number, rng != NULL ? rng->state : 0);
            records[filled].key = key_of(store, key, number);
            records[filled].value = (struct peer_slice){key + PB_KEY_BYTES, store->size};
        }
        rc = pb_store_put_txn(store->ctx, store->session, records, filled);
    }
    free(bytes);
    free(records);
    return rc;
}
