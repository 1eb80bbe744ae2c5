/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_direct_write.c -- runs the simplest one-row writes without SQLite's VM.
 *
 * A write that SQLite has compiled is *direct* if its tokens match one of these patterns, whose
 * scalars are those of sql_scalars.c:
 *
 *     INSERT INTO table [(column, ...)] VALUES (scalar, ...) [ON CONFLICT ...] [RETURNING columns]
 *     UPDATE table SET column = scalar, ... WHERE conditions [RETURNING columns]
 *     DELETE FROM table WHERE conditions [RETURNING columns]
 *
 * The conditions are `column = scalar` or `column IN (scalar)`, joined by AND.  They must include a
 * unique key, so at most one row satisfies them.
 *
 * A direct run replaces only what the virtual machine does: it finds the row and computes its
 * values.  It then takes the same steps as xUpdate (sql_write.c), which make one row atomic.  Until
 * then it has no effects, and leaves the run to SQLite if a value is unusual or a lookup fails.
 */
#include "sql/sql_write_internal.h"

/* ---- matching -------------------------------------------------------------------------------- */

static bool
values_read(struct sql_reader *reader)
{
    struct sql_write *write = reader->write;
    const struct sql_table *table = write->table;
    struct sql_reader names = *reader;
    bool listed = sql_reader_take(&names, "(");
    uint32_t next = 0;

    reader->at = listed ? sql_token_skip(reader->at) : reader->at;
    if (!sql_reader_take(reader, "VALUES") || !sql_reader_take(reader, "("))
        return false;
    do {
        while (!listed && next < table->column_count && !write->given[next])
            next++;
        int column = listed ? sql_reader_column(&names) : (int)next++;
        if (column < 0 || column == (int)table->column_count ||
            !sql_column_is_plain(&table->columns[column]) ||
            !sql_term_read(reader, column, &write->values))
            return false;
        (void)sql_reader_take(&names, ",");
    } while (sql_reader_take(reader, ","));
    return sql_reader_take(reader, ")");
}

static bool
set_read(struct sql_reader *reader, struct sql_terms *terms)
{
    bool valid = sql_reader_take(reader, "SET");

    reader->has_columns = true;
    do {
        int column = sql_reader_column(reader);
        valid = valid && sql_reader_take(reader, "=") && sql_term_read(reader, column, terms);
    } while (valid && sql_reader_take(reader, ","));
    reader->has_columns = false;
    return valid;
}

/* Only AND joins the conditions, so their parentheses mean nothing. */
static bool
conditions_read(struct sql_reader *reader)
{
    struct sql_write *write = reader->write;

    do {
        while (sql_reader_take(reader, "("))
            continue;
        int column = sql_reader_column(reader);
        if (column < 0 || write->table->columns[column].collation != NULL)
            return false;
        bool is_list = sql_reader_take(reader, "IN") && sql_reader_take(reader, "(");
        if ((!is_list && !sql_reader_take(reader, "=")) ||
            !sql_term_read(reader, column, &write->conditions) ||
            (is_list && !sql_reader_take(reader, ")")))
            return false;
        while (sql_reader_take(reader, ")"))
            continue;
    } while (sql_reader_take(reader, "AND"));
    return true;
}

/* A unique key whose columns are all in the conditions; NULL: there is none. */
static const struct sql_unique *
key_find(const struct sql_write *write)
{
    const struct sql_rules *rules = write->table->rules;
    struct sql_span condition;

    for (uint32_t i = 0; i < rules->unique_count; i++) {
        const struct sql_unique *unique = &rules->uniques[i];
        bool covered = unique->text == NULL || !sql_index_part(unique->text, -1, &condition);
        for (uint32_t p = 0; p < unique->count && covered; p++)
            covered = unique->transforms[p] == 0 &&
                      sql_terms_have(&write->conditions, unique->columns[p]);
        if (covered)
            return unique;
    }
    return NULL;
}

