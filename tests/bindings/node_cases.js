// SPDX-License-Identifier: Apache-2.0
// The cases of the Node binding; test_node_binding.sh runs them, with --expose-gc.
'use strict';

const assert = require('node:assert/strict');
const {execFileSync} = require('node:child_process');
const fs = require('node:fs');
const {tmpdir} = require('node:os');
const {join} = require('node:path');
const {test} = require('node:test');
const {setTimeout: pause} = require('node:timers/promises');
const {Worker} = require('node:worker_threads');
const kiln = require('kiln');

const root = fs.mkdtempSync(join(tmpdir(), 'kiln-node-'));
process.on('exit', () => fs.rmSync(root, {recursive: true}));
const fresh = (name) => kiln.open(join(root, name), {create: true});
const refused = (code, work) => assert.throws(work, {code: `KILN_${code}`});
const texts = (keys) => [...keys].join(' ');
const ids = (entries) => [...entries].map((entry) => entry.id);
const things = (txn) => txn.collection('things', {create: true});
const people = (txn, options) => txn.container('people', {create: true, ...options});
const scratch = (work) => () => {
    const db = kiln.openMemory();
    db.write(work);
    db.close();
};
const script = (text) =>
    `const kiln = require(${JSON.stringify(require.resolve('kiln'))}); ${text}`;

test('a loop goes on behind the rollback of a savepoint', scratch((txn) => {
    const coll = things(txn);
    coll.putMany([['a', ''], ['b', ''], ['c', ''], ['d', ''], ['e', '']]);
    for (const reverse of [false, true]) {
        const seen = [];
        for (const key of coll.keys({start: 'b', end: 'e', reverse, limit: 9})) {
            seen.push(key.toString());
            key.fill(0);
            refused('INVALID', () => txn.savepoint(() => coll.putMany([['x', ''], ['', '']])));
        }
        assert.equal(texts(seen), reverse ? 'd c b' : 'b c d');
    }
}));

test('using aborts a transaction, and closes a database', () => {
    {
        using db = fresh('using');
        {
            using txn = db.beginWrite();
            things(txn).put('a', 'aborted');
        }
        using txn = db.beginWrite();
        things(txn).put('b', 'committed');
        txn.commit();
    }
    using db = fresh('using');
    assert.equal(db.read((txn) => texts(txn.collection('things').keys())), 'b');
});

test('indexes fold texts, and search words', scratch((txn) => {
    const container = people(txn);
    for (let i = 0; i < 600; i++)
        container.add({name: i === 2 ? 'Zoë Saldaña' : `Person ${i}`});
    const folded = container.defineIndex('folded', [{field: 'name', transform: 'fold'}]);
    const words = container.defineIndex('words', [{field: 'name', transform: 'words'}]);
    assert.deepEqual(ids(folded.entries({equal: 'ZOE SALDANA'})), [3]);
    assert.deepEqual(words.search('sald* OR "person 0"'), [1, 3]);
    assert.equal(words.search('person').length, 599);
    assert.deepEqual(words.search('person', {after: 1, limit: 2}), [2, 4]);
    refused('INVALID', () => folded.search('zoe'));
    refused('NOTFOUND', () => container.defineIndex('x', [{field: 'name', transform: 'none'}]));
}));

test('a batch may come in one buffer or object', scratch((txn) => {
    function* refilled(holder, count) {
        for (holder[0] = 0; holder[0] < count; holder[0]++)
            yield holder;
    }
    function* twice(values) {
        for (const value of values)
            yield [value, value];
    }
    const coll = things(txn), buffer = Buffer.alloc(1);
    coll.putMany(twice(refilled(buffer, 3)));
    assert.deepEqual(coll.getMany(refilled(buffer, 4)).map((v) => v?.[0]), [0, 1, 2, undefined]);
    assert.equal(coll.deleteMany(refilled(buffer, 2)), 2);
    const added = people(txn).addMany(refilled({}, 3));
    assert.deepEqual(people(txn).getMany(added), [{0: 0}, {0: 1}, {0: 2}]);
}));

test('a batch may come from a loop over its own container', scratch((txn) => {
    function* recordsOf(container) {
        for (const [, record] of container.entries({limit: 99}))
            yield record;
    }
    const all = people(txn), records = [{n: 1, text: 'one'}, {n: 2, text: 'two'}];
    txn.defineFields({n: 'double'});
    all.addMany(records);
    assert.deepEqual(all.getMany(all.addMany(recordsOf(all))), records);
    refused('CONSTRAINT', () => all.addMany(new Set([{n: 3}, {n: 'four'}, {n: 5}])));
    assert.equal(all.count(), 5);
}));

