// SPDX-License-Identifier: Apache-2.0
// The owner of a client's handle, its cursors and loaders, and the threads that make its calls.
'use strict';

const {existsSync} = require('node:fs');
const {isAbsolute} = require('node:path');
const {Worker} = require('node:worker_threads');
const {K, Memory, KilnError} = require('./kiln_native.js');
const {onThreadExit} = require('./kiln_exit.js');
const {closeAtCleanup} = require('./kiln_client_hooks.js');
const {callHere} = require('./kiln_client_worker.js');
const {ClientState} = require('./kiln_sql_state.js');

const WORKER = require.resolve('./kiln_client_worker.js');
const exiting = new Memory(8).word(); // not 0: the calls of all pools are interrupted
const loading = new Set(); // for each new thread, a flag that it sets once it has loaded the libraries
const LOAD_WAIT_MS = 30000;
const errorFrom = ({status, message}) => new KilnError(status, message);

// Worker threads that each make one blocking call at a time.  Idle ones do not keep the process alive.
// Writes may all be waiting for one lock or one disk, so they leave the last thread to reads.
class Pool {
    #idle = [];
    #reads = [];
    #writes = [];
    #arrivals = 0;
    #spare;
    #writesFree;

    /** @param {number} threads */
    constructor(threads) {
        this.#spare = threads;
        this.#writesFree = Math.max(1, threads - 1);
    }

    get hasIdleThread() {
        return this.#idle.length > 0;
    }

