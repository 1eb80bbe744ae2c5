#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln record load --rejects and --source-columns: formats, limits, and the file itself.
# tests/cluster/test_load_rejects.sh has the kinds of database, and kills.
# shellcheck disable=SC2016,SC2059
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

: >in.txt
fails() { "$kiln" "$@" >out.txt 2>err.txt && fault "kiln $* succeeds"; }
values() { # COLUMNS TEXT
    run 0 sql db "SELECT group_concat($1, ' ') AS v FROM t" --json
    prints out.txt "{\"v\":\"$2\"}"
}
# refuses TEXT STORED LINES SED ALL [OPTION...] -- load TEXT, a format of printf.  The column n then
# has STORED, and LINES are listed.  Once SED has corrected the list, it has ALL.
refuses() {
    rm -rf db r.csv
    printf -- "$1" >f
    run 0 record load db t f --rejects r.csv "${@:6}"
    values n "$2"
    LC_ALL=C sed -n 's/^"f[^"]*",[1-9][0-9]*,\([0-9]*\),.*/\1/p' r.csv | paste -sd ' ' >lines.txt
    prints lines.txt "$3"
    LC_ALL=C sed -i "$4" r.csv
    run 0 record load db t r.csv "${@:6}"
    values n "$5"
}
stops() { # TEXT MESSAGE [OPTION...]
    rm -rf db r.csv r.csv.part
    printf -- "$1" >f
    fails record load db t f --rejects r.csv "${@:3}"
    says err.txt "$2"
}

# ---- formats ----

refuses 'n,a\n1,x\n2,y,z\n3,x\n4\n5,x' '1 3 5' '3 5' "s/,z//; s/'4/&,x/" '1 3 5 2 4'
refuses 'n;a\r\n1;x\r\n2;"y"z\r\n3;x\r\n4;"x' '1 3' '3 5' 's/""z/""/; s/;""x/&""/' '1 3 2 4'
refuses 'n,a\r1,x\r2,y,z\r3,x\r' '1 3' 3 's/,z//' '1 3 2'
refuses 'n,a\n1,x\ntwo,y\n3,x\n' '1 3' 3 "s/'two/'2/" '1 3 2' --type n:int
refuses '1,x\n2,y,z\n3,x\n' '1 3' 2 's/,z//' '1 3 2' --fields n,a
refuses 'old\nnews\nn,a\n1,x\n2,y,z\n3,x\n' '1 3' 5 's/,z//' '1 3 2' --skip 2
refuses 'n,a\n1,\351\n2,\351,z\n3,x\n' '1 3' 3 's/,z//' '1 3 2' --encoding latin1
values a 'é x é'
refuses 'COPY t (n, a) FROM stdin;\n1\tx\n2\ty\tz\n3\tx\n\\.\n' '1 3' 3 's/\tz//' '1 3 2'
refuses '{"n":1}\n{"n":"x","b":\n{"n":3}\n{"n":4,"n":4}\n' '1 3' '2 4' \
    's/""x"",""b"":/2}/; s/4,""n"":4/4/' '1 3 2 4'
run 0 sql db 'SELECT * FROM t LIMIT 1' --json
prints out.txt '{"n":1}' # the broken line has added no field
refuses '{\n "n": 1\n}\n{\n "n": 2 2,\n "a": [\n{"n":9}]\n}\n{\n "n": 3\n}\n' '1 3' 4 's/2 2/2/' '1 3 2'
refuses '{"d":[{"n":1},{"n":"two"},{"n":3},{"n":"four"}]}' '1 3' '1 1' \
    's/""two""}/2}/; s/""four""}/4}/' '1 3 2 4' --member d --type n:int

# The list keeps the header, width, separator and padding of its file, whatever its own rows suggest.
refuses 'n,2020\nx,y\nz,w,q\n' x 3 's/,q//' 'x z' --skip 0
refuses 'n,a\nx,1\nn,,q\n' x 3 's/,q//' 'x n'
refuses 'Our report\n\nn,a\n1,x\n2,y,z\n3,x\n' '1 3' 5 's/,z//' '1 3 2'
refuses '1;a\n2;b,c;z\n3;c\n' '1 3' 2 's/;z//' '1 3 2' --fields n,a
refuses '1,a\n2, b,z\n3,c\n' '1 3' 2 's/,z//' '1 3 2' --fields n,a
values a 'a c  b'
rm -rf db r.csv
printf '1,a\n2, b,z\n3,c\n' >f
run 0 record load db t f --no-header --rejects r.csv
fails record load db t r.csv --no-header
says err.txt 'the row has 3 cells'
sed -i 's/,z//' r.csv
run 0 record load db t r.csv --no-header
values column2 'a c  b'

# A string as "$id" makes that an ordinary field, and is no bad row.
printf '{"$id":"1","n":1}\n{"$id":"2","n":2}\n' >ids.jsonl
run 0 record load db ids ids.jsonl --rejects none.csv
prints out.txt 2

# A byte that is not UTF-8 does not turn the column into text.
refuses 'n,a\n1,x\n2\351,y\n3,x\n' '1 3' 3 's/\xe9//' '1 3 2'
values 'typeof(n)' 'integer integer integer'

