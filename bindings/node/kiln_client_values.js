// SPDX-License-Identifier: Apache-2.0
// Records as JSON, in the mapping of kiln_json(3), with the types of the rest of the binding.
'use strict';

const {isUint8Array} = require('./kiln_native.js');
const {addon} = require('./kiln_addon.js');
const {unpack, read, PLAIN} = require('./kiln_packed.js');
const {exact} = require('./kiln_values.js');

const isSpecial = (name) => /^\$+(id|version|int|double|bytes|datetime|items)$/.test(name);
const asBuffer = (bytes) => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
const asText = (bytes) => asBuffer(bytes).toString();

// A number gets a decimal point, so that it defines a new field as a double.  An int field takes it.
function toJson(value) {
    if (value == null || typeof value === 'string' || typeof value === 'boolean')
        return JSON.stringify(value ?? null);
    if (typeof value === 'bigint')
        return String(value);
    if (typeof value === 'number') {
        return !Number.isFinite(value) || Object.is(value, -0)
            ? `{"$double":"${value === 0 ? '-0' : value}"}` : String(value).replace(/^-?\d+$/, '$&.0');
    }
    if (isUint8Array(value))
        return `{"$bytes":"${asBuffer(value).toString('hex')}"}`;
    if (value instanceof Date)
        return `{"$datetime":"${value.toISOString()}"}`;
    if (Array.isArray(value))
        return `[${Array.from(value, toJson)}]`;
    if (Object.prototype.toString.call(value) !== '[object Object]')
        throw new TypeError(`cannot store ${Object.prototype.toString.call(value)} in a field`);
    return `{${Object.entries(value).map(([name, member]) =>
        `${JSON.stringify(isSpecial(name) ? `$${name}` : name)}:${toJson(member)}`)}}`;
}

// In a condition a whole number stays an integer, so that it can select one partition.
function conditionToJson(value) {
    const whole = (part) => Array.isArray(part) ? part.map(whole)
        : Number.isSafeInteger(part) ? BigInt(part) : part;
    return toJson(Object.fromEntries(Object.entries(value).map(([name, part]) => [name, whole(part)])));
}

const NUMBERS = {...PLAIN, numbers: true};
const shapeOf = (int) => int === exact ? NUMBERS : PLAIN;
const readFound = () => ({id: read(), version: read(), record: read()});

const recordFromJson = (bytes, int) => unpack(addon.fromJson(bytes, true), shapeOf(int), readFound)[0];
const rowFromJson = (bytes, int) => unpack(addon.fromJson(bytes, false), shapeOf(int), readFound)[0].record.row;

// For a result of `addon.clientGet`.
const recordFromPacked = (result, id, int) =>
    unpack(result, shapeOf(int), () => ({id, version: read(), record: read()}))[0];

module.exports = {toJson, conditionToJson, recordFromJson, rowFromJson, recordFromPacked, asBuffer, asText};
