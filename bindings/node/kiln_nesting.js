// SPDX-License-Identifier: Apache-2.0
// Tracks the transactions whose callbacks enclose the running code.  A prepared statement joins the
// innermost one.  A writeAsync that is awaited inside another one of the same database is detected.
//
// The inner call waits for the writer lock, which the outer one holds until its callback is done.
// Starting the inner call there is legal, and JavaScript cannot see who awaits a promise.  So it is
// a deadlock if the inner call has a `then` and the outer callback still runs DEADLOCK_MS later.
'use strict';

const {AsyncLocalStorage} = require('node:async_hooks');
const {isGeneratorFunction} = require('node:util').types;
const {K, KilnError} = require('./kiln_native.js');

const DEADLOCK_MS = 2000;
const storage = new AsyncLocalStorage();
let calling; // the scopes of a callback that is on the stack, and does not use the storage

// A scope is {connection, txn, queued}.  `queued`: it is a writeAsync.
const NONE = [];
const enclosing = () => calling ?? storage.getStore() ?? NONE;

function nested(scope) {
    const scopes = enclosing();
    return scopes === NONE ? [scope] : [...scopes.filter((outer) => outer.txn.isOpen), scope];
}

function enclosingTransaction(connection) {
    const scopes = enclosing();
    for (let i = scopes.length - 1; i >= 0; i--) {
        if (scopes[i].connection === connection && scopes[i].txn.isOpen)
            return scopes[i].txn;
    }
    return undefined;
}

function callWith(scopes, work, txn) {
    if (isGeneratorFunction(work)) // its body would not run before the transaction has ended
        throw new TypeError('the callback of a transaction cannot be a generator function');
    const outer = calling;
    calling = scopes;
    try {
        return work(txn);
    } finally {
        calling = outer;
    }
}

// Runs the callback of `read` or `write`.
const runScope = (scope, work) => callWith(nested(scope), work, scope.txn);

// Runs the callback of readAsync or writeAsync.  A plain function may return a promise whose
// continuations run prepared statements.
const runAsyncScope = async (scope, work) => storage.run(nested(scope), callWith, undefined, work, scope.txn);

// start(verify) begins a writeAsync, and calls verify() once it has the writer lock.
function guardNesting(connection, start) {
    const outer = enclosing().find((each) =>
        each.queued && each.connection.writer === connection.writer && each.txn.isOpen);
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

module.exports = {runScope, runAsyncScope, enclosingTransaction, guardNesting};
