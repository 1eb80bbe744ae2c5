/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/api/sql_load.c -- see sql_load.h.
 *
 * A row runs as a statement, unless that could only store the record's values as they are.  Then
 * the record is added *directly*.  Any doubt or error leads to the statement, which has the rules.
 */
#include "sql/sql_load.h"

#include <math.h>

#include "internal/kiln_sql_frontend.h"
#include "sql/catalog/sql_record_column.h"
#include "sql/sql_read_internal.h"
#include "sql/sql_write_internal.h"
#include "sql/write/sql_twin_keys.h"

enum { STATEMENTS_KEPT = 64, CELLS_KNOWN = 2048, NUMBER_BYTES_MAX = 40 };

/* A row's *form* is one of these, followed by a byte for each column: whether it is named. */
enum verb { INSERT, INSERT_WITH_ID, UPDATE };

struct cell {
    kiln_field field;
    /* A copy for direct rows.  It may outlive the table, so they follow none of its pointers. */
    struct sql_column column;
    bool is_key;           /* it is the INTEGER PRIMARY KEY */
    bool is_given;         /* by the input, so that a missing value is NULL */
    const kiln_item *item; /* the first in the record; NULL: it lacks the column */
    kiln_datum value;
    char time[SQL_TIME_BYTES]; /* the text of a date-time in a direct row */
    char *json;                /* of a value that is an array or an object */
};

struct sql_load {
    kiln_sql *sql; /* NULL in a fitter */
    struct sql_load_runner runner;
    struct sql_table *table; /* referenced; NULL in a fitter */
    struct cell *cells;      /* one for each visible column */
    uint32_t count;
    struct cell *known[CELLS_KNOWN]; /* the last that was found, by its field's number */
    struct sql_items list;
    kiln_record *record;
    kiln_item *row; /* for each column */
    bool is_plain, checks_unique, has_checks;
    bool isolates;
    int64_t key_next; /* that SQL would choose; 0: not known */
    int64_t key_max;  /* of the direct rows */
    uint8_t *form;
    kiln_datum *values;
    struct statement {
        uint8_t *form;
        char *text;
        kiln_sql_statement *compiled;
    } statements[STATEMENTS_KEPT];
    size_t statement_count; /* ever written */
};

/* ---- opening --------------------------------------------------------------------------------- */

/* Is a new row only a record, whose id is its rowid?  The table's rules are loaded. */
static bool
is_plain_table(const struct sql_table *table)
{
    const struct sql_rules *rules = table->rules;

    if (table->inferred || table->refusal != NULL)
        return false;
    if (!table->exact_rowid || table->autoincrement || table->without_rowid)
        return false;
    if (rules->triggers != NULL || rules->has_actions || rules->computed_count != 0)
        return false;
    return table->stored.parents == 0 || !sql_enforces_references(table->sql);
}

static kiln_status
table_take(struct sql_load *load, const char *name)
{
    kiln_sql *sql = load->sql;
    struct sql_table *table;
    kiln_container container;
    kiln_status rc;

    SQL_TRY(sql_refresh(sql));
    SQL_KILN(sql, kiln_container_find(sql->txn, name, &container));
    table = load->table = sql_table_of_container(sql, container);
    table->references++;
    SQL_TRY(sql_table_load(table));
    SQL_TRY(sql_rules_load(table));
    while (load->count < table->column_count && !table->columns[load->count].hidden)
        load->count++;
    load->cells = sql_alloc(load->count * sizeof(*load->cells));
    load->values = sql_alloc((load->count + 1) * sizeof(*load->values));
    load->form = sql_alloc(load->count + 1);
    load->row = sql_alloc(load->count * sizeof(*load->row));
    if (load->cells == NULL || load->row == NULL || load->values == NULL || load->form == NULL)
        SQL_TRY(sql_no_memory(sql));
    for (uint32_t i = 0; i < load->count; i++)
        load->cells[i] = (struct cell){.field = table->columns[i].path[0],
                                       .column = table->columns[i],
                                       .is_key = (int)i == table->key_column};
    SQL_KILN(sql, kiln_record_new(&load->record));

    const struct sql_rules *rules = table->rules;
    load->is_plain = load->runner.run == NULL && is_plain_table(table);
    load->has_checks = rules->check != NULL;
    load->checks_unique = rules->unique_count > (table->key_column >= 0);
out:
    return rc;
}

