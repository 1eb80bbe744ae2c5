/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/sql/test_sql_writes.c -- generated writes on kiln's tables and on native ones.
 *
 * Each seed makes a schema with some triggers, foreign keys, generated columns and indexes.  After
 * each statement the results, the kind of error, the counters and all tables must be equal.  The
 * statements visit their rows in rowid order, because SQL defines no other.
 * SQL_WRITES_SEEDS=first-last selects the seeds.
 *
 * There are three suites:
 * - constraints, conflicts and foreign keys;
 * - writes of one row with parameters, most of which run without SQLite's virtual machine;
 * - the context of a statement: its clock, the connection's state, and the collations and JSON
 *   values that reach defaults and triggers.
 */
#include <math.h>
#include <stdlib.h>

#include "ftk/random.h"
#include "sql/sql_write_internal.h"
#include "tests/unit/sql/sql_testing.h"

enum { SEEDS = 25, STATEMENTS = 200 };

static struct ftk_random generator;
static kiln_sql *sql;
static sqlite3 *native;
static sqlite3_str *history;
static unsigned compared, failed, excuses;
static uint64_t direct_runs;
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
    ['N'] = "{CURRENT_TIMESTAMP|(datetime('now'))|(unixepoch())|(strftime('%s'))}",
    ['D'] = "{@N|@N|(last_insert_rowid())|(twice(4))|('a' LIKE 'A')|word|\"two words\"|"
            "('ab' = 'ba' COLLATE sized)|(json_array(1))}",
    ['T'] = "{'a'|'A'|'a '|'b'|'B'|'c'}",
    ['L'] = "{||COLLATE NOCASE|COLLATE NOCASE|COLLATE RTRIM}",
    ['J'] = "{json_array(@k)|json_object('a', @T)|'[1]'|NULL}",
    ['V'] = "{NEW.a|NEW.a|NEW.b|NEW.b|(NEW.a)|+NEW.b|CAST(NEW.a AS TEXT)}",
    ['O'] = "{@V|@V|@V|@T|@T|s|(s)|z.t|s COLLATE BINARY|@T COLLATE NOCASE|lower(@V)|"
            "(SELECT @V)|max(@V, @O)|min(@O, @V)|nullif(@V, @T)|iif(@E, @T, @T)|"
            "CASE @O WHEN @V THEN @T ELSE @T END|CASE WHEN @E THEN @T ELSE s END}",
    ['E'] = "{@V = @O|@O = @V|@O <> @O|@O <= @O|@O IS NOT @V|@V > @O|NOT @V IS @O|"
            "@V {|NOT} IN (@T, @T)|@O IN (SELECT @V)|@V IN (SELECT {s|t} FROM z)|"
            "@V BETWEEN @T AND {@T|s}|{@T|s} BETWEEN @V AND @V|(@V, 1) = (@O, 1)|(1, @V) = (1, @V)|"
            "(SELECT x = @T FROM (SELECT @V AS x))|(SELECT a = @T FROM (SELECT NEW.a))|"
            "(SELECT count(*) FROM (SELECT @V UNION SELECT @T)) = 1|CASE @V WHEN @O THEN 1 END}",
    /* Inside an operand, a COLLATE after a row value's first part makes SQLite 3.54 use BINARY. */
    ['F'] = "{@E|@E|@E|@E|@E|@E|@E|@E|@E|(1, @O) = (1, @V)}",
    ['B'] = "BEGIN INSERT INTO log SELECT @F, @F, @F FROM z; END",
    ['e'] = "({@T|@T|@N}, @T, @J)",
    ['i'] =
        "{@k|@k|:key|:key|$other|-3|0|@k + 1|(:key * 2 - 1)|{'4'|2.0|NULL|4611686018427387904}}",
    ['y'] = "{@T|@T|:text|:text|:text|NULL|''|'it''s'}",
    ['z'] = "{@i|:number|:number|:number * :key|NULL|:key - -1}",
    ['Z'] = "{@z|@y|:any|:any|:any + 1}",
    ['f'] = "{id = @i|(k.id = @i)|id IN (@i)|code = @y AND a = :key AND id > 0|id = @i AND n = @i|"
            "(a = @i AND (\"code\" = @y))|x = {@i|:any}|id = @i AND x = :any|"
            "id = @i OR a = 1 AND 0|id = @i = 1 AND a IS 1|tag = @y}",
    ['g'] =
        "{n = n + @z|n = @z, r = r * @z|r = n - r|a = @i|id = @i|code = @y, a = a|x = @Z, d = @Z|"
        "tag = code, code = tag|x = d, d = x + 1|n = 1, n = 2|r = @z|n = n * n * n * 9999999999|"
        "n = abs(n - :key), d = upper(tag)|r = (SELECT count(*) FROM c WHERE kid = k.id)|"
        "d = (SELECT sum(n % 1000) FROM k o WHERE o.id <= k.id), n = coalesce(a, n)}",
    ['h'] = "{|||RETURNING *|RETURNING k.id, x AS y, r|RETURNING n + 1 AS m}",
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

