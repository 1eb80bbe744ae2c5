// SPDX-License-Identifier: Apache-2.0
// Each case runs on kiln's interface for better-sqlite3 and on better-sqlite3 itself, and notes what it
// sees.  The notes must be equal.
'use strict';

const assert = require('node:assert/strict');
const {writeFileSync} = require('node:fs');
const {test} = require('node:test');
const {runInNewContext} = require('node:vm');
const Peer = require('better-sqlite3-peer');
const Kiln = require('kiln/better-sqlite3');
const {pathOf} = require('./node_support.js');

const SCHEMA = `CREATE TABLE users(id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE, age INT CHECK (age >= 0), photo BLOB);
    CREATE TABLE posts(id INTEGER PRIMARY KEY AUTOINCREMENT, author INT REFERENCES users, score REAL, title VARCHAR(20));
    INSERT INTO users VALUES (1, 'Ada', 36, x'00ff'), (2, 'Alan', 41, NULL), (3, 'Grace', NULL, x'');
    INSERT INTO posts(author, score, title) VALUES (1, 1.5, 'é😀'), (1, 2, ''), (2, NULL, 'c');`;

// The words of SQL's own errors differ, because kiln adds hints.
function notesOf(Database, work, path) {
    const db = new Database(path).exec(SCHEMA), notes = [];
    const see = (...looks) => looks.forEach((look) => {
        try {
            notes.push([String(look), look()]);
        } catch (error) {
            notes.push([String(look), error.name, error instanceof Database.SqliteError ? error.code : error.message]);
        }
    });
    work(db, see, Database);
    db.close();
    return notes;
}

function same(name, work) {
    test(name, () => {
        const [ours, theirs] = [Kiln, Peer].map((Database, n) => notesOf(Database, work, pathOf(`${name} ${n}`)));
        const differing = [...theirs.keys()].filter((i) => {
            try {
                return assert.deepEqual(ours[i], theirs[i]);
            } catch {
                return true;
            }
        });
        assert.ok(theirs.length > 0 && ours.length === theirs.length);
        assert.deepEqual(differing.map((i) => ours[i]), differing.map((i) => theirs[i]));
    });
}

const names = (db) => db.prepare('SELECT name FROM users ORDER BY id').pluck().all();

same('opening and closing', (db, see, Database) => {
    const state = ({open, inTransaction, readonly, memory}) => ({open, inTransaction, readonly, memory});
    see(() => state(db), () => Object.keys(db), () => state(Database().close()), () => new Database(':memory:').close().name,
        () => new Database(true), () => new Database('', 1), () => new Database('', {readonly: true}),
        () => new Database('', {readOnly: true}), () => new Database('', {timeout: -1}),
        () => new Database('', {timeout: 2 ** 31}), () => new Database('', {verbose: 1}),
        () => new Database(`${db.name}.absent/a`), () => new Database(`${db.name}.absent`, {fileMustExist: true}),
        () => new Database(`${db.name}.absent`, {readonly: true}), () => new (class extends Database {})().close().memory);
    const reader = new Database(db.name, {readonly: true}), select = db.prepare('SELECT 1');
    see(() => state(reader), () => names(reader), () => db.exec('DELETE FROM users WHERE id = 3') && names(reader),
        () => reader.exec('DELETE FROM posts'), () => reader.transaction(() => names(reader))(),
        () => state(reader.close().close()));
    db.exec('BEGIN; DELETE FROM posts').close();
    const again = new Database(db.name);
    see(() => state(db), () => select.get(), () => select.iterate(), () => select.columns(), () => select.pluck() === select,
        () => db.prepare('SELECT 1'), () => db.exec(''), () => db.pragma('user_version'), () => db.transaction(() => {}),
        () => db.function('f', () => 1), () => again.prepare('SELECT count(*) FROM posts').get());
    again.close();
});

