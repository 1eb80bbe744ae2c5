# SPDX-License-Identifier: Apache-2.0
"""The tables of `serverbench.py --delay`.  Each of its lines has a median and a range."""
from figures_rows import Cells, Output, Reader, joined, lead, line
from figures_suites import Tables

OWN, PEER = "concurrent SERIALIZABLE", "PostgreSQL SERIALIZABLE"
ORDERS = [f"{ms} ms, {count} clients" for ms in (1, 10) for count in (8, 32)]
TPCC = "TPC-C, 1 ms, 8 clients"
ROUNDS = "lowest of a round|highest"


def medians(what: str, names: list[str], pair: str) -> Reader:
    """The rates, the ratio of the last two, and the range of that pair's ratios in the rounds."""
    def read(output: Output) -> Cells:
        rates = [output.first(f"{what}: {name} #")[0] for name in names]
        ratios = output.first(rf"{what}: {pair} [\d.]+ \(# to #\)")
        return [*(f"{rate:,.0f}" for rate in rates), lead(rates[-2] / rates[-1]),
                *(f"{ratio:lead}" for ratio in ratios)]
    return read


DELAY: Tables = {
    f"orders/s at SERIALIZABLE|kiln, concurrent|PostgreSQL|lead|{ROUNDS}|cores busy: kiln|"
    "PostgreSQL": {
        case: joined([medians(f"orders, {case}", [OWN, PEER], f"{OWN} over {PEER}"),
                      *(line(f"orders, {case}: {name} # .* on # cores", "{1:.1f}")
                        for name in (OWN, PEER))]) for case in ORDERS},
    "orders/s at the default isolation|kiln, locking|kiln, concurrent|PostgreSQL|"
    f"lead of concurrent|{ROUNDS}": {
        case: medians(f"orders, {case}", ["locking", "concurrent", "PostgreSQL"],
                      "concurrent over PostgreSQL") for case in ORDERS},
    f"orders/s of 8 clients at 1 ms, and a ninth in a transaction|with it|without|"
    f"relative|{ROUNDS}": {
        f"{title}: {kind}": medians(f"neighbour, {name}", [kind, "none"], f"{kind} over none")
        for title, name in (("kiln, concurrent", OWN), ("kiln, locking", "locking"),
                            ("PostgreSQL", PEER)) for kind in ("pausing", "idle", "vanished")},
    "TPC-C with 8 clients at 1 ms, serializable transactions/s|kiln|PostgreSQL|"
    f"lead|{ROUNDS}|PostgreSQL at READ COMMITTED": {
        mode: joined([medians(TPCC, [mode, PEER], f"{mode} over {PEER}"),
                      line(f"{TPCC}: PostgreSQL #", "{:,.0f}")])
        for mode in ("locking", "concurrent")},
    "an order at 1 ms while a host is frozen|median|lowest|highest": {
        f"{title}: a {name} connection": line(rf"a frozen {role}: {name} # \(# to #\)",
                                              "|".join(["{:,.0f} ms"] * 3))
        for title, role in (("a follower", "follower"),
                            ("the leader, after the election", "leader"))
        for name in ("new", "pooled")},
    "an order on a new connection|median": {
        title: line(f"round trips: {name} #", "{:.0f} round trips")
        for title, name in (("8 partitions", "partitions"), ("replicas, concurrent", "concurrent"),
                            ("PostgreSQL", "PostgreSQL"))}}

QUEUE: Tables = {
    "jobs/s with `skip_locked`|kiln, locking|kiln, concurrent|PostgreSQL|lead of concurrent|"
    f"{ROUNDS}": {
        "1 ms, 8 clients": medians(
            "queue, 1 ms, 8 clients", ["locking", "concurrent", "PostgreSQL"],
            "concurrent over PostgreSQL")}}
