/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/usable/usable_sql.c -- SQL on kiln, and kiln_query, against native SQLite tables.
 *
 * usage: usable_sql [--small] [--cpu] [--keep DIR] [WORD]
 *   --small  50,000 records instead of a million
 *   --cpu    measure the process's CPU time instead of wall time
 *   --keep   keep the databases in DIR, and load them only if they are missing
 *   WORD     only the cases whose line begins with it
 *
 * A table of orders has three indexes.  SQLite has WAL, an exclusive lock, mmap, and statistics
 * from ANALYZE.  Each side runs its queries in one read transaction, with prepared statements, and
 * reads every value of the result; the results must agree.  A ratio is SQLite's time divided by
 * kiln's, in the worst of the rounds.  An INSERT case is one transaction and its checkpoint.
 * The queries run twice: on the indexes as the INSERT has left them, and after kiln_settle.
 *
 * The word cases search texts of 12 words, drawn from 65,536 with Zipf's distribution, and return
 * the ids.  The peer is FTS5 without positions (detail=none), merged into one segment.  One word is
 * in 0.1 to 1 % of the texts; the second of two is in 1 to 10 %.
 *
 * The last cases give both sides a cache of a tenth of kiln's file, and SQLite no mmap.  In "OS"
 * both files are in the operating system's cache, and are read from there.  In "device" kiln uses
 * direct I/O, and SQLite's file is evicted from that cache before each round.
 */
#include <fcntl.h>
#include <math.h>
#include <sys/stat.h>

#include "tests/bench/harness/bench_sides.h"

enum { ROUNDS = 3, TIME_MAX = 1000000000, REGIONS = 100, CITIES = 1000 };
enum { CUSTOMER, AT, EMAIL, CITY, AMOUNT, QUANTITY, STATUS, NOTE, FIELDS };
enum workload { POINT, RANGE, COUNT, SCAN, GROUP, JOIN, WORD, WORDS, WORKLOADS };
enum { QUERY = SIDES, WAYS }; /* to run a query: SQL on either side, or kiln_query */

static const struct {
    const char *name, *text;
    uint32_t times;
    double targets[2];
} workloads[] = {
    [POINT] = {"point query by index", "SELECT * FROM orders WHERE email = ?", 50000, {1.3, 2}},
    [RANGE] = {"range, ORDER BY, LIMIT 20",
               "SELECT * FROM orders WHERE at >= ? ORDER BY at LIMIT 20",
               4000,
               {2.2, 4}},
    [COUNT] = {"count of a range",
               "SELECT count(*) FROM orders WHERE at >= ? AND at < ?",
               40,
               {2.4, 100}},
    [SCAN] = {"scan with a filter",
              "SELECT at FROM orders WHERE quantity = 7 AND amount > 990",
              2,
              {2, 2.2}},
    [GROUP] = {"GROUP BY",
               "SELECT city, count(*), sum(amount) FROM orders GROUP BY city",
               1,
               {3.5, 12}},
    [JOIN] = {"join by index",
              "SELECT sum(amount) FROM customers c JOIN orders ON customer = c.rowid "
              "WHERE region = ?",
              12,
              {2.7, 0}},
    [WORD] = {"words: one, against FTS5",
              "SELECT rowid FROM texts WHERE body MATCH ?",
              400,
              {1.5, 1.5}},
    [WORDS] = {
        "words: two, against FTS5", "SELECT rowid FROM texts WHERE body MATCH ?", 400, {1.5, 1.5}}};

static const char *const field_names[] = {"customer", "at",       "email",  "city",
                                          "amount",   "quantity", "status", "note"};
static uint64_t records = 1000000;
static clockid_t clock_id = CLOCK_MONOTONIC;
static const char *only = "";
static char kiln_path_name[PATH_BYTES], native_path_name[PATH_BYTES];

/* ---- data ------------------------------------------------------------------------------------ */

