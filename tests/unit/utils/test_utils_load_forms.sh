#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln record load: forms outside of RFC 4180 and JSON lines, their notes, and the options that
# messages suggest.
# shellcheck disable=SC2016,SC2059
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# records_are RECORDS OPTIONS -- the file f loads as these records; the messages are in notes.txt
records_are() {
    local got
    printf 'record load c f %s\nrecord dump c\n' "$2" | "$kiln" shell --memory >out.txt 2>notes.txt
    got=$(sed -E '1d; s/^\{"\$id":[0-9]+,?/{/' out.txt | tr -d '\n')
    [ "$got" = "$1" ] || fault "$(head -c 200 f | cat -v) $2: $got, not $1: $(cat notes.txt)"
}

# gives TEXT RECORDS NOTE [OPTIONS] -- TEXT is a format of printf; NOTE is '' if there must be none
gives() {
    printf -- "$1" >f
    records_are "$2" "${4-}"
    if [ -n "$3" ]; then
        says notes.txt "$3"
    elif grep -q '^note:' notes.txt; then
        fault "$1: $(grep '^note:' notes.txt)"
    fi
}

# suggested -- the options with which the first message that has some ends, quotes included
suggested() {
    local valued='comment|decimal|encoding|escape|member|null|orient|quote|separator|skip|type'
    local option="--(short-rows|long-rows|no-header|row-names|($valued) ('([^']|'\\\\'')*'|[a-z0-9-]+))"
    grep -Eo -m 1 -e "$option( $option)*" notes.txt | tail -n 1
}

# remedy TEXT RECORDS -- with the options that a note or the error suggests, it loads as these
remedy() {
    local options
    [ -z "$1" ] || printf -- "$1" >f
    "$kiln" record load none c f --dry-run >out.txt 2>notes.txt
    options=$(suggested)
    [ -n "$options" ] || fault "$1: no option is suggested: $(cat notes.txt)"
    gives_with "$2" "$options"
}

# asks TEXT RECORDS OPTIONS -- it is refused with these options, and they load it as these records
asks() {
    refused "$1" "$3"
    gives_with "$2" "$3"
}
gives_with() {
    eval "set -- \"\$1\" $2"
    rm -rf remedy.db
    run 0 record load remedy.db c f "${@:2}" --durability lazy
    run 0 record dump remedy.db c
    [ "$(sed -E 's/^\{"\$id":[0-9]+,?/{/' out.txt | tr -d '\n')" = "$1" ] ||
        fault "$(head -c 200 f | cat -v) ${*:2}: $(cat out.txt), not $1"
}

# refused TEXT WORDS OPTION...
refused() {
    [ -z "$1" ] || printf -- "$1" >f
    run 1 record load none c f --dry-run "${@:3}"
    says err.txt "$2"
}

# counts N OPTION... -- the file f has so many records, read by name and from a pipe
counts() {
    run 0 record load none c f --dry-run "${@:2}"
    says out.txt "records    $1"
    # shellcheck disable=SC2002
    cat f | "$kiln" record load none c - --dry-run "${@:2}" >piped.txt 2>err.txt
    cmp -s out.txt piped.txt || fault "a pipe is read differently: $(cat piped.txt err.txt)"
}

two='{"item":"tea","n":1}{"item":"rice","n":2}'

# ---- quotes
asks 'a,b\n"5\\" x, y",1\n"c:\\\\d\\e",2\nx\\,y,3\n' \
    '{"a":"5\" x, y","b":1}{"a":"c:\\d\\e","b":2}{"a":"x,y","b":3}' '--escape backslash'
gives 'a,b\n"c:\\d\\",1\n"\\\\",2\n' '{"a":"c:\\d\\","b":1}{"a":"\\\\","b":2}' ''
asks 'a,b\n"a "b" c",1\n"Al" Y,"2"\n"say "hi", ok",3\n"x""\ny",4\n' \
    '{"a":"a \"b\" c","b":1}{"a":"\"Al\" Y","b":2}{"a":"say \"hi\", ok","b":3}{"a":"x\"\ny","b":4}' \
    '--escape none'
