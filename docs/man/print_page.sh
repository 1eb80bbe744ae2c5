#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# print_page.sh PAGE -- print a manual page, such as docs/man/kiln_sql.3.
#
# A page that has a file PAGE.in is generated from the header of its name.  That file has the date
# in its first line, and then the sections that follow the header's text.
set -eu
[ -f "$1.in" ] || exec cat "$1"
here=$(dirname "$0")
sed 1q "$1.in"
awk -f "$here/header_page.awk" "$here/../../include/$(basename "$1" .3).h"
sed 1d "$1.in"
