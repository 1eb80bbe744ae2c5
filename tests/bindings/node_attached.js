// SPDX-License-Identifier: Apache-2.0
// Clients of databases in this process: the event loop, results that nobody reads, closes and exits.
'use strict';

const assert = require('node:assert/strict');
const {spawnSync} = require('node:child_process');
const {once} = require('node:events');
const {test} = require('node:test');
const {Worker} = require('node:worker_threads');
const kiln = require('kiln');
const {pathOf, freeAddress, all} = require('./node_support.js');

const PATIENT = {timeoutMs: 120000};
const COUNTING = 'WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)';
const PAGES = `${COUNTING} SELECT i, zeroblob(100000) FROM n LIMIT 40`;
const CLOSED = {code: 'KILN_STATE'};
const count = (db) => db.sql('SELECT count(*) n FROM t')[0].n;
const program = (text) => `const kiln = require(${JSON.stringify(require.resolve('kiln'))}); ${text}`;
const run = (text) => spawnSync(process.execPath, ['-e', program(text)],
    {timeout: 120000, killSignal: 'SIGKILL', encoding: 'utf8'});

function table(name) {
    const db = name ? kiln.open(pathOf(name), {create: true}) : kiln.openMemory();
    db.sql('CREATE TABLE t(a INT UNIQUE)');
    return db;
}

test('reads finish while more writes than threads wait for the lock', async () => {
    const db = table(), client = kiln.connect(db, {...PATIENT, threads: 3}), events = [];
    const holder = db.beginWrite();
    const writes = [1, 2, 3, 4].flatMap((a) =>
        [client.add('t', {a}), client.sql('INSERT INTO t VALUES (?)', [-a])])
        .map((write) => write.then(() => events.push('write')));
    events.push(await client.count('t'), (await client.sql('SELECT 1 FROM t')).length);
    holder.abort();
    await Promise.all(writes);
    assert.deepEqual(events, [0, 0, ...Array(8).fill('write')]);
    db.close();
});

test('a statement runs although nobody reads it; a late reader gets the error', async () => {
    const db = table(), client = kiln.connect(db, PATIENT);
    client.sql('INSERT INTO t VALUES (1)');
    const late = client.sql('SELECT missing FROM t');
    assert.match((await once(process, 'warning'))[0].message, /missing/);
    await assert.rejects(all(late), {code: 'KILN_INVALID'});
    await assert.rejects(all(client.sql('INSERT INTO t VALUES (\'text\')')), {code: 'KILN_CONSTRAINT'});
    assert.deepEqual(await (await client.sql('SELECT 1 n')).next(), {done: false, value: {n: 1n}});
    await client.close();
    assert.equal(count(db), 1n);
    db.close();

    const {status, stderr} = run('kiln.connect(kiln.openMemory()).sql("DELETE FROM missing")');
    assert.deepEqual([status, /no such table: missing/.test(stderr)], [1, true]);
});

test('a database closes before its client', async () => {
    const db = table('early'), [client, other] = [1, 2].map(() => kiln.connect(db, PATIENT));
    const rows = client.sql(PAGES);
    await rows.next();
    db.beginWrite();
    const write = other.add('t', {a: 1});
    assert.throws(() => db.close(), CLOSED);
    await db.closeAsync();
    assert.equal(await write, 1);
    await assert.rejects(all(rows), CLOSED);
    await assert.rejects(client.count('t'), {...CLOSED, message: /database is closed/});
    assert.throws(() => kiln.connect(db), CLOSED);
    await Promise.all([client.close(), other.close()]);
    kiln.open(pathOf('early')).close();
});

test('a client shares an open directory, and releases it at its close', async () => {
    const db = table('shared'), client = kiln.connect(pathOf('shared'), {...PATIENT, threads: 1});
    assert.equal(await client.count('t'), 0);
    db.close();
    assert.equal(await client.count('t'), 0);
    await client.sql(PAGES).next();
    await client.close();
    kiln.open(pathOf('shared')).close();
    assert.throws(() => kiln.connect('localhost:7379/shop'), {code: 'KILN_INVALID'});
    assert.throws(() => kiln.connect(Promise.resolve(db)), TypeError);
});

test('a node closes before a client that keeps writing', async () => {
    const node = kiln.openNode(pathOf('node'), {listen: await freeAddress(), found: true, ...PATIENT});
    await node.lead();
    const db = await node.database('shop', {create: true, integers: 'number'});
    await node.lead('shop');
    const client = kiln.connect(db, PATIENT);
    assert.equal((await client.sql('CREATE TABLE t(a INT); INSERT INTO t VALUES (1)')).lastId, 1);
    const loop = async () => { for (;;) await client.add('t', {a: 1}); };
    await Promise.all([assert.rejects(loop(), CLOSED), node.close()]);
    await client.close();
});

test('an exit ends calls in flight, and keeps lazy commits', () => {
    table('exit').close();
    const {status, stderr} = run(`
        const db = kiln.open(${JSON.stringify(pathOf('exit'))}, {durability: 'lazy', lazyMs: 600000});
        const client = kiln.connect(db, {timeoutMs: 600000, threads: 3});
        db.sql('INSERT INTO t VALUES (1)');
        client.sql('${PAGES}').next().then(async () => {
            client.sql('${COUNTING} SELECT count(*) FROM n');
            client.sql('INSERT INTO t ${COUNTING} SELECT max(i) FROM n');
            await client.count('t');
            db.writeAsync(() => {});
            await client.count('t');
            process.exit(3);
        });`);
    assert.equal(status, 3, stderr);
    const db = kiln.open(pathOf('exit'));
    assert.equal(count(db), 1n);
    db.close();
});

test('an exit waits for threads that are loading the libraries', () => {
    const {status, stderr} = run(`
        const client = kiln.connect(kiln.openMemory());
        client.partitions().then(() => process.exit(3));
        for (let n = 0; n < 3; n++)
            client.partitions();`);
    assert.equal(status, 3, stderr);
});

test('a terminated worker releases its directories, or leaves them to other clients', async () => {
    const [idle, busy, attached] = ['idle', 'busy', 'attached'].map((name) => (table(name).close(), pathOf(name)));
    const worker = new Worker(program(`
        const clients = [...${JSON.stringify([idle, busy])}, kiln.open(${JSON.stringify(attached)})]
            .map((target) => kiln.connect(target, {threads: 1}));
        Promise.all(clients.map((client) => client.sql('INSERT INTO t VALUES (1)'))).then(() => {
            clients.slice(1).forEach((client) => client.sql('${PAGES}'));
            require('node:worker_threads').parentPort.postMessage('');
            for (;;) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);
        });`), {eval: true});
    await once(worker, 'message');
    await worker.terminate();
    for (const db of [idle, attached].map((path) => kiln.open(path))) {
        assert.equal(count(db), 1n);
        db.close();
    }
    const client = kiln.connect(busy, PATIENT);
    assert.equal(await client.count('t'), 1);
    await client.close();
});