static const char *const direct_schema[] = {
    "PRAGMA flexible_types = ON",
    "CREATE TABLE k(id INTEGER {PRIMARY KEY|PRIMARY KEY AUTOINCREMENT|UNIQUE}, a INT, "
    "code TEXT {|UNIQUE @C}, n INT {|NOT NULL @C} DEFAULT 3 {|CHECK (n <> 9)}, r REAL DEFAULT 0.5, "
    "x UNIQUE, d NUMERIC, tag TEXT {|COLLATE NOCASE} UNIQUE {|, g AS (a + 1)} "
    ", UNIQUE(code, a))",
    "CREATE TABLE c(id INTEGER PRIMARY KEY, kid INT REFERENCES k(id) @A, a {INT|TEXT|}, code TEXT, "
    "FOREIGN KEY(a, code) REFERENCES k(a, code) @A)",
    "CREATE TABLE log(what TEXT, a, b)",
    "PRAGMA foreign_keys = {ON|OFF}",
    "BEGIN",
};

static const char *const direct_additions[] = {
    "CREATE INDEX IF NOT EXISTS by_n ON k(n, r)",
    "CREATE INDEX IF NOT EXISTS by_kid ON c(kid)",
    "CREATE INDEX IF NOT EXISTS by_sum ON k(n + r)",
    "CREATE UNIQUE INDEX IF NOT EXISTS high ON k(a) WHERE n > 4",
    "CREATE TRIGGER k1 @b {INSERT|UPDATE} ON k "
    "BEGIN INSERT INTO log VALUES ('w', NEW.a, NEW.x); END",
    "CREATE TRIGGER k2 @b DELETE ON k BEGIN INSERT INTO log VALUES ('d', OLD.id, OLD.r); END",
    "CREATE TRIGGER k3 BEFORE UPDATE OF n ON k BEGIN UPDATE k SET a = 7 WHERE id = OLD.id; END",
    "CREATE TRIGGER k4 @b {INSERT|UPDATE} ON k WHEN NEW.a = 8 BEGIN SELECT @R; END",
    "CREATE TRIGGER c1 AFTER INSERT ON c WHEN NEW.id = 5 BEGIN DELETE FROM log; END",
};

