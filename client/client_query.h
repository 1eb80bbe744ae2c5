/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_query.h -- reads over all partitions of a partitioned database.
 *
 * `words` is an operation's name, in any case, and then its arguments, whose number is right.
 * A function that succeeds has added one reply to `out`, which is RESP3.  After an error the caller
 * discards what it has added.
 */
#ifndef CLIENT_QUERY_H
#define CLIENT_QUERY_H

#include "client/client_stream.h"

/*
 * The only partition that an operation on a range can touch, for example because it names the
 * partition key; otherwise PARTITION_NONE.  Such an operation is sent there unchanged, so it can be
 * part of a transaction.  There is no I/O.
 */
uint32_t client_query_partition(const struct partition_map *map, const struct ftk_span *words,
                                size_t count);
/* The guard of an operation that goes to one partition.  It is empty if none is needed. */
struct partition_schema;
void client_query_guard(const struct partition_schema *schema, const struct ftk_span *words,
                        struct client_guard *guard_out);

/* After FTK_TOOBIG: lower the limits of a batch's operations whose pages may be shorter.  Returns
 * false if there is nothing to lower. */
bool client_query_shorten(struct ftk_span *words, size_t count);

/* Run a reading operation on all partitions, and write the reply that one database would give. */
ftk_status client_query_operation(struct client_call *call, const struct ftk_span *words,
                                  size_t count, struct resp_out out);

/* All rows of an operation that lists them, in the pages of a cursor (batch/batch_cursor.h).  The
 * call and the words must outlive the merge.  Close it also after an error; NULL is fine. */
struct client_merge;
ftk_status client_merge_open(struct client_call *call, const struct ftk_span *words, size_t count,
                             struct client_merge **merge_out);
ftk_status client_merge_page(struct client_merge *merge, struct resp_out out);
void client_merge_close(struct client_merge *merge);

/* As client_query_operation, for the arguments of KILN.SQL: the text, then a type and a value for each parameter. */
ftk_status client_query_sql(struct client_call *call, const struct ftk_span *arguments,
                            size_t count, struct resp_out out);

/* The same in a workspace, for a text that writes or has set call->needs_workspace.  It may replace
 * the call's map. */
ftk_status client_sql_write(struct client_call *call, const struct ftk_span *arguments,
                            size_t count, kiln_reply **reply_out);
/* Is the text one CREATE INDEX, after any pragmas that turn a setting on or off? */
bool client_sql_only_indexes(const char *text);
/* Run such a text on a replicated database, so that its build stops no writer. */
ftk_status client_sql_index_run(struct client_call *call, struct ftk_span text,
                                kiln_reply **reply_out);
/* Free a list of the databases in which it has run.  NULL is fine. */
struct client_workspace;
void client_workspaces_free(struct client_workspace *first);

#endif
