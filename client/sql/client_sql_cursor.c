/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_cursor.c -- the public calls that read a statement's rows in pages. */
#include "client/client_command.h"
#include "client/client_internal.h"
#include "client/sql/client_sql_internal.h"
#include "ftk/mem.h"

enum { PAGE_BYTES = 1 << 20 };

struct kiln_client_cursor {
    struct client_call call; /* it keeps its map */
    struct client_reading reading;
    uint64_t timeout_ms;
    char *node;
    struct client_sql *sql; /* NULL: `whole` has the rows */
    kiln_reply *whole;
    bool ended;
};

static ftk_status
values_encode(const kiln_item *items, size_t count, struct ftk_buffer *values)
{
    for (const kiln_item *item = items; count > 0; item++, count--) {
        kiln_datum datum = {item->type, .integer = item->integer};

        if (item->type > KILN_BYTES)
            return FTK_FAIL(FTK_INVALID,
                            "a parameter must be text, bytes, a number, a bool or NULL");
        if (item->type == KILN_DOUBLE)
            datum.real = item->real;
        if (item->type == KILN_TEXT || item->type == KILN_BYTES) {
            if (values->size + item->data.size > CLIENT_BATCH_BYTES_MAX)
                return FTK_FAIL(FTK_TOOBIG, "the parameters exceed 2 MiB");
            datum = (kiln_datum){item->type, (uint32_t)item->data.size, .data = item->data.data};
        }
        partition_datum_put(values, &datum);
    }
    return ftk_buffer_status(values);
}

static ftk_status
statement_open(kiln_client_cursor *cursor, const char *text, const struct ftk_buffer *values)
{
    struct ftk_reader reader = {.left = ftk_buffer_span(values)};
    ftk_status rc =
        client_sql_open(&cursor->reading, client_text_span(text), &reader, &cursor->sql);

    if (rc != FTK_OK && cursor->call.outdated) {
        cursor->call.outdated = false;
        reader.left = ftk_buffer_span(values);
        FTK_TRY(client__map_take(&cursor->call, 0));
        rc = client_sql_open(&cursor->reading, client_text_span(text), &reader, &cursor->sql);
    }
    if (rc == FTK_OK && reader.left.size > 0)
        rc = FTK_FAIL(FTK_INVALID, "there are more values than parameters");
out:
    return rc;
}

static ftk_status
cursor_open(kiln_client *client, const char *text, const kiln_item *parameters, size_t count,
            const struct client_binder *binder, const kiln_client_call *call,
            kiln_client_cursor **cursor_out)
{
    kiln_client_cursor *cursor = NULL;
    struct ftk_buffer values = {0};
    uint32_t pinned;
    ftk_status rc;

    *cursor_out = NULL;
    FTK_TRY(client_sql_kind_check(text));
    FTK_TRY(values_encode(parameters, count, &values));
    FTK_TRY(FTK_NEW(&cursor));
    FTK_TRY(client__call_begin(client, call, &cursor->call, &pinned));
    cursor->reading.call = &cursor->call;
    cursor->reading.binder = binder;
    cursor->timeout_ms =
        call != NULL && call->timeout_ms != 0 ? call->timeout_ms : client->timeout_ms;
    if (cursor->call.node != NULL)
        FTK_TRY(ftk_strdup(cursor->call.node, &cursor->node));
    cursor->call.node = cursor->node;
    FTK_TRY(client__map_take(&cursor->call, CLIENT_SCHEMA_AGE_MS));
    if (cursor->call.map->partitioned && pinned == PARTITION_NONE)
        FTK_TRY(statement_open(cursor, text, &values));
    else
        FTK_TRY(kiln_client_sql(client, text, parameters, count, call, &cursor->whole));
    *cursor_out = cursor;
    cursor = NULL;
out:
    kiln_client_sql_close(cursor);
    ftk_buffer_release(&values);
    return rc;
}

kiln_status
kiln_client_sql_open(kiln_client *client, const char *text, const kiln_item *parameters,
                     size_t count, const kiln_client_call *call, kiln_client_cursor **cursor_out)
{
    return cursor_open(client, text, parameters, count, NULL, call, cursor_out);
}

ftk_status
client_cursor_open(kiln_client *client, const char *text, const struct client_binder *binder,
                   const kiln_client_call *options, kiln_client_cursor **cursor_out)
{
    return cursor_open(client, text, NULL, 0, binder, options, cursor_out);
}

const char *
client_cursor_type(const kiln_client_cursor *cursor, size_t column)
{
    return cursor->sql != NULL ? sqlite3_column_decltype(cursor->sql->original, (int)column) : NULL;
}

static ftk_status
whole_write(const kiln_reply *whole, struct resp_out out)
{
    static const char *const names[] = {"columns", "rows"};

    for (size_t i = 0; i < 2; i++) {
        const kiln_reply *value =
            whole->count == 1 ? client_reply_find(whole->elements, names[i]) : NULL;

        if (value == NULL)
            return client_answer_malformed();
        resp_text(out, names[i]);
        client_reply_write(value, out);
    }
    return FTK_OK;
}

kiln_status
kiln_client_sql_next(kiln_client_cursor *cursor, kiln_reply **page_out)
{
    struct ftk_buffer bytes = {0};
    struct resp_out out = {&bytes, true};
    bool more = false;
    ftk_status rc;

    *page_out = NULL;
    if (cursor->ended)
        return FTK_FAIL(FTK_STATE, "the statement has ended");
    cursor->ended = true;
    FTK_TRY(client__process_check(cursor->call.client));
    cursor->call.deadline_ms = client__now_ms() + cursor->timeout_ms;
    resp_map(out, 5);
    FTK_TRY(cursor->sql != NULL ? client_sql_rows(cursor->sql, PAGE_BYTES, out, &more)
                                : whole_write(cursor->whole, out));
    resp_text(out, "more");
    resp_integer(out, more);
    resp_text(out, "requests");
    resp_integer(out, (int64_t)cursor->reading.requests);
    resp_text(out, "rows_received");
    resp_integer(out, (int64_t)cursor->reading.rows);
    FTK_TRY(ftk_buffer_status(&bytes));
    FTK_TRY(client_reply_parse(ftk_buffer_span(&bytes), page_out));
    cursor->ended = !more;
out:
    if (cursor->call.outdated)
        client__map_expire(cursor->call.client);
    ftk_buffer_release(&bytes);
    return rc;
}

void
kiln_client_sql_close(kiln_client_cursor *cursor)
{
    if (cursor == NULL)
        return;
    client_sql_close(cursor->sql);
    client__map_release(&cursor->call);
    kiln_client_reply_free(cursor->whole);
    ftk_free(cursor->node);
    ftk_free(cursor);
}
