#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln record load: several files, folders and patterns; types over all files; widening.
# shellcheck disable=SC2016,SC2059
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# session_gives RECORDS LINE... -- these lines of a shell leave the records in the container c
session_gives() {
    local wanted=$1 got
    shift
    printf '%s\n' "$@" 'record dump c' | "$kiln" shell --memory >out.txt 2>notes.txt
    got=$(grep '^{' out.txt | sed -E 's/"\$id":[0-9]+,?//; s/\{"\$datetime":"([0-9-]+)T[^}]*\}/@\1/g' |
        tr -d '\n')
    [ "$got" = "$wanted" ] || fault "$*: $got, not $wanted: $(cat notes.txt)"
}

# together FIRST SECOND RECORDS OPTION... -- two files, as formats of printf, in one load
together() {
    printf "$1" >first
    printf "$2" >second
    session_gives "$3" "record load c first second ${*:4}"
}

# apart FIRST SECOND RECORDS -- the same in two loads
apart() {
    printf "$1" >first
    printf "$2" >second
    session_gives "$3" 'record load c first' 'record load c second'
}

# ---- columns are matched by name, and a type holds for all files
together 'a,b\n1,x\n' 'b,c,a\ny,true,2\n' '{"a":1,"b":"x"}{"b":"y","c":true,"a":2}'
together 'a,b\n1,x\n' 'a,b\n2.5,y\n' '{"a":1.0,"b":"x"}{"a":2.5,"b":"y"}'
says notes.txt 'files      2'
together 'a,b\n12,x\n' 'a,b\n007,y\n' '{"a":"12","b":"x"}{"a":"007","b":"y"}'
together 'a,b\n1.10,x\n' 'a,b\nNA,y\n' '{"a":"1.10","b":"x"}{"a":"NA","b":"y"}'
together 'a,b\n9007199254740993,x\n' 'a,b\n0.5,y\n' \
    '{"a":"9007199254740993","b":"x"}{"a":"0.5","b":"y"}'
together 'a,b\n,x\n' 'a,b\n3,y\n' '{"b":"x"}{"a":3,"b":"y"}'
together 'a,b\n"",x\n' 'a,b\nt,y\n' '{"a":"","b":"x"}{"a":"t","b":"y"}'
together 'a,b\n' 'a,b\n3,y\n' '{"a":3,"b":"y"}'
together '' 'a,b\n3,y\n' '{"a":3,"b":"y"}'
together 'a;b\n3,5;x\n' 'a,b\n2.5,y\n' '{"a":3.5,"b":"x"}{"a":2.5,"b":"y"}'
together 'a;b\n3,500;x\n' 'a,b\n2.5,y\n' '{"a":"3,500","b":"x"}{"a":"2.5","b":"y"}'
together 'd,n\n01/02/2024,1\n' 'd,n\n13/02/2024,2\n' ''
says notes.txt 'use --date-format dmy or mdy'
tar -cf dates.tar first second
session_gives '' 'record load c dates.tar'
says notes.txt 'use --date-format dmy or mdy'
for input in 'first second' dates.tar; do
    session_gives '{"d":@2024-02-01,"n":1}{"d":@2024-02-13,"n":2}' "record load c $input --date-format dmy"
    session_gives '{"d":"01/02/2024","n":1}{"d":"13/02/2024","n":2}' "record load c $input --type d:text"
done
together 'd,n\n01/02/2024,1\n' 'd,n\n2024-02-13,2\n' '{"d":"01/02/2024","n":1}{"d":"2024-02-13","n":2}'
together '\357\273\277a,b\né,1\n' 'a;b\né;2\n' '{"a":"é","b":1}{"a":"é","b":2}'

# ---- formats mix
together 'a,b\n1,x\n' '{"a":2.5,"g":{"h":1}}\n' '{"a":1.0,"b":"x"}{"a":2.5,"g":{"h":1}}'
together 'a,b\n1,x\n' '[{"a":"two"}]' '{"a":"1","b":"x"}{"a":"two"}'
together '{"a":1}\n' 'a,b\n007,x\n12,y\n' '{"a":1}{"a":"007","b":"x"}{"a":"12","b":"y"}'
together '{"a":true}\n' 'a,b\n2024-02-13,x\n' '{"a":true}{"a":@2024-02-13,"b":"x"}'
together '{"a":1}\n' '{"a":{"b":2}}\n' '{"a":1}{"a":{"b":2}}'
printf 'a|b\n1|2\n' >bars.csv
printf '{"a":3}\n' | gzip >lines.jsonl.gz
session_gives '{"a":1,"b":2}{"a":3}' "record load c bars.csv lines.jsonl.gz --separator '|'"

