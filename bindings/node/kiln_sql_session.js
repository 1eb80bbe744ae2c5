// SPDX-License-Identifier: Apache-2.0
// The owners of a session of libkiln-sql and of its compiled statements.
//
// The program's statements hold no handle.  A session keeps the compiled form of each source text,
// and lends it for one run.  So a statement needs no close, and memory does not depend on the
// garbage collector.
// @ts-check
'use strict';

const {addon, linkSql, outcome, valuesOf, START, ARRAY, ARGUMENTS_MAX, DONE, HAS_NEW_COLUMNS} = require('./kiln_addon.js');
const {appendRows} = require('./kiln_rows.js');

/** @typedef {import('./kiln_rows.js').RowOf} RowOf */

const KEPT_MAX = 1024; // statements of one session
const ALL_ROWS = 0xffffffff;

class Compiled {
    #session;
    #address;
    isLent = false;
    wasUsed = false; // since the last search for one to free
    isKept = false;
    /** @type {string[]} of the last run that returned values; it is replaced and never changed */
    columns = [];
    /** @type {{columns: string[], rowOf: RowOf} | undefined} for the user of the session */
    shape;

    /** @param {SqlSession} session  @param {string} source */
    constructor(session, source) {
        const [address, handle, writes, width, parameters] = addon.prepare(session.address, source);
        this.#session = session;
        this.#address = address;
        this.source = source;
        this.handle = handle; // the kiln_sql_statement
        this.writes = writes !== 0;
        this.returnsRows = width !== 0;
        this.parameters = parameters; // their names, with the prefix
        this.compiledMs = Date.now();
    }

    /** 0 once it is freed, which the addon refuses. */
    get address() {
        return this.#session.address === 0 ? 0 : this.#address;
    }

    free() {
        const {address} = this;
        this.#address = 0;
        if (address !== 0)
            addon.finalize(address);
    }

    /** Ends a run whose result nobody needs.  It has ended even if that fails. */
    reset() {
        try {
            addon.reset(this.address);
        } catch {
            // The caller reports an earlier error, or none.
        }
    }

    /**
     * Starts a run, and returns the values of its first rows.  `outcome` has the rest.
     * @param {unknown[]} values  @param {number} flags  @param {number} rowsMax
     */
    start(values, flags, rowsMax) {
        const first = values.length <= ARGUMENTS_MAX ? addon.run(this.address, flags | START, rowsMax, ...values)
            : addon.run(this.address, flags | START | ARRAY, rowsMax, values);
        this.#noteColumns();
        return valuesOf(first, flags);
    }

    /** @param {number} flags  @param {number} rowsMax */
    next(flags, rowsMax) {
        const values = addon.run(this.address, flags, rowsMax);
        this.#noteColumns();
        return valuesOf(values, flags);
    }

    #noteColumns() {
        if (outcome[HAS_NEW_COLUMNS] !== 0)
            this.columns = addon.columns(this.address, 0);
    }

    /**
     * All rows of a run that has just started with these values.
     * @param {import('./kiln_addon.js').Value[] | undefined} first  @param {number} flags  @param {RowOf} rowOf
     */
    rest(first, flags, rowOf) {
        const rows = appendRows([], first, this.columns.length, rowOf);
        while (outcome[DONE] === 0)
            appendRows(rows, this.next(flags, ALL_ROWS), this.columns.length, rowOf);
        return rows;
    }
}

class SqlSession {
    /** @type {Map<string, Compiled>} */
    #kept = new Map();

    /**
     * @param {number} db  @param {number} flags  @param {number} waitMs
     * @param {import('./kiln_addon.js').ErrorOf} errorOf  gets SQLite's code
     */
    constructor(db, flags, waitMs, errorOf) {
        linkSql();
        const [address, handle] = addon.open(db, flags, waitMs, errorOf);
        this.address = address; // 0 once it is closed
        this.handle = handle; // the kiln_sql
    }

    /**
     * A compiled statement that is not running.  Pass it to `give` afterwards.
     * @param {string} source
     * @param {boolean} keeps  it may stay compiled
     * @param {Compiled} [last]  an earlier result for this source, which spares the lookup
     */
    take(source, keeps, last) {
        const kept = !keeps ? undefined : last?.isKept ? last : this.#kept.get(source);
        const compiled = kept?.isLent === false ? kept : new Compiled(this, source);
        if (keeps && kept === undefined)
            this.#keep(compiled);
        compiled.wasUsed = compiled === kept;
        compiled.isLent = true;
        return compiled;
    }

    /** The run must have ended.  @param {Compiled} compiled */
    give(compiled) {
        compiled.isLent = false;
        if (!compiled.isKept)
            compiled.free();
    }

    // The oldest one that has not been used since the last search is freed.
    /** @param {Compiled} compiled */
    #keep(compiled) {
        for (const old of this.#kept.size < KEPT_MAX ? [] : this.#kept.values()) {
            if (!old.wasUsed) {
                this.forget(old);
                break;
            }
            old.wasUsed = false;
            this.#kept.delete(old.source);
            this.#kept.set(old.source, old);
        }
        this.#kept.set(compiled.source, compiled);
        compiled.isKept = true;
    }

    /** @param {string} source */
    kept(source) {
        return this.#kept.get(source);
    }

    /** The next `take` compiles its source again.  @param {Compiled} compiled */
    forget(compiled) {
        this.#kept.delete(compiled.source);
        compiled.isKept = false;
        if (!compiled.isLent)
            compiled.free();
    }

    close() {
        const {address} = this;
        if (address === 0)
            return;
        this.address = 0;
        this.#kept.clear();
        addon.close(address);
    }
}

module.exports = {SqlSession, Compiled, ALL_ROWS};
