/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/monitor/monitor_inbox.c -- kiln_inbox: messages and events wait in a ring for a thread of
 * the program.  One mutex guards all of it, and nothing else is locked, allocated or called under
 * it, so a message may be posted with any lock of kiln held.  Who posts never waits for room.
 */
#include <stdio.h>
#include <string.h>

#include "engine/monitor/monitor_internal.h"
#include "ftk/mem.h"

#define TEXT_BYTES 512

struct letter {
    kiln_event event; /* its texts point nowhere until it is taken */
    kiln_log_level level;
    char text[TEXT_BYTES], name[TEXT_BYTES];
};

struct kiln_inbox {
    struct ftk_mutex mutex;
    struct ftk_cond changed;
    uint64_t posted, taken; /* letters [taken, posted) wait, each at its number modulo the ring */
    uint64_t lost;          /* since the last one that was posted */
    bool is_ended;
    struct letter lent;
    struct letter ring[KILN_INBOX_MAX];
};

static void
post(kiln_inbox *inbox, kiln_log_level level, const kiln_event *event)
{
    ftk_mutex_lock(&inbox->mutex);
    FTK_ASSERT(inbox->posted - inbox->taken <= KILN_INBOX_MAX);
    if (inbox->posted - inbox->taken == KILN_INBOX_MAX) {
        inbox->lost++;
    } else {
        struct letter *letter = &inbox->ring[inbox->posted++ % KILN_INBOX_MAX];

        letter->event = *event;
        letter->event.untold += inbox->lost;
        letter->level = level;
        snprintf(letter->text, sizeof(letter->text), "%s", event->text);
        snprintf(letter->name, sizeof(letter->name), "%s", event->name);
        inbox->lost = 0;
        ftk_cond_signal(&inbox->changed);
    }
    ftk_mutex_unlock(&inbox->mutex);
}

static void
post_message(void *context, kiln_log_level level, const char *text)
{
    post(context, level, &(kiln_event){.size = sizeof(kiln_event), .text = text, .name = ""});
}

static void
post_event(void *context, const kiln_event *event)
{
    post(context, KILN_LOG_INFO, event);
}

bool
monitor__reports_to_program(const kiln_options *options)
{
    return (options->log != NULL && options->log != post_message) ||
           (options->event != NULL && options->event != post_event);
}

kiln_status
kiln_inbox_new(kiln_options *options_inout, kiln_inbox **inbox_out)
{
    kiln_inbox *inbox;
    void *memory;
    ftk_status rc;

    *inbox_out = NULL;
    if (options_inout->size < offsetof(kiln_options, event_context) + sizeof(void *))
        return FTK_FAIL(FTK_INVALID, "kiln_options: size is not set; call kiln_options_init");
    FTK_TRY(ftk_alloc(sizeof(*inbox), &memory));
    memset(memory, 0, offsetof(kiln_inbox, lent)); /* a letter is written before it is read */
    inbox = memory;
    ftk_mutex_init(&inbox->mutex);
    ftk_cond_init(&inbox->changed);
    options_inout->log = post_message;
    options_inout->event = post_event;
    options_inout->log_context = options_inout->event_context = inbox;
    *inbox_out = inbox;
out:
    return rc;
}

kiln_status
kiln_inbox_take(kiln_inbox *inbox, uint32_t timeout_ms, const kiln_event **event_out,
                kiln_log_level *level_out)
{
    uint64_t deadline_ns = ftk_clock_ns() + (uint64_t)timeout_ms * 1000000;
    ftk_status rc = FTK_OK;

    *event_out = NULL;
    *level_out = KILN_LOG_ERROR;
    ftk_mutex_lock(&inbox->mutex);
    while (inbox->taken == inbox->posted && !inbox->is_ended) {
        if (timeout_ms == UINT32_MAX)
            ftk_cond_wait(&inbox->changed, &inbox->mutex);
        else if (timeout_ms == 0 ||
                 !ftk_cond_wait_until(&inbox->changed, &inbox->mutex, deadline_ns))
            break;
    }
    if (inbox->taken < inbox->posted) {
        inbox->lent = inbox->ring[inbox->taken++ % KILN_INBOX_MAX];
        inbox->lent.event.text = inbox->lent.text;
        inbox->lent.event.name = inbox->lent.name;
        *event_out = &inbox->lent.event;
        *level_out = inbox->lent.level;
    } else if (inbox->is_ended) {
        rc = FTK_FAIL(FTK_NOTFOUND, "the inbox is closed and empty");
    } else {
        rc = FTK_FAIL(FTK_TIMEOUT, "no message arrived in the inbox within %u ms", timeout_ms);
    }
    ftk_mutex_unlock(&inbox->mutex);
    return rc;
}

void
kiln_inbox_end(kiln_inbox *inbox)
{
    ftk_mutex_lock(&inbox->mutex);
    inbox->is_ended = true;
    ftk_cond_signal(&inbox->changed);
    ftk_mutex_unlock(&inbox->mutex);
}

void
kiln_inbox_free(kiln_inbox *inbox)
{
    if (inbox == NULL)
        return;
    ftk_cond_release(&inbox->changed);
    ftk_mutex_release(&inbox->mutex);
    ftk_free(inbox);
}
