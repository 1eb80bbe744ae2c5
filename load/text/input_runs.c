/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/input_runs.c -- see input_runs.h. */
#include "load/text/input_runs.h"

#include <ctype.h>
#include <string.h>

enum {
    KIND_BLANK = 1,
    KIND_QUOTE = 2,
    KIND_NULL = 4,    /* a word of --null starts with it */
    KIND_FILLER = 8,  /* a row without values may have it */
    KIND_SPECIAL = 16 /* a row that starts with it is not plain */
};
enum { RUN_BYTES_MAX = 1 << 20, BYTE_ORDER_MARK_START = 0xef };

static const uint32_t *
columns_of(const struct load_input *input)
{
    return (const uint32_t *)(const void *)input->columns.bytes;
}

/* Each column must have an ordinary field of its own, because a field's evidence depends on the
 * order of its values. */
static size_t
width_choose(const struct input_chunk *chunk)
{
    const struct load_input *input = chunk->input;
    const struct input_dialect *dialect = &input->dialect;
    const uint32_t *columns = columns_of(input);
    const size_t width = input->columns.size / sizeof(*columns);

    if (input->format != INPUT_CSV || input__is_irregular(dialect) || input->dumped ||
        dialect->line_end != '\n' || dialect->separator == ' ' ||
        dialect->separator == dialect->quote || width < 2 || width > INPUT_RUN_CELLS_MAX / 2)
        return 0;
    if ((input->doubts & ~INPUT_DOUBT_HEADER) != 0 && input__verifies(chunk))
        return 0;
    for (size_t i = 0; i < width; i++) {
        const struct input_field *field = input__field(&chunk->fields, columns[i]);

        if ((i > 0 && columns[i] <= columns[i - 1]) || field->kind != INPUT_KEY_FIELD ||
            field->type == KILN_GROUP)
            return 0;
    }
    return width;
}

void
input__run_init(struct input_run *run, struct input_chunk *chunk)
{
    const struct input_dialect *dialect = &chunk->input->dialect;
    uint8_t *kinds = run->kinds;

    run->chunk = chunk;
    run->width = chunk->input->options.chosen == NULL ? width_choose(chunk) : 0;
    if (run->width == 0)
        return;
    run->limit = (const char *)chunk->text.bytes + chunk->valid_size;
    if (chunk->last) /* its last row may have totals */
        run->limit = input__values_end(dialect, chunk->at, run->limit);
    run->numeric_nulls = false;
    run->seeks_names = (chunk->input->doubts & INPUT_DOUBT_HEADER) != 0 && input__verifies(chunk);
    memset(kinds, 0, sizeof(run->kinds));
    kinds[' '] = kinds['\t'] = KIND_BLANK | KIND_FILLER;
    kinds['\r'] = KIND_FILLER;
    kinds['#'] = kinds[BYTE_ORDER_MARK_START] = KIND_SPECIAL;
    kinds[(uint8_t)dialect->separator] |= KIND_FILLER;
    if (dialect->quote != LOAD_INPUT_NO_QUOTE)
        kinds[(uint8_t)dialect->quote] = KIND_QUOTE | KIND_FILLER;
    for (const char *word = chunk->input->options.nulls; word != NULL; word = strchr(word, ',')) {
        word += *word == ',';
        kinds[(uint8_t)*word] |= KIND_NULL;
        run->numeric_nulls |= isdigit((uint8_t)word[*word == '-']) != 0;
    }
}

/* ---- splitting ------------------------------------------------------------------------------- */

/* The state between two blocks. */
struct blocks {
    const char *text, *at, *limit;
    char separator, quote; /* without quoting, `quote` is CR */
    uint64_t inside, closer,
        cr; /* 1 if the last byte was inside quotes, closed them, or was a CR */
};

/* Keep those of a block's stops that are outside of quotes.  A misplaced quote or CR ends the
 * blocks. */
FTK_INLINE uint64_t
stops_filter(struct blocks *blocks, const char *at, uint64_t stops, uint64_t specials)
{
    const uint64_t all_crs = input__block_find(at, '\r', '\r', '\r'), quotes = specials & ~all_crs;
    const uint64_t inside = input__block_parity(quotes ^ blocks->inside);
    const uint64_t crs = all_crs & ~inside, marks = stops | quotes, closers = quotes & ~inside;
    const bool marked = at == blocks->text || (at[-1] == blocks->separator) | (at[-1] == '\n');
    uint64_t faults = (quotes & inside & ~(marks << 1 | marked | blocks->closer)) |
                      ((closers << 1 | blocks->closer) & ~(marks | crs));

    if ((crs | blocks->cr) != 0)
        faults |= (crs << 1 | blocks->cr) & ~input__block_find(at, '\n', '\n', '\n');
    if (faults != 0)
        blocks->at = blocks->limit;
    blocks->inside = inside >> 63;
    blocks->closer = closers >> 63;
    blocks->cr = crs >> 63;
    return stops & ~inside & (faults - 1) & ~faults;
}

