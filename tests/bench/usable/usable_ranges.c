/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/usable/usable_ranges.c -- searches of an index, kiln beside SQLite.
 *
 *     usable_ranges [--small] [--single] [NAME]
 *
 * Both hold the same records with the same two indexes, in pages of 4 KiB and a cache of 512 MiB
 * that is warm, and answer the same questions inside of one read transaction, in alternating turns.
 * SQLite has prepared statements, no mutexes, an exclusive lock, its statistics, and indexes built
 * after the load; its queries for entries alone are covered by the index.  kiln has one cursor for
 * each index, which it aims anew, and takes entries in batches, or with --single one by one.  Each
 * side reads every value that it is given, and the sums must agree.  NAME runs only such rows.
 */
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "ftk/random.h"
#include "kiln.h"

enum {
    CACHE_MIB = 512,
    TURNS = 9,
    HITS = 100,
    NAME_BYTES = 12,
    PREFIX_BYTES = 4, /* of the name: so many digits leave 100 of a million records */
    NOTE_BYTES = 60,
};

enum kind { POINT, RANGE, PREFIX, REVERSE, COUNT };

static const struct row {
    const char *name;
    enum kind kind;
    int64_t width; /* of the codes that are asked for */
    unsigned queries;
    const char *where;
} rows[] = {
    {"point", POINT, 1, 40000, "code = ?1"},
    {"range of 100", RANGE, HITS, 1000, "code BETWEEN ?1 AND ?2 ORDER BY code"},
    {"prefix", PREFIX, 0, 1000, "name >= ?1 AND name < ?2 ORDER BY name"},
    {"reverse 100", REVERSE, HITS, 1000, "code <= ?2 ORDER BY code DESC LIMIT 100"},
    {"count of 100", COUNT, HITS, 10000, "code BETWEEN ?1 AND ?2"},
    {"count of 10,000", COUNT, 10000, 200, "code BETWEEN ?1 AND ?2"},
};

static struct {
    int64_t count;
    bool single;
    sqlite3 *sql;
    kiln_db *db;
    kiln_txn *txn;
    kiln_container container;
    kiln_field fields[4];          /* code, name, born, note */
    kiln_index indexes[2];         /* by code, by name */
    kiln_index_cursor *cursors[2]; /* of these */
    kiln_record *records[HITS];
} bench = {.count = 1000000};

static void
must(bool held, const char *words)
{
    if (held)
        return;
    fprintf(stderr, "usable_ranges: %s\n", words);
    exit(1);
}

static void
kiln(kiln_status rc)
{
    if (rc != KILN_OK)
        must(false, kiln_error_last()->text);
}

static void
sql(int rc)
{
    if (rc != SQLITE_OK && rc != SQLITE_DONE)
        must(false, sqlite3_errmsg(bench.sql));
}