static uint64_t
draw(uint64_t number, uint64_t purpose)
{
    uint64_t x = (number * 16 + purpose + 1) * 0x9e3779b97f4a7c15u;

    x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9u;
    x = (x ^ x >> 27) * 0x94d049bb133111ebu;
    return x ^ x >> 31;
}

static kiln_datum
integer(uint64_t value)
{
    return (kiln_datum){.type = KILN_INT, .integer = (int64_t)value};
}

static kiln_datum
letters(char *text, uint64_t seed, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++, seed /= 26)
        text[i] = (char)('a' + seed % 26);
    return (kiln_datum){.type = KILN_TEXT, .size = count, .data = text};
}

static kiln_datum
email_of(uint64_t number)
{
    static char text[] = "............@example.org";

    (void)letters(text, draw(number, EMAIL), 12);
    return (kiln_datum){.type = KILN_TEXT, .size = sizeof(text) - 1, .data = text};
}

static void
order_make(uint64_t number, kiln_datum *values)
{
    static char city[8], note[39];

    values[CUSTOMER] = integer(draw(number, CUSTOMER) % (records / 10) + 1);
    values[AT] = integer(draw(number, AT) % TIME_MAX);
    values[EMAIL] = email_of(number);
    values[CITY] = letters(city, draw(draw(number, CITY) % CITIES, CITY), sizeof(city));
    values[AMOUNT] =
        (kiln_datum){.type = KILN_DOUBLE, .real = (double)(draw(number, AMOUNT) % 4000) / 4};
    values[QUANTITY] = integer(draw(number, QUANTITY) % 50);
    values[STATUS] = integer(number % 5);
    for (size_t i = 0; i < 3; i++)
        (void)letters(note + 13 * i, draw(number, NOTE + i), 13);
    values[NOTE] = (kiln_datum){.type = KILN_TEXT, .size = sizeof(note), .data = note};
}

/* Word number `rank` and a space: 7 bytes. */
static void
word_write(char *text, uint64_t rank)
{
    (void)letters(text, draw(rank, FIELDS), 6);
    text[6] = ' ';
}

static kiln_datum
body_of(uint64_t number)
{
    static char text[12 * 7];

    for (size_t i = 0; i < 12; i++)
        word_write(text + 7 * i, (uint64_t)exp2((double)(draw(number, i) >> 40) / 0x1p20));
    return (kiln_datum){.type = KILN_TEXT, .size = sizeof(text) - 1, .data = text};
}

static kiln_datum
pattern_of(uint64_t x, uint32_t count)
{
    static char text[2 * 7];

    word_write(text, 100 + x % 1000);
    word_write(text + 7, 10 + x / 1000 % 90);
    return (kiln_datum){.type = KILN_TEXT, .size = 7 * count - 1, .data = text};
}

static uint32_t
parameters_make(enum workload workload, uint64_t number, kiln_datum *values)
{
    uint64_t x = draw(number, FIELDS + 3);

    values[0] = workload == POINT ? email_of(x % records)
                                  : integer(x % (workload == JOIN ? REGIONS : TIME_MAX / 10 * 9));
    values[1] = integer((uint64_t)values[0].integer + TIME_MAX / 10);
    if (workload >= WORD)
        values[0] = pattern_of(x, workload == WORD ? 1 : 2);
    if (workload == SCAN) {
        values[0] = integer(7);
        values[1] = integer(990);
    }
    return workload == COUNT ? 2 : workload != SCAN && workload != GROUP;
}

/* ---- running one statement; each returns a sum over the result ------------------------------- */

static double
values_sum(const kiln_datum *values, size_t count)
{
    double sum = 0;

    for (size_t i = 0; i < count; i++)
        sum += values[i].type == KILN_TEXT     ? values[i].size + *(const char *)values[i].data
               : values[i].type == KILN_DOUBLE ? values[i].real
                                               : (double)values[i].integer;
    return sum;
}

static double
native_sum(sqlite3_stmt *statement, int width)
{
    double sum = 0;

    for (int i = 0; i < width; i++) {
        sqlite3_value *value = sqlite3_column_value(statement, i);
        sum += sqlite3_value_type(value) == SQLITE_TEXT
                   ? *sqlite3_value_text(value) + sqlite3_value_bytes(value)
                   : sqlite3_value_double(value);
    }
    return sum;
}

