/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_cursor.c -- the public calls that run SQL.  README.md lists the sources
 * of a cursor's rows. */
#include <inttypes.h>

#include "client/client_cursor.h"
#include "client/client_snapshot.h"
#include "client/sql/client_sql_internal.h"
#include "client/sql/client_sql_switches.h"
#include "ftk/mem.h"
#include "internal/kiln_client_frontend.h"

enum { PAGE_BYTES = 1 << 20 };

struct kiln_client_cursor {
    struct client_call call; /* it keeps its map */
    struct client_reading reading;
    uint64_t timeout_ms;
    char *node;
    kiln_reply *first; /* the open reads one page, so early errors are the open's everywhere */
    bool ended;        /* no further page can be read */
    bool may_pack, has_packed; /* BATCH_SQL_PACKED */

    /* The source of the rows is one of these. */
    struct client_sql *sql;
    struct client_sql_local *local;
    kiln_reply *whole;           /* the reply to KILN.SQL, or to the last NEXT of `remote` */
    struct client_cursor remote; /* open while the node has further rows */

    const kiln_reply *result; /* the last one in `whole` */
    int64_t changes, last_id;
};

kiln_status
kiln_client_sql(kiln_client *client, const char *text, const kiln_item *parameters, size_t count,
                const kiln_client_call *given, kiln_reply **reply_out)
{
    const char *const own_text = text;
    struct client_sql_arguments arguments = {0};
    struct ftk_buffer copy = {0};
    kiln_reply *reply = NULL;
    kiln_client_call options;
    struct client_call call;
    uint32_t pinned;
    ftk_status rc;

    client__enter();
    FTK_TRY(client__call_begin(client, given, &call, &pinned));
    FTK_TRY(client__options_copy(given, &options, sizeof(options)));
    FTK_TRY(client_sql_switches_add(client, &text, &copy));
    FTK_TRY(client_sql_arguments_build(text, parameters, count, options.names, &arguments));
    rc = client_run(&call, CLIENT_RUN_SQL, pinned, arguments.words, arguments.count, &reply);
    FTK_TRY(client_sql_switches_hide(own_text, &copy, rc, reply));
    client_sql_switches_note(client, own_text);
out:
    if (reply_out != NULL)
        *reply_out = reply;
    else
        kiln_client_reply_free(reply);
    ftk_free(arguments.words);
    ftk_buffer_release(&copy);
    return client__leave(rc);
}

/* ---- pages ---- */

/* Add the names of the columns, or their declared types. */
static void
columns_add(const kiln_client_cursor *cursor, size_t width, bool are_types,
            struct client_sql_paging *paging)
{
    const kiln_sql_statement *local =
        cursor->local != NULL ? client_sql_local_statement(cursor->local) : NULL;

    for (uint32_t i = 0; i < width; i++) {
        const char *text;

        if (local != NULL)
            text = are_types ? kiln_sql_reply_type(local, i) : kiln_sql_column_name(local, i);
        else if (are_types)
            text = client_sql_reply_type(cursor->sql, (int)i);
        else
            text = sqlite3_column_name(cursor->sql->original, (int)i);
        client_sql_paging_text(paging, text == NULL && are_types ? "" : text);
    }
}

/* The first step may change the columns, because it compiles again after a change of the schema. */
static size_t
width_of(const kiln_client_cursor *cursor)
{
    if (cursor->local != NULL)
        return kiln_sql_column_count(client_sql_local_statement(cursor->local));
    return cursor->sql != NULL ? (size_t)sqlite3_column_count(cursor->sql->original) : 0;
}

static ftk_status
page_fill(kiln_client_cursor *cursor, struct client_sql_page **page_out)
{
    struct client_sql_paging paging = client_sql_paging_begin();
    struct client_sql_page head = {.has_more = true};
    const kiln_datum *row = NULL;
    ftk_status rc = FTK_OK;

    while (head.has_more && paging.block.size + paging.bytes.size < PAGE_BYTES) {
        FTK_TRY(cursor->local != NULL ? client_sql_local_row_next(cursor->local, &row)
                                      : client_sql_row_next(cursor->sql, &row));
        if (!(head.has_more = row != NULL))
            break;
        if (head.row_count++ == 0)
            head.width = width_of(cursor);
        FTK_TRY(client_sql_row_check(row, head.width));
        client_sql_paging_add(&paging, row, head.width);
        if (paging.block.failed || paging.bytes.failed)
            break;
    }
    head.width = width_of(cursor);
    columns_add(cursor, head.width, false, &paging);
    columns_add(cursor, head.width, true, &paging);
out:
    return client_sql_paging_end(&paging, rc, &head, page_out);
}

