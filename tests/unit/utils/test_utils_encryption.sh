#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Encrypted databases in the kiln command: where secrets come from, conversions and key changes.
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"
unset KILN_KEY_FILE KILN_PASSPHRASE_FILE
marker=needle-in-the-data

# encrypted PATH -- no file there has the marker
encrypted() {
    [ -e "$1" ] || fault "there is no $1"
    ! grep -rlF -D skip $marker "$1" || fault "$1 has plain data"
}

plain() {
    grep -rqF -D skip $marker "$1" || fault "$1 is not plain"
}

# holds DIR OPTION... -- it opens so, and has the marker
holds() {
    run 0 get "$1" c k "${@:2}"
    prints out.txt $marker
}

silent() {
    [ ! -s err.txt ] || fault "an unexpected message: $(cat err.txt)"
}

# ---- key files
run 0 key create a.key
run 0 key create b.key
grep -qx '[0-9a-f]\{64\}' a.key || fault "a.key is not 64 digits"
[ "$(stat -c %a a.key)" = 600 ] || fault "a.key has the mode $(stat -c %a a.key)"
cmp -s a.key b.key && fault "two keys are equal"
cp a.key before.key
run 1 key create a.key
says err.txt 'never overwritten'
cmp -s a.key before.key || fault "a key was overwritten"
ln -s nowhere link.key
run 1 key create link.key

