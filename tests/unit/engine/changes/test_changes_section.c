/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/changes/test_changes_section.c -- restores from a base and sections of log.
 *
 * With KILN_GOLDEN_RECORD set to a directory, it records tests/golden/sections1 there.
 */
#include <stdio.h>
#include <stdlib.h>

#include "ftk/checksum.h"
#include "tests/support/section_testing.h"
#include "tests/support/test.h"

/* Each piece is an entry of its own, unless it `joins` the next.  Entry n has the time 10 n. */
struct step {
    uint64_t term;
    uint8_t flags;
    uint64_t sequence;
    char key;
    bool joins;
};

enum { FRAGMENT = PIECE_FIRST | PIECE_RECORD, END = PIECE_RECORD | PIECE_COMMIT };

/* clang-format off */
static const struct step history[] = {
    {2, FRAGMENT, 5, 'x', false},     /* 1: the base has this transaction */
    {2, END, 5, 'y', true},           /* 2 */
    {2, PIECE_WHOLE, 6, 'a', false},
    {2, FRAGMENT, 7, 'z', false},     /* 3: it is aborted */
    {2, PIECE_ABORT, 7, 0, false},    /* 4 */
    {2, FRAGMENT, 7, 'z', false},     /* 5: its leader dies */
    {3, FRAGMENT, 7, 'b', false},     /* 6 */
    {3, END, 7, 'c', false},          /* 7 */
    {3, PIECE_WHOLE, 8, 'd', false},  /* 8: its time is late */
    {3, FRAGMENT, 9, 'z', false},     /* 9: the log ends inside it */
};
/* clang-format on */
enum { ENTRIES = 9, LATE = 8 };

static kiln_status
key_give(void *context, uint8_t *key_out)
{
    memset(key_out, context != NULL ? 2 : 1, KILN_SECRET_KEY_BYTES);
    return KILN_OK;
}

static const kiln_secret key = {.size = sizeof(key), .callback = key_give};
static struct ftk_buffer base, sections;
static const kiln_secret later_key = {.size = sizeof(key), .callback = key_give, .context = &base};
static struct section_log given;
static kiln_restore_report report;

/* Add one section for each of these entries. */
static void
sections_add(uint64_t first, uint64_t last, const kiln_secret *secret)
{
    struct ftk_buffer entry = {0}, body = {0};
    uint64_t index = 1;

    for (const struct step *step = history; index <= last; step++) {
        piece_put(&entry, step->flags, step->sequence, step->key);
        if (step->joins)
            continue;
        section_entry_add(&body, &(struct section_entry){step->term, 10 * index, index == LATE,
                                                         ftk_buffer_span(&entry)});
        if (index >= first)
            CHECK_OK(section_write(&(struct section_head){.after = index, .last = index + 1},
                                   ftk_buffer_span(&body), secret, &sections));
        ftk_buffer_release(&entry);
        ftk_buffer_release(&body);
        index++;
    }
}

static void
begin(const kiln_secret *secret)
{
    given = (struct section_log){.until_ns = UINT64_MAX};
    REQUIRE_OK(base_make(test_path("source"), NULL, secret, &base));
}

static void
end(void)
{
    ftk_buffer_release(&base);
    ftk_buffer_release(&sections);
}

static ftk_status
restore(const char *path, const kiln_secret *secret)
{
    return memory_restore(path, ftk_buffer_span(&base), ftk_buffer_span(&sections), secret, &given,
                          &report);
}

static void
restore_gives(const char *keys, const kiln_secret *secret)
{
    kiln_options options = {sizeof(options), .flags = KILN_EXTERNAL_LOG, .secret = secret};
    kiln_slice value;
    kiln_txn *txn;
    kiln_db *db;

    REQUIRE_OK(restore(test_path("restored"), secret));
    REQUIRE_OK(kiln_open(test_path("restored"), &options, &db));
    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    for (const char *letter = "abcdxyz"; *letter != 0; letter++)
        CHECK_EQ(kiln_get(txn, 1, letter, 1, &value) == KILN_OK, strchr(keys, *letter) != NULL);
    kiln_txn_abort(txn);
    REQUIRE_OK(kiln_close(db));
    REQUIRE_OK(kiln_remove(test_path("restored"), NULL));
}

/* A verification finds it too, and no database is left. */
static void
restore_fails(ftk_status status, const kiln_secret *secret)
{
    kiln_db *db;

    CHECK_STATUS(restore(NULL, secret), status);
    CHECK_STATUS(restore(test_path("restored"), secret), status);
    CHECK_STATUS(kiln_open(test_path("restored"), NULL, &db), KILN_NOTFOUND);
}

