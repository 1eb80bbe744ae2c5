/* SPDX-License-Identifier: Apache-2.0 */
/* sql/resolve/sql_running.c -- see sql/resolve/sql_running.h. */
#include "sql/resolve/sql_running.h"

#include "sql/resolve/sql_sources.h"
#include "sql/resolve/sql_varying.h"

static void
text_add(struct sql_running *running, const char *text)
{
    for (uint32_t i = 0; i < running->count && text != NULL; i++)
        if (strcmp(running->texts[i], text) == 0)
            return;
    if (text == NULL ||
        sql_grow(running->sql, (void *)&running->texts, sizeof(char *), running->count,
                 &running->capacity) != KILN_OK ||
        sql_copy(running->sql, text, &running->texts[running->count]) != KILN_OK)
        running->is_partial = true;
    else
        running->count++;
}

/* Adds a schema's view of this name, and the triggers that a write to it may fire.  The action of a
 * foreign key can fire those of any table.  Returns whether the schema has the name. */
static bool
schema_search(struct sql_running *running, const char *schema, const char *name)
{
    const bool cascades = running->writes && sql_enforces_references(running->sql);
    char *query = sqlite3_mprintf("SELECT type, sql FROM \"%w\".sqlite_master WHERE tbl_name = %Q "
                                  "COLLATE NOCASE OR (%d AND type = 'trigger')",
                                  schema, name, cascades);
    sqlite3_stmt *rows = NULL;
    int code = query != NULL ? sqlite3_prepare_v2(running->sql->sqlite, query, -1, &rows, NULL)
                             : SQLITE_NOMEM;
    bool found = false;

    while (rows != NULL && (code = sqlite3_step(rows)) == SQLITE_ROW) {
        const char *type = (const char *)sqlite3_column_text(rows, 0);
        const bool is_view = sqlite3_stricmp(type, "view") == 0;
        const bool is_trigger = sqlite3_stricmp(type, "trigger") == 0;

        found |= !is_trigger;
        running->has_view |= is_view;
        if (is_view || (is_trigger && running->writes))
            text_add(running, (const char *)sqlite3_column_text(rows, 1));
    }
    running->is_partial |= code != SQLITE_DONE;
    sqlite3_finalize(rows);
    sqlite3_free(query);
    return found;
}

/* Reading an attached database takes its lock, which another process may hold.  So one that has no
 * transaction is read only with `reads_idle`. */
static void
attached_search(struct sql_running *running, const char *name, bool reads_idle)
{
    sqlite3 *sqlite = running->sql->sqlite;
    sqlite3_stmt *rows = NULL;
    int code = sqlite3_prepare_v2(sqlite, "PRAGMA database_list", -1, &rows, NULL);

    while (rows != NULL && (code = sqlite3_step(rows)) == SQLITE_ROW) {
        const char *schema = (const char *)sqlite3_column_text(rows, 1);
        const bool is_attached = sqlite3_column_int(rows, 0) > 1;

        if (is_attached && (reads_idle || sqlite3_txn_state(sqlite, schema) != SQLITE_TXN_NONE))
            (void)schema_search(running, schema, name);
    }
    running->is_partial |= code != SQLITE_DONE;
    sqlite3_finalize(rows);
}

static void
source_follow(struct sql_running *running, const struct sql_source *source)
{
    kiln_sql *sql = running->sql;
    const bool is_function = sql_node_child(source->node, TREE_ROW) != NULL;
    char name[SQL_NAME_BYTES];

    running->has_schema |= source->schema.size > 0;
    if (source->query != NULL || source->name.size == 0 || is_function ||
        sql_source_is_own(sql, source))
        return;
    if (!sql_token_name(source->name, name)) {
        running->is_partial = true;
        return;
    }
    const bool is_in_temp = schema_search(running, "temp", name);
    const bool is_in_main = schema_search(running, "main", name);
    const bool names_other = source->schema.size > 0 && !sql_token_names(source->schema, "main") &&
                             !sql_token_names(source->schema, "temp");
    const bool is_found = is_in_temp || is_in_main || sql_name_is_reserved(sql, name);

    if (!sql->owns_sqlite)
        attached_search(running, name, names_other || !is_found);
}

/* A negative value directly after a minus sign would begin a comment. */
static bool
may_expand(const char *text)
{
    for (; (text = strchr(text, '-')) != NULL; text++)
        if (text[1] != '\0' && strchr("?:@$", text[1]) != NULL)
            return false;
    return true;
}

void
sql_running_read(kiln_sql *sql, bool expands, struct sql_running *running_out)
{
    *running_out = (struct sql_running){.sql = sql};
    for (sqlite3_stmt *at = NULL; (at = sqlite3_next_stmt(sql->sqlite, at)) != NULL;) {
        if (!sqlite3_stmt_busy(at) || sqlite3_sql(at) == NULL)
            continue;
        running_out->writes |= !sqlite3_stmt_readonly(at);
        char *expanded = expands && may_expand(sqlite3_sql(at)) ? sqlite3_expanded_sql(at) : NULL;

        text_add(running_out, expanded != NULL ? expanded : sqlite3_sql(at));
        sqlite3_free(expanded);
    }
    for (uint32_t i = 0; i < running_out->count; i++) { /* the list grows meanwhile */
        struct sql_sources sources;
        const kiln_status rc = sql_sources_find(sql, running_out->texts[i], &sources);

        running_out->is_partial |= rc != KILN_OK;
        for (uint32_t s = 0; rc == KILN_OK && s < sources.count; s++)
            source_follow(running_out, &sources.items[s]);
        sql_sources_free(&sources);
    }
}

void
sql_running_free(struct sql_running *running)
{
    for (uint32_t i = 0; i < running->count; i++)
        sqlite3_free(running->texts[i]);
    sqlite3_free((void *)running->texts);
}

kiln_status
sql_running_schemas_check(const struct sql_running *running)
{
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < running->count && running->has_schema && rc == KILN_OK; i++) {
        struct sql_sources sources;

        if (sql_sources_find(running->sql, running->texts[i], &sources) == KILN_OK)
            for (uint32_t s = 0; s < sources.count && rc == KILN_OK; s++)
                rc = sql_source_schema_check(running->sql, &sources.items[s]);
        sql_sources_free(&sources);
    }
    return rc;
}

static bool
calls_varying(kiln_sql *sql, const struct sql_tree *tree)
{
    SQL_EACH_NODE (call, tree->root, TREE_BIT(TREE_CALL))
        if (sql_call_varies(sql, call))
            return true;
    return false;
}

uint32_t
sql_running_hazards(const struct sql_running *running, uint32_t sought)
{
    kiln_sql *sql = running->sql;
    uint32_t found = running->is_partial ? sql_tree_hazards(NULL, sought) : 0;

    if (sql->owns_sqlite &&
        sql_has_seen(sql, SQL_SEEN_ATTACHED)) /* their views have not been read */
        found |= SQL_HAZARD_RANDOM;
    for (uint32_t i = 0; i < running->count; i++) {
        struct sql_tree *tree = sql_tree_try(sql, running->texts[i]);

        found |= sql_tree_hazards(tree, sought);
        if (!sql->owns_sqlite && (sought & ~found & SQL_HAZARD_RANDOM) != 0 &&
            calls_varying(sql, tree))
            found |= SQL_HAZARD_RANDOM;
        sql_tree_release(tree);
    }
    return found & sought;
}
