/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_write.c -- inserts, updates and deletes one row.
 *
 * SQLite sets no savepoint for a statement that writes a single row, so writing a row must be
 * atomic by itself.  All checks therefore come first, followed by one call of kiln.  The few cases
 * that need several calls are *guarded* by a kiln savepoint.
 */
#include "sql/sql_internal.h"

struct row {
    struct sql_table *table;
    kiln_sql *sql;
    kiln_record *record;
    uint64_t old_id; /* 0: an insert */
    uint64_t id;     /* 0: kiln chooses */
    int64_t key;     /* the INTEGER PRIMARY KEY, if it was set */
    bool guarded;
    bool mismatch; /* the error is about a type, which OR IGNORE does not cover */
};

static kiln_status
guard(struct row *row)
{
    kiln_status rc = row->guarded ? KILN_OK : sql_kiln(row->sql, kiln_savepoint(row->sql->txn));

    row->guarded = rc == KILN_OK;
    return rc;
}

/* ---- values that the statement does not give ------------------------------------------------- */

/* The token after the table's name in an INSERT into it; else the end. */
static struct sql_token
insert_target(const struct sql_table *table, const char *text)
{
    struct sql_token at = sql_token_at(text);
    char name[SQL_NAME_BYTES];

    while (at.kind != SQL_END && !sql_token_is(at, "INTO"))
        at = sql_token_after(at);
    at = sql_token_after(at);
    if (sql_token_is(sql_token_after(at), "."))
        at = sql_token_after(sql_token_after(at));
    if (!sql_token_name(at, name) || sqlite3_stricmp(name, table->name) != 0)
        return sql_token_at("");
    at = sql_token_after(at);
    return sql_token_is(at, "AS") ? sql_token_after(sql_token_after(at)) : at;
}

/* SQLite passes null for a column that an INSERT omits, so only the text of the running statement
 * shows the difference.  In an INSERT inside a trigger, null counts as omitted. */
static bool
column_is_omitted(const struct sql_table *table, const struct sql_column *column)
{
    sqlite3 *sqlite = table->sql->sqlite;
    char name[SQL_NAME_BYTES];

    for (sqlite3_stmt *statement = sqlite3_next_stmt(sqlite, NULL); statement != NULL;
         statement = sqlite3_next_stmt(sqlite, statement)) {
        if (!sqlite3_stmt_busy(statement) || sqlite3_stmt_readonly(statement) ||
            sqlite3_sql(statement) == NULL)
            continue;
        struct sql_token at = insert_target(table, sqlite3_sql(statement));
        if (at.kind == SQL_END)
            continue;
        if (!sql_token_is(at, "("))
            return sql_token_is(at, "DEFAULT");
        for (; at.kind != SQL_END && !sql_token_is(at, ")"); at = sql_token_after(at))
            if (sql_token_name(at, name) && sqlite3_stricmp(name, column->name) == 0)
                return false;
        return true;
    }
    return true;
}

/* Reads the highest INTEGER PRIMARY KEY, which is 0 in an empty table. */
static kiln_status
key_max_read(struct sql_table *table, bool *any_out)
{
    kiln_sql *sql = table->sql;
    kiln_path path = {.fields = table->columns[table->key_column].path, .count = 1};
    kiln_term exists = {.op = KILN_OP_EXISTS, .path = path};
    kiln_column key = {.path = path}, order = {.flags = KILN_DESCENDING, .path = path};
    kiln_query_options options = {.size = sizeof(options),
                                  .container = table->container,
                                  .where = &exists,
                                  .where_count = 1,
                                  .columns = &key,
                                  .column_count = 1,
                                  .order = &order,
                                  .order_count = 1};
    kiln_query_args args = {.size = sizeof(args), .limit = 1};
    kiln_query *query = NULL;
    kiln_rows rows;
    kiln_status rc;

    SQL_KILN(sql, kiln_query_new(sql->txn, &options, &query));
    SQL_KILN(sql, kiln_query_start(query, sql->txn, &args));
    rc = kiln_query_next(query, sql->txn, 1, &rows);
    *any_out = rc == KILN_OK;
    table->key_max = rc == KILN_OK ? rows.values[0].integer : 0;
    rc = rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
out:
    kiln_query_free(query);
    return rc;
}

