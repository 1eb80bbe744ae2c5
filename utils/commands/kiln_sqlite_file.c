/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/commands/kiln_sqlite_file.c -- see kiln_sqlite_file.h.
 *
 * Each object is created from its own CREATE statement.  Values are bound as parameters, so none
 * passes through a text form.  Indexes and triggers come after all rows, so no trigger fires.
 */
#include "utils/commands/kiln_sqlite_file.h"

#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/mem.h"
#include "utils/base/kiln_sql_options.h"
#include "utils/formats/kiln_value.h"

enum { BUSY_MS = 10000 };

#define OBJECTS                                                                                    \
    "SELECT name, type, sql FROM sqlite_schema WHERE sql NOT NULL "                                \
    "AND name NOT LIKE 'sqlite\\_%' ESCAPE '\\'"
#define TABLES OBJECTS " AND type = 'table'"

struct copy {
    sqlite3 *file;
    kiln_sql *sql;
    struct utils_progress *progress;
    uint64_t done, total; /* rows */
};

/* ---- the two databases ----------------------------------------------------------------------- */

static ftk_status
file_status(sqlite3 *file, int code)
{
    if (code == SQLITE_OK || code == SQLITE_ROW || code == SQLITE_DONE)
        return FTK_OK;
    return FTK_FAIL(code == SQLITE_NOMEM                              ? FTK_NOMEM
                    : code == SQLITE_CORRUPT || code == SQLITE_NOTADB ? FTK_CORRUPT
                                                                      : FTK_IO,
                    "cannot read the SQLite file: %s", sqlite3_errmsg(file));
}

static ftk_status
session_status(const struct copy *copy, kiln_status status)
{
    return status == KILN_OK ? FTK_OK : FTK_FAIL(status, "%s", kiln_sql_error(copy->sql));
}

/* The text is from sqlite3_mprintf, and is freed. */
static ftk_status
file_prepare(sqlite3 *file, char *text, sqlite3_stmt **rows_out)
{
    int code = text != NULL ? sqlite3_prepare_v2(file, text, -1, rows_out, NULL) : SQLITE_NOMEM;

    sqlite3_free(text);
    return file_status(file, code);
}

/* Likewise.  It gives the first value of the result. */
static ftk_status
file_integer(sqlite3 *file, char *text, int64_t *integer_out)
{
    sqlite3_stmt *rows = NULL;
    ftk_status rc;

    *integer_out = 0;
    FTK_TRY(file_prepare(file, text, &rows));
    FTK_TRY(file_status(file, sqlite3_step(rows)));
    *integer_out = sqlite3_column_int64(rows, 0);
out:
    sqlite3_finalize(rows);
    return rc;
}

/* Run one statement in kiln; the text is freed.  *integer_out, unless NULL, is its first value. */
static ftk_status
session_run(const struct copy *copy, char *text, int64_t *integer_out)
{
    kiln_sql_statement *statement = NULL;
    const kiln_datum *row;
    ftk_status rc;

    FTK_TRY(text != NULL ? FTK_OK : FTK_FAIL(FTK_NOMEM, "out of memory for a statement"));
    FTK_TRY(
        session_status(copy, kiln_sql_prepare(copy->sql, text, strlen(text), NULL, &statement)));
    while (statement != NULL && (rc = kiln_sql_step(statement, &row)) == KILN_OK)
        if (integer_out != NULL)
            *integer_out = row[0].integer;
    rc = rc == KILN_NOTFOUND ? FTK_OK : session_status(copy, rc);
out:
    kiln_sql_finalize(statement);
    sqlite3_free(text);
    return rc;
}

