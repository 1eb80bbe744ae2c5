# SPDX-License-Identifier: Apache-2.0
"""The VALUE arguments of `kiln sql` are numbers or texts, as their places need."""
import json
import shlex
import subprocess

from nodes import PROGRAMS, OneNode

LONG = "123456789012345678901234567890"
SCHEMA = ("CREATE TABLE t(id INTEGER PRIMARY KEY, zip TEXT, price REAL, "
          "n INTEGER, loose); CREATE VIEW v AS SELECT id, zip AS code, price * n AS sum, "
          "substr(zip, 3) AS rest, -n AS minus FROM t")
# Each has a statement, its words, and the first column of its rows.  None: it is refused.
CASES: list[tuple[str, list[str], list[object] | None]] = [
    ("INSERT INTO t VALUES (?, ?, ?, ?, ?), (?, ?, ?, ?, ?)",
     ["1", "007", "1.50", "02", "5", "2", "1.10", "1e1", "3", "x"], []),
    ("INSERT INTO t(zip, id) SELECT ?, ?; INSERT INTO t(id, zip) VALUES (4, coalesce(?, 'a'))",
     ["1e3", "3", LONG], []),
    ("SELECT zip FROM t ORDER BY id", [], ["007", "1.10", "1e3", LONG]),
    ("SELECT id FROM t WHERE price * n < ?", ["10"], [1]),
    ("SELECT id FROM t WHERE price * n BETWEEN ? AND ?", ["2.50", "1e1"], [1]),
    ("SELECT id FROM t WHERE price * n IN (?, ?) AND -n < ?", ["030", "4", "00"], [2]),
    ("SELECT id FROM v WHERE sum > :low AND code <> :code", ["1.0e0", "007"], [2]),
    ("SELECT count(*) FROM t HAVING count(*) > ?", ["03"], [4]),
    ("SELECT id FROM t WHERE zip IN (?, ?, ?) ORDER BY id LIMIT ?",
     ["7", "1.10", LONG, "05"], [2, 4]),
    ("SELECT id FROM t WHERE (zip, price + 0) = (?, ?)", ["007", "1.50"], [1]),
    ("SELECT id FROM t WHERE substr(zip, ?, 1) = ?", ["3", "7"], [1]),
    ("SELECT id FROM t WHERE zip LIKE ? || '%'", ["00"], [1]),
    ("SELECT id FROM t WHERE loose = ?", ["5"], [1]),
    ("SELECT id FROM t WHERE zip = ?1 OR n = ?1 ORDER BY id", ["03"], [2]),
    ("SELECT CASE n * 1 WHEN ? THEN 'yes' END FROM t WHERE id = 1", ["02"], ["yes"]),
    ("SELECT max(price, ?) FROM t WHERE id = 2", ["2.50"], [10]),
    ("SELECT ?", ["12"], [12]),
    ("SELECT ?", ["0x12"], ["0x12"]),
    ("SELECT ?", [LONG], [LONG]),
    ("SELECT CASE WHEN n > 2 THEN ? END FROM t WHERE id = 2", ["+47"], ["+47"]),
    ("DELETE FROM t WHERE id IN (SELECT id FROM v WHERE rest > ?) RETURNING id", ["8"], []),
    ("SELECT id FROM v WHERE minus < ?", ["--", "-02"], [2]),
    ("SELECT substr(zip, 3) AS r FROM t GROUP BY r HAVING r = ?", ["10"], ["10"]),
    ("SELECT id FROM t WHERE ?1 = 'all' OR price * n > nullif(?1, '')", ["11"], [2]),
    ("SELECT printf('%s %.1f', ?, ?) || date(?, 'unixepoch')", ["007", "1.10", "0.50"],
     ["007 1.11970-01-01"]),
    ("SELECT value FROM json_each(?)", ["1.10"], [1.1]),
    ("INSERT INTO t(id, zip, n) VALUES (2, '10', 4) ON CONFLICT DO UPDATE SET loose = 'y' "
     "WHERE excluded.zip = ? AND excluded.n > ? RETURNING id", ["10", "03"], [2]),
    ("UPDATE t SET (n, zip) = (?, ?) WHERE id = 3 RETURNING zip", ["04", "+47"], ["+47"]),
    ("INSERT INTO t(id) VALUES (3) ON CONFLICT DO UPDATE SET zip = ? RETURNING zip",
     ["00"], ["00"]),
    ("UPDATE t SET loose = ?", ["007"], None),
    ("DELETE FROM t WHERE zip = :x OR price * n < :x", ["007"], None),
    ("WITH c(z) AS (VALUES (?)) UPDATE t SET zip = (SELECT z FROM c)", ["007"], None),
    ("UPDATE t SET loose = CAST(? AS TEXT) WHERE id = 4 RETURNING loose", ["007"], ["007"]),
    ("UPDATE t SET loose = CAST(? AS NUMERIC) WHERE id = 4 RETURNING loose", ["007"], [7]),
    ("DELETE FROM t WHERE price * n < ? RETURNING id", ["10"], [1]),
]


