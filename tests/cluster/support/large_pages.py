# SPDX-License-Identifier: Apache-2.0
"""Pages of large records.  The gateway's are those of the client library."""
import json
import os

from served_nodes import Client, Node, expect, kiln, run

SIZES = [10] * 5 + [100_000] * 50 + [1_900_000] * 3 + [10] * 5
NUMBERS = list(range(len(SIZES)))
DATABASES = {"whole": (), "parts": ("PARTITIONS", 3, "COPIES", 1)}
# Under TSan a page takes seconds, so on a busy machine it can exceed the gateway's time limit.
ATTEMPTS = 10 if "thread" in os.environ.get("KILN_SANITIZE", "") else 1


def rows_of(database, *words, after=()):
    rows, position, pages = [], b"", 0
    while pages == 0 or position:
        for _ in range(ATTEMPTS):
            reply = client.ask("KILN.TXN", database, *words, len(SIZES), position, *after)
            if not (isinstance(reply, str) and reply.startswith("-CLUSTERDOWN")):
                break
        assert isinstance(reply, list), (database, words, reply)
        position, page = reply[0]
        rows += map(json.loads, page)
        pages += 1
        assert pages < len(SIZES)
    assert pages > 1
    return rows


def check_records(rows, numbers):
    assert [(row["n"], len(row["body"])) for row in rows] == [(n, SIZES[n]) for n in numbers]


def searches_and_queries_return_every_record():
    for database in DATABASES:
        check_records(rows_of(database, "SEARCH", "by_n", "{}", "{}", "{}"), NUMBERS)
        check_records(rows_of(database, "QUERY", "c", '{"order":["-n"],"offset":2}'),
                      NUMBERS[-3::-1])
        rows = rows_of(database, "QUERY", "c", '{"select":["n","body"],"order":["unindexed"]}')
        assert [(n, len(body)) for n, body in rows] == list(enumerate(SIZES))


def groups_are_returned_once():
    for database in DATABASES:
        for order, numbers in (([], NUMBERS), (["-sum(unindexed)"], NUMBERS[::-1])):
            query = {"group": ["n"], "select": ["n", "max(body)"], "order": order}
            assert [row[0] for row in rows_of(database, "QUERY", "c", json.dumps(query))] == numbers


def the_client_leaves_room_for_other_operations():
    after = ("KEYGET", "k", "key0", "KEYGET", "k", "key1")
    check_records(rows_of("parts", "SEARCH", "by_n", "{}", "{}", "{}", after=after), NUMBERS)


def a_list_without_a_position_is_never_short():
    for database in DATABASES:
        expect(client.ask("KILN.TXN", database, "SCAN", "c", 1, 1000), "-TOOBIG")
        expect(client.ask("KILN.TXN", database, "KEYRANGE", "k", "-", "+", 1000), "-TOOBIG")


def the_command_lists_everything():
    url = f"kiln://{node.address}/parts"
    for words, marker, count in ((("scan", url, "k"), "key", 5),
                                 (("record", "dump", url, "c"), "unindexed", len(SIZES)),
                                 (("index", "search", url, "by_n"), "unindexed", len(SIZES))):
        status, output = kiln(*words)
        assert (status, output.count(marker)) == (0, count), (words, output[:200])


node = Node("node", "--new")
client = Client(node)
for name, options in DATABASES.items():
    client.change("KILN.DB", "CREATE", name, *options)
    expect(client.ask("KILN.TXN", name, *"CONTAINER c FIELD n int INDEX c by_n n".split()), "OK")
    for n, size in enumerate(SIZES):
        record = json.dumps({"n": n, "unindexed": n, "body": "x" * size})
        assert isinstance(client.ask("KILN.TXN", name, "ADD", "c", record), list)
    for n in range(5):
        expect(client.ask("KILN.TXN", name, "KEYPUT", "k", f"key{n}", "v" * 1_900_000), "OK")
run([searches_and_queries_return_every_record, groups_are_returned_once,
     the_client_leaves_room_for_other_operations, a_list_without_a_position_is_never_short,
     the_command_lists_everything])
node.stop()
