#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kilnd with TLS and users: certificates, rights, forwarding, reloads, and a stored table of users.
set -u
# shellcheck source=/dev/null
. "$(dirname "$(realpath "$0")")/support/nodes.sh"
kiln=$KILN_BUILD/bin/kiln kilnd=$KILN_BUILD/bin/kilnd

cli=(--tls --cacert tls/ca.pem --cert tls/client-app.pem --key tls/client-app.key)
tls=(--tls-ca tls/ca.pem --tls-cert tls/node-127.0.0.1.pem --tls-key tls/node-127.0.0.1.key
    --tls-clients mutual --election 2s)
export KILN_TLS_CA=tls/ca.pem KILN_TLS_CERT=tls/client-app.pem KILN_TLS_KEY=tls/client-app.key

ask() { timeout 60 redis-cli "${cli[@]}" -p "${ports[$1]}" "${@:2}" 2>&1; }
as() { ask "$2" --no-auth-warning --user "$1" --pass "$1-secret" "${@:3}"; } # USER NODE COMMAND...
kiln_as() { KILN_USER=$1 KILN_PASSWORD=$1-secret "$kiln" "${@:2}"; }
user_add() { echo "$1-secret" | kiln_as root cluster user add "$(address 0)" "$@"; }
prints() { [[ $("${@:2}" 2>&1) = *"$1"* ]]; }
expect() { # TEXT COMMAND...
    local output
    output=$("${@:2}" 2>&1)
    [[ $output = *"$1"* ]] || fail "${*:2}: expected '$1', got '${output:0:400}'"
}
member_start() { # like node_start, for a node that answers NOAUTH
    "$kilnd" --dir "$1" --listen "$(address "$1")" "${@:2}" 2>>"$1.log" &
    pids[$1]=$!
    soon prints NOAUTH ask "$1" ping
}

# ---- certificates ----
expect 'without a port' "$kiln" cluster certs tls 127.0.0.1:7379
[ ! -e tls ] || fail "a refused command created the directory"
"$kiln" cluster certs tls 127.0.0.1,::1 --client app >certs.log || fail "certs"
"$kiln" cluster certs other 127.0.0.1 --client app >certs.log || fail "other certs"
[ "$(stat -c %a tls/*.key | sort -u)" = 600 ] || fail "others can read a key"
expect 'given together' "$kilnd" --dir x --tls-ca tls/ca.pem
expect 'does not belong' "$kilnd" --dir x "${tls[@]}" --tls-key tls/ca.key
[ ! -e x ] || fail "a failed start created its directory"

node_start 0 --new "${tls[@]}"
node_start 1 "${tls[@]}"
nodes_join 0 1
status=("$kiln" cluster status "$(address 0)")
url=kiln://$(address 0)/shop

expect 'requires TLS' env KILN_TLS_CA= KILN_TLS_CERT= KILN_TLS_KEY= "${status[@]}"
expect 'requires a certificate: see --tls-cert' env KILN_TLS_CERT= KILN_TLS_KEY= "${status[@]}"
expect "not signed by this cluster's CA" "${status[@]}" --tls-ca other/ca.pem
expect 'refused our certificate' "${status[@]}" --tls-cert other/client-app.pem --tls-key other/client-app.key
expect 'does not name the host' "$kiln" cluster status "localhost:${ports[0]}"
for reason in 'does not use TLS' 'sent no certificate' "not signed by this cluster's CA"; do
    soon has_logged 0 "$reason"
done

# ---- users ----
expect 'one user must have the admin right' ask 0 kiln.user add first secret shop admin
echo root-secret | "$kiln" cluster user add "$(address 1)" root @all=admin >user.log || fail "root"
for node in 0 1; do expect NOAUTH ask $node get k; done
expect WRONGPASS ask 0 auth default anything
expect WRONGPASS ask 1 auth root wrong
expect WRONGPASS ask 1 auth nobody root-secret
expect 'is added' user_add reader shop=read @redis=read
expect 'is added' user_add writer shop=write @redis=write gigatest=admin
expect 'already exists' user_add reader
expect 'read, write, admin or none' user_add typo shop=rw
expect $'reader\tshop=read @redis=read' kiln_as root cluster user list "$(address 0)"
expect 'one user must have the admin right' kiln_as root cluster user remove "$(address 0)" root
grep -rqaF -e root-secret -e writer-secret 0 1 ./[01].log && fail "a password is stored"

tls_version() { timeout 60 openssl s_client -connect "$1" "$2" -CAfile tls/ca.pem \
    -cert tls/node-127.0.0.1.pem -key tls/node-127.0.0.1.key </dev/null; }
