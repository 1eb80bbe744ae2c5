/* SPDX-License-Identifier: Apache-2.0 */
/* protocol/partitions/partition_schema.c -- see partition_schema.h. */
#include "protocol/partitions/partition_schema.h"

#include <string.h>
#include <strings.h>

#include "ftk/checksum.h"
#include "ftk/mem.h"

enum { STATE_VERSION = 1, STATE_VERSION_SQL = 2, STATE_VERSION_COMPRESSION = 3 };
enum { INDEX_UNIQUE = 1, INDEX_BACKGROUND = 2, INDEX_BYTES_MIN = 10 };

static const char *const type_names[] = {"",      "text",     "int",   "double", "bool",
                                         "bytes", "datetime", "group", "any"};

const char *
partition_type_name(enum partition_type type)
{
    return type_names[type <= PARTITION_ANY ? type : 0];
}

enum partition_type
partition_type_find(struct ftk_span name)
{
    for (enum partition_type type = PARTITION_TEXT; type <= PARTITION_ANY; type++)
        if (name.size == strlen(type_names[type]) &&
            strncasecmp((const char *)name.bytes, type_names[type], name.size) == 0)
            return type;
    return 0;
}

/* ---- lookups ---- */

static bool
is_named(const char *name, struct ftk_span text)
{
    return text.size > 0 && (uint8_t)name[0] == text.bytes[0] && strlen(name) == text.size &&
           memcmp(name, text.bytes, text.size) == 0;
}

const struct partition_container *
partition_container_find(const struct partition_schema *schema, struct ftk_span name)
{
    for (uint32_t i = 0; i < schema->container_count; i++)
        if (is_named(schema->containers[i].name, name))
            return &schema->containers[i];
    return NULL;
}

const struct partition_container *
partition_container_of(const struct partition_schema *schema, uint32_t id)
{
    for (uint32_t i = 0; i < schema->container_count; i++)
        if (schema->containers[i].id == id)
            return &schema->containers[i];
    return NULL;
}

const struct partition_collection *
partition_collection_find(const struct partition_schema *schema, const char *name)
{
    for (uint32_t i = 0; i < schema->collection_count; i++)
        if (strcmp(schema->collections[i].name, name) == 0)
            return &schema->collections[i];
    return NULL;
}

const struct partition_field *
partition_field_find(const struct partition_schema *schema, uint32_t container,
                     struct ftk_span name)
{
    const struct partition_field *shared = NULL;

    for (uint32_t i = 0; i < schema->field_count; i++) {
        const struct partition_field *field = &schema->fields[i];

        if (field->container == container && is_named(field->name, name))
            return field;
        if (field->container == 0 && is_named(field->name, name))
            shared = field;
    }
    return shared;
}

const struct partition_field *
partition_field_of(const struct partition_schema *schema, uint32_t number)
{
    for (uint32_t low = 0, high = schema->field_count; low < high;) {
        uint32_t middle = low + (high - low) / 2;

        if (schema->fields[middle].number == number)
            return &schema->fields[middle];
        if (schema->fields[middle].number < number)
            low = middle + 1;
        else
            high = middle;
    }
    return NULL;
}

const struct partition_index *
partition_index_find(const struct partition_schema *schema, struct ftk_span name)
{
    for (uint32_t i = 0; i < schema->index_count; i++)
        if (is_named(schema->indexes[i].name, name))
            return &schema->indexes[i];
    return NULL;
}

const struct partition_index *
partition_index_of(const struct partition_schema *schema, uint32_t id)
{
    for (uint32_t i = 0; i < schema->index_count; i++)
        if (schema->indexes[i].id == id)
            return &schema->indexes[i];
    return NULL;
}

int
partition_index_key_part(const struct partition_schema *schema, const struct partition_index *index)
{
    const struct partition_container *container = partition_container_of(schema, index->container);

    for (uint32_t i = 0; container != NULL && i < index->part_count; i++) {
        const struct partition_index_part *part = &index->parts[i];

        if (part->field == container->key && part->path_count == 0 && part->transform[0] == 0)
            return (int)i;
    }
    return -1;
}

bool
partition_index_is_local(const struct partition_schema *schema, const struct partition_index *index)
{
    const struct partition_container *container = partition_container_of(schema, index->container);

    for (uint32_t i = 0; container != NULL && i < index->part_count; i++)
        if (index->parts[i].field == container->id_field && index->parts[i].path_count == 0)
            return true;
    return partition_index_key_part(schema, index) >= 0;
}

