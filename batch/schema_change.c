/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/schema_change.c -- runs schema operations on a decoded schema.
 *
 * A change that is committed without preparing must be valid in every partition, so this file
 * checks names and types as the engine does.  Indexes are always prepared, and the engine checks
 * them then.
 */
#include "batch/schema_change.h"

#include <stdlib.h>
#include <string.h>

#include "batch/batch_internal.h"
#include "batch/schema_columns.h"
#include "batch/schema_fill.h"
#include "batch/schema_lists.h"
#include "batch/schema_settings.h"
#include "batch/schema_undo.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"
#include "ftk/text.h"
#include "protocol/partitions/partition_claim.h"

static_assert(PARTITION_SCHEMA_NAME_MAX == KILN_NAME_MAX &&
                  PARTITION_SCHEMA_PARTS_MAX == KILN_INDEX_PARTS_MAX &&
                  PARTITION_SCHEMA_DEPTH_MAX == KILN_RECORD_DEPTH_MAX &&
                  (int)PARTITION_ANY == (int)KILN_ANY,
              "partition_schema.h repeats the limits of kiln.h");

static_assert(PARTITION_SETTING_BYTES_MAX >= KILN_NAME_MAX + 1 + SCHEMA_COLUMNS_BYTES_MAX,
              "no operation needs more of edit.names than a setting");

enum { OPERATIONS_MAX = 1024 }; /* of one change; it is validated on the loop */

struct edit {
    enum batch_operation_id operation;
    struct partition_schema schema;
    const struct ftk_span *arguments;      /* of the operation, without its name */
    struct partition_container *container; /* that the first argument names */
    struct ftk_span current;               /* the schema before the change */
    const struct partition_schema *before; /* the same, decoded */
    uint64_t revision;                     /* of the next state */
    bool is_from_sql;                      /* it has an operation SQLSCHEMA */
    struct ftk_buffer names;               /* of new definitions; it never grows */
    struct ftk_buffer marked;              /* named columns, for marks_store */
    uint32_t marked_container;             /* whose list gets them too; 0: none */
    bool has_lists;                        /* the change says itself which types are inferred */
    bool has_older_member;
};

ftk_status
schema_name_take(struct ftk_buffer *names, struct ftk_span text, const char **name_out)
{
    char *name = (char *)names->bytes + names->size;
    ftk_status rc;

    FTK_REQUIRE(names->capacity - names->size > KILN_NAME_MAX);
    rc = batch__name(text, name);
    *name_out = name;
    for (size_t at = 0, size; rc == FTK_OK && at < text.size; at += size) {
        size = ftk_utf8_bytes(name + at);
        if (size == 0 || text.bytes[at] < 0x20 || text.bytes[at] == 0x7f)
            rc = FTK_FAIL(FTK_INVALID, "a name must be UTF-8 without control characters");
    }
    names->size += rc == FTK_OK ? text.size + 1 : 0;
    return rc;
}

static ftk_status
id_take(struct edit *edit, uint32_t *id_out)
{
    if (edit->schema.id_last >= INT32_MAX - 1)
        return FTK_FAIL(FTK_NOSPACE, "all numbers for containers and indexes are used");
    *id_out = ++edit->schema.id_last;
    return FTK_OK;
}

/* ---- containers and fields ---- */

static ftk_status
edit_container(struct edit *edit)
{
    struct partition_schema *schema = &edit->schema;
    struct partition_container container = {0};
    ftk_status rc = FTK_OK;

    if (partition_container_find(schema, edit->arguments[0]) != NULL)
        return rc;
    FTK_TRY(schema_name_take(&edit->names, edit->arguments[0], &container.name));
    FTK_TRY(id_take(edit, &container.id));
    FTK_TRY(ftk_realloc((void **)&schema->containers,
                        (schema->container_count + 1) * sizeof(container)));
    schema->containers[schema->container_count++] = container;
out:
    return rc;
}

static ftk_status
edit_versions(struct edit *edit)
{
    edit->container->versions = true;
    return FTK_OK;
}

static ftk_status
edit_compress(struct edit *edit)
{
    return schema_compression_set(edit->arguments[1], &edit->container->compression);
}

static ftk_status
edit_key_compress(struct edit *edit)
{
    const char *name;
    ftk_status rc = schema_name_take(&edit->names, edit->arguments[0], &name);

    return rc != FTK_OK ? rc : schema_collection_compress(&edit->schema, name, edit->arguments[1]);
}

