// SPDX-License-Identifier: Apache-2.0
// The owner of a client's handle and of its cursors, loaders and feeds, and the queues of its calls.
// @ts-check
'use strict';

const {existsSync} = require('node:fs');
const {isAbsolute} = require('node:path');
const {performance} = require('node:perf_hooks');
const {setImmediate: yieldToLoop} = require('node:timers/promises');
const {K, Memory, KilnError, checkedName} = require('./kiln_native.js');
const {addon, linkClient} = require('./kiln_addon.js');
const {onThreadExit} = require('./kiln_exit.js');
const {nativeSecret} = require('./kiln_secret.js');

/** @typedef {InstanceType<typeof import('./kiln_connection.js').Connection>} Connection */
/** @typedef {{address: number, close: () => void}} Handle */
/** @typedef {{stale?: boolean, snapshot?: boolean, timeoutMs?: number}} CallOptions */

/**
 * @typedef {object} Request  one call; addon_client.c lists the values of each operation
 * @property {number} operation
 * @property {import('./kiln_addon.js').Argument[]} [values]
 * @property {CallOptions} [options]
 * @property {Handle} [handle]  without it, the client's
 * @property {boolean} [writes]  it may wait for the writer lock
 * @property {(result: any) => any} [adopt]  takes over a handle in the result before the client can close
 */

const OPERATIONS = Object.freeze({
    OPEN: 0, ATTACH: 1, CLOSE: 2, CREATE: 3, DROP: 4, PARTITIONS: 5, WHERE: 6, TRANSACT: 7, SPLIT: 8, SQL_OPEN: 9,
    SQL_NEXT: 10, LOADER_OPEN: 11, LOADER_ADD: 12, LOADER_FLUSH: 13, WATCH_OPEN: 14, WATCH_PAGE: 15, WATCH_STOP: 16,
    ROWS_OPEN: 17, ROWS_NEXT: 18, KEEP: 19, LOAD_FILES: 20, LOAD_POLL: 21,
});
const ATTEMPT_MS = 3; // the time limit of a read on the event loop
const TURN_MS = 1; // after this time, the results of such reads wait for a turn of the event loop

/** @param {Request} request */
const flagsOf = ({operation, options}) => (operation === OPERATIONS.SQL_OPEN ? K.CLIENT_WRITE : 0) |
    (options?.stale ? K.CLIENT_STALE : 0) | (options?.snapshot ? K.CLIENT_SNAPSHOT : 0);

/** @param {Request} request  @param {number} address  @returns {Promise<any>} */
const onThread = (request, address) => new Promise((resolve, reject) => {
    addon.client(request.operation, address, flagsOf(request), request.options?.timeoutMs ?? 0, request.values ?? [],
        (error, result) => error ? reject(error) : resolve(result));
});

let turnStartMs = 0;
/** @type {Promise<void> | undefined} */
let nextTurn;

// A loop that awaits only settled promises would keep timers and sockets from running.
/** @template T  @param {T} result  @returns {T | Promise<T>} */
function fairly(result) {
    if (nextTurn === undefined && performance.now() - turnStartMs < TURN_MS)
        return result;
    nextTurn ??= yieldToLoop().then(() => {
        nextTurn = undefined;
        turnStartMs = performance.now();
    });
    return nextTurn.then(() => result);
}

// Limits the calls that have a thread.  Writes may all be waiting for one lock or one disk, so they
// leave the last thread to reads.
class Queue {
    /** @typedef {{start: () => void, arrival: number}} Waiter */
    /** @type {Waiter[]} */
    #reads = [];
    /** @type {Waiter[]} */
    #writes = [];
    #arrivals = 0;
    #free;
    #writesFree;

    /** @param {number} threads */
    constructor(threads) {
        this.#free = threads;
        this.#writesFree = Math.max(1, threads - 1);
    }

