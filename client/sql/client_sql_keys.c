/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_keys.c -- the keys and ids of new rows.
 *
 * The highest key of a table is in no one partition.  So each table has a *counter* in the
 * collection SQL_COUNTERS.  Each statement that generates keys advances it, so its keys are higher
 * than all that were generated before it began.  A statement that needs many reserves growing
 * *blocks*.  A later statement may use the rest of a block only if the counter has not moved since.
 * A workspace's first key also lies above all keys that exist.
 *
 * With AUTOINCREMENT, the commit first moves the counter past the keys that the program has given.
 *
 * Other writers may use a key that the counter has not reached, and then the commit fails.  A
 * statement outside a transaction is repeated.  Inside one the program sees the key before the
 * commit, so the key is looked up first.  After a few keys, the block moves above the highest.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/sql/client_sql_workspace.h"
#include "ftk/mem.h"
#include "protocol/partitions/partition_page.h"

enum {
    BLOCK_MAX = 1024,     /* a block is twice the previous one, so a few rows leave a small gap */
    COLLISION_GAP = 4096, /* another program is adding records just above the highest */
    LOOKUPS_MAX = 32,     /* of a table's new keys in one transaction */
};

struct sequence {
    kiln_container container;
    int64_t next, end; /* of the block; `next` is above every key that this workspace has given */
    int64_t size;      /* of the last block */
    int64_t taken;     /* the counter is past this number, and so is every block that is usable */
    int64_t gap;
    uint64_t statement; /* that has reserved the last block */
    bool is_past_all;   /* a block has been above all keys */
    uint32_t lookups;   /* in this transaction */
    bool is_fresh;      /* this transaction has found no key from `next` on */
};

/* The value of a MARK_COUNTER. */
struct counter_change {
    int64_t last;  /* the highest key that counts as used */
    bool replaces; /* the transaction has written sqlite_sequence, so the counter may go down */
};

/* An element of kept.keys. */
struct given {
    kiln_container container;
    int64_t number; /* with the stride */
};

/* A table's numbers are multiplied by `stride`, to give keys or ids. */
struct numbering {
    const struct partition_container *container;
    int64_t stride;
    uint32_t slot;    /* it is then added */
    kiln_field field; /* that gets the result; 0: the id does */
};

uint32_t
client_sql_partition_of(const struct partition_map *map, const kiln_item *key)
{
    return key->type == KILN_INT
               ? partition_map_of_integer(map, key->integer)
               : partition_map_of_key(map, (struct ftk_span){key->data.data, key->data.size});
}

void
client_sql_keys_begin(struct client_workspace *workspace)
{
    struct workspace_kept *kept = &workspace->kept;
    struct sequence *sequences = (void *)kept->sequences.bytes;

    if (kept->cluster != workspace->cluster || kept->generation != workspace->generation)
        ftk_buffer_clear(&kept->sequences);
    kept->cluster = workspace->cluster;
    kept->generation = workspace->generation;
    for (size_t i = 0; i < kept->sequences.size / sizeof(*sequences); i++) {
        sequences[i].lookups = 0;
        sequences[i].is_fresh = false;
    }
}

void
client_sql_keys_discard(struct client_workspace *workspace)
{
    struct workspace_kept *kept = &workspace->kept;
    struct sequence *sequences = (void *)kept->sequences.bytes;

    ftk_buffer_release(&kept->keys);
    for (size_t i = 0; i < kept->sequences.size / sizeof(*sequences); i++) {
        sequences[i].end = 0;
        sequences[i].is_past_all = false;
        sequences[i].gap = kept->collisions > 1 ? COLLISION_GAP : 0;
    }
}

static ftk_status
sequence_find(struct client_workspace *workspace, kiln_container container,
              struct sequence **sequence_out)
{
    struct ftk_buffer *list = &workspace->kept.sequences;
    size_t at = 0;

    while (at < list->size &&
           ((struct sequence *)(void *)(list->bytes + at))->container != container)
        at += sizeof(struct sequence);
    if (at == list->size)
        ftk_buffer_add(list, &(struct sequence){container, .next = 1}, sizeof(struct sequence));
    *sequence_out = (void *)(list->bytes + at);
    return ftk_buffer_status(list);
}

/* ---- reserving a block ---- */

