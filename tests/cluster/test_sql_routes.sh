#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln sql and the SQL of kiln shell give one result on a directory, on replicas and on partitions.
set -u
# shellcheck source=/dev/null
. "$(dirname "$(realpath "$0")")/support/nodes.sh"
kiln=$KILN_BUILD/bin/kiln
numbers() { echo "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < $1)"; }

node_start 0 --new --election 2s
node_start 1 --election 2s
nodes_join 0 1
nodes=kiln://$(address 0),$(address 1)
"$kiln" cluster create "$(address 0)" partitions --partitions 2 --copies 1 >create.log 2>&1 ||
    fail "create"

# k COMMAND ARGUMENT... -- its output and exit status, without the database's name
k() {
    "$kiln" "$1" "$db" "${@:2}" 2>&1 | sed "s|$db|DB|"
    echo "exit status ${PIPESTATUS[0]}"
}

# is EXPECTED COMMAND ARGUMENT... -- the output, as one line, matches the pattern
is() {
    local output
    output=$(k "${@:2}" | tee -a "$kind.txt" | tr '\n' ' ')
    # shellcheck disable=SC2053
    [[ $output == $1' ' ]] || fail "$kind: ${*:2}: not $1, but: ${output:0:400}"
}
ok='exit status 0'

foreign_keys() {
    is "$ok" sql "INSERT INTO users(id) VALUES (1), (2), (3);
                  INSERT INTO orders VALUES (1, 1), (2, 2), (3, 3)"
    is "$ok" sql 'DELETE FROM users WHERE id = 1'
    is "$ok" shell <<<$'DELETE FROM users WHERE id = 2;'
    is "{\"id\":3} $ok" sql 'SELECT id FROM orders'
    is '*statement 2: FOREIGN KEY* 1' sql 'PRAGMA foreign_keys = ON; INSERT INTO orders VALUES (4, 9)'
    is '*FOREIGN KEY* 1' shell <<<$'INSERT INTO orders VALUES (4, 9);'
    # The pragma takes effect after a write too, and ends with the command.
    is '*statement 4: FOREIGN KEY* 1' sql 'PRAGMA foreign_keys = OFF;
        INSERT INTO users(id) VALUES (4); PRAGMA foreign_keys(1); INSERT INTO orders VALUES (4, 9)'
    is "{\"foreign_keys\":0} $ok" sql 'PRAGMA foreign_keys = OFF; PRAGMA foreign_keys'
    is "{\"foreign_keys\":0} $ok" sql 'PRAGMA sqlite_defaults = ON; PRAGMA foreign_keys'
    is "{\"foreign_keys\":1} $ok" sql 'PRAGMA foreign_keys'
    # As in SQLite, it does nothing inside BEGIN or a savepoint, also before their first write.
    is "{\"foreign_keys\":0} $ok" sql 'PRAGMA foreign_keys = OFF; BEGIN; PRAGMA foreign_keys = ON;
        INSERT INTO orders VALUES (4, 9); ROLLBACK; PRAGMA foreign_keys'
    is "{\"id\":3} $ok" sql 'SAVEPOINT a; PRAGMA foreign_keys = OFF; DELETE FROM orders;
        ROLLBACK TO a; RELEASE a; SELECT id FROM orders'
    is "{\"foreign_keys\":1} $ok" sql 'BEGIN; COMMIT; PRAGMA foreign_keys = ON; PRAGMA foreign_keys'
    # A deferred key is checked at a COMMIT in the script, and at its end.
    is '*statement 4: FOREIGN KEY* 1' sql 'PRAGMA foreign_keys = ON;
        BEGIN; INSERT INTO notes VALUES (1, 7); COMMIT; INSERT INTO users(id) VALUES (7)'
    is '*DB: FOREIGN KEY* 1' sql 'PRAGMA foreign_keys = ON; INSERT INTO notes VALUES (1, 7)'
    is "$ok" sql 'PRAGMA foreign_keys = ON;
        INSERT INTO notes VALUES (1, 7); INSERT INTO users(id) VALUES (7)'
}

counters() {
    is "{\"who\":20} {\"a\":2,\"b\":4} $ok" shell <<'END'
INSERT INTO users(id) VALUES (20);
INSERT INTO orders VALUES (20, last_insert_rowid());
SELECT who FROM orders WHERE id = 20;
UPDATE users SET zip = 'x' WHERE id IN (7, 20);
SELECT changes() a, total_changes() b;
END
    is "{\"n\":1} $ok" sql 'DELETE FROM orders WHERE id = 20; SELECT changes() n'
}

