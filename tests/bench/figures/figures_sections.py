# SPDX-License-Identifier: Apache-2.0
"""The sections of the published figures: their commands, and the rows of their tables."""
from typing import NamedTuple, Union

from figures_bindings import GO, RUST
from figures_calls import CALLS
from figures_delay import DELAY, QUEUE
from figures_reads import READS
from figures_rows import (PATTERN_MEASURES, Reader, amounts, client_gets, compared, engines_head,
                          gigatest, joined, lead, line, losses, metric, pattern_costs,
                          pattern_summary, per_second, query_costs, rates, reciprocals, results,
                          shared_commits, short, waiters)
from figures_service import SERVICE, UPKEEP
from figures_suites import FOOTPRINT, FOOTPRINT_ENGINES, SWEEP
from figures_ycsb import MODIFY, PARTS, SKEWED, part_tables

Rows = dict[str, Reader]  # by title


class Section(NamedTuple):
    # "build" is the build directory, and DIR an empty directory.
    commands: list[str]
    # The head of each table, with | between its cells, and its rows.
    tables: dict[Union[str, Reader], Rows]
    # Programs in build/tests/bench/cluster that the commands start.
    clients: str = ""
    # The benchmark's own number of rounds, for the README.  A command's --rounds overrides it.
    rounds: int = 1
    # Other programs in build/tests/bench that the commands start.
    programs: str = ""


BENCH = "build/tests/bench/"
CLUSTER = "tests/bench/cluster/"
PEERBENCH = "build/bin/peerbench "
OUTGROW = (PEERBENCH + "--engines kiln,rocksdb --workloads {} --big-n {} --big-cache {} "
           "--rounds 1 --seconds 3 --touch 0 --max-seconds 7200 --disk-max 100G")
GIGATEST = "build/bin/gigatest {} --cache 1G --durability os"
GIGATEST_HEAD = ("|records|time|records/s|last 5% against first|size of a record|pages written|"
                 "peak memory")
NODES_HEAD = ("24 partitions|records/s, 1,000 in a transaction|CPU time of each|"
              "records/s, 100 in a transaction|CPU time of each|balance of data|"
              "balance of CPU time")
BYTES, SECONDS = amounts("B"), amounts("s")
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
CORES_ROWS = {
    "compress": "`gigatest`, compressed", "text": "`gigatest`, with text fields",
    "durable": "`gigatest`, durable commits", "index-random": "an index build, random order"}


def settled_load(workload: str) -> Rows:
    return {
        "settled random load, keys/s": metric(workload, "rate"),
        "settled random load, against RocksDB's bulk-load recipe":
            metric(workload, "rate", peer_workload="outgrow_bulk"),
        "bytes loaded for each byte written": metric(workload, "load_write_amp", reciprocals),
        "bytes loaded for each byte on disk": metric(workload, "load_files", reciprocals),
        "p99.9 of transactions": metric(workload, "txn_p999", amounts("ms", 1e-3)),
        "peak memory": metric(workload, "rss_max", BYTES)}


def guest(row: str, cell: str) -> Reader:
    return line(f"{row} .* # target", cell)


def statement(name: str) -> Reader:
    return line(rf"{name} # # # \(", lambda peer, own, ratio: per_second(own, peer))


def query(name: str, also_direct: bool = True) -> Reader:
    return line(rf"{name} # # x \(.*\) # x" if also_direct else f"{name} # # x",
                lambda peer, sql, *direct: [short(1e6 / peer), lead(sql),
                                            lead(*direct) if direct else ""])


def storage(row: str) -> Reader:
    cell = "{3:inverse}" if row.startswith("size") else "{3:lead}"
    return joined(line(rf"{name}: ... {row} \S+ # \S+ \S+ # \S+ # # ", cell)
                  for name in ("packages", "logs", "orders"))


