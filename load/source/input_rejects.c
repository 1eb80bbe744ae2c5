/* SPDX-License-Identifier: Apache-2.0 */
/* load/source/input_rejects.c -- see input_rejects.h. */
#include "load/source/input_rejects.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "ftk/text_decode.h"
#include "load/base/kiln_value.h"

enum { CELL_FILE, CELL_ROW, CELL_LINE, CELL_CAUSE, CELL_TEXT, CELL_COUNT };
enum { READ_BYTES = 1 << 20 };
#define FIRST_NAME "rejected_file"

/* ---- writing --------------------------------------------------------------------------------- */

static void
cell_write(struct ftk_buffer *out, struct ftk_text text, bool is_guarded, char after)
{
    ftk_buffer_printf(out, is_guarded ? "\"'" : "\"");
    for (size_t i = 0; i < text.size; i++) {
        if (text.bytes[i] == '"')
            ftk_buffer_u8(out, '"');
        ftk_buffer_u8(out, (uint8_t)text.bytes[i]);
    }
    ftk_buffer_printf(out, "\"%c", after);
}

void
input_reject_write(struct ftk_buffer *out, const struct input_reject *entry)
{
    cell_write(out, entry->file, load_is_formula(entry->file), ',');
    ftk_buffer_printf(out, "%" PRIu64 ",%" PRIu64 ",", entry->row, entry->line);
    cell_write(out, entry->cause, load_is_formula(entry->cause), ',');
    cell_write(out, entry->text, true, '\n');
}

/* ---- entries --------------------------------------------------------------------------------- */

/* The separator of the first line, or 0 if that is another header.  A spreadsheet may have added
 * a byte order mark and quotes, and may have chosen another separator. */
static char
separator_find(struct ftk_span head)
{
    char names[sizeof(INPUT_REJECTS_HEAD)] = "", separator = 0;
    size_t at = head.size >= 3 && memcmp(head.bytes, "\xef\xbb\xbf", 3) == 0 ? 3 : 0;

    for (size_t size = 0; at < head.size && size + 1 < sizeof(names); at++) {
        const char next = (char)head.bytes[at];

        if (next == '"' || next == '\r')
            continue;
        if (size == strlen(FIRST_NAME))
            separator = next;
        names[size++] = (char)(next == separator ? ',' : next);
    }
    return (char)(strcmp(names, INPUT_REJECTS_HEAD) == 0 ? separator : 0);
}

bool
input_rejects_recognizes(struct ftk_span head)
{
    return separator_find(head) != 0;
}

static void
entries_rewind(struct input_rejects *rejects)
{
    const uint8_t *end = memchr(rejects->bytes.bytes, '\n', rejects->bytes.size);

    rejects->at = end != NULL ? (size_t)(end + 1 - rejects->bytes.bytes) : rejects->bytes.size;
    rejects->line = 2;
    rejects->part_count = 0;
}

ftk_status
input_rejects_open(struct input_rejects *rejects, int fd)
{
    for (ssize_t size = 1; size != 0;) {
        uint8_t *to = ftk_buffer_reserve(&rejects->bytes, READ_BYTES);

        if (to == NULL)
            return ftk_buffer_status(&rejects->bytes);
        if ((size = read(fd, to, READ_BYTES)) < 0)
            return FTK_FAIL_OS(FTK_IO, errno, "cannot read the refused rows");
        rejects->bytes.size += (size_t)size;
    }
    rejects->separator = separator_find(ftk_buffer_span(&rejects->bytes));
    if (rejects->separator == 0 && rejects->bytes.size > 0)
        return FTK_FAIL(FTK_INVALID, "it is no file of refused rows");
    entries_rewind(rejects);
    return FTK_OK;
}

void
input_rejects_release(struct input_rejects *rejects)
{
    if (rejects->has_part_fd)
        close(rejects->part_fd);
    for (size_t i = 0; i < CELL_COUNT; i++)
        ftk_buffer_release(&rejects->cells[i]);
    ftk_buffer_release(&rejects->bytes);
    ftk_buffer_release(&rejects->part);
    ftk_buffer_release(&rejects->part_file);
    *rejects = (struct input_rejects){0};
}

