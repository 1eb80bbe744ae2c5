#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# mk/run_tests.sh TEST... -- run test programs and test scripts, report, count.
#
# Each test runs in a fresh directory of its own (working directory and TMPDIR), removed afterwards,
# until it ends or stalls (mk/watch_test.sh).  A test passes when it exits with 0.  What is counted: the cases of a CUnit
# program (its summary's row "tests"), one for anything else.  Each of these is a failed case too:
#   a program that is not there; one that crashes or runs out of time; one that exits with non-zero
#   though no case failed; one with a CUnit summary of no case at all; an inactive case.
# A test that exits with 77 cannot run in this build.  It is counted as skipped, and its last line is the reason.
# So is each case that a test reports as skipped (mk/test_skips.awk).
# A test has an empty HOME, and none of the user's settings (mk/test_environment.sh).
# The last line of output is "N passed, N failed"; the exit code is 0 only when nothing failed.
#
# Environment:
#   KILN_BUILD         the build directory (default build); tests get it as an absolute path
#   KILN_TEST_JOBS     tests at a time (default 2; make test: up to three per core)
#   KILN_TEST_TIMEOUT  seconds that a test may go without progress (default 300)
#   KILN_SEED          the seed of every random test (default 1)
#   KILN_TEST_SIZES    a file like mk/test_sizes.txt: which tests are shortened, and start first
#   KILN_TEST_SKIPS    a file like mk/test_skips.txt: a skipped case that it does not list fails
#   KILN_CAMPAIGN      a directory of results, from mk/campaign.sh: a finished test is not repeated
#   KILN_TEST_LONG     1: tests run at their full size (make test-long)
#   KILN_TEST_TMP      where the fresh directories are made (default $KILN_BUILD/tmp)
#   KILN_TEST_WRAP     words put before each test program, e.g. "valgrind -q"
#   KILN_BUILD_RC      exit code of the build that went before; non-zero counts as one failed
set -u

KILN_SRC=$(cd "$(dirname "$0")/.." && pwd) || exit 2
KILN_BUILD=${KILN_BUILD:-$KILN_SRC/build}
mkdir -p "$KILN_BUILD" || exit 2
KILN_BUILD=$(cd "$KILN_BUILD" && pwd) || exit 2
tmp_root=${KILN_TEST_TMP:-$KILN_BUILD/tmp}
jobs=${KILN_TEST_JOBS:-2}
export KILN_SRC KILN_BUILD KILN_TEST_TIMEOUT=${KILN_TEST_TIMEOUT:-300} KILN_TEST_WATCHED=1
export KILN_SEED=${KILN_SEED:-1}
export KILN_TEST_SEED=${KILN_TEST_SEED:-$KILN_SEED}

# counts FILE -- prints "passed failed" of all CUnit summaries in FILE, nothing if there is none
counts() {
    awk '$1 == "tests" && NF == 6 && $2 ~ /^[0-9]+$/ {
             seen = 1; passed += $4; failed += $5; total += $2; inactive += $6
         }
         END { if (seen) print passed, failed + inactive, total }' "$1"
}

# size_of TEST -- sets rank, divisor and skip from the test's line in $KILN_TEST_SIZES
size_of() {
    local pattern
    rank=0
    while read -r pattern divisor skip; do
        rank=$((rank + 1))
        # shellcheck disable=SC2053 # a pattern on purpose
        [[ $pattern != '#'* && /$1 == */$pattern ]] && return
    done <"${KILN_TEST_SIZES:-/dev/null}"
    rank=$((rank + 1)) divisor=1 skip=
}

# children_cpu -- prints the CPU seconds of the processes that this runner has waited for
children_cpu() {
    awk -v hertz="$(getconf CLK_TCK)" '{ printf "%.1f", ($16 + $17) / hertz }' /proc/$$/stat
}

# is_expected SKIP LIST -- without a list, every skip is
is_expected() {
    local pattern
    [ -n "$2" ] || return 0
    while read -r pattern; do
        # shellcheck disable=SC2053 # a pattern on purpose
        [[ $1 == $pattern ]] && return 0
    done <"$2"
    return 1
}

