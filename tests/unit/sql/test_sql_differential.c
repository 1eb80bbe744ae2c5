/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/sql/test_sql_differential.c -- generated statements give the same results on kiln and
 * on native STRICT tables: the same rows, the same count of changes, and success or failure alike.
 *
 * The statements avoid what SQL leaves open: rows are compared as a multiset unless the ORDER BY
 * names every column, and no change depends on the order of rows.  KILN_TEST_LONG=1 runs 200,000.
 * Each thousand is a round on new databases; KILN_SQL_ROUND=n runs and prints only round n, from 0.
 * In three rounds of four, the columns have keywords as names.
 *
 * The statements of shapes.txt also have their costs compared.  kiln's is the number of records and
 * index entries that its queries read.  SQLite counts no rows, so its cost is the steps of its
 * virtual machine, which needs at least one for each row.
 */
#include <stdlib.h>

#include "kiln_query.h"
#include "tests/unit/sql/sql_comparing.h"

enum { ROUND_STATEMENTS = 1000, QUICK_ROUNDS = 3, LONG_ROUNDS = 200 };

static sqlite3_str *out;
static sqlite3_str *arguments;  /* of the parameters, each after a comma */
static sqlite3_stmt *bound_row; /* 0, and then their values; NULL: there are none */
static bool sorting;            /* the statement orders or groups */
static bool descends; /* an index does; SQLite's own IN then overlooks the nulls of its column */
static struct {
    uint32_t table;
    char column; /* 0: it is not the WHERE of an UPDATE */
} assigned;
static sqlite3 *native;
static kiln_sql *sql;
static uint64_t statement_count, failure_count, row_count;
static int key_min;     /* of new rows.  While all keys are positive, they are the record ids */
static uint64_t naming; /* for keywords_put */

/* ---- generating ------------------------------------------------------------------------------ */

static void
text(const char *piece)
{
    sqlite3_str_appendall(out, piece);
}

static void
value(char type)
{
    if (below(12) == 0) {
        text("NULL");
    } else if (below(25) == 0) {
        text(ONE_OF("9223372036854775807", "-9223372036854775807", "9007199254740993", "1e300",
                    "9007199254740992.0", "'3'", "' 4 '", "'2.0'", "2.0", "''", "x''", "'1e1'"));
    } else if (type == 'r') {
        sqlite3_str_appendf(out, "%.2f", ((double)below(60) - 10) / 4);
    } else if (type == 'b') {
        text(ONE_OF("x'00'", "x'0000'", "x'61'", "x'ff'", "x'6162'"));
    } else if (type != 's' && type != 'c') {
        sqlite3_str_appendf(out, "%d", (int)below(type == 'k' ? 300 : 16) - 3);
    } else if (below(30) == 0) { /* longer than an index key */
        sqlite3_str_appendf(out, "(printf('%%.1200c', 'a') || %u)", below(4));
    } else {
        text(ONE_OF("'a'", "'A'", "'ab'", "'aB'", "'b'", "'b '", "'\xc3\xa9'", "'1'", "'01'",
                    "'1.0'", "'10'", "'2'", "'0.25'", "'z'"));
    }
}

/* A column is named by one letter, which also stands for its type. */
static char
column_any(void)
{
    return "kuiijjrrssbc"[below(12)];
}

static void
column(const char *alias, char name)
{
    sqlite3_str_appendf(out, "%s.%c", alias, name);
}

/* Mostly of the column's type, sometimes of another, and sometimes not a literal. */
static void
operand(char name)
{
    uint32_t form = below(12);

    text(form == 0 ? "(SELECT " : form == 1 ? "CAST(" : form == 2 ? "coalesce(NULL, " : "");
    value(below(6) == 0 ? column_any() : name);
    /* SQLite takes a column that equals a value for constant, and does not sort by it, although
     * both '1' and '01' equal CAST(1 AS INTEGER). */
    if (form == 1)
        text(sorting && strchr("sc", name) != NULL ? " AS TEXT"
                                                   : ONE_OF(" AS INTEGER", " AS TEXT", " AS REAL"));
    text(form <= 2 ? ")" : "");
}

