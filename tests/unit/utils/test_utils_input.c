/* SPDX-License-Identifier: Apache-2.0 */
/* load/text: records do not depend on threads or chunks, and numbers are converted exactly. */
#include <inttypes.h>

#include "ftk/buffer.h"
#include "ftk/mem.h"
#include "ftk/random.h"
#include "tests/support/input_testing.h"
#include "tests/support/test.h"

static struct input_result
read_text(const struct ftk_buffer *text, struct load_input_options options)
{
    kiln_txn *txn = transfer_fuzz_begin();
    struct input_result result;

    result = input_read_all(txn, text->bytes, text->size, &options);
    kiln_txn_abort(txn);
    return result;
}

/* There are more rows than one chunk converts at once, and the type changes in the last one. */
static void
formats_threads_and_chunks_give_the_same_records(void)
{
    enum { ROWS = 20000 };
    static const size_t chunks[] = {0, 3000, 1 << 20};
    struct ftk_buffer texts[3] = {{0}};
    uint64_t sum = 0;

    ftk_buffer_printf(&texts[0], "n,s\n");
    ftk_buffer_printf(&texts[2], "[");
    for (int i = 0; i < ROWS; i++) {
        ftk_buffer_printf(&texts[0], "%d,\"}\n{\"\"\"\n", i);
        ftk_buffer_printf(&texts[1], "{\"n\":%d,\"s\":\"}\\n{\\\"\"}\n", i);
        ftk_buffer_printf(&texts[2], "{\"n\":%d,\n\"s\":\"}\\n{\\\"\"},", i);
    }
    ftk_buffer_printf(&texts[0], "0.5,");
    ftk_buffer_printf(&texts[1], "{\"n\":0.5}");
    ftk_buffer_printf(&texts[2], "{\"n\":0.5}]");
    for (size_t round = 0; round < 9; round++) {
        struct load_input_options options = {.threads = 1 + round % 4,
                                             .chunk_bytes = chunks[round / 3]};
        struct input_result result;

        if (round % 2 == 1)
            ftk_fault_arm_chance(FTK_FAULT_THREAD, 2, test_seed() + round);
        result = read_text(&texts[round % 3], options);
        ftk_fault_disarm();
        sum = round == 0 ? result.sum : sum;
        CHECK_MSG(result.status == FTK_OK && result.count == ROWS + 1 && result.sum == sum,
                  "round %zu: %s", round, result.error);
    }
    ftk_buffer_printf(&texts[1], "\n\n{\"n\":]");
    for (size_t threads = 1; threads <= 3; threads += 2) {
        struct input_result result =
            read_text(&texts[1], (struct load_input_options){.threads = threads});

        CHECK_HAS(result.error, "line 20003, column 6: this is not JSON");
    }
    for (size_t i = 0; i < 3; i++)
        ftk_buffer_release(&texts[i]);
}

/* The text is longer than what detection reads, so it is read again for the conversion. */
static void
every_form_of_a_long_table_gives_the_same_records(void)
{
    enum { ROWS = 30000 };
    static const struct {
        const char *start, *before, *between, *after, *separator, *end;
        struct load_input_options options;
    } forms[] = {
        {"n,s\n", "", ",\"a \"\"b\"\", c\"", "\n", "", "", {0}},
        {"n,s\n", "", ",\"a \\\"b\\\", c\"", "\n", "", "", {.escape = LOAD_INPUT_ESCAPE_BACKSLASH}},
        {"n,s\r\n", "", ",\"a \"b\", c\"", "\r\n", "", "", {.escape = LOAD_INPUT_ESCAPE_NONE}},
        {"n,s\r", "", ",\"a \"\"b\"\", c\"", "\r", "# it's \"\r", "", {.comment = "#"}},
        {"n      s\n", "", "      a \"b\", c", "\n", "", "", {0}},
        {"", "[{\"n\":", ",\"s\":\"a \\\"b\\\", c\"", "}]", "[]\n", "", {0}},
        {"{\"data\":[",
         "{\"n\":",
         ",\"s\":\"a \\\"b\\\", c\"",
         "}",
         ",",
         "],\"next\":[{}]}",
         {.member = "data"}},
        {"{\"columns\":[\"n\",\"s\"],\"data\":[", "[", ",\"a \\\"b\\\", c\"", "]", ",", "]}", {0}},
        {"[[\"n\",\"s\"],", "[", ",\n\"a \\\"b\\\", c\"", "]", ",", "]", {0}},
    };
    struct ftk_buffer text = {0};
    uint64_t sum = 0;

    for (size_t i = 0; i < sizeof(forms) / sizeof(forms[0]); i++) {
        struct load_input_options options = forms[i].options;
        struct input_result result;

        options.threads = 1 + i % 2;
        options.chunk_bytes = 3001;
        ftk_buffer_clear(&text);
        ftk_buffer_printf(&text, "%s", forms[i].start);
        for (int row = 0; row < ROWS; row++)
            ftk_buffer_printf(&text, "%s%s%d%s%s", row > 0 ? forms[i].separator : "",
                              forms[i].before, 10000 + row, forms[i].between, forms[i].after);
        ftk_buffer_printf(&text, "%s", forms[i].end);
        result = read_text(&text, options);
        sum = i == 0 ? result.sum : sum;
        CHECK_MSG(result.status == FTK_OK && result.count == ROWS && result.sum == sum,
                  "form %zu: %" PRIu64 " records: %s", i, result.count, result.error);
    }
    ftk_buffer_release(&text);
}