bool
partition_schema_has_compression(const struct partition_schema *schema)
{
    for (uint32_t i = 0; i < schema->container_count; i++)
        if (schema->containers[i].compression != 0)
            return true;
    return schema->collection_count > 0;
}

bool
partition_schema_has_sql(const struct partition_schema *schema)
{
    for (uint32_t i = 0; i < schema->container_count; i++)
        if (schema->containers[i].id_field != 0 || schema->containers[i].rewrites != 0)
            return true;
    return schema->text_count > 0;
}

bool
partition_nofield_next(struct ftk_span *list, struct ftk_span *name_out, struct ftk_span *type_out)
{
    size_t skip = list->size > 8 && memcmp(list->bytes, "NOFIELD ", 8) == 0 ? 8 : 1;
    const uint8_t *start, *end, *space;

    if (list->size <= skip || (skip == 1 && list->bytes[0] != '\t'))
        return false;
    start = list->bytes + skip;
    end = memchr(start, '\t', list->size - skip);
    end = end != NULL ? end : list->bytes + list->size;
    if ((space = memchr(start, ' ', (size_t)(end - start))) == NULL)
        return false;
    *type_out = (struct ftk_span){start, (size_t)(space - start)};
    *name_out = (struct ftk_span){space + 1, (size_t)(end - space - 1)};
    *list = (struct ftk_span){end, list->size - (size_t)(end - list->bytes)};
    return true;
}

/* ---- writing ---- */

static void
text_write(struct ftk_buffer *bytes, const char *text)
{
    ftk_buffer_add(bytes, text, strlen(text) + 1);
}

static void
index_write(const struct partition_index *index, struct ftk_buffer *bytes)
{
    FTK_ASSERT(index->part_count >= 1 && index->part_count <= PARTITION_SCHEMA_PARTS_MAX);
    text_write(bytes, index->name);
    ftk_buffer_varint(bytes, index->id);
    ftk_buffer_varint(bytes, index->container);
    ftk_buffer_varint(bytes, (index->unique ? INDEX_UNIQUE : 0) |
                                 (index->background ? INDEX_BACKGROUND : 0));
    ftk_buffer_varint(bytes, index->part_count);
    for (uint32_t i = 0; i < index->part_count; i++) {
        const struct partition_index_part *part = &index->parts[i];

        FTK_ASSERT(part->field != 0 && part->path_count <= PARTITION_SCHEMA_DEPTH_MAX);
        text_write(bytes, part->transform);
        ftk_buffer_varint(bytes, part->descending);
        ftk_buffer_varint(bytes, part->field);
        ftk_buffer_varint(bytes, part->path_count);
        for (uint32_t n = 0; n < part->path_count; n++)
            ftk_buffer_varint(bytes, part->path[n]);
    }
}

static void
sql_write(const struct partition_schema *schema, struct ftk_buffer *bytes)
{
    for (uint32_t i = 0; i < schema->container_count; i++) {
        ftk_buffer_varint(bytes, schema->containers[i].id_field);
        ftk_buffer_varint(bytes, schema->containers[i].rewrites);
    }
    ftk_buffer_varint(bytes, schema->text_count);
    for (uint32_t i = 0; i < schema->text_count; i++) {
        const struct partition_text *text = &schema->texts[i];

        ftk_buffer_varint(bytes, text->container);
        ftk_buffer_varint(bytes, text->key.size);
        ftk_buffer_add(bytes, text->key.bytes, text->key.size);
        ftk_buffer_varint(bytes, text->value.size);
        ftk_buffer_add(bytes, text->value.bytes, text->value.size);
    }
}

static void
compression_write(const struct partition_schema *schema, struct ftk_buffer *bytes)
{
    for (uint32_t i = 0; i < schema->container_count; i++)
        ftk_buffer_varint(bytes, schema->containers[i].compression);
    ftk_buffer_varint(bytes, schema->collection_count);
    for (uint32_t i = 0; i < schema->collection_count; i++) {
        FTK_ASSERT(schema->collections[i].compression != 0);
        text_write(bytes, schema->collections[i].name);
        ftk_buffer_varint(bytes, schema->collections[i].compression);
    }
}

