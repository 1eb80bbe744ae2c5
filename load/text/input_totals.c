/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_totals.c -- the row of totals below a spreadsheet's table.
 *
 * Loaded as a record, it would double every sum.  But it may be data, so --totals must decide.
 * Only the last row with a value counts: its first value is a label, and the others are numbers.
 * The chunks are cut so that such a row lies in the last one.
 */
#include <ctype.h>
#include <string.h>

#include "load/text/input_internal.h"

static bool
is_filler(const struct input_dialect *dialect, char c)
{
    return (uint8_t)c <= ' ' || c == dialect->separator || c == dialect->quote;
}

static const char *
values_start(const struct input_dialect *dialect, const char *at, const char *end)
{
    while (at < end && is_filler(dialect, *at))
        at++;
    return at;
}

const char *
input__values_end(const struct input_dialect *dialect, const char *start, const char *end)
{
    while (end > start && is_filler(dialect, end[-1]))
        end--;
    return end;
}

/* The size of the label that the text starts with, or 0. */
static size_t
label_size(struct ftk_text text)
{
    static const char *const labels[] = {"grand total", "totals", "total", "sum"};

    for (size_t i = 0; i < sizeof(labels) / sizeof(labels[0]); i++) {
        const size_t size = strlen(labels[i]);

        if (text.size >= size && strncasecmp(text.bytes, labels[i], size) == 0)
            return size + (text.size > size && text.bytes[size] == ':');
    }
    return 0;
}

static bool
has_totals(const struct input_split *split)
{
    bool has_label = false, has_number = false;

    for (size_t i = 0; i < split->count && i < split->capacity; i++) {
        const struct ftk_text cell = input__spaces_trim(split->cells[i].text);

        if (cell.size == 0)
            continue;
        if (has_label ? isalpha((uint8_t)cell.bytes[0]) : label_size(cell) != cell.size)
            return false;
        has_label = true;
        for (size_t j = 0; j < cell.size; j++)
            has_number |= isdigit((uint8_t)cell.bytes[j]) != 0;
    }
    return has_number;
}

static bool
seeks_totals(const struct load_input *input)
{
    if (input->dumped || input__is_copy(&input->dialect))
        return false;
    return input->options.totals != LOAD_INPUT_TOTALS_LOAD;
}

size_t
input__cut_above_totals(const struct load_input *input, struct ftk_text text)
{
    const struct input_dialect *dialect = &input->dialect;
    const size_t size = input__csv_cut(dialect, text);
    const char *end = input__values_end(dialect, text.bytes, text.bytes + size);
    const char *above = memrchr(text.bytes, dialect->line_end, (size_t)(end - text.bytes));
    const char *line = above != NULL ? above + 1 : text.bytes;
    const char *first = values_start(dialect, line, end);

    if (!seeks_totals(input) || label_size((struct ftk_text){first, (size_t)(end - first)}) == 0)
        return size;
    if (values_start(dialect, end, text.bytes + text.size) < text.bytes + text.size)
        return size;
    return input__csv_cut(dialect, (struct ftk_text){text.bytes, (size_t)(line - text.bytes)});
}

ftk_status
input__totals_match(struct input_chunk *chunk, const struct input_split *split, bool *skipped_out)
{
    const struct load_input *input = chunk->input;
    const bool is_last = values_start(&input->dialect, split->at, chunk->end) == chunk->end;

    FTK_DEBUG_ASSERT(chunk->last);
    *skipped_out = is_last && seeks_totals(input) && has_totals(split);
    if (!*skipped_out || input->options.totals == LOAD_INPUT_TOTALS_SKIP)
        return FTK_OK;
    chunk->fault = chunk->start;
    return FTK_FAIL(FTK_INVALID, "the last row may have totals; --totals skip omits it, and "
                                 "--totals load stores it as data");
}