# run_one DIR TEST -- leaves DIR/output and DIR/result ("passed failed skipped"), prints its report
run_one() {
    local dir=$1 test=$2 name output status start passed failed why found total command watcher
    name=${test#"$KILN_BUILD/"}
    name=${name#"$KILN_SRC/"}
    local record=${KILN_CAMPAIGN:+$KILN_CAMPAIGN/${name//\//_}} expected=${KILN_TEST_SKIPS:-} skips skipped=0
    if [ -s "$record" ]; then
        head -n 1 "$record" >"$dir/result"
        sed '1d; 2s/$/ (before the interruption)/' "$record"
        return 0
    fi
    output=$dir/output
    mkdir -p "$dir/tmp" "$dir/home"
    start=$SECONDS
    size_of "$test"
    # Most simulations have one thread and nothing to race, so TSan runs a tenth of their rounds.
    case ${KILN_SANITIZE:-}:$name in
    *:tests/sim/test_cluster_*_seeds) ;; # with fewer seeds, they would not reach every event
    *thread*:tests/crash/* | *thread*:tests/fuzz/* | *thread*:tests/sim/test_cluster_*) divisor=$((divisor * 10)) ;;
    esac
    export KILN_TEST_DIVISOR=$divisor KILN_TEST_SKIP=$skip
    unset KILN_TEST_SIZES KILN_TEST_SKIPS KILN_CAMPAIGN KILN_BUILD_RC
    if [ ! -f "$test" ]; then
        echo "no such test: was it built?" >"$output"
        status=127
    else
        # shellcheck disable=SC2206 # words on purpose
        case $test in *.sh) command=(bash "$test") ;; *) command=(${KILN_TEST_WRAP:-} "$test") ;; esac
        exec 9> >(exec bash "$KILN_SRC/mk/watch_test.sh" "$dir" "$KILN_TEST_TIMEOUT" >/dev/null 2>&1)
        watcher=$!
        (cd "$dir/tmp" && echo $BASHPID >"$dir/session" && HOME=$dir/home TMPDIR=$dir/tmp exec setsid env --default-signal "${command[@]}") \
            >"$output" 2>&1 </dev/null 9>&-
        status=$?
        exec 9>&-
        wait "$watcher"
        [ ! -e "$dir/stalled" ] || status=124
    fi 2>/dev/null

    passed=0 failed=0 why=
    found=$(counts "$output")
    mapfile -t skips < <(awk -f "$KILN_SRC/mk/test_skips.awk" "$output")
    if [ "$status" -eq 77 ] && [ -z "$found" ]; then
        skips=("all cases: $(tail -n 1 "$output")") status=0
    elif [ -n "$found" ]; then
        read -r passed failed total <<<"$found"
        [ "$total" -eq 0 ] && { failed=1; why="ran no case"; }
        # CUnit has no skips, and counts such a case as passed.
        [[ $test == *.sh ]] || passed=$((passed > ${#skips[@]} ? passed - ${#skips[@]} : 0))
    elif [ "$status" -eq 0 ]; then
        passed=1
    fi
    if [ "$status" -ne 0 ] && [ "$failed" -eq 0 ]; then
        failed=1
    fi
    case $status in
    0) ;;
    124) why="no progress for $KILN_TEST_TIMEOUT s" ;;
    *) why=${why:-exit code $status} ;;
    esac
    {
        if [ "$failed" -ne 0 ]; then
            printf 'FAIL  %-56s %4d passed, %d failed, %d s%s\n' "$name" "$passed" "$failed" \
                $((SECONDS - start)) "${why:+ ($why)}"
            tail -c 20000 "$output" | awk '{ print "      | " $0 }' # it ends the last line
        elif [ "$passed" -ne 0 ]; then
            printf 'ok    %-56s %4d %5d s %6s s of CPU\n' "$name" "$passed" $((SECONDS - start)) "$(children_cpu)"
        fi
        for skip in "${skips[@]}"; do
            if is_expected "$name $skip" "$expected"; then
                echo "skip  $name $skip"
                skipped=$((skipped + 1))
            else
                echo "FAIL  $name $skip (skipped, and $expected does not list it)"
                failed=$((failed + 1))
            fi
        done
    } >"$dir/report"
    echo "$passed $failed $skipped" >"$dir/result"
    # A failure is kept too, because a race may not fail again.
    [ -z "$record" ] || cat "$dir/result" "$dir/report" >"$record"
    cat "$dir/report" # one write: lines of parallel tests do not mix
    rm -rf "${dir:?}/tmp"
    return 0
}

if [ "${1-}" = --one ]; then
    trap 'exit 130' INT # an interrupted test has no result
    run_one "$2" "$3"
    exit 0
fi

mkdir -p "$tmp_root" || exit 2
work=$(mktemp -d "$(cd "$tmp_root" && pwd)/run.XXXXXX") || exit 2
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT TERM
# shellcheck source=mk/test_environment.sh
. "$KILN_SRC/mk/test_environment.sh"
environment_isolate "$work" || exit 2

mapfile -t tests < <(for test in "$@"; do
    size_of "$test"
    [ "$divisor" -eq 0 ] || echo "$rank $test"
done | sort -s -n -k 1,1 | cut -d ' ' -f 2-)
set -- "${tests[@]}"

index=0
for test in "$@"; do
    index=$((index + 1))
    case $test in
    /*) ;;
    *) test=$PWD/$test ;;
    esac
    mkdir -p "$work/$index"
    printf '%s\0%s\0' "$work/$index" "$test"
done | bash "$KILN_SRC/mk/timed.sh" tests xargs -0 -r -n 2 -P "$jobs" bash "$0" --one

passed=0 failed=0 skipped=0
for ((index = 1; index <= $#; index++)); do
    p=0 f=1 s=0 # a runner that died leaves no result
    [ -s "$work/$index/result" ] && read -r p f s <"$work/$index/result"
    passed=$((passed + p))
    failed=$((failed + f))
    skipped=$((skipped + s))
done
if [ "${KILN_BUILD_RC:-0}" -ne 0 ]; then
    echo "FAIL  the build (exit code $KILN_BUILD_RC, see above)"
    failed=$((failed + 1))
fi
if [ $# -eq 0 ]; then
    echo "FAIL  there is no test to run"
    failed=$((failed + 1))
fi
[ "$skipped" -eq 0 ] || echo "$skipped skipped"
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
