/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_joined.c -- the headers of later files, in input that `cat` has joined.
 *
 * A row that has the header's cells is skipped.  The same names in another order mean that the
 * later rows would go into the wrong fields, which is an error.  In a table that has only text,
 * such a row may also be data, so input_verify.c refuses the header's own cells unless an option
 * has confirmed the header.  Reordered names, and the name of a single column, get a note there.
 */
#include <stdlib.h>
#include <string.h>

#include "load/text/input_internal.h"

enum { ROWS_MAX = 20 };

/* Whether one of the first rows has a number, a date or a boolean under a name that is none. */
static bool
rows_are_typed(struct input_head *head, const struct input_cell *names, size_t count)
{
    const struct load_input *input = head->input;
    const struct ftk_text text = input__pending(input);
    struct input_split *split = &head->split;

    split->at = text.bytes;
    for (size_t row = 0; row < ROWS_MAX && split->at < text.bytes + text.size &&
                         input__csv_split(&input->dialect, text.bytes + text.size, split) == FTK_OK;
         row++)
        for (size_t i = 0; i < count && i + input->options.row_names < split->count; i++)
            if (input__is_typed(input, split->cells[i + input->options.row_names].text) &&
                !input__is_typed(input, names[i].text))
                return true;
    return false;
}

/* The year that a cell of four digits may be, or 0. */
static int
year_of(struct ftk_text cell)
{
    enum { YEAR_MIN = 1700, YEAR_MAX = 2200 };
    int year = 0;

    for (size_t i = 0; cell.size == 4 && i < cell.size; i++) {
        if (cell.bytes[i] < '0' || cell.bytes[i] > '9')
            return 0;
        year = 10 * year + cell.bytes[i] - '0';
    }
    return year >= YEAR_MIN && year <= YEAR_MAX ? year : 0;
}

/* Whether the names include a series of years: two consecutive ones, or three at equal steps. */
static bool
has_year_series(const struct input_cell *names, size_t count)
{
    for (size_t i = 1; i < count; i++) {
        const int year = year_of(names[i].text), previous = year_of(names[i - 1].text);

        if (year == 0 || previous == 0 || year == previous)
            continue;
        if (abs(year - previous) == 1)
            return true;
        if (i > 1 && previous - year_of(names[i - 2].text) == year - previous)
            return true;
    }
    return false;
}

/* Whether the names are periods above amounts, as in "country,2020,2021".  In a row of data, a
 * year or a date would stand above others of its kind. */
static bool
names_are_periods(struct input_head *head, const struct input_cell *names, size_t count)
{
    const struct load_input *input = head->input;
    const struct ftk_text text = input__pending(input);
    const bool has_years = has_year_series(names, count);
    struct input_split *split = &head->split;
    size_t amounts = 0, years = 0;
    uint32_t saw = 0;

    split->at = text.bytes;
    for (size_t row = 0; row < ROWS_MAX && split->at < text.bytes + text.size; row++) {
        if (input__csv_split(&input->dialect, text.bytes + text.size, split) != FTK_OK)
            break;
        for (size_t i = 0; i < count && i < split->count; i++) {
            const struct ftk_text name = names[i].text, cell = split->cells[i].text;
            const uint32_t readings = input__readings(input, name, INPUT_AS_ANYTHING, &saw);
            const bool is_year = has_years && year_of(name) != 0;
            const bool is_date = readings != 0 && (readings & ~INPUT_AS_ANY_DATE) == 0;

            if (readings == 0)
                continue;
            if (!is_year && !is_date)
                return false;
            if (is_date && input__readings(input, cell, INPUT_AS_ANY_DATE, &saw) != 0)
                return false;
            if (is_year && year_of(cell) != 0)
                years++;
            else if (input__readings(input, cell, INPUT_AS_ANY_NUMBER, &saw) != 0)
                amounts++;
        }
    }
    return amounts > years;
}

/* input_runs.c asks for a cell without any blanks, quotes and separators at its edges. */
static void
filter_add(struct load_input *input, struct ftk_text name)
{
    const char edges[] = {' ', '\t', '\r', input->dialect.separator, input->dialect.quote};
    struct ftk_text bare = name;

    while (bare.size > 0 && memchr(edges, bare.bytes[bare.size - 1], sizeof(edges)) != NULL)
        bare.size--;
    while (bare.size > 0 && memchr(edges, bare.bytes[0], sizeof(edges)) != NULL)
        bare = (struct ftk_text){bare.bytes + 1, bare.size - 1};
    input->repeats.sizes[input__name_slot(name)] |= UINT64_C(1) << name.size % 64;
    input->repeats.sizes[input__name_slot(bare)] |= UINT64_C(1) << bare.size % 64;
}

