#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# minimal_root.sh ROOT WHEEL -- install the wheel in a Debian root that has only Python, and use it.
# It runs as the first process of its own mount, network and process namespaces, so its nodes end with it.
set -eux -o pipefail
[ $$ -eq 1 ]
here=$(cd "$(dirname "$0")" && pwd)
docker=$here/../../packaging/docker
root=$(realpath "$1")

variables=(PATH=/tmp/venv/bin:/tmp:/usr/bin:/bin)
inside() { env -i "${variables[@]}" "$(command -v chroot)" "$root" env -C /tmp "$@"; }

# await COMMAND...
await() {
    for _ in $(seq 300); do
        "$@" && return
        sleep 0.1
    done
    return 1
}

# service NAME -- run its command from the Compose file
service() {
    # shellcheck disable=SC2046 # words on purpose
    inside $(sed -n "/^services:/,/^volumes:/{/^  $1:/,/^    [rp]/s/^      //p}" "$docker/compose.yaml")
}

ip link set lo up
for folder in tmp var/lib/{kilnd,kiln-formed,kiln-ca,kiln-tls}; do
    mkdir -p "$root/$folder"
    mount -t tmpfs tmpfs "$root/$folder"
done
mount -t proc proc "$root/proc"
printf '127.0.0.%s kiln%s\n' 1 1 2 2 3 3 >"$root/etc/hosts"
cp /usr/share/python-wheels/pip-*.whl "$root/tmp/pip.whl"
cp "$2" "$here/bundled.py" "$docker/form_cluster.sh" "$root/tmp/"
inside sh -ec 'if command -v cc || /sbin/ldconfig -p | grep -E "libaio|libutf8proc|libjemalloc"; then false; fi
    python3 -m venv --without-pip venv
    venv/bin/python pip.whl/pip install -q --no-index --no-cache-dir kiln-*.whl'

inside python bundled.py
inside sh -exc 'kiln put --create tool.db capitals Norway Oslo
    kiln get tool.db capitals Norway | grep Oslo
    kiln sql tool.db "SELECT 6 * 7" | grep 42
    kiln check --key-file key sealed.db
    gigatest --help >/dev/null'

# One node with a key, and then the three of the Compose file.
inside kilnd --dir single --new --listen 127.0.0.1:7000 --key-file key &
await inside kiln cluster create 127.0.0.1:7000 shop
inside python bundled.py kiln://127.0.0.1:7000/shop

variables+=(KILN_TLS_CA=/var/lib/kiln-tls/ca.pem KILN_PASSWORD_FILE=/var/lib/kiln-tls/password)
service certs
for name in kiln1 kiln2 kiln3; do service "$name" & done
service join
rm "$root/var/lib/kiln-formed/formed"
service join # as after an interruption
inside kiln cluster status kiln3:7379 | tee status.txt
[ "$(grep -c -E 'kiln[123]:7379.*(leader|follower)' status.txt)" -eq 3 ]
inside kiln cluster create kiln2:7379 shop
inside python bundled.py kiln://kiln3:7379/shop

# A first node without its data founds no second cluster.
variables=("${variables[0]}")
inside form_cluster.sh first lost --listen kiln1:7001 2>lost.txt &
await grep -q 'ready to accept' lost.txt
if inside kiln cluster create kiln1:7001 other --timeout 2; then false; fi
