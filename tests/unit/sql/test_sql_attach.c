/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/sql/test_sql_attach.c -- a program's own connection only reads, and there a kiln table
 * compares as a native table with the values that it shows.
 *
 * Each round fills tables of all of kiln's types, and gives them random indexes.  A second
 * connection gets native copies without indexes.  Both run the same generated statements, and must
 * give the same rows.  KILN_SQL_ROUND=n runs one round, and prints its statements.
 */
#include <math.h>
#include <stdlib.h>

#include "ftk/random.h"
#include "kiln_query.h"
#include "tests/unit/sql/sql_testing.h"

#define COUNT(array) (sizeof(array) / sizeof(*(array)))
#define ONE_OF(...)                                                                                \
    ((const char *const[]){__VA_ARGS__}[below(COUNT(((const char *const[]){__VA_ARGS__})))])

enum { QUICK_ROUNDS = 24, LONG_ROUNDS = 1000, ROUND_STATEMENTS = 400, ROWS = 24 };

static struct ftk_random generator;
static kiln_db *db;
static kiln_sql *session, *reader; /* the second is that of `attached` */
static sqlite3 *attached, *native;
static sqlite3_str *text;
static bool has_far_instants;

static uint32_t
below(size_t bound)
{
    return (uint32_t)(ftk_random_next(&generator) % bound);
}

/* Takes over a text from sqlite3_mprintf. */
static void
run(sqlite3 *sqlite, char *script)
{
    REQUIRE_MSG(sqlite3_exec(sqlite, script, NULL, NULL, NULL) == SQLITE_OK, "%s: %s", script,
                sqlite3_errmsg(sqlite));
    sqlite3_free(script);
}

static void
store(char *script)
{
    REQUIRE_MSG(kiln_sql_exec(session, script) == KILN_OK, "%s: %s", script,
                kiln_sql_error(session));
    sqlite3_free(script);
}

static void
start(const char *schema)
{
    const kiln_options options = {.size = sizeof(options), .flags = KILN_MEMORY};

    REQUIRE_OK(kiln_open(NULL, &options, &db));
    REQUIRE_OK(kiln_sql_open(db, NULL, &session));
    store(sqlite3_mprintf("%s", schema));
    REQUIRE_EQ(sqlite3_open(":memory:", &attached), SQLITE_OK);
    REQUIRE_OK(kiln_sql_attach(attached, db, NULL, &reader));
}

static void
finish(void)
{
    CHECK_EQ(sqlite3_close(attached), SQLITE_OK);
    kiln_sql_close(session);
    CHECK_OK(kiln_close(db));
}

/* ---- values ---------------------------------------------------------------------------------- */

static const char *
number(void)
{
    return ONE_OF("0", "1", "2", "-1", "5", "10", "2024", "1.0", "2.5", "9007199254740993");
}

static const char *
word(void)
{
    return ONE_OF("'a'", "'A'", "'a '", "'b'", "'B'", "''", "'1'", "'01'", "'1.0'", "' 2'", "'10'",
                  "'true'", "'FALSE'", "'2024'", "'abc'", "'é'", "'2024-03-01 00:00:00'");
}

static const char *
instant(void)
{
    if (has_far_instants && below(3) == 0)
        return ONE_OF("'10000-01-01 04:59:59'", "'-0044-03-15'", "'40000-01-01'", "'-0001-01-01'");
    return ONE_OF("'2024-03-01'", "'2024-03-01T13:05:00Z'", "'2024-03-01 13:05:00.5'",
                  "'2023-12-31T23:00:00-02:00'", "'0001-01-01'", "'9999-12-31'", "'3000-01-01'");
}

static const char *
document(void)
{
    return ONE_OF("'{\"p\":1}'", "'{ \"p\": 1 }'", "'{\"p\":2,\"q\":\"a\"}'");
}

static const char *
array(void)
{
    return ONE_OF("'[\"a\",\"b\"]'", "'[\"a\", \"b\"]'", "'[\"1\"]'", "'[]'");
}

static const char *
any_value(void)
{
    switch (below(10)) {
    case 0:
    case 1:
    case 2: return number();
    case 3:
    case 4:
    case 5: return word();
    case 6: return instant();
    case 7:
        return ONE_OF("'2024-03-01 13:05:00'", "'2024-01-01 01:00:00'", "'2024-03-01 13:05'",
                      "'253402318799000000'", "253402318799000000", "253402318799000000.0",
                      "'-62198755200000000'", "'2024-02-31'", "'-'", "'3'");
    case 8: return below(2) == 0 ? document() : array();
    default: return ONE_OF("NULL", "x'61'", "x''", "1e300");
    }
}

static const char *
or_null(const char *value)
{
    return below(8) == 0 ? "NULL" : value;
}

/* ---- tables ---------------------------------------------------------------------------------- */

