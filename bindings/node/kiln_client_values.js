// SPDX-License-Identifier: Apache-2.0
// Records as JSON, in the mapping of kiln_json(3), with the types of the rest of the binding.
'use strict';

const {isUint8Array} = require('./kiln_native.js');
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

function merged(pieces) {
    const fields = new Map();
    for (const [name, value] of pieces.flatMap(Object.entries))
        fields.set(name, fields.has(name) ? [fields.get(name), value].flat() : value);
    return Object.fromEntries(fields);
}

function valueOf(json, int) {
    if (json === null || typeof json !== 'object')
        return json;
    if (Array.isArray(json))
        return json.map((element) => valueOf(element, int));
    if (json.$int !== undefined)
        return int(BigInt(json.$int));
    if (json.$double !== undefined)
        return Number(json.$double);
    if (json.$bytes !== undefined)
        return Buffer.from(json.$bytes, 'hex');
    if (json.$datetime !== undefined)
        return new Date(json.$datetime);
    if (json.$items !== undefined)
        return merged(valueOf(json.$items, int));
    return Object.fromEntries(Object.entries(json).map(([name, member]) =>
        [isSpecial(name) && name[1] === '$' ? name.slice(1) : name, valueOf(member, int)]));
}

// JSON.parse cannot tell 1 from 1.0, so integers outside strings are tagged first.
const parse = (bytes) => JSON.parse(asText(bytes).replace(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g,
    (token) => /^-?\d+$/.test(token) ? `{"$int":"${token}"}` : token));

function recordFromJson(bytes, int) {
    const {$id, $version = 0, ...fields} = parse(bytes);
    const number = (json) => exact(BigInt(valueOf(json, BigInt)));
    return {id: number($id), version: number($version), record: valueOf(fields, int)};
}

const rowFromJson = (bytes, int) => valueOf(parse(bytes), int);

module.exports = {toJson, conditionToJson, recordFromJson, rowFromJson, asBuffer, asText};
