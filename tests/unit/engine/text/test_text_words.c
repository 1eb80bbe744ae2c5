/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/text/test_text_words.c -- the rules of word search, with and without an index.
 */
#include <stdio.h>
#include <string.h>

#include "engine/text/text_transform.h"
#include "engine/text/text_words.h"
#include "tests/support/test.h"

enum { IDS = 300, TEXT_BYTES = 2400, BY_WORD = 1 };

static kiln_db *db;
static kiln_txn *txn;
static kiln_container notes;
static kiln_field body;
static char texts[IDS + 1][TEXT_BYTES]; /* empty: there is no record */

static kiln_slice
slice_of(const char *text)
{
    return (kiln_slice){text, strlen(text)};
}

static void
database_open(const char *name, uint32_t flags)
{
    kiln_options options = {.size = sizeof(options),
                            .flags = flags | KILN_MANUAL_TASKS,
                            .durability = KILN_LAZY,
                            .rfl_segment_bytes = 2 << 20};

    REQUIRE_OK(kiln_open(test_path(name), &options, &db));
}

static void
text_store(uint64_t id)
{
    kiln_record *record;

    REQUIRE_OK(kiln_record_new(&record));
    REQUIRE_OK(kiln_record_text(record, body, texts[id], strlen(texts[id])));
    REQUIRE_OK(kiln_record_upsert(txn, notes, id, record, NULL));
    kiln_record_free(record);
}

/* A new database with `texts` and their index. */
static void
database_create(void)
{
    kiln_index_part part = {.flags = KILN_WORDS};
    kiln_index index;

    database_open("db", KILN_CREATE);
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_define(txn, "notes", &notes));
    REQUIRE_OK(kiln_field_define(txn, "body", KILN_TEXT, &body));
    part.field = body;
    REQUIRE_OK(kiln_index_define(
        txn, &(kiln_index_options){sizeof(kiln_index_options), "by_word", notes, &part, 1, 0},
        &index));
    for (uint64_t id = 1; id <= IDS; id++)
        if (texts[id][0] != '\0')
            text_store(id);
    REQUIRE_OK(kiln_txn_commit(txn));
}

/* The index finds exactly the texts that match.  Returns their number. */
static size_t
search_check(const char *pattern)
{
    uint64_t ids[IDS + 1];
    size_t count = IDS + 1, at = 0;
    bool matches;

    REQUIRE_OK(kiln_index_search(txn, BY_WORD, slice_of(pattern), 0, ids, &count));
    for (uint64_t id = 1; id <= IDS; id++) {
        bool found = at < count && ids[at] == id;

        REQUIRE_OK(kiln_text_match(slice_of(pattern), slice_of(texts[id]), &matches));
        CHECK_MSG(found == matches, "%s in %.200s", pattern, texts[id]);
        at += found;
    }
    return count;
}

/* ---- the rules ------------------------------------------------------------------------------- */

static const struct {
    const char *pattern, *text;
    bool matches;
} examples[] = {
    /* scripts without spaces */
    {"โรงเรียน", "เขาไปโรงเรียนทุกวัน", true},
    {"ไป", "เขาไปโรงเรียนทุกวัน", true},
    {"วัน เขา", "เขาไปโรงเรียนทุกวัน", true},
    {"\"วัน เขา\"", "เขาไปโรงเรียนทุกวัน", false},
    {"\"เขา ไป\"", "เขาไปโรงเรียนทุกวัน", true},
    {"โรงเร*", "เขาไปโรงเรียนทุกวัน", true},
    {"โรงเร", "เขาไปโรงเรียนทุกวัน", false},
    {"ขาว", "กินข้าว", false},
    {"มา", "คนเมา", false},
    {"ดี", "ปลากระดี่", false},
    {"ตาก", "ตา กลม", false},
    {"กลม", "กลอง ลม", false},
    {"น้ำ", "ดื่มน\u0e4d\u0e49\u0e32เย็น", true},
    {"แมว", "รัก\u0e40\u0e40มวมาก", true},
    {"iphone 15", "ซื้อiPhone๑๕", false},
    {"iphone15", "ซื้อiPhone๑๕แล้ว", true},
    {"ໂຮງຮຽນ", "ລາວໄປໂຮງຮຽນທຸກມື້", true},
    {"សាលា", "គាត់ទៅសាលារៀន", true},
    {"សាលារៀន", "ទៅ\u200bសាលា\u200bរៀន", true},
    {"រី", "ស្រី", false},
    {"ကျောင်း", "သူကျောင်းသွားတယ်", true},
    {"abc", "人々abc", true},
    /* invisible characters and variants */
    {"wasserfall", "Was\u00adser\u200c\u2060fall\ufeff", true},
    {"fall", "Wasser\u00adfall", false},
    {"葛城", "葛\U000e0100城市", true},
    {"سلام", "ســلام", true},
    {"اسلام", "إسلام", true},
    {"كتابي", "\u06a9تاب\u06cc", true},
    {"سلام", "\ufeb3\ufefc\ufee1", true},
    {"2024", "٢٠٢٤", true},
    {"pc98", "ＰＣ９８", true},
    {"ｐｃ９８", "PC98", true},
    {"ガス", "ｶﾞｽ", true},
    {"カス", "ｶﾞｽ", false},
    {"office", "O\ufb03ce", true},
    {"coeur caesar", "CŒUR Cæsar", true},
    {"bold", "𝐁𝐨𝐥𝐝", true},
    {"m2", "5 m²", true},
    {"\"acme tools\"", "Acme™ Tools", true},
    {"11", "1½", false},
    {"5 kg", "5㎏", true},
    {"الله", "\ufdfa", true},
    {"м'ята", "м\u02bcята", true},
    /* the syntax of patterns */
    {"fox\u3000red", "red fox", true},
    {"fox\u202fred", "red fox", true},
    {"“fox red”", "red fox", false},
    {"«\u00a0fox red\u00a0»", "red fox", false},
    {"「fox red」", "red fox", false},
    {"fox “the red\"", "the red fox", true},
    {"„red f“＊", "red fox", true},
    {"ｆ＊", "red fox", true},
    {"dog\u3000ＯＲ\u3000fox", "red fox", true},
    {"dog \u200eOR\u200f fox", "red fox", true},
    {"fox’s", "the fox's den", true},
    {"\u00ad \u3000“”", "red fox", false},
};

