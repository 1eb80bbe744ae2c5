// SPDX-License-Identifier: Apache-2.0
// What the native addon must survive, and the work that its fast paths save.
'use strict';

const assert = require('node:assert/strict');
const {spawnSync} = require('node:child_process');
const {once} = require('node:events');
const {join} = require('node:path');
const {test} = require('node:test');
const {setTimeout: pause} = require('node:timers/promises');
const {Worker} = require('node:worker_threads');
const kiln = require('kiln');
const Database = require('kiln/better-sqlite3');
const {pathOf} = require('./node_support.js');

const {addon} = require(join(require.resolve('kiln'), '../kiln_addon.js'));
const ENDLESS = 'WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n';
const LIMIT = {timeout: 120000};
const program = (text) => `const kiln = require(${JSON.stringify(require.resolve('kiln'))});
    const Database = require(${JSON.stringify(require.resolve('kiln/better-sqlite3'))});
    const ready = () => require('node:worker_threads').parentPort.postMessage(''); ${text}`;
const column = (rows) => rows.map((row) => Object.values(row)[0]);

function table(options) {
    const db = kiln.openMemory({integers: 'number', ...options});
    db.sql('CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, v UNIQUE)');
    return db;
}

// The arguments of each call of the addon's function during the work.
async function callsOf(name, work) {
    const original = addon[name], calls = [];
    addon[name] = (...given) => calls.push(given) && original(...given);
    try {
        await work();
    } finally {
        addon[name] = original;
    }
    return calls;
}

test('values of every size come back', () => {
    const db = table(), echo = db.prepare('SELECT ? a, ? b');
    db.write((txn) => {
        const keys = txn.collection('keys', {create: true});
        for (const size of [...Array(140).keys(), 1023, 1024, 1025, 300000, 5000000]) {
            const a = `${'x'.repeat(size % 4)}${'😀'.repeat(size)}`, b = Buffer.from(a);
            assert.deepEqual(echo.get(a, b), {a, b});
            keys.put(`k${size}`, size % 2 ? a : b);
            assert.ok(keys.get(Buffer.from(`k${size}`)).equals(b));
        }
    });
    const limits = db.prepare('SELECT ?1 n, ?1 || ?2 t, NULL e');
    for (const n of [0n, -1n, 2n ** 31n, -(2n ** 31n) - 1n, 2n ** 32n, 2n ** 53n - 1n, 2n ** 53n, 1n - 2n ** 53n, -(2n ** 53n), -(2n ** 63n)]) {
        for (const pad of ['', 'x'.repeat(500), 'x'.repeat(520)])
            assert.deepEqual(limits.get(n, pad), {n: Number.isSafeInteger(Number(n)) ? Number(n) : n, t: `${n}${pad}`, e: null});
    }
    const values = [...Array(5000).keys()];
    assert.deepEqual(column(db.prepare(`VALUES ${values.map(() => '(?)')}`).all(values)), values);
    db.close();
});

test('a value takes no type that another container has inferred', async () => {
    const db = table();
    await db.write((txn) => {
        txn.container('others', {create: true}).add({flat: 1n, deep: 1n, at: new Date(0)});
        const things = txn.container('things', {create: true});
        things.add({flat: 7n});
        for (const name of ['a', 'b']) {
            const own = txn.container(name, {create: true});
            own.add({flat: 7});
            assert.equal(typeof own.get(own.add({at: 7n, box: {deep: 7}})).at, 'number');
        }
        things.add({flat: 7});
    });
    const types = (sql) => db.prepare(sql).all().map((row) => row.type);
    assert.deepEqual(types('SELECT typeof(flat) type FROM things'), ['integer', 'integer']);
    assert.deepEqual(types('SELECT typeof(coalesce(flat, "box.deep")) type FROM b'), ['real', 'real']);
    db.close();
});

test('wrong types are errors', () => {
    const db = table(), echo = db.prepare('SELECT ? a'), detached = new Uint8Array(8);
    structuredClone(detached, {transfer: [detached.buffer]});
    assert.deepEqual(echo.get(detached), {a: Buffer.alloc(0)});
    const odd = [undefined, Symbol(), () => 1, new Float64Array(1), new ArrayBuffer(1), '\ud800',
        Object.create(Buffer.prototype), Object.create(Date.prototype), new Proxy(Buffer.alloc(1), {})];
    db.write((txn) => {
        const keys = txn.collection('keys', {create: true});
        for (const value of odd) {
            for (const use of [() => echo.get([value]), () => keys.get(value), () => keys.has(value), () => keys.put('k', value),
                () => keys.delete(value), () => keys.get.call(value, 'k'), () => echo.get.call(value)])
                assert.throws(use, TypeError);
        }
        assert.throws(() => keys.put('k'.repeat(2000), ''), {name: 'KilnError', message: /key/});
    });
    const other = new Database(), select = other.prepare('SELECT 1');
    for (const value of [...odd, {}, select]) {
        for (const method of ['prepare', 'exec', 'close', 'pragma'])
            assert.throws(() => other[method].call(value, 'SELECT 1'), TypeError);
    }
    other.close();
    db.close();
});

