// SPDX-License-Identifier: Apache-2.0
// How records, lists of keys and cursors pass through the addon.  It needs --expose-gc.
'use strict';

const assert = require('node:assert/strict');
const {spawnSync} = require('node:child_process');
const {once} = require('node:events');
const {join} = require('node:path');
const {test} = require('node:test');
const {setTimeout: pause} = require('node:timers/promises');
const {Worker} = require('node:worker_threads');
const kiln = require('kiln');
const {pathOf, all} = require('./node_support.js');

const {recordFromJson, rowFromJson} = require(join(require.resolve('kiln'), '../kiln_client_values.js'));
const LIMIT = {timeout: 120000};
const program = (text) => `const kiln = require(${JSON.stringify(require.resolve('kiln'))}); ${text}`;
const listOf = (count, create) => Array.from({length: count}, (_, n) => create(n));
const things = (txn, options) => txn.container('things', options);
const created = (txn) => things(txn, {create: true});
const nest = (count, wrap) => count === 0 ? 1 : wrap(nest(count - 1, wrap));
const scratch = (work) => () => {
    using db = kiln.openMemory();
    db.write(work);
};

const SCALARS = [
    '', 'a', 'é\0"\\\n\x01', '😀', 'x'.repeat(33), 0, -0, 0.1, -123.456, 1 / 3, 1e21, 5e-324, 2 ** 53, NaN, -Infinity, true, false,
    0n, -1n, 2n ** 32n, -(2n ** 31n), 2n ** 53n, 2n ** 63n - 1n, -(2n ** 63n), 2n ** 64n, -(10n ** 30n),
    Buffer.alloc(0), Buffer.of(0, 255), new Date(0), new Date(-1), new Date(8.64e15), new Date(-8.64e15),
];

// Each way to read must return the records, also once their layouts have generated functions.
async function assertRoundTrips(records) {
    using db = kiln.openMemory();
    const client = kiln.connect(db);
    const ids = db.write((txn) => {
        created(txn).defineFields({v: 'any'});
        return things(txn).addMany(records);
    });
    await client.count('things');
    assert.deepEqual(db.read((txn) => things(txn).getMany(ids)), records);
    for (const method of ['read', 'write'])
        assert.deepEqual(db[method]((txn) => [...things(txn)]), records.map((record, n) => [ids[n], record]));
    const found = records.map((record, n) => ({id: ids[n], version: 0, record}));
    assert.deepEqual(await all(client.query('things')), found);
    for (const each of found)
        assert.deepEqual([await client.get('things', each.id), await client.get('things', each.id, {})], [each, each]);
    await client.close();
}

test('every type comes back, alone and in arrays and groups', () => assertRoundTrips(SCALARS.flatMap((v) =>
    [{v}, {v: [v]}, {v: [v, v]}, {v: [[v], null, []]}, {group: {v}}, {group: [{v}, {}, {v: [v, {v}]}]}])));

test('any key comes back', () => assertRoundTrips(
    ['', '\0', 'a\x7f', 'k'.repeat(255), 'k'.repeat(256), 'é', '__proto__', 'constructor', '0', '"});\u2028', '(other)', '$id', '$$int', '$x']
        .flatMap((key) => listOf(5, () => [{[key]: 1, z: null}, {[key]: null}, {[key]: []}, {g: {[key]: [{[key]: 2}]}}]).flat())));

test('texts and bytes of every size come back', () => assertRoundTrips(
    [...Array(40).keys(), 511, 512, 513, 4095, 4096, 65536, 65537, 600000].map((size) =>
        ({ascii: 'x'.repeat(size), wide: '€'.repeat(size), bytes: Buffer.alloc(size, 'b'), last: `${size}`}))));

test('long, wide and deep records come back', LIMIT, () => assertRoundTrips([
    {texts: listOf(30000, (n) => `text ${n}`), groups: listOf(5000, (n) => ({n, bytes: Buffer.from(`${n}`)}))},
    Object.fromEntries(listOf(3000, (n) => [`w${n}`, n])),
    nest(33, (v) => ({v})), {v: nest(255, (v) => [v])}, {},
]));