same('statements', (db, see) => {
    for (const source of ['SELECT * FROM users', '; /* a */ VALUES (1); -- b', 'WITH a AS (SELECT 1) DELETE FROM posts WHERE 0',
        "INSERT INTO users(name) VALUES ('a'), ('b')", 'UPDATE users SET age = 1 WHERE id > 2 RETURNING id, age',
        'CREATE TABLE t(a)', 'CREATE INDEX by_a ON t(a)', 'DROP TABLE t', 'BEGIN', 'SAVEPOINT a', 'COMMIT', 'COMMIT',
        'PRAGMA table_info(users)', '', ' -- a', 'SELECT 1; SELECT 2', 'SELEC', 'SELECT a FROM users', 'SELECT * FROM t', 1]) {
        see(() => [source, db.prepare(source).reader, db.prepare(source).readonly, db.prepare(source).run().changes]);
    }
    const select = db.prepare('SELECT * FROM users WHERE id >= ? ORDER BY id'), insert = db.prepare('INSERT INTO users(name) VALUES (?)');
    see(() => select.database === db, () => select.get(2), () => select.get(99), () => select.all(1),
        () => select.all(99), () => [...select.iterate(2)], () => insert.run('c'), () => select.run(1), () => insert.get('d'),
        () => insert.all('d'), () => insert.iterate('d'), () => insert.pluck(), () => insert.columns(), () => new select.constructor(),
        () => db.prepare('DELETE FROM users WHERE id > 3 RETURNING name').get(), () => names(db),
        () => db.prepare('SELECT 1 a, 2 b, 3 a, 4 "x y", 5 "\\", 6 "0"').get(), () => db.prepare('SELECT * FROM posts').all(),
        () => db.exec('ALTER TABLE users ADD COLUMN city TEXT') && select.get(1),
        () => db.prepare(`SELECT ${Array(2000).fill(1)} FROM users`).raw().all());
});

same('a rolled back definition', (db, see) => {
    db.exec('BEGIN; CREATE TABLE t(a)');
    see(() => db.prepare('SELECT * FROM t').all(), () => db.prepare('ROLLBACK').run().changes, () => db.prepare('SELECT * FROM t').reader);
});

same('parameters', (db, see) => {
    const one = db.prepare('SELECT ?1 v, typeof(?1) t'), any = db.prepare('SELECT ? a, :b b, @c c, $d d, ? e, :b f');
    for (const value of [1, -0, 1.5, NaN, Infinity, 2 ** 53, 7n, -(2n ** 63n), 2n ** 63n, '', 'a\0b', 'é'.repeat(300), null,
        undefined, true, new Date(0), {}, [], Symbol('a'), () => 1, Buffer.alloc(0), Buffer.from([0, 1]), new Uint16Array([1, 2])])
        see(() => one.get({1: value}));
    const named = {b: 2, c: 3, d: 4}, two = db.prepare('SELECT ? a, ? b');
    see(() => any.get(1, named, 5), () => any.get([1, 5], named), () => any.get(1, 5), () => any.get(named), () => any.get(1, 5, {b: 1}),
        () => any.get(1, 5, named, named), () => any.get(1, 5, 6, named), () => any.get(1, 5, Object.create(named)),
        () => any.get(1, 5, Object.assign(Object.create(null), named)), () => any.get(1, 5, runInNewContext('({b: 1, c: 2, d: 3})')),
        () => two.get(1), () => two.get(1, 2, 3), () => two.get([1], [2], {}), () => two.get(1, new Date()), () => two.get([[1], 2]),
        () => db.prepare(`SELECT count(*) FROM users WHERE id IN (${Array(999).fill('?')})`).get([...Array(999).keys()]),
        () => db.prepare('INSERT INTO posts VALUES (?, ?, ?, ?) RETURNING *, typeof(author)').get(10, 1, 3, 4),
        () => db.prepare('SELECT id FROM posts WHERE title = ? OR author = ? LIMIT ? OFFSET ?').all(4, 2, 5, 0));
    const bytes = Buffer.from('a'), bound = db.prepare('SELECT ? a').bind(bytes);
    bytes.fill('b');
    see(() => bound.get(), () => bound.all(), () => bound.get(1), () => bound.bind(1), () => two.bind(1), () => two.get(1, 2));
});

same('explain and toString', (db, see) => {
    const columnsOf = (source) => Object.keys(db.explain(source)[0]); // the plans differ
    see(() => columnsOf('SELECT * FROM users WHERE id = ?'), () => columnsOf('QUERY PLAN SELECT * FROM users WHERE name = :name'),
        () => columnsOf('DELETE FROM users WHERE id > ?'), () => names(db), () => db.explain(1), () => db.explain('SELEC'),
        () => db.explain('SELECT 1; SELECT 2'));
    const select = db.prepare("SELECT ?, :a, '?', ?, ?");
    see(() => String(select), () => String(select.bind(1, 'it\'s', Buffer.from([1]), {a: null})), () => db.close() && String(select));
});

