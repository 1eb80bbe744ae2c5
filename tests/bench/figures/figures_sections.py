# SPDX-License-Identifier: Apache-2.0
"""The sections of docs/performance.md: their commands, and the rows of their tables."""
from typing import NamedTuple, Union

from figures_rows import (Reader, client_gets, costs, engines_head, gigatest, joined, lead, line,
                          lost_queries, metric, pattern_costs, rates, shared_commits, versus)
from figures_suites import FOOTPRINT, FOOTPRINT_ENGINES, SWEEP, YCSB

Rows = dict[str, Reader]  # by title


class Section(NamedTuple):
    # "build" is the build directory, and DIR an empty directory.
    commands: list[str]
    # The head of each table, with | between its cells, and its rows.
    tables: dict[Union[str, Reader], Rows]
    # Programs in build/tests/bench/cluster that the commands start.
    clients: str = ""


BENCH = "build/tests/bench/"
CLUSTER = "tests/bench/cluster/"
PEERBENCH = "build/bin/peerbench "
OUTGROW = (PEERBENCH + "--engines kiln,rocksdb --workloads {} --big-n {} --big-cache {} "
           "--rounds 1 --seconds 3 --touch 0 --max-seconds 7200 --disk-max 100G")
GIGATEST = "build/bin/gigatest {} --cache 1G --durability os"
GIGATEST_HEAD = ("|records|time|records/s|last 5% against first|bytes per record|pages written|"
                 "peak memory")
VERSUS = "; baseline|kiln|baseline|lead"
PYTHON_ROWS = {
    "insert": "INSERT in a transaction", "update": "UPDATE by key in a transaction",
    "select": "SELECT by key in a transaction", "select-alone": "SELECT by key, no transaction",
    "select-db.sql": "SELECT by key through `Database.sql`",
    "commit": "UPDATE with a durable commit", "executemany": "`executemany`",
    "to_sql": "pandas `to_sql` of a million rows", "fetchall": "`fetchall`, four columns",
    "fetchall-narrow": "`fetchall`, one column", "loop": "a loop over rows, four columns",
    "loop-narrow": "a loop over rows, one column", "first-row": "the first row of a large result",
    "create": "CREATE TABLE with an index, among 300 tables",
    "fk-check": "`foreign_key_check` of 300 tables",
    "fk-check-altered": "ADD COLUMN, then `foreign_key_check`",
    "key-scan": "a scan of keys, one by one", "key-scan-batch": "a scan of keys with `scan`",
    "key-put": "puts, one by one", "key-put-batch": "puts with `put_many`",
    "key-get": "random gets, one by one", "key-get-batch": "random gets with `get_many`"}


def settled_load(workload: str) -> Rows:
    return {
        "settled random load, keys/s": metric(workload, "rate"),
        "settled random load, against RocksDB's bulk-load recipe":
            metric(workload, "rate", peer_workload="outgrow_bulk"),
        "bytes written for each byte loaded": metric(workload, "load_write_amp", cost=True),
        "bytes on disk for each byte loaded": metric(workload, "load_files", cost=True),
        "p99.9 of transactions, µs": metric(workload, "txn_p999", cost=True),
        "peak bytes of memory": metric(workload, "rss_max", cost=True)}


def guest(row: str, cell: str) -> Reader:
    return line(f"{row} .* # target", cell)


def statement(name: str) -> Reader:
    return line(rf"{name} # # # \(", "{1}|{0}|{2:lead}")


def query(name: str, also_direct: bool = True) -> Reader:
    if also_direct:
        return line(rf"{name} # # x \(.*\) # x", "{0}|{1:lead}|{2:lead}")
    return line(f"{name} # # x", "{0}|{1:lead}|")


def storage(row: str) -> Reader:
    cell = "{3:cost}" if row.startswith("size") else "{3:lead}"
    return joined(line(rf"{name}: ... {row} \S+ # \S+ \S+ # \S+ # # ", cell)
                  for name in ("packages", "logs", "orders"))


def by_nodes(txn: int, rest: str, cell: str) -> Reader:
    return joined(line(f"{nodes} nodes, 24 partitions, transactions of {txn} #/s{rest}", cell)
                  for nodes in (3, 6, 12))


