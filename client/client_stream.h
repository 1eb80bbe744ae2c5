/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_stream.h -- runs one list operation on several partitions, and merges their rows by
 * sort key.  Rows arrive in pages (partition_page.h), so memory does not grow with the list.
 */
#ifndef CLIENT_STREAM_H
#define CLIENT_STREAM_H

#include "client/client.h"
#include "protocol/partitions/partition_page.h"

/* What all streams of one operation or statement share. */
struct client_reading {
    struct client_call *call; /* may be replaced between rows, by a call on the same database */
    uint64_t requests, rows, bytes; /* that partitions have answered and returned */
    uint64_t held_bytes;            /* of pages in memory */
    bool interrupted;               /* by the callback of kiln_interrupt_set */
    bool doubts_schema;             /* the next round of requests also sends SQLGUARD */
    uint8_t schema[16];             /* its argument */
};

/* If the schema is still in doubt, ask a partition.  Sets call->outdated if it has changed. */
ftk_status client_schema_confirm(struct client_reading *reading);

/* Might a newer map or schema avoid an error with this status? */
static inline bool
client_map_may_cause(ftk_status status)
{
    return status == FTK_NOTFOUND || status == FTK_INVALID || status == FTK_CONSTRAINT ||
           status == FTK_READONLY || status == FTK_UNSUPPORTED;
}

/* Has a request exceeded a node's time limit, while its call could continue? */
bool client_request_expired(const struct client_call *call, ftk_status status);

/*
 * A *guard* is the operation ROUTED.  It follows a read that a partition key has sent to only some
 * partitions, and fails with WRONGPARTITION if the partition has another key or index than the map.
 * It also fails if the container was dropped, so SQL adds it to every page of a table.
 */
enum { CLIENT_GUARD_WORDS = 5 };

struct client_guard {
    const char *index;   /* borrowed from the map; NULL: the read names no index */
    char numbers[3][11]; /* of the index, the container and its key; empty: there is no guard */
};

struct partition_container;
struct partition_index;
/* `index` may be NULL. */
void client_guard_init(struct client_guard *guard, const struct partition_container *container,
                       const struct partition_index *index);
/* Returns CLIENT_GUARD_WORDS, or 0 if `guard` is NULL or empty.  The words are borrowed from it. */
size_t client_guard_words(const struct client_guard *guard, struct ftk_span *words_out);

/* The replies of one operation, in the order of the partitions. */
struct client_answers {
    struct client_request *requests;
    size_t count;
};

/* Run an operation on these partitions; NULL means all.  It fails if any partition does.  Release
 * the answers also after an error.  `guard` may be NULL.  It reads the call's snapshot if there is
 * one, but takes none. */
ftk_status client_ask(struct client_reading *reading, const struct client_partitions *partitions,
                      const struct ftk_span *words, size_t count, const struct client_guard *guard,
                      struct client_answers *answers_out);
void client_answers_release(struct client_answers *answers);

static inline const kiln_reply *
client_answer(const struct client_answers *answers, size_t index)
{
    return &answers->requests[index].reply->elements[0];
}

static inline ftk_status
client_answer_malformed(void)
{
    return FTK_FAIL(FTK_CORRUPT, "a partition's reply does not have the expected form");
}

/* Shorten the last error's message by a prefix such as "operation 2 (NAME): ", which refers to a
 * batch that the user has not sent.  `unit` is its first word.  Returns `status`. */
ftk_status client_error_unnumber(ftk_status status, const char *unit);

enum { CLIENT_STREAM_WORDS_MAX = 7 };

struct client_stream_options {
    const struct ftk_span *words; /* the operation; their bytes must outlive the stream */
    size_t count;
    const struct client_partitions *partitions; /* NULL: all */
    const struct client_guard *guard;           /* it is copied; may be NULL */
    struct ftk_span continuation;               /* for the first pages */
    uint64_t rows_expected;                     /* how many the caller will read; 0: all */
    bool descending;
    bool reads_schema; /* and no data, so it needs no snapshot */
    /* For SQLPAGE, if it may read this table in ranges of ids: a page that takes too long is then
     * requested again for fewer records of its container.  Both are empty if it may not. */
    struct ftk_span table, container;
};

/* The spans are borrowed until the stream's next call. */
struct client_row {
    struct ftk_span key, bytes;
    bool ended; /* there is no row */
};

struct client_stream;

/* Fetch the first pages.  errors: those of the partitions; FTK_TOOBIG (the pages of all streams of
 * the reading exceed their limit). */
ftk_status client_stream_open(struct client_reading *reading,
                              const struct client_stream_options *options,
                              struct client_stream **stream_out);
/* The head of the first page.  It is borrowed until the stream is closed. */
struct ftk_span client_stream_head(const struct client_stream *stream);
/* Rows with equal keys come in the order of their partitions.  After an error, only close it. */
ftk_status client_stream_next(struct client_stream *stream, struct client_row *row_out);
void client_stream_close(struct client_stream *stream); /* NULL is fine */

#endif
