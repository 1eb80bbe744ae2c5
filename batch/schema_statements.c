/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/schema_statements.c -- applies the rules of engine/records/schema/dict_sql.h to a change of
 * a partitioned database's schema.
 */
#include <string.h>

#include "batch/schema_change.h"
#include "engine/records/schema/dict_sql.h"
#include "sql/sql_partitions.h"

static kiln_slice
slice_of(struct ftk_span span)
{
    return (kiln_slice){span.bytes, span.size};
}

/* `kind` is SQL_TEXT_DECLARATION or SQL_TEXT_OBJECT.  NULL: there is no such text. */
static const struct partition_text *
text_find(const struct partition_schema *schema, const char *kind, const char *key)
{
    const size_t size = strlen(key);

    for (uint32_t i = 0; i < schema->text_count; i++) {
        const struct ftk_span own = schema->texts[i].key;

        if (own.size == size + 1 && own.bytes[0] == (uint8_t)kind[0] &&
            memcmp(own.bytes + 1, key, size) == 0)
            return &schema->texts[i];
    }
    return NULL;
}

static const struct partition_text *
object_find(const struct partition_schema *schema, const char *kind, const char *name)
{
    char key[DICT_SQL_KEY_BYTES];

    (void)dict_sql_key(kind, name, key);
    return text_find(schema, SQL_TEXT_OBJECT, key);
}

static ftk_status
children_check(const struct partition_schema *schema, const char *table)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < schema->text_count && rc == FTK_OK; i++) {
        const struct partition_text *text = &schema->texts[i];

        if (text->key.bytes[0] == SQL_TEXT_DECLARATION[0])
            rc = dict_sql_child_check((kiln_slice){text->key.bytes + 1, text->key.size - 1},
                                      slice_of(text->value), table);
    }
    return rc;
}

static ftk_status
index_release(struct partition_schema *next, const struct partition_index *index)
{
    const struct partition_container *table = partition_container_of(next, index->container);
    const struct partition_field *first = partition_field_of(next, index->parts[0].field);
    const struct partition_text *text;
    ftk_status rc = FTK_OK;

    if (table == NULL || first == NULL)
        return FTK_OK;
    text = text_find(next, SQL_TEXT_DECLARATION, table->name);
    if (text != NULL && index->unique)
        FTK_TRY(dict_sql_unique_check(slice_of(text->value), index->name, first->name));
    text = object_find(next, "index", index->name);
    if (text != NULL)
        rc = schema_text_set(next, (struct partition_text){.key = text->key});
out:
    return rc;
}

ftk_status
schema_statements_follow(const struct partition_schema *current, struct partition_schema *next,
                         bool is_from_sql)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < next->container_count; i++) {
        const struct partition_container *container = &next->containers[i];

        if (partition_container_of(current, container->id) == NULL &&
            object_find(next, "view", container->name) != NULL)
            FTK_TRY(dict_sql_view_refuse(container->name));
    }
    for (uint32_t i = 0; i < current->container_count && !is_from_sql; i++)
        if (partition_container_of(next, current->containers[i].id) == NULL)
            FTK_TRY(children_check(next, current->containers[i].name));
    for (uint32_t i = 0; i < current->index_count && !is_from_sql; i++)
        if (partition_index_of(next, current->indexes[i].id) == NULL)
            FTK_TRY(index_release(next, &current->indexes[i]));
out:
    return rc;
}
