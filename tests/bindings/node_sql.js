// SPDX-License-Identifier: Apache-2.0
// SQL in the Node binding; test_node_binding.sh runs it.
'use strict';

const assert = require('node:assert/strict');
const {execFileSync} = require('node:child_process');
const {once} = require('node:events');
const {mkdtempSync, rmSync} = require('node:fs');
const {tmpdir} = require('node:os');
const {join} = require('node:path');
const {test} = require('node:test');
const {Worker} = require('node:worker_threads');
const kiln = require('kiln');
const {freeAddress} = require('./node_support.js');

const COUNTING = 'WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)';
const ENDLESS = `${COUNTING} SELECT count(*) FROM n`;
const refused = (code, work) => assert.throws(work, {code: `KILN_${code}`});
const count = (source) => source.sql('SELECT count(*) n FROM t')[0].n;
const script = (text) =>
    `const db = require(${JSON.stringify(require.resolve('kiln'))}).openMemory(); ${text}`;
const filled = (work) => async () => {
    const db = kiln.openMemory();
    db.sql(`CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT);
        ${COUNTING} INSERT INTO t SELECT i, 'v' || i FROM n LIMIT 3000`);
    await work(db);
    db.close();
};

test('values and names', filled((db) => {
    const row = {a: null, b: -(2n ** 63n), c: 1.5, d: 'é\0\'; --', e: Buffer.from([0, 255]), f: ''};
    assert.deepEqual(db.sql('SELECT ? a, ? b, ? c, ? d, ? e, ? f', Object.values(row)), [row]);
    assert.deepEqual(db.sql('SELECT :x / 2 a, @y a, $t __proto__', {x: 5, y: true, t: new Date(0)}),
        [{a: 2n, 'a:2': 1n, ['__proto__']: '1970-01-01 00:00:00'}]);
    assert.deepEqual(db.sql('SELECT * FROM t WHERE 0').columns, ['id', 'v']);
    const {changes, lastId} = db.sql('INSERT INTO t(v) VALUES (?)', ['new']);
    assert.deepEqual([changes, lastId], [1, 3001n]);
}));

test('a statement is known by its tokens', filled((db) => {
    const readers = ['/* UPDATE; */ values (1)', 'with "insert" AS (SELECT 1) SELECT * FROM "insert";;', 'PRAGMA table_info = t',
        'DELETE FROM t WHERE 0 /**/Returning id', 'pragma busy_timeout(5)', 'EXPLAIN DELETE FROM t'];
    const others = ['-- SELECT\nDELETE FROM t WHERE v = \'returning\'', 'WITH a AS (SELECT 1 [returning]) DELETE FROM t WHERE 0',
        'PRAGMA recursive_triggers(1)', 'PRAGMA user_version = 1', 'CREATE TRIGGER g AFTER DELETE ON t BEGIN SELECT 1; END;'];
    assert.deepEqual([...readers, ...others].filter((text) => db.prepare(text).reader), readers);
    for (const text of ['-- SELECT 1', ';', 'SELECT 1; /* */ SELECT 2'])
        refused('INVALID', () => db.prepare(text));
    const mixed = db.prepare(`SELECT 'é?' [:a], ${'?,'.repeat(20)} /* ? */ :é e, ?1 one, :é again`);
    const row = mixed.get(...Array(20).keys(), {é: 'named'});
    assert.deepEqual([row.e, row.one, row.again], ['named', 0n, 'named']);
    assert.deepEqual(db.sql('; /* ; */ vAcUuM [MAIN] -- x\n;;'), []);
}));

test('a condition with nothing to do needs no writer', filled(async (db) => {
    const start = 'CREATE TABLE IF NOT EXISTS t(a); CREATE INDEX IF NOT EXISTS by_v ON t(v)';
    db.sql(start);
    await db.sqlAsync('CREATE TABLE IF NOT EXISTS u(a)');
    const writer = db.beginWrite();
    db.sql(start);
    await db.sqlAsync('CREATE TABLE IF NOT EXISTS u(a)');
    writer.abort();
}));