#define COLUMNS                                                                                    \
    "i INT, r REAL, s TEXT, c TEXT COLLATE NOCASE, e TEXT COLLATE RTRIM, b BLOB, n NUMERIC, u, "   \
    "f BOOLEAN, a INSTANT, j DOCUMENT, y TEXT ARRAY"

static const char schema[] = "CREATE TABLE keyed(k INTEGER PRIMARY KEY, " COLUMNS ");"
                             "CREATE TABLE plain(k INT, " COLUMNS ");"
                             "CREATE TABLE clustered(k INT PRIMARY KEY, " COLUMNS ") WITHOUT ROWID;"
                             "PRAGMA sqlite_defaults = ON;"
                             "CREATE TABLE flexible(k INT, " COLUMNS ");"
                             "PRAGMA sqlite_defaults = OFF";

static void
row_insert(const char *table, int key)
{
    const bool is_flexible = strcmp(table, "flexible") == 0;
    const char *values[12] = {ONE_OF("0", "1", "2", "-1", "10", "2024", "9007199254740993")};

    values[1] = number();
    for (size_t i = 2; i < 5; i++)
        values[i] = word();
    values[5] = ONE_OF("x'61'", "x''", "x'31'");
    values[6] = any_value();
    values[7] = any_value();
    values[8] = ONE_OF("'true'", "0", "1");
    values[9] = instant();
    values[10] = document();
    values[11] = array();
    char *insert = sqlite3_mprintf("INSERT INTO %s VALUES (%d", table, key);
    for (size_t i = 0; i < COUNT(values); i++)
        insert = sqlite3_mprintf("%z, %s", insert, is_flexible ? any_value() : or_null(values[i]));
    store(sqlite3_mprintf("%z)", insert));
}

static kiln_item
item_of(kiln_field field, kiln_type type)
{
    static const kiln_type types[] = {KILN_INT, KILN_DOUBLE, KILN_TEXT, KILN_BOOL, KILN_DATETIME};
    kiln_item item = {.field = field, .type = type != KILN_ANY ? type : types[below(COUNT(types))]};
    const char *bytes = ONE_OF("a", "A", "1", "01", "true", "2024-03-01 00:00:00", "{\"p\":1}");

    if (item.type == KILN_TEXT || item.type == KILN_BYTES)
        item.data = (kiln_slice){bytes, strlen(bytes)};
    else if (item.type == KILN_DOUBLE)
        item.real = below(4) == 0 ? NAN : below(6) / 2.0;
    else if (item.type == KILN_DATETIME)
        item.integer = 1709251200000000 + 47100000000 * below(2);
    else
        item.integer = below(item.type == KILN_BOOL ? 2 : 4);
    return item;
}

/* A table that CREATE TABLE did not make.  It has NaNs, and columns with values of all types. */
static void
records_add(void)
{
    static const struct {
        const char *name;
        kiln_type type;
    } columns[] = {{"k", KILN_INT},  {"i", KILN_INT},  {"r", KILN_DOUBLE},   {"s", KILN_TEXT},
                   {"c", KILN_TEXT}, {"e", KILN_ANY},  {"b", KILN_BYTES},    {"n", KILN_ANY},
                   {"u", KILN_ANY},  {"f", KILN_BOOL}, {"a", KILN_DATETIME}, {"j", KILN_TEXT},
                   {"y", KILN_TEXT}};
    kiln_container container;
    kiln_record *record;
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_define(txn, "inferred", &container));
    REQUIRE_OK(kiln_record_new(&record));
    for (int row = 0; row < ROWS; row++) {
        kiln_record_clear(record);
        for (size_t i = 0; i < COUNT(columns); i++) {
            kiln_field field;

            REQUIRE_OK(kiln_field_define(txn, columns[i].name, columns[i].type, &field));
            const kiln_item item = item_of(field, columns[i].type);
            if (row == 0 || below(8) != 0)
                REQUIRE_OK(kiln_record_append(record, &item, 1));
        }
        REQUIRE_OK(kiln_record_add(txn, container, record, &(uint64_t){0}));
    }
    kiln_record_free(record);
    REQUIRE_OK(kiln_txn_commit(txn));
}

/* Copies the values that a table shows, and its rowids. */
static void
table_copy(const char *name, const char *columns, bool has_rowid)
{
    const char *list = has_rowid ? "rowid, k, i, r, s, c, e, b, n, u, f, a, j, y"
                                 : "k, i, r, s, c, e, b, n, u, f, a, j, y";
    char *query = sqlite3_mprintf("SELECT %s FROM %s", list, name);
    char *insert = sqlite3_mprintf("INSERT INTO %s(%s) VALUES (%s?,?,?,?,?,?,?,?,?,?,?,?,?)", name,
                                   list, has_rowid ? "?," : "");
    sqlite3_stmt *rows, *copy;

    run(native, sqlite3_mprintf("CREATE TABLE %s%s", name, columns));
    REQUIRE_EQ(sqlite3_prepare_v2(attached, query, -1, &rows, NULL), SQLITE_OK);
    REQUIRE_EQ(sqlite3_prepare_v2(native, insert, -1, &copy, NULL), SQLITE_OK);
    while (sqlite3_step(rows) == SQLITE_ROW) {
        for (int i = 0; i < sqlite3_column_count(rows); i++)
            sqlite3_bind_value(copy, i + 1, sqlite3_column_value(rows, i));
        REQUIRE_EQ(sqlite3_step(copy), SQLITE_DONE);
        sqlite3_reset(copy);
    }
    REQUIRE_EQ(sqlite3_finalize(rows), SQLITE_OK);
    sqlite3_finalize(copy);
    sqlite3_free(insert);
    sqlite3_free(query);
}

