// SPDX-License-Identifier: Apache-2.0
// Awaited commits and concurrent transactions of the Node binding.
'use strict';

const assert = require('node:assert/strict');
const {once} = require('node:events');
const {test} = require('node:test');
const {setImmediate: turn} = require('node:timers/promises');
const {Worker} = require('node:worker_threads');
const kiln = require('kiln');
const {pathOf} = require('./node_support.js');

const countIn = (txn) => Number(txn.collection('c').get('n') ?? 0);
const times = (count, start) => Promise.all(Array.from({length: count}, start));

function increment(txn) {
    const count = countIn(txn) + 1;
    txn.collection('c').put('n', String(count));
    return count;
}

function fresh(name, options) {
    const db = kiln.open(pathOf(name), {create: true, ...options});
    db.write((txn) => txn.collection('c', {create: true}));
    return db;
}

test('more commits than the pool has threads wait at once, and are visible afterwards', async () => {
    const db = fresh('awaited');
    let begun = 0, most = 0, ended = 0;
    await times(500, async () => {
        const count = await db.writeAsync((txn) => {
            most = Math.max(most, ++begun - ended);
            return increment(txn);
        });
        ended++;
        assert.ok(db.read(countIn) >= count);
    });
    assert.ok(most > 8, `${most} at once`);
    db.close();
});

for (const shared of [false, true]) {
    test(`concurrent writers that contend lose no update, shared: ${shared}`, async () => {
        const db = fresh(`contended-${shared}`, {shared});
        const slowly = async (txn) => turn(increment(txn));
        const counts = await times(60, (_, n) => n % 5 ? db.writeConcurrent(slowly) : db.writeAsync(slowly));
        assert.equal(new Set(counts).size, 60);
        assert.equal(db.read(countIn), 60);
        db.close();
    });
}

test('others write while a concurrent function awaits, until its fourth call', async () => {
    const db = fresh('fourth'), seen = [];
    const result = await db.writeConcurrent(async (txn) => {
        if (seen.push(increment(txn)) < 4)
            await db.writeAsync(increment);
        else
            assert.throws(() => db.write(increment), {code: 'KILN_STATE'});
        return seen.length;
    });
    assert.deepEqual([result, seen, db.read(countIn)], [4, [1, 2, 3, 4], 4]);
    db.close();
});

test('a conflict of the function\'s own commit is repeated', async () => {
    const db = fresh('own-commit'), seen = [], own = new kiln.KilnError(21, 'mine');
    await db.writeConcurrent(async (txn) => {
        if (seen.push(increment(txn)) === 1)
            await db.writeAsync(increment);
        await txn.commitAsync();
    });
    await assert.rejects(db.writeConcurrent(async (txn) => {
        seen.push(increment(txn));
        await txn.commitAsync();
        throw own;
    }), own);
    assert.deepEqual([seen, db.read(countIn)], [[1, 2, 3], 3]);
    db.close();
});

test('a concurrent function may leave its commit unawaited', async () => {
    const db = fresh('unawaited');
    let durable;
    await db.writeConcurrent((txn) => {
        increment(txn);
        durable = txn.commitAsync();
        assert.equal(txn.isOpen, false);
        assert.throws(() => increment(txn), {code: 'KILN_STATE'});
    });
    assert.equal(db.read(countIn), 1);
    await durable;
    db.close();
});

test('an exception aborts a concurrent function, and records are refused by name', async () => {
    const db = fresh('refused'), own = new kiln.KilnError(21, 'mine');
    let calls = 0;
    await assert.rejects(db.writeConcurrent((txn) => {
        calls += increment(txn);
        throw own;
    }), own);
    db.sql('CREATE TABLE t(n)');
    for (const work of [(txn) => txn.container('t').add({n: 1}), (txn) => txn.sql('INSERT INTO t VALUES (1)')])
        await assert.rejects(db.writeConcurrent(work), {code: 'KILN_UNSUPPORTED', message: /KILN_CONCURRENT/});
    await assert.rejects(db.writeConcurrent((txn) => increment(txn) && txn.commit()), /commitAsync/);
    await assert.rejects(db.writeAsync(() => db.writeConcurrent(increment).then(() => {})), /deadlock/);
    await db.writeAsync(() => {});
    assert.deepEqual([calls, db.read(countIn)], [1, 0]);
    await db.closeAsync();
});

test('a wait for another process delays no concurrent commit of another database', async () => {
    const held = fresh('held', {shared: true}), alsoHeld = fresh('also-held', {shared: true});
    const others = [fresh('plain'), fresh('shared', {shared: true})];
    const holder = new Worker(`
        const {parentPort, workerData} = require('node:worker_threads');
        const kiln = require(${JSON.stringify(require.resolve('kiln'))});
        const txns = workerData.map((path) => kiln.open(path, {shared: true}).beginWrite());
        parentPort.once('message', () => txns.forEach((txn) => txn.abort()));
        parentPort.postMessage('locked');`, {eval: true, workerData: [pathOf('held'), pathOf('also-held')]});
    await once(holder, 'message');
    const exit = once(holder, 'exit'), waits = held.writeAsync(increment, {timeoutMs: 20000});
    try {
        await turn();
        for (const db of others)
            assert.equal(await db.writeConcurrent(increment), 1);
        await assert.rejects(alsoHeld.writeConcurrent(increment, {timeoutMs: 20}), {code: 'KILN_TIMEOUT'});
    } finally {
        holder.postMessage('release');
    }
    assert.deepEqual([await waits, await alsoHeld.writeConcurrent(increment), await exit], [1, 1, [0]]);
    for (const db of [held, alsoHeld, ...others])
        db.close();
});

test('a worker awaits commits and runs concurrent functions', async () => {
    fresh('worker').close();
    const worker = new Worker(`
        const db = require(${JSON.stringify(require.resolve('kiln'))}).open(${JSON.stringify(pathOf('worker'))});
        const countIn = ${countIn}, increment = ${increment};
        for (let i = 0; i < 10; i++) {
            db.writeAsync(increment);
            db.writeConcurrent(increment);
        }`, {eval: true});
    assert.deepEqual(await once(worker, 'exit'), [0]);
    const db = kiln.open(pathOf('worker'));
    assert.equal(db.read(countIn), 20);
    db.close();
});
