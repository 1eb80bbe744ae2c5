/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/formats/kiln_grid.h -- one page of an aligned table.
 *
 * Cells arrive row by row, and within a row by ascending column.  Row 0 is the header.  Control
 * characters are escaped, and widths are those of a UTF-8 terminal.
 */
#ifndef UTILS_KILN_GRID_H
#define UTILS_KILN_GRID_H

#include <locale.h>

#include "ftk/buffer.h"

/* All zero is an empty page. */
struct utils_grid {
    size_t width_max; /* a wider cell is shortened and ends in an ellipsis; 0: no limit */
    size_t rows;      /* finished ones, without the header */
    size_t pages;     /* written ones */
    struct ftk_buffer cells, header, text, widths;
    locale_t utf8;
};

struct utils_grid_cell {
    size_t column;
    bool is_header, is_number; /* numbers are aligned to the right */
    struct ftk_span text;
};

void utils_grid_release(struct utils_grid *grid);
/* A lack of memory is reported by utils_grid_write. */
void utils_grid_add(struct utils_grid *grid, struct utils_grid_cell cell);
/* End the row.  Returns true if the page is full. */
bool utils_grid_row_end(struct utils_grid *grid);
/* Append the page to `out` and start the next.  Every column needs a header cell. */
ftk_status utils_grid_write(struct utils_grid *grid, struct ftk_buffer *out);

#endif
