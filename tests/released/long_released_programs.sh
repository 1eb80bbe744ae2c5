#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The command and the client of release b76a61b9 work with today's kilnd, and the reverse.  The
# release's binaries and bindings run with today's libraries, and its nodes serve in a cluster whose
# leader is upgraded.  A partitioned database serves both releases' clients during a rolling upgrade.
#
# The release is built from the git history, unless KILN_RELEASE_TREE names a built checkout of it.
# KILN_RELEASE names a later release, to which only the first three parts apply, sql_upgrade
# and file_loads for 3ce63f37, or column_loads and killed_logs for aea99c24.
# Arguments select some of the parts: libraries, old_clients, new_clients, half_upgraded,
# rolling_upgrade, older_nodes.
# shellcheck disable=SC2317,SC2034 # parts are called by name, and nodes.sh reads $kilnd
set -u
# shellcheck source=/dev/null
. "$KILN_SRC/tests/cluster/support/nodes.sh"
# shellcheck source=tests/released/features.sh
. "$KILN_SRC/tests/released/features.sh"
export PYTHONDONTWRITEBYTECODE=1
cc=${KILN_CC:-gcc}
[ -z "${KILN_SANITIZE:-}" ] || { echo "NOT RUN: the release is not built for a sanitizer"; exit 77; }
# shellcheck source=tests/support/node_tools.sh
. "$KILN_SRC/tests/support/node_tools.sh"
node_tools_install || exit 1

release=${KILN_RELEASE:-b76a61b9}
old=${KILN_RELEASE_TREE:-$PWD/release}
if [ -z "${KILN_RELEASE_TREE:-}" ]; then
    if ! git -C "$KILN_SRC" cat-file -e "$release^{commit}" 2>/dev/null; then
        echo "NOT RUN: the git history does not have $release"
        exit 77
    fi
    mkdir -p release/build
    git -C "$KILN_SRC" archive "$release" | tar -x -C release || exit 1
    cp -r "$KILN_BUILD/libraft" release/build/ 2>/dev/null # saves the download
    env -u MAKEFLAGS make -s -j2 -C release BUILD=build OPT=-O1 >build.log 2>&1 ||
        fail "cannot build $release"
fi

must() { "$@" >>output.log 2>&1 || fail "$*"; }
says() { "${@:2}" 2>&1 | tee -a output.log | grep -E "$1" >/dev/null; } # PATTERN COMMAND...

# old_binary SOURCE LIBRARY... -- ./binary, as the release linked it; it has no run path
old_binary() {
    must "$cc" -I"$old/include" -o binary "$1" -L"$old/build/lib" -Wl,-rpath-link,"$old/build/lib" \
        "${@:2}" -pthread
}

libraries() {
    local library free page=$old/docs/tasks/using-sql.md
    [ -e "$page" ] || page=$old/docs/sql.md
    export LD_LIBRARY_PATH=$KILN_BUILD/lib
    # shellcheck disable=SC2016 # the backquotes are Markdown's
    sed -n '/^```c$/,/^```$/{/^```/!p}' "$page" >sql.c
    for library in -lkiln -lkiln-cluster; do
        rm -rf shop.db
        old_binary sql.c -lkiln-sql "$library" -laio -lxxhash -lutf8proc -lz -lm
        must grep -x 'Rome 8' <(./binary)
    done
    # The old static engine cannot serve today's shared SQL library
    # (docs/reference/compatibility.md).
    if [ "$release" = b76a61b9 ]; then
        old_binary sql.c -lkiln-sql -l:libkiln.a -laio -lxxhash -lutf8proc -lz -lm
        must grep 'link it again' <(./binary 2>&1)
    fi
    old_binary "$old/examples/replicated.c" -lkiln-cluster
    node_start 0 --new && free=$(address 0) && nodes_kill # finds a free port
    must grep Ann <(printf 'sign Ann\nlist\n' | timeout 120 ./binary book "$free" new)

    # An installed binding contains its own C module, if the release has one.
    cp -r "$old/bindings" .
    [ ! -e "$old/build/lib/_accelerator.abi3.so" ] || cp "$old"/build/lib/_accelerator.abi3.so bindings/python/kiln
    [ ! -e "$old/build/lib/kiln.node" ] || install -Dt bindings/node/native "$old/build/lib/kiln.node"

    # With the libraries found by name, and by path.
    for library in '' "$KILN_BUILD"/lib/libkiln{,-cluster}.so; do
        must env KILN_LIBRARY="$library" PYTHONPATH="$PWD/bindings/python" python3 -c 'if True:
            import kiln
            assert list(kiln.open().sql("CREATE TABLE t(a INT); SELECT count(*) FROM t")) == [(0,)]'
        must env KILN_LIBRARY="$library" node -e "
            const db = require('$PWD/bindings/node/kiln.js').open('node.db', {create: true});
            require('assert').deepEqual(db.sql('SELECT 7 AS n'), [{n: 7}]);"
    done
    must env KILN_LIBRARY="$KILN_BUILD/lib/libkiln-cluster.so" \
        PYTHONPATH="$PWD/bindings/python:$PWD/bindings/python/tests" \
        python3 -m unittest test_sql test_cluster test_client
}

