/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/input_csv.c -- rows of CSV (RFC 4180, with a choice of separator and quote). */
#include <string.h>

#include "load/base/kiln_value.h"
#include "load/text/input_internal.h"

static inline bool
is_blank(const struct input_dialect *dialect, char c)
{
    return (c == ' ' || c == '\t') && c != dialect->separator;
}

/* ---- cutting --------------------------------------------------------------------------------- */

/* Whether the quote at `at` starts a cell.  Anywhere else it is an ordinary character. */
static bool
quote_opens(const struct input_dialect *dialect, const char *text, const char *at)
{
    while (dialect->trim && at > text && is_blank(dialect, at[-1]))
        at--;
    while (dialect->marks && at - text >= 3 && memcmp(at - 3, "\xef\xbb\xbf", 3) == 0) {
        at -= 3;
        if (at > text && at[-1] == dialect->separator) /* a mark is skipped only before a row */
            return false;
    }
    return at == text || at[-1] == dialect->separator || at[-1] == '\n' || at[-1] == '\r';
}

/* The quote that closes a cell whose text starts at `at`, or NULL. */
static inline const char *
quote_close(char quote, const char *at, const char *end, bool *escaped_out)
{
    while ((at = memchr(at, quote, (size_t)(end - at))) != NULL && at + 1 < end && at[1] == quote) {
        *escaped_out = true;
        at += 2;
    }
    return at;
}

/* The end of the last row in the whole blocks of the text.  A byte is inside a quoted cell if an
 * odd number of quotes precedes it.  If a quote is an ordinary character, the result is `text`. */
static const char *
blocks_cut(const struct input_dialect *dialect, const char *text, const char *end)
{
    const char quote = dialect->quote, separator = dialect->separator, line_end = dialect->line_end;
    const char *at = text;
    uint64_t inside = 0; /* bit 0: at `at` */

    for (; end - at >= INPUT_BLOCK_BYTES; at += INPUT_BLOCK_BYTES) {
        const uint64_t quotes = input__block_find(at, quote, quote, quote);
        uint64_t may_open;

        if (quotes == 0)
            continue;
        may_open = at > text ? input__block_find(at - 1, quote, separator, line_end)
                             : input__block_find(at, quote, separator, line_end) << 1 | 1;
        inside = input__block_parity(quotes ^ inside);
        if ((quotes & inside & ~may_open) != 0)
            return text;
        inside >>= 63;
    }
    while (at > text) {
        uint64_t parity, row_ends;

        at -= INPUT_BLOCK_BYTES;
        parity = input__block_parity(input__block_find(at, quote, quote, quote));
        inside ^= parity >> 63;
        row_ends = input__block_find(at, line_end, line_end, line_end) & ~(parity ^ (0 - inside));
        if (row_ends != 0)
            return at + INPUT_BLOCK_BYTES - __builtin_clzll(row_ends);
    }
    return text;
}

size_t
input__csv_cut(const struct input_dialect *dialect, struct ftk_text text)
{
    const char *at = text.bytes, *end = at + text.size, *cut = at;
    bool escaped;

    if (input__is_irregular(dialect))
        return input__irregular_cut(dialect, text);
    if (dialect->quote != LOAD_INPUT_NO_QUOTE && memchr(at, dialect->quote, text.size) != NULL)
        at = cut = blocks_cut(dialect, at, end);
    while (at < end) {
        const char *quote = dialect->quote == LOAD_INPUT_NO_QUOTE
                                ? NULL
                                : memchr(at, dialect->quote, (size_t)(end - at));
        const char *line_end =
            memrchr(at, dialect->line_end, (size_t)((quote != NULL ? quote : end) - at));

        if (line_end != NULL)
            cut = line_end + 1;
        if (quote != NULL && quote_opens(dialect, text.bytes, quote))
            quote = quote_close(dialect->quote, quote + 1, end, &escaped);
        at = quote != NULL ? quote + 1 : end;
    }
    return (size_t)(cut - text.bytes);
}

/* ---- splitting ------------------------------------------------------------------------------- */

