/* SPDX-License-Identifier: Apache-2.0 */
/* utils/formats/kiln_grid.c -- see kiln_grid.h. */
#include "utils/formats/kiln_grid.h"

#include <string.h>
#include <wchar.h>

#include "load/base/kiln_text.h"

#define ELLIPSIS "\xe2\x80\xa6"
enum { PAGE_ROWS = 1000, PAGE_BYTES = 1 << 20, GAP = 2 };

struct cell {
    size_t row, column;
    size_t offset, size; /* in grid->text */
    size_t width;
    bool is_number;
};

void
utils_grid_release(struct utils_grid *grid)
{
    ftk_buffer_release(&grid->cells);
    ftk_buffer_release(&grid->header);
    ftk_buffer_release(&grid->text);
    ftk_buffer_release(&grid->widths);
    if (grid->utf8 != (locale_t)0)
        freelocale(grid->utf8);
}

/* Append the first character of `text`, or the escape of its first byte, and consume it.  Returns
 * its width. */
static size_t
character_add(struct ftk_buffer *out, struct ftk_span *text)
{
    char escape[LOAD_ESCAPED_MAX];
    mbstate_t state = {0};
    size_t size = 1, before = out->size;
    wchar_t wide;
    int width = -1;

    if (text->bytes[0] < 0x80) {
        ftk_buffer_add(out, escape, load_put_escaped(escape, text->bytes, 1));
    } else {
        size = mbrtowc(&wide, (const char *)text->bytes, text->size, &state);
        width = size <= text->size ? wcwidth(wide) : -1;
        size = width >= 0 ? size : 1;
        if (width >= 0)
            ftk_buffer_add(out, text->bytes, size);
        else
            ftk_buffer_printf(out, "\\x%02x", text->bytes[0]);
    }
    text->bytes += size;
    text->size -= size;
    return width >= 0 ? (size_t)width : out->size - before;
}

static void
text_add(struct utils_grid *grid, struct ftk_span text, struct cell *cell)
{
    size_t width_max = grid->width_max != 0 ? grid->width_max : SIZE_MAX;
    size_t kept_size = grid->text.size, kept_width = 0; /* what fits before an ellipsis */
    locale_t before;

    if (grid->utf8 == (locale_t)0) /* without it, bytes beyond ASCII are escaped */
        grid->utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0);
    before = uselocale(grid->utf8);
    while (text.size > 0 && cell->width <= width_max) {
        cell->width += character_add(&grid->text, &text);
        if (cell->width < width_max) {
            kept_size = grid->text.size;
            kept_width = cell->width;
        }
    }
    uselocale(before);
    if (cell->width > width_max) {
        grid->text.size = kept_size;
        ftk_buffer_add(&grid->text, ELLIPSIS, strlen(ELLIPSIS));
        cell->width = kept_width + 1;
    }
}

void
utils_grid_add(struct utils_grid *grid, struct utils_grid_cell given)
{
    struct cell cell = {.row = given.is_header ? 0 : grid->rows + 1,
                        .column = given.column,
                        .offset = grid->text.size,
                        .is_number = given.is_number};
    size_t *widths;

    text_add(grid, given.text, &cell);
    cell.size = grid->text.size - cell.offset;
    ftk_buffer_add(given.is_header ? &grid->header : &grid->cells, &cell, sizeof(cell));
    while (grid->widths.size <= cell.column * sizeof(size_t) && !grid->widths.failed)
        ftk_buffer_add(&grid->widths, &(size_t){0}, sizeof(size_t));
    widths = (size_t *)(void *)grid->widths.bytes;
    if (!grid->widths.failed && widths[cell.column] < cell.width)
        widths[cell.column] = cell.width;
}

bool
utils_grid_row_end(struct utils_grid *grid)
{
    return ++grid->rows >= PAGE_ROWS || grid->text.size + grid->cells.size >= PAGE_BYTES;
}

static void
repeat(struct ftk_buffer *out, char character, size_t count)
{
    uint8_t *to = count > 0 ? ftk_buffer_reserve(out, count) : NULL;

    if (to != NULL) {
        memset(to, character, count);
        out->size += count;
    }
}

/* Write the cells of one row, from cells[*at_inout] on.  No line ends in blanks. */
static void
row_write(const struct utils_grid *grid, const struct ftk_buffer *all, size_t row, size_t *at_inout,
          struct ftk_buffer *out)
{
    const struct cell *cells = (const struct cell *)(const void *)all->bytes;
    const size_t *widths = (const size_t *)(const void *)grid->widths.bytes;
    size_t column = 0, blanks = 0, at = *at_inout;

    for (; at < all->size / sizeof(*cells) && cells[at].row == row; at++) {
        const struct cell *cell = &cells[at];
        size_t padding = widths[cell->column] - cell->width;

        if (cell->size == 0)
            continue;
        for (; column < cell->column; column++)
            blanks += widths[column] + GAP;
        repeat(out, ' ', blanks + (cell->is_number ? padding : 0));
        ftk_buffer_add(out, grid->text.bytes + cell->offset, cell->size);
        blanks = GAP + (cell->is_number ? 0 : padding);
        column++;
    }
    ftk_buffer_u8(out, '\n');
    *at_inout = at;
}

ftk_status
utils_grid_write(struct utils_grid *grid, struct ftk_buffer *out)
{
    const size_t *widths = (const size_t *)(const void *)grid->widths.bytes;
    size_t at = 0;

    if (grid->cells.failed || grid->header.failed || grid->text.failed || grid->widths.failed)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the table");
    repeat(out, '\n', grid->pages++ > 0);
    row_write(grid, &grid->header, 0, &at, out);
    for (size_t i = 0; i < grid->widths.size / sizeof(*widths); i++) {
        repeat(out, ' ', i > 0 ? GAP : 0);
        repeat(out, '-', widths[i]);
    }
    ftk_buffer_u8(out, '\n');
    at = 0;
    for (size_t row = 1; row <= grid->rows; row++)
        row_write(grid, &grid->cells, row, &at, out);
    ftk_buffer_clear(&grid->cells);
    ftk_buffer_clear(&grid->header);
    ftk_buffer_clear(&grid->text);
    grid->rows = 0;
    return ftk_buffer_status(out);
}
