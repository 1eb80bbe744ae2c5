// SPDX-License-Identifier: Apache-2.0
// The Node binding when processes and workers end, and in deadlocks; test_node_binding.sh runs it.
'use strict';

const assert = require('node:assert/strict');
const {spawnSync} = require('node:child_process');
const {once} = require('node:events');
const fs = require('node:fs');
const {tmpdir} = require('node:os');
const {join} = require('node:path');
const {test} = require('node:test');
const {setTimeout: pause} = require('node:timers/promises');
const {Worker} = require('node:worker_threads');
const kiln = require('kiln');

const root = fs.mkdtempSync(join(tmpdir(), 'kiln-exits-'));
process.on('exit', () => fs.rmSync(root, {recursive: true}));
const LIMIT = {timeout: 120000};
// At one byte per second the backup never ends by itself.
const BACKUP = 'db.backup(path + ".backup", {bytesPerSecond: 1});';

// A program with a database whose commits are lost unless it is closed or checkpointed.
const program = (name, text) => `const kiln = require(${JSON.stringify(require.resolve('kiln'))});
    const path = ${JSON.stringify(join(root, name))};
    const db = kiln.open(path, {create: true, durability: 'lazy', lazyMs: 600000});
    const put = (key) => db.write((txn) => txn.collection('c', {create: true}).put(key, ''));
    ${text}`;

function keysOf(name) {
    const db = kiln.open(join(root, name));
    const keys = db.read((txn) => [...txn.collection('c').keys()].join(' '));
    db.close();
    return keys;
}

function run(text) {
    const done = spawnSync(process.execPath, ['-e', text], {...LIMIT, killSignal: 'SIGKILL'});
    return done.status ?? `${done.signal} ${done.stderr}`;
}

async function terminate(text) {
    const worker = new Worker(`${text};
        setTimeout(() => {
            require('node:worker_threads').parentPort.postMessage('');
            for (;;) db.read((txn) => txn.collections());
        }, 200);`, {eval: true});
    await once(worker, 'message');
    await worker.terminate();
}

test('the exit cancels a backup and keeps lazy commits', () => {
    for (const [end, status] of [['process.exit(3)', 3], ['throw new Error()', 1]]) {
        const name = `exit${status}`;
        assert.equal(run(program(name, `put('a'); ${BACKUP}
            setTimeout(() => { put('b'); ${end}; }, 200);`)), status);
        assert.equal(keysOf(name), 'a b');
        assert.deepEqual(fs.readdirSync(root).filter((file) => file.includes('backup')), []);
    }
});

test('an exit that cannot save the lazy commits fails', () => {
    const limit = "require('node:child_process').execSync(`prlimit --pid ${process.pid} --fsize=0`);";
    for (const [name, end] of [['unsaved', ''], ['unsaved_exit', 'process.exit(0);']])
        assert.equal(run(program(name, `put('a'); ${limit} ${end}`)), 1);
});

test('exit listeners may use the database', () => {
    assert.equal(run(program('late', 'process.on("exit", () => put("a"));')), 0);
    assert.equal(run(program('late', 'process.on("exit", () => { put("b"); process.exit(); });')), 0);
    assert.equal(keysOf('late'), 'a b');
});

test('a terminated worker releases its database, threads and descriptors', LIMIT, async () => {
    const used = () => ['fd', 'task'].map((kind) => fs.readdirSync(`/proc/self/${kind}`).length);
    await terminate(program('worker', `put('a'); db.checkpoint()`));
    assert.equal(keysOf('worker'), 'a');
    const before = used();
    await terminate(program('worker', `put('b'); globalThis.open = [db.beginRead(), db.beginWrite()];
        open[1].collection('c').put('aborted', ''); db.compact(); ${BACKUP}`));
    assert.equal(keysOf('worker'), 'a b');
    for (let i = 0; i < 1000 && used().some((count, kind) => count > before[kind]); i++)
        await pause(10);
    assert.ok(used().every((count, kind) => count <= before[kind]), `${before} then ${used()}`);
});

