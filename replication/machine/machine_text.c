/* SPDX-License-Identifier: Apache-2.0 */
/* replication/machine/machine_text.c -- words, integers, patterns and hashes of byte strings. */
#include "replication/machine/machine_internal.h"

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

/* ---- SHA-256 (FIPS 180-4): nobody can make two long keys that are stored as one ---- */

static const uint32_t sha_constants[64] = {
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
    0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
    0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
    0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
    0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
    0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
    0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
    0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2,
};

static uint32_t
rotate(uint32_t word, unsigned by)
{
    return word >> by | word << (32 - by);
}

static void
sha_block(uint32_t state[8], const uint8_t block[64])
{
    uint32_t w[64], v[8];

    for (size_t t = 0; t < 16; t++)
        w[t] = ftk_get_be32(block + 4 * t);
    for (size_t t = 16; t < 64; t++)
        w[t] = w[t - 16] + (rotate(w[t - 15], 7) ^ rotate(w[t - 15], 18) ^ w[t - 15] >> 3) +
               w[t - 7] + (rotate(w[t - 2], 17) ^ rotate(w[t - 2], 19) ^ w[t - 2] >> 10);
    memcpy(v, state, sizeof(v));
    for (size_t t = 0; t < 64; t++) {
        uint32_t t1 = v[7] + (rotate(v[4], 6) ^ rotate(v[4], 11) ^ rotate(v[4], 25)) +
                      ((v[4] & v[5]) ^ (~v[4] & v[6])) + sha_constants[t] + w[t];
        uint32_t t2 = (rotate(v[0], 2) ^ rotate(v[0], 13) ^ rotate(v[0], 22)) +
                      ((v[0] & v[1]) ^ (v[0] & v[2]) ^ (v[1] & v[2]));

        memcpy(v, (uint32_t[8]){t1 + t2, v[0], v[1], v[2], v[3] + t1, v[4], v[5], v[6]}, sizeof(v));
    }
    for (size_t n = 0; n < 8; n++)
        state[n] += v[n];
}

void
text__sha256(struct ftk_span text, uint8_t digest_out[KEY_DIGEST_BYTES])
{
    uint32_t state[8] = {0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a,
                         0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19};
    uint8_t end[128] = {0};
    size_t left = text.size % 64, end_size = left < 56 ? 64 : 128;

    for (size_t at = 0; at + 64 <= text.size; at += 64)
        sha_block(state, text.bytes + at);
    memcpy(end, text.bytes + text.size - left, left);
    end[left] = 0x80;
    ftk_put_be64(end + end_size - 8, (uint64_t)text.size * 8);
    for (size_t at = 0; at < end_size; at += 64)
        sha_block(state, end + at);
    for (size_t n = 0; n < 8; n++)
        ftk_put_be32(digest_out + 4 * n, state[n]);
}
