#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln record load: what the same command does after an error, a change of its files, or its end.
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# rows FIRST LAST -- a file; the text of a row has a line end
rows() { echo n,t; seq "$1" "$2" | sed 's/.*/&,"a\nb"/'; }

# holds COUNT [DATABASE [CONTAINER]] -- the numbers from 1 to COUNT, once each
holds() {
    local got
    got=$("$kiln" sql "${2:-db}" "SELECT count(*) AS a, count(DISTINCT n) AS b, max(n) AS c FROM ${3:-c}" --json)
    [ "$got" = "{\"a\":$1,\"b\":$1,\"c\":$1}" ] || fault "line ${BASH_LINENO[0]}: $got, not $1"
}

# fails WORDS ARGUMENT... -- a load into db, whose last line says so
fails() {
    "$kiln" record load db c "${@:2}" >out.txt 2>all.txt && fault "line ${BASH_LINENO[0]}: it loads"
    tail -n 1 all.txt >err.txt
    says err.txt "$1"
}

# Leave an unfinished load: a.csv and six rows of b.csv.  A trigger stops it, and no input is bad.
interrupt() {
    rm -rf db in
    mkdir in
    rows 1 10 >in/a.csv
    rows 11 20 >in/b.csv
    rows 21 30 >in/c.csv
    run 0 sql db --create "CREATE TABLE c(n INTEGER, t TEXT);
        CREATE TRIGGER stop BEFORE INSERT ON c WHEN new.n = 19 BEGIN SELECT RAISE(ABORT, 'no'); END"
    fails 'in/b.csv: 16 records are committed: line 18' in --batch 4
    run 0 sql db 'DROP TRIGGER stop'
    holds 16
}

# ---- the same command continues, and after the end it stores nothing
interrupt
run 0 record load db c in
prints out.txt 14
says err.txt 'continuing after 16 records; 1 of 3 files are already loaded'
holds 30
run 0 record load db c in
prints out.txt 0
says err.txt 'all files are already loaded, with 30 records; --restart'
run 0 record load db c in --null NA
says err.txt 'was loaded with other options'
run 0 record load db c "$PWD/in/c.csv" in/../in/a.csv
holds 30

# ---- a table has its columns in another order than the corrected file
run 0 sql turned --create 'CREATE TABLE c(t TEXT, n INTEGER CHECK (n < 99))'
rows 1 20 | sed 's/^13,/99,/' >turned.csv
"$kiln" record load turned c turned.csv --batch 4 >out.txt 2>err.txt
rows 1 20 >turned.csv
run 0 record load turned c turned.csv --batch 4
holds 20 turned
run 0 record get turned c 20
says out.txt '"n":20}'

# ---- another load converts a column between two batches
seq 3000 | sed 's/$/,2025-01-30/; 1i n,day' >dates.csv
printf 'n,day\n3001,unknown\n' >vague.csv
"$kiln" record load both c dates.csv --batch 1 >first.txt 2>&1 &
for _ in $(seq 1000); do
    "$kiln" record get both c 1 >/dev/null 2>&1 && break
    sleep 0.01
done
run 0 record load both c vague.csv
wait $! || fault "the overtaken load: $(cat first.txt)"
holds 3001 both
run 0 record dump both c
[ "$(grep -c '"day":"2025-01-30"' out.txt)" = 3000 ] || fault "a load has kept the former type"

# ---- the marks are not listed or exported, and travel with a backup
run 0 list db
grep -q loads out.txt && fault "the marks are listed: $(cat out.txt)"
run 0 export db
grep -aq kiln.loads out.txt && fault "the marks are exported"
says err.txt 'omits the list of loaded files'
run 0 export turned # a single file is stored again in any case
[ -s err.txt ] && fault "the export warns: $(cat err.txt)"
run 0 check db
interrupt
run 0 backup db saved
run 0 restore restored saved
run 0 record load restored c in
holds 30 restored

# ---- a user's own collection of that name is listed and exported, and no load changes it
run 0 put own kiln.loads tonnes 12 --create
run 0 list own
says out.txt kiln.loads
"$kiln" export own | grep -aq kiln.loads || fault "the user's collection is not exported"
"$kiln" record load own c in >out.txt 2>err.txt && fault "marks are added to the user's collection"
says err.txt 'drop or rename that collection'
run 0 record load own c in/a.csv

# ---- added, touched, moved and copied files
rows 31 35 >in/0.csv
touch in/a.csv in/b.csv
echo >>in/c.csv
run 0 record load db c in
says err.txt 'in/c.csv has changed before any of its records was stored'
says err.txt '1 of the files is new'
holds 35
mv in moved
run 0 record load db c moved
cp -r moved in
rm -r moved
run 0 record load db c in
mv in/a.csv in/renamed.csv
run 0 record load db c in
holds 35
mkdir next
{ rows 36 45; echo; } >next/c.csv # the name and the size of a file that is gone
rm in/c.csv
run 0 record load db c next
holds 45

