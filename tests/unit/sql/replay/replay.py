# SPDX-License-Identifier: Apache-2.0
"""replay.py FOLDER [NAME...] -- runs the SQL of SQLite's Tcl tests in kiln and in SQLite.

FOLDER is `test` of SQLite's source.  The results that the files expect are ignored: both sides run
each statement, and must agree on its failure or its rows, and then on the rows of the tables.
A table that differs is *tainted*, and the statements that use it are run but not compared.
The exit status is 1 if kiln aborts, or if differences.txt lacks a difference.
"""
import collections
import hashlib
import multiprocessing
import os
import pathlib
import re
import resource
import shutil
import sqlite3
import subprocess
import sys
import tempfile

import kiln.sqlite3

HERE = pathlib.Path(__file__).resolve().parent
MANUAL = HERE.parents[3] / "docs/reference"
CPU_SECONDS_MAX, STEPS_MAX, ROWS_MAX = 300, 3_000_000, 20_000
TABLE_ROWS_MAX, OBJECTS_MAX = 500, 100  # beyond these, only the statements are compared

# Hostile input and injected faults; SQLite's files, C interface and extensions; sheer size.
OTHER_FILES = re.compile(
    r"fuzz|crash|corrupt|malloc|(?<!de)fault|err$|ioerr|auth|secure|trustschema|misuse|imposter|"
    r"badutf|view3|"
    r"^(fts|rtree|wal|pager|journal|jrnl|lock|shared|mmap|mem|thread|async|backup|incr|autovac|"
    r"shell|speed|big|soak|sort[2-5]|quota|multiplex|snapshot|swarm|unionvtab|vtab|bestindex|zip|"
    r"spellfix|win32|e_(wal|blob|uri|fts)|uri|sqllimits|permutations|all$|full|.*quick|loadext|"
    r"db(page|data|status)|recover|rbu|session|avtrans|interrupt|progress|manydb|tclsqlite)")
# Statements about SQLite's files, plans and internal tables.
OTHER_STATEMENTS = re.compile(
    r"^(EXPLAIN|CREATE\s+VIRTUAL|VACUUM\b.*\bINTO)\b|\b(sqlite_stat\d|rootpage|load_extension)\b|"
    r"^PRAGMA\b(?!\s*(\w+\.)?(foreign_key|defer_foreign|recursive_trig|case_sensitive|ignore_check|"
    r"legacy_alter|query_only|user_version|application_id|table_x?info|index_(list|x?info)))|"
    r"\*\s+FROM\s+(\w+\.)?sqlite_(master|schema)", re.I | re.S)
VARYING = re.compile(r"\brandom(blob)?\s*\(|'now'|\bcurrent_(time|date)", re.I)
QUERY = re.compile("SELECT|WITH(?!.*(INSERT|UPDATE|DELETE))", re.I | re.S)
READS = re.compile(r"SELECT|VALUES|PRAGMA|BEGIN|SAVEPOINT", re.I)
# These are most of the statements, and the next comparison of the tables covers them.
ADDS = re.compile(r"INSERT INTO \w+(\([\w, ]*\))?\s*VALUES(?!.*CONFLICT)", re.I | re.S)
COMMENTS = re.compile(r"(\s+|--[^\n]*|/\*.*?\*/)*", re.S)
ATTACH = re.compile(r"^ATTACH\b.*\bAS\b", re.I | re.S)
# kiln merges such a query into the one around it.
RESPELLED = "WITH respelled AS ({}\n) SELECT * FROM respelled WHERE 1"
Outcome = collections.namedtuple("Outcome", "rows error")


def reasons_read():
    """The known differences by their ids, and the patterns of each side's known errors."""
    manual = " ".join(" ".join(page.read_text().split()) for page in MANUAL.glob("*.md"))
    known, errors = set(), {"kiln": [], "SQLite": []}
    for line in (HERE / "differences.txt").read_text().splitlines():
        verb, _, rest = line.partition(" ")
        if verb == "manual":
            assert rest in manual, f"the manual does not say: {rest}"
        elif verb in errors:
            errors[verb].append(re.compile(rest))
        elif verb == "at":
            known.update(rest.split())
    return known, errors


KNOWN, KNOWN_ERRORS = reasons_read()


def is_known(side, error):
    return error is not None and any(pattern.search(error) for pattern in KNOWN_ERRORS[side])


def statements_of(script):
    text = ""
    for piece in script.replace("\0", "").split(";"):
        text += piece + ";"
        if sqlite3.complete_statement(text):
            text = text[COMMENTS.match(text).end():-1].strip()
            if text:
                yield text
            text = ""


def words_of(text):
    return set(re.findall(r"\w+", text.lower()))


def value_of(text):
    if re.fullmatch(r"-?\d{1,18}", text):
        return int(text)
    return float(text) if re.fullmatch(r"-?\d+\.\d+", text) else text


def quoted(name):
    return '"' + name.replace('"', '""') + '"'


