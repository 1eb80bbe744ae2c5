// SPDX-License-Identifier: Apache-2.0
// nodebench_calls.js [ROWS [ROUNDS]] -- the calls on keys against lmdb-js, and those on records against
// JSON in lmdb-js and in better-sqlite3.  It prints the CPU time of all threads for one operation,
// and the median and range of the rounds' ratios.  No side syncs its commits.
'use strict';

const assert = require('node:assert/strict');
const {mkdtempSync, rmSync} = require('node:fs');
const {join} = require('node:path');
const Sqlite = require('better-sqlite3-peer');
const lmdb = require('lmdb');
const kiln = require('../../../bindings/node/kiln.js');

const [ROWS = 100000, ROUNDS = 5] = process.argv.slice(2).map(Number);
const BATCH = 100, RANGE = 10, FEW = Math.ceil(ROWS / 10);
const root = mkdtempSync(join(process.env.KILN_BUILD ?? '.', 'nodebench-'));
process.on('exit', () => rmSync(root, {recursive: true}));

const listOf = (count, create) => Array.from({length: count}, (_, n) => create(n));
const scattered = (n, count = ROWS) => n * 7919 % count;
const KEYS = listOf(ROWS, (n) => `key ${String(n).padStart(12, '0')}`);
const VALUES = {'100 B': [Buffer.alloc(100, 'v'), ROWS], '10 kB': [Buffer.alloc(10000, 'v'), Math.ceil(FEW / 2)]};
const small = (n) => ({name: `person number ${n}`, born: n, tags: ['a', 'b'], home: {city: 'Oslo', zip: n % 9999}});
const large = (n) => ({...small(n), note: 'Blåbær og fløte. '.repeat(20),
    lines: listOf(20, (line) => ({item: `item ${line}`, count: line, price: n / 7, isPaid: line > 3}))});
const RECORDS = {small: listOf(ROWS, small), large: listOf(FEW, large)};

async function cost(count, work) {
    const start = process.cpuUsage();
    await work();
    const {user, system} = process.cpuUsage(start);
    return (user + system) / count;
}

function times(count, work) {
    for (let n = 0; n < count; n++)
        work(n);
}

function drain(entries, count) {
    let seen = 0;
    for (const entry of entries)
        seen += entry ? 1 : 0;
    assert.ok(seen === count);
}

// Each side has the same methods.  `read` and `write` pass the side's table to their callback.
function kilnKeys(db, name) {
    db.write((txn) => txn.collection(name, {create: true}));
    return {
        read: (work) => db.read((txn) => work(txn.collection(name))),
        write: (work) => db.write((txn) => work(txn.collection(name))),
        loneGet: (key) => db.read((txn) => txn.collection(name).get(key)),
        put: (table, key, value) => table.put(key, value),
        putMany: (table, entries) => table.putMany(entries),
        getMany: (table, keys) => table.getMany(keys),
        has: (table, key) => table.has(key),
        delete: (table, key) => table.delete(key),
        entries: (table, range) => table.entries(range),
        keys: (table) => table.keys(),
    };
}

function lmdbKeys(environment, name) {
    const db = environment.openDB(name, {encoding: 'binary'});
    return {
        read: (work) => work(db),
        write: (work) => db.transactionSync(() => void work(db)),
        loneGet: (key) => db.get(key),
        put: (table, key, value) => table.putSync(key, value),
        putMany: (table, entries) => entries.forEach(([key, value]) => table.putSync(key, value)),
        getMany: (table, keys) => keys.map((key) => table.get(key)),
        has: (table, key) => table.doesExist(key),
        delete: (table, key) => table.removeSync(key),
        entries: (table, range) => table.getRange(range),
        keys: (table) => table.getKeys(),
    };
}

