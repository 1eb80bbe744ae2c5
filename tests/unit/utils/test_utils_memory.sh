#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Under a limit that the load of a table meets, every way to index or to sort that table works too.
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

rows=400000
(ulimit -v 400000 && "$kiln" version) >/dev/null 2>&1 ||
    { echo "NOT RUN: this build cannot run under a memory limit"; exit 77; }
awk -v rows=$rows 'BEGIN { print "mail,n"
    for (i = 0; i < rows; i++) printf "user%07d@example.com,%d\n", i * 7919 % 400009, i % 1000 }' >users.csv
sed 's/^user/guest/' users.csv >more.csv

holds() {
    run 0 index count "$1" "$2"
    prints out.txt "$3"
}

# indexes DATABASE
indexes() {
    run 0 record load "$1" users users.csv
    run 0 sql "$1" 'CREATE UNIQUE INDEX by_mail ON users(mail)'
    holds "$1" by_mail $rows
    run 0 index define "$1" by_word users mail:words
    run 0 index define "$1" by_n users n
    run 0 sql "$1" 'REINDEX by_mail'
    run 0 sql "$1" "SELECT mail FROM users ORDER BY n DESC, mail DESC LIMIT 1 OFFSET $((rows - 1))"
    prints out.txt '{"mail":"user0000000@example.com"}'
    run 0 record load "$1" users more.csv
    holds "$1" by_mail $((2 * rows))
    run 0 check "$1"
    exit $((faults > 0))
}

(ulimit -d 120000 && indexes data) || fault "under ulimit -d"
exit $((faults > 0))
