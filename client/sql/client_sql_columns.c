/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_columns.c -- the renames, drops and fills of a workspace's schema change.
 *
 * sql/schema/sql_remote_alter.c leaves them in the workspace's dictionary.
 */
#include "client/sql/client_sql_columns.h"

#include <stdio.h>

#include "internal/kiln_frontend.h"

/* ---- tables that must be empty ---- */

static ftk_status
rows_count(struct client_workspace *workspace, const char *table, uint64_t *count_out)
{
    const struct ftk_span words[] = {client__text("COUNT"), client__text(table)};
    struct client_answers answers;
    ftk_status rc = client_ask(&workspace->reading, NULL, words, 2, NULL, &answers);

    *count_out = 0;
    for (size_t i = 0; rc == FTK_OK && i < answers.count; i++)
        *count_out += (uint64_t)client_answer(&answers, i)->integer;
    client_answers_release(&answers);
    return rc;
}

kiln_status
client_sql_require_empty(void *context, kiln_container container)
{
    struct client_workspace *workspace = context;
    const struct partition_container *old = partition_container_of(&workspace->schema, container);
    uint32_t round = 0;
    uint64_t count;
    ftk_status rc;

    if (old == NULL)
        return KILN_OK;
    FTK_TRY(client_workspace_map(workspace, UINT64_MAX));
    do
        rc = rows_count(workspace, old->name, &count);
    while (client_workspace_follow(workspace, round++, &rc));
    FTK_TRY(client_workspace_failure_check(workspace, rc));
    if (count > 0)
        return FTK_ANSWER(FTK_EXISTS, "the table has rows");
    ftk_buffer_u32(&workspace->emptied, container);
    rc = ftk_buffer_status(&workspace->emptied);
out:
    return rc;
}

/* ---- renames and drops ---- */

static bool
is_dropped(const kiln_field_info *info)
{
    char name[sizeof(SQL_DROPPED_FIELD) + 12];

    snprintf(name, sizeof(name), SQL_DROPPED_FIELD "%u", info->field);
    return strcmp(info->name, name) == 0;
}

static int
dropped_note(void *context, const kiln_field_info *info)
{
    if (is_dropped(info))
        ftk_buffer_u32(context, info->field);
    return 0;
}

/* The transaction fetches no more records, so the dropped columns can lose their fields. */
static ftk_status
fields_drop(kiln_txn *txn)
{
    struct ftk_buffer fields = {0};
    ftk_status rc;

    FTK_TRY(kiln_field_each(txn, dropped_note, &fields));
    FTK_TRY(ftk_buffer_status(&fields));
    for (size_t at = 0; at < fields.size; at += 4)
        FTK_TRY(kiln_field_drop(txn, ftk_get_le32(fields.bytes + at)));
out:
    ftk_buffer_release(&fields);
    return rc;
}

static void
rename_add(struct client_columns *columns, const char *action, uint32_t number, const char *name)
{
    client_words_texts(columns->words, "SQLSCHEMA", action);
    client_words_texts(columns->words, "", NULL);
    client_words_number(columns->words, number);
    client_words_texts(columns->words, name, NULL);
}

static ftk_status
renames_add(struct client_columns *columns)
{
    const struct partition_schema *schema = &columns->workspace->schema;
    kiln_txn *txn = columns->workspace->txn.handle;
    char name[KILN_NAME_MAX + 1];
    ftk_status rc;

    FTK_TRY(fields_drop(txn));
    for (uint32_t i = 0; i < schema->container_count; i++) {
        rc = kiln_container_name(txn, schema->containers[i].id, name, sizeof(name));
        if (rc == FTK_OK && strcmp(name, schema->containers[i].name) != 0)
            rename_add(columns, "TABLE", schema->containers[i].id, name);
        FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    }
    for (uint32_t i = 0; i < schema->field_count; i++) {
        const struct partition_field *field = &schema->fields[i];

        if (field->container == 0 ||
            kiln_container_name(txn, field->container, name, sizeof(name)) == KILN_NOTFOUND)
            continue;
        rc = kiln_field_name(txn, field->number, name, sizeof(name));
        if (rc == FTK_NOTFOUND || (rc == FTK_OK && strcmp(name, field->name) != 0))
            rename_add(columns, "FIELD", field->number, rc == FTK_OK ? name : "");
        FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    }
out:
    return rc;
}

