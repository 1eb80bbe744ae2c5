// SPDX-License-Identifier: Apache-2.0
// The names of types, the option `integers`, and tuples as keys.
'use strict';

const {K, integer} = require('./kiln_native.js');
const {addon, SAFE_NUMBERS} = require('./kiln_addon.js');
const {nextPlace, release, packValue, packBytes, unpack, read, PLAIN} = require('./kiln_packed.js');

const TYPES = new Map([
    ['text', K.TEXT], ['int', K.INT], ['double', K.DOUBLE], ['bool', K.BOOL], ['bytes', K.BYTES],
    ['datetime', K.DATETIME], ['group', K.GROUP], ['any', K.ANY],
]);
const PART_UINT = 0, PART_DESCENDING = 16; // as in addon_key_format.c

function typeNamed(name) {
    if (!TYPES.has(name))
        throw new TypeError(`unknown type ${name}; use one of ${[...TYPES.keys()].join(', ')}`);
    return TYPES.get(name);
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

// Keys that sort as tuples of the given types; a type that begins with '-' is descending.
class KeyFormat {
    #parts;

    constructor(...types) {
        this.#parts = Uint8Array.from(types, (given) => {
            const name = given.replace(/^-/, ''), type = name === 'uint' ? PART_UINT : TYPES.get(name);
            if (type === undefined || type === K.GROUP || type === K.ANY)
                throw new TypeError(`unsupported type for a key part: ${given}`);
            return type + (name === given ? 0 : PART_DESCENDING);
        });
    }

    #isUnsigned(index) {
        return this.#parts[index] % PART_DESCENDING === PART_UINT;
    }

    // `pack` adds the input that follows the parts.
    #call(call, pack) {
        const place = nextPlace();
        try {
            packValue(this.#parts);
            pack();
            return unpack(call(place), PLAIN, read);
        } finally {
            release(place);
        }
    }

    encode(...values) {
        if (values.length > this.#parts.length)
            throw new TypeError(`too many values: the key format has ${this.#parts.length} parts`);
        const signed = values.map((value, i) =>
            this.#isUnsigned(i) ? BigInt.asIntN(64, BigInt(integer(value, `part ${i}`))) : value);
        return this.#call(addon.keyEncode, () => packValue(signed))[0];
    }

    decode(key) {
        return this.#call(addon.keyDecode, () => packBytes(key, 'a key'))
            .map((value, i) => this.#isUnsigned(i) ? BigInt(value) : value);
    }
}

module.exports = {KeyFormat, typeNamed, exact, integersOf, conversionOf};
