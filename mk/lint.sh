#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# mk/lint.sh BUILD CPPFLAG... -- the checks of mk/lint_new.sh, then cppcheck on the same C files
# except the tests.  Exit code 0: nothing found.
set -u
bad=0
jobs=$(nproc 2>/dev/null || echo 2)
bash mk/lint_new.sh "$@" || bad=1
mapfile -t code < <(bash mk/lint_files.sh "$1" '\.c$' | grep -v -E '(^|/)tests/')
[ ${#code[@]} -gt 0 ] || exit "$bad"

# autoVariables: a thread that waits queues a variable of its own stack frame and takes it out before
# it returns.  What outlives a frame is clang-analyzer-core.StackAddressEscape's to find.
# internalAstError: it cannot parse atomic_load in an initialiser, and leaves that file out.
# Uninitialised variables are left to clang-tidy, for cppcheck takes out-parameters for them.
# With -D it checks one configuration of the macros, where it would otherwise try twelve.
echo "lint: cppcheck on ${#code[@]} files"
cppcheck --quiet --std=c11 --enable=warning,performance,portability --inline-suppr -j "$jobs" \
    --error-exitcode=1 --suppress=missingIncludeSystem --suppress=unknownMacro \
    --suppress=autoVariables --suppress=internalAstError --suppress=uninitvar \
    --suppress=legacyUninitvar --suppress=uninitStructMember \
    --suppressions-list=mk/cppcheck.supp -D_GNU_SOURCE -I. -Iinclude "${code[@]}" || bad=1

[ "$bad" -eq 0 ] && echo "lint: nothing found"
exit "$bad"
