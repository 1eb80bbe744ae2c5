/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/read/sql_rank_score.c -- scores records by BM25, with the constants and conventions of FTS5.
 *
 *      score = sum over the phrases of  idf * f * (K1 + 1) / (f + K1 * (1 - B + B * length / mean))
 *      idf   = log((N - n + 0.5) / (n + 0.5)), or IDF_MIN if that is not positive
 *
 * f counts the phrase in the document, each occurrence with the weight of its column.  n of the N
 * records have the phrase.  `length` is the number of words in the document, and `mean` is its
 * average.  Only the phrases of matching alternatives are summed.
 *
 * No statistic is stored.  Queries in the statement's transaction count N and n, and the documents
 * themselves give the rest.  sql_rank_mean.c keeps what it needs for the mean in memory.
 */
#include <math.h>

#include "sql/read/sql_rank_internal.h"

#define K1 1.2
#define B 0.75
#define IDF_MIN 1e-6

enum { POLL_BYTES = 1 << 20 }; /* of texts and patterns, between two checks of the time limit */

/* ---- documents ------------------------------------------------------------------------------- */

static kiln_path
column_path(const struct sql_scorer *scorer, uint32_t column)
{
    return (kiln_path){scorer->paths[column].fields, scorer->paths[column].count, 0};
}

static kiln_path
rowid_path(const struct sql_scorer *scorer)
{
    return (kiln_path){&scorer->key, scorer->key != 0, 0};
}

/* Its rows are the documents, each followed by its rowid, or with `counts` only their number. */
static kiln_status
query_new(struct sql_scorer *scorer, const kiln_term *terms, uint32_t term_count, bool counts,
          kiln_query **query_out)
{
    kiln_query_options options = sql_query_options(scorer->sql, scorer->container);
    kiln_column columns[SQL_SCORER_COLUMNS_MAX + 1] = {{.select = KILN_SELECT_COUNT}}, by_id = {0};

    for (uint32_t i = 0; i < scorer->column_count && !counts; i++)
        columns[i] = (kiln_column){.select = KILN_SELECT_ALL, .path = column_path(scorer, i)};
    columns[scorer->column_count].path = rowid_path(scorer);
    options.where = terms;
    options.where_count = term_count;
    options.columns = columns;
    options.column_count = counts ? 1 : scorer->column_count + 1;
    options.order = &by_id;
    options.order_count = query_out == &scorer->reader;
    kiln_query_free(*query_out);
    *query_out = NULL;
    return sql_kiln(scorer->sql, kiln_query_new(scorer->sql->txn, &options, query_out));
}

static kiln_status
query_start(const struct sql_scorer *scorer, kiln_query *query, const kiln_datum *values,
            uint32_t value_count, uint64_t limit)
{
    kiln_query_args args = {sizeof(args), values, value_count, .limit = limit};

    return sql_query_status(scorer->sql, kiln_query_start(query, scorer->sql->txn, &args));
}

/* At the end there are no rows. */
static kiln_status
query_next(const struct sql_scorer *scorer, kiln_query *query, kiln_rows *rows_out)
{
    kiln_status rc = kiln_query_next(query, scorer->sql->txn, 0, rows_out);

    if (rc != KILN_OK)
        *rows_out = (kiln_rows){0};
    return rc == KILN_NOTFOUND ? KILN_OK : sql_query_status(scorer->sql, rc);
}

static const kiln_datum *
document_at(const struct sql_scorer *scorer, const kiln_rows *rows, size_t index)
{
    return rows->values + index * (scorer->column_count + 1);
}

/* Add a document's words to *length_inout, and its weighted occurrences to `frequencies`.  If that
 * is NULL, only the words are counted. */
static kiln_status
document_count(struct sql_scorer *scorer, const kiln_datum *document, double *frequencies,
               uint64_t *length_inout)
{
    kiln_slice pattern = frequencies != NULL ? scorer->pattern : (kiln_slice){0};
    kiln_phrase phrases[KILN_QUERY_WORDS_MAX];
    kiln_status rc = KILN_OK;

    for (uint32_t column = 0; column < scorer->column_count; column++) {
        bool repeats = document[column].type == KILN_DATUM_LIST;
        const kiln_datum *value = repeats ? document[column].list : &document[column];

        for (uint32_t left = repeats ? document[column].size : 1; left > 0; left--, value++) {
            uint32_t count;
            uint64_t words;

            if (value->type != KILN_TEXT)
                continue;
            SQL_KILN(scorer->sql, kiln_text_phrases(pattern, (kiln_slice){value->data, value->size},
                                                    phrases, &count, &words));
            *length_inout += words;
            for (uint32_t i = 0; frequencies != NULL && i < scorer->phrase_count; i++)
                if (phrases[i].occurrences > 0)
                    frequencies[i] = (frequencies[i] > 0 ? frequencies[i] : 0) +
                                     scorer->weights[column] * (double)phrases[i].occurrences;
            scorer->bytes_unpolled += pattern.size + (uint64_t)value->size * (count + 1);
            if (scorer->bytes_unpolled >= POLL_BYTES) {
                scorer->bytes_unpolled = 0;
                SQL_TRY(sql_poll(scorer->sql, 0, 0));
            }
        }
    }
out:
    return rc;
}

