// SPDX-License-Identifier: Apache-2.0
// Loads the native addon (addon/), and declares its calls.
// @ts-check
'use strict';

const {existsSync} = require('node:fs');
const {join} = require('node:path');
const {isMainThread} = require('node:worker_threads');
const {SONAME} = require('./kiln_abi.js');
const {K, KilnError, nativeFolders, declareSql, declareClient} = require('./kiln_native.js');

/** @typedef {null | number | bigint | string | Buffer} Value  of a row */
/** @typedef {Value | undefined | boolean | Date | Uint8Array} Argument */
/** @typedef {(status: number, message: string | null, code: number) => Error} ErrorOf */
/** @typedef {string | Uint8Array} Bytes */
/** @typedef {Bytes | null | undefined} Optional */
/** @typedef {number | bigint} Integer */
/** @typedef {string | [texts: string, cells: ArrayBuffer | undefined, ...externals: unknown[]]} Packed  for `unpack` */
/** @typedef {(txn: number, container: number, place: number, id: Integer, version: Integer) => Integer} RecordWrite */
/** @template R  @typedef {(txn: number, coll: number, place: number) => R} OnKeys */
/** @template R  @typedef {(txn: number, coll: number, start: Optional, end: Optional, prefix: Optional) => R} OnRange */
/** @template R  @typedef {(txn: number, index: number, place: number, flags: number) => R} OnIndex */

/**
 * A handle is an address.  Each call throws its error.
 * @typedef {object} Addon
 * @property {number} revision
 * @property {(pack: Function, errorOf: ErrorOf, mapOf: Function) => ArrayBuffer} setup
 * @property {(soname: string) => string | null} link  returns the name of what is missing
 * @property {() => void} watchTermination  the end of this worker then interrupts its SQL and its waits
 * @property {(input: ArrayBufferLike) => void} share  a `place` is that of packed values in this memory
 * @property {(layout: number) => string[]} layout
 * @property {(db: number, kind: number, durability: number, timeoutMs: number) => number} begin
 * @property {(txn: number) => void} commit
 * @property {(txn: number) => void} abort
 * @property {(txn: number, lookup: number, name: string) => number} lookUp
 * @property {(txn: number, coll: number, key: Bytes) => false | number | Buffer} get
 * @property {(txn: number, coll: number, key: Bytes) => boolean} has
 * @property {(txn: number, coll: number, key: Bytes, value: Bytes, flags: number) => boolean} put
 * @property {(txn: number, coll: number, key: Bytes) => boolean} delete
 * @property {(txn: number, coll: number, key: Bytes, expected: Optional, desired: Optional) => boolean} compareSwap
 * @property {(txn: number, coll: number, key: Bytes, delta: Integer) => bigint} counterAdd
 * @property {OnKeys<number>} putMany
 * @property {OnKeys<Packed | undefined>} getMany
 * @property {OnKeys<number>} deleteMany
 * @property {OnKeys<number>} deleteBlind
 * @property {OnRange<Integer>} rangeCount
 * @property {OnRange<Integer | undefined>} rangeDelete
 * @property {OnRange<number>} rangeOpen
 * @property {(cursor: number, flags: number, wanted: number) => Buffer | undefined} rangeNext
 * @property {(cursor: number) => void} rangeClose
 * @property {(place: number) => Packed} keyEncode
 * @property {(place: number) => Packed} keyDecode
 * @property {RecordWrite} recordAdd
 * @property {RecordWrite} recordUpdate
 * @property {RecordWrite} recordUpsert
 * @property {RecordWrite} recordPatch
 * @property {(txn: number, container: number, id: Integer, version: Integer) => boolean} recordDelete
 * @property {(txn: number, container: number, id: Integer) => Packed} recordGet
 * @property {(txn: number, container: number, flags: number, from: Integer | undefined) => number} recordsOpen
 * @property {(txn: number, cursor: number, flags: number, wanted: number) => Packed} recordsNext
 * @property {(cursor: number) => void} recordsClose
 * @property {(txn: number, index: number) => number} indexWidth
 * @property {OnIndex<Integer>} indexCount
 * @property {OnIndex<number>} indexOpen
 * @property {(txn: number, cursor: number, flags: number, wanted: number, width: number) => Packed} indexNext
 * @property {(cursor: number) => Buffer} indexPosition
 * @property {(cursor: number) => void} indexClose
 * @property {(db: number, flags: number, waitMs: number, errorOf: ErrorOf) =>
 *     [session: number, sql: number]} open
 * @property {(session: number) => void} close  it frees the statements too
 * @property {(session: number, txn: number) => void} use
 * @property {(session: number) => boolean} inTransaction
 * @property {(session: number, source: string) => void} exec
 * @property {(session: number, source: string) => [statement: number, compiled: number,
 *     writes: number, width: number, parameters: (string | null)[]]} prepare
 * @property {(statement: number, types: number) => string[]} columns
 * @property {(session: number, query: string) => string | (string | null)[][]} origins  or why not
 * @property {(statement: number, flags: number, rowsMax: number, ...values: unknown[]) =>
 *     Value[] | string | undefined} run  see `valuesOf`
 * @property {(datums: number, count: number, flags: number) => Value[]} values
 * @property {(statement: number) => void} reset
 * @property {(statement: number) => void} finalize
 * @property {(session: number, name: string, kind: number, argumentCount: number, sqliteFlags: number,
 *     flags: number, callback: (event: number, group: number, ...values: Value[]) => unknown) => void} define
 * @property {(operation: number, handle: number, flags: number, timeoutMs: number, values: Argument[],
 *     done?: (error: Error | undefined, result: any) => void) => any} client  with `done`, on a thread
 * @property {(handle: number, container: string, id: number, timeoutMs: number) => Packed | undefined} clientGet
 * @property {(bytes: Uint8Array, isRecord: boolean) => Packed} fromJson
 * @property {() => void} clientsStop  interrupts the calls on threads, and waits for them
 */

