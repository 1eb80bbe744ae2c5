/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/mirror/mirror_load.c -- bulk loads, through the client's loader.
 *
 * An error in the loader leaves open which queued items have taken effect.  So each item is checked
 * before it is queued, and the loader is flushed at intervals.
 */
#include <inttypes.h>

#include "kiln_frontend.h"
#include "utils/formats/kiln_record_json.h"
#include "utils/mirror/mirror_internal.h"

enum { FLUSH_ITEMS = 250000, ITEM_HEAD_BYTES = 16 };

static ftk_status
loader_status(struct mirror *mirror, ftk_status status)
{
    mirror->load_failed |= status != FTK_OK;
    return status == FTK_IN_DOUBT ? status : mirror__plain(status);
}

ftk_status
mirror__load_flush(struct mirror *mirror)
{
    ftk_status rc = FTK_OK;

    if (mirror->loader != NULL)
        rc = loader_status(mirror, kiln_client_loader_flush(mirror->loader));
    if (rc == FTK_OK)
        mirror->committed = mirror->queued;
    return rc;
}

/* Queue the one operation of mirror->batch. */
static ftk_status
item_queue(struct mirror *mirror)
{
    ftk_status rc = FTK_OK;

    if (mirror->loader == NULL)
        FTK_TRY(kiln_client_loader_open(mirror->client, &mirror->options, &mirror->loader));
    mirror->queued++;
    FTK_TRY(loader_status(mirror, kiln_client_loader_add(mirror->loader, mirror->batch)));
    if (mirror->queued - mirror->committed >= FLUSH_ITEMS)
        rc = mirror__load_flush(mirror);
out:
    kiln_client_batch_clear(mirror->batch);
    return rc;
}

bool
utils_mirror_load_failed(const struct utils_mirror *base)
{
    return base != NULL && mirror__of_const(base)->load_failed;
}

uint64_t
utils_mirror_load_settle(struct utils_mirror *base, uint64_t *committed_out)
{
    struct mirror *mirror = mirror__of(base);
    const struct ftk_error error = *ftk_error_last();

    (void)mirror__load_flush(mirror); /* the counts show its outcome */
    ftk_error_set(&error);
    *committed_out = mirror->committed;
    return mirror->queued - mirror->committed;
}

/* A load of nothing still creates its collection or container. */
ftk_status
mirror__load_send(struct mirror *mirror, kiln_txn *txn)
{
    const char *name = mirror->call->arguments[1];
    bool of_records = mirror->call->command->run == utils_record_load;
    ftk_status rc = FTK_OK;

    if (mirror->queued > 0)
        rc = mirror__load_flush(mirror);
    else if (of_records)
        rc = mirror__schema_send(mirror, txn);
    else if (mirror__row(mirror, "collections", name) == NULL)
        rc = mirror__collection_create(mirror, name);
    if (rc != FTK_OK || of_records || mirror->compresses ||
        !utils_given(mirror->call, UTILS_COMPRESS))
        return rc;
    mirror->compresses = true;
    return mirror__compress_send(mirror, txn);
}

ftk_status
utils_mirror_size_check(uint64_t size)
{
    if (size <= MIRROR_ITEM_BYTES_MAX)
        return FTK_OK;
    return FTK_FAIL(FTK_TOOBIG,
                    "the value or record is too large for a partitioned database; the limit is %d "
                    "bytes",
                    MIRROR_ITEM_BYTES_MAX);
}

ftk_status
utils_mirror_key_load(struct utils_mirror *base, const char *collection, kiln_slice key,
                      kiln_slice value)
{
    struct mirror *mirror = mirror__of(base);
    ftk_status rc;

    if (key.size == 0 || key.size > KILN_KEY_MAX)
        return FTK_FAIL(FTK_INVALID, "a key has 1 to %d bytes", KILN_KEY_MAX);
    FTK_TRY(utils_mirror_size_check(value.size));
    (void)kiln_client_batch_key_put(mirror->batch, collection, key.data, key.size, value.data,
                                    value.size);
    rc = item_queue(mirror);
out:
    return rc;
}