test('a collection answers as a model does', () => {
    let state = Number(process.env.KILN_SEED ?? 1 + Date.now() % 1e9);
    console.log(`KILN_SEED=${state}`);
    const draw = (n) => (state = state * 48271 % 0x7fffffff) % n;
    const bytes = (n) => Buffer.from(Array.from({length: n}, () => [0, 1, 97, 254, 255][draw(5)]));
    const maybe = () => draw(2) ? bytes(draw(3)) : undefined;
    const hex = (buffer) => buffer.toString('hex');
    const db = kiln.openMemory(), model = new Map();
    const within = ({start, end, prefix}) => [...model.keys()].sort().filter((key) =>
        (!start || key >= hex(start)) && (!end || key < hex(end)) &&
        (!prefix || key.startsWith(hex(prefix))));
    for (let round = 0; round < 150; round++) {
        const range = {start: maybe(), end: maybe(), prefix: maybe()}, reverse = draw(2) === 1;
        const compare = (txn) => {
            const coll = txn.collection('things'), keys = within(range), limit = draw(300);
            assert.equal(coll.count(range), keys.length);
            const wanted = (reverse ? keys.reverse() : keys).slice(0, limit);
            assert.deepEqual([...coll.entries({...range, reverse, limit})].map((e) => e.map(hex)),
                wanted.map((key) => [key, model.get(key)]));
            const asked = Array.from({length: 9}, () => bytes(1 + draw(4)));
            assert.deepEqual(coll.getMany(asked).map((value) => value && hex(value)),
                asked.map((key) => model.get(hex(key))));
        };
        db.write((txn) => {
            const coll = things(txn), key = bytes(1 + draw(3));
            const batch =
                Array.from({length: draw(40)}, () => [bytes(1 + draw(4)), bytes(draw(5))]);
            coll.putMany(batch);
            batch.forEach(([k, v]) => model.set(hex(k), hex(v)));
            assert.equal(coll.delete(key), model.delete(hex(key)));
            if (draw(8) === 0) {
                const gone = within(range).map((doomed) => model.delete(doomed));
                const given = Object.entries(range).filter(([, bound]) => bound);
                assert.equal(coll.deleteRange(Object.fromEntries(given)), gone.length);
            }
            compare(txn);
        });
        db.read(compare);
    }
    db.close();
});

test('values may be empty or large, and absent is not empty', scratch((txn) => {
    const coll = things(txn), large = Buffer.alloc(17 << 20, 'v');
    assert.ok(coll.insert('a', '') && !coll.insert('a', 'x') && coll.has('a') && !coll.has('b'));
    assert.ok(!coll.compareSwap('a', undefined, 'x') && coll.compareSwap('a', '', undefined));
    assert.equal(coll.get('a'), undefined);
    coll.put('large', large);
    assert.ok(coll.get('large').equals(large) && coll.getMany(['large'])[0].equals(large));
    assert.ok([...coll][0][1].equals(large));
    assert.equal(coll.counterAdd('n', -(2n ** 60n)), -(2n ** 60n));
    assert.equal(coll.deleteMany(['n', 'm']), 1);
    coll.put('n', '1');
    coll.deleteBlind(['n', 'm']);
    assert.equal(coll.has('n'), false);
    assert.deepEqual(txn.collections(), ['things']);
}));

test('bad arguments are refused', scratch((txn) => {
    const coll = things(txn), list = people(txn), circle = {};
    circle.circle = circle;
    for (const work of [
        () => coll.put('a', 1), () => coll.get('\ud800'), () => coll.deleteRange({strat: 'a'}),
        () => coll.deleteRange(), () => coll.deleteRange(Buffer.alloc(0)),
        () => coll.deleteMany('ab'), () => coll.putMany(['ab']), () => txn.collection('a\0b'),
        () => list.get(1.5), () => list.add({map: new Map()}),
        () => list.patch(1, [{set: 'a'}]), () => kiln.open('x', {durability: 'sure'}),
    ])
        assert.throws(work, TypeError, String(work));
    list.defineFields({n: 'int'});
    assert.throws(() => list.add({n: 2n ** 63n}), RangeError);
    assert.throws(() => list.add({when: new Date(NaN)}), RangeError);
    assert.throws(() => list.get(-1), RangeError);
    refused('TOOBIG', () => list.add(circle));
    refused('CONSTRAINT', () => list.add({n: 'text'}));
    assert.throws(() => kiln.open(join(root, 'missing')),
        {code: 'KILN_NOTFOUND', message: /missing/});
}));

