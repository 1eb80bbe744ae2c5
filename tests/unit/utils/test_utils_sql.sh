#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln sql, and SQL in the shell.
set -u
# shellcheck source=/dev/null
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"
kiln=$KILN_BUILD/bin/kiln
endless='WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)'

# ---- output and parameters ----

cat >films.jsonl <<'END'
{"title": "Alien", "year": 1979, "seen": true, "tags": ["space", "horror"], "studio": {"name": "Fox"}}
{"title": "=1+1\u001b[2J", "year": 1995, "seen": false}
END
run 0 record load db films films.jsonl
run 0 sql db 'SELECT * FROM films WHERE year < ?' 1990
prints out.txt '{"title":"Alien","year":1979,"seen":true,"tags":["space","horror"],"studio":{"name":"Fox"}}'
run 0 sql db 'SELECT title, year FROM films' --human
prints out.txt 'title        year
-----------  ----
Alien        1979
=1+1\x1b[2J  1995'
run 0 sql db "SELECT substr(title, 1, 4) AS \"=t\", -year AS y, NULL AS n, '' AS e FROM films" --csv
prints out.txt "\"'=t\",y,n,e"$'\r\nAlie,-1979,,""\r\n'"\"'=1+1\",-1995,,\"\""$'\r'
run 0 sql db 'SELECT title FROM films' --csv --raw-text
grep -q '^=1+1' out.txt || fault "--raw-text changed a text"
run 0 sql db "SELECT 1 a, 2 a, CAST(x'ff' AS TEXT) b; SELECT tags FROM films WHERE 0 UNION ALL SELECT '1,\"x\":2'"
says out.txt '{"a":1,"a:2":2,"b":{'
says out.txt '{"tags":"1,\"x\":2"}'
run 0 sql db 'SELECT ? a; SELECT ? b, ? c, ? d' --parameters '[1.5, null, true, "x"]'
prints out.txt $'{"a":1.5}\n{"b":null,"c":1,"d":"x"}'
run 0 sql db 'SELECT :a + :a AS sum' --parameters '{"a": 2}'
prints out.txt '{"sum":4}'
run 0 sql db 'SELECT count(*) n FROM films WHERE title = ?' "x' OR '1' = '1"
prints out.txt '{"n":0}'
run 1 sql db 'SELECT ?, ?' 1
says err.txt 'parameter 2 has no value'
run 1 sql db 'SELECT :a' --parameters '{"b": 2}'
run 2 sql db 'SELECT ?' --parameters '[1'
run 1 sql db 'SELECT titel FROM films'
says err.txt title

# ---- one transaction ----

cat >in.txt <<'END'
-- A dump; with comments.
BEGIN; CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT); INSERT INTO t VALUES (1, 'a;b'); COMMIT;
BEGIN; INSERT INTO t VALUES (2, 'undone'); ROLLBACK;
WITH x(v) AS (SELECT 'c') INSERT INTO t(v) SELECT v FROM x
END
run 0 sql new --create
: >in.txt
run 1 sql new "DELETE FROM t WHERE id = 2; INSERT INTO t VALUES (1, 'again')"
says err.txt 'statement 2'
run 1 sql new 'BEGIN; DELETE FROM t'
run 1 sql new 'DELETE FROM t' unused
run 1 sql new 'DELETE FROM t' --read-only
run 0 sql new 'SELECT * FROM t'
prints out.txt $'{"id":1,"v":"a;b"}\n{"id":2,"v":"c"}'

# ---- the shell ----

cat >in.txt <<'END'
begin
-- a comment
insert into t(v)
  values ('x;
put');
SELECT last_insert_rowid() id;
INSERT INTO t VALUES (9, 'undone'), (1, 'duplicate');
count t
CREATE TABLE gone(a INT); SELECT * FROM gone;
abort
SELECT * FROM gone;
BEGIN; delete from t where id = 2; COMMIT;
put from key value --create
delete from key
record put t '{"id": 5, "v": "by a command"}'
sql 'SELECT v FROM t WHERE id > ?' 1
DELETE FROM t
END
"$kiln" shell new --keep-going <in.txt >out.txt 2>err.txt && fault "the script's errors are ignored"
sed -n 1,2p out.txt >first.txt
prints first.txt $'{"id":3}\n3'
says err.txt 'line 7: sql: statement 1'
says err.txt 'no such table: gone'
[ "$(wc -l <err.txt)" -eq 2 ] || { fault "other errors:"; cat err.txt; }
echo 'DELETE FROM t' >in.txt
run 1 shell new
says err.txt 'no semicolon'
: >in.txt
run 0 sql new 'SELECT v FROM t'
prints out.txt $'{"v":"a;b"}\n{"v":"by a command"}'

# ---- while another process writes; Ctrl-C ----

mkfifo lines
set -m # a background job must not ignore SIGINT
"$kiln" shell new <lines >shell.txt 2>&1 &
shell=$!
set +m
exec 3>lines
echo "INSERT INTO t VALUES (6, 'committed'); BEGIN; SELECT 'ready';" >&3
echo "INSERT INTO t(v) $endless SELECT i FROM n WHERE i < 5 OR i < 0;" >&3
for _ in $(seq 1200); do grep -q ready shell.txt && break; sleep 0.05; done
run 0 sql new 'SELECT count(*) n FROM t'
prints out.txt '{"n":3}'
kill -INT $shell
wait $shell && fault "an interrupted script succeeds"
exec 3>&-
grep -qE 'CANCELED|nterrupted' shell.txt || { fault "not canceled:"; cat shell.txt; }
run 0 count new t
prints out.txt 3
run 0 check new

# shellcheck disable=SC2154 # of utils_testing.sh
[ "$faults" -eq 0 ]
