/* SPDX-License-Identifier: Apache-2.0 */
/* sql/read/sql_rank_internal.h -- BM25 scores of records, for sql_rank.c. */
#ifndef BINDINGS_SQL_RANK_INTERNAL_H
#define BINDINGS_SQL_RANK_INTERNAL_H

#include "internal/kiln_frontend.h"
#include "sql/sql_read_internal.h"

enum { SQL_SCORER_COLUMNS_MAX = 64 };

/* A *document* is the searched columns of one record.  The caller sets the members up to `pattern`
 * in a zeroed scorer, and keeps the pattern's text alive. */
struct sql_scorer {
    kiln_sql *sql;
    kiln_container container;
    kiln_field key;   /* that holds the rowid; 0: the record id is the rowid */
    uint64_t id_last; /* later records are skipped, or an INSERT could read its own rows forever */
    uint32_t column_count;
    struct sql_scorer_path {
        kiln_field fields[SQL_PATH_MAX];
        uint32_t count;
    } paths[SQL_SCORER_COLUMNS_MAX];
    double weights[SQL_SCORER_COLUMNS_MAX];
    kiln_slice pattern;

    kiln_query *reader;  /* the documents in a range of ids */
    kiln_query *finder;  /* the document with a rowid */
    kiln_query *matcher; /* the documents that match */
    double length_mean;  /* in words */
    uint32_t phrase_count;
    kiln_phrase phrases[KILN_QUERY_WORDS_MAX];
    kiln_datum values[KILN_QUERY_WORDS_MAX]; /* the phrases, as parameters */
    double idfs[KILN_QUERY_WORDS_MAX];       /* inverse document frequencies */
    uint64_t bytes_unpolled;
};

struct sql_hit {
    int64_t rowid;
    double score;
};

/* Read the statistics for the pattern.  Call it again for another pattern on the same columns. */
kiln_status sql_scorer_prepare(struct sql_scorer *scorer);
/* Visit every matching record.  An error of `visit` ends the search. */
kiln_status sql_scorer_each(struct sql_scorer *scorer,
                            kiln_status (*visit)(void *context, struct sql_hit hit), void *context);
/* Visit one record, if it exists and matches. */
kiln_status sql_scorer_one(struct sql_scorer *scorer, int64_t rowid,
                           kiln_status (*visit)(void *context, struct sql_hit hit), void *context);
/* Visit the documents in a range of ids in order, up to `limit` of them unless that is 0. */
kiln_status sql_scorer_lengths(struct sql_scorer *scorer, uint64_t id_first, uint64_t id_last,
                               uint64_t limit,
                               kiln_status (*visit)(void *context, uint64_t id, uint64_t words),
                               void *context);
/* sql_rank_mean.c.  Set length_mean, for a table of so many records. */
kiln_status sql_scorer_mean_find(struct sql_scorer *scorer, uint64_t records);
/* Free its queries and zero it. */
void sql_scorer_clear(struct sql_scorer *scorer);

#endif
