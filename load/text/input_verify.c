/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_verify.c -- check each row of CSV against what the first rows have proposed.
 *
 * The first rows propose a *layout*: the separator, the title, the header, and whether spaces are
 * padding.  The number of cells verifies most of that.  These checks cover the layouts under which
 * a wrong proposal would give rows of the right width.  Each looks at one row alone, so the result
 * does not depend on the row's position, and a stream is checked as a file is.
 */
#include <string.h>

#include "load/text/input_internal.h"

static size_t
stored_count(const struct input_split *split)
{
    return split->count < split->capacity ? split->count : split->capacity;
}

bool
input__is_padded(const struct input_split *split)
{
    bool has_space = false;

    for (size_t i = 1; i < stored_count(split); i++) {
        const struct input_cell *cell = &split->cells[i];
        const bool is_last_empty = i + 1 == split->count && cell->text.size == 0;

        if (*cell->start == ' ')
            has_space = true;
        else if (!cell->quoted && !is_last_empty)
            return false;
    }
    return has_space;
}

/* A list may be a long title, above a table with another separator or with more values. */
static ftk_status
list_verify(struct input_chunk *chunk, const struct input_split *split)
{
    const struct input_cell *cell = &split->cells[0];

    if (split->capacity > 1 && split->filled > 1) {
        chunk->cause = INPUT_CAUSE_TABLE;
        return FTK_FAIL(FTK_INVALID, "the row has several values, and the header has one name; "
                                     "--skip 0 keeps that header");
    }
    for (size_t i = 0; split->capacity == 1 && !cell->quoted && i < cell->text.size; i++) {
        const char c = cell->text.bytes[i];

        if (c == '\t' || c == ';' || c == '|') {
            chunk->cause = INPUT_CAUSE_TABLE;
            chunk->fault = cell->text.bytes + i;
            return FTK_FAIL(FTK_INVALID, "this may be a separator, but the first row has none; "
                                         "--separator ',' reads one column");
        }
    }
    return FTK_OK;
}

/* In a row without padding, the spaces of a text may be its own. */
static ftk_status
padding_verify(struct input_chunk *chunk, const struct input_split *split)
{
    if (input__is_padded(split))
        return FTK_OK;
    for (size_t i = 0; i < stored_count(split); i++) {
        const struct input_cell *cell = &split->cells[i];

        if (input__has_outer_spaces(cell) && !input__is_typed(chunk->input, cell->text)) {
            chunk->fault = cell->start;
            return FTK_FAIL(FTK_INVALID, "the spaces around this cell may be padding, as in the "
                                         "first row; --trim drops them, and --keep-spaces keeps "
                                         "them");
        }
    }
    return FTK_OK;
}

/* A name that recurs in its column suggests that the first row is data. */
static ftk_status
header_verify(struct input_chunk *chunk, const struct input_split *split)
{
    const struct input_repeats *repeats = &chunk->input->repeats;
    const struct input_cell *names = (const void *)repeats->cells.bytes;
    char shown[INPUT_SHOWN_MAX];

    for (size_t i = 0; i < stored_count(split) && i < repeats->count; i++) {
        const struct ftk_text cell = split->cells[i].text, name = names[i].text;

        if (cell.size > 0 && input__texts_are_equal(cell, name)) {
            char evidence[INPUT_SHOWN_MAX + 32];

            chunk->fault = split->cells[i].start;
            snprintf(evidence, sizeof(evidence), "\"%s\" recurs here, so ",
                     input__show(shown, cell));
            return input__header_refuse(chunk->input, evidence);
        }
    }
    return FTK_OK;
}

/* Whether a cell without quotes has one that could open a text: it is not doubled, stands before a
 * character other than a space, and is the cell's first. */
static bool
has_opening_quote(struct ftk_text cell)
{
    const char *quote = memchr(cell.bytes, '"', cell.size), *end = cell.bytes + cell.size;
    size_t count = 0;

    for (const char *at = quote; at != NULL && at < end; at++)
        count += *at == '"';
    return count % 2 == 1 && quote + 1 < end && quote[1] != ' ' && quote[1] != '"';
}

/*
 * Quotes count only at the start of a cell.  Elsewhere they may still be meant to enclose one:
 *
 *     Ann, "Oslo"             after padding
 *     12"Boots, brown",3      after a separator that is lost
 */
static ftk_status
quotes_verify(struct input_chunk *chunk, const struct input_split *split)
{
    const struct load_input *input = chunk->input;
    const char *opened = NULL;

    for (size_t i = 0; i < stored_count(split); i++) {
        const struct ftk_text cell = split->cells[i].text;

        if (split->cells[i].quoted || cell.size == 0)
            continue;
        const bool ends_quoted = cell.bytes[cell.size - 1] == '"';
        const bool follows_padding = cell.bytes[strspn(cell.bytes, " ")] == '"' && i > 0;

        if (follows_padding && !input->options.keep_spaces) {
            chunk->fault = cell.bytes;
            return FTK_FAIL(FTK_INVALID,
                            "a space precedes the quotation mark; --trim reads a quoted "
                            "cell, and --keep-spaces a text with both");
        }
        if (opened != NULL && ends_quoted) {
            chunk->fault = opened;
            return FTK_FAIL(FTK_INVALID,
                            "a quoted text starts inside this cell, so a separator may be missing; "
                            "correct the row, or if such marks are text, use --escape double");
        }
        if (!follows_padding && has_opening_quote(cell))
            opened = cell.bytes;
    }
    return FTK_OK;
}

static bool
may_have_stray_quotes(const struct input_chunk *chunk)
{
    const struct load_input *input = chunk->input;

    if (input->options.quote != 0 || input->dialect.escape != LOAD_INPUT_ESCAPE_DETECT)
        return false;
    return !input->dumped && memchr(chunk->start, '"', (size_t)(chunk->at - chunk->start)) != NULL;
}

ftk_status
input__row_verify(struct input_chunk *chunk, const struct input_split *split)
{
    const uint32_t doubts = chunk->input->doubts;
    ftk_status rc = FTK_OK;

    FTK_DEBUG_ASSERT(input__verifies(chunk) && split->count > 0);
    chunk->cause = INPUT_CAUSE_READING;
    chunk->fault = chunk->start;
    if (may_have_stray_quotes(chunk))
        FTK_TRY(quotes_verify(chunk, split));
    if ((doubts & INPUT_DOUBT_LIST) != 0)
        FTK_TRY(list_verify(chunk, split));
    if ((doubts & INPUT_DOUBT_PADDING) != 0)
        FTK_TRY(padding_verify(chunk, split));
    if ((doubts & INPUT_DOUBT_HEADER) != 0)
        FTK_TRY(header_verify(chunk, split));
    chunk->cause = INPUT_CAUSE_NONE;
out:
    return rc;
}