asks 'a\tb\n"x\t1\ny\t2\n' '{"a":"\"x","b":1}{"a":"y","b":2}' '--quote none'
asks 'a,b\nx\ry,1\n' '{"a":"x\ry","b":1}' '--escape none'
refused 'a,b\n"5\\" x",1\n' 'can be read with --escape backslash' --escape double
remedy 'a,b\n1,"cut' '{"a":1,"b":"\"cut"}'
refused 'a,b\n1,"x"\n"2,3","cut' 'never closed'

# ---- row names
named='{"column1":1,"item":"tea","n":1}{"column1":2,"item":"rice","n":2}'
for text in '"item" "n"\n"1" "tea" 1\n"2" "rice" 2\n' 'item n\n1 tea 1\n2 rice 2\n' \
    'item\tn\n1\ttea\t1\n2\trice\t2\n' '"item","n"\r\n"1","tea",1\r\n"2","rice",2\r\n' \
    'item;n\n1;tea;1\n2;rice;2\n'; do
    asks "$text" "$named" --row-names
done
gives '"","item","n"\n"1","tea",1\n"2","rice",2\n' "$named" ''
gives '  item n\n1  tea 1\n2 rice 2\n' "$named" 'aligned'
asks 'id;item\n1;tea;EUR\n2;rice;EUR\n' '{"id":1,"item":"tea","surplus":"EUR"}{"id":2,"item":"rice","surplus":"EUR"}' --long-rows
remedy 'a,b\n1,2,3\n4,5\n' '{"a":1,"b":2,"surplus":3}{"a":4,"b":5}'
asks '"x"\n"a b" 5\n"c" 6\n' '{"column1":"a b","x":5}{"column1":"c","x":6}' --row-names
gives '"x" "y"\n"1" "5\\" z" 2\n' '{"column1":1,"x":"5\" z","y":2}' 'spaces' '--escape backslash --row-names'
asks 'a\tb\nx\t1\t\ny\t2\t\n' '{"a":"x","b":1}{"a":"y","b":2}' --long-rows
gives '"My list"\n"a","b"\n"x","y"\n' '{"a":"x","b":"y"}' 'skipped as a title'
remedy 'Place\tOslo\nh\tt\tw\n1\t2\t3\n4\t5\t6\n' '{"h":1,"t":2,"w":3}{"h":4,"t":5,"w":6}'
refused 'id,name\n1,Li,A\n2,Wu,B\n' 'the row has 3 cells'
refused 'a\tb\nx\t1\t2\nx\t3\t4\n' 'the row has 3 cells'

# ---- comments
for text in '# c\nitem,n\ntea,1\n# a "b\nrice,2\n#end' 'item,n\ntea,1\n# x, y\nrice,2\n' \
    '// c\nitem;n\ntea;1\n// d\nrice;2\n' '%% c\n\nitem,n\ntea,1\nrice,2\n%%\n' \
    '# c, d, e\nitem  n\ntea   1\nrice  2\n' \
    "$(printf '# a, b, c\\n%.0s' {1..150})"'item;n\ntea;1\nrice;2\n'; do
    refused "$text" --comment
    remedy '' "$two"
done
gives '# c\n{"item":"tea","n":1}\n{"item":"rice","n":2}' "$two" 'comment'
asks '# place: north, height: 2\nitem,n\ntea,1\nrice,2\n' "$two" "--comment '#'"
asks '#id,a\n#1,tea\nx,y\nz,3\n' '{"#id":"#1","a":"tea"}{"#id":"x","a":"y"}{"#id":"z","a":"3"}' '--skip 0'
asks '# my list\nname\nx\n' '{"name":"x"}' "--comment '#'"
asks 'c,n\n#fff,w\n# note\n#000,b\n' '{"c":"#fff","n":"w"}{"c":"#000","n":"b"}' "--comment '# '"
asks 'a,n\nx,3\n# of cups,no\n' '{"a":"x","n":"3"}{"a":"# of cups","n":"no"}' '--comment none'
remedy 'n,a\n#1,tea\n#2,cup, large\n' '{"n":"#1","a":"tea"}{"n":"#2","a":"cup","surplus":" large"}'
remedy 'k,a,b\nx,1,2\n%% change,5\n' '{"k":"x","a":1,"b":2}{"k":"% change","a":5}'
gives '#,n\n1,x\n2,y\n' '{"#":1,"n":"x"}{"#":2,"n":"y"}' ''
asks '# of cups,n\n1,x\n2,y\n' '{"# of cups":1,"n":"x"}{"# of cups":2,"n":"y"}' '--comment none'
gives '!a\nitem,n\ntea,1\n!b,c\nrice,2\n' "$two" '' '--comment !'
refused 'a,b\n1,2\n# c\n' 'the row has 1 cells' --comment none
remedy 'a,b\nx,y\n# c, d\n' '{"a":"x","b":"y"}'
remedy '# a, b\nc, d\nx, y\n' '{"c":"x","d":"y"}'

