// SPDX-License-Identifier: Apache-2.0
// Copies values to and from the memory that JavaScript shares with the addon.  addon/addon_packed.h
// describes the format.  A *place* is an index of its 8-byte words.
// @ts-check
'use strict';

const {isDate} = require('node:util').types;
const {K, KilnError, isUint8Array, lengthOf, wellFormed} = require('./kiln_native.js');
const {addon, outcomeBytes, copyOfBytes} = require('./kiln_addon.js');
const {objectLiteral} = require('./kiln_rows.js');

/** @typedef {{arrays?: Set<string>, microseconds: boolean, numbers: boolean}} Shape  `numbers`: for safe integers */

const NULL = 0, TEXT = 1, INT = 2, DOUBLE = 3, BOOL = 4, BYTES = 5, DATETIME = 6, GROUP = 7, ARRAY = 8, HUGE = 9,
    OTHER = 10, SUBSTRING = 11, EXTERNAL = 12, COUNT = 13;
const CELL_WORDS = 2;

/** @param {ArrayBufferLike} buffer  @param {number} offset */
const viewsOf = (buffer, offset = 0) => ({
    bytes: Buffer.from(buffer, offset), halves: new Uint32Array(buffer, offset), reals: new Float64Array(buffer, offset),
    bigs: new BigInt64Array(buffer, offset),
});

/** The words of these bytes with their zero.  @param {number} size */
const wordsOf = (size) => (size >>> 3) + 1;

// ---- input -------------------------------------------------------------------------------------

const INPUT_WORDS_MIN = 1 << 13, KEPT_WORDS_MAX = 1 << 19;
const SHORT_TEXT_MAX = 32, ESTIMATED_TEXT_MAX = 1 << 16;

// It is a stack, because a getter or an iterator of the program may call the binding itself.
let input = viewsOf(new ArrayBuffer(0)), top = 0;

/** @param {number} words */
function resize(words) {
    const next = viewsOf(new ArrayBuffer(8 * words));
    next.bigs.set(input.bigs.subarray(0, top));
    addon.share(next.bytes.buffer);
    input = next;
}
resize(INPUT_WORDS_MIN);

/** @param {number} words */
function reserve(words) {
    if (top + words > input.reals.length)
        resize(2 * top + words);
}

/** The place of the next value.  Pass it to `release` in any case. */
const nextPlace = () => top;

/** Removes the values from this place on.  @param {number} place */
function release(place) {
    top = place;
    if (place === 0 && input.reals.length > KEPT_WORDS_MAX)
        resize(INPUT_WORDS_MIN);
}

/** @param {number} type  @param {number} size  @returns {number} its place */
function packCell(type, size) {
    reserve(CELL_WORDS);
    const place = top, {halves} = input;
    halves[2 * place] = type;
    halves[2 * place + 1] = size;
    top = place + CELL_WORDS;
    return place;
}

/** Adds the cell before bytes that have been written.  @param {number} type  @param {number} size */
function endBytes(type, size) {
    const place = packCell(type, size);
    input.bytes[8 * top + size] = 0;
    top += wordsOf(size);
    return place;
}

/** For a short text, a loop is faster than a call.  @param {string} text  @param {number} at */
function writeAscii(text, at) {
    const {bytes} = input;
    let bits = 0;
    for (let i = 0; i < text.length; i++) {
        const code = text.charCodeAt(i);
        bits |= code;
        bytes[at + i] = code;
    }
    return bits < 0x80;
}

/** @param {string} text */
function packText(text, type = TEXT) {
    const sizeMax = text.length <= ESTIMATED_TEXT_MAX ? 3 * text.length : Buffer.byteLength(text);
    reserve(CELL_WORDS + wordsOf(sizeMax));
    const at = 8 * (top + CELL_WORDS);
    if (text.length <= SHORT_TEXT_MAX && writeAscii(text, at))
        return endBytes(type, text.length);
    return endBytes(type, input.bytes.write(wellFormed(text), at, sizeMax));
}

/** @param {Uint8Array} bytes */
function packUint8Array(bytes) {
    const size = lengthOf.call(bytes);
    if (size > 0xffffffff)
        throw new KilnError(K.TOOBIG, 'a value must be less than 4 GiB');
    reserve(CELL_WORDS + wordsOf(size));
    if (size > 0) // an empty one may be detached
        input.bytes.set(bytes, 8 * (top + CELL_WORDS));
    endBytes(BYTES, size);
}

