/* SPDX-License-Identifier: Apache-2.0 */
/* tests/bench/sharing/sharebench.h -- one connection of a process to each engine. */
#ifndef SHAREBENCH_H
#define SHAREBENCH_H

#include <stdint.h>

#include "kiln.h"

enum { KEY_BYTES = 16, VALUE_BYTES = 100, CACHE_BYTES = 64 << 20 };

/* Every call ends the process if it fails. */
struct engine {
    const char *name;
    void (*open)(const char *path, bool durable);
    void (*begin)(void);
    void (*get)(const uint8_t *key); /* it must exist */
    void (*put)(const uint8_t *key, const uint8_t *value);
    void (*commit)(void);
    void (*close)(void);
};
extern const struct engine engine_kiln, engine_sqlite, engine_lmdb;

/* Of engine_kiln. */
extern uint32_t bench_flags; /* for the next open, beside KILN_CREATE */
extern kiln_db *bench_db;
extern kiln_coll bench_coll;

#define MUST(call) bench_check((int)(call), #call)
void bench_check(int status, const char *call);

#endif
