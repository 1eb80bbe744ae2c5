#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# mk/lint_files.sh BUILD [PATTERN] -- print the files of `make format`, `lint` and `lint-new`.
#
# These are all files below the working directory, except build output and the exempt files.
# PATTERN and LINT_FILES are regular expressions that select some of them.  LINT_EXEMPT names the
# list of exempt files (default mk/lint_exempt.txt).
set -u
build=$(realpath -m --relative-to=. "$1") exempt=${LINT_EXEMPT:-mk/lint_exempt.txt}
[ -r "$exempt" ] || { echo "lint: cannot read the list of exempt files, $exempt" >&2; exit 1; }

find . \( -name .git -o -name node_modules -o -name corpus -o -path './build*' -o -path "./$build" \) \
    -prune -o -type f -printf '%P\n' |
    grep -v -x -F -f "$exempt" | grep -E "${LINT_FILES:-.}" | grep -E "${2:-.}" | sort