static void
counter_name(const char *operation, kiln_container container, struct words *words)
{
    client_words_texts(words, operation, SQL_COUNTERS);
    client_words_number(words, container);
}

static void
sequence_pass(struct sequence *sequence, struct numbering numbering, int64_t highest)
{
    highest = highest / numbering.stride + sequence->gap;
    sequence->next = highest >= sequence->next ? highest + 1 : sequence->next;
}

/* Take a partition's record with the highest `field`, or with 0 the highest id. */
static ftk_status
highest_take(struct client_workspace *workspace, const kiln_reply *reply, kiln_field field,
             int64_t *highest_out)
{
    struct ftk_reader record = {.left = client_reply_span(reply->elements)};
    kiln_item item = {.integer = record.left.size > 0 ? (int64_t)ftk_reader_varint(&record) : 0};
    ftk_status rc = FTK_OK;

    if (field != 0 && item.integer != 0) {
        FTK_TRY(batch_sql_record_read(partition_span_get(&record), &workspace->items,
                                      workspace->records[1]));
        rc = kiln_record_find(workspace->records[1], field, 0, &item);
    }
out:
    *highest_out = item.integer;
    return rc;
}

struct reservation {
    int64_t least, size;
    bool refreshes; /* also ask each partition for its highest key; the block may then be empty */
};

/* Reserve a block in one round of requests.  errors: FTK_CONFLICT (try again). */
static ftk_status
block_try(struct client_workspace *workspace, struct numbering numbering, struct sequence *sequence,
          struct reservation wanted)
{
    const struct partition_map *map = workspace->reading.call->map;
    const kiln_field field = numbering.container->id_field == 0 ? numbering.field : 0;
    const struct sql_filter filter = {
        1,
        {{KILN_OP_LT, {&field, field != 0, 0}, {KILN_INT, .integer = PARTITION_KEYS_END}}},
        .first = {.limit = 1, .count = 1, .descending = 1, .keys = {field}}};
    const uint32_t count = 1 + (wanted.refreshes ? map->partition_count : 0);
    struct client_request *requests = NULL;
    const struct ftk_span *spans;
    struct words words = {0};
    int64_t highest;
    ftk_status rc;

    counter_name("KEYRESERVE", sequence->container, &words);
    client_words_number(&words, (uint64_t)wanted.least);
    client_words_number(&words, (uint64_t)wanted.size);
    client_words_texts(&words, "SQLREAD", numbering.container->name);
    client_words_texts(&words, "", NULL);
    ftk_buffer_clear(&workspace->bytes);
    batch_sql_filter_write(&filter, &workspace->bytes);
    client_words_add(&words, ftk_buffer_span(&workspace->bytes));
    client_words_texts(&words, "", NULL);
    FTK_TRY(client_words_end(&words, &spans, &(size_t){0}));
    FTK_TRY(FTK_NEW_ARRAY(&requests, count));
    requests[0] = (struct client_request){CLIENT_TXN, partition_map_of_key(map, spans[2]), true,
                                          spans, .count = 5};
    for (uint32_t i = 1; i < count; i++)
        requests[i] = (struct client_request){CLIENT_TXN, i - 1, false, spans + 5, .count = 5};
    FTK_TRY(client_send(workspace->reading.call, requests, count));
    for (uint32_t i = 0; i < count; i++)
        FTK_TRY(requests[i].reply->count == 1 ? FTK_OK : client_answer_malformed());
    const int64_t first = requests->reply->elements->integer;

    FTK_TRY(first >= wanted.least ? FTK_OK : client_answer_malformed());
    if (first != sequence->end && first > sequence->next)
        sequence->next = first;
    sequence->end = first + wanted.size;
    for (uint32_t i = 1; i < count; i++) {
        FTK_TRY(highest_take(workspace, requests[i].reply, field, &highest));
        sequence_pass(sequence, numbering, highest);
    }
out:
    for (uint32_t i = 0; requests != NULL && i < count; i++)
        kiln_client_reply_free(requests[i].reply);
    ftk_free(requests);
    client_words_release(&words);
    return rc == FTK_IN_DOUBT ? FTK_CONFLICT : rc;
}

static ftk_status
block_reserve(struct client_workspace *workspace, struct numbering numbering,
              struct sequence *sequence, struct reservation wanted)
{
    uint32_t round = 0;
    ftk_status rc;