/* `query` selects a name, a type and a text.  An error gets the first two. */
static ftk_status
objects_visit(struct copy *copy, const char *query,
              ftk_status (*visit)(struct copy *copy, const char *name, const char *text))
{
    sqlite3_stmt *rows = NULL;
    int code;
    ftk_status rc;

    FTK_TRY(file_prepare(copy->file, sqlite3_mprintf("%s", query), &rows));
    while ((code = sqlite3_step(rows)) == SQLITE_ROW) {
        const char *name = (const char *)sqlite3_column_text(rows, 0);
        const char *text = (const char *)sqlite3_column_text(rows, 2);

        FTK_TRY(name != NULL && text != NULL ? FTK_OK : file_status(copy->file, SQLITE_NOMEM));
        FTK_TRY(utils_error_at(visit(copy, name, text), "%s %.64s",
                               (const char *)sqlite3_column_text(rows, 1), name));
    }
    rc = file_status(copy->file, code);
out:
    sqlite3_finalize(rows);
    return rc;
}

/* ---- rows ------------------------------------------------------------------------------------ */

/* Is the rowid a value of its own, which a record id can hold?  Otherwise rows get new ids. */
static bool
keeps_rowids(sqlite3 *file, const char *table)
{
    int64_t keeps;

    return file_integer(
               file,
               sqlite3_mprintf("SELECT (SELECT min(_rowid_) > 0 FROM \"%w\") AND NOT EXISTS ("
                               "SELECT * FROM pragma_table_xinfo(%Q) WHERE lower(name) = '_rowid_' "
                               "OR pk AND 'pk' NOT IN (SELECT origin FROM pragma_index_list(%Q)))",
                               table, table, table),
               &keeps) == FTK_OK &&
           keeps != 0;
}

/* Generated columns are left out, because kiln computes them again. */
static ftk_status
statements_prepare(struct copy *copy, const char *table, sqlite3_stmt **select_out,
                   kiln_sql_statement **insert_out)
{
    bool rowids = keeps_rowids(copy->file, table);
    sqlite3_stmt *lists = NULL;
    const unsigned char *names;
    char *insert = NULL;
    ftk_status rc;

    FTK_TRY(file_prepare(copy->file,
                         sqlite3_mprintf("SELECT group_concat(printf('\"%%w\"', name)), "
                                         "group_concat('?') FROM pragma_table_xinfo(%Q) "
                                         "WHERE NOT hidden",
                                         table),
                         &lists));
    FTK_TRY(file_status(copy->file, sqlite3_step(lists)));
    names = sqlite3_column_text(lists, 0);
    FTK_TRY(file_prepare(copy->file,
                         sqlite3_mprintf("SELECT %s%s FROM \"%w\" NOT INDEXED", names,
                                         rowids ? ", _rowid_" : "", table),
                         select_out));
    insert = sqlite3_mprintf("INSERT OR ABORT INTO \"%w\"(%s%s) VALUES (%s%s)", table, names,
                             rowids ? ", _rowid_" : "", sqlite3_column_text(lists, 1),
                             rowids ? ", ?" : "");
    FTK_TRY(insert != NULL ? FTK_OK : FTK_FAIL(FTK_NOMEM, "out of memory for a statement"));
    rc =
        session_status(copy, kiln_sql_prepare(copy->sql, insert, strlen(insert), NULL, insert_out));
out:
    sqlite3_finalize(lists);
    sqlite3_free(insert);
    return rc;
}

/* False if memory is short. */
static bool
datum_read(sqlite3_stmt *row, int column, kiln_datum *datum_out)
{
    int type = sqlite3_column_type(row, column);
    const void *data;

    *datum_out = (kiln_datum){0};
    if (type == SQLITE_INTEGER)
        *datum_out = (kiln_datum){KILN_INT, .integer = sqlite3_column_int64(row, column)};
    if (type == SQLITE_FLOAT)
        *datum_out = (kiln_datum){KILN_DOUBLE, .real = sqlite3_column_double(row, column)};
    if (type != SQLITE_TEXT && type != SQLITE_BLOB)
        return true;
    data =
        type == SQLITE_TEXT ? sqlite3_column_text(row, column) : sqlite3_column_blob(row, column);
    *datum_out =
        (kiln_datum){type == SQLITE_TEXT ? KILN_TEXT : KILN_BYTES,
                     (uint32_t)sqlite3_column_bytes(row, column), .data = data != NULL ? data : ""};
    return data != NULL || sqlite3_errcode(sqlite3_db_handle(row)) != SQLITE_NOMEM;
}