def kiln(*words: str, lines: str = "") -> "subprocess.CompletedProcess[str]":
    return subprocess.run([PROGRAMS + "kiln", *words], input=lines, capture_output=True, text=True,
                          timeout=120)


class Words(OneNode):
    def run_cases(self, target: str, in_shell: bool = False) -> None:
        self.assertEqual(kiln("sql", target, SCHEMA, "--create").stderr, "")
        for text, words, wanted in CASES:
            with self.subTest(text):
                line = shlex.join(["sql", "--json", text, *words]) + "\n"
                done = (kiln("shell", target, lines=line) if in_shell
                        else kiln("sql", target, "--json", text, *words))
                if wanted is None:
                    self.assertNotEqual(done.returncode, 0)
                    self.assertIn("007 may mean a number or a text here; write CAST", done.stderr)
                    continue
                self.assertEqual(done.stderr, "")
                rows = map(json.loads, done.stdout.splitlines())
                self.assertEqual([next(iter(row.values())) for row in rows], wanted)

    def test_a_directory(self) -> None:
        self.run_cases("db")

    def test_the_shell(self) -> None:
        self.run_cases("db", in_shell=True)

    def test_replicas(self) -> None:
        url = f"kiln://{self.address}/copies"
        self.run_cases(url)

    def test_partitions(self) -> None:
        self.database(url := f"kiln://{self.address}/parts", 2)
        self.run_cases(url)

    def test_a_generated_column_takes_no_value(self) -> None:
        done = kiln("sql", "db", "--create", "--json", "CREATE TABLE t(a AS (1), z TEXT, n REAL);"
                    "INSERT INTO t VALUES (?, ?) RETURNING z, n", "007", "1.50")
        self.assertEqual((done.stderr, done.stdout), ("", '{"z":"007","n":1.5}\n'))

    def test_stored_values_decide_an_equality_without_types(self) -> None:
        kiln("sql", "db", "--create", "CREATE TABLE t(k, j TEXT AS (json_object('a', k)));"
             "INSERT INTO t VALUES ('10'), ('007'), (20), (30), ('30')")
        for test in "k <> ?", "t.k NOT IN (?)", "? IS NOT j ->> 'a'":
            for word, count in ("10", 4), ("007", 4), ("20", 4), ("008", 5):
                done = kiln("sql", "db", "--json", f"SELECT count(*) n FROM t WHERE {test}", word)
                self.assertEqual((done.stderr, done.stdout), ("", f'{{"n":{count}}}\n'), word)
            for word in "30", "020":
                done = kiln("sql", "db", f"DELETE FROM t WHERE {test}", word)
                self.assertIn(f"{word} may mean a number or a text here", done.stderr)

    def test_an_index_search_reads_a_word_as_its_column_does(self) -> None:
        self.database(parts := f"kiln://{self.address}/indexed", 2)
        for target in "db", f"kiln://{self.address}/single", parts:
            done = kiln("sql", target, "--create", "CREATE TABLE t(n NUMERIC, s CLOB, u);"
                        "CREATE INDEX n ON t(n); CREATE INDEX s ON t(s); CREATE INDEX u ON t(u)")
            self.assertEqual(done.stderr, "")
            kiln("sql", target, "INSERT INTO t VALUES (7, '10', '007'), (1.5, '007', 7), (4, 0, 7)")
            for words, count in (("n 007", 1), ("n +1.50", 1), ("n --from 02", 2), ("n --to 05", 2),
                                 ("n --through 04.0", 2), ("s 10", 1), ("s 007", 1), ("u 007", 1),
                                 ("u 7", 2)):
                with self.subTest(target=target, words=words):
                    done = kiln("index", "count", target, *words.split())
                    self.assertEqual((done.stderr, done.stdout), ("", f"{count}\n"))
                    done = kiln("index", "search", target, *words.split())
                    self.assertEqual(len(done.stdout.splitlines()), count)

    def test_a_loaded_table_on_partitions(self) -> None:
        self.database(url := f"kiln://{self.address}/loaded", 2)
        kiln("record", "load", url, "t", "--create", lines='{"zip":"007","n":2.5}\n')
        done = kiln("sql", url, "--json", "SELECT n FROM t WHERE zip = ? AND n = ?", "007", "2.50")
        self.assertEqual((done.stderr, done.stdout), ("", '{"n":2.5}\n'))