/* Visit the record if it matches. */
static kiln_status
document_score(struct sql_scorer *scorer, uint64_t id, const kiln_datum *document,
               kiln_status (*visit)(void *context, struct sql_hit hit), void *context)
{
    double frequencies[KILN_QUERY_WORDS_MAX]; /* -1: the phrase is absent.  A weight may be 0 */
    const kiln_datum *rowid = &document[scorer->column_count];
    struct sql_hit hit = {rowid->type == KILN_INT ? rowid->integer : (int64_t)id, 0};
    double part = 0;
    bool matches = false, complete = true;
    uint64_t length = 0;

    for (uint32_t i = 0; i < scorer->phrase_count; i++)
        frequencies[i] = -1;
    kiln_status rc = document_count(scorer, document, frequencies, &length);
    double saturation = K1 * (1 - B + B * (double)length / scorer->length_mean);

    for (uint32_t i = 0; i < scorer->phrase_count; i++) {
        complete = complete && frequencies[i] >= 0;
        if (complete)
            part += scorer->idfs[i] * (frequencies[i] * (K1 + 1) / (frequencies[i] + saturation));
        if (i + 1 < scorer->phrase_count &&
            scorer->phrases[i + 1].alternative == scorer->phrases[i].alternative)
            continue;
        hit.score += complete ? part : 0;
        matches |= complete;
        complete = true;
        part = 0;
    }
    return rc == KILN_OK && matches && id <= scorer->id_last ? visit(context, hit) : rc;
}

kiln_status
sql_scorer_lengths(struct sql_scorer *scorer, uint64_t id_first, uint64_t id_last, uint64_t limit,
                   kiln_status (*visit)(void *context, uint64_t id, uint64_t words), void *context)
{
    const kiln_term between[] = {
        {.op = KILN_OP_GE}, {.op = KILN_OP_LE, .parameter = 1}, {.op = KILN_OP_AND, .operands = 2}};
    const kiln_datum bounds[] = {{KILN_DATUM_ID, .integer = (int64_t)id_first},
                                 {KILN_DATUM_ID, .integer = (int64_t)id_last}};
    kiln_rows rows;
    kiln_status rc;

    if (scorer->reader == NULL)
        SQL_TRY(query_new(scorer, between, 3, false, &scorer->reader));
    SQL_TRY(query_start(scorer, scorer->reader, bounds, 2, limit));
    while ((rc = query_next(scorer, scorer->reader, &rows)) == KILN_OK && rows.count > 0) {
        for (size_t i = 0; i < rows.count; i++) {
            uint64_t words = 0;

            SQL_TRY(document_count(scorer, document_at(scorer, &rows, i), NULL, &words));
            SQL_TRY(visit(context, rows.ids[i], words));
        }
    }
    SQL_TRY(rc);
    rc = sql_poll(scorer->sql, 0, 0);
out:
    return rc;
}

/* ---- searches -------------------------------------------------------------------------------- */

static uint32_t
junction_write(kiln_op op, uint32_t operands, kiln_term *term)
{
    *term = (kiln_term){.op = op, .operands = operands};
    return operands > 1;
}

/* "Some column has the phrase".  Returns the number of terms. */
static uint32_t
phrase_write(const struct sql_scorer *scorer, uint32_t parameter, kiln_term *terms)
{
    uint32_t count = scorer->column_count;

    for (uint32_t i = 0; i < count; i++)
        terms[i] = (kiln_term){
            .op = KILN_OP_MATCH, .parameter = parameter, .path = column_path(scorer, i)};
    return count + junction_write(KILN_OP_OR, count, &terms[count]);
}

