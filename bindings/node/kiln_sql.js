// SPDX-License-Identifier: Apache-2.0
// Runs of any text of SQL: with several statements, row by row, or in libuv's pool.
//
// A run takes a session from kiln_sql_pool.js.  The main session's rows are fetched at once, so only a
// write of sqlAsync holds it between calls.
'use strict';

const {setImmediate: yieldToLoop} = require('node:timers/promises');
const {isMainThread} = require('node:worker_threads');
const {c, K, Memory, KilnError, textAt, check, integer, known} = require('./kiln_native.js');
const {addon, linkSql, outcome, RESET, DONE, DISCARD} = require('./kiln_addon.js');
const {poolIsFull} = require('./kiln_connection.js');
const {integersOf, conversionOf} = require('./kiln_values.js');
const {appendRows} = require('./kiln_rows.js');
const {PooledSession, shapeOf} = require('./kiln_sql_pool.js');
const {boundValues, distinctNames, sqlResult} = require('./kiln_sql_shared.js');
const {errorOf, movesToMain, setsSomething} = require('./kiln_sql_state.js');

const IDLE_SESSIONS_MAX = 4;
const BATCH_ROWS = 1024;
const INTERRUPT_MS = 10; // it is repeated, because it does not affect a run that starts later
const STEPPING = 1; // kiln_sql_step replaces this with an address or NULL as its last action

function sqlSettings(connection, options, ...others) {
    const {timeoutMs, integers} = known(options, ['timeoutMs', 'integers', ...others]);
    linkSql();
    return {
        timeoutMs: integer(timeoutMs ?? 0, 'timeoutMs'), int: integersOf(integers, connection.int),
    };
}

// Only a text without parameters may have several statements.
function checkedStatements(text, mayBeSeveral) {
    const statements = text.isPlain ? [text.source] : text.statements();
    if (statements.length === 0 || (statements.length > 1 && !mayBeSeveral))
        throw new KilnError(K.INVALID, 'the text must be one statement');
    return statements;
}

// The run of a text, and the session that it has borrowed.
class Run {
    #connection;
    #settings;
    #session;
    #compiled;
    #results; // the memory that a step in the pool writes to
    done = false;

    constructor(connection, settings, isMain = false) {
        this.#connection = connection;
        this.#settings = settings;
        this.#session = PooledSession.of(connection, isMain);
        this.#session.isTaken = true;
        if (!isMain)
            connection.sql.idle.pop();
    }

