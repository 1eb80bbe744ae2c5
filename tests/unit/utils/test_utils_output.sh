#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The output of record dump and index search, and one field name with two types in the commands.
# shellcheck disable=SC2016 # $id is a column, not a variable
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

put() {
    run 0 record put db "$1" "$2" --create
}

csv_is() {
    tr -d '\r' <out.txt >csv.txt
    prints csv.txt "$1"
}

put films '{"id":7,"title":"東京物語","tag":["a","b"],"box":{"n":1}}'
put films '{"id":-120,"title":"=1+1"}'
put films '{"id":9,"title":" a\tb"}'
run 0 index define db by_id films id

# ---- fields, limits and forms

run 0 record dump db films --fields 'title,$id,id' --limit 1
prints out.txt '{"$id":1,"title":"東京物語","id":7}'
run 0 record dump db films --limit 0
[ -s out.txt ] && fault "--limit 0 wrote a record"
run 0 index search db by_id --from 0 --fields id,box
prints out.txt $'{"id":7,"box":{"n":1}}\n{"id":9}'
run 0 index search db by_id --from 0 --csv
csv_is $'$id,id,title,tag,tag,box\n1,7,東京物語,a,b,"{""n"":1}"\n3,9," a\tb",,,'
run 0 index search db by_id --keys --csv --limit 2
csv_is $'$id,id\n2,-120\n1,7'
says err.txt 'more results'
run 0 record dump db films --human
prints out.txt '$id    id  title     tag   box
---  ----  --------  ----  -------
  1     7  東京物語  a, b  {"n":1}
  2  -120  =1+1
  3     9   a\tb'
run 1 record dump db films --fields none
says err.txt "there is no field 'none'"
run 2 record dump db films --csv --human
run 2 record dump db films --raw-text
run 2 record dump db films --csv --raw-text --escape-formulas

put long "{\"title\":\"$(printf 'x%.0s' {1..60})\"}"
run 0 record dump db long --human
says out.txt "1  $(printf 'x%.0s' {1..47})…"
run 0 record dump db long --human --fields title
says out.txt "$(printf 'x%.0s' {1..60})"
seq -f '{"id":%g}' 1001 >in.txt
run 0 record load db many --create
run 0 record dump db many --human
[ "$(grep -c '^ *\$id' out.txt)" -eq 2 ] || fault "1001 rows are not two pages"
[ "$(grep -c '[0-9]' out.txt)" -eq 1001 ] || fault "the table lost rows"

# A terminal gets the table, unless --json is given.
on_terminal() {
    python3 -c 'import pty, sys; pty.spawn(sys.argv[1:])' "$kiln" "$@" >out.txt </dev/null
}
on_terminal index search db by_id 9
says out.txt '$id  id  title'
on_terminal record dump db films --json
says out.txt '{"$id":2,'

# ---- formulas

for option in '' --escape-formulas; do
    run 0 index search db by_id --to 0 --csv $option
    csv_is $'$id,id,title\n2,-120,"\'=1+1"'
    [ -s err.txt ] && fault "a guarded formula has a warning"
done
run 0 index search db by_id --to 0 --csv --raw-text
csv_is $'$id,id,title\n2,-120,=1+1'

cat >in.txt <<'END'
{"@at":"=1+1","'=n":"'=1,1","n":-1}
{"@at":" \t+47 22","'=n":"''@x","n":-2}
{"@at":"'","'=n":"'tis","n":-3}
{"@at":"-","'=n":"' -a","n":-4}
END
run 0 record load formulas t --create
run 0 record dump formulas t
mv out.txt stored.txt
copies=0
for options in '' --types '--types --raw-text' --raw-text; do
    copies=$((copies + 1))
    # shellcheck disable=SC2086
    run 0 record dump formulas t --csv $options
    mv out.txt dump.csv
    raw=$(grep -o -e --raw-text <<<"$options")
    [ -z "$raw" ] && grep -qE '(^|,)"?[ \t]*[=+@]' dump.csv && fault "a bare formula with '$options'"
    run 0 record load "copy$copies" t dump.csv ${raw:+"$raw"}
    run 0 record dump "copy$copies" t
    cmp -s stored.txt out.txt || fault "a dump with '$options' did not load back unchanged"
done
printf "comment\n'=1+1\n" >theirs.csv
run 1 record load formulas theirs theirs.csv
run 0 record load formulas theirs theirs.csv --raw-text
run 0 record dump formulas theirs
prints out.txt "{\"\$id\":1,\"comment\":\"'=1+1\"}"

# ---- one name, two types

put codes '{"id":"007","title":"x"}'
run 0 field define db id:int
run 1 record put db films '{"id":"seven"}' --create
run 0 field define db box:bool --container codes
run 1 field define db id:text --container films
says err.txt "already uses the shared field 'id'"
run 0 record patch db codes 1 id=008 box=true
run 0 index define db by_code codes id
run 0 index search db by_code 008 --csv --types
csv_is $'$id,id:text,title:text,box:bool\n1,008,x,true'
run 0 index define db by_title '' title
run 0 index search db by_title --from x --through 東京物語 --csv --fields id
csv_is $'id\n008\n\n7'
run 0 list db
says out.txt 'text, local to codes'
put later '{"added":1.5}'

run 0 export db
cp out.txt in.txt
run 0 import twin --create
run 0 export twin
cmp -s in.txt out.txt || fault "the export of an import differs"
run 0 rescue db rescued
for each in twin rescued; do
    run 0 check "$each"
    run 0 index search "$each" by_code 008
    prints out.txt '{"$id":1,"id":"008","title":"x","box":true}'
done

run 1 field drop db title --container codes
run 0 field rename db id code --container codes
run 0 field drop db box --container codes
run 0 record dump db codes
prints out.txt '{"$id":1,"code":"008","title":"x"}'
run 0 record dump db films --fields id,box --limit 1
prints out.txt '{"id":7,"box":{"n":1}}'

# record put and record load convert numbers alike.
run 0 field define db size:double
run 0 field define db size:double
echo '{"size":[100000000000000000000,123456789012345680000],"id":49}' >in.txt
put sizes "$(cat in.txt)"
run 0 record load db sizes
run 0 record dump db sizes --fields size,id
sort -u out.txt >unique.txt
prints unique.txt '{"size":[100000000000000000000,123456789012345680000],"id":49}'
for changed in '{"size":9007199254740993}' '{"size":"007"}'; do
    echo "$changed" >in.txt
    run 1 record put db sizes "$changed"
    run 1 record load db sizes
done

# Exports of both formats are read.
for version in 1 2; do
    cp "$KILN_SRC/tests/golden/exports/version$version" in.txt
    run 0 import "golden$version" --create
    run 0 index search "golden$version" by_id 7
    prints out.txt '{"$id":1,"id":7,"box":{"n":1.5}}'
    exports_alike "golden$version"
done
run 0 record dump golden2 codes
prints out.txt '{"$id":1,"id":"007"}'

[ "$faults" -eq 0 ]
