# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# namespace_run SCRIPT -- runs a Python script of this folder in a new network namespace
namespace_run() {
    local flags script=$KILN_SRC/tests/cluster/support/$1
    export PYTHONPATH=$KILN_SRC/bindings/python KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so
    for flags in --net '--net --map-root-user'; do
        # shellcheck disable=SC2086 # a list of flags
        unshare $flags true 2>/dev/null && exec unshare $flags python3 -B "$script" "$KILN_BUILD"
    done
    echo "NOT RUN: this system does not permit network namespaces"
    return 77
}