    /** @param {Request} request  @param {number} address */
    call(request, address) {
        const writes = Number(request.writes ?? false);
        return new Promise((resolve) => {
            const start = () => {
                this.#free--;
                this.#writesFree -= writes;
                resolve(onThread(request, address).finally(() => {
                    this.#free++;
                    this.#writesFree += writes;
                    this.#next();
                }));
            };
            (writes ? this.#writes : this.#reads).push({start, arrival: this.#arrivals++});
            this.#next();
        });
    }

    #next() {
        const [read] = this.#reads, write = this.#writesFree > 0 ? this.#writes[0] : undefined;
        if (this.#free > 0)
            (!write || read?.arrival < write.arrival ? this.#reads : this.#writes).shift()?.start();
    }
}

/** @typedef {{timeoutMs: number, texts: Record<string, string | undefined>, secret: unknown}} OpenOptions */

/** @param {InstanceType<typeof Memory>} memory  @param {OpenOptions} options  @returns {number} */
function nativeOptions(memory, {timeoutMs, texts, secret}) {
    const options = memory.sized('kiln_client_options', {timeout_ms: timeoutMs, secret: nativeSecret(memory, secret)});
    for (const [name, text] of Object.entries(texts).filter(([, value]) => value !== undefined))
        options.set({[name]: memory.name(text, name)});
    return options.address;
}

// The native side of a client (rule 1).  Only a feed is closed while a call is in flight (rule 5).
class Link {
    /** @type {Set<Link>} */
    static open = new Set();
    #queue;
    #connection; // of the attached database, if there is one
    #isLocal; // a read needs no network
    #isReady = false; // the last call on a thread has succeeded, so the database is open
    /** @type {Handle | undefined} */
    #self;
    /** @type {{path: string, options: OpenOptions} | undefined} a directory, which the first call opens */
    #unopened;
    /** @type {Promise<void> | undefined} */
    #opening;
    /** @type {Set<Handle>} the client's, followed by those of its cursors and loaders */
    #handles = new Set();
    /** @type {Set<Promise<unknown>>} */
    #pending = new Set();
    /** @type {Map<Handle, Promise<unknown>>} */
    #waits = new Map();
    /** @type {Promise<void> | undefined} */
    #closing;

    /** @param {string | Connection} target  @param {number} threads  @param {OpenOptions} options */
    constructor(target, threads, options) {
        linkClient();
        this.#queue = new Queue(threads);
        this.#connection = typeof target === 'string' ? undefined : target;
        this.#isLocal = typeof target === 'string' ? !target.startsWith('kiln://') : !('isReplica' in target && target.isReplica);
        if (typeof target === 'string' && existsSync(target)) {
            const path = isAbsolute(target) ? target : `${process.cwd()}/${target}`;
            this.#unopened = {path, options: {...options, texts: {}}};
        } else {
            this.#self = this.own(new Memory().scope((/** @type {InstanceType<typeof Memory>} */ memory) => {
                const native = nativeOptions(memory, options);
                if (typeof target !== 'string')
                    return addon.client(OPERATIONS.ATTACH, 0, 0, 0, [target.handle(), native]);
                memory.name(target, 'the address');
                return addon.client(OPERATIONS.OPEN, 0, 0, 0, [target, native]);
            }));
        }
        this.#connection?.clients.add(this);
        Link.open.add(this);
    }

    // Opening a directory may run its recovery, so a thread does it.  After a failure the next call
    // tries again.
    /** @param {{path: string, options: OpenOptions}} directory */
    async #open({path, options}) {
        const memory = new Memory();
        try {
            const values = [path, nativeOptions(memory, options)];
            this.#self = this.own(await this.#queue.call({operation: OPERATIONS.OPEN, values}, 0));
            this.#unopened = undefined; // it may hold a secret
        } finally {
            memory.erase();
        }
    }

    /** @param {number} address  of a client, a cursor or a loader  @returns {Handle} */
    own(address) {
        const handle = {
            address,
            close: () => {
                if (this.#handles.delete(handle))
                    addon.client(OPERATIONS.CLOSE, address, 0, 0, []);
            },
        };
        this.#handles.add(handle);
        return handle;
    }

    #requireOpen() {
        const connection = this.#connection;
        if (this.#closing)
            throw new KilnError(K.STATE, 'the client is closed');
        if (connection?.handle() && connection.closers !== 0)
            throw new KilnError(K.STATE, 'the database is being closed');
        if (!Link.open.has(this))
            throw new KilnError(K.STATE, 'the client is closed');
    }

    /** The client's handle, if a read may be tried on the event loop. */
    #localHandle() {
        this.#requireOpen();
        return this.#isLocal && this.#isReady ? this.#self : undefined;
    }

    /**
     * Tries a short read of a database in this process on the event loop, because the way to a thread
     * and back takes much longer.  After any failure it returns nothing, and `call` must repeat it.
     * @param {Request} request
     */
    attempt(request) {
        const self = this.#localHandle();
        if (self === undefined)
            return undefined;
        try {
            const result = addon.client(request.operation, self.address, flagsOf(request), ATTEMPT_MS, request.values ?? []);
            return fairly(request.adopt ? request.adopt(result) : result);
        } catch {
            return undefined;
        }
    }

    /** As `attempt`, for one record.  The result is packed.  @param {string} container  @param {number} id */
    attemptGet(container, id) {
        const self = this.#localHandle();
        try {
            return self && addon.clientGet(self.address, checkedName(container), id, ATTEMPT_MS);
        } catch {
            return undefined;
        }
    }

    /** @param {Request} request */
    async #send(request) {
        if (this.#unopened !== undefined)
            await (this.#opening ??= this.#open(this.#unopened).finally(() => { this.#opening = undefined; }));
        const handle = request.handle ?? this.#self;
        if (handle === undefined || !this.#handles.has(handle))
            throw new KilnError(K.STATE, 'the statement has ended');
        let result;
        try {
            result = await this.#queue.call(request, handle.address);
        } finally {
            this.#isReady = result !== undefined && request.operation !== OPERATIONS.DROP;
        }
        return request.adopt ? request.adopt(result) : result;
    }

    /** Makes a call on a thread.  @param {Request} request  @returns {Promise<any>} */
    async call(request) {
        this.#requireOpen();
        const started = this.#send(request);
        /** @type {Promise<unknown>} */
        const promise = (this.#connection?.share(started) ?? started).finally(() => this.#pending.delete(promise));
        this.#pending.add(promise);
        return promise;
    }

    /**
     * Waits for a page of a feed.  It may last for ever, so it is in no queue, and a close cancels it.
     * @param {Handle} handle  @param {number} timeoutMs  @returns {Promise<Uint8Array>}
     */
    async wait(handle, timeoutMs) {
        this.#requireOpen();
        if (!this.#handles.has(handle))
            throw new KilnError(K.STATE, 'the watcher has failed; watch again from its position');
        const page = onThread({operation: OPERATIONS.WATCH_PAGE, options: {timeoutMs}}, handle.address);
        this.#waits.set(handle, page);
        try {
            return await page;
        } catch (error) {
            this.#requireOpen();
            throw error;
        } finally {
            this.#waits.delete(handle);
        }
    }

    /** Cancels the wait of a feed.  @param {Handle} handle */
    stop(handle) {
        if (this.#handles.has(handle))
            addon.client(OPERATIONS.WATCH_STOP, handle.address, 0, 0, []);
    }

    // Frees the handles on this thread.  No call may be in flight.
    release() {
        for (const handle of this.#waits.keys())
            this.stop(handle);
        for (const handle of [...this.#handles].reverse())
            handle.close();
        this.#connection?.clients.delete(this);
        Link.open.delete(this);
    }

    // Closing a directory writes a checkpoint, so a thread does it.
    async #close() {
        for (const handle of this.#waits.keys())
            this.stop(handle);
        await Promise.allSettled([...this.#pending, ...this.#waits.values()]);
        const self = this.#self;
        if (!this.#connection && self !== undefined && this.#handles.delete(self)) {
            for (const handle of this.#handles)
                handle.close();
            await new Promise((resolve) => {
                if (addon.client(OPERATIONS.CLOSE, self.address, 0, 0, [], resolve) !== undefined)
                    resolve(undefined); // it has got no thread
            });
        }
        this.release();
    }

    close() {
        return this.#closing ??= this.#close();
    }

    closeAtExit() {
        if (this.#pending.size === 0)
            this.release();
    }
}

onThreadExit(() => {
    addon.clientsStop();
    for (const link of Link.open)
        link.closeAtExit();
});

module.exports = {Link, OPERATIONS, fairly};
