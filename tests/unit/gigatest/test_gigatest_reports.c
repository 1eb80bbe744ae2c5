/* SPDX-License-Identifier: Apache-2.0 */
/* gigatest: reports, screen and lines, from a run that never was. */
#include <ctype.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/json.h"
#include "gigatest/giga_report.h"
#include "gigatest/giga_view.h"
#include "tests/support/test.h"

static struct giga_options options;
static struct giga_run run;

static void
run_invent(const char *db)
{
    char *argv[] = {(char[]){"gigatest"}};
    char error[100];

    REQUIRE(giga_options_parse(&options, 1, argv, error, sizeof(error)));
    options.db = db;
    giga_run_init(&run, &options, "gigatest");
    giga_model_init(&run.model, &options.plan);
    for (uint64_t i = 0; i < 3000; i++) {
        struct giga_sample sample = {.ns = i * 30000000,
                                     .work = i * 40000,
                                     .device_bytes = i * 1000000,
                                     .dirty_bytes = i % 100 << 20,
                                     .used_bytes = i << 18,
                                     .pages_missed = i * 30,
                                     .read_wait_ns = i * 6000000,
                                     .commit_p50_ns = 100000,
                                     .commit_p99_ns = i % 50 ? 300000 : 0,
                                     .commit_max_ns = i % 50 ? 900000 : 0};

        if (giga_series_due(&run.series, sample.ns))
            giga_series_add(&run.series, &sample);
        giga_histogram_add(&run.gauges.commits, 100000 + i * 100);
    }
    giga_series_stage(&run.series, 1, GIGA_STAGE_LOAD);
    run.series.checkpoint_count = 1;
    run.series.checkpoints[0] = (struct giga_checkpoint_span){.start_ns = 5, .sync_ns = 0};
    run.made = run.results.load_ran = run.results.stat_known = true;
    run.results.objects = run.results.objects_added = 1000000;
    run.results.seconds = 2;
    run.results.data_bytes = 35000000;
    run.results.device_rate = 1e9;
    run.results.stat.checkpoints = 3;
    atomic_store(&run.gauges.work, 1000000);
    run.results.stat.cache_misses = 200000;
    run.results.stat.cache_hits = 600000;
    run.results.stat.cache_ahead = 50000;
    run.results.stat.cache_ahead_used = 49000;
    run.results.stat.stalls[KILN_STALL_READ] = (kiln_stall_stat){.waits = 500,
                                                                 .wait_ns = 300000000,
                                                                 .stalls = 12,
                                                                 .stall_ns = 250000000,
                                                                 .stall_max_ns = 90000000};
}

/* What the report writes, as a text to be freed. */
static char *
written(bool (*write)(struct giga_run *, FILE *))
{
    char *text = NULL;
    size_t size = 0;
    FILE *out = open_memstream(&text, &size);

    REQUIRE(out != NULL);
    CHECK(write(&run, out));
    fclose(out);
    return text;
}

static bool
summary_write(struct giga_run *whole, FILE *out)
{
    giga_report_text(whole, out);
    return true;
}

static bool
json_valid(const char *text)
{
    json_t *value = json_loads(text, JSON_REJECT_DUPLICATES, NULL);

    json_decref(value);
    return value != NULL;
}