static double
statement_run(struct statement statement, const kiln_datum *values, uint32_t count)
{
    uint32_t width = width_of(statement);
    const kiln_datum *row = NULL;
    double sum = 0;

    start(statement, values, count, false);
    while (advance(statement, &row))
        sum += row != NULL ? values_sum(row, width) : native_sum(statement.native, (int)width);
    return sum;
}

struct prepared {
    struct statement statements[SIDES];
    kiln_txn *txn;
    kiln_query *query;
    uint32_t width;
};

static double
query_run(const struct prepared *prepared, const kiln_datum *values, uint64_t limit)
{
    kiln_query_args args = {
        .size = sizeof(args), .values = values, .value_count = 2, .limit = limit};
    kiln_rows rows = {0};
    double sum = 0;
    kiln_status rc = KILN_OK;

    OK(kiln_query_start(prepared->query, prepared->txn, &args));
    while (!rows.last &&
           (rc = kiln_query_next(prepared->query, prepared->txn, 0, &rows)) == KILN_OK)
        sum += values_sum(rows.values, (size_t)rows.count * prepared->width);
    require(rc == KILN_OK || rc == KILN_NOTFOUND, "kiln_query_next");
    return sum;
}

static void
search_prepare(struct prepared *prepared)
{
    kiln_field body;
    kiln_term term = {.op = KILN_OP_MATCH, .path = {.fields = &body, .count = 1}};
    kiln_query_options options = {.size = sizeof(options),
                                  .where = &term,
                                  .where_count = 1,
                                  .columns = &(kiln_column){0},
                                  .column_count = 1};

    OK(kiln_container_find(prepared->txn, "texts", &options.container));
    OK(kiln_container_field_find(prepared->txn, options.container, "body", &body, NULL));
    prepared->width = 1;
    OK(kiln_query_new(prepared->txn, &options, &prepared->query));
}

static void
query_prepare(enum workload workload, struct prepared *prepared)
{
    kiln_query_options options = KILN_QUERY_OPTIONS_INIT;
    kiln_field fields[FIELDS];
    kiln_column columns[FIELDS], all[FIELDS];
    kiln_term terms[3] = {{0}, {.parameter = 1}, {.op = KILN_OP_AND, .operands = 2}};

    OK(kiln_container_find(prepared->txn, "orders", &options.container));
    for (int i = 0; i < FIELDS; i++) {
        OK(kiln_container_field_find(prepared->txn, options.container, field_names[i], &fields[i],
                                     NULL));
        columns[i] = all[i] = (kiln_column){.path = {.fields = &fields[i], .count = 1}};
    }
    terms[0].op = workload == POINT || workload == SCAN ? KILN_OP_EQ : KILN_OP_GE;
    terms[0].path = all[workload == POINT ? EMAIL : workload == SCAN ? QUANTITY : AT].path;
    terms[1].op = workload == SCAN ? KILN_OP_GT : KILN_OP_LT;
    terms[1].path = all[workload == SCAN ? AMOUNT : AT].path;
    options.where = terms;
    options.where_count = workload == GROUP ? 0 : workload == SCAN || workload == COUNT ? 3 : 1;
    options.columns = columns;
    options.column_count = workload == GROUP ? 3 : options.where_count == 3 ? 1 : FIELDS;
    options.order = &all[AT];
    options.order_count = workload == RANGE;
    options.group = &all[CITY].path;
    options.group_count = workload == GROUP;
    if (workload == COUNT || workload == SCAN)
        columns[0] = workload == SCAN ? all[AT] : (kiln_column){.select = KILN_SELECT_COUNT};
    if (workload == GROUP) {
        columns[0] = all[CITY];
        columns[1] = (kiln_column){.select = KILN_SELECT_COUNT};
        columns[2] = (kiln_column){.select = KILN_SELECT_SUM, .path = all[AMOUNT].path};
    }
    prepared->width = options.column_count;
    OK(kiln_query_new(prepared->txn, &options, &prepared->query));
}

