// SPDX-License-Identifier: Apache-2.0
// Encrypted, compressed and erased databases.
'use strict';

const assert = require('node:assert/strict');
const {execFileSync} = require('node:child_process');
const {once} = require('node:events');
const {readFileSync, writeFileSync} = require('node:fs');
const {dirname, join} = require('node:path');
const {test} = require('node:test');
const {setTimeout: pause} = require('node:timers/promises');
const {inspect} = require('node:util');
const {Worker} = require('node:worker_threads');
const {zstdCompressSync} = require('node:zlib');
const kiln = require('kiln');
const {pathOf, freeAddress, all} = require('./node_support.js');

const KEY = Buffer.alloc(32, 200), RIGHT = {key: KEY}, WRONG = {key: Buffer.alloc(32, 201)};
const BAD = {code: 'KILN_BAD_SECRET'};
const NEEDS_ZSTD = {skip: Boolean(process.env.KILN_SANITIZE) && 'libzstd needs RTLD_DEEPBIND in Node, which sanitizers refuse'};

function create(name) {
    const db = kiln.open(pathOf(name), {create: true, shared: true, secret: RIGHT});
    db.sql("CREATE TABLE t(v); INSERT INTO t VALUES ('kept')");
    return db;
}

function assertNeeds(name, secret) {
    for (const other of [undefined, WRONG])
        assert.throws(() => kiln.open(pathOf(name), {secret: other}), BAD);
    const db = kiln.open(pathOf(name), {secret});
    assert.deepEqual([db.sql('SELECT v FROM t')[0].v, db.stat().encrypted], ['kept', 1]);
    db.close();
}

test('each kind of secret opens a database, and can be changed', async () => {
    const keyFile = pathOf('key');
    writeFileSync(keyFile, KEY.toString('hex'));
    create('kinds').close();
    for (const secret of [{keyFile}, {key: () => KEY}, {...WRONG, fallback: {...WRONG, fallback: RIGHT}}])
        assertNeeds('kinds', secret);
    const db = kiln.open(pathOf('kinds'), {secret: RIGHT});
    await assert.rejects(db.changeSecret({keyFile: pathOf('missing')}), BAD);
    await assert.rejects(db.changeSecret(), TypeError);
    await db.changeSecret({passphrase: 'pässword'});
    db.close();
    assertNeeds('kinds', {passphrase: 'pässword'});
    assert.deepEqual(KEY, Buffer.alloc(32, 200));
});

test('KILN_KEY_FILE encrypts a new database, and opens it', () => {
    writeFileSync(pathOf('default.key'), KEY);
    process.env.KILN_KEY_FILE = pathOf('default.key');
    try {
        const db = kiln.open(pathOf('default'), {create: true});
        db.sql("CREATE TABLE t(v); INSERT INTO t VALUES ('kept')");
        db.close();
        kiln.open(pathOf('default')).close();
    } finally {
        delete process.env.KILN_KEY_FILE;
    }
    assertNeeds('default', RIGHT);
});

test('no error shows a secret', () => {
    create('shown').close();
    const circle = {...WRONG};
    circle.fallback = circle;
    for (const secret of ['hunter2', null, {}, {key: 'hunter2'}, {key: Buffer.from('hunter2')},
        {passphrase: 'hunter2\0'}, {passphrase: ''}, {passphrase: 'hunter2', key: KEY}, circle,
        {password: 'hunter2'}, {passphrase: 'hunter2'}, {key: async () => KEY}])
        assert.throws(() => kiln.open(pathOf('shown'), {secret}), (error) => !inspect(error).includes('hunter2'));
});

test('a worker opens it and changes its secret', async () => {
    create('worker').close();
    const worker = new Worker(`const {path, secret} = require('node:worker_threads').workerData;
        const db = require(${JSON.stringify(require.resolve('kiln'))}).open(path, {secret});
        db.changeSecret({key: Buffer.alloc(32, 202)}).then(() => db.close());`,
    {eval: true, workerData: {path: pathOf('worker'), secret: RIGHT}});
    assert.deepEqual(await once(worker, 'exit'), [0]);
    assertNeeds('worker', {key: Buffer.alloc(32, 202)});
});

