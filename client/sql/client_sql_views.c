/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_views.c -- the stored views of a replicated database, for a long read. */
#include "client/sql/client_sql_internal.h"

/* A view is left out if this SQLite refuses it, or if it would read this connection's own schema.
 * A statement that needs it then fails. */
static ftk_status
view_create(struct client_sql *sql, kiln_datum text)
{
    size_t start = sql->views.size;
    sqlite3_stmt *statement = NULL;
    const char *copy;
    int code = SQLITE_ERROR;

    if (text.type != KILN_TEXT)
        return client_answer_malformed();
    ftk_buffer_add(&sql->views, text.data, text.size);
    ftk_buffer_u8(&sql->views, 0);
    if (sql->views.failed)
        return ftk_buffer_status(&sql->views);
    copy = (const char *)sql->views.bytes + start;
    if (sqlite3_strglob("CREATE VIEW *", copy) == 0 && strcasestr(copy, "sqlite_master") == NULL &&
        strcasestr(copy, "sqlite_schema") == NULL &&
        (code = sqlite3_prepare_v2(sql->sqlite, copy, -1, &statement, NULL)) == SQLITE_OK)
        code = sqlite3_step(statement);
    sqlite3_finalize(statement);
    if (code != SQLITE_DONE)
        sql->views.size = start;
    return code == SQLITE_NOMEM ? FTK_FAIL(FTK_NOMEM, "out of memory for a view") : FTK_OK;
}

ftk_status
client_sql_views_create(struct client_sql *sql)
{
    const struct ftk_span words[CLIENT_STREAM_WORDS_MAX] = {
        client__text("SQLPAGE"),
        client__text(""),
        client__text(""),
        client__text("SELECT rowid, sql FROM kiln_schema WHERE type = 'view'"),
        client__text(" AND rowid"),
        client__text(" ORDER BY 1"),
        client__text("")};
    const struct client_stream_options options = {.words = words, .count = CLIENT_STREAM_WORDS_MAX};
    struct client_stream *stream = NULL;
    struct client_row row;
    ftk_status rc;

    if (sql->reading->call->map->partitioned)
        return FTK_OK;
    rc = client_stream_open(sql->reading, &options, &stream);
    if (rc == FTK_INVALID) /* the node is too old for views, and for long reads */
        return FTK_OK;
    while (rc == FTK_OK && (rc = client_stream_next(stream, &row)) == FTK_OK && !row.ended)
        rc = view_create(sql, partition_datum_get(&(struct ftk_reader){.left = row.bytes}));
    client_stream_close(stream);
    return rc;
}
