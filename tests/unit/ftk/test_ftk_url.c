/* SPDX-License-Identifier: Apache-2.0 */
/* The login of an address: how it is parsed, and how a password is kept out of messages. */
#include "ftk/url.h"

#include <stdio.h>
#include <string.h>

#include "tests/support/test.h"

static void
a_login_is_taken_out(void)
{
    static const char *const rows[][4] = {
        {"kiln://h:1/db", "kiln://h:1/db", "", ""},
        {"kiln://ada:pw@h:1,i:2/db", "kiln://h:1,i:2/db", "ada", "pw"},
        {"ada:pw@[::1]:1", "[::1]:1", "ada", "pw"},
        {"kiln://ada@h:1/db", "kiln://h:1/db", "ada", ""},
        {"kiln://:pw@h:1/db", "kiln://h:1/db", "", "pw"},
        {"kiln://a%3ab:%40%2F%25%c3%A9@h:1", "kiln://h:1", "a:b", "@/%\xc3\xa9"},
        {"kiln://ada:/p@s:s/?#, %zz%4@h:1/db", "kiln://h:1/db", "ada", "/p@s:s/?#, %zz%4"},
    };

    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct ftk_login login;
        char address[64];

        snprintf(address, sizeof(address), "%s", rows[i][0]);
        REQUIRE_OK(ftk_url_login_take(address, &login));
        CHECK_STR(address, rows[i][1]);
        CHECK_STR(login.user, rows[i][2]);
        CHECK_STR(login.password, rows[i][3]);
        for (size_t at = strlen(address); at < strlen(rows[i][0]); at++)
            CHECK_EQ(address[at], 0);
    }
}

static void
a_malformed_address_is_not_quoted(void)
{
    static const char *const rows[] = {"kiln://ada:p@fish/db", "kiln://ada:fish%00@h:1/db",
                                       "kilns://ada:fish@h:1", "kiln:///ada:fish@h:1",
                                       "kiln://ada:fish@",     "kiln//ada:fish@h:1"};
    char address[2 * FTK_LOGIN_BYTES];
    struct ftk_login login;

    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        snprintf(address, sizeof(address), "%s", rows[i]);
        CHECK_STATUS(ftk_url_login_take(address, &login), FTK_INVALID);
        CHECK(strstr(ftk_error_last()->text, "fish") == NULL);
        CHECK_STR(address, rows[i]);
    }
    snprintf(address, sizeof(address), "a:%0*d@h:1", FTK_LOGIN_BYTES, 0);
    CHECK_STATUS(ftk_url_login_take(address, &login), FTK_INVALID);
    snprintf(address, sizeof(address), "a:%0*d@h:1", FTK_LOGIN_BYTES - 1, 0);
    REQUIRE_OK(ftk_url_login_take(address, &login));
    CHECK_EQ(strlen(login.password), FTK_LOGIN_BYTES - 1);
}

static void
errors_lose_passwords_and_nothing_else(void)
{
    static const char *const rows[][2] = {
        {"open kiln://ada:p@s/s@h:1/db: failed", "open kiln://ada@h:1/db: failed"},
        {"/tmp/kiln:/ada:two words@h/db", "/tmp/kiln:/ada@h/db"},
        {"\"ada:123@h:1\" and s3://id:a/b@bucket", "\"ada@h:1\" and s3://id@bucket"},
        {"kiln://h:1/db: user ada needs the admin right on @all", NULL},
        {"kiln://[::1]:1/db: user ada needs the admin right on @all", NULL},
        {"kiln://ada@h:1/db", NULL},
        {"duplicate 'mailto:ada@example.com'", NULL},
        {"{\"site\":\"http://example.com\",\"mail\":\"ada@example.com\"}", NULL},
    };

    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        (void)FTK_FAIL(FTK_INVALID, "%s", rows[i][0]);
        CHECK_STR(ftk_error_last()->text, rows[i][1] != NULL ? rows[i][1] : rows[i][0]);
    }
}

static void
a_path_is_no_address(void)
{
    static const char *const refused[] = {"ada:pw@h", "KILN://ada:p w@h/db", "kiln:/ada:1@h",
                                          "kiln//ada:pw@h", "s3://id:a/b@bucket"};
    static const char *const paths[] = {"shop.db", "ada@h", "backups/12:30@h", "./ada:pw@h:1",
                                        "s3://bucket/12:30@h"};

    for (size_t i = 0; i < sizeof(refused) / sizeof(refused[0]); i++)
        CHECK_STATUS(ftk_url_path_check(refused[i]), FTK_INVALID);
    struct ftk_error refusal = *ftk_error_last();

    CHECK(!ftk_url_conceal(refusal.text)); /* the command must print the whole form */
    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++)
        CHECK_STATUS(ftk_url_path_check(paths[i]), FTK_OK);
}

TEST_MAIN("ftk_url", TEST(a_login_is_taken_out), TEST(a_malformed_address_is_not_quoted),
          TEST(errors_lose_passwords_and_nothing_else), TEST(a_path_is_no_address))
