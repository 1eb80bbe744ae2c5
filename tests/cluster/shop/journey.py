# SPDX-License-Identifier: Apache-2.0
"""See long_shop_journey.sh.  Each stage uses what the one before it has left."""
import atexit
import concurrent.futures
import contextlib
import datetime
import http.client
import itertools
import json
import os
import pathlib
import random
import shutil
import signal
import socket
import sqlite3
import subprocess
import sys
import threading
import time

import alembic.command
import alembic.config
import sqlalchemy as sa

import app
import files
import kiln
import kiln.sqlite3
from served_nodes import Node, soon

HERE = pathlib.Path(__file__).parent
TABLES = "customers", "products", "orders", "lines", "visits", "alembic_version"
REPORTS = [
    "SELECT count(*), min(placed), max(placed), sum(CAST(round(total * 100) AS INT)) FROM orders",
    "SELECT strftime('%Y-%m', placed), count(DISTINCT customer_id) FROM orders GROUP BY 1",
    "SELECT reference FROM orders ORDER BY placed DESC, id LIMIT 20 OFFSET 5",
    "SELECT count(*) FROM orders WHERE placed BETWEEN '2024-12-24' AND '2024-12-26 12:00'",
    "SELECT name, newsletter, count(*), max(joined) FROM customers GROUP BY 1, 2",
    "SELECT email FROM customers WHERE id NOT IN (SELECT customer_id FROM orders)",
    "SELECT id FROM customers WHERE email IN ('c7@shop.test', 'c100007@shop.test', 'nobody')",
    "SELECT sku, json_extract(details, '$.origin.country') FROM products WHERE name LIKE '%№ 1%'",
    "SELECT value, count(*) FROM products, json_each(details, '$.tags') GROUP BY 1",
    """SELECT email, sum(amount * cents) AS spent FROM customers c
       JOIN orders o ON customer_id = c.id JOIN lines ON order_id = o.id
       JOIN products p ON p.id = product_id GROUP BY 1 ORDER BY spent DESC, 1 LIMIT 10""",
    "SELECT sku, rank() OVER (ORDER BY stock) FROM products",
]


def command(*words, input=None):
    done = subprocess.run(["kiln", *words], input=input, capture_output=True, text=True,
                          timeout=120)
    assert done.returncode == 0, (words, done.stderr)
    return done.stdout


def same(what, got, wanted):
    """Rows are compared as printed, so that 1 differs from 1.0."""
    got, wanted = ([repr(tuple(row)) for row in rows] for rows in (got, wanted))
    if "LIMIT" not in what:
        got, wanted = sorted(got), sorted(wanted)
    for ours, theirs in itertools.zip_longest(got, wanted):
        assert ours == theirs, f"{what}: kiln has {ours}, SQLite {theirs}"


def schema(engine):
    inspector = sa.inspect(engine)
    for table in inspector.get_table_names():
        yield table, inspector.get_pk_constraint(table)["constrained_columns"]
        for column in inspector.get_columns(table):
            yield table, column["name"], str(column["type"]), column["nullable"], column["default"]
        for part in (inspector.get_indexes(table) + inspector.get_foreign_keys(table)
                     + inspector.get_unique_constraints(table)):
            yield table, part


class Site:
    """Four workers of gunicorn.  Requests queue in the socket until a worker accepts them."""

    def __init__(self, url, *wrapper):
        self.workers = set()
        with socket.create_server(("127.0.0.1", 0)) as listener:
            self.port = listener.getsockname()[1]
            self.process = subprocess.Popen(
                [*wrapper, sys.executable, "-m", "gunicorn", "--workers", "4", "--timeout", "120",
                 "--bind", f"fd://{listener.fileno()}", "--log-level", "warning", "app:create()"],
                env=os.environ | {"SHOP_URL": url}, pass_fds=[listener.fileno()], process_group=0)
        atexit.register(self.kill)

    def ask(self, request):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, 120)) as web:
            web.request("POST", "/", json.dumps(request).encode())
            reply = web.getresponse()
            assert reply.status == 200, request
            self.last_worker = int(reply.headers["X-Worker"])
            self.workers.add(self.last_worker)
            return json.load(reply)

    def stop(self):
        self.process.terminate()
        assert self.process.wait(60) == 0

    def kill(self):
        if self.process.returncode is None:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()


