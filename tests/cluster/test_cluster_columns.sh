#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The columns of loads in a cluster: concurrent loads, conversions that fail, splits and copies.
set -u
# shellcheck source=/dev/null
. "$(dirname "$(realpath "$0")")/support/nodes.sh"
kiln=$KILN_BUILD/bin/kiln
node_start 0 --new
at=kiln://$(address 0)
faults=0 files=0

fault() { echo "FAULT: $db: $*: $(cat out.log)" && faults=1; }
run() { "$kiln" "$@" >out.log 2>&1 || fault "kiln $*"; }
refused() { { ! "$kiln" "${@:2}" >out.log 2>&1 && has_logged out "$1"; } || fault "not '$1': ${*:2}"; }
rows() { file=$((++files)).txt && printf '%s\n' "$@" >"$file"; }
load() { rows "${@:2}" && run record load "$db" "$1" "$file"; } # CONTAINER LINE...
gives() {                                                       # SQL ROWS
    run sql "$db" "$1" --csv
    [ "$(tail -n +2 out.log | tr -d '\r' | paste -sd ' ')" = "$2" ] || fault "$1: not $2"
}
has_a_record() { [ "$("$kiln" count "$db" "$1" 2>&1)" = 1 ]; }

# overtaken NAME FIRST OTHER LAST OPTION... -- another load stores OTHER between two batches
overtaken() {
    mkfifo pipe
    "$kiln" record load "$db" "$1" - --csv --batch 1 <pipe >slow.log 2>&1 &
    exec 3>pipe
    printf '%s\n' "$1" "$2" >&3
    soon has_a_record "$1"
    rows "$1" "$3" && run record load "$db" "$1" "$file" "${@:5}"
    pipe_end "$4"
}
# outdated NAME OTHER LAST -- another load stores OTHER after a load has read the columns
outdated() {
    mkfifo pipe
    "$kiln" record load "$db" "$1" pipe >slow.log 2>&1 &
    exec 3>pipe
    load "$1" "$1" "$2"
    pipe_end "$1" "$3"
}
pipe_end() {
    printf '%s\n' "$@" >&3
    exec 3>&-
    rm pipe
    wait $! || has_logged slow 'another writer has changed' || fault "$(cat slow.log)"
}

db=$at
for name in parts imported; do run cluster create "$(address 0)" $name --partitions 2 --copies 1; done
for db in "$at/whole" "$at/parts"; do
    overtaken a 1 2.5 3
    gives 'SELECT a, typeof(a) FROM a ORDER BY a' '1,real 2.5,real 3,real'
    overtaken b 1 2.5 3.5
    gives 'SELECT sum(b) FROM b' 7
    overtaken c 2025-01-30 unknown 2025-01-30 --type c:text
    gives 'SELECT c FROM c ORDER BY c' '2025-01-30 00:00:00 unknown'
    overtaken d 1 x 2.5 --type d:text
    gives 'SELECT d, typeof(d) FROM d ORDER BY d' '1,text x,text'
    load f f 1 && outdated f 2.5 3
    gives 'SELECT sum(f), min(typeof(f)) FROM f' 6.5,real
    outdated g 1 2
    gives 'SELECT sum(g) FROM g' 3
    outdated h 2025-01-30 unknown
    gives "SELECT count(*) FROM h WHERE h = '2025-01-30'" 1
    load i i 1 && outdated i x 2.5
    gives 'SELECT i, typeof(i) FROM i ORDER BY i' '1,text x,text'
    load e e 2025-01-30 && outdated e '2025-01-31 00:00:00' unknown
    gives 'SELECT e FROM e ORDER BY e' '2025-01-30 00:00:00 2025-01-31 00:00:00'

    # One value prevents the conversion of one column.
    load orders day,none 2025-01-30,
    load returns big,day 9007199254740993,2025-01-30
    load returns big,day 0.5,unknown
    gives "SELECT big FROM returns WHERE day = '2025-01-30'" 9007199254740993

    load nested '{"top":1,"o":{"inner":2}}' && load nested top,inner 2,
    gives 'SELECT * FROM nested WHERE top = 2' 2,,
    load neighbour i 2025-01-30
    gives "SELECT * FROM neighbour WHERE i = '2025-01-30'" '2025-01-30 00:00:00'
    load nulls '{"k":1,"open":null}'
    run record put "$db" nulls '{"k":2,"open":"hi"}'
    run record put "$db" beside '{"open":5}' --create
    load nulls k,open 3,10
    gives 'SELECT quote(open) FROM nulls ORDER BY k' "NULL 'hi' 10"
    gives 'SELECT quote(open) FROM beside' 5
    load typed k 1
    rows code 7 && run record load "$db" typed "$file" --type code:int
    run record put "$db" orders '{"extra":1}' --create
    refused read shell "$db" --read-only <<<"record load typed $file"
    gives 'SELECT count(*) FROM typed' 2
