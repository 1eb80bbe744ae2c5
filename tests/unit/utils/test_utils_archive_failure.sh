#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# A program's archive fails: kiln stat and kiln backup show the cause while the program runs, and
# stop showing it once the segments are archived.
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"
[ -z "${KILN_SANITIZE:-}" ] || { echo "skipped: Python cannot load a sanitized library"; exit 77; }
export PYTHONPATH=$KILN_SRC/bindings/python PYTHONDONTWRITEBYTECODE=1
export KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so

# For each line of its input, the program tries to archive and prints the outcome.
program='
import sys, kiln
with kiln.open("db", archive_dir="vault/archive") as db:
    for line in sys.stdin:
        try:
            db.archive_now()
            print("archived", flush=True)
        except kiln.Error:
            print("failed", flush=True)
'
start() {
    rm -f requests outcomes
    mkfifo requests outcomes
    python3 -c "$program" <requests >outcomes &
    writer=$!
    exec 3>requests 4<outcomes
}

archive() {
    local outcome=
    echo >&3
    read -r outcome <&4
    [ "$outcome" = "$1" ] || fault "archiving: \"$outcome\", not \"$1\""
}

stop() {
    exec 3>&- 4<&-
    wait "$writer" || fault "the program has failed"
}

# stat_until TEXT -- the program publishes its status periodically
stat_until() {
    for _ in $(seq 600); do
        run 0 stat db --json
        grep -qF -e "$1" out.txt && return
        sleep 0.1
    done
    says out.txt "$1"
}

touch vault # a file where a directory should be
start
archive failed
archive failed
stat_until "mkdir of $PWD/vault/archive failed"
run 0 stat db --human
says out.txt "the last attempt failed: "
run 0 backup db running.backup
says err.txt "warning: archiving is failing"
says err.txt "Not a directory"
run 0 restore restored running.backup # it is complete without the archive
run 0 check restored
stop

run 0 stat db --json
says out.txt '"archive_waiting": 2'
run 0 stat db --human
says out.txt "segments waiting: 2"
run 0 backup db closed.backup
says err.txt "warning: 2 log segments are waiting to be archived"

rm vault
mkdir vault
start
archive archived
stat_until '"archive_waiting": 0'
run 0 backup db repaired.backup
[ ! -s err.txt ] || fault "a warning after the repair: $(cat err.txt)"
stop
run 0 backup db repaired_and_closed.backup
[ ! -s err.txt ] || fault "a warning after the repair and a close: $(cat err.txt)"
run 0 backup verify running.backup --archive vault/archive
[ "$faults" -eq 0 ]
