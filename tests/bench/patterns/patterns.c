/* SPDX-License-Identifier: Apache-2.0 */
/* tests/bench/patterns/patterns.c -- compares layers with one tree.  README.md has the method. */
#include <getopt.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "tests/bench/patterns/patterns.h"

enum { CPU, WRITTEN, WALL, MEASURES };
enum { PATTERNS_MAX = 64, STEPS_MIN = 2, NUMBER_MAX = 1000000000 };

/* The most that a subject may cost, as a multiple of its baseline. */
static const double RATIO_MAX = 2;

static const char USAGE[] =
    "usage: patterns [OPTION...] [PATTERN...]\n"
    "  --size NAME    small, large or toy; default: small and large\n"
    "  --rounds N     repeat, and report the worst ratios; default 1\n"
    "  --work N       multiply the number of steps by N; default 1\n"
    "  --records N    the records of a load with a unique index, rounded up to thousands\n"
    "  --seconds N    shorten a pattern whose subject takes longer; default 20\n"
    "  --beside NAME  idle, owner or handovers: compare a second process with one that is alone\n"
    "  --list         print the names of the patterns\n"
    "The databases are created in $TMPDIR, or /var/tmp.\n";

static const struct size SIZES[] = {{"small", KEYS_SMALL, 4 << 20, false},
                                    {"large", UINT64_C(10) * KEYS_SMALL, 40 << 20, false},
                                    {"toy", 1000, 4 << 20, true},
                                    {0}};

struct settings {
    const struct pattern *patterns[PATTERNS_MAX];
    size_t pattern_count;
    const struct size *size; /* NULL: all but the toy */
    uint64_t rounds, work, records, seconds;
    enum company company;
    bool lists;
    char path[PATH_MAX];
};

/* For each measure, the figures of the round with the highest ratio. */
struct row {
    double subject[MEASURES], baseline[MEASURES];
    uint64_t layers_max;
    uint64_t steps_done; /* in the shortest round */
};

/* ---- measuring ------------------------------------------------------------------------------- */

static uint64_t
steps_of(const struct settings *settings, const struct pattern *pattern, const struct size *size)
{
    uint64_t steps = pattern->steps;

    if (pattern->kind == PATTERN_UNIQUE && settings->records != 0)
        return (settings->records + LOAD_BATCH - 1) / LOAD_BATCH;
    if (pattern->kind != PATTERN_PACED)
        steps = steps * size->keys / KEYS_SMALL;
    if (size->toy && pattern->kind != PATTERN_PLAIN)
        steps = STEPS_MIN;
    return (steps < STEPS_MIN ? STEPS_MIN : steps) * settings->work;
}

static void
row_add(struct row *row, const struct run *subject, const struct run *baseline)
{
    const double figures[MEASURES][2] = {[CPU] = {subject->cpu_seconds, baseline->cpu_seconds},
                                         [WRITTEN] = {subject->written_mib, baseline->written_mib},
                                         [WALL] = {subject->wall_seconds, baseline->wall_seconds}};

    for (int m = 0; m < MEASURES; m++) {
        if (figures[m][0] * row->baseline[m] >= row->subject[m] * figures[m][1]) {
            row->subject[m] = figures[m][0];
            row->baseline[m] = figures[m][1];
        }
    }
    if (subject->layers_max > row->layers_max)
        row->layers_max = subject->layers_max;
    if (subject->steps_done < row->steps_done)
        row->steps_done = subject->steps_done;
}

/* Execute the subject, then as many steps of the baseline.  Returns what went wrong, or NULL. */
static const char *
round_execute(const struct run *plan, struct run *shared, struct row *row)
{
    struct run subject;

    *shared = *plan;
    if (!run_execute(shared))
        return "the subject failed";
    subject = *shared;
    *shared = *plan;
    shared->baseline = plan->company == COMPANY_NONE;
    shared->company = COMPANY_NONE;
    shared->steps = subject.steps_done;
    shared->limit_ns = UINT64_MAX;
    if (!run_execute(shared))
        return "the baseline failed";
    if (shared->checksum != subject.checksum)
        return "the results differ";
    if (shared->baseline && plan->pattern->kind != PATTERN_UNIQUE && shared->layers_max > 0)
        return "the baseline got layers";
    row_add(row, &subject, shared);
    return NULL;
}

/* ---- reporting ------------------------------------------------------------------------------- */

