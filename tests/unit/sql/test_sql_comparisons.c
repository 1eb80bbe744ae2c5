/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/sql/test_sql_comparisons.c -- generated comparisons of every type with every other
 * give SQLite's result, or are refused as unsupported.
 *
 * The model is a native table without indexes.  Where kiln's statement spells a boolean, an instant
 * or JSON in one of several ways, the model's statement has the value that the column stores.
 * KILN_TEST_LONG=1 runs a million statements.  KILN_SQL_ROUND=n runs and prints only round n.
 * In four rounds of five, the columns have keywords as names.
 */
#include <stdarg.h>
#include <stdlib.h>

#include "tests/unit/sql/sql_comparing.h"

enum { ROUND_STATEMENTS = 1000, QUICK_ROUNDS = 6, LONG_ROUNDS = 1000, ROWS = 24 };

/* A column is named by one letter.  Each of OWN has a twin, w and its letter, with spellings. */
#define PLAIN "kirscbnu"
#define OWN "fajy"
#define COLUMNS "k, i, r, s, c, b, n, u, f, a, j, y, wf, wa, wj, wy"

enum mode {
    STRICT,   /* kiln's types */
    FLEXIBLE, /* PRAGMA flexible_types: any value in any column, and no spelling is converted */
};

static enum mode mode;
static sqlite3_str *own, *model, *arguments;
static uint32_t argument_count;
static sqlite3 *native;
static kiln_sql *sql;
static uint64_t statement_count, refusal_count, failure_count, row_count;
static uint64_t naming; /* for keywords_put */

/* ---- values ---------------------------------------------------------------------------------- */

__attribute__((format(printf, 1, 2))) static void
both(const char *format, ...)
{
    va_list list;

    va_start(list, format);
    char *text = sqlite3_vmprintf(format, list);
    va_end(list);
    sqlite3_str_appendall(own, text);
    sqlite3_str_appendall(model, text);
    sqlite3_free(text);
}

struct literal {
    const char *given, *stored;
};

static bool
is_own(char name)
{
    return strchr(OWN, name) != NULL;
}

static char
letter_of(const char *letters)
{
    return letters[below((uint32_t)strlen(letters))];
}

static char
column_any(void)
{
    return letter_of(PLAIN "ssff" OWN);
}

static struct literal
spelling(char name)
{
    static const struct literal booleans[] = {{"'true'", "1"},  {"'false'", "0"}, {"'TRUE'", "1"},
                                              {"'False'", "0"}, {"1", "1"},       {"0", "0"}};
    static const struct literal instants[] = {{"'2024-03-01T10:00:00Z'", "'2024-03-01 10:00:00'"},
                                              {"'2024-03-01T12:00+02:00'", "'2024-03-01 10:00:00'"},
                                              {"'2024-03-01'", "'2024-03-01 00:00:00'"},
                                              {"'2024-02-29T23:30-01:00'", "'2024-03-01 00:30:00'"},
                                              {"'2024-03-01 09:00'", "'2024-03-01 09:00:00'"},
                                              {"'2024-03-01 10:00:00'", "'2024-03-01 10:00:00'"}};
    static const struct literal documents[] = {
        {"'{\"p\": 1}'", "'{\"p\":1}'"},        {"'{\"p\":1}'", "'{\"p\":1}'"},
        {"' { \"p\" : 2 } '", "'{\"p\":2}'"},   {"'{\"q\":\"\\u0061\"}'", "'{\"q\":\"a\"}'"},
        {"'{\"q\":\"a\"}'", "'{\"q\":\"a\"}'"}, {"'{\"q\": \"b\"}'", "'{\"q\":\"b\"}'"}};
    static const struct literal arrays[] = {{"'[\"a\", \"b\"]'", "'[\"a\",\"b\"]'"},
                                            {"'[\"a\",\"b\"]'", "'[\"a\",\"b\"]'"},
                                            {"'\"a\"'", "'[\"a\"]'"},
                                            {"'[ \"a\" ]'", "'[\"a\"]'"},
                                            {"'[\"b\"]'", "'[\"b\"]'"},
                                            {"'[\"\\u0062\"]'", "'[\"b\"]'"}};
    const struct literal *const lists[] = {booleans, instants, documents, arrays};
    struct literal literal = lists[strchr(OWN, name) - OWN][below(6)];

    return mode == FLEXIBLE ? (struct literal){literal.given, literal.given} : literal;
}

