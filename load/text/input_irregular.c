/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_irregular.c -- rows of the dialects that RFC 4180 does not cover: backslashes,
 * quotation marks that are not escaped, comment lines, and cells between blanks.
 *
 * This splitter reads one byte at a time, so that input_csv.c stays fast.  It also cuts the input,
 * and so the cells of a row must not depend on whether text follows the row.
 */
#include <string.h>

#include "load/text/input_internal.h"

struct scan {
    const struct input_dialect *dialect;
    const char *end;
    bool open; /* more text may follow the end */
};

static bool
is_blank(char c)
{
    return c == ' ' || c == '\t';
}

struct ftk_text
input__line(const struct input_dialect *dialect, const char *at, const char *end,
            const char **next_out)
{
    const char *stop = at;

    while (stop < end && *stop != '\n' && *stop != dialect->line_end)
        stop++;
    *next_out = stop + (stop < end);
    if (stop + 1 < end && stop[0] == '\r' && stop[1] == '\n')
        ++*next_out;
    while (stop > at && stop[-1] == '\r')
        stop--;
    return (struct ftk_text){at, (size_t)(stop - at)};
}

bool
input__is_rule(struct ftk_text line)
{
    for (size_t i = 0; i < line.size; i++)
        if (line.bytes[i] == 0 || strchr("-=+|: ", line.bytes[i]) == NULL)
            return false;
    return memmem(line.bytes, line.size, "---", 3) != NULL ||
           memmem(line.bytes, line.size, "===", 3) != NULL;
}

/* ---- cells ----------------------------------------------------------------------------------- */

/* Without escapes, and in MySQL's text, a CR that no line end follows is an ordinary character. */
static bool
ends_row(const struct scan *scan, const char *at)
{
    const struct input_dialect *dialect = scan->dialect;

    if (at < scan->end && *at == '\r' && dialect->line_end == '\n') {
        if (dialect->escape == LOAD_INPUT_ESCAPE_NONE)
            return at + 1 == scan->end || at[1] == '\n' || at[1] == '\r';
        if (dialect->escape == LOAD_INPUT_ESCAPE_MYSQL)
            return dialect->crlf && at + 1 < scan->end && at[1] == '\n';
    }
    return at == scan->end || (*at == '\n' && !dialect->crlf) || *at == '\r';
}

static bool
ends_cell(const struct scan *scan, const char *at)
{
    const struct input_dialect *dialect = scan->dialect;

    if (ends_row(scan, at))
        return true;
    if (dialect->gap == 0)
        return *at == dialect->separator;
    return *at == '\t' ||
           (*at == ' ' && (dialect->gap == 1 || ends_row(scan, at + 1) || is_blank(at[1])));
}

/* Pass over blanks that are no separator. */
static const char *
blanks_skip(const struct scan *scan, const char *at)
{
    while (at < scan->end && is_blank(*at) && !ends_cell(scan, at))
        at++;
    return at;
}

static bool
is_escape(const struct scan *scan, const char *at)
{
    return *at == '\\' && input__has_backslashes(scan->dialect) && at + 1 < scan->end;
}

/* The first quote from `at` on that is not escaped, or NULL. */
static const char *
quote_find(const struct scan *scan, const char *at, bool *escaped_out)
{
    char quote = scan->dialect->quote;

    for (; at < scan->end; at++) {
        if (is_escape(scan, at) || (*at == quote && at + 1 < scan->end && at[1] == quote)) {
            *escaped_out = true;
            at++;
        } else if (*at == quote) {
            return at;
        }
    }
    return NULL;
}

/*
 * The quote on this line that closes a cell whose inner quotes are not escaped, or NULL.
 *
 *     "a 5" tin, green",1      the first quote before a separator closes the cell
 *     "say "hi", or not",1     unless it closes an inner pair, and a space follows the separator
 *     "Weird Al" Y.,"x"        another cell opens first, so this one is not quoted
 */
static const char *
loose_quote_find(const struct scan *scan, const char *at, size_t *count_out)
{
    for (*count_out = 0; !ends_row(scan, at); at++) {
        const char *after;

        if (*at != scan->dialect->quote)
            continue;
        after = blanks_skip(scan, at + 1);
        if (ends_row(scan, after) ||
            (ends_cell(scan, after) &&
             (*count_out % 2 == 0 || after + 1 == scan->end || after[1] != ' ')))
            return at;
        if (*count_out > 0 && at[-1] == scan->dialect->separator)
            break;
        ++*count_out;
    }
    return NULL;
}

