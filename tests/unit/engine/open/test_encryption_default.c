/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/open/test_encryption_default.c -- KILN_KEY_FILE and KILN_PASSPHRASE_FILE. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "engine/open/keys.h"
#include "engine/open/secret_kind.h"
#include "tests/support/test.h"

#define KEY "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef\n"

static void
variable_set(const char *variable, const char *name, const char *text)
{
    FILE *file = fopen(test_path(name), "w");

    REQUIRE(file != NULL && fputs(text, file) >= 0 && fclose(file) == 0);
    REQUIRE(setenv(variable, test_path(name), 1) == 0);
}

static void
variables_unset(void)
{
    keys_test_secret = NULL;
    REQUIRE(unsetenv("KILN_KEY_FILE") == 0 && unsetenv("KILN_PASSPHRASE_FILE") == 0);
}

static kiln_status
open_and_close(const char *name, uint32_t flags)
{
    const kiln_options options = {.size = sizeof(options), .flags = flags};
    kiln_db *db;
    const kiln_status status = kiln_open(test_path(name), &options, &db);

    return status == KILN_OK ? kiln_close(db) : status;
}

static void
every_kind_of_open_uses_the_key(void)
{
    static const uint32_t kinds[] = {0, KILN_SHARED, KILN_OPEN_READONLY, KILN_SECONDARY};

    variables_unset();
    variable_set("KILN_KEY_FILE", "key", KEY);
    CHECK_OK(open_and_close("alone", KILN_CREATE));
    CHECK_OK(open_and_close("shared", KILN_CREATE | KILN_SHARED));
    CHECK_EQ(secret_kind_of(test_path("alone")), SECRET_KEY);
    CHECK_EQ(secret_kind_of(test_path("shared")), SECRET_KEY);
    for (size_t i = 0; i < sizeof(kinds) / sizeof(*kinds); i++)
        CHECK_OK(open_and_close("alone", kinds[i]));
    variable_set("KILN_KEY_FILE", "key",
                 "f123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef");
    CHECK_STATUS(open_and_close("alone", 0), KILN_BAD_SECRET);
    CHECK_HAS(kiln_error_last()->text, "KILN_KEY_FILE");
    variables_unset();
    CHECK_STATUS(open_and_close("alone", 0), KILN_BAD_SECRET);
}

static void
a_passphrase_comes_from_a_pipe_once(void)
{
    char path[32];
    int ends[2];

    variables_unset();
    REQUIRE(pipe(ends) == 0 && write(ends[1], "sesame\n", 7) == 7 && close(ends[1]) == 0);
    snprintf(path, sizeof(path), "/dev/fd/%d", ends[0]);
    REQUIRE(setenv("KILN_PASSPHRASE_FILE", path, 1) == 0);
    CHECK_OK(open_and_close("piped", KILN_CREATE));
    CHECK_EQ(secret_kind_of(test_path("piped")), SECRET_PASSPHRASE);
    CHECK_OK(open_and_close("piped", 0));
    close(ends[0]);
}

static void
an_unusable_default_creates_nothing(void)
{
    variables_unset();
    CHECK_OK(open_and_close("plain", KILN_CREATE));
    REQUIRE(setenv("KILN_KEY_FILE", "the-secret-itself", 1) == 0);
    CHECK_STATUS(open_and_close("none", KILN_CREATE), KILN_BAD_SECRET);
    CHECK(strstr(kiln_error_last()->text, "itself") == NULL);
    CHECK_STATUS(open_and_close("none", KILN_CREATE | KILN_SHARED), KILN_BAD_SECRET);
    CHECK_OK(open_and_close("plain", KILN_CREATE));
    variable_set("KILN_KEY_FILE", "key", "too short");
    CHECK_STATUS(open_and_close("none", KILN_CREATE), KILN_BAD_SECRET);
    variable_set("KILN_KEY_FILE", "key", KEY);
    variable_set("KILN_PASSPHRASE_FILE", "phrase", "sesame");
    CHECK_STATUS(open_and_close("none", KILN_CREATE), KILN_BAD_SECRET);
    CHECK_EQ(secret_kind_of(test_path("none")), SECRET_UNKNOWN);
}

static kiln_status
backup_and_restore(kiln_db *db, const char *name)
{
    kiln_backup_options backup = KILN_BACKUP_OPTIONS_INIT;
    kiln_restore_options restore = KILN_RESTORE_OPTIONS_INIT;
    char *path = strdup(test_path("backup"));
    kiln_status status;

    backup.path = path;
    restore.paths = &backup.path;
    restore.count = 1;
    CHECK_OK(kiln_backup(db, &backup, NULL));
    status = kiln_restore(test_path(name), &restore, NULL);
    CHECK(unlink(path) == 0);
    free(path);
    return status;
}

static void
only_an_explicit_copy_is_plain(void)
{
    const kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE};
    kiln_copy_options decrypted = KILN_COPY_OPTIONS_INIT;
    kiln_db *db;

    variables_unset();
    REQUIRE_OK(kiln_open(test_path("old"), &options, &db));
    variable_set("KILN_KEY_FILE", "key", KEY);
    CHECK_OK(kiln_copy(db, test_path("copy"), NULL));
    CHECK_EQ(secret_kind_of(test_path("copy")), SECRET_KEY);
    CHECK_STATUS(backup_and_restore(db, "restored"), KILN_BAD_SECRET);
    CHECK_OK(kiln_close(db));

    REQUIRE_OK(kiln_open(test_path("copy"), &options, &db));
    CHECK_OK(backup_and_restore(db, "restored"));
    CHECK_EQ(secret_kind_of(test_path("restored")), SECRET_KEY);
    decrypted.flags = KILN_COPY_DECRYPTED;
    CHECK_OK(kiln_copy(db, test_path("decrypted"), &decrypted));
    CHECK_EQ(secret_kind_of(test_path("decrypted")), SECRET_NONE);
    CHECK_OK(kiln_close(db));
}

TEST_MAIN("encryption_default", TEST(every_kind_of_open_uses_the_key),
          TEST(a_passphrase_comes_from_a_pipe_once), TEST(an_unusable_default_creates_nothing),
          TEST(only_an_explicit_copy_is_plain))
