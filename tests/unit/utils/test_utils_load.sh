#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln record load: files as people save them, inferred types, notes, refusals and limits.
# shellcheck disable=SC2016,SC2059
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# file_gives RECORDS OPTION... -- the file f loads as these records; the messages are in notes.txt
file_gives() {
    local wanted=$1 got
    shift
    printf 'record load c f %s\nrecord dump c\n' "$*" | "$kiln" shell --memory >out.txt 2>notes.txt
    got=$(sed -E '1d; s/"\$id":[0-9]+,?//' out.txt | tr -d '\n')
    [ "$got" = "$wanted" ] || fault "$(head -c 200 f): $got, not $wanted: $(cat notes.txt)"
}

# gives TEXT RECORDS OPTION... -- the same of a format of printf
gives() {
    printf "$1" >f
    shift
    file_gives "$@"
}

# refused TEXT WORDS OPTION...
refused() {
    printf "$1" >f
    run 1 record load none c f --dry-run "${@:3}"
    says err.txt "$2"
}

day() { printf '{"d":{"$datetime":"2024-%sZ"}}' "$@"; }

# ---- formats, encodings and dialects
two='{"item":"tea","n":1}{"item":"Köln","n":2}'
for text in 'item,n\ntea,1\nKöln,2' 'item;n\r\ntea;1\r\nKöln;2\r\n' 'item\tn\rtea\t1\rKöln\t2\r' \
    'item | n\ntea | 1\nKöln | 2\n' 'sep=:\nitem:n\ntea:1\nKöln:2\n' '"item", "n"\n"tea", "1"\nKöln,2' \
    '\n,\nitem,n\n\ntea,1\n  \n,\nKöln,2\n\n' 'item,n,\ntea,1,\nKöln,2\n' \
    'Stock list\nitem,n\ntea,1\nKöln,2\n' 'Stock;\n;\nitem;n\ntea;1\nKöln;2\n' \
    '\357\273\277item,n\ntea,1\nKöln,2' \
    '{"item":"tea","n":1}\r{"item":"K\\u00f6ln","n":2}' '[{"item":"tea","n":1},\n{"item":"Köln","n":2}]' \
    '{\n  "item": "tea",\n  "n": 1\n}\n{\n  "item": "Köln",\n  "n": 2\n}\n'; do
    gives "$text" "$two"
done
printf 'item,n\r\ntea,1\r\nKöln,2\r\n' | iconv -f UTF-8 -t UTF-16 | gzip >f
file_gives "$two"
says notes.txt 'CSV, gzip'
gives '{"by":[1],"rows":[{"item":"tea","n":1},{"item":"Köln","n":2}],"z":1}' "$two" --member rows
refused '{"rows":[{"n":1}]}' "--member 'rows'"
gives 'Item,N\ntea,1\nKöln,2\n' "$two" --fields item,n
says notes.txt 'skipped as a header'
gives ',a,a,"b\r\nc"\n1,2,3,4\n' '{"column1":1,"a":2,"a_2":3,"b c":4}'
gives 'a,b,,,,\nx,y,,,,\n\n,z,,,,\n' '{"a":"x","b":"y"}{"b":"z"}'
gives '\nx,y,\n\nz,w,\n' '{"a":"x","b":"y"}{"a":"z","b":"w"}' --fields a,b --long-rows
gives 'Source,Bank\n\na,b,c\nx,y,z\n' '{"a":"x","b":"y","c":"z"}'
says notes.txt '"Source,Bank" is skipped as a title'
gives '1,x\n2,y\n' '{"column1":1,"column2":"x"}{"column1":2,"column2":"y"}' --no-header
gives 'a\tb\n"x" y\t1\n' '{"a":"\"x\" y","b":1}' --quote none
gives 'a,b\n1\n' '{"a":1}' --short-rows
gives '$id,a\n1, x \n' '{"a":" x "}'
gives 'a\n\314\356\361\352\342\340\n' '{"a":"Москва"}' --encoding windows-1251
refused 'a\n\314\356\361\352\342\340\n' 'line 2, column 1: the text is not UTF-8 (byte 0xcc); name its --encoding'
refused 'a,b;c\n1,2;3\n' --separator
refused 'Stock\na,b\nx,y\n' --skip
refused 'a,b\n1\n' --short-rows
refused '[{"a":1},\n{"a":2}' "line 2, column 8: this is not JSON: expected ',' or ']'"
refused '[{"a":1}] x' 'nothing after the array'
refused '{"a":1,"g":{"a":2},"a":3}' 'duplicate object key'
refused '[{"a":1},]' 'trailing comma'
gives 'a,b\nx,−1\ny,-1\n' '{"a":"x","b":-1}{"a":"y","b":-1}'
refused 'PK\003\004' 'save it as CSV'
refused 'a,b\n1,2\n' 'there is no column "c"' --type c:int
[ ! -e none ] || fault "a dry run has created a database"