static void
head_print(bool unique, bool shares)
{
    static const char sharing[] = "A second process against one that is alone";

    if (unique) {
        printf("\n%s (* marks a ratio below %.1f)\n",
               shares ? sharing : "A unique index against a non-unique one", 1 / RATIO_MAX);
        printf("%-13s %-5s %9s %10s %12s %6s  %6s\n", "pattern", "size", "records",
               shares ? "second/s" : "unique/s", shares ? "alone/s" : "non-unique/s", "ratio",
               "layers");
        return;
    }
    printf("%s (* marks a ratio above %.0f)\n", shares ? sharing : "Layers against one tree",
           RATIO_MAX);
    printf("%19s %22s  %22s  %22s  %6s\n", "", "CPU seconds", "MiB written", "wall seconds",
           "most");
    printf("%-13s %-5s", "pattern", "size");
    for (int m = 0; m < MEASURES; m++)
        printf(" %7s %7s %6s ", shares ? "second" : "layers", shares ? "alone" : "tree", "ratio");
    printf(" %6s\n", "layers");
}

/* Returns whether the row misses its target.  Wall time is no target, except in a rate. */
static bool
row_print(const struct run *plan, const struct row *row)
{
    bool misses = false;

    if (plan->pattern->kind == PATTERN_UNIQUE) {
        const double records = (double)row->steps_done * LOAD_BATCH;

        misses = row->subject[WALL] > RATIO_MAX * row->baseline[WALL];
        printf(" %9.0f %10.0f %12.0f %6.3f%c", records, records / row->subject[WALL],
               records / row->baseline[WALL], row->baseline[WALL] / row->subject[WALL],
               misses ? '*' : ' ');
    }
    for (int m = 0; m < MEASURES && plan->pattern->kind != PATTERN_UNIQUE; m++) {
        const bool high = row->subject[m] > RATIO_MAX * row->baseline[m];
        const int decimals = m == WRITTEN ? 1 : 2;

        printf(" %7.*f %7.*f", decimals, row->subject[m], decimals, row->baseline[m]);
        if (row->baseline[m] > 0)
            printf(" %6.2f%c", row->subject[m] / row->baseline[m], high ? '*' : ' ');
        else /* a file system in memory counts no writes */
            printf(" %6s ", "-");
        misses |= high && m != WALL;
    }
    printf(" %6" PRIu64, row->layers_max);
    if (row->steps_done < plan->steps)
        printf("  stopped at %" PRIu64 " %%", row->steps_done * 100 / plan->steps);
    printf("\n");
    return misses;
}

struct totals {
    unsigned rows, missed, failed;
};

static void
row_measure(const struct settings *settings, const struct run *plan, struct run *shared,
            struct totals *totals)
{
    struct row row = {.steps_done = plan->steps};
    const char *problem = NULL;

    fflush(stdout);
    for (uint64_t round = 0; round < settings->rounds && problem == NULL; round++)
        problem = round_execute(plan, shared, &row);
    printf("%-13s %-5s", plan->pattern->name, plan->size->name);
    totals->rows++;
    if (problem != NULL) {
        printf(" FAILED: %s\n", problem);
        totals->failed++;
    } else if (row_print(plan, &row)) {
        totals->missed++;
    }
}

/* One table: that of the unique indexes, or that of all other patterns. */
static void
table_measure(const struct settings *settings, bool unique, struct run *shared,
              struct totals *totals)
{
    const unsigned rows_before = totals->rows;

    for (size_t i = 0; i < settings->pattern_count; i++) {
        const struct pattern *pattern = settings->patterns[i];

        for (const struct size *size = SIZES; size->name != NULL; size++) {
            const struct run plan = {.pattern = pattern,
                                     .size = size,
                                     .path = settings->path,
                                     .company = settings->company,
                                     .steps = steps_of(settings, pattern, size),
                                     .limit_ns = settings->seconds * 1000000000};

            if ((pattern->kind == PATTERN_UNIQUE) != unique ||
                (settings->size != NULL ? size != settings->size : size->toy))
                continue;
            if (totals->rows == rows_before)
                head_print(unique, settings->company != COMPANY_NONE);
            row_measure(settings, &plan, shared, totals);
        }
    }
}

/* ---- arguments ------------------------------------------------------------------------------- */

[[noreturn]] static void
refuse(const char *problem, const char *argument)
{
    fprintf(stderr, "patterns: %s: %s\n%s", problem, argument, USAGE);
    exit(2);
}

