# SPDX-License-Identifier: Apache-2.0
"""contention.py django|sqlalchemy URL -- six processes that never repeat a transaction.

It prints the failed requests of each kind as JSON, and fails if the stored rows are wrong.
The URL may also be that of PostgreSQL.
"""
import collections
import json
import multiprocessing
import sys
import time
import urllib.parse

PROCESSES, ROUNDS = 6, 10
REQUESTS = PROCESSES * ROUNDS
KINDS = "take_job", "transfer", "add_child", "get_or_create", "upsert"
UPSERT = "INSERT INTO tag(name, n) VALUES ('u{}', 1) ON CONFLICT(name) DO UPDATE SET n = tag.n + 1"


class Django:
    def __init__(self, url):
        import django.conf
        parts = urllib.parse.urlsplit(url)
        database = {"ENGINE": "kiln.django", "NAME": url, "OPTIONS": {"timeout": 120}}
        if parts.scheme != "kiln":
            database = {"ENGINE": "django.db.backends.postgresql", "NAME": parts.path[1:],
                        "HOST": parts.hostname, "PORT": parts.port, "USER": parts.username}
        django.conf.settings.configure(DATABASES={"default": database}, USE_TZ=True)
        django.setup()
        from django.db import connection, models, transaction

        def model(table, **fields):
            meta = type("Meta", (), {"app_label": "shop", "db_table": table})
            made = type(table, (models.Model,), {"__module__": __name__, "Meta": meta, **fields,
                                                 "n": models.IntegerField(default=0)})
            with connection.schema_editor() as editor:
                editor.create_model(made)
            return made.objects

        self.jobs, self.accounts = model("job"), model("account")
        self.children = model("child", account=models.ForeignKey("account", models.CASCADE))
        self.tags = model("tag", name=models.TextField(unique=True))
        self.connection, self.close, self.atomic = connection, connection.close, transaction.atomic

    def execute(self, text):
        with self.atomic(), self.connection.cursor() as cursor:
            cursor.execute(text)
            return cursor.fetchall() if text.startswith("SELECT") else None

    def take_job(self, _, runs):
        with self.atomic():
            job = self.jobs.select_for_update(skip_locked=True).filter(n=0).order_by("id").first()
            runs.append(job.id)
            time.sleep(0.005)
            job.n = 1
            job.save()

    def transfer(self, *_):
        with self.atomic():
            for account in [self.accounts.select_for_update().get(id=key) for key in (1, 2)]:
                account.n += 1
                account.save()

    def add_child(self, *_):
        with self.atomic():
            parent = self.accounts.select_for_update().get(id=3)
            self.children.create(account=parent, n=self.children.filter(account=parent).count())

    def get_or_create(self, number, _):
        self.tags.get_or_create(name=f"g{number}")
        with self.atomic():
            self.tags.get_or_create(name=f"a{number}")

    def upsert(self, number, _):
        self.execute(UPSERT.format(number))
        self.tags.update_or_create(name=f"c{number}", defaults={"n": 0})


class SQLAlchemy:
    def __init__(self, url):
        import kiln.sqlalchemy  # noqa: F401
        import sqlalchemy as sa
        from sqlalchemy import orm
        base = orm.declarative_base()

        def model(table, **columns):
            return type(table, (base,), {"__tablename__": table, **columns,
                                         "id": sa.Column(sa.Integer, primary_key=True),
                                         "n": sa.Column(sa.Integer, default=0)})

        self.sa, self.job, self.account = sa, model("job"), model("account")
        self.child = model("child", account_id=sa.Column(sa.ForeignKey("account.id"), index=True))
        self.tag = model("tag", name=sa.Column(sa.Text, unique=True))
        engine = sa.create_engine(url + "&timeout=120" * url.startswith("kiln"), future=True)
        base.metadata.create_all(engine)
        self.begin, self.close = orm.sessionmaker(engine, future=True).begin, engine.dispose

    def execute(self, text):
        with self.begin() as session:
            result = session.execute(self.sa.text(text))
            return list(map(tuple, result)) if text.startswith("SELECT") else None

    def take_job(self, _, runs):
        with self.begin() as session:
            query = session.query(self.job).filter_by(n=0).order_by(self.job.id)
            job = query.with_for_update(skip_locked=True, of=self.job).first()
            runs.append(job.id)
            time.sleep(0.005)
            job.n = 1

    def transfer(self, *_):
        with self.begin() as session:
            query = session.query(self.account).filter(self.account.id < 3)
            for account in query.order_by(self.account.id).with_for_update():
                account.n += 1

    def add_child(self, *_):
        with self.begin() as session:
            session.get(self.account, 3, with_for_update=True)
            count = session.query(self.child).filter_by(account_id=3).count()
            session.add(self.child(account_id=3, n=count))

    def get_or_create(self, number, _):
        with self.begin() as session:
            query = session.query(self.tag).filter_by(name=f"g{number}")
            if query.first() is None:
                try:
                    with session.begin_nested():
                        session.add(self.tag(name=f"g{number}"))
                except self.sa.exc.IntegrityError:
                    query.one()

    def upsert(self, number, _):
        self.execute(UPSERT.format(number))


def work(_):
    runs, failures = [], []
    for kind in KINDS:
        for number in range(ROUNDS):
            BARRIER.wait()
            try:
                getattr(APP, kind)(number, runs)
            except Exception as error:
                failures.append(f"{kind}: {str(error)[:100]}")
    APP.close()
    return runs, failures


FORK = multiprocessing.get_context("fork")
APP = {"django": Django, "sqlalchemy": SQLAlchemy}[sys.argv[1]](sys.argv[2])
BARRIER = FORK.Barrier(PROCESSES, timeout=240)
for table, count in ("job", REQUESTS), ("account", 3):
    APP.execute(f"INSERT INTO {table}(id, n) VALUES "
                + ", ".join(f"({key}, 0)" for key in range(1, count + 1)))
APP.close()
with FORK.Pool(PROCESSES) as pool:
    RUNS, FAILURES = (sum(lists, []) for lists in zip(*pool.map(work, range(PROCESSES), 1)))
print(json.dumps(collections.Counter(FAILURES)), flush=True)
assert sorted(RUNS) == list(range(1, REQUESTS + 1)), f"{len(RUNS)} runs of {len(set(RUNS))} jobs"
assert APP.execute("SELECT n FROM account WHERE id < 3") == [(REQUESTS,)] * 2
assert APP.execute("SELECT n FROM child ORDER BY n") == [(n,) for n in range(REQUESTS)]
assert APP.execute("SELECT n FROM tag WHERE name LIKE 'u%'") == [(PROCESSES,)] * ROUNDS