static void
json_report_is_valid_and_complete(void)
{
    static const char *const fields[] = {
        "objects",
        "seconds",
        "objects_per_second",
        "data_bytes",
        "bytes_per_object",
        "log_bytes",
        "device_bytes_written",
        "checkpoints",
        "checkpoint_bytes_per_second",
        "commit_us",
        "p50",
        "p99",
        "p999",
        "max",
        "peak_rss_bytes",
        "cache_bytes",
        "seed",
        "options",
        "verified",
        "series",
        "phases",
        "error",
        "machine",
        "cpu",
        "cores",
        "memory_bytes",
        "kernel",
        "file_system",
        "device",
        "compiler",
        "commit",
        "checkpoint_write_seconds",
        "checkpoint_sync_seconds",
        "page_reads_per_object",
        "cache_misses",
        "cache_ahead",
        "cache_ahead_used",
        "stalls",
        "GROWTH",
        "pages_missed_per_second",
        "read_wait_ns_per_second",
    };
    char *text;

    run_invent("a \"quoted\" \\ directory");
    text = written(giga_report_json_write);
    CHECK(json_valid(text));
    for (size_t i = 0; i < sizeof(fields) / sizeof(*fields); i++) {
        char key[64];

        snprintf(key, sizeof(key), "\"%s\": ", fields[i]);
        CHECK_HAS(text, key);
    }
    CHECK_HAS(text, "\"objects_per_second\": 500000");
    CHECK_HAS(text, "\"bytes_per_object\": 35");
    CHECK_HAS(text, "\"verified\": null");
    CHECK_HAS(text, "\"page_reads_per_object\": 0.25");
    CHECK_HAS(text, "\"stalls\": 12");
    CHECK_HAS(text, "\"stall_max_seconds\": 0.09");
    free(text);
    giga_run_release(&run);
}

/* Paths are bytes, and a Latin-1 one is no UTF-8. */
static void
reports_of_any_path_are_utf8(void)
{
    char *text;

    run_invent("caf\xe9");
    text = written(giga_report_json_write);
    CHECK_HAS(text, "\"db\": \"caf\xef\xbf\xbd\"");
    free(text);
    text = written(giga_report_html_write);
    CHECK_HAS(text, "caf&#xfffd;<");
    CHECK(strchr(text, '\xe9') == NULL);
    free(text);
    giga_run_release(&run);
}

static void
json_report_of_nothing_is_valid(void)
{
    char *text;

    run_invent("d");
    giga_series_init(&run.series);
    memset(&run.results, 0, sizeof(run.results));
    text = written(giga_report_json_write);
    CHECK(json_valid(text));
    free(text);
    giga_run_release(&run);
}

static void
every_report_names_the_machine(void)
{
    static bool (*const reports[])(struct giga_run *, FILE *) = {
        summary_write,
        giga_report_json_write,
        giga_report_html_write,
    };
    struct giga_machine machine;
    char gone[100];

    giga_machine_learn(&machine, "/no/such/place/at/all");
    CHECK_STR(machine.file_system, "unknown");
    CHECK_STR(machine.device, "unknown");
    giga_machine_learn(&machine, "/proc");
    CHECK_STR(machine.file_system, "proc");
    snprintf(gone, sizeof(gone), "%s", "/proc/not-there-yet"); /* then its parent's */
    giga_machine_learn(&machine, gone);
    CHECK_STR(machine.file_system, "proc");
    CHECK(machine.cores > 0);
    CHECK(machine.memory_bytes > 1 << 20);
    CHECK_HAS(machine.kernel, "Linux ");
    CHECK(machine.cpu[0] != 0 && machine.commit[0] != 0);
    run_invent(".");
    for (size_t i = 0; i < sizeof(reports) / sizeof(*reports); i++) {
        char *text = written(reports[i]);

        CHECK_HAS(text, machine.kernel);
        CHECK_HAS(text, machine.compiler);
        CHECK_HAS(text, machine.commit);
        free(text);
    }
    giga_run_release(&run);
}

static void
html_report_stands_alone(void)
{
    char *text;

    run_invent("<script>alert(1)</script>");
    text = written(giga_report_html_write);
    CHECK_HAS(text, "<!doctype html>");
    CHECK_HAS(text, "</html>");
    CHECK_HAS(text, "&lt;script&gt;");
    CHECK(strstr(text, "<script>alert") == NULL);
    CHECK(strstr(text, "http") == NULL);
    CHECK(strstr(text, " src=") == NULL);
    CHECK(strstr(text, "nan") == NULL);
    CHECK(strstr(text, "inf ") == NULL);
    CHECK_HAS(text, "Commit latency");
    CHECK_HAS(text, "limit measured");
    free(text);
    giga_run_release(&run);
}