if command -v openssl >/dev/null; then
    for port in "${ports[0]}" $((ports[0] + 10000)); do
        expect 'alert protocol version' tls_version "127.0.0.1:$port" -tls1_2
    done
    soon has_logged 0 'does not support TLS 1.3'
fi

for name in shop private; do expect created kiln_as root cluster create "$(address 0)" $name; done
expect OK as writer 1 set k v
expect v as reader 1 get k
expect 'user reader needs the write right on @redis' as reader 1 set k w
expect NOPERM as reader 0 kiln.once client 1 del k
expect EXECABORT as reader 0 <<<$'multi\nset k w\nexec'
for command in flushall shutdown 'kiln.db drop shop' 'kiln.txn private count c' 'kiln.user list' \
    'kiln.user password root x' 'kiln.user grant writer @all admin' 'kiln.cluster remove 2' \
    kiln.reload 'client kill user root' 'kiln.session private read 0 0 0 BEGIN x'; do
    read -ra words <<<"$command"
    expect NOPERM as writer 0 "${words[@]}"
done
prints private as reader 0 kiln.db list && fail "the list names a database without a right"
kiln_as writer put "$url" c k v --create >put.log 2>&1 || fail "put"
expect v kiln_as reader get "$url" c k
expect 'needs the write right on shop' kiln_as reader put "$url" c k w
printf 'n\n1\n' >one.csv
expect 'records    1' kiln_as reader record load "$url" loaded one.csv --dry-run
expect 'needs the write right on shop' kiln_as reader record load "$url" loaded one.csv
kiln_as writer record load "$url" loaded one.csv >load.log 2>&1 || fail "a writer cannot load"
kiln_as reader expire "$url" || fail "a reader cannot list the settings of expiry"
expect 'needs the write right on shop' kiln_as reader expire "$url" --accept-clock
expect NOPERM as reader 0 kiln.txn shop container c2
for command in 'put c k w' 'delete c k' 'collection drop c' 'container define c2' 'load c' begin; do
    expect 'needs the write right on shop' kiln_as reader shell "$url" <<<"$command </dev/null"
done
# A transaction that only reads takes no operation that writes.  Any node may lead the database.
is_refused() {
    printf '%s\n' readonly 'kiln.session shop read 0 0 0 BEGIN ""' \
        'kiln.session shop read 0 0 0 /*operations*/ "\x05\x0eDROPCOLLECTION\x05\x01c"' |
        as reader 0 | grep -qa 'the session is read-only'
}
soon is_refused
expect v kiln_as reader get "$url" c k

# A large value crosses three TLS connections, and is not staged for a user who may not write it.
seq 500000 >large
expect OK as writer 1 -x set value <large
as reader 1 get value | head -c -1 | cmp - large || fail "a large value"
commit() { as root 0 kiln.cluster status | grep -o ' commit=[0-9]*'; }
before=$(commit)
expect NOPERM as reader 0 -x set value <large
[ "$(commit)" = "$before" ] || fail "a refused value went through the log"

# Backups and restores run over TLS.  Each part of a stream, or of a command's output, needs the right.
kiln_as root put "kiln://$(address 0)/private" c secret --file large --create || fail "put"
kiln_as root backup "kiln://$(address 1)/shop" shop.backup >backup.log 2>&1 || fail "backup"
kiln_as root restore "$url-twin" shop.backup >backup.log 2>&1 || fail "restore"
expect v kiln_as root get "$url-twin" c k
expect 'needs the admin right on shop' kiln_as writer backup "$url" refused.backup
then_reader() { printf '%s\n' "$1" 'auth reader reader-secret' "$2" | as root 0 | tail -n 3; }
expect 'admin right on private' then_reader 'kiln.backup database private' 'kiln.backup next'
expect 'admin right on @all' then_reader 'kiln.backup redis' 'kiln.backup next'
expect 'admin right on new' then_reader 'kiln.restore begin new' 'kiln.restore data x'
large_read=$'readonly\nkiln.session private read 0 0 0 "SELECT zeroblob(3000000)" ""'
soon prints 'read right on private' then_reader "$large_read" 'kiln.shell more'

