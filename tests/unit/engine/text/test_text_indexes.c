/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/text/test_text_indexes.c -- transforms and their indexes: queries against
 * text_oracle.h, uniqueness, changed and missing collations, power cuts and refused memory.
 */
#include <stdlib.h>

#include "engine/open/open.h"
#include "engine/text/text_transform.h"
#include "tests/support/simdisk.h"
#include "tests/unit/engine/text/text_oracle.h"

enum { IDS = 90, TAGS_MAX = 3, UNKNOWN = 1, HOLDS = 2 };

struct row {
    bool exists;
    int64_t kind;
    uint32_t counts[2]; /* of titles and tags */
    struct text texts[2][TAGS_MAX];
};

static struct row rows[IDS + 1];
static kiln_db *db;
static kiln_txn *txn;
static kiln_container notes;
static kiln_field fields[2], kind_field;
static uint32_t german;

static kiln_slice
slice_of(const char *text)
{
    return (kiln_slice){text, strlen(text)};
}

static uint32_t
language(const char *name)
{
    char path[1024];
    uint32_t found;

    (void)snprintf(path, sizeof(path), "%s/lib/libkiln-icu.so",
                   getenv("KILN_BUILD") != NULL ? getenv("KILN_BUILD") : "build");
    REQUIRE_EQ(setenv("KILN_ICU_PLUGIN", path, 0), 0);
    REQUIRE_OK(kiln_transform_find(name, &found));
    return found;
}

/* To imitate another version of a library, or its absence.  No database is open. */
static struct text_transform *
transform_edit(uint32_t number)
{
    const struct text_transform *found;

    REQUIRE_OK(text_transform_stored((struct ftk_span){(const void *)kiln_transform_name(number),
                                                       strlen(kiln_transform_name(number))},
                                     &found));
    return (struct text_transform *)(uintptr_t)found; /* NOLINT(*-int-to-ptr) */
}

static ftk_status
sim_open(struct simdisk *disk)
{
    kiln_options options = {
        .size = sizeof(options), .flags = KILN_CREATE, .rfl_segment_bytes = 2 << 20};

    return db_open("db", &options, &(struct db_environment){simdisk_disk(disk), .manual = true},
                   &db);
}

static void
real_open(const char *name, uint32_t flags)
{
    kiln_options options = {
        .size = sizeof(options), .flags = KILN_CREATE | flags, .rfl_segment_bytes = 2 << 20};

    REQUIRE_OK(kiln_open(test_path(name), &options, &db));
}

static ftk_status
write_begin(void)
{
    ftk_status rc;

    FTK_TRY(kiln_txn_begin(db, KILN_WRITE, &txn));
    FTK_TRY(kiln_container_define(txn, "notes", &notes));
    FTK_TRY(kiln_field_define(txn, "title", KILN_TEXT, &fields[0]));
    FTK_TRY(kiln_field_define(txn, "tags", KILN_TEXT, &fields[1]));
    FTK_TRY(kiln_field_define(txn, "kind", KILN_INT, &kind_field));
out:
    return rc;
}

static ftk_status
commit(void)
{
    kiln_txn *ended = txn;

    txn = NULL;
    return kiln_txn_commit(ended);
}

static ftk_status
title_index(const char *name, uint32_t part_flags, uint32_t flags, kiln_index *index_out)
{
    kiln_index_part part = {.field = fields[0], .flags = part_flags};

    return kiln_index_define(
        txn, &(kiln_index_options){sizeof(kiln_index_options), name, notes, &part, 1, flags},
        index_out);
}

static ftk_status
title_put(uint64_t id, const char *title)
{
    kiln_record *record;
    ftk_status rc;

    REQUIRE_OK(kiln_record_new(&record));
    REQUIRE_OK(kiln_record_text(record, fields[0], title, strlen(title)));
    rc = kiln_record_upsert(txn, notes, id, record, NULL);
    kiln_record_free(record);
    return rc;
}

