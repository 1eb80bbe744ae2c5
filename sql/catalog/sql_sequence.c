/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/catalog/sql_sequence.c -- the counters of AUTOINCREMENT, and the table sqlite_sequence.
 *
 * The counter of one table may be ahead of its stored value.  It is saved before each savepoint and
 * commit, so a rollback only has to forget it.
 *
 * On partitions, the client keeps the counters (client/sql/client_sql_keys.c).  A partition has
 * none, because it gives no record id twice.
 */
#include "sql/catalog/sql_rows.h"

static bool
is_remote(const kiln_sql *sql)
{
    return sql->remote != NULL && sql->remote->base == NULL;
}

static kiln_status
remote_set(const struct sql_table *table, int64_t last, bool replaces)
{
    const struct sql_remote *remote = table->sql->remote;

    return sql_kiln(table->sql,
                    remote->counter_set(remote->context, table->container, last, replaces));
}

/* Earlier releases kept the counter as the highest record id. */
static kiln_status
stored_get(struct sql_table *table, int64_t *sequence_out, bool *found_out)
{
    kiln_sql *sql = table->sql;
    uint64_t id_last = 0;
    kiln_status rc = sql_number_get(sql, "sequence", table->name, sequence_out, found_out);

    if (rc != KILN_OK || *found_out || table->exact_rowid)
        return rc;
    rc = sql_kiln(sql, kiln_container_id_last(sql->txn, table->container, &id_last));
    *sequence_out = id_last < INT64_MAX ? (int64_t)id_last : INT64_MAX;
    *found_out = id_last > 0;
    return rc;
}

kiln_status
sql_sequence_get(struct sql_table *table, int64_t *sequence_out)
{
    kiln_status rc = KILN_OK;
    bool found;

    if (table->sequence_epoch != table->sql->epoch && table->sql->unsaved != table)
        rc = stored_get(table, &table->sequence, &found);
    table->sequence_epoch = rc == KILN_OK ? table->sql->epoch : 0;
    *sequence_out = table->sequence;
    return rc;
}

void
sql_sequence_forget(kiln_sql *sql)
{
    struct sql_table *table = sql->unsaved;

    sql->unsaved = NULL;
    if (table != NULL) {
        table->sequence_epoch = 0;
        sql_table_release(table);
    }
}

kiln_status
sql_sequence_save(kiln_sql *sql)
{
    struct sql_table *table = sql->unsaved;
    kiln_status rc =
        table != NULL ? sql_number_put(sql, "sequence", table->name, &table->sequence) : KILN_OK;

    if (table != NULL && rc == KILN_OK) {
        sql->unsaved = NULL;
        sql_table_release(table);
    }
    return rc;
}

kiln_status
sql_sequence_set(struct sql_table *table, int64_t key)
{
    kiln_sql *sql = table->sql;
    int64_t sequence;
    kiln_status rc;

    if (is_remote(sql))
        return remote_set(table, key, false);
    if (sql->partition != NULL)
        return KILN_OK;
    rc = sql_sequence_get(table, &sequence);
    if (rc != KILN_OK || key == sequence)
        return rc;
    if (sql->unsaved != table) {
        SQL_TRY(sql_sequence_save(sql));
        table->references++;
        sql->unsaved = table;
    }
    table->sequence = key;
    if (sql_is_external(sql)) /* the program may commit at any time */
        rc = sql_sequence_save(sql);
out:
    return rc;
}

kiln_status
sql_sequence_raise(struct sql_table *table, int64_t key)
{
    int64_t sequence;
    kiln_status rc = sql_sequence_get(table, &sequence);

    return rc == KILN_OK && key > sequence ? sql_sequence_set(table, key) : rc;
}

/* ---- sqlite_sequence ------------------------------------------------------------------------- */

static kiln_status
sequences_fill(struct sql_scan *scan)
{
    kiln_sql *sql = scan->sql;
    char *declaration = NULL;
    kiln_status rc = sql_sequence_save(sql);

    for (size_t i = 0; i < sql->table_count && rc == KILN_OK; i++) {
        struct sql_table *table = sql->tables[i];
        kiln_datum row[] = {sql_text_datum(table->name), sql_integer_datum(0)};
        bool found = false;

        sqlite3_free(declaration);
        SQL_TRY(sql_declaration_get(table, &declaration));
        if (declaration == NULL || !sql_has_keyword(declaration, "AUTOINCREMENT"))
            continue;
        SQL_TRY(sql_table_load(table));
        if (is_remote(sql)) {
            SQL_KILN(sql, sql->remote->counter_get(sql->remote->context, table->container,
                                                   &row[1].integer));
            found = row[1].integer > 0;
        } else {
            SQL_TRY(stored_get(table, &row[1].integer, &found));
        }
        if (found)
            rc = sql_rows_add(sql, scan->rows, row, 2);
    }
out:
    sqlite3_free(declaration);
    return rc;
}

/* NULL deletes the counter.  Partitions keep none for a name that is no such table. */
static kiln_status
counter_put(kiln_sql *sql, const char *name, const int64_t *last)
{
    struct sql_table *table = sql_table_find(sql, name);
    kiln_status rc = KILN_OK;

    if (!is_remote(sql))
        return sql_number_put(sql, "sequence", name, last);
    if (table == NULL)
        return KILN_OK;
    SQL_TRY(sql_table_load(table));
    if (table->autoincrement)
        rc = remote_set(table, last != NULL ? *last : 0, true);
out:
    return rc;
}

/* A counter that is set twice keeps the later value. */
static kiln_status
sequence_change(kiln_sql *sql, const kiln_datum *old, sqlite3_value **values)
{
    char name[SQL_NAME_BYTES];
    kiln_status rc;

    SQL_TRY(sql_sequence_save(sql));
    sql->epoch++;
    if (old != NULL) {
        sqlite3_snprintf(sizeof(name), name, "%.*s", (int)old->size, (const char *)old->data);
        SQL_TRY(counter_put(sql, name, NULL));
    }
    if (values != NULL) {
        int64_t sequence = sqlite3_value_int64(values[1]);
        sqlite3_snprintf(sizeof(name), name, "%s", sqlite3_value_text(values[0]));
        rc = counter_put(sql, name, &sequence);
    }
out:
    return rc;
}

/* The second name cannot be hidden by a native table. */
const struct sql_listing sql_sequence_listings[] = {
    {"sqlite_sequence", "name, seq", 2, false, sequences_fill, sequence_change},
    {"kiln$sequence", "name, seq", 2, false, sequences_fill, sequence_change},
    {0},
};