def difference_of(text, ours, theirs):
    if ours.rows == theirs.rows:
        return None
    if ours.error or theirs.error:
        return "refused" if ours.error else "accepted"
    if sorted(ours.rows) != sorted(theirs.rows):
        return "rows"
    return "order" if re.search(r"ORDER\s+BY([^()]|\([^()]*\))*$", text, re.I) else None


class Side:
    """One of the two databases."""

    def __init__(self, module, folder):
        self.module, self.path, self.db, self.steps = module, f"{folder}/{module.__name__}", None, 0

    def open(self, is_new):
        if self.db is not None:
            self.db.close()
        if is_new:
            shutil.rmtree(self.path, ignore_errors=True)
            os.mkdir(self.path)
        self.db = self.module.connect(self.path + "/db", isolation_level=None)
        self.db.text_factory = lambda data: data.decode(errors="surrogateescape")
        self.db.set_progress_handler(self.is_too_long, 10_000)
        self.db.execute("PRAGMA synchronous = OFF")

    def is_too_long(self):
        self.steps += 10_000
        return self.steps > STEPS_MAX

    def run(self, text, values=()):
        self.steps = 0
        try:
            cursor = self.db.execute(text, values)
            rows = [repr(row) for row in cursor.fetchmany(ROWS_MAX)]
            cursor.close()
        except (sqlite3.Error, UnicodeError, MemoryError, OverflowError) as error:
            return Outcome(None, str(error))
        return Outcome(rows, "interrupted" if len(rows) == ROWS_MAX else None)

    def objects(self):
        """Each is (schema, type, name, table, text)."""
        self.steps = 0
        schemas = [row[1] for row in self.db.execute("PRAGMA database_list").fetchall()]
        return [(schema, *row) for schema in schemas for row in self.db.execute(
            f"SELECT type, name, tbl_name, sql FROM {quoted(schema)}.sqlite_master "
            "WHERE name NOT LIKE 'sqlite%' AND sql IS NOT NULL").fetchall()]

    def state(self, objects, skipped):
        """The definition of each object, and the rows of each table that is not skipped."""
        state = {}
        for schema, kind, name, table, text in objects:
            rows = []
            if kind == "table" and name.lower() not in skipped:
                source = f"{quoted(schema)}.{quoted(name)}"
                rows = self.run(f"SELECT * FROM {source} LIMIT {TABLE_ROWS_MAX}").rows or []
            text = re.sub(r"""[\s"'`\[\]]""", "", text).lower()
            state[schema, name, table] = (sorted(rows) if len(rows) < TABLE_ROWS_MAX else [], text)
        return state