/* A JSON function could tell that a value has not come from SQLite. */
static bool
table_is_plain(const struct sql_table *table)
{
    return table->declaration != NULL && !table->inferred && table->refusal == NULL &&
           !table->rules->has_json && table->sql->owns_sqlite;
}

void
sql_direct_upsert_match(struct sql_write *write, const struct sql_head *head, struct sql_span set,
                        struct sql_assignment *upsert)
{
    struct sql_reader reader = {.write = write, .at = sql_token_at(set.text)};

    if (!table_is_plain(write->table) || upsert->condition != NULL ||
        sql_token_names(head->alias.size > 0 ? head->alias : head->table, "excluded") ||
        !sql_terms_begin(write, &upsert->terms) || !set_read(&reader, &upsert->terms) ||
        reader.at.text != set.end)
        upsert->terms.count = 0;
}

void
sql_direct_returning_match(struct sql_write *write, struct sql_span list)
{
    const struct sql_table *table = write->table;
    struct sql_reader reader = {.write = write, .at = sql_token_at(list.text)};
    uint32_t width = (uint32_t)sqlite3_column_count(write->returning), count = 0;
    kiln_field *fields = sql_arena_take(&write->arena, width * sizeof(*fields));
    bool valid = fields != NULL && table_is_plain(table);

    if (sql_reader_take(&reader, "*")) {
        for (uint32_t i = 0; valid && i < table->column_count; i++)
            if (sql_column_is_plain(&table->columns[i]) && count < width)
                fields[count++] = table->columns[i].path[0];
    }
    for (bool more = count == 0; valid && more; more = sql_reader_take(&reader, ",")) {
        int column = sql_reader_column(&reader);
        valid = column >= 0 && count < width;
        if (valid)
            fields[count++] = table->columns[column].path[0];
        if (sql_reader_take(&reader, "AS"))
            reader.at = sql_token_after(reader.at);
    }
    write->returned = valid && count == width && reader.at.kind == SQL_END ? fields : NULL;
    write->returned_count = count;
}

void
sql_direct_write_match(struct sql_write *write, const char *text, const struct sql_head *head)
{
    struct sql_reader reader = {.write = write, .at = head->rest};
    bool valid = table_is_plain(write->table) && sql_token_at(text).text == head->start &&
                 (write->returning == NULL || write->returned != NULL) &&
                 sql_terms_begin(write, &write->values);

    if (write->verb == SQL_INSERT) {
        write->is_direct = valid && write->single && values_read(&reader);
        return;
    }
    write->is_direct = valid && (write->verb == SQL_DELETE || set_read(&reader, &write->values)) &&
                       sql_reader_take(&reader, "WHERE") &&
                       sql_terms_begin(write, &write->conditions) && conditions_read(&reader) &&
                       (reader.at.kind == SQL_END || sql_token_is(reader.at, "RETURNING")) &&
                       (write->key = key_find(write)) != NULL;
}

/* ---- running --------------------------------------------------------------------------------- */

enum finding { FOUND, ABSENT, UNDECIDED };

/* Does the record satisfy the condition on this column?  Values of two types may be equal. */
static enum finding
condition_test(const struct sql_write *write, int column, const kiln_record *record)
{
    const kiln_item *wanted = &write->conditions.items[column];
    kiln_item item;

    if (kiln_record_find(record, wanted->field, 0, &item) != KILN_OK)
        return ABSENT;
    if (item.type != wanted->type)
        return UNDECIDED;
    return sql_items_are_identical(&item, wanted) ? FOUND : ABSENT;
}

