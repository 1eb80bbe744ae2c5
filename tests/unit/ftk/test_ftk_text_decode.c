/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/text_decode.c and ftk/datetime.c: encodings, gzip, line ends, and the spellings of dates. */
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>
#include <zlib.h>

#include "ftk/datetime.h"
#include "ftk/text_decode.h"
#include "tests/support/test.h"

#define BYTES(literal) literal, sizeof(literal) - 1

static int
file_with(const void *bytes, size_t size)
{
    int fd = memfd_create("text", 0);

    REQUIRE(fd >= 0 && pwrite(fd, bytes, size, 0) == (ssize_t)size);
    return fd;
}

/* All lines, each followed by a bar.  Closes the descriptor. */
static ftk_status
lines_join(int fd, const char *encoding, size_t size_max, struct ftk_buffer *out)
{
    struct ftk_decoder decoder;
    struct ftk_line line;
    ftk_status rc = ftk_decoder_open(&decoder, fd, encoding);

    ftk_buffer_clear(out);
    while (rc == FTK_OK && (rc = ftk_decoder_line(&decoder, size_max, &line)) == FTK_OK &&
           line.text != NULL)
        ftk_buffer_printf(out, "%s|", line.text);
    ftk_buffer_u8(out, 0);
    ftk_decoder_release(&decoder);
    close(fd);
    return rc;
}

static void
every_form_gives_the_same_lines(void)
{
    static const struct {
        const char *bytes;
        size_t size;
        const char *encoding;
    } forms[] = {
        {BYTES("x\n\nö"), NULL},
        {BYTES("x\r\n\r\nö\r\n"), NULL},
        {BYTES("x\r\rö\r"), NULL},
        {BYTES("\xef\xbb\xbfx\n\nö\n"), "latin1"},
        {BYTES("\xff\xfex\0\n\0\n\0\xf6\0"), NULL},
        {BYTES("\0x\0\n\0\n\0\xf6"), "UTF-16BE"},
        {BYTES("x\n\n\xf6"), "windows-1252"},
    };
    struct ftk_buffer text = {0};

    for (size_t i = 0; i < sizeof(forms) / sizeof(forms[0]); i++) {
        CHECK_OK(lines_join(file_with(forms[i].bytes, forms[i].size), forms[i].encoding, 9, &text));
        CHECK_STR((char *)text.bytes, "x||ö|");
    }
    CHECK_STATUS(lines_join(file_with(BYTES("\xff\xfex\0y")), NULL, 9, &text), FTK_INVALID);
    CHECK_STATUS(lines_join(file_with(BYTES("x\n\x81")), "cp1250", 9, &text), FTK_INVALID);
    CHECK_STATUS(lines_join(file_with(BYTES("\x80\x81")), "cp1252", 9, &text), FTK_INVALID);
    CHECK_STATUS(lines_join(file_with(BYTES("\0x\0\n")), NULL, 9, &text), FTK_INVALID);
    CHECK_STATUS(lines_join(file_with(BYTES("x")), "no-such", 9, &text), FTK_INVALID);
    CHECK_STATUS(lines_join(file_with(BYTES("x\nlong\n")), NULL, 3, &text), FTK_TOOBIG);
    CHECK_STR((char *)text.bytes, "x|");
    ftk_buffer_release(&text);
}

static void
gzip_members_are_joined_and_truncation_is_refused(void)
{
    int fd = file_with("", 0);
    struct ftk_buffer text = {0};
    uint8_t packed[200] = {0};
    ssize_t size;

    for (int i = 0; i < 2; i++) {
        gzFile member = gzdopen(dup(fd), "w");

        REQUIRE(gzputs(member, "line\n") == 5 && gzclose(member) == Z_OK);
    }
    size = pread(fd, packed, sizeof(packed), 0);
    close(fd);
    CHECK_OK(lines_join(file_with(packed, (size_t)size), NULL, 9, &text));
    CHECK_STR((char *)text.bytes, "line|line|");
    CHECK_OK(lines_join(file_with(packed, sizeof(packed)), NULL, 9, &text));
    CHECK_STR((char *)text.bytes, "line|line|");
    packed[sizeof(packed) - 1] = 1; /* only zeros are padding */
    CHECK_STATUS(lines_join(file_with(packed, sizeof(packed)), NULL, 9, &text), FTK_INVALID);
    for (ssize_t cut = 3; cut < size; cut++)
        CHECK_STATUS(lines_join(file_with(packed, (size_t)cut), NULL, 9, &text),
                     cut == size / 2 ? FTK_OK : FTK_INVALID);
    ftk_buffer_release(&text);
}

static void
calendar_agrees_with_the_c_library(void)
{
    REQUIRE(setenv("TZ", "UTC", 1) == 0);
    tzset();
    for (int64_t seconds = -62167219200; seconds < 253402300800; seconds += 9999991) {
        const time_t system_seconds = (time_t)seconds;
        struct tm ours, theirs;

        ftk_utc_civil(seconds, &ours);
        REQUIRE(system_seconds != seconds ||
                (gmtime_r(&system_seconds, &theirs) != NULL && ours.tm_year == theirs.tm_year &&
                 ours.tm_mon == theirs.tm_mon && ours.tm_mday == theirs.tm_mday));
        REQUIRE(ftk_date_exists(&ours) && ftk_utc_seconds(&ours) == seconds);
    }
}

static void
common_spellings_of_a_time_are_parsed(void)
{
    static const char *const same[] = {
        "2024-02-29T13:05",        "2024-02-29 14:05+01",   "2024/2/29 1:05 PM",
        "2024-02-29 14:35 +0130",  "20240229T130500Z",      "Thu, 29 Feb 2024 13:05:00 GMT",
        "February 29, 2024 13:05", "29-FEB-2024 13:05 UTC", "29.02.2024, 13:05:00,000"};
    static const char *const wrong[] = {"29.02.24",           "2023-02-29",  "2024-02/29",
                                        "2024-02-29 13",      "Feb 2024",    "2024-02-29 13:05 CET",
                                        "2024-02-29 0:05 AM", "2024-02-291", "12345678"};
    int64_t time;

    for (size_t i = 0; i < sizeof(same) / sizeof(same[0]); i++)
        CHECK_MSG(ftk_datetime_parse(same[i], strlen(same[i]), FTK_DATE_DAY_FIRST, &time) &&
                      time == INT64_C(1709211900000000),
                  "%s", same[i]);
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++)
        CHECK_MSG(!ftk_datetime_parse(wrong[i], strlen(wrong[i]), FTK_DATE_DAY_FIRST, &time), "%s",
                  wrong[i]);
    CHECK(!ftk_datetime_parse(BYTES("01/02/2024"), FTK_DATE_UNAMBIGUOUS, &time));
}

TEST_MAIN("ftk_text_decode", TEST(every_form_gives_the_same_lines),
          TEST(gzip_members_are_joined_and_truncation_is_refused),
          TEST(calendar_agrees_with_the_c_library), TEST(common_spellings_of_a_time_are_parsed))