/* The ids of a range, as digits. */
static const char *
range_ids(kiln_index index, const char *equal, const char *prefix)
{
    static char ids[16];
    kiln_item value = {.type = KILN_TEXT, .data = slice_of(equal != NULL ? equal : "")};
    kiln_index_range range = {.size = sizeof(range), .equal = &value, .equal_count = equal != NULL};
    kiln_index_cursor *cursor;
    uint64_t id, count;
    size_t size = 0;

    range.prefix = prefix != NULL ? slice_of(prefix) : range.prefix;
    REQUIRE_OK(kiln_index_cursor_open_range(txn, index, &range, &cursor));
    while (size < 15 && kiln_index_cursor_next(cursor, &id, NULL, NULL, 0) == KILN_OK)
        ids[size++] = (char)('0' + id);
    ids[size] = '\0';
    kiln_index_cursor_close(cursor);
    CHECK_OK(kiln_index_range_count(txn, index, &range, &count));
    CHECK_EQ(count, size);
    return ids;
}

/* ---- without a database ---------------------------------------------------------------------- */

static void
patterns_match_as_documented(void)
{
    static const struct {
        const char *pattern, *text;
        bool matches;
    } cases[] = {{"FOX red", "The red fox.", true},
                 {"\"fox red\"", "The red fox.", false},
                 {"\"red fo\"*", "a red, fox", true},
                 {"\"red fox", "red red fox", true},
                 {"fo", "fox", false},
                 {"dog or fox", "fox", false},
                 {"OR dog OR OR fox OR", "fox", true},
                 {"\"OR\"", "either or", true},
                 {"", "", false},
                 {"* \"\" -", "*", false},
                 {"東京", "私は東京にいる", true},
                 {"京東", "私は東京にいる", false},
                 {"a\xff-b", "a b", true},
                 {"हन्द", "हिन्दी", false}};
    char many[2 * KILN_QUERY_WORDS_MAX + 3] = "";
    bool matches;

    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
        CHECK_OK(kiln_text_match(slice_of(cases[i].pattern), slice_of(cases[i].text), &matches));
        CHECK_MSG(matches == cases[i].matches, "%s in %s", cases[i].pattern, cases[i].text);
    }
    for (size_t i = 0; i + 1 < sizeof(many); i++)
        many[i] = i % 2 == 0 ? 'a' : ' ';
    CHECK_STATUS(kiln_text_match(slice_of(many), slice_of("a"), &matches), KILN_TOOBIG);
}

static void
misspelled_tags_are_refused(void)
{
    static const char *const good[] = {"icu-de-AT-u-co-phonebk", "icu-zh-Hant-u-co-stroke",
                                       "icu-en-u-kr-grek-latn",  "icu-und-u-co-emoji",
                                       "icu-sv-u-co-reformed",   "icu-de-1996-u-nu-latn",
                                       "icu-es-419-u-kf-upper",  "icu-de-x-icu"};
    static const char *const bad[][2] = {{"icu-de-u-co-phonebok", "no value 'phonebok'"},
                                         {"icu-en-u-co-phonebk", "no collation type 'phonebk'"},
                                         {"icu-de-u-oc-phonebk", "no keyword 'oc'"},
                                         {"icu-de-u-phonebk", "no keyword 'phonebk'"},
                                         {"icu-de-co-phonebk", "keywords follow"},
                                         {"icu-en-u-kf-uper", "no value 'uper'"},
                                         {"icu-sr-Latm", "script"}};
    uint32_t found;

    for (size_t i = 0; i < sizeof(good) / sizeof(*good); i++)
        CHECK(language(good[i]) > KILN_TRIGRAMS);
    for (size_t i = 0; i < sizeof(bad) / sizeof(*bad); i++) {
        CHECK_STATUS(kiln_transform_find(bad[i][0], &found), KILN_NOTFOUND);
        CHECK_HAS(kiln_error_last()->text, bad[i][1]);
    }
    CHECK_STATUS(kiln_transform_find("stored:icu-klingon", &found), KILN_NOTFOUND);
    CHECK_STR(kiln_transform_name(language("stored:icu-de-u-co-fonebk")), "icu-de-u-co-fonebk");
}

static void
languages_order_differently(void)
{
    uint32_t found;
    int order;

    CHECK_OK(kiln_text_compare(language("icu-de"), slice_of("Ärger"), slice_of("zoo"), &order));
    CHECK(order < 0);
    CHECK_OK(kiln_text_compare(language("ICU-sv"), slice_of("Ärger"), slice_of("zoo"), &order));
    CHECK(order > 0);
    CHECK_OK(kiln_text_compare(language("icu-en-u-kn"), slice_of("a9"), slice_of("a10"), &order));
    CHECK(order < 0);
    CHECK_STR(kiln_transform_name(language("ICU-sv")), "icu-sv");
    CHECK_STATUS(kiln_transform_find("icu-klingon", &found), KILN_NOTFOUND);
    CHECK_STATUS(kiln_transform_find("icu-", &found), KILN_NOTFOUND);
    CHECK_STATUS(kiln_transform_find("../fold", &found), KILN_NOTFOUND);
    CHECK_STATUS(kiln_text_compare(KILN_WORDS, slice_of(""), slice_of(""), &order), KILN_INVALID);
    CHECK_STATUS(kiln_text_compare(0x7700, slice_of(""), slice_of(""), &order), KILN_INVALID);
}