class Shop:
    def __init__(self):
        self.target = "host/shop.db"
        self.site = None
        self.twin = app.connect("sqlite:///twin.sqlite")
        sa.event.listen(self.twin, "connect", lambda db, _: db.execute("PRAGMA synchronous = OFF"))
        self.reports = list(REPORTS)
        self.draw, self.numbers = random.Random(os.environ.get("KILN_SEED")), itertools.count()
        self.cache, self.position, self.snapshots = {}, None, 0

    @property
    def url(self):
        if "://" not in self.target:
            return "kiln:///" + self.target
        hosts, _, name = self.target.removeprefix("kiln://").partition("/")
        first, _, others = hosts.partition(",")
        return f"kiln://{first}/{name}?hosts={others}"

    def serve(self):
        """A directory is served with its continuous backup, and is restored if it is missing."""
        start = HERE.parents[2] / "examples/service/kiln-start.sh"
        if "://" in self.target:
            self.site = Site(self.url + "&transactions=concurrent")
        else:
            self.site = Site(self.url, start, self.target, "vault")

    def migrate(self, revision):
        """Foreign keys are off here, as SQLite requires for a rebuild."""
        for url in self.url, self.twin.url:
            config = alembic.config.Config()
            config.set_main_option("script_location", str(HERE))
            engine = config.attributes["engine"] = sa.create_engine(url)
            alembic.command.upgrade(config, revision)
            engine.dispose()

    def load(self, day, *options, piped=None):
        """Each load names the whole folder, and must store only the new file."""
        subprocess.run([os.environ["ARROW_PREFIX"] + "/bin/python", HERE / "files.py", str(day)],
                       check=True)
        for table, rows in files.rows(day).items():
            text = pathlib.Path(f"data/{table}/{day}.csv").read_text() if table == piped else None
            command("record", "load", self.target, table, "-" if text else f"data/{table}",
                    *options, input=text)
            with self.twin.begin() as twin:
                twin.execute(sa.Table(table, sa.MetaData(), autoload_with=twin).insert(), rows)
        command("sql", self.target,  # the twin has the six decimals that SQLAlchemy writes
                "UPDATE orders SET placed = placed || '.000000' WHERE length(placed) = 19")

    def purchase(self, **changes):
        skus = sorted(self.draw.sample(range(1, 9), 2))
        return {"action": "buy", "reference": f"W{next(self.numbers)}",
                "customer": self.draw.randint(1, files.CUSTOMERS),
                "placed": f"2025-03-{self.draw.randint(1, 31):02}T12:00:00",
                "basket": [(f"P{n}", self.draw.randint(1, 3)) for n in skus]} | changes

    def mirror(self, request, reply):
        assert app.perform(self.twin, **request, key=reply.get("key")) == reply, (request, reply)

    def order(self, request):
        reply = self.site.ask(request)
        self.mirror(request, reply)
        return reply

    @contextlib.contextmanager
    def customers(self):
        """Four customers buy before, during and after the block.  Their orders commute."""
        done, sold = threading.Event(), []

        def customer():
            while not done.wait(0.2):
                request = self.purchase()
                sold.append((request, self.site.ask(request)))

        def sell(count):
            goal = len(sold) + count
            soon(lambda: len(sold) >= goal and len(self.site.workers) == 4
                 or any(each.done() for each in running))

        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            running = [pool.submit(customer) for _ in range(4)]
            try:
                sell(8)
                yield
                sell(8)
            finally:
                done.set()
            for each in running:
                each.result()
        for request, reply in sold:
            assert "key" in reply, (request, reply)
            self.mirror(request, reply)

    def trade(self):
        """One request of each kind, and one that each constraint refuses."""
        name, now = f"n{next(self.numbers)}", datetime.datetime.now(datetime.timezone.utc)
        joining = {"action": "register", "email": f"{name}@shop.test", "name": "Åse"}
        customer = self.order(joining)["key"]
        kept, returned = self.purchase(customer=customer), self.purchase(customer=customer)
        for request in kept, returned, {"action": "cancel", "reference": returned["reference"]}:
            assert "key" in self.order(request), request
        for token, days in (name, 29), (name, 1), (name + "-old", 31):
            self.order({"action": "visit", "token": token, "customer": customer,
                        "seen": (now - datetime.timedelta(days)).isoformat()})
        for kind, request in [("UNIQUE", joining), ("UNIQUE", kept),
                              ("NOTNULL", joining | {"email": None}),
                              ("FOREIGNKEY", self.purchase(customer=-1)),
                              ("CHECK", self.purchase(basket=[("P1", 1), ("P2", 10 ** 6)]))]:
            assert self.order(request) == {"refused": "SQLITE_CONSTRAINT_" + kind}, request

    def refresh(self, client):
        """The manual's cache.  It takes a new snapshot if the feed cannot continue."""
        if self.position is None:
            self.cache = {}
            self.snapshots += 1
        try:
            with client.watch("products", position=self.position, snapshot=True, wait=0) as changes:
                for change in changes:
                    if change.op in ("insert", "update"):
                        self.cache[change.id] = change.value["stock"]
                    elif change.op == "delete":
                        del self.cache[change.id]
                self.position = changes.position
        except kiln.GapError:
            assert self.position is not None
            self.position = None
            self.refresh(client)

    def compare(self, snapshots=0):
        """The feed's reader must need that many new snapshots."""
        snapshots += self.snapshots
        engine = sa.create_engine(self.url)
        with (kiln.connect(self.target) as client, engine.connect() as db,
              contextlib.closing(sqlite3.connect("twin.sqlite", isolation_level=None)) as twin):
            due = "FROM visits WHERE seen < datetime('now', '-30 days')"
            twin.execute("DELETE " + due)
            soon(lambda: not list(client.sql("SELECT token " + due)))
            for query in [f"SELECT * FROM {table}" for table in TABLES] + self.reports:
                wanted = twin.execute(query).fetchall()
                assert wanted or "visits" in query, query
                same(query, db.exec_driver_sql(query), wanted)
                same(query, client.options(snapshot=True).sql(query), wanted)
            same("the schema", schema(engine), schema(self.twin))
            self.refresh(client)
            same("the cache", self.cache.items(), twin.execute("SELECT id, stock FROM products"))
        engine.dispose()
        assert self.snapshots == snapshots, (self.snapshots, snapshots)