/* The stops of a block are the bytes at which an unquoted cell can end. */
static uint64_t
last_stops_find(char separator, const char *at, const char *end)
{
    char block[INPUT_BLOCK_BYTES];

    FTK_ASSERT(at <= end && end - at < INPUT_BLOCK_BYTES);
    memset(block, '\n', sizeof(block));
    memcpy(block, at, (size_t)(end - at));
    return input__block_find(block, separator, '\n', '\r');
}

FTK_INLINE uint64_t
stops_find(char separator, const char *at, const char *end)
{
    return FTK_LIKELY(end - at >= INPUT_BLOCK_BYTES) ? input__block_find(at, separator, '\n', '\r')
                                                     : last_stops_find(separator, at, end);
}

static inline bool
may_have_blanks(struct ftk_text text)
{
    return text.size > 0 &&
           ((uint8_t)text.bytes[0] <= ' ' || (uint8_t)text.bytes[text.size - 1] <= ' ');
}

/* Read a cell that may have quotes or blanks around it.  `stop` is the first stop from `at` on.
 * Returns the end of the cell, or NULL if its quote is never closed. */
static inline const char *
cell_take(const struct input_dialect *dialect, const char *at, const char *stop, const char *end,
          struct input_cell *cell)
{
    const char *first, *last;

    cell->start = at;
    while (FTK_UNLIKELY(is_blank(dialect, *at)) && dialect->trim)
        at++;
    cell->escaped = false;
    cell->quoted = *at == dialect->quote && dialect->quote != LOAD_INPUT_NO_QUOTE;
    first = at + cell->quoted;
    if (cell->quoted) {
        last = quote_close(dialect->quote, first, end, &cell->escaped);
        if (last == NULL)
            return NULL;
        for (at = last + 1; is_blank(dialect, *at);)
            at++;
    } else {
        at = stop;
        for (last = at; last > first && is_blank(dialect, last[-1]) && dialect->trim;)
            last--;
    }
    cell->text = (struct ftk_text){first, (size_t)(last - first)};
    return at;
}

/* Pass over the line end at `at`; NULL if it is a lone CR among lines that end in LF. */
static const char *
line_end_take(const struct input_dialect *dialect, const char *at, const char *end)
{
    if (dialect->line_end == '\r')
        return at + (at < end) + (*at == '\r' && at[1] == '\n');
    while (*at == '\r')
        at++;
    return *at == '\n' ? at + 1 : at == end ? at : NULL;
}

static ftk_status
split_refuse(struct input_split *split, enum input_cause cause)
{
    split->cause = cause;
    if (cause == INPUT_CAUSE_UNCLOSED)
        return FTK_FAIL(FTK_INVALID, "the quotation mark that begins here is never closed; "
                                     "--quote none reads it as text");
    if (cause == INPUT_CAUSE_AFTER_QUOTE)
        return FTK_FAIL(FTK_INVALID,
                        "the cell continues after its closing quotation mark; use --escape "
                        "backslash if inner marks are written \\\", or else --escape none");
    if (cause == INPUT_CAUSE_AFTER_END)
        return FTK_FAIL(FTK_INVALID, "more data follows this end marker; load one table at a time, "
                                     "as pg_dump --data-only --table NAME writes it");
    if (cause == INPUT_CAUSE_BACKSLASH)
        return FTK_FAIL(FTK_INVALID, "the input is truncated after a backslash");
    FTK_ASSERT(cause == INPUT_CAUSE_CR);
    return FTK_FAIL(FTK_INVALID, "a CR in a cell needs quotation marks; --escape none keeps it");
}

