/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_keys.c -- how an INTEGER PRIMARY KEY gives the id of its record.
 *
 * A key from 1 to SQL_KEYS_END - 1 is the id itself.  Any other key gets a *spare* id, from
 * SQL_KEYS_END on, so that it cannot take the id of a later row.
 */
#include "sql/sql_internal.h"

kiln_status
sql_spare_id(kiln_txn *txn, kiln_container container, int64_t key, kiln_record *scratch,
             uint64_t *id_out)
{
    /* A linear congruential generator visits every offset, and leaves no runs of used ids. */
    for (uint64_t offset = 0 - (uint64_t)key;; offset = offset * 6364136223846793005U + 1) {
        *id_out = SQL_KEYS_END + offset % (SQL_KEYS_END / 2);
        kiln_status rc = kiln_record_get(txn, container, *id_out, scratch);
        if (rc != KILN_OK)
            return rc == KILN_NOTFOUND ? KILN_OK : rc;
    }
}

/* ---- finding the key without a session ------------------------------------------------------- */

/* The token after PRIMARY KEY in a column or table constraint; SQL_END: it has none. */
static struct sql_token
primary_find(struct sql_span item)
{
    for (struct sql_token at = sql_token_at(item.text); at.text < item.end; at = sql_token_skip(at))
        if (sql_token_is(at, "PRIMARY"))
            return sql_token_after(sql_token_after(at));
    return sql_token_at("");
}

/* Is the type of this column exactly INTEGER? */
static bool
is_integer(struct sql_token name)
{
    static const char *const constraints[] = {"CONSTRAINT", "PRIMARY",    "NOT",     "NULL",
                                              "UNIQUE",     "CHECK",      "DEFAULT", "COLLATE",
                                              "REFERENCES", "DEFERRABLE", NULL};
    struct sql_token type = sql_token_after(name), next = sql_token_after(type);

    return sql_token_names(type, "INTEGER") && (sql_token_among(next, constraints) ||
                                                sql_token_is(next, ",") || sql_token_is(next, ")"));
}

/* The name of the column that alone is the PRIMARY KEY, unless SQLite gives that key an index
 * whatever its type.  `list` is the opening parenthesis of a CREATE TABLE statement. */
static bool
primary_name(struct sql_token list, char name_out[SQL_NAME_BYTES])
{
    struct sql_token name = sql_token_at("");
    struct sql_span item, part;

    while (sql_list_next(&list, &item)) {
        struct sql_token at = primary_find(item);

        if (sql_token_is(at, "(")) {
            if (!sql_list_next(&at, &part) || !sql_token_is(at, ")"))
                return false;
            for (name = sql_token_at(part.text); sql_token_is(name, "(");)
                name = sql_token_after(name);
        } else if (at.kind != SQL_END && !sql_token_is(at, "DESC")) {
            name = sql_token_at(item.text);
        }
    }
    return !sql_has_keyword(list.text, "WITHOUT") && sql_token_name(name, name_out);
}

/* As for a session, a declaration does not count if the container lacks one of its columns. */
static kiln_status
declared_key_find(const struct sql_table *table, kiln_field *field_out)
{
    static const char *const constraints[] = {"CONSTRAINT", "PRIMARY", "UNIQUE",
                                              "CHECK",      "FOREIGN", NULL};
    char key[SQL_NAME_BYTES], name[SQL_NAME_BYTES];
    struct sql_token list = sql_token_at(table->declaration);
    struct sql_span item;

    while (list.kind != SQL_END && !sql_token_is(list, "("))
        list = sql_token_after(list);
    if (!primary_name(list, key))
        return KILN_OK;
    while (sql_list_next(&list, &item)) {
        struct sql_token first = sql_token_at(item.text);
        kiln_field field;
        kiln_type type;

        if (sql_token_among(first, constraints) || !sql_token_name(first, name))
            break;
        kiln_status rc =
            kiln_container_field_find(table->sql->txn, table->container, name, &field, &type);
        if (rc != KILN_OK) {
            *field_out = 0;
            return rc == KILN_NOTFOUND ? KILN_OK : rc;
        }
        if (type == KILN_INT && sqlite3_stricmp(name, key) == 0 && is_integer(first))
            *field_out = field;
    }
    return KILN_OK;
}

kiln_status
sql_key_field(kiln_txn *txn, const char *partition, kiln_container container, kiln_field *field_out)
{
    char name[SQL_NAME_BYTES];
    kiln_sql sql = {.txn = txn, .partition = partition};
    struct sql_table table = {.sql = &sql, .container = container, .name = name};
    bool exact_rowid = false;
    int64_t order;
    kiln_status rc;

    *field_out = 0;
    SQL_TRY(kiln_container_name(txn, container, name, sizeof(name)));
    SQL_TRY(sql_number_get(&sql, "table", name, &order, &exact_rowid));
    if (exact_rowid)
        SQL_TRY(sql_declaration_get(&table, &table.declaration));
    if (table.declaration != NULL)
        rc = declared_key_find(&table, field_out);
out:
    sql_table_unload(&table);
    return rc;
}

kiln_status
sql_key_last(kiln_txn *txn, kiln_container container, kiln_record *scratch, uint64_t *last_out)
{
    char name[SQL_NAME_BYTES];
    kiln_record_cursor *cursor = NULL;
    int64_t sequence;
    kiln_status rc;

    SQL_TRY(kiln_container_id_last(txn, container, last_out));
    if (*last_out >= SQL_KEYS_END) {
        SQL_TRY(kiln_record_cursor_open(txn, container, SQL_KEYS_END, &cursor));
        if ((rc = kiln_record_cursor_prev(cursor, last_out, scratch)) == KILN_NOTFOUND)
            *last_out = 0;
        else
            SQL_TRY(rc);
    }
    SQL_TRY(kiln_container_name(txn, container, name, sizeof(name)));
    SQL_TRY(sql_number_get(&(kiln_sql){.txn = txn}, "sequence", name, &sequence, NULL));
    if (sequence > 0 && (uint64_t)sequence > *last_out)
        *last_out = (uint64_t)sequence;
out:
    kiln_record_cursor_close(cursor);
    return rc;
}
