#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The Python and Node bindings find SQL, nodes and the client wherever their library is, and share
# its engine with the SQLite extension.  A missing library, or one of another build, is named.
set -u
faults=0
lib=$KILN_BUILD/lib
python=/usr/bin/python3
[ -x "$python" ] || python=python3
[ -z "${KILN_SANITIZE:-}" ] || { echo "a sanitizer's runtime must come first: nothing to test"; exit 77; }
[ -f "$lib/libkiln-cluster.so" ] || { echo "libkiln-cluster.so has not been built"; exit 1; }
export PYTHONPATH=$PWD/package
# shellcheck source=tests/support/node_tools.sh
. "$KILN_SRC/tests/support/node_tools.sh"
node_tools_install || exit 1
unset KILN_LIBRARY

# Each program prints what became of SQL, a node and a client.  The last two get a bad address,
# which only their own library can refuse.
cat >use.py <<'END'
import os, sqlite3, sys
connection = sqlite3.connect(":memory:")
def extension(when):
    if when in sys.argv and hasattr(connection, "enable_load_extension"):
        connection.enable_load_extension(True)
        connection.load_extension(os.environ["KILN_BUILD"] + "/lib/kiln_sqlite")
extension("before")
import kiln
assert kiln._accelerate.accelerator, "the accelerator was not loaded"
extension("after")
for use in (lambda: list(kiln.open().sql("CREATE TABLE t(a INT); SELECT count(*) FROM t"))[0][0],
            lambda: kiln.open_node("", ""), lambda: kiln.connect("kiln://")):
    try:
        print(use())
    except kiln.InvalidError:
        print("invalid")
    except kiln.UnsupportedError as error:
        print(error)
print("engines:", len({line.split()[-1] for line in open("/proc/self/maps") if "/libkiln.so" in line}))
END
cat >use.js <<'END'
const kiln = require('./package/node/kiln.js');
(async () => {
    const db = kiln.open('db', {create: true});
    for (const use of [() => [...db.sql('SELECT 0 AS n')][0].n, () => kiln.openNode('', {listen: ''}),
        () => kiln.connect('kiln://')]) {
        try {
            console.log(String(await use()));
        } catch (error) {
            console.log(error.code === 'KILN_INVALID' ? 'invalid' : error.message);
        }
    }
    await db.close();
})();
END

# expect PATTERN COMMAND... -- the lines of its output, joined by blanks, match the pattern
expect() {
    local said
    said=$("${@:2}" 2>&1 | paste -sd ' ')
    [[ $said =~ ^$1$ ]] || { echo "FAULT: KILN_LIBRARY=${KILN_LIBRARY:-} ${*:2}: $said"; faults=1; }
}

both() {
    expect "$1 engines: 1" "$python" use.py after
    expect "$1" node use.js
}

# The layout of a wheel and of an npm package.
mkdir -p package/node/native other links
cp -r "$KILN_SRC/bindings/python/kiln" package/
cp "$KILN_SRC"/bindings/node/kiln*.js package/node/
cp "$lib"/libkiln{,-sql,-client,-cluster}.so.0 package/kiln/
cp "$lib/_accelerator.abi3.so" package/kiln/
ln package/kiln/*.so.0 package/node/native/
cp "$lib/kiln.node" package/node/native/

works='0 invalid invalid'
both "$works"
expect "$works engines: 1" "$python" use.py before
ln -s "$lib/libkiln-cluster.so" links/any.so
for path in "$lib/libkiln.so" "$lib/libkiln-cluster.so" links/any.so; do
    KILN_LIBRARY=$path both "$works"
done

sed 's/KILN_PRIVATE_BUILD_/KILN_PRIVATE_OTHER_/g' "$lib/libkiln.so.0" >other/libkiln.so.0
cp "$lib"/libkiln-{sql,client}.so.0 other/
: >other/libkiln-cluster.so.0
KILN_LIBRARY=other/libkiln.so.0 both \
    '0 cannot load libkiln-cluster.* cannot load libkiln-client, .* same build .*KILN_PRIVATE_BUILD_.*'
exit $faults
