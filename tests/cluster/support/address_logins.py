# SPDX-License-Identifier: Apache-2.0
# mypy: disable-error-code="import"
"""A password in an address.  Every output, and at the end every file, is searched for its parts."""
import os
import subprocess
import traceback
import urllib.parse
from collections.abc import Callable
from functools import partial
from pathlib import Path
from unittest import mock

import django.conf
import django.db
import sqlalchemy

import kiln
import kiln.dbapi
import kiln.sqlalchemy
from ports import free_port
from served_nodes import BIN, Client, Node, expect, run, soon

PASSWORD = "sword@/?#: é%fish"
ENCODED = urllib.parse.quote(PASSWORD, safe="")
NODE = Node("node", "--new", "--log-level", "debug")
URL = f"kiln://ada:{ENCODED}@{NODE.address}/shop"
RAW = f"kiln://ada:{PASSWORD}@{NODE.address}/shop"
MALFORMED = [form.replace("LOGIN", "ada:" + password).replace("NODE", NODE.address)
             for password in ("swordfish", "sword@fish", "sword/fish", "sword fish", "sword?fish")
             for form in ("kilns://LOGIN@NODE/shop", "KILN://LOGIN@NODE/shop", "kiln://LOGIN@NODE/",
                          "kiln:/LOGIN@NODE/shop", "kiln//LOGIN@NODE/shop", "kiln://LOGIN@/shop",
                          "kiln://LOGIN@NODE/a.b/c", "kiln://LOGIN@host/shop", "s3://LOGIN@bucket",
                          "kiln://LOGIN@NODE/shop", "kiln://LOGIN@NODE,x/shop")]
MALFORMED += [f"ada:swordfish@{NODE.address}/shop", f"kiln://{NODE.address}/a?password=swordfish",
              f"kiln://ada:{'swordfish' * 40}@{NODE.address}/shop"]


def discreet(text: str) -> str:
    assert "sword" not in text.lower().replace("password", "") and "fish" not in text, text
    return text


def command(program: str, *words: str, **variables: str) -> tuple[int, str]:
    done = subprocess.run([f"{BIN}/{program}", *words], stdin=subprocess.DEVNULL, timeout=120,
                          capture_output=True, text=True, env={**os.environ, **variables})
    return done.returncode, discreet(done.stdout + done.stderr)


def works(*words: str, **variables: str) -> str:
    status, output = command("kiln", *words, **variables)
    assert status == 0, (words, output)
    return output


def fails(call: Callable[[], object]) -> str:
    try:
        call()
    except (kiln.Error, kiln.dbapi.Error, sqlalchemy.exc.SQLAlchemyError, OSError) as error:
        return discreet(repr(error) + "".join(traceback.format_exception(error)))
    raise AssertionError("it succeeds")


def the_command_accepts_it() -> None:
    works("sql", URL, "--create", "CREATE TABLE t(a); INSERT INTO t VALUES (7)")
    expect(works("sql", RAW, "SELECT a FROM t", KILN_USER="bob", KILN_PASSWORD="other"), "7")
    works("list", f"kiln://ada@{NODE.address}/shop", KILN_PASSWORD=PASSWORD)
    works("cluster", "status", f"ada:{ENCODED}@{NODE.address}")
    works("cluster", "create", f"ada:{ENCODED}@{NODE.address}", "parts", "--partitions", "2",
          "--copies", "1")
    works("backup", URL, "shop.backup")
    works("backup", URL.replace("/shop", "/parts"), "parts.backup")
    works("restore", URL + "2", "shop.backup")
    works("restore", "shop.db", "shop.backup")
    works("copy", "shop.db", URL + "3")
    expect(command("kiln", "list", URL, "--user", "bob"), "rejected the user or the password")
    works("put", URL, "links", "key", "kiln://a:b@c:1/d", "--create")
    expect(works("get", URL, "links", "key"), "kiln://a:b@c:1/d")


def the_process_list_lacks_it() -> None:
    with subprocess.Popen([BIN + "/kiln", "shell", URL], stdin=subprocess.PIPE) as shell:
        arguments = Path(f"/proc/{shell.pid}/cmdline")
        soon(lambda: f"kiln://{NODE.address}/shop" in arguments.read_text())
        discreet(arguments.read_text())
    assert shell.returncode == 0


def gigatest_accepts_it() -> None:
    status, output = command("gigatest", "100", "--cluster", f"ada:{ENCODED}@{NODE.address}",
                             "--threads", "1", "--json", "report.json", "--html", "report.html")
    assert status == 0, output
    for words in [URL], ["--db", URL], ["--cluster", URL], ["--clutser=" + URL]:
        assert command("gigatest", "100", *words)[0] != 0, words


