// SPDX-License-Identifier: Apache-2.0
// SQL, through libkiln-sql, which is loaded at its first use.
//
// A statement runs in a session of the library.  A session remembers the columns of the tables, and
// keeps prepared statements compiled, so a connection keeps a few idle ones, and the main session of
// kiln_sql_state.js.  The main session's rows are fetched at once, so only a write of sqlAsync holds
// it between calls.
'use strict';

const {setImmediate: yieldToLoop} = require('node:timers/promises');
const {isMainThread} = require('node:worker_threads');
const {c, K, Block, Memory, KilnError, scope, copyOf, textAt, check, integer, known, declareSql} =
    require('./kiln_native.js');
const {structs} = require('./kiln_abi.js');
const {commitMustBlock} = require('./kiln_connection.js');
const {integersOf} = require('./kiln_values.js');
const {namedValue, parameterCopy, parameterItem, distinctNames, sqlResult} =
    require('./kiln_sql_shared.js');
const {effectsOf, movesToMain, setsSomething} = require('./kiln_sql_state.js');

const POOLED = 1 << 24; // sql/sql_pooled.h
const IDLE_SESSIONS_MAX = 4;
const COMPILED_MAX = 1024; // statements in one session; the least recently used one is freed
const INTERRUPT_MS = 10; // it is repeated, because it does not affect a run that starts later
const STEPPING = 1; // kiln_sql_step replaces this with an address or NULL as its last action
const DATUM_BYTES = structs.kiln_datum.bytes, VALUE_AT = structs.kiln_datum.members.integer.offset;

function sqlWrites(text) {
    declareSql();
    return scope((memory) => c.sql_text_writes(memory.name(text, 'the SQL')) !== 0);
}

// CREATE and DROP with IF need no writer lock if they have nothing to do, so a reader tries them
// first.  A failed attempt must leave the session unchanged.
function sqlIsConditional(text) {
    const start = /^(?:\s|--.*\n|\/\*(?:[^*]|\*(?!\/))*\*\/|PRAGMA\s[^;]*;)*/i.exec(text)[0];
    return /^(?:CREATE|DROP)\s+(?:UNIQUE\s+)?\w+\s+IF\s/i.test(text.slice(start.length)) &&
        !/\b(?:TEMP|TEMPORARY|ATTACH|DETACH)\b/i.test(text);
}

function sqlSettings(connection, options, ...others) {
    const {timeoutMs, integers} = known(options, ['timeoutMs', 'integers', ...others]);
    declareSql();
    return {
        timeoutMs: integer(timeoutMs ?? 0, 'timeoutMs'), int: integersOf(integers, connection.int),
    };
}

function datumArray(memory, values) {
    const array = memory.array('kiln_datum', values.length);
    values.forEach((value, i) => {
        const what = `parameter ${i + 1}`, at = i * DATUM_BYTES + VALUE_AT;
        const item = parameterItem(memory, parameterCopy(value, what), what);
        array.set({type: item.type, size: item['data.size'] ?? 0}, i);
        if (item.type === K.DOUBLE)
            array.write('f64', item.real, at);
        else
            array.write('i64', item.integer ?? item['data.data'] ?? 0, at);
    });
    return array;
}

function valueAt(data, i, int) {
    const type = data.get('type', i), at = i * DATUM_BYTES + VALUE_AT;
    if (type === K.INT)
        return int(data.read('i64', at));
    if (type !== K.TEXT && type !== K.BYTES)
        return type === 0 ? null : data.read('f64', at);
    const bytes = copyOf(data.read('ptr', at), data.get('size', i));
    return type === K.TEXT ? bytes.toString() : bytes;
}

// The statements of a text.  Only one without parameters may have several.
function statementsOf(text, mayBeSeveral) {
    const statements = scope((memory) => {
        const used = memory.word(), list = [];
        let at = memory.name(text.source);
        for (; c.sql_classify(at, used.address) !== K.SQL_EMPTY; at += used.read('u64'))
            list.push(copyOf(at, used.read('u64')).toString());
        return list;
    });
    if (statements.length === 0 || (statements.length > 1 && !mayBeSeveral))
        throw new KilnError(K.INVALID, 'the text must be one statement');
    return statements;
}

const sqlIsSingle = (text) => statementsOf(text, true).length === 1;

// The run of a text, and the session that it has borrowed.
class Run {
    #connection;
    #settings;
    #session;
    #statement = 0;
    #source;
    #columns;
    done = false;