# ---- declared types
together 'a,b\n1,2\n' 'b,c\n3,4\n' '{"a":"1","b":2}{"b":3,"c":4}' --type a:text
together 'a,b\n1,2\n' 'a:text,b\n3,4\n' '{"a":"1","b":2}{"a":"3","b":4}'
run 1 record load none c first second --type z:int
says err.txt 'no file has a column "z"'
printf 'a:int,b\n1,2\n' >first
run 1 record load none c first second
says err.txt "second: 0 records are committed: column 'a' is declared as text, and as int"
[ ! -e none ] || fault "a load that has failed in its survey has created a database"

# ---- a later load widens an inferred column as one load would, or is refused
apart 'a,b\n10,x\n' 'a,b\n10.5,y\n11,z\n' '{"a":10.0,"b":"x"}{"a":10.5,"b":"y"}{"a":11.0,"b":"z"}'
says notes.txt "the stored values of 'a' are converted from int to double"
apart 'a,b\n1,x\n' 'a,b\n007,y\n" p ",z\n99999999999999999999,w\n2,v\n' \
    '{"a":"1","b":"x"}{"a":"007","b":"y"}{"a":" p ","b":"z"}{"a":"99999999999999999999","b":"w"}{"a":"2","b":"v"}'
apart 'a;b\n1;x\n' 'a;b\n2,5;y\n' '{"a":1.0,"b":"x"}{"a":2.5,"b":"y"}'
apart 'a,b\ntrue,x\n' 'a,b\nmaybe,y\nfalse,z\n' '{"a":"true","b":"x"}{"a":"maybe","b":"y"}{"a":"false","b":"z"}'
apart 'a,b\n"",x\n,y\n' 'a,b\n5,z\n' '{"b":"x"}{"b":"y"}{"a":5,"b":"z"}'
printf 'd,n\n2024-02-13,1\n' >dated
for day in 2024-02-13 '2024-02-13 10:00:00' 2024-02-13T10:00:00 2024-02-13T00:00:00Z; do
    apart "d,n\n$day,1\n" 'd,n\nsoon,2\n' "{\"d\":\"$day\",\"n\":1}{\"d\":\"soon\",\"n\":2}"
done
apart '{"d":"2024-02-13T10:00+01:00"}{"d":""}' '{"d":"soon"}' '{"d":"2024-02-13T10:00+01:00"}{"d":""}{"d":"soon"}'
for spelled in 1.50 1e3 TRUE 13.02.2024 '2024-02-13 10:00:00.25'; do
    apart "a,b\n$spelled,x\n" 'a,b\nnone,y\n' ''
    says notes.txt "use --null, or --type 'a:text' or :any"
done
for pair in 01/02/2025:31/01/2025 20250131:2025-01-31 1.234:3,50 3,50:1.234 NaN:none; do
    apart "a;b\n${pair%:*};x\n" "a;b\n${pair#*:};y\n" ''
    says notes.txt "--type 'a:text'"
done
apart '{"a":9007199254740993,"b":1}' '{"a":0.5,"b":0.5}' '{"a":9007199254740993,"b":1}{"a":0.5,"b":0.5}'
apart 'a,b\nNan,x\n' 'a,b\nAnn,y\n' '{"a":"Nan","b":"x"}{"a":"Ann","b":"y"}'
for value in 2025-01-31 0.5; do
    apart 'a\n9007199254740993\n' "a\n$value\n" "{\"a\":\"9007199254740993\"}{\"a\":\"$value\"}"
done
apart 'a\n2025-01-31\n' 'a\n9007199254740993\n' '{"a":"2025-01-31"}{"a":"9007199254740993"}'
apart 'a,b\n1.50,x\n' 'a,b\nnone,y\n' ''
says notes.txt 'the text "none"'
session_gives '{"a":"1.5","b":"x"}{"a":"none","b":"y"}' 'record load c first' 'record load c second --type a:text'
session_gives '{"a":1.5,"b":"x"}{"a":"none","b":"y"}' 'record load c first' 'record load c second --type a:any'
session_gives '{"a":1.5,"b":"x"}{"b":"y"}' 'record load c first' 'record load c second --null none'
apart 'd,n\n2024-02-13,1\n' 'd,n\n01/02/2024,2\n' ''
says notes.txt '--date-format dmy or mdy'
printf 'a,b\n10,x\n' >first
printf 'a,b\n10.5,y\n' >second
session_gives '' 'record load c first --type a:int' 'record load c second'
says notes.txt "line 2, column 1: field 'a' is of type int"
session_gives '{"a":10.0,"b":"x"}{"a":10.5,"b":"y"}' 'record load c first' 'index define i c a' \
    'record load c second' 'index count i --from 10 --to 11'
