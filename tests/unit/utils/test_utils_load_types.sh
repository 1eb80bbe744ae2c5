#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln record load: a value has one type, whichever way it comes in.
# shellcheck disable=SC2059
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
    "$kiln" record dump db t $format >dump
    run 0 record load db t dump --replace
    has d "'01/02/2024'"
done

# ---- a long number is exact or refused
loads 0 '' 'a\n90071992547409.93\n90071992547409.94\n'
has a "'90071992547409.93' '90071992547409.94'"
loads 0 '' "a\n$(seq -s '.5\n' 100).5\n90071992547409.93\n"
has 'nullif(typeof(a), '"'text'"')' "$(yes NULL | head -n 101 | paste -sd ' ')"
loads 0 '' 'a\n90071992547409.94\n50000000000.100000\n0.30000000000000003\n'
has 'typeof(a)' "'real' 'real' 'real'"
loads 1 '' '{"a":90071992547409.93}'
says err.txt "--type 'a:text'"
loads 1 '' '{"a":18446744073709551615}\n{"a":18446744073709551614}'
says err.txt "--type 'a:text'"
run 0 record load db t f --type a:text
has a "'18446744073709551615' '18446744073709551614'"
loads 0 '' '{"a":9223372036854775807}\n{"a":100000000000000000000}'
has a '9223372036854775807 1.0e+20'
loads 1 'a DECIMAL(30,2)' 'a\n90071992547409.93\n'
says err.txt '--type NAME:double'
run 0 record load db t f --type a:double
has 'a = 90071992547409.9375' 1

exit $((faults > 0))