# ---- a first row that may be data, a title or the header
asks '2024-01-05,tea\n2024-01-06,rice\n' '{"2024-01-05":{"$datetime":"2024-01-06T00:00:00Z"},"tea":"rice"}' '--skip 0'
remedy '7,tea\n8,rice\n' '{"column1":7,"column2":"tea"}{"column1":8,"column2":"rice"}'
remedy 'My list\nx,1,2\ny,3,4\n' \
    '{"column1":"x","column2":1,"column3":2}{"column1":"y","column2":3,"column3":4}'
gives 'n,2024\n1,2\n' '{"n":1,"2024":2}' ''
gives 'k,2020,2021\nx,5,1987\ny,6,7\n' '{"k":"x","2020":5,"2021":1987}{"k":"y","2020":6,"2021":7}' ''
gives 'k;2020;2010;2000\nx;1;2;3\n' '{"k":"x","2020":1,"2010":2,"2000":3}' ''
gives ',2020,2021\nx,5,6\n' '{"column1":"x","2020":5,"2021":6}' ''
gives 'k,2024-01-31\nx,5\n' '{"k":"x","2024-01-31":5}' ''
gives 'Sales of May,,\nk,2020,2021\nx,5,6\n' '{"k":"x","2020":5,"2021":6}' 'skipped as a title'
gives 'Our staff,,\na,b,c\nd,e,f\n' '{"a":"d","b":"e","c":"f"}' 'skipped as a title'
for text in 'Ann,2019,2020\nBob,1985,2019\n' 'rent,1950,2000\nfood,300,320\n' 'x,7,2020,2021\ny,8,5,6\n' \
    'x,2024-01-31\ny,2024-02-01\n' 'rent,2020\nfood,300\n'; do
    refused "$text" 'may be the header or data'
done
asks 'k,,\na,b,c\nd,e,f\n' '{"k":"a","column2":"b","column3":"c"}{"k":"d","column2":"e","column3":"f"}' '--skip 0'
asks '' '{"a":"d","b":"e","c":"f"}' '--skip 1'
asks 'a\tb\n"x\t1\ny"\t2\n' '{"a":"x\t1\ny","b":2}' "--quote '\"'"
asks '' '{"a":"\"x","b":1}{"a":"y\"","b":2}' '--quote none'

# ---- aligned columns
gives 'item  town      n\n----  --------  --\ntea   New York   3\nrice            14\n' \
    '{"item":"tea","town":"New York","n":3}{"item":"rice","n":14}' 'aligned'
gives 'Full name  Age\nAnna Berg  3\nJörg Doe   4\n' \
    '{"Full name":"Anna Berg","Age":3}{"Full name":"Jörg Doe","Age":4}' 'aligned'
gives 'a  b\nNew York  1\nRome  2\n' '{"a":"New York","b":1}{"a":"Rome","b":2}' 'spaces separate'
gives 'n  s\n1  a, b\n2  c, d\n' '{"n":1,"s":"a, b"}{"n":2,"s":"c, d"}' 'aligned'
gives 'Stock   list\nitem,n\ntea,1\nrice,2\n' "$two" 'skipped as a title'
asks '#  s\n1  a\n2  b\n' '{"#":1,"s":"a"}{"#":2,"s":"b"}' '--comment none'
asks '# of cups\n1\n2\n' '{"# of cups":1}{"# of cups":2}' '--comment none'
gives 'x y\n1 2.5\n' '{"x":1,"y":2.5}' 'spaces separate'
asks 'x y\n1 2\n' '{"x":1,"y":2}' '--separator spaces'
gives ' item | n\n------+---\n tea  | 1\n rice | 2\n' "$two" 'underlines'
gives 'full name\nJo  Li\nAl Wu\nBo Yu\nEd Ma\n' \
    '{"full name":"Jo  Li"}{"full name":"Al Wu"}{"full name":"Bo Yu"}{"full name":"Ed Ma"}' 'one column'