/* SQLite runs a subquery at its first use, and so may see rows that the UPDATE has changed. */
static uint32_t
subquery_table(char name)
{
    const uint32_t table = below(2);

    return assigned.column == name || assigned.column == 'j' ? 1 - assigned.table : table;
}

static void
comparison(const char *alias)
{
    char name = column_any();
    uint32_t form = below(16);

    column(alias, name);
    if (form < 10) {
        text(ONE_OF(" = ", " = ", " = ", " < ", " <= ", " > ", " >= ", " <> ", " IS ", " IS NOT "));
        operand(name);
        text(below(20) == 0 ? ONE_OF(" COLLATE NOCASE", " COLLATE BINARY") : "");
    } else if (form == 10) {
        text(ONE_OF(" IS NULL", " IS NOT NULL"));
    } else if (form == 11) {
        text(" BETWEEN ");
        operand(name);
        text(" AND ");
        operand(name);
    } else if (form == 12 &&
               name != 'k') { /* SQLite 3.40 loses rows of a LEFT JOIN on rowid LIKE */
        text(ONE_OF(" GLOB 'a*'", " LIKE 'a%'", " LIKE '%B'", " GLOB '1*'"));
    } else if (form <= 13 && !descends && below(2) == 0) {
        text(ONE_OF(" IN", " NOT IN"));
        sqlite3_str_appendf(out, " (SELECT %c FROM t%u)", name == 'u' ? 'k' : name,
                            subquery_table(name));
    } else if (form <= 13) {
        sqlite3_str_appendf(out, " IN (SELECT %c FROM t%u WHERE j < 2)", name,
                            subquery_table(name));
    } else {
        text(ONE_OF(" IN (", " IN (", " NOT IN ("));
        for (uint32_t more = 1 + below(4); more > 0; more--) {
            value(below(8) == 0 ? column_any() : name);
            text(more > 1 ? ", " : ", -99)");
        }
    }
}

static void
condition(const char *alias)
{
    for (uint32_t more = below(2) + below(2); true; more--) {
        uint32_t form = below(8);
        text(form == 0 ? "NOT (" : "(");
        comparison(alias);
        if (form <= 1) {
            text(" OR ");
            comparison(alias);
        }
        text(more > 0 ? ") AND " : ")");
        if (more == 0)
            break;
    }
}

static void
from_where(void)
{
    sqlite3_str_appendf(out, " FROM t%u x", below(2));
    if (below(6) != 0) {
        text(" WHERE ");
        condition("x");
    }
}

/* Values of column c that compare equal differ in case, so it is never a key or an extreme. */
static char
column_plain(void)
{
    return "kuiijjrrssb"[below(11)];
}

static void
ordered_select(void)
{
    uint32_t count = 1 + below(3);

    text(below(6) == 0 ? "SELECT DISTINCT " : "SELECT ");
    for (uint32_t i = 0; i < count; i++)
        sqlite3_str_appendf(out, "%s%c", i > 0 ? ", " : "", column_plain());
    from_where();
    for (uint32_t i = 0; i < count; i++)
        sqlite3_str_appendf(
            out, "%s%u%s", i > 0 ? ", " : " ORDER BY ", i + 1,
            ONE_OF("", "", "", " DESC", " DESC", " NULLS LAST", " DESC NULLS FIRST"));
    if (below(3) != 0)
        sqlite3_str_appendf(out, " LIMIT %u", below(30));
    else
        return;
    if (below(3) == 0)
        sqlite3_str_appendf(out, " OFFSET %u", below(90));
}

static void
key_value(char name)
{
    value(below(10) == 0 ? column_any() : name);
}

/* The condition of paging by key.  Mostly, both comparisons of the first column have one value. */
static void
page_condition(const char *keys, const char *direction)
{
    const char *usual = direction[0] == '\0' ? ">" : "<";
    const char *op = below(8) == 0 ? ONE_OF("<=", ">=", "<", ">") : usual;

    if (below(2) == 0) {
        sqlite3_str_appendf(out, "(x.%c, x.%c) %s (", keys[0], keys[1], op);
        key_value(keys[0]);
        text(", ");
    } else {
        sqlite3_str_appendf(out, "(x.%c %s ", keys[0], op);
        const struct ftk_random same = generator;
        key_value(keys[0]);
        generator = below(6) != 0 ? same : generator;
        sqlite3_str_appendf(out, " OR x.%c = ", keys[0]);
        key_value(keys[0]);
        sqlite3_str_appendf(out, " AND x.%c %s ", keys[1], below(4) == 0 ? "<" : op);
    }
    key_value(keys[1]);
    text(") AND ");
}