static ftk_status
edit_partition_key(struct edit *edit)
{
    struct batch_step step = {.schema = &edit->schema, .container = edit->container->id};
    const struct partition_field *field;
    kiln_field number = 0;
    ftk_status rc = batch__field(&step, edit->arguments[1], &number);

    if (rc != FTK_OK)
        return rc;
    field = partition_field_of(&edit->schema, number);
    if (field->type != PARTITION_TEXT && field->type != PARTITION_INT &&
        field->type != PARTITION_BYTES)
        return FTK_FAIL(FTK_INVALID, "a partition key has type text, int or bytes; '%.80s' has %s",
                        field->name, partition_type_name(field->type));
    if (edit->container->id_field != 0)
        return FTK_FAIL(FTK_INVALID, "table '%.80s' is partitioned by its INTEGER PRIMARY KEY",
                        edit->container->name);
    edit->container->key = number;
    return FTK_OK;
}

static ftk_status
edit_drop_container(struct edit *edit)
{
    struct partition_schema *schema = &edit->schema;
    uint32_t id = edit->container->id, containers = 0, fields = 0, indexes = 0, texts = 0;

    for (uint32_t i = 0; i < schema->container_count; i++)
        if (schema->containers[i].id != id)
            schema->containers[containers++] = schema->containers[i];
    for (uint32_t i = 0; i < schema->field_count; i++)
        if (schema->fields[i].container != id)
            schema->fields[fields++] = schema->fields[i];
    for (uint32_t i = 0; i < schema->index_count; i++)
        if (schema->indexes[i].container != id && indexes++ != i)
            schema->indexes[indexes - 1] = schema->indexes[i];
    for (uint32_t i = 0; i < schema->text_count; i++)
        if (schema->texts[i].container != id)
            schema->texts[texts++] = schema->texts[i];
    schema->text_count = texts;
    FTK_REQUIRE(containers < schema->container_count);
    schema->container_count = containers;
    schema->field_count = fields;
    schema->index_count = indexes;
    return FTK_OK;
}

/* Returns the highest field number that the index uses, and whether it uses `field`. */
static uint32_t
index_fields_scan(const struct partition_index *index, uint32_t field, bool *uses_inout)
{
    uint32_t highest = 0;

    for (uint32_t i = 0; i < index->part_count; i++) {
        const struct partition_index_part *part = &index->parts[i];

        for (uint32_t n = 0; n <= part->path_count; n++) {
            uint32_t number = n < part->path_count ? part->path[n] : part->field;

            *uses_inout |= number == field;
            highest = number > highest ? number : highest;
        }
    }
    return highest;
}

bool
schema_index_uses(const struct partition_index *index, uint32_t field)
{
    bool uses = false;

    (void)index_fields_scan(index, field, &uses);
    return uses;
}

/* The partitions check that no record uses the field. */
static ftk_status
hiding_check(const struct edit *edit, const struct partition_field *shared)
{
    bool used = edit->container->key == shared->number;

    for (uint32_t i = 0; i < edit->schema.index_count; i++)
        if (edit->schema.indexes[i].container == edit->container->id)
            (void)index_fields_scan(&edit->schema.indexes[i], shared->number, &used);
    if (!used)
        return FTK_OK;
    return FTK_FAIL(FTK_EXISTS,
                    "container '%.50s' already uses the shared field '%.50s' (%s) in an index or "
                    "as its partition key; drop the index, or choose another name",
                    edit->container->name, shared->name, partition_type_name(shared->type));
}

static struct schema_columns_edit
columns_edit(struct edit *edit)
{
    return (struct schema_columns_edit){&edit->schema, edit->before, edit->revision, &edit->names};
}

/* Storing marks rewrites a list, so those of one container are collected first. */
static ftk_status
marks_store(struct edit *edit)
{
    const struct schema_columns_edit columns = columns_edit(edit);
    const struct partition_container *container =
        partition_container_of(&edit->schema, edit->marked_container);
    const struct ftk_span name = batch__text(container != NULL ? container->name : "");
    ftk_status rc = ftk_buffer_status(&edit->marked);

    if (rc == FTK_OK && edit->marked.size > 0)
        rc = schema_lists_edit(&columns, name, ftk_buffer_span(&edit->marked));
    ftk_buffer_clear(&edit->marked);
    return rc;
}

/* `mark` is SCHEMA_NAMED_DEFINED, or else the container owns the field afterwards (batch_fields.c).
 * SCHEMA_NAMED_INFERRED is for a new field. */