static void
both_run(char *script)
{
    run(attached, sqlite3_mprintf("%s", script));
    run(native, script);
}

static const char *
kiln_table(void)
{
    return ONE_OF("keyed", "keyed", "plain", "clustered", "flexible", "inferred");
}

#define SHOWN                                                                                      \
    "i INT, r REAL, s TEXT, c TEXT COLLATE NOCASE, e TEXT COLLATE RTRIM, b BLOB, n NUMERIC, u, "   \
    "f BOOLEAN, a TEXT, j JSON, y TEXT"

static void
tables_create(void)
{
    static const char *const declared[] = {"keyed", "plain", "clustered", "flexible"};

    start(schema);
    for (int i = 0; i < (int)COUNT(declared) * ROWS; i++)
        row_insert(declared[i / ROWS], i % ROWS - 3);
    records_add();
    for (uint32_t n = below(30); n > 0; n--) {
        const char *table = kiln_table();
        const char *key = ONE_OF("i", "r", "s", "c", "b", "n", "u", "f", "a", "a", "a DESC", "s, i",
                                 "f, a", "u, s", "s COLLATE NOCASE", "c COLLATE BINARY");
        const char *where = ONE_OF("", "", "", "", "WHERE f = 1", "WHERE i > 0", "WHERE s NOTNULL");

        store(sqlite3_mprintf("CREATE INDEX n%u ON %s(%s) %s", n, table, key, where));
    }
    if (below(2) == 0)
        store(sqlite3_mprintf("CREATE INDEX parts ON keyed(s COLLATE trigrams)"));
    run(attached, sqlite3_mprintf("SELECT kiln_refresh()"));
    REQUIRE_EQ(sqlite3_open(":memory:", &native), SQLITE_OK);
    table_copy("keyed", "(k INTEGER PRIMARY KEY, " SHOWN ")", true);
    table_copy("plain", "(k INT, " SHOWN ")", true);
    table_copy("clustered", "(k INT PRIMARY KEY, " SHOWN ") WITHOUT ROWID", false);
    table_copy("flexible", "(k INT, " COLUMNS ")", true);
    table_copy("inferred",
               "(k INT, i INT, r REAL, s TEXT, c TEXT, e, b BLOB, n, u, f BOOLEAN, a TEXT, j TEXT, "
               "y TEXT)",
               true);
    both_run(sqlite3_mprintf("PRAGMA automatic_index = OFF; CREATE TABLE own(k INT, " COLUMNS ");"
                             "CREATE TEMP TABLE cause(k INT, " COLUMNS ");"
                             "CREATE TEMP TABLE effect(v)"));
    for (int row = 0; row < ROWS / 2; row++) {
        char *insert = sqlite3_mprintf("INSERT INTO own VALUES (%d", row);

        for (int i = 0; i < 12; i++)
            insert = sqlite3_mprintf("%z, %s", insert, any_value());
        both_run(sqlite3_mprintf("%z)", insert));
    }
}

/* ---- statements ------------------------------------------------------------------------------ */

/*
 * Appends a template.  These letters after a $ stand for a random part:
 *   T a kiln table, U any table; X, Y and Z a column of the table x, y or z; C the column of x that
 *   the statement prefers; V a value; O an operand; = an operator; L perhaps a COLLATE; K a type;
 *   W a condition on x; P one with AND and OR; R a name of the rowid.
 *
 * A ^ becomes a + for the native copy alone.  That avoids two faults of SQLite 3.40:
 * - It does not sort by `s` after `s = 1`, although '1' and '01' may both pass that.
 * - A LIKE on the key of a LEFT JOIN's table can drop the outer rows.
 */
static void expand(const char *template);

static const char *other; /* what an operand may name besides x; NULL: nothing */
static const char *preferred;

static const char *
column(void)
{
    return ONE_OF("k", "i", "r", "s", "s", "c", "e", "b", "n", "u", "f", "a", "a", "j", "y");
}

static const char *
operand(void)
{
    if (other != NULL && below(3) != 0)
        return ONE_OF("$Y", "$Y", "$Y", "$Y$L", "+$Y", "CAST($Y AS $K)", "coalesce($Y, $V)");
    return ONE_OF("$V", "$V", "$V", "$V$L", "?1", "?2", "?1$L", "CAST($V AS $K)", "CAST(?1 AS $K)",
                  "(SELECT $V)", "(SELECT $Z FROM keyed z WHERE z.k = 1)",
                  "(SELECT $Z FROM own z WHERE z.k = 2)", "$V || ''", "$X");
}

