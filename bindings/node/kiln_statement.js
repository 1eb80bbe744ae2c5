// SPDX-License-Identifier: Apache-2.0
// Prepared statements of a database.  The contracts are in kiln.d.ts.
//
// A Statement holds no handle of the library.  Each SQL session keeps the compiled form of the texts
// that it has run (kiln_sql.js), so a Statement needs no close, and may run while it is iterated.
'use strict';

const {begun} = require('./kiln_collections.js');
const {sqlWrites, sqlCompile, sqlAll, sqlEach, sqlSettings} = require('./kiln_sql.js');
const {SqlText, statementParameters, runResult} = require('./kiln_sql_shared.js');

/**
 * @typedef {object} Host  where a statement runs; `access` is the Access of a transaction
 * @property {() => object | undefined} current  the access of the transaction to join, if any
 * @property {(writes: boolean, work: (access: object) => any) => any} transact  in a new one
 * @property {() => object} beginRead  the access of a new reader
 */

class Statement {
    #host;
    #text;
    #settings;
    #writes;

    /** @param {Host} host  @param {string} source */
    constructor(host, connection, source, options) {
        this.#host = host;
        this.#text = new SqlText(source).requireOneStatement();
        this.#settings = {...sqlSettings(connection, options), keep: true, writes: sqlWrites(source)};
        this.#writes = this.#settings.writes;
        this.#within(false, (access) => sqlCompile(access, this.#text, this.#settings));
    }

    #within(writes, work) {
        const access = this.#host.current();
        return access ? work(access) : this.#host.transact(writes, work);
    }

    // A statement that writes always runs to its end.
    #execute(given, firstOnly) {
        const parameters = statementParameters(this.#text, given);
        return this.#within(this.#writes, (access) => {
            if (this.#writes)
                access.fields.forget();
            return sqlAll(access, this.#text, parameters, this.#settings, firstOnly && !this.#writes);
        });
    }

    run(...given) {
        return runResult(this.#execute(given, true));
    }

    get(...given) {
        return this.#execute(given, true)[0];
    }

    all(...given) {
        return this.#execute(given, false);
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
