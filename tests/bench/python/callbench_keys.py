# SPDX-License-Identifier: Apache-2.0
"""The calls on keys of callbench.py.  Each visits every key once, and no commit is synced."""
import random

import engines  # it finds the package

CALLS = ("get", "get_alone", "get_many", "contains", "put", "put_alone", "put_many", "insert",
         "delete", "delete_many", "append", "compare_swap", "scan", "scan_keys", "scan_short",
         "cursor_next", "cursor_seek")
SHORT = 10  # keys in a short scan


class Keys:
    CALLS = CALLS

    def __init__(self, count, size):
        self.keys = [b"key-%010d" % number for number in range(count)]
        self.value = random.Random(1).randbytes(size)
        self.pairs = [(key, self.value) for key in self.keys]
        random.Random(2).shuffle(self.keys)
        self.fresh = [key + b"+" for key in self.keys]


class KilnKeys(Keys):
    def __init__(self, directory, count, size):
        import kiln
        super().__init__(count, size)
        kiln.cache_limit(engines.CACHE_BYTES)
        self.db = kiln.open(f"{directory}/db", durability=kiln.Durability.OS)
        with self.db.write() as txn:
            txn.collection("c", create=True).put_many(self.pairs)
        self.db.checkpoint()

    def close(self):
        self.db.close()

    def get(self):
        with self.db.read() as txn:
            get = txn.collection("c").get
            return sum(len(get(key)) for key in self.keys)

    def get_alone(self):
        total = 0
        for key in self.keys:
            with self.db.read() as txn:
                total += len(txn.collection("c")[key])
        return total

    def get_many(self):
        with self.db.read() as txn:
            return len(txn.collection("c").get_many(self.keys))

    def contains(self):
        with self.db.read() as txn:
            pairs = txn.collection("c")
            return sum(key in pairs for key in self.keys)

    def put(self):
        with self.db.write() as txn:
            pairs = txn.collection("c")
            for key in self.keys:
                pairs[key] = self.value

    def put_alone(self):
        for key in self.keys:
            with self.db.write() as txn:
                txn.collection("c")[key] = self.value

    def put_many(self):
        with self.db.write() as txn:
            txn.collection("c").put_many((key, self.value) for key in self.fresh)

    def insert(self):
        with self.db.write() as txn:
            insert = txn.collection("c").insert
            for key in self.fresh:
                insert(key, self.value)

    def delete(self):
        with self.db.write() as txn:
            discard = txn.collection("c").discard
            return sum(discard(key) for key in self.keys)

    def delete_many(self):
        with self.db.write() as txn:
            return txn.collection("c").delete_many(self.keys)

    def append(self):
        with self.db.write() as txn:
            append = txn.collection("c").append
            for key in self.keys:
                append(key, b"more")

    def compare_swap(self):
        with self.db.write() as txn:
            swap = txn.collection("c").compare_swap
            for key in self.keys:
                swap(key, self.value, b"new")

    def scan(self):
        with self.db.read() as txn:
            return sum(len(value) for _, value in txn.collection("c").scan())

    def scan_keys(self):
        with self.db.read() as txn:
            return sum(map(len, txn.collection("c").scan_keys()))

    def scan_short(self):
        with self.db.read() as txn:
            scan = txn.collection("c").scan
            return sum(len(list(scan(prefix=key[:-1]))) for key in self.keys[::SHORT])

    def cursor_next(self):
        with self.db.read() as txn, txn.collection("c").cursor() as cursor:
            return sum(len(cursor.next()[1]) for _ in self.keys)

    def cursor_seek(self):
        with self.db.read() as txn, txn.collection("c").cursor() as cursor:
            return sum(len(cursor.seek(key)[1]) for key in self.keys)


class LmdbKeys(Keys):
    def __init__(self, directory, count, size):
        import lmdb
        super().__init__(count, size)
        self.db = lmdb.open(directory, map_size=1 << 32, sync=False)
        with self.db.begin(write=True) as txn:
            txn.cursor().putmulti(self.pairs)
        self.db.sync(True)

    def close(self):
        self.db.close()

    def get(self):
        with self.db.begin() as txn:
            return sum(len(txn.get(key)) for key in self.keys)

    def get_alone(self):
        total = 0
        for key in self.keys:
            with self.db.begin() as txn:
                total += len(txn.get(key))
        return total

    def get_many(self):
        with self.db.begin() as txn:
            return len(txn.cursor().getmulti(self.keys))

    def contains(self):
        with self.db.begin() as txn:
            return sum(map(txn.cursor().set_key, self.keys))

    def put(self):
        with self.db.begin(write=True) as txn:
            for key in self.keys:
                txn.put(key, self.value)

    def put_alone(self):
        for key in self.keys:
            with self.db.begin(write=True) as txn:
                txn.put(key, self.value)

    def put_many(self):
        with self.db.begin(write=True) as txn:
            txn.cursor().putmulti((key, self.value) for key in self.fresh)

    def insert(self):
        with self.db.begin(write=True) as txn:
            for key in self.fresh:
                txn.put(key, self.value, overwrite=False)

    def delete(self):
        with self.db.begin(write=True) as txn:
            return sum(txn.delete(key) for key in self.keys)

    delete_many = delete

    def append(self):
        with self.db.begin(write=True) as txn:
            for key in self.keys:
                txn.put(key, txn.get(key) + b"more")

    def compare_swap(self):
        with self.db.begin(write=True) as txn:
            for key in self.keys:
                if txn.get(key) == self.value:
                    txn.put(key, b"new")

    def scan(self):
        with self.db.begin() as txn:
            return sum(len(value) for _, value in txn.cursor())

    def scan_keys(self):
        with self.db.begin() as txn:
            return sum(map(len, txn.cursor().iternext(values=False)))

    def scan_short(self):
        total = 0
        with self.db.begin() as txn:
            for first in self.keys[::SHORT]:
                cursor, prefix = txn.cursor(), first[:-1]
                cursor.set_range(prefix)
                for key, _ in cursor:
                    if not key.startswith(prefix):
                        break
                    total += 1
        return total

    def cursor_next(self):
        with self.db.begin() as txn, txn.cursor() as cursor:
            return sum(cursor.next() and len(cursor.item()[1]) for _ in self.keys)

    def cursor_seek(self):
        with self.db.begin() as txn, txn.cursor() as cursor:
            return sum(cursor.set_range(key) and len(cursor.item()[1]) for key in self.keys)
