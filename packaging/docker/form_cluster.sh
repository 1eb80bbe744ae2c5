#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# form_cluster.sh first DIR [OPTION...] -- run kilnd, and found the cluster if there has been none
# form_cluster.sh join ADDRESS NEW_ADDRESS... -- add the other nodes, once
#
# The mark is on a volume of its own: a first node that loses its data must not found a second cluster.
set -eu
mark=/var/lib/kiln-formed/formed

case ${1:-}:$(($# >= 2)) in
first:1)
    shift
    [ -e "$mark" ] || [ -e "$1/log" ] || set -- "$@" --new
    exec kilnd --dir "$@"
    ;;
join:1)
    shift
    [ ! -e "$mark" ] || exit 0
    for _ in $(seq 30); do
        kiln cluster join "$@" && exec touch "$mark"
        sleep 1
    done
    exit 1
    ;;
*)
    echo "usage: form_cluster.sh first DIR [OPTION...] | join ADDRESS NEW_ADDRESS..." >&2
    exit 2
    ;;
esac
