/* SPDX-License-Identifier: Apache-2.0 */
/* utils/formats/kiln_output.c -- see kiln_output.h. */
#include "utils/formats/kiln_output.h"

#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "ftk/text_decode.h"
#include "internal/kiln_frontend.h"
#include "load/base/kiln_value.h"
#include "utils/base/kiln_streams.h"
#include "utils/formats/kiln_record_json.h"

enum { TABLE_WIDTH_MAX = 48 };
#define NO_COLUMN SIZE_MAX

/* Columns are numbered from 1; 0 means none. */
struct column {
    char key[KILN_NAME_MAX + 2]; /* as in JSON */
    kiln_type type;              /* 0: the id */
    size_t next;                 /* the next column with this key */
    size_t last, unused;         /* in the first of those: the last, and the next one to fill ... */
    uint64_t row;                /* ... while this equals output->rows */
};

struct cell {
    size_t offset, size; /* in output->text */
    bool given;          /* it has a value, which may be empty */
    bool is_text;
};

#define COUNT_OF(buffer, type) ((buffer).size / sizeof(type))
#define ARRAY_OF(buffer, type) ((type *)(void *)(buffer).bytes)

/* ---- settings -------------------------------------------------------------------------------- */

bool
utils_output_options(const struct utils_call *call, struct utils_output *output)
{
    const char *separator = call->values[UTILS_SEPARATOR], *fault = NULL;
    bool csv = utils_given(call, UTILS_CSV), json = utils_given(call, UTILS_JSON);
    bool human = utils_given(call, UTILS_HUMAN);
    bool escapes = utils_given(call, UTILS_ESCAPE_FORMULAS);
    bool needs_csv = separator != NULL || escapes || utils_given(call, UTILS_RAW_TEXT);
    int columnar = utils_given(call, UTILS_PARQUET) + utils_given(call, UTILS_ARROW);

    *output = (struct utils_output){.types = utils_given(call, UTILS_TYPES),
                                    .raw_text = utils_given(call, UTILS_RAW_TEXT)};
    if (csv)
        output->form = UTILS_FORM_CSV;
    else if (columnar > 0)
        output->form = UTILS_FORM_COLUMNAR;
    else if (human || (!json && isatty(STDOUT_FILENO)))
        output->form = UTILS_FORM_TABLE;
    if (csv + json + human > 1)
        fault = "specify only one of --csv, --json and --human";
    else if (csv + json + human + columnar > 1)
        fault = "specify only one of --parquet, --arrow, --csv, --json and --human";
    else if (!csv && (needs_csv || output->types))
        fault = "--separator, --types, --raw-text and --escape-formulas need --csv";
    else if (escapes && output->raw_text)
        fault = "specify only one of --raw-text and --escape-formulas";
    if (separator == NULL || strcmp(separator, "tab") == 0)
        separator = separator == NULL ? "," : "\t";
    output->separator = separator[0];
    if (strlen(separator) != 1 || (separator[0] & 0x80) != 0 || strchr("\"\r\n", separator[0]))
        fault =
            "--separator must be \"tab\", or one ASCII character other than a quote or a line end";
    if (fault != NULL)
        utils_complain(call, "%s", fault);
    return fault == NULL;
}

void
utils_output_release(struct utils_output *output)
{
    ftk_buffer_release(&output->columns);
    ftk_buffer_release(&output->fields);
    ftk_buffer_release(&output->cells);
    ftk_buffer_release(&output->text);
    ftk_buffer_release(&output->items);
    kiln_record_free(output->part);
    utils_grid_release(&output->grid);
}

ftk_status
utils_output_copy(struct utils_output *to, const struct utils_output *from)
{
    to->form = from->form;
    to->separator = from->separator;
    to->raw_text = from->raw_text;
    to->listed = from->listed;
    to->rows = from->rows;
    ftk_buffer_add(&to->columns, from->columns.bytes, from->columns.size);
    ftk_buffer_add(&to->fields, from->fields.bytes, from->fields.size);
    return ftk_buffer_status(to->columns.failed ? &to->columns : &to->fields);
}

