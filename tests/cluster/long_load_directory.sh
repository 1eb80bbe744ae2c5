#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# A load of many files into a directory is killed twice.  It stores each row once, within its cache
# (KILN_LOAD_CACHE_MB) and 512 MiB.  support/load_files.sh has the other sizes.
# shellcheck source=/dev/null
set -u
. "$KILN_SRC/tests/cluster/support/nodes.sh"
. "$KILN_SRC/tests/cluster/support/load_files.sh"
declare rows generator peak_kib # of load_files.sh
cache_mb=${KILN_LOAD_CACHE_MB:-256}

for kills in $((rows * 3 / 10)) $((rows * 6 / 10)) ''; do
    watched_load "$kills" db --cache "${cache_mb}M"
done
load_verify "$("$generator" stored db orders)"
echo "cache $cache_mb MiB, database $(du -sm db | cut -f1) MiB"
[ $((peak_kib / 1024)) -le $((cache_mb + 512)) ] || fail "the load needs too much memory"
