/* SPDX-License-Identifier: Apache-2.0 */
/* load/sink/load_sender.c -- see load_sender.h. */
#include "load/sink/load_sender.h"

#include <inttypes.h>

#include "batch/batch_load.h"
#include "batch/batch_sql.h"
#include "internal/kiln_frontend.h"
#include "load/base/kiln_value.h"
#include "load/base/load_interrupt.h"
#include "load/sink/sink_tallies.h"

enum { WORDS_MAX = 8, FLUSH_ITEMS = 250000, ITEM_HEAD_BYTES = 16 };
enum { HELD_PATIENCE_MS = 4 * LOAD_PATIENCE_MS };

ftk_status
load_sender_open(struct load_sender *sender)
{
    sender->copy.schema = &sender->schema;
    sender->copy.context = sender;
    sender->copy.add = load_sender_define;
    return kiln_client_batch_new(&sender->batch);
}

void
load_sender_release(struct load_sender *sender)
{
    sink__rounds_close(sender);
    kiln_client_loader_abort(sender->loader);
    kiln_client_batch_free(sender->batch);
    kiln_client_batch_free(sender->held);
    client_mirror_release(&sender->copy);
    partition_schema_release(&sender->schema);
    partition_map_release(&sender->map);
    ftk_buffer_release(&sender->defined);
    ftk_buffer_release(&sender->pairs);
    ftk_buffer_release(&sender->items);
    ftk_buffer_release(&sender->text);
}

/* ---- requests -------------------------------------------------------------------------------- */

struct ftk_span
load_number(char text[LOAD_NUMBER_BYTES], uint64_t number)
{
    snprintf(text, LOAD_NUMBER_BYTES, "%" PRIu64, number);
    return load_text(text);
}

void
load_sender_add(struct load_sender *sender, const struct ftk_span *words, size_t count)
{
    const char *texts[WORDS_MAX];
    size_t sizes[WORDS_MAX];

    FTK_ASSERT(count <= WORDS_MAX);
    for (size_t i = 0; i < count; i++) {
        texts[i] = words[i].size > 0 ? (const char *)words[i].bytes : "";
        sizes[i] = words[i].size;
    }
    (void)kiln_client_batch_words(sender->batch, count, texts, sizes);
}

ftk_status
load_plain(ftk_status status)
{
    struct ftk_error error;
    const char *rest;

    if (status == FTK_OK)
        return status;
    ftk_error_copy(&error, status);
    rest = strncmp(error.text, "operation ", 10) == 0 ? strstr(error.text, "): ") : NULL;
    if (status == FTK_IN_DOUBT)
        return FTK_FAIL(status, "%.200s; the change may or may not have been made", error.text);
    return rest != NULL ? FTK_FAIL(status, "%s", rest + 3) : status;
}

ftk_status
load_batch_run(kiln_client *client, kiln_client_session *outer, const kiln_client_batch *batch,
               const kiln_client_call *options, kiln_reply **reply_out)
{
    FTK_ASSERT(outer == NULL || reply_out != NULL);
    if (outer != NULL)
        return client_session_batch(outer, batch, 0, reply_out);
    return kiln_client_split(client, batch, options, reply_out);
}

static ftk_status
batch_send(struct load_sender *sender, bool splits, kiln_reply **reply_inout)
{
    ftk_status rc = load_interrupt_status();

    kiln_client_reply_free(*reply_inout);
    *reply_inout = NULL;
    if (rc == FTK_OK)
        rc = (splits ? kiln_client_split : kiln_client_transact)(sender->client, sender->batch,
                                                                 &sender->options, reply_inout);
    kiln_client_batch_clear(sender->batch);
    return rc != FTK_OK ? load_plain(rc) : load_array_check(*reply_inout, 1);
}

ftk_status
load_sender_split(struct load_sender *sender, kiln_reply **reply_inout)
{
    return batch_send(sender, true, reply_inout);
}

ftk_status
load_sender_transact(struct load_sender *sender, kiln_reply **reply_inout)
{
    return batch_send(sender, false, reply_inout);
}

bool
load_page_shrinks(ftk_status status, uint64_t *rows_inout)
{
    if (status != FTK_TOOBIG || *rows_inout == 1)
        return false;
    *rows_inout = (*rows_inout + 7) / 8;
    return true;
}

