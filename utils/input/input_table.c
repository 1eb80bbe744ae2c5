/* SPDX-License-Identifier: Apache-2.0 */
/* utils/input/input_table.c -- see input_table.h. */
#include "utils/input/input_table.h"

#include <stdlib.h>
#include <string.h>

#include "ftk/mem.h"
#include "kiln_frontend.h"
#include "utils/base/kiln_sql_options.h"
#include "utils/formats/kiln_record_json.h"

enum { STATEMENTS_KEPT = 64 };

/* A row's *form* is one of these, followed by a byte for each column: whether it is given. */
enum verb { INSERT, INSERT_WITH_ID, UPDATE };

struct column {
    char *name;
    kiln_field field; /* that the reader has used for it; 0: none yet */
    bool generated, array, key;
    kiln_datum value;
    struct ftk_buffer json; /* of a value that is an array or an object */
};

struct input_table {
    const char *name;
    kiln_txn *txn;
    kiln_sql *sql;
    kiln_record *part;
    struct ftk_buffer columns, items, form, values;
    size_t count;    /* of columns */
    size_t expected; /* the column that usually comes next */
    const char *key; /* the name of the INTEGER PRIMARY KEY; NULL: there is none */
    struct statement {
        struct ftk_buffer form;
        kiln_sql_statement *compiled;
    } statements[STATEMENTS_KEPT];
    size_t statement_count; /* ever compiled */
};

static ftk_status
checked(const struct input_table *table, kiln_status status)
{
    return status == KILN_OK ? FTK_OK : FTK_FAIL(status, "%s", kiln_sql_error(table->sql));
}

static struct column *
column_at(const struct input_table *table, size_t index)
{
    return (struct column *)(void *)table->columns.bytes + index;
}

/* ---- opening --------------------------------------------------------------------------------- */

static ftk_status
columns_read(struct input_table *table)
{
    static const char text[] =
        "SELECT name, hidden > 1, type LIKE '% ARRAY', pk AND 'pk' NOT IN (SELECT origin FROM "
        "pragma_index_list(?1)) FROM pragma_table_xinfo(?1) WHERE hidden <> 1";
    const kiln_datum name = {KILN_TEXT, (uint32_t)strlen(table->name), .data = table->name}, *row;
    kiln_sql_statement *statement = NULL;
    ftk_status rc;

    FTK_TRY(checked(table, kiln_sql_prepare(table->sql, text, strlen(text), NULL, &statement)));
    FTK_TRY(checked(table, kiln_sql_start(statement, &name, 1)));
    while ((rc = kiln_sql_step(statement, &row)) == FTK_OK) {
        struct column column = {.generated = row[1].integer != 0,
                                .array = row[2].integer != 0,
                                .key = row[3].integer != 0};

        ftk_buffer_add(&table->columns, &column, sizeof(column));
        FTK_TRY(ftk_buffer_status(&table->columns));
        if ((column_at(table, table->count++)->name = strndup(row[0].data, row[0].size)) == NULL)
            FTK_TRY(FTK_FAIL(FTK_NOMEM, "out of memory for a column"));
        table->key = column.key ? column_at(table, table->count - 1)->name : table->key;
    }
    rc = rc == FTK_NOTFOUND ? FTK_OK : checked(table, rc);
out:
    kiln_sql_finalize(statement);
    return rc;
}

ftk_status
input_table_open(kiln_db *db, kiln_txn *txn, const char *name, struct input_table **table_out)
{
    kiln_sql_options options = utils_sql_options();
    struct input_table *table;
    kiln_slice declaration;
    kiln_coll coll;
    ftk_status rc = kiln_coll_open(txn, "kiln.sql", 0, &coll);

    *table_out = NULL;
    if (rc == FTK_OK)
        rc = kiln_get(txn, coll, name, strlen(name), &declaration);
    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    FTK_TRY(FTK_NEW(&table));
    *table_out = table;
    table->name = name;
    FTK_TRY(kiln_record_new(&table->part));
    FTK_TRY(checked(table, kiln_sql_open(db, &options, &table->sql)));
    FTK_TRY(input_table_use(table, txn));
    rc = columns_read(table);
out:
    return rc;
}

ftk_status
input_table_use(struct input_table *table, kiln_txn *txn)
{
    if (table == NULL)
        return FTK_OK;
    table->txn = txn;
    return checked(table, kiln_sql_use(table->sql, txn));
}

void
input_table_close(struct input_table *table)
{
    if (table == NULL)
        return;
    kiln_sql_close(table->sql);
    kiln_record_free(table->part);
    for (size_t i = 0; i < table->count; i++) {
        free(column_at(table, i)->name);
        ftk_buffer_release(&column_at(table, i)->json);
    }
    for (size_t i = 0; i < STATEMENTS_KEPT; i++)
        ftk_buffer_release(&table->statements[i].form);
    ftk_buffer_release(&table->columns);
    ftk_buffer_release(&table->items);
    ftk_buffer_release(&table->form);
    ftk_buffer_release(&table->values);
    ftk_free(table);
}

