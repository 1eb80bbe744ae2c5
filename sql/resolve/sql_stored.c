/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/resolve/sql_stored.c -- the function kiln$stored(value, code, table, column).
 *
 * It returns what the column would show after storing the value.  A value that the column would
 * refuse stays as it is, and so equals none of the column's.  sql_compare.c writes the calls.
 */
#include "sql/resolve/sql_origin.h"

/* The code has the column's type in its lowest byte, the flags, and this. */
enum { CODE_TYPE = 0xff, CODE_REPEATED = 1 << 8 };
enum { VALUE, CODE, TABLE, COLUMN };

char *
sql_stored_arguments(const struct sql_table *table, const struct sql_column *column, uint32_t flags)
{
    return sqlite3_mprintf(", %u, %Q, %Q) ",
                           (uint32_t)column->type | (column->repeated ? CODE_REPEATED : 0) | flags,
                           table->name, column->name);
}

static bool
may_be_object(sqlite3_value *value)
{
    const char *text =
        sqlite3_value_type(value) == SQLITE_TEXT ? (const char *)sqlite3_value_text(value) : NULL;

    return text != NULL && text[strspn(text, " \t\n\r")] == '{';
}

/* *json_out is NULL if null is stored.  KILN_NOTFOUND: the column has no such value. */
static kiln_status
json_store(kiln_sql *sql, sqlite3_value **argv, char **json_out)
{
    const char *table_name = (const char *)sqlite3_value_text(argv[TABLE]);
    const char *name = (const char *)sqlite3_value_text(argv[COLUMN]);
    struct sql_table *table = table_name != NULL ? sql_table_find(sql, table_name) : NULL;
    sqlite3_value *value = sqlite3_value_dup(argv[VALUE]);
    kiln_status rc;

    SQL_TRY(value != NULL ? sql_read(sql) : sql_no_memory(sql));
    SQL_TRY(table != NULL ? sql_table_load(table) : KILN_OK);
    int number = table != NULL && name != NULL ? sql_column_find(table, name) : -1;
    struct sql_column column = number >= 0 ? table->columns[number] : (struct sql_column){0};
    if (sql_column_is_widened(&column)) { /* only its objects convert */
        SQL_TRY(may_be_object(value) ? KILN_OK : KILN_NOTFOUND);
        if (column.json_of != 0) /* a path without a field stores them as its document does */
            column = table->columns[column.json_of - 1];
        column.type = KILN_GROUP;
    }
    if (sql_conversion_of(&column) != SQL_CONVERTS_JSON)
        SQL_TRY(sql_fail(sql, KILN_INVALID, "no such JSON column: %s.%s",
                         table_name != NULL ? table_name : "", name != NULL ? name : ""));
    rc = sql_json_read(table, &column, value, 0);
    SQL_TRY(rc == KILN_CONSTRAINT || rc == KILN_TOOBIG ? KILN_NOTFOUND : rc);
    column.path[0] = column.path[column.path_count - 1];
    column.path_count = 1;
    rc = sql_json_of_column(sql, &column, sql->part, json_out);
out:
    sqlite3_value_free(value);
    sql_idle(sql);
    return rc;
}

/*
 * A client has no dictionary, so it only removes the spaces, and makes an array of a single value.
 * KILN_STATE: a column may change the JSON in another way, because it has a fraction, an escape or
 * an element of another type.
 */