ftk_status
load_array_check(const kiln_reply *reply, size_t count)
{
    if (reply->type == KILN_REPLY_ARRAY && reply->count >= count)
        return FTK_OK;
    return FTK_FAIL(FTK_INVALID, "the node's reply is malformed");
}

ftk_status
load_size_check(uint64_t size)
{
    if (size <= LOAD_ITEM_BYTES_MAX)
        return FTK_OK;
    return FTK_FAIL(FTK_TOOBIG,
                    "the value or record is too large for a partitioned database; the limit is %d "
                    "bytes",
                    LOAD_ITEM_BYTES_MAX);
}

ftk_status
load_pair_check(kiln_slice key, kiln_slice value)
{
    if (key.size == 0 || key.size > KILN_KEY_MAX)
        return FTK_FAIL(FTK_INVALID, "a key has 1 to %d bytes", KILN_KEY_MAX);
    return load_size_check(value.size);
}

/* ---- the schema ------------------------------------------------------------------------------ */

ftk_status
load_sender_schema_fetch(struct load_sender *sender)
{
    ftk_status rc;

    partition_schema_release(&sender->schema);
    partition_map_release(&sender->map);
    FTK_TRY(client_map_fetch(sender->client, &sender->options, &sender->map));
    rc = partition_schema_decode(ftk_buffer_span(&sender->map.schema), &sender->schema);
out:
    return rc;
}

void
load_sender_define(void *context, const struct ftk_span *words, size_t count, kiln_field field)
{
    struct load_sender *sender = context;

    load_sender_add(sender, words, count);
    ftk_buffer_add(&sender->defined, &field, sizeof(field));
}

void
load_sender_list(struct load_sender *sender, const char *container, struct ftk_span named)
{
    client_batch_sql_schema(sender->batch, "LIST", load_text(container), load_text(""), named);
    ftk_buffer_u32(&sender->defined, 0);
}

ftk_status
load_sender_alter(struct load_sender *sender, bool is_internal)
{
    const kiln_field *fields = (const void *)sender->defined.bytes;
    const size_t count = sender->defined.size / sizeof(*fields);
    kiln_reply *reply = NULL;
    ftk_status rc = ftk_buffer_status(&sender->defined);

    if (rc != FTK_OK || count == 0)
        goto out;
    FTK_TRY(is_internal ? load_plain(client_schema_send(sender->client, sender->batch,
                                                        &sender->options, &reply))
                        : load_sender_transact(sender, &reply));
    FTK_TRY(load_array_check(reply, count));
    for (size_t i = 0; i < count; i++) {
        if (fields[i] == 0)
            continue;
        sender->renumbers |= fields[i] != reply->elements[i].integer;
        FTK_TRY(client_mirror_field_note(&sender->copy, fields[i],
                                         (uint32_t)reply->elements[i].integer));
    }
out:
    kiln_client_batch_clear(sender->batch);
    kiln_client_reply_free(reply);
    ftk_buffer_clear(&sender->defined);
    return rc;
}

/* ---- items ----------------------------------------------------------------------------------- */

static ftk_status
loader_status(struct load_sender *sender, ftk_status status)
{
    sender->failed |= status != FTK_OK;
    return status == FTK_IN_DOUBT ? status : load_plain(status);
}

static ftk_status
held_commit(struct load_sender *sender)
{
    kiln_client_call options = sender->options;

    if (options.timeout_ms == 0)
        options.timeout_ms = HELD_PATIENCE_MS;
    const ftk_status rc = client_staged_send(sender->client, sender->held, &options);

    kiln_client_batch_clear(sender->held);
    sender->held_bytes = 0;
    if (rc != FTK_OK && rc != FTK_IN_DOUBT)
        sender->queued = sender->committed;
    return loader_status(sender, rc);
}

ftk_status
load_sender_flush(struct load_sender *sender)
{
    ftk_status rc = FTK_OK;

    FTK_TRY(load_sender_pairs_send(sender));
    if (sender->rounds != NULL)
        FTK_TRY(sink__rounds_flush(sender));
    if (sender->held_bytes > 0)
        FTK_TRY(held_commit(sender));
    if (sender->loader != NULL)
        rc = loader_status(sender, kiln_client_loader_flush(sender->loader));
    if (rc == FTK_OK)
        sender->committed = sender->queued;
out:
    return rc;
}

