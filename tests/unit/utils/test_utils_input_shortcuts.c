/* SPDX-License-Identifier: Apache-2.0 */
/* load/text: each shortcut gives what the general code gives, and reading ahead is limited. */
#include <inttypes.h>

#include "ftk/random.h"
#include "load/text/input_internal.h"
#include "tests/support/input_testing.h"
#include "tests/support/test.h"

enum { TEXT_MAX = 64 };

static struct ftk_random randomness;

static size_t
below(size_t limit)
{
    return (size_t)ftk_random_below(&randomness, limit);
}

static char
one_of(const char *characters)
{
    return characters[below(strlen(characters))];
}

/* A number with up to 21 digits, often with many zeros, and sometimes damaged.  Zeros follow it. */
static struct ftk_text
number_make(char text[TEXT_MAX], char mark)
{
    const char *digits = below(2) == 0 ? "0123456789" : "0000000019";
    const size_t count = 1 + below(below(2) == 0 ? 21 : 6), whole = 1 + below(2 * count);
    size_t size = 0;

    memset(text, 0, TEXT_MAX);
    if (below(3) == 0)
        text[size++] = '-';
    for (size_t i = 0; i < count; i++) {
        if (i == whole)
            text[size++] = mark;
        text[size++] = one_of(digits);
    }
    if (below(8) == 0)
        text[below(size)] = one_of("+-.,e/: \xb0\xba");
    return (struct ftk_text){text, size};
}

static void
numerals_are_the_numbers_of_strtod(void)
{
    size_t found = 0;

    ftk_random_seed(&randomness, test_seed());
    for (int i = 0; i < 200000; i++) {
        char text[TEXT_MAX];
        const struct ftk_text value = number_make(text, '.');
        struct input_numeral numeral;
        struct ftk_decimal number;

        if (!input__numeral_scan(value, '.', &numeral))
            continue;
        found++;
        REQUIRE_MSG(ftk_decimal_scan(value, FTK_DECIMAL_PLAIN, &number) && !number.padded &&
                        number.digits == input__numeral_digits(&numeral) &&
                        number.negative == numeral.negative &&
                        number.exponent == -(int)numeral.places,
                    "%s", text);
        REQUIRE_MSG(input__quotient(number.digits, numeral.places) ==
                        strtod(text + numeral.negative, NULL),
                    "%s", text);
    }
    CHECK(found > 50000);
}

/* Each number lies at the middle between two doubles, or one unit of its last place from it. */
static void
long_numerals_round_to_even(void)
{
    static const uint64_t fives[] = {1, 5, 25, 125, 625};

    ftk_random_seed(&randomness, test_seed());
    for (int i = 0; i < 100000; i++) {
        const size_t places = i % 2 == 0 ? 1 + below(4) : below(INPUT_PLACES_MAX + 1);
        uint64_t digits = ftk_random_next(&randomness);
        char text[TEXT_MAX];

        if (i % 2 == 0)
            digits = (digits >> 11 | INPUT_EXACT_MAX | 1) * fives[places] + below(3) - 1;
        snprintf(text, sizeof(text), "%" PRIu64 "e-%zu", digits, places);
        REQUIRE_MSG(input__quotient(digits, places) == strtod(text, NULL), "%s", text);
    }
}

static void
general_observe(struct input_evidence *evidence, struct ftk_text value)
{
    static const struct load_input input = {.format = INPUT_CSV};
    const uint32_t readings = input__readings(&input, value, evidence->readings, &evidence->saw);

    evidence->readings &= readings;
    if (readings != 0)
        input__spelling_observe(evidence, value, readings);
}

static void
a_numeral_leaves_the_evidence_of_any_number(void)
{
    size_t found = 0;

    ftk_random_seed(&randomness, test_seed());
    for (int i = 0; i < 200000; i++) {
        struct input_evidence general = {.readings = INPUT_AS_ANYTHING}, shortcut;
        char first[TEXT_MAX], text[TEXT_MAX];
        const struct ftk_text value = number_make(text, one_of("..,"));

        general_observe(&general, number_make(first, one_of("..,")));
        shortcut = general;
        if (!input__is_numeric(&general, INPUT_AS_ANYTHING) ||
            !input__plain_number_observe(&shortcut, value))
            continue;
        found++;
        general_observe(&general, value);
        REQUIRE_MSG(shortcut.readings == general.readings && shortcut.saw == general.saw, "%s %s",
                    first, text);
        for (int comma = 0; comma < 2; comma++) {
            const uint32_t styles = INPUT_AS_NUMBER(FTK_DECIMAL_COMMA);

            if ((general.readings & (comma ? styles : ~styles)) != 0)
                REQUIRE_MSG(shortcut.spellings[comma] == general.spellings[comma], "%s %s", first,
                            text);
        }
    }
    CHECK(found > 20000);
}