gives 'Phone number\n555 1234\n' '{"Phone number":"555 1234"}' 'one column'
remedy 'item n\ntea 1\nrice 2\n' "$two"
remedy 'a  b\n1  2\n' '{"a  b":"1  2"}'
remedy 'item\tn\ntea\t\t1\nrice\t2\n' "$two"
{ echo 'a  b'; yes '1  2' | head -n 1500; echo '123456 7'; } >f
counts 1501
says out.txt 'b: int'
echo 'that is all' >>f
refused '' 'if it is one column, use --separator tab'
counts 1502 --separator tab

# ---- rows of the wrong width, empty rows, long names
remedy 'Place,Oslo\nHeight,59\nh,t,w\n1,2,3\n4,5,6\n' '{"h":1,"t":2,"w":3}{"h":4,"t":5,"w":6}'
refused 'a,b\n1,2,3,4\n5\n6,7\n' 'correct the input'
gives_with '{"a":1,"b":2,"surplus":[3,4]}{"a":5}{"a":6,"b":7}' '--short-rows --long-rows'
for text in '1,tea,950,\n2,desk,1,250,\n3,cup,12,2\n' '2,desk,1,250,\n1,tea,950,\n' '2,desk,1,250,\n' \
    '1,tea,950,,\n2,desk,1,250,,\n' "$(printf '1,tea,950,\\n%.0s' {1..99})"'2,desk,1,250,\n'; do
    refused "id,item,amount,discount\n$text" 'cell that contains the separator'
    refused '' 'contains the separator' --short-rows
done
refused 'a,b,c\n1,2,3\n45,6\n' 'if only the last cells of rows are missing'
refused 'name\nLi, A\n' 'if it is one column'
remedy 'item,n\ntea,1\nrice,2,\n' "$two"
remedy 'item,n\ntea,1,\nrice,2\n' "$two"
asks 'item,n\ntea,1,\n' '{"item":"tea","n":1}' --long-rows
remedy 'Stock\nitem;n\ntea;1\nrice;2\n' "$two"
remedy 'name\nLi, A\nWu, B\n' '{"name":"Li, A"}{"name":"Wu, B"}'
gives 's\na\n""\nb\n\n' '{"s":"a"}{"s":""}{"s":"b"}' ''
remedy 's\na\n\nb\n' '{"s":"a"}{}{"s":"b"}'
gives 'a,b\n"",""\n1,2\n' '{"a":1,"b":2}' 'line 2 has only empty cells'
gives 'a,b\n1,2\n\032' '{"a":1,"b":2}' 'Ctrl-Z'
long=$(printf 'ä%.0s' {1..200})
printf '%s\n' "${long}x$long,${long}y$long,${long}y$long" 1,2,3 >f
counts 1 --type "${long}x$long:text"
says err.txt 'column 2 has more than 255 bytes'
[ "$(grep -c '^field.*: int$' out.txt)" = 2 ] || fault "long names: $(cat out.txt)"
printf '{"%s":1,"":2,"a\\tb":3}' "$long" >f
counts 1
says out.txt '(empty): int'
{ seq -s , -f "${long:0:50}%g" 4000; seq -s , 4000; } >f
counts 1

# ---- encodings and archives
refused 'a\nx\n\357\273\277\351t\351\n' 'line 3, column 2: the text is not UTF-8 (byte 0xe9); name its --encoding'
refused '\357\273\277a\n\351t\351\n' 'correct the input there'
for sample in windows-1252:Café cp1250:Győr windows-1251:Москва cp932:こんにちは UTF-16BE:München; do
    printf 'a\n%s\n' "${sample#*:}" | iconv -f UTF-8 -t "${sample%:*}" >f
    refused '' --encoding
    gives_with "{\"a\":\"${sample#*:}\"}" "--encoding ${sample%:*}"
done
refused 'a\nx\n\230' 'line 3, column 1: the text is not in the encoding' --encoding windows-1251
mkdir -p pack/deep
printf 'item,n\ntea,1\nrice,2\n' >pack/deep/stock.csv
echo 'about it' | tee pack/README pack/deep/._stock.csv >pack/notes.md
for format in gnu pax v7; do
    { tar --format $format -czf - pack; head -c 70000 /dev/zero; } >f
    records_are "$two" ''
    says notes.txt 'tar archive, and its one data file is loaded: pack/deep/stock.csv'