enum cell_end { AT_SEPARATOR, AT_LINE_END, AT_FILE_END, IN_QUOTES };

static enum cell_end
cell_read(struct input_rejects *rejects, struct ftk_buffer *cell)
{
    const char *bytes = (const char *)rejects->bytes.bytes;
    const size_t size = rejects->bytes.size;
    bool is_quoted = rejects->at < size && bytes[rejects->at] == '"';

    ftk_buffer_clear(cell);
    for (rejects->at += is_quoted; rejects->at < size;) {
        const char next = bytes[rejects->at++];

        rejects->line += next == '\n';
        if (is_quoted && next == '"') {
            is_quoted = rejects->at < size && bytes[rejects->at] == '"';
            if (!is_quoted)
                continue;
            rejects->at++;
        } else if (!is_quoted && (next == rejects->separator || next == '\n')) {
            return next == '\n' ? AT_LINE_END : AT_SEPARATOR;
        } else if (!is_quoted && next == '\r') {
            continue;
        }
        ftk_buffer_u8(cell, (uint8_t)next);
    }
    return is_quoted ? IN_QUOTES : AT_FILE_END;
}

/* A cell with a zero byte after it, and without its guard. */
static struct ftk_text
cell_text(struct ftk_buffer *cell, bool is_guarded)
{
    const size_t size = cell->size;

    ftk_buffer_u8(cell, 0);
    if (cell->failed)
        return (struct ftk_text){"", 0};
    const struct ftk_text text = {(const char *)cell->bytes, size};

    if (text.bytes[0] == '\'' && (is_guarded || load_is_formula(text)))
        return (struct ftk_text){text.bytes + 1, size - 1};
    return text;
}

ftk_status
input_rejects_next(struct input_rejects *rejects, bool needs_line_end,
                   struct input_reject *entry_out)
{
    struct ftk_buffer *cells = rejects->cells;
    enum cell_end end = AT_LINE_END;
    uint64_t line = 0;
    size_t count = 1;
    ftk_status rc = FTK_OK;

    do { /* pass over empty lines */
        if (rejects->at == rejects->bytes.size)
            return FTK_ANSWER(FTK_NOTFOUND, "there is no further entry");
        line = rejects->line;
        end = cell_read(rejects, &cells[CELL_FILE]);
    } while (end == AT_LINE_END && cells[CELL_FILE].size == 0);
    while (end == AT_SEPARATOR && count < CELL_COUNT)
        end = cell_read(rejects, &cells[count++]);
    if (end == IN_QUOTES || (end == AT_FILE_END && needs_line_end))
        return FTK_FAIL(FTK_TRUNCATED, "line %" PRIu64 ": the file ends inside the entry", line);
    if (end == AT_SEPARATOR || count < CELL_COUNT)
        return FTK_FAIL(FTK_INVALID,
                        "line %" PRIu64 ": an entry has %d cells; quote its text, and double the "
                        "quotation marks in it",
                        line, CELL_COUNT);
    *entry_out =
        (struct input_reject){.file = cell_text(&cells[CELL_FILE], false),
                              .row = strtoull(cell_text(&cells[CELL_ROW], false).bytes, NULL, 10),
                              .line = strtoull(cell_text(&cells[CELL_LINE], false).bytes, NULL, 10),
                              .cause = cell_text(&cells[CELL_CAUSE], false),
                              .text = cell_text(&cells[CELL_TEXT], true)};
    for (size_t i = 0; i < CELL_COUNT && rc == FTK_OK; i++)
        rc = ftk_buffer_status(&cells[i]);
    return rc;
}

/* ---- parts ----------------------------------------------------------------------------------- */

/* An entry without a number is a row that the user has added. */
static bool
is_header(const struct input_rejects *rejects)
{
    return strcmp((const char *)rejects->cells[CELL_ROW].bytes, "0") == 0;
}

static void
line_add(struct ftk_buffer *part, struct ftk_text text)
{
    ftk_buffer_add(part, text.bytes, text.size);
    ftk_buffer_u8(part, '\n');
}

