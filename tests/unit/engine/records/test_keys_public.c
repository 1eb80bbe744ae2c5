/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/records/test_keys_public.c -- kiln_keys.h: tuples sort as their values, and
 * come back.
 */
#include <math.h>

#include "ftk/bytes.h"
#include "tests/support/record_testing.h"

enum { PARTS = 7, TEXT_MAX = 5 };

/* Part 0 is signed, then unsigned, double, bool, date-time, text, bytes. */
struct tuple {
    int64_t integer, time;
    uint64_t number;
    double real;
    bool flag;
    char texts[2][TEXT_MAX];
    size_t sizes[2];
};

#define ORDER(a, b) (((a) > (b)) - ((a) < (b)))

/* Of every length, and often the same. */
static uint64_t
bits_draw(struct ftk_random *random)
{
    uint64_t bits = ftk_random_next(random) >> ftk_random_below(random, 64);

    if (ftk_random_below(random, 4) != 0)
        return 1;
    return ftk_random_below(random, 2) ? bits : ~bits;
}

static struct tuple
tuple_draw(struct ftk_random *random)
{
    struct tuple tuple = {0};

    tuple.integer = (int64_t)bits_draw(random);
    tuple.number = bits_draw(random);
    tuple.real = (double)(int64_t)bits_draw(random) / 8;
    tuple.flag = bits_draw(random) & 1;
    tuple.time = (int64_t)bits_draw(random);
    for (unsigned t = 0; t < 2; t++) {
        tuple.sizes[t] = ftk_random_below(random, t == 0 ? 3 : TEXT_MAX + 1);
        for (size_t i = 0; i < tuple.sizes[t]; i++)
            tuple.texts[t][i] = "\0\1\2\3a\xff"[ftk_random_below(random, 5 + t)];
    }
    return tuple;
}

static int
tuple_order(const struct tuple *a, const struct tuple *b, const uint32_t *flags)
{
    const int orders[PARTS] = {
        ORDER(a->integer, b->integer),
        ORDER(a->number, b->number),
        ORDER(a->real, b->real),
        ORDER(a->flag, b->flag),
        ORDER(a->time, b->time),
        ftk_bytes_compare(a->texts[0], a->sizes[0], b->texts[0], b->sizes[0]),
        ftk_bytes_compare(a->texts[1], a->sizes[1], b->texts[1], b->sizes[1])};

    for (unsigned p = 0; p < PARTS; p++) {
        if (orders[p] != 0)
            return flags[p] == KILN_DESCENDING ? ORDER(0, orders[p]) : ORDER(orders[p], 0);
    }
    return 0;
}

static void
key_make(const struct tuple *tuple, const uint32_t *flags, kiln_key *key)
{
    kiln_key_clear(key);
    OK(kiln_key_int(key, tuple->integer, flags[0]));
    OK(kiln_key_uint(key, tuple->number, flags[1]));
    OK(kiln_key_double(key, tuple->real, flags[2]));
    OK(kiln_key_bool(key, tuple->flag, flags[3]));
    OK(kiln_key_datetime(key, tuple->time, flags[4]));
    OK(kiln_key_text(key, tuple->texts[0], tuple->sizes[0], flags[5]));
    OK(kiln_key_bytes(key, tuple->texts[1], tuple->sizes[1], flags[6]));
}

static struct tuple
key_read(const kiln_key *key, const uint32_t *flags)
{
    kiln_slice rest = {key->data, key->size};
    struct tuple tuple;
    bool more;

    OK(kiln_key_read_int(&rest, flags[0], &tuple.integer));
    OK(kiln_key_read_uint(&rest, flags[1], &tuple.number));
    OK(kiln_key_read_double(&rest, flags[2], &tuple.real));
    OK(kiln_key_read_bool(&rest, flags[3], &tuple.flag));
    OK(kiln_key_read_datetime(&rest, flags[4], &tuple.time));
    OK(kiln_key_read_text(&rest, flags[5], tuple.texts[0], TEXT_MAX, &tuple.sizes[0]));
    OK(kiln_key_read_bytes(&rest, flags[6], tuple.texts[1], TEXT_MAX, &tuple.sizes[1]));
    STATUS(kiln_key_read_bool(&rest, 0, &more), FTK_NOTFOUND);
    return tuple;
}

static int
key_order(const kiln_key *a, const kiln_key *b)
{
    return ORDER(ftk_bytes_compare(a->data, a->size, b->data, b->size), 0);
}

static void
tuples_sort_as_their_values_and_come_back(void)
{
    struct ftk_random random = test_random();

    for (uint64_t round = 0; round < test_rounds(50000); round++) {
        struct tuple a = tuple_draw(&random), b = tuple_draw(&random), back;
        kiln_key a_key, b_key;
        uint32_t flags[PARTS];
        for (unsigned p = 0; p < PARTS; p++)
            flags[p] = ftk_random_below(&random, 2) ? KILN_DESCENDING : 0;
        key_make(&a, flags, &a_key);
        key_make(&b, flags, &b_key);
        REQUIRE_EQ(key_order(&a_key, &b_key), tuple_order(&a, &b, flags));
        back = key_read(&a_key, flags);
        REQUIRE_EQ(tuple_order(&a, &back, flags), 0);
    }
}