static const char *
plain_value(char name)
{
    switch (strchr("nu", name) != NULL ? letter_of("irsb") : name) {
    case 'r': return ONE_OF("1.0", "2.5", "0.0", "-1.5", "10.0", "1e300", "2");
    case 'b': return ONE_OF("x''", "x'31'", "x'61'", "x'7f'");
    case 's':
    case 'c':
        return ONE_OF("'a'", "'A'", "'a '", "'b'", "'B '", "'1'", "'01'", "'1.0'", "' 2'", "'10'",
                      "'2.5'", "'#'", "''", "'\xc3\xa9'", "'1e1'", "'-1'");
    default: return ONE_OF("0", "1", "2", "3", "10", "-1", "9007199254740993");
    }
}

/* `fits`: a column of kiln's type `name` can store it. */
static struct literal
literal_of(char name, bool fits)
{
    const char *text = "NULL";

    if (below(14) == 0)
        return (struct literal){text, text};
    if (!fits && below(3) == 0)
        text = below(8) == 0 && name != 'f' ? "'true'" : plain_value(letter_of("irsb"));
    else if (is_own(name))
        return spelling(name);
    else
        text = plain_value(name);
    return (struct literal){text, text};
}

static void
literal_add(struct literal literal)
{
    bool bound = below(4) == 0 && argument_count < PARAMETERS_MAX;

    if (bound)
        sqlite3_str_appendf(arguments, ", %s", literal.given);
    argument_count += bound;
    sqlite3_str_appendall(own, bound ? "?" : literal.given);
    sqlite3_str_appendall(model, literal.stored);
}

/* ---- conditions ------------------------------------------------------------------------------ */

static const char *
collation(char name)
{
    return is_own(name) || below(4) != 0
               ? ""
               : ONE_OF(" COLLATE NOCASE", " COLLATE NOCASE", " COLLATE RTRIM", " COLLATE BINARY");
}

/* The column that a comparison is about. */
static void
subject(char name)
{
    uint32_t form = below(16);

    if (form == 0)
        both("(x.%c)", name);
    else if (form == 1 && !is_own(name))
        both("+x.%c", name);
    else if (form == 2)
        both("(SELECT x.%c)", name);
    else if (form == 3 && strchr("sc", name) != NULL)
        both("lower(x.%c)", name);
    else if (form > 12 && !is_own(name))
        both("coalesce(x.%c, 1)", name);
    else
        both("x.%c%s", name, form == 4 ? collation(name) : "");
}

/* A column of the table `alias` that can be compared with the subject. */
static void
partner(const char *alias, char name)
{
    if (!is_own(name))
        both("%s.%c", alias, below(2) == 0 ? name : letter_of(PLAIN));
    else if (name == 'f' && below(3) == 0)
        both("%s.%c", alias, letter_of("irsnu"));
    else
        both("%s.%s%c", alias, below(2) == 0 ? "w" : "", name);
}

static void
operand(char name, bool joins)
{
    uint32_t form = below(14);

    if (joins && form < 5) {
        partner("z", name);
    } else if (form == 8 && (!is_own(name) || name == 'a')) {
        both("CAST(");
        literal_add(literal_of(name == 'a' ? 'i' : name, false));
        both(" AS %s)", ONE_OF("INTEGER", "TEXT", "REAL", "NUMERIC"));
    } else if (form == 9 || form == 10) {
        both(form == 9 ? "(SELECT " : "iif(x.k, ");
        literal_add(literal_of(name, false));
        both("%s%s)", collation(name), form == 9 ? "" : ", NULL");
    } else {
        literal_add(literal_of(name, false));
    }
    both("%s", below(3) == 0 ? collation(name) : "");
}

/* A query with one column for each name. */
static void
query(const char *names, const char *rest, bool collates)
{
    bool nested = below(6) == 0;

    both("(SELECT %s", nested ? "* FROM (SELECT " : "");
    for (const char *name = names; *name != '\0'; name++) {
        bool called = !is_own(*name) && below(6) == 0;
        both("%s%s", name > names ? ", " : "", called ? "coalesce(" : "");
        partner("q", *name);
        const char *collate = collation(*name);
        both("%s%s", collates ? collate : "", called ? ", NULL)" : "");
    }
    both(" FROM t%u q WHERE q.k %s%u%s%s)", below(2),
         rest[0] == '=' ? "= " : "% 4 = ", rest[0] == '=' ? 1 + below(ROWS) : below(4),
         rest[0] == 'c' ? " AND q.k <> x.k" : "", nested ? ")" : "");
}

