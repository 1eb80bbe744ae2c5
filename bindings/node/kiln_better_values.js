// SPDX-License-Identifier: Apache-2.0
// Parameters and the results of functions, by better-sqlite3's rules.
// @ts-check
'use strict';

const {isUint8Array} = require('node:util').types;

/** @typedef {null | undefined | number | bigint | string | Uint8Array} Bindable */

const INVALID = Symbol('invalid'), TOO_BIG = Symbol('too big');
const TOO_MANY = 'Too many parameter values were provided';
const SHOWN_BYTES = 32; // of a value, for `verbose`

/** What the addon takes for a value, or why there is nothing.  @param {unknown} value */
function bindable(value) {
    if (typeof value === 'number' || typeof value === 'string' || value === null || value === undefined)
        return value;
    if (typeof value === 'bigint')
        return BigInt.asIntN(64, value) === value ? value : TOO_BIG;
    if (isUint8Array(value))
        return value;
    return ArrayBuffer.isView(value) ? new Uint8Array(value.buffer, value.byteOffset, value.byteLength) : INVALID;
}

/** @param {unknown} given  @returns {Bindable} */
function parameter(given) {
    const value = bindable(given);
    if (value === INVALID)
        throw new TypeError('SQLite3 can only bind numbers, strings, bigints, buffers, and null');
    if (value === TOO_BIG)
        throw new RangeError('The bound string, buffer, or bigint is too big');
    return /** @type {Bindable} */ (value);
}

/** @param {unknown} given  @param {string} what  the function */
function functionResult(given, what) {
    const value = bindable(given);
    if (value === INVALID)
        throw new TypeError(`${what} returned an invalid value`);
    if (value === TOO_BIG)
        throw new RangeError(`${what} returned a bigint that was too big`);
    return value;
}

/** @param {unknown} value */
const isSimple = (value) => typeof value === 'number' || typeof value === 'string' || value === null;

/** Also an object of another realm.  @param {object} value */
function isPlainObject(value) {
    const prototype = Object.getPrototypeOf(value);
    return prototype === Object.prototype || prototype === null ||
        (Object.getPrototypeOf(prototype) === null && Object.hasOwn(prototype, 'isPrototypeOf'));
}

// Puts the arguments of a statement in the order of its parameters.
class Binder {
    #count;
    /** @type {number[]} */
    #anonymous = [];
    /** @type {{name: string, index: number}[]} */
    #named = [];

    /** @param {(string | null)[]} names  with their prefixes */
    constructor(names) {
        this.#count = names.length;
        names.forEach((name, index) => {
            if (name === null)
                this.#anonymous.push(index);
            else
                this.#named.push({name: name.slice(1), index});
        });
    }

    /** This runs the program's getters.  @param {unknown[]} given  @returns {Bindable[]} */
    values(given) {
        if (given.length === this.#count && this.#named.length === 0 && given.every(isSimple))
            return /** @type {Bindable[]} */ (given);
        /** @type {Bindable[]} */
        const values = new Array(this.#count);
        let placed = 0, hasObject = false;
        /** @param {unknown} each */
        const place = (each) => {
            const value = parameter(each);
            if (placed === this.#anonymous.length)
                throw new RangeError(TOO_MANY);
            values[this.#anonymous[placed++]] = value;
        };
        for (const argument of given) {
            if (Array.isArray(argument)) {
                for (let i = 0; i < argument.length; i++)
                    place(argument[i]);
            } else if (Object(argument) !== argument || ArrayBuffer.isView(argument)) {
                place(argument);
            } else if (isPlainObject(/** @type {object} */ (argument))) {
                if (hasObject)
                    throw new TypeError('You cannot specify named parameters in two different objects');
                hasObject = true;
                this.#placeNamed(values, /** @type {Record<string, unknown>} */ (argument));
            } else if (this.#named.length > 0) {
                throw new TypeError('Named parameters can only be passed within plain objects');
            } else {
                place(argument);
            }
        }
        if (!hasObject && this.#named.length > 0)
            throw new TypeError('Missing named parameters');
        if (placed < this.#anonymous.length)
            throw new RangeError('Too few parameter values were provided');
        return values;
    }

    /** @param {Bindable[]} values  @param {Record<string, unknown>} object */
    #placeNamed(values, object) {
        for (const {name, index} of this.#named) {
            if (!Object.hasOwn(object, name))
                throw new RangeError(`Missing named parameter "${name}"`);
            values[index] = parameter(object[name]);
        }
    }
}

/** @param {Bindable} value */
function literal(value) {
    if (value === null || value === undefined || Number.isNaN(value))
        return 'NULL';
    if (typeof value === 'bigint' || typeof value === 'number')
        return typeof value === 'number' ? String(value).replace(/^-?\d+$/, '$&.0') : String(value);
    const bytes = Buffer.from(value), shown = bytes.subarray(0, SHOWN_BYTES);
    const rest = bytes.length > shown.length ? `/*+${bytes.length - shown.length} bytes*/` : '';
    return (typeof value === 'string' ? `'${shown.toString().replaceAll('\'', '\'\'')}'` : `x'${shown.toString('hex')}'`) + rest;
}

/**
 * The text with its values, for the option `verbose` and a statement's `toString`.
 * @param {InstanceType<typeof import('./kiln_sql_text.js').SqlText>} text
 * @param {Bindable[]} values
 */
const expanded = (text, values) => text.replaceParameters((index) => literal(values[index]));

module.exports = {Binder, functionResult, expanded};