SECTIONS = {
    "peers": Section(
        [PEERBENCH + "--engines kiln,lmdb,rocksdb,leveldb --n 3m --rounds 2 --seconds 2 "
         "--touch 1G --workloads seq_load,rand_load,rand_get,scan100,mixed"],
        {engines_head: {
            "ascending load, keys/s to the last commit": metric("seq_load", "rate"),
            "ascending load, keys/s with the close": metric("seq_load", "rate_closed"),
            "random load, keys/s to the last commit": metric("rand_load", "rate"),
            "random load, keys/s with the close": metric("rand_load", "rate_closed"),
            "bytes on disk after the random load": metric("rand_load", "disk", cost=True),
            "random gets/s, 1 thread": metric("rand_get", "rate"),
            "random gets/s, 2 threads": metric("rand_get_2t", "rate"),
            "scans of 100 keys/s": metric("scan100", "rate"),
            "one writer and one reader: puts/s": metric("mixed", "puts"),
            "one writer and one reader: gets/s": metric("mixed", "gets"),
            "one writer and one reader: bytes on disk": metric("mixed", "disk", cost=True)}}),
    "commits": Section(
        [PEERBENCH + "--n 100k --rounds 2 --seconds 2 --touch 0 --workloads commit_full"],
        {engines_head: {"durable commits/s, 1 thread": metric("commit_full_1t", "rate"),
                        "durable commits/s, 8 threads": metric("commit_full_8t", "rate")}}),
    "recovery": Section(
        [PEERBENCH + "--engines kiln,lmdb,rocksdb --recovery-n 2m --rounds 1 --max-seconds 30 "
         "--touch 0 --workloads killed"],
        {engines_head: {
            "seconds to the first get after kill -9": metric("killed", "seconds", cost=True),
            "seconds to the first put after kill -9": metric("killed", "first_put", cost=True)}}),
    "loads": Section(
        [OUTGROW.format("outgrow_writes,outgrow_bulk", "20m", "256M")],
        {engines_head: {
            **settled_load("outgrow_writes"),
            "settled random gets/s": metric("outgrow_writes", "gets"),
            "settled scans of 100 keys/s": metric("outgrow_writes", "scans"),
            "random updates/s": metric("outgrow_writes", "updates"),
            "deletes and inserts/s, reporting whether the key existed":
                metric("outgrow_writes", "deletes"),
            "blind deletes and inserts/s": metric("outgrow_writes", "blind_deletes"),
            "peak bytes on disk for each live byte":
                metric("outgrow_writes", "peak_files", cost=True)}}),
    "load-reads": Section(
        [OUTGROW.format("outgrow_reads", "20m", "256M")],
        {engines_head: {"gets/s during the load": metric("outgrow_reads", "gets"),
                        "scans of 100 keys/s during the load": metric("outgrow_reads", "scans")}}),
    "largest": Section([OUTGROW.format("outgrow_load,outgrow_bulk", "100m", "1G")],
                       {engines_head: settled_load("outgrow_load")}),
    "ycsb": Section([PEERBENCH + "ycsb --touch 512M"], YCSB),
    "sizes": Section([PEERBENCH + "sizes --engines kiln,lmdb,rocksdb --touch 512M"], SWEEP),
    "footprint": Section([PEERBENCH + "footprint --engines " + ",".join(FOOTPRINT_ENGINES)],
                         FOOTPRINT),
    "patterns": Section(
        [BENCH + "patterns/patterns"],
        {"layers / one tree|best|median|patterns and sizes where layers lose": {
            "CPU time": pattern_costs(0), "bytes written": pattern_costs(1),
            "elapsed time": pattern_costs(2)},
         "records/s with layers, large size|unique index|non-unique index|lead": {
            f"`{name}`": line(f"{name} large # # # #", "{1}|{2}|{3:lead}")
            for name in ("unique-bytes", "unique-email")}}),
    "gigatest": Section(
        [GIGATEST.format("100m" + more) for more in ("", " --order random --verify", " --encrypt")],
        {GIGATEST_HEAD: {"name order": gigatest(), "random order": gigatest(random=True),
                         "name order, encrypted": gigatest(encrypt=True)}}),
    "billions": Section([GIGATEST.format("2b")], {GIGATEST_HEAD: {"name order": gigatest()}}),
    "billions-random": Section([GIGATEST.format("2b --order random --verify")],
                               {GIGATEST_HEAD: {"random order": gigatest(random=True)}}),
    "files": Section(
        ["tests/bench/usable/usable_load.py"],
        {"10 million rows|`kiln record load`|`.import` of CSV in `sqlite3`|lead": {
            title: line(rf"kiln, {form} 10,000,000 {columns} ... sqlite3, CSV \S+ {columns}", cells)
            for title, form, columns, cells in (
                ("CSV, rows/s", "CSV", r"(?:\S+ ){3}#", rates),
                ("JSON lines, rows/s", "JSON lines", r"(?:\S+ ){3}#", rates),
                ("CSV, peak MiB of memory", "CSV", r"(?:\S+ ){4}#", costs))}}),
    "sql": Section(
        [BENCH + "sql/sqlbench tests/bench/sql DIR"],
        {"CPU time|kiln|SQLite|lead": {
            "TPC-H's 22 queries, s":
                line("total # # ", lambda peer, own: costs(own / 1000, peer / 1000)),
            "the queries that kiln loses": lost_queries,
            **{f"{name}, µs": statement(name) for name in (
                "point query right after a large INSERT", "upsert",
                "INSERT with a foreign key")}}}),
    "queries": Section(
        [BENCH + "usable/usable_sql"],
        {"a million records|SQLite, µs|lead of SQL on kiln|lead of `kiln_query`": {
            **{name: query(name, False) for name in ("INSERT", "INSERT with a unique index")},
            **{name: query(name, "join" not in name) for name in (
                "point query by index", "range, ORDER BY, LIMIT 20", "count of a range",
                "scan with a filter", "GROUP BY", "join by index")},
            **{f"from the {title}: {name}": query(f"{place}: {name}", "join" not in name)
               for title, place in (("page cache", "OS"), ("device", "device"))
               for name in ("range, ORDER BY, LIMIT 20", "scan with a filter", "join by index")},
            "search for one word, against FTS5": query("words: one, against FTS5"),
            "search for two words, against FTS5": query("words: two, against FTS5")}}),
    "ranges": Section(
        [BENCH + "usable/usable_ranges"],
        {"index searches in C, µs of CPU|kiln|SQLite|lead": {
            f"{name} {kind}": line(f"{name} {kind} kiln # us SQLite # us", costs)
            for name, kind in (("point", "with records"), ("range of 100", "entries"),
                               ("range of 100", "with records"), ("count of 10,000", "entries"))}}),
    "sharing": Section(
        [BENCH + "sharing/sharebench DIR"],
        {"commits/s|kiln|SQLite|LMDB|lead": {
            "durable, one put, 4 processes": shared_commits("durable4"),
            "durable, one put, 16 processes": shared_commits("durable16"),
            "without a sync, 100 puts, 4 processes": shared_commits("unsynced"),
            "durable, one get and put, 4 processes": shared_commits("update4"),
            "durable, one get and put, 16 processes": shared_commits("update16"),
            "without a sync, 100 gets and puts, 4 processes": shared_commits("update100")},
         "the cost of sharing|": {
            "a guest's gets against the owner's: no writer; 1,000 commits/s":
                line("gets .* # target ... busy .* # target", "{0:lead}; {1:lead}"),
            "unsynced commits of a single process, against no `KILN_SHARED`":
                guest("alone", "{:lead}"),
            "pause after kill -9 of the owner": guest("pause", "{:.0f} ms"),
            "most handovers among 2 or 4 equal writers in 4 s: steady; in bursts":
                line("steady .* # target 0 ... bursts .* # target", "{0:.0f}; {1:.0f}"),
            "a lone durable commit that takes over": guest("turns", "{:.1f} ms"),
            "CPU time to open, write once and close": guest("visit", "{:.1f} ms"),
            "a guest's peak memory with a cache of 64 MiB":
                lambda output: [f"{max(output.every('peak resident MiB: #'))[0]:.0f} MiB"],
            "size on disk with an idle guest, against none": guest("idle", "{:cost}"),
            "a get after another process has inserted 300,000 records": guest("query", "{:.1f} ms"),
            "CPU time of a load beside an idle reader, against alone": guest("load", "{:cost}"),
            "the same beside a process that has just written": guest("handover", "{:cost}"),
            "time of a load beside four polling readers, against alone":
                guest("polled", "{:cost}")}}),
    "python": Section(
        ["tests/bench/python/driverbench.py", "tests/bench/python/tpcc.py",
         "tests/bench/python/connectbench.py"],
        {"µs of CPU time for each statement, row or key|kiln|`sqlite3`|lead": {
            title: line(f"{name} # # # ", lambda own, peer, ratio: costs(own, peer))
            for name, title in PYTHON_ROWS.items()},
         "µs of CPU time for connect, statement and close|kiln|`sqlite3`, not WAL|lead": {
            title: line(f"request-{name} # # # ", lambda own, peer, ratio: costs(own, peer))
            for name, title in (("select", "SELECT"), ("insert", "INSERT"),
                                ("select-idle", "SELECT, with an idle process"),
                                ("insert-idle", "INSERT, with an idle process"),
                                ("select-held", "SELECT, with an idle connection"))},
         "TPC-C, transactions/s|kiln|`sqlite3`|lead": {
            title: line(f"processes {count}: transactions/s kiln # sqlite3 #", rates)
            for count, title in ((1, "one process"), (4, "four processes"))}}),
    "node": Section(
        ["tests/bench/node/nodebench.sh"],
        {**{f"{title}, µs of CPU time|kiln|better-sqlite3|lead: median round|worst round": {
            name: line(f"{heading} ... {name} # # # #", lambda own, peer, median, worst: [
                *costs(own, peer)[:2], lead(1 / median), lead(1 / worst)])
            for name in ("prepared INSERT", "SELECT by key", "SELECT by key in a transaction",
                         "a row of a large SELECT", "a row of iterate")}
            for title, heading in (("`db.prepare`", "db.prepare /"),
                                   ("`kiln-db/better-sqlite3`", "kiln-db/better-sqlite3 /"))},
         "`connect` on a directory|µs of CPU time|times the synchronous call: median round|"
         "worst round": {
             name: line(f"connect on ... {name} # # # #", "{0}|{2:.1f}|{3:.1f}")
             for name in ("get", "prepared SELECT by key")}}),
    "django": Section(
        ["tests/bench/schema/djangobench.py DJANGO_SOURCE"],
        {"CPU time, s|kiln|`sqlite3`|lead": {
            "Django's own tests of its database apps": lambda output: costs(
                output.first("kiln # s of CPU")[0], output.first("sqlite3 # s of CPU")[0])}}),
    "client": Section(
        [BENCH + "client/clientbench DIR"],
        {"CPU time of the client / `kiln.h`|median round|worst round": {
            f"get of a {kind}": client_gets(kind) for kind in ("key", "record")}}),
    "maintenance": Section(
        [BENCH + "usable/usable_" + command for command in (
            "backup 512 --full", "compact --size 1G --scattered", "background_index 1000000",
            "delete_range")],
        {"|result|a concurrent writer": {
            "backup": line("backup of .*: # MB/s, the device alone #: # % ... the writer .*?: # %",
                           "{0:.0f} MB/s, {2}% of the device's rate|keeps {3}% of its rate"),
            **{title: line(f"{name}: # % .* keeps #", "{0}% of the device's rate|keeps {1}%")
               for title, name in (("urgent backup", "urgent"),
                                   ("backup from a secondary", "from a secondary"))},
            "compressed backup": line("compressed .*: # MB/s.* keeps #", "{0:.0f} MB/s|keeps {1}%"),
            "backup to the same device; restore": line(
                "to a file .*: # MB/s.* keeps # ... restore from it: #",
                "{0:.0f} MB/s; {2:.0f} MB/s|keeps {1}% during the backup"),
            "compaction": line(
                "scattered: # MB to # MB in # s.* MB: # x .*\ncommits .* us: # x",
                "{0:,.0f} MB to {1:,.0f} MB in {2} s, {3} times a fresh load|"
                "has {4} times its p99.9 latency"),
            **{f"index build; the writer {verb} the indexed field": line(
                f"a writer that {verb} .* takes # s ... it keeps # %",
                "{0} s|keeps {1}% of its rate with the index") for verb in ("keeps", "changes")},
            "index build without a writer": line(r"\d+ records, no writer: # s", "{} s|"),
            "range delete of 10 million keys": line(
                "in the cache # ms ... from the device # ms",
                "{0:.1f} ms in the cache, {1:.0f} ms from the device|")}}),
    "storage": Section(
        [BENCH + "storage/storagebench DIR"],
        {"compressed kiln / the other|packages|log lines|orders": {
            "size after a compaction / uncompressed kiln": storage("size-plain"),
            "size after a compaction / RocksDB with zstd": storage("size"),
            "size after a compaction / RocksDB with a zstd dictionary": storage("size-dictionary"),
            "size after the load / RocksDB with zstd": storage("size-loaded"),
            "load rate / RocksDB with zstd": storage("load"),
            "gets in the cache / RocksDB with LZ4": storage("gets-cached"),
            "gets if only compressed data fits the cache / uncompressed kiln":
                storage("gets-fitting")},
         "encrypted kiln / the other|packages|log lines|orders": {
            "gets in the cache / plain kiln": storage("encrypted-gets"),
            "durable commits / plain kiln": storage("encrypted-commits"),
            "load rate / SQLCipher": storage("cipher-load"),
            "gets in the cache / SQLCipher": storage("cipher-gets-cached"),
            "gets beyond the cache / SQLCipher": storage("cipher-gets-beyond")}}),
    "cluster": Section(
        [CLUSTER + "clusterbench.py --build build --rows writes,reads,gaps --seconds 1.5 "
         "--rounds 2 --kills 5"],
        {"kiln against the peer (lead)|1 client|16 clients|256 clients": {
            f"{what}/s; {peer}": joined(
                line(f"{what}, depth {depth} #/s {peer} #/s #", "{0} against {1} ({2:lead})")
                for depth in (1, 16, 256))
            for what, peer in (("durable writes", "etcd"), ("durable writes", "Redis, WAIT 2"),
                               ("linearizable reads", "etcd"))},
         "pause of writes, ms|kiln|etcd|lead": {
            f"{signal} to the leader, {pick}":
                line(rf"write gap after {signal}, {pick} of \d+ # ms etcd, \S+ ms # ms", costs)
            for signal in ("kill -9", "SIGSTOP") for pick in ("median", "worst")}},
        "clusterbench_load"),
    "replicated": Section(
        [CLUSTER + "replicabench.py --build build --rows load,commits,follower,reads,failover,tls"],
        {"workload" + VERSUS: {
            **{f"indexed records/s, {writers} writers; {peer}":
               versus(f"indexed records, {writers} writers", peer)
               for peer, counts in (("one local database", (4, 16, 64)),
                                    ("PostgreSQL", (4, 16, 64)), ("Berkeley DB HA", (4,)))
               for writers in counts},
            **{f"the same with asynchronous commits, 4 writers; {peer}":
               versus("asynchronous commits, 4 writers", peer)
               for peer in ("one local database", "a local one without syncs")},
            "indexed records/s with TLS, 16 writers; without TLS":
                versus("indexed records with TLS, 16 writers", "without TLS"),
            **{f"commits/s, {writers}; etcd": versus(f"single-record commits, {writers}", "etcd")
               for writers in ("1 writer", "16 writers", "256 writers")},
            "commits/s on a follower, 1 writer; on the leader":
                versus("single-record commits on a follower, 1 writer", "on the leader"),
            "random gets/s on a follower; an embedded database":
                versus("random gets on a follower", "embedded database"),
            "pause after kill -9 of the leader": line(
                "pause .* median .* # ms < .*\npause .* worst .* # ms",
                "{0:.0f} ms, at worst {1:.0f} ms||")}},
        "clusterbench_load replicabench_node replicabench_peer"),
    "join": Section(
        [CLUSTER + "replicabench.py --build build --rows join,delay,memory --no-peers"],
        {"with a cache of 256 MiB|": {
            "a fourth member joins under load": line(
                "a fourth member joins # GiB under load # s ... peak memory of a node #",
                "{0} GiB in {1:.0f} s, with at most {2:.0f} MiB of memory on a node"),
            "the load meanwhile": line("the load meanwhile #/s .*/s #",
                                       "{0} records/s, {1:lead} of the rate before"),
            "snapshot with a round trip of 100 ms": line("snapshot .* # MiB/s >", "{:.0f} MiB/s"),
            "peak memory for a transaction of 2 GiB": line(
                "peak .* 2 GiB: leader # ... peak .* follower #",
                "{0:.0f} MiB on the leader, {1:.0f} MiB on a follower")}},
        "clusterbench_load replicabench_node"),
    "partitions": Section(
        [CLUSTER + "partitionbench.py --build build"],
        {"24 partitions|3 nodes|6 nodes|12 nodes": {
            **{f"transactions of {txn:,}: records/s; CPU time of all nodes per record":
               by_nodes(txn, " ... CPU time of all nodes per record #", "{0}; {1:.2f} µs")
               for txn in (1000, 100)},
            "the busiest node against the mean: stored; received; CPU time":
                by_nodes(1000, "\nmost .* # <= .*" * 3, "{1:.2f}; {2:.2f}; {3:.2f}")},
         "|result": {
            **{f"8 partitions on 3 nodes, transactions of {txn:,}": line(
                f"3 nodes, 8 partitions, transactions of {txn} #/s .*/s #",
                "{0} records/s, {1:lead} of the unpartitioned rate") for txn in (1000, 100)},
            "a 13th node joins under load": line(
                "a node joins 12 under load # s ... the load meanwhile #/s .*/s # ... "
                "failed requests #",
                "{0} s; the load keeps {2:lead} of its rate; {3} requests fail"),
            **{f"longest pause of writes at the loss of a {what}": line(
                f"loss of a {what} by kill .* writes # ... loss of a {what} .* writes #",
                "{0:.0f} ms after kill -9, {1:.0f} ms after SIGSTOP") for what in ("node", "zone")},
            "errors during those losses": line(
                "acknowledged records lost # of # ... failed writes # ... failed stale reads #",
                "{0} of {1} records lost; {2} writes and {3} stale reads fail"),
            **{f"an idle node with 64 copies, among {nodes}": line(
                f"{nodes} nodes, each with 64 idle copies: most CPU # ... most memory #",
                "{0}% of a core, {1:.0f} MiB") for nodes in (3, 12)}}},
        "partitionbench_probe"),
    "across": Section(
        [CLUSTER + "acrossbench.py --build build"],
        {"commits/s" + VERSUS: {
            **{f"{what}; {peer}": versus(what, peer) for what, peer in (
                ("one partition", "PostgreSQL, one server"),
                ("two partitions", "PostgreSQL, two servers"),
                ("two partitions", "one partition"), ("100 hot records", "one partition"))},
            "hot records: the slowest thread against the mean, and the longest commit":
                line("the slowest .* mean # ... the longest commit #", "{0:.2f}, {1:,.0f} ms||")}},
        "acrossbench acrossbench_postgres"),
    "split": Section(
        [CLUSTER + "splitbench.py --build build"],
        {"|time|commits/s before|rate meanwhile|rate just after|longest commit": {
            "a split under load": line(
                "during the split #/s before #/s # ... just after it #/s .*/s # ... "
                "the longest commit # ... the split takes #",
                "{6:.0f} s|{1}|{2:lead}|{4:lead}|{5:,.0f} ms")}},
        "acrossbench"),
    "snapshots": Section(
        ["tests/cluster/support/partition_snapshots.py build/bin pause"],
        {"32 partitions|no snapshot|during an export|during a backup": {
            "longest write": joined(
                line(f"{name}: median # ms, worst #", "{0:.0f} ms, at worst {1:.0f} ms")
                for name in ("idle", "export", "backup"))}}),
}
ONLY_IF_NAMED = {"django", "largest", "billions", "billions-random"}

# The README's rows and the chart's panels: a section, a prefix for the title, and the start of a
# row's title.  The last row that starts so is taken.
HEADLINE = [
    ("peers", "", "ascending load"),
    ("peers", "", "random load"),
    ("peers", "", "random gets/s, 1"),
    ("peers", "", "bytes on disk"),
    ("commits", "", "durable commits/s, 1"),
    ("commits", "", "durable commits/s, 8"),
    ("loads", "beyond the cache: ", "settled random load, keys/s"),
    ("loads", "beyond the cache: ", "settled random load, against"),
    ("loads", "beyond the cache: ", "deletes and inserts"),
    ("recovery", "", "seconds to the first put"),
]