static ftk_status
field_mark(struct edit *edit, uint32_t container, const struct partition_field *field, uint8_t mark)
{
    const ftk_status rc = container != edit->marked_container ? marks_store(edit) : FTK_OK;

    edit->marked_container = container;
    schema_named_write(&edit->marked,
                       (struct schema_named){.column.flags = mark, .name = field->name});
    return rc == FTK_OK && field->container != 0 ? marks_store(edit) : rc;
}

/* The field exists, and is defined again.  That declares a type which was inferred. */
static ftk_status
field_declare(struct edit *edit, const struct partition_field *field, enum partition_type type)
{
    const bool is_base = schema_lists_base(&edit->schema, field) == (kiln_type)type;

    if (!is_base && field->type != type)
        return FTK_FAIL(FTK_EXISTS, "field '%.80s' already exists with type %s", field->name,
                        partition_type_name(field->type));
    if (!is_base || edit->has_lists || !schema_lists_is_inferred(&edit->schema, 0, field))
        return FTK_OK;
    return field_mark(edit, field->container, field, SCHEMA_NAMED_DEFINED);
}

/* Container 0: the field is shared. */
static ftk_status
field_define(struct edit *edit, uint32_t container, struct ftk_span name, enum partition_type type)
{
    struct partition_schema *schema = &edit->schema;
    const struct partition_field *seen = partition_field_find(schema, container, name);
    struct partition_field field = {.container = container, .type = type};
    ftk_status rc;

    if (type == 0)
        return FTK_FAIL(FTK_INVALID,
                        "a type is text, int, double, bool, bytes, datetime, group or any");
    if (seen != NULL && seen->container == container)
        return field_declare(edit, seen, type);
    if (schema->field_last == PARTITION_SCHEMA_FIELD_MAX)
        return FTK_FAIL(FTK_NOSPACE, "all %d field numbers are used", PARTITION_SCHEMA_FIELD_MAX);
    if (seen != NULL)
        FTK_TRY(hiding_check(edit, seen));
    FTK_TRY(schema_name_take(&edit->names, name, &field.name));
    FTK_TRY(ftk_realloc((void **)&schema->fields, (schema->field_count + 1) * sizeof(field)));
    FTK_TRY(FTK_CHECK(schema->field_last < PARTITION_SCHEMA_FIELD_MAX));
    field.number = ++schema->field_last;
    schema->fields[schema->field_count++] = field;
out:
    return rc;
}

static ftk_status
inferred_define(struct edit *edit, uint32_t id, bool is_local, struct ftk_span name,
                enum partition_type type)
{
    const struct partition_container *container = partition_container_of(&edit->schema, id);
    ftk_status rc;

    edit->container = &edit->schema.containers[container - edit->schema.containers];
    FTK_TRY(field_define(edit, is_local ? id : 0, name, type));
    rc = field_mark(edit, id, partition_field_find(&edit->schema, id, name), SCHEMA_NAMED_INFERRED);
out:
    return rc;
}

/* Settle a field that is foreign in some partition.  The trial of a local field fails with
 * FTK_EXISTS in a partition whose container has the shared one. */
static ftk_status
foreign_settle(struct edit *edit, uint32_t id, bool is_local, struct ftk_span name,
               enum partition_type type)
{
    const struct partition_field *seen = partition_field_find(&edit->schema, id, name);
    const ftk_status rc = marks_store(edit);

    if (rc != FTK_OK || seen == NULL || partition_container_of(&edit->schema, id) == NULL)
        return rc;
    if (seen->container != 0 || partition_column_of(&edit->schema, id, seen->number) != NULL)
        return FTK_OK; /* another client has settled it */
    return is_local ? inferred_define(edit, id, true, name, type) : field_mark(edit, id, seen, 0);
}

/* Let a container take a value of this type.  An inferred field is widened, because some partition
 * may have it in that container.  Otherwise the container gets a local field. */
static ftk_status
field_infer(struct edit *edit, uint32_t id, struct ftk_span name, enum partition_type type)
{
    const struct schema_columns_edit columns = columns_edit(edit);
    const struct partition_container *container = partition_container_of(&edit->schema, id);
    const struct partition_field *seen = partition_field_find(&edit->schema, id, name);
    ftk_status rc;

    if (container == NULL) /* it was dropped, as the batch will find */
        return FTK_OK;
    if (seen == NULL)
        return inferred_define(edit, id, false, name, type);
    const kiln_type own = schema_lists_type(&edit->schema, id, seen);

    if (own == (kiln_type)type || own == KILN_ANY)
        return FTK_OK;
    FTK_TRY(marks_store(edit));
    if (schema_lists_is_inferred(&edit->schema, id, seen)) {
        rc = schema_lists_widen(&columns, container, seen);
        if (rc != FTK_INVALID || type == PARTITION_ANY)
            goto out;
    }
    rc = inferred_define(edit, id, true, name, type);
    if (rc == FTK_EXISTS) /* the client would take that for a race, and try again */
        rc = FTK_FAIL(FTK_INVALID, "field '%.80s' is of type %s, which cannot hold this %s",
                      seen->name, partition_type_name((enum partition_type)own),
                      partition_type_name(type));
out:
    return rc;
}