/* ---- columns --------------------------------------------------------------------------------- */

static ftk_status
zeros_add(struct ftk_buffer *buffer, size_t size)
{
    uint8_t *to = ftk_buffer_reserve(buffer, size);

    if (to != NULL) {
        memset(to, 0, size);
        buffer->size += size;
    }
    return ftk_buffer_status(buffer);
}

static size_t
column_count(const struct utils_output *output)
{
    return COUNT_OF(output->columns, struct column);
}

static struct column *
column_at(const struct utils_output *output, size_t number)
{
    FTK_ASSERT(number >= 1 && number <= column_count(output));
    return &ARRAY_OF(output->columns, struct column)[number - 1];
}

static size_t
column_named(const struct utils_output *output, const char *key)
{
    for (size_t number = 1; number <= column_count(output); number++)
        if (strcmp(column_at(output, number)->key, key) == 0)
            return number;
    return 0;
}

/* Only CSV has several columns with one key.  The current row has used the new one. */
static ftk_status
column_add(struct utils_output *output, const char *key, kiln_type type)
{
    size_t first = column_named(output, key), number = column_count(output) + 1;
    struct column column = {.type = type}, *head;

    if (first != 0 && output->form != UTILS_FORM_CSV)
        return FTK_OK;
    snprintf(column.key, sizeof(column.key), "%s", key);
    ftk_buffer_add(&output->columns, &column, sizeof(column));
    if (output->columns.failed)
        return ftk_buffer_status(&output->columns);
    head = column_at(output, first != 0 ? first : number);
    if (first != 0)
        column_at(output, head->last)->next = number;
    head->last = number;
    head->row = output->rows;
    head->unused = 0;
    return FTK_OK;
}

/* The first column of a field.  output->fields caches it by the field's number. */
static ftk_status
column_of(struct utils_output *output, kiln_txn *txn, kiln_field field, size_t *first_out)
{
    size_t known = COUNT_OF(output->fields, size_t), *first;
    char key[KILN_NAME_MAX + 2];
    ftk_status rc = FTK_OK;

    *first_out = 0;
    if (field >= known)
        FTK_TRY(zeros_add(&output->fields, ((size_t)field + 1 - known) * sizeof(size_t)));
    first = &ARRAY_OF(output->fields, size_t)[field];
    if (*first == 0) {
        FTK_TRY(utils_field_key(txn, field, key));
        *first = column_named(output, key);
        if (*first == 0 && output->listed)
            *first = NO_COLUMN;
    }
    *first_out = *first == NO_COLUMN ? 0 : *first;
out:
    return rc;
}

/* The column for the next occurrence in the current row, given the first column of its field. */
static size_t
column_take(struct utils_output *output, size_t first)
{
    struct column *head;
    size_t taken;

    if (first == 0 || output->form != UTILS_FORM_CSV)
        return first;
    head = column_at(output, first);
    taken = head->row == output->rows ? head->unused : first;
    head->row = output->rows;
    head->unused = taken == 0 ? 0 : column_at(output, taken)->next;
    return taken;
}

static ftk_status
id_column_ensure(struct utils_output *output)
{
    return column_count(output) == 0 ? column_add(output, UTILS_KEY_ID, 0) : FTK_OK;
}

ftk_status
utils_output_measure(struct utils_output *output, kiln_txn *txn, const kiln_record *record)
{
    kiln_field_info info = {.size = sizeof(info)};
    char key[KILN_NAME_MAX + 2];
    kiln_walk walk;
    kiln_item item;
    size_t first;
    ftk_status rc;

    FTK_TRY(id_column_ensure(output));
    output->rows++;
    kiln_walk_begin(&walk, record);
    while (kiln_walk_next(&walk, &item) == KILN_OK) {
        if (item.depth > 0)
            continue;
        FTK_TRY(column_of(output, txn, item.field, &first));
        if (column_take(output, first) != 0)
            continue;
        FTK_TRY(utils_field_key(txn, item.field, key));
        FTK_TRY(kiln_field_describe(txn, item.field, &info));
        FTK_TRY(column_add(output, key, info.type));
    }
out:
    return rc;
}