/* The first rows of an order that an index may give, for each of some values or through a join. */
static void
page_select(void)
{
    const char *keys = ONE_OF("ij", "ji", "is", "si", "sj", "jr", "ri", "ub", "ik", "jk", "ki");
    const bool joins = below(4) == 0, is_list = below(3) == 0;
    const char *direction = ONE_OF("", " DESC");

    sqlite3_str_appendf(out, "SELECT x.%c, x.k%s FROM t%u x", keys[1],
                        joins ? ", y.s" : ONE_OF("", ", c"), below(2));
    if (joins)
        text(ONE_OF(" JOIN t1 y ON y.k = x.i", " INNER JOIN t0 y ON (x.j = y.u)",
                    " LEFT JOIN t0 y ON y.k = x.u JOIN t1 z ON z.k = x.j"));
    text(" WHERE ");
    if (is_list) {
        sqlite3_str_appendf(out, "x.%c IN (", keys[0]);
        for (uint32_t more = 1 + below(5); more > 0; more--) {
            value(keys[0]);
            text(more > 1 ? ", " : ") AND ");
        }
    } else if (below(2) == 0) {
        page_condition(keys, direction);
    }
    if (below(3) == 0)
        condition("x");
    else
        text("1");
    text(" ORDER BY ");
    for (const char *key = keys + is_list; *key != '\0'; key++) {
        direction = below(6) == 0 ? ONE_OF("", " DESC") : direction;
        sqlite3_str_appendf(out, key > keys && below(3) == 0 ? "1" : "x.%c", *key);
        sqlite3_str_appendf(out, "%s%s, ", direction, ONE_OF("", " NULLS FIRST", " NULLS LAST"));
    }
    sqlite3_str_appendf(out, "x.k%s LIMIT %u OFFSET %u", direction, 1 + below(6), below(4));
}

static bool
grouped_select(void)
{
    char first = column_plain(), second = column_plain();
    bool ordered = below(2) == 0;

    if (below(4) == 0) { /* the first groups, also of a column with a collation */
        sqlite3_str_appendf(out, "SELECT %c, lower(c), count(*)", first);
        from_where();
        sqlite3_str_appendf(out, " GROUP BY %c, c ORDER BY %c, 2 LIMIT %u", first, first, below(9));
        return true;
    }
    sqlite3_str_appendf(out, "SELECT %c, %c, count(*), count(%c), max(%c), sum(i %% 100)", first,
                        second, column_any(), column_plain());
    from_where();
    sqlite3_str_appendf(out, " GROUP BY 1, 2%s", ONE_OF("", "", " HAVING count(*) > 1"));
    text(ordered ? ONE_OF(" ORDER BY 1, 2", " ORDER BY 1 DESC, 2", " ORDER BY 2, 1 DESC") : "");
    return ordered;
}

static void
join_select(void)
{
    char left = column_any();
    char right = below(3) == 0 ? column_any() : left;
    uint32_t form = below(5);

    if (form == 0) {
        sqlite3_str_appendf(out, "SELECT k, (SELECT count(*) FROM t%u y WHERE ", below(2));
    } else {
        text(ONE_OF("SELECT x.k, y.k, y.s", "SELECT count(*)", "SELECT count(y.r), sum(x.k % 9)"));
        sqlite3_str_appendf(out, " FROM t%u x", below(2));
        sqlite3_str_appendf(out, " %s t%u y ON ", ONE_OF("JOIN", "LEFT JOIN", "CROSS JOIN"), 1u);
    }
    column("y", right);
    text(ONE_OF(" = ", " = ", " = ", " = ", " IS "));
    column("x", left);
    text(below(4) == 0 ? ONE_OF(" AND y.j = x.j", " AND y.i > x.j", " AND y.s <= x.s") : "");
    if (below(2) == 0) {
        text(" AND ");
        condition("y");
    }
    if (form == 0) {
        text(")");
        from_where();
        return;
    }
    const bool has_third = below(4) == 0;

    if (has_third)
        text(ONE_OF(" LEFT JOIN t0 z ON z.k = y.i", " JOIN t0 z ON z.u = y.j",
                    " LEFT JOIN t0 z ON z.u IS y.u", " LEFT JOIN t0 z ON z.k = x.j AND y.i > 2"));
    if (below(3) != 0) {
        text(" WHERE ");
        condition(has_third ? ONE_OF("y", "z") : ONE_OF("x", "y"));
    }
}

