/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_contents.c -- what transactions store in the replicated database, and its
 * comparison with the model.
 */
#include <inttypes.h>
#include <stdio.h>

#include "engine/db/txn.h"
#include "ftk/checksum.h"
#include "internal/kiln_columns.h"
#include "tests/sim/cluster/sim_database.h"

enum { VALUE_BYTES_MAX = 2 << 20, SEEDS = 251, SAMPLE_BYTES = 64 };

struct schema {
    kiln_container accounts, notes;
    kiln_field amount;
};

static ftk_status
schema_find(kiln_txn *txn, struct schema *schema)
{
    ftk_status rc;

    FTK_TRY(kiln_container_find(txn, "accounts", &schema->accounts));
    FTK_TRY(kiln_container_find(txn, "notes", &schema->notes));
    rc = kiln_field_find(txn, "amount", &schema->amount, &(kiln_type){0});
out:
    return rc;
}

/* Values are slices of one fixed sequence of bytes. */
static const uint8_t *
value_bytes(uint32_t seed)
{
    static uint8_t bytes[VALUE_BYTES_MAX + SEEDS];

    for (uint32_t i = bytes[1] == 0 ? 0 : sizeof(bytes); i < sizeof(bytes); i++)
        bytes[i] = (uint8_t)(i * 2654435761u >> 24);
    return bytes + seed % SEEDS;
}

/* ---- changes ---- */

ftk_status
sim_contents_begin(kiln_txn *txn, struct sim_contents *contents, uint32_t number)
{
    struct schema schema;
    kiln_coll coll;
    ftk_status rc;

    if (contents->version == 0) {
        FTK_TRY(kiln_container_define(txn, "accounts", &schema.accounts));
        FTK_TRY(kiln_container_define(txn, "notes", &schema.notes));
        FTK_TRY(kiln_field_define(txn, "amount", KILN_INT, &schema.amount));
    }
    contents->version = number;
    FTK_TRY(kiln_coll_open(txn, "meta", KILN_COLL_CREATE, &coll));
    rc = kiln_put(txn, coll, "version", 7, &number, sizeof(number), 0);
out:
    return rc;
}

uint32_t
sim_contents_logged_version(struct ftk_span ops)
{
    static const char put[] = "\7\4version"; /* the sizes of key and value, and the key */
    const uint8_t *at = memmem(ops.bytes, ops.size, put, sizeof(put) - 1);
    uint32_t number = 0;

    if (at != NULL)
        memcpy(&number, at + sizeof(put) - 1, sizeof(number));
    return number;
}

