// SPDX-License-Identifier: Apache-2.0
// kiln for Node: databases and transactions.  The guide and the numbered rules are in README.md,
// the contracts in kiln.d.ts.
'use strict';

const {isPromise} = require('node:util').types;
const {isMainThread} = require('node:worker_threads');
const {c, K, Memory, KilnError, scope, textAt, check, found, integer, known, checkedName} =
    require('./kiln_native.js');
const {addon, LOOKUPS} = require('./kiln_addon.js');
const {bindThread} = require('./kiln_exit.js');
const {Connection, poolIsFull, deadlineOf, FOREVER} = require('./kiln_connection.js');
const {waitForCommit} = require('./kiln_commit_wait.js');
const {ClusterNode} = require('./kiln_cluster.js');
const {runScope, runAsyncScope, enclosingTransaction, guardNesting} = require('./kiln_nesting.js');
const {Collection} = require('./kiln_collections.js');
const {feedLimits} = require('./kiln_feed.js');
const {measure} = require('./kiln_compression.js');
const {Container, Index, defineFields} = require('./kiln_records.js');
const {sqlSettings, sqlAll, sqlEach, sqlReadAsync, sqlWriteAsync} = require('./kiln_sql.js');
const {plainParameters} = require('./kiln_sql_shared.js');
const {SqlText} = require('./kiln_sql_text.js');
const {movesToMain} = require('./kiln_sql_state.js');
const {nativeSecret} = require('./kiln_secret.js');
const {Statement} = require('./kiln_statement.js');
const {KeyFormat, integersOf} = require('./kiln_values.js');
const {Batch, Client} = require('./kiln_client.js');

const OPEN_FLAGS = {
    create: K.CREATE, exclusive: K.EXCLUSIVE, readOnly: K.OPEN_READONLY, secondary: K.SECONDARY,
    memory: K.MEMORY, shared: K.SHARED,
};
const OPEN_NUMBERS = {
    pageBytes: 'page_bytes', cacheBytes: 'cache_bytes', lazyMs: 'lazy_ms', waitMs: 'wait_ms',
    checkpointMs: 'checkpoint_ms', recoveryMs: 'recovery_ms', memoryBytesMax: 'memory_bytes_max',
    mergeThreads: 'merge_threads',
};
const DURABILITIES = new Map([[undefined, 0], ['full', K.FULL], ['os', K.OS], ['lazy', K.LAZY]]);
const SHAPE = ['arrays', 'microseconds'];
const CONTAINER_OPTIONS = ['create', ...SHAPE];
const NO_OPTIONS = Object.freeze({}); // the default of the calls for which checking it would count
const WAIT_MS = 100; // for an index; then other long calls get their turn

function durabilityOf(name) {
    if (!DURABILITIES.has(name))
        throw new TypeError(`unknown durability ${name}; use full, os or lazy`);
    return DURABILITIES.get(name);
}

// The native side of a transaction, with the cursors that end with it (rule 1).
class Session {
    #address;
    #isQueued = false; // its concurrent commit waits for the Turn
    #owned; // a Set, from the first cursor on
    parked; // these three are for kiln_sql_pool.js
    failure;
    checkedWrites = 0;
    // Of a concurrent transaction.  verify() is called once it has the Turn: see guardNesting.
    /** @type {{timeoutMs: number, verify: () => void, hasLost: boolean, commit?: Promise<any>} | undefined} */
    attempt;

    constructor(connection, address, kind, scoped) {
        this.#address = address;
        this.connection = connection;
        this.locks = kind === K.WRITE; // it has the connection's Turn
        this.writes = this.locks || kind === K.CONCURRENT;
        this.scoped = scoped; // a function of the binding will end it
        connection.sessions.add(this);
    }

    get isOpen() {
        return this.#address !== 0 && !this.#isQueued;
    }

    handle() {
        if (!this.isOpen)
            throw new KilnError(K.STATE, 'the transaction has ended');
        this.parked?.unpark();
        if (this.failure !== undefined)
            throw this.failure;
        return this.#address;
    }

