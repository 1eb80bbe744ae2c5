// SPDX-License-Identifier: Apache-2.0
// The same cases through a client of each kind of database.  SQL is compared with Database.sql.
'use strict';

const assert = require('node:assert/strict');
const {describe, it, before, after} = require('node:test');
const {inspect} = require('node:util');
const kiln = require('kiln');
const {Link, OPERATIONS} = require('kiln/kiln_client_link.js');
const {pathOf, freeAddress, startKilnd, all} = require('./node_support.js');

const {Batch} = kiln;
const PATIENT = {timeoutMs: 120000, threads: 2};
const BIG = 2n ** 53n, SAFE = Number.MAX_SAFE_INTEGER;
const RECORD = {
    text: 'a "1" \\ é', big: BIG, safe: BigInt(-SAFE), real: 2, odd: [-0, NaN, 1e300], yes: true,
    bytes: Buffer.from([0, 255]), at: new Date(-1709211900250), home: {floor: 3n, $id: 'x'},
};
const PAGE_OF_TEXT = 'x'.repeat(100000);

const READS = [
    ['SELECT n, name FROM items WHERE n > ? ORDER BY n', [1]],
    ['SELECT n FROM items WHERE n = :n OR n = @m OR n = $n ORDER BY 1', {m: 3, n: 1, unused: {}}],
    ['SELECT :a a, $b b, $c::é c', {':a': 1, $b: 2, 'c::é': 3}],
    ['SELECT ?2 a, ?1 b', ['one', 'two']],
    ['SELECT ? a, ? b, ? c, ? d, ? e, ? f, ? g, ? h, ? i, ? j, ? k', [null, -(2n ** 63n), 1.5,
        'é\0\'; --', Buffer.from([0, 255]), '', Buffer.alloc(0), true, new Date(1500), -0, -Infinity]],
    ['SELECT 1 a, 2 a, 3 __proto__, \':none\' -- :none', {}],
    ['/* :b; */ -- INSERT ?\nwItH "delete" AS (SELECT :é e) SELECT \'é:b\' [@b], e, $c(d) c FROM "delete"', {é: 1, b: {}, 'c(d)': 2}],
    ['SELECT * FROM items WHERE 0'],
    ['SELECT text, big, safe, real, yes, bytes, at, home FROM things'],
    ['SELECT count(*), avg(n), replace(min(name), \'a\', \'b\') FROM items'],
    ['SELECT missing FROM items'], ['SELECT * FROM missing'], ['SELEC 1'], [''], ['SELECT 1\0'],
    ['SELECT ?'], ['SELECT ?', [1, 2]], ['SELECT :a', {b: 1}], ['SELECT ?', {a: 1}],
    ['SELECT ?', [undefined]], ['SELECT :a', {a: {}}], ['SELECT ?', [2n ** 63n]], ['SELECT ?', 'a'],
    ['SELECT ?', [Symbol()]], ['SELECT ?', [new Date(NaN)]], ['SELECT ?', ['\ud800']],
    ['SELECT 1; SELECT ?', [1]], ['SELECT abs(-9223372036854775807 - 1)'], ['SELECT 1', [], {typo: 1}],
];
const WRITES = [
    ['CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT NOT NULL UNIQUE)'],
    ['INSERT INTO t(v) VALUES (?), (?)', ['a', 'b']],
    ['INSERT INTO t VALUES (:id, :v) RETURNING v', {v: 'c', id: BIG}],
    ['UPDATE t SET v = replace(v, \'a\', \'z\') WHERE id < 3'],
    ['INSERT INTO t VALUES (7, \'d\'); DELETE FROM t WHERE id = 2; SELECT v FROM t ORDER BY v'],
    ['DELETE FROM t WHERE id = 7; INSERT INTO t VALUES (8, \'c\')'],
    ['/* INSERT */ UPDATE t SET v = v AND 1 OR v WHERE id = 1 AND \'insert\' NOTNULL'], ['pragma user_version = 0x7'],
    ['WITH "select" AS (SELECT 20) iNsErT INTO t SELECT *, \'w\' FROM "select"'], ['PRAGMA user_version'],
    ['INSERT INTO t VALUES (9, NULL)'], ['INSERT OR IGNORE INTO t VALUES (1, \'y\')'], ['BEGIN'],
    ['SELECT * FROM t ORDER BY id'],
];

async function outcome(source, request) {
    try {
        const rows = await source.sql(...request), {columns, changes, lastId} = rows;
        return {request, rows, columns, changes, lastId};
    } catch ({name, code}) {
        return {request, name, code};
    }
}

