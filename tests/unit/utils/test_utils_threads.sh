#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln export, record dump and record load write and refuse the same with any number of threads.
set -u
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

seq 6000 | awk '{ printf "{\"n\":%d,\"r\":%d.25,\"g\":{\"t\":[\"a,\",\"%0800d\"]}}\n", $1, $1, $1 }' >in.txt
run 0 container define db rows --create --versions
run 0 record load db rows --create --threads 3
sed -i '5000s/"r":/"r"/' in.txt
for threads in 1 3; do
    run 1 record load db rows --threads $threads
    mv err.txt "refusal.$threads"
done
cmp -s refusal.1 refusal.3 || fault "the error depends on the threads"
says refusal.1 "line 5000, column"

for command in "export db" "record dump db rows" "record dump db rows --csv"; do
    # shellcheck disable=SC2086
    for options in "--threads 1" "--threads 2" "--threads 64 --cache 4M"; do
        run 0 $command $options
        [ "$options" != "--threads 1" ] || cp out.txt one.txt
        cmp -s one.txt out.txt || fault "kiln $command $options: not what one thread writes"
    done
done
run 2 export db --threads 0
"$kiln" record dump db rows --threads 2 >/dev/full 2>err.txt && fault "a full output is no error"
[ "$(wc -l <err.txt)" -eq 1 ] || fault "a full output is not told once"

[ "$faults" -eq 0 ]
