/* SPDX-License-Identifier: Apache-2.0 */
/* utils/formats/kiln_spans.c -- see kiln_spans.h. */
#include "utils/formats/kiln_spans.h"

#include "ftk/thread.h"

/* Milliseconds of work, against some tens of microseconds for a thread. */
enum { SPAN_BYTES = 1 << 20, SPAN_BYTES_MAX = 4 * SPAN_BYTES };

/* What one thread works with.  It is aligned so that two share no line of the processor's cache. */
struct hand {
    _Alignas(128) const struct utils_spans *spans;
    struct utils_met met; /* id_before is how far it has come */
    kiln_record_cursor *cursor;
    kiln_record *record;
    uint64_t id_last; /* of its span: that of a record, or UINT64_MAX */
    /* In ids, what its span was cut with, or 0 for none.  Of the caller's: its last yield. */
    uint64_t width;
    struct ftk_buffer out;
    uint64_t count; /* records in out */
    struct ftk_thread thread;
};

static ftk_status
hand_begin(struct hand *hand, const struct utils_spans *spans, kiln_container container)
{
    ftk_status rc;

    hand->spans = spans;
    FTK_TRY(kiln_record_new(&hand->record));
    hand->met.record = hand->record;
    FTK_TRY(kiln_record_cursor_open(hand->met.txn, container, 0, &hand->cursor));
out:
    return rc;
}

static void
hand_release(struct hand *hand)
{
    ftk_thread_join(&hand->thread);
    kiln_record_cursor_close(hand->cursor);
    kiln_record_free(hand->record);
    ftk_buffer_release(&hand->out);
    if (hand->met.thread != 0)
        kiln_txn_abort(hand->met.txn);
}

static bool
hand_is_through(const struct hand *hand)
{
    return hand->met.id_before >= hand->id_last;
}

/* Go on until the span ends or so many bytes are there.  They are those of whole records. */
static ftk_status
hand_write(struct hand *hand, size_t bytes_max)
{
    while (!hand_is_through(hand) && hand->out.size < bytes_max) {
        size_t size = hand->out.size;
        ftk_status rc = kiln_record_cursor_next(hand->cursor, &hand->met.id, hand->record);

        if (rc == FTK_NOTFOUND) {
            hand->met.id_before = UINT64_MAX;
            break;
        }
        if (rc == FTK_OK)
            rc = hand->spans->write(hand->spans->context, &hand->met, &hand->out);
        if (rc != FTK_OK) {
            hand->out.size = size;
            return rc;
        }
        hand->met.id_before = hand->met.id;
        hand->count++;
    }
    return FTK_OK;
}

static ftk_status
hand_give(struct hand *hand)
{
    ftk_status rc =
        hand->spans->take(hand->spans->context, ftk_buffer_span(&hand->out), hand->count);

    ftk_buffer_clear(&hand->out);
    hand->count = 0;
    return rc;
}

/* ---- the caller's thread --------------------------------------------------------------------- */

/* About one span's bytes.  Those before an error are given out, too. */
static ftk_status
own_step(struct hand *own)
{
    ftk_status written = hand_write(own, SPAN_BYTES), given;

    own->width = own->count;
    given = hand_give(own);
    return given != FTK_OK ? given : written;
}

/* All records behind those that were given out, up to this id. */
static ftk_status
own_write(struct hand *own, uint64_t id_last)
{
    ftk_status rc = FTK_OK;

    own->id_last = id_last;
    if (!hand_is_through(own))
        rc = kiln_record_cursor_seek(own->cursor, own->met.id_before, KILN_SEEK_BEHIND);
    while (rc == FTK_OK && !hand_is_through(own))
        rc = own_step(own);
    return rc;
}

/* ---- other threads --------------------------------------------------------------------------- */

static void
span_write(void *context)
{
    struct hand *hand = context;

    if (kiln_record_cursor_seek(hand->cursor, hand->met.id_before, KILN_SEEK_BEHIND) == KILN_OK)
        (void)hand_write(hand, SPAN_BYTES_MAX);
}