async function fill(client) {
    await client.transact(new Batch().defineContainer('items').defineContainer('things')
        .defineContainer('orders').defineContainer('pages').defineField('n', 'int')
        .defineIndex('pages', 'by_n', ['n']));
    await client.put('things', 1, RECORD);
    await client.split([1, 2, 3].reduce((batch, n) => batch.put('items', n, {n, name: `a${n}`}), new Batch()));
}

let server, node;
const kilnd = async () => (await (server ??= startKilnd())).address;

// Each returns the argument of connect.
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
    let target, client, model;
    const agree = async (requests, options) => {
        for (const [text, parameters, own = options] of requests) {
            const request = [text, parameters, own];
            assert.deepEqual(await outcome(client, request), await outcome(model, request));
        }
    };

    before(async () => {
        client = kiln.connect(target = await TARGETS[kind](), PATIENT);
        const shape = kind === 'partitioned' ? {partitions: 3, copies: 1} : {};
        await Promise.all([1, 2].map(() => client.create({...shape, existOk: true})));
        const filler = kiln.connect(model = kiln.openMemory());
        await Promise.all([fill(client), fill(filler)]);
        await filler.close();
    });

    after(async () => {
        await client.close();
        model.close();
        target.close?.();
    });

    it('keeps a lone pragma, and refuses the counters of an earlier call', async () => {
        const own = kiln.connect(target, PATIENT), insert = own.prepare('INSERT INTO pets VALUES (?)');
        await own.sql('CREATE TABLE owners(id INTEGER PRIMARY KEY); CREATE TABLE pets(p REFERENCES owners)');
        await assert.rejects(insert.run(1), /FOREIGN KEY/);
        await own.sql('PRAGMA foreign_keys = OFF');
        await own.sql('PRAGMA foreign_keys = ON; SELECT 1');
        await insert.run(1);
        await own.sql('PRAGMA foreign_keys = ON');
        await assert.rejects(insert.run(2), /FOREIGN KEY/);
        await own.sql('PRAGMA foreign_keys = OFF; INSERT INTO pets VALUES (3)');
        await assert.rejects(own.sql('INSERT INTO pets VALUES (4)'), /FOREIGN KEY/);
        await assert.rejects(own.sql('PRAGMA defer_foreign_keys = ON'), /one call/);
        await assert.rejects(own.sql('SELECT changes()'), /earlier call/);
        assert.deepEqual(await own.sql('INSERT INTO owners VALUES (7); SELECT last_insert_rowid() id'), [{id: 7n}]);
        await own.sql('DROP TABLE pets; DROP TABLE owners');
        await own.close();
    });

    it('runs the first program', async () => {
        await assert.rejects(client.create(), {code: 'KILN_EXISTS'});
        await client.transact(new Batch().defineContainer('orders'));
        await client.add('orders', {customer: 7, item: 'tea'});
        assert.deepEqual(await client.sql('SELECT item FROM orders WHERE customer = :c', {c: 7}), [{item: 'tea'}]);
    });

    it('reads as Database.sql does', async () => {
        await agree(READS);
        await agree(READS.slice(0, 9), {integers: 'number'});
    });

    it('writes as Database.sql does', () => agree(WRITES));

    it('returns the records that a container returns', async () => {
        assert.deepEqual(await client.get('things', 1), {id: 1, version: 0, record: RECORD});
        assert.deepEqual(model.read((txn) => txn.container('things').get(1)), RECORD);
        await assert.rejects(client.get('missing', 1), {code: 'KILN_NOTFOUND'});
    });

    it('returns safe integers as numbers if asked', async () => {
        const numbers = kiln.connect(target, {...PATIENT, integers: 'number'});
        assert.deepEqual((await numbers.get('things', 1)).record,
            {...RECORD, safe: -SAFE, home: {floor: 3, $id: 'x'}});
        assert.equal(JSON.stringify(await numbers.sql('SELECT max(n) n FROM items')), '[{"n":3}]');
        assert.deepEqual(await numbers.prepare('SELECT big, safe FROM things').get(), {big: BIG, safe: -SAFE});
        assert.deepEqual(await numbers.sql('SELECT 1 n', [], {integers: 'bigint'}), [{n: 1n}]);
        assert.deepEqual(await all(numbers.query('items', {select: ['sum(n)']})), [[6]]);
        assert.deepEqual(await numbers.split(new Batch().operation('COUNT', 'items')), [3]);
        await numbers.close();
    });

    it('has the prepared statements of a database', async () => {
        const use = async (source) => {
            const select = source.prepare('SELECT n FROM items WHERE n > ? AND n < :top ORDER BY n');
            const results = [await select.get(1, {top: 9}), await select.get({top: 9}, 3),
                await select.all([0, 3]), await all(select.iterate(1, 4))];
            assert.throws(() => source.prepare('SELECT 1; SELECT \';\''), {code: 'KILN_INVALID'});
            await source.prepare('CREATE TABLE p(id INTEGER PRIMARY KEY, v BLOB);').run();
            results.push(await source.prepare('INSERT INTO p VALUES (5, ?)').run(Buffer.from('a')),
                await source.prepare('DELETE FROM p').run());
            return results;
        };
        const expected = [{n: 2n}, undefined, [{n: 1n}, {n: 2n}], [{n: 2n}, {n: 3n}],
            {changes: 1, lastInsertRowid: 5n}, {changes: 1, lastInsertRowid: 0n}];
        assert.deepEqual([await use(client), await use(model)], [expected, expected]);
    });

    it('reads all pages of a query from one state', async () => {
        await client.sql('CREATE TABLE accounts(id INTEGER PRIMARY KEY, balance INTEGER)');
        await client.sql(`WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s LIMIT 2500)
            INSERT INTO accounts SELECT i, 100 FROM s`);
        const [rows, left] = [0, 1].map(() => client.query('accounts', {select: ['balance']}));
        assert.deepEqual([(await rows.next()).value, (await left.next()).value], [[100n], [100n]]);
        await client.sql('UPDATE accounts SET balance = 0');
        assert.deepEqual(await all(rows), Array(2499).fill([100n]));
        assert.deepEqual(await left.return(7), {done: true, value: 7});
    });

    it('reads results that exceed one reply', async () => {
        const numbers = Array.from({length: 90}, (_, n) => BigInt(n));
        await client.load(numbers.map((n) => new Batch().add('pages', {n, text: PAGE_OF_TEXT})));
        const select = 'SELECT n, text FROM pages ORDER BY n';
        assert.deepEqual((await client.sql(select)).map(({n}) => n), numbers);
        assert.deepEqual((await all(client.search('by_n'))).map(({record}) => record.n), numbers);
        const rows = client.sql(select);
        assert.deepEqual(await rows.next(), {done: false, value: {n: 0n, text: PAGE_OF_TEXT}});
        assert.deepEqual(await rows.return(7), {done: true, value: 7});
        assert.equal((await rows.next()).done, true);
    });

    it('releases the cursor of a loop that ends early', async () => {
        for (let loops = 0; loops < 300; loops++) { // more than a user may keep
            for await (const row of client.query('accounts', {select: ['balance']})) {
                assert.deepEqual(row, [0n]);
                break;
            }
        }
    });

    it('keeps the cursor of a slow loop', async (context) => {
        let nowMs = performance.now();
        context.mock.method(performance, 'now', () => nowMs);
        const {mock} = context.mock.method(Link.prototype, 'call');
        for (const read of [() => client.query('accounts'), () => client.sql('SELECT zeroblob(5000) FROM accounts')]) {
            let count = 0;
            mock.resetCalls();
            for await (const row of read()) {
                nowMs += 1000;
                count += Number(row !== undefined);
            }
            assert.equal(count, 2500);
            assert.ok(mock.calls.filter((call) => call.arguments[0].operation === OPERATIONS.KEEP).length > 10);
        }
    });
}

describe('a password in an address', () => {
    it('is accepted, and never shown', async () => {
        const {address, stop} = await startKilnd('secured', 'sword@fish');
        const create = async (target) => {
            const client = kiln.connect(target, PATIENT);
            assert.doesNotMatch(inspect(client, {showHidden: true, depth: 5}), /fish/);
            await client.create().finally(() => client.close());
        };
        const isDiscreet = (error) => !/fish/.test(inspect(error));
        try {
            await create(`kiln://:sword%40fish@${address}/shop`);
            for (const start of ['kiln://:goldfish', 'kilns://ada:sword/fish', 'ada:swordfish'])
                await assert.rejects(create(`${start}@${address}/other`), isDiscreet);
            assert.throws(() => kiln.open(`kiln://ada:swordfish@${address}/shop`), isDiscreet);
        } finally {
            await stop();
        }
    });
});

describe('a client', () => {
    for (const kind of Object.keys(TARGETS))
        describe(kind, () => cases(kind));
    after(async () => Promise.all([node?.close(), (await server)?.stop()]));
});
