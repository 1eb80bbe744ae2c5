#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# tests/bench/cluster/clusterbench_peers.sh -- install etcd, Redis, PostgreSQL, Berkeley DB and
# their clients where they are missing.
#
# Debian starts a server when it is installed.  The benchmark runs servers of its own, so a service
# that came with this installation is stopped and disabled; one that was there before is left alone.
set -u

new=
command -v etcd >/dev/null 2>&1 || new="$new etcd"
command -v redis-server >/dev/null 2>&1 || new="$new redis-server"
[ -d /usr/lib/postgresql ] || new="$new postgresql"
sh "$(dirname "$0")/../../../mk/deps.sh" python3 etcd-server nghttp2-client redis-server \
    redis-tools postgresql libpq-dev libdb5.3-dev || exit 1

as_root=
[ "$(id -u)" -eq 0 ] || as_root=sudo
for service in $new; do
    if [ -d /run/systemd/system ]; then
        $as_root systemctl --quiet disable --now "$service"
    elif [ -x "/etc/init.d/$service" ]; then
        $as_root update-rc.d "$service" disable && $as_root "/etc/init.d/$service" stop >/dev/null
    fi || echo "the service $service came with its package and could not be stopped" >&2
done
