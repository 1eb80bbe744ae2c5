#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln record load: compressed files and archives, their damage, and the limits on unpacking.
# shellcheck disable=SC2016
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# loads FILE RECORDS [OPTION...] -- by name and from a pipe; the messages are in err.txt
loads() {
    local got source
    for source in - "$1"; do
        rm -rf db
        "$kiln" record load db c "$source" --durability lazy "${@:3}" < <(cat "$1") >out.txt 2>err.txt
        got=$("$kiln" record dump db c | sed -E 's/^\{"\$id":[0-9]+,?/{/' | tr -d '\n')
        [ "$got" = "$2" ] || fault "$1 as $source: $got, not $2: $(cat err.txt)"
    done
}

# refused FILE WORDS
refused() {
    run 1 record load none c "$1" --dry-run
    says err.txt "$2"
    "$kiln" record load none c - --dry-run < <(cat "$1") >out.txt 2>err.txt && fault "$1 loads from a pipe"
    says err.txt "$2"
}

# never_shorter FILE COUNT FIRST STEP [WHOLE] -- each truncation and each changed byte, from offset
# FIRST on, is refused or leaves all COUNT records.  Only a cut at offset WHOLE is a complete input.
never_shorter() {
    python3 - "$@" <<'END' >commands.txt
import sys
data = open(sys.argv[1], "rb").read()
for at in range(int(sys.argv[3]), len(data), int(sys.argv[4])):
    changed = data[:at] + bytes([data[at] ^ 0x10]) + data[at + 1:]
    for name, variant in (f"cut{at}", data[:at]), (f"changed{at}", changed):
        if name != "cut" + "".join(sys.argv[5:]):
            open(name, "wb").write(variant)
            print(f"record load c {name} --dry-run")
END
    "$kiln" shell --memory --keep-going <commands.txt >out.txt 2>err.txt
    grep '^records' out.txt | grep -v " $2\$" && fault "a damaged $1 loads in part"
    [ $(($(grep -c '^records' out.txt) + $(grep -c 'records are committed' err.txt))) -eq \
        "$(wc -l <commands.txt)" ] || fault "a damaged $1 has no result: $(tail -n 3 err.txt)"
    rm -f cut[0-9]* changed[0-9]*
}

printf 'item,n\ntea,1\n' >a.csv
printf 'rice,2\n' >rest.txt
one='{"item":"tea","n":1}'
two=$one'{"item":"rice","n":2}'

# ---- compressed streams
for tool in zstd xz bzip2 gzip; do
    $tool <a.csv >first
    loads first "$one"
    says err.txt "CSV, $tool"
    { cat first; $tool </dev/null; $tool <rest.txt; } >f
    loads f "$two"
    { cat first; $tool <rest.txt; } >f
    never_shorter f 2 10 1 "$(wc -c <first)"
    cat first rest.txt >f
    refused f "the $tool data is"
    tar -cf - a.csv | $tool >f
    loads f "$one"
    says err.txt "CSV, tar, $tool"
    $tool </dev/null >empty
    loads empty ''
    run 0 record load none c empty first --dry-run --separator ,
    says out.txt 'records    1'
    head -c -1 empty >f
    refused f "the $tool data is"
    cat empty rest.txt >f
    refused f "the $tool data is"
    printf 'k\tv\n' | $tool >in.txt
    run 0 load keys.db "$tool" --create
    prints out.txt 1
done
: >in.txt
pzstd -q <a.csv >f
loads f "$one"
printf 'a\tb\nx\ty\n' | zstd >one.tsv.zst
run 0 record load none c one.tsv.zst --dry-run
says out.txt 'TSV, zstd'

# ---- archives with one data file
mkdir -p pack/__MACOSX
cp a.csv pack/données.csv
echo about | tee pack/README.txt >pack/__MACOSX/._données.csv
: >pack/empty.csv
for option in -0 -9 -fz '-Z bzip2' -fd; do
    rm -f f.zip
    # shellcheck disable=SC2086
    zip -qr $option f.zip pack
    loads f.zip "$one"
    says err.txt 'zip archive, and its one data file is loaded: pack/données.csv'
done
zip -q - - <a.csv | cat >f
loads f "$one"
rm f.zip
zip -qP secret f.zip a.csv
refused f.zip 'Passphrase required'
echo '<Types/>' >'[Content_Types].xml'
zip -q -nw sheet.xlsx '[Content_Types].xml' a.csv
refused sheet.xlsx 'a spreadsheet'
zip -q about.zip pack/README.txt
refused about.zip 'has no data file'
zip -q empty.zip pack/empty.csv
loads empty.zip ''
mkdir linked
cp a.csv linked/_data
ln -s _data linked/b.csv
cp a.csv linked/a.csv
ln -s a.csv linked/same.csv
zip -q -r -y linked.zip linked
run 0 record load none c linked.zip --dry-run
"$kiln" record load none c linked --dry-run 2>err.txt | grep '^records' >wanted.txt
says out.txt "$(cat wanted.txt)"
gzip <linked.zip >f
refused f 'has a symbolic link'
ln -s ../a.csv linked/outside.csv
zip -q -r -y linked.zip linked
run 1 record load none c linked.zip --dry-run
says err.txt 'outside of the archive'
zip -q a.zip a.csv
cat a.zip a.zip >f
refused f 'its directory'