static void
insert(void)
{
    const char *conflict = ONE_OF("", "", "OR IGNORE", "OR REPLACE", "OR FAIL");
    const char *names = ONE_OF("kuijrsbc", "kuijrsbc", "isrc", "kjs");

    sqlite3_str_appendf(out, "INSERT %s INTO t%u(", conflict, below(2));
    for (const char *name = names; *name != '\0'; name++)
        sqlite3_str_appendf(out, "%c%s", *name, name[1] != '\0' ? ", " : ") VALUES ");
    for (uint32_t rows = below(2) == 0 ? 1 : 1 + below(6); rows > 0; rows--) {
        for (const char *name = names; *name != '\0'; name++) {
            text(name == names ? "(" : ", ");
            /* After the highest key SQLite chooses at random, and it keeps earlier rows of a failed
             * statement if only a type is wrong. */
            if (*name == 'k' || *name == 'u')
                sqlite3_str_appendf(out, below(9) == 0 ? "NULL" : "%d", (int)below(300) + key_min);
            else if (conflict[0] != '\0' && strchr("ijrb", *name) != NULL)
                sqlite3_str_appendf(out, *name == 'b' ? "x'%02x'" : "%u", below(14));
            else if (conflict[0] != '\0')
                text(ONE_OF("'a'", "'B'", "'1'", "NULL"));
            else
                value(*name);
        }
        text(rows > 1 ? "), " : ")");
    }
}

static void
change(void)
{
    char name = "ijrsbc"[below(6)];
    uint32_t form = below(8), table = below(2), key = below(300);

    if (form == 0) {
        sqlite3_str_appendf(out, "DELETE FROM t%u AS x WHERE k %% 5 = 0 AND ", table);
        condition("x");
    } else if (form == 1) {
        sqlite3_str_appendf(out, "DELETE FROM t%u WHERE k = %u%s", table, key,
                            key_min > 0 ? ONE_OF("", " OR k < 1") : "");
    } else if (form == 2) {
        sqlite3_str_appendf(out, "UPDATE %s t%u", ONE_OF("", "OR REPLACE", "OR IGNORE"), table);
        sqlite3_str_appendf(out, " SET %s", ONE_OF("k", "u"));
        sqlite3_str_appendf(out, " = %u WHERE k = %u", below(300), key);
    } else if (form == 3) {
        sqlite3_str_appendf(
            out,
            "INSERT OR IGNORE INTO t%u(k, i, j, s) SELECT k + %u, i, j, s FROM t%u x "
            "WHERE k < 100 AND k %% 3 = 0 AND ",
            table, key % 200, below(2));
        condition("x");
        text(" ORDER BY k");
    } else {
        sqlite3_str_appendf(out, "UPDATE t%u AS x SET %c = ", table, name);
        if (form == 4)
            text(ONE_OF("i % 7 + 1", "j - 1", "s", "r", "(SELECT count(*) FROM t0 WHERE u = x.i)"));
        else
            value(name);
        text(" WHERE k % 4 = 1 AND ");
        assigned.table = table;
        assigned.column = name;
        condition("x");
        assigned.column = 0;
    }
}