ftk_status
input__csv_split(const struct input_dialect *dialect, const char *end, struct input_split *split)
{
    const char separator = dialect->separator, quote = dialect->quote;
    const char *at = split->at, *block = at, *start;
    struct input_cell *const cells = split->cells, ignored;
    const size_t capacity = split->capacity;
    size_t count = 0, filled = 0;
    uint64_t stops; /* of the block, from `at` on */

    if (FTK_UNLIKELY(input__is_irregular(dialect)))
        return input__irregular_split(dialect, end, split) ? FTK_OK
                                                           : split_refuse(split, split->cause);
    split->surplus = split->comment = false;
    for (stops = stops_find(separator, block, end);; at++) {
        struct input_cell *cell = FTK_LIKELY(count < capacity) ? &cells[count]
                                  : split->surplus             ? &ignored
                                                               : &cells[capacity];
        size_t size;

        while (stops == 0)
            stops = stops_find(separator, block += INPUT_BLOCK_BYTES, end);
        start = at;
        at = block + __builtin_ctzll(stops);
        stops &= stops - 1;
        size = (size_t)(at - start);
        *cell = (struct input_cell){.text = {start, size}, .start = start};
        if (FTK_UNLIKELY(*start == quote || may_have_blanks(cell->text))) {
            split->at = start;
            at = cell_take(dialect, start, at, end, cell);
            if (at == NULL)
                return split_refuse(split, INPUT_CAUSE_UNCLOSED);
            size = cell->text.size;
            if (at < block || at - block >= INPUT_BLOCK_BYTES)
                stops = stops_find(separator, block = at, end);
            stops &= ~UINT64_C(1) << (at - block);
        }
        filled += size > 0;
        if (FTK_UNLIKELY(count++ >= capacity))
            split->surplus |= size > 0;
        if (*at != separator)
            break;
    }
    split->at = start;
    if (at != end && *at != '\n' && *at != '\r')
        return split_refuse(split, INPUT_CAUSE_AFTER_QUOTE);
    at = line_end_take(dialect, at, end);
    if (at == NULL)
        return split_refuse(split, INPUT_CAUSE_CR);
    split->at = at;
    split->count = count;
    split->filled = filled;
    return FTK_OK;
}

struct ftk_text
input__cell_text(const struct input_dialect *dialect, const struct input_cell *cell,
                 struct ftk_buffer *buffer)
{
    size_t size = 0;
    char *to;

    if (!cell->escaped)
        return cell->text;
    ftk_buffer_clear(buffer);
    to = (char *)ftk_buffer_reserve(buffer, cell->text.size);
    for (const char *at = cell->text.bytes, *end = at + cell->text.size; to != NULL && at < end;) {
        if (FTK_UNLIKELY(*at == '\\') && input__has_backslashes(dialect) && at + 1 < end) {
            to[size++] = input__escape_take(dialect, &at, end);
        } else {
            to[size++] = *at;
            at += 1 + (*at == dialect->quote && cell->quoted);
        }
    }
    return (struct ftk_text){to != NULL ? to : "", size};
}

/* ---- records --------------------------------------------------------------------------------- */

/* Whether a row of one cell has only blanks, or only what DOS and block copies add to a file. */
static bool
line_is_skipped(struct input_chunk *chunk, const struct input_split *split)
{
    const struct load_input *input = chunk->input;
    const struct ftk_text text = split->cells[0].text;
    size_t blanks = 0, marks = 0;

    while (blanks < text.size && is_blank(&input->dialect, text.bytes[blanks]))
        blanks++;
    while (marks < text.size && (text.bytes[marks] == 0 || text.bytes[marks] == 0x1a))
        marks++;
    if (marks > 0 && marks == text.size) {
        input__event(chunk, INPUT_EVENT_END_MARK, chunk->start);
        return true;
    }
    if (blanks < text.size || split->capacity > 1)
        return blanks == text.size;
    if (input__is_null(input, (struct ftk_text){"", 0}))
        return false;
    if (split->at < chunk->end ? *split->at != '\n' && *split->at != '\r' : !chunk->last)
        input__event(chunk, INPUT_EVENT_EMPTY_LINE, chunk->start);
    return true;
}

/* A row without values is no record, except a quoted empty text in a single column, and what a
 * dump may have written: any quoted empty text, or an empty line in a single column. */
