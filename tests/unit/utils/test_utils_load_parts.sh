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

# too_late OPTION -- the first file comes after the second one is stored; both remedies work
too_late() {
    local wanted
    wanted=$(session 'record load c in')
    gives "$wanted" "record load c ${names[1]}" 'record load c in' 'record delete c 1' 'record delete c 2' \
        'record load c in --restart'
    says err.txt "load all parts with --restart, or add $1 to leave them so"
    session "record load c ${names[1]}" "record load c ${names[0]} $1" >out.txt
    grep 'records are committed' err.txt && fault "$1 does not help"
}

# ---- escapes and quoting
shows='n,t\n1,"12\\" pipe"\n' hides='n,t\n2,"C:\\\\dir, x"\n'
both='"n":1,"t":"12\" pipe" "n":2,"t":"C:\\dir, x"'
apart='"n":1,"t":"12\" pipe" "n":2,"t":"C:\\\\dir, x"'
files part-1.csv "$shows" part-0.csv "$hides"
always "$both"
says err.txt 'part-0.csv: it is read with --escape backslash, which another part'
too_late '--escape backslash'
gives "$apart" 'record load c in/part-0.csv --escape double' 'record load c in'
"$kiln" record load piped.db c - < <(cat reversed.tgz) >out.txt 2>err.txt && fault "a pipe misreads a part"
says err.txt 'add --escape backslash'
"$kiln" record load piped.db c - --escape backslash < <(cat reversed.tgz) >out.txt 2>err.txt
prints out.txt 2
"$kiln" record load redirected.db c - <reversed.tgz >out.txt 2>err.txt
prints out.txt 2
files k=1/east.csv "$shows" k=2/west.csv "$hides"
with_folders=${both/ \"n\":2/,\"k\":1 \"n\":2}
always "$with_folders,\"k\":2"
files 0.tsv 'n\tt\n1\t"Weird" Al\n' 1.tsv 'n\tt\n2\t"Heroes"\n'
always '"n":1,"t":"\"Weird\" Al" "n":2,"t":"\"Heroes\""'
too_late '--quote none'
files 1.tsv 'n\tt\n2\ty\n\\.\n' 0.tsv 'n\tt\n1\t\\N\n'
always '"n":1 "n":2,"t":"y"'

# Another folder, another header, and a file's own evidence keep it apart.
files spark/part-0.csv "$shows" excel/part-1.csv "$hides"
always "$apart"
files a.csv "$shows" b.csv 'n,u\n2,"a\\\\b"\n'
always '"n":1,"t":"12\" pipe" "n":2,"u":"a\\\\b"'
files part-0.csv "$shows" part-1.csv 'n,t\n2,"a\\\\b ""c"""\n' part-2.csv 'n,t\n3,"C:\\"\n'
always '"n":1,"t":"12\" pipe" "n":2,"t":"a\\\\b \"c\"" "n":3,"t":"C:\\"'
files spark.csv "$shows" excel.csv 'n,t\n2,\\\\host\\share\n'
always '"n":1,"t":"12\" pipe" "n":2,"t":"\\\\host\\share"'

# ---- the header and the separator
files xaa 'n,t\n1,a\n' xab '2,b\n3,c\n' xac '4,\n'
always '"n":1,"t":"a" "n":2,"t":"b" "n":3,"t":"c" "n":4'
says err.txt 'xab: the first row is read as data, under the header of xaa'
too_late '--skip 0'
files top.csv 'n;t\n1;a\n' rest.csv '2;"b;\nc"\n'
always '"n":1,"t":"a" "n":2,"t":"b;\nc"'
says err.txt 'under the header of top.csv'
files x00 'k,t\n' x01 'a,b\nc,d\n' x02 'e,f\n'
always '"k":"a","t":"b" "k":"c","t":"d" "k":"e","t":"f"'
files p1.csv 'k,n\na,1\n' p2.csv 'b,NA\n'
gives '"k":"a","n":1 "k":"b"' 'record load c in/p2.csv in/p1.csv --null NA'
files xaa 'n,t,u,v\n1,a,a,a\n' xab '2,,,\n3,c,c,c\n4,d,d,d\n'
always '"n":1,"t":"a","u":"a","v":"a" "n":2 "n":3,"t":"c","u":"c","v":"c" "n":4,"t":"d","u":"d","v":"d"'
files xaa 'k;n\na;1\n' xab 'b;2,5\n'
gives '"k":"a","n":1.0 "k":"b","n":2.5' 'record load c in'
files xaa 'n,t\n1,"\\""\n' xab '2,"\\\\"\n' xac '3,\351\n'
always '"n":1,"t":"\"" "n":2,"t":"\\" "n":3,"t":"é"'
files a_0 'n,t\n1,a\n' a_1 '2,b\n' b_0 't,n\nc,3\n' b_1 'd,4\n'
two='"n":1,"t":"a" "n":2,"t":"b" "t":"c","n":3 "t":"d","n":4'
always "$two"
gives "$two" 'record load c in/a_0 in/b_1 in/a_1 in/b_0'
mv in/b_1 in/rest
gives "$two" 'record load c in' 'record load c in/rest --fields t,n' 'record load c in'
says err.txt 'both fit it; load it alone with --fields'
files part-0 '1,a\n' part-1 '2,b\n'
gives '"n":1,"t":"a" "n":2,"t":"b"' 'record load c in' 'record load c in --fields n,t'
says err.txt 'none has a header; add --fields'
gives '"n":1,"t":"a" "n":2,"t":"b"' 'record load c in/part-0 --fields n,t' 'record load c in' 'record load c in --fields n,t'
says err.txt 'none has a header; add --fields'

# These have headers of their own.
files 1.csv 'k,t\na,b\n' 2.csv 't,u\nc,d\n' 3.csv 'v,n\ne,1\n' 4.csv 'k;t\nf;g\n' 5.json '{"k":"h"}'
always '"k":"a","t":"b" "k":"f","t":"g" "k":"h" "t":"c","u":"d" "v":"e","n":1'
files towns.csv 'k,t\na,b\n' colours.csv 'u,v\nc,d\n'
always '"k":"a","t":"b" "u":"c","v":"d"'
files 1.csv 'k,2024\na,1\n' 2.csv 'k,2025\nb,2\n'
always '"k":"a","2024":1 "k":"b","2025":2'
files 1.csv 'k,n\na,1\n' 2.csv 'Sales of May,\nk,n\nb,2\nc,3\n'
always '"k":"a","n":1 "k":"b","n":2 "k":"c","n":3'

# ---- a load that has stopped inside a part continues with the same header and escapes
files xaa 'n,t\n1,"\\""\n' xab "$(seq -f '%g,"\\\\\\\\"' 2 9)\n"
run 0 sql db --create "CREATE TABLE c(n INTEGER, t TEXT);
    CREATE TRIGGER stop BEFORE INSERT ON c WHEN new.n = 7 BEGIN SELECT RAISE(ABORT, 'no'); END"
"$kiln" record load db c in --batch 2 >out.txt 2>err.txt
says err.txt '6 records are committed'
run 0 sql db 'DROP TRIGGER stop'
rm in/xaa
mv in moved
run 0 record load db c moved
run 0 sql db 'SELECT count(*) AS a, sum(n) AS b, count(DISTINCT t) AS c FROM c' --json
prints out.txt '{"a":9,"b":45,"c":2}'

exit $((faults > 0))
