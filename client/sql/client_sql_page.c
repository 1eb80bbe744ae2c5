/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_page.c -- builds typed pages. */
#include "client/client_internal.h"
#include "client/sql/client_sql_internal.h"

static bool
has_bytes(const kiln_datum *value)
{
    return value->type == KILN_TEXT || value->type == KILN_BYTES;
}

struct client_sql_paging
client_sql_paging_begin(void)
{
    static const struct client_sql_page head;
    struct client_sql_paging paging = {0};

    ftk_buffer_add(&paging.block, &head, sizeof(head));
    return paging;
}

void
client_sql_paging_add(struct client_sql_paging *paging, const kiln_datum *values, size_t count)
{
    ftk_buffer_add(&paging->block, values, count * sizeof(*values));
    for (size_t i = 0; i < count; i++) {
        if (has_bytes(&values[i])) {
            ftk_buffer_add(&paging->bytes, values[i].data, values[i].size);
            ftk_buffer_u8(&paging->bytes, 0);
        }
    }
}

void
client_sql_paging_text(struct client_sql_paging *paging, const char *text)
{
    paging->block.failed |= text == NULL;
    if (text != NULL)
        client_sql_paging_add(paging,
                              &(kiln_datum){KILN_TEXT, (uint32_t)strlen(text), .data = text}, 1);
}

ftk_status
client_sql_paging_end(struct client_sql_paging *paging, ftk_status status,
                      const struct client_sql_page *head, struct client_sql_page **page_out)
{
    const size_t bytes_offset = paging->block.size;

    *page_out = NULL;
    client_sql_append(&paging->block, &paging->bytes);
    ftk_buffer_release(&paging->bytes);
    if (status != FTK_OK || (status = ftk_buffer_status(&paging->block)) != FTK_OK) {
        ftk_buffer_release(&paging->block);
        return status;
    }
    struct client_sql_page *page = (void *)paging->block.bytes;
    const uint8_t *const start = paging->block.bytes + bytes_offset, *at = start;
    kiln_datum *value = page->values;

    *page = *head;
    page->reply = (kiln_reply){.type = KILN_REPLY_NULL, .data = ""};
    for (; (const uint8_t *)value < start; value++) {
        if (has_bytes(value)) {
            value->data = at;
            at += value->size + 1;
        }
    }
    page->names = page->values + page->row_count * page->width;
    page->types = value > page->names + page->width ? page->names + page->width : NULL;
    status = FTK_CHECK(at == paging->block.bytes + paging->block.size);
    if (status == FTK_OK)
        status =
            FTK_CHECK(value == (page->types != NULL ? page->types : page->names) + page->width);
    if (status == FTK_OK)
        *page_out = page;
    else
        ftk_buffer_release(&paging->block);
    return status;
}

static ftk_status
elements_add(struct client_sql_paging *paging, const kiln_reply *array, size_t width)
{
    if (array->count != width)
        return client_answer_malformed();
    for (size_t i = 0; i < width; i++) {
        const kiln_reply *value = &array->elements[i];
        kiln_datum datum = {value->type == KILN_REPLY_BLOB ? KILN_BYTES : KILN_TEXT,
                            (uint32_t)value->size, .data = value->data};

        if (value->type == KILN_REPLY_NULL)
            datum = (kiln_datum){0};
        else if (value->type == KILN_REPLY_INT)
            datum = (kiln_datum){KILN_INT, .integer = value->integer};
        else if (value->type == CLIENT_REPLY_INSTANT)
            datum = (kiln_datum){KILN_DATETIME, .integer = value->integer};
        else if (value->type == KILN_REPLY_DOUBLE)
            datum = (kiln_datum){KILN_DOUBLE, .real = value->real};
        client_sql_paging_add(paging, &datum, 1);
    }
    return FTK_OK;
}

ftk_status
client_sql_page_of_result(const kiln_reply *result, struct client_sql_page head,
                          struct client_sql_page **page_out)
{
    const kiln_reply *names = client_reply_find(result, "columns");
    const kiln_reply *rows = client_reply_find(result, "rows");
    const kiln_reply *types = client_reply_find(result, "types");
    struct client_sql_paging paging = client_sql_paging_begin();
    ftk_status rc;

    FTK_TRY(names != NULL && rows != NULL ? FTK_OK : client_answer_malformed());
    for (head.width = names->count; head.row_count < rows->count; head.row_count++)
        FTK_TRY(elements_add(&paging, &rows->elements[head.row_count], head.width));
    FTK_TRY(elements_add(&paging, names, head.width));
    if (types != NULL)
        rc = elements_add(&paging, types, head.width);
out:
    return client_sql_paging_end(&paging, rc, &head, page_out);
}