class Replay:
    def __init__(self, name, folder, report):
        self.name, self.report = name, report
        self.ours, self.theirs = Side(kiln.sqlite3, folder), Side(sqlite3, folder)
        self.file, self.tainted, self.varying = None, set(), set()
        self.has_triggers, self.object_count = False, 0
        self.open("test.db")

    def open(self, file):
        is_new = file != self.file or file in ("", ":memory:")
        for side in self.ours, self.theirs:
            side.open(is_new)
        self.file = file
        if is_new:
            self.varying.clear()
        self.state_compare(None)

    def delete(self, file):
        if file == self.file:
            self.file = None

    def drop(self, *kinds):
        for side in self.ours, self.theirs:
            enforces = side.db.execute("PRAGMA foreign_keys").fetchone()[0]
            side.run("PRAGMA foreign_keys = OFF")
            for schema, kind, name, _, _ in side.objects():
                if kind in (kinds or ("table", "view")):
                    side.run(f"DROP {kind} {quoted(schema)}.{quoted(name)}")
            side.run(f"PRAGMA foreign_keys = {enforces}")
        if not kinds:
            self.varying.clear()
        self.state_compare(None)

    def differ(self, kind, text, ours, theirs):
        key = f"{self.name}:{hashlib.sha256(text.encode(errors='replace')).hexdigest()[:6]}"
        if key in KNOWN or (kind == "accepted" and is_known("SQLite", theirs)):
            self.report("explained")
        else:
            self.report("different", f"{key} {kind}: {' '.join(text.split()):.700}\n"
                        f"    kiln:   {ours!s:.300}\n    SQLite: {theirs!s:.300}")

    def state_compare(self, cause):
        """Finds the tainted names.  A new one is a difference of `cause`, unless that is None."""
        objects = self.theirs.objects()
        ours = self.ours.state(self.ours.objects(), self.varying)
        theirs = self.theirs.state(objects, self.varying)
        self.object_count = len(objects)
        self.has_triggers = any(kind == "trigger" for _, kind, *_ in objects)
        keys = sorted(key for key in {*ours, *theirs} if ours.get(key) != theirs.get(key))
        tainted = set().union(*(words_of(f"{name} {table}") for _, name, table in keys))
        tainted |= {name.lower() for _, name, _ in theirs} & self.varying
        new = [key for key in keys if not words_of(key[1]) <= self.tainted]
        if new and cause is not None:
            sides = [state.get(new[0], (None, None)) for state in (ours, theirs)]
            part = 1 if sides[0][0] == sides[1][0] else 0
            self.differ(f"state of {new[0][1]}", cause, sides[0][part], sides[1][part])
        for _ in range(3 if tainted else 0):  # through views, triggers and foreign keys
            for _, _, name, table, text in objects:
                if words_of(text) & tainted:
                    tainted |= words_of(f"{name} {table}")
        self.tainted = tainted | {"sqlite_master", "sqlite_schema"} if tainted else tainted

    def depends_on_plan(self, text, values, theirs):
        """Does SQLite itself give another result if it scans its tables backwards?"""
        if not QUERY.match(text):
            return False
        self.theirs.run("PRAGMA reverse_unordered_selects = ON")
        backwards = self.theirs.run(text, values)
        self.theirs.run("PRAGMA reverse_unordered_selects = OFF")
        return backwards.rows is not None and difference_of(text, backwards, theirs) is not None

    def compare(self, text, values):
        """Runs a statement.  Returns whether both sides are known to have done the same."""
        self.report("running", text)
        ours = self.ours.run(text, values)
        if is_known("kiln", ours.error):  # SQLite skips it, so the tables stay alike
            self.report("explained")
            return True
        theirs = self.theirs.run(text, values)
        is_open = VARYING.search(text) or "interrupted" in (ours.error, theirs.error)
        copies_varying = self.tainted & self.varying & words_of(text)
        if (is_open or copies_varying) and not READS.match(text):
            self.varying |= words_of(text)
        if is_open or (self.tainted and words_of(text) & self.tainted):
            self.report("not compared")
            return False
        kind = difference_of(text, ours, theirs)
        if kind is None:
            self.report("alike")
        elif kind in ("rows", "order") and self.depends_on_plan(text, values, theirs):
            self.report("explained")
        else:
            self.differ(kind, text, ours.error or ours.rows, theirs.error or theirs.rows)
        return kind is None

    def sql(self, script, *bound):
        values = collections.defaultdict(lambda: None, zip(bound[::2], map(value_of, bound[1::2])))
        for text in statements_of(script):
            if OTHER_STATEMENTS.search(text):
                continue
            text = ATTACH.sub("ATTACH ':memory:' AS", text)
            is_alike = self.compare(text, values)
            if is_alike and QUERY.match(text):
                self.compare(RESPELLED.format(text), values)
            if self.ours.db.in_transaction != self.theirs.db.in_transaction:
                if is_alike:
                    self.differ("transaction", text, self.ours.db.in_transaction, "the opposite")
                is_alike = False
                self.ours.run("ROLLBACK")
                self.theirs.run("ROLLBACK")
            elif READS.match(text):
                continue
            if self.object_count > OBJECTS_MAX and re.match("CREATE|DROP", text, re.I):
                continue
            is_news = not is_alike and not words_of(text) & self.tainted
            if is_news or self.has_triggers or not ADDS.match(text):
                self.state_compare(text if is_alike else None)


def file_replay(path, folder, running, pipe):
    """Runs in a process of its own, which leaves its current statement in `running`."""
    counts, differences = collections.Counter(), {}

    def report(what, detail=None):
        if what == "running":
            running.value = detail.encode(errors="replace")[:len(running) - 1]
            return
        counts[what] += 1
        if what == "different":
            differences.setdefault(detail.split()[0], detail)

    resource.setrlimit(resource.RLIMIT_CPU, (CPU_SECONDS_MAX, CPU_SECONDS_MAX))
    os.chdir(folder)
    recorded = subprocess.run(["tclsh", HERE / "record.tcl", path], stdout=subprocess.PIPE,
                              text=True, check=True).stdout
    replay = Replay(path.stem, folder, report)
    for line in recorded.splitlines():
        verb, *words = line.split(" ")
        words = [bytes.fromhex(word).decode(errors="replace") for word in words]
        getattr(replay, verb)(*(words if verb != "drop" else filter(None, words)))
    pipe.send((counts, list(differences.values())))


def main(folder, *names):
    paths = sorted(pathlib.Path(folder).resolve().glob("*.test"))
    paths = [path for path in paths if not OTHER_FILES.search(path.stem)]
    totals, context = collections.Counter(), multiprocessing.get_context("fork")
    for path in paths:
        if names and path.stem not in names:
            continue
        running, (reader, writer) = context.RawArray("c", 700), context.Pipe(duplex=False)
        with tempfile.TemporaryDirectory() as scratch:
            child = context.Process(target=file_replay, args=(path, scratch, running, writer))
            child.start()
            writer.close()
            try:
                counts, differences = reader.recv()
            except EOFError:
                counts, differences = {"aborted": 1}, [f"{path.stem} aborted: {running.value}"]
            child.join()
        totals.update(counts, files=1)
        if totals["files"] % 50 == 0:  # the runner ends a silent test
            print(totals["files"], "files", flush=True)
        for difference in differences:
            print(difference.encode(errors="replace").decode(), flush=True)
    summary = ", ".join(f"{count} {what}" for what, count in sorted(totals.items()))
    print(f"SQLite {sqlite3.sqlite_version}: {summary}")
    return 1 if totals["different"] or totals["aborted"] or not totals["alike"] else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