/* Keep one operation for the next flush. */
static ftk_status
item_hold(struct load_sender *sender, const struct ftk_span *words, size_t count)
{
    ftk_status rc = FTK_OK;

    if (sender->held == NULL)
        FTK_TRY(kiln_client_batch_new(&sender->held));
    client_batch_add(sender->held, words, count);
    for (size_t i = 0; i < count; i++)
        sender->held_bytes += sizeof(uint32_t) + words[i].size;
    sender->queued++;
    if (sender->held_bytes >= LOAD_HELD_BYTES_MAX)
        rc = load_sender_flush(sender);
out:
    return rc;
}

/* Queue the one operation of sender->batch. */
static ftk_status
item_queue(struct load_sender *sender)
{
    ftk_status rc = FTK_OK;

    if (sender->loader == NULL)
        FTK_TRY(kiln_client_loader_open(sender->client, &sender->options, &sender->loader));
    sender->queued++;
    FTK_TRY(loader_status(sender, kiln_client_loader_add(sender->loader, sender->batch)));
    if (sender->queued - sender->committed >= FLUSH_ITEMS)
        rc = load_sender_flush(sender);
out:
    kiln_client_batch_clear(sender->batch);
    return rc;
}

ftk_status
load_sender_key(struct load_sender *sender, const char *collection, kiln_slice key,
                kiln_slice value)
{
    ftk_status rc;

    FTK_TRY(load_pair_check(key, value));
    (void)kiln_client_batch_key_put(sender->batch, collection, key.data, key.size, value.data,
                                    value.size);
    rc = item_queue(sender);
out:
    return rc;
}

ftk_status
load_sender_aim(struct load_sender *sender, kiln_txn *txn, kiln_container container,
                const char *key)
{
    ftk_status rc;

    sender->container = 0;
    sender->key = 0;
    FTK_TRY(kiln_container_name(txn, container, sender->name, sizeof(sender->name)));
    snprintf(sender->key_name, sizeof(sender->key_name), "%s", key);
    if (key[0] != 0 &&
        kiln_container_field_find(txn, container, key, &sender->key, NULL) != KILN_OK)
        FTK_TRY(FTK_FAIL(FTK_CONSTRAINT, "the records lack the partition key '%.64s'", key));
    sender->container = container;
out:
    return rc;
}

struct load_outline
load_outline_of(const kiln_item *items, size_t count, kiln_field key)
{
    struct load_outline outline = {0};

    for (size_t i = 0; i < count; i++) {
        outline.size += ITEM_HEAD_BYTES + items[i].data.size;
        if (items[i].type == KILN_MARK) {
            outline.has_marks = true;
        } else if (items[i].depth == 0 && items[i].field == key) {
            outline.key = &items[i];
            outline.key_count++;
        }
    }
    return outline;
}

uint32_t
load_slot_of(const kiln_item *key, uint32_t slots)
{
    if (key->type == KILN_TEXT || key->type == KILN_BYTES)
        return partition_of_key((struct ftk_span){key->data.data, key->data.size}, slots);
    return partition_of_integer(key->integer, slots);
}

static ftk_status
key_check(struct load_sender *sender, const kiln_item *key, size_t count, uint64_t id)
{
    const struct partition_map *map = &sender->map;
    const uint32_t slots = partition_slots(partition_map_modulus(map));

    if (count != 1)
        return FTK_FAIL(FTK_CONSTRAINT, "the partition key '%.64s' needs one value, but has %zu",
                        sender->key_name, count);
    sender->slot = load_slot_of(key, slots);
    if (id == 0 || partition_map_of_id(map, sender->slot) == partition_map_of_id(map, id))
        return FTK_OK;
    return FTK_FAIL(FTK_INVALID,
                    "id %" PRIu64 " belongs to another partition than the record's key '%.64s'; %s",
                    id, sender->key_name,
                    sender->id_remedy != NULL
                        ? sender->id_remedy
                        : "--new-ids renumbers the records, which breaks references to them");
}

ftk_status
load_sender_check(struct load_sender *sender, const kiln_record *record, uint64_t id)
{
    ftk_status rc;

    if (id > INT64_MAX)
        return FTK_FAIL(FTK_INVALID, "an id in a partitioned database is at most %" PRId64,
                        INT64_MAX);
    FTK_TRY(batch_items_take(record, &sender->items));
    const struct load_outline outline = load_outline_of(
        (const void *)sender->items.bytes, sender->items.size / sizeof(kiln_item), sender->key);

    FTK_TRY(load_size_check(outline.size));
    if (sender->key != 0)
        rc = key_check(sender, outline.key, outline.key_count, id);
out:
    return rc;
}

