// SPDX-License-Identifier: Apache-2.0
// The Node client of same_data.py.  It does what same_data_adder.c does.
'use strict';

const {readFileSync} = require('node:fs');
const {inspect} = require('node:util');
const kiln = require('../../../bindings/node/kiln.js');

const READERS = {
    $bytes: (text) => Buffer.from(text, 'hex'), $datetime: (text) => new Date(text), $int: BigInt,
    $double: Number,
};

function revive(key, value) {
    const tag = Object.keys(READERS).find((name) => value?.[name] !== undefined);
    return tag ? READERS[tag](value[tag]) : value;
}

async function main() {
    const client = await kiln.connect(process.argv[2]);
    for (const line of readFileSync(0, 'utf8').trimEnd().split('\n')) {
        try {
            const id = await client.add('things', JSON.parse(line, revive));
            const {record} = await client.get('things', id);
            console.log(`${id}`, inspect(record, {depth: null, breakLength: Infinity, compact: true}));
        } catch (error) {
            console.log('0', error.code ?? error.name);
        }
    }
    await client.close();
}

main();