/* Cut the span behind an id, which moves to its last record, and start its thread.  false: there is
 * no further record, or an error that the caller's thread will meet in its turn. */
static bool
span_start(struct hand *hand, kiln_record_cursor *cursor, uint64_t width, uint64_t *id_inout)
{
    uint64_t id;

    if (kiln_record_cursor_seek(cursor, *id_inout, KILN_SEEK_BEHIND) != KILN_OK ||
        kiln_record_cursor_next(cursor, &id, NULL) != KILN_OK)
        return false;
    if (__builtin_add_overflow(id, width - 1, &id))
        id = UINT64_MAX;
    if (kiln_record_cursor_seek(cursor, id, KILN_SEEK_BEHIND) != KILN_OK ||
        kiln_record_cursor_prev(cursor, &id, NULL) != KILN_OK || id <= *id_inout)
        return false;
    hand->met.id_before = *id_inout;
    hand->id_last = *id_inout = id;
    hand->width = width;
    (void)ftk_thread_start(&hand->thread, "kiln-records", span_write, hand);
    return true;
}

/* Give out the span, with what its thread has left undone.  Its yield sets the next width. */
static ftk_status
span_end(struct hand *hand, struct hand *own, uint64_t *width_out)
{
    ftk_status rc;

    ftk_thread_join(&hand->thread);
    *width_out = hand->width;
    if (!hand_is_through(hand))
        *width_out = hand->count / 4 + 1;
    else if (hand->out.size > (size_t)2 * SPAN_BYTES)
        *width_out = hand->width / 2 + 1;
    else if (hand->out.size < SPAN_BYTES / 2 && hand->width <= UINT64_MAX / 2)
        *width_out = hand->width * 2;
    hand->width = 0;
    own->met.id_before = hand->met.id_before;
    rc = hand_give(hand);
    return rc != FTK_OK ? rc : own_write(own, hand->id_last);
}

/* The hands take spans in turn, and their spans end in the same order. */
static ftk_status
spans_share(struct hand *hands, size_t count, struct hand *own)
{
    uint64_t id = own->met.id_before, width = own->width;
    ftk_status rc = FTK_OK;
    bool more = true;

    for (size_t i = 0; rc == FTK_OK && (more || own->met.id_before < id); i = (i + 1) % count) {
        if (hands[i].width != 0)
            rc = span_end(&hands[i], own, &width);
        if (rc == FTK_OK && more)
            more = span_start(&hands[i], own->cursor, width, &id);
    }
    return rc;
}

/* A write transaction has a number that no reader has, and so has a reader that is behind. */
static bool
hand_joins(struct hand *hand, const struct hand *own, kiln_container container)
{
    return kiln_txn_begin(own->spans->db, KILN_READ, &hand->met.txn) == KILN_OK &&
           kiln_txn_id(hand->met.txn) == kiln_txn_id(own->met.txn) &&
           hand_begin(hand, own->spans, container) == FTK_OK;
}

ftk_status
utils_spans_run(const struct utils_spans *spans, kiln_txn *txn, kiln_container container)
{
    struct hand hands[1 + UTILS_SPAN_THREADS_MAX] = {{.met.txn = txn, .id_last = UINT64_MAX}};
    struct hand *own = hands;
    size_t count = 0;
    ftk_status rc;

    for (size_t i = 0; i <= UTILS_SPAN_THREADS_MAX; i++)
        hands[i].met.thread = i;
    FTK_TRY(hand_begin(own, spans, container));
    FTK_TRY(own_step(own)); /* so a small container needs no thread */
    while (!hand_is_through(own) && spans->threads > 1 && count < spans->threads &&
           count < UTILS_SPAN_THREADS_MAX && hand_joins(&hands[1 + count], own, container))
        count++;
    if (count > 0)
        FTK_TRY(spans_share(hands + 1, count, own));
    FTK_TRY(own_write(own, UINT64_MAX));
out:
    for (size_t i = 0; i <= UTILS_SPAN_THREADS_MAX; i++)
        hand_release(&hands[i]);
    return rc;
}