# client_checks TREE BUILD ADDRESS -- the client library, through the Python binding and an example
client_checks() {
    must env KILN_LIBRARY="$2/lib/libkiln-cluster.so" PYTHONPATH="$1/bindings/python" python3 -c 'if True:
        import kiln, sys
        for name in "whole", "split":
            with kiln.connect(f"kiln://{sys.argv[1]}/{name}") as db:
                rows = db.sql("SELECT title FROM films WHERE year = ? ORDER BY title", [1948])
                assert list(rows) == [("Red River",), ("The Red Shoes",)], name
                db.key_put("pairs", name.encode(), b"value")
                assert db.key_get("pairs", name.encode()) == b"value"' "$3"
    must "$cc" -I"$1/include" -o orders "$old/examples/orders.c" -L"$2/lib" -Wl,-rpath,"$2/lib" -lkiln-client
    must ./orders "kiln://$3/shop"
}

# backup_checks ADDRESS NAME -- a restored backup reads as its source does
backup_checks() {
    must "$kiln" backup "kiln://$1/$2" "$2.backup"
    must "$kiln" backup verify "$2.backup"
    must "$kiln" restore "kiln://$1/$2-copy" "$2.backup"
    must diff <(films_read "kiln://$1/$2") <(films_read "kiln://$1/$2-copy")
    must "$kiln" cluster drop "$1" "$2-copy"
}

# user_add ADDRESS NAME RIGHT...
user_add() { "$kiln" cluster user add "$@" <<<"$2-password"; }

# Passwords are slow to hash, so on a busy machine a command may time out and is then repeated.
user_checks() {
    soon says 'is added|NOAUTH|password' user_add "$1" root @all=admin
    export KILN_USER=root KILN_PASSWORD=root-password
    soon says 'is added|exists' user_add "$1" ada whole=read split=write
    soon says ada "$kiln" cluster user list "$1"
    export KILN_USER=ada KILN_PASSWORD=ada-password
    soon "$kiln" put "kiln://$1/split" pairs ada yes
    soon says '^4' "$kiln" sql "kiln://$1/whole" 'SELECT count(*) FROM parts' --csv
    soon says 'NOPERM|right' "$kiln" put "kiln://$1/whole" pairs ada no
    KILN_PASSWORD=wrong soon says rejected "$kiln" get "kiln://$1/whole" pairs key1
}

