// SPDX-License-Identifier: Apache-2.0
// The change feed, on every kind of database.
'use strict';

const assert = require('node:assert/strict');
const {once} = require('node:events');
const {describe, it, before, after} = require('node:test');
const {setTimeout: pause} = require('node:timers/promises');
const {Worker} = require('node:worker_threads');
const kiln = require('kiln');
const {pathOf, freeAddress, startKilnd, all} = require('./node_support.js');

const {Batch} = kiln;
const RECORD = {text: 'a "1" é', big: 2n ** 53n, real: 2, bytes: Buffer.from([0, 255]), at: new Date(1500)};
const brief = (changes) => changes.map(({op, source, id, key, value, old}) => [op, source, id ?? key, value, old]);

let server, node;
const kilnd = async () => (await (server ??= startKilnd())).address;

const TARGETS = {
    directory: () => pathOf('shop.db'),
    attached: () => kiln.open(pathOf('attached.db'), {create: true}),
    async node() {
        node = kiln.openNode(pathOf('node'), {listen: await freeAddress(), found: true, timeoutMs: 120000});
        await node.lead();
        const db = await node.database('shop', {create: true});
        await node.lead('shop');
        return db;
    },
    replicated: async () => `kiln://${await kilnd()}/replicated`,
    partitioned: async () => `kiln://${await kilnd()}/partitioned`,
};

function cases(kind) {
    let target, client;

    before(async () => {
        client = kiln.connect(target = await TARGETS[kind](), {timeoutMs: 120000, threads: 1});
        await client.create({...kind === 'partitioned' && {partitions: 3, copies: 1}, existOk: true});
        await client.transact(new Batch().defineContainer('t').defineContainer('quiet').feed('t', true, {old: true})
            .keyFeed('c').feedKeep({seconds: 3600}));
    });

    after(async () => {
        await client.close();
        target.close?.();
    });

    it('returns records, and continues after a position', async () => {
        const watcher = await (target.watch ? target : client).watch('t', {old: true, waitMs: 0});
        await client.put('t', 7, RECORD);
        await client.put('t', 7, {n: 1n});
        await client.delete('t', 7);
        const changes = await all(watcher);
        await watcher.close();
        assert.deepEqual(brief(changes), [['insert', 't', 7, RECORD, undefined], ['update', 't', 7, {n: 1n}, RECORD],
            ['delete', 't', 7, undefined, {n: 1n}]]);
        assert.deepEqual(await all(client.watch('t', {old: true, waitMs: 0, position: changes[0].position})), changes.slice(1));
    });

    it('is closed by await using', async () => {
        let next;
        {
            await using watcher = await client.watch('t');
            next = watcher.next();
        }
        assert.deepEqual(await next, {done: true, value: undefined});
    });

    it('returns a snapshot of keys, and then the ends of commits', async () => {
        await client.transact(new Batch().keyPut('c', Buffer.from([255]), ''));
        const watcher = await client.watch(['c', 't'], {snapshot: true, waitMs: 0}), first = await all(watcher);
        assert.deepEqual(brief(first), [['put', 'c', Buffer.from([255]), Buffer.alloc(0), undefined],
            ['ready', undefined, undefined, undefined, undefined]]);
        assert.ok(first[0].snapshot);
        await client.transact(new Batch().keyPut('c', '{a}1', 'x').keyPut('c', '{a}2', 'y'));
        assert.deepEqual((await all(watcher)).map(({last}) => last), [false, true]);
        await watcher.close();
    });

    it('leaves the threads of the client free while it waits', async () => {
        const watchers = await Promise.all([1, 2, 3].map(() => client.watch('t')));
        const waits = watchers.map((watcher) => watcher.next());
        await client.put('t', 8, {n: 2n});
        assert.deepEqual((await Promise.all(waits)).map(({value}) => value.id), [8, 8, 8]);
        await Promise.all(watchers.map((watcher) => watcher.close()));
    });

    it('ends a wait at an abort, at its close and at that of its client', async () => {
        const own = kiln.connect(target), controller = new AbortController();
        const watchers = await Promise.all([{signal: controller.signal}, {}, {}].map((options) => own.watch('t', options)));
        const [aborted, closed, orphan] = watchers.map((watcher) => all(watcher).catch((error) => error));
        await pause(20);
        controller.abort();
        assert.equal((await aborted).name, 'AbortError');
        await watchers[1].close();
        assert.deepEqual(await closed, []);
        await own.close();
        assert.equal((await orphan).code, 'KILN_STATE');
    });

    it('refuses bad arguments, and reports a gap', async () => {
        for (const request of [[[]], [7], ['t\0'], ['t', {from: ''}], ['t', {position: 7}], ['t', {waitMs: 0.5}]])
            await assert.rejects(client.watch(...request), TypeError);
        await assert.rejects(client.watch('absent'), {code: 'KILN_NOTFOUND'});
        await assert.rejects(all(client.watch('quiet')), {code: 'KILN_STATE'});
        await assert.rejects(client.watch('t', {position: 'nonsense'}), /position/);
        const watcher = await client.watch('t'), {position} = watcher;
        await watcher.close();
        await client.transact(new Batch().feed('t', false));
        await client.put('t', 9, {n: 3n});
        await client.transact(new Batch().feed('t'));
        await assert.rejects(all(client.watch('t', {position, waitMs: 0})), {code: 'KILN_GAP'});
    });
}

describe('watch', () => {
    after(async () => {
        await node?.close();
        await (await server)?.stop();
    });

    for (const kind of Object.keys(TARGETS))
        describe(kind, () => cases(kind));

    for (const close of ['close', 'closeAsync']) {
        it(`ends a wait at the database's ${close}`, async () => {
            const db = kiln.openMemory();
            db.write((txn) => {
                txn.collection('c', {create: true}).feed();
                txn.container('t', {create: true}).feed(true, {old: true});
                txn.feedKeep({bytes: 1 << 20});
            });
            const watcher = await db.watch(['c', 't']), outcome = all(watcher).catch((error) => error);
            await pause(20);
            await db[close]();
            assert.equal((await outcome).code, 'KILN_STATE');
            await watcher.close();
        });
    }

    it('follows a database of better-sqlite3, and closes at a break', async () => {
        const db = new (require('kiln/better-sqlite3'))(pathOf('better.db')), client = kiln.connect(pathOf('better.db'));
        db.exec('CREATE TABLE p(id INTEGER PRIMARY KEY, item TEXT, CONSTRAINT change_feed)');
        const watcher = await client.watch('p');
        db.exec('INSERT INTO p VALUES (1, \'tea\'), (2, \'milk\')');
        for await (const {value} of watcher) {
            assert.deepEqual(value, {id: 1n, item: 'tea'});
            break;
        }
        assert.ok((await watcher.next()).done);
        await client.close();
        db.close();
    });

    it('lets a worker be terminated while it waits', async () => {
        const worker = new Worker(`
            const db = require(${JSON.stringify(require.resolve('kiln'))}).openMemory();
            db.write((txn) => txn.collection('c', {create: true}).feed());
            db.watch('c').then((watcher) => {
                watcher.next();
                require('node:worker_threads').parentPort.postMessage('waiting');
            });`, {eval: true});
        await once(worker, 'message');
        assert.equal(await worker.terminate(), 1);
    });
});
