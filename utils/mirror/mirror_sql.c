/* SPDX-License-Identifier: Apache-2.0 */
/* utils/mirror/mirror_sql.c -- runs SQL: a query in pages, or the statements of a transaction. */
#include "ftk/mem.h"
#include "utils/base/kiln_terminal.h"
#include "utils/mirror/mirror_internal.h"

struct statement {
    const struct utils_rows *rows;
    kiln_client_cursor *cursor;
    size_t count; /* of columns */
    kiln_datum *row;
    const char **types;
};

static ftk_status
columns_take(struct statement *statement, const kiln_reply *page)
{
    const kiln_reply *names = client_reply_find(page, "columns");
    const kiln_reply *types = client_reply_find(page, "types"); /* only from a session */
    ftk_status rc;

    statement->count = names->count;
    FTK_TRY(FTK_NEW_ARRAY(&statement->row, names->count + 1));
    FTK_TRY(ftk_zalloc_array(sizeof(char *), names->count + 1, (void **)&statement->types));
    for (size_t i = 0; i < names->count; i++)
        FTK_TRY(statement->rows->column(statement->rows->context, names->elements[i].data));
    for (size_t i = 0; i < names->count; i++)
        statement->types[i] =
            types != NULL ? types->elements[i].data : client_cursor_type(statement->cursor, i);
out:
    return rc;
}

static kiln_datum
datum_of(const kiln_reply *value)
{
    if (value->type == KILN_REPLY_NULL)
        return (kiln_datum){0};
    if (value->type == KILN_REPLY_INT)
        return (kiln_datum){KILN_INT, .integer = value->integer};
    if (value->type == KILN_REPLY_DOUBLE)
        return (kiln_datum){KILN_DOUBLE, .real = value->real};
    return (kiln_datum){value->type == KILN_REPLY_BLOB ? KILN_BYTES : KILN_TEXT,
                        (uint32_t)value->size, .data = value->data};
}

static ftk_status
page_take(struct statement *statement, const kiln_reply *page)
{
    const kiln_reply *rows = client_reply_find(page, "rows");
    ftk_status rc = FTK_OK;

    if (statement->row == NULL)
        FTK_TRY(columns_take(statement, page));
    for (size_t n = 0; n < rows->count; n++) {
        FTK_TRY(mirror__array_check(&rows->elements[n], statement->count));
        for (size_t i = 0; i < statement->count; i++)
            statement->row[i] = datum_of(&rows->elements[n].elements[i]);
        FTK_TRY(statement->rows->row(statement->rows->context, statement->row, statement->types,
                                     statement->count));
    }
out:
    return rc;
}

ftk_status
utils_mirror_sql_begin(struct utils_mirror *base)
{
    struct mirror *mirror = mirror__of(base);
    kiln_client_call options = KILN_CLIENT_CALL_INIT;
    kiln_reply *reply = NULL;
    ftk_status rc;

    options.flags = KILN_CLIENT_WRITE;
    options.timeout_ms = mirror->options.timeout_ms;
    FTK_TRY(kiln_client_session_open(mirror->client, &options, &mirror->session));
    rc = kiln_client_session_sql(mirror->session, "BEGIN", NULL, 0, &reply);
out:
    kiln_client_reply_free(reply);
    return rc;
}

ftk_status
utils_mirror_sql(struct utils_mirror *base, kiln_slice text, const struct utils_rows *rows)
{
    const struct client_binder binder = {rows->parameter, rows->context};
    struct mirror *mirror = mirror__of(base);
    struct statement statement = {.rows = rows};
    kiln_reply *page = NULL;
    ftk_status rc;

    ftk_buffer_clear(&mirror->text);
    ftk_buffer_add(&mirror->text, text.data, text.size);
    ftk_buffer_u8(&mirror->text, 0);
    FTK_TRY(ftk_buffer_status(&mirror->text));
    if (mirror->session != NULL) {
        rc = client_session_run(mirror->session, (const char *)mirror->text.bytes, &binder, &page);
        base->repeats = rc == FTK_CONFLICT && mirror->may_repeat;
        FTK_TRY(rc);
        rc = page_take(&statement, page);
        goto out;
    }
    FTK_TRY(client_cursor_open(mirror->client, (const char *)mirror->text.bytes, &binder,
                               &mirror->options, &statement.cursor));
    do {
        kiln_client_reply_free(page);
        page = NULL;
        FTK_TRY(utils_interrupt_status());
        FTK_TRY(kiln_client_sql_next(statement.cursor, &page));
        FTK_TRY(page_take(&statement, page));
    } while (client_reply_find(page, "more")->integer != 0);
out:
    kiln_client_reply_free(page);
    kiln_client_sql_close(statement.cursor);
    ftk_free(statement.row);
    ftk_free((void *)statement.types);
    return rc;
}
