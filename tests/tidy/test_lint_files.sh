#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# make format, lint and lint-new reach a file in any folder, and leave exempt files and build output
# alone.  They run on a small tree, with tools that only record their arguments.
set -u
faults=0
mkdir -p tools tree/{mk,include,old,new/a/b/c,out,node_modules} || exit 1
for tool in clang clang-format clang-tidy-22 cppcheck shellcheck; do
    # shellcheck disable=SC2016 # the tool expands them
    printf '#!/bin/sh\nprintf "%%s\\n" "$@" >>"$RECORD/%s"\n' $tool >tools/$tool
    chmod +x tools/$tool
done
cp "$KILN_SRC"/mk/{lint.mk,lint*.sh,test_environment.sh,tidy_file.sh} tree/mk
: >tree/mk/deps.sh
printf 'BUILD = out\nRAFT = deps\ninclude mk/lint.mk\ndeps: ;\n' >tree/Makefile
touch tree/{old/exempt.c,old/added.c,new/a/b/c/deep.c,out/generated.c,node_modules/other.c}
(cd tree && printf '%s\n' old/exempt.c mk/*.sh >mk/lint_exempt.txt)

# expect FILES TOOL MAKE_ARGUMENT... -- make gives the tool exactly these C files
expect() {
    local got
    rm -rf record tree/out/lint && mkdir record && touch "record/$2"
    RECORD=$PWD/record PATH=$PWD/tools:$PATH MAKEFLAGS='' make -s -C tree "${@:3}" >said.txt 2>&1 ||
        { cat said.txt; faults=1; }
    got=$(grep '\.c$' "record/$2" | sort | xargs)
    [ "$got" = "$1" ] || { echo "make ${*:3}: $2 got '$got', not '$1'"; faults=1; }
}

new='new/a/b/c/deep.c old/added.c'
for target in format lint lint-new; do
    expect "$new" clang-format $target
    expect old/added.c clang-format $target LINT_FILES=^old
    expect '' clang-format $target LINT_FILES=nothing
done
expect "$new" clang-tidy-22 lint-new
expect "$new" clang-tidy-22 lint
expect "$new" cppcheck lint
expect "$new old/exempt.c" cppcheck lint LINT_EXEMPT=/dev/null

expect "$new" clang-tidy-22 lint
grep max-nodes record/clang-tidy-22 && { echo "make lint limits the analyser"; faults=1; }
# shellcheck disable=SC2016 # the tool expands it
echo '[ "$1" = --version ]' >>tools/clang-tidy-22
if RECORD=$PWD/record PATH=$PWD/tools:$PATH MAKEFLAGS='' make -s -C tree lint-new >said.txt 2>&1; then
    echo "a finding of clang-tidy does not fail make lint-new"
    faults=1
fi
exit $faults
