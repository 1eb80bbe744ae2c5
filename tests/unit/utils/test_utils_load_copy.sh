#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln record load: the text exports of PostgreSQL and MySQL, and files that cat has joined.
# shellcheck disable=SC2016,SC2059
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# gives TEXT RECORDS NOTE [OPTIONS] -- TEXT is a format of printf; NOTE is '' if there must be none
gives() {
    local got
    [ -z "$1" ] || printf -- "$1" >f
    printf 'record load c f %s\nrecord dump c\n' "${4-}" | "$kiln" shell --memory >out.txt 2>err.txt
    got=$(sed -E '1d; s/^\{"\$id":[0-9]+,?/{/' out.txt | tr -d '\n')
    [ "$got" = "$2" ] || fault "$1 ${4-}: $got, not $2: $(cat err.txt)"
    if [ -n "$3" ]; then
        says err.txt "$3"
    elif grep -q '^note:' err.txt; then
        fault "$1: $(grep '^note:' err.txt)"
    fi
}

# refused TEXT WORDS OPTION...
refused() {
    [ -z "$1" ] || printf -- "$1" >f
    run 1 record load none c f --dry-run "${@:3}"
    says err.txt "$2"
}

# ---- PostgreSQL
pg='--escape postgres --fields n,t'
gives '1\ta\\nb\\tc\\\\n\\r\\b\\f\\v\n' '{"n":1,"t":"a\nb\tc\\n\r\b\f\u000B"}' '' "$pg"
gives '1\t\\101\\x41\\xg\\303\\251\\q\\0121\n' '{"n":1,"t":"AAxgéq\n1"}' '' "$pg"
gives '1\t\\N\n\\N\t\n\\N\t\\N\n2\t\\\\N\n' '{"n":1}{"t":""}{}{"n":2,"t":"\\N"}' '' "$pg"
gives '1\t "a\n2\t"b" \r\n \n\n' '{"n":1,"t":" \"a"}{"n":2,"t":"\"b\" "}' '' "$pg"
gives '# a,b\n\n\\N\n\\\\.\n\357\273\277x\n\\.\n' \
    '{"t":"# a,b"}{"t":""}{}{"t":"\\."}'$'{"t":"\357\273\277x"}' '' '--escape postgres --fields t'
gives '1|a\\|b\n' '{"n":1,"t":"a|b"}' '' "$pg --separator |"
gives 't\t\\\\x00ff\nf\t\\\\x\n' '{"b":true,"x":{"$bytes":"00ff"}}{"b":false,"x":{"$bytes":""}}' '' \
    '--escape postgres --fields b:bool,x:bytes'
gives '1\tt\n2\tf\n' '{"n":1,"t":true}{"n":2,"t":false}' '' "$pg"
gives '' '{"n":1,"t":"t"}{"n":2,"t":"f"}' '' "$pg --type t:text"
gives '1\tf\n2\tm\n' '{"n":1,"t":"f"}{"n":2,"t":"m"}' 'is text because' "$pg"
gives 'a;b\nx;y\n' '{"a;b":"x;y"}' 'see --separator' '--escape postgres'
gives 'a\tb\nx\ty\n' '{"a":"x","b":"y"}' 'first row is read as the header' '--escape postgres'
gives 'n\tt\n1\ta\\nb\n\\.\n' '{"n":1,"t":"a\nb"}' 'as the header' '--escape postgres'
run 1 record load none c f --dry-run
says err.txt 'can be read with --escape postgres'
# shellcheck disable=SC2086
{
    refused '1\ta\n\\.\n2\tb\n' 'line 2, column 1: more data follows this end marker' $pg
    refused '1\ta\134' 'truncated after a backslash' $pg
    refused '1\t\\377\n' 'line 1, column 3: the escapes in the cell give bytes that are not UTF-8' $pg
    refused '1\ta\n2\n' 'the row has 1 cells' $pg
}
gives '\\.\n' '' '' "$pg"
refused '\\.\n' 'the line that names the columns is missing' --escape postgres

before='--\n-- PostgreSQL database dump\n--\n\nSET x = 0;\n\nCOPY public."t (1)" (n, "A, ""b""") FROM stdin;\n'
gives "$before"'1\ta\\tb\n2\t\\N\n\\.\n\nSELECT 1;\n' '{"n":1,"A, \"b\"":"a\tb"}{"n":2}' ''
gives 'COPY t (n) FROM stdin;\n1\n\\.\n' '{"n":1}' ''
refused "$before"'1\ta\n' 'the end marker \. is missing'
refused "$before"'1\ta\n\\.\n\nCOPY u (n) FROM stdin;\n1\n\\.\n' 'one table at a time'
refused '--\n-- PostgreSQL database dump\n--\n\nINSERT INTO t VALUES (1);\n' 'without rows of COPY'