/* ---- from fields to columns ------------------------------------------------------------------ */

/* Set table->expected to the field's column.  It is table->count if the field is the hidden key of
 * an index, which a dump includes. */
static ftk_status
column_find(struct input_table *table, kiln_field field)
{
    kiln_field_info info = {.size = sizeof(info)};
    ftk_status rc;

    for (size_t i = 0; i < table->count; i++) {
        table->expected = (table->expected + 1) % table->count;
        if (column_at(table, table->expected)->field == field)
            return FTK_OK;
    }
    FTK_TRY(kiln_field_describe(table->txn, field, &info));
    for (table->expected = 0; table->expected < table->count; table->expected++) {
        if (strcasecmp(column_at(table, table->expected)->name, info.name) == 0) {
            column_at(table, table->expected)->field = field;
            goto out;
        }
    }
    if ((info.flags & KILN_FIELD_COMPUTED) == 0)
        rc = FTK_FAIL(FTK_INVALID, "table %.64s has no column named %.64s", table->name, info.name);
out:
    return rc;
}

/* The JSON of a field's items is the only member in the JSON of a record that has just them. */
static ftk_status
json_take(struct input_table *table, struct column *column, const kiln_item *items, size_t count)
{
    struct ftk_buffer *json = &column->json;
    size_t start = strlen("{\"");
    ftk_status rc;

    kiln_record_clear(table->part);
    ftk_buffer_clear(json);
    FTK_TRY(kiln_record_append(table->part, items, count));
    FTK_TRY(utils_record_json(json, table->txn, table->part, 0));
    while (json->bytes[start] != '"')
        start += 1 + (json->bytes[start] == '\\');
    start += strlen("\":");
    FTK_ASSERT(json->bytes[start - 1] == ':' && json->bytes[json->size - 1] == '}');
    if (column->array && json->bytes[start] != '[') {
        json->bytes[--start] = '[';
        json->bytes[json->size - 1] = ']';
    } else {
        json->size--;
    }
    column->value =
        (kiln_datum){KILN_TEXT, (uint32_t)(json->size - start), .data = json->bytes + start};
out:
    return rc;
}

/* A text that begins like a JSON array is one for an array column, as in a cell of CSV. */
static ftk_status
value_take(struct input_table *table, struct column *column, const kiln_item *items, size_t count)
{
    bool marked = items->type == KILN_MARK;
    bool is_text = items->type == KILN_TEXT || items->type == KILN_BYTES;

    count -= count == 2 && !marked && items[1].type == KILN_MARK; /* how a number was written */
    column->value = (kiln_datum){0};
    if (marked && items->integer == KILN_MARK_NULL)
        return FTK_OK;
    if (count > 1 || marked || items->type == KILN_GROUP ||
        (column->array &&
         !(is_text && items->data.size > 0 && *(const char *)items->data.data == '[')))
        return json_take(table, column, items, count);
    if (is_text)
        column->value =
            (kiln_datum){items->type, (uint32_t)items->data.size, .data = items->data.data};
    else if (items->type == KILN_DOUBLE)
        column->value = (kiln_datum){KILN_DOUBLE, .real = items->real};
    else
        column->value = (kiln_datum){items->type, .integer = items->integer};
    return FTK_OK;
}

/* Set the values of the columns, and mark them in `given`. */
static ftk_status
values_take(struct input_table *table, const kiln_record *record, uint8_t *given)
{
    size_t count = 0;
    const kiln_item *items;
    ftk_status rc;

    (void)kiln_record_items_marked(record, NULL, 0, &count); /* it only counts */
    ftk_buffer_clear(&table->items);
    items = (void *)ftk_buffer_reserve(&table->items, (count + 1) * sizeof(*items));
    FTK_TRY(ftk_buffer_status(&table->items));
    FTK_TRY(kiln_record_items_marked(record, (void *)table->items.bytes, count, &count));
    for (size_t first = 0, end; first < count; first = end) {
        for (end = first + 1;
             end < count && (items[end].depth > 0 || items[end].field == items[first].field);)
            end++;
        if (items[first].field == 0) /* a key without a value, which names no field */
            continue;
        FTK_TRY(column_find(table, items[first].field));
        if (table->expected == table->count)
            continue;
        if (given[table->expected]++ != 0)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "column %.64s is given twice",
                             column_at(table, table->expected)->name));
        FTK_TRY(value_take(table, column_at(table, table->expected), items + first, end - first));
    }
out:
    return rc;
}

/* ---- statements ------------------------------------------------------------------------------ */

