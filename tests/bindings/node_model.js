// SPDX-License-Identifier: Apache-2.0
// Random calls of the Node binding against Maps: loops beside writes, savepoints and drops.
// A seed always gives the same run.  KILN_TEST_SEED is the first, KILN_MODEL_RUNS their number.
'use strict';

const assert = require('node:assert/strict');
const kiln = require('kiln');

const SEED = Number(process.env.KILN_TEST_SEED || Math.floor(Math.random() * 2 ** 32));
const RUNS = Number(process.env.KILN_MODEL_RUNS || 12), STEPS = 1000;
const KINDS = ['collection', 'container', 'index'];
const MOVES = Object.entries({
    put: 8, deleteMany: 3, deleteRange: 1, putMany: 5, readKeys: 3, writeRecord: 8, patch: 3,
    addMany: 3, readRecords: 2, openLoop: 8, stepLoop: 25, savepoint: 5, tryInVain: 3, drop: 1,
    askOldHandles: 2, readOn: 5,
}).flatMap(([name, weight]) => Array(weight).fill(name));

class Halfway extends Error {}

function failsHalfway(work) {
    try {
        work();
        return false;
    } catch (error) {
        if (!(error instanceof Halfway))
            throw error;
        return true;
    }
}

// A state has the rows of each thing that exists: {kind}, and of an index also {container}.  Keys
// of collections are held in hexadecimal.  Rows are replaced, and never changed.
const copied = (state) => new Map([...state].map(([thing, rows]) => [thing, new Map(rows)]));
const hex = (bytes) => Buffer.from(bytes).toString('hex');
const sortable = (number) => String(BigInt(number) + 1000000n).padStart(20, '0');

// [place, entry] for each entry that a loop gives whose keys are `inside`, in its order.
function entriesOf(state, thing, inside = () => true, reverse = false) {
    const rows = state.has(thing) ? [...state.get(thing.container ?? thing)] : [];
    const entries = rows.filter(([key, row]) => inside(thing.container ? row.n : key)).map({
        collection: ([key, value]) => [key, [Buffer.from(key, 'hex'), value]],
        container: ([id, record]) => [sortable(id), [id, record]],
        index: ([id, record]) =>
            [sortable(record.n) + sortable(id), {id, values: [record.n], record}],
    }[thing.kind]);
    return entries.sort(([a], [b]) => (a < b) === reverse ? 1 : -1);
}

class Run {
    trace = [];

    constructor(seed, db) {
        this.seed = seed;
        this.db = db;
    }

    go() {
        let committed = new Map();
        while (this.trace.length < STEPS) {
            this.reader = {txn: this.db.beginRead(), state: committed, loops: []};
            Object.assign(this, {state: copied(committed), handles: new Map(), loops: []});
            const isAborted = failsHalfway(() => this.db.write((txn) => {
                this.txn = txn;
                this.moves(this.draw(120));
                this.compare(txn, this.state);
                if (this.chance(4))
                    throw new Halfway();
            }));
            for (const {loop} of this.loops)
                assert.throws(() => loop.next(), {code: 'KILN_STATE'});
            this.compare(this.reader.txn, committed);
            this.reader.txn.abort();
            committed = isAborted ? committed : this.state;
        }
    }

    moves(count) {
        while (count-- > 0) {
            this.trace.push(this.pick(MOVES));
            this[this.trace.at(-1)]();
        }
    }

    // ---- ingredients

    draw(below) {
        let mixed = this.seed = (this.seed + 0x9e3779b9) >>> 0;
        mixed = Math.imul(mixed ^ (mixed >>> 16), 0x85ebca6b);
        mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
        return ((mixed ^ (mixed >>> 16)) >>> 0) % below;
    }

    chance = (oneIn = 2) => this.draw(oneIn) === 0;
    pick = (list) => list[this.draw(list.length)];
    some = (least, most, make) => Array.from({length: least + this.draw(most - least + 1)}, make);
    key = () => Buffer.from(this.some(1, 3, () => this.pick([0, 97, 98, 255])));
    value = () => Buffer.alloc(this.pick([0, 1, 3, 3, 3, 3, 8, 5000]), this.draw(256));
    record = () => ({n: BigInt(this.draw(8)), [`field${this.draw(20)}`]: this.key()});

    range() {
        const range = {};
        for (const name of ['start', 'end', 'prefix'].filter(() => this.chance(4)))
            range[name] = this.key().subarray(0, name === 'prefix' ? 1 : 3);
        const {start = '', end = 'g', prefix = ''} =
            Object.fromEntries(Object.entries(range).map(([name, bound]) => [name, hex(bound)]));
        return [range, (key) => start <= key && key < end && key.startsWith(prefix)];
    }