static kiln_status
load_open(kiln_sql *sql, const char *name, const struct sql_load_runner *runner,
          struct sql_load **load_out)
{
    if ((*load_out = sql_alloc(sizeof(**load_out))) == NULL)
        return sql_no_memory(sql);
    **load_out = (struct sql_load){.sql = sql};
    if (runner != NULL)
        (*load_out)->runner = *runner;
    return table_take(*load_out, name);
}

static void
statement_release(struct statement *statement)
{
    kiln_sql_finalize(statement->compiled);
    sqlite3_free(statement->form);
    sqlite3_free(statement->text);
    *statement = (struct statement){0};
}

/* Direct rows leave the query of CHECK open, because starting it costs more than a row. */
static void
checks_end(const struct sql_load *load)
{
    if (load->has_checks && load->table->rules != NULL)
        sqlite3_reset(load->table->rules->check);
}

static void
load_close(struct sql_load *load)
{
    if (load == NULL)
        return;
    checks_end(load);
    for (size_t i = 0; i < STATEMENTS_KEPT; i++)
        statement_release(&load->statements[i]);
    for (uint32_t i = 0; load->cells != NULL && i < load->count; i++)
        sqlite3_free(load->cells[i].json);
    if (load->table != NULL)
        sql_table_release(load->table);
    kiln_record_free(load->record);
    sqlite3_free(load->list.items);
    sqlite3_free(load->cells);
    sqlite3_free(load->values);
    sqlite3_free(load->form);
    sqlite3_free(load->row);
    sqlite3_free(load);
}

/* ---- from items to cells --------------------------------------------------------------------- */

/* *index_inout is where the search begins.  It becomes load->count for the hidden key of an index,
 * which a dump includes. */
static kiln_status
cell_find(const struct sql_load *load, kiln_field field, uint32_t *index_inout)
{
    kiln_field_info info = {.size = sizeof(info)};
    kiln_status rc;

    for (uint32_t left = load->count; left > 0; left--, ++*index_inout) {
        *index_inout = *index_inout < load->count ? *index_inout : 0;
        if (load->cells[*index_inout].field == field)
            return KILN_OK;
    }
    SQL_KILN(load->sql, kiln_field_describe(load->sql->txn, field, &info));
    *index_inout = (uint32_t)sql_column_find(load->table, info.name);
    if (*index_inout >= load->count && (info.flags & KILN_FIELD_COMPUTED) == 0)
        rc = sql_fail(load->sql, KILN_INVALID, "table %.64s has no column named %.64s",
                      load->table->name, info.name);
    *index_inout = *index_inout < load->count ? *index_inout : load->count;
out:
    return rc;
}

static void
load_given(struct sql_load *load, const kiln_field *fields, size_t count, bool lenient)
{
    for (uint32_t i = 0; i < load->count; i++) {
        const struct sql_column *column = &load->table->columns[i];

        load->cells[i].is_given = false;
        for (size_t f = 0; f < count && !(lenient && column->not_null); f++)
            load->cells[i].is_given |= fields[f] == load->cells[i].field;
    }
}

/* A row keeps its INTEGER PRIMARY KEY when it is replaced.  After an error, the UPDATE decides. */
static bool
may_orphan(struct sql_table *table)
{
    if (sql_children_load(table) != KILN_OK) {
        table->sql->status = KILN_OK;
        return true;
    }
    for (uint32_t i = 0; i < table->rules->child_count; i++) {
        const struct sql_reference *reference = table->rules->children[i];

        if (reference->count > 1 || reference->to[0] != table->key_column)
            return true;
    }
    return false;
}

