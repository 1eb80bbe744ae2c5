/* SPDX-License-Identifier: Apache-2.0 */
/* utils/mirror/mirror_keys.c -- single keys, ranges and whole collections. */
#include "utils/base/kiln_text.h"
#include "utils/formats/kiln_value.h"
#include "utils/mirror/mirror_internal.h"

static struct ftk_span
collection_of(const struct mirror *mirror)
{
    return mirror__text(mirror->call->arguments[1]);
}

/* ---- the key of get, put and delete ---- */

/* mirror->key stays empty if the command names no valid key; the command then reports that. */
static ftk_status
key_take(struct mirror *mirror)
{
    const struct utils_call *call = mirror->call;
    struct ftk_buffer *key = &mirror->key;

    if (call->argument_count > 2)
        ftk_buffer_add(key, call->arguments[2], strlen(call->arguments[2]));
    if (key->size > 0 && utils_given(call, UTILS_HEX) &&
        !utils_read_hex((char *)key->bytes, key->size, &key->size))
        key->size = 0;
    if (key->size > KILN_KEY_MAX)
        key->size = 0;
    return ftk_buffer_status(key);
}

/* The key's own partition is asked first, so the command needs the others only if that partition
 * has never had a key of the collection. */
static ftk_status
collection_exists(struct mirror *mirror, bool *exists_out)
{
    const char *name = mirror->call->arguments[1];
    const kiln_client_call options = mirror->options;
    kiln_reply *where = NULL;
    ftk_status rc = FTK_OK;

    if (mirror->key.size > 0) {
        FTK_TRY(kiln_client_where(mirror->client, mirror->key.bytes, mirror->key.size, 0, &where));
        mirror->options.flags |= KILN_CLIENT_PARTITION;
        mirror->options.partition = (uint32_t)where->elements[0].integer;
        rc = mirror__listing_fetch(mirror);
        mirror->options = options;
    }
    if (rc == FTK_OK && mirror__row(mirror, "collections", name) == NULL)
        rc = mirror__listing_fetch(mirror);
    *exists_out = mirror__row(mirror, "collections", name) != NULL;
out:
    kiln_client_reply_free(where);
    return rc;
}

ftk_status
mirror__key_fetch(struct mirror *mirror, kiln_txn *txn)
{
    const struct utils_call *call = mirror->call;
    const kiln_reply *value = NULL;
    bool exists = true;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(key_take(mirror));
    if (mirror->key.size > 0 &&
        (call->command->run != utils_put || utils_given(call, UTILS_INSERT))) {
        MIRROR_ADD(mirror, mirror__text("KEYGET"), collection_of(mirror),
                   ftk_buffer_span(&mirror->key));
        FTK_TRY(mirror__transact(mirror, &mirror->fetched));
        if (mirror->fetched->elements[0].type != KILN_REPLY_NULL)
            value = mirror->fetched->elements;
    }
    if (value == NULL && !utils_given(call, UTILS_CREATE))
        FTK_TRY(collection_exists(mirror, &exists));
    if (exists)
        FTK_TRY(kiln_coll_open(txn, call->arguments[1], KILN_COLL_CREATE, &coll));
    if (value != NULL)
        rc = kiln_put(txn, coll, mirror->key.bytes, mirror->key.size, value->data, value->size, 0);
out:
    return rc;
}

/* Copy the key's value in the mirror to mirror->text. */
static ftk_status
value_read(struct mirror *mirror, kiln_txn *txn)
{
    const struct ftk_buffer *key = &mirror->key;
    uint64_t size;
    kiln_coll coll;
    uint8_t *to;
    ftk_status rc;

    FTK_TRY(kiln_coll_open(txn, mirror->call->arguments[1], 0, &coll));
    FTK_TRY(kiln_value_size(txn, coll, key->bytes, key->size, &size));
    FTK_TRY(utils_mirror_size_check(size));
    to = ftk_buffer_reserve(&mirror->text, (size_t)size + 1);
    FTK_TRY(ftk_buffer_status(&mirror->text));
    if (size > 0)
        rc = kiln_value_read(txn, coll, key->bytes, key->size, 0, to, (size_t)size,
                             &mirror->text.size);
out:
    return rc;
}

ftk_status
mirror__key_send(struct mirror *mirror, kiln_txn *txn)
{
    struct ftk_span key = ftk_buffer_span(&mirror->key);
    bool puts = mirror->call->command->run == utils_put;
    kiln_reply *reply = NULL;
    ftk_status rc;

    if (key.size == 0) /* it has deleted a range */
        return FTK_OK;
    if (mirror->fetched != NULL)
        MIRROR_ADD(mirror, mirror__text("KEYEXPECT"), collection_of(mirror), key,
                   mirror__text(puts ? "ABSENT" : "PRESENT"));
    if (puts) {
        FTK_TRY(value_read(mirror, txn));
        MIRROR_ADD(mirror, mirror__text("KEYPUT"), collection_of(mirror), key,
                   ftk_buffer_span(&mirror->text));
    } else {
        MIRROR_ADD(mirror, mirror__text("KEYDELETE"), collection_of(mirror), key);
    }
    rc = mirror__transact(mirror, &reply);
out:
    kiln_client_reply_free(reply);
    return rc;
}

