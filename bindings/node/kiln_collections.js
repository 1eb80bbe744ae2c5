// SPDX-License-Identifier: Apache-2.0
// Collections: ordered maps of byte strings.
'use strict';

const {c, K, scope, check, unless, found, integer, known, isUint8Array, wellFormed} =
    require('./kiln_native.js');
const {addon, gotten} = require('./kiln_addon.js');
const {nativeMode, measure} = require('./kiln_compression.js');
const {nativeFeedMode} = require('./kiln_feed.js');

const GET_BYTES_FIRST = 1 << 16, GET_BYTES_MAX = 1 << 28; // of the buffer of getMany
const BOUNDS = ['start', 'end', 'prefix'];
const COUNTED_KEYS = 10000; // by a range delete
const BATCH_FIRST = 16, BATCH_MAX = 1024, BATCH_BYTES = 1 << 17;

// The least byte string above all that begin with a prefix, if there is one.
function prefixEnd(prefix) {
    const last = prefix.findLastIndex((byte) => byte !== 0xff);
    if (last < 0)
        return undefined;
    const end = Buffer.from(prefix.subarray(0, last + 1));
    end[last]++;
    return end;
}

// The two slices of the keys that meet all conditions of a range.
function boundsOf(memory, {start, end, prefix}) {
    const bytes = (value) => {
        const block = value == null ? undefined : memory.bytes(value, 'a bound');
        return block?.copy(0, block.size);
    };
    let low = bytes(start), high = bytes(end);
    if (prefix != null) {
        const first = bytes(prefix), behind = prefixEnd(first);
        if (!low || low.compare(first) < 0)
            low = first;
        if (!high || (behind && high.compare(behind) > 0))
            high = behind;
    }
    if (low && high && low.compare(high) > 0)
        high = low;
    return [memory.sliceIf(low), memory.sliceIf(high)];
}

const byValue = (bound) => ({data: bound.get('data'), size: bound.get('size')});

function aim(cursor, range) {
    scope((memory) => {
        const [low, high] = boundsOf(memory, range).map(byValue);
        check(c.cursor_bounds(cursor.handle(), low, high));
    });
}

// A string would be taken for the list of its characters, a Buffer for that of its bytes.  Each
// value goes through `take` before the next is asked for, which may come in the same object.
function listOf(values, what, take = (value) => value) {
    if (typeof values === 'string' || ArrayBuffer.isView(values))
        throw new TypeError(`${what} must be an array or another iterable`);
    const list = [];
    for (const value of values)
        list.push(take(value));
    return list;
}

// A generator that has run up to a first, empty yield: before that it takes its arguments, which
// the program may change once it has the loop.
function begun(loop) {
    loop.next();
    return loop;
}

function requireBytes(value, what) {
    if (typeof value === 'string')
        wellFormed(value);
    else if (!isUint8Array(value))
        throw new TypeError(`${what} must be a string, a Buffer or a Uint8Array`);
}