    // Without a transaction, each statement has one of its own.
    join(txn) {
        if (txn !== undefined)
            addon.use(this.#session.address, txn);
        this.#session.adjust(this.#settings.timeoutMs);
    }

    // Leaves a writer, which checks the deferred foreign keys.
    leave() {
        this.#release();
        addon.use(this.#session.address, 0);
    }

    prepare(source) {
        this.#release();
        this.#compiled = this.#session.take(source, Boolean(this.#settings.keep));
        this.done = false;
    }

    #release() {
        const compiled = this.#compiled;
        this.#compiled = undefined;
        if (compiled === undefined)
            return;
        compiled.reset();
        this.#session.give(compiled);
    }

    bind(parameters) {
        this.#compiled.start(boundValues(this.#compiled.parameters, parameters), DISCARD, 0);
    }

    // Runs all statements except the last, and starts that.
    start(text, parameters, mayBeSeveral) {
        const statements = this.#settings.keep ? [text.source] : checkedStatements(text, mayBeSeveral);
        const last = statements.pop();
        for (const source of statements)
            addon.exec(this.#session.address, source);
        this.prepare(last);
        this.bind(parameters);
    }

    #rows(values) {
        return appendRows([], values, this.#compiled.columns.length, shapeOf(this.#compiled).rowOf);
    }

    next(firstOnly = false) {
        const flags = conversionOf(this.#settings.int) | (firstOnly ? RESET : 0);
        const values = this.#compiled.next(flags, firstOnly ? 1 : BATCH_ROWS);
        this.done = outcome[DONE] !== 0;
        return this.#rows(values);
    }

    #poolResults() {
        const memory = this.#results?.memory ?? new Memory(64);
        return this.#results ??= {memory, rows: memory.array('kiln_rows', 1), row: memory.word()};
    }

    // The `count` rows at `address`, which a step in the pool has returned with this status.
    #poolRows(status, address, count) {
        if (status !== K.OK && status !== K.NOTFOUND)
            throw errorOf(status, textAt(c.sql_error(this.#session.handle)), c.sql_error_code(this.#session.handle));
        this.done = status === K.NOTFOUND;
        const {length} = this.#compiled.columns = addon.columns(this.#compiled.address, 0);
        return this.#rows(addon.values(address, count * length, conversionOf(this.#settings.int)));
    }

    // A worker cannot use the pool (kiln_exit.js), so it only yields between batches.
    async nextAsync() {
        if (!isMainThread)
            return yieldToLoop().then(() => this.next());
        const {memory, rows} = this.#poolResults();
        const work = () =>
            this.#connection.offload(memory, c.sql_next, this.#compiled.handle, 0, rows.address);
        const status = await statusOf(() => this.#connection.long(work));
        const batch = this.#poolRows(status, rows.get('values'), rows.get('count'));
        this.done ||= rows.get('last') !== 0;
        return batch;
    }

    // A statement makes all its changes in its first step.  Like a commit, that step holds the writer
    // lock, so it cannot wait for a free thread (rule 4).  Returns nothing if the run was closed.
    async firstAsync() {
        const {memory, row} = this.#poolResults(), offload = isMainThread && !poolIsFull();
        row.write('ptr', STEPPING);
        const status = await statusOf(() =>
            this.#connection.runNow(offload, memory, c.sql_step, this.#compiled.handle, row.address));
        if (this.#compiled === undefined)
            return undefined;
        return this.#poolRows(status, row.read('ptr'), Number(status === K.OK));
    }

    interrupt() {
        c.sql_interrupt(this.#session.handle);
    }

    result(text, rows) {
        const changes = c.sql_changes(this.#compiled.handle);
        return sqlResult(rows, text, this.#settings.int, {
            columns: distinctNames(this.#compiled.columns), changes,
            lastId: changes && c.sql_last_id(this.#session.handle),
        });
    }

    close() {
        const session = this.#session, state = this.#connection.sql;
        while (this.#results?.row.read('ptr') === STEPPING) { // at the exit, and for rule 6
            this.interrupt();
            Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1);
        }
        this.#release();
        session.isTaken = false;
        session.unpark();
        if (session === state.main)
            state.update();
        if (session.address !== 0 && session !== state.main && state.idle.push(session) > IDLE_SESSIONS_MAX) {
            const oldest = state.idle.shift();
            oldest.unpark();
            oldest.close();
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

const usesMain = ({session}, text) => session.writes || session.connection.sql.needsMain(text);

// SQLite applies most settings when it compiles them, so those are compiled only to be run.
function sqlCompile(access, text, settings) {
    if (setsSomething(text))
        return;
    const isMain = usesMain(access, text) || (settings.writes && !access.session.connection.sql.main?.isTaken);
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
    const isMain = usesMain(access, text);
    const {run, owned} = runIn(access, isMain && setsSomething(text) ? {...settings, keep: false} : settings, isMain);
    try {
        run.start(text, parameters, isEmpty(parameters));
        const rows = run.next(firstOnly);
        while (!run.done && !firstOnly)
            rows.push(...run.next());
        const result = run.result(text, rows);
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
    if (usesMain(access, text)) {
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
        access.session.commit();
        return () => result;
    } catch (error) {
        access.session.abort();
        return () => { throw error; };
    }
}

// Runs a text in the pool, in a writer that the program cannot reach.  The caller commits or aborts.
// A synchronous writer cannot wait for the event loop, so it calls `finishWriter` instead (rule 6).
async function sqlWriteAsync(access, text, parameters, settings) {
    const {connection} = access.session, statements = checkedStatements(text, isEmpty(parameters));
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

module.exports = {sqlSettings, sqlCompile, sqlAll, sqlEach, sqlReadAsync, sqlWriteAsync};
