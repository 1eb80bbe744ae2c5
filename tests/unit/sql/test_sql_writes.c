/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/sql/test_sql_writes.c -- generated writes on kiln's tables and on native ones.
 *
 * Each seed makes a schema with some triggers, foreign keys, generated columns and indexes.  After
 * each statement the results, the kind of error, the counters and all tables must be equal.  The
 * statements visit their rows in rowid order, because SQL defines no other.
 * SQL_WRITES_SEEDS=first-last selects the seeds.
 */
#include <stdlib.h>

#include "ftk/random.h"
#include "tests/unit/sql/sql_testing.h"

enum { SEEDS = 25, STATEMENTS = 200 };

static struct ftk_random generator;
static kiln_sql *sql;
static sqlite3 *native;
static sqlite3_str *history;
static unsigned compared, failed, excuses;
static bool excused;

/* ---- texts ---- */

/* NOLINTBEGIN(bugprone-suspicious-missing-comma): the templates span lines */
/* In a template, {a|b} is one of its alternatives, and @x expands the rule with that letter. */
static const char *const rules[128] = {
    ['k'] = "{1|2|3|4|5|6|7|8|9|12}",
    ['K'] = "{@k|@k|NULL}",
    ['n'] = "{0|1|2|3|5|8|13|45|'7'|NULL}",
    ['c'] = "{'a'|'A'|'b'|'c'|'d'|'e'|'f'|7|NULL}",
    ['d'] = "{'2024-03-01'|'2024-03-01 10:00:00'|'2024-3-1'|2460000.5|'1709251200'|'soon'|NULL}",
    ['j'] = "{'[\"a\"]'|'[]'|json_object('a', @n)|json_object('a', json_array(@c))|' [1,  "
            "2]'|'3'|NULL}",
    ['x'] = "{1|1.0|'1'|2.5|'x'|x'31'|9007199254740993|'1e3'|NULL}",
    ['a'] = "{NO ACTION|RESTRICT|CASCADE|CASCADE|SET NULL|SET DEFAULT}",
    ['A'] = "ON DELETE @a ON UPDATE @a {||DEFERRABLE INITIALLY DEFERRED}",
    ['o'] = "{||||OR IGNORE|OR REPLACE|OR REPLACE|OR ABORT|OR FAIL|OR ROLLBACK}",
    ['p'] = "(@K, @c, @n, @d, @x, @j, {NULL|NULL|@K})",
    ['q'] = "(@K, {@K|@k|@k|'@k'}, {NULL|NULL|@c}, @n, @x)",
    ['w'] = "{id = @k|id = @k|id > @k|+n < @n|+id % 2 = 0|id IN (@k, @k)|1}",
    ['r'] = "{||RETURNING *|RETURNING id, n + 1 AS m, typeof(n)|RETURNING rowid AS r}",
    ['s'] = "{n = @n|n = n + 1|code = @c|id = id + 1|id = @k|d = @d, x = @x|j = @j|up = @K|"
            "(n, code) = (SELECT @n, @c)|n = (SELECT count(*) FROM p o WHERE o.n = p.n)|rowid = @k|"
            "n = (SELECT sum(n) % 30 FROM p)|(x, up) = (SELECT count(*), max(pid) FROM c)|"
            "(x, n) = (SELECT m, n FROM c WHERE pid = p.id ORDER BY rowid)|(x, d) = (d, x)}",
    ['C'] = "{||||ON CONFLICT {IGNORE|REPLACE|REPLACE|FAIL|ROLLBACK}}",
    ['t'] = "{n = @n|pid = @K|code = @c|m = @x|n = n + 1, pid = pid + 1|id = @k}",
    ['u'] =
        "{DO NOTHING|DO UPDATE SET n = excluded.n|DO UPDATE SET n = n + 1, code = excluded.code|"
        "DO UPDATE SET x = excluded.x WHERE excluded.n > n|DO UPDATE SET id = id + @k|"
        "DO UPDATE SET x = (SELECT count(*) FROM p WHERE n < excluded.n) + (SELECT sum(n) FROM p)}",
    ['U'] = "{ON CONFLICT @u|ON CONFLICT(id) @u|ON CONFLICT(code) @u|"
            "ON CONFLICT(code) @u ON CONFLICT(id) @u|ON CONFLICT(n) WHERE n > 4 @u}",
    ['b'] = "{BEFORE|AFTER|AFTER}",
    ['R'] = "{RAISE(IGNORE)|RAISE(ABORT, 'no')|RAISE(FAIL, 'no')|RAISE(ROLLBACK, 'no')}",
};