test('a worker may be terminated during commits and getMany', LIMIT, async () => {
    const work = `put('a'); globalThis.keys = Array(5000).fill('a');
        (async () => { for (;;) await db.writeAsync((txn) => txn.collection('c').getMany(keys)); })();
        require('node:worker_threads').parentPort.postMessage('');`;
    for (let ms = 0; ms < 40; ms += 10) {
        const worker = new Worker(program('busy', work), {eval: true});
        await once(worker, 'message');
        await pause(ms);
        await worker.terminate();
    }
    assert.equal(keysOf('busy'), 'a');
});

test('a worker runs each asynchronous call, and then ends by itself', LIMIT, async () => {
    const worker = new Worker(program('calls', `(async () => {
        await Promise.all([db.compact(), db.checkpoint(), ...['a', 'b'].map((key) =>
            db.writeAsync((txn) => txn.collection('c', {create: true}).put(key, '')))]);
        await db.writeAsync((txn) => {
            txn.container('people', {create: true}).add({name: 'Ada'});
            txn.container('people').defineIndex('by_name', ['name'], {background: true});
        });
        await db.indexReady('by_name');
        const {streamBytes} = await db.backup(path + '.full');
        const {code} = await db.backup(path + '.full').catch((error) => error);
        require('node:worker_threads').parentPort.postMessage([streamBytes > 0, code]);
    })();`), {eval: true});
    const [[result]] = await Promise.all([once(worker, 'message'), once(worker, 'exit')]);
    assert.deepEqual(result, [true, 'KILN_EXISTS']);
    assert.equal(keysOf('calls'), 'a b');
});

test('the process survives the only worker that has loaded kiln', () => {
    const worker = program('alone', 'put("a"); require("worker_threads").parentPort.postMessage(1);' +
        'for (;;);');
    assert.equal(run(`const worker = new (require('worker_threads').Worker)(
        ${JSON.stringify(worker)}, {eval: true});
        worker.on('message', () => worker.terminate().then(() => setTimeout(() => {}, 1200)));`), 0);
    assert.equal(keysOf('alone'), 'a');
});

test('a writeAsync may start inside another, but not be awaited there', LIMIT, async () => {
    const [first, second] = [kiln.openMemory(), kiln.openMemory()];
    const put = (db, key) => db.writeAsync((txn) => txn.collection('c', {create: true}).put(key, ''));
    const deadlock = {code: 'KILN_STATE', message: /deadlock/};
    await Promise.all([
        assert.rejects(first.writeAsync(async () => await pause(1) ?? await put(first, 'x')), deadlock),
        assert.rejects(second.writeAsync(() => put(second, 'x')), deadlock)]);
    let inner;
    await first.writeAsync(async () => {
        inner = put(first, 'a').then(() => 'done');
        await put(second, 'other');
    });
    assert.equal(await inner, 'done');
    assert.equal(first.read((txn) => [...txn.collection('c').keys()].join()), 'a');
    await Promise.all([first.closeAsync(), second.closeAsync()]);
});

test('closeAsync closes in the pool, and an exit meanwhile loses no commit', LIMIT, () => {
    // All threads of the pool wait for a FIFO, so the close is still queued at the check.
    const fifo = join(root, 'fifo');
    assert.equal(spawnSync('mkfifo', [fifo]).status, 0);
    assert.equal(run(`process.env.UV_THREADPOOL_SIZE = '4';
        ${program('closing', `const assert = require('assert'), fs = require('fs');
        const fifo = ${JSON.stringify(fifo)};
        put('a');
        for (let i = 0; i < 4; i++)
            fs.open(fifo, 'r', () => {});
        const first = db.closeAsync(), second = db.closeAsync();
        try {
            assert.throws(() => put('b'), {code: 'KILN_STATE'});
            assert.throws(() => kiln.open(path), {code: 'KILN_INUSE'});
            db.close();
        } finally {
            fs.openSync(fifo, 'r+');
        }
        second.then(() => kiln.open(path).close());`)}`), 0);
    assert.equal(keysOf('closing'), 'a');
    assert.equal(run(program('leaving', 'put("a"); db.closeAsync(); process.exit(0);')), 0);
    assert.equal(keysOf('leaving'), 'a');
});
