// SPDX-License-Identifier: Apache-2.0
// What libkiln-sql says about a text, without a database (kiln_sql_frontend.h).  The binding reads no
// SQL itself.
'use strict';

const {c, K, KilnError, scope, copyOf, wellFormed} = require('./kiln_native.js');
const {linkSql} = require('./kiln_addon.js');

const PLACES_FIRST = 16; // a text with more needs a second call
const CONTROL = [K.VERB_CONTROL, K.VERB_LOCK, K.VERB_SAVEPOINT];

/** @typedef {{start: number, end: number, number: number}} Place  the offsets count bytes */

class SqlText {
    /** @type {number | undefined} */
    #traits;
    /** @type {boolean | undefined} */
    #controls;
    /** @type {(string | undefined)[] | undefined} */
    #parameterNames;
    runsOnThread = 1; // before a client tries it on the event loop (kiln_client_sql.js)
    usesCounter = false; // through a view, as a run has shown (kiln_sql_state.js)

    /** @param {string} source */
    constructor(source) {
        if (typeof source !== 'string' || source.includes('\0'))
            throw new TypeError('the SQL must be a string without NUL characters');
        this.source = wellFormed(source);
    }

    /** @template T  @param {(address: number, memory: any) => T} work  gets the text as a C string  @returns {T} */
    #inC(work) {
        linkSql();
        return scope((memory) => work(memory.name(this.source), memory));
    }

    /** @param {number} trait  of kiln_sql_traits */
    has(trait) {
        this.#traits ??= this.#inC((text) => c.sql_traits(text));
        return (this.#traits & trait) !== 0;
    }

    get inserts() {
        return this.has(K.SQL_MAY_INSERT);
    }

    get mayWrite() {
        return this.has(K.SQL_MAY_WRITE);
    }

    /** Is it one query, INSERT, UPDATE or DELETE? */
    get isPlain() {
        return this.has(K.SQL_IS_SIMPLE);
    }

    get isQuery() {
        return this.has(K.SQL_ONLY_QUERIES);
    }

    /** CREATE and DROP with IF need no writer lock if they have nothing to do, so a reader tries them first. */
    get isConditional() {
        return this.has(K.SQL_IS_CONDITIONAL);
    }

    get isSingle() {
        return this.has(K.SQL_IS_SINGLE);
    }

    /** Has the statement a result, even an empty one? */
    get returnsRows() {
        return this.has(K.SQL_RETURNS_ROWS);
    }

    /** Does it begin or end a transaction or a savepoint? */
    get controls() {
        return this.#controls ??= CONTROL.includes(this.#inC((text) => c.sql_verb_of(text)));
    }

    requireOneStatement() {
        if (!this.isSingle)
            throw new KilnError(K.INVALID, 'the text must be one statement');
        return this;
    }

    /** @returns {string[]} */
    statements() {
        return this.#inC((text, memory) => {
            const used = memory.word(), list = [];
            for (let at = text; c.sql_classify(at, used.address) !== K.SQL_EMPTY; at += used.read('u64'))
                list.push(copyOf(at, used.read('u64')).toString());
            return list;
        });
    }

    /** @param {number} part  a kiln_sql_part  @returns {Place[]} */
    #places(part, capacity = PLACES_FIRST) {
        return this.#inC((text, memory) => {
            const found = memory.array('kiln_sql_place', capacity), places = [];
            const count = Number(c.sql_find(text, part, found.address, capacity));
            if (count < 0)
                throw new KilnError(K.NOMEM, 'out of memory for the parts of a statement');
            if (count > capacity)
                return this.#places(part, count);
            for (let i = 0; i < count; i++)
                places.push({start: found.get('start', i), end: found.get('end', i), number: found.get('number', i)});
            return places;
        });
    }

    /** @returns {(string | undefined)[]} the name of each parameter, in the order of their numbers */
    parameterNames() {
        if (this.#parameterNames === undefined) {
            const bytes = Buffer.from(this.source), names = [];
            for (const {start, end, number} of this.#places(K.PART_PARAMETERS))
                names[number - 1] ??= end - start > 1 ? bytes.toString('utf8', start + 1, end) : undefined;
            this.#parameterNames = Array.from(names);
        }
        return this.#parameterNames;
    }

    /** @param {(index: number) => string} replace */
    replaceParameters(replace) {
        const bytes = Buffer.from(this.source);
        let result = '', done = 0;
        for (const {start, end, number} of this.#places(K.PART_PARAMETERS)) {
            result += bytes.toString('utf8', done, start) + replace(number - 1);
            done = end;
        }
        return result + bytes.toString('utf8', done);
    }

    /** A query with the same columns as a plain statement. */
    asQuery() {
        const bytes = Buffer.from(this.source);
        const [list, table] = this.#places(K.PART_RETURNING).map(({start, end}) => bytes.toString('utf8', start, end));
        return list === undefined ? this.source : `SELECT ${list} FROM ${table}`;
    }
}

module.exports = {SqlText};
