/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/test_linearizable.c -- the checker of histories, beside one that tries every row. */
#include "tests/sim/cluster/linearizable.h"
#include "tests/support/test.h"

#define ABSENT LINEARIZABLE_ABSENT
#define UNKNOWN LINEARIZABLE_UNKNOWN
#define OP(name, from, to, ...)                                                                    \
    ((struct linearizable_op){.kind = LINEARIZABLE_##name, .begin = from, .end = to, __VA_ARGS__})
#define VERDICT(...)                                                                               \
    linearizable_check(                                                                            \
        (struct linearizable_op[]){__VA_ARGS__},                                                   \
        sizeof((struct linearizable_op[]){__VA_ARGS__}) / sizeof(struct linearizable_op), 0, NULL)

/* Do it to the value, and return its result. */
static int64_t
perform(const struct linearizable_op *op, int64_t *value)
{
    int64_t before = *value;

    switch (op->kind) {
    case LINEARIZABLE_READ: return before;
    case LINEARIZABLE_WRITE: *value = op->value; return 0;
    case LINEARIZABLE_DELETE: *value = ABSENT; return before != ABSENT;
    case LINEARIZABLE_INCREMENT: return *value = (before == ABSENT ? 0 : before) + op->value;
    default: *value = before == op->expected ? op->value : before; return before == op->expected;
    }
}

static bool
some_row_fits(const struct linearizable_op *ops, uint32_t count, uint32_t taken, int64_t value)
{
    uint64_t end = UNKNOWN;

    for (uint32_t i = 0; i < count; i++)
        if (!(taken >> i & 1) && ops[i].end < end)
            end = ops[i].end;
    for (uint32_t i = 0; i < count && end != UNKNOWN; i++) {
        int64_t after = value, result = perform(&ops[i], &after);

        if (!(taken >> i & 1) && ops[i].begin <= end &&
            (ops[i].end == UNKNOWN || ops[i].kind == LINEARIZABLE_WRITE ||
             result == ops[i].result) &&
            some_row_fits(ops, count, taken | 1u << i, after))
            return true;
    }
    return end == UNKNOWN;
}

/* A true history: operation i takes effect at 10 * (i + spread), or if it is open perhaps never.
 * values: how many different ones are written; 0: each is new. */
static void
draw_history(struct ftk_random *random, struct linearizable_op *ops, uint32_t count,
             uint32_t spread, uint32_t open_one_in, uint32_t values)
{
    int64_t value = ABSENT;

    for (uint32_t i = 0; i < count; i++) {
        struct linearizable_op *op = &ops[i];
        uint64_t at = 10 * (uint64_t)(i + spread);

        *op = (struct linearizable_op){.kind = (enum linearizable_kind)ftk_random_below(random, 5)};
        op->begin = at - ftk_random_below(random, 10 * spread);
        op->end = at + ftk_random_below(random, 10 * spread);
        op->value = values > 0 ? (int64_t)ftk_random_below(random, values) - 1 : 100000 * (i + 1ll);
        if (op->kind == LINEARIZABLE_INCREMENT && values == 0)
            op->value = 1;
        if (op->kind != LINEARIZABLE_INCREMENT && values > 0 && ftk_random_below(random, 6) == 0)
            op->value = ABSENT;
        op->expected = ftk_random_below(random, 2) ? ABSENT : value;
        if (ftk_random_below(random, open_one_in) == 0)
            op->end = UNKNOWN;
        if (op->end != UNKNOWN || ftk_random_below(random, 2))
            op->result = perform(op, &value);
    }
}

static void
a_read_sees_what_ended_before_it(void)
{
    CHECK_EQ(linearizable_check(NULL, 0, 0, NULL), LINEARIZABLE_YES);
    CHECK_EQ(VERDICT(OP(WRITE, 1, 2, .value = 7), OP(READ, 3, 4, .result = 7)), LINEARIZABLE_YES);
    CHECK_EQ(VERDICT(OP(WRITE, 1, 2, .value = 7), OP(READ, 3, 4, .result = ABSENT)),
             LINEARIZABLE_NO);
    CHECK_EQ(VERDICT(OP(WRITE, 1, 3, .value = 7), OP(READ, 3, 4, .result = ABSENT)),
             LINEARIZABLE_YES);
    CHECK_EQ(VERDICT(OP(WRITE, 1, 9, .value = 7), OP(READ, 2, 3, .result = 7),
                     OP(READ, 4, 5, .result = ABSENT)),
             LINEARIZABLE_NO);
}

static void
an_unknown_outcome_happens_once_or_never(void)
{
    struct linearizable_op open = OP(INCREMENT, 3, UNKNOWN, .value = 1);

    CHECK_EQ(VERDICT(open, OP(READ, 4, 5, .result = ABSENT)), LINEARIZABLE_YES);
    CHECK_EQ(VERDICT(open, OP(READ, 4, 5, .result = ABSENT), OP(READ, 8, 9, .result = 1)),
             LINEARIZABLE_YES);
    CHECK_EQ(VERDICT(open, OP(READ, 1, 2, .result = 1)), LINEARIZABLE_NO);
    CHECK_EQ(VERDICT(open, OP(READ, 4, 5, .result = 1), OP(READ, 8, 9, .result = 2)),
             LINEARIZABLE_NO);
}

static void
the_report_names_what_does_not_fit(void)
{
    struct linearizable_op ops[] = {OP(SWAP, 1, 2, .expected = ABSENT, .value = 5, .result = 1),
                                    OP(WRITE, 2, UNKNOWN, .value = 6, .client = 1),
                                    OP(READ, 3, 4, .result = ABSENT, .client = 2)};
    struct ftk_buffer report = {0};

    REQUIRE_EQ(linearizable_check(ops, 3, 0, &report), LINEARIZABLE_NO);
    CHECK_STR((const char *)report.bytes,
              "The history is not linearizable.\n"
              "  The longest row has 1 of 2 answered operations, and ends with\n"
              "    client 0, 1 to 2: swap absent for 5 -> 1\n"
              "  The value is then 5, and one of these would have to follow:\n"
              "    client 2, 3 to 4: read -> absent\n"
              "  The latest of unknown outcome, which do not help:\n"
              "    client 1, 2 to unknown: write 6\n");
    ftk_buffer_release(&report);
}

static void
it_agrees_with_trying_every_row(void)
{
    struct ftk_random random = test_random();
    uint64_t rounds = test_rounds(100000), wrong = 0;

    for (uint64_t round = 0; round < rounds; round++) {
        struct linearizable_op ops[9];
        uint32_t count = 2 + (uint32_t)ftk_random_below(&random, 8);
        bool fits = false;

        draw_history(&random, ops, count, 1 + (uint32_t)(round % 3), 2 + (uint32_t)(round % 5), 4);
        for (uint64_t lies = ftk_random_below(&random, 3); lies > 0; lies--) {
            struct linearizable_op *op = &ops[ftk_random_below(&random, count)];

            op->result = (int64_t)ftk_random_below(&random, op->kind == LINEARIZABLE_READ ? 5 : 2);
        }
        fits = some_row_fits(ops, count, 0, ABSENT);
        wrong += !fits;
        REQUIRE_MSG(linearizable_check(ops, count, 0, NULL) ==
                        (fits ? LINEARIZABLE_YES : LINEARIZABLE_NO),
                    "round %llu", (unsigned long long)round);
        /* With a bound that is nearly too low it may give up, but it does not err. */
        REQUIRE(linearizable_check(ops, count, 1 + round % 400, NULL) !=
                (fits ? LINEARIZABLE_NO : LINEARIZABLE_YES));
    }
    CHECK(wrong > rounds / 10 && wrong < rounds / 2);
}

static void
long_histories_are_decided_within_the_bound(void)
{
    enum { COUNT = 50000 };
    struct ftk_random random = test_random();
    struct linearizable_op *ops = NULL;
    uint32_t last = COUNT - 1;

    REQUIRE_OK(FTK_NEW_ARRAY(&ops, COUNT));
    draw_history(&random, ops, COUNT, 4, 500, 0);
    CHECK_EQ(linearizable_check(ops, COUNT, 0, NULL), LINEARIZABLE_YES);
    draw_history(&random, ops, COUNT, 2, 2000, 0);
    while (ops[last].kind != LINEARIZABLE_READ || ops[last].end == UNKNOWN)
        last--;
    ops[last].result = -5;
    CHECK_EQ(linearizable_check(ops, COUNT, LINEARIZABLE_STEPS / 4, NULL), LINEARIZABLE_NO);
    ftk_free(ops);
}

static void
an_exceeded_bound_is_no_verdict(void)
{
    struct linearizable_op ops[41];
    struct ftk_buffer report = {0};

    for (int i = 0; i < 40; i++)
        ops[i] = OP(WRITE, 1, 2, .value = i);
    ops[40] = OP(READ, 3, 4, .result = 40);
    REQUIRE_EQ(linearizable_check(ops, 41, 100000, &report), LINEARIZABLE_UNDECIDED);
    CHECK_HAS((const char *)report.bytes, "The bound of 100000 steps is exceeded.");
    ftk_buffer_release(&report);
}

TEST_MAIN("linearizable", TEST(a_read_sees_what_ended_before_it),
          TEST(an_unknown_outcome_happens_once_or_never), TEST(the_report_names_what_does_not_fit),
          TEST(it_agrees_with_trying_every_row), TEST(long_histories_are_decided_within_the_bound),
          TEST(an_exceeded_bound_is_no_verdict))