/* Let the field's nested values have any type.  Its column keeps its own. */
static ftk_status
members_widen(struct edit *edit, uint32_t id, struct ftk_span name)
{
    const struct schema_columns_edit columns = columns_edit(edit);
    const struct partition_field *seen = partition_field_find(&edit->schema, id, name);
    ftk_status rc;

    if (seen == NULL || seen->type == PARTITION_ANY)
        return FTK_OK;
    if (partition_container_of(&edit->schema, id) == NULL) /* as the batch will find */
        return FTK_OK;
    FTK_TRY(marks_store(edit));
    if (!schema_lists_is_inferred(&edit->schema, id, seen))
        FTK_TRY(FTK_FAIL(FTK_INVALID, "field '%.80s' is declared as %s", seen->name,
                         partition_type_name(seen->type)));
    rc = schema_field_widen(&columns, id, seen);
out:
    return rc;
}

static ftk_status
edit_field(struct edit *edit)
{
    const struct ftk_span name = edit->arguments[0], word = edit->arguments[1];
    const uint8_t *mark =
        word.size > 0 ? memchr(word.bytes, PARTITION_INFERRED_MARK, word.size) : NULL;
    uint64_t id;
    ftk_status rc;

    if (mark == NULL)
        return field_define(edit, 0, name, partition_type_find(word));
    const struct ftk_span type = {word.bytes, (size_t)(mark - word.bytes)};
    const uint8_t last = word.bytes[word.size - 1];
    const bool is_foreign = last == PARTITION_FOREIGN_MARK || last == PARTITION_LOCAL_MARK;

    FTK_TRY(batch__number((struct ftk_span){mark + 1, word.size - type.size - 1 - is_foreign},
                          "a container's number", INT32_MAX, &id));
    if (is_foreign)
        rc = foreign_settle(edit, (uint32_t)id, last == PARTITION_LOCAL_MARK, name,
                            partition_type_find(type));
    else if (batch__is_word(type, PARTITION_MEMBERS))
        rc = members_widen(edit, (uint32_t)id, name);
    else
        rc = field_infer(edit, (uint32_t)id, name, partition_type_find(type));
out:
    return rc;
}

static ftk_status
edit_local_field(struct edit *edit)
{
    return field_define(edit, edit->container->id, edit->arguments[1],
                        partition_type_find(edit->arguments[2]));
}

/* ---- indexes ---- */

static ftk_status
parts_take(struct edit *edit, struct partition_index *index)
{
    struct batch_step step = {.schema = &edit->schema, .container = index->container};
    struct batch_parts parts;
    ftk_status rc = batch__parts(&step, edit->arguments[2], &parts);

    if (rc == FTK_OK && parts.count == 0)
        return FTK_FAIL(FTK_INVALID, "an index needs at least one field");
    for (uint32_t i = 0; rc == FTK_OK && i < parts.count; i = ++index->part_count) {
        uint32_t transform = parts.at[i].flags & KILN_TRANSFORM_MASK;

        index->parts[i] = (struct partition_index_part){
            .transform = transform != 0 ? kiln_transform_name(transform) : "",
            .descending = (parts.at[i].flags & KILN_DESCENDING) != 0,
            .field = parts.at[i].field,
            .path_count = parts.at[i].path_count};
        memcpy(index->parts[i].path, parts.paths[i], sizeof(parts.paths[i]));
    }
    return rc;
}

static bool
indexes_equal(const struct partition_index *a, const struct partition_index *b)
{
    bool equal =
        a->container == b->container && a->unique == b->unique && a->part_count == b->part_count;

    for (uint32_t i = 0; equal && i < a->part_count; i++) {
        const struct partition_index_part *left = &a->parts[i], *right = &b->parts[i];

        equal = left->field == right->field && left->descending == right->descending &&
                strcmp(left->transform, right->transform) == 0 &&
                left->path_count == right->path_count &&
                memcmp(left->path, right->path, left->path_count * sizeof(left->path[0])) == 0;
    }
    return equal;
}

