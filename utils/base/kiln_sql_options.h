/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_sql_options.h -- the options of a command's SQL session. */
#ifndef UTILS_KILN_SQL_OPTIONS_H
#define UTILS_KILN_SQL_OPTIONS_H

#include "kiln_sql.h"
#include "utils/base/kiln_terminal.h"

static inline int
utils_sql_interrupted(void *context, uint64_t done, uint64_t total)
{
    (void)context, (void)done, (void)total;
    return utils_interrupted();
}

/* Ctrl-C cancels a statement. */
static inline kiln_sql_options
utils_sql_options(void)
{
    kiln_sql_options options = KILN_SQL_OPTIONS_INIT;

    options.progress = utils_sql_interrupted;
    return options;
}

#endif
