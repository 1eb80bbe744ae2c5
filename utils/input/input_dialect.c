/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/input/input_dialect.c -- the start of a CSV file: its separator, title rows and header.
 *
 * Each candidate separator splits the first rows.  Its width is the most frequent number of cells
 * above one, and its score is the number of rows that have this width.  The highest score wins.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "utils/formats/kiln_value.h"
#include "utils/input/input_internal.h"

enum { ROWS_MAX = 100 };

struct row {
    const char *start;
    size_t count, filled; /* cells; count is 0 if the row is malformed */
    bool after_blank, first_empty, first_typed, first_is_word, comment;
};

struct trial {
    char separator;
    struct row rows[ROWS_MAX]; /* without the empty ones */
    size_t row_count, width, score;
};

struct head {
    struct utils_input *input;
    struct input_split split;
    struct ftk_buffer cells, cell, name;
};

static const char *
text_end(const struct utils_input *input)
{
    struct ftk_text text = input__pending(input);

    return text.bytes + text.size;
}

/* ---- separator ------------------------------------------------------------------------------- */

static bool
is_typed(const struct utils_input *input, struct ftk_text value)
{
    uint32_t saw = 0;

    return input__readings(input, value, INPUT_AS_ANYTHING, &saw) != 0;
}

static void
rows_take(struct head *head, const struct input_dialect *dialect, struct trial *trial)
{
    const char *end = text_end(head->input), *next;
    const struct ftk_text *first = &head->split.cells[0].text;
    bool after_blank = false;

    head->split.at = input__pending(head->input).bytes;
    while (head->split.at < end && trial->row_count < ROWS_MAX) {
        struct row row = {.start = head->split.at, .after_blank = after_blank};

        if (input__csv_split(dialect, end, &head->split) == FTK_OK) {
            row.count = head->split.count;
            row.filled = head->split.filled;
            row.first_empty = first->size == 0;
            row.first_typed = is_typed(head->input, *first);
            row.first_is_word = memchr(first->bytes, ' ', first->size) == NULL;
        } else {
            next = memchr(row.start, dialect->line_end, (size_t)(end - row.start));
            head->split.at = next != NULL ? next + 1 : end;
        }
        row.comment = *row.start == '#';
        after_blank = row.count > 0 && row.filled == 0;
        if (!after_blank)
            trial->rows[trial->row_count++] = row;
    }
    if (!head->input->decoder.ended && head->split.at == end && trial->row_count > 1 &&
        end[-1] != dialect->line_end)
        trial->row_count--; /* the last row is incomplete */
}

static void
trial_run(struct head *head, char separator, struct trial *trial)
{
    struct input_dialect dialect = head->input->dialect;

    *trial = (struct trial){.separator = separator};
    dialect.separator = separator;
    dialect.trim = true;
    rows_take(head, &dialect, trial);
    for (size_t i = 0; i < trial->row_count; i++) {
        size_t width = trial->rows[i].count, score = 0;

        for (size_t j = 0; width > 1 && j < trial->row_count; j++)
            score += trial->rows[j].count == width && !(trial->rows[j].comment && j > 0);
        if (score > trial->score || (score > 0 && score == trial->score && width > trial->width)) {
            trial->score = score;
            trial->width = width;
        }
    }
}

/* The first row that can be the header: it has the usual width, is no comment, and either names
 * most of the columns in use or leaves the first one unnamed. */
static size_t
header_find(const struct trial *trial)
{
    size_t used = 0, i;

    for (i = 0; i < trial->row_count; i++)
        used = trial->rows[i].filled > used ? trial->rows[i].filled : used;
    for (i = 0; i < trial->row_count; i++) {
        const struct row *row = &trial->rows[i];

        if (row->count == trial->width && (2 * row->filled > used || row->first_empty) &&
            !(row->comment && i + 1 < trial->row_count && row[1].comment))
            break;
    }
    return i;
}

/*
 * The number of title rows before the header.  Each is a comment, has one value, or has fewer
 * values than a header that follows an empty row.  One word directly above rows of two cells is no
 * title: it may as well be the header of a single column.
 */
static size_t
titles_count(const struct trial *trial)
{
    const struct row *rows = trial->rows;
    size_t header = header_find(trial);

    if (header == trial->row_count || trial->score < 2 || rows[header].first_typed)
        return 0;
    for (size_t i = 0; i < header; i++)
        if (!rows[i].comment && (rows[i].filled >= rows[header].filled ||
                                 (rows[i].filled > 1 && !rows[header].after_blank)))
            return 0;
    if (header == 1 && trial->width == 2 && rows[0].first_is_word && !rows[0].comment &&
        !rows[1].after_blank)
        return 0;
    return header;
}