/* Mostly of the pattern in sql_direct.c.  Returns whether the order of the rows is determined. */
static bool
simple_select(void)
{
    char first = column_plain(), second = column_plain();
    bool ordered = below(2) == 0;

    if (ordered && below(4) == 0) /* each name in ORDER BY then means the other column */
        sqlite3_str_appendf(out, "SELECT %c AS %c, %c AS %c", first, second, second, first);
    else if (ordered)
        sqlite3_str_appendf(out, "SELECT %c, \"%c\"", first, second);
    else
        text(ONE_OF("SELECT *", "SELECT c, k", "SELECT count(*)", "SELECT 'k'", "SELECT k u",
                    "SELECT k AS u, i AS j", "SELECT DISTINCT i", "SELECT NULL"));
    sqlite3_str_appendf(out, " FROM t%u%s", below(2), ONE_OF("", "", " x", " AS x"));
    uint32_t parameters = 0;
    for (uint32_t i = 0, count = below(3); i < count; i++) {
        char name = column_any();
        text(i == 0 ? " WHERE " : below(10) == 0 ? " OR " : " AND ");
        bool enclosed = below(4) == 0;
        sqlite3_str_appendf(out, "%s%c %s ", enclosed ? "(" : "", name,
                            ONE_OF("=", "=", "<", "<=", ">", ">=", "<>"));
        bool bound = below(2) == 0;
        sqlite3_str *statement_text = out;
        if (bound) {
            uint32_t form = below(3);
            sqlite3_str_appendf(out, form == 0 ? "?" : form == 1 ? "?%u" : ":p%u", ++parameters);
            out = arguments;
            text(", ");
        }
        value(below(8) == 0 ? column_any() : name);
        out = statement_text;
        text(enclosed ? ")" : "");
    }
    if (ordered) {
        sqlite3_str_appendf(out, " ORDER BY %c%s", first, ONE_OF("", " ASC", " DESC"));
        sqlite3_str_appendf(out, ", %c%s", second, ONE_OF("", " DESC"));
        sqlite3_str_appendf(out, " LIMIT %u", below(80));
        if (below(3) == 0)
            sqlite3_str_appendf(out, " OFFSET %u", below(9));
    }
    return ordered;
}

/* Column e is there only at times, and shows in SELECT *. */
static void
definition(void)
{
    uint32_t form = below(8), table = below(2), index = below(6);

    if (form < 4) {
        char first = column_plain(), second = column_plain();
        sqlite3_str_appendf(out, "CREATE INDEX n%u ON t%u(%c", index, table, first);
        text(ONE_OF("", "", " DESC"));
        const bool has_second = below(2) == 0;
        if (has_second)
            sqlite3_str_appendf(out, ", %c", second);
        text(has_second && below(3) == 0 ? " DESC)" : ")");
    } else if (form < 6) {
        sqlite3_str_appendf(out, "DROP INDEX n%u", index);
    } else {
        sqlite3_str_appendf(out, "ALTER TABLE t%u %s", table,
                            ONE_OF("ADD e INT", "ADD e TEXT DEFAULT 'e'",
                                   "ADD e INT NOT NULL DEFAULT -1", "ADD e REAL DEFAULT NULL",
                                   "DROP e", "DROP f", "RENAME e TO f"));
    }
}

/* Returns whether the order of the rows is determined. */
static bool
statement(void)
{
    uint32_t form = below(140);

    sorting = form < 25 || form >= 125;
    if (form >= 125) {
        page_select();
        return true;
    }
    if (form >= 100)
        return simple_select();
    if (form < 15) {
        ordered_select();
        return true;
    }
    if (form < 25)
        return grouped_select();
    if (form < 45) {
        text(ONE_OF("SELECT *", "SELECT k", "SELECT count(*)", "SELECT min(i), max(s)",
                    "SELECT max(r)", "SELECT 1", "SELECT count(DISTINCT j)", "SELECT min(k)",
                    "SELECT k, length(b), typeof(b), s IS NULL"));
        from_where();
    } else if (form < 57) {
        join_select();
    } else if (form < 75) {
        insert();
    } else if (form < 89) {
        change();
    } else if (form < 93) {
        definition();
    } else {
        text(ONE_OF("BEGIN", "BEGIN IMMEDIATE", "COMMIT", "COMMIT", "ROLLBACK", "SAVEPOINT a",
                    "SAVEPOINT b", "RELEASE a", "RELEASE b", "ROLLBACK TO a", "ROLLBACK TO b"));
    }
    return false;
}

/* ---- comparing ------------------------------------------------------------------------------- */