static bool
row_is_skipped(struct input_chunk *chunk, const struct input_split *split)
{
    const bool exact = chunk->input->dumped;

    if (split->comment) {
        if (*chunk->start == '\\')
            input__event(chunk, INPUT_EVENT_COPY_END, chunk->start);
        return true;
    }
    if (input__is_copy(&chunk->input->dialect)) /* only a blank line among wider rows is none */
        return split->capacity > 1 && split->count == 1 &&
               strspn(chunk->start, " \r\n") >= (size_t)(split->at - chunk->start);
    if (split->capacity == 1 && split->count == 1 && (exact || split->cells[0].quoted))
        return false;
    if (split->count == 1 && !split->cells[0].quoted)
        return line_is_skipped(chunk, split);
    if (split->filled > 0)
        return false;
    for (size_t i = 0; exact && i < split->count && i < split->capacity; i++)
        if (split->cells[i].quoted)
            return false;
    input__event(chunk, INPUT_EVENT_EMPTY_ROW, chunk->start);
    return true;
}

/* A new field of a dump gets a type only if the next dump would have the same cells. */
FTK_INLINE void
cell_observe(struct input_chunk *chunk, struct input_field *field, const struct input_cell *cell,
             struct ftk_text value)
{
    const struct load_input *input = chunk->input;
    uint32_t allowed = input->readings;

    field->evidence.saw |= value.size > 0 ? INPUT_SAW_TEXT : INPUT_SAW_EMPTY;
    if (FTK_UNLIKELY(input__has_outer_spaces(cell)))
        field->evidence.saw |= INPUT_SAW_TRIMMED;
    if (FTK_UNLIKELY(input->dumped) && !field->declared && input->options.decimal == 0 &&
        input->options.date_format == NULL) {
        allowed = input__dump_readings(cell->text, field->evidence.readings, &chunk->scratch);
        value = cell->text;
    } else if (value.size == 0) {
        return;
    }
    input__observe(chunk, field, value, allowed);
}

ftk_status
input__guard_remove(const struct load_input *input, struct ftk_text *value)
{
    const bool is_guarded = value->size > 0 && value->bytes[0] == '\'' && load_is_formula(*value);

    if (!is_guarded || input->options.raw_text || input__is_copy(&input->dialect))
        return FTK_OK;
    if (!input->dumped && !input->options.has_guards)
        return FTK_FAIL(FTK_INVALID, "the first apostrophe of the cell may only guard a formula; "
                                     "--escape-formulas removes it, and --raw-text keeps it");
    *value = (struct ftk_text){value->bytes + 1, value->size - 1};
    return FTK_OK;
}

/* In TSV without quoting, two quotation marks may enclose whole rows by chance. */
static bool
may_be_rows(const struct load_input *input, struct ftk_text quoted)
{
    if (input->options.quote != 0 || input->header_quoted)
        return false;
    if (input->dumped || input__is_copy(&input->dialect))
        return false;
    return memchr(quoted.bytes, '\t', quoted.size) != NULL &&
           memchr(quoted.bytes, input->dialect.line_end, quoted.size) != NULL;
}