    for (;;) {
        FTK_TRY(client_call_check(workspace->reading.call));
        FTK_TRY(client_workspace_map(workspace, UINT64_MAX));
        rc = block_try(workspace, numbering, sequence, wanted);
        if (client_workspace_follow(workspace, round, &rc))
            round++;
        else if (rc != FTK_CONFLICT)
            break;
    }
out:
    if (rc == FTK_TIMEOUT && workspace->reading.call->is_unserved)
        rc = FTK_FAIL(FTK_TIMEOUT,
                      "cannot generate a key for table %.64s, because a partition was not served "
                      "in time; check the cluster with kiln cluster status",
                      numbering.container->name);
    return rc;
}

/* ---- taking a number ---- */

static ftk_status
number_take(struct client_workspace *workspace, struct numbering numbering,
            struct sequence *sequence, int64_t *number_out)
{
    const bool tires = !sequence->is_fresh && sequence->lookups == LOOKUPS_MAX;
    struct reservation wanted = {.size = 1, .refreshes = !sequence->is_past_all || tires};
    bool must_ask = wanted.refreshes;
    ftk_status rc = FTK_OK;

    if (sequence->statement == workspace->kept.statement)
        wanted.size = sequence->size < BLOCK_MAX ? 2 * sequence->size : BLOCK_MAX;
    else
        must_ask = true;
    while (must_ask || sequence->next >= sequence->end) {
        wanted.least = sequence->next;
        FTK_TRY(block_reserve(workspace, numbering, sequence, wanted));
        sequence->is_fresh |= wanted.refreshes;
        sequence->is_past_all = true;
        sequence->statement = workspace->kept.statement;
        sequence->size = wanted.size;
        sequence->gap = 0;
        must_ask = wanted.refreshes = false;
    }
    if (sequence->next >= PARTITION_KEYS_END / numbering.stride)
        return FTK_FAIL(FTK_TOOBIG, "table %.64s has no next key", numbering.container->name);
    FTK_REQUIRE(sequence->next > sequence->taken);
    sequence->taken = sequence->next++;
    *number_out = sequence->taken * numbering.stride;
out:
    return rc;
}

static ftk_status
number_look_up(struct client_workspace *workspace, struct numbering numbering, int64_t number,
               bool *is_used_out)
{
    const struct sql_filter filter = {
        1, .matches = {{KILN_OP_EQ,
                        {&numbering.field, numbering.field != 0, 0},
                        {KILN_INT, .integer = number + numbering.slot}}}};
    const kiln_term term = {.op = KILN_OP_EQ, .path = filter.matches[0].path};
    const kiln_query_options options = {.size = sizeof(options),
                                        .container = numbering.container->id,
                                        .where = &term,
                                        .where_count = 1};
    const kiln_query_args args = {
        .size = sizeof(args), .values = &filter.matches[0].value, .value_count = 1};
    kiln_txn *txn = workspace->txn.handle;
    kiln_query *query = NULL;
    kiln_rows rows;
    ftk_status rc;

    *is_used_out = false;
    FTK_TRY(client_sql_fetch(workspace, numbering.container->id, &filter, SQL_NEED_UNIQUE));
    FTK_TRY(kiln_query_new(txn, &options, &query));
    FTK_TRY(kiln_query_start(query, txn, &args));
    rc = kiln_query_next(query, txn, 1, &rows);
    *is_used_out = rc == FTK_OK;
    rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
out:
    kiln_query_free(query);
    return rc;
}

/* The key that an earlier run of the transaction got next, if that was one of this table. */
static const struct given *
given_next(const struct client_workspace *workspace, kiln_container container)
{
    const struct ftk_buffer *keys = &workspace->kept.keys;
    const struct given *given;

    if (workspace->txn.keys_used >= keys->size)
        return NULL;
    given = (const void *)(keys->bytes + workspace->txn.keys_used);
    return given->container == container ? given : NULL;
}

static ftk_status
given_add(struct client_workspace *workspace, struct given given)
{
    struct ftk_buffer *keys = &workspace->kept.keys;
    struct workspace_txn *txn = &workspace->txn;

    keys->size = txn->keys_used < keys->size ? txn->keys_used : keys->size;
    ftk_buffer_add(keys, &given, sizeof(given));
    txn->keys_used = keys->size;
    return ftk_buffer_status(keys);
}

