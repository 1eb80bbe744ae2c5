/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_cursor.c -- see batch_cursor.h. */
#include "batch/batch_cursor.h"

#include "batch/batch_internal.h"

void
batch_suspended_release(struct batch_suspended *suspended)
{
    if (suspended->run != NULL)
        suspended->release(suspended->run);
    *suspended = (struct batch_suspended){0};
}

bool
batch_continues_query(const struct batch *batch)
{
    const struct batch_operation *operation;
    bool continues = false;

    for (size_t n = 0; !batch->is_sql && n < batch->count; n += 1 + operation->arity) {
        operation = batch_operation_find(batch->arguments[n]);
        if (operation->id == BATCH_OP_PAGE)
            continues = batch->arguments[n + 3].size > 0;
        if (operation->id == BATCH_OP_QUERY)
            return continues;
    }
    return false;
}

void
batch_cursor_close(struct batch_cursor *cursor)
{
    batch_suspended_release(&cursor->suspended);
    kiln_txn_abort(cursor->txn);
    cursor->txn = NULL;
    ftk_buffer_release(&cursor->bytes);
    ftk_buffer_release(&cursor->continuation);
}

enum batch_cursor_use
batch_cursor_use(const struct batch *batch)
{
    const struct batch_operation *first;

    if (batch->writes || batch->count == 0)
        return BATCH_CURSOR_UNUSED;
    if (batch->is_sql)
        return batch_sql_is_paged(batch->arguments[0]) ? BATCH_CURSOR_OPENS : BATCH_CURSOR_UNUSED;
    first = batch_operation_find(batch->arguments[0]);
    if (first == NULL || !(first->flags & BATCH_CURSOR))
        return BATCH_CURSOR_UNUSED;
    return first->id == BATCH_OP_CURSOR ? BATCH_CURSOR_OPENS : BATCH_CURSOR_CONTINUES;
}

void
batch_cursor_run(const struct batch *batch, kiln_db *db, struct resp_out out)
{
    struct batch_cursor *cursor = batch->cursor;
    struct batch own = *batch;

    FTK_ASSERT(!batch->writes && out.buffer->size == 0);
    FTK_ASSERT((cursor->txn != NULL) == (batch_cursor_use(batch) == BATCH_CURSOR_CONTINUES));
    own.snapshot = cursor->txn;
    own.suspended = &cursor->suspended;
    cursor->has_ended = false;
    batch_run(&own, cursor->txn != NULL ? cursor->db : db, out);
    if (cursor->has_ended || out.buffer->failed || out.buffer->bytes[0] == '-')
        batch_cursor_close(cursor);
}

void
batch__cursor_page_end(struct batch_step *step, bool has_more)
{
    struct batch_cursor *cursor = step->batch->cursor;

    cursor->has_ended = !has_more;
    if (!has_more || cursor->txn != NULL)
        return;
    cursor->db = step->db;
    cursor->txn = step->txn;
    step->txn = NULL;
}

/* ---- the operations ---- */

/* The operation must begin a batch of `count` words, which has a cursor. */
static ftk_status
place_check(const struct batch_step *step, size_t count)
{
    const struct batch *batch = step->batch;

    if (batch->cursor == NULL || step->arguments != batch->arguments + 1 || batch->count != count)
        return FTK_FAIL(FTK_INVALID, "a batch is either CURSOR and one operation that lists rows, "
                                     "or one of NEXT, KEEP and CLOSE");
    return FTK_OK;
}

/* Copy the operation that lists the rows.  A guard, ROUTED, may precede it. */
ftk_status
batch__cursor_open_run(struct batch_step *step)
{
    const struct batch *batch = step->batch;
    struct batch_cursor *cursor = batch->cursor;
    const struct batch_operation *operation = NULL;
    size_t first = 1;
    const uint8_t *at;
    ftk_status rc;

    for (; first < batch->count; first += 1 + operation->arity)
        if ((operation = batch_operation_find(batch->arguments[first]))->id != BATCH_OP_ROUTED)
            break;
    const bool lists = operation != NULL && (operation->flags & BATCH_LISTS) != 0;

    FTK_TRY(place_check(step, lists ? first + 1 + operation->arity : 0));
    ftk_buffer_clear(&cursor->bytes);
    for (size_t n = first; n < batch->count; n++)
        ftk_buffer_add(&cursor->bytes, batch->arguments[n].bytes, batch->arguments[n].size);
    FTK_TRY(ftk_buffer_status(&cursor->bytes));
    at = cursor->bytes.bytes;
    for (size_t n = first; n < batch->count; at += batch->arguments[n++].size)
        cursor->words[n - first] = (struct ftk_span){at, batch->arguments[n].size};
    resp_status(step->out, "OK");
out:
    return rc;
}

ftk_status
batch__cursor_next_run(struct batch_step *step)
{
    const struct batch_cursor *cursor = step->batch->cursor;
    const ftk_status rc = place_check(step, 1);

    if (rc != FTK_OK)
        return rc;
    if (cursor->is_sql)
        return batch__sql_resume(step);
    step->arguments = cursor->words + 1;
    step->page.continuation = ftk_buffer_span(&cursor->continuation);
    return batch_operation_run(batch_operation_find(cursor->words[0]), step);
}

ftk_status
batch__cursor_keep_run(struct batch_step *step)
{
    return batch__ok_reply(step, place_check(step, 1));
}

ftk_status
batch__cursor_close_run(struct batch_step *step)
{
    const ftk_status rc = place_check(step, 1);

    if (rc == FTK_OK)
        batch__cursor_page_end(step, false);
    return batch__ok_reply(step, rc);
}
