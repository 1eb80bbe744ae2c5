// SPDX-License-Identifier: Apache-2.0
// Node's interfaces, for the class Worker of interfaces.py, which describes the requests.
'use strict';
const readline = require('node:readline');
const kiln = require(`${process.env.KILN_NODE_PACKAGE}/kiln.js`);
const Compatible = require(`${process.env.KILN_NODE_PACKAGE}/kiln_better_sqlite3.js`);

const [name, target] = process.argv.slice(2);

// The integers of a record are BigInts.
const parse = (json) => JSON.parse(json, (_, value) => typeof value === 'number' ? BigInt(value) : value);

function client() {
    const db = kiln.connect(target);
    const run = (change) => db.transact(change(new kiln.Batch()));
    return {
        db,
        reads: {sql: (text) => db.sql(text), query: (table) => db.query(table), search: (index) => db.search(index)},
        sql: (text) => db.sql(text),
        ADD: (table, json) => db.add(table, parse(json)),
        PUT: (table, id, json) => db.put(table, BigInt(id), parse(json)),
        PATCH: (table, id, json) => run((batch) => batch.patch(table, BigInt(id), parse(json))),
        DELETE: (table, id) => db.delete(table, BigInt(id)),
    };
}

function database() {
    const db = kiln.open(target, {shared: true});
    const write = (table, change) => db.writeAsync((txn) => change(txn.container(table)));
    function* inReader(rows) {
        const txn = db.beginRead();
        try {
            yield* rows(txn);
        } finally {
            txn.abort();
        }
    }
    return {
        db,
        reads: {sql: (text) => inReader((txn) => txn.sqlRows(text))},
        sql: (text) => db.sqlAsync(text),
        ADD: (table, json) => write(table, (records) => records.add(parse(json))),
        PUT: (table, id, json) => write(table, (records) => records.update(BigInt(id), parse(json))),
        PATCH: (table, id, json) => write(table, (records) =>
            records.patch(BigInt(id), Object.entries(parse(json)).map(([set, value]) => ({set, value})))),
        DELETE: (table, id) => write(table, (records) => records.delete(BigInt(id))),
    };
}

function compatible() {
    const db = new Compatible(target, {timeout: 60000});
    return {db, reads: {sql: (text) => db.prepare(text).iterate()}, sql: (text) => db.exec(text)};
}

async function main() {
    const tested = {client, database, compatible}[name]();
    let rows;

    async function* balances(kind, argument) {
        for await (const row of tested.reads[kind](argument))
            yield (row.record ?? row).n;
    }

    async function serve(verb, ...words) {
        const values = [];
        if (verb === 'begin') {
            rows = balances(...words);
            values.push((await rows.next()).value);
        } else if (verb === 'finish') {
            for await (const value of rows)
                values.push(value);
        } else {
            await tested[verb](...words);
        }
        return values.join(' ');
    }

    for await (const line of readline.createInterface({input: process.stdin})) {
        try {
            console.log(await serve(...line.split('\t')));
        } catch (error) {
            if (!error.code)
                throw error;
            console.log(`! ${error.code} ${error.message.replaceAll('\n', ' ')}`);
        }
    }
    await tested.db.close();
}

main();
