// SPDX-License-Identifier: Apache-2.0
// The Node client, with a partitioned database on one kilnd.
'use strict';

const assert = require('node:assert/strict');
const test = require('node:test');
const {connect, Batch} = require('kiln');
const {startKilnd, all} = require('./node_support.js');

test('a partitioned database', async (context) => {
    const {address, stop} = await startKilnd();
    const client = connect(`kiln://${address}/shop`, {timeoutMs: 120000, threads: 3});
    context.after(async () => {
        await client.close();
        await stop();
    });
    await client.create({partitions: 4, copies: 1});
    await assert.rejects(client.create(), {code: 'KILN_EXISTS', message: /shop already exists/});
    assert.equal(await client.partitions(), 4);
    await client.transact(new Batch().defineContainer('orders').defineContainer('all')
        .defineField('customer', 'int').defineField('cents', 'int').partitionKey('orders', 'customer')
        .defineIndex('orders', 'by_cents', ['-cents']));

    const record = {
        text: 'a "1" \\ é', big: 2n ** 62n, small: -3n, real: 2, odd: [-0, NaN, 1e300], yes: true,
        bytes: Buffer.from([0, 255]), at: new Date(1709211900250), home: {$id: 'x', $$int: 'y'},
    };
    const id = await client.add('all', record);
    assert.deepEqual(await client.get('all', id), {id, version: 0, record});
    assert.deepEqual(await client.where({id}), {partition: id % 4, nodes: [address]});
    assert.equal(await client.get('all', id + 4, {stale: true}), undefined);
    assert.equal(await client.count('all', {snapshot: true}), await client.count('all'));
    assert.deepEqual(await client.query('all', {}, {snapshot: true}).next(), await client.query('all').next());

    await client.load([0, 1, 2].map((part) => Array.from({length: 500}).reduce(
        (batch, _, n) => batch.add('orders', {customer: n % 10, cents: 500 * part + n}), new Batch())));
    const counts = await Promise.all(Array.from({length: 10}, () => client.count('orders')));
    assert.deepEqual(counts, Array(10).fill(1500));
    assert.deepEqual((await all(client.search('by_cents'))).map((found) => Number(found.record.cents)),
        Array.from({length: 1500}, (_, n) => 1499 - n));
    assert.deepEqual(await all(client.query('orders', {where: ['<', 'cents', 4], select: ['sum(cents)']})), [[6n]]);
    assert.deepEqual(await all(client.sql('SELECT count(*) n, ? t, ? b, ? r FROM orders WHERE cents < ?',
        ['é', Buffer.from([255]), 0.5, 7])), [{n: 7n, t: 'é', b: Buffer.from([255]), r: 0.5}]);

    const both = new Batch().put('all', 1001, {}).expect('all', 1002, 'PRESENT').put('all', 1002, {});
    await assert.rejects(client.transact(both), {code: 'KILN_CONFLICT'});
    assert.deepEqual((await client.split(both, {returnErrors: true})).map((result) => result.code ?? result),
        [true, 'KILN_CONFLICT', 'KILN_CONFLICT']);
    await assert.rejects(client.split(both), {code: 'KILN_CONFLICT'});

    const rows = client.sql('SELECT cents FROM orders'), last = client.count('all');
    await rows.next();
    await client.close();
    assert.equal(await last, 2);
    await rows.return();
    await assert.rejects(client.count('all'), {code: 'KILN_STATE'});
});