/* ---- the cases ------------------------------------------------------------------------------- */

static void
ratio_print(double ratio, double target)
{
    if (ratio > 0 && target > 0)
        printf(" %9.2f x (%4.3g)", ratio, target);
    else
        printf("%19s", "");
}

static void
native_evict(void)
{
    int descriptor = open(native_path_name, O_RDONLY | O_CLOEXEC);

    require(descriptor >= 0, "open");
    OK(posix_fadvise(descriptor, 0, 0, POSIX_FADV_DONTNEED));
    close(descriptor);
}

/* Brings a file into the operating system's cache. */
static void
file_read(const char *path)
{
    static char buffer[1 << 20];
    int descriptor = open(path, O_RDONLY | O_CLOEXEC);

    require(descriptor >= 0, "open");
    while (read(descriptor, buffer, sizeof(buffer)) > 0)
        continue;
    close(descriptor);
}

static double
way_run(int way, enum workload workload, const struct prepared *prepared, uint64_t first,
        uint64_t times)
{
    kiln_datum values[2];
    double sum = 0;

    for (uint64_t number = first; number < first + times; number++) {
        uint32_t count = parameters_make(workload, number, values);
        sum += way == QUERY ? query_run(prepared, values, workload == RANGE ? 20 : 0)
                            : statement_run(prepared->statements[way], values, count);
    }
    return sum;
}

/* `place` is NULL if the data fits the cache.  Round 0 only warms up. */
static void
workload_measure(enum workload workload, const char *place)
{
    const char *text = workloads[workload].text;
    bool device = place != NULL && strcmp(place, "device") == 0;
    uint64_t times = (workloads[workload].times - 1) / (device ? 16 : place != NULL ? 4 : 1) + 1;
    double worst[WAYS] = {0}, native_seconds = 0;
    struct prepared prepared = {0};
    char name[64];

    (void)snprintf(name, sizeof(name), "%s%s%s", place != NULL ? place : "",
                   place != NULL ? ": " : "", workloads[workload].name);
    if (strncmp(name, only, strlen(only)) != 0)
        return;
    prepared.statements[NATIVE] =
        prepare(NATIVE, workload >= WORD ? "SELECT rowid FROM texts(?)" : text);
    prepared.statements[KILN] = prepare(KILN, text);
    OK(kiln_txn_begin(db, KILN_READ, &prepared.txn));
    if (workload >= WORD)
        search_prepare(&prepared);
    else if (workload != JOIN)
        query_prepare(workload, &prepared);
    for (uint64_t round = 0; round <= ROUNDS; round++) {
        double seconds[WAYS], sums[WAYS];
        if (device)
            native_evict();
        for (int way = NATIVE; way < (workload == JOIN ? QUERY : WAYS); way++) {
            /* With a small cache, kiln_query must not find what SQL has just read. */
            bool apart = place != NULL && way == QUERY;
            double begin = clock_seconds(clock_id);
            sums[way] = way_run(way, workload, &prepared, round * times + apart * records, times);
            seconds[way] = clock_seconds(clock_id) - begin;
            require(apart || sums[way] == sums[NATIVE], "the results differ");
            if (round == 1 || seconds[NATIVE] / seconds[way] < worst[way])
                worst[way] = seconds[NATIVE] / seconds[way];
        }
        native_seconds += round > 0 ? seconds[NATIVE] : 0;
    }
    printf("%-34s %10.2f", name, native_seconds * 1e6 / (double)(ROUNDS * times));
    for (int way = KILN; way < WAYS; way++)
        ratio_print(worst[way], place != NULL ? 1 : workloads[workload].targets[way - KILN]);
    printf("\n");
    kiln_query_free(prepared.query);
    kiln_txn_abort(prepared.txn);
    finalize(prepared.statements[KILN]);
    finalize(prepared.statements[NATIVE]);
}

