#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The examples in the README and in the manual compile, run and print what their pages say.
#
# A page's "c" blocks form one program, and so do its "python" blocks.  Each program must print the
# page's "text" blocks.  The "console" blocks then run in the same directory: a line that starts with
# "$ " is a command, and the other lines are its output.
set -u
export PATH=$KILN_BUILD/bin:$PATH KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so
export PYTHONPATH=$KILN_SRC/bindings/python PYTHONDONTWRITEBYTECODE=1

# blocks KIND PAGE -- print the contents of the page's fenced blocks of this kind
blocks() {
    awk -v fence="\`\`\`$1" '$0 == fence { on = 1; next } /^```/ { on = 0 } on' "$2"
}

# run LANGUAGE PAGE -- run the page's program in the current directory
run() {
    [ "$1" != console ] || return 0 # the page has only commands
    if [ "$1" = python ]; then
        blocks python "$2" >example.py && python3 example.py
        return
    fi
    blocks c "$2" >example.c
    ${KILN_CC:-gcc} -std=c23 -Wall -Wextra -pedantic -Werror ${KILN_SANITIZE:+"-fsanitize=$KILN_SANITIZE"} \
        -I"$KILN_SRC/include" -o example example.c -L"$KILN_BUILD/lib" -Wl,-rpath,"$KILN_BUILD/lib" \
        -lkiln-client -lkiln && ./example
}

# check LANGUAGE PAGE -- succeed if the program and the commands print what the page says
check() (
    cd "$(mktemp -d -p .)" || exit 1
    blocks text "$2" >expected
    blocks console "$2" | sed '/^\$ /d' >>expected
    [ -s expected ] || { echo "the page shows no output"; exit 1; }
    blocks console "$2" | sed -n 's/^\$ //p' >commands.sh
    { run "$1" "$2" && sh -e commands.sh; } >actual && diff -u expected actual
)

faults=0
expect() {
    if check "$1" "$KILN_SRC/$2"; then
        echo "ok: $2 in $1"
    else
        echo "FAULT: $2 in $1"
        faults=1
    fi
}

for page in README.md docs/tasks/{keys,using-records,queries}.md \
    docs/reference/{compression,encryption}.md; do
    expect c "$page"
done
expect console docs/operating/encrypting.md
expect console docs/tasks/expiring.md

# A sanitized library cannot be loaded by a plain interpreter.
if [ -z "${KILN_SANITIZE:-}" ]; then
    for page in docs/tasks/{keys,many-writers,using-records,searching-text,following}.md \
        docs/reference/partitions.md; do
        expect python "$page"
    done
    # Debian's Python has the ORMs.
    PATH=$KILN_BUILD/bin:/usr/bin:$PATH expect python docs/tasks/using-orms.md
fi

# The check can fail: a page that shows the wrong output is noticed.
sed 's/^Oslo$/Bergen/' "$KILN_SRC/README.md" >wrong.md
if check c "$PWD/wrong.md" >/dev/null; then
    echo "FAULT: wrong output goes unnoticed"
    faults=1
fi
exit $faults