static ftk_status
row_copy(struct copy *copy, sqlite3_stmt *row, kiln_datum *values, kiln_sql_statement *insert)
{
    int count = sqlite3_column_count(row);
    ftk_status rc;

    for (int i = 0; i < count; i++)
        if (!datum_read(row, i, &values[i]))
            return FTK_FAIL(FTK_NOMEM, "out of memory for a value");
    FTK_TRY(session_status(copy, kiln_sql_start(insert, values, (uint32_t)count)));
    rc = kiln_sql_step(insert, NULL);
    FTK_TRY(rc == KILN_NOTFOUND ? FTK_OK : session_status(copy, rc));
    (void)utils_progress_show(copy->progress, ++copy->done, copy->total);
    rc = utils_interrupt_status();
out:
    return rc;
}

static ftk_status
rows_copy(struct copy *copy, const char *table, const char *text)
{
    kiln_sql_statement *insert = NULL;
    sqlite3_stmt *select = NULL;
    kiln_datum *values = NULL;
    int code;
    ftk_status rc;

    (void)text;
    FTK_TRY(statements_prepare(copy, table, &select, &insert));
    FTK_TRY(FTK_NEW_ARRAY(&values, (size_t)sqlite3_column_count(select)));
    for (uint64_t number = 1; (code = sqlite3_step(select)) == SQLITE_ROW; number++)
        FTK_TRY(utils_error_at(row_copy(copy, select, values, insert), "row %" PRIu64, number));
    rc = file_status(copy->file, code);
out:
    ftk_free(values);
    kiln_sql_finalize(insert);
    sqlite3_finalize(select);
    return rc;
}

static ftk_status
rows_count(struct copy *copy, const char *table, const char *text)
{
    int64_t count;
    ftk_status rc =
        file_integer(copy->file, sqlite3_mprintf("SELECT count(*) FROM \"%w\"", table), &count);

    (void)text;
    copy->total += (uint64_t)count;
    return rc;
}

/* ---- the schema ------------------------------------------------------------------------------ */

static ftk_status
object_create(struct copy *copy, const char *name, const char *text)
{
    (void)name;
    return session_run(copy, sqlite3_mprintf("%s", text), NULL);
}

static ftk_status
sequence_copy(struct copy *copy, const char *table, const char *last)
{
    ftk_status rc;

    FTK_TRY(session_run(copy, sqlite3_mprintf("DELETE FROM sqlite_sequence WHERE name = %Q", table),
                        NULL));
    rc = session_run(
        copy, sqlite3_mprintf("INSERT INTO sqlite_sequence VALUES (%Q, %s)", table, last), NULL);
out:
    return rc;
}

static ftk_status
sequences_copy(struct copy *copy)
{
    if (sqlite3_table_column_metadata(copy->file, "main", "sqlite_sequence", NULL, NULL, NULL, NULL,
                                      NULL, NULL) == SQLITE_ERROR)
        return FTK_OK; /* there is no such table */
    return objects_visit(
        copy,
        "SELECT name, 'the sequence of', CAST(seq AS INTEGER) FROM sqlite_sequence "
        "WHERE seq NOT NULL AND name IN (SELECT name FROM (" TABLES "))",
        sequence_copy);
}

/* 0 means that the number is not set. */
static ftk_status
number_copy(struct copy *copy, const char *pragma)
{
    int64_t wanted, present = 0;
    ftk_status rc;

    FTK_TRY(file_integer(copy->file, sqlite3_mprintf("PRAGMA %s", pragma), &wanted));
    FTK_TRY(session_run(copy, sqlite3_mprintf("PRAGMA %s", pragma), &present));
    if (wanted != 0 && present == 0)
        rc =
            session_run(copy, sqlite3_mprintf("PRAGMA %s = %lld", pragma, (long long)wanted), NULL);
    else if (wanted != 0 && present != wanted)
        rc = FTK_FAIL(FTK_EXISTS, "the file has %s %" PRId64 ", but the database has %" PRId64,
                      pragma, wanted, present);
out:
    return rc;
}

