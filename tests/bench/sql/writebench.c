/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/sql/writebench.c -- short writes through libkiln-sql, against native SQLite tables.
 *
 * Each round has new databases on both sides.  SQLite is in WAL mode, and both sides sync each
 * commit.  A time is the CPU time of all threads, and includes BEGIN and COMMIT.  The tables of
 * both sides must be equal afterwards.
 */
#include "tests/bench/harness/bench_sides.h"

enum { STATEMENTS_MAX = 3, PARAMETERS_MAX = 8 };

/* Each letter of `parameters` is a value: k the number of the run, r a random key of the loaded
 * rows, n a random number, t a text that is made from k, and s one that is made from r. */
struct step {
    const char *text, *parameters;
};

struct workload {
    const char *name, *schema;
    struct step steps[STATEMENTS_MAX];
    uint32_t divisor; /* of the number of runs */
    bool loads;       /* the table starts with rows */
    bool commits;     /* the steps have their own transactions */
    bool compiles;    /* each run prepares its statements */
};

#define PLAIN "CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT, n INTEGER);"
#define MODEL                                                                                      \
    "PRAGMA foreign_keys = ON; CREATE TABLE t(id integer NOT NULL PRIMARY KEY AUTOINCREMENT, "     \
    "name varchar(100) NOT NULL, n integer NOT NULL, flag bool NOT NULL DEFAULT 0);"
#define CHILD                                                                                      \
    "CREATE TABLE c(id integer NOT NULL PRIMARY KEY AUTOINCREMENT, name text NOT NULL, t_id "      \
    "bigint NOT NULL REFERENCES t(id) DEFERRABLE INITIALLY DEFERRED); CREATE INDEX c_t ON c(t_id)"
#define INSERT                                                                                     \
    {                                                                                              \
        "INSERT INTO t VALUES (?, ?, ?)", "ktn"                                                    \
    }
#define UPDATE                                                                                     \
    {                                                                                              \
        "UPDATE t SET n = n + 1 WHERE id = ?", "r"                                                 \
    }

/* clang-format off */
static const struct workload workloads[] = {
    {"INSERT", PLAIN, {INSERT}, .divisor = 1},
    {"INSERT-automatic", PLAIN, {{"INSERT INTO t(name, n) VALUES (?, ?)", "tn"}}, .divisor = 1},
    {"INSERT-keyless", "CREATE TABLE t(id INTEGER, name TEXT, n INTEGER)", {INSERT}, .divisor = 1},
    {"INSERT-indexes", PLAIN "CREATE UNIQUE INDEX a ON t(name); CREATE INDEX b ON t(n)", {INSERT},
     .divisor = 1},
    {"INSERT-model", MODEL, {{"INSERT INTO t(name, n) VALUES (?, ?) RETURNING t.id", "tn"}},
     .divisor = 1},
    {"INSERT-child", MODEL CHILD, {{"INSERT INTO c(name, t_id) VALUES (?, ?) RETURNING id", "tr"}},
     .divisor = 1, .loads = true},
    {"INSERT-child-composite", "PRAGMA foreign_keys = ON; CREATE TABLE t(id INT, name TEXT, n INT, "
     "PRIMARY KEY(id, name)); CREATE TABLE c(id INT, name TEXT, "
     "FOREIGN KEY(id, name) REFERENCES t)",
     {{"INSERT INTO c VALUES (?, ?)", "rs"}}, .divisor = 1, .loads = true},
    {"UPDATE", PLAIN, {UPDATE}, .divisor = 1, .loads = true},
    {"UPDATE-model", MODEL CHILD, {{"UPDATE t SET name = ?, n = ? WHERE t.id = ?", "tnr"}},
     .divisor = 1, .loads = true},
    {"UPDATE-composite", "CREATE TABLE t(id INTEGER, name TEXT, n INTEGER, PRIMARY KEY(id, name))",
     {{"UPDATE t SET n = n + ? WHERE id = ? AND name = ?", "nrs"}}, .divisor = 1, .loads = true},
    {"upsert", "CREATE TABLE t(id INTEGER, name TEXT UNIQUE, n INTEGER)",
     {{"INSERT INTO t VALUES (1, ?, ?) ON CONFLICT (name) DO UPDATE SET id = id + 1, "
       "n = excluded.n", "sn"}}, .divisor = 1},
    {"DELETE", PLAIN, {{"DELETE FROM t WHERE id = ?", "r"}}, .divisor = 2, .loads = true},
    {"DELETE-model", MODEL CHILD, {{"DELETE FROM t WHERE t.id IN (?)", "r"}}, .divisor = 2,
     .loads = true},
    {"SAVEPOINT", PLAIN, {{"SAVEPOINT s", ""}, INSERT, {"RELEASE s", ""}}, .divisor = 4},
    {"compile", MODEL, {{"UPDATE t SET name = ?, n = ? WHERE t.id = ?", "tnr"},
     {"INSERT INTO t(name, n) VALUES (?, ?) RETURNING t.id", "tn"}}, .divisor = 20, .loads = true,
     .compiles = true},
    {"commit", PLAIN, {{"BEGIN", ""}, UPDATE, {"COMMIT", ""}}, .divisor = 100, .loads = true,
     .commits = true},
    {"autocommit", PLAIN, {UPDATE}, .divisor = 100, .loads = true, .commits = true},
};
/* clang-format on */

