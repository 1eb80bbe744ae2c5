/* SPDX-License-Identifier: Apache-2.0 */
/* engine/txn/events.c -- see engine/txn/events.h. */
#include "engine/txn/events.h"

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "ftk/number.h"

enum { EVENT_TEXT_BYTES = 768, SLOW_PER_SECOND = 10 };

static_assert(CACHE_SLOT_LABEL_WORDS * sizeof(uint64_t) == KILN_LABEL_MAX + 1, "a label's room");
static_assert(FTK_STALL_COUNT <= KILN_STALLS_MAX, "an event has room for each cause");

void
event_tell(kiln_db *db, kiln_event *event, enum ftk_log_level level, const char *format, ...)
{
    char text[EVENT_TEXT_BYTES];
    va_list arguments;

    if (db->options.event == NULL && (db->log_to.write == NULL || level > db->log_to.level_max))
        return;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    event->size = sizeof(*event);
    event->text = text;
    if (event->name == NULL)
        event->name = "";
    ftk_log(&db->log_to, level, "%s", text);
    if (db->options.event != NULL)
        db->options.event(db->options.event_context, event);
    event->text = NULL;
}

/* ---- labels ---------------------------------------------------------------------------------- */

void
holder_label_set(struct cache_slot *slot, const char *label)
{
    uint64_t words[CACHE_SLOT_LABEL_WORDS] = {0};

    FTK_ASSERT(strlen(label) <= KILN_LABEL_MAX);
    memcpy(words, label, strlen(label));
    for (size_t i = CACHE_SLOT_LABEL_WORDS; i-- > 0;)
        atomic_store_explicit(&slot->label[i], words[i], memory_order_relaxed);
}

void
holder_label_get(const struct cache_slot *slot, char label_out[KILN_LABEL_MAX + 1])
{
    uint64_t words[CACHE_SLOT_LABEL_WORDS];

    for (size_t i = 0; i < CACHE_SLOT_LABEL_WORDS; i++)
        words[i] = atomic_load_explicit(&slot->label[i], memory_order_relaxed);
    memset(label_out, 0, KILN_LABEL_MAX + 1);
    memcpy(label_out, words, strnlen((const char *)words, KILN_LABEL_MAX));
}

/* ---- slow transactions ----------------------------------------------------------------------- */

void
txn_timing_begin(struct txn_timing *timing_out)
{
    *timing_out = (struct txn_timing){.begin_ns = ftk_clock_ns() | 1, .thread = ftk_thread_id()};
    ftk_stall_of_thread(timing_out->waited_ns);
}

/* One word has the second and how many were told in it. */
static bool
slow_may_be_told(kiln_db *db, uint64_t now_ns)
{
    uint64_t first = now_ns / 1000000000u * (SLOW_PER_SECOND + 1);
    uint64_t told = atomic_load(&db->events.slow_told), next;

    do {
        if (told >= first && told % (SLOW_PER_SECOND + 1) == SLOW_PER_SECOND)
            return false;
        next = (told > first ? told : first) + 1;
    } while (!atomic_compare_exchange_weak(&db->events.slow_told, &told, next));
    return true;
}

/* What the thread has waited for since the begin, in numbers and in words. */
static void
waits_find(const struct txn_timing *timing, kiln_event *event, char *words, size_t words_size)
{
    char time[FTK_NUMBER_TEXT_MAX];
    size_t size = 0;

    if (timing->thread != ftk_thread_id()) {
        snprintf(words, words_size, "; it has moved between threads");
        return;
    }
    snprintf(words, words_size, "; it waited for nothing in kiln");
    ftk_stall_of_thread(event->wait_ns);
    for (unsigned i = 0; i < FTK_STALL_COUNT; i++) {
        event->wait_ns[i] -= timing->waited_ns[i];
        if (event->wait_ns[i] > 0 && size < words_size)
            size += (size_t)snprintf(words + size, words_size - size, "; %s: %s",
                                     ftk_latency_text(time, event->wait_ns[i]), ftk_stall_text(i));
    }
}

void
txn_timing_end(kiln_db *db, const struct txn_timing *timing, ftk_status status)
{
    uint64_t now_ns = ftk_clock_ns() | 1;
    char time[FTK_NUMBER_TEXT_MAX], waits[EVENT_TEXT_BYTES / 2], more[64] = "";

    FTK_ASSERT(timing->begin_ns != 0 && db->options.slow_txn_ms != 0);
    if (now_ns - timing->begin_ns < db->options.slow_txn_ms * UINT64_C(1000000))
        return;
    if (!slow_may_be_told(db, now_ns)) {
        atomic_fetch_add(&db->events.slow_untold, 1);
        return;
    }
    kiln_event event = {.kind = KILN_EVENT_SLOW_TXN,
                        .status = (kiln_status)status,
                        .name = timing->label,
                        .txn_id = timing->id,
                        .ns = now_ns - timing->begin_ns,
                        .thread = timing->thread,
                        .untold = atomic_exchange(&db->events.slow_untold, 0)};
    waits_find(timing, &event, waits, sizeof(waits));
    if (event.untold > 0)
        snprintf(more, sizeof(more), " (%llu more were not reported)",
                 (unsigned long long)event.untold);
    event_tell(db, &event, FTK_LOG_WARNING,
               "%s: write transaction %llu%s%s of thread %u took %s until its %s%s%s", db->path,
               (unsigned long long)event.txn_id, *timing->label != 0 ? " " : "", timing->label,
               timing->thread, ftk_latency_text(time, event.ns),
               status == FTK_OK         ? "commit"
               : status == FTK_CANCELED ? "abort"
                                        : "failure",
               waits, more);
}
