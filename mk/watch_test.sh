#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# mk/watch_test.sh DIR LIMIT -- end a test that has stopped making progress.
#
# DIR/session holds the id of the test's session, and DIR/output is its output.  The test makes
# progress whenever its output grows.  In between, it is charged for the CPU time that it uses and
# for the time that it sleeps, but hardly for waiting for a CPU or a disk, so a busy machine does
# not fail it.  At LIMIT charged seconds the test is ended, and DIR/stalled is created.
#
# The caller keeps standard input open while the test runs.  When it is closed, any process that
# the test has left is ended too.
set -u
dir=$1 limit=$2
tick=$((limit < 3 ? limit : limit < 100 ? 3 : 15)) # each look reads all of /proc
output_bytes_max=$((256 << 20))
hertz=$(getconf CLK_TCK)
trap '' INT

# stat_lines FILE... -- "PID STATE CPU_TICKS" of each process or thread in the test's session
stat_lines() {
    cat "$@" 2>/dev/null | awk -v session="$(cat "$dir/session" 2>/dev/null)" '
        { pid = $1; sub(/.*\) /, "") }
        session != "" && $4 == session { print pid, $1, $12 + $13 + $14 + $15 }'
}

signal_all() {
    local pid
    for pid in $(stat_lines /proc/[0-9]*/stat | cut -d ' ' -f 1); do
        kill "-$1" "$pid" 2>/dev/null
    done
}

charged=0 cpu_before=0 size_before=0
while read -r -t "$tick" _ || [ $? -gt 128 ]; do
    size=$(stat -c %s "$dir/output" 2>/dev/null || echo 0)
    cpu=$(stat_lines /proc/[0-9]*/stat | awk '{ sum += $3 } END { print sum + 0 }')
    if [ "$size" -ne "$size_before" ] && [ "$size" -lt "$output_bytes_max" ]; then
        charged=0
    elif stat_lines /proc/[0-9]*/task/*/stat | grep -q ' [RD] '; then
        least=$((tick * hertz / 10))
        charged=$((charged + (cpu - cpu_before > least ? cpu - cpu_before : least)))
    else
        charged=$((charged + tick * hertz))
    fi
    cpu_before=$cpu size_before=$size
    if [ "$charged" -ge $((limit * hertz)) ]; then
        : >"$dir/stalled"
        signal_all TERM
        read -r -t "$tick" _
        break
    fi
done
signal_all KILL