/* Returns the end of the cell, or NULL if its quote is never closed. */
static const char *
cell_take(const struct scan *scan, const char *at, struct input_cell *cell)
{
    const struct input_dialect *dialect = scan->dialect;
    const char *first = dialect->trim ? blanks_skip(scan, at) : at, *last;
    size_t inner;

    *cell = (struct input_cell){.start = at};
    if (first < scan->end && *first == dialect->quote && dialect->quote != LOAD_INPUT_NO_QUOTE) {
        last = quote_find(scan, first + 1, &cell->escaped);
        if (dialect->escape == LOAD_INPUT_ESCAPE_NONE &&
            (last == NULL ? !scan->open : !ends_cell(scan, blanks_skip(scan, last + 1)))) {
            cell->escaped = false;
            last = loose_quote_find(scan, first + 1, &inner);
            cell->quoted = last != NULL || inner == 0;
        } else {
            cell->quoted = true;
        }
        if (cell->quoted && last == NULL)
            return NULL;
        if (cell->quoted) {
            cell->text = (struct ftk_text){first + 1, (size_t)(last - first) - 1};
            return blanks_skip(scan, last + 1);
        }
    }
    for (at = first; !ends_cell(scan, at); at++) {
        cell->escaped |= is_escape(scan, at);
        at += is_escape(scan, at);
    }
    for (last = at; dialect->trim && last > first && is_blank(last[-1]);)
        last--;
    cell->text = (struct ftk_text){first, (size_t)(last - first)};
    if (input__is_copy(dialect)) { /* an empty cell is an empty text, and \N is no value */
        cell->quoted = last == first;
        if (last - first == 2 && first[0] == '\\' && first[1] == 'N')
            *cell = (struct input_cell){.text = {first, 0}, .start = first};
    }
    return at;
}

static void
cell_add(struct input_split *split, const struct input_cell *cell)
{
    if (!split->surplus)
        split->cells[split->count < split->capacity ? split->count : split->capacity] = *cell;
    split->filled += cell->text.size > 0;
    split->surplus |= split->count++ >= split->capacity && cell->text.size > 0;
}

/* ---- rows ------------------------------------------------------------------------------------ */

static void
split_clear(struct input_split *split)
{
    split->count = split->filled = 0;
    split->surplus = split->comment = false;
    split->cause = INPUT_CAUSE_NONE;
}

/* Whether the text ends with a backslash that escapes nothing, in a row that starts at `at`. */
static bool
ends_in_backslash(const char *at, const char *end)
{
    const char *run = end;

    while (run > at && run[-1] == '\\')
        run--;
    return (end - run) % 2 != 0;
}

static bool
cells_split(const struct scan *scan, struct input_split *split)
{
    const struct input_dialect *dialect = scan->dialect;
    const char *at = split->at;
    struct input_cell cell;

    split_clear(split);
    for (;; at += dialect->gap == 0) {
        while (dialect->gap != 0 && at < scan->end && is_blank(*at))
            at++;
        if (dialect->gap != 0 && split->count > 0 && ends_row(scan, at))
            break;
        split->at = at;
        at = cell_take(scan, at, &cell);
        if (at == NULL || !ends_cell(scan, at)) {
            split->cause = at == NULL ? INPUT_CAUSE_UNCLOSED : INPUT_CAUSE_AFTER_QUOTE;
            return false;
        }
        cell_add(split, &cell);
        if (ends_row(scan, at))
            break;
    }
    if (at == scan->end && input__is_copy(dialect) && !scan->open &&
        ends_in_backslash(split->at, at)) {
        split->cause = INPUT_CAUSE_BACKSLASH;
        return false;
    }
    if (input__line(dialect, at, scan->end, &at).size > 0) {
        split->cause = INPUT_CAUSE_CR;
        return false;
    }
    split->at = at;
    return true;
}

static void
trimmed_add(struct input_split *split, const char *first, const char *last)
{
    const struct ftk_text text =
        input__spaces_trim((struct ftk_text){first, (size_t)(last - first)});

    cell_add(split, &(struct input_cell){.text = text, .start = text.bytes});
}

