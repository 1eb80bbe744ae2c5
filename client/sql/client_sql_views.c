/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_views.c -- stored views and JSON paths, for SQLite in the client. */
#include "client/sql/client_sql_internal.h"
#include "ftk/mem.h"

enum { PATHS_MAX = 1000 };

/* ---- views ---- */

/* A view that this SQLite refuses is left out, so a statement that needs it fails. */
static ftk_status
view_create(struct client_sql *sql, kiln_datum text)
{
    size_t start = sql->views.size;
    sqlite3_stmt *statement = NULL;
    char *copy;
    int code = SQLITE_ERROR;

    if (text.type != KILN_TEXT)
        return client_answer_malformed();
    ftk_buffer_add(&sql->views, text.data, text.size);
    ftk_buffer_u8(&sql->views, 0);
    if (sql->views.failed)
        return ftk_buffer_status(&sql->views);
    copy = (char *)sql->views.bytes + start;
    if (sql_bare_redirect(copy) == KILN_NOMEM)
        return FTK_FAIL(FTK_NOMEM, "out of memory for a view");
    if (sqlite3_strglob("CREATE VIEW *", copy) == 0 &&
        (code = sqlite3_prepare_v2(sql->sqlite, copy, -1, &statement, NULL)) == SQLITE_OK)
        code = sqlite3_step(statement);
    sqlite3_finalize(statement);
    if (code != SQLITE_DONE)
        sql->views.size = start;
    return code == SQLITE_NOMEM ? FTK_FAIL(FTK_NOMEM, "out of memory for a view") : FTK_OK;
}

/* The statement is the last of the four texts in a view's value. */
ftk_status
client_sql_views_create(struct client_sql *sql)
{
    const struct partition_schema *schema = &sql->schema;
    static const char prefix[] = SQL_TEXT_OBJECT "view/";
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < schema->text_count && rc == FTK_OK; i++) {
        const struct partition_text *text = &schema->texts[i];
        const uint8_t *zero = memrchr(text->value.bytes, 0, text->value.size);

        if (zero != NULL && text->key.size >= sizeof(prefix) &&
            memcmp(text->key.bytes, prefix, sizeof(prefix) - 1) == 0)
            rc = view_create(
                sql,
                (kiln_datum){KILN_TEXT, (uint32_t)(text->value.bytes + text->value.size - zero - 1),
                             .data = zero + 1});
    }
    return rc;
}

/* ---- hidden columns ---- */

/* Does the name continue that of an untyped column?  The node knows whether that has documents. */
static bool
may_be_path(const struct remote_table *table, const char *name)
{
    for (uint32_t i = 0; i < table->column_count; i++) {
        const struct remote_column *column = &table->columns[i];
        const int size = (int)strlen(column->name);

        if (column->type == 0 && sqlite3_strnicmp(name, column->name, size) == 0 &&
            name[size] == '.')
            return true;
    }
    return false;
}

static bool
has_column(const struct remote_table *table, const char *name)
{
    for (uint32_t i = 0; i < table->column_count; i++)
        if (sqlite3_stricmp(name, table->columns[i].name) == 0)
            return true;
    return false;
}

static bool
is_new_path(const struct remote_table *table, const char *name)
{
    const char *paths = (const char *)table->paths.bytes;

    for (size_t at = 0; at < table->paths.size; at += strlen(paths + at) + 1)
        if (sqlite3_stricmp(name, paths + at) == 0)
            return false;
    return may_be_path(table, name) && !has_column(table, name);
}

static void
paths_find(struct remote_table *table, const char *text, uint32_t *count_inout)
{
    char name[SQL_NAME_BYTES];

    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at)) {
        if (*count_inout == PATHS_MAX || at.kind != SQL_QUOTED || at.text[0] == '\'' ||
            !sql_token_name(at, name) || !is_new_path(table, name))
            continue;
        ftk_buffer_add(&table->paths, name, strlen(name) + 1);
        ++*count_inout;
    }
}

