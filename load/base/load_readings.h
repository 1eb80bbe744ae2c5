/* SPDX-License-Identifier: Apache-2.0 */
/* load/base/load_readings.h -- the ways in which a text may be a number, a boolean or a date. */
#ifndef LOAD_READINGS_H
#define LOAD_READINGS_H

#include "ftk/decimal.h"

/* Readings: the ways to read a value without loss.  A value with none is text. */
#define INPUT_AS_INT(style) (1u << 2 * (style))
#define INPUT_AS_DOUBLE(style) (2u << 2 * (style))
#define INPUT_AS_NUMBER(style) (3u << 2 * (style))
enum {
    INPUT_AS_ANY_NUMBER = 0x3f,
    INPUT_AS_ANY_DOUBLE = 0x2a,
    INPUT_AS_BOOL = 1 << 6,
    INPUT_AS_DATE = 1 << 7,
    INPUT_AS_DAY_FIRST = 1 << 8,
    INPUT_AS_MONTH_FIRST = 1 << 9,
    INPUT_AS_ANY_DATE = INPUT_AS_DATE | INPUT_AS_DAY_FIRST | INPUT_AS_MONTH_FIRST,
    INPUT_AS_ANYTHING = (1 << 10) - 1,
};

#endif