/* The shortcut does not read a date with slashes. */
static void
iso_dates_are_read_like_others(void)
{
    static const char *const ends[] = {"", "Z", ".5", ".123456Z", ".1234567", "+01:30", "-08", "."};
    size_t found = 0;

    ftk_random_seed(&randomness, test_seed());
    for (int i = 0; i < 100000; i++) {
        char text[TEXT_MAX];
        size_t size = (size_t)snprintf(text, sizeof(text), "%04zu-%02zu-%02zu%c%02zu:%02zu:%02zu%s",
                                       below(10000), below(14), below(33), one_of("T "), below(25),
                                       below(61), below(61), ends[below(8)]);
        int64_t iso = 0, other = 0;
        bool good;

        size = below(4) == 0 ? 8 + below(size - 8) : size;
        if (below(4) == 0)
            text[8 + below(size - 7)] = one_of("09:;-/ Z\xb0");
        good = ftk_datetime_parse(text, size, FTK_DATE_UNAMBIGUOUS, &iso);
        text[4] = text[7] = '/';
        REQUIRE_MSG(good == ftk_datetime_parse(text, size, FTK_DATE_UNAMBIGUOUS, &other) &&
                        iso == other,
                    "%.*s", (int)size, text);
        found += good;
    }
    CHECK(found > 20000);
}

/* Cells of any length, so that each kind of byte meets the border of a block. */
static void
row_add(struct ftk_buffer *text)
{
    for (int column = 0; column < 3; column++) {
        const size_t form = below(8), size = below(below(4) == 0 ? 140 : 12);

        ftk_buffer_printf(text, "%s", form < 2 ? "\"" : form == 2 ? "  \"" : form == 3 ? " x" : "");
        for (size_t i = 0; i < size; i++) {
            const char c = one_of(form < 3 ? "abc ,\n\"" : form == 3 && i == 5 ? "\"" : "abcd ");

            ftk_buffer_u8(text, (uint8_t)c);
            if (c == '"' && form < 3)
                ftk_buffer_u8(text, '"');
        }
        ftk_buffer_printf(text, "%s%s",
                          form < 2    ? "\""
                          : form == 2 ? "\" "
                                      : "",
                          column < 2      ? ","
                          : below(2) == 0 ? "\n"
                                          : "\r\n");
    }
}

/* With a comment prefix, input_irregular.c cuts and splits the text byte by byte. */
static void
blocks_give_the_cells_of_single_bytes(void)
{
    struct ftk_buffer text = {0};

    ftk_random_seed(&randomness, test_seed());
    for (size_t round = 0; round < 60; round++) {
        struct load_input_options options = {.csv = true,
                                             .separator = ',',
                                             .quote = '"',
                                             .trim = true,
                                             .skip_given = true,
                                             .threads = 1 + round % 5,
                                             .chunk_bytes = 100 + below(1000)};
        struct input_result results[2];

        ftk_buffer_clear(&text);
        ftk_buffer_printf(&text, "a, b, c\n");
        for (int row = 0; row < 200; row++)
            row_add(&text);
        text.size -= round % 2;
        for (size_t i = 0; i < 2; i++) {
            kiln_txn *txn = transfer_fuzz_begin();

            options.comment = i == 0 ? NULL : "#";
            results[i] = input_read_all(txn, text.bytes, text.size, &options);
            kiln_txn_abort(txn);
            REQUIRE_MSG(results[i].status == FTK_OK, "round %zu: %s", round, results[i].error);
        }
        CHECK(results[0].count > 190);
        CHECK_EQ(results[0].sum, results[1].sum);
    }
    ftk_buffer_release(&text);
}

static void
typed_cell_add(struct ftk_buffer *text, size_t kind, size_t odds)
{
    static const char *const strays[] = {
        "",     "NA",   "-999", " 5",  "5 ",   "\"\"", "\" 7\"", "007",   "1e3", "-0",     "2.50",
        "TRUE", "x\"y", "1,2",  "\"a", "a\rb", "\xff", "\"1\"x", "total", "\n",  "\n,,,\n"};
    const bool quoted = below(10) == 0;
    char number[TEXT_MAX];

    if (below(odds) == 0) {
        ftk_buffer_printf(text, "%s", strays[below(below(8) == 0 ? 21 : 12)]);
        return;
    }
    ftk_buffer_printf(text, "%s", quoted ? "\"" : "");
    if (kind == 0)
        ftk_buffer_printf(text, "%d", (int)below(2000) - 1000);
    else if (kind == 1)
        ftk_buffer_printf(text, "%.*f", (int)below(18), ((double)below(20000) - 999) / 7);
    else if (kind == 2)
        ftk_buffer_printf(text, "2024-%02zu-%02zu 10:00:00", 1 + below(12), 1 + below(28));
    else if (kind == 3)
        ftk_buffer_printf(text, "%s", below(2) == 0 ? "true" : "false");
    else if (kind == 4)
        ftk_buffer_printf(text, "%s", number_make(number, '.').bytes);
    else
        ftk_buffer_printf(text, "w\u00f6rd%zu%s", below(50), quoted ? ",\n\"\"" : "");
    ftk_buffer_printf(text, "%s", quoted ? "\"" : "");
}

