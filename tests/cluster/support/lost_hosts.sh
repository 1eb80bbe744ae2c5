# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# Hosts that fall silent before they die: rule 6 of tests/cluster/README.md.

# host_lose PID -- freezes a child of this shell, and kills it later unless it has ended
host_lose() {
    kill -STOP "$1"
    { timeout "${KILN_FREEZE_SECONDS:-3}" tail -s 0.1 --pid "$1" -f /dev/null || kill -9 "$1"; } \
        >/dev/null 2>&1 &
}

# host_reap PID -- kills it now, which frees its directory and ports
host_reap() { { kill -9 "$1" || true; wait "$1" || true; } 2>/dev/null; }