static kiln_status
key_choose(struct row *row)
{
    struct sql_table *table = row->table;
    kiln_sql *sql = row->sql;
    uint64_t id_last = 0;
    kiln_status rc = KILN_OK;

    if (table->key_epoch != sql->epoch) {
        bool any = false;
        SQL_TRY(key_max_read(table, &any));
        table->key_epoch = any ? sql->epoch : 0;
    }
    row->key = table->key_max;
    /* A positive key is at most the highest record id, so this gives no key twice. */
    if (table->autoincrement) {
        SQL_KILN(sql, kiln_container_id_last(sql->txn, table->container, &id_last));
        if (row->key < 0 || (uint64_t)row->key < id_last)
            row->key = id_last < INT64_MAX ? (int64_t)id_last : INT64_MAX;
    }
    if (row->key == INT64_MAX)
        SQL_TRY(sql_fail(sql, KILN_TOOBIG, "table %s: the INTEGER PRIMARY KEY has no next value",
                         table->name));
    row->key++;
    rc = sql_kiln(
        sql, kiln_record_int(row->record, table->columns[table->key_column].path[0], row->key));
out:
    return rc;
}

/* ---- building the record --------------------------------------------------------------------- */

static kiln_status
item_append(kiln_record *record, const kiln_item *item)
{
    switch (item->type) {
    case KILN_INT: return kiln_record_int(record, item->field, item->integer);
    case KILN_DOUBLE: return kiln_record_double(record, item->field, item->real);
    case KILN_TEXT: return kiln_record_text(record, item->field, item->data.data, item->data.size);
    default: return kiln_record_append(record, item, 1);
    }
}

/* Replaces all occurrences of the column with an item or with the fields of `values`.  With
 * neither, it removes them. */
static kiln_status
column_replace(struct row *row, const struct sql_column *column, const kiln_item *item,
               const kiln_record *values)
{
    kiln_step steps[SQL_PATH_MAX];
    kiln_edit edit = {.kind = item != NULL || values != NULL ? KILN_EDIT_SET : KILN_EDIT_REMOVE,
                      .path = steps,
                      .path_count = column->path_count,
                      .items = item,
                      .item_count = item != NULL,
                      .record = values};

    for (uint32_t i = 0; i < column->path_count; i++)
        steps[i] = (kiln_step){column->path[i], i + 1 == column->path_count ? KILN_EVERY : 0};
    kiln_status rc = kiln_record_edit(row->record, &edit, 1);
    return rc == KILN_NOTFOUND && edit.kind == KILN_EDIT_REMOVE ? KILN_OK : sql_kiln(row->sql, rc);
}

static kiln_status
json_set(struct row *row, const struct sql_column *column, sqlite3_value *value)
{
    kiln_item first;
    kiln_status rc = sql_json_read(row->table, column, value, 0);

    if (rc == KILN_NOTFOUND) {
        SQL_TRY(guard(row));
        rc = sql_json_read(row->table, column, value, KILN_JSON_DEFINE);
    }
    row->mismatch = rc == KILN_CONSTRAINT;
    SQL_TRY(rc);
    rc = kiln_record_find(row->sql->part, column->path[column->path_count - 1], 0, &first);
    if (rc != KILN_OK && column->not_null)
        SQL_TRY(sql_fail(row->sql, KILN_CONSTRAINT, "NOT NULL constraint failed: %s.%s",
                         row->table->name, column->name));
    rc = column_replace(row, column, NULL, rc == KILN_OK ? row->sql->part : NULL);
out:
    return rc;
}

static kiln_status
value_set(struct row *row, const struct sql_column *column, sqlite3_value *value)
{
    struct sql_table *table = row->table;
    kiln_item item;

    if (column->path_count == 0 || (column->hidden && column->repeated))
        return sql_fail(row->sql, KILN_INVALID, "column %s.%s is read-only", table->name,
                        column->name);
    if (sql_column_is_json(column))
        return json_set(row, column, value);
    kiln_status rc = sql_item_of_value(table, column, value, &item);
    row->mismatch = rc == KILN_CONSTRAINT;
    if (rc != KILN_OK)
        return rc;
    if (column - table->columns == table->key_column)
        row->key = item.integer;
    if (row->old_id != 0 || column->hidden)
        return column_replace(row, column, &item, NULL);
    return sql_kiln(row->sql, item_append(row->record, &item));
}

static kiln_status
null_set(struct row *row, struct sql_column *column)
{
    struct sql_table *table = row->table;
    bool inserts = row->old_id == 0, is_key = column - table->columns == table->key_column;
    sqlite3_value *value;

    if (is_key && inserts)
        return key_choose(row);
    if (column->default_text != NULL &&
        ((column->not_null && sqlite3_vtab_on_conflict(row->sql->sqlite) == SQLITE_REPLACE) ||
         (inserts && column_is_omitted(table, column)))) {
        kiln_status rc = sql_default_value(table, column, &value);
        if (rc != KILN_OK || sqlite3_value_type(value) != SQLITE_NULL)
            return rc != KILN_OK ? rc : value_set(row, column, value);
    }
    row->mismatch = is_key;
    if (column->not_null || is_key)
        return sql_fail(row->sql, KILN_CONSTRAINT, "NOT NULL constraint failed: %s.%s", table->name,
                        column->name);
    if (inserts || column->path_count == 0)
        return KILN_OK;
    if (column->hidden && column->repeated)
        return sql_fail(row->sql, KILN_INVALID, "column %s.%s is read-only", table->name,
                        column->name);
    return column_replace(row, column, NULL, NULL);
}

