/* SPDX-License-Identifier: Apache-2.0 */
/* batch/schema_columns.c -- see schema_columns.h. */
#include "batch/schema_columns.h"

#include <stdlib.h>
#include <string.h>

#include "batch/batch_internal.h"
#include "batch/schema_change.h"
#include "batch/schema_fill.h"
#include "batch/schema_lists.h"
#include "protocol/partitions/partition_claim.h"
#include "sql/sql_partitions.h"

enum { ACTION, CONTAINER, KEY, VALUE }; /* the arguments */

struct ftk_span
schema_columns_stored(const struct schema_columns_edit *edit, struct ftk_span bytes)
{
    const uint8_t *start = edit->storage->bytes + edit->storage->size;

    FTK_ASSERT(edit->storage->capacity - edit->storage->size >= bytes.size);
    ftk_buffer_add(edit->storage, bytes.bytes, bytes.size);
    return (struct ftk_span){start, bytes.size};
}

ftk_status
schema_columns_revise(const struct schema_columns_edit *edit, uint32_t container)
{
    char key[PARTITION_COLUMNS_KEY_BYTES];
    uint8_t value[8];
    struct partition_text text = {.container = container};

    FTK_REQUIRE(edit->revision > partition_revision_of(edit->current, container));
    ftk_put_le64(value, edit->revision);
    text.key =
        schema_columns_stored(edit, partition_columns_key(PARTITION_REVISION, container, key));
    text.value = schema_columns_stored(edit, (struct ftk_span){value, sizeof(value)});
    return schema_text_set(edit->schema, text);
}

/* ---- the actions ---- */

static ftk_status
table_rename(const struct schema_columns_edit *edit, const struct ftk_span *arguments)
{
    struct partition_schema *schema = edit->schema;
    const struct partition_container *found;
    uint64_t id;
    ftk_status rc;

    FTK_TRY(batch__number(arguments[KEY], "a container's number", INT32_MAX, &id));
    if ((found = partition_container_of(schema, (uint32_t)id)) == NULL)
        FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "there is no container with this number"));
    FTK_TRY(schema_name_take(edit->storage, arguments[VALUE],
                             &schema->containers[found - schema->containers].name));
    rc = schema_columns_revise(edit, found->id);
out:
    return rc;
}

static ftk_status
field_drop(struct partition_schema *schema, const struct partition_field *field)
{
    const struct partition_container *container = partition_container_of(schema, field->container);
    const size_t at = (size_t)(field - schema->fields);
    char key[PARTITION_COLUMNS_KEY_BYTES];
    const struct partition_text fill = {
        .key = partition_columns_key(PARTITION_FILL, field->number, key)};

    if (container->key == field->number || container->id_field == field->number)
        return FTK_FAIL(FTK_INVALID, "column '%.80s' decides the partition of its table's rows",
                        field->name);
    for (uint32_t i = 0; i < schema->index_count; i++)
        if (schema_index_uses(&schema->indexes[i], field->number))
            return FTK_FAIL(FTK_INVALID, "index '%.80s' uses column '%.80s'; drop the index first",
                            schema->indexes[i].name, field->name);
    schema->field_count--;
    memmove(schema->fields + at, field + 1, (schema->field_count - at) * sizeof(*field));
    return schema_text_set(schema, fill);
}

/* An empty name drops the field. */
static ftk_status
field_rename(const struct schema_columns_edit *edit, const struct ftk_span *arguments)
{
    struct partition_schema *schema = edit->schema;
    const struct partition_field *field;
    uint64_t number;
    ftk_status rc;

    FTK_TRY(batch__number(arguments[KEY], "a field's number", PARTITION_SCHEMA_FIELD_MAX, &number));
    field = partition_field_of(schema, (uint32_t)number);
    if (field == NULL || field->container == 0 || number > edit->current->field_last)
        FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "there is no local field with this number"));
    FTK_TRY(schema_columns_revise(edit, field->container));
    rc = arguments[VALUE].size == 0
             ? field_drop(schema, field)
             : schema_name_take(edit->storage, arguments[VALUE],
                                &schema->fields[field - schema->fields].name);
out:
    return rc;
}

/* The engine gives numbers in ascending order, so the fields that preparing defines come first. */
static ftk_status
field_fill(const struct schema_columns_edit *edit, const struct ftk_span *arguments)
{
    const struct partition_schema *current = edit->current;
    const struct partition_container *container =
        partition_container_find(edit->schema, arguments[CONTAINER]);
    const struct partition_field *field =
        container != NULL ? partition_field_find(edit->schema, container->id, arguments[KEY])
                          : NULL;
    char key[PARTITION_COLUMNS_KEY_BYTES];
    ftk_status rc;

    if (field == NULL || field->container == 0 || field->number <= current->field_last ||
        partition_container_of(current, container->id) == NULL ||
        (field->number > current->field_last + 1 &&
         partition_fill_of(edit->schema, field->number - 1).size == 0))
        return FTK_FAIL(FTK_INVALID, "FILL needs a new local field of an existing container, "
                                     "which precedes all new fields without FILL");
    FTK_TRY(schema_fill_check(arguments[VALUE]));
    rc = schema_text_set(
        edit->schema,
        (struct partition_text){
            container->id,
            schema_columns_stored(edit, partition_columns_key(PARTITION_FILL, field->number, key)),
            arguments[VALUE]});
out:
    return rc;
}

bool
schema_columns_is_action(struct ftk_span word)
{
    return batch__is_word(word, "TABLE") || batch__is_word(word, "FIELD") ||
           batch__is_word(word, "FILL") || batch__is_word(word, "COLUMNS") ||
           batch__is_word(word, "LIST");
}

