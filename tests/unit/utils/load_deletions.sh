# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# A load fails, its records are deleted, and the command is repeated.  Sourced by the tests of
# directories and of clusters, which set $kiln.  The files have the numbers from 1 to 20, and
# other records are negative.
# shellcheck disable=SC2154

sql() { "$kiln" sql "$database" "$1" --json; }
others() { echo "INSERT INTO $table(n) VALUES $(seq -s, -f '(-%g)' "$1")"; }
load() { "$kiln" record load "$database" "$table" "${inputs[@]}" --batch 4 "$@" 2>load.log; }
is_refused() { ! load && grep -q 'may have been deleted.*--allow-changes.*--restart' load.log; }

# loads COUNT [OPTION] -- it stores so many records, and each number is then there once
loads() {
    [ "$(load "${@:2}")" = "$1" ] &&
        [ "$(sql "SELECT count(*) a, count(DISTINCT n) b FROM $table WHERE n > 0")" = '{"a":20,"b":20}' ]
}

# stops FIRST BAD -- the load fails at a number of its last file, which is then corrected
stops() {
    { echo n && seq "$1" 20; } | sed "s/^$2\$/99/" >last.csv
    ! load && grep -q CHECK load.log && touch -r last.csv stopped.csv && sed -i "s/99/$2/" last.csv
}

# stopped TABLE [FILE] -- a new table with one other record and 12 of a load.  FILE has the first 5.
stopped() {
    table=$1 inputs=("${@:2}" last.csv)
    sql "CREATE TABLE $table(n INTEGER CHECK (n < 99))" && sql "$(others 1)" && stops $(($# > 1 ? 6 : 1)) 13
}

all_deleted() { stopped all_deleted && sql "DELETE FROM $table WHERE n > 0" && loads 20; }
none_deleted() { stopped none_deleted && stops 1 17 && loads 4; }

# Changes of other writers, which a count alone would misread.  The file's time stays, as after a kill.
others_write() {
    stopped updated && sql "ALTER TABLE $table ADD z INTEGER DEFAULT 5" && sql "UPDATE $table SET z = 6" && loads 8 &&
        stopped grown && sql "$(others 30)" && loads 8 &&
        stopped refilled && touch -r stopped.csv last.csv && sql "DELETE FROM $table WHERE n > 0" &&
        sql "$(others 30)" && { loads 20 || { is_refused && loads 20 --restart; }; } &&
        table=shrunk && sql "CREATE TABLE $table(n INTEGER CHECK (n < 99))" && sql "$(others 12)" && stops 1 13 &&
        sql "DELETE FROM $table WHERE n < 0" && loads 8
}

# The load stops in its first batch, or has only ids below the highest.  Others make up the count.
hidden_deleted() {
    table=first_batch inputs=(last.csv)
    sql "CREATE TABLE $table(n INTEGER CHECK (n < 99))" && stops 1 3 && hides || return
    table=low_ids
    sql "CREATE TABLE $table(n INTEGER PRIMARY KEY CHECK (n <> 99))" && sql "INSERT INTO $table VALUES (500)" &&
        stops 1 13 && sql "DELETE FROM $table WHERE n = 500" && sql "$(others 1)" && hides
}
hides() {
    touch -r stopped.csv last.csv && sql "DELETE FROM $table WHERE n > 0" &&
        sql "INSERT INTO $table(n) VALUES $(seq -s, -f '(-%g)' 101 130)" &&
        { loads 20 || { is_refused && loads 20 --restart; }; }
}

two_runs_deleted() {
    stopped two_runs && stops 1 17 && sql "DELETE FROM $table WHERE n > 12" && is_refused &&
        sql "DELETE FROM $table WHERE n > 0" && loads 20
}

some_deleted() {
    stopped some_deleted && sql "DELETE FROM $table WHERE n IN (1, 2, 3, 4)" && is_refused && is_refused &&
        [ "$(load --allow-changes)" = 8 ]
}

# A cluster may be unable to tell this from the deletion of another record.  It then reports the count.
one_deleted() {
    stopped one_deleted && sql "DELETE FROM $table WHERE n = 5" &&
        { is_refused || { [[ $database = kiln:* ]] && grep -q 'count is 1 lower' load.log; }; }
}

files_deleted() {
    { echo n && seq 5; } >first.csv
    stopped files_deleted first.csv && sql "DELETE FROM $table WHERE n > 5" && is_refused &&
        sql "DELETE FROM $table WHERE n > 0" && loads 20 &&
        sql "DELETE FROM $table WHERE n > 5" && [ "$(load)" = 0 ] # a finished load stays finished
}

table_recreated() {
    stopped recreated && sql "DROP TABLE $table" && sql "CREATE TABLE $table(n INTEGER)" &&
        sql "$(others 30)" && { loads 20 || { is_refused && loads 20 --restart; }; }
}

# In a container, with records that replace by their ids.
ids_deleted() {
    table=ids_deleted inputs=(ids.jsonl --type n:int --replace)
    # shellcheck disable=SC2016 # $id is a key
    seq 20 | sed 's/.*/{"$id":&,"n":&}/; s/13}/1.5}/' >ids.jsonl
    ! load && sed -i 's/1\.5/13/' ids.jsonl && sql "DELETE FROM $table WHERE n = 5" && loads 20
}

# deletions_try DATABASE
deletions_try() {
    local case
    database=$1
    for case in {all,none,hidden,two_runs,some,one,files,ids}_deleted table_recreated others_write; do
        "$case" || { echo "$case: $(cat load.log)"; return 1; }
    done
}
