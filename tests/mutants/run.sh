#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# tests/mutants/run.sh [MUTANT...] -- each mutant is caught by one of the tests that it names.
#
# Each worker copies the tree below $KILN_BUILD/run with what is built of it.  For each mutant the
# copy is changed, and the tests that it names run until one fails, crashes or stalls: first at their
# size in `make test`, then at full size.  At the end, each test that caught a mutant must pass at the
# same size on the unchanged tree.
# The last line is a summary; $KILN_BUILD/run/table.md says which test caught which mutant, and
# $KILN_BUILD/run/logs has that test's output.
# Environment: KILN_BUILD (default build), KILN_JOBS (workers, default 2), KILN_CRASH_STATES (default
# 4000 at full size), KILN_MUTANT_SECONDS (that a test may go without progress, default 120).
# Exit code: 0 when every mutant is caught and the control passes.
set -u
KILN_SRC=${KILN_SRC:-$(cd "$(dirname "$0")/../.." && pwd)}
KILN_BUILD=$(cd "${KILN_BUILD:-$KILN_SRC/build}" && pwd) || exit 2
KILN_SRC=$(cd "$KILN_SRC" && pwd) || exit 2
[ $# -gt 0 ] || set -- "$KILN_SRC"/tests/mutants/*.mutant
work=$KILN_BUILD/run
jobs=${KILN_JOBS:-2}
began=$SECONDS
export KILN_TEST_TIMEOUT=${KILN_MUTANT_SECONDS:-120} KILN_TEST_FAIL_FAST=1
exec 9>"$work.lock" && flock 9 || exit 2 # an interrupted run may still be removing its copies
trap 'rm -rf "$work"/tree.* "$work/claimed"' EXIT

# Copies the sources and the objects, so that only what a mutant changes is compiled again.
copy_tree() {
    local part
    rm -rf "$copy" && mkdir -p "$copy/build" || return
    for part in "$KILN_SRC"/*; do
        [[ ${part##*/} == build* || $KILN_BUILD/ == "$part"/* ]] || cp -a "$part" "$copy/" || return
    done
    for part in obj internal libraft flags arrow_flags sources; do
        [ ! -e "$KILN_BUILD/$part" ] || cp -a "$KILN_BUILD/$part" "$copy/build/" || return
    done
    find "$copy/build" -name '*.d' -exec sed -i 's|^[^ ]*/obj/|build/obj/|' {} +
}