same('forms of rows', (db, see) => {
    db.exec('CREATE VIEW adults AS SELECT name AS who, age + 1 AS next FROM users');
    const join = db.prepare('SELECT u.id, p.id, u.name AS who, title, 1 + 1, 9007199254740993 big FROM users u JOIN posts p ON author = u.id ORDER BY 2');
    see(() => join.pluck().all(), () => join.raw().get(), () => join.pluck(false).all(), () => join.expand().all(),
        () => [...join.iterate()], () => join.expand(false).get(), () => join.raw(1), () => join.safeIntegers().get(),
        () => join.safeIntegers(false).get(), () => join.columns(), () => db.prepare('SELECT * FROM adults').columns(),
        () => db.prepare('PRAGMA user_version').columns(), () => db.prepare('SELECT * FROM posts').columns(),
        () => db.prepare('UPDATE OR ABORT main."users" SET age = 1 RETURNING name, age + 1 next; -- a').columns(),
        () => db.prepare('/* é FROM x */ with w AS (SELECT 1 FROM posts) delete FROM [users] WHERE \'RETURNING\' = 0 returning age').columns(),
        () => db.prepare("INSERT INTO users(name) VALUES ('a') RETURNING id, 1").expand().get(),
        () => db.defaultSafeIntegers().prepare("INSERT INTO users(name) VALUES ('b')").run(), () => db.pragma('user_version'));
});

same('iterators', (db, see) => {
    const select = db.prepare('SELECT id FROM users ORDER BY id'), remove = db.prepare('DELETE FROM posts'), rows = select.iterate();
    see(() => select.busy, () => rows.statement === select, () => rows.next(), () => select.get(), () => select.raw(),
        () => db.prepare(select.source).all(), () => remove.run(), () => db.exec(''), () => db.pragma('user_version'), () => db.close(),
        () => db.function('f', () => 1), () => db.transaction(() => {})(), () => db.unsafeMode() && remove.run(), () => rows.next(),
        () => rows.return(), () => rows.next(), () => select.busy, () => select.all());
    const failing = db.prepare("SELECT json(iif(id = 2, '{', id)) FROM users ORDER BY id").iterate();
    see(() => failing.next(), () => failing.next(), () => failing.next());
});

same('errors', (db, see, {SqliteError}) => {
    db.exec(`CREATE TRIGGER never BEFORE DELETE ON posts BEGIN SELECT raise(ABORT, 'no'); END;
        CREATE TABLE pairs(a TEXT, b TEXT, PRIMARY KEY(a, b)); INSERT INTO pairs VALUES ('a', 'b');
        CREATE TABLE strict(a INT) STRICT`);
    for (const source of ["INSERT INTO users(id, name) VALUES (1, 'a')", "INSERT INTO users(name) VALUES ('Ada')",
        'INSERT INTO users(name) VALUES (NULL)', 'UPDATE users SET age = -1', 'INSERT INTO posts(author) VALUES (9)',
        'DELETE FROM users', 'DELETE FROM posts', "INSERT INTO pairs VALUES ('a', 'b')", "INSERT INTO strict VALUES ('a')",
        "INSERT INTO users(id, name) VALUES ('a', 'a')", 'CREATE TABLE users(a)', 'SELECT abs(-9223372036854775807 - 1)', 'ROLLBACK'])
        see(() => [source, db.prepare(source).run()], () => [source, db.exec(source).open]);
    const error = new SqliteError('a', 'B');
    see(() => [error instanceof Error, String(error), {...error}], () => new SqliteError('a'),
        () => db.exec('DELETE FROM pairs; SELEC'), () => db.prepare('SELECT * FROM pairs').all(), () => db.exec(1));
});

