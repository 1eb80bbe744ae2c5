// SPDX-License-Identifier: Apache-2.0
// The npm tarball that is installed in the working directory uses its own libraries.
'use strict';

const assert = require('node:assert');
const {existsSync, readFileSync} = require('node:fs');
const {resolve} = require('node:path');

const kiln = require(resolve('node_modules/kiln-db'));
const native = resolve('node_modules/kiln-db/bindings/node/native');

const db = kiln.open('sealed.db', {create: true, secret: {key: Buffer.alloc(32, 7)}});
db.write((txn) => {
    const letters = txn.container('letters', {create: true});
    letters.compress();
    for (let n = 0; n < 5000; n++)
        letters.add({text: `letter ${n} has left the warehouse. `.repeat(50)});
});
assert(db.read((txn) => txn.container('letters').compression().ratio) > 3);
assert.deepEqual(db.sql('SELECT count(*) AS n FROM letters'), [{n: 5000}]);
db.close();
kiln.connect('sealed.db').close(); // its TLS needs libcrypto; encryption takes Node's

const Database = require('node:module').createRequire(resolve('program.js'))('kiln-db/better-sqlite3');
assert.equal(new Database().function('twice', (n) => 2 * n).prepare('SELECT twice(4)').pluck().get(), 8);

const maps = readFileSync('/proc/self/maps', 'utf8');
for (const name of ['libaio', 'libcrypto', 'libsqlite3', 'libzstd'])
    assert(maps.includes(`${native}/kiln-${name}.so`), name);
for (const file of ['kiln.node', 'kiln_sqlite.so', 'licenses/INDEX.txt', 'licenses/libraft.txt'])
    assert(existsSync(`${native}/${file}`), file);