static const char *
condition(void)
{
    return ONE_OF("$C $= $O", "$C $= $O", "$C = $O", "$C = $O", "$O $= $C", "$C$L $= $O",
                  "$X $= $O", "CAST($C AS $K) $= $O", "$C BETWEEN $O AND $O",
                  "$C NOT BETWEEN $O AND $O", "$C IN ($O, $O, $O)", "$C$L IN ($V, $V)",
                  "$C NOT IN ($V, $O)", "$O IN ($C, $X)", "$C IN (SELECT $Z FROM $U z)",
                  "$C IN (SELECT $Z$L FROM $U z WHERE z.k < 5)",
                  "$C IN (SELECT $V UNION SELECT $V$L)", "($C = $O OR $C = $O)", "$C IS NULL",
                  "$C NOTNULL", "($C, $X) $= ($O, $O)", "($C, $X) IN (SELECT $Z, $Z FROM $U z)",
                  "($X, $C) IN (VALUES ($V, $V), ($V, $V))", "^$C LIKE 'a%'", "^$C LIKE '%ALS%'",
                  "^$C GLOB '2024*'", "NOT $C", "$C = $X AND $C = $V",
                  "EXISTS (SELECT 1 FROM $T z WHERE $Z $= $C)", "CASE $C WHEN $O THEN 1 END");
}

/* NOLINTBEGIN(misc-no-recursion): no part contains itself */
static void
part_expand(char letter)
{
    switch (letter) {
    case 'T': expand(kiln_table()); break;
    case 'U': expand(below(3) == 0 ? "own" : kiln_table()); break;
    case 'X': sqlite3_str_appendf(text, "x.%s", column()); break;
    case 'Y': sqlite3_str_appendf(text, "%s.%s", other, column()); break;
    case 'Z': sqlite3_str_appendf(text, "z.%s", column()); break;
    case 'C': sqlite3_str_appendf(text, "x.%s", preferred); break;
    case 'V': sqlite3_str_appendall(text, any_value()); break;
    case 'O': expand(operand()); break;
    case '=': expand(ONE_OF("=", "=", "<", "<=", ">", ">=", "<>", "IS", "IS NOT")); break;
    case 'L': expand(ONE_OF("", " COLLATE NOCASE", " COLLATE BINARY", " COLLATE RTRIM")); break;
    case 'K': expand(ONE_OF("TEXT", "INTEGER", "REAL", "NUMERIC", "BLOB")); break;
    case 'R': expand(ONE_OF("rowid", "oid", "_rowid_")); break;
    case 'W': expand(condition()); break;
    default: expand(ONE_OF("$W", "$W", "$W", "$W AND $W", "($W OR $W)"));
    }
}

static void
expand(const char *template)
{
    for (const char *at = template; *at != '\0'; at++) {
        if (*at == '$')
            part_expand(*++at);
        else
            sqlite3_str_appendchar(text, 1, *at);
    }
}
/* NOLINTEND(misc-no-recursion) */

