// SPDX-License-Identifier: Apache-2.0
// Readers of the change feed.  Every one reads through a client's Link, and waits on a thread of its own.
// @ts-check
'use strict';

const {K, KilnError, integer, checkedName} = require('./kiln_native.js');
const {exact} = require('./kiln_values.js');
const {OPERATIONS} = require('./kiln_client_link.js');
const {recordFromJson, asBuffer} = require('./kiln_client_values.js');

/** @typedef {InstanceType<typeof import('./kiln_client_link.js').Link>} Link */
/** @typedef {import('./kiln_client_link.js').Handle} Handle */
/** @typedef {import('./kiln').Change} Change */
/** @typedef {{link: Link, int: Function, waitMs: number, signal?: AbortSignal, after?: () => unknown}} Settings */

const FOREVER = 0xffffffff;
const WATCH_OPTIONS = ['position', 'snapshot', 'old', 'waitMs', 'signal'];
const ENTRY_BYTES = 64; // kiln_client_watch_page
const NAMES = /** @type {const} */ ([undefined, 'insert', 'update', 'delete', 'put', 'schema', 'ready']);
const DONE = Object.freeze({done: /** @type {const} */ (true), value: undefined});

class Watcher {
    #settings;
    #handle;
    #position;
    /** @type {Buffer} */
    #page = Buffer.alloc(0);
    #at = 0;
    /** @type {Promise<void> | undefined} */
    #reading;
    /** @type {Promise<void> | undefined} */
    #closing;
    #onAbort = () => this.close();

    /** @param {Settings} settings  @param {Handle} handle  @param {string} position */
    constructor(settings, handle, position) {
        this.#settings = settings;
        this.#handle = handle;
        this.#position = position;
        settings.signal?.addEventListener('abort', this.#onAbort);
        if (settings.signal?.aborted)
            this.close();
    }

    get position() { return this.#position; }
    [Symbol.asyncIterator]() { return this; }
    [Symbol.asyncDispose]() { return this.close(); }

    // The next entry of the page.  One without a change says that the wait has timed out.
    /** @returns {IteratorResult<Change, undefined>} */
    #take() {
        const page = this.#page, start = this.#at, op = NAMES[page[start]];
        const [source, key, value, old, position] = [24, 32, 40, 48, 56].map((offset, n) => {
            const size = page.readUIntLE(start + offset, 6), from = n === 0 ? start + ENTRY_BYTES : this.#at;
            this.#at = from + Math.max(size - 1, 0);
            return size === 0 ? undefined : page.subarray(from, this.#at);
        });
        this.#position = position?.toString() ?? this.#position;
        if (op === undefined)
            return DONE;
        /** @param {Buffer | undefined} bytes */
        const read = (bytes) => bytes && (key ? Buffer.from(bytes) : recordFromJson(bytes, this.#settings.int).record);
        const id = page.readBigUInt64LE(start + 8), timeNs = page.readBigUInt64LE(start + 16);
        return {done: false, value: {
            op, source: source?.toString(), id: id === 0n ? undefined : exact(id), key: key && Buffer.from(key),
            value: read(value), old: read(old), snapshot: (page[start + 4] & K.CHANGE_SNAPSHOT) !== 0, timeNs,
            last: position !== undefined, position: position && this.#position,
        }};
    }

    async #read() {
        try {
            this.#page = asBuffer(await this.#settings.link.wait(this.#handle, this.#settings.waitMs));
            this.#at = 0;
        } catch (error) {
            if (error instanceof KilnError && error.status === K.NOMEM)
                this.#handle.close(); // the library may have dropped a page
            if (!this.#closing)
                throw error;
        }
    }

    /** @returns {Promise<IteratorResult<Change, undefined>>} */
    async next() {
        for (;;) {
            this.#settings.signal?.throwIfAborted();
            if (this.#closing)
                return this.#closing.then(() => DONE);
            if (this.#at < this.#page.length)
                return this.#take();
            await (this.#reading ??= this.#read().finally(() => { this.#reading = undefined; }));
        }
    }

    async return() {
        await this.close();
        return DONE;
    }

    close() {
        const {link, signal, after} = this.#settings;
        signal?.removeEventListener('abort', this.#onAbort);
        link.stop(this.#handle);
        return this.#closing ??= Promise.allSettled([this.#reading]).then(async () => {
            this.#handle.close();
            await after?.();
        });
    }
}

/**
 * @param {Link} link  @param {Function} int  @param {string | string[]} sources
 * @param {import('./kiln').WatchOptions} options
 * @param {import('./kiln_client_link.js').CallOptions} call
 * @param {() => unknown} [after]  runs once the watcher is closed
 */
async function openWatcher(link, int, sources, options, call, after) {
    const {position, snapshot, old, waitMs = FOREVER, signal} = options;
    const names = [sources].flat().map((name) => checkedName(name, 'a name'));
    if (names.length === 0)
        throw new TypeError('watch needs the name of a container or a collection');
    const settings = {link, int, signal, after, waitMs: Math.min(Number(integer(waitMs, 'waitMs')), FOREVER)};
    signal?.throwIfAborted();
    const flags = (snapshot ? K.FEED_SNAPSHOT : 0) | (old ? K.FEED_WITH_OLD : 0);
    return link.call({
        operation: OPERATIONS.WATCH_OPEN, options: call,
        values: [BigInt(flags), checkedName(position ?? '', 'a position'), ...names],
        adopt: ([address, start]) => new Watcher(settings, link.own(address), start),
    });
}

/** The promise of a watcher, which `for await` takes too.  @param {Promise<Watcher>} opening */
const iterable = (opening) => Object.assign(opening, {
    async* [Symbol.asyncIterator]() {
        const watcher = await opening;
        try {
            yield* watcher;
        } finally {
            await watcher.close();
        }
    },
});

module.exports = {openWatcher, iterable, WATCH_OPTIONS};
