/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_copy.c -- backslashes in cells, as PostgreSQL's COPY and MySQL's INTO OUTFILE
 * write them.  input_irregular.c splits such rows.
 *
 *     written              postgres             mysql
 *     \N, as a whole cell  no value             no value
 *     \b \n \r \t          control characters   the same
 *     \f \v                control characters   f, v
 *     \0, \101, \x41       a byte               a zero byte; 101, x41
 *     \Z                   Z                    Ctrl-Z
 *     \., as a whole line  the end              a point
 *
 * Any other character stands for itself after a backslash, including a separator and a line end.
 */
#include <inttypes.h>
#include <string.h>

#include "load/text/input_internal.h"

#define STATEMENT_END ") FROM stdin;"

/* ---- the start and the end ------------------------------------------------------------------- */

/* The first line of the form COPY table (a, b) FROM stdin; or a text without bytes. */
static struct ftk_text
statement_find(struct ftk_text text)
{
    static const struct input_dialect lines = {.line_end = '\n'};
    const size_t size = strlen(STATEMENT_END);

    for (const char *at = text.bytes, *end = at + text.size; at < end;) {
        struct ftk_text line = input__line(&lines, at, end, &at);

        if (line.size > size + 5 && memcmp(line.bytes, "COPY ", 5) == 0 &&
            memcmp(line.bytes + line.size - size, STATEMENT_END, size) == 0)
            return line;
    }
    return (struct ftk_text){NULL, 0};
}

/* Take the columns from the statement, and skip everything up to its rows. */
static ftk_status
script_begin(struct input_head *head)
{
    struct load_input *input = head->input;
    const struct ftk_text text = input__pending(input), line = statement_find(text);
    const char *at = line.bytes, *end, *next;
    ftk_status rc = FTK_OK;

    if (at == NULL)
        return FTK_FAIL(FTK_INVALID, "the input is SQL from pg_dump without rows of COPY near its "
                                     "start; use pg_dump --data-only --table NAME");
    end = at + line.size - strlen(STATEMENT_END);
    for (bool quoted = false; at < end && (quoted || at[-(at > line.bytes)] != '('); at++)
        quoted ^= *at == '"';
    input->dialect.escape = LOAD_INPUT_ESCAPE_POSTGRES;
    input->dialect.script = true;
    if (input->options.fields == NULL)
        FTK_TRY(input__list_read(head, (struct ftk_text){at, (size_t)(end - at)}, true));
    input__line(&input->dialect, end, text.bytes + text.size, &next);
    input__skip(input, (size_t)(next - text.bytes));
out:
    return rc;
}

/* The number of rows that have this line end, and as many separators as the first. */
static size_t
even_rows_count(struct ftk_text text, char separator, bool crlf)
{
    size_t rows = 0, width = 0, count = 0;

    for (const char *at = text.bytes; at < text.bytes + text.size; at += 1 + (*at == '\\')) {
        count += *at == separator;
        if (crlf ? at[0] != '\r' || at[1] != '\n' : *at != '\n')
            continue;
        width = rows == 0 ? count : width;
        rows += count == width;
        count = 0;
    }
    return rows;
}

/* MySQL escapes only the first character of its line end.  With LF a cell may end in a plain CR,
 * and with CR LF it may have a plain LF.  Rows end in CR LF unless LF finds more of them. */
static bool
rows_end_in_crlf(struct ftk_text text, char separator)
{
    size_t rows = even_rows_count(text, separator, true);

    return rows > 0 && rows >= even_rows_count(text, separator, false);
}

ftk_status
input__copy_begin(struct input_head *head)
{
    struct load_input *input = head->input;
    const struct load_input_options *options = &input->options;
    struct input_dialect *dialect = &input->dialect;
    const struct ftk_text text = input__pending(input);
    const char *second = text.bytes + strspn(text.bytes, "-\r\n");
    ftk_status rc = FTK_OK;

    if (!options->skip_given &&
        (strncmp(second, " PostgreSQL database dump", 25) == 0 ||
         (strncmp(text.bytes, "COPY ", 5) == 0 && statement_find(text).bytes == text.bytes)))
        rc = script_begin(head);
    if (!input__is_copy(dialect))
        return rc;
    dialect->separator = (char)(options->separator != 0 ? options->separator : '\t');
    dialect->quote = (char)(options->quote != 0 ? options->quote : LOAD_INPUT_NO_QUOTE);
    dialect->trim = false;
    dialect->marks = input->decoder.marked;
    if (memchr(text.bytes, '\n', text.size) != NULL)
        dialect->line_end = '\n';
    dialect->crlf =
        dialect->escape == LOAD_INPUT_ESCAPE_MYSQL && rows_end_in_crlf(text, dialect->separator);
    if (rc == FTK_OK && options->separator == LOAD_INPUT_SPACES)
        rc = FTK_FAIL(FTK_INVALID, "--escape postgres and mysql need one character as --separator");
    return rc;
}

bool
input__is_end_marker(const struct input_dialect *dialect, const char *at, const char *end)
{
    return dialect->escape == LOAD_INPUT_ESCAPE_POSTGRES && end - at >= 2 && at[0] == '\\' &&
           at[1] == '.' && (at + 2 == end || at[2] == '\n' || at[2] == '\r');
}

bool
input__end_marker_is_last(const struct input_dialect *dialect, struct ftk_text rest)
{
    if (dialect->script)
        return statement_find(rest).bytes == NULL;
    for (size_t i = 0; i < rest.size; i++)
        if (rest.bytes[i] == 0 || strchr("\r\n \x1a", rest.bytes[i]) == NULL)
            return false;
    return true;
}

/* ---- escapes --------------------------------------------------------------------------------- */

