#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The kiln command on live definitions: builds in the background, renames, the drop of a field.
# shellcheck disable=SC2016
set -u
. "$KILN_SRC/tests/unit/utils_testing.sh"
tab=$'\t'

seq 1000 | awk '{ printf "{\"n\":%d,\"half\":%d,\"note\":\"x\"}\n", $1, $1 / 2 }' >in.txt
run 0 record load db rows --create
: >in.txt

# ---- a build rests, goes on, and ends
run 0 index define db by_n rows n --unique --background
run 0 index status db by_n
prints out.txt "by_n${tab}building${tab}0 of 1000 records"
run 0 index suspend db by_n
run 1 index wait db by_n
says err.txt "is suspended"
run 0 index status db --json
says out.txt '"name":"by_n","state":"suspended","records_done":0,"records_total":1000'
run 0 index resume db by_n
run 0 index wait db by_n --progress
says err.txt "100 % of 1000 records"
run 1 index suspend db by_n
run 1 index status db absent

# ---- one fails, says why, and stays unfinished in a copy
run 0 index define db by_half rows half --unique --background
run 1 index wait db by_half
says err.txt "records 2 and 3 have the same values"
run 0 index status db
says out.txt "by_half${tab}failed${tab}index 'by_half' is unique"
says out.txt "by_n${tab}ready"
run 0 export db
mv out.txt in.txt
run 0 import copy --create
: >in.txt
run 0 index status copy
says out.txt "by_half${tab}building"
says out.txt "tasks left: 1"
run 0 index drop db by_half

# ---- renames, and the drop of a field
run 0 index rename db by_n by_number
run 0 field rename db n number
run 1 field rename db half note
run 0 container rename db rows lines
run 1 field drop db number
says err.txt "index 'by_number' uses field 'number'"
run 0 field drop db note --background
run 0 record get db lines 3
prints out.txt '{"$id":3,"number":3,"half":1}'
run 0 index status db
says out.txt "tasks left: 1"
run 0 index wait db
run 0 field drop db half
run 0 index status db
prints out.txt "by_number${tab}ready"
run 0 check db

[ "$faults" -eq 0 ]