test('a getter that closes the database gets an error', async () => {
    for (const method of ['run', 'get', 'all', 'iterate']) {
        for (const db of [table(), new Database()])
            assert.throws(() => db.prepare('SELECT :a')[method]({get a() { db.close(); return 1; }}), /closed|not open/);
    }
    const db = table(), sly = {get [Symbol.toStringTag]() { return db.close(); }};
    await assert.rejects(db.sqlAsync('SELECT ?', [sly]), TypeError);
    db.write((txn) => {
        const keys = txn.collection('keys', {create: true}), insert = db.prepare('INSERT INTO t(v) VALUES (1)');
        insert.run();
        txn.abort();
        assert.throws(() => keys.get('k'), {code: 'KILN_STATE'});
    });
    db.close();
});

test('a function cannot use its own connection, but may use another', () => {
    const db = new Database(), other = new Database(), own = table(), select = db.prepare('SELECT 1');
    db.function('f', (n) => {
        for (const use of [() => db.close(), () => select.get(), () => select.iterate(), () => db.exec('')])
            assert.throws(use, /busy/);
        own.sql('INSERT INTO t(v) VALUES (?)', [n]);
        return other.prepare('SELECT ? || 1').pluck().get('x'.repeat(n));
    });
    assert.deepEqual(db.prepare('SELECT f(?), ?, f(2)').raw().get(1, 'kept'), ['x1', 'kept', 'xx1']);
    db.function('overflow', function overflow() { return overflow() + 1; });
    assert.throws(() => db.exec('SELECT overflow()'), RangeError);
    [db, other, own].forEach((each) => each.close());
});

test('forgotten connections and iterators are collected', LIMIT, async () => {
    (() => {
        const db = new Database(pathOf('forgotten')).exec('CREATE TABLE t(a); BEGIN; INSERT INTO t VALUES (1), (2)');
        db.aggregate('n', {start: 0, step: Math.max, inverse: Math.min});
        db.prepare('SELECT n(a) OVER (ORDER BY a) FROM t').iterate().next();
    })();
    for (let db; db === undefined; await pause(10)) {
        global.gc();
        try {
            db = kiln.open(pathOf('forgotten'));
        } catch (error) {
            assert.equal(error.code, 'KILN_INUSE');
            continue;
        }
        assert.equal(db.sql('SELECT * FROM t').length, 0);
        db.close();
    }
});

test('a worker may be terminated, or exit, anywhere in SQL', LIMIT, async () => {
    const path = pathOf('worker'), open = `const db = new Database(${JSON.stringify(path)}); db.exec('BEGIN; DELETE FROM t');`;
    const own = `const db = kiln.open(${JSON.stringify(path)}), remove = db.prepare('DELETE FROM t');`;
    new Database(path).exec('CREATE TABLE t(a); INSERT INTO t VALUES (1)').close();
    for (const text of [
        `${open} ready(); db.exec('${ENDLESS}');`,
        `${open} db.function('f', () => { ready(); for (;;); }).prepare('INSERT INTO t VALUES (f())').run();`,
        `${open} db.aggregate('f', {step: (_, i) => i === 9 ? ready() : i}).prepare('${ENDLESS.replace('max', 'f')}').get();`,
        `${open} db.function('f', () => { ready(); process.exit(); }).exec('SELECT f()');`,
        `${open} db.aggregate('f', {step: Math.max, inverse: Math.min});
            db.prepare('SELECT f(key) OVER (ORDER BY key) FROM json_each(?)').iterate('[1, 2]').next(); ready(); for (;;);`,
        `${own} db.write(() => { remove.run(); ready(); for (;;) remove.run(); });`,
        `${own} db.write(() => { remove.run(); ready(); db.prepare('${ENDLESS}').get(); });`,
        `const client = kiln.connect(${JSON.stringify(path)});
            client.count('t').then(() => { client.sql('DELETE FROM t; ${ENDLESS}').catch(() => {}); ready(); });`,
    ]) {
        const worker = new Worker(program(text), {eval: true});
        await once(worker, 'message');
        await pause(20);
        await worker.terminate();
        const db = kiln.open(path);
        assert.equal(db.sql('SELECT * FROM t').length, 1, text);
        db.close();
    }
    const {status, stderr} = spawnSync(process.execPath,
        ['-e', program(`${open} db.function('f', () => process.exit(3)).exec('INSERT INTO t VALUES (f())');`)], LIMIT);
    assert.equal(status, 3, String(stderr));
});

