/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_key_default.c -- a record whose partition key comes from its table's DEFAULT.
 *
 * The key decides where a record goes, so it cannot wait for the table's other rules.  The client
 * evaluates the DEFAULT to choose a partition, and sends the record unchanged.  That partition
 * evaluates it again.  A random DEFAULT suits any partition, which draws until the key is its own.
 */
#include <string.h>

#include "batch/batch_fields.h"
#include "batch/batch_internal.h"
#include "batch/batch_sql.h"
#include "protocol/partitions/partition_map.h"
#include "protocol/partitions/partition_schema.h"
#include "sql/sql_partitions.h"
#include "sql/syntax/sql_tree.h"

/* A draw is a partition's own with the probability 1/modulus, so all fail with e^-32. */
enum { DRAWS_PER_MODULUS = 32, VALUE_BYTES_MAX = 1 << 20 };

/* ---- evaluating ---- */

/* All zero, or to be closed. */
struct draw {
    sqlite3 *sqlite;
    sqlite3_stmt *statement; /* NULL: the key has no DEFAULT that can be evaluated */
    const struct partition_field *field;
};

/* Returns NULL for a container without one.  Free it with sqlite3_free. */
static char *
declaration_copy(const struct partition_schema *schema, uint32_t container)
{
    for (uint32_t i = 0; i < schema->text_count; i++) {
        const struct partition_text *text = &schema->texts[i];

        if (text->container == container && text->key.bytes[0] == SQL_TEXT_DECLARATION[0])
            return sqlite3_mprintf("%.*s", (int)text->value.size, text->value.bytes);
    }
    return NULL;
}

/* "SELECT" and the DEFAULT of the partition key, or NULL.  Free it with sqlite3_free. */
static char *
query_make(const struct partition_schema *schema, const struct partition_container *container)
{
    char *declaration = declaration_copy(schema, container->id), *query = NULL;
    const char *name = partition_field_of(schema, container->key)->name;
    struct sql_tree *tree = NULL;

    if (declaration == NULL ||
        sql_tree_parse_definition(sql_span_of(declaration), &tree) != KILN_OK)
        goto out;
    SQL_EACH_NODE (item, tree->root, TREE_BIT(TREE_ITEM)) {
        const struct sql_node *given = sql_item_constraint(item, CONSTRAINT_DEFAULT);

        if (query == NULL && given != NULL && sql_token_names(item->name, name))
            query = sqlite3_mprintf("SELECT %.*s", (int)given->name.size, given->name.text);
    }
out:
    sql_tree_release(tree);
    sqlite3_free(declaration);
    return query;
}

static void
draw_open(const struct partition_schema *schema, const struct partition_container *container,
          struct draw *draw)
{
    char *query = query_make(schema, container);

    draw->field = partition_field_of(schema, container->key);
    if (query != NULL && sql_bare_connect(":memory:", &draw->sqlite) == KILN_OK) {
        sqlite3_limit(draw->sqlite, SQLITE_LIMIT_LENGTH, VALUE_BYTES_MAX);
        (void)sqlite3_prepare_v2(draw->sqlite, query, -1, &draw->statement, NULL);
    }
    sqlite3_free(query);
}

/* The key is borrowed until the next call.  Returns false if the value is no key. */
static bool
draw_next(const struct draw *draw, kiln_item *key_out)
{
    sqlite3_stmt *statement = draw->statement;

    *key_out = (kiln_item){.field = draw->field->number, .type = (kiln_type)draw->field->type};
    sqlite3_reset(statement);
    if (statement == NULL || sqlite3_step(statement) != SQLITE_ROW)
        return false;
    sqlite3_value *value = sqlite3_column_value(statement, 0);
    const int type = sqlite3_value_type(value);

    if (key_out->type == KILN_INT) {
        key_out->integer = sqlite3_value_int64(value);
        return sqlite3_value_numeric_type(value) == SQLITE_INTEGER;
    }
    key_out->data.data = sqlite3_value_blob(value);
    key_out->data.size = (size_t)sqlite3_value_bytes(value);
    return type != SQLITE_NULL && (type == SQLITE_BLOB) == (key_out->type == KILN_BYTES);
}

static void
draw_close(const struct draw *draw)
{
    sqlite3_finalize(draw->statement);
    sqlite3_close(draw->sqlite);
}

/* ---- in the client ---- */

bool
batch_sql_default_route(const struct partition_schema *schema, const struct partition_map *map,
                        const struct partition_container *container, uint32_t *partition_inout)
{
    enum { DRAWS = 3 };
    uint32_t hash = 0, partition = 0;
    bool exists = true, is_constant = true;
    struct draw draw = {0};
    kiln_item key;

    draw_open(schema, container, &draw);
    for (int i = 0; i < DRAWS && (exists = draw_next(&draw, &key)); i++) {
        is_constant &= i == 0 || batch__slot_of(&key, UINT32_MAX) == hash;
        hash = batch__slot_of(&key, UINT32_MAX);
        partition = partition_map_owner(map, batch__slot_of(&key, partition_map_modulus(map)));
    }
    draw_close(&draw);
    if (exists && is_constant)
        *partition_inout = partition;
    return exists;
}

/* Without parentheses, a DEFAULT is a literal or a word such as CURRENT_DATE. */
bool
batch_sql_default_is_fixed(const struct partition_schema *schema,
                           const struct partition_container *container)
{
    char *query = query_make(schema, container);
    bool is_fixed = query != NULL;

    for (struct sql_token at = sql_token_at(is_fixed ? query + strlen("SELECT") : "");
         at.kind != SQL_END; at = sql_token_after(at))
        is_fixed &= !sql_token_is(at, "(") && sqlite3_strnicmp(at.text, "CURRENT_", 8) != 0;
    sqlite3_free(query);
    return is_fixed;
}

/* ---- in a partition ---- */

ftk_status
batch__key_default_fill(struct batch_step *step)
{
    const struct partition_share share = step->rules.share;
    const kiln_step path = {step->rules.key, KILN_EVERY};
    struct partition_schema schema = {0};
    struct draw draw = {0};
    kiln_item key;
    ftk_status rc;

    FTK_ASSERT(step->rules.key != 0);
    FTK_TRY(batch__schema_read(step, &schema));
    const struct partition_container *container = partition_container_of(&schema, step->container);

    FTK_TRY(FTK_CHECK(container != NULL && container->key == step->rules.key));
    draw_open(&schema, container, &draw);
    for (uint32_t left = DRAWS_PER_MODULUS * share.modulus; draw_next(&draw, &key); left--) {
        if (left > 0 && batch__slot_of(&key, share.modulus) != share.remainder)
            continue;
        const kiln_edit edit = {
            .kind = KILN_EDIT_SET, .path_count = 1, .path = &path, .items = &key, .item_count = 1};

        ++*step->locks.enforced; /* a prepared part must store this key */
        rc = kiln_record_edit(step->records[0], &edit, 1);
        break;
    }
out:
    draw_close(&draw);
    partition_schema_release(&schema);
    return rc;
}
