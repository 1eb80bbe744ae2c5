#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln record load: a value has one type, whichever way it comes in.
# shellcheck disable=SC2016,SC2059
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# loads STATUS COLUMNS TEXT [OPTION...] -- load TEXT, a format of printf, into a new table t
loads() {
    rm -rf db
    [ -z "$2" ] || run 0 sql db "CREATE TABLE t($2)" --create
    printf -- "$3" >f
    "$kiln" record load db t f "${@:4}" >out.txt 2>err.txt
    [ $? -eq "$1" ] || fault "$3 ${*:4}: the exit status is not $1: $(cat err.txt)"
}

# has EXPRESSION VALUES -- the rows of t give these values, as SQL quotes them
has() {
    run 0 sql db "SELECT group_concat(quote($1), ' ') AS v FROM t" --json
    prints out.txt "{\"v\":\"$2\"}"
}

# ---- a declared DECIMAL or DATE column converts as a new one does
loads 0 'a DECIMAL(12,2), d DATE' 'a,d\n"1,234.50",03/25/2024\n99.25,11/02/2023\n"2,000",\n'
has a '1234.5 99.25 2000'
has d "'2024-03-25' '2023-11-02' NULL"
loads 0 'a NUMERIC, d DATE' 'a;d\n1.234,50;01.03.2024\nn/a;never\n' --decimal comma --date-format dmy
has a "1234.5 'n/a'"
has d "'2024-03-01' 'never'"
loads 0 'd DATE, at TIMESTAMP' 'd,at\n2024-03-01 00:00,2024-03-01T01:00:00+01:00\n20240302,1709251200\n'
has d "'2024-03-01' 20240302"
has at "'2024-03-01 00:00:00' 1709251200"
loads 0 'd DATE, at TIMESTAMP' \
    'd,at\n2024-03-01 00:00:00,2024-03-01 00:00:00\n2024-03-02,2024-03-02T13:05:00\n2024/03/03,2024-03-03\n'
has d "'2024-03-01' '2024-03-02' '2024-03-03'"
has at "'2024-03-01 00:00:00' '2024-03-02 13:05:00' '2024-03-03'"
loads 0 'd DATE, at DATETIME' '{"d":"25 Mar 2024","at":1709251200}' --date-format unix
has "d || ' ' || at" "'2024-03-25 2024-03-01 00:00:00'"
loads 1 'a DECIMAL' 'a,b\n"1,234",1\n'
says err.txt '--decimal point'
loads 1 'a DECIMAL' 'a;b\n1.234;1\n'
says err.txt '--decimal point'
loads 1 'a DECIMAL' '{"a":"1,234.50"}'
says err.txt '--decimal point'
loads 1 'd DATE' 'd\n01/02/2024\n'
says err.txt '--date-format dmy or mdy'
loads 0 'd DATE' 'd\n01/02/2024\n' --type d:text
has d "'01/02/2024'"
for format in --csv ''; do # a dump has the values as they are stored
    "$kiln" record dump db t $format >dumped
    run 0 record load db t dumped --replace
    has d "'01/02/2024'"
done

# ---- a long number is exact or refused
loads 0 '' 'a\n90071992547409.93\n90071992547409.94\n'
has a "'90071992547409.93' '90071992547409.94'"
loads 0 '' "a\n$(seq -s '.5\n' 100).5\n90071992547409.93\n"
has 'nullif(typeof(a), '"'text'"')' "$(yes NULL | head -n 101 | paste -sd ' ')"
loads 0 '' 'a\n90071992547409.94\n50000000000.100000\n0.30000000000000004\n'
has 'typeof(a)' "'real' 'real' 'real'"
loads 1 '' '{"a":90071992547409.93}'
says err.txt "--type 'a:text'"
loads 1 '' '{"a":18446744073709551615}\n{"a":18446744073709551614}'
says err.txt "--type 'a:text'"
run 0 record load db t f --type a:text
has a "'18446744073709551615' '18446744073709551614'"
loads 0 '' '{"$id":1,"a":18446744073709551615}'
run 0 record dump db t
prints out.txt '{"$id":1,"a":18446744073709551615}'
loads 0 '' '{"a":9223372036854775807}\n{"a":100000000000000000000}'
has a '9223372036854775807 1.0e+20'
loads 1 'a DECIMAL(30,2)' 'a\n90071992547409.93\n'
says err.txt '--type NAME:double'
run 0 record load db t f --type a:double
has 'a = 90071992547409.9375' 1

# ---- a pipe reads as its file does, also past the 16 MiB that stay in memory
{ echo zip,pad; yes "10001,$(printf '%0999d' 0 | tr 0 x)" | head -n 18000; echo K1A 0B1,y; } >long.csv
mkdir spool
printf 'n\n1\n' >a.csv
printf 'n\n1.50\nx\n' >b.csv
tar -czf two.tgz a.csv b.csv
for file in long.csv two.tgz; do
    rm -rf named piped
    run 0 record load named t $file
    TMPDIR=spool run 0 record load piped t <(cat $file)
    cmp -s <("$kiln" record dump named t) <("$kiln" record dump piped t) || fault "$file as a pipe"
done

mkfifo pipe
TMPDIR=$PWD/spool "$kiln" record load none t pipe --dry-run >out.txt 2>err.txt &
exec 3>pipe
cat long.csv >&3
spools=$(find "/proc/$!/fd" -lname "$PWD/spool/*")
[ -n "$spools" ] || fault "there is no spool"
grep -qa xxxxxxxx "${spools:-long.csv}" && fault "the spool is not encrypted"
kill -TERM $!
wait $! && fault "an interrupted load succeeds"
exec 3>&-

(
    trap '' XFSZ
    ulimit -f 256
    TMPDIR=spool "$kiln" record load full t <(cat long.csv) >out.txt 2>err.txt
) && fault "a spool without space is not noticed"
says err.txt 'set TMPDIR to a directory with space for it, or add --batch'
[ ! -e full ] || fault "a database is created for a pipe that was not read"

# ---- an archive loads what its folder loads
mkdir -p in/day=1 in/day=2 in/.store
printf 'n\n1\n2\n' | gzip >in/day=1/a.csv.gz
printf 'n\n3\n' >in/.store/blob
ln in/day=1/a.csv.gz in/day=2/hard.csv.gz
ln -s ../day=1/a.csv.gz in/day=2/soft.csv.gz
ln -s ../.store/blob in/day=2/stored.csv
tar --sort=name -czf in.tgz ./in
for source in in in.tgz -; do
    rm -rf db
    "$kiln" record load db t $source < <(cat in.tgz) >out.txt 2>err.txt || fault "$(cat err.txt)"
    has 'day * 10 + n' '11 12 21 22 23'
done
"$kiln" record load none t <(cat in.tgz) --batch 5 --dry-run >out.txt 2>err.txt && fault "a link is lost"
says err.txt 'in a pipe that is loaded in batches'
ln -s ../a.csv in/outside.csv
tar -cf in.tar in
run 1 record load none t in.tar --dry-run
says err.txt 'in/outside.csv is a link to a file outside of the archive'

exit $((faults > 0))
