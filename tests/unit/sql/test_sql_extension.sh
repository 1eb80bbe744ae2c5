#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The examples of docs/tasks/using-sql.md run, with libkiln and with libkiln-cluster; and the
# loadable extension reads in sqlite3 and in Python.
set -u
page=$KILN_SRC/docs/tasks/using-sql.md
export PATH=$KILN_BUILD/bin:$PATH LD_LIBRARY_PATH=$KILN_BUILD/lib
faults=0

blocks() {
    awk -v fence="\`\`\`$1" '$0 == fence { on = 1; next } /^```/ { on = 0 } on' \
        "$page" "$KILN_SRC/docs/reference/sql.md"
}

# expect WHAT WANTED GOT
expect() {
    [ "$2" = "$3" ] && return
    printf 'FAULT: %s\nwanted: %s\ngot: %s\n' "$1" "$2" "$3"
    faults=1
}

# program NAME LIBRARY -- compile and run NAME.c
program() {
    "${KILN_CC:-gcc}" -std=c23 -Wall -Wextra -pedantic -Werror ${KILN_SANITIZE:+"-fsanitize=$KILN_SANITIZE"} \
        -I"$KILN_SRC/include" -o "$1" "$1.c" -L"$KILN_BUILD/lib" -lkiln-sql "-l$2" && "./$1"
}

blocks c >example.c
expect "the C example" "$(blocks text)" "$(program example kiln 2>&1)"

# The same program on the replicated database of a cluster with one node.
if [ -f "$KILN_BUILD/lib/libkiln-cluster.so" ]; then
    port=$(python3 "$KILN_SRC/tests/cluster/support/ports.py")
    cat - example.c >replicated.c <<END
#include <kiln_cluster.h>
static kiln_node *node;
static kiln_status replica_open(const char *name, const kiln_options *unused, kiln_db **db)
{
    kiln_node_options options = {sizeof(options), KILN_NODE_FOUND, .listen = "127.0.0.1:$port"};
    (void)name, (void)unused;
    return kiln_node_open("node", &options, &node) || kiln_node_db(node, "shop", KILN_CREATE, db) ||
           kiln_node_lead(node, "shop", 0, 60000);
}
#define kiln_open replica_open
#define kiln_close(db) (kiln_close(db) || kiln_node_close(node))
END
    expect "the C example, replicated" "$(blocks text)" "$(program replicated kiln-cluster 2>&1)"
fi

# A sanitized library cannot be loaded by a plain program.
[ -z "${KILN_SANITIZE:-}" ] || exit $faults

expect "the console example" "$(blocks console | sed '/^\$ /d')" \
    "$(blocks console | sed -n 's/^\$ //p' | sh -e 2>&1)"
attached() { printf '%s\n' '.load kiln_sqlite' "SELECT kiln_attach('$1');" "$2" | sqlite3 2>&1; }

kiln sql films.db "$(blocks sql)" >/dev/null
expect "the nested fields" $'1\nAlien\nHeat\n["crime","heist"]|Warner Bros.' "$(attached films.db \
    "$(blocks sql | grep ^SELECT) SELECT tags, \"studio.name\" FROM films WHERE rowid = 2;")"

printf %02x {0..31} >default.key
KILN_KEY_FILE=default.key kiln sql default.db --create 'CREATE TABLE t(v)' >/dev/null
expect "an open with KILN_KEY_FILE" 0 \
    "$(KILN_KEY_FILE=default.key attached default.db 'SELECT count(*) FROM t;' | tail -n 1)"
expect "an open without that key" 7 "$(kiln list default.db >/dev/null 2>&1; echo $?)"

# Some builds of Python cannot load extensions.  That of Debian can.
/usr/bin/python3 - <<'END' || faults=1
import os
import sqlite3
import subprocess


def connect(attach="SELECT kiln_attach('two.db')"):
    connection = sqlite3.connect(":memory:", isolation_level=None)
    connection.enable_load_extension(True)
    connection.load_extension("kiln_sqlite")
    connection.execute(attach)
    return connection


