/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/activity.c -- see activity.h. */
#include "replication/server/activity.h"

#include <inttypes.h>
#include <stdatomic.h>
#include <string.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "ftk/text.h"
#include "ftk/thread.h"
#include "ftk/url.h"
#include "sql/sql_common.h"

enum { NS_PER_MS = 1000000 };

struct activity {
    struct activity *previous, *next;
    struct activity_client client;
    _Atomic enum writer_state lock;
    atomic_bool is_canceled, holds_rows, waits_for_row;
    _Atomic uint64_t awaited;
    uint64_t waited_ns; /* for the lock, by its statement */
    /* The working thread changes these two under the mutex.  The id is 0 without a transaction. */
    struct activity_view view;
    char text[]; /* of ACTIVITY_TEXT_BYTES */
};

static struct {
    const struct ftk_log *log;
    uint64_t slow_ns;
    struct activity *first, *last;
    _Atomic uint64_t waits, waited_ns, slow;
    struct ftk_mutex mutex; /* guards the rest */
    uint64_t id_last;
    struct latency_histogram latency;
} registry = {.mutex = FTK_MUTEX_INIT};

static thread_local struct activity *attached;

/* ---- the writer lock ---- */

/* A canceled batch takes the lock all the same, for the other batches of its run. */
static bool
lock_observe(enum writer_state state)
{
    static thread_local uint64_t since_ns;

    if (attached == NULL)
        return true;
    if (since_ns != 0) {
        uint64_t waited_ns = ftk_clock_ns() - since_ns;

        FTK_ASSERT(state != WRITER_WAITS);
        attached->waited_ns += waited_ns;
        registry.waited_ns += waited_ns;
        registry.waits++;
    }
    since_ns = state == WRITER_WAITS ? ftk_clock_ns() : 0;
    attached->lock = state;
    return !attached->is_canceled || attached->view.kind == ACTIVITY_BATCH;
}

void
activity_attach(struct activity *activity)
{
    attached = activity;
}

/* A batch has waited since its arrival: in the queue, and for the batches ahead in its run. */
void
activity_pass(struct activity *activity)
{
    if (activity == NULL)
        return;
    lock_observe(WRITER_FREE);
    attached = activity;
    attached->lock = WRITER_HOLDS;
    attached->waited_ns = ftk_clock_ns() - attached->view.state_ns;
}

/* ---- row locks ---- */

uint64_t
activity_id(void)
{
    return attached != NULL ? attached->view.id : 0;
}

void
activity_rows_note(bool holds_rows)
{
    if (attached != NULL)
        attached->holds_rows = holds_rows;
}

void
activity_row_wait_note(bool waits, uint64_t holder)
{
    if (attached == NULL)
        return;
    attached->waits_for_row = waits;
    attached->awaited = holder;
}

/* ---- the list ---- */

void
activity_start(const struct ftk_log *log, uint64_t slow_ms)
{
    FTK_ASSERT(log != NULL && registry.first == NULL);
    registry.log = log;
    registry.slow_ns = slow_ms > 0 ? slow_ms * NS_PER_MS : UINT64_MAX;
    writer_observer_set(lock_observe);
}

struct activity *
activity_open(const struct activity_client *client)
{
    struct activity *activity;

    if (registry.log == NULL ||
        ftk_alloc(sizeof(*activity) + ACTIVITY_TEXT_BYTES, (void **)&activity) != FTK_OK)
        return NULL;
    *activity = (struct activity){.previous = registry.last,
                                  .client = *client,
                                  .lock = client->is_queued ? WRITER_WAITS : WRITER_FREE,
                                  .view.client = &activity->client};
    *(registry.last != NULL ? &registry.last->next : &registry.first) = activity;
    return registry.last = activity;
}

void
activity_close(struct activity *activity)
{
    if (activity == NULL)
        return;
    FTK_ASSERT(activity != attached && (activity->next == NULL) == (activity == registry.last));
    activity_finish(activity, activity->view.kind, false);
    *(activity->previous != NULL ? &activity->previous->next : &registry.first) = activity->next;
    *(activity->next != NULL ? &activity->next->previous : &registry.last) = activity->previous;
    ftk_free(activity);
}

struct activity *
activity_next(struct activity *activity, struct activity_view *view_out)
{
    activity = activity != NULL ? activity->next : registry.first;
    ftk_mutex_lock(&registry.mutex);
    while (activity != NULL && activity->view.id == 0)
        activity = activity->next;
    if (activity != NULL) {
        *view_out = activity->view;
        view_out->lock = activity->lock;
        view_out->holds_rows = activity->holds_rows;
        view_out->waits_for_row = activity->waits_for_row;
        view_out->awaited = activity->awaited;
    }
    ftk_mutex_unlock(&registry.mutex);
    return activity;
}

void
activity_cancel(struct activity *activity)
{
    activity->is_canceled = true;
    activity->client.cancel(activity->client.context);
}

/* ---- statements ---- */