/* Is `item` the literal of a date-time in a form that only the loader reads, such as 30/01/2025 or
 * an empty text?  In JSON, a partition would take it for a text, and widen the column. */
static bool
is_foreign_date(const kiln_item *before, const kiln_item *item)
{
    char scratch[64];
    kiln_item parsed;

    if (item->type != KILN_MARK || item->integer != KILN_MARK_LITERAL)
        return false;
    if (before->type == KILN_MARK)
        return before->integer == KILN_MARK_NULL;
    if (before->type != KILN_DATETIME)
        return false;
    return item->data.size >= sizeof(scratch) ||
           kiln_item_from_text(KILN_DATETIME, item->data.data, item->data.size, scratch, &parsed) !=
               KILN_OK ||
           parsed.integer != before->integer;
}

/* Write the record in sender->items as JSON into sender->text. */
static ftk_status
json_write(struct load_sender *sender, kiln_txn *txn, uint64_t id)
{
    const size_t count = sender->items.size / sizeof(kiln_item);
    kiln_record *record = NULL;
    ftk_status rc;

    ftk_buffer_clear(&sender->text);
    FTK_TRY(kiln_record_new(&record));
    FTK_TRY(kiln_record_append(record, (const void *)sender->items.bytes, count));
    FTK_TRY(load_record_json(&sender->text, txn, record, id));
    rc = load_size_check(sender->text.size);
out:
    kiln_record_free(record);
    return rc;
}

struct ftk_span
sink__row_operation(enum sink_row kind, bool copies)
{
    static const char *const names[][2] = {[SINK_ROW_LOAD] = {"LOAD", "COPYLOAD"},
                                           [SINK_ROW_ADD] = {"ADD", "COPYADD"},
                                           [SINK_ROW_PUT] = {"PUT", "COPYPUT"}};

    FTK_ASSERT(kind != SINK_ROW_NONE);
    return load_text(names[kind][copies]);
}

/* It becomes a row of a round, or an item of the client's loader. */
ftk_status
load_sender_record(struct load_sender *sender, kiln_txn *txn, uint64_t id, bool replaces)
{
    const size_t count = sender->items.size / sizeof(kiln_item);
    const struct ftk_span name = load_text(sender->name);
    enum sink_row kind = id != 0 && replaces ? SINK_ROW_PUT : SINK_ROW_LOAD;
    kiln_item *items = (void *)sender->items.bytes;
    char number[LOAD_NUMBER_BYTES];
    bool has_marks = false, needs_binary = false;
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < count; i++) {
        has_marks |= items[i].type == KILN_MARK;
        needs_binary |= i > 0 && is_foreign_date(&items[i - 1], &items[i]);
    }
    /* Nodes of an earlier release take marks only as JSON. */
    if (kind == SINK_ROW_LOAD && has_marks && !needs_binary)
        kind = SINK_ROW_ADD;
    if (kind != SINK_ROW_LOAD) {
        FTK_TRY(json_write(sender, txn, kind == SINK_ROW_ADD ? id : 0));
    } else {
        for (size_t i = 0; i < count && sender->renumbers; i++)
            items[i].field = client_mirror_field_number(&sender->copy, items[i].field);
        ftk_buffer_clear(&sender->text);
        ftk_buffer_varint(&sender->text, id);
        batch_sql_items_write(items, count, &sender->text);
        FTK_TRY(ftk_buffer_status(&sender->text));
    }
    const struct ftk_span bytes = ftk_buffer_span(&sender->text);
    const struct ftk_span operation = sink__row_operation(kind, sender->copies);

    if (sender->has_file) {
        rc = sink__rounds_add(sender, kind, id, bytes);
        goto out;
    }
    struct ftk_span words[WORDS_MAX] = {operation, name};
    size_t word_count = 2;

    if (kind == SINK_ROW_PUT)
        words[word_count++] = load_number(number, id);
    words[word_count++] = bytes;
    if (sender->copies)
        words[word_count++] = sender->guard;
    if (sender->holds) {
        FTK_ASSERT(kind != SINK_ROW_PUT); /* an atomic load replaces nothing */
        return item_hold(sender, words, word_count);
    }
    load_sender_add(sender, words, word_count);
    rc = item_queue(sender);
out:
    return rc;
}
