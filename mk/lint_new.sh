#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# mk/lint_new.sh BUILD CPPFLAG... -- lint every source file that mk/lint_files.sh prints.
#
# Tests are linted too.  Python, TypeScript and JavaScript outside the tests are also type-checked.
# Exit code 0: nothing was found.
set -u
build=$1
shift
jobs=$(nproc 2>/dev/null || echo 2)
bad=0
mkdir -p "$build/lint" || exit 1
work=$(mktemp -d) || exit 1
trap 'rm -rf "$work"' EXIT
# shellcheck source=mk/test_environment.sh
. mk/test_environment.sh
environment_isolate "$work" || exit 1

new=$(bash mk/lint_files.sh "$build") || exit 1

# check NAME PATTERN EXCLUDED COMMAND... -- run COMMAND on the new files that match, if there are any
check() {
    local files start=$SECONDS
    mapfile -t files < <(grep -E "$2" <<<"$new" | grep -v -E "$3")
    [ ${#files[@]} -gt 0 ] || return 0
    echo "lint: $1 on ${#files[@]} new files"
    "${@:4}" "${files[@]}" || bad=1
    printf 'time  %-24s %5d s\n' "$1" $((SECONDS - start))
}

# in_parallel COMMAND... -- FILE... -- share the files among several runs of the command
# shellcheck disable=SC2317 # called through check
in_parallel() {
    local command=()
    while [ "$1" != -- ]; do
        command+=("$1")
        shift
    done
    printf '%s\0' "${@:2}" | xargs -0 -n 50 -P "$jobs" "${command[@]}"
}

# npm_tool PACKAGE... -- install these once, below the build directory
# shellcheck disable=SC2317 # called through check
npm_tool() {
    local stamp=$build/lint/npm-${1%@*}
    [ "$(cat "$stamp" 2>/dev/null)" = "$*" ] && return
    npm install --prefix "$build/lint" --no-audit --no-fund --ignore-scripts --loglevel=error "$@" \
        >/dev/null && echo "$*" >"$stamp"
}

# shellcheck disable=SC2317 # called through check
eslint() {
    npm_tool eslint@10.17.0 @eslint/js@10.0.1 globals@17.16.0 &&
        NODE_PATH=$(realpath "$build/lint/node_modules") \
            "$build/lint/node_modules/.bin/eslint" --config mk/eslint.config.js --max-warnings 0 "$@"
}

# shellcheck disable=SC2317 # called through check
tsc() {
    npm_tool typescript@7.1.2 @types/node@26.6.13 &&
        "$build/lint/node_modules/.bin/tsc" --strict --noEmit --target esnext --module nodenext \
            --typeRoots "$build/lint/node_modules/@types" --types node "$@"
}

# JavaScript has its types in JSDoc.  A file with the comment @ts-check is checked, and what it imports is not.
# shellcheck disable=SC2317 # called through check
tsc_js() {
    local files
    mapfile -t files < <(grep -l '^// @ts-check' "$@")
    [ ${#files[@]} -eq 0 ] || tsc --allowJs --skipLibCheck "${files[@]}"
}

# One process for each folder, because scripts in different folders may share a module name.  Only
# the named files are checked: what they import may be exempt.
# shellcheck disable=SC2317 # called through check
mypy_by_folder() {
    local folder files status=0
    for folder in $(dirname "$@" | sort -u); do
        mapfile -t files < <(printf '%s\n' "$@" | grep -xE "($folder/)?[^/]+")
        MYPYPATH=bindings/python mypy --strict --follow-imports=silent --no-error-summary \
            --no-site-packages --config-file= --cache-dir "$build/lint/mypy" "${files[@]}" || status=1
    done
    return "$status"
}

flags=("$@")
for flag in $(pkg-config --cflags-only-I python3); do # for the Python binding's accelerator
    flags+=(-idirafter "${flag#-I}")
done
flags+=(-idirafter "$(make -s --no-print-directory print-NODE_INCLUDE)") # for the Node binding's addon
# shellcheck disable=SC2317 # called through check
tidy() {
    TIDY_VERSION=$(clang-tidy-22 --version) && export TIDY_VERSION || return
    printf '%s\0' "$@" | xargs -0 -P "$jobs" -I '{}' bash mk/tidy_file.sh "$build" '{}' "${flags[@]}"
}

none='^$'
tests='(^|/)tests/'
check clang-format '\.(c|h|cc|hpp)$' "$none" in_parallel clang-format --style=file --dry-run -Werror --
# The other tools mostly use one core or wait for downloads, so they run concurrently with this.
(check clang-tidy '\.(c|cc)$' "$none" tidy; exit "$bad") &
tidy_job=$!
check shellcheck '\.(sh|bash)$' "$none" in_parallel shellcheck --norc --external-sources --
check flake8 '\.py$' "$none" flake8 --isolated --max-line-length 100 \
    --select E,F,W --ignore E121,E123,E126,E226,E24,E704,W503,W504 # its defaults, without plug-ins
check mypy '\.py$' "$tests" mypy_by_folder
check eslint '\.[cm]?js$' "$none" eslint
check tsc '\.ts$' "$tests" tsc
check 'tsc --allowJs' '\.js$' "$tests" tsc_js
wait "$tidy_job" || bad=1
[ "$bad" -eq 0 ] && echo "lint: nothing found in new files"
exit "$bad"