/* Whether the rows are a table as they are: a name for each column, and that many cells in all. */
static bool
trial_is_regular(const struct trial *trial)
{
    for (size_t i = 0; i < trial->row_count; i++)
        if (trial->rows[i].count != trial->rows[0].filled)
            return false;
    return true;
}

/* With a list of fields the width is known, and there is no header to compare. */
static bool
trial_is_plausible(const struct trial *trial, size_t width, bool one_column)
{
    size_t titles;

    if (width != 0)
        return trial->width == width || (width > 1 && trial->width == width + 1);
    if (trial->score == 0 || trial->rows[0].count > 1)
        return trial->score > 0;
    titles = titles_count(trial);
    return titles > 0 && (!one_column || trial->rows[titles].after_blank);
}

static ftk_status
separator_detect(struct head *head, size_t width, char *separator_out)
{
    struct utils_input *input = head->input;
    char best = 0, rival = 0, doubtful = 0;
    struct trial trial;
    size_t score = 0;
    bool one_column;

    /* A script's single column may hold separators, so its header is not taken for a title. */
    trial_run(head, ',', &trial);
    one_column = !input->options.infer && trial.width == 0;
    for (const char *candidate = "\t,;|"; *candidate != 0; candidate++) {
        trial_run(head, *candidate, &trial);
        if (!trial_is_plausible(&trial, width, one_column)) {
            if (width == 0 && trial.score > 1 && 2 * trial.score > trial.row_count)
                doubtful = *candidate;
        } else if (*candidate == ',' && !input->options.infer && trial.score == trial.row_count) {
            best = ','; /* standard input has always had commas, where they fit */
            rival = 0;
            break;
        } else if (trial.score > score) {
            best = *candidate;
            score = trial.score;
            rival = 0;
        } else if (trial.score == score && best != '\t') {
            rival = *candidate;
        }
    }
    if (rival != 0)
        return FTK_FAIL(FTK_INVALID,
                        "both '%c' and '%c' could separate the cells; name the "
                        "--separator",
                        best, rival);
    if (best == 0 && doubtful != 0 && doubtful != ',')
        ftk_buffer_printf(&input->notes, "the input is read as one column, as its first row has; "
                                         "if that row is a title, use --skip\n");
    if (best == 0 && input__has_extension(input, ".tsv"))
        best = '\t';
    *separator_out = (char)(best != 0 ? best : ',');
    return FTK_OK;
}

/* Excel's first line "sep=;".  Returns the separator, or 0. */
static char
separator_line_take(struct utils_input *input)
{
    struct ftk_text text = input__pending(input);
    size_t quotes = text.bytes[0] == '"', size = 5 + 2 * quotes;
    char separator;

    if (text.size <= size || strncasecmp(text.bytes + quotes, "sep=", 4) != 0 ||
        (text.bytes[size] != '\r' && text.bytes[size] != '\n'))
        return 0;
    separator = text.bytes[4 + quotes];
    if ((separator & 0x80) != 0 || strchr("\"\r\n", separator) != NULL)
        return 0;
    input__skip(input, size + 1 + (text.bytes[size] == '\r' && text.bytes[size + 1] == '\n'));
    return separator;
}

/* Pass over the title and the empty rows before the header. */
static void
titles_skip(struct head *head, bool has_header)
{
    struct utils_input *input = head->input;
    struct ftk_text text = input__pending(input);
    char shown[INPUT_SHOWN_MAX];
    struct trial trial;
    size_t count;

    trial_run(head, input->dialect.separator, &trial);
    if (!has_header || trial.row_count == 0)
        return;
    count = input->options.skip_given || (!input->options.infer && trial_is_regular(&trial))
                ? 0
                : titles_count(&trial);
    if (count == 0 && trial.width == 0 && !input->options.infer)
        return; /* a single column, whose name may be a space */
    input__skip(input, (size_t)(trial.rows[count].start - text.bytes));
    text = (struct ftk_text){trial.rows[0].start, strcspn(trial.rows[0].start, "\r\n")};
    if (count > 0)
        ftk_buffer_printf(&input->notes,
                          "the header is line %" PRIu64 ", and \"%s\" is skipped as a title; "
                          "--skip N sets the number of lines to skip\n",
                          input->body_place.line, input__show(shown, text));
}

