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

/* ---- values that exceed a request, which only replicas can have ---- */

struct large {
    const char *collection;
    struct ftk_span ends[2]; /* of a range */
    bool reverse;            /* the last pair of that range is wanted, and not the first */
    uint64_t offset;         /* of the next piece */
    bool has_more;
    struct ftk_buffer key, value;
};

/* Append the next piece to large->value.  errors: FTK_NOTFOUND (the range is empty). */
static ftk_status
piece_fetch(struct mirror *mirror, struct large *large)
{
    char offset[LOAD_NUMBER_BYTES];
    const kiln_reply *parts; /* the key, the size of its value, and a piece */
    kiln_reply *reply = NULL;
    ftk_status rc;

    MIRROR_ADD(mirror, load_text("KEYPIECE"), load_text(large->collection), large->ends[0],
               large->ends[1], load_text(large->reverse ? "LAST" : "FIRST"),
               load_number(offset, large->offset));
    FTK_TRY(mirror__split(mirror, &reply));
    FTK_TRY(load_array_check(reply->elements, 3));
    parts = reply->elements->elements;
    if (large->offset == 0)
        ftk_buffer_add(&large->key, parts[0].data, parts[0].size);
    ftk_buffer_add(&large->value, parts[2].data, parts[2].size);
    large->offset += parts[2].size;
    large->has_more = parts[2].size > 0 && large->offset < (uint64_t)parts[1].integer;
    FTK_TRY(ftk_buffer_status(&large->key));
    rc = ftk_buffer_status(&large->value);
out:
    kiln_client_reply_free(reply);
    return rc;
}

static ftk_status
large_fetch(struct mirror *mirror, struct large *large)
{
    ftk_status rc;

    do
        rc = piece_fetch(mirror, large);
    while (rc == FTK_OK && large->has_more);
    return rc;
}

static void
large_release(struct large *large)
{
    ftk_buffer_release(&large->key);
    ftk_buffer_release(&large->value);
}