test('a client creates and opens an encrypted directory', async () => {
    const first = kiln.connect(pathOf('client'), {secret: {key: () => KEY}});
    await first.create();
    await all(first.sql("CREATE TABLE t(v); INSERT INTO t VALUES ('kept')"));
    const [right, ...others] = [RIGHT, WRONG, undefined].map((secret) => kiln.connect(pathOf('client'), {secret}));
    assert.doesNotMatch(inspect(right, {showHidden: true, depth: 9}), /200|c8/);
    assert.equal(await right.count('t'), 1);
    for (const other of others)
        await assert.rejects(other.count('t'), BAD);
    await Promise.all([first, right, ...others].map((client) => client.close()));
    assertNeeds('client', RIGHT);
});

test('an encrypted node restores an encrypted backup', async () => {
    const db = create('source'), listen = await freeAddress();
    await db.backup(pathOf('backup'));
    db.close();
    const node = kiln.openNode(pathOf('node'), {listen, found: true, database: {secret: WRONG}});
    try {
        await node.lead(undefined, {timeoutMs: 120000});
        await assert.rejects(node.restoreDatabase('shop', pathOf('backup')), BAD);
        const shop = await node.restoreDatabase('shop', pathOf('backup'), {secret: RIGHT});
        assert.equal(shop.sql('SELECT v FROM t')[0].v, 'kept');
    } finally {
        await node.close();
    }
    assert.throws(() => kiln.openNode(pathOf('node'), {listen}), BAD);
});

// The other cases begin with libkiln-cluster, which brings libcrypto.  Here each library is loaded on demand.
for (const LD_PRELOAD of ['', 'libjemalloc.so.2']) {
    test(`Node's own OpenSSL and zstd do no harm, with LD_PRELOAD=${LD_PRELOAD}`, NEEDS_ZSTD, () => {
        const rows = Array.from({length: 5000}, (_, n) => `${n},${`order ${n} has left the central warehouse. `.repeat(4)}\n`);
        writeFileSync(pathOf('orders.csv.zst'), zstdCompressSync(`n,text\n${rows.join('')}`));
        const program = `(async () => {
            using db = require('kiln').open(process.argv[1], {create: true, secret: {key: Buffer.alloc(32, 1)}});
            const {records} = await db.loadFiles('orders', process.argv[2]);
            db.write((txn) => txn.container('orders').compress());
            while (db.read((txn) => txn.compression().pending))
                await require('node:timers/promises').setTimeout(10);
            const client = require('kiln').connect(db), [{hash}] = await client.sql("SELECT md5('a') AS hash");
            await client.close();
            console.log(records, hash, db.read((txn) => txn.container('orders').compression({exact: true}).ratio > 3));
        })()`;
        const env = {...process.env, LD_PRELOAD, KILN_LIBRARY: join(dirname(process.env.KILN_LIBRARY), 'libkiln.so')};
        const output = execFileSync(process.execPath, ['-e', program, pathOf(`own ${LD_PRELOAD}`), pathOf('orders.csv.zst')],
            {env, encoding: 'utf8', timeout: 120000});
        assert.equal(output, '5000 0cc175b9c0f1b6a831c399e269772661 true\n');
    });
}

