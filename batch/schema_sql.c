/* SPDX-License-Identifier: Apache-2.0 */
/* batch/schema_sql.c -- SQL's part of a partitioned database's schema: the operation SQLSCHEMA, and
 * the texts that each partition stores.  docs/internals/wire.md has the arguments.  In any
 * database, it also keeps a table's INTEGER PRIMARY KEY equal to the record's id. */
#include <string.h>

#include "batch/batch_internal.h"
#include "batch/batch_sql_concurrent.h"
#include "batch/schema_change.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "protocol/partitions/partition_columns.h"
#include "sql/sql_partitions.h"

enum { ACTION, CONTAINER, KEY, VALUE }; /* the arguments */
enum { PREFIX_BYTES = sizeof(SQL_TEXT_PREFIX) - 1 };

ftk_status
batch_sql_schema_refuse(struct batch_step *step)
{
    (void)step;
    return FTK_FAIL(FTK_INVALID, "it is a step of the client's SQL on a partitioned database");
}

/* ---- the INTEGER PRIMARY KEY of a record that a batch writes ---- */

static_assert(SQL_KEYS_END == PARTITION_KEYS_END, "the same keys are ids in every database");

ftk_status
batch_sql_key_load(struct batch_step *step)
{
    struct batch_sql_key key = {.container = step->container, .gives_id = true};
    bool partitioned = step->rules.count > 0;
    ftk_status rc;

    FTK_TRY(kiln_dictionary_stamp(step->txn, &key.stamp));
    if (key.container == step->sql_key.container && key.stamp == step->sql_key.stamp)
        goto out;
    key.field = batch__key_of(step, step->container | BATCH_SQL_ID_RULE);
    if (key.field == 0) {
        key.gives_id = !partitioned;
        FTK_TRY(kiln_table_key(step->txn, key.container, &key.field));
    }
    key.gives_id &= key.field != 0;
    step->sql_key = key;
out:
    return rc;
}

ftk_status
batch_sql_id_last(struct batch_step *step, uint64_t *last_out)
{
    return step->sql_key.gives_id
               ? sql_key_last(step->txn, step->container, step->records[1], last_out)
               : kiln_container_id_last(step->txn, step->container, last_out);
}

ftk_status
batch_sql_id_choose(struct batch_step *step, uint64_t *id_inout)
{
    const bool on_node =
        step->batch != NULL && step->batch->sql_pool != NULL && step->rules.count == 0;
    kiln_item key;
    ftk_status rc = FTK_OK;

    if (*id_inout != 0 || !(step->sql_key.gives_id || on_node))
        return rc;
    if (!step->sql_key.gives_id ||
        kiln_record_find(step->records[0], step->sql_key.field, 0, &key) != KILN_OK) {
        rc = batch_sql_id_last(step, id_inout);
        ++*id_inout;
        if (on_node)
            *id_inout =
                (uint64_t)batch_sql_key_choose(step->db, step->container, (int64_t)*id_inout);
    } else if (sql_key_is_id(key.integer)) {
        *id_inout = (uint64_t)key.integer;
    } else {
        rc = sql_spare_id(step->txn, step->container, key.integer, step->records[1], id_inout);
    }
    return rc;
}

static ftk_status
key_check(const struct batch_step *step, uint64_t id, const kiln_record *record)
{
    kiln_item key, second;

    if (!step->sql_key.gives_id ||
        kiln_record_find(record, step->sql_key.field, 0, &key) != KILN_OK)
        return FTK_OK;
    bool fits = step->rules.count > 0 || sql_key_is_id(key.integer)
                    ? partition_id_of_key(key.integer) == id
                    : id >= SQL_KEYS_END;

    if (fits && kiln_record_find(record, step->sql_key.field, 1, &second) != KILN_OK)
        return FTK_OK;
    return FTK_FAIL(FTK_CONSTRAINT, "the table's INTEGER PRIMARY KEY must equal the record's id; "
                                    "give both, or write the row with SQL");
}

ftk_status
batch_sql_key_fill(struct batch_step *step, uint64_t id)
{
    const kiln_field field = step->sql_key.field;
    kiln_item key;

    if (field == 0 || kiln_record_find(step->records[0], field, 0, &key) == KILN_OK)
        return key_check(step, id, step->records[0]);
    if (!step->sql_key.gives_id || id >= SQL_KEYS_END)
        return FTK_FAIL(FTK_CONSTRAINT, "a row of this table needs its INTEGER PRIMARY KEY; give "
                                        "the key, or write the row with SQL");
    key = (kiln_item){.field = field, .type = KILN_INT, .integer = (int64_t)id};
    return kiln_record_append(step->records[0], &key, 1);
}