# run_tests SIZE TEST... -- builds and runs them, "short" or "full".
# Returns 1 if one fails, and 2 if one does not build.  The output is in $copy.log.
run_tests() {
    local size=(KILN_TEST_SIZES=mk/test_sizes.txt) test targets=() paths=()
    [ "$1" = short ] || size=(KILN_TEST_SIZES= "KILN_CRASH_STATES=${KILN_CRASH_STATES:-4000}")
    for test in "${@:2}"; do
        case $test in
        tests/unit/objects/*.sh) targets+=(build/tests/unit/objects/objects_tool) paths+=("$test") ;;
        tests/unit/follow/*.sh) targets+=(all build/tests/unit/follow/follow_writer) paths+=("$test") ;;
        tests/cluster/test_load_atomic.sh | tests/cluster/test_server_request_faults.sh)
            targets+=(all build/tests/cluster/planted_node) paths+=("$test") ;;
        tests/tidy/test_runner_skips.sh) targets+=(build/tests/tidy/skipping_cases) paths+=("$test") ;;
        *.sh) targets+=(all) paths+=("$test") ;; # a script may use any program or library
        *) targets+=("build/$test") paths+=("build/$test") ;;
        esac
    done
    env -u MAKEFLAGS -u MAKELEVEL make -C "$copy" -r -s -j"$jobs" BUILD=build CC="${KILN_CC:-gcc}" \
        "${targets[@]}" >"$copy.log" 2>&1 || return 2
    env -C "$copy" "${size[@]}" KILN_BUILD=build KILN_TEST_JOBS="$jobs" \
        bash mk/run_tests.sh "${paths[@]}" >"$copy.log" 2>&1
    grep -aqE '^[0-9]+ passed, [0-9]+ failed$' "$copy.log" || return 2 # the runner has died
    # The exit code would also count a test that `make test` leaves out.
    ! grep -aq '^FAIL  tests/' "$copy.log"
}

# find_catcher TEST... -- like run_tests, one at a time.  $catcher is the last size and test.
find_catcher() {
    local size test
    for size in short full; do
        for test in "$@"; do
            catcher="$size $test"
            run_tests "$size" "$test" || return
        done
    done
}

# restore FILE -- undoes a mutant without compiling.  The source gets its old time back.  What was
# made from it is copied again and has a new time, so make relinks everything that had the mutant.
restore() {
    local made
    cp -p "$copy.file" "$copy/$1" || return
    while read -r made; do
        cp "$KILN_BUILD/$made" "$copy/build/$made" || return
    done < <(cd "$copy/build" && find obj internal/kiln.words -type f ! -name '*.d' -newer "$copy.began")
}

# try MUTANT NAME -- prints the result, and records a caught mutant in rows and catchers
try() {
    local mutant=$1 name=$2 start=$SECONDS fit file tests catcher how
    fit=$(perl "$KILN_SRC/tests/mutants/mutant.pl" check "$copy" "$mutant") || return
    { read -r file && read -r tests; } <<<"$fit"
    cp -p "$copy/$file" "$copy.file" && touch "$copy.began" || exit 2
    perl "$KILN_SRC/tests/mutants/mutant.pl" apply "$copy" "$mutant" >/dev/null || return
    # shellcheck disable=SC2086 # words on purpose
    find_catcher $tests
    case $? in
    0) printf '%-32s SURVIVED\n' "$name" ;;
    1)
        how=${catcher##*/}$(sed -n '/ (exit code 1)$/d; s/^FAIL .*\( (.*)\)$/\1/p' "$copy.log")
        printf '%-32s caught by %s in %d s\n' "$name" "$how" $((SECONDS - start))
        echo "$catcher" >>"$work/catchers"
        printf '| `%s` | %s | %s | %d |\n' "$name" "$(sed -n 's/^breaks: //p' "$mutant")" "$how" \
            $((SECONDS - start)) >>"$work/rows"
        ;;
    *) printf '%-32s does not build\n%s\n' "$name" "$(tail -n 20 "$copy.log")" ;;
    esac
    cp "$copy.log" "$work/logs/$name.txt"
    restore "$file" || exit 2
}

# worker MUTANT... -- tries those that no other worker has claimed
worker() {
    local mutant name
    copy_tree || exit 2
    for mutant in "$@"; do
        name=$(basename "$mutant" .mutant)
        grep -qF "| \`$name\` |" "$work/rows" && continue
        if mkdir "$work/claimed/$name" 2>/dev/null; then try "$mutant" "$name"; fi
    done
}

# A test that fails without a mutant has caught nothing.
control() {
    local size tests status=0
    for size in short full; do
        mapfile -t tests < <(sed -n "s/^$size //p" "$work/catchers" | sort -u)
        if [ "${#tests[@]}" -gt 0 ] && ! run_tests "$size" "${tests[@]}"; then
            grep -av '^ok ' "$copy.log"
            status=1
        fi
    done
    return $status
}

# An interrupted campaign keeps the mutants that were caught.  Their tests must run every time.
mark=${KILN_CAMPAIGN:+$KILN_CAMPAIGN/mutants}
unset KILN_CAMPAIGN
[ -e "$mark" ] || rm -rf "$work"
rm -rf "$work/claimed" && mkdir -p "$work/claimed" "$work/logs" &&
    touch "$work/rows" "$work/catchers" ${mark:+"$mark"} || exit 2
for ((index = 0; index < jobs && index < $#; index++)); do
    copy=$work/tree.$index
    (trap 'exit 130' INT; worker "$@") & # a background job would ignore the interrupt
done
wait
printf '| mutant | what it breaks | caught by | seconds |\n|---|---|---|---|\n' >"$work/table.md"
sort "$work/rows" >>"$work/table.md"
caught=$(wc -l <"$work/rows")
control || { echo "control: these tests fail without a mutant"; exit 1; }
echo "$# mutants, $caught caught, $(($# - caught)) not, $((SECONDS - began)) s"
[ "$caught" -eq $# ]