static uint64_t run_count = 200000;

static uint64_t
draw(uint64_t number, uint64_t salt)
{
    uint64_t x = (number * 4 + salt) * 0x9e3779b97f4a7c15u;

    x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9u;
    return x ^ x >> 31;
}

/* Returns their count.  A text is valid until the next call. */
static uint32_t
values_draw(const char *letters, uint64_t run, kiln_datum *values_out)
{
    static char address[] = "................@example.org";
    uint64_t key = draw(run, 1) % (run_count / 2) + 1;
    uint32_t count = 0;

    for (; letters[count] != '\0'; count++) {
        char letter = letters[count];
        uint64_t number = letter == 'r' || letter == 's' ? key : run + 1;
        number = letter == 'n' ? draw(run, 2) >> 44 : number;
        values_out[count] = (kiln_datum){.type = KILN_INT, .integer = (int64_t)number};
        if (letter != 't' && letter != 's')
            continue;
        uint64_t bits = draw(number, 3);
        uint64_t halves[] = {(bits & 0x0f0f0f0f0f0f0f0f) + 0x6161616161616161,
                             (bits >> 4 & 0x0f0f0f0f0f0f0f0f) + 0x6161616161616161};
        memcpy(address, halves, sizeof(halves));
        values_out[count] =
            (kiln_datum){.type = KILN_TEXT, .size = sizeof(address) - 1, .data = address};
    }
    return count;
}

/* Returns the sum of the first values of the rows.  Both sides copy the parameters. */
static int64_t
statement_run(struct statement statement, const kiln_datum *values, uint32_t count)
{
    const kiln_datum *row = NULL;
    int64_t sum = 0;

    start(statement, values, count, true);
    while (advance(statement, &row))
        sum += row != NULL ? row[0].integer : sqlite3_column_int64(statement.native, 0);
    return sum;
}

static int64_t
steps_repeat(enum side side, const struct workload *workload, uint64_t count)
{
    struct statement statements[STATEMENTS_MAX] = {{0}};
    kiln_datum values[PARAMETERS_MAX];
    int64_t sum = 0;

    if (!workload->commits)
        execute(side, "BEGIN");
    for (uint64_t run = 0; run < count; run++) {
        for (size_t i = 0; i < STATEMENTS_MAX && workload->steps[i].text != NULL; i++) {
            const char *text = workload->steps[i].text;
            uint32_t width = values_draw(workload->steps[i].parameters, run, values);
            if (run == 0 || workload->compiles)
                statements[i] = prepare(side, text);
            sum += statement_run(statements[i], values, width);
            if (run + 1 == count || workload->compiles)
                finalize(statements[i]);
        }
    }
    if (!workload->commits)
        execute(side, "COMMIT");
    return sum;
}

