#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Intermediate CAs, the dates of a whole chain, and the error for each faulty certificate or key.
set -u
# shellcheck source=/dev/null
. "$(dirname "$(realpath "$0")")/support/nodes.sh"
kiln=$KILN_BUILD/bin/kiln
cc -D_GNU_SOURCE -shared -fPIC -o ahead.so "$KILN_SRC/tests/cluster/preload/year_ahead.c" || exit 1

# shellcheck disable=SC2154
ask() { is_listening "${ports[$1]}" && echo PONG; } # for node_start
expect() { # TEXT COMMAND...
    local output
    output=$("${@:2}" 2>&1)
    [[ $output = *"$1"* ]] || fail "${*:2}: expected '$1', got '${output:0:400}'"
}
ca_new() { # DIRECTORY DAYS [ISSUER'S DIRECTORY]
    mkdir "$1"
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days "$2" -subj "/CN=$1" \
        ${3:+-CA "$3/ca.pem" -CAkey "$3/ca.key"} -keyout "$1/ca.key" -out "$1/ca.pem" 2>ca.log || fail "openssl"
}
certs() { "$kiln" cluster certs "$1" 127.0.0.1 --client app "${@:2}"; }
tls_start() { # NODE DIRECTORY ARGUMENT...
    node_start "$1" --tls-ca "$2/ca.pem" --tls-cert "$2/node-127.0.0.1.pem" --tls-key "$2/node-127.0.0.1.key" "${@:3}"
}
# Each check runs with the kiln command, and with libkiln-client in gigatest.
both_expect() { # TEXT ADDRESS OPTION...
    expect "$1" "$kiln" cluster list "$2" "${@:3}"
    expect "$1" "$KILN_BUILD/bin/gigatest" 10 --cluster "$2" --overwrite "${@:3}"
}
ends_within() { ! openssl x509 -in "$1" -noout -checkend $(($2 * 86400)) >/dev/null; } # FILE DAYS
ahead() { LD_PRELOAD=$PWD/ahead.so ASAN_OPTIONS=${ASAN_OPTIONS:-}:verify_asan_link_order=0 "$@"; }

# ---- an intermediate CA is trusted, and its sibling is not ----
ca_new root 3000
ca_new ours 1000 root
ca_new sibling 1000 root
for name in ours sibling; do certs $name >certs.log 2>said || fail "certs"; done
[ ! -s said ] || fail "a needless warning: $(<said)"
cat sibling/ca.pem root/ca.pem >>sibling/client-app.pem
tls_start 0 ours --new --tls-clients mutual --election 2s
tls_start 1 ours --tls-clients mutual --election 2s
export KILN_TLS_CA=ours/ca.pem KILN_TLS_CERT=ours/client-app.pem KILN_TLS_KEY=ours/client-app.key
nodes_join 0 1
node=$(address 0)
"$KILN_BUILD/bin/gigatest" 100 --cluster "$node" --verify --quiet >gigatest.log 2>&1 || fail "gigatest"
grep -q 'TLS cert' 0.log && fail "a needless warning"
both_expect "not signed by that cluster's CA" "$node" --tls-cert sibling/client-app.pem --tls-key sibling/client-app.key
both_expect "not signed by this cluster's CA" "$node" --tls-ca sibling/ca.pem

# ---- faulty files ----
openssl genpkey -algorithm ED25519 -out other.key
openssl pkey -in ours/client-app.key -aes128 -passout pass:secret -out secret.key
openssl ec -in ours/client-app.key -aes128 -passout pass:secret -out old-secret.key 2>ca.log
openssl x509 -in ours/ca.pem -outform DER -out ca.der
for key in other.key ours/ca.key; do both_expect "$key does not belong" "$node" --tls-key $key; done
for key in secret.key old-secret.key; do both_expect "$key is encrypted" "$node" --tls-key $key; done
both_expect 'no intact private key' "$node" --tls-key ours/client-app.pem
both_expect 'no intact certificate' "$node" --tls-cert ours/client-app.key
both_expect 'no intact certificate' "$node" --tls-ca ca.der
both_expect 'No such file' "$node" --tls-key missing.key

# ---- faulty connections ----
both_expect 'does not name the host that was dialed (localhost)' "localhost:${node##*:}"
KILN_TLS_CERT='' KILN_TLS_KEY='' both_expect 'requires a certificate' "$node"
KILN_TLS_CA='' KILN_TLS_CERT='' KILN_TLS_KEY='' both_expect 'requires TLS' "$node"
cp -r ours late
ahead certs late >certs.log 2>&1
both_expect 'our certificate: it is not valid yet' "$node" --tls-cert late/client-app.pem --tls-key late/client-app.key
soon has_logged 0 "certificate is not valid yet"
nodes_kill
unset KILN_TLS_CERT KILN_TLS_KEY

# ---- the dates of the whole chain count ----
ca_new brief 9
expect 'expire with their CA' certs brief
ends_within brief/node-127.0.0.1.pem 10 || fail "a certificate outlives its CA"
ca_new under 1000 brief
certs under >certs.log || fail "certs"
cp -r under chained
cat brief/ca.pem under/ca.pem >chained/ca.pem
expect 'expire with their CA' certs chained
ends_within chained/client-app.pem 10 || fail "a certificate outlives the CA's issuer"

cat under/ca.pem >>under/node-127.0.0.1.pem
cp brief/ca.pem under/ca.pem
tls_start 2 under --new
soon has_logged 2 "the CA of this node's TLS certificate expires at"
ahead both_expect 'is from a CA that has expired' "$(address 2)" --tls-ca brief/ca.pem
ahead expect 'ca.pem has expired' certs brief

# ---- the monitor reports an expired certificate ----
http() { /usr/bin/python3 -c 'import http.client, sys
link = http.client.HTTPConnection(sys.argv[1])
link.request("GET", sys.argv[2])
reply = link.getresponse()
print(reply.status, reply.read().decode())' "$monitor" "$1"; }
is_healthy() { [[ $(http /health) = 200* ]]; }
monitor=127.0.0.1:$(python3 "$KILN_SRC/tests/cluster/support/ports.py")
tls_start 4 brief --new --http-listen "$monitor"
soon is_healthy
end=$(date +%s -d "$(openssl x509 -in brief/ca.pem -noout -enddate | cut -d = -f 2)")
expect "kiln_tls_certificate_expiry_timestamp_seconds $end" http /metrics
expect 'kiln_tls_certificate_expired 0' http /metrics
nodes_kill
ahead tls_start 4 brief --http-listen "$monitor"
expect "503 this node's TLS certificate or its CA has expired" http /health
expect "kiln_tls_certificate_expiry_timestamp_seconds $end" http /metrics
expect 'kiln_tls_certificate_expired 1' http /metrics

node_start 3 --new
both_expect 'does not use TLS' "$(address 3)"