static void
name_write(struct ftk_buffer *text, const char *name)
{
    ftk_buffer_u8(text, '"');
    for (; *name != 0; name++)
        ftk_buffer_add(text, *name == '"' ? "\"\"" : name, *name == '"' ? 2 : 1);
    ftk_buffer_u8(text, '"');
}

/* Its parameters are the given columns, and then the id, unless the verb is INSERT. */
static void
statement_write(const struct input_table *table, struct ftk_buffer *text)
{
    enum verb verb = table->form.bytes[0];
    size_t count = 0;

    ftk_buffer_printf(text, verb == UPDATE ? "UPDATE " : "INSERT INTO ");
    name_write(text, table->name);
    for (size_t i = 0; i < table->count; i++) {
        if (table->form.bytes[1 + i] == 0)
            continue;
        ftk_buffer_printf(text, count++ > 0 ? ", " : verb == UPDATE ? " SET (" : "(");
        name_write(text, column_at(table, i)->name);
    }
    ftk_buffer_printf(text, count == 0               ? " DEFAULT VALUES"
                            : verb == INSERT_WITH_ID ? ", _rowid_) VALUES (?, ?"
                            : verb == UPDATE         ? ") = (?"
                                                     : ") VALUES (?");
    for (; count > 0; count--)
        ftk_buffer_printf(text, count > 1 ? ", ?" : verb == UPDATE ? ") WHERE ? = " : ")");
    if (verb == UPDATE)
        name_write(text, table->key != NULL ? table->key : "_rowid_");
}

static ftk_status
statement_find(struct input_table *table, kiln_sql_statement **compiled_out)
{
    struct statement *statement = table->statements;
    struct ftk_buffer text = {0};
    ftk_status rc = FTK_OK;

    while (statement < table->statements + STATEMENTS_KEPT &&
           (statement->compiled == NULL ||
            memcmp(statement->form.bytes, table->form.bytes, table->form.size) != 0))
        statement++;
    if (statement == table->statements + STATEMENTS_KEPT) {
        statement = &table->statements[table->statement_count++ % STATEMENTS_KEPT];
        kiln_sql_finalize(statement->compiled);
        statement->compiled = NULL;
        ftk_buffer_clear(&statement->form);
        ftk_buffer_add(&statement->form, table->form.bytes, table->form.size);
        statement_write(table, &text);
        text.failed |= statement->form.failed;
        FTK_TRY(ftk_buffer_status(&text));
        FTK_TRY(checked(table, kiln_sql_prepare(table->sql, (char *)text.bytes, text.size, NULL,
                                                &statement->compiled)));
    }
    *compiled_out = statement->compiled;
out:
    ftk_buffer_release(&text);
    return rc;
}

static ftk_status
statement_run(struct input_table *table, enum verb verb, const kiln_datum *rowid,
              uint64_t *changes_out)
{
    kiln_sql_statement *statement;
    ftk_status rc;

    table->form.bytes[0] = (uint8_t)verb;
    ftk_buffer_clear(&table->values);
    for (size_t i = 0; i < table->count; i++)
        if (table->form.bytes[1 + i] != 0)
            ftk_buffer_add(&table->values, &column_at(table, i)->value, sizeof(kiln_datum));
    if (verb != INSERT)
        ftk_buffer_add(&table->values, rowid, sizeof(*rowid));
    FTK_TRY(ftk_buffer_status(&table->values));
    FTK_TRY(statement_find(table, &statement));
    FTK_TRY(checked(table, kiln_sql_start(statement, (void *)table->values.bytes,
                                          (uint32_t)(table->values.size / sizeof(kiln_datum)))));
    rc = kiln_sql_step(statement, NULL);
    rc = rc == FTK_NOTFOUND ? FTK_OK : checked(table, rc);
    *changes_out = kiln_sql_changes(statement);
out:
    return rc;
}

ftk_status
input_table_store(struct input_table *table, const kiln_record *record, uint64_t id, bool replaces)
{
    kiln_datum rowid = {KILN_INT, .integer = (int64_t)id};
    uint64_t changes = 0;
    uint8_t *given;
    ftk_status rc;

    ftk_buffer_clear(&table->form);
    for (size_t i = 0; i <= table->count; i++)
        ftk_buffer_u8(&table->form, 0);
    FTK_TRY(ftk_buffer_status(&table->form));
    given = table->form.bytes + 1;
    FTK_TRY(values_take(table, record, given));
    for (size_t i = 0; i < table->count && id != 0; i++) {
        struct column *column = column_at(table, i);

        if (given[i] == 0)
            column->value = column->key ? rowid : (kiln_datum){0};
        rowid = column->key ? column->value : rowid;
        given[i] = !column->generated;
    }
    if (id != 0 && replaces)
        FTK_TRY(statement_run(table, UPDATE, &rowid, &changes));
    if (changes == 0)
        rc = statement_run(table, id != 0 && table->key == NULL ? INSERT_WITH_ID : INSERT, &rowid,
                           &changes);
out:
    return rc;
}