async function keyCosts(side, [value, count]) {
    const keyOf = (n) => KEYS[scattered(n, count)], few = Math.ceil(count / 10);
    const batches = listOf(Math.ceil(count / BATCH), (first) => listOf(BATCH, (n) => keyOf(first * BATCH + n)));
    const pairs = batches.map((keys) => keys.map((key) => [key, value]));
    const each = (within, work, total = count) => cost(total, () => within((table) => times(total, (n) => work(table, n))));
    return {
        'put': await each(side.write, (table, n) => side.put(table, keyOf(n), value)),
        'putMany': await cost(count, () => side.write((table) => pairs.forEach((batch) => side.putMany(table, batch)))),
        'get': await each(side.read, (table, n) => assert.ok(table.get(keyOf(n)).length === value.length)),
        'lone get': await cost(count, () => times(count, (n) => assert.ok(side.loneGet(keyOf(n)).length === value.length))),
        'getMany': await cost(count, () => side.read((table) => batches.forEach((keys) => drain(side.getMany(table, keys), BATCH)))),
        'has': await each(side.read, (table, n) => assert.ok(side.has(table, keyOf(n)))),
        'scan': await cost(count, () => side.read((table) => drain(side.entries(table, {}), count))),
        'scan of keys': await cost(count, () => side.read((table) => drain(side.keys(table), count))),
        'scan in a writer': await cost(count, () => side.write((table) => drain(side.entries(table, {}), count))),
        'range of 10': await each(side.read, (table, n) =>
            drain(side.entries(table, {start: KEYS[scattered(n, count - RANGE)], limit: RANGE}), RANGE), few),
        'lone put': await cost(few, () => times(few, (n) => side.write((table) => side.put(table, keyOf(n), value)))),
        'delete': await each(side.write, (table, n) => assert.ok(side.delete(table, keyOf(n)))),
    };
}

function kilnRecords(db, name) {
    db.write((txn) => txn.container(name, {create: true}));
    return {
        read: (work) => db.read((txn) => work(txn.container(name))),
        write: (work) => db.write((txn) => work(txn.container(name))),
        loneGet: (id) => db.read((txn) => txn.container(name).get(id)),
        add: (table, id, record) => table.add(record, id),
        get: (table, id) => table.get(id),
        update: (table, id, record) => table.update(id, record),
        patch: (table, id) => table.patch(id, [{set: 'name', value: 'another name'}]),
        delete: (table, id) => table.delete(id),
        entries: (table) => table.entries(),
    };
}

function lmdbRecords(environment, name) {
    const db = environment.openDB(name, {encoding: 'json'}), put = (table, id, record) => table.putSync(id, record);
    return {
        read: (work) => work(db),
        write: (work) => db.transactionSync(() => void work(db)),
        loneGet: (id) => db.get(id),
        add: put,
        get: (table, id) => table.get(id),
        update: put,
        patch: (table, id) => put(table, id, Object.assign(table.get(id), {name: 'another name'})),
        delete: (table, id) => table.removeSync(id),
        entries: (table) => table.getRange(),
    };
}

function sqliteRecords(db, name) {
    db.exec(`CREATE TABLE ${name}(id INTEGER PRIMARY KEY, doc TEXT)`);
    const [insert, update, patch, remove] = [`INSERT INTO ${name} VALUES (?, ?)`, `UPDATE ${name} SET doc = ? WHERE id = ?`,
        `UPDATE ${name} SET doc = json_set(doc, '$.name', 'another name') WHERE id = ?`, `DELETE FROM ${name} WHERE id = ?`,
    ].map((text) => db.prepare(text));
    const select = db.prepare(`SELECT doc FROM ${name} WHERE id = ?`).pluck(), scan = db.prepare(`SELECT doc FROM ${name}`).pluck();
    const transact = db.transaction((work) => work());
    return {
        read: transact,
        write: transact,
        loneGet: (id) => JSON.parse(select.get(id)),
        add: (_, id, record) => insert.run(id, JSON.stringify(record)),
        get: (_, id) => JSON.parse(select.get(id)),
        update: (_, id, record) => update.run(JSON.stringify(record), id),
        patch: (_, id) => patch.run(id),
        delete: (_, id) => remove.run(id).changes === 1,
        *entries() {
            for (const text of scan.iterate())
                yield JSON.parse(text);
        },
    };
}