/* The separator or a lone line end may also be among the values, so some texts are refused. */
static void
runs_give_the_records_notes_and_errors_of_single_rows(void)
{
    static const char *const types[] = {NULL, NULL, NULL, "a:int,b:int", "c:double,d:any"};
    struct ftk_buffer text = {0};
    size_t loaded = 0, noted = 0;

    ftk_random_seed(&randomness, test_seed());
    for (size_t round = 0; round < 1000; round++) {
        const size_t kinds[] = {below(2), below(4), below(6), below(6)}, odds = 20 << below(8);
        struct load_input_options options = {.csv = true,
                                             .separator = ',',
                                             .escape = LOAD_INPUT_ESCAPE_DOUBLE,
                                             .skip_given = true,
                                             .types = types[below(5)],
                                             .nulls = below(3) == 0 ? "NA,-999" : NULL,
                                             .keep_spaces = below(4) == 0,
                                             .short_rows = below(2) == 0,
                                             .chunk_bytes = 300 + below(5000)};
        struct input_result results[2];

        ftk_buffer_clear(&text);
        ftk_buffer_printf(&text, "a,b,c,d\n");
        for (size_t cell = 0; cell < 400; cell++) {
            typed_cell_add(&text, kinds[cell % 4], odds);
            ftk_buffer_printf(&text, "%s", cell % 4 < 3 ? "," : round % 3 == 0 ? "\r\n" : "\n");
        }
        for (size_t i = 0; i < 2; i++) {
            kiln_txn *txn = transfer_fuzz_begin();

            options.comment = i == 0 ? "" : "#";
            results[i] = input_read_all(txn, text.bytes, text.size, &options);
            kiln_txn_abort(txn);
        }
        REQUIRE_MSG(results[0].count == results[1].count && results[0].sum == results[1].sum &&
                        results[0].notes_sum == results[1].notes_sum &&
                        strcmp(results[0].error, results[1].error) == 0,
                    "round %zu: %s / %s", round, results[0].error, results[1].error);
        loaded += results[0].status == FTK_OK;
        noted += results[0].notes_sum != 0;
    }
    CHECK(loaded > 200 && loaded < 900 && noted > 100);
    ftk_buffer_release(&text);
}

enum { LONG_ROWS = 24, LONG_ROW_BYTES = 3 << 19 };

static void
long_rows_write(void *fd)
{
    FILE *out = fdopen(*(int *)fd, "w");

    FTK_ASSERT(out != NULL);
    for (int i = 0; i < LONG_ROWS; i++)
        fprintf(out, "{\"t\":\"%0*d\"}\n", LONG_ROW_BYTES, i);
    fclose(out);
}

/* The threads read until 8 MiB are exceeded: six rows, and the one that the caller has taken. */
static void
threads_read_ahead_up_to_a_limit(void)
{
    const struct load_input_options options = {.threads = 4};
    struct load_target target = {.creates = true};
    kiln_txn *txn = transfer_fuzz_begin();
    struct ftk_thread writer = {0};
    struct load_input *input;
    const kiln_record *record;
    uint64_t id;
    int fds[2];

    REQUIRE(pipe(fds) == 0);
    REQUIRE_OK(ftk_thread_start(&writer, "rows", long_rows_write, &fds[1]));
    REQUIRE_OK(kiln_container_define(txn, "c", &target.container));
    REQUIRE_OK(load_input_open(fds[0], &options, &input));
    REQUIRE_OK(load_input_bind(input, txn, &target));
    for (uint64_t row = 0; row < LONG_ROWS; row++) {
        REQUIRE_OK(load_input_next(input, txn, &record, &id));
        CHECK_EQ(load_input_line(input), row + 1);
        if (row + 8 <= LONG_ROWS) /* the chunks after the end are empty */
            CHECK(input->chunks_read - row <= 7);
    }
    ftk_thread_join(&writer);
    load_input_close(input);
    load_target_release(&target);
    kiln_txn_abort(txn);
    close(fds[0]);
}

TEST_MAIN("load_input_shortcuts", TEST(threads_read_ahead_up_to_a_limit),
          TEST(numerals_are_the_numbers_of_strtod), TEST(long_numerals_round_to_even),
          TEST(a_numeral_leaves_the_evidence_of_any_number), TEST(iso_dates_are_read_like_others),
          TEST(blocks_give_the_cells_of_single_bytes),
          TEST(runs_give_the_records_notes_and_errors_of_single_rows))
