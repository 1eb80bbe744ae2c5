#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The page of each header has its functions with their very arguments, kiln.3 each status; kiln.1 each
# option of the kiln command; the pages are free of errors where mandoc or groff is there to tell.
set -u
faults=0
fault() {
    echo "FAULT: $*"
    faults=1
}
man=$PWD/man
mkdir -p "$man"
for page in "$KILN_SRC"/docs/man/kiln*; do
    sh "$KILN_SRC/docs/man/print_page.sh" "${page%.in}" >"$man/$(basename "$page" .in)" || fault "$page"
done

# words -- the distinct words of the input, without mdoc's changes of font
words() {
    sed 's/\\f[IP]//g' | tr -cs '[:alnum:]_' '\n' | tr '[:upper:]' '[:lower:]' | grep . | sort -u
}

# lost HEADER PAGE -- the words of the header's comments and constants that the page lacks
lost() {
    grep -E '/\*|^ +\*|^ +KILN_.* = |^#define [A-Z_]+ ' "$1" | grep -vE 'SPDX|clang-format' |
        sed 's/^KILN_API//' | words | comm -23 - <(words <"$2")
}

for page in "$KILN_SRC"/docs/man/*.3.in; do
    name=$(basename "$page" .3.in)
    lost "$KILN_SRC/include/$name.h" "$man/$name.3" | grep . && fault "$name.3 lacks these words of $name.h"
done
grep -v KILN_GAP "$man/kiln_feed.3" >changed.3
[ -n "$(lost "$KILN_SRC/include/kiln_feed.h" changed.3)" ] || fault "canary: a lost line goes unnoticed"

# of_header FILE -- "type name(arguments)", one a line, sorted
of_header() {
    sed 's|/\*[^*]*\*/||g' "$1" | awk '
        /^static inline/ { sub(/^static inline/, "KILN_API"); sub(/\).*/, ");") }
        /^KILN_API/ && /\(/ { on = 1; text = "" }
        on { sub(/^KILN_API /, ""); text = text " " $0; if (/;[ ]*(\/\*.*)?$/) { on = 0; print text } }' |
        sed -e 's/;.*//' -e 's/[[:space:]]\{1,\}/ /g' -e 's/^ //' -e 's/ \*\(kiln_[a-z_]*(\)/ * \1/' | sort
}

# of_page FILE -- the same
of_page() {
    awk '
        /^\.Vt / { type = substr($0, 5) }
        /^\.Fo / { text = type " " $2 "("; comma = ""; on = 1; next }
        on && /^\.Fa / { sub(/^\.Fa /, ""); gsub(/^"|"$/, ""); text = text comma $0; comma = ", " }
        /^\.Fc/ { print text ")"; on = 0 }' "$1" | sort
}

for header in "$KILN_SRC"/include/*.h; do
    name=$(basename "$header" .h)
    diff <(of_header "$header") <(of_page "$man/$name.3") || fault "$name.h (<) and $name.3 (>) differ"
done
of_header "$KILN_SRC/include/kiln.h" >header.txt
[ "$(wc -l <header.txt)" -ge 50 ] || fault "few functions were found in kiln.h"
sed 's/const char \*path/char *path/' "$man/kiln.3" >changed.3
of_page changed.3 | cmp -s header.txt - && fault "canary: a changed argument goes unnoticed"

awk '/^typedef enum kiln_status/ { on = 1 } /^}/ { on = 0 } on && / = / { print $1 }' \
    "$KILN_SRC/include/kiln.h" >statuses.txt
awk '/^\.Sh RETURN VALUES/ { on = 1 } /^\.El/ { on = 0 } on && /^\.It Dv/ { print $3 }' "$man/kiln.3" |
    diff statuses.txt - || fault "statuses of kiln.h (<) and of kiln.3 (>) differ"

if [ -x "$KILN_BUILD/bin/kiln" ]; then
    "$KILN_BUILD/bin/kiln" help all | sed -n 's/^  \(--[a-z-]*\).*/\1/p' | sort -u >options.txt
    sed -n 's/^\.It Fl -\([a-z-]*\).*/--\1/p' "$man/kiln.1" | sort -u | diff options.txt - ||
        fault "options of kiln help (<) and of kiln.1 (>) differ"
fi

if [ -x "$KILN_BUILD/bin/kilnd" ]; then
    "$KILN_BUILD/bin/kilnd" --help | sed -n 's/^  \(--[a-z-]*\).*/\1/p' >options.txt
    sed -n 's/^\.It Fl -\([a-z-]*\).*/--\1/p' "$man/kilnd.8" | diff options.txt - ||
        fault "options of kilnd --help (<) and of kilnd.8 (>) differ"
    sed -n 's/^#\{0,1\}\([a-z][a-z-]*\) .*/--\1/p' "$KILN_SRC/utils/kilnd/kilnd.conf" | sort |
        diff <(sed '/^--config/,$d' options.txt | sort) - ||
        fault "options of kilnd --help (<) and of kilnd.conf (>) differ"
fi

for page in $(cd "$man" && ls kiln*); do
    if command -v mandoc >/dev/null 2>&1; then
        mandoc -Tlint -Wwarning "$man/$page" | grep -v 'referenced manual not found' && fault "mandoc: $page"
    fi
    if command -v groff >/dev/null 2>&1; then
        groff -mandoc -Tutf8 -ww "$man/$page" 2>&1 >/dev/null | grep . && fault "groff: $page"
    fi
done

exit $faults