test('what throws is rolled back, with its fields', scratch((txn) => {
    assert.throws(() => txn.savepoint(() => {
        people(txn).add({size: 'large'});
        things(txn).put('a', '');
        throw new Error('mine');
    }), /mine/);
    assert.equal(txn.savepoint(() => people(txn).add({size: 4}, 7)), 7);
    assert.deepEqual([...people(txn)], [[7, {size: 4}]]);
    assert.equal(things(txn).count(), 0);
}));

test('keys sort as their parts', scratch((txn) => {
    const format = new kiln.KeyFormat('text', '-int'), coll = things(txn);
    for (const parts of [['a', -5], ['ab', 1], ['a', 300n]])
        coll.put(format.encode(...parts), '');
    assert.deepEqual([...coll.keys({prefix: format.encode('a')})].map((key) => format.decode(key)),
        [['a', 300n], ['a', -5n]]);
    const all = new kiln.KeyFormat('uint', 'double', '-bool', 'datetime', '-bytes');
    const parts = [2n ** 64n - 1n, -0.5, false, new Date(-1), Buffer.of(0, 255)];
    assert.deepEqual(all.decode(all.encode(...parts)), parts);
}));

test('records come back as they were given', scratch((txn) => {
    const list = people(txn, {arrays: ['tag']}), id = 2n ** 63n + 1n;
    const record = {
        name: 'Åse\0', least: -(2n ** 63n), share: 0.25, member: false, photo: Buffer.of(0, 1),
        born: new Date(-1), tag: ['one'], order: [{price: 1n}, {}, {price: [2n, 3n], tag: ['']}],
        many: Array.from({length: 9000}, (_, i) => `text ${i}`), ['__proto__']: {toString: 'x'},
    };
    Object.assign(record, {none: null, empty: []});
    assert.equal(list.add({...record, absent: undefined}, id), id);
    assert.deepEqual(list.getMany([id, 5]), [record, undefined]);
    const exact = people(txn, {microseconds: true});
    assert.ok(exact.upsert(1, {born: -1n}) && !exact.upsert(1, {born: -1n}));
    assert.deepEqual(list.get(1), {born: new Date(-1)});
    assert.deepEqual(exact.get(1), {born: -1n});
    assert.deepEqual([...list.entries({from: 9, reverse: true})].map(([n]) => n), [1]);
    assert.ok(list.delete(1) && !list.delete(1) && list.count() === 1);
}));

test('only a declared type makes a time of a BigInt', scratch((txn) => {
    const at = new Date(0), far = 2n ** 63n - 1n;
    const lists = [[{a: at, counts: {a: 5n}}], [{'': at, '\t': 5n}], [{b: at}, {b: 5n}], [{c: [at, 5n]}],
                   [{d: at}, {d: far}]];
    lists.forEach((records, i) => {
        const container = txn.container(`c${i}`, {create: true});
        assert.deepEqual(container.getMany(container.addMany(records)), records);
    });
    txn.defineFields({declared: 'datetime'});
    assert.deepEqual(people(txn).get(people(txn).add({declared: 0n})), {declared: at});
}));

test('patches are made all or not at all', scratch((txn) => {
    const list = people(txn);
    const id = list.add({tag: ['a', 'b'], old: true, order: [{n: 1n}, {n: 2n}]});
    list.keepVersions();
    assert.equal(list.patch(id, [
        {set: 'tag', value: ['c', 'd']}, {insert: ['tag', 1], value: {tag: 'x'}},
        {increment: ['order', -1, 'n'], value: 5}, {set: ['home', 'city'], value: 'Oslo'},
        {set: 'old', value: null}, {remove: 'unheard'}, {append: [], value: {tag: 'z'}},
    ], 1), 2);
    refused('CONFLICT', () => list.update(id, {}, 1));
    refused('NOTFOUND', () => list.patch(id, [{remove: 'tag'}, {remove: ['order', 5]}]));
    assert.deepEqual(list.getVersioned(id), {
        version: 2,
        record: {tag: ['c', 'x', 'd', 'z'], order: [{n: 1n}, {n: 7n}], home: {city: 'Oslo'}},
    });
}));

