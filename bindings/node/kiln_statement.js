// SPDX-License-Identifier: Apache-2.0
// Prepared statements of a database.  The contracts are in kiln.d.ts.
//
// A Statement holds no handle of the library.  Each SQL session keeps the compiled form of the texts
// that it has run (kiln_sql_session.js), so a Statement needs no close, and may run while it is iterated.
'use strict';

const {begun} = require('./kiln_scan.js');
const {sqlCompile, sqlAll, sqlEach, sqlSettings} = require('./kiln_sql.js');
const {statementParameters, runResult} = require('./kiln_sql_shared.js');
const {SqlText} = require('./kiln_sql_text.js');
const {PooledSession} = require('./kiln_sql_pool.js');
const {movesToMain} = require('./kiln_sql_state.js');

/**
 * @typedef {object} Host  where a statement runs; `access` is the Access of a transaction
 * @property {() => object | undefined} current  the access of the transaction to join, if any
 * @property {(writes: boolean, work: (access: object) => any) => any} transact  in a new one
 * @property {() => object} beginRead  the access of a new reader
 */

class Statement {
    #host;
    #connection;
    #isPlain;
    #text;
    #settings;
    #writes;

    /** @param {Host} host  @param {string} source */
    constructor(host, connection, source, options) {
        this.#host = host;
        this.#connection = connection;
        this.#text = new SqlText(source).requireOneStatement();
        this.#settings = {...sqlSettings(connection, options), keep: true, writes: this.#text.mayWrite};
        this.#writes = this.#settings.writes;
        this.#isPlain = this.#text.isPlain;
        this.#within(false, (access) => sqlCompile(access, this.#text, this.#settings));
    }

    get reader() {
        return this.#text.returnsRows;
    }

    #within(writes, work) {
        const access = this.#host.current();
        return access ? work(access) : this.#host.transact(writes, work);
    }

    /** @param {unknown[]} given  @param {'run' | 'get' | 'all'} method */
    #execute(given, method) {
        const parameters = statementParameters(this.#text, given), access = this.#host.current();
        if (access !== undefined || (this.#isPlain && !this.#writes))
            return this.#executeIn(access, parameters, method);
        return this.#host.transact(this.#writes, (own) => this.#executeIn(own, parameters, method));
    }

    // A plain query needs no transaction.  A statement that writes always runs to its end.
    #executeIn(access, parameters, method) {
        const text = this.#text, connection = this.#connection, host = access?.session;
        if (this.#isPlain && !connection.sql.needsMain(text)) {
            if (host?.parked === undefined)
                (host ?? connection).handle();
            const isMain = host?.writes === true;
            try {
                return PooledSession.of(connection, isMain, host).runPlain(host, text, parameters, this.#settings, method);
            } catch (error) {
                if (isMain || !movesToMain(text, error))
                    throw error;
            }
        }
        const run = (within) => sqlAll(within, text, parameters, this.#settings, method !== 'all' && !this.#writes);
        const rows = access ? run(access) : this.#host.transact(false, run);
        return method === 'all' ? rows : method === 'get' ? rows[0] : runResult(rows);
    }

    run(...given) {
        return this.#execute(given, 'run');
    }

    get(...given) {
        return this.#execute(given, 'get');
    }

    all(...given) {
        return this.#execute(given, 'all');
    }

    // A writer fetches all rows first, because the program may write between them.
    iterate(...given) {
        if (this.#writes || this.#host.current()?.writes)
            return this.all(...given).values();
        return begun(this.#stream(statementParameters(this.#text, given)));
    }

    *#stream(parameters) {
        const joined = this.#host.current(), access = joined ?? this.#host.beginRead();
        try {
            yield* sqlEach(access, this.#text, parameters, this.#settings, true);
        } finally {
            if (!joined)
                access.session.abort();
        }
    }
}

module.exports = {Statement};
