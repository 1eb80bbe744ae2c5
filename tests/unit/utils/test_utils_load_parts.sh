#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln record load: the parts of one export are read alike, and other files each in their own way.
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

# ---- the header and the separator
files xaa 'n,t\n1,a\n' xab '2,b\n3,c\n' xac '4,\n'
always '"n":1,"t":"a" "n":2,"t":"b" "n":3,"t":"c" "n":4'
says err.txt 'xab: the first row is read as data, under the header of xaa'
gives '"n":1,"t":"a" "n":2,"t":"b" "n":3,"t":"c" "n":4' 'record load c in/xab' 'record load c in'
says err.txt 'line 1 may be the header or data'
files top.csv 'n;t\n1;a\n' rest.csv '2;"b;\nc"\n'
always '"n":1,"t":"a" "n":2,"t":"b;\nc"'
says err.txt 'under the header of top.csv'
files x00 'k,t\n' x01 'a,b\nc,d\n' x02 'e,f\n'
gives '"k":"a","t":"b" "k":"c","t":"d" "k":"e","t":"f"' 'record load c in' 'record load c in --fields k,t'
says err.txt 'may be data under the header of x00, or another header; --fields'
gives '"a":"c","b":"d"' 'record load c in/x01' 'record load c in/x00'
says err.txt 'load all parts with --restart, or add --skip 0 to leave them so'
files s_2023.csv 'k,t\na,b\n' s_2024.csv 'u,v\nc,d\n'
gives '"k":"a","t":"b" "u":"c","v":"d"' 'record load c in/s_2024.csv in/s_2023.csv' 'record load c in --skip 0'
says err.txt '--skip 0 as the header'
files p1.csv 'k,n\na,1\n' p2.csv 'b,NA\n'
gives '"k":"a","n":1 "k":"b"' 'record load c in/p2.csv in/p1.csv --null NA --fields k,n'
files xaa 'n,t,u,v\n1,a,a,a\n' xab '2,,,\n3,c,c,c\n4,d,d,d\n'
always '"n":1,"t":"a","u":"a","v":"a" "n":2 "n":3,"t":"c","u":"c","v":"c" "n":4,"t":"d","u":"d","v":"d"'
files xaa 'k;n\na;1\n' xab 'b;2,5\n'
gives '"k":"a","n":1.0 "k":"b","n":2.5' 'record load c in'
files a_0 'n,t\n1,a\n' a_1 '2,b\n' b_0 't,n\nc,3\n' b_1 'd,4\n'
two='"n":1,"t":"a" "n":2,"t":"b" "t":"c","n":3 "t":"d","n":4'
always "$two"
gives "$two" 'record load c in/a_0 in/b_1 in/a_1 in/b_0'
mv in/b_1 in/rest
gives "$two" 'record load c in' 'record load c in/rest --fields t,n' 'record load c in'
says err.txt 'both fit it; load it alone with --fields'
files part-0 '1,a\n' part-1 '2,b\n'
gives '"n":1,"t":"a" "n":2,"t":"b"' 'record load c in' 'record load c in --fields n,t'
says err.txt 'may be data or the header; --no-header or --fields'
gives '"n":1,"t":"a" "n":2,"t":"b"' 'record load c in/part-0 --fields n,t' 'record load c in' 'record load c in --fields n,t'
says err.txt 'may be data or the header; --no-header or --fields'

# These have headers of their own.
files 1.csv 'k,t\na,b\n' 2.csv 't,u\nc,d\n' 3.csv 'v,n\ne,1\n' 4.csv 'k;t\nf;g\n' 5.json '{"k":"h"}'
always '"k":"a","t":"b" "k":"f","t":"g" "k":"h" "t":"c","u":"d" "v":"e","n":1'
files towns.csv 'k,t\na,b\n' colours.csv 'u,v\nc,d\n'
always '"k":"a","t":"b" "u":"c","v":"d"'
files 1.csv 'k,2024\na,1\n' 2.csv 'k,2025\nb,2\n'
gives '"k":"a","2024":1 "k":"b","2025":2' 'record load c in' 'record load c in --skip 0'
says err.txt '--skip 0 as the header'
files 1.csv ',2020,2021\na,1,2\n' 2.csv ',2022,2023\nb,3,4\n'
always '"column1":"a","2020":1,"2021":2 "column1":"b","2022":3,"2023":4'
files 1.csv 'k,n\na,1\n' 2.csv 'Sales of May,\nk,n\nb,2\nc,3\n'
always '"k":"a","n":1 "k":"b","n":2 "k":"c","n":3'

# ---- a load that has stopped inside a part continues with the same header and escapes
files xaa 'n,t\n1,"\\""\n' xab "$(seq -f '%g,"\\\\\\\\"' 2 9)\n"
run 0 sql db --create "CREATE TABLE c(n INTEGER, t TEXT);
    CREATE TRIGGER stop BEFORE INSERT ON c WHEN new.n = 7 BEGIN SELECT RAISE(ABORT, 'no'); END"
"$kiln" record load db c in --batch 2 --escape backslash >out.txt 2>err.txt
says err.txt '6 records are committed'
run 0 sql db 'DROP TRIGGER stop'
rm in/xaa
mv in moved
run 0 record load db c moved --escape backslash
run 0 sql db 'SELECT count(*) AS a, sum(n) AS b, count(DISTINCT t) AS c FROM c' --json
prints out.txt '{"a":9,"b":45,"c":2}'

exit $((faults > 0))