# ---- options
run 0 put db c k $marker --create --key-file a.key
silent
encrypted db
holds db --key-file a.key
holds db --key-file <(cat a.key)
before=$(cat db/data.kdb db/rfl/* | cksum)
for command in 'get db c k' 'put db c k other' 'list db' 'stat db' 'check db' 'export db' \
    'compact db' 'settle db' 'checkpoint db' 'recover db' 'rescue db new' 'copy db new' \
    'backup db new' 'shell db' 'shell db --read-only' 'sql db select(1)' 'index wait db' \
    'record load db p' 'decrypt db' 'encrypt db' 'key change db --new-key-file b.key'; do
    read -ra words <<<"$command"
    run 7 "${words[@]}"
    says err.txt 'give --key-file'
    run 7 "${words[@]}" --key-file b.key
    says err.txt 'the key is wrong'
done
[ "$before" = "$(cat db/data.kdb db/rfl/* | cksum)" ] || fault "a refused command has written"
[ ! -e new ] || fault "a refused command has left a file"
run 7 list db --key-file "$(cat a.key)"
grep -qFf a.key err.txt && fault "a key in the place of its file is printed"
run 7 put new c k v --create --key-file in.txt
says err.txt 'not a key file'
run 7 put new c k v --create --passphrase-file in.txt
says err.txt 'is empty'
run 7 put new c k v --create --passphrase-file <(yes | tr -d '\n')
says err.txt 'longer than 1024'
[ ! -e new ] || fault "a database was created without its secret"
run 2 list db --key-file a.key --ask-passphrase
run 7 list db --key-file b.key
says err.txt 'kiln list: db: the key is wrong'
printf '%064d\n' 0 >zero.key
run 7 put new c k v --create --key-file zero.key
says err.txt 'zero.key holds only zeros'
run 0 put open c k $marker --create
run 7 put open c k other --key-file a.key
says err.txt 'not encrypted'
holds open
run 0 stat db --key-file a.key --json
says out.txt '"encrypted": 1'
run 0 stat open --json
says out.txt '"encrypted": 0'
run 0 stat db --key-file a.key --human
says out.txt '; encrypted'

# ---- variables
printf 'correct horse\r\nsecond line\n' >pass.txt
KILN_KEY_FILE=a.key holds db
silent
KILN_KEY_FILE=b.key holds db --key-file a.key
KILN_KEY_FILE=b.key run 7 list db
says err.txt 'came from KILN_KEY_FILE'
KILN_KEY_FILE=a.key KILN_PASSPHRASE_FILE=pass.txt holds db
KILN_KEY_FILE=missing holds open
silent
KILN_KEY_FILE=a.key run 0 put open c other v --create
says err.txt 'open is not encrypted, although KILN_KEY_FILE is set'
holds open
KILN_KEY_FILE=a.key run 0 put by-variable c k $marker --create
says err.txt 'is encrypted because KILN_KEY_FILE is set'
encrypted by-variable
echo "{\"text\":\"$marker\"}" >records.json
KILN_KEY_FILE=a.key run 0 record load records-by-variable t records.json
KILN_KEY_FILE=a.key run 0 load lines-by-variable c --create
for name in records-by-variable lines-by-variable; do
    encrypted $name
    run 7 list $name
    run 0 list $name --key-file a.key
done
KILN_KEY_FILE='' run 0 put unset c k $marker --create
silent
plain unset
KILN_KEY_FILE=missing run 7 put new c k v --create
KILN_KEY_FILE=a.key KILN_PASSPHRASE_FILE=pass.txt run 7 put new c k v --create
[ ! -e new ] || fault "a database was created with an unclear secret"
KILN_KEY_FILE=a.key run 0 complete -- get db ''
prints out.txt $'words\nc'

# ---- backups, copies and exports
run 0 backup db db.bak --key-file a.key
encrypted db.bak
run 0 backup info db.bak
says out.txt encrypted
run 0 backup info db.bak --json
says out.txt '"encrypted": true'
run 7 backup verify db.bak
run 0 backup verify db.bak --key-file a.key
run 7 restore new db.bak --key-file b.key
KILN_KEY_FILE=a.key run 0 restore restored <(cat db.bak)
run 0 backup open open.bak
run 7 restore new open.bak --key-file a.key
says err.txt 'not restored: the backup is not encrypted'
KILN_KEY_FILE=a.key run 7 restore new <(cat open.bak)
says err.txt 'KILN_KEY_FILE forbids a plain database'
says err.txt '(KILN_KEY_FILE= kiln restore ...), and then run kiln encrypt'
KILN_KEY_FILE=a.key run 0 backup verify open.bak
KILN_KEY_FILE=a.key run 0 copy open copied-by-variable
KILN_KEY_FILE=a.key run 0 rescue open rescued-by-variable
KILN_KEY_FILE=a.key run 0 copy db decrypted-on-request --decrypt
holds decrypted-on-request
KILN_KEY_FILE=a.key run 0 rescue db rescued
run 0 copy db copied --key-file a.key
run 0 copy open copied-in --new-key-file a.key
run 0 export db --key-file a.key
mv out.txt db.export
plain db.export
run 0 import imported db.export --key-file a.key
for db in restored rescued copied copied-in imported {copied,rescued}-by-variable; do
    encrypted "$db"
    holds "$db" --key-file a.key
done
run 0 copy db copied-out --key-file a.key --decrypt
holds copied-out
run 0 copy db copied-b --key-file a.key --new-key-file b.key
holds copied-b --key-file b.key
run 2 copy db new --decrypt --new-key-file b.key

# ---- in place
run 2 encrypt open
run 0 encrypt open --key-file a.key
encrypted open
holds open --key-file a.key
run 0 encrypt open --key-file a.key --new-key-file b.key
says out.txt 'new data key'
run 7 list open --key-file a.key
KILN_KEY_FILE=b.key run 0 decrypt open
holds open
run 0 decrypt open --key-file b.key
says out.txt 'nothing was changed'
run 0 check open
run 1 key change open --new-key-file a.key
run 1 encrypt new --key-file a.key
[ ! -e new ] || fault "encrypt has created a database"

KILN_KEY_FILE=a.key run 0 encrypt unset
says err.txt 'the key is that in a.key'
run 1 key change unset --key-file a.key --new-key-file before.key
says err.txt 'the same as the old one'

# ---- a database that archives its log
archives_test() {
    PYTHONPATH=$KILN_SRC/bindings/python KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so \
        python3 -B -c "
import kiln
for name in 'logged', 'young':
    with kiln.open(name, archive_dir='vault') as db:
        if name == 'logged':
            db.archive_now()
            db.backup('logged.bak')
        with db.write() as txn:
            txn.collection('c', create=True)[b'k'] = b'$marker'
" || fault "no database that archives"
    run 1 encrypt logged --key-file a.key
    says err.txt '--archive DIR'
    run 1 encrypt logged --key-file a.key --archive vualt
    says err.txt 'create the directory'
    holds logged
    run 0 encrypt logged --key-file a.key --archive vault
    silent
    says out.txt 'vault: received the end of the old log, which is plain'
    run 0 restore replayed logged.bak --archive vault
    holds replayed
    run 1 decrypt logged --key-file a.key --archive vualt
    [ ! -e vualt ] || fault "a mistyped archive was created"
    run 0 decrypt logged --key-file a.key --archive vault
    says out.txt 'which needs the old key'
    run 0 encrypt young --key-file a.key --archive vault
    says err.txt 'vault had no segment of this database'
}
[ -n "${KILN_SANITIZE:-}" ] || archives_test # Python cannot load a sanitized library

# ---- a damaged copy of the header
export KILN_KEY_FILE=a.key
for db in copied-out copied; do
    for offset in 100 49252; do
        run 0 check $db
        silent
        printf 'damage' | dd of=$db/data.kdb bs=1 seek=$offset conv=notrunc status=none
        run 0 check $db
        prints out.txt ok
        says err.txt 'a copy of the header in data.kdb is damaged'
        run 0 check $db --json
        says out.txt '"ok": true'
        run 0 put $db c other v
    done
    run 0 check $db
    silent
done
unset KILN_KEY_FILE

# ---- while another process has the database open
mkfifo lines answers
"$kiln" shell db --key-file a.key <lines >answers &
exec 3>lines 4<answers
shell_reads() {
    echo "put c k $marker" >&3
    echo 'get c k' >&3
    read -r -t 60 answer <&4
    [ "${answer:-}" = $marker ] || fault "the shell does not answer"
}
shell_reads
run 0 stat db --json
says out.txt '"encrypted": 1'
run 7 get db c k
run 1 decrypt db --key-file a.key
says err.txt INUSE
run 2 key change db --key-file a.key
run 7 key change db --key-file a.key --new-key-file missing
run 0 key change db --key-file a.key --new-key-file b.key
shell_reads
run 7 list db --key-file a.key
holds db --key-file b.key
exec 3>&- 4<&-
wait $! || fault "the shell has failed"
encrypted db
run 0 check db --key-file b.key
# A command that was killed after the new key took effect can be repeated.
run 0 key change db --key-file a.key --new-key-file b.key
run 0 encrypt db --key-file a.key --new-key-file b.key
run 7 key change db --key-file a.key --new-key-file before.key
holds db --key-file b.key

# ---- passphrases
run 0 key change db --key-file b.key --new-passphrase-file pass.txt
run 7 list db
says err.txt 'give --passphrase-file'
run 7 list db --key-file b.key
run 1 key change db --passphrase-file pass.txt --new-passphrase-file <(echo correct horse)
KILN_KEY_FILE=b.key KILN_PASSPHRASE_FILE=<(printf 'correct horse') run 0 put db c other v
python3 -B "$KILN_SRC/tests/unit/utils/utils_passphrase.py" || fault "at a terminal"

exit $((faults > 0))