ftk_status
input__header_keep(struct input_head *head)
{
    struct load_input *input = head->input;
    struct input_repeats *repeats = &input->repeats;
    struct input_split split = {.capacity = input->columns.size / sizeof(uint32_t)};
    size_t size = repeats->text.size, words = 0;
    ftk_status rc;

    FTK_TRY(input__pad(&repeats->text));
    split.cells = (struct input_cell *)(void *)ftk_buffer_reserve(
        &repeats->cells, (split.capacity + 1) * sizeof(*split.cells));
    FTK_TRY(ftk_buffer_status(&repeats->cells));
    split.at = (const char *)repeats->text.bytes;
    if (size == 0 || input__csv_split(&input->dialect, split.at + size, &split) != FTK_OK ||
        split.count + input->options.row_names != split.capacity ||
        split.count >= head->split.capacity)
        goto out;
    if (input->typed_header && names_are_periods(head, split.cells, split.count)) {
        input->typed_header = false;
        repeats->typed = true;
    }
    for (size_t i = 0; i < split.count; i++)
        words += split.cells[i].text.size > 0 && !input__is_typed(input, split.cells[i].text);
    if (words == 0) /* it is more likely a row of data, which may well recur */
        goto out;
    repeats->count = split.count;
    repeats->typed |= rows_are_typed(head, split.cells, split.count);
    for (size_t i = 0; i < split.count; i++)
        filter_add(input, split.cells[i].text);
out:
    return rc;
}

/* Whether each of the cells is among the others. */
static bool
cells_are_among(const struct input_cell *cells, const struct input_cell *others, size_t count)
{
    for (size_t i = 0, j; i < count; i++) {
        for (j = 0; j < count && !input__texts_match(cells[i].text, others[j].text);)
            j++;
        if (j == count)
            return false;
    }
    return true;
}

/* Whether a row of another width starts as the header does, or is its start. */
static bool
starts_another_table(const struct input_repeats *repeats, const struct input_split *split)
{
    const struct input_cell *names = (const void *)repeats->cells.bytes;
    const size_t common = split->count < repeats->count ? split->count : repeats->count;
    size_t same = 0;

    while (same < common && input__texts_match(split->cells[same].text, names[same].text))
        same++;
    return same >= 2 && 2 * same > common && split->filled != repeats->count;
}

ftk_status
input__header_match(struct input_chunk *chunk, const struct input_split *split, bool *skipped_out)
{
    const struct input_repeats *repeats = &chunk->input->repeats;
    const struct input_cell *names = (const struct input_cell *)(const void *)repeats->cells.bytes;
    bool marked = chunk->start > (const char *)chunk->text.bytes && chunk->start[-1] == '\xbf';
    bool certain = repeats->typed || marked;
    size_t same = 0;

    *skipped_out = false;
    if (split->count != repeats->count && repeats->typed && starts_another_table(repeats, split)) {
        chunk->fault = chunk->start;
        return FTK_FAIL(FTK_INVALID, "a table with other columns starts here; split the file");
    }
    if (split->count != repeats->count)
        return FTK_OK;
    while (same < split->count && input__texts_match(split->cells[same].text, names[same].text))
        same++;
    if (same < split->count && (!cells_are_among(split->cells, names, split->count) ||
                                !cells_are_among(names, split->cells, split->count)))
        return FTK_OK;
    if (!certain && (same < split->count || split->count == 1)) {
        input__event(chunk, INPUT_EVENT_HEADER_LOADED, chunk->start);
        return FTK_OK;
    }
    if (!certain && (chunk->input->doubts & INPUT_DOUBT_HEADER) != 0)
        return FTK_OK;
    if (same < split->count || repeats->titled) {
        chunk->fault = chunk->start;
        return FTK_FAIL(FTK_INVALID,
                        "the header is repeated here%s; name the files instead of joining them, "
                        "or split the file",
                        same < split->count ? " with its columns in another order"
                                            : ", so a title above it would be loaded as a row");
    }
    input__event(chunk, INPUT_EVENT_HEADER, chunk->start);
    *skipped_out = true;
    return FTK_OK;
}
