/* SPDX-License-Identifier: Apache-2.0 */
/* utils/mirror/mirror_keys.c -- single keys, ranges and whole collections. */
#include "client/sql/client_sql_script.h"
#include "load/base/kiln_text.h"
#include "load/base/kiln_value.h"
#include "protocol/operations.h"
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
    bound->size = 1;
    if (key.data != NULL)
        bound->size += key.size < KILN_KEY_MAX ? key.size : KILN_KEY_MAX;
    if (bound->size > 1)
        memcpy(bound->bytes + 1, key.data, bound->size - 1);
    return (struct ftk_span){bound->bytes, bound->size};
}

/* ---- values that exceed a request, which only replicas can have ---- */

struct large {
    const char *collection;
    kiln_slice key;
    uint64_t offset; /* of the next piece */
    bool has_more;
    struct ftk_buffer value;
};

/* Append the next piece to large->value.  errors: FTK_NOTFOUND (the key is absent). */
static ftk_status
piece_fetch(struct mirror *mirror, struct large *large)
{
    char offset[LOAD_NUMBER_BYTES];
    const kiln_reply *parts; /* the size of the value, and a piece */
    kiln_reply *reply = NULL;
    ftk_status rc;

    MIRROR_ADD(mirror, load_text("KEYPIECE"), load_text(large->collection),
               (struct ftk_span){large->key.data, large->key.size},
               load_number(offset, large->offset));
    FTK_TRY(mirror__split(mirror, &reply));
    FTK_TRY(load_array_check(reply->elements, 2));
    parts = reply->elements->elements;
    ftk_buffer_add(&large->value, parts[1].data, parts[1].size);
    large->offset += parts[1].size;
    large->has_more = parts[1].size > 0 && large->offset < (uint64_t)parts[0].integer;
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
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(key_take(mirror));
    FTK_TRY(mirror__collection_fetch(mirror, txn));
    if (mirror->key.size == 0 || !(needs_value || needs_key))
        goto out;
    large.key = slice_of(&mirror->key);
    FTK_TRY(needs_value ? large_fetch(mirror, &large) : piece_fetch(mirror, &large));
    FTK_TRY(kiln_coll_open(txn, large.collection, 0, &coll));
    rc =
        kiln_put(txn, coll, large.key.data, large.key.size, large.value.bytes, large.value.size, 0);
out:
    ftk_buffer_release(&large.value);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
utils_mirror_value_print(struct utils_mirror *base,
                         void (*print)(FILE *out, const void *bytes, size_t size))
{
    struct mirror *mirror = mirror__of(base);
    struct large large = {.collection = mirror->call->arguments[1]};
    ftk_status rc;

    FTK_ASSERT(mirror->replicas != NULL && mirror->key.size > 0);
    large.key = slice_of(&mirror->key);
    do {
        ftk_buffer_clear(&large.value);
        FTK_TRY(piece_fetch(mirror, &large));
        mirror->has_printed = true;
        if (large.value.size > 0)
            print(stdout, large.value.bytes, large.value.size);
    } while (large.has_more && !ferror(stdout));
out:
    ftk_buffer_release(&large.value);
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

static void
range_add(struct mirror *mirror, const char *operation, kiln_slice low, kiln_slice high)
{
    struct bound bounds[2];

    MIRROR_ADD(mirror, load_text(operation), collection_of(mirror),
               bound_set(&bounds[0], low, '[', '-'), bound_set(&bounds[1], high, '(', '+'));
}

ftk_status
utils_mirror_keys_count(struct utils_mirror *base, kiln_slice low, kiln_slice high, bool estimates,
                        uint64_t *count_out)
{
    range_add(mirror__of(base), estimates ? "KEYESTIMATE" : "KEYCOUNT", low, high);
    return mirror__number_ask(mirror__of(base), count_out);
}

static ftk_status
partly_deleted(const struct mirror *mirror, ftk_status status)
{
    if (mirror->replicas != NULL)
        return status;
    return load_error_at(status, "some partitions may have deleted their keys");
}

/* In a reading transaction of its own, which delays no writer. */
static ftk_status
range_count_first(struct mirror *mirror, kiln_slice low, kiln_slice high, uint64_t *count_out)
{
    ftk_status rc;

    FTK_ASSERT(mirror->writes && mirror->txn != MIRROR_NESTED);
    if (mirror->replicas == NULL)
        return utils_mirror_keys_count(&mirror->base, low, high, false, count_out);
    mirror__transaction_end(mirror);
    mirror->writes = false;
    rc = utils_mirror_keys_count(&mirror->base, low, high, false, count_out);
    mirror__transaction_end(mirror);
    mirror->writes = true;
    return rc;
}

ftk_status
utils_mirror_keys_delete(struct utils_mirror *base, kiln_slice low, kiln_slice high,
                         uint64_t *count_out)
{
    struct mirror *mirror = mirror__of(base);
    kiln_reply *reply = NULL;
    ftk_status rc;

    *count_out = UTILS_UNCOUNTED;
    if (mirror->replicas == NULL || mirror->txn == MIRROR_OWN ||
        !client_session_in_transaction(mirror->replicas))
        FTK_TRY(range_count_first(mirror, low, high, count_out));
    range_add(mirror, "KEYDELETERANGE", low, high);
    FTK_TRY(partly_deleted(mirror, mirror__split(mirror, &reply)));
    if (reply->elements[0].type != KILN_REPLY_NULL)
        *count_out = (uint64_t)reply->elements[0].integer;
out:
    kiln_client_reply_free(reply);
    return rc;
}

/* A scan in progress.  Each page moves one end of its range. */
struct scan {
    struct mirror *mirror;
    const char *collection;
    const struct utils_keys *keys;
    struct bound bounds[2];
    struct ftk_span ends[2];
    uint64_t left, rows; /* pairs that are still wanted; of the next page of partitions */
};

static void
scan_advance(struct scan *scan, kiln_slice last)
{
    const bool reverse = scan->keys->reverse;

    scan->ends[reverse] = bound_set(&scan->bounds[reverse], last, '(', 0);
}

static ftk_status
large_visit(const struct scan *scan, kiln_slice key)
{
    struct large large = {.collection = scan->collection, .key = key};
    ftk_status rc;

    FTK_TRY(large_fetch(scan->mirror, &large));
    rc = scan->keys->visit(scan->keys->context, key, slice_of(&large.value));
out:
    ftk_buffer_release(&large.value);
    return rc;
}

/* Replicas send a page as one string, which costs far less than a reply for each key and value. */
static ftk_status
packed_visit(struct scan *scan, kiln_reply **reply_inout)
{
    const struct utils_keys *keys = scan->keys;
    char limit[LOAD_NUMBER_BYTES];
    struct ftk_reader page = {0};
    kiln_slice key = {0};
    ftk_status rc;

    MIRROR_ADD(scan->mirror, load_text("KEYPAGE"), load_text(scan->collection), scan->ends[0],
               scan->ends[1], load_text(keys->reverse ? "LAST" : "FIRST"),
               load_number(limit, scan->left < INT64_MAX ? scan->left : INT64_MAX),
               load_text(keys->is_keys_only ? "KEYS" : "VALUES"));
    FTK_TRY(mirror__split(scan->mirror, reply_inout));
    for (page.left = client_reply_span((*reply_inout)->elements); page.left.size > 0;) {
        const struct ftk_span name = ftk_reader_span(&page, ftk_reader_varint(&page));
        const uint64_t size = ftk_reader_varint(&page);
        const struct ftk_span value = ftk_reader_span(&page, size > 0 ? size - 1 : 0);

        if (page.failed || scan->left-- == 0)
            FTK_TRY(FTK_FAIL(FTK_CORRUPT, "the node has sent a malformed page of keys"));
        key = (kiln_slice){name.bytes, name.size};
        if (size == 0)
            FTK_TRY(large_visit(scan, key));
        else
            FTK_TRY(keys->visit(keys->context, key, (kiln_slice){value.bytes, value.size}));
    }
    if ((*reply_inout)->elements->size < BATCH_PACKED_BYTES)
        scan->left = 0;
    scan_advance(scan, key);
out:
    return rc;
}

/* The client merges the pages of all partitions. */
static ftk_status
merged_visit(struct scan *scan, kiln_reply **reply_inout)
{
    const struct utils_keys *keys = scan->keys;
    const uint64_t rows = scan->left < scan->rows ? scan->left : scan->rows;
    char limit[LOAD_NUMBER_BYTES];
    const kiln_reply *page;
    ftk_status rc;

    MIRROR_ADD(scan->mirror, load_text(keys->reverse ? "KEYREVRANGE" : "KEYRANGE"),
               load_text(scan->collection), scan->ends[0], scan->ends[1], load_number(limit, rows));
    scan->rows = rows;
    rc = mirror__split(scan->mirror, reply_inout);
    if (load_page_shrinks(rc, &scan->rows))
        return FTK_OK;
    if (rc != FTK_OK)
        return rc;
    page = (*reply_inout)->elements;
    for (size_t i = 0; i < page->count && i < rows; i++) {
        const kiln_reply *pair = page->elements[i].elements;

        FTK_TRY(load_array_check(&page->elements[i], 2));
        FTK_TRY(keys->visit(keys->context, mirror__slice(&pair[0]), mirror__slice(&pair[1])));
    }
    scan->left = page->count < rows ? 0 : scan->left - rows;
    scan->rows = mirror__page_grow(rows);
    if (scan->left > 0)
        scan_advance(scan, mirror__slice(page->elements[rows - 1].elements));
out:
    return rc;
}

ftk_status
mirror__keys_visit(struct mirror *mirror, const char *collection, const struct utils_keys *keys)
{
    struct scan scan = {mirror, collection, keys, .left = keys->limit, .rows = LOAD_PAGE_ROWS};
    kiln_reply *reply = NULL;
    ftk_status rc = FTK_OK;

    scan.ends[0] = bound_set(&scan.bounds[0], keys->low, '[', '-');
    scan.ends[1] = bound_set(&scan.bounds[1], keys->high, '(', '+');
    flockfile(stdout); /* the client has a thread, so each call of stdio would take the lock */
    while (rc == FTK_OK && scan.left > 0 && !ferror(stdout))
        rc = mirror->replicas != NULL ? packed_visit(&scan, &reply) : merged_visit(&scan, &reply);
    funlockfile(stdout);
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
