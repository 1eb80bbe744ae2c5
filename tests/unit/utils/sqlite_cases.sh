# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# Moving a SQLite database to kiln, and using it.  The caller has read utils_testing.sh.
kiln=$KILN_BUILD/bin/kiln

# rows DATABASE TEXT WANTED -- the rows, without the header, are joined by blanks
rows() {
    run 0 sql "$1" --csv "$2"
    [ "$(tail -n +2 out.txt | tr -d '\r' | paste -s -d ' ')" = "$3" ] ||
        { fault "$2: not \"$3\":"; head -c 400 out.txt; }
}

# Its last commits are only in the write-ahead log.
sqlite3 old.db >/dev/null <<'END'
CREATE TABLE log(what TEXT);
CREATE TABLE author(id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT NOT NULL UNIQUE, born DATE);
CREATE TABLE "the ""book"(author INTEGER REFERENCES author ON DELETE CASCADE, title TEXT,
    price NUMERIC, twice AS (price * 2), doc JSON, anything);
CREATE TABLE pair(a TEXT, b INT, PRIMARY KEY(a, b)) WITHOUT ROWID;
CREATE INDEX by_title ON "the ""book"(lower(title)) WHERE price > 0;
CREATE VIEW shelf AS SELECT name, title FROM author JOIN "the ""book" ON author = id;
CREATE TRIGGER noted AFTER INSERT ON author BEGIN INSERT INTO log VALUES (new.name); END;
INSERT INTO author(name, born) VALUES ('Ada', '1815-12-10'), ('Bo', NULL), ('gone', NULL);
DELETE FROM author WHERE name = 'gone';
DELETE FROM log WHERE what = 'Ada';
ANALYZE;
.dbconfig no_ckpt_on_close on
PRAGMA journal_mode = WAL;
INSERT INTO "the ""book" VALUES (1, 'a;
b', 9007199254740993, '["a"]', x'00ff'), (2, '', 1.5, 'null', '7');
INSERT INTO pair VALUES ('b', 1), ('a', 2);
PRAGMA user_version = 7;
PRAGMA application_id = 99;
END
[ -s old.db-wal ] || fault "the SQLite file has no write-ahead log"

# contents_check DATABASE
contents_check() {
    rows "$1" 'SELECT * FROM author' '1,Ada,1815-12-10 2,Bo,'
    rows "$1" 'SELECT * FROM log' 'Bo gone'
    rows "$1" 'SELECT * FROM pair ORDER BY a' 'a,2 b,1'
    rows "$1" 'SELECT length(title), price, twice, hex(doc), quote(anything) FROM "the ""book"' \
        "4,9007199254740993,18014398509481986,5B2261225D,X'00FF' 0,1.5,3,6E756C6C,'7'"
    rows "$1" 'SELECT name FROM shelf ORDER BY 1' 'Ada Bo'
    rows "$1" "SELECT name FROM sqlite_schema WHERE type = 'index' AND sql NOT NULL" by_title
    rows "$1" "INSERT INTO author(name) VALUES ('Cy') RETURNING id" 4
    rows "$1" 'SELECT count(*) FROM log' 3
}

# moves_check IMPORTED DUMPED -- neither database exists yet
moves_check() {
    run 0 import "$1" old.db
    rows "$1" 'PRAGMA user_version' 7
    rows "$1" 'PRAGMA application_id' 99
    rows "$1" 'SELECT rowid FROM log' '2 3'
    contents_check "$1"
    run 1 import "$1" old.db
    says err.txt 'already'
    rows "$1" 'SELECT count(*) FROM author' 3

    sqlite3 -readonly old.db .dump >in.txt
    run 0 sql "$2"
    : >in.txt
    contents_check "$2"
}

# conversions_check DATABASE -- which does not exist yet
conversions_check() {
    local query
    rm -f odd.db
    sqlite3 odd.db >/dev/null <<'SCRIPT'
.dbconfig dqs_ddl on
.dbconfig dqs_dml on
CREATE TABLE "notes"("body" TEXT DEFAULT "none" CHECK ("body" <> "bad"), loud AS ("body" || "'!"));
CREATE TABLE log(what TEXT, done BOOLEAN DEFAULT 1);
CREATE TABLE defaults(n INTEGER DEFAULT '', fits REAL DEFAULT '1.5', b BOOL DEFAULT 'f');
CREATE INDEX by_body ON notes("body" || "z", "typo") WHERE "body" <> "q";
CREATE VIEW labels AS SELECT "body", "a""b" FROM notes WHERE "body" <> "secret";
CREATE VIEW nested AS WITH c AS (SELECT "hi" UNION SELECT 'z') SELECT "hi" FROM c;
CREATE VIEW broken AS SELECT * FROM gone;
CREATE TRIGGER added AFTER INSERT ON notes WHEN new."body" <> "quiet" BEGIN
    SELECT RAISE(ABORT, "not that") WHERE new.body = "stop";
    UPDATE labels SET body = "x" WHERE body = new.body;
END;
CREATE TRIGGER relabeled INSTEAD OF UPDATE ON labels BEGIN
    INSERT INTO log VALUES ("saw " || old.body, 1);
END;
CREATE TRIGGER lost AFTER DELETE ON notes BEGIN DELETE FROM gone; END;
INSERT INTO notes VALUES ('a'), ('secret');
CREATE TABLE mixed(id INTEGER PRIMARY KEY AUTOINCREMENT, n INTEGER, t TEXT, r REAL, b BLOB);
INSERT INTO mixed(n, t, r, b) VALUES (1, 'a', 1, x'00'), ('one', x'ff', '', 'text'), (1.5, 2, 3, 4);
CREATE TABLE flags(v BOOLEAN); INSERT INTO flags VALUES (1), ('true');
CREATE TABLE derived(a, v BOOLEAN AS ('tr' || 'ue')); INSERT INTO derived VALUES (1);
CREATE TABLE times(v INSTANT); INSERT INTO times VALUES ('2024-03-01T12:00:00+01:00');
CREATE TABLE docs(v DOCUMENT, w TEXT ARRAY); INSERT INTO docs VALUES ('{ "a" : 1 }', '[]');
CREATE TABLE ids(_rowid_); INSERT INTO ids(rowid, _rowid_) VALUES (7, 'x');
SCRIPT
    run 0 import "$1" odd.db
    says err.txt "table notes: single quotes now enclose \"none\", \"bad\", \"'!\""
    says err.txt 'index by_body: single quotes now enclose "z", "typo", "q"'
    says err.txt 'view broken: warning: it does not work in the SQLite file either: no such table'
    says err.txt 'trigger lost: warning: it does not work in the SQLite file either: no such table'
    says err.txt 'table defaults: it gets flexible types, for a default'
    says err.txt 'table mixed: it gets flexible types, for a value in row 2: cannot store TEXT'
    [ "$(grep -c 'single quotes' err.txt) $(grep -c 'gets flex' err.txt) $(grep -c warning err.txt)" = \
        '6 6 2' ] || { fault "other conversions were reported:"; cat err.txt; }
    for query in 'quote(n) || quote(t) || quote(r) || quote(b) FROM mixed' '+v FROM flags' \
        'v FROM derived' 'v FROM times' 'hex(v || w) FROM docs' 'rowid FROM ids' 'loud FROM notes' \
        'hi FROM nested' "hex(name) FROM pragma_table_info('labels')"; do
        rows "$1" "SELECT $query" "$(sqlite3 -cmd '.output /dev/null' -cmd '.dbconfig dqs_dml on' \
            -cmd .output odd.db "SELECT $query" | paste -s -d ' ')"
    done
    rows "$1" "INSERT INTO notes DEFAULT VALUES; SELECT what FROM log" 'saw a saw none'
    run 1 sql "$1" "INSERT INTO notes VALUES ('stop')"
    says err.txt 'not that'
    run 1 sql "$1" "INSERT INTO notes VALUES ('bad')"
    says err.txt CHECK
    rows "$1" "INSERT INTO mixed(n) VALUES ('two') RETURNING id, n" 4,two
    rows "$1" "INSERT INTO defaults DEFAULT VALUES RETURNING fits, b" 1.5,f
    run 1 sql "$1" "INSERT INTO log VALUES ('still strict', 'maybe')"

    # In SQLite, a stored 1 does not equal 'true'.
    rm -f words.db
    sqlite3 words.db "CREATE TABLE doctors(active BOOLEAN); INSERT INTO doctors VALUES (1);
        CREATE VIEW present AS SELECT * FROM doctors WHERE active = 'true'"
    run 0 import "$1" words.db
    says err.txt 'table doctors: it gets flexible types, for its BOOLEAN'
    rows "$1" 'SELECT count(*) FROM present' 0
}

# statements_check DATABASE -- after moves_check
statements_check() {
    local orphan='INSERT INTO "the ""book"(author) VALUES (77);'

    rows "$1" "INSERT INTO author(name) VALUES ('Bo') ON CONFLICT(name) DO UPDATE
        SET born = '2000-01-01' RETURNING id, born" 2,2000-01-01
    run 0 sql "$1" 'PRAGMA user_version = 8'
    run 1 sql "$1" 'PRAGMA user_version = 9' --read-only
    run 1 sql "$1" 'PRAGMA user_version = 9; SELECT nothing_of_the_kind'
    rows "$1" 'PRAGMA user_version' 8

    run 1 sql "$1" "PRAGMA foreign_keys = ON; BEGIN; $orphan COMMIT"
    says err.txt 'FOREIGN KEY'
    run 1 sql "$1" "BEGIN; DELETE FROM log; COMMIT; PRAGMA foreign_keys = ON; $orphan"
    says err.txt 'FOREIGN KEY'
    run 0 sql "$1" "PRAGMA foreign_keys = ON; BEGIN; PRAGMA defer_foreign_keys = ON; $orphan
        DELETE FROM \"the \"\"book\" WHERE author = 77; COMMIT"
    printf '%s\n' 'PRAGMA foreign_keys = ON;' 'DELETE FROM author WHERE id = 2;' 'BEGIN;' \
        'DELETE FROM log;' "$orphan" 'COMMIT;' >in.txt
    "$kiln" shell "$1" <in.txt 2>err.txt && fault "the shell has stored a row without a parent"
    says err.txt 'line 5: sql: statement 1: FOREIGN KEY'
    printf '%s\n' 'PRAGMA foreign_keys = ON;' 'PRAGMA foreign_keys = OFF;' "$orphan" >in.txt
    run 0 shell "$1"
    : >in.txt
    run 0 sql "$1" "PRAGMA foreign_keys = OFF; $orphan"
    rows "$1" 'SELECT author FROM "the ""book"' '1 77 77'
}

# long_script_check DATABASE MEGABYTES -- statements cross the windows in which the script is read
long_script_check() {
    local text
    text=$(seq -f ";%07g'" 10000 | tr -d '\n' | sed "s/'/''/g")
    {
        echo 'CREATE TABLE big(t TEXT); BEGIN;'
        for _ in $(seq $(($2 * 10))); do echo "INSERT INTO big VALUES ('$text');"; done
    } >in.txt
    run 1 sql "$1"
    says err.txt 'BEGIN has no COMMIT'
    echo COMMIT >>in.txt
    run 0 sql "$1"
    : >in.txt
    rows "$1" 'SELECT count(*), min(length(t)), max(length(t)) FROM big' "$(($2 * 10)),90000,90000"
}

# loads_check DATABASE -- kiln record load obeys a declaration
loads_check() {
    run 0 sql "$1" "CREATE TABLE users(id INTEGER PRIMARY KEY, name TEXT NOT NULL, day DATE,
        credit INTEGER NOT NULL DEFAULT 5 CHECK (credit > 0), loud AS (upper(name)) STORED, doc JSON,
        tags TEXT ARRAY);
        CREATE TABLE seen(id INT);
        CREATE TRIGGER sees AFTER INSERT ON users BEGIN INSERT INTO seen VALUES (new.id); END"
    printf 'Name,day,credit\n007,2024-03-01,\nDan,2024-03-02,6\n' >users.csv
    run 0 record load "$1" users users.csv --batch 1
    rows "$1" 'SELECT id, name, day, credit, loud FROM users' \
        '1,007,2024-03-01,5,007 2,Dan,2024-03-02,6,DAN'
    echo '{"name": "Eve", "doc": {"a": [[1], null]}, "tags": ["x"]}' >users.jsonl
    run 0 record load "$1" users users.jsonl
    run 0 sql "$1" 'SELECT doc, tags FROM users WHERE id = 3'
    prints out.txt '{"doc":{"a":[[1],null]},"tags":["x"]}'
    for bad in 'name,credit\nOk,1\nFay,0:line 3: CHECK' 'name,credit\nOk,1\n,1:line 3: NOT NULL' \
        'id,name\n9,Ok\n1,Gil:line 3: ' 'name,other\nOk,1:no column named other' \
        'name,loud\nOk,OK:generated'; do
        printf '%b\n' "${bad%%:*}" >users.csv
        "$kiln" record load "$1" users users.csv >out.txt 2>err.txt && fault "loaded $bad"
        says err.txt "${bad#*:}"
    done
    run 0 record dump "$1" users
    mv out.txt users.jsonl
    run 0 sql "$1" "DELETE FROM users WHERE id = 1; UPDATE users SET name = 'x', day = '2000-01-01'"
    run 0 record load "$1" users users.jsonl --replace
    run 0 record dump "$1" users
    cmp out.txt users.jsonl || fault "a dump of a declared table does not come back"
    rows "$1" 'SELECT id FROM seen' '1 2 3 1'
}