    /** @param {unknown[]} request  @param {boolean} writes */
    call(request, writes) {
        return new Promise((resolve, reject) => {
            const job = {request, writes, resolve, reject, arrival: this.#arrivals++};
            (writes ? this.#writes : this.#reads).push(job);
            this.#next();
        });
    }

    #next() {
        const [read] = this.#reads, write = this.#writesFree > 0 ? this.#writes[0] : undefined;
        if (!(read ?? write) || (this.#idle.length === 0 && this.#spare === 0))
            return;
        const thread = this.#idle.pop() ?? this.#start();
        thread.job = (!write || read?.arrival < write.arrival ? this.#reads : this.#writes).shift();
        this.#writesFree -= Number(thread.job.writes);
        thread.worker.ref();
        thread.worker.postMessage(thread.job.request);
    }

    #start() {
        const loaded = new Int32Array(new SharedArrayBuffer(4));
        const workerData = {file: WORKER, exiting: exiting.address, loaded};
        const thread = {worker: new Worker(WORKER, {workerData, execArgv: []})};
        const finish = (error, result) => {
            loading.delete(loaded);
            this.#writesFree += Number(thread.job.writes);
            if (error)
                thread.job.reject(error);
            else
                thread.job.resolve(result);
            this.#next();
        };
        this.#spare--;
        loading.add(loaded);
        thread.worker.on('message', ({result, failure, error}) => {
            thread.worker.unref();
            this.#idle.push(thread);
            finish(failure ? errorFrom(failure) : error, result);
        }).on('error', (error) => {
            this.#spare++;
            finish(error);
        });
        return thread;
    }

    close() {
        return Promise.all(this.#idle.splice(0).map(({worker}) => worker.terminate()));
    }
}

// The native side of a client (rule 1).  No handle is closed while a call is in flight (rule 5).
class Link {
    static open = new Set();
    sql = new ClientState();
    #pool;
    #connection; // of the attached database, if there is one
    #self; // the client's handle
    #openRequest; // of a directory, which the first call opens
    #opening;
    #childrenOpening = 0; // calls in flight that may return a cursor or loader
    #unhook;
    #handles = new Set(); // the client's, followed by those of its cursors and loaders
    #pending = new Set(); // promises of calls
    #closing;

    /** @param {string | import('./kiln_connection.js').Connection} target */
    constructor(target, threads, timeoutMs, texts, secret) {
        this.#pool = new Pool(threads);
        this.#connection = typeof target === 'string' ? undefined : target;
        if (!this.#connection && existsSync(target)) {
            const path = isAbsolute(target) ? target : `${process.cwd()}/${target}`;
            this.#openRequest = ['open', path, timeoutMs, {}, secret];
        } else {
            this.#adopt(callHere('open', this.#connection?.handle() ?? target, timeoutMs, texts, secret));
        }
        this.#connection?.clients.add(this);
        Link.open.add(this);
    }

    // Opening a directory may run its recovery, so a thread does it.  After a failure the next call
    // tries again.
    #open() {
        return this.#opening ??= this.#pool.call(this.#openRequest, false)
            .then((address) => this.#adopt(address))
            .finally(() => { this.#opening = undefined; });
    }

    #adopt(address) {
        this.#openRequest = undefined; // it may hold a secret
        this.#self = this.own('client_close', address);
        this.#updateHook();
    }

    // A client must be closed after its cursors, and a terminated worker cannot close those.  So the
    // hook is set only while there can be none.
    #updateHook() {
        if (this.#childrenOpening === 0 && this.#handles.size === 1 && this.#handles.has(this.#self)) {
            this.#unhook ??= closeAtCleanup(this.#self.address);
        } else {
            this.#unhook?.();
            this.#unhook = undefined;
        }
    }

    /** @param {string} close  the function that frees the handle  @param {number} address */
    own(close, address) {
        const handle = {
            address,
            close: () => {
                if (!this.#handles.delete(handle))
                    return;
                if (handle === this.#self)
                    this.#updateHook();
                callHere('free', close, address);
                this.#updateHook();
            },
        };
        this.#handles.add(handle);
        return handle;
    }

    /**
     * Makes a call of kiln_client_worker.js on `handle`, or else on the client.  A call that may
     * return a handle has `adopt`, which gets the result before the client can close.
     * @param {string} name
     * @param {unknown[]} parameters
     */
    async call(name, parameters = [], {handle, writes = false, adopt} = {}) {
        const connection = this.#connection;
        if (this.#closing)
            throw new KilnError(K.STATE, 'the client is closed');
        if (connection?.handle() && connection.closers !== 0)
            throw new KilnError(K.STATE, 'the database is being closed');
        if (!Link.open.has(this))
            throw new KilnError(K.STATE, 'the client is closed');
        const send = () => this.#pool.call([name, (handle ?? this.#self).address, ...parameters], writes);
        this.#childrenOpening += Number(Boolean(adopt));
        this.#updateHook();
        const started = (this.#self ? send() : this.#open().then(send)).then(adopt);
        const promise = (connection?.share(started) ?? started).finally(() => {
            this.#pending.delete(promise);
            this.#childrenOpening -= Number(Boolean(adopt));
            this.#updateHook();
        });
        this.#pending.add(promise);
        return promise;
    }

    // Frees the handles on this thread.  No call may be in flight.
    release() {
        for (const handle of [...this.#handles].reverse())
            handle.close();
        this.#connection?.clients.delete(this);
        Link.open.delete(this);
        return this.#pool.close();
    }

    // Closing a directory writes a checkpoint, so a thread does it.  Without one it was never opened.
    async #close() {
        await Promise.allSettled(this.#pending);
        if (!this.#connection && this.#pool.hasIdleThread && this.#handles.delete(this.#self)) {
            this.#updateHook();
            for (const handle of this.#handles)
                handle.close();
            await this.#pool.call(['free', 'client_close', this.#self.address], false);
        }
        await this.release();
    }

    close() {
        return this.#closing ??= this.#close();
    }

    closeAtExit() {
        if (this.#pending.size === 0)
            this.release();
    }
}

// The exit terminates all threads, and koffi aborts the process if it is still loading in one of them.
onThreadExit(() => {
    exiting.write('u32', 1);
    for (const loaded of loading)
        Atomics.wait(loaded, 0, 0, LOAD_WAIT_MS);
    for (const link of Link.open)
        link.closeAtExit();
});

module.exports = {Link, errorFrom};