/* A new index has id 0 until indexes_number. */
static ftk_status
index_define(struct edit *edit, bool unique, bool background)
{
    struct partition_schema *schema = &edit->schema;
    struct partition_index index = {
        .container = edit->container->id, .unique = unique, .background = background};
    const struct partition_index *old = partition_index_find(schema, edit->arguments[1]);
    ftk_status rc;

    FTK_TRY(schema_name_take(&edit->names, edit->arguments[1], &index.name));
    FTK_TRY(parts_take(edit, &index));
    if (old == NULL) {
        FTK_TRY(ftk_realloc((void **)&schema->indexes, (schema->index_count + 1) * sizeof(index)));
        schema->indexes[schema->index_count++] = index;
    } else if (indexes_equal(old, &index)) {
        schema->indexes[old - schema->indexes].background &= background;
    } else {
        rc = FTK_FAIL(FTK_EXISTS, "index '%.80s' already exists with a different definition",
                      old->name);
    }
out:
    return rc;
}

static ftk_status
edit_index(struct edit *edit)
{
    return index_define(edit, false, false);
}

static ftk_status
edit_unique(struct edit *edit)
{
    return index_define(edit, true, false);
}

static ftk_status
edit_build_index(struct edit *edit)
{
    return index_define(edit, false, true);
}

static ftk_status
edit_build_unique(struct edit *edit)
{
    return index_define(edit, true, true);
}

static ftk_status
edit_drop_index(struct edit *edit)
{
    struct partition_schema *schema = &edit->schema;
    const struct partition_index *index = partition_index_find(schema, edit->arguments[0]);
    char name[KILN_NAME_MAX + 1];
    ftk_status rc = batch__name(edit->arguments[0], name);
    size_t at;

    if (index == NULL)
        return rc != FTK_OK ? rc : FTK_FAIL(FTK_NOTFOUND, "there is no index '%.200s'", name);
    at = (size_t)(index - schema->indexes);
    schema->index_count--;
    memmove(schema->indexes + at, index + 1, (schema->index_count - at) * sizeof(*index));
    return FTK_OK;
}

bool
schema_change_builds(const struct partition_schema *current, const struct partition_index *index)
{
    const struct partition_index *old = partition_index_of(current, index->id);
    bool unused = false;

    return !index->background && (old == NULL || old->background) &&
           partition_container_of(current, index->container) != NULL &&
           index_fields_scan(index, 0, &unused) <= current->field_last;
}

bool
schema_change_backfills(const struct partition_schema *current,
                        const struct partition_schema *pending, const struct partition_index *index)
{
    return partition_index_needs_backfill(current, pending, index) &&
           schema_change_builds(current, index);
}

static int
index_compare(const void *a, const void *b)
{
    const struct partition_index *left = a, *right = b;

    return (left->id > right->id) - (left->id < right->id);
}

/* The engine gives numbers in ascending order, so the indexes that preparing builds come first. */
static ftk_status
indexes_number(struct edit *edit, const struct partition_schema *current)
{
    struct partition_schema *schema = &edit->schema;
    ftk_status rc = FTK_OK;

    for (int pass = 0; pass < 2; pass++) {
        for (uint32_t i = 0; rc == FTK_OK && i < schema->index_count; i++) {
            struct partition_index *index = &schema->indexes[i];

            if (index->id == 0 && (pass == 1 || schema_change_builds(current, index)))
                rc = id_take(edit, &index->id);
        }
    }
    if (schema->index_count > 1)
        qsort(schema->indexes, schema->index_count, sizeof(schema->indexes[0]), index_compare);
    return rc;
}

/* The claims of a global index are made while its container is frozen, and are never rebuilt. */
static ftk_status
uniqueness_check(const struct partition_schema *schema)
{
    for (uint32_t i = 0; i < schema->index_count; i++) {
        const struct partition_index *index = &schema->indexes[i];

        if (!partition_index_is_global(schema, index))
            continue;
        if (index->background)
            return FTK_FAIL(FTK_INVALID,
                            "unique index '%.60s' lacks the partition key, so it cannot be built "
                            "in the background; use UNIQUE",
                            index->name);
        for (uint32_t n = 0; n < index->part_count; n++)
            if (strncmp(index->parts[n].transform, "icu-", 4) == 0)
                return FTK_FAIL(FTK_INVALID,
                                "unique index '%.60s' lacks the partition key, so it cannot have a "
                                "language collation, whose keys change with ICU; use fold",
                                index->name);
    }
    return FTK_OK;
}