static void
both_open(uint32_t flags, uint64_t cache_bytes, bool mapped)
{
    kiln_options options = {.size = sizeof(options),
                            .cache_bytes = cache_bytes,
                            .flags = KILN_CREATE | KILN_NO_WARM | flags};
    char text[256];

    OK(kiln_open(kiln_path_name, &options, &db));
    OK(kiln_sql_open(db, NULL, &sql));
    /* With mmap SQLite needs no cache, and its sorter is faster with the default size. */
    (void)snprintf(text, sizeof(text),
                   "PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; "
                   "PRAGMA mmap_size = %d; PRAGMA cache_size = -%llu",
                   mapped ? INT32_MAX : 0, (unsigned long long)(mapped ? 2000 : cache_bytes >> 10));
    native = lite_open(native_path_name, SQLITE_OPEN_NOMUTEX, text);
}

static void
both_remove(void)
{
    (void)kiln_remove(kiln_path_name, NULL);
    (void)unlink(native_path_name);
}

static double
orders_insert(enum side side)
{
    struct statement insert = prepare(side, "INSERT INTO orders VALUES (?, ?, ?, ?, ?, ?, ?, ?)");
    kiln_datum values[FIELDS];
    double begin = clock_seconds(clock_id);

    execute(side, "BEGIN");
    for (uint64_t number = 0; number < records; number++) {
        order_make(number, values);
        (void)statement_run(insert, values, FIELDS);
    }
    execute(side, side == NATIVE ? "COMMIT; PRAGMA wal_checkpoint" : "COMMIT");
    if (side == KILN)
        OK(kiln_checkpoint(db));
    double seconds = clock_seconds(clock_id) - begin;
    finalize(insert);
    return seconds;
}

static void
load(bool unique)
{
    char text[256];

    both_remove();
    both_open(0, (uint64_t)1 << 30, false);
    both_execute(
        "CREATE TABLE orders(customer INTEGER, at INTEGER, email TEXT, city TEXT, amount REAL,"
        " quantity INTEGER, status INTEGER, note TEXT);"
        "CREATE TABLE customers(name TEXT, region INTEGER);"
        "CREATE INDEX by_at ON orders(at); CREATE INDEX by_customer ON orders(customer, at);"
        "CREATE INDEX by_region ON customers(region)");
    both_execute(unique ? "CREATE UNIQUE INDEX by_email ON orders(email)"
                        : "CREATE INDEX by_email ON orders(email)");
    double native_seconds = orders_insert(NATIVE), seconds = orders_insert(KILN);
    printf("%-34s %10.2f", unique ? "INSERT with a unique index" : "INSERT",
           native_seconds * 1e6 / (double)records);
    ratio_print(native_seconds / seconds, unique ? 3 : 5);
    printf("\n");
    (void)snprintf(text, sizeof(text),
                   "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %llu) "
                   "INSERT INTO customers SELECT 'customer ' || i, i * 7919 %% %d FROM n",
                   (unsigned long long)records / 10, REGIONS);
    both_execute(text);
    execute(NATIVE, "ANALYZE");
    sides_close();
}

static void
queries_measure(const char *place, uint32_t flags, uint64_t cache_bytes)
{
    both_open(flags, cache_bytes, place == NULL);
    if (place == NULL)
        OK(kiln_warm(db, 0, NULL, NULL));
    both_execute("BEGIN");
    for (enum workload workload = POINT; workload < WORD; workload++)
        if (place == NULL || workload == RANGE || workload == SCAN || workload == JOIN)
            workload_measure(workload, place);
    both_execute("COMMIT");
    sides_close();
}

