/* SPDX-License-Identifier: Apache-2.0 */
/* tests/bench/sql/sqlbench.c -- SQL on kiln against native SQLite tables; see README.md. */
#include <math.h>

#include "tests/bench/harness/bench_sides.h"

enum { ROUNDS_MAX = 100 };
enum { WIDTH_MAX = 16, SECTIONS_MAX = 32, FILE_BYTES_MAX = 1 << 16 };

static double scale = 0.1;
static long index_sets = 1, rounds = 3;
static bool explains, kiln_only;
static const char *source, *directory, *only;

static bool
is_wanted(const char *name)
{
    char list[256], item[64];

    (void)snprintf(list, sizeof(list), ",%s,", only != NULL ? only : "");
    (void)snprintf(item, sizeof(item), ",%.*s,", (int)strcspn(name, " "), name);
    return only == NULL || strstr(list, item) != NULL;
}

/* Splits a file at its empty lines, and drops its header.  Valid until the next call. */
static char **
sections_read(const char *name)
{
    static char text[FILE_BYTES_MAX], *sections[SECTIONS_MAX + 1];
    char path[PATH_BYTES];
    size_t count = 0;

    (void)snprintf(path, sizeof(path), "%s/sqlbench_%s.sql", source, name);
    FILE *file = fopen(path, "re");
    require(file != NULL, path);
    text[fread(text, 1, sizeof(text) - 1, file)] = '\0';
    OK(fclose(file));
    for (char *at = text; count < SECTIONS_MAX && (at = strstr(at, "\n\n")) != NULL; at += 2) {
        *at = '\0';
        sections[count++] = at + 2;
    }
    sections[count] = NULL;
    return sections;
}

/* ---- rows of either side --------------------------------------------------------------------- */

struct cursor {
    struct statement statement;
    uint32_t width;
    kiln_datum row[WIDTH_MAX];
};

static struct cursor
cursor_open(enum side side, const char *text)
{
    struct cursor cursor = {.statement = prepare(side, text)};

    cursor.width = width_of(cursor.statement);
    require(cursor.width <= WIDTH_MAX, "too many columns");
    return cursor;
}

/* NULL after the last row. */
static const kiln_datum *
step(struct cursor *cursor)
{
    const kiln_datum *row = cursor->row;

    if (!advance(cursor->statement, &row))
        return NULL;
    for (int i = 0; i < (int)cursor->width && cursor->statement.native != NULL; i++) {
        sqlite3_value *value = sqlite3_column_value(cursor->statement.native, i);
        kiln_datum *to = &cursor->row[i];
        int type = sqlite3_value_type(value);
        *to = (kiln_datum){0};
        if (type == SQLITE_INTEGER)
            *to = (kiln_datum){.type = KILN_INT, .integer = sqlite3_value_int64(value)};
        if (type == SQLITE_FLOAT)
            *to = (kiln_datum){.type = KILN_DOUBLE, .real = sqlite3_value_double(value)};
        if (type == SQLITE_TEXT) {
            *to = (kiln_datum){.type = KILN_TEXT, .data = sqlite3_value_text(value)};
            to->size = (uint32_t)sqlite3_value_bytes(value);
        }
    }
    return row;
}

/* Sums of reals depend on the order of the rows, so they are kept apart from the exact values. */
struct digest {
    uint64_t rows, exact;
    double reals[WIDTH_MAX];
};

static void
rows_digest(struct cursor *cursor, struct digest *digest)
{
    for (const kiln_datum *row; (row = step(cursor)) != NULL; digest->rows++) {
        for (uint32_t i = 0; i < cursor->width; i++) {
            digest->exact = digest->exact * 31 + row[i].type;
            if (row[i].type == KILN_DOUBLE)
                digest->reals[i] += row[i].real * (double)(digest->rows % 7 + 1);
            if (row[i].type == KILN_INT)
                digest->exact += (uint64_t)row[i].integer;
            for (uint32_t at = 0; row[i].type == KILN_TEXT && at < row[i].size; at++)
                digest->exact += (uint64_t)((const uint8_t *)row[i].data)[at] << (at % 32);
        }
    }
}

