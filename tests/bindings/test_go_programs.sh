#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The Go sources pass gofmt and vet, and the example and the benchmark run.  The README's program
# runs in a user's module, with a clone of a git repository and with the package.
set -u
# shellcheck source=tests/bindings/go_runner.sh
. "$KILN_SRC/tests/bindings/go_runner.sh"
readme=$KILN_SRC/bindings/go/README.md

is_formatted() {
    local files
    files=$(gofmt -l "$KILN_SRC/bindings/go" "$KILN_SRC/tests/bench/go") && echo "$files" && [ -z "$files" ]
}

benchmark_runs() {
    go run "$KILN_SRC"/tests/bench/go/*.go -keys 10000 -rounds 1 -time 1ms . | grep -c '^get-view ' | grep -x 2
}

# first_block LANGUAGE -- of the README
first_block() {
    awk -v fence="\`\`\`$1" '$0 == "```" && inside { exit } inside; $0 == fence { inside = 1 }' "$readme"
}

# program_runs MODULE_DIR [COMMAND...] -- the command runs in the user's module, before the build
program_runs() (
    export GO111MODULE=on GOPATH=$PWD/no-modules
    cd "$(mktemp -d)" && first_block go >main.go && go mod init first &&
        go mod edit -replace "kiln=$1" && go mod tidy && "${@:2}" && go build &&
        diff <(env -i ./first) <(first_block text)
)

clone_works() {
    mkdir -p origin/bindings && cp -r "$KILN_SRC/bindings/go" origin/bindings/ &&
        git -C origin init -q && git -C origin add . &&
        git -C origin -c user.name=test -c user.email=test@test.invalid commit -qm copy &&
        git clone -q "file://$PWD/origin" clone && program_runs "$PWD/clone/bindings/go"
}

package_works() {
    local libraries
    libraries=$(MAKEFLAGS='' make -s --no-print-directory -C "$KILN_SRC" print-LIBS) &&
        sh "$KILN_SRC/packaging/make_go_package.sh" "$KILN_BUILD/lib/libkiln.a" "$libraries" go.tar.gz &&
        tar -xzf go.tar.gz && PKG_CONFIG=false program_runs "$PWD/kiln-go" go mod vendor
}

one_case is_formatted
one_case go vet kiln/...
one_case go vet "$KILN_SRC"/tests/bench/go/*.go
cases kiln/raftstore
one_case benchmark_runs
one_case clone_works
one_case package_works
summary