/* Read the next part into rejects->part. */
static ftk_status
part_read(struct input_rejects *rejects)
{
    struct ftk_buffer *part = &rejects->part;
    struct input_reject entry;
    uint64_t line = rejects->line;
    ftk_status rc;

    FTK_TRY(input_rejects_next(rejects, false, &entry));
    ftk_buffer_clear(part);
    ftk_buffer_clear(&rejects->part_file);
    ftk_buffer_add(&rejects->part_file, entry.file.bytes, entry.file.size + 1);
    FTK_TRY(ftk_buffer_status(&rejects->part_file));
    rejects->is_csv = is_header(rejects);
    rejects->has_header = rejects->is_csv && entry.text.size > 0;
    rejects->part_line = rejects->is_csv ? rejects->line : line;
    rejects->is_script = rejects->is_csv && strstr(entry.text.bytes, " FROM stdin;") != NULL;
    if (!rejects->is_csv || rejects->has_header)
        line_add(part, entry.text);
    for (;;) {
        const size_t at = rejects->at;

        line = rejects->line;
        if ((rc = input_rejects_next(rejects, false, &entry)) == FTK_NOTFOUND)
            break;
        FTK_TRY(rc);
        const bool has_moved =
            entry.file.size > 0 &&
            strcmp(entry.file.bytes, (const char *)rejects->part_file.bytes) != 0;

        if (has_moved || is_header(rejects)) {
            rejects->at = at;
            rejects->line = line;
            break;
        }
        line_add(part, entry.text);
    }
    if (rejects->is_script) /* of pg_dump, which needs its end marker */
        line_add(part, (struct ftk_text){"\\.", 2});
    rejects->part_count++;
    rc = ftk_buffer_status(part);
out:
    return rc == FTK_TRUNCATED ? load_error_at(FTK_INVALID, "a quotation mark is missing") : rc;
}

ftk_status
input_rejects_seek(struct input_rejects *rejects, uint64_t index)
{
    const struct ftk_buffer *part = &rejects->part;
    ftk_status rc = FTK_OK;

    if (index < rejects->part_count)
        entries_rewind(rejects);
    while (rejects->part_count <= index)
        FTK_TRY(part_read(rejects));
    if (!rejects->has_part_fd) /* in memory, so that no copy of the rows reaches a disk */
        rejects->part_fd = memfd_create("kiln-rejects", MFD_CLOEXEC);
    rejects->has_part_fd = rejects->part_fd >= 0;
    if (!rejects->has_part_fd || ftruncate(rejects->part_fd, 0) != 0 ||
        pwrite(rejects->part_fd, part->bytes, part->size, 0) != (ssize_t)part->size)
        FTK_TRY(FTK_FAIL_OS(FTK_IO, errno, "cannot copy the refused rows"));
    (void)lseek(rejects->part_fd, 0, SEEK_SET); /* a file in memory is seekable */
out:
    return rc;
}

/* The part has no skipped lines and no JSON around its records, and is usually UTF-8. */
void
input_rejects_options(const struct input_rejects *rejects, struct load_input_options *options)
{
    const struct ftk_buffer *part = &rejects->part;

    options->name = options->folders = (const char *)rejects->part_file.bytes;
    options->first_line = rejects->part_line;
    options->members = NULL;
    options->content = NULL;
    options->parts = NULL;
    options->csv = options->forces_csv = rejects->is_csv;
    options->member = NULL;
    options->orient = rejects->is_csv ? LOAD_INPUT_ORIENT_DETECT : LOAD_INPUT_ORIENT_RECORDS;
    options->skip = 0;
    if (!rejects->has_header)
        options->skip_given = true;
    else /* the reader itself recognizes a header that repeats --fields, and pg_dump's statement */
        options->skip_given = options->fields == NULL && !rejects->is_script;
    options->no_header = rejects->is_csv && !rejects->has_header && options->fields == NULL;
    if (ftk_utf8_prefix((const char *)part->bytes, part->size) == part->size)
        options->encoding = NULL;
}