/* ---- the model ------------------------------------------------------------------------------- */

/* Each bit of `chosen` defines an index. */
static ftk_status
indexes_define(uint64_t chosen, uint32_t flags)
{
    const uint32_t transforms[] = {KILN_WORDS,    KILN_TRIGRAMS,
                                   KILN_FOLD,     german,
                                   KILN_UNACCENT, KILN_CASEFOLD | KILN_DESCENDING,
                                   KILN_NOCASE,   KILN_WORDS | KILN_DESCENDING};
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < 32 && rc == FTK_OK; i++) {
        kiln_index_part parts[3] = {{.field = kind_field},
                                    {.field = fields[i / 8 % 2], .flags = transforms[i % 8]},
                                    {.field = fields[0]}};
        char name[16];
        kiln_index_options options = {sizeof(options), name, notes, parts + 1, 1, flags};
        kiln_index index;

        (void)snprintf(name, sizeof(name), "i%u", i);
        options.container = i % 5 == 4 ? 0 : notes;
        if (i >= 16) { /* after the kind, or before the plain title */
            options.parts -= i % 3 != 0;
            options.part_count = 2;
        }
        if ((chosen >> i & 1) != 0)
            rc = kiln_index_define(txn, &options, &index);
    }
    return rc;
}

static ftk_status
row_change(struct ftk_random *random, uint64_t id)
{
    struct row *row = &rows[id];
    kiln_record *record = NULL;
    char text[TEXT_BYTES];
    ftk_status rc;

    if (row->exists && ftk_random_below(random, 4) == 0) {
        row->exists = false;
        return kiln_record_delete(txn, notes, id);
    }
    row->exists = true;
    row->kind = (int64_t)ftk_random_below(random, 3);
    row->counts[0] = ftk_random_below(random, 8) > 0;
    row->counts[1] = (uint32_t)ftk_random_below(random, TAGS_MAX + 1);
    FTK_TRY(kiln_record_new(&record));
    FTK_TRY(kiln_record_int(record, kind_field, row->kind));
    for (uint32_t f = 0; f < 2; f++) {
        for (uint32_t i = 0; i < row->counts[f]; i++) {
            row->texts[f][i] = text_draw(random, 4 - 2 * f, f == 0);
            text_spell(&row->texts[f][i], 0, text);
            FTK_TRY(kiln_record_text(record, fields[f], text, strlen(text)));
        }
    }
    rc = kiln_record_upsert(txn, notes, id, record, NULL);
out:
    kiln_record_free(record);
    return rc;
}

static uint32_t
collation_draw(struct ftk_random *random, bool languages)
{
    uint32_t form = (uint32_t)ftk_random_below(random, FORMS + languages);

    return form == FORMS ? german : form << 8;
}

static struct condition
condition_draw(struct ftk_random *random)
{
    static const uint32_t ops[] = {KILN_OP_EQ,       KILN_OP_EQ,       KILN_OP_NE,
                                   KILN_OP_LT,       KILN_OP_GE,       KILN_OP_PREFIX,
                                   KILN_OP_CONTAINS, KILN_OP_CONTAINS, KILN_OP_WORDS,
                                   KILN_OP_MATCH,    KILN_OP_MATCH,    KILN_OP_MATCH};
    struct condition condition = {.op = ops[ftk_random_below(random, 12)],
                                  .on_tags = ftk_random_below(random, 2),
                                  .negated = ftk_random_below(random, 8) == 0};
    bool pattern = condition.op >= KILN_OP_WORDS;

    condition.collation = pattern ? 0 : collation_draw(random, condition.op < KILN_OP_PREFIX);
    condition.text = text_draw(random, pattern ? 4 : 2, !pattern);
    for (uint32_t i = 0; i < 4; i++) {
        condition.joins[i] = (uint8_t)ftk_random_below(random, JOINS);
        condition.prefixes[i] = ftk_random_below(random, 4) == 0;
    }
    return condition;
}

