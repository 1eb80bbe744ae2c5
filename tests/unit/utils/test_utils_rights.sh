#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The kiln command: whose the files are that it makes, and who may read them.
set -u
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"
umask 022

# has FORMAT WANTED FILE... -- what stat says of each
has() {
    local format=$1 wanted=$2 file
    shift 2
    for file in "$@"; do
        [ "$(stat -c "$format" "$file")" = "$wanted" ] || fault "$file: $format is not $wanted"
    done
}

# What is made of a private database is private, and the umask still counts.
run 0 put db c key value --create
run 0 backup db public
has %a 644 public
(umask 077 && "$kiln" backup db masked >/dev/null)
has %a 600 masked
chmod 600 db/data.kdb db/rfl/0*
run 0 backup db private
run 0 copy db copied
run 0 rescue db rescued --wait 1
has %a 600 private {copied,rescued}/data.kdb {copied,rescued}/rfl/0*

# all_private PATH... -- the group and others have no right to anything there
all_private() {
    [ -z "$(find "$@" -perm /077 2>&1)" ] || fault "not private: $(find "$@" -perm /077 2>&1)"
}
touch again.partial
run 0 backup db again
run 0 restore restored private
run 0 restore from-pipe <(cat public)
run 0 restore with-log public --lost-log db/rfl
"$kiln" backup db - >streamed
"$kiln" export db >exported
"$kiln" dump db c >dumped
"$kiln" sql db 'SELECT 1' --csv >table.csv
echo 'get c key > redirected' | "$kiln" shell db
run 0 import imported exported
"$kiln" export db | "$kiln" import import-of-pipe --create >/dev/null
run 0 backup db folder --keep 1d
run 0 restore from-folder folder
all_private again restored from-pipe with-log streamed exported dumped table.csv redirected \
    imported import-of-pipe folder from-folder copied rescued
"$kiln" scan db c >scanned
"$kiln" get db c key --raw >value
"$kiln" sql db 'SELECT 1' --json >rows
all_private scanned value rows
"$kiln" stat db >figures
run 0 restore shown public
"$kiln" export shown >shown.export
run 0 import shown-too shown.export
has %a 644 figures shown.export {shown,shown-too}/data.kdb
has %a 755 shown shown/rfl shown-too

# A database that is created from input follows the strictest input.
echo '{"n":1}' | tee open.json >closed.json
echo 'CREATE TABLE t(v);' | tee open.sql >closed.sql
chmod 600 closed.*
"$kiln" dump shown c >open.dump
"$kiln" load closed-lines c --create <dumped >/dev/null
"$kiln" dump db c | "$kiln" load closed-pipe c --create >/dev/null
run 0 record load closed-records t open.json closed.json
"$kiln" sql closed-sql --create <closed.sql >/dev/null
all_private closed-{lines,pipe,records,sql}
"$kiln" load open-lines c --create <open.dump >/dev/null
run 0 record load open-records t open.json
"$kiln" sql open-sql --create <open.sql >/dev/null
run 0 record load shown t closed.json
has %a 644 {open-lines,open-records,open-sql,shown}/data.kdb shown/rfl/0*

# A private folder protects the source, but not a copy outside it.
mkdir -m 700 home
mv shown home
run 0 backup home/shown home/inside
run 0 backup home/shown outside
run 0 restore outside.db home/inside
has %a 644 home/inside
all_private outside outside.db

# New segments are as data.kdb is, whoever makes them.
chmod 660 db/data.kdb db/rfl/0*
[ "$(id -u)" -eq 0 ] && chown -R 65534:65534 db
head -c 12000000 /dev/zero >large
run 0 put db c large --file large
has %a:%u:%g "$(stat -c %a:%u:%g db/data.kdb)" db/rfl/0*

# Whatever root creates in a database is as data.kdb is, even with a strict umask.
like_data() {
    local owner
    owner=$(stat -c %u:%g db/data.kdb)
    has %u:%g "$owner" db/* db/rfl/*
    has %a 660 db/data.kdb db/lock db/rfl/rfl.lock db/rfl/0*
}
run 0 key create key
run 0 delete db c large
rm db/lock db/rfl/rfl.lock
umask 077
run 0 compact db
like_data
run 0 encrypt db --key-file key
like_data
run 0 decrypt db --key-file key
like_data
rm -r db/rfl
run 0 recover db --without-log
like_data
has %a 770 db/rfl
rm -r db/rfl
run 0 recover db --without-log --log-moved --rfl-dir elsewhere
has %a:%u:%g "770:$(stat -c %u:%g db/data.kdb)" elsewhere
has %u:%g "$(stat -c %u:%g db/data.kdb)" elsewhere/*
umask 022

# A user who cannot give files away leaves the owner and the group their access.
user() {
    setpriv --reuid "$1" --regid "$1" --groups "$2" "$kiln" "${@:3}" >/dev/null 2>err.txt
}
if [ "$(id -u)" -eq 0 ] && chmod a+r key && user 65534 65534 help &&
    python3 -c 'import os; os.getxattr(".", "system.posix_acl_access")' 2>&1 | grep -q 'No data'; then
    run 0 put team c key value --create
    chown -R 65534:4000 team && chmod -R ug+rwX,o= team
    user 4001 4000 encrypt team --key-file key || fault "a member cannot encrypt: $(cat err.txt)"
    user 65534 65534 put team c key 2 --key-file key || fault "the owner is locked out"
    user 65534 65534 decrypt team --key-file key || fault "the owner cannot decrypt"
    user 4002 4000 put team c key 3 || fault "the group is locked out"
    run 0 encrypt team --key-file key
    user 4002 4000 put team c key 4 --key-file key || fault "root has dropped the ACL"
    chmod a+rx team
    setpriv --reuid 4003 --regid 4003 --clear-groups head -c 1 team/data.kdb >/dev/null 2>&1 &&
        fault "a stranger can read it"
fi

# The shell of who may not write reads.
as=()
chmod -R a+rX,a-w copied
[ "$(id -u)" -eq 0 ] && as=(setpriv --reuid 65534 --regid 65534 --clear-groups)
if "${as[@]}" "$kiln" list copied >/dev/null 2>&1; then
    echo 'get c key' | "${as[@]}" "$kiln" shell copied >out.txt 2>err.txt
    prints out.txt value
    says err.txt "no permission to write"
fi
chmod -R u+w copied

# A new database that cannot even be opened is taken away again; here its log is too large.
for command in copy rescue; do
    (trap '' XFSZ && ulimit -f 1024 && exec "$kiln" "$command" rescued "no-$command") 2>err.txt &&
        fault "$command has made a log above the limit"
    [ -z "$(find "no-$command" -type f)" ] || fault "a $command that failed has left files"
done

[ "$faults" -eq 0 ]
