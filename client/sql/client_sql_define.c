/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_define.c -- turns the definitions of a workspace into one schema change.
 *
 * The workspace began with the numbers of the schema.  So a definition is new if the schema lacks
 * its number, and dropped if the workspace lacks it.
 */
#include "client/client_mirror.h"
#include "client/sql/client_sql_columns.h"
#include "ftk/checksum.h"
#include "protocol/partitions/partition_columns.h"

struct change {
    struct client_workspace *workspace;
    const struct partition_schema *schema;
    kiln_txn *txn;
    struct words words;
    struct ftk_buffer numbers; /* of the new containers */
};

static void
sql_add(struct change *change, const char *action, const char *container, struct ftk_span key,
        struct ftk_span value)
{
    client_words_texts(&change->words, "SQLSCHEMA", action);
    client_words_texts(&change->words, container, NULL);
    client_words_add(&change->words, key);
    client_words_add(&change->words, value);
}

static ftk_status
drops_add(struct change *change)
{
    const struct partition_schema *schema = change->schema;
    char name[KILN_NAME_MAX + 1];
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < schema->index_count; i++) {
        rc = kiln_index_name(change->txn, schema->indexes[i].id, name, sizeof(name));
        if (rc == FTK_NOTFOUND || (rc == FTK_OK && strcmp(name, schema->indexes[i].name) != 0))
            client_words_texts(&change->words, "DROPINDEX", schema->indexes[i].name);
        FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    }
    for (uint32_t i = 0; i < schema->container_count; i++) {
        rc = kiln_container_name(change->txn, schema->containers[i].id, name, sizeof(name));
        if (rc == FTK_NOTFOUND)
            client_words_texts(&change->words, "DROPCONTAINER", schema->containers[i].name);
        FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    }
out:
    return rc;
}

/* ---- containers, fields and indexes ---- */

static void
operation_add(void *context, const struct ftk_span *words, size_t count, kiln_field field)
{
    (void)field;
    for (size_t i = 0; i < count; i++)
        client_words_add(&((struct change *)context)->words, words[i]);
}

static int
container_note(void *context, const kiln_container_info *info)
{
    struct change *change = context;

    if (partition_container_of(change->schema, info->container) == NULL)
        ftk_buffer_u32(&change->numbers, info->container);
    return 0;
}

static ftk_status
placement_add(struct change *change, uint32_t container)
{
    struct client_workspace *workspace = change->workspace;
    char name[KILN_NAME_MAX + 1], field[KILN_NAME_MAX + 1];
    struct sql_placement placement;
    ftk_status rc;

    FTK_TRY(client_sql_status(&workspace->reading, workspace->sql,
                              sql_table_placement(workspace->sql, container, &placement)));
    if (placement.key == 0 && placement.id_field == 0)
        goto out;
    FTK_TRY(kiln_container_name(change->txn, container, name, sizeof(name)));
    FTK_TRY(kiln_field_name(change->txn, placement.key | placement.id_field, field, sizeof(field)));
    if (placement.key != 0) {
        client_words_texts(&change->words, "PARTITIONKEY", name);
        client_words_texts(&change->words, field, NULL);
    } else {
        sql_add(change, "ID", name, client__text(field), client__text(""));
    }
out:
    return rc;
}

