#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The examples of docs/tasks/using-sql.md run, with libkiln and with libkiln-cluster; and the
# loadable extension works in sqlite3 and in Python.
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
    "${KILN_CC:-gcc}" -std=c11 -Wall -Wextra -pedantic -Werror ${KILN_SANITIZE:+"-fsanitize=$KILN_SANITIZE"} \
        -I"$KILN_SRC/include" -o "$1" "$1.c" -L"$KILN_BUILD/lib" -lkiln-sql "-l$2" && "./$1"
}

blocks c >example.c
expect "the C example" "$(blocks text)" "$(program example kiln 2>&1)"

# The same program on the replicated database of a cluster with one node.
if [ -f "$KILN_BUILD/lib/libkiln-cluster.so" ]; then
    port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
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
expect "the nested fields" $'1\nAlien\nHeat\n["crime","heist"]|Warner Bros.' "$(
    {
        echo ".load kiln_sqlite"
        echo "SELECT kiln_attach('films.db');"
        blocks sql | sed "s/^CREATE.*/&'/; s/^CREATE/SELECT 1 WHERE kiln_ddl('&/; s/;'$/');/"
        echo "SELECT tags, \"studio.name\" FROM films WHERE rowid = 2;"
    } | sqlite3 2>&1
)"

printf %02x {0..31} >default.key
attached() { printf '%s\n' '.load kiln_sqlite' "SELECT kiln_attach('default.db');" "$1" | sqlite3 2>&1; }
KILN_KEY_FILE=default.key attached "SELECT kiln_ddl('CREATE TABLE t(v)');" >/dev/null
expect "an open with KILN_KEY_FILE" 0 \
    "$(KILN_KEY_FILE=default.key attached 'SELECT count(*) FROM t;' | tail -n 1)"
expect "an open without that key" 7 "$(kiln list default.db >/dev/null 2>&1; echo $?)"

# Some builds of Python cannot load extensions.  That of Debian can.
/usr/bin/python3 - <<'END' || faults=1
import sqlite3
import subprocess


def connect(attach="SELECT kiln_attach('two.db')"):
    connection = sqlite3.connect(":memory:", timeout=0.01)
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


first, second = connect(), connect()
refused(first, "SELECT kiln_attach('other.db')", "already has")
first.execute("SELECT kiln_ddl('CREATE TABLE t(a INT UNIQUE, b TEXT DEFAULT ''x'')')")
second.execute("SELECT kiln_refresh()")
first.executemany("INSERT INTO t(a) VALUES (?)", [(1,), (2,)])
refused(first, "INSERT INTO t(a) VALUES (3), (1)", "already has a = 1")
assert second.execute("SELECT * FROM t").fetchall() == []
first.commit()
assert second.execute("SELECT * FROM t").fetchall() == [(1, "x"), (2, "x")]
first.execute("SELECT kiln_ddl('ALTER TABLE t DROP b')")
assert second.execute("SELECT * FROM t").fetchall() == [(1,), (2,)]
second.execute("BEGIN")
second.execute("SELECT * FROM t").fetchall()
first.execute("DELETE FROM t")
first.commit()
assert second.execute("SELECT count(*) FROM t").fetchall() == [(2,)]
refused(second, "INSERT INTO t VALUES (5)", "another writer has committed")
for mode in "ro", "rw":
    other = subprocess.run(["sqlite3", ":memory:", ".load kiln_sqlite",
                            f"SELECT kiln_attach('two.db', '{mode}')"], capture_output=True)
    assert other.returncode == 0, other
first.close()
second.close()

# Only the mode 'stale' lacks commits, and no other connection gets its database.
first = connect("SELECT kiln_attach('lag.db')")
first.execute("SELECT kiln_ddl('CREATE TABLE t(a)')")
first.close()
old = connect("SELECT kiln_attach('lag.db', 'stale')")
second = connect("SELECT kiln_attach('lag.db', 'ro')")
first = connect("SELECT kiln_attach('lag.db')")
assert old.execute("SELECT count(*) FROM t").fetchall() == [(0,)]
first.execute("INSERT INTO t VALUES (1)")
first.commit()
assert second.execute("SELECT count(*) FROM t").fetchall() == [(1,)]
refused(old, "INSERT INTO t VALUES (2)", "")
for connection in first, second, old:
    connection.close()

OLD, NEW = f"'key', x'{'81' * 32}'", "'key_file', 'new.key'"
with open("new.key", "w") as file:
    file.write("82" * 32)
first = connect(f"SELECT kiln_attach('secret.db', 'rwc', {OLD})")
assert first.execute("PRAGMA temp_store").fetchall() == [(2,)]
first.execute("SELECT kiln_ddl('CREATE TABLE t(a)')")
first.execute(f"SELECT kiln_secret_change({NEW})")
second = connect("SELECT 1")
for secret, part in (("", "is needed"), (f", {OLD}", "is wrong"), (", 'key', 'text'", "32 bytes"),
                     (", 'passphrase', NULL", "NULL"), (", NULL, 'x'", "begins with"),
                     (", 'key_file'", "number of arguments")):
    refused(second, f"SELECT kiln_attach('secret.db', 'ro'{secret})", part)
second.execute(f"SELECT kiln_attach('secret.db', 'ro', {OLD}, {NEW})")
assert second.execute("SELECT count(*) FROM t").fetchall() == [(0,)]
refused(second, f"SELECT kiln_secret_change({OLD})", "read-only")
first.close()
second.close()
refused(connect("SELECT 1"), f"SELECT kiln_attach('secret.db', 'ro', {OLD})", "is wrong")
END
expect "the database after the last close" 0 "$(kiln check two.db >/dev/null 2>&1; echo $?)"
exit $faults
