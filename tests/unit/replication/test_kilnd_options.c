/* SPDX-License-Identifier: Apache-2.0 */
/* The options of kilnd: the command line, the file, and what is derived from both. */
#include <stdio.h>
#include <string.h>

#include "utils/kilnd/kilnd_options.h"
#include "replication/host/kilnd_address.h"
#include "tests/support/test.h"

static struct kilnd_options options;

#define WORDS(...) ((const char *const[]){__VA_ARGS__, NULL})
#define TEXT(option) (options.at[option].text)
#define REFUSED(call, words)                                                                       \
    (void)(CHECK_STATUS((call), FTK_INVALID) && CHECK_HAS(ftk_error_last()->text, (words)))

static ftk_status
load(const char *const *arguments)
{
    int count = 0;

    while (arguments[count] != NULL)
        count++;
    return kilnd_options_load(&options, count, arguments);
}

static ftk_status
lines(const char *text)
{
    kilnd_options_init(&options);
    return kilnd_options_take_lines(&options, "f",
                                    (struct ftk_span){(const uint8_t *)text, strlen(text)});
}

static const char *
file_with(const char *text)
{
    FILE *file = fopen(test_path("file"), "w");

    REQUIRE(file != NULL && fputs(text, file) >= 0 && fclose(file) == 0);
    return test_path("file");
}

static void
defaults_stay_on_loopback(void)
{
    REQUIRE_OK(load(WORDS("--dir", "d")));
    CHECK_STR(TEXT(KILND_LISTEN), "127.0.0.1:7379");
    CHECK_STR(TEXT(KILND_ANNOUNCE), "127.0.0.1:7379");
    CHECK_STR(TEXT(KILND_PEER_LISTEN), "127.0.0.1:17379");
    CHECK_STR(TEXT(KILND_PEER_ANNOUNCE), "127.0.0.1:17379");
    CHECK_EQ(options.at[KILND_CACHE].number, 0);
    CHECK_STR(TEXT(KILND_ELECTION), "300ms");
    CHECK_EQ(options.at[KILND_LOG_LEVEL].number, 2);
    CHECK_EQ(options.at[KILND_CROSS_SLOT].number, 0);
    CHECK_EQ(options.at[KILND_NEW].number, 0);
}

static void
wrong_arguments_are_named(void)
{
    REFUSED(load(WORDS("--new")), "--dir is required");
    REFUSED(load(WORDS("--dir")), "--dir needs a value");
    REFUSED(load(WORDS("--dir", "--new")), "--dir needs a value");
    REFUSED(load(WORDS("--dir=")), "--dir needs a value");
    REFUSED(load(WORDS("--new=no")), "--new takes no value");
    REFUSED(load(WORDS("--new", "no")), "\"no\" is not an option");
    REFUSED(load(WORDS("--di", "d")), "\"--di\" is not an option");
    REFUSED(load(WORDS("--")), "is not an option");
    REFUSED(load(WORDS("--cache", "1k")), "--cache: ");
    REFUSED(load(WORDS("--cross-slot", "no|yes")), "is not one of no|yes");
    REFUSED(load(WORDS("--dir=d", "--heartbeat=200ms")), "at least twice");
    REFUSED(load(WORDS("--dir=d", "--peer-listen=127.0.0.1:7379")), "must differ");
    REFUSED(load(WORDS("--config", test_path("none"))), "cannot read");
    REFUSED(load(WORDS("--config", test_dir())), "cannot read");
    REFUSED(load(WORDS("--config", "/dev/zero")), "is longer than");
}

static void
addresses_have_one_form(void)
{
    static const char *const wrong[] = {"",        "h",        "h:",      ":1",     "h:0",
                                        "h:65536", "::1:7",    "[]:1",    "[::1:7", "[h]:1",
                                        "a b:1",   "[::1]]:1", "h:000001"};
    struct kilnd_address address;

    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++)
        CHECK_MSG(!kilnd_address_parse(wrong[i], &address), "%s", wrong[i]);
    REQUIRE(kilnd_address_parse("[::1]:65535", &address));
    CHECK_STR(address.host, "::1");
    CHECK_STR(address.port, "65535");
}

static void
addresses_follow_from_listen(void)
{
    REQUIRE_OK(load(WORDS("--dir=d", "--listen=[::1]:1")));
    CHECK_STR(TEXT(KILND_PEER_ANNOUNCE), "[::1]:10001");
    REQUIRE_OK(load(WORDS("--dir=d", "--listen=0.0.0.0:1", "--announce=db1:2")));
    CHECK_STR(TEXT(KILND_PEER_LISTEN), "0.0.0.0:10001");
    CHECK_STR(TEXT(KILND_PEER_ANNOUNCE), "db1:10001");
    REQUIRE_OK(load(WORDS("--dir=d", "--listen=inner:1", "--announce=outer:2")));
    CHECK_STR(TEXT(KILND_PEER_ANNOUNCE), "inner:10001");
    REFUSED(load(WORDS("--dir=d", "--listen=h:60000")), "--peer-listen is needed");
}

static void
a_wildcard_is_never_announced(void)
{
    REFUSED(load(WORDS("--dir=d", "--listen=0.0.0.0:1")), "--announce");
    REFUSED(load(WORDS("--dir=d", "--listen=0:1")), "--announce");
    REFUSED(load(WORDS("--dir=d", "--listen=[::]:1")), "--announce");
    REFUSED(load(WORDS("--dir=d", "--announce=[::ffff:0.0.0.0]:1")), "--announce");
    REFUSED(load(WORDS("--dir=d", "--peer-listen=0.0.0.0:1")), "--peer-announce");
}

