/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/expiry/expiry_sql.c -- refuses expiry where a delete would have to run SQL.
 *
 * The duty deletes records directly, so it fires no trigger and obeys no foreign key.  Expiry can
 * be turned on without the SQL library, so this file reads the stored statements itself
 * (docs/internals/format.md).  SQLite has already accepted them, so it only needs their tokens.
 */
#include <string.h>

#include "engine/records/expiry/expiry_internal.h"
#include "engine/records/store/stored_sql.h"

/* A row of kiln.sql has a CREATE TABLE statement. */
static ftk_status
table_check(kiln_slice key, struct stored_sql *tokens, const char *table)
{
    while (stored_sql_next(tokens))
        if (stored_sql_is_keyword(tokens, "REFERENCES") && stored_sql_next(tokens) &&
            stored_sql_names_match(tokens->text, table))
            return FTK_FAIL(FTK_STATE,
                            "'%.80s' cannot have both expiry and a foreign key that refers to it "
                            "(in '%.*s'), because expiry does not enforce foreign keys",
                            table, key.size < 80 ? (int)key.size : 80, (const char *)key.data);
    return FTK_OK;
}

static ftk_status
trigger_check(kiln_slice key, struct stored_sql *tokens, const char *table)
{
    const char *name, *own;

    if (key.size < 8 || memcmp(key.data, "trigger/", 8) != 0)
        return FTK_OK;
    if (!stored_sql_object(tokens, &name, &own))
        return FTK_OK;
    while (stored_sql_names_match(own, table) && stored_sql_next(tokens) &&
           !stored_sql_is_keyword(tokens, "ON"))
        if (stored_sql_is_keyword(tokens, "DELETE"))
            return FTK_FAIL(FTK_STATE,
                            "'%.80s' cannot have both expiry and the DELETE trigger '%.80s', "
                            "because expiry fires no triggers",
                            table, name);
    return FTK_OK;
}

ftk_status
expiry_sql_row_check(bool is_declaration, kiln_slice key, kiln_slice value, const char *table)
{
    const char *text = value.size > 0 ? value.data : "";
    struct stored_sql tokens = {.at = text, .end = text + value.size};

    return is_declaration ? table_check(key, &tokens, table) : trigger_check(key, &tokens, table);
}

static ftk_status
rows_check(kiln_txn *txn, bool is_declaration, const char *table)
{
    kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(kiln_coll_open(txn, is_declaration ? "kiln.sql" : "kiln.schema", 0, &coll));
    FTK_TRY(kiln_cursor_open(txn, coll, 0, &cursor));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, &value));
        FTK_TRY(expiry_sql_row_check(is_declaration, key, value, table));
    }
out:
    kiln_cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
expiry__sql_check(kiln_txn *txn, const char *table)
{
    const ftk_status rc = rows_check(txn, true, table);

    return rc != FTK_OK ? rc : rows_check(txn, false, table);
}
