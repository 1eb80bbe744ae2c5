#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# gigatest with --encrypt, --text and --compress: the load, a resumption, verification and reports.
# shellcheck source=/dev/null
. "$KILN_SRC/tests/unit/gigatest/gigatest_testing.sh"
kiln=$KILN_BUILD/bin/kiln
unset KILN_KEY_FILE KILN_PASSPHRASE_FILE
phrase='the invoice for order'

run 0 2k --db text --text --verify --json text.json
grep -qF "$phrase" text/data.kdb || fault "--text has stored no notes"
run 1 --db text --resume --compress
says err.txt 'created with --compress off'
run 1 --db text --verify --encrypt
"$kiln" record patch text person 7 job=Idler >/dev/null || fault "the patch has failed"
run 1 --db text --verify
says err.txt 'record 7: field job is missing or wrong'
printf 'record patch person %d job=Idler\n' {8..27} | "$kiln" shell text >/dev/null # some are read
run 1 --db text --resume --mixed 2k
says err.txt 'differs from what was written'

run 0 2k --db encrypted --text --encrypt --verify --json encrypted.json --html encrypted.html
says out.txt '; encrypted'
says encrypted.json '"encrypt": true'
! grep -rlF "$phrase" encrypted || fault "--encrypt has stored plain text"
[ "$(json text.json records_checksum)" = "$(json encrypted.json records_checksum)" ] ||
    fault "the checksums differ"
run 1 --db encrypted --verify
says err.txt 'without --encrypt or --key-file'
run 0 --db encrypted --resume --encrypt --update 500 --mixed 1k --verify
printf %02x {0..31} >public.key
"$kiln" check encrypted --key-file public.key >/dev/null || fault "the manual's key does not fit"
run 0 --db encrypted --verify --key-file public.key
KILN_KEY_FILE=public.key run 0 2k --db by-variable --text --verify
! grep -rlF "$phrase" by-variable || fault "KILN_KEY_FILE was ignored"
"$kiln" check by-variable --key-file public.key >/dev/null || fault "KILN_KEY_FILE gave no key"
run 0 100 --db encrypted --overwrite --encrypt --remove
[ ! -e encrypted ] || fault "--remove has left an encrypted database"

run 0 30k --db compressed --compress --encrypt --txn 1k --verify --json compressed.json
says out.txt 'compression '
says compressed.json '"compress": true'
awk -v ratio="$(json compressed.json compression_ratio)" 'BEGIN { exit !(ratio > 2) }' ||
    fault "the ratio is $(json compressed.json compression_ratio)"
run 0 --db compressed --resume --encrypt --update 2k --delete 1k --mixed 2k --txn 1k --verify
says out.txt 'compression '
finish
