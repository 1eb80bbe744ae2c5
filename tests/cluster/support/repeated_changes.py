# SPDX-License-Identifier: Apache-2.0
"""Schema changes of a partitioned database that are sent again with their request ids."""
from served_nodes import Client, Node, expect, run, soon

TOO_OLD = "-STATE the request id is too old"


def txn(text):
    return client.insist("KILN.TXN", "shop", *text.split())


def once(name, sequence, text, command=("KILN.DB", "ALTER")):
    return client.insist("KILN.ONCE", name, sequence, *command, "shop", *text.split())


def forget_outcomes(prefix):
    for n in range(17):
        assert isinstance(txn(f"FIELD {prefix}{n} int"), list)


def a_drop_runs_once():
    global node, client
    txn("CONTAINER c")
    assert once("job", 1, "DROPCONTAINER c") == ["OK"]
    txn("CONTAINER c")
    txn("ADD c {}")
    assert once("job", 1, "DROPCONTAINER c") == ["OK"]
    forget_outcomes("a")
    expect(once("job", 1, "DROPCONTAINER c"), TOO_OLD)
    expect(once("job", 1, "DROPCONTAINER c", ("KILN.TXN",)), TOO_OLD)
    node.stop()
    node = Node("node")
    client = Client(node)
    soon(lambda: txn("COUNT c") == [1])
    expect(once("job", 1, "DROPCONTAINER c"), TOO_OLD)
    assert txn("COUNT c") == [1]
    assert once("job", 2, "DROPCONTAINER c") == ["OK"]
    expect(txn("COUNT c"), "-NOTFOUND")


def a_change_that_had_nothing_to_do_stays_without_effect():
    txn("CONTAINER d")
    assert once("idle", 1, "CONTAINER d") == ["OK"]
    txn("DROPCONTAINER d")
    assert once("idle", 1, "CONTAINER d") == ["OK"]
    expect(txn("COUNT d"), "-NOTFOUND")


def an_old_definition_is_refused_only_after_a_drop():
    assert once("old", 1, "CONTAINER g") == ["OK"]
    forget_outcomes("c")
    assert once("old", 1, "CONTAINER g") == ["OK"]
    txn("DROPCONTAINER g")
    expect(once("old", 1, "CONTAINER g"), TOO_OLD)


def a_replaced_mark_is_too_old():
    assert once("busy", 1, "CONTAINER e") == ["OK"]
    assert once("busy", 1025, "DROPCONTAINER e") == ["OK"]
    expect(once("busy", 1, "CONTAINER e"), TOO_OLD)


def ids_are_apart_from_those_of_redis_and_of_an_earlier_database():
    assert client.ask("KILN.ONCE", "both", 1, "INCR", "counter") == 1
    for _ in range(2):
        assert once("both", 1, "CONTAINER f") == ["OK"]
        assert txn("COUNT f") == [0]
        forget_outcomes("b")
        client.change("KILN.DB", "DROP", "shop")
        client.change("KILN.DB", "CREATE", "shop", "PARTITIONS", 2, "COPIES", 1)


node = Node("node", "--new")
client = Client(node)
client.change("KILN.DB", "CREATE", "shop", "PARTITIONS", 2, "COPIES", 1)
run([a_drop_runs_once, a_change_that_had_nothing_to_do_stays_without_effect,
     an_old_definition_is_refused_only_after_a_drop, a_replaced_mark_is_too_old,
     ids_are_apart_from_those_of_redis_and_of_an_earlier_database])
node.stop()