transactions() {
    is "{\"who\":50} {\"id\":50} $ok" shell <<'END'
begin
INSERT INTO users(id) VALUES (50);
INSERT INTO orders VALUES (50, last_insert_rowid());
savepoint
DELETE FROM orders WHERE id = 50;
rollback
SELECT who FROM orders WHERE id = 50;
commit
BEGIN;
INSERT INTO users(id) VALUES (51);
ROLLBACK;
DELETE FROM orders WHERE id = 50;
SELECT id FROM users WHERE id IN (50, 51);
DELETE FROM users WHERE id = 50;
END
}

atomicity() {
    is '{"id":30} *statement 2: UNIQUE* 1' sql \
        'INSERT INTO users(id) VALUES (30) RETURNING id; INSERT OR FAIL INTO users(id) VALUES (31), (3)'
    is "$ok" sql 'BEGIN; INSERT INTO users(id) VALUES (32); ROLLBACK; INSERT INTO users(id) VALUES (33)'
    is '*BEGIN has no COMMIT* 1' sql 'BEGIN; INSERT INTO users(id) VALUES (34)'
    is "{\"id\":33} $ok" sql 'BEGIN; SELECT id FROM users WHERE id >= 30; COMMIT'
    is '*read-only* 1' sql --read-only 'DELETE FROM users'
}

values() {
    is "$ok" sql 'INSERT INTO users(id, zip) VALUES (?, ?); UPDATE users SET zip = zip || ? WHERE id = ?' \
        40 007 08 40
    is "{\"zip\":\"00708\",\"t\":\"integer\"} $ok" sql \
        'SELECT zip, typeof(?) t FROM users WHERE zip = ? AND id * 2 < ?' 5 00708 100
    is '*may mean a number or a text* 1' sql 'SELECT typeof(?)' 007
    is "{\"zip\":\"00708\"} $ok" sql 'SELECT zip FROM users WHERE id = :id' --parameters '{"id":40}'
    is '*parameter 2 has no value* 1' sql 'SELECT ?, ?' 1
}

# Many statements travel together, and a large result arrives in pages.
sizes() {
    seq 1000 9000 | sed "s/.*/INSERT INTO users(id, zip) VALUES (&, 'a;&');/" >dump.sql
    is '*statement 8002: UNIQUE* 1' sql < <(cat dump.sql dump.sql)
    is "{\"n\":8001} $ok" sql < <(cat dump.sql - <<<'SELECT count(*) n FROM users WHERE id >= 1000')
    k sql --csv "$(numbers 30000) SELECT i, printf('%0100d', i) t FROM n" | tee rows.csv | cksum >>"$kind.txt"
    [ "$(wc -l <rows.csv)" = 30002 ] || fail "$kind: a large result ends with $(tail -n 2 rows.csv)"
}

for kind in directory replicas partitions; do
    db=$nodes/$kind
    [ $kind != directory ] || db=$PWD/shop.db
    is "$ok" sql --create 'CREATE TABLE users(id INTEGER PRIMARY KEY, zip TEXT);
        CREATE TABLE orders(id INTEGER PRIMARY KEY, who INTEGER REFERENCES users ON DELETE CASCADE);
        CREATE TABLE notes(id INTEGER PRIMARY KEY, who INTEGER REFERENCES users DEFERRABLE INITIALLY DEFERRED)'
    foreign_keys
    counters
    transactions
    atomicity
    values
    sizes
    diff directory.txt $kind.txt || fail "$kind differ from a directory"
    [ $kind = directory ] && continue
    is "{\"id\":3} $ok" sql --stale 'SELECT id FROM orders'
    is '*TIMEOUT* 1' sql --timeout 0.3 "DELETE FROM orders; $(numbers 1e15) SELECT count(*) FROM n"
    is "{\"id\":3} $ok" sql --snapshot 'SELECT id FROM orders'
done

# A snapshot of partitions also serves settings, the schema, and pragmas that read rows.
is "{\"id\":3} $ok" sql --snapshot 'PRAGMA foreign_keys = ON; SELECT id FROM orders'
is "*\"who\"* $ok" sql --snapshot 'PRAGMA table_info(orders)'
is "{\"id\":3} $ok" sql --snapshot "SELECT id FROM orders, sqlite_master WHERE name = 'orders'"
is "*$ok" sql --snapshot 'PRAGMA foreign_key_check(orders)'
is "*$ok" sql --snapshot 'BEGIN; PRAGMA foreign_key_check(orders); COMMIT'
is '*no such column*whom* 1' sql --snapshot 'SELECT "whom" FROM orders'

# An address with a number reads one partition.
count() { "$kiln" sql "$db$1" 'SELECT count(*) FROM users' --csv | tail -n 1 | tr -d '\r'; }
[[ $(count .0) -gt 0 && $(($(count .0) + $(count .1))) = "$(count '')" ]] || fail "one partition"
