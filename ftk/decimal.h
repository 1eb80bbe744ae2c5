/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/decimal.h -- decimal numbers in data, and whether an int or a double holds them unchanged.
 *
 * kiln_record_from_json and the loader share these rules.  No result depends on the locale.
 */
#ifndef FTK_DECIMAL_H
#define FTK_DECIMAL_H

#include <stdint.h>

#include "ftk/text.h"

enum { FTK_DECIMAL_BYTES_MAX = 1100 }; /* any double, written out in full */

/* How numbers are written: 1234.5, 1,234.5 or 1.234,5.  Digit grouping is optional. */
enum ftk_decimal_style {
    FTK_DECIMAL_PLAIN,
    FTK_DECIMAL_POINT,
    FTK_DECIMAL_COMMA,
    FTK_DECIMAL_STYLE_COUNT
};

/* digits * 10^exponent */
struct ftk_decimal {
    uint64_t digits;
    int exponent;
    bool negative;
    bool padded;    /* it starts with a needless zero, as a postal code may */
    bool whole;     /* it has no decimal mark and no exponent */
    bool truncated; /* `digits` lacks a digit other than zero */
};

/* Returns false unless all of `value` is one number in this style. */
bool ftk_decimal_scan(struct ftk_text value, enum ftk_decimal_style style,
                      struct ftk_decimal *number);
/* The number times 10^shift, if that is exactly an integer of 64 bits. */
bool ftk_decimal_to_int(const struct ftk_decimal *number, int shift, int64_t *integer_out);
/* Whether `real`, the double nearest to a whole number, prints as the same significant digits.
 * JavaScript writes a large double as its shortest digits, followed by zeros. */
bool ftk_decimal_is_double(struct ftk_text whole, double real);

#endif