def on_nodes(nodes: int) -> Reader:
    load = f"{nodes} nodes, 24 partitions, transactions of"
    return joined([*(line(f"{load} {txn} #/s ... CPU time of all nodes per record #",
                          "{0}|{1:.2f} µs") for txn in (1000, 100)),
                   line(f"{load} 1000 #/s" + "\nmost .* # <= .*" * 3, "{1:inverse}|{3:inverse}")])


SECTIONS = {
    "peers": Section(
        [PEERBENCH + "--engines kiln,lmdb,rocksdb,leveldb --n 3m --rounds 2 --seconds 2 "
         "--touch 1G --workloads seq_load,rand_load,rand_get,scan100,mixed"],
        {engines_head: {
            "ascending load, keys/s": metric("seq_load", "rate_closed"),
            "random load, keys/s": metric("rand_load", "rate_closed"),
            "size after the random load": metric("rand_load", "disk", BYTES),
            "random gets/s, 1 thread": metric("rand_get", "rate"),
            "random gets/s, 2 threads": metric("rand_get_2t", "rate"),
            "scans of 100 keys/s": metric("scan100", "rate"),
            "one writer and one reader: puts/s": metric("mixed", "puts"),
            "one writer and one reader: gets/s": metric("mixed", "gets"),
            "one writer and one reader: size": metric("mixed", "disk", BYTES)}}),
    "commits": Section(
        [PEERBENCH + "--n 100k --rounds 2 --seconds 2 --touch 0 --workloads commit_full"],
        {engines_head: {"durable commits/s, 1 thread": metric("commit_full_1t", "rate"),
                        "durable commits/s, 8 threads": metric("commit_full_8t", "rate")}}),
    "recovery": Section(
        [PEERBENCH + "--engines kiln,lmdb,rocksdb --recovery-n 2m --rounds 1 --max-seconds 30 "
         "--touch 0 --workloads killed"],
        {engines_head: {
            "time to the first get after kill -9": metric("killed", "seconds", SECONDS),
            "time to the first put after kill -9": metric("killed", "first_put", SECONDS)}}),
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
            "live bytes for each byte on disk, at the peak":
                metric("outgrow_writes", "peak_files", reciprocals)}}),
    "load-reads": Section(
        [OUTGROW.format("outgrow_reads", "20m", "256M")],
        {engines_head: {"gets/s during the load": metric("outgrow_reads", "gets"),
                        "scans of 100 keys/s during the load": metric("outgrow_reads", "scans")}}),
    "largest": Section([OUTGROW.format("outgrow_load,outgrow_bulk", "100m", "1G")],
                       {engines_head: settled_load("outgrow_load")}),
    **{f"ycsb-{part}": Section([PEERBENCH + f"ycsb --parts {part} --touch 512M"],
                               part_tables(part), rounds=3) for part in PARTS},
    "ycsb-skewed": Section([PEERBENCH + "ycsb --parts skewed --engines kiln,rocksdb"], SKEWED,
                           rounds=3),
    "ycsb-modify": Section([PEERBENCH + "ycsb --parts modify --engines kiln,rocksdb"], MODIFY,
                           rounds=3),
    "calls": Section([PEERBENCH + "calls --touch 256M"], CALLS, rounds=3),
    "sizes": Section([PEERBENCH + "sizes --engines kiln,lmdb,rocksdb --touch 512M"], SWEEP),
    "footprint": Section([PEERBENCH + "footprint --engines " + ",".join(FOOTPRINT_ENGINES)],
                         FOOTPRINT),
    "service": Section([PEERBENCH + "service"], SERVICE, rounds=3),
    "upkeep": Section([PEERBENCH + "service --parts updates,layers,drop",
                       PEERBENCH + "service --parts load --rounds 1"], UPKEEP),
    "patterns": Section(
        [BENCH + "patterns/patterns"],
        {"relative: layers against one tree|best|median": {
            measure: pattern_summary(measure) for measure in PATTERN_MEASURES},
         **losses("where layers lose", "relative", pattern_costs),
         "records/s with layers, large size|unique index|non-unique index|relative": {
            f"`{name}`": line(f"{name} large # # # #", "{1}|{2}|{3:lead}")
            for name in ("unique-bytes", "unique-email")}}),
    "gigatest": Section(
        [GIGATEST.format("100m" + more) for more in ("", " --order random --verify", " --encrypt")],
        {GIGATEST_HEAD: {"name order": gigatest(), "random order": gigatest(random=True),
                         "name order, encrypted": gigatest(encrypt=True)}}),
    "billions": Section([GIGATEST.format("2b")], {GIGATEST_HEAD: {"name order": gigatest()}}),
    "billions-random": Section([GIGATEST.format("2b --order random --verify")],
                               {GIGATEST_HEAD: {"random order": gigatest(random=True)}}),
    "cores": Section(
        ["tests/bench/load/coresbench.py " + " ".join(CORES_ROWS)],
        {"|records|cores busy|records/s": {
            title: line(rf"{name} # #/s on # cores",
                        lambda count, rate, cores: [short(count), f"{cores:.2f}", short(rate)])
            for name, title in CORES_ROWS.items()}}, rounds=3),
    "files": Section(
        ["tests/bench/usable/usable_load.py"],
        {"10 million rows|`kiln record load`|`.import` of CSV in `sqlite3`|lead": {
            title: line(rf"kiln, {form} 10,000,000 {columns} ... sqlite3, CSV \S+ {columns}", cells)
            for title, form, columns, cells in (
                ("CSV, rows/s", "CSV", r"(?:\S+ ){3}#", rates),
                ("JSON lines, rows/s", "JSON lines", r"(?:\S+ ){3}#", rates),
                ("CSV, peak memory", "CSV", r"(?:\S+ ){4}#", amounts("MiB")))}}),
    "file-loads": Section(
        ["tests/bench/load/loadbench.py"],
        {"rows/s|kiln|DuckDB|lead": {
            title: line(f"{title} #/s DuckDB #/s", rates) for title in (
                "CSV", "CSV with zstd", "Parquet, two indexes first",
                "Parquet, two indexes afterwards")}}, rounds=3, programs="load/loadbench_data"),
    "table-loads": Section(
        ["tests/bench/load/loadbench.py tables --rows 1000000"],
        {"CPU time of a load into a table|relative to a container": {
            title: line(f"a table against a container, {title} CPU # x", "{:inverse}")
            for title in ("ten mixed columns", "the same with a CHECK", "20 integers",
                          "20 integers, a fifth null")}},
        rounds=3, programs="load/loadbench_data"),
    "sql": Section(
        [BENCH + "sql/sqlbench tests/bench/sql DIR"],
        {"for each second of CPU time|kiln|SQLite|lead": {
            "TPC-H, queries": line("total # # ", lambda peer, own: rates(22e3 / own, 22e3 / peer)),
            **{name: statement(name) for name in (
                "point query right after a large INSERT", "upsert",
                "INSERT with a foreign key")}},
         **losses("the queries that kiln loses", "lead", query_costs)}, rounds=3),
    "tpcc": Section(
        ["tests/bench/python/tpcc.py"],
        {"transactions/s|kiln|SQLite|lead": {
            title: line(f"processes {count}: transactions/s kiln # sqlite3 #", rates)
            for count, title in ((1, "one process"), (4, "four processes"))}}, rounds=3),
    "shapes": Section(
        ["tests/bench/python/shapebench.py"],
        {"statements that ORMs write, by CPU time|lead over `sqlite3`": {
            "the median shape": line(r"\d+ shapes: median #", "{:inverse}"),
            "the worst shape": line(r"\d+ shapes: .* worst #", "{:inverse}"),
            "UPDATE by key in short transactions": line("update-key # # #", "{2:inverse}"),
            "UPDATE of all rows": line("bulk-update # # #", "{2:inverse}")}}, rounds=3),
    "features": Section(
        ["tests/bench/python/shapebench.py --set fresh"],
        {"a hundred untuned statements, by CPU time|lead over `sqlite3`": {
            "the median statement": line(r"\d+ shapes: median #", "{:inverse}"),
            "the worst statement": line(r"\d+ shapes: .* worst #", "{:inverse}")}}, rounds=3),
    "queries": Section(
        [BENCH + "usable/usable_sql"],
        {"a million records|SQLite, statements/s|lead of SQL on kiln|lead of `kiln_query`": {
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
        {"index searches in C, for each second of CPU time|kiln|SQLite|lead": {
            f"{name} {kind}": line(f"{name} {kind} kiln # us SQLite # us", per_second)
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
         "the cost of sharing|relative": {
            "a guest's gets against the owner's, with no writer": guest("gets", "{:lead}"),
            "the same during 1,000 commits/s": guest("busy", "{:lead}"),
            "unsynced commits of a single process, against no `KILN_SHARED`":
                guest("alone", "{:lead}"),
            "size on disk with an idle guest, against none": guest("idle", "{:inverse}"),
            "CPU time of a load with an idle reader, against alone": guest("load", "{:inverse}"),
            "the same with a process that has just written": guest("handover", "{:inverse}"),
            "time of a load with four polling readers, against alone":
                guest("polled", "{:inverse}")},
         "|result": {
            "pause after kill -9 of the owner": guest("pause", "{:.0f} ms"),
            "a lone durable commit that finds the owner dormant": guest("turns", "{:.1f} ms"),
            "CPU time to open, write once and close": guest("visit", "{:.1f} ms"),
            "a guest's peak memory with a cache of 64 MiB":
                lambda output: [f"{max(output.every('peak resident MiB: #'))[0]:.0f} MiB"],
            "a get after another process has inserted 300,000 records":
                guest("query", "{:.1f} ms")}}),
    "site": Section(
        ["tests/bench/python/sitebench.py"],
        {f"{title} of a request|kiln|`sqlite3`|lead": {
            f"{name}, {rate}/s": line(f"{mode} {rate}/s {measure} # # ", cells)
            for mode, name in (("kept", "kept connections"), ("new", "new connections"),
                               ("django", "Django under gunicorn"))
            for rate in ("0.5", "5", "50") if measure == "median" or mode == "kept" or rate == "5"}
         for measure, title, cells in (("median", "median time", amounts("ms", 0.001)),
                                       ("p99", "p99 of the time", amounts("ms", 0.001)),
                                       ("written", "bytes written", BYTES))}, rounds=3),
    "python": Section(
        ["tests/bench/python/driverbench.py", "tests/bench/python/connectbench.py"],
        {"statements, rows or keys for each second of CPU time|kiln|`sqlite3`|lead": {
            title: line(f"{name} # # ", per_second) for name, title in PYTHON_ROWS.items()},
         "connect, statement and close, for each second of CPU time|kiln|`sqlite3`, not WAL|lead": {
            title: line(f"request-{name} # # ", per_second)
            for name, title in (("select", "SELECT"), ("insert", "INSERT"),
                                ("select-idle", "SELECT, with an idle process"),
                                ("insert-idle", "INSERT, with an idle process"),
                                ("select-held", "SELECT, with an idle connection"))}}, rounds=3),
    "python-calls": Section(
        ["tests/bench/python/callbench.py"],
        {"keys against py-lmdb, and records against JSON in `sqlite3`, by CPU time|lead": {
            "the median call": line(r"\d+ calls: median #", "{:inverse}"),
            "the worst call": line(r"\d+ calls: .* worst #", "{:inverse}"),
            **{title: line(f"{name} # # #", "{2:inverse}") for name, title in (
                ("key-small-get", "get of a key"),
                ("key-small-get_alone", "a transaction for one get"),
                ("record-small-add", "add of a record"),
                ("record-small-scan", "scan of records"))}}}),
    "start": Section(
        ["tests/bench/python/startbench.py"],
        {"CPU time|kiln|SQLite|lead": {
            title: line(f"start-{name} # # ", amounts("ms", 0.001)) for name, title in (
                ("c-read", "C: open, get and close"),
                ("c-read-shared", "the same with `KILN_SHARED`"),
                ("c-write", "C: open, put and close"),
                ("c-memory", "the same in memory"),
                ("dbapi-memory", "DB-API: a table with one row in memory"),
                ("import", "a Python process that imports the package"),
                ("command-version", "the command's `--version`"),
                ("command-select", "the command with one SELECT"))}},
        programs="client/visitbench"),
    "node": Section(
        ["tests/bench/node/nodebench.sh"],
        {**{f"{title}, for each second of CPU time|kiln|better-sqlite3|lead|in the worst round": {
            name: line(f"{heading} ... {name} # # # #", lambda own, peer, median, worst: [
                *per_second(own, peer), lead(1 / worst)])
            for name in ("prepared INSERT", "SELECT by key", "SELECT by key in a transaction",
                         "a row of a large SELECT", "a row of iterate", *own_rows)}
            for title, heading, *own_rows in (
                ("`db.prepare`", "db.prepare /"),
                ("`kiln-db/better-sqlite3`", "kiln-db/better-sqlite3 /",
                 "single INSERT, sqliteDefaults"))},
         "`connect` on a directory|for each second of CPU time|relative to the synchronous call": {
             name: line(f"connect on ... {name} # # # #",
                        lambda own, peer, median, worst: [short(1e6 / own), lead(1 / worst)])
             for name in ("get", "prepared SELECT by key")}}),
    "arrow": Section(
        ["ARROW_PREFIX/bin/python -B tests/bench/arrow/arrowbench.py"],
        {f"CPU time, {texts} of texts|kiln|DuckDB|lead": {
            title: line(f"{frame} {name} kiln # s DuckDB # s", SECONDS) for name, title in (
                ("load", "from pandas into a new database"), ("load-memory", "the same in memory"),
                ("container", "a container into pandas"), ("query", "a query into pandas"),
                ("cursor", "a DB-API cursor into pandas"))}
         for frame, texts in (("texts", "three columns"), ("numbers", "one column"))} | {
            "CPU time through `kiln.connect(DIR)`|kiln|the peer|lead": {
                title: line(rf"trips {name} kiln # s \w+ # s", SECONDS) for name, title in (
                    ("connect", "`df()` of five columns, against DuckDB"),
                    ("min-max", "min and max of a timestamp, against SQLite"),
                    ("month-strftime", "GROUP BY its month, against SQLite"))}},
        rounds=3),
    "django": Section(
        ["tests/bench/schema/djangobench.py DJANGO_SOURCE"],
        {"CPU time|kiln|`sqlite3`|lead": {
            "Django's own tests of its database apps": lambda output: SECONDS(
                output.first("kiln # s of CPU")[0], output.first("sqlite3 # s of CPU")[0])}}),
    "rust": Section(["tests/bench/rust/rustbench.sh"], RUST),
    "go": Section(["tests/bench/go/gobench.sh"], GO, rounds=3),
    "client": Section(
        [BENCH + "client/clientbench DIR"],
        {"the client on a directory, by CPU time|relative to `kiln.h`": {
            f"get of a {kind}": client_gets(kind) for kind in ("key", "record")}}),
    "waiters": Section(
        [BENCH + "waiters/waiters" + device + buffers
         for device in (" --file waiters.dat", "") for buffers in ("", " --buffers 1")],
        {"MB/s|the queue|synchronous writes|waiting for the oldest write|relative to synchronous|"
         "relative to the oldest": {
             "a file, with direct I/O": waiters(0),
             "a simulated device with slow outliers": waiters(1)}}),
    "feed": Section(
        [BENCH + "feed/feedbench DIR"],
        {"rows/s|with a feed|without|relative": {
            title: line(f"{title}: # /s without a feed # /s", rates)
            for style in ("commits of 1000 rows", "single commits", "single commits without a sync")
            for kind in ("ascending keys", "SQL")
            for title in (f"{kind}, {size} bytes, {style}" for size in (100, 1100))},
         "from a commit to a reader in another process|median|p99": {
            f"{how} a sync": line(f"commit to a reader .* {how} a sync: median # us p99 #",
                                  "{0:.0f} µs|{1:.0f} µs") for how in ("without", "with")}},
        rounds=3),
    "expiry": Section(
        [BENCH + "expiry/expirybench DIR"],
        {"the writer|expiry takes|its records/s meanwhile|alone|relative": {
            "none": line("no writer expiry takes # s", "{0:.1f} s|||"),
            **{what: line(f"{what} expiry takes # s writer #/s alone #/s ratio #",
                          "{0:.0f} s|{1}|{2}|{3:lead}")
               for what in ("durable commits of one record", "lazy commits of one record",
                            "durable commits of 100 records")}}}),
    "follow": Section(
        ["tests/bench/follow/followbench.py", CLUSTER + "followbench_cluster.py build/bin DIR"],
        {"commits/s|with a continuous backup|without|relative|loss": {
            title: line(f"{level} #/s alone #/s # loss # s", "{0}|{1}|{2:lead}|{3:.1f} s")
            for level, title in (("full", "durable"), ("os", "to the operating system"),
                                 ("lazy", "lazy"), ("replicated", "replicated, 16 clients"))}},
        rounds=3, programs="follow/programs"),
    "maintenance": Section(
        [BENCH + "usable/usable_" + command for command in (
            "backup 512 --full", "compact --size 1G --scattered", "background_index 1000000")],
        {"|MB/s|share of the device's rate|a concurrent writer keeps": {
            "backup": line("backup of .*: # MB/s, the device alone #: # % ... the writer .*?: # %",
                           "{0:.0f}|{2}%|{3}%"),
            **{title: line(f"{name}: # % .* keeps #", "|{0}%|{1}%")
               for title, name in (("urgent backup", "urgent"),
                                   ("backup from a secondary", "from a secondary"))},
            "compressed backup": line("compressed .*: # MB/s.* keeps #", "{0:.0f}||{1}%"),
            "backup to the same device": line("to a file .*: # MB/s.* keeps #", "{0:.0f}||{1}%"),
            "restore from it": line("restore from it: #", "{:.0f}||")},
         "|size before|size after|time|size, relative to a fresh load|a writer's p99.9, relative": {
            "compaction": line("scattered: # MB to # MB in # s.* MB: # x .*\ncommits .* us: # x",
                               "{0:,.0f} MB|{1:,.0f} MB|{2} s|{3:inverse}|{4:inverse}")},
         "index build|time|the writer keeps, of its rate with the index": {
            **{f"a writer {verb} the indexed field": line(
                f"a writer that {verb} .* takes # s ... it keeps # %", "{0} s|{1}%")
               for verb in ("keeps", "changes")},
            "no writer": line(r"\d+ records, no writer: # s", "{} s|")}}),
    "storage": Section(
        [BENCH + "storage/storagebench DIR"],
        {"compressed kiln: lead over RocksDB|packages|log lines|orders": {
            "size after a compaction, against zstd": storage("size"),
            "size after a compaction, against a zstd dictionary": storage("size-dictionary"),
            "size after the load, against zstd": storage("size-loaded"),
            "load rate, against zstd": storage("load"),
            "gets in the cache, against LZ4": storage("gets-cached")},
         "encrypted kiln: lead over SQLCipher|packages|log lines|orders": {
            "load rate": storage("cipher-load"),
            "gets in the cache": storage("cipher-gets-cached"),
            "gets beyond the cache": storage("cipher-gets-beyond")},
         "relative to plain kiln|packages|log lines|orders": {
            "compressed: size after a compaction": storage("size-plain"),
            "compressed: gets if only compressed data fits the cache": storage("gets-fitting"),
            "encrypted: gets in the cache": storage("encrypted-gets"),
            "encrypted: durable commits": storage("encrypted-commits")}}),
    "cluster": Section(
        [CLUSTER + "clusterbench.py --build build --rows writes,reads,gaps --seconds 1.5 "
         "--rounds 2 --kills 5"],
        {"|kiln|lead over etcd|lead over Redis with WAIT 2": {
            f"{what}/s, {depth} client{'s' * (depth > 1)}":
                compared(f"{what}, depth {depth}", *peers)
            for what, peers in (("durable writes", ["etcd", "Redis, WAIT 2"]),
                                ("linearizable reads", ["etcd", ""])) for depth in (1, 16, 256)},
         "pause of writes|kiln|etcd|lead": {
            f"{signal} to the leader, {pick}":
                line(rf"write gap after {signal}, {pick} of \d+ # ms etcd, \S+ ms # ms",
                     amounts("ms"))
            for signal in ("kill -9", "SIGSTOP") for pick in ("median", "worst")}},
        "clusterbench_load"),
    "replicated": Section(
        [CLUSTER + "replicabench.py --build build --rows load,commits,follower,reads,failover,tls"],
        {"indexed records/s|kiln|lead over PostgreSQL|lead over Berkeley DB HA|"
         "relative to a local database|relative to one without syncs": {
            **{f"{writers} writers": compared(
                f"indexed records, {writers} writers", "PostgreSQL",
                "Berkeley DB HA" * (writers == 4), "one local database", "")
               for writers in (4, 16, 64)},
            "4 writers, asynchronous commits": compared(
                "asynchronous commits, 4 writers", "", "", "one local database",
                "a local one without syncs")},
         "commits/s|kiln|lead over etcd": {
            writers: compared(f"single-record commits, {writers}", "etcd")
            for writers in ("1 writer", "16 writers", "256 writers")},
         "|kiln|relative": {
             "indexed records/s of 16 writers with TLS, against none":
                 compared("indexed records with TLS, 16 writers", "without TLS"),
             "commits/s of 1 writer on a follower, against the leader":
                 compared("single-record commits on a follower, 1 writer", "on the leader"),
             "random gets/s on a follower, against an embedded database":
                 compared("random gets on a follower", "embedded database")},
         "|median|worst": {
            "pause after kill -9 of the leader": line(
                "pause .* median .* # ms < .*\npause .* worst .* # ms", "{0:.0f} ms|{1:.0f} ms")}},
        "clusterbench_load replicabench_node replicabench_peer"),
    "servers": Section(
        ["tests/bench/python/serverbench.py"],
        {"three servers|kiln|PostgreSQL|lead": {
            **{f"{what}: CPU time of the client and all servers":
               line(f"{what}, CPU time # us PostgreSQL #", amounts("µs"))
               for what in ("SELECT by key", "SELECT by key in a transaction")},
            "TPC-C with 8 clients, transactions/s":
                line("TPC-C, 8 clients #/s PostgreSQL #", rates)},
         "an upsert by e-mail|128 partitions|8 partitions|relative": {
            what: line(f"upsert by e-mail on 128 partitions, {what} # us on 8 partitions #",
                       amounts("µs")) for what in ("elapsed time", "CPU time")}}, rounds=3),
    "delay": Section(["tests/bench/python/serverbench.py --delay"], DELAY, "delay_relay", rounds=3),
    "queue": Section(["tests/bench/python/serverbench.py --delay --rows queue"], QUEUE,
                     "delay_relay", rounds=3),
    "join": Section(
        [CLUSTER + "replicabench.py --build build --rows join,delay,memory --no-peers"],
        {"with a cache of 256 MiB|result": {
            **results("a fourth member joins # GiB under load # s ... peak memory of a node #", {
                "a fourth member joins under load: data": "{0} GiB",
                "time to join": "{1:.0f} s", "peak memory of a node meanwhile": "{2:.0f} MiB"}),
            **results("the load meanwhile #/s .*/s #", {
                "the load meanwhile, records/s": "{0}", "relative to the load before": "{1:lead}"}),
            "snapshot with a round trip of 100 ms, MiB/s": line("snapshot .* # MiB/s >", "{:.0f}"),
            **{f"a {role}'s peak memory for a transaction of 2 GiB":
               line(f"peak .* 2 GiB: {role} #", "{:.0f} MiB")
               for role in ("leader", "follower")}}},
        "clusterbench_load replicabench_node delay_relay"),
    "partitions": Section(
        [CLUSTER + "partitionbench.py --build build"],
        {NODES_HEAD: {f"{nodes} nodes": on_nodes(nodes) for nodes in (3, 6, 12)},
         "8 partitions on 3 nodes|records/s|relative to no partitions": {
            f"transactions of {txn:,}":
                line(f"3 nodes, 8 partitions, transactions of {txn} #/s .*/s #", "{0}|{1:lead}")
            for txn in (1000, 100)},
         "|time|the load meanwhile, relative|failed": {
            "a 13th node joins under load": line(
                "a node joins 12 under load # s ... the load meanwhile #/s .*/s # ... "
                "failed requests #", "{0} s|{2:lead}|{3} requests")},
         "longest pause of writes|after kill -9|after SIGSTOP": {
            f"loss of a {what}": line(
                f"loss of a {what} by kill .* writes # ... loss of a {what} .* writes #",
                "{0:.0f} ms|{1:.0f} ms") for what in ("node", "zone")},
         "|acknowledged|lost|failed writes|failed stale reads": {
            "during those losses": line(
                "acknowledged records lost # of # ... failed writes # ... failed stale reads #",
                "{1} records|{0} records|{2} writes|{3} reads")},
         "an idle node with 64 copies|CPU time|memory": {
            f"among {nodes} nodes": line(
                f"{nodes} nodes, each with 64 idle copies: most CPU # ... most memory #",
                "{0}% of a core|{1:.0f} MiB") for nodes in (3, 12)}},
        "partitionbench_probe"),
    "across": Section(
        [CLUSTER + "acrossbench.py --build build"],
        {"commits/s|kiln|lead over PostgreSQL|relative to one partition": {
            "one partition, or server": compared("one partition", "PostgreSQL, one server", ""),
            "two partitions, or servers":
                compared("two partitions", "PostgreSQL, two servers", "one partition"),
            "100 hot records": compared("100 hot records", "", "one partition")},
         "|the slowest thread against the mean|longest commit": {
            "100 hot records":
                line("the slowest .* mean # ... the longest commit #", "{0:.2f}|{1:,.0f} ms")}},
        "acrossbench acrossbench_postgres"),
    "watch": Section(
        [CLUSTER + "watchbench.py --build build"],
        {"changes/s to 16 readers of three nodes|kiln|etcd|lead": {
            what: line(f"{what} #/s etcd #/s", rates)
            for what in ("commits of one put", "commits of 100 puts", "a backlog")}},
        "watchbench", rounds=2),
    "split": Section(
        [CLUSTER + "splitbench.py --build build"],
        {"|time|commits/s before|relative: meanwhile|relative: just after|longest commit|"
         "relative: just after, against two partitions that were never split": {
            "a split under load": line(
                "during the split #/s before #/s # ... just after it #/s .*/s # ... "
                "the longest commit # ... the split takes # ... "
                "just after it #/s two new partitions #/s #",
                "{6:.0f} s|{1}|{2:lead}|{4:lead}|{5:,.0f} ms|{9:lead}")}},
        "acrossbench"),
    "snapshots": Section(
        ["tests/cluster/support/partition_snapshots.py build/bin pause"],
        {"32 partitions|no snapshot|during an export|during a backup": {
            f"longest write, {run} run": joined(line(f"{name}: .*{run} #", "{:.0f} ms")
                                                for name in ("idle", "export", "backup"))
            for run in ("median", "worst")}}),
    "reads": Section([CLUSTER + "partitionbench.py --build build --rows readers,single,groups "
                      "--rounds 3"], READS),
}
ONLY_IF_NAMED = {"arrow", "file-loads", "cores", "django", "largest", "billions",
                 "billions-random"}