    // The thing of a kind, made if there is none, with the writer's handle and its rows.
    need(kind) {
        let thing = [...this.state.keys()].find((each) => each.kind === kind);
        if (!thing) {
            const parent = kind === 'index' ? this.need('container') : undefined;
            this.state.set(thing = {kind, container: parent?.thing}, new Map());
            if (parent) {
                this.txn.defineFields({n: 'int'});
                parent.handle.defineIndex(kind, ['n']);
            } else {
                this.txn[kind](kind, {create: true});
            }
        }
        if (!this.handles.has(thing))
            this.handles.set(thing, this.txn[kind](kind));
        return {thing, handle: this.handles.get(thing), rows: this.state.get(thing)};
    }

    // An array, or a generator that uses the transaction itself and spoils what it has given.
    source(things, failsAt) {
        const lend = (value, lent) => {
            if (Buffer.isBuffer(value))
                return lent[lent.push(Buffer.from(value)) - 1];
            if (typeof value !== 'object')
                return value;
            const members = Object.entries(value).map(([name, each]) => [name, lend(each, lent)]);
            const copy = Object.assign(new value.constructor(), Object.fromEntries(members));
            return lent[lent.push(copy) - 1];
        };
        function *generate(run) {
            let count = 0;
            for (const each of things) {
                assert.ok(count < 200, 'the source meets what was made of it');
                if (count++ === failsAt)
                    throw new Halfway();
                if (run.chance(6))
                    run.tryInVain();
                const lent = [];
                yield lend(each, lent);
                for (const object of lent)
                    Object.keys(object).forEach((name) => object[name] = 7);
            }
        }
        return Array.isArray(things) && failsAt === undefined && this.chance() ? things
            : generate(this);
    }

    compare(txn, state) {
        for (const thing of state.keys()) {
            const handle = txn[thing.kind](thing.kind), wanted = entriesOf(state, thing);
            assert.deepEqual([...handle.entries(thing.container && {records: true})],
                wanted.map(([, entry]) => entry));
            assert.equal(handle.count(), wanted.length);
        }
    }

    // ---- collections

    put() {
        const {handle, rows} = this.need('collection'), key = this.key(), value = this.value();
        handle.put(key, value);
        rows.set(hex(key), value);
    }

    deleteMany() {
        const {handle, rows} = this.need('collection'), keys = this.some(0, 5, this.key);
        assert.equal(handle.deleteMany(this.source(keys)),
            keys.filter((key) => rows.delete(hex(key))).length);
    }

    deleteRange() {
        const {handle, rows} = this.need('collection'), [range, inside] = this.range();
        assert.equal(handle.deleteRange(range),
            [...rows.keys()].filter((key) => inside(key) && rows.delete(key)).length);
    }

    readKeys() {
        const {handle, rows} = this.need('collection'), [range, inside] = this.range();
        const keys = this.some(0, 6, this.key);
        assert.deepEqual(handle.getMany(this.source(keys)), keys.map((key) => rows.get(hex(key))));
        assert.equal(handle.count(range), [...rows.keys()].filter(inside).length);
    }

    // A loop over a thing as the source of a batch, and what it should give.
    fedBy(thing, change) {
        const {loop, inside, reverse} = this.loop(this.txn, thing);
        function *changed() {
            for (const entry of loop)
                yield change(entry);
        }
        const entries = entriesOf(this.state, thing, inside, reverse);
        return [entries.map(([, entry]) => change(entry)), changed()];
    }

    putMany() {
        const {thing, handle, rows} = this.need('collection'), mark = this.key().subarray(0, 1);
        const [pairs, given = pairs] = this.chance()
            ? [this.some(0, 11, () => [this.key(), this.value()])]
            : this.fedBy(thing, ([key]) => [Buffer.concat([mark, key]).subarray(0, 3), key]);
        const failsAt = pairs.length !== 0 && this.chance(4) ? this.draw(pairs.length) : undefined;
        if (!failsHalfway(() => handle.putMany(this.source(given, failsAt))))
            pairs.forEach(([key, value]) => rows.set(hex(key), value));
    }

    // ---- records

    writeRecord() {
        const {handle, rows} = this.need('container'), record = this.record();
        const id = this.pick([...rows.keys()]);
        if (id === undefined || this.chance()) {
            rows.set(handle.add(record), record);
        } else if (this.chance()) {
            handle.update(id, record);
            rows.set(id, record);
        } else {
            assert.equal(handle.delete(id), rows.delete(id));
        }
    }

    patch() {
        const {handle, rows} = this.need('container'), id = this.pick([...rows.keys()]);
        const delta = BigInt(this.draw(5) - 2), piece = [this.key(), this.key()];
        if (id === undefined)
            return;
        handle.patch(id, this.source([{increment: 'n', value: delta}, {remove: 'piece'},
            ...piece.map((each) => ({append: [], value: {piece: each}}))]));
        rows.set(id, {...rows.get(id), n: rows.get(id).n + delta, piece});
    }