static double
seconds_now(void)
{
    struct timespec now;

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

/* ---- data ------------------------------------------------------------------------------------ */

struct person {
    int64_t code, born;
    char name[NAME_BYTES + 1], note[NOTE_BYTES + 1];
};

static void
name_make(uint64_t draw, char *name)
{
    for (unsigned i = 0; i < NAME_BYTES; i++) {
        unsigned letters = i < PREFIX_BYTES ? 10 : 26;
        name[i] = (char)('a' + draw % letters);
        draw /= letters;
    }
    name[NAME_BYTES] = 0;
}

/* Codes are all numbers below the count; neither they nor the names are in the order of the ids. */
static void
person_make(int64_t id, struct person *person)
{
    person->code = id * 618031 % bench.count;
    person->born = 1920 + id % 100;
    name_make(ftk_random_at(1, (uint64_t)id), person->name);
    snprintf(person->note, sizeof(person->note), "%-*d", NOTE_BYTES, (int)id);
}

static void
sql_load(const char *path)
{
    sqlite3_stmt *insert;
    struct person person;
    char *pragmas = sqlite3_mprintf("PRAGMA page_size = 4096; PRAGMA cache_size = -%d;"
                                    "PRAGMA locking_mode = EXCLUSIVE; PRAGMA synchronous = OFF",
                                    CACHE_MIB << 10);

    sql(sqlite3_open_v2(path, &bench.sql,
                        SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX, NULL));
    sql(sqlite3_exec(bench.sql, pragmas, NULL, NULL, NULL));
    sqlite3_free(pragmas);
    sql(sqlite3_exec(bench.sql,
                     "BEGIN; CREATE TABLE people (id INTEGER PRIMARY KEY, code INTEGER,"
                     "name TEXT, born INTEGER, note TEXT)",
                     NULL, NULL, NULL));
    sql(sqlite3_prepare_v2(bench.sql, "INSERT INTO people VALUES (?, ?, ?, ?, ?)", -1, &insert,
                           NULL));
    for (int64_t id = 1; id <= bench.count; id++) {
        person_make(id, &person);
        sqlite3_bind_int64(insert, 1, id);
        sqlite3_bind_int64(insert, 2, person.code);
        sqlite3_bind_text(insert, 3, person.name, NAME_BYTES, SQLITE_STATIC);
        sqlite3_bind_int64(insert, 4, person.born);
        sqlite3_bind_text(insert, 5, person.note, NOTE_BYTES, SQLITE_STATIC);
        sql(sqlite3_step(insert));
        sql(sqlite3_reset(insert));
    }
    sql(sqlite3_finalize(insert));
    sql(sqlite3_exec(bench.sql,
                     "CREATE UNIQUE INDEX by_code ON people (code);"
                     "CREATE INDEX by_name ON people (name); ANALYZE; COMMIT; BEGIN",
                     NULL, NULL, NULL));
}

static void
kiln_load(const char *path)
{
    static const char *const names[] = {"code", "name", "born", "note"};
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_record *record = bench.records[0];
    struct person person;

    options.flags = KILN_CREATE;
    kiln(kiln_cache_limit((uint64_t)CACHE_MIB << 20));
    kiln(kiln_open(path, &options, &bench.db));
    kiln(kiln_txn_begin(bench.db, KILN_WRITE, &bench.txn));
    kiln(kiln_container_define(bench.txn, "people", &bench.container));
    for (unsigned i = 0; i < 4; i++)
        kiln(
            kiln_field_define(bench.txn, names[i], i % 2 ? KILN_TEXT : KILN_INT, bench.fields + i));
    for (uint64_t id = 1; id <= (uint64_t)bench.count; id++) {
        person_make((int64_t)id, &person);
        kiln_record_clear(record);
        kiln(kiln_record_int(record, bench.fields[0], person.code));
        kiln(kiln_record_text(record, bench.fields[1], person.name, NAME_BYTES));
        kiln(kiln_record_int(record, bench.fields[2], person.born));
        kiln(kiln_record_text(record, bench.fields[3], person.note, NOTE_BYTES));
        kiln(kiln_record_add(bench.txn, bench.container, record, &id));
    }
    for (unsigned i = 0; i < 2; i++) {
        kiln_index_part part = {.field = bench.fields[i]};
        kiln_index_options index = {sizeof(index), names[i], bench.container,
                                    &part,         1,        i == 0 ? KILN_UNIQUE : 0};
        kiln(kiln_index_define(bench.txn, &index, &bench.indexes[i]));
    }
    kiln(kiln_txn_commit(bench.txn));
    kiln(kiln_checkpoint(bench.db));
    kiln(kiln_txn_begin(bench.db, KILN_READ, &bench.txn));
    for (unsigned i = 0; i < 2; i++)
        kiln(kiln_index_cursor_open_range(bench.txn, bench.indexes[i], NULL, &bench.cursors[i]));
}

/* ---- questions ------------------------------------------------------------------------------- */

struct question {
    int64_t low, high;
    char prefix[NAME_BYTES + 1];
};

static void
question_make(const struct row *row, uint64_t draw, struct question *question)
{
    question->low = (int64_t)(draw % (uint64_t)(bench.count - row->width));
    question->high = question->low + row->width - 1;
    if (row->kind == PREFIX)
        name_make(draw, question->prefix);
}

static inline uint64_t
text_sum(const void *text, size_t size)
{
    return size + ((const uint8_t *)text)[size - 1];
}

static inline uint64_t
sql_text_sum(sqlite3_stmt *query, int column)
{
    const void *text = sqlite3_column_blob(query, column); /* no copy for a terminating zero */

    return text_sum(text, (size_t)sqlite3_column_bytes(query, column));
}

static uint64_t
sql_answer(sqlite3_stmt *query, const struct row *row, bool records, const struct question *asked)
{
    char above[PREFIX_BYTES];
    uint64_t sum = 0;
    int rc;

    if (row->kind == PREFIX) {
        memcpy(above, asked->prefix, PREFIX_BYTES);
        above[PREFIX_BYTES - 1]++;
        sqlite3_bind_text(query, 1, asked->prefix, PREFIX_BYTES, SQLITE_STATIC);
        sqlite3_bind_text(query, 2, above, PREFIX_BYTES, SQLITE_STATIC);
    } else {
        sqlite3_bind_int64(query, 1, asked->low);
        if (row->kind != POINT)
            sqlite3_bind_int64(query, 2, asked->high);
    }
    while ((rc = sqlite3_step(query)) == SQLITE_ROW) {
        sum += (uint64_t)sqlite3_column_int64(query, 0);
        if (row->kind == COUNT)
            break;
        if (!records && row->kind == PREFIX)
            sum += sql_text_sum(query, 1);
        else
            sum += (uint64_t)sqlite3_column_int64(query, 1);
        if (records)
            sum += sql_text_sum(query, 2) + (uint64_t)sqlite3_column_int64(query, 3) +
                   sql_text_sum(query, 4);
        if (row->kind == POINT)
            break;
    }
    sql(rc == SQLITE_ROW ? SQLITE_OK : rc);
    sqlite3_reset(query);
    return sum;
}

static inline uint64_t
item_sum(const kiln_item *item)
{
    return item->type == KILN_TEXT ? text_sum(item->data.data, item->data.size)
                                   : (uint64_t)item->integer;
}

static uint64_t
record_sum(const kiln_record *record)
{
    kiln_walk walk;
    kiln_item item;
    uint64_t sum = 0;

    kiln_walk_begin(&walk, record);
    for (unsigned i = 0; i < 4; i++) {
        kiln(kiln_walk_next(&walk, &item));
        sum += item_sum(&item);
    }
    return sum;
}

static uint64_t
singles_sum(kiln_index_cursor *cursor, const struct row *row, bool records)
{
    int64_t left = row->kind == POINT || row->kind == REVERSE ? row->width : INT64_MAX;
    uint64_t sum = 0, id;
    kiln_item value;

    for (; left > 0; left--) {
        kiln_status rc = (row->kind == REVERSE ? kiln_index_cursor_prev : kiln_index_cursor_next)(
            cursor, &id, NULL, &value, records ? 0 : 1);
        if (rc == KILN_NOTFOUND)
            break;
        kiln(rc);
        if (records)
            kiln(kiln_record_get(bench.txn, bench.container, id, bench.records[0]));
        sum += id + (records ? record_sum(bench.records[0]) : item_sum(&value));
    }
    return sum;
}

static uint64_t
batches_sum(kiln_index_cursor *cursor, const struct row *row, bool records)
{
    kiln_index_entries entries = KILN_INDEX_ENTRIES_INIT;
    uint64_t sum = 0, ids[HITS];
    kiln_item values[HITS];
    size_t count;

    entries.capacity = HITS;
    entries.ids = ids;
    entries.records = records ? bench.records : NULL;
    entries.values = records ? NULL : values;
    entries.value_count = 1;
    do {
        kiln_status rc = row->kind == REVERSE
                             ? kiln_index_cursor_prev_many(cursor, &entries, &count)
                             : kiln_index_cursor_next_many(cursor, &entries, &count);
        kiln(rc == KILN_NOTFOUND ? KILN_OK : rc);
        for (size_t i = 0; i < count; i++)
            sum += ids[i] + (records ? record_sum(bench.records[i]) : item_sum(&values[i]));
    } while (count == HITS && row->kind != REVERSE);
    return sum;
}

static uint64_t
kiln_answer(const struct row *row, bool records, const struct question *asked)
{
    kiln_item low = {.type = KILN_INT, .integer = asked->low};
    kiln_item high = {.type = KILN_INT, .integer = asked->high};
    kiln_index_range range = {sizeof(range), .equal = &low, .low = &low, .high = &high};
    kiln_index_cursor *cursor = bench.cursors[row->kind == PREFIX];
    uint64_t count;

    range.equal_count = row->kind == POINT;
    range.low_count = row->kind == RANGE || row->kind == COUNT;
    range.high_count = range.low_count == 1 || row->kind == REVERSE;
    if (row->kind == PREFIX)
        range.prefix = (kiln_slice){asked->prefix, PREFIX_BYTES};
    if (row->kind == COUNT) {
        kiln(kiln_index_range_count(bench.txn, bench.indexes[0], &range, &count));
        return count;
    }
    kiln(kiln_index_cursor_aim(cursor, &range));
    if (bench.single || row->kind == POINT)
        return singles_sum(cursor, row, records);
    return batches_sum(cursor, row, records);
}

/* ---- turns ----------------------------------------------------------------------------------- */

/* Seconds for a question.  query NULL: of kiln. */
static double
turn_run(sqlite3_stmt *query, const struct row *row, bool records, unsigned turn, uint64_t *sum_out)
{
    double begin = seconds_now();
    struct question question;

    *sum_out = 0;
    for (unsigned i = 0; i < row->queries; i++) {
        question_make(row, ftk_random_at(2 + turn, i), &question);
        *sum_out += query != NULL ? sql_answer(query, row, records, &question)
                                  : kiln_answer(row, records, &question);
    }
    return (seconds_now() - begin) / row->queries;
}

static int
seconds_order(const void *a, const void *b)
{
    return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

static void
row_run(const struct row *row, bool records)
{
    const char *columns = row->kind == COUNT    ? "count(*)"
                          : records             ? "id, code, name, born, note"
                          : row->kind == PREFIX ? "id, name"
                                                : "id, code";
    char *text = sqlite3_mprintf("SELECT %s FROM people WHERE %s", columns, row->where);
    double seconds[2][TURNS];
    sqlite3_stmt *query;
    uint64_t sums[2];

    sql(sqlite3_prepare_v3(bench.sql, text, -1, SQLITE_PREPARE_PERSISTENT, &query, NULL));
    sqlite3_free(text);
    for (unsigned turn = 0; turn < TURNS; turn++) {
        for (unsigned i = 0, side = turn % 2; i < 2; i++, side = !side)
            seconds[side][turn] = turn_run(side ? query : NULL, row, records, turn, &sums[side]);
        must(sums[0] == sums[1], "the answers differ");
    }
    must(sqlite3_stmt_status(query, SQLITE_STMTSTATUS_FULLSCAN_STEP, 0) == 0 &&
             sqlite3_stmt_status(query, SQLITE_STMTSTATUS_SORT, 0) == 0 &&
             sqlite3_stmt_status(query, SQLITE_STMTSTATUS_REPREPARE, 0) == 0,
         "SQLite has not simply used its index");
    sql(sqlite3_finalize(query));
    for (unsigned side = 0; side < 2; side++)
        qsort(seconds[side], TURNS, sizeof(double), seconds_order);
    printf("%-16s %-13s kiln %8.2f us   SQLite %8.2f us   %6.1f x (asked: 2 x)\n", row->name,
           records ? "with records" : "entries", seconds[0][TURNS / 2] * 1e6,
           seconds[1][TURNS / 2] * 1e6, seconds[1][TURNS / 2] / seconds[0][TURNS / 2]);
}

static void
bench_end(void)
{
    for (unsigned i = 0; i < 2; i++)
        kiln_index_cursor_close(bench.cursors[i]);
    for (unsigned i = 0; i < HITS; i++)
        kiln_record_free(bench.records[i]);
    kiln_txn_abort(bench.txn);
    kiln(kiln_close(bench.db));
    sql(sqlite3_close(bench.sql));
    kiln(kiln_remove("kiln", NULL));
    must(rmdir("kiln/rfl") == 0 && rmdir("kiln") == 0 && unlink("sqlite") == 0,
         "the databases cannot be removed");
}

int
main(int argc, char **argv)
{
    const char *temporary = getenv("TMPDIR"), *only = "";
    char directory[] = "usable_ranges.XXXXXX";

    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--small") == 0)
            bench.count = 100000;
        else if (strcmp(argv[i], "--single") == 0)
            bench.single = true;
        else
            only = argv[i];
    }
    must(only[0] != '-', "usage: usable_ranges [--small] [--single] [NAME]");
    must(chdir(temporary != NULL ? temporary : "/tmp") == 0 && mkdtemp(directory) != NULL &&
             chdir(directory) == 0,
         "no temporary directory");
    sqlite3_config(SQLITE_CONFIG_MEMSTATUS, 0);
    for (unsigned i = 0; i < HITS; i++)
        kiln(kiln_record_new(&bench.records[i]));
    sql_load("sqlite");
    kiln_load("kiln");
    printf("searches of an index of %lld records, SQLite %s; CPU time, median of %d turns\n",
           (long long)bench.count, sqlite3_libversion(), TURNS);
    for (const struct row *row = rows; row < rows + sizeof(rows) / sizeof(*rows); row++) {
        if (strstr(row->name, only) == NULL)
            continue;
        row_run(row, false);
        if (row->kind != COUNT)
            row_run(row, true);
    }
    bench_end();
    must(chdir("..") == 0 && rmdir(directory) == 0, "the temporary directory stays");
    return 0;
}