static ftk_status
edit_sql(struct edit *edit)
{
    const struct schema_columns_edit columns = columns_edit(edit);

    if (batch__is_word(edit->arguments[0], "UNDO")) {
        if (edit->has_older_member) /* it would not check its records */
            return FTK_FAIL(FTK_UNSUPPORTED, "UNDO needs all nodes to be upgraded");
        return schema_undo_edit(&columns, edit->arguments[1], edit->arguments[3]);
    }
    edit->is_from_sql = true;
    if (schema_columns_is_action(edit->arguments[0]))
        return schema_columns_run(&columns, edit->arguments);
    return schema_change_sql(edit->current, edit->arguments, &edit->schema);
}

static ftk_status
edit_setting(struct edit *edit)
{
    return schema_setting_edit(&edit->schema, edit->operation,
                               edit->container != NULL ? edit->container->id : 0, edit->arguments,
                               &edit->names);
}

/* ---- a change ---- */

static const struct {
    const char *name;
    ftk_status (*run)(struct edit *edit);
} edits[] = {
    {"CONTAINER", edit_container},
    {"VERSIONS", edit_versions},
    {"COMPRESS", edit_compress},
    {"KEYCOMPRESS", edit_key_compress},
    {"FEED", edit_setting},
    {"KEYFEED", edit_setting},
    {"FEEDKEEP", edit_setting},
    {"EXPIRE", edit_setting},
    {"PARTITIONKEY", edit_partition_key},
    {"FIELD", edit_field},
    {"LOCALFIELD", edit_local_field},
    {"INDEX", edit_index},
    {"UNIQUE", edit_unique},
    {"BUILDINDEX", edit_build_index},
    {"BUILDUNIQUE", edit_build_unique},
    {"DROPCONTAINER", edit_drop_container},
    {"DROPINDEX", edit_drop_index},
    {"SQLSCHEMA", edit_sql},
};

static ftk_status
operation_run(struct edit *edit, const struct batch_operation *operation)
{
    const struct partition_container *container;
    char name[KILN_NAME_MAX + 1];
    size_t row = 0;
    ftk_status rc;

    while (row < sizeof(edits) / sizeof(edits[0]) && strcmp(edits[row].name, operation->name) != 0)
        row++;
    if (row == sizeof(edits) / sizeof(edits[0]))
        return FTK_FAIL(FTK_INVALID, "a schema change cannot include other operations");
    edit->operation = operation->id;
    edit->container = NULL;
    if (operation->flags & BATCH_CONTAINER) {
        FTK_TRY(batch__name(edit->arguments[0], name));
        if ((container = partition_container_find(&edit->schema, edit->arguments[0])) == NULL)
            FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "there is no container '%.200s'", name));
        edit->container = edit->schema.containers + (container - edit->schema.containers);
    }
    rc = edits[row].run(edit);
out:
    return rc;
}

static ftk_status
operations_run(struct edit *edit, const struct batch *batch)
{
    size_t names = batch->count < OPERATIONS_MAX ? batch->count : OPERATIONS_MAX;

    if (ftk_buffer_reserve(&edit->names, (names + 1) * PARTITION_SETTING_BYTES_MAX +
                                             SCHEMA_LISTS_BYTES_MAX) == NULL)
        return ftk_buffer_status(&edit->names);
    for (size_t n = 0; n + 1 < batch->count; n++)
        edit->has_lists |= batch__is_word(batch->arguments[n], "sqlschema") &&
                           batch__is_word(batch->arguments[n + 1], "list");
    for (size_t n = 0, number = 1; n < batch->count; number++) {
        const struct batch_operation *operation = batch_operation_find(batch->arguments[n]);
        struct ftk_error cause;
        ftk_status rc;

        if (number > OPERATIONS_MAX)
            return FTK_FAIL(FTK_TOOBIG, "a schema change has at most %d operations",
                            OPERATIONS_MAX);
        FTK_REQUIRE(operation != NULL && n + operation->arity < batch->count);
        edit->arguments = batch->arguments + n + 1;
        n += 1 + operation->arity;
        if ((rc = operation_run(edit, operation)) != FTK_OK) {
            ftk_error_copy(&cause, rc);
            return FTK_FAIL(rc, "operation %zu (%s): %.220s", number, operation->name, cause.text);
        }
    }
    return marks_store(edit);
}

/*
 * A drop or rename freezes its container too.  Otherwise a partition that has missed it could take
 * a record for a new container of the same name, and put it into the old one.  So does a
 * conversion, or a partition could take a value that its trial has not seen.
 */
