/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_assert.h -- checks and assertions for this folder, which cannot use those of ftk.
 *
 * Both find bugs, and print their place.  They differ in the state that they concern:
 *
 * - A *check* concerns one statement: its text, plan, rows or cursors.  A failed one is the error
 *   KILN_INTERNAL.  It takes the path of any other error, which rolls the statement back.
 * - An *assertion* concerns what outlives a statement, such as reference counts and the session's
 *   transaction.  No error path can repair that, so a failed one ends the process.
 */
#ifndef BINDINGS_SQL_ASSERT_H
#define BINDINGS_SQL_ASSERT_H

#include <stdio.h>
#include <stdlib.h>

#include "kiln_sql.h"

__attribute__((noreturn, cold)) static inline void
sql_assert_failed(const char *condition, const char *file, int line)
{
    (void)fprintf(stderr, "kiln: %s:%d: assertion failed: %s\n", file, line, condition);
    abort();
}

/* Checked in every build, also with NDEBUG, so the condition must be cheap. */
#define SQL_ASSERT(condition)                                                                      \
    ((condition) ? (void)0 : sql_assert_failed(#condition, __FILE__, __LINE__))

/* It also sets the session's error.  Without a session it only prints, and the caller continues
 * without its shortcut, or fails with an error of its own. */
__attribute__((cold)) void sql_check_failed(kiln_sql *sql, const char *condition, const char *file,
                                            int line);

/* The status of a check, for SQL_TRY. */
#define SQL_CHECK(sql, condition)                                                                  \
    ((condition) ? KILN_OK                                                                         \
                 : (sql_check_failed((sql), #condition, __FILE__, __LINE__), KILN_INTERNAL))
/* It returns that status, where nothing needs a cleanup. */
#define SQL_REQUIRE(sql, condition)                                                                \
    do {                                                                                           \
        if (!(condition)) {                                                                        \
            sql_check_failed((sql), #condition, __FILE__, __LINE__);                               \
            return KILN_INTERNAL;                                                                  \
        }                                                                                          \
    } while (0)

#endif