# ---- files that are compressed or uncompressed after their load
interrupt
gzip in/a.csv in/b.csv
run 0 record load db c in
holds 30
gunzip in/a.csv.gz
mkdir in/old
gzip <in/c.csv >in/old/c.csv.gz
rm in/c.csv
run 0 record load db c in
prints out.txt 0
rows 31 40 | gzip >in/a.csv.gz # only the name of a file that is gone
rm in/a.csv
run 0 record load db c in
holds 40

# ---- changed files
interrupt
sed -i 's/^3,/4,/' in/a.csv
fails 'in/a.csv: 16 records are committed: the file or the options have changed' in
rows 1 10 >in/a.csv
rows 31 32 | sed 1d >>in/a.csv
fails 'in/a.csv: ' in
says err.txt 'has changed since 10 of its records were stored'
holds 16
run 0 record load db c in --allow-changes
holds 32
cp -p in/c.csv before
sed 's/^25,/52,/' before >in/c.csv
touch -r before in/c.csv
fails 'in/c.csv: ' in
holds 32

# ---- a file with an error may be corrected after its stored records, or left out
interrupt
sed -i 's/^19,.*/19,"longer/' in/b.csv
run 0 record load db c in
holds 30
interrupt
sed -i 's/^11,.*/11,"longer/' in/b.csv
fails 'its first 6 records are not those that are stored' in
holds 16
rm in/b.csv
run 0 record load db c in
says err.txt 'b.csv is missing; 6 of its records are stored'

# ---- records that were stored before their field was widened still match their file
rm -rf db
rows 1 5 >first.csv
rows 6 7 >second.csv
run 0 record load db c first.csv second.csv
printf 'n,t\n7.5,x\n' >third.csv
run 0 record load db c first.csv second.csv third.csv
says err.txt "third.csv: the stored values of 'n' are converted from int to double"
echo >>first.csv
run 0 record load db c first.csv second.csv third.csv --allow-changes
prints out.txt 0

# ---- an unfinished file that is loaded alone is continued, and then counts as loaded
interrupt
run 0 record load db c in/b.csv
prints out.txt 4
run 0 record load db c in/c.csv
run 0 record load db c in
holds 30
run 0 record load db c in/b.csv
prints out.txt 0
run 0 record load db c in/b.csv --restart
prints out.txt 10

# ---- a long survey is kept although a later file is malformed
rm -rf db
mkdir wide
{ seq -f 'column %g' -s, 400; seq -s, 400; } >wide/z.csv
for i in $(seq 200); do cp wide/z.csv "wide/$i.csv"; done
seq -s, 401 >>wide/z.csv
fails 'wide/z.csv: 0 records are committed: line 3' wide
cp wide/1.csv wide/z.csv
run 0 record load db c wide --progress
prints out.txt 201
surveyed=$(tr '\r' '\n' <err.txt | sed -n 's/^checking.*, \([0-9]*\) of 201 files.*/\1/p' | head -n 1)
[ "$surveyed" -gt 50 ] || fault "the second survey starts after $surveyed files"

# ---- a missing file
interrupt
mv in/c.csv .
fails 'c.csv: the file belongs to the unfinished load and is missing' in
rm in/a.csv
run 0 record load db c in --allow-changes
says err.txt 'a.csv is missing; all 10 of its records are stored'
holds 20

# ---- other options must give the same first records
interrupt
fails 'in/b.csv: 16 records are committed: the file or the options' in --null 12
run 0 record load db c in --null NA
holds 30

# ---- starting over
interrupt
run 0 sql db 'DELETE FROM c'
run 0 record load db c in
says err.txt 'starts over'
holds 30
run 0 sql db 'DROP TABLE c'
run 0 record load db c in/a.csv
run 0 record load db c in/b.csv in/c.csv
holds 30
run 0 sql db 'DELETE FROM c'
run 0 record load db c in/a.csv
run 0 record load db c in/b.csv in/c.csv
holds 30
run 0 sql db 'DELETE FROM c WHERE n > 20'
run 0 record load db c 'in/c.*' --restart
holds 30
run 0 sql db 'ALTER TABLE c RENAME TO d'
run 0 record load db d in/b.csv in/c.csv
holds 30 db d
run 0 record load db c in
holds 30

# ---- a migration rebuilds the table, and the files stay loaded
rebuild() { # KEY CONDITION
    run 0 sql db "CREATE TABLE new(id INTEGER PRIMARY KEY, n INTEGER, t TEXT);
        INSERT INTO new SELECT $1, n, t FROM c WHERE $2; DROP TABLE c; ALTER TABLE new RENAME TO c"
}
rebuild 'n + 1000' true
run 0 record load db neighbour in/a.csv
rows 31 35 >in/d.csv
fails 'the container was replaced' in
run 0 record load db c in --allow-changes
holds 35
rebuild n 'n <= 29'
rows 30 30 >later.csv
run 0 record load db c later.csv
fails '--allow-changes' in
run 0 record load db c in --allow-changes
run 0 record load db c in
holds 30
run 0 sql db "DROP TABLE c; CREATE TABLE c(n INTEGER, t TEXT); INSERT INTO c VALUES (36, 'seed')"
run 0 record load db c in
says err.txt 'has few of the records'
run 0 count db c
prints out.txt 36
rebuild n 'n <= 10'
run 0 record load db c in/b.csv in/c.csv --restart
holds 30
rebuild n false
run 0 record load db c in
holds 35
interrupt
rebuild n true
fails 'the container was replaced' in
run 0 record load db c in --allow-changes
holds 30