test('more layouts than the addon keeps', LIMIT, () => {
    using db = kiln.openMemory();
    const records = listOf(40000, (n) => ({same: n, [`\t${n}`]: null}));
    db.write((txn) => created(txn).addMany(records));
    assert.deepEqual(db.read((txn) => [...things(txn)].map(([, record]) => record)), records);
});

test('what cannot be stored is refused, and names its field', scratch((txn) => {
    const list = created(txn), circle = [];
    circle.push(circle, circle);
    list.defineFields({n: 'int', t: 'text', at: 'datetime'});
    for (const [record, name, message] of [
        [{a: {b: Symbol()}}, 'TypeError', /field b has an unsupported type: \[object Symbol]/],
        [{a: [1, undefined]}, 'TypeError', /field a .* Undefined/],
        [{a: new Float64Array(1)}, 'TypeError', /Float64Array/],
        [{a: '\ud800'}, 'TypeError', /surrogate/], [{'\udc00': 1}, 'TypeError', /surrogate/],
        [{n: 1.5}, 'TypeError', /field n must be a safe integer/], [{n: 2n ** 63n}, 'RangeError', /9223372036854775808/],
        [{a: 10n ** 400n}, 'RangeError', /field a is out of range/], [{at: new Date(NaN)}, 'RangeError', /invalid Date/],
        [{t: 1n}, 'KilnError', /field t is text, not int/], [{circle}, 'KilnError', /256 deep/],
        [nest(34, (v) => ({v})), 'KilnError', /32 deep/], [{v: nest(256, (v) => [v])}, 'KilnError', /256 deep/],
        ...[null, undefined, [], 'a', new Date(0), new Map()].map((value) => [value, 'TypeError', /must be an object/]),
    ]) {
        assert.throws(() => list.add(record), {name, message});
        assert.throws(() => list.upsert(1, record), {name, message});
    }
    assert.deepEqual(list.get(list.add(Object.assign(Object.create({inherited: 1}), {own: 1}))), {own: 1});
    assert.equal(list.count(), 1);
}));

test('a name that recurs apart gives one array', async () => {
    using db = kiln.openMemory();
    const client = kiln.connect(db), record = {a: [1, 3, 4], b: [2, 6], g: {a: 5}};
    db.write((txn) => {
        created(txn).add({a: 1, b: 2, g: {a: 5}});
        things(txn).patch(1, [{append: [], value: {a: [3, 4]}}, {append: [], value: {b: 6}}]);
        assert.deepEqual(things(txn).get(1), record);
        assert.deepEqual(things(txn, {arrays: ['a', 'g']}).get(1), {...record, g: [{a: [5]}]});
    });
    assert.deepEqual((await client.get('things', 1, {})).record, record);
    await client.close();
});

test('a member that is inserted into an array stays outside it', scratch((txn) => {
    const list = created(txn), id = list.add({a: [1, null, 2]});
    list.patch(id, [{insert: ['a', 1], value: {b: [3]}}]);
    assert.deepEqual(list.get(id), {a: [1, null, 2], b: [3]});
}));

test('a field widens or becomes local in the middle of a record or a patch', scratch((txn) => {
    txn.container('others', {create: true}).add({a: 'text', b: 'text', c: 'text'});
    const list = created(txn), record = {a: null, g: {a: 1, b: ['text', 2]}, b: true};
    assert.deepEqual(list.get(list.add(record)), record);
    list.patch(1, [{set: 'c', value: 'text'}, {set: ['g', 'c'], value: 3n}, {remove: ['g', 'b', 0]}]);
    assert.deepEqual(list.get(1), {a: null, g: {a: 1, b: 2, c: 3n}, b: true, c: 'text'});
}));

test('a value replaces an empty array whose field it hides', scratch((txn) => {
    txn.container('others', {create: true}).add({c: 'text'});
    const list = created(txn), ids = [[], [null], [[]]].map((c) => list.add({c, z: 0}));
    for (const id of ids)
        list.patch(id, [{set: 'c', value: id === 2 ? [5, 6] : 5}]);
    assert.deepEqual(ids.map((id) => list.get(id).c), [5, [5, 6], 5]);
}));

