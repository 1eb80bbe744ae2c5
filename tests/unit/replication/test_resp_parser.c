/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/replication/test_resp_parser.c -- commands out of bytes, however those are cut. */
#include <stdio.h>

#include "protocol/resp/resp_parse.h"
#include "tests/support/test.h"

static const struct resp_limits small = {.large_bytes = 8, .piece_bytes = 4, .command_bytes = 4096};
static const struct resp_limits wide = {
    .large_bytes = SIZE_MAX, .piece_bytes = 1, .command_bytes = 1u << 30};
static const struct resp_limits guarded = {
    .guarded = true, .large_bytes = SIZE_MAX, .piece_bytes = 1, .command_bytes = 1u << 30};

/* A command is "[a][b];", a piece "<abcd>", a diverted argument "[#size]", an error "!words". */
static void
note(struct resp_parser *parser, enum resp_event event, struct ftk_buffer *story)
{
    if (event == RESP_LARGE)
        resp_divert(parser, 7);
    if (event == RESP_PIECE)
        ftk_buffer_printf(story, "<%.*s>", (int)parser->piece.size, parser->piece.bytes);
    if (event == RESP_ERROR)
        ftk_buffer_printf(story, "!%s", parser->error + strlen("Protocol error: "));
    if (event != RESP_COMMAND)
        return;
    for (size_t n = 0; n < resp_count(parser); n++) {
        struct ftk_span bytes = resp_bytes(parser, n);

        if (bytes.bytes == NULL)
            ftk_buffer_printf(story, "[#%zu]", bytes.size);
        else
            ftk_buffer_printf(story, "[%.*s]", (int)bytes.size, bytes.bytes);
    }
    ftk_buffer_printf(story, ";");
    resp_next(parser);
}

/* The first cut has `first` bytes, the others `step`. */
static void
tell(const struct resp_limits *limits, const char *text, size_t first, size_t step,
     struct ftk_buffer *story)
{
    struct resp_parser parser = {0};
    enum resp_event event = RESP_MORE;
    size_t size = strlen(text);

    ftk_buffer_clear(story);
    ftk_buffer_printf(story, "%s", "");
    for (size_t at = 0, cut = first; at < size && event != RESP_ERROR; at += cut, cut = step) {
        struct ftk_span input = {(const uint8_t *)text + at, cut < size - at ? cut : size - at};

        do
            note(&parser, event = resp_parse(&parser, limits, &input), story);
        while (event != RESP_MORE && event != RESP_ERROR);
        resp_trim(&parser);
    }
    resp_release(&parser);
}

static void
expect(const struct resp_limits *limits, const char *text, const char *wanted)
{
    struct ftk_buffer story = {0};
    size_t size = strlen(text);

    for (size_t cut = 1; cut <= size; cut++) {
        if (cut == 100 && size > 200) /* the middle of a long text is all alike */
            cut = size - 20;
        tell(limits, text, cut, size, &story);
        CHECK_STR((char *)story.bytes, wanted);
    }
    for (size_t step = 1; step < 8; step++) {
        tell(limits, text, step, step, &story);
        CHECK_STR((char *)story.bytes, wanted);
    }
    ftk_buffer_release(&story);
}

static void
arrays_are_commands(void)
{
    expect(&wide, "*2\r\n$3\r\nGET\r\n$0\r\n\r\n*1\r\n$4\r\na\r\nb\r\n", "[GET][];[a\r\nb];");
    expect(&wide, "*0\r\n*-1\r\n*1\r\n$1\r\nx\r\n*1\r\n$1\r\ny\r", "[x];");
}

static void
inline_commands_have_quotes_and_escapes(void)
{
    expect(&wide, "PING\r\n\r\n\n  set \t a  b \nlast", "[PING];[set][a][b];");
    expect(&wide, "a \"b c\" '' \"\\x41\\n\\\"\\xZ\" 'it\\'s\\n' x\"y z\"\r\n",
           "[a][b c][][A\n\"xZ][it's\\n][xy z];");
    expect(&wide, "a\n*1\r\n$1\r\nb\r\nc\n", "[a];[b];[c];");
}

static void
errors_have_the_words_of_redis(void)
{
    expect(&wide, "a\n\"b\nc\n", "[a];!unbalanced quotes in request");
    expect(&wide, "'a'b\n", "!unbalanced quotes in request");
    expect(&wide, "\"a\\\n", "!unbalanced quotes in request");
    expect(&wide, "*\r\n", "!invalid multibulk length");
    expect(&wide, "*01\r\n", "!invalid multibulk length");
    expect(&wide, "*2147483648\r\n", "!invalid multibulk length");
    expect(&wide, "*1\r\n:1\r\n", "!expected '$', got ':'");
    expect(&wide, "*1\r\n\r\n", "!expected '$', got '\r'");
    expect(&wide, "*1\r\n$-1\r\n", "!invalid bulk length");
    expect(&wide, "*1\r\n$536870913\r\n", "!invalid bulk length");
    expect(&wide, "*1\r\n$99999999999999999999\r\n", "!invalid bulk length");
}

