/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/text.c: which bytes are a character, and what JSON gets of those that are not. */
#include <stdlib.h>
#include <string.h>

#include "ftk/json.h"
#include "ftk/text.h"
#include "tests/support/test.h"

static void
characters_are_those_of_rfc_3629(void)
{
    static const struct {
        const char *text;
        size_t bytes;
    } cases[] = {
        {"a", 1},
        {"\x7f", 1},
        {"\x80", 0},
        {"\xc1\xbf", 0}, /* longer than it must be */
        {"\xc2\x80", 2},
        {"\xc2", 0}, /* cut */
        {"\xe0\x9f\xbf", 0},
        {"\xe0\xa0\x80", 3},
        {"\xe2\x82", 0},
        {"\xed\x9f\xbf", 3},
        {"\xed\xa0\x80", 0}, /* half of a UTF-16 pair */
        {"\xf0\x8f\xbf\xbf", 0},
        {"\xf0\x90\x80\x80", 4},
        {"\xf4\x8f\xbf\xbf", 4},
        {"\xf4\x90\x80\x80", 0},
        {"\xf5\x80\x80\x80", 0},
        {"\xff", 0},
    };

    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++)
        CHECK_MSG(ftk_utf8_bytes(cases[i].text) == cases[i].bytes, "case %zu", i);
}

static void
json_has_no_byte_that_is_not_utf8(void)
{
    char *text = NULL;
    size_t size = 0;
    FILE *out = open_memstream(&text, &size);

    REQUIRE(out != NULL);
    CHECK(ftk_json_print(out, ftk_json_text("caf\xe9 caf\xc3\xa9 \"\n \xe2\x82"), JSON_ENCODE_ANY));
    fclose(out);
    CHECK_STR(text, "\"caf\xef\xbf\xbd caf\xc3\xa9 \\\"\\n \xef\xbf\xbd\xef\xbf\xbd\"\n");
    free(text);
}

TEST_MAIN("ftk_text", TEST(characters_are_those_of_rfc_3629),
          TEST(json_has_no_byte_that_is_not_utf8))