static const char *const direct_statements[] = {
    "INSERT @o INTO k VALUES (@i, @i, @y, @z, @z, @Z, @Z, @y) @h",
    "INSERT @o INTO k{(code, a) VALUES (@y, @i)|(x, id) VALUES (@Z, @i)|(d) VALUES (@Z)} @h",
    "INSERT INTO k(id, a, x) VALUES (@i, @i, @Z) ON CONFLICT {|(id)} DO {NOTHING|UPDATE SET @g|"
    "UPDATE SET n = k.n + excluded.a, x = excluded.x|UPDATE SET n = 1 WHERE a > 2} @h",
    "INSERT @o INTO c(id, kid) VALUES ({@i|NULL|:rising}, @i)",
    "INSERT INTO c(a, code) {VALUES (@i, @y)|SELECT a, code FROM k WHERE id = @k}",
    "INSERT INTO c(id) VALUES (:rising)",
    "UPDATE @o k SET @g WHERE @f @h",
    "UPDATE @o k SET @g WHERE @f @h",
    "UPDATE k SET @g WHERE +id BETWEEN 1 AND 999 {|AND +a > @k|AND +id IN (@k, @k)}",
    "UPDATE c SET {kid = @i|id = :rising + 1} WHERE id = @i",
    "DELETE FROM {k WHERE @f @h|c WHERE id = @i}",
    "{DELETE FROM {k|c|log} {|-- all|/* rows}|SAVEPOINT t|ROLLBACK TO {s|t}|RELEASE s|"
    "{COMMIT|ROLLBACK}; BEGIN|BEGIN; SAVEPOINT s}",
};

static const char *const context_schema[] = {
    "CREATE TABLE e(a TEXT @L, b @L, j, d DEFAULT @D, f DEFAULT @D"
    "{|, g AS (json_array(j, f)) STORED}"
    "{|, h AS (json_array(j))}{|, CHECK (json_array(j) <> '[[3]]')})",
    "CREATE TABLE w(a TEXT {|COLLATE NOCASE}, b INT, n INT UNIQUE, "
    "PRIMARY KEY({a, b|b DESC, a|a COLLATE NOCASE DESC, b})) WITHOUT ROWID",
    "CREATE TABLE z(s TEXT @L, t TEXT)",
    "CREATE TABLE log(x, y, at DEFAULT @N)",
    "CREATE VIEW ve AS SELECT {a|a|a COLLATE NOCASE|lower(a)} AS a, b, j FROM e",
    "CREATE VIEW clock AS SELECT @N AS at",
    "INSERT INTO z VALUES (@T, @T)",
    "PRAGMA case_sensitive_like = {ON|OFF}",
};

static const char *const context_additions[] = {
    "CREATE TRIGGER e1 @b INSERT ON e @B",
    "CREATE TRIGGER e2 @b UPDATE ON e WHEN {NEW.a = OLD.b|@T = NEW.b|1} @B",
    "CREATE TRIGGER e3 @b {INSERT|UPDATE} ON e BEGIN INSERT INTO log(x, y) "
    "VALUES ({@N|(SELECT at FROM clock)}, json_array(NEW.j, coalesce(NEW.d, 0))); END",
    "CREATE TRIGGER v1 INSTEAD OF INSERT ON ve @B",
    "CREATE TRIGGER v2 INSTEAD OF UPDATE ON ve @B",
    "CREATE TRIGGER w1 @b UPDATE ON w BEGIN INSERT INTO log(x, y) VALUES (OLD.a, OLD.b); END",
    "CREATE INDEX IF NOT EXISTS by_b ON e(j)",
};

static const char *const context_statements[] = {
    "INSERT INTO e(a, b, j) VALUES @e{||, @e, @e}",
    "INSERT INTO e(a, b) SELECT s, {t|@N} FROM z",
    "UPDATE e SET {a = @T|b = @N|j = @J} WHERE rowid {=|<} @k",
    "{INSERT INTO ve VALUES @e{|, @e}|UPDATE ve SET b = @T}",
    "INSERT OR IGNORE INTO w VALUES (@T, @k, @k), (@T, @k, @k)",
    "UPDATE {|OR IGNORE|OR REPLACE} w SET n = n {+|-} 1",
    "{DELETE FROM log|DELETE FROM log|DELETE FROM e}",
    "{BEGIN|COMMIT|ROLLBACK}",
    "UPDATE z SET s = @T, t = @T",
    "SELECT @N AS now",
    "INSERT INTO e(a, b, j) VALUES @e{|, @e} RETURNING json_array(j, d) AS j, "
    "{@N|last_insert_rowid()} AS x",
    "UPDATE e SET j = @J WHERE rowid < @k RETURNING json_object('j', j) AS j",
    "INSERT INTO e(rowid, a) VALUES (@k, @T) ON CONFLICT({rowid|oid}) "
    "DO {NOTHING|UPDATE SET b = @N, a = excluded.rowid}",
    "INSERT INTO e(a, b) {SELECT 'n', (SELECT count(*) FROM log WHERE log.rowid > k.column1) FROM "
    "(VALUES (0), (1), (2)) k|VALUES ('r', last_insert_rowid()), ('r', last_insert_rowid())}",
    "DELETE FROM w WHERE b > @k RETURNING a, b",
    "{ANALYZE by_b|REINDEX by_b|REINDEX e|REINDEX w|REINDEX|REINDEX nothing}",
    "SELECT count(*) AS n FROM ve",
};