static void
a_stranger_has_tight_limits(void)
{
    expect(&guarded, "*10\r\n$16384\r\n", "");
    expect(&guarded, "*11\r\n", "!unauthenticated multibulk length");
    expect(&guarded, "*1\r\n$16385\r\n", "!unauthenticated bulk length");
}

static void
a_line_has_a_limit(void)
{
    static char text[RESP_LINE_MAX + 16];

    memset(text, ' ', RESP_LINE_MAX);
    snprintf(text + RESP_LINE_MAX - 1, 8, "a\n");
    expect(&wide, text, "[a];");
    snprintf(text + RESP_LINE_MAX - 1, 8, "ab\n");
    expect(&wide, text, "!too big inline request");
    text[0] = '*';
    expect(&wide, text, "!too big mbulk count string");
    memcpy(text, "*1\r\n$", 5);
    snprintf(text + RESP_LINE_MAX, 8, "12345");
    expect(&wide, text, "!too big bulk count string");
}

static void
a_diverted_argument_comes_in_pieces(void)
{
    expect(&small,
           "*4\r\n$8\r\n12345678\r\n$10\r\nabcdefghij\r\n$12\r\nABCDEFGHIJKL\r\n$1\r\nz\r\n",
           "<abcd><efgh><ij><ABCD><EFGH><IJKL>[12345678][#10][#12][z];");
}

static void
what_is_kept_has_a_limit(void)
{
    struct resp_limits limits = wide;

    limits.command_bytes = 2 * sizeof(struct resp_argument) + 4;
    expect(&limits, "*2\r\n$2\r\nab\r\n$2\r\ncd\r\n*2\r\n$2\r\nab\r\n$3\r\n",
           "[ab][cd];!too big request");
    expect(&limits, "*9\r\n$0\r\n\r\n$0\r\n\r\n$0\r\n", "!too big request");
}

static void
announcements_take_no_memory(void)
{
    static const char text[] = "*2147483647\r\n$536870912\r\nabc";
    struct ftk_span input = {(const uint8_t *)text, sizeof(text) - 1};
    struct resp_parser parser = {0};

    CHECK_EQ(resp_parse(&parser, &wide, &input), RESP_MORE);
    CHECK(resp_held_bytes(&parser) <= 256);
    resp_release(&parser);
}

static ftk_status
parse_with_faults(void *context)
{
    static const char text[] = "*2\r\n$1\r\na\r\n$9\r\n123456789\r\nb 'c'\n";
    struct resp_parser parser = {0};
    enum resp_event event = RESP_MORE;
    int commands = 0;

    (void)context;
    for (size_t at = 0; at < sizeof(text) - 1 && event != RESP_ERROR; at++) {
        struct ftk_span input = {(const uint8_t *)text + at, 1};

        event = resp_parse(&parser, &small, &input);
        if (event == RESP_LARGE)
            resp_divert(&parser, 1);
        if (event == RESP_COMMAND && ++commands > 0)
            resp_next(&parser);
        resp_trim(&parser);
    }
    CHECK(event == RESP_ERROR || commands == 2);
    resp_release(&parser);
    return event == RESP_ERROR ? FTK_NOMEM : FTK_OK;
}

static void
refused_memory_is_an_error(void)
{
    test_each_fault(FTK_FAULT_ALLOC, parse_with_faults, NULL);
}

static void
numbers_have_one_form(void)
{
    static const char *const bad[] = {"",
                                      "-",
                                      "-0",
                                      "+1",
                                      "01",
                                      " 1",
                                      "1 ",
                                      "1.0",
                                      "9223372036854775808",
                                      "-9223372036854775809"};
    int64_t number;

    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
        CHECK_MSG(!resp_number((struct ftk_span){(const uint8_t *)bad[i], strlen(bad[i])}, &number),
                  "%s", bad[i]);
    CHECK(resp_number((struct ftk_span){(const uint8_t *)"-9223372036854775808", 20}, &number));
    CHECK(number == INT64_MIN);
    CHECK(resp_number((struct ftk_span){(const uint8_t *)"0", 1}, &number) && number == 0);
}

TEST_MAIN("resp_parser", TEST(arrays_are_commands), TEST(inline_commands_have_quotes_and_escapes),
          TEST(errors_have_the_words_of_redis), TEST(a_stranger_has_tight_limits),
          TEST(a_line_has_a_limit), TEST(a_diverted_argument_comes_in_pieces),
          TEST(what_is_kept_has_a_limit), TEST(announcements_take_no_memory),
          TEST(refused_memory_is_an_error), TEST(numbers_have_one_form))
