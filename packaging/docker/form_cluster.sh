#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# form_cluster.sh certs HOST... -- create or renew the nodes' certificates, and once their password
# form_cluster.sh first DIR [OPTION...] -- run kilnd, and found the cluster if there has been none
# form_cluster.sh join ADDRESS NEW_ADDRESS... -- add the other nodes, once
#
# The mark is on a volume of its own: a first node that loses its data must not found a second cluster.
# So is the CA's key, which the nodes must not have.
set -eu
mark=/var/lib/kiln-formed/formed

case ${1:-}:$(($# >= 2)) in
certs:1)
    shift
    cd /var/lib/kiln-ca
    kiln cluster certs . "$@" >/dev/null
    exec cp -p ca.pem password node-* /var/lib/kiln-tls/
    ;;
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
    echo "usage: form_cluster.sh certs HOST... | first DIR [OPTION...] | join ADDRESS NEW_ADDRESS..." >&2
    exit 2
    ;;
esac
