// SPDX-License-Identifier: Apache-2.0
// The Node binding with several nodes in one process.
'use strict';

const assert = require('node:assert/strict');
const {execFileSync} = require('node:child_process');
const {copyFileSync, mkdtempSync, rmSync, writeFileSync} = require('node:fs');
const {tmpdir} = require('node:os');
const {dirname, join} = require('node:path');
const test = require('node:test');
const kiln = require('kiln');
const {freeAddress} = require('./node_support.js');

const timeoutMs = 120000;

const freeAddresses = (count) => Promise.all(Array.from({length: count}, freeAddress));

async function cluster(context, count, electionMs = 2000, shared = false) {
    const folder = mkdtempSync(join(tmpdir(), 'kiln-')), addresses = await freeAddresses(count);
    const start = (i, found = false) => kiln.openNode(join(folder, `node${i}`),
        {listen: addresses[i], found, timeoutMs, electionMs, shared}).on('log', () => {});
    const nodes = addresses.map((_, i) => start(i, i === 0));
    context.after(async () => {
        for (const node of nodes)
            await node.close();
        rmSync(folder, {recursive: true});
    });
    await nodes[0].lead(undefined, {timeoutMs});
    for (const address of addresses.slice(1))
        await nodes[0].add(address);
    return {folder, addresses, nodes, start};
}

const addPerson = (name) => (txn) => {
    txn.container('people', {create: true}).add({name});
    return txn;
};
const names = (txn) => [...txn.container('people')].map(([, person]) => person.name);

test('a read replica changes its role', async (context) => {
    const {addresses, nodes: [first]} = await cluster(context, 2);
    const roles = () => first.info().members.map(({voter, readReplica}) => [voter, readReplica]);
    await first.demote(2);
    assert.deepEqual(roles(), [[true, false], [false, true]]);
    assert.equal(await first.addReadReplica(addresses[1]), 2);
    await first.promote(2);
    assert.deepEqual(roles(), [[true, false], [true, false]]);
});

test('shared followers write, and wait for commits', async (context) => {
    const {nodes} = await cluster(context, 3, 2000, true);
    const dbs = [await nodes[0].database('shop', {create: true})];
    dbs.push(await nodes[1].database('shop'), await nodes[2].database('shop'));
    const count = (db) => db.readAsync((txn) => names(txn).length, {linearizable: true});
    dbs[1].write(addPerson('Ada'));
    assert.equal(await count(dbs[2]), 1);
    const waits = dbs.map((db) => db.waitForCommit(db.read((txn) => txn.id), {timeoutMs}));
    await Promise.all([...dbs, ...dbs].map((db) => db.writeAsync(addPerson('Bob'))));
    await Promise.all(waits);
    await dbs[2].sqlAsync('INSERT INTO people(name) VALUES (?)', ['Cleo']);
    assert.deepEqual(await Promise.all(dbs.map(count)), [8, 8, 8]);
});

test('a follower reads every commit, or asks for less', async (context) => {
    const {nodes} = await cluster(context, 2, 2000);
    const leader = await nodes[0].database('shop', {create: true}), db = await nodes[1].database('shop');
    await nodes[0].lead('shop', {timeoutMs});
    const count = (txn) => names(txn).length, text = 'SELECT count(*) AS n FROM people';
    const reads = [() => db.read(count), () => db.readAsync(count), () => Number(db.sql(text)[0].n),
        async () => Math.min(...await Promise.all(Array.from({length: 50}, () => db.readAsync(count))))];
    let n = 0;
    while (n < 24) {
        const earlier = db.readAsync(() => {}); // its confirmation must not serve the next reader
        leader.write(addPerson('Ada'));
        assert.equal(await reads[n % reads.length](), ++n);
        await earlier;
    }
    await nodes[0].close();
    assert.equal(db.read(count, {stale: true}), n);
    assert.equal(await db.readAsync(count, {stale: true}), n);
});

test('a close ends the wait of a writer that has no leader', async (context) => {
    const {nodes} = await cluster(context, 2, 2000, true);
    await nodes[0].database('shop', {create: true});
    const db = await nodes[1].database('shop');
    await nodes[0].lead('shop', {timeoutMs});
    await nodes[0].demote(2);
    await nodes[0].close();
    const refused = assert.rejects(db.writeAsync(addPerson('Ada')), {code: 'KILN_TIMEOUT'});
    await nodes[1].close();
    await refused;
});

test('replicas follow and take over', async (context) => {
    const {addresses, nodes} = await cluster(context, 3);
    const first = await nodes[0].database('shop', {create: true});
    await nodes[0].lead('shop', {timeoutMs});
    const {token} = await first.writeAsync(addPerson('Ada'));
    const second = await nodes[1].database('shop'), third = await nodes[2].database('shop');
    assert.deepEqual(await second.readAsync(names, {after: token, timeoutMs}), ['Ada']);
    assert.equal(await third.tookEffect(token, {timeoutMs}), true);
    assert.equal(await third.tookEffect({...token, term: token.term + 7}), false);
    assert.deepEqual(await first.readAsync(names, {linearizable: true}), ['Ada']);
    const refusal = {code: 'KILN_NOT_LEADER', message: new RegExp(addresses[0])};
    await assert.rejects(second.writeAsync(addPerson('Eve')), refusal);
    await assert.rejects(second.readAsync(names, {after: {term: 1, sequence: 99}, timeoutMs: 5}),
        {code: 'KILN_TIMEOUT'});
    assert.equal(nodes[1].info('shop').leader.address, addresses[0]);
    assert.deepEqual(nodes[1].info().members.map(({id}) => id), [1, 2, 3]);

    const led = new Promise((resolve) =>
        nodes[1].on('leader', (change) => change.isLeader && resolve(change)));
    const reader = first.beginRead();
    await nodes[0].close();
    assert.equal(reader.isOpen, false);
    assert.throws(() => nodes[0].databases(), {code: 'KILN_STATE'});
    await nodes[1].lead('shop', {timeoutMs});
    assert.deepEqual(await led, {database: 'shop', isLeader: true, leader: addresses[1]});
    const after = second.write(addPerson('Bob')).token;
    assert.deepEqual(await third.readAsync(names, {after, timeoutMs}), ['Ada', 'Bob']);
});

