/* SPDX-License-Identifier: Apache-2.0 */
/* engine/changes/changes_loan.c -- the owner's calls for loans, and queues of their records. */
#include "engine/changes/changes_internal.h"
#include "ftk/mem.h"

ftk_status
loan_record_new(const struct loan_message *message, struct loan_record **record_out)
{
    ftk_status rc = ftk_alloc(sizeof(**record_out) + message->bytes.size, (void **)record_out);
    struct loan_record *record = *record_out;

    if (rc != FTK_OK)
        return rc;
    record->next = NULL;
    record->message = *message;
    record->message.bytes.bytes = record->bytes;
    if (message->bytes.size > 0)
        memcpy(record->bytes, message->bytes.bytes, message->bytes.size);
    return FTK_OK;
}

void
loan_records_add(struct loan_records *records, struct loan_record *record)
{
    *(records->first != NULL ? &records->last->next : &records->first) = record;
    records->last = record;
}

struct loan_record *
loan_records_take(struct loan_records *records)
{
    struct loan_record *record = records->first;

    records->first = record->next;
    return record;
}

void
loan_records_release(struct loan_records *records)
{
    while (records->first != NULL)
        ftk_free(loan_records_take(records));
}

void
changes_loans_receive(struct changes *changes, const struct loan_view *view,
                      const struct loan_message *message)
{
    FTK_ASSERT(message->step >= LOAN_ASK && message->step < LOAN_STEP_END && message->peer != 0);
    ftk_mutex_lock(&changes->mutex);
    if (message->step < LOAN_GRANT)
        lender__receive(changes, view, message);
    else
        borrower__receive(changes, view, message);
    ftk_mutex_unlock(&changes->mutex);
}

void
changes_loans_disconnect(struct changes *changes, uint32_t peer)
{
    ftk_mutex_lock(&changes->mutex);
    lender__disconnect(changes, peer);
    ftk_mutex_unlock(&changes->mutex);
}

struct loan_report
changes_loans_turn(struct changes *changes, const struct loan_view *view)
{
    struct loan_report report = {.wake_ms = UINT64_MAX};

    ftk_mutex_lock(&changes->mutex);
    lender__turn(changes, view, &report);
    borrower__turn(changes, view, &report);
    ftk_mutex_unlock(&changes->mutex);
    return report;
}
