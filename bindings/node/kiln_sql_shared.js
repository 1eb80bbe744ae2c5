// SPDX-License-Identifier: Apache-2.0
// The parameters, rows and results of SQL.  A database and a client both use this file, so they agree.
'use strict';

const {isDate} = require('node:util').types;
const {K, KilnError, integer, isUint8Array, wellFormed} = require('./kiln_native.js');

/** @typedef {unknown[] | Map<string, unknown>} Parameters by position, or by name */

const TOKEN = new RegExp([
    /(--[^\n]*|\/\*[^]*?(?:\*\/|$))/, /'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^\]]*\]?/,
    /\?\d*|[:@$](?:[\w$\x80-\uffff]|::)+(?:\([^\s)]*\))?/, /[\w$\x80-\uffff]+|\S/,
].map((part) => part.source).join('|'), 'g');
const PREFIX = /^[:@$]/;
const WRITING = /^(INSERT|REPLACE|UPDATE|DELETE|CREATE|DROP|ALTER)$/i;
const PLAIN_VERBS = ['SELECT', 'VALUES', 'INSERT', 'REPLACE', 'UPDATE', 'DELETE'];
// These pragmas return their value also when they set it.
const REPORTING = /^(analysis_limit|busy_timeout|(hard|soft)_heap_limit|journal_(mode|size_limit)|locking_mode|max_page_count|mmap_size|secure_delete|threads|wal_autocheckpoint)$/i;

const isObject = (value) => Object.prototype.toString.call(value) === '[object Object]';
const isScalar = (value) => typeof value !== 'object' || value === null || isUint8Array(value);

// What the binding needs to know of a text without compiling it.
class SqlText {
    #inserts;
    #writes;
    /** @type {string | undefined} */
    #verb;
    /** @type {(string | undefined)[] | undefined} */
    #parameterNames;
    runsOnThread = 1; // before a client tries it on the event loop (kiln_client_sql.js)
    /** @type {number | undefined} */
    traits; // kept here by kiln_sql_state.js

    /** @param {string} source */
    constructor(source) {
        if (typeof source !== 'string' || source.includes('\0'))
            throw new TypeError('the SQL must be a string without NUL characters');
        this.source = wellFormed(source);
    }

    /** @returns {Generator<string>} the tokens, without comments */
    *tokens() {
        for (const [token, comment] of this.source.matchAll(TOKEN)) {
            if (comment === undefined)
                yield token;
        }
    }

    /** The source of the tokens after the one with this index, up to a semicolon.  @param {number} index */
    sourceAfter(index) {
        const [before, ...rest] = [...this.source.matchAll(TOKEN)].filter(([, comment]) => comment === undefined).slice(index);
        return this.source.slice(before.index + before[0].length, rest.find(([token]) => token === ';')?.index);
    }

    /** @param {(parameter: string) => string} replace */
    replaceParameters(replace) {
        return this.source.replace(TOKEN, (token) => /^[?:@$]/.test(token) ? replace(token) : token);
    }