test('a patch removes a member without values, whose field is hidden or missing', scratch((txn) => {
    txn.container('others', {create: true}).add({c: 'text'});
    const list = created(txn), id = list.add({c: [null], q: [[]], r: null, g: [{q: null}, {q: []}]});
    list.add({c: 1});
    list.patch(id, [{remove: ['g', 'none', 'q']}, {remove: ['g', 1, 'q']}, {remove: 'c'}]);
    assert.deepEqual(list.get(id), {q: [[]], r: null, g: [{q: null}, {}]});
    list.patch(id, [{remove: 'q'}, {set: 'r', value: null}, {remove: ['g', 7, 'q']}]);
    assert.deepEqual(list.get(id), {g: [{q: null}, {}]});
}));

test('names belong to their database and to their version of it', () => {
    const names = ['one', 'two', 'three'], dbs = names.map(() => kiln.openMemory());
    for (let round = 0; round < 3; round++) {
        dbs.forEach((db, n) => db.write((txn) => {
            const record = {[names[n]]: n, shared: names[n]};
            assert.throws(() => txn.savepoint(() => {
                created(txn).add({undone: round, shared: 1n});
                throw new Error('undo');
            }), /undo/);
            assert.deepEqual(created(txn).get(things(txn).add(record)), record);
        }));
    }
    const before = dbs[0].beginRead();
    dbs[0].write((txn) => {
        assert.ok('one' in things(txn).get(things(txn).add({one: 1})));
        txn.sql('ALTER TABLE things RENAME COLUMN one TO first');
        assert.deepEqual([...things(txn)].at(-1)[1], {first: 1});
    });
    assert.deepEqual([...things(before)][0][1], {one: 0, shared: 'one'});
    dbs.forEach((db) => db.close());
});

test('a getter or an iterator may use the binding', scratch((txn) => {
    const list = created(txn), keys = txn.collection('keys', {create: true}), large = 'x'.repeat(5000000);
    const inner = () => list.get(list.add({large})).large.length;
    assert.deepEqual(list.get(list.add({a: 'before', get b() { return inner(); }, c: 'after'})), {a: 'before', b: 5000000, c: 'after'});
    keys.putMany(['a', 'b'].values().map((key) => [key, `${inner()}`]));
    assert.deepEqual(keys.getMany(['b', 'c', 'a']).map((value) => value?.toString()), ['5000000', undefined, '5000000']);
    function* failing() {
        yield {kept: inner()};
        throw new Error('mine');
    }
    assert.throws(() => list.addMany(failing()), /mine/);
    assert.deepEqual([...list.entries({reverse: true, limit: 1})][0][1], {kept: 5000000});
}));

test('a loop of a reader crosses batches, and ends with its transaction', () => {
    using db = kiln.openMemory({integers: 'number'});
    const sizes = listOf(3000, (n) => n % 500 === 7 ? 100 * n : n % 50), keyOf = (n) => `${10000 + n}`;
    db.write((txn) => {
        created(txn).addMany(sizes.map((size, n) => ({n: BigInt(n), text: 'x'.repeat(size)})));
        things(txn).defineIndex('by_n', ['n']);
        txn.collection('keys', {create: true}).putMany(sizes.map((size, n) => [keyOf(n), Buffer.alloc(size)]));
    });
    const loops = db.read((txn) => {
        const keys = txn.collection('keys'), index = txn.index('by_n');
        assert.deepEqual([...keys].map(([, value]) => value.length), sizes);
        assert.deepEqual(keys.getMany(sizes.map((_, n) => keyOf(n))).map((value) => value.length), sizes);
        assert.deepEqual([...things(txn).entries({reverse: true})].map(([, {text}]) => text.length), sizes.toReversed());
        assert.deepEqual([...index.entries({records: true})].map(({record}) => record.text.length), sizes);
        const {entries, after} = index.page({limit: 2500, records: true});
        assert.deepEqual([entries.length, index.page({after, limit: 1}).entries], [2500, [{id: 2501, values: [2500]}]]);
        assert.throws(() => keys.keys({prefix: 'p'.repeat(2000)}), {code: 'KILN_INVALID'});
        assert.throws(() => index.count({equal: 1, gt: 1}), {code: 'KILN_INVALID', message: /1 parts/});
        assert.throws(() => index.count({equal: 'a'}), {code: 'KILN_CONSTRAINT', message: /field n is int/});
        return [keys, things(txn), index].map((each) => each.entries()).filter((loop) => loop.next());
    });
    for (const loop of loops)
        assert.throws(() => loop.next(), {code: 'KILN_STATE'});
});