static const char *const schema[] = {
    "CREATE TABLE p(id INTEGER PRIMARY KEY {|AUTOINCREMENT}, code TEXT {|COLLATE NOCASE} "
    "UNIQUE @C, "
    "n INT {|NOT NULL @C} DEFAULT 3 {|CHECK (n < 40)}, d DATE, x, j JSON, up INT {|REFERENCES p @A}"
    "{|, g AS (h + 1) {|STORED|NOT NULL}, h INT AS (n * 2)})",
    "CREATE TABLE c(id INTEGER {PRIMARY KEY|UNIQUE} @C, pid {INT|INT|TEXT|} DEFAULT 1 "
    "REFERENCES p(id) @A, "
    "code TEXT {|REFERENCES p(code) @A}, n INT, m NUMERIC {|UNIQUE} {|, UNIQUE(pid, n) @C})",
    "CREATE TABLE log(what TEXT, a, b)",
    "CREATE VIEW v AS SELECT c.id, c.n, p.code FROM c LEFT JOIN p ON p.id = c.pid ORDER BY c.rowid",
    "PRAGMA foreign_keys = {ON|ON|ON|OFF}",
    "PRAGMA recursive_triggers = {ON|OFF|OFF}",
};

static const char *const additions[] = {
    "CREATE UNIQUE INDEX big ON p(n) WHERE n > 4",
    "CREATE {|UNIQUE} INDEX day ON p(substr(d, 1, 10) {|DESC})",
    "CREATE INDEX doc ON p(j ->> '$.a')",
    "CREATE INDEX anything ON p(x)",
    "CREATE TRIGGER t1 @b INSERT ON p BEGIN INSERT INTO log VALUES ('i', NEW.id, NEW.d); END",
    "CREATE TRIGGER t2 @b UPDATE {|OF n|OF code, id} ON p {|WHEN OLD.code <> NEW.code} BEGIN "
    "INSERT INTO log VALUES ('u', OLD.n, NEW.n); INSERT INTO log(a) VALUES "
    "(last_insert_rowid()); END",
    "CREATE TRIGGER t3 @b DELETE ON {p|c} BEGIN INSERT INTO log SELECT 'd', OLD.id, "
    "count(*) FROM c; END",
    "CREATE TRIGGER t4 AFTER {INSERT|UPDATE} ON c BEGIN UPDATE p SET n = n + 1 WHERE id = "
    "NEW.pid; END",
    "CREATE TRIGGER t5 @b {INSERT|UPDATE} ON {p|c} WHEN NEW.n = {2|8} BEGIN SELECT @R; END",
    "CREATE TRIGGER t6 AFTER UPDATE OF n ON p WHEN NEW.n < 4 BEGIN "
    "UPDATE p SET n = n + 1 WHERE id = NEW.id + {0|1}; END",
    "CREATE TRIGGER t7 BEFORE INSERT ON c WHEN NEW.n = 1 BEGIN INSERT {|OR IGNORE} INTO p(id, n) "
    "VALUES (NEW.pid, 0) {|ON CONFLICT(id) DO UPDATE SET x = NEW.m}; END",
    "CREATE TRIGGER t8 AFTER DELETE ON p BEGIN DELETE FROM c WHERE +n = OLD.n; END",
    "CREATE TRIGGER v1 INSTEAD OF INSERT ON v BEGIN INSERT INTO c(id, n) VALUES (NEW.id, "
    "NEW.n); END",
    "CREATE TRIGGER v2 INSTEAD OF UPDATE OF n ON v WHEN NEW.n > 0 BEGIN "
    "UPDATE c SET n = NEW.n WHERE id = OLD.id; END",
};

static const char *const statements[] = {
    "INSERT @o INTO p VALUES @p{||, @p, @p} {@r|@r|RETURNING (SELECT count(*) FROM log) AS l}",
    "INSERT @o INTO p VALUES @p{||, @p, @p} @U @r",
    "INSERT @o INTO p{(code) VALUES (@c)|(n, rowid) VALUES (@n, @K)| DEFAULT VALUES} @r",
    "INSERT @o INTO c VALUES @q{||, @q, @q} {||ON CONFLICT DO NOTHING} @r",
    "INSERT @o INTO c(pid, n) SELECT id, @n FROM p WHERE @w ORDER BY id LIMIT 3 @r",
    "UPDATE @o p SET @s WHERE @w @r",
    "UPDATE @o c SET @t WHERE {rowid = @k|+n < @n|+id > @k} @r",
    "UPDATE @o p SET {n = c.n|x = m, up = c.id} FROM (SELECT *, min(rowid) FROM c GROUP BY "
    "pid + 0) c "
    "WHERE c.pid + 0 = p.id AND p.id = @k",
    "DELETE FROM {p WHERE id = @k|p WHERE @w|c WHERE +id = @k|c WHERE +n > @n} @r",
    "{INSERT @o INTO v(id, n) VALUES (@K, @n)|UPDATE v SET n = @n WHERE +id = @k}",
    "{BEGIN|BEGIN|COMMIT|COMMIT|ROLLBACK}",
    "{BEGIN; SAVEPOINT s|ROLLBACK TO s|RELEASE s|DELETE FROM log}",
    "SELECT id FROM p WHERE {d|x|j ->> '$.a'|substr(d, 1, 10)} {=|<|>=} {@d|@x|@n} ORDER BY id",
    "SELECT p.id, c.rowid AS r FROM p, c WHERE {p.d|p.x|p.code} = {c.m|c.code|c.n} ORDER BY 1, 2",
    "SELECT {x|d}, id FROM p ORDER BY 1 {|DESC}, 2 LIMIT 4",
    "SELECT * FROM {v|pragma_foreign_key_check ORDER BY 1, 2, 4}",
};