test('a name has a type for each container', () => {
    const db = kiln.openMemory();
    db.write((txn) => {
        const [films, codes, sizes] =
            ['films', 'codes', 'sizes'].map((name) => txn.container(name, {create: true}));
        txn.defineFields({id: 'int'});
        films.add({id: 7n});
        codes.add({id: '007'});
        sizes.defineFields({id: 'double'});
        sizes.addMany([{id: 1}, {id: 1.5}]);
        assert.deepEqual(codes.get(1), {id: '007'});
        assert.throws(() => films.add({id: 'seven'}), {code: 'KILN_CONSTRAINT'});
        films.add({id: 8});
        codes.patch(1, [{set: 'id', value: '008'}]);
        assert.equal(codes.defineIndex('by_id', ['id']).count({equal: '008'}), 1);
        assert.deepEqual([films.get(2), sizes.get(2)], [{id: 8n}, {id: 1.5}]);
    });
    db.close();
});

test('indexes are read by range and by page', async () => {
    const db = kiln.openMemory();
    db.write((txn) => {
        txn.defineFields({born: 'int'});
        people(txn).addMany([0, 1, 2, 3, 4, 5].map((i) =>
            ({home: {city: i < 5 ? 'Oslo' : 'Bergen'}, born: i === 0 ? null : 1990 + i})));
        people(txn).defineIndex('by_city', [{field: ['home', 'city']}, 'born'], {unique: true});
        people(txn).defineIndex('later', [{field: 'born', descending: true}], {background: true});
    });
    await db.indexReady('later');
    const twin = (txn) => people(txn).add({home: {city: 'Oslo'}, born: 1991});
    await assert.rejects(db.writeAsync(twin), {code: 'KILN_EXISTS', message: /by_city/});
    db.read((txn) => {
        const index = txn.index('by_city');
        assert.deepEqual(ids(txn.index('later')), [6, 5, 4, 3, 2]);
        assert.deepEqual(ids(index.entries({equal: 'Oslo', gt: 1991, lte: 1993})), [3, 4]);
        assert.deepEqual(ids(index.entries({prefix: 'O', reverse: true, limit: 2})), [5, 4]);
        assert.equal(index.count({gte: ['Oslo', 1993]}), 2);
        assert.deepEqual([...index.entries({equal: ['Oslo', null], records: true})],
            [{id: 1, values: ['Oslo', null], record: {home: {city: 'Oslo'}, born: null}}]);
        refused('INVALID', () => index.page({after: 'nonsense', limit: 1}));
    });
    const pages = [];
    let after, entries;
    do {
        ({entries, after} = db.read((txn) => txn.index('by_city').page({after, limit: 3})));
        pages.push(ids(entries));
    } while (after);
    assert.deepEqual(pages, [[6, 1, 2], [3, 4, 5]]);
    db.close();
});

test('writers take turns, beside checkpoints and backups', async () => {
    const db = fresh('turns'), work = [];
    for (let i = 0; i < 300; i++) {
        work.push(db.writeAsync(async (txn) => {
            const seen = Number(things(txn).get('n') ?? 0);
            await null;
            things(txn).put('n', String(seen + 1));
            if (i % 3 === 0)
                throw new Error('mine');
        }, {durability: i % 30 === 1 ? 'full' : 'os'})
            .catch((e) => assert.equal(e.message, 'mine')));
    }
    work.push(...[1, 2, 3, 4, 5].map(() => db.checkpoint()), db.settle(), db.compact());
    refused('STATE', () => db.write(() => {}));
    refused('STATE', () => db.close());
    await Promise.all(work);
    assert.equal(await db.readAsync(async (txn) => String(things(txn).get('n'))), '200');

    const full = await db.backup(join(root, 'full'), {compression: 1});
    await assert.rejects(db.backup(join(root, 'full')), {code: 'KILN_EXISTS', message: /full/});
    const secondary = kiln.open(join(root, 'turns'), {secondary: true});
    db.write((txn) => things(txn).put('late', ''));
    const later = db.backup(join(root, 'later'), {since: join(root, 'full')});
    assert.ok(db.stat().commits >= 200);
    await db.closeAsync();
    assert.equal((await later).sinceTxnId, full.txnId);
    secondary.refresh();
    assert.equal(secondary.read((txn) => texts(txn.collection('things').keys())), 'late n');
    await assert.rejects(secondary.writeAsync(() => {}), {code: 'KILN_READONLY'});
    secondary.close();
});