int64_t
client_sql_key_choose(void *context, kiln_container container, int64_t proposed)
{
    struct client_workspace *workspace = context;
    const struct given *given = given_next(workspace, container);

    if (given != NULL) {
        workspace->txn.keys_used += sizeof(*given);
        return given->number;
    }
    proposed = batch_sql_key_choose(workspace->base->step.db, container, proposed);
    if (workspace->base->charge(workspace->base, sizeof(*given)) ==
        FTK_OK) /* or a replay diverges */
        (void)given_add(workspace, (struct given){container, proposed});
    return proposed;
}

static ftk_status
number_next(struct client_workspace *workspace, struct numbering numbering, int64_t *number_out)
{
    const struct given *given = given_next(workspace, numbering.container->id);
    struct workspace_txn *txn = &workspace->txn;
    struct sequence *sequence;
    ftk_status rc;

    txn->has_new_keys = true;
    if (given != NULL && given->number % numbering.stride == 0) {
        *number_out = given->number;
        txn->keys_used += sizeof(*given);
        return FTK_OK;
    }
    FTK_TRY(sequence_find(workspace, numbering.container->id, &sequence));
    for (bool is_used = true; is_used;) {
        FTK_TRY(number_take(workspace, numbering, sequence, number_out));
        if (txn->is_blind || sequence->is_fresh)
            break;
        FTK_TRY(number_look_up(workspace, numbering, *number_out, &is_used));
        sequence->lookups = is_used ? LOOKUPS_MAX : sequence->lookups + 1;
    }
    rc = given_add(workspace, (struct given){numbering.container->id, *number_out});
out:
    return rc;
}

/* As in SQLite, the next key follows one that a statement has given. */
static ftk_status
number_note(struct client_workspace *workspace, struct numbering numbering, int64_t number)
{
    const struct given *given = given_next(workspace, numbering.container->id);
    struct sequence *sequence;
    ftk_status rc = sequence_find(workspace, numbering.container->id, &sequence);

    if (given != NULL && given->number == number)
        workspace->kept.keys.size = workspace->txn.keys_used;
    if (rc == FTK_OK && number < PARTITION_KEYS_END && number / numbering.stride >= sequence->next)
        sequence->next = number / numbering.stride + 1;
    return rc;
}

/* ---- the callbacks ---- */

static ftk_status
numbering_find(struct client_workspace *workspace, kiln_container container,
               struct numbering *numbering_out)
{
    *numbering_out =
        (struct numbering){partition_container_of(&workspace->schema, container), .stride = 1};
    if (workspace->txn.defines || workspace->txn.has_defined)
        return client_sql_mixture_refuse(workspace);
    FTK_REQUIRE(numbering_out->container != NULL);
    return FTK_OK;
}

kiln_status
client_sql_key_next(void *context, kiln_container container, kiln_field field, int64_t *key_out)
{
    struct numbering numbering;
    ftk_status rc = numbering_find(context, container, &numbering);

    numbering.field = field;
    return rc != FTK_OK ? rc : number_next(context, numbering, key_out);
}

static bool
keys_equal(const kiln_item *a, const kiln_item *b)
{
    return a->type == KILN_INT
               ? a->integer == b->integer
               : ftk_bytes_compare(a->data.data, a->data.size, b->data.data, b->data.size) == 0;
}

/* A row keeps its id while its partition key stays.  A new rowid is in the slot of that key.  So
 * the key can change only where a primary key identifies the row, or the statement gives a rowid. */
static ftk_status
keyed_place(struct client_workspace *workspace, struct numbering numbering,
            struct sql_placing *placing)
{
    const struct partition_field *field =
        partition_field_of(&workspace->schema, numbering.container->key);
    kiln_item key, other;
    uint32_t slot;
    int64_t number;
    ftk_status rc;

