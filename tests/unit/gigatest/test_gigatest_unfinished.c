/* SPDX-License-Identifier: Apache-2.0 */
/* gigatest on a load that did not come to its end: its work is bounded by what is there, or can be
 * stopped, however much was planned. */
#include <pthread.h>
#include <signal.h>
#include <string.h>

#include "ftk/clock.h"
#include "gigatest/giga_database.h"
#include "gigatest/giga_load.h"
#include "gigatest/giga_stop.h"
#include "gigatest/giga_verify.h"
#include "tests/support/test.h"

enum { LOADED = 3000 };

static struct giga_options options;
static struct giga_run run;

static void
options_set(const char *ids)
{
    static char kind[16], path[4096]; /* the options borrow them */
    char *argv[] = {
        (char[]){"gigatest"}, (char[]){"1000t"}, (char[]){"--ids"}, kind, (char[]){"--db"}, path};
    char error[200];

    snprintf(kind, sizeof(kind), "%s", ids);
    snprintf(path, sizeof(path), "%s", test_path(ids));
    REQUIRE(giga_options_parse(&options, 6, argv, error, sizeof(error)));
}

static void
add(kiln_txn *txn, kiln_record *record, uint64_t position)
{
    struct giga_state state;
    uint64_t id = giga_model_load(&run.model, position, &state);
    const struct giga_name *first = &run.names->given[state.given];
    const struct giga_name *last = &run.names->family[state.family];

    kiln_record_clear(record);
    REQUIRE_EQ(kiln_record_text(record, run.first, first->text, first->size), KILN_OK);
    REQUIRE_EQ(kiln_record_text(record, run.last, last->text, last->size), KILN_OK);
    REQUIRE_EQ(kiln_record_int(record, run.age, (int64_t)state.age), KILN_OK);
    REQUIRE_EQ(kiln_record_add(txn, run.container, record, &id), KILN_OK);
}

/* The first LOADED objects of a load, but the one at `hole`; closed again. */
static void
load_begin(const char *ids, uint64_t hole)
{
    kiln_record *record;
    kiln_txn *txn;

    options_set(ids);
    giga_run_init(&run, &options, "gigatest");
    run.names = giga_names_new();
    REQUIRE(run.names != NULL);
    REQUIRE(giga_database_open(&run, true));
    REQUIRE_EQ(kiln_record_new(&record), KILN_OK);
    REQUIRE_EQ(kiln_txn_begin(run.db, KILN_WRITE, &txn), KILN_OK);
    for (uint64_t position = 0; position < LOADED; position++)
        if (position != hole)
            add(txn, record, position);
    REQUIRE_EQ(kiln_txn_commit(txn), KILN_OK);
    kiln_record_free(record);
    REQUIRE(giga_database_finish(&run));
}

static bool
is_noted(const char *words)
{
    char text[GIGA_NOTE_BYTES];

    for (uint32_t i = 0; giga_gauges_note_get(&run.gauges, i, text); i++)
        if (strcmp(text, words) == 0)
            return true;
    return false;
}

static const char *const kinds[] = {"auto", "given", "scattered"};

static void
unfinished_load_is_proven_by_what_it_loaded(void)
{
    for (uint32_t i = 0; i < 3; i++) {
        load_begin(kinds[i], LOADED);
        CHECK_MSG(giga_verify(&run), "--ids %s: %llu findings, %s", kinds[i],
                  (unsigned long long)run.results.findings, run.fault.text);
        CHECK(run.results.verified);
        CHECK_EQ(run.results.objects, LOADED);
        giga_run_release(&run);
    }
}

static void
record_that_an_unfinished_load_lost_is_found(void)
{
    for (uint32_t i = 1; i < 3; i++) { /* the database itself leaves no hole */
        struct giga_state state;
        char words[100];

        load_begin(kinds[i], 1234);
        CHECK(!giga_verify(&run));
        snprintf(words, sizeof(words), "record %llu is missing",
                 (unsigned long long)giga_model_load(&run.model, 1234, &state));
        CHECK_MSG(is_noted(words), "--ids %s: not a word of it: %s", kinds[i], words);
        giga_run_release(&run);
    }
}

static void *
stop_soon(void *context)
{
    (void)context;
    ftk_clock_sleep_ns(100000000);
    giga_stop_request(SIGTERM);
    return NULL;
}

/* None of these objects is there to be deleted: the round passes by each. */
static void
round_that_finds_nothing_to_do_can_be_stopped(void)
{
    pthread_t thread;

    options_set("auto");
    giga_run_init(&run, &options, "gigatest");
    REQUIRE(giga_database_open(&run, true));
    REQUIRE_EQ(pthread_create(&thread, NULL, stop_soon, NULL), 0);
    run.phases[0] = (struct giga_phase){.kind = GIGA_DELETE, .count = 10};
    options.phase_count = 1;
    CHECK(giga_phases(&run));
    CHECK(run.model.rounds[0].walked > 0);
    CHECK_EQ(run.model.rounds[0].done, 0);
    pthread_join(thread, NULL);
    giga_stop_reset();
    giga_database_abandon(&run);
    giga_run_release(&run);
}

TEST_MAIN("gigatest_unfinished", TEST(round_that_finds_nothing_to_do_can_be_stopped),
          TEST(unfinished_load_is_proven_by_what_it_loaded),
          TEST(record_that_an_unfinished_load_lost_is_found))