# Changes apply to open connections, and to a transaction that is already queued.
coproc open { as writer 0; }
say() {
    echo "$1" >&"${open[1]}"
    until read -r -t 60 reply <&"${open[0]}" || fail "no reply to $1" && [ -n "$reply" ]; do :; done
    [[ $reply = "$2"* ]] || fail "$1: $reply"
}
say multi OK
say 'set k late' QUEUED
expect 'new rights' kiln_as root cluster user grant "$(address 0)" writer @redis=read
say exec EXECABORT
say 'get k' v
expect 'new password' kiln_as writer cluster user password "$(address 0)" writer <<<changed
say 'get k' NOAUTH
say 'auth writer writer-secret' WRONGPASS
say 'auth writer changed' OK
say 'kiln.user whoami' writer

echo changed >password
"$KILN_BUILD/bin/gigatest" 2000 --cluster "$(address 0)" --user writer --password-file password \
    --verify --quiet >gigatest.log 2>&1 || fail "gigatest"
"$KILN_BUILD/bin/gigatest" 2000 --cluster "$(address 0)" --user writer --password-file password \
    --overwrite --partitions 2 --copies 1 --quiet >gigatest.log 2>&1 || fail "gigatest --partitions"
expect 2000 as root 1 kiln.txn gigatest count person
spread=kiln://$(address 1)/gigatest
owner() { KILN_USER=writer KILN_PASSWORD=changed "$kiln" "$@"; } # admin on this database alone
expect 'right on gigatest' kiln_as reader backup "$spread" refused.set
for command in 'kiln.txn gigatest.0 count person' 'kiln.db map gigatest' 'kiln.db status gigatest' \
    'kiln.db where gigatest id 1' 'kiln.db alter gigatest container c' 'kiln.sql gigatest values(1)' \
    'kiln.backup database gigatest.0' 'kiln.restore begin gigatest.0'; do
    read -ra words <<<"$command"
    expect NOPERM as reader 0 "${words[@]}"
done
owner backup "$spread" gigatest.set >backup.log 2>&1 || fail "backup of partitions: $(<backup.log)"
expect 'admin right on other' owner restore "kiln://$(address 0)/other" gigatest.set
expect OK as root 0 kiln.db drop gigatest
owner restore "$spread" gigatest.set >backup.log 2>&1 || fail "restore of partitions: $(<backup.log)"
expect 2000 as root 1 kiln.txn gigatest count person
expect OK as root 0 kiln.db drop gigatest
expect removed kiln_as root cluster user remove "$(address 0)" writer
say 'get k' NOAUTH

# A new member receives the users, and a restarted one keeps them.
node_start 2 "${tls[@]}"
KILN_USER=root KILN_PASSWORD=root-secret nodes_join 0 2
expect NOAUTH ask 2 ping
node_stop 2
echo shared >password
member_start 2 "${tls[@]}" --password-file password
expect PONG as reader 2 ping
expect default ask 2 --no-auth-warning --pass shared kiln.user whoami

# ---- reloads: the CA is replaced in three steps, without a restart ----
reload() { expect 'node 3 has reloaded' kiln_as root cluster reload "$(address 0)"; }
cp -r tls old
echo broken >tls/node-127.0.0.1.pem
expect 'cannot read the TLS certificate' kiln_as root cluster reload "$(address 0)"
mkdir stranger && cp old/ca.pem old/ca.key stranger/
"$kiln" cluster certs stranger 127.0.0.9 >certs.log || fail "a stranger's certs"
for kind in pem key; do cp "stranger/node-127.0.0.9.$kind" "tls/node-127.0.0.1.$kind"; done
expect "does not name this node's host" kiln_as root cluster reload "$(address 0)"
expect OK as root 1 set k v
cp old/node-* tls/
cat other/ca.pem >>tls/ca.pem
reload
cp other/node-* other/client-* tls/
reload
cp other/ca.pem tls/
for node in 0 1 2; do kill -HUP "${pids[$node]}"; done
for node in 0 1 2; do
    soon prints 'refused our certificate' kiln_as root cluster status "$(address $node)" \
        --tls-cert old/client-app.pem --tls-key old/client-app.key
done
soon prints OK as root 1 set k renewed
for node in 0 1 2; do node_stop $node; done

# ---- a stored node of format 3, without TLS ----
cli=()
mkdir 3
tar -xzf "$KILN_SRC/tests/golden/node3/node.tar.gz" -C 3 || fail "tar"
ports[3]=${ports[0]}
member_start 3
soon prints hello as reader 3 get greeting
expect NOPERM as reader 3 set greeting bye
expect 'reader @redis read shop write root @all admin' echo "$(as root 3 kiln.user list | xargs)"
expect 'does not use TLS' "$kiln" cluster status "$(address 3)"
soon has_logged 3 'uses TLS, and this port does not'