    if (kiln_record_find(placing->record, field->number, 0, &key) != KILN_OK ||
        kiln_record_find(placing->record, field->number, 1, &other) == KILN_OK)
        return FTK_FAIL(FTK_CONSTRAINT,
                        "NOT NULL constraint failed: %.64s.%.64s (it is the partition key, which "
                        "needs one value)",
                        numbering.container->name, field->name);
    if (placing->old != NULL && placing->id != 0 && !placing->claims_id &&
        kiln_record_find(placing->old, field->number, 0, &other) == KILN_OK &&
        keys_equal(&key, &other))
        return FTK_OK;
    if (!placing->shows_id) {
        placing->id = WORKSPACE_PROVISIONAL_ID + workspace->txn.provisional_ids++;
        return FTK_OK;
    }
    if (placing->old != NULL && !placing->claims_id && !placing->has_primary_key)
        return FTK_FAIL(
            FTK_UNSUPPORTED,
            "an UPDATE cannot change the partition key %.48s.%.48s, because the row "
            "would get another rowid and has no PRIMARY KEY; delete the row and insert it again",
            numbering.container->name, field->name);
    FTK_TRY(client_workspace_map(workspace, UINT64_MAX));
    numbering.stride = partition_slots(partition_map_modulus(workspace->reading.call->map));
    slot = key.type == KILN_INT ? partition_of_integer(key.integer, (uint32_t)numbering.stride)
                                : partition_of_key((struct ftk_span){key.data.data, key.data.size},
                                                   (uint32_t)numbering.stride);
    if (!placing->claims_id) {
        numbering.slot = slot;
        FTK_TRY(number_next(workspace, numbering, &number));
        placing->id = (uint64_t)number + slot;
    } else if (placing->id % (uint64_t)numbering.stride == slot &&
               placing->id < (uint64_t)PARTITION_KEYS_END) {
        rc = number_note(workspace, numbering, (int64_t)placing->id);
    } else {
        rc = FTK_FAIL(FTK_UNSUPPORTED,
                      "table %.64s has a partition key, so kiln chooses its "
                      "rowids; omit the rowid",
                      numbering.container->name);
    }
out:
    return rc;
}

kiln_status
client_sql_place(void *context, struct sql_placing *placing, kiln_field key)
{
    struct client_workspace *workspace = context;
    struct numbering numbering;
    kiln_item item = {0};
    int64_t number;
    ftk_status rc;

    if (workspace->base != NULL) {
        ftk_buffer_clear(&workspace->bytes);
        rc = batch_sql_record_write(placing->record, &workspace->items, &workspace->bytes);
        return rc != FTK_OK ? rc
                            : workspace->base->charge(workspace->base, workspace->bytes.size +
                                                                           WORKSPACE_RECORD_BYTES);
    }
    FTK_TRY(numbering_find(workspace, placing->container, &numbering));
    if (key != 0 && kiln_record_find(placing->record, key, 0, &item) == KILN_OK)
        FTK_TRY(number_note(workspace, numbering, item.integer));
    if (numbering.container->key != 0)
        return keyed_place(workspace, numbering, placing);
    if (numbering.container->id_field != 0 && item.type == KILN_INT) {
        if ((placing->id = partition_id_of_key(item.integer)) == 0)
            rc = FTK_FAIL(FTK_TOOBIG,
                          "table %.64s: an INTEGER PRIMARY KEY over partitions lies between -2^62 "
                          "and 2^62, unless the table has CONSTRAINT partition_key",
                          numbering.container->name);
    } else if (placing->claims_id) {
        rc = number_note(workspace, numbering, (int64_t)placing->id);
    } else if (placing->id == 0) {
        FTK_TRY(number_next(workspace, numbering, &number));
        placing->id = (uint64_t)number;
    }
out:
    return rc;
}

/* ---- AUTOINCREMENT and sqlite_sequence ---- */

/* It is zero if the transaction has none. */
static ftk_status
change_get(struct client_workspace *workspace, kiln_container container,
           struct counter_change *change_out)
{
    uint8_t key[MARK_BYTES];
    kiln_slice value;
    const ftk_status rc =
        kiln_get(workspace->txn.handle, workspace->marks,
                 client_mark(MARK_COUNTER, container, 0, key), MARK_BYTES, &value);

    memset(change_out, 0, sizeof(*change_out));
    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    FTK_REQUIRE(value.size == sizeof(*change_out));
    memcpy(change_out, value.data, value.size);
    return FTK_OK;
}