static const struct form {
    const char *other;
    bool is_ordered;
    const char *template;
} forms[] = {
    {NULL, false, "SELECT x.k, $C FROM $T x WHERE $P"},
    {NULL, false, "SELECT x.k FROM $T x WHERE $W"},
    {NULL, false, "SELECT count(*) FROM $T x WHERE $P"},
    {NULL, false, "SELECT x.k, $W FROM $T x"},
    {"y", false, "SELECT x.k, y.k FROM $U y CROSS JOIN $T x WHERE $P"},
    {"y", false, "SELECT x.k, y.k FROM $T x JOIN $U y ON $W"},
    {"y", false, "SELECT x.k, y.k FROM $U y LEFT JOIN $T x ON $P"},
    {"y", false, "SELECT x.k, y.k FROM $T x LEFT JOIN $U y ON $P"},
    {"y", false, "SELECT y.k, (SELECT count(*) FROM $T x WHERE $W) FROM $U y"},
    {NULL, false, "SELECT x.k, y.k FROM $U y JOIN $T x USING (a)"},
    {NULL, false, "SELECT x.k, y.k FROM $U y JOIN $T x USING (s, f)"},
    {NULL, false, "SELECT count(*) FROM (SELECT $C FROM $T x EXCEPT SELECT $Z FROM $U z)"},
    {NULL, false, "SELECT count(*) FROM $T x WHERE $W GROUP BY ^$C"},
    {NULL, false, "SELECT count(DISTINCT $C), count(*) FROM $T x WHERE $W"},
    {NULL, false, "SELECT min(x.a) FROM $T x WHERE $W"},
    {NULL, false, "SELECT max(x.a) FROM $T x"},
    {NULL, true, "SELECT x.a FROM $T x ORDER BY x.a"},
    {NULL, true, "SELECT x.a, count(*) FROM $T x GROUP BY 1 ORDER BY 1 DESC"},
    {NULL, true, "SELECT x.a FROM $T x WHERE $W ORDER BY ^x.a DESC LIMIT 5"},
    {NULL, true, "SELECT x.k FROM keyed x WHERE $W ORDER BY ^$C, x.k LIMIT 7 OFFSET 1"},
    {NULL, true, "SELECT x.k FROM clustered x ORDER BY $C$L DESC, $X NULLS LAST, x.k DESC"},
    {NULL, true, "SELECT $R FROM keyed x WHERE $R $= $O ORDER BY $R DESC LIMIT 6"},
    {NULL, false, "SELECT $R, x.i FROM keyed x WHERE $W OR $R IN ($O, -2)"},
    {NULL, false, "SELECT $R FROM plain x WHERE $R $= $O AND $W"},
    {"y", false, "SELECT x.$R, y.k FROM $U y CROSS JOIN keyed x ON x.$R $= $O"},
    {NULL, false, "SELECT $R FROM keyed x, (SELECT 7 AS oid) WHERE x.k < 0"},
    {NULL, false, "SELECT $R FROM keyed x, $U y"},
    {NULL, false,
     "DROP VIEW IF EXISTS v; CREATE TEMP VIEW v AS SELECT x.* FROM $T x WHERE $W;"
     "SELECT x.k FROM v x WHERE $W"},
    {"y", false,
     "DROP VIEW IF EXISTS w; CREATE VIEW w AS SELECT x.k FROM own y CROSS JOIN $T x WHERE $W;"
     "SELECT * FROM w"},
    {"NEW", false,
     "DROP TRIGGER IF EXISTS g; DELETE FROM effect; CREATE TEMP TRIGGER g AFTER INSERT ON cause "
     "BEGIN INSERT INTO effect SELECT NEW.k * 100 + x.k FROM $T x WHERE $P; END;"
     "INSERT INTO cause SELECT * FROM own; SELECT * FROM effect"}};

struct outcome {
    uint64_t rows, digest;
    int code;
};

static uint64_t
row_hash(sqlite3_stmt *row)
{
    uint64_t hash = 0xcbf29ce484222325u;

    for (int i = 0; i < sqlite3_column_count(row); i++) {
        hash = (hash ^ (uint64_t)sqlite3_column_type(row, i)) * 0x100000001b3u;
        for (const unsigned char *at = sqlite3_column_text(row, i); at != NULL && *at != 0; at++)
            hash = (hash ^ *at) * 0x100000001b3u;
    }
    return hash ^ hash >> 29;
}

/* `values` is a row with the parameters. */
static struct outcome
script_run(sqlite3 *sqlite, const char *script, sqlite3_stmt *values, bool is_ordered)
{
    struct outcome outcome = {0};

    while (*script != '\0' && outcome.code == SQLITE_OK) {
        sqlite3_stmt *statement;

        outcome.code = sqlite3_prepare_v2(sqlite, script, -1, &statement, &script);
        if (outcome.code != SQLITE_OK)
            break;
        for (int i = 0; i < sqlite3_bind_parameter_count(statement); i++)
            sqlite3_bind_value(statement, i + 1, sqlite3_column_value(values, i));
        for (; sqlite3_step(statement) == SQLITE_ROW; outcome.rows++)
            outcome.digest = outcome.digest * (is_ordered ? 31 : 1) + row_hash(statement);
        outcome.code = sqlite3_finalize(statement);
    }
    return outcome;
}

static struct {
    unsigned long long statements, rows, invalid, refused;
} totals;

static void
statement_compare(uint64_t round)
{
    const struct form *form = &forms[below(COUNT(forms))];
    const char *first = any_value();
    char *values = sqlite3_mprintf("SELECT %s, %s", first, any_value());
    sqlite3_stmt *row;

    other = form->other;
    preferred = column();
    text = sqlite3_str_new(NULL);
    expand(form->template);
    char *script = sqlite3_str_finish(text), *model = sqlite3_mprintf("%s", script);

    for (char *at = script; (at = strchr(at, '^')) != NULL; *at = ' ')
        model[at - script] = '+';
    if (getenv("KILN_SQL_ROUND") != NULL)
        printf("%s; -- %s\n", script, values);
    REQUIRE_EQ(sqlite3_prepare_v2(native, values, -1, &row, NULL), SQLITE_OK);
    REQUIRE_EQ(sqlite3_step(row), SQLITE_ROW);
    const struct outcome wanted = script_run(native, model, row, form->is_ordered);
    const struct outcome got = script_run(attached, script, row, form->is_ordered);
    /* The manual's one exception. */
    const bool is_refused = got.code != SQLITE_OK && strstr(script, ") IN (") != NULL &&
                            strstr(sqlite3_errmsg(attached), "in a row value before") != NULL;

    CHECK_MSG(is_refused || (got.code == wanted.code && got.digest == wanted.digest),
              "round %llu: %s -- %s\n  kiln: %llu rows, %s\n  native: %llu rows, %s",
              (unsigned long long)round, script, values, (unsigned long long)got.rows,
              sqlite3_errmsg(attached), (unsigned long long)wanted.rows, sqlite3_errmsg(native));
    totals.statements++;
    totals.rows += got.rows;
    totals.invalid += wanted.code != SQLITE_OK;
    totals.refused += is_refused;
    sqlite3_finalize(row);
    sqlite3_free(script);
    sqlite3_free(model);
    sqlite3_free(values);
}