/* Reads the record that has the key.  An INTEGER PRIMARY KEY is usually its record's id. */
static enum finding
key_read(const struct sql_write *write, struct sql_row *row)
{
    const struct sql_table *table = write->table;
    const struct sql_unique *key = write->key;
    const kiln_item *items = write->conditions.items, *first = &items[key->columns[0]];
    kiln_txn *txn = write->sql->txn;
    kiln_status rc = KILN_OK;

    if (key->columns[0] == table->key_column && sql_key_is_id(first->integer)) {
        row->old_id = (uint64_t)first->integer;
        if (kiln_record_get(txn, table->container, row->old_id, row->old) == KILN_OK &&
            condition_test(write, table->key_column, row->old) == FOUND)
            return FOUND;
    }
    kiln_record_clear(row->old);
    for (uint32_t p = 0; p < key->count && rc == KILN_OK; p++)
        rc = sql_item_append(row->old, &items[key->columns[p]]);
    if (rc != KILN_OK)
        return UNDECIDED;
    rc = kiln_record_find_unique(txn, table->container, key->index, 0, row->old, &row->old_id);
    if (rc != KILN_OK)
        return rc == KILN_NOTFOUND ? ABSENT : UNDECIDED;
    return kiln_record_get(txn, table->container, row->old_id, row->old) == KILN_OK ? FOUND
                                                                                    : UNDECIDED;
}

/* Sets row->old and row->old_id. */
static enum finding
row_find(const struct sql_write *write, struct sql_row *row)
{
    const struct sql_terms *conditions = &write->conditions;

    if (!sql_terms_evaluate(write, conditions, NULL, NULL) ||
        sql_record_take(write->sql, &row->old) != KILN_OK)
        return UNDECIDED;
    enum finding finding = key_read(write, row);
    for (uint32_t i = 0; i < conditions->count && finding == FOUND; i++)
        if (conditions->count > 1 || conditions->list[i].column != write->table->key_column)
            finding = condition_test(write, conditions->list[i].column, row->old);
    return finding;
}

bool
sql_direct_write_applies(const struct sql_write *write)
{
    const kiln_sql *sql = write->sql;

    return write->is_direct && sql->depth == 0 && !sql->guarded && sql->remote == NULL &&
           !sql->has_native_names && !sql->has_query_only && !sqlite3_get_autocommit(sql->sqlite);
}

bool
sql_direct_write_run(struct sql_write *write, kiln_status *rc_out)
{
    kiln_sql *sql = write->sql;
    struct sql_row row = {.sql = sql,
                          .table = write->table,
                          .write = write,
                          .verb = write->verb,
                          .mode = write->mode,
                          .items = write->values.items,
                          .given = write->given};
    uint32_t records_used = sql->writing->records_used;
    uint64_t stamp;

    /* SQLite will report the end of the transaction, and its savepoints. */
    SQL_ASSERT(sql->joined && (sql->writes || sql->external) && sql->writing->running == write);
    if (!sql->stamp_known || kiln_dictionary_stamp(sql->txn, &stamp) != KILN_OK ||
        stamp != sql->stamp)
        return false;
    enum finding finding = write->verb == SQL_INSERT ? FOUND : row_find(write, &row);
    if (finding == FOUND && !sql_terms_evaluate(write, &write->values, row.old, NULL))
        finding = UNDECIDED;
    *rc_out = finding == FOUND ? sql_row_run(&row) : KILN_OK;
    sql->writing->records_used = records_used;
    sql->writing->direct_runs += finding != UNDECIDED;
    return finding != UNDECIDED;
}

bool
sql_direct_return(struct sql_write *write, const kiln_record *record, kiln_status *rc_out)
{
    const struct sql_rows before = write->rows;

    *rc_out = KILN_OK;
    for (uint32_t i = 0; i < write->returned_count && *rc_out == KILN_OK; i++) {
        kiln_datum value;
        if (!sql_scalar_of_field(record, write->returned[i], &value) ||
            !sql_size_is_allowed(write->sql, value.size)) {
            write->rows.count = before.count;
            write->rows.bytes = before.bytes;
            return false;
        }
        *rc_out = sql_rows_add(write->sql, &write->rows, &value, 1);
    }
    return true;
}
