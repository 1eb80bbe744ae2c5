/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_list.c -- the reply of an operation that lists rows.  It is an array, a page of a
 * cursor (batch_cursor.h) or, after PAGE, a page for a client that merges partitions
 * (partition_page.h).
 */
#include "batch/batch_cursor.h"
#include "batch/batch_internal.h"
#include "protocol/partitions/partition_page.h"

enum { LONG_BYTES = 128 << 10 }; /* shorter lists save the cost of a position for each row */

ftk_status
batch__page_run(struct batch_step *step)
{
    struct batch_page *page = &step->page;
    ftk_status rc;

    if (step->writer)
        return FTK_FAIL(FTK_INVALID, "a batch that writes cannot return pages");
    FTK_TRY(batch__number(step->arguments[0], "a limit", PARTITION_PAGE_ROWS_MAX, &page->rows));
    FTK_TRY(batch__number(step->arguments[1], "a size", PARTITION_PAGE_BYTES_MAX, &page->bytes));
    page->continuation = step->arguments[2];
    rc = batch__ok_reply(step, FTK_OK);
out:
    return rc;
}

void
batch__list_open(struct batch_step *step, uint64_t limit, struct batch_list *list)
{
    struct ftk_span continuation = step->page.continuation;

    *list = (struct batch_list){.step = step, .out = {&list->rows, step->out.resp3}};
    list->merges = step->page.rows > 0;
    list->paged = list->merges || (step->batch != NULL && step->batch->cursor != NULL);
    list->limit = list->merges ? step->page.rows : limit;
    list->resumes = continuation.size > 0 && continuation.bytes[0] == PARTITION_PAGE_AFTER;
    if (list->resumes)
        list->after = (struct ftk_span){continuation.bytes + 1, continuation.size - 1};
}

bool
batch__list_is_full(const struct batch_list *list)
{
    if (list->count == list->limit)
        return true;
    if (list->merges)
        return list->rows.size + list->index.size >= list->step->page.bytes;
    return list->done.size >= BATCH_CURSOR_PAGE_BYTES;
}

bool
batch__list_is_long(const struct batch_list *list)
{
    return !list->paged && list->rows.size >= LONG_BYTES;
}

bool
batch__list_overflows(struct batch_list *list, ftk_status status)
{
    size_t size = list->step->out.buffer->size + list->rows.size + list->next.size;
    bool overflows = status == FTK_TOOBIG ||
                     (status == FTK_OK && size > BATCH_REPLY_MAX - PARTITION_PAGE_MARGIN_BYTES);

    if (!overflows || list->paged || list->next.size == 0 || list->next.failed)
        return false;
    FTK_ASSERT(list->count > 0 && list->indexed_bytes <= list->rows.size);
    list->rows.size = list->indexed_bytes;
    return true;
}

void
batch__list_add(struct batch_list *list, struct ftk_span key)
{
    size_t size = list->rows.size - list->indexed_bytes;

    list->count++;
    list->indexed_bytes = list->rows.size;
    if (!list->paged)
        return;
    if (list->merges) {
        partition_span_put(&list->index, key);
        ftk_buffer_varint(&list->index, size);
    } else { /* so the limit of a reply applies to each row alone */
        ftk_buffer_add(&list->done, list->rows.bytes, list->rows.size);
        list->rows.size = list->indexed_bytes = 0;
    }
    if (batch__list_is_full(list)) {
        ftk_buffer_clear(&list->next);
        ftk_buffer_u8(&list->next, PARTITION_PAGE_AFTER);
        ftk_buffer_add(&list->next, key.bytes, key.size);
    }
}

void
batch__list_clear(struct batch_list *list)
{
    ftk_buffer_clear(&list->rows);
    ftk_buffer_clear(&list->index);
    ftk_buffer_clear(&list->next);
    list->count = list->indexed_bytes = 0;
}

static ftk_status
cursor_page_write(struct batch_list *list)
{
    struct batch_step *step = list->step;
    struct ftk_buffer *continuation = &step->batch->cursor->continuation;
    const bool has_more = list->next.size > 0;
    ftk_status rc;

    FTK_TRY(ftk_buffer_status(&list->rows));
    FTK_TRY(ftk_buffer_status(&list->done));
    FTK_TRY(ftk_buffer_status(&list->next));
    ftk_buffer_clear(continuation);
    ftk_buffer_add(continuation, list->next.bytes, list->next.size);
    FTK_TRY(ftk_buffer_status(continuation));
    resp_map(step->out, 2);
    batch_sql_number(step->out, "more", has_more);
    resp_text(step->out, "rows");
    resp_array(step->out, list->count);
    ftk_buffer_add(step->out.buffer, list->done.bytes, list->done.size);
    batch__cursor_page_end(step, has_more);
out:
    return rc;
}

ftk_status
batch__list_end(struct batch_list *list, ftk_status status)
{
    const struct ftk_buffer *parts[] = {&list->next, &list->head, &list->index};
    struct resp_out out = list->step->out;
    uint64_t size = list->rows.size;

    if (!list->paged || (status != FTK_OK && status != FTK_NOTFOUND))
        return batch__list_reply(list->step, status, &list->rows, list->count);
    if (!list->merges)
        return cursor_page_write(list);
    for (size_t i = 0; i < 3; i++) {
        size += ftk_varint_size(parts[i]->size) + parts[i]->size;
        list->rows.failed |= parts[i]->failed;
    }
    resp_bulk_begin(out, size);
    for (size_t i = 0; i < 3; i++)
        partition_span_put(out.buffer, ftk_buffer_span(parts[i]));
    ftk_buffer_add(out.buffer, list->rows.bytes, list->rows.size);
    resp_bulk_end(out);
    return ftk_buffer_status(&list->rows);
}

void
batch__list_close(struct batch_list *list)
{
    ftk_buffer_release(&list->rows);
    ftk_buffer_release(&list->index);
    ftk_buffer_release(&list->next);
    ftk_buffer_release(&list->head);
    ftk_buffer_release(&list->done);
}
