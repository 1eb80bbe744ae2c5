/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/commands/kiln_sqlite_file.c -- see kiln_sqlite_file.h.
 *
 * Each object is created from its own CREATE statement.  Values are bound as parameters, so none
 * passes through a text form.  Indexes and triggers come after all rows, so no trigger fires.
 *
 * A table first gets kiln's strict types.  If they refuse or change a value, the table is created
 * again with flexible types, and its copy restarts.
 */
#include "utils/commands/kiln_sqlite_file.h"

#include <inttypes.h>
#include <math.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/mem.h"
#include "load/base/kiln_value.h"
#include "sql/sql_common.h"
#include "utils/base/kiln_sql_options.h"
#include "utils/commands/kiln_sqlite_schema.h"

enum { BUSY_MS = 10000 };

#define OBJECTS                                                                                    \
    "SELECT name, type, sql, tbl_name FROM sqlite_schema WHERE sql NOT NULL "                      \
    "AND name NOT LIKE 'sqlite\\_%' ESCAPE '\\'"
#define TABLES OBJECTS " AND type = 'table'"
#define ALL(type) OBJECTS " AND type = '" type "' ORDER BY rowid"

struct copy {
    sqlite3 *file, *model;
    kiln_sql *sql;
    struct ftk_buffer *notes;
    struct ftk_buffer text;    /* the converted definition of the current object */
    struct ftk_buffer working; /* a byte for each view and trigger: does it compile in SQLite? */
    struct utils_progress *progress;
    uint64_t done, total; /* rows */
    int64_t has_words;    /* the schema has the text 'true' or 'false' */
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

/* `query` selects a name, a type, a text and a table.  An error gets the first two. */
static ftk_status
objects_visit(struct copy *copy, const char *query,
              ftk_status (*visit)(struct copy *copy, const struct utils_sqlite_object *object))
{
    sqlite3_stmt *rows = NULL;
    int code;
    ftk_status rc;

    FTK_TRY(file_prepare(copy->file, sqlite3_mprintf("%s", query), &rows));
    while ((code = sqlite3_step(rows)) == SQLITE_ROW) {
        struct utils_sqlite_object object = {.name = (const char *)sqlite3_column_text(rows, 0),
                                             .type = (const char *)sqlite3_column_text(rows, 1),
                                             .text = (const char *)sqlite3_column_text(rows, 2),
                                             .table = (const char *)sqlite3_column_text(rows, 3)};

        if (object.name == NULL || object.type == NULL || object.text == NULL ||
            object.table == NULL)
            FTK_TRY(file_status(copy->file, SQLITE_NOMEM));
        FTK_TRY(load_error_at(visit(copy, &object), "%s %.64s", object.type, object.name));
        FTK_TRY(utils_interrupt_status());
    }
    rc = file_status(copy->file, code);
out:
    sqlite3_finalize(rows);
    return rc;
}

/* ---- rows ------------------------------------------------------------------------------------ */

/* What may change a value on its way into a column. */
enum conversion {
    NONE,
    TO_TEXT,   /* TEXT affinity: a number */
    TO_REAL,   /* REAL affinity: a text that looks like a number */
    TO_NUMBER, /* INTEGER or NUMERIC affinity: such a text, or a double without a fraction */
    OF_KILN    /* BOOLEAN, INSTANT, DOCUMENT or ARRAY: any text */
};

struct rows {
    const char *table;
    sqlite3_stmt *select;
    kiln_sql_statement *insert;
    kiln_sql_statement *echo; /* the same insert, which returns the values as they are stored */
    uint8_t *conversions;     /* for each column */
    kiln_datum *values;
    int count, given; /* the columns of `select`; those that are not generated, which come first */
};

/* The name that reads the table's rowids; NULL if they are its key, or cannot be read. */
static ftk_status
rowid_choose(sqlite3 *file, const char *table, const char **name_out)
{
    static const char *const names[] = {"_rowid_", "rowid", "oid"};
    int64_t lacks, lowest;
    ftk_status rc;

    *name_out = NULL;
    FTK_TRY(file_integer(file,
                         sqlite3_mprintf("SELECT (SELECT wr FROM pragma_table_list(%Q)) OR EXISTS ("
                                         "SELECT * FROM pragma_table_xinfo(%Q) WHERE pk AND 'pk' "
                                         "NOT IN (SELECT origin FROM pragma_index_list(%Q)))",
                                         table, table, table),
                         &lacks));
    for (size_t i = 0; i < sizeof(names) / sizeof(*names) && lacks == 0 && *name_out == NULL; i++) {
        int64_t hidden;

        FTK_TRY(file_integer(
            file,
            sqlite3_mprintf("SELECT count(*) FROM pragma_table_xinfo(%Q) WHERE lower(name) = %Q",
                            table, names[i]),
            &hidden));
        *name_out = hidden == 0 ? names[i] : NULL;
    }
    if (*name_out == NULL)
        goto out;
    FTK_TRY(file_integer(
        file, sqlite3_mprintf("SELECT coalesce(min(%s), 1) FROM \"%w\"", *name_out, table),
        &lowest));
    if (lowest <= 0)
        rc = FTK_FAIL(FTK_UNSUPPORTED,
                      "it has the rowid %" PRId64 ", but kiln's rowids are positive; in a copy of "
                      "the file, change that rowid or give the table an INTEGER PRIMARY KEY",
                      lowest);
out:
    return rc;
}

static bool
is_like_any(const char *type, const char *const *patterns)
{
    while (*patterns != NULL && sqlite3_strlike(*patterns, type, 0) != 0)
        patterns++;
    return *patterns != NULL;
}

static enum conversion
conversion_of(const char *type)
{
    static const char *const own[] = {"BOOL%", "INSTANT%", "DOCUMENT%", "%ARRAY", "%]", NULL};
    static const char *const texts[] = {"%CHAR%", "%CLOB%", "%TEXT%", NULL};
    static const char *const reals[] = {"%REAL%", "%FLOA%", "%DOUB%", NULL};

    if (type == NULL || type[0] == '\0')
        return NONE;
    if (is_like_any(type, own))
        return OF_KILN;
    if (sqlite3_strlike("%INT%", type, 0) == 0)
        return TO_NUMBER;
    if (is_like_any(type, texts))
        return TO_TEXT;
    if (sqlite3_strlike("%BLOB%", type, 0) == 0)
        return NONE;
    return is_like_any(type, reals) ? TO_REAL : TO_NUMBER;
}

static ftk_status
session_prepare(struct copy *copy, char *text, kiln_sql_statement **statement_out)
{
    ftk_status rc = text == NULL
                        ? FTK_FAIL(FTK_NOMEM, "out of memory for a statement")
                        : session_status(copy, kiln_sql_prepare(copy->sql, text, strlen(text), NULL,
                                                                statement_out));

    sqlite3_free(text);
    return rc;
}

/* Generated columns are only compared, because kiln computes them again. */
static ftk_status
rows_prepare(struct copy *copy, struct rows *rows)
{
    sqlite3_stmt *lists = NULL;
    const unsigned char *given, *generated;
    const char *rowid;
    char *insert = NULL;
    ftk_status rc;

    FTK_TRY(rowid_choose(copy->file, rows->table, &rowid));
    FTK_TRY(file_prepare(
        copy->file,
        sqlite3_mprintf(
            "WITH c AS (SELECT printf('\"%%w\"', name) name, hidden FROM "
            "pragma_table_xinfo(%Q) UNION ALL SELECT %Q, 0 WHERE %d) SELECT "
            "group_concat(name), group_concat('?'), count(*), (SELECT "
            "group_concat(',' || name, '') FROM c WHERE hidden) FROM c WHERE NOT hidden",
            rows->table, rowid, rowid != NULL),
        &lists));
    FTK_TRY(file_status(copy->file, sqlite3_step(lists)));
    given = sqlite3_column_text(lists, 0);
    generated = sqlite3_column_text(lists, 3);
    FTK_TRY(file_prepare(
        copy->file,
        sqlite3_mprintf("SELECT %s%s FROM \"%w\" NOT INDEXED", given, generated, rows->table),
        &rows->select));
    rows->count = sqlite3_column_count(rows->select);
    rows->given = sqlite3_column_int(lists, 2);
    FTK_ASSERT(rows->given <= rows->count);
    FTK_TRY(FTK_NEW_ARRAY(&rows->values, (size_t)rows->count));
    FTK_TRY(FTK_NEW_ARRAY(&rows->conversions, (size_t)rows->count));
    for (int i = 0; i < rows->count; i++)
        rows->conversions[i] = (uint8_t)conversion_of(sqlite3_column_decltype(rows->select, i));
    insert = sqlite3_mprintf("INSERT OR ABORT INTO \"%w\"(%s) VALUES (%s)", rows->table, given,
                             sqlite3_column_text(lists, 1));
    FTK_TRY(insert != NULL ? FTK_OK : FTK_FAIL(FTK_NOMEM, "out of memory for a statement"));
    FTK_TRY(session_prepare(copy, sqlite3_mprintf("%s", insert), &rows->insert));
    rc = session_prepare(copy, sqlite3_mprintf("%s RETURNING %s%s", insert, given, generated),
                         &rows->echo);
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

/* It may say so wrongly.  It rejects a date or a word within a few bytes. */
static bool
may_be_number(const char *text, size_t size)
{
    for (size_t i = 0; i < size; i++)
        if (text[i] == '-' ? i > 0 && text[i - 1] >= '0' && text[i - 1] <= '9'
                           : text[i] == '/' || text[i] == ',' ||
                                 ((uint8_t)text[i] > '9' && (text[i] | 0x20) != 'e'))
            return false;
    return size > 0;
}

/* A file has such a value for SQLite's own affinities only if its schema was edited. */
static bool
may_change(enum conversion conversion, const kiln_datum *value)
{
    if (value->type == KILN_INT)
        return conversion == TO_TEXT;
    if (value->type == KILN_DOUBLE && conversion == TO_NUMBER)
        return value->real == trunc(value->real);
    if (value->type == KILN_DOUBLE)
        return conversion == TO_TEXT || conversion == OF_KILN;
    if (value->type != KILN_TEXT || conversion == NONE || conversion == TO_TEXT)
        return false;
    return conversion == OF_KILN || may_be_number(value->data, value->size);
}

static bool
is_same(const kiln_datum *a, const kiln_datum *b)
{
    if (a->type != b->type)
        return false;
    if (a->type == KILN_TEXT || a->type == KILN_BYTES)
        return ftk_bytes_compare(a->data, a->size, b->data, b->size) == 0;
    return a->type == KILN_DOUBLE ? a->real == b->real
                                  : a->type != KILN_INT || a->integer == b->integer;
}

static ftk_status
row_copy(struct copy *copy, const struct rows *rows)
{
    kiln_sql_statement *insert = rows->insert;
    const kiln_datum *stored;
    ftk_status rc;

    for (int i = 0; i < rows->count; i++) {
        if (!datum_read(rows->select, i, &rows->values[i]))
            return FTK_FAIL(FTK_NOMEM, "out of memory for a value");
        if (may_change(rows->conversions[i], &rows->values[i]))
            insert = rows->echo;
    }
    FTK_TRY(session_status(copy, kiln_sql_start(insert, rows->values, (uint32_t)rows->given)));
    while ((rc = kiln_sql_step(insert, &stored)) == KILN_OK)
        for (uint32_t i = 0; i < kiln_sql_column_count(insert); i++)
            if (!is_same(&stored[i], &rows->values[i]))
                FTK_TRY(FTK_FAIL(FTK_CONSTRAINT, "the type of column %.64s would change its value",
                                 sqlite3_column_name(rows->select, (int)i)));
    FTK_TRY(rc == KILN_NOTFOUND ? FTK_OK : session_status(copy, rc));
    (void)utils_progress_show(copy->progress, ++copy->done, copy->total);
    rc = utils_interrupt_status();
out:
    return rc;
}

static ftk_status
rows_copy(struct copy *copy, const char *table)
{
    struct rows rows = {.table = table};
    int code;
    ftk_status rc;

    FTK_TRY(rows_prepare(copy, &rows));
    for (uint64_t number = 1; (code = sqlite3_step(rows.select)) == SQLITE_ROW; number++)
        FTK_TRY(load_error_at(row_copy(copy, &rows), "row %" PRIu64, number));
    rc = file_status(copy->file, code);
out:
    ftk_free(rows.values);
    ftk_free(rows.conversions);
    kiln_sql_finalize(rows.insert);
    kiln_sql_finalize(rows.echo);
    sqlite3_finalize(rows.select);
    return rc;
}

static ftk_status
rows_count(struct copy *copy, const struct utils_sqlite_object *table)
{
    int64_t count;
    ftk_status rc = file_integer(
        copy->file, sqlite3_mprintf("SELECT count(*) FROM \"%w\"", table->name), &count);

    copy->total += (uint64_t)count;
    return rc;
}

/* ---- the schema ------------------------------------------------------------------------------ */

static ftk_status
object_model(struct copy *copy, const struct utils_sqlite_object *object)
{
    return utils_sqlite_model_add(copy->model, object);
}

static ftk_status
text_run(struct copy *copy)
{
    return session_run(copy, sqlite3_mprintf("%s", (const char *)copy->text.bytes), NULL);
}

static ftk_status
flexible_create(struct copy *copy, const char *table, const char *reason)
{
    ftk_status rc;

    ftk_buffer_printf(copy->notes, "table %s: it gets flexible types, for %s\n", table, reason);
    FTK_TRY(session_run(copy, sqlite3_mprintf("PRAGMA sqlite_defaults = ON"), NULL));
    FTK_TRY(text_run(copy));
    rc = session_run(copy, sqlite3_mprintf("PRAGMA sqlite_defaults = OFF"), NULL);
out:
    return rc;
}

static bool
may_be_about_types(ftk_status status)
{
    return status == FTK_CONSTRAINT || status == FTK_INVALID || status == FTK_EXISTS;
}

/* Would a later INSERT fail on a default text that the strict type refuses? */
static ftk_status
defaults_misfit(struct copy *copy, const char *table, int64_t *count_out)
{
    static const char query[] =
        "SELECT count(*) FROM (SELECT type, substr(dflt_value, 2, length(dflt_value) - 2) t FROM "
        "pragma_table_xinfo(%Q) WHERE dflt_value GLOB '[''\"]*' OR dflt_value LIKE 'CURRENT%%') "
        "WHERE CASE WHEN type LIKE '%%ARRAY' OR type LIKE '%%]' THEN 0 WHEN type LIKE '%%INT%%' OR "
        "type LIKE '%%REAL%%' OR type LIKE '%%FLOA%%' OR type LIKE '%%DOUB%%' OR type LIKE "
        "'BOOL%%' THEN CAST(t AS NUMERIC) <> t ELSE type LIKE '%%BLOB%%' END";

    return file_integer(copy->file, sqlite3_mprintf(query, table), count_out);
}

static ftk_status
table_create(struct copy *copy, const struct utils_sqlite_object *table)
{
    static const char query[] =
        "SELECT count(*) FROM pragma_table_xinfo(%Q) WHERE type LIKE 'BOOL%%'";
    int64_t booleans = 0, misfits;
    bool works;
    ftk_status rc;

    FTK_TRY(utils_sqlite_model_convert(copy->model, table, &copy->text, copy->notes, &works));
    if (copy->has_words != 0)
        FTK_TRY(file_integer(copy->file, sqlite3_mprintf(query, table->name), &booleans));
    FTK_TRY(defaults_misfit(copy, table->name, &misfits));
    if (booleans != 0) /* a default, view or trigger would get other results */
        rc = flexible_create(copy, table->name,
                             "its BOOLEAN, because the schema has the text 'true' or 'false'");
    else if (misfits != 0)
        rc = flexible_create(copy, table->name, "a default that its strict type refuses");
    else if (may_be_about_types(rc = text_run(copy)))
        rc = flexible_create(copy, table->name, "its definition");
out:
    return rc;
}

static ftk_status
table_fill(struct copy *copy, const struct utils_sqlite_object *table)
{
    struct ftk_buffer repeated = {0}; /* notes that table_create has written already */
    uint64_t done = copy->done;
    char reason[256];
    bool works;
    ftk_status rc = rows_copy(copy, table->name);

    if (!may_be_about_types(rc))
        return rc;
    const char *cause = ftk_error_last()->text; /* it begins with the row, and may end in advice */
    (void)snprintf(reason, sizeof(reason), "a value in %.*s", (int)strcspn(cause, ";\n"), cause);
    copy->done = done;
    FTK_TRY(session_run(copy, sqlite3_mprintf("DROP TABLE \"%w\"", table->name), NULL));
    FTK_TRY(utils_sqlite_model_convert(copy->model, table, &copy->text, &repeated, &works));
    FTK_TRY(flexible_create(copy, table->name, reason));
    rc = rows_copy(copy, table->name);
out:
    ftk_buffer_release(&repeated);
    return rc;
}

static ftk_status
object_create(struct copy *copy, const struct utils_sqlite_object *object)
{
    bool works;
    ftk_status rc;

    FTK_TRY(utils_sqlite_model_convert(copy->model, object, &copy->text, copy->notes, &works));
    FTK_TRY(text_run(copy));
    if (strcmp(object->type, "index") != 0)
        ftk_buffer_u8(&copy->working, works);
    rc = ftk_buffer_status(&copy->working);
out:
    return rc;
}

/* kiln, like SQLite, compiles a view or trigger only when a statement uses it. */
static ftk_status
object_check(struct copy *copy, const struct utils_sqlite_object *object)
{
    kiln_sql_statement *query = NULL;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(copy->working.size > 0);
    if (copy->working.bytes[0] != 0)
        rc = strcmp(object->type, "trigger") == 0
                 ? session_status(copy, sql_trigger_check(copy->sql, object->name))
                 : session_prepare(copy, sqlite3_mprintf("SELECT * FROM \"%w\"", object->name),
                                   &query);
    kiln_sql_finalize(query);
    ftk_buffer_consume(&copy->working, 1);
    return load_error_at(rc, "it works in SQLite, but not in kiln; change or drop it in a copy "
                             "of the file");
}

static ftk_status
sequence_copy(struct copy *copy, const struct utils_sqlite_object *sequence)
{
    ftk_status rc;

    FTK_TRY(session_run(
        copy, sqlite3_mprintf("DELETE FROM sqlite_sequence WHERE name = %Q", sequence->table),
        NULL));
    rc = session_run(copy,
                     sqlite3_mprintf("INSERT INTO sqlite_sequence VALUES (%Q, %s)", sequence->table,
                                     sequence->text),
                     NULL);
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
        "SELECT name, 'the sequence of', CAST(seq AS INTEGER), name FROM sqlite_sequence "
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

/* It matters to ORDER BY, and to a cast of a text to a blob. */
static ftk_status
encoding_note(struct copy *copy)
{
    int64_t is_utf8;
    ftk_status rc = file_integer(
        copy->file, sqlite3_mprintf("SELECT encoding = 'UTF-8' FROM pragma_encoding"), &is_utf8);

    if (rc == FTK_OK && is_utf8 == 0)
        ftk_buffer_printf(copy->notes, "texts are converted from UTF-16, and sort as UTF-8\n");
    return rc;
}

ftk_status
utils_sqlite_file_copy(sqlite3 *file, kiln_db *db, kiln_txn *txn, struct utils_progress *progress,
                       struct ftk_buffer *notes, uint64_t *rows_out)
{
    kiln_sql_options options = utils_sql_options();
    struct copy copy = {.file = file, .notes = notes, .progress = progress};
    ftk_status rc;

    *rows_out = 0;
    FTK_TRY(session_status(&copy, kiln_sql_open(db, &options, &copy.sql)));
    FTK_TRY(session_status(&copy, kiln_sql_exec(copy.sql, "PRAGMA foreign_keys = OFF")));
    FTK_TRY(session_status(&copy, kiln_sql_use(copy.sql, txn)));
    FTK_TRY(progress->wanted ? objects_visit(&copy, TABLES, rows_count) : FTK_OK);
    FTK_TRY(number_copy(&copy, "user_version"));
    FTK_TRY(number_copy(&copy, "application_id"));
    FTK_TRY(encoding_note(&copy));
    FTK_TRY(file_integer(file,
                         sqlite3_mprintf("SELECT count(*) FROM sqlite_schema WHERE lower(sql) GLOB "
                                         "'*[''\"]true[''\"]*' OR lower(sql) GLOB "
                                         "'*[''\"]false[''\"]*'"),
                         &copy.has_words));
    FTK_TRY(utils_sqlite_model_open(&copy.model));
    FTK_TRY(objects_visit(&copy, ALL("table"), table_create));
    FTK_TRY(objects_visit(&copy, ALL("table"), table_fill));
    FTK_TRY(sequences_copy(&copy));
    FTK_TRY(objects_visit(&copy, ALL("index"), object_create));
    FTK_TRY(objects_visit(&copy, ALL("view"), object_model));
    FTK_TRY(objects_visit(&copy, ALL("view"), object_create));
    FTK_TRY(objects_visit(&copy, ALL("trigger"), object_model));
    FTK_TRY(objects_visit(&copy, ALL("trigger"), object_create));
    FTK_TRY(objects_visit(&copy, ALL("view"), object_check));
    FTK_TRY(objects_visit(&copy, ALL("trigger"), object_check));
    FTK_TRY(ftk_buffer_status(notes));
    FTK_TRY(session_status(&copy, kiln_sql_use(copy.sql, NULL)));
    *rows_out = copy.done;
out:
    kiln_sql_close(copy.sql);
    sqlite3_close(copy.model);
    ftk_buffer_release(&copy.text);
    ftk_buffer_release(&copy.working);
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
virtual_refuse(struct copy *copy, const struct utils_sqlite_object *table)
{
    (void)copy, (void)table;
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
