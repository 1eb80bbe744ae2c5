/* SPDX-License-Identifier: Apache-2.0 */
/* utils/formats/kiln_record_csv.c -- see kiln_record_csv.h. */
#include "utils/formats/kiln_record_csv.h"

#include <errno.h>
#include <string.h>

#include "utils/formats/kiln_value.h"

#define BYTE_ORDER_MARK "\xef\xbb\xbf"

struct column {
    kiln_field field; /* 0: the id */
    kiln_type type;
};

struct cell {
    size_t offset, size;   /* in csv->text */
    bool given;            /* it is a value, be it an empty one */
    uint64_t line, column; /* where it was read, from 1 */
};

#define COUNT_OF(buffer, type) ((buffer).size / sizeof(struct type))
#define ARRAY_OF(buffer, type) ((struct type *)(void *)(buffer).bytes)

void
utils_csv_release(struct utils_csv *csv)
{
    ftk_buffer_release(&csv->columns);
    ftk_buffer_release(&csv->cells);
    ftk_buffer_release(&csv->text);
}

/* ---- columns --------------------------------------------------------------------------------- */

static ftk_status
column_add(struct utils_csv *csv, kiln_field field, kiln_type type)
{
    ftk_buffer_add(&csv->columns, &(struct column){field, type}, sizeof(struct column));
    return ftk_buffer_status(&csv->columns);
}

/* ---- read ------------------------------------------------------------------------------------ */

static int
character_read(struct utils_csv *csv, FILE *in)
{
    int c = getc_unlocked(in);

    if (c == '\n') {
        csv->line++;
        csv->column = 0;
    } else if (c != EOF && (c & 0xc0) != 0x80) {
        csv->column++;
    }
    return c;
}

static void
place_set(struct utils_reader *reader, const struct cell *cell)
{
    reader->line = cell->line;
    reader->column = cell->column;
}

/* What stands between quotation marks, behind the first.  *next_out: the character behind them. */
static ftk_status
quoted_read(struct utils_csv *csv, FILE *in, int *next_out)
{
    int c;

    while ((c = character_read(csv, in)) != EOF) {
        if (c == '"' && (*next_out = character_read(csv, in)) != '"')
            return FTK_OK;
        ftk_buffer_u8(&csv->text, (uint8_t)c);
    }
    return FTK_FAIL(FTK_INVALID, "the quotation mark that begins here is never closed");
}

/* One cell, with a zero byte behind its text.  *next_out: the separator, a line feed or EOF. */
static ftk_status
cell_read(struct utils_csv *csv, FILE *in, struct cell *cell, int *next_out)
{
    ftk_status rc = FTK_OK;
    int c;

    *cell = (struct cell){csv->text.size, 0, false, csv->line + 1, csv->column + 1};
    for (c = character_read(csv, in); c != EOF && c != '\n' && c != (uint8_t)csv->separator;) {
        if (c == '\r' && (c = character_read(csv, in)) != '\n')
            FTK_TRY(FTK_FAIL(FTK_INVALID, "a CR in a cell needs quotation marks"));
        if (c == '\n')
            break;
        if (cell->given)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "the cell goes on behind its closing quotation mark"));
        if (c == '"' && csv->text.size == cell->offset) {
            cell->given = true;
            FTK_TRY(quoted_read(csv, in, &c));
            continue;
        }
        ftk_buffer_u8(&csv->text, (uint8_t)c);
        if (csv->line == 0 && csv->column == 1 && csv->text.size == 3 &&
            memcmp(csv->text.bytes, BYTE_ORDER_MARK, 3) == 0)
            csv->text.size = csv->column = 0;
        c = character_read(csv, in);
    }
    cell->size = csv->text.size - cell->offset;
    cell->given = cell->given || cell->size > 0;
    ftk_buffer_u8(&csv->text, 0);
    *next_out = c;
    rc = ftk_buffer_status(&csv->text);
out:
    return ferror(in) ? FTK_FAIL(FTK_IO, "%s", strerror(errno)) : rc;
}

/* The cells of the next line; none at the end of the input. */
static ftk_status
row_read(struct utils_csv *csv, struct utils_reader *reader, FILE *in)
{
    struct cell cell;
    int next = EOF;
    ftk_status rc;

    ftk_buffer_clear(&csv->text);
    ftk_buffer_clear(&csv->cells);
    csv->row_line = csv->line + 1;
    do {
        rc = cell_read(csv, in, &cell, &next);
        place_set(reader, &cell);
        if (rc != FTK_OK || (next == EOF && !cell.given && csv->cells.size == 0))
            return rc;
        ftk_buffer_add(&csv->cells, &cell, sizeof(cell));
    } while (next != EOF && next != '\n');
    return ftk_buffer_status(&csv->cells);
}