static void
both_run(const char *statement_text, bool ordered)
{
    descends |= sqlite3_strglob("CREATE INDEX*DESC*", statement_text) == 0;
    statement_text = keywords_put(statement_text, "kuijrsbc", naming);
    struct outcome got = kiln_run(sql, statement_text, bound_row, ordered);
    struct outcome wanted = native_run(native, statement_text, bound_row, ordered);

    if (getenv("KILN_SQL_ROUND") != NULL)
        printf("%s;\n", statement_text);
    REQUIRE_MSG(
        outcomes_agree(got, wanted),
        "statement %llu: %s\n  kiln: %llu rows, %s\n"
        "  native: %llu rows, %s",
        (unsigned long long)statement_count, statement_text,
        (unsigned long long)(got.rows + got.changes), got.failed ? kiln_sql_error(sql) : "ok",
        (unsigned long long)(wanted.rows + wanted.changes), wanted.failed ? "failed" : "ok");
    failure_count += got.failed;
    row_count += got.rows;
}

/* SQLite 3.40 makes an IN of `s = 'a' COLLATE NOCASE OR s = 'b'`, and loses that collation. */
static bool
may_lose_collation(const char *statement_text)
{
    return sqlite3_libversion_number() < 3041000 &&
           (sqlite3_strglob("*.[sc] = * COLLATE * OR ?.[sc] = *", statement_text) == 0 ||
            sqlite3_strglob("*.[sc] = * OR ?.[sc] = * COLLATE *", statement_text) == 0);
}

static void
round_run(void)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_MEMORY};
    kiln_db *db;

    REQUIRE_EQ(kiln_open(NULL, &options, &db), KILN_OK);
    REQUIRE_EQ(kiln_sql_open(db, NULL, &sql), KILN_OK);
    REQUIRE_EQ(sqlite3_open(":memory:", &native), SQLITE_OK);
    both_run("CREATE TABLE t0(k INTEGER PRIMARY KEY, u INT UNIQUE, i INT, j INT, r REAL, s TEXT, "
             "b BLOB, c TEXT COLLATE NOCASE) STRICT",
             false);
    both_run(
        "CREATE TABLE t1(k INTEGER PRIMARY KEY, u INT UNIQUE, i INT DEFAULT 1, j INT CHECK "
        "(j <> 11), r REAL, s TEXT NOT NULL DEFAULT 'd', b BLOB, c TEXT COLLATE NOCASE) STRICT",
        false);
    for (uint32_t i = below(4); i > 0; i--) {
        sqlite3_str_reset(out);
        sqlite3_str_appendf(out, "CREATE INDEX n%u ON t%u(%s)", i, below(2),
                            ONE_OF("i, j", "j, i DESC", "i DESC, s", "s, i", "j, r", "r", "i"));
        both_run(sqlite3_str_value(out), false);
    }
    for (uint32_t i = 0; i < ROUND_STATEMENTS; i++, statement_count++) {
        sqlite3_str_reset(out);
        bool ordered = false;
        if (i < 100)
            insert();
        else
            ordered = statement();
        if (sqlite3_str_length(arguments) > 0) {
            char *select = sqlite3_mprintf("SELECT 0%s", sqlite3_str_value(arguments));
            REQUIRE_EQ(sqlite3_prepare_v2(native, select, -1, &bound_row, NULL), SQLITE_OK);
            REQUIRE_EQ(sqlite3_step(bound_row), SQLITE_ROW);
            sqlite3_str_appendf(out, " /* %s */", select);
            sqlite3_free(select);
        }
        if (!may_lose_collation(sqlite3_str_value(out)))
            both_run(sqlite3_str_value(out), ordered);
        sqlite3_finalize(bound_row);
        bound_row = NULL;
        sqlite3_str_reset(arguments);
    }
    both_run("SELECT * FROM t0", false);
    both_run("SELECT * FROM t1", false);
    kiln_sql_close(sql);
    sqlite3_close(native);
    CHECK_EQ(kiln_close(db), KILN_OK);
}