static uint64_t
number_parse(const char *text)
{
    char *end;
    const uint64_t number = strtoull(text, &end, 10);

    if (*end != '\0' || number == 0 || number > NUMBER_MAX)
        refuse("not a number from 1 to 1000000000", text);
    return number;
}

static const struct size *
size_parse(const char *name)
{
    for (const struct size *size = SIZES; size->name != NULL; size++)
        if (strcmp(size->name, name) == 0)
            return size;
    refuse("no such size", name);
}

static enum company
company_parse(const char *name)
{
    static const char *const names[] = {
        [COMPANY_IDLE] = "idle", [COMPANY_OWNER] = "owner", [COMPANY_HANDOVERS] = "handovers"};

    for (enum company company = COMPANY_IDLE; company <= COMPANY_HANDOVERS; company++)
        if (strcmp(names[company], name) == 0)
            return company;
    refuse("no such companion", name);
}

/* Select the pattern of this name, or all if it is NULL. */
static void
patterns_select(struct settings *settings, const char *name)
{
    const struct pattern *const lists[] = {patterns_of_keys, patterns_of_records};
    const size_t count_before = settings->pattern_count;

    for (size_t i = 0; i < sizeof(lists) / sizeof(lists[0]); i++) {
        for (const struct pattern *pattern = lists[i]; pattern->name != NULL; pattern++) {
            if (name != NULL && strcmp(pattern->name, name) != 0)
                continue;
            if (settings->pattern_count == PATTERNS_MAX)
                refuse("too many patterns", pattern->name);
            settings->patterns[settings->pattern_count++] = pattern;
        }
    }
    if (name != NULL && settings->pattern_count == count_before)
        refuse("no such pattern (--list names them)", name);
}

static void
arguments_parse(int argc, char **argv, struct settings *settings)
{
    static const struct option options[] = {{"size", required_argument, NULL, 's'},
                                            {"rounds", required_argument, NULL, 'r'},
                                            {"work", required_argument, NULL, 'w'},
                                            {"records", required_argument, NULL, 'n'},
                                            {"seconds", required_argument, NULL, 't'},
                                            {"list", no_argument, NULL, 'l'},
                                            {"beside", required_argument, NULL, 'b'},
                                            {"help", no_argument, NULL, 'h'},
                                            {0}};

    for (int option; (option = getopt_long(argc, argv, "", options, NULL)) != -1;) {
        switch (option) {
        case 's': settings->size = size_parse(optarg); break;
        case 'r': settings->rounds = number_parse(optarg); break;
        case 'w': settings->work = number_parse(optarg); break;
        case 'n': settings->records = number_parse(optarg); break;
        case 't': settings->seconds = number_parse(optarg); break;
        case 'b': settings->company = company_parse(optarg); break;
        case 'l': settings->lists = true; break;
        default: fputs(USAGE, option == 'h' ? stdout : stderr); exit(option == 'h' ? 0 : 2);
        }
    }
    if (optind == argc)
        patterns_select(settings, NULL);
    for (int i = optind; i < argc; i++)
        patterns_select(settings, argv[i]);
}

int
main(int argc, char **argv)
{
    struct settings settings = {.rounds = 1, .work = 1, .seconds = 20};
    struct totals totals = {0};
    const char *temporary = getenv("TMPDIR");
    char directory[PATH_MAX - sizeof("/db")];
    struct run *shared;

    arguments_parse(argc, argv, &settings);
    if (settings.lists) {
        for (size_t i = 0; i < settings.pattern_count; i++)
            puts(settings.patterns[i]->name);
        return 0;
    }
    snprintf(directory, sizeof(directory), "%s/patterns.XXXXXX",
             temporary != NULL ? temporary : "/var/tmp");
    shared = mmap(NULL, sizeof(*shared), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared == MAP_FAILED || mkdtemp(directory) == NULL) {
        perror(shared == MAP_FAILED ? "patterns: cannot map memory" : directory);
        return 1;
    }
    snprintf(settings.path, sizeof(settings.path), "%s/db", directory);
    table_measure(&settings, false, shared, &totals);
    table_measure(&settings, true, shared, &totals);
    printf("\n%u rows: %u missed a target, %u failed\n", totals.rows, totals.missed, totals.failed);
    rmdir(directory);
    return totals.failed > 0;
}