/* NOLINTEND(bugprone-suspicious-missing-comma) */

/* The end of the alternative at `at`. */
static const char *
alternative_end(const char *at)
{
    for (int depth = 0; *at != '\0' && (depth > 0 || (*at != '|' && *at != '}')); at++)
        depth += (*at == '{') - (*at == '}');
    return at;
}

static void
expand(const char *at, sqlite3_str *text) /* NOLINT(misc-no-recursion) */
{
    for (const char *end = alternative_end(at); at < end; at++) {
        if (*at == '@') {
            expand(rules[(int)*++at], text);
        } else if (*at == '{') {
            const char *chosen = NULL;
            for (uint64_t count = 1; *at != '}'; at = alternative_end(at + 1), count++)
                chosen = ftk_random_next(&generator) % count == 0 ? at + 1 : chosen;
            expand(chosen, text);
        } else {
            sqlite3_str_appendchar(text, 1, *at);
        }
    }
}

/* ---- the two sides ---- */

static int
row_append(void *text, int count, char **values, char **names)
{
    for (int i = 0; i < count; i++)
        sqlite3_str_appendf(text, "%s=%s|", names[i], values[i] != NULL ? values[i] : "NULL");
    return 0;
}

static char *
outcome_finish(sqlite3_str *text, int code, bool inside)
{
    if (code != SQLITE_OK)
        sqlite3_str_reset(text);
    sqlite3_str_appendf(text, " code %d, %s", code & 0xff, inside ? "inside" : "outside");
    return sqlite3_str_finish(text);
}

static char *
native_run(const char *script)
{
    sqlite3_str *text = sqlite3_str_new(NULL);
    int code = sqlite3_exec(native, script, row_append, text, NULL);

    failed += code != SQLITE_OK;
    return outcome_finish(text, code, !sqlite3_get_autocommit(native));
}

static char *
own_run(const char *script)
{
    sqlite3_str *text = sqlite3_str_new(NULL);
    kiln_status rc = KILN_NOTFOUND;
    int code = SQLITE_OK;

    for (size_t used = 0; *script != '\0' && rc == KILN_NOTFOUND; script += used) {
        kiln_sql_statement *statement;
        const kiln_datum *row;
        rc = kiln_sql_prepare(sql, script, strlen(script), &used, &statement);
        while (statement != NULL && (rc = kiln_sql_step(statement, &row)) == KILN_OK) {
            for (uint32_t i = 0; i < kiln_sql_column_count(statement); i++) {
                sqlite3_str_appendf(text, "%s=", kiln_sql_column_name(statement, i));
                if (row[i].type == KILN_BYTES)
                    sqlite3_str_append(text, row[i].data, (int)row[i].size);
                else
                    datum_print(text, &row[i]);
                sqlite3_str_appendall(text, "|");
            }
        }
        code = rc == KILN_NOTFOUND || rc == KILN_OK ? SQLITE_OK : kiln_sql_error_code(sql);
        kiln_sql_finalize(statement);
    }
    return outcome_finish(text, code == SQLITE_TOOBIG ? SQLITE_ERROR : code,
                          kiln_sql_in_transaction(sql));
}

static bool
native_has_orphan(void)
{
    char *rows = native_run("SELECT 1 AS orphan FROM pragma_foreign_key_check");
    bool found = strstr(rows, "orphan") != NULL;

    sqlite3_free(rows);
    return found;
}

/*
 * Three faults of SQLite end a seed:
 * - With OR REPLACE or DO NOTHING, or if a table refers to itself, it may keep a row without a
 *   parent.
 * - After a failed statement, it may refuse a COMMIT although every row has its parent.
 * - After REPLACE has deleted a row, it may find a conflict with the row itself, in a partial
 *   index or one on an expression.
 */