# mixed CLIENT_TREE CLIENT_BUILD SERVER_BUILD -- three nodes; the client knows only the last
mixed() {
    local at name
    kiln=$2/bin/kiln kilnd=$3/bin/kilnd
    node_start 0 --new && node_start 1 && node_start 2
    soon replies OK 0 set key value
    must "$kiln" cluster add "$(address 0)" "$(address 1)" "$(address 2)" --timeout 120s
    at=$(address 2)
    must "$kiln" cluster create "$at" whole
    must "$kiln" cluster create "$at" split --partitions 3
    must "$kiln" cluster status "$at"
    must grep split <("$kiln" cluster list "$at")
    for name in whole split; do
        must films_write "kiln://$at/$name"
        must keys_write "kiln://$at/$name"
    done
    must tables_write "kiln://$at/whole"
    must orders_write "kiln://$at/split"
    cluster_read "$at" >read.txt || fail "the other release's command cannot read"
    must diff read.txt <(kiln=$3/bin/kiln cluster_read "$at")
    must tables_change "kiln://$at/whole"
    client_checks "$1" "$2" "$at"
    for name in whole split; do
        backup_checks "$at" "$name"
        must films_change "kiln://$at/$name"
    done
    must "$kiln" cluster transfer "$at" 2
    user_checks "$at"
}

old_clients() { mixed "$old" "$old/build" "$KILN_BUILD"; }
new_clients() { mixed "$KILN_SRC" "$KILN_BUILD" "$old/build"; }

# leads NODE DATABASE
leads() { says '^7$' ask "$1" KILN.SQL "$2" 'SELECT 7'; }

documents_add() {
    must "$kiln_old" record load "$at/$1" c f.jsonl
    says '^[0-9]+$' ask 0 -c KILN.TXN "$1" ADD c '{"b":["y","z"],"d":"7"}' || fail "ADD to $1"
}

# Node 1 is upgraded and leads at first.  Nodes 2 and 3 run the release.
# shellcheck disable=SC2016 # $id is a key
half_upgraded() {
    local at node name text kiln_old=$old/build/bin/kiln
    node_start 0 --new
    for node in 1 2; do program=$old/build/bin/kilnd node_start "$node"; done
    nodes_join 0 1 2
    at=kiln://$(address 0)
    for name in new old; do must "$kiln" cluster create "$(address 0)" "$name"; done
    must "$kiln" cluster create "$(address 0)" split --partitions 3

    printf '%s\n' '{"b":["x","y"],"d":[1,2],"e":1,"f":[[1]]}' '{"e":"one","h":"2024-02-29"}' >f.jsonl
    soon leads 0 new
    for name in new split; do documents_add "$name"; done
    for text in '{"a":null}' '{"b":["x"]}' '{"c":[]}'; do
        says 'node [23] .* upgrade' ask 0 KILN.TXN new ADD c "$text" || fail "$text is not refused"
    done
    must "$kiln" sql "$at/new" 'CREATE TABLE t(id INTEGER PRIMARY KEY, up INT REFERENCES t)'
    for text in 'CREATE TABLE u(x)' 'CREATE TABLE u(x INSTANT)' 'ALTER TABLE t ADD x DOCUMENT' \
        'CREATE INDEX i ON t(up + 1)' 'CREATE TRIGGER g AFTER INSERT ON t BEGIN SELECT 1; END'; do
        says 'node [23] .* upgrade' "$kiln" sql "$at/new" "$text" || fail "$text is not refused"
    done
    soon "$kiln" cluster transfer "$(address 0)" 2
    for name in new old; do soon leads 1 "$name"; done
    documents_add old
    must diff <("$kiln" record dump "$at/new" c) <("$kiln" record dump "$at/old" c)
    must "$kiln_old" sql "$at/new" 'INSERT INTO t(up) SELECT count(*) FROM c'

    for node in 1 2; do node_stop "$node" && node_start "$node"; done
    soon "$kiln" sql "$at/new" 'CREATE TABLE u(x)'
    must "$kiln_old" record put "$at/new" c '{"$id":9,"a":[null]}'
    must grep -F '"a":[null]' <("$kiln_old" record get "$at/new" c 9)

    # The release refuses a directory whose rules it would not enforce.
    for text in 'CREATE TRIGGER g AFTER INSERT ON t BEGIN SELECT 1; END' \
        'CREATE TABLE u(x INT REFERENCES t)' 'CREATE TABLE u(x INSTANT NOT NULL)'; do
        rm -rf db
        must "$kiln_old" sql db --create 'CREATE TABLE t(id INTEGER PRIMARY KEY)'
        must "$kiln_old" sql db 'INSERT INTO t VALUES (1)'
        must "$kiln" sql db "$text"
        says VERSION "$kiln_old" sql db 'INSERT INTO t VALUES (2)' || fail "the release ignores $text"
    done
}