/* Split a line at the longest run of spaces in each gutter.  The gutters come from the first rows,
 * so a later value may reach into one.  false: some gutter has no space, or two longest runs. */
static bool
aligned_split(const struct input_dialect *dialect, struct ftk_text line, struct input_split *split)
{
    const char *at = line.bytes, *end = at + line.size, *first = at;
    uint32_t position = 0;

    split_clear(split);
    for (size_t i = 0; i < dialect->gutter_count; i++) {
        const struct input_gutter *gutter = &dialect->gutters[i];
        const char *cut = NULL;
        size_t run = 0, longest = 0;
        bool is_tied = false;

        for (; position < gutter->end; position++) {
            run = position >= gutter->start && (at == end || *at == ' ') ? run + 1 : 0;
            if (run > 0 && run >= longest) {
                is_tied = run == longest;
                longest = run;
                cut = at;
            }
            for (at += at < end; at < end && (*at & 0xc0) == 0x80;)
                at++;
        }
        if (cut == NULL || is_tied)
            return false;
        trimmed_add(split, first, cut);
        first = cut;
    }
    trimmed_add(split, first, end);
    return split->filled > 0;
}

static bool
is_comment(const struct input_dialect *dialect, struct ftk_text line)
{
    const size_t size = strlen(dialect->comment);

    return line.size >= size && memcmp(line.bytes, dialect->comment, size) == 0;
}

/* The end marker of COPY and all text after it are one row, which is skipped as a comment is. */
static bool
end_split(const struct scan *scan, struct input_split *split)
{
    const struct ftk_text rest = {split->at + 2, (size_t)(scan->end - split->at) - 2};

    split_clear(split);
    split->comment = input__end_marker_is_last(scan->dialect, rest);
    if (split->comment)
        split->at = scan->end;
    else
        split->cause = INPUT_CAUSE_AFTER_END;
    return split->comment;
}

static bool
row_split(const struct scan *scan, struct input_split *split)
{
    const struct input_dialect *dialect = scan->dialect;
    const char *start = split->at, *next = start;
    struct ftk_text line = {start, 0};

    if (input__is_end_marker(dialect, start, scan->end))
        return end_split(scan, split);
    if (dialect->gutter_count > 0 ||
        (dialect->comment != NULL && start < scan->end && *start == *dialect->comment))
        line = input__line(dialect, start, scan->end, &next);
    if (dialect->comment != NULL && is_comment(dialect, line)) {
        split_clear(split);
        split->comment = true;
    } else if (dialect->gutter_count == 0 || !aligned_split(dialect, line, split)) {
        split->at = start;
        return cells_split(scan, split);
    }
    split->at = next;
    return true;
}

bool
input__irregular_split(const struct input_dialect *dialect, const char *end,
                       struct input_split *split)
{
    return row_split(&(struct scan){dialect, end, false}, split);
}

/* Whether a row that reaches the end of the text cannot continue. */
static bool
row_is_complete(const struct input_dialect *dialect, struct ftk_text text)
{
    const char *last = text.bytes + text.size - 1;

    if (dialect->crlf && (text.size == 1 || *--last != '\r'))
        return false;
    return text.bytes[text.size - 1] == dialect->line_end &&
           (!input__has_backslashes(dialect) || !ends_in_backslash(text.bytes, last));
}

size_t
input__irregular_cut(const struct input_dialect *dialect, struct ftk_text text)
{
    const char *end = text.bytes + text.size, *cut = text.bytes;
    struct input_cell cell;
    struct input_split split = {.cells = &cell, .at = cut};

    while (split.at < end) {
        bool good, marker;

        split.at += dialect->line_end == '\r' && *split.at == '\n';
        split.at = input__marks_skip(dialect, split.at, end);
        marker = input__is_end_marker(dialect, split.at, end);
        good = row_split(&(struct scan){dialect, end, true}, &split);
        if (marker) /* the parser must see it together with what follows */
            return good ? (size_t)(cut - text.bytes) : text.size;
        if (!good && split.cause == INPUT_CAUSE_UNCLOSED)
            break;
        if (!good) /* let the parser report it */
            input__line(dialect, split.at, end, &split.at);
        if (split.at == end && !row_is_complete(dialect, text))
            break;
        cut = split.at;
    }
    return (size_t)(cut - text.bytes);
}
