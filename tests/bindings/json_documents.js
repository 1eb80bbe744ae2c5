// SPDX-License-Identifier: Apache-2.0
// The Node part of json_documents.py: json_documents.js FILE DOCUMENTS_PER_DATABASE
'use strict';

const assert = require('node:assert/strict');
const {readFileSync} = require('node:fs');
const kiln = require('../../bindings/node/kiln.js');

// Large integers become BigInt.  No generated text begins with the marker.
const parse = (line) => JSON.parse(
    line.replace(/"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*/g,
        (token) => /^-?\d{16,}$/.test(token) ? `"bigint ${token}"` : token),
    (key, value) => /^bigint /.test(typeof value === 'string' && value) ? BigInt(value.slice(7)) : value);

// A whole number in a field of integers comes back as a BigInt.
const canonical = (document) => JSON.stringify(document, (key, value) =>
    typeof value === 'bigint' || Number.isInteger(value) ? `number ${BigInt(value)}` : value);

const lines = readFileSync(process.argv[2], 'utf8').trimEnd().split('\n');
const round = Number(process.argv[3]);
for (let first = 0; first < lines.length; first += round) {
    const documents = lines.slice(first, first + round).map(parse), db = kiln.openMemory();
    db.write((txn) => {
        txn.container('other', {create: true}).add({a: 'shared', b: 1n, tags: {}});
        const container = txn.container('c', {create: true});
        container.addMany(documents).forEach((id, i) =>
            assert.equal(canonical(container.get(id)), canonical(documents[i])));
    });
    db.close();
}