# ---- one file in batches continues too, but a second load stores it again
for form in csv jsonl; do
    rm -rf db
    one() { if [ $form = csv ]; then rows 1 20; else seq 20 | sed 's/.*/{"n":&}/'; fi; }
    one | sed 's/^15,/1.5,/; s/:15}/:1.5}/' >one.$form
    fails '12 records are committed' one.$form --batch 4 --type n:int
    says err.txt 'repeat the command'
    fails '12 records are committed' one.$form --batch 4 --type n:int
    one >one.$form
    run 0 record load db c one.$form --batch 4 --type n:int
    holds 20
    run 0 record load db c one.$form --batch 4 --type n:int
    prints out.txt 0
    run 0 record load db c one.$form --batch 4 --type n:int --restart
    prints out.txt 20
done
# After an error, a file of the same name that has only the remaining rows is a new one.
rm -rf db
rows 1 20 | sed 's/^15,/1.5,/' >one.csv
fails '12 records are committed' one.csv --batch 4 --type n:int
rows 13 20 >one.csv
run 0 record load db c one.csv --batch 4
holds 20

# ---- records that are deleted before the command is repeated
# shellcheck source=tests/unit/utils/load_deletions.sh
. "$KILN_SRC/tests/unit/utils/load_deletions.sh"
deletions_try db || fault "deleted records"

# A directory knows the ids of the load's records, so other changes do not matter.
{ stopped neighbours && sql "DELETE FROM $table WHERE n < 0; $(others 20)" && loads 8; } ||
    fault "other records"
{ stopped hidden && sql "$(others 12); DELETE FROM $table WHERE n > 0" && loads 20; } ||
    fault "a deletion that leaves the count"
{ stopped reused && sql "DELETE FROM $table WHERE n > 0;
    INSERT INTO $table(rowid, n) SELECT 2 + key, -1 FROM json_each('[$(seq -s, 13)]')" && is_refused; } ||
    fault "reused ids"

# ---- a stored extent: the database after `stopped golden`
database=extent1 table=golden
for case in 'n < 0:8' 'n > 0:20'; do
    rm -rf extent1 && tar -xzf "$KILN_SRC/tests/golden/extent1/extent1.tar.gz"
    { sql "DELETE FROM golden WHERE ${case%:*}" && loads "${case#*:}" && grep -q 'continuing\|starts over' load.log; } ||
        fault "the golden extent, $case: $(cat load.log)"
done

# ---- files are known by their content
# shellcheck source=tests/unit/utils/load_identities.sh
. "$KILN_SRC/tests/unit/utils/load_identities.sh"
identities_try "$PWD/known" || fault "known files"

# ---- stored marks of a folder that is gone.  It had xaa and a.csv, which are finished.
tar -xzf "$KILN_SRC/tests/golden/marks2/marks2.tar.gz"
mkdir golden
numbers 1 2 >golden/xaa
numbers 3 5 | gzip >golden/a.csv.gz
run 0 record load without_content c golden # by their names and records
prints out.txt 0
mv golden/xaa golden/renamed
run 0 record load without_content c golden # that load has added their content
prints out.txt 0
numbers 6 6 >golden/xab
run 0 record load with_content c golden
holds 6 with_content

# ---- 0.3.0 has loaded this file.  Its digest lacks the literals of integers among fractions
tar -xzf "$KILN_SRC/tests/golden/marks2/grown.tar.gz"
rm golden/*
printf '{"n":%s,"v":%s}\n' 1 1 2 2.5 3 3 >golden/a.jsonl
run 0 record load grown c golden
prints out.txt 0
echo '{"n":4,"v":4}' >>golden/a.jsonl
run 0 record load grown c golden --allow-changes
holds 4 grown

# ---- 0.4.0 has stopped inside x01, which it read under the header of x00
rm -rf golden/* db
tar -xzf "$KILN_SRC/tests/golden/marks2/borrowed.tar.gz"
printf 'k,t\na,b\n' >golden/x00
printf 'c%s,d\n' {1..7} >golden/x01
"$kiln" record load db c golden --skip 0 >out.txt 2>err.txt &&
    fault "a file is continued under another header"
says err.txt 'its first 5 records are not those that are stored'
run 0 record load db c golden --fields k,t
run 0 sql db 'SELECT group_concat(k) AS keys FROM c'
prints out.txt '{"keys":"a,c1,c2,c3,c4,c5,c6,c7"}'

exit $((faults > 0))