static void
side_open(enum side side, const char *path)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE};
    kiln_sql_options session = KILN_SQL_OPTIONS_INIT;

    session.durability = KILN_FULL;
    if (side == KILN) {
        OK(kiln_open(path, &options, &db));
        OK(kiln_sql_open(db, &session, &sql));
        return;
    }
    native = lite_open(path, SQLITE_OPEN_NOMUTEX,
                       "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;"
                       "PRAGMA cache_size = -262144");
}

/* Returns the time of one run, in microseconds. */
static double
side_measure(enum side side, const struct workload *workload, const char *path, int64_t *sum_out)
{
    static const struct workload
        load = {.steps = {{"INSERT INTO t(id, name, n) VALUES (?, ?, ?)", "ktn"}}},
        digest = {.steps = {{"SELECT sum((id * 31 + n + unicode(name)) % 9973) FROM t", ""}}};
    uint64_t count = run_count / workload->divisor;

    side_open(side, path);
    execute(side, workload->schema);
    if (workload->loads)
        (void)steps_repeat(side, &load, run_count / 2);
    if (side == KILN)
        OK(kiln_checkpoint(db));
    else
        execute(NATIVE, "PRAGMA wal_checkpoint");
    double begin = cpu_seconds();
    *sum_out = steps_repeat(side, workload, count);
    double seconds = cpu_seconds() - begin;
    *sum_out += steps_repeat(side, &digest, 1);
    sides_close();
    OK(side == KILN ? (int)kiln_remove(path, NULL) : remove(path));
    return seconds * 1e6 / (double)count;
}

static void
workload_measure(const struct workload *workload, const char *directory, long rounds)
{
    double worst[SIDES] = {1, 0};
    char path[PATH_BYTES];

    for (long round = 0; round < rounds; round++) {
        double times[SIDES];
        int64_t sums[SIDES];
        for (enum side side = NATIVE; side < SIDES; side++) {
            (void)snprintf(path, sizeof(path), "%s/writes.%d", directory, side);
            times[side] = side_measure(side, workload, path, &sums[side]);
        }
        require(sums[NATIVE] == sums[KILN], "the results differ");
        if (times[KILN] / times[NATIVE] > worst[KILN] / worst[NATIVE])
            memcpy(worst, times, sizeof(worst));
    }
    printf("%-24s %9.2f %9.2f %6.2f\n", workload->name, worst[NATIVE], worst[KILN],
           worst[KILN] / worst[NATIVE]);
}

int
main(int argc, char **argv)
{
    const char *only = NULL;
    bool valid = argc >= 2 && argc % 2 == 0;
    long rounds = 3;

    for (int i = 2; i < argc && valid; i += 2) {
        if (strcmp(argv[i], "--runs") == 0)
            run_count = strtoull(argv[i + 1], NULL, 10);
        else if (strcmp(argv[i], "--rounds") == 0)
            rounds = strtol(argv[i + 1], NULL, 10);
        else if (strcmp(argv[i], "--only") == 0)
            only = argv[i + 1];
        else
            valid = false;
    }
    if (!valid || run_count < 100 || rounds < 1) {
        (void)fputs("usage: writebench DIRECTORY [--runs 100..] [--rounds N] [--only PATTERN]\n",
                    stderr);
        return 2;
    }
    sides_init();
    printf("SQLite %s; the round with the worst ratio\n%-24s %9s %9s %6s\n", sqlite3_libversion(),
           "CPU time of a run, us", "SQLite", "kiln", "ratio");
    for (size_t i = 0; i < sizeof(workloads) / sizeof(*workloads); i++)
        if (only == NULL || sqlite3_strglob(only, workloads[i].name) == 0)
            workload_measure(&workloads[i], argv[1], rounds);
    return 0;
}