static void
orders_measure(void)
{
    char file[2 * PATH_BYTES];
    struct stat found;
    bool inserts = strncmp("INSERT", only, strlen(only)) == 0;
    if (inserts)
        load(true);
    if (inserts || access(native_path_name, F_OK) != 0)
        load(false);
    queries_measure(NULL, 0, (uint64_t)1 << 30);
    (void)snprintf(file, sizeof(file), "%s/data.kdb", kiln_path_name);
    OK(stat(file, &found));
    uint64_t tenth = found.st_size / 10 > 4 << 20 ? (uint64_t)found.st_size / 10 : 4 << 20;
    printf("with a cache of %.0f MiB for %.0f MiB of data:\n", (double)tenth / 0x1p20,
           (double)found.st_size / 0x1p20);
    file_read(file);
    file_read(native_path_name);
    queries_measure("OS", KILN_NO_DIRECT_IO, tenth);
    queries_measure("device", 0, tenth);
    printf("in the cache again, after kiln_settle:\n");
    both_open(0, (uint64_t)1 << 30, true);
    OK(kiln_settle(db, NULL, NULL));
    sides_close();
    queries_measure(NULL, 0, (uint64_t)1 << 30);
}

/* In databases of their own, which replace those of the orders. */
static void
words_measure(bool loads)
{
    static const char text[] = "INSERT INTO texts VALUES (?)";

    if (loads)
        both_remove();
    both_open(0, (uint64_t)1 << 30, true);
    if (loads) {
        execute(NATIVE, "CREATE VIRTUAL TABLE texts USING fts5(body, detail = none)");
        execute(KILN, "CREATE TABLE texts(body TEXT)");
        struct statement inserts[SIDES] = {prepare(NATIVE, text), prepare(KILN, text)};
        both_execute("BEGIN");
        for (uint64_t number = 0; number < records; number++) {
            kiln_datum body = body_of(number);
            (void)statement_run(inserts[NATIVE], &body, 1);
            (void)statement_run(inserts[KILN], &body, 1);
        }
        both_execute("COMMIT");
        finalize(inserts[KILN]);
        finalize(inserts[NATIVE]);
        execute(KILN, "CREATE INDEX by_word ON texts(body COLLATE words)");
        OK(kiln_settle(db, NULL, NULL));
        OK(kiln_checkpoint(db));
        execute(NATIVE, "INSERT INTO texts(texts) VALUES ('optimize'); PRAGMA wal_checkpoint");
    }
    OK(kiln_warm(db, 0, NULL, NULL));
    both_execute("BEGIN");
    workload_measure(WORD, NULL);
    workload_measure(WORDS, NULL);
    both_execute("COMMIT");
    sides_close();
}

int
main(int argc, char **argv)
{
    const char *temporary = getenv("TMPDIR"), *keep = NULL;
    char directory[PATH_BYTES / 2], file[2 * PATH_BYTES];

    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--small") == 0)
            records = 50000;
        else if (strcmp(argv[i], "--cpu") == 0)
            clock_id = CLOCK_PROCESS_CPUTIME_ID;
        else if (strcmp(argv[i], "--keep") == 0 && i + 1 < argc)
            keep = argv[++i];
        else
            only = argv[i];
    }
    sides_init();
    (void)snprintf(directory, sizeof(directory), "%s/usable_sql.XXXXXX",
                   temporary != NULL ? temporary : "/tmp");
    require(keep != NULL || mkdtemp(directory) != NULL, "mkdtemp");
    (void)snprintf(kiln_path_name, PATH_BYTES, "%.900s/kiln", keep != NULL ? keep : directory);
    (void)snprintf(native_path_name, PATH_BYTES, "%.900s/sqlite", keep != NULL ? keep : directory);
    printf(
        "%llu records, SQLite %s; speed as a multiple of SQLite's (target)\n%-34s %10s %18s %18s\n",
        (unsigned long long)records, sqlite3_libversion(), "", "SQLite, us", "SQL on kiln",
        "kiln_query");
    bool words_only = only[0] == 'w';
    if (!words_only)
        orders_measure();
    if (words_only || only[0] == '\0')
        words_measure(!words_only || access(native_path_name, F_OK) != 0);
    if (keep == NULL) {
        both_remove();
        (void)snprintf(file, sizeof(file), "%s/rfl", kiln_path_name);
        (void)rmdir(file);
        (void)rmdir(kiln_path_name);
        (void)rmdir(directory);
    }
    return 0;
}