test('what has ended is refused', async () => {
    const db = kiln.openMemory();
    assert.throws(() => db.write(async (txn) => things(txn).put('lost', '')), /writeAsync/);
    const fill = (txn) => {
        things(txn).putMany([['a', ''], ['b', '']]);
        people(txn).addMany([{n: 1}, {n: 2}]);
        const parts = [things(txn), people(txn), people(txn).defineIndex('by_n', ['n'])];
        const loops = parts.map((part) => part.entries());
        loops.forEach((loop) => loop.next());
        return [...parts.map((part) => () => part.count()), ...loops.map((l) => () => l.next())];
    };
    db.write(fill).forEach((use) => refused('STATE', use));
    assert.equal(db.read((txn) => texts(things(txn).keys())), 'a b');
    refused('STATE',
        () => db.write((txn) => people(txn).add({get n() { return txn.abort(), 1; }})));
    const txn = db.beginWrite(), uses = fill(txn);
    db.close();
    db.close();
    txn.abort();
    [...uses, () => txn.commit(), () => db.stat(), () => db.read(() => {})]
        .forEach((use) => refused('STATE', use));
    await assert.rejects(db.checkpoint(), {code: 'KILN_STATE'});
    const other = kiln.openMemory();
    refused('STATE', () => other.write(() => other.close()));
});

test('the garbage collector ends what is forgotten, and nothing else', async () => {
    const collected = async (attempt) => {
        for (const limit = Date.now() + 60000; ; await pause(5)) {
            global.gc();
            try {
                return attempt();
            } catch (error) {
                assert.ok(Date.now() < limit, error);
            }
        }
    };
    const kept = things(fresh('kept').beginWrite());
    (() => {
        const coll = things(fresh('forgotten').beginWrite());
        coll.put('a', '');
        coll.keys().next();
    })();
    const db = await collected(() => fresh('forgotten'));
    (() => people(db.beginWrite()).add({n: 1}))();
    assert.deepEqual(await collected(() => db.write((txn) => txn.collections())), []);
    kept.put('a', '');
    db.close();
});

test('the end of a process or a worker closes the database', async () => {
    const put = (key) => script(`
        globalThis.db = kiln.open(${JSON.stringify(join(root, 'exit'))},
            {create: true, durability: 'lazy', lazyMs: 60000});
        db.write((txn) => txn.collection('things', {create: true}).put('${key}', ''));
        db.beginWrite();`);
    execFileSync(process.execPath, ['-e', put('process')]);
    await new Promise((resolve, reject) =>
        new Worker(put('worker'), {eval: true}).on('exit', resolve).on('error', reject));
    const db = fresh('exit');
    assert.equal(db.read((txn) => texts(things(txn).keys())), 'process worker');
    db.close();
    const leave = 'db.settle(); db.compact(); db.checkpoint(); setImmediate(process.exit);';
    execFileSync(process.execPath, ['-e', put('hasty') + leave], {timeout: 60000});
});

test('a commit does not wait for the only thread of the pool', () => {
    const program = script(`const db = kiln.openMemory();
        db.writeAsync(async (txn) => {
            txn.collection('things', {create: true}).put('a', 'b');
            db.compact().then(() => console.log('compacted'));
            await new Promise(setImmediate);
        });`);
    const env = {...process.env, UV_THREADPOOL_SIZE: '1'};
    const options = {env, timeout: 60000, killSignal: 'SIGKILL'};
    assert.match(execFileSync(process.execPath, ['-e', program], options).toString(), /compacted/);
});

test('a loop takes its range when it is made', scratch((txn) => {
    const coll = things(txn), key = Buffer.from('a'), range = {prefix: key};
    coll.putMany([['a', ''], ['b', '']]);
    people(txn).addMany([{key: Buffer.from('a')}, {key: Buffer.from('b')}]);
    const index = people(txn).defineIndex('by_key', ['key']), walk = {from: 2};
    const loops = [coll.keys(range), index.entries(range), people(txn).entries(walk)];
    const late = coll.keys({start: 'b'});
    key.write('b');
    walk.from = 1;
    refused('INVALID', () => txn.savepoint(() => coll.put('', '')));
    assert.deepEqual([texts(loops[0]), ids(loops[1]), [...loops[2]].length], ['a', [1], 1]);
    assert.equal(texts(late), 'b');
}));

test('a double without a fraction can be incremented', scratch((txn) => {
    const id = people(txn).add({n: 1, x: 0.5});
    people(txn).patch(id, [{increment: 'n', value: 2n}, {increment: 'n', value: 3}]);
    refused('INVALID', () => people(txn).patch(id, [{increment: 'x', value: 1n}]));
    assert.deepEqual(people(txn).get(id), {n: 6, x: 0.5});
}));

