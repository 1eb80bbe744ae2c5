/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/resolve/sql_functions.c -- lists the functions of a connection.
 *
 * PRAGMA function_list costs more than compiling most statements, so a session keeps its result.
 * SQLite does not report a new function.  The list is read again in these cases:
 *   - It lacks a name.
 *   - The program has asked for the connection, as the bindings do for each registration.
 *   - SQLite has compiled the *witness* again.  Replacing a function expires all statements.
 */
#include "sql/resolve/sql_functions.h"

#include "sql/catalog/sql_catalog.h"

enum { LIST_NAME, LIST_BUILTIN, LIST_TYPE, LIST_FLAGS = 5 };
enum { LISTED = 0x40 };

bool
sql_call_is_plain(kiln_sql *sql, const struct sql_node *call)
{
    static const char *const names[] = {"coalesce",  "ifnull",   "nullif",       "iif",
                                        "abs",       "round",    "lower",        "upper",
                                        "length",    "substr",   "date",         "datetime",
                                        "julianday", "strftime", "json_extract", NULL};

    return sql_node_calls(call, names) &&
           (sql_function_traits(sql, call) & (SQL_FUNCTION_AGGREGATES | SQL_FUNCTION_VARIES)) == 0;
}

void
sql_functions_forget(kiln_sql *sql)
{
    sqlite3_finalize(sql->functions.witness);
    sqlite3_free(sql->functions.list);
    sql->functions.witness = NULL;
    sql->functions.list = NULL;
}

static bool
list_is_current(kiln_sql *sql)
{
    sqlite3_stmt *witness = sql->functions.witness;

    if (witness == NULL || atomic_load(&sql->functions.may_change))
        return false;
    const bool has_run = sqlite3_step(witness) == SQLITE_ROW;

    sqlite3_reset(witness);
    return has_run && sqlite3_stmt_status(witness, SQLITE_STMTSTATUS_REPREPARE, 0) == 0;
}

/* After an error there is no list.  A statement would keep a program from closing its own
 * connection, so such a session gets no witness. */
static void
list_read(kiln_sql *sql)
{
    sqlite3_str *list = sqlite3_str_new(NULL);
    sqlite3_stmt *rows = NULL;
    int code = sqlite3_prepare_v2(sql->sqlite, "PRAGMA function_list", -1, &rows, NULL);

    sql_functions_forget(sql);
    atomic_store(&sql->functions.may_change, false);
    while (rows != NULL && (code = sqlite3_step(rows)) == SQLITE_ROW) {
        const char *name = (const char *)sqlite3_column_text(rows, LIST_NAME);
        const unsigned char *type = sqlite3_column_text(rows, LIST_TYPE);
        int entry = LISTED | (sqlite3_column_int(rows, LIST_BUILTIN) == 0 ? SQL_FUNCTION_ADDED : 0);

        if (name == NULL || type == NULL)
            break;
        if (sqlite3_column_int(rows, LIST_BUILTIN) == 0 && type[0] != 's')
            entry |= SQL_FUNCTION_AGGREGATES;
        else if (sqlite3_column_int(rows, LIST_BUILTIN) == 0 &&
                 (sqlite3_column_int(rows, LIST_FLAGS) & SQLITE_DETERMINISTIC) == 0)
            entry |= SQL_FUNCTION_VARIES;
        sqlite3_str_appendchar(list, 1, (char)entry);
        sqlite3_str_append(list, name, (int)strlen(name) + 1);
    }
    sqlite3_finalize(rows);
    sql->functions.list = sqlite3_str_finish(list);
    if (code != SQLITE_DONE)
        sql_functions_forget(sql);
    else if (sql->owns_sqlite)
        (void)sqlite3_prepare_v2(sql->sqlite, "SELECT 1", -1, &sql->functions.witness, NULL);
}

/* The first bytes of all entries with this name together; 0: there is none. */
static uint32_t
list_search(const char *list, const char *name)
{
    uint32_t found = 0;

    for (const char *at = list; at != NULL && *at != '\0'; at += strlen(at) + 1) {
        if (SQL_CHECK(NULL, (*at & ~SQL_FUNCTION_UNKNOWN) == LISTED) != KILN_OK)
            return SQL_FUNCTION_UNKNOWN;
        if ((at[1] | 0x20) == (name[0] | 0x20) && sqlite3_stricmp(at + 1, name) == 0)
            found |= (uint32_t)*at;
    }
    return found;
}

uint32_t
sql_function_traits(kiln_sql *sql, const struct sql_node *call)
{
    char name[SQL_NAME_BYTES];

    if (SQL_CHECK(NULL, call->kind == TREE_CALL) != KILN_OK)
        return SQL_FUNCTION_UNKNOWN;
    if ((sql->options.flags & KILN_SQL_UNTRUSTED) != 0 && sql->owns_sqlite)
        return 0; /* such a session has only the functions of kiln and SQLite */
    return sql_token_name(call->name, name) ? sql_function_name_traits(sql, name)
                                            : SQL_FUNCTION_UNKNOWN;
}

uint32_t
sql_function_name_traits(kiln_sql *sql, const char *name)
{
    if (sqlite3_strnicmp(name, "kiln$", 5) == 0)
        return 0;
    uint32_t found = list_is_current(sql) ? list_search(sql->functions.list, name) : 0;

    if (found == 0) {
        list_read(sql);
        found = list_search(sql->functions.list, name);
    }
    return found != 0 ? found & SQL_FUNCTION_UNKNOWN : SQL_FUNCTION_UNKNOWN;
}

/* As in SQLite, an added function precedes a built-in one, and an exact count of arguments precedes
 * any count.  Assume that it does after an error, and if the function may be added later. */
bool
sql_call_aggregates(kiln_sql *sql, const struct sql_node *call)
{
    char name[SQL_NAME_BYTES];
    int count = 0;

    if (call->kind != TREE_CALL || sql_call_is_plain(sql, call) ||
        !sql_token_name(call->name, name))
        return false;
    SQL_EACH_CHILD (argument, call)
        count += sql_node_is_value(argument) && argument->kind != TREE_STAR;
    char *query = sqlite3_mprintf(
        "SELECT coalesce((SELECT type <> 's' FROM pragma_function_list WHERE name = %Q "
        "COLLATE NOCASE AND (narg = %d OR narg < 0) ORDER BY builtin, narg DESC), 1)",
        name, count);
    const bool aggregates = sql_ask(sql, query) != 0;

    sqlite3_free(query);
    return aggregates;
}

bool
sql_node_aggregates(kiln_sql *sql, const struct sql_node *top)
{
    const struct sql_node *at = top;

    while (at != NULL) {
        if (at->kind == TREE_WINDOW || sql_call_aggregates(sql, at))
            return true;
        at = at->kind != TREE_QUERY && at->first != NULL ? at->first : sql_node_skip(top, at);
    }
    return false;
}