static bool
has_remote_rows(const kiln_client_cursor *cursor)
{
    return client_cursor_has_more(cursor->whole);
}

/* The public form of a typed page or, without one, of cursor->result. */
static ftk_status
page_print(const kiln_client_cursor *cursor, const struct client_sql_page *page,
           kiln_reply **reply_out)
{
    struct ftk_buffer bytes = {0};
    struct resp_out out = {&bytes, true};
    ftk_status rc;

    resp_map(out, 7);
    resp_text(out, "columns");
    if (page == NULL) {
        client_reply_write(client_reply_find(cursor->result, "columns"), out);
        resp_text(out, "rows");
        client_reply_write(client_reply_find(cursor->result, "rows"), out);
    } else {
        batch_sql_row_write(out, page->names, (uint32_t)page->width, false);
        resp_text(out, "rows");
        resp_array(out, page->row_count);
        for (size_t i = 0; i < page->row_count; i++)
            batch_sql_row_write(out, page->values + i * page->width, (uint32_t)page->width, false);
    }
    batch_sql_number(out, "more", page != NULL ? page->has_more : has_remote_rows(cursor));
    batch_sql_number(out, "requests", (int64_t)cursor->reading.requests);
    batch_sql_number(out, "rows_received", (int64_t)cursor->reading.rows);
    batch_sql_number(out, "changes", cursor->changes);
    batch_sql_number(out, "last_id", cursor->last_id);
    if ((rc = ftk_buffer_status(&bytes)) == FTK_OK)
        rc = client_reply_parse(ftk_buffer_span(&bytes), reply_out);
    ftk_buffer_release(&bytes);
    return rc;
}

/* Programs may rely on one page for all that a replicated database returns in one request. */
static ftk_status
page_read(kiln_client_cursor *cursor, kiln_reply **page_out)
{
    const struct client_sql_page head = {.changes = cursor->changes,
                                         .last_id = cursor->last_id,
                                         .has_more = has_remote_rows(cursor)};
    struct client_sql_page *page = NULL;
    ftk_status rc = FTK_OK;

    cursor->ended = true;
    if (cursor->result == NULL)
        FTK_TRY(page_fill(cursor, &page));
    else if (cursor->call.is_typed)
        FTK_TRY(client_sql_page_of_result(cursor->result, head, &page));
    if (cursor->call.is_typed)
        *page_out = &page->reply;
    else
        FTK_TRY(page_print(cursor, page, page_out));
    cursor->ended = !(page != NULL ? page->has_more : head.has_more);
out:
    if (cursor->call.outdated)
        client__map_expire(cursor->call.client);
    if (!cursor->call.is_typed)
        ftk_free(page);
    return rc;
}

/* Between two calls.  A cursor that has ended holds no snapshot, and any other's may expire. */
static void
snapshot_release(kiln_client_cursor *cursor)
{
    if (!cursor->ended && cursor->local != NULL)
        client_sql_local_keep(cursor->local);
    if (!cursor->ended)
        return;
    client_cursor_close(&cursor->remote, cursor->call.client);
    client__snapshot_end(&cursor->call);
    client_sql_local_close(cursor->local);
    cursor->local = NULL;
}

static ftk_status
local_page_read(kiln_client_cursor *cursor, kiln_reply **page_out)
{
    ftk_status rc;

    cursor->ended = true;
    FTK_TRY(client_sql_local_resume(cursor->local));
    rc = page_read(cursor, page_out);
    client_sql_local_pause(cursor->local);
out:
    return rc;
}

/* The last result of cursor->whole has the rows of the next page. */
static ftk_status
result_take(kiln_client_cursor *cursor)
{
    const kiln_reply *whole = cursor->whole;
    const kiln_reply *last = whole->count > 0 ? &whole->elements[whole->count - 1] : NULL;
    const kiln_reply *changes = client_reply_find(last, "changes");
    const kiln_reply *last_id = client_reply_find(last, "last_id");

    if (client_reply_find(last, "columns") == NULL || client_reply_find(last, "rows") == NULL)
        return client_answer_malformed();
    if (changes == NULL || last_id == NULL)
        return client_answer_malformed();
    cursor->changes = changes->integer;
    cursor->last_id = cursor->changes != 0 ? last_id->integer : 0;
    cursor->result = last;
    return FTK_OK;
}

