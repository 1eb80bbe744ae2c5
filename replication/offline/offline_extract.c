/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/offline/offline_extract.c -- Redis data as plain collections.
 *
 * The engine has no empty key, no key above KILN_KEY_MAX, and no zero in a collection's name.  An
 * item that needs one of these goes to the collection "overflow", as several numbered keys.
 */
#include <inttypes.h>
#include <stdio.h>

#include "replication/machine/machine_items.h"
#include "replication/offline/offline_internal.h"

#define ITEMS_PREFIX "items."

enum { NUMBER_BYTES = 40 };

struct extraction {
    kiln_txn *txn;
    struct offline_extracted *counts;
};

static int
value_read(void *context, void *buffer, size_t size)
{
    return machine_value_read(context, buffer, size) != FTK_OK;
}

/* The value is that of `item` if `text` is NULL. */
static ftk_status
put(kiln_txn *txn, const char *collection, struct ftk_span key, const struct machine_item *item,
    const struct ftk_span *text)
{
    kiln_coll coll;
    ftk_status rc = kiln_coll_open(txn, collection, KILN_COLL_CREATE, &coll);

    if (rc != FTK_OK)
        return rc;
    if (text != NULL)
        return kiln_put(txn, coll, key.bytes, key.size, text->bytes, text->size, 0);
    return kiln_value_write(txn, coll, key.bytes, key.size, item->value_size, value_read,
                            item->value);
}

static ftk_status
overflow_put(struct extraction *extraction, const struct machine_item *item, struct ftk_span expiry)
{
    const struct {
        const char *name;
        bool present;
        const struct ftk_span *text;
    } parts[] = {{"collection", item->collection != NULL, item->collection},
                 {"expiry", item->expires_ms != 0, &expiry},
                 {"key", true, &item->key},
                 {"value", true, NULL}};
    ftk_status rc = FTK_OK;

    extraction->counts->overflows++;
    for (size_t i = 0; rc == FTK_OK && i < sizeof(parts) / sizeof(parts[0]); i++) {
        char key[NUMBER_BYTES];
        int size = snprintf(key, sizeof(key), "%" PRIu64 ".%s", extraction->counts->overflows,
                            parts[i].name);

        if (parts[i].present)
            rc = put(extraction->txn, "overflow",
                     (struct ftk_span){(const uint8_t *)key, (size_t)size}, item, parts[i].text);
    }
    return rc;
}

static bool
name_make(const struct ftk_span *collection, char name[KILN_COLLECTION_NAME_MAX + 1])
{
    if (collection->size > KILN_COLLECTION_NAME_MAX - strlen(ITEMS_PREFIX) ||
        memchr(collection->bytes, 0, collection->size) != NULL)
        return false;
    snprintf(name, KILN_COLLECTION_NAME_MAX + 1, ITEMS_PREFIX "%.*s", (int)collection->size,
             (const char *)collection->bytes);
    return true;
}

static ftk_status
item_copy(void *context, const struct machine_item *item)
{
    char name[KILN_COLLECTION_NAME_MAX + 1] = "strings", digits[NUMBER_BYTES];
    int size = snprintf(digits, sizeof(digits), "%" PRIu64, item->expires_ms);
    struct ftk_span expiry = {(const uint8_t *)digits, (size_t)size};
    struct extraction *extraction = context;
    ftk_status rc;

    extraction->counts->keys += item->collection == NULL;
    extraction->counts->items += item->collection != NULL;
    if (item->key.size == 0 || item->key.size > KILN_KEY_MAX ||
        (item->collection != NULL && !name_make(item->collection, name)))
        return overflow_put(extraction, item, expiry);
    rc = put(extraction->txn, name, item->key, item, NULL);
    if (rc == FTK_OK && item->expires_ms != 0)
        rc = put(extraction->txn, "expiry", item->key, item, &expiry);
    return rc;
}

ftk_status
offline_extract(kiln_db *source, kiln_txn *target, struct offline_extracted *counts_out)
{
    struct extraction extraction = {target, counts_out};
    struct offline_redis redis = {0};
    struct machine_position at = {0};
    ftk_status rc = FTK_OK;

    *counts_out = (struct offline_extracted){0};
    if (kiln_rfl_dir(source) == NULL) {
        FTK_TRY(store_kiln_open(source, &redis.store));
        FTK_TRY(machine_open(redis.store, &redis.machine));
        FTK_TRY(machine_position(redis.machine, 1, &at, NULL));
    }
    if (at.index == 0)
        FTK_TRY(FTK_ANSWER(FTK_INVALID, "it does not hold the Redis data of a cluster"));
    rc = machine_items(redis.machine, 1, item_copy, &extraction);
out:
    FTK_KEEP_FIRST(offline__redis_close(&redis));
    return rc;
}