static bool
names_key(const struct sql_table *table, const char *expression)
{
    for (uint32_t i = 0; i < table->column_count; i++)
        if (((int)i == table->key_column || table->columns[i].alias) &&
            sql_value_may_name(expression, table->columns[i].name))
            return true;
    return false;
}

static bool
checks_read_key(const struct sql_table *table)
{
    for (const struct sql_check *check = sql_first_check(table); check != NULL; check = check->next)
        if (names_key(table, check->expression))
            return true;
    return false;
}

/* After an error, assume that it does. */
static bool
refers_to_itself(struct sql_table *table)
{
    if (sql_parents_load(table) != KILN_OK) {
        table->sql->status = KILN_OK;
        return true;
    }
    for (uint32_t i = 0; i < table->rules->parent_count; i++)
        if (sqlite3_stricmp(table->rules->parents[i].parent_name, table->name) == 0)
            return true;
    return false;
}

static void
load_isolate(struct sql_load *load)
{
    load->isolates = true;
}

static uint32_t
load_needs(const struct sql_load *load)
{
    const struct sql_table *table = load->table;
    uint32_t needs = 0;

    if (table->rules->triggers != NULL)
        needs |= SQL_LOAD_TRIGGERS;
    if (table->stored.parents != 0)
        needs |= SQL_LOAD_PARENTS;
    if (table->declaration != NULL && strcasestr(table->declaration, "CONFLICT") != NULL)
        needs |= SQL_LOAD_CONFLICTS;
    if (may_orphan(load->table))
        needs |= SQL_LOAD_CHILDREN;
    if (checks_read_key(table))
        needs |= SQL_LOAD_KEY;
    if (table->stored.parents != 0 && refers_to_itself(load->table))
        needs |= SQL_LOAD_LATER_ROWS;
    return needs;
}

static kiln_field
load_key(const struct sql_load *load)
{
    return load->table->key_column >= 0 ? load->cells[load->table->key_column].field : 0;
}

static const char *
load_counted(const struct sql_load *load)
{
    const struct sql_table *table = load->table;

    return table->key_column >= 0 ? table->columns[table->key_column].name : "";
}

static const char *
load_declared(const struct sql_load *load, kiln_field field)
{
    for (uint32_t i = 0; i < load->count; i++)
        if (load->cells[i].field == field && load->table->columns[i].declared != NULL)
            return load->table->columns[i].declared;
    return "";
}

/* The JSON of a field's items is the only member in the JSON of a record that has just them. */
static kiln_status
json_take(struct sql_load *load, struct cell *cell, size_t count, bool is_array)
{
    kiln_sql *sql = load->sql;
    size_t size = 0, start = strlen("{\"");
    kiln_status rc;

    kiln_record_clear(load->record);
    SQL_KILN(sql, kiln_record_append(load->record, cell->item, count));
    (void)kiln_record_to_json(sql->txn, load->record, 0, NULL, 0, &size); /* it only measures */
    sqlite3_free(cell->json);
    if ((cell->json = sql_alloc(size + 1)) == NULL)
        return sql_no_memory(sql);
    SQL_KILN(sql, kiln_record_to_json(sql->txn, load->record, 0, cell->json, size + 1, &size));
    while (cell->json[start] != '"')
        start += 1 + (cell->json[start] == '\\');
    start += strlen("\":");
    SQL_TRY(SQL_CHECK(sql, cell->json[start - 1] == ':' && cell->json[size - 1] == '}'));
    if (is_array && cell->json[start] != '[') {
        cell->json[--start] = '[';
        cell->json[size++ - 1] = ']';
    }
    cell->value = (kiln_datum){KILN_TEXT, (uint32_t)(size - 1 - start), .data = cell->json + start};
out:
    return rc;
}

