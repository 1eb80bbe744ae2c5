/* SPDX-License-Identifier: Apache-2.0 */
/* sql/schema/sql_statistics.c -- see sql/schema/sql_statistics.h and docs/internals/format.md. */
#include "sql/schema/sql_statistics.h"

#include "sql/rewrite/sql_rewrite.h"
#include "sql/schema/sql_ddl.h"

#include <stdlib.h>

#define COLLECTION "kiln.statistics"

enum { TEXTS = SQL_STAT1_KEY, KEY_BYTES = 16 };

/* ---- the stored rows ------------------------------------------------------------------------- */

/* *coll_out is 0 if there is none. */
static kiln_status
collection_find(kiln_sql *sql, kiln_coll *coll_out)
{
    const kiln_status rc = kiln_coll_open(sql->txn, COLLECTION, 0, coll_out);

    *coll_out = rc == KILN_OK ? *coll_out : 0;
    return rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
}

/* The texts are borrowed from the cursor.  Any that are missing are null. */
static kiln_status
row_read(kiln_cursor *cursor, kiln_datum row_out[TEXTS + 1])
{
    kiln_slice key, value;
    const kiln_status rc = kiln_cursor_item(cursor, &key, &value);

    if (rc != KILN_OK)
        return rc;
    const char *bytes = value.data;
    for (size_t i = 0, at = 0; i < TEXTS; i++) {
        const size_t size = at < value.size ? strnlen(bytes + at, value.size - at) : 0;

        row_out[i] = (kiln_datum){0};
        if (size > 0)
            row_out[i] =
                (kiln_datum){.type = KILN_TEXT, .size = (uint32_t)size - 1, .data = bytes + at + 1};
        at += size + 1;
    }
    row_out[TEXTS] = (kiln_datum){.type = KILN_TEXT, .size = (uint32_t)key.size, .data = key.data};
    return KILN_OK;
}

static kiln_status
key_next(kiln_sql *sql, kiln_coll coll, char key_out[KEY_BYTES + 1])
{
    kiln_cursor *cursor = NULL;
    kiln_slice last = {0};
    kiln_status rc;

    memset(key_out, 0, KEY_BYTES + 1);
    SQL_KILN(sql, kiln_cursor_open(sql->txn, coll, 0, &cursor));
    if ((rc = kiln_cursor_last(cursor)) == KILN_OK)
        rc = kiln_cursor_item(cursor, &last, NULL);
    SQL_KILN(sql, rc == KILN_NOTFOUND ? KILN_OK : rc);
    if (last.size == KEY_BYTES)
        memcpy(key_out, last.data, KEY_BYTES);
    sqlite3_snprintf(KEY_BYTES + 1, key_out, "%016llx", strtoull(key_out, NULL, 16) + 1);
out:
    kiln_cursor_close(cursor);
    return rc;
}

/* A key of NULL appends the row. */
static kiln_status
row_put(kiln_sql *sql, kiln_coll coll, const kiln_datum *key, const char *const texts[TEXTS])
{
    sqlite3_str *value = sqlite3_str_new(NULL);
    char next[KEY_BYTES + 1];
    kiln_status rc;

    SQL_TRY(SQL_CHECK(sql, coll != 0));
    for (size_t i = 0; i < TEXTS; i++) {
        if (texts[i] != NULL)
            sqlite3_str_appendf(value, "'%s", texts[i]);
        sqlite3_str_appendchar(value, 1, '\0');
    }
    SQL_TRY(sqlite3_str_errcode(value) != SQLITE_OK ? sql_no_memory(sql) : KILN_OK);
    SQL_TRY(key == NULL ? key_next(sql, coll, next) : KILN_OK);
    SQL_KILN(sql, kiln_put(sql->txn, coll, key != NULL ? key->data : next,
                           key != NULL ? key->size : KEY_BYTES, sqlite3_str_value(value),
                           (size_t)sqlite3_str_length(value), KILN_PUT_REPLACE));
out:
    sqlite3_free(sqlite3_str_finish(value));
    return rc;
}

kiln_status
sql_statistics_exist(kiln_sql *sql, bool *exists_out)
{
    kiln_coll coll = 0;
    const kiln_status rc = sql_has_file_defaults(sql) ? collection_find(sql, &coll) : KILN_OK;

    *exists_out = coll != 0;
    return rc;
}

kiln_status
sql_statistics_drop(kiln_sql *sql)
{
    kiln_coll coll;
    const kiln_status rc = collection_find(sql, &coll);

    return coll != 0 ? sql_kiln(sql, kiln_coll_drop(sql->txn, coll)) : rc;
}

