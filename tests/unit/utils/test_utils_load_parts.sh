#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln record load: each file of a load is read by itself, whatever its name and its neighbours.
# shellcheck disable=SC2016,SC2059
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# files NAME TEXT... -- a new folder "in"; the texts are formats of printf
files() {
    rm -rf in
    names=()
    for (( ; $# > 0; )); do
        mkdir -p "$(dirname "in/$1")"
        printf "$2" >"in/$1"
        names+=("in/$1")
        shift 2
    done
}

# session LINE... -- print the values of the sorted records that these lines of a shell leave
session() {
    printf '%s\n' "$@" 'record dump c' | "$kiln" shell --memory --keep-going 2>err.txt |
        sed -nE 's/^\{"\$id":[0-9]+,(.*)\}$/\1/p' | sort | paste -sd ' '
}

gives() {
    local got
    got=$(session "${@:2}")
    [ "$got" = "$1" ] || fault "line ${BASH_LINENO[-2]}: ${*:2}: $got, not $1: $(cat err.txt)"
}

# always RECORDS -- in both orders, as files and in an archive, and in several loads
always() {
    local reversed
    mapfile -t reversed < <(printf '%s\n' "${names[@]}" | tac)
    tar -cf in.tar "${names[@]}"
    tar -czf reversed.tgz "${reversed[@]}"
    gives "$1" "record load c ${reversed[*]}"
    gives "$1" 'record load c in.tar'
    gives "$1" 'record load c reversed.tgz'
    gives "$1" "${names[@]/#/record load c }"
    gives "$1" "record load c ${names[0]}" 'record load c in'
    gives "$1" 'record load c in'
}

# ---- no part takes its escapes from another
files part-1.csv 'n,t\n1,"12\\" pipe"\n' part-0.csv 'n,t\n2,"C:\\\\dir, x"\n'
gives '"n":1,"t":"12\" pipe" "n":2,"t":"C:\\dir, x"' 'record load c in' 'record load c in --escape backslash'
says err.txt 'can be read with --escape backslash'

# ---- no part takes its header from another, and the advice loads all rows
files xaa 'n,t\n1,a\n' xab '2,b\n3,c\n' xac '4,\n'
gives '"n":1,"t":"a" "n":2,"t":"b" "n":3,"t":"c" "n":4' 'record load c in' 'record load c in --fields n,t'
says err.txt 'line 1 may be the header or data; --skip 0 makes it the header, and --fields'
gives '"n":1,"t":"a"' 'record load c in/xaa' 'record load c in/xab'
tar -cf in.tar in
gives '"n":1,"t":"a" "n":2,"t":"b" "n":3,"t":"c" "n":4' 'record load c in.tar' 'record load c in.tar --fields n,t'
says err.txt 'and --fields with the names'
files x00 'k,t\n' x01 'a,b\nc,d\n' x02 'e,f\n'
gives '"k":"a","t":"b" "k":"c","t":"d" "k":"e","t":"f"' 'record load c in' 'record load c in --fields k,t'
says err.txt 'the header has no name in common'
files x00 'k,n\na,1\n' x01 'b,e\nc,few\n' # only the first header is proven by its column
run 1 record load none c in --dry-run
says err.txt 'the header has no name in common'
files towns.csv 'k,t\na,b\n' colours.csv 'u,v\nc,d\n'
gives '"k":"a","t":"b" "u":"c","v":"d"' 'record load c in' 'record load c in --skip 0'
says err.txt '--skip 0 gives each file a header'
files p1.csv 'k,n\na,1\n' p2.csv 'b,NA\n'
for order in 'in/p1.csv in/p2.csv' 'in/p2.csv in/p1.csv'; do
    gives '"k":"a","n":1 "k":"b"' "record load c $order" "record load c $order --null NA --fields k,n"
    says err.txt 'line 1 may be the header or data'
done
files part-0 '1,a\n' part-1 '2,b\n'
gives '"n":1,"t":"a" "n":2,"t":"b"' 'record load c in' 'record load c in --fields n,t'
says err.txt 'may be the header or data'
gives '"n":1,"t":"a" "n":2,"t":"b"' 'record load c in/part-0 --fields n,t' 'record load c in' 'record load c in --fields n,t'
says err.txt 'may be the header or data'

# These have headers of their own.
files 1.csv 'k,t\na,b\n' 2.csv 't,u\nc,d\n' 3.csv 't,n\ne,1\n' 4.csv 'k;t\nf;g\n' 5.json '{"k":"h"}'
always '"k":"a","t":"b" "k":"f","t":"g" "k":"h" "t":"c","u":"d" "t":"e","n":1'
files towns.csv 'k,n\na,1\n' colours.csv 'u,v\nc,2\n'
always '"k":"a","n":1 "u":"c","v":2'
files 1.csv 'k,2024\na,1\n' 2.csv 'k,2025\nb,2\n'
gives '"k":"a","2024":1 "k":"b","2025":2' 'record load c in' 'record load c in --skip 0'
says err.txt '--skip 0 makes it the header'
files 1.csv ',2020,2021\na,1,2\n' 2.csv ',2022,2023\nb,3,4\n'
always '"column1":"a","2020":1,"2021":2 "column1":"b","2022":3,"2023":4'
files 1.csv 'k,n\na,1\n' 2.csv 'Sales of May,\nk,n\nb,2\nc,3\n'
always '"k":"a","n":1 "k":"b","n":2 "k":"c","n":3'

# ---- the name of a file does not count
files a.txt 'x y\n1 2\n' a.csv 'x y\n1 2\n'
gives '"x":1,"y":2' 'record load c in/a.txt' 'record load c in/a.txt --separator spaces'
gives '"x":1,"y":2' 'record load c in/a.csv' 'record load c in/a.csv --separator spaces'
gives '"x y":"1 2"' 'record load c in/a.csv' 'record load c in/a.csv --separator tab'
says err.txt 'spaces may separate the cells'

# ---- a load that has stopped inside a part continues with the same options
files xaa 'n,t\n1,"\\""\n' xab "$(seq -f '%g,"\\\\\\\\"' 2 9)\n"
run 0 sql db --create "CREATE TABLE c(n INTEGER, t TEXT);
    CREATE TRIGGER stop BEFORE INSERT ON c WHEN new.n = 7 BEGIN SELECT RAISE(ABORT, 'no'); END"
"$kiln" record load db c in --batch 2 --escape backslash --fields n,t >out.txt 2>err.txt
says err.txt '6 records are committed'
run 0 sql db 'DROP TRIGGER stop'
rm in/xaa
mv in moved
run 0 record load db c moved --escape backslash --fields n,t
run 0 sql db 'SELECT count(*) AS a, sum(n) AS b, count(DISTINCT t) AS c FROM c' --json
prints out.txt '{"a":9,"b":45,"c":2}'

exit $((faults > 0))
