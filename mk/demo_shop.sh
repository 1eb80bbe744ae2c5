#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# mk/demo_shop.sh BUILD SECONDS -- run examples/shop on a directory, and then on six nodes.  While
# it sells there, a partition is split and a node is killed.  Files go into TMPDIR.
set -eu -o pipefail
seconds=$2
top=$(dirname "$0")/..
# shellcheck source=mk/demo_nodes.sh
. "$top/mk/demo_nodes.sh"
export KILN_LIBRARY=$1/lib/libkiln-cluster.so PYTHONPATH=$top/bindings/python

shop() { python3 -B "$top/examples/shop/shop.py" "$@"; }

printf '\n== The shop on a directory\n'
shop "$dir/shop" open
shop "$dir/shop" sell 1
shop "$dir/shop" audit

printf '\n== The shop on 8 partitions with 3 copies, on six nodes\n'
start_new --new --cache 64m
first=$address
for _ in 2 3 4 5 6; do
    start_new --cache 64m
    "$bin/kiln" cluster add "$first" "$address" >/dev/null
done
"$bin/kiln" cluster create "$first" shop --partitions 8 >/dev/null
shop "kiln://$first/shop" open

orders() { "$bin/kiln" sql "kiln://$first/shop" 'SELECT count(*) FROM orders'; }

# while_selling COMMAND... -- the shop sells from before the command until after it.
while_selling() {
    rm -f "$dir/done"
    (until [ -e "$dir/done" ]; do shop "kiln://$first/shop" sell $((seconds / 2)); done) &
    local selling=$! before
    before=$(orders)
    while kill -0 $selling && [ "$(orders)" = "$before" ]; do sleep 0.5; done
    "$@"
    touch "$dir/done"
    wait $selling
}

split() { "$bin/kiln" cluster split "$first" shop.3 | tail -n 1; }

echo "kiln cluster split of shop.3"
while_selling split
echo "kill -9 of node 6, $address"
while_selling node_kill "$address"
shop "kiln://$first/shop" audit