static void
doubles_are_those_of_strtod(void)
{
    const struct load_input_options options = {.types = "x:double"};
    kiln_txn *txn = transfer_fuzz_begin();
    struct ftk_buffer text = {0};
    struct ftk_random random;
    struct input_result result;
    kiln_record *record;
    kiln_field field;
    uint64_t sum = 0;

    REQUIRE_OK(kiln_field_define(txn, "x", KILN_DOUBLE, &field));
    REQUIRE_OK(kiln_record_new(&record));
    ftk_random_seed(&random, test_seed());
    ftk_buffer_printf(&text, "x\n");
    for (int i = 0; i < 20000; i++) {
        uint64_t whole = ftk_random_next(&random) >> (20 + i % 44);
        uint64_t fraction = ftk_random_next(&random) >> (i % 64);
        size_t start = text.size;

        ftk_buffer_printf(&text, "%s%" PRIu64 ".%" PRIu64 "e%d\n", i % 3 == 0 ? "-" : "", whole,
                          fraction, (int)ftk_random_below(&random, 61) - 30);
        kiln_record_clear(record);
        REQUIRE_OK(kiln_record_double(record, field, strtod((char *)text.bytes + start, NULL)));
        sum = input_sum_add(sum, txn, record, 0);
    }
    result = input_read_all(txn, text.bytes, text.size, &options);
    CHECK_MSG(result.status == FTK_OK && result.sum == sum, "%s", result.error);
    kiln_record_free(record);
    ftk_buffer_release(&text);
    kiln_txn_abort(txn);
}

/* Whichever allocation fails, the reader returns all records unchanged or an error. */
static void
refused_memory_is_an_error(void)
{
    static const char *const inputs[] = {
        "Title row\n\na,a,,g:group\n\"x\"\"\",NaN,1,\"{\"\"k\"\":1}\"\n2,3.5,,\n",
        "[{\"a\":\"\\n\",\"g\":{\"h\":{\"$bytes\":\"00\"}},\"m\":[[1]]},{\"a\":1}]",
        "a  b\n1  x\n2  y\n", "{\"a\":{\"0\":\"\\n\",\"2\":\"x\"},\"b\":{\"0\":1,\"2\":2}}",
        "{\"k1\":{\"a\":\"\\n\"},\"k2\":{\n\"a\":\n\"x\"}}"};
    struct ftk_buffer text = {0};

    for (size_t i = 0; i < sizeof(inputs) / sizeof(inputs[0]); i++) {
        const bool is_keyed = strncmp(inputs[i], "{\"k1\"", 5) == 0;
        const struct load_input_options options = {.orient = is_keyed ? LOAD_INPUT_ORIENT_INDEX
                                                                      : LOAD_INPUT_ORIENT_DETECT};
        struct input_result wanted, result;
        uint64_t failures = 0;

        ftk_buffer_clear(&text);
        ftk_buffer_printf(&text, "%s", inputs[i]);
        wanted = read_text(&text, options);
        REQUIRE_MSG(wanted.status == FTK_OK && wanted.count == 2, "%s", wanted.error);
        for (uint64_t seed = 0; seed < 300; seed++) {
            kiln_txn *txn = transfer_fuzz_begin();

            ftk_fault_arm_chance(FTK_FAULT_ALLOC, 60, test_seed() + seed);
            result = input_read_all(txn, text.bytes, text.size, &options);
            ftk_fault_disarm();
            kiln_txn_abort(txn);
            failures += result.status != FTK_OK;
            CHECK_MSG(result.status == FTK_OK ? result.sum == wanted.sum
                                              : result.status == FTK_NOMEM,
                      "%s", result.error);
        }
        CHECK(failures > 0);
    }
    ftk_buffer_release(&text);
}

