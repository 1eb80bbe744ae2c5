/* SPDX-License-Identifier: Apache-2.0 */
/* tests/support/compress_testing.h -- values that compress like real text, and small helpers. */
#ifndef TESTS_SUPPORT_COMPRESS_TESTING_H
#define TESTS_SUPPORT_COMPRESS_TESTING_H

#include <string.h>

#include "ftk/random.h"
#include "kiln.h"

/* Phrases from a fixed list of 200.  A short text shrinks only with a dictionary. */
static inline void
compress_text(uint64_t seed, uint8_t *to, size_t size)
{
    enum { PHRASES = 200, PHRASE_BYTES = 24 };

    for (size_t at = 0; at < size; at += PHRASE_BYTES) {
        const uint64_t phrase = ftk_random_at(seed, at) % PHRASES;
        uint64_t words[PHRASE_BYTES / 8];

        for (size_t i = 0; i < PHRASE_BYTES / 8; i++)
            words[i] = (ftk_random_at(phrase, i) & UINT64_C(0x3f3f3f3f3f3f3f3f)) +
                       UINT64_C(0x3030303030303030);
        memcpy(to + at, words, size - at < PHRASE_BYTES ? size - at : PHRASE_BYTES);
    }
}

static inline void
compress_noise(uint64_t seed, uint8_t *to, size_t size)
{
    for (size_t at = 0; at < size; at += 8) {
        const uint64_t word = ftk_random_at(seed, at);

        memcpy(to + at, &word, size - at < 8 ? size - at : 8);
    }
}

/* For kiln_value_write: the context is a pointer to the next byte. */
static inline int
compress_stream_read(void *context, void *buffer, size_t size)
{
    const uint8_t **next = context;

    memcpy(buffer, *next, size);
    *next += size;
    return 0;
}

#endif