test('a worker may be terminated while it blocks on a lock of its parent', LIMIT, async () => {
    const shared = pathOf('awaited'), own = pathOf('owned'), forever = 0x7fffffff;
    const holder = new Database(shared).exec('CREATE TABLE t(a); BEGIN IMMEDIATE'), owner = kiln.open(own, {create: true});
    const compatible = `const db = new Database(${JSON.stringify(shared)}, {timeout: ${forever}}); ready();`;
    const native = `const db = kiln.open(${JSON.stringify(shared)}, {shared: true}); ready();`;
    for (const text of [
        `${compatible} db.exec('BEGIN IMMEDIATE');`,
        `${compatible} db.prepare('INSERT INTO t VALUES (1)').run();`,
        `${native} db.write(() => {});`,
        `${native} db.sql('INSERT INTO t VALUES (1)');`,
        `ready(); kiln.open(${JSON.stringify(own)}, {waitMs: ${forever}});`,
    ]) {
        const worker = new Worker(program(text), {eval: true});
        await once(worker, 'message');
        await pause(50);
        assert.equal(await worker.terminate(), 1, text);
    }
    assert.deepEqual(holder.exec('INSERT INTO t VALUES (2); COMMIT').prepare('SELECT a FROM t').pluck().all(), [2]);
    holder.close();
    owner.close();
});

test('an exit from inside a SQL function keeps the lazy commits', LIMIT, () => {
    for (const [n, text] of ['SELECT f()', 'INSERT INTO t VALUES (2), (f())', 'BEGIN; DELETE FROM t; SELECT f()'].entries()) {
        const path = pathOf(`lazy${n}`);
        const {status, stderr} = spawnSync(process.execPath, ['-e', program(`
            new Database(${JSON.stringify(path)}, {kiln: {durability: 'lazy', lazyMs: 60000}})
                .exec('CREATE TABLE t(a); INSERT INTO t VALUES (1)').function('f', () => process.exit(3)).exec('${text}');`)], LIMIT);
        assert.equal(status, 3, String(stderr));
        const db = new Database(path);
        assert.deepEqual(db.prepare('SELECT a FROM t').pluck().all(), [1], text);
        db.close();
    }
});

test('rows need no generated code', () => {
    const {stdout} = spawnSync(process.execPath, ['--disallow-code-generation-from-strings', '-e',
        program('console.log(JSON.stringify(new Database().prepare("SELECT 1 a, 2 __proto__").all()))')], LIMIT);
    assert.equal(String(stdout), '[{"a":1,"__proto__":2}]\n');
    const name = '"}); throw 1; /*\u2028\\', db = table();
    assert.deepEqual(db.sql(`SELECT 1 [${name}]`), [{[name]: 1}]);
    db.close();
});

test('a statement tells whether it returns rows', async () => {
    const db = table(), client = kiln.connect(db);
    for (const [source, reader] of Object.entries({
        '/* a */ select 1': true, 'VALUES (1)': true, 'WITH a(b) AS (SELECT 1) SELECT replace(b, 1, 2) FROM a': true,
        'WITH a AS (SELECT 1) DELETE FROM t': false, "INSERT INTO t(v) SELECT 'returning'": false, 'DELETE FROM t returning v': true,
        'CREATE TABLE u AS SELECT 1': false, 'PRAGMA table_info(t)': true, 'PRAGMA foreign_keys = ON': false,
        'PRAGMA journal_mode = WAL': true, 'EXPLAIN DELETE FROM t': true,
    }))
        assert.deepEqual([source, db.prepare(source).reader, client.prepare(source).reader], [source, reader, reader]);
    await client.close();
    db.close();
});

test('prepared statements join a transaction once', async () => {
    for (const [pragma, most] of [['OFF', 2], ['ON', 34]]) {
        const db = table(), insert = db.prepare('INSERT INTO t(v) VALUES (?)'), select = db.prepare('SELECT v FROM t WHERE id = ?');
        db.sql(`PRAGMA foreign_keys = ${pragma}`);
        const joins = await callsOf('use', () => db.write(() => {
            for (let v = 0; v < 200; v++)
                assert.deepEqual(select.get(insert.run(v).lastInsertRowid), {v});
        }));
        assert.ok(joins.length <= most, `${joins.length}`);
        db.close();
    }
});

