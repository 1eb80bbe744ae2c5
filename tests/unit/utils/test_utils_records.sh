#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The kiln command on records: JSON lines, CSV, definitions, list, export and import.
# shellcheck disable=SC2016
set -u
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# refused WORDS INPUT ARGUMENT... -- the load of INPUT (a format of printf) fails with these words
refused() {
    local words=$1
    printf "$2" >in.txt
    shift 2
    run 1 record load "$@"
    says err.txt "$words"
    : >in.txt
}

# ---- put, get, show, delete
run 1 record put db people '{"name":"Ada"}'
run 0 record put db people --create '{"name":"Ada","born":1815,"tag":["a","b"],"none":null,
    "home":{"city":"London","lat":51.5},"seen":{"$datetime":"1852-11-27T12:00:00.5+01:00"}}'
prints out.txt 1
ada='{"$id":1,"name":"Ada","born":1815,"tag":["a","b"],"none":null,"home":{"city":"London","lat":51.5},'
ada+='"seen":{"$datetime":"1852-11-27T11:00:00.500000Z"}}'
run 0 record get db people 1
prints out.txt "$ada"
run 0 record show db people 1
says out.txt '    lat (double): 51.5'
run 1 record put db people '{"nmae":"Bob"}'
says err.txt "line 1, column 2: there is no field 'nmae'"
run 0 record put db people '{"$id":"18446744073709551615","name":"Bob","seen":"2000-02-29"}'
run 1 record put db people '{"$id":"18446744073709551615"}' --insert
run 0 record put db people '{"$id":7,"name":"x"}'
run 0 record put db people '{"$id":7,"name":"Eve","home":{"lat":3}}'
run 0 record get db people 7
prints out.txt '{"$id":7,"name":"Eve","home":{"lat":3.0}}'
run 1 record delete db people 7 8
run 0 record get db people 7
run 0 record delete db people 18446744073709551615
run 1 record get db people 18446744073709551616
says err.txt 'is not an id'

# ---- definitions and their list
run 2 field define db age
run 0 field define db 'a.b:c:bytes' ok:bool
run 1 field define db new:int ok:int
run 1 index define db by_city people home.city:required
run 1 index define db by_city people home.city:up
run 0 index define db by_city people name:required:desc home.city 'a\.b\:c' --unique
run 0 index define db all '' tag
run 0 container define db empty
run 0 put db plain k v --create
run 0 list db
says out.txt "$(printf '2\tpeople\tcontainer\tlast id 18446744073709551615')"
says out.txt "$(printf -- '-\tseen\tfield\tdatetime')"
grep -q new out.txt && fault "a field of a definition that failed is there"
says out.txt 'unique, of people by name:desc:required, home.city, a\.b\:c'
run 0 list db --human
says out.txt 'KiB  all (of all containers by tag)'
run 0 list db --json
says out.txt '{"path": ["home", "city"], "descending": false, "required": false}'
python3 -m json.tool out.txt >/dev/null || fault "list --json is not JSON"

# ---- JSON lines: errors name their place, and nothing of a load stays but whole batches
refused 'line 3, column 9: this is not JSON' '{"born":1}\n\n{"born":}\n' db empty
refused "line 1, column 22: field 'lat' is of type double" '{"name":"é:","home":{"lat":true}}' db empty
refused "field 'born' is of type int" '{"born":1.5}' db empty
refused "field 'lat' is of type double" '{"lat":9007199254740993}' db empty
refused 'is not a date-time' '{"seen":"2023-02-29"}' db empty
refused 'duplicate object key' '{"born":1,"born":2}' db empty
refused 'a record is a JSON object' '[[]]' db empty
refused 'line 1: ' '{"$id":9,"born":1}' db people
run 0 record dump db empty
[ -s out.txt ] && fault "a load that failed has left records"
refused '2 records are committed: line 4' '{}\n{}\n{}\n{"born":1.5}\n' db empty --batch 2
printf '\xef\xbb\xbf{"born":1}\r\n{"born":"2"}' >in.txt
run 0 record load db empty --progress
prints out.txt 2
says err.txt '100 %'