static const char *
relation(void)
{
    return ONE_OF(" = ", " = ", " == ", " <> ", " != ", " < ", " <= ", " > ", " >= ", " IS ",
                  " IS NOT ");
}

static void
row_comparison(char name, bool joins)
{
    const char names[] = {name, column_any(), '\0'};
    uint32_t form = below(5);

    both("(x.%c, x.%c)", names[0], names[1]);
    if (form == 0 || form == 4) {
        const char *op = form == 0 ? relation() : ONE_OF(" IN ", " NOT IN ");

        both("%s", op);
        /* In an equality of rows, SQLite obeys the query's COLLATE only in some plans. */
        query(names, form == 0 ? "=" : "", form != 0 || strpbrk(op, "<>!N") != NULL);
        return;
    }
    both("%s(", form == 3 ? " IN (VALUES " : relation());
    for (uint32_t i = 0; i < 2; i++) {
        if (form == 3)
            literal_add(literal_of(names[i], false));
        else
            operand(names[i], joins);
        both(i == 0 ? ", " : form == 3 ? "))" : ")");
    }
}

static void
comparison(bool joins)
{
    char name = column_any();
    uint32_t form = below(20);

    if (form < 3) {
        operand(name, joins);
        both("%s", relation());
        subject(name);
    } else if (form < 5) {
        row_comparison(name, joins);
    } else if (form == 19 && below(2) == 0) {
        both("x.%c %s", name,
             ONE_OF("IS NULL", "NOT NULL", "IS NOT NULL", "LIKE 'a%'", "LIKE '1%'", "GLOB '1*'",
                    "LIKE '%.5'", "IS TRUE", "IS NOT FALSE"));
    } else if (form == 18) { /* SQLite may make it an IN */
        const char *same = collation(name);
        for (uint32_t i = 0, count = 2 + below(2); i < count; i++) {
            both("%sx.%c = ", i > 0 ? " OR " : "(", name);
            literal_add(literal_of(name, false));
            both("%s%s", below(4) != 0 ? same : collation(name), i + 1 == count ? ")" : "");
        }
    } else if (form == 5) {
        both("CASE x.%c WHEN ", name);
        operand(name, joins);
        both(" THEN 1 ELSE 0 END");
    } else if (form == 6) {
        literal_add(literal_of(name, false));
        both(" IN (SELECT q.%c%s FROM t%u q WHERE q.k < x.k)", name, collation(name), below(2));
    } else if (form < 10) {
        subject(name);
        both("%s", ONE_OF(" IN ", " IN ", " NOT IN "));
        query((const char[]){name, '\0'}, below(4) == 0 ? "c" : "", true);
    } else if (form < 12) {
        subject(name);
        both("%s", ONE_OF(" IN (", " NOT IN ("));
        for (uint32_t more = 2 + below(3); more > 0; more--) {
            literal_add(literal_of(name, false));
            both(more > 1 ? ", " : ")");
        }
    } else {
        subject(name);
        both("%s", form == 12 ? " BETWEEN " : relation());
        operand(name, joins);
        if (form == 12) {
            both(" AND ");
            operand(name, joins);
        }
    }
}

static void
condition(bool joins)
{
    uint32_t form = below(8);

    both("%s", form == 0 ? "NOT " : "");
    comparison(joins);
    if (form == 1 || form == 2) {
        both(form == 1 ? " AND " : " OR ");
        comparison(joins);
    }
}

/* ---- statements ------------------------------------------------------------------------------ */

static void
source(void)
{
    uint32_t form = below(10), table = below(2);

    if (form == 0)
        both("v%u x", table);
    else if (form == 1)
        both("(SELECT * FROM t%u LIMIT 100) x", table);
    else if (form == 2)
        both("(WITH m(" COLUMNS ") AS (SELECT * FROM v%u) SELECT * FROM m) AS x", table);
    else if (form == 3)
        both("(SELECT * FROM t0 UNION ALL SELECT * FROM t1) x");
    else
        both("t%u x", table);
}

