#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The links and the page names in the tree lead somewhere, and the manual keeps its rules; and the
# check can fail.  manual_check.py lists the rules.
set -u
check() { python3 -B "$KILN_SRC/tests/tidy/manual_check.py" "$1"; }
faults=0 manual=docs
check "$KILN_SRC" || faults=1

# canary FILE TEXT MESSAGE -- a good manual with this text added to the file has this fault
canary() {
    rm -rf tree && mkdir -p tree/docs
    echo '[a](a.md#one-two)' >tree/docs/README.md
    echo '# One, two' >tree/$manual/a.md
    check tree >/dev/null || { echo "canary: a good manual is refused"; faults=1; }
    echo "$2" >>"tree/$1"
    check tree | grep -q "$3" || { echo "canary: '$2' is not noticed"; faults=1; }
}
canary README.md '[b](b.md)' 'no file'
canary $manual/a.md '[b](#three)' 'no heading'
canary main.c "/* See $manual/b.md. */" 'does not exist'
canary $manual/b.md '# B' 'does not list'
canary $manual/a.md 'An earlier release refuses it.' 'compatibility'
exit $faults