    own(address, free) {
        const owned = {
            handle: () => this.handle() && address,
            close: () => this.#owned.delete(owned) && free(address),
        };
        (this.#owned ??= new Set()).add(owned);
        return owned;
    }

    // Ends it here, and hands the kiln_txn to a function that ends it in the library.
    end(finish) {
        const address = this.#address;
        this.parked?.unpark();
        this.#owned?.forEach((owned) => owned.close());
        this.#address = 0;
        this.connection.sessions.delete(this);
        try {
            return finish(address);
        } finally {
            if (this.locks)
                this.connection.writer.give();
        }
    }

    #commitWith(commit) {
        try {
            this.handle();
        } catch (error) {
            this.abort();
            throw error;
        }
        return this.end(commit);
    }

    commit() {
        if (this.attempt && this.isOpen)
            throw new KilnError(K.STATE, 'a concurrent transaction commits with commitAsync');
        this.#commitWith((address) => this.connection.commit(address, this));
    }

    async commitAsync() {
        const {connection, attempt} = this;
        if (!attempt)
            return this.#commitWith((address) => connection.commitAsync(address, this));
        if (!this.isOpen)
            this.handle();
        try {
            attempt.commit = this.#startConcurrent(attempt).then(({durable}) => durable);
            return await attempt.commit;
        } catch (error) {
            attempt.hasLost ||= error.status === K.CONFLICT;
            throw error;
        } finally {
            attempt.commit = undefined;
        }
    }

    async #startConcurrent({verify, timeoutMs}) {
        const {connection} = this;
        let admission;
        this.#isQueued = true;
        await connection.writer.take(); // rule 3
        try {
            verify();
            admission = await connection.admitCommit(timeoutMs);
            this.#isQueued = false;
            return await this.#commitWith((address) => connection.commitConcurrent(address, this));
        } finally {
            this.abort();
            admission?.give();
            connection.writer.give();
        }
    }

    rollback(offload) {
        return this.end((address) => this.connection.runNow(offload, null, c.txn_rollback, address));
    }

    abort() {
        if (this.#address !== 0)
            this.end(addon.abort);
    }
}

// What the program's objects hold of a transaction: while one of them lives, it is not collected.
class Access {
    constructor(database, session) {
        this.database = database;
        this.session = session;
        this.writes = session.writes;
        this.int = session.connection.int;
    }

    handle() {
        return this.session.handle();
    }

    own(address, free) {
        return this.session.own(address, free);
    }

    // The number of a collection, a container or an index.
    lookUp(lookup, name) {
        return addon.lookUp(this.handle(), lookup, checkedName(name));
    }
}

const forgottenTransactions = new FinalizationRegistry((session) => session.abort());
const forgottenDatabases = new FinalizationRegistry(async (connection) => {
    connection.abortAll();
    await Promise.allSettled(connection.pending);
    connection.closeUnasked();
});

// The result of a function that must be done when it returns.
function synchronous(result, instead) {
    if (typeof result?.then === 'function') {
        if (isPromise(result))
            result.catch(() => {}); // It will find its transaction ended, which is told here.
        throw new TypeError(`the callback returned a promise; ${instead}`);
    }
    return result;
}

// It gives the result of a VACUUM, which has no columns and no rows.
const AFTER_VACUUM = 'PRAGMA shrink_memory';

const sqlRequest = (connection, text, parameters, options, ...others) =>
    [text instanceof SqlText ? text : new SqlText(text), plainParameters(parameters), sqlSettings(connection, options, ...others)];

let accessOf; // of a Transaction

class Transaction {
    #access;
    #session;

    static {
        accessOf = (txn) => txn?.#access;
    }

    constructor(access) {
        this.#access = access;
        this.#session = access.session;
    }

    get isOpen() {
        return this.#session.isOpen;
    }