done
counts 2
tar -cf - pack/deep/stock.csv | head -c 525 >f
refused '' 'the tar archive is truncated'
tar -cf f pack/README
refused '' 'has no data file'
cp pack/deep/stock.csv pack/more.csv
tar -cf f pack
records_are "$two$two" ''

# ---- columns that become text, and cells that become equal
{ echo n; yes NA | head -n 50; printf '5\n-\n'; } >f
remedy '' "$(printf '{}%.0s' {1..50})"'{"n":5}{}'
{ echo n; printf 'a\nb\n%.0s' {1..30}; seq 900; } >f
counts 960
says err.txt "'n' is text because of \"a\" in line 2"
gives 'a\n$1.50\n' '{"a":"$1.50"}' ''
gives '{"a":"1"}{"a":"2.5"}' '{"a":"1"}{"a":"2.5"}' ''
gives 'a\n20240229\n' '{"a":20240229}' ''
printf 'What,Size\nitem,n\ntea,1\nrice,2\n' >f
refused '' '--skip 1 makes it the header'
records_are "$two" '--skip 1'
records_are "$two" '--skip 2 --fields item,n'
gives 'a\n007\n' '{"a":"007"}' ''
remedy 'a,b\n"1,5",x\n' '{"a":1.5,"b":"x"}'
for cells in '1.1 1.10' '12E3 12000'; do
    remedy "it's: a, b\\tc\\n${cells% *}\\t\\n${cells#* }\\t\\n" \
        "{\"it's: a, b\":\"${cells% *}\"}{\"it's: a, b\":\"${cells#* }\"}"
done
gives 'a\n1.5\n2.5\n2.50\n' '{"a":1.5}{"a":2.5}{"a":2.5}' 'become equal'
gives 'a,b,c\n0,.5,TRUE\n0.00,0.5,true\n' '{"a":0.0,"b":0.5,"c":true}{"a":0.0,"b":0.5,"c":true}' ''
gives 'a,b,c\n1,1.5,1\n2,2.5,2\n03,2.5.1,3.5\n' \
    '{"a":"1","b":"1.5","c":1.0}{"a":"2","b":"2.5","c":2.0}{"a":"03","b":"2.5.1","c":3.5}' '"2.5.1" in line 4'
gives 'a,b,c,d\n1.50,1.0,1,1e-07\n2.25,2.25,2.5,0.25\n' \
    '{"a":1.5,"b":1.0,"c":1.0,"d":1e-7}{"a":2.25,"b":2.25,"c":2.5,"d":0.25}' ''

# ---- cells keep their spaces and digits
gives 'a,b\nx, 1\nx ,2 \n ,3\n' '{"a":"x","b":1}{"a":"x ","b":2}{"a":" ","b":3}' ''
gives 'a ,b,c\n x,y,z\n' '{"a":" x","b":"y","c":"z"}' ''
gives 'a, b\nx, "y, z"\n' '{"a":"x","b":"y, z"}' ''
asks 'a,b\nx, "y, z"\nv, w\n' '{"a":"x","b":"y, z"}{"a":"v","b":"w"}' --trim
asks 'a,b\nx, "y"\nv,w\n' '{"a":"x","b":" \"y\""}{"a":"v","b":"w"}' --keep-spaces
gives 'x, y\n' '{"a":"x","b":"y"}' '' '--fields a,b'
gives 'x,y\nx, y\n' '{"a":"x","b":"y"}{"a":"x","b":" y"}' '' '--fields a,b'
gives 'a,b\n0.12345678901234567891,1.000000000000000056e-01\n' '{"a":"0.12345678901234567891","b":0.1}' ''
asks '{"a":0.50000000000000000001}' '{"a":0.5}' "--type 'a:double'"
asks '' '{"a":"0.50000000000000000001"}' "--type 'a:text'"
gives '{"a":0.100000000000000005551}' '{"a":0.1}' ''
asks 'a:double;b\n1.234;x\n' '{"a":1.234,"b":"x"}' '--decimal point'
asks '' '{"a":1234.0,"b":"x"}' '--decimal comma'