struct seeding {
    struct utils_output *output;
    kiln_txn *txn;
};

static kiln_status
column_seed(void *context, const kiln_column_info *column)
{
    const struct seeding *seeding = context;
    char key[KILN_NAME_MAX + 2];
    ftk_status rc = utils_field_key(seeding->txn, column->field, key);

    return rc == FTK_OK && column->parent == 0 && column->first_id == 0
               ? column_add(seeding->output, key, column->type)
               : rc;
}

ftk_status
utils_output_seed(struct utils_output *output, kiln_txn *txn, kiln_container container)
{
    kiln_column_visitor visitor = {column_seed, .context = &(struct seeding){output, txn}};
    const ftk_status rc = id_column_ensure(output);

    return rc == FTK_OK ? (ftk_status)kiln_columns_each(txn, container, &visitor) : rc;
}

ftk_status
utils_output_group(struct utils_output *output)
{
    struct ftk_buffer measured = output->columns;
    const struct column *all = ARRAY_OF(measured, struct column);
    ftk_status rc = FTK_OK;

    output->columns = (struct ftk_buffer){0};
    ftk_buffer_clear(&output->fields);
    for (size_t first = 1; first <= COUNT_OF(measured, struct column); first++)
        for (size_t at = all[first - 1].last != 0 ? first : 0; at != 0; at = all[at - 1].next)
            FTK_TRY(column_add(output, all[at - 1].key, all[first - 1].type));
out:
    ftk_buffer_release(&measured);
    return rc;
}

/* ---- --fields -------------------------------------------------------------------------------- */

struct wanted {
    const char *name;
    kiln_type type;
};

static int
local_match(void *context, const kiln_field_info *info)
{
    struct wanted *wanted = context;

    if (wanted->type == 0 && strcmp(info->name, wanted->name) == 0)
        wanted->type = info->type;
    return 0;
}

/* NAME or NAME:TYPE. */
static ftk_status
listed_add(struct utils_output *output, kiln_txn *txn, kiln_container container, char *key)
{
    char *colon = strrchr(key, ':');
    kiln_type declared = colon != NULL ? load_type_find(colon + 1, strlen(colon + 1)) : 0;
    struct wanted wanted = {NULL, 0};
    ftk_status rc;

    if (strcmp(key, UTILS_KEY_ID) == 0)
        return column_named(output, key) == 0
                   ? column_add(output, key, 0)
                   : FTK_FAIL(FTK_INVALID, "there are two columns " UTILS_KEY_ID);
    if (declared != 0)
        *colon = 0;
    if ((wanted.name = utils_key_name(key)) == NULL)
        return FTK_FAIL(FTK_INVALID, "write a field named %s as $%s", key, key);
    rc = kiln_container_field_find(txn, container, wanted.name, NULL, &wanted.type);
    if (rc == FTK_NOTFOUND && container == 0)
        rc = kiln_field_each(txn, local_match, &wanted);
    if (rc == FTK_OK && wanted.type == 0)
        rc = FTK_FAIL(FTK_NOTFOUND, "there is no field '%s'", wanted.name);
    if (rc == FTK_OK && declared != 0 && declared != wanted.type)
        rc = FTK_FAIL(FTK_INVALID, "field '%s' is of type %s, not %s", wanted.name,
                      load_type_name(wanted.type), load_type_name(declared));
    return rc != FTK_OK ? rc : column_add(output, key, wanted.type);
}

