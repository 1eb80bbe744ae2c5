# SPDX-License-Identifier: Apache-2.0
# What the tests of the kiln command share; they read it with the dot command.
kiln=$KILN_BUILD/bin/kiln
faults=0

[ -x "$kiln" ] || { echo "there is no $kiln: was it built?"; exit 1; }

fault() {
    echo "FAULT: $*"
    faults=$((faults + 1))
    [ -z "${KILN_TEST_FAIL_FAST:-}" ] || exit 1
}

# run STATUS ARGUMENT... -- run kiln with in.txt as input; output in out.txt, err.txt
run() {
    local wanted=$1 status=0
    shift
    "$kiln" "$@" >out.txt 2>err.txt <in.txt || status=$?
    [ "$status" -eq "$wanted" ] || { fault "kiln $*: exit status $status, not $wanted"; cat out.txt err.txt; }
    if [ "$wanted" -eq 1 ] && [ "$(wc -l <err.txt)" -ne 1 ]; then
        fault "kiln $*: an error is one line:"
        cat err.txt
    fi
}

# prints FILE TEXT -- the file is exactly this, and a line feed
prints() {
    printf '%s\n' "$2" | cmp -s - "$1" || { fault "$1 is not \"$2\":"; head -c 400 "$1"; }
}

says() {
    grep -qF -e "$2" "$1" || { fault "$1 does not say \"$2\":"; head -c 400 "$1"; }
}

# exports_alike DIR -- its export is imported, and then exported with the same bytes
exports_alike() {
    rm -rf alike
    "$kiln" export "$1" >alike.export 2>err.txt && "$kiln" import alike alike.export --create >out.txt 2>err.txt &&
        "$kiln" export alike 2>err.txt | cmp -s - alike.export || fault "the export of $1 changes in a copy"
}

: >in.txt