/* A text that begins like a JSON array is one for an array column, as in a cell of CSV. */
static kiln_status
value_take(struct sql_load *load, uint32_t index, size_t count)
{
    const bool is_array = load->table->columns[index].repeated;
    struct cell *cell = &load->cells[index];
    const kiln_item *item = cell->item;
    const bool marked = item->type == KILN_MARK;
    const bool is_text = item->type == KILN_TEXT || item->type == KILN_BYTES;

    count -= count == 2 && !marked && item[1].type == KILN_MARK; /* how a number was written */
    if (marked && item->integer == KILN_MARK_NULL)
        return KILN_OK;
    if (count > 1 || marked || item->type == KILN_GROUP ||
        (is_array && !(is_text && item->data.size > 0 && *(const char *)item->data.data == '[')))
        return json_take(load, cell, count, is_array);
    if (is_text)
        cell->value = (kiln_datum){item->type, (uint32_t)item->data.size, .data = item->data.data};
    else if (item->type == KILN_DOUBLE)
        cell->value = (kiln_datum){KILN_DOUBLE, .real = item->real};
    else
        cell->value = (kiln_datum){item->type, .integer = item->integer};
    return KILN_OK;
}

/* A key whose value is null or [] may have no field, and is then a mark with its name. */
static void
key_take(struct sql_load *load, const kiln_item *mark, const kiln_item *end)
{
    char name[KILN_NAME_MAX + 1];
    uint32_t index;

    if (mark->integer != KILN_MARK_KEY || mark + 1 == end || mark->data.size >= sizeof(name))
        return;
    memcpy(name, mark->data.data, mark->data.size);
    name[mark->data.size] = 0;
    if ((index = (uint32_t)sql_column_find(load->table, name)) >= load->count ||
        load->cells[index].item != NULL)
        return;
    load->cells[index].item = mark;
    if (mark[1].integer == KILN_MARK_OPEN)
        load->cells[index].value = (kiln_datum){KILN_TEXT, 2, .data = "[]"};
}

static kiln_status
cells_fill(struct sql_load *load)
{
    const kiln_item *end = SQL_ITEMS_END(&load->list), *next;
    uint32_t index = 0;
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < load->count; i++) {
        load->cells[i].item = NULL;
        load->cells[i].value = (kiln_datum){0};
    }
    for (const kiln_item *item = load->list.items; item != end; item = next, index++) {
        for (next = item + 1;
             next != end && item->field != 0 && (next->depth > 0 || next->field == item->field);)
            next++;
        if (item->field == 0) {
            key_take(load, item, end);
            continue;
        }
        SQL_TRY(cell_find(load, item->field, &index));
        if (index == load->count)
            continue;
        if (load->cells[index].item != NULL)
            SQL_TRY(sql_fail(load->sql, KILN_INVALID,
                             "column %.64s is given twice, perhaps in another case",
                             load->table->columns[index].name));
        load->cells[index].item = item;
        SQL_TRY(value_take(load, index, (size_t)(next - item)));
    }
out:
    return rc;
}

/* ---- statements ------------------------------------------------------------------------------ */

/* Its parameters are the named columns, and then the id, unless the verb is INSERT. */
static char *
statement_write(const struct sql_load *load)
{
    const struct sql_table *table = load->table;
    const enum verb verb = load->form[0];
    sqlite3_str *text = sqlite3_str_new(NULL);
    size_t count = 0;

    sqlite3_str_appendf(text, "%s main.\"%w\"", verb == UPDATE ? "UPDATE" : "INSERT INTO",
                        table->name);
    for (uint32_t i = 0; i < load->count; i++)
        if (load->form[1 + i] != 0)
            sqlite3_str_appendf(text, "%s\"%w\"",
                                count++ > 0      ? ", "
                                : verb == UPDATE ? " SET ("
                                                 : "(",
                                table->columns[i].name);
    const char *id = sql_record_column(table) >= 0 ? SQL_RECORD_COLUMN : "_rowid_";

    if (count == 0)
        sqlite3_str_appendall(text, " DEFAULT VALUES");
    else if (verb == INSERT_WITH_ID)
        sqlite3_str_appendf(text, ", %s) VALUES (?, ?", id);
    else
        sqlite3_str_appendall(text, verb == UPDATE ? ") = (?" : ") VALUES (?");
    for (; count > 0; count--)
        sqlite3_str_appendall(text, count > 1 ? ", ?" : ")");
    for (uint32_t i = 0; verb == UPDATE && i < load->count; i++) {
        const struct sql_column *column = &table->columns[i];

        if (load->form[1 + i] == 0 && column->default_text != NULL)
            sqlite3_str_appendf(text, ", \"%w\" = (%s)", column->name, column->default_text);
    }
    if (verb == UPDATE)
        sqlite3_str_appendf(text, " WHERE \"%w\" = ?",
                            table->key_column >= 0 ? table->columns[table->key_column].name : id);
    return sqlite3_str_finish(text);
}