test('collections and containers are compressed, and report their ratio', NEEDS_ZSTD, async () => {
    const db = kiln.open(pathOf('compressed'), {create: true});
    const both = (txn) => [txn.collection('k'), txn.container('r')];
    const line = (n) => `order ${n} was shipped from the central warehouse to customer ${n % 97}, `.repeat(3);
    db.write((txn) => {
        const keys = txn.collection('k', {create: true}), records = txn.container('r', {create: true});
        for (let n = 0; n < 5000; n++) {
            keys.put(String(n), line(n));
            records.add({text: line(n)});
        }
        assert.throws(() => keys.compress('off'), TypeError);
    });
    for (const enabled of [true, false]) {
        db.write((txn) => both(txn).forEach((each) => each.compress(enabled)));
        for (let tries = 0; tries < 12000 && db.read((txn) => txn.compression().pending); tries++)
            await pause(10);
        for (const info of db.read((txn) => both(txn).map((each) => each.compression({exact: true}))))
            assert.deepEqual([info.enabled, info.pending, info.ratio > 3], [enabled, false, enabled]);
    }
    const client = kiln.connect(db);
    await client.transact(new kiln.Batch().compress('r', true, {retrain: true}).keyCompress('k'));
    assert.deepEqual(db.read((txn) => both(txn).map((each) => each.compression().enabled)), [true, true]);
    await client.close();
    db.close();
});

test('records expire', async () => {
    const db = kiln.open(pathOf('expiring'), {create: true});
    const expiry = () => db.read((txn) => txn.container('r').expiry());
    db.write((txn) => {
        const records = txn.container('r', {create: true});
        records.addMany([{at: new Date(Date.now() - 120000)}, {at: new Date()}]);
        assert.throws(() => records.expire('at'), {code: 'KILN_STATE'});
        txn.sql('CREATE INDEX by_at ON r(at)');
        assert.throws(() => records.expire(), TypeError);
        assert.deepEqual(records.expire('at', {afterSeconds: 100}), {due: 1, unreadable: 0});
        assert.equal(records.expire('at', {afterSeconds: 100}), undefined);
        txn.acceptClock();
    });
    assert.deepEqual(expiry(), {field: 'at', afterSeconds: 100, lagSeconds: 0});
    const count = () => db.read((txn) => txn.container('r').count());
    for (let tries = 0; tries < 3000 && count() > 1; tries++)
        await pause(10);
    assert.equal(count(), 1);
    const client = kiln.connect(db);
    await client.transact(new kiln.Batch().expire('r', 'at', {afterSeconds: 500}));
    assert.equal(expiry().afterSeconds, 500);
    assert.deepEqual(await client.transact(new kiln.Batch().acceptClock()), [false]);
    await client.transact(new kiln.Batch().expire('r', null));
    assert.equal(expiry(), undefined);
    await client.close();
    db.close();
});

test('VACUUM keeps the change feed, and fails if that has deleted data', async () => {
    const db = kiln.open(pathOf('vacuumed'), {create: true});
    const holds = () => readFileSync(`${pathOf('vacuumed')}/data.kdb`).includes('unread');
    db.sql("CREATE TABLE t(v, CONSTRAINT change_feed); INSERT INTO t VALUES ('unread'); DELETE FROM t");
    assert.throws(() => db.sql('VACUUM'), /change feed keeps/);
    await assert.rejects(db.sqlAsync('VACUUM'), /change feed keeps/);
    assert.ok(holds());
    await db.erase();
    assert.ok(!holds());
    db.close();
});

test('erase() and VACUUM remove deleted data', async () => {
    const db = kiln.open(pathOf('erased'), {create: true});
    const holds = () => readFileSync(`${pathOf('erased')}/data.kdb`).includes('forget me');
    db.sql('CREATE TABLE t(v)');
    for (const way of [() => db.erase(), () => db.sql('VACUUM'), () => db.sqlAsync('vacuum main;')]) {
        db.sql("INSERT INTO t VALUES ('kept'), ('forget me')");
        await db.checkpoint();
        db.sql("DELETE FROM t WHERE v <> 'kept'");
        assert.ok(holds());
        assert.equal((await way())?.length ?? 0, 0);
        assert.ok(!holds());
    }
    assert.throws(() => db.sql('SELECT 1; VACUUM'), /within a transaction/);
    assert.throws(() => db.write((txn) => txn.sql('VACUUM')), /within a transaction/);
    assert.throws(() => db.write(() => db.sql('VACUUM')), {code: 'KILN_STATE'});
    assert.equal(db.sql('SELECT v FROM t').length, 3);
    db.close();
});
