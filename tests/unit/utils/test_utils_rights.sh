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

# New segments are as data.kdb is, whoever makes them.
chmod 660 db/data.kdb db/rfl/0*
[ "$(id -u)" -eq 0 ] && chown -R 65534:65534 db
head -c 12000000 /dev/zero >large
run 0 put db c large --file large
has %a:%u:%g "$(stat -c %a:%u:%g db/data.kdb)" db/rfl/0*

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
