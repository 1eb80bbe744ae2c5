/* SPDX-License-Identifier: Apache-2.0 */
/* replication/machine/machine_text.c -- words, integers, patterns and hashes of byte strings. */
#include "replication/machine/machine_internal.h"

/* OpenSSL 3 deprecates SHA256_Init in favour of EVP, which allocates and depends on the system's
 * configuration.  A replicated command must not fail on one replica only. */
#define OPENSSL_API_COMPAT 10101
#include <openssl/sha.h>

static uint8_t
small(uint8_t letter, bool any_case)
{
    return any_case && letter >= 'A' && letter <= 'Z' ? (uint8_t)(letter + ('a' - 'A')) : letter;
}

bool
text__is(struct ftk_span text, const char *word)
{
    for (size_t n = 0; n < text.size; n++)
        if (word[n] == '\0' || small(text.bytes[n], true) != (uint8_t)word[n])
            return false;
    return word[text.size] == '\0';
}

bool
text__integer(struct ftk_span text, int64_t *number_out)
{
    bool negative = text.size > 0 && text.bytes[0] == '-';
    size_t digits = text.size - negative;
    uint64_t magnitude = 0;

    /* Nineteen digits hold every int64_t, and cannot overflow a uint64_t. */
    if (digits == 0 || digits > 19 || (text.bytes[negative] == '0' && text.size > 1))
        return false;
    for (size_t n = negative; n < text.size; n++) {
        if (text.bytes[n] < '0' || text.bytes[n] > '9')
            return false;
        magnitude = magnitude * 10 + (uint64_t)(text.bytes[n] - '0');
    }
    if (magnitude > (uint64_t)INT64_MAX + negative)
        return false;
    *number_out = negative ? -(int64_t)(magnitude - 1) - 1 : (int64_t)magnitude;
    return true;
}

/* ---- slots ---- */

/* CRC-16/XMODEM, x^16 + x^12 + x^5 + 1, a byte at a time without a table. */
static uint16_t
crc16(const uint8_t *bytes, size_t size)
{
    uint32_t crc = 0;

    for (size_t n = 0; n < size; n++) {
        uint32_t x = (crc >> 8) ^ bytes[n];

        x ^= x >> 4;
        crc = ((crc << 8) ^ (x << 12) ^ (x << 5) ^ x) & 0xffff;
    }
    return (uint16_t)crc;
}

uint32_t
request_slot(struct ftk_span key)
{
    const uint8_t *open = key.size > 0 ? memchr(key.bytes, '{', key.size) : NULL;
    const uint8_t *close = open ? memchr(open, '}', key.size - (size_t)(open - key.bytes)) : NULL;

    if (close != NULL && close > open + 1)
        key = (struct ftk_span){open + 1, (size_t)(close - open - 1)};
    return crc16(key.bytes, key.size) % REQUEST_SLOTS;
}

/* ---- patterns ---- */

/* *at is behind the '['; it is left behind the ']', or at the end of a class that lacks one. */
static bool
class_matches(struct ftk_span pattern, size_t *at, uint8_t letter, bool any_case)
{
    bool negated = *at < pattern.size && pattern.bytes[*at] == '^', matches = false;

    for (*at += negated; *at < pattern.size;) {
        const uint8_t *next = pattern.bytes + *at;
        size_t left = pattern.size - *at;
        uint8_t low = next[0], high = next[0];

        if (next[0] == ']') {
            *at += 1;
            break;
        }
        if (next[0] == '\\' && left >= 2) {
            low = high = next[1];
            *at += 2;
        } else if (left >= 3 && next[1] == '-') {
            high = next[2];
            *at += 3;
        } else {
            *at += 1;
        }
        low = small(low, any_case);
        high = small(high, any_case);
        matches |= low <= high ? letter >= low && letter <= high : letter >= high && letter <= low;
    }
    return matches != negated;
}

static bool
element_matches(struct ftk_span pattern, size_t *at, uint8_t letter, bool any_case)
{
    uint8_t first = pattern.bytes[(*at)++];

    if (first == '?')
        return true;
    if (first == '[')
        return class_matches(pattern, at, letter, any_case);
    if (first == '\\' && *at < pattern.size)
        first = pattern.bytes[(*at)++];
    return small(first, any_case) == letter;
}

/* Each element but the star takes one letter, so only the last star ever needs another try. */
bool
text__glob(struct ftk_span pattern, struct ftk_span text, bool any_case, uint64_t *steps)
{
    size_t at = 0, taken = 0, star_at = 0, star_taken = 0;

    while (*steps > 0) {
        size_t before = at;
        bool matches;

        if (at < pattern.size && pattern.bytes[at] == '*') {
            star_at = ++at;
            star_taken = taken;
            *steps -= 1;
            if (at == pattern.size)
                return true;
            continue;
        }
        if (taken == text.size)
            return at == pattern.size;
        matches = at < pattern.size &&
                  element_matches(pattern, &at, small(text.bytes[taken], any_case), any_case);
        machine__lower(steps, at > before ? at - before : 1);
        if (matches) {
            taken++;
        } else if (star_at > 0) {
            at = star_at;
            taken = ++star_taken;
        } else {
            break;
        }
    }
    return false;
}

bool
request_glob(struct ftk_span pattern, struct ftk_span text, bool any_case)
{
    uint64_t steps = UINT64_MAX;

    return text__glob(pattern, text, any_case, &steps);
}

/* Long keys are stored under their SHA-256, so a client cannot make two of them collide. */
void
text__sha256(struct ftk_span text, uint8_t digest_out[KEY_DIGEST_BYTES])
{
    SHA256_CTX context;
    bool done = SHA256_Init(&context) && SHA256_Update(&context, text.bytes, text.size) &&
                SHA256_Final(digest_out, &context);

    static_assert(KEY_DIGEST_BYTES == SHA256_DIGEST_LENGTH, "the stored digest is complete");
    FTK_ASSERT(done);
}