/* kiln_record_from_json on the lines of a text, with the checksum of input_read_all. */
static struct input_result
library_read(const char *const *lines, size_t count)
{
    kiln_json_reading reading = {.size = sizeof(reading), .flags = KILN_JSON_DEFINE};
    struct input_result result = {.status = FTK_OK};
    kiln_txn *txn = transfer_fuzz_begin();
    kiln_record *record;

    FTK_ASSERT(kiln_record_new(&record) == KILN_OK);
    for (size_t i = 0; i < count && result.status == FTK_OK; i++) {
        result.status =
            (ftk_status)kiln_record_from_json(txn, lines[i], strlen(lines[i]), &reading, record);
        if (result.status == FTK_OK)
            result.sum = input_sum_add(result.sum, txn, record, 0);
    }
    kiln_record_free(record);
    kiln_txn_abort(txn);
    return result;
}

/* Each number is read into an int field, a double field and a new field. */
static void
the_loader_and_the_library_agree_on_numbers(void)
{
    static const char *const numbers[] = {"-0",
                                          "-0.0",
                                          "1e-400",
                                          "1e400",
                                          "01",
                                          "2.0",
                                          "1e2",
                                          "1.0000000000000001",
                                          "9007199254740993",
                                          "9007199254740993.0",
                                          "9223372036854775807",
                                          "-9223372036854775808",
                                          "9223372036854775808",
                                          "18446744073709551615",
                                          "18446744073709551616",
                                          "-123456789012345680000",
                                          "NaN",
                                          "-Infinity",
                                          "\"007\"",
                                          "\"-0\""};
    static const char *const firsts[] = {"{\"n\":{\"$int\":1}}", "{\"n\":{\"$double\":1}}", "{}"};
    struct ftk_buffer text = {0};
    size_t refused = 0;

    for (size_t i = 0; i < 3 * sizeof(numbers) / sizeof(numbers[0]); i++) {
        struct input_result library, loader;
        char line[64];

        snprintf(line, sizeof(line), "{\"n\":%s}", numbers[i / 3]);
        library = library_read((const char *const[]){firsts[i % 3], line}, 2);
        ftk_buffer_clear(&text);
        ftk_buffer_printf(&text, "%s\n%s\n", firsts[i % 3], line);
        loader = read_text(&text, (struct load_input_options){0});
        refused += library.status != FTK_OK;
        /* Only the loader refuses a number that a double would round. */
        const bool is_rounded = strcmp(numbers[i / 3], "18446744073709551615") == 0 ||
                                strcmp(numbers[i / 3], "1.0000000000000001") == 0 ||
                                strcmp(numbers[i / 3], "1e-400") == 0 ||
                                (strcmp(numbers[i / 3], "9007199254740993.0") == 0 && i % 3 > 0);

        if (library.status == FTK_OK && !is_rounded)
            CHECK_MSG(loader.status == FTK_OK && loader.sum == library.sum, "%s %s", firsts[i % 3],
                      line);
        else
            CHECK_MSG(loader.status == FTK_INVALID, "%s %s", firsts[i % 3], line);
    }
    CHECK(refused > 0);
    ftk_buffer_release(&text);
}

TEST_MAIN("load_input", TEST(formats_threads_and_chunks_give_the_same_records),
          TEST(every_form_of_a_long_table_gives_the_same_records),
          TEST(doubles_are_those_of_strtod), TEST(refused_memory_is_an_error),
          TEST(the_loader_and_the_library_agree_on_numbers))