    constructor(connection, settings, isMain = false) {
        const state = connection.sql;
        this.#connection = connection;
        this.#settings = settings;
        if (isMain && state.main?.isTaken)
            connection.finishWriter?.();
        const session = (isMain ? state.main : state.idle.pop()) ?? this.#open(isMain ? 0 : POOLED);
        if (session.isTaken)
            throw new KilnError(K.STATE, 'cannot run this SQL from inside another statement');
        if (isMain)
            state.main = session;
        this.#session = session;
        session.isTaken = true;
        if (session.timeoutMs !== settings.timeoutMs)
            c.sql_time_limit(session.address, session.timeoutMs = settings.timeoutMs);
    }

    #open(flags) {
        return scope((memory) => {
            const options = memory.sized('kiln_sql_options', {flags: K.SQL_SQLITE_TYPES | flags});
            const out = memory.word(), own = new Memory(64);
            this.#check(c.sql_open(this.#connection.handle(), options.address, out.address));
            const address = out.read('ptr');
            return {
                address, timeoutMs: 0, isTaken: false, settings: new Map(), compiled: new Map(),
                close: () => c.sql_close(address), memory: own, rows: own.array('kiln_rows', 1), row: own.word(),
            };
        });
    }

    #exec(source) {
        return scope((memory) => c.sql_exec(this.#session.address, memory.name(source)));
    }

    #check(status) {
        if (status !== K.OK)
            throw new KilnError(status, textAt(c.sql_error(this.#session?.address ?? 0)));
    }

    // Without a transaction, each statement has one of its own.
    join(txn) {
        const session = this.#session, wanted = this.#connection.sql.settings;
        if (txn !== undefined)
            this.#check(c.sql_use(session.address, txn));
        if (session.settings === wanted)
            return;
        for (const [name, setting] of wanted) {
            const status = session.settings.get(name) === setting ? K.OK : this.#exec(setting.source);
            if (status !== K.INVALID) // a pragma that only an attached file has
                this.#check(status);
        }
        session.settings = wanted;
    }

    // Leaves a writer, which checks the deferred foreign keys.
    leave() {
        this.#release();
        this.#check(c.sql_use(this.#session.address, 0));
    }

    // One statement of the text has succeeded.
    note(text, source = this.#source) {
        if (this.#session === this.#connection.sql.main && effectsOf(text).settings.length > 0)
            this.#connection.sql.note(source);
    }

    learnNames() {
        const rows = [];
        this.#release();
        this.#settings = {int: Number};
        this.prepare('PRAGMA table_list');
        while (!this.done)
            rows.push(...this.next());
        this.#connection.sql.setNames(rows);
    }

    // A kept statement leaves the session's map while it runs, and returns as the newest.
    prepare(source) {
        const {address, compiled} = this.#session, {keep} = this.#settings;
        this.#release();
        this.#source = source;
        this.#statement = (keep && compiled.get(source)) || scope((memory) => {
            const bytes = memory.bytes(source), out = memory.word();
            this.#check(c.sql_prepare(address, bytes.address, bytes.size, 0, out.address));
            return out.read('ptr');
        });
        if (keep)
            compiled.delete(source);
        this.#columns = undefined;
        this.done = false;
    }

    #release() {
        const {compiled} = this.#session, statement = this.#statement;
        this.#statement = 0;
        if (statement === 0)
            return;
        if (!this.#settings.keep || c.sql_reset(statement) !== K.OK) {
            c.sql_finalize(statement);
        } else if (compiled.set(this.#source, statement).size > COMPILED_MAX) {
            const [[source, oldest]] = compiled;
            compiled.delete(source);
            c.sql_finalize(oldest);
        }
    }

    bind(parameters) {
        const values = Array.isArray(parameters) ? parameters : this.#named(parameters);
        scope((memory) => this.#check(
            c.sql_start(this.#statement, datumArray(memory, values).address, values.length)));
    }

    #named(parameters) {
        return Array.from({length: c.sql_parameter_count(this.#statement)}, (_, i) => {
            const address = c.sql_parameter_name(this.#statement, i);
            return namedValue(parameters, address === 0 ? '?' : textAt(address));
        });
    }

    // Runs all statements except the last, and starts that.
    start(text, parameters, mayBeSeveral) {
        const statements = this.#settings.keep ? [text.source] : statementsOf(text, mayBeSeveral);
        const last = statements.pop();
        for (const source of statements) {
            this.#check(this.#exec(source));
            this.note(text, source);
        }
        this.prepare(last);
        this.bind(parameters);
    }

    // The `count` rows at `address`, which the library has just returned with this status.
    #rows(status, address, count) {
        if (status !== K.NOTFOUND)
            this.#check(status);
        this.done = status === K.NOTFOUND;
        const columns = this.#columns ??= distinctNames(Array.from(
            {length: c.sql_column_count(this.#statement)},
            (_, i) => textAt(c.sql_column_name(this.#statement, i))));
        const buffer = copyOf(address, count * columns.length * DATUM_BYTES), {int} = this.#settings;
        const data = new Block({buffer, address: 0}, 0, buffer.length, structs.kiln_datum);
        return Array.from({length: count}, (_, row) => Object.fromEntries(
            columns.map((name, i) => [name, valueAt(data, row * columns.length + i, int)])));
    }

    #batch(status) {
        const {rows} = this.#session, batch = this.#rows(status, rows.get('values'), rows.get('count'));
        this.done ||= rows.get('last') !== 0;
        return batch;
    }

    next(rowsMax = 0) {
        return this.#batch(c.sql_next(this.#statement, rowsMax, this.#session.rows.address));
    }

    // A worker cannot use the pool (kiln_exit.js), so it only yields between batches.
    async nextAsync() {
        if (!isMainThread)
            return yieldToLoop().then(() => this.next());
        const {memory, rows} = this.#session;
        const work = () =>
            this.#connection.offload(memory, c.sql_next, this.#statement, 0, rows.address);
        return this.#batch(await statusOf(() => this.#connection.long(work)));
    }

    // A statement makes all its changes in its first step.  Like a commit, that step holds the writer
    // lock, so it cannot wait for a free thread (rule 4).  Returns nothing if the run was closed.
    async firstAsync() {
        const {memory, row} = this.#session, offload = isMainThread && !commitMustBlock();
        row.write('ptr', STEPPING);
        const status = await statusOf(() =>
            this.#connection.runNow(offload, memory, c.sql_step, this.#statement, row.address));
        if (this.#statement === 0)
            return undefined;
        return this.#rows(status, row.read('ptr'), Number(status === K.OK));
    }

    interrupt() {
        c.sql_interrupt(this.#session.address);
    }

    result(text, rows) {
        const changes = c.sql_changes(this.#statement);
        return sqlResult(rows, text, this.#settings.int, {
            columns: this.#columns, changes, lastId: changes && c.sql_last_id(this.#session.address),
        });
    }

    close() {
        const session = this.#session, state = this.#connection.sql, {idle} = state;
        while (session.row.read('ptr') === STEPPING) { // at the exit, and for rule 6
            this.interrupt();
            Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1);
        }
        this.#release();
        session.isTaken = false;
        // The first call may fail for a deferred foreign key, and still leave the transaction.
        if ((c.sql_use(session.address, 0) !== K.OK && c.sql_use(session.address, 0) !== K.OK) ||
            c.sql_in_transaction(session.address)) {
            session.close();
            state.main = session === state.main ? undefined : state.main;
        } else if (session !== state.main && idle.push(session) > IDLE_SESSIONS_MAX) {
            idle.shift().close();
        }
    }
}

async function statusOf(work) {
    try {
        await work();
        return K.OK;
    } catch (error) {
        return error.status ?? Promise.reject(error);
    }
}

const isEmpty = (parameters) => (parameters.length ?? parameters.size) === 0;

// Returns a run, and the owner that ends it with the transaction at the latest.
function runIn(access, settings, isMain) {
    const txn = access.handle(), run = new Run(access.session.connection, settings, isMain);
    const owned = access.own(txn, () => run.close());
    try {
        run.join(txn);
    } catch (error) {
        owned.close();
        throw error;
    }
    return {run, owned};
}

// Only a prepared statement says whether it `writes`.  Its query stays compiled in the pool.
const usesMain = ({session}, text, {writes = true}) =>
    session.connection.sql.needsMain(text) || (writes && session.writes);

// SQLite applies most settings when it compiles them, so those are compiled only to be run.
function sqlCompile(access, text, settings) {
    if (setsSomething(text))
        return;
    const isMain = usesMain(access, text, settings) || (settings.writes && !access.session.connection.sql.main?.isTaken);
    const {run, owned} = runIn(access, settings, isMain);
    try {
        run.prepare(text.source);
    } catch (error) {
        if (isMain || !movesToMain(text, error))
            throw error;
    } finally {
        owned.close();
    }
}

function sqlAll(access, text, parameters, settings, firstOnly = false) {
    const isMain = usesMain(access, text, settings);
    const namesChange = isMain && access.session.connection.sql.mayChangeNames(text);
    const {run, owned} = runIn(access, isMain && setsSomething(text) ? {...settings, keep: false} : settings, isMain);
    try {
        let result;
        try {
            run.start(text, parameters, isEmpty(parameters));
            const rows = run.next(Number(firstOnly));
            while (!run.done && !firstOnly)
                rows.push(...run.next());
            run.note(text);
            result = run.result(text, rows);
        } finally {
            if (namesChange)
                run.learnNames();
        }
        if (isMain)
            run.leave();
        return result;
    } catch (error) {
        if (isMain || !movesToMain(text, error))
            throw error;
    } finally {
        owned.close();
    }
    return sqlAll(access, text, parameters, settings, firstOnly);
}

// With `pause` it yields once, without a row, when the parameters are bound.
function* sqlEach(access, text, parameters, settings, pause = false) {
    if (usesMain(access, text, settings)) {
        const rows = sqlAll(access, text, parameters, settings);
        if (pause)
            yield;
        yield* rows.values();
        return;
    }
    const {run, owned} = runIn(access, settings, false);
    try {
        run.start(text, parameters, isEmpty(parameters));
        if (pause)
            yield;
        pause = false;
        while (!run.done) {
            access.handle();
            yield* run.next();
        }
        return;
    } catch (error) {
        if (!movesToMain(text, error))
            throw error;
    } finally {
        owned.close();
    }
    yield* sqlEach(access, text, parameters, settings, pause);
}

// The statement has a snapshot of its own, which no other thread can end.
async function sqlReadAsync(connection, text, parameters, settings, signal) {
    const run = new Run(connection, settings), rows = [];
    const timer = signal && setInterval(() => signal.aborted && run.interrupt(), INTERRUPT_MS);
    connection.sqlRuns.add(run);
    try {
        run.join();
        run.start(text, parameters, false);
        while (!run.done && !signal?.aborted)
            rows.push(...await run.nextAsync());
        signal?.throwIfAborted();
        return run.result(text, rows);
    } catch (error) {
        throw signal?.aborted ? signal.reason : error;
    } finally {
        clearInterval(timer);
        connection.sqlRuns.delete(run);
        run.close();
    }
}

// Ends a writer on the event loop: undoes its work since the savepoint, does `work`, and commits.
// Returns a function that returns or throws the outcome.
function redo(access, work) {
    try {
        check(c.savepoint_rollback(access.handle()));
        const result = work();
        access.session.commit(false);
        return () => result;
    } catch (error) {
        access.session.abort();
        return () => { throw error; };
    }
}

// Runs a text in the pool, in a writer that the program cannot reach.  The caller commits or aborts.
// A synchronous writer cannot wait for the event loop, so it calls `finishWriter` instead (rule 6).
async function sqlWriteAsync(access, text, parameters, settings) {
    const {connection} = access.session, statements = statementsOf(text, isEmpty(parameters));
    if (connection.sql.isPrivate(text)) // its effects could not be undone and repeated
        return sqlAll(access, text, parameters, settings);
    check(c.savepoint(access.handle()));
    const {run, owned} = runIn(access, settings, true);
    let rows, outcome;
    connection.finishWriter = () => {
        connection.finishWriter = undefined;
        owned.close();
        outcome = redo(access, () => sqlAll(access, text, parameters, settings));
    };
    try {
        for (const source of statements) {
            run.prepare(source);
            run.bind(parameters);
            rows = await run.firstAsync();
            if (outcome)
                return outcome();
            while (!run.done)
                rows.push(...run.next());
            run.note(text);
        }
        rows = run.result(text, rows);
        run.leave();
    } catch (error) {
        if (outcome)
            return outcome();
        throw error;
    } finally {
        if (!outcome)
            connection.finishWriter = undefined;
        owned.close();
    }
    check(c.savepoint_release(access.handle()));
    return rows;
}

module.exports = {
    sqlWrites, sqlIsConditional, sqlIsSingle, sqlSettings, sqlCompile, sqlAll, sqlEach,
    sqlReadAsync, sqlWriteAsync,
};