same('transactions', (db, see, Database) => {
    const insert = db.prepare('INSERT INTO users(name) VALUES (?)');
    const add = db.transaction(function (...added) {
        added.forEach((name) => insert.run(name));
        return [this?.tag, db.inTransaction];
    });
    const outer = db.transaction(() => see(() => add('c'), () => add('d', 'Ada'), () => add.immediate('e')));
    see(() => add.call({tag: 1}, 'a'), () => add.exclusive('b', 'Ada'), () => outer.deferred(), () => names(db),
        () => [add.default === add, add.immediate.exclusive === add.exclusive, add.database === db], () => db.transaction(1),
        () => db.transaction(async () => insert.run('f'))(), () => db.inTransaction,
        () => db.transaction(() => db.exec("INSERT OR ROLLBACK INTO users(name) VALUES ('g'), ('Ada')"))(), () => names(db));
    db.exec('CREATE TABLE later(u REFERENCES users DEFERRABLE INITIALLY DEFERRED)');
    see(() => db.transaction(() => db.exec('INSERT INTO later VALUES (99)'))(), () => db.inTransaction);
    db.pragma('journal_mode = WAL');
    const other = new Database(db.name, {timeout: 20});
    db.transaction(() => see(() => insert.run('h').changes, () => names(other), () => other.exec('DELETE FROM posts')))();
    other.exec('BEGIN; SELECT * FROM users');
    see(() => insert.run('i').changes, () => names(other), () => other.exec('DELETE FROM posts'));
    other.close();
});

same('pragmas', (db, see) => {
    for (const source of ['journal_mode = WAL', 'foreign_keys', 'foreign_keys = OFF', 'foreign_keys', 'user_version = 7', 'user_version',
        'busy_timeout', 'busy_timeout = 9', 'synchronous = NORMAL', 'synchronous', 'foreign_key_list(posts)'])
        see(() => [source, db.pragma(source), db.pragma(source, {simple: true})]);
    const on = db.prepare('PRAGMA foreign_keys = ON');
    see(() => db.pragma(1), () => db.pragma('a', 1), () => db.pragma('a', {simple: 1}), () => on.reader,
        () => db.pragma('foreign_keys = 0') && on.run() && db.pragma('foreign_keys'), () => db.prepare('PRAGMA journal_mode = WAL').get());
});

same('the option sqliteDefaults', (other, see, Database) => {
    const db = new Database(`${other.name} defaults`, {sqliteDefaults: true});
    db.exec("PRAGMA journal_mode = WAL; CREATE TABLE t(n INTEGER); INSERT INTO t VALUES ('seven')");
    see(() => db.prepare('SELECT n FROM t').all(), () => db.pragma('synchronous'), () => db.pragma('integrity_check'),
        () => db.pragma('synchronous = FULL') && db.pragma('synchronous'));
    db.close();
});

same('functions', (db, see) => {
    const value = (source, ...given) => db.prepare(`SELECT ${source}`).pluck().get(...given);
    let result;
    db.function('result', () => result).function('kinds', {varargs: true}, (...all) => all.map((each) => typeof each).join())
        .function('exact', {safeIntegers: true, deterministic: true}, (a) => a + 1n).function('echo', (a) => a)
        .function('hidden', {directOnly: true}, () => 1).function('call', () => result());
    for (result of [1, 2n, 2n ** 64n, 'é', Buffer.from([1]), Buffer.alloc(0), '', null, undefined, true, {}])
        see(() => value('result()'), () => value('typeof(result())'));
    see(() => value("kinds(1, 1.5, 'a', x'', NULL)"), () => value('exact(1)'), () => value('echo(1, 2)'), () => value("echo(x'01')"),
        () => db.exec('CREATE VIEW v AS SELECT hidden()') && value('* FROM v'), () => db.function('echo', (a) => -a) && value('echo(1)'),
        () => db.prepare('UPDATE users SET age = -echo(id) WHERE echo(id) < -1 RETURNING echo(age)').all(),
        () => db.function('', () => 1), () => db.function('a'), () => db.function(1, () => 1), () => db.function('a', {varargs: 1}, () => 1));
    const select = db.prepare('SELECT 1'), rows = db.prepare('SELECT call() FROM users').iterate();
    result = () => rows.return();
    see(() => rows.next());
    for (result of [() => db.close(), () => select.get(), () => db.exec(''), () => db.prepare('SELECT 1'), () => select.pluck(),
        () => db.function('call', () => 1), () => Number(db.inTransaction), () => { throw new SyntaxError('mine'); }])
        see(() => value('call()'), () => db.exec('UPDATE posts SET score = iif(id = 3, call(), 7)') && 0, () => value('sum(score) FROM posts'));
});