static kiln_status
statement_find(struct sql_load *load, struct statement **statement_out)
{
    struct statement *statement = load->statements;
    const size_t size = load->count + 1;

    while (statement < load->statements + STATEMENTS_KEPT &&
           (statement->form == NULL || memcmp(statement->form, load->form, size) != 0))
        statement++;
    if (statement == load->statements + STATEMENTS_KEPT) {
        statement = &load->statements[load->statement_count++ % STATEMENTS_KEPT];
        statement_release(statement);
        if ((statement->text = statement_write(load)) == NULL ||
            (statement->form = sql_alloc(size)) == NULL)
            return sql_no_memory(load->sql);
        memcpy(statement->form, load->form, size);
    }
    *statement_out = statement;
    return statement->compiled != NULL || load->runner.run != NULL
               ? KILN_OK
               : kiln_sql_prepare(load->sql, statement->text, strlen(statement->text), NULL,
                                  &statement->compiled);
}

static kiln_status
statement_run(struct sql_load *load, enum verb verb, kiln_datum rowid, uint64_t *changes_out)
{
    struct statement *statement;
    uint32_t count = 0;
    kiln_status rc;

    load->form[0] = (uint8_t)verb;
    for (uint32_t i = 0; i < load->count; i++)
        if (load->form[1 + i] != 0)
            load->values[count++] = load->cells[i].value;
    if (verb != INSERT)
        load->values[count++] = rowid;
    SQL_TRY(statement_find(load, &statement));
    if (load->runner.run != NULL)
        return sql_kiln(load->sql, load->runner.run(load->runner.context, statement->text,
                                                    load->values, count, changes_out));
    SQL_TRY(kiln_sql_start(statement->compiled, load->values, count));
    load->sql->loading = load->isolates ? SQL_LOADS_ISOLATED_ROW : SQL_LOADS_ROW;
    rc = kiln_sql_step(statement->compiled, NULL);
    load->sql->loading = SQL_LOADS_NOTHING;
    rc = rc == KILN_NOTFOUND ? KILN_OK : rc;
    *changes_out = kiln_sql_changes(statement->compiled);
out:
    return rc;
}