static bool
native_is_wrong(const char *script, const char *wanted, const char *got)
{
    const char *message = sqlite3_errmsg(native), *earlier = sqlite3_str_value(history);

    if (strstr(got, " code 0") != NULL && strstr(wanted, " code 19") == wanted) {
        if (strcmp(script, "COMMIT") == 0)
            return !native_has_orphan();
        return (strcmp(message, "UNIQUE constraint failed: p.n") == 0 ||
                (strcmp(message, "UNIQUE constraint failed: index 'day'") == 0 &&
                 strstr(script, " d = ") == NULL)) &&
               strncmp(script, "UPDATE", 6) == 0 && strstr(earlier, "REPLACE") != NULL;
    }
    return strstr(got, " code 19") == got && strstr(kiln_sql_error(sql), "FOREIGN KEY") != NULL &&
           (strstr(earlier, "up INT REFERENCES") != NULL || strstr(script, "OR REPLACE") != NULL ||
            strstr(script, "DO NOTHING") != NULL) &&
           native_has_orphan();
}

static bool
agree(const char *script)
{
    char *wanted = native_run(script), *got = own_run(script);
    bool same = strcmp(wanted, got) == 0;

    excused = !same && native_is_wrong(script, wanted, got);
    excuses += excused;
    if (!same && !excused)
        printf("%s\n-- %s\n-- native: %s (%s)\n-- kiln:   %s (%s)\n", sqlite3_str_value(history),
               script, wanted, sqlite3_errmsg(native), got, kiln_sql_error(sql));
    sqlite3_free(wanted);
    sqlite3_free(got);
    return same;
}

static bool
statement_agrees(const char *template, bool defined)
{
    sqlite3_str *text = sqlite3_str_new(NULL);
    unsigned failed_before = failed;

    expand(template, text);
    char *script = sqlite3_str_finish(text);
    sqlite3_str_appendf(history, "%s;\n", script);
    bool same = agree(script);
    compared++;
    if (same && defined && failed == failed_before && strchr("IUD", script[0]) != NULL)
        same = agree("SELECT changes()");
    if (same && failed == failed_before && script[0] == 'I' && sqlite3_changes(native) > 0 &&
        strstr(script, "DO UPDATE") == NULL)
        same = agree("SELECT last_insert_rowid()");
    if (same && defined)
        same = agree("SELECT rowid AS r, *, typeof(d), typeof(x), typeof(j) FROM p ORDER BY 1; "
                     "SELECT rowid AS r, *, typeof(m) FROM c ORDER BY 1; "
                     "SELECT rowid AS r, *, typeof(b) FROM log ORDER BY 1");
    sqlite3_free(script);
    return same;
}

#define COUNT(array) (sizeof(array) / sizeof(*(array)))

static bool
seed_agrees(unsigned seed)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_MEMORY};
    bool same = true;
    kiln_db *db;
    kiln_sql_options session = {.size = sizeof(session), .flags = KILN_SQL_SQLITE_TYPES};

    ftk_random_seed(&generator, seed);
    history = sqlite3_str_new(NULL);
    REQUIRE_EQ(kiln_open(NULL, &options, &db), KILN_OK);
    REQUIRE_EQ(kiln_sql_open(db, &session, &sql), KILN_OK);
    REQUIRE_EQ(sqlite3_open(":memory:", &native), SQLITE_OK);
    for (size_t i = 0; i < COUNT(schema) && same; i++)
        same = statement_agrees(schema[i], false);
    for (size_t i = 0; i < COUNT(additions) && same; i++)
        same = ftk_random_next(&generator) % 3 != 0 || statement_agrees(additions[i], false);
    for (unsigned i = 0; i < STATEMENTS && same; i++) {
        uint64_t choice = ftk_random_next(&generator) % (3 * COUNT(statements) + 1);
        same = statement_agrees(choice < 3 * COUNT(statements)
                                    ? statements[choice % COUNT(statements)]
                                    : additions[ftk_random_next(&generator) % COUNT(additions)],
                                true);
    }
    same = same && agree("SELECT type, name, tbl_name, sql FROM sqlite_master");
    sqlite3_free(sqlite3_str_finish(history));
    sqlite3_close(native);
    kiln_sql_close(sql);
    CHECK_EQ(kiln_close(db), KILN_OK);
    return same || excused;
}

static void
writes_agree_with_native_tables(void)
{
    const char *range = getenv("SQL_WRITES_SEEDS");
    char *end = NULL;
    unsigned first = range != NULL ? (unsigned)strtoul(range, &end, 10) : 1;
    unsigned last = range == NULL ? SEEDS
                    : *end == '-' ? (unsigned)strtoul(end + 1, NULL, 10)
                                  : first;

    for (unsigned seed = first; seed <= last; seed++)
        CHECK_MSG(seed_agrees(seed), "replay: SQL_WRITES_SEEDS=%u", seed);
    printf("    %u statements with SQLite %s; %u failed on both sides; SQLite was wrong in %u\n",
           compared, sqlite3_libversion(), failed, excuses);
    CHECK(failed < compared / 2 + 100);
}

TEST_MAIN("sql_writes", TEST(writes_agree_with_native_tables))