static void
digests_compare(const struct digest *digests, const char *name)
{
    bool equal = digests[0].rows == digests[1].rows && digests[0].exact == digests[1].exact;

    for (size_t i = 0; i < WIDTH_MAX; i++)
        equal &= fabs(digests[0].reals[i] - digests[1].reals[i]) <= fabs(digests[0].reals[i]) / 1e9;
    if (!equal)
        (void)fprintf(stderr, "sqlbench: %s\n", name);
    require(equal, "the results differ");
}

/* Returns whether the databases are new. */
static bool
both_open(const char *name)
{
    kiln_options options = {.size = sizeof(options), .cache_bytes = 1 << 30, .flags = KILN_CREATE};
    kiln_sql_options session = KILN_SQL_OPTIONS_INIT;
    char path[PATH_BYTES];

    (void)snprintf(path, sizeof(path), "%s/%s.kiln", directory, name);
    bool fresh = access(path, F_OK) != 0;
    OK(kiln_open(path, &options, &db));
    OK(kiln_warm(db, 0, NULL, NULL));
    OK(kiln_sql_open(db, &session, &sql));
    (void)snprintf(path, sizeof(path), "%s/%s.sqlite", directory, name);
    native = lite_open(path, SQLITE_OPEN_NOMUTEX,
                       "PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL;"
                       "PRAGMA cache_size = -1048576");
    return fresh;
}

/* ---- data ------------------------------------------------------------------------------------ */

static uint64_t
draw(uint64_t row, uint64_t salt)
{
    uint64_t x = (row * 1024 + salt) * 0x9e3779b97f4a7c15u;

    x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9u;
    x = (x ^ x >> 27) * 0x94d049bb133111ebu;
    return x ^ x >> 31;
}

static uint64_t
argument(sqlite3_value **argv, int i)
{
    return (uint64_t)sqlite3_value_int64(argv[i]);
}

static void
number_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    if (argc == 1) {
        sqlite3_result_int64(context, llround(scale * sqlite3_value_double(argv[0])));
        return;
    }
    uint64_t low = argument(argv, 2), x = draw(argument(argv, 0), argument(argv, 1));
    sqlite3_result_int64(context, (int64_t)(low + x % (argument(argv, 3) - low + 1)));
}

static void
pick_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    const char *words[128] = {(const char *)sqlite3_value_text(argv[argc - 1])};
    sqlite3_str *text = sqlite3_str_new(NULL);
    size_t count = 1;

    for (const char *at = words[0]; count < 128 && (at = strchr(at, ',')) != NULL;)
        words[count++] = ++at;
    for (uint64_t i = 0; i < argument(argv, 2) && count > 0; i++) {
        size_t chosen = draw(argument(argv, 0), argument(argv, 1) + 100 * i) % count;
        const char *word = words[chosen];
        words[chosen] = words[--count];
        sqlite3_str_appendchar(text, i > 0, ' ');
        sqlite3_str_append(text, word, (int)strcspn(word, ","));
    }
    sqlite3_result_text(context, sqlite3_str_finish(text), -1, sqlite3_free);
}

static void
excerpt_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    static char *prose;
    static size_t size;

    (void)argc;
    if (prose == NULL) {
        struct cursor cursor = cursor_open(NATIVE, "SELECT text FROM prose");
        const kiln_datum *row = step(&cursor);
        require(row != NULL, "the table prose is empty");
        size = row->size;
        prose = strndup(row->data != NULL ? row->data : "", size);
        require(prose != NULL, "out of memory");
        finalize(cursor.statement);
    }
    uint64_t x = draw(argument(argv, 0), argument(argv, 1)), min = argument(argv, 2);
    uint64_t length = min + (x >> 32) % (argument(argv, 3) - min + 1);
    sqlite3_result_text(context, prose + x % (size - length), (int)length, SQLITE_STATIC);
}