/* Read one cell of the list into `key`, with a terminating zero. */
static ftk_status
listed_read(const char **at_inout, struct ftk_buffer *key)
{
    const char *at = *at_inout;
    bool quoted = *at == '"';

    ftk_buffer_clear(key);
    for (at += quoted; *at != 0 && (quoted || *at != ','); at++) {
        if (quoted && *at == '"' && *++at != '"') {
            quoted = false;
            break;
        }
        ftk_buffer_u8(key, (uint8_t)*at);
    }
    ftk_buffer_u8(key, 0);
    *at_inout = at;
    if (quoted || (*at != 0 && *at != ','))
        return FTK_FAIL(FTK_INVALID, "a quoted name must end with a quote");
    return ftk_buffer_status(key);
}

ftk_status
utils_output_select(struct utils_output *output, kiln_txn *txn, kiln_container container,
                    const char *list)
{
    ftk_status rc;

    output->listed = true;
    do {
        FTK_TRY(listed_read(&list, &output->text));
        FTK_TRY(listed_add(output, txn, container, (char *)output->text.bytes));
    } while (*list++ == ',');
out:
    return load_error_at(rc, "--fields");
}

size_t
utils_output_count(const struct utils_output *output)
{
    return column_count(output);
}

const char *
utils_output_key(const struct utils_output *output, size_t index)
{
    return column_at(output, index + 1)->key;
}

/* ---- the values of a row --------------------------------------------------------------------- */

static ftk_status
items_take(struct utils_output *output, const kiln_record *record, size_t *count_out)
{
    ftk_status rc = kiln_record_items_marked(record, ARRAY_OF(output->items, kiln_item),
                                             output->items.capacity / sizeof(kiln_item), count_out);

    if (rc != FTK_TRUNCATED)
        return rc;
    if (ftk_buffer_reserve(&output->items, *count_out * sizeof(kiln_item)) == NULL)
        return ftk_buffer_status(&output->items);
    return kiln_record_items_marked(record, ARRAY_OF(output->items, kiln_item), *count_out,
                                    count_out);
}

/* The top-level item after items[at]. */
static size_t
item_after(const kiln_item *items, size_t count, size_t at)
{
    do
        at++;
    while (at < count && items[at].depth > 0);
    return at;
}

static ftk_status
part_clear(struct utils_output *output)
{
    if (output->part == NULL)
        return kiln_record_new(&output->part);
    kiln_record_clear(output->part);
    return FTK_OK;
}

/* Append the text of a top-level item, which has `count` items with its descendants. */
static ftk_status
value_write(struct utils_output *output, kiln_txn *txn, kiln_item *items, size_t count)
{
    ftk_status rc;

    if (items[0].type != KILN_GROUP) {
        load_value_write(&output->text, items);
        return FTK_OK;
    }
    for (size_t i = 1; i < count; i++)
        items[i].depth--;
    FTK_TRY(part_clear(output));
    FTK_TRY(kiln_record_append(output->part, items + 1, count - 1));
    FTK_TRY(load_record_json(&output->text, txn, output->part, 0));
out:
    return rc;
}

static ftk_status
row_begin(struct utils_output *output)
{
    output->rows++;
    ftk_buffer_clear(&output->text);
    ftk_buffer_clear(&output->cells);
    return zeros_add(&output->cells, column_count(output) * sizeof(struct cell));
}

/* Start a value in a column.  In a table it may follow an earlier occurrence, after a comma. */
static struct cell *
cell_begin(struct utils_output *output, size_t column, bool is_text)
{
    struct cell *cell = &ARRAY_OF(output->cells, struct cell)[column - 1];
    struct ftk_buffer *text = &output->text;

    if (cell->given && cell->offset + cell->size < text->size &&
        ftk_buffer_reserve(text, cell->size + 1) != NULL) {
        memcpy(text->bytes + text->size, text->bytes + cell->offset, cell->size);
        cell->offset = text->size;
        text->size += cell->size;
    }
    if (cell->given)
        ftk_buffer_add(text, ", ", 2);
    else
        *cell = (struct cell){text->size, 0, true, is_text};
    return cell;
}