/* ---- records ---- */

/* Put the record's items into mirror->items. */
static ftk_status
items_take(struct mirror *mirror, const kiln_record *record)
{
    struct ftk_buffer *items = &mirror->items;
    size_t count = 0;
    ftk_status rc = kiln_record_items_marked(record, (void *)items->bytes,
                                             items->capacity / sizeof(kiln_item), &count);

    ftk_buffer_clear(items);
    if (rc == FTK_TRUNCATED) {
        (void)ftk_buffer_reserve(items, count * sizeof(kiln_item));
        FTK_TRY(ftk_buffer_status(items));
        rc = kiln_record_items_marked(record, (void *)items->bytes, count, &count);
    }
    items->size = rc == FTK_OK ? count * sizeof(kiln_item) : 0;
out:
    return rc;
}

static ftk_status
container_take(struct mirror *mirror, kiln_txn *txn, kiln_container container)
{
    char *key = mirror->loading_key_name;
    ftk_status rc;

    mirror->loading = 0;
    mirror->loading_key = 0;
    FTK_TRY(
        kiln_container_name(txn, container, mirror->loading_name, sizeof(mirror->loading_name)));
    if (mirror->call->command->run == utils_record_load &&
        mirror__is_declared(mirror, mirror->loading_name))
        FTK_TRY(FTK_FAIL(FTK_UNSUPPORTED,
                         "a load into a partitioned database cannot apply the constraints, "
                         "defaults and triggers of table %.64s; use INSERT",
                         mirror->loading_name));
    FTK_TRY(mirror__key_name(mirror, txn, mirror->loading_name, key));
    if (key[0] != 0 &&
        kiln_container_field_find(txn, container, key, &mirror->loading_key, NULL) != KILN_OK)
        FTK_TRY(FTK_FAIL(FTK_CONSTRAINT, "the records lack the partition key '%.64s'", key));
    mirror->loading = container;
out:
    return rc;
}

static ftk_status
key_check(struct mirror *mirror, const kiln_item *key, size_t count, uint64_t id)
{
    const struct partition_map *map = &mirror->map;
    const uint32_t slots = partition_slots(partition_map_modulus(map));

    if (count != 1)
        return FTK_FAIL(FTK_CONSTRAINT, "the partition key '%.64s' needs one value, but has %zu",
                        mirror->loading_key_name, count);
    mirror->loading_slot =
        key->type == KILN_TEXT || key->type == KILN_BYTES
            ? partition_of_key((struct ftk_span){key->data.data, key->data.size}, slots)
            : partition_of_integer(key->integer, slots);
    if (id == 0 || partition_map_of_id(map, mirror->loading_slot) == partition_map_of_id(map, id))
        return FTK_OK;
    return FTK_FAIL(FTK_INVALID,
                    "id %" PRIu64 " belongs to another partition than the record's key '%.64s'; %s",
                    id, mirror->loading_key_name,
                    mirror->call->command->run == utils_record_put
                        ? "omit \"$id\""
                        : "--new-ids renumbers the records, which breaks references to them");
}

ftk_status
mirror__record_check(struct mirror *mirror, kiln_txn *txn, kiln_container container,
                     const kiln_record *record, uint64_t id)
{
    const kiln_item *items, *key = NULL;
    uint64_t size = 0;
    size_t keys = 0;
    ftk_status rc;

    if (id > INT64_MAX)
        return FTK_FAIL(FTK_INVALID, "an id in a partitioned database is at most %" PRId64,
                        INT64_MAX);
    if (container != mirror->loading)
        FTK_TRY(container_take(mirror, txn, container));
    FTK_TRY(items_take(mirror, record));
    items = (const void *)mirror->items.bytes;
    for (size_t i = 0; i < mirror->items.size / sizeof(*items); i++) {
        size += ITEM_HEAD_BYTES + items[i].data.size;
        if (items[i].depth == 0 && items[i].type != KILN_MARK &&
            items[i].field == mirror->loading_key) {
            key = &items[i];
            keys++;
        }
    }
    FTK_TRY(utils_mirror_size_check(size));
    if (mirror->loading_key != 0)
        rc = key_check(mirror, key, keys, id);
out:
    return rc;
}

