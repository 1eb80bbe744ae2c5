#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Partial and total indexes: the sample of dictionary format 3, and that of release 0.2.0's indexes.
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# unpack SAMPLE DIRECTORY
unpack() {
    mkdir -p "$2/rfl"
    zcat "$KILN_SRC/tests/golden/$1/data.kdb.gz" >"$2/data.kdb"
    for file in "$KILN_SRC/tests/golden/$1"/*.rfl.gz; do
        zcat "$file" >"$2/rfl/$(basename "$file" .gz)"
    done
}

# holds DATABASE INDEX COUNT
holds() {
    run 0 index count "$1" "$2"
    prints out.txt "$3"
}

# Both samples come from the same statements.  `waiting` is on jobs(due) WHERE state IN ('new',
# 'retry') AND weight > 0.5 AND owner IS NULL.  `mail` is unique, on users(mail) WHERE active.
unpack dict3 sample
unpack partial2 released
run 0 rescue sample rescued
run 0 copy sample copied
run 0 export sample
cp out.txt in.txt
run 0 import imported --create
: >in.txt
for db in sample rescued copied imported released; do
    run 0 record put $db jobs '{"id":6,"state":"new","due":5,"weight":2.5}'
    run 0 sql $db "SELECT group_concat(id) v FROM (SELECT id FROM jobs
                   WHERE state = 'new' AND weight > 1 AND owner IS NULL ORDER BY due)"
    prints out.txt '{"v":"5,6,1"}'
    run 0 sql $db 'SELECT count(*) a, (SELECT count(*) FROM jobs WHERE owner IS NULL) b FROM jobs WHERE due > 0'
    prints out.txt '{"a":5,"b":5}'
    run 1 sql $db "INSERT INTO users VALUES ('a', 1)"
    says err.txt 'UNIQUE constraint failed'
    if [ $db = imported ] || [ $db = released ]; then
        holds $db waiting 5
        run 0 sql $db REINDEX
    fi
    holds $db waiting 3
    holds $db mail 1
    run 0 check $db
done

exit $((faults > 0))