/** @param {unknown} value  @param {string} what */
function packBytes(value, what) {
    if (typeof value === 'string')
        packText(value);
    else if (isUint8Array(value))
        packUint8Array(value);
    else
        throw new TypeError(`${what} must be a string, a Buffer or a Uint8Array`);
}

/** @param {number} type  @param {number} real */
function packReal(type, real) {
    const place = packCell(type, 0);
    input.reals[place + 1] = real;
}

/** @param {bigint} big */
function packBigInt(big) {
    const fits = BigInt.asIntN(64, big) === big, place = fits ? packCell(INT, 0) : packText(`${big}`, HUGE);
    if (fits)
        input.bigs[place + 1] = big;
    else
        input.reals[place + 1] = Number(big);
}

/** Completes the cell of an array or a group.  @param {number} place  @param {number} count */
function endList(place, count) {
    input.halves[2 * place + 1] = count;
    input.reals[place + 1] = top - place;
}

/** An array whose elements `pack` adds.  @template T  @param {Iterable<T>} values  @param {(value: T) => void} pack */
function packList(values, pack) {
    const place = packCell(ARRAY, 0);
    let count = 0;
    for (const value of values) {
        pack(value);
        count++;
    }
    endList(place, count);
}

/** @param {unknown[]} array  @param {number} depth  @param {number} nesting */
function packArray(array, depth, nesting) {
    if (nesting >= K.JSON_DEPTH_MAX)
        throw new KilnError(K.TOOBIG, `arrays and objects are nested more than ${K.JSON_DEPTH_MAX} deep`);
    const place = packCell(ARRAY, 0);
    let count = 0;
    for (; count < array.length; count++)
        packValue(array[count], depth, nesting + 1);
    endList(place, count);
}

/** @param {Record<string, unknown>} object  @param {number} depth  @param {number} nesting */
function packObject(object, depth, nesting) {
    if (depth > K.RECORD_DEPTH_MAX)
        throw new KilnError(K.TOOBIG, `groups are nested more than ${K.RECORD_DEPTH_MAX} deep`);
    const place = packCell(GROUP, 0);
    let count = 0;
    for (const key in object) {
        const value = Object.prototype.hasOwnProperty.call(object, key) ? object[key] : undefined;
        if (value !== undefined) {
            packText(key);
            packValue(value, depth + 1, nesting + 1);
            count++;
        }
    }
    endList(place, count);
}

/**
 * The addon refuses a value of an unsupported type, because it knows the field.
 * @param {any} value  @param {number} depth  the objects around it  @param {number} nesting  the same, with the arrays
 * @returns {unknown} nothing of use
 */
function packValue(value, depth = 0, nesting = 0) {
    if (typeof value === 'string')
        return packText(value);
    if (typeof value === 'number')
        return packReal(DOUBLE, value);
    if (typeof value === 'boolean')
        return packCell(BOOL, value ? 1 : 0);
    if (typeof value === 'bigint')
        return packBigInt(value);
    if (value === null)
        return packCell(NULL, 0);
    if (Array.isArray(value))
        return packArray(value, depth, nesting);
    if (isUint8Array(value))
        return packUint8Array(value);
    const tag = Object.prototype.toString.call(value);
    if (tag === '[object Object]')
        return packObject(value, depth, nesting);
    return isDate(value) ? packReal(DATETIME, value.getTime()) : packText(tag, OTHER);
}

// ---- output ------------------------------------------------------------------------------------

const GENERATE_USES = 16, GENERATE_NAMES_MAX = 128;
const outcome = viewsOf(outcomeBytes.buffer, outcomeBytes.byteOffset);
/** @type {any[]} */
const NO_EXTERNALS = [];
/** @type {Shape} */
const PLAIN = {microseconds: false, numbers: false};

// The result that is being read.  No code of the program runs meanwhile.
let output = outcome, at = 0, texts = '', textAt = 0, externals = NO_EXTERNALS, externalAt = 0, shape = PLAIN;

/** @type {Map<number, Layout>} */
const layouts = new Map();
let epoch = 0;

