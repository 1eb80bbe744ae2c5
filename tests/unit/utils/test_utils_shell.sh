#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln shell with scripts; index search, record patch, and the answers as JSON.
set -u
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# script STATUS ARGUMENT... -- standard input is the script
script() {
    local wanted=$1 status=0
    shift
    "$kiln" shell "$@" >out.txt 2>err.txt || status=$?
    [ "$status" -eq "$wanted" ] || { fault "line ${BASH_LINENO[0]}: exit status $status"; cat out.txt err.txt; }
}

# ---- quoting; files; the first failure ends a script and names its line
run 1 shell db
run 2 shell
run 2 shell db --memory
run 2 begin
script 0 db --create <<'END'
# a comment, and an empty line

put c 'a \n' "b\t\x41\"" --create   # another
put c a\ z ''
put c -- -k a#b
scan c
dump c > c.txt
count c >>c.count
count c >> c.count
load d --create --json < c.txt
END
prints out.txt $'-k\ta#b\na \\\\n\tb\\tA"\na z\t\n{"count": 3}'
prints c.count $'3\n3'
for line in "get c 'a" 'get c \q' 'get c \x00' 'get c \' 'get c {"' 'count c >' 'count c >a >b' '> a' \
    bake 'record bake' 'get c' 'restore a' 'shell' 'get c k --cache 8M'; do
    script 2 db <<<$'count c\n'"$line"$'\nput c never 1'
    says err.txt "kiln shell: line 2: "
done
for line in 'get c none' 'load c' 'put c k --file -' 'load c < none' 'scan c > /dev/full' commit \
    'scan c > db/data.kdb' "scan c >> $(ls db/rfl/*.rfl | head -n 1)"; do
    script 1 db <<<$'\n\n'"$line"$'\nput c never 1'
    says err.txt "kiln shell: line 3: "
done
run 1 get db c never
script 1 db --keep-going <<<$'get c none\nbake\ncount c\nquit\nbake'
prints out.txt 3
[ "$(wc -l <err.txt)" -eq 2 ] || fault "the script did not end at quit"

# ---- transactions: a command that fails leaves nothing, also of the collection that it made
printf 'x\t1\nno tab\n' >bad.txt
script 1 --memory --keep-going <<'END'
begin
put c a 1 --create
savepoint
put c b 2
savepoint
put c c 3
rollback
release
rollback
load e --create < bad.txt
compact
get c b
commit
begin
collection clear c
abort
begin --read-only
put c z 1
commit
list
scan c
END
prints out.txt $'2\n2\tc\na\t1\nb\t2'
[ "$(grep -o 'line [0-9]*: [a-z]*:' err.txt | tr -d '\n')" = \
    'line 9: rollback:line 10: load:line 11: compact:line 18: put:' ] || fault "$(cat err.txt)"
script 1 db <<<$'begin\nput c never 1\nget c never'
prints out.txt 1
says err.txt "not committed"
run 1 get db c never
script 1 db --read-only <<<'put c never 1'
says err.txt "is read-only"

# ---- every command that the shell offers runs in it, on the shell's database
cat >all.txt <<'END'
container define p --versions
field define name:text born:int tag:text home:group city:text
record put p {"name":"Ann }\"","born":1990,"home":{"city":"Oslo"}}
record put p {"name":"Bob","born":1995}
record put p {"name":"Dan","born":1993}
record put p {"name":"Dana","born":1993}
index define by p born name
index define names p name --unique --background
index wait names
index resume names
index status
index search by
index count by
record patch p 2 born+=1
record show p 1
record get p 2
record dump p > p.json
record load q --create --batch 1 < p.json
record delete q 1
container rename q r
container drop r
index define old p tag
index rename old older
index drop older
field define spare:int
field rename spare other
field drop other
put c k v --create
get c k
scan c
count c
dump c > c.txt
load d --create < c.txt
delete d k
collection clear d
collection rename d e
collection drop e
export > all.export
stat
list
check
checkpoint
compact
settle
compress c
expire
sql 'SELECT count(*) FROM p'
backup all.backup
backup info all.backup
backup prune all.backup --archive .
backup verify all.backup
copy all.copy
help
version
END
run 2 shell people --create --durability some
script 0 people --create --durability lazy <all.txt
script 0 --memory <<<$'begin\nimport < all.export\nindex drop names\nabort\nimport < all.export\nindex count by'
says out.txt 4
script 0 people <<<'help all'
sed -n 's/^\(usage:\|      \) \([a-z][a-z ]*[a-z]\).*/\2/p' out.txt >offered.txt
[ "$(wc -l <offered.txt)" -gt 40 ] || fault "help all names few commands"
grep -vx 'begin\|commit\|abort\|savepoint\|release\|rollback\|quit\|exit\|import\|index suspend' offered.txt |
    while read -r command; do grep -q "^$command\b" all.txt || echo "$command"; done >untried.txt
[ ! -s untried.txt ] || fault "not tried in the shell: $(cat untried.txt)"
script 1 people --keep-going <<<$'begin\nrecord put p {"name":"Bob"}\ncommit\nindex count names'
prints out.txt 4
prints <(grep -o 'line [0-9]*: [a-z]*' err.txt) 'line 2: record'

# ---- index search
# finds IDS ARGUMENT... -- and the count agrees
finds() {
    local ids=$1
    shift
    run 0 index search people "$@" --keys
    [ "$(cut -f1 out.txt | xargs)" = "$ids" ] || fault "index search $*: $(cat out.txt)"
    run 0 index count people "$@"
    prints out.txt "$(wc -w <<<"$ids")"
}
finds '1 3 4 2' by
finds '3 4' by 1993
finds '4' by 1993 Dana
finds '3 4' by --from 1991 --to 1996
finds '3 4 2' by --from 1991 --through 1996
finds '4' by 1993 --prefix Dana
finds '3 4' names --prefix D
finds '' by --from 2000
run 0 index search people names Bob
prints out.txt '{"$id":2,"$version":2,"name":"Bob","born":1996}'
for way in '' --reverse; do
    run 0 index search people by $way
    mv out.txt whole.txt
    run 0 index search people by $way --limit 3
    mv out.txt first.txt
    run 0 index search people by $way --limit 1 --after "$(sed 's/.* //' err.txt)"
    cat first.txt out.txt | cmp -s - whole.txt || fault "the pages $way are not the whole"
    [ ! -s err.txt ] || fault "the last page has a token"
done
run 0 index search people by --limit 1 --keys --json --reverse
says out.txt '{"id":2,"container":"p","values":[1996,"Bob"]}'
says out.txt '{"$after":"'
for bad in none 'by soon' 'by 1 a b' 'by 1 a --from b' 'by --prefix 1' 'by --after 00'; do
    run 1 index search people $bad
done
run 2 index search people by --after x
run 2 index search people by --to 1 --through 1

# ---- record patch
run 0 record patch people p 2 name=a=b 'tag[+]=x' 'tag[+]=y' 'tag[+]=z' 'tag[1]-' 'tag[last]=w' \
    home.city=Rome born- --if-version 2
wanted='{"$id":2,"$version":3,"name":"a=b","tag":["x","w"],"home":{"city":"Rome"}}'
run 0 record get people p 2
prints out.txt "$wanted"
for bad in born=soon none=1 name 'tag[7]=x' 'tag[x]=1' name+=1 name.city=x home=1 name=Dan \
    --if-version=2; do
    run 1 record patch people p 2 tag=lost "$bad"
done
run 1 record patch people p 9 born=1
run 0 record get people p 2
prints out.txt "$wanted"
run 0 record patch people p 2 tag=one 'home={"city":"Bonn"}'
run 0 record get people p 2
says out.txt '"tag":"one","home":{"city":"Bonn"}}'

# ---- answers as JSON; help by subject
run 0 check db --json
prints out.txt '{"ok": true, "findings": []}'
run 0 count db c --json
prints out.txt '{"count": 3}'
run 0 compact db --json
says out.txt '"file_bytes": '
run 0 recover db --json
says out.txt '"complete": true'
run 0 help
[ "$(wc -l <out.txt)" -le 24 ] || fault "the help does not fit a screen"
run 0 index --help
says out.txt "kiln index search DIR INDEX"

[ "$faults" -eq 0 ]