struct question {
    struct condition conditions[2];
    uint32_t count, joins, flags;
    int64_t kind; /* below 0: any */
    bool ordered;
    uint32_t collation; /* of the order */
};

static bool
row_matches(const struct question *question, const struct row *row)
{
    int truth = 0;

    for (uint32_t c = 0; c < question->count; c++) {
        const struct condition *condition = &question->conditions[c];
        uint32_t count = row->counts[condition->on_tags];
        int one = count == 0 ? UNKNOWN : 0;

        for (uint32_t i = 0; i < count && (i == 0 || !(question->flags & KILN_QUERY_FIRST)); i++)
            one = condition_holds(condition, &row->texts[condition->on_tags][i]) ? HOLDS : one;
        one = condition->negated ? HOLDS - one : one;
        truth = c == 0 || (one < truth) == (question->joins == KILN_OP_AND) ? one : truth;
    }
    return row->exists && truth == HOLDS && (question->kind < 0 || question->kind == row->kind);
}

static ftk_status
question_compile(const struct question *question, kiln_query **query_out)
{
    kiln_term terms[8];
    kiln_column order = {.path = {&fields[0], 1, question->collation}};
    kiln_query_options options = {.size = sizeof(options),
                                  .container = notes,
                                  .flags = question->flags | KILN_QUERY_PAGED,
                                  .where = terms,
                                  .order = &order,
                                  .order_count = question->ordered};

    for (uint32_t c = 0; c < question->count; c++) {
        const struct condition *condition = &question->conditions[c];
        kiln_path path = {&fields[condition->on_tags], 1, condition->collation};

        terms[options.where_count++] = (kiln_term){condition->op, .parameter = c, .path = path};
        if (condition->negated)
            terms[options.where_count++] = (kiln_term){.op = KILN_OP_NOT};
    }
    terms[options.where_count++] = (kiln_term){question->joins, .operands = question->count};
    if (question->kind >= 0) {
        terms[options.where_count++] =
            (kiln_term){KILN_OP_EQ, .parameter = 2, .path = {&kind_field, 1, 0}};
        terms[options.where_count++] = (kiln_term){KILN_OP_AND, .operands = 2};
    }
    return kiln_query_new(txn, &options, query_out);
}

/* All ids, in pages. */
static ftk_status
question_run(const struct question *question, uint64_t ids[IDS], uint32_t *count_out,
             uint64_t *entries_inout)
{
    static char texts[2][TEXT_BYTES];
    kiln_datum values[3] = {[2] = {.type = KILN_INT, .integer = question->kind}};
    kiln_query_args args = {sizeof(args), values, 3, .limit = 25};
    kiln_query_stat stat = {.size = sizeof(stat)};
    kiln_query *query = NULL;
    kiln_rows found;
    ftk_status rc;

    for (uint32_t c = 0; c < question->count; c++)
        values[c] = (kiln_datum){
            KILN_TEXT, (uint32_t)strlen(condition_spell(&question->conditions[c], texts[c])),
            .data = texts[c]};
    FTK_TRY(question_compile(question, &query));
    *count_out = 0;
    do {
        FTK_TRY(kiln_query_start(query, txn, &args));
        while ((rc = kiln_query_next(query, txn, 0, &found)) == FTK_OK) {
            REQUIRE(*count_out + found.count <= IDS);
            memcpy(ids + *count_out, found.ids, found.count * sizeof(*ids));
            *count_out += found.count;
        }
        FTK_TRY(rc == FTK_NOTFOUND ? (ftk_status)kiln_query_position(query, &args.after) : rc);
        FTK_TRY(kiln_query_stat_get(query, &stat));
        *entries_inout += stat.entries_read;
    } while (stat.rows_returned == args.limit);
out:
    kiln_query_free(query);
    return rc;
}

static bool
row_precedes(const struct question *question, uint64_t a, uint64_t b)
{
    int order = question->ordered ? (int)rows[a].counts[0] - (int)rows[b].counts[0] : 0;

    if (question->ordered && rows[a].counts[0] + rows[b].counts[0] == 2)
        order = texts_order(&rows[a].texts[0][0], &rows[b].texts[0][0], question->collation);
    return order < 0 || (order == 0 && a < b);
}