done

for db in local "$at/whole" "$at/parts"; do
    # A column without values ignores its neighbour's type, and a program may still write that.
    load lender p,q,r,s 1,1,1,1 && run index define "$db" lent lender p
    load blank k,p,q,r 1,,, && load blank '{"k":2,"s":null}'
    run sql "$db" "UPDATE blank SET p = '007', s = '007' WHERE k = 1"
    run record put "$db" blank '{"k":3,"q":5}'
    load blank k,r 4,6
    gives 'SELECT p, quote(q), quote(r), s FROM blank WHERE k <> 2 ORDER BY k' \
        '007,NULL,NULL,007 ,5,NULL, ,NULL,6,'
    gives "SELECT q FROM lender WHERE p = '1'" 1
    load lender t,u 1,1 && run record load "$db" script --csv --create <<<$'k,t,u\n1,,'
    run sql "$db" "UPDATE script SET t = '007'"
    run record load "$db" script --csv <<<$'k,u\n2,5'
    gives 'SELECT t, quote(u) FROM script ORDER BY k' '007,NULL ,5'
    load filled k,blank 1, && run sql "$db" 'INSERT INTO filled VALUES (2, 7)'
    load filled k,blank 3,8
    gives "SELECT count(*) FROM filled WHERE typeof(blank) = 'text'" 2

    # A tabular column and a key that differ in case are one column, or the load is refused.
    printf 'Fee\n1\n' | tee a.csv >c.csv && echo '{"fee":2.5}' >b.json
    run record load "$db" fees a.csv b.json c.csv
    gives 'SELECT * FROM fees ORDER BY 1' '1 1 2.5'
    run record load "$db" dues a.csv
    refused fee:any record load "$db" dues b.json
    gives 'SELECT * FROM dues' 1
    run record load "$db" dues b.json --type fee:any
    run record load "$db" piped - --csv < <(cat a.csv)
    refused fee:any record load "$db" piped b.json
    run record load "$db" worded - --csv < <(printf 'Fee\nnone\n')
    refused fee:any record load "$db" worded b.json
    run record load "$db" streamed - < <(echo '{"A":1,"B":1.50,"C":true,"D":20250131}')
    load streamed '{"a":1,"b":1,"c":1,"d":1}'
    load keys '{"Fee":1}' && load keys '{"fee":2}'

    # A document keeps its integer, while SQL sees the column's type.
    load whole '{"w":1}' '{"w":3}' && load whole '{"w":2.5}' '{"w":7}'
    run sql "$db" 'UPDATE whole SET w = 4.5 WHERE w = 3'
    gives 'SELECT w / 2 FROM whole ORDER BY w' '0.5 1.25 2.25 3.5'
    run record dump "$db" whole
    for w in 1 4.5 7; do has_logged out "\"w\":$w}" || fault "no document has $w"; done
    load whole '{"w":"x"}'
    gives 'SELECT quote(w) FROM whole ORDER BY w' "1 2.5 4.5 7 'x'"

    load halves '{"v":2.5}' '{"v":3}' '{"v":4.0}' && load halves '{"v":1}' && load halves '{"v":"x"}'
    gives 'SELECT quote(v) FROM halves ORDER BY v' "1 2.5 3 4.0 'x'"

    # Cells keep no literals, so their integers cannot come back.
    load rising n 1 && load rising n 2.5 && load falling n 2.5 && load falling n 1
    for name in rising falling; do
        load $name n 3.5
        rows '{"n":true}' && refused :any record load "$db" $name "$file"
        run record load "$db" $name "$file" --type n:any
    done

    load counted '{"hits":1}' && load counted '{"hits":2.5}'
    run sql "$db" 'SELECT rowid FROM counted WHERE hits = 1' --csv
    run record patch "$db" counted "$(tail -n 1 out.log | tr -d '\r')" hits+=2
    run sql "$db" 'SELECT rowid FROM counted WHERE hits = 2.5' --csv
    refused integer record patch "$db" counted "$(tail -n 1 out.log | tr -d '\r')" hits+=2
    gives 'SELECT hits / 2 FROM counted ORDER BY 1' '1.25 1.5'

    # Typed date-times and bytes get cells.
    # shellcheck disable=SC2016
    load stamps '{"at":{"$datetime":"2025-01-30"},"raw":{"$bytes":"00"}}'
    rows at,k unknown,1 && refused at:text record load "$db" stamps "$file"
    run record load "$db" stamps "$file" --null unknown
    load stamps at,raw 1738195200000000,cafe
    for word in microseconds hexadecimal; do has_logged out $word || fault "no note of $word"; done
    gives "SELECT count(*) FROM stamps WHERE at = '2025-01-30'" 2
    run record load "$db" stamps "$file" --type at:any,raw:any --restart
    gives "SELECT at FROM stamps WHERE raw = 'cafe'" 1738195200000000

    for text in $'ns\n2025-01-30 23:59:59.9999995' '{"ns":"2025-01-31T01:00:00.000000499+01:00"}'; do
        rows "$text" && run record load "$db" fine "$file" --type ns:datetime
    done
    gives "SELECT count(*) FROM fine WHERE ns = '2025-01-31'" 2