static void
cell_end(const struct utils_output *output, struct cell *cell)
{
    cell->size = output->text.size - cell->offset;
}

static ftk_status
cells_fill(struct utils_output *output, kiln_txn *txn, const kiln_record *record, uint64_t id)
{
    size_t count, column = column_named(output, UTILS_KEY_ID);
    struct cell *cell;
    kiln_item *items;
    ftk_status rc;

    FTK_TRY(row_begin(output));
    FTK_TRY(items_take(output, record, &count));
    items = ARRAY_OF(output->items, kiln_item);
    if (column != 0) {
        cell = cell_begin(output, column, false);
        ftk_buffer_printf(&output->text, "%" PRIu64, id);
        cell_end(output, cell);
    }
    for (size_t at = 0, next; at < count; at = next) {
        next = item_after(items, count, at);
        if (items[at].type == KILN_MARK)
            continue;
        FTK_TRY(column_of(output, txn, items[at].field, &column));
        if ((column = column_take(output, column)) == 0)
            continue;
        if (!output->listed && /* the rest of this cell would not be shown */
            ARRAY_OF(output->cells, struct cell)[column - 1].size > 8 * (size_t)TABLE_WIDTH_MAX)
            continue;
        cell = cell_begin(output, column, items[at].type == KILN_TEXT);
        if (output->types && column_at(output, column)->type == KILN_ANY &&
            items[at].type != KILN_GROUP)
            load_value_json(&output->text, &items[at]);
        else
            FTK_TRY(value_write(output, txn, items + at, next - at));
        cell_end(output, cell);
    }
    rc = ftk_buffer_status(&output->text);
out:
    return rc;
}

/* ---- CSV ------------------------------------------------------------------------------------- */

/* A reader may trim blanks around a cell that is not quoted, or take it for a byte order mark. */
static bool
needs_quotes(const struct utils_output *output, const uint8_t *text, size_t size)
{
    if (size == 0 || text[0] == 0xef || text[0] == ' ' || text[0] == '\t' ||
        text[size - 1] == ' ' || text[size - 1] == '\t')
        return true;
    for (size_t i = 0; i < size; i++)
        if (text[i] == (uint8_t)output->separator || text[i] == '"' || text[i] == '\r' ||
            text[i] == '\n')
            return true;
    return false;
}

static void
csv_cell_write(const struct utils_output *output, const struct cell *cell, struct ftk_buffer *out)
{
    const uint8_t *text = cell->size > 0 ? output->text.bytes + cell->offset : (const uint8_t *)"";
    const bool escaped = cell->is_text && !output->raw_text &&
                         load_is_formula((struct ftk_text){(const char *)text, cell->size});

    if (!escaped && !needs_quotes(output, text, cell->size)) {
        ftk_buffer_add(out, text, cell->size);
        return;
    }
    ftk_buffer_add(out, "\"'", escaped ? 2 : 1);
    for (size_t i = 0; i < cell->size; i++) {
        if (text[i] == '"')
            ftk_buffer_u8(out, '"');
        ftk_buffer_u8(out, text[i]);
    }
    ftk_buffer_u8(out, '"');
}

static ftk_status
csv_row_write(struct utils_output *output, struct ftk_buffer *out)
{
    const struct cell *cells = ARRAY_OF(output->cells, struct cell);

    for (size_t i = 0; i < column_count(output); i++) {
        if (i > 0)
            ftk_buffer_u8(out, (uint8_t)output->separator);
        if (cells[i].given)
            csv_cell_write(output, &cells[i], out);
    }
    ftk_buffer_add(out, "\r\n", 2);
    return ftk_buffer_status(out);
}