const snapshot = (bytes) => isUint8Array(bytes) ? new Uint8Array(bytes) : bytes;
const keysOf = (keys) => listOf(keys, 'the keys', Array.isArray(keys) ? undefined : snapshot);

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

    #ask(memory, call, ...parameters) {
        const answer = memory.word();
        check(this.#call(call, ...parameters, answer.address));
        return answer;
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
        return gotten(addon.get(this.#session.handle(), this.#number, key));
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
        return scope((memory) => {
            const {address, size} = memory.bytes(key, 'a key');
            const from = memory.sliceIf(expected, 'a value').address;
            const to = memory.sliceIf(desired, 'a value').address;
            return unless(K.CONFLICT, this.#call(c.compare_swap, address, size, from, to));
        });
    }

    counterAdd(key, delta = 1) {
        return scope((memory) => {
            const {address, size} = memory.bytes(key, 'a key');
            integer(delta, 'the delta', true);
            const sum = this.#ask(memory, c.counter_add, address, size, delta).read('i64');
            return this.#session.int(sum);
        });
    }

    putMany(entries) {
        const list = listOf(entries, 'the entries', (entry) => {
            if (!Array.isArray(entry))
                throw new TypeError('an entry must be a [key, value] array');
            return Array.isArray(entries) ? entry : entry.map(snapshot);
        });
        scope((memory) => {
            const keys = memory.slices(list.map((entry) => entry[0]), 'a key');
            const values = memory.slices(list.map((entry) => entry[1]), 'a value');
            this.#ask(memory, c.put_many, keys.address, values.address, list.length, K.PUT_REPLACE);
        });
    }

    getMany(keys) {
        const list = keysOf(keys);
        const values = scope((memory) => this.#getInto(memory, list));
        return values ?? list.map((key) => this.get(key));
    }

    // Without a callback, in which koffi would abort the process if the worker were terminated.
    // Returns nothing if the values are too large for one call.
    #getInto(memory, list) {
        const keys = memory.slices(list, 'a key'), offsets = memory.block(16 * list.length);
        const values = memory.sized('kiln_values', {offsets: offsets.address});
        for (let capacity = Math.max(GET_BYTES_FIRST, 128 * list.length); capacity <= GET_BYTES_MAX;
            capacity = values.get('bytes_needed')) {
            const bytes = memory.block(capacity);
            values.set({bytes: bytes.address, bytes_capacity: capacity});
            const status = this.#call(c.get_many_into, keys.address, list.length, values.address);
            if (status === K.TOOBIG)
                break;
            if (unless(K.TRUNCATED, status)) {
                return list.map((_, i) => {
                    const start = offsets.read('u64', 16 * i); // KILN_ABSENT is a BigInt
                    return typeof start === 'bigint' ? undefined
                        : bytes.copy(start, offsets.read('u64', 16 * i + 8) - start);
                });
            }
        }
        return undefined;
    }

    deleteMany(keys) {
        const list = keysOf(keys);
        return scope((memory) => {
            const {address} = memory.slices(list, 'a key');
            return this.#ask(memory, c.delete_many, address, list.length).read('u64');
        });
    }

    deleteBlind(keys) {
        const list = keysOf(keys);
        scope((memory) => {
            const {address} = memory.slices(list, 'a key');
            check(this.#call(c.delete_blind, address, list.length));
        });
    }

    #rangeCount(range) {
        return scope((memory) => {
            const [low, high] = boundsOf(memory, known(range, BOUNDS));
            return this.#ask(memory, c.range_count, low.address, high.address).read('u64');
        });
    }

    // A variable that was never set must not widen what is deleted.
    deleteRange(range) {
        known(range, BOUNDS);
        const bounds = BOUNDS.filter((name) => name in range).map((name) => [name, range[name]]);
        for (const [name, bound] of bounds) {
            if (bound == null)
                throw new TypeError(`the bound ${name} is ${bound}; omit it for an open range`);
        }
        return scope((memory) => {
            const [low, high] = boundsOf(memory, Object.fromEntries(bounds));
            const estimate = this.#ask(memory, c.range_estimate, byValue(low), byValue(high));
            if (estimate.read('u64') <= COUNTED_KEYS)
                return this.#ask(memory, c.delete_range, low.address, high.address).read('u64');
            check(this.#call(c.delete_range, low.address, high.address, 0));
            return null;
        });
    }

    count(range) {
        return range === undefined ? scope((memory) => this.#ask(memory, c.coll_count).read('u64'))
            : this.#rangeCount(range);
    }

    clear() {
        check(this.#call(c.coll_clear));
    }

    drop() {
        check(this.#call(c.coll_drop));
    }

    // Up to `wanted` entries, which share one Buffer; none at the end.
    #batch(cursor, move, wanted, keysOnly) {
        return scope((memory) => {
            const offsets = memory.block(8 * (2 * wanted + 1));
            const entries = memory.sized('kiln_entries', {
                flags: keysOnly ? K.ENTRIES_KEYS : 0, offsets: offsets.address, capacity: wanted,
            });
            let bytes, status = K.TRUNCATED;
            for (let size = BATCH_BYTES; status === K.TRUNCATED;) {
                bytes = memory.block(size);
                entries.set({bytes: bytes.address, bytes_capacity: size});
                status = move(cursor, entries.address);
                size = entries.get('bytes_needed');
            }
            if (!found(status))
                return [];
            const count = entries.get('count'), at = (i) => offsets.read('u64', 8 * i);
            const all = bytes.copy(0, at(2 * count)), batch = [];
            for (let i = 0; i < 2 * count; i += 2) {
                const key = all.subarray(at(i), at(i + 1));
                batch.push(keysOnly ? key : [key, all.subarray(at(i + 1), at(i + 2))]);
            }
            return batch;
        });
    }

    // A writer takes one entry at a time, so that its loop sees its own changes.
    *#walk(range, keysOnly) {
        const session = this.#session;
        const {reverse} = range, move = reverse ? c.cursor_prev_many : c.cursor_next_many;
        const bounds = Object.fromEntries(BOUNDS.map((name) => [name, snapshot(range[name])]));
        let left = range.limit === undefined ? Infinity : Number(integer(range.limit, 'the limit'));
        const cursor = session.own(
            scope((memory) => this.#ask(memory, c.cursor_open, 0).read('ptr')), c.cursor_close);
        try {
            aim(cursor, bounds);
            yield;
            for (let most = BATCH_FIRST; left > 0; most = Math.min(4 * most, BATCH_MAX)) {
                const wanted = session.writes ? 1 : Math.min(most, left);
                const batch = this.#batch(cursor.handle(), move, wanted, keysOnly);
                if (batch.length === 0)
                    return;
                left -= batch.length;
                for (const entry of batch) {
                    session.handle();
                    yield entry;
                }
            }
        } finally {
            cursor.close();
        }
    }

    entries(range = {}) {
        return begun(this.#walk(known(range, [...BOUNDS, 'reverse', 'limit']), false));
    }

    keys(range = {}) {
        return begun(this.#walk(known(range, [...BOUNDS, 'reverse', 'limit']), true));
    }

    [Symbol.iterator]() {
        return this.entries();
    }
}

module.exports = {Collection, begun, listOf};