    /** @param {RegExp} keywords  A word before "(" is a function, such as replace(). */
    #has(keywords) {
        let previous = '';
        for (const token of this.tokens()) {
            if (keywords.test(previous) && token !== '(')
                return true;
            previous = token;
        }
        return false;
    }

    get inserts() {
        return this.#inserts ??= this.#has(/^(INSERT|REPLACE)$/i);
    }

    get mayWrite() {
        return this.#writes ??= this.#has(WRITING);
    }

    /** The first keyword in upper case, or the one after a WITH clause. */
    get verb() {
        if (this.#verb !== undefined)
            return this.#verb;
        let depth = 0, previous = '';
        for (const token of this.tokens()) {
            const word = token.toUpperCase();
            if (previous === '' ? word !== 'WITH' && word !== ';' : previous === ')' && depth === 0 && PLAIN_VERBS.includes(word))
                return this.#verb = word;
            depth += Number(token === '(') - Number(token === ')');
            previous = token === ';' ? '' : token;
        }
        return this.#verb = '';
    }

    /** Is it a query, an INSERT, an UPDATE or a DELETE? */
    get isPlain() {
        return PLAIN_VERBS.includes(this.verb);
    }

    get isQuery() {
        return this.verb === 'SELECT' || this.verb === 'VALUES';
    }

    /** Has the statement a result, even an empty one? */
    get returnsRows() {
        if (this.isQuery || this.verb === 'EXPLAIN')
            return true;
        const tokens = this.isPlain || this.verb === 'PRAGMA' ? [...this.tokens()] : [];
        return this.verb === 'PRAGMA' ? !tokens.includes('=') || REPORTING.test(tokens[tokens.indexOf('=') - 1])
            : tokens.some((token) => /^returning$/i.test(token));
    }

    requireOneStatement() {
        let count = 0, previous = ';';
        for (const token of this.tokens()) {
            count += Number(previous === ';' && token !== ';');
            previous = token;
        }
        if (count !== 1)
            throw new KilnError(K.INVALID, 'the text must be one statement');
        return this;
    }

    /** @returns {(string | undefined)[]} the name of each parameter, numbered as SQLite does */
    parameterNames() {
        if (this.#parameterNames !== undefined)
            return this.#parameterNames;
        const names = [], seen = new Set();
        for (const token of this.tokens()) {
            if (token === '?')
                names.push(undefined);
            else if (token[0] === '?')
                names[Math.min(Number(token.slice(1)), 1 << 18) - 1] ??= token;
            else if (PREFIX.test(token) && !seen.has(token))
                names.push(token);
            seen.add(token);
        }
        return this.#parameterNames = Array.from(names, (name) => name?.slice(1));
    }
}

/**
 * A copy of the program's parameters.  This runs its getters before any handle is fetched (rule 2).
 * A name may have its prefix, as in node:sqlite.
 * @returns {Parameters}
 */
function plainParameters(parameters) {
    if (Array.isArray(parameters))
        return [...parameters];
    if (!isObject(parameters))
        throw new TypeError('parameters must be an array or an object');
    const named = new Map(), prefixed = [];
    for (const name of Object.keys(parameters)) {
        named.set(name, parameters[name]);
        if (name[0] === ':' || name[0] === '@' || name[0] === '$')
            prefixed.push([name, named.get(name)]);
    }
    for (const [name, value] of prefixed) {
        if (named.has(name.slice(1)) && !Object.is(named.get(name.slice(1)), value))
            throw new TypeError(`the parameter ${name.slice(1)} has two different values`);
        named.set(name.slice(1), value).delete(name);
    }
    return named;
}

/** @param {Map<string, unknown>} named  @param {string} name  with its prefix */
function namedValue(named, name) {
    if (!named.has(name.slice(1)))
        throw new KilnError(K.INVALID, `the parameter ${name} has no value`);
    return named.get(name.slice(1));
}

/**
 * The arguments of a prepared statement: values, arrays of values, and at most one object of names.
 * @param {SqlText} text
 * @param {unknown[]} given
 * @returns {Parameters}
 */
function statementParameters(text, given) {
    if (given.every(isScalar))
        return given;
    if (given.length === 1 && (Array.isArray(given[0]) || isObject(given[0])))
        return plainParameters(given[0]);
    const objects = given.filter(isObject);
    const values = given.filter((value) => !isObject(value))
        .flatMap((value) => Array.isArray(value) ? [...value] : [value]);
    if (objects.length === 0)
        return values;
    if (objects.length > 1)
        throw new TypeError('named parameters must be in one object');
    const named = plainParameters(objects[0]);
    if (values.length === 0)
        return named;
    const names = text.parameterNames(), isNamed = (name) => /\D/.test(name ?? '');
    const wanted = names.filter((name) => !isNamed(name)).length;
    if (wanted !== values.length) {
        throw new KilnError(K.INVALID,
            `the statement has ${wanted} parameters without a name, but ${values.length} were given`);
    }
    return names.map((name) => isNamed(name) ? namedValue(named, `:${name}`) : values.shift());
}

/** Throws unless the addon can bind the value.  No code of the program runs.  @param {number} index */
function requireParameter(value, index) {
    if (typeof value === 'string')
        wellFormed(value);
    if (typeof value === 'number' || typeof value === 'string' || typeof value === 'boolean' || value === null ||
        isUint8Array(value))
        return;
    const what = `parameter ${index + 1}`;
    if (typeof value === 'bigint')
        integer(value, what, true);
    else if (typeof value !== 'object')
        throw new TypeError(`${what} has an unsupported type: ${typeof value}`);
    else if (!isDate(value))
        throw new TypeError(`${what} is an object; pass JSON as a string`);
    else if (Number.isNaN(Date.prototype.getTime.call(value)))
        throw new RangeError(`${what} is an invalid Date`);
}

/**
 * The checked values of a statement's parameters, in order.
 * @param {(string | null)[]} names  with their prefixes
 * @param {Parameters} parameters
 */
function boundValues(names, parameters) {
    const values = Array.isArray(parameters) ? parameters : names.map((name) => namedValue(parameters, name ?? '?'));
    for (let i = 0; i < values.length; i++)
        requireParameter(values[i], i);
    return values;
}

/** A checked copy of one parameter, for a call that may start later.  @param {number} index */
function parameterCopy(value, index) {
    requireParameter(value, index);
    if (isScalar(value))
        return isUint8Array(value) ? new Uint8Array(value) : value;
    return new Date(Date.prototype.getTime.call(value));
}

/**
 * A repeated name gets its column's number, so that no value is lost in an object.
 * @param {string[]} columns
 */
function distinctNames(columns) {
    const names = new Set();
    columns.forEach((name, i) => {
        while (names.has(name))
            name += `:${i + 1}`;
        names.add(name);
    });
    return [...names];
}

/**
 * Adds `columns`, `changes` and `lastId` to an array of rows.  The library's last id outlives its
 * statement, so it counts only after an insert.
 * @param {SqlText} text
 * @param {(value: bigint) => bigint | number} int
 */
function sqlResult(rows, text, int, {columns, changes, lastId}) {
    Object.defineProperty(rows, 'columns', {value: columns});
    Object.defineProperty(rows, 'changes', {value: Number(changes)});
    return Object.defineProperty(rows, 'lastId', {value: int(changes > 0 && text.inserts ? BigInt(lastId) : 0n)});
}

const runResult = ({changes, lastId}) => ({changes, lastInsertRowid: lastId});

module.exports = {
    SqlText, plainParameters, statementParameters, boundValues, parameterCopy, distinctNames,
    sqlResult, runResult,
};