static void
table_copy(const char *table)
{
    char text[128];

    (void)snprintf(text, sizeof(text), "SELECT * FROM %s", table);
    struct cursor from = cursor_open(NATIVE, text);
    (void)snprintf(text, sizeof(text), "INSERT INTO %s VALUES (%.*s)", table,
                   2 * (int)from.width - 1, "?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?");
    struct cursor to = cursor_open(KILN, text);
    for (const kiln_datum *row; (row = step(&from)) != NULL;) {
        start(to.statement, row, from.width, false);
        (void)step(&to);
    }
    finalize(from.statement);
    finalize(to.statement);
}

static void
warehouse_load(void)
{
    static const char *const tables[] = {"region", "nation",   "supplier", "customer",
                                         "part",   "partsupp", "orders",   "lineitem"};
    const int flags = SQLITE_UTF8 | SQLITE_DETERMINISTIC;

    OK(sqlite3_create_function(native, "scaled", 1, flags, NULL, number_function, NULL, NULL));
    OK(sqlite3_create_function(native, "draw", 4, flags, NULL, number_function, NULL, NULL));
    OK(sqlite3_create_function(native, "pick", 4, flags, NULL, pick_function, NULL, NULL));
    OK(sqlite3_create_function(native, "excerpt", 4, flags, NULL, excerpt_function, NULL, NULL));
    both_execute("BEGIN");
    both_execute(sections_read("schema")[0]);
    for (char **section = sections_read("data"); *section != NULL; section++)
        execute(NATIVE, *section);
    for (size_t i = 0; i < sizeof(tables) / sizeof(*tables); i++)
        table_copy(tables[i]);
    for (long i = 1; i <= index_sets; i++)
        both_execute(sections_read("schema")[i]);
    both_execute("COMMIT");
    execute(NATIVE, "ANALYZE; PRAGMA wal_checkpoint(TRUNCATE)");
    OK(kiln_checkpoint(db));
}

/* ---- the 22 queries -------------------------------------------------------------------------- */

static void
plan_print(enum side side, const char *query)
{
    char *text = sqlite3_mprintf("EXPLAIN QUERY PLAN %s", query);
    struct cursor cursor = cursor_open(side, text);

    for (const kiln_datum *row; (row = step(&cursor)) != NULL;)
        printf("    %s %.*s\n", side == NATIVE ? "SQLite" : "kiln  ", (int)row[3].size,
               (const char *)row[3].data);
    finalize(cursor.statement);
    sqlite3_free(text);
}

/* Over the queries. */
struct totals {
    double least[SIDES], rounds[ROUNDS_MAX][SIDES];
    double worst; /* the highest ratio of a query in any round */
};

/* The least time of each side, with its prepare. */
static void
query_measure(const char *query, struct totals *totals)
{
    double least[SIDES] = {INFINITY, INFINITY};
    struct digest digests[SIDES] = {{0}};
    const char *name = query + strlen("-- ");

    for (long round = 0; round < rounds; round++) {
        double seconds[SIDES] = {INFINITY, INFINITY};
        for (enum side side = kiln_only ? KILN : NATIVE; side < SIDES; side++) {
            double begin = cpu_seconds();
            struct cursor cursor = cursor_open(side, query);
            digests[side] = (struct digest){0};
            rows_digest(&cursor, &digests[side]);
            finalize(cursor.statement);
            seconds[side] = cpu_seconds() - begin;
            least[side] = fmin(least[side], seconds[side]);
            totals->rounds[round][side] += seconds[side];
        }
        totals->worst = fmax(totals->worst, seconds[KILN] / seconds[NATIVE]);
        if (!kiln_only)
            digests_compare(digests, query);
    }
    printf("%-36.*s %6llu %9.1f %9.1f %6.2f\n", (int)strcspn(name, "\n"), name,
           (unsigned long long)digests[KILN].rows, least[NATIVE] * 1e3, least[KILN] * 1e3,
           least[KILN] / least[NATIVE]);
    for (enum side side = NATIVE; side < SIDES; side++) {
        totals->least[side] += least[side];
        if (explains)
            plan_print(side, query);
    }
}