static kiln_status
matcher_compile(struct sql_scorer *scorer)
{
    kiln_term *terms =
        sql_alloc(sizeof(*terms) * (scorer->phrase_count * (scorer->column_count + 2) + 1));
    uint32_t count = 0, alternatives = 0;

    if (terms == NULL)
        return sql_no_memory(scorer->sql);
    for (uint32_t i = 0; i < scorer->phrase_count; alternatives++) {
        uint32_t first = i;

        while (i < scorer->phrase_count && scorer->phrases[i].alternative == alternatives)
            count += phrase_write(scorer, i++, terms + count);
        count += junction_write(KILN_OP_AND, i - first, terms + count);
    }
    count += junction_write(KILN_OP_OR, alternatives, terms + count);
    kiln_status rc = query_new(scorer, terms, count, false, &scorer->matcher);
    sqlite3_free(terms);
    return rc;
}

static kiln_status
idfs_count(struct sql_scorer *scorer, uint64_t records)
{
    kiln_term terms[SQL_SCORER_COLUMNS_MAX + 1];
    kiln_query *counter = NULL;
    kiln_rows rows;
    kiln_status rc;

    SQL_TRY(query_new(scorer, terms, phrase_write(scorer, 0, terms), true, &counter));
    for (uint32_t i = 0; i < scorer->phrase_count; i++) {
        kiln_slice phrase = scorer->phrases[i].pattern;

        scorer->values[i] = (kiln_datum){KILN_TEXT, (uint32_t)phrase.size, .data = phrase.data};
        SQL_TRY(sql_poll(scorer->sql, 0, 0));
        SQL_TRY(query_start(scorer, counter, &scorer->values[i], 1, 0));
        SQL_TRY(query_next(scorer, counter, &rows));
        double having = rows.count > 0 ? (double)rows.values[0].integer : 0;
        double idf = log(((double)records - having + 0.5) / (having + 0.5));

        scorer->idfs[i] = idf > 0 ? idf : IDF_MIN;
    }
out:
    kiln_query_free(counter);
    return rc;
}

kiln_status
sql_scorer_prepare(struct sql_scorer *scorer)
{
    kiln_sql *sql = scorer->sql;
    uint64_t records, words;
    kiln_status rc;

    SQL_KILN(sql, kiln_text_phrases(scorer->pattern, (kiln_slice){0}, scorer->phrases,
                                    &scorer->phrase_count, &words));
    if (scorer->phrase_count == 0)
        goto out;
    SQL_KILN(sql, kiln_container_count(sql->txn, scorer->container, &records));
    SQL_TRY(matcher_compile(scorer));
    SQL_TRY(idfs_count(scorer, records));
    if (scorer->length_mean == 0)
        rc = sql_scorer_mean_find(scorer, records);
out:
    return rc;
}

static kiln_status
documents_score(struct sql_scorer *scorer, kiln_query *query,
                kiln_status (*visit)(void *context, struct sql_hit hit), void *context)
{
    kiln_rows rows;
    kiln_status rc;

    while ((rc = query_next(scorer, query, &rows)) == KILN_OK && rows.count > 0)
        for (size_t i = 0; i < rows.count; i++)
            SQL_TRY(
                document_score(scorer, rows.ids[i], document_at(scorer, &rows, i), visit, context));
out:
    return rc;
}

kiln_status
sql_scorer_each(struct sql_scorer *scorer, kiln_status (*visit)(void *context, struct sql_hit hit),
                void *context)
{
    if (scorer->phrase_count == 0)
        return KILN_OK;
    kiln_status rc = query_start(scorer, scorer->matcher, scorer->values, scorer->phrase_count, 0);
    return rc == KILN_OK ? documents_score(scorer, scorer->matcher, visit, context) : rc;
}

kiln_status
sql_scorer_one(struct sql_scorer *scorer, int64_t rowid,
               kiln_status (*visit)(void *context, struct sql_hit hit), void *context)
{
    kiln_term equal = {.op = KILN_OP_EQ, .path = rowid_path(scorer)};
    kiln_datum value = {scorer->key != 0 ? KILN_INT : KILN_DATUM_ID, .integer = rowid};
    kiln_status rc;

    if (scorer->phrase_count == 0)
        return KILN_OK;
    if (scorer->finder == NULL)
        SQL_TRY(query_new(scorer, &equal, 1, false, &scorer->finder));
    SQL_TRY(query_start(scorer, scorer->finder, &value, 1, 0));
    rc = documents_score(scorer, scorer->finder, visit, context);
out:
    return rc;
}

void
sql_scorer_clear(struct sql_scorer *scorer)
{
    kiln_query_free(scorer->reader);
    kiln_query_free(scorer->finder);
    kiln_query_free(scorer->matcher);
    memset(scorer, 0, sizeof(*scorer));
}