/* NAME or NAME:TYPE, terminated. */
static ftk_status
column_read(struct utils_csv *csv, struct utils_reader *reader, char *key, size_t size)
{
    char *colon = strrchr(key, ':');
    kiln_type declared = colon != NULL ? utils_type_find(colon + 1, strlen(colon + 1)) : 0, type;
    kiln_field field;
    const char *name;
    ftk_status rc;

    if (strlen(key) != size)
        return FTK_FAIL(FTK_INVALID, "the name of a column has a zero byte");
    if (strcmp(key, UTILS_KEY_ID) == 0) {
        for (size_t i = 0; i < COUNT_OF(csv->columns, column); i++)
            if (ARRAY_OF(csv->columns, column)[i].field == 0)
                return FTK_FAIL(FTK_INVALID, "there are two columns " UTILS_KEY_ID);
        return column_add(csv, 0, KILN_INT);
    }
    if (declared != 0)
        *colon = 0;
    if ((name = utils_key_name(key)) == NULL)
        return FTK_FAIL(FTK_INVALID, "a field called %s is written $%s", key, key);
    FTK_TRY(utils_reader_field(reader, name, declared != 0 ? declared : KILN_TEXT, &field, &type));
    if (declared != 0 && declared != type)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "field '%s' is of type %s, not %s", name,
                         utils_type_name(type), utils_type_name(declared)));
    FTK_TRY(column_add(csv, field, type));
out:
    return rc;
}

ftk_status
utils_csv_header_read(struct utils_csv *csv, struct utils_reader *reader, FILE *in)
{
    ftk_status rc;

    FTK_ASSERT(csv->columns.size == 0);
    FTK_TRY(row_read(csv, reader, in));
    if (csv->cells.size == 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the line that names the columns is missing"));
    for (size_t i = 0; i < COUNT_OF(csv->cells, cell); i++) {
        const struct cell *cell = &ARRAY_OF(csv->cells, cell)[i];

        place_set(reader, cell);
        FTK_TRY(column_read(csv, reader, (char *)csv->text.bytes + cell->offset, cell->size));
    }
out:
    return rc;
}

ftk_status
utils_csv_columns_read(struct utils_csv *csv, struct utils_reader *reader, const char *list)
{
    FILE *in = fmemopen((void *)(uintptr_t)list, strlen(list), "r");
    char separator = csv->separator;
    ftk_status rc;

    if (in == NULL)
        return FTK_FAIL(FTK_NOMEM, "there is no memory for the list of fields");
    csv->separator = ',';
    rc = utils_csv_header_read(csv, reader, in);
    if (rc == FTK_OK && getc(in) != EOF)
        rc = FTK_FAIL(FTK_INVALID, "the list of fields is one line");
    csv->separator = separator;
    csv->line = csv->column = 0;
    fclose(in);
    return rc;
}

static ftk_status
value_read(struct utils_reader *reader, const struct column *column, const char *text, size_t size)
{
    kiln_item item;
    ftk_status rc;

    if (column->field == 0)
        return utils_id_read(text, size, &reader->id);
    if (column->type == KILN_GROUP) {
        FTK_TRY(kiln_record_group_begin(reader->record, column->field));
        FTK_TRY(utils_group_from_json(reader, text, size));
        FTK_TRY(kiln_record_group_end(reader->record));
    } else {
        FTK_TRY(utils_value_read(column->type, text, size, &reader->scratch, &item));
        FTK_TRY(utils_value_append(reader->record, column->field, &item));
    }
out:
    return rc;
}

ftk_status
utils_csv_record_read(struct utils_csv *csv, struct utils_reader *reader, FILE *in, bool *end_out)
{
    size_t wanted = COUNT_OF(csv->columns, column), count;
    const struct cell *cells;
    ftk_status rc;

    *end_out = false;
    kiln_record_clear(reader->record);
    reader->id = 0;
    do { /* an empty line is a row only where there is a single column */
        FTK_TRY(row_read(csv, reader, in));
        cells = ARRAY_OF(csv->cells, cell);
        count = COUNT_OF(csv->cells, cell);
    } while (count == 1 && !cells[0].given && wanted > 1);
    *end_out = count == 0;
    if (count != 0 && count != wanted) {
        place_set(reader, &cells[count > wanted ? wanted : count - 1]);
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the row has %zu cells, and there are %zu columns", count,
                         wanted));
    }
    for (size_t i = 0; i < count && rc == FTK_OK; i++) {
        if (cells[i].given)
            rc = value_read(reader, &ARRAY_OF(csv->columns, column)[i],
                            (const char *)csv->text.bytes + cells[i].offset, cells[i].size);
        place_set(reader, &cells[i]);
        rc = utils_error_at(rc, "cell %zu", i + 1);
    }
out:
    return rc;
}
