/* SPDX-License-Identifier: Apache-2.0 */
/* tests/bench/storage/storagebench.h -- what the parts of storagebench share.  See README.md. */
#ifndef STORAGEBENCH_H
#define STORAGEBENCH_H

#include <stddef.h>
#include <stdint.h>

enum { KEY_BYTES_MAX = 255, SECRET_BYTES = 32 };

struct pair {
    const char *key, *value;
    uint32_t key_size, value_size;
};

/* A data set in memory, in the order of its load.  Its keys are distinct. */
struct set {
    struct pair *pairs;
    size_t count, capacity;
    uint64_t bytes; /* of all keys and values */
};

/* Returns false if apt has no list.  `bytes_max` cuts it short. */
bool set_packages(struct set *set_out, uint64_t bytes_max);
void set_logs(struct set *set_out, uint64_t bytes);
void set_orders(struct set *set_out, uint64_t bytes);
void set_release(struct set *set);
uint64_t random_next(uint64_t *state);

enum variant { PLAIN, ZSTD, ZSTD_DICTIONARY, LZ4, ENCRYPTED };

struct opening {
    const char *dir;
    enum variant variant;
    uint64_t cache_bytes;
    bool durable;  /* each commit is synced */
    bool buffered; /* reads may come from the operating system's cache */
};

/* A store is what `open` returns.  Every error ends the program. */
struct engine {
    const char *data_suffix; /* of the files that count as its size; the log does not */
    void *(*open)(const struct opening *opening);
    void (*commit)(void *store, const struct pair *pairs, size_t count);
    /* Make everything durable, and wait for the work that the load has left to other threads. */
    void (*finish)(void *store);
    void (*compact)(void *store);
    /* Begin or end a read transaction, if the engine has any. */
    void (*reading)(void *store, bool begins);
    /* Returns value_hash of the value. */
    uint64_t (*get)(void *store, const char *key, size_t key_size);
    void (*close)(void *store);
};

extern const struct engine engine_kiln, engine_rocksdb, engine_sqlcipher;
const char *sqlcipher_version(void);

uint64_t value_hash(const void *value, size_t size);
void *must_allocate(void *old, size_t size);
[[noreturn]] void die(const char *format, ...) __attribute__((format(printf, 1, 2)));

#endif
