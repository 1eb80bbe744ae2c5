/* SPDX-License-Identifier: Apache-2.0 */
/* peerbench_set.c -- a collection and its model.  Every read is checked against the model. */
#include "peerbench_service.h"

#include <endian.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#define SOURCES 8000 /* of events */
#define APPEND_RECORDS 100
#define TXN_BYTES (1 << 20) /* a transaction ends once it has this much */
#define SIZE_STEPS 65536

static uint32_t
version_of(const struct pb_set *set, uint64_t number)
{
    return set->versions != NULL ? set->versions[number] : 0;
}

static size_t
size_of(const struct pb_set *set, uint64_t number)
{
    uint64_t step = pb_mix(pb_mix(number) + version_of(set, number)) % SIZE_STEPS;
    double range = (double)set->size_max / (double)set->size_min;

    return (size_t)((double)set->size_min * pow(range, (double)step / SIZE_STEPS));
}

static struct peer_slice
key_of(const struct pb_set *set, uint8_t *key, uint64_t number)
{
    uint64_t seed = set->ctx->options->seed, source, words[2];

    switch (set->keys) {
    case PB_KEYS_ASCENDING: pb_key_make(key, number, PB_ASCENDING, seed); break;
    case PB_KEYS_RANDOM: pb_key_make(key, number, PB_RANDOM, seed); break;
    case PB_KEYS_RENAMED:
        pb_key_make(key, ((uint64_t)version_of(set, number) << 32) + number, PB_RANDOM, seed);
        break;
    case PB_KEYS_EVENTS:
    case PB_KEYS_PERIODS:
        source = set->keys == PB_KEYS_EVENTS ? pb_mix(number + seed) % SOURCES : 0;
        words[0] = htobe64(((number / set->period) << 32) + source);
        words[1] = htobe64(number);
        memcpy(key, words, sizeof(words));
        break;
    }
    return (struct peer_slice){key, PB_KEY_BYTES};
}

uint64_t
pb_set_records(const struct pb_set *set, double bytes)
{
    double low = (double)set->size_min, high = (double)set->size_max;
    double mean = low < high ? (high - low) / log(high / low) : low;

    return (uint64_t)(bytes / (PB_KEY_BYTES + mean)) + 1;
}

uint64_t
pb_set_bytes(const struct pb_set *set)
{
    uint64_t bytes = 0;

    for (uint64_t number = set->first; number < set->end; number++)
        bytes += PB_KEY_BYTES + size_of(set, number);
    return bytes;
}

/* ---- writing --------------------------------------------------------------------------------- */

static void
wait_note(struct pb_set *set, uint64_t start_ns)
{
    uint64_t wait = pb_now_ns() - start_ns;

    if (wait > set->wait_max_ns)
        set->wait_max_ns = wait;
}

/* Puts the records from `first` to `end` - 1, with at most `per_txn` in a transaction. */
static int
records_put(struct pb_set *set, uint64_t first, uint64_t end, uint32_t per_txn)
{
    static thread_local uint8_t *bytes;
    struct peer_record records[PB_PER_TXN];
    int rc = PEER_OK;

    if (bytes == NULL)
        bytes = malloc(TXN_BYTES + PB_KEY_BYTES + PB_SIZED_MAX);
    if (bytes == NULL)
        return peer_fail("peerbench", "malloc", "out of memory");
    set->ctx->ops->collection_use(set->session, set->collection);
    for (uint64_t number = first; number < end && rc == PEER_OK;) {
        uint32_t count = 0;
        uint64_t used = 0, start;

        for (; count < per_txn && number < end && used < TXN_BYTES; count++, number++) {
            uint8_t *value = bytes + used + PB_KEY_BYTES;
            size_t size = size_of(set, number);

            pb_sized_make(value, size, number, version_of(set, number));
            records[count] = (struct peer_record){key_of(set, bytes + used, number), {value, size}};
            used += PB_KEY_BYTES + size;
        }
        start = pb_now_ns();
        rc = pb_store_put_txn(set->ctx, set->session, records, count);
        wait_note(set, start);
        set->put_bytes += used;
    }
    return rc;
}

int
pb_set_append(struct pb_set *set, uint64_t count)
{
    set->end += count;
    return records_put(set, set->end - count, set->end, APPEND_RECORDS);
}

int
pb_set_load(struct pb_set *set, uint64_t count)
{
    set->end += count;
    return records_put(set, set->end - count, set->end, PB_PER_TXN);
}

