/* SPDX-License-Identifier: Apache-2.0 */
/* sql/sql_assert.h -- assertions for this folder, which cannot use those of ftk. */
#ifndef BINDINGS_SQL_ASSERT_H
#define BINDINGS_SQL_ASSERT_H

#include <stdio.h>
#include <stdlib.h>

__attribute__((noreturn, cold)) static inline void
sql_assert_failed(const char *condition, const char *file, int line)
{
    (void)fprintf(stderr, "kiln: %s:%d: assertion failed: %s\n", file, line, condition);
    abort();
}

/* Checked in every build, also with NDEBUG, so the condition must be cheap. */
#define SQL_ASSERT(condition)                                                                      \
    ((condition) ? (void)0 : sql_assert_failed(#condition, __FILE__, __LINE__))

#endif