struct suite {
    const char *const *schema, *const *additions, *const *statements;
    size_t schema_count, addition_count, statement_count;
    const char *contents; /* a query for all rows */
    bool binds;           /* its statements have parameters */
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

static const struct suite *suite;
static int64_t clock_readings;

/* Each reading is a second later.  Both sides start a script at the same time. */
static int
clock_read(sqlite3_vfs *vfs, sqlite3_int64 *time_out)
{
    (void)vfs;
    *time_out = INT64_C(212600000000000) + (100 * (int64_t)compared + clock_readings++) * 1000;
    return SQLITE_OK;
}

static void
twice_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    (void)argc;
    sqlite3_result_int(context, 2 * sqlite3_value_int(argv[0]));
}

static int
sizes_compare(void *unused, int a_size, const void *a, int b_size, const void *b)
{
    (void)unused, (void)a, (void)b;
    return a_size - b_size;
}

static void
clock_install(void)
{
    static bool is_installed;

    if (is_installed)
        return;
    for (sqlite3_vfs *vfs = sqlite3_vfs_find(NULL); vfs != NULL; vfs = vfs->pNext)
        vfs->xCurrentTimeInt64 = clock_read; /* a session has a VFS of its own */
    is_installed = true;
}

static void
functions_add(sqlite3 *sqlite)
{
    sqlite3_create_function(sqlite, "twice", 1, SQLITE_UTF8, NULL, twice_function, NULL, NULL);
    sqlite3_create_collation(sqlite, "sized", SQLITE_UTF8, NULL, sizes_compare);
}

/* The value of a parameter in the current statement. */
static kiln_datum
parameter_value(const char *name)
{
    static const kiln_datum values[] = {{.type = KILN_TEXT, .size = 1, .data = "a"},
                                        {.type = KILN_TEXT, .size = 1, .data = "B"},
                                        {.type = KILN_TEXT, .size = 2, .data = "12"},
                                        {.type = KILN_TEXT, .size = 4, .data = " 1.5"},
                                        {.type = KILN_BYTES, .size = 1, .data = "a"},
                                        {.type = KILN_DATUM_NULL},
                                        {.type = KILN_INT, .integer = 2},
                                        {.type = KILN_INT, .integer = INT64_MAX},
                                        {.type = KILN_BOOL, .integer = 1},
                                        {.type = KILN_DOUBLE, .real = 2},
                                        {.type = KILN_DOUBLE, .real = -0.25},
                                        {.type = KILN_DOUBLE, .real = NAN},
                                        {.type = KILN_DOUBLE, .real = INFINITY}};
    uint64_t hash = ((compared * UINT64_C(131) + (uint8_t)name[1]) * 0x9e3779b97f4a7c15U) >> 40;

    switch (name[1]) {
    case 't': return values[hash % 3];
    case 'n': return values[6 + hash % 7];
    case 'a': return values[hash % 13];
    case 'r': return sql_integer_datum(20 + compared % 1000 / 16);
    default: return sql_integer_datum(1 + (int64_t)(hash % 9));
    }
}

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

