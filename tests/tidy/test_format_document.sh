#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# docs/internals/format.md says what the *_format.h headers say: each table row that begins with a
# number and names a constant or a field in `backticks` becomes a static assertion, and so does each
# "4,096 (`NAME`)" or "4,096 bytes (`NAME`)"; offsets and sizes of a table leave no gap; each
# constant of the headers that is an offset or a value on disk is in the document, and is asserted
# unless it is a text.
set -u
faults=0
headers="engine/page/page_format.h engine/records/codec/records_format.h rfl/rfl_format.h"
headers="$headers engine/monitor/monitor_format.h rfl/streams_format.h"
headers="$headers ftk/lease_format.h engine/backup/backup_format.h engine/page/compress_format.h"
headers="$headers engine/page/slab_format.h engine/maintain/packing_format.h engine/feed/feed_format.h"

# Constants that are not bytes on disk.
absent='RECORD_ITEM_HEAD_MAX|DICT_ROW_BYTES_MAX|DICT_COLLECTION_BYTES|PAGE_ID_MAX|RFL_DURABLE_UNKNOWN'
absent="$absent|RFL_ALIGN_.*|RFL__.*|KEYCODE_.*BYTES.*|KEYCODE_BASE_.*|KEYCODE_DOUBLE_NAN|.*_SUFFIX|.*_H"
absent="$absent|RFL_MAGIC|HEADER_MAGIC|DICT_COLLECTION|RECORDS_NAME_BYTE|RFL_CHANGE_HEAD_MAX"
# Constants that are texts or byte strings.
texts='.*_MAGIC|.*_MAGIC_TEXT|.*_NAME|.*_NAME_BEGUN|.*_COLLECTION|IDENTITY_TAG|SLAB_ROW_PREFIX|LONG_ESCAPE'

# assertions DOCUMENT -- a C program of static assertions
assertions() {
    for header in $headers internal/kiln_frontend.h; do echo "#include \"$header\""; done
    awk -F '|' '
        function trim(s) { gsub(/^ +| +$/, "", s); return s }
        /^\|/ {
            number = trim($2); name = ""
            if (number !~ /^-?[0-9]+$/) next
            for (i = 3; i <= 4 && name == ""; i++)
                if (trim($i) ~ /^`[A-Za-z0-9_.]+`$/) { name = trim($i); at = i }
            gsub(/`/, "", name)
            if (name == "" || name !~ /_/) next
            size = at == 4 ? trim($3) : ""
            if (split(name, part, ".") == 2) {
                printf "static_assert(offsetof(struct %s, %s) == %s, \"%s\");\n", part[1], part[2], number, name
                printf "static_assert(sizeof(((struct %s *)0)->%s) == %s, \"%s\");\n", part[1], part[2], size, name
            } else
                printf "static_assert((long long)%s == %sLL, \"%s\");\n", name, number, name
        }' "$1"
    grep -o -E -e '-?[0-9][0-9,]*( [a-z]+)? \(`[A-Z0-9_]+`\)' "$1" | tr -d ',' |
        sed -E 's/^(-?[0-9]+).*`(.*)`.*/static_assert((long long)\2 == \1LL, "\2");/'
    echo 'int main(void) { return 0; }'
}

# gaps DOCUMENT -- rows of offset tables that do not begin where the row before ends
gaps() {
    awk -F '|' '
        function trim(s) { gsub(/^ +| +$/, "", s); return s }
        !/^\|/ { inside = 0; next }
        trim($2) == "offset" { inside = 1; expected = 0; next }
        inside && trim($2) ~ /^[0-9]+$/ {
            if (trim($2) != expected) print "line " NR ": offset " trim($2) ", not " expected
            expected = trim($2) + trim($3)
        }' "$1"
}

# constants -- names that the headers define
constants() {
    for header in $headers; do
        # Comments away, then enumerators and #define with a value.
        sed -e ':a' -e 's|/\*[^*]*\*/||g' "$KILN_SRC/$header" | awk '
            /^\/\*/ { comment = 1 }
            comment { if (/\*\//) comment = 0; next }
            /^#define [A-Z][A-Z0-9_]* [^ ]/ { print $2; next }
            /^ *[A-Z][A-Z0-9_]* = / || /^enum .*\{/ {
                line = $0
                while (match(line, /[A-Z][A-Z0-9_]+ = /)) {
                    print substr(line, RSTART, RLENGTH - 3)
                    line = substr(line, RSTART + RLENGTH)
                }
            }'
    done | sort -u | grep -v -x -E "$absent"
}

# check DOCUMENT
check() {
    local bad=0 name text asserted
    text=$(<"$1")
    assertions "$1" >document.c
    asserted=$(<document.c)
    [ "$(grep -c '^static_assert' document.c)" -ge 100 ] || { echo "few assertions: is the document whole?"; bad=1; }
    "${KILN_CC:-gcc}" -std=c23 -fsyntax-only -I"$KILN_SRC" -I"$KILN_SRC/include" document.c 2>compile.txt ||
        { grep error compile.txt | head; bad=1; }
    gaps "$1" | grep . && bad=1
    for name in $names; do
        [[ $text == *"\`$name\`"* ]] || { echo "$name is not in the document"; bad=1; }
    done
    for name in $(grep -v -x -E "$texts" <<<"$names"); do
        [[ $asserted == *"\"$name\""* ]] || { echo "$name has no value in the document"; bad=1; }
    done
    return $bad
}

document=$KILN_SRC/docs/internals/format.md
names=$(constants)
[ "$(wc -l <<<"$names")" -ge 80 ] || { echo "few constants found in the headers"; faults=1; }
check "$document" || faults=1

# Canaries: each kind of error is noticed.
canary() {
    sed "$1" "$document" >changed.md
    check changed.md >said.txt && { echo "canary: $1 goes unnoticed"; faults=1; }
}
canary 's/^| 48 | 8 | `HEADER_LSN`/| 56 | 8 | `HEADER_LSN`/'
canary 's/^| 8 | 8 | `dict_header_row.version`/| 8 | 4 | `dict_header_row.version`/'
canary 's/^| 7 | `OP_RELEASE`/| 17 | `OP_RELEASE`/'
canary 's/65,536 (`PAGE_BYTES_MAX`)/65,535 (`PAGE_BYTES_MAX`)/'
canary 's/4096 bytes (`HEADER_BLOCK_BYTES`)/`HEADER_BLOCK_BYTES`/'
canary '/`PAGE_GARBAGE_BYTES`/d'
canary '/`RFL_FLAG_CLOSE`/d'

exit $faults
