/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_spaces.c -- detect a table whose cells are separated by blanks.
 *
 * Three forms are tried on the first lines, in this order:
 *
 *     item  town      stock      item  town  stock      "item" "stock"
 *     tea   New York      3      tea  New York  3       "1" "tea" 3
 *     rice               14      rice  Rome  14         "2" "rice" 14
 *
 *     aligned, with gutters      two blanks or more     any blanks
 *
 * A list of names or addresses has spaces too, and is one column.  So the last form needs
 * evidence: padding, quotation marks, row numbers, or mostly numbers.
 */
#include <string.h>

#include "load/text/input_internal.h"

enum { LINES_MAX = 1000, POSITIONS_MAX = 4096 };

/* What occupies a character position in some line. */
enum { BY_HEADER = 1, BY_DATA = 2, BY_RULE = 4, BY_DIGIT = 8 };

struct sample {
    struct input_head *head;
    struct ftk_text lines[LINES_MAX]; /* without comments and empty lines */
    size_t line_count;
    struct ftk_text rule; /* under the header, or empty */
    bool tabs, quoted;
    bool has_quoted_word; /* the header has one after a space */
    bool padded;          /* the header or most rows have a run of blanks between words */
};

/* The result of splitting the sample. */
struct tally {
    size_t header_width, width; /* width: of all other lines, or 0 if they differ */
    size_t typed, cells;        /* below the header */
    size_t full;                /* lines below the header with several values */
    bool counted;               /* the first cells are 1, 2, 3, ... */
    bool runs;                  /* some cell has two spaces in a row */
};

static bool
is_padded(struct ftk_text line)
{
    while (line.size > 0 && line.bytes[line.size - 1] == ' ')
        line.size--;
    return memmem(line.bytes, line.size, "  ", 2) != NULL;
}

static void
sample_take(struct sample *sample)
{
    const struct load_input *input = sample->head->input;
    const struct ftk_text text = input__pending(input);
    const char *at = text.bytes, *end = at + text.size, *comment = input->dialect.comment;
    size_t padded = 0;

    while (at < end && sample->line_count < LINES_MAX) {
        struct ftk_text line = input__line(&input->dialect, at, end, &at);
        size_t indent = strspn(line.bytes, " \t");

        if (line.bytes + line.size == end && !input->decoder.ended)
            break;
        if (indent >= line.size ||
            (comment != NULL && strncmp(line.bytes, comment, strlen(comment)) == 0))
            continue;
        if (sample->line_count == 1 && sample->rule.size == 0 && input__is_rule(line)) {
            sample->rule = line;
            continue;
        }
        sample->tabs |= memchr(line.bytes, '\t', line.size) != NULL;
        padded += is_padded((struct ftk_text){line.bytes + indent, line.size - indent});
        sample->lines[sample->line_count++] = line;
    }
    if (sample->line_count == 0)
        return;
    if (sample->line_count == 1 && comment != NULL) /* a row, whose header is a comment */
        sample->lines[sample->line_count++] = sample->lines[0];
    sample->quoted = *sample->lines[0].bytes == input->dialect.quote;
    sample->has_quoted_word = memmem(sample->lines[0].bytes, sample->lines[0].size,
                                     (char[]){' ', input->dialect.quote}, 2) != NULL;
    sample->padded = is_padded(sample->lines[0]) || 2 * padded >= sample->line_count;
}

static struct tally
tally_take(const struct sample *sample, const struct input_dialect *dialect)
{
    struct input_split *split = &sample->head->split;
    struct tally tally = {.counted = sample->line_count > 1};

    for (size_t i = 0; i < sample->line_count; i++) {
        char number[24];

        split->at = sample->lines[i].bytes;
        if (!input__irregular_split(dialect, split->at + sample->lines[i].size, split) ||
            split->count > split->capacity || (i > 1 && split->count != tally.width)) {
            tally.width = 0;
            break;
        }
        tally.width = split->count;
        for (size_t n = 0; n < split->count; n++) {
            tally.runs |= !split->cells[n].quoted && is_padded(split->cells[n].text);
            tally.typed += i > 0 && input__is_typed(sample->head->input, split->cells[n].text);
        }
        snprintf(number, sizeof(number), "%zu", i);
        if (i == 0)
            tally.header_width = split->count;
        else
            tally.counted &= input__is_listed(number, split->cells[0].text);
        tally.full += i > 0 && split->filled > 1;
        tally.cells += i > 0 ? split->count : 0;
    }
    return tally;
}

/* ---- aligned columns ------------------------------------------------------------------------- */

/* Returns false if the line is too wide. */
static bool
positions_mark(uint8_t used[POSITIONS_MAX], struct ftk_text line, uint8_t by)
{
    size_t position = 0;

    for (size_t i = 0; i < line.size; i++) {
        char c = line.bytes[i];

        if ((c & 0xc0) == 0x80)
            continue;
        if (position == POSITIONS_MAX - 1)
            return false;
        if (c != ' ')
            used[position] |=
                (uint8_t)(by | (by == BY_DATA && c >= '0' && c <= '9' ? BY_DIGIT : 0));
        position++;
    }
    return true;
}

/*
 * Collect the gutters between blocks of used positions.  A block without header text continues the
 * one before it.  So does a block after a single space that may be part of a name or a value: one
 * of the two has no data, or they hold only words while the table has wider gutters.
 */
