#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Passphrases, keys, TLS, compression and collations in a program's exit handler.
set -u
# shellcheck source=tests/cluster/support/nodes.sh
. "$(dirname "$(realpath "$0")")/support/nodes.sh"
export KILN_TLS_CA=tls/ca.pem

ask() { timeout 60 redis-cli --tls --cacert tls/ca.pem -p "${ports[$1]}" "${@:2}" 2>&1; }

# exits WANTED ARGUMENT... -- both steps of the exit handler print a line that matches WANTED
exits() {
    timeout 60 ./exiting "${@:2}" >exiting.log 2>&1 || fail "${*:2}: exit status $?"
    for line in 'main: OK' "kept: ($1)" "fresh: ($1)" 'exit: collation works'; do
        grep -qE "^$line" exiting.log || fail "${*:2}: no line $line"
    done
}

"${KILN_CC:-cc}" ${KILN_SANITIZE:+"-fsanitize=$KILN_SANITIZE"} -I"$KILN_SRC/include" -o exiting \
    "$KILN_SRC/tests/cluster/programs/exiting_program.c" -L"$KILN_BUILD/lib" \
    -Wl,-rpath,"$KILN_BUILD/lib" -lkiln-client -lkiln -lcrypto || exit 1
{ "$kiln" cluster certs tls 127.0.0.1 && "$kiln" key create key; } >setup.log || fail "set-up"
node_start 0 --new --tls-ca tls/ca.pem --tls-cert tls/node-127.0.0.1.pem --tls-key tls/node-127.0.0.1.key
"$kiln" cluster create "$(address 0)" shop >>setup.log || fail "create"
"$kiln" put keyed c k v --create --key-file key || fail "create with a key"
echo 'a long phrase' | "$kiln" put phrased c k v --create --passphrase-file /dev/stdin ||
    fail "create with a passphrase"

exits OK passphrase phrased
exits OK key keyed
exits OK tls "kiln://$(address 0)/shop"

# OpenSSL 3 has then shut down, and kiln cannot keep what it would free.  OpenSSL 4 still works.
export ASAN_OPTIONS=${ASAN_OPTIONS:-}:detect_leaks=0
stopped='OK|[A-Z_]* .*OpenSSL has shut down'
exits "$stopped" passphrase phrased after-openssl
exits OK key keyed after-openssl
exits "$stopped" tls "kiln://$(address 0)/shop" after-openssl
node_stop 0