static void
insert(uint32_t table, uint32_t key)
{
    both("INSERT OR REPLACE INTO t%u VALUES (%u", table, key);
    for (const char *name = &PLAIN OWN OWN[1]; *name != '\0'; name++) {
        both(", ");
        literal_add(literal_of(*name, mode != FLEXIBLE));
    }
    both(")");
}

/* Of two equal instants, SQLite may return either spelling.  So only the rows are counted. */
static void
compound(void)
{
    const char name = letter_of(OWN);
    const uint32_t column_first = below(2), form = below(3);

    both("SELECT count(*) FROM (");
    for (uint32_t i = 0; i < 2; i++) {
        both("%s", i == 1 ? ONE_OF(" UNION ", " INTERSECT ", " EXCEPT ") : "");
        if (i != column_first) {
            both("SELECT %c FROM t%u WHERE k %% 8 = %u", name, below(2), below(8));
        } else if (form == 0) {
            both("VALUES (");
            literal_add(spelling(name));
            both(")");
        } else {
            both(form == 1 ? "SELECT w%c FROM t%u" : "SELECT * FROM (SELECT w%c FROM t%u)", name,
                 below(2));
        }
    }
    both(")");
}

static void
statement(void)
{
    uint32_t form = below(20);

    if (form == 0) {
        insert(below(2), 1 + below(ROWS));
    } else if (form == 1) {
        both("UPDATE t%u AS x SET k = k WHERE ", below(2));
        condition(false);
    } else if (form == 19) {
        compound();
    } else if (form < 6) {
        both("SELECT x.k, z.k FROM ");
        source();
        both(" %s t%u z ON ",
             ONE_OF("JOIN", "LEFT JOIN", "LEFT JOIN", "CROSS JOIN", "RIGHT JOIN", "FULL JOIN"),
             below(2));
        condition(true);
        if (below(4) == 0) {
            both(" WHERE ");
            condition(true);
        }
    } else {
        both("SELECT x.k, %s", form < 9 ? "" : "x.");
        if (form < 9)
            condition(false);
        else
            both("%c", column_any());
        both(" FROM ");
        source();
        both(" WHERE ");
        condition(false);
    }
}

static const char *
renamed(const char *text)
{
    return keywords_put(text, PLAIN OWN, naming);
}

static void
both_run(void)
{
    char *select = sqlite3_mprintf("SELECT 0%s", sqlite3_str_value(arguments));
    sqlite3_stmt *bound_row;

    REQUIRE_EQ(sqlite3_prepare_v2(native, select, -1, &bound_row, NULL), SQLITE_OK);
    REQUIRE_EQ(sqlite3_step(bound_row), SQLITE_ROW);
    if (getenv("KILN_SQL_ROUND") != NULL)
        printf("%s; -- %s\n", renamed(sqlite3_str_value(own)), select);
    struct outcome got = kiln_run(sql, renamed(sqlite3_str_value(own)), bound_row, false);
    struct outcome wanted = native_run(native, renamed(sqlite3_str_value(model)), NULL, false);
    CHECK_MSG(got.refused || outcomes_agree(got, wanted),
              "statement %llu: %s -- %s\n  kiln: %llu rows, %s\n  model: %llu rows, %s",
              (unsigned long long)statement_count, renamed(sqlite3_str_value(own)), select,
              (unsigned long long)(got.rows + got.changes), got.failed ? kiln_sql_error(sql) : "ok",
              (unsigned long long)(wanted.rows + wanted.changes), wanted.failed ? "failed" : "ok");
    statement_count++;
    refusal_count += got.refused;
    failure_count += wanted.failed;
    row_count += got.rows;
    sqlite3_finalize(bound_row);
    sqlite3_free(select);
    sqlite3_str_reset(own);
    sqlite3_str_reset(model);
    sqlite3_str_reset(arguments);
    argument_count = 0;
}

/* Takes over a text from sqlite3_mprintf. */
static void
define(kiln_sql *session, char *text)
{
    if (session != NULL)
        REQUIRE_MSG(kiln_sql_exec(session, renamed(text)) == KILN_OK, "%s: %s", text,
                    kiln_sql_error(session));
    else
        REQUIRE_EQ(sqlite3_exec(native, renamed(text), NULL, NULL, NULL), SQLITE_OK);
    sqlite3_free(text);
}