grep -qx 2 out.txt || fault "the index of a widened field: $(cat out.txt)"
printf 'a,b\n007,y\n' >second
session_gives '{"a":10,"b":"x"}{"a":10.5,"b":"y"}{"a":"007","b":"y"}' 'record load c first' \
    "record put c '{\"a\":10.5,\"b\":\"y\"}' --create" 'record load c second'

# ---- folders and patterns
mkdir -p data/2024 data/2025/deep data/.cache data/_temporary empty
for name in 2024/b 2024/a 2025/deep/c 2025/B z .cache/x _temporary/y .hidden; do
    printf 'name,n\n%s,1\n' "$name" >"data/$name.csv"
done
: >data/_SUCCESS
echo 'not data' | tee data/README.md >data/z.csv.crc
ln -s .. data/2025/up
names() { printf '{"name":"%s","n":1}' "$@"; }
session_gives "$(names 2024/a 2024/b 2025/B 2025/deep/c z)" 'record load c data'
says notes.txt 'data/README.md'
session_gives "$(names 2024/a 2024/b 2025/B)" "record load c 'data/202?/*.csv'"
session_gives "$(names z 2024/a 2024/b 2025/B 2025/deep/c)" "record load c '$PWD/data/**/*.csv'"
session_gives "$(names z 2024/b 2024/a)" "record load c data/z.csv data/2024/b.csv 'data/2024/*'"
says notes.txt 'named twice'
session_gives "$(names .hidden z)" 'record load c data/.hidden.csv data/z.csv'
cp data/z.csv 'odd[1].csv'
session_gives "$(names z)" "record load c 'odd[1].csv'"
run 0 record load data/inner.db c data/z.csv
run 0 record load data/inner.db d data --json
prints out.txt '{"count": 5}'
rm -r data/inner.db
run 1 record load none c 'data/*.tsv'
says err.txt 'data/*.tsv: no file matches the pattern'
run 1 record load none c empty
says err.txt 'empty: the folder has no data file'
run 1 record load none c data/z.csv absent.csv
says err.txt 'absent.csv: No such file'
run 1 record load none c data/z.csv -
run 1 record load none c data/z.csv /dev/null
says err.txt 'load it alone'
run 0 record load none c first lines.jsonl.gz dated --dry-run
says out.txt 'field      d: datetime'
says out.txt 'records    3'
run 0 record load none c first dated --dry-run --json
says out.txt '"b": "text", "d": "datetime", "n": "int"}, "files": 2, "count": 2'

# ---- the same files are skipped in a folder, by a pattern and in an archive
mkdir -p job/_temporary/0 job/.git job/_k=1
for name in part-0.csv license.csv _k=1/part-1.csv _SUCCESS _committed_7 part-0.csv.crc .hidden.csv \
    _temporary/0/part-2.csv .git/part-3.csv README.txt CHANGELOG paper.pdf part-4.csv.tmp _notes.csv \
    part-0.csv.bak part-0.csv.orig _started_7 _committed_vacuum8; do
    printf 'name,n\n%s,1\n' "$name" >"job/$name"
done
tar -cf job.tar ./job
for files in job "'job/*'" "'job/**/*'" job.tar; do
    eval "run 0 record load none c $files --dry-run"
    says out.txt 'records    3'
    grep -q 'note:.*\(CHANGELOG\|_notes\)' err.txt || fault "$files: no note on skipped files"
done
session_gives "$(names part-0.csv)" "record load c 'job/part*'"
session_gives "$(names part-0.csv)" 'record load c job/part-0.csv job/part-0.csv.crc'
session_gives "$(names part-4.csv.tmp _notes.csv)" "record load c 'job/*.tmp' 'job/_n*'"
session_gives "$(names _notes.csv license.csv)" 'record load c job/_notes.csv job/license.csv'
session_gives "$(names _notes.csv license.csv part-0.csv)" "record load c 'job/*.csv'"

# ---- a file that only begins like a marker is not skipped silently
mkdir orders
printf 'name,n\na,1\n' | tee orders/a.csv >orders/_committed_orders.csv
run 0 record load none c orders --dry-run
grep -q 'note:.*_committed_orders' err.txt || fault "no note on _committed_orders.csv"

# ---- the advice of an error does not spoil the other files
mkdir mixed
printf 'name,n\nM\303\274ller,1\n' >mixed/a.csv
printf 'name,n\nM\374ller,2\n' >mixed/b.csv
run 1 record load mixed.db c mixed
grep -q 'b.csv.*in a load without UTF-8 files' err.txt || fault "no advice to load b.csv apart"
run 0 record load mixed.db c mixed/b.csv --encoding windows-1252
run 0 record load mixed.db c mixed
run 0 record dump mixed.db c
[ "$(grep -c '"Müller"' out.txt) $(wc -l <out.txt)" = '2 2' ] || fault "mixed encodings: $(cat out.txt)"