/* ---- columns --------------------------------------------------------------------------------- */

/* The name in a header cell, in head->name: each run of control characters becomes a space. */
static ftk_status
name_take(struct head *head, const struct input_dialect *dialect, const struct input_cell *cell,
          kiln_type *type_out)
{
    struct ftk_text text = input__cell_text(dialect, cell, &head->cell);
    struct ftk_buffer *name = &head->name;
    const char *colon = memrchr(text.bytes, ':', text.size);
    bool gap = false;

    *type_out = 0;
    if (colon != NULL)
        *type_out = utils_type_find(colon + 1, (size_t)(text.bytes + text.size - colon) - 1);
    if (*type_out != 0)
        text.size = (size_t)(colon - text.bytes);
    ftk_buffer_clear(name);
    ftk_buffer_reserve(name, 1);
    for (size_t i = 0; i < text.size; i++) {
        uint8_t c = (uint8_t)text.bytes[i];

        if (c == 0)
            return FTK_FAIL(FTK_INVALID, "the header has a zero byte, so this is not CSV in UTF-8; "
                                         "see --encoding");
        if (c >= ' ' && c != 0x7f && gap && name->size > 0 && c != ' ' &&
            name->bytes[name->size - 1] != ' ')
            ftk_buffer_u8(name, ' ');
        gap = c < ' ' || c == 0x7f;
        if (!gap)
            ftk_buffer_u8(name, c);
    }
    return ftk_buffer_status(head->cell.failed ? &head->cell : name);
}

static struct ftk_text
name_text(const struct head *head)
{
    return (struct ftk_text){(const char *)head->name.bytes, head->name.size};
}

/* Whether the name belongs to an earlier column, or stands in a cell from `column` on. */
static bool
name_is_taken(const struct head *head, size_t column)
{
    struct ftk_text name = name_text(head);
    uint32_t index;

    for (size_t i = column; i < head->split.count && !head->input->options.no_header; i++)
        if (head->split.cells[i].text.size == name.size &&
            memcmp(head->split.cells[i].text.bytes, name.bytes, name.size) == 0)
            return true;
    return input__field_find(&head->input->fields, name, &index);
}

/* Give an unnamed or repeated column, from 1, a name of its own: column3, or price_2. */
static ftk_status
name_invent(struct head *head, size_t column)
{
    struct ftk_buffer *name = &head->name;
    bool repeated = name->size > 0;
    size_t stem;

    if (!repeated)
        ftk_buffer_printf(name, "column%zu", column);
    stem = name->size;
    for (size_t n = 2; !name->failed && name_is_taken(head, column); n++) {
        name->size = stem;
        ftk_buffer_printf(name, "_%zu", n < 100 ? n : n + column);
    }
    if (repeated && !name->failed)
        ftk_buffer_printf(&head->input->notes, "column %zu repeats a name, and is loaded as '%s'\n",
                          column, (const char *)name->bytes);
    return ftk_buffer_status(name);
}

static ftk_status
column_add(struct head *head, kiln_type type, struct input_place place)
{
    struct utils_input *input = head->input;
    size_t column = input->columns.size / sizeof(uint32_t) + 1;
    bool named = head->name.size > 0;
    struct input_field *field;
    uint32_t index;
    bool repeated = named && input__field_find(&input->fields, name_text(head), &index);
    ftk_status rc;

    if (repeated && input__field(&input->fields, index)->kind == INPUT_KEY_ID)
        return FTK_FAIL(FTK_INVALID, "there are two columns $id");
    /* A dump, and a list of fields, write a repeated field as columns of one name. */
    if (!named ||
        (repeated && input->options.infer && !input->dumped && input->options.fields == NULL))
        FTK_TRY(name_invent(head, column));
    FTK_TRY(input__field_add(&input->fields, name_text(head), &index));
    field = input__field(&input->fields, index);
    if (field->kind != INPUT_KEY_FIELD && (field->kind != INPUT_KEY_ID || type != 0))
        FTK_TRY(FTK_FAIL(FTK_INVALID, "write a field named %s as $%s",
                         input__field_key(&input->fields, field).bytes,
                         input__field_key(&input->fields, field).bytes));
    if (type != 0 && field->declared && field->type != type)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "two columns of this name have different types"));
    field->declared |= type != 0;
    field->type = type != 0 ? type : field->type;
    field->column = true;
    field->required = named;
    field->place = place;
    if (named || input->options.no_header)
        input->columns_min = column;
    ftk_buffer_add(&input->columns, &index, sizeof(index));
    rc = ftk_buffer_status(&input->columns);
