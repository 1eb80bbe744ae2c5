/* SPDX-License-Identifier: Apache-2.0 */
/* utils/mirror/mirror_keys.c -- single keys, ranges and whole collections. */
#include "load/base/kiln_text.h"
#include "load/base/kiln_value.h"
#include "utils/mirror/mirror_internal.h"

static struct ftk_span
collection_of(const struct mirror *mirror)
{
    return load_text(mirror->call->arguments[1]);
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
        !load_read_hex((char *)key->bytes, key->size, &key->size))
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
    const kiln_client_call options = mirror->to.options;
    kiln_reply *where = NULL;
    ftk_status rc = FTK_OK;

    if (mirror->key.size > 0) {
        FTK_TRY(
            kiln_client_where(mirror->to.client, mirror->key.bytes, mirror->key.size, 0, &where));
        mirror->to.options.flags |= KILN_CLIENT_PARTITION;
        mirror->to.options.partition = (uint32_t)where->elements[0].integer;
        rc = mirror__listing_fetch(mirror);
        mirror->to.options = options;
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
        LOAD_ADD(&mirror->to, load_text("KEYGET"), collection_of(mirror),
                 ftk_buffer_span(&mirror->key));
        FTK_TRY(load_sender_transact(&mirror->to, &mirror->fetched));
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

/* Copy the key's value in the mirror to mirror->to.text. */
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
    FTK_TRY(load_size_check(size));
    to = ftk_buffer_reserve(&mirror->to.text, (size_t)size + 1);
    FTK_TRY(ftk_buffer_status(&mirror->to.text));
    if (size > 0)
        rc = kiln_value_read(txn, coll, key->bytes, key->size, 0, to, (size_t)size,
                             &mirror->to.text.size);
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
        LOAD_ADD(&mirror->to, load_text("KEYEXPECT"), collection_of(mirror), key,
                 load_text(puts ? "ABSENT" : "PRESENT"));
    if (puts) {
        FTK_TRY(value_read(mirror, txn));
        LOAD_ADD(&mirror->to, load_text("KEYPUT"), collection_of(mirror), key,
                 ftk_buffer_span(&mirror->to.text));
    } else {
        LOAD_ADD(&mirror->to, load_text("KEYDELETE"), collection_of(mirror), key);
    }
    rc = load_sender_transact(&mirror->to, &reply);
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

    LOAD_ADD(&mirror->to, load_text(operation), collection_of(mirror),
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
    return load_error_at(status, "some partitions may have deleted their keys");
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
    uint64_t left = keys->limit, rows = LOAD_PAGE_ROWS;
    char number[LOAD_NUMBER_BYTES];
    kiln_reply *reply = NULL;
    ftk_status rc = FTK_OK;

    while (left > 0 && !ferror(stdout)) {
        const kiln_reply *page;

        rows = left < rows ? left : rows;
        LOAD_ADD(&mirror->to, load_text(keys->reverse ? "KEYREVRANGE" : "KEYRANGE"),
                 load_text(collection), ends[0], ends[1], load_number(number, rows));
        rc = load_sender_split(&mirror->to, &reply);
        if (load_page_shrinks(rc, &rows))
            continue;
        FTK_TRY(rc);
        page = reply->elements;
        for (size_t i = 0; i < page->count && left > 0; i++, left--) {
            const kiln_reply *pair = page->elements[i].elements;

            FTK_TRY(load_array_check(&page->elements[i], 2));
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
    LOAD_ADD(&mirror->to, load_text("DROPCOLLECTION"), collection_of(mirror));
    return partly_deleted(mirror__number_ask(mirror, &count));
}

/* Only a write creates a collection, so one transaction adds a key and deletes it. */
ftk_status
mirror__collection_create(struct mirror *mirror, const char *name)
{
    struct ftk_span collection = load_text(name), key = load_text("0");
    kiln_reply *reply = NULL;
    ftk_status rc;

    LOAD_ADD(&mirror->to, load_text("KEYEXPECT"), collection, key, load_text("ABSENT"));
    LOAD_ADD(&mirror->to, load_text("KEYPUT"), collection, key, key);
    LOAD_ADD(&mirror->to, load_text("KEYDELETE"), collection, key);
    rc = load_sender_transact(&mirror->to, &reply);
    kiln_client_reply_free(reply);
    return rc == FTK_CONFLICT ? FTK_OK : rc;
}
