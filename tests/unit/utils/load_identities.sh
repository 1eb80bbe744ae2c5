# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# What a load remembers of earlier files: their content and their dialect.  Sourced by the tests of
# directories and of clusters, which set $kiln.  Each case has its own table and folder.
# shellcheck disable=SC2154

numbers() { echo n,t && seq -f '%g,x' "$1" "$2"; }
# stores COUNT ARGUMENT...
stores() { [ "$("$kiln" record load "$database" "$table" "${@:2}" --create 2>"$log")" = "$1" ]; }
declines() { ! "$kiln" record load "$database" "$table" "${@:2}" 2>"$log" && grep -q -e "$1" "$log"; }
noted_first() { sed '/^format /q' "$log" | grep -q "^note: .*$1"; }

single_is_remembered() {
    numbers 1 2 >1.csv && stores 2 ./*.csv && numbers 3 5 >2.csv && stores 3 ./*.csv &&
        stores 0 1.csv && stores 2 1.csv --restart && stores 0 . &&
        numbers 6 9 >3.csv && stores 4 3.csv --batch 3 && stores 0 3.csv --batch 3 && stores 0 .
}

single_is_changed() {
    numbers 1 2 >1.csv && stores 2 1.csv && numbers 3 5 >2.csv && stores 3 2.csv &&
        numbers 11 14 >1.csv && stores 4 . && noted_first '1.csv has been replaced' &&
        numbers 3 7 >2.csv && declines --allow-changes . && stores 2 . --allow-changes && stores 0 .
}

single_is_deleted() {
    numbers 1 2 >1.csv && numbers 3 5 >2.csv && stores 2 1.csv &&
        "$kiln" sql "$database" "DELETE FROM $table" >"$log" 2>&1 && stores 3 2.csv && stores 2 .
}

sql_runs() { "$kiln" sql "$database" "$1" >"$log" 2>&1; }

# Only a directory knows the ids of a file, and loads it again without being asked.
single_is_missed() {
    numbers 1 2 >1.csv && numbers 3 9 >2.csv && stores 2 1.csv && stores 7 2.csv &&
        sql_runs "DELETE FROM $table WHERE n = 9" && stores 0 2.csv &&
        sql_runs "DELETE FROM $table WHERE n > 3" && declines 'has only 3; --restart' 2.csv &&
        stores 0 2.csv --allow-changes && sql_runs "DELETE FROM $table WHERE n = 3" && stores 0 . &&
        if [ -d "$database" ]; then stores 7 2.csv; else stores 7 2.csv --restart; fi &&
        stores 0 2.csv && stores 0 1.csv
}

single_was_incomplete() {
    printf 'n\n1\n2' >1.csv && stores 2 1.csv && printf '\n3' >>1.csv &&
        stores 1 1.csv --allow-changes && printf 'n\n4' >2.csv && stores 1 2.csv &&
        printf '5\n6\n' >>2.csv && declines --restart 2.csv --allow-changes
}

renamed() {
    numbers 1 20000 >part-1f3a.csv && numbers 1 2 >b.csv && stores 20002 . &&
        gzip <part-1f3a.csv >other.gz && rm part-1f3a.csv && stores 0 . &&
        numbers 1 20001 >longer.csv && rm other.gz && stores 20001 . &&
        noted_first 'other.gz is missing; all 20000 .*new files add to them'
}

copied() {
    mkdir year=1 year=2 && numbers 1 2 | tee year=1/a.csv >year=1/b.csv && stores 4 . &&
        cp year=1/a.csv year=1/c.csv && cp year=1/a.csv year=1/f.csv && stores 4 year=1/[cf].csv &&
        cp year=1/a.csv year=1/d.csv && mv year=1/a.csv year=1/e.csv && stores 2 . &&
        mv year=1/b.csv year=2 && stores 2 . && mv year=2 year=3 && stores 2 .
}

rotated() {
    numbers 1 2 >log.1 && numbers 3 5 >log && stores 5 . &&
        mv log.1 log.2 && mv log log.1 && numbers 6 9 >log && stores 4 . && stores 0 .
}

parts_arrive_later() {
    numbers 1 5 | split -l 3 && stores 2 xaa && declines 'header or data' xab &&
        stores 3 xab --fields "$(head -n 1 xaa)"
}

# identities_try DATABASE
identities_try() {
    local table log=$PWD/identities.log
    database=$1
    for table in single_is_{remembered,changed,deleted,missed} single_was_incomplete renamed copied \
        rotated parts_arrive_later; do
        (cd "$(mktemp -d -p .)" && "$table") || { echo "$table: $(cat "$log")"; return 1; }
    done
}
