#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# A load replaces no record or value unless it is asked to, and stores no file twice: in a
# directory, on replicas and on partitions.
set -u
# shellcheck source=/dev/null
. "$(dirname "$(realpath "$0")")/support/nodes.sh"
kiln=$KILN_BUILD/bin/kiln

node_start 0 --new
"$kiln" cluster create "$(address 0)" parts --partitions 3 --copies 1 >create.log 2>&1 || fail "create"

run() { "$kiln" "$@" >out.log 2>err.log || fail "kiln $*"; }
prints() { # TEXT ARGUMENT...
    run "${@:2}"
    [ "$(tr -d '\r' <out.log | paste -sd ' ')" = "$1" ] || fail "kiln ${*:2} does not print: $1"
}
refused() { # PATTERN ARGUMENT...
    "$kiln" "${@:2}" >out.log 2>err.log && fail "kiln ${*:2} succeeds"
    grep -q -e "$1" err.log || fail "kiln ${*:2} does not say: $1"
}
gives() { prints "v $2" sql "$db" "SELECT $1" --csv; }
dump() { seq "$2" "$3" | sed "s/.*/{\"\$id\":&,\"shop\":\"$1\"}/"; } # SHOP FIRST LAST
has_at_least() { [ "$("$kiln" count "$db" "$1" 2>count.log || echo 0)" -ge "$2" ]; }

dump north 1 100 >north.jsonl
{ dump south 101 150 && dump south 51 100; } >south.jsonl
{ echo "\$id,shop" && seq 70 | sed 's/$/,east/' && echo 7,west; } >twice.csv
dump many 1 20000 >many.jsonl
printf '{"%s":"1","item":"%s"}\n' "\$id" tea "\$id" cup >net.jsonl
printf 'id,a\n1,old\n2,old\n' >old.csv
printf 'id,a\n3,new\n2,new\n' >new.csv
seq 5000 | sed 's/.*/k&\tv&/' >pairs.txt

for db in directory "kiln://$(address 0)/whole" "kiln://$(address 0)/parts"; do
    # An id is taken by another file, by an earlier load, or in the same file.
    refused 'south.jsonl: .*line 51: .*--replace' record load "$db" both north.jsonl south.jsonl
    run record load "$db" both north.jsonl south.jsonl --replace
    gives "count(*) || ' ' || sum(shop = 'north') AS v FROM both" '150 50'
    run record load "$db" later north.jsonl
    refused '--new-ids' record load "$db" later - < <(dump south 1 3)
    run record load "$db" later - --new-ids < <(dump south 1 3)
    gives "count(*) || ' ' || sum(shop = 'north') AS v FROM later" '103 100'
    refused 'twice.csv: .*line 72: .*--replace' record load "$db" twice twice.csv
    run record load "$db" twice twice.csv --replace
    gives "count(*) || ' ' || sum(shop = 'west') AS v FROM twice" '70 1'

    # A string is no id.
    run record load "$db" net net.jsonl
    gives "count(*) AS v FROM net" 2

    # A replaced row of a table is a new row, with the defaults.
    run sql "$db" "CREATE TABLE t(id INTEGER PRIMARY KEY, a TEXT, b TEXT DEFAULT 'none')"
    run record load "$db" t old.csv
    run sql "$db" "UPDATE t SET b = 'set'"
    refused 'new.csv: .*line 3: .*--replace' record load "$db" t new.csv
    refused '--replace' record load "$db" t - <<<"{\"\$id\":1,\"a\":\"dumped\"}"
    run record load "$db" t new.csv --replace
    gives "id || a || b AS v FROM t ORDER BY id" '1oldset 2newnone 3newnone'

    # A killed load does not meet its own ids, with or without --batch.
    "$kiln" record load "$db" killed many.jsonl --batch 50 >load.log 2>&1 &
    if [ "$db" = directory ]; then sleep 0.1; else soon has_at_least killed 100; fi
    { kill -9 $! && wait $!; } 2>/dev/null
    run record load "$db" killed many.jsonl
    prints 20000 count "$db" killed

    # A loaded file is skipped, also after it is touched or moved.
    mkdir -p moved && cp old.csv once.csv
    prints 2 record load "$db" once once.csv
    prints 0 record load "$db" once once.csv
    has_logged err 'already loaded, with 2 records; --restart' || fail "no note"
    cp old.csv once.csv
    prints 0 record load "$db" once once.csv
    mv once.csv moved/
    prints 0 record load "$db" once moved/once.csv
    refused 'with other options; --restart' record load "$db" once moved/once.csv --null old
    prints 2 record load "$db" once moved/once.csv --restart
    echo 3,more >>moved/once.csv
    refused '--allow-changes' record load "$db" once moved/once.csv
    prints 1 record load "$db" once moved/once.csv --allow-changes
    cp new.csv moved/once.csv
    prints 2 record load "$db" once moved/once.csv
    prints 7 count "$db" once

    # Keys: the same pairs again are no replacement.
    prints 3000 load "$db" pairs --create < <(head -n 3000 pairs.txt)
    prints 5000 load "$db" pairs <pairs.txt
    refused 'line 4000: .*--replace' load "$db" pairs < <(sed '4000s/v/other/' pairs.txt)
    refused 'line 3: .*--replace' load "$db" pairs < <(printf 'a\t1\nb\t1\na\t2\nc\t1\n')
    prints v4000 get "$db" pairs k4000
    prints 1 load "$db" pairs --replace < <(printf 'k4000\tother\n')
    prints other get "$db" pairs k4000
done

# A restart that stores nothing leaves the file loaded.
refused 'once.csv' record load directory once moved/once.csv --restart --type a:int
prints 0 record load directory once moved/once.csv

# An import adds to no collection or container that exists.
run load source pairs --create < <(printf 'k1\timported\n')
run record load other both north.jsonl
for db in directory "kiln://$(address 0)/whole" "kiln://$(address 0)/parts"; do
    refused 'pairs' import "$db" < <("$kiln" export source)
    refused 'both' import "$db" < <("$kiln" export other 2>export.log)
    prints v1 get "$db" pairs k1
    gives "sum(shop = 'north') AS v FROM both" 50
done

# The list of loaded files follows a renamed table, and a new table of the former name has none.
{ echo n && seq 30; } >first.csv
{ echo n && seq 31 50; } >second.csv
{ echo n && seq 51 3000 && echo 1 && seq 3001 3100; } >stops.csv
for db in directory "kiln://$(address 0)/whole" "kiln://$(address 0)/parts"; do
    prints 30 record load "$db" made first.csv
    run sql "$db" 'ALTER TABLE made RENAME TO kept'
    prints 20 record load "$db" kept second.csv
    prints 0 record load "$db" kept first.csv second.csv
    gives 'count(*) AS v FROM kept' 50

    run sql "$db" 'CREATE TABLE today(n INTEGER PRIMARY KEY)'
    prints 30 record load "$db" today first.csv
    refused 'stops.csv' record load "$db" today stops.csv --batch 500
    run sql "$db" 'ALTER TABLE today RENAME TO yesterday; CREATE TABLE today(n INTEGER PRIMARY KEY)'
    run sql "$db" 'INSERT INTO today VALUES (0)'
    prints 30 record load "$db" today first.csv
    prints 0 record load "$db" yesterday first.csv
    run sql "$db" 'DELETE FROM yesterday WHERE n = 1'
    run record load "$db" yesterday stops.csv --batch 500 --allow-changes
    gives 'count(*) AS v FROM yesterday' 3080
done
