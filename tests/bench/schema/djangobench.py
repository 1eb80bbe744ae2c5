# SPDX-License-Identifier: Apache-2.0
"""The CPU time of Django's own tests, on kiln and on sqlite3."""
import argparse
import os
import re
import resource
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[3]
BUILD = Path(os.environ.get("KILN_BUILD", ROOT / "build")).resolve()
BACKENDS = {"kiln": "kiln.django", "sqlite3": "django.db.backends.sqlite3"}
SHORT = "basic lookup many_to_many delete aggregation transactions introspection indexes".split()
APPS = SHORT + """
    aggregation_regress annotations bulk_create constraints custom_lookups custom_managers
    custom_pk dates datetimes db_functions defer defer_regress delete_regress expressions
    expressions_case expressions_window extra_regress filtered_relation fixtures foreign_object
    generic_relations get_or_create inspectdb m2m_through many_to_one migrations model_fields
    model_forms model_inheritance model_inheritance_regress multiple_database null_queries
    one_to_one ordering prefetch_related proxy_models queries raw_query schema select_related
    serializers update""".split()
SETTINGS = """
DATABASES = {{name: {{"ENGINE": {backend!r}, "TEST": {{"NAME": {folder!r} and {folder!r} + name}}}}
             for name in ("default", "other")}}
SECRET_KEY = "django_tests_secret_key"
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
USE_TZ = False
"""


class Outcome(NamedTuple):
    seconds: float
    test_count: int
    failures: set[str]


def children_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def run(engine: str, source: Path, apps: list[str], on_disk: bool) -> Outcome:
    """Run the apps in one process.  Its bytecode is cached, as in a project's second run."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "bench_settings.py").write_text(
            SETTINGS.format(backend=BACKENDS[engine], folder=folder + "/" if on_disk else ""))
        environment = dict(
            os.environ, KILN_LIBRARY=str(BUILD / "lib" / "libkiln.so"),
            PYTHONPYCACHEPREFIX=str(BUILD / "tmp" / "bytecode"), PYTHONDONTWRITEBYTECODE="",
            PYTHONPATH=os.pathsep.join([folder, str(source), str(ROOT / "bindings" / "python")]))
        begin = children_seconds()
        output = subprocess.run(
            [sys.executable, "runtests.py", "--settings", "bench_settings", "--parallel", "1",
             "--noinput", *apps], cwd=source / "tests", env=environment, check=False,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout
        seconds = children_seconds() - begin
    found = re.search(r"^Ran (\d+) tests? in", output, re.M)
    if found is None:
        sys.exit(f"{output[-4000:]}\nthe tests did not run on {engine}")
    return Outcome(seconds, int(found[1]),
                   set(re.findall(r"^(?:ERROR|FAIL): (\S+ \(\S+\))", output, re.M)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("source", type=Path, help="Django's source, with tests/runtests.py")
    parser.add_argument("apps", nargs="*", help=f"the default is {len(APPS)} apps")
    parser.add_argument("--short", action="store_true", help=f"only {len(SHORT)} apps")
    parser.add_argument("--disk", action="store_true", help="test databases on disk, not in memory")
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--only", choices=BACKENDS, help="one engine, for a profile")
    arguments = parser.parse_intermixed_args()
    source = arguments.source.resolve()
    if not (source / "tests" / "runtests.py").is_file():
        sys.exit(f"there is no {source}/tests/runtests.py")
    apps = arguments.apps or (SHORT if arguments.short else APPS)
    if arguments.only:
        print(run(arguments.only, source, apps, arguments.disk))
        return
    for engine in BACKENDS:  # this fills the cache of bytecode, and runs no test
        run(engine, source, ["-k", "no_such_test", *apps], arguments.disk)
    ratios = []
    for index in range(arguments.rounds):
        outcomes = {engine: run(engine, source, apps, arguments.disk)
                    for engine in sorted(BACKENDS, reverse=index % 2 != 0)}
        ours, theirs = outcomes["kiln"], outcomes["sqlite3"]
        ratios.append(ours.seconds / theirs.seconds)
        for engine, outcome in outcomes.items():
            print(f"{engine:8}{outcome.seconds:8.2f} s of CPU, {outcome.test_count} tests, "
                  f"{len(outcome.failures)} failed", flush=True)
    for name in sorted(ours.failures - theirs.failures):
        print(f"fails only on kiln: {name}")
    print(f"{len(apps)} apps: kiln takes {max(ratios):.2f} times the CPU time of sqlite3")


if __name__ == "__main__":
    main()