/* In RETURNING, older versions of SQLite show a whole REAL as an integer. */
static void
value_append(sqlite3_str *text, const char *name, const kiln_datum *value)
{
    sqlite3_str_appendf(text, "%s=", name);
    if (value->type == KILN_BYTES)
        sqlite3_str_append(text, value->data, (int)value->size);
    else if (value->type == KILN_DOUBLE && suite->binds)
        sqlite3_str_appendf(text, "%.16g", value->real + 0.0);
    else
        datum_print(text, value);
    sqlite3_str_appendall(text, "|");
}

static int
native_run_bound(const char *script, sqlite3_str *text)
{
    sqlite3_stmt *statement;
    kiln_datum value;
    int code = SQLITE_OK;

    while (code == SQLITE_OK && *script != '\0' &&
           (code = sqlite3_prepare_v2(native, script, -1, &statement, &script)) == SQLITE_OK) {
        for (int i = 1; i <= sqlite3_bind_parameter_count(statement); i++) {
            value = parameter_value(sqlite3_bind_parameter_name(statement, i));
            sql_bind(statement, i, &value, SQLITE_STATIC);
        }
        while (sqlite3_step(statement) == SQLITE_ROW) {
            for (int i = 0; i < sqlite3_column_count(statement); i++) {
                REQUIRE(sql_datum_of_value(sqlite3_column_value(statement, i), &value));
                value_append(text, sqlite3_column_name(statement, i), &value);
            }
        }
        code = sqlite3_finalize(statement);
    }
    return code;
}

