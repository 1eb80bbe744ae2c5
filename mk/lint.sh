#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# mk/lint.sh BUILD CPPFLAG... -- format check, clang-tidy, cppcheck, gcc's and clang's own
# checks.  Exit code 0: nothing found.  Files below tests/ are held to the format and to warnings.
set -u
build=$1
shift
shopt -s nullglob
code=({ftk,cache,rfl,net,protocol/*,batch,kilnd,client,client/*,engine/*,engine/*/*,replication,replication/*,utils,utils/*,gigatest}/*.c)
every=({ftk,cache,rfl,net,protocol/*,batch,kilnd,replication,utils,gigatest,include,examples,utils/*,engine/*,engine/*/*,replication/*}/*.[ch]
    tests/{unit/*,unit/*/*,crash,crash/native,sim,sim/cluster,fuzz,schedules,support,cluster,cluster/support}/*.[ch])
[ ${#code[@]} -gt 0 ] || { echo "lint: there is no source file yet" >&2; exit 1; }
mkdir -p "$build"
bad=0
jobs=$(nproc 2>/dev/null || echo 2)

echo "lint: clang-format on ${#every[@]} files"
clang-format --style=file --dry-run -Werror "${every[@]}" || bad=1

echo "lint: clang-tidy on ${#code[@]} files"
mkdir -p "$build/lint"
printf '%s\0' "${code[@]}" | xargs -0 -P "$jobs" -I '{}' bash mk/tidy_file.sh "$build" '{}' "$@" || bad=1

# autoVariables: a thread that waits queues a variable of its own stack frame and takes it out before
# it returns.  What outlives a frame is clang-analyzer-core.StackAddressEscape's to find.
# internalAstError: it cannot parse atomic_load in an initialiser, and leaves that file out.
# Uninitialised variables are left to clang-tidy, for cppcheck takes out-parameters for them.
echo "lint: cppcheck"
cppcheck --quiet --std=c11 --enable=warning,performance,portability --inline-suppr -j "$jobs" \
    --error-exitcode=1 --suppress=missingIncludeSystem --suppress=unknownMacro \
    --suppress=autoVariables --suppress=internalAstError --suppress=uninitvar \
    --suppress=legacyUninitvar --suppress=uninitStructMember \
    -I. -Iinclude "${code[@]}" || bad=1

[ "$bad" -eq 0 ] && echo "lint: nothing found"
exit "$bad"
