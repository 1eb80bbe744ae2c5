/* SPDX-License-Identifier: Apache-2.0 */
/* utils/mirror/mirror_sql.c -- runs SQL: a query in pages, or the statements of a transaction. */
#include "ftk/mem.h"
#include "utils/base/kiln_terminal.h"
#include "utils/mirror/mirror_internal.h"

/* The first page also passes the names, and then the types with a NULL row. */
static ftk_status
page_take(const struct utils_rows *rows, const kiln_reply *reply, bool is_first)
{
    const struct client_sql_page *page = (const void *)reply;
    const char **types = NULL;
    ftk_status rc;

    FTK_TRY(ftk_zalloc_array(sizeof(*types), page->width + 1, (void **)&types));
    for (size_t i = 0; i < page->width; i++) {
        types[i] = page->types != NULL ? page->types[i].data : NULL;
        FTK_TRY(is_first ? rows->column(rows->context, page->names[i].data) : FTK_OK);
    }
    if (is_first && page->width > 0)
        FTK_TRY(rows->row(rows->context, NULL, types, page->width));
    for (size_t i = 0; i < page->row_count; i++)
        FTK_TRY(rows->row(rows->context, page->values + i * page->width, types, page->width));
out:
    ftk_free((void *)types);
    return rc;
}

ftk_status
mirror__sql_fetch(struct mirror *mirror, kiln_txn *txn)
{
    ftk_status rc;

    if (mirror->call->argument_count > 2) { /* the tables decide the types of the VALUE arguments */
        FTK_TRY(load_sender_schema_fetch(&mirror->to));
        FTK_TRY(
            client_mirror_fill(&mirror->to.copy, txn, CLIENT_MIRROR_FIELDS | CLIENT_MIRROR_TEXTS));
    }
    rc = mirror__arrow_fetch(mirror, txn);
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
    options.timeout_ms = mirror->to.options.timeout_ms;
    FTK_TRY(kiln_client_session_open(mirror->to.client, &options, &mirror->session));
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
    kiln_client_cursor *cursor = NULL;
    kiln_reply *page = NULL;
    ftk_status rc;

    ftk_buffer_clear(&mirror->to.text);
    ftk_buffer_add(&mirror->to.text, text.data, text.size);
    ftk_buffer_u8(&mirror->to.text, 0);
    FTK_TRY(ftk_buffer_status(&mirror->to.text));
    if (mirror->session != NULL) {
        rc = client_session_run(mirror->session, (const char *)mirror->to.text.bytes, &binder,
                                &page);
        base->repeats = rc == FTK_CONFLICT && mirror->may_repeat;
        FTK_TRY(rc);
        rc = page_take(rows, page, true);
        goto out;
    }
    FTK_TRY(client_cursor_open(mirror->to.client, (const char *)mirror->to.text.bytes, &binder,
                               &mirror->to.options, &cursor));
    do {
        const bool is_first = page == NULL;

        kiln_client_reply_free(page);
        page = NULL;
        FTK_TRY(utils_interrupt_status());
        FTK_TRY(kiln_client_sql_next(cursor, &page));
        FTK_TRY(page_take(rows, page, is_first));
    } while (((const struct client_sql_page *)page)->has_more);
out:
    kiln_client_reply_free(page);
    kiln_client_sql_close(cursor);
    return rc;
}