# ---- types
gives 'a,b,c,d\n1,01234,1,TRUE\n1.5,2,x,false\n' \
    '{"a":1.0,"b":"01234","c":"1","d":true}{"a":1.5,"b":"2","c":"x","d":false}'
gives 'a,b,c\n9007199254740993,99999999999999999999,+4712\n0.5,1,1\n' \
    '{"a":"9007199254740993","b":"99999999999999999999","c":"+4712"}{"a":"0.5","b":"1","c":"1"}'
gives '{"a":1,"b":"7"}\n{"a":"007","b":"8"}' '{"a":1,"b":"7"}{"a":"007","b":"8"}'
gives '{"a":[[1, 2]],"b":{"x":1}}{"b":"s"}' '{"a":"[[1,2]]","b":"{\"x\":1}"}{"b":"s"}' --type a:json,b:text
gives '{"a":[1,null,3]}' '{"a":[1,null,3]}'
gives 'a,b\n1,x\nNA,y\n' '{"a":"1","b":"x"}{"a":"NA","b":"y"}'
says notes.txt '"NA" in line 3'
gives 'a,b\n1,x\nNA,y\n' '{"a":1,"b":"x"}{"b":"y"}' --null NA,-
gives 'a;b\n3,50;192.168.100.200\n1.200,5;\n' '{"a":3.5,"b":"192.168.100.200"}{"a":1200.5}'
gives 'a;b\n1,234;1.234\n' '{"a":"1,234","b":"1.234"}'
says notes.txt --decimal
gives 'a;b\n1,234;1.234\n' '{"a":1.234,"b":1234}' --decimal comma
gives 'a,b\n007,1\n' '{"a":7,"b":"1"}' --type 'a:int,*:text'
gives '{"a":"20240229","b":18446744073709551615}' '{"a":"20240229","b":18446744073709551615}' --type b:any
says notes.txt 'b: any'
refused '["x"]' 'holds other values'
refused '{"$id":0}' '$$id'
refused 'a\n1.5\n' 'is not a whole number' --type a:int

# ---- dates
gives 'd\n2024-02-29 14:05+01\n1 Mar 2024\n' "$(day 02-29T13:05:00 03-01T00:00:00)"
gives 'd\n01/02/2024\n' '{"d":"01/02/2024"}'
says notes.txt 'dmy or mdy'
gives 'd\n01/02/2024\n' "$(day 01-02T00:00:00)" --date-format mdy
gives 'd\n01.02.2024\n13.02.2024\n' "$(day 02-01T00:00:00 02-13T00:00:00)"
gives 'd\n13/02/2024\n02/13/2024\n' '{"d":"13/02/2024"}{"d":"02/13/2024"}'
gives 'd\n29.02.24\n' "$(day 02-29T00:00:00)" --date-format %d.%m.%y
gives 'd:datetime\n20240229\n' "$(day 02-29T00:00:00)"
gives 'd:datetime\n45351.5\n' "$(day 02-29T12:00:00)" --date-format excel
gives '{"d":1709211900}' "$(day 02-29T13:05:00)" --type d:datetime --date-format unix
for number in 45351 1709211900 1709211900000 20240229130500; do
    refused "d:datetime\n$number\n" --date-format
done
refused 'd:datetime\n01/02/2024\n' 'dmy or mdy'
if [ -f /usr/share/zoneinfo/right/UTC ]; then # a zone that counts leap seconds
    TZ=right/UTC gives 'd:datetime\n1709211900000000\n' "$(day 02-29T13:05:00)"
fi

# ---- the report, standard input, and fields that exist
printf 'id,zip\n1,90210\n' >f
run 0 record load db a f --dry-run
prints out.txt 'format     CSV
encoding   UTF-8
separator  ,
field      id: int
field      zip: int
records    1'
run 0 record load db a f
printf 'id,zip\nA-1,01234\n' >f
run 0 record load db b f
run 0 record get db b 1
prints out.txt '{"$id":1,"id":"A-1","zip":"01234"}'
printf '{"zip":"01234"}' >in.txt
run 1 record load db a
says err.txt 'would lose its leading zero'
printf 'zip\n01234\n' >in.txt
run 1 record load db a --csv
says err.txt 'would lose its leading zero'
printf 'stock,note\n9, x \n' >in.txt
run 1 record load db c --create
says err.txt --csv
run 0 record load db c --create --csv
run 0 record get db c 1
prints out.txt '{"$id":1,"stock":9,"note":" x "}'
run 2 record load db c --type a:int --type b:int