static ftk_status
remote_page_read(kiln_client_cursor *cursor, kiln_reply **page_out)
{
    ftk_status rc;

    cursor->ended = true;
    cursor->result = NULL;
    kiln_client_reply_free(cursor->whole);
    FTK_TRY(client_cursor_next(&cursor->remote, &cursor->call, &cursor->whole));
    FTK_TRY(result_take(cursor));
    rc = page_read(cursor, page_out);
out:
    return rc;
}

kiln_status
kiln_client_sql_next(kiln_client_cursor *cursor, kiln_reply **page_out)
{
    ftk_status rc;

    client__enter();
    *page_out = NULL;
    FTK_TRY(client__process_check(cursor->call.client));
    cursor->call.deadline_ms = client__now_ms() + cursor->timeout_ms;
    if (cursor->first != NULL)
        *page_out = cursor->first;
    else if (cursor->ended)
        rc = FTK_FAIL(FTK_STATE, "the statement has ended");
    else if (cursor->whole != NULL)
        rc = remote_page_read(cursor, page_out);
    else if (cursor->local == NULL)
        rc = page_read(cursor, page_out);
    else
        rc = local_page_read(cursor, page_out);
    cursor->first = NULL;
    snapshot_release(cursor);
out:
    return client__leave(rc);
}

void
kiln_client_sql_keep(kiln_client_cursor *cursor)
{
    if (cursor->ended || cursor->call.client->forks != client__forks)
        return;
    client__enter();
    cursor->call.deadline_ms = client__now_ms() + cursor->timeout_ms;
    client_cursor_keep(&cursor->remote, &cursor->call);
    if (cursor->local != NULL)
        client_sql_local_keep(cursor->local);
    if (cursor->call.snapshot != NULL)
        client_snapshot_renew(cursor->call.snapshot);
    (void)client__leave(FTK_OK);
}

/* ---- opening ---- */

static ftk_status
whole_run(kiln_client_cursor *cursor, const struct client_sql_arguments *arguments, uint32_t pinned,
          bool may_page)
{
    const struct ftk_span given = arguments->words[0];
    struct ftk_buffer text = {0};
    ftk_status rc;

    if (may_page) {
        ftk_buffer_printf(&text, BATCH_SQL_WITHIN "%" PRIu64 BATCH_SQL_PAGED, cursor->timeout_ms);
        cursor->call.cursor = &cursor->remote;
    }
    if (cursor->may_pack)
        ftk_buffer_add(&text, BATCH_SQL_PACKED, strlen(BATCH_SQL_PACKED));
    cursor->has_packed = cursor->may_pack && !may_page;
    ftk_buffer_add(&text, given.bytes, given.size + 1); /* with its zero */
    FTK_TRY(ftk_buffer_status(&text));
    arguments->words[0] = (struct ftk_span){text.bytes, text.size - 1};
    rc = client_run(&cursor->call, CLIENT_RUN_SQL, pinned, arguments->words, arguments->count,
                    &cursor->whole);
out:
    cursor->call.cursor = NULL;
    arguments->words[0] = given;
    ftk_buffer_release(&text);
    return rc;
}

/* Run the text as one request, and keep the result of its last statement.  With `may_page`, the
 * text only reads one database or partition, whose node keeps the rows that exceed a reply. */
static ftk_status
whole_open(kiln_client_cursor *cursor, const struct client_sql_arguments *arguments,
           uint32_t pinned, bool may_page)
{
    ftk_status rc = whole_run(cursor, arguments, pinned, may_page);

    /* A node that has cursors limits only a row. */
    if (rc == FTK_TOOBIG && may_page && strstr(ftk_error_last()->text, "in pages") != NULL)
        return FTK_FAIL(FTK_VERSION,
                        "the result exceeds one reply, and the node runs kiln 0.4.0, "
                        "which has no cursors; upgrade the nodes before their clients");
    if (rc != FTK_OK)
        return client_error_unnumber(rc, "statement ");
    FTK_TRY(result_take(cursor));
    rc = page_read(cursor, &cursor->first);
out:
    if (rc != FTK_OK && kiln_sql_text_writes((const char *)arguments->words[0].bytes))
        return FTK_FAIL(FTK_IN_DOUBT, "the text has run, but its result cannot be read");
    return rc;
}

