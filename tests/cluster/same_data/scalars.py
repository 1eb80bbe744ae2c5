# SPDX-License-Identifier: Apache-2.0
"""A scalar text that spells an array, in the frames and the JSON of SQL results."""
import contextlib
import json
import unittest

import pyarrow  # noqa: F401 (first, because it may need a newer OpenSSL than kiln would load)

# isort: split
import kiln
from kiln import dbapi
from same_data import Targets, command


class Scalars(Targets):
    def test_a_scalar_that_spells_an_array_stays_a_scalar(self):
        text, long = '["a"]', "x" * 500

        def shown(client, target, query):
            """The column s in the frames, also after some tuples, and in JSON; or the errors."""
            def frame(result, skipped):
                try:
                    for _ in range(skipped):
                        next(result)
                    return result.to_arrow_table()["s"].to_pylist()[-1:]
                except (kiln.Error, dbapi.Error) as error:
                    self.assertRegex(str(error), 'column "s" .* both arrays and .*records$')
                    return "ambiguous"

            printed = command("sql", target, query, "--json")
            if printed.returncode != 0:
                self.assertRegex(printed.stderr, 'column "s" .* both arrays and .*records')
            results = ["ambiguous" if printed.returncode != 0 else
                       [json.loads(printed.stdout.splitlines()[-1])["s"]]]
            self.assertEqual(command("sql", target, query, "--csv").returncode, 0)
            for skipped in 0, len(list(client.sql(query))) - 1:
                results.append(frame(client.sql(query), skipped))
                with contextlib.closing(dbapi.connect(target)) as connection:
                    results.append(frame(connection.execute(query), skipped))
                    connection.execute("BEGIN")
                    results.append(frame(connection.execute(query), skipped))
                if "://" not in target:
                    with kiln.open(target, shared=True) as db:
                        results.append(frame(db.sql(query), skipped))
                        with db.read() as txn:
                            results.append(frame(txn.sql(query), skipped))
            self.assertEqual(results, results[:1] * len(results), (target, query))
            return results[0]

        def run(client, target):
            def check(query, wanted):
                self.assertEqual(shown(client, target, query), wanted, (target, query))

            batch = kiln.Batch()
            for n in range(3000):  # the scalar comes after the first page
                batch.add("things", {"n": n, "s": long, "v": n or "[draft]"})
            client.transact(batch)
            client.add("things", {"n": 3000, "s": text, "v": "[1]", "g": {"s": text}})
            listed = client.add("things", {"n": 3001, "s": ["a"], "v": [1], "g": {"s": ["a"]}})
            list(client.sql("CREATE INDEX by_s ON things(s)"))
            check("SELECT s FROM things WHERE n < 3001 ORDER BY n", [text])
            check("SELECT s FROM things WHERE n = 3001", [["a"]])
            check("SELECT v AS s FROM things WHERE n = 3000", ["[1]"])
            check("SELECT s, v || '' FROM things WHERE n IN (0, 3001) ORDER BY n", [["a"]])
            check("SELECT s FROM things ORDER BY n", "ambiguous")
            check("SELECT s FROM things WHERE n >= 3000 GROUP BY s, n", "ambiguous")
            check("SELECT CAST(s AS TEXT) AS s FROM things ORDER BY n", [text])
            if not target.endswith("p"):  # partitions refuse to create and fill a table at once
                copy = "CREATE TABLE {} AS SELECT s FROM things WHERE n {} GROUP BY -n".format
                with self.assertRaisesRegex(kiln.Error, 'column "s": .* both as an array and'):
                    client.sql(copy("both", ">= 3000"))
                client.sql(copy("scalar", "= 3000"))
                check("SELECT s FROM scalar", [text])
                client.sql(copy("list", "= 3001"))
                check("SELECT s FROM list", [["a"]])
            client.delete("things", listed)
            check("SELECT s FROM things ORDER BY n", [text])
            check(f"SELECT s FROM things WHERE s = '{text}'", [text])
            check("SELECT s, count(*) FROM things GROUP BY s ORDER BY s DESC", [text])
            check('SELECT "g.s" AS s FROM things WHERE n = 3000', [text])
            changed = client.sql("UPDATE things SET n = -1 WHERE n = 3000 RETURNING s")
            self.assertEqual(changed.to_arrow_table()["s"].to_pylist(), [text], target)
            check("SELECT s FROM things WHERE n = -1", [text])
            return {}

        self.compare(run)


if __name__ == "__main__":
    unittest.main()