/* `entries`: by the first condition's operation, those read from indexes. */
static ftk_status
question_check(struct ftk_random *random, uint64_t entries[KILN_OP_MATCH + 1])
{
    struct question question = {{condition_draw(random), condition_draw(random)}, .count = 1};
    uint64_t ids[IDS], others = 0;
    uint32_t count, wanted = 0;
    char text[TEXT_BYTES];
    bool good = true;
    ftk_status rc;

    question.count += ftk_random_below(random, 3) == 0;
    question.joins = KILN_OP_AND + (uint32_t)ftk_random_below(random, 2);
    question.flags = ftk_random_below(random, 4) == 0 ? KILN_QUERY_FIRST : 0;
    question.kind = (int64_t)ftk_random_below(random, 6) - 3;
    question.ordered = ftk_random_below(random, 3) == 0;
    question.collation = collation_draw(random, true);
    FTK_TRY(question_run(&question, ids, &count,
                         question.count == 1 && question.kind < 0 && !question.ordered
                             ? &entries[question.conditions[0].op]
                             : &others));
    for (uint64_t id = 1; id <= IDS; id++)
        wanted += row_matches(&question, &rows[id]);
    for (uint32_t i = 0; i < count; i++)
        good &= row_matches(&question, &rows[ids[i]]) &&
                (i == 0 || row_precedes(&question, ids[i - 1], ids[i]));
    REQUIRE_MSG(good && count == wanted, "%u rows of %u; op %u, collation %x, '%.80s'", count,
                wanted, question.conditions[0].op, question.conditions[0].collation,
                condition_spell(&question.conditions[0], text));
out:
    return rc;
}

/* Changes and new indexes, then questions inside the same transaction. */
static ftk_status
round_play(struct ftk_random *random, uint32_t changes, uint32_t questions, uint64_t *entries)
{
    uint64_t chosen = ftk_random_next(random);
    bool more;
    ftk_status rc;

    chosen &= ftk_random_next(random);
    FTK_TRY(write_begin());
    for (uint32_t i = 0; i < changes; i++)
        FTK_TRY(row_change(random, 1 + ftk_random_below(random, IDS)));
    FTK_TRY(indexes_define(chosen, KILN_BACKGROUND));
    for (uint32_t i = 0; i < questions; i++)
        FTK_TRY(question_check(random, entries));
    FTK_TRY(commit());
    for (uint64_t i = ftk_random_below(random, questions + 4); i > 0; i--)
        FTK_TRY(kiln_tasks_step(db, 200, &more));
out:
    kiln_txn_abort(txn);
    txn = NULL;
    return rc;
}

static struct simdisk *
world_begin(void)
{
    struct simdisk *disk = simdisk_new(NULL);

    german = language("icu-de");
    memset(rows, 0, sizeof(rows));
    REQUIRE_OK(sim_open(disk));
    return disk;
}

static void
queries_agree_with_brute_force(void)
{
    static const uint32_t indexed[] = {KILN_OP_EQ,       KILN_OP_LT,    KILN_OP_PREFIX,
                                       KILN_OP_CONTAINS, KILN_OP_WORDS, KILN_OP_MATCH};
    struct ftk_random random = test_random();
    uint64_t entries[KILN_OP_MATCH + 1] = {0};
    uint64_t worlds = test_rounds(getenv("KILN_TEST_LONG") != NULL ? 200 : 4);

    for (uint64_t world = 0; world < worlds; world++) {
        struct simdisk *disk = world_begin();

        for (uint32_t round = 0; round < 6; round++) {
            REQUIRE_OK(round_play(&random, round == 0 ? 2 * IDS : 20, 150, entries));
            if (round % 3 == 2)
                REQUIRE_OK(kiln_check(db, NULL));
        }
        REQUIRE_OK(kiln_close(db));
        simdisk_free(disk);
    }
    for (size_t i = 0; i < sizeof(indexed) / sizeof(*indexed) && worlds >= 4; i++)
        CHECK_MSG(entries[indexed[i]] > 0, "operation %u never used an index", indexed[i]);
}

/* ---- crashes and faults ---------------------------------------------------------------------- */

struct cuts {
    struct ftk_random random;
    struct simdisk *disks[24];
    uint32_t count;
};

/* A reservoir sample of all moments. */
static void
cut_take(void *context, struct simdisk *disk, uint64_t step)
{
    struct cuts *cuts = context;
    uint64_t at = cuts->count < 24 ? cuts->count : ftk_random_below(&cuts->random, cuts->count + 1);

    cuts->count++;
    if (at < 24) {
        simdisk_free(cuts->disks[at]);
        cuts->disks[at] = simdisk_clone(disk, step);
    }
}

