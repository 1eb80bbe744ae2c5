# SPDX-License-Identifier: Apache-2.0
"""The tables of `serverbench.py --delay`.  Each of its lines has a median and a range."""
from figures_rows import Reader, joined, line
from figures_suites import Tables

OWN, PEER = "concurrent SERIALIZABLE", "PostgreSQL SERIALIZABLE"
ORDERS = [f"{ms} ms, {count} clients" for ms in (1, 10) for count in (8, 32)]
RANGE = "median|lowest|highest"


def spread(what: str, name: str, cell: str = "{:lead}") -> Reader:
    return line(rf"{what}: {name} # \(# to #\)", "|".join([cell] * 3))


def medians(what: str, names: list[str], pair: str) -> Reader:
    """The rates, and the ratios of one pair."""
    return joined([*(line(f"{what}: {name} #", "{:,.0f}") for name in names), spread(what, pair)])


DELAY: Tables = {
    f"orders/s at SERIALIZABLE|kiln, concurrent|PostgreSQL|lead: {RANGE}|cores busy: kiln|"
    "PostgreSQL": {
        case: joined([medians(f"orders, {case}", [OWN, PEER], f"{OWN} over {PEER}"),
                      *(line(f"orders, {case}: {name} # .* on # cores", "{1:.1f}")
                        for name in (OWN, PEER))]) for case in ORDERS},
    "orders/s at the default isolation|kiln, locking|kiln, concurrent|PostgreSQL|"
    f"lead of concurrent: {RANGE}": {
        case: medians(f"orders, {case}", ["locking", "concurrent", "PostgreSQL"],
                      "concurrent over PostgreSQL") for case in ORDERS},
    f"orders/s of 8 clients at 1 ms, and a ninth in a transaction|with it|without|"
    f"relative: {RANGE}": {
        f"{title}: {kind}": medians(f"neighbour, {name}", [kind, "none"], f"{kind} over none")
        for title, name in (("kiln, concurrent", OWN), ("kiln, locking", "locking"),
                            ("PostgreSQL", PEER)) for kind in ("pausing", "idle", "vanished")},
    "TPC-C with 8 clients at 1 ms, transactions/s|kiln|PostgreSQL, default|"
    f"PostgreSQL, SERIALIZABLE|lead over SERIALIZABLE: {RANGE}": {
        mode: medians("TPC-C, 1 ms, 8 clients", [mode, "PostgreSQL", PEER], f"{mode} over {PEER}")
        for mode in ("locking", "concurrent")},
    f"an order at 1 ms while a host is frozen|{RANGE}": {
        f"{title}: a {name} connection": spread(f"a frozen {role}", name, "{:,.0f} ms")
        for title, role in (("a follower", "follower"),
                            ("the leader, after the election", "leader"))
        for name in ("new", "pooled")},
    f"an order on a new connection|{RANGE}": {
        title: spread("round trips", name, "{:.0f} round trips")
        for title, name in (("8 partitions", "partitions"), ("replicas, concurrent", "concurrent"),
                            ("PostgreSQL", "PostgreSQL"))}}