static void
each_time_gives_whole_transactions(void)
{
    static const char *const states[] = {"", "", "a", "a", "a", "a", "a", "abc", "abcd", "abcd"};

    begin(NULL);
    sections_add(1, ENTRIES, NULL);
    for (uint64_t index = 0; index <= ENTRIES; index++) {
        given.until_ns = 10 * index;
        restore_gives(states[index], NULL);
        CHECK_EQ(given.unsure_ns, index + 1 == LATE ? 10 * LATE : 0);
    }
    CHECK_EQ(report.commits, 3);
    CHECK_EQ(report.txn_ns, 80);
    REQUIRE_OK(restore(NULL, NULL));
    CHECK_EQ(report.commits, 3);
    CHECK_EQ(report.txn_ns, 80);
    end();
}

static void
exact_restore_refuses_a_time_before_a_late_entry(void)
{
    begin(NULL);
    sections_add(1, ENTRIES, NULL);
    given.is_exact = true;
    given.until_ns = 10 * LATE - 1;
    restore_fails(FTK_GAP, NULL);
    given.until_ns = given.unsure_ns;
    CHECK_OK(restore(NULL, NULL));
    given.is_exact = false;
    end();
}

static void
log_may_begin_inside_a_transaction_of_the_base(void)
{
    begin(NULL);
    sections_add(2, ENTRIES, NULL);
    restore_gives("abcd", NULL);
    ftk_buffer_clear(&sections);
    sections_add(3, ENTRIES, NULL);
    restore_fails(FTK_CORRUPT, NULL);
    end();
}

static void
missing_damaged_and_foreign_sections_are_refused(void)
{
    begin(NULL);
    sections_add(1, 2, NULL);
    sections_add(6, ENTRIES, NULL); /* no commit is missing, so only the indexes show it */
    restore_fails(FTK_CORRUPT, NULL);
    ftk_buffer_clear(&sections);
    sections_add(1, ENTRIES, NULL);
    sections.size--;
    restore_fails(FTK_CORRUPT, NULL);
    sections.bytes[sections.size++] ^= 1;
    restore_fails(FTK_CORRUPT, NULL);
    given.identity[3] = 1;
    restore_fails(FTK_FOREIGN, NULL);
    end();
}

static void
encrypted_sections_are_authenticated(void)
{
    kiln_secret both = key;

    begin(&key);
    sections_add(1, ENTRIES, &key);
    CHECK(memmem(sections.bytes, sections.size, "marker", 6) == NULL);
    restore_gives("abcd", &key);

    ftk_buffer_clear(&sections);
    sections_add(2, 2, &key);
    sections.bytes[16] = given.identity[0] = 1; /* as if it were another database's */
    ftk_put_le64(sections.bytes, ftk_checksum(sections.bytes + 8, sections.size - 8, 0));
    restore_fails(FTK_CORRUPT, &key);
    given.identity[0] = 0;

    ftk_buffer_clear(&sections);
    sections_add(1, ENTRIES, NULL);
    restore_fails(FTK_CORRUPT, &key);

    ftk_buffer_clear(&sections);
    sections_add(1, 4, &key);
    sections_add(5, ENTRIES, &later_key);
    restore_fails(FTK_BAD_SECRET, &key);
    both.fallback = &later_key;
    restore_gives("abcd", &both);
    end();
}

static void
golden_exchange(const char *name, struct ftk_buffer *bytes)
{
    const char *record = getenv("KILN_GOLDEN_RECORD");
    char path[4096];
    FILE *file;

    snprintf(path, sizeof(path), "%s%s/%s", record != NULL ? record : getenv("KILN_SRC"),
             record != NULL ? "" : "/tests/golden/sections1", name);
    REQUIRE((file = fopen(path, record != NULL ? "we" : "re")) != NULL);
    if (record != NULL) {
        CHECK_EQ(fwrite(bytes->bytes, 1, bytes->size, file), bytes->size);
    } else {
        ftk_buffer_clear(bytes);
        REQUIRE(ftk_buffer_reserve(bytes, 1 << 16) != NULL);
        bytes->size = fread(bytes->bytes, 1, 1 << 16, file);
    }
    CHECK_EQ(fclose(file), 0);
}

static void
golden_sections_are_restored(void)
{
    for (int encrypted = 0; encrypted < 2; encrypted++) {
        const kiln_secret *secret = encrypted ? &key : NULL;

        begin(secret);
        sections_add(1, ENTRIES, secret);
        golden_exchange(encrypted ? "encrypted" : "plain", &sections);
        restore_gives("abcd", secret);
        REQUIRE_OK(kiln_remove(test_path("source"), NULL));
        end();
    }
}

TEST_MAIN("changes_section", TEST(each_time_gives_whole_transactions),
          TEST(exact_restore_refuses_a_time_before_a_late_entry),
          TEST(log_may_begin_inside_a_transaction_of_the_base),
          TEST(missing_damaged_and_foreign_sections_are_refused),
          TEST(encrypted_sections_are_authenticated), TEST(golden_sections_are_restored))
