# SPDX-License-Identifier: Apache-2.0
"""See test_cluster_django.sh.  Each mode of transactions has a database and three workers."""
import collections
import contextlib
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

import django
from django.conf import settings
from django.db import OperationalError, connections, migrations, models, transaction
from django.db.migrations.state import ProjectState
from kiln.dbapi import InDoubtError, RetryError
from restarting_nodes import Cluster, Node
from served_nodes import soon

MODES = {"default": "", "concurrent": "?transactions=concurrent"}
PRODUCTS = 4


def model(name, **fields):
    return migrations.CreateModel(name, [("id", models.AutoField(primary_key=True)),
                                         *fields.items()])


def first_migration():
    return [model("Product", sold=models.IntegerField(default=0)),
            model("Sale", tag=models.TextField(), at=models.DateTimeField(auto_now_add=True),
                  product=models.ForeignKey("shop.Product", models.CASCADE)),
            model("Visit", tag=models.TextField())]


def later_migrations():
    """Of another table, and then of those in use.  Django copies a table to alter a field."""
    return [[model("Coupon", code=models.TextField(unique=True))],
            [migrations.AddField("Sale", "note", models.TextField(null=True)),
             migrations.AddIndex("Sale", models.Index(fields=["tag"], name="by_tag"))],
            [migrations.AlterField("Product", "sold", models.BigIntegerField(null=True))]]


@contextlib.contextmanager
def may_conflict():
    try:
        yield
    except OperationalError as error:
        if not isinstance(error.__cause__, RetryError) or isinstance(error.__cause__, InDoubtError):
            raise


class Site:
    """The workers keep the first models, as the old code does during a deployment."""

    def __init__(self, alias):
        self.alias, self.state, self.sold, self.visited = alias, ProjectState(), [], []
        self.served = collections.Counter()  # by worker
        self.migrate(first_migration())
        apps = self.state.clone().apps
        self.products, self.sales, self.visits = (
            apps.get_model("shop", name).objects.db_manager(alias)
            for name in ("Product", "Sale", "Visit"))
        for key in range(1, PRODUCTS + 1):
            self.products.create(id=key)

    def migrate(self, operations):
        migration = migrations.Migration("step", "shop")
        migration.operations = operations
        for _ in range(10):
            with may_conflict(), contextlib.closing(connections[self.alias]) as connection:
                with connection.schema_editor() as editor:
                    state = migration.apply(self.state.clone(), editor)
                self.state = state
                return
        raise AssertionError(f"{self.alias}: it always conflicts: {operations}")

    def request(self, tag, key):
        """A write and a read in autocommit mode, and a transaction with a savepoint."""
        self.visits.create(tag=tag)
        self.visited.append(tag)
        assert self.visits.filter(tag=tag).count() == 1
        with transaction.atomic(self.alias):
            product = self.products.get(id=key)
            product.sold += 1
            product.save()
            with transaction.atomic(self.alias):
                self.sales.create(tag=tag, product_id=key)
        self.sold.append(tag)

    def work(self, worker, done):
        """Worker 0 keeps its connection.  The others open one for each request."""
        for count in itertools.takewhile(lambda _: not done.wait(0.03), range(100_000)):
            with may_conflict():
                self.request(f"{worker}.{count}", 1 + (worker + count) % PRODUCTS)
                self.served[worker] += 1
            if worker:
                connections[self.alias].close()
        connections[self.alias].close()

    def check(self):
        for table, tags in (self.sales, self.sold), (self.visits, self.visited):
            assert sorted(table.values_list("tag", flat=True)) == sorted(tags), self.alias
        for product in self.products.all():
            assert product.sold == self.sales.filter(product_id=product.id).count(), self.alias
        print(f"{self.alias}: {len(self.visited)} visits, {len(self.sold)} sales")


def workers_continue(workers):
    for (site, worker), future in workers.items():
        wanted = site.served[worker] + 2
        soon(lambda: future.done() or site.served[worker] >= wanted)
        assert not future.done(), future.result()


def main():
    cluster, done = Cluster(Node("node1", new=True)), threading.Event()
    for number in 2, 3:
        cluster.add(Node(f"node{number}"))
    settings.configure(USE_TZ=True, DATABASES={
        alias: {"ENGINE": "kiln.django", "NAME": cluster.url("site-" + alias) + option,
                "OPTIONS": {"timeout": 60}} for alias, option in MODES.items()})
    django.setup()
    sites = [Site(alias) for alias in MODES]
    with ThreadPoolExecutor(3 * len(sites)) as pool:
        workers = {(site, worker): pool.submit(site.work, worker, done)
                   for site in sites for worker in range(3)}
        try:
            for node, operations in zip(cluster.nodes, later_migrations()):
                workers_continue(workers)
                node.stop()
                workers_continue(workers)
                node.start()
                for site in sites:
                    site.migrate(operations)
                cluster.settle()
            workers_continue(workers)
        finally:
            done.set()
    for future in workers.values():
        future.result()
    for site in sites:
        site.check()
    cluster.stop()


main()