static void
a_prefix_and_its_end_enclose_the_texts_that_begin_so(void)
{
    struct ftk_random random = test_random();

    for (uint64_t round = 0; round < test_rounds(50000); round++) {
        struct tuple a = tuple_draw(&random), b = tuple_draw(&random);
        uint32_t flags = round % 2 ? KILN_DESCENDING : 0;
        size_t size = a.sizes[1] / 2;
        kiln_key key = {0}, low = {0}, high;
        kiln_status rc;
        OK(kiln_key_prefix(&low, a.texts[1], size, flags));
        OK(kiln_key_bytes(&key, b.texts[1], b.sizes[1], flags));
        rc = kiln_key_prefix_end(&low, &high);
        REQUIRE(rc == KILN_OK || rc == KILN_NOTFOUND);
        REQUIRE_EQ(key_order(&key, &low) >= 0 && (rc != KILN_OK || key_order(&key, &high) < 0),
                   b.sizes[1] >= size && memcmp(a.texts[1], b.texts[1], size) == 0);
    }
}

/* Programs have such keys in their databases. */
static void
the_bytes_are_frozen(void)
{
    static const char wanted[] = "\x30\x10\x00\xbf\xf0\0\0\0\0\0\0\xfd\xf1\x03\xe8"
                                 "a\x02\x01\x01\x9d\xfe";
    const struct tuple tuple = {0, 1000, 16, 1.0, true, {"a\0", "b"}, {2, 1}};
    const uint32_t flags[PARTS] = {[3] = KILN_DESCENDING, [6] = KILN_DESCENDING};
    kiln_key key;

    key_make(&tuple, flags, &key);
    REQUIRE_EQ(key.size, sizeof(wanted) - 1);
    CHECK_MEM(key.data, wanted, key.size);
}

static void
what_does_not_fit_is_refused_and_never_cut(void)
{
    static char text[3 * KILN_KEY_MAX], back[KILN_KEY_MAX];
    kiln_key key = {0};
    kiln_slice rest;
    size_t size;

    STATUS(kiln_key_bytes(&key, text, KILN_KEY_MAX / 2, 0), FTK_TOOBIG); /* each 00 takes two */
    STATUS(kiln_key_bytes(&key, text, KILN_KEY_MAX, 0), FTK_TOOBIG);
    memset(text, 'a', sizeof(text));
    STATUS(kiln_key_text(&key, text, sizeof(text), 0), FTK_TOOBIG);
    STATUS(kiln_key_text(&key, text, KILN_KEY_MAX, 0), FTK_TOOBIG);
    OK(kiln_key_text(&key, text, KILN_KEY_MAX - 1, 0));
    STATUS(kiln_key_bool(&key, true, 0), FTK_TOOBIG);
    REQUIRE_EQ(key.size, KILN_KEY_MAX);
    rest = (kiln_slice){key.data, key.size};
    STATUS(kiln_key_read_text(&rest, 0, back, KILN_KEY_MAX - 2, &size), FTK_TRUNCATED);
    OK(kiln_key_read_text(&rest, 0, back, size, &size));
    CHECK(size == KILN_KEY_MAX - 1 && rest.size == 0 && memcmp(back, text, size) == 0);
}

static void
wrong_arguments_and_parts_are_refused(void)
{
    kiln_key key = {0};
    kiln_slice rest = {"\xff\x01", 2};
    char text[16];
    int64_t integer;
    size_t size;

    STATUS(kiln_key_int(&key, 1, 2), FTK_INVALID);
    STATUS(kiln_key_text(&key, "\xff", 1, 0), FTK_INVALID);
    STATUS(kiln_key_bytes(&key, NULL, 1, 0), FTK_INVALID);
    STATUS(kiln_key_prefix_end(&key, &key), FTK_NOTFOUND);
    CHECK_EQ(key.size, 0);
    key.size = KILN_KEY_MAX + 1;
    STATUS(kiln_key_double(&key, NAN, 0), FTK_INVALID);
    STATUS(kiln_key_read_text(&rest, 0, text, sizeof(text), &size), FTK_INVALID);
    STATUS(kiln_key_read_bytes(&rest, 4, text, sizeof(text), &size), FTK_INVALID);
    CHECK_EQ(rest.size, 2);
    rest = (kiln_slice){"\0", 1}; /* a missing value of an index */
    STATUS(kiln_key_read_int(&rest, 0, &integer), FTK_INVALID);
    rest = (kiln_slice){"a\2\0checksum", 11}; /* a truncated text of an index */
    STATUS(kiln_key_read_bytes(&rest, 0, text, sizeof(text), &size), FTK_INVALID);
}

TEST_MAIN("keys_public", TEST(tuples_sort_as_their_values_and_come_back),
          TEST(a_prefix_and_its_end_enclose_the_texts_that_begin_so), TEST(the_bytes_are_frozen),
          TEST(what_does_not_fit_is_refused_and_never_cut),
          TEST(wrong_arguments_and_parts_are_refused))