done

db=$at/whole
outdated j 2.5 1
gives 'SELECT sum(j), min(typeof(j)) FROM j' 3.5,real
load strings '{"seen":"2025-01-30"}'
load strings '{"seen":5}'
gives 'SELECT seen FROM strings' '2025-01-30 5'

db=$at/parts

# ALTER TABLE declares the loaded columns.
load altered k,v 1,1 && run sql "$db" 'ALTER TABLE altered ADD COLUMN z INT'
rows k,v 2,2.5 && refused 'are committed' record load "$db" altered "$file"
rows k,unknown 2,2 && refused unknown record load "$db" altered "$file"
load altered k,v 3,3
gives 'SELECT * FROM altered ORDER BY k' '1,1, 3,3,'

# A refused load changes no column, so its remedy works.
load codes since,serial 2025-01-30,1
run index define "$db" one codes serial --unique
rows since,serial unknown,1.5 && refused 'drop the index' record load "$db" codes "$file"
run index drop "$db" one
run record load "$db" codes "$file"
gives 'SELECT since FROM codes ORDER BY serial' '2025-01-30 unknown'

run backup "$db" backup
run restore "$at/restored" backup
"$kiln" export "$db" >exported || fault export
run import "$at/imported" exported
run import directory exported --create
for part in 0 1; do
    soon "$kiln" cluster split "$(address 0)" parts.$part >split.log 2>&1
    soon "$kiln" stat "$db.$((part + 2))" >split.log 2>&1
done
for db in "$at"/{parts,restored,imported} directory; do
    gives "SELECT * FROM returns WHERE day = '2025-01-30'" 9007199254740993,2025-01-30
    run sql "$db" "SELECT * FROM orders WHERE day = '2025-01-30'"
    for name in none extra; do has_logged out "\"$name\":null" || fault "orders lacks $name"; done
    rows '{"Code":1}' && refused Code:any record load "$db" typed "$file"
    rows code x && refused code record load "$db" typed "$file"
    rows day,none unknown,1 && run record load "$db" orders "$file" --skip 0
    gives 'SELECT day, typeof(none) FROM orders ORDER BY day' ',null 2025-01-30,null unknown,integer'
done
ask 0 KILN.DB ALTER parts FIELD day datetime >out.log
grep -qx '[0-9]\+' out.log || fault "a program defines its field again"

db=$at/imported
rows "$(seq -s, -f wide%g 1100)" "$(seq -s, 1100)" && wide=$file
refused 'CSV headers' record load "$db" wide "$wide"
load wide "$(seq -s, -f wide%g 1000)" && run record load "$db" wide "$wide"
gives 'SELECT quote(wide1), quote(wide1100) FROM wide' 1,1100
[ $faults -eq 0 ]