static void
queries_measure(void)
{
    struct totals totals = {0};
    double worst = 0;

    if (both_open("warehouse"))
        warehouse_load();
    printf("%-36s %6s %9s %9s %6s\n", "CPU time, ms", "rows", "SQLite", "kiln", "ratio");
    for (char **query = sections_read("queries"); *query != NULL; query++)
        if (is_wanted(*query + strlen("-- ")))
            query_measure(*query, &totals);
    printf("%-43s %9.1f %9.1f %6.2f (target 0.5; each 1.5)\n", "total", totals.least[NATIVE] * 1e3,
           totals.least[KILN] * 1e3, totals.least[KILN] / totals.least[NATIVE]);
    for (long round = 0; round < rounds && !kiln_only; round++)
        worst = fmax(worst, totals.rounds[round][KILN] / totals.rounds[round][NATIVE]);
    printf("in the worst round: %.2f for all queries, and %.2f for one\n", worst, totals.worst);
    sides_close();
}

/* ---- short statements ------------------------------------------------------------------------ */

/* Runs a statement for the numbers [0, times).  ?1 is a key up to key_count, ?2 an address that is
 * made from it, and ?3 is the number.  A query has one parameter: the address if it compares
 * `email`, and else the key.  Returns the CPU time. */
static double
repeat(enum side side, const char *text, uint64_t times, uint64_t key_count, struct digest *digest)
{
    struct cursor cursor = cursor_open(side, text);
    char address[] = "............@example.org";
    bool by_address = strstr(text, "email =") != NULL;
    double begin = cpu_seconds();

    for (uint64_t i = 0; i < times; i++) {
        uint64_t key = key_count == times ? i : draw(i, 1) % key_count;
        for (uint64_t at = 0, x = draw(key, 2); at < 12; at++, x /= 26)
            address[at] = (char)('a' + x % 26);
        kiln_datum values[] = {{.type = KILN_INT, .integer = (int64_t)key + 1},
                               {.type = KILN_TEXT, .size = sizeof(address) - 1, .data = address},
                               {.type = KILN_INT, .integer = (int64_t)(draw(i, 3) >> 34)}};
        if (cursor.width > 0)
            start(cursor.statement, values + by_address, 1, false);
        else
            start(cursor.statement, values, 3, false);
        rows_digest(&cursor, digest);
    }
    double seconds = cpu_seconds() - begin;
    finalize(cursor.statement);
    return seconds;
}

static void
rate_measure(const char *name, const char *text, uint64_t times, uint64_t key_count, double target)
{
    struct digest digests[SIDES] = {{0}};
    double seconds[SIDES];

    for (enum side side = SIDES; side-- > NATIVE;) { /* kiln first, before it can settle */
        execute(side, "BEGIN");
        seconds[side] = repeat(side, text, times, key_count, &digests[side]);
        double begin = cpu_seconds();
        execute(side, "COMMIT");
        seconds[side] += cpu_seconds() - begin;
    }
    digests_compare(digests, name);
    printf("%-43s %9.2f %9.2f %6.2f (target %g)\n", name, seconds[NATIVE] * 1e6 / (double)times,
           seconds[KILN] * 1e6 / (double)times, seconds[NATIVE] / seconds[KILN], target);
}