static void
words_are_found_as_a_reader_types_them(void)
{
    bool matches;

    memset(texts, 0, sizeof(texts));
    for (size_t i = 0; i < sizeof(examples) / sizeof(*examples); i++) {
        CHECK_OK(
            kiln_text_match(slice_of(examples[i].pattern), slice_of(examples[i].text), &matches));
        CHECK_MSG(matches == examples[i].matches, "%s in %s", examples[i].pattern,
                  examples[i].text);
        (void)snprintf(texts[i + 1], TEXT_BYTES, "%s", examples[i].text);
    }
    database_create();
    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    for (size_t i = 0; i < sizeof(examples) / sizeof(*examples); i++)
        (void)search_check(examples[i].pattern);
    kiln_txn_abort(txn);
    REQUIRE_OK(kiln_close(db));
}

/* So a pattern that is taken from the keys of an index finds their records. */
static void
folding_twice_changes_nothing(void)
{
    struct ftk_buffer once = {0}, twice = {0};

    for (uint32_t point = 0x800; point < 0x20000; point++) {
        uint8_t bytes[4] = {(uint8_t)(0xf0 | point >> 18), (uint8_t)(0x80 | (point >> 12 & 63)),
                            (uint8_t)(0x80 | (point >> 6 & 63)), (uint8_t)(0x80 | (point & 63))};
        size_t skipped = point < 0x10000;

        bytes[1] |= skipped ? 0xe0 : 0;
        ftk_buffer_clear(&once);
        ftk_buffer_clear(&twice);
        text_words_fold((struct ftk_span){bytes + skipped, 4 - skipped}, &once);
        text_words_fold(ftk_buffer_span(&once), &twice);
        CHECK_MSG(ftk_bytes_compare(once.bytes, once.size, twice.bytes, twice.size) == 0, "U+%04X",
                  point);
    }
    ftk_buffer_release(&once);
    ftk_buffer_release(&twice);
}

static void
pieces_draw(struct ftk_random *random, uint64_t count, bool is_pattern, char *to)
{
    static const char *const pieces[] = {"ก",      "า", "เ",  "ม", "\u0e49", "ក", "\u17d2", " ",
                                         "\u00ad", "a", "東", "*", "\xff",   "“", " OR "};

    for (*to = '\0'; count > 0; count--)
        to = stpcpy(to, pieces[ftk_random_below(random, is_pattern ? 15 : 11)]);
}

static void
an_index_agrees_with_a_scan(void)
{
    struct ftk_random random = test_random();
    char pattern[TEXT_BYTES];
    size_t found = 0;

    for (uint64_t id = 1; id <= IDS; id++)
        pieces_draw(&random, 1 + ftk_random_below(&random, 30), false, texts[id]);
    memset(texts[1], 0, TEXT_BYTES);
    for (size_t i = 0; i <= KILN_QUERY_WORDS_MAX; i++) /* a run is one word, however long */
        memcpy(texts[1] + 3 * i, i % 7 == 0 ? "ม" : "ก", 3);
    database_create();
    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    CHECK_EQ(search_check(texts[1]), 1);
    for (int i = 0; i < 400; i++) {
        pieces_draw(&random, 1 + ftk_random_below(&random, 6), true, pattern);
        found += search_check(pattern);
    }
    CHECK(found > 400);
    kiln_txn_abort(txn);
    REQUIRE_OK(kiln_close(db));
}

TEST_MAIN("text_words", TEST(words_are_found_as_a_reader_types_them),
          TEST(folding_twice_changes_nothing), TEST(an_index_agrees_with_a_scan))
