// SPDX-License-Identifier: Apache-2.0
// The SQL sessions of a Database, and the runs of its prepared statements.
//
// A session remembers the columns of the tables, and keeps prepared statements compiled.  So a
// connection keeps a few idle ones, and the main session of kiln_sql_state.js.
//
// Joining a transaction and leaving it cost more than a short statement.  So after a prepared
// statement the session stays *parked* in its transaction, the *host*.  It leaves when the program
// uses the host in any other way, or when another transaction needs the session.
// @ts-check
'use strict';

const {c, K, KilnError} = require('./kiln_native.js');
const {addon, outcome, lastId, RESET, DISCARD, REFRESH, CHANGES} = require('./kiln_addon.js');
const {SqlSession, ALL_ROWS} = require('./kiln_sql_session.js');
const {objectRows} = require('./kiln_rows.js');
const {distinctNames, boundValues, sqlResult} = require('./kiln_sql_shared.js');
const {errorOf} = require('./kiln_sql_state.js');
const {conversionOf} = require('./kiln_values.js');

/** @typedef {InstanceType<typeof import('./kiln_sql_session.js').Compiled>} Compiled */
/** @typedef {InstanceType<typeof import('./kiln_connection.js').Connection>} Connection */
/** @typedef {InstanceType<typeof import('./kiln_sql_text.js').SqlText>} SqlText */
/** @typedef {import('./kiln_sql_shared.js').Parameters} Parameters */
/** @typedef {{timeoutMs: number, int: (value: bigint) => bigint | number, writes: boolean}} Settings */

/**
 * The native side of a transaction: Session in kiln.js.
 * @typedef {object} Host
 * @property {() => number} handle  unparks
 * @property {boolean} writes
 * @property {PooledSession | undefined} parked
 * @property {unknown} failure  what the parked statements have left undone; it prevents the commit
 * @property {number} checkedWrites  statements that have ended with a check of deferred foreign keys
 */

const POOLED = 1 << 24, SOLE_WRITER = 1 << 25; // sql/sql_pooled.h
const DEFAULT_WAIT = 0xffffffff;
const CHECKED_WRITES_MIN = 16; // then it pays to search the schema, and again at each power of 2
const DEFERRED_KEYS = 'SELECT 1 FROM sqlite_master WHERE instr(lower(sql), \'deferred\')';

/** How a Database returns the rows of a statement.  @param {Compiled} compiled */
function shapeOf(compiled) {
    if (compiled.shape?.columns !== compiled.columns)
        compiled.shape = {columns: compiled.columns, rowOf: objectRows(distinctNames(compiled.columns))};
    return compiled.shape;
}

class PooledSession extends SqlSession {
    #state;
    #timeoutMs = 0;
    #hasParkedWrites = false;
    /** @type {Host | undefined} */
    #host;
    isTaken = false; // by a Run of kiln_sql.js

    /** @param {Connection} connection  @param {boolean} isMain */
    constructor(connection, isMain) {
        super(connection.handle(), isMain ? SOLE_WRITER : SOLE_WRITER | POOLED, DEFAULT_WAIT, errorOf);
        this.#state = connection.sql;
        this.#state.join(this.handle);
    }

