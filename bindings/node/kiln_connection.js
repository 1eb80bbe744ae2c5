// SPDX-License-Identifier: Apache-2.0
// The owner of a database's handle, and its calls in libuv's thread pool.  The numbered rules are
// in README.md.
'use strict';

const {statSync, writeSync} = require('node:fs');
const {setTimeout: pause} = require('node:timers/promises');
const {isMainThread} = require('node:worker_threads');
const {c, K, Memory, KilnError, scope, check, unless, errorOf} = require('./kiln_native.js');
const {addon} = require('./kiln_addon.js');
const {startCall, onThreadExit} = require('./kiln_exit.js');
const {Receipts} = require('./kiln_receipts.js');
const {DatabaseState} = require('./kiln_sql_state.js');

const FOREVER = 0xffffffff;
const EXIT_PATIENCE_MS = 1000; // for a writer that waits for the lock in the pool

// A semaphore that serves its waiters in order.
class Turn {
    #waiting = [];

    constructor(free) {
        this.free = this.size = free;
    }

    get taken() {
        return this.size - this.free;
    }

    take() {
        if (this.free === 0)
            return new Promise((resolve) => this.#waiting.push(resolve));
        this.free--;
        return undefined;
    }

    give() {
        if (this.#waiting.length !== 0)
            this.#waiting.shift()();
        else
            this.free++;
    }
}

// Rule 4: half of libuv's threads at most do long work.
const {UV_THREADPOOL_SIZE = '4'} = process.env;
const POOL_THREADS = Math.max(1, parseInt(UV_THREADPOOL_SIZE, 10) || 1);
const longWork = new Turn(Math.max(1, POOL_THREADS >> 1));
// A quarter at most wait for another process, which may be waiting for a call in this pool.
const lockWaits = new Turn(Math.max(1, POOL_THREADS >> 2));

// The native side of a database (rule 1).
class Connection {
    static open = new Set();
    static #jobs = new Set(); // keeps the memory of calls in the pool from the garbage collector
    #address;
    #directory; // its device and inode
    #isShared = false;
    #beginning; // the word that receives the kiln_txn of a writer that waits in the pool
    #receipts = new Receipts(this);
    sessions = new Set();
    pending = new Set(); // promises of asynchronous work
    inPool = 0; // calls that other threads are making
    writer = new Turn(1);
    sql = new DatabaseState();
    sqlRuns = new Set(); // statements of sqlAsync
    closers = 0; // calls of closeAsync that wait
    clients = new Set(); // the Links of attached clients
    commitWatches = new Map(); // kiln_commit_wait.js
    /** @type {(() => void) | undefined} */
    finishWriter; // set while sqlAsync writes (rule 6)

    // `int` converts the BigInt of a stored integer for the program.
    constructor(address, int) {
        this.#address = address;
        this.int = int;
        Connection.open.add(this);
    }

    handle() {
        if (this.#address === 0)
            throw new KilnError(K.STATE, 'the database is closed');
        return this.#address;
    }

    // Shared opens of one directory have one writer lock, so this thread gives them one Turn.
    joinWriters(path, isShared) {
        const {dev, ino} = statSync(path, {bigint: true}), directory = `${dev} ${ino}`;
        const other = [...Connection.open].find((each) => each.#directory === directory);
        this.#directory = directory;
        this.#isShared = isShared;
        this.writer = other?.writer ?? this.writer;
    }

    // Takes the writer lock, and puts the kiln_txn in the word `txn`.  Returns nothing if the lock
    // was free, which spares most writers the way through the pool.  Otherwise returns a promise.
    // `deadline` is a time of performance.now(), or Infinity.
    beginWrite(memory, options, txn, deadline) {
        return this.#tryLock(options, txn) ? undefined : this.#awaitLock(memory, options, txn, deadline);
    }

    #tryLock(options, txn) {
        return unless(K.TIMEOUT, c.txn_begin_with(this.handle(), options.address, txn.address));
    }

    // Rule 4.  Only the main thread uses libuv's pool for this call.
    async #awaitLock(memory, options, txn, deadline) {
        const turn = this.#isShared && isMainThread ? lockWaits : undefined;
        while (turn?.free === 0) {
            await pause(1);
            if (performance.now() >= deadline)
                return check(c.txn_begin_with(this.handle(), options.address, txn.address));
            if (turn.free === 0 && this.#tryLock(options, txn))
                return;
        }
        turn?.take();
        this.#beginning = txn;
        try {
            options.set({timeout_ms: msUntil(deadline, FOREVER)});
            await this.offload(memory, c.txn_begin_with, this.handle(), options.address,
                txn.address);
        } finally {
            this.#beginning = undefined;
            turn?.give();
        }
    }

    // The database does not close before this promise is settled.
    track(promise) {
        const tracked = promise.finally(() => this.pending.delete(tracked));
        this.pending.add(tracked);
        return tracked;
    }

    // Tracks a call in which a thread of another owner uses the handle.
    share(promise) {
        this.inPool++;
        return this.track(promise.finally(() => this.inPool--));
    }

    // Makes a call on a thread of the pool.  `memory` holds what its parameters point to.
    async offload(memory, call, ...parameters) {
        let promise;
        while (!(promise = startCall(call, parameters)))
            await pause(1);
        return this.#await(promise, memory);
    }

    commit(address) {
        addon.commit(address);
    }

    // Releases the writer lock, and returns a promise of the result.
    commitAsync(address, session) {
        return this.awaitReceipt(scope((memory) => {
            const out = memory.word();
            check(c.txn_commit_async(address, out.address));
            return out.read('ptr');
        }), session);
    }

    awaitReceipt(receipt) {
        return this.track(this.#receipts.add(receipt));
    }

    // Rule 4, before commitConcurrent.  Resolves to a Turn that it has taken, or to nothing if the
    // commit will not wait for another process.
    async admitCommit(timeoutMs) {
        if (!this.#isShared || !isMainThread)
            return undefined;
        const deadline = deadlineOf(timeoutMs);
        while (lockWaits.free === 0) {
            if (this.#isLockFree(performance.now() >= deadline))
                return undefined;
            await pause(1);
        }
        lockWaits.take();
        return lockWaits;
    }

    // With `must`, a lock that is held is KILN_TIMEOUT.
    #isLockFree(must) {
        return scope((memory) => {
            const options = memory.sized('kiln_txn_options', {kind: K.WRITE}), txn = memory.word();
            const status = c.txn_begin_with(this.handle(), options.address, txn.address);
            if (status === K.TIMEOUT && !must)
                return false;
            check(status);
            addon.abort(txn.read('ptr'));
            return true;
        });
    }

    // The commit of a concurrent transaction waits for the writer lock, so it starts in the pool.
    // This resolves once the lock is released, to {durable}: a promise of the rest.
    async commitConcurrent(address, session) {
        if (!isMainThread) { // the library's threads have only the blocking commit
            await this.offload(null, c.txn_commit, address);
            return {};
        }
        const memory = new Memory(16), out = memory.word();
        await this.offload(memory, c.txn_commit_async, address, out.address);
        return {durable: this.awaitReceipt(out.read('ptr'), session)};
    }

    // A rollback cannot wait for a free thread: the next writer may block the event loop (rule 3).
    runNow(offload, memory, call, ...parameters) {
        const promise = offload && startCall(call, parameters);
        return promise ? this.track(this.#await(promise, memory)) : check(call(...parameters));
    }

    // The kiln_error of a call that has failed in the pool.
    lastError() {
        return c.db_error(this.handle());
    }

    // Releases what depends on the handle, and returns the function that closes it.
    prepareClose() {
        this.abortAll();
        for (const watch of this.commitWatches.values())
            watch.wake();
        for (const link of this.clients)
            link.release();
        this.sql.close();
        this.#receipts.close();
        return c.close;
    }

    async #await(promise, memory) {
        const job = {memory};
        Connection.#jobs.add(job);
        this.inPool++;
        try {
            const status = await promise;
            if (status !== K.OK)
                throw errorOf(status, this.lastError());
        } finally {
            this.inPool--;
            Connection.#jobs.delete(job);
        }
    }

    // Rule 4.  `work` makes one call in the pool.
    async long(work) {
        await longWork.take();
        try {
            await work();
        } finally {
            longWork.give();
        }
    }

    offloadLong(memory, call, ...parameters) {
        const work = () => this.offload(memory, call, this.handle(), ...parameters);
        return this.track(this.long(work));
    }

    abortAll() {
        for (const session of this.sessions)
            session.abort();
    }

    close() {
        if (this.#address === 0)
            return;
        if (this.pending.size !== 0)
            throw new KilnError(K.STATE, 'cannot close during asynchronous calls; use closeAsync');
        const status = this.prepareClose()(this.#address);
        if (status !== K.STATE)
            this.#forget();
        check(status);
    }

    #forget() {
        this.#address = 0;
        Connection.open.delete(this);
    }

    // A close writes a checkpoint and may compact the file, and a node hands over its leadership.
    // Returns nothing if the pool cannot take the call.  The exit waits for a close in the pool.
    #closeInPool() {
        if (this.#address === 0 || this.isReplica || !isMainThread || poolIsFull())
            return undefined;
        const address = this.#address, promise = startCall(this.prepareClose(), [address]);
        if (!promise)
            return undefined;
        this.#forget();
        return this.track(promise.then((status) => {
            if (status === K.STATE) { // the handle is still open
                this.#address = address;
                Connection.open.add(this);
            }
            if (status !== K.OK)
                throw new KilnError(status); // the library's message stays with the pool's thread
        }));
    }

    async closeAsync() {
        for (const session of this.sessions) {
            if (session.writes && !session.scoped)
                session.abort(); // pending work may wait for it, and the close would abort it
        }
        this.closers++;
        while (this.pending.size !== 0)
            await Promise.allSettled(this.pending);
        this.closers--;
        await (this.#closeInPool() ?? this.close());
    }

    // Ends the work that the exit would wait for.
    stopWork() {
        this.abortAll();
        for (const run of this.sqlRuns)
            run.interrupt();
    }

    // The event loop has stopped, so a writer that gets the lock in the pool would keep it, and
    // block a checkpoint for ever.  False if it still waits, as it may for another process.
    #abortBeginning() {
        const sleeper = new Int32Array(new SharedArrayBuffer(4));
        for (let ms = 0; this.#beginning.read('ptr') === 0; ms++) {
            if (ms === EXIT_PATIENCE_MS)
                return false;
            Atomics.wait(sleeper, 0, 0, 1);
        }
        addon.abort(this.#beginning.read('ptr'));
        return true;
    }

    // A call in the pool (rule 5), or a statement whose callback exits, keeps its database open.  A
    // checkpoint then saves the lazy commits.
    // A SQL function that calls process.exit() is still inside a statement, so nothing can be done.
    closeAtExit() {
        if ([...this.sessions].some((session) => session.isBusy)) {
            reportLoss(() => check(c.checkpoint(this.handle())));
            return;
        }
        this.stopWork();
        if (this.inPool === 0 && this.sqlRuns.size === 0) {
            this.pending.clear();
            this.closeUnasked();
        } else if (this.#beginning === undefined || this.#abortBeginning()) {
            reportLoss(() => check(c.checkpoint(this.handle())));
        }
    }

    // For the garbage collector and the exit, where no caller can catch an exception.
    closeUnasked() {
        const refusal = reportLoss(() => this.close());
        if (refusal)
            process.emitWarning(refusal);
    }
}

// A save that fails in storage may have lost the lazy commits, so the process must not succeed.  A
// warning would not do, because Node prints none after the exit has begun.  Returns any other error.
function reportLoss(save) {
    try {
        save();
    } catch (error) {
        if (!['KILN_IO', 'KILN_NOSPACE', 'KILN_CORRUPT'].includes(error.code))
            return error;
        process.exitCode ||= 1;
        writeSync(2, `kiln: cannot save a database that was left open: ${error.message}\n`);
    }
    return undefined;
}

onThreadExit(() => {
    for (const connection of Connection.open)
        connection.closeAtExit();
});

// Rule 4: every thread of a small pool may be waiting for this call.
const poolIsFull = () => longWork.taken + lockWaits.taken >= POOL_THREADS;

const deadlineOf = (timeoutMs) => timeoutMs === FOREVER ? Infinity : performance.now() + timeoutMs;
const msUntil = (deadline, most) => Math.min(Math.max(Math.ceil(deadline - performance.now()), 0), most);

module.exports = {Connection, poolIsFull, deadlineOf, msUntil, FOREVER};