test('bad input changes nothing', filled((db) => {
    refused('INVALID', () => db.sql('SELECT ?'));
    refused('INVALID', () => db.sql('SELECT :toString', {}));
    refused('INVALID', () => db.sql('DELETE FROM t; SELECT ?', [1]));
    refused('STATE', () => db.sql('BEGIN'));
    refused('READONLY', () => db.read((txn) => txn.sql('DELETE FROM t')));
    assert.throws(() => db.sql('SELECT ?', [undefined]), TypeError);
    assert.throws(() => db.sql('DELETE FROM t\0 WHERE 0'), TypeError);
    db.write((txn) => refused('EXISTS',
        () => txn.sql('DELETE FROM t WHERE id > 1; INSERT INTO t(id) VALUES (1)')));
    assert.equal(count(db), 3000n);
}));

test('it shares a transaction, and ends with it', filled((db) => {
    const reader = db.beginRead(), rows = reader.sqlRows('SELECT id FROM t');
    assert.deepEqual(rows.next().value, {id: 1n});
    db.write((txn) => {
        txn.container('t').add({id: 5000n});
        for (const {id} of txn.sqlRows('SELECT id FROM t WHERE id > 2990'))
            txn.sql('DELETE FROM t WHERE id = ?', [id]);
        assert.equal(count(txn), 2990n);
    });
    assert.equal([...rows].length, 2999);
    const endless = reader.sqlRows(`${COUNTING} SELECT i FROM n`);
    endless.next();
    reader.abort();
    refused('STATE', () => [...endless]);
}));

test('a timeout or a signal cancels', filled(async (db) => {
    refused('TIMEOUT', () => db.sql(`DELETE FROM t; ${ENDLESS}`, [], {timeoutMs: 200}));
    await assert.rejects(db.sqlAsync(ENDLESS, [], {signal: AbortSignal.timeout(20)}),
        {name: 'TimeoutError'});
    await assert.rejects(db.sqlAsync('SELECT nothing FROM t'), {code: 'KILN_INVALID'});
    assert.equal((await db.sqlAsync('DELETE FROM t WHERE id = ?', [1])).changes, 1);
    assert.equal((await db.sqlAsync('SELECT * FROM t')).length, 2999);
}));

test('a prepared statement is compiled once, and follows the schema', filled((db) => {
    const {addon} = require(join(require.resolve('kiln'), '../kiln_addon.js')), compile = addon.prepare;
    const select = db.prepare('SELECT * FROM t WHERE id = ?');
    const insert = db.prepare('INSERT INTO t(v) VALUES (:v)');
    db.write(() => select.get(1)); // a writer has its own session
    addon.prepare = () => assert.fail('compiled again');
    try {
        for (let id = 3001n; id < 3004n; id++) {
            assert.deepEqual(insert.run({v: 'new'}), {changes: 1, lastInsertRowid: id});
            assert.deepEqual(db.write(() => select.get(id)), {id, v: 'new'});
            refused('INVALID', () => select.get());
        }
    } finally {
        addon.prepare = compile;
    }
    db.sql('ALTER TABLE t ADD COLUMN w INT DEFAULT 7');
    assert.deepEqual(select.all(1), [{id: 1n, v: 'v1', w: 7n}]);
    db.sql('DROP TABLE t');
    refused('INVALID', () => select.get(1));
    refused('INVALID', () => db.prepare('SELECT * FROM t'));
    db.sql('CREATE TABLE t(v TEXT, id INT DEFAULT 1)');
    insert.run({v: 'again'});
    assert.deepEqual(select.get(1), {v: 'again', id: 1n});
    const create = db.prepare('CREATE TABLE IF NOT EXISTS u(a INT)');
    assert.deepEqual([create.run().changes, create.run().changes], [0, 0]);
    for (let n = 0n; n < 1100n; n++)
        assert.deepEqual(db.prepare(`SELECT ${n} n`).get(), {n});
    assert.equal(select.all(1).length, 1);
}));