test('results outlive their database and the garbage collector', async () => {
    const record = {text: 'a text that is long enough for a slice', bytes: Buffer.alloc(5000, 'b'), few: Buffer.of(1)};
    const db = kiln.open(pathOf('collected'), {create: true});
    db.write((txn) => created(txn).addMany([record, {text: 'other'}]));
    const [kept] = (() => things(db.beginWrite()).entries().next().value.slice(1))();
    for (let isFree = false; !isFree; await pause(5)) { // the forgotten loop and its writer must go
        global.gc();
        try {
            isFree = db.write((txn) => things(txn).get(2)).text === 'other';
        } catch (error) {
            assert.equal(error.code, 'KILN_STATE');
        }
    }
    db.close();
    global.gc();
    assert.deepEqual(kept, record);
});

test('workers have names of their own, and may be terminated in a loop', LIMIT, async () => {
    const path = pathOf('workers');
    using db = kiln.open(path, {create: true, shared: true});
    const workers = listOf(3, (n) => new Worker(program(`
        const db = kiln.open(${JSON.stringify(path)}, {shared: true});
        const records = Array.from({length: 200}, (_, i) => ({field${n}: i, inner: {bytes: Buffer.alloc(5000)}}));
        db.write((txn) => txn.container('c${n}', {create: true}).addMany(records));
        const scan = () => db.read((txn) => [...txn.container('c${n}')].map(([, record]) => record));
        require('node:assert').deepStrictEqual(scan(), records);
        require('node:worker_threads').parentPort.postMessage('');
        for (;;) scan();`), {eval: true}));
    await Promise.all(workers.map(async (worker) => {
        await once(worker, 'message');
        await pause(20);
        await worker.terminate();
    }));
    assert.deepEqual(db.read((txn) => listOf(3, (n) => txn.container(`c${n}`).get(200)[`field${n}`])), [199, 199, 199]);
});

test('records need no generated code', () => {
    const {stdout} = spawnSync(process.execPath, ['--disallow-code-generation-from-strings', '-e', program(`
        kiln.openMemory().write((txn) => {
            const list = txn.container('c', {create: true});
            console.log(JSON.stringify(list.getMany(list.addMany(Array(40).fill({a: 1, ['__proto__']: 2}))).at(-1)));
        });`)], LIMIT);
    assert.equal(String(stdout), '{"a":1,"__proto__":2}\n');
});

test('a client gets one record alike on the event loop and through JSON', async () => {
    using db = kiln.openMemory();
    const client = kiln.connect(db, {integers: 'number'});
    db.write((txn) => {
        created(txn).keepVersions();
        things(txn).add({safe: -5n, big: 2n ** 60n});
    });
    for (const options of [{}, undefined]) {
        assert.deepEqual(await client.get('things', 1, options), {id: 1, version: 1, record: {safe: -5, big: 2n ** 60n}});
        assert.equal(await client.get('things', 2, options), undefined);
        await assert.rejects(client.get('things', 0, options), {code: 'KILN_INVALID'});
        await client.count('things');
        await assert.rejects(client.get('missing', 1, options), {code: 'KILN_NOTFOUND'});
        await client.count('things');
    }
    await client.close();
    await assert.rejects(client.get('things', 1), {code: 'KILN_STATE'});
});

test('JSON that is truncated or too deep is an error', () => {
    const text = String.raw`{"$id":"18446744073709551615","$items":[{"a":-1.5e3,"b":"\u001F\\"},{"a":[{"$bytes":"00"},null,true]}]}`;
    assert.deepEqual(recordFromJson(Buffer.from(text), BigInt),
        {id: 2n ** 64n - 1n, version: 0, record: {a: [-1500, Buffer.of(0), null, true], b: '\x1f\\'}});
    assert.deepEqual(rowFromJson(Buffer.from('[1, {"$int":"x"}, {"$id":2}]'), BigInt), [1n, {$int: 'x'}, {$id: 2n}]);
    for (const bad of [...listOf(text.length, (size) => text.slice(0, size)), '{"a":'.repeat(9999), `{"a":${'['.repeat(9999)}`])
        assert.throws(() => recordFromJson(Buffer.from(bad), BigInt), {code: 'KILN_INVALID'}, bad);
});