ftk_status
schema_columns_run(const struct schema_columns_edit *edit, const struct ftk_span *arguments)
{
    if (batch__is_word(arguments[ACTION], "TABLE"))
        return table_rename(edit, arguments);
    if (batch__is_word(arguments[ACTION], "FIELD"))
        return field_rename(edit, arguments);
    if (batch__is_word(arguments[ACTION], "FILL"))
        return field_fill(edit, arguments);
    if (batch__is_word(arguments[ACTION], "LIST"))
        return schema_lists_edit(edit, arguments[CONTAINER], arguments[VALUE]);
    return FTK_OK; /* COLUMNS, which clients of 0.4.0 send after an error */
}

/* ---- the result ---- */

static ftk_status
names_check(const struct partition_schema *schema, const struct partition_container *container)
{
    for (uint32_t i = 0; i < schema->container_count; i++)
        if (&schema->containers[i] != container &&
            strcmp(schema->containers[i].name, container->name) == 0)
            return FTK_FAIL(FTK_EXISTS, "two containers would be named '%.80s'", container->name);
    for (uint32_t i = 0; i < schema->field_count; i++) {
        const struct partition_field *field = &schema->fields[i];

        if (field->container == container->id &&
            partition_field_find(schema, container->id, batch__text(field->name)) != field)
            return FTK_FAIL(FTK_EXISTS, "two fields would be named '%.80s'", field->name);
    }
    return FTK_OK;
}

/* A unique index on a new field is defined by the commit, where duplicates cannot be refused.
 * And the successors of a split fill their own copies, so their versions would differ. */
static ftk_status
fill_check(const struct partition_schema *schema, const struct partition_field *field)
{
    if (partition_container_of(schema, field->container)->versions)
        return FTK_FAIL(FTK_UNSUPPORTED, "a container with versions cannot have FILL");
    for (uint32_t i = 0; i < schema->index_count; i++)
        if (schema->indexes[i].unique && schema_index_uses(&schema->indexes[i], field->number))
            return FTK_FAIL(FTK_UNSUPPORTED, "a field with FILL gets a unique index in a later "
                                             "schema change");
    return FTK_OK;
}

ftk_status
schema_columns_check(const struct partition_schema *current, const struct partition_schema *pending)
{
    ftk_status rc = FTK_OK;

    if (!partition_columns_any(pending))
        return rc;
    for (uint32_t i = 0; i < pending->container_count; i++) {
        const struct partition_container *container = &pending->containers[i];

        if (partition_revision_of(pending, container->id) !=
            partition_revision_of(current, container->id))
            FTK_TRY(names_check(pending, container));
    }
    for (uint32_t i = 0; i < pending->field_count; i++)
        if (schema_fill_is_new(current, pending, &pending->fields[i]))
            FTK_TRY(fill_check(pending, &pending->fields[i]));
out:
    return rc;
}

bool
schema_columns_differ(const struct partition_schema *from, const struct partition_schema *to)
{
    if (!partition_columns_any(to))
        return false;
    for (uint32_t i = 0; i < to->container_count; i++)
        if (partition_revision_of(to, to->containers[i].id) !=
            partition_revision_of(from, to->containers[i].id))
            return true;
    return false;
}

/* ---- a reader's guard ---- */

static ftk_status
revision_read(kiln_txn *txn, uint32_t container, uint64_t *revision_out)
{
    char key[sizeof(SQL_TEXT_PREFIX) + PARTITION_COLUMNS_KEY_BYTES] = SQL_TEXT_PREFIX;
    kiln_slice value;
    kiln_coll coll;
    ftk_status rc;

    *revision_out = 0;
    (void)partition_columns_key(PARTITION_REVISION, container, key + strlen(SQL_TEXT_PREFIX));
    FTK_TRY(kiln_coll_open(txn, BATCH_RULES, 0, &coll));
    FTK_TRY(kiln_get(txn, coll, key, strlen(key), &value));
    if (value.size == sizeof(*revision_out))
        *revision_out = ftk_get_le64(value.data);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
schema_columns_guard(struct batch_step *step, struct ftk_span text)
{
    char tail[64] = {0}, *at;
    const size_t size = text.size < sizeof(tail) ? text.size : sizeof(tail) - 1;
    uint64_t container, expected, revision;
    ftk_status rc;

    if (step->rules.count == 0 || size == 0)
        return FTK_OK;
    memcpy(tail, text.bytes + text.size - size, size);
    if ((at = strrchr(tail, '*')) == NULL || strcmp(at, "*/") != 0)
        return FTK_OK;
    *at = 0;
    if ((at = strrchr(tail, '/')) == NULL ||
        strncmp(at, PARTITION_REVISION_COMMENT, strlen(PARTITION_REVISION_COMMENT)) != 0)
        return FTK_OK;
    container = strtoull(at + strlen(PARTITION_REVISION_COMMENT), &at, 10);
    expected = strtoull(at, NULL, 10);
    FTK_TRY(revision_read(step->txn, (uint32_t)container, &revision));
    if (revision == expected)
        goto out;
    if (step->rules.version < expected)
        FTK_TRY(FTK_ANSWER(FTK_NOT_LEADER, "the partition is changing its schema"));
    step->code = "WRONGPARTITION";
    rc = FTK_FAIL(FTK_INVALID, "the table or one of its columns was renamed or dropped after the "
                               "read began; repeat the statement");
out:
    return rc;
}