out:
    return rc;
}

/* Split one row of `text`.  *place follows it to an error. */
static ftk_status
row_split(struct head *head, const struct input_dialect *dialect, struct ftk_text text,
          struct input_place *place)
{
    struct ftk_text row = {text.bytes, 0};
    ftk_status rc;

    head->split.at = text.bytes;
    rc = input__csv_split(dialect, text.bytes + text.size, &head->split);
    row.size = (size_t)(head->split.at - text.bytes);
    if (rc == FTK_OK && head->split.count > INPUT_FIELDS_MAX)
        return FTK_FAIL(FTK_TOOBIG, "the row has more than the limit of %d columns",
                        INPUT_FIELDS_MAX);
    if (rc != FTK_OK)
        *place = input__advance(*place, row, dialect->line_end);
    return rc;
}

/* Add a column for each cell of the row that was split last. */
static ftk_status
columns_add(struct head *head, const struct input_dialect *dialect, struct input_place *place)
{
    const char *at = head->split.cells[0].start;
    kiln_type type = 0;
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < head->split.count; i++) {
        const struct input_cell *cell = &head->split.cells[i];

        *place = input__advance(*place, (struct ftk_text){at, (size_t)(cell->start - at)},
                                dialect->line_end);
        at = cell->start;
        ftk_buffer_clear(&head->name);
        if (!head->input->options.no_header)
            FTK_TRY(name_take(head, dialect, cell, &type));
        FTK_TRY(column_add(head, type, *place));
    }
out:
    return rc;
}

static ftk_status
list_read(struct head *head)
{
    static const char padding[INPUT_PADDING];
    struct ftk_buffer padded = {0};
    struct input_dialect dialect = {.separator = ',', .quote = '"', .line_end = '\n'};
    struct ftk_text list = {head->input->options.fields, strlen(head->input->options.fields)};
    struct input_place place = {1, 1};
    ftk_status rc;

    ftk_buffer_add(&padded, list.bytes, list.size);
    ftk_buffer_add(&padded, padding, sizeof(padding));
    FTK_TRY(ftk_buffer_status(&padded));
    list.bytes = (const char *)padded.bytes;
    FTK_TRY(row_split(head, &dialect, list, &place));
    if (head->split.at != list.bytes + list.size)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the list of fields is one line"));
    FTK_TRY(columns_add(head, &dialect, &place));
out:
    ftk_buffer_release(&padded);
    return utils_error_at(rc, "--fields");
}

/* With a list of fields, skip a first row that only repeats their names. */
static void
listed_header_skip(struct head *head)
{
    struct utils_input *input = head->input;
    const uint32_t *columns = (const uint32_t *)(const void *)input->columns.bytes;
    struct ftk_text text = input__pending(input);
    struct input_place place = input->body_place;
    kiln_type type;
    bool same = !input->options.skip_given &&
                row_split(head, &input->dialect, text, &place) == FTK_OK &&
                head->split.count == input->columns.size / sizeof(*columns);

    for (size_t i = 0; same && i < head->split.count; i++) {
        struct ftk_text key =
            input__field_key(&input->fields, input__field(&input->fields, columns[i]));

        same = name_take(head, &input->dialect, &head->split.cells[i], &type) == FTK_OK &&
               head->name.size == key.size &&
               strncasecmp(key.bytes, name_text(head).bytes, key.size) == 0;
    }
    if (!same)
        return;
    ftk_buffer_printf(&input->notes,
                      "line %" PRIu64 " repeats --fields, and is skipped as a "
                      "header; --skip 0 loads it\n",
                      place.line);
    input__skip(input, (size_t)(head->split.at - text.bytes));
}

/* Decide from the header whether cells are trimmed.  A dump starts with $id or declares types. */
static void
trim_choose(struct head *head)
{
    struct utils_input *input = head->input;
    bool spaced = false, typed = true;
    kiln_type type;

    for (size_t i = 0; i < head->split.count; i++) {
        const struct input_cell *cell = &head->split.cells[i];
        const char *after = cell->text.bytes + cell->text.size;

        spaced |= cell->text.size > 0 && (*cell->start == ' ' || *after == ' ');
        if (cell->text.size == 3 && memcmp(cell->text.bytes, "$id", 3) == 0)
            input->dumped = true;
        typed &= name_take(head, &input->dialect, cell, &type) == FTK_OK && type != 0;
    }
    input->dumped |= typed;
    input->dialect.trim =
        !input->options.keep_spaces && !input->dumped && (input->options.infer || spaced);
}

