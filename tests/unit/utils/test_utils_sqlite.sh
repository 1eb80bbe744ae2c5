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
conversions_check converted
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
sqlite3 loose.db "CREATE TABLE loose(t TEXT); INSERT INTO loose VALUES (1), (CAST(x'e9' AS TEXT))"
run 1 import piped loose.db
says err.txt 'table loose: row 2: '
says err.txt 'invalid UTF-8'

# refused SCRIPT MESSAGE -- kiln import refuses the file that the script creates
refused() {
    rm -f refused.db
    sqlite3 refused.db "$1" >/dev/null
    run 1 import piped refused.db
    says err.txt "$2"
}
refused 'CREATE TABLE loose(a); INSERT INTO loose(rowid) VALUES (0), (1)' \
    'table loose: it has the rowid 0'
refused 'CREATE TABLE loose(_rowid_); INSERT INTO loose(rowid) VALUES (-3)' 'it has the rowid -3'
refused 'CREATE TABLE new(a);
    CREATE TRIGGER hidden AFTER DELETE ON new BEGIN SELECT new.a FROM new; END' \
    'trigger hidden: it works in SQLite, but not in kiln'
refused 'CREATE VIEW pages AS SELECT * FROM pragma_page_count' 'view pages: '
for value in "'12'" 4.0; do # a type that was edited after the rows were written
    refused "CREATE TABLE loose(n); INSERT INTO loose VALUES ($value); PRAGMA writable_schema = ON;
        UPDATE sqlite_master SET sql = 'CREATE TABLE loose(n NUMERIC)'" \
        'row 1: the type of column n would change its value'
done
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