/* Adds all rows to `rows`.  If that is NULL, it deletes those that have `name` in a column. */
static kiln_status
rows_scan(kiln_sql *sql, struct sql_rows *rows, enum sql_stat1_column column, const char *name)
{
    kiln_cursor *cursor = NULL;
    kiln_datum row[TEXTS + 1];
    kiln_coll coll;
    kiln_status rc = collection_find(sql, &coll);

    if (coll == 0)
        return rc;
    SQL_KILN(sql, kiln_cursor_open(sql->txn, coll, 0, &cursor));
    for (rc = kiln_cursor_first(cursor); rc == KILN_OK; rc = kiln_cursor_next(cursor)) {
        SQL_KILN(sql, row_read(cursor, row));
        if (rows != NULL)
            SQL_TRY(sql_rows_add(sql, rows, row, TEXTS + 1));
        else if (row[column].type == KILN_TEXT && row[column].size == strlen(name) &&
                 sqlite3_strnicmp(row[column].data, name, (int)row[column].size) == 0)
            SQL_KILN(sql, kiln_cursor_delete(cursor));
    }
    rc = sql_kiln(sql, rc == KILN_NOTFOUND ? KILN_OK : rc);
out:
    kiln_cursor_close(cursor);
    return rc;
}

kiln_status
sql_statistics_forget(kiln_sql *sql, enum sql_stat1_column column, const char *name)
{
    SQL_REQUIRE(sql, column == SQL_STAT1_TABLE || column == SQL_STAT1_INDEX);
    return rows_scan(sql, NULL, column, name);
}

kiln_status
sql_statistics_fill(struct sql_scan *scan)
{
    if (scan->sql->owns_sqlite && !sql_has_file_defaults(scan->sql))
        return KILN_OK;
    return rows_scan(scan->sql, scan->rows, 0, "");
}

kiln_status
sql_statistics_change(kiln_sql *sql, const kiln_datum *old, sqlite3_value **values)
{
    const char *texts[TEXTS];
    kiln_coll coll;
    kiln_status rc;

    if (!sql_has_file_defaults(sql))
        return KILN_OK;
    SQL_TRY(collection_find(sql, &coll));
    if (coll == 0)
        SQL_TRY(sql_fail(sql, KILN_INVALID, "no such table: " SQL_STAT1));
    if (values == NULL) {
        SQL_TRY(SQL_CHECK(sql, old != NULL));
        SQL_KILN(sql, kiln_delete(sql->txn, coll, old[TEXTS].data, old[TEXTS].size));
        goto out;
    }
    for (size_t i = 0; i < TEXTS; i++) {
        texts[i] = (const char *)sqlite3_value_text(values[i]);
        if (texts[i] == NULL && sqlite3_value_type(values[i]) != SQLITE_NULL)
            SQL_TRY(sql_no_memory(sql));
    }
    rc = row_put(sql, coll, old != NULL ? &old[TEXTS] : NULL, texts);
out:
    return rc;
}

/* ---- ANALYZE --------------------------------------------------------------------------------- */

struct analysis {
    kiln_sql *sql;
    kiln_coll coll;
    struct sql_table *table;
    const char *only; /* the name of an index; NULL: all of the table's */
};

/* Counts the distinct values of `keys`, or with NULL the rows.  `source` follows FROM. */
static kiln_status
count_ask(kiln_sql *sql, const char *keys, const char *source, int64_t *count_out)
{
    char *text = keys != NULL ? sqlite3_mprintf("SELECT count(*) FROM (SELECT DISTINCT %s FROM %s)",
                                                keys, source)
                              : sqlite3_mprintf("SELECT count(*) FROM %s", source);
    sqlite3_stmt *row = NULL;
    kiln_status rc;

    *count_out = 0;
    SQL_TRY(sql_prepare_owned(sql, text, &row));
    SQL_TRY(sql_sqlite(sql, sql->sqlite, sqlite3_step(row)));
    *count_out = sqlite3_column_int64(row, 0);
out:
    sqlite3_finalize(row);
    return rc;
}

/* The rows for each value, rounded up.  As in SQLite, an average of up to 1.1 counts as 1. */
static long long
average_of(int64_t count, int64_t distinct)
{
    return distinct == 0 || count * 10 <= distinct * 11 ? 1 : (count + distinct - 1) / distinct;
}

/* Appends the average for each prefix of the keys.  `text` is the CREATE INDEX, or NULL. */
static kiln_status
averages_add(kiln_sql *sql, const char *index, const struct sql_index_spans *spans,
             const char *source, int64_t count, sqlite3_str *stat)
{
    sqlite3_str *keys = sqlite3_str_new(NULL);
    sqlite3_stmt *parts = NULL;
    int64_t distinct;
    kiln_status rc;
    int code;

    SQL_TRY(sql_shadow_ask(sql, sql->sqlite,
                           "SELECT format('\"%w\"', name), format('\"%w\"', coll), cid < 0 "
                           "FROM main.pragma_index_xinfo(?1, 'main') WHERE key",
                           index, &parts));
    for (int i = 0; (code = sqlite3_step(parts)) == SQLITE_ROW; i++) {
        const char *column = (const char *)sqlite3_column_text(parts, 0);
        const char *collation = (const char *)sqlite3_column_text(parts, 1);

        sqlite3_str_appendall(keys, i > 0 ? ", " : "");
        if (sqlite3_column_int(parts, 2) && (uint32_t)i < spans->count)
            sqlite3_str_appendf(keys, "(%.*s\n) COLLATE %s", SQL_SPAN(spans->keys[i]), collation);
        else
            sqlite3_str_appendf(keys, "%s COLLATE %s", column, collation);
        if (column == NULL || collation == NULL || sqlite3_str_errcode(keys) != SQLITE_OK)
            SQL_TRY(sql_no_memory(sql));
        SQL_TRY(count_ask(sql, sqlite3_str_value(keys), source, &distinct));
        sqlite3_str_appendf(stat, " %lld", average_of(count, distinct));
    }
    rc = sql_sqlite(sql, sql->sqlite, code);
out:
    sqlite3_finalize(parts);
    sqlite3_free(sqlite3_str_finish(keys));
    return rc;
}

