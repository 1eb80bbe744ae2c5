#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# SQL from the network: KILN.SQL, and kiln sql with an address.
set -u
# shellcheck source=/dev/null
. "$(dirname "$(realpath "$0")")/support/nodes.sh"
kiln=$KILN_BUILD/bin/kiln
endless='WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)'

# has TEXT COMMAND... -- the command's output, as one line, contains the text
has() {
    local output
    output=$("${@:2}" 2>&1 | tr '\n' ' ')
    [[ $output == *"$1"* ]] || fail "${*:2}: no \"$1\" in: ${output:0:400}"
}

node_start 0 --new --election 2s
node_start 1 --election 2s
nodes_join 0 1
url=kiln://$(address 1)/shop

# ---- kiln sql ----

echo 'CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT, r REAL, b BLOB);' |
    "$kiln" sql "$url" --create || fail "create"
"$kiln" sql "$url" 'INSERT INTO t(v) VALUES (?)' "it's" || fail "insert"
has 'statement 2' "$kiln" sql "$url" 'DELETE FROM t; SELECT nothing FROM t'
has "{\"v\":\"it's\"}" "$kiln" sql "$url" 'SELECT v FROM t WHERE id = :id' --parameters '{"id":1}'
has '{"n":0} {"n":1}' "$kiln" shell "$url" <<'END'
BEGIN;
DELETE
  FROM t;
SELECT count(*) n FROM t;
ROLLBACK;
SELECT count(*) n FROM t;
END

# ---- KILN.SQL, on the leader and forwarded ----

for node in 0 1; do
    has "changes 1 last_id $((node + 2))" ask $node KILN.SQL shop \
        'INSERT INTO t(v, r, b) VALUES (?, ?, ?)' TEXT "'); DROP TABLE t; --" DOUBLE 1.5 NULL ''
    has "columns v r rows '); DROP TABLE t; -- 1.5 changes 0" ask $node KILN.SQL shop \
        'SELECT v, r FROM t WHERE id = ?' INT $((node + 2))
done
for node in 0 1 0; do
    has 'last_id 4' ask $node KILN.ONCE me 1 KILN.SQL shop "INSERT INTO t(v) VALUES ('once')"
done
has 'EXISTS statement 2' ask 0 KILN.SQL shop 'DELETE FROM t WHERE id = 4; INSERT INTO t(id) VALUES (1)'
has 'rows 4 ' ask 0 KILN.SQL shop 'SELECT count(*) FROM t'
has '1.5' ask 0 -3 KILN.SQL shop 'SELECT 1.5'
has 'has no value' ask 0 KILN.SQL shop 'SELECT ?'
has '0 parameters, but 1' ask 0 KILN.SQL shop 'SELECT 1' INT 1
has 'a type and a value' ask 0 KILN.SQL shop 'SELECT ?' 1
has INVALID ask 0 KILN.SQL shop 'SELECT ?' INT one
has STATE ask 0 KILN.SQL shop 'COMMIT'

# ---- limits ----

has TOOBIG ask 0 KILN.SQL shop "$endless SELECT zeroblob(100000) FROM n"
has TOOBIG ask 0 KILN.SQL shop 'SELECT length(randomblob(100000000))'
has TOOBIG "$kiln" sql "$url" 'SELECT length(randomblob(100000000))'
[ -z "${KILN_TEST_LONG:-}" ] || has TIMEOUT ask 0 KILN.SQL shop "$endless SELECT count(*) FROM n"

# ---- no files and no code ----

for text in "ATTACH '$PWD/made.db' AS other" "VACUUM INTO '$PWD/made.db'" \
    "PRAGMA temp_store_directory = '$PWD'" 'PRAGMA hard_heap_limit = 1' 'PRAGMA compile_options' \
    'SELECT * FROM pragma_compile_options' "SELECT load_extension('$PWD/none.so')" \
    "SELECT kiln_attach('$PWD/made.db')" "CREATE VIRTUAL TABLE f USING fts5(a)" \
    "SELECT kiln_ddl('ATTACH ''$PWD/made.db'' AS other')"; do
    for before in '' 'DELETE FROM t;'; do
        has ' statement ' ask 0 KILN.SQL shop "$before $text"
        "$kiln" sql "$url" "$before $text" >refused.txt 2>&1 && fail "kiln sql has run $text"
    done
done
[ ! -e made.db ] || fail "SQL has created a file"

# ---- rights ----

echo secret | "$kiln" cluster user add "$(address 0)" root @all=admin >user.log || fail "root"
export KILN_USER=root KILN_PASSWORD=secret
echo secret | "$kiln" cluster user add "$(address 0)" reader shop=read >user.log || fail "reader"
KILN_USER=reader
as_reader() { ask 0 --no-auth-warning --user reader --pass secret KILN.SQL shop "$1"; }
has 'needs the write right' as_reader 'SELECT 1; WITH x(a) AS (SELECT 1) DELETE FROM t'
has 'needs the write right' "$kiln" sql "kiln://$(address 0)/shop" 'DELETE FROM t'
has 'rows 4 ' as_reader 'SELECT count(*) FROM t'
has '{"n":4}' "$kiln" sql "kiln://$(address 0)/shop" 'SELECT count(*) n FROM t'