static void
gutters_collect(const uint8_t used[POSITIONS_MAX], struct ftk_buffer *gutters)
{
    uint32_t start = 0, end = 0;
    uint8_t before = 0, block;
    bool wide = false;

    for (uint32_t i = 0, seen = 0; i + 2 < POSITIONS_MAX; i++) {
        wide |= seen != 0 && used[i] == 0 && used[i + 1] == 0 && used[i + 2] != 0;
        seen |= used[i];
    }
    for (;; before |= block) {
        struct input_gutter gutter = {.start = end};

        for (start = end; start < POSITIONS_MAX && used[start] == 0;)
            start++;
        if (start == POSITIONS_MAX)
            break;
        for (end = start, block = 0; used[end] != 0; end++)
            block |= used[end];
        gutter.end = start;
        if (before == 0 || (block & BY_HEADER) == 0 ||
            (gutter.end - gutter.start == 1 && (block & BY_RULE) == 0 &&
             ((before & block & BY_DATA) == 0 || (wide && ((before | block) & BY_DIGIT) == 0))))
            continue;
        ftk_buffer_add(gutters, &gutter, sizeof(gutter));
        before = 0;
    }
}

static bool
aligned_detect(const struct sample *sample, struct input_dialect *dialect)
{
    struct load_input *input = sample->head->input;
    uint8_t used[POSITIONS_MAX] = {0};
    struct tally tally;

    if (!sample->padded || sample->tabs || sample->quoted || sample->line_count < 2 ||
        !positions_mark(used, sample->rule, BY_RULE))
        return false;
    for (size_t i = 0; i < sample->line_count; i++)
        if (!positions_mark(used, sample->lines[i], i == 0 ? BY_HEADER : BY_DATA))
            return false;
    gutters_collect(used, &input->gutters);
    dialect->gutters = (const struct input_gutter *)(const void *)input->gutters.bytes;
    dialect->gutter_count = input->gutters.size / sizeof(*dialect->gutters);
    tally = tally_take(sample, dialect);
    if (dialect->gutter_count > 0 && tally.width > 1 && !tally.runs &&
        2 * tally.full >= sample->line_count - 1)
        return true;
    dialect->gutter_count = 0;
    return false;
}

/* ---- cells between blanks -------------------------------------------------------------------- */

/* Whether the header reads like "Phone number", or a whole row is one value such as a date. */
static bool
resembles_one_column(const struct sample *sample)
{
    const struct load_input *input = sample->head->input;
    const struct ftk_text header = sample->lines[0];
    const char *space = memchr(header.bytes, ' ', header.size);

    if (space != NULL && *header.bytes >= 'A' && *header.bytes <= 'Z' && space[1] >= 'a')
        return true;
    return input__is_typed(input, sample->lines[1]) &&
           input__is_typed(input, sample->lines[sample->line_count - 1]);
}

static bool
words_are_cells(const struct sample *sample, const struct tally *tally)
{
    bool row_names = tally->width == tally->header_width + 1;

    if (sample->has_quoted_word && !sample->quoted) /* a row of another width is then refused */
        return tally->header_width > 1;
    if (tally->width < 2 || (tally->width != tally->header_width && !row_names))
        return false;
    if (sample->quoted)
        return !row_names || tally->counted || *sample->lines[1].bytes == *sample->lines[0].bytes;
    if (row_names)
        return tally->counted && tally->header_width > 1 && !resembles_one_column(sample);
    return sample->padded ||
           (!resembles_one_column(sample) &&
            (tally->width > 2 ? 2 * tally->typed >= tally->cells : tally->typed == tally->cells));
}

/* ---- detection ------------------------------------------------------------------------------- */

/* Returns false if no guess is to be made.  A table under a comment needs --comment. */
static bool
sample_begin(struct sample *sample, struct input_dialect *dialect)
{
    const struct load_input *input = sample->head->input;
    const char *first;

    sample_take(sample);
    *dialect = input->dialect;
    dialect->separator = ' ';
    dialect->gap = 1;
    if (sample->line_count < 2 || (sample->tabs && !sample->padded))
        return false;
    first = sample->lines[0].bytes;
    return first[0] != '#' || (first[1] != ' ' && first[1] != '#') ||
           input->options.comment != NULL;
}

static void
guess_note(const struct sample *sample)
{
    struct load_input *input = sample->head->input;

    ftk_buffer_printf(
        &input->notes, "%s%s\n",
        input->dialect.gutter_count > 0 ? "the columns are aligned with spaces"
                                        : "spaces separate the cells",
        sample->tabs || sample->quoted ? "" : "; --separator tab reads the input as one column");
}

bool
input__aligned_detect(struct input_head *head)
{
    struct sample sample = {.head = head, .rule = {"", 0}};
    struct input_dialect dialect;

    if (!sample_begin(&sample, &dialect) || !aligned_detect(&sample, &dialect))
        return false;
    head->input->dialect = dialect;
    guess_note(&sample);
    return true;
}

bool
input__spaces_detect(struct input_head *head, bool given)
{
    struct sample sample = {.head = head, .rule = {"", 0}};
    struct input_dialect dialect, wide;
    struct tally words, runs;

    if (!sample_begin(&sample, &dialect) && !given)
        return false;
    wide = dialect;
    wide.gap = 2;
    words = tally_take(&sample, &dialect);
    runs = tally_take(&sample, &wide);
    if (aligned_detect(&sample, &dialect)) {
        FTK_ASSERT(dialect.gutter_count > 0);
    } else if ((sample.padded || sample.tabs) && sample.line_count > 1 && runs.width > 1 &&
               runs.width == runs.header_width &&
               !(words.width > 0 && words.typed == words.cells)) {
        dialect = wide;
    } else if (!given && !words_are_cells(&sample, &words)) {
        if (words.width > 1 && words.width == words.header_width)
            ftk_buffer_printf(&head->input->notes,
                              "the input is read as one column; if spaces separate "
                              "its cells, use --separator spaces\n");
        return false;
    }
    head->input->dialect = dialect;
    if (!given)
        guess_note(&sample);
    return true;
}