static void
results_are_those_of_native_tables(void)
{
    const char *only = getenv("KILN_SQL_ROUND");

    out = sqlite3_str_new(NULL);
    arguments = sqlite3_str_new(NULL);
    uint64_t rounds = test_rounds(getenv("KILN_TEST_LONG") != NULL ? LONG_ROUNDS : QUICK_ROUNDS);
    for (uint64_t round = 0; round < rounds; round++) {
        generator = test_random();
        naming = round % 4 != 0 ? round : 0;
        descends = false;
        key_min = round % 3 == 1 ? -3 : 1;
        statement_count = round * ROUND_STATEMENTS;
        if (only == NULL || strtoull(only, NULL, 10) == round)
            round_run();
    }
    naming = 0;
    sqlite3_free(sqlite3_str_finish(out));
    sqlite3_free(sqlite3_str_finish(arguments));
    printf("    %llu statements, %llu refused by both, %llu rows\n",
           (unsigned long long)statement_count, (unsigned long long)failure_count,
           (unsigned long long)row_count);
    CHECK(failure_count < statement_count / 3 && row_count > statement_count);
}

/* ---- costs ----------------------------------------------------------------------------------- */

enum { SHAPES_MAX = 200, SMALL_ROWS = 20, LARGE_ROWS = 4000, SHAPE_RUNS = 3 };
enum { READS_PER_STEP = 2, SPARE_READS = 200 }; /* kiln reads an entry and then its record */

struct shape {
    char line[512];
    const char *name, *text, *values;
    kiln_sql_statement *own;
    sqlite3_stmt *peer;
};

static uint64_t read_count;

kiln_status __real_kiln_query_next(kiln_query *, kiln_txn *, uint32_t, kiln_rows *);
kiln_status __wrap_kiln_query_next(kiln_query *, kiln_txn *, uint32_t, kiln_rows *);

kiln_status
__wrap_kiln_query_next(kiln_query *query, kiln_txn *txn, uint32_t row_max, kiln_rows *rows_out)
{
    kiln_query_stat before = {.size = sizeof(before)}, after = before;

    REQUIRE_OK(kiln_query_stat_get(query, &before));
    const kiln_status rc = __real_kiln_query_next(query, txn, row_max, rows_out);
    REQUIRE_OK(kiln_query_stat_get(query, &after));
    read_count +=
        after.entries_read + after.records_read - before.entries_read - before.records_read;
    return rc;
}

static uint32_t
shapes_read(struct shape *shapes)
{
    char *path = sqlite3_mprintf("%s/tests/unit/sql/shapes.txt", getenv("KILN_SRC"));
    FILE *file = fopen(path, "r");
    struct shape *shape = shapes;

    REQUIRE(file != NULL);
    while (fgets(shape->line, sizeof(shape->line), file) != NULL) {
        char *colon = strstr(shape->line, ": "), *dashes = strstr(shape->line, " -- ");

        if (shape->line[0] == '#' || colon == NULL)
            continue;
        *colon = '\0';
        if (dashes != NULL)
            *dashes = '\0';
        shape->name = shape->line;
        shape->text = colon + 2;
        shape->values = dashes != NULL ? dashes + 4 : NULL;
        REQUIRE(++shape < shapes + SHAPES_MAX);
    }
    (void)fclose(file);
    sqlite3_free(path);
    return (uint32_t)(shape - shapes);
}

