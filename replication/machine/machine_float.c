/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/machine/machine_float.c -- the arithmetic of INCRBYFLOAT, in integers.
 *
 * Redis adds in `long double`, which is another type on each processor, and replicas must agree.
 * This is the 80-bit format of x86 (64 bits of mantissa, rounding to nearest and ties to even) with
 * the syntax of strtold and the output of "%.17Lf": every replica answers as Redis does on x86.
 */
#include "replication/machine/machine_internal.h"

enum {
    EXPONENT_MIN = -16445, /* of the smallest number's only bit */
    EXPONENT_END = 16384,  /* every finite number is below 2 to this */
    DECIMAL_MIN = -4952,   /* powers of ten beyond which a number is surely out of range */
    DECIMAL_MAX = 4934,
    DECIMALS = 17,
    BILLION = 1000000000,
    /* The largest is a text of digits alone, with 4 bits more for each power of ten that it is
     * then divided by. */
    BIG_WORDS = (4 * FLOAT_TEXT_MAX + 4 * (FLOAT_TEXT_MAX - DECIMAL_MIN) + 128) / 32,
};

struct number {
    bool negative, infinite;
    uint64_t mantissa;
    int64_t exponent; /* of two */
};

/* ---- natural numbers of any size ---- */

struct big {
    uint64_t *work;
    size_t count; /* the highest word is not 0 */
    uint32_t words[BIG_WORDS];
};

static void
big_trim(struct big *big)
{
    while (big->count > 0 && big->words[big->count - 1] == 0)
        big->count--;
}

static void
big_multiply_add(struct big *big, uint32_t factor, uint32_t addend)
{
    uint64_t carry = addend;

    for (size_t n = 0; n < big->count; n++, carry >>= 32) {
        carry += (uint64_t)big->words[n] * factor;
        big->words[n] = (uint32_t)carry;
    }
    FTK_ASSERT(big->count < BIG_WORDS);
    if (carry != 0)
        big->words[big->count++] = (uint32_t)carry;
    *big->work += 4 * big->count;
}

/* Returns the remainder. */
static uint32_t
big_divide(struct big *big, uint32_t divisor)
{
    uint64_t rest = 0;

    for (size_t n = big->count; n-- > 0; rest %= divisor) {
        rest = rest << 32 | big->words[n];
        big->words[n] = (uint32_t)(rest / divisor);
    }
    *big->work += 16 * big->count;
    big_trim(big);
    return (uint32_t)rest;
}

static void
big_shift(struct big *big, int64_t bits)
{
    size_t words = (size_t)bits / 32;

    FTK_ASSERT(bits >= 0 && big->count + words < BIG_WORDS);
    memmove(big->words + words, big->words, 4 * big->count);
    memset(big->words, 0, 4 * words);
    big->count += words;
    big_multiply_add(big, 1u << bits % 32, 0);
    big_trim(big);
}

static void
big_set(struct big *big, uint64_t value)
{
    big->words[0] = (uint32_t)value;
    big->words[1] = (uint32_t)(value >> 32);
    big->count = 2;
    big_trim(big);
}

static uint32_t
big_word(const struct big *big, size_t n)
{
    return n < big->count ? big->words[n] : 0;
}

static int64_t
big_bits(const struct big *big)
{
    return big->count == 0 ? 0
                           : 32 * (int64_t)big->count - __builtin_clz(big->words[big->count - 1]);
}

/* Divides by 2 to the `bits` and rounds; `inexact`: the true number is a little above this one. */
static void
big_round(struct big *big, int64_t bits, bool inexact)
{
    size_t words = (size_t)bits / 32, half_at = (size_t)(bits - 1) / 32;
    uint32_t half_bit = 1u << (bits - 1) % 32;
    bool half = (big_word(big, half_at) & half_bit) != 0;

    inexact |= (big_word(big, half_at) & (half_bit - 1)) != 0;
    for (size_t n = 0; n < half_at && n < big->count; n++)
        inexact |= big->words[n] != 0;
    words = machine__min(words, big->count);
    big->count -= words;
    memmove(big->words, big->words + words, 4 * big->count);
    big_divide(big, 1u << bits % 32);
    if (half && (inexact || big_word(big, 0) % 2 == 1))
        big_multiply_add(big, 1, 1);
}