same('aggregates', (db, see) => {
    const column = (source) => db.prepare(`SELECT ${source}`).pluck().all();
    db.aggregate('total2', {start: 0, step: (sum, a) => sum + a, inverse: (sum, a) => sum - a})
        .aggregate('list', {start: () => [], step: (list, a) => void list.push(a), result: (list) => list.join()})
        .aggregate('last', {varargs: true, step: (_, ...all) => all.length}).aggregate('odd', {start: {}, step: () => {}})
        .aggregate('fails', {step: (_, a) => { if (a > 1) throw new RangeError('mine'); }});
    see(() => column('total2(id) FROM users'), () => column('list(id) FROM posts GROUP BY author'), () => column('list(id) FROM posts WHERE 0'),
        () => column('total2(id) OVER (ORDER BY id ROWS 1 PRECEDING) FROM users'), () => column('list(id) OVER () FROM users'),
        () => column('last(1, 2) FROM users'), () => column('last() FROM users WHERE 0'), () => column('odd()'),
        () => column('list(id), fails(id) FROM users'), () => db.prepare('SELECT total2(id) OVER (ORDER BY id) FROM users').get(),
        () => db.aggregate('a', {}), () => db.aggregate('a'), () => db.aggregate('a', {step: () => 1, result: 1}));
});

same('verbose', (_, see, Database) => {
    const lines = [], db = new Database('', {verbose: (line) => lines.push(line)});
    db.exec('CREATE TABLE t(a); SELECT 1');
    db.transaction(() => db.prepare("SELECT ?, :a, '?', ?, ?, :a, ?").get(1, 'it\'s', Buffer.from([1]), 'x'.repeat(40), {a: null}))();
    db.prepare('/* é? */ SELECT :é [:é], ? -- ?').get(1, {é: 'ü'});
    see(() => [...db.prepare('SELECT ?').iterate(2n)], () => lines);
    db.close();
});

test('what kiln lacks is refused by name', async () => {
    const db = new Kiln();
    for (const name of ['serialize', 'table', 'loadExtension'])
        assert.throws(() => db[name]('a'), new RegExp(`does not support ${name}`));
    await assert.rejects(db.backup('a'), /does not support backup/);
    assert.throws(() => new Kiln(Buffer.alloc(0)), /serialized/);
    assert.throws(() => new Kiln(3, {journalFd: 4}), /file descriptor/);
    assert.throws(() => new Kiln('file:a?mode=ro'), /URI/);
    assert.throws(() => new Kiln('', {nativeBinding: 'a'}), /nativeBinding/);
    writeFileSync(pathOf('file'), '');
    assert.throws(() => new Kiln(pathOf('file')), {code: 'SQLITE_NOTADB', message: /directory/});
    db.close();
});

test('an ES module imports SqliteError by name', async () => {
    const {default: Database, SqliteError} = await import(require.resolve('kiln/better-sqlite3'));
    assert.deepEqual([Database, SqliteError], [Kiln, Kiln.SqliteError]);
});

test('an ATTACH sees the locks of the real better-sqlite3, and keeps them', () => {
    for (const mode of ['delete', 'wal']) {
        const path = pathOf(`attached ${mode}`), own = new Peer(path, {timeout: 0});
        const attached = () => new Kiln(':memory:', {timeout: 0}).exec(`ATTACH '${path}' AS app`);
        own.exec(`PRAGMA journal_mode = ${mode}; CREATE TABLE t(n); BEGIN; INSERT INTO t VALUES (1)`);
        for (let round = 0; round < 2; round++) {
            const db = attached();
            assert.throws(() => db.exec('INSERT INTO app.t VALUES (2)'), {code: 'SQLITE_BUSY'});
            db.close();
        }
        own.exec('COMMIT; INSERT INTO t VALUES (3)');
        const db = attached();
        assert.deepEqual(db.prepare('SELECT n FROM app.t').pluck().all(), [1, 3]);
        db.close();
        own.close();
    }
});

test('the option kiln has the options of open', () => {
    const secret = {key: Buffer.alloc(32, 1)};
    new Kiln(pathOf('sealed'), {kiln: {secret}}).exec(SCHEMA).close();
    assert.throws(() => new Kiln(pathOf('sealed')), {code: 'SQLITE_CANTOPEN'});
    const db = new Kiln(pathOf('sealed'), {kiln: {secret}});
    assert.equal(names(db).length, 3);
    db.close();
});
