/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/codec/expiry_format.h -- the stored rows of expiry.
 *
 * The collection is created for the first container with expiry.  A key is a container's number
 * (big-endian, 4 bytes) for its setting, or 0 for the clock.  Numbers in rows are little-endian.
 *
 *    Setting row:
 *      0   1  form           EXPIRY_ROW_FORM
 *      1   1  flags          EXPIRY_DELEGATED
 *      2   4  field
 *      6   8  after_seconds  up to KILN_EXPIRY_SECONDS_MAX
 *
 *    Clock row (expiry_clock.c).  No time exceeds EXPIRY_US_MAX:
 *      0   1  form           EXPIRY_ROW_FORM
 *      1   8  time_us        the guarded time, since 1970
 *      9   8  wall_us        the system clock at the same moment
 *      17  8  boot_id        and the boot clock
 *      25  8  boot_us
 *      33  8  held_us        how long the two times have differed without another jump
 */
#ifndef ENGINE_EXPIRY_FORMAT_H
#define ENGINE_EXPIRY_FORMAT_H

#include <assert.h>

#include "engine/records/codec/records_format.h"

#define EXPIRY_COLLECTION RECORDS_NAME_BYTE "expiry"
#define EXPIRY_ROW_FORM 1u
#define EXPIRY_DELEGATED 1u
#define EXPIRY_US_MAX (INT64_C(1) << 56) /* 2,283 years, and 60 times as much fits 63 bits */

struct expiry_setting_row {
    uint8_t form, flags, field[4], after_seconds[8];
};
static_assert(sizeof(struct expiry_setting_row) == 14, "frozen");

struct expiry_clock_row {
    uint8_t form, time_us[8], wall_us[8], boot_id[8], boot_us[8], held_us[8];
};
static_assert(sizeof(struct expiry_clock_row) == 41, "frozen");

#endif