void
partition_schema_write(const struct partition_schema *schema, struct ftk_buffer *bytes)
{
    ftk_buffer_varint(bytes, schema->id_last);
    ftk_buffer_varint(bytes, schema->field_last);
    ftk_buffer_varint(bytes, schema->container_count);
    ftk_buffer_varint(bytes, schema->field_count);
    ftk_buffer_varint(bytes, schema->index_count);
    for (uint32_t i = 0; i < schema->container_count; i++) {
        FTK_ASSERT(schema->containers[i].id != 0);
        text_write(bytes, schema->containers[i].name);
        ftk_buffer_varint(bytes, schema->containers[i].id);
        ftk_buffer_varint(bytes, schema->containers[i].key);
        ftk_buffer_varint(bytes, schema->containers[i].versions);
    }
    for (uint32_t i = 0; i < schema->field_count; i++) {
        FTK_ASSERT(i == 0 || schema->fields[i - 1].number < schema->fields[i].number);
        FTK_ASSERT(schema->fields[i].number <= schema->field_last);
        text_write(bytes, schema->fields[i].name);
        ftk_buffer_varint(bytes, schema->fields[i].number);
        ftk_buffer_varint(bytes, schema->fields[i].container);
        ftk_buffer_varint(bytes, schema->fields[i].type);
    }
    for (uint32_t i = 0; i < schema->index_count; i++)
        index_write(&schema->indexes[i], bytes);
    if (partition_schema_has_sql(schema) || partition_schema_has_compression(schema))
        sql_write(schema, bytes);
    if (partition_schema_has_compression(schema))
        compression_write(schema, bytes);
}

ftk_status
partition_schema_stamp(const struct partition_schema *schema, uint64_t *stamp_out)
{
    struct partition_schema rest = *schema;
    struct ftk_buffer bytes = {0};
    ftk_status rc;

    rest.id_last = rest.field_last = rest.field_count = 0;
    partition_schema_write(&rest, &bytes);
    rc = ftk_buffer_status(&bytes);
    *stamp_out = ftk_checksum(bytes.bytes, bytes.size, 0);
    ftk_buffer_release(&bytes);
    return rc;
}

uint64_t
partition_schema_request(struct ftk_span client, uint64_t sequence)
{
    return ftk_checksum(client.bytes, client.size, sequence) | 1;
}

void
partition_schema_state_encode(const struct partition_schema_state *state, struct ftk_buffer *bytes)
{
    FTK_ASSERT(state->outcome_count <= PARTITION_SCHEMA_OUTCOMES_MAX);
    if (state->has_compression) {
        ftk_buffer_u8(bytes, STATE_VERSION_COMPRESSION);
        ftk_buffer_varint(bytes, state->has_sql);
    } else {
        ftk_buffer_u8(bytes, state->has_sql ? STATE_VERSION_SQL : STATE_VERSION);
    }
    ftk_buffer_varint(bytes, state->revision);
    ftk_buffer_varint(bytes, state->version);
    ftk_buffer_varint(bytes, state->prepared);
    ftk_buffer_varint(bytes, state->restoring);
    ftk_buffer_varint(bytes, state->current.size);
    ftk_buffer_add(bytes, state->current.bytes, state->current.size);
    ftk_buffer_varint(bytes, state->pending.size);
    ftk_buffer_add(bytes, state->pending.bytes, state->pending.size);
    ftk_buffer_u64(bytes, state->request);
    ftk_buffer_varint(bytes, state->outcome_count);
    for (uint32_t i = 0; i < state->outcome_count; i++) {
        ftk_buffer_u64(bytes, state->outcomes[i].request);
        ftk_buffer_varint(bytes, (uint64_t)state->outcomes[i].status);
        text_write(bytes, state->outcomes[i].message);
    }
}

/* ---- reading ---- */

static ftk_status
malformed(void)
{
    return FTK_FAIL(FTK_CORRUPT, "the schema of a partitioned database is malformed");
}

/* Returns 0 if the number is out of range. */
static uint32_t
number_read(struct ftk_reader *reader, uint32_t min, uint64_t max)
{
    uint64_t number = ftk_reader_varint(reader);

    reader->failed |= number < min || number > max;
    return reader->failed ? 0 : (uint32_t)number;
}

static const char *
text_read(struct ftk_reader *reader, size_t min)
{
    const char *text = (const char *)reader->left.bytes;
    size_t size = reader->left.size > 0 ? strnlen(text, reader->left.size) : 0;

    ftk_reader_span(reader, size + 1);
    reader->failed |= size < min || size > PARTITION_SCHEMA_NAME_MAX;
    return reader->failed ? "" : text;
}