/* The check compares every index with its records, before and after the builds end. */
static void
power_cuts_during_builds_and_rebuilds_lose_no_entry(void)
{
    struct cuts cuts = {.random = test_random()};
    struct ftk_random random = test_random();
    uint64_t entries[KILN_OP_MATCH + 1];
    struct simdisk *disk = world_begin();

    simdisk_hook(disk, cut_take, &cuts);
    for (uint32_t round = 0; round < 6; round++) {
        REQUIRE_OK(round_play(&random, 8, 8, entries));
        if (round == 2) {
            REQUIRE_OK(kiln_tasks_wait(db, UINT32_MAX));
            REQUIRE_OK(kiln_close(db));
            transform_edit(KILN_WORDS)->digest += 2;
            transform_edit(german)->digest += 2;
            REQUIRE_OK(sim_open(disk));
        }
    }
    simdisk_hook(disk, NULL, NULL);
    REQUIRE_OK(kiln_close(db));
    simdisk_free(disk);
    REQUIRE(cuts.count >= 24);
    for (uint32_t i = 0; i < 24; i++) {
        simdisk_crash(cuts.disks[i], ftk_random_next(&random));
        REQUIRE_OK(sim_open(cuts.disks[i]));
        CHECK_OK(kiln_check(db, NULL));
        CHECK_OK(kiln_tasks_wait(db, UINT32_MAX));
        CHECK_OK(kiln_check(db, NULL));
        REQUIRE_OK(kiln_close(db));
        simdisk_free(cuts.disks[i]);
    }
}

static ftk_status
round_with_a_fault(void *context)
{
    static const char *const titles[] = {"Straße red", "red Café, fox"};
    struct simdisk *disk = simdisk_clone(context, 1);
    kiln_record *record = NULL;
    uint64_t ids[4];
    size_t count = 4;
    ftk_status rc;

    db = NULL;
    FTK_TRY(sim_open(disk));
    FTK_TRY(write_begin());
    FTK_TRY(kiln_record_new(&record));
    for (uint64_t id = 1; id <= 2; id++) {
        FTK_TRY(kiln_record_text(record, fields[id - 1], titles[id - 1], strlen(titles[id - 1])));
        FTK_TRY(kiln_record_upsert(txn, notes, id, record, NULL));
    }
    FTK_TRY(kiln_index_search(txn, 1, slice_of("\"strasse r\"* OR x"), 0, ids, &count));
    CHECK_EQ(count, 2);
    FTK_TRY(commit());
    rc = kiln_tasks_wait(db, UINT32_MAX);
out:
    ftk_fault_disarm();
    CHECK_MSG(rc == FTK_OK || rc == FTK_NOMEM, "%s", ftk_error_last()->text);
    kiln_record_free(record);
    kiln_txn_abort(txn);
    txn = NULL;
    if (db != NULL)
        CHECK_OK(kiln_check(db, NULL));
    db_abandon(db);
    simdisk_free(disk);
    return rc;
}

static void
each_allocation_is_refused_in_turn(void)
{
    struct simdisk *disk = world_begin();

    REQUIRE_OK(write_begin());
    REQUIRE_OK(indexes_define(0x10b, 0));
    REQUIRE_OK(title_put(1, "old words"));
    REQUIRE_OK(commit());
    REQUIRE_OK(kiln_close(db));
    transform_edit(german)->digest += 2;
    (void)test_each_fault(FTK_FAULT_ALLOC, round_with_a_fault, disk);
    simdisk_free(disk);
}

/* ---- definitions and uniqueness -------------------------------------------------------------- */