/* The separators and LFs of the next block that end cells. */
FTK_INLINE uint64_t
block_take(struct blocks *blocks)
{
    const char *at = blocks->at;
    const uint64_t stops = input__block_find(at, blocks->separator, '\n', '\n');
    const uint64_t specials = input__block_find(at, blocks->quote, '\r', '\r');

    blocks->at += INPUT_BLOCK_BYTES;
    return (specials | blocks->inside | blocks->closer | blocks->cr) == 0
               ? stops
               : stops_filter(blocks, at, stops, specials);
}

/* Of a row that is well-formed and has the right number of cells. */
static inline bool
row_is_plain(const struct input_run *run, const char *start)
{
    const uint8_t *at = (const uint8_t *)start;

    if ((run->kinds[*at] & KIND_SPECIAL) != 0)
        return false;
    while ((run->kinds[*at] & KIND_FILLER) != 0)
        at++;
    return *at != '\n';
}

/* Whether a row may repeat the header, by its first two cells.  `stops` are those around them. */
FTK_INLINE bool
row_may_be_header(const struct input_run *run, const int32_t *stops)
{
    for (size_t i = 0; i < 2; i++) {
        const char *first = run->text + (stops[i] + 1), *end = run->text + stops[i + 1];

        while (first < end && (run->kinds[(uint8_t)*first] & KIND_FILLER) != 0)
            first++;
        while (first < end && (run->kinds[(uint8_t)end[-1]] & KIND_FILLER) != 0)
            end--;
        if (!input__may_be_name(&run->chunk->input->repeats,
                                (struct ftk_text){first, (size_t)(end - first)}))
            return false;
    }
    return true;
}

/* Whether a cell of the row may be the name of its column, which input_verify.c must see. */
static bool
row_may_have_name(const struct input_run *run, const int32_t *stops)
{
    const struct input_repeats *repeats = &run->chunk->input->repeats;
    const struct input_cell *names = (const void *)repeats->cells.bytes;

    for (size_t i = 0; i < repeats->count; i++) {
        const struct ftk_text name = names[i].text;
        const struct ftk_text cell = {run->text + (stops[i] + 1),
                                      (size_t)(stops[i + 1] - stops[i] - 1)};

        if (name.size == 0 || cell.size < name.size)
            continue;
        const uint8_t edges =
            run->kinds[(uint8_t)cell.bytes[0]] | run->kinds[(uint8_t)cell.bytes[cell.size - 1]];

        if (cell.size > name.size && (edges & KIND_FILLER) == 0)
            continue;
        if (memmem(cell.bytes, cell.size, name.bytes, name.size) != NULL)
            return true;
    }
    return false;
}

size_t
input__run_split(struct input_run *run, size_t rows_max)
{
    const struct load_input *input = run->chunk->input;
    const char *text = run->chunk->at;
    const size_t width = run->width;
    struct blocks blocks = {.text = text,
                            .at = text,
                            .limit = run->limit,
                            .separator = input->dialect.separator,
                            .quote = input->dialect.quote};
    int32_t *to = run->stops, offset = 0;
    uint64_t stops = 0;

    FTK_ASSERT(width > 0 && rows_max <= INPUT_RUN_ROWS_MAX);
    if (blocks.quote == LOAD_INPUT_NO_QUOTE)
        blocks.quote = '\r';
    if (blocks.limit - text > RUN_BYTES_MAX)
        blocks.limit = text + RUN_BYTES_MAX;
    if (rows_max * width > INPUT_RUN_CELLS_MAX)
        rows_max = INPUT_RUN_CELLS_MAX / width;
    run->text = text;
    *to++ = -1;
    for (run->row_count = 0; run->row_count < rows_max; run->row_count++) {
        const int32_t before = to[-1], *end = to + width;

        do {
            while (stops == 0) {
                if (blocks.limit - blocks.at < INPUT_BLOCK_BYTES + INPUT_NUMERAL_PADDING)
                    return run->row_count;
                offset = (int32_t)(blocks.at - text);
                stops = block_take(&blocks);
            }
            *to++ = offset + __builtin_ctzll(stops);
            stops &= stops - 1;
        } while (text[to[-1]] != '\n' && to < end);
        if (to < end || text[to[-1]] != '\n' || !row_is_plain(run, text + (before + 1)) ||
            row_may_be_header(run, to - width - 1) ||
            (uint64_t)(to[-1] - before) > input->options.record_bytes_max)
            break;
        if (run->seeks_names && row_may_have_name(run, to - width - 1))
            break;
    }
    return run->row_count;
}