/* UPDATE ... FROM passes the old values instead of marking columns as unchanged.  Writing them back
 * would drop further occurrences of a field, and let a nested column undo a change of its group. */
static kiln_status
value_is_old(struct row *row, const struct sql_column *column, sqlite3_value *value, bool *old_out)
{
    kiln_sql *sql = row->sql;
    kiln_path path = {.fields = column->path, .count = column->path_count};
    kiln_datum old = {0}, now;
    char *json = NULL;
    kiln_status rc = KILN_OK;

    *old_out = column->path_count == 0;
    if (*old_out)
        return KILN_OK;
    if (!sql_datum_of_value(value, &now))
        return sql_no_memory(sql);
    if (sql_column_is_json(column)) {
        SQL_TRY(sql_json_of_column(sql, column, sql->record, &json));
        if (json != NULL)
            old = (kiln_datum){.type = KILN_TEXT, .size = (uint32_t)strlen(json), .data = json};
    } else {
        SQL_TRY(sql_occurrences(sql, sql->record, path, &sql->found));
        if (sql->found.count > 0)
            old = sql_datum_of_item(&sql->found.items[0]);
    }
    if (old.type == KILN_BOOL)
        old.type = KILN_INT;
    if (old.type == KILN_DATETIME && now.type == KILN_TEXT &&
        sql_time_parse(now.data, now.size, &now.integer))
        now.type = KILN_DATETIME;
    *old_out = old.type == now.type && sql_datum_compare(&old, &now) == 0 &&
               (now.type != KILN_DATUM_NULL || !column->not_null);
out:
    sqlite3_free(json);
    return rc;
}

static kiln_status
record_build(struct row *row, sqlite3_value **values)
{
    struct sql_table *table = row->table;
    kiln_sql *sql = row->sql;
    kiln_status rc = KILN_OK;

    kiln_record_clear(row->record);
    if (row->old_id != 0) {
        SQL_KILN(sql, kiln_record_get(sql->txn, table->container, row->old_id, row->record));
        if (table->inferred)
            SQL_KILN(sql, kiln_record_copy(sql->record, row->record));
    }
    for (uint32_t i = 0; i < table->column_count; i++) {
        bool old = row->old_id != 0 && sqlite3_value_nochange(values[i]);
        if (row->old_id != 0 && !old && table->inferred)
            SQL_TRY(value_is_old(row, &table->columns[i], values[i], &old));
        if (old)
            continue;
        if (row->old_id != 0 && (int)i == table->key_column)
            table->key_epoch = 0;
        if (sqlite3_value_type(values[i]) == SQLITE_NULL)
            SQL_TRY(null_set(row, &table->columns[i]));
        else
            SQL_TRY(value_set(row, &table->columns[i], values[i]));
    }
out:
    return rc;
}

/* ---- storing it ------------------------------------------------------------------------------ */

static kiln_status
other_delete(struct row *row, uint64_t id)
{
    kiln_status rc = guard(row);

    row->table->key_epoch = 0;
    if (rc == KILN_OK)
        rc = sql_kiln(row->sql, kiln_record_delete(row->sql->txn, row->table->container, id));
    return rc;
}

/* With OR REPLACE a new row takes the place of the first record that it conflicts with, which
 * needs no savepoint.  Any further ones are deleted. */
static kiln_status
conflicts_resolve(struct row *row)
{
    kiln_sql *sql = row->sql;
    uint64_t other;

    for (;;) {
        kiln_status rc = sql_kiln(sql, kiln_record_check_unique(sql->txn, row->table->container,
                                                                row->old_id, row->record, &other));
        if (rc != KILN_EXISTS)
            return rc;
        if (other == 0 || sqlite3_vtab_on_conflict(sql->sqlite) != SQLITE_REPLACE)
            return sql_fail(sql, rc, "UNIQUE constraint failed in table %s: %s", row->table->name,
                            sql->message);
        row->table->key_epoch = 0;
        if (row->old_id == 0 && row->id == 0)
            row->old_id = row->id = other;
        else if ((rc = other_delete(row, other)) != KILN_OK)
            return rc;
    }
}