test('a prepared statement joins the enclosing transaction', filled(async (db) => {
    const remove = db.prepare('DELETE FROM t WHERE id = ?');
    const total = db.prepare('SELECT count(*) n FROM t'), undo = new Error('undo');
    assert.throws(() => db.write(() => {
        remove.run(1);
        assert.equal(total.get().n, 2999n);
        throw undo;
    }), undo);
    let outside;
    const elsewhere = new Promise(setImmediate).then(() => outside = total.get().n);
    await assert.rejects(db.writeAsync(() => Promise.resolve().then(async () => {
        remove.run(1);
        await elsewhere;
        assert.deepEqual([outside, total.get().n], [3000n, 2999n]);
        throw undo;
    })), undo);
    await db.readAsync(async () => {
        await db.writeAsync(() => remove.run(1));
        assert.equal(total.get().n, 3000n);
        refused('READONLY', () => remove.run(2));
    });
    const txn = db.beginWrite(), own = txn.prepare('DELETE FROM t WHERE id = ?');
    refused('STATE', () => remove.run(2));
    own.run(2);
    txn.commit();
    refused('STATE', () => own.run(3));
    assert.equal(total.get().n, 2998n);
}));

test('a prepared statement is iterated on a snapshot, and outlives its database', filled((db) => {
    const from = db.prepare('SELECT id FROM t WHERE id >= ?'), {readers} = db.stat();
    const rows = from.iterate(1);
    db.sql('DELETE FROM t WHERE id < 2000');
    assert.deepEqual([rows.next().value, from.get(1)], [{id: 1n}, {id: 2000n}]);
    assert.equal([...rows].length, 2999);
    from.iterate(1).return();
    assert.equal(db.stat().readers, readers);
    const endless = db.prepare(`${COUNTING} SELECT i FROM n`), open = endless.iterate();
    assert.deepEqual([endless.get(), open.next().value], [{i: 1n}, {i: 1n}]);
    db.close();
    for (const use of [() => [...open], () => from.get(1), () => from.iterate(1), () => db.prepare('SELECT 1')])
        refused('STATE', use);
}));

test('safe integers come as numbers if asked', () => {
    const db = kiln.openMemory({integers: 'number'}), safe = Number.MAX_SAFE_INTEGER, big = 2n ** 53n;
    db.write((txn) => {
        const things = txn.container('things', {create: true});
        const id = things.add({n: [BigInt(safe), big, -big], home: {floor: -1n}});
        assert.deepEqual(things.get(id), {n: [safe, big, -big], home: {floor: -1}});
        assert.deepEqual([...things.defineIndex('by_n', ['n'])].flatMap(({values}) => values), [-big, safe, big]);
        assert.equal(txn.collection('counters', {create: true}).counterAdd('a', 2), 2);
    });
    assert.equal(JSON.stringify(db.sql('SELECT count(*) n FROM things')), '[{"n":1}]');
    assert.deepEqual(db.prepare('SELECT ? a, ? b').get(-safe, big + 1n), {a: -safe, b: big + 1n});
    assert.deepEqual(db.prepare('SELECT 1 a', {integers: 'bigint'}).get(), {a: 1n});
    assert.equal(db.sql('CREATE TABLE t(a INT); INSERT INTO t VALUES (1)').lastId, 1);
    assert.throws(() => kiln.openMemory({integers: true}), TypeError);
    db.close();
});