/* Leaves |a + b| or |a - b| in a; true: the difference was negative. */
static bool
big_add(struct big *a, const struct big *b, bool subtract)
{
    size_t count = (a->count > b->count ? a->count : b->count) + 1, top = count;
    int64_t carry = 0;
    bool below;

    FTK_ASSERT(count <= BIG_WORDS);
    while (top > 0 && big_word(a, top) == big_word(b, top))
        top--;
    below = subtract && big_word(a, top) < big_word(b, top);
    for (size_t n = 0; n < count; n++) {
        int64_t x = big_word(a, n), y = big_word(b, n);

        carry += !subtract ? x + y : below ? y - x : x - y;
        a->words[n] = (uint32_t)carry;
        carry = (carry - a->words[n]) / (INT64_C(1) << 32);
    }
    a->count = count;
    big_trim(a);
    return below;
}

/* ---- numbers ---- */

/* The number nearest to big * 2^exponent, without its sign. */
static struct number
number_of(struct big *big, int64_t exponent, bool inexact)
{
    int64_t drop = big_bits(big) - 64;

    if (drop < EXPONENT_MIN - exponent)
        drop = EXPONENT_MIN - exponent;
    if (drop > 0) {
        big_round(big, drop, inexact);
        exponent += drop;
    }
    if (big_bits(big) > 64) {
        big_divide(big, 2);
        exponent++;
    }
    if (big->count == 0)
        return (struct number){0};
    return (struct number){.infinite = big_bits(big) + exponent > EXPONENT_END,
                           .mantissa = (uint64_t)big_word(big, 1) << 32 | big_word(big, 0),
                           .exponent = exponent};
}

static uint32_t
ten_to(int64_t power)
{
    uint32_t result = 1;

    for (int64_t n = 0; n < power && n < 9; n++)
        result *= 10;
    return result;
}

static struct number
number_of_decimal(struct big *big, int64_t power)
{
    int64_t shift = power < 0 ? 66 - 4 * power : 0;
    bool inexact = false;

    big_shift(big, shift);
    for (int64_t left = power; left > 0; left -= 9)
        big_multiply_add(big, ten_to(left), 0);
    for (int64_t left = -power; left > 0; left -= 9)
        inexact |= big_divide(big, ten_to(left)) != 0;
    return number_of(big, -shift, inexact);
}

/* ---- text ---- */

/* Takes the next byte if it is this one, or its capital. */
static bool
take(struct ftk_reader *text, const char *letter)
{
    if (text->left.size == 0 || !text__is((struct ftk_span){text->left.bytes, 1}, letter))
        return false;
    ftk_reader_u8(text);
    return true;
}

static bool
take_sign(struct ftk_reader *text)
{
    return !take(text, "+") && take(text, "-");
}

static bool
take_digit(struct ftk_reader *text, uint32_t base, uint32_t *digit_out)
{
    uint32_t byte = text->left.size > 0 ? text->left.bytes[0] : 0;

    *digit_out = byte - '0' < 10 ? byte - '0' : (byte | 0x20) - 'a' < 6 ? (byte | 0x20) - 87 : base;
    return *digit_out < base && ftk_reader_u8(text) != 0;
}

static bool
take_exponent(struct ftk_reader *text, int64_t *exponent_out)
{
    bool negative = take_sign(text), any = false;
    uint32_t digit;

    for (*exponent_out = 0; take_digit(text, 10, &digit); any = true)
        if (*exponent_out < 1000000) /* out of range whatever the digits before it */
            *exponent_out = *exponent_out * 10 + digit;
    if (negative)
        *exponent_out = -*exponent_out;
    return any;
}