/* The statement has set a rowid that the row did not have. */
static kiln_status
rowid_claim(struct row *row)
{
    kiln_sql *sql = row->sql;
    kiln_status rc = kiln_record_get(sql->txn, row->table->container, row->id, sql->record);

    if (rc != KILN_OK)
        return rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
    if (sqlite3_vtab_on_conflict(sql->sqlite) == SQLITE_REPLACE)
        return other_delete(row, row->id);
    return sql_fail(sql, KILN_EXISTS, "UNIQUE constraint failed in table %s: rowid %llu exists",
                    row->table->name, (unsigned long long)row->id);
}

static kiln_status
record_store(struct row *row)
{
    struct sql_table *table = row->table;
    kiln_sql *sql = row->sql;
    uint64_t id_last = UINT64_MAX;
    kiln_status rc = KILN_OK;

    if (row->id != row->old_id)
        SQL_TRY(rowid_claim(row));
    if (table->has_unique)
        SQL_TRY(conflicts_resolve(row));
    /* Where keys ascend they are the record ids too, so that rowid means what it does in SQLite. */
    if (row->key > 0 && (table->autoincrement || (row->id == 0 && row->key < INT64_MAX / 2)))
        SQL_KILN(sql, kiln_container_id_last(sql->txn, table->container, &id_last));
    if ((uint64_t)row->key > id_last && row->id == 0) {
        row->id = (uint64_t)row->key;
    } else if ((uint64_t)row->key > id_last) {
        SQL_TRY(guard(row));
        SQL_KILN(sql, kiln_container_id_reserve(sql->txn, table->container, (uint64_t)row->key));
    }
    if (row->old_id != 0 && row->old_id == row->id) {
        SQL_KILN(sql, kiln_record_update(sql->txn, table->container, row->id, row->record));
    } else {
        if (row->old_id != 0)
            SQL_TRY(other_delete(row, row->old_id));
        SQL_KILN(sql, kiln_record_add(sql->txn, table->container, row->record, &row->id));
    }
    if (row->old_id == 0 && row->key > table->key_max)
        table->key_max = row->key;
out:
    return rc;
}

static kiln_status
row_write(struct row *row, sqlite3_value **argv)
{
    kiln_datum rowid;
    kiln_status rc = KILN_OK;

    row->old_id = (uint64_t)sqlite3_value_int64(argv[0]);
    if (!sql_number_of_value(argv[1], &rowid))
        return sql_no_memory(row->sql);
    row->id = rowid.type == KILN_INT ? (uint64_t)rowid.integer : 0;
    if ((rowid.type != KILN_DATUM_NULL || row->old_id != 0) &&
        (row->id == 0 || (rowid.integer < 0 && row->id != row->old_id))) {
        row->mismatch = true;
        return sql_fail(row->sql, KILN_CONSTRAINT, "table %s: a rowid must be a positive integer",
                        row->table->name);
    }
    SQL_TRY(record_build(row, argv + 2));
    if (row->table->has_check)
        SQL_TRY(sql_check(row->table, row->record));
    rc = record_store(row);
out:
    return rc;
}

int
sql_vtab_update(sqlite3_vtab *vtab, int argc, sqlite3_value **argv, sqlite3_int64 *rowid_out)
{
    struct sql_table *table = ((struct sql_vtab *)vtab)->table;
    kiln_sql *sql = table->sql;
    struct row row = {.table = table, .sql = sql, .record = sql->row};
    kiln_status rc = sql_before_write(sql);

    table->changes++;
    if (rc == KILN_OK && table->declaration == NULL && table->kept_epoch != sql->epoch) {
        rc = sql_columns_keep(sql, table->name, table);
        table->kept_epoch = rc == KILN_OK ? sql->epoch : 0;
    }
    if (rc == KILN_OK && argc == 1) {
        table->key_epoch = 0;
        rc = sql_kiln(sql, kiln_record_delete(sql->txn, table->container,
                                              (uint64_t)sqlite3_value_int64(argv[0])));
    } else if (rc == KILN_OK) {
        rc = row_write(&row, argv);
        *rowid_out = table->key_column >= 0 ? row.key : (int64_t)row.id;
    }
    if (row.guarded)
        (void)(rc == KILN_OK ? kiln_savepoint_release(sql->txn)
                             : kiln_savepoint_rollback(sql->txn));
    /* OR REPLACE on an earlier row of the statement may have deleted this one. */
    if (rc == KILN_NOTFOUND && sqlite3_value_type(argv[0]) != SQLITE_NULL)
        return SQLITE_OK;
    int code = sql_report(vtab, rc);
    return rc == KILN_CONSTRAINT && row.mismatch ? SQLITE_MISMATCH : code;
}