/* A column without a default is always named, so that rows with nulls share a statement. */
static kiln_status
row_run(struct sql_load *load, uint64_t *id_inout, bool replaces)
{
    const struct sql_table *table = load->table;
    const uint64_t id = *id_inout;
    kiln_datum rowid = {KILN_INT, .integer = (int64_t)id};
    uint64_t changes = 0;
    kiln_status rc;

    checks_end(load);
    if (load->sql->txn == NULL) /* SQLite has rolled back, because a CHECK ran out of memory */
        return sql_no_memory(load->sql);
    /* Direct rows have not told the session of their keys. */
    struct sql_table *current = sql_table_of_container(load->sql, table->container);
    if (load->is_plain && current != NULL)
        current->key_epoch = 0;
    if (load->is_plain && current != NULL && current->rules != NULL)
        current->rules->key_bound =
            load->key_max > current->rules->key_bound ? load->key_max : current->rules->key_bound;
    SQL_TRY(cells_fill(load));
    for (uint32_t i = 0; i < load->count; i++) {
        const struct sql_column *column = &table->columns[i];
        struct cell *cell = &load->cells[i];

        if ((int)i == table->key_column && id != 0)
            rowid = cell->value = cell->item != NULL ? cell->value : rowid;
        load->form[1 + i] =
            column->expression != NULL
                ? cell->value.type != 0 && id == 0
                : id != 0 || cell->item != NULL || cell->is_given || column->default_text == NULL;
    }
    const bool has_key = table->key_column >= 0 && load->cells[table->key_column].value.type != 0;

    if (has_key)
        rowid = load->cells[table->key_column].value;
    if (replaces && (id != 0 || has_key))
        SQL_TRY(statement_run(load, UPDATE, rowid, &changes));
    if (changes > 0 || load->runner.run != NULL)
        *id_inout = 0;
    if (changes > 0)
        goto out;
    SQL_TRY(statement_run(load, id != 0 && table->key_column < 0 ? INSERT_WITH_ID : INSERT, rowid,
                          &changes));
    const int64_t key = sqlite3_last_insert_rowid(load->sql->sqlite);
    const bool is_id = changes > 0 && table->exact_rowid && !table->without_rowid &&
                       load->runner.run == NULL && sql_key_is_id(key);
    const bool is_chosen = id == 0 && !has_key;

    *id_inout = is_id ? (uint64_t)key : 0;
    load->key_next = is_id && is_chosen ? key + 1 : 0;
out:
    return rc;
}

/* ---- direct rows ----------------------------------------------------------------------------- */

/* Convert a value as the statement would.  False: only the statement can tell. */
static bool
item_fit(struct cell *cell, kiln_item *item_out)
{
    const struct sql_column *column = &cell->column;
    const kiln_item *given = cell->item;
    kiln_datum value = {given->type, (uint32_t)given->data.size, .data = given->data.data};
    char scratch[NUMBER_BYTES_MAX + 1];
    kiln_item number;

    if (given->type == KILN_TEXT && column->type == KILN_ANY && sql_column_is_numeric(column) &&
        sql_may_be_number(&value)) {
        /* Longer texts, exponents and blanks are left to SQLite. */
        bool has_point = false;
        for (size_t i = *(const char *)value.data == '-'; i < value.size; i++) {
            const char next = ((const char *)value.data)[i];
            if (value.size > 16 || ((next < '0' || next > '9') && next != '.'))
                return false;
            has_point |= next == '.';
        }
        if (kiln_item_from_text(has_point ? KILN_DOUBLE : KILN_INT, value.data, value.size, scratch,
                                &number) != KILN_OK)
            return false;
        given = &number;
    }
    if (given->type == KILN_INT || given->type == KILN_BOOL)
        value = (kiln_datum){KILN_INT, .integer = given->integer};
    else if (given->type == KILN_DOUBLE && !isnan(given->real))
        value = (kiln_datum){KILN_DOUBLE, .real = given->real};
    else if (given->type == KILN_DATETIME && given->integer >= SQL_TIME_FIRST &&
             given->integer < SQL_TIME_END)
        value = (kiln_datum){KILN_TEXT, (uint32_t)sql_time_format(given->integer, cell->time),
                             .data = cell->time};
    else if (given->type != KILN_TEXT && given->type != KILN_BYTES)
        return false;
    *item_out = (kiln_item){0};
    return sql_item_of_datum(column, &value, item_out);
}

/* Give each item to its cell.  *is_same_out: they are values, in the order of the columns. */
static bool
items_place(struct sql_load *load, const kiln_item *items, size_t count, bool *is_same_out)
{
    struct cell *const end = load->cells + load->count, *next = load->cells;
    bool is_same = true;

    for (struct cell *cell = load->cells; cell != end; cell++)
        cell->item = NULL;
    for (const kiln_item *item = items; count > 0; item++, count--) {
        struct cell **known = &load->known[item->field % CELLS_KNOWN], *cell = *known;

        if (cell == NULL || cell->field != item->field) {
            for (cell = load->cells; cell != end && cell->field != item->field;)
                cell++;
            if (cell == end)
                return false;
            *known = cell;
        }
        if (cell->item != NULL || item->type == KILN_GROUP ||
            (item->type == KILN_MARK && item->integer != KILN_MARK_NULL))
            return false;
        is_same &= item->type != KILN_MARK && cell >= next;
        cell->item = item;
        next = cell + 1;
    }
    *is_same_out = is_same;
    return true;
}

