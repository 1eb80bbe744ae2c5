#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# install_pages.sh install|uninstall MANDIR PAGE...
#
# Installs manual pages, or removes them.  Each function that a page of section 3 describes (.Fo)
# gets a link to the page, for man, and a place in the installed page's NAME section, for apropos.
set -eu
action=$1
mandir=$2
print_page=$(dirname "$0")/print_page.sh
shift 2

# functions PAGE -- the functions that it describes and that have no page of their own name
functions() {
    case $1 in *.3) ;; *) return ;; esac
    sh "$print_page" "$1" | awk '/^\.Fo / && !seen[$2]++ { print $2 }' | while read -r name; do
        [ -f "${1%/*}/$name.3" ] || [ -f "${1%/*}/$name.3.in" ] || echo "$name"
    done
}

for page in "$@"; do
    file=${page##*/}
    to=$mandir/man${page##*.}
    names=$(functions "$page" | tr '\n' ' ')
    rm -f "$to/$file"
    for name in $names; do rm -f "$to/$name.3"; done
    [ "$action" = install ] || continue

    install -d "$to"
    text=$(sh "$print_page" "$page")
    printf '%s\n' "$text" | awk -v names="$names" '
        /^\.Nm / && !done++ {
            count = split(names, name)
            for (i = 1; i <= count; i++) $0 = $0 " ,\n.Nm " name[i]
        }
        { print }' >"$to/$file"
    chmod 644 "$to/$file"
    for name in $names; do ln -s "$file" "$to/$name.3"; done
done