/* Run the statements in this process, one by one.  The rows of all but the last are discarded. */
static ftk_status
steps_open(kiln_client_cursor *cursor, const struct client_sql_arguments *arguments)
{
    const char *text = (const char *)arguments->words[0].bytes;
    struct ftk_buffer values = {0};
    struct ftk_reader reader;
    size_t used, next;
    ftk_status rc;

    FTK_TRY(client_sql_values_encode(arguments->words + 1, arguments->count - 1, &values));
    reader = (struct ftk_reader){.left = ftk_buffer_span(&values)};
    for (; kiln_sql_classify(text, &used) != KILN_SQL_EMPTY; text += used) {
        bool is_last = kiln_sql_classify(text + used, &next) == KILN_SQL_EMPTY;
        struct ftk_span statement = {(const uint8_t *)text, used};

        client_sql_close(cursor->sql);
        cursor->sql = NULL;
        FTK_TRY(cursor->local != NULL
                    ? client_sql_local_start(cursor->local, statement, &reader)
                    : client_sql_open(&cursor->reading, statement, &reader, NULL, &cursor->sql));
        do {
            kiln_client_reply_free(cursor->first);
            cursor->first = NULL;
            FTK_TRY(page_read(cursor, &cursor->first));
        } while (!is_last && !cursor->ended);
    }
    if (cursor->sql != NULL && !cursor->ended)
        rc = client_sql_pin(cursor->sql);
out:
    if (rc != FTK_OK) {
        client_sql_close(cursor->sql);
        kiln_client_reply_free(cursor->first);
        cursor->sql = NULL;
        cursor->first = NULL;
    }
    ftk_buffer_release(&values);
    return rc;
}

/* The text only reads.  An error that an old map may have caused is checked with a fresh one. */
static ftk_status
remote_open(kiln_client_cursor *cursor, const struct client_sql_arguments *arguments)
{
    struct client_call *call = &cursor->call;
    ftk_status rc;

    FTK_TRY(client__map_take(call, UINT64_MAX));
    for (uint32_t round = 0;; round++) {
        if (call->map->partitioned || round > 0)
            FTK_TRY(client__map_take(call, round > 0 ? 0 : CLIENT_SCHEMA_AGE_MS));
        if (!call->map->partitioned)
            return whole_open(cursor, arguments, PARTITION_NONE, true);
        call->outdated = false;
        rc = steps_open(cursor, arguments);
        if (rc != FTK_OK && call->needs_workspace)
            return whole_open(cursor, arguments, PARTITION_NONE, false);
        const bool suspects_map = call->outdated || (round == 0 && client_map_may_cause(rc));

        if (rc == FTK_OK || !suspects_map || !client_round_wait(call, round))
            break;
    }
out:
    return rc;
}

static ftk_status
source_open(kiln_client_cursor *cursor, const char *text,
            const struct client_sql_arguments *arguments, uint32_t pinned)
{
    bool is_local = client__is_local(cursor->call.client);
    ftk_status rc;

    if (kiln_sql_text_writes(text) || (is_local && cursor->node != NULL))
        return whole_open(cursor, arguments, pinned, false);
    if (pinned != PARTITION_NONE)
        return whole_open(cursor, arguments, pinned, !is_local);
    if (!is_local)
        return remote_open(cursor, arguments);
    FTK_TRY(client_sql_local_open(&cursor->reading, &cursor->local));
    FTK_TRY(steps_open(cursor, arguments));
    if (cursor->ended)
        client_sql_local_finish(cursor->local);
out:
    client_sql_local_pause(cursor->local);
    snapshot_release(cursor);
    return rc;
}

/* Is every statement before the last a PRAGMA?  It lasts for one call, so it cannot be sent apart. */
static bool
has_only_pragmas_first(const char *text)
{
    size_t used, next;

    for (; kiln_sql_classify(text, &used) != KILN_SQL_EMPTY &&
           kiln_sql_classify(text + used, &next) != KILN_SQL_EMPTY;
         text += used)
        if (!sql_token_is(sql_token_at(text), "PRAGMA"))
            return false;
    return true;
}