# ---- these names only resemble skipped ones
for name in k=a.crc/a.csv k=index.html/a.csv notice/a.csv site.md/a.csv notice.csv possums; do
    mkdir -p "alike/$(dirname $name)"
    printf 'name,n\nx,1\n' >alike/$name
done
tar -cf alike.tar alike
for files in alike 'alike/*' "'alike/**/*'" alike.tar; do
    eval "run 0 record load none c $files --dry-run"
    says out.txt 'records    6'
done

# ---- --fields selects where the input has names, and otherwise gives them
both='{"a":1,"b":2}{"a":3,"b":4}'
together 'a,b,c\n1,2,0\n' 'b,a\n4,3\n' '{"a":1,"b":2}{"b":4,"a":3}' --fields a,b
together 'a,b,c\n1,2,0\n' 'a,c\n3,0\n' '{"a":1,"b":2}{"a":3}' --fields a,b
together 'title\na,b,c\n1,2,0\n' 'title\na,c,b\n3,0,4\n' "$both" --fields a,b --skip 1
together 'a,b\n1,2\n' '3,4\n' "$both" --fields a,b
together '{"a":1,"c":0,"b":2}' '[ {"a":3,"b":4}]' "$both" --fields a,b
tar -cf first.tar first
session_gives '{"a":1,"b":2}' 'record load c first.tar --fields a,b'
together '{x},1\n' 'a,2\n' '{"a":"{x}","b":1}{"a":"a","b":2}' --fields a,b
together 'b,a\n' '' '{"a":"b","b":"a"}' --fields a,b --no-header
together '1,2\n' 'a,b\n3,4\n' '' --fields b,a
says notes.txt 'load the files without a header apart'
together 'a,b,c\n1,2,0\n' '{"a":1}' '' --fields a,typo
says notes.txt '--fields: there is no column "typo"'
session_gives '' 'record load c first --fields a,typo'
says notes.txt '--fields: there is no column "typo"'
session_gives '{"n":1,"_k":1}' 'record load c job/_k=1 --fields n,_k'
session_gives '{"name":"_k=1/part-1.csv","n":1}' 'record load c job/_k=1 --fields name,n'

# ---- no list of files bypasses the refusal of a Delta Lake table
mkdir -p delta/_delta_log delta/k=1
echo '{"remove":1}' >delta/_delta_log/0.json
cp data/z.csv delta/k=1/old.csv
cp data/z.csv delta/k=1/new.csv
tar -cf delta.tar delta
for files in delta delta/k=1 "'delta/*/*.csv'" "'**/k=1/*'" 'delta/*' 'delta/k=1/*.csv' delta.tar; do
    eval "run 1 record load none c $files"
    says err.txt 'a Delta Lake table'
    says err.txt 'load each current file alone'
done
session_gives '{"name":"z","n":1,"k":1}' 'record load c delta/k=1/new.csv'
says notes.txt 'note: a Delta Lake table'

# ---- a damaged file is found before any record is stored
seq 50000 | sed '1i n' | gzip | head -c 30000 >cut.csv.gz
run 1 record load none c first cut.csv.gz
says err.txt 'cut.csv.gz: 0 records are committed'
printf 'a,b\n1,2\n3,4,5\n' >long.csv
run 1 record load none c first long.csv
says err.txt 'long.csv: 0 records are committed: line 3, column 5'
says err.txt 'correct the file or leave it out, and repeat the command'
[ ! -e none ] || fault "a failed load has created a database"

# ---- many files need few descriptors
mkdir many
for i in $(seq 1500); do printf 'n,k%d\n%d,x\n' $((i % 7)) "$i" >"many/$i.csv"; done
(ulimit -n 40 && "$kiln" record load many.db c many --progress >out.txt 2>err.txt) ||
    fault "1,500 files: $(tail -c 300 err.txt)"
tr '\r' '\n' <err.txt >lines.txt
grep -Eq '^ *[0-9]+ % of .*, [0-9]+ of 1500 files, [0-9]+ records, .* left$' lines.txt ||
    fault "the progress line: $(tail -n 3 lines.txt)"
says lines.txt '1500 of 1500 files, 1500 records'
run 0 sql many.db 'SELECT count(*) AS c, sum(n) AS s FROM c' --json
prints out.txt '{"c":1500,"s":1125750}'

exit $((faults > 0))
