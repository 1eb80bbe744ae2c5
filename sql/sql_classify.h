/* SPDX-License-Identifier: Apache-2.0 */
/* sql/sql_classify.h -- what a server must know of a statement before it runs it. */
#ifndef BINDINGS_SQL_CLASSIFY_H
#define BINDINGS_SQL_CLASSIFY_H

/* May the first statement of the text add data?  Every writing one may, except for DELETE, DROP
 * and ALTER TABLE ... DROP. */
bool sql_statement_adds(const char *text);
/* Is it CREATE INDEX? */
bool sql_statement_indexes(const char *text);
/* Is each statement a CREATE or DROP with IF, which may need no writer? */
bool sql_text_is_conditional(const char *text);

#endif