def the_commands_never_show_it() -> None:
    for address in MALFORMED:
        assert command("kiln", "sql", address, "--create", "SELECT 1")[0] != 0, address
    for address in MALFORMED[:11]:
        for words in (["cluster", "status", address], ["backup", "shop.db", address], [address],
                      ["copy", "shop.db", address], ["list", "shop.db", address],
                      ["count", "shop.db", address], ["list", "shop.db", "--cache", address]):
            assert command("kiln", *words)[0] != 0, words
        assert command("kilnd", "--dir", "never", "--listen", address)[0] == 2
    for words in ["kiln", "list", f"kiln://{NODE.address}/shop"], ["kilnd"], ["gigatest"]:
        assert command(*words, "--password=swordfish")[0] != 0
    away = f"kiln://ada:{ENCODED}@127.0.0.1:{free_port()}/shop"
    assert command("kiln", "sql", away, "SELECT 1", "--timeout", "100ms")[0] != 0
    assert command("kiln", "backup", "shop.db", "s3://bucket/a", "--follow", AWS_ACCESS_KEY_ID="a",
                   AWS_SECRET_ACCESS_KEY="swordfish", AWS_REGION="test",
                   AWS_ENDPOINT_URL=f"http://a:swordfish@127.0.0.1:{free_port()}")[0] != 0


def python_accepts_it() -> None:
    for address in URL, RAW:
        with kiln.connect(address) as client:
            client.partitions()
            discreet(repr(client))
        connection = kiln.dbapi.connect(address + "?mode=ro")
        assert connection.execute("SELECT a FROM t").fetchall() == [(7,)]
        discreet(repr(connection))
        connection.close()
    expect(fails(kiln.connect(URL, password="other").partitions), "rejected")
    engine = sqlalchemy.create_engine(URL)
    with engine.connect() as connection:
        assert connection.exec_driver_sql("SELECT a FROM t").scalar() == 7
    discreet(repr(engine))
    fails(partial(sqlalchemy.create_engine, f"kiln://ada:sword@fish@{NODE.address}/shop"))


def django_moves_it() -> None:
    django.conf.settings.configure(DATABASES={"default": {"ENGINE": "kiln.django", "NAME": RAW}})
    connection = django.db.connections["default"]
    with connection.cursor() as cursor:
        assert cursor.execute("SELECT a FROM t").fetchall() == [(7,)]
    words, variables = connection.client.settings_to_cmd_args_env(connection.settings_dict, [])
    discreet(f"{words} {django.conf.settings.DATABASES['default']['NAME']}")
    assert variables == {"KILN_USER": "ada", "KILN_PASSWORD": PASSWORD}


def python_never_shows_it() -> None:
    def use(address: str) -> None:
        with kiln.connect(address) as client:
            client.create()

    for address in MALFORMED:
        fails(partial(use, address))
        fails(lambda: kiln.dbapi.connect(address).execute("SELECT 1"))
    for path in URL, RAW, Path(URL), MALFORMED[-1]:
        fails(partial(kiln.open, path))


def a_connection_follows_a_new_password() -> None:
    admin = f"ada:{ENCODED}@{NODE.address}"

    def password_set(verb: str, password: str, *rights: str) -> None:
        Path("secret").write_text(password)
        subprocess.run([f"{BIN}/kiln", "cluster", "user", verb, admin, "web", *rights],
                       input=password, text=True, check=True, timeout=120)

    password_set("add", "the first", "shop=write")
    with mock.patch.dict(os.environ, KILN_USER="web", KILN_PASSWORD_FILE="secret"):
        connection = kiln.dbapi.connect(f"kiln://{NODE.address}/shop")
    assert connection.execute("SELECT 1").fetchall() == [(1,)]
    password_set("password", "the second")
    assert connection.execute("SELECT 2").fetchall() == [(2,)]
    connection.close()


def no_file_has_it() -> None:
    NODE.stop()
    for path in Path().rglob("*"):
        discreet(path.name)
        if path.is_file():
            assert b"sword" not in path.read_bytes().replace(b"assword", b""), path


Client(NODE).change("KILN.USER", "ADD", "ada", PASSWORD, "@all", "admin")
run([the_command_accepts_it, the_process_list_lacks_it, gigatest_accepts_it,
     the_commands_never_show_it, python_accepts_it, django_moves_it, python_never_shows_it,
     a_connection_follows_a_new_password, no_file_has_it])