/* The row that a record's items give. */
struct fitted {
    int64_t key;  /* its INTEGER PRIMARY KEY.  The caller gives one for a missing key, or 0 */
    size_t count; /* of its items, in load->row */
    bool is_same; /* they are those of the record */
};

/* False: the row needs a statement. */
static bool
items_fit(struct sql_load *load, const kiln_item *items, size_t count, struct fitted *row)
{
    kiln_item *to = load->row;

    if (!items_place(load, items, count, &row->is_same))
        return false;
    for (struct cell *cell = load->cells; cell != load->cells + load->count; cell++) {
        const struct sql_column *column = &cell->column;
        const kiln_item *item = cell->item;
        const bool is_null = item == NULL || item->type == KILN_MARK;

        if (is_null && cell->is_key && row->key != 0) {
            *to++ = (kiln_item){.field = cell->field, .type = KILN_INT, .integer = row->key};
            row->is_same = false;
        } else if (is_null && !cell->is_key) {
            const bool takes_default = item == NULL && !cell->is_given;

            if (column->not_null || (column->default_text != NULL && takes_default))
                return false;
        }
        if (is_null)
            continue;
        if (column->repeated)
            return false;
        if (item->type == column->type && (item->type != KILN_DOUBLE || !isnan(item->real)))
            *to = *item;
        else if (!item_fit(cell, to))
            return false;
        row->is_same &= to->type == item->type;
        if (cell->is_key)
            row->key = to->integer;
        to++;
    }
    row->count = (size_t)(to - load->row);
    return true;
}

/* *record_inout becomes the row as it is stored, and *key_inout its INTEGER PRIMARY KEY.  It is
 * NULL if the row needs a statement. */
static kiln_status
row_build(struct sql_load *load, const kiln_record **record_inout, int64_t *key_inout)
{
    struct fitted row = {.key = *key_inout};

    if (!items_fit(load, load->list.items, load->list.count, &row)) {
        *record_inout = NULL;
        return KILN_OK;
    }
    *key_inout = row.key;
    if (row.is_same)
        return KILN_OK;
    *record_inout = load->record;
    kiln_record_clear(load->record);
    return sql_kiln(load->sql, kiln_record_append(load->record, load->row, row.count));
}

/* False also after an error, or if the rules must be loaded again. */
static bool
checks_hold(const struct sql_load *load, const kiln_record *row, int64_t key)
{
    const struct sql_rules *rules = load->table->rules;
    bool holds;

    if (rules == NULL)
        return false;
    load->sql->depth++; /* a function in a CHECK cannot drop the rules */
    holds = sql_one_row_step(load->sql, rules->check, row, (uint64_t)key, NULL) == KILN_OK &&
            sqlite3_column_type(rules->check, 0) == SQLITE_NULL;
    load->sql->depth--;
    return holds;
}

/* True also after an error, or if the rules must be loaded again. */
static bool
may_conflict(const struct sql_table *table, const kiln_record *row)
{
    uint64_t id;

    if (table->rules == NULL ||
        kiln_record_find_unique(table->sql->txn, table->container, 0, 0, row, &id) != KILN_NOTFOUND)
        return true;
    return sql_twin_key_find(table, NULL, row, 0, &id) != KILN_OK || id != 0;
}