static uint32_t
field_number_read(struct ftk_reader *reader, const struct partition_schema *schema)
{
    uint32_t number = number_read(reader, 1, schema->field_last);

    reader->failed |= partition_field_of(schema, number) == NULL;
    return number;
}

static void
index_read(struct ftk_reader *reader, const struct partition_schema *schema,
           struct partition_index *index)
{
    uint32_t flags;

    index->name = text_read(reader, 1);
    index->id = number_read(reader, 1, schema->id_last);
    index->container = number_read(reader, 1, schema->id_last);
    reader->failed |= partition_container_of(schema, index->container) == NULL;
    flags = number_read(reader, 0, INDEX_UNIQUE | INDEX_BACKGROUND);
    index->unique = (flags & INDEX_UNIQUE) != 0;
    index->background = (flags & INDEX_BACKGROUND) != 0;
    index->part_count = number_read(reader, 1, PARTITION_SCHEMA_PARTS_MAX);
    for (uint32_t i = 0; i < index->part_count; i++) {
        struct partition_index_part *part = &index->parts[i];

        part->transform = text_read(reader, 0);
        part->descending = number_read(reader, 0, 1) != 0;
        part->field = field_number_read(reader, schema);
        part->path_count = number_read(reader, 0, PARTITION_SCHEMA_DEPTH_MAX);
        for (uint32_t n = 0; n < part->path_count; n++)
            part->path[n] = field_number_read(reader, schema);
    }
}

static void
definitions_read(struct ftk_reader *reader, struct partition_schema *schema)
{
    for (uint32_t i = 0; i < schema->container_count; i++) {
        struct partition_container *container = &schema->containers[i];

        container->name = text_read(reader, 1);
        container->id = number_read(reader, 1, schema->id_last);
        container->key = number_read(reader, 0, schema->field_last);
        container->versions = number_read(reader, 0, 1) != 0;
    }
    for (uint32_t i = 0; i < schema->field_count; i++) {
        struct partition_field *field = &schema->fields[i];

        field->name = text_read(reader, 1);
        field->number = number_read(reader, i > 0 ? field[-1].number + 1 : 1, schema->field_last);
        field->container = number_read(reader, 0, schema->id_last);
        field->type = number_read(reader, PARTITION_TEXT, PARTITION_ANY);
        reader->failed |=
            field->container != 0 && partition_container_of(schema, field->container) == NULL;
    }
    for (uint32_t i = 0; i < schema->container_count; i++)
        reader->failed |= schema->containers[i].key != 0 &&
                          partition_field_of(schema, schema->containers[i].key) == NULL;
    for (uint32_t i = 0; i < schema->index_count; i++)
        index_read(reader, schema, &schema->indexes[i]);
}

static ftk_status
sql_read(struct ftk_reader *reader, struct partition_schema *schema)
{
    ftk_status rc;

    for (uint32_t i = 0; i < schema->container_count; i++) {
        struct partition_container *container = &schema->containers[i];

        container->id_field = number_read(reader, 0, schema->field_last);
        container->rewrites = number_read(reader, 0, UINT32_MAX);
        reader->failed |=
            container->id_field != 0 &&
            (container->key != 0 || partition_field_of(schema, container->id_field) == NULL);
    }
    schema->text_count = number_read(reader, 0, reader->left.size);
    FTK_TRY(FTK_NEW_ARRAY(&schema->texts, schema->text_count + 1));
    for (uint32_t i = 0; i < schema->text_count; i++) {
        struct partition_text *text = &schema->texts[i];

        text->container = number_read(reader, 0, schema->id_last);
        text->key = ftk_reader_span(reader, number_read(reader, 2, PARTITION_TEXT_KEY_MAX));
        text->value = ftk_reader_span(reader, number_read(reader, 1, UINT32_MAX));
    }
    reader->failed |= !partition_schema_has_sql(schema) && reader->left.size == 0;
out:
    return rc;
}