static void
generated_statements_give_the_rows_of_native_copies(void)
{
    const char *only = getenv("KILN_SQL_ROUND");
    const uint64_t rounds =
        test_rounds(getenv("KILN_TEST_LONG") != NULL ? LONG_ROUNDS : QUICK_ROUNDS);

    for (uint64_t round = 0; round < rounds; round++) {
        generator = test_random();
        has_far_instants = round % 2 == 1;
        if (only != NULL && strtoull(only, NULL, 10) != round)
            continue;
        tables_create();
        for (int i = 0; i < ROUND_STATEMENTS; i++)
            statement_compare(round);
        CHECK_EQ(sqlite3_close(native), SQLITE_OK);
        finish();
        if (round % 100 == 99) { /* the runner ends a test that is silent for long */
            printf("    %llu statements\n", totals.statements);
            (void)fflush(stdout);
        }
    }
    printf("    SQLite %s: %llu statements, %llu rows, %llu invalid on both sides, %llu refused\n",
           sqlite3_libversion(), totals.statements, totals.rows, totals.invalid, totals.refused);
    CHECK(totals.invalid + totals.refused < totals.statements / 8);
    CHECK(totals.rows > totals.statements);
}

/* ---- single cases ---------------------------------------------------------------------------- */

static int
row_append(void *rows, int count, char **values, char **names)
{
    (void)names;
    sqlite3_str_appendf(rows, "%s%s", sqlite3_str_length(rows) > 0 ? ";" : "", values[count - 1]);
    return 0;
}

/* The last column of each row, or the error.  Valid until the next call. */
static const char *
read_back(const char *script)
{
    static char answer[1000];
    sqlite3_str *rows = sqlite3_str_new(NULL);
    const int code = sqlite3_exec(attached, script, row_append, rows, NULL);

    sqlite3_snprintf(sizeof(answer), answer, "%s",
                     code == SQLITE_OK ? sqlite3_str_value(rows) : sqlite3_errmsg(attached));
    sqlite3_free(sqlite3_str_finish(rows));
    return answer;
}

static void
every_write_is_refused_with_the_alternative(void)
{
    static const char *const writes[] = {"INSERT INTO t(a) VALUES (2)",
                                         "REPLACE INTO t VALUES (1, 2)",
                                         "INSERT OR IGNORE INTO t SELECT 2, 2",
                                         "UPDATE t SET a = 2",
                                         "UPDATE t SET a = 2 WHERE 0",
                                         "DELETE FROM t",
                                         "DELETE FROM archive.t",
                                         "INSERT INTO v VALUES (2)",
                                         "DELETE FROM v",
                                         "DELETE FROM kiln$sequence",
                                         "INSERT INTO own VALUES (2)",
                                         "SELECT kiln_ddl('DROP TABLE t')"};

    start("CREATE TABLE t(k INTEGER PRIMARY KEY AUTOINCREMENT, a INT); INSERT INTO t VALUES (1, 1);"
          "CREATE VIEW v AS SELECT a FROM t;"
          "CREATE TRIGGER g INSTEAD OF INSERT ON v BEGIN INSERT INTO t(a) VALUES (NEW.a); END");
    CHECK_STR(read_back("ATTACH ':memory:' AS archive; CREATE TABLE own(a); CREATE TABLE copy(a);"
                        "CREATE TRIGGER h AFTER INSERT ON own BEGIN DELETE FROM t; END"),
              "");
    for (size_t i = 0; i < 2 * COUNT(writes); i++) {
        const char *write = writes[i % COUNT(writes)];

        if (i == COUNT(writes))
            CHECK_STR(read_back("BEGIN; INSERT INTO copy SELECT a FROM t"), "");
        CHECK_MSG(strstr(read_back(write), "only read; use kiln sql") != NULL, "%s: %s", write,
                  sqlite3_errmsg(attached));
    }
    CHECK_STR(ask(session, "UPDATE t SET a = a + 10; SELECT * FROM t"), "1|11");
    CHECK_STR(read_back("SELECT a FROM t; COMMIT; SELECT a FROM t; SELECT a FROM copy"), "1;11;1");
    CHECK_STR(read_back("SELECT count(*) FROM own"), "0");
    finish();
}