/* Stores the row of an index, or with NULL that of the table.  `shown` is its name there. */
static kiln_status
index_analyze(const struct analysis *analysis, const char *index, const char *shown)
{
    kiln_sql *sql = analysis->sql;
    const char *table = analysis->table->name;
    const char *text = index != NULL ? sql_index_stored(analysis->table, index) : NULL;
    sqlite3_str *stat = sqlite3_str_new(NULL);
    struct sql_index_spans spans;
    char *source = NULL;
    int64_t count;
    kiln_status rc;

    SQL_TRY(sql_index_spans_find(sql, text, &spans));
    source = spans.condition.text != NULL
                 ? sqlite3_mprintf("main.\"%w\" WHERE %.*s", table, SQL_SPAN(spans.condition))
                 : sqlite3_mprintf("main.\"%w\"", table);
    SQL_TRY(source != NULL ? count_ask(sql, NULL, source, &count) : sql_no_memory(sql));
    if (count == 0)
        goto out;
    sqlite3_str_appendf(stat, "%lld", (long long)count);
    if (index != NULL)
        SQL_TRY(averages_add(sql, index, &spans, source, count, stat));
    SQL_TRY(sqlite3_str_errcode(stat) != SQLITE_OK ? sql_no_memory(sql) : KILN_OK);
    rc =
        row_put(sql, analysis->coll, NULL, (const char *[]){table, shown, sqlite3_str_value(stat)});
out:
    sqlite3_free(source);
    sqlite3_free(sqlite3_str_finish(stat));
    return rc;
}

/* A table gets a row of its own unless one of its indexes has all rows. */
static kiln_status
table_analyze(const struct analysis *analysis)
{
    kiln_sql *sql = analysis->sql;
    const struct sql_table *table = analysis->table;
    sqlite3_stmt *indexes = NULL;
    bool is_counted = analysis->only != NULL;
    kiln_status rc;
    int code;

    SQL_TRY(sql_table_load(analysis->table));
    SQL_TRY(sql_shadow_ask(
        sql, sql->sqlite,
        "SELECT name, origin = 'pk', partial FROM main.pragma_index_list(?1, 'main')", table->name,
        &indexes));
    while ((code = sqlite3_step(indexes)) == SQLITE_ROW) {
        const char *name = (const char *)sqlite3_column_text(indexes, 0);
        const bool is_table = table->without_rowid && sqlite3_column_int(indexes, 1);

        SQL_TRY(name != NULL ? KILN_OK : sql_no_memory(sql));
        is_counted |= !sqlite3_column_int(indexes, 2);
        if (analysis->only == NULL || sqlite3_stricmp(analysis->only, name) == 0)
            SQL_TRY(index_analyze(analysis, name, is_table ? table->name : name));
    }
    SQL_TRY(sql_sqlite(sql, sql->sqlite, code));
    if (!is_counted)
        rc = index_analyze(analysis, NULL, NULL);
out:
    sqlite3_finalize(indexes);
    return rc;
}

/* As in a small schema of SQLite, the newest table comes first. */
kiln_status
sql_statistics_gather(kiln_sql *sql, const char *name, kiln_container container)
{
    struct analysis analysis = {.sql = sql};
    kiln_status rc;

    SQL_REQUIRE(sql, sql_has_file_defaults(sql) && (name != NULL || container == 0));
    SQL_TRY(sql_refresh(sql));
    SQL_KILN(sql, kiln_coll_open(sql->txn, COLLECTION, KILN_COLL_CREATE, &analysis.coll));
    if (name == NULL) {
        SQL_KILN(sql, kiln_coll_clear(sql->txn, analysis.coll));
    } else {
        analysis.only = sql_table_find(sql, name) == NULL ? name : NULL;
        SQL_TRY(sql_statistics_forget(
            sql, analysis.only != NULL ? SQL_STAT1_INDEX : SQL_STAT1_TABLE, name));
    }
    for (size_t i = sql->table_count; i-- > 0 && rc == KILN_OK;) {
        analysis.table = sql->tables_by_container[i];
        if (name != NULL && analysis.table->container != container)
            continue;
        analysis.table->references++; /* a query may replace the table */
        rc = table_analyze(&analysis);
        sql_table_release(analysis.table);
    }
out:
    return rc;
}
