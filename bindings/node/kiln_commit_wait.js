// SPDX-License-Identifier: Apache-2.0
// Waits for a commit.  The event loop polls the library's descriptor, so a wait needs no thread.
'use strict';

const {Socket} = require('node:net');
const {c, K, KilnError, scope, check, unless, integer} = require('./kiln_native.js');

const TIMER_MS_MAX = 2 ** 31 - 1;

// One descriptor for all callers that have seen the same commit, as long polls usually have.
class Watch {
    #waiters = new Set();
    #socket;
    #forget;
    #isReadable = false;

    constructor(connection, seen) {
        const fd = scope((memory) => {
            const out = memory.word();
            check(c.commit_wait(connection.handle(), seen, 0, out.address));
            return out.read('i32');
        });
        const wake = () => this.wake(true);
        this.#socket = new Socket({fd, readable: true, writable: false})
            .on('readable', wake).on('error', wake);
        this.#forget = () => connection.commitWatches.delete(seen);
        connection.commitWatches.set(seen, this);
    }

    wake(isReadable = false) {
        this.#isReadable = isReadable;
        for (const waiter of this.#waiters)
            waiter();
    }

    // Resolves to true once the descriptor is readable; to false after a close, `ms` or an abort.
    wait(ms, signal) {
        return new Promise((resolve) => {
            const waiter = () => {
                clearTimeout(timer);
                signal?.removeEventListener('abort', waiter);
                this.#waiters.delete(waiter);
                if (this.#waiters.size === 0) {
                    this.#forget();
                    this.#socket.destroy();
                }
                resolve(this.#isReadable);
            };
            const timer = setTimeout(waiter, Math.min(ms, TIMER_MS_MAX));
            this.#waiters.add(waiter);
            signal?.addEventListener('abort', waiter);
        });
    }
}

async function waitForCommit(connection, seen, {timeoutMs, signal}) {
    const id = BigInt(integer(seen, 'the id of a transaction'));
    const deadline = timeoutMs === undefined ? Infinity
        : performance.now() + Number(integer(timeoutMs, 'timeoutMs'));
    for (let isReadable = false; ;) {
        signal?.throwIfAborted();
        if (unless(K.TIMEOUT, c.commit_wait(connection.handle(), id, 0, 0)) || isReadable)
            return;
        const ms = Math.ceil(deadline - performance.now());
        if (ms <= 0)
            throw new KilnError(K.TIMEOUT, `nothing was committed within ${timeoutMs} ms`);
        const watch = connection.commitWatches.get(id) ?? new Watch(connection, id);
        isReadable = await watch.wait(ms, signal);
    }
}

module.exports = {waitForCommit};