static ftk_status
statements_check(const char *text, const kiln_client_call *options, size_t count)
{
    bool may_write = (options->flags & KILN_CLIENT_WRITE) != 0;
    size_t used;
    kiln_sql_kind kind = kiln_sql_classify(text, &used);
    bool is_alone = kiln_sql_classify(text + used, &used) == KILN_SQL_EMPTY;

    if (kind == KILN_SQL_EMPTY)
        return FTK_FAIL(FTK_INVALID, "the text contains no SQL statement");
    if (!may_write && kind == KILN_SQL_WRITES)
        return FTK_FAIL(FTK_READONLY,
                        "a client's SQL only reads, unless the call has KILN_CLIENT_WRITE");
    if (!may_write && !is_alone)
        return FTK_FAIL(FTK_INVALID, "the text must have exactly one statement");
    if (count > 0 && !is_alone && !has_only_pragmas_first(text))
        return FTK_FAIL(FTK_INVALID, "a text with parameters must be one statement");
    return FTK_OK;
}

kiln_status
kiln_client_sql_open(kiln_client *client, const char *text, const kiln_item *parameters,
                     size_t count, const kiln_client_call *given, kiln_client_cursor **cursor_out)
{
    struct client_sql_arguments arguments = {0};
    struct ftk_buffer copy = {0};
    kiln_client_cursor *cursor = NULL;
    kiln_client_call options;
    uint32_t pinned;
    ftk_status rc;

    client__enter();
    *cursor_out = NULL;
    FTK_TRY(client__process_check(client));
    FTK_TRY(FTK_NEW(&cursor));
    client->references++;
    FTK_TRY(client__call_begin(client, given, &cursor->call, &pinned));
    FTK_TRY(client__options_copy(given, &options, sizeof(options)));
    FTK_TRY(client_sql_text_check(text));
    FTK_TRY(statements_check(text, &options, count));
    const char *const own_text = text;

    FTK_TRY(client_sql_switches_add(client, &text, &copy));
    FTK_TRY(client_sql_arguments_build(text, parameters, count, options.names, &arguments));
    cursor->reading.call = &cursor->call;
    cursor->call.is_typed = (options.flags & CLIENT_SQL_TYPED) != 0;
    cursor->timeout_ms = options.timeout_ms != 0 ? options.timeout_ms : client->timeout_ms;
    if (cursor->call.node != NULL)
        FTK_TRY(ftk_strdup(cursor->call.node, &cursor->node));
    cursor->call.node = cursor->node;
    /* Another program may repeat a request id, and then gets the stored reply. */
    cursor->may_pack = cursor->call.is_typed && cursor->call.id_client.size == 0;
    rc = source_open(cursor, text, &arguments, pinned);
    /* The text has had no effect.  Short rows are smaller when printed, so they may still fit. */
    if (rc == FTK_TOOBIG && cursor->has_packed) {
        FTK_TRY(FTK_CHECK(cursor->whole == NULL && cursor->first == NULL));
        cursor->may_pack = false;
        rc = source_open(cursor, text, &arguments, pinned);
    }
    FTK_TRY(rc);
    FTK_TRY(FTK_CHECK(cursor->first != NULL));
    client_sql_switches_note(client, own_text);
    *cursor_out = cursor;
    cursor = NULL;
out:
    kiln_client_sql_close(cursor);
    ftk_free(arguments.words);
    ftk_buffer_release(&copy);
    return client__leave(rc);
}

/* In a forked child, the snapshot and the client's mutex are the parent's. */
void
kiln_client_sql_close(kiln_client_cursor *cursor)
{
    if (cursor == NULL || cursor->call.client->forks != client__forks)
        return;
    client__enter();
    client_cursor_close(&cursor->remote, cursor->call.client);
    client_sql_local_close(cursor->local);
    client_sql_close(cursor->sql);
    client__map_release(&cursor->call);
    kiln_client_reply_free(cursor->first);
    kiln_client_reply_free(cursor->whole);
    kiln_client_close(cursor->call.client);
    ftk_free(cursor->node);
    ftk_free(cursor);
    (void)client__leave(FTK_OK);
}