# ---- tables in JSON
rows='[{"item":"tea","n":1},{"item":"rice","n":2}]'
gives '[{"item":"tea","n":1}][]\n[{"item":"rice","n":2}]\n' "$two" ''
asks '{"meta":{"total":2},"data":{"items":'"$rows"'},"next":null}' "$two" "--member 'data.items'"
asks '{"schema":{"fields":[{"name":"item"},{"name":"n"},{"name":"pad"}]},"data":'"$rows}" "$two" "--member 'data'"
gives '{"item":{"0":"tea","1":"rice"},"n":{"0":1,"1":2}}' "$two" ''
gives '{"columns":["item","n"],"index":[0,1],"data":[["tea",1],["rice",2]]}' "$two" ''
gives '[["item","n"],\n["tea",1],["rice",2]]' "$two" 'names the fields'
gives '[["tea",1]]' '{"column1":"tea","column2":1}' ''
asks '{"a":{"x":1,"y":null},"b":{"x":"p","y":"q"}}' \
    '{"index":"x","a":1,"b":"p"}{"index":"y","a":null,"b":"q"}' '--orient columns'
asks '{"u1": {\n"a":1},"u2":{"a":2,"key":3}}' '{"_key":"u1","a":1}{"_key":"u2","a":2,"key":3}' '--orient index'
remedy '{"n":1,"d":{"x":{"a":1},"y":{"a":2}}}' '{"key":"x","a":1}{"key":"y","a":2}'
refused '' '--orient index' --member d
remedy '{"range":"A1","cells":[["item","n"],["tea",1],["rice",2]]}' "$two"
gives '{"d":{"i":[{"a":1}]}}\n{"d":{"i":null}}{"d.i":[{"a":2}]}' '{"a":1}{"a":2}' '' '--member d.i'
gives '{"x":1,"y":2}' '{"key":"x","value":1}{"key":"y","value":2}' '' '--orient index'
# Neither the words nor the number of its elements decide whether an object is a record.
for key in lines data Zeilen; do
    for count in 1 49 50; do
        lines=$(yes '{"a":1}' | head -n $count | paste -sd ,)
        refused "{\"id\":7,\"$key\":[$lines]}" "--orient records loads it as one record, and --member '$key'"
    done
done
asks '{"id":7,"items":[{"a":1},{"a":2}]}' '{"id":7,"items":[{"a":1},{"a":2}]}' '--orient records'
gives '{"name":"x","home":{"town":"y"}}' '{"name":"x","home":{"town":"y"}}' ''
gives '{"data":[{"a":1},{"a":2}]}\n{"b":1}' '{"data":[{"a":1},{"a":2}]}{"b":1}' ''
gives '{"by":{"$ref":"u","$id":{"$oid":"1f"}}}' '{"by":{"$ref":"u","$id":{"$oid":"1f"}}}' ''
gives '{"$id":"1"}{"$id":"1"}' '{"$$id":"1"}{"$$id":"1"}' 'ordinary fields'
gives '{"$id":"x"}' '{"$$id":"x"}' 'ordinary fields'
remedy '{"id":7,"it'"'"'s":'"$rows}" "$two"
remedy '{"item":["tea","rice"],"n":[1,2]}' "$two"
asks '{"data":[{"a":1},{"a":2}]}' '{"data":[{"a":1},{"a":2}]}' '--orient records'
remedy '[1,2]' '{"column1":1}{"column1":2}'
refused '{"data":[{"a":1},\n{"a":2},\n {"a":x}]}' 'line 3, column 7: this is not JSON' --member data
refused '{"é":0,"d":[{"a":1},{"a":"x"}]}' 'line 1, column 22: ' --member d --type a:int
refused '{"k1":{"a":1},"k2":{"a":"x"}}' 'record 2: ' --type a:int --orient index
refused '{"d":[{"a":1}],"e":[' 'the text ends' --member d
refused '{"d":[{"a":1}]}{"error":1}' 'no member "d"' --member d
refused '{"a":{"0":1,"1":2},"b":{"1":1,"0":2}}' 'does not have the rows' --orient columns
refused '[{"a":1}][{"a":2}' "expected ',' or ']'"

# Records under a key, or keyed by id, are streamed: the limit applies to each, not to the file.
{ echo '{"skipped":['; seq -f '%g,' 9000; echo '0],"data":{'; seq -f '"k%g":{"a":1},' 40000; echo '"k0":{}}}'; } >f
counts 40001 --member data --orient index --max-record 1K
{ echo '{'; seq -f '"k%g":1,' 40000; echo '"k0":1}'; } >f
refused '' 'can be read with --orient index'

exit $((faults > 0))