// The immediate was queued first, so it runs during the statement unless that blocks the event loop.
test('sqlAsync writes off the event loop, and a synchronous writer follows it', filled(async (db) => {
    const seen = new Promise(setImmediate).then(() => {
        const before = count(db);
        db.sql('DELETE FROM t WHERE id > 3010');
        return before;
    });
    const write = db.sqlAsync(`${'INSERT INTO t(v) VALUES (1);'.repeat(199)} INSERT INTO t(v) VALUES (2)`);
    assert.deepEqual([await seen, (await write).lastId, count(db)], [3000n, 3200n, 3010n]);

    const failing = db.sqlAsync(`${'DELETE FROM t;'.repeat(200)} INSERT INTO t VALUES ('text', 1)`);
    setImmediate(() => db.sql('DELETE FROM t WHERE id = 1'));
    await assert.rejects(failing, {code: 'KILN_CONSTRAINT'});
    await assert.rejects(db.sqlAsync('DELETE FROM t; SELECT missing'), {code: 'KILN_INVALID'});
    assert.equal(count(db), 3009n);
    assert.equal((await db.sqlAsync('INSERT INTO t(v) SELECT v FROM t RETURNING v')).length, 3009);
}));

test('a replicated database', async (context) => {
    const folder = mkdtempSync(join(tmpdir(), 'kiln-')), listen = await freeAddress();
    const node = kiln.openNode(join(folder, 'node'), {listen, found: true, timeoutMs: 120000});
    context.after(() => node.close().then(() => rmSync(folder, {recursive: true})));
    await node.lead();
    const db = await node.database('shop', {create: true});
    await node.lead('shop');
    await db.sqlAsync('CREATE TABLE t(a INT); INSERT INTO t VALUES (1), (2)');
    assert.equal(await db.readAsync(count, {linearizable: true}), 2n);
    assert.deepEqual(await db.sqlAsync('SELECT sum(a) a FROM t'), [{a: 3n}]);
    await assert.rejects(db.sqlAsync('SELECT abs(-9223372036854775807 - 1)'),
        {code: 'KILN_INVALID', message: /overflow/});
});

test('an exit cancels; a worker can use it', async () => {
    execFileSync(process.execPath,
        ['-e', script(`db.sql('CREATE TABLE t(a INT)'); db.sqlAsync('INSERT INTO t ${ENDLESS}');
            db.sqlAsync('${ENDLESS}'); setTimeout(process.exit, 500);`)],
        {timeout: 60000});
    const worker = new Worker(script(`db.sqlAsync('SELECT 7 n').then((rows) =>
        require('node:worker_threads').parentPort.postMessage(rows[0].n));`), {eval: true});
    assert.deepEqual(await once(worker, 'message'), [7n]);
});

// Five open results take the idle sessions, so that the next query gets a new one.
function occupied(db, work) {
    const open = Array.from({length: 5}, () => db.prepare('SELECT id FROM t').iterate());
    return Promise.resolve().then(work).finally(() => open.forEach((rows) => rows.return()));
}

const WAYS = {
    sql: async (db, text) => db.sql(text),
    sqlAsync: (db, text) => db.sqlAsync(text),
    prepare: async (db, text) => db.prepare(text).all(),
    iterate: async (db, text) => [...db.prepare(text).iterate()],
    timeout: async (db, text) => db.write((txn) => txn.sql(text, [], {timeoutMs: 60000})),
};

test('a view sees the counters of the database', filled(async (db) => {
    db.sql('CREATE VIEW latest AS SELECT last_insert_rowid() id, changes() n');
    for (const run of Object.values(WAYS)) {
        const {lastId} = db.sql("INSERT INTO t(v) VALUES ('a'), ('b')");
        assert.deepEqual([...await run(db, 'SELECT * FROM latest')], [{id: lastId, n: 2n}]);
    }
}));