/* Controls, and the characters that separate lines or reverse the direction of text. */
static bool
is_control(const uint8_t *at)
{
    if (at[0] == 0xe2) /* U+2028 to U+202E, and U+2066 to U+2069 */
        return (at[1] == 0x80 && at[2] >= 0xa8 && at[2] <= 0xae) ||
               (at[1] == 0x81 && at[2] >= 0xa6 && at[2] <= 0xa9);
    return at[0] < ' ' || at[0] == 0x7f || (at[0] == 0xc2 && at[1] < 0xa0);
}

/* Rule 4.  No step writes more than it reads.  A string that was truncated is still one token. */
void
activity_statement(struct activity *activity, char text_out[ACTIVITY_TEXT_BYTES])
{
    char text[ACTIVITY_TEXT_BYTES], *to = text_out;
    const char *at = text;

    ftk_mutex_lock(&registry.mutex);
    memcpy(text, activity->text, strlen(activity->text) + 1);
    ftk_mutex_unlock(&registry.mutex);
    for (struct sql_token token; (token = sql_token_at(at)).kind != SQL_END;) {
        bool is_literal = strchr("'0123456789", token.text[0]) != NULL;

        if (token.text > at && to > text_out)
            *to++ = ' ';
        for (at = token.text; at < token.text + token.size;) {
            size_t size = is_literal ? token.size : ftk_utf8_bytes(at);

            if (!is_literal && size > 0 && !is_control((const uint8_t *)at))
                to = mempcpy(to, at, size);
            else if (to == text_out || to[-1] != '?')
                *to++ = '?';
            at += size > 0 ? size : 1;
        }
    }
    FTK_ASSERT(to - text_out <= at - text);
    *to = '\0';
    (void)ftk_url_conceal(text_out); /* an address in double quotes */
}

static void
text_set(struct activity *activity, const void *text, size_t size)
{
    size = size < ACTIVITY_TEXT_BYTES ? size : ACTIVITY_TEXT_BYTES - 1;
    *(char *)mempcpy(activity->text, size > 0 ? text : "", size) = '\0';
}

void
activity_begin(struct activity *activity, enum activity_kind kind, struct ftk_span statement)
{
    if (activity == NULL)
        return;
    const uint64_t now_ns = ftk_clock_ns();
    struct activity_view *view = &activity->view;

    FTK_ASSERT(!view->runs);
    activity->waited_ns = 0;
    ftk_mutex_lock(&registry.mutex);
    if (view->id == 0) {
        view->id = ++registry.id_last;
        view->begun_ns = now_ns;
        view->kind = kind;
    }
    view->runs = true;
    view->state_ns = now_ns;
    text_set(activity, statement.bytes, statement.size);
    ftk_mutex_unlock(&registry.mutex);
}

void
activity_finish(struct activity *activity, enum activity_kind kind, bool in_transaction)
{
    if (activity == NULL)
        return;
    struct activity_view *view = &activity->view;
    const uint64_t took_ns = view->runs ? ftk_clock_ns() - view->state_ns : 0;
    char text[ACTIVITY_TEXT_BYTES];

    ftk_mutex_lock(&registry.mutex);
    if (view->runs && kind <= ACTIVITY_CONCURRENT) /* the server itself times batches */
        latency_count(&registry.latency, took_ns / 1000);
    view->id = in_transaction ? view->id : 0;
    view->kind = kind;
    view->runs = false;
    view->state_ns += took_ns;
    ftk_mutex_unlock(&registry.mutex);
    if (took_ns < registry.slow_ns)
        return;
    registry.slow++;
    activity_statement(activity, text);
    ftk_log(registry.log, FTK_LOG_INFO,
            "slow statement: %" PRIu64 " ms, lock wait %" PRIu64 " ms, user %s at %s on %s: %s",
            took_ns / NS_PER_MS, activity->waited_ns / NS_PER_MS, activity->client.user,
            activity->client.address, activity->client.database, text);
}

/* ---- metrics ---- */

void
activity_info(struct ftk_buffer *text)
{
    uint64_t open = 0, waiting = 0, oldest_ns = UINT64_MAX;
    struct activity_view view;

    for (struct activity *at = NULL; (at = activity_next(at, &view)) != NULL; open++) {
        waiting += view.lock == WRITER_WAITS || view.waits_for_row;
        oldest_ns = view.begun_ns < oldest_ns ? view.begun_ns : oldest_ns;
    }
    ftk_buffer_printf(text,
                      "transactions_open:%" PRIu64 "\r\ntransactions_waiting:%" PRIu64
                      "\r\ntransaction_oldest_usec:%" PRIu64 "\r\nlock_waits:%" PRIu64
                      "\r\nlock_wait_usec:%" PRIu64 "\r\nslow_statements:%" PRIu64 "\r\n",
                      open, waiting, open > 0 ? (ftk_clock_ns() - oldest_ns) / 1000 : 0,
                      atomic_load(&registry.waits), registry.waited_ns / 1000,
                      atomic_load(&registry.slow));
}

void
activity_latency_add(struct latency_histogram *histogram_inout)
{
    ftk_mutex_lock(&registry.mutex);
    for (unsigned i = 0; i <= LATENCY_BOUNDS; i++)
        histogram_inout->counts[i] += registry.latency.counts[i];
    histogram_inout->sum_us += registry.latency.sum_us;
    ftk_mutex_unlock(&registry.mutex);
}
