// SPDX-License-Identifier: Apache-2.0
// The parameters, rows and results of SQL.  A database and a client both use this file, so they agree.
'use strict';

const {isDate} = require('node:util').types;
const {K, KilnError, integer, isUint8Array, wellFormed} = require('./kiln_native.js');

/** @typedef {unknown[] | Map<string, unknown>} Parameters by position, or by name */
/** @typedef {InstanceType<typeof import('./kiln_sql_text.js').SqlText>} SqlText */

const isObject = (value) => Object.prototype.toString.call(value) === '[object Object]';
const isScalar = (value) => typeof value !== 'object' || value === null || isUint8Array(value);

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
    plainParameters, statementParameters, boundValues, parameterCopy, distinctNames, sqlResult, runResult,
};