test('edits and parts may come in one object', scratch((txn) => {
    function* named(holder, member) {
        for (holder[member] of ['a', 'b'])
            yield holder;
    }
    const id = people(txn).add({});
    people(txn).patch(id, named({value: 1}, 'increment'));
    assert.deepEqual(people(txn).get(id), {a: 1n, b: 1n});
    people(txn).patch(id, [{set: 'b', value: 2}]);
    const [entry] = people(txn).defineIndex('both', named({}, 'field'));
    assert.deepEqual(entry.values, [1n, 2n]);
}));

test('what is no plain object does not pass for a range without bounds', scratch((txn) => {
    things(txn).put('a', '');
    for (const range of [Promise.resolve({prefix: 'b'}), new Map([['prefix', 'b']]), []])
        assert.throws(() => things(txn).deleteRange(range), TypeError);
    assert.equal(things(txn).count(), 1);
}));

test('a bound that was never set deletes nothing', scratch((txn) => {
    things(txn).put('a', '');
    for (const range of [{prefix: undefined}, {start: null}, {start: 'a', end: undefined}])
        assert.throws(() => things(txn).deleteRange(range), TypeError);
    assert.equal(things(txn).deleteRange({}), 1);
    things(txn).putMany(Array.from({length: 40000}, (_, i) => [String(100000 + i), '']));
    assert.equal(things(txn).deleteRange({end: '105000'}), 5000);
    assert.equal(things(txn).deleteRange({start: '105003'}), null);
    assert.equal(things(txn).deleteRange({}), 3);
}));

test('a function that returns a promise of another make is not committed by halves', () => {
    const db = kiln.openMemory();
    assert.throws(() => db.write((txn) => things(txn) && {then() {}}), /writeAsync/);
    assert.deepEqual(db.read((txn) => txn.collections()), []);
    db.close();
});

test('a generator function is no callback, because its writes would never run', async () => {
    const db = kiln.openMemory();
    assert.throws(() => db.write(function* (txn) { yield things(txn); }), /generator/);
    await assert.rejects(db.writeAsync(async function* (txn) { yield things(txn); }), /generator/);
    db.write(things);
    db.close();
});

test('closeAsync does not wait for a writer that nobody will end', async () => {
    const db = fresh('left'), left = db.beginWrite();
    things(left).put('left', '');
    const work = [db.writeAsync((txn) => things(txn).put('queued', '')), db.compact()];
    work.push(db.closeAsync());
    refused('STATE', () => left.commit());
    await work[0];
    assert.throws(() => db.beginWrite(), /closed/);
    await Promise.all(work);
    const again = fresh('left');
    assert.equal(again.read((txn) => texts(things(txn).keys())), 'queued');
    again.close();
});

test('there may be more calls under way than koffi has room for', () => {
    const program = script(`const db = kiln.openMemory(), work = [];
        for (let i = 0; i < 300; i++) {
            const txn = db.beginWrite();
            txn.collection('things', {create: true}).counterAdd('n');
            work.push(txn.commitAsync());
        }
        Promise.all([...work, db.checkpoint()]).then(() =>
            console.log(db.write((txn) => txn.collection('things').counterAdd('n', 0))));`);
    const options = {timeout: 60000, killSignal: 'SIGKILL'};
    assert.match(execFileSync(process.execPath, ['-e', program], options).toString(), /300n/);
});

test('an array is not asked for its length', scratch((txn) => {
    for (const value of [-8, NaN, 2, 3e5]) {
        things(txn).put('a', Object.defineProperty(Buffer.from('four'), 'length', {value}));
        assert.equal(things(txn).get('a').toString(), 'four');
    }
}));

test('a side database takes no cache, and cacheLimit sets it', () => {
    const program = script(`const main = kiln.openMemory({cacheBytes: 64 << 20});
        const limit = () => console.log(Number(main.stat().cacheLimitBytes) >> 20);
        kiln.openMemory({cacheBytes: 8 << 20});
        limit();
        kiln.cacheLimit(16 << 20);
        limit();`);
    assert.equal(execFileSync(process.execPath, ['-e', program]).toString(), '64\n16\n');
    refused('INVALID', () => kiln.cacheLimit(1));
});

test('the program of the README runs', () => {
    const readme = fs.readFileSync(join(require.resolve('kiln'), '../README.md'), 'utf8');
    const program = /```js\n(.*?)```/s.exec(readme)[1];
    assert.match(execFileSync(process.execPath, ['-e', program], {cwd: root}).toString(), /Ada/);
});
