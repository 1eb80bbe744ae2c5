# SPDX-License-Identifier: Apache-2.0
"""The calls on records of callbench.py.  Both sides have a unique index of the field `number`."""
import json
import random

import engines

CALLS = ("get", "get_many", "add", "add_many", "replace", "patch", "upsert", "delete", "scan",
         "index_get", "index_range")
SHORT = 10  # records in a range


class Records:
    CALLS = CALLS

    def __init__(self, count, size):
        def record(number):
            return {"number": number} | {f"field{n}": (f"text {number}", number / 4, n)[n % 3]
                                         for n in range(size - 1)}

        self.ids = list(range(1, count + 1))
        self.records = [record(number) for number in self.ids]
        self.fresh = [record(count + number) for number in self.ids]
        random.Random(1).shuffle(self.ids)


class KilnRecords(Records):
    def __init__(self, directory, count, size):
        import kiln
        super().__init__(count, size)
        kiln.cache_limit(engines.CACHE_BYTES)
        self.db = kiln.open(f"{directory}/db")
        with self.db.write() as txn:
            txn.container("c", create=True).add_many(self.records)
            txn.define_index("by_number", "c", ["number"], unique=True)

    def close(self):
        self.db.close()

    def get(self):
        with self.db.read() as txn:
            records = txn.container("c")
            return sum(len(records[id]) for id in self.ids)

    def get_many(self):
        with self.db.read() as txn:
            return sum(map(len, txn.container("c").get_many(self.ids)))

    def add(self):
        with self.db.write() as txn:
            return sum(map(txn.container("c").add, self.fresh))

    def add_many(self):
        with self.db.write() as txn:
            return len(txn.container("c").add_many(self.fresh))

    def replace(self):
        with self.db.write() as txn:
            records = txn.container("c")
            for id in self.ids:
                records[id] = self.fresh[id - 1]

    def patch(self):
        with self.db.write() as txn:
            patch = txn.container("c").patch
            for id in self.ids:
                patch(id, {"field2": id})

    def upsert(self):
        with self.db.write() as txn:
            upsert, index = txn.container("c").upsert, txn.index("by_number")
            for id in self.ids:
                upsert(index, self.records[id - 1])

    def delete(self):
        with self.db.write() as txn:
            records = txn.container("c")
            for id in self.ids:
                del records[id]

    def scan(self):
        with self.db.read() as txn:
            return sum(len(record) for record in txn.container("c").scan())

    def index_get(self):
        with self.db.read() as txn:
            get = txn.index("by_number").get
            return sum(len(get(id)) for id in self.ids)

    def index_range(self):
        with self.db.read() as txn:
            index = txn.index("by_number")
            return sum(len(record) for id in self.ids[::SHORT]
                       for record in index.range(low=id, high=id + SHORT - 1))


class SqliteRecords(Records):
    """The program copies `number` to a column, which is faster than an index of the JSON."""

    INSERT = "INSERT INTO c(number, body) VALUES (?, ?)"

    def __init__(self, directory, count, size):
        super().__init__(count, size)
        self.db = engines.connect("sqlite3", directory)
        self.db.execute("CREATE TABLE c(id INTEGER PRIMARY KEY, number INTEGER UNIQUE, body TEXT)")
        with self.db:
            self.db.executemany(self.INSERT, map(self.row, self.records))

    @staticmethod
    def row(record):
        return record["number"], json.dumps(record)

    def close(self):
        self.db.close()

    def fields(self, condition, values):
        """The count of fields in the records that one query for each of the values finds."""
        query = f"SELECT body FROM c WHERE {condition}"
        self.db.execute("BEGIN")
        return sum(len(json.loads(body)) for value in values
                   for body, in self.db.execute(query, (value,)))

    def get(self):
        return self.fields("id = ?", self.ids)

    def get_many(self):
        return self.fields("id IN (SELECT value FROM json_each(?))", [json.dumps(self.ids)])

    def add(self):
        with self.db:
            return sum(self.db.execute(self.INSERT, self.row(each)).lastrowid
                       for each in self.fresh)

    def add_many(self):
        with self.db:
            return self.db.executemany(self.INSERT, map(self.row, self.fresh)).rowcount

    def replace(self):
        with self.db:
            for id in self.ids:
                self.db.execute("UPDATE c SET number = ?, body = ? WHERE id = ?",
                                (*self.row(self.fresh[id - 1]), id))

    def patch(self):
        with self.db:
            for id in self.ids:
                self.db.execute("UPDATE c SET body = json_set(body, '$.field2', ?) WHERE id = ?",
                                (id, id))

    def upsert(self):
        upsert = self.INSERT + " ON CONFLICT (number) DO UPDATE SET body = excluded.body"
        with self.db:
            for id in self.ids:
                self.db.execute(upsert, self.row(self.records[id - 1]))

    def delete(self):
        with self.db:
            for id in self.ids:
                self.db.execute("DELETE FROM c WHERE id = ?", (id,))

    def scan(self):
        return self.fields("id > ?", [0])

    def index_get(self):
        return self.fields("number = ?", self.ids)

    def index_range(self):
        return self.fields(f"number BETWEEN ?1 AND ?1 + {SHORT - 1}", self.ids[::SHORT])