for (const [name, set] of Object.entries(WAYS)) {
    test(`the state that ${name} sets belongs to the database`, filled(async (db) => {
        db.sql('CREATE TABLE kids(p REFERENCES t); CREATE TABLE later(p REFERENCES t DEFERRABLE INITIALLY DEFERRED)');
        for (const text of ['PRAGMA foreign_keys = ON', 'pragma /* ; */ main.case_sensitive_like(1)',
            'CREATE TEMP TABLE "my ids" AS SELECT 7 id', "ATTACH ':memory:' AS other", 'CREATE TABLE other.seen(id)'])
            await occupied(db, () => set(db, text));
        await assert.rejects(set(db, 'PRAGMA defer_foreign_keys = ON'), /one call/);
        for (const run of Object.values(WAYS)) {
            await occupied(db, async () => {
                await assert.rejects(run(db, 'INSERT INTO kids VALUES (-1)'), /FOREIGN KEY/);
                await assert.rejects(run(db, 'INSERT INTO later VALUES (-1)'), /FOREIGN KEY/);
                assert.deepEqual([...await run(db, "SELECT 'a' LIKE 'A' same")], [{same: 0n}]);
                await run(db, 'INSERT INTO seen SELECT id FROM [My Ids]');
                const {lastId} = await db.sqlAsync("INSERT INTO t(v) VALUES ('a'), ('b')");
                assert.deepEqual([...await run(db, 'SELECT last_insert_rowid() id, changes() n')], [{id: lastId, n: 2n}]);
            });
        }
        assert.deepEqual([...db.sql('SELECT sum(id) n FROM seen')], [{n: 35n}]);
        await set(db, 'PRAGMA case_sensitive_like = 0');
        assert.deepEqual([...await db.sqlAsync("SELECT 'a' LIKE 'A' same")], [{same: 1n}]);
    }));
}

test('a prepared pragma takes effect at each run, and not before', filled((db) => {
    const [on, off] = ['ON', 'OFF'].map((value) => db.prepare(`PRAGMA case_sensitive_like = ${value}`));
    const like = db.prepare("SELECT 'a' LIKE 'A' same");
    const seen = [undefined, on, off, on].map((pragma) => {
        pragma?.run();
        return [like.get().same, db.write(() => like.get().same)].join();
    });
    assert.deepEqual(seen, ['1,1', '0,0', '1,1', '0,0']);
}));

test('a query of the main session finishes a write of sqlAsync', filled(async (db) => {
    db.sql('CREATE TEMP TABLE one AS SELECT 1 x');
    const writing = db.sqlAsync(`${COUNTING} INSERT INTO t(v) SELECT 'w' FROM n LIMIT 20000`);
    await new Promise(setImmediate);
    assert.equal(db.sql('SELECT x FROM one')[0].x, 1n);
    assert.equal((await writing).changes, 20000);
    assert.equal(count(db), 23000n);
}));

test('temporary indexes and triggers are listed and dropped', filled(async (db) => {
    db.sql('CREATE TEMP TABLE one(x)');
    for (const run of [(text) => db.sql(text), (text) => db.sqlAsync(text)]) {
        const names = async () => (await run('SELECT name FROM temp.sqlite_master')).map(({name}) => name);
        db.sql('CREATE INDEX by_x ON one(x); CREATE TRIGGER watch AFTER INSERT ON one BEGIN SELECT 1; END');
        assert.deepEqual(await names(), ['one', 'by_x', 'watch']);
        await run('DROP INDEX IF EXISTS by_x');
        await run('DROP TRIGGER IF EXISTS watch');
        assert.deepEqual(await names(), ['one']);
    }
}));

test('a condition of sqlAsync that has work to do waits for the writer lock', filled(async (db) => {
    const writer = db.beginWrite();
    await db.sqlAsync('CREATE TABLE IF NOT EXISTS t(x)');
    const creating = db.sqlAsync('CREATE TABLE IF NOT EXISTS fresh(x)');
    await db.sqlAsync(`${COUNTING} SELECT count(*) FROM (SELECT i FROM n LIMIT 200000)`);
    writer.commit();
    await creating;
    assert.equal(db.sql('SELECT * FROM fresh').length, 0);
}));

test('a condition sees the temporary tables', filled(async (db) => {
    db.sql('CREATE TEMP TABLE one(x); CREATE TEMP TABLE two(x)');
    db.sql('DROP TABLE IF EXISTS absent; INSERT INTO two VALUES (1); DELETE FROM t');
    await db.sqlAsync('DROP TABLE IF EXISTS one');
    refused('INVALID', () => db.sql('SELECT * FROM one'));
    assert.equal(db.sql('SELECT * FROM two').length, 1);
}));