/* ---- ranges ---- */

struct bound {
    uint8_t bytes[1 + KILN_KEY_MAX];
    size_t size;
};

/* `kind` is '[' or '(', and `open` is '-' or '+'. */
static struct ftk_span
bound_set(struct bound *bound, kiln_slice key, uint8_t kind, uint8_t open)
{
    bound->bytes[0] = key.data != NULL ? kind : open;
    bound->size = 1 + (key.data == NULL ? 0 : key.size < KILN_KEY_MAX ? key.size : KILN_KEY_MAX);
    if (bound->size > 1)
        memcpy(bound->bytes + 1, key.data, bound->size - 1);
    return (struct ftk_span){bound->bytes, bound->size};
}

static ftk_status
range_ask(struct mirror *mirror, const char *operation, kiln_slice low, kiln_slice high,
          uint64_t *count_out)
{
    struct bound bounds[2];

    MIRROR_ADD(mirror, mirror__text(operation), collection_of(mirror),
               bound_set(&bounds[0], low, '[', '-'), bound_set(&bounds[1], high, '(', '+'));
    return mirror__number_ask(mirror, count_out);
}

ftk_status
utils_mirror_keys_count(struct utils_mirror *base, kiln_slice low, kiln_slice high,
                        uint64_t *count_out)
{
    return range_ask(mirror__of(base), "KEYCOUNT", low, high, count_out);
}

static ftk_status
partly_deleted(ftk_status status)
{
    return utils_error_at(status, "some partitions may have deleted their keys");
}

ftk_status
utils_mirror_keys_delete(struct utils_mirror *base, kiln_slice low, kiln_slice high,
                         uint64_t *count_out)
{
    return partly_deleted(range_ask(mirror__of(base), "KEYDELETERANGE", low, high, count_out));
}

ftk_status
mirror__keys_visit(struct mirror *mirror, const char *collection, const struct utils_keys *keys)
{
    struct bound bounds[2];
    struct ftk_span ends[] = {bound_set(&bounds[0], keys->low, '[', '-'),
                              bound_set(&bounds[1], keys->high, '(', '+')};
    uint64_t left = keys->limit, rows = MIRROR_PAGE_ROWS;
    char number[MIRROR_NUMBER_BYTES];
    kiln_reply *reply = NULL;
    ftk_status rc = FTK_OK;

    while (left > 0 && !ferror(stdout)) {
        const kiln_reply *page;

        rows = left < rows ? left : rows;
        MIRROR_ADD(mirror, mirror__text(keys->reverse ? "KEYREVRANGE" : "KEYRANGE"),
                   mirror__text(collection), ends[0], ends[1], mirror__number(number, rows));
        rc = mirror__split(mirror, &reply);
        if (mirror__page_shrinks(rc, &rows))
            continue;
        FTK_TRY(rc);
        page = reply->elements;
        for (size_t i = 0; i < page->count && left > 0; i++, left--) {
            const kiln_reply *pair = page->elements[i].elements;

            FTK_TRY(mirror__array_check(&page->elements[i], 2));
            FTK_TRY(keys->visit(keys->context, mirror__slice(&pair[0]), mirror__slice(&pair[1])));
            ends[keys->reverse] = bound_set(&bounds[keys->reverse], mirror__slice(pair), '(', 0);
        }
        if (page->count < rows)
            break;
    }
out:
    kiln_client_reply_free(reply);
    return rc;
}

ftk_status
utils_mirror_keys_visit(struct utils_mirror *base, const struct utils_keys *keys)
{
    return mirror__keys_visit(mirror__of(base), mirror__of(base)->call->arguments[1], keys);
}

/* ---- whole collections ---- */

ftk_status
mirror__clear_send(struct mirror *mirror, kiln_txn *txn)
{
    const kiln_slice open = {NULL, 0};
    uint64_t count;

    (void)txn;
    return utils_mirror_keys_delete(&mirror->base, open, open, &count);
}

ftk_status
mirror__collection_drop_send(struct mirror *mirror, kiln_txn *txn)
{
    uint64_t count;

    (void)txn;
    MIRROR_ADD(mirror, mirror__text("DROPCOLLECTION"), collection_of(mirror));
    return partly_deleted(mirror__number_ask(mirror, &count));
}

/* Only a write creates a collection, so one transaction adds a key and deletes it. */
ftk_status
mirror__collection_create(struct mirror *mirror, const char *name)
{
    struct ftk_span collection = mirror__text(name), key = mirror__text("0");
    kiln_reply *reply = NULL;
    ftk_status rc;

    MIRROR_ADD(mirror, mirror__text("KEYEXPECT"), collection, key, mirror__text("ABSENT"));
    MIRROR_ADD(mirror, mirror__text("KEYPUT"), collection, key, key);
    MIRROR_ADD(mirror, mirror__text("KEYDELETE"), collection, key);
    rc = mirror__transact(mirror, &reply);
    kiln_client_reply_free(reply);
    return rc == FTK_CONFLICT ? FTK_OK : rc;
}