static uint32_t
occurrences(const char *text, const char *words)
{
    uint32_t count = 0;

    while ((text = strstr(text, words)) != NULL) {
        text += strlen(words);
        count++;
    }
    return count;
}

static void
plots_fit_narrow_screens_and_have_axes(void)
{
    char *text;

    run_invent("d");
    text = written(giga_report_html_write);
    CHECK_EQ(occurrences(text, "<svg class=\"plot wide\" viewBox=\"0 0 960 "), 7);
    CHECK_EQ(occurrences(text, "<svg class=\"plot narrow\" viewBox=\"0 0 360 "), 7);
    CHECK_EQ(occurrences(text, "<path class=axis "), 14);
    CHECK_EQ(occurrences(text, "since the start, seconds"), 14);
    CHECK_HAS(text, "max-width:600px");
    free(text);
    giga_run_release(&run);
}

static void
the_highest_latency_lies_on_top(void)
{
    const char *p99, *max;
    char *text;

    run_invent("d");
    text = written(giga_report_html_write);
    p99 = strstr(text, "<path class=\"line c1 under\"");
    REQUIRE(p99 != NULL);
    max = strstr(p99, "<path class=\"line c3\""); /* what is drawn later covers what was there */
    REQUIRE(max != NULL);
    CHECK(strstr(p99, "</svg>") > max);
    free(text);
    giga_run_release(&run);
}

static void
summary_tells_speed_and_size(void)
{
    char *text;

    run_invent("d");
    run.results.verify_ran = run.results.verified = true;
    text = written(summary_write);
    CHECK_HAS(text, "1,000,000 objects in 2.0 s: 500,000 objects/s");
    CHECK_HAS(text, "35.0 bytes/object");
    CHECK_HAS(text, "verified");
    free(text);
    run.results.verified = false;
    run.results.findings = 3;
    text = written(summary_write);
    CHECK_HAS(text, "NOT GOOD    3 findings");
    free(text);
    giga_run_release(&run);
}

static void
every_report_says_what_was_waited_for(void)
{
    char *text;

    run_invent("d");
    text = written(summary_write);
    CHECK_HAS(text, "cache hits  75.00 %");
    CHECK_HAS(text, "0.25 pages an object; missed 200,000; read ahead 50,000, 98 % used");
    CHECK_HAS(text, kiln_stall_text(KILN_STALL_READ));
    CHECK_HAS(text, ": 12, 250 ms, max 90 ms");
    CHECK(strstr(text, kiln_stall_text(KILN_STALL_GROWTH)) == NULL);
    free(text);
    text = written(giga_report_html_write);
    CHECK_HAS(text, "12, 250 ms, max 90 ms");
    CHECK_HAS(text, "50,000, 98 % used");
    free(text);
    memset(run.results.stat.stalls, 0, sizeof(run.results.stat.stalls));
    text = written(summary_write);
    CHECK_HAS(text, "stalls      none");
    free(text);
    giga_run_release(&run);
}

/* The row with this label; NULL: there is none. */
static const char *
value_of(const struct giga_rows *rows, const char *label)
{
    for (uint32_t i = 0; i < rows->count; i++)
        if (strcmp(rows->rows[i].label, label) == 0)
            return rows->rows[i].value;
    return NULL;
}

