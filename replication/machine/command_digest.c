/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/machine/command_digest.c -- KILN.DIGEST: a hash of the keys that are not due, of the
 * ordered collections and of the reply table.  What ticks and new terms clear away (due keys,
 * trash, stages) is left out, so replicas can be compared while such entries go on.
 */
#include <inttypes.h>
#include <stdio.h>

#include "ftk/checksum.h"
#include "replication/machine/machine_internal.h"

struct digest {
    struct run *run;
    uint64_t hash, keys;
};

static void
mix(struct digest *digest, struct ftk_span bytes)
{
    digest->hash = ftk_checksum(bytes.bytes, bytes.size, digest->hash);
}

static bool
plain_each(void *context, struct ftk_span key, struct ftk_span value)
{
    struct digest *digest = context;

    mix(digest, key);
    mix(digest, value);
    return run__visit(digest->run, key.size + value.size);
}

static void
mix_prefixed(struct digest *digest, enum table table, uint64_t id, store_each each)
{
    uint8_t low[8], high[8];
    struct store_range range = {.low = SPAN(low), .high = SPAN(high), .long_scan = true};

    ftk_put_be64(low, id);
    ftk_put_be64(high, id + 1);
    run__visit(digest->run, WORK_STORE);
    table__scan(&digest->run->view, table, &range, each, digest);
}

static bool
record_each(void *context, struct ftk_span key, struct ftk_span value)
{
    struct digest *digest = context;
    struct record record;

    if (!key__is_live(digest->run, value, &record))
        return run__visit(digest->run, key.size + value.size);
    digest->keys++;
    if (plain_each(digest, key, value) && record.value.row != 0)
        mix_prefixed(digest, TABLE_CHUNKS, record.value.row, plain_each);
    return !run__is_spent(digest->run);
}

static bool
collection_each(void *context, struct ftk_span name, struct ftk_span value)
{
    struct digest *digest = context;

    if (plain_each(digest, name, value) && value.size >= 8)
        mix_prefixed(digest, TABLE_ITEMS, ftk_get_le64(value.bytes), record_each);
    return !run__is_spent(digest->run);
}

void
command__digest(struct run *run)
{
    const struct store_range all = {.long_scan = true};
    struct digest digest = {.run = run};
    uint64_t keys;
    char text[17];

    run->work += 4 * WORK_STORE;
    overlay__flush(&run->overlay);
    table__scan(&run->view, TABLE_KEYS, &all, record_each, &digest);
    keys = digest.keys;
    table__scan(&run->view, TABLE_COLLECTIONS, &all, collection_each, &digest);
    table__scan(&run->view, TABLE_CLIENTS, &all, plain_each, &digest);
    table__scan(&run->view, TABLE_REPLIES, &all, plain_each, &digest);
    snprintf(text, sizeof(text), "%016" PRIx64, digest.hash);
    resp_array(run->out, 3);
    resp_integer(run->out, (int64_t)run->head.index);
    resp_integer(run->out, (int64_t)keys);
    resp_text(run->out, text);
}