static void
unique_keys_are_compared_whole(void)
{
    struct simdisk *disk = world_begin();
    char longer[2][1600];
    kiln_record *record;
    kiln_index index;
    uint64_t id;

    REQUIRE_OK(write_begin());
    REQUIRE_OK(title_index("u", KILN_FOLD, KILN_UNIQUE, &index));
    for (int i = 0; i < 2; i++)
        (void)sprintf(longer[i], "%01500d%s", 0, i == 0 ? "é" : "E");
    REQUIRE_OK(title_put(1, "Straße"));
    REQUIRE_OK(title_put(2, longer[0]));
    CHECK_STR(range_ids(index, "STRASSE", NULL), "1");
    CHECK_STR(range_ids(index, NULL, "STRÄß"), "1");
    CHECK_STR(range_ids(index, longer[1], NULL), "2");
    CHECK_STR(range_ids(index, NULL, longer[1]), "2");
    REQUIRE_OK(title_put(3, longer[1]));
    CHECK_STATUS(kiln_records_flush(txn), KILN_EXISTS);
    longer[1][1500] = 'f';
    REQUIRE_OK(title_put(3, longer[1]));
    CHECK_OK(kiln_records_flush(txn));
    REQUIRE_OK(kiln_record_new(&record));
    REQUIRE_OK(kiln_record_text(record, fields[0], "strassé", strlen("strassé")));
    CHECK_OK(kiln_record_upsert_by(txn, notes, index, record, &id, NULL));
    CHECK_EQ(id, 1);
    kiln_record_free(record);
    REQUIRE_OK(commit());
    CHECK_OK(kiln_check(db, NULL));
    REQUIRE_OK(kiln_close(db));
    simdisk_free(disk);
}

static void
bad_definitions_and_huge_texts_are_refused(void)
{
    struct simdisk *disk = world_begin();
    char *text = malloc(2000000), *to = text;
    kiln_index_cursor *cursor;
    kiln_index index;

    REQUIRE_OK(write_begin());
    CHECK_STATUS(title_index("a", KILN_WORDS, KILN_UNIQUE, &index), KILN_INVALID);
    CHECK_STATUS(title_index("a", 0x7700, 0, &index), KILN_INVALID);
    REQUIRE_OK(title_index("a", german, 0, &index));
    CHECK_STATUS(title_index("a", KILN_FOLD, 0, &index), KILN_EXISTS);
    REQUIRE_OK(kiln_index_find(txn, "a", &index));
    CHECK_STATUS(
        kiln_index_cursor_open_range(
            txn, index, &(kiln_index_range){sizeof(kiln_index_range), .prefix = {"a", 1}}, &cursor),
        KILN_INVALID);
    REQUIRE_OK(kiln_index_drop(txn, index));
    REQUIRE_OK(title_index("w", KILN_WORDS | KILN_REQUIRED, 0, &index));
    CHECK_OK(title_put(1, "..."));
    for (int i = 0; i < 210000; i++)
        to += sprintf(to, "%d ", i % 3);
    CHECK_OK(title_put(2, text)); /* only distinct words count */
    for (int i = 0; i <= 100000; i++)
        to = (i == 0 ? text : to) + sprintf(i == 0 ? text : to, "%d ", i);
    CHECK_STATUS(title_put(2, text), KILN_TOOBIG);
    CHECK_STR(range_ids(index, NULL, NULL), "222");
    CHECK_STR(range_ids(index, "1", NULL), "2");
    CHECK_STATUS(kiln_index_cursor_open_range(
                     txn, index,
                     &(kiln_index_range){sizeof(kiln_index_range), .prefix = {"1 2", 3}}, &cursor),
                 KILN_INVALID);
    for (size_t i = 0; i < 4; i++) { /* no entry can equal these */
        const kiln_item value = {.type = KILN_TEXT,
                                 .data = slice_of((const char *[]){"1 2", "1.", "...", "東京"}[i])};

        CHECK_STATUS(kiln_index_cursor_open(txn, index, &value, 1, &cursor), KILN_INVALID);
    }
    fields[0] = kind_field;
    CHECK_STATUS(title_index("b", KILN_FOLD, 0, &index), KILN_INVALID);
    CHECK_HAS(kiln_txn_error(txn)->text, "needs a text");
    kiln_txn_abort(txn);
    txn = NULL;
    free(text);
    REQUIRE_OK(kiln_close(db));
    simdisk_free(disk);
}

/* ---- changed and missing collations ---------------------------------------------------------- */

/* Zebra, Ärger and Apfel, in a German index, which is number 1. */
static void
german_store(uint32_t flags)
{
    kiln_index index;

    german = language("icu-de");
    real_open("db", 0);
    REQUIRE_OK(write_begin());
    REQUIRE_OK(title_index("by_title", german, flags, &index));
    REQUIRE_OK(title_put(1, "Zebra"));
    REQUIRE_OK(title_put(2, "Ärger"));
    REQUIRE_OK(title_put(3, "Apfel"));
    CHECK_STR(range_ids(index, NULL, NULL), "321");
    REQUIRE_OK(commit());
    REQUIRE_OK(kiln_close(db));
}