static void
a_view_shows_the_moment(void)
{
    struct giga_moment moment = {.options = &options,
                                 .series = &run.series,
                                 .stage = GIGA_STAGE_LOAD,
                                 .total = 10000000,
                                 .done = 2500000,
                                 .ns = 5000000000u,
                                 .stat_known = true};
    struct giga_view view;
    char line[512];

    run_invent("d");
    moment.stat = run.results.stat;
    moment.stat.cache_dirty_bytes = 100u << 20;
    moment.stat.checkpoint_state = KILN_CHECKPOINT_WRITING;
    giga_view_make(&view, &moment);
    CHECK(view.share > 0.249 && view.share < 0.251);
    CHECK_STR(view.work.rows[0].label, "loading");
    CHECK_STR(view.work.rows[2].value, "2,500,000 (25.0 %)");
    CHECK_HAS(view.cache.rows[3].value, "100 MiB");
    CHECK_STR(value_of(&view.work, "Stalls"), "250 ms, most: read");
    CHECK_STR(value_of(&view.cache, "Read ahead"), "50,000, 98 % used");
    CHECK_HAS(value_of(&view.cache, "Missed"), "200,000, ");
    CHECK_STR(value_of(&view.device, "read"), "12, 250 ms, max 90 ms");
    giga_view_line(&moment, line, sizeof(line));
    CHECK_HAS(line, "loading  2,500,000 of 10,000,000 (25.0 %)");
    CHECK_HAS(line, "dirty 100 MiB");
    CHECK_HAS(line, "checkpoint writing pages");
    giga_run_release(&run);
}

static void
a_stage_that_is_over_says_how_far_it_came(void)
{
    struct giga_gauges gauges;
    struct giga_stage_end end;
    char line[512];

    giga_gauges_init(&gauges);
    giga_gauges_stage(&gauges, GIGA_STAGE_LOAD, 2000, 500);
    CHECK(!giga_gauges_stage_end(&gauges, 0, &end)); /* starting had no total */
    atomic_store(&gauges.done, 2000);
    giga_gauges_stage(&gauges, GIGA_STAGE_CLOSE, 0, 0);
    giga_gauges_stage(&gauges, GIGA_STAGE_DONE, 0, 0);
    REQUIRE(giga_gauges_stage_end(&gauges, 0, &end));
    CHECK(!giga_gauges_stage_end(&gauges, 1, &end));
    end.end_ns = end.start_ns + 3000000000;
    giga_view_end_line(&end, end.start_ns, line, sizeof(line));
    CHECK_HAS(line, "3.0 s  loading  2,000 of 2,000 (100.0 %) in 3.0 s: 500/s");
    for (int i = 0; i < 3 * GIGA_STAGE_ENDS_MAX; i++)
        giga_gauges_stage(&gauges, GIGA_STAGE_UPDATE, 10, 0);
    CHECK(giga_gauges_stage_end(&gauges, GIGA_STAGE_ENDS_MAX - 1, &end));
    CHECK(!giga_gauges_stage_end(&gauges, GIGA_STAGE_ENDS_MAX, &end));
    giga_gauges_release(&gauges);
}

static void
a_view_of_nothing_is_well(void)
{
    struct giga_moment moment = {.options = &options, .series = &run.series};
    struct giga_view view;
    char line[512];

    run_invent("d");
    giga_series_init(&run.series);
    for (int stage = 0; stage < GIGA_STAGE_COUNT; stage++) {
        moment.stage = (enum giga_stage)stage;
        giga_view_make(&view, &moment);
        giga_view_line(&moment, line, sizeof(line));
        CHECK(view.share < 0);
        CHECK(view.work.count > 0);
    }
    giga_run_release(&run);
}

TEST_MAIN("gigatest_reports", TEST(json_report_is_valid_and_complete),
          TEST(reports_of_any_path_are_utf8), TEST(json_report_of_nothing_is_valid),
          TEST(every_report_names_the_machine), TEST(html_report_stands_alone),
          TEST(plots_fit_narrow_screens_and_have_axes), TEST(the_highest_latency_lies_on_top),
          TEST(summary_tells_speed_and_size), TEST(every_report_says_what_was_waited_for),
          TEST(a_view_shows_the_moment), TEST(a_stage_that_is_over_says_how_far_it_came),
          TEST(a_view_of_nothing_is_well))