static kiln_slice
slice_of(const struct ftk_buffer *buffer)
{
    return (kiln_slice){buffer->bytes, buffer->size};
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
        MIRROR_ADD(mirror, load_text("KEYGET"), collection_of(mirror),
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

ftk_status
mirror__collection_fetch(struct mirror *mirror, kiln_txn *txn)
{
    const char *name = mirror->call->arguments[1];
    struct batch_stat stat;
    ftk_status rc;

    if (name == NULL || name[0] == 0 || strlen(name) > KILN_COLLECTION_NAME_MAX)
        return FTK_OK; /* the command needs none, or refuses this name */
    rc = utils_mirror_stat(&mirror->base, BATCH_STAT_COLLECTION, name, BATCH_STAT_COUNTERS, &stat);
    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc; /* the command reports that, or creates it */
    return kiln_coll_open(txn, name, KILN_COLL_CREATE, &(kiln_coll){0});
}

/* Only get --json needs the value in the mirror.  delete and put --insert need the key. */
ftk_status
mirror__value_fetch(struct mirror *mirror, kiln_txn *txn)
{
    const struct utils_call *call = mirror->call;
    const bool needs_value = utils_given(call, UTILS_JSON);
    const bool needs_key = call->command->run == utils_delete || utils_given(call, UTILS_INSERT);
    struct large large = {.collection = call->arguments[1]};
    struct bound bound;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(key_take(mirror));
    FTK_TRY(mirror__collection_fetch(mirror, txn));
    if (mirror->key.size == 0 || !(needs_value || needs_key))
        goto out;
    large.ends[0] = large.ends[1] = bound_set(&bound, slice_of(&mirror->key), '[', 0);
    FTK_TRY(needs_value ? large_fetch(mirror, &large) : piece_fetch(mirror, &large));
    FTK_TRY(kiln_coll_open(txn, large.collection, 0, &coll));
    rc = kiln_put(txn, coll, large.key.bytes, large.key.size, large.value.bytes, large.value.size,
                  0);
out:
    large_release(&large);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
utils_mirror_value_print(struct utils_mirror *base,
                         void (*print)(FILE *out, const void *bytes, size_t size))
{
    struct mirror *mirror = mirror__of(base);
    struct large large = {.collection = mirror->call->arguments[1]};
    struct bound bound;
    ftk_status rc;

    FTK_ASSERT(mirror->replicas != NULL && mirror->key.size > 0);
    large.ends[0] = large.ends[1] = bound_set(&bound, slice_of(&mirror->key), '[', 0);
    do {
        ftk_buffer_clear(&large.value);
        FTK_TRY(piece_fetch(mirror, &large));
        mirror->has_printed = true;
        if (large.value.size > 0)
            print(stdout, large.value.bytes, large.value.size);
    } while (large.has_more && !ferror(stdout));
out:
    large_release(&large);
    return rc;
}

/* A value of several pieces is uploaded first. */
ftk_status
utils_mirror_value_write(struct utils_mirror *base, uint64_t size,
                         int (*read)(void *context, void *buffer, size_t buffer_size),
                         void *context)
{
    enum { PIECE_BYTES = 1 << 20 };
    struct mirror *mirror = mirror__of(base);
    const struct ftk_span key = ftk_buffer_span(&mirror->key);
    struct ftk_buffer *piece = &mirror->to.text;
    ftk_status rc;

    FTK_ASSERT(mirror->replicas != NULL && key.size > 0);
    ftk_buffer_clear(piece);
    (void)ftk_buffer_reserve(piece, size < PIECE_BYTES ? (size_t)size + 1 : PIECE_BYTES);
    FTK_TRY(ftk_buffer_status(piece));
    for (uint64_t offset = 0; offset < size; offset += piece->size) {
        piece->size = size - offset < PIECE_BYTES ? (size_t)(size - offset) : PIECE_BYTES;
        if (read(context, piece->bytes, piece->size) != 0)
            FTK_TRY(FTK_FAIL(FTK_CANCELED, "the value cannot be read"));
        if (size <= PIECE_BYTES)
            break;
        MIRROR_ADD(mirror, load_text("UPLOAD"), load_text(offset == 0 ? "FIRST" : "NEXT"),
                   ftk_buffer_span(piece));
        FTK_TRY(mirror__change(mirror));
    }
    if (size <= PIECE_BYTES)
        MIRROR_ADD(mirror, load_text("KEYPUT"), collection_of(mirror), key, ftk_buffer_span(piece));
    else
        MIRROR_ADD(mirror, load_text("KEYUPLOADED"), collection_of(mirror), key);
    rc = mirror__change(mirror);
out:
    return rc;
}

/* Add the operation that sends the key's value in the mirror to its partition. */
static ftk_status
value_add(struct mirror *mirror, kiln_txn *txn)
{
    const struct ftk_span key = ftk_buffer_span(&mirror->key);
    struct ftk_buffer *value = &mirror->to.text;
    uint64_t size;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(kiln_coll_open(txn, mirror->call->arguments[1], 0, &coll));
    FTK_TRY(kiln_value_size(txn, coll, key.bytes, key.size, &size));
    FTK_TRY(load_size_check(size));
    ftk_buffer_clear(value);
    (void)ftk_buffer_reserve(value, (size_t)size + 1);
    FTK_TRY(ftk_buffer_status(value));
    if (size > 0)
        FTK_TRY(kiln_value_read(txn, coll, key.bytes, key.size, 0, value->bytes, (size_t)size,
                                &value->size));
    MIRROR_ADD(mirror, load_text("KEYPUT"), collection_of(mirror), key, ftk_buffer_span(value));
out:
    return rc;
}

ftk_status
mirror__key_send(struct mirror *mirror, kiln_txn *txn)
{
    struct ftk_span key = ftk_buffer_span(&mirror->key);
    bool puts = mirror->call->command->run == utils_put;
    ftk_status rc;

    if (key.size == 0) /* it has deleted a range */
        return FTK_OK;
    if (mirror->fetched != NULL)
        MIRROR_ADD(mirror, load_text("KEYEXPECT"), collection_of(mirror), key,
                   load_text(puts ? "ABSENT" : "PRESENT"));
    if (puts)
        FTK_TRY(value_add(mirror, txn));
    else
        MIRROR_ADD(mirror, load_text("KEYDELETE"), collection_of(mirror), key);
    rc = mirror__change(mirror);
out:
    return rc;
}

/* ---- ranges ---- */

static ftk_status
range_ask(struct mirror *mirror, const char *operation, kiln_slice low, kiln_slice high,
          uint64_t *count_out)
{
    struct bound bounds[2];

    MIRROR_ADD(mirror, load_text(operation), collection_of(mirror),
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
partly_deleted(const struct mirror *mirror, ftk_status status)
{
    if (mirror->replicas != NULL)
        return status;
    return load_error_at(status, "some partitions may have deleted their keys");
}

ftk_status
utils_mirror_keys_delete(struct utils_mirror *base, kiln_slice low, kiln_slice high,
                         uint64_t *count_out)
{
    struct mirror *mirror = mirror__of(base);

    return partly_deleted(mirror, range_ask(mirror, "KEYDELETERANGE", low, high, count_out));
}

/* Visit the next pair of the range, and move that end past it. */
static ftk_status
large_visit(struct mirror *mirror, const char *collection, const struct utils_keys *keys,
            struct ftk_span ends[2], struct bound *moved)
{
    struct large large = {collection, {ends[0], ends[1]}, .reverse = keys->reverse};
    ftk_status rc;

    FTK_TRY(large_fetch(mirror, &large));
    FTK_TRY(keys->visit(keys->context, slice_of(&large.key), slice_of(&large.value)));
    ends[keys->reverse] = bound_set(moved, slice_of(&large.key), '(', 0);
out:
    large_release(&large);
    return rc;
}

/* The client has a thread for heartbeats, so each call of stdio would otherwise take the lock. */
static ftk_status
page_visit(const struct utils_keys *keys, const kiln_reply *page, uint64_t limit)
{
    ftk_status rc = FTK_OK;

    flockfile(stdout);
    for (size_t i = 0; i < page->count && i < limit; i++) {
        const kiln_reply *pair = page->elements[i].elements;

        FTK_TRY(load_array_check(&page->elements[i], 2));
        FTK_TRY(keys->visit(keys->context, mirror__slice(&pair[0]), mirror__slice(&pair[1])));
    }
out:
    funlockfile(stdout);
    return rc;
}

ftk_status
mirror__keys_visit(struct mirror *mirror, const char *collection, const struct utils_keys *keys)
{
    static const char *const operations[2][2] = {{"KEYRANGE", "KEYREVRANGE"}, {"KEYS", "REVKEYS"}};
    const bool omits_values = keys->is_keys_only && mirror->replicas != NULL;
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
        MIRROR_ADD(mirror, load_text(operations[omits_values][keys->reverse]),
                   load_text(collection), ends[0], ends[1], load_number(number, rows));
        rc = mirror__split(mirror, &reply);
        if (load_page_shrinks(rc, &rows))
            continue;
        if (rc == FTK_TOOBIG && mirror->replicas != NULL) {
            FTK_TRY(large_visit(mirror, collection, keys, ends, &bounds[keys->reverse]));
            left--;
            continue;
        }
        FTK_TRY(rc);
        page = reply->elements;
        FTK_TRY(page_visit(keys, page, rows));
        if (page->count < rows)
            break;
        left -= rows;
        ends[keys->reverse] = bound_set(&bounds[keys->reverse],
                                        mirror__slice(page->elements[rows - 1].elements), '(', 0);
        rows = mirror__page_grow(rows);
    }
out:
    kiln_client_reply_free(reply);
    return rc;
}

ftk_status
utils_mirror_keys_visit(struct utils_mirror *base, const struct utils_keys *keys)
{
    struct mirror *mirror = mirror__of(base);

    return mirror__keys_visit(
        mirror, keys->collection != NULL ? keys->collection : mirror->call->arguments[1], keys);
}

/* ---- whole collections ---- */

struct copy {
    kiln_txn *txn;
    const char *name;
};

static ftk_status
pair_copy(void *context, kiln_slice key, kiln_slice value)
{
    const struct copy *copy = context;
    kiln_coll coll;
    const kiln_status rc = kiln_coll_open(copy->txn, copy->name, KILN_COLL_CREATE, &coll);

    if (rc != KILN_OK)
        return rc;
    return kiln_put(copy->txn, coll, key.data, key.size, value.data, value.size, 0);
}

ftk_status
mirror__collection_copy(struct mirror *mirror, kiln_txn *txn, const char *name, uint64_t limit)
{
    const struct utils_keys keys = {
        .limit = limit, .visit = pair_copy, .context = &(struct copy){txn, name}};

    return mirror__keys_visit(mirror, name, &keys);
}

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
    MIRROR_ADD(mirror, load_text("DROPCOLLECTION"), collection_of(mirror));
    return partly_deleted(mirror, mirror__number_ask(mirror, &count));
}

/* Only a write creates a collection, so one transaction adds a key and deletes it. */
ftk_status
mirror__collection_create(struct mirror *mirror, const char *name)
{
    struct ftk_span collection = load_text(name), key = load_text("0");
    kiln_reply *reply = NULL;
    ftk_status rc;

    MIRROR_ADD(mirror, load_text("KEYEXPECT"), collection, key, load_text("ABSENT"));
    MIRROR_ADD(mirror, load_text("KEYPUT"), collection, key, key);
    MIRROR_ADD(mirror, load_text("KEYDELETE"), collection, key);
    rc = mirror__transact(mirror, &reply);
    kiln_client_reply_free(reply);
    return rc == FTK_CONFLICT ? FTK_OK : rc;
}
