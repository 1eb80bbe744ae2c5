#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# packaging/source_files.sh -- list the files of the source tree, one per line, without build output.
set -eu
cd "$(dirname "$0")/.."
if [ -e .git ] && command -v git >/dev/null; then
    git -c core.quotePath=off ls-files --cached --others --exclude-standard
else
    find . \( -path './build' -o -path './build-*' -o -path "./${BUILD:-build}" -o -name .git \
        -o -name node_modules -o -name __pycache__ -o -path ./bindings/node/native \
        -o -path ./PKG-INFO \) -prune -o ! -type d -print | cut -c3-
fi | LC_ALL=C sort -u | while read -r file; do
    if [ -f "$file" ]; then printf '%s\n' "$file"; fi
done
