/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kilnd/kilnd_log.c -- one buffer of lines is filled while the other is written. */
#include "utils/kilnd/kilnd_log.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/datetime.h"
#include "ftk/mem.h"
#include "ftk/thread.h"

#define LINE_BYTES 1024u
#define BUFFER_BYTES (128u << 10) /* about a thousand lines */
#define CLOSE_WAIT_NS UINT64_C(2000000000)

struct kilnd_log {
    int descriptor;
    struct ftk_thread thread;
    struct ftk_mutex mutex; /* guards all below, but for the buffer that is being written */
    struct ftk_cond changed;
    bool closing, ended;
    uint64_t dropped; /* lines behind those of the buffer that is being filled */
    unsigned filling;
    size_t size;
    char buffers[2][BUFFER_BYTES];
};

/* A text may hold what a stranger has sent: it must not forge a line or steer a terminal. */
static size_t
line_make(char line[LINE_BYTES], enum ftk_log_level level, const char *text)
{
    static const char *const levels[] = {"error", "warning", "info", "debug"};
    uint64_t ms = ftk_clock_wall_ns() / 1000000;
    time_t seconds = (time_t)(ms / 1000);
    struct tm utc = {0};
    size_t size;

    ftk_utc_civil(seconds, &utc);
    size = strftime(line, LINE_BYTES, "%Y-%m-%dT%H:%M:%S", &utc);
    size += (size_t)snprintf(line + size, LINE_BYTES - size, ".%03uZ %s: ", (unsigned)(ms % 1000),
                             levels[level]);
    for (; *text != '\0' && size < LINE_BYTES - 1; text++)
        line[size++] = (unsigned char)*text < ' ' || *text == '\x7f' ? '?' : *text;
    line[size++] = '\n';
    return size;
}

/* In whole lines of at most PIPE_BUF bytes, which no other process's lines can tear.  Errors lose
 * the lines: there is nowhere to tell of them. */
static void
lines_write(int descriptor, const char *bytes, size_t size)
{
    while (size > 0) {
        const char *end = memrchr(bytes, '\n', size < PIPE_BUF ? size : PIPE_BUF);
        ssize_t done;

        FTK_ASSERT(end != NULL);
        done = write(descriptor, bytes, (size_t)(end + 1 - bytes));
        if (done > 0) {
            bytes += done;
            size -= (size_t)done;
        } else if (done < 0 && errno == EAGAIN) {
            poll(&(struct pollfd){.fd = descriptor, .events = POLLOUT}, 1, -1);
        } else if (done == 0 || errno != EINTR) {
            return;
        }
    }
}

static void
dropped_write(int descriptor, uint64_t dropped)
{
    char text[80], line[LINE_BYTES];

    snprintf(text, sizeof(text), "%" PRIu64 " log lines were dropped: stderr was too slow",
             dropped);
    lines_write(descriptor, line, line_make(line, FTK_LOG_WARNING, text));
}

static void
log_run(void *context)
{
    struct kilnd_log *log = context;

    ftk_mutex_lock(&log->mutex);
    while (log->size > 0 || !log->closing) {
        const char *bytes = log->buffers[log->filling];
        uint64_t dropped = log->dropped;
        size_t size = log->size;

        if (size == 0) {
            ftk_cond_wait(&log->changed, &log->mutex);
            continue;
        }
        log->filling ^= 1;
        log->size = 0;
        log->dropped = 0;
        ftk_mutex_unlock(&log->mutex);
        lines_write(log->descriptor, bytes, size);
        if (dropped > 0)
            dropped_write(log->descriptor, dropped);
        ftk_mutex_lock(&log->mutex);
    }
    log->ended = true;
    ftk_cond_broadcast(&log->changed);
    ftk_mutex_unlock(&log->mutex);
}

void
kilnd_log_write(void *context, enum ftk_log_level level, const char *text)
{
    struct kilnd_log *log = context;
    char line[LINE_BYTES];
    size_t size = line_make(line, level, text);

    ftk_mutex_lock(&log->mutex);
    if (log->dropped > 0 || size > BUFFER_BYTES - log->size) {
        log->dropped++;
    } else {
        memcpy(log->buffers[log->filling] + log->size, line, size);
        log->size += size;
        ftk_cond_broadcast(&log->changed);
    }
    ftk_mutex_unlock(&log->mutex);
}

static void
log_free(struct kilnd_log *log)
{
    ftk_cond_release(&log->changed);
    ftk_mutex_release(&log->mutex);
    ftk_free(log);
}

ftk_status
kilnd_log_open(int descriptor, struct kilnd_log **log_out)
{
    struct kilnd_log *log;
    ftk_status rc;

    *log_out = NULL;
    tzset(); /* the first conversion of a time reads a file */
    FTK_TRY(FTK_NEW(&log));
    log->descriptor = descriptor;
    ftk_mutex_init(&log->mutex);
    ftk_cond_init(&log->changed);
    rc = ftk_thread_start(&log->thread, "kilnd-stderr", log_run, log);
    if (rc == FTK_OK)
        *log_out = log;
    else
        log_free(log);
out:
    return rc;
}

bool
kilnd_log_close(struct kilnd_log *log)
{
    uint64_t deadline_ns = ftk_clock_ns() + CLOSE_WAIT_NS;
    bool ended;

    ftk_mutex_lock(&log->mutex);
    log->closing = true;
    ftk_cond_broadcast(&log->changed);
    while (!log->ended && ftk_cond_wait_until(&log->changed, &log->mutex, deadline_ns))
        continue;
    ended = log->ended;
    ftk_mutex_unlock(&log->mutex);
    if (ended) {
        ftk_thread_join(&log->thread);
        log_free(log);
    }
    return ended;
}
