#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# No command leaves a SQL definition untrue, on a directory, on replicas or on partitions.
# kiln check reports the rows and definitions that break a rule, and the manual's repairs work.
set -u
# shellcheck source=/dev/null
. "$(dirname "$(realpath "$0")")/support/nodes.sh"
kiln=$KILN_BUILD/bin/kiln

node_start 0 --new --election 2s
nodes=kiln://$(address 0)
"$kiln" cluster create "$(address 0)" partitions --partitions 2 --copies 1 >create.log 2>&1 ||
    fail "create"

# ends STATUS PATTERN COMMAND ARGUMENT... -- runs it on $db; its output, as one line, matches
ends() {
    local output status
    # shellcheck disable=SC2086 # a command may have two words
    output=$("$kiln" $3 "$db" "${@:4}" 2>&1)
    status=$?
    output=${output//$'\n'/ }
    # shellcheck disable=SC2053
    [[ $status == "$1" && $output == $2 ]] || fail "$db: ${*:3}: not $1 $2, but $status ${output:0:900}"
}
works() { ends 0 '*' "$@"; }
refused() { ends 1 "*$1*" "${@:2}"; }

drops() {
    works sql --create "CREATE TABLE users(id INTEGER PRIMARY KEY, email TEXT NOT NULL UNIQUE, nick TEXT);
        CREATE TABLE orders(id INTEGER PRIMARY KEY, who INTEGER REFERENCES users, n INTEGER CHECK (n > 0));
        CREATE INDEX by_nick ON users(nick); CREATE VIEW nicks AS SELECT nick FROM users;
        CREATE TABLE old(a INTEGER NOT NULL); CREATE TRIGGER noted AFTER INSERT ON old BEGIN SELECT 1; END"
    works sql "INSERT INTO users VALUES (1, 'a', 'ann')"
    refused 'PRIMARY KEY or UNIQUE' 'index drop' users_email_key
    refused 'PRIMARY KEY or UNIQUE' 'index drop' users_pkey
    refused 'cannot be dropped' sql 'DROP INDEX IF EXISTS users_email_key'
    refused 'UNIQUE constraint failed' sql "INSERT INTO users VALUES (2, 'a', 'bo')"
    refused 'use DROP TABLE "users"' 'container drop' users
    refused 'a view is already named' 'container define' NICKS
    refused 'a view is already named' 'record load' nicks --create <<<'{"a":1}'
    # What can be dropped takes its statements along.
    works 'index drop' by_nick
    works 'container drop' old
    works 'container define' old
    ends 0 ok check
    ends 0 '' sql "SELECT name FROM sqlite_master WHERE name IN ('by_nick', 'noted')"
}

renames() {
    refused 'use ALTER TABLE "users" RENAME TO "people"' 'container rename' users people
    refused 'a view is already named' 'container rename' old nicks
    refused 'SQL ignores case' 'container rename' old Orders
    refused 'use ALTER TABLE "users" RENAME COLUMN "nick" TO "name"' 'field rename' nick name --container users
    refused 'use ALTER TABLE "users" DROP COLUMN "nick"' 'field drop' nick --container users
    refused 'PRIMARY KEY or UNIQUE' 'index rename' users_email_key other
    works sql 'CREATE INDEX by_lower ON users(lower(nick))'
    refused 'use DROP INDEX' 'index rename' by_lower other
    refused 'use DROP INDEX' 'index drop' by_lower
    # A shared field concerns each table that uses it, and no table that has its own.
    works 'record load' cities --create <<<'{"town":"Oslo","nick":"x"}'
    works sql 'CREATE VIEW towns AS SELECT town FROM cities'
    refused 'ALTER TABLE "cities" RENAME COLUMN "town"' 'field rename' town city
    refused "view 'towns'" 'container rename' cities places
    works 'field rename' nick label
    works 'container rename' old older
    works sql 'ALTER TABLE cities RENAME town TO city; ALTER TABLE users RENAME nick TO name'
    ends 0 '{"city":"Oslo","name":"ann"}' sql 'SELECT * FROM towns, nicks'
    ends 0 ok check
}

orphans() {
    refused 'FOREIGN KEY*--no-foreign-keys' 'record load' orders <<<'{"id":7,"who":9,"n":1}'
    works 'record load' orders --no-foreign-keys <<<'{"id":7,"who":9,"n":1}'
    ends 1 'table orders, record 7 (id = 7): FOREIGN KEY constraint failed (orders.who references users) *1 finding' check
    works sql 'DELETE FROM orders WHERE id = 7'
    ends 0 ok check
}

views() {
    works sql 'CREATE TABLE brief(a); CREATE VIEW stale AS SELECT count(a) FROM brief; DROP TABLE brief'
    ends 1 'view stale: no such table*1 finding' check
    works sql 'DROP VIEW stale'
}

raw_writes() {
    refused 'only SQL changes' put kiln.sql orders 'CREATE TABLE orders(id, who, n)'
    refused 'only SQL changes' delete kiln.schema table/orders
    refused 'only SQL changes' 'collection drop' kiln.sql
    refused 'only SQL changes' delete kiln.sql --prefix o
    refused 'only SQL changes' 'collection clear' kiln.sql
    refused 'only SQL changes' 'collection rename' kiln.sql away
    refused 'only SQL changes' load kiln.sql --replace <<<$'orders\tx'
    refused 'CHECK constraint failed' 'record put' orders '{"n":0}'
}

for kind in directory replicas partitions; do
    db=$nodes/$kind
    [ $kind != directory ] || db=$PWD/shop.db
    drops
    [ $kind = partitions ] || renames
    orphans
    views
    [ $kind != replicas ] || raw_writes
done

# Earlier releases left such states.  Here they come from replacing the stored statements.
declare_as() { works put kiln.sql "$1" "CREATE TABLE $1($2)"; }

db=$PWD/rows.db
works sql --create 'CREATE TABLE other(a)'
works 'field define' id:int email:text n:int tags:text spare:int
works 'container define' t
works 'index define' t_pkey t id --unique
for record in '"id":1,"email":"a","n":1' '"id":2,"n":1' '"id":3,"email":"c","n":-1' '"email":"d"' \
    '"id":5,"email":"e","tags":["x","y"]' '"id":6,"email":"f","spare":1'; do
    works 'record put' t "{$record}"
done
declare_as t 'id INTEGER PRIMARY KEY, email TEXT NOT NULL, n INTEGER CHECK (n > 0), tags TEXT'
findings='table t, record 2 (id = 2): NOT NULL constraint failed: t.email'
findings+=' table t, record 3 (id = 3): CHECK constraint failed: n > 0'
findings+=' table t, record 4: the INTEGER PRIMARY KEY id is NULL'
findings+=' table t, record 5 (id = 5): column tags has a list, but is no ARRAY'
findings+=' table t, record 6 (id = 6): the table has no column for the field spare *5 findings'
ends 1 "$findings" check
"$kiln" export "$db" | "$kiln" import "$nodes/rows" --create >import.log 2>&1 || fail "import"
for db in "$nodes/rows" "$PWD/rows.db"; do
    ends 1 "$findings" check
    works sql "UPDATE t SET email = 'b' WHERE id = 2; UPDATE t SET n = 1 WHERE id = 3; UPDATE t SET tags = 'x' WHERE id = 5"
    works 'record delete' t 4
    works 'record put' t "{\"\$id\":6,\"id\":6,\"email\":\"f\"}"
    ends 0 ok check
done

db=$PWD/unconverted.db
works sql --create "CREATE TABLE t(price); INSERT INTO t VALUES ('9.99'), ('0x10'), ('2024-01-05'), (7)"
declare_as t 'price DECIMAL'
ends 1 'table t, record 1: column price has a number that is stored as a text *1 finding' check
works sql 'UPDATE t SET price = price'
ends 0 ok check

db=$PWD/boolean.db
works 'record load' t --create --type flag:any <<<'{"flag":true}'
works sql 'ALTER TABLE t ADD COLUMN note'
works put kiln.sql t $'CREATE TABLE t(flag TEXT, note)\n;VALUES(\'flexible types\')'
ends 1 'table t, record 1: column flag has a number that is not stored as a text *1 finding' check
works sql 'UPDATE t SET flag = flag'
ends 0 ok check

db=$PWD/renamed.db
works sql --create 'CREATE TABLE people(a INTEGER NOT NULL, b TEXT, CHECK (a > 0)); CREATE VIEW own AS SELECT mine(1)'
works 'record load' other --create <<<'{"a":1,"b":"x"}'
works delete kiln.sql people
works delete kiln.schema table/people
declare_as users 'a INTEGER NOT NULL, b TEXT, CHECK (a > 0)'
refused 'table people: it was probably renamed without SQL*2 findings' check
refused 'rename the container to users' sql 'INSERT INTO people(a) VALUES (-1)'
refused 'rename the container to users' 'record put' people '{"a":-1}'
works 'record put' other '{"a":-1}'
cp -r "$db" forgotten.db
works 'container rename' people users
refused 'CHECK constraint failed' sql 'ALTER TABLE users RENAME TO people; INSERT INTO people(a) VALUES (-1)'
ends 0 '*view own: it is not checked*' check
db=$PWD/forgotten.db
works sql 'SELECT * FROM people; ALTER TABLE users FORGET DEFINITION; INSERT INTO people(a) VALUES (-1)'

# The container and its columns were renamed.  A dropped table has also left its definition.
for columns in 'id INTEGER, old INTEGER CHECK (old > 0)' 'key INTEGER, old INTEGER NOT NULL' \
    'id INTEGER, old INTEGER NOT NULL, dropped TEXT'; do
    db=$(mktemp -d "$PWD/columns.XXXXXX")/db
    works sql --create 'CREATE TABLE people(id INTEGER, n INTEGER); INSERT INTO people VALUES (1, 1)'
    works 'record load' shared --create <<<'{"id":1,"n":1}'
    works 'record load' inferred --create <<<'{"id":"x","n":"x"}'
    works delete kiln.sql people
    works delete kiln.schema table/people
    declare_as gone 'x TEXT, y TEXT, z TEXT'
    declare_as users "$columns"
    refused 'rename the container to users' sql 'INSERT INTO people(n) VALUES (-1)'
    refused 'rename the container to users' 'record put' people '{"n":-1}'
    refused 'rename the container to users' 'record delete' people 1
    works 'record put' shared '{"n":-1}'
    works 'record put' inferred '{"n":"y"}'
    works sql 'ALTER TABLE users FORGET DEFINITION; INSERT INTO people(n) VALUES (-1)'
done

db=$PWD/misfits.db
works sql --create "CREATE TABLE t(a INTEGER, b TEXT); INSERT INTO t VALUES (1, 'x'), (1, 'y')"

declare_as t 'a INTEGER, c TEXT NOT NULL'
refused 'table t: column c has no field' check
refused 'read-only, because column c has no field' sql 'INSERT INTO t(a) VALUES (2)'
refused 'column c has no field' 'record put' t '{"a":2}'
ends 0 '{"n":2}' sql 'SELECT count(b) n FROM t'
works 'field rename' b c --container t
ends 0 ok check

declare_as t 'a INTEGER UNIQUE, c TEXT'
refused 'lost its index' check
refused 'CREATE UNIQUE INDEX name ON "t"("a")' sql "INSERT INTO t VALUES (1, 'z')"
refused 'CREATE UNIQUE INDEX name ON "t"("a")' 'record put' t '{"a":1}'
works sql "DELETE FROM t WHERE c = 'y'; CREATE UNIQUE INDEX again ON t(a); INSERT INTO t VALUES (2, 'z')"
refused 'cannot be dropped' sql 'DROP INDEX again'
refused 'only for a definition that does not fit' sql 'ALTER TABLE t FORGET DEFINITION'

works sql 'CREATE INDEX by_sum ON t(a + 1)'
declare_as t 'a TEXT, c TEXT'
declare_as gone 'a'
refused 'table gone: its definition has no container*the field of column a has the type INTEGER' check
works sql 'ALTER TABLE t FORGET DEFINITION; ALTER TABLE gone FORGET DEFINITION'
refused 'lost its expression' sql 'INSERT INTO t(a) VALUES (3)'
works sql 'DROP INDEX by_sum; INSERT INTO t(a) VALUES (3)'
ends 0 ok check

printf '9\0t\0t\0CREATE VIEW t AS SELECT 7 a' >view.bin
works put kiln.schema view/t --file view.bin
refused 'it hides a view' check
refused 'it hides a view' sql 'INSERT INTO t(a) VALUES (4)'
"$kiln" export "$db" | "$kiln" import copy.db --create >import.log 2>&1 || fail "import of a hidden view"
works sql 'DROP VIEW t; INSERT INTO t(a) VALUES (4)'
ends 0 ok check
db=$PWD/copy.db
works 'container rename' t u
ends 0 '{"a":7}' sql 'SELECT a FROM t'