static kiln_status
load_row(struct sql_load *load, const kiln_record *record, uint64_t *id_inout, bool replaces)
{
    kiln_sql *sql = load->sql;
    const kiln_container container = load->table->container;
    const kiln_record *row = record;
    int64_t key = load->key_next;
    kiln_status rc;

    SQL_TRY(sql_items_get(sql, record, &load->list));
    if (!load->is_plain || *id_inout != 0)
        return row_run(load, id_inout, replaces);
    SQL_TRY(row_build(load, &row, &key));
    if (row == NULL || !sql_key_is_id(key) || (load->has_checks && !checks_hold(load, row, key)))
        return row_run(load, id_inout, replaces);
    if (load->checks_unique && may_conflict(load->table, row))
        return row_run(load, id_inout, replaces);
    const bool was_exempt = kiln_txn_exempt(sql->txn, true);
    rc = kiln_record_add(sql->txn, container, row, &(uint64_t){(uint64_t)key});
    (void)kiln_txn_exempt(sql->txn, was_exempt);
    if (rc == KILN_EXISTS || rc == KILN_CONSTRAINT)
        return row_run(load, id_inout, replaces);
    SQL_KILN(sql, rc);
    *id_inout = (uint64_t)key;
    load->key_max = key > load->key_max ? key : load->key_max;
    if (load->key_next != 0 && key >= load->key_next)
        load->key_next = key + 1;
out:
    return rc;
}

/* ---- rows that are stored elsewhere ---------------------------------------------------------- */

static kiln_status
load_build(struct sql_load *load, const kiln_record *record, uint64_t id,
           const kiln_record **row_out)
{
    const int key_column = load->table->key_column;
    const bool has_id = id != 0;
    kiln_sql *sql = load->sql;
    int64_t key = 0;
    kiln_status rc;

    *row_out = record;
    SQL_TRY(sql_items_get(sql, record, &load->list));
    if (load->is_plain && !has_id) {
        SQL_TRY(row_build(load, row_out, &key));
        if (*row_out != NULL && (!load->has_checks || checks_hold(load, *row_out, key)))
            return KILN_OK;
    }
    *row_out = sql->unstored = load->record;
    rc = row_run(load, &id, false);
    sql->unstored = NULL;
    SQL_TRY(rc);
    if (!has_id && key_column >= 0 && load->cells[key_column].value.type == 0)
        SQL_KILN(sql,
                 kiln_record_remove(load->record, &(kiln_step){load_key(load), KILN_EVERY}, 1));
out:
    return rc;
}

/* It takes no column as given, so a row that lacks a column with a DEFAULT is left to the load. */
static struct sql_load *
fitter_open(const struct sql_load *load)
{
    struct sql_load *fitter;

    if (!load->is_plain || load->has_checks || (fitter = sql_alloc(sizeof(*fitter))) == NULL)
        return NULL;
    fitter->count = load->count;
    fitter->cells = sql_alloc(load->count * sizeof(*fitter->cells));
    fitter->row = sql_alloc(load->count * sizeof(*fitter->row));
    if (fitter->cells == NULL || fitter->row == NULL) {
        load_close(fitter);
        return NULL;
    }
    for (uint32_t i = 0; i < load->count; i++) {
        const struct cell *cell = &load->cells[i];

        fitter->cells[i] =
            (struct cell){.field = cell->field, .column = cell->column, .is_key = cell->is_key};
    }
    return fitter;
}

static bool
fitter_fit(struct sql_load *fitter, const kiln_item **items_inout, size_t *count_inout)
{
    struct fitted row = {0};

    if (!items_fit(fitter, *items_inout, *count_inout, &row))
        return false;
    *items_inout = fitter->row;
    *count_inout = row.count;
    return true;
}

const void *
kiln_sql_load_calls(void)
{
    static const struct sql_load_calls calls = {.open = load_open,
                                                .close = load_close,
                                                .use = kiln_sql_use,
                                                .isolate = load_isolate,
                                                .needs = load_needs,
                                                .key = load_key,
                                                .counted = load_counted,
                                                .declared = load_declared,
                                                .given = load_given,
                                                .row = load_row,
                                                .build = load_build,
                                                .fitter_open = fitter_open,
                                                .fit = fitter_fit,
                                                .error = kiln_sql_error};

    return &calls;
}