def refused(connection, text, part):
    try:
        connection.execute(text)
    except sqlite3.Error as error:
        assert part in str(error), error
    else:
        raise AssertionError(text)


def kiln(*words):
    subprocess.run(["kiln", *words], check=True, stdout=subprocess.DEVNULL)


for mode in "", ", 'rwc'":
    refused(connect("SELECT 1"), f"SELECT kiln_attach('two.db'{mode})", "two.db")
assert not os.path.exists("two.db")
kiln("sql", "two.db", "--create", "CREATE TABLE first(a)")
first, second = connect(), connect()
refused(first, "SELECT kiln_attach('other.db')", "already has")
kiln("sql", "two.db", "CREATE TABLE t(a INT UNIQUE, b TEXT DEFAULT 'x'); "
     "INSERT INTO t(a) VALUES (1), (2)")
second.execute("SELECT kiln_refresh()")
assert second.execute("SELECT * FROM t").fetchall() == [(1, "x"), (2, "x")]
kiln("sql", "two.db", "ALTER TABLE t DROP b")
assert second.execute("SELECT * FROM t").fetchall() == [(1,), (2,)]
second.execute("BEGIN")
second.execute("SELECT * FROM t").fetchall()
kiln("sql", "two.db", "DELETE FROM t")
assert second.execute("SELECT count(*) FROM t").fetchall() == [(2,)]
second.execute("COMMIT")
assert second.execute("SELECT count(*) FROM t").fetchall() == [(0,)]
for mode in "ro", "rw", "rwc", "stale":
    other = connect(f"SELECT kiln_attach('two.db', '{mode}')")
    refused(other, "INSERT INTO t VALUES (5)", "only read; use kiln sql")
    refused(other, "SELECT kiln_ddl('DROP TABLE t')", "only read; use kiln sql")
    other.close()
refused(connect("SELECT 1"), "SELECT kiln_attach('two.db', 'w')", "'ro' or 'stale'")
first.close()
second.close()

# Only the mode 'stale' lacks commits, and no other connection gets its database.
kiln("sql", "lag.db", "--create", "CREATE TABLE t(a)")
old, fresh = connect("SELECT kiln_attach('lag.db', 'stale')"), connect("SELECT kiln_attach('lag.db')")
assert old.execute("SELECT count(*) FROM t").fetchall() == [(0,)]
kiln("sql", "lag.db", "INSERT INTO t VALUES (1)")
assert fresh.execute("SELECT count(*) FROM t").fetchall() == [(1,)]
assert old.execute("SELECT count(*) FROM t").fetchall() == [(0,)]
old.close()
fresh.close()

OLD, NEW = f"'key', x'{'81' * 32}'", "'key_file', 'new.key'"
for name, byte in ("old.key", "81"), ("new.key", "82"):
    with open(os.open(name, os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
        file.write(byte * 32)
kiln("sql", "secret.db", "--create", "--key-file", "old.key", "CREATE TABLE t(a)")
first = connect(f"SELECT kiln_attach('secret.db', 'ro', {OLD})")
assert first.execute("PRAGMA temp_store").fetchall() == [(2,)]
refused(first, f"SELECT kiln_secret_change({NEW})", "use kiln key change")
kiln("key", "change", "secret.db", "--key-file", "old.key", "--new-key-file", "new.key")
second = connect("SELECT 1")
for secret, part in (("", "is needed"), (f", {OLD}", "is wrong"), (", 'key', 'text'", "32 bytes"),
                     (", 'passphrase', NULL", "NULL"), (", NULL, 'x'", "begins with"),
                     (", 'key_file'", "number of arguments")):
    refused(second, f"SELECT kiln_attach('secret.db', 'ro'{secret})", part)
second.execute(f"SELECT kiln_attach('secret.db', 'ro', {OLD}, {NEW})")
assert second.execute("SELECT count(*) FROM t").fetchall() == [(0,)]
first.close()
second.close()
refused(connect("SELECT 1"), f"SELECT kiln_attach('secret.db', 'ro', {OLD})", "is wrong")
END
expect "the database after the last close" 0 "$(kiln check two.db >/dev/null 2>&1; echo $?)"
exit $faults