    /**
     * The main session, or one from the pool, which stays in `idle`.  It is in no transaction, unless
     * it is parked in `host`.
     * @param {Connection} connection  @param {boolean} isMain  @param {Host} [host]
     * @returns {PooledSession}
     */
    static of(connection, isMain, host) {
        const state = connection.sql, {idle} = state;
        if (isMain && state.main?.isTaken)
            connection.finishWriter?.();
        if (isMain)
            state.main ??= new PooledSession(connection, true);
        else if (idle.length === 0)
            idle.push(new PooledSession(connection, false));
        /** @type {PooledSession} */
        const session = isMain ? state.main : idle[idle.length - 1];
        if (session.isTaken)
            throw new KilnError(K.STATE, 'cannot run this SQL from inside another statement');
        if (session.#host === undefined || session.#host === host)
            return session;
        session.unpark();
        return PooledSession.of(connection, isMain, host);
    }

    /** @param {number} timeoutMs */
    adjust(timeoutMs) {
        if (this.#timeoutMs !== timeoutMs)
            c.sql_time_limit(this.handle, this.#timeoutMs = timeoutMs);
    }

    /** @param {Host} host */
    #park(host) {
        if (this.#host === host)
            return;
        const txn = host.handle();
        this.#host = host;
        host.parked = this;
        addon.use(this.address, txn);
    }

    /** Leaves any transaction, and returns the error of that.  A session that cannot is closed. */
    unpark() {
        const host = this.#host, state = this.#state;
        let failure;
        // The first attempt may fail for a deferred foreign key, and still leave the transaction.
        for (let attempts = 2; attempts > 0 && this.address !== 0; attempts--) {
            try {
                addon.use(this.address, 0);
                if (!addon.inTransaction(this.address))
                    break;
            } catch (error) {
                failure ??= error;
            }
            if (attempts === 1) {
                this.close();
                state.main = this === state.main ? undefined : state.main;
                state.idle = state.idle.filter((other) => other !== this);
            }
        }
        if (host !== undefined) {
            host.parked = this.#host = undefined;
            host.failure ??= this.#hasParkedWrites ? failure : undefined;
        }
        this.#hasParkedWrites = false;
        return failure;
    }

    // Leaving checks the deferred foreign keys, and commits the changes of temporary tables.
    /** @param {Host} host */
    #mayStayAfterWrite(host) {
        if (this.#hasParkedWrites)
            return true;
        if (this.#state.hasPrivateTables)
            return false;
        if (!this.#state.mayEnforceKeys)
            return true;
        if (++host.checkedWrites < CHECKED_WRITES_MIN || (host.checkedWrites & (host.checkedWrites - 1)) !== 0)
            return false;
        const search = this.take(DEFERRED_KEYS, true);
        try {
            return search.start([], RESET, 1) === undefined;
        } finally {
            this.give(search);
        }
    }

    /**
     * Runs one query, INSERT, UPDATE or DELETE to its end.  Only a query may have no host.
     * @param {Host | undefined} host  @param {SqlText} text  @param {Parameters} parameters
     * @param {Settings} settings  @param {'run' | 'get' | 'all'} method
     */
    runPlain(host, text, parameters, settings, method) {
        let compiled, result;
        try {
            if (host !== undefined)
                this.#park(host);
            this.adjust(settings.timeoutMs);
            compiled = this.take(text.source, true);
            result = resultOf(compiled, boundValues(compiled.parameters, parameters), text, settings,
                conversionOf(settings.int) | (host === undefined ? REFRESH : 0), method);
            if (host === undefined || !settings.writes || (this.#hasParkedWrites = this.#mayStayAfterWrite(host)))
                return result;
        } catch (error) {
            this.unpark();
            throw error;
        } finally {
            if (compiled !== undefined)
                this.give(compiled);
        }
        const failure = this.unpark();
        if (failure !== undefined)
            throw failure;
        return result;
    }
}

/**
 * @param {Compiled} compiled  @param {unknown[]} values  @param {SqlText} text  @param {Settings} settings
 * @param {number} flags  @param {'run' | 'get' | 'all'} method
 */
function resultOf(compiled, values, text, settings, flags, method) {
    if (method === 'get') {
        const row = compiled.start(values, flags | RESET, 1);
        return row && shapeOf(compiled).rowOf(row, 0);
    }
    if (method === 'run') {
        compiled.start(values, flags | RESET | DISCARD, 1);
        const changes = outcome[CHANGES];
        return {changes, lastInsertRowid: changes > 0 && text.inserts ? lastId(flags) : settings.int(0n)};
    }
    const rows = compiled.rest(compiled.start(values, flags, ALL_ROWS), flags, shapeOf(compiled).rowOf);
    return sqlResult(rows, text, settings.int,
        {columns: distinctNames(compiled.columns), changes: outcome[CHANGES], lastId: lastId(0)});
}

module.exports = {PooledSession, shapeOf};
