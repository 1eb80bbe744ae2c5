#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Every mutant fits: its old text is in its file once, and its tests exist.
set -u
KILN_SRC=${KILN_SRC:-$(cd "$(dirname "$0")/../.." && pwd)}
work=$(mktemp -d) && cd "$work" || exit 2
trap 'rm -rf "$work"' EXIT
faults=0

perl "$KILN_SRC/tests/mutants/mutant.pl" check "$KILN_SRC" "$KILN_SRC"/tests/mutants/*.mutant >/dev/null || faults=1

# Canaries: text that is not there, text that is there twice, a test that is not there.
mkdir tree
printf 'one\ntwo\ntwo\n' >tree/x.c
# refused OLD TEST
refused() {
    printf 'file: x.c\ntests: %s\nbreaks: it.\n--- old\n%s\n--- new\nother\n--- end\n' "$2" "$1" >bad.mutant
    if perl "$KILN_SRC/tests/mutants/mutant.pl" check tree bad.mutant >/dev/null 2>&1; then
        echo "canary: \"$1\" with the test $2 fits"
        faults=1
    fi
}
refused three x
refused two x
refused one y
exit $faults
