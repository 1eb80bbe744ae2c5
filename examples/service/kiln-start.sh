#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Starts an application with its continuous backup, at the first boot and at every later one:
#
#     kiln-start.sh DIR PREFIX COMMAND [ARGUMENT ...]
#
# A host without the database restores it.  If the prefix is empty, the application creates it.
# A prefix that is a folder must exist, so that a missing mount is not taken for an empty one.
# When either process ends, the script stops the other one, the application first.  It exits with 0
# if the application succeeded or was asked to stop, and the backup is complete.
#
# KILN_SECRET has options for both commands, such as "--key-file /etc/app.key".
# KILN_FOLLOW has options for the follower, by default "--keep 7d".
# shellcheck disable=SC2086
set -u
dir=$1 prefix=$2
shift 2
application='' follower='' stopping=''
output=$(mktemp) || exit
trap 'rm -f "$output"' EXIT

runs() { [ -n "$1" ] && kill -0 "$1" 2>/dev/null; }
follow() {
    kiln backup "$dir" "$prefix" --follow ${KILN_FOLLOW---keep 7d} ${KILN_SECRET-} >"$output" &
    follower=$!
}
# After a signal, `wait` returns before the process has ended.
stop() {
    [ -n "$1" ] || return 0
    kill "$1" 2>/dev/null
    while runs "$1"; do sleep 0.1; done
    wait "$1"
}

trap 'stopping=1' INT TERM
if [ ! -e "$dir/data.kdb" ]; then
    kiln restore "$dir" "$prefix" ${KILN_SECRET-}
    case $? in
    0 | 9) ;;
    *) exit 1 ;; # A backup may exist, so the application must not begin with an empty database.
    esac
fi

# A stale copy must take no commit.  The follower writes rfl.hold only once it has not been refused.
# The commits of a restored database can be restored only from its own first base on.  The follower
# then removes restore.origin.
is_covered() {
    [ ! -e "$dir/restore.origin" ] && { [ ! -d "$dir/rfl" ] ||
        [ -n "$(find "$dir/rfl/" -name rfl.hold -size +0 -newer "$output")" ]; }
}
[ ! -e "$dir/data.kdb" ] || follow
while [ -n "$follower" ] && [ -z "$stopping" ] && ! is_covered; do
    runs "$follower" || exit 1
    sleep 0.1
done

if [ -z "$stopping" ]; then
    "$@" &
    application=$!
fi
while [ -z "$stopping" ] && runs "$application" && { [ -z "$follower" ] || runs "$follower"; }; do
    [ -n "$follower" ] || [ ! -e "$dir/data.kdb" ] || follow
    sleep 0.2
done

stop "$application"
status=$?
[ -z "$stopping" ] || [ $status -ne 143 ] || status=0

# A short first run may have ended before its follower had a base.
[ -n "$follower" ] || [ ! -e "$dir/data.kdb" ] || follow
tenths=0
while runs "$follower" && [ $((tenths += 1)) -le 300 ] && [ ! -s "$output" ] &&
    ! kiln backup info "$prefix" >/dev/null 2>&1; do
    sleep 0.1
done
stop "$follower" || status=1
exit $status
