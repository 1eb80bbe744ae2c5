/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_sql_options.h -- the options of a command's SQL session. */
#ifndef UTILS_KILN_SQL_OPTIONS_H
#define UTILS_KILN_SQL_OPTIONS_H

#include "kiln_sql.h"
#include "utils/base/kiln_streams.h"
#include "utils/base/kiln_terminal.h"

enum { UTILS_SERVED_SQL_TIME_MS = 5 * 60 * 1000, UTILS_SERVED_SQL_MEMORY_BYTES = 64 << 20 };

static inline int
utils_sql_interrupted(void *context, uint64_t done, uint64_t total)
{
    (void)context, (void)done, (void)total;
    return utils_interrupted();
}

/* Ctrl-C cancels a statement.  In kilnd all SQL is untrusted, including that of stored triggers. */
static inline kiln_sql_options
utils_sql_options(void)
{
    kiln_sql_options options = KILN_SQL_OPTIONS_INIT;

    options.progress = utils_sql_interrupted;
    if (utils_thread != NULL) {
        options.flags |= KILN_SQL_UNTRUSTED;
        options.time_ms_max = UTILS_SERVED_SQL_TIME_MS;
        options.memory_bytes_max = UTILS_SERVED_SQL_MEMORY_BYTES;
    }
    return options;
}

#endif