# ---- MySQL
my='--escape mysql --fields n,t'
gives '1\ta\\\nb\\\tc\\\\\n2\t\\012\\Z\\f\\n\n\\N\tx\ry\r\n' \
    '{"n":1,"t":"a\nb\tc\\"}{"n":2,"t":"\u000012\u001Af\n"}{"t":"x\ry\r"}' '' "$my"
gives '1\ta\\\r\r\n2\tb\nc\r\n' '{"n":1,"t":"a\r"}{"n":2,"t":"b\nc"}' 'CR LF' "$my"
gives '1,"a,\\"b\\\n"\n2,\\N\n3,""\n' '{"n":1,"t":"a,\"b\n"}{"n":2}{"n":3,"t":""}' '' \
    "$my --separator , --quote '\"'"

# ---- other dialects keep backslashes, and report those that look like escapes
gives 'n\tt\n1\ta\\nb\n' '{"n":1,"t":"a\\nb"}' 'line 2 has a backslash that is kept'
gives '' '{"n":1,"t":"a\\nb"}' 'use --escape postgres' '--escape backslash'
gives 'n|t\n1|\\N\n' '{"n":1,"t":"\\N"}' "use --escape postgres --separator '|'"
gives 'n\tt\n1\ta\\0\n' '{"n":1,"t":"a\\0"}' 'use --escape mysql'
refused 'n\tt\n1\ta\\\nb\n' 'can be read with --escape mysql ('
refused 'n,t\n1,a\\\nb\n' "can be read with --escape mysql --separator ',' --quote '\"'"
gives 'n\tt\n1\tC:\\temp\\Users\n' '{"n":1,"t":"C:\\temp\\Users"}' ''
printf 'n\tt\n1\ta\\\\b\n' >in.txt
run 0 record load db notes --csv --create
says err.txt 'use --escape postgres'

# ---- joined files
mark='\357\273\277'
two='{"item":"tea","n":9}{"item":"jam","n":20}'
gives 'item,n\ntea,9\nitem,n\nitem,n\njam,20\nitem,n' "$two" 'line 3 repeats the header'
gives 'item,n\ntea,9\n"Item","N"\r\njam,20\n' "$two" 'repeats the header'
gives "$mark$mark"'"item",n\ntea,9\n'"$mark"'"item",n\njam,20\n'"$mark" "$two" 'repeats the header'
gives 'item  n\ntea   9\nitem  n\njam   20\n' "$two" 'repeats the header'
gives 'item,n\ntea,9\nitem,n\njam,20\n' "$two" 'repeats the header' '--fields item,n'
gives 'a,b\ntea,9\na,b\njam,20\n' "$two" 'repeats the header' '--skip 1 --fields item,n'
gives 'tea,9\n'"$mark"'jam,20\n' "$two" '' '--fields item,n'
gives 'item\tn\ntea\t9\nitem\tn\njam\t20\n' "$two" 'repeats the header' '--escape postgres'
gives '{"item":"tea","n":9}\n'"$mark"'{"item":"jam","n":20}\n' "$two" ''
gives ',n\n0,9\n,n\n0,20\n' '{"column1":0,"n":9}{"column1":0,"n":20}' 'repeats the header'
gives 'n\n9\nn\n20\n' '{"n":9}{"n":20}' 'repeats the header'
gives 'a,b\nx,y\na,b\n' '{"a":"x","b":"y"}' 'repeats the header' '--skip 0'
gives 'word\nx\n'"$mark"'word\ny\n' '{"word":"x"}{"word":"y"}' 'repeats the header'
gives 'word\nx\nword\n' '{"word":"x"}{"word":"word"}' 'is loaded as a record' '--skip 0'
gives 'a,b\nx,y\nb,a\n' '{"a":"x","b":"y"}{"a":"b","b":"a"}' 'is loaded as a record'
gives 'a,b\na,a\na,c\n' '{"a":"a","b":"a"}{"a":"a","b":"c"}' '' '--skip 0'
refused 'item,n\ntea,9\nn,item\n20,jam\n' 'line 3, column 1: the header is repeated here with its columns in another order'
refused 'sep=;\nitem;n\ntea;9\nsep=;\nitem;n\njam;20\n' 'a title above it'
printf 'item,n\ntea,9\n' | iconv -t UTF-16 >part
cat part part >f
gives '' '{"item":"tea","n":9}{"item":"tea","n":9}' 'repeats the header'
for header in 'id," n"' '"ID"," n"' 'id," n"'$'\r'; do echo "$header"; seq -f '%g,1' 30000; done >in.txt
for arguments in - '--csv --create'; do
    # shellcheck disable=SC2086
    run 0 record load db "long${arguments:1:1}" $arguments --durability lazy
    prints out.txt 90000
done

exit $((faults > 0))