bool
schema_change_freezes(const struct partition_schema *current,
                      const struct partition_schema *pending,
                      const struct partition_container *container)
{
    const struct partition_container *next = partition_container_of(pending, container->id);
    size_t listed;

    if (schema_is_undo(current, pending))
        return true;
    (void)partition_list_of(pending, container->id, &listed);
    if (listed > 0 && partition_revision_of(pending, container->id) !=
                          partition_revision_of(current, container->id))
        return true;
    if (next == NULL || next->key != container->key || next->rewrites != container->rewrites ||
        strcmp(next->name, container->name) != 0)
        return true;
    for (uint32_t i = 0; i < pending->index_count; i++)
        if (pending->indexes[i].container == container->id &&
            schema_change_backfills(current, pending, &pending->indexes[i]))
            return true;
    for (uint32_t i = 0; i < pending->field_count; i++) {
        const struct partition_field *field = &pending->fields[i], *old;

        if (field->container != container->id)
            continue;
        old = partition_field_of(current, field->number);
        if ((old == NULL || strcmp(old->name, field->name) != 0) &&
            partition_field_find(current, 0, batch__text(field->name)) != NULL)
            return true;
    }
    return false;
}

static bool
needs_preparing(const struct partition_schema *current, const struct partition_schema *pending)
{
    for (uint32_t i = 0; i < pending->index_count; i++) {
        const struct partition_index *old = partition_index_of(current, pending->indexes[i].id);

        if (old == NULL || old->background != pending->indexes[i].background)
            return true;
    }
    for (uint32_t i = 0; i < current->container_count; i++)
        if (schema_change_freezes(current, pending, &current->containers[i]))
            return true;
    return schema_compression_begins(current, pending) || schema_columns_differ(current, pending) ||
           schema_fill_last(current, pending) != 0 || schema_settings_may_fail(current, pending);
}

/* Write the state after `state`, in which the change `request` has ended. */
static ftk_status
outcome_write(struct partition_schema_state state, struct ftk_span current,
              struct partition_outcome outcome, struct ftk_buffer *next)
{
    FTK_REQUIRE(state.outcome_count <= PARTITION_SCHEMA_OUTCOMES_MAX);
    if (state.outcome_count == PARTITION_SCHEMA_OUTCOMES_MAX)
        memmove(state.outcomes, state.outcomes + 1, --state.outcome_count * sizeof(outcome));
    state.outcomes[state.outcome_count++] = outcome;
    state.revision++;
    state.version = outcome.status == FTK_OK ? state.revision : state.version;
    state.current = current;
    state.pending = (struct ftk_span){0};
    state.request = 0;
    partition_schema_state_encode(&state, next);
    return ftk_buffer_status(next);
}

ftk_status
schema_change_begin(const struct partition_schema_state *state, const struct batch *batch,
                    uint64_t request, struct ftk_buffer *next)
{
    struct partition_schema_state following = *state;
    struct partition_schema current = {0};
    struct ftk_buffer bytes = {0};
    struct edit edit = {.current = state->current,
                        .before = &current,
                        .revision = state->revision + 1,
                        .has_older_member = batch->has_older_member};
    ftk_status rc;

    FTK_TRY(partition_schema_read(state->current, &current));
    FTK_TRY(partition_schema_read(state->current, &edit.schema));
    FTK_TRY(operations_run(&edit, batch));
    FTK_TRY(indexes_number(&edit, &current));
    /* A number is never given again. */
    FTK_TRY(FTK_CHECK(edit.schema.id_last >= current.id_last));
    FTK_TRY(FTK_CHECK(edit.schema.field_last >= current.field_last));
    FTK_TRY(uniqueness_check(&edit.schema));
    FTK_TRY(schema_statements_follow(&current, &edit.schema, edit.is_from_sql));
    FTK_TRY(schema_columns_check(&current, &edit.schema));
    FTK_TRY(schema_settings_check(&edit.schema));
    partition_schema_write(&edit.schema, &bytes);
    FTK_TRY(ftk_buffer_status(&bytes));
    if (bytes.size > PARTITION_SCHEMA_BYTES_MAX)
        FTK_TRY(FTK_FAIL(FTK_TOOBIG, "the schema of a partitioned database is limited to %d bytes",
                         PARTITION_SCHEMA_BYTES_MAX));
    if (bytes.size == state->current.size &&
        memcmp(bytes.bytes, state->current.bytes, bytes.size) == 0)
        goto out;
    if (state->pending.size > 0)
        FTK_TRY(FTK_ANSWER(FTK_INUSE, "another schema change is in progress"));
    following.has_sql |= partition_schema_has_sql(&edit.schema);
    following.has_compression |= partition_schema_has_compression(&edit.schema);
    if (needs_preparing(&current, &edit.schema)) {
        following.prepared = ++following.revision;
        following.pending = ftk_buffer_span(&bytes);
        following.request = request;
        partition_schema_state_encode(&following, next);
        rc = ftk_buffer_status(next);
    } else {
        rc = outcome_write(following, ftk_buffer_span(&bytes),
                           (struct partition_outcome){request, FTK_OK, ""}, next);
    }
out:
    partition_schema_release(&current);
    partition_schema_release(&edit.schema);
    ftk_buffer_release(&edit.names);
    ftk_buffer_release(&edit.marked);
    ftk_buffer_release(&bytes);
    return rc;
}