static ftk_status
empty_add(struct change *change, uint32_t container)
{
    const struct partition_container *old = partition_container_of(change->schema, container);
    char name[KILN_NAME_MAX + 1];
    ftk_status rc = kiln_container_name(change->txn, container, name, sizeof(name));

    if (rc == FTK_OK && old != NULL)
        sql_add(change, "EMPTY", name, client__text(""), client__text(""));
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* Call `add` for each number, and then release the numbers. */
static ftk_status
numbers_add(struct change *change, struct ftk_buffer *numbers,
            ftk_status (*add)(struct change *change, uint32_t number))
{
    ftk_status rc = ftk_buffer_status(numbers);

    for (size_t at = 0; at < numbers->size && rc == FTK_OK; at += 4)
        rc = add(change, ftk_get_le32(numbers->bytes + at));
    ftk_buffer_release(numbers);
    return rc;
}

static ftk_status
definitions_add(struct change *change)
{
    const struct client_mirror mirror = {change->schema, change, .add = operation_add,
                                         .has_settings = true};
    ftk_status rc;

    FTK_TRY(client_mirror_fields_add(&mirror, change->txn));
    FTK_TRY(kiln_container_each(change->txn, container_note, change));
    FTK_TRY(numbers_add(change, &change->numbers, placement_add));
    FTK_TRY(client_mirror_indexes_add(&mirror, change->txn, NULL));
    ftk_buffer_add(&change->numbers, change->workspace->emptied.bytes,
                   change->workspace->emptied.size);
    rc = numbers_add(change, &change->numbers, empty_add);
out:
    return rc;
}

/* ---- texts ---- */

static bool
spans_equal(struct ftk_span a, struct ftk_span b)
{
    return ftk_bytes_compare(a.bytes, a.size, b.bytes, b.size) == 0;
}

/* The table of a declaration is its key.  That of an object is the third text of its value. */
static void
owner_find(struct ftk_span key, struct ftk_span value, char name[KILN_NAME_MAX + 1])
{
    struct ftk_reader reader = {.left = value};
    struct ftk_span text = {key.bytes + 1, key.size - 1};

    for (int i = 0; i < 3 && key.bytes[0] == SQL_TEXT_OBJECT[0]; i++) {
        text = ftk_reader_span(&reader, strnlen((const char *)reader.left.bytes, reader.left.size));
        (void)ftk_reader_u8(&reader);
    }
    sqlite3_snprintf(KILN_NAME_MAX + 1, name, "%.*s", (int)text.size, (const char *)text.bytes);
}

/* A text is sent again if its container is dropped, even if a new one has the same. */
static void
text_add(struct change *change, struct ftk_span key, struct ftk_span value)
{
    char name[KILN_NAME_MAX + 1];

    for (uint32_t i = 0; i < change->schema->text_count; i++) {
        const struct partition_text *old = &change->schema->texts[i];

        if (spans_equal(old->key, key) && spans_equal(old->value, value) &&
            (old->container == 0 ||
             kiln_container_name(change->txn, old->container, name, sizeof(name)) == KILN_OK))
            return;
    }
    owner_find(key, value, name);
    sql_add(change, "TEXT", name, key, value);
}

static ftk_status
texts_add(struct change *change, const char *collection, const char *letter)
{
    struct ftk_buffer *key = &change->workspace->bytes;
    kiln_cursor *cursor = NULL;
    kiln_slice name, value;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(kiln_coll_open(change->txn, collection, KILN_COLL_CREATE, &coll));
    for (uint32_t i = 0; i < change->schema->text_count; i++) {
        struct ftk_span old = change->schema->texts[i].key;

        if (old.bytes[0] != (uint8_t)letter[0] || partition_is_list_key(old))
            continue;
        if ((rc = kiln_get(change->txn, coll, old.bytes + 1, old.size - 1, &value)) == FTK_NOTFOUND)
            sql_add(change, "TEXT", "", old, client__text(""));
        FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    }
    FTK_TRY(kiln_cursor_open(change->txn, coll, 0, &cursor));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &name, &value));
        ftk_buffer_clear(key);
        ftk_buffer_add(key, letter, 1);
        ftk_buffer_add(key, name.data, name.size);
        ftk_buffer_add(key, value.data, value.size);
        FTK_TRY(ftk_buffer_status(key));
        text_add(change, (struct ftk_span){key->bytes, 1 + name.size},
                 (struct ftk_span){key->bytes + 1 + name.size, value.size});
    }
    rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
out:
    kiln_cursor_close(cursor);
    return rc;
}

/* ---- the change ---- */

static ftk_status
change_send(struct change *change)
{
    struct client_call *call = change->workspace->reading.call;
    struct client_request request = {.command = CLIENT_ALTER, .writes = true};
    ftk_status rc;

    FTK_TRY(client_words_end(&change->words, &request.arguments, &request.count));
    FTK_TRY(client_workspace_map(change->workspace, 0)); /* ALTER does not report an obsolete map */
    rc = client_send(call, &request, 1);
    client__map_expire(call->client);
    /* Another change that was undone has altered the bytes, but not the version. */
    change->workspace->is_stale = true;
    if (rc == FTK_CONFLICT)
        rc = client_workspace_conflict("the schema");
    else if (rc != FTK_OK)
        rc = client_error_unnumber(rc, "operation ");
out:
    kiln_client_reply_free(request.reply);
    return rc;
}

ftk_status
client_sql_define(struct client_workspace *workspace)
{
    struct change change = {
        .workspace = workspace, .schema = &workspace->schema, .txn = workspace->txn.handle};
    struct partition_schema_state state;
    uint8_t expected[8];
    ftk_status rc;

    FTK_TRY(partition_schema_state_decode(ftk_buffer_span(&workspace->state), &state));
    ftk_put_le64(expected, ftk_checksum(state.current.bytes, state.current.size, 0));
    sql_add(&change, "EXPECT", "", client__text(""), (struct ftk_span){expected, sizeof(expected)});
    FTK_TRY(drops_add(&change));
    FTK_TRY(client_sql_columns_add(&(struct client_columns){workspace, &change.words}));
    FTK_TRY(definitions_add(&change));
    FTK_TRY(texts_add(&change, SQL_DECLARATIONS, SQL_TEXT_DECLARATION));
    FTK_TRY(texts_add(&change, SQL_OBJECTS, SQL_TEXT_OBJECT));
    rc = change_send(&change);
out:
    client_words_release(&change.words);
    ftk_buffer_release(&change.numbers);
    return rc;
}
