// SPDX-License-Identifier: Apache-2.0
// Detects a writeAsync that is awaited inside another one of the same database.
//
// The inner call waits for the writer lock, which the outer one holds until its callback is done.
// Starting the inner call there is legal, and JavaScript cannot see who awaits a promise.  So it is
// a deadlock if the inner call has a `then` and the outer callback still runs DEADLOCK_MS later.
'use strict';

const {AsyncLocalStorage} = require('node:async_hooks');
const {isAsyncFunction} = require('node:util').types;
const {K, KilnError} = require('./kiln_native.js');

const DEADLOCK_MS = 2000;
// The storage slows all promises of the process, so it is on only while async callbacks run.
const storage = new AsyncLocalStorage();
let storageUsers = 0;
let calling; // the writers of a plain callback that is on the stack

const enclosing = () => calling ?? storage.getStore() ?? [];

// Runs the callback of a writeAsync.
async function runWriter(connection, txn, work) {
    const writers = [...enclosing().filter((outer) => outer.txn.isOpen), {connection, txn}];
    if (!isAsyncFunction(work)) {
        calling = writers;
        try {
            return work(txn);
        } finally {
            calling = undefined;
        }
    }
    storageUsers++;
    try {
        return await storage.run(writers, work, txn);
    } finally {
        if (--storageUsers === 0)
            storage.disable();
    }
}

// start(verify) begins a writeAsync, and calls verify() once it has the writer lock.
function guardNesting(connection, start) {
    const outer = enclosing().find((each) => each.connection === connection && each.txn.isOpen);
    if (outer === undefined)
        return start(() => {});

    let deadlock, timer, fail;
    const expire = () => {
        if (outer.txn.isOpen) {
            fail(deadlock = new KilnError(K.STATE, 'deadlock: writeAsync is awaited inside ' +
                'another writeAsync; use the outer transaction instead'));
        }
    };
    class Watched extends Promise {
        then(onFulfilled, onRejected) {
            if (onFulfilled && outer.txn.isOpen)
                timer ??= setTimeout(expire, DEADLOCK_MS);
            return super.then(onFulfilled, onRejected);
        }
    }
    return new Watched((resolve, reject) => {
        fail = reject;
        start(() => {
            clearTimeout(timer);
            if (deadlock)
                throw deadlock;
        }).then(resolve, reject);
    });
}

module.exports = {runWriter, guardNesting};