static void
points_measure(uint64_t count)
{
    both_execute("CREATE TABLE sales(customer INTEGER, at INTEGER, email TEXT, city TEXT,"
                 " amount REAL, quantity INTEGER, status INTEGER, note TEXT);"
                 "CREATE INDEX by_at ON sales(at); CREATE INDEX by_email ON sales(email);"
                 "CREATE INDEX by_customer ON sales(customer, at)");
    for (enum side side = NATIVE; side < SIDES; side++) {
        execute(side, "BEGIN");
        (void)repeat(side,
                     "INSERT INTO sales VALUES (?3 % 100003, ?3, ?2, substr(?2, 1, 8),"
                     " ?3 % 4000 / 4.0, ?3 % 50, ?1 % 5, ?2 || ' has been told.')",
                     count, count, &(struct digest){0});
        execute(side, side == NATIVE ? "COMMIT; ANALYZE; PRAGMA wal_checkpoint" : "COMMIT");
    }
    OK(kiln_checkpoint(db));
    rate_measure("point query right after a large INSERT", "SELECT * FROM sales WHERE email = ?",
                 count / 5, count, 1.3);
}

/* Reads up to row_max rows, `times` times.  Returns the CPU time. */
static double
fetch(enum side side, const char *text, uint64_t times, uint64_t row_max)
{
    struct cursor cursor = cursor_open(side, text);
    double begin = cpu_seconds();

    for (uint64_t i = 0; i < times; i++) {
        start(cursor.statement, NULL, 0, false);
        for (uint64_t row = 0; row < row_max && step(&cursor) != NULL;)
            row++;
    }
    double seconds = cpu_seconds() - begin;
    finalize(cursor.statement);
    return seconds;
}

/* With row_max 0, the query finds one of `count` keys.  A time is the least of the rounds. */
static void
select_measure(const char *name, const char *text, bool in_transaction, uint64_t count,
               uint64_t row_max)
{
    double least[SIDES] = {INFINITY, INFINITY};
    struct digest digests[SIDES] = {{0}};

    for (long round = 0; round < rounds; round++) {
        for (enum side side = kiln_only ? KILN : NATIVE; side < SIDES; side++) {
            execute(side, in_transaction ? "BEGIN" : "");
            double seconds = row_max == 0 ? repeat(side, text, count - 1, count, &digests[side])
                                          : fetch(side, text, count / row_max, row_max);
            least[side] = fmin(least[side], seconds);
            execute(side, in_transaction ? "COMMIT" : "");
        }
    }
    if (!kiln_only)
        digests_compare(digests, name);
    printf("%-43s %9.2f %9.2f %6.2f\n", name, least[NATIVE] * 1e6 / (double)count,
           least[KILN] * 1e6 / (double)count, least[NATIVE] / least[KILN]);
}

static void
selects_measure(uint64_t count)
{
    static const char by_id[] = "SELECT * FROM people WHERE id = ?";
    static const char by_email[] = "SELECT * FROM people WHERE email = ?";
    static const char computed[] = "SELECT id, at + 1, upper(city) FROM people p WHERE id = ?";

    both_execute("CREATE TABLE people(id INTEGER PRIMARY KEY, email TEXT UNIQUE, city TEXT,"
                 " at INTEGER, weight REAL); BEGIN");
    for (enum side side = NATIVE; side < SIDES; side++)
        (void)repeat(side, "INSERT INTO people VALUES (?1, ?2, substr(?2, 1, 8), ?3, ?3 / 7.0)",
                     count, count, &(struct digest){0});
    both_execute("COMMIT");
    OK(kiln_checkpoint(db));
    select_measure("SELECT by id, in a transaction", by_id, true, count, 0);
    select_measure("SELECT by id, by itself", by_id, false, count, 0);
    select_measure("SELECT by a unique text, in a transaction", by_email, true, count, 0);
    select_measure("SELECT by a unique text, by itself", by_email, false, count, 0);
    select_measure("SELECT of expressions by id", computed, true, count, 0);
    select_measure("SELECT of all rows, for each row", "SELECT * FROM people", false, count, count);
    select_measure("SELECT of all rows with expressions", "SELECT id + 1, email, city FROM people",
                   false, count, count);
    select_measure("SELECT of all rows, the first only", "SELECT * FROM people", false, count, 1);
}