ftk_status
utils_sqlite_file_copy(sqlite3 *file, kiln_db *db, kiln_txn *txn, struct utils_progress *progress,
                       uint64_t *rows_out)
{
    kiln_sql_options options = utils_sql_options();
    struct copy copy = {.file = file, .progress = progress};
    ftk_status rc;

    *rows_out = 0;
    FTK_TRY(session_status(&copy, kiln_sql_open(db, &options, &copy.sql)));
    FTK_TRY(session_status(&copy, kiln_sql_use(copy.sql, txn)));
    FTK_TRY(progress->wanted ? objects_visit(&copy, TABLES, rows_count) : FTK_OK);
    FTK_TRY(number_copy(&copy, "user_version"));
    FTK_TRY(number_copy(&copy, "application_id"));
    FTK_TRY(objects_visit(&copy, TABLES " ORDER BY rowid", object_create));
    FTK_TRY(objects_visit(&copy, TABLES " ORDER BY rowid", rows_copy));
    FTK_TRY(sequences_copy(&copy));
    FTK_TRY(objects_visit(&copy, OBJECTS " AND type <> 'table' ORDER BY type = 'trigger', rowid",
                          object_create));
    FTK_TRY(session_status(&copy, kiln_sql_use(copy.sql, NULL)));
    *rows_out = copy.done;
out:
    kiln_sql_close(copy.sql);
    return rc;
}

/* ---- opening --------------------------------------------------------------------------------- */

bool
utils_is_sqlite_file(int fd)
{
    static const char header[] = "SQLite format 3";
    char start[sizeof(header)];

    return pread(fd, start, sizeof(start), 0) == (ssize_t)sizeof(start) &&
           memcmp(start, header, sizeof(header)) == 0;
}

static ftk_status
virtual_refuse(struct copy *copy, const char *name, const char *text)
{
    (void)copy, (void)name, (void)text;
    return FTK_FAIL(FTK_UNSUPPORTED, "kiln has no virtual tables; drop it, and the triggers that "
                                     "use it, in a copy of the file");
}

ftk_status
utils_sqlite_file_open(const char *path, sqlite3 **file_out)
{
    int code = sqlite3_open_v2(path, file_out, SQLITE_OPEN_READONLY | SQLITE_OPEN_NOMUTEX, NULL);
    struct copy copy = {.file = *file_out};
    int64_t page_size;
    struct stat info;
    ftk_status rc;

    FTK_TRY(file_status(copy.file, code));
    sqlite3_db_config(copy.file, SQLITE_DBCONFIG_DEFENSIVE, 1, NULL);
    sqlite3_db_config(copy.file, SQLITE_DBCONFIG_ENABLE_VIEW, 0, NULL);
    sqlite3_busy_timeout(copy.file, BUSY_MS);
    FTK_TRY(file_status(copy.file, sqlite3_exec(copy.file, "PRAGMA cell_size_check = ON; BEGIN",
                                                NULL, NULL, NULL)));
    FTK_TRY(objects_visit(&copy, TABLES " AND coalesce(rootpage, 0) = 0", virtual_refuse));
    FTK_TRY(file_integer(copy.file, sqlite3_mprintf("PRAGMA page_size"), &page_size));
    /* SQLite would read the missing part of a page as zeros, and its rows as NULL. */
    if (stat(path, &info) == 0 && page_size > 0 && info.st_size % page_size != 0)
        rc = FTK_FAIL(FTK_CORRUPT, "the SQLite file is truncated: it ends inside a page");
out:
    return rc;
}