static ftk_status
balance_get(kiln_txn *txn, uint32_t n, int32_t *balance_out)
{
    kiln_slice value;
    kiln_coll coll;
    ftk_status rc;

    *balance_out = 0;
    FTK_TRY(kiln_coll_open(txn, "money", 0, &coll));
    FTK_TRY(kiln_get(txn, coll, &n, sizeof(n), &value));
    memcpy(balance_out, value.data, sizeof(*balance_out));
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
balance_add(kiln_txn *txn, struct sim_contents *contents, uint32_t n, int32_t amount)
{
    int32_t balance;
    kiln_coll coll;
    ftk_status rc;

    contents->balances[n] += amount;
    FTK_TRY(balance_get(txn, n, &balance));
    balance += amount;
    FTK_TRY(kiln_coll_open(txn, "money", KILN_COLL_CREATE, &coll));
    rc = kiln_put(txn, coll, &n, sizeof(n), &balance, sizeof(balance), 0);
out:
    return rc;
}

ftk_status
sim_contents_transfer(struct sim *sim, kiln_txn *txn, struct sim_contents *contents)
{
    int32_t amount = 1 + (int32_t)sim_below(sim, 100);
    ftk_status rc = balance_add(txn, contents, sim_below(sim, SIM_BALANCES), -amount);

    return rc != FTK_OK ? rc : balance_add(txn, contents, sim_below(sim, SIM_BALANCES), amount);
}

ftk_status
sim_contents_value_put(kiln_txn *txn, struct sim_contents *contents, uint32_t n, uint32_t size,
                       uint32_t seed)
{
    kiln_coll coll;
    ftk_status rc = kiln_coll_open(txn, "values", KILN_COLL_CREATE, &coll);

    FTK_ASSERT(size > 0 && size <= VALUE_BYTES_MAX);
    contents->values[n].size = size;
    contents->values[n].seed = seed;
    return rc != FTK_OK
               ? rc
               : (ftk_status)kiln_put(txn, coll, &n, sizeof(n), value_bytes(seed), size, 0);
}

static ftk_status
values_remove(struct sim *sim, kiln_txn *txn, struct sim_contents *contents)
{
    kiln_coll coll;
    ftk_status rc = kiln_coll_open(txn, "values", KILN_COLL_CREATE, &coll);

    memset(contents->values, 0, sizeof(contents->values));
    if (rc != FTK_OK)
        return rc;
    return sim_chance(sim, 2) ? kiln_coll_drop(txn, coll) : kiln_coll_clear(txn, coll);
}

static ftk_status
record_store(kiln_txn *txn, const struct schema *schema, kiln_container container, uint64_t *id,
             uint32_t amount, bool exists)
{
    kiln_record *record = NULL;
    ftk_status rc;

    FTK_TRY(kiln_record_new(&record));
    FTK_TRY(kiln_record_int(record, schema->amount, amount));
    rc = exists ? kiln_record_update(txn, container, *id, record)
                : kiln_record_add(txn, container, record, id);
out:
    kiln_record_free(record);
    return rc;
}

static ftk_status
accounts_change(struct sim *sim, kiln_txn *txn, const struct schema *schema,
                struct sim_contents *contents)
{
    ftk_status rc = FTK_OK;

    for (uint64_t left = sim_spread(&sim->random, 1, 8); left > 0 && rc == FTK_OK; left--) {
        uint64_t id = 1 + sim_below(sim, SIM_RECORDS);
        uint32_t *amount = &contents->amounts[id - 1];
        bool exists = *amount != 0;

        *amount = exists && sim_chance(sim, 4) ? 0 : 1 + sim_below(sim, 1000);
        rc = *amount == 0 ? (ftk_status)kiln_record_delete(txn, schema->accounts, id)
                          : record_store(txn, schema, schema->accounts, &id, *amount, exists);
    }
    return rc;
}

/* No leader may choose an id that a committed record has had. */
static ftk_status
note_add(struct sim *sim, kiln_txn *txn, const struct schema *schema, struct sim_contents *contents)
{
    uint64_t id = 0;
    ftk_status rc;

    FTK_TRY(record_store(txn, schema, schema->notes, &id, 1, false));
    if (id <= contents->note_last)
        return FTK_FAIL(FTK_CORRUPT, "the record id %" PRIu64 " is chosen again", id);
    contents->note_last = id;
    if (sim_chance(sim, 2))
        contents->notes++;
    else
        rc = kiln_record_delete(txn, schema->notes, id);
out:
    return rc;
}

static ftk_status
index_toggle(struct sim *sim, kiln_txn *txn, const struct schema *schema,
             struct sim_contents *contents)
{
    kiln_index_part part = {.field = schema->amount};
    kiln_index_options options = {.size = sizeof(options),
                                  .name = "by_amount",
                                  .container = schema->accounts,
                                  .parts = &part,
                                  .part_count = 1,
                                  .flags = sim_chance(sim, 4) ? 0 : KILN_BACKGROUND};
    kiln_index index;
    ftk_status rc = FTK_OK;

    if (!contents->indexed) {
        contents->indexed = true;
        rc = kiln_index_define(txn, &options, &index);
    } else if (sim_chance(sim, 4)) {
        contents->indexed = false;
        FTK_TRY(kiln_index_find(txn, options.name, &index));
        rc = kiln_index_drop(txn, index);
    }
out:
    return rc;
}

static ftk_status
field_add(struct sim *sim, kiln_txn *txn, struct sim_contents *contents)
{
    uint32_t n = sim_below(sim, SIM_FIELDS);
    char name[] = {(char)('a' + n), 0};

    contents->fields |= 1u << n;
    return kiln_field_define(txn, name, KILN_INT, &(kiln_field){0});
}

ftk_status
sim_contents_change(struct sim *sim, kiln_txn *txn, struct sim_contents *contents)
{
    uint32_t kind = sim_below(sim, 20);
    struct schema schema;
    ftk_status rc = schema_find(txn, &schema);

    if (rc != FTK_OK)
        return rc;
    if (kind < 10)
        return accounts_change(sim, txn, &schema, contents);
    if (kind < 13)
        return note_add(sim, txn, &schema, contents);
    if (kind < 15)
        return index_toggle(sim, txn, &schema, contents);
    if (kind < 16)
        return field_add(sim, txn, contents);
    if (kind < 17)
        return values_remove(sim, txn, contents);
    return sim_contents_value_put(txn, contents, kind - 17,
                                  (uint32_t)sim_spread(&sim->random, 1, 12000),
                                  sim_below(sim, SEEDS));
}

/* ---- comparison ---- */

static ftk_status
expect(uint64_t found, uint64_t expected, const char *what)
{
    if (found == expected)
        return FTK_OK;
    return FTK_FAIL(FTK_CORRUPT, "%s is %" PRIu64 ", but the model has %" PRIu64, what, found,
                    expected);
}

static ftk_status
absent_is_fine(ftk_status status)
{
    return status == FTK_NOTFOUND ? FTK_OK : status;
}

ftk_status
sim_contents_version(kiln_txn *txn, uint32_t *version_out)
{
    kiln_slice value;
    kiln_coll coll;
    ftk_status rc;

    *version_out = 0;
    FTK_TRY(kiln_coll_open(txn, "meta", 0, &coll));
    FTK_TRY(kiln_get(txn, coll, "version", 7, &value));
    FTK_TRY(expect(value.size, sizeof(*version_out), "the size of the version"));
    memcpy(version_out, value.data, value.size);
out:
    return absent_is_fine(rc);
}

static ftk_status
amount_expect(const struct sim_contents *contents, uint64_t id, int64_t amount, const char *what)
{
    return expect((uint64_t)amount, id - 1 < SIM_RECORDS ? contents->amounts[id - 1] : 0, what);
}

static uint64_t
accounts_count(const struct sim_contents *contents)
{
    uint64_t count = 0;

    for (uint32_t n = 0; n < SIM_RECORDS; n++)
        count += contents->amounts[n] != 0;
    return count;
}

static ftk_status
records_compare(kiln_txn *txn, const struct schema *schema, const struct sim_contents *contents)
{
    kiln_record_cursor *cursor = NULL;
    kiln_record *record = NULL;
    uint64_t id, count = 0;
    kiln_item item;
    ftk_status rc;

    FTK_TRY(kiln_record_new(&record));
    FTK_TRY(kiln_record_cursor_open(txn, schema->accounts, 1, &cursor));
    for (; (rc = kiln_record_cursor_next(cursor, &id, record)) == FTK_OK; count++) {
        FTK_TRY(kiln_record_find(record, schema->amount, 0, &item));
        FTK_TRY(amount_expect(contents, id, item.integer, "a record's amount"));
    }
    FTK_TRY(absent_is_fine(rc));
    FTK_TRY(expect(count, accounts_count(contents), "the number of accounts"));
    FTK_TRY(kiln_container_count(txn, schema->notes, &count));
    rc = expect(count, contents->notes, "the number of notes");
out:
    kiln_record_cursor_close(cursor);
    kiln_record_free(record);
    return rc;
}

static kiln_status
column_pass(void *context, const kiln_column_info *column)
{
    (void)context;
    (void)column;
    return KILN_OK;
}

/* An index that cannot be read yet must have a task that builds it. */
static ftk_status
index_compare(kiln_txn *txn, const struct sim_contents *contents)
{
    kiln_index_cursor *cursor = NULL;
    kiln_container container;
    uint64_t id, count = 0;
    kiln_index index;
    kiln_item item;
    ftk_status rc = kiln_index_find(txn, "by_amount", &index);
    bool defined = rc == FTK_OK;

    FTK_TRY(absent_is_fine(rc));
    FTK_TRY(expect(defined, contents->indexed, "the number of indexes"));
    if (!defined)
        return FTK_OK;
    rc = kiln_index_cursor_open(txn, index, NULL, 0, &cursor);
    if (rc == FTK_STATE) {
        kiln_compression_info compression = KILN_COMPRESSION_INFO_INIT;
        kiln_column_visitor columns = {.each = column_pass};

        FTK_TRY(kiln_tasks_count(txn, &count));
        FTK_TRY(kiln_coll_compression(txn, 0, KILN_MEASURE_NONE, &compression));
        FTK_TRY(kiln_container_find(txn, "accounts", &container));
        FTK_TRY(kiln_columns_each(txn, container, &columns));
        return expect((compression.pending || !columns.is_stored) && count > 1 ? 1 : count, 1,
                      "the number of tasks");
    }
    FTK_TRY(rc);
    for (; (rc = kiln_index_cursor_next(cursor, &id, &container, &item, 1)) == FTK_OK; count++)
        FTK_TRY(amount_expect(contents, id, item.integer, "an index entry"));
    FTK_TRY(absent_is_fine(rc));
    rc = expect(count, accounts_count(contents), "the number of index entries");
out:
    kiln_index_cursor_close(cursor);
    return rc;
}

/* Only the last bytes are read, because values may be large.  Digests cover the rest. */
static ftk_status
value_compare(kiln_txn *txn, const struct sim_contents *contents, uint32_t n)
{
    const uint8_t *expected = value_bytes(contents->values[n].seed);
    uint8_t sample[SAMPLE_BYTES];
    uint64_t size = 0, offset;
    size_t done = 0;
    kiln_coll coll;
    ftk_status rc = kiln_coll_open(txn, "values", 0, &coll);

    if (rc == FTK_OK)
        rc = kiln_value_size(txn, coll, &n, sizeof(n), &size);
    FTK_TRY(absent_is_fine(rc));
    FTK_TRY(expect(size, contents->values[n].size, "a value's size"));
    if (size == 0)
        return FTK_OK;
    offset = size > sizeof(sample) ? size - sizeof(sample) : 0;
    FTK_TRY(kiln_value_read(txn, coll, &n, sizeof(n), offset, sample, sizeof(sample), &done));
    rc = expect(ftk_checksum(sample, done, 0), ftk_checksum(expected + offset, size - offset, 0),
                "the checksum of a value's end");
out:
    return rc;
}

ftk_status
sim_contents_compare(kiln_txn *txn, const struct sim_contents *contents)
{
    uint32_t version, fields = 0;
    struct schema schema;
    ftk_status rc;

    FTK_TRY(sim_contents_version(txn, &version));
    FTK_TRY(expect(version, contents->version, "the version"));
    for (uint32_t n = 0; n < SIM_FIELDS; n++) {
        rc = kiln_field_find(txn, (char[]){(char)('a' + n), 0}, &(kiln_field){0}, &(kiln_type){0});
        fields |= (uint32_t)(rc == FTK_OK) << n;
        FTK_TRY(absent_is_fine(rc));
    }
    FTK_TRY(expect(fields, contents->fields, "the set of fields"));
    for (uint32_t n = 0; n < SIM_VALUES; n++)
        FTK_TRY(value_compare(txn, contents, n));
    for (uint32_t n = 0; n < SIM_BALANCES; n++) {
        int32_t balance;

        FTK_TRY(balance_get(txn, n, &balance));
        FTK_TRY(expect((uint32_t)balance, (uint32_t)contents->balances[n], "a balance"));
    }
    FTK_TRY(index_compare(txn, contents));
    if (version == 0)
        return FTK_OK;
    FTK_TRY(schema_find(txn, &schema));
    rc = records_compare(txn, &schema, contents);
out:
    return rc;
}

/* ---- digests ---- */

struct digest {
    kiln_txn *txn;
    uint64_t sum;
};

static ftk_status
collection_digest(void *context, kiln_coll coll, const struct tree *tree, const uint8_t *name,
                  size_t name_size)
{
    struct digest *digest = context;
    kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    uint64_t keys;
    ftk_status rc;

    (void)tree;
    FTK_TRY(kiln_coll_count(digest->txn, coll, &keys));
    digest->sum = ftk_checksum(name, name_size, digest->sum + coll + keys);
    FTK_TRY(kiln_cursor_open(digest->txn, coll, 0, &cursor));
    while ((rc = kiln_cursor_next(cursor)) == FTK_OK) {
        FTK_TRY(kiln_cursor_item(cursor, &key, &value));
        digest->sum = ftk_checksum(key.data, key.size, digest->sum);
        digest->sum = ftk_checksum(value.data, value.size, digest->sum);
    }
out:
    kiln_cursor_close(cursor);
    return absent_is_fine(rc);
}

ftk_status
sim_contents_digest(kiln_txn *txn, uint64_t *digest_out)
{
    struct digest digest = {.txn = txn, .sum = 1};
    ftk_status rc = coll_each(txn, collection_digest, &digest);

    *digest_out = digest.sum;
    return rc;
}
