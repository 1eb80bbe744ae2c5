// SPDX-License-Identifier: Apache-2.0
// Values of JavaScript as items of records and as parts of keys, and back.
'use strict';

const {isDate} = require('node:util').types;
const {c, K, KilnError, scope, copyOf, check, integer, isUint8Array} = require('./kiln_native.js');
const {SAFE_NUMBERS} = require('./kiln_addon.js');

const TYPES = new Map([
    ['text', K.TEXT], ['int', K.INT], ['double', K.DOUBLE], ['bool', K.BOOL], ['bytes', K.BYTES],
    ['datetime', K.DATETIME], ['group', K.GROUP], ['any', K.ANY],
]);
const typeName = (type) => [...TYPES.keys()].find((name) => TYPES.get(name) === type);

function typeNamed(name) {
    if (!TYPES.has(name))
        throw new TypeError(`unknown type ${name}; use one of ${[...TYPES.keys()].join(', ')}`);
    return TYPES.get(name);
}

// The type that a new field gets from its first value.
function typeOf(value, what) {
    switch (typeof value) {
    case 'string': return K.TEXT;
    case 'bigint': return K.INT;
    case 'number': return K.DOUBLE;
    case 'boolean': return K.BOOL;
    }
    if (isUint8Array(value))
        return K.BYTES;
    if (isDate(value))
        return K.DATETIME;
    if (Object.prototype.toString.call(value) === '[object Object]')
        return K.GROUP;
    throw new TypeError(`${what} has an unsupported type: ${Object.prototype.toString.call(value)}`);
}

// The members of the kiln_item that holds a value as this type.
function itemOf(memory, type, value, what) {
    const given = typeOf(value, what);
    if (type === K.ANY)
        return itemOf(memory, given, value, what);
    if (type === K.INT && (given === K.INT || given === K.DOUBLE))
        return {type, integer: integer(value, what, true)};
    if (type === K.DATETIME && given === K.INT)
        return {type, integer: integer(value, what, true)};
    if (type !== given)
        throw new KilnError(K.CONSTRAINT, `${what} is ${typeName(type)}, not ${typeName(given)}`);
    switch (type) {
    case K.DOUBLE: return {type, real: value};
    case K.BOOL: return {type, integer: value ? 1 : 0};
    case K.GROUP: return {type};
    case K.DATETIME:
        if (Number.isNaN(value.getTime()))
            throw new RangeError(`${what} is an invalid Date`);
        return {type, integer: BigInt(value.getTime()) * 1000n};
    }
    const {address, size} = memory.bytes(value, what);
    return {type, 'data.data': address, 'data.size': size};
}

// A time that no Date can hold stays a BigInt.
function dateOf(microseconds) {
    const date = new Date(Number(microseconds / 1000n - (microseconds % 1000n < 0n ? 1n : 0n)));
    return Number.isNaN(date.getTime()) ? microseconds : date;
}

const exact = (big) => Number.isSafeInteger(Number(big)) ? Number(big) : big;
const INTEGERS = new Map([['bigint', (big) => big], ['number', exact]]);

// The function that converts the BigInt of a stored integer, as the option `integers` selects.
function integersOf(name, inherited = INTEGERS.get('bigint')) {
    if (name !== undefined && !INTEGERS.has(name))
        throw new TypeError(`the option integers must be 'bigint' or 'number', not ${String(name)}`);
    return INTEGERS.get(name) ?? inherited;
}

// The addon's flags for such a function.
const conversionOf = (int) => int === exact ? SAFE_NUMBERS : 0;

// The value of one of an array of kiln_item: of a group an empty object, without a type null.
function valueOf(items, i, {microseconds, int}) {
    const type = items.get('type', i);
    switch (type) {
    case K.INT: return int(items.get('integer', i));
    case K.DOUBLE: return items.get('real', i);
    case K.BOOL: return items.get('integer', i) !== 0n;
    case K.GROUP: return {};
    case K.DATETIME:
        return microseconds ? items.get('integer', i) : dateOf(items.get('integer', i));
    case K.TEXT:
    case K.BYTES: {
        const data = copyOf(items.get('data.data', i), items.get('data.size', i));
        return type === K.TEXT ? data.toString() : data;
    }
    default: return null;
    }
}

function itemArray(memory, items) {
    const array = memory.array('kiln_item', items.length);
    items.forEach((item, i) => array.set(item, i));
    return array.address;
}

// Keys that sort as tuples of the given types; a type that begins with '-' is descending.
class KeyFormat {
    #parts;

    constructor(...types) {
        this.#parts = types.map((given) => {
            const name = given.replace(/^-/, '');
            if (!Object.hasOwn(c, `key_read_${name}`))
                throw new TypeError(`unsupported type for a key part: ${given}`);
            return {name, flags: name === given ? 0 : K.DESCENDING};
        });
    }

    static #argumentsOf(memory, name, value, what) {
        if (name === 'uint')
            return [integer(value, what)];
        const item = itemOf(memory, typeNamed(name), value, what);
        return 'data.data' in item ? [item['data.data'], item['data.size']]
            : [item.integer ?? item.real];
    }

    encode(...values) {
        if (values.length > this.#parts.length)
            throw new TypeError(`too many values: the key format has ${this.#parts.length} parts`);
        return scope((memory) => {
            const key = memory.array('kiln_key', 1);
            values.forEach((value, i) => {
                const {name, flags} = this.#parts[i];
                const parameters = KeyFormat.#argumentsOf(memory, name, value, `part ${i}`);
                check(c[`key_${name}`](key.address, ...parameters, flags));
            });
            return key.copy(key.layout.members.data.offset, key.get('size'));
        });
    }

    decode(key) {
        return scope((memory) => {
            const rest = memory.slices([key], 'a key').address;
            const word = memory.word(), buffer = memory.block(K.KEY_MAX);
            return this.#parts.map(({name, flags}) => {
                const room = name === 'text' || name === 'bytes' ? [buffer.address, K.KEY_MAX] : [];
                check(c[`key_read_${name}`](rest, flags, ...room, word.address));
                switch (name) {
                case 'int': return word.read('i64');
                case 'uint': return BigInt(word.read('u64'));
                case 'double': return word.read('f64');
                case 'bool': return word.read('u8') !== 0;
                case 'datetime': return dateOf(word.read('i64'));
                case 'text': return buffer.copy(0, word.read('u64')).toString();
                default: return buffer.copy(0, word.read('u64'));
                }
            });
        });
    }
}

module.exports = {KeyFormat, typeNamed, typeOf, itemOf, valueOf, itemArray, exact, integersOf,
    conversionOf};
