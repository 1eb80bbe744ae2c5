#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln expire: the setting, its way through copies, a jump of the clock, and the stored formats.
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"
golden=$KILN_SRC/tests/golden

# has DIR COUNT
has() {
    run 0 sql "$1" 'SELECT count(*) FROM sessions' --csv
    [ "$(tail -1 out.txt | tr -d '\r')" = "$2" ] || fault "$1 has $(tail -1 out.txt) records, not $2"
}

# ---- the setting
now=$(date +%s)
{
    seq 20000 | sed "s/.*/{\"at\":$((now - 3 * 86400))}/"
    echo "{\"at\":$((now - 86400))} {\"at\":$((now + 86400))}" | tr ' ' '\n'
} >rows.jsonl
run 0 record load db sessions rows.jsonl --create
run 1 expire db sessions at
says err.txt 'create an index'
run 0 index define db by_at sessions at
run 1 expire db missing at
run 1 expire db sessions missing
for wrong in 'sessions at --off' --off '--after 1d' 'sessions at --after 1.5s' \
    'sessions at --after soon' 'sessions --now' --all 'sessions --off --all'; do
    # shellcheck disable=SC2086
    run 2 expire db $wrong
done
run 0 expire db sessions at --after 2d --background
prints out.txt 'sessions: 20000 due, 0 with an unreadable time'
has db 20002
run 0 expire db --now
has db 2
run 0 list db
says out.txt 'expires 172800 s after at'
run 1 index drop db by_at
says err.txt 'turn expiry off'

# ---- it travels
run 0 export db
mv out.txt db.export
run 0 import imported db.export
run 0 copy db copied
run 0 rescue db rescued
run 0 backup db db.backup
run 0 restore restored db.backup
for db in db imported copied rescued restored; do
    run 0 check $db
    run 0 expire $db
    prints out.txt $'sessions\tat\t172800s'
done
run 0 expire imported sessions at
has imported 1
run 0 expire db sessions --off
run 0 stat db
! grep expiry out.txt || fault "stat still shows expiry"
run 0 index drop db by_at

# ---- times that it cannot read
run 0 sql odd --create "CREATE TABLE sessions(at); CREATE INDEX by_at ON sessions(at);
    CREATE TABLE other(at, CONSTRAINT \"EXPIRE at\"); INSERT INTO sessions VALUES (NULL), (1e9),
    (9e9), (9999999999999), ('16000000000'), ('2020-09-13 12:26:40.5 +0000 UTC'), ('2020-09-13')"
run 0 expire odd sessions at --background
prints out.txt 'sessions: 2 due, 3 with an unreadable time'
says err.txt "cannot read the time of 3 records of 'sessions'"
run 0 expire odd
says err.txt "cannot read the time of 3 records of 'sessions'"

# ---- a restored copy keeps its due records
run 0 backup odd odd.backup
run 0 restore inspected odd.backup
has inspected 7
run 0 expire inspected --off --all
prints out.txt $'sessions\tat\t0s\nother\tat\t0s'
run 0 expire inspected --now
has inspected 7
run 0 expire odd --now
has odd 5

# ---- a database that was last open in 2001, on another machine: one record was due, and one more is now
mkdir -p old/rfl
gunzip <"$golden/expiry1/data.kdb.gz" >old/data.kdb
for segment in "$golden"/expiry1/*.rfl.gz; do
    gunzip -c "$segment" >"old/rfl/$(basename "$segment" .gz)"
done
run 0 export old
mv out.txt old.export
run 0 stat old --human
says out.txt 'behind the system clock'
run 0 expire old --now
has old 2
run 0 expire old sessions
prints out.txt $'sessions\tat\t3600s'
says err.txt --accept-clock
run 0 expire old --accept-clock
has old 1
run 0 stat old --json
says out.txt '"lag_seconds": 0'
for export in "$golden/exports/version6" old.export; do
    rm -rf sample
    run 0 import sample "$export" --create
    run 0 expire sample
    prints out.txt $'sessions\tat\t3600s'
done

[ "$faults" -eq 0 ]