printf 'a\t1\n\t\nb\t2\t3\n' >in.txt
run 0 load db pairs --create
prints out.txt 2
says err.txt 'line 3 has a second tab'

# input_gives TEXT RECORDS OPTION... -- the same as gives, on standard input
input_gives() {
    printf "$1" >in.txt
    rm -rf script
    run 0 record load script c --create "${@:3}"
    cp err.txt notes.txt
    run 0 record dump script c
    [ "$(sed -E 's/"\$id":[0-9]+,?//' out.txt | tr -d '\n')" = "$2" ] || fault "$1: $(cat out.txt)"
}

# CSV gives the same table whether it is named, piped with -, or piped without a file argument.
printf 'name,amount\nAda,9\nDan,10\nEve,120\n' >f
for source in f - ''; do
    rm -rf sales
    "$kiln" record load sales sales ${source:+"$source"} --csv --create < <(cat f) >out.txt 2>err.txt
    run 0 sql sales 'SELECT max(amount) AS most, sum(amount > 50) AS large FROM sales'
    prints out.txt '{"most":120,"large":1}'
done
printf 'cmd\na|b|c\nd|e|f\n' >in.txt
run 1 record load db commands --csv --create
says err.txt 'may be the header'
input_gives 'cmd\na|b|c\nd|e|f\n' '{"cmd":"a|b|c"}{"cmd":"d|e|f"}' --csv --skip 0
input_gives 'Stock\n\na;b\nx;y\n' '{"a":"x","b":"y"}' --csv
input_gives '{"a":1}{"a":2.5}' '{"a":1}{"a":2.5}'
input_gives '{"a":[1,2],"b":[3,4]}' '{"a":[1,2],"b":[3,4]}' # a record, and not a table
input_gives '{"d":{"$datetime":5}}' '{"d":{"$datetime":"1970-01-01T00:00:00.000005Z"}}' \
    --date-format unix-us

# ---- dumps: one without types keeps its cells, and a large record needs no option
printf '$id,a,b,c,d,e,f,g,h,i\r\n1,1.10," 12",2024-02-29,TRUE,-0,"",7,true,2024-02-29T00:00:00Z\r\n' >f
printf '2,1,1,,,1,1,8,false,\r\n' >>f
run 0 record load dumps c f
says err.txt 'dump it with --types'
says err.txt 'g: int'
says err.txt 'i: datetime'
run 0 record dump dumps c --csv
cmp -s f out.txt || fault "a dump has changed: $(cat out.txt)"
gives '$id,a,b,a\n1,x,y,\n2,x,y,z\n' '{"a":"x","b":"y"}{"a":["x","z"],"b":"y"}'
large() { printf "$1"; head -c 65M /dev/zero | tr '\0' x; printf "$2"; }
large '{"$id":1,"a":"' '"}\n' | "$kiln" record load none c - --dry-run >out.txt 2>err.txt ||
    fault "$(cat err.txt)"

# ---- a type that changes late: a file is read right, and a pipe in batches widens its field
late() { echo n,pad; yes "1,$(printf '%0999d' 0)" | head -n 18000; echo 1.5,x; }
late >f
run 0 record load late c f --dry-run
says out.txt 'n: double'
late | "$kiln" record load late c - --batch 100000 2>err.txt >out.txt || fault "$(cat err.txt)"
says err.txt "'n' was inferred as int, and is widened to double"
run 0 record get late c 18000 18001
says out.txt '"n":1.0,'
says out.txt '"n":1.5,'
late | "$kiln" record load none c - --type n:int --dry-run 2>err.txt >out.txt &&
    fault "a late 1.5 became an int"
says err.txt "0 records are committed: line 18002, column 1: field 'n' is of type int"

# ---- input without end is refused at the limit
endless() { printf "$1"; tr '\0' x </dev/zero; }
endless '{"a":"' | "$kiln" record load db c --max-record 1M 2>err.txt && fault "no limit for JSON"
says err.txt 'line 1, column 1: the record is longer than the limit of 1.00 MiB (--max-record)'
endless 'a,b\n"' | "$kiln" record load db c - --max-record 1M 2>err.txt && fault "no limit for CSV"
says err.txt 'line 2, column 1: the record is longer than the limit'

exit $((faults > 0))