/* Write the record in mirror->items as JSON into mirror->text.  A partition's field reads only the
 * standard form of a date-time, so their literals are left out. */
static ftk_status
json_write(struct mirror *mirror, kiln_txn *txn, uint64_t id)
{
    kiln_item *items = (void *)mirror->items.bytes;
    kiln_record *record = NULL;
    size_t kept = 0;
    ftk_status rc;

    for (size_t i = 0; i < mirror->items.size / sizeof(*items); i++) {
        const bool literal = items[i].type == KILN_MARK && items[i].integer == KILN_MARK_LITERAL;
        const kiln_item *last = literal && kept > 0 ? &items[kept - 1] : NULL;

        if (last == NULL || (last->type != KILN_DATETIME &&
                             (last->type != KILN_MARK || last->integer != KILN_MARK_NULL)))
            items[kept++] = items[i];
    }
    if (kept < mirror->items.size / sizeof(*items) && !mirror->dates_noted) {
        mirror->dates_noted = true;
        fputs("note: a partitioned database returns date-times in UTC, not as they were written; "
              "loading them with --type NAME:text keeps the strings\n",
              stderr);
    }
    ftk_buffer_clear(&mirror->text);
    FTK_TRY(kiln_record_new(&record));
    FTK_TRY(kiln_record_append(record, items, kept));
    FTK_TRY(utils_record_json(&mirror->text, txn, record, id));
    rc = utils_mirror_size_check(mirror->text.size);
out:
    kiln_record_free(record);
    return rc;
}

ftk_status
utils_mirror_record_load(const struct utils_session *session, kiln_container container,
                         const kiln_record *record, uint64_t id, bool insert)
{
    struct mirror *mirror = mirror__of(session->mirror);
    char number[MIRROR_NUMBER_BYTES];
    bool marked = false;
    kiln_item *items;
    size_t count;
    ftk_status rc;

    FTK_TRY(mirror__record_check(mirror, session->txn, container, record, id));
    if (mirror->queued == 0 && !mirror->base.changed)
        FTK_TRY(mirror__schema_send(mirror, session->txn));
    items = (void *)mirror->items.bytes;
    count = mirror->items.size / sizeof(*items);
    for (size_t i = 0; i < count; i++) {
        marked |= items[i].type == KILN_MARK;
        if (items[i].field != 0 && client_mirror_field_number(&mirror->copy, items[i].field) == 0)
            FTK_TRY(mirror__schema_send(mirror, session->txn));
    }
    if (id != 0 && !insert) {
        FTK_TRY(json_write(mirror, session->txn, 0));
        MIRROR_ADD(mirror, mirror__text("PUT"), mirror__text(mirror->loading_name),
                   mirror__number(number, id), ftk_buffer_span(&mirror->text));
    } else if (marked) { /* LOAD takes no marks */
        FTK_TRY(json_write(mirror, session->txn, id));
        MIRROR_ADD(mirror, mirror__text("ADD"), mirror__text(mirror->loading_name),
                   ftk_buffer_span(&mirror->text));
    } else {
        for (size_t i = 0; i < count; i++)
            items[i].field = client_mirror_field_number(&mirror->copy, items[i].field);
        (void)kiln_client_batch_load(mirror->batch, mirror->loading_name, id, items, count);
    }
    rc = item_queue(mirror);
out:
    return rc;
}