rolling_upgrade() {
    # shellcheck source=/dev/null
    . "$KILN_SRC/tests/cluster/support/namespace.sh"
    KILN_RELEASE_TREE=$old namespace_run bank_upgrade.py || [ $? -eq 77 ] # the other parts still count
}

sql_upgrade() {
    KILN_RELEASE_TREE=$old KILN_LIBRARY=$KILN_BUILD/lib/libkiln-cluster.so \
        PYTHONPATH=$KILN_SRC/bindings/python \
        python3 -B "$KILN_SRC/tests/cluster/support/sql_upgrade.py" "$KILN_BUILD/bin"
}

# The release's node refuses by name what it cannot load, and its partitions take several files.
file_loads() {
    local at
    program=$old/build/bin/kilnd node_start 0 --new
    at=kiln://$(address 0)
    must "$kiln" cluster create "$(address 0)" parts --partitions 2 --copies 1
    printf 'a\n1\n' | tee one.csv two.csv | gzip >one.csv.gz
    printf 'a\n1.5\n' >wide.csv
    must "$kiln" record load "$at/whole" c one.csv.gz --batch 1
    says 'earlier release.*VERSION' "$kiln" record load "$at/whole" c one.csv two.csv || fail "relay"
    must "$kiln" record load "$at/parts" c one.csv two.csv
    says 'cannot widen.*VERSION' "$kiln" record load "$at/parts" c wide.csv || fail "widening"
    node_stop 0
    node_start 0
    must "$kiln" record load "$at/parts" c wide.csv
    says ':3.5}' "$old/build/bin/kiln" sql "$at/parts" 'SELECT sum(a) FROM c' || fail "the old client"
}