kiln_status
client_sql_counter_set(void *context, kiln_container container, int64_t last, bool replaces)
{
    struct client_workspace *workspace = context;
    struct counter_change change;
    struct numbering numbering;
    uint8_t key[MARK_BYTES];
    ftk_status rc;

    FTK_TRY(numbering_find(workspace, container, &numbering));
    FTK_TRY(change_get(workspace, container, &change));
    if (replaces && last >= PARTITION_KEYS_END)
        return FTK_FAIL(FTK_TOOBIG, "a counter of sqlite_sequence over partitions is below 2^62");
    if (!replaces && (last <= change.last || last >= PARTITION_KEYS_END))
        goto out;
    change.last = last > 0 ? last : 0;
    change.replaces |= replaces;
    workspace->txn.has_counters = true;
    workspace->txn.replaces_counter |= replaces;
    rc = kiln_put(workspace->txn.handle, workspace->marks,
                  client_mark(MARK_COUNTER, container, 0, key), MARK_BYTES, &change, sizeof(change),
                  0);
out:
    return rc;
}

/* The number that the counter would give next; 0 if it does not exist. */
static ftk_status
counter_fetch(struct client_workspace *workspace, kiln_container container, int64_t *next_out)
{
    struct client_call *call = workspace->reading.call;
    struct client_request request = {.command = CLIENT_TXN};
    struct words words = {0};
    uint32_t round = 0;
    ftk_status rc;

    *next_out = 0;
    counter_name("KEYGET", container, &words);
    FTK_TRY(client_words_end(&words, &request.arguments, &request.count));
    FTK_TRY(client_workspace_map(workspace, UINT64_MAX));
    do {
        kiln_client_reply_free(request.reply);
        request.reply = NULL;
        request.partition = partition_map_of_key(call->map, request.arguments[2]);
        rc = client_send(call, &request, 1);
    } while (client_workspace_follow(workspace, round++, &rc));
    FTK_TRY(rc);
    FTK_TRY(request.reply->count == 1 ? FTK_OK : client_answer_malformed());
    if (request.reply->elements->data != NULL)
        *next_out = strtoll(request.reply->elements->data, NULL, 10);
out:
    kiln_client_reply_free(request.reply);
    client_words_release(&words);
    return rc;
}

kiln_status
client_sql_counter_get(void *context, kiln_container container, int64_t *last_out)
{
    struct client_workspace *workspace = context;
    struct counter_change change;
    struct sequence *sequence;
    int64_t next;
    ftk_status rc;

    FTK_TRY(change_get(workspace, container, &change));
    *last_out = change.last;
    if (change.replaces || partition_container_of(&workspace->schema, container) == NULL)
        goto out;
    FTK_TRY(counter_fetch(workspace, container, &next));
    FTK_TRY(sequence_find(workspace, container, &sequence));
    if (next == sequence->end && sequence->next < next) /* the rest of the block is unused */
        next = sequence->next;
    if (next > change.last)
        *last_out = next - 1;
out:
    return rc;
}

static ftk_status
counter_settle(struct client_workspace *workspace, const struct partition_container *container,
               struct words *writes)
{
    struct counter_change change;
    struct sequence *sequence;
    ftk_status rc;

    FTK_TRY(change_get(workspace, container->id, &change));
    if (change.last == 0 && !change.replaces)
        goto out;
    FTK_TRY(sequence_find(workspace, container->id, &sequence));
    if (change.replaces) {
        counter_name("KEYPUT", container->id, writes);
        client_words_number(writes, (uint64_t)change.last + 1);
        *sequence = (struct sequence){container->id, .next = 1};
    } else if (change.last > sequence->taken) {
        /* Taking a number also ends the blocks of other workspaces that contain the key. */
        FTK_TRY(block_reserve(workspace, (struct numbering){container, .stride = 1}, sequence,
                              (struct reservation){.least = change.last, .size = 1}));
        sequence->taken = change.last;
        if (sequence->next <= change.last)
            sequence->next = change.last + 1;
    }
out:
    return rc;
}

ftk_status
client_sql_counters_settle(struct client_workspace *workspace, struct words *writes)
{
    const struct partition_schema *schema = &workspace->schema;
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; workspace->txn.has_counters && i < schema->container_count; i++)
        FTK_TRY(counter_settle(workspace, &schema->containers[i], writes));
out:
    return rc;
}