/* An undone change keeps its ids, because partitions may have built its indexes.  It likewise keeps
 * the numbers of its concealed fields. */
ftk_status
schema_change_end(const struct partition_schema_state *state, ftk_status status,
                  const char *message, struct ftk_buffer *next)
{
    struct partition_outcome outcome = {state->request, status, message};
    struct partition_schema current = {0}, pending = {0};
    struct ftk_buffer bytes = {0};
    ftk_status rc;

    FTK_REQUIRE(state->pending.size > 0 && strlen(message) <= PARTITION_SCHEMA_NAME_MAX);
    if (status == FTK_OK)
        return outcome_write(*state, state->pending, outcome, next);
    FTK_TRY(partition_schema_read(state->current, &current));
    FTK_TRY(partition_schema_read(state->pending, &pending));
    current.id_last = pending.id_last;
    if (schema_fill_last(&current, &pending) != 0)
        current.field_last = pending.field_last;
    partition_schema_write(&current, &bytes);
    FTK_TRY(ftk_buffer_status(&bytes));
    rc = outcome_write(*state, ftk_buffer_span(&bytes), outcome, next);
out:
    partition_schema_release(&current);
    partition_schema_release(&pending);
    ftk_buffer_release(&bytes);
    return rc;
}

const struct partition_outcome *
schema_change_outcome(const struct partition_schema_state *state, uint64_t request)
{
    for (uint32_t i = state->outcome_count; i-- > 0;)
        if (state->outcomes[i].request == request)
            return &state->outcomes[i];
    return NULL;
}

uint64_t
schema_change_losses(const struct partition_schema_state *state)
{
    struct partition_schema schema;
    uint64_t checksum;

    if (partition_schema_read(state->current, &schema) != FTK_OK)
        return 0;
    checksum = schema.id_last - schema.container_count - schema.index_count; /* unused ids */
    for (uint32_t i = 0; i < schema.container_count; i++) {
        uint8_t bytes[8];

        ftk_put_le64(bytes, (uint64_t)schema.containers[i].id << 32 | schema.containers[i].key);
        if (schema.containers[i].key != 0)
            checksum = ftk_checksum(bytes, sizeof(bytes), checksum);
        checksum += partition_revision_of(&schema, schema.containers[i].id);
    }
    partition_schema_release(&schema);
    return checksum << 1 | 1;
}

/* Returns 0 for a local field whose container has been dropped since. */
static uint32_t
field_number(const struct partition_schema *schema, const struct ftk_span *arguments, bool local)
{
    const struct partition_container *container =
        local ? partition_container_find(schema, arguments[0]) : NULL;
    uint32_t id = container != NULL ? container->id : 0;
    const struct partition_field *field = partition_field_find(schema, id, arguments[local]);

    return field != NULL && (field->container != 0) == local ? field->number : 0;
}

ftk_status
schema_change_reply(const struct partition_schema_state *state, const struct batch *batch,
                    struct resp_out out)
{
    struct partition_schema schema;
    size_t count = 0;
    ftk_status rc = partition_schema_read(state->current, &schema);

    if (rc != FTK_OK)
        return rc;
    for (size_t n = 0; n < batch->count; count++)
        n += 1 + batch_operation_find(batch->arguments[n])->arity;
    resp_array(out, count);
    for (size_t n = 0; n < batch->count;) {
        bool local = batch__is_word(batch->arguments[n], "localfield");

        if (local || batch__is_word(batch->arguments[n], "field"))
            resp_integer(out, field_number(&schema, batch->arguments + n + 1, local));
        else
            resp_status(out, "OK");
        n += 1 + batch_operation_find(batch->arguments[n])->arity;
    }
    partition_schema_release(&schema);
    return FTK_OK;
}
