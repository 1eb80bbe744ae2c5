/* SPDX-License-Identifier: Apache-2.0 */
/* tests/bench/cluster/watchbench.h -- a system whose changes watchbench.c writes and reads. */
#ifndef WATCHBENCH_H
#define WATCHBENCH_H

#include <stddef.h>
#include <stdint.h>

enum { WATCH_KEY_BYTES = 12, WATCH_VALUE_BYTES = 128, WATCH_PUTS_MAX = 100 };

/* Each function ends the program if it fails.  A handle is for one thread. */
struct watch_system {
    void *(*writer_open)(const char *address);
    void (*commit)(void *writer, char (*keys)[WATCH_KEY_BYTES + 1], size_t count,
                   const char *value);
    /* It gets all later commits.  With `pauses` it receives nothing before the first `read`. */
    void *(*reader_open)(const char *address, bool pauses);
    /* Wait for changes.  Returns their number, and sets *ends if one has the key `last`. */
    uint64_t (*read)(void *reader, const char *last, bool *ends);
};

extern const struct watch_system watch_etcd;

__attribute__((noreturn)) void watch_fail(const char *what, const char *cause);

#endif
