// SPDX-License-Identifier: Apache-2.0
// Collections: ordered maps of byte strings.
'use strict';

const {c, K, scope, check, integer, known, isUint8Array, wellFormed, checkedList, listOf} =
    require('./kiln_native.js');
const {addon, outcomeBytes, copyOfBytes} = require('./kiln_addon.js');
const {nextPlace, release, packBytes, packList, unpack, read, PLAIN} = require('./kiln_packed.js');
const {scan, limitOf, SCAN_REVERSE, SCAN_KEYS, BATCH_MAX} = require('./kiln_scan.js');
const {nativeMode, measure} = require('./kiln_compression.js');
const {nativeFeedMode} = require('./kiln_feed.js');

const BOUNDS = ['start', 'end', 'prefix'], SCAN_OPTIONS = [...BOUNDS, 'reverse', 'limit'];

// `struct batch` of addon_ranges.c: the count and the offsets have 64 bits each.
const batchHalves = new Uint32Array(outcomeBytes.buffer, outcomeBytes.byteOffset);
const BATCH_BYTES_AT = 8 * (2 * BATCH_MAX + 2);
const batchOffset = (index) => batchHalves[2 + 2 * index];

// Up to `wanted` entries, which share one Buffer; none at the end.
function nextEntries(cursor, flags, wanted) {
    const large = addon.rangeNext(cursor, flags, wanted), count = batchHalves[0];
    if (count === 0)
        return [];
    const {buffer, byteOffset} = large ?? copyOfBytes(outcomeBytes, BATCH_BYTES_AT, batchOffset(2 * count));
    const part = (index) =>
        Buffer.from(buffer, byteOffset + batchOffset(index), batchOffset(index + 1) - batchOffset(index));
    const batch = new Array(count);
    for (let i = 0; i < count; i++)
        batch[i] = (flags & SCAN_KEYS) !== 0 ? part(2 * i) : [part(2 * i), part(2 * i + 1)];
    return batch;
}

function requireBytes(value, what) {
    if (typeof value === 'string')
        wellFormed(value);
    else if (!isUint8Array(value))
        throw new TypeError(`${what} must be a string, a Buffer or a Uint8Array`);
}

function requireOptional(value, what) {
    if (value != null)
        requireBytes(value, what);
}

const snapshot = (bytes) => isUint8Array(bytes) ? new Uint8Array(bytes) : bytes;
const packKey = (key) => packBytes(key, 'a key');

function packEntry(entry) {
    if (!Array.isArray(entry))
        throw new TypeError('an entry must be a [key, value] array');
    packBytes(entry[0], 'a key');
    packBytes(entry[1], 'a value');
}

class Collection {
    #session;
    #number;

    constructor(session, number) {
        this.#session = session;
        this.#number = number;
    }

    // Arguments are evaluated first, so the transaction is looked at after the program's getters.
    #call(call, ...parameters) {
        return call(this.#session.handle(), this.#number, ...parameters);
    }

    #onList(call, list, pack) {
        const place = nextPlace();
        try {
            packList(list, pack);
            return call(this.#session.handle(), this.#number, place);
        } finally {
            release(place);
        }
    }

    #onRange(call, {start, end, prefix}) {
        requireOptional(start, 'a bound');
        requireOptional(end, 'a bound');
        requireOptional(prefix, 'a bound');
        return call(this.#session.handle(), this.#number, start, end, prefix);
    }

    feed(enabled, options) {
        check(this.#call(c.coll_feed, nativeFeedMode(enabled, options)));
    }

    compress(enabled, options) {
        check(this.#call(c.coll_compress, nativeMode(enabled, options)));
    }

    compression(options) {
        return measure((...parameters) => this.#call(c.coll_compression, ...parameters), options);
    }

    get(key) {
        requireBytes(key, 'a key');
        const result = addon.get(this.#session.handle(), this.#number, key);
        return typeof result === 'number' ? copyOfBytes(outcomeBytes, 0, result) : result || undefined;
    }

    has(key) {
        requireBytes(key, 'a key');
        return addon.has(this.#session.handle(), this.#number, key);
    }

    #put(key, value, flags) {
        requireBytes(key, 'a key');
        requireBytes(value, 'a value');
        return addon.put(this.#session.handle(), this.#number, key, value, flags);
    }

    put(key, value) {
        this.#put(key, value, K.PUT_REPLACE);
    }

    insert(key, value) {
        return this.#put(key, value, K.PUT_INSERT);
    }

    delete(key) {
        requireBytes(key, 'a key');
        return addon.delete(this.#session.handle(), this.#number, key);
    }

    compareSwap(key, expected, desired) {
        requireBytes(key, 'a key');
        requireOptional(expected, 'a value');
        requireOptional(desired, 'a value');
        return addon.compareSwap(this.#session.handle(), this.#number, key, expected, desired);
    }

    counterAdd(key, delta = 1) {
        requireBytes(key, 'a key');
        integer(delta, 'the delta', true);
        return this.#session.int(addon.counterAdd(this.#session.handle(), this.#number, key, delta));
    }

    putMany(entries) {
        this.#onList(addon.putMany, checkedList(entries, 'the entries'), packEntry);
    }

    getMany(keys) {
        const list = Array.isArray(keys) ? keys : listOf(keys, 'the keys', snapshot);
        const result = this.#onList(addon.getMany, list, packKey), values = new Array(list.length).fill(undefined);
        if (result === undefined) // a value is too large for one call
            return list.map((key) => this.get(key));
        unpack(result, PLAIN, () => values[read()] = read());
        return values;
    }

    deleteMany(keys) {
        return this.#onList(addon.deleteMany, checkedList(keys, 'the keys'), packKey);
    }

    deleteBlind(keys) {
        this.#onList(addon.deleteBlind, checkedList(keys, 'the keys'), packKey);
    }

    // A variable that was never set must not widen what is deleted.
    deleteRange(range) {
        known(range, BOUNDS);
        const bounds = BOUNDS.filter((name) => name in range).map((name) => [name, range[name]]);
        for (const [name, bound] of bounds) {
            if (bound == null)
                throw new TypeError(`the bound ${name} is ${bound}; omit it for an open range`);
        }
        return this.#onRange(addon.rangeDelete, Object.fromEntries(bounds)) ?? null;
    }

    count(range) {
        if (range !== undefined)
            return this.#onRange(addon.rangeCount, known(range, BOUNDS));
        return scope((memory) => {
            const count = memory.word();
            check(this.#call(c.coll_count, count.address));
            return count.read('u64');
        });
    }

    clear() {
        check(this.#call(c.coll_clear));
    }

    drop() {
        check(this.#call(c.coll_drop));
    }

    #scan(range, kind) {
        const {reverse, limit} = known(range, SCAN_OPTIONS);
        const flags = kind | (reverse ? SCAN_REVERSE : 0), most = limitOf(limit);
        const cursor = this.#session.own(this.#onRange(addon.rangeOpen, range), addon.rangeClose);
        return scan(this.#session, cursor, most, (address, wanted) => nextEntries(address, flags, wanted));
    }

    entries(range = {}) {
        return this.#scan(range, 0);
    }

    keys(range = {}) {
        return this.#scan(range, SCAN_KEYS);
    }

    [Symbol.iterator]() {
        return this.entries();
    }
}

module.exports = {Collection};