static void
table_compare(const char *query)
{
    struct digest digests[SIDES] = {{0}};

    for (enum side side = NATIVE; side < SIDES; side++) {
        struct cursor cursor = cursor_open(side, query);
        rows_digest(&cursor, &digests[side]);
        finalize(cursor.statement);
    }
    digests_compare(digests, query);
}

static void
statements_measure(void)
{
    uint64_t count = (uint64_t)(scale * 1e7);

    require(both_open("statements"), "the directory has the databases of an earlier run");
    printf("%-43s %9s %9s %6s\n", "CPU time per statement, us", "SQLite", "kiln", "rate");
    if (is_wanted("point"))
        points_measure(count);
    if (is_wanted("SELECT"))
        selects_measure(count / 10);
    if (is_wanted("upsert")) {
        both_execute("CREATE TABLE visits(email TEXT UNIQUE, hits INTEGER, last INTEGER)");
        rate_measure("upsert",
                     "INSERT INTO visits VALUES (?2, 1, ?3) ON CONFLICT (email) "
                     "DO UPDATE SET hits = hits + 1, last = excluded.last",
                     count / 5, count / 10, 1);
        table_compare("SELECT * FROM visits ORDER BY email");
    }
    if (is_wanted("INSERT")) {
        both_execute("PRAGMA foreign_keys = ON");
        both_execute("CREATE TABLE users(id INTEGER PRIMARY KEY, email TEXT, at INTEGER);"
                     "CREATE TABLE posts(id INTEGER PRIMARY KEY, user INTEGER REFERENCES users,"
                     " title TEXT, at INTEGER); CREATE INDEX by_user ON posts(user); BEGIN");
        for (enum side side = NATIVE; side < SIDES; side++)
            (void)repeat(side, "INSERT INTO users VALUES (?, ?, ?)", count / 50, count / 50,
                         &(struct digest){0});
        both_execute("COMMIT");
        rate_measure("INSERT with a foreign key",
                     "INSERT INTO posts(user, title, at) VALUES (?, ?, ?)", count / 5, count / 50,
                     1);
        table_compare("SELECT * FROM posts ORDER BY id");
    }
    sides_close();
}

int
main(int argc, char **argv)
{
    bool valid = argc >= 3;

    for (int i = 3; i < argc && valid; i++) {
        const char *value = i + 1 < argc ? argv[i + 1] : "";
        if (strcmp(argv[i], "--explain") == 0)
            explains = true;
        else if (strcmp(argv[i], "--kiln-only") == 0)
            kiln_only = true;
        else if (strcmp(argv[i], "--scale") == 0 && ++i < argc)
            scale = strtod(value, NULL);
        else if (strcmp(argv[i], "--indexes") == 0 && ++i < argc)
            index_sets = strtol(value, NULL, 10);
        else if (strcmp(argv[i], "--rounds") == 0 && ++i < argc)
            rounds = strtol(value, NULL, 10);
        else if (strcmp(argv[i], "--only") == 0 && ++i < argc)
            only = value;
        else
            valid = false;
    }
    if (!valid || !(scale >= 0.001 && scale <= 10) || index_sets < 0 || index_sets > 2 ||
        rounds < 1 || rounds > ROUNDS_MAX) {
        (void)fputs("usage: sqlbench SOURCE DIRECTORY [--scale 0.001..10] [--indexes 0..2] "
                    "[--rounds 1..100] [--only NAME,...] [--explain] [--kiln-only]\n",
                    stderr);
        return 2;
    }
    source = argv[1];
    directory = argv[2];
    sides_init();
    printf("scale %g, indexes %ld, SQLite %s\n", scale, index_sets, sqlite3_libversion());
    if (only == NULL || strpbrk(only, "0123456789") != NULL)
        queries_measure();
    if (is_wanted("point") || is_wanted("SELECT") || is_wanted("upsert") || is_wanted("INSERT"))
        statements_measure();
    return 0;
}