static char *
native_run(const char *script)
{
    sqlite3_str *text = sqlite3_str_new(NULL);

    clock_readings = 0;
    int code = suite->binds ? native_run_bound(script, text)
                            : sqlite3_exec(native, script, row_append, text, NULL);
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
        kiln_datum values[8];
        uint32_t count = statement != NULL ? kiln_sql_parameter_count(statement) : 0;
        for (uint32_t i = 0; i < count; i++)
            values[i] = parameter_value(kiln_sql_parameter_name(statement, i));
        if (count > 0)
            REQUIRE_EQ(kiln_sql_start(statement, values, count), KILN_OK);
        while (statement != NULL && (rc = kiln_sql_step(statement, &row)) == KILN_OK) {
            for (uint32_t i = 0; i < kiln_sql_column_count(statement); i++)
                value_append(text, kiln_sql_column_name(statement, i), &row[i]);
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
 *   index or one on an expression, or if foreign keys are on.
 * - In 3.38, a foreign key that fails in a statement with RETURNING has the code SQLITE_ERROR.
 */
static bool
native_is_wrong(const char *script, const char *wanted, const char *got)
{
    const char *message = sqlite3_errmsg(native), *earlier = sqlite3_str_value(history);

    if (strstr(wanted, " code 1,") == wanted && strstr(got, " code 19") == got)
        return strcmp(message, "FOREIGN KEY constraint failed") == 0;
    if (strstr(got, " code 0") != NULL && strstr(wanted, " code 19") == wanted) {
        if (strcmp(script, "COMMIT") == 0)
            return !native_has_orphan();
        if (strncmp(script, "UPDATE OR REPLACE k ", 20) == 0)
            return strstr(message, "UNIQUE constraint failed: k.") == message;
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
    char *wanted = native_run(script);

    clock_readings = 0;
    char *got = own_run(script);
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
        same = agree(suite->contents);
    sqlite3_free(script);
    return same;
}

static void
sides_open(kiln_db *db)
{
    kiln_sql_options session = {.size = sizeof(session)};

    clock_install();
    REQUIRE_EQ(kiln_sql_open(db, &session, &sql), KILN_OK);
    REQUIRE_EQ(sqlite3_open(":memory:", &native), SQLITE_OK);
    functions_add(native);
    functions_add(kiln_sql_sqlite(sql));
}

static bool
seed_agrees(unsigned seed)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_MEMORY};
    bool same = true;
    kiln_db *db;

    ftk_random_seed(&generator, seed);
    history = sqlite3_str_new(NULL);
    REQUIRE_EQ(kiln_open(NULL, &options, &db), KILN_OK);
    sides_open(db);
    for (size_t i = 0; i < suite->schema_count && same; i++)
        same = statement_agrees(suite->schema[i], false);
    for (size_t i = 0; i < suite->addition_count && same; i++)
        same = ftk_random_next(&generator) % 3 != 0 || statement_agrees(suite->additions[i], false);
    for (unsigned i = 0; i < STATEMENTS && same; i++) {
        uint64_t choice = ftk_random_next(&generator) % (3 * suite->statement_count + 1);
        same = statement_agrees(
            choice < 3 * suite->statement_count
                ? suite->statements[choice % suite->statement_count]
                : suite->additions[ftk_random_next(&generator) % suite->addition_count],
            true);
    }
    same = same && agree("SELECT type, name, tbl_name, sql FROM sqlite_master "
                         "WHERE name NOT LIKE 'sqlite_stat%'");
    sqlite3_free(sqlite3_str_finish(history));
    sqlite3_close(native);
    direct_runs += sql->writing != NULL ? sql->writing->direct_runs : 0;
    CHECK_EQ(kiln_check(db, NULL), KILN_OK);
    kiln_sql_close(sql);
    CHECK_EQ(kiln_close(db), KILN_OK);
    return same || excused;
}

static void
suite_run(const struct suite *chosen)
{
    const char *range = getenv("SQL_WRITES_SEEDS");
    char *end = NULL;
    unsigned first = range != NULL ? (unsigned)strtoul(range, &end, 10) : 1;
    unsigned last = range == NULL ? SEEDS
                    : *end == '-' ? (unsigned)strtoul(end + 1, NULL, 10)
                                  : first;

    suite = chosen;
    compared = failed = excuses = 0;
    direct_runs = 0;
    for (unsigned seed = first; seed <= last; seed++)
        CHECK_MSG(seed_agrees(seed), "replay: SQL_WRITES_SEEDS=%u", seed);
    printf("    %u statements with SQLite %s; %u failed on both sides; SQLite was wrong in %u\n",
           compared, sqlite3_libversion(), failed, excuses);
    CHECK(failed < compared / 2 + 100);
}

#define COUNT(array) (sizeof(array) / sizeof(*(array)))

static void
writes_agree_with_native_tables(void)
{
    suite_run(&(struct suite){
        schema, additions, statements, COUNT(schema), COUNT(additions), COUNT(statements),
        "SELECT rowid AS r, *, typeof(d), typeof(x), typeof(j) FROM p ORDER BY 1; "
        "SELECT rowid AS r, *, typeof(m) FROM c ORDER BY 1; "
        "SELECT rowid AS r, *, typeof(b) FROM log ORDER BY 1",
        false});
}

static void
direct_writes_agree_with_native_tables(void)
{
    suite_run(&(struct suite){
        direct_schema, direct_additions, direct_statements, COUNT(direct_schema),
        COUNT(direct_additions), COUNT(direct_statements),
        "SELECT *, typeof(a), typeof(n), typeof(r), typeof(x), typeof(d), typeof(code) FROM k "
        "ORDER BY rowid; SELECT * FROM c ORDER BY 1; SELECT * FROM log ORDER BY 1, 2, 3; "
        "SELECT count(*) AS n FROM k WHERE n >= 0; SELECT count(*) AS n FROM c WHERE kid > 0; "
        "SELECT count(*) AS n FROM k WHERE n + r > 4",
        true});
    printf("    %llu runs were direct\n", (unsigned long long)direct_runs);
    CHECK(direct_runs > compared / 5);
}

static void
a_statement_has_one_context(void)
{
    suite_run(&(struct suite){context_schema, context_additions, context_statements,
                              COUNT(context_schema), COUNT(context_additions),
                              COUNT(context_statements),
                              "SELECT rowid AS r, * FROM e ORDER BY 1; SELECT * FROM w ORDER BY n; "
                              "SELECT rowid AS r, * FROM log ORDER BY 1",
                              false});
}

TEST_MAIN("sql_writes", TEST(writes_agree_with_native_tables),
          TEST(direct_writes_agree_with_native_tables), TEST(a_statement_has_one_context))