static void
the_calls_of_the_session_do_not_write_either(void)
{
    static const char *const writes[] = {"INSERT INTO t VALUES (2, 2)",
                                         "UPDATE t SET a = 2 WHERE k = 1",
                                         "DELETE FROM t WHERE k = 1",
                                         "DELETE FROM t",
                                         "DROP TABLE t",

                                         "PRAGMA user_version = 1"};
    kiln_txn *txn;

    start("CREATE TABLE t(k INTEGER PRIMARY KEY, a INT); INSERT INTO t VALUES (1, 1)");
    for (size_t i = 0; i < COUNT(writes); i++)
        CHECK_MSG(strstr(ask(reader, writes[i]), "only read") != NULL, "%s", writes[i]);
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_sql_use(reader, txn));
    CHECK_STR(read_back("SELECT a FROM t; DELETE FROM kiln_schema WHERE 0"), "1");
    for (size_t i = 0; i < COUNT(writes); i++)
        CHECK_MSG(strstr(ask(reader, writes[i]), "only read") != NULL, "%s", writes[i]);
    CHECK_OK(kiln_sql_use(reader, NULL));
    CHECK_OK(kiln_txn_commit(txn));
    CHECK_STR(ask(session, "SELECT * FROM t"), "1|1");
    finish();
}

static void
the_pragmas_that_describe_tables_work(void)
{
    start("PRAGMA foreign_keys = OFF; CREATE TABLE p(k INTEGER PRIMARY KEY);"
          "CREATE TABLE c(k REFERENCES p, n DEFAULT (1 + 1) CHECK (n > 0), j AS (json_array(n)));"
          "CREATE TRIGGER g AFTER INSERT ON c BEGIN SELECT RAISE(FAIL, 'no') WHERE NEW.n = 9; END;"
          "INSERT INTO c(k) VALUES (7)");
    CHECK_STR(read_back("SELECT parent FROM pragma_foreign_key_check('c');"
                        "SELECT name FROM pragma_table_info('c'); SELECT j FROM c"),
              "p;k;n;[2]");
    finish();
}

static void
a_stored_view_keeps_its_meaning(void)
{
    start("CREATE TABLE t(at INSTANT, keep BOOLEAN, tags TEXT ARRAY);"
          "INSERT INTO t VALUES ('2024-03-01 12:00', 1, '[\"a\",\"b\"]'), ('10000-01-01', 0, NULL),"
          "  ('9000-01-01', 0, NULL);"
          "CREATE VIEW found AS SELECT count(*) FROM t WHERE at = '2024-03-01T13:00+01:00' AND "
          "  keep = 'true' AND tags = '[\"a\", \"b\"]';"
          "CREATE VIEW last AS SELECT keep, length(at) FROM t ORDER BY at DESC LIMIT 1");
    CHECK_STR(read_back("SELECT * FROM found; SELECT * FROM last"), "1;18");
    CHECK_STR(read_back("SELECT count(*) FROM t WHERE at = '2024-03-01T12:00Z' OR keep = 'true'"),
              "0");
    CHECK_STR(read_back("SELECT count(*) FROM t WHERE at COLLATE kiln_time = '2024-03-01T12:00Z';"
                        "SELECT count(*) FROM t WHERE at COLLATE kiln_time >= '2024-03-01T12:00Z'"),
              "1;3");
    finish();
}

static void
a_table_is_found_only_in_its_own_schema(void)
{
    static const char *const misses[] = {"SELECT * FROM archive.t",
                                         "SELECT count(*) FROM \"archive\" /**/ . [t] WHERE k = 7",
                                         "SELECT * FROM t, archive.t other",
                                         "SELECT 7 IN archive.t",
                                         "SELECT * FROM over",
                                         "INSERT INTO archive.both SELECT * FROM archive.t"};

    start("CREATE TABLE t(k INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO t VALUES (7);"
          "CREATE TABLE both(k INT); CREATE TABLE shown(k INT)");
    CHECK_STR(read_back("ATTACH ':memory:' AS archive; CREATE TABLE archive.both AS SELECT 1 AS k;"
                        "CREATE VIEW archive.shown AS SELECT 2;"
                        "CREATE TEMP VIEW over AS SELECT * FROM archive.t; SELECT * FROM main.t"),
              "7");
    for (size_t i = 0; i < COUNT(misses); i++)
        CHECK_STR(read_back(misses[i]), "no such table: archive.t");
    CHECK_STR(read_back("SELECT * FROM temp.t"), "no such table: temp.t");
    CHECK_STR(read_back("SELECT * FROM absent.t"), "no such table: absent.t");
    CHECK_STR(read_back("SELECT * FROM archive.sqlite_sequence"),
              "no such table: archive.sqlite_sequence");
    CHECK_STR(read_back("SELECT archive.k FROM t archive, archive.both, archive.shown"), "7");
    CHECK_STR(read_back("SELECT seq FROM sqlite_sequence, archive.both"), "7");
    finish();
}