static ftk_status
header_read(struct head *head)
{
    struct utils_input *input = head->input;
    struct ftk_text text = input__pending(input), row = text;
    struct input_place place = input->body_place;
    size_t valid, typed = 0;
    ftk_status rc;

    if (text.size == 0)
        return FTK_FAIL(FTK_INVALID, "the line that names the columns is missing");
    input->dialect.trim = !input->options.keep_spaces;
    FTK_TRY(row_split(head, &input->dialect, text, &place));
    row.size = (size_t)(head->split.at - text.bytes);
    if (row.size == text.size && !input->decoder.ended &&
        text.bytes[text.size - 1] != input->dialect.line_end)
        FTK_TRY(FTK_FAIL(FTK_TOOBIG, "the header is too long"));
    if ((valid = ftk_utf8_prefix(row.bytes, row.size)) < row.size)
        FTK_TRY(input__not_utf8(input, text, valid));
    trim_choose(head);
    FTK_TRY(row_split(head, &input->dialect, text, &place));
    FTK_TRY(columns_add(head, &input->dialect, &place));
    if (input->options.no_header)
        goto out;
    for (size_t i = 0; i < head->split.count; i++)
        typed += is_typed(input, head->split.cells[i].text);
    if (typed > 0)
        ftk_buffer_printf(&input->notes, "the header has numbers or dates; if it is a row of data, "
                                         "use --fields or --no-header\n");
    input__skip(input, row.size);
out:
    return input__fail_at(rc, place);
}

static int
key_compare(const void *a, const void *b)
{
    return (*(const uint32_t *)a > *(const uint32_t *)b) -
           (*(const uint32_t *)a < *(const uint32_t *)b);
}

/* A dump adds a column at the end when a later record repeats a field more often.  Reading the
 * columns of one field together keeps an array an array. */
static ftk_status
order_choose(struct utils_input *input)
{
    const uint32_t *columns = (const uint32_t *)(const void *)input->columns.bytes;
    uint32_t count = (uint32_t)(input->columns.size / sizeof(*columns));
    uint32_t *order = (uint32_t *)(void *)ftk_buffer_reserve(&input->order, input->columns.size);

    if (order == NULL)
        return ftk_buffer_status(&input->order);
    for (uint32_t i = 0; i < count; i++)
        order[i] = (input->dumped ? columns[i] * INPUT_FIELDS_MAX : 0) + i;
    qsort(order, count, sizeof(*order), key_compare);
    for (uint32_t i = 0; i < count; i++)
        order[i] %= INPUT_FIELDS_MAX;
    return FTK_OK;
}

ftk_status
input__csv_begin(struct utils_input *input)
{
    const struct utils_input_options *options = &input->options;
    struct head head = {.input = input};
    char separator = separator_line_take(input);
    ftk_status rc;

    /* Text of n bytes has at most n + 1 cells. */
    head.split.capacity =
        1 + input__pending(input).size + (options->fields != NULL ? strlen(options->fields) : 0);
    if (head.split.capacity > INPUT_FIELDS_MAX)
        head.split.capacity = INPUT_FIELDS_MAX;
    input->dialect.quote = (char)(options->quote != 0 ? options->quote : '"');
    input->dialect.trim = options->infer && !options->keep_spaces;
    head.split.cells = (struct input_cell *)(void *)ftk_buffer_reserve(
        &head.cells, (head.split.capacity + 1) * sizeof(struct input_cell));
    FTK_TRY(ftk_buffer_status(&head.cells));
    if (options->fields != NULL)
        FTK_TRY(list_read(&head));
    if (options->separator != 0)
        separator = options->separator;
    if (separator == 0)
        FTK_TRY(separator_detect(&head, input->columns.size / sizeof(uint32_t), &separator));
    input->dialect.separator = separator;
    titles_skip(&head, options->fields == NULL && !options->no_header);
    if (options->fields != NULL)
        listed_header_skip(&head);
    else
        FTK_TRY(header_read(&head));
    rc = order_choose(input);
out:
    ftk_buffer_release(&head.cells);
    ftk_buffer_release(&head.cell);
    ftk_buffer_release(&head.name);
    return rc;
}