/* A number without a sign; false also for one that is out of range. */
static bool
magnitude_parse(struct ftk_reader *text, struct big *big, struct number *number_out)
{
    bool hex = text->left.size > 2 && text__is((struct ftk_span){text->left.bytes, 2}, "0x");
    int64_t digits = 0, significant = 0, fraction = 0, exponent = 0;
    uint32_t base = hex ? 16 : 10, digit;

    ftk_reader_span(text, hex ? 2 : 0);
    big_set(big, 0);
    for (int point = 0; point == 0 || (point == 1 && take(text, ".")); point++)
        for (; take_digit(text, base, &digit); digits++) {
            big_multiply_add(big, base, digit);
            significant += big->count > 0;
            fraction += point;
        }
    if (digits == 0 || (take(text, hex ? "p" : "e") && !take_exponent(text, &exponent)) ||
        !ftk_reader_ended(text))
        return false;
    *number_out = (struct number){0};
    if (big->count == 0)
        return true;
    exponent -= hex ? 4 * fraction : fraction;
    if (hex)
        *number_out = number_of(big, exponent, false);
    else if (significant + exponent >= DECIMAL_MIN && significant + exponent <= DECIMAL_MAX)
        *number_out = number_of_decimal(big, exponent);
    return number_out->mantissa != 0 && !number_out->infinite;
}

static bool
number_parse(struct ftk_span span, struct big *big, struct number *number_out)
{
    struct ftk_reader text = {.left = span};
    bool negative = take_sign(&text);

    *number_out = (struct number){.infinite = true};
    if (span.size > FLOAT_TEXT_MAX ||
        !(text__is(text.left, "inf") || text__is(text.left, "infinity") ||
          magnitude_parse(&text, big, number_out)))
        return false;
    number_out->negative = negative;
    return true;
}

/* With seventeen decimals, less the zeros at their end. */
static struct ftk_span
number_print(const struct number *number, struct big *big, uint8_t room[FLOAT_TEXT_MAX])
{
    uint8_t *end = room + FLOAT_TEXT_MAX, *at = end, *point = end - DECIMALS - 1;
    bool negative;

    big_set(big, number->mantissa);
    big_multiply_add(big, BILLION, 0);
    big_multiply_add(big, ten_to(DECIMALS - 9), 0);
    if (number->exponent >= 0)
        big_shift(big, number->exponent);
    else
        big_round(big, -number->exponent, false);
    negative = number->negative && big->count > 0;
    while (big->count > 0 || at >= point) {
        uint32_t group = big_divide(big, BILLION);

        for (int n = 0; n < 9; n++, group /= 10) {
            if (at - 1 == point)
                *--at = '.';
            *--at = (uint8_t)('0' + group % 10);
        }
    }
    FTK_ASSERT(at > room);
    while (*at == '0' && at + 1 < point)
        at++;
    while (end[-1] == '0')
        end--;
    if (negative)
        *--at = '-';
    return (struct ftk_span){at, (size_t)(end - at) - (end - 1 == point)};
}

const char *
float__add(struct ftk_span a, struct ftk_span b, uint8_t room[FLOAT_TEXT_MAX],
           struct ftk_span *sum_out, uint64_t *work)
{
    struct number x, y, sum;
    struct big left, right;
    int64_t exponent;
    bool below;

    left.work = right.work = work;
    if (!number_parse(a, &left, &x) || !number_parse(b, &left, &y))
        return "value is not a valid float";
    sum.infinite = x.infinite || y.infinite;
    if (!sum.infinite) {
        exponent = x.exponent < y.exponent ? x.exponent : y.exponent;
        big_set(&left, x.mantissa);
        big_shift(&left, x.exponent - exponent);
        big_set(&right, y.mantissa);
        big_shift(&right, y.exponent - exponent);
        below = big_add(&left, &right, x.negative != y.negative);
        sum = number_of(&left, exponent, false);
        sum.negative = x.negative != below;
    }
    if (sum.infinite)
        return "increment would produce NaN or Infinity";
    *sum_out = number_print(&sum, &left, room);
    return NULL;
}
