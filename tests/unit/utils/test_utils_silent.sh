#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The kiln command does what it was told or says that it has not, and never takes a part for all.
set -u
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# has VALUE -- of the key k
has() {
    run 0 get db c k
    prints out.txt "$1"
}

# ---- a word that only begins like -h is no call for help
run 0 put db c k whole --create
run 2 put db c k -hello
run 2 delete db c -hat
run 0 put db c k -h
says out.txt usage
has whole

# ---- options stand anywhere, whatever the environment says
printf 'of the file' >value.txt
POSIXLY_CORRECT=1 run 0 put db c k --file=value.txt
has 'of the file'
POSIXLY_CORRECT=1 run 0 put db --create c -- k --file
has --file

# ---- the last line of a dump that is cut replaces no value, also where a batch ends with it
run 0 put db c k whole
printf '#kiln dump 1 escaped\na\t1\nk\twh' >in.txt
run 1 load db c --batch 1
says err.txt 'line 3: the dump is truncated'
says err.txt '1 lines are committed'
has whole

# ---- nor does the line at which a dump has failed
{ head -c 100000 /dev/zero && printf 'a place for damage' && head -c 100000 /dev/zero; } >large.bin
run 0 put damaged c k --create --file large.bin
place=$(grep -abo 'for damage' damaged/data.kdb | cut -d: -f1)
printf X | dd of=damaged/data.kdb bs=1 seek="$place" conv=notrunc status=none
run 0 put db c k whole
run 1 dump damaged c
cp out.txt in.txt
run 1 load db c --batch 1
has whole

# ---- a standard input that is closed is not an empty one
run 0 put db c k whole
for words in 'put db c k --file -' 'load db c' 'record load db r --create' 'shell db'; do
    # shellcheck disable=SC2086 # words on purpose
    "$kiln" $words <&- >out.txt 2>err.txt && fault "kiln $words succeeds without an input"
    says err.txt 'Bad file descriptor'
done
has whole
"$kiln" put db c k other <&- || fault "a command that reads nothing wants an input"

# ---- a command that fails only at its answer says that its change is made
"$kiln" export db >db.export
: >empty.txt
for words in 'delete db c --prefix a <empty.txt' 'load db c <empty.txt' 'import new --create <db.export' \
    'record put db r {} --create <empty.txt' 'record load db r <empty.txt'; do
    # shellcheck disable=SC2086
    "$kiln" ${words% <*} <"${words#*<}" >/dev/full 2>err.txt && fault "kiln $words succeeds"
    prints <(sed 's/^[^:]*: //' err.txt) \
        'the change was applied, but its result is lost: standard output: No space left on device'
done

[ "$faults" -eq 0 ]