static ftk_status
csv_header_write(struct utils_output *output, struct ftk_buffer *out)
{
    ftk_status rc;

    FTK_TRY(row_begin(output));
    for (size_t number = 1; number <= column_count(output); number++) {
        const struct column *column = column_at(output, number);
        struct cell *cell = cell_begin(output, number, true);

        ftk_buffer_printf(&output->text, "%s", column->key);
        if (column->type != 0 && (output->types || strchr(column->key, ':') != NULL))
            ftk_buffer_printf(&output->text, ":%s", load_type_name(column->type));
        cell_end(output, cell);
    }
    FTK_TRY(ftk_buffer_status(&output->text));
    FTK_TRY(csv_row_write(output, out));
out:
    return rc;
}

/* ---- the table ------------------------------------------------------------------------------- */

static void
table_cell_add(struct utils_output *output, size_t number, bool is_header, struct ftk_span text)
{
    kiln_type type = column_at(output, number)->type;
    bool is_number = type == 0 || type == KILN_INT || type == KILN_DOUBLE;

    utils_grid_add(&output->grid, (struct utils_grid_cell){number - 1, is_header, is_number, text});
}

static ftk_status
table_page_write(struct utils_output *output, struct ftk_buffer *out)
{
    for (size_t number = 1; number <= column_count(output); number++) {
        const char *key = column_at(output, number)->key;

        table_cell_add(output, number, true, (struct ftk_span){(const uint8_t *)key, strlen(key)});
    }
    return utils_grid_write(&output->grid, out);
}

static ftk_status
table_row_add(struct utils_output *output, struct ftk_buffer *out)
{
    const struct cell *cells = ARRAY_OF(output->cells, struct cell);

    output->grid.width_max = output->listed ? 0 : TABLE_WIDTH_MAX;
    for (size_t i = 0; i < column_count(output); i++)
        if (cells[i].size > 0)
            table_cell_add(output, i + 1, false,
                           (struct ftk_span){output->text.bytes + cells[i].offset, cells[i].size});
    return utils_grid_row_end(&output->grid) ? table_page_write(output, out) : FTK_OK;
}

/* ---- JSON ------------------------------------------------------------------------------------ */

/* The column of a member that has no field; 0: none. */
static size_t
column_keyed(const struct utils_output *output, kiln_slice key)
{
    char name[KILN_NAME_MAX + 1];

    if (key.size >= sizeof(name) || memchr(key.data, 0, key.size) != NULL)
        return 0;
    snprintf(name, sizeof(name), "%.*s", (int)key.size, (const char *)key.data);
    return strcmp(name, UTILS_KEY_ID) != 0 ? column_named(output, name) : 0;
}

/* The listed fields, in the order of the list. */
static ftk_status
json_listed_write(struct utils_output *output, kiln_txn *txn, const kiln_record *record,
                  uint64_t id, struct ftk_buffer *out)
{
    const kiln_item *items;
    size_t count, column = 0;
    ftk_status rc;

    FTK_TRY(part_clear(output));
    FTK_TRY(items_take(output, record, &count));
    items = ARRAY_OF(output->items, kiln_item);
    for (size_t number = 1; number <= column_count(output); number++) {
        for (size_t at = 0, next; at < count; at = next) {
            next = item_after(items, count, at);
            if (items[at].field != 0)
                FTK_TRY(column_of(output, txn, items[at].field, &column));
            else if (items[at].integer == KILN_MARK_KEY)
                column = column_keyed(output, items[at].data);
            if (column == number)
                FTK_TRY(kiln_record_append(output->part, items + at, next - at));
        }
    }
    rc =
        utils_record_line(out, txn, output->part, column_named(output, UTILS_KEY_ID) != 0 ? id : 0);
out:
    return rc;
}

/* ---- rows that are not records --------------------------------------------------------------- */

void
utils_output_forget(struct utils_output *output)
{
    output->listed = true;
    ftk_buffer_clear(&output->columns);
    ftk_buffer_clear(&output->grid.widths);
}

