#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# names.sh TREE BUILD -- print the public names of a built tree, sorted, each after its kind.
set -euo pipefail
tree=$1 build=$2

header_names() {
    cat "$tree"/include/*.h | "${KILN_CC:-gcc}" -w -fpreprocessed -dD -E -P - |
        grep -oE '\b(kiln|KILN)_\w+' | grep -v '_H$' | sed 's/^/c /'
}

# Each line has a command, and one of its options.
command_names() {
    local words
    while read -ra words; do
        "$build/bin/${words[0]}" "${words[@]:1}" --help |
            sed -nE "s/^ +(--[a-z0-9-]+).*/command ${words[*]} \1/p"
    done < <(echo kilnd && echo gigatest &&
        "$build/bin/kiln" help all | sed -nE 's/^(usage:| {6}) (kiln( [a-z][a-z-]*)+).*/\2/p')
}

python_names() {
    KILN_LIBRARY=$build/lib/libkiln.so PYTHONPATH=$tree/bindings/python python3 -B - <<'END'
import importlib
for module in map(importlib.import_module, ("kiln", "kiln.aio", "kiln.dbapi")):
    for name in module.__all__:
        value = getattr(module, name)
        print(f"python {module.__name__}.{name}")
        for base in getattr(value, "__mro__", ()):
            for member in vars(base) if base.__module__.startswith("kiln") else ():
                if not member.startswith("_"):
                    print(f"python {module.__name__}.{name}.{member}")
END
}

node_names() {
    awk '/^[a-z]/ { owner = "" }
        /^export / { owner = $3; sub(/[^A-Za-z_].*/, "", owner); print "node", owner }
        { sub(/^    (readonly |static |get )+/, "    ") }
        owner != "" && /^    [A-Za-z]+\??[:(<]/ { sub(/[^A-Za-z].*/, "", $1); print "node", owner "." $1 }' \
        "$tree/bindings/node/kiln.d.ts"
}

{ header_names; command_names; python_names; node_names; } | LC_ALL=C sort -u
