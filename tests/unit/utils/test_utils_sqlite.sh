#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# SQLite files and dumps, and the commands that write to declared tables, on a directory.
set -u
# shellcheck source=/dev/null
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"
# shellcheck source=/dev/null
. "$KILN_SRC/tests/unit/utils/sqlite_cases.sh"
kiln=$KILN_BUILD/bin/kiln

moves_check imported dumped
statements_check imported
loads_check imported
long_script_check long 18
rm -r long

# ---- what is refused changes nothing ----

"$kiln" import piped --create <old.db >out.txt || fault "a SQLite file on standard input"
prints out.txt 8
sqlite3 virtual.db 'CREATE VIRTUAL TABLE words USING fts5(a)'
run 1 import absent virtual.db
says err.txt 'table words: kiln has no virtual tables'
run 1 import absent missing.db
echo 'INSERT INTO t VALUES (1)' >in.txt
run 1 sql absent
[ ! -e absent ] || fault "a refused command has created a database"
sqlite3 virtual.db .dump >in.txt
run 1 sql piped
: >in.txt
sqlite3 loose.db "CREATE TABLE loose(n INTEGER); INSERT INTO loose VALUES (1), ('one')"
run 1 import piped loose.db
says err.txt "table loose: row 2: cannot store TEXT value 'one' in INTEGER column loose.n"
head -c 5000 loose.db >short.db
run 1 import piped short.db
says err.txt truncated
head -c 4096 loose.db >short.db
run 1 import piped short.db
says err.txt malformed
sqlite3 version.db 'PRAGMA user_version = 1'
run 1 import piped version.db
says err.txt 'user_version 1, but the database has 7'
run 1 sql piped 'SELECT * FROM loose'

# ---- an export joins other SQL tables ----

run 0 sql other --create "CREATE TABLE films(title TEXT DEFAULT 'Heat'); INSERT INTO films DEFAULT VALUES;
    CREATE VIEW titles AS SELECT title FROM films"
"$kiln" export other >other.export
run 0 import piped other.export
rows piped 'INSERT INTO films DEFAULT VALUES; SELECT * FROM titles' 'Heat Heat'
rows piped 'SELECT count(*) FROM shelf' 2
for clash in 'VIEW shelf AS SELECT 1' 'TABLE shelf(a INT)' 'VIEW LOG AS SELECT 1'; do
    rm -r other
    run 0 sql other --create "CREATE $clash"
    "$kiln" export other >other.export
    run 1 import piped other.export
    says err.txt already
done

# shellcheck disable=SC2154 # of utils_testing.sh
[ "$faults" -eq 0 ]