/* ---- fills ---- */

static int
is_unique_on(void *context, const kiln_index_info *info)
{
    for (uint32_t p = 0; (info->flags & KILN_UNIQUE) != 0 && p < info->part_count; p++)
        if (info->parts[p].field == *(const kiln_field *)context)
            return 1;
    return 0;
}

/* Why the partitions cannot fill the field; NULL if they can. */
static const char *
obstacle_find(const struct client_columns *columns, const struct partition_container *container,
              kiln_field field)
{
    if (container->versions)
        return "it keeps versions of its records";
    if (kiln_index_each(columns->workspace->txn.handle, is_unique_on, &field) == KILN_CANCELED)
        return "the same transaction puts it in a unique index; create that afterwards";
    return NULL;
}

/* `items` are the default of one field. */
static ftk_status
fill_add(struct client_columns *columns, const struct partition_container *container,
         const kiln_item *items, size_t count)
{
    struct client_workspace *workspace = columns->workspace;
    const char *obstacle = obstacle_find(columns, container, items->field);
    kiln_field_info field = {.size = sizeof(field)};
    struct ftk_buffer scratch = {0}, value = {0};
    char table[KILN_NAME_MAX + 1];
    ftk_status rc;

    FTK_TRY(kiln_container_name(workspace->txn.handle, container->id, table, sizeof(table)));
    FTK_TRY(kiln_field_describe(workspace->txn.handle, items->field, &field));
    if (obstacle != NULL) {
        if ((rc = client_sql_require_empty(workspace, container->id)) == FTK_EXISTS)
            rc = FTK_FAIL(FTK_UNSUPPORTED,
                          "the rows of table %.48s cannot get the default of column %.48s, "
                          "because %s",
                          table, field.name, obstacle);
        goto out;
    }
    kiln_record_clear(workspace->records[1]);
    FTK_TRY(kiln_record_append(workspace->records[1], items, count));
    FTK_TRY(batch_sql_record_write(workspace->records[1], &scratch, &value));
    client_words_texts(columns->words, "LOCALFIELD", table);
    client_words_texts(columns->words, field.name,
                       partition_type_name((enum partition_type)field.type));
    client_words_texts(columns->words, "SQLSCHEMA", "FILL");
    client_words_texts(columns->words, table, field.name);
    client_words_add(columns->words, ftk_buffer_span(&value));
out:
    ftk_buffer_release(&scratch);
    ftk_buffer_release(&value);
    return rc;
}

static ftk_status
fills_add(struct client_columns *columns, const struct partition_container *container)
{
    struct client_workspace *workspace = columns->workspace;
    struct ftk_buffer list = {0}, unused = {0};
    const kiln_item *items;
    size_t count;
    ftk_status rc =
        kiln_container_defaults(workspace->txn.handle, container->id, workspace->records[0]);

    if (rc == FTK_NOTFOUND) /* the transaction has dropped the table */
        return FTK_OK;
    FTK_TRY(rc);
    FTK_TRY(batch_sql_record_write(workspace->records[0], &list, &unused));
    items = (const void *)list.bytes;
    count = list.size / sizeof(*items);
    for (size_t first = 0, end = 0; first < count; first = end) {
        while (end < count && items[end].field == items[first].field)
            end++;
        FTK_TRY(fill_add(columns, container, items + first, end - first));
    }
out:
    ftk_buffer_release(&list);
    ftk_buffer_release(&unused);
    return rc;
}

ftk_status
client_sql_columns_add(struct client_columns *columns)
{
    const struct partition_schema *schema = &columns->workspace->schema;
    ftk_status rc;

    FTK_TRY(renames_add(columns));
    for (uint32_t i = 0; i < schema->container_count; i++)
        FTK_TRY(fills_add(columns, &schema->containers[i]));
out:
    return rc;
}