const REVISION = 6;
const FILE = 'kiln.node';

// Flags of conversions and of `run`, as in addon.h and addon_sql.c.
const SAFE_NUMBERS = 1, ALL_NUMBERS = 2, BIND_DOUBLES = 4;
const START = 8, ARRAY = 16, RESET = 32, DISCARD = 64, REFRESH = 128;
const LOOKUPS = Object.freeze({ // as in addon_txn.c
    COLLECTION_FIND: 0, COLLECTION_CREATE: 1, CONTAINER_FIND: 2, CONTAINER_CREATE: 3, INDEX_FIND: 4,
});
const ARGUMENTS_MAX = 32; // values of `run` without ARRAY
const ROW_WIDTH_MAX = 64;
const {TEXT, INT, DOUBLE} = K;

// process.dlopen hides the file from bundlers, which cannot include it.
function load() {
    const file = nativeFolders().map((folder) => join(folder, FILE)).find(existsSync);
    if (file === undefined) {
        throw new Error(`cannot find ${FILE} in ${nativeFolders().join(' or ')}. ` +
            'kiln builds it if Node\'s headers are installed (node_api.h)');
    }
    const loaded = {exports: /** @type {Addon} */ ({})};
    process.dlopen(loaded, file);
    if (loaded.exports.revision !== REVISION)
        throw new Error(`cannot use ${file}: it comes from another version of kiln than this binding`);
    return loaded.exports;
}

const addon = load();

/** @type {ErrorOf} */
const errorOf = (status, message, errno) => new KilnError(status, message ?? undefined, errno);

/** @param {unknown[]} list  names and values in turn */
const mapOf = (list) => new Map(list.flatMap((name, n) => n % 2 === 0 ? [[String(name), list[n + 1]]] : []));

// struct addon_outcome
const memory = addon.setup(/** @param {unknown[]} values */ (...values) => values, errorOf, mapOf);
const outcome = new Float64Array(memory, 0, 4), exactLastId = new BigInt64Array(memory, 32, 1);
const rowWidth = new Float64Array(memory, 40, 1), outcomeBytes = Buffer.from(memory, 48 + 16 * ROW_WIDTH_MAX);
const rowWords = new Int32Array(memory, 48), rowReals = new Float64Array(memory, 48), rowBigs = new BigInt64Array(memory, 48);
const DONE = 0, CHANGES = 1, LAST_ID = 2, HAS_NEW_COLUMNS = 3;

/** Does the conversion return an integer as this, its nearest number?  @param {number} number  @param {number} flags */
const isNumber = (number, flags) => (flags & ALL_NUMBERS) !== 0 || ((flags & SAFE_NUMBERS) !== 0 && Number.isSafeInteger(number));

/** The session's last id after a `run`.  @param {number} flags  of the conversion */
const lastId = (flags) => isNumber(outcome[LAST_ID], flags) ? outcome[LAST_ID] : exactLastId[0];

/**
 * The values for a result of `addon.run`.  A string has the texts of one row of kiln_datum in the outcome.
 * @param {Value[] | string | undefined} result  @param {number} flags  of the conversion
 */
function valuesOf(result, flags) {
    if (typeof result !== 'string')
        return result;
    /** @type {Value[]} */
    const values = new Array(rowWidth[0] | 0);
    for (let i = 0, at = 0; i < values.length; i++) {
        const type = rowWords[4 * i];
        if (type === TEXT) {
            values[i] = result.substring(at, at += rowWords[4 * i + 1]);
        } else if (type === DOUBLE) {
            values[i] = rowReals[2 * i + 1];
        } else if (type === INT) {
            const low = rowWords[4 * i + 2], high = rowWords[4 * i + 3];
            const number = high === low >> 31 ? low : high * 2 ** 32 + (low >>> 0);
            values[i] = isNumber(number, flags) ? number : rowBigs[2 * i + 1];
        } else {
            values[i] = null;
        }
    }
    return values;
}

/** @param {Buffer} source  @param {number} start  @param {number} size */
function copyOfBytes(source, start, size) {
    const copy = Buffer.allocUnsafe(size);
    if (size > 32) {
        source.copy(copy, 0, start, start + size);
    } else {
        for (let i = 0; i < size; i++)
            copy[i] = source[start + i];
    }
    return copy;
}

/**
 * @param {string} library
 * @param {() => void} declare  loads it
 * @returns {() => void} a function that makes the library's calls available, once
 */
function linker(library, declare) {
    let isLinked = false;
    return () => {
        if (isLinked)
            return;
        declare();
        const missing = addon.link(SONAME.replace('libkiln', library));
        if (missing !== null)
            throw new KilnError(K.UNSUPPORTED, `cannot use ${library}: ${missing} is missing`);
        isLinked = true;
    };
}

linker('libkiln', () => {})();
if (!isMainThread)
    addon.watchTermination();
const linkSql = linker('libkiln-sql', declareSql), linkClient = linker('libkiln-client', declareClient);

module.exports = {
    addon, linkSql, linkClient, outcome, lastId, valuesOf, outcomeBytes, copyOfBytes, LOOKUPS, SAFE_NUMBERS, ALL_NUMBERS,
    BIND_DOUBLES, START, ARRAY, RESET, DISCARD, REFRESH, ARGUMENTS_MAX, DONE, CHANGES, HAS_NEW_COLUMNS,
};