    get id() {
        return c.txn_id(this.#session.handle());
    }

    get token() {
        return this.#session.token;
    }

    commit() {
        this.#session.commit();
    }

    commitAsync() {
        return this.#session.commitAsync();
    }

    // Throws if a writer has read a commit that then fails.
    abort() {
        if (this.#session.isOpen && this.#session.writes)
            this.#session.rollback(false);
        else
            this.#session.abort();
    }

    savepoint(work) {
        check(c.savepoint(this.#session.handle()));
        let result;
        try {
            result = synchronous(work(this), 'a savepoint must be synchronous');
        } catch (error) {
            if (this.isOpen)
                check(c.savepoint_rollback(this.#session.handle()));
            throw error;
        }
        if (this.isOpen)
            check(c.savepoint_release(this.#session.handle()));
        return result;
    }

    sql(text, parameters = [], options = {}) {
        const request = sqlRequest(this.#session.connection, text, parameters, options);
        const run = () => sqlAll(this.#access, ...request);
        if (!this.#session.writes || !request[0].mayWrite)
            return run();
        return request[0].isSingle ? run() : this.savepoint(run); // one statement is atomic
    }

    // A writer fetches all rows first, because the program may write between them.
    sqlRows(text, parameters = [], options = {}) {
        return this.#session.writes ? this.sql(text, parameters, options).values()
            : this.#sqlEach(text, parameters, options);
    }

    *#sqlEach(...request) {
        yield* sqlEach(this.#access, ...sqlRequest(this.#session.connection, ...request));
    }

    prepare(text, options = {}) {
        return new Statement({current: () => this.#access}, this.#session.connection, text, options);
    }

    collection(name, options = NO_OPTIONS) {
        const create = options !== NO_OPTIONS && known(options, ['create']).create;
        const lookup = create ? LOOKUPS.COLLECTION_CREATE : LOOKUPS.COLLECTION_FIND;
        return new Collection(this.#access, this.#access.lookUp(lookup, name));
    }

    collections() {
        return scope((memory) => {
            const name = memory.block(K.COLLECTION_NAME_MAX + 1), last = memory.word(), names = [];
            while (found(c.coll_next(this.#session.handle(), last.read('u32'), name.address,
                name.size, last.address)))
                names.push(textAt(name.address));
            return names.filter((each) => each !== 'kiln.loads'); // the command's progress
        });
    }

    compression(options) {
        return measure((...parameters) => c.coll_compression(this.#session.handle(), 0, ...parameters), options);
    }

    acceptClock() {
        check(c.expiry_accept_clock(this.#session.handle()));
    }

    feedKeep(limits) {
        const numbers = feedLimits(limits);
        check(c.feed_keep(this.#session.handle(), ...numbers));
    }

    defineFields(types) {
        defineFields(this.#access, 0, types);
    }

    container(name, options = NO_OPTIONS) {
        const create = options !== NO_OPTIONS && known(options, CONTAINER_OPTIONS).create;
        const number = this.#access.lookUp(create ? LOOKUPS.CONTAINER_CREATE : LOOKUPS.CONTAINER_FIND, name);
        return new Container(this.#access, number, options);
    }

    index(name, options = {}) {
        const number = this.#access.lookUp(LOOKUPS.INDEX_FIND, name);
        return new Index(this.#access, number, known(options, SHAPE));
    }

    flushRecords() {
        check(c.records_flush(this.#session.handle()));
    }
}

function nativeOptions(memory, options) {
    known(options, [...Object.keys(OPEN_FLAGS), ...Object.keys(OPEN_NUMBERS), 'durability',
        'rflDir', 'integers', 'secret']);
    integersOf(options.integers);
    const values = {flags: 0, durability: durabilityOf(options.durability)};
    for (const [name, flag] of Object.entries(OPEN_FLAGS))
        values.flags |= options[name] ? flag : 0;
    for (const [name, member] of Object.entries(OPEN_NUMBERS))
        values[member] = integer(options[name] ?? 0, name);
    if (options.rflDir !== undefined)
        values.rfl_dir = memory.name(options.rflDir, 'a path');
    values.secret = nativeSecret(memory, options.secret);
    return memory.sized('kiln_options', values);
}

function openNative(memory, path, options) {
    const native = nativeOptions(memory, options), db = memory.word();
    bindThread();
    check(c.open(memory.name(path, 'a path'), native.address, db.address));
    return db.read('ptr');
}

const READER = {durability: 0, timeoutMs: FOREVER};

function readerOf(options) {
    return options !== NO_OPTIONS && known(options, ['stale']).stale ? K.READ_STALE : K.READ;
}

function writerOf(options) {
    const {durability, timeoutMs} = known(options, ['durability', 'timeoutMs']);
    return {
        durability: durabilityOf(durability),
        timeoutMs: Math.min(Number(integer(timeoutMs ?? FOREVER, 'timeoutMs')), FOREVER),
    };
}

// The options of the writer for SQL, whose `timeoutMs` of 0 is no limit.
const sqlWriterOf = (options) => Number(options?.timeoutMs) > 0 ? {timeoutMs: options.timeoutMs} : {};

class Database {
    #connection;

    static connectionOf = (database) => database.#connection;

    constructor(connection) {
        this.#connection = connection;
        forgottenDatabases.register(this, this.#connection);
    }

    close() {
        this.#connection.close();
    }

    closeAsync() {
        return this.#connection.closeAsync();
    }

    // A transaction that no scope ends is left to the garbage collector at the latest.
    #adopt(address, kind, scoped) {
        const access = new Access(this, new Session(this.#connection, address, kind, scoped));
        if (!scoped)
            forgottenTransactions.register(access, access.session);
        return new Transaction(access);
    }

    #begin(kind, scoped, {durability, timeoutMs} = READER) {
        const {writer} = this.#connection, writes = kind === K.WRITE;
        const db = this.#connection.handle();
        if (writes && !scoped && this.#connection.closers !== 0)
            throw new KilnError(K.STATE, 'the database is being closed');
        if (writes)
            this.#connection.finishWriter?.();
        if (writes && writer.free === 0)
            throw new KilnError(K.STATE, 'another write transaction is open; use writeAsync');
        const address = addon.begin(db, kind, durability, timeoutMs);
        if (writes)
            writer.take();
        return this.#adopt(address, kind, scoped);
    }

    // Rule 3.
    async #beginWriteAsync({durability, timeoutMs}) {
        const deadline = deadlineOf(timeoutMs);
        const connection = this.#connection, memory = new Memory(64), txn = memory.word();
        const options = memory.sized('kiln_txn_options', {kind: K.WRITE, durability});
        await connection.writer.take();
        try {
            const waiting = connection.beginWrite(memory, options, txn, deadline);
            if (waiting)
                await waiting;
        } catch (error) {
            connection.writer.give();
            throw error;
        }
        return this.#adopt(txn.read('ptr'), K.WRITE, true);
    }

    #scope(txn, queued = false) {
        return {connection: this.#connection, txn, queued};
    }

    beginRead(options = NO_OPTIONS) {
        return this.#begin(readerOf(options), false);
    }

    beginWrite(options = {}) {
        return this.#begin(K.WRITE, false, writerOf(options));
    }

    read(work, options = NO_OPTIONS) {
        const txn = this.#begin(readerOf(options), true);
        try {
            return synchronous(runScope(this.#scope(txn), work), 'use readAsync');
        } finally {
            txn.abort();
        }
    }

    async readAsync(work, options = {}) {
        const {stale, linearizable, after, timeoutMs} =
            known(options, ['stale', 'linearizable', 'after', 'timeoutMs']);
        if (linearizable && (stale || after !== undefined))
            throw new TypeError('a linearizable read takes neither stale nor after');
        if (after !== undefined)
            await this.#replica().reach(after, timeoutMs);
        else if (linearizable || (this.#connection.isReplica && !stale))
            await this.#replica().catchUp();
        const txn = this.#begin(K.READ_STALE, true); // a replica has just been brought up to date
        try {
            return await runAsyncScope(this.#scope(txn), work);
        } finally {
            txn.abort();
        }
    }

    write(work, options = {}) {
        const txn = this.#begin(K.WRITE, true, writerOf(options));
        try {
            const result = synchronous(runScope(this.#scope(txn), work), 'use writeAsync');
            if (txn.isOpen)
                txn.commit();
            else
                this.#connection.handle(); // A close has aborted it, which must not pass for done.
            return result;
        } finally {
            txn.abort();
        }
    }

    async #writeLocked(work, writer, verify) {
        const txn = await this.#beginWriteAsync(writer);
        try {
            verify();
            const result = await runAsyncScope(this.#scope(txn, true), work);
            if (txn.isOpen)
                await txn.commitAsync();
            return result;
        } finally {
            if (txn.isOpen) // a rollback may wait as long as a commit
                await accessOf(txn).session.rollback(isMainThread && !poolIsFull());
        }
    }

    writeAsync(work, options = {}) {
        const run = async (verify) => this.#writeLocked(work, writerOf(options), verify);
        return guardNesting(this.#connection, (verify) => this.#connection.track(run(verify)));
    }

    writeConcurrent(work, options = {}) {
        const connection = this.#connection;
        const run = async (verify) => {
            const writer = writerOf(options);
            for (let conflicts = 0; conflicts < K.CONFLICTS_MAX; conflicts++) {
                const txn = this.#begin(K.CONCURRENT, true, writer);
                const {session} = accessOf(txn);
                session.attempt = {timeoutMs: writer.timeoutMs, verify, hasLost: false};
                try {
                    const result = await runAsyncScope(this.#scope(txn), work);
                    await (txn.isOpen ? txn.commitAsync() : session.attempt.commit);
                    return result;
                } catch (error) {
                    if (!session.attempt.hasLost || error?.status !== K.CONFLICT)
                        throw error;
                } finally {
                    session.abort();
                }
            }
            return this.#writeLocked(work, writer, verify);
        };
        return guardNesting(connection, (verify) => connection.track(run(verify)));
    }

    sql(source, parameters = [], options = {}) {
        const text = new SqlText(source);
        if (text.has(K.SQL_IS_VACUUM)) {
            this.write(() => {}, sqlWriterOf(options)); // it throws if this thread has the writer lock
            check(c.vacuum(this.#connection.handle(), 0, 0));
            return this.sql(AFTER_VACUUM, parameters, options);
        }
        const run = (txn) => txn.sql(text, parameters, options);
        if (!text.mayWrite)
            return this.read(run);
        try {
            if (text.isConditional && !this.#connection.sql.isPrivate(text))
                return this.read(run);
        } catch (error) {
            if (error.code !== 'KILN_READONLY')
                throw error;
        }
        return this.write(run, sqlWriterOf(options));
    }

    async sqlAsync(text, parameters = [], options = {}) {
        const connection = this.#connection;
        const request = sqlRequest(connection, text, parameters, options, 'signal');
        const {signal} = options;
        if (request[0].has(K.SQL_IS_VACUUM)) {
            signal?.throwIfAborted();
            await connection.offloadLong(null, c.vacuum, 0, 0);
            return this.sqlAsync(AFTER_VACUUM, parameters, options);
        }
        const writes = request[0].mayWrite;
        const readNow = () => {
            signal?.throwIfAborted();
            return this.read((txn) => sqlAll(accessOf(txn), ...request));
        };
        if (!writes && !connection.sql.needsMain(request[0])) {
            return connection.track(sqlReadAsync(connection, ...request, signal)).catch(
                (error) => movesToMain(request[0], error) ? readNow() : Promise.reject(error));
        }
        if (!writes)
            return readNow();
        try { // sqlReadAsync has no transaction, so the statement would begin a writer of its own
            if (request[0].isConditional && request[0].isSingle && !connection.sql.needsMain(request[0]))
                return readNow();
        } catch (error) {
            if (error.code !== 'KILN_READONLY')
                throw error;
        }
        return this.writeAsync((txn) => {
            signal?.throwIfAborted();
            return sqlWriteAsync(accessOf(txn), ...request);
        }, sqlWriterOf(options));
    }

    prepare(text, options = {}) {
        const connection = this.#connection, writer = sqlWriterOf(options);
        return new Statement({
            current: () => accessOf(enclosingTransaction(connection)),
            transact: (writes, work) => {
                const run = (txn) => work(accessOf(txn));
                return writes ? this.write(run, writer) : this.read(run);
            },
            beginRead: () => accessOf(this.beginRead()),
        }, connection, text, options);
    }

    #replica() {
        if (!this.#connection.isReplica)
            throw new KilnError(K.INVALID, 'the database is not replicated');
        return this.#connection;
    }

    async tookEffect(token, options = {}) {
        return this.#replica().tookEffect(token, known(options, ['timeoutMs']).timeoutMs);
    }

    async waitForCommit(seen, options = {}) {
        await waitForCommit(this.#connection, seen, known(options, ['timeoutMs', 'signal']));
        this.#connection.handle(); // using `this` keeps the database from the garbage collector
    }

    watch(sources, options = {}) {
        return Client.watchAttached(this.#connection, this, sources, options);
    }

    async loadFiles(container, paths, options = {}) {
        const client = new Client(this.#connection, {}, this);
        try {
            return await client.loadFiles(container, paths, options);
        } finally {
            await client.close();
        }
    }

    checkpoint() {
        return this.#connection.offloadLong(null, c.checkpoint);
    }

    settle() {
        return this.#connection.offloadLong(null, c.settle, 0, 0);
    }

    compact() {
        return this.#connection.offloadLong(null, c.compact, 0, 0);
    }

    erase() {
        return this.#connection.offloadLong(null, c.erase, 0, 0);
    }

    // A worker has no thread for this call.  It blocks, once none of its own writers is open.
    async changeSecret(secret) {
        const connection = this.#connection, memory = new Memory();
        try {
            const native = nativeSecret(memory, secret ?? null);
            if (isMainThread)
                return await connection.offloadLong(memory, c.secret_change, native);
            await connection.writer.take();
            try {
                return check(c.secret_change(connection.handle(), native));
            } finally {
                connection.writer.give();
            }
        } finally {
            memory.erase();
        }
    }

    async indexReady(name) {
        const number = this.read((txn) => Index.numberOf(txn.index(name)));
        const connection = this.#connection;
        for (;;) {
            try {
                return await connection.offloadLong(null, c.index_wait, number, WAIT_MS, 0, 0);
            } catch (error) {
                if (error.status !== K.TIMEOUT)
                    throw error;
            }
        }
    }

    async backup(path, options = {}) {
        const {since, compression = 0, threads = 0, bytesPerSecond = 0, urgent = false} =
            known(options, ['since', 'compression', 'threads', 'bytesPerSecond', 'urgent']);
        const memory = new Memory(), info = memory.sized('kiln_backup_info');
        const native = memory.sized('kiln_backup_options', {
            descriptor: -1, path: memory.name(path, 'a path'),
            compression: integer(compression, 'compression'), threads: integer(threads, 'threads'),
            bytes_per_second: integer(bytesPerSecond, 'bytesPerSecond'),
            flags: urgent ? K.BACKUP_URGENT : 0,
        });
        if (since !== undefined) {
            const earlier = memory.sized('kiln_backup_info');
            check(c.backup_info_read(memory.name(since, 'a path'), earlier.address));
            native.set({since: earlier.address});
        }
        await this.#connection.offloadLong(memory, c.backup, native.address, info.address);
        return info.numbers();
    }

    refresh() {
        check(c.refresh(this.#connection.handle()));
    }

    stat() {
        return scope((memory) => {
            const stat = memory.sized('kiln_stat');
            check(c.stat_get(this.#connection.handle(), stat.address));
            return stat.numbers();
        });
    }
}

Transaction.prototype[Symbol.dispose] = Transaction.prototype.abort;
Database.prototype[Symbol.dispose] = Database.prototype.close;

function open(path, options = {}) {
    const address = scope((memory) => openNative(memory, path, options));
    const connection = new Connection(address, integersOf(options.integers));
    const database = new Database(connection);
    if (!(options.memory || options.readOnly || options.secondary))
        connection.joinWriters(path, Boolean(options.shared));
    return database;
}

const openMemory = (options = {}) => open('memory', {...options, memory: true});
const openNode = (path, options) => new ClusterNode(path, options, {Database, nativeOptions});
const version = c.version();

function cacheLimit(bytes) {
    check(c.cache_limit(integer(bytes, 'bytes')));
}

function connect(target, options = {}) {
    if (target instanceof Database)
        return new Client(Database.connectionOf(target), options, target);
    if (typeof target !== 'string')
        throw new TypeError('the target must be an address, a directory or an open Database');
    return new Client(target, options);
}

module.exports = {open, openMemory, openNode, connect, cacheLimit, version, Batch, KeyFormat, KilnError};