test('a session that stays in its transaction behaves as one that leaves', () => {
    const db = table(), insert = db.prepare('INSERT OR ROLLBACK INTO t(v) VALUES (?)'), undo = new Error('undo');
    const values = db.prepare('SELECT v FROM t ORDER BY id'), reader = db.beginRead(), before = reader.prepare('SELECT v FROM t');
    db.write((txn) => {
        insert.run('a');
        assert.throws(() => txn.savepoint(() => {
            insert.run('b');
            throw undo;
        }), undo);
        insert.run('c');
        db.prepare("DELETE FROM t WHERE v = 'c'").run();
        assert.throws(() => insert.run('a'), {code: 'KILN_EXISTS'});
        assert.equal(insert.run('d').lastInsertRowid, 3);
        assert.deepEqual([before.all().length, txn.container('t').count()], [0, 2]);
    });
    assert.deepEqual([column(values.all()), before.all().length, values.all().length], [['a', 'd'], 0, 2]);
    reader.abort();

    db.sql('CREATE TABLE later(p REFERENCES t DEFERRABLE INITIALLY DEFERRED); PRAGMA foreign_keys = ON');
    const refer = db.prepare('INSERT INTO later VALUES (?)');
    db.write(() => {
        for (let n = 0; n < 40; n++)
            refer.run(1);
        assert.throws(() => refer.run(99), /FOREIGN KEY/);
    });
    assert.equal(db.sql('SELECT * FROM later').length, 40);
    db.close();
});

test('a writer does not commit if its session cannot leave', () => {
    const db = table(), insert = db.prepare('INSERT INTO t(v) VALUES (1)'), {use} = addon, failure = new Error('full');
    db.sql('PRAGMA foreign_keys = OFF'); // so that the session stays after its first write
    assert.throws(() => db.write(() => {
        insert.run();
        addon.use = () => {
            addon.use = use;
            throw failure;
        };
    }), failure);
    assert.equal(db.sql('SELECT * FROM t').length, 0);
    db.close();
});

test('kept queries see the columns that records add', async () => {
    const db = table(), client = kiln.connect(db);
    const add = (name, record) => db.write((txn) => txn.container(name, {create: true}).add(record));
    add('others', {a: 1, b: 1, c: 1});
    add('things', {a: 1});
    const own = db.prepare('SELECT * FROM things'), remote = client.prepare('SELECT * FROM things');
    assert.deepEqual([own.get(), await remote.get(), await remote.get()], Array(3).fill({a: 1}));
    add('things', {b: 1});
    assert.deepEqual(await remote.get(), {a: 1, b: null});
    add('things', {c: 1});
    assert.deepEqual([own.get(), await remote.get()], Array(2).fill({a: 1, b: null, c: null}));
    await client.close();
    db.close();
});

test('a client looks up on the event loop, lets it turn, and leaves long queries to threads', LIMIT, async () => {
    const client = kiln.connect(pathOf('lookups'), {integers: 'number'});
    await client.create();
    await client.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, v); INSERT INTO t VALUES (1, 'a')");
    const select = client.prepare('SELECT v FROM t WHERE id = ?');
    const calls = await callsOf('client', async () => {
        for (let n = 0; n < 1000; n++)
            assert.deepEqual([await select.get(1), (await client.get('t', 1)).record.v], [{v: 'a'}, 'a']);
    });
    const onThreads = calls.filter((given) => given[5] !== undefined).length;
    assert.ok(onThreads < 1000, `${onThreads}`); // a pause of the process may send some there

    setTimeout(() => client.sql("UPDATE t SET v = 'b'"));
    while ((await client.get('t', 1)).record.v === 'a');

    const count = client.prepare('WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ?) SELECT max(i) m FROM n');
    await count.get(1);
    const long = await callsOf('client', async () => assert.deepEqual(await count.get(1000000), {m: 1000000}));
    assert.deepEqual(long.map((given) => given[5] !== undefined), [false, true]);

    await client.drop();
    await assert.rejects(select.get(1), {code: 'KILN_NOTFOUND'});
    await client.create();
    await client.sql("CREATE TABLE t(v, id); INSERT INTO t VALUES ('c', 1)");
    assert.deepEqual(await select.get(1), {v: 'c'});
    assert.deepEqual(column(await client.sql('PRAGMA foreign_keys = OFF; PRAGMA foreign_keys')), [0]);
    assert.deepEqual(column(await client.sql('PRAGMA foreign_keys')), [1]);
    await client.close();
});
