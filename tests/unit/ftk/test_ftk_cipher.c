/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/ftk/test_ftk_cipher.c -- XAES-256-GCM, and where its keys lie in memory. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/cipher.h"
#include "ftk/thread.h"
#include "tests/support/test.h"

enum { TRAILER = FTK_CIPHER_TRAILER_BYTES };

static struct ftk_span
span_of(const char *text)
{
    return (struct ftk_span){(const uint8_t *)text, strlen(text)};
}

/* Gives the halves of the specification's nonce in the order in which a cipher draws them. */
static void
nonce_fill(void *context, void *memory, size_t size)
{
    unsigned *calls = context;

    FTK_ASSERT(size == FTK_CIPHER_NONCE_BYTES / 2);
    memcpy(memory, (*calls)++ == 0 ? "MNOPQRSTUVWX" : "ABCDEFGHIJKL", size);
}

static void
vector_check(uint8_t key_byte, const char *context, const char *wanted)
{
    const struct ftk_span plain = span_of("XAES-256-GCM");
    uint8_t key[FTK_CIPHER_KEY_BYTES], message[12 + TRAILER];
    char got[2 * (12 + FTK_CIPHER_TAG_BYTES) + 1];
    struct ftk_cipher *cipher;
    unsigned calls = 0;

    memset(key, key_byte, sizeof(key));
    REQUIRE_OK(ftk_cipher_open(key, &cipher));
    ftk_random_system_use(nonce_fill, &calls);
    ftk_cipher_encrypt(cipher, NULL, span_of(context), plain, message);
    ftk_random_system_use(NULL, NULL);
    CHECK_MEM(message + 12, "ABCDEFGHIJKLMNOPQRSTUVWX", FTK_CIPHER_NONCE_BYTES);
    for (size_t i = 0; i < 12 + FTK_CIPHER_TAG_BYTES; i++)
        (void)snprintf(got + 2 * i, 3, "%02x", message[i < 12 ? i : i + FTK_CIPHER_NONCE_BYTES]);
    CHECK_STR(got, wanted);
    CHECK(ftk_cipher_decrypt(cipher, span_of(context), (struct ftk_span){message, sizeof(message)},
                             message));
    CHECK_MEM(message, plain.bytes, plain.size);
    ftk_cipher_close(cipher);
}

/* The two vectors of c2sp.org/XAES-256-GCM take the two branches of the subkey's derivation. */
static void
it_agrees_with_the_specification(void)
{
    vector_check(1, "", "ce546ef63c9cc60765923609b33a9a1974e96e52daf2fcf7075e2271");
    vector_check(3, "c2sp.org/XAES-256-GCM",
                 "986ec1832593df5443a179437fd083bf3fdb41abd740a21f71eb769d");
}

static void
any_change_is_refused_and_gives_zeros(void)
{
    const struct ftk_span plain = span_of("twenty bytes of text");
    uint8_t message[20 + TRAILER], out[20], zeros[20] = {0};
    const struct ftk_span whole = {message, sizeof(message)};
    struct ftk_cipher *cipher, *other;

    REQUIRE_OK(ftk_cipher_open(NULL, &cipher));
    REQUIRE_OK(ftk_cipher_open(NULL, &other));
    ftk_cipher_encrypt(cipher, NULL, span_of("here"), plain, message);
    for (size_t bit = 0; bit < 8 * sizeof(message); bit++) {
        message[bit / 8] ^= (uint8_t)(1 << bit % 8);
        CHECK(!ftk_cipher_decrypt(cipher, span_of("here"), whole, out));
        CHECK_MEM(out, zeros, sizeof(out));
        message[bit / 8] ^= (uint8_t)(1 << bit % 8);
    }
    CHECK(!ftk_cipher_decrypt(cipher, span_of("there"), whole, out));
    CHECK(!ftk_cipher_decrypt(other, span_of("here"), whole, out));
    CHECK(
        !ftk_cipher_decrypt(cipher, span_of("here"), (struct ftk_span){message, TRAILER - 1}, out));
    CHECK(ftk_cipher_decrypt(cipher, span_of("here"), whole, out));
    ftk_cipher_close(other);
    ftk_cipher_close(cipher);
}

enum { THREADS = 4, MESSAGES = 2000 };

struct worker {
    struct ftk_cipher *cipher;
    uint8_t (*nonces)[FTK_CIPHER_NONCE_BYTES];
    unsigned failures;
};

static void
worker_run(void *context)
{
    struct worker *worker = context;
    struct ftk_nonces series = {0};

    for (uint64_t i = 0; i < MESSAGES; i++) {
        uint8_t message[8 + TRAILER];

        ftk_put_le64(message, i);
        ftk_cipher_encrypt(worker->cipher, i % 2 ? &series : NULL, span_of("c"),
                           (struct ftk_span){message, 8}, message);
        memcpy(worker->nonces[i], message + 8, FTK_CIPHER_NONCE_BYTES);
        worker->failures +=
            !ftk_cipher_decrypt(worker->cipher, span_of("c"),
                                (struct ftk_span){message, sizeof(message)}, message) ||
            ftk_get_le64(message) != i;
    }
}