static void
a_file_has_comments_and_blanks(void)
{
    REQUIRE_OK(lines("# all\n\n \t\r\n  dir \t a b#c  # why\r\ncross-slot yes\nelection 2"));
    CHECK_STR(TEXT(KILND_DIR), "a b#c");
    CHECK_EQ(options.at[KILND_CROSS_SLOT].number, 1);
    CHECK_EQ(options.at[KILND_ELECTION].number, 2000);
}

static void
errors_of_a_file_name_their_line(void)
{
    REFUSED(lines("\n\ncolour red"), "f:3: \"colour\" is not an option");
    REFUSED(lines("dir a\ndir b"), "f:2: dir was already given in line 1");
    REFUSED(lines("dir # none"), "f:1: dir needs a value");
    REFUSED(lines("\ncache much"), "f:2: cache: ");
    REFUSED(lines("new"), "f:1: new is for the command line only");
    REFUSED(lines("config other"), "command line only");
}

static void
the_command_line_wins_wherever_it_stands(void)
{
    const char *path = file_with("dir a\ncache 1g\nread-threads 2\n");

    REQUIRE_OK(load(WORDS("--dir", "b", "--config", path, "--cache", "2g")));
    CHECK_STR(TEXT(KILND_DIR), "b");
    CHECK_EQ(options.at[KILND_CACHE].number, 2ll << 30);
    CHECK_EQ(options.at[KILND_READ_THREADS].number, 2);
    REFUSED(load(WORDS("--cache", "2g", "--config", file_with("cache 1\n"))), ":1: cache");
}

static void
the_password_is_the_first_line_and_never_empty(void)
{
    char password[KILND_VALUE_MAX];

    REQUIRE_OK(load(WORDS("--dir=d", "--password-file", file_with(" se#cret \r\nmore\n"))));
    REQUIRE_OK(kilnd_options_password(&options, password));
    CHECK_STR(password, " se#cret ");
    file_with("\nsecret\n");
    REFUSED(kilnd_options_password(&options, password), "the first line");
}

static void
a_file_accepts_equal_signs_and_quotes(void)
{
    static const char *const same[] = {"dir = a b",   "dir\u00a0=\u00a0a b", "dir=a b # c",
                                       "dir \"a b\"", "dir = 'a b' # c",     "\tdir\t=\t\"a b\"#c"};

    for (size_t i = 0; i < sizeof(same) / sizeof(same[0]); i++) {
        REQUIRE_OK(lines(same[i]));
        CHECK_STR(TEXT(KILND_DIR), "a b");
    }
    REQUIRE_OK(lines("dir \" a #'=\""));
    CHECK_STR(TEXT(KILND_DIR), " a #'=");
    REFUSED(lines("dir = "), "f:1: dir needs a value");
    REFUSED(lines("dir = # none"), "f:1: dir needs a value");
    REFUSED(lines("dir \"a"), "closing quote is missing");
    REFUSED(lines("dir 'a' b"), "follows the closing quote");
    REFUSED(lines("dir \xe2\x80\x9cx\xe2\x80\x9d"), "typographic quote");
}

/* Saves ASCII text with a byte order mark, as UTF-16 if `wide` is set. */
static const char *
file_saved_as(const char *text, const char *mark, bool wide, bool big_endian)
{
    FILE *file = fopen(test_path("file"), "w");

    REQUIRE(file != NULL && fputs(mark, file) >= 0);
    for (; *text != '\0'; text++) {
        const char unit[3] = {0, *text, 0};

        REQUIRE(fwrite(unit + !big_endian, 1 + wide, 1, file) == 1);
    }
    REQUIRE(fclose(file) == 0);
    return test_path("file");
}

static void
files_are_read_in_any_encoding_and_with_any_line_end(void)
{
    static const char *const marks[] = {"", "\xef\xbb\xbf", "\xff\xfe", "\xfe\xff"};
    static const char *const ends[] = {"\n", "\r\n", "\r"};
    char text[64], password[KILND_VALUE_MAX];

    for (size_t i = 0; i < 12; i++) {
        size_t kind = i / 3;
        const char *end = ends[i % 3], *path;

        snprintf(text, sizeof(text), "#secret%sdir d%scache 9m%s", end, end, end);
        path = file_saved_as(text, marks[kind], kind >= 2, kind == 3);
        REQUIRE_OK(load(WORDS("--config", path, "--password-file", path)));
        CHECK_STR(TEXT(KILND_DIR), "d");
        CHECK(options.at[KILND_CACHE].number == 9 << 20);
        REQUIRE_OK(kilnd_options_password(&options, password));
        CHECK_STR(password, "#secret");
    }
    REFUSED(load(WORDS("--config", file_with("dir d\r\n\r\nnone 1\r\n"))), ":3: ");
}

TEST_MAIN("kilnd_options", TEST(defaults_stay_on_loopback), TEST(wrong_arguments_are_named),
          TEST(addresses_have_one_form), TEST(addresses_follow_from_listen),
          TEST(a_wildcard_is_never_announced), TEST(a_file_has_comments_and_blanks),
          TEST(errors_of_a_file_name_their_line), TEST(the_command_line_wins_wherever_it_stands),
          TEST(the_password_is_the_first_line_and_never_empty),
          TEST(a_file_accepts_equal_signs_and_quotes),
          TEST(files_are_read_in_any_encoding_and_with_any_line_end))