/* ---- cells ----------------------------------------------------------------------------------- */

/* The cells of a column as they are written. */
static void
cells_gather(const struct input_run *run, size_t column, struct ftk_text *cells)
{
    const char *text = run->text + 1;
    const int32_t *stops = run->stops + column;
    const size_t width = run->width, count = run->row_count;

    for (size_t row = 0; row < count; row++, stops += width)
        cells[row] = (struct ftk_text){text + stops[0], (size_t)(stops[1] - stops[0] - 1)};
    for (size_t row = 0; column + 1 == width && row < count; row++)
        cells[row].size -= (cells[row].bytes + cells[row].size)[-1] == '\r';
}

/* Remove the quotes of a cell that is not empty.  Returns whether the rest is certainly the value:
 * it is not empty or null, and has no blank at an edge and no escape. */
FTK_INLINE bool
cell_unwrap(const struct input_run *run, struct ftk_text *cell)
{
    const uint8_t *bytes = (const uint8_t *)cell->bytes, *kinds = run->kinds;
    const size_t size = cell->size;

    if (FTK_LIKELY(((kinds[bytes[0]] & (KIND_BLANK | KIND_QUOTE | KIND_NULL)) |
                    (kinds[bytes[size - 1]] & KIND_BLANK)) == 0))
        return true;
    if ((kinds[bytes[0]] & KIND_QUOTE) == 0 || size == 2 ||
        (kinds[bytes[1]] & (KIND_BLANK | KIND_NULL)) != 0 ||
        (kinds[bytes[size - 2]] & KIND_BLANK) != 0 ||
        memchr(bytes + 1, bytes[0], size - 2) != NULL ||
        (run->chunk->input->dialect.separator == '\t' && memchr(bytes, '\t', size) != NULL))
        return false;
    *cell = (struct ftk_text){cell->bytes + 1, size - 2};
    return true;
}

/* ---- the survey ------------------------------------------------------------------------------ */

/* Count a number, date or boolean in a field that has had nothing else.  Returns false if not. */
FTK_INLINE bool
alike_observe(const struct load_input *input, struct input_evidence *evidence,
              struct ftk_text value)
{
    int64_t time;

    if (input__is_numeric(evidence, input->readings))
        return input__numerals_observe(evidence, &value, 1) == 1;
    if (evidence->readings == INPUT_AS_BOOL
            ? !input__is_bool(value)
            : evidence->readings != INPUT_AS_ANY_DATE || input->dates.pattern != NULL ||
                  value.size < 8 ||
                  !ftk_datetime_parse(value.bytes, value.size, input->dates.order, &time))
        return false;
    input__spelling_observe(evidence, value, evidence->readings);
    evidence->judged++;
    evidence->typed++;
    return true;
}

static ftk_status
column_survey(const struct input_run *run, size_t column)
{
    struct input_chunk *chunk = run->chunk;
    const struct load_input *input = chunk->input;
    const uint32_t index = columns_of(input)[column], allowed = input->readings;
    struct input_field *field = input__field(&chunk->fields, index);
    struct input_evidence *evidence = &field->evidence;
    const size_t count = run->row_count;
    struct ftk_text cells[INPUT_RUN_ROWS_MAX];
    size_t row = 0;
    ftk_status rc = FTK_OK;

    cells_gather(run, column, cells);
    if (input__is_numeric(evidence, allowed) && !run->numeric_nulls)
        row = input__numerals_observe(evidence, cells, count);
    for (; row < count; row++) {
        struct ftk_text value = cells[row];

        if (value.size == 0)
            continue;
        if (FTK_UNLIKELY(!cell_unwrap(run, &value))) {
            chunk->start = input__run_row(run, row);
            FTK_TRY(input__csv_cell(chunk, index, value));
        } else if (evidence->skips > 0) {
            evidence->skips--;
        } else if (!alike_observe(input, evidence, value)) {
            chunk->start = input__run_row(run, row);
            evidence->saw |= INPUT_SAW_TEXT; /* the shortcuts apply only after a first value */
            input__classify(chunk, field, value, allowed);
        }
    }
out:
    return rc;
}

ftk_status
input__run_survey(struct input_run *run)
{
    ftk_status rc = FTK_OK;

    FTK_ASSERT(run->chunk->record == NULL);
    for (size_t column = 0; column < run->width && rc == FTK_OK; column++)
        rc = column_survey(run, column);
    return rc;
}

/* ---- the conversion -------------------------------------------------------------------------- */