FTK_INLINE ftk_status
cell_read(struct input_chunk *chunk, uint32_t index, const struct input_cell *cell)
{
    const struct load_input *input = chunk->input;
    struct input_field *field = input__field(&chunk->fields, index);
    struct ftk_text value = cell->text;

    if (FTK_UNLIKELY(cell->quoted) && input->dialect.separator == '\t' &&
        may_be_rows(input, value)) {
        chunk->cause = INPUT_CAUSE_READING;
        chunk->fault = cell->start;
        return FTK_FAIL(FTK_INVALID,
                        "the quoted cell has tabs and line ends; --quote '\"' loads it "
                        "as one cell, and --quote none as rows");
    }
    if (FTK_UNLIKELY(cell->escaped)) {
        value = input__cell_text(&input->dialect, cell, &chunk->unescaped);
        if (chunk->unescaped.failed)
            return ftk_buffer_status(&chunk->unescaped);
        if (input__is_copy(&input->dialect) &&
            ftk_utf8_prefix(value.bytes, value.size) < value.size)
            return FTK_FAIL(FTK_INVALID, "the escapes in the cell give bytes that are not UTF-8");
    }
    if ((input->options.nulls != NULL && input__is_null(input, value)) ||
        (FTK_UNLIKELY(input->options.chosen != NULL) &&
         input__is_omitted(input, &chunk->fields, field)))
        return FTK_OK;
    if (FTK_UNLIKELY(input->dialect.escape == LOAD_INPUT_ESCAPE_POSTGRES))
        value = input__copy_value(field->type, value);
    if (FTK_UNLIKELY(value.size > 0 && value.bytes[0] == '\'') &&
        input__guard_remove(input, &value) != FTK_OK) {
        chunk->cause = INPUT_CAUSE_READING;
        chunk->fault = cell->start;
        return FTK_INVALID;
    }
    if (FTK_UNLIKELY(field->kind == INPUT_KEY_ID))
        return value.size > 0 ? load_id_read(value.bytes, value.size, &chunk->id) : FTK_OK;
    if (FTK_UNLIKELY(cell->quoted || !input->dialect.trim) &&
        (chunk->record == NULL || (field->type != KILN_TEXT && !field->widened)))
        value = input__spaces_trim(value);
    /* A typed dump writes the texts and groups of such a column as JSON. */
    if (FTK_UNLIKELY(field->type == KILN_ANY) && input->dumped && field->declared && value.size > 0)
        return input__json_group(chunk, index, value);
    if (FTK_UNLIKELY(field->type == KILN_GROUP))
        return value.size > 0 ? input__json_group(chunk, index, value) : FTK_OK;
    if (chunk->record == NULL) {
        cell_observe(chunk, field, cell, value);
        return ftk_buffer_status(&chunk->scratch);
    }
    if (field->type == KILN_TEXT && field->field != 0) /* the most frequent case, without a call */
        return kiln_record_text(chunk->record, field->field, value.bytes, value.size);
    if (value.size == 0 && field->type != KILN_TEXT && field->type != KILN_BYTES && !field->widened)
        return FTK_OK;
    return input__append(chunk, field, value);
}

ftk_status
input__csv_cell(struct input_chunk *chunk, uint32_t index, struct ftk_text written)
{
    const char *stop = written.bytes + written.size;
    struct input_cell cell = {.start = NULL};
    const char *end = cell_take(&chunk->input->dialect, written.bytes, stop, chunk->end, &cell);

    FTK_ASSERT(end == stop);
    return cell.text.size > 0 || cell.quoted ? cell_read(chunk, index, &cell) : FTK_OK;
}

FTK_INLINE bool
count_fits(const struct load_input *input, const struct input_split *split)
{
    if (FTK_UNLIKELY(split->count > split->capacity))
        return input->options.long_rows;
    return split->count >= input->columns_min || input->options.short_rows;
}

static ftk_status
count_refuse(struct input_chunk *chunk, const struct input_split *split)
{
    const bool is_long = split->count > split->capacity;
    const char *remedy = "--short-rows accepts that";

    chunk->cause = INPUT_CAUSE_SHORT_ROW;
    if (is_long) {
        chunk->cause = INPUT_CAUSE_LONG_ROW;
        remedy = "quote a cell that contains the separator, or use --long-rows";
    }
    chunk->fault = split->cells[is_long ? split->capacity : split->count - 1].start;
    return FTK_FAIL(FTK_INVALID, "the row has %zu cells, and there are %zu columns; %s",
                    split->count, split->capacity, remedy);
}

/* Add the cells past the last column to the field for them. */
static __attribute__((noinline)) ftk_status
surplus_read(struct input_chunk *chunk, const struct input_split *row)
{
    struct input_split split = {.capacity = row->count, .at = chunk->start};
    ftk_status rc;

    if (row->count > INPUT_FIELDS_MAX)
        return FTK_FAIL(FTK_TOOBIG, "the row has more than the limit of %d columns",
                        INPUT_FIELDS_MAX);
    split.cells = (struct input_cell *)(void *)ftk_buffer_reserve(
        &chunk->cells, (split.capacity + 1) * sizeof(*split.cells));
    FTK_TRY(ftk_buffer_status(&chunk->cells));
    FTK_TRY(input__csv_split(&chunk->input->dialect, chunk->end, &split));
    FTK_ASSERT(split.count == row->count);
    input__event(chunk, INPUT_EVENT_LONG_ROW, chunk->start);
    for (size_t i = row->capacity; i < split.count; i++)
        if (split.cells[i].text.size > 0)
            FTK_TRY(cell_read(chunk, chunk->input->surplus_field, &split.cells[i]));
out:
    return rc;
}