/* Runs the kept statements of both sides, and returns whether kiln's cost is within the bound. */
static bool
shape_run(struct shape *shape, const char *values, uint32_t rows)
{
    char *select = sqlite3_mprintf("SELECT %s FROM (SELECT %u AS n, %u AS r)",
                                   values != NULL ? values : "0", rows, 1 + below(rows));
    struct outcome got = {0}, wanted = {0};
    kiln_datum data[PARAMETERS_MAX] = {{0}};
    const kiln_datum *row;
    kiln_status rc;

    if (shape->own == NULL) {
        REQUIRE_OK(kiln_sql_prepare(sql, shape->text, strlen(shape->text), NULL, &shape->own));
        REQUIRE_EQ(sqlite3_prepare_v2(native, shape->text, -1, &shape->peer, NULL), SQLITE_OK);
    }
    REQUIRE_EQ(sqlite3_prepare_v2(native, select, -1, &bound_row, NULL), SQLITE_OK);
    REQUIRE_EQ(sqlite3_step(bound_row), SQLITE_ROW);
    for (int i = 0; i < sqlite3_bind_parameter_count(shape->peer); i++) {
        data[i] = native_value(bound_row, i);
        sqlite3_bind_value(shape->peer, i + 1, sqlite3_column_value(bound_row, i));
    }
    read_count = 0;
    rc = kiln_sql_start(shape->own, data, kiln_sql_parameter_count(shape->own));
    while (rc == KILN_OK && (rc = kiln_sql_step(shape->own, &row)) == KILN_OK)
        row_add(&got, row, kiln_sql_column_count(shape->own), false);
    sqlite3_finalize(bound_row);
    bound_row = NULL;
    sqlite3_free(select);
    while (sqlite3_step(shape->peer) == SQLITE_ROW) {
        for (int i = 0; i < sqlite3_column_count(shape->peer); i++)
            data[i] = native_value(shape->peer, i);
        row_add(&wanted, data, (uint32_t)sqlite3_column_count(shape->peer), false);
    }
    REQUIRE_MSG(sqlite3_reset(shape->peer) == SQLITE_OK && rc == KILN_NOTFOUND &&
                    outcomes_agree(got, wanted),
                "%s: the results differ; %s", shape->name, kiln_sql_error(sql));
    const int steps = sqlite3_stmt_status(shape->peer, SQLITE_STMTSTATUS_VM_STEP, 1);
    const bool is_bounded = read_count <= READS_PER_STEP * (uint64_t)steps + SPARE_READS;

    if (!is_bounded || getenv("KILN_SQL_COSTS") != NULL)
        printf("    %s: %llu reads, %d steps, %u rows\n", shape->name,
               (unsigned long long)read_count, steps, rows);
    return is_bounded;
}

/* A shape may be slow once, because that is how a statement notices that its table has grown. */
static void
shapes_run(struct shape *shapes, uint32_t count, uint32_t old_rows, uint32_t rows)
{
    char range[32];

    (void)snprintf(range, sizeof(range), "%u, %u", old_rows + 1, rows);
    for (struct shape *shape = shapes; shape < shapes + count; shape++) {
        const bool runs_once = shape->values == NULL && strchr("SW", shape->text[0]) == NULL;

        if (strcmp(shape->name, "table") == 0) {
            if (old_rows == 0)
                both_run(shape->text, false);
        } else if (strcmp(shape->name, "rows") == 0) {
            (void)shape_run(shape, range, rows);
        } else if (old_rows == 0) {
            if (strchr("SW", shape->text[0]) != NULL)
                (void)shape_run(shape, shape->values, rows);
        } else {
            for (int run = 0; run < (runs_once ? 1 : SHAPE_RUNS); run++)
                CHECK_MSG(shape_run(shape, shape->values, rows) || (run == 0 && !runs_once),
                          "%s reads too much", shape->name);
        }
    }
}

static void
costs_compare(const char *dialect)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_MEMORY};
    kiln_sql_options sql_options = {.size = sizeof(sql_options)};
    static struct shape shapes[SHAPES_MAX];

    memset(shapes, 0, sizeof(shapes));
    const uint32_t count = shapes_read(shapes);
    kiln_db *db;

    REQUIRE(count > 100);
    ftk_random_seed(&generator, 1);
    REQUIRE_OK(kiln_open(NULL, &options, &db));
    REQUIRE_OK(kiln_sql_open(db, &sql_options, &sql));
    REQUIRE_OK(kiln_sql_exec(sql, dialect));
    REQUIRE_EQ(sqlite3_open(":memory:", &native), SQLITE_OK);
    shapes_run(shapes, count, 0, SMALL_ROWS);
    shapes_run(shapes, count, SMALL_ROWS, LARGE_ROWS);
    for (uint32_t i = 0; i < count; i++) {
        kiln_sql_finalize(shapes[i].own);
        sqlite3_finalize(shapes[i].peer);
    }
    kiln_sql_close(sql);
    sqlite3_close(native);
    CHECK_EQ(kiln_close(db), KILN_OK);
}

static void
costs_are_near_those_of_native_tables(void)
{
    costs_compare("PRAGMA sqlite_defaults = OFF");
    costs_compare("PRAGMA sqlite_defaults = ON");
}

TEST_MAIN("sql_differential", TEST(results_are_those_of_native_tables),
          TEST(costs_are_near_those_of_native_tables))