static ftk_status
compression_read(struct ftk_reader *reader, struct partition_schema *schema)
{
    ftk_status rc;

    for (uint32_t i = 0; i < schema->container_count; i++)
        schema->containers[i].compression = number_read(reader, 0, PARTITION_COMPRESSION_MAX);
    schema->collection_count = number_read(reader, 0, reader->left.size);
    FTK_TRY(FTK_NEW_ARRAY(&schema->collections, schema->collection_count + 1));
    for (uint32_t i = 0; i < schema->collection_count; i++) {
        schema->collections[i].name = text_read(reader, 1);
        schema->collections[i].compression = number_read(reader, 1, PARTITION_COMPRESSION_MAX);
    }
    reader->failed |= !partition_schema_has_compression(schema);
out:
    return rc;
}

ftk_status
partition_schema_read(struct ftk_span bytes, struct partition_schema *schema_out)
{
    struct ftk_reader reader = {.left = bytes, .failed = bytes.size > PARTITION_SCHEMA_BYTES_MAX};
    struct partition_schema schema = {0};
    ftk_status rc = FTK_OK;

    if (bytes.size == 0)
        goto out;
    schema.id_last = number_read(&reader, 0, UINT32_MAX);
    schema.field_last = number_read(&reader, 0, PARTITION_SCHEMA_FIELD_MAX);
    schema.container_count = number_read(&reader, 0, bytes.size);
    schema.field_count = number_read(&reader, 0, bytes.size);
    schema.index_count = number_read(&reader, 0, bytes.size / INDEX_BYTES_MIN);
    FTK_TRY(FTK_NEW_ARRAY(&schema.containers, schema.container_count + 1));
    FTK_TRY(FTK_NEW_ARRAY(&schema.fields, schema.field_count + 1));
    FTK_TRY(FTK_NEW_ARRAY(&schema.indexes, schema.index_count + 1));
    definitions_read(&reader, &schema);
    if (!reader.failed && reader.left.size > 0)
        FTK_TRY(sql_read(&reader, &schema));
    if (!reader.failed && reader.left.size > 0)
        FTK_TRY(compression_read(&reader, &schema));
    if (!ftk_reader_ended(&reader))
        rc = malformed();
out:
    if (rc != FTK_OK)
        partition_schema_release(&schema);
    *schema_out = schema;
    return rc;
}

ftk_status
partition_schema_state_decode(struct ftk_span bytes, struct partition_schema_state *state_out)
{
    struct ftk_reader reader = {.left = bytes};
    struct partition_schema_state state = {0};
    uint8_t version = ftk_reader_u8(&reader);

    *state_out = state;
    if (bytes.size == 0)
        return FTK_OK;
    if (version > STATE_VERSION_COMPRESSION)
        return FTK_FAIL(FTK_VERSION, "the schema has format version %u: upgrade this program",
                        version);
    state.has_compression = version == STATE_VERSION_COMPRESSION;
    state.has_sql =
        state.has_compression ? number_read(&reader, 0, 1) != 0 : version == STATE_VERSION_SQL;
    state.revision = ftk_reader_varint(&reader);
    state.version = ftk_reader_varint(&reader);
    state.prepared = ftk_reader_varint(&reader);
    state.restoring = number_read(&reader, 0, 1) != 0;
    state.current = ftk_reader_span(&reader, ftk_reader_varint(&reader));
    state.pending = ftk_reader_span(&reader, ftk_reader_varint(&reader));
    state.request = ftk_reader_u64(&reader);
    state.outcome_count = number_read(&reader, 0, PARTITION_SCHEMA_OUTCOMES_MAX);
    for (uint32_t i = 0; i < state.outcome_count; i++) {
        state.outcomes[i].request = ftk_reader_u64(&reader);
        state.outcomes[i].status = (ftk_status)number_read(&reader, 0, UINT8_MAX);
        state.outcomes[i].message = text_read(&reader, 0);
    }
    if (version == 0 || !ftk_reader_ended(&reader) || state.version > state.revision ||
        state.prepared > state.revision)
        return malformed();
    *state_out = state;
    return FTK_OK;
}

ftk_status
partition_schema_decode(struct ftk_span state, struct partition_schema *schema_out)
{
    struct partition_schema_state decoded;
    ftk_status rc = partition_schema_state_decode(state, &decoded);

    *schema_out = (struct partition_schema){0};
    return rc != FTK_OK ? rc : partition_schema_read(decoded.current, schema_out);
}

void
partition_schema_release(struct partition_schema *schema)
{
    ftk_free(schema->containers);
    ftk_free(schema->fields);
    ftk_free(schema->indexes);
    ftk_free(schema->texts);
    ftk_free(schema->collections);
    *schema = (struct partition_schema){0};
}