static int
record_delete(struct pb_set *set, uint64_t number)
{
    const struct peer_ops *ops = set->ctx->ops;
    uint8_t key[PB_KEY_BYTES];
    uint64_t start = pb_now_ns();
    int rc = ops->txn_begin(set->session, true);

    ops->collection_use(set->session, set->collection);
    if (rc == PEER_OK)
        rc = ops->del(set->session, key_of(set, key, number));
    if (rc == PEER_NOTFOUND)
        return pb_wrong(set->ctx, "record %llu is missing", (unsigned long long)number);
    if (rc == PEER_OK)
        rc = ops->txn_commit(set->session);
    wait_note(set, start);
    return rc;
}

int
pb_set_update(struct pb_set *set, uint64_t number)
{
    int rc = set->keys == PB_KEYS_RENAMED ? record_delete(set, number) : PEER_OK;

    set->versions[number]++;
    return rc == PEER_OK ? records_put(set, number, number + 1, 1) : rc;
}

int
pb_set_expire(struct pb_set *set, uint64_t periods)
{
    uint32_t low = htobe32((uint32_t)(set->first / set->period));
    uint32_t high = htobe32((uint32_t)(set->first / set->period + periods));
    uint64_t start = pb_now_ns();
    int rc;

    set->ctx->ops->collection_use(set->session, set->collection);
    rc = set->ctx->ops->range_drop(set->session, (struct peer_slice){&low, sizeof(low)},
                                   (struct peer_slice){&high, sizeof(high)});
    wait_note(set, start);
    set->first += periods * set->period;
    return rc;
}

/* ---- reading --------------------------------------------------------------------------------- */

struct reading {
    const struct pb_set *set;
    uint64_t count;
    uint64_t first; /* the number of the first record */
    uint8_t last[PB_KEY_BYTES];
    bool wrong;
};

static bool
record_check(void *context, struct peer_slice key, struct peer_slice value)
{
    struct reading *reading = context;
    const struct pb_set *set = reading->set;
    uint8_t expected[PB_KEY_BYTES];
    uint64_t number, version;

    reading->wrong = true;
    if (key.size != PB_KEY_BYTES || value.size < PB_SIZED_MIN)
        return false;
    memcpy(&number, value.data, sizeof(number));
    if (number < set->first || number >= set->end)
        return false;
    if (!pb_sized_check(value, size_of(set, number), &number, &version) ||
        version != version_of(set, number))
        return false;
    if (memcmp(key_of(set, expected, number).data, key.data, PB_KEY_BYTES) != 0)
        return false;
    if (reading->count > 0 && memcmp(reading->last, expected, PB_KEY_BYTES) >= 0)
        return false;
    if (reading->count++ == 0)
        reading->first = number;
    memcpy(reading->last, expected, PB_KEY_BYTES);
    reading->wrong = false;
    return true;
}

/* Scans from `key` on.  A limit of 0 means a get. */
static int
records_read(struct reading *reading, struct peer_slice key, uint64_t limit)
{
    const struct pb_set *set = reading->set;
    const struct peer_ops *ops = set->ctx->ops;
    struct peer_slice value;
    int rc = ops->txn_begin(set->session, false);

    if (rc != PEER_OK)
        return rc;
    ops->collection_use(set->session, set->collection);
    if (limit > 0) {
        rc = ops->scan(set->session, key, limit, record_check, reading);
    } else {
        rc = ops->get(set->session, key, &value);
        if (rc == PEER_OK)
            (void)record_check(reading, key, value);
    }
    if (rc == PEER_OK || rc == PEER_NOTFOUND)
        rc = ops->txn_commit(set->session);
    if (rc == PEER_OK && reading->wrong)
        return pb_wrong(set->ctx, "a read returned a wrong, old or deleted record");
    return rc;
}

int
pb_set_scan(struct pb_set *set, uint64_t number, uint64_t limit)
{
    uint8_t key[PB_KEY_BYTES];
    struct reading reading = {.set = set};
    int rc = records_read(&reading, key_of(set, key, number), limit);

    if (rc == PEER_OK && (reading.count == 0 || reading.first != number))
        return pb_wrong(set->ctx, "record %llu is missing", (unsigned long long)number);
    return rc;
}

int
pb_set_get(struct pb_set *set, uint64_t number)
{
    return pb_set_scan(set, number, 0);
}

int
pb_set_verify(struct pb_set *set)
{
    struct reading reading = {.set = set};
    int rc = records_read(&reading, (struct peer_slice){NULL, 0}, UINT64_MAX);

    if (rc == PEER_OK && reading.count != set->end - set->first)
        return pb_wrong(set->ctx, "a full scan returned %llu of %llu records",
                        (unsigned long long)reading.count,
                        (unsigned long long)(set->end - set->first));
    return rc;
}