# Where the next row is not certain, the load stops.
stops 'n,a\n1,x\n2,"y\n3,x\n4,x\n' 'never closed'
stops '[{"n":1},{"n":2 2},{"n":3}]' 'line 1'

# ---- members, folders and the source ----

mkdir -p in/year=2025 && rm -rf db r.csv*
printf 'n,a\n1,x\n\n2,y,z\n3,x\n' >in/year=2025/a.csv
printf 'a,n\nx,4\ny,5,z\n' >in/year=2025/b.csv
tar -cf in.tar -C in year=2025/a.csv year=2025/b.csv
run 0 record load db t in.tar --rejects r.csv --source-columns
says err.txt 'refused rows: 2'
says r.csv '"in.tar/year=2025/b.csv",5,3,'
values "source_file || ':' || source_line" \
    'in.tar/year=2025/a.csv:2 in.tar/year=2025/a.csv:5 in.tar/year=2025/b.csv:2'
# A row that is still bad is listed again, with its line in the first list.
sed -i 's/2,y,z/2,y/' r.csv
run 0 record load db t r.csv --rejects again.csv
says again.csv '"r.csv/in.tar/year=2025/b.csv",2,5,'
sed -i 's/,z//' again.csv
run 0 record load db t again.csv
values 'year + n' '2026 2028 2029 2027 2030'

# ---- the list ----

# Every text has a guard, and loses exactly that one.
rm -rf db r.csv
printf "a,n\n=1+1,x\n'@b,x\nc,3\n" >=f.csv
run 0 record load db t =f.csv --type n:int --rejects r.csv --raw-text
says r.csv "\"'=f.csv\",1,2,"
says r.csv "\"'=1+1,x\""
sed -i 's/,x"$/,1"/' r.csv
run 0 record load db t r.csv --raw-text
values a "c =1+1 '@b"

# It replaces no file, and mixes no two loads.
cp r.csv before.csv
printf 'a,n\nd,4,4\nd,5,5\ne,6\n' >g.csv
fails record load db t g.csv --rejects r.csv
says err.txt 'never replaced'
cmp r.csv before.csv || fault 'the list has changed'
fails record load db t g.csv --rejects new.csv --max-rejects 1
says err.txt 'line 3: the row has 3 cells'
says err.txt 'new.csv.part lists 1 refused'
fails record load db u =f.csv --rejects new.csv
says err.txt 'from an unfinished load'
# A row that is corrected before the next run is not listed.
sed -i 's/4,4/4/; s/5,5/5/' g.csv
run 0 record load db t g.csv --rejects new.csv
prints out.txt 3
if [ -e new.csv ] || [ -e new.csv.part ]; then fault 'an empty list exists'; fi

printf 'a,n\nf,7,7\ng,8\n' >h.csv
run 0 record load db t h.csv --rejects dry.csv --dry-run
says err.txt 'rows that cannot be read: 1'
if [ -e dry.csv ] || [ -e dry.csv.part ]; then fault 'a dry run has written a list'; fi

# A row that cannot be listed is not passed.
cc -D_GNU_SOURCE -shared -fPIC -o killer.so "$KILN_SRC/tests/cluster/preload/rejects_killer.c" || exit 1
for step in 1 2; do
    KILL_FULL=1 KILL_STEP=$step LD_PRELOAD=$PWD/killer.so \
        ASAN_OPTIONS=${ASAN_OPTIONS:-}:verify_asan_link_order=0 \
        "$kiln" record load db t h.csv --rejects full.csv >out.txt 2>err.txt && fault 'a full disk'
    says err.txt NOSPACE
    values n '3 1 1 4 5 6'
done
run 0 record load db t h.csv --rejects full.csv
[ "$(wc -l <full.csv)" = 3 ] || fault 'the row is not listed once'

# ---- rules that undo more or less than their row ----

for rule in 'n INTEGER UNIQUE ON CONFLICT ROLLBACK)' 'n INTEGER UNIQUE ON CONFLICT FAIL)' \
    "n INTEGER); CREATE TRIGGER r AFTER INSERT ON t WHEN new.a = 'z' BEGIN SELECT RAISE(FAIL, 'no'); END" \
    "n INTEGER); CREATE TRIGGER r AFTER INSERT ON t WHEN new.a = 'z' BEGIN SELECT RAISE(ROLLBACK, 'no'); END"; do
    rm -rf db r.csv*
    run 0 sql db --create "CREATE TABLE t(a TEXT, $rule"
    printf 'a,n\nx,1\ny,2\nz,1\nw,3\n' >f
    run 0 record load db t f --rejects r.csv
    values a 'x y w'
done

# A foreign key that would wait for the commit is checked for each row.
rm -rf db r.csv*
run 0 sql db --create 'CREATE TABLE t(n INTEGER PRIMARY KEY, up INTEGER REFERENCES t)'
printf 'n,up\n1,1\n2,3\n3,1\n4,9\n' >f
run 0 record load db t f --rejects r.csv
run 0 record load db t r.csv --rejects orphans.csv
values n '1 2 3'
says orphans.csv "'4,9"

exit $((faults > 0))
