#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# acrossbench.sh BUILD PROGRAM SECONDS ROW... -- run acrossbench.c on three nodes of that build.
set -eu
# shellcheck source=mk/demo_nodes.sh
. "$(dirname "$0")/../../../mk/demo_nodes.sh"
start_new --new --cache 64m
first=$address
for _ in 2 3; do
    start_new --cache 64m
    "$bin/kiln" cluster add "$first" "$address" >/dev/null
done
"$2" "kiln://$first/bench" "${@:3}"
