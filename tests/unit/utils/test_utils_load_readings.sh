#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln record load: a reading depends on no sample, name, pipe or neighbour, and the options that a
# refusal prints give the tables that it describes.
# shellcheck disable=SC2016,SC2059
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# summary OPTIONS -- load the file f, and print the number of its records and the last of them
summary() {
    printf 'record load c f %s\nrecord dump c\n' "$1" | "$kiln" shell --memory 2>notes.txt |
        sed -En '1d; $s/^\{"\$id":([0-9]+),?/\1 {/p'
}

# rows N FORMAT -- print so many rows
rows() {
    local i
    for ((i = 0; i < $1; i++)); do printf -- "$2"; done
}

# advises SUMMARY... -- f is refused, also under other names and from a pipe in batches.  The
# message has a group of options for each summary, which gives it.  "-" is an option to pass over.
advises() {
    local flag='--(short-rows|long-rows|no-header|row-names|trim|keep-spaces|escape-formulas|raw-text)'
    local valued="--(escape|member|orient|quote|separator|skip|totals) ('[^']*'|\"'\"|[a-z0-9]+)"
    local options name got
    for name in f.csv f.tsv f.json f.jsonl; do
        cp f "$name"
        run 1 record load none c "$name" --dry-run
    done
    # shellcheck disable=SC2002
    cat f | "$kiln" record load none c - --dry-run --batch 2 >out.txt 2>err.txt &&
        fault "a pipe in batches is not refused: $(head -c 80 f)"
    run 1 record load none c f --dry-run
    mapfile -t options < <(grep -Eo -e "($flag|$valued)( ($flag|$valued))*" err.txt)
    [ "${#options[@]}" = $# ] || fault "not $# groups of options: $(cat err.txt)"
    for name in "${options[@]}"; do
        got=$(summary "$name")
        [ "${1-}" = - ] || [ "$got" = "${1-}" ] ||
            fault "$(cat err.txt): $name gives $got, not ${1-}: $(cat notes.txt)"
        shift
    done
}

# clean SUMMARY -- f loads without a note
clean() {
    [ "$(summary '')" = "$1" ] || fault "$(head -c 80 f): $(summary ''), not $1: $(cat notes.txt)"
    ! grep '^note' notes.txt || fault "$(head -c 80 f) gets a note"
}

# ---- a row beyond the first ones contradicts their layout
{ echo Report; rows 150 'remark\n'; printf 'a;b\n1;2\n'; } >f
advises '152 {"Report":"1;2"}' '1 {"a":1,"b":2}'
{ echo Report,,; rows 150 'remark,,\n'; printf 'a,b,c\n1,2,3\n'; } >f
advises '152 {"Report":"1","column2":"2","column3":"3"}' '1 {"a":1,"b":2,"c":3}'
{ echo 'a, b, n'; rows 150 'x, y, 1\n'; echo 'x, y,2'; rows 20 'x, y, 3\n'; } >f
advises '171 {"a":"x","b":"y","n":3}' '171 {"a":"x"," b":" y"," n":3}'
{ echo 'n,b'; rows 40000 '1, y\n'; echo '2, "z"'; } >f # also beyond a pipe's first chunk
advises '40001 {"n":2,"b":"z"}' '40001 {"n":2,"b":" \"z\""}'
{ printf 'n\tb\n'; rows 150 '1\ty\n'; printf '2\t"z\n3\tw"\n'; rows 50 '4\ty\n'; } >f
advises '201 {"n":4,"b":"y"}' '202 {"n":4,"b":"y"}'
# A quote that opens no cell hides no LF, so these lines do not end in CR.
for text in 'size 5"\na"\rb\n' 'size "\na"\rb\n' 'size "\na"\rb' 'size "\na";b\rc\n' \
    'a;"b,c,d\nx"\ry,1,2\nz,3,4\n'; do
    printf "$text" >f
    run 1 record load none c f --dry-run
    says err.txt 'line 2, column 1: a CR in a cell'
done
printf '"a\nb"\rc\n' >f
run 1 record load none c f --dry-run --quote none
says err.txt 'line 2, column 1: a CR in a cell'
printf 'Stock "A\na,b\n"x\ry",1\n' >f
[ "$(summary '--skip 1')" = '1 {"a":"x\ry","b":1}' ] || fault "a quote in a title: $(cat notes.txt)"
printf 'a,"b\nc"\rx,1\ry,2\r' >f
[ "$(summary '')" = '2 {"a":"y","b c":2}' ] || fault "an LF in a header of CR: $(cat notes.txt)"
printf 'a, b, n\nx,y,1\nx,y, 2\n' >f
clean '2 {"a":"x","b":"y","n":2}'
printf 'a, b, c\nx,"y, z", w\n' >f
clean '1 {"a":"x","b":"y, z","c":"w"}'
printf 'd\n2014-7-1\n2014-10-26\n' >f
clean '2 {"d":{"$datetime":"2014-10-26T00:00:00Z"}}'
printf 'n,d\n1,2024-01-31\n2,2024-01-31\n3,0\n' >f
# shellcheck disable=SC2002
{ head -n 3 f; rows 9000 '2,2024-01-31\n'; tail -n 1 f; } |
    "$kiln" record load none c - --dry-run --batch 2 >out.txt 2>err.txt
says err.txt 'cannot hold "0"'

# ---- the last row may have totals, wherever the chunks end
printf 'a,b,n\r\nx,y,1\r\nx,z,2\r\n,"Grand Total:",3\r\n,,\r\n\r\n' >f
advises '2 {"a":"x","b":"z","n":2}' '3 {"b":"Grand Total:","n":3}'
{ echo 'a;n'; rows 9000 'x;1\n'; echo 'SUM;9000'; rows 300000 ';\n'; } >f
advises '9000 {"a":"x","n":1}' '9001 {"a":"SUM","n":9000}'
{ printf 'a,n\nx,1\nx,2\nx,3\nTotal,6\n'; sleep 0.3; } |
    "$kiln" record load slow c - --batch 1 --totals skip >out.txt 2>err.txt
[ "$("$kiln" record dump slow c | wc -l)" = 3 ] || fault "a slow pipe's totals are stored: $(cat err.txt)"
printf 'a,n\nTotal,1\nx,2\n' >f
clean '2 {"a":"x","n":2}'
printf 'a,n\nx,1\nTotalEnergies,2\n' >f
clean '2 {"a":"TotalEnergies","n":2}'
printf 'a,b,n\nx,y,1\nTotal,Paris,2\n' >f
clean '2 {"a":"Total","b":"Paris","n":2}'

# ---- an apostrophe may guard a formula, as in the output of kiln sql
{ echo 'n,b'; rows 150 '1,y\n'; echo "2,\"'+49 30\""; } >f
advises '151 {"n":2,"b":"+49 30"}' "151 {\"n\":2,\"b\":\"'+49 30\"}"
printf "n,'-n\n1,-1\n" >f
advises '1 {"n":1,"-n":-1}' "1 {\"n\":1,\"'-n\":-1}"
printf "n,b\n1,=y\n2,'tis\n" >f
clean "2 {\"n\":2,\"b\":\"'tis\"}"

# ---- a first row of words
printf 'name,town\nAnn,Oslo\nBob,Rome\n' >f
clean '2 {"name":"Bob","town":"Rome"}'
{ echo Ann,Oslo; rows 150 'Bob,Rome\n'; echo Eve,Oslo; rows 50 'Bob,Rome\n'; } >f
advises '201 {"Ann":"Bob","Oslo":"Rome"}' '202 {"column1":"Bob","column2":"Rome"}'
printf 'Ann,Oslo\nBob,Rome\nAnn,Oslo\n' >f
advises '1 {"Ann":"Bob","Oslo":"Rome"}' '3 {"column1":"Ann","column2":"Oslo"}'
for cell in 007 13:05 ann@example.org https://example.org; do
    printf 'Ann,%s\nBob,x\n' "$cell" >f
    advises - '2 {"column1":"Bob","column2":"x"}'
done

printf 'Full name\nDoe, John\nRoe, Jane\n' >f
advises - '1 {"Doe":"Roe","John":"Jane"}'
[ "$(summary '--skip 0 --separator tab')" = '2 {"Full name":"Roe, Jane"}' ] ||
    fault "$(cat notes.txt)"

# ---- one number below a word proves no header, and neither does a word for no value
printf 'Ann,30,A12\nBob,40,B1\nEve,5,17\n' >f
advises - '3 {"column1":"Eve","column2":5,"column3":"17"}'
printf '2,?,3\n1,40,17\n' >f
advises - '2 {"column1":1,"column2":"40","column3":17}'
printf 'Ann,NA\nBob,40\n' >f
advises '1 {"Ann":"Bob","NA":40}' '2 {"column1":"Bob","column2":"40"}'
{ echo id,1,2; rows 150 ',x,y\n'; echo 7,x,y; } >f
clean '151 {"id":7,"1":"x","2":"y"}'
echo '[["Ann","NA"],["Bob",3]]' >f
clean '2 {"column1":"Bob","column2":3}'

# ---- one word above numbers does not outweigh numbers above numbers
printf '1,Ann,xx,40\n2,Bob,1,35\n3,Eve,1,20\n' >f
advises - '3 {"column1":3,"column2":"Eve","column3":"1","column4":20}'
printf 'id,total,2020\n1,2,3\n' >f
clean '1 {"id":1,"total":2,"2020":3}'

# ---- a later file of words, for a container that has other names for as many columns
printf 'name,town\nAnn,Oslo\n' >f
printf 'Bob,Rome\nEve,Bern\n' >g
run 0 record load later c f
run 1 record load later c g
says err.txt '--skip 0 makes it the header, and --fields'
run 0 record load later c g --fields name,town
run 0 sql later "SELECT group_concat(name) FROM c"
says out.txt Ann,Bob,Eve
printf 'Name,land\nIda,Peru\n' >g
run 0 record load later c g

# ---- the suffix of a repeated name makes no word of a value
printf '1.0e+00,1.0e+00\n2.5,3.5\n' >f
advises - '2 {"column1":2.5,"column2":3.5}'
printf 'true,true\nfalse,false\n' >f
advises - '2 {"column1":false,"column2":false}'

# ---- a second header
printf 'size,weight\ncm,kg\n1,2\n3,4\n' >f
run 1 record load none c f --dry-run
says err.txt '--skip 0 loads it as data, --skip 1 makes it the header, and --skip 2 with --fields'
[ "$(summary '--skip 0')" = '3 {"size":"3","weight":"4"}' ] || fault "units: $(cat notes.txt)"
[ "$(summary '--skip 1')" = '2 {"cm":3,"kg":4}' ] || fault "units: $(cat notes.txt)"
[ "$(summary '--skip 2 --fields size,weight')" = '2 {"size":3,"weight":4}' ] ||
    fault "units: $(cat notes.txt)"
printf 'item,weight\n,kg\ntea,2\nrice,4\n' >f
run 1 record load none c f --dry-run
printf 'item,weight\noil,NA\ntea,2\nrice,4\n' >f
run 0 record load none c f --dry-run
printf 'month,travel,,total\n,air,rail,\nmay,$1,$2,$3\n' >f
run 1 record load none c f --dry-run
says err.txt 'line 2 may be a second header'
printf ',,town\nx,y,Oslo\n' >f
clean '1 {"column1":"x","column2":"y","town":"Oslo"}'

# ---- the header of another table with as many columns
{ echo item,price,stock; rows 150 'tea,2,5\n'; echo town,people,area; rows 150 'Oslo,7,4\n'; } >f
run 1 record load none c f --dry-run
says err.txt 'line 152 may be the header of another table'
[ "$(summary '--skip 0')" = '301 {"item":"Oslo","price":"7","stock":"4"}' ] ||
    fault "another table: $(cat notes.txt)"
for tables in 'month,sales\n1960-01,5\n1960-02,6\nmonth,robberies\n1966-01,41\n' \
    'item,price\ntea,2\nrice,3\noil,4\ntown,people\nOslo,7\n' \
    'id,item,price\n1,tea,2\n2,oil,3\nname,town,land\nAnn,Oslo,NO\nBob,Rome,IT\nEve,Bern,CH\n'; do
    printf "$tables" >f
    run 1 record load none c f --dry-run
    says err.txt 'may be the header of another table'
    run 0 record load none c f --dry-run --skip 0
done
printf 'item,added,price\ntea,13:05,2\noil,13:06,3\nrice,13:07,free\n' >f
run 0 record load none c f --dry-run
for row in oil,sold,sold oil,NA,- oil,free,3; do
    printf 'item,price,stock\ntea,2,5\n%s\nrice,1,1\n' "$row" >f
    run 0 record load none c f --dry-run
done

# ---- a cell too many in every row
printf '2,desk,1,250,\n3,sofa,2,300,\n' >f
run 1 record load none c f --dry-run --fields id,item,price,remark
says err.txt 'quote any cell that contains the separator'
printf '2|desk|\n3|sofa|\n' >f
[ "$(summary '--fields id,item --long-rows')" = '2 {"id":3,"item":"sofa"}' ] ||
    fault "a separator ends each row: $(cat notes.txt)"

printf 'ab,c\n1,2,\n3,4,\n' >f # the header may have lost a separator
advises '2 {"ab":3,"c":4}' '2 {"column1":3,"ab":4}'

# ---- quotes
printf "n,s\n1,'a, b'\n" >f
advises "1 {\"n\":1,\"s\":\"a, b\"}"
printf "n,s\n1,'it's, b'\n" >f
advises "1 {\"n\":1,\"s\":\"it's, b\"}"
printf "n,s\n1,'a'\n" >f
advises '1 {"n":1,"s":"a"}' "1 {\"n\":1,\"s\":\"'a'\"}"
printf 'n,p,s\n1,2,x\n2,3"Boots, brown"\n' >f
advises '2 {"n":2,"p":"3\"Boots","s":" brown\""}'
printf 'n,p,s\n1,12" pipe,3"\n' >f
clean '1 {"n":1,"p":"12\" pipe","s":"3\""}'
printf 'n kind "s"\n1 x "a, b"\n' >f
[ "$(summary '')" = '1 {"n":1,"kind":"x","s":"a, b"}' ] || fault "spaces: $(cat notes.txt)"

# ---- no option makes one table of several, or repairs a row
for text in 'a,b,c\n1,2,3\na,b\n4,5\n' 'a,b\n1,2\na,b,c\n3,4,5\n' 'a,b,c\n1,2,3\n\nx,y\n4,5\n' \
    'a,b,c\n1,2,x\n3,y\n' 'a,b,c\n1,y\n3,4,x\n5,6,x\n' 'a,b,c\n1,"x,"y, z",w\n2,"u,"v",w,x\n'; do
    printf "$text" >f
    advises
    says err.txt split
done

# ---- a table in JSON
{ printf '{"text":"'; head -c 9000000 /dev/zero | tr '\0' x; echo '","rows":[{"a":1}]}'; } >f
run 1 record load none c f --dry-run
says err.txt "--member 'rows'"
echo '{"nodes":[{"a":1}],"links":[{"b":1},{"b":2}],"more":{"rest":[[3]]}}' >f
advises - '2 {"b":2}'
says err.txt "other tables: 'nodes', 'more.rest'"
[ "$(summary '--member more.rest')" = '1 {"column1":3}' ] || fault "more.rest: $(cat notes.txt)"
{ printf '{'; seq -f '"k%g":{"a":1},' 300; echo '"z":{"key":2}}'; } >f
[ "$(summary '--orient index')" = '301 {"_key":"z","key":2}' ] || fault "key: $(cat notes.txt)"

# ---- the decimal mark of another file
printf 'n,x\n1,"1,234"\n' >one.csv
printf 'n,x\n2,"1,234.5"\n' >two.csv
run 1 record load none c one.csv two.csv --dry-run
says err.txt '--decimal point'
run 0 record load none c one.csv two.csv --dry-run --decimal point

# ---- the decimal mark of another column
printf 'price\tcount\n1.234,5\t12.000\n0,5\t7\n0,5\t1.000\n' >f
[ "$(summary '')" = '3 {"price":"0,5","count":"1.000"}' ] || fault "1.000: $(summary '')"
[ "$(summary '--decimal comma')" = '3 {"price":0.5,"count":1000}' ] || fault "$(cat notes.txt)"
sed 's/7/8/' f >g
run 0 record load marks c f g
run 0 record dump marks c --limit 1
says out.txt '"count":"12.000"'

# ---- a word in a table's column of dates or numbers, and numbers in a column of texts
run 0 sql words --create 'CREATE TABLE c(day DATE, price DECIMAL)'
printf 'day,price\n2024-01-31,4\n1/2/24,$4\n' >f
run 0 record load words c f
says err.txt "'day' is declared for dates, but \"1/2/24\" in line 3 stays text"
says err.txt "'price' is declared for numbers, but \"\$4\" in line 3 stays text"
printf 'code\nA1\n' >f
printf 'code\n12\n' >g
run 0 record load words d f
run 0 record load words d g
! grep '^note' err.txt || fault 'digits in a column of texts get a note'

# ---- printed doubles are clean, and other long decimals are not rounded
printf 'x\n2.0\n3.8080000000000003\n0.30000000000000004\n1.5e+300\n5.684341886080802e-14\n' >f
clean '5 {"x":5.6843418860808015e-14}'
for number in 0.30000000000000005 9.000000000000003 1234567890.1234568 1.2345678901234569e-30 \
    1e-400; do
    { echo n,x; rows 40 '1,0.5\n'; echo "2,$number"; rows 40 '3,0.5\n'; } >f
    [ "$(summary '')" = '81 {"n":3,"x":"0.5"}' ] || fault "$number is rounded"
    echo "{\"x\":$number}" >f
    run 1 record load none c f --dry-run
done

exit $((faults > 0))
