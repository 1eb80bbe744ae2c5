#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln scan, count, delete of a range, and kiln collection.
set -u
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# keys WANTED OPTION... -- scan gives these keys, and count their number
keys() {
    local wanted=$1
    shift
    run 0 scan db c --keys "$@"
    [ "$(paste -sd ' ' out.txt)" = "$wanted" ] || fault "scan $*: $(paste -sd ' ' out.txt), not $wanted"
    run 0 count db c "$@"
    prints out.txt "$(wc -w <<<"$wanted")"
}

printf 'a\t1\nab\t2\nac\tx\\ty\nb\t\nc\t\\xff\n' >in.txt
run 0 load db c --create
seq -w 3000 | sed 's/.*/&\t&/' >in.txt
run 0 load db many --create
cp in.txt many.txt
: >in.txt

# ---- ranges
keys 'a ab ac b c'
keys 'ab ac' --from aa --to b
keys 'a ab ac' --prefix a
keys 'ab' --prefix a --from ab --to ac
keys 'b' --prefix b --from a --to z
keys '' --prefix c --to b
keys '' --to ''
keys '6162 6163' --hex --prefix 61 --from 6100
keys '' --hex --prefix ff
run 2 scan db c --from b --to a
run 2 scan db c --hex --from 6
run 2 count db c --prefix "$(printf '%01025d' 0)"
run 2 scan db c --limit -1
run 1 scan db nothing

# ---- what scan writes
run 0 scan db c --reverse --limit 2 --to b
prints out.txt $'ac\tx\\ty\nab\t2'
run 0 scan db c --limit 0
[ -s out.txt ] && fault "a limit of 0 gives something"
run 0 scan db c --json --from ac
prints out.txt '{"key":"ac","value":"x\ty"}
{"key":"b","value":""}
{"key":"c","value":{"$bytes":"ff"}}'
run 0 scan db c --json --hex --keys --from 63
prints out.txt '{"key":"63"}'
run 0 get db c ac --json
prints out.txt '{"key":"ac","value":"x\ty"}'
run 1 get db c ad --json
says err.txt "no such key"
run 2 get db c ac --json --raw
run 0 version --json
says out.txt '"version"'
run 0 scan db many
cmp -s out.txt many.txt || fault "scan does not give what was loaded"
run 0 scan db many --reverse --limit 2.5k
tac many.txt | head -2500 | cmp -s - out.txt || fault "scan backwards over several batches"
head -c 700000 /dev/zero | tr '\0' v >large.txt
run 0 put db c bb --file large.txt
run 0 scan db c --prefix b
{ printf 'b\t\nbb\t'; cat large.txt; echo; } | cmp -s - out.txt || fault "scan of a large value"
run 0 count db many --estimate
prints out.txt 3000

# ---- delete
run 2 delete db c
run 2 delete db c a --prefix a
run 2 delete db c --prefix ''
run 2 delete db c --from ''
run 0 delete db c --prefix b
prints out.txt 2
run 0 delete db c --from x
prints out.txt 0
keys 'a ab ac c'
run 0 delete db many --from 0011 --to 2991
prints out.txt 2980

# ---- a large range is counted outside the writer lock
awk 'BEGIN { for (i = 0; i < 200000; i++) printf "%06d\t%0100d\n", i, i }' >wide.txt
"$kiln" load wide c --create <wide.txt >out.txt || fault "the load of wide failed"
run 0 delete wide c --to 040000
prints out.txt 40000
run 0 count wide c
prints out.txt 160000
printf '%s\n' begin 'delete c --to 040100' 'delete c --to 140000' 'delete c --from 150000 --json' \
    'count c' abort | "$kiln" shell wide >out.txt 2>&1
[ "$(tr -d ' \n' <out.txt)" = '100notcounted{"count":null}10000' ] || fault "the shell: $(cat out.txt)"
# Every key that another process puts meanwhile is either counted or still there.
for ((i = 0; i < 1500; i++)); do echo "put c 000000-$i v"; done | "$kiln" shell wide >shell.txt 2>&1 &
writer=$!
deleted=0
for bound in 070000 100000 130000 160000 190000; do
    run 0 delete wide c --to "$bound"
    deleted=$((deleted + $(cat out.txt)))
done
wait "$writer" || fault "the other writer: $(head -c 400 shell.txt)"
run 0 count wide c
prints out.txt $((161500 - deleted))
run 0 check wide

# ---- whole collections
run 1 collection rename db c many
run 1 collection rename db c ''
run 0 collection rename db c d
run 1 count db c
run 0 collection clear db many
run 0 count db many
prints out.txt 0
run 0 collection drop db many
run 1 collection drop db many
run 0 get db d ab
prints out.txt 2
run 0 check db

exit $((faults > 0))
