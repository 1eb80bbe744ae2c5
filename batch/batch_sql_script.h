/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_sql_script.h -- what a session does for the scripts of `kiln sql` and `kiln shell`.
 *
 * A *script* is one transaction that the user has not begun, so it differs from a program's
 * transaction in a few points.  Each of its requests states them in a comment before the text, the
 * *preamble* (docs/reference/commands.md).  A node that does not know the preamble skips it, as it
 * skips any comment.
 */
#ifndef BATCH_SQL_SCRIPT_H
#define BATCH_SQL_SCRIPT_H

#include "ftk/buffer.h"
#include "kiln_sql.h"

enum {                         /* batch_sql_script.flags */
       BATCH_SQL_WORDS = 1,    /* the values are words of a command line (sql/sql_words.h) */
       BATCH_SQL_INSTANTS = 2, /* as kiln_sql_keep_instants */
       /* No BEGIN or SAVEPOINT of the user remains open after the statement.  So a RELEASE checks
        * the deferred foreign keys, and PRAGMA foreign_keys takes effect. */
       BATCH_SQL_OUTERMOST = 4,
       BATCH_SQL_PAGES = 8, /* the client takes a large result in pages */
};

/* In the stream of rows, a page is this byte, its size in 4 bytes, and a result with those rows.
 * The final result has only the rows that follow the last page. */
enum { BATCH_SQL_PAGE_MARK = 'P' };

struct batch_sql_script {
    bool is_given; /* otherwise the rest is zero */
    uint32_t flags;
    int64_t changes, total_changes; /* the results of these functions so far */
};

/* Append the preamble.  It also asks for packed rows. */
void batch_sql_script_write(const struct batch_sql_script *script, struct ftk_buffer *text);
/* Remove a well-formed preamble from a text, and return it. */
struct batch_sql_script batch_sql_script_read(struct ftk_span *text_inout);

/* For BATCH_SQL_WORDS: append the values to `typed`, as the statement means them.  Both are as
 * partition_datum_put writes them.  errors: those of sql_words_type. */
ftk_status batch_sql_words_type(kiln_sql *sql, struct ftk_span text, struct ftk_span words,
                                struct ftk_buffer *typed);

/* For BATCH_SQL_OUTERMOST: call it before the statement runs.  The session has the message. */
kiln_status batch_sql_outermost_prepare(kiln_sql *sql, const char *statement);

#endif