ftk_status
client_sql_hidden_add(struct remote_table *table, int key)
{
    const struct ftk_buffer *texts = &table->sql->texts;
    struct ftk_buffer declaration = {0};
    struct remote_column *columns;
    const char *name;
    uint32_t count = 0;
    ftk_status rc;

    ftk_buffer_clear(&table->paths);
    for (size_t at = 0; at < texts->size; at += strlen((char *)texts->bytes + at) + 1)
        paths_find(table, (char *)texts->bytes + at, &count);
    FTK_TRY(ftk_buffer_status(&table->paths));
    table->has_aliases = key >= 0;
    table->hides_id =
        key >= 0 && client_sql_mentions(table->sql, "oid") && !has_column(table, "oid");
    if (count == 0 && !table->hides_id)
        goto out;
    ftk_buffer_printf(&declaration, "%.*s", (int)strlen(table->declaration) - 1,
                      table->declaration);
    name = (const char *)table->paths.bytes;
    for (uint32_t i = 0; i < count; i++, name += strlen(name) + 1) {
        ftk_buffer_printf(&declaration, ", ");
        client_sql_name_write(&declaration, name);
        ftk_buffer_printf(&declaration, " BLOB HIDDEN");
    }
    if (table->hides_id)
        ftk_buffer_printf(&declaration, ", oid INTEGER HIDDEN");
    ftk_buffer_add(&declaration, ")", sizeof(")"));
    client_sql_append(&table->paths, &declaration);
    FTK_TRY(ftk_buffer_status(&table->paths));
    FTK_TRY(FTK_NEW_ARRAY(&columns, table->column_count + count + 1));
    memcpy(columns, table->columns, table->column_count * sizeof(*columns));
    ftk_free(table->columns);
    table->columns = columns;
    for (name = (const char *)table->paths.bytes; count > 0; count--, name += strlen(name) + 1)
        columns[table->column_count++] = (struct remote_column){.name = name};
    if (table->hides_id) /* the partitions know it by the key's name */
        columns[table->column_count++] = columns[key];
    table->declaration = name;
out:
    ftk_buffer_release(&declaration);
    return rc;
}

/* ---- names that a hidden column may capture ---- */

static bool
lacks_rowid(const struct remote_table *table)
{
    const struct sql_token create = sql_token_at(table->declaration);

    return sql_token_names(sql_token_after(sql_token_after(create)), SQL_WITHOUT_ROWID_NAME);
}

static bool
has_join(const struct sql_node *root)
{
    SQL_EACH_NODE (from, root, TREE_BIT(TREE_FROM))
        if (from->count > 1)
            return true;
    return false;
}

static bool
may_capture(const struct remote_table *table, const struct sql_node *root,
            const struct sql_node *column)
{
    const bool is_bare = column->qualifier.size == 0;
    char name[SQL_NAME_BYTES];

    (void)sql_token_name(column->name, name);
    SQL_EACH_NODE (source, root, TREE_BIT(TREE_SOURCE)) {
        if (!sql_token_names(source->name, table->name))
            continue;
        if (!is_bare && !sql_tokens_name_alike(sql_source_name(source), column->qualifier))
            continue;
        if (lacks_rowid(table))
            return !has_column(table, name);
        if (table->has_aliases && !table->hides_id && sqlite3_stricmp(name, table->rowid) == 0)
            return true; /* it is the record id, and not the key */
        return table->has_aliases && is_bare && has_join(root);
    }
    return false;
}

/* Does the node name a path of one table, and also a result or a column of another table? */
static bool
rivals_path(const struct client_sql *sql, const struct sql_node *node)
{
    bool is_path = false, is_declared = false;
    char name[SQL_NAME_BYTES];

    if (node->name.kind != SQL_QUOTED || !sql_token_name(node->name, name))
        return false;
    for (const struct remote_table *table = sql->tables; table != NULL; table = table->next) {
        if (may_be_path(table, name))
            is_path = true;
        else if (has_column(table, name))
            is_declared = true;
    }
    switch (node->kind) {
    case TREE_RESULT: return is_path && !sql_result_repeats_name(node);
    case TREE_COLUMN: return is_path && is_declared && node->qualifier.size == 0;
    default: /* a list of a view's or a WITH table's columns */ return is_path;
    }
}

static bool
tree_may_misread(const struct client_sql *sql, const struct sql_node *root)
{
    SQL_EACH_NODE (at, root, TREE_BIT(TREE_COLUMN) | TREE_BIT(TREE_NAME) | TREE_BIT(TREE_RESULT)) {
        if (rivals_path(sql, at))
            return true;
        if (at->kind == TREE_RESULT || !sql_token_names_rowid(at->name))
            continue;
        for (const struct remote_table *table = sql->tables; table != NULL; table = table->next)
            if (table->rowid != NULL && may_capture(table, root, at))
                return true;
    }
    return false;
}

bool
client_sql_may_misread_name(const struct client_sql *sql)
{
    const char *texts = (const char *)sql->texts.bytes;
    bool may = false;

    for (size_t at = 0; at < sql->texts.size && !may; at += strlen(texts + at) + 1) {
        const bool may_name_rowid =
            sql_contains(texts + at, "oid") || sql_contains(texts + at, "rowid");

        if (!may_name_rowid && !sql_text_may_name_path(texts + at))
            continue;
        struct sql_tree *tree = sql_tree_try(NULL, texts + at);

        may = tree != NULL && tree_may_misread(sql, tree->root);
        sql_tree_release(tree);
    }
    return may;
}