/* Split the next row that is a record.  chunk->start is NULL if the chunk has none. */
FTK_INLINE ftk_status
row_find(struct input_chunk *chunk, struct input_split *split)
{
    const struct load_input *input = chunk->input;
    const struct input_dialect *dialect = &input->dialect;
    ftk_status rc = FTK_OK;

    for (bool skipped = true; rc == FTK_OK && skipped;) {
        split->at += dialect->line_end == '\r' && *split->at == '\n'; /* a CR LF was cut */
        split->at = input__marks_skip(dialect, split->at, chunk->end);
        chunk->start = split->at < chunk->end ? split->at : NULL;
        rc = chunk->start != NULL ? input__csv_split(dialect, chunk->end, split) : FTK_OK;
        chunk->at = chunk->fault = split->at;
        if (rc != FTK_OK || chunk->start == NULL)
            break;
        skipped =
            FTK_UNLIKELY(split->filled == 0 || split->count == 1) && row_is_skipped(chunk, split);
        if (!skipped && FTK_UNLIKELY(input__may_be_name(&input->repeats, split->cells[0].text)))
            rc = input__header_match(chunk, split, &skipped);
        if (rc == FTK_OK && !skipped && chunk->last)
            rc = input__totals_match(chunk, split, &skipped);
        if (rc != FTK_OK)
            split->cause = INPUT_CAUSE_READING;
    }
    chunk->cause = split->cause;
    if (FTK_UNLIKELY(chunk->start == NULL) && dialect->script && chunk->last &&
        chunk->events[INPUT_EVENT_COPY_END] == NULL)
        return FTK_FAIL(FTK_INVALID, "the dump is truncated: the end marker \\. is missing");
    return rc;
}

ftk_status
input__csv_record(struct input_chunk *chunk)
{
    const struct load_input *input = chunk->input;
    const uint32_t *columns = (const uint32_t *)(const void *)input->columns.bytes;
    const uint32_t *order = (const uint32_t *)(const void *)input->order.bytes;
    struct input_split split = {.capacity = input->columns.size / sizeof(*columns),
                                .at = chunk->at};
    size_t cells_bytes = (split.capacity + 1) * sizeof(*split.cells);
    ftk_status rc;

    if (chunk->cells.capacity < cells_bytes &&
        ftk_buffer_reserve(&chunk->cells, cells_bytes) == NULL)
        return ftk_buffer_status(&chunk->cells);
    split.cells = (struct input_cell *)(void *)chunk->cells.bytes;
    rc = row_find(chunk, &split);
    if (rc != FTK_OK || chunk->start == NULL)
        return rc;
    if (FTK_UNLIKELY(input__has_bad_bytes(chunk, chunk->at)))
        return FTK_OK; /* the caller reports that, and the row leaves no evidence */
    if (!count_fits(input, &split))
        return count_refuse(chunk, &split);
    if (input__verifies(chunk) && (rc = input__row_verify(chunk, &split)) != FTK_OK)
        return rc;
    if (FTK_UNLIKELY(*chunk->start == '#') && chunk->start[1] == ' ')
        input__event(chunk, INPUT_EVENT_COMMENT_LOADED, chunk->start);
    for (size_t n = 0; n < split.capacity && rc == FTK_OK; n++) {
        size_t i = order[n];

        if (i >= split.count)
            continue;
        chunk->fault = split.cells[i].start;
        if (split.cells[i].text.size > 0 || split.cells[i].quoted)
            rc = cell_read(chunk, columns[i], &split.cells[i]);
    }
    return FTK_UNLIKELY(split.surplus) && rc == FTK_OK ? surplus_read(chunk, &split) : rc;
}