static void
the_statistics_of_analyze_are_read(void)
{
    start("PRAGMA sqlite_defaults = ON; CREATE TABLE t(a); CREATE INDEX by_a ON t(a);"
          "INSERT INTO t VALUES (1), (1), (2); ANALYZE");
    CHECK_STR(read_back("SELECT idx || ' ' || stat FROM sqlite_stat1"), "by_a 3 2");
    finish();
}

static void
an_index_gives_the_order_of_instants_until_one_is_far(void)
{
    static const char last[] = "SELECT at FROM t ORDER BY at DESC LIMIT 1";
    sqlite3_stmt *statement;

    start("CREATE TABLE t(at INSTANT, n INT); CREATE INDEX by_at ON t(at);"
          "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 5000) "
          "INSERT INTO t SELECT date('3000-01-01', i || ' days'), i FROM n");
    REQUIRE_EQ(sqlite3_prepare_v2(attached, last, -1, &statement, NULL), SQLITE_OK);
    for (int has_far = 0; has_far < 2; has_far++) {
        REQUIRE_EQ(sqlite3_step(statement), SQLITE_ROW);
        CHECK_STR((const char *)sqlite3_column_text(statement, 0), "3013-09-10 00:00:00");
        sqlite3_reset(statement);
        CHECK_EQ(sqlite3_stmt_status(statement, SQLITE_STMTSTATUS_SORT, true), has_far);
        CHECK_STR(ask(session, "INSERT INTO t VALUES ('10000-01-01', 0)"), "");
    }
    sqlite3_finalize(statement);
    finish();
}

static void
nocase_ends_at_a_nul_with_an_index_too(void)
{
    start("CREATE TABLE t(c TEXT COLLATE NOCASE); CREATE INDEX by_c ON t(c);"
          "INSERT INTO t VALUES ('a' || char(0) || 'b'), ('x')");
    CHECK_STR(read_back("SELECT count(*) FROM t WHERE c = 'A' || char(0) || 'c';"
                        "SELECT count(*) FROM t WHERE c <= 'A' || char(0) || 'a';"
                        "SELECT count(*) FROM t WHERE c IN ('y', 'z', 'A' || char(0) || 'c')"),
              "1;1;1");
    finish();
}

static uint64_t reads;

kiln_status __real_kiln_query_next(kiln_query *query, kiln_txn *txn, uint32_t row_max,
                                   kiln_rows *rows_out);
kiln_status __wrap_kiln_query_next(kiln_query *query, kiln_txn *txn, uint32_t row_max,
                                   kiln_rows *rows_out);

kiln_status
__wrap_kiln_query_next(kiln_query *query, kiln_txn *txn, uint32_t row_max, kiln_rows *rows_out)
{
    kiln_query_stat stat = {.size = sizeof(stat)};
    const kiln_status rc = __real_kiln_query_next(query, txn, row_max, rows_out);

    if (kiln_query_stat_get(query, &stat) == KILN_OK &&
        stat.entries_read + stat.records_read > reads)
        reads = stat.entries_read + stat.records_read;
    return rc;
}

static void
an_index_serves_the_usual_conditions(void)
{
    static const char *const conditions[] = {"rowid = 77",
                                             "oid < -90",
                                             "s = 's' || 77",
                                             "s IN ('s1', 's2')",
                                             "at = '3000-01-05 00:00:00'",
                                             "at < '3000-01-05'",
                                             "at > '3013-09-01'",
                                             "at BETWEEN '3005-01-01' AND '3005-01-09'",
                                             "at COLLATE kiln_time BETWEEN '3005' AND '3005-01-09'",
                                             "s = (SELECT 's7') AND random() NOTNULL"};

    start("CREATE TABLE t(k INTEGER PRIMARY KEY, at INSTANT, s TEXT);"
          "CREATE INDEX by_at ON t(at); CREATE INDEX by_s ON t(s);"
          "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 5000) "
          "INSERT INTO t SELECT i - 100, date('3000-01-01', i || ' days'), 's' || i FROM n");
    for (size_t i = 0; i < COUNT(conditions); i++) {
        char *query = sqlite3_mprintf("SELECT count(s) > 0 FROM t WHERE %s", conditions[i]);

        reads = 0;
        CHECK_STR(read_back(query), "1");
        CHECK_MSG(reads > 0 && reads < 100, "%s: %llu reads", query, (unsigned long long)reads);
        sqlite3_free(query);
    }
    finish();
}

TEST_MAIN("sql_attach", TEST(generated_statements_give_the_rows_of_native_copies),
          TEST(every_write_is_refused_with_the_alternative),
          TEST(the_calls_of_the_session_do_not_write_either),
          TEST(the_pragmas_that_describe_tables_work), TEST(a_stored_view_keeps_its_meaning),
          TEST(a_table_is_found_only_in_its_own_schema), TEST(the_statistics_of_analyze_are_read),
          TEST(an_index_gives_the_order_of_instants_until_one_is_far),
          TEST(nocase_ends_at_a_nul_with_an_index_too), TEST(an_index_serves_the_usual_conditions))
