/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/catalog/sql_fit.c -- notices a stored definition that does not fit the dictionary.
 *
 * The engine refuses the calls that would cause such a *misfit*, but a database of an earlier
 * release may have one.  The table can then be read, and refuses writes with the repair.
 */
#include "sql/sql_schema_internal.h"

kiln_status
sql_misfit_set(struct sql_table *table, char *reason)
{
    sqlite3_free(table->refusal);
    table->refusal = reason;
    table->misfits = true;
    return reason != NULL ? KILN_OK : sql_no_memory(table->sql);
}

/* ---- the indexes of constraints -------------------------------------------------------------- */

struct search {
    const struct sql_table *table;
    const struct sql_key *key;
    kiln_index ignored;
    bool is_found;
};

static kiln_status
index_compare(void *context, const kiln_index_info *index)
{
    struct search *search = context;
    const struct sql_key *key = search->key;

    if (index->index == search->ignored || index->state != KILN_INDEX_READY)
        return KILN_OK;
    if ((index->flags & KILN_UNIQUE) == 0 || index->part_count != key->count)
        return KILN_OK;
    for (uint32_t i = 0; i < key->count; i++)
        if (index->parts[i].field != search->table->columns[key->parts[i].column].path[0])
            return KILN_OK;
    search->is_found = true;
    return KILN_OK;
}

/* Sets *columns_out to the quoted columns of a key that only the index `ignored` could enforce. */
static kiln_status
key_check(const struct sql_table *table, const struct sql_key *key, kiln_index ignored,
          char **columns_out)
{
    struct search search = {table, key, ignored, false};
    const kiln_status rc = sql_indexes_visit(table->sql, table, index_compare, &search);

    if (rc != KILN_OK || search.is_found)
        return rc;
    sqlite3_str *text = sqlite3_str_new(NULL);

    for (uint32_t i = 0; i < key->count; i++)
        sqlite3_str_appendf(text, "%s\"%w\"", i > 0 ? ", " : "",
                            table->columns[key->parts[i].column].name);
    *columns_out = sqlite3_str_finish(text);
    return *columns_out != NULL ? KILN_OK : sql_no_memory(table->sql);
}

/* The same for the first such PRIMARY KEY or UNIQUE of the table.  NULL: there is none. */
static kiln_status
keys_check(const struct sql_table *table, kiln_index ignored, char **columns_out)
{
    struct sql_key_part part = {.column = table->key_column};
    const struct sql_key integer = {.next = table->definition->keys, .parts = &part, .count = 1};
    const struct sql_key *key = table->key_column >= 0 ? &integer : integer.next;
    kiln_status rc = KILN_OK;

    for (*columns_out = NULL; key != NULL && *columns_out == NULL; key = key->next)
        SQL_TRY(key_check(table, key, ignored, columns_out));
out:
    return rc;
}

kiln_status
sql_index_release_check(const struct sql_table *table, const kiln_index_info *index)
{
    char *columns = NULL;
    kiln_status rc = KILN_OK;

    if (table->definition == NULL || table->misfits)
        return rc;
    SQL_TRY(keys_check(table, index->index, &columns));
    if (columns != NULL)
        rc = sql_fail(table->sql, KILN_INVALID,
                      "index %s enforces a PRIMARY KEY or UNIQUE (%s) of table %s, and cannot be "
                      "dropped; copy the rows to a table without that constraint",
                      index->name, columns, table->name);
out:
    sqlite3_free(columns);
    return rc;
}

/* ---- a table --------------------------------------------------------------------------------- */

kiln_status
sql_expression_lost(struct sql_table *table, const kiln_index_info *index)
{
    return sql_misfit_set(
        table,
        sqlite3_mprintf("an index has lost its expression; run DROP INDEX \"%w\"", index->name));
}

/* Without a declaration, no write would compute the keys. */
static kiln_status
undeclared_index_check(void *context, const kiln_index_info *index)
{
    struct sql_table *table = context;
    kiln_field_info field = {.size = sizeof(field)};
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < index->part_count; i++) {
        SQL_KILN(table->sql, kiln_field_describe(table->sql->txn, index->parts[i].field, &field));
        if ((field.flags & KILN_FIELD_COMPUTED) != 0)
            return sql_expression_lost(table, index);
    }
out:
    return rc;
}

static kiln_status
undeclared_check(struct sql_table *table)
{
    kiln_sql *sql = table->sql;
    char former[KILN_NAME_MAX + 1];
    const kiln_status rc =
        sql_kiln(sql, kiln_table_former_name(sql->txn, table->container, former));

    if (rc != KILN_OK)
        return rc;
    if (former[0] == '\0')
        return sql_indexes_visit(sql, table, undeclared_index_check, table);
    return sql_misfit_set(table,
                          sqlite3_mprintf("it was probably renamed without SQL; "
                                          "rename the container to %s, or run ALTER TABLE \"%w\" "
                                          "FORGET DEFINITION",
                                          former, former));
}

kiln_status
sql_fit_check(struct sql_table *table)
{
    char *columns = NULL;
    kiln_status rc = KILN_OK;

    if (sql_view_is_hidden(table->sql, table->name))
        return sql_misfit_set(table, sqlite3_mprintf("it hides a view of the same name; rename "
                                                     "the container, or run DROP VIEW \"%w\"",
                                                     table->name));
    if (table->definition != NULL)
        SQL_TRY(keys_check(table, 0, &columns));
    else if (table->refusal == NULL)
        SQL_TRY(undeclared_check(table));
    if (columns == NULL)
        goto out;
    table->lacks_index = true;
    rc = sql_misfit_set(table, sqlite3_mprintf("a PRIMARY KEY or UNIQUE has lost its index; delete "
                                               "any duplicates, and run CREATE UNIQUE INDEX name "
                                               "ON \"%w\"(%s)",
                                               table->name, columns));
out:
    sqlite3_free(columns);
    return rc;
}

kiln_status
sql_definition_forget(kiln_sql *sql, const char *name)
{
    struct sql_table *table = sql_table_find(sql, name);
    kiln_status rc;

    if (table != NULL) {
        SQL_TRY(sql_table_load(table));
        if (!table->misfits || table->stored.text == NULL)
            SQL_TRY(sql_fail(sql, KILN_INVALID,
                             "FORGET DEFINITION is only for a definition that does not fit; table "
                             "%s has none",
                             name));
        name = table->name;
    }
    SQL_TRY(sql_objects_purge(sql, name));
    SQL_TRY(sql_declaration_put(sql, name, NULL, false));
out:
    return rc;
}
