/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_backup_options.c -- see utils/base/kiln_backup_options.h. */
#include "utils/base/kiln_backup_options.h"

#include <stdlib.h>
#include <string.h>

#include "ftk/datetime.h"

bool
utils_backup_effort_take(const struct utils_call *call, kiln_backup_options *options)
{
    uint64_t level = utils_given(call, UTILS_COMPRESS), threads = 0;

    if (!utils_number(call, UTILS_LEVEL, (struct ftk_number_rule){FTK_NUMBER_COUNT, 1, 9},
                      &level) ||
        !utils_number(call, UTILS_THREADS, (struct ftk_number_rule){FTK_NUMBER_COUNT, 1, 64},
                      &threads) ||
        !utils_number(call, UTILS_RATE, (struct ftk_number_rule){FTK_NUMBER_SIZE, 1, INT64_MAX},
                      &options->bytes_per_second))
        return false;
    options->compression = (uint32_t)level;
    options->threads = (uint32_t)threads;
    options->flags = utils_given(call, UTILS_URGENT) ? KILN_BACKUP_URGENT : 0;
    return true;
}

/* A number is nanoseconds, as `kiln stat --json` prints them, or else microseconds. */
static bool
time_take(const char *text, uint64_t *ns_out)
{
    const uint64_t ns_min = UINT64_C(100000000000000000); /* in 1973 */
    uint64_t number;

    if (ftk_instant_parse(text, strlen(text), ns_out))
        return true;
    if (text[strspn(text, "0123456789")] != 0 || strlen(text) > 19)
        return false;
    number = strtoull(text, NULL, 10);
    *ns_out = number >= ns_min ? number : number * 1000 + 999;
    return number >= ns_min || (number >= ns_min / 1000 && number < INT64_MAX / 1000);
}

int
utils_restore_target_take(const struct utils_call *call, kiln_restore_options *options)
{
    const char *time = call->values[UTILS_TO_TIME];

    if (time != NULL && utils_given(call, UTILS_TO_TXN))
        return utils_usage_fault(call, "--to-time and --to-txn cannot be combined");
    if (utils_given(call, UTILS_TO_TXN))
        options->target = KILN_RESTORE_TXN;
    if (!utils_number(call, UTILS_TO_TXN, (struct ftk_number_rule){FTK_NUMBER_COUNT, 0, INT64_MAX},
                      &options->target_value))
        return UTILS_USAGE;
    if (time == NULL)
        return UTILS_OK;
    if (!time_take(time, &options->target_value))
        return utils_usage_fault(call, "--to-time takes a time with its zone, from 1970 to 2261, "
                                       "such as 2027-01-31T12:30:00+01:00 or 2027-01-31T11:30:00Z");
    options->target = KILN_RESTORE_TIME;
    return UTILS_OK;
}