ftk_status
batch_sql_id_check(struct batch_step *step)
{
    ftk_status rc = FTK_OK;

    if (!step->sql_key.gives_id)
        return rc;
    FTK_TRY(kiln_record_get(step->txn, step->container, step->id, step->records[1]));
    rc = key_check(step, step->id, step->records[1]);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* ---- the schema ---- */

ftk_status
schema_text_set(struct partition_schema *schema, struct partition_text text)
{
    uint32_t at = 0;
    ftk_status rc = FTK_OK;

    if (text.key.size < 2 || text.key.size > PARTITION_TEXT_KEY_MAX)
        return FTK_FAIL(FTK_INVALID, "a key has 2 to %d bytes", PARTITION_TEXT_KEY_MAX);
    while (at < schema->text_count &&
           ftk_bytes_compare(schema->texts[at].key.bytes, schema->texts[at].key.size,
                             text.key.bytes, text.key.size) != 0)
        at++;
    if (text.value.size == 0) {
        if (at < schema->text_count)
            schema->texts[at] = schema->texts[--schema->text_count];
        return rc;
    }
    if (at == schema->text_count) {
        FTK_TRY(ftk_realloc((void **)&schema->texts, (at + 1) * sizeof(text)));
        schema->text_count++;
    }
    schema->texts[at] = text;
out:
    return rc;
}

/* Only a new container gets one, because its records must have the right ids. */
static ftk_status
id_field_set(struct ftk_span current, const struct partition_schema *schema,
             struct partition_container *container, struct ftk_span name)
{
    const struct partition_field *field = partition_field_find(schema, container->id, name);
    struct partition_schema before;
    ftk_status rc = partition_schema_read(current, &before);

    if (rc == FTK_OK && (field == NULL || field->type != PARTITION_INT || container->key != 0 ||
                         container->id <= before.id_last))
        rc = FTK_FAIL(FTK_INVALID, "ID needs an int field of a new container without a key");
    if (rc == FTK_OK)
        container->id_field = field->number;
    partition_schema_release(&before);
    return rc;
}

ftk_status
schema_change_sql(struct ftk_span current, const struct ftk_span *arguments,
                  struct partition_schema *schema)
{
    const struct partition_container *found =
        partition_container_find(schema, arguments[CONTAINER]);
    struct partition_container *container =
        found != NULL ? &schema->containers[found - schema->containers] : NULL;

    if (batch__is_word(arguments[ACTION], "EXPECT")) {
        struct ftk_reader reader = {.left = arguments[VALUE]};

        if (ftk_reader_u64(&reader) == ftk_checksum(current.bytes, current.size, 0))
            return FTK_OK;
        return FTK_FAIL(FTK_CONFLICT, "the schema has changed");
    }
    /* Such a text is only returned by a client, or comes from an export with other numbers. */
    if (batch__is_word(arguments[ACTION], "TEXT") && partition_columns_is_key(arguments[KEY]))
        return FTK_OK;
    if (batch__is_word(arguments[ACTION], "TEXT"))
        return schema_text_set(schema,
                               (struct partition_text){container != NULL ? container->id : 0,
                                                       arguments[KEY], arguments[VALUE]});
    if (container != NULL && batch__is_word(arguments[ACTION], "ID"))
        return id_field_set(current, schema, container, arguments[KEY]);
    if (container == NULL || !batch__is_word(arguments[ACTION], "EMPTY"))
        return FTK_FAIL(FTK_INVALID, "the action is EXPECT, TEXT, TABLE, FIELD or COLUMNS; or ID, "
                                     "EMPTY or FILL with a container");
    container->rewrites++;
    return FTK_OK;
}

static size_t
key_of(const struct partition_text *text, uint8_t key[PREFIX_BYTES + PARTITION_TEXT_KEY_MAX])
{
    FTK_ASSERT(text->key.size <= PARTITION_TEXT_KEY_MAX);
    memcpy(key, SQL_TEXT_PREFIX, PREFIX_BYTES);
    memcpy(key + PREFIX_BYTES, text->key.bytes, text->key.size);
    return PREFIX_BYTES + text->key.size;
}

ftk_status
schema_texts_apply(kiln_txn *txn, kiln_coll coll, const struct partition_schema *from,
                   const struct partition_schema *to)
{
    uint8_t key[PREFIX_BYTES + PARTITION_TEXT_KEY_MAX];
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < from->text_count; i++) {
        rc = kiln_delete(txn, coll, key, key_of(&from->texts[i], key));
        FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    }
    for (uint32_t i = 0; i < to->text_count; i++)
        FTK_TRY(kiln_put(txn, coll, key, key_of(&to->texts[i], key), to->texts[i].value.bytes,
                         to->texts[i].value.size, 0));
out:
    return rc;
}