static void
order_check_and_close(const char *ids)
{
    CHECK_OK(kiln_index_wait(db, 1, 120000, NULL, NULL));
    CHECK_OK(kiln_check(db, NULL));
    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    CHECK_STR(range_ids(1, NULL, NULL), ids);
    kiln_txn_abort(txn);
    REQUIRE_OK(kiln_close(db));
}

static void
unusable_check(kiln_status status, kiln_index_state state, const char *words)
{
    kiln_index_info info = {.size = sizeof(info)};
    uint64_t count;

    CHECK_OK(kiln_check(db, NULL));
    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    CHECK_STATUS(kiln_index_count(txn, 1, &count), status);
    CHECK_OK(kiln_index_describe(txn, 1, &info));
    CHECK_EQ(info.state, state);
    CHECK_HAS(info.reason, words);
    kiln_txn_abort(txn);
}

/* The new version of "icu-de" sorts as Swedish does. */
static void
a_changed_collation_is_rebuilt(void)
{
    struct text_transform *edited = transform_edit(language("icu-de")), original = *edited;

    german_store(KILN_UNIQUE);
    edited->collator = transform_edit(language("icu-sv"))->collator;
    edited->digest += 2;
    real_open("db", KILN_MANUAL_TASKS);
    unusable_check(KILN_STATE, KILN_INDEX_BUILDING, "awaits a rebuild");
    REQUIRE_OK(write_begin());
    CHECK_STATUS(title_put(4, "Zebra"), KILN_STATE);
    CHECK_HAS(kiln_txn_error(txn)->text, "is being rebuilt");
    REQUIRE_OK(commit());
    order_check_and_close("312");
    *edited = original;
    real_open("db", 0); /* the task thread notices it without a writer */
    order_check_and_close("321");
    real_open("db", 0);
    REQUIRE_OK(write_begin());
    CHECK_OK(title_put(4, "Birne"));
    REQUIRE_OK(commit());
    order_check_and_close("3241");
}

static void
a_missing_plugin_blocks_only_its_container(void)
{
    struct text_transform *edited = transform_edit(language("icu-de"));
    kiln_container indexed;
    uint64_t count;

    german_store(0);
    CHECK_OK(kiln_rescue(test_path("db"), test_path("with"), NULL, NULL));
    edited->problem = "it is not installed";
    real_open("db", 0);
    unusable_check(KILN_UNSUPPORTED, KILN_INDEX_FAILED, "'icu-de': it is not installed");
    REQUIRE_OK(write_begin());
    CHECK_STATUS(title_put(4, "Birne"), KILN_UNSUPPORTED);
    CHECK_STATUS(title_put(1, "Birne"), KILN_UNSUPPORTED);
    CHECK_STATUS(kiln_record_delete(txn, notes, 1), KILN_UNSUPPORTED);
    CHECK_OK(kiln_container_count(txn, indexed = notes, &count));
    CHECK_EQ(count, 3);
    REQUIRE_OK(kiln_container_define(txn, "others", &notes));
    CHECK_OK(title_put(1, "Birne"));
    CHECK_OK(kiln_index_rename(txn, 1, "renamed"));
    REQUIRE_OK(commit());
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    CHECK_OK(kiln_index_drop(txn, 1));
    CHECK_OK(kiln_record_delete(txn, indexed, 1));
    kiln_txn_abort(txn);
    REQUIRE_OK(kiln_close(db));
    CHECK_OK(kiln_rescue(test_path("db"), test_path("without"), NULL, NULL));
    edited->problem = NULL;
    for (int i = 0; i < 3; i++) {
        real_open(i == 0 ? "db" : i == 1 ? "with" : "without", 0);
        order_check_and_close("321");
    }
}

TEST_MAIN("text_indexes", TEST(patterns_match_as_documented), TEST(languages_order_differently),
          TEST(misspelled_tags_are_refused), TEST(queries_agree_with_brute_force),
          TEST(power_cuts_during_builds_and_rebuilds_lose_no_entry),
          TEST(each_allocation_is_refused_in_turn), TEST(unique_keys_are_compared_whole),
          TEST(bad_definitions_and_huge_texts_are_refused), TEST(a_changed_collation_is_rebuilt),
          TEST(a_missing_plugin_blocks_only_its_container))