def open_from_files(shop):
    os.mkdir("host")
    os.mkdir("vault")
    shop.migrate("1")
    shop.load(0)
    shop.compare(snapshots=1)


def serve_with_four_workers(shop):
    shop.serve()
    shop.trade()
    with shop.customers():
        pass
    shop.compare()


def migrate_while_selling(shop):
    with shop.customers():
        shop.migrate("2")
        shop.load(1, "--allow-changes")  # the migration has rebuilt tables with their rows
    shop.reports += ["SELECT * FROM sales", "SELECT state, count(*) FROM orders GROUP BY 1"]
    shop.trade()
    shop.compare(snapshots=1)


def stay_quiet(shop):
    """The last writer is frozen while it is idle, and later sees what the others have sold."""
    for pause in 0.3, 1.2, 2:
        shop.order(shop.purchase())
        time.sleep(pause)
    frozen = shop.site.last_worker
    os.kill(frozen, signal.SIGSTOP)
    for pause in 0.1, 0.7, 1.2:
        assert "key" in shop.order(shop.purchase())
        time.sleep(pause)
    shop.compare()
    os.kill(frozen, signal.SIGCONT)
    shop.site.workers.clear()
    with shop.customers():
        pass
    shop.compare()


def run_a_script_for_sqlite3(shop):
    changed = []
    for module, path in (kiln.sqlite3, shop.target), (sqlite3, "twin.sqlite"):
        with contextlib.closing(module.connect(path)) as db:
            db.row_factory = module.Row
            db.create_function("dearer", 1, lambda cents: cents + cents // 10)
            with db:
                rows = db.execute('SELECT id FROM products WHERE sku LIKE "P1%"').fetchall()
                changed.append(db.executemany("UPDATE products SET cents = dearer(cents) "
                                              "WHERE id = :id", map(dict, rows)).rowcount)
                db.execute("CREATE TABLE notes(id INTEGER PRIMARY KEY, stock INTEGER, name TEXT)")
                db.execute("INSERT INTO notes(stock, name) VALUES ('plenty', x'00ff'), (7, 7)")
            try:
                db.execute("VACUUM")
            except sqlite3.OperationalError as error:  # it must not take the cache's changes
                assert module is kiln.sqlite3 and "cannot erase deleted data" in str(error), error
    assert changed[0] == changed[1] > 0
    shop.reports.append("SELECT * FROM notes")
    shop.compare()


def lose_the_host(shop):
    """The second loss needs the backup that the restored host has continued."""
    for _ in range(2):
        shop.trade()
        safe = time.monotonic()

        def is_backed_up():
            stat = json.loads(command("stat", shop.target, "--json"))
            return "backup" in stat and stat["backup"]["lag_seconds"] < time.monotonic() - safe - 1

        soon(is_backed_up)
        last = [(request, shop.site.ask(request)) for request in
                (shop.purchase() for _ in range(10))]
        shop.site.kill()
        shutil.rmtree("host")
        os.mkdir("host")
        shop.serve()
        shop.site.ask({"action": "cancel", "reference": "none"})  # waits for the restore
        with kiln.connect(shop.target) as client:
            restored = {row.reference for row in client.sql("SELECT reference FROM orders")}
        for request, reply in itertools.takewhile(lambda x: x[0]["reference"] in restored, last):
            shop.mirror(request, reply)
        shop.compare()
    command("backup", "verify", "vault")


def move_to_replicas(shop):
    shop.nodes = [Node(f"node{n}", *(["--new"] if n == 0 else [])) for n in range(3)]
    command("cluster", "join", *(node.address for node in shop.nodes))
    shop.site.stop()
    address = "kiln://" + ",".join(node.address for node in shop.nodes)
    command("copy", shop.target, address + "/shop")
    shop.target = address + "/shop"
    shop.compare()
    shop.serve()
    with shop.customers():
        shop.migrate("3")
        shop.load(2)
    shop.trade()
    shop.compare()


def freeze_each_node(shop):
    for node in shop.nodes:
        with shop.customers():
            node.process.send_signal(signal.SIGSTOP)
        node.process.send_signal(signal.SIGCONT)
        soon(lambda: subprocess.run(["kiln", "cluster", "status", node.address],
                                    capture_output=True).returncode == 0)
    shop.compare()


def move_to_partitions(shop):
    shop.site.stop()
    first = shop.nodes[0].address
    command("cluster", "create", first, "shop2", "--partitions", "2")
    with open("shop.export", "wb") as export:
        subprocess.run(["kiln", "export", shop.target], stdout=export, check=True)
    shop.target += "2"
    command("import", shop.target, "shop.export", "--new-ids")
    shop.compare(snapshots=1)
    plan = command("sql", shop.target,
                   "EXPLAIN QUERY PLAN SELECT * FROM orders WHERE customer_id = 7")
    assert "in 1 of 2 partitions" in plan, plan
    shutil.rmtree("data")  # an export omits the list of loaded files
    shop.load(3, piped="lines")
    shop.serve()
    with shop.customers():
        shop.migrate("4")
        command("cluster", "split", first, "shop2.0")
    shop.trade()
    shop.compare(snapshots=1)


def restore_the_partitions(shop):
    shop.site.stop()
    command("backup", shop.target, "sunday")
    command("restore", shop.target + "b", "sunday")
    shop.target += "b"
    shop.serve()
    shop.trade()
    shop.compare(snapshots=1)
    shop.site.stop()


def main():
    shop = Shop()
    for stage in (open_from_files, serve_with_four_workers, migrate_while_selling, stay_quiet,
                  run_a_script_for_sqlite3, lose_the_host, move_to_replicas, freeze_each_node,
                  move_to_partitions, restore_the_partitions):
        began = time.monotonic()
        stage(shop)
        print(f"{stage.__name__}: {time.monotonic() - began:.1f} s")


if __name__ == "__main__":
    main()