FTK_INLINE bool
double_append(const struct input_field *field, struct ftk_text value, kiln_record *record)
{
    const bool comma = field->style == FTK_DECIMAL_COMMA;
    struct input_numeral numeral;
    uint64_t digits;

    if (!input__numeral_scan(value, comma ? ',' : '.', &numeral))
        return false;
    digits = input__numeral_digits(&numeral);
    if (FTK_UNLIKELY(digits >= INPUT_EXACT_MAX / 2) &&
        (numeral.places == 0 || input__may_round(digits, (int)numeral.places)))
        return false;
    return kiln_record_double(record, field->field,
                              input__quotient(digits, numeral.places) *
                                  (1 - 2 * numeral.negative)) == KILN_OK;
}

FTK_INLINE bool
int_append(const struct input_field *field, struct ftk_text value, kiln_record *record)
{
    struct input_numeral numeral;
    uint64_t digits;

    if (!input__numeral_scan(value, 0, &numeral))
        return false;
    digits = input__numeral_digits(&numeral);
    return digits <= INT64_MAX &&
           kiln_record_int(record, field->field, (int64_t)digits * (1 - 2 * numeral.negative)) ==
               KILN_OK;
}

/* Append a value in its usual form.  `type` is the field's, or 0.  Returns whether it did. */
FTK_INLINE bool
value_append(const struct input_field *field, kiln_type type, struct ftk_text value,
             kiln_record *record)
{
    int64_t time;

    switch ((int)type) {
    case KILN_TEXT:
        return kiln_record_text(record, field->field, value.bytes, value.size) == KILN_OK;
    case KILN_INT: return int_append(field, value, record);
    case KILN_DOUBLE: return double_append(field, value, record);
    case KILN_BOOL:
        return input__is_bool(value) &&
               kiln_record_bool(record, field->field, value.size == 4) == KILN_OK;
    case KILN_DATETIME:
        return ftk_datetime_parse(value.bytes, value.size, field->order, &time) &&
               kiln_record_datetime(record, field->field, time) == KILN_OK;
    default: return false;
    }
}

/* A cell that fails leaves no trace, because its row will be parsed again in its turn. */
FTK_NOINLINE bool
cell_convert(struct input_chunk *chunk, uint32_t index, struct ftk_text cell,
             const struct input_row *row)
{
    struct input_evidence *evidence = &input__field(&chunk->fields, index)->evidence;
    const uint32_t saw = evidence->saw;

    chunk->record = row->record;
    if (input__csv_cell(chunk, index, cell) == FTK_OK)
        return true;
    evidence->saw = saw;
    return false;
}

/* Returns the count of rows before the first error.  `type` is a constant, so each has a loop. */
FTK_INLINE size_t
cells_convert(const struct input_run *run, size_t column, kiln_type type,
              const struct input_row *rows)
{
    struct input_chunk *chunk = run->chunk;
    const uint32_t index = columns_of(chunk->input)[column];
    struct input_field *field = input__field(&chunk->fields, index);
    const bool bare = (type == KILN_INT || type == KILN_DOUBLE) && !run->numeric_nulls;
    const size_t count = run->row_count;
    struct ftk_text cells[INPUT_RUN_ROWS_MAX];
    size_t row = 0;

    cells_gather(run, column, cells);
    while (bare && row < count &&
           (cells[row].size == 0 || value_append(field, type, cells[row], rows[row].record)))
        row++;
    for (; row < count; row++) {
        struct ftk_text value = cells[row];

        if (value.size > 0 &&
            FTK_UNLIKELY(!cell_unwrap(run, &value) ||
                         !value_append(field, type, value, rows[row].record)) &&
            !cell_convert(chunk, index, cells[row], &rows[row]))
            break;
    }
    return row;
}

static size_t
column_convert(const struct input_run *run, size_t column, const struct input_row *rows)
{
    const struct load_input *input = run->chunk->input;
    const struct input_field *field = input__field(&run->chunk->fields, columns_of(input)[column]);
    const struct input_dates *dates = &input->dates;

    switch (field->field != 0 ? (int)field->type : 0) {
    case KILN_TEXT: return cells_convert(run, column, KILN_TEXT, rows);
    case KILN_INT: return cells_convert(run, column, KILN_INT, rows);
    case KILN_DOUBLE: return cells_convert(run, column, KILN_DOUBLE, rows);
    case KILN_BOOL: return cells_convert(run, column, KILN_BOOL, rows);
    case KILN_DATETIME:
        if (dates->pattern == NULL && !dates->serial && dates->unit_digits == 0)
            return cells_convert(run, column, KILN_DATETIME, rows);
        break;
    default: break;
    }
    return cells_convert(run, column, 0, rows);
}

void
input__run_convert(struct input_run *run, const struct input_row *rows)
{
    const uint32_t *order = (const void *)run->chunk->input->order.bytes;

    for (size_t i = 0; i < run->width; i++)
        run->row_count = column_convert(run, order[i], rows);
}