# ---- CSV
run 2 record dump db people --types
run 2 record dump db people --csv --separator '"'
run 0 record dump db people --csv --fields 'name,tag,tag,$id' --separator ';'
printf 'name;tag;tag;$id\r\nAda;a;b;1\r\nEve;;;7\r\n' | cmp -s - out.txt || fault "CSV: $(cat out.txt)"
"$kiln" record dump db people --csv --types >in.txt
run 0 record load csv.db people --csv --create
run 0 record get csv.db people 1
prints out.txt "${ada/\"none\":null,/}" # CSV has no null
printf '\xef\xbb\xbf"a",n:int\n"x\n""y""",1\r\n\n"",0\n5" disk,-2' >in.txt
run 0 record load csv.db c --csv --create
run 0 record dump csv.db c
prints out.txt '{"$id":1,"a":"x\n\"y\"","n":1}
{"$id":2,"a":"","n":0}
{"$id":3,"a":"5\" disk","n":-2}'
refused "line 3, column 4: field 'n' is of type int: \"z\" is not a whole number" 'a,n\n"\né",z\n' csv.db c --csv
refused 'line 2, column 3: the quotation mark that begins here' 'n,a\n1,"x\n\n' csv.db c --csv
refused 'line 2, column 5: the row has 3 cells' 'n,a\n1,x,y\n' csv.db c --csv
refused 'continues after its closing' 'a\n"x"y\n' csv.db c --csv
refused 'a CR in a cell' 'a\nx\ry\n' csv.db c --csv
refused "line 1, column 3: field 'n' is of type int, not text" 'a,n:text\n' csv.db c --csv
refused 'UTF-8' 'a\n\xff\n' csv.db c --csv
refused 'names the columns is missing' '' csv.db c --csv

# ---- versions and defaults
run 0 container define db notes --create --versions --defaults '{"state":"new"}'
run 0 record put db notes '{}'
run 0 record put db notes '{"$id":1,"$version":1,"born":1}'
run 1 record put db notes '{"$id":1,"$version":1,"born":2}'
says err.txt CONFLICT
run 0 record put db notes '{}'
notes='{"$id":1,"$version":2,"born":1}
{"$id":2,"$version":1,"state":"new"}'
run 0 list db
says out.txt 'last id 2, versions, defaults {"state":"new"}'

# ---- export and import; a value that is too large to be borrowed
head -c 3000000 /dev/urandom >large.bin
run 0 put db plain large --file large.bin
run 0 export db --cache 4M --progress
says err.txt '100 %'
cp out.txt whole.bin
head -c 2000000 whole.bin >in.txt
run 1 import copy --create
says err.txt 'nothing was imported: the export is truncated'
run 0 list copy
[ -s out.txt ] && fault "an import that failed has left something"
cp whole.bin in.txt
run 0 import copy --cache 4M
prints out.txt 10
run 0 record dump copy notes
prints out.txt "$notes"
run 1 import copy
says err.txt EXISTS
run 0 export copy
cmp -s out.txt whole.bin || fault "the export of the copy differs"
run 0 check copy
run 0 get copy plain large --raw
cmp -s out.txt large.bin || fault "the large value differs"
run 1 record put copy people '{"name":"an id that was deleted is not given again"}'
says err.txt NOSPACE
"$kiln" export db >/dev/full 2>err.txt && fault "an export to a full disk succeeds"
says err.txt 'cannot be written'

"$kiln" import copy <. 2>err.txt && fault "an import that cannot be read succeeds"
says err.txt 'cannot be read'
"$kiln" record load db empty <. 2>err.txt && fault "a load that cannot be read succeeds"

# ---- a stream of version 1, which every later version must read
cp "$KILN_SRC/tests/fuzz/corpus/export/whole" in.txt
run 0 import golden --create
run 0 record get golden c 301
says out.txt '"y":{"$bytes":"00ff"}},{"t":[{"$datetime":"1970-01-01T00:00:00Z"},'
says out.txt '"d":{"$double":"NaN:7ff0000000000001"},"s":"new"}]}'

# ---- builds in the background, renames, drops
run 0 index define db late people born:required --background
run 1 index wait db late
says err.txt CONSTRAINT
run 0 list db
says out.txt 'by born:required; failed: '
run 1 index suspend db late
run 0 record put db people '{"$id":7,"name":"Eve","born":1}'
run 0 index resume db late
run 0 index wait db late --progress
run 0 index rename db late early
run 1 field drop db born
run 0 field drop db seen
run 0 field rename db born year
run 0 container rename db notes memos
run 0 record get db memos 1
prints out.txt '{"$id":1,"$version":2,"year":1}'
run 0 list db
says out.txt "$(printf '2\tearly\tindex\tof people by year:required')"
"$kiln" export db >in.txt
run 0 import later --create
run 0 record get later people 1
prints out.txt "$(sed 's/,"seen".*/}/; s/born/year/' <<<"$ada")"
run 0 index drop db all
run 0 container drop db people
run 0 list db
grep -q 'index\|people' out.txt && fault "what was dropped is listed"

exit $((faults > 0))
