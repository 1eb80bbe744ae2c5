#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# mk/tidy_file.sh BUILD FILE CPPFLAG... -- run clang-tidy on one file.
#
# With several files in one process, the analyser confuses their va_lists.  A file that passed is
# checked again only when it, one of its headers, the checks or TIDY_VERSION has changed.
# TIDY_NODES limits the path analyser's steps in each function.  Without it, the analyser has its full depth.
set -u
file=$2 stamp=$1/lint/${2//\//_}${TIDY_NODES:+.$TIDY_NODES}
shift 2

checks='-*,bugprone-*,clang-analyzer-*,concurrency-*,performance-*,misc-redundant-expression,misc-misplaced-const'
checks+=',-bugprone-easily-swappable-parameters,-bugprone-reserved-identifier,-bugprone-narrowing-conversions'
checks+=',-bugprone-assignment-in-if-condition,-bugprone-branch-clone,-concurrency-mt-unsafe'
checks+=',-clang-analyzer-security.insecureAPI.DeprecatedOrUnsafeBufferHandling,-performance-no-int-to-ptr'
# Structures are padded on purpose, to avoid false sharing.
checks+=',-clang-analyzer-optin.performance.Padding'
# This check reports the size of an element of an array of pointers as a mistake.
checks+=',-bugprone-sizeof-expression'
# These reject what is usual in C: conversions through void, and 0 or a checked number in an enum.
checks+=',-bugprone-casting-through-void,-bugprone-multi-level-implicit-pointer-conversion,-performance-enum-size'
checks+=',-bugprone-invalid-enum-default-initialization,-clang-analyzer-optin.core.EnumCastOutOfRange'
# This one ignores that && and || evaluate their operands in order.
checks+=',-bugprone-inc-dec-in-conditions'
# The analyser does not know C23's va_start, nor that a pointer to a member leads to its struct.
checks+=',-clang-analyzer-security.VAList,-clang-analyzer-security.ArrayBound'
# Paths come from the user's environment, and an empty buffer is a null pointer.
checks+=',-clang-analyzer-optin.taint.*,-clang-analyzer-core.NullPointerArithm'
# A system call returns an error for the descriptor -1, and MAP_FAILED is no fixed address.
checks+=',-clang-analyzer-unix.StdCLibraryFunctions,-clang-analyzer-core.FixedAddressDereference'
# Tests run commands, and the analyser does not know that a failed REQUIRE ends one.
[[ $file != tests/* ]] || checks+=',-bugprone-command-processor,-clang-analyzer-unix.Stream'

# The atomic operations of a schedule build need GCC; FTK_SCHEDULE_QUIET keeps the plain ones.
case $file in
load/parquet/*.cc)
    [ -n "${ARROW_PREFIX:-}" ] || { echo "lint: no clang-tidy on $file without ARROW_PREFIX"; exit 0; }
    set -- -std=c++23 -isystem "$ARROW_PREFIX/include" "$@"
    ;;
*.cc) set -- -std=c++23 "$@" ;;
ftk/schedule* | tests/schedules/*) set -- -std=c23 "$@" -DFTK_SCHEDULE=1 -DFTK_SCHEDULE_QUIET ;;
*) set -- -std=c23 "$@" ;;
esac
[ -z "${TIDY_NODES:-}" ] || set -- "$@" -Xclang -analyzer-config -Xclang "max-nodes=$TIDY_NODES"

# The stamp has the settings of the last check that passed, and the time at which it began.
settings="${TIDY_VERSION:-} $checks $*"
if [ -e "$stamp" ] && [ "$(<"$stamp")" = "$settings" ]; then
    # shellcheck disable=SC2162 # without -r, read decodes the escapes of a make rule
    read -a rule <"$stamp.d" && [ -z "$(find "${rule[@]:1}" -newer "$stamp" 2>&1)" ] && exit 0
fi
rm -f "$stamp"
echo "$settings" >"$stamp.new"
set -- "$@" "-Wp,-MD,$stamp.d"
# A header may be exempt, so only the file itself is reported.
if found=$(clang-tidy-22 --quiet --warnings-as-errors='*' --header-filter= --checks="$checks" "$file" -- "$@" 2>&1); then
    mv "$stamp.new" "$stamp"
    exit 0
fi
grep -v -E '^[0-9]+ warnings? (generated|treated)|^Suppressed |^Use -header-filter' <<<"$found"
exit 1