/* Names must differ in JSON and in Parquet, so a repeated one gets its column's number. */
ftk_status
utils_output_name(struct utils_output *output, const char *name)
{
    const bool is_unique = output->form == UTILS_FORM_JSON || output->form == UTILS_FORM_COLUMNAR;
    int size = (int)ftk_utf8_prefix(name, strnlen(name, KILN_NAME_MAX));
    struct column column = {.type = 0};

    snprintf(column.key, sizeof(column.key), "%.*s", size, name);
    size = (int)ftk_utf8_prefix(name, strnlen(name, KILN_NAME_MAX / 2));
    for (uint32_t number = (uint32_t)column_count(output) + 1;
         is_unique && column_named(output, column.key) != 0; number++)
        snprintf(column.key, sizeof(column.key), "%.*s:%" PRIu32, size, name, number);
    ftk_buffer_add(&output->columns, &column, sizeof(column));
    return ftk_buffer_status(&output->columns);
}

static ftk_status
json_row_write(const struct utils_output *output, const kiln_item *items, struct ftk_buffer *out)
{
    for (size_t i = 0; i < column_count(output); i++) {
        const char *key = column_at(output, i + 1)->key;

        ftk_buffer_u8(out, i == 0 ? '{' : ',');
        load_value_json(out, &(kiln_item){.type = KILN_TEXT, .data = {key, strlen(key)}});
        ftk_buffer_u8(out, ':');
        if (items[i].type == KILN_GROUP)
            ftk_buffer_add(out, items[i].data.data, items[i].data.size);
        else
            load_value_json(out, &items[i]);
    }
    ftk_buffer_add(out, "}\n", 2);
    return ftk_buffer_status(out);
}

ftk_status
utils_output_row(struct utils_output *output, const kiln_item *items, struct ftk_buffer *out)
{
    ftk_status rc;

    if (output->form == UTILS_FORM_JSON)
        return json_row_write(output, items, out);
    FTK_TRY(row_begin(output));
    for (size_t i = 0; i < column_count(output); i++) {
        struct cell *cell;

        if (items[i].type == 0)
            continue;
        column_at(output, i + 1)->type = items[i].type;
        cell = cell_begin(output, i + 1, items[i].type == KILN_TEXT);
        if (items[i].type == KILN_GROUP)
            ftk_buffer_add(&output->text, items[i].data.data, items[i].data.size);
        else
            load_value_write(&output->text, &items[i]);
        cell_end(output, cell);
    }
    FTK_TRY(ftk_buffer_status(&output->text));
    rc = output->form == UTILS_FORM_CSV ? csv_row_write(output, out) : table_row_add(output, out);
out:
    return rc;
}

/* ---- all forms ------------------------------------------------------------------------------- */

ftk_status
utils_output_begin(struct utils_output *output, struct ftk_buffer *out)
{
    ftk_status rc = id_column_ensure(output);

    return rc == FTK_OK && output->form == UTILS_FORM_CSV ? csv_header_write(output, out) : rc;
}

ftk_status
utils_output_record(struct utils_output *output, kiln_txn *txn, const kiln_record *record,
                    uint64_t id, struct ftk_buffer *out)
{
    ftk_status rc;

    if (output->form == UTILS_FORM_JSON)
        return output->listed ? json_listed_write(output, txn, record, id, out)
                              : utils_record_line(out, txn, record, id);
    if (output->form == UTILS_FORM_TABLE && !output->listed)
        FTK_TRY(utils_output_measure(output, txn, record));
    FTK_TRY(cells_fill(output, txn, record, id));
    rc = output->form == UTILS_FORM_CSV ? csv_row_write(output, out) : table_row_add(output, out);
out:
    return rc;
}

ftk_status
utils_output_end(struct utils_output *output, struct ftk_buffer *out)
{
    return output->grid.rows > 0 ? table_page_write(output, out) : FTK_OK;
}