// Creates the objects that have one list of names.  A frequent one gets a generated function (kiln_rows.js).
class Layout {
    #uses = 0;
    /** @type {(() => Record<string, unknown>) | undefined} */
    #generated;

    /** @param {string[]} names */
    constructor(names) {
        this.names = names;
    }

    create() {
        if (this.#generated !== undefined)
            return this.#generated();
        if (++this.#uses === GENERATE_USES && this.names.length <= GENERATE_NAMES_MAX) {
            try {
                this.#generated = new Function('read', `return () => (${objectLiteral(this.names, () => 'read()')});`)(read);
            } catch {
                // --disallow-code-generation-from-strings
            }
        }
        return Object.fromEntries(this.names.map((name) => [name, read()]));
    }
}

/** @param {number} number  of the layout */
function readObject(number) {
    let layout = layouts.get(number);
    if (layout === undefined)
        layouts.set(number, layout = new Layout(addon.layout(number)));
    const object = layout.create();
    if (shape.arrays !== undefined) {
        for (const name of layout.names) {
            if (shape.arrays.has(name) && object[name] !== null && !Array.isArray(object[name]))
                object[name] = [object[name]];
        }
    }
    return object;
}

/** @param {number} count */
function readArray(count) {
    const array = new Array(count);
    for (let i = 0; i < count; i++)
        array[i] = read();
    return array;
}

/** @param {number} place  of its cell  @param {boolean} isSigned */
function readExact(place, isSigned) {
    const low = output.halves[2 * place + 2], high = output.halves[2 * place + 3];
    if (high === 0)
        return low;
    const number = (isSigned ? high | 0 : high) * 2 ** 32 + low;
    if (Number.isSafeInteger(number))
        return number;
    return isSigned ? output.bigs[place + 1] : BigInt.asUintN(64, output.bigs[place + 1]);
}

/** A time that no Date can hold stays a BigInt.  @param {bigint} microseconds */
function dateOf(microseconds) {
    const date = new Date(Number(microseconds / 1000n - (microseconds % 1000n < 0n ? 1n : 0n)));
    return Number.isNaN(date.getTime()) ? microseconds : date;
}

/** @param {number} type  @param {number} size */
function readBytes(type, size) {
    const start = 8 * at;
    at += wordsOf(size);
    if (type === BYTES)
        return copyOfBytes(output.bytes, start, size);
    const text = output.bytes.toString(undefined, start, start + size);
    if (type === TEXT)
        return text;
    const big = BigInt(text);
    return shape.numbers && Number.isSafeInteger(Number(big)) ? Number(big) : big;
}

/** The next value, inside a callback of `unpack`.  @returns {any} */
function read() {
    const place = at, type = output.halves[2 * place], size = output.halves[2 * place + 1];
    at = place + CELL_WORDS;
    switch (type) {
    case SUBSTRING: return texts.substring(textAt, textAt += size);
    case DOUBLE: return output.reals[place + 1];
    case INT: return shape.numbers ? readExact(place, true) : output.bigs[place + 1];
    case GROUP: return readObject(size);
    case ARRAY: return readArray(size);
    case COUNT: return readExact(place, false);
    case BOOL: return size !== 0;
    case NULL: return null;
    case DATETIME: return shape.microseconds ? output.bigs[place + 1] : dateOf(output.bigs[place + 1]);
    case EXTERNAL: return externals[externalAt++];
    default: return readBytes(type, size);
    }
}

/**
 * Calls `take` until it has read the whole output, and returns the list of its results.
 * @template T  @param {import('./kiln_addon.js').Packed} result  @param {Shape} given  @param {() => T} take
 */
function unpack(result, given, take) {
    if (typeof result === 'string') {
        texts = result;
    } else {
        [texts] = externals = result;
        output = result[1] === undefined ? outcome : viewsOf(result[1]);
        externalAt = 2;
    }
    if (epoch !== output.halves[0]) { // the header has the epoch of the layouts, and the end
        epoch = output.halves[0];
        layouts.clear();
    }
    shape = given;
    at = CELL_WORDS;
    textAt = 0;
    try {
        const end = output.reals[1], list = at < end ? [take()] : [];
        while (at < end)
            list.push(take());
        return list;
    } finally {
        output = outcome;
        externals = NO_EXTERNALS;
    }
}

module.exports = {nextPlace, release, packValue, packBytes, packList, unpack, read, PLAIN};