static void
tables_create(kiln_sql *session)
{
    static const char table[] =
        "CREATE TABLE t%u(k INTEGER PRIMARY KEY, i INT, r REAL, s TEXT, c TEXT COLLATE NOCASE, "
        "b BLOB, n NUMERIC, u, f BOOLEAN, a %s, j DOCUMENT, y TEXT ARRAY, wf, wa, wj, wy);"
        "CREATE VIEW v%u AS SELECT * FROM t%u WHERE k > 0";

    for (uint32_t t = 0; t < 2; t++) {
        define(session, sqlite3_mprintf(table, t, "INSTANT", t, t));
        define(NULL, sqlite3_mprintf(table, t, mode == FLEXIBLE ? "INSTANT" : "TEXT", t, t));
        /* A document with a key that the table has never had is compared as it is. */
        define(session, sqlite3_mprintf("INSERT INTO t%u(j) VALUES ('{\"p\":1,\"q\":\"a\"}');"
                                        "DELETE FROM t%u",
                                        t, t));
    }
    for (uint32_t n = below(10); n > 0; n--) {
        const char *key =
            ONE_OF("i", "r", "s", "s", "c", "b", "n", "u", "f", "a", "s, i", "u, s",
                   "s COLLATE NOCASE", "c COLLATE BINARY", "lower(s)", "lower(c)", "coalesce(u, 1)",
                   "coalesce(s, 1)", "coalesce(i, 1)", "coalesce(c, 1)", "coalesce(n, 1)");
        define(session, sqlite3_mprintf("CREATE INDEX n%u ON t%u(%s)", n, below(2), key));
    }
}

static void
round_run(void)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_MEMORY};
    kiln_sql_options types = {.size = sizeof(types)};
    kiln_sql *session;
    kiln_db *db;

    REQUIRE_EQ(kiln_open(NULL, &options, &db), KILN_OK);
    REQUIRE_EQ(kiln_sql_open(db, &types, &session), KILN_OK);
    REQUIRE_EQ(sqlite3_open(":memory:", &native), SQLITE_OK);
    define(NULL, sqlite3_mprintf("PRAGMA automatic_index = OFF"));
    define(session, sqlite3_mprintf("PRAGMA flexible_types = %d", mode == FLEXIBLE));
    tables_create(session);
    sql = session;
    for (uint32_t i = 0; i < ROUND_STATEMENTS; i++) {
        if (i < 2 * ROWS)
            insert(i % 2, 1 + i / 2);
        else
            statement();
        both_run();
    }
    kiln_sql_close(session);
    sqlite3_close(native);
    CHECK_EQ(kiln_close(db), KILN_OK);
}

static void
comparisons_give_the_results_of_native_tables(void)
{
    static const enum mode modes[] = {STRICT, FLEXIBLE, STRICT, STRICT, STRICT, STRICT};
    const char *only = getenv("KILN_SQL_ROUND");
    uint64_t rounds = test_rounds(getenv("KILN_TEST_LONG") != NULL ? LONG_ROUNDS : QUICK_ROUNDS);

    own = sqlite3_str_new(NULL);
    model = sqlite3_str_new(NULL);
    arguments = sqlite3_str_new(NULL);
    for (uint64_t round = 0; round < rounds; round++) {
        generator = test_random();
        mode = modes[round % (sizeof(modes) / sizeof(*modes))];
        naming = round % 5 != 0 ? round : 0;
        statement_count = round * ROUND_STATEMENTS;
        if (only == NULL || strtoull(only, NULL, 10) == round)
            round_run();
        if (round % 100 == 99) { /* the runner ends a test that is silent for long */
            printf("    %llu statements\n", (unsigned long long)statement_count);
            (void)fflush(stdout);
        }
    }
    sqlite3_free(sqlite3_str_finish(own));
    sqlite3_free(sqlite3_str_finish(model));
    sqlite3_free(sqlite3_str_finish(arguments));
    printf("    %llu statements, %llu refused by kiln, %llu by both, %llu rows\n",
           (unsigned long long)statement_count, (unsigned long long)refusal_count,
           (unsigned long long)failure_count, (unsigned long long)row_count);
    CHECK(refusal_count + failure_count < statement_count / 10 && row_count > ROUND_STATEMENTS);
}

TEST_MAIN("sql_comparisons", TEST(comparisons_give_the_results_of_native_tables))
