#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# A write through the loadable extension gives the result of a native table, or an error.
set -u
# A sanitized library cannot be loaded by a plain program.
[ -z "${KILN_SANITIZE:-}" ] || exit 0
export LD_LIBRARY_PATH=$KILN_BUILD/lib
/usr/bin/python3 - <<'END'
import sqlite3

db = sqlite3.connect(":memory:", isolation_level=None)
db.enable_load_extension(True)
db.load_extension("kiln_sqlite")
db.execute("SELECT kiln_attach('foreign.db')")


def define(text):
    db.execute("SELECT kiln_ddl(?)", [text])


def rows(text):
    return db.execute(text).fetchall()


def refused(text, part):
    try:
        rows(text)
    except sqlite3.Error as error:
        assert part in str(error), error
    else:
        raise AssertionError(text)


# One clock, although the statement takes many milliseconds.
NOW = "strftime('%Y-%m-%d %H:%M:%f', 'now')"
define(f"""CREATE TABLE posts(given, created DEFAULT ({NOW})); CREATE TABLE audit(at);
    CREATE TRIGGER noted AFTER INSERT ON posts BEGIN INSERT INTO audit VALUES ({NOW}); END""")
rows(f"""WITH n(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM n WHERE x < 5000)
    INSERT INTO posts(given) SELECT iif(x > 4000, {NOW}, NULL) FROM n""")
assert rows("SELECT count(*) FROM (SELECT given FROM posts WHERE given NOT NULL "
            "UNION SELECT created FROM posts UNION SELECT at FROM audit)") == [(1,)]

# RETURNING gives only what the statement itself has.
define("CREATE TABLE t(n INT, d DEFAULT 'x', doc DOCUMENT)")
assert rows("INSERT INTO t(n) VALUES (7) RETURNING n") == [(7,)]
for values in "(n) VALUES ('7') RETURNING n", "(n) VALUES (7) RETURNING rowid", \
        "(n) VALUES (7) RETURNING d", "(doc) VALUES ('{ }') RETURNING doc":
    refused("INSERT INTO t" + values, "RETURNING cannot report")
assert rows("SELECT count(*) FROM t") == [(1,)]

# A NULL that a native trigger gives is no default.
db.executescript("""CREATE TABLE native(a); CREATE TEMP TRIGGER one AFTER INSERT ON native
    BEGIN INSERT INTO t(n, d) VALUES (1, new.a); END; INSERT INTO native VALUES (NULL)""")
assert rows("SELECT d FROM t WHERE n = 1") == [(None,)]
rows("CREATE TEMP TRIGGER two AFTER DELETE ON native BEGIN INSERT INTO t(n) VALUES (2); END")
refused("DELETE FROM native", "cannot tell NULL from the DEFAULT")
rows("DROP TRIGGER one")
rows("DELETE FROM native")
assert rows("SELECT d FROM t WHERE n = 2") == [("x",)]

# An INSERT does not read what its own triggers write.
refused("INSERT INTO posts(given) SELECT at FROM audit", "while a trigger changes it")
rows("WITH old AS MATERIALIZED (SELECT at FROM audit) INSERT INTO posts(given) SELECT * FROM old")
assert rows("SELECT count(*) FROM audit") == [(10000,)]

# A native table that appears later does not get the rows of a trigger.
rows("CREATE TEMP TABLE audit(at)")
for _ in range(2):
    refused("INSERT INTO posts(given) VALUES (1)", "names audit")
assert rows("SELECT * FROM temp.audit") == []

# FAIL and ROLLBACK say what they cannot do.
define("""CREATE TABLE u(n); CREATE TRIGGER stop BEFORE INSERT ON u BEGIN
    SELECT CASE new.n WHEN 2 THEN RAISE(FAIL, 'two') WHEN 3 THEN RAISE(ROLLBACK, 'three') END; END""")
refused("INSERT INTO u VALUES (1), (2)", "two (in the extension, FAIL also undoes")
db.executescript("BEGIN; INSERT INTO u VALUES (1)")
refused("INSERT INTO u VALUES (3)", "three")
for text in "SELECT * FROM u", "INSERT INTO u VALUES (1)", "COMMIT":
    refused(text, "has rolled the transaction back")
assert rows("SELECT * FROM u") == []

# Without a trusted schema, stored views work, and the program's functions do not.
db.create_function("own", 0, lambda: 5)
define("CREATE TABLE w(a DEFAULT (own()), b); CREATE VIEW v AS SELECT a FROM w")
rows("INSERT INTO w(b) VALUES (1)")
rows("PRAGMA trusted_schema = OFF")
rows("SELECT kiln_refresh()")
assert rows("SELECT * FROM v") == [(5,)]
refused("INSERT INTO w(b) VALUES (1)", "unsafe use of own()")
END