static kiln_status
json_guess(kiln_sql *sql, sqlite3_value **argv, char **json_out)
{
    static const char query[] =
        "SELECT nullif(nullif(json(j), 'null'), '[]'), instr(j, '\\') OR EXISTS (SELECT 1 FROM "
        "json_tree(j) WHERE typeof(atom) = 'real' OR (atom = 0 AND instr(j, '-0')) OR "
        "iif(parent IS NULL, (type = 'array') <> ?2, path = '$' AND ?2 AND type NOT IN (?3, ?4))) "
        "FROM (SELECT iif(?2 AND json_type(?1) NOT IN ('array', 'null'), '[' || ?1 || ']', ?1) j "
        "WHERE iif(json_valid(?1), NOT (?5 AND json_type(?1) IN ('integer', 'real')), 0))";
    int code = sqlite3_value_int(argv[CODE]), type = code & CODE_TYPE;
    sqlite3_stmt *row = NULL;
    kiln_status rc;

    SQL_TRY(sql_shadow_ask(sql, sql->sqlite, query, NULL, &row));
    sqlite3_bind_value(row, 1, argv[VALUE]);
    sqlite3_bind_int(row, 2, (code & CODE_REPEATED) != 0);
    sqlite3_bind_text(row, 3,
                      type == KILN_TEXT  ? "text"
                      : type == KILN_INT ? "integer"
                                         : "",
                      -1, SQLITE_STATIC);
    sqlite3_bind_text(row, 4, type == KILN_GROUP ? "object" : "", -1, SQLITE_STATIC);
    sqlite3_bind_int(row, 5, type == KILN_TEXT || type == KILN_GROUP); /* it stores no number */
    SQL_TRY(sql_sqlite(sql, sql->sqlite, code = sqlite3_step(row)));
    if (code == SQLITE_DONE)
        rc = KILN_NOTFOUND;
    else if (sqlite3_column_int(row, 1) != 0)
        rc = KILN_STATE;
    else if (sqlite3_column_type(row, 0) != SQLITE_NULL)
        rc = sql_copy(sql, (const char *)sqlite3_column_text(row, 0), json_out);
out:
    sqlite3_finalize(row);
    return rc;
}

static kiln_status
change_refuse(kiln_sql *sql, sqlite3_value **argv, const char *stored)
{
    return sql_fail(sql, KILN_UNSUPPORTED,
                    "cannot compare column %s.%s with '%.60s' here, because the column stores that "
                    "as %.200s; compare it with the stored value",
                    sqlite3_value_text(argv[TABLE]), sqlite3_value_text(argv[COLUMN]),
                    sqlite3_value_text(argv[VALUE]), stored);
}

/* KILN_NOTFOUND: the value stays. */
static kiln_status
json_result(kiln_sql *sql, sqlite3_value **argv, const kiln_datum *given, sqlite3_context *context)
{
    int code = sqlite3_value_int(argv[CODE]);
    char *json = NULL;
    kiln_status rc = sql->db != NULL ? json_store(sql, argv, &json) : json_guess(sql, argv, &json);

    if (rc == KILN_OK && json == NULL)
        return (code & SQL_STORED_FINDS) != 0 ? change_refuse(sql, argv, "NULL") : KILN_NOTFOUND;
    if (rc == KILN_OK && (code & SQL_STORED_CHECKS) != 0 &&
        (given->type != KILN_TEXT || strcmp(json, given->data) != 0))
        rc = change_refuse(sql, argv, json);
    if (rc == KILN_OK)
        sqlite3_result_text(context, json, -1, SQLITE_TRANSIENT);
    sqlite3_free(json);
    return rc;
}

void
sql_stored_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    kiln_sql *sql = sqlite3_user_data(context);
    int code = sqlite3_value_int(argv[CODE]);
    kiln_status status = sql->status, rc = KILN_NOTFOUND;
    kiln_datum given;
    int64_t number;

    if (!sql_datum_of_value(argv[VALUE], &given)) {
        rc = sql_no_memory(sql);
    } else if ((code & (CODE_TYPE | CODE_REPEATED)) != KILN_BOOL) {
        if (given.type != KILN_DATUM_NULL && given.type != KILN_BYTES)
            rc = json_result(sql, argv, &given, context);
    } else if (given.type == KILN_TEXT && sql_boolean_parse(given.data, given.size, &number)) {
        rc = (code & SQL_STORED_CHECKS) != 0 ? change_refuse(sql, argv, number != 0 ? "1" : "0")
                                             : KILN_OK;
        sqlite3_result_int64(context, number);
    } else if (given.type == KILN_TEXT && given.size == 1 && (code & SQL_STORED_CHECKS) == 0 &&
               strspn(given.data, "01") == 1) { /* the call has removed its text affinity */
        rc = KILN_OK;
        sqlite3_result_int(context, *(const char *)given.data - '0');
    }
    if (rc == KILN_NOTFOUND) {
        sql->status = status;
        sqlite3_result_value(context, argv[VALUE]);
    } else if (rc == KILN_STATE && sql->db == NULL) {
        sql->stored_ask(sql->stored_context, context, argc, argv);
    } else {
        sql_function_end(context, sql, rc);
    }
}