    addMany() {
        const {handle, rows} = this.need('container');
        const [records, given = records] = rows.size > 11 || this.chance()
            ? [this.some(0, 6, this.record)]
            : this.fedBy(this.need(this.pick(KINDS.slice(1))).thing, (e) => e.record ?? e[1]);
        const failsAt = this.chance(4) ? this.draw(records.length + 1) : undefined;
        let ids;
        if (failsHalfway(() => ids = handle.addMany(this.source(given, failsAt))))
            ids = [...handle].map(([id]) => id).filter((id) => !rows.has(id));
        assert.equal(ids.length, failsAt ?? records.length);
        ids.forEach((id, i) => rows.set(id, records[i]));
        while (rows.size > 30) {
            const id = this.pick([...rows.keys()]);
            assert.equal(handle.delete(id), rows.delete(id));
        }
    }

    readRecords() {
        const {thing, handle} = this.need('index'), gte = BigInt(this.draw(8));
        const wanted = entriesOf(this.state, thing, (n) => n >= gte).map(([, entry]) => entry);
        const {entries, after} = handle.page({gte, limit: 3, records: true});
        const rest = after ? handle.entries({gte, after, records: true}) : [];
        assert.deepEqual([...entries, ...rest], wanted);
        assert.equal(handle.count({gte}), wanted.length);
    }

    // ---- loops

    loop(txn, thing) {
        const reverse = this.chance(), n = BigInt(1 + this.draw(6));
        const [range, inside] = {
            collection: () => this.range(),
            container: () => [{from: 9n * n}, (id) => reverse ? id <= 9n * n : id >= 9n * n],
            index: () => [{gte: n - 3n, lt: n + 3n, records: true},
                (value) => value >= n - 3n && value < n + 3n],
        }[thing.kind]();
        const loop = txn[thing.kind](thing.kind).entries(Object.assign(range, {reverse}));
        for (const [name, bound] of Object.entries(range))
            range[name] = Buffer.isBuffer(bound) ? bound.fill(7) : undefined;
        return {loop, thing, inside, reverse};
    }

    step(loops, state) {
        const walk = this.pick(loops);
        if (!walk)
            return;
        const {loop, thing, inside, reverse, place} = walk;
        const [next, entry] = entriesOf(state, thing, inside, reverse).find(
            ([each]) => place === undefined || (reverse ? each < place : each > place)) ?? [];
        assert.deepEqual(loop.next(), {value: entry, done: !entry});
        walk.place = next;
        if (!entry)
            loops.splice(loops.indexOf(walk), 1);
    }

    openLoop() {
        if (this.loops.push(this.loop(this.txn, this.need(this.pick(KINDS)).thing)) > 5)
            this.loops.shift().loop.return();
    }

    stepLoop() {
        this.step(this.loops, this.state);
    }

    readOn() {
        const {txn, state, loops} = this.reader;
        if (state.size !== 0 && loops.length < 2)
            loops.push(this.loop(txn, this.pick([...state.keys()])));
        this.step(loops, state);
    }

    // ---- savepoints and drops

    savepoint() {
        const before = copied(this.state);
        const isUndone = failsHalfway(() => this.txn.savepoint(() => {
            this.moves(this.draw(16));
            if (this.chance())
                throw new Halfway();
        }));
        this.state = isUndone ? before : this.state;
    }

    tryInVain() {
        assert.throws(() => this.txn.savepoint((txn) => {
            txn.container('container', {create: true}).add(this.record());
            txn.collection('collection', {create: true}).clear();
            txn.collection('collection').putMany([[this.key(), ''], ['', '']]);
        }), {code: 'KILN_INVALID'});
    }

    drop() {
        const {thing, handle} = this.need(this.pick(KINDS));
        handle.drop();
        this.state = new Map([...this.state].filter(([each]) =>
            each !== thing && each.container !== thing));
    }

    askOldHandles() {
        for (const [thing, handle] of this.handles) {
            if (this.state.has(thing))
                assert.equal(handle.count(), entriesOf(this.state, thing).length);
            else
                assert.throws(() => handle.count(), {code: 'KILN_NOTFOUND'});
        }
    }
}

console.log(`KILN_TEST_SEED=${SEED}`);
for (let seed = SEED; seed < SEED + RUNS; seed++) {
    const db = kiln.openMemory(), run = new Run(seed, db);
    try {
        run.go();
    } catch (error) {
        console.error(`the last moves: ${run.trace.slice(-20).join(' ')}`);
        console.error(`replay: KILN_TEST_SEED=${seed} KILN_MODEL_RUNS=1`);
        throw error;
    }
    db.close();
}