# A node of 0.3.0 takes today's loads, and its client works on columns that today's have converted.
column_loads() {
    local at db
    program=$old/build/bin/kilnd node_start 0 --new
    at=kiln://$(address 0)
    must "$kiln" cluster create "$(address 0)" parts --partitions 2 --copies 1
    printf 'n,day,none\n1,2025-01-30,\n' | tee one.csv >orders.csv
    printf 'N,day\n2.5,2025-01-31\n' >two.csv
    printf 'n,day\n3,unknown\n' >three.csv
    for db in "$at/whole" "$at/parts"; do
        must "$old/build/bin/kiln" record load "$db" orders orders.csv --create
        must "$kiln" record load "$db" early one.csv
        must "$kiln" record load "$db" early two.csv
        says '"v":3.5}' "$kiln" sql "$db" 'SELECT sum(n) v FROM early' || fail "$db: the old node"
        says 'cannot convert' "$kiln" record load "$db" early one.csv --type day:text --restart || fail "$db: --type"
        must "$kiln" sql "$db" 'CREATE TABLE nulls(n INT, day DATE, none INT DEFAULT 7, absent DEFAULT 8)'
        must "$kiln" record load "$db" nulls one.csv
        [ -z "${ARROW_PREFIX:-}" ] || must env KILN_LIBRARY="$KILN_BUILD/lib/libkiln.so" \
            PYTHONPATH="$KILN_SRC/bindings/python" "$ARROW_PREFIX/bin/python" -c 'if True:
            import datetime, kiln, pyarrow as pa, sys, unittest
            with kiln.connect(sys.argv[1]) as db:
                db.load("nulls", pa.table({"N": [1], "day": [datetime.date(2025, 1, 30)], "none": [None]}))
                unittest.TestCase().assertRaises(kiln.Error, db.load, "nulls", pa.table({"n": [1.5]}))
                db.sql("PRAGMA foreign_keys = ON")
                db.load("frames", pa.table({"x": [1]}))' "$db"
        must diff <("$kiln" sql "$db" 'SELECT DISTINCT * FROM nulls') \
            - <<<'{"n":1,"day":"2025-01-30","none":null,"absent":8}'
    done
    printf 'due,k\n2025-01-30,1\n' >due.csv
    printf 'due,k\nunknown,2\n' >undue.csv
    for db in "$at/whole" widened.db; do
        must "$old/build/bin/kiln" record load "$db" widened due.csv
        must "$old/build/bin/kiln" record load "$db" widened undue.csv
    done
    node_stop 0
    node_start 0
    for db in "$at/whole" widened.db; do
        must "$kiln" record load "$db" widened due.csv --restart
        says '"a":2' "$kiln" sql "$db" 'SELECT count(DISTINCT due) a FROM widened' || fail "$db: one date has two forms"
    done
    for db in "$at/whole" "$at/parts"; do
        must "$kiln" record load "$db" late one.csv
        must "$kiln" record load "$db" late three.csv
        must "$old/build/bin/kiln" record load "$db" late - <<<$'n,day\n4,later'
        must "$old/build/bin/kiln" sql "$db" 'CREATE TABLE t(a)'
        for client in "$kiln" "$old/build/bin/kiln"; do
            says '^{"a":1,"b":1,"c":8,"d":3.5}$' "$client" sql "$db" "SELECT
                (SELECT count(*) FROM orders WHERE day = '2025-01-30') a,
                (SELECT count(*) FROM late WHERE day = '2025-01-30') b,
                (SELECT sum(n) FROM late) c, (SELECT sum(n) FROM early) d" || fail "$db: $client"
        done
        must "$old/build/bin/kiln" record load "$db" orders orders.csv
        says '"a":2' "$kiln" sql "$db" "SELECT count(*) a FROM orders WHERE day = '2025-01-30'" ||
            fail "$db: the old client's dates"
        says '"none":null' "$kiln" sql "$db" 'SELECT * FROM late WHERE n = 1' || fail "$db: columns"
    done
    must "$kiln" cluster create "$(address 0)" copy --partitions 2 --copies 1
    must "$kiln" import "$at/copy" <("$old/build/bin/kiln" export "$at/parts")
    says '"c":8' "$kiln" sql "$at/copy" 'SELECT sum(n) c FROM late' || fail "the old client's export"
}

# The release refuses a log that has a mapped buffer.  The file "lock" has only the lease.
killed_logs() {
    local command
    must tar -xzf "$KILN_SRC/tests/golden/log4/killed.tar.gz"
    cp -r plain before
    for command in 'count plain c' 'put plain c a b' 'recover plain --accept-loss' \
        'recover plain --without-log --accept-loss' 'restore new plain.backup --lost-log plain/rfl'; do
        # shellcheck disable=SC2086 # a command has several words
        says 'log format 4 is not supported' "$old/build/bin/kiln" $command || fail "$command"
        must diff -r -x lock before plain
    done
    says '71 intact commits after the gap' "$old/build/bin/kiln" rescue plain rescued || fail rescue
    must "$kiln" shell plain --durability os < <(seq -f 'put c new-%g value' 1000)
    says '^1200$' "$old/build/bin/kiln" count plain c || fail "the closed database"
}

older_nodes() {
    KILN_RELEASE_TREE=$old python3 -B "$KILN_SRC/tests/cluster/support/older_nodes.py" "$KILN_BUILD/bin"
}

[ $# -gt 0 ] || set -- libraries old_clients new_clients half_upgraded rolling_upgrade older_nodes
faults=0
for part; do
    mkdir "$part"
    (trap nodes_kill EXIT && cd "$part" && "$part") || { echo "FAULT in $part"; faults=1; }
done
exit $faults