static int
nonce_order(const void *a, const void *b)
{
    return memcmp(a, b, FTK_CIPHER_NONCE_BYTES);
}

static void
threads_share_a_cipher_and_repeat_no_nonce(void)
{
    static uint8_t nonces[THREADS * MESSAGES][FTK_CIPHER_NONCE_BYTES];
    struct ftk_thread threads[THREADS] = {0};
    struct worker workers[THREADS];
    struct ftk_cipher *cipher;

    REQUIRE_OK(ftk_cipher_open(NULL, &cipher));
    for (size_t i = 0; i < THREADS; i++) {
        workers[i] = (struct worker){cipher, nonces + i * MESSAGES, 0};
        REQUIRE_OK(ftk_thread_start(&threads[i], "cipher", worker_run, &workers[i]));
    }
    for (size_t i = 0; i < THREADS; i++) {
        ftk_thread_join(&threads[i]);
        CHECK_EQ(workers[i].failures, 0);
    }
    qsort(nonces, (size_t)THREADS * MESSAGES, sizeof(nonces[0]), nonce_order);
    for (size_t i = 1; i < (size_t)THREADS * MESSAGES; i++)
        REQUIRE(nonce_order(nonces[i - 1], nonces[i]) != 0);
    ftk_cipher_close(cipher);
}

/* The key is never whole in this file's own memory: each byte is computed when it is needed. */
static uint8_t
key_byte(size_t i)
{
    return (uint8_t)(ftk_random_at(test_seed(), i) | 1);
}

__attribute__((no_sanitize("address", "thread"))) static size_t
key_count(const volatile uint8_t *from, const volatile uint8_t *end)
{
    const uint8_t first = key_byte(0);
    size_t count = 0;

    for (; from + FTK_CIPHER_KEY_BYTES / 2 <= end; from++) {
        size_t i = 0;

        while (*from == first && i < FTK_CIPHER_KEY_BYTES / 2 && from[i] == key_byte(i))
            i++;
        count += i == FTK_CIPHER_KEY_BYTES / 2;
    }
    return count;
}

/* Count the key in writable mappings that a core dump has, and in those that it leaves out. */
static void
mappings_search(size_t *dumped_out, size_t *hidden_out)
{
    FILE *maps = fopen("/proc/self/smaps", "re");
    uintptr_t from = 0, end = 0;
    bool writable = false;
    char line[512], *rest;

    *dumped_out = *hidden_out = 0;
    REQUIRE(maps != NULL);
    while (fgets(line, sizeof(line), maps) != NULL) {
        const uintptr_t number = strtoull(line, &rest, 16);

        if (*rest == '-') {
            from = number;
            end = strtoull(rest + 1, &rest, 16);
            writable = strncmp(rest, " rw", 3) == 0;
        } else if (strncmp(line, "VmFlags:", 8) == 0 && writable && end - from <= 64 << 20) {
            *(strstr(line, " dd") != NULL ? hidden_out : dumped_out) +=
                key_count((const uint8_t *)from, (const uint8_t *)end);
        }
    }
    (void)fclose(maps);
}

static void
a_core_dump_would_not_have_the_key(void)
{
    uint8_t message[64 + TRAILER] = {0}, wrapped[FTK_CIPHER_WRAPPED_BYTES];
    struct ftk_cipher *cipher, *outer, *unwrapped;
    volatile uint8_t *key;
    size_t dumped, hidden;

    REQUIRE_OK(ftk_secret_alloc(FTK_CIPHER_KEY_BYTES, (void **)(uintptr_t)&key));
    for (size_t i = 0; i < FTK_CIPHER_KEY_BYTES; i++)
        key[i] = key_byte(i);
    REQUIRE_OK(ftk_cipher_open((const uint8_t *)(uintptr_t)key, &cipher));
    ftk_secret_free((void *)(uintptr_t)key, FTK_CIPHER_KEY_BYTES);
    ftk_cipher_encrypt(cipher, NULL, span_of("c"), (struct ftk_span){message, 64}, message);
    REQUIRE_OK(ftk_cipher_open(NULL, &outer));
    ftk_cipher_wrap(outer, span_of("k"), cipher, wrapped);
    REQUIRE_OK(ftk_cipher_unwrap(outer, span_of("k"), wrapped, &unwrapped));
    CHECK(ftk_cipher_decrypt(unwrapped, span_of("c"), (struct ftk_span){message, sizeof(message)},
                             message));
    mappings_search(&dumped, &hidden);
    CHECK_EQ(dumped, 0);
    CHECK(hidden >= 4 || TEST_SLOWDOWN > 1); /* each cipher has the key, and AES its expansion */
    ftk_cipher_close(unwrapped);
    ftk_cipher_close(outer);
    ftk_cipher_close(cipher);
    mappings_search(&dumped, &hidden);
    CHECK_EQ(dumped + hidden, 0);
}

TEST_MAIN("ftk_cipher", TEST(it_agrees_with_the_specification),
          TEST(any_change_is_refused_and_gives_zeros),
          TEST(threads_share_a_cipher_and_repeat_no_nonce),
          TEST(a_core_dump_would_not_have_the_key))