/* Up to `digits_max` digits in `base`.  *at is at the first, and moves past the last. */
static char
byte_take(const char **at, const char *end, unsigned base, size_t digits_max)
{
    static const char digits[] = "0123456789abcdef";
    unsigned value = 0;

    for (const char *digit; digits_max > 0 && *at < end && **at >= '0' &&
                            (digit = memchr(digits, **at | 0x20, base)) != NULL;
         digits_max--, ++*at)
        value = value * base + (unsigned)(digit - digits);
    return (char)value;
}

char
input__escape_take(const struct input_dialect *dialect, const char **at, const char *end)
{
    bool postgres = dialect->escape == LOAD_INPUT_ESCAPE_POSTGRES;
    const char *letters = postgres ? "bnrtfv" : "bnrt0Z";
    const char *values = postgres ? "\b\n\r\t\f\v" : "\b\n\r\t\0\x1a";
    const char *first = *at + 1, *letter;
    char value;

    FTK_ASSERT(**at == '\\' && first < end);
    *at = first + 1;
    if (!input__is_copy(dialect)) {
        if (*first == dialect->quote || *first == dialect->separator || *first == '\\' ||
            *first == '\n' || *first == '\r')
            return *first;
        *at = first;
        return '\\';
    }
    if (postgres && *first >= '0' && *first <= '7') {
        *at = first;
        return byte_take(at, end, 8, 3);
    }
    if (postgres && *first == 'x') {
        value = byte_take(at, end, 16, 2);
        return *at > first + 1 ? value : 'x';
    }
    letter = *first != 0 ? strchr(letters, *first) : NULL;
    return letter != NULL ? values[letter - letters] : *first;
}

struct ftk_text
input__copy_value(kiln_type type, struct ftk_text value)
{
    if (type == KILN_BYTES && value.size >= 2 && memcmp(value.bytes, "\\x", 2) == 0)
        return (struct ftk_text){value.bytes + 2, value.size - 2};
    if ((type == KILN_BOOL || type == 0) && /* the survey has no type yet */
        value.size == 1 && (*value.bytes == 't' || *value.bytes == 'f'))
        return *value.bytes == 't' ? (struct ftk_text){"true", 4} : (struct ftk_text){"false", 5};
    return value;
}

/* ---- notes ----------------------------------------------------------------------------------- */

void
input__escapes_observe(struct input_chunk *chunk, struct ftk_text text)
{
    const struct load_input *input = chunk->input;
    const struct input_dialect *dialect = &input->dialect;
    const char *end = text.bytes + text.size, *escapes = "N\\bnrtfv0";
    const char *at = input->format == INPUT_CSV && !input->dumped && !input__is_copy(dialect)
                         ? memchr(text.bytes, '\\', text.size)
                         : NULL;

    /* CSV with quotes has its backslashes from JSON or program text more often than from MySQL. */
    if (at != NULL && dialect->separator != '\t' && memchr(text.bytes, '"', text.size) != NULL)
        escapes = "N";
    for (; at != NULL && at + 1 < end; at = memchr(at + 2, '\\', (size_t)(end - at) - 2)) {
        if ((at[1] == 'N' && input__is_null(input, (struct ftk_text){at, 2})) ||
            (at[1] == '\\' && dialect->escape == LOAD_INPUT_ESCAPE_BACKSLASH))
            continue;
        if (at[1] == '0' || at[1] == '\t' || at[1] == '\n' || at[1] == '"')
            input__event(chunk, INPUT_EVENT_MYSQL_ESCAPE, at);
        if ((at[1] != 0 && strchr(escapes, at[1]) != NULL) ||
            (at[1] == '.' && (at == text.bytes || at[-1] == '\n') && at[2] <= '\r'))
            input__event(chunk, INPUT_EVENT_ESCAPE, at);
        else if (at[1] != dialect->separator && strchr("\\bnrtfv0\"\t\r\n", at[1]) == NULL)
            input__event(chunk, INPUT_EVENT_PLAIN_BACKSLASH, at);
    }
}

void
input__escapes_note(const struct load_input *input, FILE *out)
{
    const struct input_dialect *dialect = &input->dialect;
    const uint64_t *lines = input->event_lines;
    bool mysql = lines[INPUT_EVENT_MYSQL_ESCAPE] != 0;
    char separator[24] = "";

    if (input__is_copy(dialect) && !dialect->script && input->options.fields == NULL &&
        !input->options.no_header)
        fputs("note: the first row is read as the header; if the export has none, name the "
              "columns with --fields\n",
              out);
    if (input__is_copy(dialect) && input->columns.size == sizeof(uint32_t) &&
        input->options.separator == 0 &&
        strpbrk(input__field_name(&input->fields, input__field(&input->fields, 0)), ",;|") != NULL)
        fputs("note: the input has no tabs, and is read as one column; see --separator\n", out);
    if (dialect->crlf)
        fputs("note: rows are read as ending in CR LF, so the CR is no part of the last cell\n",
              out);
    if (lines[INPUT_EVENT_ESCAPE] == 0 || lines[INPUT_EVENT_PLAIN_BACKSLASH] != 0 ||
        dialect->gap != 0)
        return;
    if (dialect->separator != '\t' && input->columns.size > sizeof(uint32_t))
        snprintf(separator, sizeof(separator), " --separator '%c'", dialect->separator);
    fprintf(out,
            "note: line %" PRIu64 " has a backslash that is kept, but looks like an escape such as "
            "\\n or \\N; if %s wrote the input, use --escape %s%s%s\n",
            lines[INPUT_EVENT_ESCAPE], mysql ? "MySQL" : "PostgreSQL's COPY or MySQL",
            mysql ? "mysql" : "postgres", separator,
            (input->header_quoted || (mysql && separator[0] != 0)) && dialect->quote == '"'
                ? " --quote '\"'"
                : "");
}