async function lookUpAsync(count, get) {
    for (let n = 0; n < count; n++)
        assert.ok((await get(1 + scattered(n, count))) !== undefined);
}

// `getAsync` is the client's get.  A peer has no client, so its own get is awaited.
async function recordCosts(side, records, getAsync = side.loneGet) {
    const count = records.length, at = (n) => scattered(n, count);
    const each = (within, work) => cost(count, () => within((table) => times(count, (n) => work(table, n))));
    return {
        'add': await each(side.write, (table, n) => side.add(table, 1 + n, records[n])),
        'get': await each(side.read, (table, n) => assert.ok(side.get(table, 1 + at(n)).born === at(n))),
        'lone get': await cost(count, () => times(count, (n) => assert.ok(side.loneGet(1 + at(n)).born === at(n)))),
        'get of a client': await cost(count, () => lookUpAsync(count, getAsync)),
        'scan': await cost(count, () => side.read((table) => drain(side.entries(table), count))),
        'update': await each(side.write, (table, n) => side.update(table, 1 + at(n), records[n])),
        'patch': await each(side.write, (table, n) => side.patch(table, 1 + at(n))),
        'delete': await each(side.write, (table, n) => assert.ok(side.delete(table, 1 + at(n)))),
    };
}

// Returns a Map from the title of a table to the costs of kiln and of the peer.
async function round(folder) {
    const db = kiln.open(join(folder, 'kiln'), {create: true, durability: 'os'}), client = kiln.connect(db);
    const environment = lmdb.open(join(folder, 'lmdb'), {noSync: true});
    const sqlite = new Sqlite(join(folder, 'sqlite')).exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF');
    const tables = new Map();
    for (const [size, values] of Object.entries(VALUES))
        tables.set(`values of ${size} / lmdb-js`, [await keyCosts(kilnKeys(db, size), values), await keyCosts(lmdbKeys(environment, size), values)]);
    for (const [name, records] of Object.entries(RECORDS)) {
        const own = await recordCosts(kilnRecords(db, name), records, (id) => client.get(name, id));
        tables.set(`${name} records / JSON in lmdb-js`, [own, await recordCosts(lmdbRecords(environment, name), records)]);
        tables.set(`${name} records / JSON in better-sqlite3`, [own, await recordCosts(sqliteRecords(sqlite, name), records)]);
    }
    await client.close();
    await environment.close();
    sqlite.close();
    db.close();
    return tables;
}

function report(rounds) {
    const median = (list) => list.toSorted((a, b) => a - b)[list.length >> 1], medians = [];
    const line = (name, cells) => console.log(name.padEnd(40) + cells.map((cell) => cell.padStart(9)).join(''));
    for (const title of rounds[0].keys()) {
        const pairs = rounds.map((tables) => tables.get(title));
        console.log();
        line(title, ['µs', 'other µs', 'median', 'best', 'worst']);
        for (const name of Object.keys(pairs[0][0])) {
            const ratios = pairs.map(([ours, theirs]) => ours[name] / theirs[name]);
            const costs = [0, 1].map((side) => median(pairs.map((pair) => pair[side][name])));
            medians.push(median(ratios));
            line(`  ${name}`, [...costs, median(ratios), Math.min(...ratios), Math.max(...ratios)].map((figure) => figure.toFixed(2)));
        }
    }
    console.log(`\n${medians.length} rows: median ${median(medians).toFixed(2)}, worst ${Math.max(...medians).toFixed(2)}`);
}

async function main() {
    const rounds = [];
    for (let n = 0; n <= ROUNDS; n++) { // the first one warms the compiler up
        const folder = mkdtempSync(join(root, 'round-'));
        rounds.push(await round(folder));
        rmSync(folder, {recursive: true});
    }
    console.log(`${ROWS} rows, ${ROUNDS} rounds, Node ${process.versions.node}`);
    report(rounds.slice(1));
}

main();
