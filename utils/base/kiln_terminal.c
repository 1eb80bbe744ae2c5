/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_terminal.c -- see kiln_terminal.h. */
#include "utils/base/kiln_terminal.h"

#include <signal.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

#include "utils/base/kiln_streams.h"

#include "ftk/text.h"

/* ---- the guard ------------------------------------------------------------------------------- */

/* Bytes of the character at `at`; 0: it is none, or a control of C0 or C1. */
static size_t
printable_bytes(const char *at)
{
    unsigned char first = (unsigned char)at[0];

    if (first < 0x20 || first == 0x7f || (first == 0xc2 && (unsigned char)at[1] < 0xa0))
        return 0;
    return ftk_utf8_bytes(at);
}

bool
utils_is_printable(const char *text)
{
    for (size_t bytes; (bytes = printable_bytes(text)) > 0;)
        text += bytes;
    return *text == 0;
}

static void
begun_escape(struct utils_guard *guard)
{
    for (size_t i = 0; i < guard->begun_size; i++)
        fprintf(guard->terminal, "\\x%02x", (unsigned char)guard->begun[i]);
    guard->begun_size = 0;
}

/* A character may be spread over two writes, so its bytes are kept until it is whole. */
static void
byte_take(struct utils_guard *guard, char byte)
{
    bool passes = byte == '\n' || byte == '\t' || (byte == '\r' && guard->returns_pass);

    if ((byte & 0xc0) != 0x80)
        begun_escape(guard);
    guard->begun[guard->begun_size++] = byte;
    guard->begun[guard->begun_size] = 0;
    if (passes || printable_bytes(guard->begun) == guard->begun_size) {
        fputs(guard->begun, guard->terminal);
        guard->begun_size = 0;
    } else if ((byte & 0x80) == 0 || guard->begun_size == sizeof(guard->begun) - 1) {
        begun_escape(guard);
    }
}

/* Ctrl-C ends the output also in the middle of a long value; messages always pass. */
static ssize_t
guard_write(void *cookie, const char *bytes, size_t size)
{
    struct utils_guard *guard = cookie;

    for (size_t i = 0; i < size; i++) {
        if (utils_interrupted() && !guard->returns_pass)
            return 0;
        byte_take(guard, bytes[i]);
    }
    return fflush(guard->terminal) == 0 ? (ssize_t)size : 0;
}

void
utils_guard_begin(struct utils_guard *guard, FILE **stream)
{
    FILE *guarded;

    *guard = (struct utils_guard){.terminal = *stream, .returns_pass = stream == &stderr};
    if (!isatty(fileno(*stream)))
        return;
    guarded = fopencookie(guard, "w", (cookie_io_functions_t){.write = guard_write});
    if (guarded == NULL)
        return;
    setvbuf(guarded, NULL, guard->returns_pass ? _IONBF : _IOLBF, 0);
    guard->stream = stream;
    *stream = guarded;
}

void
utils_guard_end(struct utils_guard *guard)
{
    if (guard->stream == NULL)
        return;
    fclose(*guard->stream);
    *guard->stream = guard->terminal;
    guard->stream = NULL;
    begun_escape(guard);
    fflush(guard->terminal);
    clearerr(guard->terminal);
}

/* ---- interrupts ------------------------------------------------------------------------------ */

static atomic_bool interrupted;

static void
interrupt(int number)
{
    (void)number;
    interrupted = true;
}

void
utils_interrupt_catch(int number, bool once)
{
    struct sigaction action = {.sa_handler = interrupt, .sa_flags = once ? (int)SA_RESETHAND : 0};
    struct sigaction before;

    if (sigaction(number, NULL, &before) == 0 && before.sa_handler != SIG_IGN)
        sigaction(number, &action, NULL);
}

bool
utils_interrupted(void)
{
    return interrupted;
}

int
utils_interrupt_poll(void *context)
{
    (void)context;
    return utils_interrupted();
}

ftk_status
utils_interrupt_status(void)
{
    return utils_interrupted() ? FTK_FAIL(FTK_CANCELED, "interrupted") : FTK_OK;
}

void
utils_interrupt_forget(void)
{
    interrupted = false;
}

void
utils_endings_catch(void)
{
    utils_interrupt_catch(SIGINT, true);
    utils_interrupt_catch(SIGTERM, true);
    utils_interrupt_catch(SIGHUP, true);
}