# ---- archives with several
mkdir many
printf 'item,n\ntea,1\n' >many/1.csv
printf '\357\273\277n;item\r\n2;rice\r\n' | gzip >many/2.csv.gz
printf '{"item":"jam","kg":true}\n' >many/3.jsonl
echo 'who,year' >many/citation.csv
three=$one'{"n":2,"item":"rice"}{"item":"jam","kg":true}'
zip -q many.zip many/*
tar -cf many.tar many/*
zstd -q many.tar
tar -cf nested.tar many.zip
tar -cf - many/1.csv >joined.tar
tar -cf - many/[23]* >>joined.tar
for archive in joined.tar many.zip many.tar many.tar.zst nested.tar; do
    loads $archive "$three"
    says err.txt 'its 3 data files are loaded'
    says err.txt 'field      kg: bool'
done
says err.txt 'left out as documentation: citation.csv'
run 0 record load none c many.zip --dry-run --json --type kg:text
says out.txt '"kg": "text"'
zip -qX f2.zip many/[13]*
never_shorter f2.zip 2 4 3
tar -b 1 -cf f many/[13]*
truncate -s -512 f # one block of zeros is an end
never_shorter f 2 512 32
printf 'k\tv\n' | tee k1 >k2
tar -cf in.txt k1 k2
run 1 load keys.db many --create
says err.txt 'several files, such as k1 and k2'
: >in.txt

printf 'n\n2.5\n' >many/4.csv
zip -q wide.zip many/[14]*
run 0 record load wide.db c wide.zip
says err.txt 'field      n: double'
run 1 record load none c wide.zip --dry-run --type lb:text
says err.txt 'no file has a column "lb"'
run 0 record load mixed.db c many.zip many/4.csv many.tar.zst
prints out.txt 7
says err.txt 'field      n: double'
printf 'n,m\n1\n' >many/4.csv
zip -q bad.zip many/[14]*
refused bad.zip 'many/4.csv: line 2'

# A load that has stopped continues inside the archive.
mkdir parts
for part in 1 2 3; do { echo n; seq $((part * 10)) $((part * 10 + 4)); } >parts/$part.csv; done
tar -cf - parts/* | xz >parts.txz
printf 'n\n22\n' >in.txt
run 0 record load resumed.db c -
run 0 index define resumed.db by_n c n --unique
"$kiln" record load resumed.db c parts.txz --batch 2 2>err.txt
says err.txt '6 records are committed'
run 0 record delete resumed.db c 1
run 0 record load resumed.db c parts.txz --batch 2
run 0 sql resumed.db 'SELECT count(*) AS n, sum(n) AS total FROM c' --json
prints out.txt '{"n":15,"total":330}'

# The work grows with the size of an archive, not with the square of its members.
if [ -r /proc/self/io ]; then
    for part in {1..40}; do { echo n; head -c 300000 /dev/zero | tr '\0' x; echo; } >"parts/$part.csv"; done
    tar -cf f parts
    bytes=$("$kiln" record load none c f --dry-run >out.txt 2>err.txt; sed -n 's/^rchar: //p' /proc/$BASHPID/io)
    says out.txt 'records    40'
    [ "$bytes" -lt $((5 * $(wc -c <f))) ] || fault "$bytes bytes are read for $(wc -c <f)"
fi

# ---- threads unpack a long pipe
{ echo n,t; yes "1,$(printf '%0500d' 0 | tr 0 x)" | head -n 42000; } | zstd -1 >long.zst
"$kiln" record load none c - --dry-run < <(cat long.zst) >out.txt 2>err.txt
says out.txt 'records    42000'

# ---- a name is never a path
python3 - <<'END'
import io, os, tarfile
with tarfile.open("paths.tar", "w") as tar:
    member = tarfile.TarInfo(os.path.abspath("made\033[2J.csv"))
    member.size = 13
    tar.addfile(member, io.BytesIO(b"item,n\ntea,1\n"))
END
loads paths.tar "$one"
says err.txt 'made?[2J.csv'
compgen -G 'made*' && fault "a member was written"

# ---- limits
cp a.csv f
for layer in gzip zstd zstd xz bzip2 gzip; do
    $layer <f >g && mv g f
done
loads f "$one"
gzip <f >g
refused g 'packed more than the limit of 6 times'
head -c 64M /dev/zero | zstd >zeros.zst
truncate -s 1T pack/README.txt
{ tar -cf - pack/README.txt | head -c 512 | zstd; for _ in {1..99}; do cat zeros.zst; done; } >f
refused f 'unpacks to more than the limit'
rm pack/README.txt
refused zeros.zst 'limit'

exit $((faults > 0))
