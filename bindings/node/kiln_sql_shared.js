// SPDX-License-Identifier: Apache-2.0
// The parameters, rows and results of SQL.  A database and a client both use this file, so they agree.
'use strict';

const {isDate} = require('node:util').types;
const {K, KilnError, integer, isUint8Array, wellFormed} = require('./kiln_native.js');
const {typeOf, itemOf} = require('./kiln_values.js');

/** @typedef {unknown[] | Map<string, unknown>} Parameters by position, or by name */

const TOKEN = new RegExp([
    /(--[^\n]*|\/\*[^]*?(?:\*\/|$))/, /'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^\]]*\]?/,
    /\?\d*|[:@$](?:[\w$\x80-\uffff]|::)+(?:\([^\s)]*\))?/, /[\w$\x80-\uffff]+|\S/,
].map((part) => part.source).join('|'), 'g');
const PREFIX = /^[:@$]/;
const WRITING = /^(INSERT|REPLACE|UPDATE|DELETE|CREATE|DROP|ALTER)$/i;

const isObject = (value) => Object.prototype.toString.call(value) === '[object Object]';

// What the binding needs to know of a text without compiling it.
class SqlText {
    #inserts;
    #writes;
    effects; // kept here by kiln_sql_state.js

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
        return Array.from(names, (name) => name?.slice(1));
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
    const entries = Object.entries(parameters), named = new Map(entries);
    for (const [name, value] of entries.filter(([key]) => PREFIX.test(key))) {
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

/** A validated copy of one parameter.  A safe integer becomes a BigInt. */
function parameterCopy(value, what) {
    if (value === null)
        return null;
    if (typeOf(value, what) === K.GROUP)
        throw new TypeError(`${what} is an object; pass JSON as a string`);
    if (typeof value === 'bigint' || Number.isSafeInteger(value))
        return BigInt(integer(value, what, true));
    if (isDate(value))
        return new Date(value.getTime());
    return isUint8Array(value) ? new Uint8Array(value) : value;
}

/** The members of the kiln_item for a result of parameterCopy. */
const parameterItem = (memory, value, what) =>
    value === null ? {type: 0} : itemOf(memory, typeOf(value, what), value, what);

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
    return Object.defineProperties(rows, {
        columns: {value: columns}, changes: {value: Number(changes)},
        lastId: {value: int(changes > 0 && text.inserts ? BigInt(lastId) : 0n)},
    });
}

const runResult = ({changes, lastId}) => ({changes, lastInsertRowid: lastId});

module.exports = {
    SqlText, plainParameters, namedValue, statementParameters, parameterCopy, parameterItem,
    distinctNames, sqlResult, runResult,
};
