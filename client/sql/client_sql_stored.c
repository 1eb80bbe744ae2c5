/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_stored.c -- has a partition convert a value for a comparison.
 *
 * The JSON that a DOCUMENT or an ARRAY stores depends on the dictionary, which only the nodes have.
 * sql/resolve/sql_stored.c converts the simple cases itself, and calls this file for the others.
 */
#include "client/sql/client_sql_scan_internal.h"

void
client_sql_stored_ask(void *statement, sqlite3_context *context, int argc, sqlite3_value **argv)
{
    struct client_sql *sql = statement;
    struct ftk_span words[CLIENT_STREAM_WORDS_MAX] = {client__text("SQLPAGE")};
    const struct client_partitions first = {{1}};
    const struct client_stream_options options = {.words = words,
                                                  .count = CLIENT_STREAM_WORDS_MAX,
                                                  .partitions = &first,
                                                  .rows_expected = 1,
                                                  .reads_schema = true};
    struct ftk_buffer surveys = {0}, values = {0};
    struct client_stream *stream = NULL;
    struct client_row row;
    kiln_datum value;
    ftk_status rc;

    FTK_ASSERT(argc == 4);
    for (int i = 0; i < argc; i++) {
        if (sql_datum_of_value(argv[i], &value))
            partition_datum_put(&values, &value);
        else
            values.failed = true;
    }
    client_sql_surveys_write(sql, NULL, &surveys);
    FTK_TRY(ftk_buffer_status(&values));
    FTK_TRY(ftk_buffer_status(&surveys));
    words[1] = ftk_buffer_span(&surveys);
    words[3] = client__text("SELECT 1, kiln$stored(?, ?, ?, ?)");
    words[4] = client__text(" WHERE 1");
    words[6] = ftk_buffer_span(&values);
    FTK_TRY(client_stream_open(sql->reading, &options, &stream));
    FTK_TRY(client_stream_next(stream, &row));
    struct ftk_reader reader = {.left = row.ended ? (struct ftk_span){0} : row.bytes};

    value = partition_datum_get(&reader);
    FTK_TRY(reader.failed ? client_answer_malformed() : FTK_OK);
    sql_result(context, &value);
out:
    if (report(sql, rc) != SQLITE_OK)
        sqlite3_result_error_code(context, SQLITE_ERROR);
    client_stream_close(stream);
    ftk_buffer_release(&surveys);
    ftk_buffer_release(&values);
}