test('a commit without a quorum is in doubt', async (context) => {
    const {nodes, start} = await cluster(context, 2, 1000);
    const db = await nodes[0].database('shop', {create: true});
    await nodes[0].lead('shop', {timeoutMs});
    await db.writeAsync(addPerson('Ada'));
    let txn, error = {code: 'KILN_NOT_LEADER'};
    // On a busy machine, the leader can notice that it has no quorum before the commit begins.
    for (let tries = 0; tries < 20 && error.code === 'KILN_NOT_LEADER'; tries++) {
        txn = addPerson('Bob')(db.beginWrite());
        await nodes[1].close();
        error = await txn.commitAsync().catch((reason) => reason);
        nodes[1] = start(1);
        await nodes[0].lead('shop', {timeoutMs});
    }
    assert.equal(error.code, 'KILN_IN_DOUBT');
    assert.deepEqual(error.token, txn.token);
    await db.writeAsync(addPerson('Cleo'));
    assert.equal(await db.tookEffect(error.token), db.read(names).includes('Bob'));
});

test('databases come from embedded ones and from backups', async (context) => {
    const {folder, nodes: [node]} = await cluster(context, 1);
    const source = kiln.open(join(folder, 'embedded'), {create: true});
    assert.equal(source.write(addPerson('Ada')).token, undefined);
    await assert.rejects(source.readAsync(names, {linearizable: true}), {code: 'KILN_INVALID'});
    await (await node.importDatabase('imported', source)).backup(join(folder, 'backup'));
    source.close();
    const restored = await node.restoreDatabase('restored', join(folder, 'backup'));
    assert.deepEqual(restored.read(names), ['Ada']);
    await node.dropDatabase('imported');
    assert.deepEqual(node.databases(), ['restored']);
    await assert.rejects(node.database('imported'), {message: 'there is no database imported'});
    await assert.rejects(node.restoreDatabase('x', join(folder, 'missing')), /missing/);
    await assert.rejects(node.add('nonsense'), /HOST:PORT/);
    assert.throws(() => kiln.openNode(join(folder, 'other'), {}), /listen must be a string/);
    assert.throws(() => kiln.openNode(join(folder, 'other'), {insecure: 'false'}), /true or false/);
});

test('nodes use TLS, and reload their certificates', async (context) => {
    const folder = mkdtempSync(join(tmpdir(), 'kiln-')), addresses = await freeAddresses(2);
    const program = join(dirname(process.env.KILN_LIBRARY), '..', 'bin', 'kiln');
    const file = (name) => join(folder, 'tls', name);
    execFileSync(program, ['cluster', 'certs', file(''), '127.0.0.1']);
    const tls = {
        tlsCa: file('ca.pem'), tlsCert: file('node-127.0.0.1.pem'),
        tlsKey: file('node-127.0.0.1.key'),
    };
    const start = (i, options) => kiln.openNode(join(folder, `node${i}`),
        {listen: addresses[i], found: i === 0, timeoutMs, ...options}).on('log', () => {});
    assert.throws(() => start(0, {tlsCa: tls.tlsCa}), /a certificate and a key/);
    const nodes = [start(0, tls), start(1, tls)];
    context.after(async () => {
        for (const node of nodes)
            await node.close();
        rmSync(folder, {recursive: true});
    });
    copyFileSync(tls.tlsCert, file('kept'));
    writeFileSync(tls.tlsCert, 'broken');
    await assert.rejects(nodes[0].reload(), /cannot read the TLS certificate/);
    await nodes[0].lead(undefined, {timeoutMs});
    assert.equal(await nodes[0].addReadReplica(addresses[1]), 2);
    copyFileSync(file('kept'), tls.tlsCert);
    await Promise.all(nodes.map((node) => node.reload()));
    const db = await nodes[0].database('shop', {create: true});
    await nodes[0].lead('shop', {timeoutMs});
    const after = (await db.writeAsync(addPerson('Ada'))).token;
    const replica = await nodes[1].database('shop');
    assert.deepEqual(await replica.readAsync(names, {after, timeoutMs}), ['Ada']);
});

test('the exit closes a node', async (context) => {
    const folder = mkdtempSync(join(tmpdir(), 'kiln-')), [listen] = await freeAddresses(1);
    context.after(() => rmSync(folder, {recursive: true}));
    execFileSync(process.execPath, ['-e', `(async () => {
        const node = require('kiln').openNode(process.argv[1], {listen: '${listen}', found: true});
        const db = await node.database('shop', {create: true});
        db.write((txn) => txn.container('people', {create: true}).add({name: 'Ada'}));
        db.beginWrite();
        process.exit();
    })()`, join(folder, 'node')], {timeout: timeoutMs});
    await using node = kiln.openNode(join(folder, 'node'), {listen});
    await node.lead('shop', {timeoutMs});
    assert.deepEqual((await node.database('shop')).read(names), ['Ada']);
});
