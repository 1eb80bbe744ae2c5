#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# tests/bench/go/gobench.sh [OPTION...] -- build and run gobench.  Needs KILN_SRC and KILN_BUILD.
set -eu
work=$(mktemp -d "$KILN_BUILD/gobench.XXXXXX")
trap 'rm -rf "$work"' EXIT
# shellcheck source=tests/support/go_tools.sh
. "$KILN_SRC/tests/support/go_tools.sh"
make -s --no-print-directory -C "$KILN_SRC" go-deps
go_setup "$work"
go build -o "$work/gobench" "$KILN_SRC"/tests/bench/go/*.go
"$work/gobench" "$@" "$work"
